/* trace_remote.c - sends traced messages to other shards and servers, and takes their reports
 * (trace.c). */
#include "core/deliver/trace_inside.h"

#include <stdio.h>

#include "core/conn/conn.h"
#include "proto/header.h"
#include "proto/json.h"
#include "proto/trace_header.h"
#include "ringbus/check.h"

/* Invariant 4. Returns "2", or "1.2" for a message that came by hop 1. */
static struct rb_slice next_hop(struct rb_trace *trace, char out[HOP_MAX])
{
    int len = trace->hop.len == 0 || trace->hop.len > HOP_MAX - 16
                  ? snprintf(out, HOP_MAX, "%u", ++trace->hops)
                  : snprintf(out, HOP_MAX, "%.*s.%u", RB_S_ARG(trace->hop), ++trace->hops);
    return rb_slice_of(out, (size_t)len);
}

bool rb_trace_send_peer(struct rb_account *account, const struct rb_msg *msg, uint32_t peer,
                        const struct rb_slice *queues, uint32_t queue_count)
{
    const struct rb_core_cluster *cluster = &account->core->cluster;
    struct rb_trace *trace = msg->trace;
    struct rb_peer_about about;
    char text[HOP_MAX];
    struct rb_msg copy;
    if (!cluster->about(cluster->ctx, peer, account, &about)) {
        return false;
    }
    if (!about.traces) {
        rb_trace_add_peer(trace, &about, RB_S(""),
                          trace->only
                              ? "Not delivered because remote does not support message tracing"
                              : "Message delivered but remote does not support message tracing so "
                                "no trace event generated from there");
        return !trace->only &&
               cluster->msg(cluster->ctx, UINT64_C(1) << peer, account, msg, queues, queue_count);
    }
    struct rb_slice hop = next_hop(trace, text);
    struct rb_buf *buf =
        rb_trace_set_header(account->core, msg, RB_S("Nats-Trace-Hop"), hop, &copy);
    bool sent = buf != NULL && cluster->msg(cluster->ctx, UINT64_C(1) << peer, account, &copy,
                                            queues, queue_count);
    rb_trace_add_peer(trace, &about, hop, sent ? NULL : "Not delivered because client is closed");
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return sent;
}

/* Takes a slot, by which reports find the trace; false: all are taken. */
static bool take_slot(struct rb_trace *trace)
{
    struct rb_core *core = trace->core;
    if (core->traces == NULL) {
        core->traces = rb_alloc(core->budget, sizeof(*core->traces));
        if (core->traces == NULL) {
            return false;
        }
    }
    struct rb_traces *traces = core->traces;
    for (uint32_t i = 0; i < SLOTS; i++) {
        if (traces->slots[i] == NULL) {
            traces->generation = traces->generation % (UINT32_MAX / SLOTS - 1) + 1;
            traces->slots[i] = trace;
            trace->tag = (struct rb_trace_tag){ .id = traces->generation * SLOTS + i,
                                                .account = trace->account->id,
                                                .shard = (uint8_t)core->options.shard_index,
                                                .only = trace->only };
            return true;
        }
    }
    return false;
}

bool rb_trace_send(struct rb_core *core, uint32_t shard, uint32_t account, const struct rb_msg *msg,
                   const struct rb_slice *queues, uint32_t queue_count)
{
    struct rb_trace *trace = msg->trace;
    uint32_t level = trace->home ? 0 : trace->tag.level + 1u;
    if (level >= LEVELS || (trace->home && trace->tag.id == 0 && !take_slot(trace))) {
        trace->left_out++;
        if (!trace->only) {
            core->shards.msg(core->shards.ctx, shard, account, msg, queues, queue_count);
        }
        return !trace->only;
    }
    struct rb_trace_tag tag = trace->tag;
    tag.level = (uint8_t)level;
    if (!core->shards.traced(core->shards.ctx, shard, account, msg, queues, queue_count, &tag)) {
        return false;
    }
    if (trace->home) {
        trace->awaited[0]++;
    } else {
        trace->sent_on++;
    }
    return true;
}

struct rb_trace *rb_trace_join(struct rb_core *core, const struct rb_trace_tag *tag)
{
    const struct rb_account *account = rb_account_get(core, tag->account);
    struct rb_slice none = { NULL, 0 };
    struct rb_trace *trace =
        rb_trace_new_trace(core, account == NULL ? none : account->name, tag->only);
    if (trace != NULL) {
        trace->tag = *tag;
    }
    return trace;
}

void rb_trace_reported(struct rb_core *core, const struct rb_trace_tag *tag, uint32_t sent_on,
                       uint32_t left_out, struct rb_slice events)
{
    struct rb_trace *trace = core->traces == NULL ? NULL : core->traces->slots[tag->id % SLOTS];
    if (trace == NULL || trace->tag.id != tag->id) {
        return; /* the document was published without this report (invariant 3) */
    }
    trace->left_out += left_out;
    if (events.len > 0) {
        if (rb_trace_reserve(core, &trace->events, events.len + 1, EVENTS_MAX)) {
            struct rb_writer out = rb_trace_writer_at_end(&trace->events);
            if (trace->events.len > 0) {
                rb_write_u8(&out, ',');
            }
            rb_write_slice(&out, events);
            rb_trace_take_written(&trace->events, &out);
        } else {
            trace->left_out++;
        }
    }
    trace->awaited[tag->level]--;
    if (tag->level + 1 < LEVELS) {
        trace->awaited[tag->level + 1] += sent_on;
    }
    if (rb_trace_complete(trace)) {
        rb_trace_finish(trace);
    }
}

void rb_trace_timer(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_trace *trace = RB_CONTAINER(timer, struct rb_trace, timer);
    rb_trace_warn(core, "trace: a shard's report did not come, its events are left out");
    rb_trace_finish(trace);
}

void rb_traces_deinit(struct rb_core *core)
{
    if (core->traces == NULL) {
        return;
    }
    for (uint32_t i = 0; i < SLOTS; i++) {
        if (core->traces->slots[i] != NULL) {
            rb_trace_free_trace(core->traces->slots[i]);
        }
    }
    rb_free(core->budget, core->traces, sizeof(*core->traces));
    core->traces = NULL;
}
