/* subs.c - the subscriptions of one connection, by their sid. */
#include "base/steps.h"
#include "core/conn/admit.h"
#include "core/conn/conn.h"
#include "core/conn/state.h"
#include "core/conn/visit.h"
#include "core/conn/wire_log.h"
#include "ringbus/check.h"

#define TURN_CHANGES 1024 /* SUB and UNSUB of one turn: a few ms, also among a million others */

void rb_conn_init_subs(struct rb_conn *conn)
{
    rb_map_init(&conn->subs, conn->core->budget, 0, RB_MAP_COUNTED(struct rb_sub, sid, sid_len));
}

static struct rb_sub *make_sub(struct rb_conn *conn, struct rb_slice sid)
{
    struct rb_core *core = conn->core;
    struct rb_sub *sub = sid.len <= RB_SUB_SID_INLINE
                             ? rb_pool_acquire(&core->sub_pool)
                             : rb_alloc(core->budget, sizeof(*sub) + sid.len);
    if (sub != NULL) {
        *sub = (struct rb_sub){ .conn = conn, .sid_len = (uint16_t)sid.len };
        memcpy(sub->sid, sid.ptr, sid.len);
    }
    return sub;
}

static uint64_t bytes_of_sub(const struct rb_sub *sub)
{
    return sub->sid_len +
           rb_subscription_bytes(rb_sublist_subject(&sub->ref), rb_sublist_queue(&sub->ref));
}

static void count_sub(const struct rb_conn *conn, const struct rb_sub *sub)
{
    conn->core->conn_room->sub_bytes += bytes_of_sub(sub);
    rb_counter_add(&conn->core->stats.subs, 1);
    atomic_fetch_add_explicit(&conn->account->record->subs, 1, memory_order_relaxed);
}

enum rb_err rb_conn_subscribe(struct rb_conn *conn, const struct rb_op *op, bool filter)
{
    struct rb_core *core = conn->core;
    struct rb_sub *sub = make_sub(conn, op->sid);
    if (sub == NULL) {
        return RB_ERR_MEMORY;
    }
    sub->flags = (uint8_t)((filter ? RB_SUB_FILTER : 0) | (conn->mark ? RB_SUB_MARK : 0));
    uint64_t hash = rb_slice_hash(op->sid);
    enum rb_err err = rb_map_insert(&conn->subs, hash, sub);
    if (err != RB_OK) {
        rb_conn_free_sub(core, sub);
        return err;
    }
    err = rb_account_subscribe(conn->account, op->subject, op->queue, sub);
    if (err != RB_OK) {
        (void)rb_map_remove(&conn->subs, hash, sub);
        rb_conn_free_sub(core, sub);
        return err;
    }
    count_sub(conn, sub);
    return RB_OK;
}

enum rb_err rb_conn_subscribe_leaf(struct rb_conn *conn, struct rb_slice subject,
                                   struct rb_slice queue, uint32_t weight)
{
    struct rb_sub *sub = make_sub(conn, RB_S(""));
    if (sub == NULL) {
        return RB_ERR_MEMORY;
    }
    sub->flags = RB_SUB_LEAF;
    sub->leaf.weight = weight;
    sub->end = conn->leaf;
    enum rb_err err = rb_account_subscribe(conn->account, subject, queue, sub);
    if (err == RB_OK) {
        err = rb_map_insert(&conn->subs, rb_map_hash_of(&conn->subs, sub), sub);
        if (err == RB_OK) {
            count_sub(conn, sub);
            return RB_OK;
        }
        rb_account_unsubscribe(conn->account, sub);
    }
    rb_conn_free_sub(conn->core, sub);
    return err;
}

void rb_conn_free_sub(struct rb_core *core, struct rb_sub *sub)
{
    if (rb_visits_keep(core, sub)) {
        return;
    }
    if (sub->sid_len <= RB_SUB_SID_INLINE) {
        rb_pool_release(&core->sub_pool, sub);
    } else {
        rb_free(core->budget, sub, sizeof(*sub) + sub->sid_len);
    }
}

void rb_conn_unsubscribe(struct rb_conn *conn, struct rb_sub *sub)
{
    struct rb_core *core = conn->core;
    if (conn->client.end_reason != RB_CLOSE_SHUTDOWN && conn->leaf == NULL) {
        rb_wire_log_unsubscribed(conn, rb_slice_of(sub->sid, sub->sid_len));
    }
    conn->unchecked -= rb_conn_unchecked(conn, sub);
    bool found = rb_map_remove(&conn->subs, rb_map_hash_of(&conn->subs, sub), sub);
    rb_assert(found);
    core->conn_room->sub_bytes -= bytes_of_sub(sub);
    rb_account_unsubscribe(conn->account, sub);
    rb_counter_sub(&core->stats.subs, 1);
    rb_assert_slow((core->conn_room->sub_bytes == 0) == (rb_counter_get(&core->stats.subs) == 0));
    atomic_fetch_sub_explicit(&conn->account->record->subs, 1, memory_order_relaxed);
    rb_conn_free_sub(core, sub);
}

bool rb_conn_drop_subs(struct rb_conn *conn, uint32_t count)
{
    while (conn->subs.count > 0 && count > 0 && !conn->core->mail_tight) {
        struct rb_sub *sub = rb_map_next(&conn->subs, &conn->sub_at);
        if (sub == NULL) {
            conn->sub_at = 0; /* removals moved other subscriptions to places already passed */
            continue;
        }
        rb_steps_take(1);
        rb_conn_unsubscribe(conn, sub);
        conn->sub_at--; /* another subscription may have moved there */
        count--;
    }
    return conn->subs.count == 0;
}

void rb_conn_count_changes(struct rb_conn *conn, uint32_t count)
{
    struct rb_core *core = conn->core;
    rb_steps_take(count);
    core->changes += count;
    if (core->changes >= TURN_CHANGES) {
        rb_core_hold_interest(core);
    }
    conn->behind = core->interest_behind;
}
