/* client.c - see client.h. */
#include "client.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"

#define LINE_BYTES_MAX 8192
#define WORDS_MAX 6

/* ---- the connection ---- */

bool sim_client_dial(struct sim_client *client, struct rb_sim_net *net, uint32_t host,
                     uint16_t port)
{
    seed_trace(client->seed, "c%u dials n%u:%u", client->index, host, port);
    return rb_sim_peer_connect(net, host, port, &client->peer) == RB_OK;
}

void sim_client_close(struct sim_client *client, bool reset)
{
    if (client->peer == NULL) {
        return;
    }
    seed_trace(client->seed, "c%u closes%s", client->index, reset ? " by reset" : "");
    rb_sim_peer_close(client->peer, reset);
    free(client->in);
    free(client->out);
    client->peer = NULL;
    client->in = client->out = NULL;
    client->in_len = client->in_cap = client->out_len = client->out_cap = 0;
}

void sim_client_send(struct sim_client *client, struct rb_slice bytes)
{
    if (client->peer == NULL || bytes.len == 0) {
        return;
    }
    client->out = sim_grow(client->out, &client->out_cap, client->out_len + (uint32_t)bytes.len, 1);
    memcpy(client->out + client->out_len, bytes.ptr, bytes.len);
    client->out_len += (uint32_t)bytes.len;
    if (!client->corked) {
        sim_client_flush(client);
    }
}

void sim_client_flush(struct sim_client *client)
{
    if (client->out_len > 0) {
        rb_sim_peer_send(client->peer, rb_slice_of(client->out, client->out_len));
        client->out_len = 0;
    }
}

bool sim_client_receive(struct sim_client *client, size_t cap)
{
    if (client->peer == NULL || client->stalled) {
        return false;
    }
    client->in = sim_grow(client->in, &client->in_cap, client->in_len + (uint32_t)cap, 1);
    uint8_t *const at = client->in + client->in_len;
    const size_t len = rb_sim_peer_recv(client->peer, at, cap);
    if (len > 0) {
        seed_stir(client->seed, *client->seed->now_ns ^ rb_slice_hash(rb_slice_of(at, len)));
        client->in_len += (uint32_t)len;
    }
    return len > 0;
}

void sim_client_consume(struct sim_client *client, uint32_t len)
{
    client->in_len -= len;
    memmove(client->in, client->in + len, client->in_len);
}

void sim_client_stall(struct sim_client *client, bool stalled)
{
    const uint64_t now_ns = *client->seed->now_ns;
    if (client->stalled == stalled || client->peer == NULL) {
        return;
    }
    if (!stalled && now_ns - client->stalled_ns > client->stall_longest_ns) {
        client->stall_longest_ns = now_ns - client->stalled_ns;
    }
    client->stalled = stalled;
    client->was_stalled = true;
    client->stalled_ns = now_ns;
    rb_sim_peer_stall(client->peer, stalled);
    seed_trace(client->seed, "c%u %s", client->index, stalled ? "stalls" : "reads again");
}

bool sim_client_ended(const struct sim_client *client)
{
    return client->peer != NULL && !client->stalled && rb_sim_peer_ended(client->peer);
}

/* ---- saying ---- */

void sim_client_say(struct sim_client *client, const char *format, ...)
{
    static char text[SIM_READ_BYTES];
    va_list args;
    va_start(args, format);
    const int len = vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    rb_assert(len > 0 && (size_t)len < sizeof(text));
    if (client->peer != NULL) {
        const int shown = (int)strcspn(text, "\r\n");
        seed_trace(client->seed, "c%u says %.*s", client->index, shown < 400 ? shown : 400, text);
        sim_client_send(client, rb_slice_of(text, (size_t)len));
    }
}

void sim_client_subscribe(struct sim_client *client, const char *pattern, const char *queue,
                          uint32_t sid)
{
    sim_client_say(client, "SUB %s %s%s%s%u\r\n", pattern, queue, queue[0] == '\0' ? "" : " ",
                   client->sid_prefix, sid);
}

void sim_client_unsubscribe(struct sim_client *client, uint32_t sid, uint32_t max)
{
    sim_client_say(client, "UNSUB %s%u%s\r\n", client->sid_prefix, sid,
                   max == 0 ? "" : SIM_TEXT(" %u", max));
}

void sim_client_publish(struct sim_client *client, const char *subject, const char *reply_to,
                        uint32_t header_len, struct rb_slice payload)
{
    sim_client_say(client, "%s %s %s%s%s%zu\r\n", header_len == 0 ? "PUB" : "HPUB", subject,
                   reply_to, reply_to[0] == '\0' ? "" : " ",
                   header_len == 0 ? "" : SIM_TEXT("%u ", header_len), payload.len);
    sim_client_send(client, payload);
    sim_client_send(client, RB_S("\r\n"));
}

void sim_client_log_in(struct sim_client *client, const char *user, bool no_responders)
{
    sim_client_say(client,
                   "CONNECT {\"verbose\":false,\"headers\":true,%s\"user\":\"%s\","
                   "\"pass\":\"secret\"}\r\nSUB r.%u.> 0\r\n",
                   no_responders ? "\"no_responders\":true," : "", user, client->index);
}

void sim_client_request(struct sim_client *client, const char *subject, const char *tag,
                        const char *headers, const char *body)
{
    const size_t header_len = strlen("NATS/1.0\r\n\r\n") + strlen(headers);
    sim_client_say(client, "HPUB %s r.%u.%s %zu %zu\r\nNATS/1.0\r\n%s\r\n%s\r\n", subject,
                   client->index, tag, header_len, header_len + strlen(body), headers, body);
    if (client->peer != NULL && body[0] == '{') {
        seed_trace(client->seed, "    %.160s", body);
    }
}

/* ---- hearing ---- */

static bool read_number(const char *text, uint32_t *ret_value)
{
    const size_t len = strspn(text, "0123456789");
    *ret_value = (uint32_t)strtoul(text, NULL, 10);
    return len > 0 && len <= 10 && text[len] == '\0';
}

/* "[H]MSG <subject> <sid> [reply-to] [header bytes] <bytes>", with single blanks. */
static bool parse_message(const struct sim_client *client, struct sim_op *op)
{
    char text[3 * SIM_TEXT_MAX], *rest = text, *words[WORDS_MAX];
    const size_t prefix_len = strlen(client->sid_prefix);
    const uint32_t least = op->has_headers ? 5 : 4;
    uint32_t count = 0;
    (void)snprintf(text, sizeof(text), "%.*s", (int)op->line.len - 2, (const char *)op->line.ptr);
    while (rest != NULL && count < WORDS_MAX) {
        words[count++] = strsep(&rest, " ");
    }
    if (op->line.len > sizeof(text) || rest != NULL || count < least || count > least + 1) {
        return false;
    }
    (void)snprintf(op->subject, SIM_TEXT_MAX, "%s", words[1]);
    (void)snprintf(op->reply_to, SIM_TEXT_MAX, "%s", count > least ? words[3] : "");
    return strncmp(words[2], client->sid_prefix, prefix_len) == 0 &&
           read_number(words[2] + prefix_len, &op->sid) &&
           (!op->has_headers || read_number(words[count - 2], &op->header_len)) &&
           read_number(words[count - 1], &op->total_len) && op->header_len <= op->total_len;
}

static bool parse_line(const struct sim_client *client, struct sim_op *op)
{
    static const char *const starts[] = { "MSG ",   "INFO ",    "+OK\r\n",
                                          "-ERR '", "PING\r\n", "PONG\r\n" };
    op->has_headers = rb_slice_starts(op->line, RB_S("HMSG "));
    for (uint32_t kind = SIM_OP_MSG; kind <= SIM_OP_PONG; kind++) {
        if (op->has_headers || rb_slice_starts(op->line, rb_slice_text(starts[kind]))) {
            op->kind = kind;
            return op->line.ptr[op->line.len - 2] == '\r' &&
                   (kind != SIM_OP_MSG || parse_message(client, op));
        }
    }
    return false;
}

/* Returns the length of the first operation; 0: it is not all there, or the seed has failed. */
static size_t parse(const struct sim_client *client, char *input, size_t len, struct sim_op *op)
{
    char *const end = memchr(input, '\n', len);
    if (end == NULL) {
        if (len > LINE_BYTES_MAX) {
            seed_fail(client->seed, "c%u: a line without end", client->index);
        }
        return 0;
    }
    char *const payload = end + 1;
    *op = (struct sim_op){ .line = rb_slice_of(input, (size_t)(payload - input)), .body = "" };
    if (!parse_line(client, op)) {
        seed_fail(client->seed, "c%u: malformed line %.*s", client->index, RB_S_ARG(op->line));
        return 0;
    }
    if (op->kind != SIM_OP_MSG) {
        return op->line.len;
    }
    if (len < op->line.len + op->total_len + 2) {
        return 0;
    }
    if (memcmp(payload + op->total_len, "\r\n", 2) != 0) {
        seed_fail(client->seed, "c%u: payload without CRLF", client->index);
        return 0;
    }
    payload[op->total_len] = '\0';
    op->payload = rb_slice_of(payload, op->total_len);
    op->headers = payload;
    op->body = payload + op->header_len;
    op->is_status = op->has_headers && rb_slice_starts(op->payload, RB_S("NATS/1.0 "));
    return op->line.len + op->total_len + 2;
}

bool sim_client_read(struct sim_client *client, size_t cap)
{
    struct sim_op op;
    size_t at = 0, len;
    if (!sim_client_receive(client, cap)) {
        return false;
    }
    while (!client->seed->failed &&
           (len = parse(client, (char *)client->in + at, client->in_len - at, &op)) > 0) {
        at += len;
        seed_trace(client->seed, "c%u hears %.*s %.200s", client->index, (int)op.line.len - 2,
                   (const char *)op.line.ptr, op.body[0] == '{' ? op.body : "");
        client->hear(client, &op);
        if (op.kind == SIM_OP_PING && !client->ignores_pings) {
            sim_client_say(client, "PONG\r\n");
            sim_client_flush(client);
        }
    }
    sim_client_consume(client, (uint32_t)at);
    return true;
}
