/* route.h - the protocol between the servers of a cluster: operations in both directions, INFO and CONNECT (docs/internals/cluster.md).
 *
 * Lines end in CRLF like a client's. Every operation names an account, except on a connection that is dedicated to one.
 */
#pragma once

#include <stdbool.h>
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

enum rb_route_op_kind {
    RB_ROUTE_INFO,    /* text: the JSON */
    RB_ROUTE_CONNECT, /* text: the JSON */
    RB_ROUTE_SUB,     /* RS+ and LS+: origin, account, subject, queue, weight */
    RB_ROUTE_UNSUB,   /* RS- and LS-: origin, account, subject, queue */
    RB_ROUTE_MSG, /* RMSG, HMSG and LMSG: origin, account, subject, reply, queues, header_len, payload */
    RB_ROUTE_ACCOUNT, /* A+ and A-, which only gateways need: passed over */
    RB_ROUTE_PING,
    RB_ROUTE_PONG,
    RB_ROUTE_OK,
    RB_ROUTE_ERR, /* text: without the quotes */
};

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

/** Subjects that may pass a route, as an INFO names them. */
struct rb_route_subjects {
    const struct rb_slice *allow, *deny;
    uint32_t allow_count, deny_count;
};

enum rb_gateway_cmd {
    RB_GATEWAY_GOSSIP = 1,
    RB_GATEWAY_INTEREST_BEGINS, /* of the account in the payload */
    RB_GATEWAY_INTEREST_ONLY,
};

/** INFO on a route or gateway; empty slices, zeros and false are left out where nats-server leaves them out. */
struct rb_route_info {
    struct rb_slice server_id, server_name, version, git_commit, runtime, host, ip, nonce, cluster,
        domain;
    struct rb_slice ringbus_version; /* extra field "ringbus": a node of our own kind */
    /** Extra fields of ringbus: the latest version of frames that the server takes, and the number
     * of its homes (core/replication.h); 0: it takes none. */
    uint32_t lanes, homes;
    /** Extra field "ringbus_roster", on a gateway: the cluster's servers that take frames. */
    const struct rb_slice *roster;
    uint32_t roster_count;
    /** Extra field "ringbus_renews": this route replaces all that the sender has to the receiver. */
    bool renews;
    struct rb_slice compression; /* mode that is offered or chosen; empty: none */
    struct rb_slice route_account, route_account_request; /* route_account, route_acc_add_reqid */
    struct rb_slice gateway, gateway_url; /* a cluster's name; the sender's "host:port" */
    const struct rb_slice *gateway_urls;  /* of that cluster */
    uint32_t gateway_url_count;
    uint32_t gateway_cmd;                /* enum rb_gateway_cmd; 0: none */
    struct rb_slice gateway_cmd_payload; /* base64 */
    const struct rb_slice *connect_urls, *ws_connect_urls, *leafnode_urls;
    uint32_t connect_url_count, ws_connect_url_count, leafnode_url_count;
    bool has_import, has_export; /* permissions are given */
    struct rb_route_subjects import, export;
    uint32_t proto, max_payload;
    int64_t pool_size; /* route_pool_size; 0: no pooling */
    uint32_t pool_index, gossip_mode;
    uint16_t port;
    bool headers, auth_required, tls_required, tls_verify, tls_available, jetstream, ldm,
        cluster_dynamic;
    bool leaf_origin, leaf_origin_unsub, leaf_no_cluster; /* lnoc, lnocu, ln */
    bool gateway_nrp, gateway_iom; /* replies are mapped to "_GR_."; only interest draws messages */
};
/** "INFO {...}\r\n" in nats-server's field order; 0 if `cap` is too small. */
size_t rb_route_info_format(uint8_t *out, size_t cap, const struct rb_route_info *info);

/** Extra field of ringbus in CONNECT: the connection is to carry frames, no messages. */
struct rb_lane_hello {
    uint32_t version; /* of the frames; 0: the field is absent */
    uint32_t home, lane;
    uint64_t serial; /* a greater one replaces the home's earlier connections for this lane */
};

/** CONNECT on a route. */
struct rb_route_connect {
    struct rb_lane_hello hello;
    struct rb_slice user, pass, name, cluster, lang, gateway, version;
    bool verbose, pedantic, echo, tls_required, headers, cluster_dynamic;
    bool leaf_origin, leaf_origin_unsub, leaf_no_cluster;
};
/** "CONNECT {...}\r\n" in nats-server's field order; 0 if `cap` is too small. */
size_t rb_route_connect_format(uint8_t *out, size_t cap, const struct rb_route_connect *connect);

/** The parsed JSON that the slices of an INFO or CONNECT point into; free it with rb_route_doc_free. */
struct rb_route_doc;
void rb_route_doc_free(struct rb_route_doc *doc); /* NULL is allowed */
/** Unknown keys are ignored, keys match case-insensitively. RB_ERR_INVALID: bad JSON, a field of the wrong type, too deep; RB_ERR_MEMORY. */
RB_MUST_CHECK enum rb_err rb_route_info_parse(struct rb_slice json, struct rb_route_info *ret_info,
                                              struct rb_route_doc **ret_doc);
RB_MUST_CHECK enum rb_err rb_route_connect_parse(struct rb_slice json,
                                                 struct rb_route_connect *ret_connect,
                                                 struct rb_route_doc **ret_doc);
