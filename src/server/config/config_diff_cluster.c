/* config_diff_cluster.c - compares the cluster blocks of two configurations.
 *
 * A block without a port counts as none: its other options have no effect.
 */
#include <string.h>
#include <strings.h>

#include "cluster/members/options.h"
#include "server/config/config_cluster.h"
#include "server/config/config_diff.h"
#include "server/config/config_diff_inside.h"

struct rb_diff_cluster rb_diff_cluster_fixed(const struct rb_config *config)
{
    const struct rb_cluster_options *options = config->lists->cluster;
    struct rb_diff_cluster fixed = { .name = "", .host = "" };
    if (options != NULL) {
        fixed.name = options->name == NULL ? "" : options->name;
        fixed.host = options->set ? options->host : "";
        fixed.port = options->port;
    }
    return fixed;
}

static bool same_route(const struct rb_cluster_route *a, const struct rb_cluster_route *b)
{
    return a->port == b->port && strcasecmp(a->host, b->host) == 0 &&
           same_string(a->user, b->user) && same_string(a->pass, b->pass);
}

uint32_t rb_config_routes_beyond(const struct rb_config *config, const struct rb_config *other,
                                 const struct rb_cluster_route *ret_routes[RB_PEERS_MAX])
{
    const struct rb_cluster_options *options = config->lists->cluster;
    uint32_t count = 0;
    for (uint32_t i = 0; rb_config_has_cluster(config) && i < options->route_count; i++) {
        bool found = false;
        const struct rb_cluster_options *others = other->lists->cluster;
        for (uint32_t k = 0; rb_config_has_cluster(other) && k < others->route_count && !found;
             k++) {
            found = same_route(&options->routes[i], &others->routes[k]);
        }
        if (!found) {
            ret_routes[count++] = &options->routes[i];
        }
    }
    return count;
}

static bool same_subjects(const struct rb_cluster_subjects *a, const struct rb_cluster_subjects *b)
{
    return same_slices(a->allow, a->allow_count, b->allow, b->allow_count) &&
           same_slices(a->deny, a->deny_count, b->deny, b->deny_count);
}

static bool same_times(const struct rb_cluster_options *a, const struct rb_cluster_options *b)
{
    return a->auth_timeout_ns == b->auth_timeout_ns && a->tls_timeout_ns == b->tls_timeout_ns &&
           a->connect_retries == b->connect_retries && a->connect_backoff == b->connect_backoff &&
           a->ping_interval_ns == b->ping_interval_ns && a->ping_max == b->ping_max &&
           a->write_deadline_ns == b->write_deadline_ns &&
           a->close_on_write_timeout == b->close_on_write_timeout;
}

uint32_t rb_diff_cluster(const struct rb_config *a, const struct rb_config *b)
{
    const struct rb_cluster_options *x = a->lists->cluster, *y = b->lists->cluster;
    const struct rb_cluster_route *routes[RB_PEERS_MAX];
    if (!rb_config_has_cluster(a) || !rb_config_has_cluster(b)) {
        return 0;
    }
    const struct {
        uint32_t what;
        bool same;
    } parts[] = {
        { RB_CLUSTER_ROUTES, rb_config_routes_beyond(a, b, routes) == 0 &&
                                 rb_config_routes_beyond(b, a, routes) == 0 },
        { RB_CLUSTER_LOGIN, same_string(x->user, y->user) && same_string(x->pass, y->pass) },
        { RB_CLUSTER_TLS, rb_diff_same_tls(&a->lists->cluster_tls, &b->lists->cluster_tls) },
        { RB_CLUSTER_PERMISSIONS,
          same_subjects(&x->import, &y->import) && same_subjects(&x->export, &y->export) },
        { RB_CLUSTER_POOL,
          x->pool_size == y->pool_size &&
              same_strings(x->accounts, x->account_count, y->accounts, y->account_count) },
        { RB_CLUSTER_COMPRESSION,
          x->compression == y->compression && memcmp(x->rtt_thresholds_ns, y->rtt_thresholds_ns,
                                                     sizeof(x->rtt_thresholds_ns)) == 0 },
        { RB_CLUSTER_ADVERTISE,
          same_string(x->advertise, y->advertise) && x->no_advertise == y->no_advertise },
        { RB_CLUSTER_TIMES, same_times(x, y) },
    };
    uint32_t changed = 0;
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        changed |= parts[i].same ? 0 : parts[i].what;
    }
    return changed;
}
