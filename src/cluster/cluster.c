/* cluster.c - see cluster.h. A link to the cluster's port becomes a route or a replication link
 * when its CONNECT is accepted. */
#include "cluster/cluster.h"

#include "cluster/link/dialer.h"
#include "cluster/replication/frame.h"
#include "proto/node_hash.h"

/* The `ctx` of the core's hooks is the routes. */
static struct rb_cluster *cluster_of(void *ctx)
{
    return RB_CONTAINER(ctx, struct rb_cluster, routes);
}

static void accept_link(void *ctx, const struct rb_event *event)
{
    struct rb_routes *routes = ctx;
    if (routes->stopping) {
        (void)rb_transport_close(routes->core->transport, event->conn);
    } else {
        (void)rb_link_acquire(&routes->port, event->conn, &event->peer, NULL);
    }
}

static void admit_link(struct rb_link *link)
{
    struct rb_cluster *cluster = RB_CONTAINER(link->port, struct rb_cluster, routes.port);
    if (!rb_routes_check_cluster(&cluster->routes, link, rb_slice_text(link->peer_cluster))) {
        return;
    }
    if (link->hello.version != 0) {
        rb_replicator_admit(&cluster->replicator, link);
    } else {
        rb_link_admit(link, &rb_route_kind);
        (void)rb_route_init(&cluster->routes, link);
    }
}

static void replicate(void *ctx, const struct rb_replication_user *user,
                      struct rb_replication *ret_replication)
{
    struct rb_cluster *cluster = cluster_of(ctx);
    cluster->routes.replicates = user != NULL;
    rb_replicator_use(&cluster->replicator, user, ret_replication);
}

static void mail_frame(void *ctx, struct rb_slice mark, struct rb_slice body)
{
    rb_replicator_mail(&cluster_of(ctx)->replicator, mark, body);
}

enum rb_err rb_cluster_create(struct rb_core *core, struct rb_members *members,
                              struct rb_cluster **ret_cluster)
{
    struct rb_cluster *cluster = rb_alloc(core->budget, sizeof(*cluster));
    if (cluster == NULL) {
        return RB_ERR_MEMORY;
    }
    struct rb_link_port *port = &cluster->routes.port;
    size_t route_bytes = rb_route_kind.bytes, replication_bytes = rb_replication_inbound.bytes;
    rb_routes_init(&cluster->routes, core, members);
    rb_replicator_init(&cluster->replicator, port, members);
    cluster->routes.frame_version = RB_FRAME_VERSION;
    port->admit = admit_link;
    port->accept_bytes = route_bytes > replication_bytes ? route_bytes : replication_bytes;
    core->on_timer[RB_TIMER_CLUSTER] = rb_dialer_timer;
    core->on_timer[RB_TIMER_TUNNEL] = rb_tunnel_timer;
    core->cluster.accept = accept_link;
    core->cluster.replicate = replicate;
    core->cluster.frame = mail_frame;
    rb_node_hash(core->options.info.server_name, core->cluster.node_hash);
    *ret_cluster = cluster;
    return RB_OK;
}

void rb_cluster_destroy(struct rb_cluster *cluster)
{
    if (cluster != NULL) {
        struct rb_core *core = cluster->routes.core;
        rb_assert(cluster->routes.port.use_count == 0);
        rb_routes_deinit(&cluster->routes);
        rb_free(core->budget, cluster, sizeof(*cluster));
        core->cluster = (struct rb_core_cluster){ 0 };
    }
}

bool rb_cluster_due(const struct rb_cluster *cluster)
{
    const struct rb_routes *routes = &cluster->routes;
    return !rb_list_empty(&routes->lost) || rb_members_changes(routes->members) != routes->seen;
}

void rb_cluster_turn(struct rb_cluster *cluster)
{
    if (rb_routes_update(&cluster->routes)) {
        rb_replicator_update(&cluster->replicator);
        rb_routes_reconnect(&cluster->routes);
    }
}

void rb_cluster_changed(struct rb_cluster *cluster)
{
    rb_link_revalidate_all(&cluster->routes.port.anonymous);
    rb_replicator_changed(&cluster->replicator);
    rb_routes_changed(&cluster->routes);
}

void rb_cluster_stop(struct rb_cluster *cluster)
{
    if (!cluster->routes.stopping) {
        replicate(&cluster->routes, NULL, NULL);
        rb_link_stop_all(&cluster->replicator.links);
        rb_routes_stop(&cluster->routes);
        rb_link_stop_all(&cluster->routes.port.anonymous);
    }
}

bool rb_cluster_stopped(const struct rb_cluster *cluster)
{
    return cluster->routes.stopping && cluster->routes.port.use_count == 0;
}
