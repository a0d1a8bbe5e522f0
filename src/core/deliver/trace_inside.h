/* trace_inside.h - shared by trace.c (the document) and trace_remote.c (other shards and servers). */
#pragma once

#include "core/deliver/trace.h"
#include "json/write.h"

#define SLOTS 256 /* traces of a shard that may wait at once */
#define LEVELS RB_TRACE_LEVELS
#define WAIT_NS (2 * UINT64_C(1000000000))
#define EVENTS_MAX (4 * 1024 * 1024)
#define REQUEST_MAX (1024 * 1024)
#define DESTINATION_MAX 4096
#define ERROR_MAX 8192
#define HOP_MAX 256

struct rb_trace {
    struct rb_core *core;
    struct rb_timer timer;
    struct rb_slice account_name; /* of the account it was published in */
    struct rb_trace_tag tag;      /* id 0: no shard was asked for a report */
    bool home;                    /* this is the publisher's shard */
    int64_t awaited[LEVELS];      /* at home: reports by level (invariant 2) */
    uint32_t sent_on;             /* elsewhere: messages one level deeper */
    uint32_t left_out;            /* events without room */
    bool only;
    uint32_t hops;               /* number of servers that the message was sent to */
    uint32_t last_hop;           /* the highest number given to one, here or by another shard */
    struct rb_slice hop;         /* of the message, when it came from another server; allocated */
    struct rb_account *account;  /* at home, as all below */
    struct rb_slice destination; /* allocated */
    enum rb_encoding encoding;
    struct rb_out request, ingress, events; /* JSON: an object, members, and items */
    size_t events_len;                      /* of those that are whole */
    struct rb_out error;
};

struct rb_traces {
    struct rb_trace *slots[SLOTS];
    uint32_t generation;
};

/** Keeps what was added to `events`, or leaves it out if there was no room for all of it. */
void rb_trace_keep_events(struct rb_trace *trace);
/** Adds the event that the message was sent to another server. */
void rb_trace_add_peer(struct rb_trace *trace, const struct rb_peer_about *peer,
                       struct rb_slice hop, const char *error);
void rb_trace_free_trace(struct rb_trace *trace);
struct rb_trace *rb_trace_new_trace(struct rb_core *core, struct rb_slice account_name, bool only);
bool rb_trace_complete(const struct rb_trace *trace);
void rb_trace_warn(struct rb_core *core, const char *text);
/** Publishes the document. Takes `trace`. */
void rb_trace_finish(struct rb_trace *trace);
