/* watermark.h - the time before which no copy of a message is still on its way to this shard (js/handover/handover.c).
 *
 * 1. A shard publishes its mail before its turn ends. So the oldest running turn bounds the mail of a server.
 * 2. A PONG follows all that the link's peer has written before. ringbus adds how many ms its own watermark lags,
 *    since it may still hold copies of that age. Another peer's later copy counts as a new message.
 * 3. What a shard reads of the others counts only after it has taken its mail again. So each call gives the watermark
 *    that a call of an earlier turn has seen.
 */
#pragma once

#include "base/duration.h"
#include "core/core.h"

#define RB_WATERMARK_PONG_MAX 32

/** Of a link. A route and a link to a hub count for the shard. Begins zeroed. */
struct rb_watermark {
    struct rb_list link;
    struct rb_core *core; /* NULL: it does not count for the shard */
    /** Sends a PING. NULL: it stands for a link that is down. */
    void (*ping)(struct rb_watermark *mark);
    uint64_t time_ns;
    uint64_t timed_ns; /* when PING number `timed` was sent */
    uint32_t pings, pongs, timed;
    bool diverts; /* its peer diverts messages to a stream's heir (js/handover/succession.h) */
};

/** Lets `mark` count for the shard, unless it does already. */
void rb_watermark_add(struct rb_core *core, struct rb_watermark *mark,
                      void (*ping)(struct rb_watermark *mark));
void rb_watermark_remove(struct rb_watermark *mark);
/** Call for each PING that was sent. Returns its number, from 1. */
uint32_t rb_watermark_pinged(struct rb_watermark *mark);
/** Call for each PONG, with the rest of its line. */
void rb_watermark_ponged(struct rb_watermark *mark, struct rb_slice lag_ms);
/** Returns the PONG for a ringbus. `relays`: that peer gets the copies from this server's links, too. */
struct rb_slice rb_watermark_pong(struct rb_core *core, bool relays,
                                  char out[RB_WATERMARK_PONG_MAX]);

/** The watermark of all shards and links; 0: none is known. */
uint64_t rb_watermark_read(struct rb_core *core);
/** Lets the shards whose links have not reached `time_ns` send PINGs, at most twice a second. */
void rb_watermark_hurry(struct rb_core *core, uint64_t time_ns);
/** True if all shards, and the links that divert, have reached `time_ns`. Otherwise those links send a PING at once. */
bool rb_watermark_chase(struct rb_core *core, uint64_t time_ns);
/** False if the server has a link to a hub, or a route to a nats-server or an older release. */
bool rb_watermark_all_divert(const struct rb_core *core);

/* The steps of each turn: before it handles a message, after it has taken its mail, and after it has published all. */
void rb_watermark_begin_turn(struct rb_core *core);
void rb_watermark_took_mail(struct rb_core *core);
/** Returns the shards to wake. */
uint64_t rb_watermark_end_turn(struct rb_core *core);
