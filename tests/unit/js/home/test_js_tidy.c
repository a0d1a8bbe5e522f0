/* test_js_tidy.c - a home's disk space follows its messages, and a home without streams has no timer. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/home/home.h"
#include "js/states.h"
#include "js/stream/stream.h"
#include "js_rig.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define SECOND_NS UINT64_C(1000000000)
#define ALLOWED_BYTES (UINT64_C(32) << 20) /* of a server, beside twice its messages */
#define MESSAGES 96u
#define BODY_BYTES 30000u

static int setup(void **state)
{
    struct js_rig *const rig = malloc(sizeof(*rig));
    js_rig_init(rig, 5);
    rig->wal_file_bytes = 1u << 20;
    rig->wal_file_bytes_min = 64u << 10;
    rig->wal_batch_bytes = 256u << 10;
    js_rig_open(rig);
    *state = rig;
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static uint64_t disk_bytes(struct js_rig *rig)
{
    uint64_t sum = 0, size;
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(rig->disk, i)) != NULL; i++) {
        sum += rb_sim_disk_bytes(rig->disk, name, &size) == NULL ? 0 : size;
    }
    return sum;
}

static uint64_t checkpoints(struct js_rig *rig)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(rig->js->store_home, &stats);
    return stats.checkpoints;
}

static struct rb_msgstore_state state_of(struct js_rig *rig)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(js_rig_stream(rig, "S")->store, &state);
    return state;
}

static void make(struct js_rig *rig, const char *name, const char *more)
{
    char json[256];
    snprintf(json, sizeof(json), "{\"name\":\"%s\",\"subjects\":[\"%s.*\"]%s}", name, name, more);
    js_rig_make(rig, json);
}

/* On four subjects in turn. */
static void fill(struct js_rig *rig, const char *name, uint32_t count, size_t body_bytes)
{
    static const uint8_t body[BODY_BYTES];
    char subject[32];
    for (uint32_t i = 0; i < count; i++) {
        snprintf(subject, sizeof(subject), "%s.%u", name, i % 4);
        js_rig_publish_bytes(rig, subject, NULL, 0, rb_slice_of(body, body_bytes));
    }
    js_rig_settle(rig);
}

/* A minute passes for this home as one of `shards`, with a message to S each second if it `trickles`. */
static void wait_a_minute(struct js_rig *rig, uint32_t shards, bool trickles)
{
    rig->js->homes->catalog.shard_count = rig->js->homes->options.shard_count = shards;
    for (uint32_t second = 0; second < 60; second++) {
        fill(rig, "S", trickles, 10);
        js_rig_advance(rig, SECOND_NS);
    }
    rig->js->homes->catalog.shard_count = rig->js->homes->options.shard_count = 1;
}

/* The space is free, and a power cut leaves what the stream had. */
static void expect_freed(struct js_rig *rig, uint32_t shards, bool trickles, uint64_t messages)
{
    assert_true(disk_bytes(rig) > MESSAGES * BODY_BYTES);
    wait_a_minute(rig, shards, trickles);
    const struct rb_msgstore_state before = state_of(rig);
    assert_int_equal(before.messages, messages);
    assert_in_range(disk_bytes(rig), 1, 2 * before.bytes + ALLOWED_BYTES / shards);
    js_rig_cut(rig, true);
    js_rig_open(rig);
    assert_int_equal(state_of(rig).messages, before.messages);
    assert_int_equal(state_of(rig).last_seq, before.last_seq);
    struct rb_message message;
    assert_true(messages == 0 ||
                js_rig_get(rig, js_rig_stream(rig, "S"), before.first_seq, &message) == RB_OK);
    assert_int_equal(rig->log_count, 0);
}

TEST(a_purge_frees_the_disk)
{
    struct js_rig *const rig = *state;
    make(rig, "S", "");
    fill(rig, "S", MESSAGES, BODY_BYTES);
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.S", NULL, "", "\"success\":true");
    expect_freed(rig, 64, true, 60);
}

TEST(expiry_frees_the_disk)
{
    struct js_rig *const rig = *state;
    make(rig, "S", ",\"max_age\":10000000000");
    fill(rig, "S", MESSAGES, BODY_BYTES);
    expect_freed(rig, 64, false, 0);
}

TEST(overwrites_free_the_disk)
{
    struct js_rig *const rig = *state;
    make(rig, "S", ",\"max_msgs_per_subject\":1");
    fill(rig, "S", MESSAGES, BODY_BYTES);
    expect_freed(rig, 64, true, 4);
}

static void limit_disk(struct js_rig *rig, uint64_t bytes)
{
    rb_sim_disk_set(rig->disk, &(struct rb_sim_disk_options){ .delay_min_ns = 10000,
                                                              .delay_max_ns = 100000,
                                                              .capacity_bytes = bytes });
    js_rig_advance(rig, 2 * SECOND_NS);
}

/* False: the stream has refused it. */
static bool put(struct js_rig *rig, const char *name, uint32_t key)
{
    static char body[BODY_BYTES];
    char subject[32];
    memset(body, 'v', sizeof(body) - 1);
    snprintf(subject, sizeof(subject), "%s.%u", name, key);
    const bool stored = strstr(js_rig_request(rig, subject, NULL, body), "error") == NULL;
    js_rig_forget(rig);
    return stored;
}

static bool put_soon(struct js_rig *rig, const char *name, uint32_t key)
{
    if (put(rig, name, key)) {
        return true;
    }
    js_rig_advance(rig, 3 * SECOND_NS);
    return put(rig, name, key);
}

/* No segment gets a third empty before the disk is full. */
TEST(overwrites_go_on_in_buckets_that_take_most_of_the_disk)
{
    struct js_rig *const rig = *state;
    const uint32_t keys = 500;
    make(rig, "S", ",\"max_msgs_per_subject\":1");
    make(rig, "T", ",\"max_msgs_per_subject\":1");
    limit_disk(rig, UINT64_C(48) << 20);
    for (uint32_t i = 0; i < 2 * keys; i++) {
        assert_true(put_soon(rig, i % 2 == 0 ? "S" : "T", i / 2));
    }
    for (uint32_t i = 0; i < 2 * keys; i++) {
        assert_true(put_soon(rig, i % 2 == 0 ? "S" : "T", i / 2 * 137 % keys));
    }
    assert_int_equal(state_of(rig).messages, keys);
}

static void purge_a_twentieth_of_a_full_disk(struct js_rig *rig, bool restarts)
{
    uint32_t count = 0;
    make(rig, "S", "");
    limit_disk(rig, UINT64_C(32) << 20);
    while (put_soon(rig, "S", count % 20)) {
        assert_true(++count < 2000);
    }
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.S", NULL, "{\"filter\":\"S.7\"}", "\"success\":true");
    if (restarts) {
        js_rig_cut(rig, true);
        js_rig_open(rig);
    }
    js_rig_advance(rig, 10 * SECOND_NS);
    for (uint32_t i = 0; i < count / 50; i++) {
        assert_true(put_soon(rig, "S", 0));
    }
}

TEST(a_scattered_purge_frees_a_full_disk)
{
    purge_a_twentieth_of_a_full_disk(*state, false);
}

TEST(a_start_on_a_full_disk_frees_what_was_purged)
{
    purge_a_twentieth_of_a_full_disk(*state, true);
}

/* Else a full disk would be written for ever. */
TEST(a_full_disk_without_removed_messages_comes_to_rest)
{
    struct js_rig *const rig = *state;
    make(rig, "S", "");
    limit_disk(rig, UINT64_C(16) << 20);
    for (uint32_t count = 0; put_soon(rig, "S", 0); count++) {
        assert_true(count < 1000);
    }
    js_rig_advance(rig, 20 * SECOND_NS);
    const uint64_t before = checkpoints(rig);
    js_rig_advance(rig, 20 * SECOND_NS);
    assert_int_equal(checkpoints(rig), before);
}

/* Half of the reserve is less than a segment there. */
TEST(a_large_disk_keeps_room_for_two_segments)
{
    struct js_rig *const rig = *state;
    make(rig, "S", "");
    limit_disk(rig, UINT64_C(100) << 30);
    assert_true(rig->js->space.free_bytes - rb_js_space_left(rig->js, RB_JS_URGENT) >= UINT64_C(64)
                                                                                           << 20);
}

static void acknowledge_all(struct js_rig *rig, const char *retention)
{
    make(rig, "S", retention);
    js_rig_expect(
        rig, "$JS.API.CONSUMER.CREATE.S.c", NULL,
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"c\",\"ack_policy\":\"explicit\"}}",
        "\"created\"");
    fill(rig, "S", MESSAGES, BODY_BYTES);
    for (uint32_t i = 0; i < MESSAGES; i++) {
        js_rig_publish(
            rig, js_rig_request_message(rig, "$JS.API.CONSUMER.MSG.NEXT.S.c", NULL, "")->reply,
            NULL, NULL, "");
        js_rig_forget(rig);
    }
    expect_freed(rig, 64, false, 0);
}

TEST(acks_of_a_work_queue_free_the_disk)
{
    acknowledge_all(*state, ",\"retention\":\"workqueue\"");
}

TEST(acks_of_an_interest_stream_free_the_disk)
{
    acknowledge_all(*state, ",\"retention\":\"interest\"");
}

TEST(many_streams_free_the_disk_once)
{
    struct js_rig *const rig = *state;
    char name[16];
    for (uint32_t i = 0; i < 40; i++) {
        snprintf(name, sizeof(name), i == 0 ? "S" : "S%u", i);
        make(rig, name, ",\"max_age\":10000000000");
        fill(rig, name, 4, BODY_BYTES);
    }
    expect_freed(rig, 8, false, 0);
    wait_a_minute(rig, 8, false);
    const uint64_t before = checkpoints(rig);
    wait_a_minute(rig, 8, false);
    assert_int_equal(checkpoints(rig), before);
}

TEST(ids_leave_the_checkpoints_with_their_window)
{
    struct js_rig *const rig = *state;
    char header[64];
    make(rig, "S", ",\"max_msgs\":1,\"duplicate_window\":90000000000");
    for (uint32_t i = 0; i < 5000; i++) {
        snprintf(header, sizeof(header), "Nats-Msg-Id: %040u\r\n", i);
        js_rig_publish(rig, "S.0", NULL, header, "x");
    }
    wait_a_minute(rig, 64, false);
    assert_true(disk_bytes(rig) > ALLOWED_BYTES / 64);
    wait_a_minute(rig, 64, false);
    assert_in_range(disk_bytes(rig), 1, ALLOWED_BYTES / 64);
}

TEST(a_trickle_within_the_slack_costs_no_checkpoint)
{
    struct js_rig *const rig = *state;
    make(rig, "S", ",\"max_msgs_per_subject\":1");
    wait_a_minute(rig, 2, true);
    assert_int_equal(checkpoints(rig), 0);
}

TEST(a_home_without_streams_has_no_timer)
{
    struct js_rig *const rig = *state;
    js_rig_advance(rig, 20 * SECOND_NS);
    assert_int_equal(rb_js_due(rig->js), UINT64_MAX);
    assert_int_equal(disk_bytes(rig), rig->wal_file_bytes_min);
    make(rig, "S", "");
    fill(rig, "S", MESSAGES, BODY_BYTES);
    js_rig_advance(rig, 30 * SECOND_NS);
    assert_true(rb_js_due(rig->js) <= rig->now_ns + SECOND_NS);
    assert_true(js_rig_delete(rig, "S", NULL));
    js_rig_advance(rig, 60 * SECOND_NS);
    assert_int_equal(rb_js_due(rig->js), UINT64_MAX);
    assert_in_range(disk_bytes(rig), 1, 3 * rig->wal_file_bytes_min);
}

/* The new log's first file has room for a few of these records only. */
TEST(a_small_log_gets_the_records_of_all_streams)
{
    struct js_rig *const rig = *state;
    char json[4200];
    const char *name;
    for (uint32_t i = 0; i < 24; i++) {
        snprintf(json, sizeof(json), "{\"name\":\"S%u\",\"description\":\"%04000u\"}", i, i);
        js_rig_make(rig, json);
        snprintf(json, sizeof(json), "S%u", i);
        js_rig_publish(rig, json, NULL, NULL, "x");
    }
    js_rig_settle(rig);
    js_rig_close(rig);
    for (uint32_t i = 0; (name = rb_sim_disk_name(rig->disk, i)) != NULL;) {
        snprintf(json, sizeof(json), "%s", name);
        i += strncmp(json, "log/", 4) != 0 || !rb_sim_disk_unlink(rig->disk, json);
    }
    js_rig_open(rig);
    js_rig_settle(rig);
    RB_LIST_EACH (const struct rb_js_stream, stream, &js_rig_js_account(rig)->streams, link) {
        for (uint64_t key = 0; key < 2; key++) {
            assert_true(
                rb_js_has_state(rig->js->log, stream->group.options.id, RB_JS_STATE_STREAM, key));
        }
    }
    assert_int_equal(js_rig_js_account(rig)->stream_count, 24);
}

static struct rb_wal_stats log_of(struct js_rig *rig)
{
    struct rb_wal_stats stats;
    rb_wal_stats(rig->js->log, &stats);
    return stats;
}

TEST(a_quiet_log_keeps_no_part_of_its_stores)
{
    struct js_rig *const rig = *state;
    make(rig, "S", "");
    fill(rig, "S", 4 * MESSAGES, BODY_BYTES);
    wait_a_minute(rig, 64, false);
    fill(rig, "S", MESSAGES / 4, BODY_BYTES);
    wait_a_minute(rig, 64, false);
    assert_in_range(log_of(rig).older_bytes, 0, 256u << 10);
}

static void expect_checkpoint_version(struct js_rig *rig, uint8_t version)
{
    uint32_t count = 0;
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(rig->disk, i)) != NULL; i++) {
        if (strstr(name, ".ckpt") != NULL) {
            assert_int_equal(rb_sim_disk_bytes(rig->disk, name, NULL)[4], version);
            count++;
        }
    }
    assert_int_equal(count, 2);
}

TEST(a_quiet_stream_packs_its_index)
{
    struct js_rig *const rig = *state;
    make(rig, "S", "");
    fill(rig, "S", 12000, 10);
    wait_a_minute(rig, 64, false);
    expect_checkpoint_version(rig, 5);
}

/* The log is longer than its cache. */
TEST(a_start_reads_the_log_once_for_all_streams)
{
    enum { STREAMS = 60, ROUNDS = 100, BYTES = 1500 };
    static const uint8_t body[BYTES];
    struct js_rig *const rig = *state;
    char name[16];
    for (uint32_t i = 0; i < STREAMS; i++) {
        snprintf(name, sizeof(name), "S%u", i);
        make(rig, name, ",\"max_msgs\":1");
    }
    for (uint32_t i = 0; i < STREAMS * ROUNDS; i++) {
        snprintf(name, sizeof(name), "S%u.x", i % STREAMS);
        js_rig_publish_bytes(rig, name, NULL, 0, rb_slice_of(body, BYTES));
        if (i % STREAMS == STREAMS - 1) {
            js_rig_settle(rig);
        }
    }
    js_rig_cut(rig, true);
    rig->budget.limit_bytes = 20u << 20;
    js_rig_open(rig);
    const uint64_t log_bytes = STREAMS * ROUNDS * BYTES;
    assert_in_range(log_of(rig).read_bytes, log_bytes, log_bytes * 3 / 2);
    for (uint32_t i = 0; i < STREAMS; i++) {
        struct rb_msgstore_state found;
        snprintf(name, sizeof(name), "S%u", i);
        rb_msgstore_state(js_rig_stream(rig, name)->store, &found);
        assert_int_equal(found.last_seq, ROUNDS);
    }
}

TEST(an_account_that_lacked_memory_resumes)
{
    struct js_rig *rig = *state;
    js_rig_advance(rig, 60 * SECOND_NS);
    rig->limits.tier_mask = 1;
    rig->budget.limit_bytes = 1;
    js_rig_accounts_changed(rig);
    js_rig_advance(rig, 5 * SECOND_NS);
    assert_true(js_rig_logged(rig, "JetStream is off for account \"A\""));
    assert_false(js_rig_js_account(rig)->enabled);
    rig->budget.limit_bytes = 0;
    js_rig_advance(rig, 2 * SECOND_NS);
    js_rig_expect(rig, "$JS.API.STREAM.NAMES", NULL, "", "\"total\":0");
    assert_true(js_rig_js_account(rig)->enabled);
}

TEST(a_stream_with_a_full_index_refuses_messages_until_some_go)
{
    struct js_rig *const rig = *state;
    rig->settings.stream_index_bytes = 128u << 10;
    make(rig, "S", "");
    for (uint32_t i = 0; i < 20; i++) {
        fill(rig, "S", 500, 1);
    }
    const uint64_t count = state_of(rig).messages;
    assert_in_range(count, 4000, 7000);
    js_rig_expect(rig, "S.0", NULL, "x", "10023");
    rb_msgstore_purge_below(js_rig_stream(rig, "S")->store, count);
    fill(rig, "S", 1, 1);
    assert_int_equal(state_of(rig).messages, 2);
}
