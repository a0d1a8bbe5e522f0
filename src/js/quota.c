/* quota.c - finds a quota that the free space does not show, such as a qgroup of btrfs or a user's quota.
 *
 * A server that meets it by a failed write has no reserve left. So the disk allocates what the files may need soon, and frees it at
 * once. If it gets less, files and that rest together are the quota. One home at a time probes:
 * - when files and debts have taken half of what the last probe got;
 * - when the disk has refused a write;
 * - now and then under a quota that is nearly used up, which may have been raised.
 *
 * Until the first probe has ended, logs keep small files: a few large ones could fill a small quota.
 *
 * btrfs keeps an extent until its last byte is overwritten. So a log, which reuses its files, takes up to twice their size, and only
 * the next probe would show that. Ordinary growth leaves the size of the logs free, up to an eighth of the quota.
 */
#include "base/duration.h"
#include "base/number.h"
#include "js/js.h"

#define FIRST_BYTES (UINT64_C(1) << 20) /* smaller stores and logs are not worth a probe */
#define AHEAD_BYTES_MIN (UINT64_C(192) << 20)
#define AHEAD_BYTES_MAX (UINT64_C(1) << 30)
#define FREE_PARTS 3u   /* a probe takes at most one of them: other programs write meanwhile */
#define HIDDEN_PARTS 8u /* of a quota: more would leave a small one no room beside its logs */
#define RAISED_NS (5 * RB_SECOND_NS)

uint64_t rb_js_quota_probe(struct rb_js *js)
{
    struct rb_js_space *const space = &js->space;
    struct rb_js_resources *const all = &js->shared->resources;
    const uint64_t owed_bytes = all->disk.owed_bytes, file_bytes = all->file_bytes;
    uint64_t probed_ns = all->probed_ns;
    const bool due =
        (rb_max(all->store_bytes + owed_bytes, space->file_bytes) >= FIRST_BYTES &&
         file_bytes + owed_bytes > all->probe_at_bytes) ||
        (space->refused && js->now_ns >= probed_ns + RB_SECOND_NS) ||
        (all->quota_bytes != 0 && space->share.tight && js->now_ns >= probed_ns + RAISED_NS);
    if (!due || probed_ns == UINT64_MAX || space->told_bytes < FREE_PARTS * FIRST_BYTES ||
        !js->ready_to_serve ||
        !atomic_compare_exchange_strong(&all->probed_ns, &probed_ns, UINT64_MAX)) {
        return 0;
    }
    return rb_min(owed_bytes + rb_min(rb_max(file_bytes, AHEAD_BYTES_MIN), AHEAD_BYTES_MAX),
                  space->told_bytes / FREE_PARTS);
}

uint64_t rb_js_quota_answer(struct rb_js *js)
{
    struct rb_js_space *const space = &js->space;
    struct rb_js_resources *const all = &js->shared->resources;
    const struct rb_disk_op *const op = &space->op;
    const uint64_t file_bytes = all->file_bytes;
    space->told_bytes = op->err == RB_OK ? rb_min(op->size, INT64_MAX) : space->told_bytes;
    if (space->probe_bytes > 0 && op->err == RB_OK) {
        const uint64_t got_bytes = op->offset, owed_bytes = all->disk.owed_bytes;
        const bool has_quota = got_bytes < rb_min(space->probe_bytes, space->told_bytes / 2);
        all->quota_bytes = has_quota ? file_bytes + got_bytes + 1 : 0;
        all->probe_at_bytes =
            file_bytes + rb_max((owed_bytes + got_bytes) / 2, owed_bytes + FIRST_BYTES);
    }
    if (space->probe_bytes > 0) {
        all->probed_ns = js->now_ns;
        space->refused = false;
    }
    space->share.log_file_bytes_max =
        all->probe_at_bytes == 0 && op->err == RB_OK ? FIRST_BYTES : 0;
    const uint64_t quota_bytes = all->quota_bytes;
    const uint64_t log_bytes = file_bytes - rb_min(file_bytes, all->store_bytes);
    space->hidden_bytes = op->copies_on_write ? rb_min(log_bytes, quota_bytes / HIDDEN_PARTS) : 0;
    return quota_bytes == 0
               ? space->told_bytes
               : rb_min(space->told_bytes, quota_bytes - rb_min(quota_bytes, file_bytes));
}
