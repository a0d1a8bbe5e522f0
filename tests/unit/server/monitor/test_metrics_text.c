/* test_metrics_text.c - /metrics read back by a strict reader of Prometheus' text format. */
#include <ctype.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fake_view.h"
#include "server/monitor/docs.h"
#include "test.h"

#define SERIES_MAX 4096

struct series {
    char name[160], labels[600], family[160];
    double value;
};

struct reader {
    struct series *list;
    uint32_t count;
    char family[160], type[16], help_of[160];
    char families[512][160];
    uint32_t family_count;
};

static bool ends(const char *text, const char *tail)
{
    size_t len = strlen(text), tail_len = strlen(tail);
    return len >= tail_len && strcmp(text + len - tail_len, tail) == 0;
}

static void check_name(const char *name)
{
    assert_true(isalpha((unsigned char)name[0]) || name[0] == '_');
    for (const char *at = name; *at != '\0'; at++) {
        assert_true(isalnum((unsigned char)*at) || *at == '_' || *at == ':');
    }
}

static void read_comment(struct reader *r, char *line)
{
    char word[16], name[160];
    int used;
    assert_int_equal(sscanf(line, "# %15s %159s%n", word, name, &used), 2);
    check_name(name);
    if (strcmp(word, "HELP") == 0) {
        assert_true(line[used] == ' ' && line[used + 1] != '\0');
        for (uint32_t i = 0; i < r->family_count; i++) {
            assert_string_not_equal(r->families[i], name); /* once only */
        }
        assert_true(r->family_count < 512);
        (void)snprintf(r->families[r->family_count++], 160, "%s", name);
        (void)snprintf(r->help_of, sizeof(r->help_of), "%s", name);
    } else if (strcmp(word, "TYPE") == 0) {
        assert_string_equal(r->help_of, name);
        (void)snprintf(r->family, sizeof(r->family), "%s", name);
        assert_int_equal(sscanf(line + used, "%15s", r->type), 1);
        assert_true(strcmp(r->type, "gauge") == 0 || strcmp(r->type, "counter") == 0 ||
                    strcmp(r->type, "histogram") == 0);
        if (strncmp(name, "ringbus_", 8) == 0) {
            assert_int_equal(strcmp(r->type, "counter") == 0, ends(name, "_total"));
        }
    } else {
        char unit[32];
        assert_string_equal(word, "UNIT");
        assert_string_equal(r->family, name);
        assert_int_equal(sscanf(line + used, "%31s", unit), 1);
        assert_non_null(strstr(name, unit)); /* the name carries its unit */
    }
}

/* Labels `name="value",...`; escapes are \\, \" and \n only. Gives what follows the brace. */
static char *read_labels(char *at, char labels[600])
{
    char *begin = at;
    while (*at != '}') {
        size_t len = strspn(at, "abcdefghijklmnopqrstuvwxyz_");
        assert_true(len > 0 && at[len] == '=' && at[len + 1] == '"');
        at += len + 2;
        while (*at != '"') {
            assert_true(*at != '\0');
            if (*at == '\\') {
                at++;
                assert_true(*at == '\\' || *at == '"' || *at == 'n');
            }
            at++;
        }
        at++;
        assert_true(*at == ',' || *at == '}');
        at += *at == ',';
    }
    (void)snprintf(labels, 600, "%.*s", (int)(at - begin), begin);
    return at + 1;
}

static void read_sample(struct reader *r, char *line)
{
    assert_true(r->count < SERIES_MAX);
    struct series *s = &r->list[r->count++];
    size_t len = strcspn(line, "{ ");
    (void)snprintf(s->name, sizeof(s->name), "%.*s", (int)len, line);
    (void)snprintf(s->family, sizeof(s->family), "%s", r->family);
    check_name(s->name);
    char *at = line + len;
    s->labels[0] = '\0';
    if (*at == '{') {
        at = read_labels(at + 1, s->labels);
    }
    assert_true(*at == ' ');
    char *end;
    s->value = strtod(at + 1, &end);
    assert_true(end > at + 1 && *end == '\0');
    /* It belongs to the family that was announced last. */
    if (strcmp(r->type, "histogram") == 0) {
        size_t family_len = strlen(r->family);
        assert_memory_equal(s->name, r->family, family_len);
        const char *suffix = s->name + family_len;
        assert_true(strcmp(suffix, "_bucket") == 0 || strcmp(suffix, "_sum") == 0 ||
                    strcmp(suffix, "_count") == 0);
    } else {
        assert_string_equal(s->name, r->family);
    }
    for (uint32_t i = 0; i + 1 < r->count; i++) {
        assert_false(strcmp(r->list[i].name, s->name) == 0 &&
                     strcmp(r->list[i].labels, s->labels) == 0);
    }
}

static struct reader read_all(const char *text)
{
    struct reader r = { 0 };
    r.list = calloc(SERIES_MAX, sizeof(*r.list));
    assert_non_null(r.list);
    char *copy = strdup(text), *rest = copy, *line;
    assert_non_null(copy);
    assert_true(ends(text, "\n"));
    while ((line = strsep(&rest, "\n")) != NULL && rest != NULL) {
        if (line[0] == '#') {
            read_comment(&r, line);
        } else {
            read_sample(&r, line);
        }
    }
    free(copy);
    return r;
}

static double value_of(const struct reader *r, const char *name, const char *labels)
{
    for (uint32_t i = 0; i < r->count; i++) {
        if (strcmp(r->list[i].name, name) == 0 && strstr(r->list[i].labels, labels) != NULL) {
            return r->list[i].value;
        }
    }
    fail_msg("no series %s{%s}", name, labels);
    return 0;
}

/* Fixture */

struct fixture {
    struct fake_view fake;
    struct rb_monitor_source source;
    struct rb_out text;
    uint64_t requests[RB_PAGE_COUNTED];
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    fake_init(&f->fake);
    f->source = fake_source(&f->fake);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    rb_out_deinit(&f->text);
    fake_deinit(&f->fake);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static struct reader scrape_within(struct fixture *f, size_t max_bytes)
{
    struct rb_monitor_view view;
    struct rb_report_request request = { .conns = RB_CONNS_OPEN,
                                         .conn_account = -1,
                                         .accounts = true,
                                         .sub_account = -1,
                                         .js = f->fake.jetstream,
                                         .js_streams = true,
                                         .js_consumers = true,
                                         .js_replicas = true };
    assert_int_equal(f->source.open(f->source.ctx, &view), RB_OK);
    view.http_requests = f->requests;
    f->requests[RB_PAGE_ROOT] = 3;
    assert_int_equal(f->source.collect(f->source.ctx, &request, &view.report), RB_OK);
    rb_out_deinit(&f->text);
    f->text = (struct rb_out){ .max = max_bytes };
    rb_page_metrics(&view, &f->text);
    f->source.close(f->source.ctx, &view);
    assert_false(f->text.failed);
    return read_all(rb_out_text(&f->text));
}

static struct reader scrape(struct fixture *f)
{
    return scrape_within(f, 4 << 20);
}

/* The names that prometheus-nats-exporter 0.18 gives for the same server. */
TEST(exporters_names_are_there)
{
    static const char *const names[] = {
        "gnatsd_varz_auth_timeout",
        "gnatsd_varz_config_load_time",
        "gnatsd_varz_connections",
        "gnatsd_varz_cores",
        "gnatsd_varz_cpu",
        "gnatsd_varz_disk_io_wait_stats_max_wait_time",
        "gnatsd_varz_gomaxprocs",
        "gnatsd_varz_http_port",
        "gnatsd_varz_http_req_stats",
        "gnatsd_varz_https_port",
        "gnatsd_varz_in_bytes",
        "gnatsd_varz_in_client_bytes",
        "gnatsd_varz_in_msgs",
        "gnatsd_varz_leafnodes",
        "gnatsd_varz_max_connections",
        "gnatsd_varz_max_control_line",
        "gnatsd_varz_max_payload",
        "gnatsd_varz_max_pending",
        "gnatsd_varz_mem",
        "gnatsd_varz_out_bytes",
        "gnatsd_varz_out_msgs",
        "gnatsd_varz_ping_interval",
        "gnatsd_varz_ping_max",
        "gnatsd_varz_port",
        "gnatsd_varz_proto",
        "gnatsd_varz_remotes",
        "gnatsd_varz_routes",
        "gnatsd_varz_server_id",
        "gnatsd_varz_server_name",
        "gnatsd_varz_slow_consumer_stats_clients",
        "gnatsd_varz_slow_consumers",
        "gnatsd_varz_stale_connection_stats_leafs",
        "gnatsd_varz_stale_connections",
        "gnatsd_varz_stalled_clients",
        "gnatsd_varz_start",
        "gnatsd_varz_subscriptions",
        "gnatsd_varz_tls_timeout",
        "gnatsd_varz_total_connections",
        "gnatsd_varz_version",
        "gnatsd_varz_write_deadline",
        "gnatsd_subsz_num_subscriptions",
        "gnatsd_subsz_avg_fanout",
        "gnatsd_subsz_cache_hit_rate",
        "gnatsd_routez_num_routes",
        "gnatsd_connz_num_connections",
        "gnatsd_connz_total",
        "gnatsd_connz_offset",
        "gnatsd_connz_limit",
        "gnatsd_connz_pending_bytes",
        "gnatsd_connz_subscriptions",
        "gnatsd_connz_in_bytes",
        "gnatsd_connz_out_bytes",
        "gnatsd_connz_in_msgs",
        "gnatsd_connz_out_msgs",
        "gnatsd_leafz_conn_nodes_total",
        "gnatsd_healthz_status",
        "gnatsd_healthz_status_value",
        "gnatsd_accstatz_current_connections",
        "gnatsd_accstatz_total_connections",
        "gnatsd_accstatz_subscriptions",
        "gnatsd_accstatz_leaf_nodes",
        "gnatsd_accstatz_sent_messages",
        "gnatsd_accstatz_sent_bytes",
        "gnatsd_accstatz_received_messages",
        "gnatsd_accstatz_received_bytes",
        "gnatsd_accstatz_slow_consumers",
    };
    struct fixture *f = *state;
    struct reader r = scrape(f);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        (void)value_of(&r, names[i], "server_id=\"" FAKE_ID "\"");
    }
    static const char *const jetstream[] = {
        "jetstream_server_jetstream_disabled",  "jetstream_server_total_streams",
        "jetstream_server_total_consumers",     "jetstream_server_total_messages",
        "jetstream_server_total_message_bytes", "jetstream_server_max_memory",
        "jetstream_server_max_storage",
    };
    for (size_t i = 0; i < sizeof(jetstream) / sizeof(jetstream[0]); i++) {
        assert_true(value_of(&r, jetstream[i],
                             "server_name=\"fake <1>\",cluster=\"\",domain=\"\",meta_leader=\"\","
                             "is_meta_leader=\"true\"") == (i == 0));
    }
    assert_null(strstr(rb_out_text(&f->text), "gnatsd_varz_leaf_"));
    assert_null(
        strstr(rb_out_text(&f->text), "gnatsd_varz_now")); /* a time that the exporter leaves out */
    assert_null(strstr(rb_out_text(&f->text), "gnatsd_varz_go{"));
    free(r.list);
}

TEST(values_are_the_pages)
{
    struct fixture *f = *state;
    struct reader r = scrape(f);
    assert_true(value_of(&r, "gnatsd_varz_in_msgs", "") == 210);
    assert_true(value_of(&r, "gnatsd_varz_start", "") == 1764034814438.0); /* ms */
    assert_true(value_of(&r, "gnatsd_varz_server_name", "value=\"fake <1>\"") == 1);
    assert_true(value_of(&r, "gnatsd_varz_http_req_stats", "") == 3);
    assert_true(value_of(&r, "gnatsd_connz_num_connections", "") == 3);
    assert_true(value_of(&r, "gnatsd_connz_pending_bytes", "") == 123456789);
    assert_true(value_of(&r, "gnatsd_connz_subscriptions", "") == 5);
    assert_true(value_of(&r, "gnatsd_healthz_status", "") == 0);
    assert_true(value_of(&r, "gnatsd_healthz_status_value", "value=\"ok\"") == 1);
    assert_true(value_of(&r, "gnatsd_accstatz_received_bytes",
                         "account=\"A\",account_id=\"A\",account_name=\"A\"") == 400);
    assert_true(value_of(&r, "ringbus_received_messages_total", "shard=\"1\"") == 110);
    assert_true(value_of(&r, "ringbus_monitor_requests_total", "path=\"/\"") == 3);
    assert_true(value_of(&r, "ringbus_build_info", "version=\"0.1.0\",nats_version=\"2.15.3\"") ==
                1);
    free(r.list);
    f->fake.not_accepting = true;
    r = scrape(f);
    assert_true(value_of(&r, "gnatsd_healthz_status", "") == 1);
    assert_true(value_of(&r, "gnatsd_healthz_status_value", "value=\"error\"") == 0);
    free(r.list);
}

/* Only a stream's leader speaks of its replicas and consumers. */
TEST(leaders_tell_of_replicas)
{
    struct fixture *f = *state;
    f->fake.jetstream = true;
    struct reader r = scrape(f);
    assert_true(value_of(&r, "ringbus_consumer_stalled",
                         "account=\"A\",stream_name=\"ORDERS\",consumer_name=\"C\"") == 1);
    assert_true(value_of(&r, "ringbus_stream_healthy", "stream_name=\"ORDERS\"") == 1);
    assert_true(value_of(&r, "ringbus_jetstream_storage_failed", "") == 0);
    assert_null(strstr(rb_out_text(&f->text), "ringbus_meta_"));
    free(r.list);
    f->fake.replicas = true;
    f->fake.behind = "stream catching up";
    f->fake.meta = (struct rb_jetstream_meta){
        .cluster = "C", .leader = "two", .lag = 3, .others = { { .name = "two" } }, .other_count = 1
    };
    r = scrape(f);
    assert_null(strstr(rb_out_text(&f->text), "ringbus_consumer_stalled{"));
    assert_null(strstr(rb_out_text(&f->text), "stream_name=\"ORDERS\",peer="));
    assert_true(value_of(&r, "ringbus_stream_healthy", "stream_name=\"ORDERS\"") == 0);
    assert_true(value_of(&r, "ringbus_stream_replica_online", "\"SPARE\",peer=\"fake <1>\"") == 1);
    assert_true(value_of(&r, "ringbus_stream_replica_online", "\"SPARE\",peer=\"two\"") == 0);
    assert_true(value_of(&r, "ringbus_stream_replica_lag_entries", "\"SPARE\",peer=\"two\"") == 17);
    assert_true(value_of(&r, "ringbus_meta_is_leader", "") == 0);
    assert_true(value_of(&r, "ringbus_meta_has_leader", "") == 1);
    assert_true(value_of(&r, "ringbus_meta_lag_entries", "") == 3);
    assert_true(value_of(&r, "ringbus_meta_peer_online", "peer=\"two\"") == 0);
    free(r.list);
}

/* Buckets grow, end with +Inf, and agree with _count; bounds are in the metric's unit. */
TEST(histograms_are_cumulative)
{
    static const char *const names[] = { "ringbus_loop_seconds", "ringbus_delivery_seconds",
                                         "ringbus_pending_bytes" };
    struct fixture *f = *state;
    rb_histogram_add(&f->fake.turn[1], 500); /* below the first bound */
    rb_histogram_add(&f->fake.turn[1], 1500);
    rb_histogram_add(&f->fake.turn[1], UINT64_MAX); /* beyond the last */
    rb_histogram_add(&f->fake.pending[0], 0);
    rb_histogram_add(&f->fake.pending[0], 70000);
    struct reader r = scrape(f);
    for (size_t n = 0; n < 3; n++) {
        for (int shard = 0; shard < 2; shard++) {
            char bucket[160], labels[64], count[160];
            (void)snprintf(bucket, sizeof(bucket), "%s_bucket", names[n]);
            (void)snprintf(count, sizeof(count), "%s_count", names[n]);
            (void)snprintf(labels, sizeof(labels), "shard=\"%d\"", shard);
            double last = 0, bound = -1;
            uint32_t buckets = 0;
            for (uint32_t i = 0; i < r.count; i++) {
                const char *le = strstr(r.list[i].labels, "le=\"");
                if (strcmp(r.list[i].name, bucket) != 0 ||
                    strstr(r.list[i].labels, labels) == NULL) {
                    continue;
                }
                assert_non_null(le);
                double this_bound = strtod(le + 4, NULL);
                assert_true(this_bound > bound && r.list[i].value >= last);
                bound = this_bound;
                last = r.list[i].value;
                buckets++;
            }
            assert_true(isinf(bound) && buckets > 10);
            assert_true(value_of(&r, count, labels) == last);
        }
    }
    assert_true(value_of(&r, "ringbus_loop_seconds_count", "shard=\"1\"") == 3);
    assert_true(value_of(&r, "ringbus_loop_seconds_bucket", "shard=\"1\",le=\"1.023e-06\"") == 1);
    assert_true(value_of(&r, "ringbus_loop_seconds_bucket", "shard=\"1\",le=\"2.047e-06\"") == 2);
    assert_true(value_of(&r, "ringbus_pending_bytes_sum", "shard=\"0\"") == 70000);
    assert_true(value_of(&r, "ringbus_pending_bytes_bucket", "shard=\"0\",le=\"15\"") == 1);
    free(r.list);
}

TEST(streams_have_their_series)
{
    struct fixture *f = *state;
    f->fake.jetstream = true;
    struct reader r = scrape(f);
    assert_true(value_of(&r, "jetstream_server_jetstream_disabled", "") == 0);
    assert_true(value_of(&r, "jetstream_server_total_message_bytes", "") == 76);
    assert_true(value_of(&r, "jetstream_stream_total_messages", "stream_name=\"ORDERS\"") == 3);
    assert_true(value_of(&r, "jetstream_stream_last_seq", "account=\"A\"") == 3);
    assert_true(value_of(&r, "jetstream_stream_subject_count", "stream_name=\"ORDERS\"") == 2);
    assert_true(value_of(&r, "jetstream_stream_limit_messages", "stream_name=\"ORDERS\"") == 50);
    assert_true(value_of(&r, "jetstream_stream_limit_bytes", "stream_name=\"ORDERS\"") == -1);
    assert_true(value_of(&r, "jetstream_stream_source_lag", "source_name=\"SPARE\"") == 4);
    assert_true(value_of(&r, "jetstream_account_storage_used", "account_name=\"A\"") == 71);
    assert_true(value_of(&r, "jetstream_consumer_last_delivery_seconds", "") == 1.5);
    assert_null(
        strstr(rb_out_text(&f->text), "jetstream_consumer_last_ack_seconds{")); /* it never did */
    assert_true(value_of(&r, "jetstream_consumer_num_pending",
                         "consumer_desc=\"a \\\"quoted\\\" one\"") == 2);
    assert_true(value_of(&r, "ringbus_jetstream_log_batches_total", "shard=\"0\"") == 0);
    assert_true(value_of(&r, "ringbus_jetstream_cache_bytes", "shard=\"0\"") == 7 << 20);
    assert_true(value_of(&r, "ringbus_jetstream_read_bytes_total", "shard=\"0\"") == 9 << 20);
    assert_true(value_of(&r, "ringbus_jetstream_index_bytes", "shard=\"0\"") == 5 << 20);
    assert_true(value_of(&r, "ringbus_jetstream_index_limit_bytes", "shard=\"0\"") == 1 << 28);
    assert_true(value_of(&r, "ringbus_jetstream_index_loads_total", "shard=\"1\"") == 8);
    free(r.list);
}

TEST(names_with_quotes_are_escaped)
{
    struct fixture *f = *state;
    static const struct rb_text_pair metadata[] = { { "version", "a\"b\\c\nd" },
                                                    { "domain", "x" },
                                                    { "odd key-1", "y" } };
    f->fake.lists.metadata = (struct rb_text_pair *)(uintptr_t)metadata;
    f->fake.lists.metadata_count = 3;
    struct reader r = scrape(f);
    assert_true(value_of(&r, "gnatsd_varz_metadata_version", "value=\"a\\\"b\\\\c\\nd\"") == 1);
    free(r.list);
}

/* Writes of JetStream's log, where there is one. */
TEST(the_log_has_its_histograms)
{
    struct fixture *f = *state;
    struct rb_histogram write = { 0 }, records = { 0 };
    rb_histogram_add(&write, 100000);
    rb_histogram_add(&records, 1);
    rb_histogram_add(&records, 500);
    struct rb_monitor_view view;
    assert_int_equal(f->source.open(f->source.ctx, &view), RB_OK);
    f->fake.shards[1].js_write_ns = &write;
    f->fake.shards[1].js_batch_records = &records;
    f->text = (struct rb_out){ .max = 4 << 20 };
    rb_page_metrics(&view, &f->text);
    f->source.close(f->source.ctx, &view);
    struct reader r = read_all(rb_out_text(&f->text));
    assert_true(value_of(&r, "jetstream_write_seconds_count", "shard=\"1\"") == 1);
    assert_true(value_of(&r, "jetstream_batch_records_bucket", "shard=\"1\",le=\"1\"") == 1);
    assert_true(value_of(&r, "jetstream_batch_records_bucket", "shard=\"1\",le=\"511\"") == 2);
    assert_true(value_of(&r, "jetstream_batch_records_sum", "shard=\"1\"") == 501);
    assert_null(strstr(rb_out_text(&f->text), "jetstream_commit_seconds"));
    free(r.list);
}

TEST(routes_are_named)
{
    struct fixture *f = *state;
    struct rb_monitor_view view;
    struct rb_report_request wanted = { .conn_account = -1, .sub_account = -1, .routes = true };
    f->fake.cluster = true;
    assert_int_equal(f->source.open(f->source.ctx, &view), RB_OK);
    assert_int_equal(f->source.collect(f->source.ctx, &wanted, &view.report), RB_OK);
    f->text = (struct rb_out){ .max = 4 << 20 };
    rb_page_metrics(&view, &f->text);
    f->source.close(f->source.ctx, &view);
    struct reader r = read_all(rb_out_text(&f->text));
    assert_true(value_of(&r, "gnatsd_routez_num_routes", "server_id=\"" FAKE_ID "\"") == 2);
    assert_true(value_of(&r, "gnatsd_varz_remotes", "server_id=\"" FAKE_ID "\"") == 1);
    const char *second = "peer=\"two\",route=\"1\"";
    assert_true(value_of(&r, "ringbus_route_pending_bytes", second) == 4096);
    assert_true(value_of(&r, "ringbus_route_rtt_seconds", second) == 0.0005);
    assert_true(value_of(&r, "ringbus_route_subscriptions", second) == 2);
    assert_true(value_of(&r, "ringbus_route_sent_bytes_total", second) == 60);
    const char *entries = "peer=\"two\",lane=\"entries\"";
    assert_true(value_of(&r, "ringbus_lane_pending_bytes", entries) == 512);
    assert_true(value_of(&r, "ringbus_lane_received_frames_total", entries) == 7);
    assert_true(value_of(&r, "ringbus_lane_sent_bytes_total", entries) == 800);
    assert_true(value_of(&r, "ringbus_lane_refused_total", entries) == 2);
    free(r.list);
}

/* What is not measured yet has no series rather than zeros. */
TEST(missing_histograms_are_left_out)
{
    struct fixture *f = *state;
    struct rb_monitor_view view;
    assert_int_equal(f->source.open(f->source.ctx, &view), RB_OK);
    f->fake.shards[0].turn_ns = NULL;
    f->fake.shards[1].turn_ns = NULL;
    f->text = (struct rb_out){ .max = 4 << 20 };
    rb_page_metrics(&view, &f->text);
    f->source.close(f->source.ctx, &view);
    assert_null(strstr(rb_out_text(&f->text), "ringbus_loop_seconds"));
    struct reader r = read_all(rb_out_text(&f->text));
    assert_true(r.count > 100);
    free(r.list);
}

/* Counters of a DPDK port, where there is one. */
TEST(a_port_has_its_series)
{
    struct fixture *f = *state;
    struct reader r = scrape(f);
    assert_null(strstr(rb_out_text(&f->text), "ringbus_port_"));
    free(r.list);
    f->fake.port = true;
    r = scrape(f);
    assert_true(value_of(&r, "ringbus_port_received_frames_total", "shard=\"0\"") == 11);
    assert_true(value_of(&r, "ringbus_port_dropped_frames_total", "shard=\"0\"") == 3);
    assert_true(value_of(&r, "ringbus_port_connections", "shard=\"0\"") == 2);
    assert_true(value_of(&r, "ringbus_port_frame_buffers", "shard=\"0\"") == 77);
    assert_true(value_of(&r, "ringbus_port_connections", "shard=\"1\"") == 3);
    assert_true(value_of(&r, "ringbus_port_handed_frames_total", "shard=\"1\"") == 5);
    free(r.list);
}

/* A page without room loses the series of consumers, then those of streams, says so, and keeps the rest. */
TEST(a_full_page_keeps_the_findings)
{
    struct fixture *f = *state;
    f->fake.jetstream = f->fake.stream_broken = true;
    size_t max_bytes = 4 << 20;
    for (int lost = 0; lost < 3; lost++) {
        const struct reader r = scrape_within(f, max_bytes);
        const char *text = rb_out_text(&f->text);
        assert_true(value_of(&r, "ringbus_finding", "stream_name=\"SPARE\"") == 1);
        assert_true(value_of(&r, "ringbus_metrics_omitted", "consumers") == (lost > 0));
        assert_true(value_of(&r, "ringbus_metrics_omitted", "streams") == (lost > 1));
        assert_int_equal(strstr(text, "\njetstream_consumer_") == NULL, lost > 0);
        assert_int_equal(strstr(text, "\njetstream_stream_") == NULL, lost > 1);
        max_bytes = lost == 0
                        ? f->text.len - 1
                        : (size_t)(strstr(text, "\njetstream_account_storage_used") - text) + 2000;
        free(r.list);
    }
}
