/* jetstream_volume.c - what follows from the file system of the store: default limits, sizes of files, warnings. */
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/statfs.h>

#include "base/number.h"
#include "js/takeover/takeover.h"
#include "server/jetstream/jetstream_inside.h"
#include "server/text/text.h"

#define TMPFS_TYPE 0x01021994u
#define RAMFS_TYPE 0x858458f6u
#define SEGMENT_BYTES_MAX (UINT64_C(32) << 20)
/* For logs, reserve and ballast. */
#define FIXED_BYTES_MAX (UINT64_C(1) << 30)
#define FIXED_BYTES_MIN (UINT64_C(80) << 20)
#define FIXED_PARTS 8u
#define UNSIZED_BYTES                                                                              \
    (UINT64_C(1) << 40) /* nats-server's limit for a disk that it cannot measure */

static void set_default_limit(struct rb_jetstream *jetstream, uint64_t bytes)
{
    const uint64_t fixed_bytes =
        rb_min(rb_min(FIXED_BYTES_MIN + bytes / FIXED_PARTS, FIXED_BYTES_MAX), bytes / 2);
    jetstream->settings.max_storage = (int64_t)(bytes / 4 * 3);
    jetstream->settings.safe_storage =
        (int64_t)((bytes - fixed_bytes) / RB_JETSTREAM_FILE_PERCENT * 100);
}

bool rb_jetstream_lies_in(const char *target, const char *above)
{
    char parent[PATH_MAX], real[PATH_MAX], real_above[PATH_MAX];
    (void)snprintf(parent, sizeof(parent), "%s", target);
    if (above == NULL || realpath(above, real_above) == NULL ||
        (realpath(target, real) == NULL && realpath(dirname(parent), real) == NULL)) {
        return false;
    }
    const size_t len = strlen(real_above);
    return strncmp(real, real_above, len) == 0 && (real[len] == '\0' || real[len] == '/');
}

static void warn_of_place(const struct rb_jetstream *jetstream, uint32_t type)
{
    const struct rb_config_jetstream *const config = &jetstream->options.config->jetstream;
    const char *const directory = jetstream->directory;
    if (config->temporary) {
        return;
    }
    if (type == TMPFS_TYPE || type == RAMFS_TYPE) {
        rb_log_wrn(jetstream->options.log,
                   "The store \"%s\" is on %s: it takes memory, and a reboot loses all streams",
                   directory, type == TMPFS_TYPE ? "tmpfs" : "ramfs");
    } else if (rb_jetstream_lies_in(directory, getenv("TMPDIR")) ||
               rb_jetstream_lies_in(directory, "/tmp") ||
               rb_jetstream_lies_in(directory, "/var/tmp")) {
        rb_log_wrn(jetstream->options.log,
                   "The store \"%s\" is in a temporary directory: a cleaner or a reboot may remove "
                   "its streams",
                   directory);
    }
}

/* Half of the limit, since a file may exceed its size by a message, and by the seals of encryption. */
static uint64_t find_file_limit(struct rb_log *log)
{
    struct rlimit limit;
    char text[RB_BYTES_TEXT_MAX];
    if (getrlimit(RLIMIT_FSIZE, &limit) != 0 || limit.rlim_cur >= INT64_MAX) {
        return 0;
    }
    rb_log_wrn(log,
               "The size of a file is limited to %s (ulimit -f, LimitFSIZE): a message or a "
               "stream's index that needs more counts as a full disk",
               rb_text_bytes((int64_t)limit.rlim_cur, text));
    return rb_disk_pad(limit.rlim_cur / 2 + 1);
}

void rb_jetstream_measure_volume(struct rb_jetstream *jetstream)
{
    struct rb_js_settings *const settings = &jetstream->settings;
    struct statfs found;
    if (jetstream->options.simulated || statfs(jetstream->directory, &found) != 0) {
        return;
    }
    warn_of_place(jetstream, (uint32_t)found.f_type);
    const uint64_t block_bytes = (uint64_t)found.f_frsize;
    jetstream->disk_bytes =
        ((uint64_t)found.f_blocks - found.f_bfree + found.f_bavail) * block_bytes;
    jetstream->free_bytes =
        found.f_blocks == 0 ? UNSIZED_BYTES / 3 * 4 : found.f_bavail * block_bytes;
    jetstream->counts_disk = true;
    set_default_limit(jetstream, jetstream->free_bytes);
    settings->file_bytes_max = find_file_limit(jetstream->options.log);
    settings->segment_bytes = (uint32_t)rb_min(settings->file_bytes_max, SEGMENT_BYTES_MAX);
}

/* Else the limit would shrink with each start. The files of nats-server are there for a while only. */
void rb_jetstream_count_stored(struct rb_jetstream *jetstream)
{
    const struct rb_js_shared *const shared = &jetstream->shared;
    const uint64_t own_bytes =
        shared->storage > 0 ? rb_max((uint64_t)shared->storage, shared->resources.file_bytes) : 0;
    pthread_mutex_lock(&jetstream->lock);
    if (jetstream->counts_disk) {
        set_default_limit(jetstream, jetstream->free_bytes + own_bytes +
                                         rb_js_takeover_bytes(jetstream->takeover));
    }
    pthread_mutex_unlock(&jetstream->lock);
}
