/* core.c - the limits and shared memory of a shard's core, which every room uses. */
#include "core/core.h"

#include "tls/tls.h"

static void release_block_tls(struct rb_block_tls *tls)
{
    rb_tls_context_release(tls->accept);
    rb_tls_context_release(tls->dial);
    for (uint32_t i = 0; i < tls->remote_count; i++) {
        rb_tls_context_release(tls->remotes[i]);
        rb_tls_context_release(tls->proxies[i]);
    }
}

void rb_core_settings_release(const struct rb_core_settings *settings)
{
    struct rb_core_settings *own = (struct rb_core_settings *)(uintptr_t)settings;
    if (own == NULL || atomic_fetch_sub_explicit(&own->ref_count, 1, memory_order_acq_rel) != 1) {
        return;
    }
    rb_policy_release(own->policy);
    rb_tls_context_release(own->tls);
    rb_tls_context_release(own->ws_tls);
    rb_tls_context_release(own->mqtt_tls);
    rb_tls_context_release(own->route_accept);
    rb_tls_context_release(own->route_dial);
    release_block_tls(&own->leaf_tls);
    release_block_tls(&own->gateway_tls);
    struct rb_arena *arena = own->arena;
    rb_arena_destroy(arena); /* `own` is in the arena */
}

void rb_core_say_skipped(struct rb_core *core)
{
    struct rb_log_limit *errors = &core->err_limit, *logins = &core->login_limit;
    if (errors->skipped_count + logins->skipped_count > 0) {
        rb_log_wrn(
            core->log, "Left out of the log: %llu more errors of clients, %llu more refused logins",
            (unsigned long long)errors->skipped_count, (unsigned long long)logins->skipped_count);
        errors->skipped_count = logins->skipped_count = 0;
    }
}

bool rb_core_may_log(struct rb_core *core, struct rb_log_limit *limit)
{
    uint64_t skipped;
    if (core->now_ns >= limit->last_ns + limit->interval_ns) {
        rb_core_say_skipped(core);
    }
    if (rb_log_limit_pass(limit, core->now_ns, &skipped)) {
        return true;
    }
    if (!rb_timer_armed(&core->log_timer)) {
        rb_wheel_arm(&core->wheel, &core->log_timer, limit->last_ns + limit->interval_ns);
    }
    return false;
}

void rb_core_drop_shared_blocks(struct rb_core *core)
{
    for (uint32_t i = 0; i < RB_CORE_SHARED_BLOCKS; i++) {
        if (core->shared_blocks[i] != NULL) {
            rb_buf_release(core->shared_blocks[i]);
            core->shared_blocks[i] = NULL;
        }
    }
}

uint32_t rb_core_listener_type(const struct rb_core *core, uint32_t listener)
{
    if (listener == RB_LISTENER_IN_PROCESS) {
        return RB_TYPE_IN_PROCESS;
    }
    for (uint32_t i = 0; core->listener_types != NULL && i < RB_LISTENERS_MAX; i++) {
        uint64_t entry = atomic_load_explicit(&core->listener_types[i], memory_order_relaxed);
        if (entry != 0 && (uint32_t)entry == listener) {
            return (uint32_t)(entry >> 32);
        }
    }
    return RB_TYPE_STANDARD;
}
