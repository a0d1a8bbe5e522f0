/* terms.c - where the terms of dropped entries ended. A follower that gets a snapshot may have entries that it
 * has not applied, and their messages may be the last whole copies. These ends tell it which are committed.
 *
 * 1. Each end is a committed entry. A log with an entry of that term, at that index or before it, is the
 *    same as the committed one up to its entry (Ongaro's thesis, 3.5). So a list with gaps is still true.
 * 2. The list is in ascending order, with one end for each term. The log has it before it drops those entries.
 * 3. In a quiet group each voter has the last entry, and can need only later ends. The list is emptied then. */
#include "js/replica/replica_inside.h"

struct end {
    uint64_t index, term;
};

static struct end end_at(struct rb_slice ends, size_t offset)
{
    struct rb_reader reader = rb_reader_over(rb_slice_of(ends.ptr + offset, RB_JS_TERM_END_BYTES));
    struct end end = { .index = rb_read_u64(&reader) };
    end.term = rb_read_u64(&reader);
    return end;
}

/* Adds an end, unless its term has one. The oldest makes room. */
static void add(struct rb_js_term_ends *ends, struct end end)
{
    if (ends->len > 0 &&
        end_at(rb_slice_of(ends->bytes, ends->len), ends->len - RB_JS_TERM_END_BYTES).term >=
            end.term) {
        return;
    }
    if (ends->len == sizeof(ends->bytes)) {
        ends->len -= RB_JS_TERM_END_BYTES;
        memmove(ends->bytes, ends->bytes + RB_JS_TERM_END_BYTES, ends->len);
    }
    struct rb_writer writer = rb_writer_over(ends->bytes + ends->len, RB_JS_TERM_END_BYTES);
    rb_write_u64(&writer, end.index);
    rb_write_u64(&writer, end.term);
    ends->len += RB_JS_TERM_END_BYTES;
}

void rb_js_term_ends_decode(struct rb_slice body, struct rb_js_term_ends *ret_ends)
{
    ret_ends->len = 0;
    for (size_t at = 0; at + RB_JS_TERM_END_BYTES <= body.len; at += RB_JS_TERM_END_BYTES) {
        add(ret_ends, end_at(body, at));
    }
}

/* The last index from `low` to `high` whose term is at most `term`; `low` if there is none. */
static uint64_t last_of(struct rb_js_replica *r, uint64_t term, uint64_t low, uint64_t high)
{
    while (low < high) {
        const uint64_t middle = high - (high - low) / 2;
        if (rb_js_tail_log.term(r, middle) <= term) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    return low;
}

void rb_js_replica_term_ends(const struct rb_js_group *group, uint64_t before,
                             struct rb_js_term_ends *ret_ends)
{
    struct rb_js_replica *const r = group->replica;
    const uint64_t base =
        r->tail.install_index != 0 ? r->tail.install_index : replica_log_info(group).base;
    rb_js_term_ends_decode(r->term_ends, ret_ends);
    for (uint64_t index = base; index < before && before <= group->last; index++) {
        const uint64_t term = rb_js_tail_log.term(r, index);
        index = last_of(r, term, index, before);
        /* A log that began anew has only a guess for the term before its first entry. */
        if (index < before && index > 0 && (index > base || index != r->renewed_index)) {
            add(ret_ends, (struct end){ index, term });
        }
    }
}

bool rb_js_replica_set_terms(struct rb_js_replica *r, struct rb_slice ends)
{
    if (rb_slice_equal(ends, r->term_ends)) {
        return false;
    }
    struct rb_budget *const budget = r->peers->options.budget;
    uint8_t *const copy = ends.len == 0 ? NULL : rb_alloc(budget, ends.len);
    if (copy != NULL) {
        memcpy(copy, ends.ptr, ends.len);
    } else if (ends.len > 0) {
        return false; /* invariant 1 */
    }
    rb_free(budget, (void *)(uintptr_t)r->term_ends.ptr, r->term_ends.len);
    r->term_ends = rb_slice_of(copy, ends.len);
    return true;
}

void rb_js_replica_keep_terms(struct rb_js_replica *r, uint64_t through)
{
    struct rb_js_term_ends ends;
    ends.len = 0;
    if (!rb_raft_status(r->raft).quiet) { /* invariant 3 */
        rb_js_replica_term_ends(r->group, through, &ends);
    }
    r->tail.terms_due |= rb_js_replica_set_terms(r, rb_slice_of(ends.bytes, ends.len));
    rb_js_tail_write_terms(r);
}

/* Commits the entries that this end proves to be committed (invariant 1). False: no memory. */
static bool commit_to(struct rb_js_replica *r, struct end end)
{
    const uint64_t high = end.index < r->group->last ? end.index : r->group->last;
    const struct rb_raft_event event = { .kind = RB_RAFT_SNAPSHOT_READY,
                                         .index = last_of(r, end.term, r->commit, high),
                                         .term = end.term };
    return event.index == r->commit || rb_js_tail_log.term(r, event.index) != end.term ||
           rb_js_replica_step(r, event) == RB_OK;
}

bool rb_js_replica_apply_known(struct rb_js_group *group, const struct rb_js_replica_point *point,
                               const struct rb_js_term_ends *ends)
{
    struct rb_js_replica *const r = group->replica;
    if (r == NULL || !replica_runs(r) || r->state == RB_JS_REPLICA_STATELESS ||
        r->role == RB_RAFT_LEADER) {
        return r == NULL || r->opening == NULL;
    }
    bool known = commit_to(r, (struct end){ point->index, point->term });
    for (size_t at = 0; at < ends->len; at += RB_JS_TERM_END_BYTES) {
        known = known && commit_to(r, end_at(rb_slice_of(ends->bytes, ends->len), at));
    }
    const bool applies = group->applied < r->commit && group->applied < point->index &&
                         r->damage.hole != group->applied + 1;
    if (applies) {
        group_want_turn(group);
    }
    return known && !applies;
}
