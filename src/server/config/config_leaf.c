/* config_leaf.c - `leafnodes {}`: value tree -> struct rb_config_leaf. The remotes are read by
 * config_leaf_remote.c. */
#include <stdlib.h>
#include <string.h>

#include "auth/nkey.h"
#include "base/number.h"
#include "server/config/config_link.h"

/** The block while it is read. */
struct leaf_block {
    struct rb_config_leaf leaf;
    char host[RB_CONFIG_TEXT_MAX];
    uint64_t dial_timeout_ns;
    const struct rb_conf_entry *tls;
};

#define LEAF_OPTIONS(base) (&((struct leaf_block *)(base))->leaf.options)

/* ------------------------------------------------------------------ authorization */

const char *rb_load_local_account(struct rb_load *load, const struct rb_conf_entry *entry,
                                  const char *what)
{
    struct rb_slice name;
    if (!rb_load_slice(load, entry, &name) || name.len == 0) {
        return "$G";
    }
    if (load->policy->trust == NULL && rb_load_find_account(load, name) < 0) {
        rb_load_error(load, entry, "cannot find local account \"%.*s\" specified in leafnode %s",
                      RB_S_ARG(name), what);
    }
    return (const char *)name.ptr;
}

static void set_leaf_account(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    *(const char **)field = rb_load_local_account(load, entry, "authorization");
}

#define BLOCK struct rb_leaf_user

static const struct rb_option user_options[] = {
    { "user username", ELSEWHERE, FIELD(STRING, user) },
    { "pass password", ELSEWHERE, FIELD(STRING, pass) },
    { "account", ELSEWHERE, CALL_ON(set_leaf_account, account) },
    { "proxy_required", ELSEWHERE, FIELD(BOOL, proxy_required) },
    { "pass_publishers", ELSEWHERE, FIELD(BOOL, passes_publishers) },
    { NULL },
};

static int compare_leaf_users(const void *a, const void *b)
{
    return strcmp(((const struct rb_leaf_user *)a)->user, ((const struct rb_leaf_user *)b)->user);
}

/** Reads `users`, sorted by name. `block` is their authorization block. */
static void read_users(struct rb_load *load, const struct rb_conf_entry *entry,
                       const struct rb_conf_entry *block, bool proxy_required,
                       struct rb_leaf_options *options)
{
    if (!rb_load_expect(load, entry, RB_CONF_ARRAY, "Expected users field to be an array, got")) {
        return;
    }
    if (load->policy->trust != NULL && entry->value->count > 0) {
        rb_load_error(load, entry,
                      "operator mode does not allow specifying users in leafnode config");
    }
    struct rb_leaf_user *users = rb_load_take(load, entry->value->count * sizeof(*users));
    uint32_t count = 0;
    if (users == NULL) {
        return;
    }
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        if (rb_load_expect(load, &item, RB_CONF_MAP,
                           "Expected user entry to be a map/struct, got")) {
            users[count] = (struct rb_leaf_user){ .user = "", .pass = "", .account = "$G" };
            rb_load_options(load, item.value, user_options, &users[count]);
            users[count++].proxy_required |= proxy_required;
        }
    }
    qsort(users, count, sizeof(*users), compare_leaf_users);
    for (uint32_t i = 1; i < count; i++) {
        if (compare_leaf_users(&users[i - 1], &users[i]) == 0) {
            rb_load_error(load, block, "duplicate user \"%s\" detected in leafnode authorization",
                          users[i].user);
        }
    }
    options->users = users;
    options->user_count = count;
}

static const char *read_leaf_nkey(struct rb_load *load, const struct rb_conf_entry *entry)
{
    struct rb_slice key;
    if (!rb_load_slice(load, entry, &key)) {
        return NULL;
    }
    if (!rb_nkey_is_public(key, RB_NKEY_USER)) {
        rb_load_error(load, entry, "Not a valid public nkey for leafnode authorization%s",
                      rb_nkey_hint(key));
    }
    return (const char *)key.ptr;
}

/** Makes the block's own user or nkey the only login, if it has one. */
static void take_single(struct rb_load *load, const struct rb_conf_entry *entry,
                        struct rb_leaf_user single, struct rb_leaf_options *options)
{
    single.user = none_if_empty(single.user);
    if (single.user == NULL && single.nkey == NULL) {
        if (options->user_count > 0) {
            rb_load_unused_keys(load, entry, "account pass_publishers",
                                "each of the users has its own");
        } else if (single.pass[0] != 0) {
            rb_load_error(load, entry, "leafnode authorization has a password but no user");
        } else {
            rb_load_unused_keys(load, entry, "proxy_required pass_publishers",
                                "leafnodes has no user of its own");
        }
        return;
    }
    if (options->user_count > 0) {
        rb_load_error(load, entry, "can not have a single %s and a users array",
                      single.user != NULL ? "user/pass" : "nkey");
        return;
    }
    if (single.user != NULL) {
        rb_load_unused_keys(load, entry, "nkey", "the leafnodes block has a user, too");
        single.nkey = NULL;
    } else {
        single.pass = NULL;
    }
    struct rb_leaf_user *user = rb_load_take(load, sizeof(*user));
    if (user != NULL) {
        *user = single;
        options->users = user;
        options->user_count = 1;
    }
}

static void set_leaf_authorization(struct rb_load *load, const struct rb_conf_entry *entry,
                                   void *base)
{
    struct rb_leaf_options *options = LEAF_OPTIONS(base);
    struct rb_leaf_user single = { .pass = "", .account = "$G" };
    const struct rb_conf_entry *users = NULL;
    int64_t ns;
    if (!rb_load_kind(load, entry, RB_CONF_MAP)) {
        return;
    }
    RB_CONF_EACH (e, entry->value) {
        if (rb_load_is_key(e, "users")) {
            users = e;
        } else if (rb_load_is_key(e, "nkey")) {
            single.nkey = read_leaf_nkey(load, e);
        } else if (rb_load_is_key(e, "timeout")) {
            if (rb_load_timeout(load, e, "error parsing leafnode authorization config", true,
                                &ns)) {
                options->auth_timeout_ns = (uint64_t)ns;
            }
        } else if (!rb_load_option(load, e, user_options, &single)) {
            rb_load_unknown(load, e, user_options, "users nkey timeout");
        }
    }
    options->account = single.account;
    options->user_count = 0;
    if (users != NULL) {
        read_users(load, users, entry, single.proxy_required, options);
    }
    take_single(load, entry, single, options);
}

/* ------------------------------------------------------------------ the listener */

static void set_leaf_tls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct leaf_block *block = base;
    uint32_t errors = load->errors.count;
    rb_load_tls(load, entry, &block->leaf.tls);
    rb_load_unused_keys(load, entry, "connection_rate_limit", "it limits clients only");
    rb_load_unused_keys(load, entry, "insecure", "it belongs in the tls block of a remote");
    block->tls = load->errors.count == errors ? entry : NULL;
}

/** Takes "major.minor.patch", which may be followed by "-..." or "+...". */
static void set_min_version(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_slice text, part;
    uint64_t numbers[3];
    if (!rb_load_slice(load, entry, &text)) {
        return;
    }
    struct rb_slice rest = rb_slice_of(text.ptr, strcspn((const char *)text.ptr, "-+"));
    bool valid = true;
    for (size_t i = 0; i < 3 && valid; i++) {
        valid = rb_slice_next_part(&rest, '.', &part) && rb_slice_decimal(part, 9, &numbers[i]);
    }
    if (!valid || rest.ptr != NULL) {
        rb_load_error(load, entry, "invalid leafnode's minimum version: invalid semver");
    } else if (numbers[0] < 2 || (numbers[0] == 2 && numbers[1] < 8)) {
        rb_load_error(load, entry, "the minimum version should be at least 2.8.0");
    } else {
        LEAF_OPTIONS(base)->min_version = (const char *)text.ptr;
    }
}

static void set_leaf_compression(struct rb_load *load, const struct rb_conf_entry *entry,
                                 void *base)
{
    rb_load_compression(load, entry, RB_COMPRESSION_AUTO, &LEAF_OPTIONS(base)->compression,
                        LEAF_OPTIONS(base)->rtt_thresholds_ns);
}

/* ------------------------------------------------------------------ the block */

static bool same_users(const struct rb_leaf_options *a, const struct rb_leaf_options *b)
{
    bool equal = a->user_count == b->user_count && strcmp(a->account, b->account) == 0;
    for (uint32_t i = 0; i < a->user_count && equal; i++) {
        const struct rb_leaf_user *x = &a->users[i], *y = &b->users[i];
        equal = rb_same_string(x->user, y->user) && rb_same_string(x->pass, y->pass) &&
                rb_same_string(x->nkey, y->nkey) && strcmp(x->account, y->account) == 0 &&
                x->proxy_required == y->proxy_required &&
                x->passes_publishers == y->passes_publishers;
    }
    return equal;
}

static void compare_leaf_authorization(const struct rb_diff *diff)
{
    const struct rb_leaf_options *const a = diff->before, *const b = diff->after;
    if (a->auth_timeout_ns != b->auth_timeout_ns) {
        rb_diff_refuse(diff, "LeafNode: field \"authorization.timeout\"");
    } else if (!same_users(a, b)) {
        rb_diff_note(diff, "Reloaded: LeafNode authorization");
    }
}

static bool same_leaf_tls(const struct rb_diff *diff)
{
    return rb_same_tls(&diff->running->lists->leaf->tls, &diff->wanted->lists->leaf->tls);
}

#undef BLOCK
#define BLOCK struct leaf_block

static const struct rb_option leaf_options[] = {
    { "listen", ELSEWHERE, LISTEN(host, leaf.options.port) },
    { "port", RESTART, FIELD(PORT, leaf.options.port) },
    { "host net", RESTART, READ(TEXT, host), OF(leaf.options.host) },
    { "authorization", COMPARED(compare_leaf_authorization), CALL(set_leaf_authorization) },
    /* The remotes need dial_timeout, which may come after them. */
    { "remotes", COMPARED(rb_diff_remotes), LATER(remotes) },
    { "reconnect reconnect_delay reconnect_interval", RESTART,
      FIELD(DURATION, leaf.options.reconnect_ns) },
    { "dial_timeout", ELSEWHERE, FIELD(DURATION, dial_timeout_ns) },
    { "tls", LIVE_AS("Reloaded: LeafNode TLS"), CALL(set_leaf_tls), .same = same_leaf_tls },
    { "advertise leafnode_advertise", RESTART,
      CALL_ON(rb_load_set_advertise, leaf.options.advertise) },
    { "no_advertise", RESTART, FIELD(BOOL, leaf.options.no_advertise) },
    { "min_version minimum_version", RESTART, CALL(set_min_version), OF(leaf.options.min_version) },
    { "compression", LIVE_AS("Reloaded: LeafNode Compression"), CALL(set_leaf_compression),
      OF(leaf.options.compression), AND(leaf.options.rtt_thresholds_ns) },
    { "isolate_leafnode_interest isolate", RESTART, FIELD(BOOL, leaf.options.isolate) },
    { "write_deadline", RESTART, FIELD(DURATION, leaf.options.write_deadline_ns) },
    { "write_timeout", RESTART,
      CALL_ON(rb_load_set_close_on_timeout, leaf.options.close_on_write_timeout) },
    { "ping_interval", RESTART, FIELD(DURATION, leaf.options.ping_interval_ns) },
    { "ping_max", RESTART, FIELD(COUNT, leaf.options.ping_max) },
    { NULL },
};
#undef BLOCK

/* Options are compared as given, since a reload may change the defaults that they follow. A block with only remotes
 * may come and go. */
void rb_diff_leafnodes(const struct rb_diff *diff)
{
    static const struct rb_leaf_options none;
    const struct rb_config_leaf *const a = diff->running->lists->leaf, *const b = diff->wanted
                                                                                      ->lists->leaf;
    const struct rb_leaf_options *const x = a == NULL ? &none : &a->given, *const y =
                                                                               b == NULL
                                                                                   ? &none
                                                                                   : &b->given;
    if ((a != NULL && b != NULL) || x->port != y->port) {
        rb_diff_block(diff, leaf_options, x, y,
                      (struct rb_diff_words){ .prefix = "LeafNode: field \"", .suffix = "\"" });
    } else {
        rb_diff_remotes(diff);
    }
}

void rb_load_leafnodes(struct rb_load *load)
{
    const struct rb_conf_entry *entries[] = { load->blocks.leafnodes, load->blocks.leaf };
    struct leaf_block block = { .leaf.options = {
                                    .account = "$G",
                                    .compression = RB_COMPRESSION_AUTO,
                                    .rtt_thresholds_ns = RB_RTT_THRESHOLDS_DEFAULT_NS,
                                } };
    struct rb_leaf_options *options = &block.leaf.options;
    for (size_t i = 0; i < 2; i++) { /* under both names, the blocks add up */
        if (entries[i] != NULL && rb_load_expect(load, entries[i], RB_CONF_MAP,
                                                 "Expected map to define a leafnode, got")) {
            rb_load_options(load, entries[i]->value, leaf_options, &block);
        }
    }
    options->listens = options->port != 0;
    for (size_t i = 0; i < 2 && !options->listens; i++) {
        if (entries[i] != NULL) {
            rb_load_unused_keys(load, entries[i],
                                "host net authorization advertise leafnode_advertise no_advertise "
                                "min_version minimum_version compression",
                                "leafnodes has no port");
        }
    }
    if (block.tls != NULL && options->listens && !rb_config_tls_has_cert(&block.leaf.tls)) {
        rb_load_error(load, block.tls, "missing 'cert_file' in TLS configuration of leafnodes");
    } else if (block.tls != NULL && !options->listens && block.leaf.tls.pinned_count == 0) {
        rb_load_no_effect(load, block.tls, "leafnodes has no port, and a remote has its own block");
    }
    if (load->blocks.remotes != NULL) {
        rb_load_remotes(load, load->blocks.remotes, block.dial_timeout_ns, &block.leaf);
    }
    if (!options->listens && options->remote_count == 0) {
        return;
    }
    options->host = block.host[0] == 0
                        ? "0.0.0.0"
                        : (const char *)rb_load_copy(load, rb_slice_text(block.host)).ptr;
    load->lists->leaf = rb_load_take(load, sizeof(block.leaf));
    if (load->lists->leaf != NULL) {
        *load->lists->leaf = block.leaf;
    }
}

void rb_config_settle_leaf(struct rb_config *config)
{
    struct rb_config_leaf *leaf = rb_config_own_lists(config)->leaf;
    if (leaf == NULL) {
        return;
    }
    struct rb_leaf_options *options = &leaf->options;
    const struct rb_tls_config *tls = &leaf->tls;
    options->reconnect_ns = rb_or_default(options->reconnect_ns, RB_SECOND_NS);
    leaf->given = *options;
    options->auth_timeout_ns = rb_or_default(options->auth_timeout_ns, auth_timeout_of(tls));
    options->tls_timeout_ns = rb_or_default((uint64_t)tls->timeout_ns, RB_TLS_TIMEOUT_DEFAULT_NS);
    options->tls_verify = tls->verify;
    options->tls_map = tls->map;
    options->tls_first = tls->handshake_first;
    options->tls_first_fallback_ns = (uint64_t)tls->handshake_first_fallback_ns;
    options->ping_interval_ns = rb_or_default(options->ping_interval_ns, config->ping_interval_ns);
    options->ping_max = (uint32_t)rb_or_default(options->ping_max, config->ping_max);
    options->write_deadline_ns =
        rb_or_default(options->write_deadline_ns, config->write_deadline_ns);
}
