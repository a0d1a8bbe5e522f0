/* disk_copy.h - a backup of the files of a simulated disk. */
#pragma once

#include "sim/drivers/disk.h"

#define DISK_COPY_FILES_MAX 400

struct disk_copy_file {
    char name[128];
    uint8_t *bytes;
    uint64_t size;
};

struct disk_copy {
    struct disk_copy_file files[DISK_COPY_FILES_MAX];
    uint32_t count;
};

void disk_copy_take(struct disk_copy *copy, struct rb_disk *disk);
/** Replaces all files of a disk that nobody uses. */
void disk_copy_put_back(const struct disk_copy *copy, struct rb_disk *disk);
void disk_copy_free(struct disk_copy *copy);
