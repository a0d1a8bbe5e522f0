/* choose.h - chooses the disk driver for a directory: io_uring where it works, else helper
 * threads. */
#pragma once

#include "ringbus/descriptors.h"
#include "ringbus/disk.h"

struct rb_ring;

struct rb_disk_options {
    const char *path;
    struct rb_ring *ring; /* NULL: there is none (io_uring is refused) */
    bool ring_shared;     /* these two: see rb_uring_disk_options */
    uint8_t ring_kind;
    uint32_t op_max;         /* 0: 1024 */
    void (*wake)(void *ctx); /* see rb_posix_disk_options */
    void *wake_ctx;
    struct rb_descriptors *descriptors; /* NULL: no limit, and no lines in the log */
};

/**
 * Creates a disk; (*ret_disk)->ops->name is its driver. `why`: the reason if it is not io_uring
 * (else empty), or the error.
 */
[[nodiscard]] enum rb_err rb_disk_choose(const struct rb_disk_options *options,
                                         struct rb_disk **ret_disk, char why[128]);
