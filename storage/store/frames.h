/* frames.h - memory for what is read from the disk: runs of 4 KiB pages in mapped regions.
 *
 * The C library would keep freed memory from other shards and from the machine, or map each block by
 * itself: then a large cache would exceed the kernel's number of maps.
 */
#pragma once

#include "base/list.h"
#include "ringbus/mem.h"

#define RB_FRAMES_BYTES_MAX (4u << 20)

struct rb_frames_region;

struct rb_frames {
    struct rb_budget *budget; /* counts used_bytes and spare_bytes */
    struct rb_list open;      /* regions with free pages, the last one that got some back first */
    struct rb_list spare;     /* regions with spare pages, the oldest first */
    uint64_t used_bytes;
    uint64_t spare_bytes; /* free pages that have memory */
};

struct rb_store_frame {
    uint8_t *bytes;
    struct rb_frames_region *region;
};

void rb_frames_init(struct rb_frames *frames, struct rb_budget *budget);
/** Takes whole pages, at most RB_FRAMES_BYTES_MAX; not zeroed. False: refused. */
[[nodiscard]] bool rb_frames_take(struct rb_frames *frames, uint32_t bytes,
                                  struct rb_store_frame *ret_frame);
/** The pages become spare. */
void rb_frames_give(struct rb_frames *frames, struct rb_store_frame frame, uint32_t bytes);
/** Returns the spare pages of the oldest region with some to the system. After the last, nothing is left. */
void rb_frames_trim(struct rb_frames *frames);
