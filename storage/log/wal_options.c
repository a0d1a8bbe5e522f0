/* wal_options.c - defaults and bounds of a log's options. */
#include "storage/log/wal_inside.h"

#include <string.h>

#include "base/number.h"
#include "storage/log/wal.h"

#define FILE_BYTES_DEFAULT (UINT64_C(64) << 20)
#define BATCH_BYTES_DEFAULT (1u << 20)
#define WRITES_DEFAULT 4
#define FILES_DEFAULT 64
#define REST_NS_DEFAULT UINT64_C(10000000000)
#define RETRY_NS_DEFAULT 1000000000u
#define SEAL_NS_DEFAULT 100000000u

void rb_wal_options_fill(struct rb_wal_options *o)
{
    o->file_bytes = o->file_bytes == 0 ? FILE_BYTES_DEFAULT : o->file_bytes;
    o->batch_bytes = o->batch_bytes == 0 ? BATCH_BYTES_DEFAULT : o->batch_bytes;
    o->writes_max = o->writes_max == 0 ? WRITES_DEFAULT : o->writes_max;
    o->files_max = o->files_max == 0 ? FILES_DEFAULT : o->files_max;
    o->file_bytes_min = o->file_bytes_min == 0 ? o->file_bytes : o->file_bytes_min;
    o->rest_ns = o->rest_ns == 0 ? REST_NS_DEFAULT : o->rest_ns;
    o->state_bytes_max =
        o->state_bytes_max == 0 ? o->file_bytes * o->files_max / 4 : o->state_bytes_max;
    o->retry_ns = o->retry_ns == 0 ? RETRY_NS_DEFAULT : o->retry_ns;
    o->seal_ns = o->seal_ns == 0 ? SEAL_NS_DEFAULT : o->seal_ns;
}

bool rb_wal_options_sound(const struct rb_wal_options *o)
{
    return o->file_bytes % RB_DISK_ALIGN == 0 && o->file_bytes <= WAL_FILE_MAX &&
           o->batch_bytes % RB_DISK_ALIGN == 0 && o->batch_bytes >= 2 * RB_DISK_ALIGN &&
           o->batch_bytes <= WAL_BATCH_MAX && o->file_bytes >= 2 * (uint64_t)o->batch_bytes &&
           o->writes_max <= RB_WAL_WRITES_MAX && o->files_max >= 4 &&
           o->files_max <= RB_WAL_FILES_MAX && o->file_bytes_min % RB_DISK_ALIGN == 0 &&
           o->file_bytes_min <= o->file_bytes &&
           o->file_bytes_min >= rb_min(FILE_BYTES_MIN, o->file_bytes) &&
           strlen(o->directory) <= RB_DISK_NAME_MAX - 32;
}
