/* source.c - states of a mirror or source: when it asks its origin, and when it starts over.
 *
 *   WAITING --try_ns--> ASKED --answered--> PULLING     (a configured consumer: by way of GRANTED)
 *      ^                   |                   |
 *      |                   +--failed, silent---+--> STOPPING
 *      `-------- all that was proposed is applied -----'
 *
 * A source also stops after a gap, a refused message, and a restore. rb_js_source_again() stops it,
 * and the timer does the rest, so that no subscription is removed while a message is being
 * delivered.
 */
#include "js/source/source.h"

#include "js/source/source_inside.h"

#define SECOND_NS UINT64_C(1000000000)
#define SILENCE_NS (10 * SECOND_NS)
#define HEARTBEAT_MAX_NS (60 * SECOND_NS)
#define HEARTBEATS_MISSED 3u
#define ANSWER_NS (5 * SECOND_NS)
#define BACKOFF_NS (SECOND_NS / 2)
#define BACKOFF_MAX_NS (30 * SECOND_NS)
#define UNREACHED_FAILURES 2u /* so 2 s between looks at a domain whose link is down */
#define ASKS_MAX 64u          /* origins that are asked in one turn */
#define ASKS_NS UINT64_C(2000000)

void rb_js_source_arm(struct rb_js_source *source, uint64_t at_ns)
{
    struct rb_js *js = rb_js_source_js(source);
    struct rb_timer *timer = &source->alarm.timer;
    if (!rb_timer_armed(timer) || timer->due_ns > at_ns) {
        rb_wheel_arm(&js->wheel, timer, at_ns);
    }
}

void rb_js_source_again(struct rb_js_source *source, uint64_t wait_ns)
{
    if (source->state != RB_JS_SOURCE_ENDED) {
        source->state = RB_JS_SOURCE_STOPPING;
        source->try_ns = rb_js_source_js(source)->now_ns + wait_ns;
        rb_js_source_arm(source, rb_js_source_js(source)->now_ns);
    }
}

void rb_js_source_failed(struct rb_js_source *source)
{
    uint64_t wait_ns = source->failures < 6 ? BACKOFF_NS << source->failures : BACKOFF_MAX_NS;
    source->failures++;
    rb_js_source_again(source, wait_ns < BACKOFF_MAX_NS ? wait_ns : BACKOFF_MAX_NS);
}

void rb_js_source_granted(struct rb_js_source *source)
{
    source->state = RB_JS_SOURCE_GRANTED;
    rb_js_source_arm(source, rb_js_source_js(source)->now_ns);
}

static void ask(struct rb_js_source *source)
{
    struct rb_js *js = rb_js_source_js(source);
    struct rb_msgstore_state state;
    rb_msgstore_state(source->stream->store, &state);
    source->expected = source->role == RB_JS_MIRROR
                           ? state.last_seq
                           : rb_js_place_of(&source->stream->inside->places, &source->key, NULL);
    source->consumer_seq = source->last_seq = 0;
    source->confirm_to[0] = '\0';
    source->state = RB_JS_SOURCE_ASKED;
    source->heard_ns = js->now_ns;
    rb_js_source_arm(source, js->now_ns + ANSWER_NS);
    /* a mirror answers direct gets for a deleted origin */
    bool good = source->role != RB_JS_MIRROR ||
                source->stream->account->js->api.direct_open(source->stream) == RB_OK;
    if (!good || !rb_js_source_listen(source) || !rb_js_source_ask(source)) {
        if (source->config->external != NULL && source->failures > UNREACHED_FAILURES) {
            source->failures = UNREACHED_FAILURES;
        }
        rb_js_source_failed(source);
    }
}

/* Asks the origin if that is due. The number of requests per turn is limited. */
static void ask_when_due(struct rb_js_source *source)
{
    struct rb_js *js = rb_js_source_js(source);
    if (source->stream->inside->restoring) {
        return; /* rb_js_sources_resume() continues */
    }
    if (source->try_ns > js->now_ns) {
        rb_js_source_arm(source, source->try_ns);
    } else if (js->asks >= ASKS_MAX) {
        rb_js_source_arm(source, js->now_ns + ASKS_NS);
    } else {
        js->asks++;
        ask(source);
    }
}

/* Starts over if the origin was silent for that long. */
static void expect_sign(struct rb_js_source *source, uint64_t patience_ns)
{
    if (rb_js_source_js(source)->now_ns >= source->heard_ns + patience_ns) {
        rb_js_source_again(source, 0);
    } else {
        rb_js_source_arm(source, source->heard_ns + patience_ns);
    }
}

static uint64_t silence_ns(const struct rb_js_source *source)
{
    uint64_t beat_ns = (uint64_t)source->heartbeat_ns;
    uint64_t beats_ns = HEARTBEATS_MISSED * (beat_ns > HEARTBEAT_MAX_NS ? 0 : beat_ns);
    return beats_ns > SILENCE_NS ? beats_ns : SILENCE_NS;
}

void rb_js_source_timer(struct rb_js_source *source)
{
    if (rb_js_source_js(source)->closing || source->stream->phase != RB_JS_STREAM_SERVING) {
        return;
    }
    switch (source->state) {
    case RB_JS_SOURCE_STOPPING:
        rb_js_source_unlisten(source);
        if (source->applied == source->proposed) { /* otherwise applied() calls again */
            source->state = RB_JS_SOURCE_WAITING;
            ask_when_due(source);
        }
        break;
    case RB_JS_SOURCE_WAITING:
        ask_when_due(source);
        break;
    case RB_JS_SOURCE_ASKED:
        expect_sign(source, ANSWER_NS);
        break;
    case RB_JS_SOURCE_GRANTED:
        source->state = RB_JS_SOURCE_PULLING;
        if (!rb_js_source_listen_messages(source)) {
            rb_js_source_failed(source);
            break;
        }
        expect_sign(source, silence_ns(source));
        break;
    case RB_JS_SOURCE_PULLING:
        expect_sign(source, silence_ns(source));
        break;
    case RB_JS_SOURCE_ENDED:
        break;
    }
}
