/* jetstream_homes.c - notices that the directory of a home is missing, and with it its streams.
 *
 * 1. The lock file has the number of homes that the last start left, as text. Earlier releases write none;
 *    there a home is missed if a later one has streams.
 * 2. The start makes a missing home anew, so a file "missing-home-N" keeps the finding until the operator
 *    removes it. The same file stands for a missing file of the home's log, which the log itself notices.
 *    Meanwhile the home's streams with one replica give out no sequences (js/leader/propose.c).
 * 3. A server of a cluster gets its replicas back from the others (js/home/siblings.c). It notes only
 *    a missing file of a log that has streams without other replicas.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ringbus/bounds.h"
#include "server/jetstream/jetstream_inside.h"
#include "storage/disk/shadow.h"

#define PATH_BYTES (DIRECTORY_BYTES + 48)
#define COUNT_BYTES 16

_Static_assert(RB_SHARDS_MAX <= 64, "homes are bits");

/* 1: it has an entry; 0: it is empty; -1: it is missing. */
static int look_into(const char *homes, uint32_t home, const char *name)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof(path), "%s/%u/%s", homes, home, name);
    DIR *const directory = rb_shadow_open_directory(AT_FDCWD, path);
    if (directory == NULL) {
        return errno == ENOENT || errno == ENOTDIR ? -1 : 1;
    }
    const struct dirent *entry;
    while ((entry = readdir(directory)) != NULL && entry->d_name[0] == '.') {
    }
    (void)closedir(directory);
    return entry != NULL;
}

static uint32_t read_count(int lock_fd)
{
    char text[COUNT_BYTES] = "";
    if (lock_fd < 0 || pread(lock_fd, text, sizeof(text) - 1, 0) < 0) {
        return 0;
    }
    const unsigned long count = strtoul(text, NULL, 10);
    return count <= RB_SHARDS_MAX ? (uint32_t)count : 0;
}

static void marker_of(const char *directory, uint32_t home, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/" RB_JS_MISSING_HOME "%u", directory, home);
}

uint64_t rb_jetstream_missing_homes(const char *directory, const char *homes, int lock_fd)
{
    uint32_t count = read_count(lock_fd);
    uint64_t missing = 0;
    for (uint32_t home = RB_SHARDS_MAX; home-- > 0;) {
        char marker[PATH_BYTES];
        marker_of(directory, home, marker);
        const bool has_streams = look_into(homes, home, "streams") > 0;
        const int log = look_into(homes, home, "log");
        count = has_streams && count <= home ? home + 1 : count;
        if (access(marker, F_OK) == 0 || (home < count && log < 0) || (has_streams && log == 0)) {
            missing |= UINT64_C(1) << home;
        }
    }
    return missing;
}

static bool put_marker(const char *directory, const char *marker)
{
    const int fd = open(marker, O_WRONLY | O_CREAT | O_CLOEXEC, 0640);
    const int parent_fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const bool durable = fd >= 0 && parent_fd >= 0 && fsync(parent_fd) == 0;
    if (fd >= 0) {
        (void)close(fd);
    }
    if (parent_fd >= 0) {
        (void)close(parent_fd);
    }
    return durable;
}

void rb_jetstream_miss_home(struct rb_jetstream *jetstream, uint32_t home)
{
    char marker[PATH_BYTES];
    const uint64_t bit = UINT64_C(1) << home;
    if (jetstream->options.simulated ||
        (atomic_fetch_or(&jetstream->shared.missing_homes, bit) & bit) != 0) {
        return;
    }
    marker_of(jetstream->directory, home, marker);
    rb_log_err(
        jetstream->options.log,
        "JetStream: the log of home %u was missing in \"%s\", in whole or in part: its streams "
        "are lost, or may lack their newest messages, so those with one replica refuse publishes. "
        "To accept the loss, remove \"%s\" and restart. If you have a copy of the directory, put "
        "it back first",
        home, jetstream->homes_directory, marker);
    if (!put_marker(jetstream->directory, marker)) {
        rb_log_err(jetstream->options.log, "JetStream: \"%s\" cannot be made: %s", marker,
                   strerror(errno));
    }
}

void rb_jetstream_miss_homes(struct rb_jetstream *jetstream)
{
    if (jetstream->options.simulated) {
        return;
    }
    const uint64_t missing = rb_jetstream_missing_homes(
        jetstream->directory, jetstream->homes_directory, jetstream->lock_fd);
    for (uint32_t home = 0; home < RB_SHARDS_MAX; home++) {
        char marker[PATH_BYTES];
        marker_of(jetstream->directory, home, marker);
        if (jetstream->options.members == NULL ? (missing >> home & 1) != 0
                                               : access(marker, F_OK) == 0) {
            rb_jetstream_miss_home(jetstream, home);
        }
    }
}

void rb_jetstream_count_homes(const struct rb_jetstream *jetstream)
{
    char text[COUNT_BYTES];
    const uint32_t count = jetstream->options.shard_count;
    if (jetstream->lock_fd < 0 || read_count(jetstream->lock_fd) == count) {
        return;
    }
    const int len = snprintf(text, sizeof(text), "%-3u\n", count);
    if (pwrite(jetstream->lock_fd, text, (size_t)len, 0) != len || fsync(jetstream->lock_fd) != 0) {
        rb_log_wrn(jetstream->options.log,
                   "JetStream: the number of homes cannot be written to \"%s/lock\": %s",
                   jetstream->directory, strerror(errno));
    }
}

uint32_t rb_jetstream_home_count(const struct rb_jetstream *jetstream)
{
    return jetstream->home_count;
}

void rb_jetstream_hold_streams(struct rb_jetstream *jetstream, bool holds)
{
    if (jetstream == NULL) {
        return;
    }
    jetstream->homes->report_count += holds ? 1 : UINT32_MAX;
    for (uint32_t ms = 0; holds && ms < 500 && jetstream->homes->pause_count > 0; ms++) {
        (void)usleep(1000);
    }
}
