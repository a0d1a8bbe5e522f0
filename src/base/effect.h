/* effect.h - requests of a step: send, close and others. A request is embedded in its owner, so its
 * room is reserved before the step begins and no step can stop half-way: asking twice only sets
 * another bit. */
#pragma once

#include <stdint.h>

#include "base/list.h"

struct rb_effects {
    struct rb_list wanted;   /* owners in the order of their first request */
    struct rb_list deferred; /* likewise, those that come after all of `wanted` */
};

struct rb_effect {
    struct rb_list link;
    uint32_t bits;
};

static inline void rb_effects_init(struct rb_effects *effects)
{
    rb_list_init(&effects->wanted);
    rb_list_init(&effects->deferred);
}

static inline bool rb_effects_wait(const struct rb_effects *effects)
{
    return !rb_list_empty(&effects->wanted) || !rb_list_empty(&effects->deferred);
}

static inline void rb_effect_init(struct rb_effect *effect)
{
    rb_list_init(&effect->link);
    effect->bits = 0;
}

static inline void rb_effect_add(struct rb_list *owners, struct rb_effect *effect, uint32_t bits)
{
    if (effect->bits == 0) {
        rb_list_append(owners, &effect->link);
    }
    effect->bits |= bits;
}

/** Asks for `bits`. An owner that has asked already keeps its place. */
static inline void rb_effects_want(struct rb_effects *effects, struct rb_effect *effect,
                                   uint32_t bits)
{
    rb_effect_add(&effects->wanted, effect, bits);
}

/** The same for one of so many owners that the others should not wait for them. */
static inline void rb_effects_defer(struct rb_effects *effects, struct rb_effect *effect,
                                    uint32_t bits)
{
    rb_effect_add(&effects->deferred, effect, bits);
}

/** Takes the next of `owners` and its bits; NULL when there is none. */
static inline struct rb_effect *rb_effects_next(struct rb_list *owners, uint32_t *ret_bits)
{
    struct rb_list *link = rb_list_pop(owners);
    if (link == NULL) {
        return NULL;
    }
    struct rb_effect *effect = RB_CONTAINER(link, struct rb_effect, link);
    *ret_bits = effect->bits;
    effect->bits = 0;
    return effect;
}

/** Withdraws every request of an owner that ends. */
static inline void rb_effect_cancel(struct rb_effect *effect)
{
    rb_list_remove(&effect->link);
    effect->bits = 0;
}
