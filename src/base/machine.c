/* machine.c - see machine.h.
 *
 * /proc/self/cgroup names the cgroup of each hierarchy. Every cgroup above it may have a limit of
 * its own, so all are read. In a container the path may be the host's, of which only the end or
 * nothing is mounted; missing files are skipped.
 */
#include "base/machine.h"
#include "base/number.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* One shard holds all streams of an account, and a receiver that falls behind may take 64 MiB. */
#define SHARD_BYTES_MIN (UINT64_C(256) << 20)
#define FREE_PARTS 10u
#define SPARE_ZERO (UINT64_C(1) << 60)

/* The number in a file, behind `skip` others; UINT64_MAX: no such file, "max" or -1. */
static uint64_t read_limit(const char *directory, const char *name, uint32_t skip)
{
    char path[PATH_MAX + 64], text[64];
    (void)snprintf(path, sizeof(path), "%s/%s", directory, name);
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return UINT64_MAX;
    }
    const char *at = fgets(text, sizeof(text), file);
    (void)fclose(file);
    for (; at != NULL && skip > 0; skip--) {
        at = strchr(at + 1, ' ');
    }
    char *end = NULL;
    uint64_t limit = at == NULL ? 0 : strtoull(at, &end, 10);
    return end == at ? UINT64_MAX : limit;
}

/* The sum of the numbers behind two keys that begin lines; UINT64_MAX: neither is there. */
static uint64_t read_keys(const char *directory, const char *name, const char *key,
                          const char *other)
{
    char path[PATH_MAX + 64], line[128];
    (void)snprintf(path, sizeof(path), "%s/%s", directory, name);
    FILE *file = fopen(path, "re");
    uint64_t sum = UINT64_MAX;
    while (file != NULL && fgets(line, sizeof(line), file) != NULL) {
        char *number = line + strcspn(line, " ");
        if (*number != '\0') {
            *number++ = '\0';
        }
        if (strcmp(line, key) == 0 || (other != NULL && strcmp(line, other) == 0)) {
            sum = (sum == UINT64_MAX ? 0 : sum) + strtoull(number, NULL, 10);
        }
    }
    if (file != NULL) {
        (void)fclose(file);
    }
    return sum;
}

/* Returns the limit of one cgroup; UINT64_MAX: none. */
typedef uint64_t limit_reader(const char *directory, bool unified);

static uint64_t read_memory(const char *directory, bool unified)
{
    return unified ? rb_min(read_limit(directory, "memory.max", 0),
                            read_limit(directory, "memory.high", 0))
                   : read_limit(directory, "memory.limit_in_bytes", 0);
}

/* Returns SPARE_ZERO + what rb_machine_spare() says of this cgroup, so that the lowest one counts. */
static uint64_t read_spare(const char *directory, bool unified)
{
    const uint64_t limit = read_memory(directory, unified);
    if (limit >= SPARE_ZERO) {
        return UINT64_MAX;
    }
    const uint64_t used =
        read_limit(directory, unified ? "memory.current" : "memory.usage_in_bytes", 0);
    const uint64_t files =
        read_keys(directory, "memory.stat", unified ? "active_file" : "total_active_file",
                  unified ? "inactive_file" : "total_inactive_file");
    return used >= SPARE_ZERO
               ? UINT64_MAX
               : SPARE_ZERO + limit - limit / FREE_PARTS - used + (files > used ? 0 : files);
}

static uint64_t read_cores(const char *directory, bool unified)
{
    uint64_t quota = read_limit(directory, unified ? "cpu.max" : "cpu.cfs_quota_us", 0);
    uint64_t period = read_limit(directory, unified ? "cpu.max" : "cpu.cfs_period_us", unified);
    return quota == UINT64_MAX || quota == 0 || period == UINT64_MAX || period == 0
               ? UINT64_MAX
               : (quota - 1) / period + 1;
}

/* The lowest limit from `path` below `mount` up to `mount` itself. */
static uint64_t limit_of(const char *mount, const char *path, limit_reader *read, bool unified)
{
    char directory[PATH_MAX];
    uint64_t limit = UINT64_MAX;
    int len = snprintf(directory, sizeof(directory), "%s%s", mount, path);
    if (len < 0 || (size_t)len >= sizeof(directory)) {
        return limit;
    }
    for (char *end = directory + len; end != NULL; end = strrchr(directory, '/')) {
        *end = '\0';
        if (strlen(directory) < strlen(mount)) {
            break;
        }
        limit = rb_min(limit, read(directory, unified));
    }
    return limit;
}

/* True if `controller` is among names with commas between them. */
static bool is_named(const char *names, const char *controller)
{
    size_t len = strlen(controller);
    for (const char *at = names; (at = strstr(at, controller)) != NULL; at++) {
        if ((at == names || at[-1] == ',') && (at[len] == '\0' || at[len] == ',')) {
            return true;
        }
    }
    return false;
}

static uint64_t limit_of_line(const char *root, char *line, const char *controller,
                              limit_reader *read)
{
    char mount[PATH_MAX];
    char *names = strchr(line, ':'), *path = names == NULL ? NULL : strchr(++names, ':');
    if (path == NULL) {
        return UINT64_MAX;
    }
    *path++ = '\0';
    path[strcspn(path, "\n")] = '\0';
    if (names[0] == '\0') {
        (void)snprintf(mount, sizeof(mount), "%s/sys/fs/cgroup", root);
        return limit_of(mount, path, read, true);
    }
    if (!is_named(names, controller)) {
        return UINT64_MAX;
    }
    /* A hierarchy of several controllers is mounted under all their names, or has a link for each. */
    (void)snprintf(mount, sizeof(mount), "%s/sys/fs/cgroup/%s", root, names);
    uint64_t limit = limit_of(mount, path, read, false);
    (void)snprintf(mount, sizeof(mount), "%s/sys/fs/cgroup/%s", root, controller);
    return rb_min(limit, limit_of(mount, path, read, false));
}

static uint64_t cgroup_limit(const char *root, const char *controller, limit_reader *read)
{
    uint64_t limit = UINT64_MAX;
    char path[PATH_MAX], line[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/proc/self/cgroup", root);
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return limit;
    }
    while (fgets(line, sizeof(line), file) != NULL) {
        limit = rb_min(limit, limit_of_line(root, line, controller, read));
    }
    (void)fclose(file);
    return limit;
}

/* Reserved huge pages of all sizes, which ordinary allocations cannot get. */
static uint64_t read_huge_kib(const char *root)
{
    const uint64_t kib = read_keys(root, "proc/meminfo", "Hugetlb:", NULL);
    return kib == UINT64_MAX ? 0 : kib;
}

uint64_t rb_machine_memory(const char *root)
{
    uint64_t memory = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    memory -= rb_min(memory, read_huge_kib(root) * 1024);
    return rb_min(memory, cgroup_limit(root, "memory", read_memory));
}

int64_t rb_machine_spare(const char *root)
{
    uint64_t spare = cgroup_limit(root, "memory", read_spare);
    const uint64_t all_kib = read_keys(root, "proc/meminfo", "MemTotal:", NULL);
    const uint64_t available_kib = read_keys(root, "proc/meminfo", "MemAvailable:", NULL);
    if (all_kib != UINT64_MAX && available_kib != UINT64_MAX) {
        const uint64_t usable_kib = all_kib - rb_min(all_kib, read_huge_kib(root));
        spare = rb_min(spare, SPARE_ZERO + (available_kib - usable_kib / FREE_PARTS) * 1024);
    }
    return (int64_t)(rb_min(spare, 2 * SPARE_ZERO) - SPARE_ZERO);
}

uint32_t rb_machine_shards(const char *root, uint32_t cores, uint64_t budget_bytes)
{
    uint64_t count = rb_min(cores, cgroup_limit(root, "cpu", read_cores));
    count = rb_min(count, budget_bytes / SHARD_BYTES_MIN);
    return count == 0 ? 1 : (uint32_t)count;
}
