/* test_route_info.c - INFO and CONNECT of routes: nats-server's bytes are read, and written again as they were. */
#include <stdio.h>
#include <stdlib.h>

#include "proto/connect.h"
#include "proto/info.h"
#include "proto/connect.h"
#include "test.h"

/* As nats-server 2.15.3 sends them; the last two with every field that a route has. */
static const char *const infos[] = {
    "{\"server_id\":\"NBZFJ6\",\"server_name\":\"n1\",\"version\":\"2.15.3\",\"proto\":3,"
    "\"go\":\"go1.26.8\",\"host\":\"127.0.0.1\",\"port\":42407,\"headers\":true,"
    "\"max_payload\":1048576,\"nonce\":\"LK6VRKXrsjG0r7I\",\"cluster\":\"c\","
    "\"connect_urls\":[\"127.0.0.1:47051\"],\"compression\":\"accept\",\"lnoc\":true,"
    "\"lnocu\":true,\"ln\":true,\"route_pool_size\":3}",
    "{\"server_id\":\"NAN73Z\",\"server_name\":\"n1\",\"version\":\"2.15.3\",\"proto\":3,"
    "\"go\":\"go1.26.8\",\"host\":\"127.0.0.1\",\"port\":37735,\"headers\":true,"
    "\"auth_required\":true,\"max_payload\":1048576,\"nonce\":\"YfbGa4qiYDHHjhY\",\"cluster\":"
    "\"c\","
    "\"connect_urls\":[\"127.0.0.1:55549\"],\"compression\":\"s2_fast\","
    "\"import\":{\"allow\":[\"a.\\u003e\",\"b\"],\"deny\":[\"c\"]},"
    "\"export\":{\"allow\":[\"x.\\u003e\"]},\"lnoc\":true,\"lnocu\":true,\"ln\":true,"
    "\"route_pool_size\":2,\"leafnode_urls\":[\"127.0.0.1:40253\"]}",
    "{\"server_id\":\"N\",\"server_name\":\"\",\"version\":\"\",\"proto\":0,\"go\":\"\",\"host\":"
    "\"\","
    "\"port\":0,\"headers\":false,\"max_payload\":0}",
    "{\"server_id\":\"N\",\"server_name\":\"n\",\"version\":\"2\",\"proto\":1,\"git_commit\":"
    "\"a1\","
    "\"go\":\"g\",\"host\":\"h\",\"port\":1,\"headers\":false,\"auth_required\":true,"
    "\"tls_required\":true,\"tls_verify\":true,\"tls_available\":true,\"max_payload\":2,"
    "\"jetstream\":true,\"ip\":\"nats-route://h:1/\",\"nonce\":\"x\",\"cluster\":\"c\","
    "\"cluster_dynamic\":true,\"domain\":\"d\",\"connect_urls\":[\"a\",\"b\"],"
    "\"ws_connect_urls\":[\"w\"],\"ldm\":true,\"compression\":\"off\","
    "\"export\":{\"deny\":[\"\"]},\"lnoc\":true,\"lnocu\":true,\"ln\":true,\"route_pool_size\":-3,"
    "\"route_pool_idx\":2,\"route_account\":\"A\",\"route_acc_add_reqid\":\"R\",\"gossip_mode\":2,"
    "\"gateway_url\":\"g:1\",\"leafnode_urls\":[\"l\"],\"ringbus\":\"0.1\",\"ringbus_lanes\":1,"
    "\"ringbus_homes\":64,\"ringbus_renews\":true}",
};

TEST(info_comes_back_as_it_was)
{
    (void)state;
    for (size_t i = 0; i < sizeof(infos) / sizeof(infos[0]); i++) {
        struct rb_info info;
        struct rb_arena *doc;
        char wanted[2048];
        uint8_t out[2048];
        int len = snprintf(wanted, sizeof(wanted), "INFO %s \r\n", infos[i]);
        assert_non_null(doc = rb_info_parse(rb_slice_text(infos[i]), &info));
        assert_int_equal(info.gateway.len, 0);
        assert_int_equal(rb_info_format(out, sizeof(out), &info), len);
        assert_memory_equal(out, wanted, (size_t)len);
        assert_int_equal(rb_info_format(out, (size_t)len, &info), len);
        assert_int_equal(rb_info_format(out, (size_t)len - 1, &info), 0);
        rb_arena_destroy(doc);
    }
}

TEST(info_gives_the_fields)
{
    (void)state;
    struct rb_info info;
    struct rb_arena *doc;
    assert_non_null(doc = rb_info_parse(rb_slice_text(infos[1]), &info));
    assert_true(rb_slice_equal(info.server_name, RB_S("n1")));
    assert_int_equal(info.port, 37735);
    assert_int_equal(info.pool_size, 2);
    assert_true(info.auth_required && info.leaf_no_cluster);
    assert_int_equal(info.import.allow.count, 2);
    assert_true(rb_slice_equal(info.import.allow.items[0], RB_S("a.>")));
    assert_true(rb_slice_equal(info.import.deny.items[0], RB_S("c")));
    assert_int_equal(info.export.deny.count, 0);
    assert_true(rb_slice_equal(info.leafnode_urls.items[0], RB_S("127.0.0.1:40253")));
    rb_arena_destroy(doc);
}

TEST(gateway_fields_come_back_as_they_were)
{
#define FIELDS                                                                                     \
    "\"gateway\":\"east\",\"gateway_urls\":[\"a:1\",\"b:2\"],\"gateway_url\":\"a:1\",\"gateway_"   \
    "cmd\":2,"                                                                                     \
    "\"gateway_cmd_payload\":\"eA==\",\"gateway_nrp\":true,\"gateway_iom\":true}"
    (void)state;
    struct rb_info info;
    struct rb_arena *doc;
    char line[512] = "";
    assert_non_null(doc = rb_info_parse(RB_S("{" FIELDS), &info));
    assert_true(rb_info_format((uint8_t *)line, sizeof(line) - 1, &info) > 0);
    assert_non_null(strstr(line, FIELDS));
    rb_arena_destroy(doc);
}

TEST(connect_comes_back_as_it_was)
{
    static const char *const texts[] = {
        "{\"echo\":true,\"verbose\":false,\"pedantic\":false,\"user\":\"u\",\"pass\":\"p\","
        "\"tls_required\":false,\"headers\":true,\"name\":\"NC5SXE\",\"cluster\":\"c\",\"lnoc\":"
        "true,"
        "\"ln\":true}",
        "{\"echo\":false,\"verbose\":true,\"pedantic\":true,\"tls_required\":true,\"headers\":"
        "false,"
        "\"name\":\"\",\"cluster\":\"\",\"cluster_dynamic\":true,\"lnocu\":true,\"gateway\":\"g\"}",
        "{\"echo\":true,\"verbose\":false,\"pedantic\":false,\"tls_required\":false,\"headers\":"
        "true,"
        "\"name\":\"N\",\"cluster\":\"c\",\"ringbus_lane\":{\"version\":1,\"home\":0,\"lane\":2,"
        "\"serial\":9}}",
    };
    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        struct rb_route_connect connect;
        struct rb_arena *doc;
        char wanted[512];
        uint8_t out[512];
        int len = snprintf(wanted, sizeof(wanted), "CONNECT %s\r\n", texts[i]);
        assert_non_null(doc = rb_route_connect_parse(rb_slice_text(texts[i]), &connect));
        assert_int_equal(rb_route_connect_format(out, sizeof(out), &connect), len);
        assert_memory_equal(out, wanted, (size_t)len);
        assert_int_equal(rb_route_connect_format(out, (size_t)len - 1, &connect), 0);
        rb_arena_destroy(doc);
    }
}

/* Each number of a connection for frames must be there, and in its range. */
TEST(malformed_lanes_are_refused)
{
    static const char *const texts[] = {
        "{\"ringbus_lane\":1}",

        "{\"ringbus_lane\":{\"version\":0,\"home\":0,\"lane\":0,\"serial\":1}}",
        "{\"ringbus_lane\":{\"version\":1,\"lane\":0,\"serial\":1}}",
        "{\"ringbus_lane\":{\"version\":1,\"home\":0,\"serial\":1}}",
        "{\"ringbus_lane\":{\"version\":1,\"home\":0,\"lane\":0}}",
        "{\"ringbus_lane\":{\"version\":1,\"home\":-1,\"lane\":0,\"serial\":1}}",
        "{\"ringbus_lane\":{\"version\":1,\"home\":4294967296,\"lane\":0,\"serial\":1}}",
        "{\"ringbus_lane\":{\"version\":1,\"home\":\"0\",\"lane\":0,\"serial\":1}}",
    };
    (void)state;
    struct rb_route_connect connect;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_null(rb_route_connect_parse(rb_slice_text(texts[i]), &connect));
    }
}

/* A client library on the wrong port says its language. */
TEST(connect_of_a_client_is_known_by_its_language)
{
    (void)state;
    struct rb_route_connect connect;
    struct rb_arena *doc;
    assert_non_null(doc = rb_route_connect_parse(
                        RB_S("{\"LANG\":\"go\",\"protocol\":1,\"user\":null}"), &connect));
    assert_true(rb_slice_equal(connect.lang, RB_S("go")));
    assert_int_equal(connect.user.len, 0);
    rb_arena_destroy(doc);
}

TEST(bad_documents_are_refused)
{
    static const char *const texts[] = {
        "",
        "x",
        "[]",
        "{\"server_id\":1}",
        "{\"headers\":\"true\"}",
        "{\"port\":65536}",
        "{\"port\":-1}",
        "{\"max_payload\":4294967296}",
        "{\"route_pool_size\":1.5}",
        "{\"connect_urls\":\"a\"}",
        "{\"connect_urls\":[\"a\",1]}",
        "{\"import\":[]}",
        "{\"import\":{\"allow\":{}}}",
        "{\"ldm\":true} x",
    };
    (void)state;
    struct rb_info info;
    struct rb_route_connect connect;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_null(rb_info_parse(rb_slice_text(texts[i]), &info));
    }
    assert_null(rb_route_connect_parse(RB_S("{\"user\":1}"), &connect));
    assert_null(rb_route_connect_parse(RB_S("[]"), &connect));

    char deep[400];
    memset(deep, '[', sizeof(deep));
    memcpy(deep, "{\"x\":", 5);
    assert_null(rb_info_parse(rb_slice_of(deep, sizeof(deep)), &info));
}
