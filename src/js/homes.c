/* homes.c - see homes.h. */
#include "js/homes.h"

#include <stdlib.h>

/* An account cannot change its home, so only the first ones share home 0. */
#define TOGETHER_ACCOUNTS 16u

enum rb_err rb_js_homes_create(const struct rb_js_homes_options *options,
                               struct rb_js_homes **ret_homes)
{
    rb_assert(options->shard_count > 0 && options->shard_count <= options->home_count &&
              options->home_count <= RB_SHARDS_MAX);
    struct rb_js_homes *homes = calloc(1, sizeof(*homes));
    const struct rb_js_relay_options relay = { options->shard_count, options->wake, options->ctx };
    if (homes == NULL || rb_js_relay_create(&relay, &homes->relay) != RB_OK) {
        free(homes);
        return RB_ERR_MEMORY;
    }
    homes->options = *options;
    rb_js_catalog_init(&homes->catalog, options->shard_count, options->home_count, options->loads);
    for (uint32_t i = 0; i < options->home_count; i++) {
        rb_js_inbox_init(&homes->inboxes[i]);
    }
    *ret_homes = homes;
    return RB_OK;
}

void rb_js_homes_destroy(struct rb_js_homes *homes)
{
    if (homes == NULL) {
        return;
    }
    for (uint32_t i = 0; i < homes->options.home_count; i++) {
        rb_js_inbox_deinit(&homes->inboxes[i]);
    }
    rb_js_relay_destroy(homes->relay);
    rb_js_catalog_deinit(&homes->catalog);
    free(homes);
}

void rb_js_homes_wake(const struct rb_js_homes *homes, uint32_t home)
{
    if (homes->options.wake != NULL) {
        homes->options.wake(homes->options.ctx, home % homes->options.shard_count);
    }
}

/* Each home sets its bit. The one that sets the last wakes all shards, whose homes wait for the milestone. */
bool rb_js_homes_reach(struct rb_js_homes *homes, uint32_t home, enum rb_js_milestone milestone)
{
    /* Homes beyond the shards only give their streams away at the start, so they have no lead to give up. */
    const uint32_t awaited_count =
        milestone == RB_JS_HOME_FOLLOWS ? homes->options.shard_count : homes->options.home_count;
    const uint64_t awaited = UINT64_MAX >> (64 - awaited_count);
    const uint64_t own = (UINT64_C(1) << home) & awaited;
    const uint64_t before = atomic_fetch_or(&homes->reached[milestone], own);
    const bool all_have = (before | own) == awaited;
    if (all_have && before != awaited) {
        for (uint32_t shard = 0; shard < homes->options.shard_count; shard++) {
            rb_js_homes_wake(homes, shard);
        }
    }
    return all_have;
}

/* The first caller chooses the home for all accounts whose names hash alike. A slot has that home plus one. */
uint32_t rb_js_account_home(struct rb_js_homes *homes, struct rb_slice account)
{
    if (homes->options.loads == NULL) {
        return rb_js_hashed_home(homes, account);
    }
    _Atomic uint8_t *const slot =
        &homes->account_homes[rb_slice_hash(account) % RB_JS_ACCOUNT_BUCKETS];
    uint8_t none = 0;
    if (*slot == none) {
        const uint32_t count = homes->chosen_count;
        const uint32_t home =
            count < TOGETHER_ACCOUNTS ? 0 : count % homes->options.loads->core_count;
        homes->chosen_count += atomic_compare_exchange_strong(slot, &none, (uint8_t)(home + 1));
    }
    return *slot - 1u;
}
