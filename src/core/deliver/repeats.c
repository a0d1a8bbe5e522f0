/* repeats.c - see repeats.h. */
#include "core/deliver/repeats.h"

#include "core/deliver/state.h"
#include "core/deliver/trace.h"

#define HEADER_BYTES 64u

bool rb_repeats_mark(struct rb_attempt *attempt)
{
    const struct rb_conn *const conn = attempt->conn;
    struct rb_msg *const msg = attempt->msg;
    if (!rb_refusals_is_overtaken(conn, attempt->account, msg)) {
        return true;
    }
    /* A message above max_payload would end the link to a hub. */
    if (msg->from != NULL && msg->payload.len + HEADER_BYTES > conn->client.max_payload) {
        return false;
    }
    attempt->marked = rb_trace_set_header(conn->core, msg, RB_S("Nats-Expected-Stream"),
                                          RB_OVERTAKEN_STREAM, msg);
    return attempt->marked != NULL;
}

/* A link carries the requests of many publishers, and none of them may displace those of another. */
bool rb_repeats_refuse(struct rb_core *core, const struct rb_msg *msg)
{
    struct rb_attempt *const attempt = core->deliver_room->attempt;
    if (attempt == NULL || attempt->conn->client.cid != msg->origin.cid) {
        return true;
    }
    attempt->refused = true;
    return !rb_refusals_is_full(attempt->conn) &&
           rb_refusals_add(attempt->conn, attempt->account, attempt->msg);
}
