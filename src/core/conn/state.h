/* state.h - what only this room keeps of a shard: core->conn_room. */
#pragma once

#include "core/core.h"

#define RB_CORE_SCRATCH (32 * 1024)
#define RB_CORE_JOIN (16 * 1024)

/** The feeders of a shard that receivers hold back by notices (feeders.h). */
struct rb_feeders {
    struct rb_map held, links;
    struct rb_list all;            /* of `held` */
    struct rb_named_feeder *named; /* NULL: this shard has named none */
    struct rb_timer timer;
    uint64_t salt;     /* 0: not drawn yet */
    uint32_t openings; /* of gates, when `all` was looked at */
    bool watches;      /* all gates, for a window that has come from another shard */
};

struct rb_conn_room {
    struct rb_core *core;
    /* The codecs make these on first use. */
    struct rb_ws_deflater *deflater;
    struct rb_s2_packer *packer;
    uint8_t *scratch; /* RB_CORE_SCRATCH bytes, for decrypting */
    uint8_t *join;    /* RB_CORE_JOIN bytes, for joining output */
    /* watermark.h */
    struct {
        struct rb_list links;
        struct rb_watermark_times {
            uint64_t mail_ns, all_ns, diverting_ns;
        } seen, sure;
        uint64_t hurried_ns, wakes;
        bool changed; /* `links` or their times, in this turn */
    } watermark;
    /* visit.h */
    struct rb_sub *kept_subs; /* removed during a visit */
    struct rb_chore free_kept;
    /* connections that wait */
    struct rb_map logins;       /* for a verdict, by cid */
    struct rb_list behind;      /* with many SUB or UNSUB, until core->interest_behind ends */
    struct rb_list leaving;     /* ended, with subscriptions still to be withdrawn */
    struct rb_chore leave;      /* withdraws those */
    struct rb_list gated;       /* for a gate to open */
    struct rb_timer pace_timer; /* armed while one of `gated` is only paced (stall.h) */
    uint32_t openings;          /* of gates, when `gated` was looked at */
    uint32_t postponed_count;   /* sends that the last turn left for later */
    struct rb_feeders feeders;
    /* admit.h */
    struct rb_list reserved; /* clients in the reserve, oldest first */
    uint32_t reserved_count, reserve_round;
    uint64_t sub_bytes, tls_bytes; /* about what the connections take for subscriptions, and TLS */
};
