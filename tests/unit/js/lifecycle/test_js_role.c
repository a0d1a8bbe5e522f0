/* A stream that follows applies what another one leads: it comes to the same state, and nobody
 * hears of it. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "js/lifecycle/lifecycle.h"
#include "js/state/state.h"
#include "js_rig.h"
#include "test.h"

#define SECOND_NS UINT64_C(1000000000)
#define FOOTER_BYTES 24 /* of a stream's state, and the account's name: they differ */

/* Account "A" has the leader and its clients, "$G" has the follower and somebody who listens to
 * everything. */
struct pair {
    struct js_rig *rig;
    struct rb_js_stream *leader, *follower;
    void (*apply)(void *owner, const struct rb_command *command, uint64_t index,
                  const void **ret_outcome); /* the leader's */
    struct rb_account *quiet;
    struct rb_internal_sub all;
    uint32_t heard;
};
static struct pair *the_pair;

static bool hear(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    ((struct pair *)ctx)->heard++;
    return true;
}

static void expect_same_messages(const struct pair *pair, const char *what)
{
    struct rb_msgstore_state leads, follows;
    rb_msgstore_state(pair->leader->store, &leads);
    rb_msgstore_state(pair->follower->store, &follows);
    if (leads.messages != follows.messages || leads.last_seq != follows.last_seq ||
        leads.first_seq != follows.first_seq || leads.bytes != follows.bytes) {
        fail_msg("%s: the leader has %llu messages, the follower %llu", what,
                 (unsigned long long)leads.messages, (unsigned long long)follows.messages);
    }
}

/* A follower in memory applies the command at once. */
static void apply_both(void *owner, const struct rb_command *command, uint64_t index,
                       const void **ret_outcome)
{
    struct rb_js_group *group = &the_pair->follower->group;
    assert_int_equal(rb_js_group_propose(group, command, NULL), RB_OK);
    the_pair->apply(owner, command, index, ret_outcome);
    if (group->options.log == NULL) {
        struct rb_js_outcome *outcome = &the_pair->rig->js->streams->outcome, kept = *outcome;
        (void)rb_js_group_turn(group);
        *outcome = kept;
        char what[32];
        (void)snprintf(what, sizeof(what), "command of type %u", command->type);
        expect_same_messages(the_pair, what);
    }
}

static struct pair *make(const char *json)
{
    struct pair *pair = calloc(1, sizeof(*pair));
    the_pair = pair;
    pair->rig = js_rig_new(5);
    struct rb_js *js = pair->rig->js;
    js_rig_make(pair->rig, json);
    pair->leader = js_rig_stream(pair->rig, "S");
    pair->quiet = rb_account_get(&pair->rig->core, 0);
    pair->all = (struct rb_internal_sub){ .take = hear, .ctx = pair };
    assert_int_equal(rb_account_listen(pair->quiet, RB_S(">"), &pair->all), RB_OK);
    struct rb_js_account *account = rb_js_account_need(js, pair->quiet);
    assert_int_equal(rb_js_stream_make(account, 0, pair->leader->created_ns, pair->leader->config,
                                       &pair->follower),
                     RB_OK);
    pair->follower->replicated = true;
    rb_js_stream_step(pair->follower);
    js_rig_settle(pair->rig);
    assert_int_equal(pair->follower->phase, RB_JS_STREAM_SERVING);
    pair->follower->group.version = pair->leader->group.version; /* its first command is over */
    pair->apply = pair->leader->group.options.apply;
    pair->leader->group.options.apply = apply_both;
    return pair;
}

static void end(struct pair *pair)
{
    void *rig = pair->rig;
    rb_account_unlisten(pair->quiet, &pair->all);
    js_rig_free(&rig);
    free(pair);
}

static struct rb_out state_of(const struct rb_js_stream *stream)
{
    struct rb_js_blob saving = { .part = RB_JS_SAVE_HEAD };
    uint32_t steps = UINT32_MAX;
    rb_out_init(&saving.out, NULL);
    assert_true(rb_js_stream_save(stream, &saving, &steps));
    assert_false(saving.out.failed);
    saving.out.len -= FOOTER_BYTES + stream->account->account->name.len;
    return saving.out;
}

/* After `what`: the same messages, the same state beside them, and the follower told nobody. */
static void expect_same(struct pair *pair, const char *what)
{
    js_rig_settle(pair->rig);
    expect_same_messages(pair, what);
    struct rb_out leads = state_of(pair->leader), follows = state_of(pair->follower);
    bool same = leads.len == follows.len && memcmp(leads.bytes, follows.bytes, leads.len) == 0;
    if (!same) {
        fail_msg("%s: the follower came to another state", what);
    }
    rb_out_deinit(&leads);
    rb_out_deinit(&follows);
    if (pair->heard != 0) {
        fail_msg("%s: the follower sent something", what);
    }
}

static void ask(struct pair *pair, const char *request, const char *body)
{
    char subject[128];
    (void)snprintf(subject, sizeof(subject), "$JS.API.%s", request);
    const char *answer = js_rig_request(pair->rig, subject, NULL, body);
    if (answer == NULL || strstr(answer, "\"error\"") != NULL) {
        fail_msg("%s: %s", request, answer == NULL ? "nothing" : answer);
    }
    expect_same(pair, request);
}

static void publish_all(struct pair *pair)
{
    static const struct {
        const char *subject, *headers;
    } messages[] = {
        { "s.a", NULL },
        { "s.a", "Nats-Msg-Id: one\r\n" },
        { "s.a", "Nats-Msg-Id: one\r\n" },
        { "s.b", "Nats-TTL: 5s\r\n" },
        { "s.b", "Nats-Expected-Last-Sequence: 77\r\n" },
        { "s.c", "Nats-Schedule: @every 2s\r\nNats-Schedule-Target: s.d\r\n" },
        { "s.a", "Nats-Rollup: sub\r\n" },
    };
    for (size_t i = 0; i < sizeof(messages) / sizeof(messages[0]); i++) {
        assert_non_null(
            js_rig_request(pair->rig, messages[i].subject, messages[i].headers, "body"));
        expect_same(pair, messages[i].headers == NULL ? "a message" : messages[i].headers);
    }
}

static void use_consumers(struct pair *pair)
{
    struct js_rig *rig = pair->rig;
    ask(pair, "CONSUMER.DURABLE.CREATE.S.pull",
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"pull\",\"ack_policy\":\"explicit\","
        "\"ack_wait\":1000000000,\"max_deliver\":2}}");
    ask(pair, "CONSUMER.DURABLE.CREATE.S.push",
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"push\",\"ack_policy\":\"none\","
        "\"deliver_subject\":\"pushed\",\"idle_heartbeat\":1000000000}}");
    js_rig_listen(rig, "pushed");
    js_rig_listen(rig, "pulled");
    js_rig_listen(rig, "again.>");
    js_rig_publish(rig, "$JS.API.CONSUMER.MSG.NEXT.S.pull", "pulled", NULL, "{\"batch\":3}");
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "pulled"), 3);
    js_rig_publish(rig, js_rig_nth(rig, "pulled", 1)->reply, NULL, NULL, "+ACK");
    js_rig_publish(rig, "s.a", NULL, NULL, "more");
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "again.a"), 1);
    assert_true(js_rig_heard(rig, "pushed") > 0);
    js_rig_advance(rig, SECOND_NS / 2 * 3); /* the place of a consumer without acks is logged */
    expect_same(pair, "deliveries");
}

/* Lifetimes end and schedules are due, but nobody leads: nothing happens. */
static void leave_alone(struct pair *pair)
{
    struct js_rig *rig = pair->rig;
    struct rb_msgstore_state before, after;
    rb_msgstore_state(pair->follower->store, &before);
    assert_true(before.messages > 0);
    assert_true(js_rig_delete(rig, "S", NULL));
    assert_null(pair->follower->leader);
    js_rig_advance(rig, 2 * 3600 * SECOND_NS);
    (void)rb_account_publish(pair->quiet, RB_S("more"), RB_S("answer"), 0, RB_S("not stored"));
    js_rig_settle(rig);
    rb_msgstore_state(pair->follower->store, &after);
    assert_int_equal(after.messages, before.messages);
    assert_int_equal(after.last_seq, before.last_seq);
    assert_int_equal(pair->heard, 1); /* what was published just now */
}

TEST(follow)
{
    static const char *const storages[] = { "memory", "file" };
    for (size_t i = 0; i < 2; i++) {
        char json[512];
        (void)snprintf(
            json, sizeof(json),
            "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"storage\":\"%s\",\"max_age\":3600000000000,"
            "\"allow_msg_ttl\":true,\"allow_msg_schedules\":true,\"allow_rollup_hdrs\":true,"
            "\"subject_delete_marker_ttl\":60000000000,"
            "\"republish\":{\"src\":\"s.>\",\"dest\":\"again.>\"}}",
            storages[i]);
        struct pair *pair = make(json);
        publish_all(pair);
        use_consumers(pair);
        ask(pair, "CONSUMER.PAUSE.S.pull", "{\"pause_until\":\"2030-01-01T00:00:00Z\"}");
        ask(pair, "STREAM.MSG.DELETE.S", "{\"seq\":5}");
        js_rig_advance(pair->rig, 10 * SECOND_NS); /* a lifetime ends, a schedule is carried out */
        assert_int_equal(pair->follower->state->schedules.map.count, 1);
        expect_same(pair, "time");
        char update[256];
        (void)snprintf(update, sizeof(update),
                       "{\"name\":\"S\",\"subjects\":[\"s.>\",\"more\"],\"storage\":\"%s\","
                       "\"max_msgs\":3,\"max_age\":3600000000000,\"allow_msg_ttl\":true,\"allow_"
                       "msg_schedules\":true,"
                       "\"allow_rollup_hdrs\":true}",
                       storages[i]);
        ask(pair, "STREAM.UPDATE.S", update);
        ask(pair, "CONSUMER.DELETE.S.push", "");
        ask(pair, "STREAM.PURGE.S", "{\"filter\":\"s.a\"}");
        leave_alone(pair);
        end(pair);
    }
}

/* What a consumer was sent ahead of the log decides nothing: the message goes when the log says so, on each replica. */
TEST(interest_by_the_log)
{
    struct pair *pair = make("{\"name\":\"S\",\"subjects\":[\"s.>\"],\"storage\":\"memory\","
                             "\"retention\":\"interest\"}");
    struct js_rig *rig = pair->rig;
    ask(pair, "CONSUMER.DURABLE.CREATE.S.pull",
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"pull\",\"ack_policy\":\"explicit\"}"
        "}");
    ask(pair, "CONSUMER.DURABLE.CREATE.S.push",
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"push\",\"ack_policy\":\"none\","
        "\"deliver_subject\":\"pushed\"}}");
    js_rig_listen(rig, "pulled");
    js_rig_publish(rig, "s.a", NULL, NULL, "x");
    js_rig_publish(rig, "$JS.API.CONSUMER.MSG.NEXT.S.pull", "pulled", NULL, "1");
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "pulled"), 1);
    js_rig_publish(rig, js_rig_nth(rig, "pulled", 0)->reply, NULL, NULL, "+ACK");
    js_rig_listen(rig, "pushed"); /* it is sent in the turn that logs the ack */
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "pushed"), 1);
    expect_same(pair, "interest");
    struct rb_msgstore_state left;
    rb_msgstore_state(pair->leader->store, &left);
    assert_int_equal(left.messages, 0);
    end(pair);
}

static uint32_t heard_line(const struct js_rig *rig, const char *to, const char *line)
{
    uint32_t count = 0;
    const struct js_rig_message *message;
    for (uint32_t n = 0; (message = js_rig_nth(rig, to, n)) != NULL; n++) {
        count += strstr((const char *)message->payload, line) != NULL;
    }
    return count;
}

/* One that loses the lead says so and is silent; one that takes it continues from the log. */
TEST(the_lead_comes_and_goes)
{
    struct js_rig *rig = js_rig_new(7);
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
    struct rb_js_stream *stream = js_rig_stream(rig, "S");
    js_rig_expect(rig, "$JS.API.CONSUMER.DURABLE.CREATE.S.c", NULL,
                  "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"c\",\"ack_policy\":"
                  "\"explicit\",\"ack_wait\":1000000000}}",
                  "\"created\"");
    js_rig_listen(rig, "pulled");
    js_rig_listen(rig, "answer");
    js_rig_publish(rig, "$JS.API.CONSUMER.MSG.NEXT.S.c", "pulled", NULL,
                   "{\"batch\":10,\"expires\":60000000000}");
    js_rig_publish(rig, "s.a", NULL, NULL, "first");
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "pulled"), 1);
    js_rig_publish(rig, "s.a", "answer", NULL, "second"); /* on its way to the log */
    rb_js_stream_follow(stream);
    assert_int_equal(heard_line(rig, "pulled", "409 Leadership Change"), 1);
    js_rig_publish(rig, "s.a", "answer", NULL, "not stored");
    js_rig_advance(rig, 3 * SECOND_NS);
    assert_int_equal(js_rig_heard(rig, "pulled"), 2);
    assert_int_equal(js_rig_heard(rig, "answer"), 0);
    struct rb_msgstore_state stored;
    rb_msgstore_state(stream->store, &stored);
    assert_int_equal(stored.messages, 2); /* the log had the second one */
    js_rig_begin(rig);
    rb_js_stream_lead(stream);
    js_rig_publish(rig, "s.a", "answer", NULL, "third");
    js_rig_publish(rig, "$JS.API.CONSUMER.MSG.NEXT.S.c", "pulled", NULL, "{\"batch\":10}");
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "answer"), 1);
    assert_int_equal(heard_line(rig, "pulled", "first"), 2); /* its ack wait is over */
    assert_int_equal(heard_line(rig, "pulled", "second"), 1);
    assert_int_equal(heard_line(rig, "pulled", "third"), 1);
    void *rig_state = rig;
    js_rig_free(&rig_state);
}
