/* conn.h - the transport and its connections, for transport.c, listen.c and conn.c. */
#pragma once

#include "base/list.h"
#include "ringbus/bounds.h"
#include "transport/dpdk/stack.h"
#include "transport/drain.h"
#include "transport/outgoing.h"
#include "transport/slot.h"

enum dpdk_conn_state : uint8_t {
    DPDK_CONN_CONNECTING,
    DPDK_CONN_OPEN,
    DPDK_CONN_LINGERING, /* closed by the owner; what was sent still has to arrive */
    DPDK_CONN_ENDED,     /* lwIP has let go of it, or goes on alone; waits for CLOSED */
};

struct dpdk_conn {
    struct rb_slot slot;
    struct rb_list due_link;   /* in transport.due while there may be something to tell */
    struct tcp_pcb *pcb;       /* NULL: lwIP has let go of it */
    struct pbuf *first, *last; /* received, not delivered; linked by `next` alone */
    struct rb_outgoing out;    /* not given to the stream yet */
    struct rb_drain drain;
    uint16_t bucket;
    enum dpdk_conn_state state;
    uint8_t listener;
    uint8_t failed_err, sent_err;
    bool accepted, connected, refused; /* owed: ACCEPTED, CONNECTED, FAILED as connect()'s end */
    bool receive;                      /* the owner gives credit */
    bool sending;                      /* SENT was not delivered yet */
    bool left;                         /* part of the send is not the stream's yet */
    bool sent, ended;                  /* owed: SENT, FAILED */
    bool peer_done;                    /* the peer ended its side in order: sends still work */
    bool failed;                       /* FAILED was delivered, or will not be */
};
_Static_assert(sizeof(struct dpdk_conn) <= 256, "idle connections are small");

struct dpdk_listener {
    struct tcp_pcb *pcb; /* NULL: free */
    uint32_t word;       /* of dpdk_shared, for which `pcb` listens */
    bool opened_here;
    bool short_of; /* ACCEPT_FAILED is owed */
    enum rb_err err;
};

struct dpdk_transport {
    struct rb_transport base;
    const struct dpdk_port_view *view;
    struct dpdk_shared *shared;
    struct dpdk_queue *queue;
    uint32_t shard;
    bool opened_listener; /* since the last turn */
    struct rb_slots slots;
    struct rb_gather_pools gathers;
    struct dpdk_listener listeners[DPDK_LISTENERS_MAX];
    struct rb_list due;
    struct rb_drains drains;
    uint64_t linger_ns; /* the next linger tick; 0: none */
    uint64_t stack_ns;  /* the next one of the stack */
    uint64_t idle_ns;   /* the next sleep; 0: frames came a moment ago */
    uint64_t poll_count, poll_empty_count;
    bool woken;
    uint32_t lent_count;
    struct pbuf *lent[RB_EVENTS_MAX]; /* what RECEIVED events show, until the next poll() */
    uint32_t event_count, event_max;  /* event_max: of this batch */
    struct rb_event events[RB_EVENTS_MAX];
};

/* transport.c */
static inline uint32_t dpdk_room(const struct dpdk_transport *t)
{
    return t->event_max - t->event_count;
}
/* Room was looked for. */
struct rb_event *rb_dpdk_event(struct dpdk_transport *t, enum rb_event_kind kind, enum rb_err err);

/* listen.c */
enum rb_err rb_dpdk_listen(struct rb_transport *base, const struct rb_listen_options *options,
                           uint32_t *ret_listener, struct rb_addr *ret_bound);
void rb_dpdk_unlisten(struct rb_transport *base, uint32_t listener);
enum rb_err rb_dpdk_connect(struct rb_transport *base, const struct rb_addr *addr,
                            struct rb_conn_id *ret_conn);
void rb_dpdk_tell_shortages(struct dpdk_transport *t);
/* Opens and closes this shard's listeners as the port has them now. */
void rb_dpdk_follow_listeners(struct dpdk_transport *t);
/* Lets all shards announce the connections of listeners that this one has opened. */
void rb_dpdk_release_listeners(struct dpdk_transport *t);
bool rb_dpdk_listener_is_held(const struct dpdk_transport *t, uint32_t index);

/* conn.c */
enum rb_err rb_dpdk_send(struct rb_transport *base, struct rb_conn_id id,
                         const struct rb_slice *slices, uint32_t slice_count);
enum rb_err rb_dpdk_shut(struct rb_transport *base, struct rb_conn_id id);
void rb_dpdk_credit(struct rb_transport *base, struct rb_conn_id id, bool receive);
bool rb_dpdk_peer_ended(struct rb_transport *base, struct rb_conn_id id);
void rb_dpdk_set_user(struct rb_transport *base, struct rb_conn_id id, void *user);
/* Errors: RB_ERR_MEMORY, RB_ERR_LIMIT (the port has all the connections it may have). */
enum rb_err rb_dpdk_conn_open(struct dpdk_transport *t, enum dpdk_conn_state state, uint32_t bucket,
                              struct dpdk_conn **ret_conn);
void rb_dpdk_conn_free(struct dpdk_transport *t, struct dpdk_conn *conn);
/* Sets lwIP's callbacks of `pcb`, which report to `conn`. */
void rb_dpdk_conn_bind(struct dpdk_conn *conn, struct tcp_pcb *pcb);
/* It has something to tell. */
void rb_dpdk_conn_touch(struct dpdk_transport *t, struct dpdk_conn *conn);
void rb_dpdk_deliver_due(struct dpdk_transport *t);
void rb_dpdk_linger_tick(struct dpdk_transport *t, uint64_t now_ns);
/* No events any more (destroy). */
void rb_dpdk_conn_drop(struct dpdk_transport *t, struct dpdk_conn *conn);
/* That of this thread: lwIP's callbacks name a connection, not its transport. */
extern _Thread_local struct dpdk_transport *rb_dpdk_transport;
