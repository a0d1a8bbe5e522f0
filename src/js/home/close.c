/* close.c - the end of a shard's JetStream.
 *
 *   serving --close--> moves end --> leads given away --> streams stop listening --> pending writes done
 *     --> checkpoints --> stores closed --> log closed
 *
 * Clients are served meanwhile, so each stage takes some streams in a turn: they go from
 * `left` to `begun`, and leave that list when the stage is done with them.
 * After the last lead has moved, and after the streams have stopped listening, the home lingers: it
 * answers what other servers sent before they heard of that.
 */
#include "js/js.h"

#include "base/number.h"
#include "js/api/api.h"
#include "js/consumer/consumer.h"
#include "js/home/home_inside.h"
#include "js/inplace/inplace.h"
#include "js/rebalance/rebalance.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/lifecycle/spare.h"
#include "js/meta/assign.h"
#include "js/meta/meta.h"
#include "js/snapshot/snapshots.h"
#include "js/takeover/takeover.h"
#include "ringbus/budget.h"
#include "ringbus/check.h"

#define BEGUN_MAX 64u      /* streams whose checkpoints are written, or stores closed, at a time */
#define SHORT_BEGUN_MAX 2u /* the same while memory is short */
#define LEADS_NS UINT64_C(1000000000) /* to give the next lead away */
#define ALL_LEADS_NS (5 * LEADS_NS)
#define ROOM_NS                                                                                    \
    UINT64_C(3000000000) /* for writes that wait for space; nobody was told that they are durable */
#define LINGER_NS UINT64_C(25000000)

/* ---- stages ---- */

static void begin_stage(struct rb_js *js, enum rb_js_close_stage stage)
{
    struct rb_js_shutdown *const own = &rb_js_home(js)->shutdown;
    rb_assert(js->close_begun && stage >= own->stage);
    rb_assert(rb_list_empty(&own->left));
    own->stage = stage;
    own->goes_on = true;
    RB_JS_EACH_STREAM (stream, js) {
        rb_list_append(&own->left, &stream->life->close_link);
    }
}

/* Begins with further streams. True: the stage is done with all. `is_busy` may be NULL. */
static bool run_stage(struct rb_js *js, void (*begin)(struct rb_js_stream *stream),
                      bool (*is_busy)(const struct rb_js_stream *stream))
{
    struct rb_js_shutdown *const own = &rb_js_home(js)->shutdown;
    struct rb_pass pass = rb_js_pass(js);
    const uint32_t most = rb_budget_has_room(js->budget, 4) ? BEGUN_MAX : SHORT_BEGUN_MAX;
    uint32_t count = 0;
    RB_LIST_EACH_SAFE (struct rb_js_life, life, &own->begun, close_link) {
        if (is_busy != NULL && is_busy(life->stream)) {
            count++;
        } else {
            rb_list_remove(&life->close_link);
            own->progress_ns = js->now_ns;
        }
    }
    while (count < most && !rb_list_empty(&own->left) && rb_pass_goes_on(&pass)) {
        struct rb_js_life *const life =
            RB_CONTAINER(rb_list_pop(&own->left), struct rb_js_life, close_link);
        begin(life->stream);
        if (is_busy != NULL && is_busy(life->stream)) {
            rb_list_append(&own->begun, &life->close_link);
            count++;
        }
    }
    own->goes_on = count < most && !rb_list_empty(&own->left);
    return count == 0 && rb_list_empty(&own->left);
}

static void unlisten(struct rb_js_stream *stream)
{
    rb_js_handover_begin(stream);
    if (rb_js_stream_leads(stream)) {
        rb_js_stream_unlisten(stream);
    }
    rb_js_direct_stop(stream);
}

/* Ending subscriptions is what takes long. The rest happens at once, also for streams that were
 * made or took a lead meanwhile. */
static void end_listening(struct rb_js *js)
{
    struct rb_js_shutdown *const own = &rb_js_home(js)->shutdown;
    if (!run_stage(js, unlisten, NULL)) {
        return;
    }
    RB_JS_EACH_STREAM (stream, js) {
        rb_js_stream_log_all(stream); /* a checkpoint has only what the log has */
    }
    js->closing = true;
    own->stage = RB_JS_CLOSE_WRITES;
    own->begun_ns = js->now_ns;
    own->linger_ns =
        (js->core->cluster.live | js->core->gateways.live) != 0 ? js->now_ns + LINGER_NS : 0;
    rb_js_meta_close(js);
    RB_LIST_EACH (struct rb_js_account, account, &js->accounts.all, link) {
        rb_js_account_turn_off(account);
    }
    RB_JS_EACH_STREAM (stream, js) {
        rb_js_stream_stop(stream, RB_JS_STOP_SERVING);
    }
}

static bool lingers(struct rb_js *js)
{
    struct rb_js_shutdown *const own = &rb_js_home(js)->shutdown;
    own->linger_ns = js->now_ns < own->linger_ns ? own->linger_ns : 0;
    return own->linger_ns != 0;
}

static void give_lead(struct rb_js_stream *stream)
{
    rb_js_home(stream->account->js)->shutdown.waits |= rb_js_direct_withdraw(stream) ||
                                                       rb_js_others_give_lead(stream) ||
                                                       rb_js_handover_waits(stream);
}

/* Goes through all streams in rounds, until no lead moves any more in any home, since
 * each gets requests for the others. Home 0 moves that of the meta group. */
static bool end_leads(struct rb_js *js)
{
    struct rb_js_shutdown *const own = &rb_js_home(js)->shutdown;
    if (js->peers == NULL || !js->ready_to_serve) {
        (void)rb_js_homes_reach(js->homes, js->options.home, RB_JS_HOME_FOLLOWS);
        return true;
    }
    if (rb_list_empty(&own->left)) {
        own->waits = rb_js_meta_leads(js) && js->options.home != 0;
        begin_stage(js, RB_JS_CLOSE_LEADS);
    }
    if (!run_stage(js, give_lead, NULL)) {
        return false;
    }
    bool waits = own->waits || !rb_js_homes_reach(js->homes, js->options.home, RB_JS_HOME_FOLLOWS);
    const uint64_t moved_ns = rb_min(js->shared->lead_moved_ns, own->begun_ns + ALL_LEADS_NS);
    if (waits && (js->now_ns < own->begun_ns + LEADS_NS || js->now_ns < moved_ns + LEADS_NS)) {
        own->linger_ns = js->now_ns + LINGER_NS;
    }
    return !lingers(js);
}

static void stop_serving(struct rb_js *js)
{
    if (!rb_js_migrations_close(js)) {
        rb_js_home(js)->shutdown.begun_ns = js->now_ns;
    } else if (end_leads(js)) {
        rb_wal_repeat_failed(js->log, false);
        begin_stage(js, RB_JS_CLOSE_LISTENING);
        end_listening(js);
    }
}

void rb_js_close(struct rb_js *js)
{
    struct rb_js_shutdown *const own = &rb_js_home(js)->shutdown;
    if (!js->close_begun) {
        js->close_begun = true;
        rb_list_init(&own->left);
        rb_list_init(&own->begun);
        own->stage = RB_JS_CLOSE_LEADS;
        own->begun_ns = js->now_ns;
        stop_serving(js);
    }
}

static void leave_others(struct rb_js_stream *stream)
{
    rb_js_home(stream->account->js)->shutdown.waits |= !rb_js_others_leave(stream);
}

/* Goes through all streams in rounds, until none of them waits in one. True: their
 * groups have ended, and the log has all that they proposed. */
static bool end_writes(struct rb_js *js)
{
    struct rb_js_shutdown *const own = &rb_js_home(js)->shutdown;
    struct rb_wal_stats log;
    rb_assert(js->closing);
    rb_wal_stats(js->log, &log);
    if (log.full && js->now_ns > own->begun_ns + ROOM_NS) {
        rb_wal_fail(js->log, RB_ERR_SPACE);
    }
    if (rb_list_empty(&own->left)) {
        own->waits = false;
        begin_stage(js, RB_JS_CLOSE_WRITES);
    }
    if (!run_stage(js, leave_others, NULL)) {
        return false;
    }
    bool busy = lingers(js) || own->waits;
    RB_JS_EACH_STREAM (stream, js) {
        busy |= !rb_js_group_idle(&stream->group) || stream->life->awaits != RB_JS_AWAITS_NOTHING;
    }
    return !busy && !rb_js_others_busy(js) && !rb_js_meta_busy(js) &&
           rb_list_empty(&js->streams->dropped) && rb_js_recover_idle(js);
}

static void begin_checkpoint(struct rb_js_stream *stream)
{
    (void)rb_js_staging_end(stream);
    if (stream->group.log_bytes > 0 && !stream->account->js->settings->temporary) {
        rb_js_checkpoint(stream, true);
    }
}

static bool is_checkpointing(const struct rb_js_stream *stream)
{
    return stream->life->checkpointing;
}

static void close_store(struct rb_js_stream *stream)
{
    rb_assert(stream->account->js->closing);
    rb_js_stream_close_store(stream, RB_S("409 Server Shutdown"));
}

static bool is_closing(const struct rb_js_stream *stream)
{
    return stream->life->step == RB_JS_LIFE_STORE_CLOSES;
}

bool rb_js_close_turn(struct rb_js *js)
{
    struct rb_js_shutdown *const own = &rb_js_home(js)->shutdown;
    switch (own->stage) {
    case RB_JS_CLOSE_NONE:
        return false;
    case RB_JS_CLOSE_LEADS:
        stop_serving(js);
        return own->goes_on || own->stage != RB_JS_CLOSE_LEADS;
    case RB_JS_CLOSE_LISTENING:
        end_listening(js);
        return true;
    case RB_JS_CLOSE_WRITES:
        if (end_writes(js)) {
            begin_stage(js, RB_JS_CLOSE_CHECKPOINTS);
        }
        return own->goes_on;
    case RB_JS_CLOSE_CHECKPOINTS:
        if (run_stage(js, begin_checkpoint, is_checkpointing)) {
            begin_stage(js, RB_JS_CLOSE_STORES);
        }
        return own->goes_on;
    case RB_JS_CLOSE_STORES:
        if (!run_stage(js, close_store, is_closing)) {
            return own->goes_on;
        }
        rb_js_lead_log_flush(js); /* a process that exits does not destroy its homes */
        rb_wal_flush(js->log);
        rb_wal_close(js->log);
        own->stage = RB_JS_CLOSE_LOG;
        return true;
    case RB_JS_CLOSE_LOG:
        own->closed = own->log_closed && !js->space.op.in_flight && !js->space.ballast.op.in_flight;
        return false;
    }
    return false;
}

uint64_t rb_js_close_due(const struct rb_js *js)
{
    const uint64_t linger_ns = rb_js_home(js)->shutdown.linger_ns;
    return linger_ns == 0 ? UINT64_MAX : linger_ns;
}

bool rb_js_closed(const struct rb_js *js)
{
    return rb_js_home(js)->shutdown.closed;
}

uint64_t rb_js_close_progress_ns(const struct rb_js *js)
{
    return rb_js_home(js)->shutdown.progress_ns;
}

/* ---- memory ---- */

static void free_stream(struct rb_js_stream *stream)
{
    rb_js_stream_close_parts(stream, RB_S(""));
    stream->phase = RB_JS_STREAM_OFFLINE; /* callbacks start nothing new */
    rb_js_group_abandon(&stream->group);
    rb_js_change_abandon(stream);
    rb_js_stream_free(stream);
}

void rb_js_destroy(struct rb_js *js)
{
    rb_assert(rb_js_closed(js) || js->store_home == NULL);
    if (rb_timer_armed(&js->lead_log_timer)) {
        rb_js_lead_log_flush(js);
    }
    if (!rb_js_closed(js)) {
        rb_js_migrations_abandon(js);
    }
    rb_js_recover_deinit(js);
    rb_js_meta_end(js);
    rb_js_snapshots_destroy(js); /* they refer to streams */
    rb_js_spares_free(js);
    RB_LIST_EACH (struct rb_js_account, account, &js->accounts.all, link) {
        rb_js_account_turn_off(account);
    }
    RB_JS_EACH_STREAM (stream, js) {
        free_stream(stream);
    }
    for (struct rb_list *link; (link = rb_list_pop(&js->streams->dropped)) != NULL;) {
        free_stream(RB_CONTAINER(link, struct rb_js_life, drop_link)->stream);
    }
    for (struct rb_list *link; (link = rb_list_pop(&js->accounts.all)) != NULL;) {
        struct rb_js_account *const own = RB_CONTAINER(link, struct rb_js_account, link);
        rb_js_assignments_free(own);
        rb_js_account_free(own);
    }
    rb_js_remotes_deinit(js);
    rb_js_takeover_end(js);
    rb_js_inplace_end(js);
    rb_js_rebalance_end(js);
    rb_js_scrub_end(js);
    rb_js_api_abandon(js);
    rb_js_calls_deinit(js);
    rb_js_meta_destroy(js);
    rb_js_others_end(js);
    rb_free(js->budget, js->accounts.by_id,
            js->accounts.by_id_cap * sizeof(struct rb_js_account *));
    rb_wal_destroy(js->log);
    rb_js_home_free(js);
}

void rb_js_home_free(struct rb_js *js)
{
    if (js->store_home != NULL) {
        rb_msgstore_home_destroy(js->store_home);
    }
    rb_zones_deinit(&js->leaders->zones);
    rb_js_pools_deinit(&js->pools);
    rb_js_space_deinit(js);
    rb_js_homes_destroy(js->options.homes == NULL ? js->homes : NULL);
    rb_free(js->budget, rb_js_home(js), sizeof(struct rb_js_home));
}
