/* token_buckets.h - the token buckets of publish rate limits, which all shards share.
 *
 * 1. A bucket is one number: the time at which it is full again. A payment moves that time on by its
 *    cost, with one compare-and-swap. Source: the generic cell rate algorithm, ITU-T I.371.
 * 2. A payment never fails. It returns when the payer may go on, so payers wait in the order of their
 *    payments, on whatever shard they are.
 * 3. The table keeps an owner's buckets while a connection holds them, and after that until they are
 *    full: a new login does not refill them. Beyond RB_BUCKETS_IDLE_MAX such owners it forgets one.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "auth/rates.h"
#include "base/list.h"
#include "base/map.h"

#define RB_TOKEN_BUCKET_BURST_NS UINT64_C(1000000000)
#define RB_BUCKETS_IDLE_MAX 16384u

/** Zeroed: full. All calls: any thread. */
struct rb_token_bucket {
    _Atomic uint64_t full_ns;
    _Atomic uint64_t rate;          /* of the last rb_token_bucket_set_rate() */
    _Atomic uint32_t waiting_count; /* connections that take turns */
};

struct rb_payment {
    uint64_t ready_ns; /* the payer may go on from then */
    uint64_t paid_ns;
};

/** Returns the time in which `rate`, which is not 0, permits `amount`. */
static inline uint64_t rb_token_bucket_cost_ns(uint64_t rate, uint32_t amount)
{
    return amount * UINT64_C(1000000000) / rate;
}

/**
 * Pays `cost_ns`; if the payer has to wait, at least `turn_ns`. A cost above the burst waits for a
 * full bucket, and leaves a debt.
 */
struct rb_payment rb_token_bucket_pay(struct rb_token_bucket *bucket, uint64_t now_ns,
                                      uint64_t cost_ns, uint64_t turn_ns);
/** Pays `cost_ns` only if the payer need not wait, and returns whether it has. */
bool rb_token_bucket_try_pay(struct rb_token_bucket *bucket, uint64_t now_ns, uint64_t cost_ns);
void rb_token_bucket_refund(struct rb_token_bucket *bucket, uint64_t unused_ns);
/** A higher rate than the last one shortens the debt in proportion, and does not refill the bucket. */
void rb_token_bucket_set_rate(struct rb_token_bucket *bucket, uint64_t now_ns, uint64_t rate);

/** An account, or one of its users. */
struct rb_token_bucket_owner {
    uint32_t account; /* id */
    bool is_user;
    struct rb_slice name; /* of a user */
};

/** The buckets of one owner. */
struct rb_token_buckets {
    struct rb_token_bucket of[RB_RATE_UNITS];
    _Atomic uint32_t closed_count; /* of a user: invariant 7 of conn/throttle.h */
    /* The table's, under its lock: */
    struct rb_token_bucket_owner owner;
    struct rb_list idle_link;
    uint32_t hold_count;
    uint8_t name[];
};

/** All calls: any thread. They take the lock, so they are for logins and reloads only. */
struct rb_token_bucket_table {
    pthread_mutex_t lock;
    struct rb_budget budget;
    struct rb_map owners;
    struct rb_list idle; /* struct rb_token_buckets that nobody holds */
    uint32_t idle_count;
};

void rb_token_bucket_table_init(struct rb_token_bucket_table *table);
/** Nobody holds buckets any more. */
void rb_token_bucket_table_deinit(struct rb_token_bucket_table *table);
/** Takes a count on the buckets of `owner`. NULL: memory is refused. */
[[nodiscard]] struct rb_token_buckets *
rb_token_buckets_acquire(struct rb_token_bucket_table *table,
                         const struct rb_token_bucket_owner *owner);
/** `buckets` may be NULL. Also frees some idle buckets that are full. */
void rb_token_buckets_release(struct rb_token_bucket_table *table, struct rb_token_buckets *buckets,
                              uint64_t now_ns);
