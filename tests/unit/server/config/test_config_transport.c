/* The transport block: every key has its effect or an error with its place; what a running server may not change. */
#include <stdio.h>
#include <string.h>

#include "server/config/config.h"
#include "server/config/config_diff.h"
#include "server/node/driver.h"
#include "test.h"

#define ADDRESS "address: \"10.0.0.2/24\""
#define BLOCK(more) "transport { dpdk { " ADDRESS ", " more " } }"
#define IPV6 "transport { dpdk { address: \"fd00::2/64\" } }"
#define ROUTES(urls) "\ncluster { port: 6222, routes: [" urls "] }"

static void load(struct rb_config *config, const char *text)
{
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(config);
    if (rb_config_load_closed(config, "t.conf", rb_slice_text(text), error) != RB_OK) {
        fail_msg("'%s' is refused: %s", text, error);
    }
    assert_string_equal(error, "");
}

static void expect_error(const char *text, const char *wanted)
{
    struct rb_config config;
    char error[RB_CONFIG_ERROR_MAX] = "";
    rb_config_defaults(&config);
    enum rb_err err = rb_config_load_closed(&config, "t.conf", rb_slice_text(text), error);
    if (err != RB_ERR_INVALID || strcmp(error, wanted) != 0) {
        fail_msg("'%s' gives '%s', not '%s'", text, error, wanted);
    }
}

TEST(every_key_has_its_effect)
{
    struct rb_config config;
    load(&config, "transport {\n dpdk {\n"
                  "  eal: [\"--no-huge\", \"-m\", \"512\"]\n  port: \"0000:01:00.0\"\n"
                  "  address: \"10.0.0.2/24\"\n  gateway: \"10.0.0.1\"\n  mtu: 9000\n"
                  "  rx_descriptors: 2048\n  tx_descriptors: 512\n  mbufs: 65536\n  window: 1MB\n"
                  "  max_connections: 1000\n  idle: adaptive\n  idle_max: \"50us\"\n"
                  "  queues: 4\n  offloads: false\n }\n}\n");
    const struct rb_config_dpdk *dpdk = config.lists->dpdk;
    assert_string_equal(config.transport, "dpdk");
    assert_int_equal(dpdk->eal_count, 3);
    assert_string_equal(dpdk->eal[0], "--no-huge");
    assert_string_equal(dpdk->eal[2], "512");
    assert_string_equal(dpdk->port, "0000:01:00.0");
    assert_int_equal(dpdk->networks.ipv4.address.family, 4);
    assert_memory_equal(dpdk->networks.ipv4.address.ip, ((uint8_t[]){ 10, 0, 0, 2 }), 4);
    assert_int_equal(dpdk->networks.ipv4.prefix, 24);
    assert_memory_equal(dpdk->networks.ipv4.gateway.ip, ((uint8_t[]){ 10, 0, 0, 1 }), 4);
    assert_int_equal(dpdk->queues, 4);
    assert_false(dpdk->offloads);
    assert_int_equal(dpdk->mtu, 9000);
    assert_int_equal(dpdk->rx_descriptors, 2048);
    assert_int_equal(dpdk->tx_descriptors, 512);
    assert_int_equal(dpdk->mbufs, 65536);
    assert_int_equal(dpdk->window_bytes, 1 << 20);
    assert_int_equal(dpdk->conns_max, 1000);
    assert_false(dpdk->busy);
    assert_int_equal(dpdk->idle_max_ns, 50000);
    rb_config_deinit(&config);
}

TEST(an_address_is_enough)
{
    struct rb_config config;
    load(&config, "transport { dpdk { address: \"10.0.0.2/32\", idle: busy } }");
    const struct rb_config_dpdk *dpdk = config.lists->dpdk;
    assert_true(dpdk->busy);
    assert_null(dpdk->port);
    assert_int_equal(dpdk->eal_count, 0);
    assert_int_equal(dpdk->networks.ipv4.gateway.family, 0);
    assert_int_equal(dpdk->idle_max_ns, 0);
    rb_config_deinit(&config);
    load(&config, "transport: epoll");
    assert_string_equal(config.transport, "epoll");
    assert_null(config.lists->dpdk);
    rb_config_deinit(&config);
}

TEST(names_and_blocks)
{
    expect_error("transport: dpdk",
                 "t.conf:1:0: transport dpdk needs a block, as in transport { dpdk { address: "
                 "\"10.0.0.2/24\" } }");
    expect_error("transport { }", "t.conf:1:0: transport is an empty block: it names no driver");
    expect_error("transport { uring { } }", "t.conf:1:12: unknown field \"uring\"");
    expect_error("transport { dpdk: true }",
                 "t.conf:1:12: \"dpdk\" takes a block, not true or false");
    expect_error("transport { dpdk { } }",
                 "t.conf:1:12: dpdk needs an address, as in address: \"10.0.0.2/24\"");
    expect_error(BLOCK("\n colour: red"), "t.conf:2:2: unknown field \"colour\"");
}

TEST(addresses_are_checked)
{
    static const char *const not_addresses[] = { "10.0.0.2",    "10.0.0.2/33",
                                                 "10.0.0.2/0",  "10.0.0/24",
                                                 "fd00::2/129", "10.0.0.2/24x",
                                                 "10.0.0.2/-1", "" };
    static const char *const not_hosts[] = {
        "10.0.0.0/24", "10.0.0.255/24", "127.0.0.2/8", "224.0.0.1/4",        "0.1.2.3/8",
        "::1/64",      "fe80::2/64",    "ff02::1/64",  "::ffff:10.0.0.2/120"
    };
    char text[256], wanted[256];
    for (size_t i = 0; i < sizeof(not_addresses) / sizeof(not_addresses[0]); i++) {
        snprintf(text, sizeof(text), "transport { dpdk {\n address: \"%s\" } }", not_addresses[i]);
        snprintf(wanted, sizeof(wanted),
                 "t.conf:2:2: address \"%s\" is not an IP address with its network's bits, as in "
                 "\"10.0.0.2/24\" or \"fd00::2/64\"",
                 not_addresses[i]);
        expect_error(text, wanted);
    }
    for (size_t i = 0; i < sizeof(not_hosts) / sizeof(not_hosts[0]); i++) {
        snprintf(text, sizeof(text), "transport { dpdk {\n address: \"%s\" } }", not_hosts[i]);
        snprintf(wanted, sizeof(wanted), "t.conf:2:2: address \"%s\" can not be that of a port",
                 not_hosts[i]);
        expect_error(text, wanted);
    }
    expect_error(BLOCK("\n gateway: \"10.0.0\""),
                 "t.conf:2:2: gateway \"10.0.0\" is not an IP address");
    expect_error("transport { dpdk {\n address: \"fd00::2/48\" } }",
                 "t.conf:2:2: address \"fd00::2/48\": a port's IPv6 network has 64 to 128 bits");
    expect_error("transport { dpdk {\n address: [\"10.0.0.2/24\", \"10.0.0.3/24\"] } }",
                 "t.conf:2:2: address \"10.0.0.3/24\": a port has one address of IPv4");
    expect_error(BLOCK("gateway: \"fe80::1\""),
                 "t.conf:1:12: gateway fe80::1 needs an address of IPv6");
    expect_error("transport { dpdk { address: \"fd00::2/112\", gateway: \"fd00::1:1\" } }",
                 "t.conf:1:12: gateway fd00::1:1 is not a neighbour of fd00::2/112");
    expect_error(BLOCK("gateway: \"10.0.1.1\""),
                 "t.conf:1:12: gateway 10.0.1.1 is not a neighbour of 10.0.0.2/24");
    expect_error(BLOCK("gateway: \"10.0.0.2\""),
                 "t.conf:1:12: gateway 10.0.0.2 is not a neighbour of 10.0.0.2/24");
}

TEST(bond_vlan_ipv6_and_capture)
{
    struct rb_config config;
    load(&config, "transport { dpdk { gateway: [\"fe80::1\", \"10.0.0.1\"], address: "
                  "[\"fd00::2/64\", \"10.0.0.2/24\"], vlan: 7\n"
                  "bond { mode: \"802.3ad\", ports: [a, b] }, capture { file: f, max_size: 5GB, "
                  "snaplen: 96 } } }");
    const struct rb_config_dpdk *dpdk = config.lists->dpdk;
    const struct rb_network *ipv6 = &dpdk->networks.ipv6;
    assert_true(ipv6->address.ip[15] == 2 && ipv6->prefix == 64 && ipv6->gateway.ip[0] == 0xFE);
    assert_true(dpdk->networks.ipv4.prefix == 24 && dpdk->networks.ipv4.gateway.ip[3] == 1);
    assert_true(dpdk->vlan == 7 && dpdk->bond == RB_BOND_LACP && dpdk->bond_port_count == 2);
    assert_string_equal(dpdk->bond_ports[1], "b");
    assert_string_equal(dpdk->capture_file, "f");
    assert_true(dpdk->capture_bytes_max == UINT64_C(5) << 30 && dpdk->capture_snaplen == 96);
    rb_config_deinit(&config);
    expect_error(BLOCK("\n vlan: 4095"), "t.conf:2:2: vlan 4095 is not between 1 and 4094");
    expect_error(BLOCK("bond {\n mode: random, ports: a }"),
                 "t.conf:2:2: mode \"random\" is neither active-backup nor lacp");
    expect_error(BLOCK("bond { mode: lacp\n ports: [a, b, a] }"),
                 "t.conf:2:2: ports names \"a\" twice");
    expect_error(BLOCK("bond { mode: lacp\n ports: [a, b, c, d, e, f, g, h, i] }"),
                 "t.conf:2:2: ports has 9 names, 8 are the most");
    expect_error(BLOCK("\n bond { mode: lacp }"),
                 "t.conf:2:2: bond needs a mode and ports, as in bond { mode: lacp, ports: "
                 "[\"0000:01:00.0\", \"0000:01:00.1\"] }");
    expect_error(BLOCK("port: a, bond { mode: lacp, ports: b }"),
                 "t.conf:1:12: dpdk has either a port or a bond");
    expect_error(BLOCK("\n capture { }"),
                 "t.conf:2:2: capture needs a file, as in capture { file: \"port.pcap\" }");
}

TEST(numbers_have_ranges)
{
    expect_error(BLOCK("\n mtu: 100"), "t.conf:2:2: mtu 100 is not between 576 and 9000");
    expect_error(BLOCK("\n rx_descriptors: 63"),
                 "t.conf:2:2: rx_descriptors 63 is not between 64 and 32768");
    expect_error(BLOCK("\n tx_descriptors: -1"),
                 "t.conf:2:2: tx_descriptors -1 is not between 64 and 32768");
    expect_error(BLOCK("\n mbufs: 1"), "t.conf:2:2: mbufs 1 is not between 512 and 16777216");
    expect_error(BLOCK("\n window: 1GB"),
                 "t.conf:2:2: window 1073741824 is not between 16384 and 16777216");
    expect_error(BLOCK("\n max_connections: 2000000"),
                 "t.conf:2:2: max_connections 2000000 is not between 1 and 1048576");
    expect_error(BLOCK("\n idle: lazy"), "t.conf:2:2: idle \"lazy\" is neither busy nor adaptive");
    expect_error(BLOCK("\n idle_max: \"1s\""),
                 "t.conf:2:2: idle_max 1s is not between 1us and 10ms");
    expect_error(BLOCK("idle: busy, idle_max: \"1ms\""),
                 "t.conf:1:12: idle_max is of idle: adaptive, a busy port never sleeps");
    expect_error(BLOCK("\n eal: [\"\"]"), "t.conf:2:2: eal has an empty argument");
}

/* The last rule is whether this build has the driver, so that a file can be checked as far as possible anywhere. */
TEST(what_the_port_cannot_do_is_refused)
{
    static const struct {
        const char *text, *wrong;
    } rows[] = {
        { BLOCK("") "\nhost: \"10.0.0.3\"",
          "host 10.0.0.3 is neither the address of the dpdk port, 10.0.0.2, nor on the loopback; "
          "0.0.0.0 is both" },
        { BLOCK("") "\nhost: \"::\"", NULL },
        { IPV6 ROUTES("\"nats://[fd00::3]:1\"") "\nhost: \"fd00::2\"", NULL },
        { IPV6 ROUTES("\"nats://10.0.0.3:1\""),
          "route nats://10.0.0.3:1 has an IPv4 address, and the dpdk port has IPv6 only" },
        { IPV6 ROUTES("\"nats://[fd01::3]:1\""),
          "route nats://[fd01::3]:1 is outside of the network of the dpdk port, fd00::2/64, which "
          "has no gateway" },
        { BLOCK("") "\nwebsocket { listen: \"192.168.1.1:80\", no_tls: true }",
          "websocket host 192.168.1.1 is neither the address of the dpdk port, 10.0.0.2, nor on "
          "the "
          "loopback; 0.0.0.0 is both" },
        { BLOCK("") "\ncluster { listen: \"192.168.1.1:80\" }",
          "cluster host 192.168.1.1 is neither the address of the dpdk port, 10.0.0.2, nor on the "
          "loopback; 0.0.0.0 is both" },
        { BLOCK("") ROUTES("\"nats://10.0.0.3:1\", \"nats://u:secret@10.0.1.3:1\""),
          "route nats://u:[REDACTED]@10.0.1.3:1 is outside of the network of the dpdk port, "
          "10.0.0.2/24, which has no gateway" },
        { BLOCK("gateway: \"10.0.0.1\"") ROUTES("\"nats://[fd00::3]:1\""),
          "route nats://[fd00::3]:1 has an IPv6 address, and the dpdk port has IPv4 only" },
        { BLOCK("") ROUTES("\"nats://[fe80::3%25eth0]:1\""),
          "route nats://[fe80::3%25eth0]:1 names an interface of the kernel, but links leave by "
          "the dpdk port" },
        { BLOCK("") "\nhost: \"fe80::2%eth0\"",
          "host fe80::2%eth0 is neither the address of the dpdk port, 10.0.0.2, nor on the "
          "loopback; 0.0.0.0 is both" },
        { BLOCK("") "\nleafnodes { listen: \"10.0.1.3:1\" }",
          "leafnodes host 10.0.1.3 is neither the address of the dpdk port, 10.0.0.2, nor on the "
          "loopback; 0.0.0.0 is both" },
        { BLOCK("") "\nleafnodes { remotes: [{ url: \"nats://[fd00::3]\" }] }",
          "remote nats://[fd00::3] has an IPv6 address, and the dpdk port has IPv4 only" },
        { BLOCK("") "\nleafnodes { remotes: [{ url: \"nats://[fd00::3]\", proxy { url: "
                    "\"http://10.0.0.3\" } }] }",
          NULL },
        { BLOCK("") "\ngateway { name: A, port: 1, gateways: [{ name: B, url: "
                    "\"nats://[fd00::3]:1\" }] }",
          "gateway nats://[fd00::3]:1 has an IPv6 address, and the dpdk port has IPv4 only" },
        { BLOCK("queues: 3") "\nshards: 2",
          "transport dpdk: queues is 3, but shards is 2, and a shard reads one queue" },
        { BLOCK("queues: 2") "\nshards: 2", NULL },
        { BLOCK("gateway: \"10.0.0.1\"") ROUTES("\"nats://10.0.1.3:1\""), NULL },
        { BLOCK("") ROUTES("\"nats://10.0.0.2:1\", \"nats://127.0.0.1:1\", \"nats://[::1]:1\", "
                           "\"nats://name:1\""),
          NULL },
        { BLOCK("") "\nhost: \"10.0.0.2\"", NULL },
        { BLOCK("") "\nhost: \"127.0.0.1\"", NULL },
        { BLOCK("") "\nhost: localhost", NULL },
        { BLOCK(""), NULL },
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct rb_config config;
        char error[RB_CONFIG_ERROR_MAX];
        load(&config, rows[i].text);
        const char *wanted = rows[i].wrong != NULL ? rows[i].wrong
                             : rb_config_has_dpdk()
                                 ? ""
                                 : "transport dpdk: this ringbus was built without DPDK; build it "
                                   "with \"./dev build dpdk\"";
        assert_int_equal(rb_config_check(&config, error),
                         wanted[0] == '\0' ? RB_OK : RB_ERR_INVALID);
        assert_string_equal(error, wanted);
        rb_config_deinit(&config);
    }
}

TEST(a_port_is_set_up_once)
{
    static const struct {
        const char *text, *wrong;
    } rows[] = {
        { BLOCK(""), NULL },
        { BLOCK("eal: [\"-m\", \"5\"]"), "transport dpdk: eal" },
        { BLOCK("port: p"), "transport dpdk: port: old=, new=p" },
        { "transport { dpdk { address: \"10.0.0.2/25\" } }", "transport dpdk: address" },
        { BLOCK("gateway: \"10.0.0.1\""), "transport dpdk: gateway" },
        { BLOCK("vlan: 7"), "transport dpdk: vlan: old=0, new=7" },
        { BLOCK("bond { mode: lacp, ports: a }"), "transport dpdk: bond" },
        { "transport { dpdk { address: [\"10.0.0.2/24\", \"fd00::2/64\"] } }",
          "transport dpdk: address" },
        { BLOCK("capture { file: f }"), NULL },
        { BLOCK("queues: 2"), "transport dpdk: queues: old=0, new=2" },
        { BLOCK("offloads: false"), "transport dpdk: offloads: old=true, new=false" },
        { BLOCK("offloads: true"), NULL },
        { BLOCK("mtu: 1400"), "transport dpdk: mtu: old=0, new=1400" },
        { BLOCK("rx_descriptors: 64"), "transport dpdk: rx_descriptors: old=0, new=64" },
        { BLOCK("tx_descriptors: 64"), "transport dpdk: tx_descriptors: old=0, new=64" },
        { BLOCK("mbufs: 4096"), "transport dpdk: mbufs: old=0, new=4096" },
        { BLOCK("window: 64KB"), "transport dpdk: window: old=0, new=65536" },
        { BLOCK("max_connections: 5"), "transport dpdk: max_connections: old=0, new=5" },
        { BLOCK("idle: busy"), "transport dpdk: idle" },
        { BLOCK("idle_max: \"1ms\""), "transport dpdk: idle_max: old=0s, new=1ms" },
        { "transport: uring", "transport: old=dpdk, new=uring" },
    };
    static struct rb_config_changes changes;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct rb_config running, wanted;
        char error[RB_CONFIG_ERROR_MAX], text[256] = "";
        load(&running, BLOCK(""));
        load(&wanted, rows[i].text);
        if (rows[i].wrong != NULL) {
            snprintf(text, sizeof(text), "config reload not supported for %s", rows[i].wrong);
        }
        assert_int_equal(rb_config_diff(&running, &wanted, &changes, error),
                         rows[i].wrong == NULL ? RB_OK : RB_ERR_UNSUPPORTED);
        assert_string_equal(error, text);
        rb_config_deinit(&running);
        rb_config_deinit(&wanted);
    }
}
