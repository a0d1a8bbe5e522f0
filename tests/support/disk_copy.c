/* disk_copy.c */
#include "disk_copy.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"

void disk_copy_take(struct disk_copy *copy, struct rb_disk *disk)
{
    const char *name;
    copy->count = 0;
    for (uint32_t i = 0; (name = rb_sim_disk_name(disk, i)) != NULL; i++) {
        uint64_t size = UINT64_MAX;
        const uint8_t *bytes = rb_sim_disk_bytes(disk, name, &size);
        if (size == UINT64_MAX) {
            continue; /* a directory */
        }
        rb_assert(copy->count < DISK_COPY_FILES_MAX);
        struct disk_copy_file *file = &copy->files[copy->count++];
        rb_assert(strlen(name) < sizeof(file->name));
        memcpy(file->name, name, strlen(name) + 1);
        file->size = size;
        file->bytes = malloc(size + 1);
        rb_assert(file->bytes != NULL);
        if (size > 0) {
            memcpy(file->bytes, bytes, size);
        }
    }
}

void disk_copy_put_back(const struct disk_copy *copy, struct rb_disk *disk)
{
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(disk, i)) != NULL;) {
        uint64_t size = UINT64_MAX; /* only a file changes it, also an empty one */
        (void)rb_sim_disk_bytes(disk, name, &size);
        if (size == UINT64_MAX) {
            i++;
        } else {
            char own[128];
            (void)snprintf(own, sizeof(own), "%s", name);
            bool removed = rb_sim_disk_unlink(disk, own);
            rb_assert(removed);
        }
    }
    for (uint32_t i = 0; i < copy->count; i++) {
        rb_sim_disk_plant(disk, copy->files[i].name, copy->files[i].bytes, copy->files[i].size);
    }
}

void disk_copy_free(struct disk_copy *copy)
{
    while (copy->count > 0) {
        free(copy->files[--copy->count].bytes);
    }
}
