/* One server carries out what the meta group decided; the test is the meta group, and the only other servers do not answer. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign_inside.h"
#include "js/meta/place.h"
#include "js/replica/peers.h"
#include "js/replica/replica.h"
#include "js/stream/rules.h"
#include "js/stream/stream.h"
#include "js_rig.h"
#include "test.h"

#define SECOND_NS UINT64_C(1000000000)
#define SELF "rig"

struct world {
    struct js_rig rig;
    struct rb_js_peers_options others;
    uint64_t version, incarnation;
    uint32_t answers, settled;
    uint16_t code; /* of the last answer */
};
static struct world *world;

static enum rb_err nobody_there(void *ctx, struct rb_home_id to, enum rb_channel lane,
                                const struct rb_slice *parts, uint32_t part_count)
{
    return RB_ERR_STALE;
}

static void answer_applied(struct rb_js_account *account, struct rb_js_stream *stream,
                           const struct rb_js_assignment_answer *answer,
                           const struct rb_js_error *error)
{
    assert_true(rb_slice_equal(answer->reply, RB_S("reply")));
    assert_true(stream != NULL || error->code != 0);
    world->answers++;
    world->code = error->code;
}

static void settled(struct rb_js_assignment *assignment)
{
    world->settled++;
}

static void open(struct world *w)
{
    js_rig_open(&w->rig);
    w->rig.js->api.answer_applied = answer_applied;
    w->rig.js->assigning->settled = settled;
    w->incarnation = w->rig.js->incarnation;
}

static int begin(void **state)
{
    world = calloc(1, sizeof(*world));
    js_rig_init(&world->rig, 7);
    world->others = (struct rb_js_peers_options){ .replication = { NULL, nobody_there },
                                                  .node = rb_js_server_number(RB_S(SELF)),
                                                  .cluster = 7 };
    world->rig.peers = &world->others;
    open(world);
    js_rig_listen(&world->rig, "reply");
    *state = world;
    return 0;
}

static int end(void **state)
{
    js_rig_close(&world->rig);
    js_rig_deinit(&world->rig);
    free(world);
    return 0;
}

TEST_FIXTURE(begin, end);

/* Turns for `ms` milliseconds. */
static void run(struct world *w, uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i++) {
        js_rig_begin(&w->rig);
        rb_js_assign_turn(w->rig.js);
        js_rig_advance(&w->rig, 1000000);
    }
}

struct record {
    const char *config, *members, *leaving, *first; /* servers separated by blanks */
    const char *preferred, *first_config;
    uint64_t number, created;
    bool deleted, silent;
};

static uint32_t split(const char *text, struct rb_slice *items)
{
    uint32_t count = 0;
    while (text != NULL && *text != '\0') {
        size_t len = strcspn(text, " ");
        items[count++] = rb_slice_of(text, len);
        text += len + (text[len] == ' ');
    }
    return count;
}

/* Others have incarnation 1. */
static struct rb_slice first_of(struct world *w, struct rb_arena *arena, const char *names)
{
    struct rb_slice items[8];
    struct rb_js_server servers[8] = { 0 };
    struct rb_doc_strings members = { items, split(names, items) };
    for (uint32_t i = 0; i < members.count; i++) {
        memcpy(servers[i].name, items[i].ptr, items[i].len);
        servers[i].number = rb_js_server_number(items[i]);
        servers[i].home_count = 1;
        servers[i].incarnations[0] = rb_slice_equal(items[i], RB_S(SELF)) ? w->incarnation : 1;
    }
    return members.count == 0
               ? rb_slice_of(NULL, 0)
               : rb_js_first_members(arena, RB_S("A"), &members, servers, members.count);
}

static const struct rb_js_stream_config *read_config(struct world *w, struct rb_arena *arena,
                                                     const char *json)
{
    char text[RB_DOC_ERROR_MAX];
    struct rb_js_error error;
    struct rb_js_stream_config *config = rb_arena_take(arena, sizeof(*config));
    assert_true(
        rb_doc_read(arena, &rb_js_stream_config_type, rb_slice_text(json), true, config, text));
    assert_true(rb_js_stream_config_valid(js_rig_js_account(&w->rig), config, arena, &error));
    return config;
}

/* A record of the meta group is applied. */
static struct rb_js_assignment *apply(struct world *w, const struct record *record)
{
    static struct rb_js_assignment_answer answer = { { (const uint8_t *)"stream_create", 13 },
                                                     { (const uint8_t *)"reply", 5 } };
    struct rb_arena *arena;
    struct rb_slice members[8], leaving[8];
    struct rb_js_account *account = js_rig_js_account(&w->rig);
    assert_int_equal(rb_arena_create(4096, &arena), RB_OK);
    const struct rb_js_stream_config *config = read_config(w, arena, record->config);
    const struct rb_js_stream_config *first_config =
        record->first_config == NULL ? NULL : read_config(w, arena, record->first_config);
    struct rb_js_meta_record doc = { .account = RB_S("A"),
                                     .config = *config,
                                     .number = record->number,
                                     .created = record->created == 0 ? 5 : record->created,
                                     .members = { members, split(record->members, members) },
                                     .leaving = { leaving, split(record->leaving, leaving) },
                                     .first = first_of(w, arena, record->first),
                                     .first_config = first_config,
                                     .deleted = record->deleted,
                                     .answer = record->silent ? NULL : &answer };
    struct rb_js_assignment *assignment;
    assert_int_equal(rb_js_assignment_set(account, &doc, ++w->version, &assignment), RB_OK);
    rb_js_assign(assignment);
    rb_arena_destroy(arena);
    return assignment;
}

static void publish(struct world *w, uint64_t seq)
{
    char wanted[32];
    (void)snprintf(wanted, sizeof(wanted), "\"seq\":%llu}", (unsigned long long)seq);
    js_rig_expect(&w->rig, "s", NULL, "x", wanted);
}

#define ONE "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":1}"
#define MORE "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":1,\"max_msgs\":2}"
#define THREE "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":3}"

/* Made with the record's time, changed, deleted; each is answered once. */
TEST(alone)
{
    struct world *w = *state;
    apply(w, &(struct record){ .config = ONE, .members = SELF, .first = SELF });
    run(w, 20);
    struct rb_js_stream *stream = js_rig_stream(&w->rig, "S");
    assert_int_equal(stream->created_ns, 5);
    assert_true(rb_js_stream_leads(stream) && !stream->replicated);
    assert_int_equal(w->answers, 1);
    publish(w, 1);
    publish(w, 2);
    publish(w, 3);
    apply(w, &(struct record){ .config = MORE, .members = SELF, .first = SELF, .number = 1 });
    run(w, 20);
    assert_int_equal(w->answers, 2);
    assert_int_equal(w->code, 0);
    struct rb_msgstore_state messages;
    rb_msgstore_state(stream->store, &messages);
    assert_int_equal(messages.first_seq, 2);
    for (int power = 0; power < 2; power++) {
        js_rig_cut(&w->rig, power == 1);
        open(w);
        run(w, 5);
        apply(w, &(struct record){ MORE, SELF, .first = SELF, .number = 1, .silent = true });
        run(w, 20);
        publish(w, 4 + (uint64_t)power);
    }
    assert_int_equal(w->answers, 2);
    apply(w, &(struct record){ MORE, SELF, .number = 1, .deleted = true, .silent = true });
    run(w, 20);
    assert_null(js_rig_stream(&w->rig, "S"));
}

/* On a new disk the only replica is not taken for one that was never made. */
TEST(disk_lost)
{
    struct world *w = *state;
    apply(w, &(struct record){ .config = ONE, .members = SELF, .first = SELF });
    run(w, 20);
    publish(w, 1);
    uint64_t before = w->incarnation;
    js_rig_close(&w->rig);
    js_rig_new_disk(&w->rig, 8);
    open(w);
    w->incarnation = before;
    apply(w, &(struct record){ ONE, SELF, .first = SELF, .number = 1, .silent = true });
    run(w, 3000);
    assert_null(js_rig_request(&w->rig, "s", NULL, "x"));
    assert_non_null(strstr(w->rig.logs[w->rig.log_count - 1], "its only replica"));
}

/* Of three servers two are silent: nobody leads, and nobody is answered. Then this one alone remains. */
TEST(first_of_three)
{
    struct world *w = *state;
    apply(w, &(struct record){ THREE, SELF " b c", .first = SELF " b c" });
    run(w, 3000);
    struct rb_js_stream *stream = js_rig_stream(&w->rig, "S");
    assert_int_equal(rb_js_stream_group_number(stream), 1);
    assert_false(rb_js_stream_leads(stream));
    assert_int_equal(w->answers, 0);
    apply(w, &(struct record){ THREE, "b c", SELF, .number = 1, .silent = true });
    run(w, 100);
    assert_non_null(js_rig_stream(&w->rig, "S"));
    apply(w, &(struct record){ THREE, "b c", .number = 1, .silent = true });
    run(w, 100);
    assert_null(js_rig_stream(&w->rig, "S"));
    assert_int_equal(w->settled, 0);
}

/* On a busy server the other members make their replicas some milliseconds later, and drop the first request. */
TEST(first_member_soon_asks_for_votes_again)
{
    struct world *w = *state;
    const struct rb_js_assignment *assignment =
        apply(w, &(struct record){ THREE, SELF " b c", .first = SELF " b c" });
    run(w, 30);
    assert_in_range(assignment->duty->attempts, 3, 5);
    run(w, 500);
    assert_in_range(assignment->duty->attempts, 6, 9);
}

/* The stream has changed before this first member heard of it: entries of the log are from before that. */
TEST(hears_late)
{
    struct world *w = *state;
    apply(w, &(struct record){
                 "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":3,\"max_msgs\":2}",
                 SELF " b c", .first = SELF " b c", .first_config = THREE, .number = 1,
                 .silent = true });
    run(w, 100);
    assert_int_equal(js_rig_stream(&w->rig, "S")->config->max_msgs, -1);
}

static bool votes(struct world *w)
{
    return rb_js_group_status(&js_rig_stream(&w->rig, "S")->group).voter;
}

/* The stream moves before this first member heard of it: the other one cannot be elected without it. */
TEST(first_member_that_is_leaving)
{
    struct world *w = *state;
    apply(w, &(struct record){ THREE, "b c d", SELF, .number = 1, .silent = true });
    run(w, 100);
    assert_null(js_rig_stream(&w->rig, "S"));
    apply(w, &(struct record){ THREE, "b c d", SELF, SELF " b", .number = 1, .silent = true });
    run(w, 100);
    assert_non_null(js_rig_stream(&w->rig, "S"));
    assert_true(votes(w));
}

/* After damage only the record that makes a stream shows that this home has had no replica of it. */
TEST(damage_and_a_waiting_client)
{
    struct world *w = *state;
    w->rig.js->homes->forgot = true;
    apply(w, &(struct record){ THREE, SELF " b c", .first = SELF " b c" });
    run(w, 100);
    assert_true(votes(w));
    apply(w, &(struct record){ THREE, SELF " b c", .number = 1, .deleted = true, .silent = true });
    run(w, 100);
    w->version++; /* it never sees the record that makes the next stream, only a change of it */
    apply(w,
          &(struct record){ THREE, SELF " b c", .first = SELF " b c", .number = 3, .created = 6 });
    run(w, 100);
    assert_false(votes(w));
}

struct publisher {
    struct rb_js_waiter waiter[200];
    uint32_t proposed, acked;
};
static struct publisher publisher;

static void answered(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    assert_true(err == RB_OK || err == RB_ERR_CANCELED); /* the power goes */
    publisher.acked += err == RB_OK;
}

static void propose(struct world *w)
{
    struct rb_command command = {
        .type = RB_COMMAND_PUBLISH,
        .publish = { .subject = RB_S("s"), .payload = RB_S("x"), .time_ns = 1 },
    };
    struct rb_js_waiter *waiter = &publisher.waiter[publisher.proposed++];
    waiter->done = answered;
    assert_int_equal(rb_js_stream_propose(js_rig_stream(&w->rig, "S"), &command, waiter), RB_OK);
}

static void turn(struct world *w)
{
    js_rig_begin(&w->rig);
    rb_js_assign_turn(w->rig.js);
    js_rig_turn(&w->rig);
    w->rig.now_ns += 20000;
}

/* A stream that is alone gets others. Meanwhile it takes a message in each turn; all that were
 * acknowledged are there when the power goes after any of them. */
TEST(grows)
{
    struct world *w = *state;
    uint32_t alone = 0, several = 0;
    for (uint32_t turns = 1; several < 20 && turns < 150; turns++) {
        w->version = 0;
        memset(&publisher, 0, sizeof(publisher));
        apply(w, &(struct record){ ONE, SELF, .first = SELF });
        run(w, 20);
        apply(w, &(struct record){ THREE, SELF " b c", .first = SELF, .number = 1 });
        for (uint32_t i = 0; i < turns; i++) {
            propose(w);
            turn(w);
        }
        alone += js_rig_stream(&w->rig, "S")->group.replica == NULL;
        several += js_rig_stream(&w->rig, "S")->group.replica != NULL;
        js_rig_cut(&w->rig, true);
        open(w);
        js_rig_advance(&w->rig, SECOND_NS / 10);
        struct rb_js_stream *stream = js_rig_stream(&w->rig, "S");
        struct rb_msgstore_state messages;
        rb_msgstore_state(stream->store, &messages);
        assert_true(rb_js_stream_leads(stream));
        assert_in_range(messages.last_seq, publisher.acked, publisher.proposed);
        apply(w,
              &(struct record){ THREE, SELF " b c", .first = SELF, .number = 1, .silent = true });
        run(w, 100);
        assert_true(stream->replicated && rb_js_stream_leads(stream));
        assert_int_equal(rb_js_stream_group_number(stream), 1);
        publish(w, messages.last_seq + 1);
        js_rig_close(&w->rig);
        js_rig_new_disk(&w->rig, turns);
        open(w);
    }
    assert_true(alone > 5 && several == 20);
}

TEST(another_stream)
{
    struct world *w = *state;
    js_rig_make(&w->rig, ONE);
    publish(w, 1);
    apply(w, &(struct record){ THREE, "b c d", .created = 77 });
    run(w, 100);
    assert_int_equal(js_rig_stream(&w->rig, "S")->phase, RB_JS_STREAM_OFFLINE);
    apply(w, &(struct record){ THREE, SELF " b c", .created = 77, .number = 1, .deleted = true });
    run(w, 100);
    assert_non_null(js_rig_stream(&w->rig, "S"));
    js_rig_close(&w->rig);
    open(w);
    publish(w, 2);
}
