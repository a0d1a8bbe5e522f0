/* test_js_migrate.c - a stream moves between the shards of a simulated server while it serves. */
#include <stdlib.h>

#include "base/number.h"
#include "client.h"
#include "hosts.h"
#include "js/home/home.h"
#include "js/lifecycle/lifecycle.h"
#include "server/jetstream/jetstream.h"
#include "sim/drivers/disk.h"
#include "stream_moves.h"
#include "test.h"

#define TICK_NS (MS / 20)
#define WRITE_NS MS /* at most, of each operation of the disk */

/* One client is on each shard. */
enum { ADMIN, WRITER, READER, LISTENER, CLIENTS };
enum { PUSH_SID = 1, COPY_SID };

struct world {
    struct seed seed;
    char failure[256], answer[4096];
    uint64_t now_ns;
    struct sim_hosts hosts;
    struct node nodes[3];
    struct sim_client clients[CLIENTS];
    uint64_t window, sent, acked,
        delivered;                 /* message n has the body n, and must get that sequence */
    uint64_t acked_ns, longest_ns; /* between two PubAcks */
};

static void hear(struct sim_client *client, const struct sim_op *op)
{
    struct world *const w = client->owner;
    if (op->kind != SIM_OP_MSG || op->sid == COPY_SID) {
        return;
    }
    if (op->sid == PUSH_SID) {
        assert_int_equal(strtoull(op->body, NULL, 10), ++w->delivered);
    } else if (client->index == WRITER) {
        assert_int_equal(sim_number_after(op->body, "\"seq\":"), ++w->acked);
        w->longest_ns = rb_max(w->longest_ns, w->now_ns - w->acked_ns);
        w->acked_ns = w->now_ns;
    } else {
        (void)snprintf(w->answer, sizeof(w->answer), ">%s", op->headers);
    }
}

static bool clients_turn(struct world *w)
{
    bool heard = false;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        heard |= sim_client_read(&w->clients[i], SIM_READ_BYTES);
    }
    if (w->sent < w->acked + w->window) { /* one a turn, so that each step of a move meets some */
        for (uint64_t count = 1 + w->window / 1000; count > 0; count--) {
            sim_client_request(&w->clients[WRITER], "s", "p", "",
                               SIM_TEXT("%llu", (unsigned long long)++w->sent));
        }
        return true;
    }
    return heard;
}

static void configure(struct world *w, struct node *node, char config[CONFIG_BYTES])
{
    (void)snprintf(config, CONFIG_BYTES, "server_name: n%u\njetstream {}\n", node->index);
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

#define RUN_UNTIL(w, condition)                                                                    \
    for (const uint64_t end_ns = (w)->now_ns + 60 * SECOND; !(condition); run(w, TICK_NS)) {       \
        assert_true((w)->now_ns < end_ns);                                                         \
    }

static void tell(struct world *w, const char *subject, const char *headers, const char *body)
{
    w->answer[0] = '\0';
    sim_client_request(&w->clients[ADMIN], subject, "a", headers, body);
}

static void expect(struct world *w, const char *text)
{
    RUN_UNTIL(w, w->answer[0] != '\0');
    if (strstr(w->answer, text) == NULL) {
        fail_msg("%s lacks %s", w->answer, text);
    }
}

static void ask(struct world *w, const char *subject, const char *body, const char *text)
{
    tell(w, subject, "", body);
    expect(w, text);
}

static void connect_all(struct world *w)
{
    RUN_UNTIL(w, w->nodes[0].listens);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        w->clients[i] =
            (struct sim_client){ .seed = &w->seed, .index = i, .hear = hear, .owner = w };
        assert_true(sim_client_dial(&w->clients[i], w->hosts.net, 0, CLIENT_PORT));
        sim_client_log_in(&w->clients[i], "any", true);
    }
}

static void close_all(struct world *w)
{
    w->window = 0;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        sim_client_close(&w->clients[i], true);
    }
}

static struct world *begin(uint32_t server_count, const char *storage)
{
    const struct rb_sim_net_options net = {
        .seed = 1, .delay_max_ns = MS / 10, .window_bytes = 1 << 17, .recv_bytes_max = 32768
    };
    struct world *const w = calloc(1, sizeof(*w));
    assert_non_null(w);
    w->hosts = (struct sim_hosts){ .world = w,
                                   .seed = &w->seed,
                                   .disk_delay_ns = WRITE_NS,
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
        w->nodes[i].shard_count = SHARDS_MAX;
        w->nodes[i].whole_slices = true;
    }
    run(w, 5 * SECOND);
    connect_all(w);
    ask(w, "$JS.API.STREAM.CREATE.S",
        SIM_TEXT("{\"name\":\"S\",\"subjects\":[\"s\"],\"storage\":\"%s\",\"num_replicas\":%u,"
                 "\"allow_atomic\":true}",
                 storage, server_count),
        "\"created\"");
    run(w, 6 * SECOND);
    return w;
}

static void end(struct world *w)
{
    close_all(w);
    sim_hosts_end(&w->hosts);
    assert_string_equal(w->failure, "");
    rb_sim_net_destroy(w->hosts.net);
    free(w);
}

static struct rb_js_stream *stream_of(const struct node *node)
{
    struct rb_js_stream *found = NULL;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        RB_JS_EACH_STREAM (stream, rb_jetstream_part_js(node->parts[i], 0)) {
            assert_true(stream->account->hidden || found == NULL);
            found = stream->account->hidden ? found : stream;
        }
    }
    assert_non_null(found);
    return found;
}

static uint32_t home_of(const struct node *node)
{
    return stream_of(node)->account->js->options.home;
}

static uint32_t next_home(const struct node *node)
{
    return (home_of(node) + 1) % SHARDS_MAX;
}

static uint32_t begin_move(struct node *node)
{
    assert_true(rb_js_stream_move(stream_of(node), next_home(node), RB_MOVE_BUSY));
    node->turn_ns = 0;
    return next_home(node);
}

static void move(struct world *w, struct node *node)
{
    const uint32_t target = begin_move(node);
    RUN_UNTIL(w, !node_streams_move(node));
    assert_int_equal(home_of(node), target);
}

static void begin_writing(struct world *w, uint64_t window)
{
    w->window = window;
    run(w, 10 * MS);
    w->longest_ns = 0;
}

static void end_writing(struct world *w)
{
    w->window = 0;
    RUN_UNTIL(w, w->acked == w->sent);
}

/* A consumer that no log knows of. */
static void watch(struct world *w)
{
    w->delivered = 0;
    sim_client_subscribe(&w->clients[READER], "push", "", PUSH_SID);
    ask(w, "$JS.API.CONSUMER.CREATE.S",
        "{\"stream_name\":\"S\",\"config\":{\"deliver_subject\":\"push\",\"ack_policy\":\"none\","
        "\"mem_storage\":true}}",
        "\"created\"");
}

static void move_under_load(uint32_t server_count, const char *storage)
{
    struct world *const w = begin(server_count, storage);
    const uint64_t term = rb_js_group_status(&stream_of(w->nodes)->group).term;
    watch(w);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        sim_client_subscribe(&w->clients[i], "s", "", COPY_SID);
    }
    begin_writing(w, 999);
    for (uint32_t i = 0; i < 12; i++) {
        move(w, &w->nodes[i % server_count]);
    }
    end_writing(w);
    RUN_UNTIL(w, w->delivered == w->sent);
    assert_in_range(w->longest_ns, 1, 50 * MS);
    assert_int_equal(rb_js_group_status(&stream_of(w->nodes)->group).term, term);
    end(w);
}

TEST(each_message_is_stored_and_delivered_once_and_in_order)
{
    move_under_load(1, "file");
    move_under_load(1, "memory");
}

TEST(leader_and_followers_move_without_an_election)
{
    move_under_load(3, "file");
}

TEST(all_replicas_may_move_at_once)
{
    struct world *const w = begin(3, "file");
    begin_writing(w, 10);
    for (uint32_t round = 0; round < 4; round++) {
        const uint32_t targets[] = { begin_move(w->nodes), begin_move(w->nodes + 1),
                                     begin_move(w->nodes + 2) };
        run(w, 100 * MS);
        for (uint32_t i = 0; i < 3; i++) {
            assert_int_equal(home_of(w->nodes + i), targets[i]);
        }
    }
    end_writing(w);
    assert_in_range(w->longest_ns, 1, 50 * MS);
    end(w);
}

TEST(a_flooded_stream_with_100000_messages_pauses_briefly)
{
    struct world *const w = begin(1, "file");
    begin_writing(w, 30000);
    RUN_UNTIL(w, w->acked >= 100000);
    w->longest_ns = 0;
    move(w, w->nodes);
    end_writing(w);
    assert_in_range(w->longest_ns, 1, 50 * MS);
    end(w);
}

TEST(a_request_about_another_stream_does_not_overtake)
{
    struct world *const w = begin(1, "file");
    const struct rb_js_homes *const homes = stream_of(w->nodes)->account->js->homes;
    (void)begin_move(w->nodes);
    RUN_UNTIL(w, homes->pause_count > 0);
    tell(w, "$JS.API.STREAM.UPDATE.S", "", "{\"name\":\"S\",\"subjects\":[\"other\"]}");
    tell(w, "$JS.API.STREAM.CREATE.T", "", "{\"name\":\"T\",\"subjects\":[\"s\"]}");
    run(w, SECOND);
    ask(w, "s", "", "\"stream\":\"T\"");
    end(w);
}

TEST(a_pull_and_a_batch_go_on_in_the_new_home)
{
    struct world *const w = begin(1, "file");
    ask(w, "$JS.API.CONSUMER.CREATE.S.C",
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\"}}", "\"created\"");
    sim_client_subscribe(&w->clients[READER], "pull", "", PUSH_SID);
    sim_client_publish(&w->clients[READER], "$JS.API.CONSUMER.MSG.NEXT.S.C", "pull", 0, RB_S("2"));
    tell(w, "s", "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 1\r\n", "1");
    run(w, 10 * MS);
    move(w, w->nodes);
    tell(w, "s", "Nats-Batch-Id: b\r\nNats-Batch-Sequence: 2\r\nNats-Batch-Commit: 1\r\n", "2");
    expect(w, "\"count\":2");
    RUN_UNTIL(w, w->delivered == 2);
    end(w);
}

TEST(a_request_at_any_step_sees_the_publish_before_it)
{
    struct world *const w = begin(1, "file");
    for (uint32_t ticks = 0; ticks < 200; ticks++) {
        const uint32_t target = begin_move(w->nodes);
        run(w, ticks * TICK_NS);
        sim_client_publish(&w->clients[ADMIN], "s", "", 0, RB_S("x"));
        const uint64_t asked_ns = w->now_ns;
        ask(w, ticks % 3 == 0 ? "$JS.API.STREAM.LIST" : "$JS.API.STREAM.INFO.S", "",
            SIM_TEXT("\"last_seq\":%u,", ticks + 1));
        assert_in_range(w->now_ns - asked_ns, 1, 50 * MS);
        RUN_UNTIL(w, !node_streams_move(w->nodes));
        assert_int_equal(home_of(w->nodes), target);
    }
    end(w);
}

static void restart(struct world *w, enum sim_fault how)
{
    close_all(w);
    sim_host_take_down(&w->hosts, 0, how);
    w->nodes[0].start_ns = 0;
    connect_all(w);
    ask(w, "$JS.API.STREAM.INFO.S", "", "\"messages\"");
    const uint64_t stored = sim_number_after(w->answer, "\"messages\":");
    assert_in_range(stored, w->acked, w->sent);
    w->sent = w->acked = stored;
}

TEST(no_end_of_the_server_during_a_move_loses_a_message)
{
    const enum sim_fault ends[] = { FAULT_POWER_LOSS, FAULT_KILL, FAULT_POWER_LOSS, FAULT_STOP };
    struct world *const w = begin(1, "file");
    for (uint32_t round = 0, late_count = 0; late_count < 12; round++) {
        begin_writing(w, 2);
        const struct rb_js_stream *const stream = stream_of(w->nodes);
        (void)begin_move(w->nodes);
        RUN_UNTIL(w, stream->paused);
        run(w, 3 * TICK_NS * round);
        late_count += !node_streams_move(w->nodes);
        restart(w, ends[round % 4]);
    }
    watch(w);
    RUN_UNTIL(w, w->delivered == w->sent);
    end(w);
}

/* Only at the pause, since the log renames files too. */
static void try_move(struct world *w, enum rb_err rename_err)
{
    const struct rb_js_stream *const stream = stream_of(w->nodes);
    struct rb_disk *const disk = w->nodes->disks[home_of(w->nodes)];
    run(w, SECOND);
    (void)begin_move(w->nodes);
    RUN_UNTIL(w, stream->paused);
    if (rename_err != RB_OK) {
        rb_sim_disk_fail_next(disk, RB_DISK_RENAME, rename_err);
    }
    RUN_UNTIL(w, !node_streams_move(w->nodes));
}

static void expect_given_up(struct world *w, enum rb_err rename_err, uint64_t pause_ns)
{
    const uint32_t source = home_of(w->nodes);
    begin_writing(w, 1);
    try_move(w, rename_err);
    end_writing(w);
    assert_int_equal(home_of(w->nodes), source);
    assert_in_range(w->longest_ns, 1, pause_ns);
    assert_false(rb_js_stream_can_move(stream_of(w->nodes)));
    assert_int_equal(
        rb_counter_get(&rb_shard_stats(w->nodes->shards[source])->moves[RB_MOVE_STREAM].given_up),
        1);
}

TEST(a_stream_stays_if_its_directory_cannot_be_renamed)
{
    struct world *const w = begin(1, "file");
    expect_given_up(w, RB_ERR_DENIED, 50 * MS);
    restart(w, FAULT_POWER_LOSS);
    end(w);
}

TEST(a_stream_stays_if_the_other_log_takes_too_long)
{
    struct world *const w = begin(1, "file");
    struct rb_disk *const disk = w->nodes->disks[next_home(w->nodes)];
    rb_sim_disk_hold(disk, true);
    expect_given_up(w, RB_OK, 600 * MS);
    rb_sim_disk_hold(disk, false);
    run(w, 31 * SECOND);
    move(w, w->nodes);
    restart(w, FAULT_POWER_LOSS);
    end(w);
}

TEST(a_stream_does_not_pause_while_a_third_shard_hangs)
{
    struct world *const w = begin(1, "file");
    const struct rb_js_stream *const stream = stream_of(w->nodes);
    sim_host_stall(&w->hosts, 0, (home_of(w->nodes) + 2) % SHARDS_MAX, SECOND);
    const uint32_t target = begin_move(w->nodes);
    run(w, SECOND / 2);
    assert_false(stream->paused);
    run(w, SECOND);
    assert_int_equal(home_of(w->nodes), target);
    end(w);
}

/* A follower keeps a record for some seconds, in case it is elected and has to answer. */
TEST(a_follower_that_has_just_changed_moves_later_and_delays_no_list)
{
    struct world *const w = begin(3, "file");
    struct node *const follower = &w->nodes[rb_js_stream_leads(stream_of(w->nodes))];
    ask(w, "$JS.API.STREAM.UPDATE.S",
        "{\"name\":\"S\",\"subjects\":[\"s\",\"t\"],\"num_replicas\":3}", "\"created\"");
    const uint32_t target = begin_move(follower);
    run(w, 100 * MS);
    const uint64_t asked_ns = w->now_ns;
    ask(w, "$JS.API.STREAM.LIST", "", "\"total\":1");
    assert_in_range(w->now_ns - asked_ns, 0, 20 * MS);
    RUN_UNTIL(w, !node_streams_move(follower));
    assert_int_equal(home_of(follower), target);
    end(w);
}

TEST(after_a_rename_in_doubt_the_next_start_finds_the_stream)
{
    struct world *const w = begin(1, "file");
    ask(w, "s", "1", "\"seq\":1");
    w->sent = w->acked = 1;
    try_move(w, RB_ERR_IO);
    assert_int_equal(stream_of(w->nodes)->phase, RB_JS_STREAM_OFFLINE);
    assert_non_null(strstr(stream_of(w->nodes)->why, "start the server again"));
    restart(w, FAULT_POWER_LOSS);
    end(w);
}

static bool some_file_has(const struct node *node, const char *text)
{
    for (uint32_t home = 0; home < SHARDS_MAX; home++) {
        const char *name;
        for (uint32_t i = 0; (name = rb_sim_disk_name(node->disks[home], i)) != NULL; i++) {
            uint64_t size;
            const uint8_t *const bytes = rb_sim_disk_bytes(node->disks[home], name, &size);
            if (bytes != NULL && memmem(bytes, size, text, strlen(text)) != NULL) {
                return true;
            }
        }
    }
    return false;
}

TEST(each_erasure_reaches_the_logs_of_former_homes)
{
    struct world *const w = begin(1, "file");
    for (uint32_t seq = 1; seq <= 2; seq++) {
        ask(w, "s", "confidential", "\"seq\"");
        move(w, w->nodes);
        assert_true(some_file_has(w->nodes, "confidential"));
        ask(w, "$JS.API.STREAM.MSG.DELETE.S", SIM_TEXT("{\"seq\":%u}", seq), "\"success\"");
        run(w, 30 * SECOND);
        assert_false(some_file_has(w->nodes, "confidential"));
    }
    end(w);
}
