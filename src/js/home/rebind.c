/* rebind.c - at an edge, the streams of a hub's account serve the local account that is bound to it.
 *
 * 1. Without a binding they serve an account that has no clients (core/account/bindings.h). The hub
 *    can still read, move and delete them.
 * 2. When a binding changes, streams and consumers go on, and only their subscriptions move.
 * 3. Two accounts may change places, so all leave theirs before any takes its new one.
 * 4. A state whose account the core has freed ends here, or it would return with its old binding.
 */
#include "core/account/bindings.h"
#include "core/deliver/request.h"
#include "js/consumer/consumer.h"
#include "js/home/home.h"
#include "js/home/home_inside.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign.h"
#include "js/meta/meta.h"

/* False: memory was refused for some. */
static bool move_subscriptions(struct rb_js_account *own, struct rb_account *from)
{
    bool whole = true;
    struct rb_list moving;
    rb_list_init(&moving);
    rb_list_splice(&moving, &own->subscriptions);
    for (struct rb_list *link; (link = rb_list_pop(&moving)) != NULL;) {
        struct rb_internal_sub *const internal =
            RB_CONTAINER(link, struct rb_internal_sub, of_owner);
        rb_inbox_moved(internal, own->account);
        if (rb_account_move_listener(from, own->account, internal) == RB_OK) {
            rb_list_append(&own->subscriptions, link);
        } else {
            whole = false;
        }
    }
    return whole;
}

static void take_offline(struct rb_js_account *own)
{
    rb_js_account_lacks_memory(own->js, own->account);
    rb_js_account_turn_off(own);
    RB_LIST_EACH (struct rb_js_stream, stream, &own->streams, link) {
        if (stream->phase == RB_JS_STREAM_SERVING) {
            rb_js_stream_go_offline(stream, "memory budget spent: its account has changed");
        }
    }
}

static void move(struct rb_js_account *own)
{
    struct rb_js *const js = own->js;
    struct rb_account *const from = own->account;
    struct rb_account *const to = rb_bindings_js_account(js->core, own->ledger->name);
    rb_js_watches_reset(own);
    if (to == NULL || !rb_js_account_attach(own, to) || !move_subscriptions(own, from)) {
        take_offline(own);
        return;
    }
    if (own->stream_count > 0 && rb_is_unbound_name(to->name)) {
        rb_log_wrn(js->text_log,
                   "JetStream: no remote is bound to the hub's account \"%.*s\", so its streams on "
                   "this server get no messages",
                   RB_S_ARG(own->ledger->name));
    }
    rb_js_account_review(js, to);
}

/* Their duties note the new binding (meta/listed.c). */
static void review_streams(struct rb_js_account *own)
{
    RB_LIST_EACH (struct rb_js_stream, stream, &own->streams, link) {
        rb_js_assign_review(stream);
    }
}

void rb_js_rebind(struct rb_js *js)
{
    char text[RB_UNBOUND_NAME_MAX];
    RB_LIST_EACH (struct rb_js_account, own, &js->accounts.all, link) {
        const bool placed = !own->hidden && js->accounts.by_id[rb_account_slot(own->id)] == own;
        const bool freed = placed && own->id != own->account->id; /* invariant 4 */
        own->moves = placed && !freed &&
                     !rb_slice_equal(own->account->name,
                                     rb_bindings_local_name(js->core, own->ledger->name, text));
        if (own->moves || freed) {
            js->accounts.by_id[rb_account_slot(own->id)] = NULL;
        }
        if (freed) {
            rb_js_account_retire(own);
        }
    }
    RB_LIST_EACH (struct rb_js_account, own, &js->accounts.all, link) {
        if (own->moves) {
            move(own);
        }
        if (own->moves || rb_is_unbound_name(own->account->name)) {
            review_streams(own);
        }
    }
    (void)rb_js_accounts_turn(js);
    rb_js_meta_rebound(js);
}
