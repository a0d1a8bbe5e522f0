/* checkpoint.h - the format of checkpoint files. docs/internals/ondisk.md describes it in words, with the
 * rule for changes.
 *
 *   file:  header (4096) | the same again (4096) | page | page | ... | table
 *   page:  64 KiB each, the zeroes at its end left out, or packed; a hole follows, but behind the last one
 *   table: page entries (16 each) | segments (40 each, then 2 bytes per block) | blob
 *
 * 1. Two files take turns. Writing a checkpoint overwrites pages of the older one, which is then
 *    invalid. The header comes last, when everything that it refers to is durable, and its first
 *    copy before its second.
 * 2. The header has a checksum of itself and that of the table; the table has those of the pages.
 * 3. Before pages are overwritten, a mark that names them replaces the first header (store_mark.c).
 * 4. A packed page says so itself, and its checksum is that of its content. So either file can give
 *    a page, whichever form the other one has.
 */
#pragma once

#include "ringbus/msgstore.h"
#include "storage/index/index.h"

#define CHECKPOINT_MAGIC 0x4B434252u /* "RBCK" */
/* earlier versions have no flags, and no tails of postings (postings.h) */
#define CHECKPOINT_VERSION 3
/* like 3; only where the log may name places in files, or the blob is above CHECKPOINT_BLOB_SHORT */
#define CHECKPOINT_VERSION_MORE 4
/* like 4; pages may be packed, and a short table may share the block of the last one */
#define CHECKPOINT_VERSION_SPARSE 5
/* like 4, or with a flag like 5; the table has stubs (store_remote.c) */
#define CHECKPOINT_VERSION_REMOTE 6
#define CHECKPOINT_VERSION_PACKS 2 /* like 1, with the first flag */
#define CHECKPOINT_HEADER_BYTES 128u
#define CHECKPOINT_COPY_BYTES 4096u
#define CHECKPOINT_PAGES_AT (2 * CHECKPOINT_COPY_BYTES)
#define CHECKPOINT_PAGE_BLOCKS (RB_PAGE_BYTES / RB_DISK_ALIGN)
#define CHECKPOINT_PAGE_ENTRY_BYTES 16u
#define CHECKPOINT_SEGMENT_BYTES 40u
/** Limits: pages (64 GiB of index), segments, blocks of a segment, bytes of a blob up to version 3. */
#define CHECKPOINT_PAGES_MAX (1u << 20)
#define CHECKPOINT_SEGMENTS_MAX (1u << 22)
#define CHECKPOINT_BLOCKS_MAX (1u << 20)
#define CHECKPOINT_BLOB_SHORT (64u << 20)
/**
 * From this number of pages on, a checkpoint has the other file marked; fewer pages are soon
 * written.
 */
#define CHECKPOINT_MARKED_PAGES 2u
#define CHECKPOINT_MARK_BYTES 4056u

struct checkpoint_header {
    uint64_t seed, generation;
    uint64_t index, before_index; /* index of the log; that of the previous checkpoint */
    uint64_t next_serial, first_seq, last_seq;
    uint64_t table_offset, table_bytes, table_checksum;
    uint32_t page_count, segment_count, blob_bytes;
    bool packs, marks;
    bool sparse; /* CHECKPOINT_VERSION_SPARSE */
    bool remote; /* CHECKPOINT_VERSION_REMOTE */
    bool staged; /* the flag of msgstage.h */
    bool unwiped,
        erased; /* msgwipe.h: a wipe is due or unfinished; the store ever erased a message */
};

/**
 * Names the pages of a file that may be overwritten. Each bit stands for as many pages as are
 * needed for the bits to fit.
 */
struct checkpoint_mark {
    uint64_t seed;
    uint64_t newest; /* checksum of the table in the other file, which is intact meanwhile */
    uint32_t page_count;
    uint8_t bits[CHECKPOINT_MARK_BYTES];
};

struct checkpoint_page {
    uint32_t len; /* without the zeroes at its end; a multiple of 8 */
    /* of 4096 bytes: never written in this file; what the page needs, 0: packing was not tried */
    uint8_t hole_blocks, packed_blocks;
    bool is_full_bulk; /* rb_index_is_full_bulk(); only a table with stubs says so */
    uint64_t checksum;
};

struct checkpoint_segment {
    uint64_t serial, first_seq;
    uint32_t bytes, live_bytes, live_count, block_count;
    uint32_t hole_bytes; /* part of `bytes` that is not on the disk */
    bool packs, exposed, remote;
    struct rb_slice blocks; /* 2 bytes each: its length in units of 4096 */
};

static inline uint64_t rb_checkpoint_page_at(uint32_t page)
{
    return (uint64_t)page * RB_PAGE_BYTES + (uint64_t)CHECKPOINT_PAGES_AT;
}

/** Writes CHECKPOINT_HEADER_BYTES. */
void rb_checkpoint_encode(uint8_t *out, const struct checkpoint_header *header);
/** Reads a header. RB_ERR_CORRUPT; RB_ERR_UNSUPPORTED: written by an unknown version. */
[[nodiscard]] enum rb_err rb_checkpoint_decode(struct rb_slice bytes,
                                               struct checkpoint_header *ret_header);
void rb_checkpoint_mark_page(struct checkpoint_mark *mark, uint32_t page);
bool rb_checkpoint_marked(const struct checkpoint_mark *mark, uint32_t page);
/** Writes CHECKPOINT_COPY_BYTES. */
void rb_checkpoint_encode_mark(uint8_t *out, const struct checkpoint_mark *mark);
/** Reads a mark; false: there is none. */
bool rb_checkpoint_decode_mark(const uint8_t *bytes, struct checkpoint_mark *ret_mark);
uint64_t rb_checkpoint_table_checksum(const struct checkpoint_header *header,
                                      struct rb_slice table);
/** The same for a table that comes in pieces. create() returns NULL without memory; destroy() takes NULL. */
struct checkpoint_sum;
struct checkpoint_sum *rb_checkpoint_sum_create(void);
void rb_checkpoint_sum_destroy(struct checkpoint_sum *sum);
void rb_checkpoint_sum_begin(struct checkpoint_sum *sum);
void rb_checkpoint_sum_add(struct checkpoint_sum *sum, struct rb_slice piece);
uint64_t rb_checkpoint_sum_end(const struct checkpoint_sum *sum,
                               const struct checkpoint_header *header);
/** Bytes of a page without the zeroes at its end. */
uint32_t rb_checkpoint_page_len(const uint8_t *page);
uint64_t rb_checkpoint_page_checksum(uint64_t seed, uint32_t number, struct rb_slice page);
/**
 * Packs a page of `len` bytes in place, unless that saves no block, and returns its new length. Zeroes
 * fill its last block, before and after. `scratch` has RB_PAGE_BYTES.
 */
uint32_t rb_checkpoint_pack(uint8_t *page, uint32_t len, uint8_t *scratch);
/**
 * Gives a page its `len` bytes in place, from the `read_bytes` that its file had in either form; the
 * caller checks their checksum. `page` and `scratch` have RB_PAGE_BYTES. False: it is damaged.
 */
[[nodiscard]] bool rb_checkpoint_unpack(uint8_t *page, size_t read_bytes, uint32_t len,
                                        uint8_t *scratch);

void rb_checkpoint_write_page(struct rb_writer *writer, const struct checkpoint_page *page);
void rb_checkpoint_write_segment(struct rb_writer *writer,
                                 const struct checkpoint_segment *segment);
/** Sets hole_bytes of the first entry of `table`, and moves `table` past that entry. */
void rb_checkpoint_set_holes(struct rb_slice *table, uint32_t hole_bytes);
/** Reads a page entry. RB_ERR_CORRUPT: an impossible number. */
[[nodiscard]] enum rb_err rb_checkpoint_read_page(struct rb_reader *reader,
                                                  struct checkpoint_page *ret_page);
/**
 * Checks that the blocks fill the segment, and that it follows `before` (whose serial is 0 for the
 * first one).
 */
[[nodiscard]] enum rb_err rb_checkpoint_read_segment(struct rb_reader *reader,
                                                     const struct checkpoint_segment *before,
                                                     struct checkpoint_segment *ret_segment);
