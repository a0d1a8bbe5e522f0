/* ask.c - what clients and people ask of the leader. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "js/delivery/leader.h"
#include "world.h"

#define SOURCES ",\"sources\":[{\"name\":\"ORIGIN\"}]"

__attribute__((format(printf, 4, 5))) static void ask(struct world *w, const char *request,
                                                      const char *reply, const char *format, ...)
{
    char subject[160], body[1200];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(body, sizeof(body), format, args);
    va_end(args);
    (void)snprintf(subject, sizeof(subject), "$JS.API.%s", request);
    seed_trace(&w->seed, "%s %s", request, body);
    js_rig_publish(&w->leader->rig, subject, reply, NULL, body);
}

static bool chance(struct world *w, uint32_t permille)
{
    return seed_chance(&w->seed, permille);
}

/* ---- configurations ---- */

/* What may change later; ends with the subjects. */
static void put_limits(struct world *w, char *out, size_t cap)
{
    static const int most[] = { -1, -1, 10, 50, 200 };
    const char *retention = w->queue ? "workqueue" : w->interest ? "interest" : "limits";
    int at = snprintf(out, cap,
                      "\"name\":\"S\",\"storage\":\"%s\",\"retention\":\"%s\",\"max_msgs\":%d,"
                      "\"max_bytes\":%d,\"max_age\":%s,\"duplicate_window\":%s,",
                      w->memory ? "memory" : "file", retention, most[seed_below(&w->seed, 5)],
                      chance(w, 150) ? 4000 : -1, chance(w, 250) ? "3000000000" : "0",
                      chance(w, 500) ? "1000000000" : "2000000000");
    if (!w->counter) {
        at += snprintf(out + at, cap - (size_t)at,
                       "\"max_msgs_per_subject\":%d,\"discard\":\"%s\",\"allow_msg_ttl\":true,"
                       "\"allow_msg_schedules\":true,%s",
                       chance(w, 300) ? 1 + (int)seed_below(&w->seed, 6) : -1,
                       chance(w, 250) ? "new" : "old",
                       chance(w, 200) ? "\"subject_delete_marker_ttl\":1000000000," : "");
    }
    (void)snprintf(out + at, cap - (size_t)at, "\"allow_rollup_hdrs\":%s,\"subjects\":[\"s.*\"%s]",
                   w->counter ? "false" : "true", chance(w, 300) ? ",\"more.*\"" : "");
}

void ask_config(struct world *w, char out[1024])
{
    char limits[900];
    uint32_t retention = seed_below(&w->seed, 4);
    w->memory = chance(w, 350);
    w->counter = chance(w, 120);
    w->interest = retention == 2 && !w->counter;
    w->queue = retention == 3 && !w->counter;
    put_limits(w, limits, sizeof(limits));
    (void)snprintf(out, 1024, "{%s,%s%s}", limits,
                   w->counter ? "\"allow_msg_counter\":true"
                              : "\"allow_atomic\":true,\"allow_batched\":true",
                   w->sources       ? SOURCES
                   : chance(w, 200) ? ",\"republish\":{\"src\":\"s.>\",\"dest\":\"again.>\"}"
                                    : "");
}

static void update(struct world *w)
{
    char limits[900];
    if (!w->queue && !w->counter && chance(w, 250)) {
        w->interest = !w->interest;
    }
    put_limits(w, limits, sizeof(limits));
    ask(w, "STREAM.UPDATE.S", "in.r", "{%s,%s%s}", limits,
        w->counter ? "\"allow_msg_counter\":true" : "\"allow_atomic\":true,\"allow_batched\":true",
        w->sources ? SOURCES : "");
}

/* ---- consumers ---- */

void ask_steady(struct world *w)
{
    w->steady.max_deliver = chance(w, 400) ? 3 : -1;
    w->steady.made = !w->queue || chance(w, 500);
    if (w->steady.made) {
        ask(w, "CONSUMER.CREATE.S.steady", "in.r",
            "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"steady\",\"ack_policy\":"
            "\"explicit\",\"ack_wait\":%s,\"max_deliver\":%d}}",
            chance(w, 500) ? "500000000" : "2000000000", (int)w->steady.max_deliver);
        js_rig_settle(&w->leader->rig);
    }
}

static void put_consumer(struct world *w, uint32_t number, char *out, size_t cap)
{
    static const char *const acks[] = { "explicit", "explicit", "all", "none" };
    static const char *const starts[] = { "all", "all", "last", "new", "last_per_subject" };
    const char *ack = acks[seed_below(&w->seed, 4)];
    int at = snprintf(out, cap, "\"name\":\"c%u\",\"ack_policy\":\"%s\",\"deliver_policy\":\"%s\"",
                      number, ack, starts[seed_below(&w->seed, w->queue ? 1 : 5)]);
    if (w->queue || chance(w, 400)) {
        at +=
            snprintf(out + at, cap - (size_t)at, ",\"filter_subject\":\"s.%u\"", number % SUBJECTS);
    }
    if (strcmp(ack, "none") != 0) {
        at += snprintf(out + at, cap - (size_t)at, ",\"ack_wait\":%u000000,\"max_deliver\":%d",
                       200 + seed_below(&w->seed, 2000),
                       chance(w, 400) ? 1 + (int)seed_below(&w->seed, 4) : -1);
    }
    if (chance(w, 150)) {
        at += snprintf(out + at, cap - (size_t)at, ",\"inactive_threshold\":1000000000");
    }
    /* a group of one logs nothing of what such a consumer gives up or has passed */
    bool simple = strcmp(ack, "none") == 0 && strstr(out, "last_per_subject") == NULL;
    if (chance(w, 250) && (!w->alone || simple)) {
        at += snprintf(out + at, cap - (size_t)at, ",\"mem_storage\":true");
    }
    if (strcmp(ack, "explicit") == 0 && strstr(out, "last_per_subject") == NULL && chance(w, 400)) {
        at += snprintf(out + at, cap - (size_t)at,
                       ",\"metadata\":{\"ringbus.order_by\":\"subject\"}");
    }
    if (number < 3 && chance(w, 700)) {
        (void)snprintf(out + at, cap - (size_t)at, ",\"deliver_subject\":\"push.%u\"%s", number,
                       chance(w, 300) ? ",\"idle_heartbeat\":300000000,\"flow_control\":true" : "");
    }
}

static void change_consumer(struct world *w)
{
    char request[64], config[512];
    uint32_t number = seed_below(&w->seed, CONSUMERS), what = seed_below(&w->seed, 100);
    if (w->queue && w->steady.made) {
        return; /* it has all messages */
    }
    if (what < 55) {
        (void)snprintf(request, sizeof(request), "CONSUMER.CREATE.S.c%u", number);
        put_consumer(w, number, config, sizeof(config));
        const char *filter = strstr(config, "filter_subject");
        if (filter != NULL) {
            (void)snprintf(request, sizeof(request), "CONSUMER.CREATE.S.c%u.s.%u", number,
                           number % SUBJECTS);
        }
        ask(w, request, "in.r", "{\"stream_name\":\"S\",\"config\":{%s}}", config);
    } else if (what < 70) {
        (void)snprintf(request, sizeof(request), "CONSUMER.DELETE.S.c%u", number);
        ask(w, request, "in.r", "%s", "");
    } else if (what < 80) {
        (void)snprintf(request, sizeof(request), "CONSUMER.PAUSE.S.c%u", number);
        ask(w, request, "in.r", "%s",
            chance(w, 500) ? "{\"pause_until\":\"2023-11-14T22:13:25Z\"}" : "{}");
    } else {
        (void)snprintf(request, sizeof(request), "CONSUMER.RESET.S.c%u", number);
        ask(w, request, "in.r", chance(w, 500) ? "{\"seq\":%u}" : "{}",
            1 + seed_below(&w->seed, 40));
    }
}

static void pull(struct world *w, const char *name)
{
    char request[64], reply[32];
    (void)snprintf(request, sizeof(request), "CONSUMER.MSG.NEXT.S.%s", name);
    /* some clients are lost before they hear */
    (void)snprintf(reply, sizeof(reply), chance(w, 100) ? "gone.%u" : "in.d.%u", ++w->inbox);
    ask(w, request, reply, "{\"batch\":%u,\"expires\":%u000000%s}", 1 + seed_below(&w->seed, 12),
        50 + seed_below(&w->seed, 900), chance(w, 200) ? ",\"no_wait\":true" : "");
}

static void pull_some(struct world *w)
{
    char name[8];
    if (chance(w, 400)) {
        pull(w, "steady");
    } else {
        (void)snprintf(name, sizeof(name), "c%u", seed_below(&w->seed, CONSUMERS));
        pull(w, name);
    }
}

/* ---- messages ---- */

static void put_headers(struct world *w, char *out, size_t cap)
{
    size_t at = 0;
    out[0] = '\0';
    if (w->counter) {
        (void)snprintf(out, cap, "Nats-Incr: %s%u\r\n", chance(w, 300) ? "-" : "+",
                       seed_below(&w->seed, 1000));
        return;
    }
    if (chance(w, 350)) {
        uint32_t key = chance(w, 300) && w->key > 0 ? w->key - seed_below(&w->seed, 5) : ++w->key;
        at += (size_t)snprintf(out + at, cap - at, "Nats-Msg-Id: k%u\r\n", key);
    }
    if (chance(w, 150)) {
        at += (size_t)snprintf(out + at, cap - at, "Nats-TTL: %s\r\n",
                               chance(w, 200)   ? "never"
                               : chance(w, 500) ? "1s"
                                                : "2s");
    }
    if (chance(w, 60)) {
        struct rb_msgstore_state state;
        rb_msgstore_state(w->leader->stream->store, &state);
        at += (size_t)snprintf(out + at, cap - at, "Nats-Expected-Last-Sequence: %llu\r\n",
                               (unsigned long long)state.last_seq);
    }
    if (chance(w, 40)) {
        (void)snprintf(out + at, cap - at, "Nats-Rollup: %s\r\n", chance(w, 800) ? "sub" : "all");
    } else if (chance(w, 40)) {
        (void)snprintf(
            out + at, cap - at, "Nats-Schedule: @every 1s\r\nNats-Schedule-Target: s.%u\r\n%s",
            seed_below(&w->seed, SUBJECTS), chance(w, 300) ? "Nats-Schedule-TTL: 1s\r\n" : "");
    }
}

static void publish(struct world *w)
{
    char subject[32], headers[400], body[200];
    uint32_t len = w->counter ? 0 : seed_below(&w->seed, 150);
    (void)snprintf(subject, sizeof(subject), chance(w, 30) ? "more.%u" : "s.%u",
                   seed_below(&w->seed, SUBJECTS));
    put_headers(w, headers, sizeof(headers));
    memset(body, 'b', len);
    body[len] = '\0';
    w->totals->publishes++;
    js_rig_publish(&w->leader->rig, subject, chance(w, 700) ? "in.p" : NULL,
                   headers[0] == '\0' ? NULL : headers, body);
}

/* Each replica has the same origin. */
static void publish_origin(struct world *w)
{
    char subject[32];
    (void)snprintf(subject, sizeof(subject), "o.%u", seed_below(&w->seed, SUBJECTS));
    for (uint32_t i = 0; w->sources && i < REPLICAS; i++) {
        js_rig_publish(&w->replicas[i].rig, subject, NULL, NULL, "from the origin");
        js_rig_settle(&w->replicas[i].rig); /* a crash must not make them differ */
    }
}

static void publish_batch(struct world *w)
{
    char subject[32], headers[128], reply[64];
    uint32_t count = 1 + seed_below(&w->seed, 6), batch = ++w->batch;
    bool fast = chance(w, 500), gaps = chance(w, 500);
    if (w->counter) {
        return;
    }
    for (uint32_t i = 1; i <= count; i++) {
        (void)snprintf(subject, sizeof(subject), "s.%u", seed_below(&w->seed, SUBJECTS));
        w->totals->publishes++;
        if (fast) { /* the third may be refused, and those after it */
            (void)snprintf(reply, sizeof(reply), "in.f.b%u.10.%s.%u.%u.$FI", batch,
                           gaps ? "ok" : "fail", i,
                           i == 1 && count > 1 ? 0
                           : i == count        ? 2
                                               : 1);
            js_rig_publish(&w->leader->rig, subject, reply,
                           i == 3 ? "Nats-Expected-Last-Sequence: 1\r\n" : NULL, "fast");
        } else {
            (void)snprintf(headers, sizeof(headers),
                           "Nats-Batch-Id: b%u\r\nNats-Batch-Sequence: %u\r\n%s", batch, i,
                           i == count ? "Nats-Batch-Commit: 1\r\n" : "");
            js_rig_publish(&w->leader->rig, subject, "in.b", headers, "batch");
        }
    }
}

static void remove_some(struct world *w)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(w->leader->stream->store, &state);
    uint32_t last = (uint32_t)state.last_seq + 1, what = seed_below(&w->seed, 10);
    if (what < 7) {
        ask(w, "STREAM.MSG.DELETE.S", "in.r", "{\"seq\":%u}",
            (uint32_t)state.first_seq +
                seed_below(&w->seed,
                           2 + last - (last < state.first_seq ? last : (uint32_t)state.first_seq)));
    } else if (what == 7) {
        ask(w, "STREAM.PURGE.S", "in.r", "{\"filter\":\"s.%u\",\"keep\":%u}",
            seed_below(&w->seed, SUBJECTS), seed_below(&w->seed, 3));
    } else if (what == 8) {
        ask(w, "STREAM.PURGE.S", "in.r", "{\"seq\":%u}", 1 + seed_below(&w->seed, last));
    } else {
        ask(w, "STREAM.PURGE.S", "in.r", "%s", chance(w, 500) ? "" : "{\"keep\":5}");
    }
}

void ask_something(struct world *w)
{
    struct rb_msgstore_state state;
    uint32_t what = seed_below(&w->seed, 1000);
    rb_msgstore_state(w->leader->stream->store, &state);
    if (state.last_seq + 100 > SEQS_MAX) {
        return;
    }
    if (what < 50) {
        publish_origin(w);
    } else if (what < 550) {
        publish(w);
    } else if (what < 590) {
        publish_batch(w);
    } else if (what < 750) {
        pull_some(w);
    } else if (what < 880) {
        hear_late(w);
    } else if (what < 930) {
        remove_some(w);
    } else if (what < 985) {
        change_consumer(w);
    } else {
        update(w);
    }
}

/* ---- the end ---- */

/* Each message that is still there was delivered to the steady consumer. */
static void check_steady(struct world *w)
{
    struct rb_msgstore *store = w->leader->stream->store;
    for (uint64_t seq = rb_msgstore_next(store, 1); seq != 0;
         seq = rb_msgstore_next(store, seq + 1)) {
        if (!w->steady.heard[seq]) {
            seed_fail(&w->seed, "the steady consumer never got message %llu",
                      (unsigned long long)seq);
        }
    }
}

void ask_rest(struct world *w)
{
    if (!w->steady.made) {
        return;
    }
    for (uint32_t i = 0; i < 200 && !w->seed.failed; i++) {
        struct rb_js_consumer *steady = rb_js_consumer_find(w->leader->stream, RB_S("steady"));
        if (steady == NULL) {
            seed_fail(&w->seed, "the steady consumer is gone");
            return;
        }
        if (steady->leader->pending == 0 && steady->applied.unacked.live == 0) {
            check_steady(w);
            replica_rest(w);
            return;
        }
        ask(w, "CONSUMER.MSG.NEXT.S.steady", "in.d.0", "%s",
            "{\"batch\":100,\"expires\":500000000}");
        js_rig_advance(&w->leader->rig, 600000000);
        replica_rest(w);
        hear_all(w);
        while (w->held_count > 0) {
            hear_late(w);
        }
    }
    seed_fail(&w->seed, "the steady consumer is not done");
}
