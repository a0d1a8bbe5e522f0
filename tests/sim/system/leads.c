/* leads.c - leaders even out by themselves (src/js/meta/balance.c), while clients of all servers publish.
 *
 * 1. Each publish is stored once. Behind a hub, where a client could notice a move, none is made.
 * 2. A lead stays if a person has placed it, or if no other server has its stream's tag.
 * 3. A server gives a few leads away in a second, and hardly more than needed. None swings under a steady or pulsing load.
 */
#include <stdio.h>

#include "base/number.h"
#include "js/meta/meta.h"
#include "js/stream/stream.h"
#include "uploads.h"

#define SHARE 5u /* streams for each server */
#define HOT_COUNT 3u
#define BURST 100u /* messages of a hot stream, four times a second */
enum { PLACED, TAGGED };

struct lead_run {
    struct world *w;
    uint32_t count;
    uint64_t sent[SHARE * SERVERS_MAX];
};

static struct rb_js_stream *replica_of(struct world *w, uint32_t server, uint32_t stream)
{
    char name[16];
    (void)snprintf(name, sizeof(name), "L%u", stream);
    return uploads_replica(w, server, name);
}

/* A bit for each stream. */
static uint32_t led_by(const struct lead_run *run, uint32_t server)
{
    uint32_t streams = 0;
    for (uint32_t i = 0; i < run->count; i++) {
        streams |= (uint32_t)rb_js_stream_leads(replica_of(run->w, server, i)) << i;
    }
    return streams;
}

static uint64_t moves_of(struct world *w, uint32_t server)
{
    const struct rb_js_shared *const shared = replica_of(w, server, 0)->account->js->shared;
    return shared->lead_moves[RB_JS_LEAD_COUNT] + shared->lead_moves[RB_JS_LEAD_LOAD];
}

static void set_tags(struct world *w, uint32_t server, const char *tags)
{
    rb_js_feed_set_tags(replica_of(w, server, 0)->account->js->options.feed, tags);
}

static void send_some(struct lead_run *run, uint32_t stream, uint32_t count)
{
    struct world *const w = run->w;
    struct sim_client *const client = &w->servers[seed_below(&w->seed, w->server_count)].client;
    for (uint32_t i = 0; i < count; i++) {
        sim_client_say(client, "PUB l.%u 1\r\nx\r\n", stream);
    }
    run->sent[stream] += count;
}

/* Returns the moves. `hot`: a bit for each stream. */
static uint64_t live_for(struct lead_run *run, uint32_t seconds, uint32_t hot)
{
    struct world *const w = run->w;
    uint64_t moves = 0;
    for (uint32_t quarter = 0; quarter < 4 * seconds && !w->seed.failed; quarter++) {
        uint64_t before[SERVERS_MAX] = { 0 };
        for (uint32_t i = 0; i < w->server_count; i++) {
            before[i] = moves_of(w, i);
        }
        for (uint32_t i = 0; i < run->count; i++) {
            send_some(run, i,
                      (hot >> i & 1) != 0 ? BURST : replica_of(w, 0, i)->lead.giver != NULL);
            sim_hosts_run(&w->hosts, SECOND / 4 / run->count);
        }
        for (uint32_t i = 0; i < w->server_count; i++) {
            moves += moves_of(w, i) - before[i];
            if (moves_of(w, i) > before[i] + 3) {
                seed_fail(&w->seed, "n%u gives too many leads away at once", i);
            }
        }
    }
    return moves;
}

static void expect_moves(struct lead_run *run, const char *when, uint64_t moves, uint64_t most)
{
    seed_trace(&run->w->seed, "%llu leads move %s", (unsigned long long)moves, when);
    if (moves > most) {
        seed_fail(&run->w->seed, "%llu leads move %s", (unsigned long long)moves, when);
    }
}

static void expect_even(struct lead_run *run, uint32_t hot, uint64_t gap)
{
    uint64_t least = UINT64_MAX, most = 0;
    for (uint32_t i = 0; i < run->w->server_count; i++) {
        const uint64_t count = (uint64_t)__builtin_popcount(led_by(run, i));
        least = rb_min(least, count);
        most = count > most ? count : most;
        if (__builtin_popcount(led_by(run, i) & hot) > 1) {
            seed_fail(&run->w->seed, "n%u leads several hot streams", i);
        }
    }
    if (most > least + gap) {
        seed_fail(&run->w->seed, "servers lead %u to %u streams", (uint32_t)least, (uint32_t)most);
    }
    if ((~led_by(run, 0) & (1u << PLACED | 1u << TAGGED)) != 0) {
        seed_fail(&run->w->seed, "the placed or the tagged lead has moved");
    }
}

/* Lets the servers from `first` on give all their leads away, as a rolling restart does. */
static void drain(struct world *w, uint32_t first)
{
    for (uint32_t round = 0; round < 2; round++) {
        for (uint32_t i = first; i < w->server_count; i++) {
            uploads_set_lame_duck(&w->servers[i], round == 0);
        }
        sim_hosts_run(&w->hosts, 3 * SECOND);
    }
}

static void crowd(struct lead_run *run)
{
    struct world *const w = run->w;
    for (uint32_t i = 0; i < run->count; i++) {
        char request[32];
        (void)snprintf(request, sizeof(request), "STREAM.CREATE.L%u", i);
        uploads_ask(
            w, 0, request,
            "{\"name\":\"L%u\",\"subjects\":[\"l.%u\"],\"max_msgs\":100,\"num_replicas\":%u%s}", i,
            i, w->server_count, i == TAGGED ? ",\"placement\":{\"tags\":[\"t\"]}" : "");
        sim_hosts_run(&w->hosts, i == PLACED ? 2 * SECOND : 0);
        for (uint32_t k = 0; i == PLACED && k < w->server_count; k++) {
            set_tags(w, k, "t");
        }
        sim_hosts_run(&w->hosts, i == PLACED ? 2 * SECOND : 0);
    }
    sim_hosts_run(&w->hosts, 3 * SECOND);
    for (uint32_t i = 1; i < w->server_count; i++) {
        set_tags(w, i, "");
    }
    drain(w, 1);
    for (uint32_t to = 2; to-- > 0;) {
        uploads_ask(w, 0, "STREAM.LEADER.STEPDOWN.L0", "{\"placement\":{\"preferred\":\"n%u\"}}",
                    to);
        sim_hosts_run(&w->hosts, SECOND);
    }
}

static void even_out(struct lead_run *run)
{
    expect_moves(run, "from one server", live_for(run, 25, 0), run->count - SHARE);
    expect_even(run, 0, 1);
    drain(run->w, run->w->server_count - 1);
    expect_moves(run, "to one server", live_for(run, 25, 0), SHARE + 3);
    expect_even(run, 0, 2);
    expect_moves(run, "in an even cluster", live_for(run, 15, 0), 0);

    uint32_t hot = led_by(run, 1);
    while (__builtin_popcount(hot) > (int)HOT_COUNT) {
        hot &= hot - 1;
    }
    expect_moves(run, "for their load", live_for(run, 35, hot), 2ull * HOT_COUNT);
    expect_even(run, hot, 2);
    uint64_t moves = live_for(run, 10, hot);
    for (uint32_t rest = hot; rest != 0; rest &= rest - 1) {
        moves += live_for(run, 15, rest & -rest);
    }
    expect_moves(run, "under a steady or pulsing load", moves, 0);
}

void leads_scenario(struct world *w)
{
    struct lead_run run = { .w = w, .count = SHARE * w->server_count };
    crowd(&run);
    if (w->edge.link == EDGE_HUB) {
        expect_moves(&run, "behind a hub", live_for(&run, 25, 0), 0);
    } else {
        even_out(&run);
    }
    sim_hosts_run(&w->hosts, SECOND);
    for (uint32_t i = 0; i < run.count && !w->seed.failed; i++) {
        struct rb_msgstore_state state;
        rb_msgstore_state(replica_of(w, 0, i)->store, &state);
        if (state.last_seq != run.sent[i]) {
            seed_fail(&w->seed, "L%u has %u of %u messages", i, (uint32_t)state.last_seq,
                      (uint32_t)run.sent[i]);
        }
    }
}
