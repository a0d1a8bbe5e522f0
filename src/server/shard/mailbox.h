/* mailbox.h - messages between shards: blocks of records, in one list for each receiver
 * (docs/internals/shards.md).
 *
 *   producer: current block --publish--> [the consumer's inbox] --> consumer reads records
 *   producer <------------------------ [the producer's returns] <-- consumer gives the block back
 *
 * 1. At most RB_MAIL_BLOCKS_MAX blocks of one pair are out; a producer without a block has no room
 *    and stops reading the sockets that feed it.
 * 2. A record never spans blocks; one larger than a block gets a block of its own size.
 * 3. Blocks belong to the producer; the consumer only reads and returns.
 * 4. Large payloads are not copied into blocks: an exported rb_buf is attached and changes its
 *    owner. A producer also has no room while records and attached payloads of its `bytes_max` are out.
 * 5. A consumer takes all its mail in one turn, and a block holds thousands of small records. So a
 *    producer also has no room while RB_MAIL_RECORDS_MAX records wait for the consumer and at least
 *    `record_share` of its own are out. The consumer wakes it when it returns those blocks.
 * 6. A consumer takes the blocks of all producers in the order in which they were published. What a
 *    turn causes by way of the network therefore comes behind that turn's mail.
 * 7. No call looks at shards that it has nothing to do with.
 */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

#include "ringbus/bounds.h"
#include "ringbus/buf.h"
#include "ringbus/mem.h"
#include "ringbus/slice.h"

struct rb_mail_block {
    struct rb_mail_block *next;
    uint32_t cap, len, record_count;
    uint16_t from, to;
    uint64_t phase; /* of the producer, when it wrote the records (core/cut.h) */
    uint64_t attached_bytes;
    struct rb_buf *attached, *attached_tail; /* exported blocks that records speak of, in order */
    uint8_t data[];
};

/* A block with this many attached bytes counts as full, so that mail under way stays bounded. */
#define RB_MAIL_ATTACHED_MAX (256 * 1024)

/** What a producer has sent to one consumer. */
struct rb_mail_pair {
    struct rb_mail_block *current;
    uint64_t bytes;        /* in and attached to the blocks that are out, and `current` */
    uint32_t record_count; /* likewise */
    uint32_t out_count;
};

/** One per shard. Both lists have the newest block first. */
struct rb_mail_box {
    _Alignas(64) _Atomic(struct rb_mail_block *) inbox;
    _Atomic uint32_t record_count; /* of all blocks that wait for the shard */
    _Atomic uint32_t sleeping;
    _Alignas(64) _Atomic(struct rb_mail_block *) returns;
    _Atomic uint32_t wants_room; /* the shard waits, as a producer, for blocks to be given back */
    /* The shard's own: */
    _Alignas(64) uint64_t unpublished; /* consumers that have got records since the last publish */
    uint64_t phase;                    /* for new blocks */
    uint64_t bytes_max;                /* to each consumer; RB_MAIL_BYTES_MAX at first */
    struct rb_mail_block *spares;
    uint32_t spare_count;
    struct rb_mail_pair pairs[RB_SHARDS_MAX];
};

struct rb_mail {
    struct rb_mail_box *boxes;
    uint32_t count;
    uint32_t record_share; /* RB_MAIL_RECORDS_MAX divided by the number of other shards */
};

[[nodiscard]] enum rb_err rb_mail_init(struct rb_mail *mail, uint32_t shard_count);
/** Frees every block, also those under way. Call when no shard runs any more. */
void rb_mail_deinit(struct rb_mail *mail);
/** Frees the blocks that shard `self` keeps for reuse. Thread: that shard's. */
void rb_mail_trim(struct rb_mail *mail, uint32_t self);

/**
 * Producer `from`: takes returned blocks back; true when at least `blocks` more may go out to `to`
 * (invariants 1 and 5).
 */
bool rb_mail_room(struct rb_mail *mail, uint32_t from, uint32_t to, uint32_t blocks);
/**
 * Producer: returns room for `len` bytes, to be written at once; the consumer sees them after
 * rb_mail_publish. NULL when memory is refused or four times the agreed number of blocks is out.
 */
uint8_t *rb_mail_record(struct rb_mail *mail, uint32_t from, uint32_t to, uint32_t len);
/**
 * Producer: `buf` (exported) goes with the record just made; the consumer or the mail owns it now.
 */
void rb_mail_attach(struct rb_mail *mail, uint32_t from, uint32_t to, struct rb_buf *buf);
/** Consumer: the next attached block, exported; NULL when there is none. */
struct rb_buf *rb_mail_detach(struct rb_mail_block *block);
/**
 * Producer, end of turn: passes the current block on. True when the consumer slept and must be
 * woken.
 */
bool rb_mail_publish(struct rb_mail *mail, uint32_t from, uint32_t to);

/**
 * Consumer: takes all blocks that are published now, and returns the oldest; NULL: there is none. They
 * are linked by `next`, which rb_mail_return changes.
 */
struct rb_mail_block *rb_mail_take(struct rb_mail *mail, uint32_t to);
/** Gives a block back. True when the producer sleeps and waits for room: wake it. */
bool rb_mail_return(struct rb_mail *mail, struct rb_mail_block *block);
/**
 * Producer: notes that it waits for blocks. Call before sleeping, then check again with
 * rb_mail_room.
 */
void rb_mail_want_room(struct rb_mail *mail, uint32_t from);
/** Consumer: announces sleep; false (and awake) when mail is there already. */
bool rb_mail_sleep(struct rb_mail *mail, uint32_t self);
void rb_mail_awake(struct rb_mail *mail, uint32_t self);
/** Any thread. True: the shard sleeps and has no mail, and will see what the caller has stored before. */
bool rb_mail_is_idle(const struct rb_mail *mail, uint32_t shard);
