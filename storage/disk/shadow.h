/* shadow.h - a disk driver that shows a directory and never changes it, not even its times of access. All
 * writes go to a temporary file, and changed names stay in memory. So the code that recovers a store can
 * run on one that must stay as it is.
 *
 * Operations run when they are started; poll() never waits. Directories cannot be renamed.
 */
#pragma once

#include <dirent.h>

#include "ringbus/disk.h"

/** `scratch` is the directory for the temporary file. `why` is the error's text. */
[[nodiscard]] enum rb_err rb_shadow_disk_create(const char *path, const char *scratch,
                                                struct rb_disk **ret_disk, char why[128]);
/** The first failure that is no damage, such as missing rights or a full temporary file; empty: none. */
const char *rb_shadow_disk_failure(const struct rb_disk *disk);

/** As openat() for reading. The time of access stays if the caller owns the file, or is root. */
int rb_shadow_open(int directory_fd, const char *name, int flags);
/** The same for a directory. NULL: errno says why. */
DIR *rb_shadow_open_directory(int directory_fd, const char *name);
