/* errors.c - tells a connection and the log what went wrong. */
#include <stdio.h>

#include "core/conn/conn.h"
#include "core/conn/wire_log.h"

const char *rb_close_reason_text(enum rb_close_reason reason)
{
    static const char *const text[] = {
        [RB_CLOSE_NONE] = "Unknown State",
        [RB_CLOSE_CLIENT] = "Client Closed",
        [RB_CLOSE_AUTH_TIMEOUT] = "Authentication Timeout",
        [RB_CLOSE_AUTH] = "Authentication Failure",
        [RB_CLOSE_AUTH_EXPIRED] = "Authentication Expired",
        [RB_CLOSE_SLOW_PENDING] = "Slow Consumer (Pending Bytes)",
        [RB_CLOSE_SLOW_DEADLINE] = "Slow Consumer (Write Deadline)",
        [RB_CLOSE_WRITE] = "Write Error",
        [RB_CLOSE_READ] = "Read Error",
        [RB_CLOSE_PARSE] = "Parse Error",
        [RB_CLOSE_STALE] = "Stale Connection",
        [RB_CLOSE_PROTOCOL] = "Protocol Violation",
        [RB_CLOSE_BAD_VERSION] = "Bad Client Protocol Version",
        [RB_CLOSE_MAX_CONNS] = "Maximum Connections Exceeded",
        [RB_CLOSE_MAX_PAYLOAD] = "Maximum Message Payload Exceeded",
        [RB_CLOSE_MAX_CONTROL_LINE] = "Maximum Control Line Exceeded",
        [RB_CLOSE_SHUTDOWN] = "Server Shutdown",
        [RB_CLOSE_HEADERS] = "Message Header Violation",
        [RB_CLOSE_NO_RESPONDERS] = "No Responders Requires Headers",
        [RB_CLOSE_MEMORY] = "Memory Budget Spent",
        [RB_CLOSE_TLS] = "TLS Handshake Failure",
        [RB_CLOSE_ACCOUNT_CONNS] = "Maximum Account Connections Exceeded",
        [RB_CLOSE_MAX_SUBS] = "Maximum Subscriptions Exceeded",
        [RB_CLOSE_KICKED] = "Kicked",
        [RB_CLOSE_MISSING_ACCOUNT] = "Missing Account",
        [RB_CLOSE_PROXY_REQUIRED] = "Proxy Required",
        [RB_CLOSE_PROXY_NOT_TRUSTED] = "Proxy Not Trusted",
        [RB_CLOSE_DUPLICATE_ROUTE] = "Duplicate Route",
        [RB_CLOSE_ROUTE_REMOVED] = "Route Removed",
        [RB_CLOSE_CLUSTER_NAME] = "Cluster Name Conflict",
        [RB_CLOSE_DUPLICATE_NAME] = "Duplicate Server Name",
        [RB_CLOSE_WRONG_PORT] = "Incorrect Port",
        [RB_CLOSE_WRONG_GATEWAY] = "Wrong Gateway",
        [RB_CLOSE_DUPLICATE_LEAF] = "Duplicate Route",
        [RB_CLOSE_MIN_VERSION] = "Minimum Version Required",
        [RB_CLOSE_SAME_CLUSTER] = "Cluster Names Identical",
        [RB_CLOSE_REVOKED] = "Credentials Revoked",
        [RB_CLOSE_DUPLICATE_CLIENT_ID] = "Duplicate Client ID",
        [RB_CLOSE_INTERNAL] = "Internal Client",
    };
    return text[reason];
}

void rb_conn_log(struct rb_conn *conn, enum rb_log_level level, const char *format, ...)
{
    level = conn->client.quiet && level < RB_LOG_DBG ? RB_LOG_DBG : level;
    if (!rb_log_enabled(conn->core->log, level)) {
        return;
    }
    char small[1024], addr[RB_ADDR_TEXT_MAX];
    char *text = small, *large = NULL;
    va_list args, again;
    va_start(args, format);
    va_copy(again, args);
    int len = vsnprintf(small, sizeof(small), format, args);
    va_end(args);
    if (len >= (int)sizeof(small)) { /* the line is cut if memory is refused */
        large = rb_alloc(conn->core->budget, (size_t)len + 1);
        if (large != NULL) {
            (void)vsnprintf(large, (size_t)len + 1, format, again);
            text = large;
        }
    }
    va_end(again);
    rb_log_line(
        conn->core->log, level, "%s - %s:%llu - %s%s%s", rb_addr_format(&conn->client.peer, addr),
        conn->client.type == RB_TYPE_WEBSOCKET     ? "wid"
        : conn->client.type == RB_TYPE_MQTT        ? "mid"
        : conn->client.type == RB_TYPE_MQTT_WS     ? "mid_ws"
        : conn->client.type == RB_TYPE_ROUTE       ? "rid"
        : conn->client.type == RB_TYPE_GATEWAY     ? "gid"
        : conn->client.type == RB_TYPE_LEAFNODE    ? "lid"
        : conn->client.type == RB_TYPE_LEAFNODE_WS ? "lid_ws"
                                                   : "cid",
        (unsigned long long)conn->client.cid, conn->client.label == NULL ? "" : conn->client.label,
        conn->client.label == NULL ? "" : " - ", text);
    if (large != NULL) {
        rb_free(conn->core->budget, large, (size_t)len + 1);
    }
}

void rb_conn_report_memory(const struct rb_conn *conn, enum rb_growth growth, const char *what)
{
    char addr[RB_ADDR_TEXT_MAX];
    rb_shortage_report(
        rb_budget_shortages(conn->core->budget), conn->core->now_ns, RB_RESOURCE_MEMORY, growth,
        "connection %llu from %s in account '%.*s' %s (memory_budget)",
        (unsigned long long)conn->client.cid, rb_addr_format(&conn->client.peer, addr),
        RB_S_ARG(conn->account->name), what);
}

void rb_conn_send_err(struct rb_conn *conn, const char *text)
{
    if ((conn->client.type & RB_TYPE_ANY_MQTT) != 0) {
        return; /* its last packet says why it ends */
    }
    uint32_t cap = (uint32_t)strlen(text) + 16;
    uint8_t *out = rb_conn_reserve(conn, cap);
    if (out == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    rb_conn_commit(conn, (uint32_t)rb_encode_err(out, cap, text));
    rb_conn_written(conn);
    const struct rb_slice parts[] = { RB_S("-ERR "), rb_slice_text(text) };
    rb_wire_log_sent(conn, parts, 2);
}

void rb_conn_end_with_err(struct rb_conn *conn, const char *text, enum rb_close_reason reason)
{
    rb_conn_send_err(conn, text);
    if (rb_core_may_log(conn->core, &conn->core->err_limit)) {
        rb_conn_log(conn, RB_LOG_ERR, "%s", text);
    }
    rb_conn_want_end(conn, reason, false);
}

/* Logs a violation in nats-server's words, which differ from those of "-ERR". */
static void log_violation(struct rb_conn *conn, const char *what, const char *name,
                          const char *queue, const char *tail)
{
    if (!rb_core_may_log(conn->core, &conn->core->err_limit)) {
        return;
    }
    if (what[0] == 'S') {
        rb_conn_log(conn, RB_LOG_ERR, "Subscription Violation - Subject \"%s\"%s%s%s%s", name,
                    queue == NULL ? "" : ", Queue: \"", queue == NULL ? "" : queue,
                    queue == NULL ? "" : "\"", tail);
    } else if (strcmp(what, "Publish to") == 0) {
        rb_conn_log(conn, RB_LOG_ERR, "Publish Violation - Subject \"%s\"", name);
    } else {
        rb_conn_log(conn, RB_LOG_ERR, "Publish Violation - Reply \"%s\"", name);
    }
}

void rb_conn_violation(struct rb_conn *conn, const char *what, struct rb_slice name,
                       struct rb_slice queue, const char *tail)
{
    enum { NAME_BYTES = 4 * 1024 };
    char text[2 * NAME_BYTES + 512];
    char quoted[NAME_BYTES + 1], quoted_queue[NAME_BYTES + 1];
    quoted[rb_format_quoted((uint8_t *)quoted, NAME_BYTES, name)] = '\0';
    quoted_queue[rb_format_quoted((uint8_t *)quoted_queue, NAME_BYTES, queue)] = '\0';
    if (queue.len > 0) {
        (void)snprintf(text, sizeof(text),
                       "Permissions Violation for %s \"%s\" using queue \"%s\"%s", what, quoted,
                       quoted_queue, tail);
    } else {
        (void)snprintf(text, sizeof(text), "Permissions Violation for %s \"%s\"%s", what, quoted,
                       tail);
    }
    rb_conn_send_err(conn, text);
    log_violation(conn, what, quoted, queue.len > 0 ? quoted_queue : NULL, tail);
}
