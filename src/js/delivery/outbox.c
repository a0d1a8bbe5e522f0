/* outbox.c - deliveries that wait until their DELIVERED is committed, in a group of several
 * members.
 *
 *   run --copy--> outbox --DELIVERED is applied--> a later run sends it
 *
 * 1. A leader that is cut off or deposed commits nothing, so it delivers nothing: no delivery is
 *    unknown to the next leader, which would exceed max_deliver or follow a confirmed ack.
 * 2. Statuses that tell a client how far deliveries went wait behind those deliveries.
 * 3. Blocks never move, since sending may call back and add a status.
 */
#include <string.h>

#include "core/account/account.h"
#include "js/delivery/delivery_inside.h"
#include "proto/reserved.h"

#define BLOCK_MIN 1024u
#define BLOCK_MAX (64u << 10)
#define FULL_BYTES (4u << 20)
#define FULL_COUNT 8192u

struct rb_js_outbox_block {
    struct rb_js_outbox_block *next;
    uint32_t cap, len, at; /* items before `at` were sent */
    _Alignas(8) uint8_t bytes[];
};

/* Followed by to, subject, reply and payload. */
struct outbox_item {
    uint64_t consumer_seq;
    uint32_t to_len, subject_len, reply_len, header_len, payload_len, feeder;
    bool again, ends;
};

static uint32_t item_bytes(const struct outbox_item *item)
{
    return ((uint32_t)sizeof(*item) + item->to_len + item->subject_len + item->reply_len +
            item->payload_len + 7) &
           ~7u;
}

/* NULL: memory was refused. */
static uint8_t *alloc_item(struct rb_js_consumer *consumer, uint32_t bytes)
{
    struct rb_js_outbox *outbox = &consumer->leader->outbox;
    struct rb_js_outbox_block *block = outbox->last;
    if (block == NULL || block->cap - block->len < bytes) {
        uint32_t cap = outbox->bytes > BLOCK_MAX ? BLOCK_MAX : outbox->bytes + BLOCK_MIN;
        cap = cap < bytes ? bytes : cap;
        block = rb_alloc(consumer->stream->budget, sizeof(*block) + cap);
        if (block == NULL) {
            return NULL;
        }
        block->cap = cap;
        *(outbox->last == NULL ? &outbox->first : &outbox->last->next) = block;
        outbox->last = block;
    }
    block->len += bytes;
    outbox->bytes += bytes;
    outbox->count++;
    return block->bytes + block->len - bytes;
}

static bool add(struct rb_js_consumer *consumer, const struct rb_js_outgoing *message)
{
    const struct outbox_item item = { .consumer_seq = message->consumer_seq,
                                      .to_len = (uint32_t)message->to.len,
                                      .subject_len = (uint32_t)message->subject.len,
                                      .reply_len = (uint32_t)message->reply.len,
                                      .header_len = message->header_len,
                                      .payload_len = (uint32_t)message->payload.len,
                                      .feeder = message->feeder,
                                      .again = message->again,
                                      .ends = message->ends };
    uint8_t *at = alloc_item(consumer, item_bytes(&item));
    if (at == NULL) {
        return false;
    }
    consumer->leader->outbox.again_count += item.again;
    memcpy(at, &item, sizeof(item));
    at = rb_js_put(at + sizeof(item), message->to);
    at = rb_js_put(at, message->subject);
    at = rb_js_put(at, message->reply);
    (void)rb_js_put(at, message->payload);
    return true;
}

bool rb_js_outbox_full(const struct rb_js_outbox *outbox)
{
    return outbox->bytes >= FULL_BYTES || outbox->count >= FULL_COUNT;
}

enum rb_err rb_js_outbox_deliver(struct rb_js_consumer *consumer,
                                 const struct rb_js_outgoing *message)
{
    struct rb_js_account *account = consumer->stream->account;
    rb_js_stream_works(consumer->stream, message->payload.len, NULL);
    if (message->consumer_seq == 0 && consumer->leader->outbox.count == 0) {
        return rb_js_send_in_window(account, message->to, message->subject, message->reply,
                                    message->header_len, message->payload, message->feeder)
                   ? RB_OK
                   : RB_ERR_MISSING;
    }
    if (rb_reserved_js(message->to) || !rb_account_wanted(account->account, message->to)) {
        return RB_ERR_MISSING;
    }
    return add(consumer, message) ? RB_OK : RB_ERR_MEMORY;
}

/* Without space it overtakes the deliveries: a client can do with that better than without it. */
void rb_js_outbox_status(struct rb_js_consumer *consumer, struct rb_slice to, struct rb_slice reply,
                         struct rb_slice line, struct rb_slice fields, bool ends)
{
    uint8_t bytes[RB_JS_STATUS_MAX];
    uint32_t waiting = consumer->leader->outbox.count;
    struct rb_js_outgoing message = { .to = to, .reply = reply, .ends = ends };
    if (waiting > 0 && waiting < 2 * FULL_COUNT) {
        message.payload = rb_js_status_write(bytes, line, fields);
        message.header_len = (uint32_t)message.payload.len;
    }
    if (message.payload.len == 0 || !add(consumer, &message)) {
        rb_js_send_status(consumer->stream->account, to, reply, line, fields);
    }
}

static const struct outbox_item *first_item(const struct rb_js_outbox *outbox)
{
    return (const struct outbox_item *)(const void *)(outbox->first->bytes + outbox->first->at);
}

static void drop_first(struct rb_js_consumer *consumer)
{
    struct rb_js_outbox *outbox = &consumer->leader->outbox;
    struct rb_js_outbox_block *block = outbox->first;
    const struct outbox_item *item = first_item(outbox);
    outbox->count--;
    outbox->again_count -= item->again;
    outbox->bytes -= item_bytes(item);
    block->at += item_bytes(item);
    if (block->at == block->len) {
        outbox->first = block->next;
        outbox->last = block->next == NULL ? NULL : outbox->last;
        rb_free(consumer->stream->budget, block, sizeof(*block) + block->cap);
    }
}

static void send_first(struct rb_js_consumer *consumer)
{
    const struct outbox_item *item = first_item(&consumer->leader->outbox);
    struct rb_slice to = rb_slice_of(item + 1, item->to_len);
    struct rb_slice subject = rb_slice_of(to.ptr + to.len, item->subject_len);
    struct rb_slice reply = rb_slice_of(subject.ptr + subject.len, item->reply_len);
    /* if the client has left meanwhile, the ack wait brings the message back */
    (void)rb_js_send_in_window(consumer->stream->account, to, subject, reply, item->header_len,
                               rb_slice_of(reply.ptr + reply.len, item->payload_len), item->feeder);
    drop_first(consumer);
}

static bool is_due(const struct rb_js_outbox *outbox, uint64_t through)
{
    return outbox->count > 0 && first_item(outbox)->consumer_seq <= through;
}

bool rb_js_outbox_send(struct rb_js_consumer *consumer, uint32_t max)
{
    const struct rb_core *core = rb_js_consumer_js(consumer)->core;
    uint64_t through = consumer->applied.delivered.consumer_seq;
    for (uint32_t i = 0; i < max && is_due(&consumer->leader->outbox, through) && !core->mail_tight;
         i++) {
        send_first(consumer);
    }
    return is_due(&consumer->leader->outbox, through);
}

void rb_js_outbox_flush(struct rb_js_consumer *consumer, uint64_t through)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    bool running = leader->running;
    if (!is_due(&leader->outbox, through)) {
        return;
    }
    leader->running = true; /* sending may call back; such calls only record their effect */
    while (is_due(&leader->outbox, through)) {
        send_first(consumer);
    }
    leader->running = running;
    if (consumer->opened) {
        rb_js_consumer_ready(consumer);
    }
}

void rb_js_outbox_end(struct rb_js_consumer *consumer, struct rb_slice line)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    bool running = leader->running;
    rb_js_outbox_flush(consumer, consumer->applied.delivered.consumer_seq);
    leader->running = true;
    while (leader->outbox.count > 0) {
        const struct outbox_item *item = first_item(&leader->outbox);
        if (item->ends) {
            rb_js_send_status(consumer->stream->account, rb_slice_of(item + 1, item->to_len),
                              RB_S(""), line, RB_S(""));
        }
        drop_first(consumer);
    }
    leader->running = running;
}

void rb_js_outbox_refund(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *const leader = consumer->leader;
    const bool running = leader->running;
    rb_js_outbox_flush(consumer, consumer->applied.delivered.consumer_seq);
    leader->running = true;
    while (leader->outbox.count > 0) {
        const struct outbox_item *const item = first_item(&leader->outbox);
        if (item->consumer_seq == 0) { /* a status */
            send_first(consumer);
            continue;
        }
        const struct rb_js_pull_rest rest = {
            .batch = 1, .bytes = (uint64_t)item->subject_len + item->reply_len + item->payload_len
        };
        rb_js_pull_turn_away(consumer, rb_slice_of(item + 1, item->to_len), rest);
        drop_first(consumer);
    }
    leader->running = running;
}
