/* queue.c - a shard's frames: from its receive queue and its inbox, to its transmit queue.
 *
 *   receive queue --> owner by RSS? --this shard--> check, join --> the stack
 *                          `--another--> its inbox ---^
 *
 * 1. The hash is computed here for each segment, whatever the port did. So a port may have fewer
 *    queues than there are shards, or choose them by other rules: that only costs time.
 * 2. Received frames are lent to the stack where they lie, each buffer with DPDK_WRAP_BYTES beside
 *    it; the stack gives the buffers back one by one. Sent bytes are copied into a frame of the
 *    port, so no byte of a connection is read after the call.
 * 3. Frames that the port does not take wait in `tx`; when that is full the stack is refused and
 *    tries again. Shards that share a transmit queue never wait for it: they try again, too.
 * 4. Each shard has its own table of neighbours. The shard that receives an ARP frame answers it,
 *    and gives the others a copy as a reply, from which they learn without answering.
 * 5. A frame to the port's own address goes to the inbox of its owner: a list of routes often names
 *    the server itself, which finds that out by connecting.
 */
#include <string.h>

#include <rte_arp.h>
#include <rte_ethdev.h>

#include "ringbus/check.h"
#include "transport/dpdk/port.h"

#define DROP_SEED 11           /* some others lose the same segment five times in a row early on */
#define JOINED_PAYLOAD_MIN 536 /* cards refuse to cut very short segments */

static bool falls(struct dpdk_queue *queue)
{
    uint32_t percent = queue->port->drop_percent;
    return percent > 0 && rb_env_below(&queue->draw, 100) < percent;
}

static void drop(struct dpdk_queue *queue, struct rte_mbuf *mbuf)
{
    queue->counts.frames_dropped++;
    rte_pktmbuf_free(mbuf);
}

static bool is_own(const struct dpdk_queue *queue, uint32_t ip)
{
    return memcmp(&ip, queue->port->view.address.ip, sizeof(ip)) == 0;
}

/* ---- between shards ---- */

static uint32_t owner_of(const struct dpdk_queue *queue, const struct dpdk_frame *frame)
{
    if (frame->tcp == NULL) {
        return queue->shard;
    }
    struct rb_rss_ends ends = { frame->ip->src_addr, frame->tcp->src_port, frame->tcp->dst_port };
    return rb_rss_owner(&queue->port->view.rss, ends);
}

/* Takes the frames. */
static void hand_over(struct dpdk_queue *queue, uint32_t owner, struct rte_mbuf **mbufs,
                      uint32_t count)
{
    struct rte_ring *inbox = queue->port->queues[owner].inbox;
    for (uint32_t i = rte_ring_enqueue_burst(inbox, (void **)mbufs, count, NULL); i < count; i++) {
        drop(queue, mbufs[i]);
    }
}

/* Invariant 4. Copies only ARP frames for our address, and gratuitous ones. */
static void share_neighbour(struct dpdk_queue *queue, const struct rte_mbuf *mbuf)
{
    const struct rte_ether_hdr *ether = rte_pktmbuf_mtod(mbuf, struct rte_ether_hdr *);
    const struct rte_arp_hdr *arp = (const struct rte_arp_hdr *)(ether + 1);
    if (ether->ether_type != RTE_BE16(RTE_ETHER_TYPE_ARP) ||
        mbuf->data_len < sizeof(*ether) + sizeof(*arp) ||
        (!is_own(queue, arp->arp_data.arp_tip) && arp->arp_data.arp_tip != arp->arp_data.arp_sip)) {
        return;
    }
    for (uint32_t i = 0; i < queue->port->view.rss.shard_count; i++) {
        struct rte_mbuf *copy =
            i == queue->shard ? NULL : rte_pktmbuf_copy(mbuf, queue->port->pool, 0, mbuf->data_len);
        if (copy != NULL) {
            rte_pktmbuf_mtod_offset(copy, struct rte_arp_hdr *, sizeof(*ether))->arp_opcode =
                RTE_BE16(RTE_ARP_OP_REPLY);
            hand_over(queue, i, &copy, 1);
        }
    }
}

/* ---- frames in ---- */

/* A frame from outside that claims our address would be answered to ourselves (invariant 5). */
static bool is_for_us(const struct dpdk_queue *queue, const struct dpdk_frame *frame)
{
    const uint8_t *to = rte_pktmbuf_mtod(frame->first, uint8_t *);
    return frame->first->data_len > RTE_ETHER_HDR_LEN &&
           ((to[0] & 1) != 0 || memcmp(to, queue->port->view.mac, RTE_ETHER_ADDR_LEN) == 0) &&
           (frame->ip == NULL || !is_own(queue, frame->ip->src_addr));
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
        drop(queue, frame->first);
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
        struct dpdk_frame frame = rb_dpdk_frame_read(burst[i]);
        uint32_t owner = owner_of(queue, &frame);
        queue->counts.bytes_in += burst[i]->pkt_len;
        if (falls(queue)) {
            drop(queue, burst[i]);
        } else if (!is_for_us(queue, &frame)) {
            rte_pktmbuf_free(burst[i]);
        } else if (owner == queue->shard) {
            share_neighbour(queue, burst[i]);
            keep(queue, arrivals, &frame);
        } else {
            if (run_count > 0 && owner != run_owner) {
                hand_over(queue, run_owner, run, run_count);
                run_count = 0;
            }
            run_owner = owner;
            run[run_count++] = burst[i];
            queue->counts.frames_handed++;
        }
    }
    if (run_count > 0) {
        hand_over(queue, run_owner, run, run_count);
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
    if (queue->shard < queue->port->queue_count) {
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

/* ---- frames out ---- */

static void seal_open(struct dpdk_queue *queue)
{
    if (queue->open.first != NULL) {
        rb_dpdk_frame_seal(&queue->open, queue->port->offload);
        queue->open = (struct dpdk_frame){ 0 };
    }
}

bool rb_dpdk_queue_flush(struct dpdk_queue *queue)
{
    struct rb_dpdk_port *port = queue->port;
    if (queue->tx_count == 0) {
        return true;
    }
    uint16_t number = (uint16_t)(queue->shard % port->queue_count);
    atomic_bool *taken = &port->queues[number].tx_taken;
    if (atomic_exchange_explicit(taken, true, memory_order_acquire)) {
        return false; /* invariant 3 */
    }
    seal_open(queue);
    uint32_t sent = 0;
    while (sent < queue->tx_count) {
        uint16_t part = (uint16_t)RTE_MIN(queue->tx_count - sent, (uint32_t)DPDK_BURST);
        uint16_t taken_count = rte_eth_tx_burst(port->number, number, queue->tx + sent, part);
        sent += taken_count;
        if (taken_count < part) {
            break;
        }
    }
    atomic_store_explicit(taken, false, memory_order_release);
    queue->tx_count -= sent;
    queue->counts.frames_out += sent;
    memmove(queue->tx, queue->tx + sent, queue->tx_count * sizeof(struct rte_mbuf *));
    return queue->tx_count == 0;
}

uint8_t *rb_dpdk_queue_begin(struct dpdk_queue *queue, uint32_t len)
{
    rb_assert(queue->begun == NULL);
    if (queue->tx_count == DPDK_TX_QUEUE) {
        (void)rb_dpdk_queue_flush(queue);
        if (queue->tx_count == DPDK_TX_QUEUE) {
            return NULL; /* invariant 3 */
        }
    }
    struct rte_mbuf *mbuf = rte_pktmbuf_alloc(queue->port->pool);
    if (mbuf == NULL) {
        return NULL;
    }
    uint8_t *bytes = (uint8_t *)rte_pktmbuf_append(mbuf, (uint16_t)len);
    rb_assert(bytes != NULL); /* the stack keeps to the MTU */
    queue->begun = mbuf;
    return bytes;
}

/* The port must split a joined frame into lwIP's segments: lwIP retransmits whole segments only. */
static bool may_join(const struct dpdk_queue *queue, const struct dpdk_frame *next)
{
    const struct dpdk_frame *open = &queue->open;
    if (open->tcp == NULL || open->first->nb_segs >= queue->port->joined_max) {
        return false;
    }
    uint32_t each = open->first->data_len - open->header_bytes;
    return each >= JOINED_PAYLOAD_MIN && open->payload_bytes % each == 0 &&
           next->payload_bytes <= each;
}

void rb_dpdk_queue_commit(struct dpdk_queue *queue)
{
    struct rte_mbuf *mbuf = queue->begun;
    struct dpdk_frame frame = rb_dpdk_frame_read(mbuf);
    queue->begun = NULL;
    if (frame.ip != NULL && is_own(queue, frame.ip->dst_addr)) { /* invariant 5 */
        rb_dpdk_frame_seal(&frame, false);
        hand_over(queue, owner_of(queue, &frame), &mbuf, 1);
        return;
    }
    queue->counts.bytes_out += mbuf->pkt_len;
    if (falls(queue)) {
        drop(queue, mbuf);
    } else if (may_join(queue, &frame) && rb_dpdk_frame_join(&queue->open, &frame)) {
        queue->counts.frames_out++; /* the port sends it as a frame of its own */
    } else {
        seal_open(queue);
        queue->open = frame;
        queue->tx[queue->tx_count++] = mbuf;
    }
}

/* ---- begin and end ---- */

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

void rb_dpdk_queue_count(const struct dpdk_queue *queue, struct rb_dpdk_stats *ret_stats)
{
    struct rte_eth_stats of_port;
    *ret_stats = queue->counts;
    if (queue->shard == 0) {
        ret_stats->mbufs_used = rte_mempool_in_use_count(queue->port->pool);
        if (rte_eth_stats_get(queue->port->number, &of_port) == 0) {
            ret_stats->frames_dropped += of_port.imissed + of_port.ierrors + of_port.rx_nombuf;
        }
    }
}
