/* progress.h - how far a long job has come, for the thread that waits for it. Any thread may call these; NULL: nobody waits. */
#pragma once

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct rb_progress {
    _Atomic uint64_t step_count;
    const char *_Atomic doing; /* static; it follows "while" in a sentence */
};

static inline void rb_progress_begin(struct rb_progress *progress, const char *doing)
{
    if (progress != NULL) {
        atomic_store(&progress->doing, doing);
    }
}

/** Counts a piece of work that is done. Waiting is none. */
static inline void rb_progress_step(struct rb_progress *progress)
{
    if (progress != NULL) {
        atomic_fetch_add_explicit(&progress->step_count, 1, memory_order_relaxed);
    }
}
