/* servers.c - the servers, their client and their monitor. */
#include "world.h"

#include "server/monitor/findings.h"
#include "server/monitor/metrics_inside.h"
#include "sim/drivers/disk.h"

#define PATIENCE_NS (5 * SECOND)

/* ---- the client ---- */

const char *filler(uint32_t bytes)
{
    static char text[16001];
    if (text[0] == '\0') {
        memset(text, 'x', sizeof(text) - 1);
    }
    return text + sizeof(text) - 1 - bytes;
}

static bool is_refusal(const char *answer)
{
    const uint64_t code = sim_number_after(answer, "\"err_code\":");
    return code == 10023 || (code == 10005 && strstr(answer, "insufficient") != NULL);
}

static void hear(struct sim_client *client, const struct sim_op *op)
{
    struct world *w = client->owner;
    if (op->kind == SIM_OP_ERR) {
        seed_fail(&w->seed, "the client heard %.*s", RB_S_ARG(op->line));
    }
    if (op->kind != SIM_OP_MSG || w->waiting == 0 ||
        (op->reply_to[0] == '\0' && sim_number_after(op->subject, "r.0.") != w->asked)) {
        return;
    }
    const bool failed = op->is_status || strstr(op->body, "\"error\":") != NULL;
    (void)snprintf(w->answer, sizeof(w->answer), "%s", op->headers);
    if (op->reply_to[0] != '\0') {
        (void)snprintf(w->reply_to, sizeof(w->reply_to), "%s", op->reply_to);
    }
    w->waiting--;
    w->accepted += !failed;
    w->refused += failed && is_refusal(op->body);
    if (failed) {
        seed_trace(&w->seed, "the client gets %.200s", w->answer);
    }
}

static bool clients_turn(struct world *w)
{
    return sim_client_read(&w->client, SIM_READ_BYTES - w->client.in_len);
}

void log_in(struct world *w)
{
    sim_client_close(&w->client, true);
    w->client = (struct sim_client){ .seed = &w->seed, .hear = hear, .owner = w };
    for (uint32_t i = 0; i < 300 && !w->nodes[0].listens; i++) {
        sim_hosts_run(&w->hosts, 100 * MS);
    }
    if (!sim_client_dial(&w->client, w->net, 0, CLIENT_PORT)) {
        seed_fail(&w->seed, "n0 lets no client in");
    }
    sim_client_log_in(&w->client, "user", true);
}

void request(struct world *w, const char *subject, const char *headers, const char *body)
{
    static char payload[20000];
    const int header_len = headers[0] == '\0' ? 0 : sprintf(payload, "NATS/1.0\r\n%s\r\n", headers);
    memcpy(payload + header_len, body, strlen(body) + 1);
    if (w->waiting++ == 0) {
        w->asked++;
        w->accepted = w->refused = 0;
        (void)snprintf(w->answer, sizeof(w->answer), "no answer");
    }
    w->client.corked = true;
    sim_client_publish(&w->client, subject, SIM_TEXT("r.0.%u", w->asked), (uint32_t)header_len,
                       rb_slice_text(payload));
}

uint32_t await_answers(struct world *w)
{
    sim_client_flush(&w->client);
    w->client.corked = false;
    for (const uint64_t end_ns = w->now_ns + PATIENCE_NS;
         w->waiting > 0 && w->now_ns < end_ns && !w->seed.failed;) {
        sim_hosts_run(&w->hosts, 5 * MS);
    }
    if (w->waiting > 0 && w->role == SINGLE && w->reply_to[0] == '\0') {
        seed_fail(&w->seed, "%u requests have no answer", w->waiting);
    }
    w->waiting = 0;
    return w->accepted;
}

const char *ask(struct world *w, const char *subject, const char *body)
{
    for (const uint64_t end_ns = w->now_ns + 3 * PATIENCE_NS; !w->seed.failed;) {
        request(w, subject, "", body);
        if (await_answers(w) == 1) {
            break;
        }
        if (w->role == SINGLE || w->now_ns > end_ns) {
            seed_fail(&w->seed, "%s: %s", subject, w->answer);
        }
        sim_hosts_run(&w->hosts, 250 * MS);
    }
    return w->answer;
}

/* ---- the monitor ---- */

static void take_finding(void *ctx, const struct rb_finding *finding)
{
    struct status *status = ctx;
    if (finding->kind < RB_FINDING_FIRST_WARNING || finding->kind == RB_FINDING_REPLICA_LAGGING) {
        SIM_APPEND(status->findings, "%s %.*s %.*s: %s\n", rb_finding_name(finding->kind),
                   RB_S_ARG(finding->about), RB_S_ARG(finding->stream), finding->cause);
    }
}

struct status status_of(struct world *w, uint32_t host)
{
    struct node *node = &w->nodes[host];
    struct status status = { 0 };
    struct rb_report report;
    struct rb_out page;
    if (w->seed.failed) {
        return status;
    }
    struct rb_monitor_view view = { .config = &node->config,
                                    .server_name = node->shared.server_name,
                                    .now_ns = w->now_ns,
                                    .accepting = node->listens,
                                    .shortages = &node->shortages,
                                    .report = &report };
    rb_jetstream_view(node->jetstream, node->config.policy, &view.jetstream);
    rb_report_init(&report, &(struct rb_report_request){
                                .js = true, .js_streams = true, .js_replicas = true });
    for (uint32_t i = 0; i < node->shard_count; i++) {
        while (rb_shard_report(node->shards[i], &report, UINT32_MAX)) {
        }
    }
    rb_report_finish(&report);
    status.healthy =
        !report.incomplete && rb_doc_health_check(&view, &(struct rb_doc_options){ 0 });
    rb_findings(&view, &(struct rb_finding_sink){ take_finding, &status });
    rb_out_init(&page, NULL);
    rb_metrics_findings(&view, &page);
    SIM_APPEND(status.refusals, "%.*s", RB_S_ARG(rb_out_slice(&page)));
    rb_out_deinit(&page);
    rb_report_deinit(&report);
    return status;
}

/* ---- the servers ---- */

static void take_line(struct node *node, const char *line)
{
    struct world *w = node->world;
    w->logged |= strstr(line, w->wanted_line) == line;
    w->majority_full |= strstr(line, "a majority is out of disk space or memory") != NULL;
    w->totals->snapshots += strstr(line, "has its snapshot") != NULL;
    w->totals->rejoins += strstr(line, "no room for both") != NULL;
    if (strstr(line, "is offline") != NULL || strstr(line, "damaged") != NULL) {
        seed_fail(&w->seed, "n%u: %s", node->index, line);
    }
}

static void configure(struct world *w, struct node *node, char config[CONFIG_BYTES])
{
    SIM_APPEND(config,
               "server_name: n%u\n"
               "jetstream { max_memory_store: 1GB, max_file_store: 1GB }\n"
               "accounts { A { jetstream: enabled, users [{ user: user, password: secret }] } }\n",
               node->index);
    if (w->role != SINGLE) {
        SIM_APPEND(config, "cluster { name: sim, port: %u, pool_size: 1, routes ", ROUTE_PORT);
        sim_append_urls(config, 0, SERVERS_MAX, "", ROUTE_PORT);
        SIM_APPEND(config, "}\n");
    }
}

void servers_begin(struct world *w)
{
    const struct rb_sim_net_options net = { .seed = w->seed.number,
                                            .delay_min_ns = MS / 50,
                                            .delay_max_ns = MS / 5,
                                            .window_bytes = 256 << 10,
                                            .recv_bytes_max = 65536 };
    const enum rb_err err = rb_sim_net_create(&net, &w->net);
    rb_assert(err == RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    w->hosts = (struct sim_hosts){ .world = w,
                                   .seed = &w->seed,
                                   .net = w->net,
                                   .now_ns = &w->now_ns,
                                   .turn_ns = MS / 5,
                                   .leaps = true,
                                   .configure = configure,
                                   .clients_turn = clients_turn };
    for (uint32_t i = 0; i < (w->role == SINGLE ? 1 : SERVERS_MAX); i++) {
        struct node *node = &w->nodes[i];
        const bool is_short = i == 0 || w->role == ALL;
        const struct rb_sim_disk_options disk = {
            .delay_min_ns = MS / 10,
            .delay_max_ns = MS,
            .capacity_bytes = is_short && w->resource != MEMORY ? w->capacity_bytes : 0,
            .copies_on_write = w->resource == QUOTA && seed_chance(&w->seed, 500),
            .shares_capacity = true,
            .hides_capacity = w->resource == QUOTA,
        };
        sim_hosts_add(&w->hosts, node);
        sim_hosts_make_disks(&w->hosts, node->disks, NULL);
        for (uint32_t k = 0; k < SHARDS_MAX; k++) {
            rb_sim_disk_set(node->disks[k], &disk);
        }
        node->shard_count = 1 + seed_below(&w->seed, 3);
        node->whole_slices = true;
        node->budget_bytes = is_short && w->resource == MEMORY ? w->capacity_bytes : 1024 * MIB;
        node->logged = take_line;
    }
    w->nodes[0].client = &w->client;
    log_in(w);
}

void servers_end(struct world *w)
{
    sim_client_close(&w->client, true);
    sim_hosts_end(&w->hosts);
    if (!w->seed.failed) {
        rb_sim_net_destroy(w->net);
    }
}
