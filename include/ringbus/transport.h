/* transport.h - seam: byte streams for one shard. Completion-based, no callbacks, no descriptors.
 *
 * One struct rb_transport per shard, used by that shard's thread only (except rb_transport_wake).
 * The contract every driver keeps (tests/transport suite):
 *  1. After listen/connect/send/close returned RB_OK exactly one completion event follows
 *     (connect: CONNECTED or FAILED; send: SENT; close: CLOSED); after an error none does.
 *  2. Events of one connection come in order. After CLOSED its id is stale and no event names it.
 *  3. FAILED says the peer is gone or the stream broke; it comes at most once per connection, and
 *     the owner then calls close(). After FAILED or close() no more RECEIVED comes. After a send has
 *     failed, FAILED may wait for credit, behind the bytes that the kernel has received.
 *  4. Bytes of RECEIVED and the event array itself are borrowed until the next poll().
 *  5. Slices given to send() are lent until its SENT, which also comes (with an error) when the
 *     connection is closed first. At most one send per connection is in flight. SENT with RB_OK
 *     means that every byte was taken by the peer's kernel or ours.
 *  6. close() of an open connection: SENT of a send in flight comes before CLOSED.
 *  7. With receive credit withdrawn a bounded number of RECEIVED events already taken from the
 *     kernel may still come; then none until credit is given back.
 *  8. RECEIVED has at most RB_RECV_BYTES. Once bulk() was asked for a connection, it may have
 *     RB_RECV_BULK_BYTES and name the memory that they lie in (`common`); then a count of that keeps
 *     the bytes beyond the next poll().
 *  9. A connection without credit and without a send comes to rest, and has no event while it rests.
 *     Another transport of the group may then adopt() it. One of the two must forget() it before
 *     either gives credit, sends or closes. Unread bytes and the peer's end reach the other one.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "ringbus/descriptors.h"
#include "ringbus/errors.h"
#include "ringbus/slice.h"

/** Names a connection of one transport. Generation 0 is never given out. */
struct rb_conn_id {
    uint32_t slot, generation;
};

static inline bool rb_conn_id_equal(struct rb_conn_id a, struct rb_conn_id b)
{
    return a.slot == b.slot && a.generation == b.generation;
}

/** An IPv4 or IPv6 end point; `family` is 4, 6, or 0 for none (in-process, Unix, simulated). */
struct rb_addr {
    uint8_t family;
    uint8_t ip[16]; /* network order; IPv4 uses the first 4 */
    uint16_t port;  /* host order */
    uint32_t scope; /* IPv6 zone index */
};

/** Reads an address of IPv4 or IPv6, without brackets, zone or port, and never a name. */
bool rb_addr_parse_ip(struct rb_slice text, struct rb_addr *ret_addr);

/** 0.0.0.0 or ::. */
static inline bool rb_addr_is_any(const struct rb_addr *addr)
{
    static const uint8_t any[16];
    return addr->family != 0 && memcmp(addr->ip, any, addr->family == 4 ? 4 : 16) == 0;
}

/** Of this machine alone: 127.0.0.0/8 or ::1. */
static inline bool rb_addr_is_loopback(const struct rb_addr *addr)
{
    static const uint8_t v6[16] = { [15] = 1 };
    return addr->family == 4 ? addr->ip[0] == 127
                             : addr->family == 6 && memcmp(addr->ip, v6, sizeof(v6)) == 0;
}

#define RB_ADDR_TEXT_MAX 64
/** "1.2.3.4:5", "[::1]:5", or "pipe:5" for family 0 ("pipe" when the port is 0); returns `out`. */
const char *rb_addr_format(const struct rb_addr *addr, char out[RB_ADDR_TEXT_MAX]);
/** "1.2.3.4", "::1" or "pipe", without the port. */
const char *rb_addr_format_ip(const struct rb_addr *addr, char out[RB_ADDR_TEXT_MAX]);
/** Parses a literal IP or a host name ("localhost", resolved once, blocking: start-up only). Empty:
 * "0.0.0.0". */
[[nodiscard]] enum rb_err rb_addr_parse(const char *host, uint16_t port, struct rb_addr *ret_addr);

enum rb_event_kind {
    RB_EVENT_ACCEPTED,  /* conn, peer, local, listener; err: RB_ERR_LIMIT if of RB_FD_CLIENTS */
    RB_EVENT_CONNECTED, /* conn, peer, local */
    RB_EVENT_RECEIVED,  /* conn, bytes */
    RB_EVENT_SENT,      /* conn, err */
    RB_EVENT_FAILED, /* conn, err: RB_OK when the peer ended its side in order (sends still work), */
                     /* RB_ERR_RESET and others when the connection is broken */
    RB_EVENT_CLOSED,        /* conn */
    RB_EVENT_ACCEPT_FAILED, /* listener, err: RB_ERR_LIMIT when descriptors are used up */
};

struct rb_common;

struct rb_event {
    enum rb_event_kind kind;
    enum rb_err err;
    struct rb_conn_id conn;
    void *user; /* what rb_transport_set_user() last gave, NULL before */
    uint32_t listener;
    struct rb_slice bytes;
    struct rb_common *common; /* rule 8 (ringbus/buf.h); or NULL */
    struct rb_addr peer, local;
};

/** `listener` of a connection opened inside this process (transport/pipe/pipe.h). */
#define RB_LISTENER_IN_PROCESS UINT32_MAX

struct rb_listen_options {
    struct rb_addr addr; /* port 0: any */
    uint32_t backlog;
    enum rb_fd_pool reserve; /* for its connections, if they need descriptors */
    bool spread; /* hand accepted connections round-robin to all transports of the group */
    /**
     * With `spread`: returns the transport of the group that gets an accepted connection. NULL, or a
     * result of UINT32_MAX: the next in turn. Runs on the listener's thread. DPDK does not ask.
     */
    uint32_t (*place)(void *ctx);
    void *place_ctx;
    /**
     * NULL: the address. Else the Unix-domain socket to listen at, and `addr` is not looked at.
     * A stale socket file is replaced, the new one has mode 0660 and is removed by unlisten and
     * destroy. `bound`, `peer` and `local` are of family 0 then. Borrowed during the call.
     */
    const char *unix_path;
};

/** The memory that the kernel holds for a connection. */
struct rb_socket_usage {
    uint32_t send_bytes, receive_bytes;
    uint32_t window_bytes; /* how far `receive_bytes` can grow */
};

/** What the kernel may hold for a connection. A limit of 0 leaves that to the kernel. */
enum rb_socket_limit {
    RB_SOCKET_UNSENT, /* output that waits for the peer's window, but for one packet */
    RB_SOCKET_WINDOW, /* `window_bytes` stop growing, and shrink to the limit */
    RB_SOCKET_CLOSED, /* nothing after close(), which then resets the stream; takes no figure */
    RB_SOCKET_READ, /* any figure but 0: a poll takes one buffer from it, so that little comes after credit is withdrawn */
};

/** Names a resting connection to another transport of the group (rule 9). For drivers only. */
struct rb_stream_handle {
    int fd;
    enum rb_fd_pool pool;
    void *ptr;
    uint32_t member; /* of a mux */
};

struct rb_transport;
struct rb_transport_ops {
    const char *name;
    enum rb_err (*listen)(struct rb_transport *t, const struct rb_listen_options *options,
                          uint32_t *ret_listener, struct rb_addr *ret_bound);
    void (*unlisten)(struct rb_transport *t, uint32_t listener);
    enum rb_err (*connect)(struct rb_transport *t, const struct rb_addr *addr,
                           struct rb_conn_id *ret_conn);
    enum rb_err (*send)(struct rb_transport *t, struct rb_conn_id conn,
                        const struct rb_slice *slices, uint32_t slice_count);
    enum rb_err (*close)(struct rb_transport *t, struct rb_conn_id conn);
    void (*credit)(struct rb_transport *t, struct rb_conn_id conn, bool receive);
    void (*bulk)(struct rb_transport *t, struct rb_conn_id conn, bool on); /* may be NULL */
    bool (*peer_ended)(struct rb_transport *t, struct rb_conn_id conn);    /* may be NULL */
    /* Both or none may be NULL. */
    struct rb_socket_usage (*usage)(struct rb_transport *t, struct rb_conn_id conn);
    void (*limit)(struct rb_transport *t, struct rb_conn_id conn, enum rb_socket_limit what,
                  uint32_t bytes);
    /* All three or none may be NULL. */
    enum rb_err (*offer)(struct rb_transport *t, struct rb_conn_id conn,
                         struct rb_stream_handle *ret_handle);
    enum rb_err (*adopt)(struct rb_transport *t, const struct rb_stream_handle *handle,
                         struct rb_conn_id *ret_conn);
    void (*forget)(struct rb_transport *t, struct rb_conn_id conn);
    void (*set_user)(struct rb_transport *t, struct rb_conn_id conn, void *user);
    uint32_t (*poll)(struct rb_transport *t, int64_t timeout_ns, struct rb_event **ret_events);
    void (*wake)(struct rb_transport *t, uint32_t peer_index);
    bool (*trim)(struct rb_transport *t, uint32_t steps); /* may be NULL */
    void (*destroy)(struct rb_transport *t);
};
/** Drivers embed this first in their own struct. */
struct rb_transport {
    const struct rb_transport_ops *ops;
    /* The last poll() has ended for its events alone: nobody has woken it, and nothing else on its ring has completed.
     * A driver that does not know leaves it false. */
    bool told_all;
};

/**
 * Binds and starts accepting. Errors: RB_ERR_IN_USE, RB_ERR_ADDRESS, RB_ERR_LIMIT, RB_ERR_IO,
 * RB_ERR_MEMORY, RB_ERR_UNSUPPORTED (a Unix-domain path, where the driver has none).
 * With `spread`, ACCEPTED comes out of the poll() of one transport of the group in turn.
 */
[[nodiscard]] static inline enum rb_err rb_transport_listen(struct rb_transport *t,
                                                            const struct rb_listen_options *options,
                                                            uint32_t *ret_listener,
                                                            struct rb_addr *ret_bound)
{
    return t->ops->listen(t, options, ret_listener, ret_bound);
}

/** Stops accepting and releases the address; connections stay. */
static inline void rb_transport_unlisten(struct rb_transport *t, uint32_t listener)
{
    t->ops->unlisten(t, listener);
}

[[nodiscard]] static inline enum rb_err rb_transport_connect(struct rb_transport *t,
                                                             const struct rb_addr *addr,
                                                             struct rb_conn_id *ret_conn)
{
    return t->ops->connect(t, addr, ret_conn);
}

/**
 * Queues one gathered send; it leaves with the next poll(). `slice_count` is 1..RB_SEND_SLICES_MAX.
 * The slice array is copied; the bytes are lent until SENT.
 * Errors: RB_ERR_BUSY (one is in flight), RB_ERR_STALE, RB_ERR_RESET (already failed), RB_ERR_FULL.
 */
[[nodiscard]] static inline enum rb_err rb_transport_send(struct rb_transport *t,
                                                          struct rb_conn_id conn,
                                                          const struct rb_slice *slices,
                                                          uint32_t slice_count)
{
    return t->ops->send(t, conn, slices, slice_count);
}

/** Ends the connection now; unsent bytes of a send in flight may be lost. Errors: RB_ERR_STALE. */
static inline enum rb_err rb_transport_close(struct rb_transport *t, struct rb_conn_id conn)
{
    return t->ops->close(t, conn);
}

/** Withdraws (false) or gives back (true) receive credit. New connections have it. */
static inline void rb_transport_credit(struct rb_transport *t, struct rb_conn_id conn, bool receive)
{
    t->ops->credit(t, conn, receive);
}

/** Says whether `conn` brings large payloads (rule 8). A driver may ignore it. */
static inline void rb_transport_bulk(struct rb_transport *t, struct rb_conn_id conn, bool on)
{
    if (t->ops->bulk != NULL) {
        t->ops->bulk(t, conn, on);
    }
}

/** True if the peer's end has arrived, also behind bytes that wait for credit. May take a system call. */
static inline bool rb_transport_peer_ended(struct rb_transport *t, struct rb_conn_id conn)
{
    return t->ops->peer_ended != NULL && t->ops->peer_ended(t, conn);
}

/** Takes a system call. All 0 for a connection without a socket of the kernel. */
static inline struct rb_socket_usage rb_transport_usage(struct rb_transport *t,
                                                        struct rb_conn_id conn)
{
    return t->ops->usage == NULL ? (struct rb_socket_usage){ 0 } : t->ops->usage(t, conn);
}

static inline void rb_transport_limit(struct rb_transport *t, struct rb_conn_id conn,
                                      enum rb_socket_limit what, uint32_t bytes)
{
    if (t->ops->limit != NULL) {
        t->ops->limit(t, conn, what, bytes);
    }
}

/**
 * Gives the handle of a connection that rests (rule 9), and changes nothing.
 * Errors: RB_ERR_BUSY (it does not rest), RB_ERR_STALE (failed or closed), RB_ERR_UNSUPPORTED.
 */
[[nodiscard]] static inline enum rb_err rb_transport_offer(struct rb_transport *t,
                                                           struct rb_conn_id conn,
                                                           struct rb_stream_handle *ret_handle)
{
    return t->ops->offer == NULL ? RB_ERR_UNSUPPORTED : t->ops->offer(t, conn, ret_handle);
}

/** Makes an offered connection one of `t`, too: without credit, and without an event. RB_ERR_MEMORY. */
[[nodiscard]] static inline enum rb_err rb_transport_adopt(struct rb_transport *t,
                                                           const struct rb_stream_handle *handle,
                                                           struct rb_conn_id *ret_conn)
{
    return t->ops->adopt(t, handle, ret_conn);
}

/** Leaves a connection to the other transport that has it. The id is stale, and no event follows. */
static inline void rb_transport_forget(struct rb_transport *t, struct rb_conn_id conn)
{
    t->ops->forget(t, conn);
}

/** Sets `user` of later events of `conn`. */
static inline void rb_transport_set_user(struct rb_transport *t, struct rb_conn_id conn, void *user)
{
    t->ops->set_user(t, conn, user);
}

/**
 * Submits what was queued, waits up to `timeout_ns` (0: do not wait, -1: no limit) for an event or
 * a wake, and gives at most RB_EVENTS_MAX events.
 */
static inline uint32_t rb_transport_poll(struct rb_transport *t, int64_t timeout_ns,
                                         struct rb_event **ret_events)
{
    return t->ops->poll(t, timeout_ns, ret_events);
}

/** Makes the poll() of transport `peer_index` of the same group return. Called on t's own
 * thread. */
static inline void rb_transport_wake(struct rb_transport *t, uint32_t peer_index)
{
    t->ops->wake(t, peer_index);
}

/**
 * Frees memory that only speeds up the next burst, in about `steps` steps. True: call again. Ends the
 * loan of RECEIVED's bytes (rule 4).
 */
static inline bool rb_transport_trim(struct rb_transport *t, uint32_t steps)
{
    return t->ops->trim != NULL && t->ops->trim(t, steps);
}

/** Closes everything without events and frees the transport. */
static inline void rb_transport_destroy(struct rb_transport *t)
{
    t->ops->destroy(t);
}
