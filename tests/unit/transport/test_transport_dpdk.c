/* test_transport_dpdk.c - the driver over DPDK against the kernel's TCP, in a network of its own.
 *
 *   net_af_packet0 = rb0 === rb1 10.77.0.1    a cable, as between two cards
 *   net_tap0 ============= rbtap 10.78.0.1    the kernel's interface is DPDK's own
 *
 * DPDK starts once per process, so what must not start is tried by children.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <errno.h>
#include <netinet/in.h>
#include <netinet/ip.h>
#include <netinet/ip_icmp.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <rte_memory.h>

#include "socket_suite.h"
#include "test.h"
#include "transport/dpdk/dpdk.h"
#include "transport/epoll/epoll.h"
#include "transport_suite.h"
#include "veth.h"

#define POLL_NS 250000

static const char *const eal[] = { "--no-huge", "-m", "160", "--vdev=net_af_packet0,iface=rb0",
                                   "--vdev=net_tap0,iface=rbtap" };
static const struct rb_dpdk_options cable = {
    .eal = eal,
    .eal_count = 5,
    .port = "net_af_packet0",
    .networks.ipv4 = { .address = { .family = 4, .ip = { 10, 77, 0, 2 } }, .prefix = 24 },
};
static const struct rb_dpdk_options tap = {
    .eal = eal,
    .eal_count = 5,
    .port = "net_tap0",
    .networks.ipv4 = { .address = { .family = 4, .ip = { 10, 78, 0, 2 } }, .prefix = 24 },
    .idle = RB_DPDK_IDLE_BUSY,
};

static struct rb_dpdk_port *port; /* of the group that runs */
static struct rb_addr own, kernel;

static void open_port(const struct rb_dpdk_options *options)
{
    char why[RB_DPDK_WHY_MAX];
    if (rb_dpdk_open(options, &port, why) != RB_OK) {
        fprintf(stderr, "%s\n", why);
        abort();
    }
    own = kernel = options->networks.ipv4.address;
    kernel.ip[3] = 1;
}

/* ---- the contract, with the kernel at the other end ---- */

struct world {
    struct rb_epoll_group *group;
    struct rb_transport *epoll, *dpdk;
    struct rb_budget budgets[2];
};

static struct world *open_world(void)
{
    struct world *world = calloc(1, sizeof(*world));
    assert_non_null(world);
    assert_int_equal(rb_epoll_group_create(1, &world->group), RB_OK);
    struct rb_epoll_options options = { .group = world->group, .budget = &world->budgets[0] };
    assert_int_equal(rb_epoll_transport_create(&options, &world->epoll), RB_OK);
    assert_int_equal(rb_dpdk_transport_create(port, 0, &world->budgets[1], &world->dpdk), RB_OK);
    return world;
}

static void shut_world(struct suite_world *ctx)
{
    struct world *world = ctx->ctx;
    rb_transport_destroy(world->dpdk);
    rb_transport_destroy(world->epoll);
    rb_epoll_group_destroy(world->group);
    assert_int_equal(world->budgets[0].used_bytes, 0);
    assert_int_equal(world->budgets[1].used_bytes, 0);
    free(world);
}

static void open_server(struct suite_world *ret_world)
{
    struct world *world = open_world();
    *ret_world = (struct suite_world){ .server = world->dpdk,
                                       .client = world->epoll,
                                       .listen_addr = own,
                                       .poll_timeout_ns = POLL_NS,
                                       .ctx = world };
}

static void open_client(struct suite_world *ret_world)
{
    struct world *world = open_world();
    *ret_world = (struct suite_world){ .server = world->epoll,
                                       .client = world->dpdk,
                                       .listen_addr = kernel,
                                       .poll_timeout_ns = POLL_NS,
                                       .ctx = world };
}

/* ---- raw sockets at the other end ---- */

static void *no_group(uint32_t member_count)
{
    assert_int_equal(member_count, 1);
    return NULL;
}

static void no_group_destroy(void *group)
{
}

static void open_member(struct socket_member *member, void *group, uint32_t index,
                        uint32_t recv_buffers)
{
    *member = (struct socket_member){ 0 };
    assert_int_equal(rb_dpdk_transport_create(port, 0, &member->budget, &member->t), RB_OK);
}

static void shut_member(struct socket_member *member)
{
    rb_transport_destroy(member->t);
}

static struct socket_driver peers = { .group_create = no_group,
                                      .group_destroy = no_group_destroy,
                                      .member_open = open_member,
                                      .member_shut = shut_member };

/* ---- what cannot start says why ---- */

/* What a new process is told when it opens the port. */
static void open_in_child(const struct rb_dpdk_options *options, enum rb_err expected,
                          const char *words)
{
    char why[RB_DPDK_WHY_MAX] = "";
    int ends[2], status;
    assert_int_equal(pipe(ends), 0);
    pid_t child = fork();
    if (child == 0) {
        struct rb_dpdk_port *opened;
        enum rb_err err = rb_dpdk_open(options, &opened, why);
        ssize_t written = write(ends[1], why, sizeof(why));
        _exit(written == sizeof(why) ? (int)err : 99);
    }
    close(ends[1]);
    assert_int_equal(read(ends[0], why, sizeof(why)), sizeof(why));
    close(ends[0]);
    assert_int_equal(waitpid(child, &status, 0), child);
    if (!WIFEXITED(status) || WEXITSTATUS(status) != (int)expected || strstr(why, words) == NULL) {
        fail_msg("status %x, said: %s", status, why);
    }
}

static struct rb_dpdk_options with_eal(const char *const *args, uint32_t count)
{
    struct rb_dpdk_options options = cable;
    options.eal = args;
    options.eal_count = count;
    return options;
}

TEST_IN(dpdk_start, a_wrong_argument_is_quoted)
{
    static const char *const args[] = { "--no-huge", "--sideways" };
    struct rb_dpdk_options options = with_eal(args, 2);
    open_in_child(&options, RB_ERR_INVALID, "--sideways");
}

TEST_IN(dpdk_start, a_request_for_help_does_not_end_the_process)
{
    static const char *const args[] = { "--help" };
    struct rb_dpdk_options options = with_eal(args, 1);
    open_in_child(&options, RB_ERR_INVALID, "--help");
}

TEST_IN(dpdk_start, missing_huge_pages_are_named)
{
    struct rb_dpdk_options options = with_eal(NULL, 0);
    FILE *pages = fopen("/proc/sys/vm/nr_hugepages", "re");
    long count = 0;
    if (pages == NULL || fscanf(pages, "%ld", &count) != 1 || count > 0) {
        print_message("SKIP missing huge pages: this machine has some\n");
        skip();
    }
    fclose(pages);
    open_in_child(&options, RB_ERR_MEMORY, "nr_hugepages");
}

TEST_IN(dpdk_start, a_missing_port_is_named_beside_those_there_are)
{
    struct rb_dpdk_options options = cable;
    options.port = "net_af_packet7";
    open_in_child(&options, RB_ERR_MISSING,
                  "no port net_af_packet7, but: net_af_packet0, net_tap0");
    options.port = NULL;
    open_in_child(&options, RB_ERR_MISSING, "several ports");
    static const char *const args[] = { "--no-huge", "-m", "64",
                                        "--vdev=net_af_packet0,iface=nowhere" };
    options = with_eal(args, 4);
    open_in_child(&options, RB_ERR_MISSING, "No such device");
}

TEST_IN(dpdk_start, wrong_options_are_refused_with_their_limits)
{
    struct rb_dpdk_options options = cable;
    options.networks.ipv4.prefix = 0;
    open_in_child(&options, RB_ERR_INVALID, "prefix");
    options = cable;
    options.window_bytes = 100;
    open_in_child(&options, RB_ERR_INVALID, "window is 100");
    options = cable;
    options.mtu = 100000;
    open_in_child(&options, RB_ERR_INVALID, "MTU is 100000");
    options = cable;
    options.mbufs = 500;
    open_in_child(&options, RB_ERR_INVALID, "mbufs is 500");
    options = cable;
    options.mbufs = 1000000;
    open_in_child(&options, RB_ERR_MEMORY, "fewer mbufs");
}

/* ---- what is particular to this driver ---- */

/* The transport alone; the test itself is the kernel's side. */
struct solo {
    struct rb_budget budget;
    struct rb_transport *t;
    struct rb_addr bound;
    uint32_t count[RB_EVENT_ACCEPT_FAILED + 1];
    uint64_t received_bytes, copied_bytes; /* copied: not in the port's memory */
    enum rb_err last_err;
    struct rb_conn_id last;
    bool mute; /* new connections get no credit */
};

static void open_solo(struct solo *solo)
{
    *solo = (struct solo){ 0 };
    uint32_t listener;
    assert_int_equal(rb_dpdk_transport_create(port, 0, &solo->budget, &solo->t), RB_OK);
    struct rb_listen_options options = { .addr = own, .backlog = 64 };
    assert_int_equal(rb_transport_listen(solo->t, &options, &listener, &solo->bound), RB_OK);
}

static void shut_solo(struct solo *solo)
{
    rb_transport_destroy(solo->t);
    assert_int_equal(solo->budget.used_bytes, 0);
}

static void poll_solo(struct solo *solo)
{
    struct rb_event *events;
    uint32_t count = rb_transport_poll(solo->t, POLL_NS, &events);
    for (uint32_t i = 0; i < count; i++) {
        solo->count[events[i].kind]++;
        solo->last_err = events[i].err;
        solo->received_bytes += events[i].bytes.len;
        solo->copied_bytes +=
            rte_mem_virt2memseg_list(events[i].bytes.ptr) == NULL ? events[i].bytes.len : 0;
        if (events[i].kind == RB_EVENT_ACCEPTED) {
            solo->last = events[i].conn;
            rb_transport_credit(solo->t, solo->last, !solo->mute);
        } else if (events[i].kind == RB_EVENT_FAILED) {
            assert_int_equal(rb_transport_close(solo->t, events[i].conn), RB_OK);
        }
    }
}

#define POLL_UNTIL(solo, what)                                                                     \
    for (uint32_t round_ = 0; !(what); round_++) {                                                 \
        if (round_ == 40000) {                                                                     \
            fail_msg("never came true: %s", #what);                                                \
        }                                                                                          \
        poll_solo(solo);                                                                           \
    }

/* Does not block. `from` 0: any port. */
static int dial(struct solo *solo, uint16_t from)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0), on = 1;
    struct sockaddr_in near = { .sin_family = AF_INET, .sin_port = htons(from) };
    struct sockaddr_in far = { .sin_family = AF_INET, .sin_port = htons(solo->bound.port) };
    memcpy(&far.sin_addr, solo->bound.ip, sizeof(far.sin_addr));
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)), 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&near, sizeof(near)), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&far, sizeof(far)), -1);
    assert_int_equal(errno, EINPROGRESS);
    return fd;
}

TEST(a_second_port_is_refused)
{
    struct rb_dpdk_port *second;
    char why[RB_DPDK_WHY_MAX];
    assert_int_equal(rb_dpdk_open(&tap, &second, why), RB_ERR_IN_USE);
    assert_non_null(strstr(why, "it can have one"));
    struct solo solo;
    struct rb_transport *other;
    open_solo(&solo);
    assert_int_equal(rb_dpdk_transport_create(port, 0, &solo.budget, &other), RB_ERR_BUSY);
    shut_solo(&solo);
}

TEST(an_echo_is_answered)
{
    struct solo solo;
    open_solo(&solo);
    struct {
        struct icmphdr header;
        char text[56];
    } ask = { .header = { .type = ICMP_ECHO, .un.echo.id = htons(77) },
              .text = "is anybody there" };
    const uint16_t *words = (const uint16_t *)&ask;
    uint32_t sum = 0;
    for (size_t i = 0; i < sizeof(ask) / 2; i++) {
        sum += words[i];
    }
    sum = (sum & 0xFFFF) + (sum >> 16);
    ask.header.checksum = (uint16_t)~(sum + (sum >> 16));
    int fd = socket(AF_INET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, IPPROTO_ICMP);
    struct sockaddr_in to = { .sin_family = AF_INET };
    memcpy(&to.sin_addr, own.ip, sizeof(to.sin_addr));
    assert_int_equal(sendto(fd, &ask, sizeof(ask), 0, (struct sockaddr *)&to, sizeof(to)),
                     sizeof(ask));
    uint8_t answer[256];
    ssize_t len = -1;
    POLL_UNTIL(&solo, (len = recv(fd, answer, sizeof(answer), 0)) > 0);
    assert_int_equal(len, sizeof(struct iphdr) + sizeof(ask));
    assert_int_equal(answer[sizeof(struct iphdr)], ICMP_ECHOREPLY);
    assert_memory_equal(answer + len - sizeof(ask.text), ask.text, sizeof(ask.text));
    close(fd);
    shut_solo(&solo);
}

/* We ended the last connection, so we remember it; the peer does not, and comes from there again. */
TEST(a_peer_may_use_its_port_again_at_once)
{
    struct solo solo;
    open_solo(&solo);
    for (uint32_t i = 1; i <= 5; i++) {
        int fd = dial(&solo, 21077);
        POLL_UNTIL(&solo, solo.count[RB_EVENT_ACCEPTED] == i);
        assert_int_equal(rb_transport_close(solo.t, solo.last), RB_OK);
        char byte;
        POLL_UNTIL(&solo, recv(fd, &byte, 1, 0) == 0);
        close(fd);
        POLL_UNTIL(&solo, solo.count[RB_EVENT_CLOSED] == i);
    }
    shut_solo(&solo);
}

TEST(received_bytes_are_not_copied)
{
    static const uint8_t block[1 << 16];
    struct solo solo;
    open_solo(&solo);
    int fd = dial(&solo, 0);
    POLL_UNTIL(&solo, solo.count[RB_EVENT_ACCEPTED] == 1);
    POLL_UNTIL(&solo, ((void)!send(fd, block, sizeof(block), 0), solo.received_bytes > 8 << 20));
    assert_int_equal(solo.copied_bytes, 0);
    close(fd);
    shut_solo(&solo);
}

/* A list of routes often names the server itself. */
TEST(the_port_can_connect_to_itself)
{
    struct solo solo;
    struct rb_conn_id id;
    open_solo(&solo);
    assert_int_equal(rb_transport_connect(solo.t, &solo.bound, &id), RB_OK);
    POLL_UNTIL(&solo, solo.count[RB_EVENT_ACCEPTED] == 1 && solo.count[RB_EVENT_CONNECTED] == 1);
    assert_int_equal(rb_transport_send(solo.t, id, &RB_S("hello"), 1), RB_OK);
    POLL_UNTIL(&solo, solo.received_bytes == 5);
    shut_solo(&solo);
}

/* More bytes without a reader than the port has frames: they move elsewhere, and others are served. */
TEST(bytes_without_a_reader_do_not_stop_the_port)
{
    enum { COUNT = 40 };
    struct solo solo;
    struct rb_port_stats stats;
    static uint8_t block[1 << 20];
    int fds[COUNT];
    open_solo(&solo);
    solo.mute = true;
    for (uint32_t i = 0; i < COUNT; i++) {
        fds[i] = dial(&solo, 0);
        POLL_UNTIL(&solo, solo.count[RB_EVENT_ACCEPTED] == i + 1);
    }
    for (uint32_t i = 0; i < 100 * COUNT; i++) {
        (void)!send(fds[i % COUNT], block, sizeof(block), 0); /* as much as both sides let in */
        poll_solo(&solo);
    }
    assert_int_equal(solo.received_bytes, 0);
    assert_true(solo.budget.used_bytes > 2 << 20);
    solo.mute = false;
    int fd = dial(&solo, 0);
    POLL_UNTIL(&solo, solo.count[RB_EVENT_ACCEPTED] == COUNT + 1);
    assert_int_equal(send(fd, "hello", 5, 0), 5);
    POLL_UNTIL(&solo, solo.received_bytes == 5);
    for (uint32_t i = 0; i < COUNT; i++) {
        close(fds[i]);
    }
    close(fd);
    rb_dpdk_stats(solo.t, &stats);
    assert_int_equal(stats.conns, COUNT + 1);
    shut_solo(&solo);
}

/* Peers that come, send, and vanish at any point, in and out of order. */
TEST(nothing_is_left_of_those_who_are_gone)
{
    static const struct linger at_once = { .l_onoff = 1 };
    static const uint8_t block[30000];
    struct solo solo;
    struct rb_port_stats stats;
    open_solo(&solo);
    for (uint32_t i = 0; i < 300; i++) {
        int fd = dial(&solo, 0);
        POLL_UNTIL(&solo, solo.count[RB_EVENT_ACCEPTED] == i + 1);
        struct rb_slice answer = rb_slice_of(block, 1 + i * 97 % sizeof(block));
        assert_int_equal(rb_transport_send(solo.t, solo.last, &answer, 1), RB_OK);
        (void)!send(fd, block, 1 + i * 131 % sizeof(block), 0);
        if (i % 3 != 0) {
            setsockopt(fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof(at_once));
        }
        if (i % 5 == 0) {
            poll_solo(&solo);
        }
        close(fd);
    }
    POLL_UNTIL(&solo, solo.count[RB_EVENT_CLOSED] == 300);
    POLL_UNTIL(&solo, (rb_dpdk_stats(solo.t, &stats), stats.segments_used == 0));
    POLL_UNTIL(&solo, (rb_dpdk_stats(solo.t, &stats), stats.mbufs_used == 0));
    assert_int_equal(stats.conns, 0);
    assert_int_equal(stats.pbufs_used, 0);
    shut_solo(&solo);
}

/* With room for two connections. */
TEST_IN(dpdk_limits, one_connection_too_many_is_refused)
{
    struct solo solo;
    open_solo(&solo);
    int first = dial(&solo, 0), second = dial(&solo, 0);
    POLL_UNTIL(&solo, solo.count[RB_EVENT_ACCEPTED] == 2);
    int third = dial(&solo, 0);
    POLL_UNTIL(&solo, solo.count[RB_EVENT_ACCEPT_FAILED] == 1);
    assert_int_equal(solo.last_err, RB_ERR_LIMIT);
    char byte;
    POLL_UNTIL(&solo, recv(third, &byte, 1, 0) == -1 && errno == ECONNRESET);
    struct rb_conn_id id;
    assert_int_equal(rb_transport_connect(solo.t, &kernel, &id), RB_ERR_LIMIT);
    close(first);
    POLL_UNTIL(&solo, solo.count[RB_EVENT_CLOSED] == 1);
    int fourth = dial(&solo, 0);
    POLL_UNTIL(&solo, solo.count[RB_EVENT_ACCEPTED] == 3);
    close(second);
    close(third);
    close(fourth);
    shut_solo(&solo);
}

TEST_IN(dpdk_limits, what_has_no_route_fails_at_once)
{
    struct solo solo;
    open_solo(&solo);
    const struct rb_addr far = { .family = 4, .ip = { 192, 0, 2, 1 }, .port = 4222 };
    const struct rb_addr other = { .family = 6, .port = 4222 };
    struct rb_conn_id id;
    assert_int_equal(rb_transport_connect(solo.t, &other, &id), RB_ERR_ADDRESS);
    assert_int_equal(rb_transport_connect(solo.t, &far, &id), RB_OK);
    poll_solo(&solo);
    assert_int_equal(solo.count[RB_EVENT_FAILED], 1);
    assert_int_equal(solo.last_err, RB_ERR_ADDRESS);
    POLL_UNTIL(&solo, solo.count[RB_EVENT_CLOSED] == 1);
    shut_solo(&solo);
}

/* ---- the ports, one after the other ---- */

static bool make_network(void)
{
    if (!veth_enter()) {
        printf("SKIP all: a network of its own needs root (CAP_SYS_ADMIN, CAP_NET_ADMIN)\n");
        return false;
    }
    veth_create("rb0", "rb1", "10.77.0.1/24");
    return true;
}

static bool open_cable(void)
{
    open_port(&cable);
    return true;
}

static bool switch_to_tap(void)
{
    rb_dpdk_close(port);
    open_port(&tap);
    veth_set_up("rbtap", "10.78.0.1/24");
    peers.address = own;
    return true;
}

static bool switch_to_small_port(void)
{
    struct rb_dpdk_options options = cable;
    options.conns_max = 2;
    rb_dpdk_close(port);
    open_port(&options);
    return true;
}

static bool switch_to_lossy_port(void)
{
    struct rb_dpdk_options options = cable;
    options.drop_percent = 5;
    rb_dpdk_close(port);
    open_port(&options);
    return true;
}

static bool close_port(void)
{
    rb_dpdk_close(port);
    return true;
}

static const struct suite_driver as_server = { .open = open_server, .shut = shut_world };
static const struct suite_driver as_client = { .open = open_client, .shut = shut_world };

TEST_STEP(make_network);
TEST_GROUP(.name = "dpdk: the start", .suites = "dpdk_start");
TEST_STEP(open_cable);
TEST_GROUP(.name = "dpdk: the contract, as the server", .suites = "contract listeners",
           .state = &as_server);
TEST_GROUP(.name = "dpdk: its own");
TEST_STEP(switch_to_tap);
/* Without the longest test: once is enough. */
TEST_GROUP(.name = "dpdk: the contract, as the client", .suites = "contract listeners",
           .state = &as_client, .skip = "any_*");
TEST_GROUP(.name = "dpdk: peers", .suites = "peers", .state = &peers);
TEST_STEP(switch_to_small_port);
TEST_GROUP(.name = "dpdk: limits", .suites = "dpdk_limits");
TEST_STEP(switch_to_lossy_port);
TEST_GROUP(.name = "dpdk: 5 of 100 frames lost", .suites = "contract", .state = &as_server,
           .only = "bytes_*");
TEST_STEP(close_port);
