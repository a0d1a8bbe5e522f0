/* cluster_rig.h - the servers of servers_rig.h with their clients, for unit tests: whatever does not come to pass fails the test. */
#pragma once

#include "js/meta/meta_inside.h"
#include "servers_ask.h"

struct cluster_rig {
    struct seed seed;
    struct servers servers;
    char failure[256];
    bool done;
    enum rb_err err;
    struct rb_js_proposal proposal;
    struct servers_asker asker;
};

/** Servers that are about to start. RB_TRACE in the environment shows what happens. */
struct cluster_rig *cluster_begin(uint32_t count);
/** The same, and waits until they serve clients. */
struct cluster_rig *cluster_serve(uint32_t count);
void cluster_end(struct cluster_rig *w);
void cluster_run(struct cluster_rig *w, uint32_t ms);
/** The server loses its power, and stays down until server_start(). */
void cluster_hold(struct cluster_rig *w, uint32_t number);

/** The server that leads the meta group; waits for one. */
struct server *cluster_lead(struct cluster_rig *w);
struct rb_js_meta_status cluster_status(struct cluster_rig *w, uint32_t number);
/** Of the meta group's replica there. */
struct rb_js_group_status cluster_group(struct cluster_rig *w, uint32_t number);
uint32_t cluster_voters(struct cluster_rig *w);

/** A record without a client: JSON of struct rb_js_meta_record. */
void cluster_decide(struct cluster_rig *w, const char *json);
#define NOWHERE(name) "{\"config\":{\"name\":\"" name "\"},\"members\":[\"elsewhere\"]}"
struct rb_js_assignment *cluster_assignment(struct server *server, const char *name);

/** Sends a request; one answer must come, and have `wanted`. */
void cluster_expect(struct cluster_rig *w, const char *subject, const char *body,
                    const char *wanted);
#define STREAM(replicas) "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":" #replicas "}"
/** Replicas of the stream that are complete voters, on servers that are up; `without`: a server that does not count. */
uint32_t cluster_replicas(struct cluster_rig *w, const char *name, uint64_t last_seq,
                          uint32_t without);
/** A server, but not the one that leads the meta group, whose replica of "S" leads, or follows. */
uint32_t cluster_holder(struct cluster_rig *w, bool leads);
