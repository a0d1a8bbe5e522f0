/* repeats.c - see repeats.h. */
#include "core/deliver/repeats.h"

#include "core/deliver/trace.h"

#define HEADER_BYTES 64u

bool rb_repeats_mark(struct rb_conn *conn, struct rb_msg *msg, struct rb_buf **ret_buf)
{
    if (!rb_refusals_is_overtaken(conn, msg)) {
        return true;
    }
    /* A message above max_payload would end the link to a hub. */
    if (msg->from != NULL && msg->payload.len + HEADER_BYTES > conn->max_payload) {
        return false;
    }
    *ret_buf = rb_trace_set_header(conn->core, msg, RB_S("Nats-Expected-Stream"),
                                   RB_OVERTAKEN_STREAM, msg);
    return *ret_buf != NULL;
}
