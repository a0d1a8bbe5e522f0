/* replies.c - reply subjects that say where the requestor is (core/account/replies.h).
 *
 * A reply subject is mapped if a subscription that is younger than two seconds may match it. Each
 * new subscription leaves its time in a hash table, under its tokens before the first wildcard; a
 * reply subject looks each of its prefixes up. A collision maps a reply without need, which costs
 * only time.
 */
#include "cluster/gateway/gateway_inside.h"

#include "base/duration.h"

#define RECENT_NS (2 * RB_SECOND_NS)
#define TICK_SHIFT 24 /* the table's times count 17 ms */
#define CLUSTER_AT 5  /* behind "_GR_." */
#define SERVER_AT (CLUSTER_AT + RB_GATEWAY_HASH_LEN + 1)

void rb_gateways_init_replies(struct rb_gateways *gateways)
{
    char cluster[RB_NODE_HASH_LEN + 1], server[RB_NODE_HASH_LEN + 1];
    rb_node_hash(rb_slice_text(rb_gateways_options(gateways)->name), cluster);
    rb_node_hash(gateways->core->options.info.server_id, server);
    (void)snprintf((char *)gateways->reply, sizeof(gateways->reply), "_GR_.%.*s.%.*s.",
                   RB_GATEWAY_HASH_LEN, cluster, RB_GATEWAY_HASH_LEN, server);
}

/* Requests */

static _Atomic uint32_t *time_of(struct rb_gateways *gateways, const struct rb_account *account,
                                 struct rb_slice subject, size_t len)
{
    uint64_t hash = rb_slice_hash(rb_slice_of(subject.ptr, len)) + account->id;
    return &rb_gateway_table_shared(gateways->table)->recent[hash % RB_GATEWAY_RECENT_SLOTS];
}

void rb_gateways_note_recent(void *ctx, const struct rb_account *account, struct rb_slice subject)
{
    struct rb_gateways *gateways = ctx;
    size_t len = 0;
    while (len < subject.len && !((len == 0 || subject.ptr[len - 1] == '.') &&
                                  (subject.ptr[len] == '*' || subject.ptr[len] == '>'))) {
        len++;
    }
    atomic_store(time_of(gateways, account, subject, len),
                 (uint32_t)((gateways->core->now_ns + RECENT_NS) >> TICK_SHIFT));
}

static bool is_recent(struct rb_gateways *gateways, const struct rb_account *account,
                      struct rb_slice reply)
{
    /* The turn of another shard may have begun later. */
    uint32_t now = (uint32_t)(gateways->core->now_ns >> TICK_SHIFT);
    for (size_t len = 0; len <= reply.len; len++) {
        if ((len == 0 || len == reply.len || reply.ptr[len - 1] == '.') &&
            *time_of(gateways, account, reply, len) - now <= 2 * (RECENT_NS >> TICK_SHIFT)) {
            return true;
        }
    }
    return false;
}

struct rb_slice rb_gateways_map_reply(struct rb_gateways *gateways,
                                      const struct rb_account *account, struct rb_slice reply)
{
    if (reply.len > RB_GATEWAY_REPLY_MAX || rb_reply_is_mapped(reply) ||
        !is_recent(gateways, account, reply)) {
        return reply;
    }
    memcpy(gateways->reply + RB_REPLY_PREFIX_LEN, reply.ptr, reply.len);
    return rb_slice_of(gateways->reply, RB_REPLY_PREFIX_LEN + reply.len);
}

/* Answers */

static bool names(struct rb_slice mapped, size_t at, const void *hash)
{
    return memcmp(mapped.ptr + at, hash, RB_GATEWAY_HASH_LEN) == 0;
}

uint64_t rb_gateways_named_by(const struct rb_gateways *gateways, struct rb_slice mapped)
{
    uint64_t rest = gateways->core->gateways.live;
    while (rest != 0 && !names(mapped, CLUSTER_AT, gateways->slots[__builtin_ctzll(rest)].hash)) {
        rest &= rest - 1;
    }
    return rest & -rest;
}

/* Returns the peer that a mapped subject names, as a set. */
static uint64_t peer_named_by(const struct rb_gateways *gateways, struct rb_slice mapped)
{
    uint64_t rest = gateways->core->cluster.live;
    while (rest != 0 && !names(mapped, SERVER_AT, gateways->peers[__builtin_ctzll(rest)].id_hash)) {
        rest &= rest - 1;
    }
    return rest & -rest;
}

void rb_gateways_take_reply(void *ctx, struct rb_account *account, const struct rb_msg *msg,
                            struct rb_slice origin)
{
    const struct rb_gateways *gateways = ctx;
    const struct rb_core_cluster *cluster = &gateways->core->cluster;
    if (!names(msg->subject, CLUSTER_AT, gateways->reply + CLUSTER_AT)) {
        return;
    }
    struct rb_msg answer = *msg;
    struct rb_slice mapped_reply =
        msg->reply.len == 0 ? RB_S("") : rb_replies_find(account, msg->reply);
    uint64_t peer = rb_msg_is_routed(msg) ? 0 : peer_named_by(gateways, msg->subject);
    answer.reply = mapped_reply.len > 0 ? mapped_reply : msg->reply;
    if (peer != 0 && cluster->msg(cluster->ctx, peer, account, &answer, origin, NULL, 0)) {
        return;
    }
    answer.subject = rb_reply_plain(msg->subject);
    answer.reply = msg->reply;
    /* No subscriber has had the answer, so it goes everywhere. Only this cluster awaits "_R_.". */
    struct rb_way way = { .from = rb_slice_starts(answer.subject, RB_S("_R_.")) ? RB_FROM_GATEWAY
                                                                                : RB_FROM_LEAF,
                          .all_groups = true,
                          .origin = origin,
                          .mapped_reply = mapped_reply };
    if (!rb_reply_is_mapped(answer.subject)) {
        (void)rb_deliver_on_way(account, &answer, &way);
    }
}
