/* workload.c - the client of each site. It places its site's stream, and publishes to that of the site
 * before it, one message at a time, until each has its PubAck. */
#include <stdio.h>
#include <string.h>

#include "world.h"

#define REPEAT_NS SECOND

/* The answer comes on "r.<site>.<kind>.<number>". `id` 0: the message has none. */
static void request(struct world *w, uint32_t from, const char *subject, char kind, uint32_t id,
                    const char *body)
{
    sim_client_request(&w->sites[from].client, subject, SIM_TEXT("%c.%u", kind, id),
                       id == 0 ? "" : SIM_TEXT("Nats-Msg-Id: %u\r\n", id), body);
}

static uint32_t target_of(const struct world *w, uint32_t from)
{
    return (from + w->site_count - 1) % w->site_count;
}

void client_probe(struct world *w, uint32_t site)
{
    if (w->sites[site].client.peer != NULL && w->sites[site].probe_ns == 0) {
        w->sites[site].probe_ns = w->now_ns;
        request(w, site, "$JS.API.STREAM.NAMES", 'n', 0, "");
    }
}

/* A new stream has no placement, and belongs in the cluster of its client. */
static void place(struct world *w, uint32_t from)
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

static void take_answer(struct world *w, uint32_t from, char kind, uint64_t id, const char *body)
{
    struct site *site = &w->sites[from], *target = &w->sites[target_of(w, from)];
    const uint64_t seq = sim_number_after(body, "\"seq\":");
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
        target->stored = sim_number_after(body, "\"messages\":");
        target->placed = sim_number_after(body, "\"cluster\":{\"name\":\"c") == target->place &&
                         strstr(body, "\"desired\"") == NULL &&
                         strstr(body, "\"current\":false") == NULL;
    }
}

static void hear(struct sim_client *client, const struct sim_op *op)
{
    char kind;
    uint32_t id;
    if (op->kind == SIM_OP_ERR) {
        seed_fail(client->seed, "c%u heard %.*s", client->index, RB_S_ARG(op->line));
    } else if (sscanf(op->subject, "r.%*u.%c.%u", &kind, &id) == 2) {
        take_answer(client->owner, client->index, kind, id, op->body);
    }
}

bool clients_turn(struct world *w)
{
    bool heard = false;
    for (uint32_t from = 0; from < w->site_count; from++) {
        struct site *site = &w->sites[from];
        struct sim_client *client = &site->client;
        if (client->peer == NULL) {
            const uint32_t server = site->first + seed_below(&w->seed, site->size);
            *client =
                (struct sim_client){ .seed = &w->seed, .index = from, .hear = hear, .owner = w };
            if (w->servers[server].listens &&
                sim_client_dial(client, w->net, server, CLIENT_PORT)) {
                sim_client_log_in(client, "user", false);
            }
            continue;
        }
        heard |= sim_client_read(client, SIM_READ_BYTES);
        if (sim_client_ended(client)) {
            sim_client_close(client, true);
            site->probe_ns = 0;
        } else {
            act(w, from);
        }
    }
    return heard;
}
