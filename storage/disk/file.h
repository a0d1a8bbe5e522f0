/* file.h - the common part of drivers for real file systems: directory, open files, and every
 * operation as blocking calls for helper threads. */
#pragma once

#include "base/list.h"
#include "base/work.h"
#include "ringbus/disk.h"

#define DISK_OPS_MAX_DEFAULT 1024u
#define DISK_HELPER_IDLE_NS UINT64_C(3000000000) /* a helper thread ends after this time */

struct rb_disk_file {
    struct rb_list link;
    int fd;
    bool durable, ballast;
    uint32_t op_count;
};

/** First in each driver's struct. */
struct disk_base {
    struct rb_disk disk;
    int root_fd;
    int open_flags;         /* for every file, in addition to its own */
    int durable_open_flags; /* for files with RB_DISK_DURABLE */
    bool sync_after_write;  /* the files' flags do not sync each write */
    struct rb_list files;
    uint32_t op_count, op_max;
    struct rb_disk_op *done_first, *done_last;
    struct rb_disk_op *given[RB_DISK_DONE_MAX];
};

/** In op->driver: an operation that a helper thread carries out. */
struct disk_job {
    struct rb_job job;
    struct disk_base *disk;
};
_Static_assert(sizeof(struct disk_job) <= 5 * sizeof(uint64_t), "the rest is the driver's");

enum rb_err rb_disk_err(int error);
/** Opens the directory; creates it if missing (its parent must exist). */
RB_MUST_CHECK enum rb_err rb_disk_base_init(struct disk_base *base, const char *path,
                                            char why[128]);
/** Closes every file. */
void rb_disk_base_deinit(struct disk_base *base);
/** True if O_DIRECT writes work in the directory. */
bool rb_disk_direct_works(struct disk_base *base, char why[128]);
/** rb_disk_read_now of drivers that have a disk_base: opens, reads, closes. */
RB_MUST_CHECK enum rb_err rb_disk_file_read_now(struct rb_disk *disk, const char *name,
                                                uint64_t offset, void *bytes, uint32_t len,
                                                uint64_t *ret_size);
/** rb_disk_alloc and rb_disk_free of drivers that register no memory. */
void *rb_disk_file_alloc(struct rb_disk *disk, size_t bytes);
void rb_disk_file_free(struct rb_disk *disk, void *ptr, size_t bytes);
/** Sorts the `count` names that a list has found. RB_ERR_MEMORY. */
RB_MUST_CHECK enum rb_err rb_disk_sort_names(struct rb_disk_op *op, uint32_t count);

/** Checks and counts an operation that is about to start. RB_ERR_FULL. */
RB_MUST_CHECK enum rb_err rb_disk_begin(struct disk_base *base, struct rb_disk_op *op);
/** Ends an operation, which poll() will return. Owner's thread. */
void rb_disk_end(struct disk_base *base, struct rb_disk_op *op, enum rb_err err);
/** Returns completed operations. */
uint32_t rb_disk_give(struct disk_base *base, struct rb_disk_op ***ret_ops);
/**
 * Hands the operation to a helper thread. Call rb_disk_end when rb_work_done has returned the job.
 */
RB_MUST_CHECK enum rb_err rb_disk_submit_job(struct disk_base *base, struct rb_work *work,
                                             struct rb_disk_op *op);
/** Takes finished jobs. */
void rb_disk_take_jobs(struct disk_base *base, struct rb_work *work);
void rb_disk_file_close(struct disk_base *base, struct rb_disk_file *file);
