/* packet.c - see packet.h. Source: RFC 791, 8200, 9293, 7323, 2018, 1191 and 4443. */
#include "transport/dpdk/packet.h"

#include <netinet/icmp6.h>
#include <netinet/ip_icmp.h>
#include <netinet/tcp.h>

#define IPV4_BYTES 20
#define IPV6_BYTES 40
#define ICMP_BYTES 8
#define TCP_BYTES 20
#define TCP_QUOTED_BYTES 8 /* ports and sequence number: all that ICMP must quote */
#define LONE_TIMESTAMP_BYTES 12
#define LONE_TIMESTAMP_HEAD 0x0101080AU /* NOP, NOP, kind, length */

static uint16_t read_u16(const uint8_t *at)
{
    return (uint16_t)(at[0] << 8 | at[1]);
}

static uint32_t read_u32(const uint8_t *at)
{
    return (uint32_t)read_u16(at) << 16 | read_u16(at + 2);
}

struct dpdk_packet rb_dpdk_packet_read(struct rb_slice bytes)
{
    const uint8_t *const ip = bytes.ptr;
    struct dpdk_packet packet = { 0 };
    if (bytes.len >= IPV4_BYTES && ip[0] >> 4 == 4) {
        const bool fragment = (read_u16(ip + 6) & (IP_MF | IP_OFFMASK)) != 0;
        packet = (struct dpdk_packet){
            4, fragment ? 0 : ip[9], (ip[0] & 15) * 4U, read_u16(ip + 2), ip + 12, ip + 16
        };
    } else if (bytes.len >= IPV6_BYTES && ip[0] >> 4 == 6) {
        packet = (struct dpdk_packet){ 6,      ip[6],  IPV6_BYTES, IPV6_BYTES + read_u16(ip + 4),
                                       ip + 8, ip + 24 };
        /* The only extension header that a host must take: queries for multicast groups have it. */
        if (ip[6] == IPPROTO_HOPOPTS && bytes.len >= IPV6_BYTES + 2 && ip[40] == IPPROTO_ICMPV6) {
            packet.protocol = IPPROTO_ICMPV6;
            packet.header_bytes += (ip[41] + 1) * 8U;
        }
    }
    const bool whole = packet.header_bytes >= IPV4_BYTES &&
                       packet.header_bytes <= rb_min(bytes.len, packet.total_bytes);
    return whole ? packet : (struct dpdk_packet){ 0 };
}

struct dpdk_ends rb_dpdk_packet_ends(const struct dpdk_packet *packet, const uint8_t *tcp)
{
    return (struct dpdk_ends){ packet->source, packet->family, read_u16(tcp), read_u16(tcp + 2) };
}

bool rb_dpdk_packet_is_too_big(struct rb_slice bytes, const struct dpdk_packet *packet,
                               struct dpdk_too_big *ret_report)
{
    const bool ipv4 = packet->family == 4;
    const uint8_t *const icmp = bytes.ptr + packet->header_bytes;
    const size_t len = rb_min(bytes.len, packet->total_bytes) - packet->header_bytes;
    if (packet->protocol != (ipv4 ? IPPROTO_ICMP : IPPROTO_ICMPV6) || len < ICMP_BYTES ||
        (ipv4 ? icmp[0] != ICMP_DEST_UNREACH || icmp[1] != ICMP_FRAG_NEEDED
              : icmp[0] != ICMP6_PACKET_TOO_BIG)) {
        return false;
    }
    const struct rb_slice quote = rb_slice_of(icmp + ICMP_BYTES, len - ICMP_BYTES);
    const struct dpdk_packet sent = rb_dpdk_packet_read(quote);
    if (sent.family != packet->family || sent.protocol != IPPROTO_TCP ||
        quote.len < sent.header_bytes + TCP_QUOTED_BYTES) {
        return false;
    }
    const uint8_t *const tcp = quote.ptr + sent.header_bytes;
    *ret_report = (struct dpdk_too_big){
        .ends = { sent.target, sent.family, read_u16(tcp + 2), read_u16(tcp) },
        .seq = read_u32(tcp + 4),
        .mtu = ipv4 ? read_u16(icmp + 6) : read_u32(icmp + 4),
    };
    return true;
}

static void take_option(const uint8_t *option, struct dpdk_tcp_options *options)
{
    const uint8_t kind = option[0], len = option[1];
    if (kind == TCPOPT_TIMESTAMP && len == TCPOLEN_TIMESTAMP) {
        options->has_timestamp = true;
        options->timestamp = read_u32(option + 2);
    } else if (kind == TCPOPT_SACK) {
        for (uint32_t at = 2; at + 8 <= len && options->block_count < RB_TCP_SACK_BLOCKS_MAX;
             at += 8) {
            options->blocks[options->block_count++] =
                (struct rb_tcp_range){ read_u32(option + at), read_u32(option + at + 4) };
        }
    } else if (kind == TCPOPT_MAXSEG && len == TCPOLEN_MAXSEG) {
        options->mss = read_u16(option + 2);
    } else if (kind == TCPOPT_WINDOW && len == TCPOLEN_WINDOW) {
        options->scale = (uint8_t)rb_min(option[2], DPDK_NO_SCALE - 1);
    } else if (kind == TCPOPT_SACK_PERMITTED && len == TCPOLEN_SACK_PERMITTED) {
        options->selective = true;
    }
}

void rb_dpdk_packet_options(const uint8_t *header, struct dpdk_tcp_options *ret_options)
{
    const uint32_t end = (header[12] >> 4) * 4U;
    *ret_options = (struct dpdk_tcp_options){ .scale = DPDK_NO_SCALE };
    /* Nearly every segment has only a timestamp, in the layout of RFC 7323, appendix A. */
    if (end == TCP_BYTES + LONE_TIMESTAMP_BYTES &&
        read_u32(header + TCP_BYTES) == LONE_TIMESTAMP_HEAD) {
        ret_options->has_timestamp = true;
        ret_options->timestamp = read_u32(header + TCP_BYTES + 4);
        return;
    }
    for (uint32_t at = TCP_BYTES; at + 2 <= end && header[at] != TCPOPT_EOL;) {
        if (header[at] == TCPOPT_NOP) {
            at++;
        } else if (header[at + 1] < 2 || at + header[at + 1] > end) {
            break;
        } else {
            take_option(header + at, ret_options);
            at += header[at + 1];
        }
    }
}
