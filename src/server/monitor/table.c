/* table.c - see table.h. A table keeps one page, so its memory does not grow with the rows that are offered. */
#include "server/monitor/table.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/subject.h"
#include "ringbus/check.h"

/* An order has the sorted cell, the name and the identity. Texts that are equal this far are ordered by what follows them. */
#define CELL_CHARS_MAX 300
#define NAME_CHARS_MAX 180
#define NUMBER_CHARS 16
#define ORDER_MAX (CELL_CHARS_MAX + NAME_CHARS_MAX + NUMBER_CHARS + 3)
_Static_assert(ORDER_MAX <= RB_DOC_TEXT_MAX, "an order comes back as an option");

struct rb_table_entry {
    union rb_table_item item;
    char order[ORDER_MAX];
};

/* Rows */

static void add_cell(struct rb_row *row, struct rb_cell cell)
{
    rb_assert(row->count < RB_ROW_CELLS_MAX);
    row->cells[row->count++] = cell;
}

void rb_row_text(struct rb_row *row, const char *column, struct rb_slice text)
{
    add_cell(row, (struct rb_cell){ .column = column, .text = text, .is_text = true });
}

void rb_row_number(struct rb_row *row, const char *column, uint64_t number)
{
    add_cell(row, (struct rb_cell){ .column = column, .number = number });
}

void rb_row_figure(struct rb_row *row, const char *column, bool known, uint64_t number)
{
    add_cell(row, (struct rb_cell){
                      .column = column, .number = known ? number : 0, .is_unknown = !known });
}

void rb_json_set_figure(struct rb_out *json, const char *key, bool known, uint64_t number)
{
    rb_json_key(json, key);
    if (known) {
        rb_json_uint(json, number);
    } else {
        rb_json_null(json);
    }
}

void rb_row_identify(struct rb_row *row, struct rb_slice part)
{
    row->identity = row->identity * UINT64_C(0x9e3779b97f4a7c15) + rb_slice_hash(part);
}

static void fill_row(const struct rb_monitor_view *view, rb_row_fill *fill,
                     const union rb_table_item *item, struct rb_row *row)
{
    row->count = 0;
    row->identity = 0;
    row->subjects = RB_S("");
    fill(view, item, row);
    rb_assert(row->count > 0 && row->cells[0].is_text);
}

static void write_row(const struct rb_row *row, const char *order, struct rb_out *json)
{
    char id[NUMBER_CHARS + 1];
    (void)snprintf(id, sizeof(id), "%016llx", (unsigned long long)row->identity);
    rb_json_object(json);
    rb_json_set_text(json, "id", id);
    rb_json_opt_text(json, "order", order);
    for (const struct rb_cell *cell = row->cells; cell < row->cells + row->count; cell++) {
        if (cell->is_text) {
            rb_json_set_string(json, cell->column, cell->text);
        } else {
            rb_json_set_figure(json, cell->column, !cell->is_unknown, cell->number);
        }
    }
    rb_json_object_end(json);
}

void rb_row_write(const struct rb_monitor_view *view, rb_row_fill *fill, union rb_table_item item,
                  struct rb_out *json)
{
    struct rb_row row;
    fill_row(view, fill, &item, &row);
    write_row(&row, "", json);
}

/* The search */

/* The word is a part of one of the subjects, or a subject that one of them takes. */
static bool is_among_subjects(struct rb_slice subjects, struct rb_slice word)
{
    bool found = rb_slice_contains_fold(subjects, word);
    const bool has_tokens = memchr(word.ptr, '.', word.len) != NULL; /* "*" takes any one word */
    for (size_t from = 0, at = 0; has_tokens && !found && at < subjects.len; at++) {
        if (subjects.ptr[at] == ' ') {
            found = rb_subject_match(rb_slice_of(subjects.ptr + from, at - from), word);
            from = at + 1;
        }
    }
    return found;
}

static bool is_of_account(const struct rb_row *row, const char *account)
{
    for (uint32_t i = 0; account[0] != '\0' && i < row->count; i++) {
        if (strcmp(row->cells[i].column, "account") == 0) {
            return rb_slice_equal(row->cells[i].text, rb_slice_text(account));
        }
    }
    return true;
}

/* Each word of the search must be in some text of the row, or among its subjects. */
static bool matches(const struct rb_row *row, const char *search)
{
    bool found = true;
    for (search += strspn(search, " "); found && *search != '\0'; search += strspn(search, " ")) {
        const struct rb_slice word = rb_slice_of(search, strcspn(search, " "));
        search += word.len;
        found = is_among_subjects(row->subjects, word);
        for (uint32_t i = 0; i < row->count && !found; i++) {
            found = rb_slice_contains_fold(row->cells[i].text, word);
        }
    }
    return found;
}

/* The order */

/* A blank ends the text, and sorts before all that stands for a byte. */
static char *put_text(char *at, struct rb_slice text, size_t chars_max)
{
    const char *const end = at + chars_max;
    for (size_t i = 0; i < text.len && at + 3 <= end; i++) {
        const uint8_t byte = rb_byte_fold(text.ptr[i]);
        if (byte >= '~') {
            at += snprintf(at, 4, "~%02x", byte);
        } else {
            *at++ = (char)(byte <= ' ' ? '!' : byte);
        }
    }
    *at++ = ' ';
    return at;
}

static char *put_number(char *at, uint64_t number)
{
    return at + snprintf(at, NUMBER_CHARS + 1, "%016llx", (unsigned long long)number);
}

/* False: the row has no such column. */
static bool make_order(const struct rb_row *row, const char *column, char order[ORDER_MAX])
{
    for (const struct rb_cell *cell = row->cells; cell < row->cells + row->count; cell++) {
        if (column[0] == '\0' || strcmp(cell->column, column) == 0) {
            char *at = cell->is_text ? put_text(order, cell->text, CELL_CHARS_MAX)
                                     : put_number(order, cell->number);
            (void)put_number(cell == row->cells ? at
                                                : put_text(at, row->cells[0].text, NAME_CHARS_MAX),
                             row->identity);
            return true;
        }
    }
    return false;
}

static bool precedes(const struct rb_table *table, const char *a, const char *b)
{
    return table->options->descending ? strcmp(a, b) > 0 : strcmp(a, b) < 0;
}

/* The page */

static uint32_t limit_of(const struct rb_table *table)
{
    const int64_t limit = table->options->limit;
    rb_assert(limit <= RB_TABLE_ROWS_MAX);
    return limit <= 0 ? RB_TABLE_ROWS_DEFAULT : (uint32_t)limit;
}

static void insert(struct rb_table *table, const struct rb_table_entry *entry)
{
    const uint32_t limit = limit_of(table);
    uint32_t low = 0;
    for (uint32_t high = table->count; low < high;) {
        const uint32_t middle = low + (high - low) / 2;
        if (precedes(table, entry->order, table->entries[middle]->order)) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    if (low == limit) {
        return;
    }
    if (table->entries == NULL) {
        table->entries = calloc(limit, sizeof(struct rb_table_entry *));
    }
    struct rb_table_entry *kept = table->entries == NULL  ? NULL
                                  : table->count == limit ? table->entries[--table->count]
                                                          : malloc(sizeof(*kept));
    if (kept == NULL) {
        table->failed = true;
        return;
    }
    *kept = *entry;
    memmove(&table->entries[low + 1], &table->entries[low],
            (table->count++ - low) * sizeof(struct rb_table_entry *));
    table->entries[low] = kept;
}

void rb_table_offer(struct rb_table *table, union rb_table_item item)
{
    const struct rb_doc_options *options = table->options;
    struct rb_table_entry entry = { .item = item };
    struct rb_row row;
    fill_row(table->view, table->fill, &item, &row);
    if (!is_of_account(&row, options->account)) {
        return;
    }
    table->total++;
    if (!matches(&row, options->search)) {
        return;
    }
    table->matched++;
    if (!make_order(&row, options->column, entry.order)) {
        table->lacks_column = true;
    } else if (options->after[0] != '\0' && !precedes(table, options->after, entry.order)) {
        table->before++;
    } else {
        insert(table, &entry);
    }
}

bool rb_table_finish(struct rb_table *table, const char *key, struct rb_out *json,
                     struct rb_doc_error *error)
{
    rb_json_set_object(json, key);
    rb_json_set_uint(json, "total", table->total);
    rb_json_set_uint(json, "matched", table->matched);
    rb_json_set_uint(json, "before", table->before);
    rb_json_set_array(json, "rows");
    for (uint32_t i = 0; i < table->count; i++) {
        struct rb_row row;
        fill_row(table->view, table->fill, &table->entries[i]->item, &row);
        write_row(&row, table->entries[i]->order, json);
        free(table->entries[i]);
    }
    rb_json_array_end(json);
    rb_json_object_end(json);
    free(table->entries);
    json->failed |= table->failed;
    return !table->lacks_column ||
           rb_doc_fail(error, 400, "invalid sorting option: %s", table->options->column);
}
