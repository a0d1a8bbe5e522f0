/* servers_rig.h - several servers of a cluster in one thread, each with a whole JetStream (js_rig.h) and its part of the meta
 * group, joined by lanes that delay, break and fill up. What happens depends on the seed alone.
 *
 *   servers_begin() -> servers_run() for a while -> they have founded a cluster, and one of them leads */
#pragma once

#include "js_lanes.h"

#define SERVERS_RIG_MAX JS_LANES_MAX
#define SERVERS_MS UINT64_C(1000000)

struct servers;

struct server {
    struct servers *all;
    uint32_t number;
    char name[8]; /* "n1" is the first */
    uint64_t node;
    const char *tags; /* to be set before it starts; NULL: none */
    struct js_rig rig;
    struct rb_js_peers_options peers;
    bool up;           /* its process runs */
    bool serves;       /* JetStream is open, and other servers reach it */
    bool closing;      /* it ends in order */
    bool held;         /* stays down, or goes down for good, until server_start() */
    uint32_t reached;  /* servers that it has met since it started, as bits */
    uint64_t clock_ns; /* its clock is ahead by this */
    uint64_t up_at, paused_until, due, disk_until;
};

struct servers {
    struct seed *seed;
    uint64_t now_ns;
    uint32_t count;
    uint32_t begin_max_ms; /* the servers start one after the other within that time */
    uint32_t
        routes[SERVERS_RIG_MAX]; /* servers that the configuration of each names, as bits: all */
    uint64_t down_max_ns;        /* a server that ended starts again within that time */
    struct server server[SERVERS_RIG_MAX];
    struct js_lanes lanes;
    /* For servers without a meta group, which begin, start, turn and join in their own way; else NULL. */
    void (*start)(struct server *server);
    void (*turn)(struct server *server);
    void (*ended)(struct server *server);
    /** Called after each turn of a server that serves. NULL is allowed. */
    void (*turned)(void *ctx, struct server *server);
    void *ctx;
};

/**
 * `all` is zeroed but for the last two fields and begin_max_ms; seed->now_ns should point to all->now_ns. The
 * servers start with the first servers_run().
 */
void servers_begin(struct servers *all, struct seed *seed, uint32_t count);
void servers_end(struct servers *all);
/** Until `now_ns` is one ms later. */
void servers_run(struct servers *all);
/** Runs until a server leads the meta group; NULL: none does within `ms`. */
struct server *servers_lead(struct servers *all, uint32_t ms);
/** The server that leads the meta group, as far as it knows; of several, the one with the latest term. */
struct server *servers_leader(struct servers *all);

/** Sets the server's clock, before something is asked of it between two turns. */
void server_wake(struct server *server);
void server_crash(struct server *server, bool power);
/** In order; it takes some turns. */
void server_close(struct server *server);
/** After a turn: true if it has closed, and is down now. */
bool server_closed(struct server *server);
/** It crashes and loses its disk. */
void server_wipe(struct server *server);
/** Its writes hang until then; 0: no longer. */
void server_hold_disk(struct server *server, uint64_t until_ns);
/** It is started at once, if it is down. */
void server_start(struct server *server);

/** Sends a message, or a request without waiting for its answer (`reply`). `headers` as js_rig_publish(). */
void servers_publish(struct servers *all, const char *subject, const char *reply,
                     const char *headers, const char *body);
/** The server that leads this stream; NULL: none does. */
struct server *servers_stream_leader(struct servers *all, const char *stream);

/** Frames on their way are lost. `told`: both sides hear that the other one has gone. */
void servers_break(struct servers *all, uint32_t a, uint32_t b, bool told);
void servers_join(struct servers *all, uint32_t a, uint32_t b);
