/* led.c - the servers to which the configured routes lead. Who founds a cluster's JetStream has to
 * know all of them, so it is noted for good, not only while they are there. */
#include "cluster/members_inside.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

static struct led *find(struct rb_members *members, const char *host, uint16_t port)
{
    for (uint32_t i = 0; i < members->led_count; i++) {
        struct led *led = &members->led[i];
        if (led->port == port && strcasecmp(led->host, host) == 0) {
            return led;
        }
    }
    return NULL;
}

void rb_members_set_end(struct rb_members *members, const char *host, uint16_t port,
                        const struct rb_member_end *end)
{
    pthread_mutex_lock(&members->lock);
    struct led *led = find(members, host, port);
    if (led == NULL) { /* reloads may have named more than there is room for */
        led = &members->led[members->led_count % RB_PEERS_MAX];
        members->led_count += members->led_count < RB_PEERS_MAX;
    }
    *led = (struct led){ .port = port, .end = *end };
    (void)snprintf(led->host, sizeof(led->host), "%s", host);
    pthread_mutex_unlock(&members->lock);
}

bool rb_members_end_of(struct rb_members *members, const char *host, uint16_t port,
                       struct rb_member_end *ret_end)
{
    pthread_mutex_lock(&members->lock);
    const struct led *led = find(members, host, port);
    if (led != NULL) {
        *ret_end = led->end;
    }
    pthread_mutex_unlock(&members->lock);
    return led != NULL;
}

bool rb_members_foreign_jetstream(struct rb_members *members, char out[RB_MEMBER_TEXT_MAX])
{
    bool found = false;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < RB_PEERS_MAX && !found; i++) {
        const struct member *member = &members->members[i];
        found = member->used && member->sure && member->reach.foreign_jetstream;
        if (found) {
            memcpy(out, member->name, RB_MEMBER_TEXT_MAX);
        }
    }
    pthread_mutex_unlock(&members->lock);
    return found;
}
