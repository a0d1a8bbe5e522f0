/* internal.c - functions of the server that take a message, called after its receivers have
 * it (deliver.c, invariants 3 and 5). */
#include "core/deliver/deliver_inside.h"

#include "core/conn/conn.h"
#include "core/deliver/trace.h"
#include "ringbus/check.h"

static bool run_special(struct rb_account *account, struct rb_sub *sub, const struct rb_msg *msg)
{
    const struct rb_special *special = RB_CONTAINER(sub, struct rb_special, sub);
    return (msg->trace == NULL || special->traces || !rb_trace_only(msg->trace)) &&
           special->take(account, special->ctx, msg);
}

/* Calls the importer's function with the message as the importer sees it. */
static bool run_imported(struct rb_shadow *shadow, const struct rb_msg *msg)
{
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
    bool taken = run_special(shadow->into, shadow->of, &mapped);
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return taken;
}

bool rb_delivery_run_specials(struct rb_delivery *d)
{
    struct rb_core *core = d->core;
    struct rb_special_run run = { core->special_runs, d->specials, d->special_count };
    bool taken = false;
    core->special_runs = &run;
    for (uint32_t i = 0; i < d->special_count; i++) {
        struct rb_sub *sub = d->specials[i];
        if (sub != NULL) {
            taken |= (sub->flags & RB_SUB_SHADOW) != 0
                         ? run_imported(RB_CONTAINER(sub, struct rb_shadow, sub), d->msg)
                         : run_special(d->account, sub, d->msg);
        }
    }
    core->special_runs = run.outer;
    if (d->specials != d->specials_small) {
        rb_free(core->budget, d->specials, d->special_cap * sizeof(struct rb_sub *));
    }
    return taken;
}

static bool grow_specials(struct rb_delivery *d)
{
    struct rb_budget *budget = d->core->budget;
    size_t bytes = d->special_cap * sizeof(struct rb_sub *);
    struct rb_sub **grown = rb_alloc(budget, 2 * bytes);
    if (grown == NULL) {
        return false;
    }
    memcpy(grown, d->specials, bytes);
    if (d->specials != d->specials_small) {
        rb_free(budget, d->specials, bytes);
    }
    d->specials = grown;
    d->special_cap *= 2;
    return true;
}

void rb_delivery_note_special(struct rb_delivery *d, struct rb_sub *sub)
{
    if (d->special_count < d->special_cap || grow_specials(d)) {
        d->specials[d->special_count++] = sub;
    } else if (rb_core_may_log(d->core, &d->core->err_limit)) {
        rb_log_err(d->core->log,
                   "memory budget spent: some streams and services did not get messages");
    }
}
