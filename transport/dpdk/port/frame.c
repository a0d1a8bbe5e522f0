/* frame.c - parses headers, verifies and computes checksums, and joins consecutive TCP segments.
 *
 * lwIP gets joined received segments as one packet (software GRO), and acknowledges them once. A
 * card with TCP segmentation offload gets joined outgoing segments as one packet.
 */
#include "transport/dpdk/port/frame.h"

#include <string.h>

#define FRAME_BYTES_MAX UINT16_MAX /* lwIP counts a packet in 16 bits */

#ifdef __x86_64__
#define WIDE_REGISTERS __attribute__((target_clones("avx2", "default")))
#else
#define WIDE_REGISTERS
#endif

static uint16_t type_of(const struct dpdk_frame *frame)
{
    return rte_be_to_cpu_16(rte_pktmbuf_mtod(frame->first, struct rte_ether_hdr *)->ether_type);
}

static void *ip_of(const struct dpdk_frame *frame)
{
    return rte_pktmbuf_mtod_offset(frame->first, void *, RTE_ETHER_HDR_LEN);
}

struct rb_slice rb_dpdk_frame_ip(const struct dpdk_frame *frame)
{
    const uint16_t len = frame->first->data_len;
    return rb_slice_of(ip_of(frame), len - rb_min(len, RTE_ETHER_HDR_LEN));
}

struct dpdk_frame rb_dpdk_frame_read(struct rte_mbuf *mbuf)
{
    struct dpdk_frame frame = { .first = mbuf, .last = rte_pktmbuf_lastseg(mbuf) };
    const struct dpdk_packet packet = rb_dpdk_packet_read(rb_dpdk_frame_ip(&frame));
    const uint32_t tcp_offset = RTE_ETHER_HDR_LEN + packet.header_bytes;
    const uint32_t end = RTE_ETHER_HDR_LEN + packet.total_bytes;
    const uint32_t headers_end = (uint32_t)rb_min(end, mbuf->data_len);
    if (packet.family == 0 || end > mbuf->pkt_len || mbuf->pkt_len > FRAME_BYTES_MAX ||
        type_of(&frame) != (packet.family == 4 ? RTE_ETHER_TYPE_IPV4 : RTE_ETHER_TYPE_IPV6)) {
        return frame;
    }
    frame.packet = packet;
    struct rte_tcp_hdr *tcp = rte_pktmbuf_mtod_offset(mbuf, struct rte_tcp_hdr *, tcp_offset);
    if (packet.protocol != IPPROTO_TCP || tcp_offset + sizeof(*tcp) > headers_end) {
        return frame;
    }
    const uint32_t tcp_bytes = (tcp->data_off >> 4) * 4U;
    if (tcp_bytes >= sizeof(*tcp) && tcp_offset + tcp_bytes <= headers_end) {
        frame.tcp = tcp;
        frame.header_bytes = tcp_offset + tcp_bytes;
        frame.payload_bytes = end - frame.header_bytes;
    }
    return frame;
}

/* ---- checksums ---- */

static uint16_t fold(uint64_t sum)
{
    sum = (sum & UINT32_MAX) + (sum >> 32);
    for (uint32_t i = 0; i < 3; i++) {
        sum = (sum & UINT16_MAX) + (sum >> 16);
    }
    return (uint16_t)sum;
}

/* A sum of 32-bit words folds to the same checksum as one of 16-bit words (RFC 1071). The loop adds
 * 64-bit words and their upper halves, which needs the fewest vector instructions; the lower halves
 * add up to `whole - (upper << 32)`. */
WIDE_REGISTERS static uint16_t sum_bytes(const uint8_t *bytes, size_t len)
{
    uint64_t whole = 0, upper = 0, word;
    for (size_t i = 0; i < len / 8; i++) {
        memcpy(&word, bytes + 8 * i, sizeof(word));
        whole += word;
        upper += word >> 32;
    }
    return fold(whole - (upper << 32) + upper + __rte_raw_cksum(bytes + len / 8 * 8, len % 8, 0));
}

static uint16_t sum_pseudo_header(const struct dpdk_frame *frame, uint64_t flags)
{
    return frame->packet.family == 4 ? rte_ipv4_phdr_cksum(ip_of(frame), flags)
                                     : rte_ipv6_phdr_cksum(ip_of(frame), flags);
}

/* Over the pseudo header, the header and the payload. */
static uint16_t sum_segment(const struct dpdk_frame *frame)
{
    uint32_t offset = RTE_ETHER_HDR_LEN + frame->packet.header_bytes, done = 0;
    uint32_t total = frame->header_bytes + frame->payload_bytes - offset;
    uint64_t sum = sum_pseudo_header(frame, 0);
    for (const struct rte_mbuf *part = frame->first; done < total; part = part->next) {
        uint32_t len = RTE_MIN(total - done, part->data_len - offset);
        uint16_t part_sum = sum_bytes(rte_pktmbuf_mtod_offset(part, uint8_t *, offset), len);
        sum += done % 2 == 0 ? part_sum : rte_bswap16(part_sum);
        done += len;
        offset = 0;
    }
    return fold(sum);
}

bool rb_dpdk_frame_is_intact(const struct dpdk_frame *frame)
{
    const struct dpdk_packet *packet = &frame->packet;
    if (packet->family == 0) {
        return type_of(frame) == RTE_ETHER_TYPE_ARP && frame->first == frame->last;
    }
    const uint64_t of_ip = frame->first->ol_flags & RTE_MBUF_F_RX_IP_CKSUM_MASK;
    const uint64_t of_tcp = frame->first->ol_flags & RTE_MBUF_F_RX_L4_CKSUM_MASK;
    if (packet->family == 4 && (of_ip == RTE_MBUF_F_RX_IP_CKSUM_BAD ||
                                (of_ip == RTE_MBUF_F_RX_IP_CKSUM_UNKNOWN &&
                                 sum_bytes(ip_of(frame), packet->header_bytes) != UINT16_MAX))) {
        return false;
    }
    if (frame->tcp == NULL) {
        return packet->protocol == (packet->family == 4 ? IPPROTO_ICMP : IPPROTO_ICMPV6) &&
               packet->total_bytes > packet->header_bytes && frame->first == frame->last;
    }
    return of_tcp == RTE_MBUF_F_RX_L4_CKSUM_UNKNOWN ? sum_segment(frame) == UINT16_MAX
                                                    : of_tcp != RTE_MBUF_F_RX_L4_CKSUM_BAD;
}

void rb_dpdk_frame_seal(const struct dpdk_frame *frame, struct dpdk_offloads offloads)
{
    struct rte_mbuf *mbuf = frame->first;
    const bool joined = mbuf->nb_segs > 1;
    if (frame->packet.family == 4) {
        struct rte_ipv4_hdr *ip = ip_of(frame);
        ip->fragment_offset |= frame->tcp != NULL ? RTE_BE16(RTE_IPV4_HDR_DF_FLAG) : 0;
        ip->hdr_checksum = 0;
        if (joined && offloads.ip_checksum) {
            mbuf->ol_flags |= RTE_MBUF_F_TX_IP_CKSUM;
        } else {
            ip->hdr_checksum = rte_ipv4_cksum(ip);
        }
    }
    if (frame->tcp == NULL) {
        return;
    }
    if (!offloads.tcp_checksum) {
        frame->tcp->cksum = 0;
        frame->tcp->cksum = (uint16_t)~sum_segment(frame);
        return;
    }
    mbuf->l2_len = RTE_ETHER_HDR_LEN;
    mbuf->l3_len = frame->packet.header_bytes;
    mbuf->l4_len = frame->header_bytes - mbuf->l2_len - mbuf->l3_len;
    mbuf->ol_flags |= RTE_MBUF_F_TX_TCP_CKSUM |
                      (frame->packet.family == 4 ? RTE_MBUF_F_TX_IPV4 : RTE_MBUF_F_TX_IPV6);
    if (joined) {
        mbuf->tso_segsz = mbuf->data_len - frame->header_bytes;
        mbuf->ol_flags |= RTE_MBUF_F_TX_TCP_SEG;
    }
    frame->tcp->cksum = sum_pseudo_header(frame, mbuf->ol_flags);
}

/* ---- joining ---- */

/* It has payload and no padding behind that, and no flag that changes the state. */
static bool is_plain(const struct dpdk_frame *frame)
{
    return frame->tcp != NULL && frame->first->data_len > frame->header_bytes &&
           frame->first->pkt_len == frame->header_bytes + frame->payload_bytes &&
           (frame->tcp->tcp_flags & ~RTE_TCP_PSH_FLAG) == RTE_TCP_ACK_FLAG;
}

/* Both are plain. */
static bool continues(const struct dpdk_frame *frame, const struct dpdk_frame *next)
{
    const struct rte_tcp_hdr *a = frame->tcp, *b = next->tcp;
    /* The target's address follows the source's. */
    return rte_be_to_cpu_32(a->sent_seq) + frame->payload_bytes == rte_be_to_cpu_32(b->sent_seq) &&
           a->src_port == b->src_port && a->dst_port == b->dst_port && a->recv_ack == b->recv_ack &&
           a->rx_win == b->rx_win && a->data_off == b->data_off &&
           frame->packet.family == next->packet.family &&
           memcmp(frame->packet.source, next->packet.source,
                  (size_t)2 * dpdk_ip_bytes(frame->packet.family)) == 0 &&
           memcmp(a + 1, b + 1, (size_t)(a->data_off >> 4) * 4 - sizeof(*a)) == 0;
}

bool rb_dpdk_frame_join(struct dpdk_frame *frame, const struct dpdk_frame *next)
{
    if (!is_plain(frame) || !is_plain(next) || !continues(frame, next) ||
        frame->first->pkt_len + next->payload_bytes > FRAME_BYTES_MAX - RTE_VLAN_HLEN) {
        return false;
    }
    frame->tcp->tcp_flags |= next->tcp->tcp_flags;
    (void)rte_pktmbuf_adj(next->first, (uint16_t)next->header_bytes);
    frame->last->next = next->first;
    frame->last = next->last;
    frame->payload_bytes += next->payload_bytes;
    frame->packet.total_bytes += next->payload_bytes;
    frame->first->nb_segs += next->first->nb_segs;
    frame->first->pkt_len += next->payload_bytes;
    if (frame->packet.family == 4) {
        ((struct rte_ipv4_hdr *)ip_of(frame))->total_length =
            rte_cpu_to_be_16(frame->packet.total_bytes);
    } else {
        ((struct rte_ipv6_hdr *)ip_of(frame))->payload_len =
            rte_cpu_to_be_16(frame->packet.total_bytes - frame->packet.header_bytes);
    }
    return true;
}
