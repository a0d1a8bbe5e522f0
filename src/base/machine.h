/* machine.h - how much memory and CPU time this process may use. */
#pragma once

#include <stdint.h>

/**
 * The machine's memory in bytes without its reserved huge pages, or the lowest limit of the process's
 * cgroups (version 1 and 2) when that is less. `root` stands before /proc and /sys: "" but in tests.
 */
uint64_t rb_machine_memory(const char *root);
/**
 * How much more memory is available than a tenth of all, on the machine or in the
 * tightest of the process's cgroups; negative: so much less. The page cache counts as available.
 */
int64_t rb_machine_spare(const char *root);
/**
 * The default number of shards: one for each of `cores`, but no more than the CPU quota of the
 * process's cgroups, rounded up, and no more than get 256 MiB of the budget each. At least one.
 */
uint32_t rb_machine_shards(const char *root, uint32_t cores, uint64_t budget_bytes);
