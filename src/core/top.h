/* top.h - finds the subjects with most messages from one message in RB_TOP_SAMPLE: a small table
 * that keeps the heaviest.
 * Source: Metwally et al., "Efficient Computation of Frequent and Top-k Elements"
 * (Space-Saving).
 */
#pragma once

#include <stdint.h>

#include "ringbus/slice.h"

#define RB_TOP_SAMPLE 64 /* messages for each sample, on average */
#define RB_TOP_ENTRIES 64
#define RB_TOP_SUBJECT_MAX 100 /* longer ones are cut */

struct rb_top_entry {
    uint64_t hash;
    uint64_t weight;      /* `msgs`, and the weight of the entry that it has replaced */
    uint64_t msgs, bytes; /* of samples, since the subject came into the table */
    uint32_t account;     /* id */
    uint8_t subject_len;
    uint8_t subject[RB_TOP_SUBJECT_MAX];
};

/** A zeroed one is empty. */
struct rb_top {
    uint32_t gap; /* messages before the next sample */
    uint32_t random, count;
    struct rb_top_entry entries[RB_TOP_ENTRIES];
};

/** Takes a sample, and draws the next gap. */
void rb_top_sample(struct rb_top *top, uint32_t account, struct rb_slice subject, uint64_t bytes);

/** Call for each message that comes into the shard from a connection. */
static inline void rb_top_count(struct rb_top *top, uint32_t account, struct rb_slice subject,
                                uint64_t bytes)
{
    if (top->gap-- == 0) {
        rb_top_sample(top, account, subject, bytes);
    }
}

/** False for a subject with a single sample: it may have had one message, as a reply subject has. */
static inline bool rb_top_is_busy(const struct rb_top_entry *entry)
{
    return entry->msgs > 1;
}
