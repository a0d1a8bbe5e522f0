/* move.c - accounts that get a route of their own to a peer, or return to the shared ones, while
 * servers run.
 *
 *   one server                                the other one
 *   INFO: account, request -------------->    tells nothing of the account on shared routes any more
 *        <--------------------------------    INFO: request
 *   dials the account's own route ------->    both tell their interest in the account there
 *
 * 1. A nats-server begins this when a reload adds an account to `accounts`; so does this server. An
 *    account that is taken out keeps its routes until the servers connect anew, or the peer ends
 *    them.
 * 2. A peer tells its interest in an account on one route at a time. What it told before on another
 *    one is forgotten before the first interest from the new one is taken, because the end of a
 *    subscription between the two is never told. The route's input waits meanwhile. Until then
 *    messages take the way that they took before. They take the new one when the peer has confirmed
 *    the last of them, so none overtakes another. The old route drops a message that a slow shard
 *    passes to it after that last one.
 * 3. An account returns to the shared routes when the peer tells interest in it there, refuses its
 *    own route, or ends it while the others stay. Between ringbus servers a configured account is
 *    asked for again later.
 */
#include "cluster/route/route_inside.h"

#define REQUEST "ringbus-" /* the account's number follows */
#define FORGET_STEPS 64u

static void set_move_state(struct rb_route *route, enum rb_move_state state)
{
    rb_assert(state != RB_MOVE_FENCED || route->move == RB_MOVE_FORGETTING);
    rb_assert(state != RB_MOVE_FORGETTING || route->move != RB_MOVE_FENCED);
    route->move = state;
}

/* Returns the accounts of a set that this route carries, if `spread` routes share the accounts. */
static uint64_t carried_of(const struct rb_route *route, uint64_t set, uint32_t spread)
{
    uint64_t found = 0;
    for (; set != 0; set &= set - 1) {
        const struct rb_account *account = rb_routes_first_account(route->routes, set);
        bool here = account != NULL && rb_routes_shared_slot(account, spread) == route->id.slot;
        found |= here ? set & -set : 0;
    }
    return found;
}

/* Returns the accounts of a set for which this would be the shared route of this server. */
static uint64_t carried(const struct rb_route *route, uint64_t set)
{
    return carried_of(route, set, rb_members_pool(route->members, route->id.ref.peer).spread);
}

/* Tells the peer nothing of `accounts` from here on. */
static void begin_move(struct rb_route *route, uint64_t accounts)
{
    struct rb_dedicated_peer *state = route->accounts;
    accounts &= ~atomic_load(&state->active);
    atomic_fetch_or(&state->moving, accounts); /* first: no message may change routes too early */
    atomic_fetch_or(&state->active, accounts);
}

/* Requests */

static void ask(struct rb_route *route, uint64_t accounts)
{
    for (uint64_t rest = accounts; rest != 0; rest &= rest - 1) {
        char request[32];
        (void)snprintf(request, sizeof(request), REQUEST "%d", __builtin_ctzll(rest));
        const struct rb_info info = {
            .pool_size = rb_routes_options(route->routes)->pool_size,
            .route_account = rb_routes_first_account(route->routes, rest)->name,
            .route_account_request = rb_slice_text(request),
        };
        rb_link_write_info(&route->link, &info);
    }
}

/* Returns the accounts whose own routes the peer has to dial, and has not. */
static uint64_t missing(const struct rb_route *route)
{
    uint64_t found = 0;
    if (rb_members_get(route->members, route->id.ref.peer).dials) {
        return 0;
    }
    for (uint64_t rest = atomic_load(&route->accounts->active); rest != 0; rest &= rest - 1) {
        uint32_t shard =
            rb_members_shard(route->members, route->id.ref.peer, rb_dedicated_slot(rest));
        found |= shard == RB_NO_SHARD ? rest & -rest : 0;
    }
    return found;
}

void rb_move_ask_again(struct rb_route *route)
{
    struct rb_dedicated_peer *state = route->accounts;
    if (route->account == NULL) {
        uint64_t accounts = carried(route, missing(route) | atomic_load(&state->asked));
        atomic_fetch_or(&state->asked, accounts);
        ask(route, accounts);
        if (route->peer.ringbus && rb_members_pool(route->members, route->id.ref.peer).size > 0) {
            uint64_t lost = atomic_load(&route->routes->dedicated->configured) & ~route->active;
            atomic_fetch_or(&state->wanted, carried(route, lost));
            rb_move_update(route);
        }
    }
}

static void read_answer(struct rb_route *route, struct rb_slice request)
{
    struct rb_slice name = RB_S(REQUEST);
    uint64_t slot;
    /* Another answer is to an earlier process with this address. */
    if (rb_slice_starts(request, name) &&
        rb_slice_decimal(rb_slice_of(request.ptr + name.len, request.len - name.len), 2, &slot) &&
        slot < RB_ROUTE_PINNED_MAX) {
        atomic_fetch_and(&route->accounts->asked, ~(UINT64_C(1) << slot));
        if (!route->peer.ringbus) {
            rb_dial_back(route);
        }
        rb_members_notify(route->members);
    }
}

void rb_move_read_info(struct rb_route *route, const struct rb_info *info)
{
    struct rb_routes *routes = route->routes;
    if (!rb_route_serves(route) || route->account != NULL ||
        rb_members_pool(routes->members, route->id.ref.peer).size == 0) {
        return;
    }
    if (info->route_account.len == 0) {
        read_answer(route, info->route_account_request);
        return;
    }
    struct rb_account *account = rb_account_find(routes->core, info->route_account);
    uint64_t bit = rb_routes_dedicate(routes, account);
    if (bit == 0) {
        rb_conn_log(&route->link.conn, RB_LOG_ERR,
                    "account \"%.*s\" gets no route of its own, as the peer wants: %s",
                    RB_S_ARG(info->route_account),
                    account == NULL ? "it is not configured here" : "too many accounts have one");
        return;
    }
    begin_move(route, bit);
    rb_move_update(route);
    const struct rb_info answer = { .pool_size = info->pool_size,
                                    .route_account_request = info->route_account_request };
    rb_link_write_info(&route->link, &answer);
    rb_members_notify(routes->members);
}

bool rb_move_admits(const struct rb_route *route)
{
    struct rb_routes *routes = route->routes;
    uint32_t peer = route->account_bit == 0 || route->link.dialer != NULL
                        ? RB_PEERS_MAX
                        : rb_members_peer(routes->members, rb_slice_text(route->link.peer_id));
    if (peer == RB_PEERS_MAX) {
        return true;
    }
    struct rb_dedicated_peer *state = &routes->dedicated->peers[peer];
    if ((atomic_load(&state->active) & route->account_bit) != 0) {
        atomic_fetch_and(&state->asked, ~route->account_bit); /* its answer is under way */
        return true;
    }
    atomic_fetch_or(&state->wanted, route->account_bit);
    rb_members_notify(routes->members);
    return false;
}

void rb_move_configure(struct rb_routes *routes)
{
    const struct rb_cluster_options *options = rb_routes_options(routes);
    uint32_t ids[RB_ROUTE_PINNED_MAX], count = 0;
    for (uint32_t i = 0; i < options->account_count; i++) {
        struct rb_account *account =
            rb_account_find(routes->core, rb_slice_text(options->accounts[i]));
        if (account != NULL) {
            account->pinned = true;
            ids[count++] = account->id;
        }
    }
    uint64_t added = rb_dedicated_configure(routes->dedicated, ids, count);
    for (uint64_t live = rb_members_live(routes->members); live != 0 && added != 0;
         live &= live - 1) {
        uint32_t peer = (uint32_t)__builtin_ctzll(live);
        struct rb_dedicated_peer *state = &routes->dedicated->peers[peer];
        if (rb_members_pool(routes->members, peer).size > 0) {
            atomic_fetch_or(&state->wanted, added & ~atomic_load(&state->active));
        }
    }
    if (added != 0) {
        rb_members_notify(routes->members);
    }
}

/* Interest that came on another route */

static void forget_one(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    struct rb_route *route = ctx;
    rb_steps_take(1);
    if (rb_routes_forget(rb_routes_first_account(route->routes, route->forgets), key, dests,
                         route->id.ref.peer)) {
        rb_conn_count_change(&route->link.conn);
    }
}

/* Input of the route goes on. */
static void end_wait(struct rb_route *route)
{
    set_move_state(route, RB_MOVE_SETTLED);
    if (route->account != NULL) {
        atomic_fetch_and(&route->accounts->moving, ~route->account_bit);
    }
    if (route->kept != NULL) {
        rb_route_apply_interest(route, &route->kept_op);
        rb_buf_release(route->kept);
        route->kept = NULL;
    }
}

/* The shard of the shared route asks the peer whether everything has arrived (rb_move_update). */
static void end_forgetting(struct rb_route *route)
{
    struct rb_members *members = route->members;
    uint32_t peer = route->id.ref.peer, spread = rb_members_pool(members, peer).spread;
    if (route->account != NULL &&
        rb_members_shard(members, peer, rb_routes_shared_slot(route->account, spread)) !=
            RB_NO_SHARD) {
        set_move_state(route, RB_MOVE_FENCED);
        atomic_fetch_or(&route->accounts->fenced, route->account_bit);
        rb_members_notify(members);
    } else {
        end_wait(route);
    }
}

static bool forget_some(struct rb_route *route, uint32_t steps)
{
    struct rb_core *core = route->link.conn.core;
    while (route->forgets != 0 && steps > 0) {
        if (core->mail_tight || core->interest_behind != 0) {
            return true;
        }
        const struct rb_account *account = rb_routes_first_account(route->routes, route->forgets);
        uint32_t part = steps < FORGET_STEPS ? steps : FORGET_STEPS, left = part;
        if (account == NULL ||
            !rb_account_walk_table(account, &route->forget_walk, forget_one, route, &left)) {
            route->forgets &= route->forgets - 1;
        }
        steps -= part - left;
    }
    if (route->forgets != 0) {
        return true;
    }
    end_forgetting(route);
    return false;
}

static bool run_forget(struct rb_chore *chore, uint32_t steps)
{
    struct rb_route *route = RB_CONTAINER(chore, struct rb_route, forget_chore);
    rb_link_check(&route->link);
    bool more = forget_some(route, steps);
    rb_link_check(&route->link);
    return more;
}

static void begin_forgetting(struct rb_route *route, uint64_t accounts)
{
    set_move_state(route, RB_MOVE_FORGETTING);
    route->forgets |= accounts;
    route->forget_walk = (struct rb_interest_walk){ 0 }; /* another account may be the first now */
    rb_chores_add(&route->routes->core->chores, &route->forget_chore);
}

void rb_move_begin(struct rb_route *route)
{
    route->accounts = &route->routes->dedicated->peers[route->id.ref.peer];
    route->active = route->awaits = atomic_load(&route->accounts->active);
    rb_chore_init(&route->forget_chore, "forgetting what a peer wanted in an account", run_forget);
    if ((atomic_load(&route->accounts->moving) & route->account_bit) != 0) {
        set_move_state(route, RB_MOVE_EXPECTING);
    }
}

void rb_move_end(struct rb_route *route)
{
    set_move_state(route, RB_MOVE_SETTLED);
    route->forgets = 0;
    rb_chore_cancel(&route->forget_chore);
    route->forget_walk = (struct rb_interest_walk){ 0 };
    if (route->kept != NULL) {
        rb_buf_release(route->kept);
        route->kept = NULL;
    }
}

/* False: memory refused. */
static bool keep_op(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_route_op *kept = &route->kept_op;
    struct rb_slice *const texts[] = { &kept->origin, &kept->account, &kept->subject,
                                       &kept->queue };
    size_t len = op->origin.len + op->account.len + op->subject.len + op->queue.len;
    route->kept = rb_buf_acquire(&route->link.conn.core->bufs, (uint32_t)len);
    if (route->kept == NULL) {
        return false;
    }
    *kept = *op;
    uint8_t *out = route->kept->data;
    for (uint32_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        if (texts[i]->len > 0) {
            memcpy(out, texts[i]->ptr, texts[i]->len);
        }
        texts[i]->ptr = out;
        out += texts[i]->len;
    }
    return true;
}

/* Returns an account to the shared routes if the peer tells interest in it here. */
static uint64_t detect_return(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_dedicated_peer *state = route->accounts;
    uint64_t settled = route->awaits & ~atomic_load_explicit(&state->asked, memory_order_relaxed);
    const struct rb_account *account = settled == 0 ? NULL : rb_route_account(route, op);
    uint64_t bit =
        account == NULL ? 0 : rb_dedicated_find(route->routes->dedicated, settled, account->id);
    if (bit != 0) {
        rb_dedicated_end(state, bit);
        route->awaits &= ~bit;
        rb_members_notify(route->members);
    }
    return bit;
}

bool rb_move_defers(struct rb_route *route, const struct rb_route_op *op)
{
    uint64_t accounts = route->move == RB_MOVE_EXPECTING ? route->account_bit
                        : route->account == NULL && op->kind == RB_ROUTE_SUB
                            ? detect_return(route, op)
                            : 0;
    if (accounts == 0) {
        return false;
    }
    if (keep_op(route, op)) {
        begin_forgetting(route, accounts);
    } else {
        rb_conn_want_end(&route->link.conn, RB_CLOSE_MEMORY, true);
    }
    return true;
}

void rb_move_heard(struct rb_route *route)
{
    if (route->move == RB_MOVE_EXPECTING && rb_conn_open(&route->link.conn)) {
        begin_forgetting(route, route->account_bit);
    }
    if (route->fences != 0 && route->mark.pongs == route->fence_ping) {
        atomic_fetch_and(&route->accounts->fenced, ~route->fences);
        route->fences = 0;
        rb_members_notify(route->members);
    }
}

void rb_move_update(struct rb_route *route)
{
    struct rb_dedicated_peer *state = route->accounts;
    uint64_t fenced = atomic_load(&state->fenced);
    if (!rb_conn_open(&route->link.conn)) {
        return;
    }
    if (route->account != NULL) {
        if (route->move == RB_MOVE_FENCED && (fenced & route->account_bit) == 0) {
            end_wait(route);
        }
        return;
    }
    uint64_t leaving = carried(route, fenced & ~route->fences);
    if (leaving != 0) { /* the peer is to confirm their last messages here */
        route->fences |= leaving;
        route->past |= leaving;
        route->fence_ping = rb_route_ping(route);
    }
    uint64_t wanted = carried(route, atomic_load(&state->wanted));
    if (wanted != 0) {
        atomic_fetch_or(&state->asked, wanted);
        atomic_fetch_and(&state->wanted, ~wanted);
        begin_move(route, wanted);
    }
    uint64_t active = atomic_load(&state->active), came = active & ~route->active;
    uint64_t returned = route->active & ~active, known = returned & route->awaits;
    route->active = active;
    route->past &= active;
    route->awaits = (route->awaits | came) & active;
    if ((came != 0 && rb_replay_runs(&route->link.replay)) || carried(route, returned) != 0) {
        /* Without those that came, with those that returned. */
        rb_route_replay(route, false);
    }
    ask(route, wanted);
    known =
        carried_of(route, known, rb_members_pool(route->members, route->id.ref.peer).their_spread);
    if (known != 0) {
        begin_forgetting(route, known);
    }
}
