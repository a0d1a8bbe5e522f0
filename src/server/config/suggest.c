/* suggest.c - finds the known name that a misspelt option or flag is nearest to. */
#include "server/config/suggest.h"

#include <stdio.h>
#include <string.h>

#include "base/number.h"

#define NAME_MAX_BYTES 63

/* Counts insertions, deletions, replacements and swaps of neighbours, without regard to case. */
static uint32_t edit_distance(struct rb_slice a, struct rb_slice b)
{
    uint8_t cost[NAME_MAX_BYTES + 1][NAME_MAX_BYTES + 1];
    for (size_t i = 0; i <= a.len; i++) {
        for (size_t k = 0; k <= b.len; k++) {
            if (i == 0 || k == 0) {
                cost[i][k] = (uint8_t)(i + k);
                continue;
            }
            const uint8_t left = rb_byte_fold(a.ptr[i - 1]), right = rb_byte_fold(b.ptr[k - 1]);
            uint64_t least = rb_min(rb_min(cost[i - 1][k], cost[i][k - 1]) + 1,
                                    cost[i - 1][k - 1] + (left == right ? 0u : 1u));
            if (i > 1 && k > 1 && left == rb_byte_fold(b.ptr[k - 2]) &&
                right == rb_byte_fold(a.ptr[i - 2])) {
                least = rb_min(least, cost[i - 2][k - 2] + 1u);
            }
            cost[i][k] = (uint8_t)least;
        }
    }
    return cost[a.len][b.len];
}

void rb_suggestion_offer(struct rb_suggestion *suggestion, const char *names)
{
    const struct rb_slice given = suggestion->given;
    while (*names != '\0' && given.len <= NAME_MAX_BYTES) {
        const struct rb_slice name = rb_slice_of(names, strcspn(names, " "));
        names += name.len + (names[name.len] == ' ');
        const uint32_t distance =
            name.len <= NAME_MAX_BYTES ? edit_distance(given, name) : UINT32_MAX;
        /* A name that differs in more than a third is another word. */
        if (distance <= rb_max(given.len, name.len) / 3 &&
            (suggestion->nearest.len == 0 || distance < suggestion->distance)) {
            suggestion->nearest = name;
            suggestion->distance = distance;
        }
    }
}

const char *rb_suggestion_text(const struct rb_suggestion *suggestion, const char *prefix,
                               char text[RB_SUGGESTION_TEXT_MAX])
{
    text[0] = '\0';
    if (suggestion->nearest.len > 0) {
        (void)snprintf(text, RB_SUGGESTION_TEXT_MAX, "; did you mean \"%s%.*s\"?", prefix,
                       RB_S_ARG(suggestion->nearest));
    }
    return text;
}
