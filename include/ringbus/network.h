/* network.h - an interface that the server drives itself: its bond, its addresses and their reach. */
#pragma once

#include "ringbus/transport.h"

#define RB_BOND_CARDS_MAX 8

enum rb_bond_mode { RB_BOND_NONE, RB_BOND_ACTIVE_BACKUP, RB_BOND_LACP };

/** Of one family. Family 0 in `address` or `gateway`: there is none. */
struct rb_network {
    struct rb_addr address, gateway; /* without port numbers */
    uint8_t prefix;                  /* bits of the network */
};

struct rb_networks {
    struct rb_network ipv4, ipv6;
};

/** A shard's counters of the interface. */
struct rb_port_stats {
    uint64_t frames_in, frames_out;
    uint64_t frames_handed;  /* of frames_in: to the shard that owns their connection */
    uint64_t frames_dropped; /* by the port, for want of memory, for a wrong checksum */
    uint64_t bytes_in, bytes_out;
    uint64_t polls, polls_empty; /* empty: without an event */
    uint64_t conns;
    /** In use now: frames (also those in the port's rings), lwIP's packets, and pieces of send
     *  buffers. Without connections the last two are 0. */
    uint64_t mbufs_used, pbufs_used, segments_used;
    uint64_t retransmits, syn_cookies;
    uint64_t links_up;
    uint64_t link_losses, resets;
};

static inline const struct rb_network *rb_networks_of(const struct rb_networks *networks,
                                                      uint8_t family)
{
    return family == 4 ? &networks->ipv4 : &networks->ipv6;
}

/** The address to show where one is shown. */
static inline const struct rb_addr *rb_networks_first(const struct rb_networks *networks)
{
    return networks->ipv4.address.family != 0 ? &networks->ipv4.address : &networks->ipv6.address;
}

static inline bool rb_networks_own(const struct rb_networks *networks, const struct rb_addr *addr)
{
    const struct rb_addr *own = &rb_networks_of(networks, addr->family)->address;
    return own->family != 0 && own->family == addr->family &&
           memcmp(own->ip, addr->ip, own->family == 4 ? 4 : 16) == 0;
}

/** Whether `ip`, of the network's family, is a neighbour's. */
static inline bool rb_network_has(const struct rb_network *network, const uint8_t *ip)
{
    const uint8_t *own = network->address.ip;
    const size_t bytes = network->prefix / 8U, bits = network->prefix % 8U;
    return memcmp(own, ip, bytes) == 0 &&
           (bits == 0 || (own[bytes] ^ ip[bytes]) >> (8 - bits) == 0);
}

static inline bool rb_network_reaches(const struct rb_network *network, const uint8_t *ip)
{
    return network->gateway.family != 0 || rb_network_has(network, ip);
}
