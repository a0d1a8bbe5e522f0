/* test_dpdk_resets.c - a tap that behaves as ena does: its watchdog is a timer of the thread that started the port, it asks for
 * a reset by an event, and it refuses an offload that it has offered. The linker puts the wrap_ functions in DPDK's place. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <arpa/inet.h>
#include <time.h>
#include <unistd.h>

#include <rte_cycles.h>
#include <rte_ethdev.h>
#include <rte_timer.h>

#include "test.h"
#include "transport/dpdk/dpdk.h"
#include "veth.h"
#include "wrap.h"

#define PATIENCE_SECONDS 30
#define RESET_US 200000
#define BLOCK_BYTES 50000

static struct {
    bool faked; /* false while the tests of other files run */
    struct rte_timer watchdog;
    uint16_t number;
    rte_eth_dev_cb_fn tell;
    void *tell_ctx;
    atomic_bool hangs;
    _Atomic uint32_t failing_resets, reset_count, polls_in_reset;
} device;

WRAP(rte_eth_dev_start);
WRAP(rte_eth_dev_reset);
WRAP(rte_eth_dev_callback_register);

static void check_keep_alive(struct rte_timer *timer, void *ctx)
{
    if (atomic_exchange(&device.hangs, false)) {
        device.tell(device.number, RTE_ETH_EVENT_INTR_RESET, device.tell_ctx, NULL);
    }
}

int wrap_rte_eth_dev_start(uint16_t number)
{
    if (!device.faked) {
        return real_rte_eth_dev_start(number);
    }
    (void)rte_timer_subsystem_init();
    rte_timer_reset_sync(&device.watchdog, rte_get_timer_hz() / 10, PERIODICAL, rte_lcore_id(),
                         check_keep_alive, NULL);
    return real_rte_eth_dev_start(number);
}

static uint16_t count_poll(void *queue, struct rte_mbuf **mbufs, uint16_t count)
{
    device.polls_in_reset++;
    return 0;
}

int wrap_rte_eth_dev_reset(uint16_t number)
{
    if (!device.faked) {
        return real_rte_eth_dev_reset(number);
    }
    const struct rte_eth_fp_ops before = rte_eth_fp_ops[number];
    rte_eth_fp_ops[number].rx_pkt_burst = rte_eth_fp_ops[number].tx_pkt_burst = count_poll;
    usleep(RESET_US);
    rte_eth_fp_ops[number] = before;
    if (device.failing_resets > 0) {
        device.failing_resets--;
        return -EAGAIN;
    }
    device.reset_count++;
    return rte_eth_dev_stop(number);
}

/* The first card is the one that hangs. */
int wrap_rte_eth_dev_callback_register(uint16_t number, enum rte_eth_event_type event,
                                       rte_eth_dev_cb_fn tell, void *ctx)
{
    if (!device.faked) {
        return real_rte_eth_dev_callback_register(number, event, tell, ctx);
    }
    if (event == RTE_ETH_EVENT_INTR_RESET && device.tell == NULL) {
        device.number = number;
        device.tell = tell;
        device.tell_ctx = ctx;
    }
    return 0;
}

struct rig {
    struct rb_dpdk_port *port;
    struct rb_budget budget;
    struct rb_transport *t;
    struct rb_log log;
    pthread_mutex_t lock;
    char lines[8192];
    int client;
    uint64_t received_bytes;
};

static uint8_t block[BLOCK_BYTES];

static void keep_line(void *ctx, enum rb_log_level level, const char *message)
{
    struct rig *rig = ctx;
    pthread_mutex_lock(&rig->lock);
    const size_t len = strlen(rig->lines);
    snprintf(rig->lines + len, sizeof(rig->lines) - len, "%s\n", message);
    pthread_mutex_unlock(&rig->lock);
}

static bool has_logged(struct rig *rig, const char *words)
{
    pthread_mutex_lock(&rig->lock);
    const bool found = strstr(rig->lines, words) != NULL;
    pthread_mutex_unlock(&rig->lock);
    return found;
}

/* The port sends blocks without a pause, and the client checks each byte. */
static void turn(struct rig *rig)
{
    struct rb_event *events;
    uint8_t bytes[BLOCK_BYTES];
    const uint32_t count = rb_transport_poll(rig->t, 100000, &events);
    for (uint32_t i = 0; i < count; i++) {
        assert_int_equal(events[i].err, RB_OK);
        assert_true(events[i].kind == RB_EVENT_ACCEPTED || events[i].kind == RB_EVENT_SENT);
        const struct rb_slice slice = rb_slice_of(block, sizeof(block));
        assert_int_equal(rb_transport_send(rig->t, events[i].conn, &slice, 1), RB_OK);
    }
    const size_t offset = rig->received_bytes % BLOCK_BYTES;
    const ssize_t len = recv(rig->client, bytes, BLOCK_BYTES - offset, 0);
    assert_true(len > 0 ? memcmp(bytes, block + offset, (size_t)len) == 0 : errno == EAGAIN);
    rig->received_bytes += len > 0 ? (size_t)len : 0;
}

#define TURN_UNTIL(rig, what)                                                                      \
    for (const time_t end_ = time(NULL) + PATIENCE_SECONDS; !(what); turn(rig)) {                  \
        if (time(NULL) > end_) {                                                                   \
            fail_msg("never came true: %s\n%s", #what, (rig)->lines);                              \
        }                                                                                          \
    }

static void bytes_flow(struct rig *rig)
{
    const uint64_t wanted = rig->received_bytes + (16 << 20); /* more than both buffers hold */
    TURN_UNTIL(rig, rig->received_bytes > wanted);
}

/* The driver gives a tap's end in the kernel the port's hardware address, and the bridge would then keep the port's frames. */
static void rename_taps(void)
{
    const int status =
        system("ip link set rb0 address 02:00:00:00:00:10 master br0 && " /* NOLINT */
               "ip link set rb1 address 02:00:00:00:00:11 master br0");
    assert_int_equal(status, 0);
}

static void open_rig(struct rig *rig, enum rb_bond_mode bond)
{
    static const char *const eal[] = { "--no-huge", "-m", "128", "--vdev=net_tap0,iface=rb0",
                                       "--vdev=net_tap1,iface=rb1" };
    static const char *const ports[] = { "net_tap0", "net_tap1" };
    *rig = (struct rig){ .log = { .fd = -1, .sink = keep_line, .sink_ctx = rig },
                         .lock = PTHREAD_MUTEX_INITIALIZER };
    const struct rb_dpdk_options options = {
        .eal = eal,
        .eal_count = 5,
        .port = ports[0],
        .bond = bond,
        .bond_ports = ports,
        .bond_port_count = 2,
        .networks.ipv4 = { .address = { .family = 4, .ip = { 10, 80, 0, 2 } }, .prefix = 24 },
        .log = &rig->log
    };
    const struct rb_listen_options listen = { .addr = { .family = 4, .port = 4222 } };
    const struct sockaddr_in far = { .sin_family = AF_INET,
                                     .sin_port = htons(4222),
                                     .sin_addr = { inet_addr("10.80.0.2") } };
    char why[RB_DPDK_WHY_MAX];
    struct rb_addr bound;
    uint32_t listener;
    device.tell = NULL;
    device.reset_count = 0;
    if (rb_dpdk_open(&options, &rig->port, why) != RB_OK) {
        fail_msg("%s", why);
    }
    rename_taps();
    assert_int_equal(rb_dpdk_transport_create(rig->port, 0, &rig->budget, &rig->t), RB_OK);
    assert_int_equal(rb_transport_listen(rig->t, &listen, &listener, &bound), RB_OK);
    rig->client = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    assert_int_equal(connect(rig->client, (const struct sockaddr *)&far, sizeof(far)), -1);
    bytes_flow(rig);
}

static void shut_rig(struct rig *rig)
{
    close(rig->client);
    rb_transport_destroy(rig->t);
    rb_dpdk_close(rig->port);
    rte_timer_stop_sync(&device.watchdog);
    assert_int_equal(device.polls_in_reset, 0);
}

TEST(a_connection_outlasts_resets)
{
    struct rig rig;
    struct rb_port_stats stats;
    open_rig(&rig, RB_BOND_NONE);
    for (uint32_t i = 1; i <= 2; i++) {
        device.failing_resets = i - 1;
        device.hangs = true;
        TURN_UNTIL(&rig, device.reset_count == i);
        bytes_flow(&rig);
        rb_dpdk_stats(rig.t, &stats);
        assert_int_equal(stats.resets, i);
    }
    assert_true(has_logged(&rig, "the device needs a reset: port=net_tap0"));
    assert_true(
        has_logged(&rig, "trying again each second: port=net_tap0: the port refuses its reset"));
    assert_true(has_logged(&rig, "the device works again: port=net_tap0"));
    shut_rig(&rig);
}

TEST(a_bond_goes_on_while_a_reset_fails)
{
    struct rig rig;
    open_rig(&rig, RB_BOND_ACTIVE_BACKUP);
    device.failing_resets = 1000;
    device.hangs = true;
    TURN_UNTIL(&rig, device.failing_resets < 1000);
    rename_taps();
    bytes_flow(&rig);
    device.failing_resets = 0;
    TURN_UNTIL(&rig, has_logged(&rig, "the device works again: port=net_tap0"));
    assert_int_equal(system("ip link set rb1 down"), 0); /* NOLINT */
    TURN_UNTIL(&rig, has_logged(&rig, "the link is down: port=net_tap1"));
    rename_taps();
    bytes_flow(&rig);
    shut_rig(&rig);
}

static uint16_t refuse_offloads(void *queue, struct rte_mbuf **mbufs, uint16_t count)
{
    uint16_t taken = 0;
    while (taken < count && (mbufs[taken]->ol_flags & RTE_MBUF_F_TX_TCP_CKSUM) == 0) {
        taken++;
    }
    return taken;
}

TEST(a_refused_offload_is_done_in_software)
{
    struct rig rig;
    if (RTE_VER_YEAR > 22) {
        print_message("SKIP a refused offload: the server uses none of this DPDK's tap\n");
        skip();
    }
    open_rig(&rig, RB_BOND_NONE);
    rte_eth_fp_ops[device.number].tx_pkt_prepare = refuse_offloads;
    bytes_flow(&rig);
    assert_true(has_logged(&rig, "the driver refuses an offload"));
    shut_rig(&rig);
}

static bool make_bridge(void)
{
    if (access("/dev/net/tun", R_OK | W_OK) != 0 || !veth_enter() ||
        system("ip link add br0 address 02:00:00:00:00:01 type bridge") != 0) { /* NOLINT */
        printf("SKIP all: a network of its own with taps and a bridge needs root\n");
        return false;
    }
    device.faked = true;
    veth_set_up("br0", "10.80.0.1/24");
    for (size_t i = 0; i < sizeof(block); i++) {
        block[i] = (uint8_t)(i * 2654435761U >> 13);
    }
    return true;
}

TEST_STEP(make_bridge);
