/* config_websocket.c - `websocket {}`. */
#include "server/config/config_load.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

static void set_ws_tls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    uint32_t errors = load->errors.count;
    rb_load_tls(load, entry, &load->lists->websocket_tls);
    bool bare =
        load->errors.count == errors && !rb_config_tls_has_cert(&load->lists->websocket_tls);
    load->blocks.websocket_tls_without_cert = bare ? entry : NULL;
}

static void set_ws_origins(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    (void)rb_load_strings(load, entry, &load->lists->ws_origins, &load->lists->ws_origin_count);
}

static void set_ws_handshake_timeout(struct rb_load *load, const struct rb_conf_entry *entry,
                                     void *base)
{
    struct rb_config *config = load->config;

    int64_t ns = 0;
    if (entry->value->kind == RB_CONF_INT) { /* seconds, here without a warning */
        if (!rb_load_size(load, entry, INT32_MAX, &ns)) {
            return;
        }
        ns *= RB_SECOND_NS;
    } else if (!rb_load_duration_text(load, entry, false, &ns)) {
        return;
    }
    if (ns < 0) {
        rb_load_error(load, entry, "%.*s value can not be negative", RB_KEY(entry));
    } else if (ns > 0) {
        config->ws_handshake_timeout_ns = (uint64_t)ns;
    }
}

void rb_load_listener_login(struct rb_load *load, const struct rb_conf_entry *entry,
                            const char *what, struct rb_policy_login *login)
{
    static const struct rb_option options[] = {
        { "user username", ELSEWHERE, RB_OPTION_SLICE, offsetof(struct rb_policy_login, user) },
        { "pass password", ELSEWHERE, RB_OPTION_SLICE, offsetof(struct rb_policy_login, pass) },
        { "token", ELSEWHERE, RB_OPTION_SLICE, offsetof(struct rb_policy_login, token) },
        { NULL },
    };
    if (!rb_load_kind(load, entry, RB_CONF_MAP)) {
        return;
    }
    RB_CONF_EACH (e, entry->value) {
        if (rb_load_is_key(e, "timeout")) {
            (void)rb_load_timeout(load, e, what, true, &login->timeout_ns);
        } else if (!rb_load_option(load, e, options, login)) {
            rb_load_unknown(load, e, options, "timeout");
        }
    }
    if ((login->user.len > 0 || login->pass.len > 0) && login->token.len > 0) {
        rb_load_error(load, entry, "Cannot have a user/pass and token");
    }
}

static void set_ws_authorization(struct rb_load *load, const struct rb_conf_entry *entry,
                                 void *base)
{
    rb_load_listener_login(load, entry, "error parsing websocket authorization config",
                           &load->policy->websocket_login);
}

/** True if the header may be sent in the upgrade's answer. */
static bool is_header(struct rb_load *load, const struct rb_conf_entry *e)
{
    struct rb_slice name = e->key, value = e->value->text;
    const struct rb_slice prefix = RB_S("Sec-WebSocket-");
    if (name.len >= prefix.len && rb_slice_equal_fold(rb_slice_of(name.ptr, prefix.len), prefix)) {
        return rb_load_error(
            load, e, "websocket: invalid header \"%.*s\", \"Sec-WebSocket-\" prefix not allowed",
            RB_S_ARG(name));
    }
    bool bad = name.len == 0 ||
               rb_load_is_key(e, "host content-length connection upgrade nats-no-masking");
    for (size_t i = 0; i < name.len; i++) { /* else one header could become two */
        bad |= !isalnum(name.ptr[i]) && strchr("!#$%&'*+-.^_`|~", name.ptr[i]) == NULL;
        bad |= name.ptr[i] == 0;
    }
    for (size_t i = 0; i < value.len; i++) {
        bad |= (value.ptr[i] < ' ' && value.ptr[i] != '\t') || value.ptr[i] == 0x7f;
    }
    if (bad) {
        rb_load_error(load, e, "websocket: invalid header \"%.*s\" not allowed", RB_S_ARG(name));
    }
    return !bad;
}

static void set_ws_headers(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (!rb_load_expect(load, entry, RB_CONF_MAP, "error parsing headers: unsupported type")) {
        return;
    }
    struct rb_text_pair *pairs = rb_load_take(load, (entry->value->count + 1) * sizeof(*pairs));
    uint32_t count = 0;
    for (const struct rb_conf_entry *e = pairs == NULL ? NULL : entry->value->map.first; e != NULL;
         e = e->next) {
        if (e->value->kind != RB_CONF_TEXT) {
            rb_load_error(load, e, "error parsing header key %.*s: unsupported type %s", RB_KEY(e),
                          rb_conf_kind_text(e->value->kind));
        } else if (is_header(load, e)) {
            pairs[count].key = (const char *)rb_load_copy(load, e->key).ptr;
            pairs[count++].value = (const char *)rb_load_copy(load, e->value->text).ptr;
        }
    }
    load->lists->ws_headers = pairs;
    load->lists->ws_header_count = count;
}

#define BLOCK struct rb_config

static void set_ws_cookie(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_lists *lists = load->lists;
    struct rb_slice text;
    if (!rb_load_slice(load, entry, &text) || text.len == 0) {
        return;
    }
    const char *name = (const char *)text.ptr;
    if (rb_load_is_key(entry, "jwt_cookie")) {
        lists->ws_jwt_cookie = name;
        load->blocks.jwt_cookie = entry;
    } else if (rb_load_is_key(entry, "user_cookie")) {
        lists->ws_user_cookie = name;
    } else if (rb_load_is_key(entry, "pass_cookie")) {
        lists->ws_pass_cookie = name;
    } else {
        lists->ws_token_cookie = name;
    }
}

static void compare_tls(const struct rb_diff *diff)
{
    rb_diff_listener_tls(diff, &diff->running->lists->websocket_tls,
                         &diff->wanted->lists->websocket_tls);
}

static bool same_login(const struct rb_diff *diff)
{
    return rb_same_login(&diff->running->policy->websocket_login,
                         &diff->wanted->policy->websocket_login);
}

static bool same_no_auth_user(const struct rb_diff *diff)
{
    return rb_same_no_auth_user(diff, &diff->running->policy->websocket_login,
                                &diff->wanted->policy->websocket_login);
}

const struct rb_option rb_websocket_options[] = {
    { "listen", ELSEWHERE, LISTEN(ws_host, ws_port) },
    { "port", RESTART, FIELD(PORT, ws_port), AND(ws_set) },
    { "host net", RESTART, FIELD(TEXT, ws_host) },
    { "advertise", RESTART, FIELD(TEXT, ws_advertise) },
    { "no_tls", RESTART, FIELD(BOOL, ws_no_tls) },
    { "tls", COMPARED(compare_tls), CALL(set_ws_tls) },
    { "same_origin", RESTART, FIELD(BOOL, ws_same_origin) },
    { "allowed_origins allowed_origin allow_origins allow_origin origins origin", RESTART,
      CALL(set_ws_origins), OF_LISTS(ws_origins), AND_LISTS(ws_origin_count) },
    { "handshake_timeout", RESTART, CALL_ON(set_ws_handshake_timeout, ws_handshake_timeout_ns),
      .preset = 2 * RB_SECOND_NS },
    { "compression compress", RESTART, FIELD(BOOL, ws_compression) },
    { "authorization authentication", RESTART, CALL(set_ws_authorization), .same = same_login },
    { "no_auth_user", RESTART, LATER_TEXT(websocket_no_auth_user), .same = same_no_auth_user },
    { "jwt_cookie", RESTART, CALL(set_ws_cookie), OF_LISTS(ws_jwt_cookie) },
    { "user_cookie", RESTART, CALL(set_ws_cookie), OF_LISTS(ws_user_cookie) },
    { "pass_cookie", RESTART, CALL(set_ws_cookie), OF_LISTS(ws_pass_cookie) },
    { "token_cookie", RESTART, CALL(set_ws_cookie), OF_LISTS(ws_token_cookie) },
    { "headers", RESTART, CALL(set_ws_headers), OF_LISTS(ws_headers), AND_LISTS(ws_header_count) },
    { "ping_interval", RESTART, FIELD(DURATION, ws_ping_interval_ns) },
    { NULL },
};
#undef BLOCK

void rb_load_websocket(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (!rb_load_expect(load, entry, RB_CONF_MAP, "Expected websocket to be a map, got")) {
        return;
    }
    load->config->ws_set = true;
    rb_load_options(load, entry->value, rb_websocket_options, load->config);
    struct rb_config *config = load->config;
    if (load->blocks.websocket_tls_without_cert != NULL && config->ws_port != 0) {
        rb_load_error(load, load->blocks.websocket_tls_without_cert,
                      "missing 'cert_file' in TLS configuration");
    }
    if (config->ws_host[0] == 0) {
        snprintf(config->ws_host, sizeof(config->ws_host), "0.0.0.0");
    }
}

void rb_diff_websocket(const struct rb_diff *diff)
{
    rb_diff_block(diff, rb_websocket_options, diff->running, diff->wanted,
                  (struct rb_diff_words){ .prefix = "Websocket: " });
}
