/* msgpin.h - reads the messages that a store had at one moment, in order, while the store goes on
 * (docs/internals/storage.md#pins).
 *
 * A message that is removed before the reader reaches it stays readable through the pin. That costs 24
 * bytes, and keeps its segment until it is read. An erased message is not kept.
 */
#pragma once

#include "ringbus/msgstore.h"

/** Removed messages that a pin keeps. Beyond that, or when memory runs short, it lets go of all. */
#define RB_MSGPIN_KEPT_MAX (1u << 20)

struct rb_msgpin;

/** Pins the present messages. Without `keeps`, removed ones are skipped. Errors: RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_msgpin_create(struct rb_msgstore *store, bool keeps,
                                           struct rb_msgpin **ret_pin);
/** The only call that is allowed after the store was closed. `pin` may be NULL. */
void rb_msgpin_destroy(struct rb_msgpin *pin);
/**
 * The next message. RB_ERR_MISSING: there is no other. RB_ERR_BUSY: as rb_msgstore_get().
 * RB_ERR_CORRUPT: the message ret_message->seq is damaged, and the next call goes on behind it.
 */
[[nodiscard]] enum rb_err rb_msgpin_next(struct rb_msgpin *pin, struct rb_msgstore_wait *wait,
                                         struct rb_message *ret_message);
/** The reader leaves out the messages below `seq`. Call before it reads, and before the store changes. */
void rb_msgpin_begin_at(struct rb_msgpin *pin, uint64_t seq);
/** Passes the next consecutive messages without reading them. False: there is no other. */
bool rb_msgpin_next_run(struct rb_msgpin *pin, uint64_t *ret_first_seq, uint64_t *ret_last_seq);
/** True while a pin of the store keeps removed messages. */
bool rb_msgpin_any(const struct rb_msgstore *store);
/**
 * True if the reader may miss a subject that the store still has: the pin has let go, or a subject's
 * last pinned message was erased after a newer one came. Reading goes on with those that exist.
 */
bool rb_msgpin_broken(const struct rb_msgpin *pin);
