/* trim.c - a shard gives back the memory that its past work has left behind.
 *
 * A while after some work it frees the slabs of connections and subscriptions that have gone. If it
 * has been quiet meanwhile, it also frees all that it keeps for the next burst. An idle shard sets no timer.
 */
#include "server/shard/shard_inside.h"

#include "base/duration.h"
#include "base/number.h"
#include "core/account/account.h"
#include "ringbus/budget.h"
#include "server/jetstream/jetstream.h"

#define TRIM_PAUSE_NS (5 * RB_SECOND_NS)
#define WORK_TURNS 64u
#define WORK_BYTES (256u << 10)
#define QUIET_TURNS 4096u /* in one pause */

/* True, as the next two: there is more to do. */
static bool trim_sublists(struct rb_shard *shard, uint32_t steps)
{
    const struct rb_core *const core = &shard->core;
    for (uint32_t left = steps; shard->trim.account_at < core->account_cap; left--) {
        const struct rb_account *const account = core->accounts[shard->trim.account_at];
        if (left == 0 || (account != NULL && account->sublist != NULL &&
                          rb_sublist_sweep(account->sublist, steps))) {
            return true;
        }
        shard->trim.account_at++;
    }
    return false;
}

static bool trim_spares(struct rb_shard *shard, uint32_t steps)
{
    struct rb_core *const core = &shard->core;
    if ((shard->jetstream != NULL && rb_jetstream_part_trim(shard->jetstream, steps)) ||
        rb_pool_trim(&core->seg_pool, steps) || rb_transport_trim(core->transport, steps)) {
        return true;
    }
    rb_core_drop_shared_blocks(core);
    rb_bufpool_trim(&core->bufs, 0);
    if (shard->count > 1) {
        rb_mail_trim(shard->options.shared->mail, shard->index);
    }
    rb_budget_rest(core->budget);
    return false;
}

static bool trim_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_shard *const shard = RB_CONTAINER(chore, struct rb_shard, trim.chore);
    struct rb_core *const core = &shard->core;
    if (shard->stopping) {
        return false;
    }
    if (trim_sublists(shard, steps) || rb_pool_trim(&core->sub_pool, steps) ||
        rb_pool_trim(&core->conn_pool, steps) || rb_pool_trim(&core->leaf_entry_pool, steps) ||
        (shard->trim.quiet && trim_spares(shard, steps))) {
        return true;
    }
    if (shard->trim.quiet) { /* else the next trim is due at once */
        shard->trim.turn = core->turn;
        shard->trim.used_bytes = core->budget->used_bytes;
    }
    return false;
}

static void begin_trim(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_shard_trim *const trim = RB_CONTAINER(timer, struct rb_shard_trim, timer);
    trim->quiet = core->turn - trim->turn < QUIET_TURNS;
    trim->account_at = 0;
    rb_chores_add(&core->chores, &trim->chore);
}

void rb_shard_trim_later(struct rb_shard *shard)
{
    struct rb_core *const core = &shard->core;
    struct rb_shard_trim *const trim = &shard->trim;
    if (core->budget == NULL || core->budget->pool == NULL || rb_chore_waits(&trim->chore)) {
        return;
    }
    const uint64_t used = core->budget->used_bytes;
    trim->used_bytes = trim->used_bytes == 0 ? used : trim->used_bytes;
    if (core->turn - trim->turn >= WORK_TURNS ||
        rb_max(used, trim->used_bytes) - rb_min(used, trim->used_bytes) >= WORK_BYTES) {
        trim->turn = core->turn;
        rb_wheel_arm(&core->wheel, &trim->timer, core->now_ns + TRIM_PAUSE_NS);
    }
}

void rb_shard_trim_init(struct rb_shard *shard)
{
    rb_timer_init(&shard->trim.timer, RB_TIMER_TRIM);
    rb_chore_init(&shard->trim.chore, "freeing unused memory", trim_some);
    shard->core.on_timer[RB_TIMER_TRIM] = begin_trim;
}
