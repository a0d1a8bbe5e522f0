/* args_lay.c - flags of the command line override the values of the file.
 *
 * Flags are kept aside while they are parsed, and applied after the file was read. They stay with
 * the configuration, so that a reload applies them to the file again.
 */
#include "server/config/args_inside.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/bounds.h"
#include "ringbus/check.h"
#include "cluster/members/options.h"
#include "server/config/config.h"
#include "server/config/config_cluster.h"
#include "server/config/config_diff.h"
#include "server/config/config_load.h"
#include "server/config/differences.h"

static bool lay_text(struct rb_args *args, enum rb_flag flag, const char *name, char *out,
                     size_t out_cap)
{
    const struct rb_flag_given *given = &args->given[flag];
    if (!given->present || given->text[0] == 0) {
        return true; /* an empty value counts as none */
    }
    if (strlen(given->text) >= out_cap) {
        (void)rb_args_fail(args, "value of flag -%s is longer than %zu bytes", name, out_cap - 1);
        return false;
    }
    snprintf(out, out_cap, "%s", given->text);
    return true;
}

#define LAY_TEXT(flag, name, field) lay_text(args, flag, name, config->field, sizeof(config->field))

/** Sets a port; 0 is "not given", as in nats-server. */
static bool lay_port(struct rb_args *args, enum rb_flag flag, int32_t *port)
{
    const struct rb_flag_given *given = &args->given[flag];
    if (given->present && given->number != 0) {
        if (given->number < -1 || given->number > UINT16_MAX) {
            (void)rb_args_fail(args, "port %lld is not between -1 and 65535",
                               (long long)given->number);
            return false;
        }
        *port = (int32_t)given->number;
    }
    return true;
}

static bool lay_numbers(struct rb_args *args, struct rb_config *config)
{
    const struct rb_flag_given *shards = &args->given[FLAG_SHARDS],
                               *size = &args->given[FLAG_LOG_SIZE];
    const struct rb_flag_given *traced = &args->given[FLAG_MAX_TRACED];
    if (shards->present) {
        if (shards->number < 1 || shards->number > RB_SHARDS_MAX) {
            (void)rb_args_fail(args, "shards %lld is not between 1 and %d",
                               (long long)shards->number, RB_SHARDS_MAX);
            return false;
        }
        config->shards = (uint32_t)shards->number;
    }
    if (traced->present && traced->number != 0) {
        if (traced->number > INT32_MAX) {
            (void)rb_args_fail(args, "max_traced_msg_len %lld is too big",
                               (long long)traced->number);
            return false;
        }
        config->max_traced_msg_bytes = traced->number < 0 ? 0 : (uint32_t)traced->number;
    }
    if (size->present && size->number != 0) {
        config->log_size_limit = size->number < 0 ? 0 : size->number;
    }
    return lay_port(args, FLAG_PORT, &config->port) &&
           lay_port(args, FLAG_HTTP_PORT, &config->http_port) &&
           lay_port(args, FLAG_HTTPS_PORT, &config->https_port);
}

static void lay_switch(const struct rb_args *args, enum rb_flag flag, bool *field)
{
    if (args->given[flag].present) {
        *field = args->given[flag].truth;
    }
}

static void lay_switches(const struct rb_args *args, struct rb_config *config)
{
    lay_switch(args, FLAG_DEBUG, &config->debug);
    lay_switch(args, FLAG_TRACE, &config->trace);
    lay_switch(args, FLAG_TRACE_VERBOSE, &config->trace);
    lay_switch(args, FLAG_TRACE_VERBOSE, &config->trace_verbose);
    lay_switch(args, FLAG_DEBUG_TRACE, &config->debug);
    lay_switch(args, FLAG_DEBUG_TRACE, &config->trace);
    lay_switch(args, FLAG_DEBUG_TRACE_VERBOSE, &config->debug);
    lay_switch(args, FLAG_DEBUG_TRACE_VERBOSE, &config->trace);
    lay_switch(args, FLAG_DEBUG_TRACE_VERBOSE, &config->trace_verbose);
    lay_switch(args, FLAG_LOGTIME, &config->logtime);
    lay_switch(args, FLAG_LOGTIME_UTC, &config->logtime_utc);
    lay_switch(args, FLAG_SYSLOG, &config->syslog);
    lay_switch(args, FLAG_JETSTREAM, &config->jetstream.enabled);
}

/** Sets the login. A user given as a flag replaces the file's token, and the other way round. */
static bool lay_login(struct rb_args *args, struct rb_config *config)
{
    const struct rb_flag_given *given = args->given;
    bool named = (given[FLAG_USER].present && given[FLAG_USER].text[0] != 0) ||
                 (given[FLAG_PASS].present && given[FLAG_PASS].text[0] != 0);
    bool token = given[FLAG_AUTH].present && given[FLAG_AUTH].text[0] != 0;
    if (named && !token) {
        config->token[0] = 0;
    } else if (token && !named) {
        config->user[0] = config->pass[0] = 0;
    }
    return LAY_TEXT(FLAG_USER, "user", user) && LAY_TEXT(FLAG_PASS, "pass", pass) &&
           LAY_TEXT(FLAG_AUTH, "auth", token);
}

static bool lay_path(struct rb_args *args, enum rb_flag flag, struct rb_config *config,
                     const char **field)
{
    const struct rb_flag_given *given = &args->given[flag];
    if (given->present && given->text[0] != 0) {
        *field = rb_config_keep(config, given->text);
        if (*field == NULL) {
            (void)rb_args_fail(args, "out of memory while reading the command line");
            return false;
        }
    }
    return true;
}

/** Sets up TLS. Any of the flags switches it on; "-tls=false" removes the file's. */
static bool lay_tls(struct rb_args *args, struct rb_config *config)
{
    static const enum rb_flag flags[] = { FLAG_TLS, FLAG_TLS_VERIFY, FLAG_TLS_CERT, FLAG_TLS_KEY,
                                          FLAG_TLS_CA };
    struct rb_tls_config *tls = &rb_config_own_lists(config)->tls;
    char error[RB_CONFIG_ERROR_MAX];
    bool any = false;
    for (size_t i = 0; i < sizeof(flags) / sizeof(flags[0]); i++) {
        any |= args->given[flags[i]].present;
    }
    if (!any) {
        return true;
    }
    if (args->given[FLAG_TLS].present && !args->given[FLAG_TLS].truth) {
        *tls = (struct rb_tls_config){ 0 };
        return true;
    }
    tls->set = true;
    tls->timeout_ns = tls->timeout_ns == 0 ? RB_TLS_TIMEOUT_DEFAULT_NS : tls->timeout_ns;
    if (args->given[FLAG_TLS_VERIFY].present) {
        tls->verify = args->given[FLAG_TLS_VERIFY].truth;
        tls->verify_optional = rb_args_is_optional(&args->given[FLAG_TLS_VERIFY]);
    }
    tls->verify |= tls->map;
    if (tls->verify && tls->verify_optional) {
        (void)rb_args_fail(
            args, "cannot enable both required and optional client certificate verification");
        return false;
    }
    if (!lay_path(args, FLAG_TLS_CERT, config, &tls->cert_file) ||
        !lay_path(args, FLAG_TLS_KEY, config, &tls->key_file) ||
        !lay_path(args, FLAG_TLS_CA, config, &tls->ca_file)) {
        return false;
    }
    if (tls->cert_file != NULL) {
        tls->cert_count = 0; /* replaces the file's pairs */
    }
    if (tls->cert_count == 0 && (tls->cert_file == NULL || tls->key_file == NULL)) {
        (void)rb_args_fail(args, "TLS Server %s must be present and valid",
                           tls->cert_file == NULL ? "certificate" : "private key");
        return false;
    }
    if (rb_config_tls_try(tls, error) != RB_OK) {
        (void)rb_args_fail(args, "%s", error);
        return false;
    }
    return true;
}

/** Returns the text of a flag; NULL: not given. */
static const char *text_of(const struct rb_args *args, enum rb_flag flag)
{
    return args->given[flag].present ? args->given[flag].text : NULL;
}

static bool lay_cluster(struct rb_args *args, struct rb_config *config)
{
    const struct rb_flag_given *advertise = &args->given[FLAG_NO_ADVERTISE];
    const struct rb_flag_given *retries = &args->given[FLAG_CONNECT_RETRIES];
    const struct rb_cluster_overlay overlay = {
        .listen = text_of(args, FLAG_CLUSTER),
        .routes = text_of(args, FLAG_ROUTES),
        .name = text_of(args, FLAG_CLUSTER_NAME),
        .advertise = text_of(args, FLAG_CLUSTER_ADVERTISE),
        .no_advertise = advertise->present ? &advertise->truth : NULL,
        .connect_retries = retries->present ? &retries->number : NULL,
    };
    char error[RB_CONFIG_ERROR_MAX];
    if (rb_config_lay_cluster(config, &overlay, error) != RB_OK) {
        (void)rb_args_fail(args, "%s", error);
        return false;
    }
    bool routes = overlay.routes != NULL && overlay.routes[0] != 0;
    if (routes && config->lists->cluster->port == 0) {
        (void)rb_args_fail(args, "solicited routes require cluster capabilities, e.g. --cluster");
        return false;
    }
    return true;
}

static bool lay_flags(struct rb_args *args, struct rb_config *config)
{
    lay_switches(args, config);
    return lay_numbers(args, config) && lay_login(args, config) && lay_tls(args, config) &&
           lay_cluster(args, config) && LAY_TEXT(FLAG_HOST, "addr", host) &&
           LAY_TEXT(FLAG_NAME, "name", server_name) &&
           LAY_TEXT(FLAG_ADVERTISE, "client_advertise", client_advertise) &&
           LAY_TEXT(FLAG_PID, "pid", pid_file) && LAY_TEXT(FLAG_LOG, "log", log_file) &&
           LAY_TEXT(FLAG_REMOTE_SYSLOG, "remote_syslog", remote_syslog) &&
           LAY_TEXT(FLAG_STORE_DIR, "store_dir", jetstream.store_dir) &&
           LAY_TEXT(FLAG_TAKE_OVER, "take-over", jetstream.take_over) &&
           LAY_TEXT(FLAG_PORTS_DIR, "ports_file_dir", ports_file_dir);
}

/** Copies the given flags into the configuration, for a reload. False: no memory. */
static bool keep_flags(const struct rb_args *args, struct rb_config *config)
{
    struct rb_flags *flags = rb_arena_take(config->policy->arena, sizeof(*flags));
    if (flags == NULL) {
        return false;
    }
    for (size_t i = 0; i < FLAG_COUNT; i++) {
        flags->given[i] = args->given[i];
        if (args->given[i].text != NULL) {
            flags->given[i].text = rb_config_keep(config, args->given[i].text);
            if (flags->given[i].text == NULL) {
                return false;
            }
        }
    }
    rb_config_own_lists(config)->flags = flags;
    return true;
}

/**
 * Applies the flags to *config, which was read but not sealed, keeps them, seals and checks. False:
 * `output` has the reason.
 */
static bool finish(struct rb_args *args, struct rb_config *config)
{
    char error[RB_CONFIG_ERROR_MAX];
    if (!rb_config_begin(config) || !keep_flags(args, config)) {
        (void)rb_args_fail(args, "out of memory while reading the command line");
        return false;
    }
    if (!lay_flags(args, config)) {
        return false;
    }
    struct rb_config_lists *const lists = rb_config_own_lists(config);
    if (args->given[FLAG_PROFILE].number != 0 && lists->tuning_count < RB_CONFIG_TUNING_MAX) {
        lists->tuning[lists->tuning_count].name = "-profile";
        lists->tuning[lists->tuning_count++].why = RB_CONFIG_NO_PROFILER;
    }
    if (rb_config_seal(config, error) != RB_OK || rb_config_check(config, error) != RB_OK) {
        (void)rb_args_fail(args, "%s", error);
        return false;
    }
    return true;
}

/**
 * Checks whether a server that runs with `config` could reload the file `path`. Its flags override
 * both.
 */
static enum rb_args_action check_reload(struct rb_args *args, const struct rb_config *config,
                                        const char *path)
{
    char error[RB_CONFIG_ERROR_MAX];
    struct rb_config running = *config, next; /* borrows the count of `config` */
    struct rb_config_changes changes;
    if (strlen(path) >= sizeof(running.config_file)) {
        return rb_args_fail(args, "path of the configuration file is longer than %zu bytes",
                            sizeof(running.config_file) - 1);
    }
    snprintf(running.config_file, sizeof(running.config_file), "%s", path);
    if (rb_config_reload(&running, &next, error) != RB_OK) {
        return rb_args_fail(args, "%s", error);
    }
    enum rb_err err = rb_config_diff(config, &next, &changes, error);
    rb_config_deinit(&next);
    if (err != RB_OK) {
        (void)rb_args_fail(args, "%s", error);
        return RB_ARGS_EXIT_RESTART;
    }
    return RB_ARGS_CHECKED;
}

static enum rb_args_action copy_ahead(struct rb_args *args, const struct rb_config *config)
{
    if (args->given[FLAG_CHECK_STORE].present || args->given[FLAG_EXPORT_STORE].present ||
        args->given[FLAG_BUCKET].present || rb_args_is_set(args, FLAG_CHECK)) {
        return rb_args_fail(args, "--copy-ahead takes no other command beside it");
    }
    return config->jetstream.enabled
               ? RB_ARGS_COPY_AHEAD
               : rb_args_fail(args, "--copy-ahead needs JetStream: give it nats-server's "
                                    "configuration and flags");
}

static enum rb_args_action check_store(struct rb_args *args, const char *store,
                                       const char *warnings)
{
    if (store[0] == 0 || strlen(store) + 2 > args->output_cap) {
        return rb_args_fail(args, "--check-store needs a directory");
    }
    (void)snprintf(args->output, args->output_cap, "%s%c%s%s", store, 0, warnings,
                   warnings[0] != 0 ? "\n" : "");
    return RB_ARGS_CHECK_STORE;
}

static enum rb_args_action export_store(struct rb_args *args)
{
    const char *store = args->given[FLAG_EXPORT_STORE].text, *target = args->second;
    if (store[0] == 0 || target == NULL || target[0] == 0 ||
        args->given[FLAG_CHECK_STORE].present) {
        return rb_args_fail(args, "--export-store needs two directories, and no --check-store");
    }
    int len = snprintf(args->output, args->output_cap, "%s%c%s", store, 0, target);
    return (size_t)len < args->output_cap
               ? RB_ARGS_EXPORT_STORE
               : rb_args_fail(args, "--export-store: a path is too long");
}

static enum rb_args_action bucket_command(struct rb_args *args)
{
    const char *const action = args->given[FLAG_BUCKET].text;
    const char *const name = args->second == nullptr ? "" : args->second;
    if ((strcmp(action, "verify") != 0 && strcmp(action, name[0] == 0 ? "list" : "remove") != 0) ||
        args->given[FLAG_CHECK_STORE].present || args->given[FLAG_EXPORT_STORE].present ||
        rb_args_is_set(args, FLAG_CHECK)) {
        return rb_args_fail(args, "--bucket takes list, verify, verify HISTORY or remove HISTORY, "
                                  "and no other command beside it");
    }
    const int len = snprintf(args->output, args->output_cap, "%s%c%s", action, 0, name);
    return (size_t)len < args->output_cap ? RB_ARGS_BUCKET
                                          : rb_args_fail(args, "--bucket: the name is too long");
}

/** Reads the file and finishes; *config is given back on failure. */
static enum rb_args_action configure_into(struct rb_args *args, struct rb_config *config)
{
    const struct rb_flag_given *file = &args->given[FLAG_CONFIG];
    const char *path = file->present ? file->text : "";
    char error[RB_CONFIG_ERROR_MAX] = "";
    bool check_only = rb_args_is_set(args, FLAG_CHECK);
    const struct rb_flag_given *reload = &args->given[FLAG_CHECK_RELOAD];
    if (!check_only && reload->present && reload->text[0] != 0) {
        return rb_args_fail(args, "--test_reload can only be used together with -t");
    }
    if (check_only && path[0] == 0) {
        return rb_args_fail(
            args, "must specify [-c, --config] option to check configuration file syntax");
    }
    if (path[0] != 0 && rb_config_read_file(config, path, error) != RB_OK) {
        return rb_args_fail(args, "%s", error);
    }
    if (check_only && error[0] != 0) { /* a warning */
        return rb_args_fail(args, "%s", error);
    }
    snprintf(args->output, args->output_cap, "%s%s", error, error[0] != 0 ? "\n" : "");
    if (!finish(args, config)) {
        return RB_ARGS_EXIT_FAIL;
    }
    if (rb_args_is_set(args, FLAG_COPY_AHEAD)) {
        return copy_ahead(args, config);
    }
    if (args->given[FLAG_BUCKET].present) {
        return bucket_command(args);
    }
    if (args->given[FLAG_EXPORT_STORE].present) {
        return export_store(args);
    }
    const struct rb_flag_given *store = &args->given[FLAG_CHECK_STORE];
    if (store->present) {
        return check_store(args, store->text, error);
    }
    if (!check_only) {
        return RB_ARGS_RUN;
    }
    const char *next = args->given[FLAG_CHECK_RELOAD].text;
    bool has_next = next != NULL && next[0] != 0;
    enum rb_args_action action = has_next ? check_reload(args, config, next) : RB_ARGS_CHECKED;
    if (action != RB_ARGS_CHECKED) {
        return action;
    }
    int len = snprintf(args->output, args->output_cap, "%s: configuration file %s is valid (%s)\n",
                       args->program, path, config->config_digest);
    if (has_next) {
        len += snprintf(args->output + len, args->output_cap - (size_t)len,
                        "%s: configuration file %s can be reloaded\n", args->program, next);
    }
    for (uint32_t i = 0; i < config->lists->tuning_count; i++) {
        char line[128];
        int more = snprintf(line, sizeof(line), RB_CONFIG_TUNING_TEXT "\n",
                            config->lists->tuning[i].name, config->lists->tuning[i].why);
        if ((size_t)len + (size_t)more + 1 < args->output_cap) {
            len += snprintf(args->output + len, args->output_cap - (size_t)len, "%s", line);
        }
    }
    rb_assert(len >= 0 && (size_t)len + 1 < args->output_cap);
    len +=
        (int)rb_config_differences(config, args->output + len, args->output_cap - (size_t)len - 1);
    args->output[len + 1] = 0; /* nothing for stdout */
    return RB_ARGS_CHECKED;
}

enum rb_args_action rb_args_configure(struct rb_args *args, struct rb_config *ret_config)
{
    struct rb_config *config = malloc(sizeof(*config));
    if (config == NULL) {
        return rb_args_fail(args, "out of memory while reading the command line");
    }
    rb_config_copy(config, ret_config);
    enum rb_args_action action = configure_into(args, config);
    if (action == RB_ARGS_RUN || action == RB_ARGS_CHECKED || action == RB_ARGS_CHECK_STORE ||
        action == RB_ARGS_EXPORT_STORE || action == RB_ARGS_BUCKET ||
        action == RB_ARGS_COPY_AHEAD) {
        *ret_config = *config;
    } else {
        rb_config_deinit(config);
    }
    free(config);
    return action;
}

/** Reads the file of `running` into *config, which holds defaults, and applies the flags to it. */
static enum rb_err reload_into(const struct rb_config *running, struct rb_config *config,
                               char error[RB_CONFIG_ERROR_MAX])
{
    char output[RB_CONFIG_ERROR_MAX + 128] = "";
    struct rb_args args = { .program = "", .output = output, .output_cap = sizeof(output) };
    if (running->lists != NULL && running->lists->flags != NULL) {
        memcpy(args.given, running->lists->flags->given, sizeof(args.given));
    }
    enum rb_err err = rb_config_read_file(config, running->config_file, error);
    if (err != RB_OK) {
        return err;
    }
    if (!finish(&args, config)) {
        size_t start = strspn(output, ": "); /* replaces the program's name */
        size_t len = strcspn(output + start, "\n");
        snprintf(error, RB_CONFIG_ERROR_MAX, "%.*s", (int)len, output + start);
        return RB_ERR_INVALID;
    }
    return RB_OK;
}

enum rb_err rb_config_reload(const struct rb_config *running, struct rb_config *ret_config,
                             char error[RB_CONFIG_ERROR_MAX])
{
    error[0] = 0;
    if (running->config_file[0] == 0) {
        snprintf(error, RB_CONFIG_ERROR_MAX,
                 "can only reload config when a file is provided using -c or --config");
        return RB_ERR_INVALID;
    }
    struct rb_config *config = malloc(sizeof(*config));
    if (config == NULL) {
        snprintf(error, RB_CONFIG_ERROR_MAX, "out of memory while reading the configuration");
        return RB_ERR_MEMORY;
    }
    rb_config_defaults(config);
    enum rb_err err = reload_into(running, config, error);
    if (err == RB_OK) {
        *ret_config = *config;
    } else {
        rb_config_deinit(config);
    }
    free(config);
    return err;
}
