/* Restarts: what comes back from the log and the stores, whole, damaged or full. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/home/home.h"
#include "js/lifecycle/lifecycle.h"
#include "js/state/state.h"
#include "js/states.h"
#include "js/stream/stream.h"
#include "js_rig.h"
#include "sim/drivers/disk.h"
#include "test.h"

static struct js_rig *unopened_rig(uint64_t seed)
{
    struct js_rig *rig = malloc(sizeof(*rig));
    assert_non_null(rig);
    js_rig_init(rig, seed);
    return rig;
}

static struct js_rig *open_with_log_files(uint64_t file_bytes)
{
    struct js_rig *rig = unopened_rig(11);
    rig->wal_file_bytes = file_bytes;
    js_rig_open(rig);
    return rig;
}

static struct js_rig *open_rig(void)
{
    return open_with_log_files(2u << 20);
}

static void close_rig(struct js_rig *rig)
{
    js_rig_close(rig);
    js_rig_deinit(rig);
    free(rig);
}

static uint64_t messages(struct js_rig *rig, const char *name)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(js_rig_stream(rig, name)->store, &state);
    return state.messages;
}

/* What is not in the store comes back too: configuration, ids, lifetimes, sums; from the log, and from a checkpoint. */
TEST(everything_comes_back)
{
    struct js_rig *rig = open_rig();
    assert_non_null(
        js_rig_create(rig, "{\"name\":\"E\",\"subjects\":[\"e\"],\"allow_msg_ttl\":true}", NULL));
    assert_true(js_rig_update(rig,
                              "{\"name\":\"E\",\"subjects\":[\"e\",\"f\"],\"allow_msg_ttl\":true,"
                              "\"max_bytes\":5000}",
                              NULL));
    js_rig_publish(rig, "f", NULL, "Nats-Msg-Id: one\r\nNats-TTL: 100s\r\n", "x");
    js_rig_publish(rig, "e", NULL, "Nats-Msg-Id: two\r\nNats-TTL: never\r\n", "x");
    js_rig_settle(rig);
    for (int round = 0; round < 3; round++) {
        if (round == 1) {
            rb_js_checkpoint(js_rig_stream(rig, "E"), true);
            js_rig_settle(rig);
        }
        if (round < 2) {
            js_rig_cut(rig, true);
        } else {
            js_rig_close(rig); /* checkpoints everything: nothing is left to apply */
        }
        js_rig_open(rig);
        struct rb_js_stream *stream = js_rig_stream(rig, "E");
        assert_int_equal(stream->config->max_bytes, 5000);
        assert_int_equal(js_rig_js_account(rig)->ledger->reserved_bytes[false], 5000);
        assert_int_equal(rig->shared.reserved_storage, 5000);
        struct rb_msgstore_state store;
        rb_msgstore_state(stream->store, &store);
        assert_int_equal(rig->shared.storage, store.bytes);
        assert_string_equal(js_rig_request(rig, "f", "Nats-Msg-Id: one\r\n", "x"),
                            "{\"stream\":\"E\",\"seq\":1,\"duplicate\": true}");
        assert_string_equal(js_rig_request(rig, "f", "Nats-Expected-Last-Msg-Id: zwei\r\n", "x"),
                            "{\"error\":{\"code\":400,\"err_code\":10070,\"description\":"
                            "\"wrong last msg ID: two\"},\"stream\":\"E\",\"seq\":0}");
    }
    js_rig_advance(rig, UINT64_C(100500000000));
    assert_int_equal(messages(rig, "E"), 1);
    close_rig(rig);
}

/* Release 0.3.0 obeys each due time of a checkpoint, also where the stream allows no TTL. */
TEST(inactive_lifetime_is_not_saved_as_due)
{
    struct js_rig *rig = open_rig();
    struct rb_js_stream *stream = js_rig_create(rig, "{\"name\":\"E\"}", NULL);
    js_rig_publish(rig, "E", NULL, NULL, "x");
    js_rig_settle(rig);
    assert_true(rb_js_expiry_add(&stream->state->expiry, stream->clock_ns + 1, 1));
    struct rb_js_blob blob = { 0 };
    rb_out_init(&blob.out, NULL);
    assert_true(rb_js_stream_save(stream, &blob, &(uint32_t){ 100 }));
    struct rb_reader reader = rb_reader_over(rb_out_slice(&blob.out));
    (void)rb_read_slice(&reader, blob.ids_end);
    assert_int_equal(rb_read_u64(&reader), 1);
    assert_true(rb_read_u64(&reader) > INT64_MAX);
    rb_out_deinit(&blob.out);
    js_rig_close(rig);
    js_rig_open(rig);
    js_rig_advance(rig, UINT64_C(2000000000));
    assert_int_equal(messages(rig, "E"), 1);
    assert_true(js_rig_update(rig, "{\"name\":\"E\",\"allow_msg_ttl\":true}", NULL));
    js_rig_advance(rig, UINT64_C(2000000000));
    assert_int_equal(messages(rig, "E"), 0);
    close_rig(rig);
}

/* The log forgets what two checkpoints have. */
TEST(log_is_cut)
{
    struct js_rig *rig = open_rig();
    struct rb_wal_group_info info;
    assert_non_null(js_rig_create(rig, "{\"name\":\"G\",\"subjects\":[\"g\"]}", NULL));
    struct rb_js_stream *stream = js_rig_stream(rig, "G");
    for (int round = 0; round < 3; round++) {
        for (int i = 0; i < 10; i++) {
            js_rig_publish(rig, "g", NULL, NULL, "x");
        }
        js_rig_settle(rig);
        rb_js_checkpoint(stream, true);
        js_rig_settle(rig);
    }
    assert_true(rb_wal_group(rig->js->log, stream->group.options.id, &info));
    assert_int_equal(info.base, 22); /* a version and an epoch come first */
    assert_int_equal(info.last, 32);
    js_rig_cut(rig, true);
    js_rig_open(rig);
    assert_int_equal(messages(rig, "G"), 30);
    close_rig(rig);
}

static void delete_message(struct js_rig *rig, uint64_t seq)
{
    char body[32];
    (void)snprintf(body, sizeof(body), "{\"seq\":%llu}", (unsigned long long)seq);
    const char *answer = js_rig_request(rig, "$JS.API.STREAM.MSG.DELETE.X", NULL, body);
    assert_non_null(answer);
    assert_non_null(strstr(answer, "\"success\":true"));
}

/* One message is lost with its entry in the log: it is named, and everything else is served at its sequence. A deletion behind it names a
 * sequence that may have moved, so that message comes back; one that is asked for later counts. */
TEST(damaged_log)
{
    struct js_rig *rig = open_rig();
    assert_non_null(js_rig_create(rig, "{\"name\":\"X\",\"subjects\":[\"x\"]}", NULL));
    assert_non_null(js_rig_create(rig, "{\"name\":\"Y\",\"subjects\":[\"y\"]}", NULL));
    static char body[2000];
    memset(body, 'b', sizeof(body) - 1);
    for (int i = 0; i < 20; i++) {
        js_rig_publish(rig, "x", NULL, NULL, body);
        js_rig_settle(rig);
    }
    js_rig_publish(rig, "y", NULL, NULL, "fine");
    delete_message(rig, 15);
    js_rig_cut(rig, false);
    /* A bit in the middle of X's messages. */
    uint64_t size = 0, at = 0;
    const char *name = NULL;
    for (uint32_t i = 0; at == 0 && (name = rb_sim_disk_name(rig->disk, i)) != NULL;) {
        i++;
        uint8_t *bytes =
            strncmp(name, "log/", 4) == 0 ? rb_sim_disk_bytes(rig->disk, name, &size) : NULL;
        uint32_t found = 0;
        for (uint64_t k = 0; bytes != NULL && k + 100 < size && at == 0; k += 50) {
            found += bytes[k] == 'b';
            at = found == 400 ? k : 0;
        }
    }
    assert_true(at != 0);
    assert_true(rb_sim_disk_flip(rig->disk, name, at, 1));
    js_rig_open(rig);
    assert_true(rig->js->ready_to_serve);
    struct rb_js_stream *stream = js_rig_stream(rig, "X");
    assert_non_null(stream);
    assert_int_equal(stream->phase, RB_JS_STREAM_SERVING);
    assert_true(rig->log_count > 0);
    assert_int_equal(messages(rig, "X"), 19);
    assert_string_equal(js_rig_request(rig, "x", NULL, "x"), "{\"stream\":\"X\",\"seq\":21}");
    assert_string_equal(js_rig_request(rig, "y", NULL, "x"), "{\"stream\":\"Y\",\"seq\":2}");
    delete_message(rig, 16);
    assert_int_equal(messages(rig, "X"), 19);
    js_rig_cut(rig, false);
    js_rig_open(rig);
    assert_int_equal(messages(rig, "X"), 19);
    struct rb_msgstore_entry entry;
    assert_true(rb_msgstore_find(js_rig_stream(rig, "X")->store, 15, &entry));
    assert_false(rb_msgstore_find(js_rig_stream(rig, "X")->store, 16, &entry));
    assert_true(js_rig_delete(rig, "X", NULL));
    assert_null(js_rig_stream(rig, "X"));
    close_rig(rig);
}

/* Earlier versions gave up a stream whose log was damaged, and put that down. */
TEST(given_up_before)
{
    struct js_rig *rig = open_rig();
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o\"]}");
    assert_non_null(js_rig_request(rig, "o", NULL, "x"));
    struct rb_js_stream *stream = js_rig_stream(rig, "O");
    struct rb_wal_write *write = &stream->life->write;
    *write = (struct rb_wal_write){ .owner = stream, .tag = RB_JS_WRITE_STREAM };
    assert_int_equal(rb_wal_put_state(rig->js->log, write, stream->group.options.id,
                                      RB_JS_STATE_OFFLINE, 0, RB_S("damaged: the log lost")),
                     RB_OK);
    js_rig_settle(rig);
    for (uint32_t life = 0; life < 2; life++) {
        js_rig_cut(rig, false);
        js_rig_open(rig);
        stream = js_rig_stream(rig, "O");
        assert_int_equal(stream->phase, RB_JS_STREAM_SERVING);
        assert_int_equal(messages(rig, "O"), 1);
    }
    struct rb_wal_state_at at = { 0 };
    while (rb_wal_state_next(rig->js->log, stream->group.options.id, &at)) {
        assert_int_not_equal(at.type, RB_JS_STATE_OFFLINE);
    }
    close_rig(rig);
}

/* The log is used up: publishes are refused by name, checkpoints make room, and it goes on by itself. */
TEST(full_log)
{
    struct js_rig *rig = unopened_rig(12);
    rig->wal_file_bytes = 2u << 20;
    rig->wal_files_max = 4;
    js_rig_open(rig);
    assert_non_null(js_rig_create(rig, "{\"name\":\"U\",\"subjects\":[\"u\"]}", NULL));
    assert_non_null(js_rig_create(rig, "{\"name\":\"O\",\"subjects\":[\"o\"]}", NULL));
    js_rig_publish(rig, "o", NULL, NULL, "an old one, which pins the log");
    js_rig_settle(rig);
    static char body[60000];
    memset(body, 'b', sizeof(body) - 1);
    uint64_t stored = 0;
    uint32_t refusals = 0;
    for (int i = 0; i < 600; i++) {
        const char *got = js_rig_request(rig, "u", NULL, body);
        assert_non_null(got);
        if (strstr(got, "\"err_code\":10023") != NULL) {
            refusals++;
            js_rig_advance(rig, UINT64_C(2000000000));
        } else {
            assert_non_null(strstr(got, "\"seq\":"));
            assert_null(strstr(got, "error"));
            stored++;
        }
        js_rig_forget(rig);
    }
    assert_true(refusals > 0 && refusals < 100);
    assert_int_equal(messages(rig, "U"), stored);
    js_rig_cut(rig, true);
    js_rig_open(rig);
    assert_int_equal(messages(rig, "U"), stored);
    assert_int_equal(messages(rig, "O"), 1);
    close_rig(rig);
}

/* On a full log what gives space back is still taken, reads go on, and afterwards publishes as well. */
TEST(full_log_is_purged)
{
    struct js_rig *rig = unopened_rig(13);
    rig->wal_file_bytes = 2u << 20;
    js_rig_open(rig);
    assert_non_null(
        js_rig_create(rig, "{\"name\":\"U\",\"subjects\":[\"u\"],\"allow_direct\":true}", NULL));
    struct rb_sim_disk_options disk = { .delay_min_ns = 10000,
                                        .delay_max_ns = 100000,
                                        .capacity_bytes = 7u << 20 };
    rb_sim_disk_set(rig->disk, &disk);
    static char body[20000];
    memset(body, 'b', sizeof(body) - 1);
    uint64_t stored = 0;
    const char *got;
    for (uint32_t refused = 0; refused < 20;) { /* for a while, not only once */
        got = js_rig_request(rig, "u", NULL, body);
        assert_non_null(got);
        if (strstr(got, "error") == NULL) {
            stored++;
        } else {
            assert_true(strstr(got, "\"err_code\":10023") != NULL ||
                        strstr(got, "\"err_code\":10167") != NULL);
            refused++;
        }
        assert_true(stored < 2000);
        js_rig_forget(rig);
    }
    char request[32];
    for (uint64_t seq = 1; seq <= stored / 2; seq++) {
        (void)snprintf(request, sizeof(request), "{\"seq\":%u}", (unsigned)seq);
        got = js_rig_request(rig, "$JS.API.STREAM.MSG.DELETE.U", NULL, request);
        assert_non_null(strstr(got, "\"success\":true"));
    }
    (void)snprintf(request, sizeof(request), "{\"seq\":%u}", (unsigned)(stored / 2 + 1));
    got = js_rig_request(rig, "$JS.API.DIRECT.GET.U", NULL, request);
    assert_non_null(got);
    assert_string_equal(got, body);
    assert_int_equal(messages(rig, "U"), stored - stored / 2);
    got = js_rig_request(rig, "$JS.API.STREAM.PURGE.U", NULL, "");
    assert_non_null(got);
    assert_non_null(strstr(got, "\"success\":true"));
    js_rig_cut(rig, true);
    js_rig_open(rig);
    assert_true(rig->js->ready_to_serve);
    assert_int_equal(messages(rig, "U"), 0);
    disk.capacity_bytes = 0; /* somebody else made room */
    rb_sim_disk_set(rig->disk, &disk);
    js_rig_advance(rig, UINT64_C(3000000000));
    got = js_rig_request(rig, "u", NULL, "x");
    assert_non_null(got);
    assert_null(strstr(got, "error"));
    close_rig(rig);
}

/* Publishes that are refused since the disk was nearly full when it was asked last go on with its next answer. */
TEST(room_is_asked_again)
{
    struct js_rig *rig = open_rig();
    struct rb_sim_disk_options disk = { .delay_min_ns = 10000,
                                        .delay_max_ns = 100000,
                                        .capacity_bytes = 8u << 20 };
    static char body[20000]; /* all of them fit the log's file, which has nothing to say */
    memset(body, 'b', sizeof(body) - 1);
    assert_non_null(js_rig_create(rig, "{\"name\":\"R\",\"subjects\":[\"r\"]}", NULL));
    rb_sim_disk_set(rig->disk, &disk);
    js_rig_advance(rig, UINT64_C(2000000000));
    disk.capacity_bytes = 0;
    rb_sim_disk_set(rig->disk, &disk);
    js_rig_listen(rig, "answer");
    for (int i = 0; i < 40; i++) { /* in one turn */
        js_rig_publish(rig, "r", "answer", NULL, body);
    }
    rig->now_ns += 1000000; /* the disk has answered before the turn looks */
    js_rig_settle(rig);
    uint32_t refused = 0;
    for (uint32_t i = 0; i < 40; i++) {
        refused += strstr(js_rig_nth(rig, "answer", i)->body, "\"err_code\":10023") != NULL;
    }
    assert_true(refused > 0 && refused < 40);
    js_rig_advance(rig, UINT64_C(2000000000));
    assert_null(strstr(js_rig_request(rig, "r", NULL, "x"), "error"));
    close_rig(rig);
}

/* The disk's answers know nothing of commands that wait for the log. */
TEST(waiting_commands_keep_their_room)
{
    struct js_rig *rig = open_rig();
    const struct rb_sim_disk_options disk = { .delay_min_ns = 10000,
                                              .delay_max_ns = 100000,
                                              .capacity_bytes = 64u << 20 };
    static char body[20001];
    memset(body, 'b', sizeof(body) - 1);
    struct rb_js_stream *stream = js_rig_create(rig, "{\"name\":\"R\",\"subjects\":[\"r\"]}", NULL);
    rb_sim_disk_set(rig->disk, &disk);
    js_rig_advance(rig, UINT64_C(2000000000));
    const uint64_t left_bytes = rb_js_space_left(rig->js, RB_JS_ORDINARY);
    rb_js_group_hold(&stream->group, true);
    for (int i = 0; i < 50; i++) {
        js_rig_publish(rig, "r", NULL, NULL, body);
    }
    js_rig_advance(rig, UINT64_C(2000000000));
    assert_true(rb_js_space_left(rig->js, RB_JS_ORDINARY) <= left_bytes - 1000000);
    rb_js_group_hold(&stream->group, false);
    js_rig_settle(rig);
    assert_int_equal(messages(rig, "R"), 50);
    close_rig(rig);
}

static void publish_large(struct js_rig *rig, const char *subject, int count)
{
    static char body[20000];
    memset(body, 'b', sizeof(body) - 1);
    for (int i = 0; i < count; i++) {
        js_rig_expect(rig, subject, NULL, body, "\"seq\"");
    }
}

/* What ordinary growth leaves free in addition, if the file system under a quota copies on write. */
static uint64_t bytes_for_old_extents(struct js_rig *rig, uint64_t quota_bytes)
{
    struct rb_sim_disk_options disk = { .capacity_bytes = quota_bytes, .hides_capacity = true };
    rb_sim_disk_set(rig->disk, &disk);
    js_rig_make(rig, "{\"name\":\"R\",\"subjects\":[\"r\"]}");
    publish_large(rig, "r", 200);
    rb_js_checkpoint(js_rig_stream(rig, "R"), true);
    js_rig_advance(rig, UINT64_C(2000000000));
    uint64_t gap_bytes[2];
    for (int copies = 0; copies < 2; copies++) {
        disk.copies_on_write = copies;
        rb_sim_disk_set(rig->disk, &disk);
        rb_js_space_ask(rig->js);
        js_rig_settle(rig);
        gap_bytes[copies] =
            rb_js_space_left(rig->js, RB_JS_URGENT) - rb_js_space_left(rig->js, RB_JS_ORDINARY);
    }
    return gap_bytes[1] - gap_bytes[0];
}

/* Between two probes, old extents of the log could otherwise use up the reserve of a qgroup. */
TEST(log_counts_twice_under_a_quota_with_copy_on_write)
{
    struct js_rig *rig = open_rig();
    const uint64_t bytes = bytes_for_old_extents(rig, 64u << 20);
    struct rb_wal_stats log;
    rb_wal_stats(rig->js->log, &log);
    assert_true(log.file_bytes > 0);
    assert_int_equal(bytes, log.file_bytes);
    close_rig(rig);
}

TEST(old_extents_count_for_an_eighth_of_a_small_quota)
{
    struct js_rig *rig = open_rig();
    const uint64_t bytes = bytes_for_old_extents(rig, 32u << 20);
    assert_in_range(bytes, 3u << 20, 4u << 20);
    assert_int_equal(bytes, rig->js->shared->resources.quota_bytes / 8);
    close_rig(rig);
}

TEST(log_keeps_small_files_until_the_first_probe)
{
    struct js_rig *rig = unopened_rig(11);
    rig->wal_file_bytes_min = 64u << 10;
    js_rig_open(rig);
    js_rig_make(rig, "{\"name\":\"R\",\"subjects\":[\"r\"]}");
    assert_int_equal(rig->js->space.share.log_file_bytes_max, 1u << 20);
    publish_large(rig, "r", 100);
    js_rig_advance(rig, UINT64_C(2000000000));
    assert_int_equal(rig->js->space.share.log_file_bytes_max, 0);
    close_rig(rig);
}

static bool is_taken(struct js_rig *rig)
{
    return strstr(js_rig_request(rig, "k", NULL, "x"), "error") == NULL;
}

/* Stores 500 messages in one segment, and lets somebody else take all of the disk but `free_bytes`. */
static struct js_rig *open_nearly_full(uint64_t free_bytes)
{
    struct js_rig *rig = open_rig();
    static char body[20000];
    memset(body, 'b', sizeof(body) - 1);
    js_rig_make(rig, "{\"name\":\"K\",\"subjects\":[\"k\"]}");
    for (int i = 0; i < 500; i++) {
        js_rig_expect(rig, "k", NULL, body, "\"seq\"");
    }
    for (int i = 0; i < 2; i++) { /* the log gives its files back */
        rb_js_checkpoint(js_rig_stream(rig, "K"), true);
        js_rig_advance(rig, UINT64_C(2000000000));
    }
    struct rb_sim_disk_options disk = { .capacity_bytes = 1u << 30 };
    rb_sim_disk_set(rig->disk, &disk);
    js_rig_advance(rig, UINT64_C(2000000000));
    while (rig->js->space.free_bytes > free_bytes) { /* the log gives up its spare files, too */
        disk.capacity_bytes -= rig->js->space.free_bytes - free_bytes;
        rb_sim_disk_set(rig->disk, &disk);
        js_rig_advance(rig, UINT64_C(4000000000));
    }
    assert_false(is_taken(rig));
    return rig;
}

TEST(a_purge_frees_the_open_segment)
{
    struct js_rig *rig = open_nearly_full(1280u << 10);
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.K", NULL, "{\"keep\":30}", "\"purged\":470");
    js_rig_advance(rig, UINT64_C(6000000000));
    assert_true(is_taken(rig));
    js_rig_cut(rig, true);
    js_rig_open(rig);
    for (uint64_t seq = 471; seq <= 500; seq++) {
        struct rb_message message;
        assert_int_equal(js_rig_get(rig, js_rig_stream(rig, "K"), seq, &message), RB_OK);
        assert_int_equal(message.payload.len, 19999);
    }
    close_rig(rig);
}

/* A copy that fills the disk would stop the checkpoints that free space. */
TEST(compaction_waits_for_room)
{
    struct js_rig *rig = open_nearly_full(800u << 10);
    struct rb_msgstore_home_stats stats;
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.K", NULL, "{\"keep\":55}", "\"purged\":445");
    js_rig_advance(rig, UINT64_C(6000000000));
    rb_msgstore_home_stats(rig->js->store_home, &stats);
    assert_int_equal(stats.write_errors, 0);
    assert_false(is_taken(rig));
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.K", NULL, "{\"keep\":5}", "\"purged\":50");
    js_rig_advance(rig, UINT64_C(6000000000));
    assert_true(is_taken(rig));
    close_rig(rig);
}

/* Whatever the disk's size, no file of the log takes the room of the checkpoint that frees space. */
TEST(a_purge_frees_a_disk_of_any_size)
{
    static char body[20000];
    memset(body, 'b', sizeof(body) - 1);
    for (uint64_t bytes = 18u << 20; bytes < 28u << 20; bytes += 256u << 10) {
        struct js_rig *rig = open_with_log_files(4u << 20); /* larger than the reserve */
        rb_sim_disk_set(rig->disk, &(struct rb_sim_disk_options){ .capacity_bytes = bytes });
        js_rig_make(rig, "{\"name\":\"K\",\"subjects\":[\"k\"]}");
        js_rig_advance(rig, UINT64_C(2000000000));
        while (strstr(js_rig_request(rig, "k", NULL, body), "error") == NULL) {
        }
        js_rig_cut(rig, true);
        js_rig_open(rig);
        js_rig_expect(rig, "$JS.API.STREAM.PURGE.K", NULL, "{\"keep\":5}", "\"purged\"");
        js_rig_advance(rig, UINT64_C(6000000000));
        struct rb_msgstore_home_stats stats;
        rb_msgstore_home_stats(rig->js->store_home, &stats);
        assert_int_equal(stats.write_errors, 0);
        assert_true(is_taken(rig));
        close_rig(rig);
    }
}

/* Somebody else takes the last block while messages and their checkpoint wait to be written. */
static struct js_rig *open_without_a_block(void)
{
    struct js_rig *rig = open_rig();
    static char body[20000];
    memset(body, 'b', sizeof(body) - 1);
    js_rig_make(rig, "{\"name\":\"K\",\"subjects\":[\"k\"]}");
    for (int i = 0; i < 505; i++) {
        js_rig_expect(rig, "k", NULL, body, "\"seq\"");
    }
    struct rb_sim_disk_options disk = { .capacity_bytes = 1u << 30 };
    rb_sim_disk_set(rig->disk, &disk);
    js_rig_advance(rig, UINT64_C(2000000000));
    disk.capacity_bytes -= rig->js->space.free_bytes;
    rb_sim_disk_set(rig->disk, &disk);
    js_rig_advance(rig, UINT64_C(4000000000));
    assert_true(rb_msgstore_home_full(rig->js->store_home));
    return rig;
}

TEST(a_deleted_stream_frees_a_disk_without_a_block)
{
    struct js_rig *rig = open_without_a_block();
    js_rig_expect(rig, "$JS.API.STREAM.DELETE.K", NULL, "", "\"success\":true");
    js_rig_advance(rig, UINT64_C(3000000000));
    assert_true(rig->js->space.free_bytes > 9u << 20);
    close_rig(rig);
}

TEST(the_server_stops_on_a_disk_without_a_block)
{
    struct js_rig *rig = open_without_a_block();
    js_rig_close(rig);
    js_rig_open(rig);
    assert_int_equal(messages(rig, "K"), 505);
    close_rig(rig);
}

/* What a restart has to apply is bounded: checkpoints come by themselves when the log has grown, also after a restart. */
TEST(tails_are_short)
{
    struct js_rig *rig = open_rig();
    static char body[500000];
    char progress[128];
    memset(body, 'b', sizeof(body) - 1);
    assert_non_null(js_rig_create(rig, "{\"name\":\"T\",\"subjects\":[\"t\"]}", NULL));
    for (int round = 1; round <= 3; round++) {
        for (int i = 0; i < 100; i++) { /* 50 MB */
            js_rig_publish(rig, "t", NULL, NULL, body);
            js_rig_settle(rig);
        }
        assert_true(js_rig_stream(rig, "T")->group.log_bytes < 18u << 20);
        js_rig_cut(rig, true);
        js_rig_start(rig);
        assert_true(rb_js_progress(rig->js, progress, sizeof(progress)).len > 0);
        while (!rig->js->ready_to_serve) {
            js_rig_settle(rig);
        }
        js_rig_accounts_changed(rig);
        js_rig_settle(rig);
        assert_int_equal(rb_js_progress(rig->js, progress, sizeof(progress)).len, 0);
        assert_true(js_rig_stream(rig, "T")->group.log_bytes < 18u << 20);
        assert_int_equal(messages(rig, "T"), round * 100);
    }
    close_rig(rig);
}

/* Damages all checkpoints of the one stream. */
static void spoil_checkpoints(struct js_rig *rig)
{
    uint32_t count = 0;
    for (uint32_t i = 0; rb_sim_disk_name(rig->disk, i) != NULL; i++) {
        const char *name = rb_sim_disk_name(rig->disk, i);
        if (strncmp(name, "streams/", 8) != 0 || strstr(name, ".ckpt") == NULL) {
            continue;
        }
        for (uint64_t at = 0; at < 16384; at += 64) {
            count += rb_sim_disk_flip(rig->disk, name, at, 0x40);
        }
    }
    assert_true(count > 0);
}

/* After three more messages, when the log has dropped the first entries. */
static void lose_checkpoints_later(struct js_rig *rig)
{
    for (int i = 0; i < 3; i++) {
        assert_non_null(js_rig_request(rig, "l", NULL, "z"));
        rb_js_checkpoint(js_rig_stream(rig, "L"), true);
        js_rig_settle(rig);
    }
    js_rig_cut(rig, true);
    spoil_checkpoints(rig);
    js_rig_open(rig);
}

/* Messages alone are not the stream: it is made from the log once more, or from its outline, or not served. */
TEST(lost_checkpoints)
{
    struct js_rig *rig = open_rig();
    assert_non_null(js_rig_create(rig, "{\"name\":\"L\",\"subjects\":[\"l\"]}", NULL));
    for (int i = 0; i < 5; i++) {
        assert_non_null(js_rig_request(rig, "l", "Nats-Msg-Id: one\r\n", "x"));
        assert_non_null(js_rig_request(rig, "l", NULL, "y"));
    }
    rb_js_checkpoint(js_rig_stream(rig, "L"), true);
    js_rig_settle(rig);
    js_rig_cut(rig, true);
    spoil_checkpoints(rig);
    js_rig_open(rig);
    assert_int_equal(js_rig_stream(rig, "L")->phase, RB_JS_STREAM_SERVING);
    assert_int_equal(messages(rig, "L"), 6);
    assert_string_equal(js_rig_request(rig, "l", "Nats-Msg-Id: one\r\n", "x"),
                        "{\"stream\":\"L\",\"seq\":1,\"duplicate\": true}");
    lose_checkpoints_later(rig);
    assert_true(js_rig_logged(rig, "goes on from the log"));
    assert_int_equal(messages(rig, "L"), 9);
    js_rig_expect(rig, "l", "Nats-Msg-Id: one\r\n", "x", "\"seq\":1,\"duplicate\"");
    for (int i = 0; i < 2000; i++) { /* too many for an outline */
        char id[32];
        (void)snprintf(id, sizeof(id), "Nats-Msg-Id: %d\r\n", i);
        js_rig_publish(rig, "l", NULL, id, "z");
    }
    lose_checkpoints_later(rig);
    assert_true(js_rig_logged(rig, "message ids are forgotten"));
    js_rig_expect(rig, "l", NULL, "z", "\"seq\":2013}");
    static char config[70000];
    (void)snprintf(config, sizeof(config),
                   "{\"name\":\"L\",\"subjects\":[\"l\"],\"metadata\":{\"a\":\"%0*d\"}}", 66000, 0);
    assert_true(js_rig_update(rig, config, NULL));
    lose_checkpoints_later(rig);
    assert_true(rig->js->ready_to_serve);
    assert_int_equal(js_rig_stream(rig, "L")->phase, RB_JS_STREAM_OFFLINE);
    assert_non_null(strstr(js_rig_stream(rig, "L")->why, "checkpoints"));
    close_rig(rig);
}

/* The server died in the middle of a restore. */
TEST(half_restored)
{
    struct js_rig *rig = open_rig();
    assert_non_null(js_rig_create(
        rig, "{\"name\":\"H\",\"subjects\":[\"_RESTORE_.0123456789012345678901\"]}", NULL));
    assert_non_null(
        js_rig_create(rig, "{\"name\":\"K\",\"subjects\":[\"_RESTORE_.somebody\"]}", NULL));
    js_rig_cut(rig, true);
    js_rig_open(rig);
    assert_null(js_rig_stream(rig, "H"));
    assert_non_null(js_rig_stream(rig, "K"));
    js_rig_cut(rig, true);
    js_rig_open(rig);
    assert_null(js_rig_stream(rig, "H"));
    close_rig(rig);
}

/* A shard takes a turn when the disk has something for it or when something is due, and not because the last turn did something. */
TEST(starts_by_itself)
{
    struct js_rig *rig = unopened_rig(5);
    for (uint32_t life = 0; life < 3; life++) {
        js_rig_start(rig);
        (void)js_rig_turn(rig);
        uint64_t from_ns = rig->now_ns;
        while (!rig->js->ready_to_serve) {
            uint64_t disk_due = rb_sim_disk_due(rig->disk), due = rb_js_due(rig->js);
            due = disk_due < due ? disk_due : due;
            assert_true(due - from_ns < 100000000);
            rig->now_ns = due > rig->now_ns ? due : rig->now_ns + 1;
            (void)js_rig_turn(rig);
        }
        js_rig_accounts_changed(rig);
        if (life == 0) {
            js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
        }
        js_rig_settle(rig);
        js_rig_cut(rig, true);
    }
    js_rig_open(rig);
    close_rig(rig);
}

/* With sync_interval as a duration the answer does not wait for the disk. */
TEST(lazy)
{
    struct js_rig *rig = open_rig();
    rig->settings.lazy = true;
    assert_non_null(js_rig_create(rig, "{\"name\":\"Z\",\"subjects\":[\"z\"]}", NULL));
    js_rig_listen(rig, "answer");
    rb_sim_disk_hold(rig->disk, true);
    js_rig_publish(rig, "z", "answer", NULL, "x");
    (void)js_rig_turn(rig);
    (void)js_rig_turn(rig);
    assert_int_equal(js_rig_heard(rig, "answer"), 1);
    rb_sim_disk_hold(rig->disk, false);
    js_rig_settle(rig);
    js_rig_cut(rig, true);
    js_rig_open(rig);
    assert_int_equal(messages(rig, "Z"), 1);
    close_rig(rig);
}

static void make_consumer(struct js_rig *rig, const char *name)
{
    char subject[64], body[160];
    (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.DURABLE.CREATE.S.%s", name);
    (void)snprintf(
        body, sizeof(body),
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"%s\",\"ack_policy\":\"explicit\"}}",
        name);
    assert_non_null(strstr(js_rig_request(rig, subject, NULL, body), "\"created\""));
}

/* What expired while the server was down is gone before anybody can ask for it. */
TEST(expired_meanwhile)
{
    struct js_rig *rig = open_rig();
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s\"],\"max_age\":1000000000,"
                     "\"duplicate_window\":1000000000}");
    for (int i = 0; i < 10000; i++) {
        js_rig_publish(rig, "s", NULL, NULL, "x");
        if (i % 1000 == 0) {
            js_rig_settle(rig);
        }
    }
    js_rig_settle(rig);
    js_rig_cut(rig, true);
    rig->now_ns += UINT64_C(2000000000);
    js_rig_start(rig);
    while (!rig->js->ready_to_serve) {
        (void)js_rig_turn(rig);
        uint64_t due = rb_sim_disk_due(rig->disk);
        rig->now_ns = due != UINT64_MAX && due > rig->now_ns ? due : rig->now_ns + 1000;
    }
    assert_int_equal(messages(rig, "S"), 0);
    close_rig(rig);
}

/* Settings that are lower than when the log was written change nothing of what was confirmed. */
TEST(lower_settings)
{
    struct js_rig *rig = open_rig();
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
    js_rig_make(rig, "{\"name\":\"C\",\"subjects\":[\"c\"],\"allow_msg_counter\":true}");
    make_consumer(rig, "a");
    make_consumer(rig, "b");
    make_consumer(rig, "c");
    assert_non_null(js_rig_request(rig, "s", NULL, "x"));
    const struct js_rig_message *got =
        js_rig_request_message(rig, "$JS.API.CONSUMER.MSG.NEXT.S.c", NULL, "1");
    assert_non_null(got);
    assert_non_null(js_rig_request(rig, got->reply, NULL, "+ACK"));
    assert_non_null(js_rig_request(rig, "c", "Nats-Incr: 1000\r\n", ""));
    js_rig_cut(rig, true);
    rig->settings.default_max_consumers = 1;
    ((struct rb_core_settings *)(uintptr_t)rig->core.settings)->options.max_payload = 30;
    js_rig_open(rig);
    assert_int_equal(js_rig_stream(rig, "S")->consumers.count, 3);
    assert_non_null(strstr(js_rig_request(rig, "$JS.API.CONSUMER.INFO.S.c", NULL, ""),
                           "\"ack_floor\":{\"consumer_seq\":1,\"stream_seq\":1"));
    assert_int_equal(messages(rig, "C"), 1);
    /* What is new is measured by them. */
    assert_non_null(strstr(js_rig_request(rig, "c", "Nats-Incr: 1\r\n", ""), "\"err_code\":10054"));
    assert_non_null(
        strstr(js_rig_request(rig, "$JS.API.CONSUMER.DURABLE.CREATE.S.d", NULL,
                              "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"d\"}}"),
               "\"err_code\":10026"));
    close_rig(rig);
}

/* Entries keep their terms, and the next ones are of no earlier one. */
TEST(terms)
{
    struct rb_wal_group_info info;
    struct js_rig *rig = open_rig();
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
    struct rb_js_stream *stream = js_rig_stream(rig, "S");
    uint64_t group = stream->group.options.id;
    stream->group.term = 7;
    assert_non_null(js_rig_request(rig, "s", NULL, "x"));
    stream->group.term = 9;
    rb_js_checkpoint(stream, true); /* of the command in term 7 */
    js_rig_settle(rig);
    rb_js_checkpoint(stream, true);
    js_rig_settle(rig);
    assert_true(rb_wal_group(rig->js->log, group, &info));
    assert_int_equal(info.base, 3);
    assert_int_equal(info.base_term, 7);
    assert_non_null(js_rig_request(rig, "s", NULL, "x"));
    js_rig_cut(rig, true);
    js_rig_open(rig);
    assert_int_equal(js_rig_stream(rig, "S")->group.term, 9);
    assert_int_equal(messages(rig, "S"), 2);
    close_rig(rig);
}
