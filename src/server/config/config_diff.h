/* config_diff.h - compares two configurations for a reload, and refuses changes that need a restart
 * (docs/configuration.md). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "ringbus/bounds.h"
#include "ringbus/errors.h"
#include "server/config/config.h"

/** Actions that a change requires; bits. */
enum {
    RB_CHANGE_LOG =
        1
        << 0, /* levels, form, target of the log: rb_logout_switch, and the levels in all copies */
    RB_CHANGE_FILES = 1 << 1,       /* pid file or ports file: write the new one, remove the old */
    RB_CHANGE_LIMITS = 1 << 2,      /* sizes, intervals, deadlines: at next use */
    RB_CHANGE_CONNECTIONS = 1 << 3, /* max_connections: close connections beyond the limit */
    RB_CHANGE_TLS = 1 << 4,  /* new context for new connections; check old ones against new pins */
    RB_CHANGE_INFO = 1 << 5, /* client_advertise: tell clients */
    RB_CHANGE_AUTH = 1 << 6, /* always: every connection is judged again */
    RB_CHANGE_TAGS = 1 << 7, /* tags and metadata of the monitor */
    RB_CHANGE_JETSTREAM = 1 << 9, /* limits of the server's jetstream block */
    /** Close connections that came through proxies that are not trusted any more. */
    RB_CHANGE_PROXIES = 1 << 8,
    RB_CHANGE_CLUSTER = 1 << 10, /* `cluster` has the details */
};

/** Changes of the cluster block; bits of struct rb_config_changes.cluster. */
enum {
    RB_CLUSTER_ROUTES = 1 << 0, /* rb_config_routes_beyond returns them */
    RB_CLUSTER_LOGIN = 1 << 1,  /* user or password: new routes are checked with them */
    /** New contexts; comes with every reload while there is TLS, since files may have changed. */
    RB_CLUSTER_TLS = 1 << 2,
    RB_CLUSTER_PERMISSIONS = 1 << 3, /* import or export: interest is sent and accepted anew */
    RB_CLUSTER_POOL = 1 << 4,        /* pool_size or accounts: routes are made anew */
    RB_CLUSTER_COMPRESSION = 1 << 5, /* mode or thresholds: routes are made anew */
    RB_CLUSTER_ADVERTISE = 1 << 6,   /* advertise or no_advertise: peers and clients are told */
    RB_CLUSTER_TIMES = 1 << 7,       /* intervals, deadlines, timeouts, retries: at next use */
};

#define RB_CONFIG_CHANGES_MAX 64
#define RB_CONFIG_CHANGE_TEXT_MAX 320

struct rb_config_changes {
    uint32_t what;
    uint32_t cluster;
    uint32_t count;
    char lines[RB_CONFIG_CHANGES_MAX][RB_CONFIG_CHANGE_TEXT_MAX]; /* "Reloaded: debug = true" */
};

/**
 * Compares two sealed configurations. RB_OK: *ret_changes holds a line for each change, in
 * nats-server's words. Secrets are never shown. RB_ERR_UNSUPPORTED: `error` is "config reload not
 * supported for Port: old=4222, new=4223"; *ret_changes is unchanged.
 */
RB_MUST_CHECK enum rb_err rb_config_diff(const struct rb_config *running,
                                         const struct rb_config *wanted,
                                         struct rb_config_changes *ret_changes,
                                         char error[RB_CONFIG_ERROR_MAX]);

struct rb_cluster_route;
/**
 * Returns the number of routes of `config` that `other` does not have, and the routes in the order
 * of the file; called both ways it gives the routes that a reload added and removed. They live as
 * long as `config`.
 */
uint32_t rb_config_routes_beyond(const struct rb_config *config, const struct rb_config *other,
                                 const struct rb_cluster_route *ret_routes[RB_PEERS_MAX]);
