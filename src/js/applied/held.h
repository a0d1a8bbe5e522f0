/* held.h - order per key (delivery/order.h) as commands say it: the keys that have held messages. */
#pragma once

#include "js/applied/keys.h"
#include "js/applied/shared.h"

struct rb_js_held_set {
    uint64_t tokens;
    struct rb_js_keys keys;
    struct rb_msgstore_cursor *cursor; /* for held messages; NULL: not needed yet */
    uint64_t recount_seq;              /* they are being counted from here on; 0: they are not */
    uint32_t applied_steps;            /* since the stream last let other work go first */
};

/** The key of a stored message. False: it is gone. */
bool rb_js_held_hash(const struct rb_js_consumer *consumer, uint64_t seq, uint64_t *ret_hash);
/** As rb_msgstore_cursor_find() with the consumer's filters; takes a step at least. */
bool rb_js_held_find(struct rb_js_consumer *consumer, uint64_t from, uint32_t *steps,
                     uint64_t *ret_seq);
/** Applies the holding of `count` messages from `seq` on. */
void rb_js_held_add(struct rb_js_consumer *consumer, uint64_t seq, uint64_t count);
/** Applies a first delivery. */
void rb_js_held_delivered(struct rb_js_consumer *consumer, uint64_t seq);
/** True if the log says that this message, which is below its next_seq, is held. */
bool rb_js_held_has(const struct rb_js_consumer *consumer, uint64_t seq);
/** Call at once for each removed message that the filters match; it does not call the store. */
void rb_js_held_removed(struct rb_js_consumer *consumer, uint64_t seq, uint64_t hash);
/** Call when the store may lack held messages unnoticed: rb_js_held_count() counts them anew. */
void rb_js_held_doubt(struct rb_js_consumer *consumer);
/** False: call again with the next slice. */
bool rb_js_held_count(struct rb_js_consumer *consumer, uint32_t *steps);
