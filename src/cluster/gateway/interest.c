/* interest.c - tells this cluster's interest to inbound connections, and puts another cluster's
 * into the interest tables.
 *
 * 1. An inbound connection gets "RS+" when a subject or queue group has its first subscriber in the
 *    cluster, and "RS-" when the last one has ended. Nothing is counted for that: the table knows.
 * 2. A repeated "RS+" and an unknown "RS-" are harmless, also for nats-server. So the full list may
 *    be told in slices while it changes, if every change is told meanwhile.
 * 3. Interest of another cluster in an account that this server lacks is kept, since a reload may
 *    add the account. Interest of peers in such an account is told like any other.
 */
#include "cluster/gateway/gateway_inside.h"

#include "base/base64.h"
#include "cluster/link/interest.h"
#include "cluster/link/message.h"
#include "core/account/leaf_interest.h"
#include "proto/subject.h"

#define SUBJECT_STEPS 2
#define FOREIGN_NAME_MAX 1024
#define SWEEP_STEPS 16 /* between two looks at the mail */

/* Returns what a connection knows of an account; NULL: memory was refused, and it ends. */
static struct rb_gateway_account *entry_of(struct rb_gateway *gateway,
                                           const struct rb_account *account)
{
    uint32_t at = rb_account_slot(account->id);
    if (!RB_GROW_TO(account->core->budget, gateway->accounts, gateway->account_cap, 16, at)) {
        rb_conn_want_end(&gateway->link.conn, RB_CLOSE_MEMORY, true);
        return NULL;
    }
    struct rb_gateway_account *entry = &gateway->accounts[at];
    if (entry->id != account->id) {
        *entry = (struct rb_gateway_account){ .id = account->id };
    }
    return entry;
}

/* This cluster's interest */

/* nats-server heeds plain interest only in accounts that were switched to interest-only mode. */
static void switch_account(struct rb_gateway *gateway, struct rb_slice name)
{
    struct rb_budget *budget = gateway->link.conn.core->budget;
    const size_t cap = RB_BASE64_LEN(name.len);
    uint8_t *text = rb_alloc(budget, cap);
    if (text == NULL) {
        rb_conn_want_end(&gateway->link.conn, RB_CLOSE_MEMORY, true);
        return;
    }
    struct rb_info info = {
        .gateway = rb_slice_text(rb_gateways_options(gateway->gateways)->name),
        .gateway_cmd = RB_GATEWAY_INTEREST_BEGINS,
        .gateway_cmd_payload = rb_base64_encode(name, text),
    };
    rb_link_write_info(&gateway->link, &info);
    info.gateway_cmd = RB_GATEWAY_INTEREST_ONLY;
    rb_link_write_info(&gateway->link, &info);
    rb_free(budget, text, cap);
}

static void write_interest(struct rb_gateway *gateway, const struct rb_account *account,
                           struct rb_slice subject, struct rb_slice queue, bool wanted)
{
    const struct rb_link_line line = { .account = account->name };
    if (rb_link_hides_lead(&gateway->link, queue)) {
        rb_link_fence_lead(&gateway->link, &gateway->mark, &line, subject, queue, wanted);
        return;
    }
    struct rb_gateway_account *entry = entry_of(gateway, account);
    if (entry == NULL) {
        return;
    }
    if (!entry->used && !gateway->about.ringbus) {
        switch_account(gateway, account->name);
    }
    entry->used = true;
    rb_link_send_interest(&gateway->link, &line, subject,
                          rb_queue_is_internal(queue) ? RB_S("") : queue, wanted);
}

uint64_t rb_gateways_listeners(void *ctx)
{
    const struct rb_gateways *gateways = ctx;
    return atomic_load(&rb_gateway_table_shared(gateways->table)->inbound_shards);
}

void rb_gateways_count_inbound(struct rb_gateways *gateways, bool in)
{
    gateways->inbound_count += in ? 1 : UINT32_MAX;
    if (gateways->inbound_count == in) {
        atomic_fetch_xor(&rb_gateway_table_shared(gateways->table)->inbound_shards,
                         UINT64_C(1) << gateways->core->options.shard_index);
    }
}

void rb_gateways_tell_interest(void *ctx, struct rb_account *account,
                               const struct rb_interest_notice *notice)
{
    struct rb_gateways *gateways = ctx;
    const struct rb_interest_key *key = &notice->key;
    if (gateways->inbound_count == 0) {
        return;
    }
    const bool wanted = rb_account_source_count(account, key->subject, key->queue) > 0;
    for (struct rb_gateway *gateway = NULL;
         (gateway = rb_gateway_next(gateways, gateway)) != NULL;) {
        if (rb_gateway_listens(gateway) &&
            (notice->added || !wanted || rb_replay_runs(&gateway->link.replay))) {
            write_interest(gateway, account, key->subject, key->queue, wanted);
        }
    }
}

static void replay_one(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    struct rb_gateway *gateway = rb_gateway_of(ctx);
    rb_steps_take(SUBJECT_STEPS);
    if (key->kind != RB_OF_GATEWAYS && (key->flags & RB_LEAF_SPOKE) == 0 &&
        !rb_queue_is_handover(key->queue) && rb_conn_open(&gateway->link.conn)) {
        write_interest(gateway, rb_replay_account(ctx), key->subject, key->queue, true);
    }
}

static bool replay_some(struct rb_link *link, uint32_t steps)
{
    return rb_replay_accounts(link, NULL, replay_one, steps);
}

void rb_gateway_replay(struct rb_gateway *gateway)
{
    rb_replay_begin(&gateway->link, replay_some, 0);
}

/* Another cluster's interest */

/* Invariant 3. NULL: no id or memory is left. */
static struct rb_account *any_account(struct rb_gateway *gateway, const struct rb_route_op *op)
{
    struct rb_core *core = gateway->link.conn.core;
    struct rb_account *account = rb_gateway_account(gateway, op);
    if (account == NULL && op->account.len < FOREIGN_NAME_MAX) {
        /* Other servers must leave slots for this server's own accounts. */
        account = rb_account_named(core, op->account, RB_ACCOUNTS_MAX / 2);
    }
    if (account == NULL && rb_core_may_log(core, &core->err_limit)) {
        rb_conn_log(&gateway->link.conn, RB_LOG_WRN,
                    "no room for interest in unknown account \"%.*s\": add that account by a "
                    "restart, not by a reload",
                    RB_S_ARG(op->account));
    }
    return account;
}

void rb_gateway_apply_interest(struct rb_gateway *gateway, const struct rb_route_op *op)
{
    bool wanted = op->kind == RB_ROUTE_SUB;
    if (!rb_subject_valid_sub(op->subject) || rb_queue_is_handover(op->queue)) {
        return;
    }
    struct rb_account *account = any_account(gateway, op);
    struct rb_gateway_account *entry = account == NULL ? NULL : entry_of(gateway, account);
    const struct rb_interest_key key = { .subject = op->subject,
                                         .queue = op->queue,
                                         .kind = RB_OF_GATEWAYS };
    const uint32_t dest = RB_DEST_PEERS + gateway->ref.number;
    if (entry == NULL || rb_account_weights(account, &key, dest).of_dest == wanted) {
        return;
    }
    entry->used = true;
    rb_gateway_note_subject(gateway, op->subject);
    if (rb_link_set_interest(&gateway->link, account, &key, dest, wanted ? 1U : 0U, true)) {
        const uint32_t step = wanted ? 1 : UINT32_MAX;
        entry->sub_count += step;
        entry->queue_count += op->queue.len > 0 ? step : 0;
        gateway->sub_count += wanted ? 1 : UINT64_MAX;
    }
    rb_conn_count_change(&gateway->link.conn);
}

static void sweep_one(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    const struct rb_gateway_slot *slot = ctx;
    const uint32_t number = (uint32_t)(slot - slot->gateways->slots);
    rb_steps_take(1);
    if (key->kind == RB_OF_GATEWAYS && (dests.peers >> number & 1) != 0) {
        (void)rb_account_remote(slot->port.core->accounts[slot->sweep_at], key,
                                RB_DEST_PEERS + number, 0);
    }
}

static bool sweep_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_gateway_slot *slot = RB_CONTAINER(chore, struct rb_gateway_slot, sweep);
    const struct rb_core *core = slot->port.core;
    for (uint32_t done = 0; slot->sweep_at < core->account_cap; done += SWEEP_STEPS) {
        const struct rb_account *account = core->accounts[slot->sweep_at];
        uint32_t few = SWEEP_STEPS;
        if (done >= steps || core->mail_tight || core->interest_behind != 0) {
            return true;
        }
        if (account == NULL || account->id == RB_ACCOUNT_NONE ||
            !rb_interest_has_kind(&account->record->interest, RB_OF_GATEWAYS) ||
            !rb_account_walk_table(account, &slot->walk, sweep_one, slot, &few)) {
            slot->walk = (struct rb_interest_walk){ 0 };
            slot->sweep_at++;
        }
    }
    slot->sweep_at = 0;
    slot->sweeping = false;
    if (slot->dialer != NULL) {
        rb_dialer_dial(slot->dialer);
    }
    return false;
}

void rb_gateway_sweep(struct rb_gateway_slot *slot)
{
    slot->sweeping = true;
    rb_chore_init(&slot->sweep, "forgetting what a gateway wanted", sweep_some);
    rb_chores_add(&slot->port.core->chores, &slot->sweep);
}
