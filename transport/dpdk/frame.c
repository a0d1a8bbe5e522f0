/* frame.c - parses headers, verifies and computes checksums, and joins consecutive TCP segments.
 *
 * lwIP gets joined received segments as one packet (software GRO), and acknowledges them once. A
 * card with TCP segmentation offload gets joined outgoing segments as one packet.
 */
#include "transport/dpdk/frame.h"

#include <string.h>

#define FRAME_BYTES_MAX UINT16_MAX /* lwIP counts a packet in 16 bits */

#ifdef __x86_64__
#define WIDE_REGISTERS __attribute__((target_clones("avx2", "default")))
#else
#define WIDE_REGISTERS
#endif

struct dpdk_frame rb_dpdk_frame_read(struct rte_mbuf *mbuf)
{
    struct dpdk_frame frame = { .first = mbuf, .last = rte_pktmbuf_lastseg(mbuf) };
    struct rte_ether_hdr *ether = rte_pktmbuf_mtod(mbuf, struct rte_ether_hdr *);
    struct rte_ipv4_hdr *ip = (struct rte_ipv4_hdr *)(ether + 1);
    if (mbuf->data_len < sizeof(*ether) + sizeof(*ip) || mbuf->pkt_len > FRAME_BYTES_MAX ||
        ether->ether_type != RTE_BE16(RTE_ETHER_TYPE_IPV4)) {
        return frame;
    }
    uint32_t tcp_offset = RTE_ETHER_HDR_LEN + rte_ipv4_hdr_len(ip);
    uint32_t end = RTE_ETHER_HDR_LEN + rte_be_to_cpu_16(ip->total_length);
    uint32_t headers_end = RTE_MIN(end, (uint32_t)mbuf->data_len);
    if (rte_ipv4_hdr_len(ip) < sizeof(*ip) || tcp_offset > headers_end || end > mbuf->pkt_len) {
        return frame;
    }
    frame.ip = ip;
    struct rte_tcp_hdr *tcp = rte_pktmbuf_mtod_offset(mbuf, struct rte_tcp_hdr *, tcp_offset);
    if (ip->next_proto_id != IPPROTO_TCP || tcp_offset + sizeof(*tcp) > headers_end ||
        (ip->fragment_offset & RTE_BE16(RTE_IPV4_HDR_OFFSET_MASK | RTE_IPV4_HDR_MF_FLAG)) != 0) {
        return frame;
    }
    uint32_t tcp_bytes = (tcp->data_off >> 4) * 4U;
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

/* Over the pseudo header, the header and the payload. */
static uint16_t sum_segment(const struct dpdk_frame *frame)
{
    uint32_t offset = RTE_ETHER_HDR_LEN + rte_ipv4_hdr_len(frame->ip), done = 0;
    uint32_t total = frame->header_bytes + frame->payload_bytes - offset;
    uint64_t sum = rte_ipv4_phdr_cksum(frame->ip, 0);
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
    if (frame->ip == NULL) {
        const struct rte_ether_hdr *ether = rte_pktmbuf_mtod(frame->first, struct rte_ether_hdr *);
        return ether->ether_type != RTE_BE16(RTE_ETHER_TYPE_IPV4) && frame->first == frame->last;
    }
    uint64_t of_ip = frame->first->ol_flags & RTE_MBUF_F_RX_IP_CKSUM_MASK;
    uint64_t of_tcp = frame->first->ol_flags & RTE_MBUF_F_RX_L4_CKSUM_MASK;
    if (of_ip == RTE_MBUF_F_RX_IP_CKSUM_BAD ||
        (of_ip == RTE_MBUF_F_RX_IP_CKSUM_UNKNOWN &&
         sum_bytes((const uint8_t *)frame->ip, rte_ipv4_hdr_len(frame->ip)) != UINT16_MAX)) {
        return false;
    }
    if (frame->tcp == NULL) {
        return frame->ip->next_proto_id != IPPROTO_TCP && frame->first == frame->last;
    }
    return of_tcp == RTE_MBUF_F_RX_L4_CKSUM_UNKNOWN ? sum_segment(frame) == UINT16_MAX
                                                    : of_tcp != RTE_MBUF_F_RX_L4_CKSUM_BAD;
}

void rb_dpdk_frame_seal(const struct dpdk_frame *frame, bool offload)
{
    struct rte_mbuf *mbuf = frame->first;
    if (frame->tcp == NULL) {
        return;
    }
    if (!offload) {
        frame->tcp->cksum = 0;
        frame->tcp->cksum = (uint16_t)~sum_segment(frame);
        return;
    }
    mbuf->l2_len = RTE_ETHER_HDR_LEN;
    mbuf->l3_len = rte_ipv4_hdr_len(frame->ip);
    mbuf->ol_flags |= RTE_MBUF_F_TX_IPV4 | RTE_MBUF_F_TX_TCP_CKSUM;
    if (mbuf->nb_segs > 1) {
        mbuf->l4_len = frame->header_bytes - mbuf->l2_len - mbuf->l3_len;
        mbuf->tso_segsz = mbuf->data_len - frame->header_bytes;
        mbuf->ol_flags |= RTE_MBUF_F_TX_TCP_SEG | RTE_MBUF_F_TX_IP_CKSUM;
        frame->ip->hdr_checksum = 0;
    }
    frame->tcp->cksum = rte_ipv4_phdr_cksum(frame->ip, mbuf->ol_flags);
}

/* ---- joining ---- */

/* It has payload and no padding behind that, no options, and no flag that changes the state. */
static bool is_plain(const struct dpdk_frame *frame)
{
    return frame->header_bytes == RTE_ETHER_HDR_LEN + sizeof(*frame->ip) + sizeof(*frame->tcp) &&
           frame->first->data_len > frame->header_bytes &&
           frame->first->pkt_len == frame->header_bytes + frame->payload_bytes &&
           (frame->tcp->tcp_flags & ~RTE_TCP_PSH_FLAG) == RTE_TCP_ACK_FLAG;
}

bool rb_dpdk_frame_join(struct dpdk_frame *frame, const struct dpdk_frame *next)
{
    struct rte_tcp_hdr *tcp = frame->tcp;
    if (tcp == NULL || next->tcp == NULL || !is_plain(frame) || !is_plain(next) ||
        frame->ip->src_addr != next->ip->src_addr || frame->ip->dst_addr != next->ip->dst_addr ||
        tcp->src_port != next->tcp->src_port || tcp->dst_port != next->tcp->dst_port ||
        tcp->recv_ack != next->tcp->recv_ack || tcp->rx_win != next->tcp->rx_win ||
        rte_be_to_cpu_32(tcp->sent_seq) + frame->payload_bytes !=
            rte_be_to_cpu_32(next->tcp->sent_seq) ||
        frame->first->pkt_len + next->payload_bytes > FRAME_BYTES_MAX) {
        return false;
    }
    tcp->tcp_flags |= next->tcp->tcp_flags;
    (void)rte_pktmbuf_adj(next->first, (uint16_t)next->header_bytes);
    frame->last->next = next->first;
    frame->last = next->last;
    frame->payload_bytes += next->payload_bytes;
    frame->first->nb_segs += next->first->nb_segs;
    frame->first->pkt_len += next->payload_bytes;
    frame->ip->total_length = rte_cpu_to_be_16(frame->first->pkt_len - RTE_ETHER_HDR_LEN);
    return true;
}
