/* tail_stage.c - a replica stages the large messages of its tail (js/group/stage.h). Each replica decides that for
 * itself: frames always have the whole command.
 *
 * 1. Entries are staged in the order of their indexes, from the first one that is not applied.
 * 2. A record ends when its entry is applied, or leaves memory. An entry that left before it was applied is
 *    *orphaned*: the log may name its place, but no record keeps the file.
 * 3. A damaged replica stages nothing, because its snapshot has to cover all entries that name a place. */
#include "js/replica/replica_inside.h"

/** Then an entry is logged whole: only a silent log makes a home give its leads away. */
#define STAGE_PATIENCE_NS UINT64_C(2000000000)

void rb_js_tail_stage(struct rb_js_replica *r, const struct rb_js_entry *newest)
{
    struct rb_js_group *group = r->group;
    struct rb_js_stage *stage = group->stage;
    uint64_t backlog_bytes = newest->own ? group->pending_bytes : r->tail.bytes;
    if (r->tail.first > group->applied + 1 || r->damage.in_state || r->damage.hole != 0 ||
        !rb_js_stage_wants(group, newest, backlog_bytes)) {
        return;
    }
    struct rb_js_stage_step step = rb_js_stage_step_for(newest);
    stage->through = stage->through > group->applied ? stage->through : group->applied;
    while (stage->through < group->last &&
           rb_js_stage_next(group, rb_js_tail_entry(r, stage->through + 1), &step)) {
        stage->through++;
    }
}

enum rb_err rb_js_tail_place(struct rb_js_replica *r, const struct rb_js_entry *entry,
                             uint8_t out[RB_JS_STAGE_ENTRY_MAX], struct rb_slice *ret_body)
{
    if (r->group->stage == NULL) {
        return RB_ERR_MISSING;
    }
    enum rb_err err = rb_js_stage_encode(r->group, entry, out, ret_body);
    return err == RB_ERR_FULL && r->peers->now_ns > entry->proposed_ns + STAGE_PATIENCE_NS
               ? RB_ERR_MISSING
               : err;
}

void rb_js_tail_unstage(struct rb_js_replica *r, struct rb_js_entry *entry)
{
    struct rb_js_group *group = r->group;
    if (group->stage != NULL && entry->staged != NULL) {
        rb_js_stage_end(group, entry);
        group->orphaned = entry->index > group->orphaned ? entry->index : group->orphaned;
    }
}

/* The removal is durable when the entry that takes the place of `from` is applied. */
void rb_js_tail_unstage_from(struct rb_js_replica *r, uint64_t from)
{
    struct rb_js_group *group = r->group;
    group->named = group->named < from ? group->named : from - 1;
    group->orphaned = group->orphaned < from ? group->orphaned : from;
    if (group->stage != NULL && group->stage->through >= from) {
        group->stage->through = from - 1;
    }
}

void rb_js_tail_unstage_all(struct rb_js_replica *r)
{
    struct rb_js_group *group = r->group;
    for (uint64_t index = r->tail.first; group->stage != NULL && index <= group->last; index++) {
        rb_js_tail_unstage(r, rb_js_tail_entry(r, index));
    }
    group->named = group->orphaned = 0;
}
