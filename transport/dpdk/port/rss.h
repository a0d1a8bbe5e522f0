/* rss.h - which shard owns a connection: the hash that cards compute to choose a receive queue. */
#pragma once

#include "ringbus/network.h"
#include "transport/dpdk/packet.h"

#define RB_RSS_KEY_BYTES 52   /* the longest that cards take; IPv6 uses the first 40 */
#define RB_RSS_INPUT_BYTES 36 /* two addresses of IPv6, and two ports */

/** Source: Microsoft, "Verifying the RSS Hash Calculation". Most cards have it by default. */
extern const uint8_t rb_rss_key[RB_RSS_KEY_BYTES];

struct rb_rss {
    uint32_t table_size, shard_count;
    uint32_t own_ipv4, own_ipv6; /* the part of the local address in each hash */
    uint32_t of_byte[RB_RSS_INPUT_BYTES][256];
};

/** `table_size`: entries of the card's table of queues; entry i is that of shard i % shard_count. */
void rb_rss_init(struct rb_rss *rss, const struct rb_networks *networks, uint32_t table_size,
                 uint32_t shard_count);
uint32_t rb_rss_hash(const struct rb_rss *rss, struct dpdk_ends ends);

static inline uint32_t rb_rss_owner(const struct rb_rss *rss, struct dpdk_ends ends)
{
    return rss->shard_count == 1 ? 0 : rb_rss_hash(rss, ends) % rss->table_size % rss->shard_count;
}
