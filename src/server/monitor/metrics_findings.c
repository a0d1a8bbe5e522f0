/* metrics_findings.c - the findings in /metrics. Causes hold figures that change, so they are no labels. */
#include "server/monitor/findings.h"
#include "server/monitor/metrics_inside.h"

struct writing {
    struct rb_out *out;
    uint64_t counts[RB_FINDING_KINDS];
};

static void begin_finding_sample(struct rb_out *out, const char *family, enum rb_finding_kind kind)
{
    rb_out_printf(out, "%s{kind=\"%s\",severity=\"%s\"", family, rb_finding_name(kind),
                  rb_finding_severity(kind));
}

static void count_finding(void *ctx, const struct rb_finding *finding)
{
    struct writing *writing = ctx;
    writing->counts[finding->kind]++;
    begin_finding_sample(writing->out, "ringbus_finding", finding->kind);
    rb_metric_label(writing->out, "account", finding->account, false);
    rb_metric_label(writing->out, "stream_name", finding->stream, false);
    rb_metric_label(writing->out, "consumer_name", finding->consumer, false);
    rb_metric_label(writing->out, "about", finding->about, false);
    rb_out_puts(writing->out, "} 1\n");
}

static void write_refusals(const struct rb_shortages *shortages, struct rb_out *out)
{
    rb_metric_family(out, "ringbus_refusals_total", "counter", NULL,
                     "What the server has refused, delayed or closed for lack of a resource.");
    for (enum rb_resource resource = 0; shortages != NULL && resource < RB_RESOURCES; resource++) {
        for (enum rb_growth growth = 0; growth < RB_GROWTHS; growth++) {
            const unsigned long long count = shortages->of[resource][growth].count;
            if (count > 0) {
                rb_out_printf(out, "ringbus_refusals_total{resource=\"%s\",user=\"%s\"} %llu\n",
                              rb_resource_name(resource), rb_growth_name(growth), count);
            }
        }
    }
}

void rb_metrics_findings(const struct rb_monitor_view *view, struct rb_out *out)
{
    struct writing writing = { .out = out };
    write_refusals(view->shortages, out);
    rb_metric_family(out, "ringbus_finding", "gauge", NULL,
                     "1 for each fault that the dashboard shows of this server.");
    rb_findings(view, &(struct rb_finding_sink){ count_finding, &writing });
    rb_metric_family(out, "ringbus_findings", "gauge", NULL,
                     "The number of those faults, by kind.");
    for (enum rb_finding_kind kind = 0; kind < RB_FINDING_KINDS; kind++) {
        begin_finding_sample(out, "ringbus_findings", kind);
        rb_out_printf(out, "} %llu\n", (unsigned long long)writing.counts[kind]);
    }
}
