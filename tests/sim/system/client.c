/* client.c - the clients' side of the NATS protocol: one connection to each host, and the admin's. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "world.h"

#define ADMIN HOSTS_MAX /* stands for its host in reply subjects */

static struct client *client_of(struct world *w, uint32_t host)
{
    return host == ADMIN ? &w->admin : &w->servers[host].client;
}

void client_say(struct client *client, const char *format, ...)
{
    char text[BODY_BYTES_MAX + 512];
    va_list args;
    va_start(args, format);
    int len = vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    rb_assert(len > 0 && (size_t)len < sizeof(text));
    if (client->peer != NULL) {
        rb_sim_peer_send(client->peer, rb_slice_of(text, (size_t)len));
    }
}

void client_request(struct world *w, uint32_t host, const char *subject, char kind, uint32_t stream,
                    uint32_t number, const char *body)
{
    char headers[64] = "NATS/1.0\r\n\r\n";
    host = kind == REQUEST_ADMIN ? ADMIN : host;
    if (kind == REQUEST_PUBLISH || kind == REQUEST_JOB) {
        (void)snprintf(headers, sizeof(headers), "NATS/1.0\r\nNats-Msg-Id: %u\r\n\r\n", number);
    }
    seed_trace(&w->seed, "c%u asks %s %.80s", host, subject, kind == REQUEST_PUBLISH ? "" : body);
    client_say(client_of(w, host), "HPUB %s r.%u.%c.%u.%u %zu %zu\r\n%s%s\r\n", subject, host, kind,
               stream, number, strlen(headers), strlen(headers) + strlen(body), headers, body);
}

void client_close(struct client *client)
{
    if (client->peer != NULL) {
        rb_sim_peer_close(client->peer, true);
    }
    client->peer = NULL;
    client->in_len = 0;
}

static void connect_to(struct world *w, uint32_t host, uint32_t server)
{
    struct client *client = client_of(w, host);
    if (client->peer == NULL && w->servers[server].node.listens &&
        rb_sim_peer_connect(w->net, server, CLIENT_PORT, &client->peer) == RB_OK) {
        client_say(client,
                   "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true,"
                   "\"user\":\"%s\",\"pass\":\"secret\"}\r\nSUB r.%u.> 0\r\n",
                   host == ADMIN ? "admin" : "user", host);
    }
}

/* "[H]MSG <subject> <sid> [reply-to] [header bytes] <bytes>". Returns as hear(). */
static size_t hear_message(struct world *w, uint32_t host, char *input, size_t line_len, size_t len)
{
    char line[512], words[3][160];
    struct reply reply = { 0 };
    int sizes = input[0] == 'H' ? 2 : 1;
    (void)snprintf(line, sizeof(line), "%.*s", (int)line_len, input);
    int count = sscanf(line, "%*s %95s %u %159s %159s %159s", reply.subject, &reply.sid, words[0],
                       words[1], words[2]) -
                2;
    if (count != sizes && count != sizes + 1) {
        seed_fail(&w->seed, "c%u heard %.200s", host, line);
        return 0;
    }
    size_t end = line_len + strtoul(words[count - 1], NULL, 10);
    if (len < end + 2) {
        return 0;
    }
    if (count > sizes) {
        memcpy(reply.reply_to, words[0], sizeof(reply.reply_to));
    }
    input[end] = '\0';
    reply.headers = input + line_len;
    reply.body = input + line_len + (sizes == 2 ? strtoul(words[count - 2], NULL, 10) : 0);
    reply.is_status = sizes == 2 && strncmp(input + line_len, "NATS/1.0 ", 9) == 0;
    seed_stir(&w->seed, w->now_ns ^ rb_slice_hash(rb_slice_of(input, end)));
    seed_trace(&w->seed, "c%u hears %s %s %.160s", host, reply.subject, reply.reply_to,
               reply.reply_to[0] == '\0' ? reply.body : "");
    answers_take(w, host, &reply);
    return end + 2;
}

/* Takes one operation. Returns its length; 0: it is not all there. */
static size_t hear(struct world *w, uint32_t host, char *input, size_t len)
{
    const char *end = memchr(input, '\n', len);
    if (end == NULL) {
        return 0;
    }
    size_t line_len = (size_t)(end + 1 - input);
    if (strncmp(input, "MSG ", 4) == 0 || strncmp(input, "HMSG ", 5) == 0) {
        return hear_message(w, host, input, line_len, len);
    }
    if (strncmp(input, "PING", 4) == 0) {
        client_say(client_of(w, host), "PONG\r\n");
    } else if (strncmp(input, "INFO ", 5) != 0) {
        seed_fail(&w->seed, "c%u heard %.*s", host, (int)line_len, input);
    }
    return line_len;
}

static bool read_from(struct world *w, uint32_t host)
{
    struct client *client = client_of(w, host);
    if (client->peer == NULL) {
        return false;
    }
    size_t len = rb_sim_peer_recv(client->peer, client->in + client->in_len,
                                  sizeof(client->in) - client->in_len);
    if (len == 0) {
        if (rb_sim_peer_ended(client->peer)) {
            client_close(client);
        }
        return false;
    }
    size_t at = 0, used;
    client->in_len += len;
    while (!w->seed.failed && (used = hear(w, host, client->in + at, client->in_len - at)) > 0) {
        at += used;
    }
    client->in_len -= at;
    memmove(client->in, client->in + at, client->in_len);
    return true;
}

bool clients_turn(struct world *w)
{
    if (w->settings.on) {
        jobs_watch(w);
    }
    if (w->edge.copies) {
        copies_watch(w);
    }
    connect_to(w, ADMIN, 0);
    bool heard = read_from(w, ADMIN);
    heard |= w->devices != NULL && devices_turn(w);
    for (uint32_t host = 0; host <= w->server_count; host++) {
        connect_to(w, host, host);
        heard |= read_from(w, host);
    }
    return heard;
}
