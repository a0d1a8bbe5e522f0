/* config_link.c - readers of the options that `cluster`, `leafnodes` and `gateway` have in
 * common. */
#include "server/config/config_link.h"

#include <stdio.h>
#include <string.h>

#include "auth/password.h"
#include "ringbus/bounds.h"

#define THRESHOLDS_MAX 4

void rb_load_cluster_name(struct rb_load *load, const struct rb_conf_entry *entry, const char *what,
                          const char **ret_name)
{
    struct rb_slice name;
    if (!rb_load_slice(load, entry, &name)) {
        return;
    }
    if (strchr((const char *)name.ptr, ' ') != NULL) {
        rb_load_error(load, entry, "%s name cannot contain spaces", what);
    } else if (rb_slice_equal(name, RB_S("_"))) {
        rb_load_error(load, entry, "cluster name is reserved");
    } else {
        *ret_name = (const char *)name.ptr;
    }
}

void rb_load_set_close_on_timeout(struct rb_load *load, const struct rb_conf_entry *entry,
                                  void *field)
{
    if (!rb_load_kind(load, entry, RB_CONF_TEXT)) {
        return;
    }
    struct rb_slice policy = entry->value->text;
    bool close = rb_slice_equal(policy, RB_S("close"));
    if (!close && !rb_slice_equal(policy, RB_S("default")) &&
        !rb_slice_equal(policy, RB_S("retry"))) {
        rb_load_error(load, entry, "%.*s must be 'default', 'close' or 'retry'", RB_KEY(entry));
        return;
    }
    *(bool *)field = close;
}

void rb_load_set_advertise(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    char text[RB_CONFIG_TEXT_MAX];
    if (!rb_load_text(load, entry, text, sizeof(text)) || text[0] == 0) {
        return;
    }
    if (!rb_config_is_advertisable(text)) {
        rb_load_error(load, entry, "%.*s \"%s\" is not host:port", RB_KEY(entry), text);
    }
    *(const char **)field = (const char *)rb_load_copy(load, rb_slice_text(text)).ptr;
}

void rb_load_mutual_tls(struct rb_load *load, const struct rb_conf_entry *entry,
                        struct rb_tls_config *ret_tls)
{
    load->mutual_tls = true;
    rb_load_tls(load, entry, ret_tls);
    load->mutual_tls = false;
    rb_load_unused_keys(load, entry, "ocsp_peer", "routes and gateways check staples: see ocsp");
}

void rb_load_unused_keys(struct rb_load *load, const struct rb_conf_entry *block, const char *names,
                         const char *why)
{
    if (block->value->kind != RB_CONF_MAP) {
        return;
    }
    RB_CONF_EACH (entry, block->value) {
        if (rb_load_is_key(entry, names) && !rb_load_is_nothing(entry->value)) {
            rb_load_no_effect(load, entry, why);
        }
    }
}

/* ------------------------------------------------------------------ authorization */

void rb_load_set_auth_timeout(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    int64_t ns;
    if (rb_load_timeout(load, entry, "error parsing authorization config", true, &ns)) {
        *(uint64_t *)field = (uint64_t)ns;
    }
}

static void refuse_login(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    const struct rb_load_login *login = base;
    rb_load_error(load, login->block, "%s authorization does not %s", login->what,
                  rb_load_is_key(entry, "users")   ? "allow multiple users"
                  : rb_load_is_key(entry, "token") ? "support tokens"
                                                   : "support callouts");
}

/* No proxy speaks for servers: as in nats-server, the option has no effect here. */
static void pass_over(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    (void)rb_load_kind(load, entry, RB_CONF_BOOL);
}

static void note_permissions(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    ((struct rb_load_login *)base)->permissions = entry;
}

#define BLOCK struct rb_load_login

static void read_server_passwords(struct rb_load *load, const struct rb_conf_entry *entry,
                                  void *base)
{
    struct rb_load_login *const login = base;
    struct rb_slice first = RB_S(""), second = RB_S("");
    rb_load_passwords(load, entry, &first, &second);
    login->pass = (const char *)first.ptr;
    login->second_pass = second.len > 0 ? (const char *)second.ptr : nullptr;
}

void rb_load_server_login(struct rb_load *load, const struct rb_conf_entry *entry,
                          struct rb_load_login *login)
{
    static const struct rb_option options[] = {
        { "user username", ELSEWHERE, FIELD(STRING, user) },
        { "pass password", ELSEWHERE, CALL(read_server_passwords) },
        { "timeout", ELSEWHERE, CALL_ON(rb_load_set_auth_timeout, timeout_ns) },
        { "users token auth_callout auth_hook", ELSEWHERE, CALL(refuse_login) },
        { "default_permissions default_permission permissions", ELSEWHERE, CALL(note_permissions) },
        { "proxy_required", ELSEWHERE, CALL(pass_over) },
        { NULL },
    };
    if (rb_load_kind(load, entry, RB_CONF_MAP)) {
        login->block = entry;
        rb_load_options(load, entry->value, options, login);
    }
}

void rb_config_lend_login(const struct rb_cluster_route *urls, uint32_t count, const char *user,
                          const char *pass)
{
    struct rb_cluster_route *own = (struct rb_cluster_route *)(uintptr_t)urls;
    if (user == NULL || rb_password_is_hash(rb_slice_text(pass))) {
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (own[i].user == NULL) {
            own[i].user = user;
            own[i].pass = pass;
        }
    }
}

/* ------------------------------------------------------------------ URLs */

/** True if there is a URL of the same place, with the same user. */
static bool has_url(const struct rb_cluster_route *urls, uint32_t count, const char *shown)
{
    for (uint32_t i = 0; i < count; i++) {
        if (strcmp(urls[i].shown, shown) == 0) {
            return true;
        }
    }
    return false;
}

static void read_url(struct rb_load *load, const struct rb_conf_entry *entry, const char *what,
                     rb_url_reader *read, struct rb_cluster_route *urls, uint32_t *count)
{
    struct rb_slice text;
    struct rb_cluster_route url;
    if (!rb_load_slice(load, entry, &text) || text.len == 0) {
        return; /* a template can leave an empty one */
    }
    const char *problem = read(load->arena, text, &url);
    if (problem != NULL) {
        const char *shown = rb_route_url_show(load->arena, text);
        rb_load_error(load, entry, "error parsing %s url [\"%s\"]: %s", what,
                      shown == NULL ? "" : shown, problem);
    } else if (has_url(urls, *count, url.shown)) {
        rb_load_warning(load, entry, "invalid use of field \"%s\": Duplicate %s entry detected",
                        url.shown, what);
    } else {
        urls[(*count)++] = url;
    }
}

void rb_load_urls(struct rb_load *load, const struct rb_conf_entry *entry, const char *what,
                  rb_url_reader *read, const struct rb_cluster_route **urls, uint32_t *count)
{
    bool one = entry->value->kind != RB_CONF_ARRAY;
    uint64_t cap = (uint64_t)*count + (one ? 1 : entry->value->count);
    if (cap > RB_PEERS_MAX) {
        rb_load_error(load, entry, "more than %d %s urls", RB_PEERS_MAX, what);
        return;
    }
    struct rb_cluster_route *all = rb_load_take(load, cap * sizeof(*all));
    if (all == NULL) {
        return;
    }
    if (*count > 0) {
        memcpy(all, *urls, *count * sizeof(*all));
    }
    *urls = all;
    if (one) {
        read_url(load, entry, what, read, all, count);
        return;
    }
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        read_url(load, &item, what, read, all, count);
    }
}

/* ------------------------------------------------------------------ compression */

/** The option while it is read. */
struct compression {
    enum rb_compression mode, on;
    int64_t thresholds[THRESHOLDS_MAX]; /* of round trip times, as written */
    uint32_t threshold_count;
    uint64_t *ret_thresholds_ns;
};

static void set_mode(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct {
        const char *name;
        enum rb_compression mode;
    } modes[] = {
        { "accept", RB_COMPRESSION_ACCEPT },
        { "off", RB_COMPRESSION_OFF },
        { "disabled", RB_COMPRESSION_OFF },
        { "false", RB_COMPRESSION_OFF },
        { "s2_fast", RB_COMPRESSION_FAST },
        { "fast", RB_COMPRESSION_FAST },
        { "s2_better", RB_COMPRESSION_BETTER },
        { "better", RB_COMPRESSION_BETTER },
        { "s2_best", RB_COMPRESSION_BEST },
        { "best", RB_COMPRESSION_BEST },
        { "s2_auto", RB_COMPRESSION_AUTO },
        { "auto", RB_COMPRESSION_AUTO },
        { "not supported", RB_COMPRESSION_NOT_SUPPORTED },
        { "not_supported", RB_COMPRESSION_NOT_SUPPORTED },
    };
    if (!rb_load_kind(load, entry, RB_CONF_TEXT)) {
        return;
    }
    struct compression *block = base;
    struct rb_slice name = entry->value->text;
    if (name.len == 0) {
        return;
    }
    if (rb_slice_equal_fold(name, RB_S("on")) || rb_slice_equal_fold(name, RB_S("enabled")) ||
        rb_slice_equal_fold(name, RB_S("true"))) {
        block->mode = block->on;
        return;
    }
    for (size_t i = 0; i < sizeof(modes) / sizeof(modes[0]); i++) {
        if (rb_slice_equal_fold(name, rb_slice_text(modes[i].name))) {
            block->mode = modes[i].mode;
            return;
        }
    }
    rb_load_error(load, entry, "unsupported compression mode \"%.*s\"", RB_S_ARG(name));
}

/** "[10ms 5ms]" */
static const char *show_thresholds(const struct compression *block, char *out, size_t cap)
{
    char text[RB_DURATION_TEXT_MAX];
    int len = 0;
    for (uint32_t i = 0; i < block->threshold_count; i++) {
        len += snprintf(out + len, cap - (size_t)len, "%s%s", i == 0 ? "[" : " ",
                        rb_duration_text(block->thresholds[i], text));
    }
    snprintf(out + len, cap - (size_t)len, "]");
    return out;
}

/**
 * Sets thresholds of mode "auto". The last level in the list has no limit, unless the list has all;
 * a threshold of 0 leaves its level out.
 */
static void take_thresholds(struct rb_load *load, const struct rb_conf_entry *entry,
                            struct compression *block)
{
    char shown[THRESHOLDS_MAX * RB_DURATION_TEXT_MAX];
    uint32_t count = block->threshold_count;
    int64_t before = 0;
    while (count > 0 && block->thresholds[count - 1] <= 0) {
        count--;
    }
    if (count == 0) {
        rb_load_error(load, entry, "compression mode \"auto\" requires at least one RTT threshold");
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        int64_t ns = block->thresholds[i] < 0 ? 0 : block->thresholds[i];
        if (ns != 0 && ns < before) {
            rb_load_error(load, entry, "RTT threshold values %s should be in ascending order",
                          show_thresholds(block, shown, sizeof(shown)));
            return;
        }
        before = ns > before ? ns : before;
        if (i < 3) {
            block->ret_thresholds_ns[i] = (uint64_t)ns;
        }
    }
    for (uint32_t i = count - 1; i < 3 && count < 3; i++) {
        block->ret_thresholds_ns[i] = UINT64_MAX;
    }
}

static void set_thresholds(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct compression *block = base;
    if (!rb_load_kind(load, entry, RB_CONF_ARRAY)) {
        return;
    }
    if (entry->value->count > THRESHOLDS_MAX) {
        rb_load_error(load, entry,
                      "compression mode \"auto\" should have no more than 4 RTT thresholds");
        return;
    }
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        char text[RB_CONFIG_TEXT_MAX], problem[256];
        int64_t *next = &block->thresholds[block->threshold_count];
        if (!rb_load_text(load, &item, text, sizeof(text))) {
            return;
        }
        if (!rb_duration_read(rb_slice_text(text), next, problem, sizeof(problem))) {
            rb_load_error(load, entry, "%s", problem);
            return;
        }
        block->threshold_count++;
    }
}

void rb_load_compression(struct rb_load *load, const struct rb_conf_entry *entry,
                         enum rb_compression on, enum rb_compression *mode,
                         uint64_t thresholds_ns[3])
{
    static const struct rb_option options[] = {
        { "mode", ELSEWHERE, CALL(set_mode) },
        { "rtt_thresholds thresholds rtts rtt", ELSEWHERE, CALL(set_thresholds) },
        { NULL },
    };
#undef BLOCK
    struct compression block = { .mode = *mode, .on = on };
    const struct rb_conf_value *value = entry->value;
    block.ret_thresholds_ns = thresholds_ns;
    if (value->kind == RB_CONF_BOOL) {
        block.mode = value->boolean ? on : RB_COMPRESSION_OFF;
    } else if (value->kind == RB_CONF_TEXT) {
        set_mode(load, entry, &block);
    } else if (value->kind == RB_CONF_MAP) {
        uint32_t errors = load->errors.count;
        rb_load_options(load, value, options, &block);
        if (load->errors.count == errors && block.mode == RB_COMPRESSION_AUTO &&
            block.threshold_count > 0) {
            take_thresholds(load, entry, &block);
        }
    } else {
        rb_load_error(load, entry, "field \"%.*s\" should be a boolean or a structure, got %s",
                      RB_KEY(entry), rb_conf_kind_text(value->kind));
    }
    *mode = block.mode;
}

bool rb_same_urls(const struct rb_cluster_route *a, uint32_t a_count,
                  const struct rb_cluster_route *b, uint32_t b_count)
{
    bool equal = a_count == b_count;
    for (uint32_t i = 0; i < a_count && equal; i++) {
        equal = strcmp(a[i].shown, b[i].shown) == 0 && rb_same_string(a[i].user, b[i].user) &&
                rb_same_string(a[i].pass, b[i].pass);
    }
    return equal;
}
