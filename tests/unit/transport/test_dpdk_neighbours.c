/* test_dpdk_neighbours.c - a DPDK port and those that are in its network: it knows more of them than a small office has, and tells where it
 * is whenever its cable is put in. The other end of the port is an interface of the kernel (a tap) with many addresses. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <arpa/inet.h>
#include <linux/if_packet.h>
#include <net/ethernet.h>
#include <net/if.h>
#include <netinet/if_ether.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "test.h"
#include "transport/dpdk/dpdk.h"
#include "veth.h"

#define NEIGHBOURS 200
#define PATIENCE_SECONDS 30

static const struct rb_addr own = { .family = 4, .ip = { 10, 79, 0, 2 } };

struct cable {
    struct rb_transport *t;
    struct rb_addr bound;
    int fd;                        /* all frames on the cable */
    uint32_t questions, announced; /* ARP frames of the port */
    uint64_t received_bytes;
};

static void poll_port(struct cable *cable)
{
    struct rb_event *events;
    uint32_t count = rb_transport_poll(cable->t, 0, &events);
    for (uint32_t i = 0; i < count; i++) {
        cable->received_bytes += events[i].bytes.len;
    }
    _Alignas(4) uint8_t room[2048];
    struct sockaddr_ll from;
    socklen_t from_len = sizeof(from);
    ssize_t len;
    while ((len = recvfrom(cable->fd, room, sizeof(room), MSG_DONTWAIT, (struct sockaddr *)&from,
                           &from_len)) > 0) {
        const struct ether_arp *arp = (const struct ether_arp *)(room + ETH_HLEN);
        if (len >= (ssize_t)(ETH_HLEN + sizeof(*arp)) && from.sll_protocol == htons(ETH_P_ARP) &&
            memcmp(arp->arp_spa, own.ip, 4) == 0 && from.sll_pkttype != PACKET_OUTGOING) {
            bool announces = memcmp(arp->arp_tpa, own.ip, 4) == 0;
            cable->announced += announces;
            cable->questions += !announces && ntohs(arp->ea_hdr.ar_op) == ARPOP_REQUEST;
        }
    }
}

static void wait_for_bytes(struct cable *cable, uint64_t bytes)
{
    time_t end = time(NULL) + PATIENCE_SECONDS;
    while (cable->received_bytes < bytes) {
        assert_true(time(NULL) < end);
        poll_port(cable);
    }
}

TEST(knows_many_neighbours)
{
    struct cable *cable = *state;
    int clients[NEIGHBOURS];
    struct sockaddr_in far = { .sin_family = AF_INET, .sin_port = htons(cable->bound.port) };
    memcpy(&far.sin_addr, own.ip, sizeof(far.sin_addr));
    for (uint32_t i = 0; i < NEIGHBOURS; i++) {
        struct sockaddr_in near = { .sin_family = AF_INET,
                                    .sin_addr = { htonl(0x0A4F0000 | (i + 10)) } };
        clients[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        assert_int_equal(bind(clients[i], (struct sockaddr *)&near, sizeof(near)), 0);
        assert_int_equal(connect(clients[i], (struct sockaddr *)&far, sizeof(far)), -1);
        time_t end = time(NULL) + PATIENCE_SECONDS;
        while (send(clients[i], "PING", 4, MSG_NOSIGNAL) != 4) {
            assert_true(time(NULL) < end);
            poll_port(cable);
        }
        wait_for_bytes(cable, (i + 1) * 4);
    }
    cable->questions = 0;
    for (uint32_t i = 0; i < NEIGHBOURS; i++) {
        assert_int_equal(send(clients[i], "PING", 4, MSG_NOSIGNAL), 4);
        wait_for_bytes(cable, (NEIGHBOURS + i + 1) * 4);
    }
    assert_int_equal(cable->questions, 0); /* it sent acknowledgements to all of them */
    for (uint32_t i = 0; i < NEIGHBOURS; i++) {
        close(clients[i]);
    }
}

TEST(announces_itself_with_each_link)
{
    struct cable *cable = *state;
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(system("ip link set rb0 down"), 0); /* NOLINT */
        for (time_t end = time(NULL) + 3; time(NULL) < end;) {
            poll_port(cable);
        }
        cable->announced = 0;
        assert_int_equal(system("ip link set rb0 up"), 0); /* NOLINT */
        for (time_t end = time(NULL) + PATIENCE_SECONDS; cable->announced == 0;) {
            assert_true(time(NULL) < end);
            poll_port(cable);
        }
    }
}

static struct rb_dpdk_port *port;
static struct cable cable;

static bool open_cable(void)
{
    if (!veth_enter()) {
        printf("SKIP all: a network of its own needs root (CAP_SYS_ADMIN, CAP_NET_ADMIN)\n");
        return false;
    }
    static const char *const eal[] = { "--no-huge", "-m", "128", "--vdev=net_tap0,iface=rb0" };
    const struct rb_dpdk_options options = { .eal = eal,
                                             .eal_count = 4,
                                             .networks.ipv4 = { .address = own, .prefix = 24 } };
    static struct rb_budget budget;
    char why[RB_DPDK_WHY_MAX];
    if (access("/dev/net/tun", R_OK | W_OK) != 0 || rb_dpdk_open(&options, &port, why) != RB_OK) {
        printf("SKIP all: no tap port: %s\n", access("/dev/net/tun", R_OK) != 0 ? "no tun" : why);
        return false;
    }
    for (uint32_t i = 0; i < NEIGHBOURS; i++) {
        char address[32];
        (void)snprintf(address, sizeof(address), "10.79.0.%u/24", i + 10);
        veth_set_up("rb0", address);
    }
    cable = (struct cable){ .fd = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC, htons(ETH_P_ALL)) };
    struct sockaddr_ll at = { .sll_family = AF_PACKET,
                              .sll_protocol = htons(ETH_P_ALL),
                              .sll_ifindex = (int)if_nametoindex("rb0") };
    uint32_t listener;
    struct rb_listen_options listen = { .addr = own, .backlog = 64 };
    if (cable.fd < 0 || bind(cable.fd, (struct sockaddr *)&at, sizeof(at)) != 0 ||
        rb_dpdk_transport_create(port, 0, &budget, &cable.t) != RB_OK ||
        rb_transport_listen(cable.t, &listen, &listener, &cable.bound) != RB_OK) {
        fprintf(stderr, "no transport over the port\n");
        abort();
    }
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
