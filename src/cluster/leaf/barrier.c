/* barrier.c - finds out how far a connection to a hub has been read: a PONG follows all that the hub sent before.
 *
 * A hub sends a message to each server of this cluster, so a stream's new leader must tell late copies from new
 * messages (js/leader/handover.c).
 */
#include "cluster/leaf/leaf_inside.h"
#include "proto/encode.h"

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
        rb_list_append(&leaf->leafs->spokes, &leaf->in_spokes);
        share_oldest(leaf->leafs);
    }
}

void rb_leaf_barrier_end(struct rb_leaf *leaf)
{
    if (leaf->end.spoke) {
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

void rb_leaf_barrier_send(struct rb_leaf *leaf)
{
    leaf->owes_barrier = leaf->barrier_pongs > 0;
    if (!leaf->owes_barrier) {
        rb_link_write(&leaf->link, RB_WIRE_PING);
        rb_leaf_barrier_pinged(leaf);
    }
}

void rb_leaf_barrier_pong(struct rb_leaf *leaf)
{
    leaf->open_pings -= leaf->open_pings > 0;
    if (leaf->barrier_pongs > 0 && --leaf->barrier_pongs == 0) {
        leaf->read_ns = leaf->barrier_ns;
        share_oldest(leaf->leafs);
        if (leaf->owes_barrier) {
            rb_leaf_barrier_send(leaf);
        }
    }
}
