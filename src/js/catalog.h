/* catalog.h - which home of a server has which stream, and what each account uses there. Any thread.
 *
 * The catalog is in memory only: each home enters the streams of its log at the start. Functions take a lock, so
 * no message calls them; the figures of a ledger are atomic. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "base/list.h"
#include "base/map.h"
#include "core/loads.h"
#include "ringbus/bounds.h"
#include "ringbus/descriptors.h"

/** An account may have limits for each number of replicas, its tiers (stream/tiers.h). */
#define RB_JS_TIERS 5

#define RB_JS_NO_HOME UINT32_MAX
/** The home that has the fewest streams of the account, and of those the fewest in all. */
#define RB_JS_BEST_HOME (UINT32_MAX - 1)

struct rb_js_catalog {
    pthread_mutex_t lock; /* over all that is not atomic, also in ledgers and locations */
    struct rb_map ledgers;
    uint32_t shard_count, home_count;
    const struct rb_loads *loads;         /* NULL: streams are dealt out evenly */
    _Atomic uint32_t used_count;          /* homes with locations */
    uint32_t bulky_counts[RB_SHARDS_MAX]; /* rb_js_catalog_settle() */
    uint32_t counts[RB_SHARDS_MAX];       /* locations of each home */
};

/** An account on this server. Arrays of two are by `is_memory`. */
struct rb_js_ledger {
    struct rb_slice name; /* also of an account that no configuration has */
    _Atomic int64_t bytes[2], reserved_bytes[2];
    /** Counts against the limits: each stream here times its replicas, and what other servers report. */
    _Atomic int64_t replicated_bytes[RB_JS_TIERS][2];
    _Atomic int64_t object_bytes; /* in the bucket, of all its streams on any server */
    _Atomic int64_t streams, consumers, led_consumers[RB_JS_TIERS];
    _Atomic int64_t direct_consumers; /* of mirrors and sources, which the others leave out */
    _Atomic uint64_t api_total, api_errors;
    _Atomic int32_t slot_count;    /* that its requests have taken (stream/barrier.h) */
    _Atomic uint64_t source_homes; /* that have had a mirror or a source, as bits */
    /* the rest is the catalog's */
    struct rb_js_catalog *catalog;
    struct rb_map locations;
    uint32_t hold_count;
    uint32_t *counts;     /* locations of each home */
    struct rb_list keeps; /* oldest first */
    uint64_t kept_bytes;  /* of those */
};

/** What a deletion or the purges of a stream keep in the bucket. Zeroed at first. */
struct rb_js_keep {
    struct rb_list link;
    uint64_t time_ns, bytes; /* only its owner writes these; 0 bytes: it is not entered */
    _Atomic bool is_due;     /* newer ones need its room */
};

/** The home of a stream. It stays while anybody holds it, but for rb_js_location_move(). */
struct rb_js_location {
    uint32_t home;
    /** Its stream moves to another home. Whoever finds that after rb_js_location_hold() comes back later. */
    _Atomic bool moving;
    _Atomic bool
        is_reserved; /* for a recovery from the bucket: no client makes a stream of this name */
    /* the rest is the catalog's */
    uint32_t hold_count;
    struct rb_js_ledger *ledger;
    struct rb_slice name;
};

void rb_js_catalog_init(struct rb_js_catalog *catalog, uint32_t shard_count, uint32_t home_count,
                        const struct rb_loads *loads);
/** Also frees what is still held. */
void rb_js_catalog_deinit(struct rb_js_catalog *catalog);

/** How many streams a home takes before it has too few of the `descriptors` for them. */
uint32_t rb_js_catalog_home_max(const struct rb_descriptors *descriptors);
uint32_t rb_js_catalog_count(struct rb_js_catalog *catalog, uint32_t home);
/** The number of homes that divide a server's allowance of unreclaimed disk space. Takes no lock. */
uint32_t rb_js_catalog_sharers(const struct rb_js_catalog *catalog);
/** The home for a new stream; RB_JS_BEST_HOME without `loads`. */
uint32_t rb_js_catalog_place(struct rb_js_catalog *catalog,
                             const struct rb_descriptors *descriptors, uint64_t now_ns);
enum rb_js_weight {
    RB_JS_SMALL, /* it gathers with the others */
    RB_JS_LARGE, /* it stays, since a move would make the start open it twice */
    RB_JS_BULKY, /* it cannot move later, so each home gets equally many */
};
/** The same for a stream that a start finds in `home`. */
uint32_t rb_js_catalog_settle(struct rb_js_catalog *catalog,
                              const struct rb_descriptors *descriptors, uint32_t home,
                              enum rb_js_weight weight);

/** NULL: memory refused. */
struct rb_js_ledger *rb_js_ledger_hold(struct rb_js_catalog *catalog, struct rb_slice account);
void rb_js_ledger_release(struct rb_js_ledger *ledger);
/** The homes that have a location of the account, as bits. */
uint64_t rb_js_ledger_homes(struct rb_js_ledger *ledger);

/** Enters or changes a keep. Beyond `limit`, which is none if it is not positive, the oldest become due. */
void rb_js_ledger_keep(struct rb_js_ledger *ledger, struct rb_js_keep *keep, uint64_t time_ns,
                       uint64_t bytes, int64_t limit);
/** Zeroes the keep. Harmless if it is not entered. */
void rb_js_ledger_unkeep(struct rb_js_ledger *ledger, struct rb_js_keep *keep);

bool rb_js_ledger_is_reserved(struct rb_js_ledger *ledger, struct rb_slice stream);
/** The home of a stream, or RB_JS_NO_HOME. */
uint32_t rb_js_ledger_find(struct rb_js_ledger *ledger, struct rb_slice stream);
/**
 * The location of a stream. If it has none, it gets `home`, which may be RB_JS_BEST_HOME. NULL: memory refused, or
 * `home` is RB_JS_NO_HOME.
 */
struct rb_js_location *rb_js_location_hold(struct rb_js_ledger *ledger, struct rb_slice stream,
                                           uint32_t home);
/** NULL is allowed. */
void rb_js_location_release(struct rb_js_location *location);
/**
 * Moves a location to `home`; to RB_JS_BEST_HOME only if that evens the homes out, or its home retires. Returns
 * it, held once more; NULL: it stays. Only while the server starts, or while it is `moving`.
 */
struct rb_js_location *rb_js_location_move(struct rb_js_location *location, uint32_t home);
uint32_t rb_js_location_holders(const struct rb_js_location *location);
