/* marks.c - see marks.h. */
#include "cluster/link/marks.h"

#include "core/account/replies.h"
#include "proto/header.h"
#include "proto/reserved.h"
#include "proto/route.h"

void rb_marks_write(struct rb_marks *marks, struct rb_conn *conn, uint32_t mark)
{
    uint8_t line[RB_ROUTE_FEEDER_LINE_MAX];
    marks->sent = mark;
    rb_conn_write(conn, rb_slice_of(line, rb_route_put_mark(line, mark)));
}

void rb_marks_infer(struct rb_msg *msg)
{
    if (rb_reserved_ack(rb_reply_plain(msg->reply)) ||
        rb_header_status(rb_slice_of(msg->payload.ptr, msg->header_len)) != 0) {
        msg->flags |= RB_MSG_ANSWER;
    }
}
