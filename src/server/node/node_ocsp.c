/* node_ocsp.c - connects a node's TLS contexts, its system account and its end to src/server/ocsp. */
#include "server/node/node_inside.h"

#include <stdlib.h>

#include "server/ocsp/ocsp.h"

struct advisory_task {
    struct rb_task task;
    struct rb_node_advisory advisory;
    char texts[];
};

static void publish_advisory(struct rb_shard *shard, struct rb_task *task)
{
    struct advisory_task *posted = RB_CONTAINER(task, struct advisory_task, task);
    rb_shard_advise(shard, &posted->advisory);
    free(posted);
}

static void advise(void *ctx, const struct rb_node_advisory *advisory)
{
    size_t len = advisory->members.len, reason_bytes = strlen(advisory->reason) + 1;
    struct advisory_task *posted = malloc(sizeof(*posted) + len + reason_bytes);
    if (posted == NULL) {
        return;
    }
    posted->task = (struct rb_task){ .run = publish_advisory };
    posted->advisory = *advisory;
    posted->advisory.members.ptr = memcpy(posted->texts, advisory->members.ptr, len);
    posted->advisory.reason = memcpy(posted->texts + len, advisory->reason, reason_bytes);
    if (!rb_node_post(ctx, 0, &posted->task)) {
        free(posted);
    }
}

enum rb_err rb_node_ocsp_create(struct rb_node *node, uint64_t reserved_files)
{
    const struct rb_ocsp_options options = { .log = node->log,
                                             .shortages = &node->shortages,
                                             .work = node->work,
                                             .reserved_files = reserved_files,
                                             .ctx = node,
                                             .advise = advise,
                                             .revoked = rb_node_quit };
    return rb_ocsp_create(&options, &node->ocsp);
}

enum rb_err rb_node_ocsp_prepare(struct rb_node *node, const struct rb_config *config,
                                 const struct rb_core_settings *settings,
                                 const _Atomic bool *cancel, char error[RB_NODE_ERROR_MAX])
{
    const struct rb_config_lists *lists = config->lists;
    const struct rb_block_tls *leaf = &settings->leaf_tls, *gateway = &settings->gateway_tls;
    const struct rb_tls_config *gateway_block =
        lists->gateway == NULL ? NULL : &lists->gateway->tls;
    const struct {
        enum rb_ocsp_kind kind;
        const struct rb_tls_config *block;
        struct rb_tls_context *context;
    } uses[] = {
        { RB_OCSP_CLIENT, &lists->tls, settings->tls },
        { RB_OCSP_CLIENT, &lists->websocket_tls, settings->ws_tls },
        { RB_OCSP_CLIENT, &lists->mqtt.tls, settings->mqtt_tls },
        { RB_OCSP_ROUTER, &lists->cluster_tls, settings->route_accept },
        { RB_OCSP_ROUTER, &lists->cluster_tls, settings->route_dial },
        { RB_OCSP_GATEWAY, gateway_block, gateway->accept },
        { RB_OCSP_GATEWAY, gateway_block, gateway->dial },
        { RB_OCSP_LEAF, lists->leaf == NULL ? NULL : &lists->leaf->tls, leaf->accept },
    };
    enum rb_err err = RB_OK;
    rb_ocsp_prepare(node->ocsp, config, cancel);
    for (size_t i = 0; i < sizeof(uses) / sizeof(uses[0]) && err == RB_OK; i++) {
        err = rb_ocsp_attach(node->ocsp, uses[i].kind, uses[i].block, uses[i].context, error);
    }
    for (uint32_t i = 0; lists->gateway != NULL && i < gateway->remote_count && err == RB_OK; i++) {
        err = rb_ocsp_attach(node->ocsp, RB_OCSP_GATEWAY, &lists->gateway->remote_tls[i],
                             gateway->remotes[i], error);
    }
    for (uint32_t i = 0; lists->leaf != NULL && i < leaf->remote_count && err == RB_OK; i++) {
        err = rb_ocsp_attach(node->ocsp, RB_OCSP_LEAF, &lists->leaf->remotes[i].tls,
                             leaf->remotes[i], error);
    }
    return err;
}

struct rb_ocsp *rb_node_ocsp(const struct rb_node *node)
{
    return node->ocsp;
}
