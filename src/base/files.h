/* files.h - writes files and makes folders so that they survive a power loss. Errors are in errno. */
#pragma once

#include <sys/types.h>

#include "ringbus/slice.h"

/**
 * As `mkdir -p`. The name of each new folder is made durable in its parent. False: errno says why,
 * and the first `*ret_len` bytes of `path` name the folder that could not be made.
 */
bool rb_folders_make(const char *path, mode_t mode, size_t *ret_len);

/** Writes all the bytes, however many calls it takes. */
bool rb_file_write(int fd, struct rb_slice bytes);
/**
 * Writes and syncs the file `temporary`, and renames it to `name`, so that a reader finds the old
 * or the new content. Both are relative to `folder_fd`, which the caller syncs if the rename must last.
 */
bool rb_file_replace(int folder_fd, const char *temporary, const char *name, mode_t mode,
                     struct rb_slice bytes);
