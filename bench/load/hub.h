/* hub.h - the generator as thousands of leaf nodes of one server; `load->count` says how many. */
#pragma once

#include "net.h"

#define RB_HUB_SUBS 20 /* of each leaf node */
/** The subjects of a leaf node, all of one length: its number, and one below RB_HUB_SUBS. */
#define RB_HUB_SUBJECT "bench.leaf.%05u.%02u"
#define RB_HUB_COMMON "all.leafs" /* which each one wants, too */

struct rb_hub {
    struct rb_client *leafs;
    uint32_t count;
    int epoll;
};

/** Connects the leaf nodes, `inflight` at a time, until the server has answered the PING of each. */
void rb_hub_open(const struct rb_load *load, uint32_t inflight);
/** Returns the leaf nodes, with nothing unread and nothing counted. Connects them if need be. */
const struct rb_hub *rb_hub_get(const struct rb_load *load);
void rb_hub_close(void);
/** For net.c: sends CONNECT, the subscriptions and PING. */
void rb_hub_introduce(struct rb_client *leaf, uint32_t index);
/**
 * Reads until each leaf node has got `lines` of interest in "bench.>" since rb_hub_get(), and the
 * server is silent. Returns when the last one came.
 */
uint64_t rb_hub_await_interest(const struct rb_load *load, uint32_t lines);
/** Reads /leafz with all subscriptions. */
void rb_hub_read_leafz(const struct rb_load *load);
