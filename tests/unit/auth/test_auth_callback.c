/* test_auth_callback.c - logins that an embedding program decides, at once, later and too late. */
#include "auth/auth.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "ringbus/check.h"
#include "auth/custom.h"
#include "auth_rig.h"
#include "test.h"

TEST_FIXTURE(auth_rig_setup, auth_rig_teardown);

/* The next answer of the callback, and the request it saw. */
struct program {
    void (*act)(struct program *program, struct rb_auth_ticket *ticket);
    struct rb_auth_ticket *kept;
    struct rb_auth_grant grant;
    char seen_user[32], seen_ip[32], seen_type[16], seen_email[16];
    bool seen_signed;
    pthread_t thread;
};

static void decide(void *ctx, const struct rb_auth_offer *offer, struct rb_auth_ticket *ticket)
{
    struct program *program = ctx;
    rb_assert(offer == rb_auth_ticket_offer(ticket));
    snprintf(program->seen_user, sizeof(program->seen_user), "%s", offer->user);
    snprintf(program->seen_ip, sizeof(program->seen_ip), "%s", offer->peer_ip);
    snprintf(program->seen_type, sizeof(program->seen_type), "%s", offer->connection_type);
    snprintf(program->seen_email, sizeof(program->seen_email), "%s",
             offer->email_count > 0 ? offer->emails[0] : "");
    program->seen_signed = rb_auth_offer_signed(offer);
    program->act(program, ticket);
}

static void install(struct fixture *f, struct program *program)
{
    f->hook = (struct rb_auth_hook){ .decide = decide, .ctx = program };
    f->context.hook = &f->hook;
    f->policy->custom = true;
}

static void act_accept(struct program *program, struct rb_auth_ticket *ticket)
{
    rb_assert(rb_auth_ticket_accept(ticket, &program->grant) == RB_AUTH_ANSWERED);
    rb_assert(rb_auth_ticket_accept(ticket, &program->grant) == RB_AUTH_LATE);
    rb_assert(rb_auth_ticket_refuse(ticket, "twice") == RB_AUTH_LATE);
}

TEST(the_callback_grants)
{
    struct fixture *f = *state;
    const char *const publish[] = { "a.>" }, *const subscribe[] = { "b q", "c.*" };
    const struct rb_auth_rules rules = {
        .publish_allow = publish,
        .publish_allow_count = 1,
        .subscribe_allow = subscribe,
        .subscribe_allow_count = 2,
        .subscribe_deny = subscribe,
        .subscribe_deny_count = 0,
        .responses = true,
    };
    struct program program = { .act = act_accept,
                               .grant = { .user = "ann", .account = "APP", .rules = &rules } };
    const struct rb_slice email = RB_S("a@b.c");
    const struct rb_auth_cert cert = { .emails = &email, .email_count = 1, .der = RB_S("\1\2") };
    install(f, &program);
    add_user(f, "bob", "b"); /* is not looked at */
    struct rb_verdict verdict =
        JUDGE(f, .user = RB_S("bob"), .nkey = rb_slice_text(f->nkey_text), .cert = &cert,
              .sig = rb_slice_text(f->sig_text), .peer = { .family = 4, .ip = { 10, 0, 0, 7 } });
    assert_int_equal(verdict.kind, RB_VERDICT_ACCEPT);
    assert_false(f->waited);
    assert_int_equal(verdict.identity, RB_IDENTITY_CUSTOM);
    assert_true(rb_slice_equal(verdict.account, RB_S("APP")));
    assert_null(verdict.user);
    assert_true(rb_slice_equal(verdict.name, RB_S("ann")));
    const struct rb_permissions *permissions = verdict.permissions;
    assert_true(permissions->publish_allow.set && permissions->publish_allow.count == 1);
    assert_false(permissions->publish_deny.set);
    assert_true(permissions->subscribe_deny.set && permissions->subscribe_deny.count == 0);
    const struct rb_perm_entry *entries = permissions->subscribe_allow.entries;
    assert_true(rb_slice_equal(entries[0].subject, RB_S("b")));
    assert_true(rb_slice_equal(entries[0].queue, RB_S("q")));
    assert_true(rb_slice_equal(entries[1].subject, RB_S("c.*")) && entries[1].queue.len == 0);
    assert_true(permissions->responses && permissions->responses_max == 1);
    assert_int_equal(permissions->responses_ttl_ns, INT64_C(120000000000));
    rb_auth_custom_release(rb_auth_custom_hold(verdict.custom));
    rb_auth_custom_release(verdict.custom);
    assert_string_equal(program.seen_user, "bob");
    assert_string_equal(program.seen_ip, "10.0.0.7");
    assert_string_equal(program.seen_type, "STANDARD");
    assert_string_equal(program.seen_email, "a@b.c");
    assert_true(program.seen_signed);
    assert_true(rb_policy_nonce_required(f->policy) &&
                rb_policy_auth_required(f->policy, RB_TYPE_STANDARD));
    assert_null(rb_auth_anonymous(f->policy, RB_TYPE_STANDARD));
}

static void act_refuse(struct program *program, struct rb_auth_ticket *ticket)
{
    rb_assert(rb_auth_ticket_refuse(ticket, "not\ntoday") == RB_AUTH_ANSWERED);
}

static void act_refuse_silently(struct program *program, struct rb_auth_ticket *ticket)
{
    rb_assert(rb_auth_ticket_refuse(ticket, NULL) == RB_AUTH_ANSWERED);
}

static void act_nothing(struct program *program, struct rb_auth_ticket *ticket)
{
}

static void act_keep_and_drop(struct program *program, struct rb_auth_ticket *ticket)
{
    rb_auth_ticket_keep(ticket);
    rb_auth_ticket_drop(ticket);
}

TEST(the_callback_refuses)
{
    struct fixture *f = *state;
    struct program program = { .act = act_refuse };
    install(f, &program);
    struct rb_verdict verdict = JUDGE(f, .user = RB_S("x"));
    assert_int_equal(verdict.kind, RB_VERDICT_REFUSE);
    assert_string_equal(verdict.reason, "not\\ntoday"); /* fit for a log line */
    rb_auth_custom_release(verdict.custom);
    void (*const silent[])(struct program *, struct rb_auth_ticket *) = { act_refuse_silently,
                                                                          act_nothing,
                                                                          act_keep_and_drop };
    for (size_t i = 0; i < 3; i++) {
        program.act = silent[i];
        verdict = JUDGE(f, .user = RB_S("x"));
        assert_int_equal(verdict.kind, RB_VERDICT_REFUSE);
        assert_false(f->waited);
        assert_null(verdict.custom);
    }
    REFUSES(f, .user = RB_S("x\0y")); /* would look like "x" */
    f->context.hook = NULL;
    REFUSES(f, .user = RB_S("x"));
}

static void act_try_bad_grants(struct program *program, struct rb_auth_ticket *ticket)
{
    static const char *const bad[] = { "",      ".",     "a.", ".a",   "a..b", ">.a",
                                       "a.>.b", "a b c", " a", "a\tb", "a ",   NULL };
    static char long_text[RB_AUTH_SUBJECT_BYTES_MAX + 2];
    memset(long_text, 'x', sizeof(long_text) - 1);
    struct rb_auth_grant grant = { .account = "NONE" };
    rb_assert(rb_auth_ticket_accept(ticket, &grant) == RB_AUTH_UNKNOWN_ACCOUNT);
    grant = (struct rb_auth_grant){ .user = long_text };
    rb_assert(rb_auth_ticket_accept(ticket, &grant) == RB_AUTH_BAD_NAME);
    grant.user = "a\nb";
    rb_assert(rb_auth_ticket_accept(ticket, &grant) == RB_AUTH_BAD_NAME);
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        const struct rb_auth_rules rules = { .subscribe_deny = &bad[i], .subscribe_deny_count = 1 };
        grant = (struct rb_auth_grant){ .rules = &rules };
        rb_assert(rb_auth_ticket_accept(ticket, &grant) == RB_AUTH_BAD_SUBJECT);
    }
    const char *const queue = "a q", *const long_subject = long_text;
    struct rb_auth_rules rules = { .publish_deny = &queue, .publish_deny_count = 1 };
    grant.rules = &rules;
    rb_assert(rb_auth_ticket_accept(ticket, &grant) == RB_AUTH_BAD_SUBJECT);
    rules.publish_deny = &long_subject;
    rb_assert(rb_auth_ticket_accept(ticket, &grant) == RB_AUTH_BAD_SUBJECT);
    rules.publish_deny = NULL;
    rb_assert(rb_auth_ticket_accept(ticket, &grant) == RB_AUTH_BAD_SUBJECT); /* NULL with a count */
    rules.publish_deny = &queue;
    rules.publish_deny_count = RB_AUTH_SUBJECTS_MAX + 1;
    rb_assert(rb_auth_ticket_accept(ticket, &grant) == RB_AUTH_BAD_SUBJECT);
    act_accept(program, ticket); /* the client still waits */
}

TEST(bad_grants_leave_the_ticket_open)
{
    struct fixture *f = *state;
    struct program program = { .act = act_try_bad_grants };
    install(f, &program);
    struct rb_verdict verdict = JUDGE(f, .user = RB_S("x"));
    assert_int_equal(verdict.kind, RB_VERDICT_ACCEPT);
    assert_int_equal(verdict.account.len, 0);
    assert_true(verdict.name.len == 0 && verdict.permissions == NULL);
    rb_auth_custom_release(verdict.custom);
}

static void act_keep(struct program *program, struct rb_auth_ticket *ticket)
{
    rb_auth_ticket_keep(ticket);
    program->kept = ticket;
}

/* Starts a wait whose ticket the program keeps. */
static struct rb_auth_wait *begin_kept(struct fixture *f, struct program *program)
{
    const struct rb_auth_request request = { .type = RB_TYPE_WEBSOCKET, .user = RB_S("late") };
    struct rb_auth_wait *wait = NULL;
    program->act = act_keep;
    install(f, program);
    if (!f->policy->sealed) {
        assert_int_equal(rb_policy_seal(f->policy), RB_OK);
    }
    assert_int_equal(rb_auth_begin(&f->context, &request, &wait).kind, RB_VERDICT_LATER);
    assert_null(rb_work_done(f->work, 0));
    return wait;
}

static struct rb_verdict come_home(struct fixture *f, struct rb_auth_wait *wait)
{
    struct rb_job *job;
    while ((job = rb_work_done(f->work, 0)) == NULL) {
        sched_yield();
    }
    assert_ptr_equal(rb_auth_wait_of(job), wait);
    assert_null(rb_work_done(f->work, 0));
    return rb_auth_finish(wait);
}

TEST(answers_that_come_later)
{
    struct fixture *f = *state;
    struct program program = { .grant = { .user = "ann" } };
    struct rb_auth_wait *wait = begin_kept(f, &program);
    assert_string_equal(rb_auth_ticket_offer(program.kept)->user, "late");
    assert_string_equal(rb_auth_ticket_offer(program.kept)->connection_type, "WEBSOCKET");
    assert_int_equal(rb_auth_ticket_accept(program.kept, &program.grant), RB_AUTH_ANSWERED);
    struct rb_verdict verdict = come_home(f, wait);
    assert_int_equal(verdict.kind, RB_VERDICT_ACCEPT);
    assert_true(rb_slice_equal(verdict.name, RB_S("ann")));
    rb_auth_custom_release(verdict.custom);
    assert_int_equal(rb_auth_ticket_accept(program.kept, &program.grant), RB_AUTH_LATE);
    assert_string_equal(rb_auth_ticket_offer(program.kept)->user, "late");
    rb_auth_ticket_drop(program.kept);
    wait = begin_kept(f, &program); /* let go of without an answer */
    rb_auth_ticket_drop(program.kept);
    assert_int_equal(come_home(f, wait).kind, RB_VERDICT_REFUSE);
}

/* The connection goes away, then the server; the program still has its ticket. */
TEST(answers_that_come_too_late)
{
    struct fixture *f = *state;
    struct program program = { 0 };
    struct rb_auth_wait *wait = begin_kept(f, &program);
    rb_auth_cancel(wait);
    assert_int_equal(rb_auth_ticket_accept(program.kept, &program.grant), RB_AUTH_LATE);
    assert_int_equal(come_home(f, wait).kind, RB_VERDICT_REFUSE);
    rb_policy_release(f->policy);
    rb_work_destroy(f->work);
    assert_int_equal(rb_auth_ticket_refuse(program.kept, "x"), RB_AUTH_LATE);
    rb_auth_ticket_keep(program.kept);
    rb_auth_ticket_drop(program.kept);
    assert_string_equal(rb_auth_ticket_offer(program.kept)->user, "late");
    rb_auth_ticket_drop(program.kept);
    /* Answered, but gone before the answer was taken. */
    setup_policy(f);
    const struct rb_work_options options = { .home_count = 1 };
    assert_int_equal(rb_work_create(&options, &f->work), RB_OK);
    f->context.work = f->work;
    wait = begin_kept(f, &program);
    assert_int_equal(rb_auth_ticket_accept(program.kept, &program.grant), RB_AUTH_ANSWERED);
    rb_auth_ticket_drop(program.kept);
    rb_auth_cancel(wait);
    assert_int_equal(come_home(f, wait).kind, RB_VERDICT_REFUSE);
}

static void *run_program(void *arg)
{
    struct program *program = arg;
    (void)rb_auth_ticket_accept(program->kept, &program->grant);
    rb_auth_ticket_drop(program->kept);
    return NULL;
}

static void act_in_a_thread(struct program *program, struct rb_auth_ticket *ticket)
{
    act_keep(program, ticket);
    rb_assert(pthread_create(&program->thread, NULL, run_program, program) == 0);
}

/* The program answers on a thread of its own while the connection may be given up: one of both
 * counts. */
TEST(answers_race_with_the_end)
{
    struct fixture *f = *state;
    struct program program = { .act = act_in_a_thread, .grant = { .account = "APP" } };
    install(f, &program);
    assert_int_equal(rb_policy_seal(f->policy), RB_OK);
    const struct rb_auth_request request = { .type = RB_TYPE_STANDARD };
    for (int round = 0; round < 300; round++) {
        struct rb_auth_wait *wait = NULL;
        struct rb_verdict verdict = rb_auth_begin(&f->context, &request, &wait);
        if (verdict.kind == RB_VERDICT_LATER) {
            if (round % 2 == 0) {
                rb_auth_cancel(wait);
            }
            verdict = come_home(f, wait);
        }
        if (round % 2 == 1) {
            assert_int_equal(verdict.kind, RB_VERDICT_ACCEPT);
        }
        rb_auth_custom_release(verdict.custom);
        assert_int_equal(pthread_join(program.thread, NULL), 0);
    }
}
