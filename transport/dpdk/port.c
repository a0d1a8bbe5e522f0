/* port.c - sets up one port of DPDK: its queues, offloads and memory.
 *
 * 1. Each shard has a pair of queues, as far as the port has them. The card's table sends a hash to
 *    the queue of the shard that owns it (rss.h).
 * 2. All queues share one pool of frames, since frames move between shards. Each shard may keep
 *    unread bytes in its share of the frames that the rings do not need, so the port can always
 *    receive.
 * 3. Rings between shards use relaxed tail sync (RTS): in DPDK's default mode, a thread that is
 *    preempted in the middle of an operation would block all others.
 * 4. A process has one port at a time.
 */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <rte_bus.h>
#include <rte_dev.h>
#include <rte_ethdev.h>
#include <rte_mbuf_pool_ops.h>

#include "ringbus/bounds.h"
#include "ringbus/check.h"
#include "transport/dpdk/port.h"

#define DESCRIPTORS_DEFAULT 1024
#define KEPT_DEFAULT 4096 /* of a shard: frames that wait, unless mbufs says otherwise */
#define KEPT_DEFAULT_ALL 65536
#define KEPT_MIN 128
#define CACHE_FRAMES 256
#define BUSY_FRAMES (DPDK_TX_QUEUE + RB_EVENTS_MAX + 2 * DPDK_BURST + CACHE_FRAMES)
#define INBOX_FRAMES 4096
#define JOINED_MAX 32
#define TABLE_DEFAULT 512 /* for a port without a table of queues */
#define TABLE_MAX 2048
#define WINDOW_DEFAULT (256U << 10)
#define WINDOW_MIN (16U << 10)
#define WINDOW_MAX (16U << 20) /* TCP_RCV_SCALE */
#define CONNS_DEFAULT 65536
#define IDLE_DEFAULT_NS 100000
#define MTU_MIN 576
#define MTU_MAX 9000
#define NAME_BYTES 256

static atomic_flag taken = ATOMIC_FLAG_INIT; /* invariant 4 */

/* The device of the last port, to find it again: closing a port takes its device away. */
static char closed_bus[NAME_BYTES], closed_device[NAME_BYTES], closed_args[NAME_BYTES * 2];

/* ---- what others want to know ---- */

bool rb_dpdk_port_has_link(const struct rb_dpdk_port *port)
{
    struct rte_eth_link link;
    return rte_eth_link_get_nowait(port->number, &link) != 0 || link.link_status == RTE_ETH_LINK_UP;
}

const struct dpdk_port_view *rb_dpdk_port_view(const struct rb_dpdk_port *port)
{
    return &port->view;
}

struct dpdk_shared *rb_dpdk_port_shared(struct rb_dpdk_port *port)
{
    return &port->shared;
}

const char *rb_dpdk_describe(const struct rb_dpdk_port *port)
{
    return port->description;
}

/* ---- begin and end ---- */

static enum rb_err find_port(const struct rb_dpdk_options *options, uint16_t *ret_number,
                             char why[RB_DPDK_WHY_MAX])
{
    if (closed_device[0] != 0) {
        (void)rte_eal_hotplug_add(closed_bus, closed_device, closed_args);
        closed_device[0] = 0;
    }
    char names[RB_DPDK_WHY_MAX / 2] = "";
    uint32_t count = 0;
    uint16_t number;
    RTE_ETH_FOREACH_DEV(number)
    {
        char name[RTE_ETH_NAME_MAX_LEN];
        if (rte_eth_dev_get_name_by_port(number, name) != 0) {
            continue;
        }
        *ret_number = number;
        if (options->port != NULL && strcmp(name, options->port) == 0) {
            return RB_OK;
        }
        size_t len = strlen(names);
        snprintf(names + len, sizeof(names) - len, "%s%s", count > 0 ? ", " : "", name);
        count++;
    }
    if (options->port == NULL && count == 1) {
        return RB_OK;
    }
    if (count == 0) {
        snprintf(why, RB_DPDK_WHY_MAX,
                 "DPDK has no port%s%s: bind the card to vfio-pci (dpdk-devbind.py), or name a "
                 "virtual one by an EAL argument like \"--vdev=net_af_packet0,iface=eth1\"",
                 options->port != NULL ? " " : "", options->port != NULL ? options->port : "");
        rb_dpdk_eal_quote(why);
    } else if (options->port != NULL) {
        snprintf(why, RB_DPDK_WHY_MAX, "DPDK has no port %s, but: %s", options->port, names);
    } else {
        snprintf(why, RB_DPDK_WHY_MAX, "DPDK has several ports; name one of: %s", names);
    }
    return RB_ERR_MISSING;
}

static enum rb_err refuse(enum rb_err err, char why[RB_DPDK_WHY_MAX], const char *what, uint32_t is,
                          uint32_t min, uint32_t max)
{
    snprintf(why, RB_DPDK_WHY_MAX, "%s is %u; it must be %u to %u", what, is, min, max);
    return err;
}

static enum rb_err take_options(struct rb_dpdk_port *port, const struct rb_dpdk_options *options,
                                char why[RB_DPDK_WHY_MAX])
{
    struct dpdk_port_view *view = &port->view;
    uint32_t window = options->window_bytes > 0 ? options->window_bytes : WINDOW_DEFAULT;
    if (options->address.family != 4 || options->prefix < 1 || options->prefix > 32) {
        snprintf(why, RB_DPDK_WHY_MAX, "the port needs an IPv4 address with a prefix of 1 to 32");
        return RB_ERR_INVALID;
    }
    if (options->gateway.family != 0 && options->gateway.family != 4) {
        snprintf(why, RB_DPDK_WHY_MAX, "the gateway must have an IPv4 address");
        return RB_ERR_INVALID;
    }
    if (window < WINDOW_MIN || window > WINDOW_MAX) {
        return refuse(RB_ERR_INVALID, why, "the window", window, WINDOW_MIN, WINDOW_MAX);
    }
    if (options->mtu != 0 && (options->mtu < MTU_MIN || options->mtu > MTU_MAX)) {
        return refuse(RB_ERR_INVALID, why, "the MTU", options->mtu, MTU_MIN, MTU_MAX);
    }
    *view = (struct dpdk_port_view){
        .address = options->address,
        .gateway = options->gateway,
        .prefix = options->prefix,
        .window_bytes = window,
        .conns_max = options->conns_max > 0 ? options->conns_max : CONNS_DEFAULT,
        .idle = options->idle,
        .idle_ns = options->idle_ns > 0 ? options->idle_ns : IDLE_DEFAULT_NS,
    };
    port->drop_percent = options->drop_percent;
    return RB_OK;
}

static enum rb_err fail_port(int error, const char *what, char why[RB_DPDK_WHY_MAX])
{
    snprintf(why, RB_DPDK_WHY_MAX, "the port refuses %s: %s", what, strerror(-error));
    rb_dpdk_eal_quote(why);
    return error == -ENOMEM ? RB_ERR_MEMORY : RB_ERR_IO;
}

static uint32_t shards_of(const struct rb_dpdk_options *options)
{
    return options->shard_count > 0 ? options->shard_count : 1;
}

static bool is_driver(const struct rte_eth_dev_info *info, const char *name)
{
    return strcmp(info->driver_name, name) == 0;
}

/* As rte_pktmbuf_pool_create, with invariant 3. `dense`: the frames lie side by side, also across
 * pages. */
static struct rte_mempool *create_pool(uint32_t count, uint32_t cache, uint16_t room, int socket,
                                       bool dense)
{
    struct rte_pktmbuf_pool_private private = { .mbuf_data_room_size = room,
                                                .mbuf_priv_size = DPDK_WRAP_BYTES };
    struct rte_mempool *pool = rte_mempool_create_empty(
        "ringbus_frames", count, (uint32_t)sizeof(struct rte_mbuf) + DPDK_WRAP_BYTES + room, cache,
        sizeof(private), socket, dense ? RTE_MEMPOOL_F_NO_IOVA_CONTIG : 0);
    if (pool == NULL) {
        return NULL;
    }
    const char *ops = rte_mbuf_best_mempool_ops();
    ops = strcmp(ops, "ring_mp_mc") == 0 ? "ring_mt_rts" : ops;
    rte_pktmbuf_pool_init(pool, &private);
    if (rte_mempool_set_ops_byname(pool, ops, NULL) != 0 ||
        rte_mempool_populate_default(pool) < 0) {
        rte_mempool_free(pool);
        return NULL;
    }
    rte_mempool_obj_iter(pool, rte_pktmbuf_init, NULL);
    return pool;
}

/* Invariant 2. */
static enum rb_err make_pool(struct rb_dpdk_port *port, const struct rb_dpdk_options *options,
                             const struct rte_eth_dev_info *info, uint32_t pair_frames,
                             char why[RB_DPDK_WHY_MAX])
{
    uint32_t shards = shards_of(options), busy = port->queue_count * pair_frames + BUSY_FRAMES;
    uint32_t count = options->mbufs > 0
                         ? options->mbufs
                         : busy + RTE_MIN(shards * KEPT_DEFAULT, (uint32_t)KEPT_DEFAULT_ALL);
    if (count < busy + shards * KEPT_MIN) {
        return refuse(RB_ERR_INVALID, why, "the number of mbufs", count, busy + shards * KEPT_MIN,
                      UINT32_MAX);
    }
    uint32_t share = (count - busy) / shards, cache = RTE_MIN(share / 8, (uint32_t)CACHE_FRAMES);
    port->view.kept_max = share - cache * 3 / 2; /* a cache grows to that before it gives back */
    uint32_t frame = port->view.mtu + RTE_ETHER_HDR_LEN + RTE_ETHER_CRC_LEN + 2 * RTE_VLAN_HLEN;
    frame = frame > RTE_MBUF_DEFAULT_DATAROOM ? RTE_ALIGN(frame, 64) : RTE_MBUF_DEFAULT_DATAROOM;
    /* The AF_XDP port tells the kernel a pool size without the gaps between frames; the kernel then
     * drops the frames at the pool's end, and soon no others are left. */
    port->pool = create_pool(count, cache, (uint16_t)(frame + RTE_PKTMBUF_HEADROOM),
                             rte_eth_dev_socket_id(port->number), is_driver(info, "net_af_xdp"));
    if (port->pool == NULL) {
        snprintf(why, RB_DPDK_WHY_MAX,
                 "DPDK has no memory for %u frames of %u bytes: give it more (huge pages, or the "
                 "EAL argument \"-m\"), or ask for fewer mbufs",
                 count, frame);
        rb_dpdk_eal_quote(why);
        return RB_ERR_MEMORY;
    }
    return RB_OK;
}

static enum rb_err make_inboxes(struct rb_dpdk_port *port, uint32_t shard_count)
{
    for (uint32_t i = 0; i < shard_count; i++) {
        struct rte_ring *inbox =
            aligned_alloc(RTE_CACHE_LINE_SIZE, (size_t)rte_ring_get_memsize(INBOX_FRAMES));
        port->queues[i].inbox = inbox;
        if (inbox == NULL ||
            rte_ring_init(inbox, "inbox", INBOX_FRAMES, RING_F_MP_RTS_ENQ | RING_F_SC_DEQ) != 0) {
            return RB_ERR_MEMORY;
        }
    }
    return RB_OK;
}

/* Invariant 1. Unless the options name a number, the rings take half of `mbufs` at most. */
static enum rb_err choose_queues(struct rb_dpdk_port *port, const struct rb_dpdk_options *options,
                                 const struct rte_eth_dev_info *info, uint32_t pair_frames,
                                 char why[RB_DPDK_WHY_MAX])
{
    uint32_t of_port = RTE_MIN(info->max_rx_queues, info->max_tx_queues);
    uint32_t most = RTE_MIN(of_port, shards_of(options)), count = options->queue_count;
    bool needs_all = is_driver(info, "net_af_packet") || is_driver(info, "net_af_xdp");
    if (count > most) {
        snprintf(why, RB_DPDK_WHY_MAX, "queues is %u, but the port has %u and shards is %u", count,
                 of_port, shards_of(options));
        return RB_ERR_INVALID;
    }
    if (count == 0) {
        /* memif does not say how many queues its peer has, and fails with more. */
        count = is_driver(info, "net_memif") ? 1 : most;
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
    port->queue_count = (uint16_t)count;
    return RB_OK;
}

static bool has_all(uint64_t abilities, uint64_t wanted)
{
    return (abilities & wanted) == wanted;
}

static void choose_offloads(const struct rte_eth_dev_info *info, bool plain,
                            struct rte_eth_conf *conf)
{
    const uint64_t segmentation = RTE_ETH_TX_OFFLOAD_TCP_TSO | RTE_ETH_TX_OFFLOAD_MULTI_SEGS |
                                  RTE_ETH_TX_OFFLOAD_IPV4_CKSUM | RTE_ETH_TX_OFFLOAD_TCP_CKSUM;
    const uint64_t checks = RTE_ETH_RX_OFFLOAD_IPV4_CKSUM | RTE_ETH_RX_OFFLOAD_TCP_CKSUM;
    const uint64_t large = RTE_ETH_RX_OFFLOAD_TCP_LRO | RTE_ETH_RX_OFFLOAD_SCATTER;
    /* net_tap only emulates offloads. With them, that of DPDK 24.11 can refuse a frame for ever, for
     * example after one failed write, and all later frames wait behind it. */
    const bool stalls = RTE_VER_YEAR > 22 && is_driver(info, "net_tap");
    const uint64_t sending = stalls ? 0 : info->tx_offload_capa;
    conf->txmode.offloads = sending & RTE_ETH_TX_OFFLOAD_TCP_CKSUM;
    conf->rxmode.offloads = info->rx_offload_capa & checks;
    if (!plain && has_all(sending, segmentation)) {
        conf->txmode.offloads |= segmentation;
    }
    if (!plain && has_all(info->rx_offload_capa, large | RTE_ETH_RX_OFFLOAD_TCP_CKSUM)) {
        conf->rxmode.offloads |= large;
        conf->rxmode.max_lro_pkt_size = RTE_MIN(info->max_lro_pkt_size, (uint32_t)UINT16_MAX);
    }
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
            (uint16_t)(i % rss->shard_count % port->queue_count);
    }
    return rte_eth_dev_rss_reta_update(port->number, table, (uint16_t)rss->table_size) == 0;
}

static int start_queues(struct rb_dpdk_port *port, uint16_t rx, uint16_t tx)
{
    int socket = rte_eth_dev_socket_id(port->number), error = 0;
    for (uint16_t i = 0; i < port->queue_count && error == 0; i++) {
        error = rte_eth_rx_queue_setup(port->number, i, rx, socket, NULL, port->pool);
        error = error != 0 ? error : rte_eth_tx_queue_setup(port->number, i, tx, socket, NULL);
    }
    return error != 0 ? error : rte_eth_dev_start(port->number);
}

static void describe(struct rb_dpdk_port *port, const struct rte_eth_conf *conf, bool steers)
{
    char name[RTE_ETH_NAME_MAX_LEN] = "";
    (void)rte_eth_dev_get_name_by_port(port->number, name);
    snprintf(port->description, sizeof(port->description),
             "port=%s queues=%u rss=%s checksums=%s segmentation=%s large_receive=%s", name,
             port->queue_count, steers ? "port" : "software", port->offload ? "port" : "software",
             port->joined_max > 0 ? "port" : "software",
             (conf->rxmode.offloads & RTE_ETH_RX_OFFLOAD_TCP_LRO) != 0 ? "port" : "software");
}

/* `plain`: without RSS, segmentation and large receive. Returns DPDK's error. */
static int configure(struct rb_dpdk_port *port, const struct rb_dpdk_options *options,
                     const struct rte_eth_dev_info *info, bool plain, struct rte_eth_conf *ret_conf)
{
    /* memif claims the limit of Ethernet, but has only that of its buffers (bsize). */
    struct rte_eth_conf conf = { .rxmode.mtu = is_driver(info, "net_memif") ? 0 : port->view.mtu };
    bool hashes = !plain && port->queue_count > 1 && info->reta_size >= shards_of(options) &&
                  info->reta_size <= TABLE_MAX && info->hash_key_size <= RB_RSS_KEY_BYTES &&
                  has_all(info->flow_type_rss_offloads, RTE_ETH_RSS_NONFRAG_IPV4_TCP);
    rb_rss_init(&port->view.rss, port->view.address.ip, hashes ? info->reta_size : TABLE_DEFAULT,
                shards_of(options));
    if (hashes) {
        conf.rxmode.mq_mode = RTE_ETH_MQ_RX_RSS;
        conf.rx_adv_conf.rss_conf =
            (struct rte_eth_rss_conf){ .rss_key = (uint8_t *)(uintptr_t)rb_rss_key,
                                       .rss_key_len = info->hash_key_size,
                                       .rss_hf = RTE_ETH_RSS_NONFRAG_IPV4_TCP };
    }
    if (!options->no_offloads) {
        choose_offloads(info, plain, &conf);
    }
    port->offload = has_all(conf.txmode.offloads, RTE_ETH_TX_OFFLOAD_TCP_CKSUM);
    port->joined_max = has_all(conf.txmode.offloads, RTE_ETH_TX_OFFLOAD_TCP_TSO)
                           ? RTE_MIN(info->tx_desc_lim.nb_seg_max, JOINED_MAX)
                           : 0;
    *ret_conf = conf;
    return rte_eth_dev_configure(port->number, port->queue_count, port->queue_count, &conf);
}

static enum rb_err set_up_port(struct rb_dpdk_port *port, const struct rb_dpdk_options *options,
                               char why[RB_DPDK_WHY_MAX])
{
    struct rte_eth_dev_info info;
    struct rte_eth_conf conf;
    struct rte_ether_addr mac;
    int error = rte_eth_dev_info_get(port->number, &info);
    error = error != 0 ? error : rte_eth_macaddr_get(port->number, &mac);
    error = error != 0 ? error : rte_eth_dev_get_mtu(port->number, &port->view.mtu);
    if (error != 0) {
        return fail_port(error, "to describe itself", why);
    }
    memcpy(port->view.mac, mac.addr_bytes, sizeof(port->view.mac));
    port->view.mtu = options->mtu > 0 ? (uint16_t)options->mtu : port->view.mtu;
    uint16_t rx =
        (uint16_t)(options->rx_descriptors > 0 ? options->rx_descriptors : DESCRIPTORS_DEFAULT);
    uint16_t tx =
        (uint16_t)(options->tx_descriptors > 0 ? options->tx_descriptors : DESCRIPTORS_DEFAULT);
    enum rb_err err = choose_queues(port, options, &info, (uint32_t)rx + tx, why);
    if (err != RB_OK) {
        return err;
    }
    /* A card may refuse a combination of what it offers. */
    error = configure(port, options, &info, false, &conf);
    error = error == 0 ? 0 : configure(port, options, &info, true, &conf);
    if (error != 0) {
        return fail_port(error, "its configuration (is the MTU too large?)", why);
    }
    if (port->joined_max > 0 && is_driver(&info, "net_tap")) {
        port->view.mtu -= RTE_ETHER_HDR_LEN; /* it counts this header when it cuts segments */
    }
    error = rte_eth_dev_adjust_nb_rx_tx_desc(port->number, &rx, &tx);
    if (error != 0) {
        return fail_port(error, "so many descriptors", why);
    }
    err = make_pool(port, options, &info, (uint32_t)rx + tx, why);
    err = err != RB_OK ? err : make_inboxes(port, shards_of(options));
    if (err != RB_OK) {
        return err;
    }
    error = start_queues(port, rx, tx);
    if (error != 0) {
        return fail_port(error, "to start", why);
    }
    describe(port, &conf, conf.rxmode.mq_mode == RTE_ETH_MQ_RX_RSS && set_table(port));
    return RB_OK;
}

/* The frames that still wait in queues and inboxes go with the pool. */
static void free_port(struct rb_dpdk_port *port)
{
    for (uint32_t i = 0; i < port->view.rss.shard_count; i++) {
        rb_assert(!atomic_load(&port->queues[i].attached));
        free(port->queues[i].inbox);
    }
    rte_mempool_free(port->pool);
    free(port);
    atomic_flag_clear(&taken);
}

enum rb_err rb_dpdk_open(const struct rb_dpdk_options *options, struct rb_dpdk_port **ret_port,
                         char why[RB_DPDK_WHY_MAX])
{
    why[0] = 0;
    if (atomic_flag_test_and_set(&taken)) {
        snprintf(why, RB_DPDK_WHY_MAX, "this process has a DPDK port already; it can have one");
        return RB_ERR_IN_USE;
    }
    size_t bytes = sizeof(struct rb_dpdk_port) + shards_of(options) * sizeof(struct dpdk_queue);
    struct rb_dpdk_port *port = aligned_alloc(RTE_CACHE_LINE_SIZE, bytes);
    if (port == NULL) {
        atomic_flag_clear(&taken);
        return RB_ERR_MEMORY;
    }
    memset(port, 0, bytes);
    enum rb_err err = take_options(port, options, why);
    err = err != RB_OK ? err : rb_dpdk_eal_start(options, why);
    err = err != RB_OK ? err : find_port(options, &port->number, why);
    err = err != RB_OK ? err : set_up_port(port, options, why);
    if (err != RB_OK) {
        free_port(port);
        return err;
    }
    *ret_port = port;
    return RB_OK;
}

static void remember_device(const struct rte_device *device)
{
    const struct rte_devargs *args = rte_dev_devargs(device);
    snprintf(closed_bus, sizeof(closed_bus), "%s", rte_bus_name(rte_dev_bus(device)));
    snprintf(closed_device, sizeof(closed_device), "%s", rte_dev_name(device));
    snprintf(closed_args, sizeof(closed_args), "%s",
             args != NULL && args->args != NULL ? args->args : "");
}

void rb_dpdk_close(struct rb_dpdk_port *port)
{
    if (port == NULL) {
        return;
    }
    struct rte_eth_dev_info info;
    bool known = rte_eth_dev_info_get(port->number, &info) == 0 && info.device != NULL;
    if (known) {
        remember_device(info.device);
    }
    (void)rte_eth_dev_stop(port->number);
    (void)rte_eth_dev_close(port->number);
    if (known) {
        (void)rte_dev_remove(info.device);
    }
    free_port(port);
}
