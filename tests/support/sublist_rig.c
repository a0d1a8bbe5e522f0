/* sublist_rig.c - the naive model of a sublist, and the comparison of both. */
#include "sublist_rig.h"

#include <stdio.h>
#include <stdlib.h>

#include "proto/subject.h"
#include "test.h"

static const uint32_t dests[DESTS] = { 0, 1, 2, RB_DEST_PEERS, RB_DEST_PEERS + 63 };

static const char *const queue_names[QUEUES] = { "", "q", "workers", "r" };

uint32_t below(struct model *m, uint32_t bound)
{
    m->random ^= m->random << 13;
    m->random ^= m->random >> 7;
    m->random ^= m->random << 17;
    return (uint32_t)(m->random >> 20) % bound;
}

static struct rb_slice queue_of(uint32_t queue)
{
    return rb_slice_text(queue_names[queue]);
}

/* Every text of up to `depth` tokens of `tokens`; with `full` also those that end in ">". */
static uint32_t spell(char (*out)[TEXT_MAX], const char *const *tokens, uint32_t token_count,
                      uint32_t depth, bool full)
{
    uint32_t count = 0, begin = 0;
    for (uint32_t i = 0; i < token_count; i++) {
        snprintf(out[count++], TEXT_MAX, "%s", tokens[i]);
    }
    for (uint32_t level = 1; level < depth; level++) {
        uint32_t end = count;
        for (; begin < end; begin++) {
            for (uint32_t i = 0; i < token_count; i++) {
                snprintf(out[count++], TEXT_MAX, "%.20s.%s", out[begin], tokens[i]);
            }
        }
    }
    uint32_t plain = count;
    for (uint32_t i = 0; full && i < plain; i++) {
        snprintf(out[count++], TEXT_MAX, "%.20s.>", out[i]);
    }
    if (full) {
        snprintf(out[count++], TEXT_MAX, ">");
    }
    return count;
}

struct model *open_model(uint64_t seed)
{
    static const char *const tokens[] = { "a", "b", "*", "a*" };
    static const char *const odd[] = { "", ".", "a.", ".a", "a..b", "..", "b.b.b.b.b", "a.>", ">" };
    struct model *m = calloc(1, sizeof(*m));
    assert_non_null(m);
    m->random = seed;
    m->queue_count = QUEUES;
    m->pattern_count = spell(m->patterns, tokens, 4, 3, true);
    m->literal_count = spell(m->literals, tokens, 3, 4, false);
    for (uint32_t i = 0; i < sizeof(odd) / sizeof(odd[0]); i++) {
        snprintf(m->literals[m->literal_count++], TEXT_MAX, "%s", odd[i]);
    }
    assert_true(m->pattern_count <= PATTERNS_MAX && m->literal_count <= LITERALS_MAX);
    for (uint32_t p = 0; p < m->pattern_count; p++) {
        for (uint32_t l = 0; l < m->literal_count; l++) {
            m->matches[p][l] =
                rb_subject_match(rb_slice_text(m->patterns[p]), rb_slice_text(m->literals[l]));
        }
    }
    assert_int_equal(rb_sublist_create(&m->budget, SHARDS, &m->list), RB_OK);
    return m;
}

void close_model(struct model *m)
{
    rb_sublist_destroy(m->list);
    assert_int_equal(m->budget.used_bytes, 0);
    free(m);
}

/* ---- checking a match ---- */

static struct sub *check_ref(struct model *m, const struct rb_sub_ref *ref, uint32_t literal)
{
    struct sub *sub = (struct sub *)(uintptr_t)ref; /* the ref comes first */
    assert_true(sub >= m->subs && sub < m->subs + SUBS_MAX);
    assert_true(sub->live && m->matches[sub->pattern][literal]);
    assert_int_not_equal(sub->mark, m->mark); /* no member twice */
    sub->mark = m->mark;
    return sub;
}

static void check_plain(struct model *m, const struct rb_match *match, uint32_t literal)
{
    uint32_t count = 0;
    struct rb_dests remote = { 0 };
    for (uint32_t p = 0; p < m->pattern_count; p++) {
        for (uint32_t i = 0; m->matches[p][literal] && i < DESTS; i++) {
            if (m->remote[p][0][i] > 0) {
                remote = rb_dests_both(remote, rb_dests_one(dests[i]));
            }
        }
        count += m->matches[p][literal] ? m->local[p][0] : 0;
    }
    assert_int_equal(match->plain_count, count);
    assert_true(rb_dests_equal(match->remote, remote));
    for (uint32_t i = 0; i < count; i++) {
        assert_int_equal(check_ref(m, match->plain[i], literal)->queue, 0);
    }
}

static const struct rb_match_group *group_named(const struct rb_match *match, struct rb_slice queue)
{
    const struct rb_match_group *found = NULL;
    for (uint32_t i = 0; i < match->group_count; i++) {
        if (rb_slice_equal(match->groups[i].queue, queue)) {
            assert_null(found); /* same names are merged */
            found = &match->groups[i];
        }
    }
    return found;
}

/* Returns 1 when the model says that the group is part of the match. */
static uint32_t check_group(struct model *m, const struct rb_match *match, uint32_t literal,
                            uint32_t queue)
{
    uint32_t local = 0, total = 0, remotes = 0, weight[RB_DESTS_MAX] = { 0 };
    for (uint32_t p = 0; p < m->pattern_count; p++) {
        for (uint32_t i = 0; m->matches[p][literal] && i < DESTS; i++) {
            weight[dests[i]] += m->remote[p][queue][i];
        }
        local += m->matches[p][literal] ? m->local[p][queue] : 0;
    }
    for (uint32_t dest = 0; dest < RB_DESTS_MAX; dest++) {
        total += weight[dest];
        remotes += weight[dest] > 0;
    }
    const struct rb_match_group *group = group_named(match, queue_of(queue));
    if (local + total == 0) {
        assert_null(group);
        return 0;
    }
    assert_non_null(group);
    assert_int_equal(group->sub_count, local);
    assert_int_equal(group->weight, local + total);
    assert_int_equal(group->remote_count, remotes);
    for (uint32_t i = 0; i < remotes; i++) {
        assert_true(group->remotes[i].weight > 0);
        assert_int_equal(group->remotes[i].weight, weight[group->remotes[i].dest]);
        weight[group->remotes[i].dest] = 0;
    }
    for (uint32_t i = 0; i < local; i++) {
        assert_int_equal(check_ref(m, group->subs[i], literal)->queue, queue);
    }
    return 1;
}

static void check_result(struct model *m, const struct rb_match *match, uint32_t literal)
{
    uint32_t groups = 0;
    m->mark++;
    check_plain(m, match, literal);
    for (uint32_t queue = 1; queue < QUEUES; queue++) {
        groups += check_group(m, match, literal, queue);
    }
    assert_int_equal(match->group_count, groups);
}

/* The first lookup may find a cached result; after the second there is one; the third uses it. */
void check_literal(struct model *m, uint32_t literal)
{
    struct rb_sublist_stats before, after;
    struct rb_slice subject = rb_slice_text(m->literals[literal]);
    check_result(m, rb_sublist_match(m->list, subject), literal);
    check_result(m, rb_sublist_match(m->list, subject), literal);
    rb_sublist_stats(m->list, &before);
    check_result(m, rb_sublist_match(m->list, subject), literal);
    check_result(m, rb_sublist_match_hinted(m->list, subject, &m->hint), literal);
    check_result(m, rb_sublist_match_hinted(m->list, subject, &m->hint), literal);
    rb_sublist_stats(m->list, &after);
    assert_int_equal(after.match_count - before.match_count, 3);
    if (m->budget.limit_bytes == 0) {
        assert_int_equal(after.cache_hit_count - before.cache_hit_count, 3);
    }
}

/* ---- checking the visit of everything ---- */

struct seen {
    struct model *m;
    uint32_t count;
};

static void see(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                const uint32_t *remote_weight)
{
    struct seen *seen = ctx;
    struct model *m = seen->m;
    uint32_t p = 0, q = 0;
    while (p < m->pattern_count && !rb_slice_equal(rb_slice_text(m->patterns[p]), subject)) {
        p++;
    }
    while (q < QUEUES && !rb_slice_equal(queue_of(q), queue)) {
        q++;
    }
    assert_true(p < m->pattern_count && q < QUEUES);
    assert_int_equal(local, m->local[p][q]);
    uint32_t sum = 0;
    for (uint32_t dest = 0; dest < RB_DESTS_MAX; dest++) {
        sum += remote_weight[dest];
    }
    for (uint32_t i = 0; i < DESTS; i++) {
        assert_int_equal(remote_weight[dests[i]], m->remote[p][q][i]);
        sum -= m->remote[p][q][i];
    }
    assert_int_equal(sum, 0); /* no other destination has interest */
    seen->count++;
}

void check_all(struct model *m)
{
    uint32_t pairs = 0, nodes = 0;
    for (uint32_t p = 0; p < m->pattern_count; p++) {
        uint32_t used = 0;
        for (uint32_t q = 0; q < QUEUES; q++) {
            uint32_t sum = m->local[p][q];
            uint32_t weight = q == 0 ? sum > 0 : sum;
            for (uint32_t i = 0; i < DESTS; i++) {
                sum += m->remote[p][q][i];
                weight += i < SHARDS ? m->remote[p][q][i] : 0;
            }
            assert_int_equal(
                rb_sublist_node_weight(m->list, rb_slice_text(m->patterns[p]), queue_of(q)),
                weight);
            used += sum > 0;
        }
        pairs += used;
        nodes += used > 0;
    }
    struct seen seen = { .m = m };
    rb_sublist_each(m->list, see, &seen);
    assert_int_equal(seen.count, pairs);
    struct rb_sublist_stats stats;
    rb_sublist_stats(m->list, &stats);
    assert_int_equal(stats.node_count, nodes);
    assert_int_equal(stats.sub_count, m->sub_count);
    assert_int_equal(stats.insert_count - stats.remove_count, m->sub_count);
    for (uint32_t literal = 0; literal < m->literal_count; literal++) {
        check_literal(m, literal);
    }
}

/* ---- changes to list and model together ---- */

enum rb_err add_sub(struct model *m, uint32_t pattern, uint32_t queue)
{
    struct sub *sub = m->subs;
    while (sub->live) {
        sub++;
    }
    assert_true(sub < m->subs + SUBS_MAX);
    struct rb_slice subject = rb_slice_text(m->patterns[pattern]);
    struct rb_interest_change change;
    enum rb_err err = rb_sublist_add(m->list, subject, queue_of(queue), &sub->ref, &change);
    if (err != RB_OK) {
        return err;
    }
    sub->live = true;
    sub->pattern = pattern;
    sub->queue = queue;
    m->sub_count++;
    uint32_t local = ++m->local[pattern][queue];
    assert_int_equal(change.tell, queue != 0 || local == 1);
    assert_int_equal(change.weight, queue == 0 ? 1 : local);
    assert_true(rb_slice_equal(rb_sublist_subject(&sub->ref), subject));
    assert_true(rb_slice_equal(rb_sublist_queue(&sub->ref), queue_of(queue)));
    return RB_OK;
}

void remove_sub(struct model *m, struct sub *sub)
{
    struct rb_interest_change change;
    struct rb_slice subject = rb_sublist_subject(&sub->ref);
    struct rb_slice queue = rb_sublist_queue(&sub->ref);
    rb_sublist_remove(m->list, &sub->ref, &change);
    assert_true(rb_slice_equal(rb_slice_text(m->patterns[sub->pattern]), subject));
    assert_true(rb_slice_equal(queue_of(sub->queue), queue));
    assert_null(sub->ref.node);
    sub->live = false;
    m->sub_count--;
    uint32_t local = --m->local[sub->pattern][sub->queue];
    assert_int_equal(change.tell, sub->queue != 0 || local == 0);
    assert_int_equal(change.weight, sub->queue == 0 ? local > 0 : local);
}

enum rb_err set_remote(struct model *m, uint32_t pattern, uint32_t queue, uint32_t dest,
                       uint32_t weight)
{
    enum rb_err err = rb_sublist_remote(m->list, rb_slice_text(m->patterns[pattern]),
                                        queue_of(queue), dests[dest], weight);
    if (err == RB_OK) {
        m->remote[pattern][queue][dest] = queue == 0 ? weight > 0 : weight;
    }
    return err;
}

struct sub *any_sub(struct model *m)
{
    uint32_t at = below(m, SUBS_MAX);
    for (uint32_t i = 0; i < SUBS_MAX; i++, at = (at + 1) % SUBS_MAX) {
        if (m->subs[at].live) {
            return &m->subs[at];
        }
    }
    return NULL;
}

void change_something(struct model *m, uint32_t target, uint32_t pattern_count)
{
    uint32_t pattern = below(m, pattern_count), queue = below(m, m->queue_count);
    if (below(m, 3) == 0) {
        uint32_t weight = below(m, 2) == 0 ? 0 : queue == 0 ? 1 : 1 + below(m, 3);
        assert_int_equal(set_remote(m, pattern, queue, below(m, DESTS), weight), RB_OK);
    } else if (m->sub_count > 0 && below(m, 2 * target) < m->sub_count) {
        remove_sub(m, any_sub(m));
    } else {
        assert_int_equal(add_sub(m, pattern, queue), RB_OK);
    }
}

void remove_everything(struct model *m)
{
    while (m->sub_count > 0) {
        remove_sub(m, any_sub(m));
    }
    for (uint32_t p = 0; p < m->pattern_count; p++) {
        for (uint32_t q = 0; q < QUEUES; q++) {
            for (uint32_t shard = 0; shard < DESTS; shard++) {
                assert_int_equal(set_remote(m, p, q, shard, 0), RB_OK);
            }
        }
    }
}

/* ---- lists without a model ---- */

void open_small(struct small *s)
{
    *s = (struct small){ 0 };
    assert_int_equal(rb_sublist_create(&s->budget, 2, &s->list), RB_OK);
}

void close_small(struct small *s)
{
    rb_sublist_destroy(s->list);
    assert_int_equal(s->budget.used_bytes, 0);
}

void flicker(struct small *s, const char *subject)
{
    struct rb_sub_ref ref;
    struct rb_interest_change change;
    assert_int_equal(rb_sublist_add(s->list, rb_slice_text(subject), RB_S(""), &ref, &change),
                     RB_OK);
    rb_sublist_remove(s->list, &ref, &change);
}
