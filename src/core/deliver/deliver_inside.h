/* deliver_inside.h - shared by the files of a delivery: deliver.c (chooses receivers),
 * write_msg.c, internal.c. */
#pragma once

#include "core/account/account.h"
#include "core/deliver/deliver.h"

#define REFERENCE_BYTES 16384 /* payloads from here on are referenced, not copied */
#define LINE_SMALL 512
#define RUN_RECEIVERS 3 /* from so many plain receivers on, equal output is made once */
#define RUN_BYTES (128 * 1024)
#define VARIANTS_MAX 4
#define SPECIALS_SMALL 16 /* functions of the server that take one message; more need a block */
#define SUBJECT_MAX 4096

/* The parts of "MSG subject sid reply size\r\n" that all receivers share. */
struct lines {
    struct rb_slice head, tail; /* for receivers with headers, or messages without */
    struct rb_slice plain_tail; /* for receivers without headers: MSG, without the header */
    bool made, hmsg;
    uint8_t *allocated;
    uint8_t small[LINE_SMALL];
};

/* Bytes in a run for one sid and one form of header. */
struct variant {
    const struct rb_sub *sub; /* the subscription with the sid */
    struct rb_buf *buf;
    uint32_t offset, len;
    bool plain;
};

struct delivery {
    struct rb_core *core;
    struct rb_account *account;
    uint32_t special_count, special_cap;
    uint32_t variant_count;
    bool fan_out;
    const struct rb_msg *msg;
    struct lines lines;
    struct rb_buf *shared; /* the payload's block, once referenced */
    uint32_t shared_offset;
    uint64_t out_msgs, out_bytes; /* delivered within `account`, not yet in its counters */
    struct variant variants[VARIANTS_MAX];
    struct rb_sub **specials; /* of specials, or shadows of them */
    struct rb_sub *specials_small[SPECIALS_SMALL];
};

static inline void begin_delivery(struct delivery *d, struct rb_account *account,
                                  const struct rb_msg *msg, const struct rb_match *match)
{
    d->core = account->core;
    d->account = account;
    d->special_count = 0;
    d->special_cap = SPECIALS_SMALL;
    d->specials = d->specials_small;
    d->msg = msg;
    d->shared = NULL;
    d->shared_offset = 0;
    d->out_msgs = 0;
    d->out_bytes = 0;
    d->variant_count = 0;
    d->fan_out = match != NULL && match->plain_count >= RUN_RECEIVERS;
    d->lines.made = false;
    d->lines.allocated = NULL;
}

static inline struct rb_sub *sub_of(struct rb_sub_ref *ref)
{
    return RB_CONTAINER(ref, struct rb_sub, ref);
}

void rb_delivery_end_message(struct delivery *d);
/** Invariants 5 and 7. */
bool rb_delivery_run_specials(struct delivery *d);
/**
 * Counts a large payload. Returns a block that refers to it where it was received, and that other
 * shards can share; NULL: it lies elsewhere, or memory is refused.
 */
struct rb_buf *rb_delivery_keep_input(struct rb_core *core, struct rb_slice payload);
/** Puts the payload into a counted block that receivers can refer to. */
bool rb_delivery_share_payload(struct delivery *d);
void rb_delivery_note_special(struct delivery *d, struct rb_sub *sub);
/**
 * Writes the message for the subscription's client. False: the connection ends for want of memory.
 */
bool rb_delivery_write_to(struct delivery *d, struct rb_sub *sub);
