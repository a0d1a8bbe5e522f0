/* config_operator.c - the keys of operator mode, but for the resolver's.
 *
 * The policy gets no accounts of the file then: only "$G", and a placeholder for each account that
 * the file names, which its JWT replaces.
 */
#include "server/config/config_load.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "auth/creds.h"
#include "cluster/members/options.h"
#include "jwt/trust.h"
#include "jwt/user.h"

static bool is_given(const struct rb_conf_entry *entry)
{
    return entry != NULL && !rb_load_is_nothing(entry->value);
}

/* An empty text, as from a variable that is not filled in, must not leave a server open. */
static bool names_some(const struct rb_conf_entry *entry)
{
    return entry != NULL && (entry->value->kind != RB_CONF_ARRAY || entry->value->count > 0);
}

struct rb_jwt_texts rb_load_keys(struct rb_load *load, const struct rb_conf_entry *entry,
                                 enum rb_nkey_kind kind, const char *words)
{
    const char **strings;
    uint32_t count;
    if (!names_some(entry) || !rb_load_strings(load, entry, &strings, &count)) {
        return (struct rb_jwt_texts){ 0 };
    }
    struct rb_slice *keys = rb_load_take(load, count * sizeof(*keys));
    for (uint32_t i = 0; keys != NULL && i < count; i++) {
        keys[i] = rb_slice_text(strings[i]);
        bool seed = rb_nkey_is_secret(keys[i]);
        if (!(kind == RB_NKEY_OPERATOR ? rb_nkey_is_public : rb_nkey_is_id)(keys[i], kind)) {
            rb_load_error(
                load, entry, "%s, got \"%.*s\"%s", words, seed ? 2 : RB_SHOWN_MAX, strings[i],
                seed ? "...: that is a seed, which must stay secret" : rb_nkey_hint(keys[i]));
        }
    }
    return (struct rb_jwt_texts){ keys, keys == NULL ? 0 : count };
}

/* Operators */

/* Returns the token of a file, in the arena. Empty: `why` has the reason. */
static struct rb_slice read_token_file(struct rb_load *load, const char *path,
                                       char why[RB_JWT_WHY_MAX])
{
    const size_t cap = RB_JWT_BYTES_MAX + 4096;
    FILE *file = fopen(path, "re");
    uint8_t *text = file == NULL ? NULL : malloc(cap);
    size_t len = text == NULL ? 0 : fread(text, 1, cap, file);
    bool failed = text == NULL || ferror(file) != 0;
    (void)rb_jwt_refuse(why, "open %s: %s", path, failed ? strerror(errno) : "the file is empty");
    struct rb_slice token =
        failed ? RB_S("") : rb_load_copy(load, rb_creds_token(rb_creds_clean(text, len)));
    free(text);
    if (file != NULL) {
        (void)fclose(file);
    }
    return token;
}

/* Returns "2.10.4" as a number that compares; 0: it is no version. */
static uint64_t version_number(struct rb_slice text)
{
    struct rb_slice part;
    uint64_t number = 1, value;
    for (uint32_t i = 0; i < 3; i++) {
        if (!rb_slice_next_part(&text, '.', &part) || !rb_slice_decimal(part, 5, &value)) {
            return 0;
        }
        number = number * 100000 + value;
    }
    return text.ptr == NULL ? number : 0;
}

static void check_version(struct rb_load *load, const struct rb_jwt_operator *read)
{
    static const char *const parts[] = { "major", "minor", "update" };
    uint64_t wanted = version_number(read->server_version),
             own = version_number(RB_S(RB_NATS_VERSION));
    if (read->server_version.len > 0 && wanted == 0) {
        rb_load_error(
            load, load->blocks.operators,
            "operator %.*s: asserted server version must be of the form <major>.<minor>.<update>",
            RB_S_ARG(read->jwt.subject));
    }
    uint64_t unit = UINT64_C(10000000000);
    for (uint32_t i = 0; wanted > own; i++, unit /= 100000) {
        if (wanted / unit != own / unit) {
            rb_load_error(load, load->blocks.operators,
                          "operator %.*s expected %s version %u > server %s version %u",
                          RB_S_ARG(read->jwt.subject), parts[i], (uint32_t)(wanted / unit % 100000),
                          parts[i], (uint32_t)(own / unit % 100000));
            return;
        }
    }
}

static void check_algorithm(struct rb_load *load, const struct rb_jwt *jwt)
{
    if (((rb_nkey_algorithm_of(jwt->subject) | rb_nkey_algorithm_of(jwt->issuer)) &
         load->policy->barred_algorithms) != 0) {
        rb_load_error(load, load->blocks.operators,
                      "allowed_algorithms lacks the algorithm of operator %.*s",
                      RB_S_ARG(jwt->subject));
    }
}

static void read_operators(struct rb_load *load, struct rb_trust *trust)
{
    const struct rb_conf_entry *entry = load->blocks.operators;
    const char **texts;
    uint32_t count;
    if (!names_some(entry) || !rb_load_strings(load, entry, &texts, &count)) {
        return;
    }
    struct rb_jwt_operator *operators = rb_load_take(load, count * sizeof(*operators));
    for (uint32_t i = 0; operators != NULL && i < count; i++) {
        char why[RB_JWT_WHY_MAX] = "this text may not name files";
        struct rb_slice token = rb_creds_token(rb_slice_text(texts[i]));
        if (!rb_slice_starts(token, RB_S("eyJ"))) {
            token = load->closed ? RB_S("") : read_token_file(load, texts[i], why);
        }
        if (token.len > 0 &&
            rb_jwt_operator_read(load->arena, token, &operators[trust->operator_count], why)) {
            check_algorithm(load, &operators[trust->operator_count].jwt);
            check_version(load, &operators[trust->operator_count++]);
        } else {
            rb_load_error(load, entry, "error parsing operator JWT: %s", why);
        }
    }
    trust->operators = operators;
}

/* The rest */

static void read_sentinel(struct rb_load *load, struct rb_trust *trust)
{
    const struct rb_conf_entry *entry = load->blocks.default_sentinel;
    char why[RB_JWT_WHY_MAX];
    if (!is_given(entry) || !rb_load_slice(load, entry, &trust->sentinel)) {
        return;
    }
    trust->sentinel = rb_creds_token(trust->sentinel);
    struct rb_jwt_user *user = rb_jwt_user_read(trust->sentinel, why);
    if (user == NULL) {
        rb_load_error(load, entry, "default sentinel JWT not valid: %s", why);
    } else if (!user->rules.bearer && (user->rules.given || user->jwt.issuer_account.len == 0)) {
        /* The scope of a signing key may make it one. */
        rb_load_error(load, entry, "default sentinel must be a bearer token");
    }
    rb_jwt_user_release(user);
}

static void choose_system_account(struct rb_load *load, const struct rb_trust *trust)
{
    const struct rb_conf_entry *entry = load->blocks.system_account;
    bool named = false, agrees = false;
    if (!is_given(entry) || entry->value->kind != RB_CONF_TEXT) {
        load->operator_system =
            trust->operator_count == 1 ? trust->operators[0].system_account : RB_S("");
        return;
    }
    struct rb_jwt_texts keys =
        rb_load_keys(load, entry, RB_NKEY_ACCOUNT,
                     "in operator mode the system account is a public account nkey");
    load->operator_system = keys.count == 0 ? RB_S("") : keys.items[0];
    for (uint32_t i = 0; i < trust->operator_count; i++) {
        named |= trust->operators[i].system_account.len > 0;
        agrees |= rb_slice_equal(trust->operators[i].system_account, load->operator_system);
    }
    if (named && !agrees) {
        rb_load_error(load, entry, "system_account in config and operator JWT must be identical");
    }
}

static void refuse_without_operator(struct rb_load *load)
{
    const struct rb_load_blocks *blocks = &load->blocks;
    const struct rb_conf_entry *const needless[] = { blocks->resolver, blocks->resolver_tls,
                                                     blocks->preload, blocks->pinned_accounts };
    bool empty = blocks->resolver != NULL && blocks->resolver->value->kind == RB_CONF_TEXT &&
                 rb_load_is_memory(blocks->resolver->value->text);
    if (empty) {
        rb_load_no_effect(load, blocks->resolver, "there is no operator");
    }
    for (size_t i = empty; i < sizeof(needless) / sizeof(needless[0]); i++) {
        if (is_given(needless[i]) || (i == 0 && needless[i] != NULL)) {
            rb_load_error(load, needless[i], "\"%.*s\" needs an operator or trusted_keys",
                          RB_KEY(needless[i]));
        }
    }
    if (is_given(blocks->default_sentinel)) {
        rb_load_error(load, blocks->default_sentinel,
                      "default sentinel requires operators and accounts");
    }
    if (blocks->jwt_cookie != NULL) {
        rb_load_error(load, blocks->jwt_cookie,
                      "trusted operators or trusted keys configuration is required for JWT "
                      "authentication via cookie \"%s\"",
                      load->lists->ws_jwt_cookie);
    }
}

void rb_load_operator(struct rb_load *load)
{
    struct rb_load_blocks *blocks = &load->blocks;
    if (!names_some(blocks->operators) && !names_some(blocks->trusted_keys)) {
        refuse_without_operator(load);
        return;
    }
    struct rb_trust *trust = rb_load_take(load, sizeof(*trust));
    if (trust == NULL) {
        return;
    }
    load->policy->trust = trust;
    read_operators(load, trust);
    trust->barred_algorithms = load->policy->barred_algorithms;
    trust->public_keys = rb_load_keys(load, blocks->trusted_keys, RB_NKEY_OPERATOR,
                                      "trust key required to be a valid public operator nkey");
    if (!rb_trust_name_keys(load->arena, trust)) {
        rb_load_error(load, blocks->trusted_keys, "out of memory");
    }
    trust->pinned_accounts = rb_load_keys(load, blocks->pinned_accounts, RB_NKEY_ACCOUNT,
                                          "pinned account key is not a valid public account nkey");
    read_sentinel(load, trust);
    choose_system_account(load, trust);
    if (trust->operator_count > 0 && trust->keys.count > 0) {
        rb_load_error(load, blocks->trusted_keys,
                      "conflicting options for 'TrustedKeys' and 'TrustedOperators'");
    }
    if (blocks->accounts != NULL && blocks->accounts->value->count > 0) {
        rb_load_error(load, blocks->accounts,
                      "operators do not allow Accounts to be configured directly");
    }
    blocks->accounts = NULL;
    rb_load_resolver(load, trust->operator_count == 1 ? trust->operators[0].account_server_url
                                                      : RB_S(""));
}

/* Placeholders */

/* `accounts` has room. False: `name` is no account's key. */
static bool add_placeholder(struct rb_policy *policy, struct rb_policy_account *accounts,
                            const char *name)
{
    struct rb_slice key = rb_slice_text(name);
    bool known = false;
    for (uint32_t i = 0; i < policy->account_count; i++) {
        known = known || rb_slice_equal(accounts[i].name, key);
    }
    bool valid = rb_nkey_is_id(key, RB_NKEY_ACCOUNT);
    if (valid && !known) {
        accounts[policy->account_count++] = rb_config_plain_account(key);
    }
    return valid;
}

static void add_leaf_placeholders(struct rb_load *load, const struct rb_leaf_options *leaf,
                                  struct rb_policy_account *accounts)
{
    const struct rb_conf_entry *entry =
        load->blocks.leafnodes != NULL ? load->blocks.leafnodes : load->blocks.leaf;
    for (uint32_t i = 0; i < leaf->remote_count; i++) {
        if (!add_placeholder(load->policy, accounts, leaf->remotes[i].account)) {
            rb_load_error(load, entry,
                          "operator mode requires account nkeys in remotes: give remote %u an "
                          "`account` with the public key of a local account",
                          i + 1);
        }
    }
    const char *account = leaf->user_count > 0 ? leaf->users[0].account : leaf->account;
    if (!add_placeholder(load->policy, accounts, account) && strcmp(account, "$G") != 0) {
        rb_load_error(load, entry, "operator mode and non account nkeys are incompatible");
    }
}

void rb_load_operator_accounts(struct rb_load *load)
{
    struct rb_policy *policy = load->policy;
    const struct rb_cluster_options *cluster = load->lists->cluster;
    const struct rb_config_leaf *leaf = load->lists->leaf;
    uint32_t pinned = cluster == NULL ? 0 : cluster->account_count;
    uint32_t room =
        policy->account_count + pinned + (leaf == NULL ? 0 : leaf->options.remote_count + 1);
    struct rb_policy_account *accounts =
        policy->trust == NULL ? NULL : rb_load_take(load, room * sizeof(*accounts));
    if (accounts == NULL) {
        return;
    }
    policy->accounts =
        memcpy(accounts, policy->accounts, policy->account_count * sizeof(*accounts));
    for (uint32_t i = 0; i < pinned; i++) {
        (void)add_placeholder(policy, accounts,
                              cluster->accounts[i]); /* config_check.c refuses others */
    }
    if (leaf != NULL) {
        add_leaf_placeholders(load, &leaf->options, accounts);
    }
}

static bool has_operator(const struct rb_trust *trust, struct rb_slice key)
{
    for (uint32_t i = 0; i < trust->operator_count; i++) {
        if (rb_slice_equal(trust->operators[i].jwt.subject, key)) {
            return true;
        }
    }
    return false;
}

/* Their JWTs may differ. */
static bool same_operators(const struct rb_trust *a, const struct rb_trust *b)
{
    if (a == NULL || b == NULL) {
        return a == b;
    }
    bool same = a->operator_count == b->operator_count && rb_same_keys(&a->keys, &b->keys);
    for (uint32_t i = 0; same && i < a->operator_count; i++) {
        same = has_operator(b, a->operators[i].jwt.subject) &&
               has_operator(a, b->operators[i].jwt.subject);
    }
    return same;
}

void rb_diff_operator(const struct rb_diff *diff)
{
    const struct rb_trust *const a = diff->running->policy->trust, *const b =
                                                                       diff->wanted->policy->trust;
    if (!same_operators(a, b)) {
        rb_diff_refuse(diff, "TrustedOperators and TrustedKeys");
        return;
    }
    for (uint32_t i = 0; b != NULL && i < b->operator_count; i++) {
        if (!rb_slice_equal(a->operators[i].jwt.text, b->operators[i].jwt.text)) {
            rb_diff_note(diff, "Reloaded: operator");
        }
    }
}
