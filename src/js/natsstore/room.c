/* room.c - estimates how much of the disk the streams of a store take in ringbus. */
#include "js/natsstore/natsstore_inside.h"

/* What a message takes in segment, index and checkpoints beyond its size in nats-server's blocks. */
#define MESSAGE_EXTRA_BYTES 40u
#define STREAM_EXTRA_BYTES (128u << 10)
#define PACKED_FACTOR 2u /* LZ4 in whole pages, against S2 */

static bool list_blocks_of(struct rb_natsstore *store, const json_t *stream,
                           struct rb_natsstore_blocks *blocks)
{
    char folder[PATH_MAX];
    const struct rb_natsstore_about about = rb_natsstore_about(stream);
    rb_natsstore_stream_folder(store, about, folder);
    return rb_natsstore_blocks_open(blocks, store, folder, about.account, about.stream) == 0;
}

uint64_t rb_natsstore_bytes_after(struct rb_natsstore *store, const json_t *stream,
                                  const struct rb_natsstore_place *place)
{
    struct rb_natsstore_blocks blocks;
    uint64_t bytes = 0;
    (void)list_blocks_of(store, stream, &blocks);
    for (uint32_t i = blocks.count; i-- > 0 && blocks.numbers[i] >= place->block;) {
        const uint64_t offset = blocks.numbers[i] == place->block ? place->offset : 0;
        const uint64_t size = rb_natsstore_block_size(&blocks, i);
        bytes += size > offset ? size - offset : size;
    }
    rb_natsstore_blocks_close(&blocks);
    return bytes;
}

static uint64_t bytes_left_of(struct rb_natsstore *store, const json_t *stream)
{
    struct rb_natsstore_place place;
    return store->is_copied(store->ctx, stream, &place)
               ? rb_natsstore_bytes_after(store, stream, &place)
               : rb_natsstore_number(stream, "bytes");
}

uint64_t rb_natsstore_bytes_left(struct rb_natsstore *store)
{
    const json_t *stream;
    uint64_t bytes = 0;
    RB_NATSSTORE_EACH (key, stream, json_object_get(store->manifest, "streams")) {
        bytes += bytes_left_of(store, stream);
    }
    return bytes;
}

/* Takes the first block as a sample of all. */
static uint64_t sampled_bytes(struct rb_natsstore *store, const json_t *stream)
{
    struct rb_natsstore_blocks blocks;
    struct rb_archive_record record;
    double bytes = (double)bytes_left_of(store, stream), needed = 0;
    if (list_blocks_of(store, stream, &blocks) && blocks.count > 0 &&
        rb_natsstore_block_load(&blocks, 0) && blocks.file_bytes > 0) {
        while (rb_natsstore_block_next(&blocks, true, &record)) {
            needed += MESSAGE_EXTRA_BYTES;
        }
        bytes *= (blocks.packed ? PACKED_FACTOR : 1) + needed / (double)blocks.file_bytes;
    }
    rb_natsstore_blocks_close(&blocks);
    return (uint64_t)bytes;
}

uint64_t rb_natsstore_room(struct rb_natsstore *store, uint64_t ample_bytes)
{
    const json_t *streams = json_object_get(store->manifest, "streams"), *stream;
    const uint64_t bytes = rb_natsstore_bytes_left(store);
    struct rb_natsstore_place place;
    uint64_t needed = 0;
    RB_NATSSTORE_EACH (key, stream, streams) {
        needed += store->is_copied(store->ctx, stream, &place) ? 0 : STREAM_EXTRA_BYTES;
    }
    if (needed + 16 * bytes <= ample_bytes) {
        return needed + bytes; /* they fit, whatever the messages are like */
    }
    RB_NATSSTORE_EACH (key, stream, streams) {
        needed += sampled_bytes(store, stream);
    }
    return needed;
}
