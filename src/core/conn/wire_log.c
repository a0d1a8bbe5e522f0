/* wire_log.c - see wire_log.h. */
#include "core/conn/wire_log.h"

#include "proto/connect.h"

#define PAYLOAD_LINE_MAX (RB_LOG_LINE_MAX - 16384) /* leaves room for the label */

/* Logs WAY and the parts in a row, between brackets. They may hold any byte. */
static void log_parts(struct rb_conn *conn, const char *way, const struct rb_slice *parts,
                      uint32_t count)
{
    struct rb_budget *budget = conn->core->budget;
    size_t cap = 1;
    for (uint32_t i = 0; i < count; i++) {
        cap += 4 * parts[i].len;
    }
    char *text = rb_alloc(budget, cap);
    if (text == NULL) {
        return;
    }
    size_t len = 0;
    for (uint32_t i = 0; i < count; i++) {
        len += rb_format_line((uint8_t *)text + len, cap - 1 - len, parts[i]);
    }
    text[len] = '\0';
    rb_conn_log(conn, RB_LOG_TRC, "%s [%s]", way, text);
    rb_free(budget, text, cap);
}

/* Returns the arguments of a PUB as sent, up to the size: clients may put more than one blank
 * between them. After each of `count` arguments follow a blank and the next one. */
static struct rb_slice args_before_size(struct rb_slice subject, uint32_t count)
{
    const uint8_t *at = subject.ptr;
    while (count-- > 0) {
        while (*at != ' ' && *at != '\t') {
            at++;
        }
        while (*at == ' ' || *at == '\t') {
            at++;
        }
    }
    return rb_slice_of(subject.ptr, (size_t)(at - subject.ptr));
}

static void log_publish(struct rb_conn *conn, const struct rb_op *op)
{
    uint8_t digits[20];
    uint32_t count = 1 + (op->reply.len > 0) + op->has_header;
    const struct rb_slice parts[] = {
        op->has_header ? RB_S("HPUB ") : RB_S("PUB "), args_before_size(op->subject, count),
        rb_slice_of(digits, rb_format_decimal(digits, op->total_len))
    };
    log_parts(conn, "<<-", parts, 3);
}

void rb_wire_log_op(struct rb_conn *conn, const struct rb_op *op)
{
    static const char *const verbs[] = {
        [RB_OP_SUB] = "SUB ", [RB_OP_UNSUB] = "UNSUB ", [RB_OP_PING] = "PING", [RB_OP_PONG] = "PONG"
    };
    if (!rb_wire_logged(conn)) {
        return;
    }
    if (op->kind == RB_OP_PUB) {
        log_publish(conn, op);
    } else {
        const struct rb_slice parts[] = { rb_slice_text(verbs[op->kind]), op->args };
        log_parts(conn, "<<-", parts, 2);
    }
}

void rb_wire_log_connect(struct rb_conn *conn, struct rb_slice json)
{
    if (!rb_wire_logged(conn)) {
        return;
    }
    size_t cap = RB_REDACTED_BYTES(json.len);
    uint8_t *shown = rb_alloc(conn->core->budget, cap);
    if (shown != NULL) {
        const struct rb_slice parts[] = { RB_S("CONNECT "),
                                          rb_slice_of(shown, rb_connect_redact(json, shown, cap)) };
        log_parts(conn, "<<-", parts, 2);
        rb_free(conn->core->budget, shown, cap);
    }
}

void rb_wire_log_mapping(struct rb_conn *conn, struct rb_slice from, struct rb_slice to)
{
    const struct rb_slice parts[] = { RB_S("MAPPING "), from, RB_S(" -> "), to };
    if (rb_wire_logged(conn)) {
        log_parts(conn, "<<-", parts, 4);
    }
}

void rb_wire_log_sent(struct rb_conn *conn, const struct rb_slice *parts, uint32_t count)
{
    if (rb_wire_logged(conn)) {
        log_parts(conn, "->>", parts, count);
    }
}

void rb_wire_log_unsubscribed(struct rb_conn *conn, struct rb_slice sid)
{
    const struct rb_slice parts[] = { RB_S("DELSUB "), sid };
    if (rb_wire_logged(conn)) {
        log_parts(conn, "<->", parts, 2);
    }
}

void rb_wire_log_payload(struct rb_conn *conn, bool delivered, struct rb_slice payload,
                         uint32_t header_len)
{
    const struct rb_core_options *options = &conn->core->options;
    if (!rb_wire_logged(conn)) {
        return;
    }
    if (options->trace_headers) {
        /* the header block without the empty line at its end */
        payload.len = header_len > 4 ? header_len - 4 : 0;
    }
    size_t len = payload.len, max = options->max_traced_msg_bytes;
    len = max != 0 && len > max ? max : len;
    len = len > PAYLOAD_LINE_MAX ? PAYLOAD_LINE_MAX : len;
    if (len == 0) {
        return;
    }
    size_t cap = 4 * len < PAYLOAD_LINE_MAX ? 4 * len : PAYLOAD_LINE_MAX;
    char *quoted = rb_alloc(conn->core->budget, cap + 1);
    if (quoted == NULL) {
        return;
    }
    size_t quoted_len = rb_format_quoted((uint8_t *)quoted, cap, rb_slice_of(payload.ptr, len));
    quoted[quoted_len] = '\0';
    bool cut = len < payload.len || quoted_len + 10 > PAYLOAD_LINE_MAX;
    rb_conn_log(conn, RB_LOG_TRC, "%s MSG_PAYLOAD: [\"%s%s\"]", delivered ? "->>" : "<<-", quoted,
                cut ? "..." : "");
    rb_free(conn->core->budget, quoted, cap + 1);
}
