#include "core/top.h"

#include <string.h>

/* A fixed gap would see only one of the subjects that a client takes in turn. The gaps are 0 to 126, so
 * one message in 64 is a sample. Source: the generator's constants are those of Numerical Recipes. */
static void draw_gap(struct rb_top *top)
{
    top->random = top->random * 1664525u + 1013904223u;
    top->gap = (top->random >> 16) % (2 * RB_TOP_SAMPLE - 1);
}

void rb_top_sample(struct rb_top *top, uint32_t account, struct rb_slice subject, uint64_t bytes)
{
    const uint64_t hash = rb_slice_hash(subject) ^ account;
    struct rb_top_entry *least = &top->entries[0];
    draw_gap(top);
    for (uint32_t i = 0; i < top->count; i++) {
        struct rb_top_entry *entry = &top->entries[i];
        if (entry->hash == hash) {
            entry->weight++;
            entry->msgs++;
            entry->bytes += bytes;
            return;
        }
        if (entry->weight < least->weight) {
            least = entry;
        }
    }
    if (top->count < RB_TOP_ENTRIES) {
        least = &top->entries[top->count++];
    }
    /* A new subject replaces the lightest one, and takes over its weight. */
    const size_t len = subject.len < RB_TOP_SUBJECT_MAX ? subject.len : RB_TOP_SUBJECT_MAX;
    least->hash = hash;
    least->account = account;
    least->weight++;
    least->msgs = 1;
    least->bytes = bytes;
    least->subject_len = (uint8_t)len;
    memcpy(least->subject, subject.ptr, len);
}
