/* route.h - the protocol between the servers of a cluster: operations in both directions, INFO and CONNECT (docs/internals/cluster.md).
 *
 * Lines end in CRLF like a client's. Every operation names an account, except on a connection that is dedicated to one.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "ringbus/buf.h"
#include "ringbus/errors.h"
#include "ringbus/slice.h"

/** Queue groups of an RMSG that cost no memory; a message that names more takes a block of the pool for them. */
#define RB_ROUTE_QUEUES_MAX 8
/** A line may be so many times as long as a client's control line. */
#define RB_ROUTE_LINE_FACTOR 16
/** nats-server's default of max_pending, which its max_payload cannot exceed. */
#define RB_ROUTE_PAYLOAD_DEFAULT (64u << 20)

enum rb_route_op_kind : uint8_t {
    RB_ROUTE_INFO,    /* text: the JSON */
    RB_ROUTE_CONNECT, /* text: the JSON */
    RB_ROUTE_SUB,     /* RS+ and LS+: origin, account, subject, queue, weight */
    RB_ROUTE_UNSUB,   /* RS- and LS-: origin, account, subject, queue */
    RB_ROUTE_MSG, /* RMSG, HMSG and LMSG: origin, account, subject, reply, queues, header_len, payload */
    RB_ROUTE_ACCOUNT, /* A+ and A-, which only gateways need: passed over */
    RB_ROUTE_PING,
    RB_ROUTE_PONG, /* text: a ringbus's lag */
    RB_ROUTE_OK,
    RB_ROUTE_ERR, /* text: without the quotes */
    /* ringbus's own (cluster/link/holds.h, marks.h) */
    RB_ROUTE_FROM, /* feeder */
    RB_ROUTE_HOLD, /* feeder, hold */
    RB_ROUTE_MARK, /* mark */
};

/** How a feeder is held back. The numbers are on the wire. */
enum rb_hold { RB_HOLD_NONE, RB_HOLD_PACE, RB_HOLD_STOP };

struct rb_route_op {
    enum rb_route_op_kind kind;
    struct rb_slice text;
    struct rb_slice origin;  /* cluster of the leaf node it came from ("_": has none); or empty */
    struct rb_slice account; /* empty on a connection dedicated to an account */
    struct rb_slice subject, reply;
    struct rb_slice queue;         /* of SUB and UNSUB; empty: a plain one */
    uint32_t weight;               /* of SUB with a queue: at least 1 */
    const struct rb_slice *queues; /* of MSG: each is to give the message to one member */
    uint32_t queue_count;
    uint32_t header_len;     /* of MSG: 0 without headers */
    struct rb_slice payload; /* headers and body */
    struct rb_buf *buf;      /* when set, `payload` lies in it (hold it to keep the bytes) */
    union {
        uint32_t feeder; /* set for FROM and HOLD only */
        uint32_t mark;   /* set for MARK only */
    };
    enum rb_hold hold; /* set for those three only */
};

enum rb_route_parse {
    RB_ROUTE_PARSE_OP, /* *op is filled; its slices are borrowed until the next call or the input's end */
    RB_ROUTE_PARSE_MORE, /* all input was taken; come back with more */
    RB_ROUTE_PARSE_FAIL, /* see parser->fail_text; the connection must end */
};

/** The limits, `dedicated`, `unsub_no_origin` and `require_connect` may be changed by the owner between calls. */
struct rb_route_parser {
    struct rb_bufpool *pool;
    uint32_t max_line; /* bytes of a line without its CRLF */
    uint32_t max_payload;
    bool dedicated; /* operations name no account */
    bool leaf;      /* of a leaf node: none names an origin, and INFO may come before CONNECT */
    bool unsub_no_origin; /* LS- names no origin: the peer's INFO was without lnocu */
    bool require_connect; /* only CONNECT may come: anything else is refused before it is read */
    bool unknown_verb;    /* of a failure: "-ERR 'Unknown Protocol Operation'" is due */
    bool not_connect;     /* of a failure: "-ERR 'Authorization Violation'" is due */
    bool line_too_long;   /* of a failure: "-ERR 'maximum control line exceeded'" is due */
    bool failed;
    char fail_text[128]; /* for the log, in nats-server's words where it has some */
    /* private */
    bool given;                    /* the last operation lies in `hold` */
    uint32_t line_len, need_bytes; /* in `hold`: of its line once that is whole; of everything */
    struct rb_buf *hold, *more_args;
    struct rb_slice args[RB_ROUTE_QUEUES_MAX + 8];
};

/** Limits as by default, the switches off. */
void rb_route_parser_init(struct rb_route_parser *parser, struct rb_bufpool *pool);
/** Gives back what is held. */
void rb_route_parser_deinit(struct rb_route_parser *parser);
/** Takes bytes off the front of *input up to and including one operation. Zero-copy when it lies whole in *input; memory held never
 *  exceeds the line limit plus the payload announced. */
enum rb_route_parse rb_route_parse_next(struct rb_route_parser *parser, struct rb_slice *input,
                                        struct rb_route_op *op);
/** Takes back the MSG that the last call has returned, so that the next one returns it again. `before` and `after` are that call's input.
 *  Returns the input for the next one, which is not empty. */
struct rb_slice rb_route_parser_put_back(struct rb_route_parser *parser,
                                         const struct rb_route_op *op, struct rb_slice before,
                                         struct rb_slice after);

/** Bytes that a line may need beside its texts and one more per queue group. */
#define RB_ROUTE_LINE_EXTRA 64
/** "RS+ [account] subject [queue weight]\r\n", with weight 0 "RS- [account] subject [queue]\r\n". `account` empty: a dedicated connection. */
size_t rb_route_put_interest(uint8_t *out, struct rb_slice account, struct rb_slice subject,
                             struct rb_slice queue, uint32_t weight);
/** "RMSG ...\r\n" or, with headers, "HMSG ...\r\n". The payload and its CRLF follow. */
size_t rb_route_put_msg(uint8_t *out, struct rb_slice account, struct rb_slice subject,
                        struct rb_slice reply, const struct rb_slice *queues, uint32_t queue_count,
                        uint32_t header_len, uint32_t total_len);

/** "LS+" and "LS-" in the same way, with an origin in front unless that is empty. */
size_t rb_route_put_leaf_interest(uint8_t *out, struct rb_slice origin, struct rb_slice account,
                                  struct rb_slice subject, struct rb_slice queue, uint32_t weight);
/** "LMSG origin ...\r\n" of a route, which always has the length of the headers. */
size_t rb_route_put_leaf_msg(uint8_t *out, struct rb_slice origin, struct rb_slice account,
                             struct rb_slice subject, struct rb_slice reply,
                             const struct rb_slice *queues, uint32_t queue_count,
                             uint32_t header_len, uint32_t total_len);

#define RB_ROUTE_FEEDER_LINE_MAX 24
/** "FROM feeder\r\n", "MARK mark\r\n" and "HOLD feeder hold\r\n". */
size_t rb_route_put_from(uint8_t out[RB_ROUTE_FEEDER_LINE_MAX], uint32_t feeder);
size_t rb_route_put_mark(uint8_t out[RB_ROUTE_FEEDER_LINE_MAX], uint32_t mark);
size_t rb_route_put_hold(uint8_t out[RB_ROUTE_FEEDER_LINE_MAX], uint32_t feeder, enum rb_hold hold);
