/* wal.h - implements the log of storage.h on a disk (docs/internals/storage.md, docs/internals/ondisk.md). */
#pragma once

#include "ringbus/disk.h"
#include "ringbus/env.h"
#include "ringbus/mem.h"
#include "ringbus/metric.h"
#include "ringbus/storage.h"

#define RB_WAL_WRITES_MAX 16
#define RB_WAL_FILES_MAX 1000

/**
 * Figures about writes of the log, one batch each. The log's thread writes them, any thread may
 * read.
 */
struct rb_wal_metrics {
    struct rb_histogram write_ns; /* from the start of the write until its completion */
    struct rb_histogram batch_records;
};

struct rb_wal_options {
    struct rb_disk *disk;
    struct rb_budget *budget;       /* the index and the tables; may be NULL */
    struct rb_env *env;             /* clock, and entropy for a new log */
    struct rb_wal_metrics *metrics; /* outlives the log; NULL: not measured */
    /* in the disk's directory; created if missing, its parent must exist; borrowed */
    const char *directory;
    /* of a busy log; a multiple of RB_DISK_ALIGN, at least twice batch_bytes; 0: 64 MiB */
    uint64_t file_bytes;
    /* of a quiet one; a multiple of RB_DISK_ALIGN, from 8 of them to file_bytes; 0: file_bytes */
    uint64_t file_bytes_min;
    uint64_t rest_ns; /* files shrink after this time with few writes; 0: 10 s */
    /* longest write, but for a longer record; a multiple of RB_DISK_ALIGN, at least 2 of them; 0: 1 MiB */
    uint32_t batch_bytes;
    uint32_t writes_max;      /* in flight at once, at most RB_WAL_WRITES_MAX; 0: 4 */
    uint32_t files_max;       /* at least 4, at most RB_WAL_FILES_MAX; 0: 64 */
    uint64_t state_bytes_max; /* all states together; 0: a quarter of all files */
    uint64_t retry_ns;        /* interval of attempts on a full disk; 0: 1 s */
    /* after this idle time, the log records that everything is durable; 0: 100 ms */
    uint64_t seal_ns;
};

/**
 * Starts to open the log; poll() returns RB_WAL_OPENED later. Errors: RB_ERR_INVALID (options),
 * RB_ERR_MEMORY, RB_ERR_FULL.
 */
[[nodiscard]] enum rb_err rb_wal_create(const struct rb_wal_options *options,
                                        struct rb_wal **ret_log);
