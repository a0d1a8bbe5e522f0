/* fake_view.c - the content of the fake server (fake_view.h).
 *
 * Accounts: "$G" (id 0), "SYS" (1), "A" (2: exports, mappings), "B" (3: imports). Open connections:
 * cid 7 of A (busy, three subscriptions), cid 8 of B (websocket, TLS, behind), cid 12 of "$G"
 * (nameless). Closed: 9 of B, 10 refused. Shard 0 has 7 and 9, shard 1 the others.
 */
#include "fake_view.h"

#include <stdlib.h>
#include <string.h>

#include "cluster/members/options.h"

#define S UINT64_C(1000000000)

static const struct rb_mapping_target to_b[] = { { RB_S("m.b"), 100, { 0 } } };
static const struct rb_mapping_target weighted[] = { { RB_S("w1"), 40, { 0 } },
                                                     { RB_S("w2"), 60, { 0 } } };
static const struct rb_mapping_target clustered[] = { { RB_S("c1"), 100, RB_S("X") } };
static const struct rb_mapping mappings[] = { { RB_S("w"), weighted, 2 },
                                              { RB_S("m.a"), to_b, 1 },
                                              { RB_S("cl"), clustered, 1 } };
static const uint32_t only_b[] = { 3 };
static const struct rb_export exports[] = {
    { .service = true, .subject = RB_S("q.>") },
    { .service = true, .subject = RB_S("str.*"), .response = RB_RESPONSE_STREAM },
    { .service = true,
      .subject = RB_S("lat"),
      .accounts = only_b,
      .account_count = 1,
      .restricted = true,
      .latency_subject = RB_S("lat.m"),
      .latency_sampling = 50 },
    { .subject = RB_S("s.>") },
};
static const struct rb_import imports[] = {
    { .account = 2, .subject = RB_S("s.>"), .prefix = RB_S("pre") },
    { .account = 2, .subject = RB_S("s.*"), .to = RB_S("loc.$1") },
    { .service = true, .account = 2, .subject = RB_S("q.1"), .to = RB_S("my.q") },
    { .service = true, .account = 2, .subject = RB_S("lat"), .share = true },
    { .service = true,
      .account = 2,
      .subject = RB_S("q.*.*"),
      .to = RB_S("my.$2.{{wildcard(1)}}") },
};
static const struct rb_policy_account accounts[] = {
    { .name = RB_S("$G"), .id = 0 },
    { .name = RB_S("SYS"), .id = 1 },
    { .name = RB_S("A"),
      .id = 2,
      .exports = exports,
      .export_count = 4,
      .mappings = mappings,
      .mapping_count = 3 },
    { .name = RB_S("B"), .id = 3, .imports = imports, .import_count = 5 },
};

static void make_policy(struct fake_view *fake)
{
    if (rb_policy_create(&fake->policy) != RB_OK) {
        abort();
    }
    fake->policy->accounts = accounts;
    fake->policy->account_count = 4;
    fake->policy->system_account = 1;
    if (rb_policy_seal(fake->policy) != RB_OK) {
        abort();
    }
}

void fake_init(struct fake_view *fake)
{
    static const char *tags[] = { "az:1", "<b>" };
    static struct rb_text_pair metadata[] = { { "k", "v&" } };
    memset(fake, 0, sizeof(*fake));
    make_policy(fake);
    fake->lists.tags = tags;
    fake->lists.tag_count = 2;
    fake->lists.metadata = metadata;
    fake->lists.metadata_count = 1;
    struct rb_config *config = &fake->config;
    rb_config_defaults(config);
    config->policy = fake->policy;
    config->lists = &fake->lists;
    config->port = 4222;
    config->http_port = 8222;
    (void)strcpy(config->host, "127.0.0.1");
    (void)strcpy(config->http_base_path, "/");
    (void)strcpy(config->config_digest, "sha256:00");
    config->max_connections = 65536;
    config->auth_timeout_ns = 2 * S;
    config->max_control_line = 4096;
    config->max_payload = 1048576;
    config->max_pending_bytes = 67108864;
    config->ping_interval_ns = 120 * S;
    config->ping_max = 2;
    config->write_deadline_ns = 10 * S;
}

void fake_deinit(struct fake_view *fake)
{
    if (fake->have_snapshot) {
        rb_report_deinit(&fake->report);
    }
    rb_policy_release(fake->policy);
}

/* Facts */

static uint64_t now_of(const struct fake_view *fake)
{
    return fake->now_wall_ns != 0 ? fake->now_wall_ns : FAKE_NOW_NS;
}

static void fill_shard(struct fake_view *fake, uint32_t i)
{
    static const char *const subjects[] = { "orders.eu.created", "telemetry.sensor.17", "q.1",
                                            "a.very.long.subject.with.many.tokens.<b>&" };
    struct rb_monitor_shard *shard = &fake->shards[i];
    uint64_t extra = fake->extra_msgs;
    *shard = (struct rb_monitor_shard){
        .conns = 1 + i + (i == 0 ? fake->many_conns : 0),
        .conns_total = 3 + i,
        .subs = 5,
        .in_msgs = 100 + 10 * i + extra,
        .in_bytes = 1000 + extra * 128,
        .out_msgs = 200 + extra * (2 + i),
        .out_bytes = 2000 + extra * 256,
        .slow_consumers = i,
        .stale_conns = 1 - i,
        .balances = true,
        .load = 850 - 600 * i,
        .moves = { { 2 - 2 * i, i, 0 }, { 7 - 7 * i, i, 3 } },
        .moves_given_up = { 0, 4 },
        .memory_used_bytes = 3 << 20,
        .memory_limit_bytes = 1 << 30,
        .index_bytes = 5 << 20,
        .cache_bytes = 7 << 20,
        .load_bytes = 9 << 20,
        .index_limit_bytes = 1 << 28,
        .index_loads = 7 + i,
        .turn_ns = &fake->turn[i],
        .delivery_ns = &fake->delivery[i],
        .pending_bytes = &fake->pending[i],
        .top = fake->top[i],
        .top_count = 3 + i,
        .has_port = fake->port,
        .port = { .frames_in = 11,
                  .frames_handed = 5,
                  .frames_dropped = 3,
                  .conns = 2 + i,
                  .mbufs_used = 77 },
    };
    for (uint32_t j = 0; j < shard->top_count; j++) {
        fake->top[i][j] =
            (struct rb_top_subject){ rb_slice_text(subjects[j]), 1000 / (j + 1) + extra / (j + 1),
                                     100000 / (j + 1) + extra * 64 };
    }
}

static enum rb_err open_view(void *ctx, struct rb_monitor_view *view)
{
    struct fake_view *fake = ctx;
    if (fake->open_err != RB_OK) {
        return fake->open_err;
    }
    fill_shard(fake, 0);
    fill_shard(fake, 1);
    fake->open_count++;
    *view = (struct rb_monitor_view){
        .config = &fake->config,
        .server_id = FAKE_ID,
        .server_name = "fake <1>",
        .version = "2.15.3",
        .ringbus_version = "0.1.0",
        .runtime = "c23",
        .now_wall_ns = now_of(fake),
        .start_wall_ns = FAKE_NOW_NS - 3725 * S,
        .config_load_wall_ns = FAKE_NOW_NS - 3725 * S,
        .port = 4222,
        .ws_port = 4223,
        .accepting = !fake->not_accepting,
        .cpu_percent = 1.5,
        .rss_bytes = 8 << 20,
        .core_count = 2,
        .shards = fake->shards,
        .shard_count = 2,
    };
    if (fake->cluster) {
        static const struct rb_cluster_route route = { .host = "10.0.0.2", .port = 6222 };
        static const struct rb_cluster_options options = { .set = true,
                                                           .host = "10.0.0.1",
                                                           .routes = &route,
                                                           .route_count = 1,
                                                           .auth_timeout_ns = 2 * S,
                                                           .pool_size = 3 };
        fake->lists.cluster = &options;
        (void)strcpy(view->cluster_name, "C");
        view->cluster_port = 6222;
        view->peer_count = 1;
        view->route_count = 2;
    }
    if (fake->jetstream) {
        view->jetstream = (struct rb_jetstream_totals){ .enabled = true,
                                                        .directory = "/store/jetstream",
                                                        .max_memory = 1 << 20,
                                                        .max_storage = 1 << 30,
                                                        .memory = 5,
                                                        .storage = 71,
                                                        .reserved_storage = 7,
                                                        .api_total = 9,
                                                        .api_errors = 1,
                                                        .accounts = 2,
                                                        .streams = 2,
                                                        .consumers = 1,
                                                        .messages = 3 };
        view->jetstream.meta = fake->meta;
    }
    return RB_OK;
}

static void close_view(void *ctx, struct rb_monitor_view *view)
{
    struct fake_view *fake = ctx;
    fake->open_count--;
    if (fake->have_snapshot) {
        rb_report_deinit(&fake->report);
        fake->have_snapshot = false;
    }
}

/* The report */

static void add_sub(struct rb_report *report, struct rb_report_sub sub)
{
    *rb_report_add_sub(report) = sub;
}

static const struct rb_report_sub subs_of_7[] = {
    { .subject = RB_S("q.>"), .sid = RB_S("1"), .cid = 7, .account = 2 },
    { .subject = RB_S("q.>"), .queue = RB_S("wk"), .sid = RB_S("22"), .cid = 7, .account = 2 },
    { .subject = RB_S("foo"), .sid = RB_S("3"), .cid = 7, .msgs = 1, .max = 7, .account = 2 },
};
static const struct rb_report_sub subs_of_8[] = {
    { .subject = RB_S("pre.s.>"), .sid = RB_S("9"), .cid = 8, .account = 3 },
    { .subject = RB_S("loc.*"), .sid = RB_S("1"), .cid = 8, .account = 3 },
};
static const struct rb_report_sub subs_of_9[] = {
    { .subject = RB_S("z"), .sid = RB_S("1"), .cid = 9, .account = 3 },
};

static void set_subs(struct rb_report *report, struct rb_report_conn *conn,
                     const struct rb_report_sub *subs, uint32_t count)
{
    conn->sub_count = count;
    if (report->request.conn_subs) {
        conn->subs = rb_report_take(report, count * sizeof(*subs));
        memcpy(conn->subs, subs, count * sizeof(*subs));
    }
}

static struct rb_report_conn *add_conn(struct rb_report *report, uint64_t now_ns, uint64_t cid,
                                       uint32_t account, const char *name)
{
    const struct rb_report_request *request = &report->request;
    if ((request->cid != 0 && request->cid != cid) ||
        (request->conn_account >= 0 && request->conn_account != (int64_t)account)) {
        return NULL;
    }
    struct rb_report_conn *conn = rb_report_add_conn(report);
    conn->cid = cid;
    conn->type = RB_TYPE_STANDARD;
    conn->peer =
        (struct rb_addr){ .family = 4, .ip = { 127, 0, 0, 1 }, .port = (uint16_t)(34000 + cid) };
    conn->start_wall_ns = now_ns - (100 - cid % 50) * S;
    conn->last_wall_ns = now_ns - cid % 50 * S;
    conn->rtt_ns = 481234;
    conn->account = account;
    conn->account_name = accounts[account].name;
    conn->name = rb_slice_text(name);
    return conn;
}

static void fill_open(struct fake_view *fake, struct rb_report *report)
{
    struct rb_report_conn *conn = add_conn(report, now_of(fake), 12, 0, "");
    if (conn != NULL) {
        conn->rtt_ns = 0;
        conn->in_msgs = 5;
    }
    conn = add_conn(report, now_of(fake), 8, 3, "");
    if (conn != NULL) {
        conn->type = RB_TYPE_WEBSOCKET;
        conn->user = RB_S("b");
        conn->tls_version = "1.3";
        conn->tls_cipher = "TLS_AES_128_GCM_SHA256";
        conn->pending_bytes = 123456789;
        conn->out_msgs = 50 + fake->extra_msgs * 2;
        conn->out_bytes = 5000 + fake->extra_msgs * 256;
        set_subs(report, conn, subs_of_8, 2);
        if (report->request.conn_auth) {
            conn->certs = rb_report_take(report, sizeof(*conn->certs));
            conn->certs->subject = RB_S("CN=b");
            (void)strcpy(conn->certs->spki_sha256, "aa");
            (void)strcpy(conn->certs->cert_sha256, "bb");
            conn->cert_count = 1;
        }
    }
    conn = add_conn(report, now_of(fake), 7, 2, "<cli>&");
    if (conn != NULL) {
        conn->user = RB_S("a");
        conn->lang = RB_S("c");
        conn->version = RB_S("1");
        conn->in_msgs = 2 + fake->extra_msgs;
        conn->in_bytes = 7 + fake->extra_msgs * 128;
        conn->out_msgs = 1;
        conn->out_bytes = 2;
        set_subs(report, conn, subs_of_7, 3);
    }
    for (uint32_t i = 0; i < fake->many_conns; i++) {
        conn = add_conn(report, now_of(fake), 100 + i, 0, "one of many");
        if (conn != NULL) {
            conn->in_msgs = i + fake->extra_msgs / (i + 1);
            conn->in_bytes = conn->in_msgs * 16;
            conn->sub_count = i % 4;
        }
    }
}

static void fill_closed(struct fake_view *fake, struct rb_report *report)
{
    struct rb_report_conn *conn = add_conn(report, now_of(fake), 9, 3, "gone");
    if (conn != NULL) {
        conn->user = RB_S("b");
        conn->stop_wall_ns = now_of(fake) - 2 * S;
        conn->last_wall_ns = conn->stop_wall_ns;
        conn->reason = "Slow Consumer (Pending Bytes)";
        conn->pending_bytes = 67108900;
        set_subs(report, conn, subs_of_9, 1);
    }
    conn = add_conn(report, now_of(fake), 10, 0, "");
    if (conn != NULL) {
        conn->account_name = (struct rb_slice){ 0 };
        conn->user = RB_S("x");
        conn->stop_wall_ns = now_of(fake) - S;
        conn->reason = "Authentication Failure";
    }
}

static void fill_accounts(struct rb_report *report)
{
    for (uint32_t shard = 0; shard < 2; shard++) {
        for (uint32_t id = 0; id < 4; id++) {
            struct rb_report_account *account = rb_report_add_account(report);
            *account = (struct rb_report_account){
                .id = id,
                .conns = id == 2   ? 1 - shard
                         : id == 3 ? shard
                                   : 0,
                .stats.subs = id == 2   ? 2 - shard
                              : id == 3 ? shard
                                        : 0,
                .stats.in_msgs = id * 10,
                .stats.in_bytes = id * 100,
                .stats.out_msgs = id,
                .stats.out_bytes = id * 7,
                .insert_count = 9,
                .remove_count = 1,
                .match_count = 7,
                .cache_hit_count = 2,
                .cache_count = 2,
                .max_fanout = 1 + shard,
                .fanout_sum = 3,
                .fanout_count = 2,
            };
        }
    }
}

static void fill_streams(const struct fake_view *fake, struct rb_report *report,
                         struct rb_report_js_account *account)
{
    struct rb_report_stream *streams = rb_report_take(report, 2 * sizeof(*streams));
    streams[0] = (struct rb_report_stream){ .name = RB_S("ORDERS"),
                                            .served = true,
                                            .created_ns = FAKE_NOW_NS - 9 * S,
                                            .messages = 3,
                                            .bytes = 76,
                                            .first_seq = 1,
                                            .last_seq = 3,
                                            .consumer_count = 1,
                                            .subject_count = 2,
                                            .max_messages = 50,
                                            .max_bytes = -1 };
    streams[0].from = rb_report_take(report, sizeof(*streams[0].from));
    streams[0].from[0] =
        (struct rb_report_origin){ .name = RB_S("SPARE"), .lag = 4, .active_ns = -1 };
    streams[0].from_count = 1;
    streams[1] = (struct rb_report_stream){ .name = RB_S("SPARE"), .served = true };
    for (uint32_t i = 0; i < 2; i++) {
        streams[i].leads = true;
        streams[i].leader = RB_S("fake <1>");
    }
    if (fake->replicas) {
        streams[0].leads = false;
        streams[0].leader = RB_S("two");
        streams[0].group = RB_S("S-R2F-x");
        streams[0].behind = rb_slice_text(fake->behind == NULL ? "" : fake->behind);
        account->led_streams = 1;
    }
    if (fake->replicas && report->request.js_replicas) {
        static struct rb_report_replica followed[] = { { RB_S("fake <1>"), .current = true },
                                                       { RB_S("two"), .current = true } };
        static struct rb_report_replica led[] = { { RB_S("fake <1>"), .current = true },
                                                  { RB_S("two"), .offline = true, .lag = 17 } };
        streams[0].replicas = followed;
        streams[1].replicas = led;
        streams[0].replica_count = streams[1].replica_count = 2;
    }
    if (fake->stream_broken) {
        streams[1].offline = true;
        streams[1].why = RB_S("a command is unknown");
    }
    if (report->request.js_documents) {
        streams[0].config = RB_S("{\"name\":\"ORDERS\",\"subjects\":[\"o.\\u003e\"],\"x\":{}}");
        streams[0].state = RB_S("{\"messages\":3,\"bytes\":76}");
        streams[0].cluster = streams[1].cluster = RB_S("\"leader\":\"fake \\u003c1\\u003e\"");
        streams[0].origins = RB_S("\"sources\":[{\"name\":\"SPARE\",\"lag\":0}]");
        streams[1].config = fake->stream_broken ? RB_S("") : RB_S("{\"name\":\"SPARE\"}");
        streams[1].state = fake->stream_broken ? RB_S("") : RB_S("{\"messages\":0}");
    }
    if (report->request.js_consumers) {
        streams[0].consumers = rb_report_take(report, sizeof(*streams[0].consumers));
        streams[0].consumers[0] = (struct rb_report_consumer){
            .name = RB_S("C"),
            .group = fake->replicas ? RB_S("C-R2F-x") : RB_S(""),
            .description = RB_S("a \"quoted\" one"),
            .created_ns = FAKE_NOW_NS - 8 * S,
            .info = RB_S(
                "\"stream_name\":\"ORDERS\",\"name\":\"C\",\"config\":{\"a\":[1,{\"b\":\"},\"}]},"
                "\"num_pending\":2"),
            .delivered_stream_seq = 1,
            .pending = 2,
            .delivered_ago_ns = 1500000000,
            .acked_ago_ns = -1,
            .why = RB_S("nobody asks for <messages>")
        };
        streams[0].listed_count = 1;
    }
    account->streams = streams;
    account->listed_count = 2;
}

static void fill_jetstream(const struct fake_view *fake, struct rb_report *report)
{
    const char *only = report->request.js_account;
    for (uint32_t id = 3; id >= 2; id--) { /* not in the order of their names */
        if (only[0] != '\0' && !rb_slice_equal(accounts[id].name, rb_slice_text(only))) {
            continue;
        }
        struct rb_report_js_account *account = rb_report_add_js_account(report);
        *account = (struct rb_report_js_account){ .name = accounts[id].name,
                                                  .memory = 5,
                                                  .storage = 71,
                                                  .max_memory = -1,
                                                  .max_storage = 1000,
                                                  .api_total = id };
        if (id == 2 && report->request.js_streams) {
            fill_streams(fake, report, account);
        }
    }
}

static void fill_routes(struct fake_view *fake, struct rb_report *report)
{
    *rb_report_add_lane(report) = (struct rb_report_lane){ .peer_id = RB_S("NB2"),
                                                           .peer_name = RB_S("two"),
                                                           .lane = 1,
                                                           .conn_count = 4,
                                                           .pending_bytes = 512,
                                                           .rtt_ns = 300000,
                                                           .in_frames = 7,
                                                           .in_bytes = 700,
                                                           .out_frames = 8,
                                                           .out_bytes = 800,
                                                           .refused = 2 };
    for (uint32_t slot = 0; slot < 2; slot++) {
        struct rb_report_route *route = rb_report_add_route(report);
        *route = (struct rb_report_route){
            .conn = { .cid = 3 + slot,
                      .peer = { .family = 4,
                                .ip = { 10, 0, 0, 2 },
                                .port = (uint16_t)(6222 + slot) },
                      .start_wall_ns = now_of(fake) - 65 * S,
                      .last_wall_ns = now_of(fake) - 2 * S,
                      .rtt_ns = 250000 * (slot + 1),
                      .pending_bytes = 4096 * slot,
                      .in_msgs = 5 + fake->extra_msgs,
                      .in_bytes = 50,
                      .out_msgs = 6,
                      .out_bytes = 60,
                      .sub_count = 2 * slot },
            .peer_id = RB_S("NB2"),
            .peer_name = RB_S("two"),
            .account = slot == 0 ? RB_S("$SYS") : RB_S(""),
            .slot = slot,
            .dialled = true,
            .configured = true,
        };
        if (report->request.route_subs && slot == 1) {
            route->conn.subs = calloc(2, sizeof(*route->conn.subs)); /* the report frees it */
            route->conn.subs[0] = (struct rb_report_sub){
                .subject = RB_S("a.>"), .sid = RB_S("R A a.>"), .cid = 4, .account = 2
            };
            route->conn.subs[1] = (struct rb_report_sub){ .subject = RB_S("b"),
                                                          .queue = RB_S("q"),
                                                          .sid = RB_S("R A b q"),
                                                          .cid = 4,
                                                          .account = 2 };
        }
    }
}

static enum rb_err collect(void *ctx, const struct rb_report_request *request,
                           const struct rb_report **ret_snapshot)
{
    struct fake_view *fake = ctx;
    fake->last_request = *request;
    if (fake->collect_err != RB_OK) {
        return fake->collect_err;
    }
    rb_report_init(&fake->report, request);
    fake->have_snapshot = true;
    if (request->conns & RB_CONNS_OPEN) {
        fill_open(fake, &fake->report);
    }
    if (request->conns & RB_CONNS_CLOSED) {
        fill_closed(fake, &fake->report);
    }
    if (request->accounts) {
        fill_accounts(&fake->report);
    }
    if (request->routes) {
        fill_routes(fake, &fake->report);
    }
    if (request->js) {
        fill_jetstream(fake, &fake->report);
    }
    if (request->subs) {
        for (size_t i = 0; i < 3; i++) {
            if (request->sub_account < 0 || request->sub_account == 2) {
                add_sub(&fake->report, subs_of_7[i]);
            }
        }
        for (size_t i = 0; i < 2; i++) {
            if (request->sub_account < 0 || request->sub_account == 3) {
                add_sub(&fake->report, subs_of_8[i]);
            }
        }
    }
    rb_report_finish(&fake->report);
    *ret_snapshot = &fake->report;
    return RB_OK;
}

/* Traffic that rises and falls. */
static void sample(void *ctx, struct rb_history_sample *ret_sample)
{
    struct fake_view *fake = ctx;
    uint64_t number = atomic_fetch_add(&fake->sample_count, 1);
    uint64_t msgs = number * 1000 + number % 5 * 150;
    *ret_sample = (struct rb_history_sample){ .in_msgs = msgs,
                                              .out_msgs = 2 * msgs,
                                              .in_bytes = 128 * msgs,
                                              .out_bytes = 256 * msgs,
                                              .js_published = msgs / 2,
                                              .js_delivered = msgs / 3,
                                              .conns = 3 };
}

struct rb_monitor_source fake_source(struct fake_view *fake)
{
    return (struct rb_monitor_source){
        .ctx = fake, .open = open_view, .collect = collect, .close = close_view, .sample = sample
    };
}
