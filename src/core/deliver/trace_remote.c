/* trace_remote.c - sends traced messages to other shards and servers, and takes their reports
 * (trace.c). */
#include "core/deliver/state.h"
#include "core/deliver/trace_inside.h"

#include <stdio.h>

#include "core/conn/conn.h"
#include "proto/header.h"
#include "json/write.h"
#include "proto/trace_header.h"
#include "ringbus/check.h"

/* Invariant 4. Returns "2", or "1.2" for a message that came by hop 1. */
static struct rb_slice next_hop(struct rb_trace *trace, char out[HOP_MAX])
{
    int len = trace->hop.len == 0 || trace->hop.len > HOP_MAX - 16
                  ? snprintf(out, HOP_MAX, "%u", ++trace->last_hop)
                  : snprintf(out, HOP_MAX, "%.*s.%u", RB_S_ARG(trace->hop), ++trace->last_hop);
    return rb_slice_of(out, (size_t)len);
}

uint32_t rb_trace_reserve_hops(struct rb_trace *trace, uint32_t count)
{
    trace->last_hop += count;
    return trace->last_hop - count;
}

bool rb_trace_leave(const struct rb_msg *msg, const struct rb_peer_about *about,
                    bool (*send)(void *ctx, const struct rb_msg *msg), void *ctx)
{
    struct rb_trace *trace = msg->trace;
    char text[HOP_MAX];
    struct rb_msg copy;
    if (!about->traces) {
        rb_trace_add_peer(trace, about, RB_S(""),
                          trace->only
                              ? "Not delivered because remote does not support message tracing"
                              : "Message delivered but remote does not support message tracing so "
                                "no trace event generated from there");
        return !trace->only && send(ctx, msg);
    }
    struct rb_slice hop = next_hop(trace, text);
    struct rb_buf *buf = rb_trace_set_header(trace->core, msg, RB_S("Nats-Trace-Hop"), hop, &copy);
    bool sent = buf != NULL && send(ctx, &copy);
    trace->hops++;
    rb_trace_add_peer(trace, about, hop, sent ? NULL : "Not delivered because client is closed");
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return sent;
}

/* Takes a slot, by which reports find the trace; false: all are taken. */
static bool take_slot(struct rb_trace *trace)
{
    struct rb_core *core = trace->core;
    if (core->deliver_room->traces == NULL) {
        core->deliver_room->traces = rb_alloc(core->budget, sizeof(*core->deliver_room->traces));
        if (core->deliver_room->traces == NULL) {
            return false;
        }
    }
    struct rb_traces *traces = core->deliver_room->traces;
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

bool rb_trace_send(struct rb_core *core, uint32_t shard, const struct rb_forward *forward,
                   uint32_t account, const struct rb_msg *msg, const struct rb_slice *queues,
                   uint32_t queue_count)
{
    struct rb_trace *trace = msg->trace;
    uint32_t level = trace->home ? 0 : trace->tag.level + 1u;
    if (level >= LEVELS || (trace->home && trace->tag.id == 0 && !take_slot(trace))) {
        trace->left_out++;
        return !trace->only && core->shards.forward(core->shards.ctx, shard, forward, account, msg,
                                                    queues, queue_count);
    }
    struct rb_forward tagged = *forward;
    tagged.tag = trace->tag;
    tagged.tag.level = (uint8_t)level;
    if (!core->shards.forward(core->shards.ctx, shard, &tagged, account, msg, queues,
                              queue_count)) {
        return false;
    }
    if (trace->home) {
        trace->awaited[0]++;
    } else {
        trace->sent_on++;
    }
    return true;
}

struct rb_trace *rb_trace_join(struct rb_core *core, const struct rb_forward *forward,
                               const struct rb_msg *msg)
{
    const struct rb_trace_tag *tag = &forward->tag;
    const struct rb_account *account = rb_account_get(core, tag->account);
    struct rb_slice none = { NULL, 0 };
    struct rb_trace *trace =
        rb_trace_new_trace(core, account == NULL ? none : account->name, tag->only);
    if (trace != NULL) {
        trace->tag = *tag;
    }
    if (trace != NULL && forward->to == RB_FORWARD_LEAFS) {
        struct rb_slice header = rb_slice_of(msg->payload.ptr, msg->header_len);
        trace->last_hop = (uint32_t)forward->number;
        (void)rb_slice_set(core->budget, &trace->hop,
                           msg->origin.kind > RB_ORIGIN_CLIENT ? rb_trace_wish(header).hop
                                                               : RB_S(""));
    }
    return trace;
}

void rb_trace_reported(struct rb_core *core, const struct rb_trace_tag *tag,
                       struct rb_trace_report report, struct rb_slice events)
{
    struct rb_trace *trace = core->deliver_room->traces == NULL
                                 ? NULL
                                 : core->deliver_room->traces->slots[tag->id % SLOTS];
    if (trace == NULL || trace->tag.id != tag->id) {
        return; /* the document was published without this report (invariant 3) */
    }
    trace->left_out += report.left_out;
    trace->hops += report.hops;
    rb_json_raw(&trace->events, events);
    rb_trace_keep_events(trace);
    trace->awaited[tag->level]--;
    if (tag->level + 1 < LEVELS) {
        trace->awaited[tag->level + 1] += report.sent_on;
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
    if (core->deliver_room->traces == NULL) {
        return;
    }
    for (uint32_t i = 0; i < SLOTS; i++) {
        if (core->deliver_room->traces->slots[i] != NULL) {
            rb_trace_free_trace(core->deliver_room->traces->slots[i]);
        }
    }
    rb_free(core->budget, core->deliver_room->traces, sizeof(*core->deliver_room->traces));
    core->deliver_room->traces = NULL;
}
