/* shard_inside.h - shared by shard.c (the turn), records.c (mail between shards) and trim.c. */
#pragma once

#include <pthread.h>

#include "core/client/client.h"
#include "server/shard/closed.h"
#include "server/shard/shard.h"

/** What the messages of one publisher in one turn have in common (records.c). Without padding. */
struct rb_shard_sender {
    struct rb_origin origin;
    uint64_t published_ns;
    uint32_t account; /* id */
    uint8_t hop_count, import_count, flags, passes;
};
_Static_assert(sizeof(struct rb_shard_sender) == 32, "compared as bytes");

struct rb_shard_trim {
    struct rb_timer timer;
    struct rb_chore chore;
    uint64_t used_bytes; /* of the budget, after the last trim */
    uint32_t turn;       /* of the last trim, or in which the timer was armed */
    uint32_t account_at;
    bool quiet;
};

/** balance.c */
struct rb_shard_balance {
    uint64_t due_ns;   /* the end of this period; UINT64_MAX: the server does not balance */
    uint64_t turns_ns; /* of all turns with work */
    /* At the end of the last period. */
    uint64_t cpu_ns, queued_ns, done[RB_MOVE_KINDS], given_up[RB_MOVE_KINDS];
    uint32_t events;
    uint32_t heat; /* rises with each busy period, and falls with each other one */
    uint32_t failures, placed_count;
    uint64_t rest_until_ns[2];    /* before a survey: while it is not busy, and while it is */
    uint64_t claimed;             /* the shards of the moves under way, as bits */
    struct rb_shard_round *round; /* from a survey until its moves have begun; else NULL */
    struct rb_timer timer;
    struct rb_chore chore;
};

struct rb_shard {
    struct rb_core core;
    struct rb_core_rooms rooms;
    struct rb_shard_options options;
    uint32_t index, count;
    uint32_t listeners[RB_LISTENERS_MAX];
    uint32_t listener_count;
    bool stopping, applying, gave_up;
    void (*applied)(void *ctx, enum rb_err err); /* while `applying` */
    void *applied_ctx;
    bool all_closed, ends; /* JetStream of every shard is closed; connections are being ended */
    bool closes_on; /* the last turn has begun the stop or done work: the next step need not wait */
    bool chores_ran;                     /* in the last turn */
    struct rb_jetstream_part *jetstream; /* NULL: none */
    uint64_t close_by_ns;                /* deadline for JetStream, once the shard stops */
    struct rb_log_limit accept_limit, turn_limit;
    pthread_mutex_t task_lock;
    struct rb_task *task_head, *task_tail;
    bool tasks_closed;
    struct rb_shard_trim trim;
    struct rb_shard_moves moves;
    struct rb_shard_balance balance;
    struct rb_closed closed;
    const struct rb_system_hooks *system;
    struct rb_events *events;
    struct rb_cluster *cluster;   /* NULL: there is none */
    struct rb_gateways *gateways; /* the same */
    struct rb_leafs *leafs;       /* NULL: no configuration had leaf nodes */
    struct rb_mqtt *mqtt;         /* NULL: there is no such listener */
    uint64_t mqtt_by_ns;          /* deadline for its sessions, once the shard stops */
    bool mqtt_stopped;
    _Atomic bool tasks_wait;
    uint64_t noticed; /* shards whose unpublished mail has notices of interest */
    /** Of the last MSG record to and from each shard; both ends begin with zeroes. */
    struct rb_shard_sender told[RB_SHARDS_MAX], heard[RB_SHARDS_MAX];
};

/** Lets the core reach the other shards: fills core.shards. */
void rb_shard_connect_mail(struct rb_shard *shard);
/** Carries out the records of other shards. True: there were some. */
bool rb_shard_take_mail(struct rb_shard *shard);
/** Resumes work that waited for room towards other shards, when there is some. True: a move went on. */
bool rb_shard_look_for_room(struct rb_shard *shard);
/** True if work waits for room, and there is some. */
bool rb_shard_has_mail_room(struct rb_shard *shard);

void rb_shard_balance_init(struct rb_shard *shard);
void rb_shard_balance_deinit(struct rb_shard *shard);
/** Call in the first turn from `balance.due_ns` on. */
void rb_shard_end_period(struct rb_shard *shard);
/** Lets the load decide which shards get the connections of a listener for `type`. */
void rb_shard_place_accepted(struct rb_shard *shard, uint32_t type,
                             struct rb_listen_options *options);

void rb_shard_trim_init(struct rb_shard *shard);
/** Schedules a trim if the shard has had some work. Call at the end of a turn, unless one is. */
void rb_shard_trim_later(struct rb_shard *shard);
