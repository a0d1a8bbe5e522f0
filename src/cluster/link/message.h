/* message.h - messages and interest on a route, a gateway or a leaf node connection. */
#pragma once

#include "cluster/link/link.h"
#include "core/deliver/publisher.h"
#include "core/deliver/way.h"

/** What a line says beside the message or subject. */
struct rb_link_line {
    struct rb_slice origin;  /* on a route: the leaf nodes' cluster; empty: none */
    struct rb_slice account; /* empty: the link has only one */
    const struct rb_slice *queues;
    uint32_t queue_count;
};

/**
 * Writes and counts a message of `account`, without its headers unless conn.headers is set. False:
 * it is a misdirected answer (core/deliver/answer.h); or memory was refused, and the link ends.
 */
bool rb_link_send_msg(struct rb_link *link, struct rb_account *account,
                      const struct rb_link_line *line, const struct rb_msg *msg);
/** Weight 0 withdraws the interest. */
void rb_link_send_interest(struct rb_link *link, const struct rb_link_line *line,
                           struct rb_slice subject, struct rb_slice queue, uint32_t weight);

/** Returns the link's fence for a way; NULL: its peer names the groups of new leaders itself. */
static inline const struct rb_lead_fence *rb_link_lead_fence(const struct rb_link *link)
{
    return rb_protocol_has(link->protocol, RB_FEATURE_RINGBUS) ? NULL : &link->lead_fence;
}

/** True for a new leader's queue group on a link whose peer must not learn of it. Then call the next function. */
static inline bool rb_link_hides_lead(const struct rb_link *link, struct rb_slice queue)
{
    return rb_link_lead_fence(link) != NULL && rb_queue_is_lead(queue);
}

/** Takes the place of rb_link_send_interest. `mark` sends and counts the link's PINGs. */
void rb_link_fence_lead(struct rb_link *link, struct rb_watermark *mark,
                        const struct rb_link_line *line, struct rb_slice subject,
                        struct rb_slice queue, uint32_t weight);

static inline void rb_link_count(struct rb_counter *msgs, struct rb_counter *bytes, size_t len)
{
    rb_counter_add(msgs, 1);
    rb_counter_add(bytes, len);
}

/* The counters of the link's kind: the shard's, and the account's. */
struct rb_link_traffic {
    struct rb_traffic *shard, *account;
};

static inline struct rb_link_traffic rb_link_traffic_of(const struct rb_conn *conn,
                                                        struct rb_account *account)
{
    struct rb_core_stats *stats = &conn->core->stats;
    return conn->client.type == RB_TYPE_ROUTE
               ? (struct rb_link_traffic){ &stats->routes, &account->routes }
           : conn->client.type == RB_TYPE_GATEWAY
               ? (struct rb_link_traffic){ &stats->gateways, &account->gateways }
               : (struct rb_link_traffic){ &stats->leafs, &account->leafs };
}

/** Removes a publisher's name for which the peer does not vouch. The caller gives the result to rb_publisher_release(). */
static inline struct rb_buf *rb_link_check_publisher(const struct rb_link *link,
                                                     const struct rb_account *account,
                                                     struct rb_msg *msg)
{
    return account->names_publishers && !rb_marks_vouch(&link->marks, link->protocol)
               ? rb_publisher_remove(account->core, msg)
               : nullptr;
}

/** Counts the message of `op`, and fills *ret_msg for rb_deliver_inbound. */
static inline void rb_link_read_msg(struct rb_link *link, struct rb_account *account,
                                    const struct rb_route_op *op, struct rb_msg *ret_msg)
{
    struct rb_conn *conn = &link->conn;
    struct rb_link_traffic traffic = rb_link_traffic_of(conn, account);
    *ret_msg = (struct rb_msg){
        .subject = op->subject,
        .reply = op->reply,
        .payload = op->payload,
        .header_len = op->header_len,
        .buf = op->buf,
        .origin = { .kind = conn->client.type == RB_TYPE_ROUTE     ? RB_ORIGIN_ROUTE
                            : conn->client.type == RB_TYPE_GATEWAY ? RB_ORIGIN_GATEWAY
                                                                   : RB_ORIGIN_LEAF,
                    .cid = conn->client.cid,
                    .feeder = link->holds.peer_tag,
                    .shard = (uint8_t)conn->core->options.shard_index },
        .published_ns = conn->core->now_ns,
    };
    rb_marks_apply(&link->marks, link->protocol, ret_msg);
    conn->client.in_msgs++;
    conn->client.in_bytes += op->payload.len;
    rb_link_count(&traffic.shard->in_msgs, &traffic.shard->in_bytes, op->payload.len);
    rb_link_count(&traffic.account->in_msgs, &traffic.account->in_bytes, op->payload.len);
    rb_link_count(&account->in_msgs, &account->in_bytes, op->payload.len);
    rb_top_count(&conn->core->top, account->id, op->subject, op->payload.len);
}
