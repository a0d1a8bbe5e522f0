/* erasure.c - removes erased messages from all files of a home: wipes its stores (msgwipe.h) and its log.
 *
 *   a store has erased a message --> RB_JS_STATE_ERASING is durable --> the wipes of the stores and of the log
 *     --> all have ended: the state is removed
 *
 * 1. A restart forgets no erasure. The log has its command until a checkpoint says that a wipe is due, and
 *    checkpoints say so until the state is in the log. That state outlives the stream.
 * 2. Wipes begin at most once in PAUSE_NS, and each covers all erasures before it.
 * 3. No wipe waits for another one: a store without room for compaction does not hold the log.
 * 4. A stream may have been in another home. So an erasure asks each home to wipe its log that may have lost a stream
 *    since its last wipe, or before the start. The state stays until these have their own.
 */
#include "base/duration.h"
#include "js/home/home_inside.h"
#include "js/lifecycle/lifecycle.h"
#include "js/stream/stream.h"
#include "ringbus/msgwipe.h"

#define ERASURE_STEP_NS (RB_SECOND_NS / 10)
#define PAUSE_NS (10 * RB_SECOND_NS)
#define LATE_NS (60 * RB_SECOND_NS)
#define WARN_NS (600 * RB_SECOND_NS)
#define STREAMS_MAX 64u /* whose checkpoints begin in one step */

static bool is_noted(const struct rb_js *js)
{
    return rb_js_has_state(js->log, RB_JS_HOME_GROUP, RB_JS_STATE_ERASING, 0);
}

static uint64_t own_bit(const struct rb_js *js)
{
    return UINT64_C(1) << js->options.home;
}

static bool should_warn(struct rb_js *js, uint64_t begun_ns)
{
    if (js->now_ns < begun_ns + LATE_NS || js->now_ns < rb_js_home(js)->erasure.warn_ns) {
        return false;
    }
    rb_js_home(js)->erasure.warn_ns = js->now_ns + WARN_NS;
    return true;
}

/* ---- stores ---- */

/* Goes on with a wipe that has begun. True: it has begun a checkpoint. */
static bool step_store(struct rb_js_stream *stream, enum rb_msgwipe_state state)
{
    struct rb_js *const js = stream->account->js;
    if (should_warn(js, rb_msgwipe_begun_ns(stream->store))) {
        rb_log_wrn(js->text_log,
                   RB_JS_STREAM_TEXT ": its files still have an erased message. The stream needs "
                                     "room on the disk, a leader, or the end of a snapshot",
                   RB_JS_STREAM_ARGS(stream));
    }
    if (state == RB_MSGWIPE_WORKS || stream->life->checkpointing || rb_js_staging_keeps(stream)) {
        return false;
    }
    /* Their state has subjects, and a checkpoint from before the erasure may have put it into the log. */
    js->states->wipe_due |=
        stream->config->allow_msg_counter || stream->config->allow_msg_schedules;
    rb_js_checkpoint_if_able(stream);
    return stream->life->checkpointing;
}

static void step_stores(struct rb_js *js, bool may_begin)
{
    uint32_t count = 0;
    RB_JS_EACH_STREAM (stream, js) {
        const bool open = stream->store != NULL && stream->phase != RB_JS_STREAM_OPENING;
        const enum rb_msgwipe_state state =
            open ? rb_msgwipe_state(stream->store) : RB_MSGWIPE_NONE;
        if (state == RB_MSGWIPE_DUE && may_begin) {
            rb_msgwipe_begin(stream->store);
            js->states->wipe_due = true;
            rb_js_home(js)->erasure.begin_ns = js->now_ns + PAUSE_NS;
        } else if (state > RB_MSGWIPE_DUE && count < STREAMS_MAX) {
            count += step_store(stream, state);
        }
    }
}

/* ---- the log ---- */

static bool log_wipes(const struct rb_js *js)
{
    struct rb_wal_stats stats;
    rb_wal_stats(js->log, &stats);
    return stats.wipes;
}

static void step_log(struct rb_js *js, bool may_begin)
{
    struct rb_js_erasure *const erasure = &rb_js_home(js)->erasure;
    if (!log_wipes(js)) {
        if (js->states->wipe_due && may_begin && rb_wal_wipe(js->log) == RB_OK) {
            js->states->wipe_due = js->states->wipe_is_asked = false;
            js->homes->clean_homes |= own_bit(js);
            erasure->log_begun_ns = js->now_ns;
            erasure->begin_ns = js->now_ns + PAUSE_NS;
        }
        return;
    }
    const struct rb_js_stream *const holder = rb_js_checkpoint_unpin(js);
    if (!should_warn(js, erasure->log_begun_ns)) {
        return;
    }
    if (holder == NULL) {
        rb_log_wrn(js->text_log, "JetStream: the log still has an erased message: the disk is "
                                 "full, or a group that is not served has older entries");
    } else {
        rb_log_wrn(js->text_log,
                   "JetStream: the log still has an erased message: " RB_JS_STREAM_TEXT
                   " has older entries that it cannot drop",
                   RB_JS_STREAM_ARGS(holder));
    }
}

/* ---- the home ---- */

/* Invariant 4. */
static void ask_others(struct rb_js *js)
{
    struct rb_js_homes *const homes = js->homes;
    const uint64_t others = UINT64_MAX >> (64 - homes->options.shard_count) & ~own_bit(js);
    const uint64_t asked = others & ~homes->clean_homes;
    for (uint64_t rest = asked & ~atomic_fetch_or(&homes->asked_homes, asked); rest != 0;
         rest &= rest - 1) {
        rb_js_homes_wake(homes,
                         (uint32_t)__builtin_ctzll(rest)); /* one without streams has no timer */
    }
}

/* True if another home has asked. */
static bool join(struct rb_js *js)
{
    if ((js->homes->asked_homes & own_bit(js)) == 0) {
        return false;
    }
    if (js->states->next_group <= RB_JS_HOME_GROUP + 1) {
        js->homes->clean_homes |= own_bit(js); /* it has never had a stream */
    } else if ((js->homes->clean_homes & own_bit(js)) == 0 && !js->states->wipe_due) {
        js->states->wipe_due = js->states->wipe_is_asked = true;
    }
    return true;
}

void rb_js_erasure_step(struct rb_js *js)
{
    struct rb_js_erasure *const erasure = &rb_js_home(js)->erasure;
    const bool noted = is_noted(js), stores = rb_msgwipe_any(js->store_home);
    js->states->wipe_due |= noted && !erasure->looked;
    erasure->looked = true;
    erasure->noted = noted;
    if (stores || (js->states->wipe_due && !js->states->wipe_is_asked)) {
        ask_others(js);
    }
    const uint64_t answered = join(js) ? own_bit(js) : 0;
    if (!stores && !js->states->wipe_due && !log_wipes(js)) {
        if ((js->homes->asked_homes &= ~answered) == 0 &&
            noted) { /* after an error: in the next step */
            (void)rb_js_states_remove(js, RB_JS_HOME_GROUP, RB_JS_STATE_ERASING, 0);
        }
        return;
    }
    erasure->noted = true;
    rb_wheel_arm(&js->wheel, &erasure->timer, js->now_ns + ERASURE_STEP_NS);
    if (rb_js_states_note_erasure(js) == RB_OK && rb_js_states_durable(js) == RB_OK) {
        const bool may_begin = js->now_ns >= erasure->begin_ns;
        js->homes->asked_homes &= ~answered;
        step_stores(js, may_begin);
        step_log(js, may_begin);
    }
}
