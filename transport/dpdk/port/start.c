/* start.c - configures and starts the port by its plan (fit.h).
 *
 * 1. The card's table sends a hash to the queue of the shard that owns it (rss.h). Some drivers
 *    know the size of that table only once they run.
 * 2. A port that cannot filter as we ask it to takes every frame; receive.c filters anyway. So does
 *    a bond with LACP: its driver would drop broadcasts, and leave each card its own address.
 */
#include <stdio.h>
#include <string.h>

#include "transport/dpdk/port/port.h"

#define TABLE_DEFAULT 512 /* for a port without a table of queues */
#define TABLE_MAX 2048

/* Invariant 2. */
static void set_filters(const struct rb_dpdk_port *port)
{
    const bool filters_vlan =
        (port->plan.conf.rxmode.offloads & RTE_ETH_RX_OFFLOAD_VLAN_FILTER) != 0;
    const bool has_ipv6 = port->view.networks.ipv6.address.family != 0; /* it needs multicast */
    if ((filters_vlan && rte_eth_dev_vlan_filter(port->number, port->vlan, 1) != 0) ||
        port->speaks_lacp || (has_ipv6 && rte_eth_allmulticast_enable(port->number) != 0)) {
        (void)rte_eth_promiscuous_enable(port->number);
    }
}

static int start(const struct rb_dpdk_port *port, const char **ret_step)
{
    const struct dpdk_plan *plan = &port->plan;
    const unsigned node = (unsigned)port->cards[0].node;
    *ret_step = "its configuration";
    int error =
        rte_eth_dev_configure(port->number, plan->queue_count, plan->queue_count, &plan->conf);
    for (uint16_t i = 0; i < plan->queue_count && error == 0; i++) {
        *ret_step = "its rings";
        error =
            rte_eth_rx_queue_setup(port->number, i, plan->rx_descriptors, node, NULL, port->pool);
        error = error != 0
                    ? error
                    : rte_eth_tx_queue_setup(port->number, i, plan->tx_descriptors, node, NULL);
    }
    if (error == 0) {
        *ret_step = "to start";
        error = rte_eth_dev_start(port->number);
    }
    if (error == 0) {
        set_filters(port);
    }
    rte_mempool_cache_flush(NULL, port->pool); /* this thread needs no frames */
    return error;
}

/* 0: the port has no table that we can use. */
static uint32_t table_size_of(const struct rb_dpdk_port *port)
{
    struct rte_eth_dev_info info;
    const bool usable = port->plan.conf.rxmode.mq_mode == RTE_ETH_MQ_RX_RSS &&
                        rte_eth_dev_info_get(port->number, &info) == 0 &&
                        info.reta_size >= port->view.rss.shard_count && info.reta_size <= TABLE_MAX;
    return usable ? info.reta_size : 0;
}

/* Invariant 1. False: the card keeps its own table, and more frames go from shard to shard. */
static bool set_table(const struct rb_dpdk_port *port)
{
    struct rte_eth_rss_reta_entry64 table[TABLE_MAX / RTE_ETH_RETA_GROUP_SIZE] = { 0 };
    const struct rb_rss *rss = &port->view.rss;
    for (uint32_t i = 0; i < rss->table_size; i++) {
        struct rte_eth_rss_reta_entry64 *group = &table[i / RTE_ETH_RETA_GROUP_SIZE];
        group->mask |= UINT64_C(1) << i % RTE_ETH_RETA_GROUP_SIZE;
        group->reta[i % RTE_ETH_RETA_GROUP_SIZE] =
            (uint16_t)(i % rss->shard_count % port->plan.queue_count);
    }
    return table_size_of(port) == rss->table_size &&
           rte_eth_dev_rss_reta_update(port->number, table, (uint16_t)rss->table_size) == 0;
}

static const char *by(bool port)
{
    return port ? "port" : "software";
}

static void describe(struct rb_dpdk_port *port, const char *drivers, bool steers)
{
    const struct dpdk_plan *plan = &port->plan;
    char names[RB_DPDK_WHY_MAX / 2] = "";
    for (uint32_t i = 0; i < port->card_count; i++) {
        const size_t len = strlen(names);
        snprintf(names + len, sizeof(names) - len, "%s%s", i > 0 ? "," : "", port->cards[i].name);
    }
    snprintf(
        port->description, sizeof(port->description),
        "port=%s queues=%u rss=%s checksums=%s segmentation=%s large_receive=%s driver=%.64s%s",
        names, plan->queue_count, by(steers), by(plan->ipv4.tcp_checksum),
        by(plan->ipv4.joined_max > 0),
        by((plan->conf.rxmode.offloads & RTE_ETH_RX_OFFLOAD_TCP_LRO) != 0), drivers,
        port->bond == RB_BOND_NONE   ? ""
        : port->bond == RB_BOND_LACP ? " bond=lacp"
                                     : " bond=active-backup");
}

enum rb_err rb_dpdk_port_start(struct rb_dpdk_port *port, char why[RB_DPDK_WHY_MAX])
{
    struct dpdk_port_view *view = &port->view;
    struct dpdk_abilities abilities;
    struct rte_ether_addr mac;
    const char *step;
    int error;
    do {
        rb_dpdk_eal_listen();
        error = start(port, &step);
    } while (error != 0 && rb_dpdk_fit_less(&port->plan));
    if (error != 0) {
        return rb_dpdk_refused(error, step, why);
    }
    error = rte_eth_macaddr_get(port->number, &mac);
    error = error != 0 ? error : rb_dpdk_cards_describe(port, &abilities);
    if (error != 0) {
        return rb_dpdk_refused(error, "to describe itself", why);
    }
    memcpy(view->mac, mac.addr_bytes, sizeof(view->mac));
    view->mtu = port->plan.mtu;
    rb_rss_init(&view->rss, &view->networks,
                (uint32_t)rb_or_default(table_size_of(port), TABLE_DEFAULT), view->rss.shard_count);
    describe(port, abilities.drivers, set_table(port));
    return RB_OK;
}

int rb_dpdk_port_restart(const struct rb_dpdk_port *port)
{
    struct rte_ether_addr mac;
    const char *step;
    int error = start(port, &step);
    error = error != 0 ? error : rte_eth_macaddr_get(port->number, &mac);
    if (error == 0 && memcmp(mac.addr_bytes, port->view.mac, sizeof(mac)) != 0) {
        memcpy(mac.addr_bytes, port->view.mac,
               sizeof(mac)); /* a virtual function draws a new one */
        error = rte_eth_dev_default_mac_addr_set(port->number, &mac);
    }
    if (error == 0) {
        (void)set_table(port);
    }
    return error;
}
