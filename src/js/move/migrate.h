/* migrate.h - a stream moves to another home while it serves (docs/internals/homes.md#moving-a-stream).
 *
 * A migration is a list of steps (migrate_steps.c). Each names the home that takes it, and migrate.c passes the
 * migration there as a call. So one thread has it at a time; only its holds and its pause stay with their homes.
 *
 * 1. As at a start, both logs mark the group, and the rename of the directory decides which one counts (move.c).
 * 2. The stream goes on only when that rename is durable.
 * 3. After an error the steps that remain bring the stream back to its source. If nobody knows where a crash would leave
 *    its directory, it goes offline, both marks stay, and the next start decides. */
#pragma once

#include "js/control/pause.h"
#include "js/move/copy.h"
#include "js/move/hold.h"
#include "js/lifecycle/transit.h"
#include "js/meta/rehome.h"
#include "js/states.h"

/** What a migration needs once it has begun. It counts in the source's budget. */
struct rb_js_migration_work {
    struct rb_js_hold at_source, at_end;
    struct rb_js_pause pause;
    struct rb_js_transit transit;
    struct rb_js_rehoming rehoming;
    struct rb_js_copy copy;
    struct rb_reader records; /* of that copy, which the target has yet to write */
    struct rb_disk_op op;
    char from_name[RB_JS_DIRECTORY_MAX], to_name[RB_JS_DIRECTORY_MAX + 8];
};

struct rb_js_migration {
    struct rb_js_call call; /* on its way, or in `here` of the home that has it */
    struct rb_list link;    /* in a list of the source */
    uint32_t step;
    uint32_t source, target, account_home;
    enum rb_move_reason reason;
    struct rb_js_account *source_account, *target_account; /* held; the second may be NULL */
    struct rb_msgstore_home *source_stores;
    struct rb_js_migration_work *work; /* NULL: it is queued */
    enum rb_err err;                   /* why it was given up */
    uint64_t deadline_ns;              /* of its preparation, and then of its pause */
    uint64_t step_ns;        /* when the present step has begun an operation; 0: it has not */
    uint64_t left_ns;        /* 0: the stream has not left its source */
    uint64_t through_shards; /* that may still have a request for the source */
    uint64_t saved_index;    /* that both checkpoints are to have before the pause */
    uint64_t target_group, cut;
    bool has_files, pauses, moved, in_doubt;
    bool yields; /* the next step waits for earlier calls and mail, also in the same home */
    struct rb_slice name, account_name; /* of the stream */
};

enum rb_js_migration_place : uint8_t {
    RB_JS_AT_SOURCE,
    RB_JS_AT_TARGET,
    RB_JS_AT_END, /* the one of these two that keeps the stream */
    RB_JS_AT_ACCOUNT,
    RB_JS_AT_SHARDS, /* each of `through_shards` */
};

struct rb_js_migration_step {
    enum rb_js_migration_place place;
    /** RB_ERR_BUSY, RB_ERR_FULL: call again. Any other error gives the migration up. */
    enum rb_err (*run)(struct rb_js *js, struct rb_js_migration *m);
    /** False: the step is left out. NULL: it is left out after an error. */
    bool (*is_due)(const struct rb_js_migration *m);
    bool hurries; /* no event says when it can go on */
};
/** The last one has no `run`. */
extern const struct rb_js_migration_step rb_js_migration_steps[];

/** The stream, if the home of `account` has it. */
struct rb_js_stream *rb_js_migration_stream(const struct rb_js_migration *m,
                                            struct rb_js_account *account);
/** True if the home is healthy, and has memory and disk space to spare. */
bool rb_js_migration_suits(const struct rb_js *js, bool has_files);
/** Takes off the source's sums what it has kept there for the stream. */
void rb_js_migration_uncount(struct rb_js_migration *m);
