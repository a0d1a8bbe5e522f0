/* advertise.h - the addresses at which clients reach this server, in the form that other servers
 * use. */
#pragma once

#include "core/core.h"
#include "ringbus/mem.h"
#include "ringbus/network.h"

/** Splits "host", "host:port" or "[ipv6]:port" and returns the host; port 0: there is none. */
struct rb_slice rb_advertise_split(struct rb_arena *arena, const char *text, uint32_t *ret_port);
/**
 * Lists `advertise` if given, else `host`. An unspecified host stands for `only` (the addresses of a
 * DPDK port), or with NULL for every global address of this machine. Texts lie in `arena`. Without
 * memory there are fewer; if the interfaces cannot be listed none, and the log says so.
 */
void rb_advertise_hosts(struct rb_arena *arena, struct rb_log *log, const char *advertise,
                        const char *host, const struct rb_networks *only,
                        struct rb_advertised *ret_advertised);

/** For a getifaddrs() that failed, with strerror(). */
#define RB_NO_INTERFACES_TEXT                                                                      \
    "cannot list the network interfaces: %s. Allow AF_NETLINK (RestrictAddressFamilies of "        \
    "systemd), or listen on one address"
