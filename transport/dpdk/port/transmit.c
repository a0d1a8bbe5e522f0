/* transmit.c - a shard's frames on their way to its transmit queue.
 *
 *   the stack --copy--> join --> checksums, VLAN tag --> `tx` --> rte_eth_tx_prepare --> the port
 *
 * 1. Frames that the port does not take wait in `tx`; when that is full the stack is refused and
 *    tries again. Shards that share a transmit queue never wait for it: they try again, too.
 * 2. Frames that have waited for STUCK_NS are dropped: without a link they only grow old, and one
 *    that a driver never takes must not stop the others.
 * 3. If the driver refuses an offload that it has offered, that frame is dropped, and the shard does
 *    without from then on.
 * 4. A frame to the port's own address goes to the inbox of its owner: a list of routes often names
 *    the server itself, which finds that out by connecting.
 */
#include "ringbus/check.h"
#include "transport/dpdk/port/port.h"

#define JOINED_PAYLOAD_MIN 536 /* cards refuse to cut very short segments */
#define DATA_BUFFERS_MAX (DPDK_TX_QUEUE * 3 / 4)
#define STUCK_NS 500000000U

static struct dpdk_offloads offloads_for(const struct dpdk_queue *queue,
                                         const struct dpdk_frame *frame)
{
    return frame->packet.family == 4 ? queue->ipv4 : queue->ipv6;
}

static void seal_open(struct dpdk_queue *queue)
{
    struct rte_mbuf *mbuf = queue->open.first;
    if (mbuf == NULL) {
        return;
    }
    rb_dpdk_frame_seal(&queue->open, offloads_for(queue, &queue->open));
    queue->open.first = NULL;
    if (queue->port->vlan != 0) {
        mbuf->vlan_tci = queue->port->vlan;
        const int error = rte_vlan_insert(&mbuf);
        rb_assert(error == 0); /* the buffer is ours alone, and has its headroom */
    }
    if (atomic_load(&queue->port->capturing)) {
        rb_dpdk_capture_frame(queue->port, mbuf);
    }
}

/* Takes `count` frames out of `tx`, from `index` on. */
static void remove_frames(struct dpdk_queue *queue, uint32_t index, uint32_t count)
{
    queue->tx_count -= count;
    memmove(queue->tx + index, queue->tx + index + count,
            (queue->tx_count - index) * sizeof(struct rte_mbuf *));
}

/* Invariant 3. */
static void drop_refused(struct dpdk_queue *queue)
{
    struct rte_mbuf *mbuf = queue->tx[queue->prepared_count];
    const bool ipv6 = (mbuf->ol_flags & RTE_MBUF_F_TX_IPV6) != 0;
    const bool joined = (mbuf->ol_flags & RTE_MBUF_F_TX_TCP_SEG) != 0;
    if ((mbuf->ol_flags & RTE_MBUF_F_TX_TCP_CKSUM) != 0) {
        struct dpdk_offloads *offloads = ipv6 ? &queue->ipv6 : &queue->ipv4;
        *offloads = (struct dpdk_offloads){ .tcp_checksum = joined && offloads->tcp_checksum };
        if (!atomic_flag_test_and_set(&queue->port->warned_of_offloads)) {
            rb_log_wrn(queue->port->log,
                       "DPDK: the driver refuses an offload, so the server does the work: "
                       "offload=%s family=IPv%d",
                       joined ? "segmentation" : "checksums", ipv6 ? 6 : 4);
        }
    }
    dpdk_drop(queue, mbuf);
    remove_frames(queue, queue->prepared_count, 1);
}

static void give_to_port(struct dpdk_queue *queue, uint16_t number)
{
    const uint16_t port = queue->port->number;
    seal_open(queue);
    while (queue->prepared_count < queue->tx_count) {
        queue->prepared_count +=
            rte_eth_tx_prepare(port, number, queue->tx + queue->prepared_count,
                               (uint16_t)(queue->tx_count - queue->prepared_count));
        if (queue->prepared_count < queue->tx_count) {
            drop_refused(queue);
        }
    }
    uint32_t sent = 0;
    uint16_t offered, taken;
    do { /* also without a frame: see rb_dpdk_queue_tick */
        offered = (uint16_t)rb_min(queue->tx_count - sent, DPDK_BURST);
        taken = rte_eth_tx_burst(port, number, queue->tx + sent, offered);
        sent += taken;
    } while (taken == offered && sent < queue->tx_count);
    remove_frames(queue, 0, sent);
    queue->prepared_count = queue->tx_count;
    queue->counts.frames_out += sent;
    queue->stuck_ns = sent > 0 ? 0 : queue->stuck_ns;
    queue->tx_buffer_count = 0;
    for (uint32_t i = 0; i < queue->tx_count; i++) {
        queue->tx_buffer_count += queue->tx[i]->nb_segs;
    }
}

/* Invariant 1. */
static void try_port(struct dpdk_queue *queue)
{
    struct rb_dpdk_port *port = queue->port;
    const uint16_t number = (uint16_t)(queue->shard % port->plan.queue_count);
    atomic_bool *taken = &port->queues[number].tx_taken;
    if (atomic_load(&port->pause) % 2 == 0 &&
        !atomic_exchange_explicit(taken, true, memory_order_acquire)) {
        give_to_port(queue, number);
        atomic_store_explicit(taken, false, memory_order_release);
    }
}

bool rb_dpdk_queue_flush(struct dpdk_queue *queue)
{
    if (queue->tx_count > 0) {
        try_port(queue);
    }
    return queue->tx_count == 0;
}

void rb_dpdk_queue_tick(struct dpdk_queue *queue, uint64_t now_ns)
{
    if (queue->shard == 0 && queue->port->speaks_lacp) {
        try_port(queue); /* the driver sends LACP's frames only within a call to transmit */
    }
    if (queue->tx_count == 0 || queue->stuck_ns == 0) {
        queue->stuck_ns = queue->tx_count == 0 ? 0 : now_ns;
    } else if (now_ns - queue->stuck_ns >= STUCK_NS) { /* invariant 2 */
        for (uint32_t i = 0; i < queue->tx_count; i++) {
            dpdk_drop(queue, queue->tx[i]);
        }
        queue->open.first = NULL;
        queue->tx_count = queue->tx_buffer_count = queue->prepared_count = 0;
        queue->stuck_ns = 0;
    }
}

static bool has_room_below(struct dpdk_queue *queue, uint32_t buffer_count)
{
    if (queue->tx_buffer_count >= buffer_count) {
        try_port(queue);
    }
    return queue->tx_buffer_count < buffer_count;
}

bool rb_dpdk_queue_has_room(struct dpdk_queue *queue)
{
    return has_room_below(queue, DATA_BUFFERS_MAX);
}

uint8_t *rb_dpdk_queue_begin(struct dpdk_queue *queue, uint32_t len)
{
    rb_assert(queue->begun == NULL);
    struct rte_mbuf *mbuf =
        has_room_below(queue, DPDK_TX_QUEUE) ? rte_pktmbuf_alloc(queue->port->pool) : NULL;
    if (mbuf == NULL) {
        return NULL;
    }
    /* TCP keeps to the MTU, but the answer to an echo is as long as the request was. */
    uint8_t *bytes = len > queue->port->view.mtu + 2U * RTE_ETHER_HDR_LEN + RTE_VLAN_HLEN
                         ? NULL
                         : (uint8_t *)rte_pktmbuf_append(mbuf, (uint16_t)len);
    if (bytes == NULL) {
        dpdk_drop(queue, mbuf);
        return NULL;
    }
    queue->begun = mbuf;
    return bytes;
}

/* The port cuts a joined frame into segments of equal length, but for the last. */
static bool may_join(const struct dpdk_queue *queue, const struct dpdk_frame *next)
{
    const struct dpdk_frame *open = &queue->open;
    if (open->first == NULL || open->tcp == NULL ||
        open->first->nb_segs >= offloads_for(queue, open).joined_max) {
        return false;
    }
    const uint32_t each = open->first->data_len - open->header_bytes;
    return each >= JOINED_PAYLOAD_MIN && open->payload_bytes % each == 0 &&
           next->payload_bytes <= each;
}

void rb_dpdk_queue_commit(struct dpdk_queue *queue)
{
    struct rte_mbuf *mbuf = queue->begun;
    const struct dpdk_frame frame = rb_dpdk_frame_read(mbuf);
    queue->begun = NULL;
    if (frame.packet.family != 0 &&
        dpdk_is_own(queue->port, frame.packet.family, frame.packet.target)) { /* invariant 4 */
        rb_dpdk_frame_seal(&frame, (struct dpdk_offloads){ 0 });
        rb_dpdk_queue_hand_over(queue, rb_dpdk_queue_owner(queue, &frame), &mbuf, 1);
        return;
    }
    queue->counts.bytes_out += mbuf->pkt_len;
    if (dpdk_falls(queue)) {
        dpdk_drop(queue, mbuf);
        return;
    }
    queue->tx_buffer_count++;
    if (may_join(queue, &frame) && rb_dpdk_frame_join(&queue->open, &frame)) {
        queue->counts.frames_out++; /* the port sends it as a frame of its own */
    } else {
        seal_open(queue);
        queue->open = frame;
        queue->tx[queue->tx_count++] = mbuf;
    }
}
