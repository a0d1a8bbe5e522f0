/* homes.h - homes of several servers with many groups each: real logs on simulated disks, lanes that
 * delay and break, and the checker (tests/sim/README.md). */
#pragma once

#include "disks.h"
#include "js/replica/peers.h"
#include "js/replica/replica.h"
#include "js_lanes.h"
#include "storage/log/wal.h"
#include "sweep.h"

#define HOMES_MAX 5
#define GROUPS_MAX 128
#define INDEX_MAX 32768
#define VALUES_MAX 65536
#define TERMS_MAX 4096

/** A state, as small as it can be: equal states have equal sums. */
struct state {
    uint64_t index, sum;
};

struct group {
    struct rb_js_group group;
    struct rb_js_pace pace;
    struct home *home;
    uint32_t number;
    bool made;  /* rb_js_group_init was called */
    bool alone; /* still a group of one */
    struct state state;
    struct state saved;    /* the checkpoint on the disk */
    struct state fetched;  /* a snapshot that the log does not know yet; index 0: none */
    struct state replaced; /* what was saved when that came */
    struct state saving;   /* being written */
    uint64_t saved_at;     /* when that ends; 0: none is written */
    uint64_t snapshot_at, snapshot_from; /* one that is on its way */
    uint64_t resume_at;                  /* of a suspended command */
    uint64_t outcome;
    struct rb_wal_write prefix;
};

struct home {
    struct world *world;
    uint64_t node;
    struct rb_env env;
    struct rb_budget budget;
    uint64_t clock_ns, rate; /* offset; nanoseconds per microsecond */
    struct rb_disk *disk;
    struct rb_sim_disk_options disk_options;
    struct rb_wal *log;
    struct rb_log text_log;
    struct rb_js_pools pools;
    struct rb_list ready; /* groups of one with work */
    struct rb_replication replication;
    struct rb_js_peers *peers;
    struct rb_js_relay *relay;
    uint64_t incarnation;
    bool up, opened, damaged;
    uint64_t up_at, paused_until, crash_at;
    uint64_t due;
    struct group groups[GROUPS_MAX];
};

SWEEP_TOTALS(proposals, acknowledged, refused, unknown, reads, leads, snapshots, changes,
             checkpoints, renewals, frames, frame_bytes, log_reads, quiet);

enum fate { FATE_NONE, FATE_OPEN, FATE_REFUSED, FATE_APPLIED };

struct world {
    struct seed seed;
    uint64_t now_ns;
    uint32_t home_count, group_count;
    struct home homes[HOMES_MAX];
    struct js_lanes lanes;
    uint32_t body_max, busy, trouble; /* the last two: permille per millisecond */
    bool healed, large;
    struct home *hurt; /* this one lost something; until all groups are whole again */
    uint32_t plot_stage, plot_victim; /* hurt.c: the worst moment for it */
    uint64_t plot_until;
    bool backup_is_old;
    struct backup *backup; /* of an earlier disk */
    struct totals *totals;

    /* The checker's. */
    uint64_t sums[GROUPS_MAX][INDEX_MAX]; /* of the state after each command; 0: not known */
    uint64_t acknowledged[GROUPS_MAX];    /* the newest index */
    uint64_t applied[GROUPS_MAX];         /* anywhere */
    uint64_t leaders[GROUPS_MAX][TERMS_MAX];
    uint8_t fates[VALUES_MAX];
    uint32_t value_count;
    uint8_t body[2u << 20];
};

/* promises.c */
void voters_check_sent(struct js_lanes *lanes, uint32_t from, enum rb_channel channel,
                       struct rb_slice frame);

/* hurt.c - what costs a replica its votes: never more of them than the groups can spare */
/** All members of all groups are voters that remember everything. */
bool all_whole(struct world *world);
void hurt_something(struct world *world);
/** True: no other faults now. */
bool plot_goes_on(struct world *world);
void drop_backup(struct world *world);
/** Takes members away, and brings them back. */
void change_members(struct world *world, struct group *group);

/* home.c */
void home_begin(struct world *world, uint32_t number);
void home_start(struct home *home);
void home_turn(struct home *home);
void home_crash(struct home *home, bool power);
void home_new_disk(struct home *home);
void home_end(struct home *home);
void home_faults(struct home *home, bool on);
/** A millisecond, in which each home turns as often as it has work. */
void homes_run(struct world *world);

/* group.c */
void group_make(struct home *home, uint32_t number);
void group_turn(struct group *group);
void group_propose(struct group *group);
void group_read(struct group *group);
void group_forget(struct group *group);
static inline bool group_leads(const struct group *group)
{
    return group->made && group->home->up && !group->alone &&
           rb_js_group_status(&group->group).leads;
}
