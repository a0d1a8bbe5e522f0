/* reclaim.c - frees the disk space that a home's streams would keep until many more writes had come.
 *
 *   every ROUND_NS:  seen --> unseen --its store wastes space, or the log is long--> working --> seen
 *   working:         the store compacts (rb_msgtidy) --> two checkpoints --> files and entries go
 *
 * 1. The homes of a server together may keep SLACK_BYTES in their stores, and as much in older files of
 *    their logs. A log may also keep a quarter of what its stores have, from which followers catch up.
 *    A quiet home keeps that only for a follower that lags.
 * 2. A busy home reclaims only what frees BUSY_PARTS times as much as its checkpoints cost.
 * 3. A calm one reclaims all. Costs beyond the gain are a debt, which time pays off. So a burst's space returns at
 *    once, and many streams with a message now and then cost two checkpoints a second in the long run.
 * 4. The log's reserve for a full disk grows with the stores, since more of them need more deletes.
 * 5. A busy home spends no time on packing indexes, unless the disk is short of room. It does that when it is calm.
 *    A stream with a local limit always packs its index, which is most of what it has on the disk.
 * 6. All stores together may waste only twice the space that is left for growth. Where that is less than they would
 *    keep by themselves, a busy home reclaims what frees as much as its checkpoints cost.
 * 7. Within the margin of a full disk (js/space.h) a home reclaims at any cost, and one round follows the other.
 *    Its publishers wait for that, PUBLISHERS_WAIT_NS at a time, rather than be refused.
 * 8. Compaction takes space before it frees some, so the homes together move half of what is left at a time.
 */
#include "js/lifecycle/reclaim.h"

#include "base/duration.h"
#include "base/number.h"
#include "js/lifecycle/lifecycle_inside.h"
#include "ringbus/msgtidy.h"

#define ROUND_NS (5 * RB_SECOND_NS)
#define STEP_NS (RB_SECOND_NS / 20)
#define WAIT_NS (20 * RB_SECOND_NS)
#define PUBLISHERS_WAIT_NS (2 * RB_SECOND_NS)
#define WORKING_MAX 16u
#define ATTEMPTS_MAX 3u
#define LIST_ITEM_BYTES UINT64_C(48) /* in a checkpoint, as of an id of usual length */
#define SLACK_BYTES (UINT64_C(4) << 20)
#define WASTE_MIN (UINT64_C(16) << 10)
#define BUSY_BYTES_PER_S (UINT64_C(1) << 20) /* of the log */
#define BUSY_PARTS 16u
#define QUIET_BYTES_PER_S (UINT64_C(32) << 10)
#define QUIET_LOG_PARTS 128u /* of the stores; a shorter log is not worth their checkpoints */
#define ROOM_CHECKPOINTS 8u  /* that fit on a disk which is not short of room */
#define SYNCS_BYTES (UINT64_C(128) << 10) /* what the syncs of two checkpoints count as */
#define DEBT_MAX (UINT64_C(1) << 30)

void rb_js_reclaim_init(struct rb_js *js)
{
    rb_timer_init(&js->reclaim->timer, RB_JS_TIMER_RECLAIM);
    rb_list_init(&js->reclaim->seen);
    rb_list_init(&js->reclaim->unseen);
    rb_list_init(&js->reclaim->working);
    js->reclaim->begun_ns = js->now_ns;
}

void rb_js_reclaim_add(struct rb_js *js, struct rb_js_waste *stream)
{
    rb_list_append(&js->reclaim->seen, &stream->link);
    js->reclaim->stream_count++;
}

static uint64_t own_slack(const struct rb_js *js)
{
    return SLACK_BYTES / rb_js_catalog_sharers(&js->homes->catalog);
}

/* Invariant 7. */
static bool is_nearly_full(const struct rb_js *js)
{
    return rb_js_space_left(js, RB_JS_ORDINARY) < rb_js_space_margin(&js->space);
}

/* Invariant 6, as in struct rb_msgtidy_need. */
static uint32_t waste_parts(const struct rb_js *js)
{
    const uint64_t left_bytes = rb_js_space_left(js, RB_JS_ORDINARY);
    return (uint32_t)rb_min(js->shared->resources.store_bytes / 2 / (left_bytes + 1), UINT32_MAX);
}

/* Invariant 8. On a full disk it comes from the reserve. */
static uint64_t own_room_to_move(const struct rb_js *js)
{
    const uint64_t left_bytes = rb_js_space_left(js, RB_JS_ORDINARY);
    const uint64_t bytes = left_bytes > 0 ? left_bytes / 2 : rb_js_space_margin(&js->space) / 4;
    return bytes / rb_js_catalog_sharers(&js->homes->catalog) + 1;
}

/* Invariant 4. */
static void size_log(struct rb_js *js, uint64_t stored_bytes)
{
    const uint64_t first_bytes = rb_min(stored_bytes / 8, own_slack(js));
    js->space.share.log_file_bytes =
        first_bytes > stored_bytes / 64 ? first_bytes : stored_bytes / 64;
}

static void begin_round(struct rb_js *js, uint64_t stored_bytes)
{
    struct rb_js_reclaim *const reclaim = js->reclaim;
    struct rb_wal_stats log;
    rb_wal_stats(js->log, &log);
    const uint64_t seconds = (js->now_ns - reclaim->begun_ns) / RB_SECOND_NS;
    reclaim->busy = log.bytes - reclaim->round_bytes > seconds * BUSY_BYTES_PER_S;
    const bool quiet = log.bytes - reclaim->round_bytes <= seconds * QUIET_BYTES_PER_S;
    reclaim->debt_bytes -= rb_min(reclaim->debt_bytes, seconds * SYNCS_BYTES);
    reclaim->begun_ns = js->now_ns;
    reclaim->round_bytes = log.bytes;

    /* Files that the last attempt has not freed are held by something else. */
    const uint64_t gain_bytes = rb_min(log.older_bytes, log.bytes - reclaim->reclaimed_bytes);
    reclaim->log_gain_bytes = gain_bytes / reclaim->stream_count;
    const bool is_long = log.older_bytes > own_slack(js) + stored_bytes / 4;
    reclaim->log_due_early =
        !is_long && quiet &&
        log.older_bytes > own_slack(js) + stored_bytes / QUIET_LOG_PARTS + 2 * log.state_bytes;
    reclaim->log_due = (is_long || reclaim->log_due_early) &&
                       (!reclaim->busy || reclaim->log_gain_bytes >= BUSY_PARTS * SYNCS_BYTES);
    reclaim->reclaimed_bytes = reclaim->log_due ? log.bytes : reclaim->reclaimed_bytes;
    rb_list_splice(&reclaim->unseen, &reclaim->seen);
}

static struct rb_js_stream *stream_of(struct rb_js_waste *waste)
{
    return RB_CONTAINER(waste, struct rb_js_life, waste)->stream;
}

static bool has_files(const struct rb_js_stream *stream)
{
    return stream->phase == RB_JS_STREAM_SERVING && stream->store != NULL &&
           stream->group.options.log != NULL && !rb_js_staging_keeps(stream);
}

static bool is_short_of_room(const struct rb_js_stream *stream)
{
    const struct rb_js_space *const space = &stream->account->js->space;
    return space->full || stream->life->lacked_space ||
           (space->share.known &&
            space->free_bytes < space->reserve_bytes +
                                    ROOM_CHECKPOINTS * rb_msgstore_checkpoint_bytes(stream->store));
}

/* Invariant 5. */
void rb_js_reclaim_choose_form(const struct rb_js_stream *stream, bool hurries)
{
    const bool fast = (hurries || stream->account->js->reclaim->busy) &&
                      !rb_js_offloads(&stream->local) && !is_short_of_room(stream);
    rb_msgtidy_set_form(stream->store, fast ? RB_MSGTIDY_FAST : RB_MSGTIDY_PACKED);
}

/* Only a leader knows of one. */
static bool has_lagging_follower(const struct rb_js_stream *stream)
{
    struct rb_raft_progress member;
    for (uint32_t i = 0;
         rb_js_stream_leads(stream) && rb_js_group_member(&stream->group, i, &member); i++) {
        if (member.match_index < stream->group.applied) {
            return true;
        }
    }
    return false;
}

static uint64_t count_lists(const struct rb_js_stream *stream)
{
    return (uint64_t)stream->state->dedup.map.count + stream->state->expiry.heap.len;
}

/* Checkpoints keep message ids and lifetimes that have ended since. */
static uint64_t list_waste(const struct rb_js_stream *stream)
{
    struct rb_js_waste *const waste = &stream->life->waste;
    const uint64_t count = count_lists(stream);
    waste->list_count = count > waste->list_count ? count : waste->list_count;
    return waste->list_count > 2 * count ? 2 * LIST_ITEM_BYTES * (waste->list_count - count) : 0;
}

/* 0: not worth it, or the last attempts have changed nothing. */
static uint64_t waste_of(const struct rb_js_stream *stream, uint64_t *ret_moved_bytes)
{
    const struct rb_js *const js = stream->account->js;
    struct rb_js_waste *const waste = &stream->life->waste;
    const uint64_t bytes = rb_msgtidy_waste(stream->store, ret_moved_bytes) + list_waste(stream);
    waste->attempts = bytes == waste->waste_bytes ? waste->attempts : 0;
    waste->waste_bytes = bytes;
    const bool matters =
        bytes >= WASTE_MIN && (bytes > own_slack(js) / js->reclaim->stream_count || js->space.full);
    return matters && waste->attempts < ATTEMPTS_MAX ? bytes : 0;
}

/* Invariants 2, 3 and 6. */
static bool pay(struct rb_js_stream *stream, uint64_t gain_bytes, uint64_t moved_bytes)
{
    const struct rb_js *const js = stream->account->js;
    struct rb_js_reclaim *const reclaim = js->reclaim;
    const uint64_t cost_bytes = SYNCS_BYTES + 2 * rb_msgstore_checkpoint_bytes(stream->store);
    if (reclaim->busy) {
        return gain_bytes >=
               (waste_parts(js) > 2 ? cost_bytes : BUSY_PARTS * cost_bytes + moved_bytes);
    }
    if (gain_bytes < cost_bytes && reclaim->debt_bytes >= DEBT_MAX) {
        return false;
    }
    reclaim->debt_bytes += cost_bytes - rb_min(gain_bytes, cost_bytes);
    return true;
}

/* True: the stream has begun to work. */
static bool look_at(struct rb_js_stream *stream, uint64_t move_bytes_max)
{
    const struct rb_js *const js = stream->account->js;
    if (!has_files(stream)) {
        return false;
    }
    rb_js_reclaim_choose_form(stream, false);
    rb_msgtidy_set_need(
        stream->store,
        (struct rb_msgtidy_need){ .parts = waste_parts(js), .move_bytes_max = move_bytes_max });
    stream->life->waste.moved_bytes = 0;
    uint64_t moved_bytes;
    const uint64_t waste_bytes = waste_of(stream, &moved_bytes);
    const bool holds_log = js->reclaim->log_due &&
                           !(js->reclaim->log_due_early && has_lagging_follower(stream)) &&
                           rb_js_checkpoint_trim(stream);
    const uint64_t log_bytes = holds_log ? js->reclaim->log_gain_bytes : 0;
    if (waste_bytes > 0 &&
        (is_nearly_full(js) || pay(stream, waste_bytes + log_bytes, moved_bytes))) {
        stream->life->waste.attempts++;
        stream->life->waste.moved_bytes = rb_msgtidy_begin(stream->store);
    } else if (!holds_log || !pay(stream, log_bytes, 0)) {
        return false;
    }
    stream->life->waste.until_ns = js->now_ns + WAIT_NS;
    return true;
}

/* False: the stream is done. */
static bool work_on(struct rb_js_stream *stream)
{
    const struct rb_js *const js = stream->account->js;
    struct rb_js_waste *const waste = &stream->life->waste;
    if (!has_files(stream)) {
        return false;
    }
    if (waste->until_ns != 0 && !stream->life->checkpointing &&
        (!rb_msgtidy_works(stream->store) || js->now_ns >= waste->until_ns)) {
        waste->until_ns = 0;
        if (rb_js_checkpoint_twice(stream)) {
            waste->list_count = count_lists(stream);
        } else {
            waste->attempts = 0;
        }
    }
    return waste->until_ns != 0 || stream->life->checkpointing;
}

static void move_to(struct rb_list *list, struct rb_js_waste *waste)
{
    rb_list_remove(&waste->link);
    rb_list_append(list, &waste->link);
}

/* Invariant 7. The homes share the disk, so each holds its publishers while any of them works. */
static void hold_publishers(struct rb_js *js, bool works)
{
    struct rb_js_reclaim *const reclaim = js->reclaim;
    _Atomic uint32_t *const count = &js->shared->resources.reclaiming_count;
    if (works != reclaim->counted) {
        reclaim->counted = works;
        *count += works ? 1 : UINT32_MAX;
    }
    works = *count > 0 && is_nearly_full(js);
    if (!js->space.reclaims || !rb_js_space_runs_out(js)) {
        reclaim->holding_ns = js->now_ns;
    }
    js->space.reclaims = works && js->now_ns < reclaim->holding_ns + PUBLISHERS_WAIT_NS;
}

void rb_js_reclaim_notice(struct rb_js *js)
{
    struct rb_js_reclaim *const reclaim = js->reclaim;
    if (reclaim->stream_count > 0 && js->ready_to_serve && !js->closing && is_nearly_full(js)) {
        reclaim->look_again = true;
        if (!rb_timer_armed(&reclaim->timer)) {
            rb_wheel_arm(&js->wheel, &reclaim->timer, js->now_ns);
        }
    }
}

void rb_js_reclaim_step(struct rb_js *js)
{
    struct rb_js_reclaim *const reclaim = js->reclaim;
    struct rb_msgstore_home_stats stores;
    rb_msgstore_home_stats(js->store_home, &stores);
    size_log(js, stores.disk_bytes);
    if (js->closing || reclaim->stream_count == 0) {
        hold_publishers(js, false);
        js->space.reclaims = false;
        return;
    }
    uint32_t count = 0;
    uint64_t moved_bytes = 0;
    RB_LIST_EACH_SAFE (struct rb_js_waste, waste, &reclaim->working, link) {
        if (work_on(stream_of(waste))) {
            count++;
            moved_bytes += waste->moved_bytes;
        } else {
            move_to(&reclaim->seen, waste);
            rb_js_space_ask(js); /* its compaction may have taken the last space for publishes */
        }
    }
    if (rb_list_empty(&reclaim->unseen) && js->now_ns >= reclaim->begun_ns + ROUND_NS) {
        begin_round(js, stores.disk_bytes);
    } else if (rb_list_empty(&reclaim->unseen) && reclaim->look_again) {
        reclaim->look_again = reclaim->log_due = false;
        rb_list_splice(&reclaim->unseen, &reclaim->seen);
    }
    const uint64_t room_bytes = own_room_to_move(js);
    struct rb_pass pass = rb_pass_of(js->env, js->core->chores.slice_steps);
    while (count < WORKING_MAX && moved_bytes < room_bytes && !rb_list_empty(&reclaim->unseen) &&
           rb_msgstore_home_affords_checkpoint(js->store_home) && rb_pass_goes_on(&pass)) {
        struct rb_js_waste *const waste =
            RB_CONTAINER(reclaim->unseen.next, struct rb_js_waste, link);
        const bool works =
            look_at(stream_of(waste), room_bytes - moved_bytes) && work_on(stream_of(waste));
        move_to(works ? &reclaim->working : &reclaim->seen, waste);
        count += works;
        moved_bytes += works ? waste->moved_bytes : 0;
    }
    hold_publishers(js, count > 0 && is_nearly_full(js));
    if (js->space.reclaims) {
        rb_js_space_ask(js);
    }
    if (count > 0 || js->space.reclaims || !rb_list_empty(&reclaim->unseen)) {
        rb_wheel_arm(&js->wheel, &reclaim->timer, js->now_ns + STEP_NS);
    }
}

static void reclaim_leaves(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    rb_list_remove(&stream->life->waste.link);
    stream->account->js->reclaim->stream_count--;
}

static void reclaim_arrives(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    rb_js_reclaim_add(stream->account->js, &stream->life->waste);
}

static void stop_reclaim(struct rb_js_stream *stream, enum rb_js_stop cause)
{
    if (cause == RB_JS_STOP_FOR_GOOD) {
        reclaim_leaves(stream, nullptr);
    }
}

const struct rb_js_stream_part rb_js_reclaim_part = {
    .stop = stop_reclaim,
    .leave = reclaim_leaves,
    .arrive = reclaim_arrives,
};
