/* migrate.h - the steps in which one client changes its shard; core/cut.h has their order.
 *
 *   source:  pause -> offer --------------> depart --------------> clear
 *   target:    |        `--> prepare --^       `--> arrive ----^
 *              `----------------`-- too slow, refused --> stay (source)
 *
 * 1. From the pause on the client's input is held and its output waits. So does its end, which takes
 *    place on the shard that has the client afterwards.
 * 2. The twin begins with a copy of the original's `client`, and so borrows its identity and codec. Nobody changes
 *    those, or the set of subscriptions: the caller lets neither shard apply settings meanwhile.
 * 3. One shard at a time uses a struct rb_migration.
 */
#pragma once

#include "core/conn/conn.h"

#define RB_MIGRATE_SUBS_MAX 8192u

struct rb_migration {
    struct rb_conn *original; /* NULL: it stays, or is cleared */
    struct rb_conn *twin;     /* NULL: not made yet, or refused */
    struct rb_conn state;     /* of the original: at the offer, then at the departure */
    struct rb_stream_handle stream;
    struct rb_migrating_sub *subs;
    uint32_t sub_count, account;
    bool refused;
    bool owes_info; /* the source was telling its clients of a change */
};

/** True if the connection and its shard are in a state in which it can move. */
bool rb_migrate_is_possible(const struct rb_conn *conn);
void rb_migrate_pause(struct rb_migration *migration, struct rb_conn *conn);
/** Errors: RB_ERR_BUSY, the client does not rest yet; RB_ERR_LIMIT, nor will it soon; with any other it stays this time. */
[[nodiscard]] enum rb_err rb_migrate_offer(struct rb_migration *migration);
/** Lets a client go on that has no twin. */
void rb_migrate_stay(struct rb_migration *migration);
/**
 * Makes the twin, or removes it once `refused` is set, by the caller or by this function. Subtracts
 * a step for each subscription. False: call again, when there are steps and room for interest.
 */
bool rb_migrate_prepare(struct rb_migration *migration, struct rb_core *core, uint32_t *steps);
void rb_migrate_depart(struct rb_migration *migration);
/** Returns the bytes that it has copied. */
uint64_t rb_migrate_arrive(struct rb_migration *migration);
/** Frees the original; as rb_migrate_prepare. */
bool rb_migrate_clear(struct rb_migration *migration, uint32_t *steps);
