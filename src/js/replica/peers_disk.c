/* peers_disk.c - the health of the home's disk, as of its last heartbeat.
 *
 *   space:   FREE <--> FULL --for a second, or the owner has only its reserve left--> EXHAUSTED --> FREE
 *   writes:  WORKS <--> STUCK: one has not ended for a second;  FAILING: the log repeats a failed one
 *
 * Frames tell the peers when space is not FREE. The home gives its leads away when space is EXHAUSTED, and
 * when writes are STUCK or FAILING. A pause of the process does not count against the disk. */
#include "base/number.h"
#include "js/replica/replica_inside.h"

#define SPENT_FILES_MAX 5u /* of a log that followers hold on a full disk */
#define DISK_PATIENCE_NS UINT64_C(1000000000)

static bool is_healthy(const struct rb_js_disk *disk)
{
    return disk->space != RB_JS_DISK_EXHAUSTED && disk->writes == RB_JS_DISK_WORKS;
}

static void log_change(const struct rb_js_peers *p, const struct rb_js_disk *before,
                       const struct rb_wal_stats *stats)
{
    const struct rb_js_disk *disk = &p->disk;
    bool failed = before->writes == RB_JS_DISK_FAILING;
    if (disk->writes == RB_JS_DISK_FAILING && !failed) {
        rb_log_err(
            p->options.text_log,
            "JetStream cluster: the log cannot be written (%s): other servers get the leads, "
            "and the write is repeated until it succeeds",
            rb_err_text(stats->failure));
    } else if (is_healthy(disk) != is_healthy(before) && !stats->stopped &&
               (p->groups.count > 0 || failed)) {
        rb_log_wrn(
            p->options.text_log, "JetStream cluster: %s",
            is_healthy(disk) ? before->writes == RB_JS_DISK_WORKS ? "this server has room again"
                                                                  : "the disk takes writes again"
            : disk->writes == RB_JS_DISK_STUCK
                ? "the disk has not ended a write for a second: other servers get the leads"
                : "disk space or memory is used up: other servers that have room get the leads");
    }
}

static uint64_t durable_position(const struct rb_js_peers *p, const struct rb_wal_stats *stats)
{
    return rb_max(p->known.base + stats->durable, p->durable);
}

bool rb_js_disk_beat(struct rb_js_peers *p, uint64_t due_ns)
{
    struct rb_js_disk *disk = &p->disk, before = *disk;
    struct rb_wal_stats stats;
    rb_wal_stats(p->options.log, &stats);
    p->durable = durable_position(p, &stats);
    disk->free_ns = stats.full ? disk->free_ns : p->now_ns;
    bool exhausted = disk->spent || disk->free_ns + DISK_PATIENCE_NS < p->now_ns;
    if (due_ns + DISK_PATIENCE_NS / 2 < p->now_ns && disk->writes == RB_JS_DISK_WORKS) {
        disk->resumed_ns = p->now_ns;
    }
    bool stuck = stats.oldest_write_ns != 0 &&
                 rb_max(stats.oldest_write_ns, disk->resumed_ns) + DISK_PATIENCE_NS < p->now_ns;
    disk->space = exhausted ? RB_JS_DISK_EXHAUSTED : stats.full ? RB_JS_DISK_FULL : RB_JS_DISK_FREE;
    disk->writes = stats.failure != RB_OK ? RB_JS_DISK_FAILING
                   : stuck                ? RB_JS_DISK_STUCK
                                          : RB_JS_DISK_WORKS;
    if (p->options.text_log != NULL) {
        log_change(p, &before, &stats);
    }
    return is_healthy(disk);
}

bool rb_js_disk_has_news(const struct rb_js_peers *p)
{
    struct rb_wal_stats stats;
    rb_wal_stats(p->options.log, &stats);
    return durable_position(p, &stats) > p->durable || stats.oldest_write_ns != 0 || stats.full ||
           stats.failure != RB_OK;
}

void rb_js_disk_read_position(struct rb_js_peers *p)
{
    struct rb_wal_stats stats;
    rb_wal_stats(p->options.log, &stats);
    p->durable = durable_position(p, &stats);
}

bool rb_js_disk_is_tight(const struct rb_js_peers *p)
{
    struct rb_wal_stats stats;
    rb_wal_stats(p->options.log, &stats);
    return (p->disk.spent && stats.file_count > SPENT_FILES_MAX) ||
           2 * stats.file_count > stats.files_max;
}

void rb_js_peers_spent(struct rb_js_peers *p, bool spent)
{
    if (spent && !p->disk.spent) {
        p->beat_ns = 0; /* publishers are refused until the lead moves */
    }
    p->disk.spent = spent;
}
