/* mailbox.h - messages between shards: blocks of records over SPSC rings, one pair of rings per
 * ordered pair of shards (docs/internals/shards.md).
 *
 *   producer: current block --publish--> [mail ring] --> consumer reads records
 *   producer <----------------------- [return ring] <--- consumer gives the block back
 *
 * 1. At most RB_MAIL_BLOCKS_MAX blocks of one pair are out; a producer without a block has no room
 *    and stops reading the sockets that feed it.
 * 2. A record never spans blocks; one larger than a block gets a block of its own size.
 * 3. Blocks belong to the producer; the consumer only reads and returns.
 * 4. Large payloads are not copied into blocks: an exported rb_buf is attached and changes its
 *    owner. RB_MAIL_LARGE_BYTES_MAX of them leave the producer no room either.
 * 5. A consumer takes all its mail in one turn, and a block holds thousands of small records. So a
 *    producer also has no room while RB_MAIL_RECORDS_MAX records wait for the consumer and at least
 *    `record_share` of its own are out. The consumer wakes it when it returns those blocks.
 * 6. A consumer takes the blocks of all producers in the order in which their turns began. What one turn
 *    has caused in a later one, also by way of the network, therefore comes behind that turn's mail.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/spsc.h"
#include "ringbus/bounds.h"
#include "ringbus/buf.h"
#include "ringbus/mem.h"
#include "ringbus/slice.h"

struct rb_mail_block {
    uint32_t cap, len, record_count;
    uint64_t turn_ns; /* when the turn began that wrote the last record */
    uint64_t attached_bytes;
    struct rb_buf *attached, *attached_tail; /* exported blocks that records speak of, in order */
    uint8_t data[];
};

/* A block with this many attached bytes counts as full, so that mail under way stays bounded. */
#define RB_MAIL_ATTACHED_MAX (256 * 1024)

#define RB_MAIL_SPARES 4

struct rb_mail_pair {
    struct rb_spsc mail, back;
    /* producer's: */
    uint64_t attached_bytes; /* of the blocks that are out, and of `current` */
    struct rb_mail_block *current;
    struct rb_mail_block *spare[RB_MAIL_SPARES];
    uint32_t spare_count, out_count;
    uint32_t record_count; /* in `current` and in the blocks that are out */
};

/** One per shard, shared: consumers sleep here, and producers wake them. */
struct rb_mail_bell {
    _Alignas(64) _Atomic uint32_t sleeping;
    _Atomic uint32_t wants_room; /* the shard waits, as a producer, for blocks to be given back */
};

/** One per shard, shared: the records of all blocks that wait for it. */
struct rb_mail_backlog {
    _Alignas(64) _Atomic uint32_t record_count;
};

struct rb_mail {
    struct rb_mail_pair *pairs;       /* [from * count + to] */
    struct rb_mail_bell *bells;       /* [shard] */
    struct rb_mail_backlog *backlogs; /* [shard] */
    uint32_t count;
    uint32_t record_share; /* RB_MAIL_RECORDS_MAX divided by the number of other shards */
};

RB_MUST_CHECK enum rb_err rb_mail_init(struct rb_mail *mail, uint32_t shard_count);
/** Frees every block, also those under way. Call when no shard runs any more. */
void rb_mail_deinit(struct rb_mail *mail);

/**
 * Producer `from`: takes returned blocks back; true when at least `blocks` more may go out to `to`
 * (invariants 1 and 5).
 */
bool rb_mail_room(struct rb_mail *mail, uint32_t from, uint32_t to, uint32_t blocks);
/**
 * Producer: returns room for `len` bytes, to be written at once; the consumer sees them after
 * rb_mail_publish. NULL when memory is refused or four times the agreed number of blocks is out.
 */
uint8_t *rb_mail_record(struct rb_mail *mail, uint32_t from, uint32_t to, uint32_t len,
                        uint64_t turn_ns);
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

/** The blocks that a consumer takes in one turn. */
struct rb_mail_round {
    uint64_t senders;  /* as bits: those with `left` */
    uint64_t until_ns; /* blocks of later turns wait for the next round */
    uint32_t left[RB_SHARDS_MAX];
};
/** Consumer: begins a round with all blocks that are published now. */
void rb_mail_begin_round(struct rb_mail *mail, uint32_t to, struct rb_mail_round *round);
/** Consumer: finds the producer whose block it takes next (invariant 6). False: the round has ended. */
bool rb_mail_next(struct rb_mail *mail, uint32_t to, struct rb_mail_round *round,
                  uint32_t *ret_from);
/** Consumer: next block from `from`, NULL when none. Give it back with rb_mail_return. */
struct rb_mail_block *rb_mail_take(struct rb_mail *mail, uint32_t from, uint32_t to);
/** True when the producer sleeps and waits for room: wake it. */
bool rb_mail_return(struct rb_mail *mail, uint32_t from, uint32_t to, struct rb_mail_block *block);
/**
 * Producer: notes that it waits for blocks. Call before sleeping, then check again with
 * rb_mail_room.
 */
void rb_mail_want_room(struct rb_mail *mail, uint32_t from);
/** Consumer: announces sleep; false (and awake) when mail is there already. */
bool rb_mail_sleep(struct rb_mail *mail, uint32_t self);
void rb_mail_awake(struct rb_mail *mail, uint32_t self);
