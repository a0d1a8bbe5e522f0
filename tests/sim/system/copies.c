/* copies.c - mirrors and sources between the edge and its hub; each origin has a retention by the seed.
 *
 *   edge  O0 --mirror--> T0  hub        Messages have the subject "c.<origin>.<number in the ledger>".
 *         O1 --source--> T1             O2 has a worker, too.
 *         O2 --source--> T1
 *         T3 <--source-- O3
 *
 * 1. An acknowledged message arrives at its target once, and at the worker at least once, unless the edge has lost it
 *    with its disk. A target on the edge that has lost its disk may get a message again.
 * 2. A mirror whose origin has lost its disk may stop. Its info then has an error, and the origin has all that the
 *    mirror lacks. So has the info of a source whose stream refuses a message.
 * 3. In the end, origins that remove confirmed messages are empty.
 */
#include <stdio.h>
#include <string.h>

#include "js/source/source.h"
#include "world.h"

#define REPEAT_NS (700 * MS)
#define MIRRORED 0u
#define AGGREGATE 1u
#define WORKED 2u
#define DOWNWARD 3u
#define LONG_BYTES 2000u
#define MADE_TARGET(flow) (EDGE_FLOW_COUNT + (flow))
#define MADE_WORKER MADE_TARGET(WORKED) /* that flow has no target of its own */
#define MADE_ALL ((1u << 2 * EDGE_FLOW_COUNT) - 1)

enum what { WHAT_MADE, WHAT_PUBLISH, WHAT_OTHER };

static const char *const retentions[] = { "limits", "interest", "workqueue" };

void copies_begin(struct world *w)
{
    static const char *const names[] = { "the mirror", "the aggregate", "the aggregate",
                                         "the edge" };
    for (uint32_t i = 0; i < EDGE_FLOW_COUNT; i++) {
        w->edge.flows[i].retention = (enum retention)seed_below(&w->seed, 3);
        w->edge.flows[i].target = ledger_target(w, names[i]);
        seed_trace(&w->seed, "O%u has the retention %s", i, retentions[w->edge.flows[i].retention]);
    }
    w->edge.worker = ledger_target(w, "the worker");
}

static bool is_made(const struct world *w, uint32_t bit)
{
    return (w->edge.made >> bit & 1) != 0;
}

/* The stream "<kind><index>" on `host`; NULL: it is not served there. */
static struct rb_js_stream *replica_on(const struct world *w, uint32_t host, char kind,
                                       uint32_t index)
{
    const char name[] = { kind, (char)('0' + index), '\0' };
    struct rb_js_stream *stream = check_replica(w, host, name);
    return stream != NULL && stream->phase == RB_JS_STREAM_SERVING ? stream : NULL;
}

static struct rb_js_stream *leader_of(const struct world *w, char kind, uint32_t index)
{
    for (uint32_t host = 0; host <= w->server_count; host++) {
        struct rb_js_stream *stream = replica_on(w, host, kind, index);
        if (stream != NULL && rb_js_stream_leads(stream)) {
            return stream;
        }
    }
    return NULL;
}

/* ---- requests ---- */

static void ask(struct world *w, bool at_edge, const char *subject, enum what what, uint32_t number,
                const char *body)
{
    client_request(w, at_edge ? w->server_count : workload_host(w), subject, REQUEST_COPY, what,
                   number, body);
}

static void make_origin(struct world *w, uint32_t flow)
{
    char subject[32], body[192];
    (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.CREATE.O%u", flow);
    (void)snprintf(body, sizeof(body),
                   "{\"name\":\"O%u\",\"subjects\":[\"c.%u.*\"],\"retention\":\"%s\","
                   "\"allow_rollup_hdrs\":true,\"num_replicas\":%u}",
                   flow, flow, retentions[w->edge.flows[flow].retention], flow == DOWNWARD ? 3 : 1);
    ask(w, flow != DOWNWARD, subject, WHAT_MADE, flow, body);
}

#define FROM(origin, domain)                                                                       \
    "{\"name\":\"" origin "\",\"external\":{\"api\":\"$JS." domain ".API\"}}"

static void make_aggregate(struct world *w)
{
    static const char *const refusals[REFUSAL_COUNT] = { "", ",\"max_msg_size\":1000",
                                                         ",\"discard\":\"new\",\"max_bytes\":1" };
    char body[320];
    (void)snprintf(body, sizeof(body),
                   "{\"name\":\"T1\",\"num_replicas\":3,\"sources\":[" FROM("O1", "edge") "," FROM(
                       "O2", "edge") "]%s}",
                   refusals[w->edge.refusal]);
    ask(w, false,
        leader_of(w, 'T', AGGREGATE) == NULL ? "$JS.API.STREAM.CREATE.T1"
                                             : "$JS.API.STREAM.UPDATE.T1",
        WHAT_MADE, MADE_TARGET(AGGREGATE), body);
}

static void make(struct world *w, uint32_t bit)
{
    if (bit < EDGE_FLOW_COUNT) {
        make_origin(w, bit);
    } else if (bit == MADE_TARGET(MIRRORED)) {
        ask(w, false, "$JS.API.STREAM.CREATE.T0", WHAT_MADE, bit,
            "{\"name\":\"T0\",\"num_replicas\":3,\"mirror\":" FROM("O0", "edge") "}");
    } else if (bit == MADE_TARGET(AGGREGATE)) {
        make_aggregate(w);
    } else if (bit == MADE_WORKER) {
        ask(w, true, "$JS.API.CONSUMER.CREATE.O2.W", WHAT_MADE, bit,
            "{\"stream_name\":\"O2\",\"config\":{\"durable_name\":\"W\",\"ack_policy\":"
            "\"explicit\",\"ack_wait\":1000000000}}");
    } else {
        ask(w, true, "$JS.API.STREAM.CREATE.T3", WHAT_MADE, bit,
            "{\"name\":\"T3\",\"sources\":[" FROM("O3", "hub") "]}");
    }
}

/* An origin that keeps messages for its consumers keeps none for a consumer to come. */
static bool keeps_for_all(const struct world *w, uint32_t flow)
{
    const struct rb_js_stream *origin = leader_of(w, 'O', flow);
    const enum retention retention = w->edge.flows[flow].retention;
    if (origin == NULL || (flow == WORKED && !is_made(w, MADE_WORKER))) {
        return false;
    }
    return retention == RETENTION_LIMITS || (retention == RETENTION_QUEUE && flow != WORKED) ||
           origin->consumers.by_name.count > (flow == WORKED);
}

/* Each message is sent once, some through the link, and some with a header that no target permits. */
static void publish(struct world *w, uint32_t flow, uint32_t body_len, bool at_edge)
{
    char body[BODY_BYTES_MAX + 1];
    if (w->edge.flows[flow].stopped || !keeps_for_all(w, flow) ||
        w->ledger.entry_count + 1 == LEDGER_ENTRIES_MAX) {
        return;
    }
    const uint32_t number = ledger_open(w), host = at_edge ? w->server_count : workload_host(w);
    const char *headers = seed_chance(&w->seed, 20) ? "Nats-Rollup: sub\r\n" : "";
    ledger_expect(w, number, w->edge.flows[flow].target, PROMISE_EXACTLY_ONCE);
    ledger_expect(w, number, w->edge.worker, flow == WORKED ? PROMISE_AT_LEAST_ONCE : PROMISE_NONE);
    workload_body(body, number, body_len);
    seed_trace(&w->seed, "c%u publishes message %u to O%u", host, number, flow);
    sim_client_request(&w->servers[host].client, SIM_TEXT("c.%u.%u", flow, number),
                       SIM_TEXT("%c.%u.%u", REQUEST_COPY, WHAT_PUBLISH, number), headers, body);
}

void copies_burst(struct world *w, uint32_t count)
{
    const bool may_stop = w->edge.flows[MIRRORED].went_back;
    for (uint32_t i = may_stop ? count : 0; i < count * DOWNWARD; i++) {
        publish(w, i / count, BODY_BYTES_MAX, true);
    }
}

void copies_step(struct world *w)
{
    struct edge *edge = &w->edge;
    if (w->now_ns >= edge->asked_ns + REPEAT_NS) {
        edge->asked_ns = w->now_ns;
        for (uint32_t bit = 0; bit < 2 * EDGE_FLOW_COUNT; bit++) {
            if (!is_made(w, bit)) {
                make(w, bit);
            }
        }
    }
    if (w->load.publishes && seed_chance(&w->seed, 400)) {
        const uint32_t flow = seed_below(&w->seed, EDGE_FLOW_COUNT);
        publish(w, flow, seed_chance(&w->seed, 50) ? LONG_BYTES : 20,
                flow != DOWNWARD || seed_chance(&w->seed, 300));
    }
    if (is_made(w, MADE_WORKER) && w->now_ns >= edge->pulled_ns + REPEAT_NS) {
        edge->pulled_ns = w->now_ns;
        ask(w, true, "$JS.API.CONSUMER.MSG.NEXT.O2.W", WHAT_OTHER, 0,
            "{\"batch\":100,\"expires\":500000000}");
    }
}

void copies_refuse(struct world *w, uint32_t refusal)
{
    w->edge.refusal = refusal;
    w->edge.made &= ~(1u << MADE_TARGET(AGGREGATE));
}

/* ---- what comes back ---- */

void copies_answer(struct world *w, uint32_t what, uint32_t number, const struct sim_op *reply)
{
    if (what == WHAT_MADE && strstr(reply->body, "\"config\":") != NULL) {
        w->edge.made |= 1u << number;
    } else if (what == WHAT_PUBLISH && !reply->is_status &&
               strstr(reply->body, "\"error\"") == NULL) {
        ledger_acknowledge(w, number);
    }
}

void copies_deliver(struct world *w, uint32_t host, const struct sim_op *reply)
{
    uint32_t number = UINT32_MAX;
    (void)sscanf(reply->subject, "c.%*u.%u", &number);
    ledger_arrive(w, number, w->edge.worker);
    client_request(w, host, reply->reply_to, REQUEST_COPY, WHAT_OTHER, 0, "+ACK");
}

static void watch(struct world *w, struct rb_js_stream *target, uint64_t *seen)
{
    char subject[RB_MSGSTORE_SUBJECT_MAX + 1];
    for (uint64_t seq; (seq = rb_msgstore_next(target->store, *seen + 1)) != 0; *seen = seq) {
        uint32_t flow = 0, number = UINT32_MAX;
        subject[rb_msgstore_subject_of(target->store, seq, (uint8_t *)subject).len] = '\0';
        (void)sscanf(subject, "c.%u.%u", &flow, &number);
        ledger_arrive(w, number, w->edge.flows[flow % EDGE_FLOW_COUNT].target);
    }
}

void copies_watch(struct world *w)
{
    for (uint32_t index = 0; index < EDGE_FLOW_COUNT; index++) {
        struct rb_js_stream *target = leader_of(w, 'T', index);
        if (target != NULL) {
            watch(w, target, &w->edge.seen[index]);
        }
    }
}

/* Rule 1. */
void copies_lost(struct world *w, bool all)
{
    struct edge *edge = &w->edge;
    const uint32_t down = edge->flows[DOWNWARD].target;
    for (uint32_t number = 0; number < w->ledger.entry_count; number++) {
        if (w->ledger.entries[number].targets[down].promise != PROMISE_NONE) {
            ledger_expect(w, number, down, PROMISE_AT_LEAST_ONCE);
        } else if (all || !edge->backed_up[number]) {
            for (uint32_t flow = 0; flow < DOWNWARD; flow++) {
                ledger_excuse(w, number, edge->flows[flow].target, "the edge has lost it");
            }
            ledger_excuse(w, number, edge->worker, "the edge has lost it");
        }
    }
    edge->flows[MIRRORED].went_back = true;
    edge->seen[DOWNWARD] = 0;
    edge->made &= 1u << DOWNWARD | 1u << MADE_TARGET(MIRRORED) | 1u << MADE_TARGET(AGGREGATE);
}

/* ---- the end ---- */

/* True if the info of a target has `text` for its n-th source. */
static bool info_has(const struct world *w, uint32_t index, uint32_t n, const char *text)
{
    const struct rb_js_stream *target = leader_of(w, 'T', index);
    struct rb_out out = { 0 };
    if (target != NULL) {
        rb_js_source_write(&out, target, n);
    }
    const bool has = out.len > 0 && memmem(out.bytes, out.len, text, strlen(text)) != NULL;
    rb_out_deinit(&out);
    return has;
}

/* The number of acknowledged messages that the target lacks; the origin must have each. */
static uint32_t count_waiting(struct world *w, uint32_t flow, const struct rb_js_stream *origin)
{
    uint32_t count = 0;
    for (uint32_t number = 0; number < w->ledger.entry_count; number++) {
        struct rb_msgstore_subject info;
        char subject[32];
        (void)snprintf(subject, sizeof(subject), "c.%u.%u", flow, number);
        if (!ledger_owes(w, number, w->edge.flows[flow].target)) {
            continue;
        }
        count++;
        if (!rb_msgstore_subject(origin->store, rb_slice_text(subject), &info)) {
            seed_fail(&w->seed, "the acknowledged message %u is neither in O%u nor at its target",
                      number, flow);
        }
    }
    return count;
}

/* Rule 2. */
void copies_check_refusal(struct world *w)
{
    for (uint32_t flow = AGGREGATE; flow <= WORKED; flow++) {
        const struct rb_js_stream *origin = leader_of(w, 'O', flow);
        if (origin != NULL && count_waiting(w, flow, origin) > 0 &&
            !info_has(w, AGGREGATE, flow - AGGREGATE, "\"error\"")) {
            seed_fail(&w->seed, "the aggregate refuses messages of O%u, and does not say so", flow);
        }
    }
}

static const char *flow_unfinished(struct world *w, uint32_t index)
{
    struct flow *flow = &w->edge.flows[index];
    const struct rb_js_stream *origin = leader_of(w, 'O', index);
    struct rb_msgstore_state state;
    if (origin == NULL) {
        return "an origin has no leader";
    }
    if (!keeps_for_all(w, index)) {
        return "an origin has no consumer for its target";
    }
    (void)count_waiting(w, index, origin);
    if (flow->went_back && info_has(w, index, 0, "another history")) { /* rule 2 */
        flow->stopped = true;
        for (uint32_t number = 0; number < w->ledger.entry_count; number++) {
            ledger_excuse(w, number, flow->target, "it waits at the origin of a stopped mirror");
        }
    }
    rb_msgstore_state(origin->store, &state);
    return flow->retention == RETENTION_LIMITS || flow->stopped || state.messages == 0
               ? NULL
               : "an origin keeps messages that its target has"; /* rule 3 */
}

const char *copies_unfinished(struct world *w)
{
    const char *why =
        w->edge.made == MADE_ALL ? NULL : "a stream of the edge or its hub is not made";
    for (uint32_t i = 0; i < EDGE_FLOW_COUNT && w->edge.made == MADE_ALL; i++) {
        const char *own = flow_unfinished(w, i);
        why = why != NULL ? why : own;
    }
    const char *owed = ledger_unsettled(w);
    return owed != NULL ? owed : why;
}
