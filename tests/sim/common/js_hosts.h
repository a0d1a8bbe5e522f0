/* js_hosts.h - JetStreams without a network (js_rig.h, servers_rig.h): their clients and their faults. */
#pragma once

#include "servers_rig.h"

/** Publishes at one server, between two of its turns. Arguments as js_rig_publish(). */
void sim_js_request(struct server *server, const char *subject, const char *reply,
                    const char *headers, const char *body);
/** Gives `take` each message that clients have got, and frees it. Those that come meanwhile stay for the next call. */
void sim_js_hear(struct seed *seed, struct js_rig *rig,
                 void (*take)(void *ctx, const struct js_rig_message *message), void *ctx);
/** A fault of the server or its disk, or a power loss of all servers. Draws how long it lasts. */
void sim_js_fault(struct server *server, enum sim_fault fault);
/** Lets all servers run, and ends all cuts. */
void sim_js_heal(struct servers *all);
