/* report.c - a report's memory: arrays that double and an arena for texts.
 *
 * Filled by one shard after another, so no lock is needed; when memory is refused the report is
 * marked incomplete and keeps its content.
 */
#include "server/collect/report.h"

#include <stdlib.h>
#include <string.h>

#define ARENA_BLOCK_BYTES 65536
#define FIRST_CAP 64

void rb_report_init(struct rb_report *report, const struct rb_report_request *request)
{
    *report = (struct rb_report){ .request = *request };
    if (rb_arena_create(ARENA_BLOCK_BYTES, &report->arena) != RB_OK) {
        report->arena = NULL;
        report->incomplete = true;
    }
}

void rb_report_deinit(struct rb_report *report)
{
    free(report->conns);
    free(report->accounts);
    free(report->subs);
    for (uint32_t i = 0; i < report->route_count; i++) {
        free(report->routes[i].conn.subs);
    }
    free(report->routes);
    free(report->lanes);
    free(report->js_accounts);
    if (report->arena != NULL) {
        rb_arena_destroy(report->arena);
    }
    memset(report, 0, sizeof(*report));
}

/* Returns the next zeroed item of an array of `bytes` each; NULL when memory is refused. */
static void *grow(struct rb_report *report, void **items, uint32_t *count, uint32_t *cap,
                  size_t bytes)
{
    if (*count == *cap) {
        uint32_t more = *cap == 0 ? FIRST_CAP : *cap > UINT32_MAX / 2 ? *cap : *cap * 2;
        void *grown = more == *cap ? NULL : realloc(*items, more * bytes);
        if (grown == NULL) {
            report->incomplete = true;
            return NULL;
        }
        *items = grown;
        *cap = more;
    }
    void *item = (char *)*items + (size_t)*count * bytes;
    memset(item, 0, bytes);
    (*count)++;
    return item;
}

struct rb_report_conn *rb_report_add_conn(struct rb_report *report)
{
    void *items = report->conns;
    struct rb_report_conn *conn =
        grow(report, &items, &report->conn_count, &report->conn_cap, sizeof(*report->conns));
    report->conns = items;
    return conn;
}

struct rb_report_account *rb_report_add_account(struct rb_report *report)
{
    void *items = report->accounts;
    struct rb_report_account *account = grow(report, &items, &report->account_count,
                                             &report->account_cap, sizeof(*report->accounts));
    report->accounts = items;
    return account;
}

struct rb_report_js_account *rb_report_add_js_account(struct rb_report *report)
{
    void *items = report->js_accounts;
    struct rb_report_js_account *account =
        grow(report, &items, &report->js_account_count, &report->js_account_cap,
             sizeof(*report->js_accounts));
    report->js_accounts = items;
    return account;
}

struct rb_report_sub *rb_report_add_sub(struct rb_report *report)
{
    void *items = report->subs;
    struct rb_report_sub *sub =
        grow(report, &items, &report->sub_count, &report->sub_cap, sizeof(*report->subs));
    report->subs = items;
    return sub;
}

struct rb_report_route *rb_report_add_route(struct rb_report *report)
{
    void *items = report->routes;
    struct rb_report_route *route =
        grow(report, &items, &report->route_count, &report->route_cap, sizeof(*report->routes));
    report->routes = items;
    return route;
}

struct rb_report_lane *rb_report_add_lane(struct rb_report *report)
{
    void *items = report->lanes;
    struct rb_report_lane *lane =
        grow(report, &items, &report->lane_count, &report->lane_cap, sizeof(*report->lanes));
    report->lanes = items;
    return lane;
}

void *rb_report_take(struct rb_report *report, size_t bytes)
{
    void *memory = report->arena == NULL ? NULL : rb_arena_take(report->arena, bytes);
    report->incomplete |= memory == NULL;
    return memory;
}

struct rb_slice rb_report_text(struct rb_report *report, struct rb_slice text)
{
    uint8_t *copy = text.len == 0 ? NULL : rb_report_take(report, text.len);
    if (copy == NULL) {
        return (struct rb_slice){ 0 };
    }
    memcpy(copy, text.ptr, text.len);
    return rb_slice_of(copy, text.len);
}

static int by_account(const void *a, const void *b)
{
    return rb_slice_order(((const struct rb_report_js_account *)a)->name,
                          ((const struct rb_report_js_account *)b)->name);
}

static int by_stream(const void *a, const void *b)
{
    return rb_slice_order(((const struct rb_report_stream *)a)->name,
                          ((const struct rb_report_stream *)b)->name);
}

/* The first of `parts` gets the streams of all. Their other figures are those of the whole server. */
static void merge(struct rb_report *report, struct rb_report_js_account *parts, uint32_t count)
{
    size_t total = parts->listed_count, at = 0;
    for (uint32_t i = 1; i < count; i++) {
        parts->led_streams += parts[i].led_streams;
        parts->led_consumers += parts[i].led_consumers;
        total += parts[i].listed_count;
    }
    struct rb_report_stream *streams =
        total == parts->listed_count ? NULL : rb_report_take(report, total * sizeof(*streams));
    for (uint32_t i = 0; streams != NULL && i < count; i++) {
        for (uint32_t k = 0; k < parts[i].listed_count; k++) {
            streams[at++] = parts[i].streams[k];
        }
    }
    if (streams != NULL) {
        qsort(streams, total, sizeof(*streams), by_stream);
        parts->streams = streams;
        parts->listed_count = (uint32_t)total;
    }
}

void rb_report_merge_js(struct rb_report *report)
{
    struct rb_report_js_account *accounts = report->js_accounts;
    uint32_t count = 0;
    if (accounts != NULL) {
        qsort(accounts, report->js_account_count, sizeof(*accounts), by_account);
    }
    for (uint32_t first = 0, end = 0; accounts != NULL && first < report->js_account_count;
         first = end) {
        while (end < report->js_account_count &&
               by_account(&accounts[first], &accounts[end]) == 0) {
            end++;
        }
        merge(report, &accounts[first], end - first);
        accounts[count++] = accounts[first];
    }
    report->js_account_count = count;
}
