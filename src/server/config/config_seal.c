/* config_seal.c - the policy and lists of a configuration: made, completed, sealed, shared, given
 * back.
 *
 * 1. Until the seal the configuration holds the only count of its policy and may change it: so
 *    flags can override a file. Afterwards nothing changes.
 * 2. The caller sets `user`, `pass`, `token` and `auth_timeout_ns` of rb_config; the seal makes the
 *    policy's login from them.
 */
#include "server/config/config.h"

#include <stdio.h>

#include "auth/password.h"
#include "ringbus/check.h"
#include "server/config/config_cluster.h"
#include "server/config/config_extension.h"
#include "server/config/config_link.h"

struct rb_policy_account rb_config_plain_account(struct rb_slice name)
{
    return (
        struct rb_policy_account){ .name = name, .id = UINT32_MAX, .limits = { -1, -1, -1, -1 } };
}

struct rb_policy *rb_config_draft(bool system, struct rb_config_lists **ret_lists)
{
    struct rb_policy *policy;
    if (rb_policy_create(&policy) != RB_OK) {
        return NULL;
    }
    struct rb_config_lists *lists = rb_arena_take(policy->arena, sizeof(*lists));
    struct rb_policy_account *accounts = rb_arena_take(policy->arena, 2 * sizeof(*accounts));
    if (lists == NULL || accounts == NULL) {
        rb_policy_release(policy);
        return NULL;
    }
    accounts[0] = rb_config_plain_account(RB_S("$G"));
    accounts[1] = rb_config_plain_account(RB_S("$SYS"));
    policy->accounts = accounts;
    policy->account_count = system ? 2 : 1;
    policy->system_account = system ? 1 : -1;
    *ret_lists = lists;
    return policy;
}

static struct rb_policy *own_policy(struct rb_config *config)
{
    struct rb_policy *policy = (struct rb_policy *)(uintptr_t)config->policy;
    rb_assert(policy != NULL && !policy->sealed && atomic_load(&policy->ref_count) == 1);
    return policy;
}

struct rb_config_lists *rb_config_own_lists(struct rb_config *config)
{
    (void)own_policy(config);
    return (struct rb_config_lists *)(uintptr_t)config->lists;
}

const char *rb_config_keep(struct rb_config *config, const char *text)
{
    return rb_arena_copy(config->policy->arena, rb_slice_text(text));
}

/** False: no memory. The slice of an empty text is empty. */
static bool keep_slice(struct rb_config *config, const char *text, struct rb_slice *ret_slice)
{
    const char *kept = rb_config_keep(config, text);
    *ret_slice = kept == NULL ? RB_S("") : rb_slice_text(kept);
    return kept != NULL;
}

static bool is_plain_secret(struct rb_slice secret)
{
    return secret.len > 0 && !rb_password_is_hash(secret);
}

static bool has_plain_secret(const struct rb_policy *policy)
{
    const struct rb_slice secrets[] = { policy->login.pass,           policy->login.token,
                                        policy->websocket_login.pass, policy->websocket_login.token,
                                        policy->mqtt_login.pass,      policy->mqtt_login.token,
                                        policy->login.second_pass };
    for (size_t i = 0; i < sizeof(secrets) / sizeof(secrets[0]); i++) {
        if (is_plain_secret(secrets[i])) {
            return true;
        }
    }
    for (uint32_t i = 0; i < policy->user_count; i++) {
        if (is_plain_secret(policy->users[i].pass) ||
            is_plain_secret(policy->users[i].second_pass)) {
            return true;
        }
    }
    return false;
}

/** Sets the login that each listener requires, and its timeout. */
static enum rb_err seal_logins(struct rb_config *config, struct rb_policy *policy,
                               struct rb_config_lists *lists)
{
    struct rb_policy_login *login = &policy->login, *websocket = &policy->websocket_login;
    if (!rb_slice_equal(rb_slice_text(config->pass),
                        login->pass)) { /* a flag has replaced the file's passwords */
        login->second_pass = RB_S("");
    }
    if (!keep_slice(config, config->user, &login->user) ||
        !keep_slice(config, config->pass, &login->pass) ||
        !keep_slice(config, config->token, &login->token)) {
        return RB_ERR_MEMORY;
    }
    if (!lists->auth_timeout_set) { /* the TLS handshake counts, too */
        lists->auth_timeout_follows |= config->auth_timeout_ns == RB_AUTH_TIMEOUT_DEFAULT_NS;
        if (lists->auth_timeout_follows) {
            config->auth_timeout_ns = auth_timeout_of(&lists->tls);
        }
    }
    login->timeout_ns = (int64_t)config->auth_timeout_ns;
    websocket->overrides =
        websocket->user.len > 0 || websocket->token.len > 0 || websocket->no_auth_user >= 0;
    struct rb_policy_login *mqtt = &policy->mqtt_login;
    mqtt->overrides = mqtt->user.len > 0 || mqtt->token.len > 0 || mqtt->no_auth_user >= 0;
    if (websocket->timeout_ns == 0) {
        websocket->timeout_ns = (int64_t)auth_timeout_of(&lists->websocket_tls);
    }
    return RB_OK;
}

enum rb_err rb_config_no_memory(char error[RB_CONFIG_ERROR_MAX])
{
    snprintf(error, RB_CONFIG_ERROR_MAX, "out of memory while reading the configuration");
    return RB_ERR_MEMORY;
}

bool rb_config_begin(struct rb_config *config)
{
    if (config->policy == NULL) {
        struct rb_config_lists *made = NULL;
        config->policy = rb_config_draft(!config->no_system_account, &made);
        config->lists = made;
    }
    return config->policy != NULL;
}

enum rb_err rb_config_seal(struct rb_config *config, char error[RB_CONFIG_ERROR_MAX])
{
    error[0] = 0;
    if (!rb_config_begin(config)) {
        return rb_config_no_memory(error);
    }
    struct rb_policy *policy = own_policy(config);
    struct rb_config_lists *lists = rb_config_own_lists(config);
    bool named = config->user[0] != 0 || config->pass[0] != 0, token = config->token[0] != 0;
    if (named && token) {
        snprintf(error, RB_CONFIG_ERROR_MAX, "Cannot have a user/pass and token");
    } else if (policy->user_count > 0 && named) {
        snprintf(error, RB_CONFIG_ERROR_MAX, "Can not have a single user/pass and a users array");
    } else if (policy->user_count > 0 && token) {
        snprintf(error, RB_CONFIG_ERROR_MAX, "Can not have a token and a users array");
    }
    if (error[0] != 0) {
        return RB_ERR_INVALID;
    }
    policy->tls_map = lists->tls.map;
    policy->websocket_tls_map = config->ws_port != 0 && lists->websocket_tls.map;
    policy->mqtt_tls_map = lists->mqtt.port != 0 && lists->mqtt.tls.map;
    policy->leaf_tls_map = lists->leaf != NULL && lists->leaf->options.listens &&
                           lists->leaf->tls.map && lists->leaf->options.user_count == 0;
    enum rb_err err = seal_logins(config, policy, lists);
    policy->callout_terms = rb_config_callout_terms(policy, lists);
    rb_config_settle_leaf(config);
    if (err == RB_OK && (!rb_config_settle_gateway(config) || !rb_config_settle_extension(config) ||
                         !rb_config_settle_cluster(config))) {
        err = RB_ERR_MEMORY;
    }
    if (err == RB_OK) {
        policy->plain_passwords = has_plain_secret(policy);
        err = rb_policy_seal(policy);
    }
    return err == RB_OK ? RB_OK : rb_config_no_memory(error);
}

void rb_config_copy(struct rb_config *to, const struct rb_config *from)
{
    *to = *from;
    if (from->policy != NULL) {
        (void)rb_policy_hold(from->policy);
    }
}

void rb_config_deinit(struct rb_config *config)
{
    rb_policy_release(config->policy);
    config->policy = NULL;
    config->lists = NULL;
}
