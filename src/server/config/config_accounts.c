/* config_accounts.c - `accounts`: value tree -> the accounts of a policy.
 *
 * 1. Accounts are declared first (index 0 "$G", 1 the system account unless there is none, then
 *    file order), so that users, imports and exports can name them in any order.
 * 2. Imports are checked against exports when every account was read.
 */
#include "server/config/config_load.h"

#include <string.h>

#include "auth/nkey.h"
#include "core/account/bindings.h"
#include "proto/node_hash.h"
#include "proto/subject.h"
#include "proto/transform.h"
#include "server/config/config_exports.h"

#define SYSTEM_DEFAULT "$SYS"
#define GLOBAL "$G"
#define ACCOUNTS_MAX (1u << 14)

/* ------------------------------------------------------------------ names */

struct declarations {
    struct rb_slice *items;
    uint32_t count;
    struct rb_places places;
};

/** Index among the declared names; -1. */
static int64_t find_declared(const struct declarations *all, struct rb_slice name)
{
    uint32_t at = all->count == 0 ? 0 : *rb_places_head(&all->places, name);
    while (at != 0 && !rb_slice_equal(all->items[at - 1], name)) {
        at = all->places.next[at - 1];
    }
    return (int64_t)at - 1;
}

static void declare(struct rb_load *load, const struct rb_conf_entry *place, struct rb_slice name,
                    struct declarations *all)
{
    if (rb_slice_equal(name, RB_S(GLOBAL))) {
        rb_load_error(load, place, "\"" GLOBAL "\" is a Reserved Account");
    } else if (rb_is_unbound_name(name)) {
        rb_load_error(load, place, "an account's name cannot begin with \"" RB_UNBOUND_PREFIX "\"");
    } else if (name.len == 0 || memchr(name.ptr, 0, name.len) != NULL) {
        rb_load_error(load, place, "an account needs a name");
    } else {
        rb_places_add(&all->places, name, all->count);
        all->items[all->count++] = rb_load_copy(load, name);
    }
}

static void declare_array(struct rb_load *load, const struct rb_conf_entry *entry,
                          struct declarations *all)
{
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        if (!rb_load_kind(load, &item, RB_CONF_TEXT)) {
            continue;
        }
        if (find_declared(all, item.value->text) >= 0) {
            rb_load_error(load, &item, "Duplicate Account Entry: %.*s", RB_S_ARG(item.value->text));
        } else {
            declare(load, &item, item.value->text, all);
        }
    }
}

static bool collect_declarations(struct rb_load *load, struct declarations *all)
{
    const struct rb_conf_entry *entry = load->blocks.accounts;
    if (entry == NULL) {
        return true;
    }
    if (entry->value->kind != RB_CONF_MAP && entry->value->kind != RB_CONF_ARRAY) {
        rb_load_error(load, entry, "expected accounts to be a map or an array, got %s",
                      rb_conf_kind_text(entry->value->kind));
        return true;
    }
    if (entry->value->count > ACCOUNTS_MAX) {
        rb_load_error(load, entry, "more than %u accounts", ACCOUNTS_MAX);
        return true;
    }
    all->items = rb_load_take(load, (entry->value->count + 1) * sizeof(*all->items));
    if (all->items == NULL || !rb_places_make(load, entry->value->count, &all->places)) {
        return false;
    }
    if (entry->value->kind == RB_CONF_ARRAY) {
        declare_array(load, entry, all);
        return true;
    }
    RB_CONF_EACH (e, entry->value) {
        if (e->value->kind == RB_CONF_MAP) {
            declare(load, e, e->key, all);
        } else if (!e->is_variable) {
            rb_load_error(load, e, "Expected map entries for accounts");
        }
    }
    return true;
}

bool rb_load_accounts_declare(struct rb_load *load)
{
    struct declarations all = { 0 };
    const struct rb_conf_entry *wanted = load->blocks.system_account;
    struct rb_slice system = RB_S(SYSTEM_DEFAULT);
    if (!collect_declarations(load, &all)) {
        return false;
    }
    bool have_system = !load->config->no_system_account;
    if (load->operator_system.len > 0) {
        system = load->operator_system;
        have_system = true;
    } else if (wanted != NULL && wanted->value->kind != RB_CONF_TEXT) {
        rb_load_error(load, wanted, "system account name must be a string");
    } else if (wanted != NULL && wanted->value->text.len > 0) {
        system = wanted->value->text;
        have_system = find_declared(&all, system) >= 0;
        if (rb_slice_equal(system, RB_S(GLOBAL))) {
            rb_load_error(load, wanted,
                          "the account \"" GLOBAL
                          "\" as system account is not supported by ringbus");
        } else if (!have_system) {
            rb_load_error(load, wanted, "error resolving system account: account missing");
        }
    }
    struct rb_policy_account *accounts = rb_load_take(load, (all.count + 2) * sizeof(*accounts));
    load->account_places = rb_load_take(load, sizeof(*load->account_places));
    if (accounts == NULL || load->account_places == NULL ||
        !rb_places_make(load, all.count + 2, load->account_places)) {
        return false;
    }
    uint32_t count = 0;
    accounts[count++] = rb_config_plain_account(RB_S(GLOBAL));
    if (have_system) {
        accounts[count++] = rb_config_plain_account(rb_load_copy(load, system));
    }
    for (uint32_t i = 0; i < all.count; i++) {
        if (!have_system || !rb_slice_equal(all.items[i], system)) {
            accounts[count++] = rb_config_plain_account(all.items[i]);
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        rb_places_add(load->account_places, accounts[i].name, i);
    }
    load->system_named = have_system && find_declared(&all, system) >= 0;
    load->accounts = accounts;
    load->policy->accounts = accounts;
    load->policy->account_count = count;
    load->policy->system_account = have_system ? 1 : -1;
    return true;
}

bool rb_load_expand(struct rb_load *load, struct rb_slice *subject, uint32_t account,
                    int64_t imported, char problem[256])
{
    char own[RB_NODE_HASH_LEN + 1], other[RB_NODE_HASH_LEN + 1] = "";
    struct rb_transform_accounts accounts = { 0 };
    if (subject->len == 0 || memmem(subject->ptr, subject->len, "{{", 2) == NULL) {
        return true;
    }
    rb_node_hash(load->accounts[account].name, own);
    if (imported >= 0) {
        rb_node_hash(load->accounts[imported].name, other);
    }
    accounts.own = rb_slice_text(own);
    accounts.imported = rb_slice_text(other);
    uint8_t *text = (uint8_t *)(uintptr_t)subject->ptr;
    if (rb_transform_expand(text, &subject->len, &accounts, problem) != RB_OK) {
        return false;
    }
    text[subject->len] = 0;
    return true;
}

int32_t rb_load_find_account(const struct rb_load *load, struct rb_slice name)
{
    uint32_t at = *rb_places_head(load->account_places, name);
    while (at != 0 && !rb_slice_equal(load->accounts[at - 1].name, name)) {
        at = load->account_places->next[at - 1];
    }
    return (int32_t)at - 1;
}

int32_t rb_load_account_named(const struct rb_load *load, struct rb_slice name)
{
    int32_t index = rb_load_find_account(load, name);
    return index > 1 || (index == 1 && (load->system_named || load->policy->system_account < 0))
               ? index
               : -1;
}

/* ------------------------------------------------------------------ blocks */

static void read_limit(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    int64_t value;
    if (rb_load_int(load, entry, &value)) {
        *(int64_t *)field = value < 0 ? -1 : value;
    }
}

#define BLOCK struct rb_account_limits

static void read_limits(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option options[] = {
        { "max_connections max_conn", POLICY, CALL_ON(read_limit, connections) },
        { "max_subscriptions max_subs", POLICY, CALL_ON(read_limit, subscriptions) },
        { "max_payload max_pay", POLICY, CALL_ON(read_limit, payload) },
        { "max_leafnodes max_leafs", POLICY, CALL_ON(read_limit, leafnodes) },
        { "max_publish_rate", POLICY, CALL_ON(rb_load_set_rate, rates.per_second[RB_RATE_MSGS]) },
        { "max_publish_bytes_rate", POLICY,
          CALL_ON(rb_load_set_rate, rates.per_second[RB_RATE_BYTES]) },
        { NULL },
    };

    if (rb_load_expect_shown(load, entry, RB_CONF_MAP,
                             "Expected account limits to be a map/struct, got")) {
        rb_load_fields(load, entry->value, options, &load->accounts[load->account].limits,
                       "parsing account limits");
    }
}

static void read_account_nkey(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_slice key;
    if (!rb_load_slice(load, entry, &key)) {
        return;
    }
    if (!rb_nkey_is_public(key, RB_NKEY_ACCOUNT)) {
        rb_load_error(load, entry, "Not a valid public nkey for an account: \"%.*s\"%s",
                      key.len > RB_SHOWN_MAX ? RB_SHOWN_MAX : (int)key.len, (const char *)key.ptr,
                      rb_nkey_hint(key));
        return;
    }
    load->accounts[load->account].nkey = key;
}

static void read_account_users(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    rb_load_users(load, entry, entry);
}

/* Reads msg_trace; false after an error, at which nats-server stops reading it. */

static bool read_trace_destination(struct rb_load *load, const struct rb_conf_entry *entry,
                                   struct rb_policy_account *account)
{
    const struct rb_conf_value *value = entry->value;
    if (value->kind != RB_CONF_TEXT) {
        return rb_load_error(load, entry, "Field \"%.*s\" should be a string, got %s",
                             RB_KEY(entry), rb_conf_kind_text(value->kind));
    }
    if (!rb_subject_valid(value->text) || !rb_subject_valid_literal(value->text)) {
        return rb_load_error(load, entry, "Trace destination \"%.*s\" is not valid",
                             RB_S_ARG(value->text));
    }
    return rb_load_slice(load, entry, &account->trace_destination);
}

/* Reads "25%" or "25", with an optional sign. */
static bool signed_percent(struct rb_slice text, int64_t *ret_percent)
{
    bool sign = text.len > 0 && (text.ptr[0] == '-' || text.ptr[0] == '+');
    struct rb_slice digits = rb_slice_of(text.ptr + sign, text.len - sign);
    if (!rb_load_percent_text(digits, ret_percent)) {
        return false;
    }
    if (sign && text.ptr[0] == '-') {
        *ret_percent = -*ret_percent;
    }
    return true;
}

static bool read_trace_sampling(struct rb_load *load, const struct rb_conf_entry *entry,
                                struct rb_policy_account *account)
{
    const struct rb_conf_value *value = entry->value;
    int64_t percent;
    if (value->kind == RB_CONF_INT) {
        percent = value->integer;
    } else if (value->kind != RB_CONF_TEXT) {
        return rb_load_error(load, entry,
                             "Trace destination sampling field \"%.*s\" should be an integer or a "
                             "percentage, got %s",
                             RB_KEY(entry), rb_conf_kind_text(value->kind));
    } else if (!signed_percent(value->text, &percent)) {
        return rb_load_error(load, entry, "Invalid trace destination sampling value \"%.*s\"",
                             RB_S_ARG(value->text));
    }
    if (percent < 1 || percent > 100) { /* the word is nats-server's */
        return rb_load_error(
            load, entry, "Ttrace destination sampling value %lld is invalid, needs to be [1..100]",
            (long long)percent);
    }
    account->trace_sampling = (int32_t)percent;
    return true;
}

static bool read_trace_map(struct rb_load *load, const struct rb_conf_entry *entry,
                           struct rb_policy_account *account)
{
    RB_CONF_EACH (e, entry->value) {
        if (rb_load_is_key(e, "dest")) {
            if (!read_trace_destination(load, e, account)) {
                return false;
            }
        } else if (rb_load_is_key(e, "sampling")) {
            if (!read_trace_sampling(load, e, account)) {
                return false;
            }
        } else if (!e->is_variable) {
            return rb_load_error(load, e,
                                 "Unknown field \"%.*s\" parsing account message trace map/struct "
                                 "\"%.*s\"%s",
                                 RB_KEY(e), RB_KEY(entry),
                                 rb_load_suggest(load, e, NULL, "dest sampling"));
        }
    }
    return true;
}

/* Reads a subject, or { dest, sampling }. */
static void read_account_trace(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    const struct rb_conf_value *value = entry->value;
    struct rb_policy_account *account = &load->accounts[load->account];
    if (value->kind != RB_CONF_TEXT && value->kind != RB_CONF_MAP) {
        rb_load_error(
            load, entry,
            "Expected account message trace \"%.*s\" to be a string or a map/struct, got %s",
            RB_KEY(entry), rb_conf_kind_text(value->kind));
        return;
    }
    if (!(value->kind == RB_CONF_TEXT ? read_trace_destination(load, entry, account)
                                      : read_trace_map(load, entry, account))) {
        return;
    }
    if (account->trace_destination.len > 0 && account->trace_sampling == 0) {
        account->trace_sampling = 100;
    } else if (account->trace_destination.len == 0 && account->trace_sampling > 0) {
        rb_load_warning(load, entry,
                        "Trace destination sampling ignored since no destination was set");
        account->trace_sampling = 0;
    }
}

static void read_publisher_header(struct rb_load *load, const struct rb_conf_entry *entry,
                                  void *base)
{
    (void)rb_load_bool(load, entry, &load->accounts[load->account].names_publishers);
}

static const struct rb_option account_options[] = {
    { "nkey", POLICY, CALL(read_account_nkey) },
    { "users", POLICY, CALL(read_account_users) },
    { "default_permissions", POLICY, CALL(rb_load_set_permissions) },
    { "limits", POLICY, CALL(read_limits) },
    { "jetstream", POLICY, CALL(rb_load_account_jetstream) },
    { "mappings maps", POLICY, CALL(rb_load_mappings) },
    { "exports", POLICY, CALL(rb_load_exports) },
    { "imports", POLICY, CALL(rb_load_imports) },
    { "msg_trace trace_dest", POLICY, CALL(read_account_trace) },
    { "publisher_header", POLICY, CALL(read_publisher_header) },
    { NULL },
};
#undef BLOCK

void rb_load_fill_permissions(struct rb_load *load, uint32_t first,
                              const struct rb_permissions *permissions)
{
    for (uint32_t i = first; i < load->user_count; i++) {
        struct rb_policy_user *user = &load->users[i].user;
        user->permissions = user->permissions == NULL ? permissions : user->permissions;
    }
}

void rb_load_accounts(struct rb_load *load)
{
    const struct rb_conf_entry *entry = load->blocks.accounts;
    if (entry == NULL || entry->value->kind != RB_CONF_MAP) {
        return;
    }
    RB_CONF_EACH (e, entry->value) {
        int32_t index = rb_load_find_account(load, e->key);
        if (e->value->kind != RB_CONF_MAP || index <= 0) {
            continue; /* reported when the account was declared */
        }
        const struct rb_permissions *permissions = NULL;
        load->account = (uint32_t)index;
        uint32_t first = load->user_count;
        rb_load_options(load, e->value, account_options, &permissions);
        rb_load_fill_permissions(load, first, permissions);
    }
    load->account = 0;
    if (load->errors.count == 0) {
        rb_load_check_imports(load);
    }
}
