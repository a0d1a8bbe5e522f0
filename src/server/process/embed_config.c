/* embed_config.c - see embed_config.h. Options that are not 0 override the configuration's text,
 * also at a reload. */
#include "server/process/embed_config.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/config/config_cluster.h"
#include "server/process/switches.h"
#include "tls/tls.h"

#define TEXT_COUNT (sizeof(text_offsets) / sizeof(text_offsets[0]))

#define TEXT(field) offsetof(struct rb_server_options, field)

static const size_t text_offsets[] = {
    TEXT(config_text),
    TEXT(host),
    TEXT(server_name),
    TEXT(unix_socket),
    TEXT(store_dir),
    TEXT(cluster_name),
    TEXT(cluster_host),
    TEXT(cluster_routes),
    TEXT(cluster_user),
    TEXT(cluster_pass),
    TEXT(cluster_cert_file),
    TEXT(cluster_key_file),
    TEXT(cluster_ca_file),
    TEXT(cluster_advertise),
    TEXT(cluster_cert_pem),
    TEXT(cluster_key_pem),
    TEXT(cluster_ca_pem),
    TEXT(tls_cert_pem),
    TEXT(tls_key_pem),
    TEXT(tls_ca_pem),
    TEXT(tls_min_version),
    TEXT(tls_cipher_suites),
    TEXT(tls_curves),
    TEXT(cluster_tls_min_version),
    TEXT(cluster_tls_cipher_suites),
    TEXT(cluster_tls_curves),
    TEXT(cluster_tls_server_name),
};
/* Copies of the texts from the one to the other begin with RB_TLS_TEXT_MARK. */
#define FIRST_PEM TEXT(cluster_cert_pem)
#define LAST_PEM TEXT(tls_ca_pem)

static const char **text_at(struct rb_server_options *options, size_t i)
{
    return (const char **)(void *)((char *)options + text_offsets[i]);
}

bool rb_embed_copy(struct rb_server_options *copy, const struct rb_server_options *options)
{
    bool done = true;
    *copy = *options;
    for (size_t i = 0; i < TEXT_COUNT; i++) {
        const char **text = text_at(copy, i);
        char *kept = NULL;
        bool pem = text_offsets[i] >= FIRST_PEM && text_offsets[i] <= LAST_PEM;
        if (*text != NULL && !(pem && **text == '\0') &&
            asprintf(&kept, "%s%s", pem ? RB_TLS_TEXT_MARK : "", *text) < 0) {
            kept = NULL;
            done = false;
        }
        *text = kept;
    }
    return done;
}

void rb_embed_free(struct rb_server_options *copy)
{
    for (size_t i = 0; i < TEXT_COUNT; i++) {
        free((void *)(uintptr_t)*text_at(copy, i));
    }
}

static bool both(const char *file, const char *pem)
{
    return file != NULL && file[0] != '\0' && pem != NULL && pem[0] != '\0';
}

const char *rb_embed_read(const struct rb_server_options *given,
                          struct rb_server_options *ret_options)
{
    *ret_options = (struct rb_server_options)RB_SERVER_OPTIONS_INIT;
    if (given == NULL) {
        return NULL;
    }
    size_t bytes = given->struct_bytes;
    if (bytes < sizeof(given->struct_bytes)) {
        return "options: struct_bytes is not set; begin with RB_SERVER_OPTIONS_INIT";
    }
    for (size_t i = sizeof(*ret_options); i < bytes; i++) {
        /* Fields that only a newer version knows must not be set. */
        if (((const unsigned char *)given)[i] != 0) {
            return "options: the program was compiled for a newer version of the library";
        }
    }
    memcpy(ret_options, given, bytes < sizeof(*ret_options) ? bytes : sizeof(*ret_options));
    if (both(ret_options->cluster_cert_file, ret_options->cluster_cert_pem) ||
        both(ret_options->cluster_key_file, ret_options->cluster_key_pem) ||
        both(ret_options->cluster_ca_file, ret_options->cluster_ca_pem)) {
        return "options: a cluster_*_file and its cluster_*_pem are both set";
    }
    if (ret_options->tls_verify < RB_VERIFY_DEFAULT ||
        ret_options->tls_verify > RB_VERIFY_OPTIONAL) {
        return "options: tls_verify is no choice";
    }
    return ret_options->cluster_tls_timeout_ns < 0 ? "options: cluster_tls_timeout_ns is negative"
                                                   : NULL;
}

struct rb_log_opts rb_embed_switches(void)
{
    return rb_log_opts(getenv(RB_SWITCH_DEBUG), getenv(RB_SWITCH_MONITOR));
}

static bool set_text(char *to, size_t cap, const char *text, const char *what, char *error)
{
    if (text != NULL && strlen(text) >= cap) {
        (void)snprintf(error, RB_CONFIG_ERROR_MAX, "options: %s is longer than %zu bytes", what,
                       cap - 1);
        return false;
    }
    if (text != NULL) {
        (void)snprintf(to, cap, "%s", text);
    }
    return true;
}

static enum rb_err override(const struct rb_server_options *options, struct rb_config *config,
                            char error[RB_CONFIG_ERROR_MAX])
{
    if (!set_text(config->host, sizeof(config->host), options->host, "host", error) ||
        !set_text(config->server_name, sizeof(config->server_name), options->server_name,
                  "server_name", error) ||
        !set_text(config->unix_socket, sizeof(config->unix_socket), options->unix_socket,
                  "unix_socket", error)) {
        return RB_ERR_INVALID;
    }
    if (options->jetstream < RB_JETSTREAM_DEFAULT || options->jetstream > RB_JETSTREAM_OFF) {
        (void)snprintf(error, RB_CONFIG_ERROR_MAX, "options: jetstream %d is no choice",
                       (int)options->jetstream);
        return RB_ERR_INVALID;
    }
    if (!set_text(config->jetstream.store_dir, sizeof(config->jetstream.store_dir),
                  options->store_dir, "store_dir", error)) {
        return RB_ERR_INVALID;
    }
    config->jetstream.enabled = options->jetstream == RB_JETSTREAM_ON ||
                                (options->jetstream == RB_JETSTREAM_DEFAULT &&
                                 (config->jetstream.enabled || (options->config_text == NULL &&
                                                                !rb_config_has_cluster(config))));
    config->port = options->port != 0 ? options->port : config->port;
    config->shards = options->shards != 0 ? options->shards : config->shards;
    if (options->monitor_port != 0) {
        config->http_port = options->monitor_port;
        config->https_port = 0;
    }
    struct rb_log_opts opts = rb_embed_switches();
    rb_log_opts_apply(&opts, config);
    return rb_config_check(config, error);
}

static const char *pem_or(const char *pem, const char *file)
{
    return pem != NULL ? pem : file != NULL && file[0] != '\0' ? file : NULL;
}

static struct rb_tls_overlay clients_of(const struct rb_server_options *options)
{
    return (struct rb_tls_overlay){
        .cert_file = options->tls_cert_pem,
        .key_file = options->tls_key_pem,
        .ca_file = options->tls_ca_pem,
        .min_version = options->tls_min_version,
        .ciphers = options->tls_cipher_suites,
        .curves = options->tls_curves,
        .flags = options->tls_verify == RB_VERIFY_REQUIRED   ? RB_TLS_OVERLAY_VERIFY
                 : options->tls_verify == RB_VERIFY_OPTIONAL ? RB_TLS_OVERLAY_OPTIONAL
                                                             : 0,
    };
}

static struct rb_cluster_overlay cluster_of(const struct rb_server_options *options)
{
    return (struct rb_cluster_overlay){
        .name = options->cluster_name,
        .host = options->cluster_host,
        .port = options->cluster_port,
        .routes = options->cluster_routes,
        .user = options->cluster_user,
        .pass = options->cluster_pass,
        .tls = { .cert_file = pem_or(options->cluster_cert_pem, options->cluster_cert_file),
                 .key_file = pem_or(options->cluster_key_pem, options->cluster_key_file),
                 .ca_file = pem_or(options->cluster_ca_pem, options->cluster_ca_file),
                 .min_version = options->cluster_tls_min_version,
                 .server_name = options->cluster_tls_server_name,
                 .ciphers = options->cluster_tls_cipher_suites,
                 .curves = options->cluster_tls_curves,
                 .timeout_ns = options->cluster_tls_timeout_ns,
                 .flags = options->cluster_tls_insecure ? RB_TLS_OVERLAY_INSECURE : 0 },
        .pool_size = options->cluster_pool_size,
        .advertise = options->cluster_advertise,
        .no_advertise = options->cluster_no_advertise ? &options->cluster_no_advertise : NULL,
    };
}

/** False if fields of a cluster are set, but the server would not be part of one. */
static bool check_cluster(const struct rb_cluster_overlay *cluster, const struct rb_config *config,
                          char *error)
{
    if (!rb_cluster_overlay_given(cluster) || rb_config_has_cluster(config)) {
        return true;
    }
    (void)snprintf(error, RB_CONFIG_ERROR_MAX,
                   "options: a cluster needs cluster_port (-1: any free one)");
    return false;
}

enum rb_err rb_embed_load(const struct rb_server_options *options, const char *text,
                          struct rb_config *config, char error[RB_CONFIG_ERROR_MAX])
{
    char problem[RB_CONFIG_ERROR_MAX] = "";
    struct rb_cluster_overlay cluster = cluster_of(options);
    const struct rb_tls_overlay clients = clients_of(options);
    rb_config_defaults(config);
    if (options->local) {
        (void)snprintf(config->host, sizeof(config->host), "127.0.0.1");
        config->port = -1;
    }
    enum rb_err err = rb_config_load_over(config, "config", text, &clients, &cluster, error);
    if (err == RB_OK) {
        err = check_cluster(&cluster, config, problem) ? override(options, config, problem)
                                                       : RB_ERR_INVALID;
        if (err != RB_OK) { /* else `error` holds the text's warnings */
            memcpy(error, problem, sizeof(problem));
        }
    }
    return err;
}
