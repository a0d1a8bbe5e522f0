/* accounts.c - a home opens and closes the API of its accounts, as their limits say (../accounts.c). */
#include "base/steps.h"
#include "core/account/account.h"
#include "js/api/api.h"
#include "js/consumer/consumer.h"
#include "js/consumer/tombstones.h"
#include "js/control/control.h"
#include "js/doc/short_hash.h"
#include "js/home/home.h"
#include "js/home/home_inside.h"
#include "js/meta/meta.h"

#define ACCOUNT_STEPS 32u /* about the number of subscriptions of an account's API */

void rb_js_account_turn_off(struct rb_js_account *own)
{
    own->enabled = false;
    rb_js_api_close(own);
    rb_js_tombstones_close(own);
}

static void serve(struct rb_js_account *own)
{
    const bool returns = own->returns && own->enabled;
    own->returns = false;
    if (!own->answers || own->js->closing) {
        rb_js_account_turn_off(own);
    } else if (rb_js_api_open(own) != RB_OK || (returns && rb_js_directs_reopen(own) != RB_OK)) {
        own->enabled = false;
        rb_js_account_lacks_memory(own->js, own->account);
    }
    if (own->gone) {
        rb_js_peer_usage_expire(own, UINT64_MAX);
        rb_list_append(&own->js->accounts.spare, &own->review_link);
    }
}

bool rb_js_accounts_turn(struct rb_js *js)
{
    const bool some = !rb_list_empty(&js->accounts.reviewed);
    for (struct rb_list *link; (link = rb_list_pop(&js->accounts.reviewed)) != NULL;) {
        serve(RB_CONTAINER(link, struct rb_js_account, review_link));
    }
    return some;
}

void rb_js_account_changed(struct rb_js *js, struct rb_account *account)
{
    rb_js_account_review(js, account);
    (void)rb_js_accounts_turn(js);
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
        rb_js_account_changed(js, account);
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
