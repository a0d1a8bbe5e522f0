/* msg.h - one message on its way from a publisher to its receivers. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "ringbus/slice.h"

enum {
    /**
     * An answer to a subject that the requestor chose: it came through a service import, or only
     * allow_responses permits it.
     */
    RB_MSG_ANSWER = 1,
    RB_MSG_JS_REPLY = 2, /* an import replaced its reply subject, which was one of JetStream's */
    /** Only for the queue groups sent along: plain subscribers have the message. */
    RB_MSG_QUEUES_ONLY = 4,
    RB_MSG_ROUTED = 8, /* came from another server */
};

/** One message on its way. Slices are borrowed for the call. */
struct rb_msg {
    struct rb_slice subject, reply, payload; /* payload: headers, then body */
    uint32_t header_len;
    uint8_t hop_count;    /* times a queue message was passed on */
    uint8_t import_count; /* service imports passed so far, so that a cycle ends */
    union {
        uint8_t far_shard;
        uint8_t peer; /* RB_MSG_ROUTED: the sending server */
    };
    uint8_t flags;        /* RB_MSG_* */
    struct rb_buf *buf;   /* owner of the payload's bytes, or NULL */
    struct rb_conn *from; /* the client of this shard that published it, or NULL */
    uint64_t far_cid;     /* the publishing client, on shard `far_shard`; 0: none */
    union {
        uint64_t silent_cid; /* the publisher, if it set echo to false; else 0 */
        uint64_t route_cid;  /* RB_MSG_ROUTED: the route that brought it; 0: unknown */
    };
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
