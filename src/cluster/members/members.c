/* members.c - see members.h. */
#include "cluster/members/members_inside.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/link/lookup.h"
#include "ringbus/check.h"

#define NAME_LEN 22

_Static_assert(RB_PEER_NAME_MAX == RB_MEMBER_TEXT_MAX, "it is copied whole");

static void copy_text(char out[RB_MEMBER_TEXT_MAX], struct rb_slice text)
{
    (void)snprintf(out, RB_MEMBER_TEXT_MAX, "%.*s", RB_S_ARG(text));
}

static bool is_text(const char *text, struct rb_slice other)
{
    return rb_slice_equal(rb_slice_text(text), other);
}

static bool is_less(const char *text, struct rb_slice other)
{
    char copy[RB_MEMBER_TEXT_MAX];
    copy_text(copy, other);
    return strcmp(text, copy) < 0;
}

void rb_members_tell(struct rb_members *members)
{
    atomic_fetch_add(&members->changes, 1);
    for (uint32_t i = 0; i < members->options.shard_count; i++) {
        members->options.wake(members->options.ctx, i);
    }
}

enum rb_err rb_members_create(const struct rb_members_options *options,
                              struct rb_members **ret_members)
{
    static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ";
    struct rb_members *members = calloc(1, sizeof(*members));
    if (members == NULL) {
        return RB_ERR_MEMORY;
    }
    members->options = *options;
    (void)pthread_mutex_init(&members->lock, NULL);
    (void)pthread_mutex_init(&members->dedicated.lock, NULL);
    if (options->cluster != NULL) {
        copy_text(members->name.text, rb_slice_text(options->cluster));
    } else {
        uint64_t random = options->random;
        members->name.dynamic = true;
        for (uint32_t i = 0; i < NAME_LEN; i++) {
            members->name.text[i] = digits[random % 36];
            random = random * 6364136223846793005u + 1442695040888963407u;
            random ^= random >> 29;
        }
    }
    *ret_members = members;
    return RB_OK;
}

static void drop_urls(struct member *member)
{
    for (uint32_t i = 0; i < 2; i++) {
        free(member->urls[i]);
        member->urls[i] = NULL;
        member->url_bytes[i] = 0;
    }
}

void rb_members_destroy(struct rb_members *members)
{
    if (members == NULL) {
        return;
    }
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        drop_urls(&members->members[i]);
        free(members->members[i].info);
    }
    for (uint32_t i = 0; i < members->led_count; i++) {
        free(members->led[i].addrs);
    }
    (void)pthread_mutex_destroy(&members->dedicated.lock);
    (void)pthread_mutex_destroy(&members->lock);
    free(members);
}

uint32_t rb_members_account_id(const struct rb_members *members, struct rb_slice name)
{
    return members->options.account_id(members->options.ctx, name);
}

/* Registration */

void rb_members_leave(struct rb_members *members, struct member *member)
{
    uint32_t peer = (uint32_t)(member - members->members);
    if (!members->stopping) {
        drop_urls(member);
    }
    member->leaving = true;
    member->sweeping = members->options.shard_count;
    member->told = 0;
    atomic_fetch_and(&members->live, ~(UINT64_C(1) << peer));
    atomic_fetch_add(&member->generation, 1);
    for (uint32_t i = 0; i < RB_ROUTE_SLOTS_MAX; i++) {
        atomic_store(&member->ways[i], 0);
    }
    rb_members_succeed(members, member);
}

/* True if another peer has the name. One with the same address is the same server before a restart,
 * whose end was not noticed yet. A clone may advertise that address, too, but connects from another. */
static bool name_taken(struct rb_members *members, const struct rb_join *join)
{
    bool taken = !join->dialled && /* the accepting side refuses a taken name */
                 is_text(members->options.server_name, join->server_name);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (!member->used || member->leaving || !is_text(member->name, join->server_name) ||
            is_text(member->id, join->server_id)) {
            continue;
        }
        if (is_text(member->address, join->address) && rb_addr_same(&member->from, &join->from)) {
            rb_members_leave(members, member);
        } else {
            taken = true;
        }
    }
    return taken;
}

static struct member *begin_member(struct rb_members *members, const struct rb_join *join)
{
    struct member *member = members->members;
    while (member < members->members + RB_PEERS_MAX && member->used) {
        member++;
    }
    if (member == members->members + RB_PEERS_MAX) {
        return NULL;
    }
    member->used = true;
    member->explicit = member->dials = member->renews = member->sure = false;
    member->ringbus = join->ringbus;
    member->before = NULL;
    memset(member->complete, 0, sizeof(member->complete));
    memset(member->confirmed, 0, sizeof(member->confirmed));
    atomic_store(&member->ends, false);
    member->accepted = !join->dialled;
    member->reach = join->reach;
    member->from = join->from;
    atomic_store(&member->doubt, 0);
    copy_text(member->id, join->server_id);
    copy_text(member->name, join->server_name);
    copy_text(member->address, join->address);
    atomic_store(&member->pool, join->pool_size);
    atomic_store(&member->spread, join->spread);
    atomic_store(&member->their_spread, join->their_spread);
    rb_dedicated_begin(&members->dedicated, (uint32_t)(member - members->members), join->alone);
    member->joined = ++members->joined;
    free(member->info);
    member->info = join->info.len == 0 ? NULL : malloc(join->info.len);
    member->info_len = member->info == NULL ? 0 : join->info.len;
    if (member->info != NULL) {
        memcpy(member->info, join->info.ptr, join->info.len);
    }
    atomic_fetch_add(&member->generation, 1);
    return member;
}

/* Returns the lowest free slot; -1: there is none. */
static int32_t free_slot(const struct member *member)
{
    uint32_t pool = atomic_load(&member->pool);
    for (uint32_t i = 0; i < (pool == 0 ? 1 : pool); i++) {
        if (atomic_load(&member->ways[i]) == 0) {
            return (int32_t)i;
        }
    }
    return -1;
}

/* Decides between a new route and the one that has its slot (members.h 3). */
static enum rb_join_result settle(const struct rb_members *members, const struct member *member,
                                  const struct rb_join *join, uint32_t slot)
{
    bool both = !join->dialled && atomic_load(&member->serials[slot]) % 2 == 1;
    if (!both) {
        return RB_JOIN_DUPLICATE;
    }
    return join->ringbus && strcmp(members->options.server_id, member->id) < 0 ? RB_JOIN_YIELDS
                                                                               : RB_JOIN_OK;
}

static enum rb_join_result join_locked(struct rb_members *members, const struct rb_join *join,
                                       struct rb_joined *ret_joined)
{
    if (is_text(members->options.server_id, join->server_id)) {
        return RB_JOIN_SELF;
    }
    struct member *member = rb_members_find(members, join->server_id);
    struct member *before = rb_members_replaced(member, join);
    if (member == NULL && name_taken(members, join)) {
        return RB_JOIN_NAME;
    }
    if (member == NULL || before != NULL) {
        member = begin_member(members, join);
    }
    if (member == NULL) {
        return rb_members_any_leaves(members) ? RB_JOIN_LEAVING : RB_JOIN_FULL;
    }
    member->before = before != NULL ? before : member->before;
    member->explicit |= join->explicit;
    int32_t slot = join->slot >= 0 ? join->slot : free_slot(member);
    enum rb_join_result result = slot < 0 ? RB_JOIN_DUPLICATE
                                 : atomic_load(&member->ways[slot]) == 0
                                     ? RB_JOIN_OK
                                     : settle(members, member, join, (uint32_t)slot);
    if (result != RB_JOIN_OK) {
        return result;
    }
    uint32_t peer = (uint32_t)(member - members->members);
    uint32_t serial = (members->serial += 2) + join->dialled;
    atomic_store(&member->serials[slot], serial);
    atomic_store(&member->ways[slot], (uint8_t)(join->shard + 1));
    if (member->before == NULL) {
        atomic_fetch_or(&members->live, UINT64_C(1) << peer);
    }
    member->sure |= !join->dialled;
    *ret_joined = (struct rb_joined){ .ref = { peer, atomic_load(&member->generation) },
                                      .slot = (uint32_t)slot,
                                      .serial = serial };
    return RB_JOIN_OK;
}

enum rb_join_result rb_members_join(struct rb_members *members, const struct rb_join *join,
                                    struct rb_joined *ret_joined)
{
    rb_assert(join->pool_size <= RB_ROUTE_POOL_MAX && join->slot < RB_ROUTE_SLOTS_MAX);
    pthread_mutex_lock(&members->lock);
    enum rb_join_result result = join_locked(members, join, ret_joined);
    pthread_mutex_unlock(&members->lock);
    if (result == RB_JOIN_OK) {
        rb_members_tell(members);
    }
    return result;
}

static bool has_route(const struct member *member, uint32_t slots)
{
    bool has = false;
    for (uint32_t i = 0; i < slots; i++) {
        has |= atomic_load(&member->ways[i]) != 0;
    }
    return has;
}

/* Removes an account's own route. The account uses the shared routes again, unless this server
 * dials another own one. */
static void lose_own(struct rb_members *members, struct member *member, uint32_t slot)
{
    struct rb_dedicated_peer *accounts = &members->dedicated.peers[member - members->members];
    uint64_t bit = UINT64_C(1) << (slot - RB_ROUTE_POOL_MAX);
    atomic_store(&member->ways[slot], 0);
    if (member->dials) {
        atomic_fetch_or(&accounts->moving, bit & atomic_load(&accounts->alone));
    } else {
        atomic_fetch_and(&accounts->alone, ~bit);
        atomic_fetch_and(&accounts->moving, ~bit);
    }
}

void rb_members_lose(struct rb_members *members, const struct rb_joined *joined)
{
    pthread_mutex_lock(&members->lock);
    struct member *member = &members->members[joined->ref.peer];
    bool holds = rb_members_holds(members, joined);
    if (holds && joined->slot >= RB_ROUTE_POOL_MAX && has_route(member, RB_ROUTE_POOL_MAX)) {
        lose_own(members, member, joined->slot);
    } else if (holds) {
        rb_members_leave(members, member);
    }
    pthread_mutex_unlock(&members->lock);
    if (holds) {
        rb_members_tell(members);
    }
}

void rb_members_release(struct rb_members *members, const struct rb_joined *joined)
{
    pthread_mutex_lock(&members->lock);
    struct member *member = &members->members[joined->ref.peer];
    bool holds = rb_members_holds(members, joined);
    if (holds) {
        atomic_store(&member->ways[joined->slot], 0);
        if (!has_route(member, RB_ROUTE_SLOTS_MAX)) {
            rb_members_leave(members, member);
        }
    }
    pthread_mutex_unlock(&members->lock);
    if (holds) {
        rb_members_tell(members);
    }
}

bool rb_members_holds(const struct rb_members *members, const struct rb_joined *joined)
{
    return rb_members_is_there(members, joined->ref) &&
           atomic_load(&members->members[joined->ref.peer].serials[joined->slot]) == joined->serial;
}

void rb_members_set_refuser(struct rb_members *members, const char *name)
{
    pthread_mutex_lock(&members->lock);
    copy_text(members->refuser, rb_slice_text(name));
    atomic_store(&members->refused, true);
    pthread_mutex_unlock(&members->lock);
    rb_members_tell(members);
}

bool rb_members_take_refuser(struct rb_members *members, char out[RB_MEMBER_TEXT_MAX])
{
    if (!atomic_load(&members->refused)) {
        return false;
    }
    pthread_mutex_lock(&members->lock);
    memcpy(out, members->refuser, RB_MEMBER_TEXT_MAX);
    atomic_store(&members->refused, false);
    pthread_mutex_unlock(&members->lock);
    return true;
}

/* Dialling */

void rb_members_set_dial(struct rb_members *members, const struct rb_member_dial *dial)
{
    pthread_mutex_lock(&members->lock);
    struct member *member = &members->members[dial->ref.peer];
    bool there = rb_members_is_there(members, dial->ref);
    if (there) {
        member->dial = *dial;
        member->dials = member->sure = true;
    }
    pthread_mutex_unlock(&members->lock);
    if (there) {
        rb_members_tell(members);
    }
}

bool rb_members_dial(struct rb_members *members, uint32_t peer, struct rb_member_dial *ret_dial)
{
    pthread_mutex_lock(&members->lock);
    const struct member *member = &members->members[peer];
    bool dials = member->used && !member->leaving && member->dials;
    if (dials) {
        *ret_dial = member->dial;
    }
    pthread_mutex_unlock(&members->lock);
    return dials;
}

void rb_members_set_explicit(struct rb_members *members, struct rb_slice server_id)
{
    pthread_mutex_lock(&members->lock);
    struct member *member = rb_members_find(members, server_id);
    if (member != NULL) {
        member->explicit = true;
    }
    pthread_mutex_unlock(&members->lock);
}

bool rb_members_is_explicit(struct rb_members *members, uint32_t peer)
{
    pthread_mutex_lock(&members->lock);
    bool is = members->members[peer].explicit;
    pthread_mutex_unlock(&members->lock);
    return is;
}

uint64_t rb_members_leaving(struct rb_members *members, uint32_t shard)
{
    uint64_t leaving = 0;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (member->leaving && (member->told & UINT64_C(1) << shard) == 0) {
            member->told |= UINT64_C(1) << shard;
            leaving |= UINT64_C(1) << i;
        }
    }
    pthread_mutex_unlock(&members->lock);
    return leaving;
}

void rb_members_forgot(struct rb_members *members, uint32_t peer)
{
    pthread_mutex_lock(&members->lock);
    struct member *member = &members->members[peer];
    rb_assert(member->leaving && member->sweeping > 0);
    bool gone = --member->sweeping == 0;
    if (gone) {
        member->used = member->leaving = false;
    }
    pthread_mutex_unlock(&members->lock);
    if (gone) {
        rb_members_tell(members); /* servers that were told to come back later may come */
    }
}

/* Queries of the shards */

uint64_t rb_members_changes(const struct rb_members *members)
{
    return atomic_load_explicit(&members->changes, memory_order_acquire);
}

uint64_t rb_members_live(const struct rb_members *members)
{
    return atomic_load_explicit(&members->live, memory_order_acquire);
}

bool rb_members_is_there(const struct rb_members *members, struct rb_member_ref ref)
{
    return atomic_load(&members->members[ref.peer].generation) == ref.generation;
}

uint32_t rb_members_peer(struct rb_members *members, struct rb_slice server_id)
{
    pthread_mutex_lock(&members->lock);
    const struct member *member = rb_members_find(members, server_id);
    uint32_t peer = member == NULL ? RB_PEERS_MAX : (uint32_t)(member - members->members);
    pthread_mutex_unlock(&members->lock);
    return peer;
}

uint32_t rb_members_way(const struct rb_members *members, uint32_t peer, uint32_t slot)
{
    uint8_t way = atomic_load_explicit(&members->members[peer].ways[slot], memory_order_acquire);
    return way == 0 ? RB_NO_SHARD : way - 1u;
}

uint32_t rb_members_pool(const struct rb_members *members, uint32_t peer)
{
    return atomic_load_explicit(&members->members[peer].pool, memory_order_relaxed);
}

uint32_t rb_members_spread(const struct rb_members *members, uint32_t peer)
{
    return atomic_load_explicit(&members->members[peer].spread, memory_order_relaxed);
}

uint32_t rb_members_their_spread(const struct rb_members *members, uint32_t peer)
{
    return atomic_load(&members->members[peer].their_spread);
}

struct rb_dedicated *rb_members_dedicated(struct rb_members *members)
{
    return &members->dedicated;
}

/* Copies the counters of routes. Each number is whole, but they may be of different moments. */

void rb_members_note(struct rb_members *members, uint32_t peer, uint32_t slot,
                     const struct rb_route_figures *figures)
{
    uint64_t values[FIGURES];
    memcpy(values, figures, sizeof(values));
    for (uint32_t i = 0; i < FIGURES; i++) {
        atomic_store_explicit(&members->members[peer].figures[slot][i], values[i],
                              memory_order_relaxed);
    }
}

static void read_figures(const struct member *member, uint32_t slot,
                         struct rb_route_figures *ret_figures)
{
    uint64_t values[FIGURES];
    for (uint32_t i = 0; i < FIGURES; i++) {
        values[i] = atomic_load_explicit(&member->figures[slot][i], memory_order_relaxed);
    }
    memcpy(ret_figures, values, sizeof(values));
}

bool rb_members_about(struct rb_members *members, uint32_t peer, uint32_t slot,
                      struct rb_peer_about *ret_about)
{
    const struct member *member = &members->members[peer];
    struct rb_route_figures figures;
    pthread_mutex_lock(&members->lock);
    bool there = atomic_load(&member->ways[slot]) != 0;
    if (there) {
        read_figures(member, slot, &figures);
        ret_about->cid = figures.cid;
        ret_about->traces = figures.traces != 0;
        memcpy(ret_about->name, member->name, sizeof(ret_about->name));
    }
    pthread_mutex_unlock(&members->lock);
    return there;
}

void rb_members_routes(struct rb_members *members, rb_route_visit visit, void *ctx)
{
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        const struct member *member = &members->members[i];
        for (uint32_t slot = 0; member->used && slot < RB_ROUTE_SLOTS_MAX; slot++) {
            if (atomic_load(&member->ways[slot]) != 0) {
                struct rb_route_figures figures;
                read_figures(member, slot, &figures);
                visit(ctx, member->name, &figures);
            }
        }
    }
    pthread_mutex_unlock(&members->lock);
}

static void count_route(void *ctx, const char *peer_name, const struct rb_route_figures *figures)
{
    struct rb_members_count *count = ctx;
    (void)peer_name;
    (void)figures;
    count->routes++;
}

struct rb_members_count rb_members_count(struct rb_members *members)
{
    struct rb_members_count count = { .peers = (uint32_t)__builtin_popcountll(
                                          rb_members_live(members)) };
    rb_members_routes(members, count_route, &count);
    return count;
}

void rb_members_set_listener(struct rb_members *members, const struct rb_addr *bound)
{
    pthread_mutex_lock(&members->lock);
    members->listener = *bound;
    pthread_mutex_unlock(&members->lock);
    atomic_store(&members->port, bound->port);
    rb_members_tell(members);
}

struct rb_addr rb_members_listener(struct rb_members *members)
{
    pthread_mutex_lock(&members->lock);
    struct rb_addr listener = members->listener;
    pthread_mutex_unlock(&members->lock);
    return listener;
}

uint16_t rb_members_port(const struct rb_members *members)
{
    return atomic_load(&members->port);
}

/* The cluster's name */

void rb_members_name(struct rb_members *members, struct rb_cluster_name *ret_name)
{
    pthread_mutex_lock(&members->lock);
    *ret_name = members->name;
    pthread_mutex_unlock(&members->lock);
}

/* Takes another cluster name. True: peers were there that must be told. */
static bool adopt(struct rb_members *members, struct rb_slice server_id, struct rb_slice name,
                  bool dynamic)
{
    bool left = false;
    copy_text(members->name.text, name);
    members->name.dynamic = dynamic;
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct member *member = &members->members[i];
        if (member->used && !member->leaving && !is_text(member->id, server_id)) {
            rb_members_leave(members, member);
            left = true;
        }
    }
    return left;
}

void rb_members_take_name(struct rb_members *members, struct rb_slice server_id,
                          struct rb_slice name)
{
    pthread_mutex_lock(&members->lock);
    bool left = members->name.dynamic && name.len > 0 && name.len < RB_MEMBER_TEXT_MAX &&
                !is_text(members->name.text, name) && adopt(members, server_id, name, true);
    pthread_mutex_unlock(&members->lock);
    if (left) {
        rb_members_tell(members);
    }
}

bool rb_members_same_cluster(struct rb_members *members, struct rb_slice server_id,
                             struct rb_slice theirs, bool dynamic)
{
    pthread_mutex_lock(&members->lock);
    const struct rb_cluster_name *own = &members->name;
    bool same = is_text(own->text, theirs), left = false;
    if (!same && own->dynamic && theirs.len > 0 && theirs.len < RB_MEMBER_TEXT_MAX &&
        (!dynamic || is_less(own->text, theirs))) {
        left = adopt(members, server_id, theirs, dynamic);
        same = true;
    }
    same |= dynamic && !own->dynamic;
    pthread_mutex_unlock(&members->lock);
    if (left) {
        rb_members_tell(members);
    }
    return same;
}

/* Addresses for clients */

void rb_members_set_urls(struct rb_members *members, struct rb_member_ref ref, bool websocket,
                         const struct rb_slice *urls, uint32_t count)
{
    size_t bytes = 0, at = 0;
    for (uint32_t i = 0; i < count; i++) {
        bytes += urls[i].len + 1;
    }
    char *text = bytes == 0 ? NULL : malloc(bytes);
    for (uint32_t i = 0; i < count && text != NULL; i++) {
        memcpy(text + at, urls[i].ptr, urls[i].len);
        text[at + urls[i].len] = '\0';
        at += urls[i].len + 1;
    }
    pthread_mutex_lock(&members->lock);
    struct member *member = &members->members[ref.peer];
    bool changed = rb_members_is_there(members, ref) &&
                   (at != member->url_bytes[websocket] ||
                    (at > 0 && memcmp(text, member->urls[websocket], at) != 0));
    if (changed) {
        free(member->urls[websocket]);
        member->urls[websocket] = text;
        member->url_bytes[websocket] = at;
        text = NULL;
    }
    pthread_mutex_unlock(&members->lock);
    free(text);
    if (changed) {
        rb_members_tell(members);
    }
}

void rb_members_stop(struct rb_members *members)
{
    pthread_mutex_lock(&members->lock);
    members->stopping = true;
    pthread_mutex_unlock(&members->lock);
}

static bool has_url(const char *all, size_t bytes, const char *url)
{
    for (size_t at = 0; at < bytes; at += strlen(all + at) + 1) {
        if (strcmp(all + at, url) == 0) {
            return true;
        }
    }
    return false;
}

size_t rb_members_urls(struct rb_members *members, bool websocket, char *out, size_t cap)
{
    size_t len = 0;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        const struct member *member = &members->members[i];
        const char *urls = member->urls[websocket];
        for (size_t at = 0, next; at < member->url_bytes[websocket]; at = next) {
            next = at + strlen(urls + at) + 1;
            if (next - at <= cap - len && next - at > 1 && !has_url(out, len, urls + at)) {
                memcpy(out + len, urls + at, next - at);
                len += next - at;
            }
        }
    }
    pthread_mutex_unlock(&members->lock);
    return len;
}

/* Gossip */

bool rb_members_news(struct rb_members *members, uint64_t *after, uint32_t but, uint8_t *out,
                     size_t cap, struct rb_member_news *ret_news)
{
    const struct member *next = NULL;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        const struct member *member = &members->members[i];
        if (member->used && !member->leaving && i != but && member->joined > *after &&
            member->info_len > 0 && member->info_len <= cap &&
            (next == NULL || member->joined < next->joined)) {
            next = member;
        }
    }
    if (next != NULL) {
        memcpy(out, next->info, next->info_len);
        *ret_news = (struct rb_member_news){ .len = next->info_len,
                                             .explicit = !next->accepted && next->explicit,
                                             .accepted = next->accepted };
        *after = next->joined;
    }
    pthread_mutex_unlock(&members->lock);
    return next != NULL;
}

uint64_t rb_members_joined(struct rb_members *members, uint32_t peer)
{
    pthread_mutex_lock(&members->lock);
    uint64_t joined = members->members[peer].joined;
    pthread_mutex_unlock(&members->lock);
    return joined;
}
