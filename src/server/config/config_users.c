/* config_users.c - users and permissions, of `authorization` and of accounts.
 *
 * 1. Users are collected in file order over all blocks and become the policy's array at the end
 *    (config_auth.c).
 * 2. An empty array counts as no list at all, as in nats-server (tried): `publish: []` permits
 *    everything. Only allow_responses makes an empty list, which permits only responses.
 */
#include "server/config/config_load.h"

#include <stdio.h>
#include <string.h>

#include "auth/nkey.h"
#include "proto/subject.h"

/* ------------------------------------------------------------------ permissions */

/**
 * Splits the two words of "subject queue"; any other number of words stays unchanged, and is not a
 * valid subject then.
 */
static void split_queue(struct rb_slice text, struct rb_slice *ret_subject,
                        struct rb_slice *ret_queue)
{
    const uint8_t *blank = text.len == 0 ? NULL : memchr(text.ptr, ' ', text.len);
    if (blank == NULL || blank == text.ptr) {
        return;
    }
    size_t len = (size_t)(blank - text.ptr), begin = len;
    while (begin < text.len && text.ptr[begin] == ' ') {
        begin++;
    }
    struct rb_slice queue = rb_slice_of(text.ptr + begin, text.len - begin);
    if (queue.len > 0 && memchr(queue.ptr, ' ', queue.len) == NULL) {
        *ret_subject = rb_slice_of(text.ptr, len);
        *ret_queue = queue;
    }
}

/** "subject", or with `queues` also "subject queue". */
static bool read_entry(struct rb_load *load, const struct rb_conf_entry *place,
                       struct rb_slice text, bool queues, struct rb_perm_entry *ret_entry)
{
    struct rb_slice subject = text, queue = { 0 };
    if (queues) {
        split_queue(text, &subject, &queue);
    }
    if (!rb_subject_valid(subject)) {
        return rb_load_error(load, place, "subject \"%.*s\" is not a valid subject",
                             RB_S_ARG(subject));
    }
    if (queue.len > 0 && !rb_subject_valid(queue)) {
        return rb_load_error(load, place, "queue \"%.*s\" is not a valid queue", RB_S_ARG(queue));
    }
    ret_entry->subject = rb_load_copy(load, subject);
    ret_entry->queue = rb_load_copy(load, queue);
    return true;
}

void rb_load_subjects(struct rb_load *load, const struct rb_conf_entry *entry, bool queues,
                      struct rb_perm_list *ret_list)
{
    const struct rb_conf_value *value = entry->value;
    if (value->kind != RB_CONF_TEXT && value->kind != RB_CONF_ARRAY) {
        rb_load_error(load, entry,
                      "Expected subject permissions to be a subject, or array of subjects, got %s",
                      rb_conf_kind_text(value->kind));
        return;
    }
    bool one = value->kind == RB_CONF_TEXT;
    uint32_t count = 0;
    struct rb_perm_entry *entries =
        rb_load_take(load, sizeof(*entries) * (one ? 1 : value->count + 1));
    if (entries == NULL) {
        return;
    }
    if (one) {
        count += read_entry(load, entry, value->text, queues, &entries[0]);
    }
    for (const struct rb_conf_item *i = one ? NULL : value->array.first; i != NULL; i = i->next) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        if (i->value->kind != RB_CONF_TEXT) {
            rb_load_error(load, &item, "Subject in permissions array cannot be cast to string");
        } else {
            count += read_entry(load, &item, i->value->text, queues, &entries[count]);
        }
    }
    /* nats-server treats an empty list as none: `allow: []` allows everything */
    *ret_list = (struct rb_perm_list){ .entries = entries, .count = count, .set = count > 0 };
}

/** Reads a list of allowed subjects, or a map with `allow` and `deny`. */
static void read_lists(struct rb_load *load, const struct rb_conf_entry *entry, bool queues,
                       struct rb_perm_list *ret_allow, struct rb_perm_list *ret_deny)
{
    if (entry->value->kind != RB_CONF_MAP) {
        rb_load_subjects(load, entry, queues, ret_allow);
        return;
    }
    RB_CONF_EACH (e, entry->value) {
        if (rb_load_is_key(e, "allow")) {
            rb_load_subjects(load, e, queues, ret_allow);
        } else if (rb_load_is_key(e, "deny")) {
            rb_load_subjects(load, e, queues, ret_deny);
        } else if (!e->is_variable) {
            rb_load_error(load, e,
                          "Unknown field name \"%.*s\" parsing subject permissions, only 'allow' "
                          "or 'deny' are permitted",
                          RB_KEY(e));
        }
    }
}

static void read_publish(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_permissions *permissions = base;
    read_lists(load, entry, false, &permissions->publish_allow, &permissions->publish_deny);
}

static void read_subscribe(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_permissions *permissions = base;
    read_lists(load, entry, true, &permissions->subscribe_allow, &permissions->subscribe_deny);
}

static void read_responses_max(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_permissions *permissions = base;
    int64_t count;
    if (rb_load_int(load, entry, &count)) {
        permissions->responses_max = count < 0 ? -1 : count == 0 ? RB_RESPONSES_MAX_DEFAULT : count;
    }
}

static void read_responses_ttl(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_permissions *permissions = base;
    char text[RB_CONFIG_TEXT_MAX], problem[256];
    int64_t ns;
    if (entry->value->kind != RB_CONF_TEXT) {
        rb_load_error(load, entry, "error parsing expires, not a duration string");
    } else if (!rb_load_text(load, entry, text, sizeof(text))) {
        return;
    } else if (!rb_duration_read(rb_slice_text(text), &ns, problem, sizeof(problem))) {
        rb_load_error(load, entry, "error parsing expires: %s", problem);
    } else {
        permissions->responses_ttl_ns = ns < 0 ? -1 : ns == 0 ? RB_RESPONSES_TTL_DEFAULT_NS : ns;
    }
}

static void read_responses(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option options[] = {
        { "max max_msgs max_messages max_responses", POLICY, CALL(read_responses_max) },
        { "expires expiration ttl", POLICY, CALL(read_responses_ttl) },
        { NULL },
    };
    struct rb_permissions *permissions = base;
    const struct rb_conf_value *value = entry->value;
    if (value->kind == RB_CONF_BOOL) {
        permissions->responses = value->boolean;
    } else if (value->kind == RB_CONF_MAP) {
        permissions->responses = true;
        rb_load_fields(load, value, options, base, "parsing permissions");
    } else {
        rb_load_error(load, entry,
                      "error parsing response permissions, expected a boolean or a map");
    }
}

const struct rb_permissions *rb_load_permissions(struct rb_load *load,
                                                 const struct rb_conf_entry *entry)
{
    static const struct rb_option options[] = {
        { "publish pub import", POLICY, CALL(read_publish) },
        { "subscribe sub export", POLICY, CALL(read_subscribe) },
        { "allow_responses publish_allow_responses", POLICY, CALL(read_responses) },
        { NULL },
    };
    if (!rb_load_expect_shown(load, entry, RB_CONF_MAP,
                              "Expected permissions to be a map/struct, got")) {
        return NULL;
    }
    struct rb_permissions *permissions = rb_load_take(load, sizeof(*permissions));
    if (permissions == NULL) {
        return NULL;
    }
    permissions->responses_max = RB_RESPONSES_MAX_DEFAULT;
    permissions->responses_ttl_ns = RB_RESPONSES_TTL_DEFAULT_NS;
    rb_load_fields(load, entry->value, options, permissions, "parsing permissions");
    if (permissions->responses) {
        permissions->publish_allow.set = true; /* only responses, unless a list was given */
    }
    return permissions;
}

/* ------------------------------------------------------------------ users */

static void read_types(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct {
        const char *name;
        uint32_t bit;
    } types[] = {
        { "STANDARD", RB_TYPE_STANDARD },
        { "WEBSOCKET", RB_TYPE_WEBSOCKET },
        { "LEAFNODE", RB_TYPE_LEAFNODE },
        { "LEAFNODE_WS", RB_TYPE_LEAFNODE_WS },
        { "MQTT", RB_TYPE_MQTT },
        { "MQTT_WS", RB_TYPE_MQTT_WS },
        { "IN_PROCESS", RB_TYPE_IN_PROCESS },
    };
    struct rb_policy_user *user = base;
    const char **names;
    uint32_t count, bits = 0;
    if (!rb_load_strings(load, entry, &names, &count)) {
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        uint32_t bit = 0;
        for (size_t t = 0; t < sizeof(types) / sizeof(types[0]); t++) {
            bool same = rb_slice_equal_fold(rb_slice_text(names[i]), rb_slice_text(types[t].name));
            bit = same ? types[t].bit : bit;
        }
        if (bit == 0) {
            char upper[64];
            snprintf(upper, sizeof(upper), "%s", names[i]);
            for (char *at = upper; *at != 0; at++) {
                *at = *at >= 'a' && *at <= 'z' ? (char)(*at - 32) : *at;
            }
            rb_load_error(load, entry, "invalid connection types [\"%s\"]", upper);
            return;
        }
        bits |= bit;
    }
    user->types = bits == 0 ? RB_TYPE_ALL : bits;
}

void rb_load_set_permissions(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    *(const struct rb_permissions **)field = rb_load_permissions(load, entry);
}

void rb_load_set_rate(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    static const char what[] = "a positive whole number, or -1 for no limit";
    int64_t rate = 0;
    if (!rb_load_typed(load, entry, rb_typed_rate, what, &rate)) {
        return;
    }
    if (rate == 0 || rate < -1) {
        rb_load_error(load, entry, "%.*s must be %s, not %lld", RB_KEY(entry), what,
                      (long long)rate);
        return;
    }
    *(uint64_t *)field = rate < 0 ? 0 : (uint64_t)rate;
}

#define BLOCK struct rb_policy_user

static void read_user_limits(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option options[] = {
        { "max_publish_rate", POLICY, CALL_ON(rb_load_set_rate, rates.per_second[RB_RATE_MSGS]) },
        { "max_publish_bytes_rate", POLICY,
          CALL_ON(rb_load_set_rate, rates.per_second[RB_RATE_BYTES]) },
        { NULL },
    };
    if (rb_load_expect_shown(load, entry, RB_CONF_MAP,
                             "Expected user limits to be a map/struct, got")) {
        rb_load_fields(load, entry->value, options, base, "parsing user limits");
    }
}

static void read_nkey(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_policy_user *user = base;
    struct rb_slice key;
    if (!rb_load_slice(load, entry, &key) || key.len == 0) {
        return;
    }
    if (!rb_nkey_is_public(key, RB_NKEY_USER)) {
        rb_load_error(load, entry, "Not a valid public nkey for a user%s", rb_nkey_hint(key));
        return;
    }
    user->nkey = key;
}

static bool grow_users(struct rb_load *load)
{
    if (load->user_count < load->user_cap) {
        return true;
    }
    uint32_t cap = load->user_cap == 0 ? 16 : load->user_cap * 2;
    struct rb_load_user *users = rb_load_take(load, cap * sizeof(*users));
    if (users == NULL) {
        return false;
    }
    if (load->user_count > 0) {
        memcpy(users, load->users, load->user_count * sizeof(*users));
    }
    load->users = users;
    load->user_cap = cap;
    return true;
}

static void read_user_passwords(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_policy_user *const user = base;
    rb_load_passwords(load, entry, &user->pass, &user->second_pass);
}

static void read_user(struct rb_load *load, const struct rb_conf_entry *told_at,
                      const struct rb_conf_entry *entry)
{
    static const struct rb_option options[] = {
        { "user username", POLICY, FIELD(SLICE, name) },
        { "pass password", POLICY, CALL(read_user_passwords) },
        { "nkey", POLICY, CALL(read_nkey) },
        { "permissions permission authorization", POLICY,
          CALL_ON(rb_load_set_permissions, permissions) },
        { "allowed_connection_types connection_types clients", POLICY, CALL(read_types) },
        { "proxy_required", POLICY, FIELD(BOOL, proxy_required) },
        { "pass_publishers", POLICY, FIELD(BOOL, passes_publishers) },
        { "limits", POLICY, CALL(read_user_limits) },
        { NULL },
    };
#undef BLOCK
    struct rb_policy_user user = { .account = load->account, .types = RB_TYPE_ALL };
    if (!rb_load_expect_shown(load, entry, RB_CONF_MAP,
                              "Expected user entry to be a map/struct, got")) {
        return;
    }
    uint32_t errors = load->errors.count;
    rb_load_options(load, entry->value, options, &user);
    const struct rb_conf_entry *last = entry->value->map.last;
    const struct rb_conf_entry *place = last == NULL ? entry : last;
    if (load->errors.count > errors) {
        return;
    }
    if (user.nkey.len > 0 && (user.name.len > 0 || user.pass.len > 0)) {
        rb_load_error(load, place, "Nkey users do not take usernames or passwords");
    } else if (user.nkey.len == 0 && user.name.len == 0) {
        rb_load_error(load, place, "User entry requires a user");
    } else if (grow_users(load)) {
        load->users[load->user_count++] = (struct rb_load_user){ .user = user, .from = told_at };
    }
}

void rb_load_users(struct rb_load *load, const struct rb_conf_entry *entry,
                   const struct rb_conf_entry *told_at)
{
    if (!rb_load_expect_shown(load, entry, RB_CONF_ARRAY,
                              "Expected users field to be an array, got")) {
        return;
    }
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        read_user(load, told_at, &item);
    }
}
