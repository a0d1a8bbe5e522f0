/* accounts.h - a home's state for each account. */
#pragma once

#include "auth/policy.h"
#include "base/chore.h"
#include "base/list.h"
#include "base/map.h"
#include "core/account/account.h"
#include "core/deliver/request.h"

/** An account's part of ack subjects with a domain. */
#define RB_JS_ACCOUNT_HASH_LEN 8

/** Limits of an account, or of one of its tiers; -1: no limit. */
struct rb_js_limits {
    int64_t max_memory, max_storage, max_streams, max_consumers, max_ack_pending;
    int64_t memory_max_stream_bytes, storage_max_stream_bytes;
    bool max_bytes_required;
    uint8_t
        tier_mask; /* of an account's: bit n is set if the tier of n + 1 replicas holds instead */
    int64_t max_remote;             /* bytes in object storage, the same in each tier; 0: none */
    struct rb_policy_bucket bucket; /* the same in each tier */
};

/** What an account's API requests have under way. */
struct rb_js_requests {
    struct rb_list all, transfers;                            /* of request/ and backup/ */
    struct rb_list gathers, listings, fenced, pauses, paused; /* of control/ */
    uint32_t count, query_count, transfer_count, listing_count;
    uint64_t bytes;                    /* of those in `all` */
    uint64_t dropped, dropped_told_ns; /* since the last advisory; its time */
    struct rb_out marks;               /* control/pass_on.c: of those that it has taken */
    uint64_t marks_ns;                 /* in the lead that it was given then */
};

/** An account's requests at the barrier (stream/barrier.h). */
struct rb_js_barrier_queue {
    struct rb_list link;          /* js->barriers->queues */
    struct rb_list waiting, held; /* struct rb_js_barrier.link: for commands; for slots */
    uint32_t deferred_count;      /* messages kept */
    int32_t slot_count;           /* that this home has taken in this epoch */
    uint64_t epoch;
    uint64_t moved_ns; /* when a slot was last taken */
};

/** One account's JetStream in one home. The owner of each map initialises it with its first item. */
struct rb_js_account {
    struct rb_list link;
    struct rb_js *js;
    struct rb_account
        *account; /* streams and assignments hold it; without them its slot may go to another */
    uint32_t id;  /* of that account */
    uint32_t hold_count;          /* on it */
    struct rb_list subscriptions; /* in it: struct rb_internal_sub.of_owner */
    struct rb_list tombstones;    /* consumer/tombstones.c */
    uint32_t tombstone_count;
    struct rb_js_limits limits;
    struct rb_js_limits *tiers;  /* [RB_JS_TIERS], allocated; NULL: `limits` hold for all streams */
    struct rb_js_ledger *ledger; /* held */
    bool enabled;
    struct rb_list review_link;
    bool answers;           /* its API is to be open, at least for errors */
    bool returns;           /* it was enabled since its API was last opened */
    bool gone;              /* another account has its slot */
    bool moves;             /* home/rebind.c */
    bool is_home;           /* this home gets its requests */
    bool hidden;            /* has the meta group's stream (meta/meta.h), which no client sees */
    struct rb_list streams; /* struct rb_js_stream.link, by name */
    struct rb_list sources; /* struct rb_js_source.of_account */
    struct rb_map stream_map;
    struct rb_list assignments; /* meta/assignment.h */
    struct rb_map assignment_map;
    struct rb_js_claims
        *claims;            /* meta/claims.h: what the assignments take; NULL: to be collected */
    struct rb_list tickets; /* control/admit.c, like the next two */
    uint64_t ticket_ended_ns;
    struct rb_map admitting; /* by the stream's name */
    struct rb_map watches;   /* delivery/push.c: push consumers by deliver subject */
    uint32_t stream_count;   /* in this home, like the next */
    int64_t bytes;
    struct rb_js_peer_usage *peer_usage; /* meta/peer_usage.c: what other servers report */
    struct {
        uint64_t at_ns;
        int64_t bytes;
        bool some; /* of them counted on another server */
    } reported;    /* this home's last one */
    struct rb_js_requests requests;
    struct rb_js_barrier_queue queue;
    struct rb_list chores;                 /* rb_js_account_add_chore() */
    struct rb_chore chore;                 /* runs them */
    uint64_t asked_ns;                     /* barrier.c: when a request last proposed something */
    void *api;                             /* api.c: its subscriptions */
    char hash[RB_JS_ACCOUNT_HASH_LEN + 1]; /* first byte 0: not known yet */
};

/** Changes of an account's usage that other shards do not see yet, so that messages share no cache line. */
struct rb_js_tally {
    struct rb_js_account *account;                   /* NULL: there are none */
    int64_t bytes[2], replicated_bytes[2], messages; /* as in struct rb_js_ledger */
    uint8_t tier;
    bool waits; /* for a later part of this turn */
};

/** The accounts of a home. */
struct rb_js_accounts {
    struct rb_list all;           /* struct rb_js_account.link */
    struct rb_js_account *hidden; /* of them the one without an id; NULL: not made yet */
    struct rb_js_account **by_id; /* the others, by the account's slot; NULL: not here */
    uint32_t by_id_cap;
    struct rb_list reviewed, spare; /* struct rb_js_account.review_link */
    struct rb_list orphans; /* requests of deleted accounts that wait for an outcome (api.c) */
    struct rb_js_tally tally;
    bool lacked_memory; /* JetStream is off for one, until the upkeep reviews them all */
    uint32_t retry_at;
};

void rb_js_accounts_init(struct rb_js *js);
struct rb_js_account *rb_js_account_of(struct rb_js *js, const struct rb_account *account);
/** The account's JetStream state, created if there is none; NULL: memory refused. */
struct rb_js_account *rb_js_account_need(struct rb_js *js, struct rb_account *account);
/** The same by its JetStream name (core/account/bindings.h), which its ledger has. */
struct rb_js_account *rb_js_account_named(struct rb_js *js, struct rb_slice name);
/** Makes it the state of another account of the core. False: memory refused. */
bool rb_js_account_attach(struct rb_js_account *own, struct rb_account *account);
/** Call for one without streams that has lost its place in `by_id`. */
void rb_js_account_retire(struct rb_js_account *own);
/* JetStream holds an account of the core and subscribes in it only by these, so that it can move. */
void rb_js_account_hold(struct rb_js_account *own);
void rb_js_account_release(struct rb_js_account *own);
[[nodiscard]] enum rb_err rb_js_listen(struct rb_js_account *own, struct rb_slice subject,
                                       struct rb_internal_sub *internal);
bool rb_js_inbox_open(struct rb_inbox *inbox, struct rb_js_account *own, struct rb_sub_set *set,
                      rb_inbox_take *take, void *ctx, const char *name);
/** As rb_chores_add(), but all such chores of the account together get the slices of one. */
void rb_js_account_add_chore(struct rb_js_account *own, struct rb_chore *chore);
/** The owner of the meta group's stream, likewise. The core does not know it. */
struct rb_js_account *rb_js_account_hidden(struct rb_js *js);
/** Reads whether the account has JetStream, and its limits. Its API follows in this turn or the next. */
void rb_js_account_review(struct rb_js *js, struct rb_account *account);
/** Logs that JetStream is off for the account, until there is memory. */
void rb_js_account_lacks_memory(struct rb_js *js, const struct rb_account *account);
/** Call when its streams and assignments are freed. */
void rb_js_account_free(struct rb_js_account *own);
/** Adds js->accounts.tally to the sums of account and server. */
void rb_js_tally_flush(struct rb_js *js);

/**
 * RB_JS_ACCOUNT_HASH_LEN letters and digits, from the account's name. Empty: it could not be made.
 */
struct rb_slice rb_js_account_hash(struct rb_js_account *account);
