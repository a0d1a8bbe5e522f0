/* messages.c - what clients subscribe to and publish, and what holds for each message the moment
 * it comes:
 *
 * 1. It came by a subscription of the publisher's account that matches and had not ended.
 * 2. One publisher's messages reach one subscription in the order they were published, none of them
 *    twice. A message whose member of a queue group has just left is passed on, and may be late.
 * 3. At most one member of a queue group gets it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "world.h"

#define BULK_SID 1000000u

const char *const subjects[SUBJECTS] = { "a", "b", "a.x", "a.y", "b.x", "b.x.z", "c.x.z", "a.x.z" };
const char *const patterns[PATTERNS] = { "a",   "b",     "a.*",   "a.>", ">",     "*.x",
                                         "a.x", "b.x.z", "*.*.z", "b.>", "*.x.>", "*" };
const char *const queues[QUEUES] = { "one", "two" };

bool pattern_takes(uint32_t pattern, uint32_t subject)
{
    return sim_match(patterns[pattern], subjects[subject]);
}

/** Its server is there, and has no reason to end the connection. */
static bool is_served(const struct world *w, const struct client *client)
{
    const struct node *node = &w->nodes[client->node];
    return node->state == NODE_UP && node->start_count == client->start;
}

/* ---- saying ---- */

static void ping(struct client *client)
{
    client->pings++;
    sim_client_say(&client->conn, "PING\r\n");
}

void client_subscribe(struct client *client, uint32_t pattern, uint32_t queue, uint32_t max)
{
    struct world *w = client->conn.owner;
    uint32_t sid = client->sub_count + 1;
    client->subs = sim_grow(client->subs, &client->sub_cap, sid, sizeof(*client->subs));
    client->subs[client->sub_count++] =
        (struct subscription){ .pattern = pattern, .queue = queue, .born = w->epoch, .max = max };
    sim_client_say(&client->conn, "SUB %s %s %u\r\n", patterns[pattern],
                   queue == PLAIN ? "" : queues[queue], sid);
    if (max > 0) {
        sim_client_unsubscribe(&client->conn, sid, max);
        ping(client);
        client->subs[sid - 1].max_ping = client->pings;
        if (queue != PLAIN) {
            w->left[client->account][queue] = true; /* it will, some time */
        }
    }
}

void client_set_bulk(struct client *client, uint32_t count)
{
    for (uint32_t i = client->bulk; i < count; i++) {
        sim_client_say(&client->conn, "SUB bulk.%u %u\r\n", i, BULK_SID + i);
    }
    for (uint32_t i = count; i < client->bulk; i++) {
        sim_client_unsubscribe(&client->conn, BULK_SID + i, 0);
    }
    client->bulk = count;
}

static void end_subscription(struct client *client, struct subscription *sub)
{
    struct world *w = client->conn.owner;
    if (!sub->ended && sub->queue != PLAIN) {
        w->left[client->account][sub->queue] = true;
    }
    sub->ended = true;
    w->totals->ended_subs++;
}

void client_unsubscribe(struct client *client, uint32_t index)
{
    struct subscription *sub = &client->subs[index];
    if (sub->ended) {
        return;
    }
    sim_client_unsubscribe(&client->conn, index + 1, 0);
    ping(client);
    end_subscription(client, sub);
    sub->ended_ping = client->pings;
}

/* The body is the publication's number, filled up with blanks. */
void client_publish(struct client *client, uint32_t subject, uint32_t len)
{
    struct world *w = client->conn.owner;
    w->pubs = sim_grow(w->pubs, &w->pub_cap, w->pub_count + 1, sizeof(*w->pubs));
    w->pubs[w->pub_count] =
        (struct publication){ .publisher = client->index, .subject = subject, .len = len };
    sim_client_say(&client->conn, "PUB %s %u\r\n", subjects[subject], len);
    sim_client_say(&client->conn, "%09u%*s\r\n", w->pub_count, (int)len - 9, "");
    w->pub_count++;
    w->totals->published++;
}

void client_close(struct client *client, bool reset)
{
    struct world *w = client->conn.owner;
    for (uint32_t i = 0; i < client->sub_count; i++) {
        end_subscription(client, &client->subs[i]);
    }
    client->ended = w->epoch;
    sim_client_close(&client->conn, reset);
}

/* ---- hearing ---- */

bool subscription_has_got(const struct world *w, const struct subscription *sub, uint32_t number)
{
    uint32_t at = number - w->epoch_pub;
    return at < sub->got_cap && sub->got[at];
}

static void check_message(struct client *client, uint32_t sid, const char *subject, uint32_t number,
                          uint32_t len)
{
    struct world *w = client->conn.owner;
    if (sid == 0 || sid > client->sub_count || number >= w->pub_count) {
        seed_fail(&w->seed, "c%u: message %u for subscription %u", client->index, number, sid);
        return;
    }
    struct subscription *sub = &client->subs[sid - 1];
    struct publication *pub = &w->pubs[number];
    uint32_t *last = &sub->last[pub->publisher];
    if (strcmp(subject, subjects[pub->subject]) != 0 || pub->len != len ||
        !pattern_takes(sub->pattern, pub->subject) ||
        client->account != w->clients[pub->publisher].account) {
        seed_fail(&w->seed, "c%u.%u on %s of A%u got %u, published on %s of A%u", client->index,
                  sid, patterns[sub->pattern], client->account, number, subjects[pub->subject],
                  w->clients[pub->publisher].account);
    } else if (number < w->epoch_pub) {
        seed_fail(&w->seed, "c%u.%u got %u after a quiet point", client->index, sid, number);
    } else if (sub->ended_ping != 0 && client->pongs >= sub->ended_ping) {
        seed_fail(&w->seed, "c%u.%u got %u after it had ended", client->index, sid, number);
    } else if (subscription_has_got(w, sub, number)) {
        seed_fail(&w->seed, "c%u.%u got %u twice", client->index, sid, number);
    } else if (number < *last && !(sub->queue != PLAIN && w->left[client->account][sub->queue]) &&
               !topology_may_reorder(w, w->clients[pub->publisher].node, client->node)) {
        seed_fail(&w->seed, "c%u.%u on %s got %u of c%u after %u", client->index, sid,
                  patterns[sub->pattern], number, pub->publisher, *last - 1);
    } else if (sub->queue != PLAIN && pub->queue_got[sub->queue]++ > 0) {
        seed_fail(&w->seed, "c%u.%u got %u, which its queue group had", client->index, sid, number);
    }
    if (w->seed.failed) {
        return;
    }
    *last = number + 1;
    sub->got = sim_grow(sub->got, &sub->got_cap, number - w->epoch_pub + 1, sizeof(*sub->got));
    sub->got[number - w->epoch_pub] = true;
    sub->delivered++;
    if (sub->max > 0 && sub->delivered > sub->max && client->pongs >= sub->max_ping) {
        seed_fail(&w->seed, "c%u.%u got more than %u messages", client->index, sid, sub->max);
    } else if (sub->delivered == sub->max) {
        end_subscription(client, sub);
    }
    w->totals->delivered++;
}

static void hear(struct sim_client *conn, const struct sim_op *op)
{
    struct world *w = conn->owner;
    struct client *client = &w->clients[conn->index];
    uint32_t number;
    if (op->kind == SIM_OP_MSG) {
        if (op->has_headers || op->reply_to[0] != '\0' || op->total_len < 9 ||
            sscanf(op->body, "%9" SCNu32, &number) != 1) {
            seed_fail(&w->seed, "c%u: nobody published %.*s", client->index, RB_S_ARG(op->line));
            return;
        }
        seed_trace(&w->seed, "c%u.%u gets %u", client->index, op->sid, number);
        check_message(client, op->sid, op->subject, number, op->total_len);
    } else if (op->kind == SIM_OP_PONG) {
        client->pongs++;
    } else if (op->kind != SIM_OP_INFO && op->kind != SIM_OP_PING && is_served(w, client)) {
        seed_fail(&w->seed, "c%u heard %.*s", client->index, RB_S_ARG(op->line));
    }
}

struct client *client_open(struct world *w, uint32_t node, uint32_t account)
{
    if (w->client_count == CLIENTS_MAX) {
        return NULL;
    }
    struct client *client = &w->clients[w->client_count];
    *client = (struct client){
        .index = w->client_count++, .node = node, .account = account, .born = w->epoch
    };
    client->start = w->nodes[node].start_count;
    client->conn =
        (struct sim_client){ .seed = &w->seed, .index = client->index, .hear = hear, .owner = w };
    if (!sim_client_dial(&client->conn, w->net, node, CLIENT_PORT)) {
        seed_fail(&w->seed, "nobody listens on n%u", node);
        return NULL;
    }
    sim_client_say(&client->conn,
                   "CONNECT {\"verbose\":false,\"user\":\"u%u\",\"pass\":\"secret\"}\r\n", account);
    ping(client);
    w->totals->clients++;
    return client;
}

bool client_read(struct client *client)
{
    struct world *w = client->conn.owner;
    const bool came = sim_client_read(&client->conn, SIM_READ_BYTES);
    if (!came && sim_client_ended(&client->conn)) {
        if (is_served(w, client)) {
            seed_fail(&w->seed, "c%u was disconnected", client->index);
        }
        client_close(client, false);
        return true;
    }
    return came;
}

void clients_free(struct world *w)
{
    for (uint32_t i = 0; i < w->client_count; i++) {
        struct client *client = &w->clients[i];
        for (uint32_t j = 0; j < client->sub_count; j++) {
            free(client->subs[j].got);
        }
        free(client->subs);
    }
    free(w->pubs);
}
