/* test_dpdk_frames.c - frames of any content, straight from the cable, do no harm to a DPDK port.
 *
 * A third of them are for nobody, a third for the listener, a third for a connection that is open:
 * near its sequence numbers, with any flags, options and lengths, and mostly with checksums that are
 * right, so that they come far. Afterwards the port still serves. RINGBUS_SEED gives another seed.
 * Frames made by hand also show what the port does when a handshake loses segments, and with segments
 * that are old or out of its window.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <arpa/inet.h>
#include <errno.h>
#include <linux/if_packet.h>
#include <net/ethernet.h>
#include <net/if.h>
#include <netinet/ip.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "ringbus/env.h"
#include "test.h"
#include "transport/dpdk/dpdk.h"
#include "veth.h"

#define FRAME_COUNT 30000
#define SEED 7
#define SHIFT 2 /* so that what follows the header of 14 bytes is aligned */

static const struct rb_addr own = { .family = 4, .ip = { 10, 79, 0, 2 } };
static const struct rb_addr own6 = { .family = 6, .ip = { 0xFD, 0x79, [15] = 2 } };

struct cable {
    struct rb_transport *t;
    struct rb_addr bound;
    struct rb_env draw;
    int fd; /* raw frames */
    uint8_t port_mac[6];
    int client;            /* a connection of the kernel's */
    uint32_t next, heard;  /* its sequence numbers, as the last frame from the port told them */
    uint32_t closed_count; /* by the frames */
    uint32_t accepted_count;
    uint64_t received_bytes;
    struct rb_conn_id last; /* accepted */
    uint16_t stranger_port;
};

static void poll_port(struct cable *cable)
{
    struct rb_event *events;
    uint32_t count = rb_transport_poll(cable->t, 0, &events);
    for (uint32_t i = 0; i < count; i++) {
        if (events[i].kind == RB_EVENT_FAILED) {
            assert_int_equal(rb_transport_close(cable->t, events[i].conn), RB_OK);
        }
        cable->last = events[i].kind == RB_EVENT_ACCEPTED ? events[i].conn : cable->last;
        cable->closed_count += events[i].kind == RB_EVENT_CLOSED;
        cable->accepted_count += events[i].kind == RB_EVENT_ACCEPTED;
        cable->received_bytes += events[i].bytes.len;
    }
}

/* What a tap on the cable would see of the connection. */
static void overhear(struct cable *cable)
{
    _Alignas(4) uint8_t room[2048];
    uint8_t *frame = room + SHIFT;
    ssize_t len;
    while ((len = recv(cable->fd, frame, sizeof(room) - SHIFT, MSG_DONTWAIT)) > 0) {
        const struct iphdr *ip = (const struct iphdr *)(frame + ETH_HLEN);
        const struct tcphdr *tcp = (const struct tcphdr *)(ip + 1);
        if (len >= 54 && ip->protocol == IPPROTO_TCP && ntohs(tcp->source) == cable->bound.port) {
            memcpy(cable->port_mac, frame + ETH_ALEN, ETH_ALEN);
            cable->next = ntohl(tcp->ack_seq);
            cable->heard = ntohl(tcp->seq);
        }
    }
}

static void dial(struct cable *cable)
{
    time_t end =
        time(NULL) + 30; /* handshakes of strangers may fill the listener for some seconds */
    struct sockaddr_in far = { .sin_family = AF_INET, .sin_port = htons(cable->bound.port) };
    memcpy(&far.sin_addr, own.ip, sizeof(far.sin_addr));
    if (cable->client >= 0) {
        close(cable->client);
    }
    cable->client = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    assert_int_equal(connect(cable->client, (struct sockaddr *)&far, sizeof(far)), -1);
    while (send(cable->client, "PING", 4, MSG_NOSIGNAL) != 4) {
        assert_true(time(NULL) < end);
        poll_port(cable);
    }
    uint64_t before = cable->received_bytes;
    while (cable->received_bytes < before + 4) {
        assert_true(time(NULL) < end);
        poll_port(cable);
    }
    overhear(cable);
}

static uint16_t sum_up(const void *ptr, size_t len, uint32_t sum)
{
    const uint8_t *at = ptr;
    for (size_t i = 0; i < len; i++) {
        sum += i % 2 == 0 ? (uint32_t)at[i] << 8 : at[i];
    }
    sum = (sum & 0xFFFF) + (sum >> 16);
    return htons((uint16_t)~(sum + (sum >> 16)));
}

static void seal(uint8_t *frame, size_t len)
{
    struct iphdr *ip = (struct iphdr *)(frame + ETH_HLEN);
    struct tcphdr *tcp = (struct tcphdr *)(ip + 1);
    ip->check = 0;
    ip->check = sum_up(ip, sizeof(*ip), 0);
    uint32_t pseudo = IPPROTO_TCP + (uint32_t)len - ETH_HLEN - (uint32_t)sizeof(*ip);
    for (size_t i = 12; i < 20; i += 2) {
        pseudo += (uint32_t)frame[ETH_HLEN + i] << 8 | frame[ETH_HLEN + i + 1];
    }
    tcp->check = 0;
    tcp->check = sum_up(tcp, len - ETH_HLEN - sizeof(*ip), pseudo);
}

static size_t draw_frame(struct cable *cable, uint8_t *frame)
{
    struct rb_env *draw = &cable->draw;
    size_t len =
        rb_env_below(draw, 4) == 0 ? 54 + rb_env_below(draw, 1460) : 54 + rb_env_below(draw, 60);
    for (size_t i = 0; i < len; i++) {
        frame[i] = (uint8_t)rb_env_random(draw);
    }
    memcpy(frame, cable->port_mac, ETH_ALEN);
    frame[6] &= 0xFE;
    frame[12] = 8;
    frame[13] = rb_env_below(draw, 20) == 0 ? 6 : 0;
    struct iphdr *ip = (struct iphdr *)(frame + ETH_HLEN);
    struct tcphdr *tcp = (struct tcphdr *)(ip + 1);
    ip->version = 4;
    ip->ihl = rb_env_below(draw, 30) == 0 ? rb_env_below(draw, 16) : 5;
    ip->tot_len = htons(
        (uint16_t)(len - ETH_HLEN - (rb_env_below(draw, 30) == 0 ? rb_env_below(draw, 40) : 0)));
    ip->frag_off = rb_env_below(draw, 30) == 0 ? ip->frag_off : 0;
    ip->protocol = rb_env_below(draw, 20) == 0 ? IPPROTO_ICMP : IPPROTO_TCP;
    memcpy(&ip->daddr, own.ip, sizeof(ip->daddr));
    if (rb_env_below(draw, 3) != 0) {
        tcp->dest = htons(cable->bound.port);
    }
    if (rb_env_below(draw, 2) == 0) { /* the connection */
        struct sockaddr_in near = { 0 };
        socklen_t near_len = sizeof(near);
        getsockname(cable->client, (struct sockaddr *)&near, &near_len);
        ip->saddr = near.sin_addr.s_addr;
        tcp->source = near.sin_port;
        tcp->dest = htons(cable->bound.port);
        tcp->seq = htonl(cable->next + rb_env_below(draw, 3) * rb_env_below(draw, 4000) -
                         rb_env_below(draw, 20));
        tcp->ack_seq = htonl(cable->heard + rb_env_below(draw, 3));
        tcp->rst = rb_env_below(draw, 50) == 0;
        tcp->syn = rb_env_below(draw, 20) == 0;
    }
    tcp->doff = rb_env_below(draw, 10) == 0 ? rb_env_below(draw, 16) : 5 + rb_env_below(draw, 4);
    seal(frame, len);
    return len;
}

/* ICMPv6 of the types that a host reads, with and without a hop-by-hop header, or "too big" of either family. */
static size_t draw_icmp(struct cable *cable, uint8_t *frame)
{
    static const uint8_t types[] = { 1, 2, 2, 128, 130, 131, 133, 134, 135, 135, 136, 136, 137 };
    struct rb_env *draw = &cable->draw;
    const size_t len = draw_frame(cable, frame);
    uint8_t *const ip = frame + ETH_HLEN;
    for (size_t i = ETH_HLEN + 20; i < len; i++) { /* small lengths and kinds lead further */
        frame[i] = rb_env_below(draw, 4) == 0 ? frame[i] : (uint8_t)rb_env_below(draw, 3);
    }
    if (rb_env_below(draw, 4) == 0) {
        ip[9] = IPPROTO_ICMP;
        memcpy(ip + 20, (const uint8_t[]){ 3, 4 }, 2);
        ip[28] = 0x45;
        ip[34] = ip[35] = 0;
        ip[37] = IPPROTO_TCP;
        ((struct iphdr *)ip)->check = 0;
        ((struct iphdr *)ip)->check = sum_up(ip, sizeof(struct iphdr), 0);
        return len;
    }
    const size_t payload = len - ETH_HLEN - 40, extra = rb_env_below(draw, 4) == 0 ? 8 : 0;
    memcpy(frame + 12,
           (const uint8_t[]){ 0x86, 0xDD, 0x60, 0, 0, 0, (uint8_t)(payload >> 8), (uint8_t)payload,
                              extra > 0 ? 0 : IPPROTO_ICMPV6, 255 },
           10);
    memcpy(ip + 8, own6.ip, 15);
    memcpy(ip + 24, own6.ip, 16);
    if (payload < extra + 24) {
        return len;
    }
    uint8_t *const icmp = ip + 40 + extra;
    ip[40] = IPPROTO_ICMPV6;
    ip[41] = (uint8_t)(rb_env_below(draw, 10) == 0);
    memcpy(icmp, (const uint8_t[]){ types[rb_env_below(draw, sizeof(types))], 0, 0, 0 }, 4);
    memcpy(icmp + 8, rb_env_below(draw, 2) == 0 ? own6.ip : ip + 8, 16);
    const uint16_t addresses = (uint16_t)~ntohs(sum_up(ip + 8, 32, 0));
    const uint16_t sum =
        sum_up(icmp, payload - extra, addresses + IPPROTO_ICMPV6 + (uint32_t)(payload - extra));
    memcpy(icmp + 2, &sum, sizeof(sum));
    return len;
}

TEST(any_frame_does_no_harm)
{
    struct cable *cable = *state;
    _Alignas(4) uint8_t room[SHIFT + 1514];
    uint8_t *frame = room + SHIFT;
    dial(cable);
    for (uint32_t i = 0; i < FRAME_COUNT; i++) {
        uint32_t closed_before = cable->closed_count;
        size_t len = (i % 3 == 0 ? draw_icmp : draw_frame)(cable, frame);
        assert_true(send(cable->fd, frame, len, 0) == (ssize_t)len || errno == ENOBUFS);
        if (i % 8 == 0) {
            poll_port(cable);
            overhear(cable);
        }
        if (cable->closed_count != closed_before && i % 64 == 0) {
            dial(cable);
        }
    }
    dial(cable); /* still serves */
    struct rb_port_stats stats;
    rb_dpdk_stats(cable->t, &stats);
    assert_true(stats.frames_in > FRAME_COUNT / 2);
}

/* The port sees a machine 10.79.0.9, of which the kernel knows nothing. */
#define STRANGER_MAC 2, 0, 0, 0, 0, 9
#define STRANGER_IP 10, 79, 0, 9

/* `timestamp` 0: without that option. */
static void send_as_stranger(struct cable *cable, struct tcphdr segment, uint32_t timestamp,
                             size_t payload_bytes)
{
    static const uint8_t head[] = { STRANGER_MAC, 8, 0, 0x45,        0,  0,  40, 0, 0, 0, 0, 64,
                                    IPPROTO_TCP,  0, 0, STRANGER_IP, 10, 79, 0,  2 };
    const uint32_t options[3] = { htonl(TCPOPT_TSTAMP_HDR), htonl(timestamp) };
    const size_t option_bytes = timestamp == 0 ? 0 : sizeof(options),
                 len = 54 + option_bytes + payload_bytes;
    _Alignas(4) uint8_t room[SHIFT + 1514] = { 0 };
    uint8_t *frame = room + SHIFT;
    segment.source = htons(cable->stranger_port);
    segment.dest = htons(cable->bound.port);
    segment.doff = timestamp == 0 ? 5 : 8;
    segment.window = htons(1000);
    memcpy(frame, cable->port_mac, ETH_ALEN);
    memcpy(frame + ETH_ALEN, head, sizeof(head));
    memcpy(frame + ETH_ALEN + sizeof(head), &segment, sizeof(segment));
    memcpy(frame + 54, options, option_bytes);
    ((struct iphdr *)(frame + ETH_HLEN))->tot_len = htons((uint16_t)(len - ETH_HLEN));
    seal(frame, len);
    assert_int_equal(send(cable->fd, frame, len, 0), len);
}

/* Returns the port's next segment for the stranger. */
static struct tcphdr hear_as_stranger(struct cable *cable)
{
    _Alignas(4) uint8_t room[2048];
    uint8_t *frame = room + SHIFT;
    const struct iphdr *ip = (const struct iphdr *)(frame + ETH_HLEN);
    const struct tcphdr *tcp = (const struct tcphdr *)(ip + 1);
    for (time_t end = time(NULL) + 60;; poll_port(cable)) {
        assert_true(time(NULL) < end);
        if (recv(cable->fd, frame, sizeof(room) - SHIFT, MSG_DONTWAIT) >= 54 &&
            ip->protocol == IPPROTO_TCP && tcp->dest == htons(cable->stranger_port)) {
            return *tcp;
        }
    }
}

/* The stranger connects from 100 on; its acknowledgement of the SYN is lost `losses` times. Returns the port's next number. */
static uint32_t shake_hands(struct cable *cable, uint32_t timestamp, uint32_t losses)
{
    static const uint8_t who_has[] = {
        255, 255, 255, 255, 255, 255,          STRANGER_MAC, 8, 6, 0, 1, 8,
        0,   6,   4,   0,   1,   STRANGER_MAC, STRANGER_IP,  0, 0, 0, 0, 0,
        0,   10,  79,  0,   2
    };
    struct tcphdr answer;
    dial(cable);
    const uint32_t before = cable->accepted_count;
    cable->stranger_port++;
    assert_int_equal(send(cable->fd, who_has, sizeof(who_has), 0), sizeof(who_has));
    send_as_stranger(cable, (struct tcphdr){ .syn = 1, .seq = htonl(99) }, timestamp, 0);
    for (uint32_t i = 0; i <= losses; i++) {
        answer = hear_as_stranger(cable);
        assert_true(answer.syn && answer.ack);
    }
    const uint32_t next = ntohl(answer.seq) + 1;
    send_as_stranger(cable, (struct tcphdr){ .ack = 1, .seq = htonl(100), .ack_seq = htonl(next) },
                     timestamp, 0);
    for (time_t end = time(NULL) + 60; cable->accepted_count == before; poll_port(cable)) {
        assert_true(time(NULL) < end);
    }
    return next;
}

/* Returns up to where the port acknowledges. */
static uint32_t send_bytes(struct cable *cable, uint32_t seq, uint32_t ack, uint32_t timestamp,
                           size_t len)
{
    send_as_stranger(cable, (struct tcphdr){ .ack = 1, .seq = htonl(seq), .ack_seq = htonl(ack) },
                     timestamp, len);
    return ntohl(hear_as_stranger(cable).ack_seq);
}

TEST(handshake_outlasts_losses)
{
    struct cable *cable = *state;
    assert_int_equal(send_bytes(cable, 100, shake_hands(cable, 0, 4), 0, 10), 110);
}

TEST(an_old_or_guessed_segment_is_not_taken)
{
    struct cable *cable = *state;
    const uint32_t next = shake_hands(cable, 5000, 0);
    assert_int_equal(send_bytes(cable, 100, next, 4999, 10), 100);
    assert_int_equal(send_bytes(cable, 100, next + 1, 5000, 10), 100);
    assert_int_equal(send_bytes(cable, 100, next - (1U << 30), 5000, 10), 100);
    assert_int_equal(send_bytes(cable, 100, next, 5000, 10), 110);
}

/* lwIP would keep it whole, and fail an assertion once the bytes before it have come. */
TEST(an_early_segment_may_not_reach_beyond_the_window)
{
    struct cable *cable = *state;
    const uint32_t next = shake_hands(cable, 0, 0), last = 100 + 65000; /* the window is 65,535 */
    rb_transport_credit(cable->t, cable->last, false);
    assert_int_equal(send_bytes(cable, last, next, 0, 1000), 100);
    for (uint32_t seq = 100; seq < last; seq += 1000) {
        assert_int_equal(send_bytes(cable, seq, next, 0, 1000), seq + 1000);
    }
}

static int tap_cable(const char *name)
{
    int fd = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC, htons(ETH_P_ALL));
    struct sockaddr_ll at = { .sll_family = AF_PACKET,
                              .sll_protocol = htons(ETH_P_ALL),
                              .sll_ifindex = (int)if_nametoindex(name) };
    return fd >= 0 && bind(fd, (struct sockaddr *)&at, sizeof(at)) == 0 ? fd : -1;
}

static struct rb_dpdk_port *port;
static struct cable cable;

static bool open_cable(void)
{
    if (!veth_enter()) {
        printf("SKIP all: a network of its own needs root (CAP_SYS_ADMIN, CAP_NET_ADMIN)\n");
        return false;
    }
    veth_create("rb0", "rb1", "10.79.0.1/24");
    static const char *const eal[] = { "--no-huge", "-m", "128",
                                       "--vdev=net_af_packet0,iface=rb0" };
    const struct rb_dpdk_options options = { .eal = eal,
                                             .eal_count = 4,
                                             .networks.ipv4 = { .address = own, .prefix = 24 },
                                             .networks.ipv6 = { .address = own6, .prefix = 64 } };
    cable = (struct cable){ .client = -1, .stranger_port = 9000, .fd = tap_cable("rb1") };
    static struct rb_budget budget;
    char why[RB_DPDK_WHY_MAX];
    uint32_t listener;
    struct rb_listen_options listen = { .addr = own, .backlog = 64 };
    if (cable.fd < 0 || rb_dpdk_open(&options, &port, why) != RB_OK ||
        rb_dpdk_transport_create(port, 0, &budget, &cable.t) != RB_OK ||
        rb_transport_listen(cable.t, &listen, &listener, &cable.bound) != RB_OK) {
        fprintf(stderr, "%s\n", why);
        abort();
    }
    const char *seed = getenv("RINGBUS_SEED");
    rb_env_seed(&cable.draw, seed != NULL ? strtoull(seed, NULL, 10) : SEED);
    return true;
}

static bool close_cable(void)
{
    rb_transport_destroy(cable.t);
    rb_dpdk_close(port);
    return true;
}

TEST_STEP(open_cable);
TEST_GROUP(.state = &cable);
TEST_STEP(close_cable);
