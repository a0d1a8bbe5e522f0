/* logfile.h - the log in a file: append, reopen, rotation by size (docs/operations.md). One thread
 * at a time: logout.c. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/log.h"
#include "ringbus/slice.h"

struct rb_logfile;

struct rb_logfile_options {
    const char *path; /* copied */
    int64_t size_limit,
        max_num; /* bytes, 0: never rotate; files kept, the live one included, 0: all */
    /** Beginning of lines about the rotation itself; lent as long as the file is open. */
    const struct rb_log *format;
};

/**
 * Opens for append, creates with 0640. A file beyond the limit is rotated at once.
 * Errors: RB_ERR_IO with "open PATH: reason" in `error`; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_logfile_open(const struct rb_logfile_options *options,
                                          struct rb_logfile **ret_file, char *error,
                                          size_t error_cap);
/** NULL is allowed. */
void rb_logfile_close(struct rb_logfile *file);
/**
 * Writes one line, its newline included, in one write; then rotates if the file has passed its
 * limit. False: the line was lost.
 */
bool rb_logfile_write(struct rb_logfile *file, struct rb_slice header, struct rb_slice message);
/**
 * Opens the file by its name again, after the old one was moved away. On failure the old one stays
 * in use.
 */
[[nodiscard]] enum rb_err rb_logfile_reopen(struct rb_logfile *file, char *error, size_t error_cap);

struct iovec;
/** Writes all of `parts`, which it changes, and adds the bytes to *written. False: a write failed. */
bool rb_write_parts(int fd, struct iovec *parts, int count, int64_t *written);
