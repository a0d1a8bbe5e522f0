/* cut.h - which shard delivers a message to a client that moves (docs/internals/moves.md).
 *
 * A server moves one batch of clients at a time, from one shard to another. Its *phase* is one number
 * that only grows. Each shard works by a copy of it, and its mail carries that copy.
 *
 *   stage       who ends it
 *   IDLE        any shard begins a batch, and is its source
 *   PAUSING     source: the clients rest, and every shard knows the phase
 *   PREPARING   target: each client has a twin with its subscriptions, or is refused
 *   PREPARED    source: refused clients go on
 *   CUT         source: every shard knows the phase, and so has published its earlier messages
 *   DEPARTING   source: has taken that mail, and gives up sockets, input and output
 *   ARRIVING    target: has taken that mail, too, and the twins go on
 *   CLEARING    source: has withdrawn the subscriptions
 *
 * 1. Both shards have the client's interest from before CUT until CLEARING, so both get its messages.
 * 2. The original takes those that were matched before CUT, and the twin all others.
 * 3. For a queue group with members on both shards, nobody chooses the one that 2 rules out.
 *
 * A stream that moves needs no stages: any new phase is its cut (js/move/hold.h).
 */
#pragma once

#include <stdint.h>

enum rb_cut_stage {
    RB_CUT_IDLE,
    RB_CUT_PAUSING,
    RB_CUT_PREPARING,
    RB_CUT_PREPARED,
    RB_CUT_CUT,
    RB_CUT_DEPARTING,
    RB_CUT_ARRIVING,
    RB_CUT_CLEARING,
};

struct rb_cut {
    uint64_t phase;      /* batch << 24 | stage << 16 | source << 8 | target */
    uint64_t mail_phase; /* of the mail that is being taken; else `phase` */
    bool in_mail;        /* another shard has matched the message that clients are being given */
};

static inline uint64_t rb_cut_phase(uint64_t batch, enum rb_cut_stage stage, uint32_t source,
                                    uint32_t target)
{
    return batch << 24 | (uint64_t)stage << 16 | source << 8 | target;
}

static inline uint64_t rb_cut_batch(uint64_t phase)
{
    return phase >> 24;
}

static inline enum rb_cut_stage rb_cut_stage(uint64_t phase)
{
    return (enum rb_cut_stage)(uint8_t)(phase >> 16);
}

static inline uint32_t rb_cut_source(uint64_t phase)
{
    return (uint8_t)(phase >> 8);
}

static inline uint32_t rb_cut_target(uint64_t phase)
{
    return (uint8_t)phase;
}

/** The phase in which the message that is being delivered was matched. */
static inline uint64_t rb_cut_matched_in(const struct rb_cut *cut)
{
    return cut->in_mail ? cut->mail_phase : cut->phase;
}

/** Invariant 2, for that message. */
static inline bool rb_cut_is_for_twin(const struct rb_cut *cut)
{
    return rb_cut_matched_in(cut) >= rb_cut_phase(rb_cut_batch(cut->phase), RB_CUT_CUT, 0, 0);
}
