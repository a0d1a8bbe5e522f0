/* config_leaf_remote.c - `leafnodes { remotes }`: value tree -> struct rb_leaf_remote, with its
 * defaults. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "auth/nkey.h"
#include "base/number.h"
#include "base/out.h"
#include "proto/transform.h"
#include "server/config/config_link.h"
#include "server/text/text.h"

#define REMOTES_MAX 1024
#define PATH_BYTES_MAX 4096
#define NAME_BYTES_MAX 4096

/** One remote while it is read. */
struct remote_block {
    struct rb_leaf_remote remote;
    struct rb_config_remote rest;
    struct rb_link_proxy proxy;
    struct rb_slice proxy_url;
    const struct rb_conf_entry *proxy_entry;
};

#define BLOCK struct remote_block
#define REMOTE(base) (&((struct remote_block *)(base))->remote)

static void set_remote_urls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (entry->value->kind == RB_CONF_ARRAY ||
        rb_load_expect(load, entry, RB_CONF_TEXT,
                       "Expected remote leafnode url to be an array or string, got")) {
        rb_load_urls(load, entry, "leafnode", rb_leaf_url_read, &REMOTE(base)->urls,
                     &REMOTE(base)->url_count);
    }
}

static void set_remote_account(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    REMOTE(base)->account = rb_load_local_account(load, entry, "remote");
}

/* ------------------------------------------------------------------ credentials */

static void write_variable(struct rb_writer *writer, const char *name, size_t len)
{
    char copy[PATH_BYTES_MAX];
    memcpy(copy, name, len);
    copy[len] = 0;
    const char *value = getenv(copy);
    rb_write_slice(writer, rb_slice_text(value == NULL ? "" : value));
}

/** Replaces "~" at the start, $NAME and ${NAME} by their values in the environment. */
static void expand_path(struct rb_writer *writer, const char *path)
{
    if (path[0] == '~') {
        write_variable(writer, "HOME", 4);
        path++;
    }
    while (*path != 0) {
        bool braces = path[0] == '$' && path[1] == '{';
        const char *name = path + 1 + braces;
        size_t len = 0;
        while (path[0] == '$' && (isalnum((unsigned char)name[len]) || name[len] == '_')) {
            len++;
        }
        if (len == 0 || (braces && name[len] != '}')) {
            rb_write_u8(writer, (uint8_t)*path++);
        } else {
            write_variable(writer, name, len);
            path = name + len + braces;
        }
    }
}

static void set_credentials(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    char path[PATH_BYTES_MAX];
    uint8_t expanded[PATH_BYTES_MAX];
    struct rb_writer writer = rb_writer_over(expanded, sizeof(expanded));
    if (!rb_load_text(load, entry, path, sizeof(path))) {
        return;
    }
    if (load->closed) {
        rb_write_slice(&writer, rb_slice_text(path));
    } else {
        expand_path(&writer, path);
    }
    if (!writer.ok) {
        rb_load_error(load, entry, "%.*s is longer than %d bytes", RB_KEY(entry), PATH_BYTES_MAX);
        return;
    }
    struct rb_slice copy = rb_load_copy(load, rb_slice_of(expanded, rb_writer_len(&writer)));
    REMOTE(base)->credentials = none_if_empty((const char *)copy.ptr);
}

static void set_seed(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_slice seed;
    struct rb_nkey_proof proof;
    if (!rb_load_slice(load, entry, &seed)) {
        return;
    }
    if (rb_nkey_prove_leaf(seed, RB_S("trial"), &proof) &&
        rb_nkey_is_public(rb_slice_text(proof.key), RB_NKEY_USER)) {
        REMOTE(base)->nkey_seed = (const char *)seed.ptr;
    } else { /* a seed with a typing error is still a secret */
        rb_load_error(load, entry, "Remote leafnode nkey is not a valid seed: \"[REDACTED]\"%s",
                      rb_nkey_hint(seed));
    }
}

static void set_remote_tls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    rb_load_tls(load, entry, &((struct remote_block *)base)->rest.tls);
    rb_load_unused_keys(load, entry, "verify verify_and_map connection_rate_limit",
                        "the tls block of a remote accepts no connections");
}

/* ------------------------------------------------------------------ denied subjects */

/** The functions of accounts stay in the subject: the hub's account is not known yet. */
static void check_functions(struct rb_load *load, const struct rb_conf_entry *entry,
                            struct rb_slice subject)
{
    const struct rb_transform_accounts accounts = { .own = RB_S("x"), .remote = RB_S("x") };
    char problem[RB_TRANSFORM_ERROR_MAX];
    struct rb_slice copy = rb_load_copy(load, subject);
    if (rb_transform_expand((uint8_t *)(uintptr_t)copy.ptr, &copy.len, &accounts, problem) !=
        RB_OK) {
        rb_load_error(load, entry, "invalid %.*s for remote: %s", RB_KEY(entry), problem);
    }
}

static void set_deny(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_leaf_remote *remote = REMOTE(base);
    struct rb_perm_list list = { 0 };
    rb_load_subjects(load, entry, false, &list);
    struct rb_slice *subjects = rb_load_take(load, list.count * sizeof(*subjects));
    if (subjects == NULL) {
        return;
    }
    for (uint32_t i = 0; i < list.count; i++) {
        subjects[i] = list.entries[i].subject;
        check_functions(load, entry, subjects[i]);
    }
    bool imports = rb_load_is_key(entry, "deny_imports deny_import");
    *(imports ? &remote->deny_imports : &remote->deny_exports) = subjects;
    *(imports ? &remote->deny_import_count : &remote->deny_export_count) = list.count;
}

/* ------------------------------------------------------------------ proxy */

static void set_proxy_tls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const char of_listeners[] =
        "verify verify_and_map verify_cert_and_check_known_urls pinned_certs ocsp_peer "
        "connection_rate_limit handshake_first first immediate";
    if (!rb_load_kind(load, entry, RB_CONF_MAP)) {
        return;
    }
    RB_CONF_EACH (e, entry->value) {
        if (rb_load_is_key(e, of_listeners)) {
            rb_load_error(load, e, "\"%.*s\" is not supported for proxy TLS", RB_KEY(e));
            return;
        }
    }
    rb_load_tls(load, entry, &((struct remote_block *)base)->rest.proxy_tls);
}

static void set_proxy(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option options[] = {
        { "url", ELSEWHERE, FIELD(SLICE, proxy_url) },
        { "username", ELSEWHERE, FIELD(STRING, proxy.user) },
        { "password", ELSEWHERE, FIELD(STRING, proxy.pass) },
        { "timeout", ELSEWHERE, FIELD(DURATION, proxy.timeout_ns) },
        { "tls", ELSEWHERE, CALL(set_proxy_tls) },
        { NULL },
    };
    if (rb_load_expect(load, entry, RB_CONF_MAP, "Expected proxy to be a map, got")) {
        ((struct remote_block *)base)->proxy_entry = entry;
        rb_load_options(load, entry->value, options, base);
    }
}

/** False after an error. */
static bool check_proxy(struct rb_load *load, const struct remote_block *block,
                        const struct rb_route_url *url)
{
    const struct rb_conf_entry *entry = block->proxy_entry;
    if (!block->proxy.tls && strcmp(url->scheme, "http") != 0) {
        return rb_load_error(load, entry, "proxy URL scheme must be http or https, got: %s",
                             url->scheme);
    }
    if (url->host[0] == 0) {
        return rb_load_error(load, entry, "proxy URL must specify a host");
    }
    if (block->rest.proxy_tls.set && !block->proxy.tls) {
        return rb_load_error(load, entry,
                             "proxy TLS configuration requires an https proxy URL, got: http");
    }
    if ((block->proxy.user == NULL) != (block->proxy.pass == NULL)) {
        return rb_load_error(load, entry,
                             "proxy username and password must both be specified or both be empty");
    }
    for (uint32_t i = 0; i < block->remote.url_count && !block->remote.tls; i++) {
        const struct rb_cluster_route *to = &block->remote.urls[i];
        if (to->tls && to->ws_path != NULL) {
            return rb_load_error(load, entry,
                                 "proxy is configured but remote URL %s requires TLS and no TLS "
                                 "configuration is provided",
                                 to->shown);
        }
    }
    return true;
}

static void finish_proxy(struct rb_load *load, struct remote_block *block)
{
    struct rb_link_proxy *proxy = &block->proxy;
    struct rb_route_url url;
    if (block->proxy_url.len == 0) {
        if (!rb_load_is_nothing(block->proxy_entry->value)) {
            rb_load_error(load, block->proxy_entry,
                          "proxy URL must be specified when other proxy options are set");
        }
        return;
    }
    const char *problem = rb_proxy_url_read(load->arena, block->proxy_url, &url);
    if (problem != NULL) {
        rb_load_error(load, block->proxy_entry, "invalid proxy URL: %s", problem);
        return;
    }
    bool own_login = none_if_empty(proxy->user) != NULL || none_if_empty(proxy->pass) != NULL;
    proxy->user = none_if_empty(own_login ? proxy->user : url.user);
    proxy->pass = none_if_empty(own_login ? proxy->pass : url.pass);
    proxy->host = url.host;
    proxy->port = (uint16_t)url.port;
    proxy->tls = strcmp(url.scheme, "https") == 0;
    proxy->timeout_ns = rb_or_default(proxy->timeout_ns, block->remote.dial_timeout_ns);
    if (proxy->tls) { /* one deadline covers the handshake, too */
        proxy->timeout_ns +=
            rb_or_default((uint64_t)block->rest.proxy_tls.timeout_ns, RB_TLS_TIMEOUT_DEFAULT_NS);
    }
    struct rb_link_proxy *kept = rb_load_take(load, sizeof(*kept));
    if (kept != NULL && check_proxy(load, block, &url)) {
        *kept = *proxy;
        block->remote.proxy = kept;
    }
}

/* ------------------------------------------------------------------ a remote */

static void set_migrate(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option options[] = {
        { "leader_migrate_delay", ELSEWHERE, FIELD(DURATION, remote.migrate_delay_ns) },
        { NULL },
    };
    if (entry->value->kind == RB_CONF_BOOL) {
        REMOTE(base)->jetstream_migrate = entry->value->boolean;
    } else if (rb_load_expect(load, entry, RB_CONF_MAP,
                              "Expected boolean or map for jetstream_cluster_migrate, got")) {
        REMOTE(base)->jetstream_migrate = true;
        rb_load_options(load, entry->value, options, base);
    }
}

static void set_remote_compression(struct rb_load *load, const struct rb_conf_entry *entry,
                                   void *base)
{
    rb_load_compression(load, entry, RB_COMPRESSION_AUTO, &REMOTE(base)->compression,
                        REMOTE(base)->rtt_thresholds_ns);
}

static bool same_urls(const struct rb_diff *diff)
{
    const struct rb_leaf_remote *const a = diff->before, *const b = diff->after;
    return rb_same_urls(a->urls, a->url_count, b->urls, b->url_count);
}

static bool same_remote_tls(const struct rb_diff *diff)
{
    const struct remote_block *const a = diff->before, *const b = diff->after;
    return rb_same_tls(&a->rest.tls, &b->rest.tls);
}

static void note_disabled(const struct rb_diff *diff)
{
    const struct remote_block *const block = diff->after;
    rb_diff_note(diff, "Reloaded: LeafNode Remote %.256s Disabled value is: %s", block->rest.name,
                 block->remote.disabled ? "true" : "false");
}

/* The proxy stays; its login, timeout and tls block may change. */
static void compare_proxy(const struct rb_diff *diff)
{
    const struct remote_block *const x = diff->before, *const y = diff->after;
    const struct rb_link_proxy *const a = x->remote.proxy, *const b = y->remote.proxy;
    if (a == NULL && b == NULL) {
        return;
    }
    if (a == NULL || b == NULL || strcmp(a->host, b->host) != 0 || a->port != b->port ||
        a->tls != b->tls) {
        rb_diff_refuse(diff, "%sproxy\"", diff->words.prefix);
    } else if (!rb_same_string(a->user, b->user) || !rb_same_string(a->pass, b->pass) ||
               a->timeout_ns != b->timeout_ns ||
               !rb_same_tls(&x->rest.proxy_tls, &y->rest.proxy_tls)) {
        rb_diff_note(diff, "%s", diff->words.line);
    }
}

/* With other URLs, account or credentials it is another remote (key_of). */
static const struct rb_option remote_options[] = {
    { "url urls", LIVE, CALL(set_remote_urls), .same = same_urls },
    { "no_randomize dont_randomize", RESTART, FIELD(BOOL, remote.no_randomize) },
    { "account local", ELSEWHERE, CALL(set_remote_account) },
    { "creds credentials", ELSEWHERE, CALL(set_credentials) },
    { "nkey seed", ELSEWHERE, CALL(set_seed) },
    { "tls", LIVE, CALL(set_remote_tls), .same = same_remote_tls },
    { "hub", RESTART, FIELD(BOOL, remote.hub) },
    { "deny_imports deny_import", RESTART, CALL(set_deny), OF(remote.deny_imports),
      AND(remote.deny_import_count) },
    { "deny_exports deny_export", RESTART, CALL(set_deny), OF(remote.deny_exports),
      AND(remote.deny_export_count) },
    { "ws_compression ws_compress websocket_compress websocket_compression", RESTART,
      FIELD(BOOL, remote.ws_compression) },
    { "ws_no_masking websocket_no_masking", RESTART, FIELD(BOOL, remote.ws_no_masking) },
    { "jetstream_cluster_migrate js_cluster_migrate", RESTART, CALL(set_migrate),
      OF(remote.jetstream_migrate), AND(remote.migrate_delay_ns) },
    { "isolate_leafnode_interest isolate", RESTART, FIELD(BOOL, remote.isolate) },
    { "request_isolation", RESTART, FIELD(BOOL, remote.request_isolation) },
    { "compression", LIVE, CALL(set_remote_compression), OF(remote.compression),
      AND(remote.rtt_thresholds_ns) },
    { "first_info_timeout", RESTART, FIELD(DURATION, remote.first_info_timeout_ns) },
    { "dial_timeout", RESTART, FIELD(DURATION, remote.dial_timeout_ns) },
    { "disabled", COMPARED(note_disabled), FIELD(BOOL, remote.disabled) },
    { "proxy", COMPARED(compare_proxy), CALL(set_proxy) },
    { "ignore_discovered_servers", RESTART, FIELD(BOOL, remote.ignore_discovered_servers) },
    { NULL },
};
#undef BLOCK

/** Formats the remote as nats-server's messages have it. */
static const char *name_of(struct rb_load *load, const struct rb_leaf_remote *remote)
{
    struct rb_out text = { .max = NAME_BYTES_MAX };
    for (uint32_t i = 0; i < remote->url_count; i++) {
        rb_out_printf(&text, "%s\"%s\"", i == 0 ? "urls=[" : " ", remote->urls[i].shown);
    }
    rb_out_printf(&text, "], account=\"%s\"", remote->account);
    if (remote->credentials != NULL) {
        rb_out_printf(&text, ", credentials=\"%s\"", remote->credentials);
    } else if (remote->nkey_seed != NULL) {
        rb_out_puts(&text, ", nkey=\"[REDACTED]\"");
    }
    struct rb_slice name = rb_load_copy(load, rb_out_slice(&text));
    rb_out_deinit(&text);
    return (const char *)name.ptr;
}

static uint64_t mix_into_key(uint64_t key, const char *text)
{
    const uint64_t pair[] = { key, text == NULL ? 0 : rb_slice_hash(rb_slice_text(text)) };
    return rb_slice_hash(rb_slice_of(pair, sizeof(pair)));
}

/** Passwords are no part of the key: a remote keeps its connection when a reload changes them. */
static uint64_t key_of(const struct rb_leaf_remote *remote)
{
    uint64_t key = mix_into_key(mix_into_key(mix_into_key(0, remote->account), remote->credentials),
                                remote->nkey_seed);
    for (uint32_t i = 0; i < remote->url_count; i++) {
        key = mix_into_key(mix_into_key(key, remote->urls[i].shown), remote->urls[i].user);
    }
    return key;
}

/** Checks the rules between a remote's options. False after an error. */
static bool check_remote(struct rb_load *load, const struct rb_conf_entry *entry,
                         const struct remote_block *block)
{
    const struct rb_leaf_remote *remote = &block->remote;
    if (remote->url_count == 0) {
        return rb_load_error(load, entry, "remote leafnode has no URL");
    }
    if (remote->credentials != NULL && remote->nkey_seed != NULL) {
        return rb_load_error(load, entry,
                             "Remote leafnode can not have both creds and nkey defined");
    }
    bool websocket = remote->urls[0].ws_path != NULL;
    for (uint32_t i = 1; i < remote->url_count; i++) {
        if ((remote->urls[i].ws_path != NULL) != websocket) {
            return rb_load_error(
                load, entry,
                "remote leaf node configuration cannot have a mix of websocket and "
                "non-websocket urls: [\"%s\" \"%s\"]",
                remote->urls[0].shown, remote->urls[i].shown);
        }
    }
    if (!websocket) {
        rb_load_unused_keys(load, entry,
                            "ws_compress ws_compression websocket_compress websocket_compression "
                            "ws_no_masking websocket_no_masking",
                            "the remote has no WebSocket URL");
    }
    return true;
}

/** False after an error. */
static bool read_remote(struct rb_load *load, const struct rb_conf_entry *entry,
                        uint64_t dial_timeout_ns, struct remote_block *block)
{
    struct rb_leaf_remote *remote = &block->remote;
    const struct rb_tls_config *tls = &block->rest.tls;
    uint32_t errors = load->errors.count;
    *block =
        (struct remote_block){ .remote = { .account = "$G",
                                           .compression = RB_COMPRESSION_AUTO,
                                           .rtt_thresholds_ns = RB_RTT_THRESHOLDS_DEFAULT_NS } };
    if (!rb_load_expect(load, entry, RB_CONF_MAP,
                        "Expected remote leafnode entry to be a map/struct, got")) {
        return false;
    }
    rb_load_options(load, entry->value, remote_options, block);
    if (load->errors.count > errors || !check_remote(load, entry, block)) {
        return false;
    }
    remote->tls = tls->set;
    remote->tls_first = tls->handshake_first;
    remote->tls_timeout_ns = rb_or_default((uint64_t)tls->timeout_ns, RB_TLS_TIMEOUT_DEFAULT_NS);
    remote->first_info_timeout_ns = rb_or_default(remote->first_info_timeout_ns, RB_SECOND_NS);
    remote->dial_timeout_ns =
        rb_or_default(remote->dial_timeout_ns, rb_or_default(dial_timeout_ns, RB_SECOND_NS));
    remote->key = key_of(remote);
    block->rest.name = name_of(load, remote);
    if (block->proxy_entry != NULL) {
        finish_proxy(load, block);
    }
    return load->errors.count == errors;
}

void rb_load_remotes(struct rb_load *load, const struct rb_conf_entry *entry,
                     uint64_t dial_timeout_ns, struct rb_config_leaf *leaf)
{
    if (!rb_load_expect(load, entry, RB_CONF_ARRAY, "Expected remotes field to be an array, got")) {
        return;
    }
    if (entry->value->count > REMOTES_MAX) {
        rb_load_error(load, entry, "more than %d remotes", REMOTES_MAX);
        return;
    }
    struct rb_leaf_remote *remotes = rb_load_take(load, entry->value->count * sizeof(*remotes));
    leaf->remotes = rb_load_take(load, entry->value->count * sizeof(*leaf->remotes));
    leaf->options.remotes = remotes;
    if (remotes == NULL || leaf->remotes == NULL) {
        return;
    }
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        struct remote_block block;
        if (!read_remote(load, &item, dial_timeout_ns, &block)) {
            continue;
        }
        if (rb_config_find_remote(leaf, block.remote.key) != NULL) {
            rb_load_error(load, &item, "duplicate remote %s", block.rest.name);
            continue;
        }
        remotes[leaf->options.remote_count] = block.remote;
        leaf->remotes[leaf->options.remote_count++] = block.rest;
    }
}

const struct rb_leaf_remote *rb_config_find_remote(const struct rb_config_leaf *leaf, uint64_t key)
{
    for (uint32_t i = 0; leaf != NULL && i < leaf->options.remote_count; i++) {
        if (leaf->options.remotes[i].key == key) {
            return &leaf->options.remotes[i];
        }
    }
    return NULL;
}

static void compare_remote(const struct rb_diff *diff, const struct remote_block *a,
                           const struct remote_block *b)
{
    char prefix[NAME_BYTES_MAX + 32], line[320];
    (void)snprintf(prefix, sizeof(prefix), "LeafNode: remote %s: field \"", b->rest.name);
    (void)snprintf(line, sizeof(line), "Reloaded: LeafNode Remote %.256s changed", b->rest.name);
    rb_diff_block(diff, remote_options, a, b, (struct rb_diff_words){ prefix, "\"", line });
}

void rb_diff_remotes(const struct rb_diff *diff)
{
    const struct rb_config_leaf *const a = diff->running->lists->leaf, *const b = diff->wanted
                                                                                      ->lists->leaf;
    for (uint32_t i = 0; a != NULL && i < a->options.remote_count; i++) {
        if (rb_config_find_remote(b, a->options.remotes[i].key) == NULL) {
            rb_diff_note(diff, "Reloaded: LeafNode Remote %.256s removed", a->remotes[i].name);
        }
    }
    for (uint32_t i = 0; b != NULL && i < b->options.remote_count; i++) {
        const struct rb_leaf_remote *const was =
            rb_config_find_remote(a, b->options.remotes[i].key);
        if (was == NULL) {
            rb_diff_note(diff, "Reloaded: LeafNode Remote %.256s added", b->remotes[i].name);
        } else {
            compare_remote(diff,
                           &(struct remote_block){ *was, a->remotes[was - a->options.remotes] },
                           &(struct remote_block){ b->options.remotes[i], b->remotes[i] });
        }
    }
}
