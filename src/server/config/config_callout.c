/* config_callout.c - `auth_callout` of the authorization block. */
#include "server/config/config_load.h"

#include "jwt/callout.h"
#include "jwt/trust.h"

static void read_issuers(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    struct rb_jwt_texts *issuers = field;
    *issuers = rb_load_keys(load, entry, RB_NKEY_ACCOUNT,
                            "Expected callout user to be a valid public account nkey");
    for (uint32_t i = 0; i < issuers->count; i++) {
        if (rb_nkey_is_ml_dsa(issuers->items[i]) ||
            (load->policy->barred_algorithms & RB_NKEY_ED25519) != 0) {
            rb_load_error(
                load, entry,
                RB_CALLOUT_NOT_ML_DSA
                ": its issuer must be of Ed25519, and allowed_algorithms must allow that");
        }
    }
}

static void read_xkey(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    if (rb_load_kind(load, entry, RB_CONF_TEXT)) {
        struct rb_jwt_texts keys = rb_load_keys(load, entry, RB_NKEY_CURVE,
                                                "Expected callout xkey to be a valid public xkey");
        *(struct rb_slice *)field = keys.count == 0 ? RB_S("") : keys.items[0];
    }
}

static void read_names(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    const char **strings;
    uint32_t count = 0;
    if (!rb_load_kind(load, entry, RB_CONF_ARRAY) ||
        !rb_load_strings(load, entry, &strings, &count)) {
        return;
    }
    struct rb_slice *names = rb_load_take(load, count * sizeof(*names));
    for (uint32_t i = 0; names != NULL && i < count; i++) {
        names[i] = rb_slice_text(strings[i]);
        if (names[i].len == 0) { /* it would stand for all who give no name */
            rb_load_error(load, entry, "\"%.*s\" has an empty name", RB_KEY(entry));
        }
    }
    *(struct rb_jwt_texts *)field = (struct rb_jwt_texts){ names, names == NULL ? 0 : count };
}

#define BLOCK struct rb_callout

void rb_load_callout(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option options[] = {
        { "issuer issuers", ELSEWHERE, CALL_ON(read_issuers, issuers) },
        { "account acc", ELSEWHERE, FIELD(SLICE, account) },
        { "auth_users users", ELSEWHERE, CALL_ON(read_names, users) },
        { "allowed_accounts", ELSEWHERE, CALL_ON(read_names, accounts) },
        { "xkey key", ELSEWHERE, CALL_ON(read_xkey, xkey) },
        { NULL },
    };
#undef BLOCK
    struct rb_callout *callout = rb_load_take(load, sizeof(*callout));
    uint32_t errors = load->errors.count;
    if (callout == NULL ||
        !rb_load_expect_shown(load, entry, RB_CONF_MAP,
                              "Expected authorization callout to be a map/struct, got")) {
        return;
    }
    rb_load_fields(load, entry->value, options, callout, "parsing authorization callout");
    callout->account = callout->account.len == 0 ? RB_S("$G") : callout->account;
    load->policy->callout = callout;
    if (load->policy->trust != NULL) {
        rb_load_error(load, entry,
                      "operators do not allow authorization callouts to be configured directly");
    } else if (load->errors.count == errors && callout->issuers.count == 0) {
        rb_load_error(load, entry, "Authorization callouts require an issuer to be specified");
    } else if (load->errors.count == errors && callout->users.count == 0) {
        rb_load_error(load, entry,
                      "Authorization callouts require authorized users to be specified");
    }
}

static bool is_user(const struct rb_load *load, struct rb_slice name)
{
    for (uint32_t i = 0; i < load->user_count; i++) {
        const struct rb_policy_user *user = &load->users[i].user;
        if (rb_slice_equal(user->nkey.len > 0 ? user->nkey : user->name, name)) {
            return true;
        }
    }
    return rb_slice_equal(rb_slice_text(load->config->user), name) ||
           rb_slice_equal(load->policy->websocket_login.user, name) ||
           rb_slice_equal(load->policy->mqtt_login.user, name);
}

void rb_load_check_callout(struct rb_load *load)
{
    const struct rb_callout *callout = load->policy->callout;
    const struct rb_conf_entry *entry = load->blocks.authorization;
    if (callout == NULL) {
        return;
    }
    for (uint32_t i = 0; i < callout->accounts.count; i++) {
        if (rb_load_find_account(load, callout->accounts.items[i]) < 0) {
            rb_load_error(load, entry,
                          "auth_callout allowed account \"%.*s\" not found in configured accounts",
                          RB_S_ARG(callout->accounts.items[i]));
        }
    }
    if (rb_load_find_account(load, callout->account) < 0) {
        rb_load_warning(
            load, entry,
            "Authorization callout account \"%.*s\" not valid: there is no such account",
            RB_S_ARG(callout->account));
    }
    for (uint32_t i = 0; i < callout->users.count; i++) {
        if (!is_user(load, callout->users.items[i])) {
            rb_load_warning(load, entry,
                            "Authorization callout user \"%.*s\" not valid: there is no such user",
                            RB_S_ARG(callout->users.items[i]));
        }
    }
}

static uint64_t mix(uint64_t hash, struct rb_slice text)
{
    const uint64_t pair[] = { hash, rb_slice_hash(text) };
    return rb_slice_hash(rb_slice_of(pair, sizeof(pair)));
}

/* What decides whether the service is asked, and what it is told. The order of lists does not count. */
uint64_t rb_config_callout_terms(const struct rb_policy *policy,
                                 const struct rb_config_lists *lists)
{
    const struct rb_policy_login *login = &policy->login;
    uint64_t terms = mix(mix(mix(0, login->user), login->pass), login->token);
    terms = mix(terms, policy->trust == NULL ? RB_S("") : policy->trust->sentinel);
    for (uint32_t i = 0; i < lists->tag_count; i++) {
        terms += mix(0, rb_slice_text(lists->tags[i]));
    }
    for (uint32_t i = 0; i < policy->user_count; i++) {
        const struct rb_policy_user *user = &policy->users[i];
        const uint64_t place =
            mix(user->types << 1 | user->proxy_required, policy->accounts[user->account].name);
        terms += mix(mix(mix(place, user->name), user->nkey), user->pass);
    }
    return terms;
}

bool rb_same_keys(const struct rb_jwt_texts *a, const struct rb_jwt_texts *b)
{
    bool same = a->count == b->count;
    for (uint32_t i = 0; same && i < a->count; i++) {
        same = rb_jwt_texts_have(b, a->items[i]) && rb_jwt_texts_have(a, b->items[i]);
    }
    return same;
}

bool rb_same_callout(const struct rb_diff *diff)
{
    const struct rb_callout *const a = diff->running->policy->callout, *const b =
                                                                           diff->wanted->policy
                                                                               ->callout;
    if (a == NULL || b == NULL) {
        return a == b;
    }
    return rb_slice_equal(a->account, b->account) && rb_slice_equal(a->xkey, b->xkey) &&
           rb_same_keys(&a->issuers, &b->issuers) && rb_same_keys(&a->users, &b->users) &&
           rb_same_keys(&a->accounts, &b->accounts);
}
