/* conn.h - one connection: handshake, operations, output, timers, end. */
#pragma once

#include "core/core.h"
#include "base/map.h"
#include "core/account/account.h"
#include "core/conn/feeders.h"
#include "proto/encode.h"
#include "proto/parse.h"
#include "ringbus/budget.h"

/*  HELLO --CONNECT accepted--> READY
 *    |                           |          error, limit, peer gone, shutdown
 *    `---------------------------+--> ENDING --output done, no subs--> CLOSING --CLOSED--> freed
 *
 * In HELLO a connection may wait for a verdict (verdict.c), or for a TLS handshake step on a helper
 * thread. It is freed only when that step is back.
 */
enum rb_conn_state : uint8_t { RB_CONN_HELLO, RB_CONN_READY, RB_CONN_ENDING, RB_CONN_CLOSING };

/** Why a connection ended, with nats-server's texts. */
enum rb_close_reason : uint8_t {
    RB_CLOSE_NONE,
    RB_CLOSE_CLIENT,
    RB_CLOSE_AUTH_TIMEOUT,
    RB_CLOSE_AUTH,
    RB_CLOSE_AUTH_EXPIRED,
    RB_CLOSE_SLOW_PENDING,
    RB_CLOSE_SLOW_DEADLINE,
    RB_CLOSE_WRITE,
    RB_CLOSE_READ,
    RB_CLOSE_PARSE,
    RB_CLOSE_STALE,
    RB_CLOSE_PROTOCOL,
    RB_CLOSE_BAD_VERSION,
    RB_CLOSE_MAX_CONNS,
    RB_CLOSE_MAX_PAYLOAD,
    RB_CLOSE_MAX_CONTROL_LINE,
    RB_CLOSE_SHUTDOWN,
    RB_CLOSE_HEADERS,
    RB_CLOSE_NO_RESPONDERS,
    RB_CLOSE_MEMORY,
    RB_CLOSE_TLS,
    RB_CLOSE_ACCOUNT_CONNS,
    RB_CLOSE_MAX_SUBS,
    RB_CLOSE_KICKED,
    RB_CLOSE_MISSING_ACCOUNT,
    RB_CLOSE_PROXY_REQUIRED,
    RB_CLOSE_PROXY_NOT_TRUSTED,
    RB_CLOSE_DUPLICATE_ROUTE,
    RB_CLOSE_ROUTE_REMOVED,
    RB_CLOSE_CLUSTER_NAME,
    RB_CLOSE_DUPLICATE_NAME,
    RB_CLOSE_WRONG_PORT,
    RB_CLOSE_WRONG_GATEWAY,
    RB_CLOSE_DUPLICATE_LEAF,
    RB_CLOSE_MIN_VERSION,
    RB_CLOSE_SAME_CLUSTER,
    RB_CLOSE_REVOKED,
    RB_CLOSE_DUPLICATE_CLIENT_ID,
    RB_CLOSE_INTERNAL,
};
const char *rb_close_reason_text(enum rb_close_reason reason);

/** Requests of a connection for the end of the shard's turn. */
enum { RB_CONN_WANT_FLUSH = 1, RB_CONN_WANT_END = 2 };

#define RB_NONCE_LEN 15 /* 11 random bytes, base64url */

/** A piece of output: bytes of a counted block. */
struct rb_seg {
    struct rb_seg *next;
    struct rb_buf *buf;
    uint32_t offset, len;
    bool own; /* only this segment refers to buf: more may be appended to it */
};

/** Client details from CONNECT; one allocation, texts behind the struct. */
struct rb_conn_about {
    uint32_t bytes;
    struct rb_slice name, lang, version, mqtt_id;
    struct rb_slice offered; /* user or nkey: for the log, if the login is refused */
    bool offered_nkey, offered_token;
};

/** A connection's part in back-pressure from receivers (stall.h). */
struct rb_stall {
    struct rb_gate gate, window_gate; /* which it closes for publishers, and for windows */
    uint32_t window_bytes;            /* of its output, in messages with a window */
    uint32_t window_end;              /* bytes of its output up to the last of those */
    uint64_t excused_bytes;           /* of its output, which do not count against its limit */
    uint64_t count;                   /* times that it held a publisher back */
    uint32_t
        unheld_bytes; /* of messages whose feeder it cannot hold, less what it has sent since */
};

/** A connection's part in buffers.h and sockets.h. */
struct rb_conn_buffers {
    uint32_t moved_bytes;               /* since its socket was measured */
    uint32_t send_bytes, receive_bytes; /* in the kernel, as the budget counts them */
    uint32_t window_bytes;              /* as the pool counts them; 0: it has not grown */
    uint64_t input_ns;                  /* when a pass first saw its unfinished input */
    struct rb_list link;
};

/*  STAYS --> QUEUED --> PAUSES --> ORIGINAL --> freed      on the target: TWIN --> STAYS
 *    ^----------'----------'----------' given up                             `--refused--> freed */
enum rb_conn_move_state : uint8_t {
    RB_CONN_STAYS,
    RB_CONN_QUEUED,
    RB_CONN_PAUSES,
    RB_CONN_ORIGINAL,
    RB_CONN_TWIN
};

/** A client's part in its move to another shard (client/migrate.h). */
struct rb_conn_move {
    enum rb_conn_move_state state;
    enum rb_move_reason reason;
    struct rb_list link; /* while it is QUEUED */
};

/** The memory of a message that has arrived in part. */
struct rb_unfinished {
    size_t bytes;
    size_t missing_bytes; /* of the message */
    bool grows;           /* the rest needs more memory */
};

struct rb_delivery;

/**
 * Functions that differ between kinds of connections: clients (client.c, mqtt/client/client.c) and other
 * servers (cluster/link/link.c).
 */
struct rb_conn_kind {
    /** The peer has accepted a dialled connection. */
    void (*connected)(struct rb_conn *conn, const struct rb_addr *local);
    /** Sends what goes out in clear before a TLS handshake: a client's INFO. */
    void (*greet)(struct rb_conn *conn);
    /** The codec is open: send the first words. `greet`: nothing was sent before. */
    void (*open)(struct rb_conn *conn, bool greet);
    /**
     * Carries out input until all is used, the connection ends, or rb_conn_must_wait; returns the
     * rest.
     */
    struct rb_slice (*parse)(struct rb_conn *conn, struct rb_slice input);
    /**
     * Adds the message of `delivery` to the output, in the kind's protocol, for one of the connection's
     * subscriptions. False: no memory. NULL for a kind that has no subscriptions.
     */
    bool (*write_msg)(struct rb_delivery *delivery, struct rb_sub *sub);
    /** For RB_SUB_SELECTS. False: the subscription does not get the message. */
    bool (*selects)(const struct rb_delivery *delivery, const struct rb_sub *sub);
    struct rb_unfinished (*unfinished)(const struct rb_conn *conn); /* may be NULL */
    /**
     * Bytes of messages with a window that it keeps until the peer has read or acknowledged others. The kind calls
     * rb_stall_review() when they have become fewer. May be NULL.
     */
    uint64_t (*queued_bytes)(const struct rb_conn *conn);
    /** Goes on with the operation in `again`. False: the connection still waits. */
    bool (*resume)(struct rb_conn *conn);
    /** `timer` fired, and the codec is open. */
    void (*timer)(struct rb_conn *conn);
    /** A paused connection may pay again (rb_throttle_pay_paused); may be NULL. It must not pay within the call. */
    void (*may_pay)(struct rb_conn *conn);
    /** Maximum of pending output; more ends the connection. */
    uint64_t (*pending_max)(const struct rb_conn *conn);
    /** For a send; NULL: the option write_deadline. */
    uint64_t (*write_deadline_ns)(const struct rb_conn *conn);
    /**
     * A send missed the write deadline. The function ends the connection, or is called after
     * another deadline.
     */
    void (*stuck)(struct rb_conn *conn);
    /** A send has ended; may be NULL. */
    void (*sent)(struct rb_conn *conn);
    /** Takes the verdict on an awaited login; it is borrowed. */
    void (*verdict)(struct rb_conn *conn, const struct rb_verdict *verdict);
    /** The connection begins to end. */
    void (*end)(struct rb_conn *conn);
    /** Nothing of the connection is under way any more; may be NULL. */
    void (*free)(struct rb_conn *conn);
    /** Frees the connection's memory; the last call. */
    void (*release)(struct rb_conn *conn);
};

/**
 * What travels with a client when it moves to another shard, as one copy (client/migrate.h): who the other end is,
 * and how far the talk with it has come. Nothing here may point into a shard. Links have this too, and never move.
 */
struct rb_conn_client {
    const struct rb_conn_kind *kind;
    uint64_t cid;
    struct rb_codec *codec; /* PROXY header, TLS, WebSocket; NULL: plain */
    uint64_t active_ns;     /* of the last message in either direction, or subscription; no PING */
    enum rb_conn_state state;
    enum rb_close_reason end_reason;
    uint16_t type; /* one of RB_TYPE_* */
    enum rb_identity_kind identity_kind;
    bool verbose, pedantic, echo, headers, no_responders;
    bool connected;       /* a CONNECT was accepted */
    bool up;              /* bound to its account, announced by conn_up */
    bool info_sent;       /* the INFO after the first PONG */
    bool async_info;      /* protocol >= 1 */
    bool proxied;         /* `peer` came from a PROXY or X-Forwarded-For header */
    bool excess;          /* beyond max_connections */
    bool system_only;     /* has a reserved descriptor: only the system account may log in */
    bool no_subs;         /* the account allows none */
    bool spoke;           /* its first byte came while CONNECT was required */
    bool implies_connect; /* it sent none, and waits for a callout as no_auth_user */
    bool told_ldm;        /* an INFO has said that the server is in lame duck mode */
    bool quiet;           /* a repeated attempt to connect: the log has the first one */
    bool vital;           /* a route, a gateway or a link to a hub (buffers.h) */
    bool limits_unsent;   /* its socket takes little output (sockets.h) */
    int8_t protocol;      /* of CONNECT; -1: neither 0 nor 1 */
    uint8_t pings_out;
    uint32_t max_payload, max_subs; /* of this connection; subs 0: no limit */
    uint32_t window_limit_bytes;    /* of its socket (sockets.h); 0: none */
    uint32_t gate_bytes;            /* that it has sent since `gate` closed */
    uint32_t password_id;           /* as in rb_verdict */
    uint64_t gate;                  /* the ticket of the last gate that closed for it (gates.h) */
    uint64_t free_ns;               /* when the floor has caught up with its input (stall.h) */
    struct rb_throttle *throttle;   /* throttle.h; NULL: it has no rate limit */
    uint64_t in_msgs, in_bytes;
    uint64_t last_in_ns, ping_sent_ns, rtt_ns, start_wall_ns;
    uint64_t stays_until_ns; /* it does not move again before then */
    struct rb_addr peer;
    char nonce[RB_NONCE_LEN + 1];      /* empty: none was given */
    char *label;                       /* log prefix after CONNECT, or NULL */
    struct rb_conn_about *about;       /* NULL: CONNECT said nothing */
    const struct rb_policy_user *user; /* in the policy that all shards share; NULL: none */
    struct rb_slice identity;  /* user name or public nkey, allocated; empty: none, or a token */
    struct rb_slice proxy_key; /* of the trusted proxy that vouched, allocated; empty: none */
    struct rb_auth_custom *custom;
    struct rb_jwt_user *claims;   /* holds a count; NULL: it has not logged in by a JWT */
    struct rb_refusals *refusals; /* refusals.h; NULL: none */
    uint64_t expires_ns;          /* the end of its login; 0: never */
    struct rb_parser parser;      /* a move gives it another pool, and hands its block over */
};

/**
 * What belongs to the connection's shard: all but `client`. It begins zeroed in the shard that a client moves to.
 * The fields that a delivery uses stand here before `client`, and first in that.
 */
struct rb_conn {
    struct rb_effect effect;
    struct rb_core *core;
    struct rb_account *account; /* "$G" before the verdict; never NULL while in `core->conns` */
    struct rb_perms *perms;     /* NULL: everything is permitted */
    /* output: segments in order; without a codec the first `send_bytes` bytes are in flight */
    struct rb_seg *seg_tail;
    uint64_t pending_bytes;
    uint64_t out_msgs, out_bytes;
    uint64_t queued_ns; /* when the first message of the output under way was published; 0: none */

    struct rb_conn_client client;

    struct rb_seg *seg_head;
    uint64_t send_bytes, send_started_ns;
    uint32_t flushed_bytes; /* bytes of the last send: determines the size of the next block */
    bool awaits_verdict;    /* it is in core->conn_room->logins */
    bool paused;            /* its kind takes no input until rb_conn_unpause() */
    bool sending;           /* one send is in flight */
    bool credit;            /* the transport may receive */
    bool failed;            /* the transport reported an error */
    bool done;              /* the client ended in order, behind input that still waits */
    bool drop_output;       /* ends without sending its remaining output */
    bool closed;            /* CLOSED came; only the subscriptions are still to be withdrawn */
    bool counted;           /* in the node's number of connections */
    bool account_counted;   /* in the account's */
    bool mark;              /* of checked subscriptions: RB_SUB_MARK is set, or not */
    /** Further receives without a large payload until the transport is told; 0: it was. */
    uint8_t bulk;
    uint8_t round; /* core->reload's round in which it was last validated */
    struct rb_conn_move move;
    struct rb_conn_buffers buffers;
    struct rb_list link_all, stalled_link, account_link, checking_link, reserved_link;
    struct rb_list awaited; /* struct rb_response: of its requests through imports */
    struct rb_conn_id id;
    struct rb_timer timer, write_timer;
    struct rb_map subs;        /* sid -> rb_sub */
    uint32_t unchecked;        /* subscriptions that a reload may have forbidden */
    uint32_t sub_at;           /* where a walk that removes subscriptions continues */
    struct rb_match_hint hint; /* where the last publish was matched */
    struct rb_stall stall;
    /* Input that waits: for room in the mail, for a gate, or for a verdict. */
    struct rb_buf *held_head, *held_tail;
    struct rb_buf *again; /* a repeated CONNECT: subscriptions from before it are withdrawn first */
    /** The turn in which it published although many messages had been delivered. */
    uint32_t full_turn;
    uint64_t behind;                  /* core->interest_behind when it last changed interest */
    struct rb_leaf_end *leaf;         /* of a leaf node that is bound to its account; else NULL */
    struct rb_mqtt_session *mqtt;     /* NULL: of another kind */
    struct rb_pending_login *pending; /* client/pending.h; NULL: none */
    /** Reply subjects it may publish to (allow_responses); NULL: none yet. */
    struct rb_responses *responses;
    struct rb_auth_wait *auth_wait; /* the job that will bring the verdict; NULL: none */
};

void rb_conns_init(struct rb_core *core);
/** Handles a transport event for a connection of this core. */
void rb_conn_event(struct rb_core *core, const struct rb_event *event);
/** True if the event ends a send, and can lead to no other work than effects and background tasks. */
bool rb_conn_only_sent(const struct rb_event *event);
/** Takes plain protocol bytes, from the transport or from the connection's codec. */
void rb_conn_receive(struct rb_conn *conn, struct rb_slice bytes);
/** Takes a RECEIVED event. */
void rb_conn_take_input(struct rb_conn *conn, const struct rb_event *event);
/** Makes a connection for a transport event; its kind fills in the rest. */
void rb_conn_init(struct rb_conn *conn, struct rb_core *core, const struct rb_conn_kind *kind,
                  struct rb_conn_id id, const struct rb_addr *peer);
/** The part of rb_conn_init() that concerns the shard. */
void rb_conn_attach(struct rb_conn *conn, struct rb_core *core, struct rb_conn_id id);
/** Frees a connection without socket, subscriptions, input and output. */
void rb_conn_free(struct rb_conn *conn);
/** True while its input, output and end wait for a move. */
static inline bool rb_conn_is_moving(const struct rb_conn *conn)
{
    return conn->move.state >= RB_CONN_PAUSES;
}
/** Makes the budget count memory that a client has brought along, or stop counting what it takes away. */
void rb_conn_count_bytes(const struct rb_conn *conn, bool counts, uint64_t bytes);
void rb_conn_count_map(const struct rb_conn *conn, bool counts, struct rb_map *map);
/**
 * Counts changes of interest, or as much other work: a connection with many waits for other shards,
 * and for the next turn.
 */
void rb_conn_count_changes(struct rb_conn *conn, uint32_t count);
static inline void rb_conn_count_change(struct rb_conn *conn)
{
    rb_conn_count_changes(conn, 1);
}
/** True if the connection changes interest faster than other shards take it. */
static inline bool rb_conn_is_behind(const struct rb_conn *conn)
{
    return conn->behind != 0 && conn->behind == conn->core->interest_behind;
}
/** True if input must be held because something else has to come first. Asked before each operation. */
static inline bool rb_conn_must_wait(const struct rb_conn *conn)
{
    const bool yields =
        conn->core->mail_tight || conn->full_turn == conn->core->turn || rb_conn_is_behind(conn);
    return yields || conn->awaits_verdict || conn->again != nullptr;
}
/** Call for each request to JetStream: a flood of them must wait for the next turn, or at its gate. */
void rb_conn_count_js_request(struct rb_conn *conn);
void rb_conn_drop_held(struct rb_conn *conn);
/** Withdraws receive credit: the connection must wait. */
void rb_conn_stall(struct rb_conn *conn);
/** Ends `paused`; held input follows at the end of the turn. */
void rb_conn_unpause(struct rb_conn *conn);
/** Lets a connection whose reads were stopped read again in the next turn, also while it is paused. */
void rb_conn_resume_reads(struct rb_conn *conn);

/* Logins that take a while (verdict.c) */

void rb_conn_init_logins(struct rb_core *core);
/** For rb_auth_begin() and rb_auth_password(): a verdict that comes later goes to kind->verdict. */
struct rb_auth_context rb_conn_auth_context(const struct rb_conn *conn);
/** Holds the input until the login is answered. `wait`: what rb_auth_begin() gave; NULL: the caller answers. */
void rb_conn_await_verdict(struct rb_conn *conn, struct rb_auth_wait *wait);
/** Returns the connection of this shard that awaits a verdict; NULL: none with that cid does. */
struct rb_conn *rb_conn_awaiting(const struct rb_core *core, uint64_t cid);
/** Completes the login of a connection of this shard. False: none with that cid waits. */
bool rb_conn_answer_login(struct rb_core *core, uint64_t cid, const struct rb_verdict *verdict);
/** Gives up waiting; harmless for a connection that does not wait. */
void rb_conn_cancel_login(struct rb_conn *conn);

/* Output, and the end */

/** The name or public key that its login has proven; empty: it has given a token, or needed no login. */
struct rb_slice rb_conn_user_name(const struct rb_conn *conn);

/** Queues "-ERR 'text'", unless the connection speaks MQTT. */
void rb_conn_send_err(struct rb_conn *conn, const char *text);
/** Queues that error, logs its text, and ends the connection after it. */
void rb_conn_end_with_err(struct rb_conn *conn, const char *text, enum rb_close_reason reason);
/** Withdraws at most `count` subscriptions, fewer when the mail is tight. True: none is left. */
bool rb_conn_drop_subs(struct rb_conn *conn, uint32_t count);
#define RB_CONN_SEND_BYTES (1u << 20)
/** Queues output as one gathered send, which ends with the piece that reaches `bytes_max`. */
void rb_conn_flush(struct rb_conn *conn, uint32_t bytes_max);
uint64_t rb_conn_write_deadline(const struct rb_conn *conn);
/** Removes the bytes of a finished send from the output. */
void rb_conn_sent(struct rb_conn *conn);
/** Gives back every segment of the output. */
void rb_conn_drop_output(struct rb_conn *conn);
/**
 * Continues with connections that waited for mail room; call when core->mail_tight became false.
 */
void rb_conn_resume(struct rb_core *core);
/** Continues with connections that waited for interest_behind; call when it became 0. */
void rb_conn_interest_taken(struct rb_core *core);
/** Continues with connections whose gate was opened; call each turn. */
void rb_conn_look_at_gates(struct rb_core *core);
/** Carries out the sends and ends that connections requested. Call at the end of a turn. */
void rb_conn_effects(struct rb_core *core);

/**
 * Returns room for `bytes` (at most 32 KiB) at the end of the output; NULL when memory is refused.
 * Then commit the bytes written.
 */
uint8_t *rb_conn_reserve(struct rb_conn *conn, uint32_t bytes);
void rb_conn_commit(struct rb_conn *conn, uint32_t bytes);
/** Copies `bytes` to the output; larger pieces get blocks of their own. */
void rb_conn_write(struct rb_conn *conn, struct rb_slice bytes);
/** Appends `len` bytes of `buf` at `offset` by reference; false when memory is refused. */
bool rb_conn_write_ref(struct rb_conn *conn, struct rb_buf *buf, uint32_t offset, uint32_t len);
/**
 * Appends bytes that other connections share, by reference, if that needs no more than one segment
 * per burst: they continue the last segment, or nothing is pending. False: copy them instead.
 */
bool rb_conn_write_shared(struct rb_conn *conn, struct rb_buf *buf, uint32_t offset, uint32_t len);
/** True if the output is so small that no limit concerns it. */
static inline bool rb_conn_has_little(const struct rb_conn *conn)
{
    return conn->client.codec == NULL && conn->pending_bytes <= RB_UNKNOWN_PENDING_MAX &&
           conn->pending_bytes <= conn->core->options.max_pending / 2;
}
/** Ends a receiver whose `bytes` of output use memory up. */
void rb_conn_end_slow(struct rb_conn *conn, uint64_t bytes);
/** Checks limits and requests a flush; call after adding output. */
void rb_conn_written(struct rb_conn *conn);
/** Requests the end of the connection at the end of the turn. The first reason stays. */
void rb_conn_want_end(struct rb_conn *conn, enum rb_close_reason reason, bool drop_output);
/**
 * Notes that the client closed the connection in order. True: input still waits, and the connection
 * ends by itself after it.
 */
bool rb_conn_ends_later(struct rb_conn *conn);
/** Bytes still to be sent, encoded or not. */
uint64_t rb_conn_pending(const struct rb_conn *conn);
/** Sends "-ERR 'Permissions Violation for WHAT "NAME"TAIL'", and logs it. */
void rb_conn_violation(struct rb_conn *conn, const char *what, struct rb_slice name,
                       struct rb_slice queue, const char *tail);
/** Permits answers to `reply`, from a message delivered to `conn` (allow_responses). */
void rb_conn_allow_response(struct rb_conn *conn, struct rb_slice reply);
/** True if a delivered message allows a publish to `subject`; uses up one answer. */
bool rb_conn_use_response(struct rb_conn *conn, struct rb_slice subject);
void rb_conn_drop_responses(struct rb_conn *conn);
/** As rb_conn_count_bytes. */
void rb_conn_count_responses(struct rb_conn *conn, bool counts);
/** Adds the entries of `later`, which may be NULL, and frees it. */
void rb_conn_merge_responses(struct rb_conn *conn, struct rb_responses *later);
/** Frees a subscription that is in no list any more, with all it holds. */
void rb_conn_free_sub(struct rb_core *core, struct rb_sub *sub);
/** True if the permissions were not checked for `sub` since the last reload. */
static inline bool rb_conn_unchecked(const struct rb_conn *conn, const struct rb_sub *sub)
{
    return ((sub->flags & RB_SUB_MARK) != 0) != conn->mark;
}
void rb_conn_init_subs(struct rb_conn *conn);
/** Adds the subscription of a SUB. `filter`: see RB_SUB_FILTER. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_conn_subscribe(struct rb_conn *conn, const struct rb_op *op,
                                            bool filter);
/** Adds interest of a leaf node, whose `subs` are found by subject and queue. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_conn_subscribe_leaf(struct rb_conn *conn, struct rb_slice subject,
                                                 struct rb_slice queue, uint32_t weight);
/** Removes a subscription, also from the account's interest table. */
void rb_conn_unsubscribe(struct rb_conn *conn, struct rb_sub *sub);
/** Returns the client id of an MQTT client; empty for others. */
static inline struct rb_slice rb_conn_mqtt_id(const struct rb_conn *conn)
{
    return conn->client.about == NULL ? RB_S("") : conn->client.about->mqtt_id;
}
static inline bool rb_conn_open(const struct rb_conn *conn)
{
    return conn->client.state <= RB_CONN_READY && conn->client.end_reason == RB_CLOSE_NONE;
}
/**
 * Client info as a JSON object (nats-server's ClientInfo); `detailed`: everything, else account and
 * rtt. Returns its length, 0 if it does not fit.
 */
size_t rb_conn_client_info(const struct rb_conn *conn, bool detailed, uint8_t *out, size_t cap);
/**
 * Logs a line that begins with "IP:PORT - cid:N" and, after CONNECT, the client's name and version.
 */
void rb_conn_log(struct rb_conn *conn, enum rb_log_level level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/** Reports that `growth` lacks memory, with the connection as the user; `what` happens to it. */
void rb_conn_report_memory(const struct rb_conn *conn, enum rb_growth growth, const char *what);
