/* spill.c - a stream in memory moves into files, where all replicas are (grow.c), and serves meanwhile.
 *
 *   a temporary store --> gets the messages in slices, and loses those that the stream removes meanwhile
 *   --> has all: in one turn the stream gives up the lead, takes that store and its own saved state, and leads
 *
 * The copy's files go with a crash, like the stream itself, until grow.c has written the stream's record. */
#include "base/steps.h"
#include "js/lifecycle/lifecycle_inside.h"

/* Per turn, about a millisecond. */
#define COPIES_MAX 2048u
#define COPY_BYTES_MAX (2u << 20)
#define DRAINS_MAX 4u /* turns of the group: commands may propose others */

struct rb_js_spill {
    struct rb_js_scratch copy;
    uint64_t copied_seq;
    struct rb_out removed; /* sequences that the copy has to lose */
};

static void removed(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject)
{
    const struct rb_js_stream *stream = ((struct rb_js_store_owner *)owner)->stream;
    struct rb_js_spill *spill = stream == NULL ? NULL : stream->life->spill;
    if (spill != NULL && seq <= spill->copied_seq) {
        rb_js_put_number(&spill->removed, seq);
    }
    rb_js_removed(owner, seq, bytes, subject);
}

void rb_js_spill_end(struct rb_js_stream *stream)
{
    struct rb_js_spill *spill = stream->life->spill;
    if (spill != NULL) {
        stream->life->spill = NULL;
        rb_js_scratch_close(&spill->copy);
        rb_out_deinit(&spill->removed);
        rb_free(stream->account->js->budget, spill, sizeof(*spill));
    }
}

/* A purge tells of no single message, but moves the first sequence. */
static void lose_removed(const struct rb_js_stream *stream, uint64_t first_seq)
{
    struct rb_js_spill *spill = stream->life->spill;
    struct rb_reader reader = rb_reader_over(rb_out_slice(&spill->removed));
    (void)rb_msgstore_purge_below(spill->copy.store, first_seq);
    while (reader.at != reader.end) {
        (void)rb_msgstore_remove(spill->copy.store, rb_read_u64(&reader), true);
    }
    rb_out_deinit(&spill->removed);
}

/* RB_OK: the copy has just what the stream has. Slices are larger than what the stream takes in a turn. */
static enum rb_err copy_some(const struct rb_js_stream *stream)
{
    struct rb_js_spill *spill = stream->life->spill;
    struct rb_msgstore_state state, copy;
    uint64_t bytes = 0;
    rb_msgstore_state(stream->store, &state);
    if (spill->removed.failed) {
        return RB_ERR_MEMORY;
    }
    lose_removed(stream, state.first_seq);
    rb_msgstore_count_as_memory(spill->copy.store, true);
    for (uint32_t i = 0;; i++) {
        struct rb_message message;
        uint64_t seq = rb_msgstore_next(stream->store, spill->copied_seq + 1);
        if (seq == 0) {
            break;
        }
        if (i == COPIES_MAX || bytes >= COPY_BYTES_MAX) {
            return RB_ERR_BUSY;
        }
        rb_steps_take(1);
        enum rb_err err = rb_msgstore_get(stream->store, seq, NULL, &message);
        err = err == RB_OK ? rb_msgstore_append(spill->copy.store, &message) : err;
        if (err != RB_OK) {
            return err;
        }
        spill->copied_seq = seq;
        bytes += message.payload.len;
    }
    rb_msgstore_skip_at(spill->copy.store, state.last_seq, state.last_ns);
    rb_msgstore_state(spill->copy.store, &copy);
    return copy.messages == state.messages ? RB_OK : RB_ERR_CORRUPT;
}

/* Applies all that waits, and all that consumers have kept to themselves. False: some command takes longer. */
static bool drain(struct rb_js_stream *stream)
{
    struct rb_js_group *group = &stream->group;
    if (rb_js_group_blocked(group)) {
        return false;
    }
    stream->replicated = true;
    rb_js_stream_log_all(stream);
    rb_js_consumers_log_more(stream);
    for (uint32_t i = 0;
         i < DRAINS_MAX && group->pending_count > 0 && !rb_js_group_suspended(group); i++) {
        (void)rb_js_group_turn(group);
    }
    return group->pending_count == 0 && !rb_js_group_blocked(group) &&
           stream->phase == RB_JS_STREAM_SERVING;
}

static enum rb_err take_copy(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_scratch *copy = &stream->life->spill->copy;
    struct rb_msgstore *store = copy->store, *old;
    struct rb_out consumers;
    uint64_t id = copy->group;
    rb_out_init(&consumers, js->budget);
    rb_js_stream_save_consumers(stream, &consumers);
    if (consumers.failed) {
        rb_out_deinit(&consumers);
        return RB_ERR_MEMORY;
    }
    rb_js_scratch_keep(js, copy);
    rb_js_spill_end(stream);
    rb_js_stream_follow(stream);
    stream->in_memory = false;
    stream->group.options.id = id;
    enum rb_err err = rb_js_stream_take_files(stream, store, id, rb_out_slice(&consumers), &old);
    rb_out_deinit(&consumers);
    rb_msgstore_give(old, NULL, NULL);
    rb_msgstore_close(old);
    rb_js_stream_lead(stream);
    return err;
}

enum rb_err rb_js_spill_step(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_spill *spill = stream->life->spill;
    if (spill == NULL) {
        spill = stream->life->spill = rb_alloc(js->budget, sizeof(*spill));
        if (spill == NULL) {
            return RB_ERR_MEMORY;
        }
        rb_out_init(&spill->removed, js->budget);
        rb_msgstore_give(stream->store, &stream->life->store_owner, removed);
    }
    if (!rb_js_scratch_open(js, &spill->copy)) {
        return spill->copy.err != RB_OK ? spill->copy.err : RB_ERR_BUSY;
    }
    if (rb_msgstore_home_pressure(js->store_home)) {
        return js->space.full ? RB_ERR_SPACE : RB_ERR_BUSY;
    }
    enum rb_err err = copy_some(stream);
    if (err != RB_OK) {
        return err;
    }
    err = drain(stream) ? copy_some(stream) : RB_ERR_BUSY;
    return err == RB_OK ? take_copy(stream) : err;
}
