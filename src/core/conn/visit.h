/* visit.h - visits a shard's connections, or the subscriptions of one, in slices.
 *
 * An item that exists from a visit's begin to its end is seen exactly once; one that is removed
 * meanwhile is skipped, one that is added may be seen.
 *
 * Connections: the visit points to the next one, and moves on when that one is removed.
 * Subscriptions: their table moves its items when it changes, so the visit copies their pointers
 * first, and removed subscriptions keep their memory until no visit is under way.
 */
#pragma once

#include "core/conn/conn.h"

void rb_visit_begin(struct rb_core *core, struct rb_visit *visit);
/** Ends a visit, also in the middle. Harmless for a zeroed visit. */
void rb_visit_end(struct rb_core *core, struct rb_visit *visit);
/**
 * Returns the next connection, in the order of their arrival; NULL: there is none. Valid until the
 * turn ends.
 */
struct rb_conn *rb_visit_conn(struct rb_core *core, struct rb_visit *visit);
/** Begins with the subscriptions of `conn`, in no order. False: no memory. */
bool rb_visit_subs(struct rb_visit *visit, const struct rb_conn *conn);
/** Returns the next subscription; NULL: there is none. */
struct rb_sub *rb_visit_sub(struct rb_visit *visit);

/** For conn.c: moves visits on, since `conn` is removed. */
void rb_visits_forget(struct rb_core *core, const struct rb_conn *conn);
/**
 * Takes note of a removed subscription. True: a visit may know it, and its memory is given back
 * later.
 */
bool rb_visits_keep(struct rb_core *core, struct rb_sub *sub);
void rb_visits_init(struct rb_core *core);
void rb_visits_deinit(struct rb_core *core);
