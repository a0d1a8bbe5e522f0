/* pace.c - a window for commands that wait in the log.
 *
 * Most clients give up on a publish after five seconds. On a fast disk the window is wide, and no
 * publisher reaches it. When commands wait for seconds, the window shrinks to the bytes that the
 * disk lately wrote in WAIT_NS; beyond that a stream refuses messages at once, so that publishers
 * get an error instead of a timeout. The window widens when waits are short again. Until it
 * shrinks, streams may queue more, because clients that store objects have 500 MiB of chunks in
 * flight and give up when one is refused.
 */
#include "js/group/pace.h"

#include "ringbus/check.h"

#define WAIT_NS UINT64_C(3000000000)
#define SPAN_NS UINT64_C(250000000) /* of one measurement */
#define WINDOW_MIN (UINT64_C(1) << 20)
#define WINDOW_FIRST (UINT64_C(64) << 20)
#define WINDOW_MAX (UINT64_C(1) << 30)
#define MOMENT_MAX (UINT64_C(32) << 20)

static uint64_t window_of(const struct rb_js_pace *pace)
{
    return pace->window_bytes == 0 ? WINDOW_FIRST : pace->window_bytes;
}

bool rb_js_pace_allows(const struct rb_js_pace *pace, uint64_t bytes)
{
    return pace->waiting_bytes == 0 || pace->waiting_bytes + bytes <= window_of(pace);
}

bool rb_js_pace_refuses(const struct rb_js_pace *pace, uint64_t bytes)
{
    return window_of(pace) < WINDOW_FIRST && bytes > window_of(pace);
}

uint64_t rb_js_pace_moment(const struct rb_js_pace *pace)
{
    uint64_t bytes = window_of(pace) / 8;
    uint64_t max =
        pace->moment_max > 0 && pace->moment_max < MOMENT_MAX ? pace->moment_max : MOMENT_MAX;
    return bytes > max ? max : bytes;
}

void rb_js_pace_add(struct rb_js_pace *pace, uint64_t bytes, uint64_t now_ns)
{
    if (pace->waiting_bytes == 0) {
        pace->since_ns = now_ns;
        pace->done_bytes = 0;
    }
    pace->waiting_bytes += bytes;
}

void rb_js_pace_remove(struct rb_js_pace *pace, uint64_t bytes)
{
    rb_assert(pace->waiting_bytes >= bytes);
    pace->waiting_bytes -= bytes;
}

void rb_js_pace_written(struct rb_js_pace *pace, uint64_t bytes, uint64_t waited_ns,
                        uint64_t now_ns)
{
    pace->done_bytes += bytes;
    uint64_t span_ns = now_ns - pace->since_ns;
    if (span_ns < SPAN_NS) {
        return;
    }
    uint64_t window = window_of(pace);
    if (waited_ns > WAIT_NS / 2) {
        window = (uint64_t)((double)pace->done_bytes * (double)WAIT_NS / (double)span_ns);
    } else if (waited_ns < WAIT_NS / 8) {
        window += window / 4;
    }
    window = window < WINDOW_MIN ? WINDOW_MIN : window;
    pace->window_bytes = window > WINDOW_MAX ? WINDOW_MAX : window;
    pace->since_ns = now_ns;
    pace->done_bytes = 0;
}
