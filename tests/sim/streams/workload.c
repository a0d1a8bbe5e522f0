/* workload.c - publishes messages until they are acknowledged, and consumes them; asks whichever home leads.
 *
 * 1. A message has one sequence, however often it was sent.
 * 2. A delivery whose ack was confirmed never comes again, unless a leader sends it that has not heard yet
 *    of a later term.
 * 3. A delivery leaves when it is committed, so no two have the same count, whoever leads. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "homes.h"

#define PATIENCE_NS (400 * MS)
#define CONSUMER                                                                                   \
    "{\"stream_name\":\"" STREAM "\",\"config\":{\"durable_name\":\"c\",\"ack_policy\":"           \
    "\"explicit\",\"ack_wait\":500000000,\"filter_subject\":\"s.*\"}}"

static struct home *some_leader(struct world *world)
{
    struct home *leaders[HOMES_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < world->home_count; i++) {
        struct home *home = &world->homes[i];
        if (home_leads(home) && !home->server->closing &&
            world->all.now_ns >= home->server->paused_until) {
            leaders[count++] = home;
        }
    }
    return count == 0 ? NULL : leaders[seed_below(&world->seed, count)];
}

static void publish(struct world *world, uint32_t key)
{
    struct home *home = some_leader(world);
    char subject[32], reply[32], id[64];
    world->sent_ns[key] = world->all.now_ns;
    if (home == NULL) {
        return;
    }
    (void)snprintf(subject, sizeof(subject), "s.%u", key);
    (void)snprintf(reply, sizeof(reply), "in.p.%u", key);
    (void)snprintf(id, sizeof(id), "Nats-Msg-Id: %u\r\n", key);
    sim_js_request(home->server, subject, reply, id, "body");
}

static void publish_some(struct world *world)
{
    for (uint32_t i = 0; i < world->open_count; i++) {
        uint32_t key = world->open[i];
        if (world->seqs[key] != 0) {
            world->open[i--] = world->open[--world->open_count];
        } else if (world->sent_ns[key] + PATIENCE_NS < world->all.now_ns) {
            world->totals->sent_again++;
            publish(world, key);
        }
    }
    if (!world->ends && world->open_count < OPEN_MAX && world->key_count + 1 < KEYS_MAX &&
        seed_chance(&world->seed, world->busy)) {
        uint32_t key = ++world->key_count;
        world->open[world->open_count++] = key;
        publish(world, key);
    }
}

static void ask(struct world *world, const char *subject, const char *reply, const char *body)
{
    struct home *home = some_leader(world);
    if (home != NULL) {
        sim_js_request(home->server, subject, reply, NULL, body);
    }
}

/* What only a leader may do: in.n is asked of one that follows, in.x of any, since nobody may remove one
 * of several replicas. */
static void ask_in_vain(struct world *world)
{
    struct home *home = &world->homes[seed_below(&world->seed, world->home_count)];
    if (!home->server->serves || !home->server->up || home->server->closing ||
        home->stream == NULL) {
        return;
    }
    server_wake(home->server);
    if (home->stream->replicated && seed_chance(&world->seed, 300)) {
        js_rig_publish(home->rig, "$JS.API.STREAM.DELETE." STREAM, "in.x", NULL, "");
    } else if (!home_leads(home)) {
        js_rig_publish(home->rig, "$JS.API.STREAM.PURGE." STREAM, "in.n", NULL, "{\"seq\":1}");
    }
}

/* Schedules would go on for ever. */
static void make_noise(struct world *world)
{
    struct home *home = some_leader(world);
    struct rb_msgstore_state state = { 0 };
    if (home != NULL) {
        erase_some(home);
    }
    if (home == NULL || !world->noisy || world->silent) {
        return;
    }
    rb_msgstore_state(home->stream->store, &state);
    if (world->ends && seed_chance(&world->seed, 10)) {
        ask(world, "$JS.API.STREAM.PURGE." STREAM, "in.q", "{\"filter\":\"n.*\"}");
    } else if (!world->ends && state.last_seq + 4096 < SEQS_MAX) {
        noise_make(home);
    }
}

void client_turn(struct world *world)
{
    char reply[32];
    publish_some(world);
    if (seed_chance(&world->seed, world->busy) || world->ends) {
        make_noise(world);
    }
    if (seed_chance(&world->seed, 5)) {
        ask_in_vain(world);
    }
    if (!world->consumer_made) {
        if (world->consumer_asked_ns + PATIENCE_NS < world->all.now_ns) {
            world->consumer_asked_ns = world->all.now_ns;
            ask(world, "$JS.API.CONSUMER.CREATE." STREAM ".c.s.*", "in.c", CONSUMER);
        }
    } else if (seed_chance(&world->seed, 50)) {
        (void)snprintf(reply, sizeof(reply), "in.d.%u", ++world->inbox);
        ask(world, "$JS.API.CONSUMER.MSG.NEXT." STREAM ".c", reply,
            "{\"batch\":20,\"expires\":100000000}");
    }
}

/* ---------------------------------------------------------------- what comes back */

static void take_answer(struct home *home, const struct js_rig_message *message)
{
    struct world *world = home->world;
    uint32_t key = (uint32_t)strtoul(message->to + 5, NULL, 10);
    uint64_t seq = sim_number_after(message->body, "\"seq\":");
    if (seq == 0 || strstr(message->body, "\"error\"") != NULL) {
        seed_trace(&world->seed, "home %u refuses %u: %.120s", home->number, key, message->body);
        return; /* it is sent again later */
    }
    if (seq >= SEQS_MAX || (world->seqs[key] != 0 && world->seqs[key] != seq) ||
        (world->keys[seq] != 0 && world->keys[seq] != key)) {
        seed_fail(&world->seed,
                  "home %u acknowledges message %u as %llu, which was message %u, or as another "
                  "sequence than %llu",
                  home->number, key, (unsigned long long)seq,
                  seq >= SEQS_MAX ? 0 : world->keys[seq], (unsigned long long)world->seqs[key]);
        return;
    }
    world->totals->messages += world->seqs[key] == 0;
    world->seqs[key] = seq;
    world->keys[seq] = key;
}

/* $JS.ACK.S.c.<deliveries>.<sequence>... */
static void take_delivery(struct home *home, const struct js_rig_message *message)
{
    struct world *world = home->world;
    char *end, reply[32];
    uint64_t count = strtoull(message->reply + strlen("$JS.ACK." STREAM ".c."), &end, 10);
    uint64_t seq = strtoull(end + 1, NULL, 10);
    if (seq == 0 || seq >= SEQS_MAX) {
        seed_fail(&world->seed, "home %u delivers sequence %llu", home->number,
                  (unsigned long long)seq);
        return;
    }
    world->totals->deliveries++;
    world->totals->redeliveries += count > 1;
    world->heard[seq] = true;
    uint32_t bit = count <= 32 ? 1u << (count - 1) : 0;
    if ((world->counts[seq] & bit) != 0 && !world->decides) { /* else it may be alone */
        seed_fail(&world->seed, "home %u repeats delivery %llu of message %llu", home->number,
                  (unsigned long long)count, (unsigned long long)seq);
    }
    world->counts[seq] |= bit;
    if (world->confirmed[seq] != 0 && home->lead_term >= world->confirmed[seq]) {
        seed_fail(&world->seed,
                  "home %u delivers message %llu in term %llu, although its ack was confirmed in "
                  "term %llu",
                  home->number, (unsigned long long)seq, (unsigned long long)home->lead_term,
                  (unsigned long long)world->confirmed[seq]);
    }
    if (seed_chance(&world->seed, 950)) {
        (void)snprintf(reply, sizeof(reply), "in.a.%llu", (unsigned long long)seq);
        ask(world, message->reply, reply, "+ACK");
    }
}

static void take(void *ctx, const struct js_rig_message *message)
{
    struct home *home = ctx;
    struct world *world = home->world;
    if (strncmp(message->reply, "$JS.ACK." STREAM ".c.", 11) == 0) {
        take_delivery(home, message);
    } else if (strncmp(message->to, "in.p.", 5) == 0) {
        take_answer(home, message);
    } else if (strncmp(message->to, "in.a.", 5) == 0 && message->len == 0) {
        uint64_t *confirmed = &world->confirmed[strtoull(message->to + 5, NULL, 10)];
        *confirmed = *confirmed == 0 ? home->lead_term : *confirmed;
        world->totals->acks++;
    } else if (strcmp(message->to, "in.x") == 0 || strcmp(message->to, "in.n") == 0) {
        world->totals->refusals++;
        if (strstr(message->body, "10009") == NULL &&
            (!world->decides || strstr(message->body, "10059") == NULL) && /* it is just removed */
            (message->to[3] == 'x' || !home_leads(home))) {
            seed_fail(&world->seed, "home %u does what only a leader may do: %.120s", home->number,
                      message->body);
        }
    } else if (strcmp(message->to, "in.c") == 0) {
        world->consumer_made |= strstr(message->body, "\"created\"") != NULL;
        seed_trace(&world->seed, "the consumer: %.120s", message->body);
    } else if (strcmp(message->to, "in.q") == 0) {
        world->silent |= strstr(message->body, "\"success\":true") != NULL;
    } else if (!erase_hear(home, message)) {
        noise_hear(home, message);
    }
}

/* Answers may bring further messages at once; those are heard after the home's next turn. */
void client_hear(struct home *home)
{
    sim_js_hear(&home->world->seed, home->rig, take, home);
}
