/* suggest.h - "did you mean" for an unknown option or flag. */
#pragma once

#include "ringbus/slice.h"

#define RB_SUGGESTION_TEXT_MAX 96

/** Zeroed but for `given` at first. */
struct rb_suggestion {
    struct rb_slice given, nearest;
    uint32_t distance;
};

/** `names` are separated by blanks, and lent as long as the suggestion lives. The first of equally near ones wins. */
void rb_suggestion_offer(struct rb_suggestion *suggestion, const char *names);
/** Writes and returns the end of an error's text, with `prefix` before the name; empty: no name is near. */
const char *rb_suggestion_text(const struct rb_suggestion *suggestion, const char *prefix,
                               char text[RB_SUGGESTION_TEXT_MAX]);
