/* sub.h - a subscription of a connection or of the server itself, and the queue names that the
 * server keeps for its own use. */
#pragma once

#include "base/list.h"
#include "core/msg.h"
#include "core/sublist/sublist.h"

struct rb_account;
struct rb_internal_sub;
struct rb_leaf_end;

#define RB_SUB_SID_INLINE 13
enum {
    RB_SUB_SHADOW =
        1, /* a struct rb_shadow: stands in the exporting account for an importer's subscription */
    RB_SUB_INTERNAL = 2,  /* a struct rb_internal_sub: no connection, a function of the server */
    RB_SUB_FILTER = 4,    /* a deny overlaps: ask the permissions for each message */
    RB_SUB_SHADOWED = 8,  /* has shadows (subscribe.c) */
    RB_SUB_DONE = 16,     /* reached its maximum; removed at the end of the delivery under way */
    RB_SUB_MARK = 32,     /* as conn->mark, when the permissions were asked since the last reload */
    RB_SUB_LEAF = 64,     /* of a leaf node connection: it has no sid (leaf_interest.h) */
    RB_SUB_SELECTS = 128, /* ask the connection's kind about each message; in a move, cut.h */
};
/** One subscription. */
struct rb_sub {
    union {
        struct rb_sub_ref ref;
        struct {
            struct rb_sub_node *node; /* that of its entry, so `ref` gives subject and queue */
            uint32_t weight;
        } leaf;
    };
    struct rb_conn *conn;
    union {
        struct rb_sub *next_done;   /* next subscription that reached its max in this delivery */
        struct rb_sub *next_member; /* of a leaf node's entry */
    };
    uint64_t delivered;
    union {
        uint64_t max;                  /* 0: no limit */
        const struct rb_leaf_end *end; /* of a leaf node: conn->leaf */
    };
    uint16_t sid_len;
    uint8_t flags;
    uint8_t sid[RB_SUB_SID_INLINE]; /* longer ones: allocated bigger */
};

/** Takes a message in place of a connection. True: counts as delivered. */
typedef bool (*rb_internal_take)(struct rb_account *account, void *ctx, const struct rb_msg *msg);
/** The internal subscriptions of an owner that may move to another shard. */
struct rb_sub_set {
    struct rb_list subs; /* struct rb_internal_sub.of_set */
    /** Takes their messages in their place; NULL: they do. `phase`: in which it was matched (cut.h). */
    void (*divert)(void *ctx, const struct rb_internal_sub *internal, const struct rb_msg *msg,
                   uint64_t phase);
    void *ctx;
};
/**
 * A subscription of the server itself. Called after the clients' subscriptions got the message.
 */
struct rb_internal_sub {
    struct rb_sub sub;
    rb_internal_take take;
    void *ctx;
    struct rb_slice queue;   /* group of which it is a member; empty: plain */
    struct rb_list of_owner; /* in a list that its owner may keep; it leaves that when it ends */
    struct rb_sub_set *set;  /* may be NULL */
    struct rb_list of_set;
    bool local; /* taken on the publishing shard only and not told to others: every shard has one */
    bool traces;  /* takes messages that are only traced, too */
    bool imports; /* stands in a struct rb_importer */
    bool lost;    /* rb_account_move_listener has failed */
    bool doubled; /* its owner has moved here, and its former shard still listens for it */
};
/** An internal subscription with `imports`: also receives the messages that the account imports. */
struct rb_importer {
    struct rb_internal_sub internal;
    struct rb_list link; /* of account->importers */
};

/** The server's own groups in a sublist. Their queue names begin with a blank, which no client can write. */
enum rb_queue_kind {
    RB_QUEUE_OTHER, /* a name that a client can write, or none */
    /** Internal subscriptions that are taken on the publishing shard only. */
    RB_QUEUE_LOCAL,
    /** The same, but other servers are told of the interest; the shard that receives their messages takes them. */
    RB_QUEUE_SERVER,
    /**
     * Shadows of plain subscriptions. All members take a message, on every shard, but none that came by
     * a service import.
     */
    RB_QUEUE_IMPORT,
};

/** A blank, and the kind as a digit. */
static inline struct rb_slice rb_queue_name(enum rb_queue_kind kind)
{
    static const char names[] = " 0 1 2 3";
    return rb_slice_of(names + 2 * (size_t)kind, 2);
}

static inline enum rb_queue_kind rb_queue_kind(struct rb_slice queue)
{
    return queue.len == 2 && queue.ptr[0] == ' ' ? (enum rb_queue_kind)(queue.ptr[1] - '0')
                                                 : RB_QUEUE_OTHER;
}

/** The replicas of a stream that answer direct gets; nats-server's name, which clients may not use. */
#define RB_REPLICA_QUEUE RB_S("_sys_")
/**
 * Queue names for a change of a stream's leader (js/handover/handover.c). Their members get no messages.
 * On a route a message names the first for RB_MSG_REFUSED, and the second for RB_MSG_CONTESTED. So the
 * names have no blanks; clients may not use them, and they do not leave the cluster.
 */
#define RB_REFUSING_QUEUE RB_S("_rb_refusing_")
#define RB_LEADING_QUEUE RB_S("_rb_leading_")
#define RB_ONLY_QUEUE RB_S("_rb_only_")     /* has no members; stands last for RB_MSG_QUEUES_ONLY */
#define RB_REFUSING_NS UINT64_C(2000000000) /* so long a member on another shard or server counts */
/**
 * The queue group of one lead has this prefix and a random number; all kinds of link
 * carry it, but only to ringbus (conn/lead_fence.h). With the suffix, the former leader is in the same cluster, and the server at which a message enters
 * that cluster names the group.
 */
#define RB_LEAD_QUEUE_PREFIX "_rb_lead_"
#define RB_LEAD_QUEUE_NEAR "_"
/**
 * The groups of a leader that gives its lead away, and of its heir (js/handover/succession.h). Behind the prefix both have
 * the same id, which sorts by term. They do not leave the cluster, and only the second gets messages.
 */
#define RB_GIVER_QUEUE_PREFIX "_rb_from_"
#define RB_HEIR_QUEUE_PREFIX "_rb_heir_"
#define RB_SUCCESSION_ID_LEN 32
/** With that id: the subject on which a member of RB_REFUSING_QUEUE diverts messages to the heir. */
#define RB_DIVERSION_PREFIX "$JS.API._rb_divert_."

/** True for the server's own groups. To other servers their members are plain interest. */
static inline bool rb_queue_is_internal(struct rb_slice queue)
{
    return queue.len > 0 && queue.ptr[0] == ' ';
}

static inline bool rb_queue_is_succession(struct rb_slice queue)
{
    return queue.len == sizeof(RB_HEIR_QUEUE_PREFIX) - 1 + RB_SUCCESSION_ID_LEN &&
           (rb_slice_starts(queue, RB_S(RB_GIVER_QUEUE_PREFIX)) ||
            rb_slice_starts(queue, RB_S(RB_HEIR_QUEUE_PREFIX)));
}

/** True for the names that stand for a flag of a routed message. */
static inline bool rb_queue_is_flag(struct rb_slice queue)
{
    return rb_slice_equal(queue, RB_REFUSING_QUEUE) || rb_slice_equal(queue, RB_LEADING_QUEUE) ||
           rb_slice_equal(queue, RB_ONLY_QUEUE);
}

static inline bool rb_queue_is_handover(struct rb_slice queue)
{
    return rb_queue_is_flag(queue) || rb_queue_is_succession(queue);
}

static inline bool rb_queue_is_lead(struct rb_slice queue)
{
    return rb_slice_starts(queue, RB_S(RB_LEAD_QUEUE_PREFIX));
}

static inline bool rb_queue_is_near_lead(struct rb_slice queue)
{
    return rb_queue_is_lead(queue) && queue.ptr[queue.len - 1] == RB_LEAD_QUEUE_NEAR[0];
}

static inline bool rb_queue_is_about_leader(struct rb_slice queue)
{
    return rb_queue_is_handover(queue) || rb_queue_is_lead(queue);
}
