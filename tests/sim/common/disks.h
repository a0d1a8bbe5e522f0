/* disks.h - simulated disks, and their faults. */
#pragma once

#include "seed.h"
#include "sim/drivers/disk.h"

/**
 * Adds a fault to the disk's `options`, and applies them. `amount` is the longest delay in ns, the
 * capacity in bytes, or the chance per mille. FAULT_NONE applies them as they are, and ends a hang.
 */
void sim_disk_fault(struct seed *seed, struct rb_disk *disk, struct rb_sim_disk_options *options,
                    enum sim_fault fault, uint64_t amount);
void sim_disk_flip(struct seed *seed, struct rb_disk *disk, const char *name, uint64_t offset,
                   uint32_t bit);
/** Number of its files and directories. */
uint32_t sim_disk_name_count(struct rb_disk *disk);
/** Draws one of the names. NULL: it is no file, or an empty one. */
const char *sim_disk_draw_file(struct seed *seed, struct rb_disk *disk, uint64_t *ret_size);
