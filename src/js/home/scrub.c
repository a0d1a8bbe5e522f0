/* scrub.c - a home reads all messages on its disk, so that damage is found while a replica still has them.
 *
 * 1. A get verifies the checksum, and has a damaged message repaired (ringbus/msgmend.h). So the scrub only gets messages, past
 *    the cache. A stream's leader then checks its objects (remote/audit.c).
 * 2. A pass takes the streams by their groups' ids, and begins once in scrub_interval. The log has its place.
 * 3. All homes together read for 1 % of the time. The store reads ahead, so each byte counts for some time, too.
 */
#include "base/duration.h"
#include "base/number.h"
#include "js/home/home_inside.h"
#include "ringbus/msgmend.h"

constexpr int64_t SCRUB_SHARE_NS = RB_SECOND_NS / 100; /* of each second */
constexpr uint64_t SCRUB_BYTE_NS = 1;
constexpr uint64_t SCRUB_WAIT_MOST_NS = RB_SECOND_NS / 10; /* a longer wait is for a repair */
constexpr uint64_t SCRUB_FIRST_NS = 600 * RB_SECOND_NS;    /* after a start */
constexpr uint64_t SCRUB_SAVE_NS = 600 * RB_SECOND_NS;

static const uint8_t state_types[2] = { RB_JS_STATE_SCRUB_PASS, RB_JS_STATE_SCRUB_SEQ };

static struct rb_js *home_of_scrub(struct rb_js_scrub *scrub)
{
    return &RB_CONTAINER(scrub, struct rb_js_home, scrub)->js;
}

/* ---- invariant 2 ---- */

static void load_place(struct rb_js *js, struct rb_js_scrub *scrub)
{
    for (size_t i = 0; i < _Countof(state_types); i++) {
        scrub->keys[i] = rb_js_states_find(js->log, RB_JS_HOME_GROUP, state_types[i], nullptr).key;
    }
    scrub->pass_s = rb_min(scrub->keys[0] >> 32, js->wall_ns / RB_SECOND_NS);
    scrub->group = (uint32_t)scrub->keys[0];
    scrub->seq = scrub->keys[1];
    scrub->due_ns = js->wall_ns + rb_min(js->settings->scrub_interval_ns, SCRUB_FIRST_NS);
}

static void save_place(struct rb_js *js, struct rb_js_scrub *scrub)
{
    const uint64_t keys[2] = { scrub->pass_s << 32 | (uint32_t)scrub->group, scrub->seq };
    for (size_t i = 0; i < _Countof(keys); i++) {
        if (keys[i] != scrub->keys[i] && keys[i] != 0) {
            rb_js_states_queue(js, RB_JS_HOME_GROUP, state_types[i], keys[i], RB_S("s"));
        }
        if (keys[i] != scrub->keys[i] && scrub->keys[i] != 0) {
            rb_js_states_queue_removal(js, RB_JS_HOME_GROUP, state_types[i], scrub->keys[i]);
        }
        scrub->keys[i] = keys[i];
    }
    scrub->saved_ns = js->now_ns;
}

static void set_left_bytes(struct rb_js *js, struct rb_js_scrub *scrub, uint64_t bytes)
{
    js->shared->scrub.left_bytes += bytes - scrub->left_bytes;
    scrub->left_bytes = bytes;
}

static bool has_files(const struct rb_js_stream *stream)
{
    return stream->phase == RB_JS_STREAM_SERVING && stream->store != nullptr && !stream->in_memory;
}

/* Finds the first stream from the place on, and counts the bytes from there. */
static void find_stream(struct rb_js *js, struct rb_js_scrub *scrub)
{
    uint64_t bytes = 0;
    RB_JS_EACH_STREAM (stream, js) {
        const uint64_t id = stream->group.options.id;
        if (has_files(stream) && id >= scrub->group) {
            bytes += stream->usage.bytes;
            scrub->stream = scrub->stream == nullptr || id < scrub->stream->group.options.id
                                ? stream
                                : scrub->stream;
        }
    }
    const uint64_t group = scrub->stream == nullptr ? 0 : scrub->stream->group.options.id;
    scrub->seq = group == scrub->group ? scrub->seq : 0;
    scrub->group = group;
    scrub->segment_end = 0;
    if (scrub->stream != nullptr) {
        struct rb_msgstore_state state;
        rb_msgstore_state(scrub->stream->store, &state);
        scrub->last_seq = state.last_seq;
    }
    scrub->audits = false;
    set_left_bytes(js, scrub, bytes);
    if (group == 0) {
        js->shared->scrub.passes++;
        save_place(js, scrub);
    }
}

/* ---- reading ---- */

/* Returns the bytes that it has read. Sets scrub->audits behind the last message. */
static uint64_t read_messages(struct rb_js *js, struct rb_js_scrub *scrub, uint32_t steps)
{
    struct rb_js_stream *const stream = scrub->stream;
    uint64_t bytes = 0;
    while (bytes < 1 << 20 && rb_js_take_step(stream, &steps)) {
        const uint64_t seq = rb_msgremote_next_local(stream->store, rb_max(scrub->seq, 1));
        if (seq == 0 || seq > scrub->last_seq) {
            scrub->audits = true;
            rb_js_audit_begin(stream);
            break;
        }
        if (seq >= scrub->segment_end) {
            scrub->segment_end = rb_msgmend_uncache(stream->store, seq);
        }
        struct rb_message message;
        const enum rb_err err = rb_msgstore_get(stream->store, seq, &scrub->wait.wait, &message);
        if (!scrub->is_counted &&
            (err == RB_ERR_CORRUPT || rb_msgmend_next(stream->store, seq) == seq)) {
            js->shared->scrub.faults++;
            scrub->is_counted = true;
        }
        if (err == RB_ERR_BUSY) {
            break;
        }
        bytes += err == RB_OK ? message.subject.len + message.payload.len : 0;
        scrub->seq = seq + 1;
        scrub->is_counted = false;
    }
    return bytes;
}

/* True: it may go on at once. */
static bool may_scrub(const struct rb_js *js, const struct rb_js_scrub *scrub)
{
    const struct rb_js_stream *const stream = scrub->stream;
    struct rb_bucket_status bucket = {};
    if (stream != nullptr && scrub->audits && rb_js_audit_runs(stream)) {
        rb_bucket_status(js->settings->bucket, &bucket);
        if (bucket.failing_ns == 0) {
            return false;
        }
    }
    return scrub->group != 0 && scrub->credit_ns > 0 && !scrub->wait.wait.waiting && !js->closing &&
           (stream == nullptr || (!stream->paused && !rb_js_group_suspended(&stream->group)));
}

static bool scrub_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_scrub *const scrub = RB_CONTAINER(chore, struct rb_js_scrub, chore);
    struct rb_js *const js = home_of_scrub(scrub);
    if (!may_scrub(js, scrub)) {
        return false;
    }
    const uint64_t begun_ns = rb_env_now(js->env);
    uint64_t bytes = 0;
    if (scrub->stream == nullptr) {
        find_stream(js, scrub);
    } else if (scrub->audits || !has_files(scrub->stream)) {
        scrub->stream = nullptr;
        scrub->group++;
        scrub->seq = 0;
    } else {
        bytes = read_messages(js, scrub, steps);
    }
    js->shared->scrub.read_bytes += bytes;
    set_left_bytes(js, scrub, scrub->left_bytes - rb_min(scrub->left_bytes, bytes));
    scrub->asked_ns = rb_env_now(js->env);
    scrub->credit_ns -= (int64_t)rb_max(scrub->asked_ns - begun_ns, bytes * SCRUB_BYTE_NS);
    return may_scrub(js, scrub);
}

static void on_scrub_loaded(struct rb_js_body_wait *wait)
{
    struct rb_js_scrub *const scrub = RB_CONTAINER(wait, struct rb_js_scrub, wait);
    struct rb_js *const js = home_of_scrub(scrub);
    scrub->credit_ns -= (int64_t)rb_min(rb_env_now(js->env) - scrub->asked_ns, SCRUB_WAIT_MOST_NS);
    rb_chores_add(&js->core->chores, &scrub->chore);
}

/* ---- the home ---- */

void rb_js_scrub_init(struct rb_js *js)
{
    struct rb_js_scrub *const scrub = &rb_js_home(js)->scrub;
    rb_js_body_wait_init(&scrub->wait, on_scrub_loaded);
    rb_chore_init(&scrub->chore, "scrubbing", scrub_some);
}

void rb_js_scrub_tick(struct rb_js *js)
{
    struct rb_js_scrub *const scrub = &rb_js_home(js)->scrub;
    const uint64_t interval_ns = js->settings->scrub_interval_ns;
    if (interval_ns == 0 || js->homes->options.inspects) {
        return;
    }
    if (scrub->due_ns == 0) {
        load_place(js, scrub);
    }
    if (js->wall_ns < scrub->due_ns ||
        (scrub->group == 0 && js->wall_ns < scrub->pass_s * RB_SECOND_NS + interval_ns)) {
        return;
    }
    if (scrub->group == 0) {
        scrub->pass_s = js->wall_ns / RB_SECOND_NS;
        scrub->group = 1;
        scrub->saved_ns = js->now_ns;
    } else if (js->now_ns >= scrub->saved_ns + SCRUB_SAVE_NS) {
        save_place(js, scrub);
    }
    const int64_t share_ns = SCRUB_SHARE_NS / rb_js_catalog_sharers(&js->homes->catalog);
    scrub->credit_ns = scrub->credit_ns < 0 ? scrub->credit_ns + share_ns : share_ns;
    rb_chores_add(&js->core->chores, &scrub->chore);
}

void rb_js_scrub_end(struct rb_js *js)
{
    rb_chore_cancel(&rb_js_home(js)->scrub.chore);
}

static void leave_stream(const struct rb_js_stream *stream)
{
    struct rb_js_scrub *const scrub = &rb_js_home(stream->account->js)->scrub;
    if (scrub->stream == stream) {
        rb_msgstore_forget(&scrub->wait.wait);
        scrub->stream = nullptr;
    }
}

static void stop_scrub(struct rb_js_stream *stream, enum rb_js_stop)
{
    leave_stream(stream);
}

static void close_scrub(struct rb_js_stream *stream, struct rb_slice)
{
    leave_stream(stream);
}

static void pause_scrub(struct rb_js_stream *stream, bool)
{
    leave_stream(stream);
}

const struct rb_js_stream_part rb_js_scrub_part = {
    .stop = stop_scrub,
    .close = close_scrub,
    .pause = pause_scrub,
};
