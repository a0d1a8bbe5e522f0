/* subject_set.h - a set of subjects with wildcards; finds the members that overlap with a subject,
 * or contain it.
 *
 * A tree of tokens. A query visits only branches that may match, so lists of thousands of subjects
 * are checked in about the time of reading them; comparing each pair would take seconds.
 */
#pragma once

#include <stdint.h>

#include "ringbus/mem.h"
#include "ringbus/slice.h"

struct rb_subject_node;
struct rb_subject_set {
    struct rb_budget *budget;
    struct rb_subject_node *nodes; /* [0] is the root */
    uint32_t *table;               /* of nodes by parent and token */
    uint32_t *stack;
    struct rb_slice *tokens; /* of the subject that is asked for */
    uint32_t count, cap, token_cap;
    /* A number below 2 * cap for the subject that was added last. A query that counts one member mostly leaves its number. */
    uint32_t last;
};

void rb_subject_set_init(struct rb_subject_set *set, struct rb_budget *budget);
void rb_subject_set_deinit(struct rb_subject_set *set);
/** Makes room for so many subjects of usual length, so that adding them seldom copies the set.
 * False: memory refused; then only deinit is left. */
bool rb_subject_set_reserve(struct rb_subject_set *set, uint32_t subject_count);
/**
 * Adds a subject that may be subscribed to; more than once if it is added so. Lends its bytes until
 * deinit. False: memory refused; then only deinit is left.
 */
bool rb_subject_set_add(struct rb_subject_set *set, struct rb_slice subject);
/** Removes a subject that was added, once. Its memory stays taken, and its bytes stay lent. */
void rb_subject_set_remove(struct rb_subject_set *set, struct rb_slice subject);
/**
 * How many members may match the same message as `subject`, which may be subscribed to; counted up
 * to `most`, which is also the answer when memory is refused. A member overlaps with itself.
 */
uint32_t rb_subject_set_overlaps(struct rb_subject_set *set, struct rb_slice subject,
                                 uint32_t most);
/** The same for members that match every subject that `subject` matches. */
uint32_t rb_subject_set_covers(struct rb_subject_set *set, struct rb_slice subject, uint32_t most);
