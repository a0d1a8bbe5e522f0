/* node_descriptors.c - raises the limit of open files at the start, and says if it is too low. */
#include "server/node/node_inside.h"

#include <stdio.h>
#include <sys/resource.h>

#include "server/config/config_cluster.h"
#include "server/jetstream/jetstream.h"
#include "storage/bucket/s3.h"

#define HOME_FILES_FEW 16u /* with fewer, the reads and writes of a home wait for each other */
#define RAISE_ADVICE "raise it (ulimit -n, LimitNOFILE=)"

void rb_node_descriptors_init(struct rb_node *node)
{
    const struct rb_config *const config = &node->current->config;
    node->descriptors = (struct rb_descriptors){
        .shortages = &node->shortages,
        .shard_count = node->shared.shard_count,
        .home_count = config->jetstream.enabled ? node->shared.shard_count : 0,
        .bucket_count =
            config->jetstream.enabled && config->lists->bucket != NULL ? RB_S3_CONNECTIONS_MAX : 0,
        .has_links = rb_config_has_cluster(config) || config->lists->gateway != NULL ||
                     config->lists->leaf != NULL,
    };
    node->shared.descriptors = &node->descriptors;
}

static void raise_file_limit(rlim_t wanted)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= wanted) {
        return;
    }
    const rlim_t hard = limit.rlim_max;
    if (setrlimit(RLIMIT_NOFILE, &(struct rlimit){ wanted, hard < wanted ? wanted : hard }) != 0) {
        (void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){ hard, hard });
    }
}

enum rb_err rb_node_descriptors_open(struct rb_node *node, char error[RB_NODE_ERROR_MAX])
{
    struct rb_descriptors *const descriptors = &node->descriptors;
    const int64_t configured = node->current->config.max_connections;
    const long long conns = configured > 0 ? configured : RB_CONFIG_CONNECTIONS;
    if (node->jetstream != NULL) {
        descriptors->home_count = rb_jetstream_home_count(node->jetstream);
    }
    raise_file_limit(rb_descriptors_ample(descriptors, (uint64_t)conns));
    const struct rb_fd_plan plan = rb_descriptors_plan(descriptors, rb_descriptors_limit());
    const uint32_t room = plan.pools[RB_FD_COMMON];
    if (room == 0) {
        (void)snprintf(
            error, RB_NODE_ERROR_MAX,
            "The limit of open files is %u, but %u shards need more than %u; " RAISE_ADVICE
            " or lower shards",
            plan.limit, descriptors->shard_count, plan.own);
        return RB_ERR_LIMIT;
    }
    if (node->jetstream != NULL && plan.home_files < HOME_FILES_FEW) {
        rb_log_wrn(node->log,
                   "The limit of open files is %u, which leaves each of %u shards %u files and "
                   "slows JetStream; " RAISE_ADVICE " or lower shards",
                   plan.limit, descriptors->shard_count, plan.home_files);
    }
    if (room < conns && conns == RB_CONFIG_CONNECTIONS) {
        rb_log_inf(node->log, "  Open files: at most %u, which limits connections to %u",
                   plan.limit, room);
    } else if (room < conns) {
        rb_log_wrn(node->log,
                   "max_connections allows %lld connections, but the limit of open files is %u, "
                   "which has room for %u; " RAISE_ADVICE " or lower max_connections",
                   conns, plan.limit, room);
    }
    return RB_OK;
}
