/* migrate.c - see migrate.h. */
#include "core/client/migrate.h"

#include "ringbus/check.h"
#include "base/number.h"
#include "base/steps.h"
#include "core/account/perms.h"
#include "core/client/client_inside.h"
#include "core/client/state.h"
#include "core/conn/admit.h"
#include "core/conn/buffers.h"
#include "core/conn/codec.h"
#include "core/conn/refusals.h"
#include "core/conn/segs.h"
#include "core/conn/stall.h"
#include "core/conn/throttle.h"

static constexpr uint32_t MIGRATE_PENDING_MAX = 4u << 20;

struct rb_migrating_sub {
    struct rb_sub *original, *twin;
    struct rb_slice subject, queue; /* in the source's sublist */
};

/* False while the shard validates or ends clients: one that moves would escape that. */
static bool is_settled(const struct rb_core *core)
{
    const bool validates =
        core->reload.before != nullptr || core->client_room->updates.done != nullptr;
    const bool ends_clients = core->lame_duck || core->client_room->shed_visit.next != nullptr;
    return !validates && !ends_clients && rb_budget_is_ample(core->budget);
}

/* The conditions that no pause brings about. */
static bool may_leave(const struct rb_conn *conn)
{
    const bool is_served =
        conn->client.state == RB_CONN_READY && rb_conn_open(conn) && !conn->done && !conn->failed;
    if (conn->client.kind != &rb_client_kind || !is_served) {
        return false;
    }
    const bool logs_in = conn->awaits_verdict || conn->pending != nullptr || conn->again != nullptr;
    const bool subs_can_move = conn->unchecked == 0 && conn->subs.count <= RB_MIGRATE_SUBS_MAX;
    const bool may_be_shed = rb_admit_is_reserved(conn) || rb_account_excess(conn->account) > 0;
    return !logs_in && subs_can_move && !may_be_shed && is_settled(conn->core);
}

bool rb_migrate_is_possible(const struct rb_conn *conn)
{
    const struct rb_core *const core = conn->core;
    struct rb_stream_handle unused;
    return may_leave(conn) &&
           rb_conn_pending(conn) <= rb_min(MIGRATE_PENDING_MAX, core->options.max_pending / 2) &&
           rb_transport_offer(core->transport, conn->id, &unused) != RB_ERR_UNSUPPORTED;
}

/* What original and twin have in common */

/* Makes the shard count what changes its owner, or stop counting it. */
static void count_belongings(struct rb_conn *conn, bool counts)
{
    rb_conn_count_bytes(conn, counts,
                        conn->client.identity.len + conn->client.proxy_key.len +
                            (conn->client.label == nullptr ? 0 : strlen(conn->client.label) + 1) +
                            (conn->client.about == nullptr ? 0 : conn->client.about->bytes));
    rb_codec_count(conn, counts);
    rb_refusals_count(conn, counts);
    rb_throttle_count(conn, counts);
    rb_conn_count_responses(conn, counts);
    (counts ? rb_counter_add : rb_counter_sub)(&conn->core->stats.conns, 1);
    (counts ? rb_counter_add : rb_counter_sub)(&conn->account->conn_count, conn->account_counted);
}

/* The one that is not the client any more takes no message, and leaves no line in the log. */
static void retire(struct rb_conn *conn)
{
    /* The other one owns all that `client` points to. */
    conn->client = (struct rb_conn_client){ .kind = conn->client.kind,
                                            .cid = conn->client.cid,
                                            .type = conn->client.type,
                                            .peer = conn->client.peer,
                                            .state = RB_CONN_CLOSING,
                                            .end_reason = RB_CLOSE_SHUTDOWN };
    conn->counted = conn->account_counted = false;
    rb_stall_review(conn);
    rb_wheel_disarm(&conn->core->wheel, &conn->timer);
    rb_wheel_disarm(&conn->core->wheel, &conn->write_timer);
    rb_transport_forget(conn->core->transport, conn->id);
}

static bool take_interest_step(const struct rb_core *core, uint32_t *steps)
{
    const bool may = *steps > 0 && !core->mail_tight && core->interest_behind == 0;
    *steps -= may;
    return may;
}

/* False: it still has subscriptions. */
static bool free_retired(struct rb_conn *conn, uint32_t *steps)
{
    while (conn->subs.count > 0) {
        if (!take_interest_step(conn->core, steps)) {
            return false;
        }
        (void)rb_conn_drop_subs(conn, 1);
    }
    conn->core->unclosed_count--;
    rb_conn_drop_output(conn);
    rb_conn_free(conn);
    return true;
}

/* The client's input, output and end wait no longer. */
static void end_migration(struct rb_conn *conn)
{
    conn->move.state = RB_CONN_STAYS;
    conn->stall.excused_bytes = rb_max(conn->stall.excused_bytes, rb_conn_pending(conn));
    rb_conn_unpause(conn);
    rb_effects_want(&conn->core->effects, &conn->effect,
                    rb_conn_open(conn) ? RB_CONN_WANT_FLUSH : RB_CONN_WANT_END);
}

/* The source */

void rb_migrate_pause(struct rb_migration *migration, struct rb_conn *conn)
{
    *migration = (struct rb_migration){ .original = conn, .account = conn->account->id };
    conn->move.state = RB_CONN_PAUSES;
    conn->paused = true;
    rb_conn_stall(conn);
    rb_list_remove(&conn->stalled_link);
    /* Releases the block of a finished operation, to which receivers may refer. */
    (void)rb_parse_next(&conn->client.parser, &(struct rb_slice){ nullptr, 0 },
                        &(struct rb_op){ 0 });
}

/* Two shards cannot count towards one maximum. The inbox of a single request is worth waiting for.
 * Without echo, the twin of a queue member would draw messages that it must refuse. */
static enum rb_err check_movable_subs(const struct rb_conn *conn)
{
    uint32_t at = 0;
    for (const struct rb_sub *sub; (sub = rb_map_next(&conn->subs, &at)) != nullptr;) {
        if (sub->max != 0) {
            return sub->max == 1 ? RB_ERR_BUSY : RB_ERR_LIMIT;
        }
        if (!conn->client.echo && rb_sublist_queue(&sub->ref).len > 0) {
            return RB_ERR_LIMIT;
        }
    }
    return RB_OK;
}

/* Lists the original's subscriptions for the target to copy. From here on the cut selects their messages. */
static enum rb_err list_subs(struct rb_migration *migration)
{
    const struct rb_conn *const conn = migration->original;
    if (conn->subs.count == 0) {
        return RB_OK;
    }
    migration->subs = rb_alloc(conn->core->budget, conn->subs.count * sizeof(*migration->subs));
    if (migration->subs == nullptr) {
        return RB_ERR_MEMORY;
    }
    uint32_t at = 0;
    for (struct rb_sub *sub; (sub = rb_map_next(&conn->subs, &at)) != nullptr;) {
        sub->flags |= RB_SUB_SELECTS;
        migration->subs[migration->sub_count++] =
            (struct rb_migrating_sub){ .original = sub,
                                       .subject = rb_sublist_subject(&sub->ref),
                                       .queue = rb_sublist_queue(&sub->ref) };
    }
    return RB_OK;
}

enum rb_err rb_migrate_offer(struct rb_migration *migration)
{
    struct rb_conn *const conn = migration->original;
    if (conn->move.state == RB_CONN_ORIGINAL) {
        return RB_OK;
    }
    if (!may_leave(conn)) {
        return RB_ERR_CANCELED;
    }
    /* An answer that passes through this shard could be overtaken by a later one. */
    if (!rb_list_empty(&conn->awaited) ||
        (conn->client.codec != nullptr && rb_codec_wire(conn->client.codec) != nullptr)) {
        return RB_ERR_BUSY;
    }
    enum rb_err err = rb_transport_offer(conn->core->transport, conn->id, &migration->stream);
    if (err == RB_OK) {
        err = rb_codec_input_bytes(conn->client.codec) > 0 ? RB_ERR_CANCELED
                                                           : check_movable_subs(conn);
    }
    if (err == RB_OK) {
        err = list_subs(migration);
    }
    if (err == RB_OK) {
        rb_assert(!conn->sending);
        conn->move.state = RB_CONN_ORIGINAL;
        migration->state = *conn;
    }
    return err;
}

static void forget_original(struct rb_migration *migration, struct rb_core *core)
{
    rb_free(core->budget, migration->subs, migration->sub_count * sizeof(*migration->subs));
    migration->original = nullptr;
}

void rb_migrate_stay(struct rb_migration *migration)
{
    for (uint32_t i = 0; i < migration->sub_count; i++) {
        migration->subs[i].original->flags &= (uint8_t)~RB_SUB_SELECTS;
    }
    end_migration(migration->original);
    forget_original(migration, migration->original->core);
}

void rb_migrate_depart(struct rb_migration *migration)
{
    struct rb_conn *const conn = migration->original;
    count_belongings(conn, false);
    for (struct rb_buf *buf = conn->held_head; buf != nullptr; buf = buf->next) {
        rb_buf_export(buf);
    }
    if (conn->client.parser.hold != nullptr) {
        rb_buf_export(conn->client.parser.hold);
    }
    for (const struct rb_seg *seg = conn->seg_head; seg != nullptr; seg = seg->next) {
        if (seg->buf->ref_count == 1) { /* the target copies the others */
            rb_buf_export(seg->buf);
        }
    }
    migration->state = *conn;
    migration->owes_info = conn->core->client_room->tell_visit.next != nullptr;
    conn->held_head = conn->held_tail = conn->client.parser.hold = nullptr;
    conn->seg_head = conn->seg_tail = nullptr;
    conn->pending_bytes = 0;
    conn->responses = nullptr;
    retire(conn);
}

bool rb_migrate_clear(struct rb_migration *migration, uint32_t *steps)
{
    struct rb_core *const core = migration->original->core;
    struct rb_conn *const state = &migration->state;
    while (state->seg_head != nullptr) {
        struct rb_seg *const seg = rb_segs_pop(&state->seg_head, &state->seg_tail);
        if (seg->buf != nullptr) {
            rb_buf_release(seg->buf);
        }
        rb_pool_release(&core->seg_pool, seg);
    }
    if (!free_retired(migration->original, steps)) {
        return false;
    }
    forget_original(migration, core);
    return true;
}

/* The target */

/* The original keeps its input and output until it departs. */
static void init_twin(struct rb_conn *twin, const struct rb_conn_client *client,
                      struct rb_account *account, struct rb_conn_id id)
{
    struct rb_core *const core = account->core;
    *twin = (struct rb_conn){ .client = *client,
                              .account = account,
                              .paused = true,
                              .round = core->reload.round,
                              .move.state = RB_CONN_TWIN };
    twin->client.parser.pool = &core->bufs;
    twin->client.parser.hold = nullptr;
    rb_conn_attach(twin, core, id);
    rb_transport_set_user(core->transport, id, twin);
    rb_list_append(&core->conns, &twin->link_all);
    rb_list_append(&account->conns, &twin->account_link);
    rb_account_serve(account);
}

/* False: refused, perhaps with a twin. */
static bool make_twin(struct rb_migration *migration, struct rb_core *core)
{
    struct rb_account *const account = rb_account_get(core, migration->account);
    const bool takes_clients = account != nullptr && account->policy != nullptr && is_settled(core);
    if (!takes_clients ||
        (migration->state.client.codec != nullptr && !rb_codec_need_scratch(core))) {
        return false;
    }
    struct rb_conn *const twin = rb_pool_acquire(&core->conn_pool);
    if (twin == nullptr) {
        return false;
    }
    struct rb_conn_id id;
    if (rb_transport_adopt(core->transport, &migration->stream, &id) != RB_OK) {
        rb_pool_release(&core->conn_pool, twin);
        return false;
    }
    init_twin(twin, &migration->state.client, account, id);
    migration->twin = twin;
    return rb_conn_copy_perms(twin, migration->state.perms);
}

static bool copy_sub(struct rb_conn *twin, struct rb_migrating_sub *sub)
{
    const struct rb_op op = { .subject = sub->subject,
                              .queue = sub->queue,
                              .sid = rb_slice_of(sub->original->sid, sub->original->sid_len) };
    rb_steps_take(1);
    if (rb_conn_subscribe(twin, &op, (sub->original->flags & RB_SUB_FILTER) != 0) != RB_OK) {
        return false;
    }
    sub->twin = rb_map_find(&twin->subs, rb_slice_hash(op.sid), op.sid);
    sub->twin->flags |= RB_SUB_SELECTS;
    return rb_budget_is_ample(twin->core->budget);
}

bool rb_migrate_prepare(struct rb_migration *migration, struct rb_core *core, uint32_t *steps)
{
    if (!migration->refused && migration->twin == nullptr) {
        migration->refused = !make_twin(migration, core);
    }
    struct rb_conn *const twin = migration->twin;
    while (!migration->refused && twin->subs.count < migration->sub_count) {
        if (!take_interest_step(core, steps)) {
            return false;
        }
        migration->refused = !copy_sub(twin, &migration->subs[twin->subs.count]);
    }
    if (migration->refused && twin != nullptr) {
        if (twin->client.state != RB_CONN_CLOSING) {
            retire(twin);
        }
        if (!free_retired(twin, steps)) {
            return false;
        }
        migration->twin = nullptr;
    }
    return true;
}

/* Puts the original's output before the twin's. Returns the bytes that it has copied. */
static uint64_t take_output(struct rb_conn *twin, struct rb_seg *first)
{
    struct rb_seg *const head = twin->seg_head, *const tail = twin->seg_tail;
    uint64_t copied_bytes = 0;
    twin->seg_head = twin->seg_tail = nullptr;
    for (struct rb_seg *seg = first; seg != nullptr; seg = seg->next) {
        if (seg->buf->pool != nullptr) {
            rb_conn_write(twin, rb_slice_of(seg->buf->data + seg->offset, seg->len));
            copied_bytes += seg->len;
            continue;
        }
        rb_buf_adopt(&twin->core->bufs, seg->buf);
        if (!rb_conn_write_ref(twin, seg->buf, seg->offset, seg->len)) {
            rb_conn_want_end(twin, RB_CLOSE_MEMORY, true);
        }
        rb_buf_release(seg->buf);
        seg->buf = nullptr;
    }
    if (head != nullptr) {
        rb_segs_append(&twin->seg_head, &twin->seg_tail, head);
        twin->seg_tail = tail;
    }
    return copied_bytes;
}

static void take_input(struct rb_conn *twin, const struct rb_conn *state)
{
    twin->held_head = state->held_head;
    twin->held_tail = state->held_tail;
    twin->client.parser.hold = state->client.parser.hold;
    for (struct rb_buf *buf = twin->held_head; buf != nullptr; buf = buf->next) {
        rb_buf_adopt(&twin->core->bufs, buf);
    }
    if (twin->client.parser.hold != nullptr) {
        rb_buf_adopt(&twin->core->bufs, twin->client.parser.hold);
    }
}

uint64_t rb_migrate_arrive(struct rb_migration *migration)
{
    struct rb_conn *const twin = migration->twin;
    const struct rb_conn *const state = &migration->state;
    struct rb_responses *const later = twin->responses;
    twin->responses = state->responses;
    twin->counted = state->counted;
    twin->account_counted = state->account_counted;
    count_belongings(twin, true);
    rb_conn_merge_responses(twin, later);
    twin->out_msgs += state->out_msgs;
    twin->out_bytes += state->out_bytes;
    twin->stall.count += state->stall.count;
    twin->client.active_ns = rb_max(twin->client.active_ns, state->client.active_ns);
    for (uint32_t i = 0; i < migration->sub_count; i++) {
        migration->subs[i].twin->delivered += migration->subs[i].original->delivered;
        migration->subs[i].twin->flags &= (uint8_t)~RB_SUB_SELECTS;
    }
    if (state->client.end_reason !=
        RB_CLOSE_NONE) { /* its -ERR is the last thing that the client gets */
        rb_conn_drop_output(twin);
        rb_conn_want_end(twin, state->client.end_reason, state->drop_output);
    } else {
        rb_wheel_arm(&twin->core->wheel, &twin->timer, state->timer.due_ns);
    }
    take_input(twin, state);
    const uint64_t copied_bytes = take_output(twin, state->seg_head);
    rb_stall_count_window(twin, state->stall.window_bytes);
    if (migration->owes_info) {
        (void)rb_conn_tell_info(twin, false);
    }
    rb_buffers_watch(twin);
    end_migration(twin);
    return copied_bytes;
}
