/* test_dpdk_headers.c - the RSS hash, checksums and joined segments, without a port. No virtual port has large receive or
 * steers by RSS, so these tests stand in for a card. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <arpa/inet.h>

#include "test.h"
#include "transport/dpdk/port/frame.h"
#include "transport/dpdk/port/rss.h"

#define HEADERS 54

/* Source: Microsoft, "Verifying the RSS Hash Calculation". */
TEST(the_hash_is_that_of_cards)
{
    static const struct {
        const char *to, *from;
        uint16_t to_port, from_port;
        uint32_t hash;
    } rows[] = {
        { "161.142.100.80", "66.9.149.187", 1766, 2794, 0x51ccc178 },
        { "65.69.140.83", "199.92.111.2", 4739, 14230, 0xc626b0ea },
        { "12.22.207.184", "24.19.198.95", 38024, 12898, 0x5c2b394a },
        { "3ffe:2501:200:3::1", "3ffe:2501:200:1fff::7", 1766, 2794, 0x40207d3d },
        { "ff02::1", "3ffe:501:8::260:97ff:fe40:efab", 4739, 14230, 0xdde51bbf },
    };
    static struct rb_rss rss;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct rb_addr to, from;
        assert_true(rb_addr_parse_ip(rb_slice_text(rows[i].to), &to) &&
                    rb_addr_parse_ip(rb_slice_text(rows[i].from), &from));
        const struct dpdk_ends ends = { from.ip, from.family, rows[i].from_port, rows[i].to_port };
        rb_rss_init(&rss, &(struct rb_networks){ .ipv4.address = to, .ipv6.address = to }, 128, 3);
        assert_int_equal(rb_rss_hash(&rss, ends), rows[i].hash);
        assert_int_equal(rb_rss_owner(&rss, ends), (rows[i].hash & 127) % 3);
    }
}

/* A dialling shard draws ports until one is its own. */
TEST(each_shard_has_ports)
{
    static struct rb_rss rss;
    for (uint32_t shards = 1; shards <= 64; shards++) {
        uint32_t counts[64] = { 0 };
        rb_rss_init(&rss, &(struct rb_networks){ .ipv4.address.ip = { 10, 0, 0, 2 } },
                    64 << shards % 6, shards);
        for (uint16_t port = 32768; port < 61000; port++) {
            counts[rb_rss_owner(
                &rss, (struct dpdk_ends){ (const uint8_t[]){ 10, 0, 0, 3 }, 4, 6222, port })]++;
        }
        for (uint32_t i = 0; i < shards; i++) {
            assert_true(counts[i] > 28232 / shards / 3);
        }
    }
}

struct buffer {
    struct rte_mbuf mbuf;
    uint8_t bytes[2048];
};

/* A segment with right checksums, by DPDK's own functions; each byte of the payload tells its sequence number. */
static struct dpdk_frame segment(struct buffer *buffer, uint32_t sequence, uint16_t len)
{
    *buffer = (struct buffer){ .mbuf = { .buf_addr = buffer->bytes,
                                         .data_len = HEADERS + len,
                                         .pkt_len = HEADERS + len,
                                         .nb_segs = 1 } };
    struct rte_ether_hdr *ether = (struct rte_ether_hdr *)buffer->bytes;
    struct rte_ipv4_hdr *ip = (struct rte_ipv4_hdr *)(ether + 1);
    struct rte_tcp_hdr *tcp = (struct rte_tcp_hdr *)(ip + 1);
    ether->ether_type = htons(RTE_ETHER_TYPE_IPV4);
    *ip = (struct rte_ipv4_hdr){ .version_ihl = 0x45,
                                 .total_length = htons(40 + len),
                                 .next_proto_id = IPPROTO_TCP,
                                 .src_addr = 1,
                                 .dst_addr = 2 };
    *tcp = (struct rte_tcp_hdr){ .src_port = 3,
                                 .dst_port = 4,
                                 .sent_seq = htonl(sequence),
                                 .data_off = 0x50,
                                 .tcp_flags = RTE_TCP_ACK_FLAG };
    for (uint32_t i = 0; i < len; i++) {
        buffer->bytes[HEADERS + i] = (uint8_t)((sequence + i) * 7);
    }
    ip->hdr_checksum = rte_ipv4_cksum(ip);
    tcp->cksum = rte_ipv4_udptcp_cksum(ip, tcp);
    return rb_dpdk_frame_read(&buffer->mbuf);
}

TEST(checksums_are_made_and_checked)
{
    struct buffer buffer;
    for (uint16_t len = 0; len <= 1460; len++) {
        struct dpdk_frame frame = segment(&buffer, len, len);
        uint16_t right = frame.tcp->cksum;
        assert_true(rb_dpdk_frame_is_intact(&frame));
        rb_dpdk_frame_seal(&frame, (struct dpdk_offloads){ 0 });
        assert_int_equal(frame.tcp->cksum, right);
    }
    for (uint32_t at = RTE_ETHER_HDR_LEN; at < HEADERS + 101; at++) {
        (void)segment(&buffer, 1, 101);
        buffer.bytes[at] ^= 0x10;
        struct dpdk_frame frame = rb_dpdk_frame_read(&buffer.mbuf);
        assert_false(rb_dpdk_frame_is_intact(&frame));
    }
}

TEST(the_verdict_of_the_port_counts)
{
    struct buffer buffer;
    struct dpdk_frame frame = segment(&buffer, 1, 100);
    buffer.mbuf.ol_flags = RTE_MBUF_F_RX_L4_CKSUM_BAD;
    assert_false(rb_dpdk_frame_is_intact(&frame));
    buffer.mbuf.ol_flags = RTE_MBUF_F_RX_IP_CKSUM_BAD;
    assert_false(rb_dpdk_frame_is_intact(&frame));
    buffer.mbuf.ol_flags = RTE_MBUF_F_RX_IP_CKSUM_GOOD | RTE_MBUF_F_RX_L4_CKSUM_NONE;
    frame.tcp->cksum = buffer.bytes[24] = 0; /* as after large receive */
    assert_true(rb_dpdk_frame_is_intact(&frame));
}

TEST(joined_payloads_stay_where_they_are)
{
    struct buffer buffers[3], whole;
    struct dpdk_frame frame = segment(&buffers[0], UINT32_MAX - 400, 333);
    for (uint32_t i = 1; i < 3; i++) {
        struct dpdk_frame next = segment(&buffers[i], UINT32_MAX - 400 + 333 * i, 333);
        assert_true(rb_dpdk_frame_join(&frame, &next));
        assert_ptr_equal(buffers[i - 1].mbuf.next, &buffers[i].mbuf);
        assert_ptr_equal(rte_pktmbuf_mtod(&buffers[i].mbuf, uint8_t *), buffers[i].bytes + HEADERS);
    }
    frame = rb_dpdk_frame_read(&buffers[0].mbuf); /* as a card with large receive gives it */
    assert_int_equal(frame.payload_bytes, 999);
    rb_dpdk_frame_seal(&frame, (struct dpdk_offloads){ 0 });
    assert_int_equal(frame.tcp->cksum, segment(&whole, UINT32_MAX - 400, 999).tcp->cksum);

    rb_dpdk_frame_seal(&frame, (struct dpdk_offloads){ .tcp_checksum = true }); /* as for virtio */
    assert_true((buffers[0].mbuf.ol_flags & RTE_MBUF_F_TX_IP_CKSUM) == 0);
    assert_int_equal(rte_raw_cksum(buffers[0].bytes + RTE_ETHER_HDR_LEN, 20), UINT16_MAX);
    assert_true((buffers[0].mbuf.ol_flags & RTE_MBUF_F_TX_TCP_SEG) != 0);
    assert_int_equal(buffers[0].mbuf.nb_segs, 3);
    assert_int_equal(buffers[0].mbuf.tso_segsz, 333);
    assert_int_equal(buffers[0].mbuf.l2_len + buffers[0].mbuf.l3_len + buffers[0].mbuf.l4_len,
                     HEADERS);
}

TEST(only_what_continues_is_joined)
{
    /* Addresses, ports, sequence, acknowledgement, options, FIN and window. */
    static const struct {
        uint8_t at, bits;
    } changes[] = { { 26, 1 }, { 30, 1 },    { 34, 1 }, { 36, 1 }, { 41, 1 },
                    { 45, 1 }, { 46, 0x20 }, { 47, 1 }, { 49, 1 } };
    static struct buffer buffers[46];
    struct dpdk_frame frame = segment(&buffers[0], 0, 1460), next;
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
        (void)segment(&buffers[1], 1460, 100);
        buffers[1].bytes[changes[i].at] ^= changes[i].bits;
        next = rb_dpdk_frame_read(&buffers[1].mbuf);
        assert_false(rb_dpdk_frame_join(&frame, &next));
    }
    next = segment(&buffers[1], 1460, 1);
    buffers[1].mbuf.pkt_len = buffers[1].mbuf.data_len = 60; /* padded */
    assert_false(rb_dpdk_frame_join(&frame, &next));
    for (uint32_t i = 1; i < 45; i++) {
        next = segment(&buffers[i], 1460 * i, 1460);
        assert_int_equal(rb_dpdk_frame_join(&frame, &next),
                         HEADERS + 1460 * (i + 1) <= UINT16_MAX - 4);
    }
}
