/* log_batch.c - see log_batch.h. */
#include "base/log_batch.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NAMES_BYTES 6144 /* syslog servers take lines of 8 KiB */
#define WORDS_BYTES 512

struct rb_log_batch_line {
    enum rb_log_level level;
    size_t len; /* of `names` */
    char before[WORDS_BYTES], after[WORDS_BYTES], names[NAMES_BYTES];
};

void rb_log_item(struct rb_log *log, const struct rb_log_item *item)
{
    rb_log_line(log, item->level, "%s %s%s", item->before, item->name, item->after);
}

static void log_names(struct rb_log_batch_line *line, struct rb_log *log)
{
    rb_log_item(log, &(struct rb_log_item){ line->level, line->before, line->names, line->after });
    line->len = 0;
}

/* NULL: no memory. */
static struct rb_log_batch_line *line_for(struct rb_log_batch *batch, struct rb_log *log,
                                          const struct rb_log_item *item)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        struct rb_log_batch_line *const line = batch->lines[i];
        if (line->level == item->level && strcmp(line->before, item->before) == 0 &&
            strcmp(line->after, item->after) == 0) {
            return line;
        }
    }
    if (batch->count == RB_LOG_BATCH_LINES) {
        rb_log_batch_flush(batch, log);
    }
    struct rb_log_batch_line *const line = calloc(1, sizeof(*line));
    if (line != NULL) {
        line->level = item->level;
        (void)snprintf(line->before, sizeof(line->before), "%s", item->before);
        (void)snprintf(line->after, sizeof(line->after), "%s", item->after);
        batch->lines[batch->count++] = line;
    }
    return line;
}

void rb_log_batch_add(struct rb_log_batch *batch, struct rb_log *log,
                      const struct rb_log_item *item)
{
    const size_t needed = strlen(item->name) + sizeof(", ");
    const bool fits = needed <= NAMES_BYTES && strlen(item->before) < WORDS_BYTES &&
                      strlen(item->after) < WORDS_BYTES;
    struct rb_log_batch_line *const line = fits ? line_for(batch, log, item) : NULL;
    if (line == NULL) {
        rb_log_item(log, item);
        return;
    }
    if (line->len + needed > NAMES_BYTES) {
        log_names(line, log);
    }
    line->len += (size_t)snprintf(line->names + line->len, NAMES_BYTES - line->len, "%s%s",
                                  line->len > 0 ? ", " : "", item->name);
}

void rb_log_batch_flush(struct rb_log_batch *batch, struct rb_log *log)
{
    for (uint32_t i = 0; i < batch->count; i++) {
        log_names(batch->lines[i], log);
        free(batch->lines[i]);
    }
    batch->count = 0;
}
