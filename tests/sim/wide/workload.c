/* workload.c - the client of each site. It places its site's stream, and publishes to that of the site
 * before it, one message at a time, until each has its PubAck. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "world.h"

#define REPEAT_NS SECOND

void client_close(struct site *site)
{
    if (site->peer != NULL) {
        rb_sim_peer_close(site->peer, true);
    }
    site->peer = NULL;
    site->in_len = 0;
    site->probe_ns = 0;
}

/* The answer comes on "r.<site>.<kind>.<number>". `id` 0: the message has none. */
static void request(const struct world *w, uint32_t from, const char *subject, char kind,
                    uint32_t id, const char *body)
{
    char line[256], headers[64] = "NATS/1.0\r\n\r\n";
    if (id != 0) {
        (void)snprintf(headers, sizeof(headers), "NATS/1.0\r\nNats-Msg-Id: %u\r\n\r\n", id);
    }
    (void)snprintf(line, sizeof(line), "HPUB %s r.%u.%c.%u %zu %zu\r\n%s", subject, from, kind, id,
                   strlen(headers), strlen(headers) + strlen(body), headers);
    rb_sim_peer_send(w->sites[from].peer, rb_slice_text(line));
    rb_sim_peer_send(w->sites[from].peer, rb_slice_text(body));
    rb_sim_peer_send(w->sites[from].peer, RB_S("\r\n"));
}

static uint32_t target_of(const struct world *w, uint32_t from)
{
    return (from + w->site_count - 1) % w->site_count;
}

void client_probe(struct world *w, uint32_t site)
{
    if (w->sites[site].peer != NULL && w->sites[site].probe_ns == 0) {
        w->sites[site].probe_ns = w->now_ns;
        request(w, site, "$JS.API.STREAM.NAMES", 'n', 0, "");
    }
}

/* A new stream has no placement, and belongs in the cluster of its client. */
static void place(const struct world *w, uint32_t from)
{
    const struct site *site = &w->sites[from];
    char subject[64], body[256], placement[64] = "";
    if (site->place != from) {
        (void)snprintf(placement, sizeof(placement), ",\"placement\":{\"cluster\":\"c%u\"}",
                       site->place);
    }
    (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.%s.S%u",
                   site->place == from ? "CREATE" : "UPDATE", from);
    (void)snprintf(body, sizeof(body),
                   "{\"name\":\"S%u\",\"subjects\":[\"s.%u\"],\"num_replicas\":%u,"
                   "\"duplicate_window\":3600000000000%s}",
                   from, from, site->replicas, placement);
    request(w, from, subject, 'c', 0, body);
}

static void act(struct world *w, uint32_t from)
{
    struct site *site = &w->sites[from], *target = &w->sites[target_of(w, from)];
    char subject[64], body[BODY_BYTES + 1];
    if (w->founded && w->now_ns >= site->ask_ns) {
        site->ask_ns = w->now_ns + REPEAT_NS;
        if (!site->placed) {
            place(w, from);
        }
        (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.INFO.S%u", target_of(w, from));
        request(w, from, subject, 'i', 0, "");
    }
    if (target->acked < target->wanted &&
        (target->sent == target->acked || w->now_ns >= target->publish_ns + REPEAT_NS)) {
        target->sent = target->acked + 1;
        target->publish_ns = w->now_ns;
        (void)snprintf(subject, sizeof(subject), "s.%u", target_of(w, from));
        memset(body, 'x', target->body_bytes);
        body[target->body_bytes] = '\0';
        request(w, from, subject, 'p', target->sent, body);
    }
}

/* ---- answers ---- */

static uint64_t number_in(const char *text, const char *key)
{
    const char *at = strstr(text, key);
    return at == NULL ? 0 : strtoull(at + strlen(key), NULL, 10);
}

static void take_answer(struct world *w, uint32_t from, char kind, uint64_t id, const char *body)
{
    struct site *site = &w->sites[from], *target = &w->sites[target_of(w, from)];
    const uint64_t seq = number_in(body, "\"seq\":");
    seed_stir(&w->seed, w->now_ns ^ rb_slice_hash(rb_slice_text(body)));
    seed_trace(&w->seed, "c%u hears %c %.200s", from, kind, body);
    if (kind == 'p' && seq != 0 && seq != id) {
        seed_fail(&w->seed, "message %u of S%u has the sequence %u", (uint32_t)id,
                  target_of(w, from), (uint32_t)seq);
    } else if (kind == 'p' && seq == target->acked + 1) {
        target->acked++;
        w->totals->acked++;
    } else if (kind == 'n' && site->probe_ns != 0) {
        const uint64_t waited_ns = w->now_ns - site->probe_ns;
        site->probe_max_ns = waited_ns > site->probe_max_ns ? waited_ns : site->probe_max_ns;
        site->probe_ns = 0;
    } else if (kind == 'i' && strstr(body, "\"leader\":") != NULL) {
        target->stored = number_in(body, "\"messages\":");
        target->placed = number_in(body, "\"cluster\":{\"name\":\"c") == target->place &&
                         strstr(body, "\"desired\"") == NULL &&
                         strstr(body, "\"current\":false") == NULL;
    }
}

/* Takes one operation. Returns its length; 0: it is not all there. */
static size_t hear(struct world *w, uint32_t from, char *input, size_t len)
{
    char *const end = memchr(input, '\n', len);
    if (end == NULL) {
        return 0;
    }
    const size_t line_len = (size_t)(end + 1 - input);
    const char *subject = memmem(input, line_len, "MSG r.", 6);
    if (input[0] == 'P') {
        rb_sim_peer_send(w->sites[from].peer, RB_S("PONG\r\n"));
    } else if (input[0] == '-') {
        seed_fail(&w->seed, "c%u heard %.*s", from, (int)line_len, input);
    }
    if (subject == NULL) {
        return line_len;
    }
    const size_t total = line_len + strtoul(memrchr(input, ' ', line_len), NULL, 10) + 2;
    if (len < total) {
        return 0;
    }
    const char *kind = strchr(subject + 6, '.') + 1;
    input[total - 2] = '\0';
    take_answer(w, from, kind[0], strtoull(kind + 2, NULL, 10), end + 1);
    return total;
}

static void connect_to(struct world *w, uint32_t from)
{
    struct site *site = &w->sites[from];
    const uint32_t server = site->first + seed_below(&w->seed, site->size);
    char text[160];
    if (w->servers[server].listens &&
        rb_sim_peer_connect(w->net, server, CLIENT_PORT, &site->peer) == RB_OK) {
        (void)snprintf(text, sizeof(text),
                       "CONNECT {\"verbose\":false,\"headers\":true,\"user\":\"user\","
                       "\"pass\":\"secret\"}\r\nSUB r.%u.> 0\r\n",
                       from);
        rb_sim_peer_send(site->peer, rb_slice_text(text));
    }
}

bool clients_turn(struct world *w)
{
    bool heard = false;
    for (uint32_t from = 0; from < w->site_count; from++) {
        struct site *site = &w->sites[from];
        if (site->peer == NULL) {
            connect_to(w, from);
            continue;
        }
        const size_t len =
            rb_sim_peer_recv(site->peer, site->in + site->in_len, sizeof(site->in) - site->in_len);
        size_t at = 0;
        site->in_len += len;
        for (size_t used; (used = hear(w, from, site->in + at, site->in_len - at)) > 0;) {
            at += used;
        }
        site->in_len -= at;
        memmove(site->in, site->in + at, site->in_len);
        heard |= len > 0;
        if (rb_sim_peer_ended(site->peer)) {
            client_close(site);
        } else {
            act(w, from);
        }
    }
    return heard;
}
