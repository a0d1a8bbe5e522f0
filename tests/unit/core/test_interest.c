/* The interest table: what shards set is what others match, ask and walk through, also while it
 * changes its size, when memory is refused, and between threads. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/sublist/sublist.h"
#include "proto/subject.h"
#include "test.h"

enum { SHARDS = 3 };

struct fixture {
    struct rb_interest_common common;
    struct rb_interest_table table;
    struct rb_budget budgets[SHARDS];
    struct rb_interest_user users[SHARDS];
    struct rb_sublist *lists[SHARDS];
    uint64_t random;
    _Atomic bool done;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    rb_interest_init(&f->table, 5);
    for (uint32_t i = 0; i < SHARDS; i++) {
        rb_interest_user_init(&f->users[i], &f->common, &f->budgets[i], i);
        assert_int_equal(rb_sublist_create(NULL, SHARDS, &f->lists[i]), RB_OK);
        rb_sublist_use_table(f->lists[i], &f->users[i], &f->table, RB_OF_CLUSTER);
    }
    f->random = 88172645463325252u;
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < SHARDS; i++) {
        rb_sublist_destroy(f->lists[i]);
        rb_interest_user_deinit(&f->users[i]);
        assert_int_equal(f->budgets[i].used_bytes, 0);
    }
    rb_interest_deinit(&f->table);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static uint32_t below(struct fixture *f, uint32_t bound)
{
    f->random ^= f->random << 13;
    f->random ^= f->random >> 7;
    f->random ^= f->random << 17;
    return (uint32_t)(f->random >> 20) % bound;
}

static enum rb_err set_key(struct fixture *f, uint32_t shard, struct rb_interest_key key,
                           uint32_t dest, uint32_t weight)
{
    struct rb_interest_sum before;
    pthread_mutex_lock(&f->table.lock);
    enum rb_err err = rb_interest_set(&f->users[shard], &f->table, &key, dest, weight, &before);
    pthread_mutex_unlock(&f->table.lock);
    rb_interest_user_tidy(&f->users[shard]);
    return err;
}

static enum rb_err set(struct fixture *f, uint32_t shard, const char *subject, const char *queue,
                       uint32_t dest, uint32_t weight)
{
    return set_key(f, shard,
                   (struct rb_interest_key){ .subject = rb_slice_text(subject),
                                             .queue = rb_slice_text(queue) },
                   dest, weight);
}

static void set_number(struct fixture *f, uint32_t shard, const char *prefix, uint32_t number,
                       uint32_t weight)
{
    char subject[32];
    (void)snprintf(subject, sizeof(subject), "%s.%u%s", prefix, number, number % 2 ? ".*" : "");
    assert_int_equal(set(f, shard, subject, "", shard, weight), RB_OK);
}

static const char *const patterns[] = { "a",   "a.b", "a.b.c", "b.b",   "*",     ">",     "a.*",
                                        "a.>", "*.b", "*.>",   "a.*.c", "a.b.>", "*.*.*", "a.b.*" };
static const char *const subjects[] = { "a", "b", "a.b", "a.c", "b.b", "a.b.c", "a.*", "a.b.c.d" };
static const char *const queues[] = { "", "q", "r" };
static const uint32_t dests[] = { 0, 1, 2, RB_DEST_PEERS, RB_DEST_PEERS + 63 };
#define COUNT(array) (uint32_t)(sizeof(array) / sizeof((array)[0]))

static uint32_t weight_in(const struct rb_match *match, const char *queue, uint32_t dest)
{
    const struct rb_dests one = rb_dests_one(dest);
    uint32_t weight = 0;
    if (queue[0] == '\0') {
        return ((match->remote.shards & one.shards) | (match->remote.peers & one.peers)) != 0;
    }
    for (uint32_t i = 0; i < match->group_count; i++) {
        const struct rb_match_group *group = &match->groups[i];
        assert_true(group->weight > 0);
        for (uint32_t k = 0; k < group->remote_count; k++) {
            if (rb_slice_equal(group->queue, rb_slice_text(queue)) &&
                group->remotes[k].dest == dest) {
                assert_int_equal(weight, 0);
                weight = group->remotes[k].weight;
            }
        }
    }
    return weight;
}

/* After each change, and each refused one, a shard's match has the weights of all others. */
TEST(matches_follow_a_model)
{
    struct fixture *f = *state;
    uint32_t model[COUNT(patterns)][COUNT(queues)][COUNT(dests)] = { 0 }, refused = 0;
    for (uint32_t step = 0; step < 20000; step++) {
        uint32_t p = below(f, COUNT(patterns)), q = below(f, COUNT(queues));
        uint32_t d = below(f, COUNT(dests)), shard = d < SHARDS ? d : below(f, SHARDS);
        uint32_t weight = below(f, step / 1000 % 2 ? 2 : 12) > 0 ? 0 : q == 0 ? 1 : 1 + below(f, 9);
        struct rb_budget *budget = &f->budgets[shard];
        budget->limit_bytes = below(f, 4) > 0 ? 0 : budget->used_bytes + 1 + below(f, 100);
        if (set(f, shard, patterns[p], queues[q], dests[d], weight) == RB_OK) {
            model[p][q][d] = weight;
        } else {
            assert_true(weight > 0 && model[p][q][d] == 0);
            refused++;
        }
        const struct rb_slice subject = rb_slice_text(subjects[below(f, COUNT(subjects))]);
        shard = below(f, SHARDS);
        const struct rb_match *match = rb_sublist_match(f->lists[shard], subject);
        for (uint32_t at = 0; at < COUNT(queues) * COUNT(dests); at++) {
            q = at / COUNT(dests), d = at % COUNT(dests), weight = 0;
            for (p = 0; p < COUNT(patterns) && d != shard; p++) {
                weight +=
                    rb_subject_match(rb_slice_text(patterns[p]), subject) ? model[p][q][d] : 0;
            }
            assert_int_equal(weight_in(match, queues[q], dests[d]), q == 0 ? weight > 0 : weight);
        }
    }
    assert_true(refused > 50);
    for (uint32_t at = 0; at < COUNT(patterns) * COUNT(queues) * COUNT(dests); at++) {
        assert_int_equal(set(f, 0, patterns[at / COUNT(dests) / COUNT(queues)],
                             queues[at / COUNT(dests) % COUNT(queues)], dests[at % COUNT(dests)],
                             0),
                         RB_OK);
    }
    assert_int_equal(f->table.fills[0].node_count + f->table.fills[1].node_count, 0);
    assert_int_equal(atomic_load(&f->table.kinds), 0);
}

/* Subscriptions elsewhere leave nearly all matches of a hot subject in the cache. */
TEST(churn_spares_the_cache)
{
    struct fixture *f = *state;
    struct rb_sublist_stats stats;
    assert_int_equal(set(f, 1, "hot.one", "", 1, 1), RB_OK);
    for (uint32_t i = 0; i < 10000; i++) {
        set_number(f, 2, "_INBOX", i, 1);
        assert_int_equal(rb_sublist_match(f->lists[0], RB_S("hot.one"))->remote.shards, 2);
        set_number(f, 2, "_INBOX", i, 0);
    }
    rb_sublist_stats(f->lists[0], &stats);
    assert_true(stats.cache_hit_count > 9900);
}

/* Leaf nodes of others stand among the shard's own, each with its origin. */
TEST(leaf_nodes_keep_their_origins)
{
    struct fixture *f = *state;
    struct rb_sub_ref own;
    struct rb_interest_change change;
    struct rb_interest_key key = { RB_S("a.*"), RB_S(""), RB_S("east"), RB_OF_LEAFS, 2 };
    rb_sublist_use_table(f->lists[0], &f->users[0], &f->table, RB_OF_LEAFS);
    assert_int_equal(rb_sublist_add(f->lists[0], RB_S("a.*"), RB_S(""), &own, &change), RB_OK);
    assert_int_equal(set_key(f, 0, key, 0, 1), RB_OK);
    assert_int_equal(set_key(f, 1, key, 1, 1), RB_OK);
    key.queue = RB_S("q");
    key.origin = RB_S("west");
    assert_int_equal(set_key(f, 1, key, RB_DEST_PEERS, 7), RB_OK);
    const struct rb_match *match = rb_sublist_match(f->lists[0], RB_S("a.b"));
    assert_true(match->plain_count == 2 && match->plain[0] == &own);
    const struct rb_far_ref *far = (const struct rb_far_ref *)match->plain[1];
    assert_true(far->dest == 1 && far->flags == 2 && rb_slice_equal(far->origin, RB_S("east")));
    assert_true(match->group_count == 1 && match->groups[0].sub_count == 1);
    far = (const struct rb_far_ref *)match->groups[0].subs[0];
    assert_true(far->weight == 7 && rb_slice_equal(far->origin, RB_S("west")));
    assert_int_equal(rb_interest_count_leafs(&f->users[2], &f->table, key.subject, key.queue, 1),
                     1);
    assert_int_equal(rb_interest_count_leafs(&f->users[2], &f->table, key.subject, key.queue, 2),
                     0);
    assert_int_equal(rb_sublist_match(f->lists[2], RB_S("a.b"))->plain_count, 0);
}

enum { LASTING = 300, PASSING = 20000 };

static void note_lasting(void *ctx, const struct rb_interest_key *key, struct rb_dests seen)
{
    char text[32];
    (void)snprintf(text, sizeof(text), "%.*s", RB_S_ARG(key->subject));
    if (text[0] == 'l') {
        ((bool *)ctx)[strtoul(text + 2, NULL, 10)] = true;
    }
}

/* A walk sees all that stays while the table grows or shrinks, and the memory goes with the keys,
 * whichever shard removes them. */
TEST(walks_outlast_resizes)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < LASTING; i++) {
        set_number(f, 0, "l", i, 1);
    }
    const uint64_t bytes = f->budgets[0].used_bytes;
    for (uint32_t done = 0; done < 2 * PASSING;) {
        struct rb_interest_walk walk = { 0 };
        bool seen[LASTING] = { false };
        for (uint32_t steps = 8;
             rb_interest_walk_on(&f->users[1], &f->table, &walk, note_lasting, seen, &steps);
             steps = 8) {
            for (uint32_t i = 0; i < 30 && done < 2 * PASSING; i++, done++) {
                char subject[32];
                (void)snprintf(subject, sizeof(subject), "p.%u%s", done % PASSING,
                               done % 2 ? ".>" : "");
                assert_int_equal(set(f, done / PASSING, subject, "", RB_DEST_PEERS, done < PASSING),
                                 RB_OK);
            }
        }
        assert_null(memchr(seen, false, sizeof(seen)));
    }
    rb_interest_user_tidy(&f->users[0]);
    assert_true(f->budgets[0].used_bytes + f->budgets[1].used_bytes < 4 * bytes);
}

static void *churn(void *arg)
{
    struct fixture *f = arg;
    for (uint32_t i = 0; i < 60000; i++) {
        set_number(f, 1, "s", i % 3000, i / 3000 % 2 == 0);
        assert_int_equal(set(f, 1, "s.*.x", "q", 1, 1 + i % 2), RB_OK);
    }
    atomic_store(&f->done, true);
    return NULL;
}

/* A reader finds what stays, once, while another thread adds, removes and resizes. */
TEST(readers_need_no_lock)
{
    struct fixture *f = *state;
    pthread_t thread;
    assert_int_equal(set(f, 2, "s.*.x", "q", 2, 5), RB_OK);
    assert_int_equal(set(f, 2, "s.stays", "", 2, 1), RB_OK);
    assert_int_equal(pthread_create(&thread, NULL, churn, f), 0);
    const struct rb_interest_key key = { .subject = RB_S("s.stays") };
    for (uint32_t i = 0; !atomic_load(&f->done); i++) {
        char subject[32];
        (void)snprintf(subject, sizeof(subject), "s.%u.x", i % 3000);
        assert_int_equal(weight_in(rb_sublist_match(f->lists[0], rb_slice_text(subject)), "q", 2),
                         5);
        assert_int_equal(rb_interest_get(&f->users[0], &f->table, &key, 2).of_dest, 1);
    }
    assert_int_equal(pthread_join(thread, NULL), 0);
}
