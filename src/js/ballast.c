/* ballast.c - makes and removes the ballast.
 *
 * A leader sends an entry before it knows that the logs have space. If another program has filled the disks of a majority,
 * that entry blocks all later ones, also a purge. A quiet log is smaller than one message, so the logs share a reserve:
 *
 *   missing --the server has replicated streams, and space--> held --a log has refused a record for lack of space--> missing
 *
 * While it is missing, publishes leave its size free (space.c).
 */
#include "js/js.h"

#define NAME "log/ballast"
#define BYTES_MIN (UINT64_C(8) << 20)
#define PAUSE_NS UINT64_C(5000000000) /* in which logs take the space */
#define ENTRY_EXTRA_BYTES (UINT64_C(64) << 10)

/* The log's smallest file for a message of the largest size, and the part that a claim leaves free (ringbus/space.h). */
static uint64_t wanted_bytes(const struct rb_js *js)
{
    const uint64_t entry_bytes = js->core->settings->options.max_payload + ENTRY_EXTRA_BYTES;
    uint64_t file_bytes = BYTES_MIN / 2;
    while (file_bytes < entry_bytes + entry_bytes / 2) {
        file_bytes *= 2;
    }
    const uint64_t bytes = file_bytes == BYTES_MIN / 2 ? BYTES_MIN : file_bytes + file_bytes / 2;
    const uint64_t bytes_max = js->settings->file_bytes_max;
    return bytes_max != 0 && bytes_max < bytes ? bytes_max : bytes;
}

static void hold(struct rb_js *js, uint64_t bytes)
{
    const uint64_t wanted = wanted_bytes(js);
    js->shared->resources.file_bytes += bytes - js->space.ballast.held_bytes;
    js->space.ballast.held_bytes = bytes;
    atomic_store(&js->shared->resources.ballast_missing_bytes, bytes < wanted ? wanted - bytes : 0);
}

static void release(struct rb_js *js)
{
    if (rb_disk_remove(js->disk, &js->space.ballast.op, NAME) == RB_OK) {
        hold(js, 0);
    }
}

void rb_js_ballast_turn(struct rb_js *js)
{
    struct rb_js_ballast *const ballast = &js->space.ballast;
    struct rb_js_shared *const shared = js->shared;
    if (js->options.home != 0 || js->closing || ballast->op.in_flight ||
        !atomic_load_explicit(&shared->replicates, memory_order_relaxed)) {
        return;
    }
    const bool never_opened = ballast->op.owner == NULL;
    if (!never_opened &&
        atomic_load_explicit(&shared->resources.disk.refused, memory_order_relaxed)) {
        atomic_store(&shared->resources.disk.refused, false);
        ballast->retry_ns = js->now_ns + PAUSE_NS;
        if (ballast->held_bytes > 0) {
            release(js);
        }
    } else if (ballast->held_bytes < wanted_bytes(js) && js->now_ns >= ballast->retry_ns &&
               (never_opened || rb_js_space_left(js, RB_JS_ORDINARY) > 0)) {
        ballast->op.owner = js;
        ballast->retry_ns = js->now_ns + PAUSE_NS;
        (void)rb_disk_open(js->disk, &ballast->op, NAME,
                           RB_DISK_CREATE | RB_DISK_BALLAST); /* refused: next time */
    }
}

/* True: the file is being allocated. */
static bool opened(struct rb_js *js)
{
    struct rb_disk_op *const op = &js->space.ballast.op;
    hold(js, op->size);
    return op->size < wanted_bytes(js) && rb_js_space_left(js, RB_JS_ORDINARY) > 0 &&
           rb_disk_preallocate(js->disk, op, op->file, wanted_bytes(js)) == RB_OK;
}

void rb_js_ballast_complete(struct rb_js *js)
{
    struct rb_disk_op *const op = &js->space.ballast.op;
    if (op->kind == RB_DISK_OPEN && op->err != RB_OK) {
        release(js); /* it may have another key than the store */
        return;
    }
    if (op->kind == RB_DISK_OPEN && opened(js)) {
        return;
    }
    if (op->kind == RB_DISK_PREALLOCATE) {
        hold(js, op->err == RB_OK ? op->size : 0);
    }
    if (op->kind != RB_DISK_REMOVE) {
        rb_disk_close(js->disk, op->file);
    }
    rb_js_space_ask(js);
}
