/* jetstream.h - JetStream of one node: the store directory, its homes, and the shards' part
 * (docs/internals/jetstream.md).
 *
 *   <store_dir>/jetstream/lock   held as long as the node lives: one server per store
 *   <store_dir>/jetstream/<n>/   home n: log and stores of the streams on shard n % shards
 *
 * 1. All of a home belongs to one shard's thread. State that shards share is in rb_jetstream behind
 *    a lock, or atomic.
 * 2. A home beyond the number of shards gives its streams to the others at the start (js/homes.h).
 *    Then it is closed, and its directory is removed.
 * 3. Only the homes act before all homes are recovered: then each shard tells its homes of the
 *    accounts, and clients may connect when all have (rb_jetstream_ready). A single server takes over
 *    a store of nats-server in between.
 */
#pragma once

#include <stdint.h>
#include <stdio.h>

#include "base/progress.h"
#include "core/account/account.h"
#include "ringbus/bounds.h"
#include "server/config/config.h"

struct rb_jetstream;      /* of a node */
struct rb_jetstream_part; /* of a shard */
struct rb_disk;
struct rb_js;
struct rb_js_shared;
struct rb_leaf_table;
struct rb_members;

#define RB_JETSTREAM_ERROR_MAX (RB_CONFIG_ERROR_MAX - 64) /* callers put more words in front */

/* ---- of the node ---- */

struct rb_jetstream_options {
    const struct rb_config *config; /* at start; must outlive JetStream */
    struct rb_log *log;
    uint32_t shard_count;
    struct rb_slice server_name, server_id; /* must outlive JetStream */
    const struct rb_loads *loads;           /* likewise; NULL: streams are dealt out evenly */
    struct rb_members *members;             /* likewise; NULL: there is no cluster */
    struct rb_leaf_table *leaf_table;       /* likewise; NULL only without leaf nodes */
    /** Wakes a shard. Any thread. */
    void (*wake)(void *ctx, uint32_t shard);
    /** Says how far a long rb_jetstream_create() has come. May be NULL. */
    void (*progress)(void *ctx, const char *text);
    void *ctx;
    struct rb_progress *steps; /* counts the work of the start; may be NULL */
    /** The homes' disks are simulated: there is no store directory, and log files are small. */
    bool simulated;
    bool simulated_staging;   /* the smallest messages count as large ones */
    bool simulated_unraised;  /* rb_js_homes_options.stays_unraised */
    uint32_t simulated_homes; /* that have such a disk, if they are more than the shards */
    struct rb_jetstream_simulated_bucket {
        struct rb_bucket *driver;    /* of a server without object_storage; NULL: none */
        uint64_t upload_interval_ns; /* these three as in rb_js_settings */
        uint64_t keep_deleted_ns;
        uint32_t object_bytes;
    } simulated_bucket;
};
/**
 * Makes or finds the directories, takes the lock, logs nats-server's block of lines. `error` holds
 * nats-server's text without "Can't start JetStream: ". Errors: RB_ERR_IO, RB_ERR_IN_USE (another
 * server has the store), RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_jetstream_create(const struct rb_jetstream_options *options,
                                              struct rb_jetstream **ret_jetstream,
                                              char error[RB_JETSTREAM_ERROR_MAX]);
/** Ends the threads that would wake shards. NULL is allowed. */
void rb_jetstream_stop(struct rb_jetstream *jetstream);
/** Call after every part was destroyed. NULL is allowed. */
void rb_jetstream_destroy(struct rb_jetstream *jetstream);
/** The homes that the shards open, with those that retire. */
uint32_t rb_jetstream_home_count(const struct rb_jetstream *jetstream);
/** Removes a shard's closed home if the store is temporary. Each shard calls it, so the removals run in parallel. NULL is allowed. */
void rb_jetstream_remove_temporary(const struct rb_jetstream *jetstream, uint32_t shard);
/** "<store_dir>/jetstream". */
const char *rb_jetstream_directory(const struct rb_jetstream *jetstream);
/** A member of the meta group (js/meta/meta.h). */
struct rb_jetstream_member {
    char name[256];
    bool current, online;
    uint64_t silent_ns, lag;
};
#define RB_JETSTREAM_HOLDERS_MAX 8
#define RB_JETSTREAM_LEAD_REASONS 5
/** The meta group as this server knows it. */
struct rb_jetstream_meta {
    const char *cluster; /* NULL: there is none */
    bool leads, current;
    char leader[256];        /* empty: not known */
    bool rescues, set_aside; /* these three as in struct rb_js_meta_status */
    bool may_rescue;         /* a majority is missing */
    char lacking[320];
    char taking_over[256]; /* a server that takes over a store of nats-server; empty: none */
    uint32_t size, quorum;
    uint64_t lag;       /* records that this server lacks */
    uint32_t ha_assets; /* streams with several replicas, one of them here */
    uint32_t
        incomplete_groups; /* of streams in the whole cluster: their leader lacks a current follower */
    struct rb_jetstream_member others[RB_JS_SERVERS_MAX];
    uint32_t other_count;
    uint32_t
        mean_ha_assets; /* of the cluster's servers that are online; 0: this one is to get none */
    struct rb_jetstream_lead_moves {
        const char *reason;
        uint64_t count;
    } lead_moves[RB_JETSTREAM_LEAD_REASONS]; /* leads of streams that this server has given away */
    uint32_t version;                        /* the cluster's */
    /* A server that is refused for its release (an empty name: none), and the first that hold the version back. */
    struct rb_jetstream_old_server {
        char name[256];
        uint32_t protocol; /* 0: the server is away */
    } too_old, holders[RB_JETSTREAM_HOLDERS_MAX];
    uint32_t holder_count;
};
#define RB_JETSTREAM_PROGRESS_MAX 256
/** What files take for messages of 100 bytes, in percent of what limits count. */
#define RB_JETSTREAM_FILE_PERCENT 145u
/** JetStream of the server, as monitoring shows it. */
struct rb_jetstream_totals {
    struct rb_jetstream_meta meta;
    bool enabled;
    const char *directory;
    int64_t max_memory, max_storage;
    int64_t max_stored; /* to which a default max_storage rises */
    uint64_t memory, storage, reserved_memory, reserved_storage, api_total, api_errors;
    uint64_t accounts, streams, consumers, messages; /* accounts: those that may use JetStream */
    uint64_t disk_bytes, disk_free_bytes;            /* of the file system; size 0: not known */
    uint64_t store_bytes;                            /* in the files of streams */
    uint64_t quota_bytes;                            /* that the server has met; 0: none */
    uint64_t disk_full_until_ns;                     /* after a refusal */
    bool disk_full, lacks_memory;                    /* it refuses growth */
    uint64_t missing_homes;                          /* as bits */
    bool has_bucket;
    struct rb_bucket_status bucket;
    bool has_twin; /* a copy of its store uses the bucket */
    struct rb_jetstream_scrub {
        uint64_t read_bytes, objects, faults, passes, left_bytes; /* as in rb_js_scrub_totals */
    } scrub;
    char progress[RB_JETSTREAM_PROGRESS_MAX]; /* of a long start; else empty */
};
/** Appends to the text in `out` that an edge has not reached its hub yet, if so. `jetstream` may be NULL. */
void rb_jetstream_missing_hub(const struct rb_jetstream *jetstream, char *out, size_t cap);
/** Computes the sums over all shards. `policy`: the one in force. Any thread. */
void rb_jetstream_view(const struct rb_jetstream *jetstream, const struct rb_policy *policy,
                       struct rb_jetstream_totals *ret_view);
/** Sets the limits and tags of a reload; the parts take them with rb_jetstream_part_changed. */
void rb_jetstream_reload(struct rb_jetstream *jetstream, const struct rb_config *config);
/** True if every shard has recovered and told its homes of the accounts. */
bool rb_jetstream_ready(const struct rb_jetstream *jetstream);
/** True if the server is in no cluster, or knows a meta leader and is current with it. Any thread. */
bool rb_jetstream_is_current(const struct rb_jetstream *jetstream);
/** True if a home cannot be used; `error` has the reason. Any thread. */
bool rb_jetstream_failed(struct rb_jetstream *jetstream, char error[RB_JETSTREAM_ERROR_MAX]);

/** Call when the listeners are open, before they accept. False: the server must not serve. */
[[nodiscard]] bool rb_jetstream_listens(struct rb_jetstream *jetstream,
                                        char error[RB_JETSTREAM_ERROR_MAX]);
/** True if a long start has got further since the last call; `text` says how far. Any thread. */
bool rb_jetstream_take_progress(struct rb_jetstream *jetstream,
                                char text[RB_JETSTREAM_PROGRESS_MAX]);

/**
 * Reads all of the stopped store in `directory`, and prints a report; progress goes to stderr. Returns the exit code:
 * 0, or 1 with `error`, also for damage. For a store of nats-server the report is that of a take-over: 0 all would
 * be taken; 1 the server would not start; 2 something is damaged or would be left out. config->shards is not 0.
 */
int rb_jetstream_check_store(const struct rb_config *config, const char *directory, FILE *out,
                             char error[RB_JETSTREAM_ERROR_MAX]);
/** --bucket: `action` is list, verify or remove, and `name` a history, a manifest or empty. Returns the exit code, likewise. */
int rb_jetstream_bucket_command(const struct rb_config *config, const char *action,
                                const char *name, FILE *out, char error[RB_JETSTREAM_ERROR_MAX]);
/** As rb_jetstream_check_store() for a store of ringbus, and writes a backup of each stream into `target`, which is new or empty.
 * `directory` may also be RB_EXPORT_BUCKET (jetstream_export.h). */
int rb_jetstream_export_store(const struct rb_config *config, const char *directory,
                              const char *target, FILE *out, char error[RB_JETSTREAM_ERROR_MAX]);

/* ---- of a shard; on its thread ---- */

/**
 * Opens the disk of a home's directory; *ret_why is empty, or the reason why helper threads serve
 * the disk. Its opener closes it.
 */
typedef enum rb_err (*rb_jetstream_open_disk)(void *ctx, const char *path,
                                              struct rb_disk **ret_disk, char why[128]);

/**
 * Opens the homes of shard core->options.shard_index. On failure `why` is set, and nothing is left.
 */
[[nodiscard]] enum rb_err rb_jetstream_part_create(struct rb_jetstream *jetstream,
                                                   struct rb_core *core,
                                                   rb_jetstream_open_disk open, void *open_ctx,
                                                   struct rb_jetstream_part **ret_part,
                                                   char why[128]);
/** Call after rb_jetstream_part_closed, and before the disks are destroyed. */
void rb_jetstream_part_destroy(struct rb_jetstream_part *part);
/** The first half of that, for a simulated crash: the disks that the homes have used stay. */
void rb_jetstream_part_destroy_homes(struct rb_jetstream_part *part);
/** A simulated crash calls it for all parts first: the first home that ends frees the stream moves of all. */
void rb_jetstream_part_forget_disk_ops(struct rb_jetstream_part *part);
/** Begins a turn of the shard, at `now_ns` of the core's clock. */
void rb_jetstream_part_begin(struct rb_jetstream_part *part, uint64_t now_ns);
/** Handles completions, then runs a turn of each home. True if there was work. */
bool rb_jetstream_part_turn(struct rb_jetstream_part *part);
/** Returns the time of the next turn, by the core's clock; UINT64_MAX: none is due. */
uint64_t rb_jetstream_part_due(struct rb_jetstream_part *part);
/** Notes that accounts, limits or settings changed: homes read them with the next turn. */
void rb_jetstream_part_changed(struct rb_jetstream_part *part);
/** Frees what its homes keep for the next burst, as rb_pool_trim. */
bool rb_jetstream_part_trim(struct rb_jetstream_part *part, uint32_t steps);
/** Call at an edge as soon as the shard has new bindings (core/account/bindings.h). */
void rb_jetstream_part_rebind(struct rb_jetstream_part *part);
/** Notes that one account changed: its home reads the change at once. */
void rb_jetstream_part_account(struct rb_jetstream_part *part, struct rb_account *account);
void rb_jetstream_part_interest(struct rb_jetstream_part *part, struct rb_account *account,
                                struct rb_slice subject);
/** Begins to close; a repeated call is harmless. */
void rb_jetstream_part_close(struct rb_jetstream_part *part);
bool rb_jetstream_part_closed(const struct rb_jetstream_part *part);
/** The latest rb_js_close_progress_ns() of its homes. */
uint64_t rb_jetstream_part_progress_ns(const struct rb_jetstream_part *part);
/** True once no home is opened or retired any more. Any thread. */
bool rb_jetstream_part_settled(const struct rb_jetstream_part *part);
/** Returns the homes of this shard, one after the other; NULL: no more. Other threads may call it when the part is settled. */
struct rb_js *rb_jetstream_part_js(const struct rb_jetstream_part *part, uint32_t index);

/**
 * Between true and false each stream stays in one home. Waits up to half a second for those that are between two, so
 * no shard calls it. `jetstream` may be NULL.
 */
void rb_jetstream_hold_streams(struct rb_jetstream *jetstream, bool holds);
