/* test_dpdk_fit.c - the port's plan for cards that no machine of ours has. Each table holds what the driver's dev_infos_get
 * reports in DPDK 22.11, and each test what its source demands beyond that. */
#include <string.h>

#include "test.h"
#include "transport/dpdk/port/fit.h"

#define TCP_RSS (RTE_ETH_RSS_NONFRAG_IPV4_TCP | RTE_ETH_RSS_NONFRAG_IPV6_TCP)
#define RX_CHECKS (RTE_ETH_RX_OFFLOAD_IPV4_CKSUM | RTE_ETH_RX_OFFLOAD_TCP_CKSUM)
#define RX_LARGE (RTE_ETH_RX_OFFLOAD_SCATTER | RTE_ETH_RX_OFFLOAD_TCP_LRO)
#define TX_CUTS                                                                                    \
    (RTE_ETH_TX_OFFLOAD_MULTI_SEGS | RTE_ETH_TX_OFFLOAD_TCP_CKSUM | RTE_ETH_TX_OFFLOAD_TCP_TSO)
#define TX_ALL (TX_CUTS | RTE_ETH_TX_OFFLOAD_IPV4_CKSUM)

static const struct dpdk_abilities mlx5 = {
    .info = { .max_rx_queues = 1024,
              .max_tx_queues = 1024,
              .max_rx_pktlen = 65536,
              .max_mtu = 65535,
              .max_lro_pkt_size = 65280,
              .hash_key_size = 40,
              .flow_type_rss_offloads = RTE_ETH_RSS_IP | TCP_RSS,
              .rx_offload_capa = RX_CHECKS | RX_LARGE | RTE_ETH_RX_OFFLOAD_VLAN_FILTER,
              .tx_offload_capa = TX_ALL,
              .rx_desc_lim = { .nb_max = 65535, .nb_align = 1 },
              .tx_desc_lim = { .nb_max = 65535, .nb_align = 1, .nb_seg_max = 40 } },
    .drivers = "mlx5_pci",
    .mtu = 1500,
    .card_count = 1
};
static const struct dpdk_abilities ice = {
    .info = { .max_rx_queues = 64,
              .max_tx_queues = 64,
              .max_rx_pktlen = 9728,
              .max_mtu = 9702,
              .hash_key_size = 52,
              .flow_type_rss_offloads = RTE_ETH_RSS_IP | TCP_RSS,
              .rx_offload_capa =
                  RX_CHECKS | RTE_ETH_RX_OFFLOAD_SCATTER | RTE_ETH_RX_OFFLOAD_VLAN_FILTER,
              .tx_offload_capa = TX_ALL | RTE_ETH_TX_OFFLOAD_MBUF_FAST_FREE,
              .rx_desc_lim = { .nb_max = 4096, .nb_min = 64, .nb_align = 32 },
              .tx_desc_lim = { .nb_max = 4096, .nb_min = 64, .nb_align = 32 } },
    .drivers = "net_ice",
    .mtu = 1500,
    .card_count = 1
};
static const struct dpdk_abilities ena = {
    .info = { .max_rx_queues = 8,
              .max_tx_queues = 8,
              .max_rx_pktlen = 9234,
              .max_mtu = 9216,
              .hash_key_size = 40,
              .flow_type_rss_offloads = TCP_RSS,
              .rx_offload_capa = RX_CHECKS | RTE_ETH_RX_OFFLOAD_SCATTER,
              .tx_offload_capa = TX_ALL,
              .rx_desc_lim = { .nb_max = 8192, .nb_min = 128, .nb_align = 1 },
              .tx_desc_lim = { .nb_max = 512, .nb_min = 128, .nb_align = 1, .nb_seg_max = 17 } },
    .drivers = "net_ena",
    .mtu = 1500,
    .card_count = 1
};

static struct dpdk_plan fit(const struct dpdk_abilities *card, struct rb_dpdk_options options)
{
    struct dpdk_plan plan;
    char why[RB_DPDK_WHY_MAX];
    options.shard_count = options.shard_count == 0 ? 48 : options.shard_count;
    assert_int_equal(rb_dpdk_fit(card, &options, &plan, why), RB_OK);
    assert_int_equal(plan.conf.rxmode.offloads & ~card->info.rx_offload_capa, 0);
    assert_int_equal(plan.conf.txmode.offloads & ~card->info.tx_offload_capa, 0);
    if (plan.queue_count > 1) {
        const struct rte_eth_rss_conf *rss = &plan.conf.rx_adv_conf.rss_conf;
        assert_int_equal(plan.conf.rxmode.mq_mode, RTE_ETH_MQ_RX_RSS);
        assert_true(rss->rss_key_len == card->info.hash_key_size && rss->rss_hf == TCP_RSS);
    }
    return plan;
}

/* mlx5_rxq_new gives a frame as many descriptors as the longest one needs, rounded up to a power of two. */
TEST(a_ring_of_mlx5_holds_a_frame_for_each_descriptor)
{
    const struct dpdk_plan plan = fit(&mlx5, (struct rb_dpdk_options){ 0 });
    assert_int_equal(plan.conf.rxmode.offloads & RX_LARGE, 0);
    assert_int_equal(plan.rx_descriptors, 1024);
    assert_true(plan.queue_count == 48 && plan.ipv4.joined_max == 32 && plan.ipv6.joined_max == 32);
    /* The driver would round up, beyond the frames that the pool has for it. */
    assert_int_equal(fit(&mlx5, (struct rb_dpdk_options){ .rx_descriptors = 3000 }).rx_descriptors,
                     2048);
}

TEST(ice_segments_although_it_names_no_limit)
{
    const struct dpdk_plan plan =
        fit(&ice,
            (struct rb_dpdk_options){ .vlan = 7, .rx_descriptors = 1000, .tx_descriptors = 30000 });
    assert_true(plan.ipv4.joined_max == 8 && plan.ipv4.ip_checksum);
    assert_true(plan.rx_descriptors == 992 && plan.tx_descriptors == 4096);
    assert_int_equal(plan.conf.rxmode.offloads, RX_CHECKS | RTE_ETH_RX_OFFLOAD_VLAN_FILTER);
}

/* eth_ena_prep_pkts refuses as many buffers as the limit says, and the segmentation of IPv6. */
TEST(ena_gets_what_it_prepares)
{
    const struct dpdk_plan plan = fit(&ena, (struct rb_dpdk_options){ .rx_descriptors = 1500 });
    assert_true(plan.queue_count == 8 && plan.rx_descriptors == 1024 && plan.tx_descriptors == 512);
    assert_true(plan.ipv4.joined_max == 16 && plan.ipv6.joined_max == 0 && plan.ipv6.tcp_checksum);
}

TEST(a_bond_has_rings_on_each_card)
{
    struct dpdk_abilities bond = ice;
    bond.card_count = 2;
    assert_int_equal(fit(&bond, (struct rb_dpdk_options){ .shard_count = 3 }).ring_frames,
                     2 * 3 * 2048);
    assert_int_equal(fit(&bond, (struct rb_dpdk_options){ .mbufs = 20000 }).queue_count, 2);
}

TEST(a_refusal_leads_to_less_step_by_step)
{
    struct dpdk_plan plan = fit(&ice, (struct rb_dpdk_options){ 0 });
    assert_true(rb_dpdk_fit_less(&plan) && plan.queue_count == 32 && plan.ipv4.joined_max > 0);
    assert_true(rb_dpdk_fit_less(&plan) && plan.ipv4.joined_max == 0 && plan.ipv4.tcp_checksum);
    assert_true(rb_dpdk_fit_less(&plan) && plan.conf.rxmode.mq_mode == RTE_ETH_MQ_RX_NONE);
    assert_true(rb_dpdk_fit_less(&plan) && plan.queue_count == 1);
    assert_false(rb_dpdk_fit_less(&plan));
    plan = fit(&ice, (struct rb_dpdk_options){ .queue_count = 3 });
    while (rb_dpdk_fit_less(&plan)) {
        assert_int_equal(plan.queue_count, 3);
    }
}

TEST(without_offloads_the_card_only_steers)
{
    const struct dpdk_plan plan = fit(&mlx5, (struct rb_dpdk_options){ .no_offloads = true });
    assert_true(plan.conf.rxmode.offloads == 0 && plan.conf.txmode.offloads == 0);
    assert_false(plan.ipv4.tcp_checksum || plan.ipv6.tcp_checksum);
}
