/* accounts.c - a home's state for each account: made when it is first needed, and found by id or name.
 *
 *   made, or taken from the spare ones --> reviewed: limits read --> listed in `reviewed` --> API opened or closed
 *   its slot goes to another account   --> gone, listed in `reviewed` --> API closed --> spare
 *
 * Any room may need an account. The top room serves its API, and empties `reviewed` in each turn (home/accounts.c).
 * Requests that outlive an account point to its state, so that is reused and not freed.
 */
#include "js/accounts.h"

#include <string.h>

#include "core/account/bindings.h"
#include "core/account/domain.h"
#include "js/doc/short_hash.h"
#include "proto/subject.h"
#include "js/js.h"

#define TIERS_BYTES (RB_JS_TIERS * sizeof(struct rb_js_limits))
#define UNLIMITED { -1, -1, -1, -1, -1, -1, -1 } /* of a hub's account that is not bound here */

#define CHORES_AT_ONCE 8u

void rb_js_accounts_init(struct rb_js *js)
{
    rb_list_init(&js->accounts.all);
    rb_list_init(&js->accounts.reviewed);
    rb_list_init(&js->accounts.spare);
    rb_list_init(&js->accounts.orphans);
}

struct rb_js_account *rb_js_account_of(struct rb_js *js, const struct rb_account *account)
{
    uint32_t slot = rb_account_slot(account->id);
    return account->id != RB_ACCOUNT_NONE && slot < js->accounts.by_id_cap
               ? js->accounts.by_id[slot]
               : NULL;
}

/* The oldest few take turns: a long one does not block the others, and few answers are half written. */
static bool run_chores(struct rb_chore *all, uint32_t steps)
{
    struct rb_js_account *const own = RB_CONTAINER(all, struct rb_js_account, chore);
    struct rb_list *const link = rb_list_pop(&own->chores);
    if (link == NULL) {
        return false;
    }
    struct rb_chore *const chore = RB_CONTAINER(link, struct rb_chore, link);
    if (chore->run(chore, steps) && !rb_chore_waits(chore)) {
        struct rb_list *next = own->chores.next;
        for (uint32_t i = 1; i < CHORES_AT_ONCE && next != &own->chores; i++) {
            next = next->next;
        }
        rb_list_append(next, link);
    }
    if (rb_list_empty(&own->chores)) {
        return false;
    }
    all->name = RB_CONTAINER(own->chores.next, struct rb_chore, link)->name;
    return true;
}

void rb_js_account_add_chore(struct rb_js_account *own, struct rb_chore *chore)
{
    if (rb_list_empty(&own->chores)) {
        own->chore.name = chore->name;
    }
    if (!rb_chore_waits(chore)) {
        rb_list_append(&own->chores, &chore->link);
    }
    rb_chores_add(&own->js->core->chores, &own->chore);
}

static void init(struct rb_js *js, struct rb_account *account, struct rb_js_account *own)
{
    own->js = js;
    own->account = account;
    own->id = account->id;
    rb_list_init(&own->streams);
    rb_list_init(&own->sources);
    rb_list_init(&own->subscriptions);
    rb_list_init(&own->tombstones);
    rb_list_init(&own->requests.all);
    rb_list_init(&own->requests.transfers);
    rb_list_init(&own->requests.gathers);
    rb_list_init(&own->requests.listings);
    rb_list_init(&own->requests.fenced);
    rb_list_init(&own->requests.pauses);
    rb_list_init(&own->requests.paused);
    rb_list_init(&own->queue.link);
    rb_list_init(&own->queue.waiting);
    rb_list_init(&own->queue.held);
    rb_list_init(&own->chores);
    rb_chore_init(&own->chore, "", run_chores);
    rb_list_init(&own->tickets);
    rb_list_init(&own->assignments);
    rb_list_init(&own->review_link);
    rb_list_append(&js->accounts.all, &own->link);
}

static void list_reviewed(struct rb_js_account *own)
{
    if (rb_list_empty(&own->review_link)) {
        rb_list_append(&own->js->accounts.reviewed, &own->review_link);
    }
}

/* NULL: memory refused. */
static struct rb_js_account *acquire(struct rb_js *js, struct rb_account *account)
{
    struct rb_list *const spare = rb_list_pop(&js->accounts.spare);
    struct rb_js_account *const own = spare != NULL
                                          ? RB_CONTAINER(spare, struct rb_js_account, review_link)
                                          : rb_alloc(js->budget, sizeof(*own));
    if (spare != NULL) {
        rb_js_ledger_release(own->ledger);
        own->account = account;
        own->id = account->id;
        own->hash[0] = '\0';
        own->gone = false;
    } else if (own != NULL) {
        init(js, account, own);
    }
    return own;
}

void rb_js_account_retire(struct rb_js_account *own)
{
    own->gone = true;
    own->enabled = own->answers = false;
    list_reviewed(own);
}

static void take_slot(struct rb_js_account *own)
{
    struct rb_js_account *const former = rb_js_account_of(own->js, own->account);
    if (former != NULL) { /* of an account that had no streams */
        rb_js_account_retire(former);
    }
    own->js->accounts.by_id[rb_account_slot(own->id)] = own;
}

struct rb_js_account *rb_js_account_need(struct rb_js *js, struct rb_account *account)
{
    struct rb_js_account *const former = rb_js_account_of(js, account);
    if (former != NULL && former->id == account->id) {
        return former;
    }
    const uint32_t slot = rb_account_slot(account->id);
    struct rb_js_ledger *const ledger =
        rb_js_ledger_hold(&js->homes->catalog, rb_bindings_js_name(js->core, account->name));
    if (ledger == NULL) {
        return NULL;
    }
    struct rb_js_account *const own =
        RB_GROW_TO(js->budget, js->accounts.by_id, js->accounts.by_id_cap, 64, slot)
            ? acquire(js, account)
            : NULL;
    if (own == NULL) {
        rb_js_ledger_release(ledger);
        return NULL;
    }
    take_slot(own);
    own->ledger = ledger;
    own->is_home = rb_js_account_home(js->homes, ledger->name) == js->options.home;
    return own;
}

struct rb_js_account *rb_js_account_named(struct rb_js *js, struct rb_slice name)
{
    struct rb_account *account = rb_bindings_js_account(js->core, name);
    struct rb_js_account *own = account == NULL ? NULL : rb_js_account_of(js, account);
    if (account == NULL || (own != NULL && own->id == account->id)) {
        return own;
    }
    own = rb_js_account_need(js, account);
    if (own != NULL) {
        rb_js_account_review(js, account);
    }
    return own;
}

bool rb_js_account_attach(struct rb_js_account *own, struct rb_account *account)
{
    struct rb_js *const js = own->js;
    if (!RB_GROW_TO(js->budget, js->accounts.by_id, js->accounts.by_id_cap, 64,
                    rb_account_slot(account->id))) {
        return false;
    }
    own->account->hold_count -= own->hold_count;
    account->hold_count += own->hold_count;
    own->account = account;
    own->id = account->id;
    take_slot(own);
    return true;
}

void rb_js_account_hold(struct rb_js_account *own)
{
    own->hold_count++;
    (void)rb_account_hold(own->account);
}

void rb_js_account_release(struct rb_js_account *own)
{
    own->hold_count--;
    rb_account_release(own->account);
}

enum rb_err rb_js_listen(struct rb_js_account *own, struct rb_slice subject,
                         struct rb_internal_sub *internal)
{
    const enum rb_err err = rb_account_listen(own->account, subject, internal);
    if (err == RB_OK) {
        rb_list_append(&own->subscriptions, &internal->of_owner);
    }
    return err;
}

bool rb_js_inbox_open(struct rb_inbox *inbox, struct rb_js_account *own, struct rb_sub_set *set,
                      rb_inbox_take *take, void *ctx, const char *name)
{
    if (!rb_inbox_is_open(inbox) && rb_inbox_open(inbox, own->account, take, ctx, "%s", name)) {
        rb_list_append(&own->subscriptions, &inbox->internal.of_owner);
        inbox->internal.set = set;
        rb_list_append(&set->subs, &inbox->internal.of_set);
    }
    return rb_inbox_is_open(inbox);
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
    if (js->accounts.hidden == NULL) {
        struct hidden *hidden = rb_alloc(js->budget, sizeof(*hidden));
        if (hidden != NULL) {
            hidden->account = (struct rb_account){ .core = js->core,
                                                   .id = UINT32_MAX,
                                                   .name = RB_S(RB_JS_META_ACCOUNT) };
            hidden->own.hidden = true;
            hidden->ledger.name = hidden->account.name;
            hidden->own.ledger = &hidden->ledger;
            init(js, &hidden->account, &hidden->own);
            js->accounts.hidden = &hidden->own;
        }
    }
    return js->accounts.hidden;
}

void rb_js_account_free(struct rb_js_account *own)
{
    struct rb_js *js = own->js;
    rb_list_remove(&own->queue.link);
    rb_chore_cancel(&own->chore);
    rb_map_deinit(&own->stream_map);
    rb_list_remove(&own->review_link);
    rb_map_deinit(&own->admitting);
    rb_free(js->budget, own->tiers, TIERS_BYTES);
    if (!own->hidden) {
        rb_js_ledger_release(own->ledger);
    }
    rb_map_deinit(&own->watches); /* empty: all consumers are gone */
    js->accounts.hidden = own->hidden ? NULL : js->accounts.hidden;
    rb_free(js->budget, own, own->hidden ? sizeof(struct hidden) : sizeof(*own));
}

struct rb_slice rb_js_account_hash(struct rb_js_account *account)
{
    if (account->hash[0] == '\0' && !rb_js_short_hash(account->ledger->name, account->hash)) {
        return rb_slice_of(NULL, 0);
    }
    return rb_slice_of(account->hash, RB_JS_ACCOUNT_HASH_LEN);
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

void rb_js_account_lacks_memory(struct rb_js *js, const struct rb_account *account)
{
    js->accounts.lacked_memory = true;
    rb_log_err(js->text_log, "memory budget spent: JetStream is off for account \"%.*s\"",
               RB_S_ARG(account->name));
}

static void note_neighbours(const struct rb_js_account *own)
{
    struct rb_js_shared *const shared = own->js->shared;
    if (own->enabled && !shared->has_neighbours) {
        const uint64_t hash = rb_slice_hash(own->ledger->name);
        uint64_t first = 0;
        if (!atomic_compare_exchange_strong(&shared->first_account, &first, hash) &&
            first != hash) {
            shared->has_neighbours = true;
        }
    }
}

/* The home of an account without JetStream answers API requests with an error, unless the account imports the API.
 * Other homes know only the accounts that they have needed. */
void rb_js_account_review(struct rb_js *js, struct rb_account *account)
{
    if (!js->ready_to_serve || js->closing) {
        return;
    }
    const struct rb_slice name = rb_bindings_js_name(js->core, account->name);
    if (name.len == 0) {
        return; /* the core refuses its requests (core/deliver/extension.c) */
    }
    struct rb_js_limits limits[1 + RB_JS_TIERS] = { UNLIMITED };
    struct rb_js_account *own = rb_js_account_of(js, account);
    const bool on = rb_is_unbound_name(account->name)
                        ? own != NULL && own->id == account->id
                        : js->options.limits(js->options.ctx, account->id, limits);
    const bool answers =
        on || (account->policy != NULL && !imports_api(account) && !rb_domain_is_open(account));
    if (own == NULL && (!answers || rb_js_account_home(js->homes, name) != js->options.home)) {
        return;
    }
    own = answers ? rb_js_account_need(js, account) : own;
    if (own != NULL) {
        own->returns |= on && !own->enabled;
        own->enabled = on && set_limits(own, limits);
        own->answers = answers;
        note_neighbours(own);
        list_reviewed(own);
    }
    if (own == NULL || own->enabled != on) {
        rb_js_account_lacks_memory(js, account);
    }
}

static void add_to(_Atomic int64_t *sum, int64_t more)
{
    if (more != 0) {
        atomic_fetch_add_explicit(sum, more, memory_order_relaxed);
    }
}

void rb_js_tally_flush(struct rb_js *js)
{
    struct rb_js_tally *tally = &js->accounts.tally;
    if (tally->account == NULL) {
        return;
    }
    for (uint32_t memory = 0; memory < 2; memory++) {
        tally->account->bytes += tally->bytes[memory];
        add_to(&tally->account->ledger->bytes[memory], tally->bytes[memory]);
        add_to(&tally->account->ledger->replicated_bytes[tally->tier][memory],
               tally->replicated_bytes[memory]);
        add_to(memory ? &js->shared->memory : &js->shared->storage, tally->bytes[memory]);
    }
    add_to(&js->shared->messages, tally->messages);
    *tally = (struct rb_js_tally){ .waits = tally->waits };
}
