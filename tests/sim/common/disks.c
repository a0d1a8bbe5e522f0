/* disks.c - see disks.h. */
#include "disks.h"

#include <inttypes.h>

#include "ringbus/check.h"

void sim_disk_fault(struct seed *seed, struct rb_disk *disk, struct rb_sim_disk_options *options,
                    enum sim_fault fault, uint64_t amount)
{
    sim_fault_note(seed, fault, "the disk");
    switch (fault) {
    case FAULT_SLOW_DISK:
        options->delay_max_ns =
            amount + (amount < options->delay_min_ns ? options->delay_min_ns : 0);
        break;
    case FAULT_FULL_DISK:
        options->capacity_bytes = amount;
        break;
    case FAULT_FAILING_WRITES:
        options->write_fail_permille = (uint32_t)amount;
        break;
    case FAULT_STUCK_WRITES:
        options->stuck_permille = (uint32_t)amount;
        break;
    default:
        rb_assert(fault == FAULT_NONE || fault == FAULT_HUNG_DISK);
        rb_sim_disk_hold(disk, fault == FAULT_HUNG_DISK);
    }
    rb_sim_disk_set(disk, options);
}

void sim_disk_flip(struct seed *seed, struct rb_disk *disk, const char *name, uint64_t offset,
                   uint32_t bit)
{
    if (rb_sim_disk_flip(disk, name, offset, (uint8_t)(1u << bit))) {
        sim_fault_note(seed, FAULT_FLIP, "%s at %" PRIu64, name, offset);
    }
}

uint32_t sim_disk_name_count(struct rb_disk *disk)
{
    uint32_t count = 0;
    while (rb_sim_disk_name(disk, count) != NULL) {
        count++;
    }
    return count;
}

const char *sim_disk_draw_file(struct seed *seed, struct rb_disk *disk, uint64_t *ret_size)
{
    const uint32_t count = sim_disk_name_count(disk);
    const char *name = count == 0 ? NULL : rb_sim_disk_name(disk, seed_below(seed, count));
    return name != NULL && rb_sim_disk_bytes(disk, name, ret_size) != NULL && *ret_size > 0 ? name
                                                                                            : NULL;
}
