/* Large messages that go to their segment first, with only their place in the log. tests/sim/js has the faults that come at
 * random. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/lifecycle/lifecycle.h"
#include "js/stream/stream.h"
#include "js_rig.h"
#include "ringbus/msgstage.h"
#include "sim/drivers/disk.h"
#include "storage/store/checkpoint.h"
#include "test.h"

#define BODY_BYTES 40000u
#define BURST 12u
#define SECOND_NS UINT64_C(1000000000)

struct world {
    struct js_rig rig;
    uint32_t published;
    char body[BODY_BYTES + 1];
};

static struct rb_js_stream *stream_of(struct world *w)
{
    struct rb_js_stream *stream = js_rig_stream(&w->rig, "S");
    assert_non_null(stream);
    assert_int_equal(stream->phase, RB_JS_STREAM_SERVING);
    return stream;
}

static const char *body_of(struct world *w, uint32_t number)
{
    int len = snprintf(w->body, sizeof(w->body), "<body %u>", number);
    memset(w->body + len, 'a' + (int)(number % 26), BODY_BYTES - (size_t)len);
    return w->body;
}

static void publish(struct world *w, uint32_t count)
{
    char id[40];
    for (uint32_t i = 0; i < count; i++) {
        (void)snprintf(id, sizeof(id), "Nats-Msg-Id: %u\r\n", ++w->published);
        js_rig_publish(&w->rig, "s", "ack", id, body_of(w, w->published));
    }
}

static uint64_t staged(struct world *w)
{
    return rb_counter_get(&w->rig.js->stats.staged);
}

static uint64_t logged_bytes(struct world *w)
{
    struct rb_wal_stats stats;
    rb_wal_stats(w->rig.js->log, &stats);
    return stats.bytes;
}

/* The first burst causes the checkpoints that staging needs. */
static struct world *begin_world(uint64_t seed)
{
    struct world *w = calloc(1, sizeof(*w));
    assert_non_null(w);
    js_rig_init(&w->rig, seed);
    w->rig.settings.segment_bytes = 256u << 10;
    w->rig.settings.stage_backlog_bytes = 2 * BODY_BYTES;
    js_rig_open(&w->rig);
    js_rig_listen(&w->rig, "ack");
    js_rig_make(&w->rig, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
    for (int i = 0; i < 2; i++) {
        publish(w, BURST);
        js_rig_settle(&w->rig);
    }
    assert_true(staged(w) > 0);
    return w;
}

static void end_world(struct world *w)
{
    js_rig_close(&w->rig);
    js_rig_deinit(&w->rig);
    free(w);
}

static int begin(void **state)
{
    *state = begin_world(3);
    return 0;
}

static int end(void **state)
{
    end_world(*state);
    return 0;
}

TEST_FIXTURE(begin, end);

static enum rb_err check_one(struct world *w, uint32_t seq)
{
    struct rb_message message;
    enum rb_err err = js_rig_get(&w->rig, stream_of(w), seq, &message);
    if (err == RB_OK) {
        assert_int_equal(message.payload.len - message.header_len, BODY_BYTES);
        assert_memory_equal(message.payload.ptr + message.header_len, body_of(w, seq), BODY_BYTES);
    }
    return err;
}

static uint64_t last_seq(struct world *w)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream_of(w)->store, &state);
    return state.last_seq;
}

/* All but `without`. */
static void check_all(struct world *w, uint32_t without)
{
    assert_int_equal(last_seq(w), w->published);
    for (uint32_t seq = 1; seq <= w->published; seq++) {
        assert_true(seq == without || check_one(w, seq) == RB_OK);
    }
}

static void restart(struct world *w)
{
    js_rig_cut(&w->rig, true);
    js_rig_open(&w->rig);
}

/* Copies of a message on the disk; the last one is at *ret_offset of `name`. */
static uint32_t copies_of(struct world *w, uint32_t number, char name[256], uint64_t *ret_offset)
{
    char text[32];
    uint32_t count = 0;
    size_t len = (size_t)snprintf(text, sizeof(text), "<body %u>", number);
    const char *file;
    for (uint32_t i = 0; (file = rb_sim_disk_name(w->rig.disk, i)) != NULL; i++) {
        uint64_t size = 0;
        const uint8_t *bytes = rb_sim_disk_bytes(w->rig.disk, file, &size);
        const uint8_t *at = bytes == NULL ? NULL : memmem(bytes, size, text, len);
        if (at != NULL) {
            count++;
            (void)snprintf(name, 256, "%s", file);
            *ret_offset = (uint64_t)(at - bytes);
        }
    }
    return count;
}

static const char *slot_name(struct world *w, int slot, char name[256])
{
    (void)snprintf(name, 256, "streams/%llu/%d.ckpt",
                   (unsigned long long)stream_of(w)->group.options.id, slot);
    return name;
}

TEST(bodies_are_written_once)
{
    struct world *w = *state;
    char name[256];
    uint64_t offset, before = logged_bytes(w), staged_before = staged(w);
    publish(w, 4 * BURST);
    js_rig_settle(&w->rig);
    assert_int_equal(js_rig_heard(&w->rig, "ack"), w->published);
    assert_int_equal(staged(w) - staged_before, 4 * BURST);
    assert_in_range(logged_bytes(w) - before, 1, 4 * BURST * BODY_BYTES / 10);
    assert_int_equal(copies_of(w, w->published, name, &offset), 1);
    assert_non_null(strstr(name, ".seg"));
    check_all(w, 0);
    restart(w);
    check_all(w, 0);
    assert_int_equal(w->rig.log_count, 0);
    js_rig_expect(&w->rig, "s", "Nats-Msg-Id: 70\r\n", "", "\"seq\":70,\"duplicate\"");
}

/* It would wait for three writes in a row. */
TEST(a_publisher_that_waits_is_not_staged)
{
    struct world *w = *state;
    for (uint32_t i = 0; i < 100; i++) {
        publish(w, 1);
        js_rig_settle(&w->rig);
    }
    uint64_t before = staged(w);
    publish(w, 1);
    js_rig_settle(&w->rig);
    assert_int_equal(staged(w), before);
    check_all(w, 0);
}

TEST_WITH(power_cut_at_each_turn, NULL, NULL)
{
    bool all = false;
    for (uint32_t turns = 0; !all; turns++) {
        assert_true(turns < 1000);
        struct world *w = begin_world(turns);
        struct js_rig *rig = &w->rig;
        publish(w, 2 * BURST);
        for (uint32_t i = 0; i < turns; i++) {
            if (i % 16 == 5) {
                rb_js_checkpoint(stream_of(w), true);
            }
            (void)js_rig_turn(rig);
            uint64_t due = rb_sim_disk_due(rig->disk);
            rig->now_ns = due != UINT64_MAX && due > rig->now_ns ? due : rig->now_ns + 1000;
        }
        uint32_t acknowledged = js_rig_heard(rig, "ack");
        all = acknowledged == w->published;
        restart(w);
        restart(w); /* the first one must have left what the second needs */
        assert_in_range(last_seq(w), acknowledged, w->published);
        w->published = (uint32_t)last_seq(w);
        check_all(w, 0);
        assert_int_equal(rig->log_count, 0);
        end_world(w);
    }
}

/* The sequences of those behind it were guessed wrongly. */
TEST(a_refused_message_between)
{
    struct world *w = *state;
    publish(w, BURST);
    js_rig_publish(&w->rig, "s", NULL, "Nats-Msg-Id: 1\r\n", body_of(w, 999));
    publish(w, BURST);
    js_rig_settle(&w->rig);
    check_all(w, 0);
    uint64_t before = staged(w);
    publish(w, BURST);
    js_rig_settle(&w->rig);
    assert_int_equal(staged(w), before); /* it pauses */
    restart(w);
    check_all(w, 0);
    assert_int_equal(w->rig.log_count, 0);
    js_rig_advance(&w->rig, 3 * SECOND_NS);
    char name[256];
    uint64_t offset;
    assert_int_equal(copies_of(w, 999, name, &offset), 0);
}

TEST_WITH(a_failing_disk_means_the_log, NULL, NULL)
{
    static const enum rb_disk_kind kinds[] = { RB_DISK_WRITE, RB_DISK_SYNC, RB_DISK_OPEN,
                                               RB_DISK_SYNC_DIRECTORY };
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        struct world *w = begin_world(5);
        uint64_t before = staged(w);
        js_rig_advance(&w->rig, SECOND_NS); /* the log has written its seal */
        rb_sim_disk_fail_next(w->rig.disk, kinds[i], RB_ERR_IO);
        publish(w, 2 * BURST);
        js_rig_advance(&w->rig, SECOND_NS);
        assert_int_equal(js_rig_heard(&w->rig, "ack"), w->published);
        assert_true(staged(w) - before < 2 * BURST);
        restart(w);
        check_all(w, 0);
        end_world(w);
    }
}

TEST(a_damaged_body_costs_only_itself)
{
    struct world *w = *state;
    char name[256];
    uint64_t offset;
    publish(w, BURST);
    js_rig_settle(&w->rig);
    uint32_t seq = w->published - 2;
    assert_int_equal(copies_of(w, seq, name, &offset), 1);
    assert_true(rb_sim_disk_flip(w->rig.disk, name, offset + 100, 1));
    restart(w);
    js_rig_settle(&w->rig);
    assert_true(js_rig_logged(&w->rig, "the message that the log names"));
    assert_int_equal(check_one(w, seq), RB_ERR_CORRUPT);
    check_all(w, seq);
    js_rig_close(&w->rig);
    js_rig_open(&w->rig);
    assert_int_equal(check_one(w, seq), RB_ERR_CORRUPT);
}

TEST(an_erased_body_is_no_damage)
{
    struct world *w = *state;
    char name[256], request[32];
    uint64_t offset;
    publish(w, BURST);
    js_rig_settle(&w->rig);
    uint32_t seq = w->published - 2;
    (void)snprintf(request, sizeof(request), "{\"seq\":%u}", seq);
    js_rig_expect(&w->rig, "$JS.API.STREAM.MSG.DELETE.S", NULL, request, "\"success\":true");
    assert_int_equal(copies_of(w, seq, name, &offset), 0);
    js_rig_cut(&w->rig, false);
    js_rig_open(&w->rig);
    assert_int_equal(check_one(w, seq), RB_ERR_MISSING);
    check_all(w, seq);
    assert_int_equal(w->rig.log_count, 0);
}

/* The other checkpoint knows none of the newer files, and the opening sets them aside. */
TEST_WITH(one_damaged_checkpoint_loses_nothing, NULL, NULL)
{
    for (int slot = 0; slot < 2; slot++) {
        struct world *w = begin_world(7);
        char name[256];
        publish(w, 2 * BURST);
        js_rig_settle(&w->rig);
        rb_js_checkpoint(stream_of(w), true);
        publish(w, BURST);
        js_rig_settle(&w->rig);
        assert_true(rb_sim_disk_flip(w->rig.disk, slot_name(w, slot, name), 30, 1));
        assert_true(rb_sim_disk_flip(w->rig.disk, name, 4096 + 30, 1));
        restart(w);
        assert_true(js_rig_logged(&w->rig, "both headers are damaged"));
        check_all(w, 0);
        end_world(w);
    }
}

/* The version that both headers have in a store that packs no index. */
static bool has_version(struct world *w, char names[2][256], uint8_t version)
{
    for (int i = 0; i < 2; i++) {
        uint8_t plain[CHECKPOINT_HEADER_BYTES];
        struct checkpoint_header header;
        const uint8_t *const bytes = rb_sim_disk_bytes(w->rig.disk, names[i], NULL);
        assert_int_equal(rb_checkpoint_decode(rb_slice_of(bytes, sizeof(plain)), &header), RB_OK);
        header.sparse = false;
        rb_checkpoint_encode(plain, &header);
        if (plain[4] != version) {
            return false;
        }
    }
    return true;
}

/* Earlier versions must refuse the store while the log names places, and can open it afterwards. */
TEST_WITH(checkpoints_say_when_it_is_over, NULL, NULL)
{
    for (int how = 0; how < 3; how++) {
        struct world *w = begin_world(9);
        char names[2][256];
        (void)slot_name(w, 0, names[0]);
        (void)slot_name(w, 1, names[1]);
        js_rig_advance(&w->rig, 5 * SECOND_NS);
        assert_true(has_version(w, names, 4));
        if (how == 0) {
            js_rig_advance(&w->rig, 8 * SECOND_NS);
        } else if (how == 1) {
            restart(w);
            js_rig_settle(&w->rig);
        } else {
            js_rig_close(&w->rig);
            assert_true(has_version(w, names, 3));
            js_rig_open(&w->rig);
        }
        assert_true(has_version(w, names, 3));
        assert_null(stream_of(w)->life->staging);
        assert_false(rb_msgstage_flagged(stream_of(w)->store));
        check_all(w, 0);
        end_world(w);
    }
}

TEST_WITH(deleted_or_closed_meanwhile, NULL, NULL)
{
    for (uint32_t turns = 0; turns < 40; turns++) {
        struct world *w = begin_world(11);
        struct js_rig *rig = &w->rig;
        publish(w, 2 * BURST);
        for (uint32_t i = 0; i < turns / 2; i++) {
            (void)js_rig_turn(rig);
            rig->now_ns += 40000;
        }
        if (turns % 2 == 0) {
            assert_true(js_rig_delete(rig, "S", NULL));
            js_rig_advance(rig, SECOND_NS);
            const char *file;
            for (uint32_t i = 0; (file = rb_sim_disk_name(rig->disk, i)) != NULL; i++) {
                assert_null(strstr(file, ".seg"));
            }
        } else {
            js_rig_close(rig);
            assert_int_equal(js_rig_heard(rig, "ack"), w->published);
            js_rig_open(rig);
            check_all(w, 0);
        }
        end_world(w);
    }
}
