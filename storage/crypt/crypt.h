/* crypt.h - a disk driver that encrypts and authenticates the files of another disk
 * (docs/decisions/0017-encryption-at-rest.md).
 *
 * - A page that is not authentic reads as zeroes, so the checksums of its format report the damage.
 * - A file that has lost all copies of its header is empty.
 * - A plain file, or one with another key, is not opened: RB_ERR_UNSUPPORTED.
 * - Operations that were started on the inner disk come out of this one's poll(), too.
 * - rb_disk_destroy() leaves the inner disk open, and does not wait: call it when nothing is in
 *   flight there.
 */
#pragma once

#include "ringbus/disk.h"
#include "ringbus/log.h"
#include "storage/crypt/seal.h"

struct rb_crypt_disk_options {
    struct rb_disk *inner;           /* these four outlive the disk */
    const struct rb_seal_keys *keys; /* without RB_SEAL_KEY nothing may be written */
    struct rb_env *env;
    struct rb_log *log; /* for pages that are not authentic; may be NULL */
    const char *label;  /* of the disk in those lines; copied */
    /** Of the largest transfer to the inner disk, at least 32; buffers take four times that. 0: 544. */
    uint32_t piece_pages;
};

/** RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_crypt_disk_create(const struct rb_crypt_disk_options *options,
                                               struct rb_disk **ret_disk);
/** Forgets its operations without a completion, as a simulated inner disk does at a cut. */
void rb_crypt_disk_forget(struct rb_disk *disk);

/** The size on the inner disk of a file of `bytes`. `durable`: it was made with RB_DISK_DURABLE. */
uint64_t rb_crypt_stored_bytes(uint64_t bytes, bool durable);
/** The reverse, for the file that has `header`. */
uint64_t rb_crypt_content_bytes(uint64_t bytes, const struct rb_seal_header *header);
