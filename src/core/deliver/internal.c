/* internal.c - functions of the server that take a message, called after its receivers have
 * it (deliver.c, invariants 3 and 5). */
#include "core/deliver/deliver_inside.h"

#include "core/conn/conn.h"
#include "core/deliver/answer.h"
#include "core/deliver/publisher.h"
#include "core/deliver/state.h"
#include "core/deliver/trace.h"
#include "ringbus/check.h"

static bool run_internal(struct rb_account *account, struct rb_sub *sub, const struct rb_msg *msg,
                         uint64_t phase)
{
    const struct rb_internal_sub *internal = RB_CONTAINER(sub, struct rb_internal_sub, sub);
    if ((msg->trace != NULL && !internal->traces && rb_trace_only(msg->trace)) ||
        rb_answer_is_misdirected(msg)) {
        return false;
    }
    if (internal->set != NULL && internal->set->divert != NULL) {
        internal->set->divert(internal->set->ctx, internal, msg, phase);
        return true;
    }
    return internal->take(account, internal->ctx, msg);
}

/* Calls the importer's function with the message as the importer sees it. */
static bool run_imported(const struct rb_delivery *d, struct rb_shadow *shadow, uint64_t phase)
{
    const struct rb_msg *const msg = d->msg;
    uint8_t subject[SUBJECT_MAX];
    size_t len = rb_shadow_subject(shadow, msg->subject, subject, sizeof(subject));
    if (len == 0) {
        return false;
    }
    struct rb_msg mapped = *msg;
    struct rb_buf *buf = NULL;
    if (msg->trace != NULL && !shadow->import->allow_trace) {
        buf = rb_trace_redirect(shadow->into->core, msg, RB_TRACE_DISABLED, &mapped);
        if (buf == NULL) {
            return false;
        }
        mapped.trace = NULL;
    }
    mapped.subject = rb_slice_of(subject, len);
    mapped.flags = (mapped.flags & (uint8_t)~RB_MSG_HANDOVER) | RB_MSG_UNCHECKED;
    struct rb_buf *const cleaned = rb_publisher_export(d->account, &mapped);
    bool taken = run_internal(shadow->into, shadow->of, &mapped, phase);
    rb_publisher_release(cleaned);
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return taken;
}

bool rb_delivery_run_internals(struct rb_delivery *d)
{
    struct rb_core *core = d->core;
    struct rb_internal_calls calls = { core->internal_calls, d->internals, d->internal_count };
    const uint64_t phase = rb_cut_matched_in(&core->cut);
    bool taken = false;
    core->cut.in_mail = false; /* this shard matches what they publish */
    core->internal_calls = &calls;
    if (core->deliver_room->import_depth == 0) {
        core->deliver_room->nested_imports = 0;
    }
    for (uint32_t i = 0; i < d->internal_count; i++) {
        struct rb_sub *sub = d->internals[i];
        if (sub != NULL) {
            taken |= (sub->flags & RB_SUB_SHADOW) != 0
                         ? run_imported(d, RB_CONTAINER(sub, struct rb_shadow, sub), phase)
                         : run_internal(d->account, sub, d->msg, phase);
        }
    }
    core->internal_calls = calls.outer;
    if (d->internals != d->internals_small) {
        rb_free(core->budget, d->internals, d->internal_cap * sizeof(struct rb_sub *));
    }
    return taken;
}

static bool grow_internals(struct rb_delivery *d)
{
    struct rb_budget *budget = d->core->budget;
    size_t bytes = d->internal_cap * sizeof(struct rb_sub *);
    struct rb_sub **grown = rb_alloc(budget, 2 * bytes);
    if (grown == NULL) {
        return false;
    }
    memcpy(grown, d->internals, bytes);
    if (d->internals != d->internals_small) {
        rb_free(budget, d->internals, bytes);
    }
    d->internals = grown;
    d->internal_cap *= 2;
    return true;
}

void rb_delivery_note_internal(struct rb_delivery *d, struct rb_sub *sub)
{
    if (d->internal_count < d->internal_cap || grow_internals(d)) {
        d->internals[d->internal_count++] = sub;
    } else if (rb_core_may_log(d->core, &d->core->err_limit)) {
        rb_log_err(d->core->log,
                   "memory budget spent: some streams and services did not get messages");
    }
}
