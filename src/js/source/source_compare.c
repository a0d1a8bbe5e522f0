/* source_compare.c - looks in a source's own stream for the messages that it holds (source_history.c).
 *
 * The stream has no index by the origin's sequences. So the source reads on from the time of the first held message, and
 * sums up each run of its own messages that begins with that one's sequence. A home's sources share a slice in each turn.
 */
#include <string.h>

#include "js/source/source_inside.h"
#include "proto/header.h"

#define AHEAD_NS UINT64_C(60000000000) /* of the origin's clock */
#define SLICE_BYTES (2u << 20)
#define MESSAGE_BYTES 1024u /* what a message counts in a slice, beside its size */
#define PAUSE_NS UINT64_C(1000000)

/* Sources and streams add and remove headers of their own. */
static uint64_t hash_headers(struct rb_slice block)
{
    uint64_t sum = 0;
    while (block.len > 0) {
        const uint8_t *end = memchr(block.ptr, '\n', block.len);
        const size_t len = end == NULL ? block.len : (size_t)(end - block.ptr) + 1;
        const struct rb_slice line = rb_slice_of(block.ptr, len);
        if (rb_slice_starts(line, RB_S("Nats-Msg-Id:")) ||
            (len > 2 && !rb_slice_starts(line, RB_S("Nats-")) &&
             !rb_slice_starts(line, RB_S("NATS/")))) {
            sum += rb_slice_hash(line);
        }
        block = rb_slice_of(block.ptr + len, block.len - len);
    }
    return sum;
}

void rb_js_run_add(struct rb_js_source_run *run, const struct rb_js_arrival *message)
{
    const uint64_t parts[] = { run->hash, message->seq, rb_slice_hash(message->subject),
                               hash_headers(message->header), rb_slice_hash(message->body) };
    if (run->count++ == 0) {
        run->first_seq = message->seq;
        run->first_ns = message->time_ns;
    }
    run->lacks_id |=
        message->header.len == 0 || rb_header_get(message->header, RB_S("Nats-Msg-Id")).len == 0;
    run->last_seq = message->seq;
    run->last_ns = message->time_ns;
    run->hash = rb_slice_hash(rb_slice_of(parts, sizeof(parts)));
}

void rb_js_doubtful_compare(struct rb_js_source *source)
{
    struct rb_js_source_history *history = &source->history;
    const uint64_t first_ns = history->held.first_ns;
    /* If the last comparison found the messages before these, this one goes on behind them. */
    if (history->compared_seq == 0 || history->proven_seq >= history->held.first_seq) {
        history->compared_seq = rb_msgstore_at_time(source->stream->store,
                                                    first_ns > AHEAD_NS ? first_ns - AHEAD_NS : 0);
    }
    history->found = (struct rb_js_source_run){ 0 };
    history->comparison = RB_JS_COMPARING;
    history->found_ns = 0;
    history->differs = false;
}

/* True: the message ends a run that equals the held one. */
static bool completes(struct rb_js_source *source, const struct rb_message *message)
{
    struct rb_js_source_history *history = &source->history;
    const struct rb_js_source_run *held = &history->held;
    const struct rb_slice block = rb_slice_of(message->payload.ptr, message->header_len);
    struct rb_js_source_header from;
    if (block.len == 0 ||
        !rb_js_source_header_parse(rb_header_get(block, RB_S("Nats-Stream-Source")), &from) ||
        !rb_js_source_keys_equal(&from, &source->key) || from.seq < held->first_seq) {
        return false;
    }
    history->found_ns = from.seq >= held->last_seq ? message->time_ns : history->found_ns;
    if (from.seq > held->last_seq) {
        return false;
    }
    if (from.seq <= history->found.last_seq) { /* the source has gone back with its origin before */
        history->found = (struct rb_js_source_run){ 0 };
    }
    rb_js_run_add(&history->found,
                  &(struct rb_js_arrival){
                      .seq = from.seq,
                      .subject = from.subject,
                      .header = block,
                      .body = rb_slice_of(block.ptr + block.len, message->payload.len - block.len),
                  });
    const bool whole = from.seq == held->last_seq && history->found.count == held->count;
    history->differs |= whole && history->found.hash != held->hash;
    return whole && history->found.hash == held->hash;
}

static enum rb_js_source_comparison read_slice(struct rb_js_source *source)
{
    struct rb_js_source_history *history = &source->history;
    struct rb_msgstore *store = source->stream->store;
    struct rb_js *js = rb_js_source_js(source);
    for (; js->sourcing->compared_bytes < SLICE_BYTES;
         js->sourcing->compared_bytes += MESSAGE_BYTES) {
        const uint64_t seq =
            history->compared_seq == 0 ? 0 : rb_msgstore_next(store, history->compared_seq);
        struct rb_message message;
        if (seq == 0) {
            history->compared_seq = 0;
            return history->differs ? RB_JS_COMPARED_OTHERS : RB_JS_COMPARED_MISSING;
        }
        const enum rb_err err =
            rb_msgstore_get(store, seq, &source->stream->sources->compared, &message);
        if (err == RB_ERR_BUSY) {
            break;
        }
        history->compared_seq = seq + 1;
        if (err == RB_OK && completes(source, &message)) {
            return RB_JS_COMPARED_SAME;
        }
        js->sourcing->compared_bytes += err == RB_OK ? message.payload.len : 0;
    }
    rb_js_source_arm(source, js->now_ns + PAUSE_NS);
    return RB_JS_COMPARING;
}

bool rb_js_doubtful_compared(struct rb_js_source *source)
{
    if (source->history.comparison == RB_JS_COMPARING) {
        source->history.comparison = read_slice(source);
    }
    return source->history.comparison != RB_JS_COMPARING;
}
