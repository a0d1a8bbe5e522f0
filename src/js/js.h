/* js.h - JetStream of one shard, a *home*: its streams, their log, their store, the turn
 * (docs/internals/jetstream.md).
 *
 * A stream lives in one home, whatever its account (homes.h). Messages that clients of other shards
 * publish come by mail like any other, since a stream is a subscription of the server's own on its
 * shard. One home of each account gets its requests, and checks names, subjects and limits.
 *
 * The table `parts` in home/js.c has the order of a turn. Everything that clients send comes between
 * turns, through internal subscriptions.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "base/list.h"
#include "base/log_batch.h"
#include "base/wheel.h"
#include "core/core.h"
#include "core/deliver/deliver.h"
#include "js/accounts.h"
#include "js/doc/config.h"
#include "js/doc/errors.h"
#include "js/group/pools.h"
#include "js/homes.h"
#include "js/notes.h"
#include "js/space.h"
#include "ringbus/disk.h"
#include "ringbus/log.h"
#include "ringbus/metric.h"
#include "ringbus/msgstore.h"
#include "ringbus/storage.h"

/**
 * JetStream API level of this server. Requests that need a higher one (Nats-Required-Api-Level) are
 * refused.
 */
#define RB_JS_API_LEVEL 5

struct rb_bucket;
struct rb_js_admission;
struct rb_js_assignment_answer;
struct rb_js_change;
struct rb_js_consumer;
struct rb_js_endpoint;
struct rb_js_feed;
struct rb_js_peers_options;
struct rb_js_stream;
struct rb_replication_user;

#define RB_JS_CONSUMERS_MAX 1000
#define RB_JS_BATCH_MSGS_MAX 1000u /* a stream checks an atomic batch in one step */
/** The meta group's stream (meta/meta.h). Its group's number has this bit, that of no other has. */
#define RB_JS_META_ACCOUNT "$SYS"

#define RB_JS_META_STREAM "_meta_"
#define RB_JS_META_BIT (UINT64_C(1) << 63)
/** JetStream settings of the server; fixed while it runs. Slices live as long as the node. */
struct rb_js_settings {
    int64_t max_memory, max_storage; /* of the server; -1: none */
    /* What small messages can take of a default max_storage; 0: all. See rb_js_storage_limit(). */
    int64_t safe_storage;
    uint64_t file_bytes_max;    /* under a limit of the process; 0: there is none */
    struct rb_slice domain;     /* empty: none */
    struct rb_slice cluster;    /* name of the server's cluster; empty: none */
    struct rb_slice unique_tag; /* prefix of tags that tell replicas' servers apart */
    uint32_t replicas_max;      /* on one server, of streams with several; 0: no limit */
    bool strict;
    bool balances_leaders;
    bool acks_name_domain; /* and the account, as do subjects of flow control */
    bool lazy;      /* sync_interval was given as a duration: acknowledge before the disk has it */
    bool temporary; /* the store is removed at the stop, so nobody reads a last checkpoint */
    int64_t max_ack_pending, max_request_batch, duplicate_window; /* of limits{}; 0: none */
    /* consumers of a stream that sets no limit itself; 0: RB_JS_CONSUMERS_MAX, negative: no
     * limit */
    int64_t default_max_consumers;
    uint32_t max_buffered_msgs;  /* 0: 100,000 */
    uint64_t max_buffered_bytes; /* 0: 640 MiB */
    uint32_t batch_inflight_per_stream, batch_inflight_total,
        batch_msgs;                     /* 0: 50 (fast: 1000), 1000 (fast: 50,000), 1000 */
    uint64_t batch_timeout_ns;          /* 0: 10 s */
    uint32_t requests_max, queries_max; /* in progress per account; 0: 10,000 */
    struct rb_slice server_name, server_id, version;
    uint64_t cache_bytes;          /* 0: 64 MiB */
    uint64_t index_bytes;          /* of all shards; 0: a quarter of the memory budget */
    uint64_t snapshot_bytes_per_s; /* that a home sends to other servers; 0: 120 MiB */
    uint32_t segment_bytes;        /* 0: 32 MiB */
    struct rb_bucket *bucket;      /* NULL: the server has no object storage */
    uint64_t upload_interval_ns;   /* 0: 30 s */
    uint64_t keep_deleted_ns;
    uint64_t scrub_interval_ns; /* 0: no scrub */
    /* These four are for simulators, whose streams are small. */
    uint32_t stream_index_bytes;  /* at which a stream refuses messages; 0: 30 GiB */
    uint32_t object_bytes;        /* of a full object's records; 0: 14 MiB */
    uint32_t stage_message_bytes; /* lifecycle/staging.c; 0: 32 KiB */
    uint32_t stage_backlog_bytes; /* 0: 2 MiB */
};
/** Why a server gives a stream's lead away. */
enum rb_js_lead_reason {
    RB_JS_LEAD_FORCED, /* by a fault, or a change of members */
    RB_JS_LEAD_LEAVING,
    RB_JS_LEAD_REQUEST,
    RB_JS_LEAD_COUNT, /* this and the next: meta/balance.c */
    RB_JS_LEAD_LOAD,
    RB_JS_LEAD_REASONS
};

/** The last planned changes of the meta leader in which this server took part (control/pass_on.c). */
struct rb_js_meta_lead {
    _Atomic uint64_t withdrawn_ns, heir; /* when it began to give the lead to that server */
    uint64_t term;                       /* in which it did; for home 0 */
    _Atomic uint64_t given_ns;           /* when it was given the lead */
    _Atomic uint32_t request_count;      /* that it has begun as the leader, and not answered */
};
#define RB_JS_META_GIVES_NS UINT64_C(2000000000)

/** The lines about leaders that wait (meta/lead_log.c). Zeroed, it is ready. */
struct rb_js_lead_log {
    pthread_mutex_t lock;
    struct rb_log_limit limit;
    struct rb_log_batch batch;
};

#define RB_JS_TOO_OLD_REMEDY                                                                       \
    "Upgrade all servers to 0.5.0 first, or stop them all and start them with this release "       \
    "(upgrading.md)."

/** With a home's number: a file in the store directory, which says that the home was missing. */
#define RB_JS_MISSING_HOME "missing-home-"

/** Whether this server may delete in the bucket (remote/owners.c). Times are of the wall clock. */
struct rb_js_ownership {
    _Atomic uint32_t user_count; /* streams, deleted ones and recoveries that use the bucket */
    _Atomic uint64_t store, run, cluster; /* as in struct rb_js_owner_mark */
    _Atomic uint64_t begun_ns;            /* of this run */
    _Atomic uint64_t sole_ns; /* no copy of the store ran at this time; 0: one may run now */
    _Atomic uint32_t twin_change_count; /* odd while a copy is known to run */
    _Atomic bool hurries;               /* the next mark is wanted soon */
    _Atomic bool lacks_access;          /* in a cluster; meta/bucket_leads.c sets it */
};

/** home/scrub.c */
struct rb_js_scrub_totals {
    _Atomic uint64_t read_bytes, objects, faults, passes;
    _Atomic uint64_t left_bytes; /* of the passes under way */
};

/** Counters that all shards of a node share; any thread reads and adds. */
struct rb_js_shared {
    _Atomic int64_t memory, storage;                   /* bytes in use, whole server */
    _Atomic int64_t reserved_memory, reserved_storage; /* by max_bytes */
    _Atomic uint64_t api_total, api_errors;
    _Atomic int64_t streams, consumers, messages;
    _Atomic uint32_t batches, fast_batches;
    _Atomic uint64_t lead_moves[RB_JS_LEAD_REASONS], lead_moved_ns; /* given away; the last */
    struct rb_js_meta_lead meta_lead;
    struct rb_js_lead_log lead_log;
    struct rb_js_resources resources;
    struct rb_js_ownership ownership;
    struct rb_js_scrub_totals scrub;
    _Atomic uint64_t first_account; /* hash of the first name that has had JetStream here */
    _Atomic bool has_neighbours;    /* another one has, too */
    _Atomic bool replicates; /* a stream of a client has had other replicas since the start */
    _Atomic uint64_t clock_error_ns; /* this server's clock less the cluster's time, modulo 2^64 */
    _Atomic uint64_t missing_homes;  /* as bits: those with a file RB_JS_MISSING_HOME */
};

/** The limit that the server reports, and lets streams reserve. It rises to max_storage for streams that have more. */
static inline int64_t rb_js_storage_limit(const struct rb_js_settings *settings,
                                          const struct rb_js_shared *shared)
{
    const int64_t safe = settings->safe_storage;
    return safe == 0 || shared->storage > safe || shared->reserved_storage > safe
               ? settings->max_storage
               : safe;
}

struct rb_js_options {
    struct rb_core *core;
    const struct rb_js_settings *settings;
    struct rb_js_shared *shared;
    struct rb_disk *disk; /* of this shard's directory; completions come through rb_js_complete */
    /**
     * The log, still opening (no event taken yet). rb_js_create takes it and polls it;
     * rb_js_destroy destroys it.
     */
    struct rb_wal *log;
    const struct rb_histogram *log_write_ns, *log_batch_records; /* for the monitor; may be NULL */
    /**
     * Limits of an account by its id, then those of its tiers if it has some; false: JetStream is off
     * for it. Asked again when the account has changed.
     */
    bool (*limits)(void *ctx, uint32_t account, struct rb_js_limits ret_limits[1 + RB_JS_TIERS]);
    /**
     * For tests that are the group of a stream themselves: it has other replicas, so it follows
     * after a start until rb_js_stream_lead(). NULL: as the log says.
     */
    bool (*is_replicated)(void *ctx, uint64_t group);
    /** Called once for each missing file of the log, unless all streams have other replicas. May be NULL. */
    void (*note_missing)(void *ctx);
    void *ctx;
    /**
     * The homes of other servers, which may have other replicas of streams (replica/peers.h); lives
     * until the log is open. The home sets log, disk, budget, pools, env and text_log, and the
     * incarnation if that is 0. NULL: there are none.
     */
    const struct rb_js_peers_options *peers;
    /** Set with `peers`: the cluster's streams are assigned by the meta group (meta/meta.h). */
    struct rb_js_feed *feed;
    struct rb_js_homes *homes; /* NULL: the server has no other one */
    uint32_t home;             /* its number among those */
};
struct rb_js_stats {
    struct rb_counter publishes, acks, refused, delivered, redelivered, consumer_acks, api_total,
        api_errors;
    struct rb_counter staged;      /* messages that the log has only by their place */
    struct rb_histogram commit_ns; /* from proposal to durable */
};

/**
 * Functions of the API and of snapshots that streams call, since streams may not include their headers
 * (ROOMS).
 */
struct rb_js_api_hooks {
    const struct rb_js_endpoint *endpoints; /* the subjects of the API (request/request.h) */
    /**
     * Subscribes the direct get subjects that the stream's configuration asks for; called when the
     * stream starts to serve, and when its configuration changes.
     */
    enum rb_err (*direct_open)(struct rb_js_stream *stream);
    /** Removes them; called when the stream is deleted or stops serving. */
    void (*direct_close)(struct rb_js_stream *stream);
    /**
     * In a cluster: answers the request that made or changed a stream, whose leader is here
     * (meta/assign.h). `error` code 0: the stream serves with the new configuration. `stream` NULL:
     * it could not be made. `answer` is borrowed. NULL: nobody answers.
     */
    void (*answer_applied)(struct rb_js_account *account, struct rb_js_stream *stream,
                           const struct rb_js_assignment_answer *answer,
                           const struct rb_js_error *error);
    /**
     * In a cluster: a stream has taken the lead or lost it. `consumer` not NULL: one of its consumers
     * has begun to deliver here.
     */
    void (*lead_changed)(struct rb_js_stream *stream, struct rb_js_consumer *consumer, bool leads);
    /** These three are rb_js_admit(), rb_js_admit_tell() and rb_js_admit_answered() (control/control.h). */
    void (*admit)(struct rb_js_account *account, struct rb_js_admission *admission,
                  struct rb_js_change *change);
    void (*tell_state)(struct rb_js_account *account, struct rb_slice name);
    void (*end_ticket)(struct rb_js_account *account, uint64_t ticket);
    /** In the account's home: the configuration of a stream in any home or server. NULL: there is none. */
    const struct rb_js_stream_config *(*config_of)(const struct rb_js_account *account,
                                                   struct rb_slice name);
    /** The replica lacks entries up to `index`, which the server `from` has no longer one by one. */
    void (*want_snapshot)(struct rb_js_stream *stream, uint64_t from, uint64_t index);
    /** Messages that the store found damaged are to be fetched from other replicas. */
    void (*repair)(struct rb_js_stream *stream);
    /** A view of the stream's store is there, or has failed. */
    void (*viewed)(struct rb_js_stream *stream, enum rb_err err);
    /** Ends the stream's transfers of snapshots. */
    void (*snapshots_end)(struct rb_js_stream *stream);
    /** The name of a server that has a replica of the stream; empty: not known. */
    struct rb_slice (*server_name)(const struct rb_js_stream *stream, uint64_t node);
    /** The meta group's stream has other records than before. */
    void (*rebuild_meta)(struct rb_js *js);
    /** True if no other leader has the messages that this one could not propose. */
    bool (*had_message_alone)(const struct rb_js_stream *stream);
    /** These two are rb_js_api_take_diverted() and rb_js_api_is_answering() (api/api.h). */
    void (*take_diverted)(struct rb_js_stream *stream, const struct rb_msg *msg, bool leads);
    bool (*is_answering)(const struct rb_js_stream *stream, uint64_t before_ns);
};

/** A timer in js->wheel with its owner; its kind is an enum rb_js_timer. */
struct rb_js_alarm {
    struct rb_timer timer;
    /* struct rb_js_consumer for CONSUMER, struct rb_js_stream for STREAM, else see the timer's
     * file */
    void *owner;
};

/** What all rooms see of a home. The rest is in struct rb_js_home (home/home_inside.h). */
struct rb_js {
    struct rb_js_options options;
    struct rb_core *core;
    struct rb_env *env;
    struct rb_log *text_log;
    struct rb_budget *budget;
    const struct rb_js_settings *settings;
    struct rb_js_shared *shared;
    struct rb_js_homes *homes;
    struct rb_wal *log;
    struct rb_disk *disk;
    struct rb_msgstore_home *store_home;
    /* of this turn of the shard; wall_ns goes back only in a cluster, when it was seconds ahead */
    uint64_t now_ns, wall_ns;
    bool ready_to_serve, failed; /* the two ends of the start */
    bool close_begun, closing;   /* from rb_js_close(); from when streams have stopped listening */

    struct rb_js_accounts accounts;
    struct rb_js_space space;
    struct rb_js_notes notes;
    struct rb_list calls;    /* calls.h: fetched, and not run yet */
    uint64_t through_shards; /* calls.h: the shards that its calls have ever passed through */
    struct rb_list ready;    /* struct rb_js_consumer.link: may have something to deliver */

    /* These parts lie in struct rb_js_home, since this header may not include theirs. */
    struct rb_js_states *states;           /* states.h */
    struct rb_js_streams *streams;         /* stream/stream.h */
    struct rb_js_barriers *barriers;       /* stream/barrier.h */
    struct rb_js_leaders *leaders;         /* leader/leader.h */
    struct rb_js_successions *successions; /* handover/handover.h */
    struct rb_js_moving *moving;           /* move/move.h */
    struct rb_js_sourcing *sourcing;       /* source/source.h */
    struct rb_js_remotes *remotes;         /* remote/remote.h */
    struct rb_js_reclaim *reclaim;         /* lifecycle/reclaim.h */
    struct rb_js_assigning *assigning;     /* meta/assignment.h */

    struct rb_js_taking *taking;       /* takeover/home.c; NULL: no take-over is under way */
    struct rb_js_inplace *inplace;     /* inplace/turn.c; NULL: no recovery is under way */
    struct rb_js_rebalance *rebalance; /* rebalance/run.c; NULL: no run, nor a recent one */
    struct rb_js_peers *peers;         /* others.c; NULL: none, or the log is not open yet */
    struct rb_js_snapshots *snapshots; /* others.c; NULL: none */
    struct rb_js_meta *meta;           /* NULL: the server is in no cluster */
    /* drawn when the log was made (replica/peers.h); 0: not known yet, or the server is in no
     * cluster */
    uint64_t incarnation;
    uint64_t node; /* this server, as groups know it; likewise */

    struct rb_wheel wheel;           /* timers, of kind enum rb_js_timer */
    struct rb_js_pools pools;        /* commands, ids, answers */
    struct rb_log_limit still_limit; /* of brake.c's warning */
    struct rb_log_limit letter_limit;
    struct rb_timer lead_log_timer;
    char failure[768]; /* why it cannot start */
    struct rb_js_stats stats;
    struct rb_js_api_hooks api;
    /** rb_js_assign_review(); a stream calls it when its leader or its consumers have changed. */
    void (*review_record)(struct rb_js_stream *stream);
};

enum rb_js_timer {
    RB_JS_TIMER_CONSUMER = 1, /* delivery/: ack wait, heartbeat, pull expiry, inactivity, pause */
    RB_JS_TIMER_STREAM,       /* leader/timer.c: expiry, dedup window */
    RB_JS_TIMER_HANDOVER,
    RB_JS_TIMER_SUCCESSION,
    RB_JS_TIMER_UPKEEP, /* home/upkeep.c */
    RB_JS_TIMER_API,    /* api: snapshot flow and the like */
    RB_JS_TIMER_SOURCE,
    RB_JS_TIMER_SOURCES,
    RB_JS_TIMER_SCHEDULE, /* schedule.c: one is due */
    RB_JS_TIMER_ASSIGN,   /* meta/assign.c: a decision is looked at again */
    RB_JS_TIMER_ERASURE,
    RB_JS_TIMER_RECLAIM,
    RB_JS_TIMER_TOMBSTONE,
    RB_JS_TIMER_LEAD_LOG,
};

/** Bounds a pass over streams, groups, consumers or timers; simulators make it short. */
static inline struct rb_pass rb_js_pass(const struct rb_js *js)
{
    return rb_pass_of(js->env, js->core->chores.slice_steps);
}

/** read->tag of the log's reads for meta/identity.c. */
#define RB_JS_READ_META 0x4d455441u
/** The same for move/copy.c. */
#define RB_JS_READ_MOVE 0x4d4f5645u

/** Owner of a wait for a message's body. */
enum rb_js_wait_tag {
    RB_JS_WAIT_CONSUMER = 1,
    RB_JS_WAIT_API,
    RB_JS_WAIT_STREAM,
    RB_JS_WAIT_UPLOAD,
    RB_JS_WAIT_SCHEDULE,
    RB_JS_WAIT_META,
    RB_JS_WAIT_REMOTE,
};

/** Writes `from`, and returns that copy. */
static inline struct rb_slice rb_js_copy_into(struct rb_writer *out, struct rb_slice from)
{
    struct rb_slice copy = rb_slice_of(out->at, from.len);
    rb_write_slice(out, from);
    return copy;
}

/** True in lame duck mode, and after rb_js_close(): the home wants no leads and no new replicas. */
static inline bool rb_js_leaves(const struct rb_js *js)
{
    return js->core->lame_duck || js->close_begun;
}

/** True if the server is in no cluster. */
static inline bool rb_js_is_alone(const struct rb_js *js)
{
    return js->options.peers == NULL && !js->homes->options.clustered;
}
/** True if another server may inherit the messages of a leader here, which needs a route. */
static inline bool rb_js_may_have_heirs(const struct rb_js *js)
{
    return js->meta != nullptr && js->core->cluster.live != 0;
}
/** True until the operator has accepted that this home, or a file of its log, was missing. */
static inline bool rb_js_home_was_missing(const struct rb_js *js)
{
    const uint64_t homes = atomic_load_explicit(&js->shared->missing_homes, memory_order_relaxed);
    return (homes >> js->options.home & 1) != 0;
}
/** A call to the account's home. */
static inline struct rb_js_call rb_js_call_to_account(const struct rb_js_account *account,
                                                      void (*take)(struct rb_js *,
                                                                   struct rb_js_call *))
{
    struct rb_slice name = account->ledger->name;
    return (struct rb_js_call){ .take = take,
                                .to = rb_js_account_home(account->js->homes, name),
                                .account_name = name };
}
/** The home for a new stream, as rb_js_location_hold() takes it. */
static inline uint32_t rb_js_new_home(const struct rb_js *js)
{
    return rb_js_catalog_place(&js->homes->catalog, js->core->descriptors, js->now_ns);
}
/** The other homes that have streams of the account, as bits. */
static inline uint64_t rb_js_other_homes(const struct rb_js_account *account)
{
    return rb_js_ledger_homes(account->ledger) & ~(UINT64_C(1) << account->js->options.home);
}
/** The home of a stream of this server, if that is another one; else RB_JS_NO_HOME. */
static inline uint32_t rb_js_other_home(const struct rb_js_account *account, struct rb_slice stream)
{
    const struct rb_js *js = account->js;
    uint32_t home = js->homes->options.home_count == 1 ? RB_JS_NO_HOME
                                                       : rb_js_ledger_find(account->ledger, stream);
    return home == js->options.home ? RB_JS_NO_HOME : home;
}
/** True while the account's home validates the creation or an update of a stream of this home. */
static inline bool rb_js_is_admitting(const struct rb_js_account *account, struct rb_slice stream)
{
    return account->admitting.count > 0 &&
           rb_map_find(&account->admitting, rb_slice_hash(stream), stream) != NULL;
}

/**
 * Sends a message of the server to the subscribers of `to`, who see it with subject `subject`
 * (empty: `to`). True if somebody received it. Nothing is sent to subjects on which JetStream acts
 * (proto/reserved.h).
 */
bool rb_js_send(struct rb_js_account *account, struct rb_slice to, struct rb_slice subject,
                struct rb_slice reply, uint32_t header_len, struct rb_slice payload);
/** The same, so that the receiver can fill the window with that `feeder` (core/conn/feeders.h). */
bool rb_js_send_in_window(struct rb_js_account *account, struct rb_slice to,
                          struct rb_slice subject, struct rb_slice reply, uint32_t header_len,
                          struct rb_slice payload, uint32_t feeder);
/** As rb_js_send(), for a body without headers or a reply subject. */
void rb_js_send_body(struct rb_js_account *account, struct rb_slice to, struct rb_slice body);
#define RB_JS_STATUS_MAX 1024u
/** The bytes that rb_js_send_status() sends, in `out`; empty: they are too many. */
struct rb_slice rb_js_status_write(uint8_t out[RB_JS_STATUS_MAX], struct rb_slice line,
                                   struct rb_slice fields);
/**
 * Sends a status message: "NATS/1.0 <line>\r <fields>\r ", no body. `fields` are whole lines with
 * CRLF, and may be empty.
 */
void rb_js_send_status(struct rb_js_account *account, struct rb_slice to, struct rb_slice reply,
                       struct rb_slice line, struct rb_slice fields);
/**
 * Publishes an advisory or metric if somebody listens. `members` are JSON members without the outer
 * braces; they follow type, id and timestamp.
 */
void rb_js_advise(struct rb_js_account *account, struct rb_slice subject, struct rb_slice type,
                  struct rb_slice members);
/** The same in the system account, which has no JetStream of its own. */
void rb_js_advise_system(struct rb_js *js, struct rb_slice subject, struct rb_slice type,
                         struct rb_slice members);
