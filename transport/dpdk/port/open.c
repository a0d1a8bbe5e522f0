/* open.c - opens and closes the port: its options and its memory.
 *
 * 1. All queues share one pool of frames, since frames move between shards. Each shard may keep
 *    unread bytes in its share of the frames that the rings do not need, so the port can always
 *    receive.
 * 2. Rings between threads use relaxed tail sync (RTS): in DPDK's default mode, a thread that is
 *    preempted in the middle of an operation would block all others.
 * 3. A process has one port at a time.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <rte_malloc.h>
#include <rte_mbuf_pool_ops.h>

#include "ringbus/bounds.h"
#include "ringbus/check.h"
#include "transport/dpdk/port/port.h"

#define KEPT_DEFAULT 4096 /* of a shard: frames that wait, unless mbufs says otherwise */
#define KEPT_DEFAULT_ALL 65536
#define KEPT_MIN 128
#define CACHE_FRAMES 256
#define BUSY_FRAMES (DPDK_TX_QUEUE + RB_EVENTS_MAX + 2 * DPDK_BURST + CACHE_FRAMES)
#define LACP_FRAME_BYTES 1024 /* with what a pool adds, and to spare */
#define INBOX_FRAMES 4096
#define WINDOW_DEFAULT (8U << 20)
#define WINDOW_MIN (16U << 10)
#define WINDOW_MAX (16U << 20) /* TCP_RCV_SCALE */
#define CONNS_DEFAULT 65536
#define IDLE_DEFAULT_NS 100000
#define MTU_MIN 576

static atomic_flag taken = ATOMIC_FLAG_INIT; /* invariant 3 */
static struct rb_log no_log = { .fd = -1 };

/* ---- what others want to know ---- */

const struct dpdk_port_view *rb_dpdk_port_view(const struct rb_dpdk_port *port)
{
    return &port->view;
}

struct rb_log *rb_dpdk_port_log(const struct rb_dpdk_port *port)
{
    return port->log;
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
    const struct rb_network *ipv4 = &options->networks.ipv4;
    if (rb_networks_first(&options->networks)->family == 0 ||
        (ipv4->address.family != 0 && (ipv4->prefix < 1 || ipv4->prefix > 32))) {
        snprintf(why, RB_DPDK_WHY_MAX, "the port needs an address with a prefix");
        return RB_ERR_INVALID;
    }
    rb_assert(options->bond_port_count <= RB_BOND_CARDS_MAX &&
              options->networks.ipv6.prefix <= 128);
    if (window < WINDOW_MIN || window > WINDOW_MAX) {
        return refuse(RB_ERR_INVALID, why, "the window", window, WINDOW_MIN, WINDOW_MAX);
    }
    if (options->mtu != 0 && (options->mtu < MTU_MIN || options->mtu > RB_DPDK_MTU_MAX)) {
        return refuse(RB_ERR_INVALID, why, "the MTU", options->mtu, MTU_MIN, RB_DPDK_MTU_MAX);
    }
    *view = (struct dpdk_port_view){
        .networks = options->networks,
        .rss.shard_count = options->shard_count,
        .window_bytes = window,
        .conns_max = options->conns_max > 0 ? options->conns_max : CONNS_DEFAULT,
        .idle = options->idle,
        .idle_ns = options->idle_ns > 0 ? options->idle_ns : IDLE_DEFAULT_NS,
    };
    port->vlan = options->vlan;
    port->log = options->log != NULL ? options->log : &no_log;
    port->drop_percent = options->drop_percent;
    return RB_OK;
}

/* As rte_pktmbuf_pool_create, with invariant 2. */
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

/* The bonding driver makes a pool for each card when its link comes up, and aborts if it cannot. */
static bool has_memory_for_lacp(const struct rb_dpdk_port *port)
{
    if (port->bond != RB_BOND_LACP) {
        return true;
    }
    const size_t frames =
        (size_t)port->card_count * port->plan.queue_count * port->plan.tx_descriptors;
    void *room = rte_malloc_socket(NULL, frames * LACP_FRAME_BYTES, 0, port->cards[0].node);
    const bool has = room != NULL;
    rte_free(room);
    return has;
}

/* Invariant 1. */
static enum rb_err make_pool(struct rb_dpdk_port *port, const struct rb_dpdk_options *options,
                             char why[RB_DPDK_WHY_MAX])
{
    uint32_t shards = options->shard_count, busy = port->plan.ring_frames + BUSY_FRAMES;
    uint32_t count = options->mbufs > 0
                         ? options->mbufs
                         : busy + RTE_MIN(shards * KEPT_DEFAULT, (uint32_t)KEPT_DEFAULT_ALL);
    if (count < busy + shards * KEPT_MIN) {
        return refuse(RB_ERR_INVALID, why, "the number of mbufs", count, busy + shards * KEPT_MIN,
                      UINT32_MAX);
    }
    uint32_t share = (count - busy) / shards, cache = RTE_MIN(share / 8, (uint32_t)CACHE_FRAMES);
    port->view.kept_max = share - cache * 3 / 2; /* a cache grows to that before it gives back */
    uint32_t frame = (uint32_t)rb_max(port->plan.mtu, port->plan.conf.rxmode.mtu) +
                     RTE_ETHER_HDR_LEN + RTE_ETHER_CRC_LEN + 2 * RTE_VLAN_HLEN;
    /* Intel's cards count a buffer's size in KiB. */
    frame = frame > RTE_MBUF_DEFAULT_DATAROOM ? RTE_ALIGN(frame, 1024) : RTE_MBUF_DEFAULT_DATAROOM;
    port->pool = create_pool(count, cache, (uint16_t)(frame + RTE_PKTMBUF_HEADROOM),
                             port->cards[0].node, port->plan.dense_pool);
    if (port->pool == NULL || !has_memory_for_lacp(port)) {
        snprintf(why, RB_DPDK_WHY_MAX,
                 "DPDK has no memory for %u frames of %u bytes: give it more (huge pages, or the "
                 "EAL argument \"-m\"), or ask for fewer mbufs",
                 count, frame);
        rb_dpdk_eal_quote(why);
        return RB_ERR_MEMORY;
    }
    return RB_OK;
}

/* Invariant 2. */
struct rte_ring *rb_dpdk_ring_create(uint32_t count)
{
    struct rte_ring *ring = aligned_alloc(RTE_CACHE_LINE_SIZE, (size_t)rte_ring_get_memsize(count));
    if (ring != NULL) {
        const int error = rte_ring_init(ring, "ringbus", count, RING_F_MP_RTS_ENQ | RING_F_SC_DEQ);
        rb_assert(error == 0);
    }
    return ring;
}

static enum rb_err set_up(struct rb_dpdk_port *port, const struct rb_dpdk_options *options,
                          char why[RB_DPDK_WHY_MAX])
{
    struct dpdk_abilities abilities;
    const int error = rb_dpdk_cards_describe(port, &abilities);
    enum rb_err err = error != 0 ? rb_dpdk_refused(error, "to describe itself", why)
                                 : rb_dpdk_fit(&abilities, options, &port->plan, why);
    err = err != RB_OK ? err : make_pool(port, options, why);
    for (uint32_t i = 0; i < options->shard_count && err == RB_OK; i++) {
        port->queues[i].inbox = rb_dpdk_ring_create(INBOX_FRAMES);
        err = port->queues[i].inbox == NULL ? RB_ERR_MEMORY : RB_OK;
    }
    return err != RB_OK ? err : rb_dpdk_watch_start(port, why);
}

enum rb_err rb_dpdk_open(const struct rb_dpdk_options *given, struct rb_dpdk_port **ret_port,
                         char why[RB_DPDK_WHY_MAX])
{
    struct rb_dpdk_options options = *given;
    char found[DPDK_PCI_NAME_BYTES];
    why[0] = 0;
    if (atomic_flag_test_and_set(&taken)) {
        snprintf(why, RB_DPDK_WHY_MAX, "this process has a DPDK port already; it can have one");
        return RB_ERR_IN_USE;
    }
    options.shard_count = (uint32_t)rb_max(options.shard_count, 1);
    size_t bytes = sizeof(struct rb_dpdk_port) + options.shard_count * sizeof(struct dpdk_queue);
    struct rb_dpdk_port *port = aligned_alloc(RTE_CACHE_LINE_SIZE, bytes);
    if (port == NULL) {
        atomic_flag_clear(&taken);
        return RB_ERR_MEMORY;
    }
    memset(port, 0, bytes);
    enum rb_err err = take_options(port, &options, why);
    if (err == RB_OK && options.port == NULL && options.bond == RB_BOND_NONE &&
        !rb_dpdk_eal_names_devices(&options)) {
        err = rb_dpdk_pci_find(found, why);
        options.port = found;
    }
    err = err != RB_OK ? err : rb_dpdk_eal_start(&options, why);
    err = err != RB_OK ? err : rb_dpdk_cards_open(port, &options, why);
    err = err != RB_OK ? err : set_up(port, &options, why);
    if (err != RB_OK) {
        rb_dpdk_close(port);
        return err;
    }
    *ret_port = port;
    return RB_OK;
}

/* The frames that still wait in queues and inboxes go with the pool. */
void rb_dpdk_close(struct rb_dpdk_port *port)
{
    if (port == NULL) {
        return;
    }
    for (uint32_t i = 0; i < port->view.rss.shard_count; i++) {
        rb_assert(!atomic_load(&port->queues[i].attached));
        free(port->queues[i].inbox);
    }
    rb_dpdk_capture_free(port);
    rb_dpdk_watch_stop(port);
    rb_dpdk_cards_close(port);
    rte_mempool_free(port->pool);
    free(port);
    atomic_flag_clear(&taken);
}
