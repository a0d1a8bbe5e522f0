/* A replica of a stream is never taken for a stream of its own: not before its group has written anything, not on a server
 * without a cluster, and not by whoever asks a home that follows. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "json/doc.h"
#include "js/group/saved.h"
#include "js/lifecycle/lifecycle.h"
#include "js/replica/peers.h"
#include "js/replica/replica.h"
#include "js/state/state.h"
#include "js/states.h"
#include "js/stream/rules.h"
#include "js/stream/stream.h"
#include "js_rig.h"
#include "test.h"

#define SECOND_NS UINT64_C(1000000000)
#define FILE_STREAM "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"num_replicas\":3}"

static enum rb_err nobody_there(void *ctx, struct rb_home_id to, enum rb_channel lane,
                                const struct rb_slice *parts, uint32_t part_count)
{
    return RB_ERR_STALE;
}

static const struct rb_js_peers_options others = {
    .replication = { NULL, nobody_there }, .node = 1, .cluster = 7, .incarnation = 1
};

static int begin(void **state)
{
    struct js_rig *rig = malloc(sizeof(*rig));
    js_rig_init(rig, 3);
    rig->peers = &others;
    js_rig_open(rig);
    *state = rig;
    return 0;
}

TEST_FIXTURE(begin, js_rig_free);

struct making {
    struct rb_js_change change;
    uint16_t code;
    bool done;
};

static void made(struct rb_js_change *change, struct rb_js_stream *stream,
                 const struct rb_js_outcome *outcome)
{
    struct making *making = (struct making *)change;
    making->done = true;
    making->code = outcome->error.code;
}

/* The first `members` servers have the stream; this is the first. */
static void make(struct js_rig *rig, const char *json, uint32_t members, struct making *making)
{
    char text[RB_DOC_ERROR_MAX];
    struct rb_js_error error;
    struct rb_arena *arena;
    struct rb_raft_members first = { .count = members };
    for (uint32_t i = 0; i < members; i++) {
        first.member[i] = (struct rb_raft_member){ { i + 1, 1 }, true };
    }
    struct rb_js_group_origin replica = { .number = 1000, .first = &first, .created_ns = 5 };
    assert_int_equal(rb_arena_create(4096, &arena), RB_OK);
    struct rb_js_stream_config *config = rb_arena_take(arena, sizeof(*config));
    struct rb_js_account *account = js_rig_js_account(rig);
    assert_true(
        rb_doc_read(arena, &rb_js_stream_config_type, rb_slice_text(json), true, config, text));
    assert_true(rb_js_stream_config_valid(account, config, arena, &error));
    *making = (struct making){ .change = { .done = made } };
    rb_js_stream_create_replica(account, config, &replica, &making->change);
    rb_arena_destroy(arena);
}

static uint16_t make_now(struct js_rig *rig, const char *json, uint32_t members)
{
    struct making making;
    make(rig, json, members, &making);
    js_rig_settle(rig);
    assert_true(making.done);
    return making.code;
}

TEST(refused)
{
    struct js_rig *rig = *state;
    assert_int_equal(make_now(rig, FILE_STREAM, 3), 0);
    assert_int_equal(make_now(rig, FILE_STREAM, 3), 10058);
    js_rig_close(rig);
    rig->peers = NULL;
    js_rig_open(rig);
    assert_int_equal(make_now(rig, "{\"name\":\"T\",\"subjects\":[\"t\"]}", 1), 10008);
}

/* With itself as a majority it serves, and goes on after a restart. */
TEST(majority)
{
    struct js_rig *rig = *state;
    assert_int_equal(make_now(rig, FILE_STREAM, 1), 0);
    js_rig_advance(rig, 3 * SECOND_NS);
    assert_true(rb_js_stream_leads(js_rig_stream(rig, "S")));
    js_rig_expect(rig, "s.a", "Nats-Msg-Id: one\r\n", "x", "\"seq\":1}");
    js_rig_expect(rig, "$JS.API.STREAM.DELETE.S", NULL, "", "10009");
    for (int power = 0; power < 2; power++) {
        js_rig_forget(rig);
        if (power == 1) {
            js_rig_cut(rig, true);
        } else {
            js_rig_close(rig);
        }
        js_rig_open(rig);
        js_rig_advance(rig, 3 * SECOND_NS);
        js_rig_expect(rig, "s.a", "Nats-Msg-Id: one\r\n", "x", "\"seq\":1,\"duplicate\": true}");
    }
}

/* A replica never forgets what it confirmed, whatever the stream or the server allow; the messages still count as memory. */
TEST(durable)
{
    struct js_rig *rig = *state;
    js_rig_close(rig);
    rig->settings.lazy = true;
    js_rig_open(rig);
    assert_int_equal(
        make_now(rig, "{\"name\":\"M\",\"subjects\":[\"m\"],\"storage\":\"memory\"}", 1), 0);
    for (uint64_t seq = 1; seq <= 3; seq++) {
        char wanted[32];
        (void)snprintf(wanted, sizeof(wanted), "\"seq\":%llu}", (unsigned long long)seq);
        js_rig_advance(rig, 3 * SECOND_NS);
        js_rig_expect(rig, "m", NULL, "x", wanted);
        assert_int_not_equal(atomic_load(&rig->shared.memory), 0);
        assert_int_equal(atomic_load(&rig->shared.storage), 0);
        if (seq == 1) {
            js_rig_cut(rig, true); /* at once */
        } else {
            js_rig_close(rig);
        }
        js_rig_open(rig);
    }
}

/* Alone among three it follows for ever, and can be closed. */
TEST(minority)
{
    struct js_rig *rig = *state;
    assert_int_equal(make_now(rig, FILE_STREAM, 3), 0);
    js_rig_advance(rig, 10 * SECOND_NS);
    assert_false(rb_js_stream_leads(js_rig_stream(rig, "S")));
    assert_null(js_rig_request(rig, "s.a", NULL, "x"));
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.S", NULL, "", "10009");
    js_rig_expect(rig, "$JS.API.STREAM.DELETE.S", NULL, "", "10009");
    js_rig_close(rig);
    rig->peers = NULL;
    js_rig_open(rig);
    const struct rb_js_stream *stream = js_rig_stream(rig, "S");
    assert_int_equal(stream->phase, RB_JS_STREAM_OFFLINE);
    assert_non_null(strstr(stream->why, "cluster"));
}

/* The power goes after each turn of its creation. */
TEST(half_made)
{
    struct js_rig *rig = *state;
    uint32_t there = 0, missing = 0;
    for (uint32_t turns = 1; turns < 60 && there < 5; turns++) {
        struct making making;
        if (js_rig_stream(rig, "S") != NULL) {
            break;
        }
        make(rig, FILE_STREAM, 3, &making);
        for (uint32_t i = 0; i < turns; i++) {
            (void)js_rig_turn(rig);
            rig->now_ns += 20000;
        }
        js_rig_cut(rig, true);
        js_rig_open(rig);
        js_rig_advance(rig, 3 * SECOND_NS);
        struct rb_js_stream *stream = js_rig_stream(rig, "S");
        missing += stream == NULL;
        if (stream != NULL) {
            there++;
            assert_int_equal(stream->phase, RB_JS_STREAM_SERVING);
            assert_true(stream->replicated);
            assert_false(rb_js_stream_leads(stream));
            assert_int_equal(rb_js_group_status(&stream->group).self.node, 1);
        }
    }
    assert_true(there > 0 && missing > 0);
}

/* When the log has lost the record, the checkpoint has it whole. */
TEST(record_in_checkpoint)
{
    struct js_rig *rig = *state;
    assert_int_equal(make_now(rig, FILE_STREAM, 3), 0);
    const struct rb_js_stream *stream = js_rig_stream(rig, "S");
    struct rb_js_blob saving = { .part = RB_JS_SAVE_HEAD };
    struct rb_out found;
    uint32_t steps = UINT32_MAX;
    rb_out_init(&saving.out, NULL);
    rb_out_init(&found, NULL);
    assert_true(rb_js_stream_save(stream, &saving, &steps));
    assert_true(rb_js_stream_find_record(rb_out_slice(&saving.out), &found));
    struct rb_reader reader = rb_reader_over(rb_out_slice(&found));
    assert_int_equal(rb_read_u64(&reader), RB_JS_STATE_REPLICA);
    assert_int_equal(rb_read_u64(&reader), 5);
    assert_true(rb_slice_equal(rb_js_get_text(&reader), RB_S("A")));
    assert_true(rb_slice_equal(rb_js_get_text(&reader), RB_S("S")));
    (void)rb_js_get_text(&reader);
    assert_true(rb_slice_equal(rb_js_get_text(&reader), stream->group_origin));
    assert_true(rb_reader_ok(&reader) && reader.at == reader.end);
    rb_out_deinit(&saving.out);
    rb_out_deinit(&found);
}

/* The home's own number: the same after every end, another one with another disk, and not 0 before a crash can take it back. */
TEST(incarnation)
{
    struct js_rig *rig = *state;
    struct rb_js_peers_options drawing = others;
    drawing.incarnation = 0;
    js_rig_close(rig);
    rig->peers = NULL; /* a store from before the cluster */
    js_rig_open(rig);
    assert_int_equal(rig->js->incarnation, 0);
    js_rig_close(rig);
    rig->peers = &drawing;
    js_rig_open(rig);
    uint64_t drawn = rig->js->incarnation;
    assert_int_not_equal(drawn, 0);
    for (int power = 0; power < 2; power++) {
        js_rig_cut(rig, power == 1);
        js_rig_open(rig);
        assert_int_equal(rig->js->incarnation, drawn);
    }
    js_rig_close(rig);
    js_rig_new_disk(rig, 4);
    js_rig_start(rig);
    while (rig->js->incarnation == 0) {
        js_rig_turn(rig);
        rig->now_ns += 1000;
    }
    assert_int_not_equal(rig->js->incarnation, drawn);
    drawn = rig->js->incarnation;
    js_rig_cut(rig, true);
    js_rig_open(rig);
    assert_int_equal(rig->js->incarnation, drawn);
}
