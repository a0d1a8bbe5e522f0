/* config_diff.c - compares the running configuration with the wanted one, by the rows of the options (option.h).
 *
 * 1. The first option that needs a restart refuses the reload. Each other change gets a line for the log.
 * 2. Secrets are compared and never printed.
 */
#include "server/config/config_diff.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "ringbus/check.h"
#include "server/config/config_load.h"

#define SHOWN_MAX 300
#define LAST_LINES 2u /* come with every reload */

bool rb_same_string(const char *a, const char *b)
{
    return strcmp(a == NULL ? "" : a, b == NULL ? "" : b) == 0;
}

bool rb_same_slices(const struct rb_slice *a, uint32_t a_count, const struct rb_slice *b,
                    uint32_t b_count)
{
    bool equal = a_count == b_count;
    for (uint32_t i = 0; i < a_count && equal; i++) {
        equal = rb_slice_equal(a[i], b[i]);
    }
    return equal;
}

/* ------------------------------------------------------------------ values */

static const void *value_of(const struct rb_field *field, const struct rb_config *config,
                            const void *block)
{
    const void *const base = field->in == RB_IN_BLOCK    ? block
                             : field->in == RB_IN_CONFIG ? (const void *)config
                             : field->in == RB_IN_LISTS  ? (const void *)config->lists
                                                         : (const void *)config->policy;
    return (const char *)base + field->offset;
}

/* An item of a list of strings, or of pairs of them. */
static const char *string_at(const void *list, uint32_t index)
{
    const char *items, *item;
    memcpy(&items, list, sizeof(items));
    memcpy(&item, items + index * sizeof(item), sizeof(item));
    return item;
}

static bool same_list(const struct rb_diff *diff, const struct rb_field *field, const void *a,
                      const void *b)
{
    const uint32_t count = *(const uint32_t *)value_of(field + 1, diff->running, diff->before);
    bool same = count == *(const uint32_t *)value_of(field + 1, diff->wanted, diff->after);
    if (field->type == RB_FIELD_SLICES) {
        return same && rb_same_slices(*(const struct rb_slice *const *)a, count,
                                      *(const struct rb_slice *const *)b, count);
    }
    for (uint32_t i = 0; same && i < count * (field->type == RB_FIELD_PAIRS ? 2 : 1); i++) {
        same = rb_same_string(string_at(a, i), string_at(b, i));
    }
    return same;
}

static bool same_field(const struct rb_diff *diff, const struct rb_field *field)
{
    const void *const a = value_of(field, diff->running, diff->before);
    const void *const b = value_of(field, diff->wanted, diff->after);
    switch (field->type) {
    case RB_FIELD_TEXT:
        return strcmp(a, b) == 0;
    case RB_FIELD_STRING:
        return rb_same_string(*(const char *const *)a, *(const char *const *)b);
    case RB_FIELD_SLICE:
        return rb_slice_equal(*(const struct rb_slice *)a, *(const struct rb_slice *)b);
    case RB_FIELD_STRINGS:
    case RB_FIELD_PAIRS:
    case RB_FIELD_SLICES:
        return same_list(diff, field, a, b);
    default:
        return memcmp(a, b, field->bytes) == 0;
    }
}

/* The first of the option's fields that differs; NULL: none. */
static const struct rb_field *changed_field(const struct rb_diff *diff,
                                            const struct rb_option *option)
{
    const size_t count = sizeof(option->fields) / sizeof(option->fields[0]);
    for (size_t i = 0; i < count && option->fields[i].type != RB_FIELD_NONE; i++) {
        if (!same_field(diff, &option->fields[i])) {
            return &option->fields[i];
        }
    }
    return NULL;
}

static bool has_value(const struct rb_option *option)
{
    return option->fields[0].type != RB_FIELD_NONE || option->same != NULL;
}

static bool has_changed(const struct rb_diff *diff, const struct rb_option *option)
{
    return changed_field(diff, option) != NULL || (option->same != NULL && !option->same(diff));
}

/* Formats a value as Go prints it. */
static const char *show(const struct rb_field *field, const void *value, char out[SHOWN_MAX])
{
    const char *const unit = strrchr(field->name, '_');
    switch (field->type) {
    case RB_FIELD_BOOL:
        return *(const bool *)value ? "true" : "false";
    case RB_FIELD_TEXT:
        return value;
    case RB_FIELD_STRING:
        return *(const char *const *)value == NULL ? "" : *(const char *const *)value;
    case RB_FIELD_SLICE:
        (void)snprintf(out, SHOWN_MAX, "%.*s", RB_S_ARG(*(const struct rb_slice *)value));
        return out;
    case RB_FIELD_INT32:
        (void)snprintf(out, SHOWN_MAX, "%" PRId32, *(const int32_t *)value);
        return out;
    case RB_FIELD_UINT32:
        (void)snprintf(out, SHOWN_MAX, "%" PRIu32, *(const uint32_t *)value);
        return out;
    default:
        if (unit != NULL && strcmp(unit, "_ns") == 0) {
            return rb_duration_text(*(const int64_t *)value, out);
        }
        (void)snprintf(out, SHOWN_MAX, "%" PRId64, *(const int64_t *)value);
        return out;
    }
}

/* ------------------------------------------------------------------ results */

void rb_diff_refuse(const struct rb_diff *diff, const char *format, ...)
{
    if (diff->error[0] != '\0') {
        return;
    }
    va_list args;
    va_start(args, format);
    const int len = snprintf(diff->error, RB_CONFIG_ERROR_MAX, "config reload not supported for ");
    (void)vsnprintf(diff->error + len, RB_CONFIG_ERROR_MAX - (size_t)len, format, args);
    va_end(args);
}

static void add_line(struct rb_config_changes *changes, const char *line)
{
    for (uint32_t i = 0; i < changes->count; i++) {
        if (strcmp(changes->lines[i], line) == 0) {
            return;
        }
    }
    rb_assert(changes->count < RB_CONFIG_CHANGES_MAX);
    (void)snprintf(changes->lines[changes->count++], RB_CONFIG_CHANGE_TEXT_MAX, "%s", line);
}

void rb_diff_note(const struct rb_diff *diff, const char *format, ...)
{
    char line[RB_CONFIG_CHANGE_TEXT_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    const bool fits = diff->changes->count + 1 + LAST_LINES < RB_CONFIG_CHANGES_MAX;
    add_line(diff->changes, fits ? line : "Reloaded: further options");
}

static void tell_change(const struct rb_diff *diff, const struct rb_option *option)
{
    const struct rb_field *const field = changed_field(diff, option);
    const bool shown = field != NULL && field->type < RB_FIELD_BYTES && !option->unshown;
    char before[SHOWN_MAX], after[SHOWN_MAX];
    const char *const was =
        shown ? show(field, value_of(field, diff->running, diff->before), before) : "";
    const char *const is =
        shown ? show(field, value_of(field, diff->wanted, diff->after), after) : "";
    const char *const prefix = diff->words.prefix != NULL ? diff->words.prefix : "";
    const char *const words = option->reload.words;
    const char *const line = words != NULL ? words : diff->words.line;
    const int name_len = (int)strcspn(option->names, " ");
    if (option->reload.kind == RB_RELOAD_RESTART) {
        rb_diff_refuse(diff, "%s%.*s%s%s%.256s%s%.256s", prefix,
                       words != NULL ? (int)strlen(words) : name_len,
                       words != NULL ? words : option->names,
                       diff->words.suffix != NULL ? diff->words.suffix : "", shown ? ": old=" : "",
                       was, shown ? ", new=" : "", is);
    } else if (line == NULL) {
        rb_diff_note(diff, "Reloaded: %s%.*s%s%s", prefix, name_len, option->names,
                     shown ? " = " : "", is);
    } else if (line[strlen(line) - 1] == '=') {
        rb_diff_note(diff, "%s %s", line, is);
    } else {
        rb_diff_note(diff, "%s", line);
    }
    diff->changes->what |= option->action;
}

/* ------------------------------------------------------------------ tables */

void rb_diff_block(const struct rb_diff *outer, const struct rb_option *options, const void *before,
                   const void *after, struct rb_diff_words words)
{
    const struct rb_diff diff = { outer->running, outer->wanted,  before,      after,
                                  words,          outer->changes, outer->error };
    for (const struct rb_option *option = options; option->names != NULL && diff.error[0] == '\0';
         option++) {
        if (option->reload.kind == RB_RELOAD_NOT_COMPARED) {
            continue;
        }
        if (option->parts != NULL) {
            rb_diff_block(&diff, option->parts, before, after,
                          (struct rb_diff_words){ .line = option->reload.words });
        } else if (option->reload.kind != RB_RELOAD_COMPARED) {
            rb_assert(has_value(option));
            if (has_changed(&diff, option)) {
                tell_change(&diff, option);
            }
        } else if (!has_value(option) || has_changed(&diff, option)) {
            option->reload.compare(&diff);
        }
    }
}

bool rb_diff_same_block(const struct rb_option *options, const void *before, const void *after)
{
    const struct rb_diff diff = { .before = before, .after = after };
    for (const struct rb_option *option = options; option->names != NULL; option++) {
        if (option->reload.kind != RB_RELOAD_NOT_COMPARED && has_changed(&diff, option)) {
            return false;
        }
    }
    return true;
}

enum rb_err rb_config_diff(const struct rb_config *running, const struct rb_config *wanted,
                           struct rb_config_changes *changes, char error[RB_CONFIG_ERROR_MAX])
{
    const struct rb_diff diff = {
        .running = running, .wanted = wanted, .changes = changes, .error = error
    };
    rb_assert(running->policy != NULL && wanted->policy != NULL);
    error[0] = '\0';
    changes->what = changes->count = 0;
    rb_diff_block(&diff, rb_top_options, running, wanted, (struct rb_diff_words){ 0 });
    add_line(changes, "Reloaded: accounts");
    add_line(changes, "Reloaded: authorization users");
    return error[0] == '\0' ? RB_OK : RB_ERR_UNSUPPORTED;
}
