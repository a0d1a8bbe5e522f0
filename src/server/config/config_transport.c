/* config_transport.c - `transport`: a name, or a block for a driver that has options.
 *
 *   transport { dpdk { eal: ["--no-huge", "-m", "512"], port: "0000:01:00.0",
 *                      address: "10.0.0.2/24" } }
 *
 * The block is checked in any build, so that a file can be written and tried anywhere;
 * config_check.c checks whether this build has the driver.
 */
#include <stdio.h>
#include <string.h>

#include "ringbus/bounds.h"
#include "server/config/config_diff.h"
#include "server/config/config_load.h"

#define EAL_ARGUMENTS_MAX 64
#define VLAN_MAX 4094
#define IPV6_PREFIX_MIN 64 /* lwIP finds neighbours only within 64 bits of its address */
#define CAPTURE_BYTES_MIN 1024
#define SNAPLEN_MIN 64
#define SNAPLEN_MAX 262144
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

static bool is_link_local(const struct rb_addr *addr)
{
    return addr->family == 6 && addr->ip[0] == 0xFE && (addr->ip[1] & 0xC0) == 0x80;
}

static bool may_be_own(const struct rb_addr *addr, uint8_t prefix)
{
    const uint8_t first = addr->ip[0];
    return addr->family == 4
               ? first != 0 && first != 127 && first < 224 && is_host(host_order(addr), prefix)
               : first != 0 && first != 0xFF && !is_link_local(addr);
}

static struct rb_network *network_of(struct rb_config_dpdk *dpdk, uint8_t family)
{
    return family == 4 ? &dpdk->networks.ipv4 : &dpdk->networks.ipv6;
}

static void add_address(struct rb_load *load, const struct rb_conf_entry *entry, const char *text,
                        struct rb_config_dpdk *dpdk)
{
    struct rb_addr addr;
    int64_t prefix = 0;
    const size_t len = strcspn(text, "/");
    if (text[len] == 0 || !rb_addr_parse_ip(rb_slice_of(text, len), &addr) ||
        !rb_config_parse_port(text + len + 1, &prefix) || prefix < 1 ||
        prefix > (addr.family == 4 ? 32 : 128)) {
        rb_load_error(load, entry,
                      "%.*s \"%s\" is not an IP address with its network's bits, as in "
                      "\"10.0.0.2/24\" or \"fd00::2/64\"",
                      RB_KEY(entry), text);
    } else if (!may_be_own(&addr, (uint8_t)prefix)) {
        rb_load_error(load, entry, "%.*s \"%s\" can not be that of a port", RB_KEY(entry), text);
    } else if (addr.family == 6 && prefix < IPV6_PREFIX_MIN) {
        rb_load_error(load, entry, "%.*s \"%s\": a port's IPv6 network has %d to 128 bits",
                      RB_KEY(entry), text, IPV6_PREFIX_MIN);
    } else if (network_of(dpdk, addr.family)->address.family != 0) {
        rb_load_error(load, entry, "%.*s \"%s\": a port has one address of IPv%u", RB_KEY(entry),
                      text, addr.family);
    } else {
        network_of(dpdk, addr.family)->address = addr;
        network_of(dpdk, addr.family)->prefix = (uint8_t)prefix;
    }
}

static void add_gateway(struct rb_load *load, const struct rb_conf_entry *entry, const char *text,
                        struct rb_config_dpdk *dpdk)
{
    struct rb_addr addr;
    if (!rb_addr_parse_ip(rb_slice_text(text), &addr)) {
        rb_load_error(load, entry, "%.*s \"%s\" is not an IP address", RB_KEY(entry), text);
    } else if (network_of(dpdk, addr.family)->gateway.family != 0) {
        rb_load_error(load, entry, "%.*s \"%s\": a port has one gateway of IPv%u", RB_KEY(entry),
                      text, addr.family);
    } else {
        network_of(dpdk, addr.family)->gateway = addr;
    }
}

static void set_address(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_dpdk *dpdk = base;
    const char **texts;
    uint32_t count = 0;
    (void)rb_load_strings(load, entry, &texts, &count);
    dpdk->networks.ipv4.address = dpdk->networks.ipv6.address = (struct rb_addr){ 0 };
    for (uint32_t i = 0; i < count; i++) {
        add_address(load, entry, texts[i], dpdk);
    }
}

static void set_gateway(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_dpdk *dpdk = base;
    const char **texts;
    uint32_t count = 0;
    (void)rb_load_strings(load, entry, &texts, &count);
    dpdk->networks.ipv4.gateway = dpdk->networks.ipv6.gateway = (struct rb_addr){ 0 };
    for (uint32_t i = 0; i < count; i++) {
        add_gateway(load, entry, texts[i], dpdk);
    }
}

static bool same_prefixes(const struct rb_diff *diff)
{
    const struct rb_config_dpdk *a = diff->before, *b = diff->after;
    return a->networks.ipv4.prefix == b->networks.ipv4.prefix &&
           a->networks.ipv6.prefix == b->networks.ipv6.prefix;
}

/** Errors name the block. */
static void check_gateway(struct rb_load *load, const struct rb_conf_entry *entry,
                          const struct rb_network *network)
{
    char address[RB_ADDR_TEXT_MAX], shown[RB_ADDR_TEXT_MAX];
    const struct rb_addr *gateway = &network->gateway;
    if (gateway->family == 0) {
        return;
    }
    rb_addr_format_ip(gateway, shown);
    if (network->address.family == 0) {
        rb_load_error(load, entry, "gateway %s needs an address of IPv%u", shown, gateway->family);
    } else if (!is_link_local(gateway) &&
               (!rb_network_has(network, gateway->ip) || !may_be_own(gateway, network->prefix) ||
                memcmp(gateway->ip, network->address.ip, sizeof(gateway->ip)) == 0)) {
        rb_load_error(load, entry, "gateway %s is not a neighbour of %s/%u", shown,
                      rb_addr_format_ip(&network->address, address), network->prefix);
    }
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
    if (!rb_load_own_duration(load, entry, &ns)) {
        return;
    }
    if (ns != 0 && (ns < IDLE_MAX_MIN_NS || ns > IDLE_MAX_MAX_NS)) {
        rb_load_error(load, entry, "%.*s %s is not between 1us and 10ms", RB_KEY(entry),
                      rb_duration_text((int64_t)ns, shown));
        return;
    }
    ((struct rb_config_dpdk *)base)->idle_max_ns = ns;
}

static void set_bond_mode(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_dpdk *dpdk = base;
    char text[RB_CONFIG_TEXT_MAX];
    if (!rb_load_text(load, entry, text, sizeof(text))) {
        return;
    }
    dpdk->bond = strcmp(text, "active-backup") == 0                          ? RB_BOND_ACTIVE_BACKUP
                 : strcmp(text, "lacp") == 0 || strcmp(text, "802.3ad") == 0 ? RB_BOND_LACP
                                                                             : RB_BOND_NONE;
    if (dpdk->bond == RB_BOND_NONE) {
        rb_load_error(load, entry, "%.*s \"%s\" is neither active-backup nor lacp", RB_KEY(entry),
                      text);
    }
}

static void set_bond_ports(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_dpdk *dpdk = base;
    if (!rb_load_strings(load, entry, &dpdk->bond_ports, &dpdk->bond_port_count)) {
        return;
    }
    if (dpdk->bond_port_count > RB_BOND_CARDS_MAX) {
        rb_load_error(load, entry, "%.*s has %u names, %d are the most", RB_KEY(entry),
                      dpdk->bond_port_count, RB_BOND_CARDS_MAX);
        return;
    }
    for (uint32_t i = 0; i < dpdk->bond_port_count; i++) {
        for (uint32_t k = 0; k < i; k++) {
            if (strcmp(dpdk->bond_ports[i], dpdk->bond_ports[k]) == 0) {
                rb_load_error(load, entry, "%.*s names \"%s\" twice", RB_KEY(entry),
                              dpdk->bond_ports[i]);
                return;
            }
        }
    }
}

#define BLOCK struct rb_config_dpdk

static const struct rb_option dpdk_bond_options[] = {
    { "mode", ELSEWHERE, CALL(set_bond_mode) },
    { "ports", ELSEWHERE, CALL(set_bond_ports) },
    { NULL },
};

static const struct rb_option dpdk_capture_options[] = {
    { "file", ELSEWHERE, FIELD(STRING, capture_file) },
    { "max_size", ELSEWHERE, FIELD(RANGE, capture_bytes_max), .min = CAPTURE_BYTES_MIN,
      .max = INT64_MAX, .is_size = true },
    { "snaplen", ELSEWHERE, FIELD(RANGE, capture_snaplen), .min = SNAPLEN_MIN, .max = SNAPLEN_MAX,
      .is_size = true },
    { NULL },
};

/** False after an error. */
static bool load_block(struct rb_load *load, const struct rb_conf_entry *entry,
                       const struct rb_option *options, void *base)
{
    const uint32_t errors = load->errors.count;
    if (rb_load_kind(load, entry, RB_CONF_MAP)) {
        rb_load_options(load, entry->value, options, base);
    }
    return load->errors.count == errors;
}

static void set_bond(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    const struct rb_config_dpdk *dpdk = base;
    if (load_block(load, entry, dpdk_bond_options, base) &&
        (dpdk->bond == RB_BOND_NONE || dpdk->bond_port_count == 0)) {
        rb_load_error(load, entry,
                      "%.*s needs a mode and ports, as in bond { mode: lacp, ports: "
                      "[\"0000:01:00.0\", \"0000:01:00.1\"] }",
                      RB_KEY(entry));
    }
}

static void set_capture(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    const struct rb_config_dpdk *dpdk = base;
    if (load_block(load, entry, dpdk_capture_options, base) &&
        (dpdk->capture_file == NULL || dpdk->capture_file[0] == 0)) {
        rb_load_error(load, entry, "%.*s needs a file, as in capture { file: \"port.pcap\" }",
                      RB_KEY(entry));
    }
}

static const struct rb_option dpdk_options[] = {
    { "eal", RESTART, CALL(set_eal), OF(eal), AND(eal_count) },
    { "port", RESTART, FIELD(STRING, port) },
    { "bond", RESTART, CALL(set_bond), OF(bond_ports), AND(bond_port_count), AND_ALSO(bond),
      .unshown = true },
    { "vlan", RESTART, FIELD(RANGE, vlan), .min = 1, .max = VLAN_MAX },
    { "address", RESTART, CALL(set_address), OF(networks.ipv4.address.ip),
      AND(networks.ipv6.address.ip), .same = same_prefixes, .unshown = true },
    { "gateway", RESTART, CALL(set_gateway), OF(networks.ipv4.gateway.ip),
      AND(networks.ipv6.gateway.ip) },
    { "capture", LIVE, CALL(set_capture), OF(capture_file), AND(capture_bytes_max),
      AND_ALSO(capture_snaplen), .unshown = true, .action = RB_CHANGE_CAPTURE },
    { "queues", RESTART, FIELD(RANGE, queues), .min = 1, .max = RB_SHARDS_MAX },
    { "offloads", RESTART, FIELD(BOOL, offloads), .preset = true },
    { "mtu", RESTART, FIELD(RANGE, mtu), .min = MTU_MIN, .max = MTU_MAX },
    { "rx_descriptors", RESTART, FIELD(RANGE, rx_descriptors), .min = DESCRIPTORS_MIN,
      .max = DESCRIPTORS_MAX },
    { "tx_descriptors", RESTART, FIELD(RANGE, tx_descriptors), .min = DESCRIPTORS_MIN,
      .max = DESCRIPTORS_MAX },
    { "mbufs", RESTART, FIELD(RANGE, mbufs), .min = MBUFS_MIN, .max = MBUFS_MAX },
    { "window", RESTART, FIELD(RANGE, window_bytes), .min = WINDOW_MIN, .max = WINDOW_MAX,
      .is_size = true },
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
    if (rb_networks_first(&dpdk->networks)->family == 0) {
        rb_load_error(load, entry, "%.*s needs an address, as in address: \"10.0.0.2/24\"",
                      RB_KEY(entry));
        return;
    }
    if (dpdk->busy && dpdk->idle_max_ns != 0) {
        rb_load_error(load, entry, "idle_max is of idle: adaptive, a busy port never sleeps");
        return;
    }
    if (dpdk->port != NULL && dpdk->bond != RB_BOND_NONE) {
        rb_load_error(load, entry, "%.*s has either a port or a bond", RB_KEY(entry));
    }
    check_gateway(load, entry, &dpdk->networks.ipv4);
    check_gateway(load, entry, &dpdk->networks.ipv6);
}

static void set_dpdk(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config *config = base;
    struct rb_config_dpdk *dpdk = rb_load_take(load, sizeof(*dpdk));
    if (dpdk == NULL) {
        return;
    }
    rb_load_presets(dpdk_options, dpdk);
    if (load_block(load, entry, dpdk_options, dpdk)) {
        check_dpdk(load, entry, dpdk);
    }
    load->lists->dpdk = dpdk;
    snprintf(config->transport, sizeof(config->transport), "dpdk");
}

static const struct rb_option block_options[] = { { "dpdk", ELSEWHERE, CALL(set_dpdk) }, { NULL } };
#undef BLOCK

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
