/* js.c - JetStream of one shard: its turn. Its accounts are in accounts.c, its start is in
 * recover.c, and its end in close.c. */
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "base/number.h"
#include "js/api/api.h"
#include "js/consumer/consumer.h"
#include "js/consumer/tombstones.h"
#include "js/control/control.h"
#include "js/home/home_inside.h"
#include "js/inplace/inplace.h"
#include "js/js.h"
#include "js/leader/brake.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign.h"
#include "js/meta/meta.h"
#include "js/move/copy.h"
#include "js/replica/peers.h"
#include "js/snapshot/snapshots.h"
#include "js/source/source.h"
#include "js/stream/barrier.h"
#include "js/takeover/takeover.h"
#include "ringbus/check.h"

#define CACHE_BYTES (64u << 20)
#define RUN_MAX 256u /* messages that one consumer delivers in a turn */
/* Between the steps of a stream that is made or dropped. Not 0, since a step may wait for the log. */
#define STEP_NS UINT64_C(250000)

/* ---- events ---- */

static void stop_all(struct rb_js *js, enum rb_err err)
{
    rb_log_err(js->text_log,
               "JetStream: the log cannot be written any more (%s): publishes and "
               "changes are refused, stored messages can be read",
               err == RB_ERR_MISSING ? "files were removed from the store directory"
                                     : rb_err_text(err));
    RB_JS_EACH_STREAM (stream, js) {
        if (stream->group.options.log != NULL) {
            rb_js_group_stop(&stream->group, RB_ERR_IO);
        }
    }
}

static void fail(struct rb_js *js, const char *what, enum rb_err err)
{
    js->failed = true;
    (void)snprintf(js->failure, sizeof(js->failure), "%s: %s", what, rb_err_text(err));
}

/* Goes on once the log is open, and again whenever it has written all. */
static void begin(struct rb_js *js)
{
    struct rb_js_start *const start = &rb_js_home(js)->start;
    if (!start->log_waits || js->closing || js->failed) {
        return;
    }
    enum rb_err err = rb_js_states_durable(js);
    if (err != RB_OK && err != RB_ERR_BUSY) {
        fail(js, "the log cannot be written", err);
        return;
    }
    err = err == RB_OK ? rb_js_siblings_check(js) : err;
    err = err == RB_OK ? rb_js_others_begin(js) : err;
    if (err == RB_OK) {
        start->log_waits = false;
        start->log_opened = true;
        rb_js_remotes_open(js);
        rb_js_recover_begin(js);
    } else if (err != RB_ERR_BUSY) {
        fail(js, "it cannot begin to talk to other servers", err);
    }
}

static void on_written(struct rb_js *js, struct rb_wal_write *write)
{
    switch ((enum rb_js_write_tag)write->tag) {
    case RB_JS_WRITE_ENTRY:
        rb_js_group_written(write);
        break;
    case RB_JS_WRITE_STREAM:
        rb_js_stream_written(write->owner, write);
        break;
    case RB_JS_WRITE_HOME:
        rb_js_states_written(js, write);
        break;
    case RB_JS_WRITE_META:
        rb_js_meta_written(js, write);
        break;
    case RB_JS_WRITE_PEERS:
        break; /* nobody waits for it */
    }
}

static void on_log_event(struct rb_js *js, const struct rb_wal_event *event)
{
    switch (event->kind) {
    case RB_WAL_OPENED:
        if (event->err == RB_OK) {
            rb_js_home(js)->start.log_waits = true;
            begin(js);
        } else {
            fail(js, "the log cannot be opened", event->err);
        }
        break;
    case RB_WAL_WRITTEN:
        on_written(js, event->write);
        break;
    case RB_WAL_WAS_READ:
        if (event->read->tag == RB_JS_READ_META) {
            rb_js_meta_was_read(js, event->read);
        } else if (event->read->tag == RB_JS_READ_RECORD) {
            rb_js_grow_was_read(event->read);
        } else if (event->read->tag == RB_JS_READ_MOVE) {
            rb_js_copy_was_read(event->read);
        } else if (event->read->tag == RB_JS_READ_GARBAGE) {
            rb_js_garbage_was_read(js, event->read);
        } else if (event->read->tag == RB_JS_READ_PEERS) {
            rb_js_peers_was_read(js->peers, event->read);
        } else {
            rb_js_recover_read(js, event->read);
        }
        break;
    case RB_WAL_DAMAGED:
        rb_js_recover_damage(js, event->damage);
        break;
    case RB_WAL_STOPPED:
        stop_all(js, event->err);
        rb_js_space_ask(js);
        break;
    case RB_WAL_ROOM:
        RB_JS_EACH_STREAM (stream, js) {
            rb_js_group_retry(&stream->group);
        }
        break;
    case RB_WAL_CLOSED:
        rb_js_home(js)->shutdown.log_closed = true;
        break;
    }
}

static bool turn_log(struct rb_js *js)
{
    struct rb_wal_event *events;
    bool worked = false;
    for (uint32_t count = RB_WAL_EVENTS_MAX; count == RB_WAL_EVENTS_MAX;) {
        count = rb_wal_poll(js->log, &events);
        for (uint32_t i = 0; i < count; i++) {
            on_log_event(js, &events[i]);
        }
        worked |= count > 0;
    }
    return worked;
}

static void on_completion(struct rb_js *js, struct rb_disk_op *op)
{
    if (op->err == RB_ERR_SPACE && op->owner != js) {
        rb_js_space_refused(js);
    }
    if (op->owner == js->log) {
        rb_wal_complete(js->log, op);
    } else if (op->owner == js->store_home) {
        rb_msgstore_home_complete(js->store_home, op);
    } else if (op == &js->space.op) {
        rb_js_space_complete(js);
        rb_js_reclaim_notice(js);
    } else if (op == &js->space.ballast.op) {
        rb_js_ballast_complete(js);
    } else if (op->owner == js->peers) {
        rb_js_peers_complete(js->peers, op);
    } else if (op->owner == js->snapshots) {
        rb_js_snapshots_written(js, op);
    } else if (op->owner != &js->moving->migrations) { /* their steps look at it */
        rb_assert(op->owner == js);
        rb_js_recover_disk(js, op);
    }
}

void rb_js_complete(struct rb_js *js, struct rb_disk_op *const *ops, uint32_t count)
{
    /* Each stays in flight until its owner hears of it, or an earlier one could make the owner use it again. */
    for (uint32_t i = 0; i < count; i++) {
        ops[i]->in_flight = true;
    }
    for (uint32_t i = 0; i < count; i++) {
        ops[i]->in_flight = false;
        on_completion(js, ops[i]);
    }
}

/* ---- the turn ---- */

static void on_timer(struct rb_js *js, struct rb_timer *timer)
{
    struct rb_js_alarm *alarm = RB_CONTAINER(timer, struct rb_js_alarm, timer);
    switch ((enum rb_js_timer)timer->kind) {
    case RB_JS_TIMER_CONSUMER:
        rb_js_check_consumer(alarm->owner);
        rb_js_consumer_timer(alarm->owner, timer);
        rb_js_check_consumer(alarm->owner);
        break;
    case RB_JS_TIMER_STREAM:
        rb_js_stream_timer(alarm->owner);
        break;
    case RB_JS_TIMER_HANDOVER:
        rb_js_handover_timer(alarm->owner);
        break;
    case RB_JS_TIMER_SUCCESSION:
        rb_js_succession_timer(timer);
        break;
    case RB_JS_TIMER_LEAD_LOG:
        rb_js_lead_log_flush(js);
        break;
    case RB_JS_TIMER_UPKEEP:
        rb_js_upkeep_timer(js);
        break;
    case RB_JS_TIMER_ERASURE:
        if (!js->closing) {
            rb_js_erasure_step(js);
        }
        break;
    case RB_JS_TIMER_RECLAIM:
        rb_js_reclaim_step(js);
        break;
    case RB_JS_TIMER_TOMBSTONE:
        rb_js_tombstone_timer(timer);
        break;
    case RB_JS_TIMER_API:
        rb_js_api_timer(js, timer);
        break;
    case RB_JS_TIMER_SOURCE:
        rb_js_source_timer(alarm->owner);
        break;
    case RB_JS_TIMER_SOURCES:
        rb_js_sources_timer(alarm->owner);
        break;
    case RB_JS_TIMER_ASSIGN:
        rb_js_assign_timer(alarm->owner);
        break;
    case RB_JS_TIMER_SCHEDULE:
        rb_js_schedule_timer(alarm->owner);
        break;
    }
}

static bool turn_timers(struct rb_js *js)
{
    struct rb_pass pass = rb_js_pass(js);
    bool worked = false;
    for (struct rb_timer *timer; (!worked || rb_pass_goes_on(&pass)) &&
                                 (timer = rb_wheel_expire(&js->wheel, js->now_ns)) != NULL;) {
        on_timer(js, timer);
        worked = true;
    }
    return worked;
}

static bool turn_consumers(struct rb_js *js)
{
    if (js->closing) {
        return false;
    }
    struct rb_pass pass = rb_js_pass(js);
    struct rb_list run;
    bool worked = false;
    rb_list_init(&run);
    rb_list_splice(&run, &js->ready);
    for (struct rb_list *link; (link = rb_pass_next(&pass, &run, &js->ready)) != NULL;) {
        struct rb_js_consumer *consumer = RB_CONTAINER(link, struct rb_js_consumer, link);
        if (consumer->stream->paused) {
            continue; /* until the pause ends */
        }
        /* Waits with a delivery while mail to other shards is full, or while a command that may
         * remove messages is unfinished. */
        if (js->core->mail_tight || rb_js_group_suspended(&consumer->stream->group)) {
            rb_list_append(&js->ready, &consumer->link);
            continue;
        }
        worked = true;
        rb_js_check_consumer(consumer);
        if (rb_js_consumer_run(consumer, RUN_MAX) && rb_list_empty(&consumer->link)) {
            rb_list_append(&js->ready, &consumer->link);
        }
        rb_js_check_consumer(consumer);
    }
    return worked;
}

static bool turn_groups(struct rb_js *js)
{
    struct rb_pass pass = rb_js_pass(js);
    struct rb_list groups;
    bool worked = false;
    rb_list_init(&groups);
    rb_list_splice(&groups, &js->streams->groups_ready);
    for (struct rb_list *link;
         (link = rb_pass_next(&pass, &groups, &js->streams->groups_ready)) != NULL;) {
        worked |= rb_js_group_turn(RB_CONTAINER(link, struct rb_js_group, link));
    }
    return worked;
}

static bool turn_steps(struct rb_js *js)
{
    struct rb_pass pass = rb_js_pass(js);
    struct rb_list steps;
    rb_list_init(&steps);
    rb_list_splice(&steps, &js->streams->stepping);
    bool worked = !rb_list_empty(&steps);
    for (struct rb_list *link;
         (link = rb_pass_next(&pass, &steps, &js->streams->stepping)) != NULL;) {
        rb_js_stream_step(RB_CONTAINER(link, struct rb_js_stream, step_link));
    }
    return worked;
}

void rb_js_begin(struct rb_js *js, uint64_t now_ns)
{
    js->now_ns = now_ns;
    *js->sourcing = (struct rb_js_sourcing){ 0 };
    uint64_t wall_ns = js->env->wall_ns(js->env->ctx);
    if (js->peers != NULL) {
        wall_ns = rb_js_others_time(js, wall_ns);
    } else if (wall_ns < js->wall_ns) {
        wall_ns = js->wall_ns;
    }
    /* as exact as a store's index, because a stream's first_ts has to equal its message's time */
    js->wall_ns = wall_ns - wall_ns % 1000;
    rb_js_meta_begin(js);
    rb_js_calls_begin(js);
}

static void flush_tally(struct rb_js *js)
{
    js->accounts.tally.waits = false;
    rb_js_tally_flush(js);
}

static bool turn_barriers(struct rb_js *js)
{
    return rb_js_barriers_turn(js, rb_js_home(js)->worked);
}

/* The parts of a home, in the order of its turn. Each has either `turn` or `check`. */
static const struct home_part {
    bool (*turn)(struct rb_js *js);          /* true: it did work */
    uint64_t (*due)(const struct rb_js *js); /* NULL: see rb_js_due() */
    void (*check)(struct rb_js *js);         /* never counts as work */
    bool applies; /* what must not fail, so it may use the memory reserve */
} parts[] = {
    { turn_steps }, /* those of the turns before */
    { turn_log, .applies = true },
    { .check = rb_js_states_write_queued, .applies = true },
    { rb_js_stores_turn, .applies = true },
    { .check = begin, .applies = true },
    { .check = rb_js_recover_turn, .applies = true },
    { .check = rb_js_space_turn },
    { rb_js_remotes_turn, rb_js_remotes_due },
    { turn_timers },
    { turn_consumers },
    { rb_js_meta_turn, rb_js_meta_due, .applies = true },
    { rb_js_takeover_turn, rb_js_takeover_due },
    { rb_js_calls_turn },
    { rb_js_inplace_turn, rb_js_inplace_due, .applies = true },
    { turn_groups, .applies = true },
    { rb_js_others_turn, rb_js_others_due, .applies = true },
    { .check = flush_tally, .applies = true },
    { rb_js_accounts_turn, .applies = true },
    { turn_barriers, rb_js_barriers_due },
    { rb_js_migrations_turn, rb_js_migrations_due },
    { .check = rb_js_brakes_turn, .due = rb_js_brakes_due },
    { rb_js_close_turn, rb_js_close_due },
    { .check = rb_js_upkeep_wake },
};
#define PART_COUNT (sizeof(parts) / sizeof(parts[0]))

bool rb_js_turn(struct rb_js *js)
{
    struct rb_js_home *const home = rb_js_home(js);
    bool reserve_open = false;
    rb_assert_slow(!js->accounts.tally.waits);
    home->worked = false;
    js->accounts.tally.waits = true;
#pragma GCC unroll 32 /* so that the calls are direct */
    for (size_t i = 0; i < PART_COUNT; i++) {
        if (parts[i].applies != reserve_open) {
            reserve_open = parts[i].applies;
            rb_js_reserve_open(js, reserve_open);
        }
        if (parts[i].turn == NULL) {
            parts[i].check(js);
        } else if (parts[i].turn(js)) {
            home->worked = true;
        }
    }
    rb_assert(!reserve_open);
    rb_msgstore_home_flush(js->store_home);
    if (!home->shutdown.log_closed && home->shutdown.stage != RB_JS_CLOSE_LOG) {
        (rb_list_empty(&js->barriers->queues) ? rb_wal_flush_awaited : rb_wal_flush)(js->log);
    }
    return home->worked;
}

/* True if a group needs another turn. Groups that wait for the log get theirs with its next
 * completion. */
static bool group_wants_turn(const struct rb_js *js)
{
    for (const struct rb_list *at = js->streams->groups_ready.next;
         at != &js->streams->groups_ready; at = at->next) {
        if (!RB_CONTAINER(at, struct rb_js_group, link)->log_busy) {
            return true;
        }
    }
    return false;
}

bool rb_js_recovery_goes_on(const struct rb_js *js)
{
    return !js->ready_to_serve && rb_js_home(js)->start.goes_on && !js->failed;
}

uint64_t rb_js_due(struct rb_js *js)
{
    bool now = !rb_list_empty(&js->ready) || !rb_list_empty(&js->accounts.reviewed) ||
               group_wants_turn(js) || rb_js_recovery_goes_on(js);
    uint64_t now_ns = rb_env_now(js->env);
    if ((now && !js->closing) || rb_js_home(js)->shutdown.goes_on || rb_js_calls_wait(js)) {
        return now_ns;
    }
    uint64_t due = rb_js_home(js)->shutdown.log_closed ? UINT64_MAX : rb_wal_due(js->log);
    due = rb_min(due, rb_msgstore_home_due(js->store_home));
    due = rb_list_empty(&js->streams->stepping) ? due : rb_min(due, now_ns + STEP_NS);
#pragma GCC unroll 32
    for (size_t i = 0; i < PART_COUNT; i++) {
        due = parts[i].due == NULL ? due : rb_min(due, parts[i].due(js));
    }
    const int64_t wait_ns = rb_wheel_wait_ns(&js->wheel, now_ns);
    return wait_ns < 0 ? due : rb_min(due, now_ns + (uint64_t)wait_ns);
}

/* ---- creation ---- */

static const struct rb_js_api_hooks hooks = {
    .endpoints = rb_js_endpoints,
    .direct_open = rb_js_direct_open,
    .direct_close = rb_js_direct_close,
    .answer_applied = rb_js_answer_applied,
    .admit = rb_js_admit,
    .tell_state = rb_js_admit_tell,
    .end_ticket = rb_js_admit_answered,
    .config_of = rb_js_config_of,
    .lead_changed = rb_js_lead_changed,
    .want_snapshot = rb_js_snapshots_want,
    .repair = rb_js_snapshots_damaged,
    .viewed = rb_js_snapshots_viewed,
    .snapshots_end = rb_js_snapshots_end,
    .server_name = rb_js_others_name,
    .rebuild_meta = rb_js_meta_rebuild,
    .had_message_alone = rb_js_handover_is_sure,
    .take_diverted = rb_js_api_take_diverted,
    .is_answering = rb_js_api_is_answering,
};

static void hurry_start(struct rb_js *js)
{
    rb_js_home(js)->start.goes_on = true;
}

static bool log_is_whole(const struct rb_js *js)
{
    return rb_js_home(js)->start.damages == 0 && !rb_js_home_was_missing(js);
}

static const struct rb_js_move_host move_host = {
    .recover = rb_js_recover_add,
    .fail = rb_js_start_fail,
    .hurry = hurry_start,
    .log_is_whole = log_is_whole,
    .open_account = rb_js_account_changed,
};

static void init_parts(struct rb_js_home *home)
{
    struct rb_js *const js = &home->js;
    js->states = &home->states;
    js->streams = &home->streams;
    js->barriers = &home->barriers;
    js->leaders = &home->leaders;
    js->successions = &home->successions;
    js->moving = &home->moving;
    js->sourcing = &home->sourcing;
    js->remotes = &home->remotes;
    js->reclaim = &home->reclaim;
    js->assigning = &home->assigning;
    rb_list_init(&js->calls);
    rb_list_init(&js->ready);
    rb_js_begin(js, rb_env_now(js->env));
    rb_wheel_init(&js->wheel, js->now_ns);
    rb_js_pools_init(&js->pools, js->budget);
    rb_js_accounts_init(js);
    rb_js_space_init(js);
    rb_js_notes_init(js);
    js->notes.take[RB_JS_NOTE_API] = rb_js_control_note;
    js->notes.take[RB_JS_NOTE_TAKEOVER] = rb_js_takeover_note;
    js->notes.take[RB_JS_NOTE_SUCCESSION] = rb_js_succession_note;
    rb_js_states_init(js->states);
    rb_js_streams_init(js->streams);
    rb_js_list_stream_parts(js->streams);
    rb_js_barriers_init(js->barriers);
    rb_js_leaders_init(js->leaders, js->budget);
    rb_js_staging_init(js);
    rb_js_remotes_init(js);
    rb_js_reclaim_init(js);
    rb_js_scrub_init(js);
    rb_js_moving_init(js, &move_host);
    rb_js_assigning_init(js->assigning, js->wall_ns);
    rb_timer_init(&js->lead_log_timer, RB_JS_TIMER_LEAD_LOG);
    rb_timer_init(&home->upkeep, RB_JS_TIMER_UPKEEP);
    rb_timer_init(&home->erasure.timer, RB_JS_TIMER_ERASURE);
}

enum rb_err rb_js_create(const struct rb_js_options *options, struct rb_js **ret_js)
{
    struct rb_core *const core = options->core;
    const struct rb_js_homes_options only_one = { .shard_count = 1, .home_count = 1 };
    struct rb_js_homes *homes = options->homes;
    struct rb_js_home *const home = rb_alloc(core->budget, sizeof(*home));
    if (home == NULL || (homes == NULL && rb_js_homes_create(&only_one, &homes) != RB_OK)) {
        rb_free(core->budget, home, sizeof(*home));
        return RB_ERR_MEMORY;
    }
    struct rb_js *const js = &home->js;
    js->options = *options;
    js->homes = homes;
    js->core = core;
    js->env = core->env;
    js->text_log = core->log;
    js->budget = core->budget;
    js->settings = options->settings;
    js->shared = options->shared;
    js->log = options->log;
    js->disk = options->disk;
    js->still_limit.interval_ns = js->letter_limit.interval_ns = RB_SECOND_NS;
    js->api = hooks;
    js->review_record = rb_js_assign_review;
    init_parts(home);
    const struct rb_msgstore_home_options stores = {
        .disk = js->disk,
        .space = &js->space.share,
        .env = js->env,
        .budget = js->budget,
        .cache_bytes = js->settings->cache_bytes == 0 ? CACHE_BYTES : js->settings->cache_bytes,
        .segment_bytes = js->settings->segment_bytes,
        .index_bytes = js->settings->index_bytes,
        .inspects = js->homes->options.inspects,
        .get_remote = rb_js_remote_get,
    };
    enum rb_err err = rb_msgstore_home_create(&stores, &js->store_home);
    err = err == RB_OK ? rb_js_recover_init(js) : err;
    err = err == RB_OK ? rb_js_meta_create(js) : err;
    if (err != RB_OK) {
        rb_js_home_free(js);
        return err;
    }
    rb_wal_share_space(js->log, &js->space.share);
    rb_js_space_ask(js); /* the log makes files as soon as it is open */
    *ret_js = js;
    return RB_OK;
}
