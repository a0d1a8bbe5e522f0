/* world.h - servers that found a cluster and agree on its streams: run (the plan), proposals (of changes), user (uses streams), check (what has to
 * hold). */
#pragma once

#include "disk_copy.h"
#include "js_hosts.h"
#include "sweep.h"

#define NAMES_MAX 12 /* streams */
#define RECORDS_MAX 16384
#define LOST_MAX 64

/** A change that a client proposes; one at a time for each stream. */
struct change {
    struct rb_js_proposal proposal;
    struct world *world;
    bool open;
    uint32_t server;
    uint64_t value;    /* of this change: no other has it; 0: the stream is deleted */
    uint64_t answered; /* value of the last change that was confirmed; 0: there is no stream */
    uint64_t number;   /* of the stream, as confirmed; 0: not known */
    uint32_t lost_count;
    uint64_t
        lost[LOST_MAX]; /* changes since then of which nobody knows whether they were decided */
};

#define STREAMS_MAX 4
#define ACKED_MAX 1000

enum user_state { USER_NONE, USER_CREATES, USER_HAS, USER_DELETES };
struct user_ack {
    uint64_t seq;
    uint32_t value;
    uint64_t at_ns;
};
/** A stream that a client uses; "U0" is the first. */
struct user_stream {
    enum user_state state;
    uint32_t life; /* counts requests of another kind */
    uint32_t replicas;
    uint64_t asked_ns;
    uint32_t last_value;
    uint32_t acked_count;
    struct user_ack acked[ACKED_MAX];
    uint64_t applied[SERVERS_RIG_MAX]; /* the last sequence that each server has acknowledged */
};

SWEEP_TOTALS(proposed, decided, refused, unknown_outcomes, leads, founded, compared, streams, acked,
             removed, emptied);

struct world {
    struct seed seed;
    struct servers servers;
    struct totals *totals;
    uint32_t busy, trouble; /* permille per ms */
    uint32_t owners;        /* servers that had streams before the cluster, as bits */
    uint32_t alone; /* permille of streams with one replica: then hardly any disk may be lost */
    bool moves;     /* streams are scaled and moved: then no disk may be lost */
    bool damages;   /* a server's log is damaged where else it would lose its disk */
    bool restores;  /* or it gets an old backup */
    bool hurries;   /* disks are slow; streams live briefly, and are made anew at once */
    bool silent;    /* nothing new is proposed */
    uint32_t wiped;
    struct server *backed_up; /* NULL: none yet */
    struct disk_copy backup;
    uint64_t cluster, last_value, last_term;
    struct change changes[NAMES_MAX];
    struct user_stream streams[STREAMS_MAX];
    uint64_t records[RECORDS_MAX]; /* hash of what each says, on any server */
};

/* proposals.c */
void client_turn(struct world *world);
/** True if no change waits for its outcome. */
bool client_rests(const struct world *world);

/* user.c */
void user_begin(struct world *world);
void user_turn(struct world *world);
/** True if no stream loses anything when this server loses its disk. */
bool user_may_wipe(struct world *world, struct server *server);
/** True if all streams have the replicas that they are to have, and no request waits. */
bool user_rests(struct world *world);
/** Traces what the servers have of them. */
void user_trace(struct world *world);
/** After all has healed. */
void user_check(struct world *world);

/* lister.c */
void lister_turn(struct world *world);
void lister_hear(struct world *world, const struct server *server,
                 const struct js_rig_message *message);
/** Call before the acknowledgement is counted. */
void lister_acked(struct user_stream *stream, const struct server *server, uint64_t seq);

/* returns.c */
void returns_run(struct world *world);

/* check.c */
/** After each turn of a server. */
void check_turn(void *ctx, struct server *server);
/** True if all servers have the same. */
bool check_rest(struct world *world);
/** After all has healed. */
void check_end(struct world *world);
