/* world.h - what the files of this simulation share: run (plan and end), replica (the log, the lead, restarts), digest, ask and
 * hear (clients). */
#pragma once

#include "digest.h"
#include "js_hosts.h"
#include "sweep.h"

#define REPLICAS 2
#define SUBJECTS 5
#define CONSUMERS 5 /* come and go */
#define SEQS_MAX 16384
#define HELD_MAX 64 /* deliveries that clients have not answered yet */

/* A committed command. The first replica that gets there tells the state and the outcome; the others have to agree. */
struct record {
    uint8_t type;
    bool told_state, told_outcome;
    uint32_t len;
    uint8_t *bytes;
    struct digest state; /* before the command */
    uint64_t outcome;    /* its answer */
};

struct replica {
    struct world *world;
    struct js_rig rig;
    struct rb_js_stream *stream;
    void (*apply)(void *owner, const struct rb_command *command, uint64_t index,
                  const void **ret_outcome);
    uint32_t number;
};

/* A consumer that is never deleted or reset: what clients know of it holds for the whole seed. */
struct steady {
    bool made;
    int64_t max_deliver;
    uint8_t heard[SEQS_MAX], acked[SEQS_MAX]; /* acked: 1 sent, 2 confirmed */
    /* A delay counts only if it is the message's one answer. */
    uint8_t answers[SEQS_MAX];
    uint64_t delayed_ns[SEQS_MAX]; /* wall: when it was sent */
    bool delay_confirmed[SEQS_MAX];
};

struct held {
    char reply[160];
    uint64_t seq;
};

SWEEP_TOTALS(commands, publishes, deliveries, redeliveries, acks, leads, lost_commands,
             checkpoints);

struct world {
    struct seed seed;
    struct totals *totals;
    struct replica replicas[REPLICAS];
    struct replica *leader;
    struct record *log; /* log[0] has index 1 */
    uint32_t log_len, log_cap;
    bool memory, counter, interest, queue;
    bool alone;   /* the leader knows of no replica: consumers in memory are not logged */
    bool sources; /* the stream copies from another one, which each replica has */
    struct steady steady;
    struct held held[HELD_MAX];
    uint32_t held_count;
    uint32_t key, batch, inbox;
};

/* replica.c */
/** Makes the stream, which the first replica has, on all others; the first one leads. */
void replica_make(struct world *w);
/** Gives each replica the same stream to copy from. */
void replica_make_origin(struct world *w);
/** A turn of all replicas; followers may get commands. */
void replica_turn(struct world *w);
/** Until each replica has applied everything. */
void replica_rest(struct world *w);
/** The lead goes to the other replica, whatever is under way; the leader may die of it. */
void replica_move_lead(struct world *w);
/** A follower closes or dies, and starts again. */
void replica_restart(struct world *w);
void replica_checkpoint(struct world *w);
void replica_end(struct world *w);

/* ask.c */
void ask_config(struct world *w, char out[1024]);
void ask_steady(struct world *w);
/** One random thing that a client or a person does. */
void ask_something(struct world *w);
/** Asks the steady consumer for all that it has. */
void ask_rest(struct world *w);

/* hear.c */
/** Looks at everything that was heard, and answers some of it. */
void hear_all(struct world *w);
/** Answers a delivery that was left, maybe by another leader. */
void hear_late(struct world *w);
