/* receive.c - a shard's side of the port, and its frames from its receive queue and its inbox.
 *
 *   receive queue --> our VLAN and address? --> owner by RSS? --this shard--> check, join --> stack
 *                                                    `--another--> its inbox ---^
 *
 * 1. The hash is computed here for each segment, whatever the port did. So a port may have fewer
 *    queues than there are shards, or choose them by other rules: that only costs time.
 * 2. Received frames are lent to the stack where they lie, each buffer with DPDK_WRAP_BYTES beside
 *    it; the stack gives the buffers back one by one.
 * 3. Each shard has its own tables of neighbours. The shard that receives an ARP frame answers it,
 *    and gives the others a copy as a reply, from which they learn without answering. They also get
 *    a copy of each advertisement of an IPv6 neighbour.
 */
#include <netinet/icmp6.h>
#include <string.h>

#include <rte_arp.h>

#include "ringbus/check.h"
#include "transport/dpdk/port/port.h"

#define DROP_SEED 11
#define VLAN_ID_MASK 0xFFF

/* ---- between shards ---- */

uint32_t rb_dpdk_queue_owner(const struct dpdk_queue *queue, const struct dpdk_frame *frame)
{
    const struct rb_rss *rss = &queue->port->view.rss;
    struct dpdk_too_big report;
    if (frame->tcp != NULL) {
        return rb_rss_owner(rss, rb_dpdk_packet_ends(&frame->packet, (const uint8_t *)frame->tcp));
    }
    return frame->packet.family != 0 &&
                   rb_dpdk_packet_is_too_big(rb_dpdk_frame_ip(frame), &frame->packet, &report)
               ? rb_rss_owner(rss, report.ends)
               : queue->shard;
}

void rb_dpdk_queue_hand_over(struct dpdk_queue *queue, uint32_t owner, struct rte_mbuf **mbufs,
                             uint32_t count)
{
    struct rte_ring *inbox = queue->port->queues[owner].inbox;
    for (uint32_t i = rte_ring_enqueue_burst(inbox, (void **)mbufs, count, NULL); i < count; i++) {
        dpdk_drop(queue, mbufs[i]);
    }
}

/* An ARP frame for our address, or a gratuitous one. */
static bool is_arp_news(const struct dpdk_queue *queue, const struct rte_mbuf *mbuf)
{
    const struct rte_ether_hdr *ether = rte_pktmbuf_mtod(mbuf, struct rte_ether_hdr *);
    const struct rte_arp_hdr *arp = (const struct rte_arp_hdr *)(ether + 1);
    return ether->ether_type == RTE_BE16(RTE_ETHER_TYPE_ARP) &&
           mbuf->data_len >= sizeof(*ether) + sizeof(*arp) &&
           (dpdk_is_own(queue->port, 4, (const uint8_t *)&arp->arp_data.arp_tip) ||
            arp->arp_data.arp_tip == arp->arp_data.arp_sip);
}

/* Invariant 3. */
static void share_neighbour(struct dpdk_queue *queue, const struct dpdk_frame *frame)
{
    const struct rte_mbuf *mbuf = frame->first;
    const struct rb_slice ip = rb_dpdk_frame_ip(frame);
    const bool arp = is_arp_news(queue, mbuf);
    if (!arp && (frame->packet.protocol != IPPROTO_ICMPV6 || ip.len <= frame->packet.header_bytes ||
                 ip.ptr[frame->packet.header_bytes] != ND_NEIGHBOR_ADVERT)) {
        return;
    }
    for (uint32_t i = 0; i < queue->port->view.rss.shard_count; i++) {
        struct rte_mbuf *copy =
            i == queue->shard ? NULL : rte_pktmbuf_copy(mbuf, queue->port->pool, 0, mbuf->data_len);
        if (copy == NULL) {
            continue;
        }
        if (arp) {
            rte_pktmbuf_mtod_offset(copy, struct rte_arp_hdr *, RTE_ETHER_HDR_LEN)->arp_opcode =
                RTE_BE16(RTE_ARP_OP_REPLY);
        }
        rb_dpdk_queue_hand_over(queue, i, &copy, 1);
    }
}

/* ---- frames in ---- */

/* Takes the frame's VLAN tag off, and says whether it was ours. A tag with ID 0 is as none. */
static bool untag(const struct dpdk_queue *queue, struct rte_mbuf *mbuf)
{
    if (mbuf->data_len <= RTE_ETHER_HDR_LEN + RTE_VLAN_HLEN) {
        return false;
    }
    if ((mbuf->ol_flags & RTE_MBUF_F_RX_VLAN_STRIPPED) == 0) {
        (void)rte_vlan_strip(mbuf);
    }
    const bool tagged = (mbuf->ol_flags & RTE_MBUF_F_RX_VLAN_STRIPPED) != 0;
    return (tagged ? mbuf->vlan_tci & VLAN_ID_MASK : 0) == queue->port->vlan;
}

/* Tells shard 0 when another host advertises our IPv6 address. Source: RFC 4861, 7.1.2. */
static void notice_claim(struct rb_dpdk_port *port, const struct dpdk_frame *frame)
{
    const struct rb_slice ip = rb_dpdk_frame_ip(frame);
    const uint8_t *const icmp = ip.ptr + frame->packet.header_bytes;
    const uint8_t *const mac = rte_pktmbuf_mtod_offset(frame->first, uint8_t *, RTE_ETHER_ADDR_LEN);
    if (frame->packet.family == 6 && port->view.networks.ipv6.address.family != 0 &&
        ip.ptr[offsetof(struct rte_ipv6_hdr, hop_limits)] == UINT8_MAX &&
        ip.len >= frame->packet.header_bytes + sizeof(struct nd_neighbor_advert) &&
        icmp[0] == ND_NEIGHBOR_ADVERT &&
        dpdk_is_own(port, 6, icmp + offsetof(struct nd_neighbor_advert, nd_na_target)) &&
        memcmp(mac, port->view.mac, RTE_ETHER_ADDR_LEN) != 0) {
        uint64_t claimant = 0;
        memcpy(&claimant, mac, RTE_ETHER_ADDR_LEN);
        atomic_store(&port->shared.claimant, claimant);
    }
}

/* A frame from outside that claims our address would be answered to ourselves. */
static bool is_for_us(const struct dpdk_queue *queue, const struct dpdk_frame *frame)
{
    const struct rb_dpdk_port *port = queue->port;
    const uint8_t *to = rte_pktmbuf_mtod(frame->first, uint8_t *);
    const uint8_t family = frame->packet.family;
    return ((to[0] & 1) != 0 || memcmp(to, port->view.mac, RTE_ETHER_ADDR_LEN) == 0) &&
           (family == 0 || (rb_networks_of(&port->view.networks, family)->address.family != 0 &&
                            !dpdk_is_own(port, family, frame->packet.source)));
}

/* The frames of one call for the stack; the last may still grow. */
struct arrivals {
    struct rte_mbuf **mbufs;
    uint32_t count;
    struct dpdk_frame last;
};

static void keep(struct dpdk_queue *queue, struct arrivals *arrivals,
                 const struct dpdk_frame *frame)
{
    if (!rb_dpdk_frame_is_intact(frame)) {
        dpdk_drop(queue, frame->first);
    } else if (!rb_dpdk_frame_join(&arrivals->last, frame)) {
        arrivals->mbufs[arrivals->count++] = frame->first;
        arrivals->last = *frame;
    }
}

/* A received frame is not in this core's cache, and the hardware prefetcher stops at each buffer. */
static void prefetch(const struct rte_mbuf *mbuf)
{
    for (uint32_t at = 0; at < mbuf->data_len && at < RTE_ETHER_MAX_LEN;
         at += RTE_CACHE_LINE_SIZE) {
        rte_prefetch0(rte_pktmbuf_mtod_offset(mbuf, void *, at));
    }
}

/* Invariant 1. Returns how many frames the port gave. */
static uint32_t take_from_port(struct dpdk_queue *queue, struct arrivals *arrivals)
{
    struct rte_mbuf *burst[DPDK_BURST], *run[DPDK_BURST]; /* run: for one other shard */
    uint32_t count = rte_eth_rx_burst(queue->port->number, queue->shard, burst, DPDK_BURST);
    uint32_t run_count = 0, run_owner = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (i + 1 < count) {
            prefetch(burst[i + 1]);
        }
        queue->counts.bytes_in += burst[i]->pkt_len;
        if (atomic_load(&queue->port->capturing)) {
            rb_dpdk_capture_frame(queue->port, burst[i]);
        }
        const bool in_vlan = untag(queue, burst[i]);
        const struct dpdk_frame frame = rb_dpdk_frame_read(burst[i]);
        const uint32_t owner = rb_dpdk_queue_owner(queue, &frame);
        if (in_vlan && frame.packet.protocol == IPPROTO_ICMPV6) {
            notice_claim(queue->port, &frame);
        }
        if (dpdk_falls(queue)) {
            dpdk_drop(queue, burst[i]);
        } else if (!in_vlan || !is_for_us(queue, &frame)) {
            rte_pktmbuf_free(burst[i]);
        } else if (owner == queue->shard) {
            if (frame.tcp == NULL) {
                share_neighbour(queue, &frame);
            }
            keep(queue, arrivals, &frame);
        } else {
            if (run_count > 0 && owner != run_owner) {
                rb_dpdk_queue_hand_over(queue, run_owner, run, run_count);
                run_count = 0;
            }
            run_owner = owner;
            run[run_count++] = burst[i];
            queue->counts.frames_handed++;
        }
    }
    if (run_count > 0) {
        rb_dpdk_queue_hand_over(queue, run_owner, run, run_count);
    }
    queue->counts.frames_in += count;
    return count;
}

uint32_t rb_dpdk_queue_receive(struct dpdk_queue *queue, struct rte_mbuf *mbufs[2 * DPDK_BURST],
                               uint32_t *ret_seen_count)
{
    struct arrivals arrivals = { .mbufs = mbufs };
    struct rte_mbuf *burst[DPDK_BURST];
    uint32_t count = rte_ring_sc_dequeue_burst(queue->inbox, (void **)burst, DPDK_BURST, NULL);
    for (uint32_t i = 0; i < count; i++) {
        struct dpdk_frame frame = rb_dpdk_frame_read(burst[i]);
        keep(queue, &arrivals, &frame);
    }
    const uint32_t pause = atomic_load(&queue->port->pause);
    if (pause % 2 != 0) {
        atomic_store(&queue->seen_pause, pause);
    } else if (queue->shard < queue->port->plan.queue_count) {
        count += take_from_port(queue, &arrivals);
    }
    *ret_seen_count = count;
    return arrivals.count;
}

struct dpdk_buffer rb_dpdk_buffer(struct rte_mbuf *mbuf)
{
    return (struct dpdk_buffer){ .next = mbuf->next,
                                 .wrap = rte_mbuf_to_priv(mbuf),
                                 .bytes = rte_pktmbuf_mtod(mbuf, uint8_t *),
                                 .len = mbuf->data_len,
                                 .frame_len = (uint16_t)mbuf->pkt_len };
}

void rb_dpdk_buffer_release(struct rte_mbuf *mbuf)
{
    rte_pktmbuf_free_seg(mbuf);
}

/* ---- begin and end ---- */

/* On the shard's thread. */
static void warn_of_other_node(struct rb_dpdk_port *port, uint32_t shard)
{
    for (uint32_t i = 0; i < port->card_count; i++) {
        const struct dpdk_card *card = &port->cards[i];
        char pci[DPDK_PCI_NAME_BYTES]; /* a virtual port has the node of the thread that made it */
        const int cpu =
            rb_dpdk_pci_name(card->name, pci) ? rb_dpdk_pci_foreign_cpu(card->node) : -1;
        if (cpu >= 0 && !atomic_flag_test_and_set(&port->warned_of_node)) {
            rb_log_wrn(port->log,
                       "DPDK: the card %s is on NUMA node %d, but shard %u may run on CPU %d of "
                       "another node, which is slower: start the server with \"numactl -N %d\"",
                       card->name, card->node, shard, cpu, card->node);
        }
    }
}

struct dpdk_queue *rb_dpdk_queue_attach(struct rb_dpdk_port *port, uint32_t shard)
{
    rb_assert(shard < port->view.rss.shard_count);
    struct dpdk_queue *queue = &port->queues[shard];
    if (atomic_exchange(&queue->attached, true)) {
        return NULL;
    }
    if (queue->port == NULL) {
        queue->port = port;
        queue->shard = shard;
        queue->ipv4 = port->plan.ipv4;
        queue->ipv6 = port->plan.ipv6;
        warn_of_other_node(port, shard);
        rb_env_seed(&queue->draw, DROP_SEED + shard);
    }
    (void)rte_thread_register(); /* for a cache of frames; without a free number it works slower */
    return queue;
}

void rb_dpdk_queue_detach(struct dpdk_queue *queue)
{
    rte_thread_unregister();
    atomic_store(&queue->attached, false);
}

void rb_dpdk_queue_count(const struct dpdk_queue *queue, struct rb_port_stats *ret_stats)
{
    *ret_stats = queue->counts;
    if (queue->shard == 0) {
        ret_stats->mbufs_used = rte_mempool_in_use_count(queue->port->pool);
        rb_dpdk_watch_count(queue->port, ret_stats);
    }
}
