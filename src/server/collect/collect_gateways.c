/* collect_gateways.c - copies the gateway connections of one shard into a report, each outbound one
 * with the other cluster's interest, account by account. */

#include "base/steps.h"
#include "cluster/gateway/report.h"
#include "core/account/share.h"
#include "server/collect/report.h"
#include "server/shard/shard.h"

struct rb_gateway_collect {
    struct rb_report *report;
    uint64_t cid;        /* of the last copied connection */
    uint32_t number;     /* of its cluster */
    bool in_accounts;    /* its interest is being copied: */
    uint32_t account_at; /* slot of the next account */
    bool in_subs;        /* the subjects of the report's last interest are being copied */
    struct rb_interest_walk walk;
};

/* False: there is no further connection. */
static bool copy_gateway(const struct rb_gateways *gateways, struct rb_gateway_collect *collect)
{
    struct rb_report *report = collect->report;
    struct rb_gateway_report figures;
    if (!rb_gateways_report(gateways, collect->cid, &figures)) {
        return false;
    }
    collect->cid = figures.conn->client.cid;
    collect->number = figures.number;
    collect->in_accounts = figures.outbound && report->request.gateway_accounts;
    collect->account_at = 0;
    struct rb_report_gateway *out = rb_report_add_gateway(report);
    if (out != NULL) {
        struct rb_report_conn *conn = &out->conn;
        rb_conn_describe(figures.conn, conn);
        conn->type = RB_TYPE_GATEWAY;
        conn->sub_count = (uint32_t)figures.sub_count;
        conn->name = rb_report_text(report, figures.server_id);
        conn->lang = conn->version = conn->account_name = conn->user = conn->proxy_key =
            (struct rb_slice){ 0 };
        conn->tls_first = false; /* it always is, and nats-server does not say so */
        out->name = rb_report_text(report, figures.name);
        out->outbound = figures.outbound;
        out->configured = figures.configured;
    }
    return true;
}

static void copy_interest(const struct rb_gateways *gateways, const struct rb_account *account,
                          struct rb_gateway_collect *collect)
{
    struct rb_report *report = collect->report;
    int64_t only = report->request.sub_account;
    struct rb_gateway_report figures;
    struct rb_gateway_interest interest;
    if (account == NULL || account->id == RB_ACCOUNT_NONE || (only >= 0 && only != account->id)) {
        return;
    }
    /* The connection may have ended since the last slice. */
    collect->in_accounts = rb_gateways_report(gateways, collect->cid - 1, &figures) &&
                           figures.conn->client.cid == collect->cid;
    struct rb_report_interest *out =
        collect->in_accounts && rb_gateway_report_interest(&figures, account, &interest)
            ? rb_report_add_interest(report)
            : NULL;
    if (out == NULL) {
        return;
    }
    *out = (struct rb_report_interest){ .cid = collect->cid,
                                        .account = account->id,
                                        .sub_count = interest.sub_count,
                                        .queue_count = interest.queue_count,
                                        .first_sub = report->sub_count };
    if (report->request.gateway_subs) {
        collect->in_subs = true;
    }
}

static void copy_gateway_sub(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    const struct rb_gateway_collect *collect = ctx;
    struct rb_report *report = collect->report;
    struct rb_report_sub *out =
        key->kind != RB_OF_GATEWAYS || (dests.peers >> collect->number & 1) == 0
            ? NULL
            : rb_report_add_sub(report);
    if (out != NULL) {
        out->subject = rb_report_text(report, key->subject);
        out->queue = rb_report_text(report, key->queue);
        out->cid = collect->cid;
        report->interests[report->interest_count - 1].listed_count++;
    }
}

bool rb_shard_report_gateways(void *shard, struct rb_report *report,
                              struct rb_gateway_collect **ret_collect, uint32_t *steps)
{
    const struct rb_gateways *gateways = rb_shard_gateways(shard);
    const struct rb_core *core = rb_shard_core(shard);
    if (gateways == NULL) {
        return false;
    }
    if (*ret_collect == NULL &&
        (*ret_collect = rb_report_take(report, sizeof(**ret_collect))) == NULL) {
        return false;
    }
    struct rb_gateway_collect *collect = *ret_collect;
    collect->report = report;
    while (!report->incomplete && *steps > 0) {
        uint32_t before = *steps;
        if (collect->in_subs) {
            collect->in_subs =
                rb_account_walk_table(core->accounts[collect->account_at - 1], &collect->walk,
                                      copy_gateway_sub, collect, steps);
        } else if (collect->in_accounts && collect->account_at < core->account_cap) {
            copy_interest(gateways, core->accounts[collect->account_at++], collect);
            (*steps)--;
        } else if (copy_gateway(gateways, collect)) {
            (*steps)--;
        } else {
            return false;
        }
        rb_steps_take(before - *steps);
    }
    return true;
}
