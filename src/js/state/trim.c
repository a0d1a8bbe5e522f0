/* trim.c - removes many messages of a stream at once: purges, rollups, limits, lifetimes, interest
 * that ends.
 *
 * The command and the stream decide which parts there are to do (`todo`). Each part removes message
 * by message and may stop after any of them; the next slice goes on from the messages that the
 * store then has (struct rb_js_work). So the result does not depend on where slices end, and a
 * replay, which does all parts at once, leaves the same messages. If all but the newest few
 * messages are to be removed, one call of the store does it.
 */
#include <string.h>

#include "base/steps.h"
#include "js/consumer/consumer.h"
#include "js/stream/stream_inside.h"
#include "proto/subject.h"
#include "ringbus/check.h"

#define KEPT_MAX 256u /* limit for messages that stay when one call removes all others */

/* Counts a step. False: the steps of this slice are used up. */
static bool take_step(const struct rb_js_stream *stream, uint32_t *steps)
{
    if (*steps == 0) {
        return false;
    }
    (*steps)--;
    rb_msgstore_charge(stream->store, steps);
    rb_steps_take(rb_js_stream_recovers(stream) ? 0 : 1); /* a replay is not cut into slices */
    return true;
}

/* Removes all messages but the newest `keep` with one call, if that saves a slice. False: they have
 * to be removed one by one. */
static bool clear(struct rb_js_stream *stream, struct rb_js_trim *trim, uint64_t keep)
{
    struct rb_msgstore_state state;
    uint64_t removed;
    rb_msgstore_state(stream->store, &state);
    if (stream->ordered_count > 0) {
        return false; /* those consumers need the subject of each message */
    }
    if (keep > KEPT_MAX || state.messages <= keep + stream->account->js->core->chores.slice_steps) {
        return false;
    }
    stream->inside->gone_all = true; /* consumers recount */
    if (rb_msgstore_clear(stream->store, keep, &removed) != RB_OK) {
        return false;
    }
    rb_steps_take(rb_js_stream_recovers(stream) ? 0 : (uint32_t)keep);
    trim->removed += removed;
    return true;
}

static void remove_message(struct rb_js_stream *stream, struct rb_js_trim *trim, uint64_t seq)
{
    trim->removed += rb_msgstore_remove(stream->store, seq, false);
}

/* Removes the oldest message of a subject, and returns the state of the others. */
static void remove_oldest(struct rb_js_stream *stream, struct rb_js_trim *trim,
                          struct rb_msgstore_subject *subject)
{
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice name = { 0 };
    if (subject->count > 2) { /* otherwise the remaining messages are known */
        name = rb_msgstore_subject_of(stream->store, subject->first_seq, bytes);
    }
    remove_message(stream, trim, subject->first_seq);
    subject->count--;
    subject->first_seq = subject->last_seq;
    if (subject->count > 1 && !rb_msgstore_subject(stream->store, name, subject)) {
        subject->count = 0; /* the store is lost */
    }
}

/* Removes messages of a subject below `below` (0: no limit) but the newest `keep`. */
static bool shorten(struct rb_js_stream *stream, struct rb_js_trim *trim,
                    struct rb_msgstore_subject *subject, uint64_t below, uint64_t keep,
                    uint32_t *steps)
{
    while (subject->count > keep && (below == 0 || subject->first_seq < below)) {
        if (!take_step(stream, steps)) {
            return false;
        }
        remove_oldest(stream, trim, subject);
    }
    return true;
}

/* ---- parts; each returns true when it is done ---- */

/* Removes messages below trim->seq, of all subjects. */
static bool trim_below(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    uint64_t seq;
    rb_js_stream_purged(stream);
    (void)clear(stream, trim, rb_msgstore_count(stream->store, NULL, 0, trim->seq));
    while ((seq = rb_msgstore_next(stream->store, 1)) != 0 && seq < trim->seq) {
        if (!take_step(stream, steps)) {
            return false;
        }
        remove_message(stream, trim, seq);
    }
    (void)rb_msgstore_purge_below(stream->store, trim->seq); /* the stream begins there */
    return true;
}

/* Removes the oldest messages except trim->keep and those from trim->seq on (0: none). */
static bool trim_oldest(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    uint64_t behind = trim->seq == 0 ? 0 : rb_msgstore_count(stream->store, NULL, 0, trim->seq);
    struct rb_msgstore_state state;
    rb_js_stream_purged(stream);
    if (trim->keep <= KEPT_MAX) {
        (void)clear(stream, trim, behind + trim->keep);
    }
    for (;;) {
        rb_msgstore_state(stream->store, &state);
        if (state.messages - behind <= trim->keep) {
            return true;
        }
        if (!take_step(stream, steps)) {
            return false;
        }
        remove_message(stream, trim, state.first_seq);
    }
}

/* Finds the newest messages that match trim->subject, which are kept; trim->seq becomes the oldest
 * of them. */
static bool trim_find_kept(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    bool literal = !rb_subject_has_wildcard(trim->subject);
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    if (trim->at == 0) {
        trim->at = trim->seq == 0 ? UINT64_MAX : trim->seq;
    }
    while (trim->keep > 0) {
        if (!take_step(stream, steps)) {
            return false;
        }
        trim->at = rb_msgstore_last(stream->store, &trim->subject, literal ? 1 : 0, trim->at - 1);
        if (trim->at <= 1) { /* fewer than that exist, or none is older */
            trim->todo &= ~(uint32_t)RB_JS_TRIM_FILTER;
            return true;
        }
        trim->keep -=
            literal ||
            rb_subject_match(trim->subject, rb_msgstore_subject_of(stream->store, trim->at, bytes));
    }
    trim->seq = trim->at;
    return true;
}

/* Does the same for one literal subject. */
static bool shorten_named(struct rb_js_stream *stream, struct rb_js_trim *trim, uint64_t below,
                          uint64_t keep, uint32_t *steps)
{
    struct rb_msgstore_subject subject;
    return !rb_msgstore_subject(stream->store, trim->subject, &subject) ||
           shorten(stream, trim, &subject, below, keep, steps);
}

/* Does the same for each subject that matches. */
static bool shorten_each(struct rb_js_stream *stream, struct rb_js_trim *trim,
                         struct rb_slice filter, uint64_t below, uint64_t keep, uint32_t *steps)
{
    struct rb_js_trim_walk *walk = trim->walk;
    if (walk == NULL) {
        walk = trim->walk = rb_alloc(NULL, sizeof(*walk));
        rb_assert(walk != NULL); /* a replay would do what this leaves undone */
    }
    for (;;) {
        for (; walk->done < walk->count; walk->done++) {
            if (!shorten(stream, trim, &walk->subjects[walk->done], below, keep, steps)) {
                return false;
            }
        }
        if (walk->ended || *steps == 0) {
            return walk->ended;
        }
        uint32_t before = *steps;
        walk->done = 0;
        walk->ended =
            rb_msgstore_list_subjects(stream->store, filter, &walk->at, steps, walk->subjects,
                                      RB_JS_TRIM_SUBJECTS, &walk->count) == RB_MSGSTORE_END;
        rb_steps_take(rb_js_stream_recovers(stream) ? 0 : before - *steps);
    }
}

static bool trim_filter(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    rb_js_stream_purged(stream);
    return shorten_each(stream, trim, trim->subject, trim->seq, 0, steps);
}

static bool trim_rolled_up(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    return shorten_named(stream, trim, trim->seq, 0, steps);
}

static bool trim_full_subject(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    int64_t most = stream->config->max_msgs_per_subject;
    return most <= 0 || shorten_named(stream, trim, 0, (uint64_t)most, steps);
}

static bool trim_full_subjects(struct rb_js_stream *stream, struct rb_js_trim *trim,
                               uint32_t *steps)
{
    int64_t most = stream->config->max_msgs_per_subject;
    return most <= 0 || shorten_each(stream, trim, rb_slice_of(NULL, 0), 0, (uint64_t)most, steps);
}

bool rb_js_stream_exceeds(const struct rb_js_stream *stream, const struct rb_msgstore_state *state)
{
    const struct rb_js_stream_config *config = stream->config;
    return (config->max_msgs > 0 && state->messages > (uint64_t)config->max_msgs) ||
           (config->max_bytes > 0 && state->bytes > (uint64_t)config->max_bytes);
}

/* Enforces max_msgs and max_bytes. */
static bool trim_excess(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    struct rb_msgstore_state state;
    if (stream->config->max_msgs <= 0 && stream->config->max_bytes <= 0) {
        return true;
    }
    if (stream->config->max_msgs > 0) {
        (void)clear(stream, trim, (uint64_t)stream->config->max_msgs);
    }
    rb_msgstore_state(stream->store, &state);
    while (state.messages > 0 && rb_js_stream_exceeds(stream, &state)) {
        if (!take_step(stream, steps)) {
            return false;
        }
        remove_message(stream, trim, state.first_seq);
        rb_msgstore_state(stream->store, &state);
    }
    return true;
}

/* Removes messages due at trim->now_ns; at most trim->most of them. */
static bool trim_expired(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    while (trim->removed < trim->most) {
        if (!take_step(stream, steps)) {
            return false;
        }
        if (!rb_js_stream_expire_next(stream, trim->now_ns, &trim->removed)) {
            return true;
        }
    }
    return true;
}

static bool trim_ids(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    uint64_t window = (uint64_t)stream->config->duplicate_window;
    uint64_t since_ns = trim->now_ns > window ? trim->now_ns - window : 0;
    while (take_step(stream, steps)) {
        if (!rb_js_dedup_forget(&stream->inside->dedup, since_ns, 1)) {
            return true;
        }
    }
    return false;
}

/* True if only the consumer that leaves had interest, and that in all messages. */
static bool is_all_unwanted(const struct rb_js_stream *stream, const struct rb_js_trim *trim)
{
    const struct rb_list *consumers = &stream->consumers;
    if (!trim->leaves) {
        return rb_list_empty(consumers);
    }
    const struct rb_js_consumer_config *config = trim->consumer->config;
    struct rb_slice filter = config->filter_subject;
    /* counting them needs a walk */
    if (consumers->next != consumers->prev || config->filter_subjects.count > 0 ||
        (filter.len > 0 && memchr(filter.ptr, '*', filter.len) != NULL)) {
        return false;
    }
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    return filter.len == 0 || rb_msgstore_count(stream->store, &filter, 1, 0) == state.messages;
}

/* Removes messages of an interest stream that no consumer needs; with trim->consumer, only those
 * that this one may have needed. Likewise those that a work queue has kept only for a mirror or source. */
static bool trim_unwanted(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    const bool interest = stream->config->retention == RB_JS_INTEREST;
    if (!interest && !(stream->config->retention == RB_JS_WORKQUEUE && trim->leaves &&
                       trim->consumer->config->sourcing && !trim->consumer->config->direct)) {
        return true;
    }
    if (interest && trim->at == 0 && is_all_unwanted(stream, trim) && clear(stream, trim, 0)) {
        return true;
    }
    stream->inside->acking = trim->leaves ? trim->consumer : NULL;
    bool done = false;
    while (!done && take_step(stream, steps)) {
        uint64_t seq = rb_msgstore_next(stream->store, trim->at + 1);
        done = seq == 0;
        if (!done && !rb_js_stream_needs(stream, seq, trim->consumer, trim->leaves)) {
            remove_message(stream, trim, seq);
        }
        trim->at = seq;
    }
    stream->inside->acking = NULL;
    return done;
}

/* ---- all parts ---- */

/* Runs all parts. True: done. */
static bool run(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    static bool (*const parts[])(struct rb_js_stream *stream, struct rb_js_trim *trim,
                                 uint32_t *steps) = {
        trim_below,     trim_oldest,       trim_find_kept,     trim_filter,
        trim_rolled_up, trim_full_subject, trim_full_subjects, trim_excess,
        trim_expired,   trim_ids,          trim_unwanted,
    };
    while (trim->todo != 0) {
        int part = __builtin_ctz(trim->todo);
        if (!parts[part](stream, trim, steps)) {
            return false;
        }
        trim->todo &= ~(UINT32_C(1) << part);
        trim->at = 0;
        if (trim->walk != NULL) {
            rb_free(NULL, trim->walk, sizeof(*trim->walk));
            trim->walk = NULL;
        }
    }
    return true;
}

static bool step(struct rb_js_stream *stream, struct rb_js_work *work,
                 struct rb_js_outcome *outcome, uint32_t steps)
{
    if (!run(stream, &work->trim, &steps)) {
        return true;
    }
    outcome->value = work->trim.removed;
    if (work->trim.leaves) {
        rb_js_consumer_close(work->trim.consumer, rb_slice_of(NULL, 0));
    }
    return false;
}

void rb_js_trim(struct rb_js_stream *stream, const struct rb_js_trim *trim, const char *name)
{
    static const struct rb_command none = { 0 };
    rb_js_stream_go_on(stream, &none, name, step);
    stream->inside->work.trim = *trim;
}

void rb_js_trim_stored(struct rb_js_stream *stream, const struct rb_js_trim *given)
{
    struct rb_js_work *work = &stream->inside->work;
    struct rb_js_trim trim = *given;
    /* For a marker, or a message of a batch: the rest of the command needs the trim to be
     * complete. */
    bool whole = work->step != NULL || stream->inside->batching;
    uint32_t steps = whole ? UINT32_MAX : stream->account->js->core->chores.slice_steps;
    if (!run(stream, &trim, &steps)) {
        rb_js_trim(stream, &trim, "removing what a message replaces");
    }
}
