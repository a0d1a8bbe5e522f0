/* world.h - whole servers with JetStream, their clients, and what those may expect
 * (tests/sim/README.md).
 *
 *   run.c: rounds --> hurt.c --> servers.c <--requests-- workload.c
 *     |                             `--> answers.c
 *     `--heal, quiet point--> check.c: what every server has
 *
 * A round is the time between two quiet points, at which every request is answered or lost for good.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "client.h"
#include "edge.h"
#include "hosts.h"
#include "ledger.h"
#include "sweep.h"

#define SERVERS_MAX 5
#define HOSTS_MAX (SERVERS_MAX + 1) /* the host after the last server is the clone's */
#define STREAMS_MAX 32
#define MESSAGES_MAX 1024 /* of a stream */
#define BODY_BYTES_MAX 16384
#define NO_SERVER UINT32_MAX

SWEEP_TOTALS(backups_noticed, clones_refused, conversions, snapshots, moves, created, grown, shrunk,
             deleted, lost_streams, acked, delivered, confirmed, read, compared, ordered, letters,
             fresh_gets, refused_gets, followed, arrivals, excused, refused, repeats, listings,
             objects, downloads, evicted, removals, heal_ns);

struct server {
    struct node node;
    char name[16];
    struct sim_client client;
    uint32_t key_owner; /* the server whose keys its disks have */
    uint32_t keying;    /* which of them it uses, and which cipher */
};

/** Published to "s.<stream>.<number>", with its number as the message id. */
struct message {
    uint64_t seq; /* 0: no client has seen one */
    uint64_t sent_ns;
    uint32_t body_len;
    uint32_t confirmed_pull; /* pulls from this one on began after its ack was confirmed; 0: none */
    bool acked, delivered;
    bool removed, erased; /* a client has asked for that */
};

/** A setting in a stream's metadata, and the bytes that it leaves on the disk at a quiet point. */
struct local_limit {
    const char *json;
    uint64_t bytes;
};

/*  CREATING --> LIVE <--> UPDATING
 *                `--> DELETING --> DELETED --quiet point--> GONE */
enum stream_state {
    STREAM_CREATING,
    STREAM_LIVE,
    STREAM_UPDATING,
    STREAM_DELETING,
    STREAM_DELETED,
    STREAM_GONE,
};

/** What a fault has done to the only replica of a stream. */
enum stream_loss {
    LOSS_NONE,
    LOSS_WHOLE,       /* no server has the stream: none may acknowledge a message for it */
    LOSS_ROLLED_BACK, /* an old backup has a part of it: nothing is promised */
};

/** One stream from its creation on; a later one may have the same name. */
struct stream {
    char name[12];
    enum stream_state state;
    enum stream_loss loss;
    uint32_t replicas;
    uint32_t changed_round;
    uint32_t
        closed_count; /* LOSS_WHOLE, GONE: messages from this one on must not be acknowledged */
    bool has_consumer, shrunk, scales;
    uint64_t asked_ns, pulled_ns;
    uint32_t pull_sid, pull_host; /* of the last pull */
    uint32_t message_count;
    struct message messages[MESSAGES_MAX];
    uint32_t at_seq[MESSAGES_MAX + 1]; /* 1 + the number of the message; 0: not known */
    /* In seeds with a bucket */
    const struct local_limit *local; /* NULL: none */
    uint32_t holders; /* a bit for each server that had it when it was last healthy */
    enum removal {
        REMOVAL_NONE,
        REMOVAL_DELETE,
        REMOVAL_ERASE,
        REMOVAL_PURGE
    } removal; /* unanswered */
    uint32_t removal_seq, removal_count, removed_count;
};

/** What clients begin. They always repeat what has no answer. */
struct load {
    bool publishes, creates, updates, deletes;
    bool regrows; /* also grows a stream that was shrunk in the round before */
};

#define KEY_COUNT 6
#define JOBS_MAX 1024
#define VALUES_MAX 2048

/** A message for the consumer with order per key and dead letters, published to "k.<key>.<number>". */
struct job {
    enum { FATE_ACK, FATE_TERM, FATE_POISON } fate; /* what workers make of it in the end */
    uint32_t key, before;                   /* 1 + the number of the key's previous job; 0: none */
    uint32_t after;                         /* likewise */
    uint32_t entry;                         /* in the ledger */
    uint64_t sent_ns;                       /* the publish, later the ack */
    uint64_t first_delivery, last_delivery; /* consumer sequences; 0: none arrived */
    uint64_t letter_seq;                    /* 0: the target does not have it */
    char ack_subject[96];                   /* empty: no worker has ended it */
    bool stored, confirmed;
};

/** The model of jobs.c and values.c. */
struct settings {
    bool on;
    uint32_t made; /* a bit for each stream and consumer that exists */
    uint64_t asked_ns, pulled_ns;
    uint32_t retention;
    uint32_t job_count, newest[KEY_COUNT]; /* 1 + the number of the key's last job */
    struct job jobs[JOBS_MAX];
    uint64_t letter_count;
    uint32_t letters;        /* their stream, as a target of the ledger */
    uint64_t newest_value;   /* the highest sequence that was acknowledged */
    bool doomed[VALUES_MAX]; /* by sequence: a client has asked for its deletion */
    uint32_t write_count;
};

struct world {
    struct seed seed;
    uint64_t now_ns;
    struct rb_sim_net *net;
    char account[4];
    uint32_t server_count, round;
    uint32_t disk_lost_round; /* the last one with a lost disk or an old backup; 0: none */
    uint64_t disk_delay_ns;   /* at first */
    bool is_fast;             /* network and disks take less than a ms */
    struct server servers[HOSTS_MAX];
    struct sim_hosts hosts;
    uint32_t backup_count;   /* streams that clients had begun to create at the backup */
    struct sim_client admin; /* of the system account */
    uint32_t renamed_count;  /* names "other<n>" that were used */
    struct load load;
    struct settings settings;
    struct ledger ledger;
    struct edge edge;
    struct devices *devices; /* NULL: the seed has no MQTT clients */
    struct uploads *uploads; /* NULL: their scenario does not run */
    struct bucket *bucket;   /* NULL: the seed has none */
    struct stream streams[STREAMS_MAX];
    uint32_t stream_count, pull_count;
    struct totals *totals;
};

/* servers.c */
void system_begin(struct world *w);
/** Stops all servers in order, and frees their disks. */
void system_end(struct world *w);
/** Publishes; the answer goes to "r.<host>.<kind>.<stream>.<number>". */
void client_request(struct world *w, uint32_t host, const char *subject, char kind, uint32_t stream,
                    uint32_t number, const char *body);

/* hurt.c */
void fault_slow_links(struct world *w, uint32_t server, uint64_t bytes_per_s, uint64_t delay_ns);
/** Ends or pauses a server, or cuts, slows or heals links. */
void fault_any(struct world *w);
/** Restarts a server with other numbers of shards, and ends some of those starts halfway. */
void fault_reshard(struct world *w, uint32_t server);
/** Makes all links whole, and lets all servers run. */
void faults_heal(struct world *w);
/** Copies its disks to `hosts.backup`. */
void fault_back_up(struct world *w, uint32_t server);
/* These three begin at a quiet point. */
/** It loses its disks, or gets the backup. */
void fault_set_back(struct world *w, uint32_t server, enum sim_fault fault);
void fault_clone(struct world *w, uint32_t server);
/** `name` NULL: a new one. */
void fault_rename(struct world *w, struct server *server, const char *name);

/* workload.c */
/** The kinds of requests, as their reply subjects name them. */
enum request {
    REQUEST_CREATE = 'c',
    REQUEST_UPDATE = 'u',
    REQUEST_DELETE = 'd',
    REQUEST_CONSUMER = 'n',
    REQUEST_PUBLISH = 'p',
    REQUEST_ACK = 'a',
    REQUEST_GET = 'g',
    REQUEST_REMOVE = 'm',
    REQUEST_JOB = 'j',    /* of jobs.c */
    REQUEST_VALUE = 'v',  /* of values.c */
    REQUEST_COPY = 'o',   /* of copies.c */
    REQUEST_UPLOAD = 'l', /* of uploads.c */
    REQUEST_ADMIN = 'r',  /* of the system account; any answer will do */
};
void workload_step(struct world *w);
/** A host with a connected client, if there is any. */
uint32_t workload_host(struct world *w);
void workload_create(struct world *w, uint32_t replicas);
/** Call before any other change of streams in the round. */
void workload_scale_all(struct world *w, uint32_t replicas);
void workload_delete(struct world *w, struct stream *stream);
void workload_publish(struct world *w, struct stream *stream, uint32_t body_len);
/** Writes the body of a message. */
void workload_body(char *out, uint32_t number, uint32_t len);
/** What clients still wait for; NULL: nothing. */
const char *workload_unfinished(const struct world *w);

/* jobs.c and values.c, for seeds with settings */
void jobs_step(struct world *w);
/** Notes the letters that servers have stored; call before clients hear anything. */
void jobs_watch(struct world *w);
/** `what` and `number` are those of the reply subject. */
void jobs_answer(struct world *w, uint32_t what, uint32_t number, const struct sim_op *reply);
void jobs_deliver(struct world *w, uint32_t host, const struct sim_op *reply);
/** What is not as it has to be in the end; NULL: nothing. */
const char *jobs_unfinished(struct world *w);
void values_step(struct world *w);
void values_answer(struct world *w, uint32_t what, uint32_t number, const struct sim_op *reply);
/** Bits of settings.made. */
enum made { MADE_JOBS, MADE_WORKERS, MADE_LETTERS, MADE_VALUES };

/* devices.c and devices_faults.c, for seeds with MQTT clients (devices.h) */
void devices_begin(struct world *w);
void devices_end(struct world *w);
void devices_step(struct world *w);
/** Reads; true if something arrived. */
bool devices_turn(struct world *w);
/** What is not as it has to be at a quiet point; NULL: nothing. */
const char *devices_unfinished(const struct world *w);
/** Begins at a quiet point; the caller heals the cluster. */
void devices_scenario(struct world *w, uint64_t number);

/* uploads.c and uploads_changes.c (uploads.h) */
static inline bool seed_has_uploads(uint64_t number)
{
    return number / 1000000 == 5;
}
/** Of those: a link is late by a minute or two, and stays open. */
static inline bool seed_has_late_links(uint64_t number)
{
    return number / 100000 == 51;
}
/** Begins and ends at a quiet point. */
void uploads_scenario(struct world *w);
void uploads_answer(struct world *w, uint32_t what, uint32_t number, const struct sim_op *reply);
/** False: the message is for another client. */
bool uploads_deliver(struct world *w, uint32_t host, const struct sim_op *reply);

/** The servers begin as those of the release before. In turn, seeds have settings, MQTT clients or an edge. */
static inline bool seed_has_upgrade(uint64_t number)
{
    return number / 1000000 == 6;
}

/* bucket.c and objects.c (bucket.h) */
void bucket_begin(struct world *w);
void bucket_end(struct world *w);
/** Call when all servers lose their disks, and streams without a local limit are GONE. */
void objects_lose_all(struct world *w);
const char *objects_newest_manifest(const struct world *w, const struct stream *stream);
/** True if it has answered a request. */
bool bucket_turn(struct world *w);
/** Makes it slow, failing or unreachable, or heals it. */
void bucket_fault(struct world *w);
/** No server reaches it until it is healed. */
void bucket_cut(struct world *w);
void bucket_heal(struct world *w);
/** Call when a server is backed up. */
void objects_back_up(struct world *w);
/** Call at the quiet point before a server loses its disks, or gets the backup. */
void objects_lose_disk(struct world *w, uint32_t server, bool backup);
/** What is not as it has to be in a cluster that is healthy otherwise; NULL: nothing. */
const char *objects_unsettled(struct world *w);
/** Runs until all late writes have landed, and their deletion is due. */
void objects_await_late_writes(struct world *w);

/* answers.c */
/** Checks a message that the client of `host` got, and notes it. */
void answers_take(struct world *w, uint32_t host, const struct sim_op *reply);

/* check.c */
/** NULL: the server has none, or does not run. */
struct rb_js_stream *check_replica(const struct world *w, uint32_t server, const char *name);
/** The same, also while the server ends. */
struct rb_js_stream *check_any_replica(const struct world *w, uint32_t server, const char *name);
/** One that has left its home, and not yet reached the next. */
const struct rb_js_stream *check_replica_in_transit(const struct world *w, uint32_t server,
                                                    const char *name);
/** The server that the meta group gave the only replica of a stream; NO_SERVER: there are several. */
uint32_t check_only_replica(struct world *w, const struct stream *stream);
/** What keeps the cluster from being healthy; NULL: nothing. */
const char *check_unhealthy(struct world *w);
/** At a quiet point: reads every message of every replica. */
void check_replicas(struct world *w);
