/* source_history.c - tells whether a message of the origin is one that the copy has.
 *
 * An origin that was made anew, or whose server got an old backup, gives its sequences to other messages. So a position
 * is the sequence and time of the last copied message, and the identity and epochs (stream/epochs.h) of its origin.
 *
 * 1. A message with a higher sequence or a later time than the position is new, and so is one of a foreign epoch. If its
 *    sequence is not higher, a source goes back with its origin. A mirror keeps sequences, so it stops.
 * 2. Any other message is a repeat if the epochs say so. Otherwise it is held: it is neither stored nor confirmed until a
 *    later one proves that the copy has it. The position's message does so, and for a mirror each that it still has.
 * 3. Without such a proof, held messages count as repeats if the origin keeps them and its times can be trusted.
 *    Otherwise a source takes them as new, and a mirror stops.
 * 4. An origin that removes what is confirmed may have had a wrong clock without a trace. Before a source takes its
 *    messages as new for that reason alone, it looks for them in its own stream. New messages may have the content of old
 *    ones, so only those with Nats-Msg-Id count as found.
 * 5. A position of release 0.3.0 or of nats-server has no time. Held messages then also count as repeats if they are older
 *    than the copy of the position's message, unless the stream has others in their place. Workers may have removed them.
 *    If other inputs hide when that copy was made, only a copy that the stream still has can show it.
 * 6. A consumer without confirmations starts behind the position's time, at a foreign epoch, or at the beginning where a
 *    proof is needed.
 */
#include "js/source/source_inside.h"
#include "js/state/state.h"

#define INDEX_ROUNDING_NS 1000u      /* rb_msgstore_entry.time_ns */
#define SKEW_NS UINT64_C(2000000000) /* between the clocks of two servers */

struct rb_js_source_header rb_js_history_place(const struct rb_js_source *source)
{
    struct rb_js_source_header place =
        source->role == RB_JS_MIRROR ? RB_JS_MIRROR_KEY : source->key;
    rb_js_position_get(&source->stream->state->positions, &place);
    return place;
}

/* Invariant 5. */
static bool holds_older(const struct rb_js_source_history *history, uint64_t than_ns)
{
    return (history->time_ns == 0 || history->approximate) && than_ns != 0 &&
           history->held.last_ns <= than_ns + SKEW_NS;
}

static bool is_on_this_server(const struct rb_js_source *source)
{
    return source->config->external == NULL && rb_js_source_js(source)->meta == NULL;
}

/* Invariant 5. An origin in the same store cannot have started from an old copy alone. */
static bool has_loose_bound(const struct rb_js_source *source,
                            const struct rb_js_source_header *place)
{
    return !is_on_this_server(source) && !rb_js_has_one_input(source->stream->config) &&
           !place->approximate && (place->bound_ns == 0 || place->loose);
}

/* Invariants 4 and 5. */
static void take_comparison(struct rb_js_source_history *history)
{
    const bool older = holds_older(history, history->loose ? history->found_ns : history->bound_ns);
    if ((history->comparison == RB_JS_COMPARED_SAME && (older || !history->held.lacks_id)) ||
        (history->comparison == RB_JS_COMPARED_MISSING && older)) {
        history->proven_seq = history->held.last_seq;
        history->proven_ns = history->held.last_ns;
    } else {
        history->fresh |= history->comparison != RB_JS_COMPARED_NOTHING;
    }
    history->comparison = RB_JS_COMPARED_NOTHING;
}

void rb_js_history_begin(struct rb_js_source *source)
{
    struct rb_js_source_history *history = &source->history;
    struct rb_js_source_header place = rb_js_history_place(source);
    struct rb_msgstore_state state;
    rb_msgstore_state(source->stream->store, &state);
    take_comparison(history);
    if (source->role == RB_JS_MIRROR) {
        place.seq = state.last_seq;
        place.time_ns = state.last_ns;
    }
    source->expected = place.seq;
    history->time_ns = place.time_ns;
    history->approximate = place.approximate;
    if (history->bound_ns == 0) {
        const uint64_t bound_ns = place.approximate ? place.time_ns : place.bound_ns;
        const bool tighter = bound_ns == 0 || (state.last_ns != 0 && state.last_ns < bound_ns);
        history->bound_ns = tighter ? state.last_ns : bound_ns;
        history->loose = has_loose_bound(source, &place);
    }
    history->held = (struct rb_js_source_run){ 0 };
    history->fresh |= history->replaced && place.time_ns == 0;
}

/* The latest time that the origin can have given to a copied message; 0: unknown. */
static uint64_t latest_ns(const struct rb_js_source *source)
{
    const struct rb_js_source_history *history = &source->history;
    if (!history->approximate) {
        return history->time_ns;
    }
    /* Clocks may be further apart, and under the same identity the sequence is the better guide. */
    return !history->replaced ? 0 : history->time_ns + (is_on_this_server(source) ? 0 : SKEW_NS);
}

static bool is_foreign(const struct rb_js_source_history *history, uint64_t seq)
{
    return history->fork.foreign_seq != 0 && seq >= history->fork.foreign_seq;
}

/* Invariant 3. A server that was installed anew may have stored messages before it knew the time. */
static bool needs_proof(const struct rb_js_source *source)
{
    return source->history.behind ||
           (source->history.replaced && (source->config->external != NULL || source->confirms));
}

/* Invariant 6. */
static enum rb_js_source_start choose_start(const struct rb_js_source *source)
{
    const struct rb_js_source_history *history = &source->history;
    if (history->at_fork && is_foreign(history, source->expected)) {
        return history->fork.foreign_seq > source->config->opt_start_seq ? RB_JS_START_AT_FORK
                                                                         : RB_JS_START_FIRST;
    }
    if (source->expected == 0 || history->fresh || (history->replaced && needs_proof(source))) {
        return RB_JS_START_FIRST;
    }
    return history->by_seq || latest_ns(source) == 0 ? RB_JS_START_BY_SEQ : RB_JS_START_BY_TIME;
}

uint64_t rb_js_history_start(struct rb_js_source *source)
{
    source->history.start = choose_start(source);
    if (source->history.start == RB_JS_START_AT_FORK) {
        return source->history.fork.foreign_seq;
    }
    return source->history.start == RB_JS_START_BY_TIME ? latest_ns(source) + 1
                                                        : source->expected + 1;
}

bool rb_js_history_accepts(struct rb_js_source *source, uint64_t passed_seq, int64_t origin_now_ns)
{
    struct rb_js_source_history *history = &source->history;
    const struct rb_js_source_header place = rb_js_history_place(source);
    history->replaced |= place.identity.len > 0 && source->identity[0] != '\0' &&
                         !rb_slice_equal(place.identity, rb_slice_text(source->identity));
    history->fresh |= history->replaced && history->time_ns == 0;
    history->behind = origin_now_ns != RB_DOC_NO_TIME && !history->approximate &&
                      (uint64_t)origin_now_ns < history->time_ns;
    const struct rb_js_epochs epochs =
        rb_js_position_epochs(&source->stream->state->positions, &place);
    const uint64_t asked_seq = history->fork.foreign_seq;
    history->fork = history->replaced ? (struct rb_js_fork){ 0 }
                                      : rb_js_epochs_compare(&epochs, &source->epochs);
    if (source->confirms) { /* it starts behind the last confirmation, whatever was asked */
        return true;
    }
    /* Messages may share the position's time, and a clock can step back. */
    history->by_seq |= history->start == RB_JS_START_BY_TIME && passed_seq > source->expected;
    history->at_fork |= is_foreign(history, passed_seq);
    return history->start == RB_JS_START_FIRST ||
           (history->start == choose_start(source) &&
            (history->start != RB_JS_START_AT_FORK || asked_seq == history->fork.foreign_seq));
}

static enum rb_js_verdict stop_mirror(struct rb_js_source *source)
{
    rb_js_source_fail(source,
                      "the origin has another history up to sequence %llu: it was made "
                      "anew or restored, and its new messages stay there",
                      (unsigned long long)source->expected);
    return RB_JS_VERDICT_STOP;
}

/* The held messages may be new ones. */
static enum rb_js_verdict start_over(struct rb_js_source *source)
{
    if (source->role == RB_JS_MIRROR) {
        return stop_mirror(source);
    }
    source->history.fresh = true;
    rb_js_source_again(source, 0);
    return RB_JS_VERDICT_STOP;
}

bool rb_js_history_settle(struct rb_js_source *source)
{
    if (source->history.held.count == 0 || !(source->confirms || needs_proof(source))) {
        source->history.held = (struct rb_js_source_run){ 0 };
        return true;
    }
    if (needs_proof(source) || source->role == RB_JS_MIRROR ||
        (source->history.held.lacks_id &&
         !holds_older(&source->history, source->history.bound_ns))) {
        (void)start_over(source);
    } else { /* invariant 4 */
        rb_js_doubtful_compare(source);
        rb_js_source_again(source, 0);
    }
    return false;
}

/* The time that the copy knows of the origin's message `seq`; 0: none. */
static uint64_t known_ns(const struct rb_js_source *source, uint64_t seq)
{
    struct rb_msgstore_entry entry;
    if (source->role == RB_JS_MIRROR && rb_msgstore_find(source->stream->store, seq, &entry)) {
        return entry.time_ns;
    }
    return seq == source->expected ? latest_ns(source) : 0;
}

static enum rb_js_verdict judge_new(struct rb_js_source *source, uint64_t time_ns)
{
    if (source->history.held.count > 0 && time_ns < source->history.time_ns &&
        !source->history.approximate) {
        return start_over(source); /* the origin's clock has stepped back */
    }
    return rb_js_history_settle(source) ? RB_JS_VERDICT_NEW : RB_JS_VERDICT_STOP;
}

/* Invariant 1: the origin has given a used sequence to a new message. */
static enum rb_js_verdict judge_other(struct rb_js_source *source, uint64_t time_ns)
{
    return source->role == RB_JS_MIRROR ? stop_mirror(source) : judge_new(source, time_ns);
}

enum rb_js_verdict rb_js_history_judge(struct rb_js_source *source,
                                       const struct rb_js_arrival *message)
{
    struct rb_js_source_history *history = &source->history;
    const uint64_t seq = message->seq, time_ns = message->time_ns;
    const bool mirror = source->role == RB_JS_MIRROR;
    if (seq > source->expected) {
        return judge_new(source, time_ns);
    }
    if (is_foreign(history, seq)) {
        return judge_other(source, time_ns);
    }
    const uint64_t known = known_ns(source, seq), latest = latest_ns(source);
    if (seq <= history->fork.shared_seq && time_ns <= latest && known == 0) {
        return RB_JS_VERDICT_REPEAT;
    }
    if (history->fresh && !mirror) {
        return judge_new(source, time_ns);
    }
    if ((seq == history->proven_seq && time_ns == history->proven_ns) ||
        (time_ns <= known && (history->approximate || known - time_ns < INDEX_ROUNDING_NS))) {
        history->held = (struct rb_js_source_run){ 0 };
        return RB_JS_VERDICT_REPEAT;
    }
    if (time_ns > latest && (latest != 0 || mirror)) {
        return judge_other(source, time_ns);
    }
    if (known != 0) {
        return start_over(source);
    }
    rb_js_run_add(&history->held, message);
    return RB_JS_VERDICT_REPEAT;
}

void rb_js_history_advance(struct rb_js_source *source, uint64_t seq, uint64_t time_ns)
{
    if (seq <= source->expected) {
        rb_log_wrn(rb_js_source_js(source)->text_log,
                   RB_JS_STREAM_TEXT ": \"%.*s\" was made anew or restored: the copy had reached "
                                     "its sequence %llu, and goes on at %llu",
                   RB_JS_STREAM_ARGS(source->stream), RB_S_ARG(source->config->name),
                   (unsigned long long)source->expected, (unsigned long long)seq);
    }
    source->expected = seq;
    source->history = (struct rb_js_source_history){ .time_ns = time_ns };
}
