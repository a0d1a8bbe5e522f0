/* store_grow.c - lengthens and truncates segment files.
 *
 * Direct writes into a file run in parallel, except those that lengthen it: each of these needs the
 * file exclusively until the disk has completed it, and the kernel's threads spin while they wait.
 * So a busy file is lengthened ahead of the writes. The unwritten part is a hole and takes no
 * space; the checkpoint has the end of the segment.
 *
 * 1. Writes after `room_bytes` lengthen the file themselves. None is started while the file is
 *    resized.
 * 2. A file is truncated only when its store is opened or wiped, and only at the end that the checkpoint
 *    has.
 */
#include "storage/store/store_inside.h"

static bool resize(struct store_segment *segment, uint64_t bytes)
{
    if (segment->busy != SEGMENT_IDLE ||
        rb_disk_resize(segment->store->home->disk, &segment->op, segment->file, bytes) != RB_OK) {
        return false;
    }
    segment->busy = SEGMENT_RESIZING;
    segment->op_count++;
    segment->store->op_count++;
    return true;
}

bool rb_store_grow(struct store_segment *segment, uint64_t end)
{
    const struct rb_msgstore *store = segment->store;
    if (end <= segment->room_bytes) {
        return true;
    }
    if (segment->busy == SEGMENT_RESIZING) {
        return false;
    }
    uint64_t bytes =
        2 * (store->appended - store->tidied_at); /* so holes never exceed the stored bytes */
    uint64_t most = store->home->options.segment_bytes;
    bytes = (bytes < most ? bytes : most) / RB_DISK_ALIGN * RB_DISK_ALIGN;
    return bytes < (uint64_t)segment->bytes + STORE_BLOCK_BYTES || !resize(segment, bytes);
}

bool rb_store_cut(struct store_segment *segment)
{
    return segment->room_bytes != UINT64_MAX && resize(segment, segment->bytes);
}

void rb_store_resized(struct store_segment *segment)
{
    segment->busy = SEGMENT_IDLE;
    segment->room_bytes = segment->op.err == RB_OK ? segment->op.size : UINT64_MAX;
}
