/* files.c - pid file and ports file.
 *
 * The ports file is written beside its place and renamed, so that a reader never sees half of it.
 */
#include "server/process/files.h"

#include <errno.h>
#include <fcntl.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files.h"
#include "json/write.h"
#include "server/node/advertise.h"
#include "server/text/text.h"

#define TEXT_BYTES_MAX 65536 /* of a ports file: some thousand addresses */

enum rb_err rb_file_failed(const char *what, const char *path, char *error, size_t error_cap)
{
    const char *why = errno == ENOENT ? "no such file or directory" : strerror(errno);
    snprintf(error, error_cap, "%s %s: %s", what, path, why);
    return RB_ERR_IO;
}

enum rb_err rb_pid_file_write(const char *path, char *error, size_t error_cap)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0) {
        return rb_file_failed("open", path, error, error_cap);
    }
    const bool written = dprintf(fd, "%ld", (long)getpid()) > 0;
    return close(fd) == 0 && written ? RB_OK : rb_file_failed("write", path, error, error_cap);
}

/* ------------------------------------------------------------------ ports */

static void add_url(struct rb_out *text, const struct rb_port *port, const struct rb_addr *addr)
{
    static const char *const schemes[RB_PORT_KINDS][2] = {
        [RB_PORT_NATS] = { "nats", "tls" },    [RB_PORT_MONITORING] = { "http", "https" },
        [RB_PORT_CLUSTER] = { "nats", "tls" }, [RB_PORT_PROFILE] = { "http", "https" },
        [RB_PORT_WEBSOCKET] = { "ws", "wss" }, [RB_PORT_LEAFNODES] = { "nats", "tls" },
        [RB_PORT_GATEWAY] = { "nats", "tls" },
    };
    struct rb_addr shown = *addr;
    char address[RB_ADDR_TEXT_MAX];
    shown.scope = 0;
    char url[RB_ADDR_TEXT_MAX + 8];
    (void)snprintf(url, sizeof(url), "%s://%s", schemes[port->kind][port->tls],
                   rb_addr_format(&shown, address));
    rb_json_string(text, rb_slice_text(url));
}

/**
 * Takes the address of an interface with the listener's port; false when the listener does not
 * accept there.
 */
static bool take_interface(const struct rb_port *port, const struct ifaddrs *interface,
                           struct rb_addr *ret_addr)
{
    if (interface->ifa_addr == NULL || (interface->ifa_flags & IFF_UP) == 0) {
        return false;
    }
    int family = interface->ifa_addr->sa_family;
    *ret_addr = (struct rb_addr){ .port = port->addr.port };
    if (family == AF_INET) { /* a socket for all of IPv6 takes IPv4 too */
        struct sockaddr_in v4;
        memcpy(&v4, interface->ifa_addr, sizeof(v4));
        ret_addr->family = 4;
        memcpy(ret_addr->ip, &v4.sin_addr, 4);
        return true;
    }
    if (family == AF_INET6 && (port->addr.family == 6 || port->both)) {
        struct sockaddr_in6 v6;
        memcpy(&v6, interface->ifa_addr, sizeof(v6));
        ret_addr->family = 6;
        memcpy(ret_addr->ip, &v6.sin6_addr, 16);
        return true;
    }
    return false;
}

static void add_port(struct rb_out *text, const struct rb_port *port, const struct ifaddrs *all)
{
    struct rb_addr addr;
    if (!rb_addr_is_any(&port->addr)) {
        add_url(text, port, &port->addr);
        return;
    }
    for (; all != NULL; all = all->ifa_next) {
        if (take_interface(port, all, &addr)) {
            add_url(text, port, &addr);
        }
    }
}

static void add_ports(struct rb_out *text, const struct rb_port *ports, size_t count,
                      const struct ifaddrs *all)
{
    static const char *const names[RB_PORT_KINDS] = {
        [RB_PORT_NATS] = "nats",           [RB_PORT_MONITORING] = "monitoring",
        [RB_PORT_CLUSTER] = "cluster",     [RB_PORT_PROFILE] = "profile",
        [RB_PORT_WEBSOCKET] = "websocket", [RB_PORT_LEAFNODES] = "leafnodes",
        [RB_PORT_GATEWAY] = "gateway",
    };
    rb_json_object(text);
    for (size_t kind = 0; kind < RB_PORT_KINDS; kind++) {
        bool first = true;
        for (size_t i = 0; i < count; i++) {
            if (ports[i].kind != kind) {
                continue;
            }
            if (first) {
                rb_json_set_array(text, names[kind]);
            }

            add_port(text, &ports[i], all);
            first = false;
        }
        rb_out_puts(text, first ? "" : "]");
    }
    rb_json_object_end(text);
}

enum rb_err rb_ports_file_write(const char *dir, const char *program, const struct rb_port *ports,
                                size_t port_count, char ret_path[RB_PORTS_PATH_MAX], char *error,
                                size_t error_cap)
{
    char path[RB_PORTS_PATH_MAX], temporary[RB_PORTS_PATH_MAX + 8];
    struct ifaddrs *all = NULL;
    struct rb_out text = { .max = TEXT_BYTES_MAX - 1 };
    int len = snprintf(path, sizeof(path), "%s/%s_%ld.ports", dir, program, (long)getpid());
    bool ok = len > 0 && (size_t)len < sizeof(path);
    if (!ok) {
        errno = ENAMETOOLONG;
    }
    bool any = false;
    for (size_t i = 0; i < port_count; i++) {
        any |= rb_addr_is_any(&ports[i].addr);
    }
    if (ok && any && getifaddrs(&all) != 0) {
        snprintf(error, error_cap, RB_NO_INTERFACES_TEXT, strerror(errno));
        return RB_ERR_IO;
    }
    if (ok) {
        add_ports(&text, ports, port_count, all);
        if (all != NULL) {
            freeifaddrs(all);
        }
        snprintf(temporary, sizeof(temporary), "%s.tmp", path);
        ok = !text.failed && rb_file_replace(AT_FDCWD, temporary, path, 0640, rb_out_slice(&text));
    }
    rb_out_deinit(&text);
    if (!ok) {
        return rb_file_failed("open", path, error, error_cap);
    }
    snprintf(ret_path, RB_PORTS_PATH_MAX, "%s", path);
    return RB_OK;
}

void rb_ports_file_remove(const char *path)
{
    if (path[0] != 0) {
        (void)unlink(path);
    }
}
