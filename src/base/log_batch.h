/* log_batch.h - log lines that differ only in a name become one line that lists the names:
 *
 *   BEFORE 'A'AFTER  +  BEFORE 'B'AFTER  ->  BEFORE 'A', 'B'AFTER
 *
 * So one cause that concerns a thousand streams takes a few lines, and a search still finds each stream.
 */
#pragma once

#include "ringbus/log.h"

#define RB_LOG_BATCH_LINES 16

struct rb_log_batch_line;

/** Zeroed, it is empty. One thread at a time uses it. */
struct rb_log_batch {
    struct rb_log_batch_line *lines[RB_LOG_BATCH_LINES];
    uint32_t count;
};

struct rb_log_item {
    enum rb_log_level level;
    const char *before, *name, *after;
};

/** Logs the item as a line of its own. */
void rb_log_item(struct rb_log *log, const struct rb_log_item *item);
/** Keeps the item until rb_log_batch_flush(), or until its line is full. Without memory it logs the item at once. */
void rb_log_batch_add(struct rb_log_batch *batch, struct rb_log *log,
                      const struct rb_log_item *item);
/** Logs all that waits, and frees the batch's memory. */
void rb_log_batch_flush(struct rb_log_batch *batch, struct rb_log *log);
