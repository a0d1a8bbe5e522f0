/* config_transport.c - `transport`: a name, or a block for a driver that has options.
 *
 *   transport { dpdk { eal: ["--no-huge", "-m", "512"], port: "0000:01:00.0",
 *                      address: "10.0.0.2/24" } }
 *
 * The block is checked in any build, so that a file can be written and tried anywhere;
 * config_check.c checks whether this build has the driver.
 */
#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "ringbus/bounds.h"
#include "server/config/config_load.h"

#define EAL_ARGUMENTS_MAX 64
#define DESCRIPTORS_MIN 64
#define DESCRIPTORS_MAX 32768
#define MBUFS_MIN 512
#define MBUFS_MAX (1 << 24)
#define MTU_MIN 576 /* every IPv4 host accepts this size */
#define MTU_MAX 9000
#define WINDOW_MIN (16 * 1024)
#define WINDOW_MAX (16 * 1024 * 1024)
#define CONNECTIONS_MAX (1 << 20)
#define IDLE_MAX_MIN_NS 1000
#define IDLE_MAX_MAX_NS 10000000 /* TCP's timers run between two sleeps */

/* ------------------------------------------------------------------ addresses */

static uint32_t host_order(const struct rb_addr *addr)
{
    return (uint32_t)addr->ip[0] << 24 | (uint32_t)addr->ip[1] << 16 | (uint32_t)addr->ip[2] << 8 |
           addr->ip[3];
}

/**
 * True if the address is one host's: up to a prefix of 30, host bits that are all zero or all one
 * name the network and all its hosts.
 */
static bool is_host(uint32_t ip, uint8_t prefix)
{
    uint32_t mask = prefix >= 31 ? 0 : UINT32_MAX >> prefix;
    return mask == 0 || ((ip & mask) != 0 && (ip & mask) != mask);
}

static bool is_unicast(uint32_t ip)
{
    uint32_t first = ip >> 24;
    return first != 0 && first != 127 && first < 224;
}

static void set_address(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_dpdk *dpdk = base;
    char text[RB_CONFIG_TEXT_MAX], ip[RB_CONFIG_TEXT_MAX];
    int64_t prefix = 0;
    if (!rb_load_text(load, entry, text, sizeof(text))) {
        return;
    }
    size_t len = strcspn(text, "/");
    memcpy(ip, text, len);
    ip[len] = 0;
    struct rb_addr addr = { .family = 4 };
    if (text[len] == 0 || inet_pton(AF_INET, ip, addr.ip) != 1 ||
        !rb_config_parse_port(text + len + 1, &prefix) || prefix < 1 || prefix > 32) {
        rb_load_error(load, entry,
                      "%.*s \"%s\" is not an IPv4 address with its network's bits, as "
                      "in \"10.0.0.2/24\"",
                      RB_KEY(entry), text);
        return;
    }
    if (!is_unicast(host_order(&addr)) || !is_host(host_order(&addr), (uint8_t)prefix)) {
        rb_load_error(load, entry, "%.*s \"%s\" can not be that of a port", RB_KEY(entry), text);
        return;
    }
    dpdk->address = addr;
    dpdk->prefix = (uint8_t)prefix;
}

static void set_gateway(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_dpdk *dpdk = base;
    char text[RB_CONFIG_TEXT_MAX];
    struct rb_addr addr = { .family = 4 };
    if (!rb_load_text(load, entry, text, sizeof(text))) {
        return;
    }
    if (inet_pton(AF_INET, text, addr.ip) != 1) {
        rb_load_error(load, entry, "%.*s \"%s\" is not an IPv4 address", RB_KEY(entry), text);
        return;
    }
    dpdk->gateway = addr;
}

/* ------------------------------------------------------------------ the rest */

static void set_eal(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_dpdk *dpdk = base;
    const char **arguments;
    uint32_t count;
    if (!rb_load_strings(load, entry, &arguments, &count)) {
        return;
    }
    if (count > EAL_ARGUMENTS_MAX) {
        rb_load_error(load, entry, "%.*s has %u arguments, %d are the most", RB_KEY(entry), count,
                      EAL_ARGUMENTS_MAX);
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (arguments[i][0] == 0) {
            rb_load_error(load, entry, "%.*s has an empty argument", RB_KEY(entry));
            return;
        }
    }
    dpdk->eal = arguments;
    dpdk->eal_count = count;
}

static void set_idle(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    char text[RB_CONFIG_TEXT_MAX];
    if (!rb_load_text(load, entry, text, sizeof(text))) {
        return;
    }
    if (strcmp(text, "busy") != 0 && strcmp(text, "adaptive") != 0) {
        rb_load_error(load, entry, "%.*s \"%s\" is neither busy nor adaptive", RB_KEY(entry), text);
        return;
    }
    ((struct rb_config_dpdk *)base)->busy = strcmp(text, "busy") == 0;
}

static void set_idle_max(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    char shown[RB_DURATION_TEXT_MAX];
    uint64_t ns;
    if (!rb_load_duration(load, entry, 0, &ns)) {
        return;
    }
    if (ns != 0 && (ns < IDLE_MAX_MIN_NS || ns > IDLE_MAX_MAX_NS)) {
        rb_load_error(load, entry, "%.*s %s is not between 1us and 10ms", RB_KEY(entry),
                      rb_duration_text((int64_t)ns, shown));
        return;
    }
    ((struct rb_config_dpdk *)base)->idle_max_ns = ns;
}

#define BLOCK struct rb_config_dpdk

static const struct rb_option dpdk_options[] = {
    { "eal", RESTART, CALL(set_eal), OF(eal), AND(eal_count) },
    { "port", RESTART, FIELD(STRING, port) },
    { "address", RESTART, CALL(set_address), OF(address.ip), AND(prefix), .unshown = true },
    { "gateway", RESTART, CALL(set_gateway), OF(gateway.ip) },
    { "queues", RESTART, FIELD(RANGE, queues), .min = 1, .max = RB_SHARDS_MAX },
    { "offloads", RESTART, FIELD(BOOL, offloads), .preset = true },
    { "mtu", RESTART, FIELD(RANGE, mtu), .min = MTU_MIN, .max = MTU_MAX },
    { "rx_descriptors", RESTART, FIELD(RANGE, rx_descriptors), .min = DESCRIPTORS_MIN,
      .max = DESCRIPTORS_MAX },
    { "tx_descriptors", RESTART, FIELD(RANGE, tx_descriptors), .min = DESCRIPTORS_MIN,
      .max = DESCRIPTORS_MAX },
    { "mbufs", RESTART, FIELD(RANGE, mbufs), .min = MBUFS_MIN, .max = MBUFS_MAX },
    { "window", RESTART, FIELD(RANGE, window_bytes), .min = WINDOW_MIN, .max = WINDOW_MAX },
    { "max_connections max_conn", RESTART, FIELD(RANGE, conns_max), .min = 1,
      .max = CONNECTIONS_MAX },
    { "idle", RESTART, CALL(set_idle), OF(busy), .unshown = true },
    { "idle_max", RESTART, CALL(set_idle_max), OF(idle_max_ns) },
    { NULL },
};

/** Checks rules between the keys; errors name the block. */
static void check_dpdk(struct rb_load *load, const struct rb_conf_entry *entry,
                       const struct rb_config_dpdk *dpdk)
{
    char address[RB_ADDR_TEXT_MAX], gateway[RB_ADDR_TEXT_MAX];
    if (dpdk->address.family == 0) {
        rb_load_error(load, entry, "%.*s needs an address, as in address: \"10.0.0.2/24\"",
                      RB_KEY(entry));
        return;
    }
    if (dpdk->busy && dpdk->idle_max_ns != 0) {
        rb_load_error(load, entry, "idle_max is of idle: adaptive, a busy port never sleeps");
        return;
    }
    uint32_t own = host_order(&dpdk->address), next = host_order(&dpdk->gateway);
    uint32_t network = UINT32_MAX << (32 - dpdk->prefix);
    if (dpdk->gateway.family != 0 &&
        (next == own || (next & network) != (own & network) || !is_host(next, dpdk->prefix))) {
        rb_load_error(load, entry, "gateway %s is not a neighbour of %s/%u",
                      rb_addr_format_ip(&dpdk->gateway, gateway),
                      rb_addr_format_ip(&dpdk->address, address), dpdk->prefix);
    }
}

static void set_dpdk(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    if (!rb_load_kind(load, entry, RB_CONF_MAP)) {
        return;
    }
    struct rb_config_dpdk *dpdk = rb_load_take(load, sizeof(*dpdk));
    if (dpdk == NULL) {
        return;
    }
    uint32_t errors = load->errors.count;
    rb_load_presets(dpdk_options, dpdk);
    rb_load_options(load, entry->value, dpdk_options, dpdk);
    if (load->errors.count == errors) {
        check_dpdk(load, entry, dpdk);
    }
    load->lists->dpdk = dpdk;
    snprintf(config->transport, sizeof(config->transport), "dpdk");
}

static const struct rb_option block_options[] = { { "dpdk", ELSEWHERE, CALL(set_dpdk) }, { NULL } };

void rb_load_transport(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    char name[RB_CONFIG_TEXT_MAX];
    if (entry->value->kind == RB_CONF_MAP) {
        if (entry->value->count == 0) {
            rb_load_error(load, entry, "%.*s is an empty block: it names no driver", RB_KEY(entry));
        }
        rb_load_options(load, entry->value, block_options, base);
        return;
    }
    if (!rb_load_text(load, entry, name, sizeof(name))) {
        return;
    }
    if (strcmp(name, "dpdk") == 0) {
        rb_load_error(load, entry,
                      "transport dpdk needs a block, as in %.*s { dpdk { address: "
                      "\"10.0.0.2/24\" } }",
                      RB_KEY(entry));
        return;
    }
    if (!rb_config_transport_known(name)) {
        rb_load_error(load, entry, "transport \"%s\" is not uring, epoll or dpdk", name);
        return;
    }
    snprintf(config->transport, sizeof(config->transport), "%.15s", name);
}

void rb_diff_transport(const struct rb_diff *diff)
{
    const struct rb_config *const a = diff->running, *const b = diff->wanted;
    if (strcmp(a->transport, b->transport) != 0) {
        rb_diff_refuse(diff, "transport: old=%s, new=%s", a->transport, b->transport);
    } else if (a->lists->dpdk != NULL && b->lists->dpdk != NULL) {
        rb_diff_block(diff, dpdk_options, a->lists->dpdk, b->lists->dpdk,
                      (struct rb_diff_words){ .prefix = "transport dpdk: " });
    }
}

bool rb_config_has_dpdk(void)
{
#ifdef RB_HAVE_DPDK
    return true;
#else
    return false;
#endif
}
