/* reclaim.h - a home gives the disk space of removed messages and of its log back. */
#pragma once

#include "js/js.h"

/** A stream's part. */
struct rb_js_waste {
    struct rb_list link;  /* in a list of rb_js_reclaim, while the stream has its name */
    uint64_t waste_bytes; /* in the last round */
    uint32_t attempts;    /* that began with that waste */
    uint64_t list_count;  /* most message ids and lifetimes that it had since the last reclaim */
    uint64_t until_ns;    /* its checkpoints wait for its store until then; 0: they have begun */
    uint64_t moved_bytes; /* by its compaction, while it works */
};

struct rb_js_reclaim {
    struct rb_timer timer;                /* RB_JS_TIMER_RECLAIM; armed while a round has work */
    struct rb_list seen, unseen, working; /* struct rb_js_waste */
    uint32_t stream_count;
    uint64_t begun_ns;    /* of the last round */
    uint64_t round_bytes; /* rb_wal_stats.bytes at that time, and at the last reclaim of the log */
    uint64_t reclaimed_bytes;
    uint64_t debt_bytes; /* of checkpoints that wrote more than they freed */
    uint64_t holding_ns; /* since when publishers may have waited for it */
    bool counted;        /* in the server's reclaiming_count */
    bool look_again;     /* the disk is nearly full, and the next round does not wait */
    /* of this round */
    bool busy, log_due;
    bool log_due_early;      /* only because the home is quiet */
    uint64_t log_gain_bytes; /* for each stream */
};

void rb_js_reclaim_init(struct rb_js *js);
/** Call once a second while the home has streams, and when the timer fires. */
void rb_js_reclaim_step(struct rb_js *js);
/** Call when the disk has told its free space. */
void rb_js_reclaim_notice(struct rb_js *js);
void rb_js_reclaim_add(struct rb_js *js, struct rb_js_waste *stream);
/** Tells the stream's store whether to pack its index. `hurries`: as in a busy home. */
void rb_js_reclaim_choose_form(const struct rb_js_stream *stream, bool hurries);
