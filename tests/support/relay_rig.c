/* relay_rig.c - see relay_rig.h. */
#include "relay_rig.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/cluster.h"
#include "js/meta/meta.h"
#include "server/jetstream/jetstream.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define TURN_NS (MS / 5)
#define BATCH 32u /* requests under way */

static uint64_t earlier(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns < b_ns ? a_ns : b_ns;
}

static struct rb_js *home_of(const struct node *node, uint32_t shard)
{
    return node->parts[shard] == NULL ? NULL : rb_jetstream_part_js(node->parts[shard], 0);
}

/* ---- turns ---- */

/* As the shard does before it sleeps. */
static void set_due(struct world *w, struct node *node, uint32_t shard)
{
    struct rb_core *core = rb_shard_core(node->shards[shard]);
    struct rb_js *js = home_of(node, shard);
    const int64_t wait_ns = rb_wheel_wait_ns(&core->wheel, w->now_ns);
    uint64_t due_ns = wait_ns < 0 ? UINT64_MAX : w->now_ns + (uint64_t)wait_ns;
    due_ns = earlier(due_ns, rb_jetstream_part_due(node->parts[shard]));
    due_ns = earlier(due_ns, rb_sim_disk_due(node->disks[shard]));
    if (rb_effects_wait(&core->effects) || rb_chores_wait(&core->chores) ||
        !rb_list_empty(&core->stalled) || !rb_mail_sleep(&node->mail, shard)) {
        due_ns = 0;
    }
    w->due[node->index][shard].ns = due_ns;
    w->due[node->index][shard].replication_ns =
        js->peers == NULL ? UINT64_MAX : earlier(rb_js_peers_due(js->peers), rb_js_meta_due(js));
}

/* Returns the time of the server's next turn. One that starts or ends turns all shards. */
static uint64_t turn(struct world *w, struct node *node)
{
    uint64_t next_ns = UINT64_MAX;
    if (node->state == NODE_DOWN || w->now_ns < node->paused_until_ns) {
        return node->state == NODE_DOWN ? UINT64_MAX : node->paused_until_ns;
    }
    if (!node->listens) {
        return node_turn(node) ? w->now_ns : w->now_ns + MS;
    }
    for (uint32_t i = 0; i < node->shard_count; i++) {
        const bool woken = (node->woken_shards >> i & 1) != 0;
        if (w->now_ns < node->stalled_until_ns[i]) {
            next_ns = earlier(next_ns, node->stalled_until_ns[i]);
            continue;
        }
        if (rb_sim_transport_woken(node->transports[i]) || woken ||
            w->now_ns >= w->due[node->index][i].ns || rb_sim_transport_ready(node->transports[i])) {
            w->wake_count += woken || w->now_ns >= w->due[node->index][i].replication_ns;
            node->woken_shards &= ~(UINT64_C(1) << i);
            rb_mail_awake(&node->mail, i);
            (void)rb_shard_turn(node->shards[i], 0);
            set_due(w, node, i);
            next_ns = w->now_ns; /* it may have woken another one */
        }
        next_ns = earlier(next_ns, w->due[node->index][i].ns);
    }
    return next_ns;
}

void relay_rig_run(struct world *w, uint64_t ns)
{
    for (const uint64_t end_ns = w->now_ns + ns; w->now_ns < end_ns;) {
        uint64_t next_ns = end_ns;
        for (uint32_t i = 0; i < RELAY_RIG_SERVERS; i++) {
            next_ns = earlier(next_ns, turn(w, &w->nodes[i]));
        }
        assert_string_equal(w->failure, "");
        next_ns = earlier(next_ns, rb_sim_net_due(w->net));
        next_ns = next_ns > w->now_ns + TURN_NS ? next_ns : w->now_ns + TURN_NS;
        while (w->now_ns < next_ns) {
            w->now_ns = rb_sim_net_advance(w->net, next_ns - w->now_ns);
        }
    }
}

/* ---- begin and end ---- */

static uint64_t now_ns(void *ctx)
{
    return ((const struct world *)ctx)->now_ns;
}

static void start(struct world *w, struct node *node)
{
    char config[CONFIG_BYTES];
    for (uint32_t i = 0; i < node->shard_count; i++) {
        const struct rb_sim_disk_options options = { .seed = rb_env_random(&w->seed.draw),
                                                     .now_ns = now_ns,
                                                     .clock_ctx = w,
                                                     .delay_min_ns = MS / 10,
                                                     .delay_max_ns = MS };
        assert_int_equal(rb_sim_disk_create(&options, &node->disks[i]), RB_OK);
    }
    (void)snprintf(
        config, sizeof(config),
        "server_name: n%u\n"
        "jetstream { balance_leaders: false, max_memory_store: 1GB, max_file_store: 1GB }\n"
        "cluster { name: sim, port: 6222, pool_size: -1, routes [\"nats-route://10.0.0.1:6222\","
        " \"nats-route://10.0.0.2:6222\", \"nats-route://10.0.0.3:6222\"] }\n",
        node->index);
    assert_true(node_start(node, config));
}

static bool is_founded(const struct world *w)
{
    bool founded = true;
    for (uint32_t i = 0; i < RELAY_RIG_SERVERS; i++) {
        founded = founded && w->nodes[i].listens &&
                  rb_js_meta_status_of(home_of(&w->nodes[i], 0))->leader[0] != '\0';
    }
    return founded;
}

struct world *relay_rig_begin(const uint32_t shards[RELAY_RIG_SERVERS], uint32_t listen_shard)
{
    struct world *w = calloc(1, sizeof(*w));
    assert_non_null(w);
    seed_begin(&w->seed, 1, getenv("RB_TRACE") != NULL, w->failure, &w->now_ns);
    const struct rb_sim_net_options net = {
        .seed = 1, .delay_max_ns = MS / 5, .window_bytes = 256 * 1024, .recv_bytes_max = 65536
    };
    assert_int_equal(rb_sim_net_create(&net, &w->net), RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    for (uint32_t i = 0; i < RELAY_RIG_SERVERS; i++) {
        struct node *node = &w->nodes[i];
        node->seed = &w->seed;
        node->net = w->net;
        node->seed_number = 1;
        node->index = i;
        node->shard_count = shards[i];
        node->listen_shard = listen_shard;
        start(w, node);
    }
    for (uint32_t i = 0; i < 100 && !is_founded(w); i++) {
        relay_rig_run(w, 100 * MS);
    }
    assert_true(is_founded(w));
    assert_int_equal(rb_sim_peer_connect(w->net, 0, CLIENT_PORT, &w->client), RB_OK);
    rb_sim_peer_send(w->client,
                     RB_S("CONNECT {\"verbose\":false,\"headers\":true}\r\nSUB r 1\r\n"));
    relay_rig_run(w, SECOND);
    return w;
}

void relay_rig_end(struct world *w)
{
    rb_sim_peer_close(w->client, true);
    for (uint32_t i = 0; i < RELAY_RIG_SERVERS; i++) {
        memset(w->nodes[i].stalled_until_ns, 0, sizeof(w->nodes[i].stalled_until_ns));
        if (w->nodes[i].state != NODE_DOWN) {
            node_crash(&w->nodes[i], true);
        }
    }
    for (uint32_t i = 0; i < RELAY_RIG_SERVERS; i++) {
        for (uint32_t k = 0; k < 1000 && w->nodes[i].state != NODE_DOWN; k++) {
            relay_rig_run(w, 10 * MS);
        }
        assert_int_equal(w->nodes[i].state, NODE_DOWN);
        for (uint32_t k = 0; k < w->nodes[i].shard_count; k++) {
            rb_disk_destroy(w->nodes[i].disks[k]);
        }
    }
    rb_sim_net_destroy(w->net);
    free(w);
}

void relay_rig_cut(struct world *w, uint32_t server, bool cut)
{
    for (uint32_t i = 0; i < RELAY_RIG_SERVERS; i++) {
        if (i != server) {
            rb_sim_net_break(w->net, server, i);
            rb_sim_net_set_link(w->net, server, i, (struct rb_sim_link){ .cut = cut });
            rb_sim_net_set_link(w->net, i, server, (struct rb_sim_link){ .cut = cut });
        }
    }
}

/* ---- the client ---- */

static void ask(struct world *w, const char *subject, const char *body)
{
    char text[512];
    int len = snprintf(text, sizeof(text), "PUB %s r %zu\r\n%s\r\n", subject, strlen(body), body);
    rb_sim_peer_send(w->client, rb_slice_of(text, (size_t)len));
}

static void await(struct world *w, uint32_t count)
{
    static char text[BATCH * 4096];
    size_t len = 0;
    uint32_t found = 0;
    for (const uint64_t end_ns = w->now_ns + SECOND; found < count && w->now_ns < end_ns;) {
        relay_rig_run(w, TURN_NS);
        len += rb_sim_peer_recv(w->client, text + len, sizeof(text) - 1 - len);
        text[len] = '\0';
        found = 0;
        for (const char *at = text; (at = strstr(at, "MSG r 1 ")) != NULL; at++) {
            found++;
        }
    }
    rb_sim_peer_send(w->client, RB_S("PONG\r\n"));
    assert_null(strstr(text, "\"error\""));
    assert_int_equal(found, count);
}

void relay_rig_request(struct world *w, const char *subject, const char *body)
{
    ask(w, subject, body);
    await(w, 1);
}

void relay_rig_create(struct world *w, uint32_t count)
{
    while (count > 0) {
        const uint32_t batch = count < BATCH ? count : BATCH;
        for (uint32_t i = 0; i < batch; i++, w->stream_count++) {
            char subject[64], body[128];
            (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.CREATE.S%u", w->stream_count);
            (void)snprintf(body, sizeof(body),
                           "{\"name\":\"S%u\",\"subjects\":[\"s.%u\"],\"num_replicas\":3}",
                           w->stream_count, w->stream_count);
            ask(w, subject, body);
        }
        await(w, batch);
        count -= batch;
    }
}

/* ---- inside the servers ---- */

struct rb_js_stream *relay_rig_replica(struct world *w, uint32_t server, uint32_t number)
{
    const struct node *node = &w->nodes[server];
    char name[16];
    (void)snprintf(name, sizeof(name), "S%u", number);
    for (uint32_t i = 0; node->state != NODE_DOWN && i < node->shard_count; i++) {
        RB_LIST_EACH (struct rb_js_account, account, &home_of(node, i)->accounts.all, link) {
            struct rb_js_stream *stream = rb_js_stream_find(account, rb_slice_text(name));
            if (stream != NULL) {
                return stream;
            }
        }
    }
    return NULL;
}

uint32_t relay_rig_leads(struct world *w, uint32_t server)
{
    const struct node *node = &w->nodes[server];
    uint32_t count = 0;
    for (uint32_t i = 0; node->state != NODE_DOWN && i < node->shard_count; i++) {
        RB_LIST_EACH (struct rb_js_account, account, &home_of(node, i)->accounts.all, link) {
            RB_LIST_EACH (struct rb_js_stream, stream, &account->streams, link) {
                count += !account->hidden && rb_js_stream_leads(stream);
            }
        }
    }
    return count;
}

struct relay_counts relay_rig_counts(const struct world *w, uint32_t without)
{
    struct relay_counts counts = { 0 };
    struct rb_channel_report report;
    for (uint32_t i = 0; i < RELAY_RIG_SERVERS; i++) {
        for (uint32_t k = 0; i != without && k < w->nodes[i].shard_count; k++) {
            const struct rb_cluster *cluster = rb_shard_cluster(w->nodes[i].shards[k]);
            for (uint32_t at = 0; rb_replicator_report(&cluster->replicator, &at, &report);) {
                const bool counted = without == RELAY_RIG_SERVERS ||
                                     report.peer_name.ptr[1] != (uint8_t)('0' + without);
                counts.frames += counted ? report.stats.out_frames : 0;
                counts.links += report.connected;
            }
        }
    }
    return counts;
}
