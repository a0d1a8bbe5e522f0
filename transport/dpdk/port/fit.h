/* fit.h - fits queues, rings and offloads to what a driver says. It calls no driver, so a test can
 * give it the capabilities of any card. */
#pragma once

#include <rte_ethdev.h>

#include "transport/dpdk/dpdk.h"
#include "transport/dpdk/port/frame.h"

/** Of a port; of a bond, what all its cards can do. */
struct dpdk_abilities {
    struct rte_eth_dev_info info;
    char drivers[128]; /* the names of its cards' drivers */
    uint16_t mtu;      /* that it has now */
    uint32_t card_count;
};

struct dpdk_plan {
    struct rte_eth_conf conf;
    uint16_t queue_count, rx_descriptors, tx_descriptors;
    uint16_t mtu;         /* for the stack */
    uint32_t ring_frames; /* that all rings may hold */
    struct dpdk_offloads ipv4, ipv6;
    bool fixed_queue_count; /* by the options, or by the driver */
    bool dense_pool;        /* the frames must lie side by side, also across pages */
};

/** Errors: RB_ERR_INVALID (the options ask for what the port cannot do). */
[[nodiscard]] enum rb_err rb_dpdk_fit(const struct dpdk_abilities *abilities,
                                      const struct rb_dpdk_options *options,
                                      struct dpdk_plan *ret_plan, char why[RB_DPDK_WHY_MAX]);
/** A driver may refuse a combination of what it offers: asks for less. False: nothing is left. */
bool rb_dpdk_fit_less(struct dpdk_plan *plan);
