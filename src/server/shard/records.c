/* records.c - the mail between shards of a node, as records (mailbox.h).
 *
 *   MSG       a message: to plain subscribers, and to one member of each queue group that it names
 *   MORE      a MSG of the same sender as the one before it: only subject, reply and payload
 *   FORWARD   a message with a struct rb_forward: traced, or for links that this shard has
 *   INTEREST  a notice: a key of an interest table has changed (core/account/share.h)
 *   REPORT    what became of a traced message
 *   FRAME     of another server, for this shard (core/replication.h)
 *   HOLD      a receiver holds back a feeder of this shard (core/conn/feeders.h)
 *
 * Each record begins with a struct of its type; the texts follow in the order of their lengths
 * there. Large payloads are not copied into a record: a block that refers to them, or has a copy,
 * is attached to the record's block and changes its owner.
 */
#include <time.h>

#include "base/number.h"
#include "base/steps.h"
#include "core/account/share.h"
#include "core/conn/buffers.h"
#include "core/deliver/deliver.h"
#include "core/deliver/trace.h"
#include "core/deliver/way.h"
#include "proto/line.h"
#include "ringbus/check.h"
#include "server/shard/shard_inside.h"

#define TIGHT_BLOCKS 4 /* an operation needs at most one record per shard; this leaves a margin */
#define INTEREST_BLOCKS 2 /* interest under way to one shard: a few ms of its time */
#define QUEUES_FEW 256
#define WAIT_NS 100000
#define FORWARD_BYTES offsetof(struct rb_forward, mark)
#define MAIL_PARTS 8u      /* of free memory */
#define ATTACH_BYTES 16384 /* payloads from here on are attached */

enum mail_record_type {
    RECORD_MSG = 1,
    RECORD_MORE,
    RECORD_FORWARD,
    RECORD_INTEREST,
    RECORD_REPORT,
    RECORD_FRAME,
    RECORD_HOLD
};

struct record_head {
    uint32_t bytes; /* of the whole record, rounded up to 8 */
    uint8_t type;
    bool attached; /* the payload, or the events, are the block's next attached buffer */
};

/* MSG, and FORWARD: FORWARD_BYTES of a struct rb_forward follow, and its mark. Then queue lengths (u16
 * each), queue names, subject, reply, sender, shown subject, payload. */
struct msg_record {
    struct record_head head;
    struct rb_shard_sender sender;
    uint16_t queue_count, sender_len;
    uint32_t subject_len, reply_len, header_len, payload_len, shown_len, mark_len;
};

/* Then subject, reply and payload. With small messages the bytes that cross between cores are most of
 * the cost, and this is a quarter of a msg_record. */
struct more_record {
    struct record_head head;
    uint16_t subject_len, reply_len, header_len, payload_len;
};

/* Then queue name, subject and origin. */
struct interest_record {
    struct record_head head;
    uint32_t account, subject_len, queue_len;
    uint16_t origin_len;
    enum rb_interest_kind kind;
    uint8_t flags, dest;
    bool added, for_routes, for_gateways;
};

/* Then the events, unless they are attached. */
struct report_record {
    struct record_head head;
    uint32_t events_len;
    struct rb_trace_report report;
    struct rb_trace_tag tag;
};

/* Then the mark, and the body unless it is attached. */
struct frame_record {
    struct record_head head;
    uint32_t mark_len, body_len;
};

struct hold_record {
    struct record_head head;
    struct rb_feeder_notice notice;
};

/* Writing */

static uint8_t *put(uint8_t *at, struct rb_slice s)
{
    if (s.len > 0) {
        memcpy(at, s.ptr, s.len);
    }
    return at + s.len;
}

/* Returns room for a record, its head filled; NULL: the mail is full. */
static uint8_t *begin_record(struct rb_shard *shard, uint32_t to, struct record_head *head,
                             size_t bytes)
{
    struct rb_mail *mail = shard->options.shared->mail;
    bytes = (bytes + 7) & ~(size_t)7;
    uint8_t *out =
        bytes > UINT32_MAX ? NULL : rb_mail_record(mail, shard->index, to, (uint32_t)bytes);
    if (!rb_mail_room(mail, shard->index, to, TIGHT_BLOCKS)) {
        shard->core.mail_tight = true;
    }
    head->bytes = (uint32_t)bytes;
    return out;
}

/* Exports a block with a large payload; NULL for a small one, or when memory is refused. `in`: the
 * block that it lies in, or NULL. */
static struct rb_buf *export_large(struct rb_shard *shard, struct rb_slice payload,
                                   const struct rb_buf *in)
{
    if (payload.len < ATTACH_BYTES) {
        return NULL;
    }
    if (in != NULL && in->class_index == RB_BUF_COMMON && in->cap == payload.len) {
        return rb_buf_export_common(in);
    }
    struct rb_buf *buf = rb_buf_acquire(&shard->core.bufs, (uint32_t)payload.len);
    if (buf != NULL) {
        memcpy(buf->data, payload.ptr, payload.len);
        buf->len = (uint32_t)payload.len;
        rb_buf_export(buf);
    }
    return buf;
}

/* Ends a record with `payload`, or with the buffer that holds it. */
static void put_payload(struct rb_shard *shard, uint32_t to, uint8_t *at, struct rb_slice payload,
                        struct rb_buf *large)
{
    if (large != NULL) {
        rb_mail_attach(shard->options.shared->mail, shard->index, to, large);
    } else {
        (void)put(at, payload);
    }
}

static bool drop_record(struct rb_shard *shard, struct rb_buf *large)
{
    rb_counter_add(&shard->core.stats.mail_dropped, 1);
    if (large != NULL) {
        rb_buf_free_exported(large);
    }
    return false;
}

static inline struct rb_shard_sender sender_of(uint32_t account, const struct rb_msg *msg)
{
    return (struct rb_shard_sender){ .origin = msg->origin,
                                     .published_ns = msg->published_ns,
                                     .account = account,
                                     .hop_count = msg->hop_count,
                                     .import_count = msg->import_count,
                                     .flags = msg->flags,
                                     .passes = msg->passes };
}

static inline __attribute__((always_inline)) bool
put_msg(struct rb_shard *shard, uint32_t to, const struct rb_forward *forward, uint32_t account,
        const struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count)
{
    struct rb_buf *large = export_large(shard, msg->payload, msg->buf);
    struct rb_slice extra = rb_slice_of(forward, forward == NULL ? 0 : FORWARD_BYTES);
    struct rb_slice mark = forward == NULL ? RB_S("") : forward->mark;
    struct msg_record record = { .mark_len = (uint32_t)mark.len,
                                 .head = { .type = forward == NULL ? RECORD_MSG : RECORD_FORWARD,
                                           .attached = large != NULL },
                                 .queue_count = (uint16_t)queue_count,
                                 .sender = sender_of(account, msg),
                                 .sender_len = (uint16_t)msg->sender.len,
                                 .subject_len = (uint32_t)msg->subject.len,
                                 .reply_len = (uint32_t)msg->reply.len,
                                 .header_len = msg->header_len,
                                 .payload_len = (uint32_t)msg->payload.len,
                                 .shown_len = (uint32_t)msg->shown.len };
    size_t bytes = sizeof(record) + extra.len + mark.len + msg->subject.len + msg->reply.len +
                   msg->sender.len + msg->shown.len + (large != NULL ? 0 : msg->payload.len);
    for (uint32_t i = 0; i < queue_count; i++) {
        bytes += sizeof(uint16_t) + queues[i].len;
    }
    uint8_t *at = begin_record(shard, to, &record.head, bytes);
    if (at == NULL) {
        return drop_record(shard, large);
    }
    at = put(put(put(at, rb_slice_of(&record, sizeof(record))), extra), mark);
    for (uint32_t i = 0; i < queue_count; i++) {
        uint16_t len = (uint16_t)queues[i].len;
        at = put(at, rb_slice_of(&len, sizeof(len)));
    }
    for (uint32_t i = 0; i < queue_count; i++) {
        at = put(at, queues[i]);
    }
    at = put(put(put(put(at, msg->subject), msg->reply), msg->sender), msg->shown);
    put_payload(shard, to, at, msg->payload, large);
    return true;
}

__attribute__((noinline)) static void send_whole(struct rb_shard *shard, uint32_t to,
                                                 uint32_t account, const struct rb_msg *msg,
                                                 const struct rb_slice *queues,
                                                 uint32_t queue_count)
{
    if (put_msg(shard, to, NULL, account, msg, queues, queue_count)) {
        shard->told[to] = sender_of(account, msg);
    }
}

static void send_msg(void *ctx, uint32_t to, uint32_t account, const struct rb_msg *msg,
                     const struct rb_slice *queues, uint32_t queue_count)
{
    struct rb_shard *shard = ctx;
    struct rb_shard_sender sender = sender_of(account, msg);
    size_t len = msg->subject.len + msg->reply.len + msg->payload.len;
    if (queue_count + msg->sender.len + msg->shown.len > 0 || len >= ATTACH_BYTES ||
        memcmp(&sender, &shard->told[to], sizeof(sender)) != 0) {
        send_whole(shard, to, account, msg, queues, queue_count);
        return;
    }
    struct more_record record = { .head = { .type = RECORD_MORE },
                                  .subject_len = (uint16_t)msg->subject.len,
                                  .reply_len = (uint16_t)msg->reply.len,
                                  .header_len = (uint16_t)msg->header_len,
                                  .payload_len = (uint16_t)msg->payload.len };
    uint8_t *at = begin_record(shard, to, &record.head, sizeof(record) + len);
    if (at == NULL) {
        (void)drop_record(shard, NULL);
        return;
    }
    at = rb_line_put(put(at, rb_slice_of(&record, sizeof(record))), msg->subject);
    (void)rb_line_put(rb_line_put(at, msg->reply), msg->payload);
}

static bool send_forward(void *ctx, uint32_t to, const struct rb_forward *forward, uint32_t account,
                         const struct rb_msg *msg, const struct rb_slice *queues,
                         uint32_t queue_count)
{
    return put_msg(ctx, to, forward, account, msg, queues, queue_count);
}

static void send_report(void *ctx, const struct rb_trace_tag *tag, struct rb_trace_report report,
                        struct rb_slice events)
{
    struct rb_shard *shard = ctx;
    if (tag->shard == shard->index) { /* returned to the publisher's shard by another one */
        rb_trace_reported(&shard->core, tag, report, events);
        return;
    }
    struct rb_buf *large = export_large(shard, events, NULL);
    struct report_record record = { .head = { .type = RECORD_REPORT, .attached = large != NULL },
                                    .events_len = (uint32_t)events.len,
                                    .report = report,
                                    .tag = *tag };
    uint8_t *at = begin_record(shard, tag->shard, &record.head,
                               sizeof(record) + (large != NULL ? 0 : events.len));
    if (at == NULL) {
        (void)drop_record(shard, large);
        return;
    }
    put_payload(shard, tag->shard, put(at, rb_slice_of(&record, sizeof(record))), events, large);
}

static bool send_frame(void *ctx, uint32_t to, struct rb_slice mark, struct rb_slice body)
{
    struct rb_shard *shard = ctx;
    struct rb_buf *large = export_large(shard, body, NULL);
    struct frame_record record = { .head = { .type = RECORD_FRAME, .attached = large != NULL },
                                   .mark_len = (uint32_t)mark.len,
                                   .body_len = (uint32_t)body.len };
    uint8_t *at = begin_record(shard, to, &record.head,
                               sizeof(record) + mark.len + (large != NULL ? 0 : body.len));
    if (at == NULL) {
        return drop_record(shard, large);
    }
    put_payload(shard, to, put(put(at, rb_slice_of(&record, sizeof(record))), mark), body, large);
    return true;
}

static bool send_hold(void *ctx, uint32_t to, const struct rb_feeder_notice *notice)
{
    struct hold_record record = { .head = { .type = RECORD_HOLD }, .notice = *notice };
    uint8_t *const at = begin_record(ctx, to, &record.head, sizeof(record));
    if (at != NULL) {
        memcpy(at, &record, sizeof(record));
    }
    return at != NULL;
}

/* Waits for room in the middle of applying settings: the other shard runs its turns and takes
 * mail. */
static void wait_for_room(struct rb_shard *shard, uint32_t to)
{
    const struct rb_node_shared *shared = shard->options.shared;
    rb_assert(shared->wake != NULL);
    (void)rb_mail_publish(shared->mail, shard->index, to);
    shared->wake(shared->wake_ctx, to);
    const struct timespec pause = { .tv_nsec = WAIT_NS };
    (void)nanosleep(&pause, NULL);
}

/* Number of blocks that must be free; with fewer, clients that change interest wait. */
static uint32_t interest_room(const struct rb_shard *shard)
{
    uint32_t blocks = shard->options.interest_blocks;
    return RB_MAIL_BLOCKS_MAX - (blocks == 0 ? INTEREST_BLOCKS : blocks);
}

static void send_interest(void *ctx, uint64_t shards, uint32_t account,
                          const struct rb_interest_notice *notice)
{
    struct rb_shard *shard = ctx;
    const struct rb_interest_key *key = &notice->key;
    struct interest_record record = { .head = { .type = RECORD_INTEREST },
                                      .account = account,
                                      .subject_len = (uint32_t)key->subject.len,
                                      .queue_len = (uint32_t)key->queue.len,
                                      .origin_len = (uint16_t)key->origin.len,
                                      .kind = key->kind,
                                      .flags = key->flags,
                                      .dest = notice->dest,
                                      .added = notice->added,
                                      .for_routes = notice->for_routes,
                                      .for_gateways = notice->for_gateways };
    size_t bytes = sizeof(record) + key->queue.len + key->subject.len + key->origin.len;
    shard->noticed |= shards;
    for (; shards != 0; shards &= shards - 1) {
        const uint32_t to = (uint32_t)__builtin_ctzll(shards);
        uint8_t *at = begin_record(shard, to, &record.head, bytes);
        while (at == NULL && shard->applying) { /* invariant 4 of shard.c */
            wait_for_room(shard, to);
            at = begin_record(shard, to, &record.head, bytes);
        }
        /* Invariant 3 of shard.c keeps room; lost interest would lose messages. */
        rb_assert(at != NULL);
        at = put(put(at, rb_slice_of(&record, sizeof(record))), key->queue);
        (void)put(put(at, key->subject), key->origin);
        if (!rb_mail_room(shard->options.shared->mail, shard->index, to, interest_room(shard))) {
            rb_core_hold_interest(&shard->core);
        }
    }
}

void rb_shard_connect_mail(struct rb_shard *shard)
{
    shard->core.shards = (struct rb_core_shards){ .msg = send_msg,
                                                  .interest = send_interest,
                                                  .forward = send_forward,
                                                  .report = send_report,
                                                  .frame = send_frame,
                                                  .hold = send_hold,
                                                  .ctx = shard };
}

/* Reading */

static struct rb_slice take(const uint8_t **at, size_t len)
{
    struct rb_slice taken = rb_slice_of(*at, len);
    *at += len;
    return taken;
}

/* A message with only what its sender's messages have in common. */
static inline struct rb_msg msg_of(const struct rb_shard_sender *sender)
{
    return (struct rb_msg){
        .published_ns = sender->published_ns,
        .import_count = sender->import_count,
        .origin = sender->origin,
        .flags = sender->flags,
        .hop_count = sender->hop_count,
        .passes = sender->passes,
    };
}

static void step_more(struct rb_shard *shard, uint32_t from, const uint8_t *at)
{
    struct more_record record;
    memcpy(&record, at, sizeof(record));
    at += sizeof(record);
    struct rb_msg msg = msg_of(&shard->heard[from]);
    msg.header_len = record.header_len;
    msg.subject = take(&at, record.subject_len);
    msg.reply = take(&at, record.reply_len);
    msg.payload = take(&at, record.payload_len);
    struct rb_account *account = rb_account_get(&shard->core, shard->heard[from].account);
    if (account == NULL) {
        rb_counter_add(&shard->core.stats.mail_dropped, 1);
    } else {
        rb_deliver_mail(account, &msg, NULL, 0);
    }
}

/* `queues`: room for the record's queue groups. */
static void step_msg_with(struct rb_shard *shard, uint32_t from, struct rb_mail_block *block,
                          const uint8_t *at, struct rb_slice *queues)
{
    struct msg_record record;
    struct rb_forward forward;
    memcpy(&record, at, sizeof(record));
    at += sizeof(record);
    if (record.head.type == RECORD_FORWARD) {
        memcpy(&forward, take(&at, FORWARD_BYTES).ptr, FORWARD_BYTES);
        forward.mark = take(&at, record.mark_len);
    }
    const uint8_t *lens = at;
    at += record.queue_count * sizeof(uint16_t);
    for (uint32_t i = 0; i < record.queue_count; i++) {
        uint16_t len;
        memcpy(&len, lens + i * sizeof(len), sizeof(len));
        queues[i] = take(&at, len);
    }
    if (record.head.type == RECORD_MSG) {
        shard->heard[from] = record.sender;
    }
    struct rb_msg msg = msg_of(&record.sender);
    msg.header_len = record.header_len;
    msg.subject = take(&at, record.subject_len);
    msg.reply = take(&at, record.reply_len);
    msg.sender = take(&at, record.sender_len);
    msg.shown = take(&at, record.shown_len);
    if (record.head.attached) {
        msg.buf = rb_mail_detach(block);
        rb_buf_adopt(&shard->core.bufs, msg.buf);
        msg.payload = rb_slice_of(msg.buf->data, msg.buf->len);
    } else {
        msg.payload = take(&at, record.payload_len);
    }
    struct rb_account *account = rb_account_get(&shard->core, record.sender.account);
    if (account == NULL) {
        rb_counter_add(&shard->core.stats.mail_dropped, 1);
    } else if (record.head.type == RECORD_FORWARD) {
        rb_deliver_forwarded(account, &forward, &msg, queues, record.queue_count);
    } else {
        rb_deliver_mail(account, &msg, queues, record.queue_count);
    }
    if (msg.buf != NULL) {
        rb_buf_release(msg.buf);
    }
}

__attribute__((noinline, cold)) static void
step_wide_msg(struct rb_shard *shard, uint32_t from, struct rb_mail_block *block, const uint8_t *at)
{
    struct rb_slice queues[RB_MAIL_QUEUES_MAX];
    step_msg_with(shard, from, block, at, queues);
}

static void step_msg(struct rb_shard *shard, uint32_t from, struct rb_mail_block *block,
                     const uint8_t *at)
{
    struct rb_slice queues[QUEUES_FEW];
    uint16_t queue_count;
    memcpy(&queue_count, at + offsetof(struct msg_record, queue_count), sizeof(queue_count));
    rb_assert(queue_count <= RB_MAIL_QUEUES_MAX);
    if (queue_count > QUEUES_FEW) {
        step_wide_msg(shard, from, block, at);
    } else {
        step_msg_with(shard, from, block, at, queues);
    }
}

static void step_interest(struct rb_shard *shard, const uint8_t *at)
{
    struct interest_record record;
    memcpy(&record, at, sizeof(record));
    at += sizeof(record);
    struct rb_interest_notice notice = { .key = { .kind = record.kind, .flags = record.flags },
                                         .dest = record.dest,
                                         .added = record.added,
                                         .for_routes = record.for_routes,
                                         .for_gateways = record.for_gateways };
    notice.key.queue = take(&at, record.queue_len);
    notice.key.subject = take(&at, record.subject_len);
    notice.key.origin = take(&at, record.origin_len);
    struct rb_account *account = rb_account_get(&shard->core, record.account);
    if (account == NULL) {
        rb_counter_add(&shard->core.stats.mail_dropped, 1);
    } else {
        rb_account_notice(account, &notice);
    }
}

static void step_report(struct rb_shard *shard, struct rb_mail_block *block, const uint8_t *at)
{
    struct report_record record;
    memcpy(&record, at, sizeof(record));
    struct rb_slice events = rb_slice_of(at + sizeof(record), record.events_len);
    struct rb_buf *buf = NULL;
    if (record.head.attached) {
        buf = rb_mail_detach(block);
        rb_buf_adopt(&shard->core.bufs, buf);
        events = rb_slice_of(buf->data, buf->len);
    }
    rb_trace_reported(&shard->core, &record.tag, record.report, events);
    if (buf != NULL) {
        rb_buf_release(buf);
    }
}

static void step_frame(struct rb_shard *shard, struct rb_mail_block *block, const uint8_t *at)
{
    struct frame_record record;
    memcpy(&record, at, sizeof(record));
    at += sizeof(record);
    struct rb_slice mark = take(&at, record.mark_len);
    struct rb_slice body = rb_slice_of(at, record.body_len);
    struct rb_buf *buf = NULL;
    if (record.head.attached) {
        buf = rb_mail_detach(block);
        rb_buf_adopt(&shard->core.bufs, buf);
        body = rb_slice_of(buf->data, buf->len);
    }
    shard->core.cluster.frame(shard->core.cluster.ctx, mark, body);
    if (buf != NULL) {
        rb_buf_release(buf);
    }
}

static void step_hold(struct rb_shard *shard, const uint8_t *at)
{
    struct hold_record record;
    memcpy(&record, at, sizeof(record));
    rb_feeders_notice(&shard->core, &record.notice);
}

/* Carries out one record; returns its length. */
static uint32_t step_record(struct rb_shard *shard, uint32_t from, struct rb_mail_block *block,
                            const uint8_t *at)
{
    struct record_head head;
    memcpy(&head, at, sizeof(head));
    switch (head.type) {
    case RECORD_MORE:
        step_more(shard, from, at);
        break;
    case RECORD_MSG:
    case RECORD_FORWARD:
        step_msg(shard, from, block, at);
        break;
    case RECORD_INTEREST:
        step_interest(shard, at);
        break;
    case RECORD_REPORT:
        step_report(shard, block, at);
        break;
    case RECORD_FRAME:
        step_frame(shard, block, at);
        break;
    case RECORD_HOLD:
        step_hold(shard, at);
        break;
    default:
        rb_unreachable("shards of one program know each other's records");
    }
    return head.bytes;
}

static void wake(struct rb_shard *shard, uint32_t other)
{
    rb_counter_add(&shard->core.stats.mail_wakeups, 1);
    rb_transport_wake(shard->core.transport, other);
}

bool rb_shard_take_mail(struct rb_shard *shard)
{
    struct rb_mail *mail = shard->options.shared->mail;
    /* Later blocks were published after the poll: they may wait for the next turn. */
    struct rb_mail_block *block = rb_mail_take(mail, shard->index);
    const bool worked = block != NULL;
    rb_accounts_begin_turn(&shard->core);
    /* What a message causes must not lie before the cut if the message lies behind it. */
    rb_conn_moves_follow(shard, atomic_load(&shard->options.shared->conn_moves.phase));
    for (struct rb_mail_block *next; block != NULL; block = next) {
        const uint32_t from = shard->core.mail_from = block->from;
        next = block->next;
        shard->core.cut.mail_phase = block->phase;
        rb_counter_add(&shard->core.stats.mail_records, block->record_count);
        for (uint32_t offset = 0; offset < block->len;) {
            rb_steps_take(1);
            offset += step_record(shard, from, block, block->data + offset);
        }
        if (rb_mail_return(mail, block)) {
            wake(shard, from);
        }
    }
    shard->core.mail_from = shard->index;
    shard->core.cut.mail_phase = shard->core.cut.phase;
    return worked;
}

static void publish(struct rb_shard *shard, uint64_t shards)
{
    struct rb_mail *mail = shard->options.shared->mail;
    for (shards &= mail->boxes[shard->index].unpublished; shards != 0; shards &= shards - 1) {
        const uint32_t to = (uint32_t)__builtin_ctzll(shards);
        if (rb_mail_publish(mail, shard->index, to)) {
            wake(shard, to);
        }
    }
}

void rb_shard_publish_mail(struct rb_shard *shard)
{
    rb_accounts_end_turn(&shard->core);
    /* Notices first: a request that a third shard passes to a link must not overtake its inbox. */
    publish(shard, shard->noticed);
    publish(shard, UINT64_MAX);
    shard->noticed = 0;
}

static bool fits_all_mailboxes(struct rb_shard *shard, uint32_t blocks)
{
    for (uint32_t to = 0; to < shard->count; to++) {
        if (to != shard->index &&
            !rb_mail_room(shard->options.shared->mail, shard->index, to, blocks)) {
            return false;
        }
    }
    return true;
}

/* A receiver takes all the mail that is under way before its gate can stop a publisher. So the mail of all shards must fit
 * into free memory, or the receiver would be closed, also if it is a route. */
static uint64_t mail_bytes_max(const struct rb_shard *shard)
{
    if (rb_buffers_are_ample(&shard->core)) {
        return RB_MAIL_BYTES_MAX;
    }
    const uint64_t share = shard->core.budget->spare_bytes / MAIL_PARTS / shard->count;
    return rb_min(rb_max(share, RB_MAIL_BLOCK_BYTES), RB_MAIL_BYTES_MAX);
}

bool rb_shard_look_for_room(struct rb_shard *shard)
{
    shard->options.shared->mail->boxes[shard->index].bytes_max = mail_bytes_max(shard);
    if (shard->core.mail_tight && fits_all_mailboxes(shard, TIGHT_BLOCKS)) {
        shard->core.mail_tight = false;
    }
    shard->core.changes = 0;
    if (shard->core.interest_behind != 0 &&
        fits_all_mailboxes(shard, interest_room(shard) + INTEREST_BLOCKS / 2)) {
        shard->core.interest_behind = 0;
        rb_conn_interest_taken(&shard->core);
    }
    const bool moved = rb_conn_moves_step(shard); /* before a flood takes the room again */
    rb_conn_look_at_gates(&shard->core);
    if (!shard->core.mail_tight && !rb_list_empty(&shard->core.stalled)) {
        rb_conn_resume(&shard->core);
    }
    return moved;
}

bool rb_shard_has_mail_room(struct rb_shard *shard)
{
    const struct rb_core *core = &shard->core;
    return (core->mail_tight && fits_all_mailboxes(shard, TIGHT_BLOCKS)) ||
           (core->interest_behind != 0 &&
            fits_all_mailboxes(shard, interest_room(shard) + INTEREST_BLOCKS / 2));
}
