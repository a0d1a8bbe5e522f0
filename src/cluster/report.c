/* report.c - see report.h. */
#include "cluster/report.h"

#include "cluster/route/route_inside.h"

void rb_route_note(const struct rb_route *route)
{
    const struct rb_conn *conn = &route->conn;
    if (route->joined && !route->leaves) {
        struct rb_route_figures figures = { .cid = conn->cid,
                                            .in_msgs = conn->in_msgs,
                                            .in_bytes = conn->in_bytes,
                                            .out_msgs = conn->out_msgs,
                                            .out_bytes = conn->out_bytes,
                                            .pending_bytes = rb_conn_pending(conn),
                                            .traces = route->traces };
        rb_members_note(route->cluster->members, route->ref.peer, route->slot, &figures);
    }
}

bool rb_cluster_next_route(const struct rb_cluster *cluster, uint64_t after,
                           struct rb_route_report *ret_report)
{
    const struct rb_route *next = NULL;
    for (const struct rb_list *link = cluster->routes.next; link != &cluster->routes;
         link = link->next) {
        const struct rb_route *route = RB_CONTAINER(link, const struct rb_route, conn.link_all);
        if (route->joined && !route->leaves && route->conn.cid > after &&
            (next == NULL || route->conn.cid < next->conn.cid)) {
            next = route;
        }
    }
    if (next == NULL) {
        return false;
    }
    *ret_report = (struct rb_route_report){
        .conn = &next->conn,
        .peer_id = rb_slice_text(next->peer_id),
        .peer_name = rb_slice_text(next->peer_name),
        .account = next->account == NULL ? RB_S("") : next->account->name,
        .compression = rb_route_compressed(next),
        .slot = next->slot,
        .dialled = next->dialer != NULL,
        .configured =
            next->dialer != NULL && rb_members_is_explicit(cluster->members, next->ref.peer),
    };
    return true;
}

uint64_t rb_cluster_route_of(const struct rb_cluster *cluster, uint32_t peer,
                             const struct rb_account *account)
{
    const struct rb_route *route = cluster->ways[peer][rb_cluster_way(cluster, peer, account)];
    return route == NULL ? 0 : route->conn.cid;
}
