/* rss.c - the Toeplitz hash of remote address, local address, remote port and local port.
 *
 * The hash is linear: it is the exclusive or of a part for each byte. A table has those parts, so a
 * frame of IPv4 costs eight loads instead of a step for each of 96 bits.
 */
#include "transport/dpdk/port/rss.h"

const uint8_t rb_rss_key[RB_RSS_KEY_BYTES] = {
    0x6d, 0x5a, 0x56, 0xda, 0x25, 0x5b, 0x0e, 0xc2, 0x41, 0x67, 0x25, 0x3d, 0x43, 0xa3,
    0x8f, 0xb0, 0xd0, 0xca, 0x2b, 0xcb, 0xae, 0x7b, 0x30, 0xb4, 0x77, 0xcb, 0x2d, 0xa3,
    0x80, 0x30, 0xf2, 0x0c, 0x6a, 0x42, 0xb7, 0x3b, 0xbe, 0xac, 0x01, 0xfa,
};

static uint32_t hash_byte(uint32_t offset, uint8_t value)
{
    uint64_t window = 0; /* 40 bits of the key, from that offset on */
    uint32_t hash = 0;
    for (uint32_t i = 0; i < 5; i++) {
        window = window << 8 | rb_rss_key[offset + i];
    }
    for (uint32_t bit = 0; bit < 8; bit++) {
        hash ^= (value >> bit & 1) != 0 ? (uint32_t)(window >> (bit + 1)) : 0;
    }
    return hash;
}

static uint32_t hash_bytes(const struct rb_rss *rss, uint32_t offset, const uint8_t *bytes,
                           uint32_t len)
{
    uint32_t hash = 0;
    for (uint32_t i = 0; i < len; i++) {
        hash ^= rss->of_byte[offset + i][bytes[i]];
    }
    return hash;
}

void rb_rss_init(struct rb_rss *rss, const struct rb_networks *networks, uint32_t table_size,
                 uint32_t shard_count)
{
    rss->table_size = table_size;
    rss->shard_count = shard_count;
    for (uint32_t i = 0; i < RB_RSS_INPUT_BYTES; i++) {
        for (uint32_t value = 0; value < 256; value++) {
            rss->of_byte[i][value] = hash_byte(i, (uint8_t)value);
        }
    }
    rss->own_ipv4 = hash_bytes(rss, 4, networks->ipv4.address.ip, 4);
    rss->own_ipv6 = hash_bytes(rss, 16, networks->ipv6.address.ip, 16);
}

uint32_t rb_rss_hash(const struct rb_rss *rss, struct dpdk_ends ends)
{
    const uint8_t ports[] = { (uint8_t)(ends.remote_port >> 8), (uint8_t)ends.remote_port,
                              (uint8_t)(ends.local_port >> 8), (uint8_t)ends.local_port };
    const uint32_t len = dpdk_ip_bytes(ends.family);
    return hash_bytes(rss, 0, ends.remote_ip, len) ^
           (ends.family == 4 ? rss->own_ipv4 : rss->own_ipv6) ^
           hash_bytes(rss, 2 * len, ports, sizeof(ports));
}
