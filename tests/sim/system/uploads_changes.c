/* uploads_changes.c - the changes of leader that uploads go through (uploads.h). Each has listeners on some servers,
 * which draw messages to both leaders, and often some links that are late. */
#include <stdlib.h>

#include "js/stream/stream.h"
#include "ringbus/check.h"
#include "sim/drivers/disk.h"
#include "uploads.h"

#define CHANGE_COUNT 6u
#define ACK_WAIT_NS (3 * SECOND)
#define WHOLE_NS (40 * SECOND)

enum change {
    STEP_DOWN,
    LAME_DUCK,
    STOP,
    SCALE,
    PLANNED_COUNT,
    SILENT_DISK = PLANNED_COUNT,
    KILL,
    POWER_LOSS,
    PAUSE,
    INTERRUPTED, /* a step-down, and a fault in its middle */
    KIND_COUNT
};

static uint32_t leader_of(const struct world *w)
{
    for (uint32_t i = 0; i < w->server_count; i++) {
        const struct rb_js_stream *stream = check_replica(w, i, UPLOADS_STREAM);
        if (stream != NULL && rb_js_stream_leads(stream)) {
            return i;
        }
    }
    return NO_SERVER;
}

struct rb_js_stream *uploads_replica(struct world *w, uint32_t server, const char *name)
{
    for (uint32_t ms = 0; check_replica(w, server, name) == NULL; ms++) {
        rb_assert(ms < 5000);
        sim_hosts_run(&w->hosts, MS);
    }
    return check_replica(w, server, name);
}

/* The leader may be between two shards. */
static uint32_t await_leader(struct world *w)
{
    for (uint32_t ms = 0; leader_of(w) == NO_SERVER; ms++) {
        rb_assert(ms < 5000);
        sim_hosts_run(&w->hosts, MS);
    }
    return leader_of(w);
}

static uint32_t host_beside(struct world *w, uint32_t leader)
{
    return (leader + 1 + seed_below(&w->seed, w->server_count)) % (w->server_count + 1);
}

static void configure(struct world *w, const char *request, uint32_t replicas)
{
    uploads_ask(w, 0, request,
                "{\"name\":\"" UPLOADS_STREAM "\",\"subjects\":[\"u.*\",\"b.*\"],"
                "\"max_msg_size\":256,\"num_replicas\":%u}",
                replicas);
}

/* About `count` messages in `ms`, from the clients of all servers and of the edge. */
static void upload(struct world *w, uint32_t ms, uint32_t count)
{
    for (uint32_t i = 0; i < ms && !w->seed.failed; i++) {
        const uint32_t host = seed_below(&w->seed, w->server_count + 1);
        if (seed_below(&w->seed, ms) < count && w->servers[host].client.peer != NULL) {
            uploads_send(w, host);
        }
        uploads_repeat(w);
        sim_hosts_run(&w->hosts, MS);
    }
}

static const char *unfinished(struct world *w)
{
    uint32_t replicas = 0;
    for (uint32_t i = 0; i < w->server_count; i++) {
        const struct rb_js_stream *stream = check_replica(w, i, UPLOADS_STREAM);
        struct rb_msgstore_state state = { 0 };
        if (stream != NULL && stream->phase == RB_JS_STREAM_SERVING &&
            rb_js_group_status(&stream->group).voter) {
            rb_msgstore_state(stream->store, &state);
        }
        replicas +=
            state.messages == w->uploads->stored_count + (uint64_t)LISTED_KEYS * LISTED_VALUES;
    }
    return leader_of(w) == NO_SERVER  ? "the uploads have no leader"
           : replicas != 3            ? "the worker has not got what three replicas have"
           : w->uploads->listing.runs ? "a listing does not end"
                                      : check_unhealthy(w);
}

/* Over late links a scale-down may outlast the tries to scale up again. */
static void scale_up_if_left_short(struct world *w)
{
    const uint32_t leader = leader_of(w);
    if (leader != NO_SERVER &&
        check_replica(w, leader, UPLOADS_STREAM)->config->num_replicas == 1) {
        configure(w, "STREAM.UPDATE." UPLOADS_STREAM, 3);
    }
}

/* Also waits for the deliveries that a lost ack would repeat. */
static void settle(struct world *w)
{
    const uint64_t begin_ns = w->now_ns;
    faults_heal(w);
    for (uint64_t whole_ns = begin_ns;
         w->now_ns < whole_ns + ACK_WAIT_NS + SECOND && !w->seed.failed;) {
        uploads_repeat(w);
        if (w->now_ns > begin_ns + 5 * SECOND) {
            scale_up_if_left_short(w);
        }
        sim_hosts_run(&w->hosts, 50 * MS);
        const char *why = unfinished(w);
        whole_ns = why == NULL ? whole_ns : w->now_ns;
        if (whole_ns > begin_ns + WHOLE_NS) {
            seed_fail(&w->seed, "after a change of leader %s", why);
        }
    }
}

void uploads_set_lame_duck(struct server *server, bool lame_duck)
{
    for (uint32_t i = 0; i < server->node.shard_count; i++) {
        rb_shard_core(server->node.shards[i])->lame_duck = lame_duck;
    }
    server->node.turn_ns = 0;
}

/* Hits the leader, its heir or another server, at any stage of their succession. */
static void interrupt(struct world *w, uint32_t leader)
{
    for (uint32_t ms = 0; ms < 1000 && !uploads_replica(w, leader, UPLOADS_STREAM)->consumers.rests;
         ms++) {
        upload(w, 1, ms < 50);
    }
    const uint32_t ms = seed_below(&w->seed, 60);
    upload(w, ms, ms);
    const uint32_t hit = seed_below(&w->seed, w->server_count);
    const uint32_t other = (hit + 1 + seed_below(&w->seed, w->server_count - 1)) % w->server_count;
    if (seed_chance(&w->seed, 250)) {
        rb_sim_net_break(w->hosts.net, hit, other);
    } else if (seed_chance(&w->seed, 330)) {
        sim_link_set(&w->hosts, hit, other, (struct rb_sim_link){ .cut = true });
    } else {
        sim_host_fault(&w->hosts, hit,
                       SEED_PICK(&w->seed, FAULT_KILL, FAULT_POWER_LOSS, FAULT_PAUSE), 2400 * MS);
    }
}

static void bring_about(struct world *w, enum change change, uint32_t leader)
{
    struct server *server = &w->servers[leader];
    if (change == STEP_DOWN) { /* the next may meet any stage of the one before */
        for (uint32_t left = SEED_PICK(&w->seed, 1, 1, 3); left > 0; left--) {
            uploads_ask(w, leader, "STREAM.LEADER.STEPDOWN." UPLOADS_STREAM, "{}");
            const uint32_t ms = seed_below(&w->seed, 80);
            upload(w, ms, ms);
        }
    } else if (change == INTERRUPTED) {
        uploads_ask(w, leader, "STREAM.LEADER.STEPDOWN." UPLOADS_STREAM, "{}");
        interrupt(w, leader);
    } else if (change == LAME_DUCK) {
        uploads_set_lame_duck(server, true);
    } else if (change == SCALE) {
        configure(w, "STREAM.UPDATE." UPLOADS_STREAM, 1);
    } else if (change == SILENT_DISK) {
        sim_host_hang_disks(&w->hosts, leader, true);
        upload(w, 950, 50);
    } else if (change == PAUSE) {
        sim_host_fault(&w->hosts, leader, FAULT_PAUSE, 2400 * MS);
    } else {
        sim_host_fault(&w->hosts, server->node.index,
                       change == STOP   ? FAULT_STOP
                       : change == KILL ? FAULT_KILL
                                        : FAULT_POWER_LOSS,
                       2 * SECOND);
    }
    upload(w, 400, 400);
    for (uint32_t i = 0; i < 4; i++) {
        if (change == SCALE) { /* refused until it has one replica */
            configure(w, "STREAM.UPDATE." UPLOADS_STREAM, 3);
        }
        upload(w, 600, 75);
    }
    if (change == SILENT_DISK) {
        sim_host_hang_disks(&w->hosts, leader, false);
    } else if (change == LAME_DUCK) {
        uploads_set_lame_duck(server, false);
    }
}

/* Rule 3. `excused`: a bit for each host. */
static void check_answers(struct world *w, uint32_t excused)
{
    for (uint32_t number = w->uploads->first_chunk; number < w->ledger.entry_count; number++) {
        const struct chunk *const chunk = &w->uploads->chunks[number];
        if ((excused >> chunk->host & 1) == 0 &&
            (chunk->repeat_count > 0 || !w->ledger.entries[number].acknowledged)) {
            seed_fail(&w->seed, "message %u of n%u gets %s during a planned change", number,
                      chunk->host, chunk->answered ? "an error" : "no answer");
        }
    }
}

static void change_leader(struct world *w)
{
    struct uploads *u = w->uploads;
    const enum change change = seed_chance(&w->seed, 300)   ? STEP_DOWN
                               : seed_chance(&w->seed, 200) ? INTERRUPTED
                                                            : seed_below(&w->seed, KIND_COUNT);
    const uint32_t leader = await_leader(w), hosts = w->server_count + 1;
    const bool lags = seed_chance(&w->seed, 500);
    seed_trace(&w->seed, "the leader n%u of the uploads has change %d", leader, change);
    /* A server that stops does not wait for what is late. */
    u->planned = change < PLANNED_COUNT && !(change == STOP && lags);
    u->upload_count += hosts;
    u->first_chunk = w->ledger.entry_count;
    sim_client_unsubscribe(&w->servers[u->worker_host].client, SID_WORKER, 0);
    do { /* a server that stops may take the edge's link along */
        u->worker_host = host_beside(w, leader);
    } while (change == STOP && u->worker_host == w->server_count);
    sim_client_say(&w->servers[u->worker_host].client, "SUB work %u\r\n", SID_WORKER);
    for (uint32_t from = 0; from < hosts; from++) {
        sim_client_say(&w->servers[from].client, "%s %u\r\n",
                       seed_chance(&w->seed, 400) ? "SUB u.*" : "UNSUB", SID_LISTENER);
        for (uint32_t to = 0; to < hosts; to++) {
            if (lags && from != to && seed_chance(&w->seed, 250)) {
                sim_link_set(&w->hosts, from, to,
                             (struct rb_sim_link){ .delay_ns = seed_below(&w->seed, 120) * MS });
            }
        }
    }
    if (lags && seed_chance(&w->seed, 500)) { /* the next leader's deliveries may overtake */
        sim_link_set(&w->hosts, leader, u->worker_host,
                     (struct rb_sim_link){ .delay_ns = 200 * MS });
    }
    sim_hosts_run(&w->hosts, 500 * MS);
    if (u->planned) {
        listing_begin(w, u->worker_host);
    }
    sim_hosts_run(&w->hosts, 600 * MS);
    upload(w, 150, 150);
    bring_about(w, change, leader);
    if (change == INTERRUPTED) { /* the worker may have lost its server */
        sim_hosts_run(&w->hosts, 2 * SECOND);
        sim_client_say(&w->servers[u->worker_host].client, "SUB work %u\r\n", SID_WORKER);
    }
    settle(w);
    if (change <= STOP && !lags) {
        const uint32_t edge = 1u << w->server_count;
        check_answers(w, change == STOP             ? edge | 1u << leader
                         : w->edge.link == EDGE_HUB ? edge
                                                    : 0);
    }
    if (seed_chance(&w->seed, 300)) { /* the next change meets a leader that is not new */
        sim_hosts_run(&w->hosts, 30 * SECOND);
    }
}

/* A listener draws messages to the next leader, which gets them long after the former one has stored them. */
static void change_with_late_link(struct world *w)
{
    struct uploads *u = w->uploads;
    const uint32_t leader = await_leader(w);
    uint32_t next;
    do {
        next = seed_below(&w->seed, w->server_count);
    } while (next == leader || check_replica(w, next, UPLOADS_STREAM) == NULL);
    uint32_t sender;
    do {
        sender = host_beside(w, leader);
    } while (sender == next);
    seed_trace(&w->seed, "the lead goes from n%u to n%u, and n%u is late", leader, next, sender);
    u->upload_count += w->server_count + 1;
    sim_client_say(&w->servers[u->worker_host].client, "SUB work %u\r\n", SID_WORKER);
    sim_client_say(&w->servers[next].client, "SUB u.* %u\r\n", SID_LISTENER);
    sim_hosts_run(&w->hosts, SECOND);
    const bool from_hub = w->edge.link == EDGE_HUB && sender == w->server_count;
    const uint64_t delay_ns = (from_hub ? 130 : 45) * SECOND;
    u->mapped = w->edge.link != EDGE_GATEWAY && seed_chance(&w->seed, 500);
    sim_link_set(&w->hosts, sender, next, (struct rb_sim_link){ .delay_ns = delay_ns });
    uploads_send(w, sender);
    sim_hosts_run(&w->hosts, 100 * MS);
    faults_heal(w);
    uploads_ask(w, leader, "STREAM.LEADER.STEPDOWN." UPLOADS_STREAM,
                "{\"placement\":{\"preferred\":\"%s\"}}", w->servers[next].name);
    sim_hosts_run(&w->hosts, delay_ns + 10 * SECOND);
    settle(w);
    u->first_chunk = w->ledger.entry_count;
    upload(w, 100, 50);
    settle(w);
    check_answers(w, 0);
    sim_hosts_run(&w->hosts, 20 * SECOND);
    if (!w->seed.failed &&
        check_replica(w, await_leader(w), UPLOADS_STREAM)->lead.handover != NULL) {
        seed_fail(&w->seed, "the leader stays in its queue group after all links have caught up");
    }
}

void uploads_scenario(struct world *w)
{
    if (w->seed.number / 100000 == 52) {
        leads_scenario(w);
        return;
    }
    w->uploads = calloc(1, sizeof(*w->uploads));
    rb_assert(w->uploads != NULL);
    w->uploads->target = ledger_target(w, UPLOADS_STREAM);
    w->uploads->first_chunk = w->ledger.entry_count;
    configure(w, "STREAM.CREATE." UPLOADS_STREAM, 3);
    sim_hosts_run(&w->hosts, 3 * SECOND);
    uploads_ask(
        w, 0, "CONSUMER.CREATE." UPLOADS_STREAM ".W",
        "{\"stream_name\":\"" UPLOADS_STREAM "\",\"config\":{\"durable_name\":\"W\","
        "\"deliver_subject\":\"work\",\"filter_subject\":\"u.*\",\"ack_policy\":\"explicit\","
        "\"ack_wait\":%llu}}",
        ACK_WAIT_NS);
    for (uint32_t i = 0; i < LISTED_KEYS * LISTED_VALUES; i++) {
        sim_client_say(&w->servers[0].client, "PUB b.%u 1\r\nv\r\n", i / LISTED_VALUES);
    }
    settle(w);
    for (uint32_t i = 0; i < CHANGE_COUNT && !w->seed.failed; i++) {
        if (seed_has_late_links(w->servers[0].node.seed_number)) {
            change_with_late_link(w);
        } else {
            change_leader(w);
        }
    }
    free(w->uploads);
    w->uploads = NULL;
}
