/* closed.h - the last connections that ended on one shard, for /connz?state=closed. */
#pragma once

#include "core/rate_limit.h"
#include "ringbus/mem.h"
#include "ringbus/transport.h"

struct rb_conn;

struct rb_report_sub {
    struct rb_slice subject, queue, sid;
    uint64_t cid, msgs, max;
    uint32_t account; /* id */
};

/** Slices lie in the report's arena. Times: *_wall_ns since 1970, others durations. */
struct rb_report_conn {
    uint64_t cid;
    uint32_t type; /* RB_TYPE_* */
    struct rb_addr peer;
    uint64_t start_wall_ns, last_wall_ns, stop_wall_ns; /* stop: of closed connections */
    const char *reason;                                 /* of closed connections; static */
    uint64_t rtt_ns, pending_bytes, stalls;
    struct rb_throttle_report throttle;
    uint64_t in_msgs, in_bytes, out_msgs, out_bytes;
    uint32_t sub_count, account; /* account id */
    struct rb_slice name, lang, version, mqtt_id, account_name;
    struct rb_slice user; /* authorized_user: user, public nkey, or "[REDACTED]" for a token */
    const char *tls_version, *tls_cipher; /* static; NULL: no TLS */
    bool tls_first;
    struct rb_report_cert {
        struct rb_slice subject;
        char spki_sha256[65], cert_sha256[65];
    } *certs;
    uint32_t cert_count;
    struct rb_slice proxy_key;
    struct rb_slice name_tag, issuer_key, tags_json, jwt; /* only of a user with a JWT */
    struct rb_report_sub *subs;                           /* only when asked for */
};

/** The texts of a connection `conn` that its copy has to own; for an array of pointers. */
#define RB_REPORT_CONN_TEXTS(conn)                                                                 \
    { &(conn)->name,      &(conn)->lang,      &(conn)->version,  &(conn)->account_name,            \
      &(conn)->user,      &(conn)->proxy_key, &(conn)->name_tag, &(conn)->issuer_key,              \
      &(conn)->tags_json, &(conn)->jwt,       &(conn)->mqtt_id }

/** Slices, and the subscriptions, lie behind the struct. */
struct rb_closed_conn {
    size_t bytes;
    struct rb_report_conn conn;
};

struct rb_closed {
    struct rb_budget *budget;
    struct rb_closed_conn **ring; /* allocated when the first one ends */
    uint32_t cap, count, next, parts;
    uint64_t bytes; /* of the entries */
    /**
     * Number of connections that ever ended: the newest one has this number, the oldest in the ring
     * total - count + 1.
     */
    uint64_t total;
};

/** It keeps one of `parts` equal parts of the server's `cap`, and of the memory for them. */
void rb_closed_init(struct rb_closed *closed, struct rb_budget *budget, uint32_t cap,
                    uint32_t parts);
void rb_closed_deinit(struct rb_closed *closed);
/**
 * Adds a connection that is about to end, with its subscriptions. Without memory it is left out.
 */
void rb_closed_add(struct rb_closed *closed, const struct rb_conn *conn);
/** Returns a closed connection, oldest first, i < count. */
const struct rb_closed_conn *rb_closed_at(const struct rb_closed *closed, uint32_t i);

/** Fills in all fields of a live connection; slices point into it. */
void rb_conn_describe(const struct rb_conn *conn, struct rb_report_conn *out);
