/* test_js_turns.c - one account floods the API of simulated servers, and another one still gets its turn. */
#include <stdlib.h>

#include "client.h"
#include "hosts.h"
#include "js/home/home.h"
#include "js/stream/stream.h"
#include "server/jetstream/jetstream.h"
#include "test.h"

#define TICK_NS (MS / 4)
#define RUN_UNTIL(w, condition)                                                                    \
    for (const uint64_t end_ns = (w)->now_ns + 120 * SECOND; !(condition); run(w, TICK_NS)) {      \
        assert_true((w)->now_ns < end_ns);                                                         \
    }

enum { FLOOD, STRANGER, CLIENTS };

struct world {
    struct seed seed;
    char failure[256];
    uint64_t now_ns;
    struct sim_hosts hosts;
    struct node nodes[3];
    struct sim_client clients[CLIENTS];
    uint32_t asked[CLIENTS], answered[CLIENTS];
};

/* The tag of a request is the least number of messages that its answer may show. */
static void hear(struct sim_client *client, const struct sim_op *op)
{
    struct world *const w = client->owner;
    if (op->kind != SIM_OP_MSG) {
        return;
    }
    if (op->is_status || strstr(op->body, "\"error\"") != NULL) {
        fail_msg("%s", op->headers);
    }
    const uint64_t least = strtoull(strrchr(op->subject, '.') + 1, NULL, 10);
    assert_true(least == 0 || sim_number_after(op->body, "\"messages\":") >= least);
    w->answered[client->index]++;
}

static bool clients_turn(struct world *w)
{
    const bool heard = sim_client_read(&w->clients[FLOOD], 16 * SIM_READ_BYTES);
    return sim_client_read(&w->clients[STRANGER], SIM_READ_BYTES) || heard;
}

static void configure(struct world *w, struct node *node, char config[CONFIG_BYTES])
{
    (void)snprintf(config, CONFIG_BYTES,
                   "server_name: n%u\njetstream {}\nbalance_shards: false\naccounts {\n"
                   "A { jetstream: enabled, users: [{ user: a, password: secret }] }\n"
                   "B { jetstream: enabled, users: [{ user: b, password: secret }] } }\n",
                   node->index);
    if (w->hosts.count > 1) {
        SIM_APPEND(config, "cluster { name: sim, port: %u, routes ", ROUTE_PORT);
        sim_append_urls(config, 0, w->hosts.count, "", ROUTE_PORT);
        SIM_APPEND(config, " }\n");
    }
}

static void run(struct world *w, uint64_t ns)
{
    sim_hosts_run(&w->hosts, ns);
    assert_string_equal(w->failure, "");
}

static void ask(struct world *w, uint32_t client, const char *path, const char *body)
{
    w->asked[client]++;
    sim_client_request(&w->clients[client], SIM_TEXT("$JS.API.%s", path), "0", "", body);
}

static void create(struct world *w, uint32_t client, const char *name, const char *subject)
{
    ask(w, client, SIM_TEXT("STREAM.CREATE.%s", name),
        SIM_TEXT("{\"name\":\"%s\",\"subjects\":[\"%s\"],\"num_replicas\":%u}", name, subject,
                 w->hosts.count));
}

static void create_many(struct world *w, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        create(w, FLOOD, SIM_TEXT("T%u", i), SIM_TEXT("t.%u", i));
    }
}

static void await(struct world *w, uint32_t client)
{
    RUN_UNTIL(w, w->answered[client] == w->asked[client]);
}

/* Each account has a stream S. */
static struct world *begin(uint32_t server_count, uint32_t shard_count, uint64_t disk_delay_ns)
{
    const struct rb_sim_net_options net = {
        .seed = 1, .delay_max_ns = MS / 10, .window_bytes = 1 << 20, .recv_bytes_max = 32768
    };
    struct world *const w = calloc(1, sizeof(*w));
    assert_non_null(w);
    w->hosts = (struct sim_hosts){ .world = w,
                                   .seed = &w->seed,
                                   .disk_delay_ns = disk_delay_ns,
                                   .now_ns = &w->now_ns,
                                   .turn_ns = TICK_NS,
                                   .leaps = true,
                                   .configure = configure,
                                   .clients_turn = clients_turn };
    assert_int_equal(rb_sim_net_create(&net, &w->hosts.net), RB_OK);
    w->now_ns = rb_sim_net_now(w->hosts.net);
    seed_begin(&w->seed, 1, getenv("RB_TRACE") != NULL, w->failure, &w->now_ns);
    for (uint32_t i = 0; i < server_count; i++) {
        sim_hosts_add(&w->hosts, &w->nodes[i]);
        sim_hosts_make_disks(&w->hosts, w->nodes[i].disks, NULL);
        w->nodes[i].shard_count = shard_count;
        w->nodes[i].whole_slices = true;
    }
    run(w, 5 * SECOND);
    RUN_UNTIL(w, w->nodes[0].listens);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        w->clients[i] =
            (struct sim_client){ .seed = &w->seed, .index = i, .hear = hear, .owner = w };
        assert_true(sim_client_dial(&w->clients[i], w->hosts.net, 0, CLIENT_PORT));
        sim_client_log_in(&w->clients[i], i == FLOOD ? "a" : "b", true);
        create(w, i, "S", "s.>");
        await(w, i);
    }
    return w;
}

/* The flood, too, gets all its answers. */
static void end(struct world *w)
{
    await(w, FLOOD);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        sim_client_close(&w->clients[i], true);
    }
    sim_hosts_end(&w->hosts);
    assert_string_equal(w->failure, "");
    rb_sim_net_destroy(w->hosts.net);
    free(w);
}

/* The answers that the flood gets while the stranger waits for its own. */
static uint32_t count_overtakers(struct world *w)
{
    const uint32_t before = w->answered[FLOOD];
    await(w, STRANGER);
    return w->answered[FLOOD] - before;
}

static struct rb_js *first_home(const struct world *w, uint32_t shard)
{
    return rb_jetstream_part_js(w->nodes[0].parts[shard], 0);
}

/* The flood gathers at the barrier while the disk hangs, and may then run all at once. */
TEST(a_request_passes_the_queue_of_another_account)
{
    struct world *const w = begin(1, 1, MS);
    sim_host_hang_disks(&w->hosts, 0, true);
    sim_client_publish(&w->clients[FLOOD], "s.a", "", 0, RB_S("x"));
    for (uint32_t i = 0; i < 5000; i++) {
        ask(w, FLOOD, "STREAM.INFO.S", "");
    }
    run(w, SECOND);
    sim_host_hang_disks(&w->hosts, 0, false);
    RUN_UNTIL(w, w->answered[FLOOD] > 1);
    ask(w, STRANGER, "STREAM.INFO.S", "");
    assert_in_range(count_overtakers(w), 0, 1000);
    end(w);
}

TEST(answers_in_slices_take_turns_by_account)
{
    struct world *const w = begin(1, 1, MS);
    for (uint32_t i = 0; i < 2 * 3000; i++) {
        sim_client_publish(&w->clients[i % 2], SIM_TEXT("s.%u", i), "", 0, RB_S("x"));
    }
    run(w, SECOND);
    for (uint32_t i = 0; i < 150; i++) {
        ask(w, FLOOD, "STREAM.INFO.S", "{\"subjects_filter\":\">\"}");
    }
    run(w, 2 * MS);
    ask(w, STRANGER, "STREAM.INFO.S", "{\"subjects_filter\":\">\"}");
    assert_in_range(count_overtakers(w), 0, 30);
    end(w);
}

static void create_beside_creations(uint32_t server_count, uint32_t shard_count)
{
    struct world *const w = begin(server_count, shard_count, 5 * MS);
    create_many(w, 400);
    run(w, 10 * MS);
    create(w, STRANGER, "T", "t");
    assert_in_range(count_overtakers(w), 0, 100);
    end(w);
}

TEST(a_creation_passes_a_flood_of_them)
{
    create_beside_creations(1, 1);
}

TEST(the_homes_of_a_server_share_the_window)
{
    create_beside_creations(1, SHARDS_MAX);
}

TEST(a_creation_passes_a_flood_of_them_in_a_cluster)
{
    create_beside_creations(3, 2);
}

/* The update waits for its slot for over four seconds, and then for the creation of its stream. */
TEST(a_long_queue_causes_no_errors_in_a_cluster)
{
    struct world *const w = begin(3, 1, 100 * MS);
    for (uint32_t i = 0; i < 1000; i++) {
        ask(w, FLOOD, SIM_TEXT("STREAM.CREATE.T%u", i),
            SIM_TEXT("{\"name\":\"T%u\",\"storage\":\"memory\"}", i));
    }
    ask(w, FLOOD, "STREAM.UPDATE.T999",
        "{\"name\":\"T999\",\"storage\":\"memory\",\"max_msgs\":1}");
    run(w, 5 * SECOND);
    assert_true(w->answered[FLOOD] < 900);
    end(w);
}

/* Each new stream needs the subject of the one that is deleted before it, which has another home. */
TEST(a_long_queue_keeps_its_order_across_homes)
{
    struct world *const w = begin(1, SHARDS_MAX, 40 * MS);
    create_many(w, 400);
    await(w, FLOOD);
    const uint64_t begun_ns = w->now_ns;
    for (uint32_t i = 0; i < 400; i++) {
        create(w, FLOOD, SIM_TEXT("V%u", i), SIM_TEXT("v.%u", i));
        ask(w, FLOOD, SIM_TEXT("STREAM.DELETE.T%u", i), "");
        create(w, FLOOD, SIM_TEXT("U%u", i), SIM_TEXT("t.%u", i));
    }
    await(w, FLOOD);
    assert_true(w->now_ns > begun_ns + 3 * SECOND);
    end(w);
}

static uint64_t count_numbers(const struct world *w)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        count += first_home(w, i)->streams->last_number;
    }
    return count;
}

/* Each fence draws a number. */
TEST(lists_share_fences)
{
    struct world *const w = begin(1, SHARDS_MAX, MS);
    create_many(w, SHARDS_MAX);
    await(w, FLOOD);
    const uint64_t before = count_numbers(w);
    for (uint32_t i = 0; i < 1000; i++) {
        ask(w, FLOOD, "STREAM.NAMES", "");
    }
    await(w, FLOOD);
    assert_in_range(count_numbers(w) - before, 1, 250);
    end(w);
}

/* The earlier fences still wait for the disk when the next message comes, and end before that is stored. */
TEST(lists_that_share_a_fence_see_earlier_publishes)
{
    struct world *const w = begin(1, SHARDS_MAX, 40 * MS);
    create_many(w, SHARDS_MAX);
    for (uint32_t i = 0; i < 40 * SHARDS_MAX; i++) {
        const char *const subject = SIM_TEXT("t.%u", i / 40);
        if (i % 40 == 0) {
            await(w, FLOOD);
        }
        sim_client_publish(&w->clients[FLOOD], subject, "", 0, RB_S("x"));
        w->asked[FLOOD]++;
        sim_client_request(&w->clients[FLOOD], "$JS.API.STREAM.LIST", SIM_TEXT("%u", i % 40 + 1),
                           "", SIM_TEXT("{\"subject\":\"%s\"}", subject));
        run(w, 2 * MS);
    }
    end(w);
}

TEST(a_flood_is_held_at_its_socket)
{
    struct world *const w = begin(1, 1, MS);
    const uint64_t begun_ns = w->now_ns;
    for (uint32_t i = 0; i < 15000; i++) {
        ask(w, FLOOD, "INFO", "");
    }
    RUN_UNTIL(w, w->answered[FLOOD] > 1000);
    ask(w, STRANGER, "INFO", "");
    assert_in_range(count_overtakers(w), 0, 500);
    await(w, FLOOD);
    assert_in_range(w->now_ns - begun_ns, 200 * MS, 400 * MS); /* 50,000 a second */
    end(w);
}

/* The home of one account at least is not on its client's shard, so no gate closes within the turn. */
TEST(a_turn_reads_few_requests_of_an_account)
{
    struct world *const w = begin(1, SHARDS_MAX, MS);
    uint64_t read[SHARDS_MAX], turns[SHARDS_MAX];
    for (uint32_t client = 0; client < CLIENTS; client++) {
        w->clients[client].corked = true;
        for (uint32_t i = 0; i < 2000; i++) {
            ask(w, client, "INFO", "");
        }
        sim_client_flush(&w->clients[client]);
        while (w->answered[client] < w->asked[client]) {
            for (uint32_t i = 0; i < SHARDS_MAX; i++) {
                read[i] = rb_counter_get(&first_home(w, i)->core->stats.in_msgs);
                turns[i] = first_home(w, i)->core->turn;
            }
            run(w, TICK_NS);
            for (uint32_t i = 0; i < SHARDS_MAX; i++) {
                const struct rb_core *const core = first_home(w, i)->core;
                assert_in_range(rb_counter_get(&core->stats.in_msgs) - read[i], 0,
                                130 * (core->turn - turns[i]));
            }
        }
    }
    end(w);
}

static void take_nothing(struct rb_js *js, struct rb_js_call *call)
{
}

TEST(calls_of_one_account_leave_room_for_another)
{
    static const uint8_t body[1 << 20];
    struct world *const w = begin(1, 2, MS);
    struct rb_js_call call = { .take = take_nothing,
                               .to = 1,
                               .account_name = RB_S("A"),
                               .body = rb_slice_of(body, sizeof(body)) };
    for (uint32_t i = 0; rb_js_call_send_through(first_home(w, 0), &call, 0); i++) {
        assert_true(i < 64);
    }
    call.account_name = RB_S("B");
    assert_true(rb_js_call_send_through(first_home(w, 0), &call, 0));
    assert_false(rb_js_call_send_through(first_home(w, 0), &call, 0));
    run(w, SECOND);
    assert_true(rb_js_call_send_through(first_home(w, 0), &call, 0));
    end(w);
}
