/* interest.c - tells this cluster's interest to inbound connections, and another cluster's interest
 * to all shards.
 *
 * 1. An inbound connection gets "RS+" when a subject or queue group has its first subscriber in the
 *    cluster, and "RS-" when the last one has ended. Nothing is counted for that: the sublists know.
 * 2. A repeated "RS+" and an unknown "RS-" are harmless, also for nats-server. So the full list may
 *    be told in slices while it changes, if every change is told meanwhile.
 * 3. Interest of another cluster in an account that this server lacks is kept, since a reload may
 *    add the account. Interest of peers in such an account is told like any other.
 */
#include "cluster/gateway/gateway_inside.h"

#include <openssl/evp.h>

#include "cluster/link/message.h"
#include "core/account/leaf_interest.h"
#include "proto/subject.h"

/* Pending output of a connection that is told everything: above it waits for the other side. */
#define PENDING_HIGH (8u << 20)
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
    size_t cap = name.len / 3 * 4 + 5;
    uint8_t *text = rb_alloc(budget, cap);
    if (text == NULL) {
        rb_conn_want_end(&gateway->link.conn, RB_CLOSE_MEMORY, true);
        return;
    }
    struct rb_route_info info = {
        .gateway = rb_slice_text(rb_gateways_options(gateway->gateways)->name),
        .gateway_cmd = RB_GATEWAY_INTEREST_BEGINS,
        .gateway_cmd_payload =
            rb_slice_of(text, (size_t)EVP_EncodeBlock(text, name.ptr, (int)name.len)),
    };
    rb_link_write_info(&gateway->link, &info);
    info.gateway_cmd = RB_GATEWAY_INTEREST_ONLY;
    rb_link_write_info(&gateway->link, &info);
    rb_free(budget, text, cap);
}

static void write_interest(struct rb_gateway *gateway, const struct rb_account *account,
                           struct rb_slice subject, struct rb_slice queue, bool wanted)
{
    struct rb_gateway_account *entry = entry_of(gateway, account);
    if (entry == NULL) {
        return;
    }
    if (!entry->used && !gateway->about.ringbus) {
        switch_account(gateway, account->name);
    }
    entry->used = true;
    rb_link_send_interest(&gateway->link, &(struct rb_link_line){ .account = account->name },
                          subject, rb_queue_is_internal(queue) ? RB_S("") : queue, wanted);
}

/* False for the server's own queue names that draw no messages from other clusters. */
static bool is_told(struct rb_slice queue)
{
    return !rb_slice_equal(queue, RB_LOCAL_QUEUE) && !rb_queue_is_about_leader(queue);
}

/* Counts the sources of interest in the cluster, as far as invariant 1 needs: none, one, or more. */
static uint32_t count_sources(const struct rb_account *account, struct rb_slice subject,
                              struct rb_slice queue)
{
    struct rb_sublist *sublist = account->sublist;
    uint32_t count = 0, leaf_count;
    queue = rb_queue_is_internal(queue) ? RB_S("") : queue;
    if (sublist != NULL) {
        uint32_t peers = rb_sublist_peers_weight(sublist, subject, queue);
        count =
            rb_sublist_node_weight(sublist, subject, queue) + (queue.len == 0 ? peers : peers > 0);
    }
    if (sublist != NULL && queue.len == 0) {
        count += rb_sublist_node_weight(sublist, subject, RB_IMPORT_QUEUE) +
                 rb_sublist_node_weight(sublist, subject, RB_SERVER_QUEUE);
    }
    struct rb_sub_ref **refs = rb_leaf_interest_entries(account, subject, queue, &leaf_count);
    for (uint32_t i = 0; i < leaf_count && count < 2; i++) {
        const struct rb_leaf_entry *entry = rb_leaf_entry_of(refs[i]);
        count += entry->weight > 0 && (entry->flags & RB_LEAF_SPOKE) == 0;
    }
    return count;
}

void rb_gateways_tell_interest(void *ctx, struct rb_account *account,
                               const struct rb_interest_news *news)
{
    struct rb_gateways *gateways = ctx;
    if (news->source == RB_INTEREST_GATEWAY || !is_told(news->queue)) {
        return;
    }
    if (news->added) {
        rb_gateways_note_recent(gateways, account, news->subject);
    }
    if (gateways->inbound_count == 0) {
        return;
    }
    uint32_t count = count_sources(account, news->subject, news->queue);
    bool edge = count == 0 || (count == 1 && news->added);
    for (struct rb_gateway *gateway = NULL;
         (gateway = rb_gateway_next(gateways, gateway)) != NULL;) {
        if (rb_gateway_listens(gateway) && (edge || gateway->replaying)) {
            write_interest(gateway, account, news->subject, news->queue, count > 0);
        }
    }
}

static void replay_one(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                       const uint32_t *remote_weight)
{
    struct rb_gateway *gateway = ctx;
    const struct rb_account *account = gateway->link.conn.core->accounts[gateway->replay_at / 2];
    rb_steps_take(SUBJECT_STEPS);
    if (is_told(queue) && rb_conn_open(&gateway->link.conn) &&
        count_sources(account, subject, queue) > 0) {
        write_interest(gateway, account, subject, queue, true);
    }
}

/* Returns the sublist at which a replay is; NULL: there is nothing to tell. */
static struct rb_sublist *replayed(const struct rb_gateway *gateway)
{
    const struct rb_account *account = gateway->link.conn.core->accounts[gateway->replay_at / 2];
    return account == NULL || account->name.len == 0 ? NULL
           : gateway->replay_at % 2 == 0             ? account->sublist
           : account->leaf_interest != NULL          ? account->leaf_interest->sublist
                                                     : NULL;
}

static bool replay_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_gateway *gateway = RB_CONTAINER(chore, struct rb_gateway, replay);
    const struct rb_conn *conn = &gateway->link.conn;
    if (!rb_conn_open(conn) || rb_conn_pending(conn) > PENDING_HIGH) {
        return false; /* rb_gateway_resume_replay() resumes it */
    }
    while (steps > 0 && gateway->replay_at / 2 < conn->core->account_cap) {
        if (gateway->walk.sublist == NULL && replayed(gateway) != NULL) {
            rb_sublist_walk_begin(&gateway->walk, replayed(gateway));
        }
        steps -= gateway->walk.sublist == NULL;
        gateway->replay_at += !rb_sublist_walk_on(&gateway->walk, replay_one, gateway, &steps);
    }
    gateway->replaying = gateway->replay_at / 2 < conn->core->account_cap;
    return gateway->replaying;
}

void rb_gateway_stop_replay(struct rb_gateway *gateway)
{
    if (gateway->replaying) {
        rb_chore_cancel(&gateway->replay);
        rb_sublist_walk_end(&gateway->walk);
        gateway->replaying = false;
    }
}

void rb_gateway_replay(struct rb_gateway *gateway)
{
    rb_gateway_stop_replay(gateway);
    gateway->replaying = true;
    gateway->replay_at = 0;
    rb_chore_init(&gateway->replay, "telling a gateway what this cluster wants", replay_some);
    rb_gateway_resume_replay(gateway);
}

void rb_gateway_resume_replay(struct rb_gateway *gateway)
{
    struct rb_conn *conn = &gateway->link.conn;
    if (gateway->replaying && rb_conn_pending(conn) <= PENDING_HIGH / 2) {
        rb_chores_add(&conn->core->chores, &gateway->replay);
    }
}

/* Another cluster's interest */

static void set_interest(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                         uint32_t number, bool wanted)
{
    struct rb_core *core = account->core;
    uint32_t dest = RB_DEST_GATEWAYS + number;
    core->shards.interest(core->shards.ctx, account->id, subject, queue, dest, wanted);
    rb_account_remote(core, account->id, subject, queue, dest, wanted);
}

static bool has_interest(const struct rb_account *account, const struct rb_route_op *op,
                         uint32_t number)
{
    return account->gateway_interest != NULL &&
           rb_sublist_dest_weight(account->gateway_interest, op->subject, op->queue,
                                  RB_DEST_PEERS + number) > 0;
}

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
    if (entry == NULL || has_interest(account, op, gateway->ref.number) == wanted) {
        return;
    }
    uint32_t step = wanted ? 1 : UINT32_MAX;
    entry->used = true;
    entry->sub_count += step;
    entry->queue_count += op->queue.len > 0 ? step : 0;
    gateway->sub_count += wanted ? 1 : UINT64_MAX;
    rb_gateway_note_subject(gateway, op->subject);
    set_interest(account, op->subject, op->queue, gateway->ref.number, wanted);
    rb_conn_count_change(&gateway->link.conn);
}

static void sweep_one(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                      const uint32_t *remote_weight)
{
    struct rb_gateway_slot *slot = ctx;
    struct rb_core *core = slot->port.core;
    uint32_t number = (uint32_t)(slot - slot->gateways->slots);
    rb_steps_take(1);
    if (remote_weight[RB_DEST_PEERS + number] == 0) {
        return;
    }
    size_t len = subject.len + queue.len;
    uint8_t *text = core->mail_tight ? NULL : rb_alloc(NULL, len); /* the originals are freed */
    if (text == NULL) {
        slot->sweep_again = true;
        return;
    }
    subject.ptr = memcpy(text, subject.ptr, subject.len);
    if (queue.len > 0) {
        queue.ptr = memcpy(text + subject.len, queue.ptr, queue.len);
    }
    set_interest(core->accounts[slot->sweep_at], subject, queue, number, false);
    rb_free(NULL, text, len);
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
        if (slot->walk.sublist == NULL && account != NULL && account->gateway_interest != NULL) {
            rb_sublist_walk_begin(&slot->walk, account->gateway_interest);
        }
        slot->sweep_at += !rb_sublist_walk_on(&slot->walk, sweep_one, slot, &few);
    }
    slot->sweep_at = 0;
    slot->sweeping = slot->sweep_again;
    slot->sweep_again = false;
    if (slot->dialer != NULL) {
        rb_dialer_dial(slot->dialer);
    }
    return slot->sweeping;
}

void rb_gateway_sweep(struct rb_gateway_slot *slot)
{
    slot->sweeping = true;
    rb_chore_init(&slot->sweep, "forgetting what a gateway wanted", sweep_some);
    rb_chores_add(&slot->port.core->chores, &slot->sweep);
}
