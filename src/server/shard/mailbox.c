/* mailbox.c - see mailbox.h.
 *
 * The sleep protocol (as in a futex): a consumer says that it sleeps, then checks its inbox once more;
 * a producer pushes, then checks whether the consumer sleeps. All four are sequentially consistent
 * accesses, so one of the two sees the other.
 */
#include "server/shard/mailbox.h"

#include <stdlib.h>

#include "ringbus/check.h"

#define OUT_MAX (4 * RB_MAIL_BLOCKS_MAX)
#define SPARES 4 /* beside one for each consumer */

enum rb_err rb_mail_init(struct rb_mail *mail, uint32_t shard_count)
{
    rb_assert(shard_count > 0);
    mail->count = shard_count;
    mail->record_share = RB_MAIL_RECORDS_MAX / (shard_count > 1 ? shard_count - 1 : 1);
    mail->boxes = aligned_alloc(64, shard_count * sizeof(*mail->boxes));
    if (mail->boxes == NULL) {
        return RB_ERR_MEMORY;
    }
    memset(mail->boxes, 0, shard_count * sizeof(*mail->boxes));
    for (uint32_t i = 0; i < shard_count; i++) {
        mail->boxes[i].bytes_max = RB_MAIL_BYTES_MAX;
    }
    return RB_OK;
}

struct rb_buf *rb_mail_detach(struct rb_mail_block *block)
{
    struct rb_buf *buf = block->attached;
    if (buf != NULL) {
        block->attached = buf->next;
        buf->next = NULL;
    }
    return buf;
}

static void free_blocks(struct rb_mail_block *block)
{
    for (struct rb_mail_block *next; block != NULL; block = next) {
        next = block->next;
        for (struct rb_buf *buf; (buf = rb_mail_detach(block)) != NULL;) {
            rb_buf_free_exported(buf);
        }
        free(block);
    }
}

void rb_mail_deinit(struct rb_mail *mail)
{
    for (uint32_t i = 0; i < mail->count; i++) {
        struct rb_mail_box *box = &mail->boxes[i];
        free_blocks(atomic_load(&box->inbox));
        free_blocks(atomic_load(&box->returns));
        free_blocks(box->spares);
        for (uint32_t to = 0; to < mail->count; to++) {
            free_blocks(box->pairs[to].current);
        }
    }
    free(mail->boxes);
}

static void push(_Atomic(struct rb_mail_block *) *list, struct rb_mail_block *block)
{
    block->next = atomic_load_explicit(list, memory_order_relaxed);
    while (!atomic_compare_exchange_weak(list, &block->next, block)) {
    }
}

static struct rb_mail_block *take_all(_Atomic(struct rb_mail_block *) *list)
{
    return atomic_load(list) == NULL ? NULL : atomic_exchange(list, NULL);
}

static void collect(const struct rb_mail *mail, struct rb_mail_box *box)
{
    for (struct rb_mail_block *block = take_all(&box->returns), *next; block != NULL;
         block = next) {
        struct rb_mail_pair *pair = &box->pairs[block->to];
        next = block->next;
        rb_assert(pair->out_count > 0);
        pair->out_count--;
        pair->record_count -= block->record_count;
        pair->bytes -= block->len + block->attached_bytes;
        if (block->cap == RB_MAIL_BLOCK_BYTES && box->spare_count < SPARES + mail->count - 1) {
            block->next = box->spares;
            box->spares = block;
            box->spare_count++;
        } else {
            free(block);
        }
    }
}

void rb_mail_trim(struct rb_mail *mail, uint32_t self)
{
    struct rb_mail_box *const box = &mail->boxes[self];
    collect(mail, box);
    free_blocks(box->spares);
    box->spares = NULL;
    box->spare_count = 0;
}

static inline bool has_room(struct rb_mail *mail, const struct rb_mail_box *box, uint32_t to,
                            uint32_t blocks)
{
    const struct rb_mail_pair *const pair = &box->pairs[to];
    return pair->out_count + blocks <= RB_MAIL_BLOCKS_MAX && pair->bytes < box->bytes_max &&
           (pair->record_count < mail->record_share ||
            atomic_load(&mail->boxes[to].record_count) < RB_MAIL_RECORDS_MAX);
}

bool rb_mail_room(struct rb_mail *mail, uint32_t from, uint32_t to, uint32_t blocks)
{
    struct rb_mail_box *box = &mail->boxes[from];
    if (has_room(mail, box, to, blocks)) {
        return true;
    }
    collect(mail, box);
    return has_room(mail, box, to, blocks);
}

static void hand_over(struct rb_mail_pair *pair, struct rb_mail_box *consumer)
{
    if (pair->current != NULL) {
        /* Before the consumer can subtract. */
        atomic_fetch_add(&consumer->record_count, pair->current->record_count);
        push(&consumer->inbox, pair->current);
        pair->out_count++;
        pair->current = NULL;
    }
}

/* Makes a new block the current one. NULL: as rb_mail_record. */
static struct rb_mail_block *begin_block(struct rb_mail *mail, uint32_t from, uint32_t to,
                                         uint32_t len)
{
    struct rb_mail_box *box = &mail->boxes[from];
    const uint32_t cap = len > RB_MAIL_BLOCK_BYTES ? len : RB_MAIL_BLOCK_BYTES;
    hand_over(&box->pairs[to], &mail->boxes[to]);
    collect(mail, box);
    if (box->pairs[to].out_count >= OUT_MAX) {
        return NULL;
    }
    struct rb_mail_block *block = cap == RB_MAIL_BLOCK_BYTES ? box->spares : NULL;
    if (block != NULL) {
        box->spares = block->next;
        box->spare_count--;
    } else if ((block = malloc(sizeof(*block) + cap)) == NULL) {
        return NULL;
    }
    *block = (struct rb_mail_block){
        .cap = cap, .from = (uint16_t)from, .to = (uint16_t)to, .phase = box->phase
    };
    box->pairs[to].current = block;
    box->unpublished |= UINT64_C(1) << to;
    return block;
}

uint8_t *rb_mail_record(struct rb_mail *mail, uint32_t from, uint32_t to, uint32_t len)
{
    struct rb_mail_pair *pair = &mail->boxes[from].pairs[to];
    struct rb_mail_block *block = pair->current;
    if (block == NULL || block->cap - block->len < len ||
        block->attached_bytes >= RB_MAIL_ATTACHED_MAX) {
        block = begin_block(mail, from, to, len);
        if (block == NULL) {
            return NULL;
        }
    }
    uint8_t *out = block->data + block->len;
    block->len += len;
    block->record_count++;
    pair->bytes += len;
    pair->record_count++;
    return out;
}

void rb_mail_attach(struct rb_mail *mail, uint32_t from, uint32_t to, struct rb_buf *buf)
{
    struct rb_mail_pair *pair = &mail->boxes[from].pairs[to];
    struct rb_mail_block *block = pair->current;
    buf->next = NULL;
    if (block->attached == NULL) {
        block->attached = buf;
    } else {
        block->attached_tail->next = buf;
    }
    block->attached_tail = buf;
    block->attached_bytes += buf->cap;
    pair->bytes += buf->cap;
}

/* True when the shard slept; for all other producers it is awake from here on. */
static bool ring_bell(struct rb_mail_box *box)
{
    return atomic_load(&box->sleeping) != 0 && atomic_exchange(&box->sleeping, 0) != 0;
}

bool rb_mail_publish(struct rb_mail *mail, uint32_t from, uint32_t to)
{
    hand_over(&mail->boxes[from].pairs[to], &mail->boxes[to]);
    mail->boxes[from].unpublished &= ~(UINT64_C(1) << to);
    return ring_bell(&mail->boxes[to]);
}

struct rb_mail_block *rb_mail_take(struct rb_mail *mail, uint32_t to)
{
    struct rb_mail_block *oldest = NULL;
    for (struct rb_mail_block *block = take_all(&mail->boxes[to].inbox), *next; block != NULL;
         block = next) {
        next = block->next;
        block->next = oldest;
        oldest = block;
    }
    return oldest;
}

bool rb_mail_return(struct rb_mail *mail, struct rb_mail_block *block)
{
    struct rb_mail_box *producer = &mail->boxes[block->from];
    rb_assert(block->attached == NULL);
    atomic_fetch_sub(&mail->boxes[block->to].record_count, block->record_count);
    push(&producer->returns, block);
    return atomic_load(&producer->wants_room) != 0 && ring_bell(producer);
}

void rb_mail_want_room(struct rb_mail *mail, uint32_t from)
{
    atomic_store(&mail->boxes[from].wants_room, 1);
}

bool rb_mail_sleep(struct rb_mail *mail, uint32_t self)
{
    atomic_store(&mail->boxes[self].sleeping, 1);
    if (atomic_load(&mail->boxes[self].inbox) != NULL) {
        rb_mail_awake(mail, self);
        return false;
    }
    return true;
}

void rb_mail_awake(struct rb_mail *mail, uint32_t self)
{
    atomic_store(&mail->boxes[self].sleeping, 0); /* before its next loads: rb_mail_is_idle */
    atomic_store_explicit(&mail->boxes[self].wants_room, 0, memory_order_relaxed);
}

bool rb_mail_is_idle(const struct rb_mail *mail, uint32_t shard)
{
    return atomic_load(&mail->boxes[shard].inbox) == NULL &&
           atomic_load(&mail->boxes[shard].sleeping) != 0;
}
