/* auth_rig.c - makes a policy with users, and judges logins by it. */
#include "auth_rig.h"

#include <stdlib.h>

#include "ringbus/check.h"
#include "auth/auth.h"
#include "auth/nkey.h"
#include "test.h"

void setup_policy(struct fixture *f)
{
    assert_int_equal(rb_policy_create(&f->policy), RB_OK);
    struct rb_policy_account *accounts = rb_arena_take(f->policy->arena, 3 * sizeof(*accounts));
    assert_non_null(accounts);
    accounts[0].name = RB_S("$G");
    accounts[1].name = RB_S("$SYS");
    accounts[2].name = RB_S("APP");
    f->policy->accounts = accounts;
    f->policy->account_count = 3;
    f->policy->system_account = 1;
    f->policy->users = f->users;
    f->context.policy = f->policy;
}

int auth_rig_setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    struct rb_env env;
    uint8_t signature[RB_NKEY_SIGNATURE_BYTES];
    rb_env_init_system(&env);
    assert_non_null(f);
    setup_policy(f);
    const struct rb_work_options options = { .home_count = 1 };
    assert_int_equal(rb_work_create(&options, &f->work), RB_OK);
    f->context.work = f->work;
    assert_int_equal(rb_nkey_generate(&env, RB_NKEY_USER, &f->nkey), RB_OK);
    rb_nkey_encode_public(RB_NKEY_USER, f->nkey.public_key, f->nkey_text);
    assert_int_equal(rb_nkey_sign(&f->nkey, RB_S("nonce"), signature), RB_OK);
    rb_nkey_encode_signature(signature, f->sig_text);
    *state = f;
    return 0;
}

int auth_rig_teardown(void **state)
{
    struct fixture *f = *state;
    assert_int_equal(f->policy->ref_count, 1);
    rb_policy_release(f->policy);
    rb_work_destroy(f->work);
    free(f);
    return 0;
}

struct rb_policy_user *add_user(struct fixture *f, const char *name, const char *pass)
{
    rb_assert(f->policy->user_count < USERS_MAX);
    struct rb_policy_user *user = &f->users[f->policy->user_count++];
    user->name = rb_slice_text(name);
    user->pass = rb_slice_text(pass);
    user->types = RB_TYPE_ALL;
    return user;
}

struct rb_verdict judge(struct fixture *f, struct rb_auth_request request)
{
    struct rb_auth_wait *wait = NULL;
    if (!f->policy->sealed) {
        assert_int_equal(rb_policy_seal(f->policy), RB_OK);
    }
    request.type = request.type == 0 ? RB_TYPE_STANDARD : request.type;
    request.nonce = RB_S("nonce");
    struct rb_verdict verdict = rb_auth_begin(&f->context, &request, &wait);
    f->waited = verdict.kind == RB_VERDICT_LATER;
    assert_int_equal(f->waited, wait != NULL);
    if (f->waited) {
        struct rb_job *job = rb_work_done(f->work, 0);
        assert_non_null(job);
        assert_ptr_equal(rb_auth_wait_of(job), wait);
        assert_ptr_equal(rb_auth_wait_context(wait)->policy, f->context.policy);
        verdict = rb_auth_finish(wait);
    }
    assert_null(rb_work_done(f->work, 0));
    assert_int_equal(verdict.kind == RB_VERDICT_REFUSE, verdict.reason != NULL);
    return verdict;
}
