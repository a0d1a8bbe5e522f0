/* copy_ahead.c - runs a server that has only the store and the shards of the configured one, until it has copied.
 *
 * It has no listener, route, leaf node, resolver, bucket, log file or pid file, so nats-server keeps all of those. No signal
 * is handled, since a copy survives a kill.
 */
#include "server/process/copy_ahead.h"

#include <stdio.h>
#include <string.h>

#include "server/config/config_cluster.h"
#include "server/system/events.h"

/* The lines of a start would look like those of a second server. */
static void print_copy_line(void *ctx, enum rb_log_level level, const char *message)
{
    static const char prefix[] = "JetStream take-over: ";
    const bool is_own = strncmp(message, prefix, sizeof(prefix) - 1) == 0;
    FILE *const out = level == RB_LOG_INF ? stdout : stderr;
    if (is_own || level < RB_LOG_INF) {
        (void)fprintf(out, "%s\n", message + (is_own ? sizeof(prefix) - 1 : 0));
        (void)fflush(out);
    }
}

static void keep_store(const struct rb_config *config, struct rb_config *bare)
{
    rb_config_defaults(bare);
    bare->jetstream = config->jetstream;
    bare->jetstream.ahead =
        rb_config_has_cluster(config) ? RB_CONFIG_AHEAD_IN_CLUSTER : RB_CONFIG_AHEAD_ALONE;
    bare->shards = config->shards;
    bare->memory_budget_bytes = config->memory_budget_bytes;
    bare->max_payload = config->max_payload;
    bare->max_pending_bytes = config->max_pending_bytes;
    memcpy(bare->server_name, config->server_name, sizeof(bare->server_name));
    (void)snprintf(bare->transport, sizeof(bare->transport), "%s",
                   strcmp(config->transport, "dpdk") == 0 ? "epoll" : config->transport);
}

bool rb_copy_ahead(const struct rb_config *config, char error[RB_NODE_ERROR_MAX])
{
    static struct rb_config bare;
    struct rb_log log;
    struct rb_node *node;
    rb_log_init(&log);
    log.fd = -1;
    log.sink = print_copy_line;
    keep_store(config, &bare);
    const struct rb_node_options options = { .config = &bare,
                                             .log = &log,
                                             .system = &rb_system_account };
    enum rb_err err = rb_config_seal(&bare, error);
    err = err == RB_OK ? rb_node_create(&options, &node, error) : err;
    if (err == RB_OK) {
        err = rb_node_open(node, error);
        rb_node_stop(node);
    }
    rb_config_deinit(&bare);
    return err == RB_OK;
}
