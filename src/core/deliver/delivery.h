/* delivery.h - one message while it is given to its receivers on a shard: what the write_msg of a
 * connection's kind may use. */
#pragma once

#include "core/conn/conn.h"

#define RB_REFERENCE_BYTES 16384 /* payloads from here on are referenced, not copied */
#define RB_DELIVERY_LINE_SMALL 512
#define RB_DELIVERY_VARIANTS_MAX 4
#define RB_DELIVERY_INTERNALS_SMALL                                                                \
    16 /* functions of the server that take one message; more need a block */

/** The parts of "MSG subject sid reply size\r\n" that all receivers share. */
struct rb_msg_lines {
    struct rb_slice head, tail; /* for receivers with headers, or messages without */
    struct rb_slice plain_tail; /* for receivers without headers: MSG, without the header */
    bool made, hmsg;
    struct rb_buf *large; /* instead of `small`; NULL: none */
    uint8_t small[RB_DELIVERY_LINE_SMALL];
};

/** Bytes in a shared block for one sid and one form of header. */
struct rb_msg_variant {
    const struct rb_sub *sub; /* the subscription with the sid */
    struct rb_buf *buf;
    uint32_t offset, len;
    bool plain;
};

struct rb_delivery {
    struct rb_core *core;
    struct rb_account *account;
    uint32_t internal_count, internal_cap;
    uint32_t variant_count;
    bool fan_out;
    const struct rb_msg *msg;
    struct rb_way *way;  /* NULL: it stays within the cluster */
    uint64_t peers;      /* that may get it */
    uint64_t leaf_peers; /* of those, with leaf nodes that want it */
    struct rb_msg_lines lines;
    struct rb_buf *shared; /* the payload's block, once referenced */
    uint32_t shared_offset;
    uint64_t out_msgs, out_bytes; /* delivered within `account`, not yet in its counters */
    struct rb_msg_variant variants[RB_DELIVERY_VARIANTS_MAX];
    struct rb_sub **internals; /* of internal subscriptions, or shadows of them */
    struct rb_sub *internals_small[RB_DELIVERY_INTERNALS_SMALL];
    struct rb_msg flagged; /* `msg`, where the delivery has added flags */
};

/** Puts the payload into a counted block that receivers can refer to: `shared`. False: no memory. */
bool rb_delivery_share_payload(struct rb_delivery *d);
/** Adds deliveries to clients to the counters of shard and account. */
void rb_delivery_count_out(struct rb_core *core, struct rb_account *account, uint64_t msgs,
                           uint64_t bytes);
