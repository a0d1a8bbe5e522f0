/* test_auth.c - the identity of a connection: the order of checks, and every proof. */
#include "auth/auth.h"

#include <stdio.h>
#include <stdlib.h>

#include "auth_rig.h"
#include "test.h"

TEST_FIXTURE(auth_rig_setup, auth_rig_teardown);

#define HORSE "$2a$04$ouP9y98wtTSy6iTqUtDffecKNvP4IKZtt9TuZGdaGt0PnpN4KacMy" /* correct horse */

static struct rb_policy_user *add_nkey(struct fixture *f)
{
    struct rb_policy_user *user = add_user(f, NULL, NULL);
    user->nkey = rb_slice_text(f->nkey_text);
    return user;
}

#define ACCEPTS(f, ...) assert_int_equal(JUDGE(f, __VA_ARGS__).kind, RB_VERDICT_ACCEPT)

TEST(nothing_required_accepts_anything)
{
    struct fixture *f = *state;
    struct rb_verdict verdict = JUDGE(f, .user = RB_S("x"), .pass = RB_S("y"));
    assert_int_equal(verdict.kind, RB_VERDICT_ACCEPT);
    assert_int_equal(verdict.identity, RB_IDENTITY_NONE);
    assert_int_equal(verdict.account.len, 0);
    assert_null(verdict.permissions);
    assert_false(rb_policy_auth_required(f->policy, RB_TYPE_STANDARD));
    assert_false(rb_policy_nonce_required(f->policy));
}

TEST(login_by_token_or_user)
{
    struct fixture *f = *state;
    const struct rb_policy_login none = { .no_auth_user = -1 },
                                 token = { .token = RB_S("t"), .no_auth_user = -1 },
                                 user = { .user = RB_S("u"),
                                          .pass = RB_S("p"),
                                          .no_auth_user = -1 };
    f->policy->login = none;
    assert_false(rb_policy_auth_required(f->policy, RB_TYPE_STANDARD));
    ACCEPTS(f, .user = RB_S("x"));
    f->policy->login = token;
    assert_true(rb_policy_auth_required(f->policy, RB_TYPE_STANDARD));
    ACCEPTS(f, .token = RB_S("t"));
    REFUSES(f, .token = RB_S(""));
    f->policy->login = user;
    assert_true(rb_policy_auth_required(f->policy, RB_TYPE_STANDARD));
    ACCEPTS(f, .user = RB_S("u"), .pass = RB_S("p"));
    REFUSES(f, .user = RB_S("u"), .pass = RB_S("u"));
    REFUSES(f, .user = RB_S("p"), .pass = RB_S("p"));
}

TEST(token_and_single_user)
{
    struct fixture *f = *state;
    f->policy->login.token = RB_S("tok");
    f->policy->default_permissions = &f->permissions;
    struct rb_verdict verdict = JUDGE(f, .token = RB_S("tok"));
    assert_int_equal(verdict.identity, RB_IDENTITY_TOKEN);
    assert_int_equal(verdict.name.len, 0);
    assert_null(verdict.permissions);
    REFUSES(f, .token = RB_S("tok2"));
    REFUSES(f, .user = RB_S("tok"), .pass = RB_S("tok"));
    REFUSES(f, .name = RB_S("nothing"));
    assert_true(rb_policy_auth_required(f->policy, RB_TYPE_STANDARD));
    f->policy->login =
        (struct rb_policy_login){ .user = RB_S("u"), .pass = RB_S("p"), .no_auth_user = -1 };
    verdict = JUDGE(f, .user = RB_S("u"), .pass = RB_S("p"));
    assert_int_equal(verdict.identity, RB_IDENTITY_USER);
    assert_true(rb_slice_equal(verdict.name, RB_S("u")));
    assert_null(verdict.permissions);
    REFUSES(f, .user = RB_S("u"), .pass = RB_S("q"));
    REFUSES(f, .user = RB_S("v"), .pass = RB_S("p"));
    REFUSES(f, .pass = RB_S("p"));
    REFUSES(f, .token = RB_S("p"));
}

TEST(hashes_of_token_and_single_user)
{
    struct fixture *f = *state;
    f->policy->login.token = RB_S(HORSE);
    ACCEPTS(f, .token = RB_S("correct horse"));
    assert_true(f->waited);
    REFUSES(f, .token = RB_S(HORSE)); /* the hash itself is no secret */
    assert_true(f->waited);
    REFUSES(f, .user = RB_S("x"));
    assert_false(f->waited);
    f->policy->login.token = RB_S("");
    f->policy->login.user = RB_S("u");
    f->policy->login.pass = RB_S(HORSE);
    ACCEPTS(f, .user = RB_S("u"), .pass = RB_S("correct horse"));
    REFUSES(f, .user = RB_S("u"), .pass = RB_S("wrong"));
    REFUSES(f, .user = RB_S("v"), .pass = RB_S("correct horse"));
    assert_true(f->waited); /* an unknown name takes as long */
}

TEST(users_by_name)
{
    struct fixture *f = *state;
    struct rb_policy_user *ann = add_user(f, "ann", "a"), *web = add_user(f, "web", "w");
    ann->account = 2;
    ann->permissions = &f->permissions;
    web->types = RB_TYPE_WEBSOCKET;
    struct rb_verdict verdict = JUDGE(f, .user = RB_S("ann"), .pass = RB_S("a"));
    assert_int_equal(verdict.kind, RB_VERDICT_ACCEPT);
    assert_int_equal(verdict.identity, RB_IDENTITY_USER);
    assert_true(rb_slice_equal(verdict.account, RB_S("APP")));
    assert_ptr_equal(verdict.user, ann);
    assert_ptr_equal(verdict.permissions, &f->permissions);
    assert_true(rb_slice_equal(verdict.name, RB_S("ann")));
    REFUSES(f, .user = RB_S("ann"), .pass = RB_S("w"));
    REFUSES(f, .user = RB_S("bob"), .pass = RB_S("a"));
    assert_false(f->waited); /* no user has a hash: nothing is slow here */
    REFUSES(f, .user = RB_S("ann"));
    REFUSES(f, .pass = RB_S("a"));
    REFUSES(f, .token = RB_S("a"));
    REFUSES(f, .name = RB_S("x"));
    REFUSES(f, .nkey = rb_slice_text(f->nkey_text), .sig = rb_slice_text(f->sig_text));
    REFUSES(f, .user = RB_S("web"), .pass = RB_S("w"));
    ACCEPTS(f, .user = RB_S("web"), .pass = RB_S("w"), .type = RB_TYPE_WEBSOCKET);
    ACCEPTS(f, .user = RB_S("ann"), .pass = RB_S("a"), .jwt = RB_S("ignored"));
}

/* Each refusal by name takes a hash, whatever the reason: the time does not tell which names there
 * are. */
TEST(refusals_by_name_take_equally_long)
{
    struct fixture *f = *state;
    add_user(f, "plain", "p");
    add_user(f, "hashed", HORSE);
    add_user(f, "web", "w")->types = RB_TYPE_WEBSOCKET;
    add_user(f, "proxied", "x")->proxy_required = true;
    static const char *const names[] = { "plain", "hashed", "web", "proxied", "unknown" };
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        REFUSES(f, .user = rb_slice_text(names[i]), .pass = RB_S("wrong"));
        assert_true(f->waited);
        /* The password of the stand-in opens nothing but its own door. */
        struct rb_verdict verdict =
            JUDGE(f, .user = rb_slice_text(names[i]), .pass = RB_S("correct horse"));
        assert_int_equal(verdict.kind, i == 1 ? RB_VERDICT_ACCEPT : RB_VERDICT_REFUSE);
        assert_true(f->waited);
    }
    assert_int_equal(JUDGE(f, .user = RB_S("proxied"), .pass = RB_S("x")).refusal,
                     RB_REFUSAL_PROXY_REQUIRED);
    ACCEPTS(f, .user = RB_S("plain"), .pass = RB_S("p"));
    assert_false(f->waited);
}

TEST(nkeys_sign_the_nonce)
{
    struct fixture *f = *state;
    add_user(f, "ann", "a");
    struct rb_policy_user *user = add_nkey(f);
    struct rb_slice nkey = rb_slice_text(f->nkey_text), sig = rb_slice_text(f->sig_text);
    struct rb_verdict verdict = JUDGE(f, .nkey = nkey, .sig = sig);
    assert_int_equal(verdict.kind, RB_VERDICT_ACCEPT);
    assert_int_equal(verdict.identity, RB_IDENTITY_NKEY);
    assert_ptr_equal(verdict.user, user);
    assert_true(rb_slice_equal(verdict.name, nkey));
    assert_true(rb_policy_nonce_required(f->policy));
    REFUSES(f, .nkey = nkey);
    REFUSES(f, .nkey = nkey, .sig = RB_S("AAAA"));
    f->sig_text[3] = f->sig_text[3] == 'A' ? 'B' : 'A';
    REFUSES(f, .nkey = nkey, .sig = sig);
    REFUSES(f, .nkey = nkey, .user = RB_S("ann"), .pass = RB_S("a")); /* no second chance */
    REFUSES(f, .nkey = RB_S("UUNKNOWN"), .user = RB_S("ann"), .pass = RB_S("a"));
    ACCEPTS(f, .user = RB_S("ann"), .pass = RB_S("a"));
    user->types = RB_TYPE_MQTT;
    REFUSES(f, .nkey = nkey, .sig = sig);
}

TEST(no_auth_user_named)
{
    struct fixture *f = *state;
    struct rb_policy_user *anonymous = add_user(f, "anon", "secret");
    add_user(f, "ann", "a");
    f->policy->login.no_auth_user = 0;
    assert_ptr_equal(JUDGE(f, .name = RB_S("x")).user, anonymous);
    assert_ptr_equal(JUDGE(f, .jwt = RB_S("x"), .sig = RB_S("y")).user, anonymous);
    assert_ptr_equal(JUDGE(f, .nkey = RB_S("Ux")).user,
                     anonymous); /* no nkeys here: not looked at */
    assert_ptr_equal(rb_auth_anonymous(f->policy, RB_TYPE_STANDARD), anonymous);
    REFUSES(f, .user = RB_S("anon"));
    REFUSES(f, .pass = RB_S("secret"));
    REFUSES(f, .token = RB_S("x"));
    REFUSES(f, .user = RB_S("bob"));
    ACCEPTS(f, .user = RB_S("anon"), .pass = RB_S("secret"));
    anonymous->types = RB_TYPE_WEBSOCKET;
    REFUSES(f, .name = RB_S("x"));
    assert_null(rb_auth_anonymous(f->policy, RB_TYPE_STANDARD));
    anonymous->types = RB_TYPE_ALL;
    anonymous->pass = RB_S(HORSE);
    REFUSES(f, .name = RB_S("x"));
    assert_null(rb_auth_anonymous(f->policy, RB_TYPE_STANDARD));
}

TEST(no_auth_user_by_nkey)
{
    struct fixture *f = *state;
    struct rb_policy_user *anonymous = add_nkey(f);
    f->policy->login.no_auth_user = 0;
    assert_ptr_equal(JUDGE(f, .name = RB_S("x")).user, anonymous);
    assert_ptr_equal(JUDGE(f, .nkey = rb_slice_text(f->nkey_text)).user, anonymous);
    REFUSES(f, .nkey = RB_S("Ux"));
    REFUSES(f, .user = RB_S("x"));
}

TEST(a_websocket_block_of_its_own)
{
    struct fixture *f = *state;
    f->policy->websocket_login.overrides = true;
    f->policy->websocket_login.token = RB_S("web");
    ACCEPTS(f, .name = RB_S("x"));
    REFUSES(f, .type = RB_TYPE_WEBSOCKET);
    ACCEPTS(f, .type = RB_TYPE_WEBSOCKET, .token = RB_S("web"));
    assert_true(rb_policy_auth_required(f->policy, RB_TYPE_WEBSOCKET));
    assert_false(rb_policy_auth_required(f->policy, RB_TYPE_STANDARD));
    f->policy->websocket_login.overrides = false;
    f->policy->login.token = RB_S("all");
    REFUSES(f, .type = RB_TYPE_WEBSOCKET, .token = RB_S("web"));
    ACCEPTS(f, .type = RB_TYPE_WEBSOCKET, .token = RB_S("all"));
}

TEST(certificates)
{
    struct fixture *f = *state;
    struct rb_policy_user *host = add_user(f, "host.a", ""), *both = add_user(f, "host.b", "pw");
    const struct rb_slice a = RB_S("host.a"), b = RB_S("host.b"), c = RB_S("host.c");
    const struct rb_auth_cert cert_a = { .dns_names = &a, .dns_count = 1 },
                              cert_b = { .dns_names = &b, .dns_count = 1 },
                              cert_c = { .dns_names = &c, .dns_count = 1 };
    f->policy->tls_map = true;
    assert_ptr_equal(JUDGE(f, .tls_map = true, .cert = &cert_a).user, host);
    assert_ptr_equal(JUDGE(f, .tls_map = true, .cert = &cert_a, .user = RB_S("host.b")).user, host);
    REFUSES(f, .tls_map = true, .cert = &cert_a, .pass = RB_S("x"));
    REFUSES(f, .tls_map = true, .cert = &cert_b);
    assert_ptr_equal(JUDGE(f, .tls_map = true, .cert = &cert_b, .pass = RB_S("pw")).user, both);
    REFUSES(f, .tls_map = true, .cert = &cert_c, .user = RB_S("host.b"), .pass = RB_S("pw"));
    REFUSES(f, .tls_map = true, .user = RB_S("host.b"), .pass = RB_S("pw"));
    /* On a listener that does not map, a user without a password cannot be had by name. */
    REFUSES(f, .user = RB_S("host.a"));
    ACCEPTS(f, .user = RB_S("host.b"), .pass = RB_S("pw"));
    host->types =
        RB_TYPE_WEBSOCKET; /* which does not map: then it is a user with an empty password */
    ACCEPTS(f, .user = RB_S("host.a"), .type = RB_TYPE_WEBSOCKET);
    f->policy->websocket_tls_map = true;
    REFUSES(f, .user = RB_S("host.a"), .type = RB_TYPE_WEBSOCKET);
}

TEST(proxies)
{
    struct fixture *f = *state;
    struct rb_slice keys[] = { RB_S("UBV5U7P6NIFRA3LE3SCIWV3IFLQCKH4PR77ZDUJ7QQIH7X36DI7M6O2F"),
                               rb_slice_text(f->nkey_text) };
    struct rb_slice sig = rb_slice_text(f->sig_text);
    add_user(f, "ann", "a")->proxy_required = true;
    REFUSES(f, .user = RB_S("ann"), .pass = RB_S("a"), .proxy_sig = sig); /* nobody is trusted */
    f->policy->proxies = keys;
    f->policy->proxy_count = 2;
    assert_true(rb_policy_nonce_required(f->policy));
    struct rb_verdict verdict = JUDGE(f, .user = RB_S("ann"), .pass = RB_S("a"), .proxy_sig = sig);
    assert_int_equal(verdict.kind, RB_VERDICT_ACCEPT);
    assert_ptr_equal(verdict.proxy.ptr, keys[1].ptr);
    verdict = JUDGE(f, .user = RB_S("ann"), .pass = RB_S("a"));
    assert_int_equal(verdict.refusal, RB_REFUSAL_PROXY_REQUIRED);
    f->policy->proxy_count = 1;
    verdict = JUDGE(f, .user = RB_S("ann"), .pass = RB_S("a"), .proxy_sig = sig);
    assert_int_equal(verdict.refusal, RB_REFUSAL_PROXY_NOT_TRUSTED);
}

TEST(a_single_user_may_need_a_proxy)
{
    struct fixture *f = *state;
    f->policy->login.token = RB_S("t");
    f->policy->proxy_required = true;
    assert_int_equal(JUDGE(f, .token = RB_S("t")).refusal, RB_REFUSAL_PROXY_REQUIRED);
}

TEST(a_full_queue_refuses)
{
    struct fixture *f = *state;
    f->policy->login.token = RB_S(HORSE);
    assert_int_equal(rb_policy_seal(f->policy), RB_OK);
    const struct rb_auth_request request = { .type = RB_TYPE_STANDARD, .token = RB_S("x") };
    struct rb_auth_wait *wait;
    uint32_t count = 0;
    while (rb_auth_begin(&f->context, &request, &wait).kind == RB_VERDICT_LATER) {
        rb_auth_cancel(wait); /* nobody wants to hash that often */
        count++;
    }
    assert_int_equal(count, RB_WORK_QUEUE_MAX);
    struct rb_job *job;
    while ((job = rb_work_done(f->work, 0)) != NULL) {
        assert_int_equal(rb_auth_finish(rb_auth_wait_of(job)).kind, RB_VERDICT_REFUSE);
        count--;
    }
    assert_int_equal(count, 0);
}

/* Also a right password is refused when the connection is gone. */
TEST(canceled_is_refused)
{
    struct fixture *f = *state;
    f->policy->login.token = RB_S(HORSE);
    assert_int_equal(rb_policy_seal(f->policy), RB_OK);
    const struct rb_auth_request request = { .type = RB_TYPE_STANDARD,
                                             .token = RB_S("correct horse") };
    for (int late = 0; late < 2; late++) {
        struct rb_auth_wait *wait;
        struct rb_verdict verdict = rb_auth_begin(&f->context, &request, &wait);
        assert_int_equal(verdict.kind, RB_VERDICT_LATER);
        if (late == 0) {
            rb_auth_cancel(wait);
        }
        assert_ptr_equal(rb_auth_wait_of(rb_work_done(f->work, 0)), wait);
        if (late == 1) {
            rb_auth_cancel(wait);
        }
        assert_int_equal(rb_auth_finish(wait).kind, RB_VERDICT_REFUSE);
    }
}

/* A hundred thousand users are found at once. */
TEST(many_users)
{
    struct fixture *f = *state;
    enum { MANY = 100000 };
    struct rb_policy_user *users = calloc(MANY, sizeof(*users));
    char (*names)[12] = calloc(MANY, sizeof(*names));
    assert_true(users != NULL && names != NULL);
    for (int i = 0; i < MANY; i++) {
        int len = snprintf(names[i], sizeof(names[i]), "user-%d", i);
        users[i] = (struct rb_policy_user){ .name = rb_slice_of(names[i], (size_t)len),
                                            .types = RB_TYPE_ALL };
    }
    f->policy->users = users;
    f->policy->user_count = MANY;
    assert_int_equal(rb_policy_seal(f->policy), RB_OK);
    for (int i = 0; i < MANY; i++) {
        assert_ptr_equal(rb_policy_user_by_name(f->policy, users[i].name), &users[i]);
    }
    assert_null(rb_policy_user_by_name(f->policy, RB_S("user-100000")));
    assert_null(rb_policy_user_by_name(f->policy, RB_S("")));
    assert_null(rb_policy_user_by_nkey(f->policy, RB_S("user-1")));
    assert_int_equal(rb_policy_account_by_name(f->policy, RB_S("APP")), 2);
    assert_int_equal(rb_policy_account_by_name(f->policy, RB_S("app")), -1);
    f->policy->users = f->users;
    f->policy->user_count = 0;
    free(names);
    free(users);
}
