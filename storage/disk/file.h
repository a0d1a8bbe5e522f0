/* file.h - the common part of drivers for real file systems: directory, open files, and every
 * operation as blocking calls for helper threads. */
#pragma once

#include "base/list.h"
#include "base/work.h"
#include "ringbus/descriptors.h"
#include "ringbus/disk.h"
#include "ringbus/shortage.h"

#define DISK_OPS_MAX_DEFAULT 1024u
#define DISK_HELPER_IDLE_NS UINT64_C(3000000000) /* a helper thread ends after this time */

struct rb_disk_file {
    struct rb_list link;
    struct rb_list idle; /* in the disk's list while it has a descriptor that no operation uses */
    int fd;              /* -1: closed until an operation needs it */
    bool durable, ballast;
    uint32_t op_count, running_count; /* begun; of them those that do not wait */
    uint64_t inode;
    char name[RB_DISK_NAME_MAX + 1]; /* empty: removed or replaced */
};

/** Which files have descriptors, and the operations that wait for one (handles.c). */
struct disk_handles {
    struct rb_list idle;          /* the file that was used last is last */
    struct rb_disk_file *written; /* the durable file of the last write; or NULL */
    uint32_t fd_count, rename_count;
    struct rb_disk_op *first, *last;
    struct rb_job pause; /* after the kernel has refused a descriptor */
    bool pauses, stopped;
};

/** First in each driver's struct. */
struct disk_base {
    struct rb_disk disk;
    /** Carries out an operation that has its descriptor; rb_disk_finish follows. */
    void (*run)(struct disk_base *base, struct rb_disk_op *op);
    struct rb_work *work;
    struct rb_descriptors *descriptors; /* these two may be NULL */
    struct rb_shortages *shortages;
    struct disk_handles handles;
    struct rb_log_limit error_limit;
    char *path;
    int root_fd;
    int scratch_fd;         /* -1: there is no scratch file */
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
    int error; /* errno, if a system call has failed */
};
_Static_assert(sizeof(struct disk_job) <= 6 * sizeof(uint64_t), "the rest is the driver's");

enum rb_err rb_disk_err(int error);
/** Opens the directory; creates it if missing (its parent must exist). */
[[nodiscard]] enum rb_err rb_disk_base_init(struct disk_base *base, const char *path,
                                            struct rb_descriptors *descriptors, char why[128]);
/** Ends the helper threads, and the operations that still wait for a descriptor. */
void rb_disk_base_stop(struct disk_base *base);
/** Closes every file. */
void rb_disk_base_deinit(struct disk_base *base);
/** True if O_DIRECT writes work in the directory. */
bool rb_disk_direct_works(struct disk_base *base, char why[128]);
/** rb_disk_read_now of drivers that have a disk_base: opens, reads, closes. */
[[nodiscard]] enum rb_err rb_disk_file_read_now(struct rb_disk *disk, const char *name,
                                                uint64_t offset, void *bytes, uint32_t len,
                                                uint64_t *ret_size);
/** rb_disk_scratch of those drivers. */
[[nodiscard]] enum rb_err rb_disk_file_scratch(struct rb_disk *disk, enum rb_disk_kind kind,
                                               uint32_t block, void *bytes, uint32_t len);
/** rb_disk_alloc and rb_disk_free of all real drivers, since a store takes its blocks to another disk. */
void *rb_disk_file_alloc(struct rb_disk *disk, size_t bytes);
void rb_disk_file_free(struct rb_disk *disk, void *ptr, size_t bytes);
/** Sorts the `count` names that a list has found. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_disk_sort_names(struct rb_disk_op *op, uint32_t count);

/** Checks and counts an operation that is about to start. RB_ERR_FULL. */
[[nodiscard]] enum rb_err rb_disk_begin(struct disk_base *base, struct rb_disk_op *op);
/** Ends an operation, which poll() will return. Owner's thread. */
void rb_disk_end(struct disk_base *base, struct rb_disk_op *op, enum rb_err err);
/** Returns completed operations. */
uint32_t rb_disk_give(struct disk_base *base, struct rb_disk_op ***ret_ops);
/** Hands the operation to a helper thread. */
void rb_disk_submit_job(struct disk_base *base, struct rb_disk_op *op);
/** Finishes the operation with this errno in the next poll(), and wakes the owner for it. */
void rb_disk_fail_job(struct disk_base *base, struct rb_disk_op *op, int error);
/** Takes finished jobs. */
void rb_disk_take_jobs(struct disk_base *base);
/** Opens the file by its name, and sets `fd`. Returns an errno, or 0. */
int rb_disk_reopen(const struct disk_base *base, struct rb_disk_file *file);
/** Logs the file and the cause of a failure, unless callers expect that errno. */
void rb_disk_log_error(struct disk_base *base, enum rb_disk_kind kind, const char *name, int error);

/* handles.c */

/** The `start` of drivers: calls base->run as soon as the operation has its descriptor. */
[[nodiscard]] enum rb_err rb_disk_file_start(struct rb_disk *disk, struct rb_disk_op *op);
/** Ends an operation that has run, or makes it wait again. `error` is its errno, or 0. */
void rb_disk_finish(struct disk_base *base, struct rb_disk_op *op, enum rb_err err, int error);
/** Runs the operations that need not wait any more. */
void rb_disk_run_waiting(struct disk_base *base);
/** Reports that the kernel has no descriptor for `name`, and frees one. False: none is idle. */
bool rb_disk_give_way(struct disk_base *base, const char *name, int error);
void rb_disk_file_close(struct rb_disk *disk, struct rb_disk_file *file);
