/* advertise.c - see advertise.h. */
#include "server/node/advertise.h"

#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/config/config.h"

#define HOSTS_MAX 32

static struct rb_slice copy_text(struct rb_arena *arena, const char *text)
{
    const char *const copy = rb_arena_copy(arena, rb_slice_text(text));
    return copy == NULL ? RB_S("") : rb_slice_text(copy);
}

struct rb_slice rb_advertise_split(struct rb_arena *arena, const char *text, uint32_t *ret_port)
{
    char host[RB_CONFIG_TEXT_MAX];
    *ret_port = 0;
    (void)snprintf(host, sizeof(host), "%s", text);
    char *colon = strrchr(host, ':');
    const char *bracket = strrchr(host, ']');
    if (colon != NULL && (bracket == NULL ? strchr(host, ':') == colon : colon > bracket)) {
        *ret_port = (uint32_t)strtoul(colon + 1, NULL, 10);
        *colon = '\0';
    }
    if (host[0] == '[') {
        memmove(host, host + 1, strlen(host));
        host[strcspn(host, "]")] = '\0';
    }
    return copy_text(arena, host);
}

/* False: other machines cannot use the address. */
static bool format_global(const struct sockaddr *addr, char out[INET6_ADDRSTRLEN])
{
    if (addr != NULL && addr->sa_family == AF_INET) {
        struct in_addr ip = ((const struct sockaddr_in *)(const void *)addr)->sin_addr;
        uint32_t bits = ntohl(ip.s_addr);
        bool local = bits >> 24 == 127 || bits >> 16 == 0xa9fe || bits >> 28 == 0xe || bits == 0;
        return !local && inet_ntop(AF_INET, &ip, out, INET6_ADDRSTRLEN) != NULL;
    }
    if (addr != NULL && addr->sa_family == AF_INET6) {
        const struct in6_addr *ip = &((const struct sockaddr_in6 *)(const void *)addr)->sin6_addr;
        bool local = IN6_IS_ADDR_LOOPBACK(ip) || IN6_IS_ADDR_LINKLOCAL(ip) ||
                     IN6_IS_ADDR_MULTICAST(ip) || IN6_IS_ADDR_UNSPECIFIED(ip);
        return !local && inet_ntop(AF_INET6, ip, out, INET6_ADDRSTRLEN) != NULL;
    }
    return false;
}

static uint32_t list_machine(struct rb_arena *arena, struct rb_log *log, struct rb_slice *hosts)
{
    struct ifaddrs *all;
    uint32_t count = 0;
    if (getifaddrs(&all) != 0) {
        rb_log_err(
            log,
            "Clients of the cluster are told no address of this server: " RB_NO_INTERFACES_TEXT,
            strerror(errno));
        return 0;
    }
    for (const struct ifaddrs *at = all; at != NULL && count < HOSTS_MAX; at = at->ifa_next) {
        char text[INET6_ADDRSTRLEN];
        if (format_global(at->ifa_addr, text)) {
            hosts[count++] = copy_text(arena, text);
        }
    }
    freeifaddrs(all);
    return count;
}

static uint32_t list_networks(struct rb_arena *arena, const struct rb_networks *networks,
                              struct rb_slice *hosts)
{
    const struct rb_addr *const addresses[] = { &networks->ipv4.address, &networks->ipv6.address };
    uint32_t count = 0;
    for (uint32_t i = 0; i < 2; i++) {
        char text[RB_ADDR_TEXT_MAX];
        if (addresses[i]->family != 0) {
            hosts[count++] = copy_text(arena, rb_addr_format_ip(addresses[i], text));
        }
    }
    return count;
}

void rb_advertise_hosts(struct rb_arena *arena, struct rb_log *log, const char *advertise,
                        const char *host, const struct rb_networks *only,
                        struct rb_advertised *ret_advertised)
{
    uint32_t port = 0, count = 1;
    bool any = host[0] == '\0' || strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
    struct rb_slice *hosts = rb_arena_take(arena, HOSTS_MAX * sizeof(*hosts));
    *ret_advertised = (struct rb_advertised){ 0 };
    if (hosts == NULL) {
        return;
    }
    if (advertise[0] != '\0') {
        hosts[0] = rb_advertise_split(arena, advertise, &port);
    } else if (any && only != NULL) {
        count = list_networks(arena, only, hosts);
    } else if (any) {
        count = list_machine(arena, log, hosts);
    } else {
        hosts[0] = copy_text(arena, host);
    }
    *ret_advertised =
        (struct rb_advertised){ .hosts = hosts, .host_count = count, .port = (uint16_t)port };
}
