/* homes.h - homes of several servers, each with a replica of one stream: run (the plan), home (turns, ends and starts),
 * workload (what is published and consumed), check (what has to hold). */
#pragma once

#include "digest.h"
#include "disks.h"
#include "js/replica/peers.h"
#include "js/replica/replica.h"
#include "js/stream/stream.h"
#include "js_hosts.h"
#include "sweep.h"

#define HOMES_MAX 5
#define KEYS_MAX 8192 /* messages that are counted */
#define SEQS_MAX 32768
#define INDEX_MAX 65536
#define OPEN_MAX 16 /* messages that wait for their acknowledgement */
#define DECISIONS_MAX 256
#define SECRETS_MAX 64
#define STREAM "S"

struct home {
    struct world *world;
    uint32_t number; /* its server's is one more */
    struct server *server;
    struct js_rig *rig;          /* the server's */
    struct rb_js_stream *stream; /* once it serves */
    void (*apply)(void *owner, const struct rb_command *command, uint64_t index,
                  const void **ret_outcome); /* the stream's */
    struct rb_js_change change;
    bool making;
    uint64_t mends_until;  /* an end before this may make it forget a damaged message */
    uint64_t lead_term;    /* in which it led last */
    uint64_t applied;      /* by its replica, which is durable */
    uint64_t harmed_at;    /* what it had applied when its files were harmed last */
    uint64_t staged;       /* places that its log took since its start */
    uint64_t files;        /* directory of its store */
    uint32_t told_version; /* the newest decision that it was told of since it started */
};

/** Of the meta group; homes are bits. */
struct decision {
    uint32_t members, leaving, first;
    uint32_t variant; /* of the configuration */
    bool deleted;
};

/** A command that some home applied: the others have to apply the same, in the same state. */
struct record {
    uint64_t command;
    bool told_state;
    struct digest state; /* before it */
};

SWEEP_TOTALS(messages, sent_again, deliveries, redeliveries, acks, commands, states_compared, leads,
             checkpoints, refusals, snapshots, crashes_in_snapshots, decisions, staged, erased);

struct world {
    struct seed seed;
    struct totals *totals;
    uint32_t home_count;
    struct home homes[HOMES_MAX];
    struct servers all;
    uint32_t busy, trouble; /* permille per millisecond */
    uint32_t stride;        /* states are compared before each so many commands */
    uint32_t slow_ns;       /* disks take up to this long for a write; 0: no time to speak of */
    bool noisy;             /* noise.c */
    bool ends, silent;      /* nothing new is published; all noise is removed */
    bool stages;            /* all messages count as large ones */
    bool settings;          /* the consumers of noise.c have order per key, and dead letters */
    bool queue;             /* acknowledged messages are removed */
    bool wipes;             /* a home may lose its disk */
    uint32_t wiped;         /* how often one did */
    bool harms;             /* files of homes are damaged */
    uint32_t flipped;       /* the home whose messages have flipped bits, from 1 */
    bool spread;  /* another home got them in a snapshot, and ended before it had mended them */
    bool decides; /* which homes have a replica changes (decide.c) */
    bool mute;    /* and nobody hears of that */
    struct decision decisions[DECISIONS_MAX];
    uint32_t decision_count;
    uint64_t decided_ns;

    /* Clients: messages by their key, which is their id and subject. */
    uint32_t key_count, open_count;
    uint32_t open[OPEN_MAX];
    uint64_t sent_ns[KEYS_MAX], seqs[KEYS_MAX]; /* seqs: as acknowledged; 0: not yet */
    uint32_t keys[SEQS_MAX];                    /* by sequence; 0: nobody was told of it */
    bool consumer_made;
    uint64_t consumer_asked_ns;
    uint32_t inbox;
    bool heard[SEQS_MAX];
    uint32_t counts[SEQS_MAX];    /* a bit for each count with which it was delivered */
    uint64_t confirmed[SEQS_MAX]; /* the term in which an ack was confirmed */

    bool erases; /* erase.c: its messages, by number */
    uint32_t secret_count;
    uint64_t secret_seqs[SECRETS_MAX]; /* 0: not acknowledged */
    bool erased[SECRETS_MAX];          /* the request was answered with success */
    char config[512];

    struct record records[INDEX_MAX];
    uint64_t applied; /* the newest index anywhere */
};

/* home.c */
void homes_begin(struct world *world);
/** It loses its disk, and gets a new replica, if the others are a majority without it. */
void home_wipe(struct home *home);
/** It crashes, and bits flip in its files, or some are gone. */
void home_harm(struct home *home);
/** Writes a checkpoint, after which the log drops entries. */
void home_checkpoint(struct home *home);
/** The home of a rig, which is also the `ctx` of its JetStream. */
static inline struct home *home_at(struct js_rig *rig)
{
    const struct server *server = RB_CONTAINER(rig, struct server, rig);
    return &((struct world *)server->all->ctx)->homes[server->number];
}
static inline bool home_leads(const struct home *home)
{
    return home->server->up && home->stream != NULL &&
           home->stream->phase == RB_JS_STREAM_SERVING && rb_js_stream_leads(home->stream);
}

/** The stream's configuration; valid until the next call. */
const char *home_config(struct world *world, uint32_t variant);

/** The same for so many replicas, in `arena`. */
const struct rb_js_stream_config *home_read_config(struct home *home, struct rb_arena *arena,
                                                   uint32_t variant, uint32_t replicas);

/* decide.c */
struct rb_slice name_of(uint32_t home); /* of its server */
/** The number of a home's server, and back; home_count: no such server. */
uint64_t node_of(uint32_t home);
uint32_t home_of(const struct world *world, uint64_t node);
static inline const struct decision *decided(const struct world *world)
{
    return &world->decisions[world->decision_count - 1];
}
bool is_member(const struct world *world, uint32_t home);
/** A home has started. */
void decide_begin(struct home *home);
/** Decides something now and then. */
void decide_turn(struct world *world);
void decide_delete(struct world *world);
/** After a while: no home has a replica, or a file of one. */
void decide_check_deleted(struct world *world);
/** All homes have carried out all. */
bool decide_rest(const struct world *world);
/** Traces what each home knows of the group. */
void decide_show(struct world *world);

/* noise.c */
/** Something else that is asked of a home that leads. */
void noise_make(struct home *home);
void noise_hear(struct home *home, const struct js_rig_message *message);

/* erase.c */
/** Publishes or erases a message now and then; the home leads. */
void erase_some(struct home *home);
/** True: it was an answer to that. */
bool erase_hear(struct home *home, const struct js_rig_message *message);
/** After check_end(); it takes some seconds. */
void erase_check(struct world *world);

/* workload.c */
void client_turn(struct world *world);
/** Looks at all that a home sent to clients. */
void client_hear(struct home *home);

/* check.c */
/** Compares what the home applies from now on. */
void check_begin(struct home *home);
/** All replicas that can have applied the same. */
bool check_rest(struct world *world);
/** After all has healed: whether every replica has everything. */
void check_end(struct world *world);

/* bodies.c */
/** After check_end(); it takes some ms. */
void check_bodies(struct world *world);
