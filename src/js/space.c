/* space.c - the reserves of the disk and of memory.
 *
 * An acknowledged message is in the log and in memory, and has yet to be written to its stream's
 * file. A checkpoint has to be written, too, before the log can drop entries and files of removed
 * messages can be deleted. A full disk allows neither, and even a purge would free nothing. So
 * growth is refused earlier:
 *
 *   free >= reserve + bytes that all homes have yet to write, to segments and checkpoints, also
 *             those of commands that they have not applied yet
 *           + twice the bytes admitted here since the disk was asked (log and store)
 *           + what the ballast lacks (ballast.c)
 *           + what half of the reserve lacks of two segments, since compaction needs room for one
 *
 * A home tells the others what it has yet to write whenever it asks the disk. Logs and compaction
 * claim their space from the same figures (ringbus/space.h).
 *
 * Other programs may still fill the disk. Then the log and the stores get errors, and continue when
 * there is space. A quota counts as the size of the disk (quota.c), and a disk without
 * inodes as full.
 *
 * Memory: a durable command must be applied, and a stream that cannot apply one goes offline. So a
 * part of the shard's floor and of the pool (budget.h) is reserved for applying. A checkpoint and a
 * start need a copy of each stream's state, so growth leaves room for that. It leaves as much again
 * as its own stream's state takes, so the largest is refused first.
 *
 *   | growth | copies of the states | connections, requests, deliveries | limit | applying |
 */
#include "js/space.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/duration.h"
#include "base/number.h"
#include "js/js.h"
#include "ringbus/budget.h"

#define RESERVE_MAX (UINT64_C(32) << 20)
#define RESERVE_PARTS 8u /* on small disks: part of the space that JetStream uses and could use */
/* part of the space left to growth, which all homes together may take before they ask again */
#define OLD_PARTS 4u
#define COMMAND_BYTES UINT64_C(80)            /* that log or store adds to a message */
#define LOGGED_BYTES_MAX (UINT64_C(16) << 20) /* bounds the time of a restart */
#define LOGGED_BYTES_MIN (UINT64_C(1) << 20)
#define RESERVE_FILES 32 /* inodes, and so many more for the log of each home */
#define HOME_RESERVE_FILES 8
#define SEGMENT_PARTS 128u /* of the disk: removed messages stay until their segment goes */
#define SEGMENT_BYTES_MIN (UINT64_C(1) << 20)
#define SEGMENT_BYTES_MAX (UINT64_C(32) << 20)
#define LOGGED_PARTS 8u /* of the space left: a log and a store each keep two such spans */

/* parts of the pool that streams leave free, so that those in files outlast those in memory */
#define MEMORY_STREAM_PARTS 8u
#define FILE_STREAM_PARTS 16u
#define INDEX_PARTS 2u
#define OPENING_BYTES (UINT64_C(1) << 20) /* that a stream takes while a start opens it */
#define MOMENT_PARTS 16u

/* ---- what the homes share ---- */

/* Sets this home's `part` of a `sum`. */
static void set_part(_Atomic uint64_t *sum, uint64_t *part, uint64_t bytes)
{
    *sum += bytes - *part;
    *part = bytes;
}

static void set_bit(const struct rb_js *js, _Atomic uint64_t *homes, bool value)
{
    const uint64_t bit = UINT64_C(1) << js->options.home;
    if (((*homes & bit) != 0) != value) {
        *homes ^= bit;
        rb_js_homes_wake(js->homes, 0); /* it tells the other servers */
    }
}

static void owe(struct rb_space_share *share, uint64_t bytes)
{
    set_part(&share->space->owed_bytes, &share->owed_bytes, bytes);
}

static void end_claims(struct rb_space_share *share, uint64_t bytes)
{
    set_part(&share->space->claimed_bytes, &share->claimed_bytes, share->claimed_bytes - bytes);
}

/* ---- memory ---- */

/* Clients are held back before memory ends. */
static void set_moment(struct rb_js *js)
{
    js->space.pace.moment_max = rb_budget_scale(js->budget) / MOMENT_PARTS;
}

void rb_js_reserve_open(struct rb_js *js, bool open)
{
    rb_budget_open(js->budget, open);
    if (open && js->budget != NULL && js->budget->pool != NULL) {
        set_moment(js);
    }
}

bool rb_js_has_memory(const struct rb_js *js, enum rb_js_urgency urgency, bool in_memory,
                      uint64_t own_bytes)
{
    const uint64_t state_bytes =
        atomic_load_explicit(&js->shared->resources.state_bytes, memory_order_relaxed);
    return rb_budget_has_room_beside(
        js->budget, (in_memory ? MEMORY_STREAM_PARTS : FILE_STREAM_PARTS) << urgency, 2 * own_bytes,
        state_bytes + own_bytes);
}

/* It may come to any shard, so this one's floor does not count. */
bool rb_js_has_memory_for_stream(const struct rb_js *js, enum rb_js_urgency urgency,
                                 uint64_t config_bytes)
{
    const bool shares = js->budget != NULL && js->budget->pool != NULL;
    return rb_budget_has_room_beside(
        js->budget, FILE_STREAM_PARTS << urgency, shares ? INT64_MAX : 0,
        js->shared->resources.state_bytes + OPENING_BYTES + config_bytes);
}

/* True after a second, so that a burst moves no leads. */
static bool lacks_memory(struct rb_js *js)
{
    struct rb_js_space *const space = &js->space;
    if (space->declined_bytes > 0 &&
        rb_js_has_memory(js, RB_JS_URGENT, false, space->declined_bytes)) {
        space->declined_bytes = 0;
    }
    if (space->declined_bytes == 0 && rb_js_has_memory(js, RB_JS_ORDINARY, false, 0)) {
        space->short_ns = 0;
        return false;
    }
    space->short_ns = space->short_ns == 0 ? js->now_ns : space->short_ns;
    return js->now_ns >= space->short_ns + RB_SECOND_NS;
}

static bool is_index_pressed(const struct rb_js *js)
{
    struct rb_msgstore_home_stats stores;
    if (rb_budget_has_room(js->budget, INDEX_PARTS)) {
        return false;
    }
    rb_msgstore_home_stats(js->store_home, &stores);
    return stores.index_limit_bytes != 0 && stores.index_bytes > stores.index_limit_bytes;
}

/* ---- the disk ---- */

bool rb_js_space_lacks_files(const struct rb_js *js, enum rb_js_urgency urgency)
{
    return js->space.reserve_bytes != 0 &&
           atomic_load_explicit(&js->shared->resources.spare_files, memory_order_relaxed) <
               (int64_t)(js->space.reserve_files >> urgency);
}

void rb_js_space_owe_files(struct rb_js *js, uint32_t before, uint32_t count)
{
    struct rb_js_resources *const all = &js->shared->resources;
    all->owed_files += (uint64_t)count - before;
    all->spare_files -= count > before ? count - before : 0;
}

static uint64_t unwritten_bytes(const struct rb_js *js)
{
    return js->space.pace.unapplied_bytes + rb_msgstore_home_behind(js->store_home) +
           js->space.unsaved_bytes;
}

uint64_t rb_js_space_left(const struct rb_js *js, enum rb_js_urgency urgency)
{
    const struct rb_js_space *const space = &js->space;
    if (rb_msgstore_home_full(js->store_home) || rb_js_space_lacks_files(js, urgency)) {
        return 0;
    }
    const uint64_t ballast_bytes =
        atomic_load_explicit(&js->shared->resources.ballast_missing_bytes, memory_order_relaxed);
    const uint64_t needed_bytes =
        (space->reserve_bytes >> urgency) + space->others_bytes + unwritten_bytes(js) +
        2 * space->used_bytes + (urgency == RB_JS_CRITICAL ? 0 : space->compaction_bytes) +
        (urgency == RB_JS_ORDINARY ? ballast_bytes + space->hidden_bytes : 0);
    return space->reserve_bytes == 0 ? INT64_MAX
                                     : space->free_bytes - rb_min(space->free_bytes, needed_bytes);
}

bool rb_js_space_runs_out(const struct rb_js *js)
{
    return rb_js_space_left(js, RB_JS_ORDINARY) < rb_js_space_margin(&js->space) / 2;
}

static void ask_if_out_of_date(struct rb_js *js)
{
    const struct rb_js_space *const space = &js->space;
    if (space->reserve_bytes > 0 && !space->op.in_flight && space->used_bytes > space->old_bytes) {
        rb_js_space_ask(js);
    }
}

void rb_js_space_use(struct rb_js *js, uint32_t count, uint64_t bytes)
{
    js->space.used_bytes += count * COMMAND_BYTES + bytes;
    ask_if_out_of_date(js);
}

void rb_js_space_refused(struct rb_js *js)
{
    js->space.refused = true;
    rb_js_space_ask(js);
}

/* Tells the other homes what this one's files take, and whether its log works. */
static void count_files(struct rb_js *js, struct rb_msgstore_home_stats *ret_stores,
                        struct rb_wal_stats *ret_log)
{
    struct rb_js_space *const space = &js->space;
    struct rb_js_resources *const all = &js->shared->resources;
    rb_msgstore_home_stats(js->store_home, ret_stores);
    rb_wal_stats(js->log, ret_log);
    set_part(&all->store_bytes, &space->store_bytes, ret_stores->disk_bytes);
    set_part(&all->file_bytes, &space->file_bytes, ret_stores->disk_bytes + ret_log->file_bytes);
    set_bit(js, &all->failed_homes, ret_log->stopped || ret_log->failure != RB_OK);
}

void rb_js_space_ask(struct rb_js *js)
{
    struct rb_js_space *const space = &js->space;
    struct rb_msgstore_home_stats stores;
    struct rb_wal_stats log;
    if (js->closing) {
        return;
    }
    count_files(js, &stores, &log);
    if (space->op.in_flight) {
        return;
    }
    space->op.owner = js;
    space->asking_bytes = space->used_bytes;
    space->asking_claimed_bytes =
        space->share.claimed_bytes - rb_min(space->share.claimed_bytes, log.making_bytes);
    /* less counts only with the new answer */
    owe(&space->share, rb_max(unwritten_bytes(js), space->share.owed_bytes));
    space->log_serial = log.serial;
    (void)snprintf(space->log_file, sizeof(space->log_file), "log/%016" PRIx64 ".wal", log.serial);
    space->probe_bytes = rb_js_quota_probe(js);
    space->asks_early = !js->ready_to_serve;
    const enum rb_err err = rb_disk_check_space(
        js->disk, &space->op, space->probe_bytes, log.serial == 0 ? NULL : space->log_file,
        log.serial == 0 || stores.disk_bytes == 0 ? NULL : "streams");
    if (err != RB_OK) { /* the next time */
        space->op.err = err;
        (void)rb_js_quota_answer(js);
    }
}

/* One purge can change every page of an index, and the scratch file takes what memory cannot hold.
 * The homes share that memory in proportion to their pages. */
static uint64_t spill_debt(struct rb_js *js, const struct rb_msgstore_home_stats *stores)
{
    _Atomic uint64_t *const sum = &js->shared->resources.away_bytes;
    set_part(sum, &js->space.away_bytes, stores->index_away_bytes);
    const uint64_t all_bytes = *sum;
    if (all_bytes <= stores->index_room_bytes) {
        return 0;
    }
    const double own_part = (double)stores->index_away_bytes / (double)all_bytes;
    return (uint64_t)(own_part * (double)(all_bytes - stores->index_room_bytes));
}

static void on_answer(struct rb_js *js, const struct rb_msgstore_home_stats *stores,
                      uint64_t free_bytes)
{
    struct rb_js_space *const space = &js->space;
    struct rb_js_resources *const all = &js->shared->resources;
    const uint32_t home_count = js->homes->options.home_count;
    all->disk.free_bytes = space->free_bytes = free_bytes;
    all->spare_files = (int64_t)space->op.len - (int64_t)all->owed_files;
    space->reserve_files = RESERVE_FILES + HOME_RESERVE_FILES * home_count;
    space->used_bytes -= space->asking_bytes;
    space->reserve_bytes =
        rb_min((space->free_bytes + all->file_bytes) / RESERVE_PARTS + 1, RESERVE_MAX);
    const uint64_t segment_bytes =
        rb_min((free_bytes + all->file_bytes) / SEGMENT_PARTS, SEGMENT_BYTES_MAX);
    space->compaction_bytes =
        2 * segment_bytes - rb_min(2 * segment_bytes, space->reserve_bytes / 2);
    owe(&space->share, unwritten_bytes(js) + stores->moving_bytes + stores->index_growth_bytes +
                           spill_debt(js, stores));
    space->others_bytes = all->disk.owed_bytes - unwritten_bytes(js);

    const uint64_t left_bytes = rb_js_space_left(js, RB_JS_ORDINARY);
    rb_msgstore_home_limit_segments(js->store_home, rb_max(segment_bytes, SEGMENT_BYTES_MIN));
    space->share.tight = left_bytes < 2 * space->reserve_bytes;
    space->log_bytes_max =
        rb_min(rb_max(left_bytes / LOGGED_PARTS / home_count, LOGGED_BYTES_MIN), LOGGED_BYTES_MAX);
    /* The probe of a quota must stay ahead of the files. */
    const uint64_t span_bytes =
        rb_max(rb_min(left_bytes, 2 * all->file_bytes), space->reserve_bytes);
    space->old_bytes = span_bytes / 2 / OLD_PARTS / home_count;
}

void rb_js_space_complete(struct rb_js *js)
{
    struct rb_js_space *const space = &js->space;
    struct rb_msgstore_home_stats stores;
    struct rb_wal_stats log;
    count_files(js, &stores, &log);
    const uint64_t free_bytes = rb_js_quota_answer(js);
    if (space->op.err == RB_OK) {
        space->share.known = true;
        on_answer(js, &stores, free_bytes);
    } else if (space->op.err != RB_ERR_MISSING) {
        space->share.known = false;
        space->reserve_bytes = space->used_bytes = 0; /* the log and the stores get the error */
    } else if (log.serial != 0 && log.serial == space->log_serial) { /* else it was reused */
        rb_wal_fail(js->log, RB_ERR_MISSING);
    }
    space->share.awaits_probe &= space->asks_early || js->shared->resources.probed_ns == UINT64_MAX;
    end_claims(&space->share, space->asking_claimed_bytes);
    rb_msgstore_home_claim_again(js->store_home);
    ask_if_out_of_date(js); /* a late answer may refuse all publishes, and then none would ask */
}

/* ---- both ---- */

void rb_js_space_init(struct rb_js *js)
{
    set_moment(js);
    js->space.share.space = &js->shared->resources.disk;
    js->space.share.awaits_probe = true;
    js->space.log_bytes_max = LOGGED_BYTES_MAX;
    rb_budget_reserve(js->budget);
}

void rb_js_space_deinit(struct rb_js *js)
{
    struct rb_js_space *const space = &js->space;
    struct rb_js_resources *const all = &js->shared->resources;
    const uint64_t others = ~(UINT64_C(1) << js->options.home);
    rb_assert_slow(space->pace.unapplied_bytes == 0);
    owe(&space->share, 0);
    end_claims(&space->share, space->share.claimed_bytes);
    all->file_bytes -= space->file_bytes + space->ballast.held_bytes;
    all->store_bytes -= space->store_bytes;
    all->away_bytes -= space->away_bytes;
    all->full_homes &= others;
    all->short_homes &= others;
    all->failed_homes &= others;
}

/* A leader refuses messages when a majority of the replicas has no room, but does not know what
 * they lack. So this server reports that, unless it has refused a message itself within a second:
 * such a report names the stream. */
static void report_replicas(struct rb_js *js)
{
    struct rb_js_space *const space = &js->space;
    struct rb_shortages *const shortages = rb_budget_shortages(js->budget);
    const enum rb_resource resource = space->full ? RB_RESOURCE_DISK : RB_RESOURCE_MEMORY;
    char user[RB_SHORTAGE_USER_MAX];
    if (js->now_ns < space->report_ns || !js->shared->replicates) {
        return;
    }
    space->report_ns = js->now_ns + RB_SECOND_NS;
    if (!rb_shortage_lasts(shortages, js->now_ns, resource, RB_GROWTH_MESSAGES, user)) {
        rb_shortage_report(shortages, js->now_ns, resource, RB_GROWTH_MESSAGES,
                           "replicated streams refuse messages if most of their servers are full");
    }
}

void rb_js_space_turn(struct rb_js *js)
{
    struct rb_js_space *const space = &js->space;
    struct rb_js_resources *const all = &js->shared->resources;

    const bool full = rb_js_space_left(js, RB_JS_ORDINARY) == 0;
    const bool is_short = lacks_memory(js);
    space->index_pressed = is_index_pressed(js);
    if (full != space->full || is_short != space->lacks_memory) {
        space->full = full;
        space->lacks_memory = is_short;
        set_bit(js, &all->full_homes, full);
        set_bit(js, &all->short_homes, is_short);
        space->report_ns = js->now_ns + RB_SECOND_NS;
    }
    if (full || is_short) {
        report_replicas(js);
    }
}

/* Other homes count this one's claims and debts until it has asked the disk again. */
bool rb_js_space_watches(const struct rb_js *js)
{
    const struct rb_js_space *const space = &js->space;
    return space->full || space->short_ns != 0 ||
           (space->share.claimed_bytes | space->share.owed_bytes | space->share.log_file_bytes) !=
               0;
}
