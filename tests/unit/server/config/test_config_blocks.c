/* test_config_blocks.c - the blocks jetstream and websocket. */
#include <stdio.h>

#include "config_rig.h"
#include "server/config/config.h"
#include "test.h"

TEST_FIXTURE(NULL, give_back);

TEST(jetstream_options_have_their_effect)
{
    (void)state;
    struct rb_config config = load(
        "jetstream {store_dir: \"/s\", max_mem: 1G, max_file: \"2G\", domain: hub, strict: false,"
        " sync_interval: \"1m\", max_buffered_msgs: 5, max_buffered_size: \"1K\","
        " max_index_mem: \"100M\","
        " request_queue_limit: 10, limits {max_ack_pending: 1, max_request_batch: 2, "
        "default_max_consumers: 8,"
        " duplicate_window: \"3s\", batch {max_inflight_per_stream: 4, max_inflight_total: 5,"
        " max_msgs: 6, timeout: \"7s\"}}}");
    const struct rb_config_jetstream *js = &config.jetstream;
    assert_true(js->enabled && js->lenient && js->lazy);
    assert_string_equal(js->store_dir, "/s");
    assert_string_equal(js->domain, "hub");
    assert_int_equal(js->max_memory, 1000000000);
    assert_int_equal(js->max_storage, INT64_C(2) << 30);
    assert_int_equal(js->sync_interval_ns, 60 * INT64_C(1000000000));
    assert_int_equal(js->max_buffered_msgs, 5);
    assert_int_equal(js->max_buffered_bytes, 1024);
    assert_int_equal(js->max_index_bytes, 100 << 20);
    assert_int_equal(js->max_ack_pending, 1);
    assert_int_equal(js->max_request_batch, 2);
    assert_int_equal(js->default_max_consumers, 8);
    assert_int_equal(js->duplicate_window_ns, 3 * INT64_C(1000000000));
    assert_int_equal(js->batch_inflight_per_stream, 4);
    assert_int_equal(js->batch_inflight_total, 5);
    assert_int_equal(js->batch_msgs, 6);
    assert_int_equal(js->batch_timeout_ns, 7 * INT64_C(1000000000));
    config = load("jetstream: enabled\nstore_dir: \"/t\"");
    assert_true(js->enabled && !js->lenient && !js->lazy);
    assert_string_equal(js->store_dir, "/t");
    assert_int_equal(js->max_memory, -1);
    assert_int_equal(js->max_storage, -1);
    config = load("jetstream {max_mem: 0, sync: always}");
    assert_int_equal(js->max_memory, 0);
    assert_false(js->lazy);
    expect_error("jetstream {store_dir: \"/a\"}\nstore_dir: \"/b\"",
                 "t.conf:2:1: Duplicate 'store_dir' configuration");
    config = load("jetstream {key: abc, prev_key: def, cipher: chacha}");
    assert_string_equal(js->key, "abc");
    assert_string_equal(js->prev_key, "def");
    assert_int_equal(js->cipher, RB_CONFIG_CIPHER_CHACHA);
    expect_error("jetstream {max_mem: \"9999999999T\"}", "t.conf:1:11: max_mem_store is too big");
}

TEST(websocket_options_have_their_effect)
{
    (void)state;
    struct rb_config config =
        load("ws {listen: \"127.0.0.1:8080\", no_tls: true, same_origin: true, advertise: \"a:1\"\n"
             "allowed_origins: [\"http://a.b\", \"https://c\"]\nhandshake_timeout: \"1s\"\n"
             "compression: true\nheaders {X-A: b}\nping_interval: \"5s\"\nuser_cookie: u\n"
             "pass_cookie: p\ntoken_cookie: t\nauthorization {user: a, pass: b, timeout: 3}}");
    const struct rb_config_lists *lists = config.lists;
    assert_true(config.ws_set && config.ws_no_tls && config.ws_same_origin);
    assert_true(config.ws_compression);
    assert_string_equal(config.ws_host, "127.0.0.1");
    assert_int_equal(config.ws_port, 8080);
    assert_string_equal(config.ws_advertise, "a:1");
    assert_int_equal(lists->ws_origin_count, 2);
    assert_string_equal(lists->ws_origins[1], "https://c");
    assert_int_equal(config.ws_handshake_timeout_ns, SECOND_NS);
    assert_int_equal(config.ws_ping_interval_ns, 5 * SECOND_NS);
    assert_int_equal(lists->ws_header_count, 1);
    assert_string_equal(lists->ws_headers[0].key, "X-A");
    assert_string_equal(lists->ws_user_cookie, "u");
    assert_string_equal(lists->ws_pass_cookie, "p");
    assert_string_equal(lists->ws_token_cookie, "t");
    assert_true(config.policy->websocket_login.overrides);
    assert_int_equal(config.policy->websocket_login.timeout_ns, 3 * SECOND_NS);
    config = load("websocket {port: -1, no_tls: true}");
    assert_false(config.policy->websocket_login.overrides);
    assert_int_equal(config.ws_handshake_timeout_ns, 2 * SECOND_NS);
    assert_string_equal(config.ws_host, "0.0.0.0");
}

TEST(websocket_options_are_checked)
{
    (void)state;
    expect_error("websocket: 1", "t.conf:1:0: Expected websocket to be a map, got int64");
    expect_error("websocket {foo: 1}", "t.conf:1:11: unknown field \"foo\"");
    expect_error("websocket {handshake_timeout: x}", "t.conf:1:11: time: invalid duration \"x\"");
    expect_error("websocket {jwt_cookie: x}",
                 "t.conf:1:11: trusted operators or trusted keys configuration is required for JWT "
                 "authentication via cookie \"x\"");
    expect_error("websocket {headers: {\"sec-websocket-Accept\": x}}",
                 "t.conf:1:22: websocket: invalid header \"sec-websocket-Accept\", "
                 "\"Sec-WebSocket-\" prefix not allowed");
    expect_error("websocket {headers: {Upgrade: x}}",
                 "t.conf:1:21: websocket: invalid header \"Upgrade\" not allowed");
    expect_error("websocket {headers: {a: \"x\\ny\"}}",
                 "t.conf:1:21: websocket: invalid header \"a\" not allowed");
    expect_error("websocket {headers: {\"a:b\": x}}",
                 "t.conf:1:22: websocket: invalid header \"a:b\" not allowed");
    expect_error("websocket {headers: {a: 1}}",
                 "t.conf:1:21: error parsing header key a: unsupported type int64");
    expect_error("websocket {authorization: {user: a, token: c}}",
                 "t.conf:1:11: Cannot have a user/pass and token");
    expect_error("websocket {no_auth_user: a}",
                 "t.conf:1:11: no_auth_user: \"a\" present, but users/nkeys are not defined");
}

/* Nothing is contacted while a configuration is read. */
static const struct rb_config_bucket *bucket_at(const char *endpoint, const char *name)
{
    char text[256];
    (void)snprintf(text, sizeof(text),
                   "jetstream { object_storage { endpoint: '%s', bucket: '%s', region: r,"
                   " access_key: a, secret_key: s } }",
                   endpoint, name);
    return load(text).lists->bucket;
}

TEST(a_bucket_is_a_host_name_only_where_that_needs_no_set_up)
{
    assert_true(bucket_at("https://s3.r.amazonaws.com:443/", "a-1")->virtual_hosted);
    assert_false(bucket_at("https://s3.r.amazonaws.com", "a.b")->virtual_hosted);
    assert_false(bucket_at("https://s3.example.com", "a-1")->virtual_hosted);
    assert_string_equal(bucket_at("http://[::1]:443/", "b")->host, "[::1]:443");
    assert_string_equal(bucket_at("http://[::1]:80", "b")->host, "[::1]");
}
