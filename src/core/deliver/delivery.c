/* delivery.c - the payload that the receivers of a message share, and its counters. */
#include "core/deliver/deliver_inside.h"

void rb_delivery_count_out(struct rb_core *core, struct rb_account *account, uint64_t msgs,
                           uint64_t bytes)
{
    rb_counter_add(&core->stats.out_msgs, msgs);
    rb_counter_add(&core->stats.out_bytes, bytes);
    rb_counter_add(&account->out_msgs, msgs);
    rb_counter_add(&account->out_bytes, bytes);
}

void rb_delivery_end_message(struct rb_delivery *d)
{
    struct rb_core *core = d->core;
    if (d->out_msgs > 0) {
        core->delivered += (uint32_t)d->out_msgs;
        rb_delivery_count_out(core, d->account, d->out_msgs, d->out_bytes);
    }
    if (d->lines.large != NULL) {
        rb_buf_release(d->lines.large);
    }
    if (d->shared != NULL) {
        rb_buf_release(d->shared);
    }
}

struct rb_buf *rb_delivery_keep_input(struct rb_core *core, struct rb_slice payload)
{
    const struct rb_event *event = core->keepable;
    core->large_count++;
    if (event == NULL || (uintptr_t)payload.ptr - (uintptr_t)event->bytes.ptr >= event->bytes.len) {
        return NULL;
    }
    return rb_buf_refer(&core->bufs, event->common, payload);
}

bool rb_delivery_share_payload(struct rb_delivery *d)
{
    if (d->shared != NULL) {
        return true;
    }
    const struct rb_msg *msg = d->msg;
    if (msg->buf != NULL) {
        d->shared = msg->buf;
        d->shared_offset = (uint32_t)(msg->payload.ptr - msg->buf->data);
        rb_buf_hold(d->shared);
        d->core->large_count++;
        return true;
    }
    d->shared = rb_delivery_keep_input(d->core, msg->payload);
    if (d->shared != NULL) {
        return true;
    }
    d->shared = rb_buf_acquire(&d->core->bufs, (uint32_t)msg->payload.len);
    if (d->shared == NULL) {
        return false;
    }
    memcpy(d->shared->data, msg->payload.ptr, msg->payload.len);
    d->shared->len = (uint32_t)msg->payload.len;
    return true;
}
