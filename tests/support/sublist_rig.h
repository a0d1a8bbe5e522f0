/* sublist_rig.h - compares a sublist with a naive model of it; and small sublists for single
 * queries. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "core/sublist/sublist.h"

#define PATTERNS_MAX 256
#define LITERALS_MAX 256
#define QUEUES 4 /* the first is "no queue" */
#define DESTS 5  /* three shards, two peers */
#define SHARDS 3
#define SUBS_MAX 400
#define TEXT_MAX 32

struct sub {
    struct rb_sub_ref ref;
    uint32_t pattern, queue;
    uint32_t mark; /* number of the check that last found it */
    bool live;
};

struct model {
    struct rb_budget budget;
    struct rb_sublist *list;
    char patterns[PATTERNS_MAX][TEXT_MAX], literals[LITERALS_MAX][TEXT_MAX];
    uint32_t pattern_count, literal_count, queue_count;
    bool matches[PATTERNS_MAX][LITERALS_MAX];
    uint32_t local[PATTERNS_MAX][QUEUES], remote[PATTERNS_MAX][QUEUES][DESTS];
    struct sub subs[SUBS_MAX];
    uint32_t sub_count; /* live ones */
    uint32_t mark;
    uint64_t random;
    struct rb_match_hint hint;
};

/** Returns a random number below `bound`. */
uint32_t below(struct model *m, uint32_t bound);
/** Creates an empty list, and the subjects and patterns of the model. */
struct model *open_model(uint64_t seed);
/** Destroys the list; asserts that all its memory was freed. */
void close_model(struct model *m);
/** Looks a literal subject up, with and without the cache, and compares with the model. */
void check_literal(struct model *m, uint32_t literal);
/** Compares every subscription, weight, counter and lookup with the model. */
void check_all(struct model *m);

/* The following functions change list and model together. */
enum rb_err add_sub(struct model *m, uint32_t pattern, uint32_t queue);
void remove_sub(struct model *m, struct sub *sub);
enum rb_err set_remote(struct model *m, uint32_t pattern, uint32_t queue, uint32_t dest,
                       uint32_t weight);
/** A random live subscription, or NULL. */
struct sub *any_sub(struct model *m);
/** Makes one random change; the list has about `target` subscriptions. */
void change_something(struct model *m, uint32_t target, uint32_t pattern_count);
void remove_everything(struct model *m);

/** A list without a model. */
struct small {
    struct rb_budget budget;
    struct rb_sublist *list;
};

void open_small(struct small *s);
void close_small(struct small *s);
/** Adds and removes a subscription. */
void flicker(struct small *s, const char *subject);
