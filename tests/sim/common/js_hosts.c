/* js_hosts.c - see js_hosts.h. */
#include "js_hosts.h"

#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"

void sim_js_request(struct server *server, const char *subject, const char *reply,
                    const char *headers, const char *body)
{
    server_wake(server);
    js_rig_publish(&server->rig, subject, reply, headers, body);
}

void sim_js_hear(struct seed *seed, struct js_rig *rig,
                 void (*take)(void *ctx, const struct js_rig_message *message), void *ctx)
{
    struct js_rig_message *next = rig->first;
    rig->first = rig->last = NULL;
    rig->message_count = 0;
    while (next != NULL) {
        struct js_rig_message *message = next;
        next = message->next;
        if (!seed->failed) {
            seed_stir(seed, rb_slice_hash(rb_slice_text(message->to)) ^ message->len);
            take(ctx, message);
        }
        free(message->to);
        free(message->subject);
        free(message->reply);
        free(message->payload);
        free(message);
    }
}

void sim_js_fault(struct server *server, enum sim_fault fault)
{
    struct servers *all = server->all;
    sim_fault_note(all->seed, fault, "%s", server->name);
    switch (fault) {
    case FAULT_KILL:
    case FAULT_POWER_LOSS:
        server_crash(server, fault == FAULT_POWER_LOSS);
        break;
    case FAULT_STOP:
        server_close(server);
        break;
    case FAULT_BLACKOUT:
        for (uint32_t i = 0; i < all->count; i++) {
            server_crash(&all->server[i], true);
        }
        break;
    case FAULT_PAUSE:
        server->paused_until = all->now_ns + seed_below(all->seed, 600) * MS;
        break;
    case FAULT_HUNG_DISK:
        server_hold_disk(server, all->now_ns + 1 + seed_below(all->seed, 1500) * MS);
        break;
    case FAULT_LOST_DISK:
        server_wipe(server);
        break;
    default:
        rb_unreachable("not a fault of a server");
    }
}

void sim_js_heal(struct servers *all)
{
    sim_fault_note(all->seed, FAULT_NONE, "all");
    memset(all->lanes.cut, 0, sizeof(all->lanes.cut));
    for (uint32_t i = 0; i < all->count; i++) {
        all->server[i].paused_until = 0;
        server_start(&all->server[i]);
        server_hold_disk(&all->server[i], 0);
    }
}
