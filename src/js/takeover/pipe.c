/* pipe.c - a thread reads the streams of one home, and queues their steps in a ring of chunks. It waits while the ring
 * is full, so memory does not grow with the store. */
#include <stdlib.h>

#include "base/thread.h"
#include "js/takeover/takeover_inside.h"

#define CHUNK_BYTES ((size_t)512 << 10) /* or one larger message */

static bool goes_on(const struct rb_js_takeover *takeover)
{
    return !takeover->stops && takeover->phase == RB_JS_TAKEOVER_IMPORTS;
}

static bool is_full(const struct rb_js_pipe *pipe, uint32_t chunks)
{
    return pipe->count >= chunks || (pipe->count > 1 && pipe->bytes >= chunks * CHUNK_BYTES);
}

static bool flush(struct rb_js_pipe *pipe)
{
    struct rb_js_takeover *takeover = pipe->takeover;
    pthread_mutex_lock(&takeover->lock);
    pipe->bytes += pipe->chunks[pipe->filling].len;
    pipe->filling = (pipe->filling + 1) % RB_JS_PIPE_CHUNKS;
    if (pipe->count++ == 0) {
        rb_js_homes_wake(takeover->homes, pipe->home);
    }
    while (is_full(pipe, RB_JS_PIPE_CHUNKS) && goes_on(takeover)) {
        pthread_cond_wait(&takeover->changed, &takeover->lock);
    }
    pthread_mutex_unlock(&takeover->lock);
    return goes_on(takeover);
}

/* The slices of an item, up to a NULL. */
struct item_slices {
    struct rb_slice *each[4];
};

static struct item_slices slices_of_read(struct rb_natsstore_item *item)
{
    switch (item->step) {
    case RB_NATSSTORE_STORED:
    case RB_NATSSTORE_LOGGED:
        return (struct item_slices){ { &item->message.subject, &item->message.payload } };
    case RB_NATSSTORE_COMMAND:
        return (struct item_slices){
            { item->command.type == RB_COMMAND_PURGE ? &item->command.purge.filter : NULL }
        };
    case RB_NATSSTORE_SCHEDULE:
        return (struct item_slices){ { &item->schedule.subject } };
    case RB_NATSSTORE_SOURCE:
        return (struct item_slices){ { &item->source.key, &item->source.origin_identity } };
    case RB_NATSSTORE_GONE:
    case RB_NATSSTORE_SUMS:
        break;
    }
    return (struct item_slices){ 0 };
}

static struct item_slices slices_of(struct rb_js_import_item *item)
{
    switch (item->step) {
    case RB_JS_IMPORT_BEGIN:
        return (
            struct item_slices){ { &item->begin.account, &item->begin.name, &item->begin.config } };
    case RB_JS_IMPORT_READ:
        return slices_of_read(&item->read);
    case RB_JS_IMPORT_CONSUMER:
        return (struct item_slices){ { &item->consumer.name, &item->consumer.json } };
    case RB_JS_IMPORT_UNACKED:
        return (struct item_slices){ { &item->unacked.consumer } };
    case RB_JS_IMPORT_POSITION:
        return (struct item_slices){ { &item->position.consumer } };
    case RB_JS_IMPORT_FILLED:
    case RB_JS_IMPORT_END:
    case RB_JS_IMPORT_MISFIT:
        break;
    }
    return (struct item_slices){ 0 };
}

static bool put(struct rb_js_pipe *pipe, struct rb_js_import_item item)
{
    const struct item_slices slices = slices_of(&item);
    size_t len = sizeof(item);
    for (size_t i = 0; slices.each[i] != NULL; i++) {
        len += slices.each[i]->len;
    }
    const size_t filled = pipe->chunks[pipe->filling].len;
    if (filled > 0 && filled + len > CHUNK_BYTES && !flush(pipe)) {
        return false;
    }
    struct rb_out *out = &pipe->chunks[pipe->filling];
    (void)rb_out_reserve(out, len);
    rb_out_put(out, rb_slice_of(&item, sizeof(item)));
    for (size_t i = 0; slices.each[i] != NULL; i++) {
        rb_out_put(out, *slices.each[i]);
    }
    return !out->failed;
}

void rb_js_import_item_read(struct rb_slice *items, struct rb_js_import_item *ret_item)
{
    size_t len = sizeof(*ret_item);
    memcpy(ret_item, items->ptr, len);
    const struct item_slices slices = slices_of(ret_item);
    for (size_t i = 0; slices.each[i] != NULL; i++) {
        slices.each[i]->ptr = items->ptr + len;
        len += slices.each[i]->len;
    }
    *items = rb_slice_of(items->ptr + len, items->len - len);
}

static bool put_step(void *ctx, const struct rb_natsstore_item *item)
{
    return put(ctx, (struct rb_js_import_item){ RB_JS_IMPORT_READ, .read = *item });
}

static bool put_message(void *ctx, const struct rb_natsstore_item *item)
{
    return !rb_natsstore_is_message(item) || put_step(ctx, item);
}

static struct rb_slice with_nul(const char *text)
{
    return rb_slice_of(text, strlen(text) + 1);
}

static bool put_consumer(struct rb_js_pipe *pipe, const char *name, const json_t *consumer)
{
    struct rb_out text = { .budget = NULL };
    char *state = json_dumps(json_object_get(consumer, "state"), JSON_COMPACT);
    rb_json_object(&text);
    rb_json_opt_raw(&text, "config", rb_slice_text(rb_natsstore_text(consumer, "config")));
    rb_json_opt_raw(&text, "state", rb_slice_text(state == NULL ? "{}" : state));
    rb_json_object_end(&text);
    const struct rb_js_import_item item = {
        RB_JS_IMPORT_CONSUMER,
        .consumer = { .name = with_nul(name),
                      .json = rb_out_slice(&text),
                      .created_ns = rb_natsstore_number(consumer, "created"),
                      .has_state = state != NULL },
    };
    const bool good = !text.failed &&
                      (state != NULL || json_object_get(consumer, "state") == NULL) &&
                      put(pipe, item);
    free(state);
    rb_out_deinit(&text);
    return good;
}

/* A purge by subject can raise the ack floor past a pending message. nats-server's store then ignores the message's
 * ack, except that it drops the count of redeliveries. */
static bool may_be_acked(const json_t *state, const char *seq, const json_t *pending)
{
    const json_t *floor = json_object_get(state, "ack_floor");
    const uint64_t consumer_seq = rb_natsstore_number(pending, "Sequence");
    return (strtoull(seq, NULL, 10) <= rb_natsstore_number(floor, "stream_seq") ||
            (consumer_seq > 0 && consumer_seq <= rb_natsstore_number(floor, "consumer_seq"))) &&
           json_object_get(json_object_get(state, "redelivered"), seq) == NULL;
}

static bool put_position(struct rb_js_pipe *pipe, const char *name, const json_t *consumer)
{
    const json_t *state = json_object_get(consumer, "state"), *entry;
    const json_t *delivered = json_object_get(state, "delivered");
    const struct rb_js_import_item position = {
        RB_JS_IMPORT_POSITION,
        .position = { .consumer = with_nul(name),
                      .created_ns = rb_natsstore_number(consumer, "created"),
                      .stream_seq = rb_natsstore_number(delivered, "stream_seq"),
                      .consumer_seq = rb_natsstore_number(delivered, "consumer_seq") },
    };
    bool good = true;
    RB_NATSSTORE_EACH (seq, entry, json_object_get(state, "pending")) {
        const struct rb_js_import_item unacked = {
            RB_JS_IMPORT_UNACKED,
            .unacked = { with_nul(name), strtoull(seq, NULL, 10), may_be_acked(state, seq, entry) },
        };
        good = good && put(pipe, unacked);
    }
    return good && put(pipe, position);
}

static bool read_take(struct rb_js_pipe *pipe, const struct rb_js_take *take,
                      struct rb_natsstore_sink sink, struct rb_natsstore_totals *ret_totals)
{
    sink.ctx = pipe;
    sink.quiet = sink.blocks_only = take->kind != RB_JS_TAKE_WHOLE;
    sink.after = take->resumes ? &take->after : nullptr;
    return rb_natsstore_read(&pipe->takeover->store, take->stream, &sink, ret_totals) &&
           (ret_totals->misfit == nullptr ||
            put(pipe,
                (struct rb_js_import_item){ RB_JS_IMPORT_MISFIT, .misfit = ret_totals->misfit }));
}

/* NULL: the take has none. */
static const json_t *consumers_of(const struct rb_js_take *take)
{
    return take->kind == RB_JS_TAKE_WHOLE ? json_object_get(take->stream, "consumers") : nullptr;
}

/* The second reading, for the comparison. The chosen replica checks a spare copy instead. */
static bool put_again(struct rb_js_pipe *pipe, struct rb_js_take *take,
                      struct rb_natsstore_totals *totals)
{
    const json_t *consumer;
    if (take->kind == RB_JS_TAKE_SPARE) {
        pipe->takeover->store.read_bytes += take->bytes;
        return true;
    }
    bool good = read_take(pipe, take, (struct rb_natsstore_sink){ put_message }, totals);
    if (good && totals->place.seq < take->reached.seq) {
        take->reached = totals->place;
    }
    RB_NATSSTORE_EACH (name, consumer, consumers_of(take)) {
        good = good && put_position(pipe, name, consumer);
    }
    return good;
}

static bool put_stream(struct rb_js_pipe *pipe, struct rb_js_take *take)
{
    const json_t *const stream = take->stream, *consumer;
    const struct rb_natsstore_about about = rb_natsstore_about(stream);
    const struct rb_natsstore_sink sink = { put_step,
                                            .wants_positions = take->kind == RB_JS_TAKE_WHOLE };
    const struct rb_js_import_item begin = {
        RB_JS_IMPORT_BEGIN,
        .begin = { .take = take,
                   .account = with_nul(about.account),
                   .name = with_nul(about.stream),
                   .config = rb_slice_text(rb_natsstore_text(stream, "config")),
                   .created_ns = rb_natsstore_number(stream, "created") },
    };
    struct rb_natsstore_totals totals = {};
    bool good = put(pipe, begin) && read_take(pipe, take, sink, &totals);
    take->reached = totals.place;
    take->stops_early = totals.damaged;
    RB_NATSSTORE_EACH (name, consumer, consumers_of(take)) {
        good = good && put_consumer(pipe, name, consumer);
    }
    const struct rb_js_import_item filled = {
        RB_JS_IMPORT_FILLED,
        .filled = { .lacks_consumers = rb_natsstore_flag(stream, "lacks_consumers"),
                    .at_most = totals.at_most },
    };
    return good &&
           (totals.misfit != nullptr || (put(pipe, filled) && put_again(pipe, take, &totals))) &&
           put(pipe, (struct rb_js_import_item){ RB_JS_IMPORT_END, .last_seq = totals.last_seq });
}

static void *run_pipe(void *arg)
{
    struct rb_js_pipe *pipe = arg;
    struct rb_js_takeover *takeover = pipe->takeover;
    bool good = true;
    (void)pthread_setname_np(pthread_self(), "store-reader");
    for (uint32_t i = 0; good && i < takeover->take_count; i++) {
        struct rb_js_take *const take = &takeover->takes[i];
        good = take->home != pipe->home || !take->due || put_stream(pipe, take);
    }
    if (!good || (pipe->chunks[pipe->filling].len > 0 &&
                  !flush(pipe))) { /* or the take-over has ended, and this says nothing */
        rb_js_takeover_fail(takeover, "memory was refused to read nats-server's store");
    } else {
        pthread_mutex_lock(&takeover->lock);
        pipe->ended = true;
        pthread_mutex_unlock(&takeover->lock);
        rb_js_homes_wake(takeover->homes, pipe->home);
    }
    return NULL;
}

bool rb_js_pipe_start(struct rb_js_pipe *pipe)
{
    pipe->started = rb_thread_start(&pipe->thread, run_pipe, pipe);
    return pipe->started;
}

struct rb_slice rb_js_pipe_peek(struct rb_js_pipe *pipe, bool *ret_ended)
{
    pthread_mutex_lock(&pipe->takeover->lock);
    const struct rb_slice items =
        pipe->count == 0 ? RB_S("") : rb_out_slice(&pipe->chunks[pipe->first]);
    *ret_ended = pipe->count == 0 && pipe->ended;
    pthread_mutex_unlock(&pipe->takeover->lock);
    return items;
}

/* A chunk keeps its memory, since new pages cost more than filling them. The reader sleeps until half the ring is free. */
void rb_js_pipe_release(struct rb_js_pipe *pipe)
{
    struct rb_js_takeover *takeover = pipe->takeover;
    struct rb_out *chunk = &pipe->chunks[pipe->first];
    const size_t len = chunk->len;
    chunk->len = 0;
    if (chunk->cap > 4 * CHUNK_BYTES) {
        rb_out_deinit(chunk);
    }
    pthread_mutex_lock(&takeover->lock);
    const bool was_full = is_full(pipe, RB_JS_PIPE_CHUNKS / 2);
    pipe->first = (pipe->first + 1) % RB_JS_PIPE_CHUNKS;
    pipe->count--;
    pipe->bytes -= len;
    if (was_full && !is_full(pipe, RB_JS_PIPE_CHUNKS / 2)) {
        pthread_cond_broadcast(&takeover->changed);
    }
    pthread_mutex_unlock(&takeover->lock);
}

void rb_js_pipe_deinit(struct rb_js_pipe *pipe)
{
    for (uint32_t i = 0; i < RB_JS_PIPE_CHUNKS; i++) {
        rb_out_deinit(&pipe->chunks[i]);
    }
}
