/* account.h - one shard's part of an account: its subscriptions, its imports and exports
 * (docs/internals/connections.md). */
#pragma once

#include <stdint.h>

#include "base/map.h"
#include "core/account/records.h"
#include "core/account/sub.h"
#include "core/core.h"
#include "core/rate_limit.h"
#include "ringbus/check.h"

/** A stream that this account imports. */
struct rb_stream_import {
    uint32_t from;             /* account id */
    struct rb_slice local;     /* pattern in this account; in the account's arena, as all below */
    struct rb_slice subject;   /* pattern in the exporting account */
    bool fixed;                /* one subject, which is shown as `local`, wildcards and all */
    struct rb_transform *into; /* else: exporter's subject -> local; NULL: the same */
    struct rb_transform *back; /* and local pattern -> exporter's; NULL: the same */
    bool allow_trace;
};

/** A service that this account imports: an internal subscription in its sublist. */
struct rb_service_import {
    struct rb_internal_sub internal; /* local */
    uint32_t to;                     /* account id */
    bool fixed;                      /* every request goes to the one subject of `policy` */
    struct rb_transform *into;       /* else: local subject -> exporter's; NULL: the same */
    uint32_t round;                  /* in force if this is the account's import_round */
    const struct rb_import *policy;
    const struct rb_export *exported; /* NULL: the exporter's default */
};

/** An account's imports, with all that they point to except the policy. */
struct rb_imports {
    struct rb_arena *arena;
    struct rb_stream_import *streams;
    struct rb_service_import *services;
    uint32_t stream_count, service_count;
};

struct rb_account {
    struct rb_core *core;
    uint32_t id;          /* RB_ACCOUNT_NONE: the part is free */
    struct rb_slice name; /* the record's; empty while the part is free */
    uint32_t name_hash; /* spreads accounts over the routes to a peer (cluster/route/messages.c) */
    /** Lies in `source`; NULL: not in the configuration. */
    const struct rb_policy_account *policy;
    const struct rb_policy *source,
        *old_source; /* hold counts; the old one while `stale` or `settling` */
    uint32_t hold_count;
    bool pinned; /* never freed: it has had a route of its own, which other servers remember */
    bool names_publishers; /* of `policy` (core/deliver/publisher.h) */
    void *services;        /* of the core's owner, between hooks.serve_account and account_down */
    struct rb_sublist *sublist;             /* made on first use; NULL: not yet */
    struct rb_leaf_interest *leaf_interest; /* the same */
    /** The same. Of other clusters: number n stands as peer n (core/sublist/dests.h). */
    struct rb_sublist *gateway_interest;
    struct rb_account_copy *copy; /* of the interest table (share.h); NULL: none */
    struct rb_list conns;         /* clients and leaf nodes */
    struct rb_imports imports;
    uint32_t import_round;
    uint32_t settled_count;         /* policies whose imports and mappings it has got */
    struct rb_mappings *mappings;   /* NULL: none */
    struct rb_perms *default_perms; /* of its JWT, with a count; NULL: not compiled yet */
    /** "_R_.<shard>.>", once this shard called a service of the account. */
    struct rb_internal_sub *responses;
    /** See rb_conn_count_js_request(). */
    uint32_t js_turn, js_request_count;
    uint64_t awaited_bytes; /* of its unanswered requests through imports */
    const struct rb_passage
        *passage; /* innermost request under way through an export (service.c) */
    uint32_t watch_count;
    bool took_peers; /* this shard has put interest of peers into the table */
    bool stale;      /* `policy` is new, imports and mappings are still those of the one before */
    bool up;         /* hooks.account_up was called */
    bool wanted;     /* hooks.want_account was told that the store or another server knows it */
    bool resolved;   /* logins need not ask for its JWT */
    struct rb_settling *settling; /* NULL: imports and mappings are not being changed */
    struct rb_map shadows;        /* of this account's subscriptions, by their address */
    struct rb_map old_shadows;    /* the same, of the imports that `settling` replaces */
    struct rb_list importers;     /* struct rb_importer */
    struct rb_account_record *record;
    struct rb_account *next_part; /* the same account on another shard; set before it is seen */
    uint32_t counted_id;          /* whose counters these are */
    /* Single writer; any thread may read. */
    struct rb_counter conn_count, sub_count, in_msgs, in_bytes, out_msgs, out_bytes, slow_consumers;
    struct rb_traffic routes, leafs, gateways;      /* parts of the above */
    struct rb_counter throttled_ns[RB_RATE_LIMITS]; /* waits of its connections that have ended */
};

/**
 * Returns the account with that id on this shard, made when needed. NULL: memory refused, or the
 * node does not know the id.
 */
struct rb_account *rb_account_get(struct rb_core *core, uint32_t id);
/**
 * The same by name, also for an account that no configuration has: other servers or the store know it.
 * In operator mode it asks for that account's JWT. Takes the node's lock. NULL: as rb_account_table_add().
 */
struct rb_account *rb_account_named(struct rb_core *core, struct rb_slice name, uint32_t slots_max);
/** Sums of the counters that an account's parts on all shards keep. */
struct rb_account_sum {
    uint64_t subs, in_msgs, in_bytes, out_msgs, out_bytes, slow_consumers;
    struct rb_traffic_sum {
        uint64_t in_msgs, in_bytes, out_msgs, out_bytes;
    } routes, leafs, gateways; /* parts of the above */
};
void rb_traffic_add(struct rb_traffic_sum *sum, const struct rb_traffic *traffic);
/** Thread: any shard's, while no shard has ended. */
void rb_account_sum(const struct rb_account_record *record, struct rb_account_sum *ret_sum);
/** Returns the rest of the account's JWT; NULL: it has none. */
static inline const struct rb_jwt_account *rb_account_claims(const struct rb_account *account)
{
    return account->policy == NULL ? NULL : account->policy->claims;
}
/**
 * Gives it the services that every account has. One with a JWT has them only while a connection of this
 * shard or an importer can call them: they are most of its memory here. Call after such a change.
 */
void rb_account_serve(struct rb_account *account);
/** Returns its name for people: that of its JWT, if it has one. */
struct rb_slice rb_account_label(const struct rb_account *account);
/** Finds an account of the configuration; NULL: there is none of that name. */
struct rb_account *rb_account_find(struct rb_core *core, struct rb_slice name);
/** Returns the account at `index` of the core's policy. NULL: memory refused. */
struct rb_account *rb_account_of_policy(struct rb_core *core, uint32_t index);
/** The system account, or NULL. */
struct rb_account *rb_account_system(struct rb_core *core);
bool rb_account_is_system(const struct rb_account *account);
/**
 * Adds or changes one account: `index` of `source`, whose ids are set (rb_account_table_add_all). Its
 * limits hold at once; imports, mappings and connections follow (core/client/client.h). RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_account_put(struct rb_core *core, const struct rb_policy *source,
                                         uint32_t index);
/** Takes one account out of the configuration, in the same way. */
void rb_account_remove(struct rb_account *account);
/** Whoever keeps a pointer to an account beyond a turn holds it, or has a subscription in it. */
static inline struct rb_account *rb_account_hold(struct rb_account *account)
{
    account->hold_count++;
    return account;
}

static inline void rb_account_release(struct rb_account *account)
{
    rb_assert(account->hold_count > 0);
    account->hold_count--;
}

/** Frees, in slices, the accounts that have no policy and that nothing uses. */
void rb_accounts_sweep(struct rb_core *core);
void rb_accounts_init(struct rb_core *core);
/** Frees all; no connection is left. */
void rb_accounts_deinit(struct rb_core *core);

/**
 * Adds to the account's sublist and interest table, and makes shadows where the account imports.
 * RB_ERR_MEMORY: nothing was added.
 */
[[nodiscard]] enum rb_err rb_account_subscribe(struct rb_account *account, struct rb_slice subject,
                                               struct rb_slice queue, struct rb_sub *sub);
/** The reverse; the caller owns `sub` afterwards. */
void rb_account_unsubscribe(struct rb_account *account, struct rb_sub *sub);
/**
 * Adds a subscription of the server itself; the caller keeps `internal`. RB_ERR_MEMORY: nothing was
 * added.
 */
[[nodiscard]] enum rb_err rb_account_listen(struct rb_account *account, struct rb_slice subject,
                                            struct rb_internal_sub *internal);
void rb_account_unlisten(struct rb_account *account, struct rb_internal_sub *internal);
/** Moves it to another account. RB_ERR_MEMORY: it is in neither, and rb_account_unlisten does nothing. */
[[nodiscard]] enum rb_err rb_account_move_listener(struct rb_account *from, struct rb_account *to,
                                                   struct rb_internal_sub *internal);

/** Changes the weight of a leaf node's subscription, and of its shadows. */
void rb_account_weigh(struct rb_account *account, struct rb_sub *sub, uint32_t weight);

/**
 * Asks for hooks.interest whenever interest in exactly this literal subject changes, anywhere.
 * RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_account_watch(struct rb_account *account, struct rb_slice subject);
void rb_account_unwatch(struct rb_account *account, struct rb_slice subject);

const struct rb_match *rb_account_match_first(struct rb_account *account, struct rb_slice subject);
/** Returns the receivers in the cluster, as rb_sublist_match_hinted. `hint` may be NULL. */
static inline const struct rb_match *
rb_account_match(struct rb_account *account, struct rb_slice subject, struct rb_match_hint *hint)
{
    return account->sublist == NULL ? rb_account_match_first(account, subject)
           : hint != NULL           ? rb_sublist_match_hinted(account->sublist, subject, hint)
                                    : rb_sublist_match(account->sublist, subject);
}

/**
 * Connections beyond the account's limit, those on other servers of the cluster included; 0 or
 * less: there is room.
 */
static inline int64_t rb_account_excess(const struct rb_account *account)
{
    int64_t limit = account->policy == NULL ? -1 : account->policy->limits.connections;
    return limit < 0 ? 0
                     : atomic_load_explicit(&account->record->conns, memory_order_relaxed) +
                           atomic_load_explicit(&account->record->far_conns, memory_order_relaxed) -
                           limit;
}

/** True if any shard or other server has a subscriber for a message on `subject`. */
bool rb_account_wanted(struct rb_account *account, struct rb_slice subject);
/** The same for leaf nodes and other clusters only. */
bool rb_account_wanted_beyond(struct rb_account *account, struct rb_slice subject);
/** True if any shard, peer or other cluster has one. */
bool rb_account_wanted_without_leafs(struct rb_account *account, struct rb_slice subject);
/** The same without queue groups. */
bool rb_account_wanted_plainly(struct rb_account *account, struct rb_slice subject);
/**
 * True if some server has a subscription to exactly this subject, in this account or in one that
 * imports it. `queue` empty: a plain one.
 */
bool rb_account_has(const struct rb_account *account, struct rb_slice subject,
                    struct rb_slice queue);

/** A subscription in the exporting account on behalf of an importer's. */
struct rb_shadow {
    struct rb_sub sub;       /* of the exporter's sublist; its conn is the importer's, or NULL */
    struct rb_sub *of;       /* a client's, or an internal subscription's */
    struct rb_shadow *next;  /* of the same subscription */
    struct rb_account *in;   /* the exporting account */
    struct rb_account *into; /* the importing account */
    const struct rb_stream_import *import;
};
/** Functions of the server still to be run by one delivery. */
struct rb_internal_calls {
    struct rb_internal_calls *outer;
    struct rb_sub **internals; /* as in a delivery; NULL: forgotten */
    uint32_t count;
};

/**
 * Writes the message's subject as the importer sees it; returns its length, 0 if it does not fit.
 */
size_t rb_shadow_subject(const struct rb_shadow *shadow, struct rb_slice subject, uint8_t *out,
                         size_t cap);

/** The export of `exporter` that an import of `subject` uses; NULL: none (its defaults then). */
const struct rb_export *rb_service_export(const struct rb_policy_account *exporter,
                                          struct rb_slice subject);

/** As rb_budget_admits_request, and reports a refusal with `what` the requests are. */
bool rb_account_admit_request(const struct rb_account *account, uint64_t own_bytes,
                              const char *what);
