/* lane_inside.h - shared by the files that carry frames between homes of different servers
 * (core/replication.h, docs/cluster.md).
 *
 *   lanes.c       this home: the servers that it knows, the user's calls, frames for other homes
 *   lane_dial.c   where and when to dial
 *   lane_login.c  the login of a connection, on both sides
 *   lane_conn.c   a connection that carries frames
 *   lane_frame.c  the bytes of a frame
 *
 *   user --send()--> way --connection, one per peer and kind of lane--> any shard of the peer
 *                                                                            |
 *                               user <--take()-- home <------- mail ---------'
 *
 * 1. Each home dials for what it sends: a connection of each kind to a peer, which frames for all its homes
 *    share. The peer answers PINGs on them, nothing else. So both sides never have to agree on who
 *    dials, and no lane has two connections.
 * 2. The peer's kernel decides which shard accepts a connection. Frames name the home that they are
 *    for, and go there by mail.
 * 3. Connections of a home are numbered. A home takes no frame of an older connection after one of
 *    a newer: those that were still in the mail when the older one broke are lost like others.
 */
#pragma once

#include "cluster/route/route_inside.h"
#include "cluster/replication/frame.h"
#include "cluster/report.h"
#include "core/replication.h"

/** Bytes that may wait on one connection. */
#define RB_LANE_PENDING_MAX (8u << 20)
/** A connection over which nothing was sent for so long is closed. */
#define RB_LANE_IDLE_NS (600 * UINT64_C(1000000000))

/** The home of a frame, and the connection that it came by. */
struct rb_lane_mark {
    struct rb_member_ref ref;
    uint32_t home, lane;
    uint64_t serial;
};

/** How this home sends one kind of frames to a peer. */
struct rb_lane_way {
    struct rb_lane_home *home;
    struct rb_lane_peer *peer; /* NULL: it has left */
    enum rb_channel lane;
    struct rb_lane_conn *conn; /* NULL: none */
    uint64_t waiting;          /* homes of the peer for which send() was refused: room() is due */
    uint64_t used_ns;          /* time of the last send() */
    struct rb_timer timer;     /* RB_TIMER_LANE: until the next attempt */
    uint32_t attempts;         /* failed ones in a row */
    uint32_t astray;           /* attempts in a row that have led to another server */
    struct rb_lookup *lookup;  /* NULL: none is under way */
    struct rb_member_reach reach;
};

/** Another server, as this home knows it. */
struct rb_lane_peer {
    struct rb_member_ref ref;
    uint64_t node;
    uint32_t homes;
    char id[RB_MEMBER_TEXT_MAX], name[RB_MEMBER_TEXT_MAX];
    struct rb_lane_way *ways[RB_CHANNEL_COUNT]; /* NULL: nothing was sent yet */
    /** Number of the latest connection from which a frame was taken. */
    uint64_t serials[RB_SHARDS_MAX][RB_CHANNEL_COUNT];
    struct rb_lane_figures figures[RB_CHANNEL_COUNT];
};

/** This shard, as a home. */
struct rb_lane_home {
    struct rb_cluster *cluster;
    struct rb_replication_user user;
    bool used; /* `user` is set: frames are sent and taken */
    struct rb_lane_peer *peers[RB_PEERS_MAX];
    struct rb_list conns; /* struct rb_lane_conn.route->conn.link_all */
    uint64_t serial;      /* of the last connection dialled */
    uint32_t looking;     /* ways whose names are being looked up */
    struct rb_log_limit fail_limit;
};

/*   DIALLING --connected--> OPENING --TLS done--> GREETING --INFO; CONNECT--> ASKING --OK--> READY
 *
 * An accepted connection begins as a route; the login makes it one of these, READY at once.
 */
enum rb_lane_state {
    RB_LANE_DIALLING,
    RB_LANE_OPENING,
    RB_LANE_GREETING,
    RB_LANE_ASKING,
    RB_LANE_READY
};

struct rb_lane_conn {
    struct rb_route *route; /* with the connection; `route->lane` is this */
    struct rb_lane_home *home;
    struct rb_lane_way *way; /* NULL: accepted */
    enum rb_lane_state state;
    struct rb_lane_mark mark; /* accepted: of the frames that come */
    struct rb_frame_reader reader;
    uint64_t sent_count; /* frames */
    uint64_t ready_ns;
};

/* lanes.c */
/** Returns the peer with that server id; NULL: unknown, or it takes no frames. */
struct rb_lane_peer *rb_lanes_find(const struct rb_lane_home *home, const char *server_id);
/** Returns the figures of a lane; NULL: the peer has left. */
struct rb_lane_figures *rb_lanes_figures(const struct rb_lane_home *home, struct rb_member_ref ref,
                                         uint32_t lane);
/** Passes a frame on to the home that it is for. RB_ERR_INVALID: there is none; RB_ERR_MEMORY. */
RB_MUST_CHECK enum rb_err rb_lanes_arrived(struct rb_lane_home *home,
                                           const struct rb_lane_mark *mark,
                                           const struct rb_frame *frame);
/** Tells the user that a way has room, if it waits for that. */
void rb_lanes_tell_room(struct rb_lane_way *way);

/* lane_dial.c */
/** NULL: memory refused. */
struct rb_lane_way *rb_lane_way_make(struct rb_lane_home *home, struct rb_lane_peer *peer,
                                     enum rb_channel lane);
/** The peer has left: ends the connection and frees the way. */
void rb_lane_way_end(struct rb_lane_way *way);
/** Dials, unless that is under way or has to wait. */
void rb_lane_way_dial(struct rb_lane_way *way);
/** Its connection has ended. */
void rb_lane_way_lost(struct rb_lane_way *way, const struct rb_lane_conn *lane);

/* lane_login.c */
/** Carries out input before READY; returns the rest. */
struct rb_slice rb_lane_greet(struct rb_lane_conn *lane, struct rb_slice input);

/* lane_conn.c */
extern const struct rb_conn_kind rb_lane_kind;
/** Makes a route's connection one that carries frames. NULL: memory refused. */
struct rb_lane_conn *rb_lane_attach(struct rb_lane_home *home, struct rb_route *route);
/** The login is done: frames follow. */
void rb_lane_ready(struct rb_lane_conn *lane);
/** Writes a frame. False: memory refused, and nothing was written. */
RB_MUST_CHECK bool rb_lane_write(struct rb_lane_conn *lane, enum rb_frame_kind kind, uint32_t home,
                                 const struct rb_slice *parts, uint32_t part_count);
