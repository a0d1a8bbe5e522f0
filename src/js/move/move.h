/* move.h - a stream moves to another home (docs/internals/homes.md): at a start by its files (move.c, arrive.c), and
 * while it serves as the same memory (migrate.h). */
#pragma once

#include "js/states.h"
#include "js/stream/stream.h"

/* move.c */

struct rb_js_moves {
    struct rb_js_leaver *leavers;
    uint32_t count, cap, next;
    struct rb_list begun;
    uint32_t moved_count;
};
/** Chooses the streams that move. Call when the catalog has those of all homes. */
void rb_js_moves_begin(struct rb_js *js);
/** True: all have ended. */
bool rb_js_moves_turn(struct rb_js *js);
void rb_js_move_renamed(struct rb_js *js, struct rb_disk_op *op);
/** The other home has written the records that it got of `group`, into its `new_group`. */
void rb_js_move_written(struct rb_js *js, uint64_t group, uint64_t new_group, enum rb_err err);
/** True while the log or the disk uses their memory. */
bool rb_js_moves_busy(const struct rb_js *js);
void rb_js_moves_end(struct rb_js *js);

/* arrive.c */

/** Records of another home's log that are being written here. */
struct rb_js_moved_records {
    struct rb_list link;
    struct rb_js_call *call;
    struct rb_reader records; /* not written yet */
    uint64_t group;
};
struct rb_js_settling {
    enum {
        RB_JS_SETTLING_LISTS,
        RB_JS_SETTLING_SYNCS,
        RB_JS_SETTLING_SYNCED,
        RB_JS_SETTLING_LOOKS,
        RB_JS_SETTLING_LOOKED,
        RB_JS_SETTLING_ENDED
    } step;
    uint64_t *groups; /* that are marked */
    uint32_t count, cap, next;
    struct rb_disk_op op;
    char directory[RB_JS_DIRECTORY_MAX], names[256];
};
/** Sends records of `group` to the home `to`; rb_js_move_written() follows. `new_group` 0: the first ones. */
bool rb_js_arrive_send(struct rb_js *js, uint32_t to, uint64_t group, uint64_t new_group,
                       struct rb_slice records);
void rb_js_arrivals_turn(struct rb_js *js);
/** True: no group is marked any more. rb_js_arrivals_end() prepares another call. */
bool rb_js_arrivals_settle(struct rb_js *js);
void rb_js_arrivals_end(struct rb_js *js);

/* migrate.c */

struct rb_js_migrations {
    struct rb_list queued, begun; /* those of its own streams */
    uint32_t count, begun_count;
    struct rb_list here; /* those whose present step is this home's */
    uint64_t due_ns;
};
bool rb_js_migrations_turn(struct rb_js *js);
uint64_t rb_js_migrations_due(const struct rb_js *js);
/** Lets no stream of the server begin to move. True: none moves any more. */
bool rb_js_migrations_close(struct rb_js *js);
/** For a home that has not closed, as after a simulated power loss: ends those of all homes, and puts their streams back. */
void rb_js_migrations_abandon(struct rb_js *js);

/* The whole room */

/** What the moves need of their home, which is a room above. */
struct rb_js_move_host {
    /** Has a group of the log recovered. False: memory refused. */
    bool (*recover)(struct rb_js *js, uint64_t group);
    /** Ends the start with an error. */
    void (*fail)(struct rb_js *js, const char *what, enum rb_err err);
    /** Gives the start another turn at once. */
    void (*hurry)(struct rb_js *js);
    /** False if the start has found the log damaged or missing. */
    bool (*log_is_whole)(const struct rb_js *js);
    /** Gives the home JetStream's state of an account, for a stream that arrives. */
    void (*open_account)(struct rb_js *js, struct rb_account *account);
};

struct rb_js_moving {
    const struct rb_js_move_host *host;
    /* These three are in use until js->ready_to_serve. */
    struct rb_js_moves moves;
    struct rb_js_settling settling;
    struct rb_list arrivals; /* struct rb_js_moved_records */
    struct rb_js_migrations migrations;
};
void rb_js_moving_init(struct rb_js *js, const struct rb_js_move_host *host);

/* Moves of streams that serve (migrate.h); call these on the stream's shard. */

/** False while it moves, has just failed to, or would pause for long. */
bool rb_js_stream_can_move(const struct rb_js_stream *stream);
/** Queues its move to another shard's home, which may give up later. False: it cannot move. */
bool rb_js_stream_move(struct rb_js_stream *stream, uint32_t home, enum rb_move_reason reason);
/** Of streams that leave this home. */
uint32_t rb_js_moves_under_way(const struct rb_js *js);

/** A move that is under way, as a part of its stream. */
extern const struct rb_js_stream_part rb_js_migration_part;
