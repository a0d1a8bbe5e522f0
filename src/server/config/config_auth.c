/* config_auth.c - `authorization`, the users of all blocks, and trusted proxies.
 *
 * Users of all blocks are collected, checked for names that come twice, and then become the
 * policy's array.
 */
#include "server/config/config_load.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "auth/nkey.h"

/** Keys of an `authorization` block besides users. */
struct authorization {
    struct rb_slice user, pass, second_pass, token;

    const struct rb_permissions *permissions;
};

#define BLOCK struct authorization

/* ------------------------------------------------------------------ authorization */

static void read_auth_timeout(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t ns;
    if (!rb_load_timeout(load, entry, "error parsing authorization config", true, &ns)) {
        return;
    }
    load->lists->auth_timeout_set = ns != 0;
    load->config->auth_timeout_ns = ns == 0 ? RB_AUTH_TIMEOUT_DEFAULT_NS : (uint64_t)ns;
}

static void read_global_users(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    rb_load_users(load, entry, load->blocks.authorization);
}

static void read_proxy_required(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    (void)rb_load_bool(load, entry, &load->policy->proxy_required);
}

static void put_text(struct rb_load *load, const struct rb_conf_entry *entry, const char *name,
                     struct rb_slice text, char out[RB_CONFIG_TEXT_MAX])
{
    if (text.len >= RB_CONFIG_TEXT_MAX) {
        rb_load_error(load, entry, "%s is longer than %d bytes", name, RB_CONFIG_TEXT_MAX - 1);
        return;
    }
    snprintf(out, RB_CONFIG_TEXT_MAX, "%.*s", RB_S_ARG(text));
}

static void read_login_passwords(struct rb_load *load, const struct rb_conf_entry *entry,
                                 void *base)
{
    struct authorization *const auth = base;
    rb_load_passwords(load, entry, &auth->pass, &auth->second_pass);
}

static void note_timeout(const struct rb_diff *diff)
{
    rb_diff_note(diff, "Reloaded: authorization timeout = %g",
                 (double)diff->wanted->auth_timeout_ns / 1e9);
}

static void note_nkeys(const struct rb_diff *diff)
{
    if (diff->running->policy->nkey_count > 0 || diff->wanted->policy->nkey_count > 0) {
        rb_diff_note(diff, "Reloaded: authorization nkey users");
    }
}

static const struct rb_option authorization_options[] = {
    { "user username", LIVE_AS("Reloaded: authorization username"), READ(SLICE, user),
      OF_CONFIG(user), .unshown = true },
    { "pass password", LIVE_AS("Reloaded: authorization password"), CALL(read_login_passwords),
      OF_CONFIG(pass), AND_POLICY(login.second_pass), .unshown = true },
    { "token", LIVE_AS("Reloaded: authorization token"), READ(SLICE, token), OF_CONFIG(token),
      .unshown = true },
    { "timeout", COMPARED(note_timeout), CALL(read_auth_timeout), OF_CONFIG(auth_timeout_ns) },
    { "users", COMPARED(note_nkeys), CALL(read_global_users) },
    { "default_permissions default_permission permissions", POLICY,
      CALL_ON(rb_load_set_permissions, permissions) },
    { "proxy_required", RESTART_AS("ProxyRequired"), CALL(read_proxy_required),
      OF_POLICY(proxy_required) },
    { "auth_callout auth_hook", RESTART_AS("AuthCallout"), CALL(rb_load_callout),
      .same = rb_same_callout },
    { NULL },
};

void rb_load_authorization(struct rb_load *load, const struct rb_conf_entry *entry)
{
    struct rb_config *config = load->config;
    struct authorization auth = { 0 };
    uint32_t first = load->user_count;
    if (!rb_load_kind(load, entry, RB_CONF_MAP)) {
        return;
    }
    rb_load_options(load, entry->value, authorization_options, &auth);
    rb_load_fill_permissions(load, first, auth.permissions);
    load->policy->default_permissions = auth.permissions;
    put_text(load, entry, "user", auth.user, config->user);
    put_text(load, entry, "password", auth.pass, config->pass);
    load->policy->login.pass = auth.pass;
    load->policy->login.second_pass = auth.second_pass;
    put_text(load, entry, "token", auth.token, config->token);
    bool named = auth.user.len > 0 || auth.pass.len > 0, users = load->user_count > 0;
    if (users && auth.user.len == 0) {
        /* A password alone requires no login: mostly it is a variable of that name. */
        config->pass[0] = 0;
    }
    if (load->policy->trust != NULL && users) {
        rb_load_error(load, entry, "operators do not allow users to be configured directly");
    } else if (load->policy->trust != NULL && (named || auth.token.len > 0)) {
        rb_load_no_effect(load, entry,
                          "in operator mode each client needs a JWT, not its user or token");
    } else if (named && auth.token.len > 0) {
        rb_load_error(load, entry, "Cannot have a user/pass and token");
    } else if (auth.user.len > 0 && users) {
        rb_load_error(load, entry, "Can not have a single user/pass and a users array");
    } else if (auth.token.len > 0 && users) {
        rb_load_error(load, entry, "Can not have a token and a users array");
    }
}

/* ------------------------------------------------------------------ users, all together */

static struct rb_slice user_key(const struct rb_load_user *user)
{
    return user->user.nkey.len > 0 ? user->user.nkey : user->user.name;
}

/** By kind, then name, then place in the file. */
static int compare_users(const void *a, const void *b)
{
    const struct rb_load_user *left = *(const struct rb_load_user *const *)a;
    const struct rb_load_user *right = *(const struct rb_load_user *const *)b;
    int left_kind = left->user.nkey.len > 0, right_kind = right->user.nkey.len > 0;
    if (left_kind != right_kind) {
        return left_kind - right_kind;
    }
    int order = rb_slice_order(user_key(left), user_key(right));
    return order != 0 ? order : (left > right) - (left < right);
}

static void check_twice(struct rb_load *load)
{
    const struct rb_load_user **sorted = calloc(load->user_count + 1, sizeof(*sorted));
    if (sorted == NULL) {
        load->out_of_memory = true;
        return;
    }
    for (uint32_t i = 0; i < load->user_count; i++) {
        sorted[i] = &load->users[i];
    }
    qsort(sorted, load->user_count, sizeof(*sorted), compare_users);
    for (uint32_t i = 1; i < load->user_count; i++) {
        struct rb_slice name = user_key(sorted[i]), before = user_key(sorted[i - 1]);
        bool is_nkey = sorted[i]->user.nkey.len > 0;
        if (is_nkey == (sorted[i - 1]->user.nkey.len > 0) && rb_slice_equal(name, before)) {
            rb_load_error(load, sorted[i]->from, "Duplicate %s \"%.*s\" detected",
                          is_nkey ? "nkey" : "user", RB_S_ARG(name));
        }
    }
    free(sorted);
}

/**
 * True if "$G" needs no login. A file that only gives the system account users leaves "$G" open, as
 * in nats-server.
 */
static bool is_open(const struct rb_load *load)
{
    return load->system_named && load->policy->account_count == 2 &&
           load->blocks.authorization == NULL && load->blocks.no_auth_user == NULL;
}

/**
 * Returns the user for clients without credentials: with a name that no other user has, and without
 * a password.
 */
static struct rb_policy_user nobody(struct rb_load *load)
{
    static const char name[] = "nats-nobody-------------------------------";
    size_t len = sizeof("nats-nobody") - 1;
    for (uint32_t i = 0; i < load->user_count && len < sizeof(name) - 1;) {
        bool taken = rb_slice_equal(load->users[i].user.name, rb_slice_of(name, len));
        len += taken;
        i = taken ? 0 : i + 1;
    }
    return (struct rb_policy_user){ .name = rb_slice_of(name, len), .types = RB_TYPE_ALL };
}

void rb_load_users_finish(struct rb_load *load)
{
    struct rb_policy *policy = load->policy;
    struct rb_policy_user *users = rb_load_take(load, (load->user_count + 1) * sizeof(*users));
    check_twice(load);
    if (users == NULL) {
        return;
    }
    uint32_t count = 0;
    while (count < load->user_count) {
        users[count] = load->users[count].user;
        count++;
    }
    if (is_open(load)) {
        policy->login.no_auth_user = (int32_t)count;
        policy->login.invented = true;
        users[count++] = nobody(load);
    }
    policy->users = users;
    policy->user_count = count;
}

/* ------------------------------------------------------------------ proxies */

static void read_proxy(struct rb_load *load, const struct rb_conf_entry *entry,
                       struct rb_slice *proxies, uint32_t *count)
{
    if (!rb_load_expect(load, entry, RB_CONF_MAP,
                        "expected proxies' trusted entry to be a map/struct, got")) {
        return;
    }
    bool has_key = false;
    RB_CONF_EACH (e, entry->value) {
        struct rb_slice key;
        has_key |= !e->is_variable;
        if (!rb_load_is_key(e, "key public_key")) {
            rb_load_unknown(load, e, NULL, "key public_key");
        } else if (rb_load_slice(load, e, &key)) {
            if (!rb_nkey_is_any_public(key)) {
                rb_load_error(load, e, "invalid proxy key \"%.*s\"%s",
                              key.len > RB_SHOWN_MAX ? RB_SHOWN_MAX : (int)key.len,
                              (const char *)key.ptr, rb_nkey_hint(key));
            } else {
                proxies[(*count)++] = key;
            }
        }
    }
    if (!has_key) {
        rb_load_error(load, entry, "proxy trusted key \"\" is invalid");
    }
}

static void read_trusted(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (!rb_load_expect(load, entry, RB_CONF_ARRAY,
                        "expected proxies' trusted field to be an array, got")) {
        return;
    }
    uint32_t count = 0, keys = 1; /* an entry may hold "key" and "public_key" both */
    RB_CONF_EACH_ITEM (i, entry->value) {
        keys += i->value->kind == RB_CONF_MAP ? i->value->count : 0;
    }
    struct rb_slice *proxies = rb_load_take(load, keys * sizeof(*proxies));
    if (proxies == NULL) {
        return;
    }
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        read_proxy(load, &item, proxies, &count);
    }
    load->policy->proxies = proxies;
    load->policy->proxy_count = count;
}

void rb_load_proxies(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option options[] = { { "trusted", ELSEWHERE, CALL(read_trusted) },
                                                { NULL } };
#undef BLOCK
    if (rb_load_expect(load, entry, RB_CONF_MAP, "expected proxies to be a map/struct, got")) {
        rb_load_options(load, entry->value, options, base);
    }
}

/* ------------------------------------------------------------------ reload */

bool rb_same_login(const struct rb_policy_login *x, const struct rb_policy_login *y)
{
    return rb_slice_equal(x->user, y->user) && rb_slice_equal(x->pass, y->pass) &&
           rb_slice_equal(x->second_pass, y->second_pass) && rb_slice_equal(x->token, y->token) &&
           x->timeout_ns == y->timeout_ns;
}

/** The name of a no_auth_user; empty: none. */
static struct rb_slice anonymous_of(const struct rb_policy *policy,
                                    const struct rb_policy_login *login)
{
    if (login->no_auth_user < 0) {
        return RB_S("");
    }
    const struct rb_policy_user *user = &policy->users[login->no_auth_user];
    return user->nkey.len > 0 ? user->nkey : user->name;
}

static const char *system_of(const struct rb_policy *policy, char *out, size_t cap)
{
    struct rb_slice name =
        policy->system_account < 0 ? RB_S("") : policy->accounts[policy->system_account].name;
    snprintf(out, cap, "%.*s", rb_slice_equal(name, RB_S("$SYS")) ? 0 : RB_S_ARG(name));
    return out;
}

bool rb_same_no_auth_user(const struct rb_diff *diff, const struct rb_policy_login *x,
                          const struct rb_policy_login *y)
{
    return rb_slice_equal(anonymous_of(diff->running->policy, x),
                          anonymous_of(diff->wanted->policy, y));
}

void rb_diff_authorization(const struct rb_diff *diff)
{
    rb_diff_block(diff, authorization_options, NULL, NULL, (struct rb_diff_words){ 0 });
}

void rb_diff_system_account(const struct rb_diff *diff)
{
    char was[256], is[256];
    if (strcmp(system_of(diff->running->policy, was, sizeof(was)),
               system_of(diff->wanted->policy, is, sizeof(is))) != 0) {
        rb_diff_refuse(diff, "SystemAccount: old=%s, new=%s", was, is);
    }
}

/* The option may go together with its user. */
void rb_diff_no_auth_user(const struct rb_diff *diff)
{
    const struct rb_policy *const x = diff->running->policy, *const y = diff->wanted->policy;
    const struct rb_slice was = anonymous_of(x, &x->login), is = anonymous_of(y, &y->login);
    if (!rb_slice_equal(was, is) && (is.len > 0 || rb_policy_user_by_name(y, was) != NULL ||
                                     rb_policy_user_by_nkey(y, was) != NULL)) {
        rb_diff_refuse(diff, "NoAuthUser: old=%.*s, new=%.*s", RB_S_ARG(was), RB_S_ARG(is));
    }
}
