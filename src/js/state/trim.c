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

#include "base/number.h"
#include "base/steps.h"
#include "js/consumer/consumer.h"
#include "js/state/state_inside.h"
#include "proto/subject.h"
#include "ringbus/check.h"

#define ASKED_SUBJECTS_MAX 4096u /* that one query may visit within a slice */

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
        if (!rb_js_take_step(stream, steps)) {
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
    (void)rb_js_stream_clear(stream, rb_msgstore_count(stream->store, NULL, 0, trim->seq),
                             &trim->removed);
    while ((seq = rb_msgstore_next(stream->store, 1)) != 0 && seq < trim->seq) {
        if (!rb_js_take_step(stream, steps)) {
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
    if (trim->keep <= RB_JS_CLEAR_KEPT_MAX) {
        (void)rb_js_stream_clear(stream, behind + trim->keep, &trim->removed);
    }
    for (;;) {
        rb_msgstore_state(stream->store, &state);
        if (state.messages - behind <= trim->keep) {
            return true;
        }
        if (!rb_js_take_step(stream, steps)) {
            return false;
        }
        remove_message(stream, trim, state.first_seq);
    }
}

/* Finds the newest messages that match trim->subject, which are kept; trim->seq becomes the oldest
 * of them. */
static bool trim_find_kept(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    /* It asks the index for each kept message, unless a look at every message costs less. */
    const uint64_t subjects = rb_msgstore_subjects_near(stream->store, trim->subject);
    const bool asks =
        subjects <= 1 || (subjects <= ASKED_SUBJECTS_MAX && trim->keep < state.messages / subjects);
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    if (trim->at == 0) {
        trim->at = trim->seq == 0 ? UINT64_MAX : trim->seq;
    }
    while (trim->keep > 0) {
        if (!rb_js_take_step(stream, steps)) {
            return false;
        }
        trim->at = rb_msgstore_last(stream->store, &trim->subject, asks ? 1 : 0, trim->at - 1);
        *steps -= asks ? (uint32_t)rb_min(subjects, *steps) : 0;
        if (trim->at <= 1) { /* fewer than that exist, or none is older */
            trim->todo &= ~(uint32_t)RB_JS_TRIM_FILTER;
            return true;
        }
        trim->keep -=
            asks ||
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
                                      RB_JS_TRIM_SUBJECTS, &walk->count, NULL) == RB_MSGSTORE_END;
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
        (void)rb_js_stream_clear(stream, (uint64_t)stream->config->max_msgs, &trim->removed);
    }
    rb_msgstore_state(stream->store, &state);
    while (state.messages > 0 && rb_js_stream_exceeds(stream, &state)) {
        if (!rb_js_take_step(stream, steps)) {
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
        if (!rb_js_take_step(stream, steps)) {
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
    while (rb_js_take_step(stream, steps)) {
        if (!rb_js_dedup_forget(&stream->state->dedup, since_ns, 1)) {
            return true;
        }
    }
    return false;
}

static bool trim_unwanted(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
{
    struct rb_js_release_walk walk = { .at = trim->at };
    const bool done = rb_js_remove_unwanted(stream, &walk, steps);
    trim->at = walk.at;
    trim->removed += walk.removed;
    return done;
}

/* ---- all parts ---- */

/* Runs all parts. True: done. */
static bool run_trim(struct rb_js_stream *stream, struct rb_js_trim *trim, uint32_t *steps)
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
    if (!run_trim(stream, &stream->state->trim, &steps)) {
        return true;
    }
    outcome->value = stream->state->trim.removed;
    return false;
}

void rb_js_trim(struct rb_js_stream *stream, const struct rb_js_trim *trim, const char *name)
{
    static const struct rb_command none = { 0 };
    rb_js_stream_go_on(stream, &none, name, step);
    stream->state->trim = *trim;
}

void rb_js_trim_stored(struct rb_js_stream *stream, const struct rb_js_trim *given)
{
    struct rb_js_work *work = &stream->work;
    struct rb_js_trim trim = *given;
    /* For a marker, or a message of a batch: the rest of the command needs the trim to be
     * complete. */
    bool whole = work->step != NULL || stream->state->batching;
    uint32_t steps = whole ? UINT32_MAX : stream->account->js->core->chores.slice_steps;
    if (!run_trim(stream, &trim, &steps)) {
        rb_js_trim(stream, &trim, "removing what a message replaces");
    }
}
