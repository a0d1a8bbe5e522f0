/* interest.c - see interest.h. */
#include "cluster/link/interest.h"

#include "base/number.h"
#include "core/account/share.h"
#include "core/conn/admit.h"
#include "proto/protocol.h"
#include "ringbus/budget.h"

#define PLAIN_INTEREST_PARTS 16u
#define QUEUE_INTEREST_PARTS 8u

bool rb_link_admit_interest(struct rb_link *link, struct rb_slice subject, struct rb_slice queue)
{
    const struct rb_core *const core = link->conn.core;
    if (rb_budget_is_ample(core->budget)) {
        link->late_interest_bytes = 0;
        return true;
    }
    const uint64_t bytes = link->late_interest_bytes + rb_subscription_bytes(subject, queue);
    const uint32_t parts = queue.len == 0 ? PLAIN_INTEREST_PARTS : QUEUE_INTEREST_PARTS;
    if (bytes > rb_budget_left(core->budget) / parts) {
        return false;
    }
    link->late_interest_bytes = bytes;
    return true;
}

void rb_link_release_interest(struct rb_link *link, struct rb_slice subject, struct rb_slice queue)
{
    link->late_interest_bytes -=
        rb_min(link->late_interest_bytes, rb_subscription_bytes(subject, queue));
}

static bool admit_weight(struct rb_link *link, const struct rb_account *account,
                         const struct rb_interest_key *key, uint32_t dest, uint32_t weight)
{
    if (link->late_interest_bytes == 0 && rb_budget_is_ample(link->conn.core->budget)) {
        return true;
    }
    const bool known = rb_account_weights(account, key, dest).of_dest > 0;
    if (known && weight == 0) {
        rb_link_release_interest(link, key->subject, key->queue);
    }
    return known || weight == 0 || rb_link_admit_interest(link, key->subject, key->queue);
}

bool rb_link_set_interest(struct rb_link *link, struct rb_account *account,
                          const struct rb_interest_key *key, uint32_t dest, uint32_t weight,
                          bool may_widen)
{
    const struct rb_interest_key all = {
        .subject = RB_S(">"),
        .kind = key->kind == RB_OF_GATEWAYS ? RB_OF_GATEWAYS : RB_OF_CLUSTER,
    };
    const bool plain = key->queue.len == 0;
    if (link->lacks_interest && weight == 0 && plain && rb_slice_equal(key->subject, all.subject)) {
        return false; /* it may stand in */
    }
    if (admit_weight(link, account, key, dest, weight) &&
        rb_account_remote(account, key, dest, weight)) {
        return true;
    }
    link->lacks_interest = true;
    if (!plain || !may_widen) {
        rb_account_say_unknown(account, key);
        return false;
    }
    if (!rb_account_remote(account, &all, dest, 1)) { /* invariant 5 */
        rb_account_say_unknown(account, key);
        rb_link_fail(link, RB_CLOSE_MEMORY, "no memory is left for any of its interest");
        return false;
    }
    const struct rb_core *const core = link->conn.core;
    rb_shortage_report(rb_budget_shortages(core->budget), core->now_ns, RB_RESOURCE_MEMORY,
                       RB_GROWTH_SUBSCRIPTIONS,
                       "server \"%s\" gets all messages of account '%.*s' (memory_budget)",
                       link->peer_name, RB_S_ARG(account->name));
    return false;
}
