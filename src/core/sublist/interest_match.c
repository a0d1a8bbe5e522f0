/* interest_match.c - finds the subjects of the interest table that match a message, and keeps the
 * stamps by which a shard knows that they are still the same.
 *
 * A wildcard's node has the hash of all its tokens, and a level that of each shorter run of leading
 * tokens. A search follows the levels as in a trie. Levels have no text: one that is there for other
 * tokens with the same hash costs a step, since the subject is compared at the end.
 */
#include "core/sublist/interest_inside.h"

#include "core/sublist/interest_probe.h"
#include "core/sublist/sublist_inside.h"
#include "proto/subject.h"
#include "ringbus/check.h"

uint64_t rb_interest_hash_on(uint64_t hash, struct rb_slice token)
{
    const uint64_t own = rb_token_is_star(token)   ? 1
                         : rb_token_is_tail(token) ? 2
                                                   : rb_slice_hash(token);
    return ((hash << 23 | hash >> 41) + own) * UINT64_C(0x9e3779b97f4a7c15);
}

static uint16_t literal_stamp(const struct rb_interest_table *table, uint64_t hash)
{
    return (uint16_t)((hash + table->salt) % RB_LITERAL_STAMPS);
}

static uint16_t wildcard_stamp(const struct rb_interest_table *table, uint64_t hash)
{
    return (uint16_t)(RB_LITERAL_STAMPS + ((hash >> 32) + table->salt) % RB_WILDCARD_STAMPS);
}

struct stamps rb_interest_stamps(const struct rb_interest_common *common,
                                 const struct rb_interest_table *table, struct rb_slice subject,
                                 uint64_t hash)
{
    const struct rb_slice token = token_at(subject, 0);
    const uint64_t first = rb_interest_hash_on(ROOT_HASH, token);
    const uint64_t second = rb_interest_hash_on(first, token_at(subject, token.len + 1));
    struct stamps stamps = { .at = { literal_stamp(table, hash), wildcard_stamp(table, ROOT_HASH),
                                     wildcard_stamp(table, first),
                                     wildcard_stamp(table, second) } };
    stamps.sum = stamps_sum(common, stamps.at);
    return stamps;
}

void rb_interest_stamp(struct rb_interest_common *common, const struct rb_interest_table *table,
                       struct rb_slice subject, bool wildcard, uint64_t hash)
{
    uint64_t leading = ROOT_HASH;
    for (size_t count = 0, offset = 0; wildcard && count < 2; count++) {
        const struct rb_slice token = token_at(subject, offset);
        if (rb_token_is_star(token) || rb_token_is_tail(token)) {
            break;
        }
        leading = rb_interest_hash_on(leading, token);
        offset += token.len + 1;
    }
    const uint16_t at = wildcard ? wildcard_stamp(table, leading) : literal_stamp(table, hash);
    atomic_fetch_add(&common->stamps[at], 1);
}

static inline void find_subjects(const struct interest_search *search, bool wildcard, uint64_t hash)
{
    struct probe probe = rb_interest_probe(search->table, wildcard, (uint32_t)(hash >> 32));
    for (const struct shared_node *node; (node = rb_interest_probe_next(&probe)) != NULL;) {
        if (node->part <= search->last_part && node->kind == search->kind &&
            (node->part != PART_SHARDS || atomic_load(&node->word) != search->own_shard) &&
            (wildcard ? rb_subject_match(shared_subject(node), search->subject)
                      : rb_slice_equal(shared_subject(node), search->subject))) {
            search->found(search->ctx, node);
        }
    }
}

/* Follows the token that ends before `offset`. Returns 1 if wildcards go on from there, and then sets the branch; else 0. */
static inline size_t follow(const struct interest_search *search, uint64_t hash, size_t offset,
                            struct branch *ret_branch)
{
    if (offset > search->subject.len) {
        find_subjects(search, true, hash);
        return 0;
    }
    const struct shared_node *level = rb_interest_find_level(search->table, (uint32_t)(hash >> 32));
    if (level == NULL) {
        return 0;
    }
    *ret_branch = (struct branch){ hash, offset, atomic_load(&level->word) };
    return 1;
}

void rb_interest_search(const struct interest_search *search)
{
    size_t depth = 0;
    find_subjects(search, false, search->hash);
    if (atomic_load(&search->table->slots[true]) != NULL) {
        search->stack[depth++] = (struct branch){ ROOT_HASH, 0, LEVEL_WILD + LEVEL_LITERAL };
    }
    while (depth > 0) {
        const struct branch at = search->stack[--depth];
        const struct rb_slice token = token_at(search->subject, at.offset);
        const size_t next = at.offset + token.len + 1;
        if (at.counts >= LEVEL_WILD) {
            find_subjects(search, true, rb_interest_hash_on(at.hash, RB_S(">")));
            depth += follow(search, rb_interest_hash_on(at.hash, RB_S("*")), next,
                            &search->stack[depth]);
        }
        if (at.counts % LEVEL_WILD != 0 && !rb_token_is_star(token) && !rb_token_is_tail(token)) {
            depth +=
                follow(search, rb_interest_hash_on(at.hash, token), next, &search->stack[depth]);
        }
    }
}
