/* convert.h - brings the files of a home to the configured key and cipher, or back to plain, while
 * nothing else uses them (docs/encryption.md).
 *
 *   SURVEYS --> SURVEYED --begin--> CONVERTS --> DONE       from each of them: FAILED, STOPPED
 *
 * Nothing is written before rb_convert_begin(), so that a server can check the keys of all its homes
 * first. A conversion may end at any moment; the next one goes on, also towards other keys.
 */
#pragma once

#include "ringbus/disk.h"
#include "storage/crypt/seal.h"

/** The file in a home whose presence says that others are encrypted, or may be. */
#define RB_CONVERT_MARK "encryption"
#define RB_CONVERT_WHY_MAX (RB_DISK_NAME_MAX + 160)

struct rb_convert_options {
    struct rb_disk *plain, *crypt;   /* the home's disk, and rb_crypt_disk_create() over it */
    const struct rb_seal_keys *keys; /* of `crypt`; without RB_SEAL_KEY the files become plain */
    struct rb_env *env;
    uint32_t piece_bytes; /* copied at a time, at least two pages; 0: 1 MiB */
};

enum rb_convert_state {
    RB_CONVERT_SURVEYS,
    RB_CONVERT_SURVEYED,
    RB_CONVERT_CONVERTS,
    RB_CONVERT_DONE,
    RB_CONVERT_FAILED,
    RB_CONVERT_STOPPED,
};

struct rb_convert_status {
    enum rb_convert_state state; /* in the last three nothing is in flight or open */
    uint64_t file_count, bytes;  /* to be converted; known when SURVEYED, as are the next two */
    uint64_t needed_bytes, free_bytes;
    uint64_t done_count, done_bytes;
    char why[RB_CONVERT_WHY_MAX]; /* FAILED */
};

struct rb_convert;

/** Starts the survey. All of `options` outlives the conversion. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_convert_create(const struct rb_convert_options *options,
                                            struct rb_convert **ret_convert);
/** Nothing is in flight. NULL is allowed. */
void rb_convert_destroy(struct rb_convert *convert);
/** Polls `crypt`, and goes on. True if something had completed. */
bool rb_convert_turn(struct rb_convert *convert);
/** When SURVEYED. */
void rb_convert_begin(struct rb_convert *convert);
/** STOPPED follows with the operation in flight; DONE and FAILED stay. */
void rb_convert_stop(struct rb_convert *convert);
const struct rb_convert_status *rb_convert_status(const struct rb_convert *convert);
/** Why a server with `keys` cannot read a file of which that was `found`; NULL: it can. */
const char *rb_convert_refusal(const struct rb_seal_keys *keys, enum rb_seal_found found);
