/* homes.h - what the homes of one server share (docs/internals/homes.md).
 *
 * Shard n runs home n. A home with a higher number than any shard is left from an earlier start, and
 * *retires*: it gives its streams away. */
#pragma once

#include "js/calls.h"
#include "js/catalog.h"
#include "js/replica/peers.h"
#include "proto/protocol.h"

#define RB_JS_ACCOUNT_BUCKETS 1024u

struct rb_js_takeover;

struct rb_js_homes_options {
    uint32_t shard_count, home_count; /* the second includes those that retire */
    const struct rb_loads *loads;     /* NULL: streams and accounts are dealt out evenly */
    bool clustered;
    bool
        stays_unraised; /* for simulators: as release 0.5.0 in a cluster whose version was never raised */
    bool inspects; /* the home recovers its streams and goes no further: rb_js_inspected() */
    /** Wakes a shard; any thread. May be NULL if there is one shard. */
    void (*wake)(void *ctx, uint32_t shard);
    void *ctx;
};

/** Points at which each home waits for all others, in the order in which they come. */
enum rb_js_milestone {
    RB_JS_HOME_OPENED,    /* its log is open; only in a cluster */
    RB_JS_HOME_RECOVERED, /* the catalog has its streams */
    RB_JS_HOME_MOVED,     /* the files of the streams that it gives away are in their new homes */
    RB_JS_HOME_ARRIVED,   /* the catalog has the streams that it got */
    RB_JS_HOME_FOLLOWS,   /* it closes, and has given its leads away */
    RB_JS_MILESTONES
};

struct rb_js_homes {
    struct rb_js_homes_options options;
    struct rb_js_catalog catalog;
    /** By the hash of an account's name: its home plus 1; 0: not chosen yet. */
    _Atomic uint8_t account_homes[RB_JS_ACCOUNT_BUCKETS];
    _Atomic uint32_t chosen_count;
    struct rb_js_inbox inboxes[RB_SHARDS_MAX];
    _Atomic uint64_t reached[RB_JS_MILESTONES]; /* homes, as bits */
    /** Of each home: as its log had it at the start, and as it is. 0: none. */
    _Atomic uint64_t found_incarnations[RB_SHARDS_MAX], incarnations[RB_SHARDS_MAX];
    _Atomic uint32_t
        version;         /* the cluster's, as far as it is durable here; 0: there is no cluster */
    _Atomic bool forgot; /* damage or an old backup may have made some home forget a replica */
    _Atomic uint64_t
        forgot_through;  /* the same of streams up to this number, in any run (meta/group.c) */
    _Atomic bool pinned; /* at the start, the cluster lacked RB_FEATURE_ANY_HOME */
    /** home/erasure.c, as bits: their logs have nothing of a stream that has left; they are to see to that. */
    _Atomic uint64_t clean_homes, asked_homes;
    /* move/migrate.c */
    _Atomic uint32_t migration_count;
    _Atomic uint32_t pause_count,
        report_count; /* no stream pauses while a report visits the homes */
    _Atomic bool closes;
    struct rb_js *givers[RB_SHARDS_MAX]; /* only for a simulated power loss */
    _Atomic uint32_t starting_count;     /* shards that take no requests yet */
    _Atomic bool told_of_loss;           /* home/siblings.c */
    struct rb_js_takeover *takeover;     /* NULL: there is no store of nats-server */
    _Atomic bool takes_over;             /* the meta group may lack streams of that store */
    _Atomic bool imports; /* it may still make streams, or spare copies (lifecycle/spare.h) */
    bool has_copies;      /* made ahead: each move at the start would lengthen the pause */
    struct rb_js_server_logs logs;
    struct rb_js_relay *relay;
};

/** RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_homes_create(const struct rb_js_homes_options *options,
                                             struct rb_js_homes **ret_homes);
/** Call when no home is left. NULL is allowed. */
void rb_js_homes_destroy(struct rb_js_homes *homes);
void rb_js_homes_wake(const struct rb_js_homes *homes, uint32_t home);
/** Notes that the home has reached a milestone. True if all have; the last one wakes the others. */
bool rb_js_homes_reach(struct rb_js_homes *homes, uint32_t home, enum rb_js_milestone milestone);

static inline bool rb_js_home_retires(const struct rb_js_homes *homes, uint32_t home)
{
    return home >= homes->options.shard_count;
}

/** The home that gets an account's requests, and validates them. It stays while the server runs. */
uint32_t rb_js_account_home(struct rb_js_homes *homes, struct rb_slice account);

/** The home that other servers take for the account's. It passes their notes on. */
static inline uint32_t rb_js_hashed_home(const struct rb_js_homes *homes, struct rb_slice account)
{
    return (uint32_t)(rb_slice_hash(account) % homes->options.shard_count);
}
