/* digest.c - a hash of a stream's state: equal on each replica after the same command.
 *
 * Lists whose order has no meaning (maps, heaps) are summed up. Entries for messages that are gone have no effect, and each
 * replica forgets them in its own time, so they are left out.
 */
#include "digest.h"

#include <inttypes.h>
#include <stdio.h>

#include "js/consumer/consumer.h"
#include "js/group/saved.h"
#include "js/state/state.h"

static uint64_t mix(uint64_t a, uint64_t b)
{
    uint64_t both[] = { a, b };
    return rb_slice_hash(rb_slice_of(both, sizeof(both)));
}

static uint64_t end_out(struct rb_out *out)
{
    uint64_t hash = out->failed ? 0 : rb_slice_hash(rb_out_slice(out));
    rb_out_deinit(out);
    return hash;
}

static bool is_there(const struct rb_js_stream *stream, uint64_t seq)
{
    struct rb_msgstore_entry entry;
    return rb_msgstore_find(stream->store, seq, &entry);
}

static uint64_t head(const struct rb_js_stream *stream)
{
    struct rb_out out;
    rb_out_init(&out, NULL);
    rb_doc_write(&out, &rb_js_stream_config_type, stream->config);
    rb_js_put_number(&out, stream->clock_ns);
    rb_js_put_number(&out, stream->created_ns);
    rb_js_put_number(&out, stream->consumers.next_id);
    rb_js_put_text(&out, stream->state->last_msg_id);
    rb_js_positions_save(&stream->state->positions, &out);
    return end_out(&out);
}

static uint64_t ids(const struct rb_js_stream *stream)
{
    struct rb_js_saved_place place = { 0 };
    uint32_t steps = UINT32_MAX;
    struct rb_out out;
    rb_out_init(&out, NULL);
    (void)rb_js_dedup_save(&stream->state->dedup, &place, &out, &steps);
    return end_out(&out);
}

static uint64_t seqs(const struct rb_js_stream *stream, const struct rb_js_seqs *list)
{
    uint64_t sum = 0;
    for (uint32_t i = list->begin; i < list->end; i++) {
        sum += is_there(stream, list->items[i]) ? mix(list->items[i], 1) : 0;
    }
    return sum;
}

static uint64_t lifetimes(const struct rb_js_stream *stream)
{
    const struct rb_js_expiry *expiry = &stream->state->expiry;
    uint64_t sum = mix(seqs(stream, &expiry->forever), seqs(stream, &expiry->quiet));
    for (uint32_t i = 0; i < expiry->heap.len; i++) {
        const struct rb_js_due *due = &expiry->heap.items[i];
        sum += is_there(stream, due->seq) ? mix(due->seq, due->due_ns) : 0;
    }
    return sum;
}

static uint64_t schedules(const struct rb_js_stream *stream)
{
    struct rb_out out;
    uint64_t sum = 0;
    rb_out_init(&out, NULL);
    (void)rb_js_schedules_save(stream, &(struct rb_js_saved_place){ 0 }, &out,
                               &(uint32_t){ UINT32_MAX });
    struct rb_reader reader = rb_reader_over(rb_out_slice(&out));
    for (uint64_t count = rb_read_u64(&reader); count > 0; count--) {
        uint64_t seq = rb_read_u64(&reader), base_ns = rb_read_u64(&reader);
        uint64_t hash = mix(seq, mix(base_ns, rb_read_u64(&reader)));
        for (int i = 0; i < 3; i++) { /* subject, pattern, zone */
            hash = mix(hash, rb_slice_hash(rb_js_get_text(&reader)));
        }
        sum += is_there(stream, seq) ? hash : 0;
    }
    rb_out_deinit(&out);
    return sum;
}

static uint64_t counters(const struct rb_js_stream *stream)
{
    struct rb_js_saved_place place = { 0 };
    uint32_t steps = UINT32_MAX;
    struct rb_out out;
    uint64_t sum = 0;
    rb_out_init(&out, NULL);
    (void)rb_js_counters_save(&stream->state->counters, stream, &place, &out, &steps);
    struct rb_reader reader = rb_reader_over(rb_out_slice(&out));
    for (uint64_t count = rb_read_u64(&reader); count > 0; count--) {
        uint64_t hash = rb_read_u64(&reader);
        for (int i = 0; i < 3; i++) { /* subject, total, sources */
            hash = mix(hash, rb_slice_hash(rb_js_get_text(&reader)));
        }
        sum += hash;
    }
    rb_out_deinit(&out);
    return sum;
}

static uint64_t refused(const struct rb_js_stream *stream)
{
    const struct rb_js_fast_refused *refused = &stream->state->fast_refused;
    uint64_t sum = 0;
    for (uint32_t i = 0; i < refused->count; i++) {
        sum += refused->indexes[i] + RB_JS_FAST_WINDOW >= stream->group.applied
                   ? mix(refused->indexes[i], 2)
                   : 0;
    }
    return sum;
}

static uint64_t consumers(const struct rb_js_stream *stream)
{
    uint64_t sum = 0;
    for (struct rb_list *at = stream->consumers.all.next; at != &stream->consumers.all;
         at = at->next) {
        struct rb_out out;
        rb_out_init(&out, NULL);
        rb_js_consumer_save(RB_CONTAINER(at, struct rb_js_consumer, of_stream), &out);
        sum += end_out(&out);
    }
    return sum;
}

static uint64_t messages(const struct rb_js_stream *stream)
{
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_msgstore_state state;
    struct rb_msgstore_entry entry = { 0 };
    rb_msgstore_state(stream->store, &state);
    uint64_t hash = mix(mix(state.messages, state.bytes), mix(state.first_seq, state.last_seq));
    for (uint64_t seq = rb_msgstore_next(stream->store, 1); seq != 0;
         seq = rb_msgstore_next(stream->store, seq + 1)) {
        (void)rb_msgstore_find(stream->store, seq, &entry);
        hash = mix(mix(hash, seq), mix(entry.time_ns, entry.bytes));
        hash = mix(hash, rb_slice_hash(rb_msgstore_subject_of(stream->store, seq, bytes)));
    }
    return hash;
}

struct digest digest_stream(const struct rb_js_stream *stream)
{
    return (struct digest){ { head(stream), ids(stream), lifetimes(stream), schedules(stream),
                              counters(stream), refused(stream), consumers(stream),
                              messages(stream) } };
}

const char *digest_compare(const struct digest *a, const struct digest *b)
{
    static const char *const names[DIGEST_PARTS] = { "configuration", "ids",      "lifetimes",
                                                     "schedules",     "counters", "refused",
                                                     "consumers",     "messages" };
    for (int i = 0; i < DIGEST_PARTS; i++) {
        if (a->parts[i] != b->parts[i]) {
            return names[i];
        }
    }
    return NULL;
}

static void print_consumer(const struct rb_js_consumer *consumer)
{
    struct rb_out out;
    rb_out_init(&out, NULL);
    rb_js_consumer_save(consumer, &out);
    printf("    %.*s id %u:", RB_S_ARG(consumer->name), consumer->id);
    size_t skip = 4 + 1 + 1 + consumer->name.len + 4 + 4 + 8;
    struct rb_reader reader = rb_reader_over(rb_slice_of(out.bytes + skip, out.len - skip));
    (void)rb_read_slice(&reader, rb_read_u32(&reader)); /* the configuration */
    while (reader.at < reader.end) {                    /* numbers of 7 bits a byte */
        uint64_t value = 0;
        uint32_t shift = 0;
        uint8_t byte;
        do {
            byte = rb_read_u8(&reader);
            value |= (uint64_t)(byte & 0x7f) << shift;
            shift += 7;
        } while (byte >= 0x80);
        printf(" %" PRIu64, value);
    }
    printf("\n");
    rb_out_deinit(&out);
}

void digest_print(const struct rb_js_stream *stream, uint32_t replica)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    printf("  replica %u at %" PRIu64 ": %" PRIu64 " messages, %" PRIu64 " to %" PRIu64 "\n",
           replica, stream->group.applied, state.messages, state.first_seq, state.last_seq);
    for (struct rb_list *at = stream->consumers.all.next; at != &stream->consumers.all;
         at = at->next) {
        print_consumer(RB_CONTAINER(at, struct rb_js_consumer, of_stream));
    }
}
