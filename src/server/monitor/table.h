/* table.h - one page of a table that is searched and sorted, for the dashboard.
 *
 * Each server of a cluster sends the first rows of its own part, and the browser merges them. So each row has an `order`: a text of
 * ASCII that sorts as the row does, in C and in JavaScript alike. The next page begins after the `order` of the last row.
 */
#pragma once

#include "server/monitor/docs.h"
#include "server/monitor/findings.h"

#define RB_TABLE_ROWS_DEFAULT 100
#define RB_TABLE_ROWS_MAX 1000
#define RB_ROW_CELLS_MAX 32

struct rb_cell {
    const char *column;
    struct rb_slice text;
    uint64_t number;
    bool is_text, is_unknown;
};

/** The first cell is a text: the name, which orders rows that are equal in the sorted column. */
struct rb_row {
    struct rb_cell cells[RB_ROW_CELLS_MAX];
    uint32_t count;
    /* Tells the row from all others of the cluster, as long as its object lives. */
    uint64_t identity;
    struct rb_slice subjects; /* only for the search; a blank follows each */
    /* Room for texts that the report does not have. */
    struct rb_fault fault;
    char text[1024];
};
void rb_row_text(struct rb_row *row, const char *column, struct rb_slice text);
void rb_row_number(struct rb_row *row, const char *column, uint64_t number);
/** A number that the server may not know; then it is null, and sorts as 0. */
void rb_row_figure(struct rb_row *row, const char *column, bool known, uint64_t number);
/** The same as a member of an object. */
void rb_json_set_figure(struct rb_out *json, const char *key, bool known, uint64_t number);
/** Mixes `part` into the identity. */
void rb_row_identify(struct rb_row *row, struct rb_slice part);

struct rb_account_users;

/** What a row is made from. It points into the report. */
union rb_table_item {
    struct rb_report_js_item place;
    struct {
        const struct rb_report_conn *conn;
        const struct rb_report_leaf *leaf; /* NULL: it is none, or is closed */
    };
    const struct rb_report_sub *sub;
    struct {
        const struct rb_policy_account *account;
        const struct rb_report_account *use;
        const struct rb_account_users *users;
    };
};
typedef void rb_row_fill(const struct rb_monitor_view *view, const union rb_table_item *item,
                         struct rb_row *row);

struct rb_table_entry;
struct rb_table {
    const struct rb_monitor_view *view;
    const struct rb_doc_options *options; /* account, search, column, descending, after, limit */
    rb_row_fill *fill;
    /* Zeroed at first: */
    struct rb_table_entry **entries; /* the page, in order */
    uint32_t count;
    uint64_t total;   /* rows offered */
    uint64_t matched; /* of them, found by the search */
    uint64_t before;  /* of those, on earlier pages */
    bool lacks_column, failed;
};
void rb_table_offer(struct rb_table *table, union rb_table_item item);
/** Writes {"total","matched","before","rows"} under `key`, and frees the entries. False: `error`. */
bool rb_table_finish(struct rb_table *table, const char *key, struct rb_out *json,
                     struct rb_doc_error *error);
/** Writes the row of one item as an object. */
void rb_row_write(const struct rb_monitor_view *view, rb_row_fill *fill, union rb_table_item item,
                  struct rb_out *json);
