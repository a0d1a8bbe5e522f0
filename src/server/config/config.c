/* config.c - how a file or a text becomes a struct rb_config.
 *
 * 1. Every key is one of four: an option in force, one that only tunes nats-server (the log says that
 *    it has no effect), a name that nats-server knows and ringbus does not support (refused, except
 *    with a value that means "off"), or unknown. The last two are errors. No key is ignored in silence.
 * 2. Loading continues after an error, so that one run shows them all; the result is used only if
 *    there was none.
 * 3. A value is checked where it is read, with its position; rules between options are in
 *    config_check.c, which also sees the changes made by the command line.
 * 4. Zero means "not set" for the options where nats-server reads it so, and becomes the default.
 * 5. Keys that name other parts of the file (accounts, users, no_auth_user) are only noted while
 *    the top level is read, and read after it.
 *
 * A new option is a row (option.h) in the table of its block; that of the top level is in config_server.c.
 */
#include "server/config/config.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "ringbus/bounds.h"
#include "server/config/config_link.h"

/* ------------------------------------------------------------------ messages */

/** Writes warnings, then errors, then the number of those without room. */
static void write_messages(const struct rb_load *load, char error[RB_CONFIG_ERROR_MAX])
{
    size_t errors_len = load->errors.len;
    size_t room = RB_CONFIG_ERROR_MAX - 1 - errors_len - 32;
    uint32_t left_out = load->errors.left_out + load->warnings.left_out;
    size_t warnings_len = load->warnings.len;
    while (warnings_len > room) { /* errors matter more: drop warnings from the end, whole lines */
        warnings_len--;
        while (warnings_len > 0 && load->warnings.text[warnings_len - 1] != '\n') {
            warnings_len--;
        }
        left_out++;
    }
    memcpy(error, load->warnings.text, warnings_len);
    memcpy(error + warnings_len, load->errors.text, errors_len);
    error[warnings_len + errors_len] = 0;
    if (left_out > 0) {
        snprintf(error + warnings_len + errors_len, 32, "and %u more", left_out);
    } else if (warnings_len + errors_len > 0) {
        error[warnings_len + errors_len - 1] = 0; /* the newline at the end */
    }
}

/* ------------------------------------------------------------------ loading */

/** True if a CONNECT may bring a JWT, or a signature of ML-DSA. */
static bool expects_long_logins(const struct rb_load *load)
{
    const struct rb_policy *policy = load->policy;
    bool expects = policy->trust != NULL || policy->callout != NULL;
    for (uint32_t i = 0; i < load->user_count; i++) {
        expects |= rb_nkey_is_ml_dsa(load->users[i].user.nkey);
    }
    for (uint32_t i = 0; i < policy->proxy_count; i++) {
        expects |= rb_nkey_is_ml_dsa(policy->proxies[i]);
    }
    return expects;
}

/** A max_control_line below its default shows that short lines are wanted. */
static void widen_connect_line(struct rb_load *load)
{
    constexpr uint32_t long_line_bytes = 64 << 10;
    struct rb_config *config = load->config;
    if (config->max_connect_line == 0 && config->max_control_line >= RB_CONTROL_LINE_DEFAULT &&
        config->max_control_line < long_line_bytes && expects_long_logins(load)) {
        config->max_connect_line = long_line_bytes;
    }
}

/** Returns the index of the user or nkey; an error when there is none. */
static int32_t find_no_auth_user(struct rb_load *load, const struct rb_conf_entry *entry)
{
    struct rb_slice name = entry->value->text;
    if (name.len == 0) {
        return -1;
    }
    if (load->user_count == 0) {
        rb_load_error(load, entry,
                      "no_auth_user: \"%.*s\" present, but users/nkeys are not defined",
                      RB_S_ARG(name));
        return -1;
    }
    for (uint32_t i = 0; i < load->user_count; i++) {
        const struct rb_policy_user *user = &load->users[i].user;
        if (rb_slice_equal(user->nkey.len > 0 ? user->nkey : user->name, name)) {
            return (int32_t)i;
        }
    }
    rb_load_error(load, entry,
                  "no_auth_user: \"%.*s\" not present as user or nkey in authorization block or "
                  "account configuration",
                  RB_S_ARG(name));
    return -1;
}

/** Invariant 5. */
static void read_blocks(struct rb_load *load, bool gets_cert)
{
    const struct rb_load_blocks *blocks = &load->blocks;
    struct rb_config *config = load->config;
    if (blocks->tls_without_cert != NULL && !config->allow_non_tls && !gets_cert) {
        rb_load_error(
            load, blocks->tls_without_cert,
            "missing 'cert_file' in TLS configuration: without a certificate no client can "
            "connect, unless allow_non_tls is true");
    }
    if (blocks->object_storage != NULL) {
        rb_load_bucket(load, blocks->object_storage);
    }
    rb_load_operator(load);
    if (!rb_load_accounts_declare(load)) {
        return;
    }
    rb_load_accounts(load);
    if (blocks->authorization != NULL) {
        config->user[0] = config->pass[0] = config->token[0] = 0;
        rb_load_authorization(load, blocks->authorization);
    }
    rb_load_users_finish(load);
    if (blocks->mappings != NULL) {
        rb_load_mappings(load, blocks->mappings, NULL);
    }
    rb_load_leafnodes(load);
    if (blocks->gateway != NULL) {
        rb_load_gateway(load, blocks->gateway);
    }
    if (blocks->default_js_domain != NULL) {
        rb_load_default_domains(load, blocks->default_js_domain);
    }
    if (load->errors.count > 0) {
        return; /* a wrong user must not be reported as missing, too */
    }
    rb_load_check_callout(load);
    rb_load_operator_accounts(load);
    rb_load_bucket_defaults(load);
    widen_connect_line(load);
    if (blocks->no_auth_user != NULL) {
        load->policy->login.no_auth_user = find_no_auth_user(load, blocks->no_auth_user);
    }
    if (blocks->websocket_no_auth_user != NULL) {
        load->policy->websocket_login.no_auth_user =
            find_no_auth_user(load, blocks->websocket_no_auth_user);
    }
    if (blocks->mqtt_no_auth_user != NULL && load->lists->mqtt.port != 0) {
        load->policy->mqtt_login.no_auth_user = find_no_auth_user(load, blocks->mqtt_no_auth_user);
    }
}

/** Passes the parser's warnings on. */
static void warn_of_text(struct rb_load *load, const struct rb_conf_warning *warning)
{
    for (; warning != NULL; warning = warning->next) {
        struct rb_conf_entry place = { .path = warning->path,
                                       .line = warning->line,
                                       .column = warning->column };
        rb_load_warning(load, &place, "%s", warning->text);
    }
}

/** The source of a text, and what may be read besides it. */
struct config_reading {
    const char *file; /* becomes config_file; NULL: the text came from the caller */
    bool closed;      /* see rb_config_load_closed */
    bool seal;
    bool gets_cert; /* see rb_config_read_text */
};

/**
 * Reads the options of the tree into *changed, a copy of the caller's configuration without its
 * policy.
 */
static enum rb_err read_tree(struct rb_config *changed, const struct rb_conf *conf,
                             const struct config_reading *reading, char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_load *load = calloc(1, sizeof(*load));
    if (load == NULL) {
        return rb_config_no_memory(error);
    }
    load->config = changed;
    load->closed = reading->closed;
    load->policy = rb_config_draft(false, &load->lists);
    enum rb_err err = load->policy == NULL ? RB_ERR_MEMORY : RB_OK;
    if (err == RB_OK) {
        load->arena = load->policy->arena;
        changed->policy = load->policy;
        changed->lists = load->lists;
        warn_of_text(load, conf->warnings);
        rb_load_options(load, conf->root, rb_top_options, changed);
        read_blocks(load, reading->gets_cert);
        write_messages(load, error);
        err = load->out_of_memory ? RB_ERR_MEMORY : load->errors.count > 0 ? RB_ERR_INVALID : RB_OK;
    }
    free(load);
    return err == RB_ERR_MEMORY ? rb_config_no_memory(error) : err;
}

/** Reads into a copy that replaces *config if there was no error. Ends `conf`. */
static enum rb_err apply(struct rb_config *config, const struct config_reading *reading,
                         struct rb_conf *conf, char error[RB_CONFIG_ERROR_MAX])
{
    char sealing[RB_CONFIG_ERROR_MAX] = "";
    struct rb_config *changed = malloc(sizeof(*changed));
    if (changed == NULL) {
        rb_conf_deinit(conf);
        return rb_config_no_memory(error);
    }
    *changed = *config;
    changed->policy = NULL;
    changed->lists = NULL;
    if (reading->file != NULL) {
        snprintf(changed->config_file, sizeof(changed->config_file), "%s", reading->file);
    }
    bool is_empty = conf->root->count == 0;
    enum rb_err err = read_tree(changed, conf, reading, error); /* first: it hides credentials */
    if (err == RB_OK && rb_conf_digest(conf, changed->config_digest) != RB_OK) {
        err = rb_config_no_memory(error);
    }
    rb_conf_deinit(conf);
    if (err == RB_OK && reading->seal) {
        err = rb_config_seal(changed, sealing);
    }
    if (err == RB_OK) {
        if (is_empty && reading->file != NULL) {
            snprintf(error, RB_CONFIG_ERROR_MAX, "%s: config has no values or is empty",
                     reading->file);
        }
        rb_config_deinit(config);
        *config = *changed;
    } else {
        if (sealing[0] != 0) {
            memcpy(error, sealing, sizeof(sealing));
        }
        rb_config_deinit(changed);
    }
    free(changed);
    return err;
}

static enum rb_err read_text(struct rb_config *config, const struct config_reading *reading,
                             const char *path, struct rb_slice text,
                             char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_conf conf;
    error[0] = 0;
    enum rb_err err = (reading->closed ? rb_conf_parse_closed : rb_conf_parse)(
        path, text, &conf, error, RB_CONFIG_ERROR_MAX);
    return err != RB_OK ? err : apply(config, reading, &conf, error);
}

enum rb_err rb_config_load_text(struct rb_config *config, const char *path, struct rb_slice text,
                                char error[RB_CONFIG_ERROR_MAX])
{
    static const struct config_reading reading = { .seal = true };
    return read_text(config, &reading, path, text, error);
}

enum rb_err rb_config_read_text(struct rb_config *config, const char *path, struct rb_slice text,
                                bool gets_cert, char error[RB_CONFIG_ERROR_MAX])
{
    const struct config_reading reading = { .gets_cert = gets_cert };
    return read_text(config, &reading, path, text, error);
}

enum rb_err rb_config_load_closed(struct rb_config *config, const char *path, struct rb_slice text,
                                  char error[RB_CONFIG_ERROR_MAX])
{
    static const struct config_reading reading = { .seal = true, .closed = true };
    return read_text(config, &reading, path, text, error);
}

enum rb_err rb_config_read_file(struct rb_config *config, const char *path,
                                char error[RB_CONFIG_ERROR_MAX])
{
    const struct config_reading reading = { .file = path };
    struct rb_conf conf;
    error[0] = 0;
    if (strlen(path) >= sizeof(config->config_file)) {
        snprintf(error, RB_CONFIG_ERROR_MAX,
                 "path of the configuration file is longer than %zu bytes",
                 sizeof(config->config_file) - 1);
        return RB_ERR_INVALID;
    }
    enum rb_err err = rb_conf_parse_file(path, &conf, error, RB_CONFIG_ERROR_MAX);
    return err != RB_OK ? err : apply(config, &reading, &conf, error);
}
