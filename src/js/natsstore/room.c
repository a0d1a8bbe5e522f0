/* room.c - estimates how much of the disk the streams of a store take in ringbus. */
#include "js/natsstore/natsstore_inside.h"

/* What a message takes in segment, index and checkpoints beyond its size in nats-server's blocks. */
#define MESSAGE_EXTRA_BYTES 40u
#define STREAM_EXTRA_BYTES (128u << 10)
#define PACKED_FACTOR 2u /* LZ4 in whole pages, against S2 */

/* Takes the first block as a sample of all. */
static uint64_t sampled_bytes(struct rb_natsstore *store, const json_t *stream)
{
    char folder[PATH_MAX];
    struct rb_natsstore_blocks blocks;
    struct rb_archive_record record;
    const struct rb_natsstore_about about = rb_natsstore_about(stream);
    double bytes = (double)rb_natsstore_number(stream, "bytes"), needed = 0;
    rb_natsstore_stream_folder(store, about, folder);
    if (rb_natsstore_blocks_open(&blocks, store, folder, about.account, about.stream) == 0 &&
        blocks.count > 0 && rb_natsstore_block_load(&blocks, 0) && blocks.file_bytes > 0) {
        while (rb_natsstore_block_next(&blocks, true, &record)) {
            needed += MESSAGE_EXTRA_BYTES;
        }
        const bool packed = blocks.bytes.ptr == blocks.plain.bytes;
        bytes *= (packed ? PACKED_FACTOR : 1) + needed / (double)blocks.file_bytes;
    }
    rb_natsstore_blocks_close(&blocks);
    return (uint64_t)bytes;
}

uint64_t rb_natsstore_room(struct rb_natsstore *store, uint64_t ample_bytes)
{
    const json_t *streams = json_object_get(store->manifest, "streams"), *stream;
    uint64_t bytes = 0, fixed = STREAM_EXTRA_BYTES * json_object_size(streams);
    RB_NATSSTORE_EACH (key, stream, streams) {
        bytes += rb_natsstore_number(stream, "bytes");
    }
    if (fixed + 16 * bytes <= ample_bytes) {
        return fixed + bytes; /* they fit, whatever the messages are like */
    }
    RB_NATSSTORE_EACH (key, stream, streams) {
        fixed += sampled_bytes(store, stream);
    }
    return fixed;
}
