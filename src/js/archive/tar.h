/* tar.h - reads the regular files of a tar in pieces: ustar, pax, GNU's format and that of old
 * Unix. */
#pragma once

#include <stdint.h>

#include "ringbus/slice.h"

/** Longer names are refused. */
#define RB_TAR_NAME_MAX 511
#define RB_TAR_WHY_MAX 400

struct rb_tar {
    char name[RB_TAR_NAME_MAX + 1]; /* of the file, without "./" */
    uint64_t left;                  /* bytes of the file not consumed yet */
    uint64_t skip;                  /* bytes to skip after it, or of an entry that is not a file */
    uint64_t size;                  /* size of the file whose header follows, if `sized` */
    bool named, sized;              /* set if an earlier header gave the file's name, or its size */
    char why[RB_TAR_WHY_MAX];       /* of BAD */
};
enum rb_tar_next { RB_TAR_FILE, RB_TAR_MORE, RB_TAR_END, RB_TAR_BAD };

/** True if `bytes`, at least RB_TAR_BLOCK, begin with a tar header. */
#define RB_TAR_BLOCK 512u
bool rb_tar_begins(struct rb_slice bytes);
/**
 * Reads name and owner from the header of the first file or folder. MORE: too few bytes; BAD: not a
 * tar.
 */
enum rb_tar_next rb_tar_peek(struct rb_slice bytes, struct rb_slice *ret_name,
                             struct rb_slice *ret_owner);
/**
 * Moves to the next file, after the previous one was consumed, and removes its header from `bytes`.
 * MORE: call again with more data after the remaining bytes.
 */
enum rb_tar_next rb_tar_next(struct rb_tar *tar, struct rb_slice *bytes);
/** The part of `bytes` that belongs to the file. */
struct rb_slice rb_tar_data(const struct rb_tar *tar, struct rb_slice bytes);
/** Consumes `len` bytes of the file from the front of `bytes`. */
void rb_tar_take(struct rb_tar *tar, struct rb_slice *bytes, size_t len);
/** Writes the header of a file; returns its length. */
#define RB_TAR_HEADER_MAX (3 * RB_TAR_BLOCK)
size_t rb_tar_write_header(uint8_t out[RB_TAR_HEADER_MAX], const char *name, uint64_t size);
