/* js_lanes.h - lanes between JetStreams of several servers in one thread: each keeps its order, delays, fills up, or breaks and
 * loses what is on its way. A cut direction carries nothing until it heals or the lane breaks. */
#pragma once

#include "js_rig.h"
#include "seed.h"

#define JS_LANES_MAX 9

struct js_packet;
/** One direction of a lane between two ends. */
struct js_lane {
    struct js_packet *first, *last;
    uint32_t bytes;
    bool told_full;
};

struct js_lanes;
struct js_lanes_end {
    struct js_lanes *all;
    uint32_t number;
    uint64_t node;
    struct js_rig *rig;
    struct rb_js_peers **peers; /* of a home without a rig, which has only groups */
    uint64_t *due;              /* of its next turn: 0 when something has come */
    uint32_t coming_count;      /* packets on their way to it */
};

/** Zeroed but for `seed` and delay_max_ns. */
struct js_lanes {
    struct seed *seed; /* has the time */
    uint64_t delay_max_ns;
    uint32_t count;
    struct js_lanes_end end[JS_LANES_MAX];
    struct js_lane lanes[JS_LANES_MAX][JS_LANES_MAX][RB_CHANNEL_COUNT]; /* from, to */
    bool cut[JS_LANES_MAX][JS_LANES_MAX]; /* frames from, to stay on their way */
    bool joined[JS_LANES_MAX][JS_LANES_MAX];
    uint64_t heard_at[JS_LANES_MAX][JS_LANES_MAX]; /* when the newest frame was due */
    /** Sees each frame that is sent; may be NULL. */
    void (*watch)(struct js_lanes *all, uint32_t from, enum rb_channel channel,
                  struct rb_slice frame);
};

/** Chances per mille. */
struct js_lanes_faults {
    uint32_t one_way_cut, cut, heal, breaks, join;
    uint32_t (*victim)(void *ctx); /* the end that a cut leaves alone; NULL: any */
};

/** Adds an end; they are numbered from 0. Returns its side of the lanes. */
struct rb_replication js_lanes_add(struct js_lanes *all, uint64_t node, struct js_rig *rig,
                                   uint64_t *due);
void js_lanes_deliver(struct js_lanes *all, uint32_t to);
/** When the next frame for this end arrives. */
uint64_t js_lanes_due(const struct js_lanes *all, uint32_t to);
/** Frames on their way are lost. `told`: both sides hear that the other one has gone. */
void js_lanes_break(struct js_lanes *all, uint32_t a, uint32_t b, bool told);
/** True if both run, and do not know of each other. */
bool js_lanes_may_join(const struct js_lanes *all, uint32_t a, uint32_t b);
/** Joins them if they may. */
void js_lanes_join(struct js_lanes *all, uint32_t a, uint32_t b);
void js_lanes_join_all(struct js_lanes *all);
/** Gives each fault its chance. */
void js_lanes_hurt(struct js_lanes *all, const struct js_lanes_faults *faults, void *ctx);
