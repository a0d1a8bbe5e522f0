/* plan.c - the streams of one request: it gives some at a time to their homes, and keeps what those report.
 *
 * A job reports each second. A call may be lost, so an item fails after a long silence.
 */
#include "js/inplace/inplace_inside.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/time_text.h"

#define LOG_PREFIX "JetStream recovery from the bucket: "

constexpr uint32_t RUNNING_MAX = 12;
constexpr size_t PLAN_ARENA_BYTES = 4096;
constexpr uint64_t SILENCE_NS = 120 * RB_SECOND_NS;
constexpr uint64_t LOGGED_EACH_NS = 10 * RB_SECOND_NS;
constexpr uint64_t RESULT_KEPT_NS = 600 * RB_SECOND_NS;

struct inplace_report {
    uint64_t plan;
    uint32_t item;
    struct inplace_progress progress;
    char reason[INPLACE_REASON_MAX];
};

/* ---- items ---- */

static void release_name(struct inplace_item *item)
{
    if (item->location != nullptr) {
        item->location->is_reserved = false;
        rb_js_location_release(item->location);
    }
    if (item->ledger != nullptr) {
        rb_js_ledger_release(item->ledger);
    }
    item->location = nullptr;
    item->ledger = nullptr;
}

static void log_item(const struct rb_js *js, const struct inplace_item *item)
{
    const struct rb_js_history *const history = item->history;
    char path[RB_BUCKET_NAME_MAX], time[RB_TIME_TEXT_MAX];
    if (item->progress.state == INPLACE_RECOVERED) {
        rb_log_line(js->text_log, item->reason == nullptr ? RB_LOG_INF : RB_LOG_WRN,
                    LOG_PREFIX "stream '%.*s > %.*s' is back as of %s, with %" PRIu64
                               " messages and %u consumers%s%s",
                    RB_S_ARG(history->account), RB_S_ARG(history->stream),
                    rb_time_text((int64_t)history->manifest.time_ns, 0, time),
                    item->progress.messages, item->progress.consumers,
                    item->reason == nullptr ? "" : "; ",
                    item->reason == nullptr ? "" : item->reason);
    } else if (item->progress.state != INPLACE_EXISTS) {
        rb_log_wrn(js->text_log, LOG_PREFIX "stream '%.*s > %.*s' of \"%s\" is not recovered: %s",
                   RB_S_ARG(history->account), RB_S_ARG(history->stream),
                   rb_js_object_path(&history->manifest, path),
                   item->reason == nullptr ? "" : item->reason);
    }
}

void rb_js_inplace_set_state(const struct rb_js *js, struct inplace_plan *plan,
                             struct inplace_item *item, enum inplace_state state,
                             const char *format, ...)
{
    char reason[INPLACE_REASON_MAX] = "";
    if (format != nullptr) {
        va_list args;
        va_start(args, format);
        (void)vsnprintf(reason, sizeof(reason), format, args);
        va_end(args);
    }
    if (item->reason == nullptr || strcmp(item->reason, reason) != 0) {
        item->reason =
            reason[0] == '\0' ? nullptr : rb_arena_copy(plan->arena, rb_slice_text(reason));
    }
    plan->counts[item->progress.state]--;
    plan->counts[state]++;
    item->progress.state = state;
    if (state == INPLACE_QUEUED) {
        plan->next = (uint32_t)rb_min(plan->next, (uint64_t)(item - plan->items));
    } else if (state >= INPLACE_RECOVERED) {
        release_name(item);
        log_item(js, item);
    }
}

static void take_report(struct rb_js *js, struct rb_js_call *call)
{
    struct inplace_plan *const plan = js->inplace == nullptr ? nullptr : js->inplace->plan;
    struct inplace_report report;
    memcpy(&report, call->body.ptr, sizeof(report));
    if (plan == nullptr || plan->id != report.plan ||
        plan->items[report.item].progress.state != INPLACE_RUNS) {
        return;
    }
    struct inplace_item *const item = &plan->items[report.item];
    item->progress = report.progress;
    item->progress.state = INPLACE_RUNS;
    item->heard_ns = js->inplace->due_ns = js->now_ns;
    rb_js_inplace_set_state(js, plan, item, report.progress.state, "%s", report.reason);
}

void rb_js_inplace_report(struct rb_js *js, const struct inplace_order *order,
                          const struct inplace_progress *progress, const char *reason)
{
    struct inplace_report report = { order->plan, order->item, *progress };
    (void)snprintf(report.reason, sizeof(report.reason), "%s", reason);
    (void)rb_js_call_send(js, &(struct rb_js_call){ .take = take_report,
                                                    .to = order->plan_home,
                                                    .body = rb_slice_of(&report, sizeof(report)) });
}

static void give_order(struct rb_js *js, struct inplace_plan *plan, struct inplace_item *item)
{
    const struct rb_js_history *const history = item->history;
    const struct inplace_order order = { .plan = plan->id,
                                         .item = (uint32_t)(item - plan->items),
                                         .plan_home = js->options.home,
                                         .stream_home = item->location->home,
                                         .manifest = history->manifest,
                                         .newest_ns = history->newest_ns,
                                         .allow_loss = plan->wish.allow_loss };
    struct rb_out body = { .budget = js->budget };
    rb_out_add(&body, &order, sizeof(order));
    rb_out_put(&body, history->config);
    const struct rb_js_call call = { .take = rb_js_inplace_take_order,
                                     .to = rb_js_account_home(js->homes, history->account),
                                     .account_name = history->account,
                                     .body = rb_out_slice(&body) };
    item->heard_ns = js->now_ns;
    if (!rb_js_inplace_may_run(js)) {
        rb_js_inplace_set_state(js, plan, item, INPLACE_FAILED, INPLACE_NO_LEAD);
    } else if (body.failed || !rb_js_call_send(js, &call)) {
        rb_js_inplace_set_state(js, plan, item, INPLACE_FAILED, "%s", rb_err_text(RB_ERR_MEMORY));
    } else {
        rb_js_inplace_set_state(js, plan, item, INPLACE_RUNS, nullptr);
    }
    rb_out_deinit(&body);
}

/* ---- the plan ---- */

void rb_js_inplace_plan_free(struct rb_js *js)
{
    struct inplace_plan *const plan = js->inplace->plan;
    if (plan != nullptr) {
        for (uint32_t i = 0; i < plan->item_count; i++) {
            release_name(&plan->items[i]);
        }
        rb_js_inventory_close(&js->inplace->access, &plan->inventory);
        rb_arena_destroy(plan->arena);
        js->inplace->plan = nullptr;
    }
}

[[gnu::format(printf, 3, 4)]] static void
end_without_items(const struct rb_js *js, struct inplace_plan *plan, const char *format, ...)
{
    char text[INPLACE_REASON_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    plan->error = rb_arena_copy(plan->arena, rb_slice_text(text));
    plan->error = plan->error != nullptr ? plan->error : rb_err_text(RB_ERR_MEMORY);
    plan->step = PLAN_IS_DONE;
    plan->due_ns = js->now_ns + RESULT_KEPT_NS;
    rb_log_wrn(js->text_log, LOG_PREFIX "%s", text);
}

static bool copy_wished(struct rb_arena *arena, struct rb_slice *text)
{
    text->ptr = (const uint8_t *)rb_arena_copy(arena, *text);
    return text->ptr != nullptr;
}

bool rb_js_inplace_plan_begin(struct rb_js *js, const struct inplace_wish *wish)
{
    struct rb_arena *arena;
    if (rb_js_inplace_need(js) == nullptr || rb_arena_create(PLAN_ARENA_BYTES, &arena) != RB_OK) {
        return false;
    }
    struct inplace_plan *const plan = rb_arena_take(arena, sizeof(*plan));
    struct inplace_wish copy = *wish;
    if (plan == nullptr || !copy_wished(arena, &copy.account) ||
        !copy_wished(arena, &copy.stream) || !copy_wished(arena, &copy.manifest)) {
        rb_arena_destroy(arena);
        return false;
    }
    rb_js_inplace_plan_free(js);
    js->inplace->plan = plan;
    *plan = (struct inplace_plan){ .id = ++js->streams->last_number,
                                   .arena = arena,
                                   .wish = copy,
                                   .inventory.reads = true,
                                   .begun_ns = js->now_ns,
                                   .logged_ns = js->now_ns };
    struct rb_js_object_name *const wanted = &plan->inventory.wanted;
    if (copy.manifest.len > 0 &&
        (!rb_js_object_name_of(copy.manifest, wanted) || !wanted->is_manifest ||
         !rb_js_access_owns(&js->inplace->access, wanted))) {
        end_without_items(js, plan, "\"manifest\" is no name of one in \"%s" RB_JS_MANIFESTS "\"",
                          js->settings->bucket->prefix);
    }
    wanted->prefix = rb_slice_text(js->settings->bucket->prefix); /* orders outlast the plan */
    plan->inventory.history = wanted->history;
    return true;
}

/* True: again at once. */
static bool take_inventory(struct rb_js *js, struct inplace_plan *plan)
{
    enum rb_err err = rb_js_inventory_step(&js->inplace->access, &plan->inventory);
    err = err == RB_OK && !rb_js_inplace_choose(js, plan) ? RB_ERR_MEMORY : err;
    if (err == RB_OK && plan->item_count == 0) {
        end_without_items(
            js, plan, "the bucket has no such stream in \"%s" RB_JS_MANIFESTS "\"%s",
            js->settings->bucket->prefix,
            plan->inventory.history_count > 0 ? "; ringbus --bucket list shows what it has" : "");
    } else if (err == RB_OK) {
        plan->step = PLAN_RUNS;
        plan->due_ns = js->now_ns + RB_SECOND_NS;
        rb_log_inf(js->text_log, LOG_PREFIX "it begins with %u streams", plan->item_count);
    } else if (err != RB_ERR_BUSY && err != RB_ERR_FULL) {
        end_without_items(js, plan, "%s",
                          err == RB_ERR_IO ? js->inplace->access.why : rb_err_text(err));
    }
    return err == RB_OK || err == RB_ERR_FULL;
}

/* Each second. After a failure the inventory repeats its request. True: again at once. */
static bool watch_items(struct rb_js *js, struct inplace_plan *plan)
{
    struct rb_js_inventory *const inventory = &plan->inventory;
    if (js->now_ns < plan->due_ns) {
        return false;
    }
    if (plan->counts[INPLACE_AWAITS_OWNER] > 0 && inventory->step == RB_JS_INVENTORY_IS_WHOLE) {
        rb_js_inventory_renew_marks(&js->inplace->access, inventory);
    }
    const enum rb_err err = rb_js_inventory_step(&js->inplace->access, inventory);
    if (err == RB_ERR_BUSY || err == RB_ERR_FULL) {
        return err == RB_ERR_FULL;
    }
    plan->due_ns = js->now_ns + RB_SECOND_NS;
    for (uint32_t i = 0; i < plan->item_count; i++) {
        struct inplace_item *const item = &plan->items[i];
        if (item->progress.state == INPLACE_AWAITS_OWNER && err == RB_OK) {
            rb_js_inplace_look_at_owner(js, plan, item);
        } else if (item->progress.state == INPLACE_RUNS &&
                   js->now_ns >= item->heard_ns + SILENCE_NS) {
            rb_js_inplace_set_state(js, plan, item, INPLACE_FAILED, "its shard does not answer");
        }
    }
    return false;
}

static void log_progress(const struct rb_js *js, struct inplace_plan *plan)
{
    const uint32_t *const counts = plan->counts;
    plan->logged_ns = js->now_ns;
    rb_log_inf(
        js->text_log,
        LOG_PREFIX "%s %" PRIu64 " s: %u of %u streams are recovered, %u exist, %u have failed, "
                   "%u wait for their owner",
        plan->step == PLAN_IS_DONE ? "done after" : "after",
        (js->now_ns - plan->begun_ns) / RB_SECOND_NS, counts[INPLACE_RECOVERED], plan->item_count,
        counts[INPLACE_EXISTS], counts[INPLACE_FAILED], counts[INPLACE_AWAITS_OWNER]);
}

static uint64_t run_items(struct rb_js *js, struct inplace_plan *plan)
{
    const uint32_t *const counts = plan->counts;
    const bool again = watch_items(js, plan);
    for (; plan->next < plan->item_count && counts[INPLACE_RUNS] < RUNNING_MAX; plan->next++) {
        if (plan->items[plan->next].progress.state == INPLACE_QUEUED) {
            give_order(js, plan, &plan->items[plan->next]);
        }
    }
    if (counts[INPLACE_AWAITS_OWNER] + counts[INPLACE_QUEUED] + counts[INPLACE_RUNS] == 0) {
        plan->step = PLAN_IS_DONE;
        plan->due_ns = js->now_ns + RESULT_KEPT_NS;
    }
    if (plan->step == PLAN_IS_DONE || js->now_ns >= plan->logged_ns + LOGGED_EACH_NS) {
        log_progress(js, plan);
    }
    return again                       ? js->now_ns
           : plan->due_ns > js->now_ns ? plan->due_ns
                                       : js->now_ns + RB_SECOND_NS;
}

uint64_t rb_js_inplace_plan_step(struct rb_js *js)
{
    struct inplace_plan *const plan = js->inplace->plan;
    if (plan == nullptr) {
        return UINT64_MAX;
    }
    if (plan->step == PLAN_LISTS) {
        return take_inventory(js, plan) || plan->step == PLAN_IS_DONE ? js->now_ns : UINT64_MAX;
    }
    if (plan->step == PLAN_RUNS) {
        return run_items(js, plan);
    }
    /* Further requests that have waited for it get its result within a moment. */
    plan->due_ns = plan->is_told ? rb_min(plan->due_ns, js->now_ns + RB_SECOND_NS) : plan->due_ns;
    const uint64_t due_ns = plan->due_ns;
    if (js->now_ns >= due_ns) {
        rb_js_inplace_plan_free(js);
        return UINT64_MAX;
    }
    return due_ns;
}
