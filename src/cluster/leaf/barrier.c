/* barrier.c - lets a stream's new leader tell a hub's late copies from new messages (js/leader/handover.c).
 *
 * 1. A PONG follows all that the hub sent before, so it says how far the connection has been read.
 * 2. A message to the source of a mapping does not name the leader's queue group. It counts as new behind a PONG.
 * 3. But a copy may be late within a hub's cluster. So the leader ignores such a message if it would acknowledge it and
 *    could not find it a duplicate, and the connection announces the group on that source. Doing so earlier would hide
 *    other queue groups at a nats-server that has the same mapping.
 */
#include "cluster/leaf/leaf_inside.h"
#include "proto/encode.h"
#include "proto/header.h"
#include "proto/subject.h"

/* Invariant 3. */
struct source {
    struct rb_list link;            /* in leaf->sources */
    struct rb_slice subject, queue; /* allocated */
};

static void free_source(struct rb_budget *budget, struct source *source)
{
    rb_list_remove(&source->link);
    rb_slice_free(budget, &source->subject);
    rb_slice_free(budget, &source->queue);
    rb_free(budget, source, sizeof(*source));
}

static void send_source(struct rb_leaf *leaf, const struct source *source, uint32_t weight)
{
    rb_link_send_interest(&leaf->link, &(struct rb_link_line){ 0 }, source->subject, source->queue,
                          weight);
}

/* Without memory, the next message asks again. */
static void ask_to_name(struct rb_conn *from, struct rb_slice unmapped, struct rb_slice queue)
{
    struct rb_leaf *const leaf = rb_leaf_of(from);
    struct rb_budget *const budget = from->core->budget;
    RB_LIST_EACH (const struct source, source, &leaf->sources, link) {
        if (rb_slice_equal(source->queue, queue) && rb_subject_match(source->subject, unmapped)) {
            return;
        }
    }
    const struct rb_policy_account *const policy = from->account->policy;
    struct rb_slice subject = unmapped;
    for (uint32_t i = 0; policy != NULL && i < policy->mapping_count; i++) {
        const struct rb_slice wide = policy->mappings[i].source;
        if (rb_subject_match(wide, unmapped) && rb_leaf_may_announce(leaf, wide)) {
            subject = wide;
            break;
        }
    }
    struct source *const source =
        rb_leaf_may_announce(leaf, subject) ? rb_alloc(budget, sizeof(*source)) : NULL;
    if (source == NULL) {
        return;
    }
    rb_list_append(&leaf->sources, &source->link);
    if (rb_slice_set(budget, &source->subject, subject) &&
        rb_slice_set(budget, &source->queue, queue)) {
        send_source(leaf, source, 1);
    } else {
        free_source(budget, source);
    }
}

void rb_leaf_barrier_date(const struct rb_leaf *leaf, const struct rb_msg *msg, struct rb_way *way)
{
    const struct rb_slice headers = rb_slice_of(msg->payload.ptr, msg->header_len);
    way->read_ns = leaf->read_ns;
    if (leaf->end.spoke && leaf->link.peer_cluster[0] != '\0' && msg->reply.len > 0 &&
        (headers.len == 0 || rb_header_get(headers, RB_S("Nats-Msg-Id")).len == 0)) {
        way->ask_to_name = ask_to_name;
    }
}

static void share_oldest(const struct rb_leafs *leafs)
{
    const struct rb_core *const core = leafs->core;
    uint64_t oldest_ns = 0;
    RB_LIST_EACH (const struct rb_leaf, leaf, &leafs->spokes, in_spokes) {
        if (oldest_ns == 0 || leaf->read_ns < oldest_ns) {
            oldest_ns = leaf->read_ns;
        }
    }
    atomic_store(&core->account_table->hubs_read_ns[core->options.shard_index], oldest_ns);
}

void rb_leaf_barrier_begin(struct rb_leaf *leaf)
{
    if (leaf->end.spoke) {
        leaf->read_ns = rb_env_now(leaf->leafs->core->env);
        rb_list_init(&leaf->sources);
        rb_list_append(&leaf->leafs->spokes, &leaf->in_spokes);
        share_oldest(leaf->leafs);
    }
}

void rb_leaf_barrier_end(struct rb_leaf *leaf)
{
    if (leaf->end.spoke) {
        RB_LIST_EACH_SAFE (struct source, source, &leaf->sources, link) {
            free_source(leaf->leafs->core->budget, source);
        }
        rb_list_remove(&leaf->in_spokes);
        share_oldest(leaf->leafs);
    }
}

void rb_leaf_barrier_pinged(struct rb_leaf *leaf)
{
    leaf->open_pings++;
    if (leaf->end.spoke && leaf->barrier_pongs == 0) {
        leaf->barrier_pongs = leaf->open_pings;
        leaf->barrier_ns = rb_env_now(leaf->leafs->core->env);
    }
}

/* Lets `read_ns` reach the present time, in at most two round trips. */
static void send_barrier(struct rb_leaf *leaf)
{
    leaf->owes_barrier = leaf->barrier_pongs > 0;
    if (!leaf->owes_barrier) {
        rb_link_write(&leaf->link, RB_WIRE_PING);
        rb_leaf_barrier_pinged(leaf);
    }
}

void rb_leaf_barrier_announced(struct rb_leaf *leaf, struct rb_slice queue, uint32_t weight)
{
    if (weight > 0) {
        send_barrier(leaf);
        return;
    }
    RB_LIST_EACH_SAFE (struct source, source, &leaf->sources, link) {
        if (rb_slice_equal(source->queue, queue)) {
            send_source(leaf, source, 0);
            free_source(leaf->leafs->core->budget, source);
        }
    }
}

void rb_leaf_barrier_pong(struct rb_leaf *leaf)
{
    leaf->open_pings -= leaf->open_pings > 0;
    if (leaf->barrier_pongs > 0 && --leaf->barrier_pongs == 0) {
        leaf->read_ns = leaf->barrier_ns;
        share_oldest(leaf->leafs);
        if (leaf->owes_barrier) {
            send_barrier(leaf);
        }
    }
}
