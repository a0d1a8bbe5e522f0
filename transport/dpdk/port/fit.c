/* fit.c - what rte_eth_dev_info says, and what some drivers need beyond that.
 *
 * 1. Each shard has a pair of queues, as far as the port has them. Unless the options name a number,
 *    the rings take half of `mbufs` at most.
 * 2. What is named here by a driver comes from reading its source, or from running it.
 */
#include "transport/dpdk/port/fit.h"

#include <stdio.h>
#include <string.h>

#include <rte_eal.h>

#include "base/number.h"
#include "transport/dpdk/port/rss.h"

#define DESCRIPTORS_DEFAULT 1024
#define JOINED_MAX 32
#define JOINED_UNSAID 8 /* for a driver that names no limit, such as ice */
#define IPV6_MTU_MIN 1280

static const uint64_t large_receive = RTE_ETH_RX_OFFLOAD_TCP_LRO | RTE_ETH_RX_OFFLOAD_SCATTER;
static const uint64_t segmentation = RTE_ETH_TX_OFFLOAD_TCP_TSO | RTE_ETH_TX_OFFLOAD_MULTI_SEGS;

static bool has_driver(const struct dpdk_abilities *abilities, const char *name)
{
    return strstr(abilities->drivers, name) != NULL;
}

static bool has_all(uint64_t offered, uint64_t wanted)
{
    return (offered & wanted) == wanted;
}

static enum rb_err fit_mtu(const struct dpdk_abilities *abilities,
                           const struct rb_dpdk_options *options, struct dpdk_plan *plan,
                           char why[RB_DPDK_WHY_MAX])
{
    const struct rte_eth_dev_info *info = &abilities->info;
    const uint32_t most = (uint32_t)rb_min(info->max_mtu, info->max_rx_pktlen - RTE_ETHER_HDR_LEN -
                                                              RTE_ETHER_CRC_LEN);
    plan->mtu = (uint16_t)rb_or_default(options->mtu, rb_min(abilities->mtu, RB_DPDK_MTU_MAX));
    /* memif claims the limit of Ethernet, but has only that of its buffers (bsize). */
    plan->conf.rxmode.mtu = has_driver(abilities, "net_memif") ? 0 : plan->mtu;
    if (options->mtu > 0 && plan->conf.rxmode.mtu > most) {
        snprintf(why, RB_DPDK_WHY_MAX, "mtu is %u, but the port takes %u at most", plan->mtu, most);
        return RB_ERR_INVALID;
    }
    if (options->networks.ipv6.address.family != 0 && plan->mtu < IPV6_MTU_MIN) {
        snprintf(why, RB_DPDK_WHY_MAX, "mtu is %u, but IPv6 needs %d", plan->mtu, IPV6_MTU_MIN);
        return RB_ERR_INVALID;
    }
    return RB_OK;
}

static uint16_t fit_ring(const struct dpdk_abilities *abilities,
                         const struct rte_eth_desc_lim *limits, uint32_t wanted)
{
    uint32_t count = (uint32_t)rb_or_default(wanted, DESCRIPTORS_DEFAULT);
    count = (uint32_t)rb_max(rb_min(count, rb_or_default(limits->nb_max, count)), limits->nb_min);
    count -= count % (uint32_t)rb_max(limits->nb_align, 1);
    const bool doubles = has_driver(abilities, "net_ena") || has_driver(abilities, "mlx5") ||
                         has_driver(abilities, "net_vmxnet3");
    return (uint16_t)(doubles ? rte_align32prevpow2(count) : count);
}

static uint32_t queues_of_port(const struct dpdk_abilities *abilities)
{
    const uint32_t claimed =
        (uint32_t)rb_min(abilities->info.max_rx_queues, abilities->info.max_tx_queues);
    if (has_driver(abilities, "net_e1000_em")) {
        return 1; /* it claims two, but most of these cards have one */
    }
    if (has_driver(abilities, "net_tap")) {
        /* That of DPDK 22.11 puts two files of each queue into one message, and checks no limit. */
        return (uint32_t)rb_min(claimed, RTE_MP_MAX_FD_NUM / 2);
    }
    return claimed;
}

/* Invariant 1. */
static enum rb_err fit_queues(const struct dpdk_abilities *abilities,
                              const struct rb_dpdk_options *options, struct dpdk_plan *plan,
                              char why[RB_DPDK_WHY_MAX])
{
    const uint32_t of_port = queues_of_port(abilities);
    const uint32_t most = (uint32_t)rb_min(of_port, options->shard_count);
    const uint32_t rx_rings = has_driver(abilities, "net_vmxnet3") ? 2 : 1;
    const uint32_t pair_frames =
        abilities->card_count * (rx_rings * plan->rx_descriptors + plan->tx_descriptors);
    const bool needs_all =
        has_driver(abilities, "net_af_packet") || has_driver(abilities, "net_af_xdp");
    uint32_t count = options->queue_count;
    if (count > most) {
        snprintf(why, RB_DPDK_WHY_MAX, "queues is %u, but the port has %u and shards is %u", count,
                 of_port, options->shard_count);
        return RB_ERR_INVALID;
    }
    if (count == 0) {
        /* memif does not say how many queues its peer has, and fails with more. */
        count = has_driver(abilities, "net_memif") ? 1 : most;
        while (count > 1 && !needs_all && options->mbufs > 0 &&
               count * pair_frames > options->mbufs / 2) {
            count--;
        }
    }
    if (needs_all && count < of_port) {
        snprintf(why, RB_DPDK_WHY_MAX,
                 "the kernel spreads frames over %u queues of the port, but only %u would be read: "
                 "lower its qpairs or queue_count, or raise shards and queues",
                 of_port, count);
        return RB_ERR_INVALID;
    }
    plan->queue_count = (uint16_t)count;
    plan->ring_frames = count * pair_frames;
    plan->fixed_queue_count = needs_all || options->queue_count > 0;
    return RB_OK;
}

static void fit_rss(const struct dpdk_abilities *abilities, struct dpdk_plan *plan)
{
    const struct rte_eth_dev_info *info = &abilities->info;
    const uint64_t types = RTE_ETH_RSS_NONFRAG_IPV4_TCP | RTE_ETH_RSS_NONFRAG_IPV6_TCP;
    if (plan->queue_count > 1 && info->hash_key_size <= RB_RSS_KEY_BYTES &&
        has_all(info->flow_type_rss_offloads, RTE_ETH_RSS_NONFRAG_IPV4_TCP)) {
        plan->conf.rxmode.mq_mode = RTE_ETH_MQ_RX_RSS;
        plan->conf.rx_adv_conf.rss_conf =
            (struct rte_eth_rss_conf){ .rss_key = (uint8_t *)(uintptr_t)rb_rss_key,
                                       .rss_key_len = info->hash_key_size,
                                       .rss_hf = info->flow_type_rss_offloads & types };
    }
}

static void fit_receive_offloads(const struct dpdk_abilities *abilities, struct dpdk_plan *plan)
{
    const struct rte_eth_dev_info *info = &abilities->info;
    struct rte_eth_rxmode *mode = &plan->conf.rxmode;
    mode->offloads |=
        info->rx_offload_capa & (RTE_ETH_RX_OFFLOAD_IPV4_CKSUM | RTE_ETH_RX_OFFLOAD_TCP_CKSUM);
    /* With large receive, mlx5 gives each frame descriptors for 64 KiB: 32 of them. QEMU's vmxnet3
     * drops every frame of several buffers. A bond does not pass the size on to its cards. */
    if (has_all(info->rx_offload_capa, large_receive | RTE_ETH_RX_OFFLOAD_TCP_CKSUM) &&
        !has_driver(abilities, "mlx5") && !has_driver(abilities, "net_vmxnet3") &&
        abilities->card_count == 1) {
        mode->offloads |= large_receive;
        mode->max_lro_pkt_size = (uint32_t)rb_min(info->max_lro_pkt_size, UINT16_MAX);
    }
}

/* ena keeps one of its limit for the headers. vmxnet3 takes fewer than it says in DPDK 24.11. */
static uint64_t buffers_of_a_frame(const struct dpdk_abilities *abilities)
{
    const struct rte_eth_desc_lim *limits = &abilities->info.tx_desc_lim;
    return has_driver(abilities, "net_vmxnet3") ? limits->nb_mtu_seg_max
                                                : rb_or_default(limits->nb_seg_max, JOINED_UNSAID) -
                                                      has_driver(abilities, "net_ena");
}

static void fit_send_offloads(const struct dpdk_abilities *abilities,
                              const struct rb_dpdk_options *options, struct dpdk_plan *plan)
{
    const struct rte_eth_dev_info *info = &abilities->info;
    const bool tap = has_driver(abilities, "net_tap"), ena = has_driver(abilities, "net_ena");
    /* net_tap only emulates offloads. With them, that of DPDK 24.11 can refuse a frame for ever, for
     * example after one failed write. */
    if (!has_all(info->tx_offload_capa, RTE_ETH_TX_OFFLOAD_TCP_CKSUM) ||
        (tap && RTE_VER_YEAR > 22)) {
        return;
    }
    plan->conf.txmode.offloads = RTE_ETH_TX_OFFLOAD_TCP_CKSUM;
    plan->ipv4.tcp_checksum = true;
    if (has_all(info->tx_offload_capa, segmentation)) {
        plan->conf.txmode.offloads |=
            info->tx_offload_capa & (segmentation | RTE_ETH_TX_OFFLOAD_IPV4_CKSUM);
        plan->ipv4.ip_checksum = has_all(info->tx_offload_capa, RTE_ETH_TX_OFFLOAD_IPV4_CKSUM);
        plan->ipv4.joined_max = (uint16_t)rb_min(rb_min(buffers_of_a_frame(abilities), JOINED_MAX),
                                                 plan->tx_descriptors / 4);
        if (tap) { /* it counts these headers when it cuts segments */
            plan->mtu -= RTE_ETHER_HDR_LEN + (options->vlan != 0 ? RTE_VLAN_HLEN : 0);
        }
    }
    plan->ipv6 = (struct dpdk_offloads){ .tcp_checksum = !tap,
                                         .joined_max = tap || ena ? 0 : plan->ipv4.joined_max };
}

enum rb_err rb_dpdk_fit(const struct dpdk_abilities *abilities,
                        const struct rb_dpdk_options *options, struct dpdk_plan *ret_plan,
                        char why[RB_DPDK_WHY_MAX])
{
    const struct rte_eth_dev_info *info = &abilities->info;
    struct dpdk_plan plan = {
        .rx_descriptors = fit_ring(abilities, &info->rx_desc_lim, options->rx_descriptors),
        .tx_descriptors = fit_ring(abilities, &info->tx_desc_lim, options->tx_descriptors),
        /* The AF_XDP port tells the kernel a pool size without the gaps between frames; the kernel
         * then drops the frames at the pool's end, and soon no others are left. */
        .dense_pool = has_driver(abilities, "net_af_xdp"),
    };
    enum rb_err err = fit_mtu(abilities, options, &plan, why);
    err = err != RB_OK ? err : fit_queues(abilities, options, &plan, why);
    if (err != RB_OK) {
        return err;
    }
    fit_rss(abilities, &plan);
    if (options->vlan != 0) { /* a virtual function gets a VLAN's frames only if it asks */
        plan.conf.rxmode.offloads = info->rx_offload_capa & RTE_ETH_RX_OFFLOAD_VLAN_FILTER;
    }
    if (!options->no_offloads) {
        fit_receive_offloads(abilities, &plan);
        fit_send_offloads(abilities, options, &plan);
    }
    *ret_plan = plan;
    return RB_OK;
}

bool rb_dpdk_fit_less(struct dpdk_plan *plan)
{
    struct rte_eth_conf *conf = &plan->conf;
    if (!plan->fixed_queue_count && !rte_is_power_of_2(plan->queue_count)) { /* as vmxnet3 needs */
        plan->queue_count = (uint16_t)rte_align32prevpow2(plan->queue_count);
    } else if (has_all(conf->rxmode.offloads, large_receive)) {
        conf->rxmode.offloads &= ~large_receive;
    } else if (has_all(conf->txmode.offloads, segmentation)) {
        conf->txmode.offloads = RTE_ETH_TX_OFFLOAD_TCP_CKSUM;
        plan->ipv4.joined_max = plan->ipv6.joined_max = 0;
    } else if (conf->rxmode.mq_mode == RTE_ETH_MQ_RX_RSS) {
        conf->rxmode.mq_mode = RTE_ETH_MQ_RX_NONE;
        conf->rx_adv_conf.rss_conf = (struct rte_eth_rss_conf){ 0 };
    } else if (!plan->fixed_queue_count && plan->queue_count > 1) {
        plan->queue_count = 1;
    } else {
        return false;
    }
    return true;
}
