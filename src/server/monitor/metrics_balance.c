/* metrics_balance.c - the loads of the shards, and the streams and connections that have left them. */
#include "server/monitor/metrics_inside.h"

static void add_loads(const struct rb_monitor_view *view, struct rb_out *out)
{
    bool first = true;
    for (uint32_t i = 0; i < view->shard_count; i++) {
        const struct rb_monitor_shard *const shard = &view->shards[i];
        if (!shard->balances) {
            continue;
        }
        if (first) {
            rb_metric_family(out, "ringbus_shard_load_ratio", "gauge", "ratio",
                             "The part of its time that a shard runs; it is busy from 0.75.");
            first = false;
        }
        rb_out_printf(out, "ringbus_shard_load_ratio{shard=\"%u\"} %u.%03u\n", i,
                      shard->load / RB_LOAD_FULL, shard->load % RB_LOAD_FULL);
    }
}

void rb_metrics_balance(const struct rb_monitor_view *view, struct rb_out *out)
{
    add_loads(view, out);
    rb_metric_family(out, "ringbus_shard_moves_total", "counter", NULL,
                     "Streams and connections that a shard has given to another one.");
    for (uint32_t i = 0; i < view->shard_count; i++) {
        for (enum rb_move_kind kind = 0; kind < RB_MOVE_KINDS; kind++) {
            for (enum rb_move_reason reason = 0; reason < RB_MOVE_REASONS; reason++) {
                rb_out_printf(
                    out, "ringbus_shard_moves_total{shard=\"%u\",kind=\"%s\",reason=\"%s\"} %llu\n",
                    i, rb_monitor_move_kinds[kind], rb_monitor_move_reasons[reason],
                    (unsigned long long)view->shards[i].moves[kind][reason]);
            }
        }
    }
    rb_metric_family(out, "ringbus_shard_moves_given_up_total", "counter", NULL,
                     "Moves that a shard has begun and given up.");
    for (uint32_t i = 0; i < view->shard_count; i++) {
        for (enum rb_move_kind kind = 0; kind < RB_MOVE_KINDS; kind++) {
            rb_out_printf(out,
                          "ringbus_shard_moves_given_up_total{shard=\"%u\",kind=\"%s\"} %llu\n", i,
                          rb_monitor_move_kinds[kind],
                          (unsigned long long)view->shards[i].moves_given_up[kind]);
        }
    }
}
