/* Starts with another number of shards: streams move between homes, and a crash at any write leaves each whole in one. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "js/home/home_inside.h"
#include "js_rig.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define HOMES 3u
#define STREAMS 4u
#define STEPS_MAX 100000u

/* Homes of one server. They have no mail, so a test publishes in the home that has the stream. */
struct server {
    struct js_rig rigs[HOMES];
    struct rb_js_homes *homes;
    uint32_t message_count; /* of each stream */
};

static void start(struct server *s, uint32_t shards)
{
    const struct rb_js_homes_options options = { .shard_count = shards, .home_count = HOMES };
    assert_int_equal(rb_js_homes_create(&options, &s->homes), RB_OK);
    for (uint32_t i = 0; i < HOMES; i++) {
        s->rigs[i].homes = s->homes;
        js_rig_start(&s->rigs[i]);
    }
}

/* One turn of each home, which gets one completion of its disk. True: all serve. */
static bool step(struct server *s)
{
    bool serve = true;
    for (uint32_t i = 0; i < HOMES; i++) {
        struct js_rig *rig = &s->rigs[i];
        uint64_t due = rb_sim_disk_due(rig->disk);
        rig->now_ns = due != UINT64_MAX && due > rig->now_ns ? due : rig->now_ns + 1000;
        (void)js_rig_turn(rig);
        assert_string_equal(rig->js->failure, "");
        serve &= rig->js->ready_to_serve;
    }
    return serve;
}

static void settle(struct server *s)
{
    for (uint32_t i = 0; i < 3 * HOMES; i++) {
        js_rig_settle(&s->rigs[i % HOMES]);
    }
}

static void serve(struct server *s)
{
    for (uint32_t i = 0; !step(s); i++) {
        assert_true(i < STEPS_MAX);
    }
    for (uint32_t i = 0; i < HOMES; i++) {
        js_rig_accounts_changed(&s->rigs[i]);
    }
    settle(s);
}

static void crash(struct server *s, bool power)
{
    for (uint32_t i = 0; i < HOMES; i++) { /* a rename may be in flight on any of them */
        rb_sim_disk_kill(s->rigs[i].disk);
    }
    for (uint32_t i = 0; i < HOMES; i++) {
        js_rig_cut(&s->rigs[i], power);
    }
    rb_js_homes_destroy(s->homes);
}

static struct js_rig *home_of(struct server *s, uint32_t stream, struct rb_js_stream **ret_stream)
{
    const char name[] = { 'S', (char)('0' + stream), '\0' };
    struct js_rig *home = NULL;
    for (uint32_t i = 0; i < HOMES; i++) {
        if (js_rig_stream(&s->rigs[i], name) != NULL) {
            assert_null(home);
            home = &s->rigs[i];
            *ret_stream = js_rig_stream(home, name);
        }
    }
    assert_non_null(home);
    return home;
}

static void publish(struct server *s, uint32_t stream, uint32_t number, const char *wanted)
{
    char subject[16], header[48], body[16];
    struct rb_js_stream *found;
    struct js_rig *rig = home_of(s, stream, &found);
    (void)snprintf(subject, sizeof(subject), "s%u", stream);
    (void)snprintf(header, sizeof(header), "Nats-Msg-Id: %u\r\n", number);
    (void)snprintf(body, sizeof(body), "%u of %u", number, stream);
    js_rig_expect(rig, subject, header, body, wanted);
    js_rig_forget(rig);
}

static void publish_to_all(struct server *s)
{
    char wanted[32];
    (void)snprintf(wanted, sizeof(wanted), "\"seq\":%u}", ++s->message_count);
    for (uint32_t i = 0; i < STREAMS; i++) {
        publish(s, i, s->message_count, wanted);
    }
}

static void check_stream(struct server *s, uint32_t number)
{
    struct rb_js_stream *stream = NULL;
    struct js_rig *rig = home_of(s, number, &stream);
    struct rb_msgstore_state state;
    assert_int_equal(stream->phase, RB_JS_STREAM_SERVING);
    assert_non_null(rb_js_consumer_find(stream, RB_S("C")));
    rb_msgstore_state(stream->store, &state);
    assert_int_equal(state.messages, s->message_count);
    for (uint32_t seq = 1; seq <= s->message_count; seq++) {
        struct rb_message message;
        char body[16];
        int len = snprintf(body, sizeof(body), "%u of %u", seq, number);
        assert_int_equal(js_rig_get(rig, stream, seq, &message), RB_OK);
        assert_int_equal(message.payload.len - message.header_len, len);
        assert_memory_equal(message.payload.ptr + message.header_len, body, len);
    }
    publish(s, number, s->message_count, "\"duplicate\": true");
}

/* No log has a group, and no disk a directory, beside those of its streams. */
static void check_home(struct js_rig *rig, uint32_t least, uint32_t most)
{
    const struct rb_js_account *account = js_rig_js_account(rig);
    uint32_t count = account == NULL ? 0 : account->stream_count, groups = 0, directories = 0;
    struct rb_wal_group_info info;
    const char *name;
    assert_in_range(count, least, most);
    for (uint32_t at = 0; rb_wal_group_next(rig->js->log, &at, &info);) {
        groups += info.id != RB_JS_HOME_GROUP;
        assert_false(rb_js_has_state(rig->js->log, info.id, RB_JS_STATE_MOVING, 0));
    }
    for (uint32_t i = 0; (name = rb_sim_disk_name(rig->disk, i)) != NULL; i++) {
        directories += strncmp(name, "streams/", 8) == 0 && strchr(name + 8, '/') == NULL;
    }
    assert_int_equal(groups, count);
    assert_int_equal(directories, count);
}

static void check(struct server *s, uint32_t shards)
{
    for (uint32_t i = 0; i < STREAMS; i++) {
        check_stream(s, i);
    }
    for (uint32_t i = 0; i < HOMES; i++) {
        check_home(&s->rigs[i], i < shards ? STREAMS / shards : 0,
                   i < shards ? (STREAMS + shards - 1) / shards : 0);
    }
}

static int set_up(void **state)
{
    struct server *s = *state = calloc(1, sizeof(*s));
    struct rb_disk *disks[HOMES];
    for (uint32_t i = 0; i < HOMES; i++) {
        js_rig_init(&s->rigs[i], 5 + i);
        s->rigs[i].home = i;
        s->rigs[i].wal_file_bytes = 256u << 10;
        s->rigs[i].wal_batch_bytes = 64u << 10;
        disks[i] = s->rigs[i].disk;
    }
    rb_sim_disk_join(disks, HOMES);
    start(s, 1);
    serve(s);
    for (uint32_t i = 0; i < STREAMS; i++) {
        char subject[48], json[128];
        (void)snprintf(
            json, sizeof(json),
            "{\"name\":\"S%u\",\"subjects\":[\"s%u\"],\"duplicate_window\":3600000000000}", i, i);
        js_rig_make(&s->rigs[0], json);
        (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.CREATE.S%u.C", i);
        (void)snprintf(json, sizeof(json),
                       "{\"stream_name\":\"S%u\",\"config\":{\"durable_name\":\"C\"}}", i);
        js_rig_expect(&s->rigs[0], subject, NULL, json, "\"created\"");
    }
    publish_to_all(s);
    return 0;
}

static int tear_down(void **state)
{
    struct server *s = *state;
    crash(s, false);
    for (uint32_t i = 0; i < HOMES; i++) {
        js_rig_deinit(&s->rigs[i]);
    }
    free(s);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void restart(struct server *s, uint32_t shards, bool power)
{
    crash(s, power);
    start(s, shards);
    serve(s);
}

/* Ends a start with `to` shards after one step, two steps, and so on. The next start has either number. */
static void crash_at_each_step(struct server *s, uint32_t from, uint32_t to)
{
    bool served = false;
    for (uint32_t steps = 1; !served; steps++) {
        restart(s, from, true);
        check(s, from);
        publish_to_all(s);
        crash(s, true);
        start(s, to);
        for (uint32_t i = 0; i < steps && !served; i++) {
            served = step(s);
        }
        restart(s, steps % 3 == 0 ? from : to, steps % 4 != 0);
        check(s, steps % 3 == 0 ? from : to);
    }
}

TEST(a_crash_while_streams_spread_loses_nothing)
{
    crash_at_each_step(*state, 1, HOMES);
}

TEST(a_crash_while_homes_retire_loses_nothing)
{
    crash_at_each_step(*state, HOMES, 1);
}

TEST(streams_that_are_even_stay)
{
    struct server *s = *state;
    struct rb_js_stream *stream;
    struct js_rig *before[STREAMS];
    restart(s, HOMES, false);
    for (uint32_t i = 0; i < STREAMS; i++) {
        before[i] = home_of(s, i, &stream);
    }
    restart(s, HOMES, false);
    for (uint32_t i = 0; i < STREAMS; i++) {
        assert_ptr_equal(home_of(s, i, &stream), before[i]);
    }
}

/* A mirror asks its origin as soon as the account's home listens. */
TEST(a_request_is_served_before_the_streams_home_has_opened_its_accounts)
{
    struct server *s = *state;
    struct rb_js_stream *stream;
    crash(s, false);
    start(s, HOMES);
    while (!step(s)) {
    }
    struct js_rig *first =
        &s->rigs[rb_js_account_home(s->homes, js_rig_js_account(&s->rigs[0])->ledger->name)];
    js_rig_accounts_changed(first);
    settle(s);
    uint32_t number = 0;
    while (home_of(s, number, &stream) == first) {
        number++;
    }
    char subject[48];
    struct js_rig *home = home_of(s, number, &stream);
    (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.INFO.S%u.C", number);
    js_rig_listen(home, "answer");
    js_rig_publish(first, subject, "answer", NULL, "");
    settle(s);
    assert_int_equal(js_rig_heard(home, "answer"), 1);
    assert_non_null(strstr(js_rig_nth(home, "answer", 0)->body, "\"num_pending\":1"));
}

static bool has_arrival(const struct js_rig *rig)
{
    return !rig->js->ready_to_serve && !rb_list_empty(&rig->js->moving->arrivals);
}

TEST(a_stream_whose_files_cannot_move_is_served_where_it_is)
{
    struct server *s = *state;
    crash(s, false);
    start(s, 2);
    while (!has_arrival(&s->rigs[1])) { /* until then the log renames files of its own */
        assert_false(step(s));
    }
    rb_sim_disk_fail_next(s->rigs[0].disk, RB_DISK_RENAME, RB_ERR_IO);
    serve(s);
    assert_true(js_rig_logged(&s->rigs[0], "stays there, and does not move to shard 1"));
    check_home(&s->rigs[0], 3, 3);
    check_home(&s->rigs[1], 1, 1);
    for (uint32_t i = 0; i < STREAMS; i++) {
        check_stream(s, i);
    }
    restart(s, 2, true);
    check(s, 2);
}
