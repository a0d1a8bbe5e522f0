/* interface.c - lwIP's network interface on one shard: addresses, neighbours, and frames out.
 *
 * 1. Addresses and gateways come from the configuration alone. Advertisements of routers and
 *    redirects never reach lwIP (stack.c), so we choose the next hop of IPv6, as lwIP does for IPv4.
 * 2. Shard 0 announces the port whenever a link has changed, so that switches learn where it is.
 *    It repeats that, because a switch may forward only some time after its link is up.
 * 3. The IPv6 address serves from the start, while shard 0 probes for a duplicate each second
 *    (RFC 4862, 5.4). It advertises the address only after probes without an answer. After an
 *    answer no shard sends from it, until the answers have ended.
 * 4. Once the address is confirmed, a duplicate is only logged: one frame must not stop a server.
 */
#include <stdlib.h>

#include "lwip/etharp.h"
#include "lwip/ethip6.h"
#include "lwip/inet_chksum.h"
#include "lwip/mld6.h"
#include "lwip/nd6.h"
#include "lwip/prot/icmp6.h"
#include "lwip/prot/nd6.h"
#include "netif/ethernet.h"
#include "ringbus/check.h"
#include "ringbus/log.h"
#include "transport/dpdk/stack.h"

#define ANNOUNCEMENT_COUNT 4 /* one at once, then one each second */
#define PROBES_TO_ADVERTISE 2
#define PROBES_TO_CONFIRM 5 /* a bond needs seconds before it forwards */
#define CLAIM_LOG_NS (60000 * DPDK_MS_NS)

struct interface {
    const struct dpdk_port_view *view;
    struct dpdk_shared *shared;
    struct rb_log *log;
    struct rb_log_limit claims;
    struct dpdk_queue *queue;
    struct netif netif;
    const uint8_t *asker; /* see rb_dpdk_interface_answer */
    bool announces;
    bool sent;                               /* since the last flush */
    uint32_t link_epoch, announcement_count; /* the last one seen; those that are left */
    uint32_t probe_count;                    /* in a row without an answer */
    bool probing;                            /* shard 0, until the address is confirmed */
    uint64_t neighbours_ns, multicast_ns;    /* the next rounds of their timers */
    _Alignas(void *) uint8_t neighbours[ARP_TABLE_SIZE * RB_LWIP_ARP_ENTRY_BYTES];
};

static _Thread_local struct interface *interface;
_Thread_local void *rb_lwip_neighbours;

static err_t send_frame(struct netif *netif, struct pbuf *chain)
{
    uint8_t *to = rb_dpdk_queue_begin(interface->queue, chain->tot_len);
    if (to == NULL) {
        return ERR_MEM; /* lwIP's timers and the streams try again */
    }
    for (const struct pbuf *part = chain; part != NULL; part = part->next) {
        memcpy(to, part->payload, part->len);
        to += part->len;
        if (part->tot_len == part->len) {
            break; /* what follows is another packet */
        }
    }
    rb_dpdk_queue_commit(interface->queue);
    interface->sent = true;
    return ERR_OK;
}

void rb_dpdk_interface_answer(const uint8_t *mac)
{
    interface->asker = mac;
}

/* The hardware address for `ip`, if it needs no request. Nobody would answer one for our own. */
static const struct eth_addr *known_mac(uint8_t family, const void *ip)
{
    const struct rb_network *network = rb_networks_of(&interface->view->networks, family);
    if (memcmp(ip, network->address.ip, dpdk_ip_bytes(family)) == 0) {
        return (const struct eth_addr *)interface->netif.hwaddr;
    }
    const bool asked = interface->asker != NULL && rb_network_has(network, ip);
    return asked ? (const struct eth_addr *)interface->asker : NULL;
}

static err_t send_ipv4(struct netif *netif, struct pbuf *packet, const ip4_addr_t *to)
{
    const struct eth_addr *own = (const struct eth_addr *)netif->hwaddr, *mac = known_mac(4, to);
    return mac != NULL ? ethernet_output(netif, packet, own, mac, ETHTYPE_IP)
                       : etharp_output(netif, packet, to);
}

/* Invariant 1. */
static err_t send_ipv6(struct netif *netif, struct pbuf *packet, const ip6_addr_t *to)
{
    const struct rb_network *network = &interface->view->networks.ipv6;
    const struct eth_addr *own = (const struct eth_addr *)netif->hwaddr, *mac = known_mac(6, to);
    const struct ip6_hdr *const header = packet->payload;
    if (atomic_load(&interface->shared->duplicate) &&
        memcmp(&header->src, network->address.ip, sizeof(header->src)) == 0) {
        return ERR_OK; /* invariant 3; TCP takes it for lost */
    }
    if (mac != NULL) {
        return ethernet_output(netif, packet, own, mac, ETHTYPE_IPV6);
    }
    if (ip6_addr_ismulticast(to) || ip6_addr_islinklocal(to) ||
        rb_network_has(network, (const uint8_t *)to->addr)) {
        return ethip6_output(netif, packet, to);
    }
    const ip_addr_t gateway = dpdk_ip(6, network->gateway.ip);
    return network->gateway.family == 0 ? ERR_RTE
                                        : ethip6_output(netif, packet, ip_2_ip6(&gateway));
}

bool rb_dpdk_interface_has_room(void)
{
    return rb_dpdk_queue_has_room(interface->queue);
}

bool rb_dpdk_interface_flush(void)
{
    const bool sent = interface->sent;
    (void)rb_dpdk_queue_flush(interface->queue);
    interface->sent = false;
    return sent;
}

/* A solicitation for our IPv6 address from none, or an advertisement of it to all nodes (RFC 4861,
 * 7.2.6). Both have the same layout; lwIP exports neither. */
static void send_discovery(enum icmp6_type type)
{
    struct netif *const netif = &interface->netif;
    const ip6_addr_t *const address = netif_ip6_addr(netif, 1);
    const bool advertises = type == ICMP6_TYPE_NA;
    const u16_t len = sizeof(struct na_header) + (advertises ? sizeof(struct lladdr_option) : 0);
    struct pbuf *const packet = pbuf_alloc(PBUF_IP, len, PBUF_RAM);
    if (packet == NULL) {
        return;
    }
    struct na_header *const header = packet->payload;
    ip6_addr_t from = { 0 }, to;
    *header = (struct na_header){ .type = type };
    ip6_addr_copy_to_packed(header->target_address, *address);
    if (advertises) {
        struct lladdr_option *const option = (struct lladdr_option *)(header + 1);
        *option = (struct lladdr_option){ .type = ND6_OPTION_TYPE_TARGET_LLADDR, .length = 1 };
        memcpy(option->addr, netif->hwaddr, sizeof(option->addr));
        header->flags = ND6_FLAG_OVERRIDE;
        from = *address;
        ip6_addr_set_allnodes_linklocal(&to);
    } else {
        ip6_addr_set_solicitednode(&to, address->addr[3]);
    }
    header->chksum = ip6_chksum_pseudo(packet, IP6_NEXTH_ICMP6, len, &from, &to);
    (void)ip6_output_if_src(packet, &from, &to, UINT8_MAX, 0, IP6_NEXTH_ICMP6, netif);
    pbuf_free(packet);
}

/* Invariants 3 and 4. */
static void take_claim(uint64_t now_ns)
{
    const uint64_t claimant = atomic_exchange(&interface->shared->claimant, 0);
    const uint8_t *const mac = (const uint8_t *)&claimant;
    uint64_t skipped_count;
    if (claimant == 0) {
        return;
    }
    if (interface->probing) {
        interface->probe_count = 0;
        atomic_store(&interface->shared->duplicate, true);
    }
    if (rb_log_limit_pass(&interface->claims, now_ns, &skipped_count)) {
        char text[IP6ADDR_STRLEN_MAX];
        rb_log_err(interface->log,
                   "DPDK: duplicate IPv6 address%s: address=%s host=%02x:%02x:%02x:%02x:%02x:%02x",
                   interface->probing ? ", not used until it is free" : "",
                   ip6addr_ntoa_r(netif_ip6_addr(&interface->netif, 1), text, sizeof(text)), mac[0],
                   mac[1], mac[2], mac[3], mac[4], mac[5]);
    }
}

/* Invariant 3. */
static void probe(void)
{
    struct rb_port_stats stats;
    rb_dpdk_queue_count(interface->queue, &stats);
    if (stats.links_up == 0) {
        interface->probe_count = 0;
    } else if (interface->probe_count++ < PROBES_TO_CONFIRM) {
        send_discovery(ICMP6_TYPE_NS);
    } else {
        interface->probing = false;
        if (atomic_exchange(&interface->shared->duplicate, false)) {
            rb_log_inf(interface->log, "DPDK: the IPv6 address is free, and in use now");
            interface->announcement_count = ANNOUNCEMENT_COUNT;
        }
    }
}

/* Invariant 2. */
static void announce(void)
{
    if (interface->probing) {
        probe();
    }
    if (interface->announcement_count > 0) {
        interface->announcement_count--;
        if (interface->view->networks.ipv4.address.family != 0) {
            (void)etharp_gratuitous(&interface->netif);
        }
        mld6_report_groups(&interface->netif);
        if (interface->probe_count > PROBES_TO_ADVERTISE) {
            send_discovery(ICMP6_TYPE_NA);
        }
    }
}

void rb_dpdk_interface_tick(uint64_t now_ns)
{
    const uint32_t link_epoch = atomic_load(&interface->shared->link_epoch);
    if (interface->announces) {
        take_claim(now_ns);
    }
    if (interface->announces && link_epoch != interface->link_epoch) {
        interface->link_epoch = link_epoch;
        interface->announcement_count = ANNOUNCEMENT_COUNT;
        announce();
    }
    if (now_ns >= interface->multicast_ns) {
        interface->multicast_ns = now_ns + MLD6_TMR_INTERVAL * DPDK_MS_NS;
        mld6_tmr();
    }
    if (now_ns >= interface->neighbours_ns) {
        _Static_assert(ARP_TMR_INTERVAL == ND6_TMR_INTERVAL, "one round serves both");
        interface->neighbours_ns = now_ns + ARP_TMR_INTERVAL * DPDK_MS_NS;
        etharp_tmr();
        nd6_tmr();
        announce();
    }
}

static err_t set_up_netif(struct netif *netif)
{
    netif->name[0] = 'd';
    netif->name[1] = 'p';
    netif->hwaddr_len = sizeof(interface->view->mac);
    memcpy(netif->hwaddr, interface->view->mac, sizeof(interface->view->mac));
    netif->mtu = interface->view->mtu;
    netif->flags = NETIF_FLAG_BROADCAST | NETIF_FLAG_ETHARP | NETIF_FLAG_ETHERNET |
                   NETIF_FLAG_LINK_UP | NETIF_FLAG_MLD6;
    netif->output = send_ipv4;
    netif->output_ip6 = send_ipv6;
    netif->linkoutput = send_frame;
    return ERR_OK;
}

static void add_ipv6(struct netif *netif, const struct rb_network *network)
{
    const ip_addr_t address = dpdk_ip(6, network->address.ip);
    netif_create_ip6_linklocal_address(netif, 1);
    netif_ip6_addr_set(netif, 1, ip_2_ip6(&address));
    netif_ip6_addr_set_state(netif, 1, IP6_ADDR_PREFERRED);
}

enum rb_err rb_dpdk_interface_start(struct rb_dpdk_port *port, struct dpdk_queue *queue,
                                    uint32_t shard)
{
    interface = calloc(1, sizeof(*interface));
    if (interface == NULL) {
        return RB_ERR_MEMORY;
    }
    interface->view = rb_dpdk_port_view(port);
    interface->shared = rb_dpdk_port_shared(port);
    interface->log = rb_dpdk_port_log(port);
    interface->claims.interval_ns = CLAIM_LOG_NS;
    interface->queue = queue;
    interface->announces = shard == 0;
    rb_lwip_neighbours = interface->neighbours;
    const struct rb_networks *networks = &interface->view->networks;
    const ip_addr_t address = dpdk_ip(4, networks->ipv4.address.ip);
    const ip_addr_t gateway = dpdk_ip(4, networks->ipv4.gateway.ip);
    const ip4_addr_t mask = { lwip_htonl(
        (uint32_t)~(UINT64_C(0xFFFFFFFF) >> networks->ipv4.prefix)) };
    struct netif *netif = netif_add(&interface->netif, ip_2_ip4(&address), &mask,
                                    ip_2_ip4(&gateway), NULL, set_up_netif, ethernet_input);
    rb_assert(netif != NULL); /* only set_up_netif could refuse */
    netif_set_default(netif);
    netif_set_up(netif); /* and tells its neighbours */
    if (networks->ipv6.address.family != 0) {
        add_ipv6(netif, &networks->ipv6);
        interface->probing = interface->announces;
    }
    return RB_OK;
}

void rb_dpdk_interface_stop(void)
{
    netif_remove(&interface->netif);
    free(interface);
    interface = NULL;
}
