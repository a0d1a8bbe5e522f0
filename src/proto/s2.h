/* s2.h - S2 streams (framed Snappy with repeats). */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/mem.h"
#include "ringbus/slice.h"

/** A decoded block is at most so long; longer ones are refused. */
#define RB_S2_BLOCK_MAX (4u << 20)
/** Bytes that rb_s2_write_head writes. */
#define RB_S2_HEAD_BYTES 10
/** Most data bytes of one rb_s2_write_block, and the bytes that it adds. */
#define RB_S2_WRITE_MAX (64u << 10)
#define RB_S2_WRITE_EXTRA 8

/** Decodes one block (no framing) into out[out_cap]; its length in *ret_len. RB_ERR_CORRUPT;
 * RB_ERR_LIMIT: longer than out_cap. */
[[nodiscard]] enum rb_err rb_s2_decode(struct rb_slice block, uint8_t *out, size_t out_cap,
                                       size_t *ret_len);
/** The decoded length that a block announces; false: it announces none. */
bool rb_s2_decoded_len(struct rb_slice block, uint64_t *ret_len);

/** Reads a stream that comes in pieces of any size. */
struct rb_s2_reader {
    struct rb_budget *budget;
    /** Counts the buffers when `budget` refuses them. NULL, unless the owner sets it. */
    struct rb_budget *fallback;
    bool fell_back;
    uint8_t *in, *out;
    size_t in_len, in_cap, in_at, out_cap;
    size_t block_max; /* RB_S2_BLOCK_MAX, unless the owner lowers it */
    bool begun, failed;
    const char *why; /* of a failure; static */
};
enum rb_s2_next { RB_S2_BLOCK, RB_S2_MORE, RB_S2_BAD };

void rb_s2_reader_init(struct rb_s2_reader *reader, struct rb_budget *budget);
void rb_s2_reader_deinit(struct rb_s2_reader *reader);
/** Adds a piece (copied). RB_ERR_MEMORY; RB_ERR_FULL when more than two chunks wait unread. */
[[nodiscard]] enum rb_err rb_s2_feed(struct rb_s2_reader *reader, struct rb_slice piece);
/** The next block's bytes, borrowed until the next call; MORE: feed it. */
enum rb_s2_next rb_s2_read(struct rb_s2_reader *reader, struct rb_slice *ret_block);
/**
 * Instead of those two: takes the next block off `*piece`, and copies only a chunk that is not whole
 * there. A block that fits is decoded into `scratch`. If a piece ends with such a whole chunk, as
 * with a PING, the reader frees its own buffers.
 */
enum rb_s2_next rb_s2_take(struct rb_s2_reader *reader, struct rb_slice *piece, uint8_t *scratch,
                           size_t scratch_bytes, struct rb_slice *ret_block);
/** Adds a piece (copied) that rb_s2_take reads later. The caller bounds them. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_s2_keep(struct rb_s2_reader *reader, struct rb_slice piece);
/** The pieces ended where a chunk ends. */
bool rb_s2_at_boundary(const struct rb_s2_reader *reader);
/** Bytes that were fed and not read yet. */
size_t rb_s2_waiting(const struct rb_s2_reader *reader);

void rb_s2_write_head(struct rb_writer *out);
/** `data` is at most RB_S2_WRITE_MAX long and not empty. */
void rb_s2_write_block(struct rb_writer *out, struct rb_slice data);
/** The chunk's head alone: `packed_len` bytes behind it decode to `data`. */
void rb_s2_write_packed(struct rb_writer *out, struct rb_slice data, size_t packed_len);

enum rb_s2_level { RB_S2_UNCOMPRESSED, RB_S2_FAST, RB_S2_BETTER, RB_S2_BEST };

/** Compressor, one per shard: blocks are independent, so all streams share its 512 KiB of tables. */
struct rb_s2_packer;
[[nodiscard]] enum rb_err rb_s2_packer_create(struct rb_budget *budget,
                                              struct rb_s2_packer **ret_packer);
void rb_s2_packer_destroy(struct rb_s2_packer *packer); /* NULL is allowed */
/**
 * Writes the concatenation of `slices`, 1 to RB_S2_WRITE_MAX bytes, as one chunk; stored if it does not shrink. `out` has room for
 * those bytes and RB_S2_WRITE_EXTRA. Returns what was written. A stream begins with rb_s2_write_head, once.
 */
size_t rb_s2_pack(struct rb_s2_packer *packer, enum rb_s2_level level,
                  const struct rb_slice *slices, uint32_t slice_count, uint8_t *out);
