/* finding_log.c - see finding_log.h.
 *
 * In one update the first findings of each kind get a line of their own, with cause and advice. The others share lines that
 * list their names.
 */
#include "server/diagnose/finding_log.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/log_batch.h"
#include "base/map.h"
#include "server/text/text.h"

#define OWN_LINES 5
#define OPEN_MAX 16384 /* further findings are logged once others have ended */
#define NAME_BYTES 1400
#define BEFORE_BYTES 96

struct open_finding {
    struct open_finding *next;
    uint64_t began_ns, round;
    enum rb_finding_kind kind;
    bool of_stream, of_consumer;
    char key[]; /* the kind as one byte above 0, then the name */
};

struct rb_finding_log {
    struct rb_log *log;
    struct rb_map map;
    struct open_finding *all;
    /* Of an update: */
    uint64_t round, now_ns;
    struct rb_log_batch batch;
    uint32_t line_counts[RB_FINDING_KINDS];
};

struct rb_finding_log *rb_finding_log_create(struct rb_log *log)
{
    struct rb_finding_log *const findings = calloc(1, sizeof(*findings));
    if (findings != NULL) {
        findings->log = log;
        rb_map_init(&findings->map, NULL, OPEN_MAX, RB_MAP_TEXT(struct open_finding, key));
    }
    return findings;
}

void rb_finding_log_destroy(struct rb_finding_log *findings)
{
    if (findings == NULL) {
        return;
    }
    for (struct open_finding *open; (open = findings->all) != NULL;) {
        findings->all = open->next;
        free(open);
    }
    rb_map_deinit(&findings->map);
    free(findings);
}

/* 'account > stream > consumer' (about) */
static void name_finding(const struct rb_finding *finding, char *name, size_t cap)
{
    const bool has_account = finding->account.len > 0;
    (void)snprintf(name, cap, "%s%.*s%s%.*s%s%.*s%s%s%.*s%s", has_account ? "'" : "this server",
                   RB_S_ARG(finding->account), finding->stream.len > 0 ? " > " : "",
                   RB_S_ARG(finding->stream), finding->consumer.len > 0 ? " > " : "",
                   RB_S_ARG(finding->consumer), has_account ? "'" : "",
                   finding->about.len > 0 ? " (" : "", RB_S_ARG(finding->about),
                   finding->about.len > 0 ? ")" : "");
    if (rb_finding_is_of_cluster(finding->kind)) {
        (void)snprintf(name, cap, "%s%.*s", finding->about.len > 0 ? "server " : "the cluster",
                       RB_S_ARG(finding->about));
    }
}

static void log_change(struct rb_finding_log *findings, enum rb_finding_kind kind,
                       struct rb_log_item item)
{
    if (findings->line_counts[kind]++ < OWN_LINES) {
        rb_log_item(findings->log, &item);
    } else {
        item.after = "";
        rb_log_batch_add(&findings->batch, findings->log, &item);
    }
}

static void log_beginning(struct rb_finding_log *findings, const struct rb_finding *finding,
                          const char *name)
{
    char before[BEFORE_BYTES], after[2 * RB_FINDING_CAUSE_MAX];
    (void)snprintf(before, sizeof(before), "Finding %s (%s) begins for",
                   rb_finding_name(finding->kind), rb_finding_severity(finding->kind));
    (void)snprintf(after, sizeof(after), ": %s. %s", finding->cause, finding->advice);
    log_change(findings, finding->kind, (struct rb_log_item){ RB_LOG_WRN, before, name, after });
}

static void note_finding(void *ctx, const struct rb_finding *finding)
{
    struct rb_finding_log *const findings = ctx;
    char key[1 + NAME_BYTES] = { (char)(finding->kind + 1) };
    name_finding(finding, key + 1, NAME_BYTES);
    const struct rb_slice text = rb_slice_text(key);
    const uint64_t hash = rb_slice_hash(text);
    struct open_finding *open = rb_map_find(&findings->map, hash, text);
    if (open != NULL) {
        open->round = findings->round;
        return;
    }
    open = malloc(sizeof(*open) + text.len + 1);
    if (open == NULL) {
        return;
    }
    *open = (struct open_finding){ .next = findings->all,
                                   .began_ns = findings->now_ns,
                                   .round = findings->round,
                                   .kind = finding->kind,
                                   .of_stream = finding->stream.len > 0,
                                   .of_consumer = finding->consumer.len > 0 };
    memcpy(open->key, key, text.len + 1);
    if (rb_map_insert(&findings->map, hash, open) != RB_OK) {
        free(open);
        return;
    }
    findings->all = open;
    log_beginning(findings, finding, key + 1);
}

static void log_end(struct rb_finding_log *findings, const struct open_finding *open)
{
    char before[BEFORE_BYTES], after[RB_UPTIME_TEXT_MAX + 16], lasted[RB_UPTIME_TEXT_MAX];
    (void)snprintf(before, sizeof(before), "Finding %s ends for", rb_finding_name(open->kind));
    (void)snprintf(after, sizeof(after), ", after %s",
                   rb_uptime_text(findings->now_ns - open->began_ns, lasted));
    log_change(findings, open->kind,
               (struct rb_log_item){ RB_LOG_INF, before, open->key + 1, after });
}

static void end_batch(struct rb_finding_log *findings)
{
    rb_log_batch_flush(&findings->batch, findings->log);
    memset(findings->line_counts, 0, sizeof(findings->line_counts));
}

void rb_finding_log_update(struct rb_finding_log *findings, const struct rb_monitor_view *view)
{
    const struct rb_report_request *const has = &view->report->request;
    findings->round++;
    findings->now_ns = view->now_ns;
    rb_findings(view, &(struct rb_finding_sink){ note_finding, findings });
    end_batch(findings);
    for (struct open_finding **link = &findings->all, *open; (open = *link) != NULL;) {
        if (open->round == findings->round || (open->of_stream && !has->js_streams) ||
            (open->of_consumer && (!has->js_consumers || has->js_troubled))) {
            link = &open->next;
            continue;
        }
        log_end(findings, open);
        *link = open->next;
        (void)rb_map_remove(&findings->map, rb_map_hash_of(&findings->map, open), open);
        free(open);
    }
    end_batch(findings);
}
