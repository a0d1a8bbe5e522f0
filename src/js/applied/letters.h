/* letters.h - dead letters: a message that is terminated, or has used up max_deliver, stays unacked until another
 * stream has stored it.
 *
 *   unacked --the leader proposes DEAD--> PROPOSED --applied--> WAITING --the target answers--> ACKED is proposed
 *      ^---------the lead is lost------------'                   ^  `--refused, no answer--.
 *                                                                `-------a second later----'
 *
 * 1. DEAD gives the letter its number, so each leader sends it under the same one, and the target stores it once
 *    (leader/letters.h). Numbers are times, so that a consumer whose state is lost does not use one again.
 * 2. The message's entry has RB_JS_UNACKED_DEAD as long as there is a letter. It is not delivered again, and an ack of
 *    it is confirmed when the letter is stored.
 * 3. A letter that can never fit is given up, and its message stays in the stream as a spent one. No later letter goes
 *    until that is applied: its number would make the target tell another leader that this one is stored. */
#pragma once

#include "base/map.h"
#include "core/deliver/request.h"
#include "js/applied/shared.h"

struct rb_js_letter {
    struct rb_list link;
    uint64_t seq;
    uint64_t number;       /* 0: PROPOSED */
    struct rb_out replies; /* of acks that wait, each behind a blank */
    uint32_t sent_bytes;   /* of its request; 0: it is yet to be sent */
    bool terminated;
    bool unfit; /* the leader's: invariant 3 */
    uint32_t reason_len;
    uint8_t reason[];
};

/** Allocated with a consumer's first letter. */
struct rb_js_letters {
    struct rb_map map;                /* by sequence */
    struct rb_list proposed, waiting; /* the second by number */
    uint64_t last_number;
    /* The rest is the leader's (delivery/dead_letters.c). */
    struct rb_inbox inbox;
    uint64_t due_ns;   /* monotonic: an answer is overdue, or the pause ends; 0: neither */
    bool pauses;       /* after a refusal */
    char trouble[160]; /* why the last attempt failed; empty: it did not */
};

/** The letter of an entry with RB_JS_UNACKED_DEAD. */
struct rb_js_letter *rb_js_dead_find(const struct rb_js_consumer *consumer, uint64_t seq);
/** consumer->applied.letters, made if there is none. NULL: memory refused. */
struct rb_js_letters *rb_js_dead_need(struct rb_js_consumer *consumer);
/** Makes a PROPOSED letter. NULL: memory refused. */
struct rb_js_letter *rb_js_dead_make(struct rb_js_consumer *consumer,
                                     struct rb_js_unacked_entry *entry,
                                     const struct rb_command_dead *command);
/** Frees a letter; its message stays unacked. */
void rb_js_dead_remove(struct rb_js_consumer *consumer, struct rb_js_letter *letter);
/** Adds the newest WAITING letter, or finds the PROPOSED one. False: memory refused. */
bool rb_js_dead_add(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                    const struct rb_command_dead *command, uint64_t number);
/** Applies DEAD. True: the letter is WAITING. */
bool rb_js_dead_apply(struct rb_js_consumer *consumer,
                      const struct rb_command_to_consumer *command);
/** Forgets the WAITING letters, but not their numbers; call before the table of unacked messages is cleared. */
void rb_js_dead_clear(struct rb_js_consumer *consumer);
void rb_js_dead_free(struct rb_js_consumer *consumer);
