/* node_rig.h - a whole node for a test. */
#pragma once

#include "server/node/node.h"

/** Creates and opens a node; after a failure nothing is left behind. */
static inline enum rb_err node_rig_start(const struct rb_node_options *options,
                                         struct rb_node **ret_node, char error[RB_NODE_ERROR_MAX])
{
    enum rb_err err = rb_node_create(options, ret_node, error);
    if (err == RB_OK) {
        err = rb_node_open(*ret_node, error);
        if (err != RB_OK) {
            rb_node_stop(*ret_node);
        }
    }
    return err;
}
