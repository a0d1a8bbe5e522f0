/* packed.h - runs: compressed pages in the blocks of a segment (docs/internals/ondisk.md).
 *
 *   in memory:     | page | page | page | page | page |
 *   in the file:   | run: header, LZ4 | hole     ...  |
 *
 * 1. A run begins at the offset of the pages that it replaces, and is shorter. So offsets stay
 *    valid, and the saved space is a hole in the file.
 * 2. Its checksum covers its bytes and its place, like that of a record. A run with a wrong
 *    checksum is read as uncompressed pages, whose records then fail their checks.
 */
#pragma once

#include "storage/store/segment.h"

#define STORE_RUN_MAGIC 0x4E524252u /* "RBRN" */
#define STORE_RUN_HEADER_BYTES 24u

/** Value of the first 8 bytes of a run with `packed_bytes` after its header. */
uint64_t rb_store_run_checksum(const uint8_t *run, uint32_t packed_bytes, uint64_t seed,
                               uint64_t serial, uint64_t offset);
/**
 * Compresses `pages`, which will be at `offset` in the file, into out[pages.len]. Returns the bytes
 * written, whole pages; 0: nothing would be saved. Thread: any.
 */
uint32_t rb_store_pack(struct rb_slice pages, uint64_t seed, uint64_t serial, uint64_t offset,
                       uint8_t *out);
/**
 * Length of `bytes`, read from `offset` on, after their runs are unpacked; longer than the input if
 * that ends in the hole of the last run. *ret_holes: the part that is holes.
 */
uint64_t rb_store_unpacked_bytes(struct rb_slice bytes, uint64_t seed, uint64_t serial,
                                 uint64_t offset, uint64_t *ret_holes);
/** Unpacks `bytes` into out[len]; fills the rest with zeroes. */
void rb_store_unpack(struct rb_slice bytes, uint64_t seed, uint64_t serial, uint64_t offset,
                     uint8_t *out, uint64_t len);
