/* rss.h - which shard owns a connection: the hash that cards compute to choose a receive queue. */
#pragma once

#include <stdint.h>

#define RB_RSS_KEY_BYTES 52 /* the longest that cards take; IPv4 uses the first 16 */

/** Source: Microsoft, "Verifying the RSS Hash Calculation". Most cards have it by default. */
extern const uint8_t rb_rss_key[RB_RSS_KEY_BYTES];

/** The two ends of a connection as a received frame has them, in network order. */
struct rb_rss_ends {
    uint32_t remote_ip;
    uint16_t remote_port, local_port;
};

struct rb_rss {
    uint32_t table_size, shard_count;
    uint32_t own; /* the part of the local address in each hash */
    uint32_t of_byte[sizeof(struct rb_rss_ends)][256];
};

/** `table_size`: entries of the card's table of queues; entry i is that of shard i % shard_count. */
void rb_rss_init(struct rb_rss *rss, const uint8_t local_ip[4], uint32_t table_size,
                 uint32_t shard_count);
uint32_t rb_rss_hash(const struct rb_rss *rss, struct rb_rss_ends ends);

static inline uint32_t rb_rss_owner(const struct rb_rss *rss, struct rb_rss_ends ends)
{
    return rss->shard_count == 1 ? 0 : rb_rss_hash(rss, ends) % rss->table_size % rss->shard_count;
}
