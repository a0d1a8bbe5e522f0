/* auth_rig.h - a policy with users for tests of logins. */
#pragma once

#include <stdbool.h>

#include "auth/custom.h"
#include "auth/nkey.h"

enum { USERS_MAX = 12 };

/* One policy that a test fills, one pool without threads, and the last verdict. */
struct fixture {
    struct rb_policy *policy;
    struct rb_policy_user users[USERS_MAX];
    struct rb_work *work;
    struct rb_auth_context context;
    struct rb_auth_hook hook;
    struct rb_nkey nkey;
    char nkey_text[RB_NKEY_PUBLIC_LEN + 1], sig_text[RB_NKEY_SIGNATURE_LEN + 1];
    struct rb_permissions permissions;
    bool waited; /* the verdict came after rb_auth_begin() had returned */
};

/* The verdict of a judgement with these fields of struct rb_auth_request. */
#define JUDGE(f, ...) judge(f, (struct rb_auth_request){ __VA_ARGS__ })

#define REFUSES(f, ...) assert_int_equal(JUDGE(f, __VA_ARGS__).kind, RB_VERDICT_REFUSE)

void setup_policy(struct fixture *f);
int auth_rig_setup(void **state);
/** Checks that no login holds the policy any more, as a forgotten wait would. */
int auth_rig_teardown(void **state);
struct rb_policy_user *add_user(struct fixture *f, const char *name, const char *pass);
struct rb_verdict judge(struct fixture *f, struct rb_auth_request request);
