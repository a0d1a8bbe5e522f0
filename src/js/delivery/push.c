/* push.c - push consumers: interest in the deliver subject, flow control, heartbeats.
 *
 *   sent:  |--- confirmed ---|--- asked: bytes of the outstanding request ---|--- later ---|
 *
 * A window begins small and doubles with each confirmation. Only the latest request is honoured.
 *
 * The consumer of a mirror or source may come from an old backup, and then numbers other messages as those that the
 * copy has. So under a new leader it `compares`: it delivers once a heartbeat with its position and epoch is answered.
 *
 * After a planned change, the next leader's deliveries take another way to the client, and could overtake the last ones
 * of the former leader. So that one sends a last request behind them, and the next one waits for the reply. A leader
 * that still waits itself asks only after that reply, or it would release the next one too early.
 */
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "base/number.h"
#include "core/account/account.h"
#include "js/delivery/delivery_inside.h"
#include "js/stream/epochs.h"
#include "proto/header.h"
#include "ringbus/check.h"

#define WINDOW_MAX (32u << 20)
#define WINDOW_MIN (WINDOW_MAX / 16)
#define UNDER_WAY_NS (5 * RB_SECOND_NS) /* an older delivery counts as received */
#define FLOW_SUBJECT_BYTES (2 * RB_JS_NAME_MAX + RB_JS_SCOPE_MAX + 32)

/* A wildcard subscription that matches the deliver subject is not interest: a client that watches
 * all subjects must not start consumers. */
bool rb_js_consumer_heard(const struct rb_js_stream *stream,
                          const struct rb_js_consumer_config *config)
{
    return rb_account_has(stream->account->account, config->deliver_subject, config->deliver_group);
}

static void restart_flow(struct rb_js_consumer *consumer)
{
    struct rb_js_flow *flow = consumer->leader->flow;
    if (flow != NULL) {
        *flow = (struct rb_js_flow){ .window = WINDOW_MIN, .compares = flow->compares };
    }
}

/* Watching interest in deliver subjects */

/** Push consumers of an account with the same deliver subject; in the account's `watches`. */
struct rb_js_watch {
    struct rb_list consumers; /* struct rb_js_consumer_leader.of_watch */
    size_t len;
    uint8_t subject[];
};

static void free_watch(struct rb_js_account *account, struct rb_js_watch *watch)
{
    bool removed =
        rb_map_remove(&account->watches, rb_map_hash_of(&account->watches, watch), watch);
    rb_assert(removed);
    rb_free(account->js->budget, watch, sizeof(*watch) + watch->len);
}

static struct rb_js_watch *need_watch(struct rb_js_account *account, struct rb_slice subject)
{
    struct rb_budget *budget = account->js->budget;
    struct rb_js_watch *watch = rb_map_find(&account->watches, rb_slice_hash(subject), subject);
    if (watch != NULL) {
        return watch;
    }
    watch = rb_alloc(budget, sizeof(*watch) + subject.len);
    if (watch == NULL) {
        return NULL;
    }
    rb_list_init(&watch->consumers);
    watch->len = subject.len;
    memcpy(watch->subject, subject.ptr, subject.len);
    if (!rb_map_is_ready(&account->watches)) {
        rb_map_init(&account->watches, account->js->budget, 0,
                    RB_MAP_COUNTED(struct rb_js_watch, subject, len));
    }
    if (rb_map_insert(&account->watches, rb_map_hash_of(&account->watches, watch), watch) !=
        RB_OK) {
        rb_free(budget, watch, sizeof(*watch) + watch->len);
        return NULL;
    }
    if (rb_account_watch(account->account, subject) != RB_OK) {
        free_watch(account, watch);
        return NULL;
    }
    return watch;
}

/* False: memory was refused. */
static bool watch(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    if (leader->watch == NULL) {
        leader->watch = need_watch(consumer->stream->account, consumer->config->deliver_subject);
        if (leader->watch == NULL) {
            return false;
        }
        rb_list_append(&leader->watch->consumers, &leader->of_watch);
    }
    return true;
}

void rb_js_consumer_unwatch(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js_account *account = consumer->stream->account;
    struct rb_js_watch *watch = leader->watch;
    if (watch == NULL) {
        return;
    }
    leader->watch = NULL;
    rb_list_remove(&leader->of_watch);
    if (rb_list_empty(&watch->consumers)) {
        rb_account_unwatch(account->account, rb_slice_of(watch->subject, watch->len));
        free_watch(account, watch);
    }
}

/* The account is being changed, and `subject` is valid only until the next call to the account; so
 * the run checks the interest later. */
void rb_js_watches_interest(struct rb_js_account *account, struct rb_slice subject)
{
    const struct rb_js_watch *watch =
        rb_map_find(&account->watches, rb_slice_hash(subject), subject);
    if (watch == NULL) {
        return;
    }
    RB_LIST_EACH (struct rb_js_consumer_leader, leader, &watch->consumers, of_watch) {
        leader->look = true;
        rb_js_consumer_ready(leader->alarm.owner);
    }
}

void rb_js_watches_reset(struct rb_js_account *account)
{
    for (uint32_t at = 0; account->watches.count > 0;) {
        const struct rb_js_watch *const one = rb_map_next(&account->watches, &at);
        at = one == NULL ? 0 : at - 1; /* a removal may move the others */
        if (one != NULL) {
            struct rb_js_consumer *consumer =
                RB_CONTAINER(one->consumers.next, struct rb_js_consumer_leader, of_watch)
                    ->alarm.owner;
            rb_js_consumer_unwatch(consumer);
            consumer->leader->look = true;
            rb_js_consumer_ready(consumer);
        }
    }
}

void rb_js_consumer_look_for_interest(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (!rb_js_consumer_is_push(consumer) || !consumer->opened) {
        return;
    }
    leader->look = !watch(consumer);
    if (leader->look) {
        rb_js_consumer_retry(consumer, RB_SECOND_NS); /* the consumer then checks again */
    }
    bool active = rb_js_consumer_heard(consumer->stream, consumer->config);
    if (active == leader->active) {
        return;
    }
    leader->active = active;
    leader->active_ns = js->now_ns;
    if (active) {
        restart_flow(consumer);
        leader->sent_ns = js->now_ns;
        rb_js_consumer_ready(consumer);
    }
    rb_js_consumer_arm(consumer, js->now_ns);
}

bool rb_js_consumer_push_open(const struct rb_js_consumer *consumer)
{
    const struct rb_js_consumer_leader *leader = consumer->leader;
    return leader->active && (leader->flow == NULL || (leader->flow->sent <= leader->flow->window &&
                                                       !leader->flow->compares));
}

static void random_token(struct rb_env *env, char out[4])
{
    static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    for (uint32_t i = 0; i < 4; i++) {
        out[i] = digits[rb_env_below(env, 62)];
    }
}

static struct rb_slice flow_subject(const struct rb_js_consumer *consumer, const char *token,
                                    char out[FLOW_SUBJECT_BYTES])
{
    uint8_t scope[RB_JS_SCOPE_MAX];
    int scope_len = (int)rb_js_consumer_scope(consumer, scope);
    int len = snprintf(out, FLOW_SUBJECT_BYTES, "$JS.FC.%.*s%.*s.%.*s.%.4s", scope_len,
                       (const char *)scope, RB_S_ARG(consumer->stream->name),
                       RB_S_ARG(consumer->name), token);
    rb_assert(len > 0 && len < FLOW_SUBJECT_BYTES);
    return rb_slice_of(out, (size_t)len);
}

static void send_request(struct rb_js_consumer *consumer, const char *token)
{
    char subject[FLOW_SUBJECT_BYTES];
    rb_js_outbox_status(consumer, consumer->config->deliver_subject,
                        flow_subject(consumer, token, subject), RB_S("100 FlowControl Request"),
                        RB_S(""), false);
}

static void send_flow_control(struct rb_js_consumer *consumer)
{
    struct rb_js_flow *flow = consumer->leader->flow;
    random_token(rb_js_consumer_js(consumer)->env, flow->token);
    flow->asked = flow->sent > 0 ? flow->sent : 1;
    send_request(consumer, flow->token);
}

/* How much longer the last delivery to a client with flow control may be under way; negative when that time is over. */
static int64_t under_way_ns(const struct rb_js_consumer *consumer)
{
    return consumer->leader->flow == NULL || rb_js_consumer_feeds_copy(consumer)
               ? INT64_MIN
               : consumer->delivered.last_ns + (int64_t)UNDER_WAY_NS -
                     (int64_t)rb_js_consumer_js(consumer)->wall_ns;
}

static bool awaits_last(const struct rb_js_consumer *consumer)
{
    return consumer->leader->awaits_last_ns > rb_js_consumer_js(consumer)->now_ns;
}

void rb_js_consumer_mark_last(struct rb_js_consumer *consumer)
{
    /* The next leader's clock may be a second behind. */
    if (consumer->leader->active && !awaits_last(consumer) &&
        under_way_ns(consumer) > -(int64_t)RB_SECOND_NS) {
        send_request(consumer, RB_JS_HANDOVER_TOKEN);
    }
}

void rb_js_consumer_await_last(struct rb_js_consumer *consumer)
{
    const int64_t wait_ns = under_way_ns(consumer);
    if (consumer->stream->lead.given_ns != 0 && wait_ns > 0) {
        consumer->leader->resume_ns = consumer->leader->awaits_last_ns =
            consumer->stream->lead.given_ns + rb_min((uint64_t)wait_ns, UNDER_WAY_NS);
    }
}

void rb_js_consumer_pushed(struct rb_js_consumer *consumer, uint64_t bytes)
{
    struct rb_js_flow *flow = consumer->leader->flow;
    consumer->leader->sent_ns = rb_js_consumer_js(consumer)->now_ns;
    if (flow == NULL) {
        return;
    }
    flow->sent += bytes;
    if (flow->asked == 0 && flow->sent > flow->window / 2) {
        send_flow_control(consumer);
    }
}

void rb_js_consumer_flow_idle(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    int64_t max = consumer->config->max_ack_pending;
    if (leader->flow != NULL && leader->active && leader->flow->asked == 0 &&
        !leader->flow->compares && consumer->config->ack_policy == RB_JS_ACK_FLOW_CONTROL &&
        max > 0 && rb_js_consumer_unacked(consumer) >= (uint64_t)max) {
        send_flow_control(consumer);
    }
}

static void ack_by_flow(struct rb_js_consumer *consumer, uint32_t header_len,
                        struct rb_slice payload)
{
    uint64_t stream_seq;
    struct rb_slice last =
        rb_header_get(rb_slice_of(payload.ptr, header_len), RB_S("Nats-Last-Stream"));
    if (last.len > 0 && rb_slice_decimal(last, 18, &stream_seq) && stream_seq > 0 &&
        stream_seq <= consumer->delivered.stream_seq) {
        rb_js_consumer_ack_through(consumer, stream_seq, RB_S(""));
    }
}

void rb_js_consumer_flow(struct rb_js_consumer *consumer, struct rb_slice token,
                         uint32_t header_len, struct rb_slice payload)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js_flow *flow = leader->flow;
    if (flow != NULL && !leader->doomed && rb_slice_equal(token, RB_S(RB_JS_HANDOVER_TOKEN))) {
        const bool owes_request = awaits_last(consumer) && consumer->stream->consumers.rests;
        leader->resume_ns = leader->awaits_last_ns = 0;
        if (owes_request) {
            rb_js_consumer_mark_last(consumer);
        }
        rb_js_consumer_ready(consumer);
    }
    if (flow == NULL || flow->asked == 0 || leader->doomed ||
        !rb_slice_equal(token, rb_slice_of(flow->token, sizeof(flow->token)))) {
        return;
    }
    leader->active_ns = rb_js_consumer_js(consumer)->now_ns;
    flow->window = flow->window * 2 > WINDOW_MAX ? WINDOW_MAX : flow->window * 2;
    flow->sent -= flow->asked < flow->sent ? flow->asked : flow->sent;
    flow->asked = 0;
    flow->compares = false;
    if (consumer->config->ack_policy == RB_JS_ACK_FLOW_CONTROL && header_len > 0) {
        ack_by_flow(consumer, header_len, payload);
    }
    rb_js_consumer_ready(consumer);
}

void rb_js_consumer_heartbeat(struct rb_js_consumer *consumer, struct rb_slice to)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    char subject[FLOW_SUBJECT_BYTES], fields[200 + FLOW_SUBJECT_BYTES];
    int len =
        snprintf(fields, sizeof(fields), "Nats-Last-Consumer: %llu\r\nNats-Last-Stream: %llu\r\n",
                 (unsigned long long)consumer->delivered.consumer_seq,
                 (unsigned long long)consumer->delivered.stream_seq);
    if (leader->flow != NULL && leader->flow->asked != 0) {
        struct rb_slice stalled = flow_subject(consumer, leader->flow->token, subject);
        len += snprintf(fields + len, sizeof(fields) - (size_t)len,
                        "Nats-Consumer-Stalled: %.*s\r\n", RB_S_ARG(stalled));
    }
    if (leader->flow != NULL && leader->flow->compares) {
        len += snprintf(fields + len, sizeof(fields) - (size_t)len, RB_JS_EPOCH_HEADER ": %u\r\n",
                        consumer->stream->lead.epoch);
    }
    rb_js_outbox_status(consumer, to, RB_S(""), RB_S("100 Idle Heartbeat"),
                        rb_slice_of(fields, (size_t)len), false);
}

uint64_t rb_js_consumer_beat_due(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    uint64_t interval_ns = (uint64_t)consumer->config->idle_heartbeat,
             now_ns = rb_js_consumer_js(consumer)->now_ns;
    if (interval_ns == 0 || !leader->active) {
        return UINT64_MAX;
    }
    const bool begins = leader->flow != NULL && leader->flow->compares && leader->flow->asked == 0;
    if (begins) { /* the heartbeat carries the request */
        random_token(rb_js_consumer_js(consumer)->env, leader->flow->token);
        leader->flow->asked = 1;
    }
    if (begins || now_ns >= leader->sent_ns + interval_ns) {
        leader->sent_ns = now_ns;
        rb_js_consumer_heartbeat(consumer, consumer->config->deliver_subject);
        if (consumer->config->ack_policy == RB_JS_ACK_FLOW_CONTROL && leader->flow != NULL &&
            leader->flow->asked == 0 && consumer->applied.unacked.live > 0) {
            send_flow_control(consumer); /* only this request can confirm the unacked messages */
        }
    }
    return leader->sent_ns + interval_ns;
}
