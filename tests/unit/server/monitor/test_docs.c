/* test_docs.c - monitoring documents of a server that does not exist, byte for byte.
 *
 * The expected documents are in golden/; they were compared with those of nats-server 2.15.2 in the same situation.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/out.h"
#include "docs_rig.h"
#include "test.h"

TEST_FIXTURE(set_up, tear_down);

/* RB_GOLDEN_WRITE=1 writes the files anew; then look at what changed. */
static void expect_golden(const char *name, const char *text)
{
    char path[512];
    (void)snprintf(path, sizeof(path), "%s/tests/unit/golden/%s.json", RB_SOURCE_DIR, name);
    if (getenv("RB_GOLDEN_WRITE") != NULL) {
        FILE *out = fopen(path, "w");
        assert_non_null(out);
        assert_true(fputs(text, out) >= 0);
        assert_int_equal(fclose(out), 0);
        return;
    }
    FILE *in = fopen(path, "r");
    assert_non_null(in);
    char *wanted = calloc(1, 65536);
    assert_non_null(wanted);
    assert_in_range(fread(wanted, 1, 65535, in), 1, 65534);
    (void)fclose(in);
    assert_string_equal(text, wanted);
    free(wanted);
}

TEST(documents_are_exact)
{
    static const struct {
        const char *name, *query;
        enum rb_monitor_doc kind;
    } cases[] = {
        { "varz", "", RB_DOC_VARZ },
        { "connz", "", RB_DOC_CONNZ },
        { "connz_auth_subs", "auth=1&subs=1", RB_DOC_CONNZ },
        { "connz_detail_closed", "subs=detail&state=closed&auth=true", RB_DOC_CONNZ },
        { "connz_unknown_account", "acc=nope", RB_DOC_CONNZ },
        { "routez", "", RB_DOC_ROUTEZ },
        { "gatewayz", "", RB_DOC_GATEWAYZ },
        { "leafz", "", RB_DOC_LEAFZ },
        { "subsz", "", RB_DOC_SUBSZ },
        { "subsz_list", "subs=1&acc=A", RB_DOC_SUBSZ },
        { "accountz", "", RB_DOC_ACCOUNTZ },
        { "accountz_a", "acc=A", RB_DOC_ACCOUNTZ },
        { "accountz_b", "acc=B", RB_DOC_ACCOUNTZ },
        { "accountz_sys", "acc=SYS", RB_DOC_ACCOUNTZ },
        { "accstatz", "", RB_DOC_ACCSTATZ },
        { "jsz", "", RB_DOC_JSZ },
        { "dashboardz", "", RB_DOC_DASHBOARDZ },
    };
    struct fixture *f = *state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        expect_golden(cases[i].name, ask(f, cases[i].kind, cases[i].query));
    }
}

TEST(varz_tells_of_the_websocket_listener)
{
    struct fixture *f = *state;
    static const char *origins[] = { "http://a.b" };
    f->fake.config.ws_set = true;
    f->fake.config.ws_no_tls = true;
    f->fake.config.ws_same_origin = true;
    f->fake.config.ws_compression = true;
    f->fake.config.ws_handshake_timeout_ns = 3000000000;
    f->fake.lists.ws_origins = origins;
    f->fake.lists.ws_origin_count = 1;
    const char *text = ask(f, RB_DOC_VARZ, "");
    assert_non_null(strstr(text,
                           "\"websocket\": {\n    \"host\": \"0.0.0.0\",\n    \"port\": 4223,\n"
                           "    \"handshake_timeout\": 3000000000,\n    \"no_tls\": true,\n"
                           "    \"same_origin\": true,\n    \"allowed_origins\": [\n"
                           "      \"http://a.b\"\n    ],\n    \"compression\": true\n  },"));
}

/* connz: order, filters, pages */

/* The cids of a page, in order, as "7 8 12". */
static const char *cids(const char *text, char out[512])
{
    size_t len = 0;
    out[0] = '\0';
    while ((text = strstr(text, "{\n      \"cid\": ")) != NULL) {
        text += strlen("{\n      \"cid\": ");
        len += (size_t)snprintf(out + len, 512 - len, "%s%lu", len == 0 ? "" : " ",
                                strtoul(text, NULL, 10));
    }
    return out;
}

TEST(connz_sorts_filters_and_pages)
{
    static const struct {
        const char *query, *cids, *head;
    } cases[] = {
        { "", "7 8 12",
          "\"num_connections\": 3,\n  \"total\": 3,\n  \"offset\": 0,\n  \"limit\": 1024," },
        { "sort=cid", "7 8 12", NULL },
        { "sort=start", "7 8 12", NULL },
        { "sort=subs", "7 8 12", NULL },
        { "sort=pending", "8 12 7", NULL },
        { "sort=msgs_to", "8 7 12", NULL },
        { "sort=msgs_from", "12 7 8", NULL },
        { "sort=bytes_to", "8 7 12", NULL },
        { "sort=bytes_from", "7 12 8", NULL },
        { "sort=last", "7 8 12", NULL },
        { "sort=idle", "12 8 7", NULL },
        { "sort=uptime", "12 8 7", NULL },
        { "sort=uptime&limit=1", "12", NULL },
        { "sort=msgs_to&state=closed", "10 9", NULL },
        { "sort=rtt", "8 7 12", NULL },
        { "sort=stop&state=closed", "10 9", NULL },
        { "sort=reason&state=closed", "10 9", NULL },
        { "state=closed", "9 10", "\"num_connections\": 2,\n  \"total\": 2," },
        { "state=any", "7 8 9 10 12", "\"num_connections\": 5,\n  \"total\": 5," },
        { "state=all&offset=3", "10 12",
          "\"num_connections\": 2,\n  \"total\": 5,\n  \"offset\": 3," },
        { "limit=1&offset=1", "8",
          "\"num_connections\": 1,\n  \"total\": 3,\n  \"offset\": 1,\n  \"limit\": 1," },
        { "offset=-1&limit=-3", "7 8 12", "\"offset\": 0,\n  \"limit\": 1024," },
        { "offset=10", "", "\"num_connections\": 0,\n  \"total\": 3,\n  \"offset\": 10," },
        { "cid=8", "8",
          "\"num_connections\": 1,\n  \"total\": 1,\n  \"offset\": 0,\n  \"limit\": 1," },
        { "cid=99", "", "\"num_connections\": 0,\n  \"total\": 0," },
        { "user=b", "8", "\"num_connections\": 1,\n  \"total\": 1," },
        { "acc=A", "7", "\"num_connections\": 1,\n  \"total\": 1," },
        { "acc=A&user=b", "", "\"num_connections\": 0,\n  \"total\": 0," },
        { "mqtt_client=x", "", "\"num_connections\": 0,\n  \"total\": 0," },
    };
    struct fixture *f = *state;
    char list[512];
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const char *text = ask(f, RB_DOC_CONNZ, cases[i].query);
        assert_true(f->built);
        assert_string_equal(cids(text, list), cases[i].cids);
        if (cases[i].head != NULL) {
            assert_non_null(strstr(text, cases[i].head));
        }
    }
}

TEST(connz_asks_for_no_more_than_needed)
{
    struct fixture *f = *state;
    (void)ask(f, RB_DOC_CONNZ, "");
    assert_int_equal(f->fake.last_request.conns, RB_CONNS_OPEN);
    assert_false(f->fake.last_request.conn_subs);
    assert_false(f->fake.last_request.conn_auth);
    assert_false(f->fake.last_request.accounts);
    assert_int_equal(f->fake.last_request.conn_account, -1);
    (void)ask(f, RB_DOC_CONNZ, "acc=B&subs=1&auth=1&state=closed");
    assert_int_equal(f->fake.last_request.conns, RB_CONNS_CLOSED);
    assert_true(f->fake.last_request.conn_subs);
    assert_true(f->fake.last_request.conn_auth);
    assert_int_equal(f->fake.last_request.conn_account, 3);
}

TEST(connz_filters_by_subject_in_system_requests)
{
    struct fixture *f = *state;
    assert_string_equal(ask_json(f, RB_DOC_CONNZ, "{\"filter_subject\":\"foo\"}"), "");
    assert_string_equal(f->error.text, "filter by subject only valid with account filtering");
    const char *text = ask_json(f, RB_DOC_CONNZ, "{\"filter_subject\":\"q.1\",\"acc\":\"A\"}");
    assert_non_null(strstr(text, "\"num_connections\":1,"));
    text = ask_json(f, RB_DOC_CONNZ, "{\"filter_subject\":\"zoo\",\"acc\":\"A\"}");
    assert_non_null(strstr(text, "\"num_connections\":0,"));
    text = ask_json(f, RB_DOC_CONNZ, "{\"state\":7}");
    assert_non_null(strstr(text, "\"total\":0,"));
    assert_non_null(strstr(text, "\"connections\":[]"));
}

/* subsz */

TEST(subsz_lists_and_tests)
{
    struct fixture *f = *state;
    const char *text = ask(f, RB_DOC_SUBSZ, "subs=1");
    assert_non_null(strstr(text, "\"total\": 5,"));
    text = ask(f, RB_DOC_SUBSZ, "subs=1&limit=1&offset=2");
    assert_non_null(strstr(text, "\"total\": 5,\n  \"offset\": 2,\n  \"limit\": 1,"));
    assert_non_null(strstr(text,
                           "\"subject\": \"foo\",\n      \"sid\": \"3\",\n      \"msgs\": 1,\n"
                           "      \"max\": 7,\n      \"cid\": 7\n    }\n  ]\n}"));
    text = ask(f, RB_DOC_SUBSZ, "subs=1&test=q.1");
    assert_non_null(strstr(text, "\"total\": 2,"));
    text = ask(f, RB_DOC_SUBSZ, "subs=1&test=nobody");
    assert_non_null(strstr(text, "\"total\": 0,"));
    assert_null(strstr(text, "subscriptions_list"));
    text = ask(f, RB_DOC_SUBSZ, "subs=1&acc=nope");
    assert_non_null(strstr(text, "\"num_subscriptions\": 0,"));
    text = ask(f, RB_DOC_SUBSZ, "test=q.1");
    assert_non_null(strstr(text, "\"total\": 0,"));
    assert_false(f->fake.last_request.subs);
}

/* healthz, raftz, ipqueuesz */

TEST(healthz_says_what_is_wrong)
{
    static const struct {
        const char *query, *text;
        int status;
        bool closed;
    } cases[] = {
        { "", "{\n  \"status\": \"ok\"\n}", 200, false },
        { "js-enabled-only=1&details=1&account=A&stream=b", "{\n  \"status\": \"ok\"\n}", 200,
          false },
        { "stream=x",
          "{\n  \"status\": \"error\",\n  \"error\": \"\\\"account\\\" must not be empty when "
          "checking "
          "stream health\"\n}",
          400, false },
        { "account=A&consumer=c",
          "{\n  \"status\": \"error\",\n  \"error\": \"\\\"stream\\\" must not be empty when "
          "checking "
          "consumer health\"\n}",
          400, false },
        { "details=1&stream=b",
          "{\n  \"status\": \"error\",\n  \"errors\": [\n    {\n      \"type\": \"BAD_REQUEST\",\n"
          "      \"error\": \"\\\"account\\\" must not be empty when checking stream health\"\n"
          "    }\n  ]\n}",
          400, false },
        { "js-server-only=1",
          "{\n  \"status\": \"error\",\n  \"error\": \"failed to be ready for connections after "
          "1ms: "
          "the client listener is not open\"\n}",
          500, true },
    };
    struct fixture *f = *state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        f->fake.not_accepting = cases[i].closed;
        assert_string_equal(ask(f, RB_DOC_HEALTHZ, cases[i].query), cases[i].text);
        assert_int_equal(f->error.status, cases[i].status);
    }
    f->fake.not_accepting = false;
    assert_string_equal(ask_json(f, RB_DOC_HEALTHZ, ""), "{\"status\":\"ok\",\"status_code\":200}");
    assert_string_equal(
        ask_json(f, RB_DOC_HEALTHZ, "{\"stream\":\"s\"}"),
        "{\"status\":\"error\",\"status_code\":400,\"error\":\"\\\"account\\\" must not "
        "be empty when checking stream health\"}");
}

TEST(routes_are_shown)
{
    struct fixture *f = *state;
    f->fake.cluster = true;
    expect_golden("routez_cluster", ask(f, RB_DOC_ROUTEZ, ""));
    assert_false(f->fake.last_request.route_subs);
    expect_golden("routez_cluster_subs", ask(f, RB_DOC_ROUTEZ, "subs=detail"));
    assert_non_null(strstr(ask(f, RB_DOC_VARZ, ""), "\"cluster\": {\n"
                                                    "    \"name\": \"C\",\n"
                                                    "    \"addr\": \"10.0.0.1\",\n"
                                                    "    \"cluster_port\": 6222,\n"
                                                    "    \"auth_timeout\": 2,\n"
                                                    "    \"urls\": [\n"
                                                    "      \"10.0.0.2:6222\"\n"
                                                    "    ],\n"
                                                    "    \"tls_timeout\": 2,\n"
                                                    "    \"pool_size\": 3\n"
                                                    "  },"));
    assert_non_null(strstr(rb_out_text(&f->text), "\"routes\": 2,\n  \"remotes\": 1,"));
}

TEST(clusters_pages_are_truly_empty)
{
    struct fixture *f = *state;
    assert_string_equal(ask(f, RB_DOC_IPQUEUESZ, "all=1&queues=x"), "{}");
    assert_string_equal(ask(f, RB_DOC_RAFTZ, "acc=x"), "");
    assert_int_equal(f->error.status, 404);
    assert_string_equal(f->error.text, "No Raft nodes registered");
    assert_string_equal(ask_json(f, RB_DOC_RAFTZ, "{}"), "{}");
    assert_string_equal(ask_json(f, RB_DOC_JSZ, "{\"leader_only\":true}"), "");
    assert_true(f->error.silent);
}

TEST(debug_vars_hide_arguments)
{
    struct fixture *f = *state;
    const char *text = ask(f, RB_DOC_EXPVARZ, "");
    assert_non_null(strstr(text, "\"cmdline\": [\n    \""));
    assert_non_null(strstr(text, "test_server\"\n  ],\n  \"memstats\": {\n    \"Alloc\": "));
}

/* The process */

TEST(usage_is_read_from_proc)
{
    struct rb_process_usage usage = { 0 };
    rb_process_usage_read(&usage, 1000);
    assert_true(usage.rss_bytes > 1 << 20);
    assert_true(usage.cpu_percent >= 0 && usage.cpu_percent < 6400);
    double before = usage.cpu_percent;
    rb_process_usage_read(&usage, 1000 + 999999999);
    assert_true(usage.cpu_percent == before); /* too soon */
    assert_int_equal(usage.at_ns, 1000);
    rb_process_usage_read(&usage, 1000 + UINT64_C(1000000000000));
    assert_true(usage.cpu_percent < 1); /* hardly any work in a thousand seconds */
}

TEST(stacksz_names_threads)
{
    struct rb_out text = { .max = 1 << 20 };
    rb_page_stacksz(&text);
    assert_non_null(strstr(rb_out_text(&text), "test_server"));
    rb_out_deinit(&text);
}

/* Links of the root page lead below the base path, whose last part is no folder for a browser. */
TEST(root_page_links_below_the_base)
{
    struct fixture *f = *state;
    struct rb_monitor_view view;
    assert_int_equal(f->source.open(f->source.ctx, &view), RB_OK);
    struct rb_out text = { .max = 1 << 20 };
    rb_page_root(&view, "", &text);
    assert_non_null(strstr(rb_out_text(&text), "href=\"./varz\""));
    rb_out_deinit(&text);
    text = (struct rb_out){ .max = 1 << 20 };
    rb_page_root(&view, "/a/base", &text);
    assert_non_null(strstr(rb_out_text(&text), "href=\"./base/varz\""));
    rb_out_deinit(&text);
    f->source.close(f->source.ctx, &view);
}

TEST(the_dashboard_needs_nothing_from_outside)
{
    struct rb_slice page = rb_page_dashboard();
    char *text = calloc(1, page.len + 1);
    assert_non_null(text);
    memcpy(text, page.ptr, page.len);
    assert_non_null(strstr(text, "default-src 'none'"));
    assert_null(strstr(text, "https://"));
    assert_null(strstr(text, "src=\"")); /* no scripts, pictures or frames by address */
    assert_null(strstr(text, "@import"));
    assert_null(strstr(text, "innerHTML")); /* names come from clients */
    free(text);
}

/* JetStream */

TEST(jsz_pages_accounts_and_cuts_details)
{
    struct fixture *f = *state;
    f->fake.jetstream = true;
    expect_golden("jsz-all", ask(f, RB_DOC_JSZ, "consumers=1&config=1&raft=1"));
    const char *text = ask(f, RB_DOC_JSZ, "consumers=1&acc=A");
    assert_non_null(strstr(text, "\"num_pending\": 2"));
    assert_null(strstr(text, "\"config\": {\n                \"a\"")); /* not asked for */
    assert_null(strstr(text, "\"name\": \"B\""));
    text = ask(f, RB_DOC_JSZ, "");
    assert_null(strstr(text, "account_details"));
    assert_null(strstr(text, "streams_leader"));
    assert_false(f->fake.last_request.js_streams);
    text = ask(f, RB_DOC_JSZ, "accounts=1&offset=1");
    assert_non_null(strstr(text, "\"name\": \"B\""));
    assert_null(strstr(text, "\"name\": \"A\""));
    assert_null(strstr(text, "stream_detail"));
    text = ask(f, RB_DOC_JSZ, "accounts=1&limit=1");
    assert_non_null(strstr(text, "\"name\": \"A\""));
    assert_null(strstr(text, "\"name\": \"B\""));
    assert_null(strstr(ask(f, RB_DOC_JSZ, "acc=nobody"), "account_details"));
    (void)ask(f, RB_DOC_JSZ, "leader-only=1");
    assert_true(f->built);
    f->fake.jetstream = false;
    (void)ask(f, RB_DOC_JSZ, "leader-only=1");
    assert_false(f->built);
}

TEST(healthz_looks_at_streams)
{
    static const struct {
        const char *query, *text;
        int status;
    } cases[] = {
        { "",
          "{\"status\":\"unavailable\",\"status_code\":503,\"error\":\"JetStream stream 'A \\u003e "
          "SPARE' "
          "could not be recovered: a command is unknown\"}",
          503 },
        { "js-enabled-only=1", "{\"status\":\"ok\",\"status_code\":200}", 200 },
        { "js-server-only=1", "{\"status\":\"ok\",\"status_code\":200}", 200 },
        { "account=A&stream=ORDERS&consumer=C", "{\"status\":\"ok\",\"status_code\":200}", 200 },
        { "account=X",
          "{\"status\":\"unavailable\",\"status_code\":404,\"error\":\"JetStream account \\\"X\\\" "
          "not "
          "found\"}",
          404 },
        { "account=A&stream=X",
          "{\"status\":\"unavailable\",\"status_code\":404,\"error\":\"JetStream stream \\\"X\\\" "
          "not found "
          "on account \\\"A\\\"\"}",
          404 },
        { "account=A&stream=ORDERS&consumer=X&details=1",
          "{\"status\":\"error\",\"status_code\":404,\"errors\":[{\"type\":\"CONSUMER\","
          "\"account\":\"A\","
          "\"stream\":\"ORDERS\",\"consumer\":\"X\",\"error\":\"JetStream consumer \\\"X\\\" not "
          "found for "
          "stream \\\"ORDERS\\\" on account \\\"A\\\"\"}]}",
          404 },
    };
    struct fixture *f = *state;
    f->fake.jetstream = true;
    f->fake.stream_broken = true;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct rb_doc_options options;
        assert_true(
            rb_doc_from_query(RB_DOC_HEALTHZ, rb_slice_text(cases[i].query), &options, &f->error));
        assert_string_equal(build(f, RB_DOC_HEALTHZ, &options, true), cases[i].text);
        assert_int_equal(f->error.status, cases[i].status);
    }
}

/* The meta group is in several documents, and /healthz fails while the server does not hear of it. */
TEST(meta_group_is_shown)
{
    struct fixture *f = *state;
    f->fake.jetstream = true;
    f->fake.meta =
        (struct rb_jetstream_meta){ .cluster = "C", .size = 3, .quorum = 2, .ha_assets = 4 };
    const char *text = ask_json(f, RB_DOC_HEALTHZ, "");
    assert_non_null(strstr(text, "JetStream has not established contact with a meta leader"));
    (void)strcpy(f->fake.meta.leader, "n2");
    assert_non_null(strstr(ask_json(f, RB_DOC_HEALTHZ, ""), "is not current with the meta leader"));
    f->fake.meta.current = true;
    assert_non_null(strstr(ask_json(f, RB_DOC_HEALTHZ, ""), "\"ok\""));
    f->fake.meta.others[0] = (struct rb_jetstream_member){
        .name = "n2", .current = true, .online = true, .silent_ns = 5
    };
    f->fake.meta.others[1] = (struct rb_jetstream_member){ .name = "n3", .lag = 7 };
    f->fake.meta.other_count = 2;
    static const char *const wanted =
        "\"name\":\"C\",\"leader\":\"n2\",\"peer\":\"44jzkV9D\",\"replicas\":[{\"name\":\"n2\","
        "\"current\":true,\"active\":5,"
        "\"peer\":\"44jzkV9D\"},{\"name\":\"n3\",\"current\":false,\"offline\":true,\"active\":0,"
        "\"lag\":7,\"peer\":\"BXScrY9i\"}],"
        "\"cluster_size\":3,\"quorum_needed\":2,\"pending\":0}";
    assert_non_null(strstr(ask_json(f, RB_DOC_JSZ, ""), wanted));
    assert_null(strstr(ask_json(f, RB_DOC_VARZ, ""), "\"replicas\"")); /* the leader lists them */
    assert_non_null(strstr(ask_json(f, RB_DOC_DASHBOARDZ, ""),
                           "\"meta\":{\"leader\":\"n2\",\"lag\":0,\"replicas\":[{\"name\":\"n2\""));
    (void)ask(f, RB_DOC_JSZ, "leader-only=1");
    assert_false(f->built);
    f->fake.meta.leads = true;
    text = strstr(ask_json(f, RB_DOC_JSZ, ""), "\"meta_cluster\":{");
    assert_non_null(text);
    assert_non_null(strstr(text, wanted));
    text = strstr(ask_json(f, RB_DOC_VARZ, ""), "\"meta\":{");
    assert_non_null(text);
    assert_non_null(strstr(text, wanted));
    (void)ask(f, RB_DOC_JSZ, "leader-only=1");
    assert_true(f->built);
}

TEST(replicas_are_shown)
{
    struct fixture *f = *state;
    f->fake.jetstream = f->fake.replicas = true;
    f->fake.meta = (struct rb_jetstream_meta){ .cluster = "C", .leader = "two", .current = true };
    const char *text =
        ask_json(f, RB_DOC_JSZ, "{\"accounts\":true,\"consumer\":true,\"raft\":true}");
    assert_non_null(strstr(text, "\"streams_leader\":1,\"consumers\":1,\"messages\""));
    assert_non_null(strstr(text, "\"stream_raft_group\":\"S-R2F-x\",\"consumer_raft_groups\":[{"
                                 "\"name\":\"C\",\"raft_group\":\"C-R2F-x\"}]}"));
    assert_null(strstr(ask_json(f, RB_DOC_JSZ, "{\"consumer\":true}"), "raft_group"));
    text = ask_json(f, RB_DOC_JSZ, "{\"streams\":true,\"stream_leader_only\":true}");
    assert_non_null(strstr(text, "{\"name\":\"SPARE\""));
    assert_null(strstr(text, "{\"name\":\"ORDERS\""));
    assert_non_null(strstr(ask_json(f, RB_DOC_HEALTHZ, ""), "\"ok\""));
    f->fake.behind = "stream catching up";
    assert_non_null(
        strstr(ask_json(f, RB_DOC_HEALTHZ, ""),
               "JetStream stream 'A \\u003e ORDERS' is not current: stream catching up"));
    assert_non_null(strstr(ask_json(f, RB_DOC_HEALTHZ, "{\"js-meta-only\":true}"), "\"ok\""));
}

/* What stands still comes first. */
TEST(dashboard_shows_jetstream)
{
    struct fixture *f = *state;
    assert_null(strstr(ask_json(f, RB_DOC_DASHBOARDZ, ""), "\"jetstream\""));
    f->fake.jetstream = true;
    const char *text = ask_json(f, RB_DOC_DASHBOARDZ, "");
    assert_non_null(strstr(text, "\"largest\":[{\"account\":\"A\",\"stream\":\"ORDERS\""));
    assert_non_null(strstr(text,
                           "\"waiting\":[{\"account\":\"A\",\"stream\":\"ORDERS\",\"name\":"
                           "\"C\",\"pending\":2,\"ack_pending\":0,\"delivered_ago_ns\":"
                           "1500000000,\"why\":\"nobody asks for \\u003cmessages\\u003e\"}]"));
    f->fake.stream_broken = true;
    text = ask_json(f, RB_DOC_DASHBOARDZ, "");
    assert_non_null(strstr(text, "\"largest\":[{\"account\":\"A\",\"stream\":\"SPARE\""));
    assert_non_null(strstr(text, "\"why\":\"a command is unknown\""));
}

/* A stream with a replica that is offline comes first; only a leader says who lags. */
TEST(dashboard_shows_replicas_and_backlog)
{
    struct fixture *f = *state;
    f->fake.jetstream = true;
    const char *text = ask_json(f, RB_DOC_DASHBOARDZ, "");
    assert_non_null(strstr(text, "\"pending\":2,\"ack_pending\":0,\"stalled\":1,"));
    assert_null(strstr(text, "\"replicas\""));
    f->fake.replicas = true;
    text = ask_json(f, RB_DOC_DASHBOARDZ, "");
    assert_non_null(strstr(text, "\"pending\":0,\"ack_pending\":0,\"stalled\":0,"));
    assert_non_null(strstr(text, "\"largest\":[{\"account\":\"A\",\"stream\":\"SPARE\""));
    assert_non_null(
        strstr(text, "{\"name\":\"two\",\"offline\":true,\"current\":false,\"lag\":17}]"));
    assert_non_null(strstr(text, "\"leader\":\"two\",\"replicas\":[{\"name\":\"fake "
                                 "\\u003c1\\u003e\"},{\"name\":\"two\"}]"));
}

TEST(varz_tells_of_jetstream)
{
    struct fixture *f = *state;
    f->fake.jetstream = true;
    const char *text = ask_json(f, RB_DOC_VARZ, "");
    assert_non_null(
        strstr(text, "\"jetstream\":{\"config\":{\"max_memory\":1048576,\"max_storage\":1073741824,"
                     "\"store_dir\":\"/store/jetstream\",\"sync_interval\":120000000000,"
                     "\"sync_always\":true,\"strict\":true},\"stats\":{\"memory\":5,\"storage\":71,"
                     "\"reserved_memory\":0,\"reserved_storage\":7,\"accounts\":2,\"ha_assets\":0,"
                     "\"api\":{\"level\":5,\"total\":9,\"errors\":1}},\"limits\":{\"default_max_"
                     "consumers\":1000}}"));
}
