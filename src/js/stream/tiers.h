/* tiers.h - which of an account's limits hold for a stream.
 *
 * An account has one set of limits, against which each replica's bytes count. Or it has a set for each
 * number of replicas, a tier, against which a stream's bytes count once. Usage is always kept by tier,
 * and times the replicas, since a new JWT may switch between the two.
 */
#pragma once

#include "js/js.h"

static inline uint32_t rb_js_tier(int64_t replicas)
{
    return replicas <= 1 ? 0 : replicas >= RB_JS_TIERS ? RB_JS_TIERS - 1 : (uint32_t)replicas - 1;
}

/** False: the account may have no streams with so many replicas. Their limits are all 0. */
static inline bool rb_js_has_limits(const struct rb_js_account *account, int64_t replicas)
{
    return account->tiers == NULL || (account->limits.tier_mask >> rb_js_tier(replicas) & 1) != 0;
}

static inline const struct rb_js_limits *rb_js_limits_of(const struct rb_js_account *account,
                                                         int64_t replicas)
{
    return account->tiers == NULL ? &account->limits : &account->tiers[rb_js_tier(replicas)];
}

/** True if streams of these tiers count against the same limits. */
static inline bool rb_js_tiers_share(const struct rb_js_account *account, uint32_t tier,
                                     uint32_t other)
{
    return account->tiers == NULL || tier == other;
}

/** The limit for bytes times replicas; -1: none. */
static inline int64_t rb_js_bytes_limit(const struct rb_js_account *account, int64_t replicas,
                                        bool memory)
{
    const struct rb_js_limits *limits = rb_js_limits_of(account, replicas);
    int64_t limit = memory ? limits->max_memory : limits->max_storage;
    if (limit < 0 || account->tiers == NULL) {
        return limit;
    }
    return limit > INT64_MAX / RB_JS_TIERS ? INT64_MAX : limit * (rb_js_tier(replicas) + 1);
}

/** The bytes that count against that limit. */
static inline int64_t rb_js_bytes_used(const struct rb_js_account *account, int64_t replicas,
                                       bool memory)
{
    int64_t bytes = 0;
    for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
        if (rb_js_tiers_share(account, tier, rb_js_tier(replicas))) {
            bytes += atomic_load_explicit(&account->ledger->replicated_bytes[tier][memory],
                                          memory_order_relaxed);
        }
    }
    return bytes;
}
