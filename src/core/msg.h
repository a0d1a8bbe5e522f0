/* msg.h - one message on its way from a publisher to its receivers. */
#pragma once

#include <stdint.h>

#include "ringbus/slice.h"

enum {
    RB_MSG_ANSWER = 1,  /* no server carries it out as a request (deliver/answer.h) */
    RB_MSG_OF_LEAF = 2, /* it has crossed a leaf node link */
    /** Only for the queue groups sent along: plain subscribers have the message. */
    RB_MSG_QUEUES_ONLY = 4,
    RB_MSG_OF_SYSTEM = 8, /* its reply subject is one of the system account (deliver/extension.h) */
    /* What the server at which it entered the cluster knew of its stream's leader (js/handover/handover.c): */
    RB_MSG_REFUSED = 16, /* it has answered "no responders" or named an heir: no leader takes it */
    RB_MSG_NEW_LEADER =
        32, /* there is a new leader, which gets the message by its own queue group */
    RB_MSG_CONTESTED = 64,  /* a replica on another server claims the lead */
    RB_MSG_UNCHECKED = 128, /* nothing: a hub, a nats-server or a stream import has sent it */
    RB_MSG_HANDOVER = RB_MSG_REFUSED | RB_MSG_NEW_LEADER | RB_MSG_CONTESTED | RB_MSG_UNCHECKED,
};

/** How often a queue message was passed on between servers (deliver/pass_on.c). The numbers are on the wire. */
enum {
    RB_PASSES_PEERS = 0x1f,   /* counts the passes within this cluster */
    RB_PASSES_BEYOND = 0x60,  /* counts those over leaf nodes and gateways, */
    RB_PASS_BEYOND = 0x20,    /* in this unit */
    RB_PASSES_UNKNOWN = 0x80, /* it has come from a server that does not count them */
};

enum rb_origin_kind : uint8_t {
    RB_ORIGIN_SERVER,
    RB_ORIGIN_CLIENT,
    RB_ORIGIN_LEAF,
    RB_ORIGIN_ROUTE,
    RB_ORIGIN_GATEWAY
};

/* Bits of rb_origin.feeder, and of the tag in a link's FROM (conn/feeders.h). */
#define RB_FEEDER_ID 0x3fffffffu     /* never 0 */
#define RB_FEEDER_WINDOW 0x40000000u /* the feeder is a consumer or a batched get, which can wait */
#define RB_FEEDER_SLOWED 0x80000000u /* the feeder was slowed before it published the message */

/**
 * Where a message entered this server. It travels with the message to every shard, and has no
 * padding. Zeroed: the server itself published the message.
 */
struct rb_origin {
    uint64_t cid;    /* of the connection that brought it */
    uint32_t feeder; /* RB_FEEDER_*; 0: none, or the client itself */
    uint8_t peer;    /* of a route: the server that sent it */
    uint8_t shard;   /* which has that connection, or the window */
    enum rb_origin_kind kind;
    bool no_echo; /* that connection does not get the message itself */
};

/** One message on its way. Slices are borrowed for the call. */
struct rb_msg {
    struct rb_slice subject, reply, payload; /* payload: headers, then body */
    uint32_t header_len;
    uint8_t hop_count;    /* times a queue message was passed on to another shard */
    uint8_t import_count; /* service imports passed so far, so that a cycle ends */
    uint8_t flags;        /* RB_MSG_* */
    uint8_t passes;       /* RB_PASSES_* */
    struct rb_buf *buf;   /* owner of the payload's bytes, or NULL */
    struct rb_origin origin;
    struct rb_conn
        *from; /* the origin, if that is a client or leaf node of this shard; else NULL */
    /** Monotonic, of the publishing shard's turn: for the delivery histogram. */
    uint64_t published_ns;
    /**
     * Client info as JSON: of a responder, in an answer to "_R_." with latency measured, and of the
     * client of a "$JS." request.
     */
    struct rb_slice sender;
    /** The subject that subscribers are shown; empty: `subject` (rb_account_deliver). */
    struct rb_slice shown;
    struct rb_trace *trace; /* NULL: not traced (trace.h) */
};
/* Every publish clears one. From 144 bytes on, GCC clears with an instruction that takes a fifth of
 * the publish. */
_Static_assert(sizeof(struct rb_msg) <= 136, "keep it small");

static inline bool rb_msg_is_routed(const struct rb_msg *msg)
{
    return msg->origin.kind == RB_ORIGIN_ROUTE;
}

/** True if a route or a gateway has brought the message. */
static inline bool rb_msg_is_remote(const struct rb_msg *msg)
{
    return msg->origin.kind >= RB_ORIGIN_ROUTE;
}

static inline bool rb_msg_has_window(const struct rb_msg *msg)
{
    return (msg->origin.feeder & RB_FEEDER_WINDOW) != 0;
}

static inline bool rb_msg_is_js_request(const struct rb_msg *msg)
{
    return rb_slice_starts(msg->subject, RB_S("$JS.API."));
}

static inline struct rb_slice rb_msg_body(const struct rb_msg *msg)
{
    return rb_slice_of(msg->payload.ptr + msg->header_len, msg->payload.len - msg->header_len);
}
