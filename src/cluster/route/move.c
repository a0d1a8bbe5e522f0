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
#include <stdio.h>
#include <stdlib.h>

#include "base/steps.h"
#include "cluster/route/route_inside.h"
#include "ringbus/check.h"

#define REQUEST "ringbus-" /* the account's number follows */
#define FORGET_STEPS 64u

static struct rb_dedicated_peer *accounts_of(const struct rb_route *route)
{
    return &route->cluster->dedicated->peers[route->ref.peer];
}

/* Returns the accounts of a set that this route carries, if `spread` routes share the accounts. */
static uint64_t carried_of(const struct rb_route *route, uint64_t set, uint32_t spread)
{
    const struct rb_cluster *cluster = route->cluster;
    uint64_t found = 0;
    for (; set != 0; set &= set - 1) {
        const struct rb_account *account =
            rb_account_get(cluster->core, rb_dedicated_first(cluster->dedicated, set));
        bool here =
            account != NULL && (spread <= 1 ? 0 : account->name_hash % spread) == route->slot;
        found |= here ? set & -set : 0;
    }
    return found;
}

/* Returns the accounts of a set for which this would be the shared route of this server. */
static uint64_t carried(const struct rb_route *route, uint64_t set)
{
    return carried_of(route, set, rb_members_spread(route->cluster->members, route->ref.peer));
}

/* Tells the peer nothing of `accounts` from here on. */
static void begin_move(struct rb_route *route, uint64_t accounts)
{
    struct rb_dedicated_peer *state = accounts_of(route);
    accounts &= ~atomic_load(&state->alone);
    atomic_fetch_or(&state->moving, accounts); /* first: no message may take the way too early */
    atomic_fetch_or(&state->alone, accounts);
}

/* Requests */

static void send_request(struct rb_route *route, struct rb_slice account, struct rb_slice request,
                         int64_t pool_size)
{
    const struct rb_route_info info = { .pool_size = pool_size,
                                        .route_account = account,
                                        .route_account_request = request };
    rb_route_write_info(route, &info);
}

static void ask(struct rb_route *route, uint64_t accounts)
{
    struct rb_cluster *cluster = route->cluster;
    for (uint64_t rest = accounts; rest != 0; rest &= rest - 1) {
        const struct rb_account *account =
            rb_account_get(cluster->core, rb_dedicated_first(cluster->dedicated, rest));
        char request[32];
        (void)snprintf(request, sizeof(request), REQUEST "%d", __builtin_ctzll(rest));
        send_request(route, account->name, rb_slice_text(request),
                     rb_cluster_options(cluster)->pool_size);
    }
}

/* Ends the time in which an account has a route of its own. */
static void end_move(struct rb_dedicated_peer *state, uint64_t account)
{
    atomic_fetch_and(&state->alone, ~account);
    atomic_fetch_and(&state->moving, ~account);
}

/* Returns the accounts whose own routes the peer has to dial, and has not. */
static uint64_t missing(const struct rb_route *route)
{
    const struct rb_members *members = route->cluster->members;
    struct rb_member_dial dial;
    uint64_t found = 0;
    if (rb_members_dial(route->cluster->members, route->ref.peer, &dial)) {
        return 0;
    }
    for (uint64_t rest = atomic_load(&accounts_of(route)->alone); rest != 0; rest &= rest - 1) {
        uint32_t slot = RB_ROUTE_POOL_MAX + (uint32_t)__builtin_ctzll(rest);
        found |= rb_members_way(members, route->ref.peer, slot) == RB_NO_SHARD ? rest & -rest : 0;
    }
    return found;
}

void rb_route_ask_again(struct rb_route *route)
{
    struct rb_dedicated_peer *state = accounts_of(route);
    if (route->account == NULL) {
        uint64_t accounts = carried(route, missing(route) | atomic_load(&state->asked));
        atomic_fetch_or(&state->asked, accounts);
        ask(route, accounts);
        if (route->ringbus && rb_members_pool(route->cluster->members, route->ref.peer) > 0) {
            uint64_t lost = atomic_load(&route->cluster->dedicated->configured) & ~route->alone;
            atomic_fetch_or(&state->wanted, carried(route, lost));
            rb_route_look_at_accounts(route);
        }
    }
}

static void take_answer(struct rb_route *route, struct rb_slice request)
{
    struct rb_slice name = RB_S(REQUEST);
    char number[16];
    if (!rb_slice_starts(request, name)) {
        return; /* of an earlier process with this address */
    }
    (void)snprintf(number, sizeof(number), "%.*s", (int)(request.len - name.len),
                   (const char *)request.ptr + name.len);
    unsigned long slot = strtoul(number, NULL, 10);
    if (slot < RB_ROUTE_PINNED_MAX) {
        atomic_fetch_and(&accounts_of(route)->asked, ~(UINT64_C(1) << slot));
        if (!route->ringbus) {
            rb_dial_back(route);
        }
        rb_members_tell(route->cluster->members);
    }
}

void rb_route_take_move(struct rb_route *route, const struct rb_route_info *info)
{
    struct rb_cluster *cluster = route->cluster;
    if (!route->joined || route->leaves || route->account != NULL ||
        rb_members_pool(cluster->members, route->ref.peer) == 0) {
        return;
    }
    if (info->route_account.len == 0) {
        take_answer(route, info->route_account_request);
        return;
    }
    const struct rb_account *account = rb_account_find(cluster->core, info->route_account);
    uint64_t bit = account == NULL ? 0 : rb_dedicated_take(cluster->dedicated, account->id);
    if (bit == 0) {
        rb_conn_log(&route->conn, RB_LOG_ERR,
                    "account \"%.*s\" gets no route of its own, as the peer wants: %s",
                    RB_S_ARG(info->route_account),
                    account == NULL ? "it is not configured here" : "too many accounts have one");
        return;
    }
    begin_move(route, bit);
    rb_route_look_at_accounts(route);
    send_request(route, RB_S(""), info->route_account_request, info->pool_size);
    rb_members_tell(cluster->members);
}

bool rb_route_may_dedicate(const struct rb_route *route)
{
    struct rb_cluster *cluster = route->cluster;
    uint32_t peer = route->own == 0 || route->dialer != NULL
                        ? RB_PEERS_MAX
                        : rb_members_peer(cluster->members, rb_slice_text(route->peer_id));
    if (peer == RB_PEERS_MAX) {
        return true;
    }
    struct rb_dedicated_peer *state = &cluster->dedicated->peers[peer];
    if ((atomic_load(&state->alone) & route->own) != 0) {
        atomic_fetch_and(&state->asked, ~route->own); /* its answer is under way */
        return true;
    }
    atomic_fetch_or(&state->wanted, route->own);
    rb_members_tell(cluster->members);
    return false;
}

void rb_cluster_take_accounts(struct rb_cluster *cluster)
{
    const struct rb_cluster_options *options = rb_cluster_options(cluster);
    const struct rb_policy *policy = cluster->core->settings->policy;
    uint32_t ids[RB_ROUTE_PINNED_MAX], count = 0;
    for (uint32_t i = 0; options != NULL && i < options->account_count; i++) {
        int32_t index = rb_policy_account_by_name(policy, rb_slice_text(options->accounts[i]));
        if (index >= 0) {
            ids[count++] = policy->accounts[index].id;
        }
    }
    uint64_t added = rb_dedicated_configure(cluster->dedicated, ids, count);
    for (uint64_t live = rb_members_live(cluster->members); live != 0 && added != 0;
         live &= live - 1) {
        uint32_t peer = (uint32_t)__builtin_ctzll(live);
        struct rb_dedicated_peer *state = &cluster->dedicated->peers[peer];
        if (rb_members_pool(cluster->members, peer) > 0) {
            atomic_fetch_or(&state->wanted, added & ~atomic_load(&state->alone));
        }
    }
    if (added != 0) {
        rb_members_tell(cluster->members);
    }
}

/* Interest that came on another route */

static void forget_one(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                       const uint32_t *remote_weight)
{
    struct rb_route *route = ctx;
    struct rb_cluster *cluster = route->cluster;
    (void)local;
    rb_steps_take(1);
    if (remote_weight[RB_DEST_PEERS + route->ref.peer] > 0) {
        struct rb_account *account =
            rb_account_get(cluster->core, rb_dedicated_first(cluster->dedicated, route->forgets));
        rb_cluster_forget(account, subject, queue, route->ref.peer);
        rb_conn_count_change(&route->conn);
    }
}

/* Input of the route goes on. */
static void end_wait(struct rb_route *route)
{
    route->fenced = false;
    if (route->account != NULL) {
        route->fresh = false;
        atomic_fetch_and(&accounts_of(route)->moving, ~route->own);
    }
    if (route->kept != NULL) {
        rb_route_take_interest(route, &route->kept_op);
        rb_buf_release(route->kept);
        route->kept = NULL;
    }
}

/* The shard of the shared route asks the peer whether everything has arrived (look_at_fences). */
static void end_forgetting(struct rb_route *route)
{
    struct rb_members *members = route->cluster->members;
    uint32_t peer = route->ref.peer;
    if (route->account != NULL &&
        rb_members_way(members, peer,
                       rb_cluster_shared_slot(route->cluster, peer, route->account)) !=
            RB_NO_SHARD) {
        route->fenced = true;
        atomic_fetch_or(&accounts_of(route)->fenced, route->own);
        rb_members_tell(members);
    } else {
        end_wait(route);
    }
}

static bool forget_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_route *route = RB_CONTAINER(chore, struct rb_route, forget);
    struct rb_core *core = route->conn.core;
    while (route->forgets != 0 && steps > 0) {
        if (core->mail_tight || core->interest_behind != 0) {
            return true;
        }
        const struct rb_account *account =
            rb_account_get(core, rb_dedicated_first(route->cluster->dedicated, route->forgets));
        uint32_t part = steps < FORGET_STEPS ? steps : FORGET_STEPS, left = part;
        if (account != NULL && account->sublist != NULL) {
            if (route->forget_walk.sublist == NULL) {
                rb_sublist_walk_begin(&route->forget_walk, account->sublist);
            }
            if (rb_sublist_walk_on(&route->forget_walk, forget_one, route, &left)) {
                steps -= part - left;
                continue;
            }
        }
        steps -= part - left;
        route->forgets &= route->forgets - 1;
    }
    if (route->forgets != 0) {
        return true;
    }
    end_forgetting(route);
    return false;
}

static void begin_forgetting(struct rb_route *route, uint64_t accounts)
{
    if (route->forgets == 0) {
        rb_chore_init(&route->forget, "forgetting what a peer wanted in an account", forget_some);
        rb_chores_add(&route->conn.core->chores, &route->forget);
    }
    route->forgets |= accounts;
}

void rb_route_forget_stop(struct rb_route *route)
{
    if (route->forgets != 0) {
        route->forgets = 0;
        rb_chore_cancel(&route->forget);
    }
    rb_sublist_walk_end(&route->forget_walk);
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
    route->kept = rb_buf_acquire(&route->conn.core->bufs, (uint32_t)len);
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
static uint64_t see_return(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_dedicated_peer *state = accounts_of(route);
    uint64_t settled = route->awaits & ~atomic_load_explicit(&state->asked, memory_order_relaxed);
    const struct rb_account *account = settled == 0 ? NULL : rb_route_account(route, op);
    uint64_t bit =
        account == NULL ? 0 : rb_dedicated_find(route->cluster->dedicated, settled, account->id);
    if (bit != 0) {
        end_move(state, bit);
        route->awaits &= ~bit;
        rb_members_tell(route->cluster->members);
    }
    return bit;
}

bool rb_route_takes_later(struct rb_route *route, const struct rb_route_op *op)
{
    uint64_t accounts = route->fresh                                         ? route->own
                        : route->account == NULL && op->kind == RB_ROUTE_SUB ? see_return(route, op)
                                                                             : 0;
    if (accounts == 0) {
        return false;
    }
    if (keep_op(route, op)) {
        begin_forgetting(route, accounts);
    } else {
        rb_conn_want_end(&route->conn, RB_CLOSE_MEMORY, true);
    }
    return true;
}

void rb_route_heard(struct rb_route *route, bool pong)
{
    if (route->fresh && !rb_route_is_moving(route) && rb_conn_open(&route->conn)) {
        begin_forgetting(route, route->own);
    }
    route->pongs += pong;
    if (route->last_pong != 0 && route->pongs == route->last_pong) {
        struct rb_joined joined = rb_route_joined(route);
        rb_members_confirm(route->cluster->members, &joined);
    }
    if (route->fences != 0 && route->pongs == route->fence_pong) {
        atomic_fetch_and(&accounts_of(route)->fenced, ~route->fences);
        route->fences = 0;
        rb_members_tell(route->cluster->members);
    }
}

/* Asks the peer to confirm the messages of accounts that leave this route, or sees that it has. */
static void look_at_fences(struct rb_route *route)
{
    uint64_t fenced = atomic_load(&accounts_of(route)->fenced);
    if (route->last_pong == 0 && rb_members_ends(route->cluster->members, route->ref)) {
        rb_route_ping(route);
        route->last_pong = route->pings;
    }
    if (route->account != NULL) {
        if (route->fenced && (fenced & route->own) == 0) {
            end_wait(route);
        }
        return;
    }
    uint64_t more = carried(route, fenced & ~route->fences);
    if (more != 0) {
        route->fences |= more;
        route->past |= more;
        rb_route_ping(route);
        route->fence_pong = route->pings;
    }
}

bool rb_route_is_past(const struct rb_route *route, const struct rb_account *account)
{
    return route->last_pong != 0 ||
           (route->past != 0 &&
            rb_dedicated_find(route->cluster->dedicated,
                              route->past & atomic_load(&accounts_of(route)->alone),
                              account->id) != 0);
}

void rb_route_return_account(struct rb_route *route)
{
    if (route->joined) {
        end_move(accounts_of(route), route->own);
        rb_members_tell(route->cluster->members);
    }
}

void rb_route_look_at_accounts(struct rb_route *route)
{
    struct rb_dedicated_peer *state = accounts_of(route);
    if (rb_conn_open(&route->conn)) {
        look_at_fences(route);
    }
    if (route->account != NULL || !rb_conn_open(&route->conn)) {
        return;
    }
    uint64_t wanted = carried(route, atomic_load(&state->wanted));
    if (wanted != 0) {
        atomic_fetch_or(&state->asked, wanted);
        atomic_fetch_and(&state->wanted, ~wanted);
        begin_move(route, wanted);
    }
    uint64_t alone = atomic_load(&state->alone), came = alone & ~route->alone;
    uint64_t returned = route->alone & ~alone, known = returned & route->awaits;
    route->alone = alone;
    route->past &= alone;
    route->awaits = (route->awaits | came) & alone;
    if ((came != 0 && route->telling) || carried(route, returned) != 0) {
        rb_route_tell_all(route); /* without those that came, with those that returned */
    }
    ask(route, wanted);
    known =
        carried_of(route, known, rb_members_their_spread(route->cluster->members, route->ref.peer));
    if (known != 0) {
        begin_forgetting(route, known);
    }
}
