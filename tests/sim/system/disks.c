/* disks.c - the simulated disks of a server: empty ones, and copies for backups and clones. */
#include "disk_copy.h"
#include "ringbus/check.h"
#include "world.h"

static uint64_t now_ns(void *ctx)
{
    return ((const struct world *)ctx)->now_ns;
}

void disks_destroy(struct rb_disk *disks[SHARDS_MAX])
{
    for (uint32_t i = 0; i < SHARDS_MAX && disks[i] != NULL; i++) {
        rb_disk_destroy(disks[i]);
        disks[i] = NULL;
    }
}

static void set_delay(struct rb_disk *disk, uint64_t delay_ns)
{
    struct rb_sim_disk_options options = { .delay_min_ns = delay_ns / 10,
                                           .delay_max_ns = delay_ns };
    rb_sim_disk_set(disk, &options);
}

void disks_create(struct world *w, struct rb_disk *disks[SHARDS_MAX])
{
    disks_destroy(disks);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        struct rb_sim_disk_options options = { .seed = rb_env_random(&w->seed.draw),
                                               .now_ns = now_ns,
                                               .clock_ctx = w };
        enum rb_err err = rb_sim_disk_create(&options, &disks[i]);
        rb_assert(err == RB_OK);
        set_delay(disks[i], w->disk_delay_ns);
    }
    rb_sim_disk_join(disks, SHARDS_MAX);
}

/* Completes the operation that was just started on a disk without delay. */
static void complete(struct rb_disk *disk, enum rb_err started)
{
    struct rb_disk_op **ops;
    uint32_t count = rb_disk_poll(disk, 0, &ops);
    rb_assert(started == RB_OK && count == 1 && ops[0]->err == RB_OK);
}

/* Names are sorted, so a directory comes after its parent. */
static void copy_directories(struct rb_disk *from, struct rb_disk *to)
{
    struct rb_disk_op op = { 0 };
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(from, i)) != NULL; i++) {
        uint64_t size = UINT64_MAX; /* only a file changes it */
        (void)rb_sim_disk_bytes(from, name, &size);
        if (size == UINT64_MAX) {
            complete(to, rb_disk_make_directory(to, &op, name));
        }
    }
    complete(to, rb_disk_sync_directory(to, &op, "."));
    for (uint32_t i = 0; (name = rb_sim_disk_name(to, i)) != NULL; i++) {
        complete(to, rb_disk_sync_directory(to, &op, name));
    }
}

void disks_copy(struct world *w, struct rb_disk *const from[SHARDS_MAX],
                struct rb_disk *to[SHARDS_MAX])
{
    disks_create(w, to);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        struct disk_copy files;
        set_delay(to[i], 0);
        copy_directories(from[i], to[i]);
        set_delay(to[i], w->disk_delay_ns);
        disk_copy_take(&files, from[i]);
        disk_copy_put_back(&files, to[i]);
        disk_copy_free(&files);
    }
}
