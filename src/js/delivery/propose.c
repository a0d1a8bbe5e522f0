/* propose.c - the leader proposes its deliveries and acks (applied/progress.h), and knows which changes it has proposed. */
#include "base/varint.h"
#include "js/delivery/delivery_inside.h"
#include "ringbus/check.h"

struct rb_command rb_js_consumer_command(const struct rb_js_consumer *consumer, uint8_t type)
{
    return (struct rb_command){
        .type = type,
        .to_consumer = { .time_ns = rb_js_consumer_js(consumer)->wall_ns,
                         .name = consumer->name,
                         .id = consumer->id,
                         .epoch = consumer->applied.epoch },
    };
}

void rb_js_deliveries_record(struct rb_js_consumer *consumer, enum rb_js_range_op op, uint64_t seq,
                             uint64_t count)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    const struct rb_js *js = rb_js_consumer_js(consumer);
    if (rb_js_ranges_empty(&leader->deliveries)) {
        /* a held message has the consumer sequence of the next delivery */
        leader->deliveries_first = consumer->delivered.consumer_seq + (op == RB_JS_RANGE_HELD);
        leader->deliveries_ns = js->wall_ns;
    }
    bool recorded = rb_js_ranges_add(&leader->deliveries, consumer->stream->budget, op, seq, count);
    rb_assert(recorded);
}

/* True if the next deliveries may depend on an ack that is not applied yet. */
static bool awaits_acks(const struct rb_js_consumer *consumer)
{
    const int64_t max = consumer->config->max_ack_pending;
    return consumer->leader->order != NULL ||
           (max > 0 && 2 * rb_js_consumer_unacked(consumer) >= (uint64_t)max);
}

/* Proposes a command whose text is head, numbers and body; `kind` is for DELIVERED only. */
static enum rb_err propose_progress(struct rb_js_consumer *consumer, uint8_t type, uint8_t kind,
                                    const uint64_t *numbers, uint32_t number_count,
                                    struct rb_slice body, struct rb_js_waiter *waiter)
{
    struct rb_budget *budget = consumer->stream->budget;
    uint8_t small[512];
    size_t cap = 2 + number_count * RB_VARINT_MAX + body.len;
    uint8_t *text = cap <= sizeof(small) ? small : rb_alloc(budget, cap);
    if (text == NULL) {
        return RB_ERR_MEMORY;
    }
    uint8_t *at = text;
    *at++ = RB_JS_PROGRESS_VERSION;
    if (type == RB_COMMAND_DELIVERED) {
        *at++ = kind;
    }
    for (uint32_t i = 0; i < number_count; i++) {
        at = rb_varint_put(at, numbers[i]);
    }
    at = rb_js_put(at, body);
    struct rb_command command = rb_js_consumer_command(consumer, type);
    command.to_consumer.progress = rb_slice_of(text, (size_t)(at - text));
    const bool is_ranges = type != RB_COMMAND_DELIVERED || kind == RB_JS_KIND_RANGES;
    command.may_wait = waiter == NULL && is_ranges && !awaits_acks(consumer);
    enum rb_err err = rb_js_stream_propose(consumer->stream, &command, waiter);
    if (text != small) {
        rb_free(budget, text, cap);
    }
    return err;
}

bool rb_js_consumer_log_deliveries(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_budget *budget = consumer->stream->budget;
    if (rb_js_ranges_empty(&leader->deliveries)) {
        return true;
    }
    if (!rb_js_ranges_end(&leader->deliveries, budget)) {
        return false;
    }
    const uint64_t numbers[] = { leader->deliveries_from, consumer->ack_floor.stream_seq,
                                 leader->deliveries_first, leader->deliveries_ns };
    const struct rb_slice ranges = rb_slice_of(leader->deliveries.bytes, leader->deliveries.len);
    enum rb_err err =
        leader->order != NULL
            ? propose_progress(consumer, RB_COMMAND_DELIVERED_BY_KEY, 0, numbers, 4, ranges, NULL)
            : propose_progress(consumer, RB_COMMAND_DELIVERED, RB_JS_KIND_RANGES, numbers + 2, 2,
                               ranges, NULL);
    if (rb_js_refused_for_now(err)) {
        return false;
    }
    leader->deliveries_from = consumer->next_seq;
    /* also if the log has stopped, which logs nothing more */
    rb_js_ranges_clear(&leader->deliveries, budget);
    return true;
}

bool rb_js_deliveries_reserve(struct rb_js_consumer *consumer)
{
    return !rb_js_consumer_logs(consumer) ||
           rb_js_ranges_reserve(&consumer->leader->deliveries, consumer->stream->budget);
}

bool rb_js_consumer_log_position(struct rb_js_consumer *consumer)
{
    uint64_t numbers[] = { consumer->delivered.consumer_seq, consumer->delivered.stream_seq,
                           (uint64_t)consumer->delivered.last_ns };
    bool logged = !rb_js_refused_for_now(propose_progress(
        consumer, RB_COMMAND_DELIVERED, RB_JS_KIND_POSITION, numbers, 3, RB_S(""), NULL));
    consumer->leader->silent &= !logged;
    return logged;
}

bool rb_js_consumer_log_state(struct rb_js_consumer *consumer)
{
    struct rb_out out;
    if (!consumer->leader->silent) {
        return true;
    }
    rb_out_init(&out, consumer->stream->budget);
    rb_js_consumer_put_view(consumer, &out, true);
    bool logged =
        !out.failed &&
        !rb_js_refused_for_now(propose_progress(consumer, RB_COMMAND_DELIVERED, RB_JS_KIND_STATE,
                                                NULL, 0, rb_out_slice(&out), NULL));
    rb_out_deinit(&out);
    consumer->leader->silent = !logged;
    return logged;
}

bool rb_js_consumer_log_times(struct rb_js_consumer *consumer, struct rb_slice times)
{
    static const uint64_t zeroes[RB_JS_TIMES_HEAD_NUMBERS];
    return !rb_js_refused_for_now(propose_progress(consumer, RB_COMMAND_DELIVERED, RB_JS_KIND_TIMES,
                                                   zeroes, RB_JS_TIMES_HEAD_NUMBERS, times, NULL));
}

enum rb_err rb_js_consumer_log_acks(struct rb_js_consumer *consumer, struct rb_js_ranges *ranges,
                                    struct rb_js_waiter *waiter)
{
    uint64_t time_ns = rb_js_consumer_js(consumer)->wall_ns;
    if (!rb_js_ranges_end(ranges, consumer->stream->budget)) {
        return RB_ERR_MEMORY;
    }
    return propose_progress(consumer, RB_COMMAND_ACKED, 0, &time_ns, 1,
                            rb_slice_of(ranges->bytes, ranges->len), waiter);
}

bool rb_js_consumer_propose_end(struct rb_js_consumer *consumer)
{
    struct rb_command command = rb_js_consumer_command(consumer, RB_COMMAND_CONSUMER_DELETE);
    consumer->leader->doomed = rb_js_stream_propose(consumer->stream, &command, NULL) == RB_OK;
    return consumer->leader->doomed;
}

const struct rb_js_consumer_proposal *rb_js_consumer_proposed(const struct rb_js_stream *stream,
                                                              struct rb_slice name)
{
    for (const struct rb_list *at = stream->consumers.proposed.prev;
         at != &stream->consumers.proposed; at = at->prev) {
        const struct rb_js_consumer_proposal *proposal =
            RB_CONTAINER(at, struct rb_js_consumer_proposal, link);
        if (rb_slice_equal(proposal->name, name)) {
            return proposal;
        }
    }
    return NULL;
}

const struct rb_js_consumer_config *rb_js_consumer_config_to_come(struct rb_js_stream *stream,
                                                                  struct rb_slice name)
{
    const struct rb_js_consumer_proposal *proposal = rb_js_consumer_proposed(stream, name);
    const struct rb_js_consumer *consumer = rb_js_consumer_find(stream, name);
    if (proposal != NULL) {
        return proposal->config;
    }
    return consumer == NULL || consumer->leader->doomed ? NULL : consumer->config;
}

const struct rb_js_consumer_config *rb_js_consumer_next_coming(struct rb_js_stream *stream,
                                                               struct rb_list **at)
{
    *at = *at == NULL ? stream->consumers.proposed.next : (*at)->next;
    for (; *at != &stream->consumers.proposed; *at = (*at)->next) {
        const struct rb_js_consumer_proposal *proposal =
            RB_CONTAINER(*at, const struct rb_js_consumer_proposal, link);
        if (proposal->config != NULL && rb_js_consumer_find(stream, proposal->name) == NULL &&
            rb_js_consumer_proposed(stream, proposal->name) == proposal) {
            return proposal->config;
        }
    }
    return NULL;
}
