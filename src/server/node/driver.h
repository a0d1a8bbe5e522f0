/* driver.h - chooses the transport of a node: io_uring, epoll where that is refused; beside either
 * in-process pipes and a DPDK port.
 *
 * Only this file and node.c name drivers, and only this one in the folder knows of rings.
 */
#pragma once

#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/log.h"
#include "ringbus/mem.h"
#include "ringbus/network.h"

struct rb_driver; /* of one node */
struct rb_disk;
struct rb_config_dpdk;
struct rb_pipe; /* transport/pipe/pipe.h */

#define RB_DRIVER_WHY_MAX 512

struct rb_driver_options {
    uint32_t shard_count;
    /**
     * "uring" (falls back to epoll, with a WRN line), "epoll", or "dpdk": then `dpdk` is used, and
     * "uring" for disks and loopback.
     */
    const char *transport;
    const struct rb_config_dpdk *dpdk; /* borrowed during the call */
    bool pipes; /* rb_driver_connect will be used; without it shards pay nothing for it */
    struct rb_log *log;
    struct rb_descriptors *descriptors; /* outlives the driver; may be NULL */
};

/**
 * Makes the parts that all shards share. Errors: RB_ERR_MEMORY, RB_ERR_LIMIT (no descriptor left),
 * RB_ERR_UNSUPPORTED (no such transport), with a port those of rb_dpdk_open.
 */
[[nodiscard]] enum rb_err rb_driver_create(const struct rb_driver_options *options,
                                           struct rb_driver **ret_driver,
                                           char why[RB_DRIVER_WHY_MAX]);
/**
 * Call after every shard closed its own, and when no rb_driver_connect runs or follows. NULL is
 * allowed.
 */
void rb_driver_destroy(struct rb_driver *driver);
/** "uring", "epoll" or "dpdk". */
const char *rb_driver_name(const struct rb_driver *driver);
/**
 * Returns the addresses of the DPDK port; NULL: there is no DPDK port, and the
 * kernel has all addresses.
 */
const struct rb_networks *rb_driver_port_networks(const struct rb_driver *driver);
/** Makes the DPDK port capture its frames as `config` says; see rb_dpdk_capture. */
[[nodiscard]] enum rb_err rb_driver_capture(struct rb_driver *driver,
                                            const struct rb_config_dpdk *config,
                                            char why[RB_DRIVER_WHY_MAX]);
/** A shard's counters of the DPDK port, on its thread. False: there is none. */
bool rb_driver_port_stats(const struct rb_driver *driver, uint32_t shard,
                          struct rb_port_stats *ret_stats);
/** Makes the poll() of a shard return, now or the next time. Any thread. */
void rb_driver_wake(struct rb_driver *driver, uint32_t shard);
/** Opens a shard's transport; call on its thread. */
[[nodiscard]] enum rb_err rb_driver_open(struct rb_driver *driver, uint32_t shard,
                                         struct rb_budget *budget,
                                         struct rb_transport **ret_transport,
                                         char why[RB_DRIVER_WHY_MAX]);
/**
 * Opens a disk for a directory (made when missing, its parent must exist), on the shard's ring
 * where that works; on its thread, after rb_driver_open. `why` has the reason why it is not on the
 * ring, or the error. rb_driver_close destroys the disk; its owner must have no operation in flight
 * then.
 */
[[nodiscard]] enum rb_err rb_driver_open_disk(struct rb_driver *driver, uint32_t shard,
                                              const char *path, struct rb_disk **ret_disk,
                                              char why[128]);
/** The reverse, on the same thread; also when opening failed. */
void rb_driver_close(struct rb_driver *driver, uint32_t shard);
/**
 * Makes a connection inside the process, to each shard in turn. Any thread, after every shard
 * opened and before one closes.
 * Errors: RB_ERR_UNSUPPORTED (`pipes` was not set), RB_ERR_FULL, RB_ERR_RESET, RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_driver_connect(struct rb_driver *driver, struct rb_pipe **ret_pipe);
