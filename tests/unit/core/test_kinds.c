/* What a kind of connection can build on: its own form of messages, their origin, and logins that a message completes. */
#include "shards_rig.h"

#include "core/deliver/deliver.h"
#include "core/deliver/delivery.h"
#include "test.h"

TEST_FIXTURE(shards_rig_setup, shards_rig_teardown);

static bool write_own_form(struct rb_delivery *delivery, struct rb_sub *sub)
{
    char text[128];
    const struct rb_msg *msg = delivery->msg;
    (void)snprintf(text, sizeof(text), "<%.*s kind %u shard %u cid %u>", RB_S_ARG(msg->payload),
                   msg->origin.kind, msg->origin.shard, (unsigned)msg->origin.cid);
    rb_conn_write(sub->conn, rb_slice_text(text));
    return true;
}

TEST(a_kind_writes_its_messages_and_sees_their_origin)
{
    static struct rb_conn_kind kind;
    struct fixture *f = *state;
    struct rb_conn *conn = conn_of(f, 0);
    char wanted[256];
    kind = *conn->client.kind;
    kind.write_msg = write_own_form;
    conn->client.kind = &kind;
    f->heard_len[0] = 0;
    say(f, 1, "PUB to 1\r\na\r\nPUB to 1\r\nb\r\n");
    pass(f, 1000);
    say(f, 0, "PUB to 1\r\nc\r\n");
    pass(f, 1000);
    assert_true(rb_account_publish(conn->account, RB_S("to"), RB_S(""), 0, RB_S("d")));
    pass(f, 1000);
    unsigned remote = (unsigned)conn_of(f, 1)->client.cid;
    (void)snprintf(wanted, sizeof(wanted),
                   "<a kind 1 shard 1 cid %u><b kind 1 shard 1 cid %u><c kind 1 shard 0 cid %u><d "
                   "kind 0 shard 0 cid 0>",
                   remote, remote, (unsigned)conn->client.cid);
    assert_string_equal(f->heard[0], wanted);
    assert_int_equal(conn->out_msgs, 4);
    assert_non_null(strstr(f->heard[1], "MSG to 1 1\r\nc\r\n"));
}

struct callout {
    struct rb_internal_sub internal;
    uint64_t cid, lifetime_ns;
    uint32_t answered, late;
};

static bool take_answer(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct callout *callout = ctx;
    const struct rb_verdict verdict = { .kind = msg->payload.len > 0 ? RB_VERDICT_ACCEPT
                                                                     : RB_VERDICT_REFUSE,
                                        .identity = RB_IDENTITY_CUSTOM,
                                        .name = msg->payload,
                                        .lifetime_ns = callout->lifetime_ns };
    bool answered = rb_conn_answer_login(account->core, callout->cid, &verdict);
    callout->answered += answered;
    callout->late += !answered;
    return true;
}

/* The client of shard 1 waits, with a message of its own behind the login; that of shard 0 may answer. */
static struct rb_account *ask(struct fixture *f, struct callout *callout)
{
    struct rb_conn *conn = conn_of(f, 1);
    callout->internal = (struct rb_internal_sub){ .take = take_answer, .ctx = callout };
    callout->cid = conn->client.cid;
    assert_int_equal(rb_account_listen(conn->account, RB_S("answer"), &callout->internal), RB_OK);
    rb_conn_await_verdict(conn, NULL);
    say(f, 1, "PUB to 4\r\nheld\r\n");
    pass(f, 1000);
    assert_null(strstr(f->heard[0], "held"));
    return conn->account;
}

TEST(a_message_completes_a_login_that_then_expires)
{
    struct fixture *f = *state;
    struct callout callout = { .lifetime_ns = 5 * SECOND_NS / 2 };
    struct rb_account *account = ask(f, &callout);
    say(f, 0, "PUB answer 3\r\nann\r\nPUB answer 3\r\nbob\r\n");
    pass(f, 1000);
    assert_true(callout.answered == 1 && callout.late == 1);
    assert_true(rb_slice_equal(conn_of(f, 1)->client.identity, RB_S("ann")));
    assert_non_null(strstr(f->heard[0], "held"));
    pass(f, 12 * SECOND_NS / 5);
    assert_null(strstr(f->heard[1], "-ERR"));
    pass(f, SECOND_NS / 5);
    assert_non_null(strstr(f->heard[1], "-ERR 'User Authentication Expired'\r\n"));
    assert_null(conn_of(f, 1));
    rb_account_unlisten(account, &callout.internal);
}

TEST(a_message_refuses_a_login)
{
    struct fixture *f = *state;
    struct callout callout = { 0 };
    struct rb_account *account = ask(f, &callout);
    say(f, 0, "PUB answer 0\r\n\r\n");
    pass(f, 1000);
    assert_non_null(strstr(f->heard[1], "-ERR 'Authorization Violation'\r\n"));
    assert_null(strstr(f->heard[0], "held"));
    rb_account_unlisten(account, &callout.internal);
}

TEST(an_answer_for_a_connection_that_has_gone_changes_nothing)
{
    struct fixture *f = *state;
    struct callout callout = { 0 };
    struct rb_account *account = ask(f, &callout);
    rb_conn_want_end(conn_of(f, 1), RB_CLOSE_KICKED, true);
    pass(f, 1000);
    assert_null(conn_of(f, 1));
    say(f, 0, "PUB answer 3\r\nann\r\n");
    pass(f, 1000);
    assert_true(callout.answered == 0 && callout.late == 1);
    rb_account_unlisten(account, &callout.internal);
}
