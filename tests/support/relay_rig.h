/* relay_rig.h - three whole servers with up to 64 shards, in one thread and virtual time. Unlike in the simulators, a
 * shard has a turn only when a real one would, so a lost wake-up shows, and wake-ups can be counted. */
#pragma once

#include "js/stream/stream.h"
#include "node.h"

#define RELAY_RIG_SERVERS 3

struct world {
    struct seed seed;
    char failure[256];
    uint64_t now_ns;
    struct rb_sim_net *net;
    struct node nodes[RELAY_RIG_SERVERS];
    struct {
        uint64_t ns,
            replication_ns; /* of a shard's next turn; of one for replication or the meta group */
    } due[RELAY_RIG_SERVERS][RB_SHARDS_MAX];
    struct rb_sim_peer *client;
    uint32_t stream_count;
    uint64_t
        wake_count; /* turns for replication or the meta group, and those that other homes ask for */
};

/** Returns when the meta group has a leader. `listen_shard` accepts the connections. */
struct world *relay_rig_begin(const uint32_t shards[RELAY_RIG_SERVERS], uint32_t listen_shard);
void relay_rig_end(struct world *w);
void relay_rig_run(struct world *w, uint64_t ns);
/** Through the first server; a server has to answer within a second, and without an error. */
void relay_rig_request(struct world *w, const char *subject, const char *body);
/** Makes further streams with three replicas: "S<n>" takes the subject "s.<n>". */
void relay_rig_create(struct world *w, uint32_t count);
/** NULL: that server does not run. */
struct rb_js_stream *relay_rig_replica(struct world *w, uint32_t server, uint32_t number);
/** The streams that this server leads. */
uint32_t relay_rig_leads(struct world *w, uint32_t server);
/** Cuts its links and resets its connections, or joins it again. */
void relay_rig_cut(struct world *w, uint32_t server, bool cut);

struct relay_counts {
    uint64_t frames; /* sent */
    uint32_t links;  /* outbound */
};
/** Between all servers but `without`, which may be RELAY_RIG_SERVERS. */
struct relay_counts relay_rig_counts(const struct world *w, uint32_t without);
