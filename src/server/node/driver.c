/* driver.c - drivers of one node behind one set of calls.
 *
 * 1. io_uring is tried once, before any shard starts, on the thread that starts the node: all
 *    shards have the same driver.
 * 2. Everything of a shard is created and destroyed on the shard's own thread, because an io_uring
 *    with SINGLE_ISSUER belongs to the thread that created it.
 * 3. With pipes or a DPDK port a shard's transport is a mux: the base, then these. Without, it is
 *    the base itself.
 * 4. Each shard has its side of a DPDK port, and the kernel's transport for disks, loopback,
 *    Unix-domain sockets and wakes. A member has the same place in every shard's mux, so the number
 *    of a listener means the same on all.
 */
#include "server/node/driver.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/bounds.h"
#include "ringbus/check.h"
#include "ringbus/ring.h"
#include "server/config/config.h"
#include "storage/disk/choose.h"
#include "storage/disk/uring.h"
#include "transport/dpdk/dpdk.h"
#include "transport/epoll/epoll.h"
#include "transport/mux/mux.h"
#include "transport/pipe/pipe.h"
#include "transport/uring/uring.h"

/* The kernel keeps a ring resident, 130 bytes for each entry. Many shards have fewer connections each,
 * and a full ring costs a system call, so their rings are smaller. */
#define RING_ENTRIES_MAX 4096u
#define RING_ENTRIES_MIN 512u
#define NODE_RING_ENTRIES 16384u
#define NODE_RING_WORKERS (4u * RB_SHARDS_MAX) /* docs/internals/resources.md#threads */
#define PROBE_ENTRIES 8
#define PROBE_BUFFERS 2
/* Kinds of completions that are left for disks; further ones have helper threads. */
#define RING_DISKS_MAX 14

struct driver_shard {
    struct rb_driver *driver;
    uint32_t index;
    struct rb_ring *ring;
    struct rb_transport *transport; /* the transport that the shard uses */
    struct rb_transport *port_side; /* the port's transport, inside that; NULL: none */
    struct rb_pipes *pipes;
    struct rb_disk **disks;
    uint32_t disk_count;
};

struct rb_driver {
    struct rb_uring_group *uring; /* NULL: epoll */
    struct rb_epoll_group *epoll;
    struct rb_descriptors *descriptors;
    struct rb_dpdk_port *port; /* NULL: none */
    struct rb_networks port_networks;
    bool with_pipes;
    uint32_t count;
    _Atomic uint32_t next_home;
    struct driver_shard homes[];
};

/* Invariant 1 */
static enum rb_err probe_uring(char why[RB_DRIVER_WHY_MAX])
{
    struct rb_uring_group *group = NULL;
    struct rb_transport *transport = NULL;
    struct rb_ring *ring;
    struct rb_ring_options options = { .entries = PROBE_ENTRIES };
    enum rb_err err = rb_ring_create(&options, &ring, why);
    if (err != RB_OK) {
        return err;
    }
    err = rb_uring_group_create(1, &group);
    if (err == RB_OK) {
        struct rb_uring_options uring = { .ring = ring,
                                          .group = group,
                                          .recv_buffers = PROBE_BUFFERS };
        err = rb_uring_transport_create(&uring, &transport);
    }
    if (err == RB_OK) {
        rb_transport_destroy(transport);
    } else {
        (void)snprintf(why, RB_DRIVER_WHY_MAX, "io_uring: %s", rb_err_text(err));
    }
    rb_uring_group_destroy(group);
    rb_ring_destroy(ring);
    return err;
}

/* ---- the DPDK port ---- */

static enum rb_err tell_port_fault(enum rb_err err, const char *text, char why[RB_DRIVER_WHY_MAX])
{
    if (err != RB_OK) {
        (void)snprintf(why, RB_DRIVER_WHY_MAX, "transport dpdk: %.480s",
                       text[0] != '\0' ? text : rb_err_text(err));
    }
    return err;
}

enum rb_err rb_driver_capture(struct rb_driver *driver, const struct rb_config_dpdk *config,
                              char why[RB_DRIVER_WHY_MAX])
{
    const struct rb_dpdk_capture_options options = { .path = config->capture_file,
                                                     .file_bytes_max = config->capture_bytes_max,
                                                     .frame_bytes_max = config->capture_snaplen };
    char text[RB_DPDK_WHY_MAX] = "";
    return tell_port_fault(rb_dpdk_capture(driver->port, &options, text), text, why);
}

static enum rb_err open_port(struct rb_driver *driver, const struct rb_config_dpdk *config,
                             struct rb_log *log, char why[RB_DRIVER_WHY_MAX])
{
    struct rb_dpdk_options options = {
        .eal = config->eal,
        .eal_count = config->eal_count,
        .port = config->port,
        .bond = config->bond,
        .bond_ports = config->bond_ports,
        .bond_port_count = config->bond_port_count,
        .networks = config->networks,
        .vlan = (uint16_t)config->vlan,
        .log = log,
        .shard_count = driver->count,
        .queue_count = config->queues,
        .no_offloads = !config->offloads,
        .mtu = config->mtu,
        .rx_descriptors = config->rx_descriptors,
        .tx_descriptors = config->tx_descriptors,
        .mbufs = config->mbufs,
        .window_bytes = config->window_bytes,
        .conns_max = config->conns_max,
        .idle = config->busy ? RB_DPDK_IDLE_BUSY : RB_DPDK_IDLE_ADAPTIVE,
        .idle_ns = config->idle_max_ns,
        .drop_percent = config->drop_percent,
    };
    char text[RB_DPDK_WHY_MAX] = "";
    enum rb_err err = rb_dpdk_open(&options, &driver->port, text);
    if (err != RB_OK) {
        return tell_port_fault(err, text, why);
    }
    rb_log_inf(log, "Using DPDK: %s", rb_dpdk_describe(driver->port));
    driver->port_networks = config->networks;
    return rb_driver_capture(driver, config, why);
}

static enum rb_err open_port_side(struct driver_shard *home, struct rb_budget *budget,
                                  struct rb_mux_member *ret_member)
{
    enum rb_err err =
        rb_dpdk_transport_create(home->driver->port, home->index, budget, &home->port_side);
    if (err == RB_OK) {
        *ret_member = rb_dpdk_member(home->port_side);
        ret_member->outside = true;
    }
    return err;
}

bool rb_driver_port_stats(const struct rb_driver *driver, uint32_t shard,
                          struct rb_port_stats *ret_stats)
{
    if (driver->homes[shard].port_side == NULL) {
        return false;
    }
    rb_dpdk_stats(driver->homes[shard].port_side, ret_stats);
    return true;
}

/* ---- the node's ---- */

static enum rb_err make_group(struct rb_driver *driver, const struct rb_driver_options *options,
                              char why[RB_DRIVER_WHY_MAX])
{
    if (strcmp(options->transport, "epoll") == 0) {
        return rb_epoll_group_create(options->shard_count, &driver->epoll);
    }
    bool port = strcmp(options->transport, "dpdk") == 0 && options->dpdk != NULL;
    if (strcmp(options->transport, "uring") != 0 && !port) {
        (void)snprintf(why, RB_DRIVER_WHY_MAX, "transport \"%.32s\" is not known",
                       options->transport);
        return RB_ERR_UNSUPPORTED;
    }
    enum rb_err err = probe_uring(why);
    if (err == RB_ERR_UNSUPPORTED) {
        rb_log_wrn(options->log, "io_uring cannot be used (%s): clients are served with epoll",
                   why);
        why[0] = '\0';
        return rb_epoll_group_create(options->shard_count, &driver->epoll);
    }
    return err == RB_OK ? rb_uring_group_create(options->shard_count, &driver->uring) : err;
}

enum rb_err rb_driver_create(const struct rb_driver_options *options, struct rb_driver **ret_driver,
                             char why[RB_DRIVER_WHY_MAX])
{
    why[0] = '\0';
    uint32_t count = options->shard_count;
    struct rb_driver *driver = calloc(1, sizeof(*driver) + count * sizeof(driver->homes[0]));
    if (driver == NULL) {
        return RB_ERR_MEMORY;
    }
    driver->with_pipes = options->pipes;
    driver->descriptors = options->descriptors;
    driver->count = count;
    for (uint32_t i = 0; i < count; i++) {
        driver->homes[i] = (struct driver_shard){ .driver = driver, .index = i };
    }
    enum rb_err err = make_group(driver, options, why);
    if (err == RB_OK && strcmp(options->transport, "dpdk") == 0) {
        err = open_port(driver, options->dpdk, options->log, why);
    }
    if (err != RB_OK) {
        rb_driver_destroy(driver);
        return err;
    }
    *ret_driver = driver;
    return RB_OK;
}

void rb_driver_destroy(struct rb_driver *driver)
{
    if (driver == NULL) {
        return;
    }
    for (uint32_t i = 0; i < driver->count; i++) {
        if (driver->homes[i].pipes != NULL) {
            rb_pipes_release(driver->homes[i].pipes);
        }
    }
    rb_dpdk_close(driver->port);
    rb_uring_group_destroy(driver->uring);
    rb_epoll_group_destroy(driver->epoll);
    free(driver);
}

const char *rb_driver_name(const struct rb_driver *driver)
{
    return driver->port != NULL ? "dpdk" : driver->uring != NULL ? "uring" : "epoll";
}

const struct rb_networks *rb_driver_port_networks(const struct rb_driver *driver)
{
    return driver->port == NULL ? NULL : &driver->port_networks;
}

void rb_driver_wake(struct rb_driver *driver, uint32_t shard)
{
    if (driver->uring != NULL) {
        rb_uring_group_wake(driver->uring, shard);
    } else {
        rb_epoll_group_wake(driver->epoll, shard);
    }
}

static enum rb_err open_base(struct driver_shard *home, struct rb_budget *budget,
                             struct rb_transport **ret_transport, char why[RB_DRIVER_WHY_MAX])
{
    struct rb_driver *driver = home->driver;
    if (driver->uring == NULL) {
        struct rb_epoll_options options = { .group = driver->epoll,
                                            .index = home->index,
                                            .budget = budget,
                                            .descriptors = driver->descriptors };
        return rb_epoll_transport_create(&options, ret_transport);
    }
    struct rb_ring_options ring_options = { .entries = RING_ENTRIES_MAX,
                                            .workers_max = NODE_RING_WORKERS / driver->count };
    while (ring_options.entries > RING_ENTRIES_MIN &&
           ring_options.entries * driver->count > NODE_RING_ENTRIES) {
        ring_options.entries /= 2;
    }
    enum rb_err err = rb_ring_create(&ring_options, &home->ring, why);
    if (err != RB_OK) {
        return err;
    }
    struct rb_uring_options options = { .ring = home->ring,
                                        .group = driver->uring,
                                        .index = home->index,
                                        .budget = budget,
                                        .descriptors = driver->descriptors };
    return rb_uring_transport_create(&options, ret_transport);
}

static void wake_home(void *ctx)
{
    struct driver_shard *home = ctx;
    rb_driver_wake(home->driver, home->index);
}

static enum rb_err open_pipes(struct driver_shard *home, struct rb_budget *budget,
                              struct rb_mux_member *ret_member)
{
    struct rb_pipes_options options = { .budget = budget, .wake = wake_home, .wake_ctx = home };
    enum rb_err err = rb_pipes_create(&options, &home->pipes);
    if (err == RB_OK) {
        *ret_member = rb_pipes_member(home->pipes);
    }
    return err;
}

/* Invariant 3. Takes `base`, also when it fails. */
static enum rb_err open_mux(struct driver_shard *home, struct rb_budget *budget,
                            struct rb_transport *base, struct rb_transport **ret_transport)
{
    struct rb_driver *driver = home->driver;
    struct rb_mux_member members[3] = { { .t = base } };
    struct rb_mux_options mux = { .members = members, .member_count = 1 };
    enum rb_err err = RB_OK;
    if (driver->with_pipes) {
        err = open_pipes(home, budget, &members[mux.member_count]);
        mux.member_count += err == RB_OK;
    }
    if (err == RB_OK && driver->port != NULL) {
        err = open_port_side(home, budget, &members[mux.member_count]);
        mux.member_count += err == RB_OK;
    }
    if (err == RB_OK) {
        err = rb_mux_create(&mux, ret_transport);
    }
    if (err != RB_OK) {
        home->port_side = NULL;
        while (mux.member_count > 0) {
            rb_transport_destroy(members[--mux.member_count].t);
        }
    }
    return err;
}

enum rb_err rb_driver_open(struct rb_driver *driver, uint32_t shard, struct rb_budget *budget,
                           struct rb_transport **ret_transport, char why[RB_DRIVER_WHY_MAX])
{
    struct driver_shard *home = &driver->homes[shard];
    struct rb_transport *base;
    why[0] = '\0';
    enum rb_err err = open_base(home, budget, &base, why);
    if (err == RB_OK && (driver->with_pipes || driver->port != NULL)) {
        err = open_mux(home, budget, base, &base);
    }
    if (err != RB_OK) {
        if (why[0] == '\0') {
            (void)snprintf(why, RB_DRIVER_WHY_MAX, "transport %s: %s", rb_driver_name(driver),
                           rb_err_text(err));
        }
        return err;
    }
    home->transport = base;
    *ret_transport = base;
    return RB_OK;
}

enum rb_err rb_driver_open_disk(struct rb_driver *driver, uint32_t shard, const char *path,
                                struct rb_disk **ret_disk, char why[128])
{
    struct driver_shard *home = &driver->homes[shard];
    struct rb_disk **disks =
        realloc(home->disks, (home->disk_count + 1) * sizeof(struct rb_disk *));
    if (disks == NULL) {
        (void)snprintf(why, 128, "%s", rb_err_text(RB_ERR_MEMORY));
        return RB_ERR_MEMORY;
    }
    home->disks = disks;
    struct rb_disk_options options = {
        .path = path,
        .ring = home->disk_count < RING_DISKS_MAX ? home->ring : NULL,
        .ring_shared = true,
        .ring_kind = (uint8_t)(RB_URING_DISK_KIND + home->disk_count),
        .wake = wake_home,
        .wake_ctx = home,
        .descriptors = driver->descriptors,
    };
    enum rb_err err = rb_disk_choose(&options, ret_disk, why);
    if (err == RB_OK) {
        disks[home->disk_count++] = *ret_disk;
    }
    return err;
}

void rb_driver_close(struct rb_driver *driver, uint32_t shard)
{
    struct driver_shard *home = &driver->homes[shard];
    if (home->transport != NULL) {
        rb_transport_destroy(home->transport);
        home->transport = NULL;
        home->port_side = NULL;
    }
    while (home->disk_count > 0) { /* after the transport, which polls their ring */
        rb_disk_destroy(home->disks[--home->disk_count]);
    }
    free(home->disks);
    home->disks = NULL;
    if (home->ring != NULL) {
        rb_ring_destroy(home->ring);
        home->ring = NULL;
    }
}

enum rb_err rb_driver_connect(struct rb_driver *driver, struct rb_pipe **ret_pipe)
{
    if (!driver->with_pipes) {
        return RB_ERR_UNSUPPORTED;
    }
    uint32_t index = atomic_fetch_add_explicit(&driver->next_home, 1, memory_order_relaxed);
    return rb_pipe_connect(driver->homes[index % driver->count].pipes, ret_pipe);
}
