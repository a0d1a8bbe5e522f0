/* distant.c - the servers of other clusters that have JetStream in this one's domain (members.h).
 *
 * A cluster lists them in its INFO, each as "<id> <homes> <host:port> <name>". The list stays while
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
    size_t len = 0;
    while (len < rest->len && rest->ptr[len] != ' ') {
        len++;
    }
    struct rb_slice word = rb_slice_of(rest->ptr, len);
    len += len < rest->len;
    *rest = rb_slice_of(rest->ptr + len, rest->len - len);
    return word;
}

static bool read_one(struct rb_slice text, struct rb_member *ret_member)
{
    char number[RB_LINK_TEXT_MAX];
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

/* Returns the index of that server of a cluster, or else a free one; RB_PEERS_MAX: there is none. */
static uint32_t index_for(const struct rb_members *members, uint32_t gateway, const char *id)
{
    uint32_t unused = RB_PEERS_MAX;
    for (uint32_t i = RB_PEERS_MAX; i-- > 0;) {
        const struct rb_member *about = &members->distant[i].about;
        if (about->state == RB_MEMBER_FREE) {
            unused = i;
        } else if (about->gateway == gateway && strcmp(about->id, id) == 0) {
            return i;
        }
    }
    return unused;
}

void rb_members_set_distant(struct rb_members *members, uint32_t gateway,
                            const struct rb_slice *roster, uint32_t count, const char *tls_host)
{
    uint64_t listed = 0;
    bool changed = false;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < count && i <= RB_PEERS_MAX; i++) {
        struct rb_member about;
        uint32_t at =
            read_one(roster[i], &about) ? index_for(members, gateway, about.id) : RB_PEERS_MAX;
        if (at == RB_PEERS_MAX) {
            continue;
        }
        struct distant *distant = &members->distant[at];
        changed |= distant->about.state == RB_MEMBER_FREE;
        about.gateway = gateway;
        about.ref = (struct rb_member_ref){ RB_PEERS_MAX + at,
                                            atomic_fetch_or(&distant->generation, 1) | 1 };
        rb_copy_text(about.replication.tls_host, rb_slice_text(tls_host));
        distant->about = about;
        listed |= UINT64_C(1) << at;
    }
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        struct distant *distant = &members->distant[i];
        if (distant->about.state != RB_MEMBER_FREE && distant->about.gateway == gateway &&
            (listed >> i & 1) == 0) {
            distant->about.state = RB_MEMBER_FREE;
            atomic_fetch_add(&distant->generation, 1);
            changed = true;
        }
    }
    rb_members_unlock(members, changed);
}

bool rb_members_is_distant(const struct rb_members *members, uint32_t peer)
{
    return peer >= RB_PEERS_MAX &&
           atomic_load(&members->distant[peer - RB_PEERS_MAX].generation) % 2 == 1;
}
