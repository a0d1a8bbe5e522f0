/* port.h - the port and each shard's side of it, for the files of this folder. */
#pragma once

#include <rte_pci.h>
#include <rte_ring.h>

#include "transport/dpdk/inside.h"
#include "transport/dpdk/port/fit.h"

#define DPDK_PCI_NAME_BYTES PCI_PRI_STR_SIZE

/* A shard's state. Other threads touch only the members before `port`. */
struct dpdk_queue {
    /* The lock of the port's transmit queue with this shard's number. */
    _Alignas(RTE_CACHE_LINE_SIZE) atomic_bool tx_taken;
    atomic_bool attached;
    _Atomic uint32_t seen_pause; /* the last `pause` of the port in which it kept away */
    struct rte_ring *inbox;      /* frames from other shards */

    _Alignas(RTE_CACHE_LINE_SIZE) struct rb_dpdk_port *port;
    uint32_t shard;
    struct rb_port_stats counts;
    struct dpdk_offloads ipv4, ipv6; /* the plan's, less what the driver has refused since */
    struct rte_mbuf *begun;
    struct dpdk_frame open; /* the last of `tx` while segments may join it; else `first` is NULL */
    uint32_t tx_count, tx_buffer_count;
    uint32_t prepared_count; /* of `tx`: rte_eth_tx_prepare has had them */
    uint64_t stuck_ns;       /* since when the port takes none of `tx`; 0: it took some */
    struct rte_mbuf *tx[DPDK_TX_QUEUE];
    struct rb_env draw; /* for drop_percent */
};

/* The port itself, or each port of a bond. */
struct dpdk_card {
    uint16_t number;
    int node; /* of NUMA; negative: unknown */
    char name[RTE_ETH_NAME_MAX_LEN];
};

struct dpdk_capture;
struct dpdk_watch;

/* Constant while the port is open, but for what is atomic, `shared` and `queues`. */
struct rb_dpdk_port {
    uint16_t number, vlan;
    enum rb_bond_mode bond; /* that we have made */
    bool speaks_lacp;       /* also a bond that the EAL arguments have made */
    uint32_t card_count;
    struct dpdk_card cards[RB_BOND_CARDS_MAX];
    struct dpdk_plan plan;
    uint32_t drop_percent;
    struct rte_mempool *pool;
    struct rb_log *log;
    struct dpdk_watch *watch;
    struct dpdk_capture *capture;
    atomic_bool capturing;
    _Atomic uint32_t pause; /* odd: no shard may use the port's queues */
    atomic_flag warned_of_node, warned_of_offloads;
    struct dpdk_port_view view;
    char description[RB_DPDK_WHY_MAX];
    struct dpdk_shared shared;
    struct dpdk_queue queues[];
};

/* ---- eal.c ---- */

/* Once per process; later calls ask for the same arguments. See rb_dpdk_open for errors and
 * `why`. */
enum rb_err rb_dpdk_eal_start(const struct rb_dpdk_options *options, char why[RB_DPDK_WHY_MAX]);
/* Whether the arguments say which devices DPDK takes. */
bool rb_dpdk_eal_names_devices(const struct rb_dpdk_options *options);
/* Appends what DPDK has written since rb_dpdk_eal_listen, on one line. */
void rb_dpdk_eal_listen(void);
void rb_dpdk_eal_quote(char why[RB_DPDK_WHY_MAX]);
/* Says that the port refuses `what`, with DPDK's `error`. */
enum rb_err rb_dpdk_refused(int error, const char *what, char why[RB_DPDK_WHY_MAX]);

/* ---- open.c ---- */

/* For many writers and one reader; `count` is a power of two. free() frees it. NULL: no memory. */
struct rte_ring *rb_dpdk_ring_create(uint32_t count);

/* ---- pci.c: what Linux says about cards ---- */

/* "0000:01:00.0" or "01:00.0"; then `ret_name` has the long form. */
bool rb_dpdk_pci_name(const char *text, char ret_name[DPDK_PCI_NAME_BYTES]);
/* The only network card that is bound to a driver for DPDK. Errors: RB_ERR_MISSING. */
enum rb_err rb_dpdk_pci_find(char ret_name[DPDK_PCI_NAME_BYTES], char why[RB_DPDK_WHY_MAX]);
/* Says why DPDK has no port for this card. */
void rb_dpdk_pci_explain(const char *name, char why[RB_DPDK_WHY_MAX]);
/* A CPU of another NUMA node on which this thread may run; -1: none. */
int rb_dpdk_pci_foreign_cpu(int node);

/* ---- cards.c ---- */

/* Sets `cards` and `number`, and makes the bond. Errors: RB_ERR_MISSING, RB_ERR_INVALID, RB_ERR_IO. */
enum rb_err rb_dpdk_cards_open(struct rb_dpdk_port *port, const struct rb_dpdk_options *options,
                               char why[RB_DPDK_WHY_MAX]);
void rb_dpdk_cards_close(struct rb_dpdk_port *port);
/* These return DPDK's error. */
int rb_dpdk_cards_describe(const struct rb_dpdk_port *port, struct dpdk_abilities *ret_abilities);
int rb_dpdk_bond_add(const struct rb_dpdk_port *port, const struct dpdk_card *card);
int rb_dpdk_bond_remove(const struct rb_dpdk_port *port, const struct dpdk_card *card);
/* Cards that cannot tell say yes. */
bool rb_dpdk_card_has_link(const struct rb_dpdk_port *port, const struct dpdk_card *card);

/* ---- start.c: on the thread of watch.c, whose timers a driver then uses ---- */

/* Starts the port by its plan or a lesser one, and completes `view` and `description`. */
enum rb_err rb_dpdk_port_start(struct rb_dpdk_port *port, char why[RB_DPDK_WHY_MAX]);
/* By the same plan, after a reset. Returns DPDK's error. */
int rb_dpdk_port_restart(const struct rb_dpdk_port *port);

/* ---- watch.c ---- */

/* Starts the port, and watches over it from then on. */
enum rb_err rb_dpdk_watch_start(struct rb_dpdk_port *port, char why[RB_DPDK_WHY_MAX]);
void rb_dpdk_watch_stop(struct rb_dpdk_port *port);
/* Adds what concerns the whole port. Any thread. */
void rb_dpdk_watch_count(const struct rb_dpdk_port *port, struct rb_port_stats *stats);

/* ---- capture.c ---- */

/* Copies a frame for the file; while `capturing`, on any shard. */
void rb_dpdk_capture_frame(struct rb_dpdk_port *port, const struct rte_mbuf *mbuf);
/* After the shards have gone. */
void rb_dpdk_capture_free(struct rb_dpdk_port *port);

/* ---- receive.c, for transmit.c ---- */

/* The shard for which a frame is. */
uint32_t rb_dpdk_queue_owner(const struct dpdk_queue *queue, const struct dpdk_frame *frame);
/* Takes the frames. */
void rb_dpdk_queue_hand_over(struct dpdk_queue *queue, uint32_t owner, struct rte_mbuf **mbufs,
                             uint32_t count);

static inline void dpdk_drop(struct dpdk_queue *queue, struct rte_mbuf *mbuf)
{
    queue->counts.frames_dropped++;
    rte_pktmbuf_free(mbuf);
}

/* For drop_percent. */
static inline bool dpdk_falls(struct dpdk_queue *queue)
{
    const uint32_t percent = queue->port->drop_percent;
    return percent > 0 && rb_env_below(&queue->draw, 100) < percent;
}

/* Whether `ip` is the port's address of that family. */
static inline bool dpdk_is_own(const struct rb_dpdk_port *port, uint8_t family, const uint8_t *ip)
{
    const struct rb_networks *own = &port->view.networks;
    return family == 4 ? memcmp(ip, own->ipv4.address.ip, 4) == 0
                       : memcmp(ip, own->ipv6.address.ip, 16) == 0;
}
