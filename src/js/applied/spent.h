/* spent.h - messages that a consumer delivered max_deliver times: they wait for no ack,
 * but are kept for interest retention.
 *
 *   blocks: [ 3 4 7 ... ] [ 900 905 ... ] [ ... ]      each in order, the blocks too
 *
 * The set may have as many items as the stream has messages, and a full stream removes one with
 * each publish. So adding and removing move the items of one block at most, wherever the sequence
 * lies.
 */
#pragma once

#include <stdint.h>

#include "ringbus/mem.h"

struct rb_js_spent {
    uint64_t seq;
    uint32_t count; /* deliveries */
};
struct rb_js_spent_block;
struct rb_js_spent_set {
    struct rb_budget *budget;
    struct rb_js_spent_block **blocks;
    uint32_t block_count, block_cap;
    uint32_t count;
};

void rb_js_spent_init(struct rb_js_spent_set *set, struct rb_budget *budget);
void rb_js_spent_clear(struct rb_js_spent_set *set);
/** Adds a message, or sets its count. False: memory refused, nothing changed. */
bool rb_js_spent_put(struct rb_js_spent_set *set, uint64_t seq, uint32_t count);
/** False: it was not there. */
bool rb_js_spent_remove(struct rb_js_spent_set *set, uint64_t seq);
/** The lowest sequence at or above `seq`; NULL: none. Valid until the next change. */
const struct rb_js_spent *rb_js_spent_from(const struct rb_js_spent_set *set, uint64_t seq);
static inline bool rb_js_spent_has(const struct rb_js_spent_set *set, uint64_t seq)
{
    const struct rb_js_spent *found = set->count == 0 ? NULL : rb_js_spent_from(set, seq);
    return found != NULL && found->seq == seq;
}
