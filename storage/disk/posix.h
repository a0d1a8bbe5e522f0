/* posix.h - a disk driver that works everywhere: blocking calls and fdatasync on helper threads. */
#pragma once

#include "ringbus/descriptors.h"
#include "ringbus/disk.h"

struct rb_posix_disk_options {
    const char *path;      /* created if missing; its parent must exist */
    uint32_t thread_count; /* 0: 4 */
    uint32_t op_max;       /* in flight; 0: 1024 */
    /**
     * Helper threads call it after each completion, to wake a shard that does not wait in poll().
     * NULL: poll() can wait, for which the disk takes a descriptor.
     */
    void (*wake)(void *ctx);
    void *wake_ctx;
    struct rb_descriptors *descriptors; /* NULL: no limit, and no lines in the log */
};

/** `why` is the error's text. */
[[nodiscard]] enum rb_err rb_posix_disk_create(const struct rb_posix_disk_options *options,
                                               struct rb_disk **ret_disk, char why[128]);
