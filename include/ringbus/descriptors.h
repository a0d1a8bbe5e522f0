/* descriptors.h - the owner of a server's file descriptors (docs/internals/resources.md#descriptors).
 *
 *   | shards, listeners, a reload | files of each home | reserves | common to all sockets |
 *
 * A socket takes a common descriptor, and one of its kind's reserve when those are used up. The parts
 * follow the process's present limit. Thread: any. A NULL owner admits everything.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/** The common descriptors, and the reserves. */
enum rb_fd_pool : uint8_t {
    RB_FD_COMMON,
    RB_FD_CLIENTS, /* for those that the server is refusing, and for the system account */
    RB_FD_UNIX,    /* clients of the Unix-domain socket */
    RB_FD_LINKS,   /* routes, gateways, replication links, and all that the server dials */
    RB_FD_LEAFS,
    RB_FD_MONITOR,
    RB_FD_PROBES,
    RB_FD_POOLS
};

struct rb_descriptors {
    struct rb_shortages *shortages; /* may be NULL */
    uint32_t shard_count, home_count;
    uint32_t bucket_count; /* of the driver for object storage */
    bool has_links;
    _Atomic uint32_t used[RB_FD_POOLS];
};

/** How the owner divides a limit. */
struct rb_fd_plan {
    uint32_t limit;
    uint32_t home_files; /* of each home */
    uint32_t pools[RB_FD_POOLS];
    uint32_t own; /* all but the common ones; may exceed the limit */
};

/** The process's present limit. */
uint32_t rb_descriptors_limit(void);
/** `descriptors` is not NULL, here and in the next. */
struct rb_fd_plan rb_descriptors_plan(const struct rb_descriptors *descriptors, uint32_t limit);
/** The limit at which nothing is short beside so many sockets. */
uint64_t rb_descriptors_ample(const struct rb_descriptors *descriptors, uint64_t socket_count);

/** Admits a socket, which rb_descriptors_give returns to `ret_pool`. False: both pools are used up. */
bool rb_descriptors_take(struct rb_descriptors *descriptors, enum rb_fd_pool reserve,
                         enum rb_fd_pool *ret_pool);
void rb_descriptors_give(struct rb_descriptors *descriptors, enum rb_fd_pool pool);
/** True while the pool has room for sockets that the server can do without. */
bool rb_descriptors_spare(const struct rb_descriptors *descriptors, enum rb_fd_pool pool);
/** Reports that `user` gets no socket. */
void rb_descriptors_refuse(const struct rb_descriptors *descriptors, const char *user);
/** The files that one home may have open; at least four. */
uint32_t rb_descriptors_home_files(const struct rb_descriptors *descriptors);
