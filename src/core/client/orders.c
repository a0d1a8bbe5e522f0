/* orders.c - orders to the connections of one shard. */
#include "core/client/orders.h"

#include "core/account/account.h"
#include "core/client/client.h"
#include "core/client/state.h"
#include "core/conn/visit.h"

#define ORDER_END_STEPS                                                                            \
    80 /* an -ERR, its send and the end of a connection cost more than other steps */

static struct rb_conn *conn_at(struct rb_list *link)
{
    return RB_CONTAINER(link, struct rb_conn, link_all);
}

/* Takes one connection off the node's count, unless no more than `limit` are left. */
static bool take_excess(struct rb_core *core, int64_t limit)
{
    int64_t seen = atomic_load_explicit(core->conn_count, memory_order_relaxed);
    while (seen > limit) {
        if (atomic_compare_exchange_weak_explicit(core->conn_count, &seen, seen - 1,
                                                  memory_order_relaxed, memory_order_relaxed)) {
            return true;
        }
    }
    return false;
}

static void end_excess(struct rb_conn *conn)
{
    conn->counted = false;
    rb_conn_end_with_err(conn, "maximum connections exceeded", RB_CLOSE_MAX_CONNS);
}

static bool shed_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_client_room, shed)->core;
    for (uint32_t taken = 0; taken < steps;) {
        struct rb_conn *conn = rb_visit_conn(core, &core->client_room->shed_visit);
        if (conn == NULL) {
            rb_visit_end(core, &core->client_room->shed_visit);
            return false;
        }
        bool counts = rb_conn_open(conn) && conn->counted;
        taken++;
        if (counts && core->client_room->shed_skip > 0) {
            core->client_room->shed_skip--;
        } else if (counts && take_excess(core, core->client_room->shed_limit)) {
            end_excess(conn);
            taken += ORDER_END_STEPS;
        }
    }
    return true;
}

/* The newest connections are at the end of the list; old ones are spared. */
void rb_order_shed(struct rb_core *core, int64_t limit, uint64_t count)
{
    uint64_t open = 0;
    for (struct rb_list *link = core->conns.next; link != &core->conns; link = link->next) {
        open += rb_conn_open(conn_at(link)) && conn_at(link)->counted;
    }
    core->client_room->shed_limit = limit < 0 ? 0 : limit;
    core->client_room->shed_skip = open > count ? open - count : 0;
    rb_visit_end(core, &core->client_room->shed_visit); /* of a reload just before */
    rb_visit_begin(core, &core->client_room->shed_visit);
    if (core->client_room->shed.run == NULL) {
        rb_chore_init(&core->client_room->shed, "ending connections above max_connections",
                      shed_some);
    }
    rb_chores_add(&core->chores, &core->client_room->shed);
}

/* Takes one connection off the account's count, unless it is within its limit. */
static bool take_account_excess(struct rb_account *account)
{
    _Atomic int64_t *conns = &account->record->conns;
    int64_t seen = atomic_load_explicit(conns, memory_order_relaxed);
    while (rb_account_excess(account) > 0 && seen > 0) {
        if (atomic_compare_exchange_weak_explicit(conns, &seen, seen - 1, memory_order_relaxed,
                                                  memory_order_relaxed)) {
            return true;
        }
    }
    return false;
}

/* Returns the newest connection that is counted; NULL: there is none. */
static struct rb_conn *newest_of(const struct rb_account *account)
{
    for (struct rb_list *link = account->conns.prev; link != &account->conns; link = link->prev) {
        struct rb_conn *conn = RB_CONTAINER(link, struct rb_conn, account_link);
        if (conn->account_counted && rb_conn_open(conn)) {
            return conn;
        }
    }
    return NULL;
}

static bool shed_account_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_client_room, shed_accounts)->core;
    for (uint32_t taken = 0; taken < steps; taken++) {
        if (core->client_room->shed_account_at >= core->account_cap) {
            return false;
        }
        struct rb_account *account = core->accounts[core->client_room->shed_account_at];
        struct rb_conn *conn =
            account == NULL || rb_account_excess(account) <= 0 ? NULL : newest_of(account);
        if (conn == NULL || !take_account_excess(account)) {
            core->client_room->shed_account_at++;
            continue;
        }
        conn->account_counted = false;
        rb_counter_sub(&account->conn_count, 1);
        rb_conn_end_with_err(conn, "maximum account active connections exceeded",
                             RB_CLOSE_ACCOUNT_CONNS);
        taken += ORDER_END_STEPS;
    }
    return true;
}

void rb_order_shed_accounts(struct rb_core *core)
{
    core->client_room->shed_account_at = 0;
    if (core->client_room->shed_accounts.run == NULL) {
        rb_chore_init(&core->client_room->shed_accounts,
                      "ending connections above an account's limit", shed_account_some);
    }
    rb_chores_add(&core->chores, &core->client_room->shed_accounts);
}

void rb_order_lame_duck(struct rb_core *core)
{
    core->lame_duck = true;
    if (core->cluster.lame_duck != NULL) {
        core->cluster.lame_duck(core->cluster.ctx);
    }
    rb_conn_tell_all(core);
}

void rb_order_relieve(struct rb_core *core)
{
    if (core->cluster.relieve != NULL) {
        core->cluster.relieve(core->cluster.ctx);
    }
    if (core->leafs.relieve != NULL) {
        core->leafs.relieve(core->leafs.ctx);
    }
}

bool rb_order_end_one(struct rb_core *core)
{
    for (struct rb_list *link = core->conns.next; link != &core->conns; link = link->next) {
        if (rb_conn_open(conn_at(link))) {
            rb_conn_want_end(conn_at(link), RB_CLOSE_SHUTDOWN, false);
            return true;
        }
    }
    return false;
}

static bool end_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_client_room, end)->core;
    for (uint32_t taken = 0; taken < steps; taken += ORDER_END_STEPS) {
        struct rb_conn *conn = rb_visit_conn(core, &core->client_room->end_visit);
        if (conn == NULL) {
            rb_visit_end(core, &core->client_room->end_visit);
            return false;
        }
        if (conn->client.end_reason == RB_CLOSE_NONE) {
            rb_conn_want_end(conn, RB_CLOSE_SHUTDOWN, false);
        }
    }
    return true;
}

void rb_order_end_all(struct rb_core *core)
{
    rb_visit_begin(core, &core->client_room->end_visit);
    rb_chore_init(&core->client_room->end, "ending all connections", end_some);
    rb_chores_add(&core->chores, &core->client_room->end);
}

static struct rb_conn *find_conn(struct rb_core *core, uint64_t cid)
{
    for (struct rb_list *link = core->conns.next; link != &core->conns; link = link->next) {
        if (conn_at(link)->client.cid == cid && rb_conn_open(conn_at(link))) {
            return conn_at(link);
        }
    }
    return NULL;
}

enum rb_order_result rb_order_kick(struct rb_core *core, uint64_t cid)
{
    struct rb_conn *conn = find_conn(core, cid);
    if (conn == NULL && core->leafs.find != NULL) {
        conn = core->leafs.find(core->leafs.ctx, cid);
    }
    if (conn == NULL) {
        return RB_ORDER_UNKNOWN;
    }
    rb_conn_want_end(conn, RB_CLOSE_KICKED, false);
    return RB_ORDER_DONE;
}

enum rb_order_result rb_order_send_away(struct rb_core *core, uint64_t cid)
{
    struct rb_conn *conn = find_conn(core, cid);
    if (conn == NULL) {
        return RB_ORDER_UNKNOWN;
    }
    return rb_conn_tell_info(conn, true) ? RB_ORDER_DONE : RB_ORDER_UNABLE;
}
