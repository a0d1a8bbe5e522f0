/* choose.c - which histories a plan recovers, and whether their owners have stopped.
 *
 * 1. Of the histories with one name the newest counts. If that was deleted, only a wish that leaves no doubt brings it back:
 *    one for its manifest, or for the stream if that has no other history.
 * 2. A mark of the owner that has not expired may be the last of a lost server. So the item waits until it expires, and
 *    fails if another one follows. A manifest of release 0.5.0 names no owner: then its own age counts, and the job looks
 *    for a newer one.
 */
#include "js/inplace/inplace_inside.h"

#include <stdlib.h>

#include "base/time_text.h"
#include "js/remote/remote.h"

constexpr uint64_t OWNER_WAIT_MOST_NS = 120 * RB_SECOND_NS; /* its clock may be ahead */

/* ---- invariant 2 ---- */

/* The servers of this cluster would have the name, if one of them had the stream. */
static uint64_t owned_until(const struct rb_js *js, const struct rb_js_inventory *inventory,
                            const struct rb_js_history *history)
{
    const struct rb_js_ownership *const own = &js->shared->ownership;
    uint64_t until_ns = history->owner == 0 ? history->newest_ns + rb_js_owners_lease_ns(js) : 0;
    for (uint32_t i = 0; i < inventory->mark_count; i++) {
        const struct rb_js_owner_mark *const mark = &inventory->marks[i];
        const bool is_ours = mark->store == own->store
                                 ? mark->run == own->run
                                 : mark->cluster != 0 && mark->cluster == own->cluster;
        if (!is_ours && rb_js_owner_mark_is_of(mark, history->owner)) {
            until_ns = rb_max(until_ns, mark->until_ns);
        }
    }
    return history->is_deleted ? 0 : until_ns;
}

void rb_js_inplace_look_at_owner(const struct rb_js *js, struct inplace_plan *plan,
                                 struct inplace_item *item)
{
    const uint64_t until_ns = owned_until(js, &plan->inventory, item->history);
    const struct rb_slice owner = item->history->owner_name;
    char time[RB_TIME_TEXT_MAX];
    if (item->until_ns != 0 && until_ns > item->until_ns) {
        rb_js_inplace_set_state(js, plan, item, INPLACE_FAILED,
                                "its owner \"%.*s\" still writes to the bucket; stop that first",
                                RB_S_ARG(owner));
    } else if (js->wall_ns >= until_ns || js->now_ns >= item->heard_ns + OWNER_WAIT_MOST_NS) {
        rb_js_inplace_set_state(js, plan, item, INPLACE_QUEUED, nullptr);
    } else if (item->until_ns == 0) {
        item->until_ns = until_ns;
        rb_js_inplace_set_state(
            js, plan, item, INPLACE_AWAITS_OWNER,
            "its owner \"%.*s\" may still write to the bucket; the recovery goes on at %s unless "
            "it does",
            RB_S_ARG(owner),
            rb_time_text((int64_t)((until_ns / RB_SECOND_NS + 1) * RB_SECOND_NS), 0, time));
    }
}

/* ---- invariant 1 ---- */

static int order_of_names(const struct rb_js_history *a, const struct rb_js_history *b)
{
    const int order = rb_slice_order(a->account, b->account);
    return order != 0 ? order : rb_slice_order(a->stream, b->stream);
}

/* The inventory has the newest first. */
static int by_name_and_age(const void *a, const void *b)
{
    const struct rb_js_history *const one = ((const struct inplace_item *)a)->history;
    const struct rb_js_history *const other = ((const struct inplace_item *)b)->history;
    const int order = order_of_names(one, other);
    return order != 0 ? order : (one > other) - (one < other);
}

static bool is_wished(const struct inplace_wish *wish, const struct rb_js_history *history)
{
    return history->count > 0 &&
           (history->err != RB_OK ||
            ((wish->account.len == 0 || rb_slice_equal(wish->account, history->account)) &&
             (wish->stream.len == 0 || rb_slice_equal(wish->stream, history->stream))));
}

static void reserve_name(const struct rb_js *js, struct inplace_plan *plan,
                         struct inplace_item *item)
{
    item->ledger = rb_js_ledger_hold(&js->homes->catalog, item->history->account);
    item->location =
        item->ledger == nullptr
            ? nullptr
            : rb_js_location_hold(item->ledger, item->history->stream, RB_JS_BEST_HOME);
    if (item->location == nullptr) {
        rb_js_inplace_set_state(js, plan, item, INPLACE_FAILED, "%s", rb_err_text(RB_ERR_MEMORY));
        return;
    }
    item->location->is_reserved = true;
    rb_js_inplace_look_at_owner(js, plan, item);
}

/* `older` has the further histories of the name. */
static void add_item(const struct rb_js *js, struct inplace_plan *plan,
                     const struct rb_js_history *history, const struct inplace_item *older,
                     uint32_t older_count)
{
    const struct inplace_wish *const wish = &plan->wish;
    const bool is_all = wish->stream.len == 0 && wish->manifest.len == 0;
    const struct rb_js_history *other = older_count > 0 && !is_all ? older[0].history : nullptr;
    for (uint32_t i = older_count; i > 0; i--) {
        other = older[i - 1].history->is_deleted ? other : older[i - 1].history;
    }
    if (history->is_deleted && is_all && other == nullptr) {
        return;
    }
    char path[RB_BUCKET_NAME_MAX];
    struct inplace_item *const item = &plan->items[plan->item_count++];
    *item = (struct inplace_item){ .history = history, .heard_ns = js->now_ns };
    plan->counts[item->progress.state]++;
    if (history->err != RB_OK) {
        const bool may_be_other = wish->manifest.len == 0 && (wish->account.len > 0 || !is_all);
        rb_js_inplace_set_state(js, plan, item, may_be_other ? INPLACE_SKIPPED : INPLACE_FAILED,
                                "the manifest %s", rb_js_why_unreadable(history->err));
    } else if (history->is_deleted && other != nullptr) {
        rb_js_inplace_set_state(
            js, plan, item, is_all ? INPLACE_SKIPPED : INPLACE_FAILED,
            "it was deleted, and an earlier stream of its name has the manifest "
            "\"%s\"; name the one that you want as \"manifest\"",
            rb_js_object_path(&other->manifest, path));
    } else {
        reserve_name(js, plan, item);
    }
}

bool rb_js_inplace_choose(struct rb_js *js, struct inplace_plan *plan)
{
    const struct rb_js_inventory *const inventory = &plan->inventory;
    struct inplace_item *const items =
        rb_arena_take(plan->arena, (inventory->history_count + 1) * sizeof(*items));
    if (items == nullptr) {
        return false;
    }
    uint32_t count = 0;
    for (uint32_t i = 0; i < inventory->history_count; i++) {
        items[count].history = &inventory->histories[i];
        count += is_wished(&plan->wish, &inventory->histories[i]);
    }
    qsort(items, count, sizeof(*items), by_name_and_age);
    plan->items = items; /* which takes the place of those that it has passed */
    for (uint32_t at = 0, end; at < count; at = end) {
        const struct rb_js_history *const newest = items[at].history;
        for (end = at + 1; end < count && newest->err == RB_OK &&
                           order_of_names(newest, items[end].history) == 0;) {
            end++;
        }
        add_item(js, plan, newest, &items[at + 1], end - at - 1);
    }
    return true;
}
