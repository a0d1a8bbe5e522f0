/* report.c - a report's memory: arrays that double and an arena for texts.
 *
 * Filled by one shard after another, so no lock is needed; when memory is refused the report is
 * marked incomplete and keeps its content.
 */
#include "server/collect/report.h"

#include <stdlib.h>
#include <string.h>

#define ARENA_BLOCK_BYTES 65536
#define ARENA_PADDING_BYTES 8 /* of a piece, on average */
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
    free(report->leafs);
    free(report->gateways);
    free(report->interests);
    free(report->js_accounts);
    free(report->absents);
    if (report->arena != NULL) {
        rb_arena_destroy(report->arena);
    }
    rb_budget_give(report->budget, report->taken_bytes);
    memset(report, 0, sizeof(*report));
}

bool rb_report_count(struct rb_report *report, size_t bytes)
{
    if (report->used_bytes + bytes > report->taken_bytes) {
        if (!rb_budget_take(report->budget, bytes + ARENA_BLOCK_BYTES)) {
            report->incomplete = true;
            return false;
        }
        report->taken_bytes += bytes + ARENA_BLOCK_BYTES;
    }
    report->used_bytes += bytes;
    return true;
}

void rb_report_sum_conn(struct rb_report_conn_sum *sum, const struct rb_report_conn *conn)
{
    sum->count++;
    sum->subs += conn->sub_count;
    sum->pending_bytes += conn->pending_bytes;
    sum->in_msgs += conn->in_msgs;
    sum->in_bytes += conn->in_bytes;
    sum->out_msgs += conn->out_msgs;
    sum->out_bytes += conn->out_bytes;
}

/* Returns the next zeroed item of `*array`, a pointer to items of `bytes` each; NULL when memory is refused. */
static void *grow(struct rb_report *report, void *array, uint32_t *count, uint32_t *cap,
                  size_t bytes)
{
    char *items;
    memcpy(&items, array, sizeof(items));
    if (!rb_report_count(report, bytes)) { /* the rest of the array is not touched */
        return NULL;
    }
    if (*count == *cap) {
        uint32_t more = *cap == 0 ? FIRST_CAP : *cap > UINT32_MAX / 2 ? *cap : *cap * 2;
        void *grown = more == *cap ? NULL : realloc(items, more * bytes);
        if (grown == NULL) {
            report->incomplete = true;
            return NULL;
        }
        items = grown;
        memcpy(array, &items, sizeof(items));
        *cap = more;
    }
    void *item = items + (size_t)*count * bytes;
    memset(item, 0, bytes);
    (*count)++;
    return item;
}

struct rb_report_conn *rb_report_add_conn(struct rb_report *report)
{
    return grow(report, &report->conns, &report->conn_count, &report->conn_cap,
                sizeof(*report->conns));
}

struct rb_report_account *rb_report_add_account(struct rb_report *report)
{
    return grow(report, &report->accounts, &report->account_count, &report->account_cap,
                sizeof(*report->accounts));
}

struct rb_report_js_account *rb_report_add_js_account(struct rb_report *report)
{
    return grow(report, &report->js_accounts, &report->js_account_count, &report->js_account_cap,
                sizeof(*report->js_accounts));
}

struct rb_report_absent *rb_report_add_absent(struct rb_report *report)
{
    return grow(report, &report->absents, &report->absent_count, &report->absent_cap,
                sizeof(*report->absents));
}

struct rb_report_sub *rb_report_add_sub(struct rb_report *report)
{
    return grow(report, &report->subs, &report->sub_count, &report->sub_cap, sizeof(*report->subs));
}

struct rb_report_route *rb_report_add_route(struct rb_report *report)
{
    return grow(report, &report->routes, &report->route_count, &report->route_cap,
                sizeof(*report->routes));
}

struct rb_report_lane *rb_report_add_lane(struct rb_report *report)
{
    return grow(report, &report->lanes, &report->lane_count, &report->lane_cap,
                sizeof(*report->lanes));
}

struct rb_report_leaf *rb_report_add_leaf(struct rb_report *report)
{
    return grow(report, &report->leafs, &report->leaf_count, &report->leaf_cap,
                sizeof(*report->leafs));
}

struct rb_report_gateway *rb_report_add_gateway(struct rb_report *report)
{
    return grow(report, &report->gateways, &report->gateway_count, &report->gateway_cap,
                sizeof(*report->gateways));
}

struct rb_report_interest *rb_report_add_interest(struct rb_report *report)
{
    return grow(report, &report->interests, &report->interest_count, &report->interest_cap,
                sizeof(*report->interests));
}

void *rb_report_take(struct rb_report *report, size_t bytes)
{
    void *memory = report->arena == NULL || !rb_report_count(report, bytes + ARENA_PADDING_BYTES)
                       ? NULL
                       : rb_arena_take(report->arena, bytes);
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
        parts->absent_count += parts[i].absent_count;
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

static void merge_js(struct rb_report *report)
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

static int by_cid(const struct rb_report_conn *a, const struct rb_report_conn *b)
{
    return a->cid < b->cid ? -1 : a->cid > b->cid;
}

static int by_leaf(const void *a, const void *b)
{
    return by_cid(&((const struct rb_report_leaf *)a)->conn,
                  &((const struct rb_report_leaf *)b)->conn);
}

static int by_gateway(const void *left, const void *right)
{
    const struct rb_report_gateway *a = left, *b = right;
    int order = rb_slice_order(a->name, b->name);
    return order != 0 ? order : by_cid(&a->conn, &b->conn);
}

static int by_interest(const void *left, const void *right)
{
    const struct rb_report_interest *a = left, *b = right;
    return a->cid != b->cid          ? (a->cid < b->cid ? -1 : 1)
           : a->account < b->account ? -1
                                     : a->account > b->account;
}

const struct rb_report_interest *rb_report_find_interest(const struct rb_report *report,
                                                         uint64_t cid, uint32_t account)
{
    const struct rb_report_interest key = { .cid = cid, .account = account };
    return report->interest_count == 0
               ? NULL
               : bsearch(&key, report->interests, report->interest_count, sizeof(key), by_interest);
}

/* A walk may have returned a connection twice. */
static void sort_leafs(struct rb_report *report)
{
    struct rb_report_leaf *leafs = report->leafs;
    uint32_t count = 1;
    qsort(leafs, report->leaf_count, sizeof(*leafs), by_leaf);
    for (uint32_t i = 1; i < report->leaf_count; i++) {
        if (leafs[i].conn.cid != leafs[count - 1].conn.cid) {
            leafs[count++] = leafs[i];
        }
    }
    report->leaf_count = count;
}

void rb_report_finish(struct rb_report *report)
{
    merge_js(report);
    if (report->leaf_count > 0) {
        sort_leafs(report);
    }
    if (report->gateway_count > 0) {
        qsort(report->gateways, report->gateway_count, sizeof(*report->gateways), by_gateway);
    }
    if (report->interest_count > 0) {
        qsort(report->interests, report->interest_count, sizeof(*report->interests), by_interest);
    }
}

void rb_report_each_stream(const struct rb_report *report,
                           void (*visit)(void *ctx, const struct rb_report_js_item *place),
                           void *ctx)
{
    for (uint32_t i = 0; report != NULL && i < report->js_account_count; i++) {
        const struct rb_report_js_account *account = &report->js_accounts[i];
        for (uint32_t k = 0; k < account->listed_count; k++) {
            visit(ctx, &(struct rb_report_js_item){ account->name, account->label,
                                                    &account->streams[k] });
        }
    }
    for (uint32_t i = 0; report != NULL && i < report->absent_count; i++) {
        const struct rb_report_absent *absent = &report->absents[i];
        visit(ctx, &(struct rb_report_js_item){ absent->account, absent->label, &absent->stream });
    }
}

uint64_t rb_report_deliveries(const struct rb_report_stream *stream)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < stream->listed_count; i++) {
        count += stream->consumers[i].direct ? 0 : stream->consumers[i].delivered_consumer_seq;
    }
    return count;
}

bool rb_report_lacks_server(const struct rb_report_stream *stream)
{
    for (uint32_t i = 0; i < stream->replica_count; i++) {
        if (stream->replicas[i].offline) {
            return true;
        }
    }
    return false;
}
