/* plan.h - decides which streams and connections leave a shard, and where they go. Pure: it reads and changes
 * only its argument (docs/internals/balance.md). Loads are those of core/loads.h. */
#pragma once

#include "core/loads.h"
#include "core/survey.h"

/** A shard with less has no work to speak of. */
#define RB_PLAN_IDLE 250u

struct rb_plan_shard {
    uint32_t load, peak;
    bool crowded;                 /* it has heavy work, and may only be waiting for the disk */
    bool claimed;                 /* work is on its way there */
    uint32_t room[RB_MOVE_KINDS]; /* for light work */
};

struct rb_plan_item {
    enum rb_move_kind kind;
    bool movable;
    uint64_t work;
    uint32_t partner; /* the item with which it should stay; a higher number: none */
    uint32_t source;  /* the shard from which it gets its messages; likewise */
    /* The results */
    uint32_t to;   /* may be the plan's own shard */
    uint32_t head; /* the item that it follows, or itself */
};

struct rb_plan {
    uint32_t self, shard_count, item_count; /* `self` may be beyond those that take work */
    uint32_t ways; /* the shard stays busy, and so many may share its work; 0: it is not busy */
    bool clears;   /* rather its heaviest work leaves than the rest */
    uint64_t other_work; /* of no item */
    struct rb_plan_shard shards[RB_SHARDS_MAX];
    struct rb_plan_item items[RB_SURVEY_ITEMS_MAX];
    /* Scratch: a head with those that follow it. */
    struct rb_plan_unit {
        uint64_t work;
        uint32_t head;
    } units[RB_SURVEY_ITEMS_MAX];
};

/** Sets `to` and `head` of each item, and returns the reason of the moves, if there are any. */
enum rb_move_reason rb_plan_make(struct rb_plan *plan);
