/* link.h - a connection between two servers: what all kinds of them have in common. A kind's struct
 * begins with its link.
 *
 *   dialled:  CONNECTING --> [TUNNELING] --> SECURING --> [UPGRADING] ----------------> OPEN
 *   accepted:                [WAITING] ----> SECURING --> LOGIN --CONNECT is accepted--> OPEN
 *   OPEN in clear --rb_link_start_tls--> SECURING
 *   any state --error, refusal, time out, shutdown--> ENDED
 *
 * 1. An accepted link has no kind of its own before the login, since only CONNECT says what it is
 *    for. Until then this server writes its INFO, and reads nothing but CONNECT (login.c).
 * 2. From OPEN on, the kind reads the input and owns the timer.
 * 3. With slow checks, kind->check runs before and after each step of the link.
 */
#pragma once

#include "base/steps.h"
#include "cluster/link/endpoint.h"
#include "cluster/link/holds.h"
#include "cluster/link/marks.h"
#include "cluster/link/options.h"
#include "cluster/link/replay.h"
#include "core/conn/conn.h"
#include "core/conn/lead_fence.h"
#include "core/conn/watermark.h"
#include "proto/route.h"
#include "ringbus/check.h"

#define RB_LINK_INFO_BYTES_MAX 32768 /* without the permissions */

struct rb_dialer;
struct rb_link;
struct rb_link_exchange;

struct rb_link_kind {
    size_t bytes;         /* of the kind's struct */
    uint64_t pending_max; /* of output; 0: enough for what many clients publish */
    /** The peer has accepted the TCP connection of a dialled link. May be NULL. */
    void (*connected)(struct rb_link *link);
    /** Sends the INFO that goes out in clear before TLS (tls_after_info). May be NULL. */
    void (*greet)(struct rb_link *link);
    /** The link may be written to. May be NULL. */
    void (*open)(struct rb_link *link);
    /** Carries out input, and returns what has to wait. */
    struct rb_slice (*input)(struct rb_link *link, struct rb_slice input);
    void (*timer)(struct rb_link *link);
    /** A send has ended. May be NULL. */
    void (*sent)(struct rb_link *link);
    /** A send has missed its first deadline; the second one ends the link. May be NULL. */
    void (*slow)(struct rb_link *link);
    /** Takes the verdict on a login that the kind has awaited. May be NULL. */
    void (*verdict)(struct rb_link *link, const struct rb_verdict *verdict);
    /** Sends the JSON of a CONNECT on an open link. NULL: as a line. */
    void (*repeat_login)(struct rb_link *link, struct rb_slice json);
    /** The link ends, and still has its state. */
    void (*end)(struct rb_link *link);
    /** Nothing of the link is under way any more. May be NULL. */
    void (*free)(struct rb_link *link);
    /** Asserts the rules of the kind's struct. May be NULL. */
    void (*check)(const struct rb_link *link);
};

/** One shard's links that a block of the configuration describes: dialled ones and accepted ones. */
struct rb_link_port {
    struct rb_core *core;
    const char *label;   /* begins lines of the log: "Router" */
    uint16_t type;       /* RB_TYPE_* of the connections */
    size_t accept_bytes; /* of the largest kind that `admit` chooses */
    struct rb_link_options (*options)(const struct rb_link_port *port);
    /** Accepted links have this kind at once, and it checks the login. NULL: the next three do. */
    const struct rb_link_kind *kind;
    /** Sends this server's INFO, with which an accepted link begins. */
    void (*send_info)(struct rb_link *link);
    /** False: the CONNECT is meant for another port, and the function has refused the link. */
    bool (*screen)(struct rb_link *link, const struct rb_route_connect *connect);
    /** The credentials are right: calls rb_link_admit, or refuses the link. */
    void (*admit)(struct rb_link *link);
    struct rb_list anonymous; /* links before their login, by conn.link_all */
    uint32_t use_count;       /* links and dialers that are not freed yet */
};

enum rb_link_state {
    RB_LINK_CONNECTING,
    RB_LINK_TUNNELING, /* TLS to a proxy, and its answer to CONNECT */
    RB_LINK_WAITING,   /* for the first bytes, which would begin TLS */
    RB_LINK_SECURING,
    RB_LINK_UPGRADING, /* to WebSocket */
    RB_LINK_LOGIN,
    RB_LINK_OPEN,
    RB_LINK_ENDED
};

struct rb_link {
    struct rb_conn conn; /* its link_all is in a list of the kind's owner */
    struct rb_link_port *port;
    const struct rb_link_kind *kind;
    size_t bytes; /* allocated */
    enum rb_link_state state;
    struct rb_dialer *dialer;        /* NULL: the peer dialled */
    enum rb_compression compression; /* ACCEPT until negotiated */
    bool dialled;                 /* by this server; a route that is being replaced has no dialer */
    bool is_local;                /* it was dialled from the address that it goes to */
    bool misdirected;             /* it has led to another server than the one that was meant */
    bool outdated;                /* a reload has changed the login while it was dialled */
    bool lacks_interest;          /* of its peer, for lack of memory */
    uint64_t late_interest_bytes; /* by which its peer's interest has grown while memory is short */
    struct rb_holds holds;
    struct rb_marks marks;
    struct rb_lead_fence lead_fence;
    struct rb_replay replay;
    struct rb_link_exchange *exchange; /* an HTTP request that awaits its answer; NULL: none */
    uint64_t secured_ns;               /* when it came to LOGIN or OPEN */
    uint64_t stuck_send_ns;            /* start of the send that last missed its deadline */
    char why[RB_WHY_MAX]; /* it ends, where that says more than the reason of the close */
    /* Hashes: of the credentials that the dialer gave last, 0 for none; of the configured ones that it has matched. */
    uint64_t offered_login, matched_login;
    struct rb_link_logins logins; /* of the options, at its login or the last reload */
    uint64_t certified_by;        /* of an accepted link: the hash of those options */
    bool repeats_login;           /* the verdict that it awaits is about a repeated one */
    uint64_t dialled_login;       /* of a dialled link: the options' settled_login at its begin */
    /* What the peer says of itself, in CONNECT or INFO. */
    char peer_id[RB_LINK_TEXT_MAX], peer_name[RB_LINK_TEXT_MAX], peer_cluster[RB_LINK_TEXT_MAX];
    bool peer_cluster_dynamic;
    uint32_t protocol; /* proto/protocol.h; of a route, gateway or leaf node connection */
    struct rb_lane_hello hello;
    struct rb_route_parser parser;
};

static inline struct rb_link *rb_link_in(const struct rb_list *item)
{
    return RB_CONTAINER(item, struct rb_link, conn.link_all);
}

static inline struct rb_link_options rb_link_options(const struct rb_link *link)
{
    return link->port->options(link->port);
}

/* link.c */
/**
 * Makes a link on a connection of the transport; `dialer` NULL: an accepted one. NULL: memory was
 * refused, and the connection is closed.
 */
struct rb_link *rb_link_acquire(struct rb_link_port *port, struct rb_conn_id id,
                                const struct rb_addr *peer, struct rb_dialer *dialer);
/**
 * Makes a link of `port->kind` from a WebSocket connection that has asked for "/leafnode" and got
 * its 101. The link takes over the transport's connection and the codec, and `conn` is freed.
 * Like every accepted link, it is in `port->anonymous` when kind->open is called.
 */
void rb_link_adopt(struct rb_link_port *port, struct rb_conn *conn);
/**
 * Begins TLS on a dialled link that has read the peer's INFO in clear (tls_after_info). kind->open
 * is called again when the link is secure; other input in clear is dropped.
 */
void rb_link_start_tls(struct rb_link *link);
/** Gives a link in LOGIN its kind, whose part is zeroed, and takes it off `anonymous`. */
void rb_link_admit(struct rb_link *link, const struct rb_link_kind *kind);
/** Asserts the rules of the link and its kind, in a build with slow checks. */
void rb_link_check(const struct rb_link *link);
void rb_link_arm(struct rb_link *link, uint64_t after_ns);
/** Queues bytes for the peer. */
void rb_link_write(struct rb_link *link, struct rb_slice bytes);
/** Sends "-ERR 'text'", unless `text` is NULL, and ends the link. */
void rb_link_refuse(struct rb_link *link, enum rb_close_reason reason, const char *text);
/** Refuses the link with a text that is logged as an error, too. */
void rb_link_fail(struct rb_link *link, enum rb_close_reason reason, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/** Logs and refuses input that the parser has found wrong. */
void rb_link_fail_parse(struct rb_link *link);
/** Logs the end of a link. `unused`: the peer dialled it and has not used it. */
void rb_link_log_end(struct rb_link *link, bool unused);
/**
 * Sends the PING of an interval. `heard`: input has come since the last one, behind which its PONG
 * may wait. False: `ping_max` are unanswered, and the link ends.
 */
bool rb_link_ping(struct rb_link *link, uint32_t ping_max, bool heard);
/** Sends a PONG, `with_lag` that of rb_watermark_pong(). */
void rb_link_answer_ping(struct rb_link *link, bool with_lag, bool relays);
/** Logs a missed write deadline. A slow link stays, unless it is to `close`. */
void rb_link_report_slow(struct rb_link *link, bool close);
/** Ends all links of a list, because the server stops. */
void rb_link_stop_all(struct rb_list *links);

/** Takes one operation off `input`. False: there is none, or the link must wait or has ended. */
static inline bool rb_link_read(struct rb_link *link, struct rb_slice *input,
                                struct rb_route_op *op)
{
    if (!rb_conn_open(&link->conn) || link->state < RB_LINK_LOGIN ||
        rb_conn_must_wait(&link->conn)) {
        return false;
    }
    enum rb_route_parse result = rb_route_parse_next(&link->parser, input, op);
    if (result == RB_ROUTE_PARSE_OP) {
        rb_steps_take(1);
        if (op->kind == RB_ROUTE_MARK) {
            link->marks.received = op->mark;
        } else if (op->kind >= RB_ROUTE_FROM) {
            rb_holds_take(&link->holds, &link->conn, op);
        }
    } else if (result == RB_ROUTE_PARSE_FAIL) {
        rb_link_fail_parse(link);
    }
    return result == RB_ROUTE_PARSE_OP;
}

/* login.c */
/** The kind of links in `anonymous`. */
extern const struct rb_link_kind rb_link_anonymous;
/** Sends the first `len` bytes of `buf`, which may be NULL, and releases it. `len` 0: there was no room. */
void rb_link_write_line(struct rb_link *link, struct rb_buf *buf, size_t len);
/** Sends `info`, after filling in who this server is and what it demands of the peer. */
void rb_link_send_info(struct rb_link *link, struct rb_info *info);
/** Sends `info` as it is. */
void rb_link_write_info(struct rb_link *link, const struct rb_info *info);
/**
 * Sends `connect`, after filling in who this server is and, if `log_in`, the credentials for the
 * dialled endpoint. No dialer keeps a password, since a reload may change it.
 */
void rb_link_send_connect(struct rb_link *link, struct rb_route_connect *connect, bool log_in);
/** Returns the configured URL with that host and port; NULL: there is none. */
const struct rb_cluster_route *rb_link_configured(const struct rb_link_port *port, const char *host,
                                                  uint16_t host_port);
/**
 * Ends a route, gateway or replication link that the present options would not let in.
 * False: it ends for that reason.
 */
bool rb_link_revalidate(struct rb_link *link);
void rb_link_revalidate_all(struct rb_list *links);
/** Ends a link on which a CONNECT is malformed, or out of place. */
void rb_link_refuse_connect(struct rb_link *link);
/** Takes the JSON of a CONNECT on an open link, by which a ringbus that has dialled gives its new password. */
void rb_link_take_repeated_login(struct rb_link *link, struct rb_slice json);
/** Takes the verdict on a password that the link has awaited. */
void rb_link_take_verdict(struct rb_link *link, const struct rb_verdict *verdict);
/** Refuses a peer that has not identified itself in time. */
void rb_link_time_out(struct rb_link *link);

/* cert.c */
/** False: the present pinned_certs or ca_file shut the peer out, and the link ends. */
bool rb_link_check_certificate(struct rb_link *link);
/** True if the peer's certificate has a name that the options accept. */
bool rb_link_is_certified(const struct rb_link *link);
/** Returns the first DNS name without a wildcard in the peer's certificate; empty: none. */
struct rb_slice rb_link_certified_name(const struct rb_link *link);

/* compress.c */
/**
 * Handles the `compression` of the peer's first INFO; `input` follows that INFO. False: the link is
 * refused, or it is compressed from here on, `input` is used up, and the peer repeats its INFO.
 */
bool rb_link_negotiate(struct rb_link *link, struct rb_slice mode, struct rb_slice *input);
/** Returns the compression mode for INFO. */
struct rb_slice rb_link_compression_offered(const struct rb_link *link);
/** Returns the compression in use, for monitoring. */
struct rb_slice rb_link_compression_used(const struct rb_link *link);
/** Handles a PONG: notes the round trip time, and adapts the compression to it. */
void rb_link_pong(struct rb_link *link);
/** Applies another mode of the options. False: the servers must negotiate on a new link. */
bool rb_link_recompress(struct rb_link *link);
