/* distant.c - the servers of other clusters that have JetStream in this one's domain (members.h).
 *
 * A cluster behind a gateway lists them in its INFO, each as "<id> <homes> <host:port> <name>". The list stays while
 * no connection to that cluster exists: JetStream notices by itself when a server is silent.
 */
#include "cluster/members/members_inside.h"

#include <stdlib.h>

#include "cluster/members/gateway_table.h"

/* This cluster's list */

static void list_one(struct rb_roster *roster, size_t *len, const char *id, uint32_t homes,
                     struct rb_slice url, const char *name)
{
    if (homes == 0 || url.len == 0) {
        return;
    }
    char *at = roster->text + *len;
    size_t room = sizeof(roster->text) - *len;
    size_t more = (size_t)snprintf(at, room, "%s %u %.*s %s", id, homes, RB_S_ARG(url), name);
    if (more < room) {
        roster->items[roster->count++] = rb_slice_of(at, more);
        *len += more;
    }
}

size_t rb_members_roster(struct rb_members *members, uint32_t homes, struct rb_slice url,
                         struct rb_roster *ret_roster)
{
    size_t len = 0;
    ret_roster->count = 0;
    list_one(ret_roster, &len, members->options.server_id, homes, url,
             members->options.server_name);
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        const struct member *member = &members->members[i];
        const struct rb_member *about = &member->about;
        if (rb_member_is_authenticated(about) && member->before == NULL) {
            list_one(ret_roster, &len, about->id, about->replication.homes,
                     rb_slice_text(member->urls[RB_URLS_GATEWAY]), about->name);
        }
    }
    pthread_mutex_unlock(&members->lock);
    return len;
}

/* Another cluster's */

static struct rb_slice next_word(struct rb_slice *rest)
{
    struct rb_slice word;
    return rb_slice_next_part(rest, ' ', &word) ? word : RB_S("");
}

static bool read_one(struct rb_slice text, struct rb_member *ret_member)
{
    char number[RB_LINK_TEXT_MAX];
    if (text.len == 0) {
        return false;
    }
    struct rb_slice id = next_word(&text);
    rb_copy_text(number, next_word(&text));
    unsigned long homes = strtoul(number, NULL, 10);
    *ret_member = (struct rb_member){ .state = RB_MEMBER_PRESENT,
                                      .ringbus = true,
                                      .authenticated = true,
                                      .replication = { .homes = (uint32_t)homes } };
    if (!rb_gateway_endpoint(next_word(&text), &ret_member->replication.endpoint)) {
        return false;
    }
    (void)rb_format_line((uint8_t *)ret_member->id, RB_MEMBER_TEXT_MAX - 1, id);
    (void)rb_format_line((uint8_t *)ret_member->name, RB_MEMBER_TEXT_MAX - 1, text);
    return id.len > 0 && text.len > 0 && homes > 0 && homes <= RB_SHARDS_MAX;
}

/* Returns that server of a cluster, or else a free place; NULL: there is none. */
static struct distant *place_for(struct rb_members *members, uint32_t gateway, const char *id)
{
    struct distant *unused = NULL;
    for (struct distant *at = members->distant + RB_JS_SERVERS_MAX; at-- != members->distant;) {
        if (at->about.state == RB_MEMBER_FREE) {
            unused = at;
        } else if (at->about.gateway == gateway && strcmp(at->about.id, id) == 0) {
            return at;
        }
    }
    return unused;
}

static void occupy(struct rb_members *members, struct distant *place, const struct rb_member *about)
{
    place->about = *about;
    place->about.ref = (struct rb_member_ref){ RB_PEERS_MAX + (uint32_t)(place - members->distant),
                                               atomic_fetch_or(&place->generation, 1) | 1 };
}

static void vacate(struct distant *place)
{
    place->about.state = RB_MEMBER_FREE;
    atomic_fetch_add(&place->generation, 1);
}

void rb_members_set_distant(struct rb_members *members, uint32_t gateway,
                            const struct rb_slice *roster, uint32_t count, const char *tls_host)
{
    bool listed[RB_JS_SERVERS_MAX] = { false };
    bool changed = false;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < count && i <= RB_PEERS_MAX; i++) {
        struct rb_member about;
        struct distant *place =
            read_one(roster[i], &about) ? place_for(members, gateway, about.id) : NULL;
        if (place != NULL) {
            changed |= place->about.state == RB_MEMBER_FREE;
            about.gateway = gateway;
            rb_copy_text(about.replication.tls_host, rb_slice_text(tls_host));
            occupy(members, place, &about);
            listed[place - members->distant] = true;
        }
    }
    for (uint32_t i = 0; i < RB_JS_SERVERS_MAX; i++) {
        const struct rb_member *about = &members->distant[i].about;
        if (about->state != RB_MEMBER_FREE && about->gateway == gateway && !listed[i]) {
            vacate(&members->distant[i]);
            changed = true;
        }
    }
    rb_members_unlock(members, changed);
}

/* Servers behind leaf node links */

bool rb_members_meet(struct rb_members *members, const struct rb_member *about, uint64_t now_ns,
                     uint64_t quiet_ns)
{
    bool taken = false;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_JS_SERVERS_MAX; i++) {
        struct distant *other = &members->distant[i];
        if (other->about.state != RB_MEMBER_FREE && other->about.gateway == RB_BEHIND_LEAF &&
            strcmp(other->about.name, about->name) == 0) {
            taken = other->heard_ns >= quiet_ns || strcmp(other->about.id, about->id) == 0;
            if (!taken) {
                vacate(other);
            }
        }
    }
    struct distant *place = taken ? NULL : place_for(members, RB_BEHIND_LEAF, about->id);
    if (place != NULL) {
        place->heard_ns = now_ns;
        occupy(members, place, about);
    }
    rb_members_unlock(members, place != NULL);
    return place != NULL;
}

void rb_members_part(struct rb_members *members, struct rb_member_ref ref)
{
    pthread_mutex_lock(&members->lock);
    const bool is_there = rb_members_is_there(members, ref);
    if (is_there) {
        vacate(&members->distant[ref.peer - RB_PEERS_MAX]);
    }
    rb_members_unlock(members, is_there);
}

uint64_t rb_members_heard(const struct rb_members *members, uint32_t peer)
{
    return atomic_load_explicit(&members->distant[peer - RB_PEERS_MAX].heard_ns,
                                memory_order_relaxed);
}

void rb_members_set_heard(struct rb_members *members, uint32_t peer, uint64_t now_ns)
{
    atomic_store_explicit(&members->distant[peer - RB_PEERS_MAX].heard_ns, now_ns,
                          memory_order_relaxed);
}

enum rb_hub rb_members_hub(const struct rb_members *members)
{
    return members->hub;
}

void rb_members_set_hub(struct rb_members *members, enum rb_hub hub)
{
    enum rb_hub before = members->hub;
    while (before < hub && !atomic_compare_exchange_weak(&members->hub, &before, hub)) {
    }
}

bool rb_members_is_joined(const struct rb_members *members)
{
    return members->joined;
}

void rb_members_set_joined(struct rb_members *members, bool joined)
{
    members->joined = joined;
}

bool rb_members_is_distant(const struct rb_members *members, uint32_t peer)
{
    return peer >= RB_PEERS_MAX &&
           atomic_load(&members->distant[peer - RB_PEERS_MAX].generation) % 2 == 1;
}
