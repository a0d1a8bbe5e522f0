/* setup.c - a shard's core: start, new settings, end; and the limits that all its connections
 * share. */
#include "core/client/state.h"
#include "core/conn/state.h"
#include "core/core.h"

#include "base/steps.h"
#include "core/account/leaf_interest.h"
#include "core/account/replies.h"
#include "core/account/account.h"
#include "core/conn/conn.h"
#include "core/client/client_inside.h"
#include "core/deliver/latency_remote.h"
#include "core/account/perms.h"
#include "core/client/pending.h"
#include "core/client/settle.h"
#include "core/deliver/service.h"
#include "core/deliver/state.h"
#include "core/deliver/trace.h"
#include "core/conn/visit.h"
#include "proto/s2.h"
#include "proto/ws.h"
#include "ringbus/check.h"

#define LOG_INTERVAL_NS UINT64_C(1000000000)
#define LOG_BURST 20

static void take_options(struct rb_core *core)
{
    uint32_t index = core->options.shard_index;
    core->options = core->settings->options;
    core->options.shard_index = index;
}

/* Gives the core the accounts of its settings, and no others but those that have a JWT.
 * RB_ERR_MEMORY: some are missing. */
static enum rb_err put_accounts(struct rb_core *core)
{
    const struct rb_policy *policy = core->settings->policy;
    enum rb_err err = RB_OK;
    for (uint32_t i = 0; i < policy->account_count; i++) {
        const struct rb_account *account = rb_account_get(core, policy->accounts[i].id);
        if (account == NULL || rb_account_claims(account) == NULL) {
            err = rb_account_put(core, policy, i) == RB_OK ? err : RB_ERR_MEMORY;
        }
    }
    for (uint32_t i = 0; i < core->account_cap; i++) {
        struct rb_account *account = core->accounts[i];
        if (account != NULL && account->policy != NULL && account->policy->claims == NULL &&
            account->source != policy) {
            rb_account_remove(account);
        }
    }
    return err;
}

/* Settles accounts and validates connections. True: there is more to do. */
static bool apply_some(struct rb_core *core, uint32_t steps)
{
    struct rb_reload *turn = &core->reload;
    for (; turn->account_at < core->account_cap; turn->account_at++) {
        struct rb_account *account = core->accounts[turn->account_at];
        if (account == NULL || (!account->stale && account->settling == NULL)) {
            continue;
        }
        if (steps == 0 || rb_settle_some(turn->settling, account, &steps)) {
            return true;
        }
        rb_steps_take(ACCOUNT_STEPS);
        steps -= ACCOUNT_STEPS < steps ? ACCOUNT_STEPS : steps;
        turn->err = turn->err == RB_OK ? turn->settling->err : turn->err;
    }
    for (; turn->conn_at != &core->conns; steps--) {
        struct rb_conn *conn = RB_CONTAINER(turn->conn_at, struct rb_conn, link_all);
        if (steps == 0) {
            return true;
        }
        turn->conn_at = turn->conn_at->next;
        rb_steps_take(1);
        rb_client_revalidate(conn);
    }
    const struct rb_core_settings *before = turn->before;
    turn->before = NULL;
    turn->conn_at = NULL;
    rb_core_settings_release(before);
    rb_accounts_sweep(core);
    turn->done(turn->ctx, turn->err);
    return false;
}

static bool reload_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_core, reload.chore);
    /* Changes are told to other shards, which needs room in their mail. */
    return core->mail_tight || apply_some(core, steps);
}

static void say_skipped(struct rb_core *core, struct rb_timer *timer)
{
    rb_core_say_skipped(core);
}

enum rb_err rb_core_init(struct rb_core *core, struct rb_core_rooms *rooms)
{
    core->account_room = &rooms->account_room;
    core->conn_room = &rooms->conn_room;
    core->deliver_room = &rooms->deliver_room;
    core->client_room = &rooms->client_room;
    rooms->account_room.core = rooms->conn_room.core = rooms->client_room.core = core;
    rb_bufpool_init(&core->bufs, core->budget);
    rb_pool_init(&core->conn_pool, core->budget, sizeof(struct rb_conn), 32);
    rb_pool_init(&core->sub_pool, core->budget, sizeof(struct rb_sub), 128);
    rb_pool_init(&core->seg_pool, core->budget, sizeof(struct rb_seg), 128);
    rb_pool_init(&core->leaf_entry_pool, core->budget, sizeof(struct rb_leaf_entry), 128);
    rb_effects_init(&core->effects);
    rb_chores_init(&core->chores);
    rb_accounts_init(core);
    rb_replies_init(core);
    rb_conns_init(core);
    rb_logins_init(core);
    rb_updates_init(core);
    rb_chore_init(&core->client_room->tell, "telling clients of a change", rb_conn_tell_some);
    rb_chore_init(&core->check, "checking subscriptions after a reload", rb_conn_check_some);
    rb_list_init(&core->checking);
    rb_list_init(&core->deliver_room->responses);
    core->take_request = rb_service_take_request;
    core->turn = 1; /* no connection has this value in full_turn */
    core->now_ns = rb_env_now(core->env);
    rb_wheel_init(&core->wheel, core->now_ns);
    core->err_limit = core->login_limit =
        (struct rb_log_limit){ .interval_ns = LOG_INTERVAL_NS, .burst = LOG_BURST };
    rb_timer_init(&core->log_timer, RB_TIMER_LOG);
    core->on_timer[RB_TIMER_LOG] = say_skipped;
    core->on_timer[RB_TIMER_RESPONSE] = rb_service_timer;
    core->on_timer[RB_TIMER_TRACE] = rb_trace_timer;
    take_options(core);
    rb_chore_init(&core->reload.chore, "a reload", reload_some);
    core->reload.settling = rb_alloc(core->budget, sizeof(struct rb_settling));
    if (core->reload.settling == NULL) {
        return RB_ERR_MEMORY;
    }
    enum rb_err err = put_accounts(core);
    for (uint32_t i = 0; i < core->account_cap; i++) {
        if (core->accounts[i] != NULL && core->accounts[i]->stale) {
            enum rb_err failed = rb_settle(core->accounts[i]);
            err = err == RB_OK ? failed : err;
        }
    }
    return err;
}

void rb_core_apply_begin(struct rb_core *core, const struct rb_core_settings *settings,
                         void (*done)(void *ctx, enum rb_err err), void *ctx)
{
    struct rb_reload *turn = &core->reload;
    rb_assert(turn->before == NULL && core->client_room->updates.done == NULL);
    turn->before = core->settings;
    turn->done = done;
    turn->ctx = ctx;
    turn->account_at = 0;
    turn->conn_at = core->conns.next;
    turn->round++;
    core->change_count++;
    rb_chores_add(&core->chores, &turn->chore);
    core->settings = settings;
    take_options(core);
    core->reload.err = put_accounts(core);
    rb_perms_cache_drop(core); /* the cached sources are in the old policy */
}

void rb_core_apply_finish(struct rb_core *core)
{
    rb_updates_finish(core);
    if (core->reload.before != NULL) {
        rb_chore_cancel(&core->reload.chore);
        while (apply_some(core, UINT32_MAX)) {
        }
    }
}

void rb_core_deinit(struct rb_core *core)
{
    rb_assert(rb_list_empty(&core->conns) && core->unclosed_count == 0);
    rb_core_apply_finish(core);
    rb_core_drop_shared_blocks(core);
    rb_traces_deinit(core);
    rb_far_requests_deinit(core);
    rb_services_deinit(core);
    rb_replies_deinit(core);
    rb_accounts_deinit(core);
    rb_free(core->budget, core->reload.settling, sizeof(struct rb_settling));
    rb_perms_cache_drop(core);
    rb_ws_deflater_destroy(core->conn_room->deflater);
    rb_s2_packer_destroy(core->conn_room->packer);
    rb_visits_deinit(core);
    rb_feeders_deinit(core);
    rb_map_deinit(&core->conn_room->logins);
    rb_zones_deinit(&core->client_room->zones);
    rb_free(core->budget, core->conn_room->scratch, RB_CORE_SCRATCH);
    rb_free(core->budget, core->conn_room->join, RB_CORE_JOIN);
    rb_core_settings_release(core->settings);
    rb_pool_deinit(&core->conn_pool);
    rb_pool_deinit(&core->sub_pool);
    rb_pool_deinit(&core->seg_pool);
    rb_pool_deinit(&core->leaf_entry_pool);
    rb_bufpool_deinit(&core->bufs);
    rb_bufpool_deinit(&core->buffers.link_bufs);
}
