/* metrics_throttles.c - the accounts and connections that publish rate limits hold back. */
#include <stdlib.h>

#include "base/duration.h"
#include "server/monitor/metrics_inside.h"

static void end_with_limit(struct rb_out *out, enum rb_rate_limit limit, uint64_t value_ns)
{
    rb_out_printf(out, ",scope=\"%s\",limit=\"%s\"} %llu.%09llu\n", rb_limit_scope(limit),
                  rb_rate_name(rb_limit_unit(limit)), (unsigned long long)(value_ns / RB_SECOND_NS),
                  (unsigned long long)(value_ns % RB_SECOND_NS));
}

static void add_throttled_accounts(const struct rb_monitor_view *view, struct rb_out *out)
{
    const struct rb_policy *const policy = rb_view_accounts(view);
    struct rb_report_account *const sums = rb_doc_account_sums(view);
    bool first = true;
    out->failed |= sums == NULL;
    for (uint32_t i = 0; sums != NULL && i < policy->account_count; i++) {
        for (enum rb_rate_limit limit = 0; limit < RB_RATE_LIMITS; limit++) {
            if (sums[i].throttled_ns[limit] == 0) {
                continue;
            }
            if (first) {
                rb_metric_family(
                    out, "ringbus_throttled_seconds_total", "counter", "seconds",
                    "Time that an account's connections have waited for a rate limit.");
                first = false;
            }
            rb_out_puts(out, "ringbus_throttled_seconds_total{");
            rb_metric_label(out, "account", policy->accounts[i].name, true);
            end_with_limit(out, limit, sums[i].throttled_ns[limit]);
        }
    }
    free(sums);
}

static void add_throttled_conns(const struct rb_report *report, struct rb_out *out)
{
    uint32_t shown = 0;
    for (uint32_t i = 0; i < rb_report_conn_count(report) && shown < RB_REPORT_HELD_MAX; i++) {
        const struct rb_report_conn *const conn = rb_report_conn_at(report, i);
        if (!conn->throttle.held) {
            continue;
        }
        if (shown++ == 0) {
            rb_metric_family(out, "ringbus_throttled_connection_seconds", "gauge", "seconds",
                             "For how long a rate limit has been holding a connection back.");
        }
        rb_out_printf(out, "ringbus_throttled_connection_seconds{cid=\"%llu\"",
                      (unsigned long long)conn->cid);
        rb_metric_label(out, "account", conn->account_name, false);
        rb_metric_label(out, "user", conn->user, false);
        end_with_limit(out, conn->throttle.limit, conn->throttle.held_ns);
    }
}

void rb_metrics_throttles(const struct rb_monitor_view *view, struct rb_out *out)
{
    if (view->report != NULL) {
        add_throttled_accounts(view, out);
        add_throttled_conns(view->report, out);
    }
}
