/* space.c - the reserves of the disk and of memory.
 *
 * An acknowledged message is in the log and in memory, and has yet to be written to its stream's
 * file. A checkpoint has to be written, too, before the log can drop entries and files of removed
 * messages can be deleted. A full disk allows neither, and even a purge would free nothing. So
 * publishes are refused earlier:
 *
 *   free >= reserve + bytes that all homes have yet to write
 *           + twice the bytes published here since the disk was asked (log and store)
 *           + what the ballast lacks (ballast.c)
 *
 * A home tells the others what it has yet to write whenever it asks the disk. Logs and compaction
 * claim their space from the same figures (ringbus/space.h).
 *
 * Other programs may still fill the disk. Then the log and the stores get errors, and continue when
 * there is space.
 *
 * Memory: a durable command must be applied, and a stream that cannot apply one goes offline. So a
 * part of the shard's floor and of the pool (budget.h) is reserved for applying, and publishes are
 * refused before the rest is spent:
 *
 *   | messages ... 7/8 | connections, requests, deliveries | limit | applying | what was configured
 */
#include "js/space.h"

#include "js/js.h"
#include "ringbus/budget.h"

#define RESERVE_MAX (UINT64_C(32) << 20)
#define RESERVE_PARTS 8u /* on small disks: part of the space that JetStream uses and could use */
/* part of the space left to publishes, which all homes together may take before they ask again */
#define OLD_PARTS 4u

/* parts of the pool that streams leave free, so that those in files outlast those in memory */
#define MEMORY_STREAM_PARTS 8u
#define FILE_STREAM_PARTS 16u
#define MOMENT_PARTS 16u

/* Clients are held back before memory ends. */
static void set_moment(struct rb_js *js)
{
    js->space.pace.moment_max = rb_budget_scale(js->budget) / MOMENT_PARTS;
}

void rb_js_space_init(struct rb_js *js)
{
    set_moment(js);
    js->space.share.space = &js->shared->space;
    rb_budget_reserve(js->budget);
}

static void owe(struct rb_space_share *share, uint64_t bytes)
{
    atomic_fetch_add(&share->space->owed_bytes, bytes - share->owed_bytes);
    share->owed_bytes = bytes;
}

static void end_claims(struct rb_space_share *share, uint64_t bytes)
{
    atomic_fetch_sub(&share->space->claimed_bytes, bytes);
    share->claimed_bytes -= bytes;
}

void rb_js_space_deinit(struct rb_js *js)
{
    owe(&js->space.share, 0);
    end_claims(&js->space.share, js->space.share.claimed_bytes);
}

void rb_js_reserve_open(struct rb_js *js, bool open)
{
    rb_budget_open(js->budget, open);
    if (open && js->budget != NULL && js->budget->pool != NULL) {
        set_moment(js);
    }
}

bool rb_js_has_memory(const struct rb_js *js, bool in_memory)
{
    return rb_budget_has_room(js->budget, in_memory ? MEMORY_STREAM_PARTS : FILE_STREAM_PARTS);
}

void rb_js_memory_spent(struct rb_js *js)
{
    if (!js->space.memory_spent) {
        uint64_t used_bytes, limit_bytes;
        rb_budget_figures(js->budget, &used_bytes, &limit_bytes);
        js->space.memory_spent = true;
        rb_log_err(js->text_log,
                   "JetStream out of memory: publishes are refused, a shard uses %llu MiB and "
                   "cannot get more of the server's %llu MiB (memory_budget)",
                   (unsigned long long)(used_bytes >> 20),
                   (unsigned long long)(rb_budget_total(js->budget) >> 20));
    }
}

static uint64_t needed(const struct rb_js *js)
{
    const struct rb_js_space *space = &js->space;
    return space->reserve_bytes + space->others_bytes + rb_msgstore_home_behind(js->store_home) +
           2 * space->used_bytes +
           atomic_load_explicit(&js->shared->ballast_missing_bytes, memory_order_relaxed);
}

bool rb_js_has_space(const struct rb_js *js)
{
    return js->space.reserve_bytes == 0 || js->space.free_bytes >= needed(js);
}

void rb_js_space_turn(struct rb_js *js)
{
    const bool full = rb_msgstore_home_full(js->store_home) || !rb_js_has_space(js);
    if (js->space.full && !full) {
        atomic_store(&js->shared->out_of_space, false);
    }
    js->space.full = full;
}

static void ask_if_out_of_date(struct rb_js *js)
{
    const struct rb_js_space *const space = &js->space;
    if (space->reserve_bytes > 0 && !space->op.in_flight && space->used_bytes > space->old_bytes) {
        rb_js_space_ask(js);
    }
}

void rb_js_space_use(struct rb_js *js, uint64_t bytes)
{
    js->space.used_bytes += bytes;
    ask_if_out_of_date(js);
}

void rb_js_space_ask(struct rb_js *js)
{
    struct rb_js_space *space = &js->space;
    space->memory_spent = space->memory_spent && rb_budget_is_short(js->budget, 4);
    if (space->op.in_flight || js->closing) {
        return;
    }
    space->op.owner = js;
    space->asking_bytes = space->used_bytes;
    space->asking_claimed_bytes = space->share.claimed_bytes;
    const uint64_t behind_bytes = rb_msgstore_home_behind(js->store_home);
    if (behind_bytes > space->share.owed_bytes) { /* less counts only with the new answer */
        owe(&space->share, behind_bytes);
    }
    (void)!rb_disk_space(js->disk, &space->op); /* refused: the next time */
}

static void on_answer(struct rb_js *js)
{
    struct rb_js_space *space = &js->space;
    struct rb_msgstore_home_stats stores;
    struct rb_wal_stats log;
    rb_msgstore_home_stats(js->store_home, &stores);
    rb_wal_stats(js->log, &log);
    space->free_bytes = space->op.size;
    space->used_bytes -= space->asking_bytes;
    uint64_t ours = space->free_bytes + stores.disk_bytes + log.file_bytes;
    uint64_t part = ours / RESERVE_PARTS + 1;
    space->reserve_bytes = part < RESERVE_MAX ? part : RESERVE_MAX;

    atomic_store(&space->share.space->free_bytes, space->free_bytes);
    owe(&space->share, stores.behind_bytes + stores.moving_bytes);
    space->others_bytes = atomic_load(&space->share.space->owed_bytes) - stores.behind_bytes;
    const uint64_t needed_bytes = needed(js);
    const uint64_t left_bytes = space->free_bytes > needed_bytes + space->reserve_bytes
                                    ? space->free_bytes - needed_bytes
                                    : space->reserve_bytes;
    space->old_bytes = left_bytes / 2 / OLD_PARTS / js->homes->options.home_count;
}

void rb_js_space_complete(struct rb_js *js)
{
    struct rb_js_space *space = &js->space;
    space->share.known = space->op.err == RB_OK;
    if (space->share.known) {
        on_answer(js);
    } else {
        space->reserve_bytes = space->used_bytes = 0; /* the log and the stores get the error */
    }
    end_claims(&space->share, space->asking_claimed_bytes);
    rb_msgstore_home_claim_again(js->store_home);
    ask_if_out_of_date(js); /* a late answer may refuse all publishes, and then none would ask */
}
