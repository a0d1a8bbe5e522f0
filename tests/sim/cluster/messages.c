/* messages.c - clients as bytes on a simulated connection, and what holds for each message the moment
 * it comes:
 *
 * 1. It came by a subscription of the publisher's account that matches and had not ended.
 * 2. One publisher's messages reach one subscription in the order they were published, none of them
 *    twice. A message whose member of a queue group has just left is passed on, and may be late.
 * 3. At most one member of a queue group gets it.
 */
#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "world.h"

#define READ_BYTES 65536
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

static struct world *world_of(struct client *client)
{
    return (struct world *)((uint8_t *)(client - client->index) - offsetof(struct world, clients));
}

/* ---- saying ---- */

static void say(struct client *client, const char *text)
{
    rb_sim_peer_send(client->peer, rb_slice_text(text));
}

static void ping(struct client *client)
{
    client->pings++;
    say(client, "PING\r\n");
}

struct client *client_open(struct world *w, uint32_t node, uint32_t account)
{
    char text[256];
    if (w->client_count == CLIENTS_MAX) {
        return NULL;
    }
    struct client *client = &w->clients[w->client_count];
    *client = (struct client){
        .index = w->client_count++, .node = node, .account = account, .born = w->epoch
    };
    client->start = w->nodes[node].start_count;
    if (rb_sim_peer_connect(w->net, node, CLIENT_PORT, &client->peer) != RB_OK) {
        seed_fail(&w->seed, "nobody listens on n%u", node);
        return NULL;
    }
    (void)snprintf(text, sizeof(text),
                   "CONNECT {\"verbose\":false,\"user\":\"u%u\",\"pass\":\"secret\"}\r\n", account);
    say(client, text);
    ping(client);
    w->totals->clients++;
    seed_trace(&w->seed, "c%u connects to n%u, account A%u", client->index, node, account);
    return client;
}

void client_subscribe(struct client *client, uint32_t pattern, uint32_t queue, uint32_t max)
{
    struct world *w = world_of(client);
    char text[128];
    uint32_t sid = client->sub_count + 1;
    client->subs = sim_grow(client->subs, &client->sub_cap, sid, sizeof(*client->subs));
    client->subs[client->sub_count++] =
        (struct subscription){ .pattern = pattern, .queue = queue, .born = w->epoch, .max = max };
    (void)snprintf(text, sizeof(text), "SUB %s %s %u\r\n", patterns[pattern],
                   queue == PLAIN ? "" : queues[queue], sid);
    say(client, text);
    seed_trace(&w->seed, "c%u: SUB %s %s %u", client->index, patterns[pattern],
               queue == PLAIN ? "" : queues[queue], sid);
    if (max > 0) {
        (void)snprintf(text, sizeof(text), "UNSUB %u %u\r\n", sid, max);
        say(client, text);
        ping(client);
        client->subs[sid - 1].max_ping = client->pings;
        if (queue != PLAIN) {
            w->left[client->account][queue] = true; /* it will, some time */
        }
    }
}

void client_set_bulk(struct client *client, uint32_t count)
{
    char text[64];
    for (uint32_t i = client->bulk; i < count; i++) {
        (void)snprintf(text, sizeof(text), "SUB bulk.%u %u\r\n", i, BULK_SID + i);
        say(client, text);
    }
    for (uint32_t i = count; i < client->bulk; i++) {
        (void)snprintf(text, sizeof(text), "UNSUB %u\r\n", BULK_SID + i);
        say(client, text);
    }
    client->bulk = count;
    seed_trace(&world_of(client)->seed, "c%u: %u subscriptions in bulk", client->index, count);
}

static void end_subscription(struct client *client, struct subscription *sub)
{
    struct world *w = world_of(client);
    if (!sub->ended && sub->queue != PLAIN) {
        w->left[client->account][sub->queue] = true;
    }
    sub->ended = true;
    w->totals->ended_subs++;
}

void client_unsubscribe(struct client *client, uint32_t index)
{
    struct subscription *sub = &client->subs[index];
    char text[64];
    if (sub->ended) {
        return;
    }
    (void)snprintf(text, sizeof(text), "UNSUB %u\r\n", index + 1);
    say(client, text);
    ping(client);
    end_subscription(client, sub);
    sub->ended_ping = client->pings;
    seed_trace(&world_of(client)->seed, "c%u: UNSUB %u", client->index, index + 1);
}

/* The body is the publication's number, filled up with blanks. */
void client_publish(struct client *client, uint32_t subject, uint32_t len)
{
    struct world *w = world_of(client);
    char text[64];
    uint8_t *body = malloc(len + 2);
    w->pubs = sim_grow(w->pubs, &w->pub_cap, w->pub_count + 1, sizeof(*w->pubs));
    w->pubs[w->pub_count] =
        (struct publication){ .publisher = client->index, .subject = subject, .len = len };
    if (body == NULL) {
        abort();
    }
    memset(body, ' ', len);
    (void)snprintf(text, sizeof(text), "%09u", w->pub_count);
    memcpy(body, text, 9);
    memcpy(body + len, "\r\n", 2);
    (void)snprintf(text, sizeof(text), "PUB %s %u\r\n", subjects[subject], len);
    say(client, text);
    rb_sim_peer_send(client->peer, rb_slice_of(body, len + 2));
    free(body);
    seed_trace(&w->seed, "c%u: publishes %u on %s", client->index, w->pub_count, subjects[subject]);
    w->pub_count++;
    w->totals->published++;
}

/** The connection ends, whoever ended it. */
static void end_client(struct client *client, bool reset)
{
    struct world *w = world_of(client);
    for (uint32_t i = 0; i < client->sub_count; i++) {
        end_subscription(client, &client->subs[i]);
    }
    client->ended = w->epoch;
    rb_sim_peer_close(client->peer, reset);
    client->peer = NULL;
    seed_trace(&w->seed, "c%u has ended", client->index);
}

void client_close(struct client *client, bool reset)
{
    end_client(client, reset);
}

/* ---- hearing ---- */

bool subscription_has_got(const struct world *w, const struct subscription *sub, uint32_t number)
{
    uint32_t at = number - w->epoch_pub;
    return at < sub->got_cap && sub->got[at];
}

static void check_message(struct client *client, uint32_t sid, struct rb_slice subject,
                          uint32_t number, uint32_t len)
{
    struct world *w = world_of(client);
    if (sid == 0 || sid > client->sub_count || number >= w->pub_count) {
        seed_fail(&w->seed, "c%u: message %u for subscription %u", client->index, number, sid);
        return;
    }
    struct subscription *sub = &client->subs[sid - 1];
    struct publication *pub = &w->pubs[number];
    uint32_t *last = &sub->last[pub->publisher];
    if (!rb_slice_equal(subject, rb_slice_text(subjects[pub->subject])) || pub->len != len ||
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

/** Returns how many bytes the message has; 0: not all of them are there. */
static size_t hear_message(struct client *client, const char *line, size_t line_len, size_t left)
{
    char subject[64];
    uint32_t sid, len, number;
    if (sscanf(line, "MSG %63s %" SCNu32 " %" SCNu32, subject, &sid, &len) != 3) {
        seed_fail(&world_of(client)->seed, "c%u heard %.80s", client->index, line);
        return 0;
    }
    if (left < line_len + len + 2) {
        return 0;
    }
    if (len < 9 || sscanf(line + line_len, "%9" SCNu32, &number) != 1) {
        seed_fail(&world_of(client)->seed, "c%u: a message of %u bytes", client->index, len);
        return 0;
    }
    seed_trace(&world_of(client)->seed, "c%u.%u gets %u", client->index, sid, number);
    seed_stir(&world_of(client)->seed, world_of(client)->now_ns ^ number ^ (uint64_t)sid << 32);
    check_message(client, sid, rb_slice_text(subject), number, len);
    return line_len + len + 2;
}

/** One line and what belongs to it, up to a NUL. Returns its length; 0: there is none. */
static size_t hear(struct client *client, const char *input, size_t left)
{
    struct world *w = world_of(client);
    const char *end = memchr(input, '\n', left);
    if (end == NULL) {
        return 0;
    }
    size_t len = (size_t)(end + 1 - input);
    if (strncmp(input, "MSG ", 4) == 0) {
        return hear_message(client, input, len, left);
    }
    if (strncmp(input, "PONG", 4) == 0) {
        client->pongs++;
    } else if (strncmp(input, "PING", 4) == 0) {
        say(client, "PONG\r\n");
    } else if (strncmp(input, "INFO ", 5) != 0 && is_served(w, client)) {
        seed_fail(&w->seed, "c%u heard %.*s", client->index, (int)len, input);
    }
    return len;
}

bool client_read(struct client *client)
{
    struct world *w = world_of(client);
    if (client->peer == NULL) {
        return false;
    }
    if (client->in_len + READ_BYTES + 1 > client->in_cap) {
        client->in_cap = 2 * (client->in_len + READ_BYTES + 1);
        client->in = realloc(client->in, client->in_cap);
        if (client->in == NULL) {
            abort();
        }
    }
    size_t len = rb_sim_peer_recv(client->peer, client->in + client->in_len, READ_BYTES);
    client->in_len += len;
    client->in[client->in_len] = '\0';
    size_t at = 0, used;
    while (!w->seed.failed &&
           (used = hear(client, (const char *)client->in + at, client->in_len - at)) > 0) {
        at += used;
    }
    memmove(client->in, client->in + at, client->in_len - at);
    client->in_len -= at;
    if (len == 0 && rb_sim_peer_ended(client->peer)) {
        if (is_served(w, client)) {
            seed_fail(&w->seed, "c%u was disconnected", client->index);
        }
        end_client(client, false);
        return true;
    }
    return len > 0;
}

void clients_free(struct world *w)
{
    for (uint32_t i = 0; i < w->client_count; i++) {
        struct client *client = &w->clients[i];
        for (uint32_t j = 0; j < client->sub_count; j++) {
            free(client->subs[j].got);
        }
        free(client->subs);
        free(client->in);
    }
    free(w->pubs);
}
