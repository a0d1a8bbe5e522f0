/* meta.h - the meta group: all servers of a cluster agree on which streams there are and which
 * servers have their replicas (docs/internals/meta.md).
 *
 *   request --> home of the account, on the server that leads the meta group: validated by its assignments
 *       --rb_js_meta_propose()--> home 0 --record, committed--> home 0 of every server
 *       --feed--> homes of the account and of the replica, on every server: assignment.h, then assign.h carries it out
 *
 * 1. Records change assignments in one order, the same on all servers and homes.
 * 2. A home validates requests about its accounts alone: what it has proposed counts at once
 *    (rb_js_assignment.version 0), and is forgotten when this server ceases to lead.
 * 3. A server that leads has all records of earlier leaders. */
#pragma once

#include "js/meta/assignment.h"
#include "raft/raft.h"
#include "ringbus/bounds.h"

struct rb_js_feed;

#define RB_JS_TAGS_MAX 1024
#define RB_JS_FILTER_WORDS 32u

enum rb_js_server_fault {
    RB_JS_FAULT_DISK_FULL = 1,
    RB_JS_FAULT_NO_MEMORY = 2,
    RB_JS_FAULT_LOG_FAILED = 4,
};

enum rb_js_access_state : uint8_t {
    RB_JS_ACCESS_UNKNOWN, /* it runs release 0.5.0 */
    RB_JS_ACCESS_WORKS,
    RB_JS_ACCESS_LACKS, /* it has no object storage, or its requests fail */
};

/** What a server says of itself, for placement and monitoring. */
struct rb_js_server {
    char name[256];
    uint64_t number;           /* rb_js_server_number(name) */
    char id[64];               /* of this life of it; empty: not known */
    char cluster[256];         /* its name; empty: not known */
    char tags[RB_JS_TAGS_MAX]; /* separated by blanks, in lower case */
    bool online;               /* heard of lately, and not about to end */
    bool empties;              /* it gets no new replicas: rb_js_meta_empty() */
    bool lame_duck; /* it gets no leads, and new replicas only as one that is offline does */
    uint8_t faults; /* enum rb_js_server_fault; likewise */
    enum rb_js_access_state access; /* to the bucket */
    bool takes_over;                /* it has streams of nats-server that the meta group may lack */
    bool is_edge; /* it extends its hub's JetStream, and does not vote in the hub's meta group */
    bool too_old; /* for the cluster's version, or for this release; it gets no new replicas */
    bool removed; /* rb_js_meta_removed() */
    bool member;  /* of the meta group */
    bool current; /* has all records; a follower knows it of others a second late */
    uint64_t lag; /* records that it lacks; likewise */
    uint64_t heard_ns;                                   /* core's clock */
    int64_t storage_max, storage_used, storage_reserved; /* used: at least what streams have */
    int64_t memory_max, memory_used, memory_reserved;
    uint32_t replicas;    /* of streams with several */
    uint32_t streams;     /* with a replica there, also those with one */
    uint32_t incomplete;  /* groups that it leads and that lack a current follower */
    bool balances;        /* it gives and takes leads by the next two (balance.c) */
    uint32_t leads;       /* of streams with several replicas */
    uint64_t load;        /* of all streams that it leads */
    uint64_t counted_ns;  /* when this server last proposed a change of its streams; core's clock */
    uint64_t reserved_ns; /* the same for the reserved bytes */
    /** What each home drew when its log was made (replica/peers.h). */
    uint32_t home_count;
    uint32_t protocol; /* the highest version that it knows; 0: it has not been heard */
    uint32_t version;  /* of its cluster, as it knows it (version.c) */
    uint64_t incarnations[RB_SHARDS_MAX];
    uint32_t filter_words;                 /* of `accounts`; 0: it serves all */
    uint64_t accounts[RB_JS_FILTER_WORDS]; /* edge.c */
};
/** True if the stream uses the bucket, and that server cannot. */
bool rb_js_server_is_cut_off(const struct rb_js_server *server,
                             const struct rb_js_stream_config *config);
/** False for an edge that has bound no account to that one. */
bool rb_js_server_serves(const struct rb_js_server *server, const struct rb_js_account *account);
/** Tells the other servers soon which accounts this one serves. */
void rb_js_meta_rebound(struct rb_js *js);

/** The servers of the cluster, this one first. */
struct rb_js_servers {
    struct rb_js_server *items;
    uint32_t count;
};
/* NULL: that server is not known. */
const struct rb_js_server *rb_js_server_named(const struct rb_js_servers *servers,
                                              struct rb_slice name);
const struct rb_js_server *rb_js_server_numbered(const struct rb_js_servers *servers,
                                                 uint64_t number);
/** A server that takes over a store of nats-server; NULL: there is none. */
const struct rb_js_server *rb_js_server_taking_over(const struct rb_js_servers *servers);
/** Returns the name of the cluster in which a stream is to be; `otherwise` if no member is known. */
struct rb_slice rb_js_cluster_of(const struct rb_js_servers *servers,
                                 const struct rb_js_meta_record *doc, struct rb_slice otherwise);
/** Ignores case. */
bool rb_js_server_has_tag(const struct rb_js_server *server, struct rb_slice tag);

/* ---- of a server; any thread ---- */

struct rb_js_founders {
    uint32_t count;
    uint64_t numbers[RB_RAFT_MEMBERS_MAX]; /* this server's included */
};

struct rb_js_feed_options {
    struct rb_slice server_name; /* must outlive the feed */
    /**
     * The servers that found the cluster: all that its explicit routes and gateways name. False: some have not
     * been reached yet.
     */
    bool (*founders)(void *ctx, struct rb_js_founders *ret_founders);
    /** Writes which explicit routes are missing, and why; "": none. May be NULL. */
    void (*missing)(void *ctx, char *out, size_t cap);
    /** Copies the name of a nats-server with JetStream in the super-cluster. False: there is none. May be NULL. */
    bool (*foreign)(void *ctx, char out[256]);
    /** True if a leaf node link of this server has extended its hub's JetStream. May be NULL. */
    bool (*is_edge)(void *ctx);
    /** Takes the servers of the meta group, each second and when they change. May be NULL. */
    void (*servers)(void *ctx, const struct rb_js_servers *servers);
    /** Wakes the shard of a home. */
    void (*wake)(void *ctx, uint32_t home);
    void *ctx;
    uint32_t home_count;
};
/** Homes of one server tell each other here. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_feed_create(const struct rb_js_feed_options *options,
                                            struct rb_js_feed **ret_feed);
/** Call when all homes are gone. NULL is allowed. */
void rb_js_feed_destroy(struct rb_js_feed *feed);
/** This server's tags, as in struct rb_js_server; it has none before. */
void rb_js_feed_set_tags(struct rb_js_feed *feed, const char *tags);
/** Copies at most `max` servers, this one first; returns their number. */
uint32_t rb_js_feed_servers(struct rb_js_feed *feed, struct rb_js_server *out, uint32_t max);

#define RB_JS_LACKING_MAX 320
struct rb_js_meta_status {
    uint64_t cluster; /* random number of the cluster; 0: not formed */
    uint64_t term;
    uint64_t
        leaderless_ns;   /* since when there has been no leader, by core's clock; 0: there is one */
    uint32_t size;       /* members of the meta group */
    uint32_t voters;     /* those of them that vote */
    bool formed;         /* this server belongs to a cluster's JetStream */
    bool removed;        /* this server was removed from it, and takes no part any more */
    bool leads;          /* this server leads the meta group */
    bool has_records;    /* this server's replica of the meta group is not empty */
    bool left_hub;       /* and is that of a hub, for which the server has no remote */
    bool lacks_majority; /* for long, as `lacking` says */
    bool rescues;        /* rb_js_meta_rescue() was called, and there is no leader yet */
    bool refuses;        /* it founds no cluster beside a nats-server that has JetStream */
    bool set_aside;    /* the cluster went on without this server, which serves nothing any more */
    uint32_t version;  /* rb_js_homes.version */
    bool doubted;      /* it may be a clone, and serves nothing meanwhile */
    char too_old[256]; /* name of a server that is refused for its release; empty: none */
    char leader[256];  /* name; empty: there is none, or it is not known */
    /** Without a leader: which voters lack for a majority, or why it refuses. Empty: neither. */
    char lacking[RB_JS_LACKING_MAX];
};
void rb_js_feed_status(struct rb_js_feed *feed, struct rb_js_meta_status *ret_status);

/* ---- of a home; on its thread ---- */

/** The home's part; js->meta, made at the start if options.feed is set. */
struct rb_js_meta;

/* Calls of the home that has it (src/js/home) */

/** Makes js->meta. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_meta_create(struct rb_js *js);
/**
 * Goes on with reading the numbers by which others know this home. True: they are there, or the server is
 * in no cluster. Then groups may be opened.
 */
bool rb_js_meta_known(struct rb_js *js, bool *ret_failed);
/**
 * Call once the home is ready to serve. True: the store is this server's. False: that is not known yet,
 * or js->failed says whose it is.
 */
bool rb_js_meta_named(struct rb_js *js);
/** Takes a read of the log whose tag is RB_JS_READ_META, or a write with RB_JS_WRITE_META. */
void rb_js_meta_was_read(struct rb_js *js, struct rb_wal_read *read);
void rb_js_meta_written(struct rb_js *js, struct rb_wal_write *write);
/** For whoever has the replication links: a server has come (`home_count` homes) or gone (0). */
void rb_js_meta_changed(struct rb_js *js, uint64_t node, uint32_t home_count);
/** For home 0, once it serves: `server` (empty: not known) has refused a route, since another one has this server's name. */
void rb_js_meta_refused(struct rb_js *js, struct rb_slice server);
/** Call when all homes have recovered their streams; only then the home takes records. */
void rb_js_meta_open(struct rb_js *js);
/** The server's tags or limits may have changed: the others are told in the next turn. */
void rb_js_meta_reloaded(struct rb_js *js);
/** A turn of the shard begins. */
void rb_js_meta_begin(struct rb_js *js);
/** Once a turn. True: there was work. */
bool rb_js_meta_turn(struct rb_js *js);
uint64_t rb_js_meta_due(const struct rb_js *js);
/** The home closes: proposals end with RB_ERR_LEADER. */
void rb_js_meta_close(struct rb_js *js);
/** True while the log uses its memory. */
bool rb_js_meta_busy(const struct rb_js *js);
/** Forgets all assignments; call before the streams are freed. */
void rb_js_meta_end(struct rb_js *js);
/** Call when the streams are freed. */
void rb_js_meta_destroy(struct rb_js *js);
/**
 * Another state took the place of the meta group's stream (a snapshot): all homes are told of all records,
 * and forget streams that have none.
 */
void rb_js_meta_rebuild(struct rb_js *js);

/** True if the server is in a cluster, so that streams are assigned by the meta group. */
static inline bool rb_js_in_cluster(const struct rb_js *js)
{
    return js->meta != NULL;
}
/* The home's own copies of what the feed has; they change between turns, and in rb_js_meta_turn(). */
const struct rb_js_servers *rb_js_meta_servers(const struct rb_js *js);
const struct rb_js_meta_status *rb_js_meta_status_of(const struct rb_js *js);
/** The name of the server with that number; empty: it is not known. */
struct rb_slice rb_js_meta_server_name(const struct rb_js *js, uint64_t number);
/** True if this server leads the meta group, and this home has all its records. */
bool rb_js_meta_leads(const struct rb_js *js);
/** True also if that was so less than `ns` ago. Call it in a cluster only. */
bool rb_js_meta_led(const struct rb_js *js, uint64_t ns);

/** True if this server answers nothing: the cluster went on without it, or it may be a clone. */
bool rb_js_meta_set_aside(const struct rb_js *js);
/** True if a nats-server with JetStream is in the cluster, or behind a gateway that no domain keeps apart. */
bool rb_js_meta_beside_foreign(const struct rb_js *js);
/** True if this home has yet to take something that home 0 has told. Call it in a cluster only. */
bool rb_js_meta_lags(struct rb_js *js);
/** Grows with each record, whichever home it is for. Likewise. */
uint64_t rb_js_meta_records_seen(const struct rb_js *js);
/** A timer of the home's wheel that rests while nothing happens to the home's groups and streams. Zeroed at first. */
struct rb_js_meta_wait {
    struct rb_list link;
    struct rb_timer *timer; /* NULL: it does not wait */
    uint64_t delay_ns;
};
/** Arms `timer` for `delay_ns` after the next record or turn of a group. Lends `wait` until then. Likewise. */
void rb_js_meta_wait(struct rb_js *js, struct rb_js_meta_wait *wait, struct rb_timer *timer,
                     uint64_t delay_ns);
/** Harmless if it does not wait. */
void rb_js_meta_wait_end(struct rb_js_meta_wait *wait);
/** Forgets what other servers reported too long before `now_ns` of the account's usage; UINT64_MAX: all. */
void rb_js_peer_usage_expire(struct rb_js_account *account, uint64_t now_ns);

/** True if it keeps the cluster's version from being raised. One that is away may return with the former release. */
bool rb_js_server_holds_back(const struct rb_js_server *server);
/** A server that holds the version back; NULL: there is none. */
const struct rb_js_server *rb_js_version_obstacle(const struct rb_js *js);
/** On the server that leads: has it raised at once, unless there is an obstacle. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_version_raise(struct rb_js *js);
/** Home 0, when it has recovered: true if other servers look for its replicas in the homes of the accounts. */
bool rb_js_version_pins(const struct rb_js *js);

/** Embedded in whoever proposes; lent until done(). */
struct rb_js_proposal {
    struct rb_list link;
    /** Not 0: the change counts here at once, but is proposed by rb_js_meta_release(), or at this time. */
    uint64_t held_ns;
    /**
     * Not 0: done() waits for the stream's leader to give the record's answer, until this time; longer if the
     * decision itself took nearly that long.
     */
    uint64_t until_ns;
    /**
     * RB_OK: decided, and this home has the assignment. RB_ERR_TIMEOUT: decided, but not answered. RB_ERR_LEADER:
     * perhaps decided, perhaps not. Others: refused, as rb_js_group_propose() has them (RB_ERR_SPACE: disks are
     * full).
     */
    void (*done)(struct rb_js_proposal *proposal, enum rb_err err);
};
/**
 * Proposes a record, for an account whose home this is. RB_ERR_LEADER: this server does not lead;
 * RB_ERR_BUSY: another change of this stream is not decided yet; RB_ERR_MEMORY. Nothing was
 * proposed then, and done() is not called.
 */
[[nodiscard]] enum rb_err rb_js_meta_propose(struct rb_js_account *account,
                                             const struct rb_js_meta_record *doc,
                                             struct rb_js_proposal *proposal);
/** Proposes a change that is held. `withdraws`: takes it back instead, and calls done() with RB_ERR_STALE. */
void rb_js_meta_release(struct rb_js *js, const struct rb_js_proposal *proposal, bool withdraws);
/** False: a newer record would take the answer away before the stream's leader has given it. */
bool rb_js_assignment_answered(const struct rb_js_assignment *assignment);
/**
 * The leader of a stream tells the meta leader that its members have everything: those that are
 * `leaving` may go. Called each second until a newer record says so.
 */
void rb_js_meta_settled(struct rb_js_assignment *assignment);
/** Likewise: this server cannot have the replica that it is to have, so another one should. */
void rb_js_meta_unable(struct rb_js_assignment *assignment);

/* Members of the meta group; on any home of the server that leads it. RB_ERR_LEADER, RB_ERR_MISSING,
 * RB_ERR_BUSY. */

/** The lead goes to that server; empty: to the one that is best off. */
[[nodiscard]] enum rb_err rb_js_meta_move(struct rb_js *js, struct rb_slice server);
/** Removes a server that will not return; it is told so when it does. `number`: rb_js_server_number(name) */
[[nodiscard]] enum rb_err rb_js_meta_remove(struct rb_js *js, uint64_t number);
/**
 * Others take over the replicas of a server, as far as they can; it stays a member. It gets no new
 * ones until that is done and it has started again, or until rb_js_meta_readmit().
 */
[[nodiscard]] enum rb_err rb_js_meta_empty(struct rb_js *js, uint64_t number);
[[nodiscard]] enum rb_err rb_js_meta_readmit(struct rb_js *js, uint64_t number);
/** True if that server was removed for good. */
bool rb_js_meta_removed(const struct rb_js *js, uint64_t number);

/**
 * On the server that leads: proposes that a stream in memory, of which no replica is left, begins empty on
 * `members`. Errors as rb_js_meta_propose().
 */
[[nodiscard]] enum rb_err rb_js_meta_begin_anew(const struct rb_js_assignment *assignment,
                                                const struct rb_doc_strings *members,
                                                const struct rb_js_server *servers,
                                                uint32_t server_count);

/* Without a majority (docs/operations.md) */

/**
 * A person allows the meta group to go on without a majority, once `quorum` servers with records have been told
 * so (rescue.c). On any home of each server that is left. RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_js_meta_rescue(struct rb_js *js, uint32_t quorum);
/**
 * On the server that leads: proposes a record with doc->rescue, which gives the stream's group a new number. `lost`:
 * removed servers that had a replica; each is set aside when it returns. Errors as rb_js_meta_propose().
 */
[[nodiscard]] enum rb_err rb_js_meta_rescue_stream(struct rb_js_account *account,
                                                   const struct rb_js_meta_record *doc,
                                                   const uint64_t *lost, uint32_t lost_count,
                                                   struct rb_js_proposal *proposal);

/** Subject of the records about servers; of a stream's none begins so. */
#define RB_JS_SERVER_SUBJECT "%."

/* lead_log.c */
/** Logs that this server has become the stream's leader, or steps down. The line may wait for js->lead_log_timer. */
void rb_js_lead_log_add(const struct rb_js_stream *stream, bool leads);
/** Logs the waiting lines of all homes. */
void rb_js_lead_log_flush(struct rb_js *js);
