/* accounts.c - JetStream state of accounts: found by id, enabled and disabled by the server's
 * configuration. */
#include <string.h>

#include "base/steps.h"
#include "core/account/account.h"
#include "js/api/api.h"
#include "js/consumer/consumer.h"
#include "js/control/control.h"
#include "js/doc/short_hash.h"
#include "js/home/home_inside.h"
#include "js/meta/meta.h"
#include "js/stream/stream_inside.h"
#include "proto/subject.h"
#include "ringbus/check.h"

#define ACCOUNT_STEPS 32u /* about the number of subscriptions of an account's API */
#define TIERS_BYTES (RB_JS_TIERS * sizeof(struct rb_js_limits))

static bool name_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(((const struct rb_js_stream *)item)->name, key);
}

static uint64_t name_hash(const void *item)
{
    return rb_slice_hash(((const struct rb_js_stream *)item)->name);
}

struct rb_js_account *rb_js_account_of(struct rb_js *js, const struct rb_account *account)
{
    uint32_t slot = rb_account_slot(account->id);
    return account->id != RB_ACCOUNT_NONE && slot < js->by_id_cap ? js->by_id[slot] : NULL;
}

static void init(struct rb_js *js, struct rb_account *account, struct rb_js_account *own)
{
    own->js = js;
    own->account = account;
    own->id = account->id;
    rb_list_init(&own->streams);
    rb_list_init(&own->sources);
    rb_list_init(&own->requests.all);
    rb_list_init(&own->requests.transfers);
    rb_list_init(&own->requests.gathers);
    rb_list_init(&own->requests.listings);
    rb_list_init(&own->requests.fenced);
    rb_js_admit_init(own);
    rb_map_init(&own->stream_map, js->budget, 0, name_equal, name_hash);
    rb_js_watches_init(own);
    rb_js_assignments_init(own);
    rb_list_append(&js->accounts, &own->link);
}

static struct rb_js_account *add(struct rb_js *js, struct rb_account *account)
{
    uint32_t slot = rb_account_slot(account->id);
    struct rb_js_account *own = RB_GROW_TO(js->budget, js->by_id, js->by_id_cap, 64, slot)
                                    ? rb_alloc(js->budget, sizeof(*own))
                                    : NULL;
    if (own != NULL) {
        init(js, account, own);
        js->by_id[slot] = own;
    }
    return own;
}

struct rb_js_account *rb_js_account_need(struct rb_js *js, struct rb_account *account)
{
    struct rb_js_account *own = rb_js_account_of(js, account);
    if (own != NULL && own->id == account->id) {
        return own;
    }
    struct rb_js_ledger *ledger = rb_js_ledger_hold(&js->homes->catalog, account->record->name);
    if (ledger == NULL) {
        return NULL;
    }
    if (own != NULL) { /* of an account that had no streams, and has gone */
        rb_js_account_turn_off(own);
        rb_js_remote_usage_expire(own, UINT64_MAX);
        rb_js_ledger_release(own->ledger);
        own->id = account->id;
        own->hash[0] = '\0';
    } else if ((own = add(js, account)) == NULL) {
        rb_js_ledger_release(ledger);
        return NULL;
    }
    own->ledger = ledger;
    own->is_home = rb_js_account_home(js->homes, ledger->name) == js->options.home;
    return own;
}

struct rb_js_account *rb_js_account_named(struct rb_js *js, struct rb_slice name)
{
    struct rb_account *account = rb_account_find(js->core, name);
    account = account != NULL ? account : rb_account_named(js->core, name, RB_ACCOUNTS_MAX);
    struct rb_js_account *own = account == NULL ? NULL : rb_js_account_of(js, account);
    if (account == NULL || (own != NULL && own->id == account->id)) {
        return own;
    }
    own = rb_js_account_need(js, account);
    if (own != NULL) {
        rb_js_account_changed(js, account);
    }
    return own;
}

/* The account of the core is a name and nothing else: no client can be in it, even if the
 * configuration has an account of that name. */
struct hidden {
    struct rb_js_account own;
    struct rb_account account;
    struct rb_js_ledger ledger; /* in no catalog */
};

struct rb_js_account *rb_js_account_hidden(struct rb_js *js)
{
    if (js->hidden == NULL) {
        struct hidden *hidden = rb_alloc(js->budget, sizeof(*hidden));
        if (hidden != NULL) {
            hidden->account = (struct rb_account){ .core = js->core,
                                                   .id = UINT32_MAX,
                                                   .name = RB_S(RB_JS_META_ACCOUNT) };
            hidden->own.hidden = true;
            hidden->ledger.name = hidden->account.name;
            hidden->own.ledger = &hidden->ledger;
            init(js, &hidden->account, &hidden->own);
            js->hidden = &hidden->own;
        }
    }
    return js->hidden;
}

void rb_js_account_free(struct rb_js_account *own)
{
    struct rb_js *js = own->js;
    rb_map_deinit(&own->stream_map);
    rb_js_assignments_free(own);
    rb_map_deinit(&own->admitting);
    rb_free(js->budget, own->tiers, TIERS_BYTES);
    if (!own->hidden) {
        rb_js_ledger_release(own->ledger);
    }
    rb_map_deinit(&own->watches); /* empty: all consumers are gone */
    js->hidden = own->hidden ? NULL : js->hidden;
    rb_free(js->budget, own, own->hidden ? sizeof(struct hidden) : sizeof(*own));
}

struct rb_slice rb_js_account_hash(struct rb_js_account *account)
{
    if (account->hash[0] == '\0' && !rb_js_short_hash(account->ledger->name, account->hash)) {
        return rb_slice_of(NULL, 0);
    }
    return rb_slice_of(account->hash, RB_JS_ACCOUNT_HASH_LEN);
}

void rb_js_account_turn_off(struct rb_js_account *own)
{
    own->enabled = false;
    rb_js_api_close(own);
}

/* True if the account imports `$JS.API`; the exporting account then answers. */
static bool imports_api(const struct rb_account *account)
{
    for (uint32_t i = 0; i < account->imports.service_count; i++) {
        if (rb_subject_overlap(rb_sublist_subject(&account->imports.services[i].internal.sub.ref),
                               RB_S("$JS.API.>"))) {
            return true;
        }
    }
    return false;
}

/* False: memory refused. */
static bool set_limits(struct rb_js_account *own, const struct rb_js_limits limits[1 + RB_JS_TIERS])
{
    rb_free(own->js->budget, own->tiers, TIERS_BYTES);
    own->limits = limits[0];
    own->tiers = limits[0].tier_mask == 0 ? NULL : rb_alloc(own->js->budget, TIERS_BYTES);
    if (own->tiers != NULL) {
        memcpy(own->tiers, &limits[1], TIERS_BYTES);
    }
    return own->tiers != NULL || limits[0].tier_mask == 0;
}

/* Enables or disables JetStream for an account. The home of an account without JetStream answers
 * API requests with an error, unless the account imports the API. Other homes know only accounts that they have had to do with. */
static void look_at(struct rb_js *js, struct rb_account *account)
{
    struct rb_js_limits limits[1 + RB_JS_TIERS];
    struct rb_js_account *own = rb_js_account_of(js, account);
    bool on = js->options.limits(js->options.ctx, account->id, limits);
    bool answers = on || (account->policy != NULL && !imports_api(account));
    if (!answers ||
        (own == NULL && rb_js_account_home(js->homes, account->name) != js->options.home)) {
        if (own != NULL) {
            rb_js_account_turn_off(own);
        }
        return;
    }
    own = rb_js_account_need(js, account);
    if (own != NULL) {
        const bool returns = on && !own->enabled;
        own->enabled = on;
        if ((!on || set_limits(own, limits)) && rb_js_api_open(own) == RB_OK &&
            (!returns || rb_js_directs_reopen(own) == RB_OK)) {
            return;
        }
        own->enabled = false;
    }
    rb_log_err(js->text_log, "memory budget spent: JetStream is off for account \"%.*s\"",
               RB_S_ARG(account->name));
}

void rb_js_account_changed(struct rb_js *js, struct rb_account *account)
{
    if (js->ready_to_serve && !js->closing) {
        look_at(js, account);
    }
}

bool rb_js_accounts_changed(struct rb_js *js, uint32_t *at, uint32_t *steps)
{
    struct rb_core *core = js->core;
    if (js->ready_to_serve) {
        rb_js_meta_open(js);
    }
    for (; js->ready_to_serve && !js->closing && *at < core->account_cap; (*at)++) {
        struct rb_account *account = core->accounts[*at];
        if (account == NULL || account->name.len == 0) {
            continue;
        }
        if (*steps == 0) {
            return false;
        }
        *steps -= *steps < ACCOUNT_STEPS ? *steps : ACCOUNT_STEPS;
        rb_steps_take(ACCOUNT_STEPS);
        look_at(js, account);
    }
    return true;
}

void rb_js_interest(struct rb_js *js, struct rb_account *account, struct rb_slice subject)
{
    struct rb_js_account *own = rb_js_account_of(js, account);
    if (own != NULL) {
        rb_js_watches_interest(own, subject);
    }
}
