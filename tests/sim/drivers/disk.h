/* disk.h - a simulated disk in virtual time: one thread, one seed, all faults of real disks
 * (docs/internals/storage.md). */
#pragma once

#include "ringbus/disk.h"
#include "ringbus/env.h"

/** A drive under several disks. It begins one write or sync after the other; their delays overlap. */
struct rb_sim_drive {
    uint32_t writes_per_s; /* 0: no limit */
    uint64_t write_count, free_ns;
};

/** Chances are per mille per operation; delays in ns of virtual time. */
struct rb_sim_disk_options {
    uint64_t seed;
    /* the clock; operations complete when their time has come */
    uint64_t (*now_ns)(void *ctx);
    void *clock_ctx;
    uint64_t delay_min_ns, delay_max_ns;
    struct rb_sim_drive *drive; /* must outlive the disk; may be NULL */
    uint64_t capacity_bytes;    /* limit for all files together; 0: none */
    bool shares_capacity;       /* with the files of the joined disks */
    bool hides_capacity;        /* it is a quota, which the free space does not show */
    /* a write needs free room for all its bytes, even where it overwrites some */
    bool copies_on_write;
    uint32_t op_max; /* operations in flight; 0: 1024 */
    uint32_t write_fail_permille, read_fail_permille, other_fail_permille;
    uint32_t stuck_permille; /* writes and syncs that never complete */
};

[[nodiscard]] enum rb_err rb_sim_disk_create(const struct rb_sim_disk_options *options,
                                             struct rb_disk **ret_disk);
/** Makes `disks[n]` what "../n/" names on each of them. They lose power together. */
void rb_sim_disk_join(struct rb_disk *const *disks, uint32_t count);
/** When the next operation completes; UINT64_MAX: none will. */
uint64_t rb_sim_disk_due(const struct rb_disk *disk);
/** New chances, delays and capacity for operations started from now on; seed and clock stay. */
void rb_sim_disk_set(struct rb_disk *disk, const struct rb_sim_disk_options *options);
/** While true no write or sync completes. */
void rb_sim_disk_hold(struct rb_disk *disk, bool held);
/**
 * Makes the next operation of this kind complete with `err`; a failed write may have changed any of
 * its sectors.
 */
void rb_sim_disk_fail_next(struct rb_disk *disk, enum rb_disk_kind kind, enum rb_err err);
/**
 * Simulates a power loss. Operations in flight vanish without completion (in_flight is false), open
 * files are closed. Each sector that was not durable is old or new. Of the changes of names that
 * were not synced, only the first few may survive.
 */
void rb_sim_disk_cut(struct rb_disk *disk);
/**
 * Simulates the end of the process alone: like a power loss, but completed writes and names stay,
 * and writes in flight are torn.
 */
void rb_sim_disk_kill(struct rb_disk *disk);

/**
 * The stored bytes of a file, for tests that check or damage them. `ret_size` may be NULL. NULL: no
 * such file.
 */
uint8_t *rb_sim_disk_bytes(struct rb_disk *disk, const char *name, uint64_t *ret_size);
/** Changes bits of a stored byte, durably. False: the file is shorter. */
bool rb_sim_disk_flip(struct rb_disk *disk, const char *name, uint64_t offset, uint8_t mask);
/** Adds or replaces a file with durable content. */
void rb_sim_disk_plant(struct rb_disk *disk, const char *name, const void *bytes, uint64_t size);
/** Truncates a file to `size` bytes, durably. False: no such file, or it is shorter. */
bool rb_sim_disk_chop(struct rb_disk *disk, const char *name, uint64_t size);
bool rb_sim_disk_unlink(struct rb_disk *disk, const char *name);
/** The `index`th name, sorted; NULL after the last. */
const char *rb_sim_disk_name(struct rb_disk *disk, uint32_t index);
uint32_t rb_sim_disk_in_flight(const struct rb_disk *disk);
uint32_t rb_sim_disk_open_count(const struct rb_disk *disk);
