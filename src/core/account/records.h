/* records.h - the accounts of a node: one counted record for each name, shared by all shards.
 *
 *   no count, or never used --a name needs an id--> counted --the last count goes--> no count
 *
 * 1. The configuration in force holds a count, and so does each shard's part of the account.
 * 2. A record without a count keeps its name and id until another name needs its slot.
 * 3. An id is a slot and the slot's generation. So an id that is still in some mail or list finds
 *    nothing when its slot has gone to another account.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "auth/policy.h"
#include "base/map.h"
#include "core/throttled_users.h"
#include "core/token_buckets.h"
#include "core/sublist/interest.h"

#define RB_ACCOUNTS_MAX 65536 /* at one time; beyond it a configuration is refused */
#define RB_ACCOUNT_BLOCK 256
#define RB_ACCOUNT_NONE UINT32_MAX

struct rb_account_record {
    _Atomic uint64_t state; /* the id, and in the lower half the count */
    struct rb_slice name;   /* allocated; constant while there is a count */
    _Atomic int64_t conns, subs, leafnodes;
    /** Connections on other servers, the number of servers with some, and leaf nodes there. */
    _Atomic int64_t far_conns, far_servers, far_leafnodes;
    /** Not 0 once a shard looks for expired MQTT sessions; the last reload that one has seen to. */
    _Atomic uint64_t mqtt_sweep_ns, mqtt_round;
    _Atomic bool changed; /* shard 0 was asked to tell other servers of `conns` */
    /** Parts of the shards; they belong to the slot, so the list only grows (rb_account_sum). */
    _Atomic(struct rb_account *) parts;
    struct rb_interest_table interest; /* empty without a count */
};

/** All calls: any thread. */
struct rb_account_table {
    /** Records by slot; a block is never taken away while the node runs. */
    _Atomic(struct rb_account_record *) blocks[RB_ACCOUNTS_MAX / RB_ACCOUNT_BLOCK];
    _Atomic bool has_free; /* a record may have no count */
    pthread_mutex_t lock;  /* for the rest, and for giving a slot to a name */
    struct rb_budget budget;
    struct rb_map names;
    _Atomic uint32_t slot_count;
    uint32_t search_at;
    struct rb_bindings *bindings; /* bindings.h; holds a count */
    _Atomic uint32_t binding_changes;
    _Atomic bool own_jetstream;
    struct rb_token_bucket_table buckets;      /* of accounts and their users; has its own lock */
    struct rb_throttled_users throttled_users; /* likewise */
    /* Of all accounts' interest, without the lock: */
    struct rb_interest_common interest;
    _Atomic bool beyond_cluster; /* as in each core, from its next turn on */
    /** Until when each destination's part in RB_REFUSING_QUEUE counts: one that hangs never ends it. */
    _Atomic uint64_t refuses_until_ns[RB_DESTS_MAX];
    _Atomic bool leaves; /* this server gives its leads away because it is about to stop */
    _Atomic bool
        unmarked_repeats; /* a peer since the start does not mark them (deliver/repeats.h) */
    /** conn/watermark.h. A time of 0 is none. */
    struct rb_shard_watermark {
        uint8_t apart[64]; /* each turn writes `turn_ns` */
        _Atomic uint64_t turn_ns, links_ns, hurried_ns;
        _Atomic uint64_t diverting_ns, wanted_ns; /* of the links that divert */
        _Atomic bool has_other_links;
    } watermarks[RB_SHARDS_MAX];
};

/** The index of an account in tables. */
static inline uint32_t rb_account_slot(uint32_t id)
{
    return id % RB_ACCOUNTS_MAX;
}

void rb_account_table_init(struct rb_account_table *table);
void rb_account_table_deinit(struct rb_account_table *table);
/**
 * Takes a count on the record of `name`, and adds one if there is none.
 * Errors: RB_ERR_FULL when that needs a new slot and `slots_max` are in use; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_account_table_add(struct rb_account_table *table, struct rb_slice name,
                                               uint32_t slots_max, uint32_t *ret_id);
/** Takes no count. NULL: the slot was never used, nor any later one. */
struct rb_account_record *rb_account_table_at(struct rb_account_table *table, uint32_t slot);
/** Takes a count by id. NULL: no account has that id. */
struct rb_account_record *rb_account_table_hold(struct rb_account_table *table, uint32_t id);
void rb_account_table_release(struct rb_account_table *table, uint32_t id);
/** Adds all accounts of a policy that no shard has seen yet, or none, and sets their ids. Errors as above. */
[[nodiscard]] enum rb_err rb_account_table_add_all(struct rb_account_table *table,
                                                   const struct rb_policy *policy);
void rb_account_table_release_all(struct rb_account_table *table, const struct rb_policy *policy);
