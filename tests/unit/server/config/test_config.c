/* test_config.c - options: their effect, the values they accept, and errors. */
#include <stdio.h>
#include <string.h>

#include "ringbus/bounds.h"
#include "config_rig.h"
#include "server/config/config.h"
#include "server/config/config_load.h"
#include "test.h"

TEST_FIXTURE(NULL, give_back);

TEST(defaults_are_those_of_nats_server)
{
    (void)state;
    struct rb_config config = load("");
    assert_string_equal(config.host, "0.0.0.0");
    assert_int_equal(config.port, 4222);
    assert_true(config.logtime);
    assert_false(config.debug || config.trace || config.logtime_utc || config.no_header_support);
    assert_int_equal(config.max_connections, 65536);
    assert_int_equal(config.max_control_line, 4096);
    assert_int_equal(config.max_payload, 1048576);
    assert_int_equal(config.max_pending_bytes, 67108864);
    assert_int_equal(config.ping_interval_ns, 120 * SECOND_NS);
    assert_int_equal(config.ping_max, 2);
    assert_int_equal(config.write_deadline_ns, 10 * SECOND_NS);
    assert_int_equal(config.auth_timeout_ns, 2 * SECOND_NS);
    assert_int_equal(config.shards, 0);
    assert_string_equal(config.transport, "uring");
}

TEST(every_option_has_its_effect)
{
    (void)state;
    struct rb_config config = load(
        "host: h.example; port: 1\nclient_advertise: a:2\nserver_name: n1\ndebug: true\ntrace: on\n"
        "logtime: off\nlogtime_utc: yes\nlog_file: \"l.log\"\npid_file: 'p.pid'\n"
        "max_traced_msg_len: 100\nmax_connections: 7\nmax_subscriptions: 8\nmax_sub_tokens: 9\n"
        "max_control_line: 1KB\nmax_payload: 2MB\nmax_pending: 3MB\nping_interval: "
        "\"30s\"\nping_max: 4\n"
        "write_deadline: \"1m30s\"\nwrite_timeout: close\nno_header_support: true\n"
        "no_fast_producer_stall: true\nshards: 3\ntransport: uring\nmemory_budget: 1GB\n");
    assert_string_equal(config.host, "h.example");
    assert_int_equal(config.port, 1);
    assert_string_equal(config.client_advertise, "a:2");
    assert_string_equal(config.server_name, "n1");
    assert_true(config.debug && config.trace && config.logtime_utc && config.no_header_support);
    assert_false(config.logtime);
    assert_string_equal(config.log_file, "l.log");
    assert_string_equal(config.pid_file, "p.pid");
    assert_int_equal(config.max_traced_msg_bytes, 100);
    assert_int_equal(config.max_connections, 7);
    assert_int_equal(config.max_subscriptions, 8);
    assert_int_equal(config.max_sub_tokens, 9);
    assert_int_equal(config.max_control_line, 1024);
    assert_int_equal(config.max_payload, 2 << 20);
    assert_int_equal(config.max_pending_bytes, 3 << 20);
    assert_int_equal(config.ping_interval_ns, 30 * SECOND_NS);
    assert_int_equal(config.ping_max, 4);
    assert_int_equal(config.write_deadline_ns, 90 * SECOND_NS);
    assert_int_equal(config.shards, 3);
    assert_int_equal(config.memory_budget_bytes, 1 << 30);
}

TEST(aliases_and_case)
{
    (void)state;
    struct rb_config config = load("Net: h\nLOGFILE: l\npidfile: p\nmax_conn: 1\nmax_subs: 2\n"
                                   "max_subscription_tokens: 3\n"
                                   "authorization {username: u, password: w}\n");
    assert_string_equal(config.host, "h");
    assert_string_equal(config.log_file, "l");
    assert_string_equal(config.pid_file, "p");
    assert_int_equal(config.max_connections, 1);
    assert_int_equal(config.max_subscriptions, 2);
    assert_int_equal(config.max_sub_tokens, 3);
    assert_string_equal(config.user, "u");
    assert_string_equal(config.pass, "w");
}

TEST(listen_forms)
{
    (void)state;
    struct rb_config config = load("listen: 127.0.0.1:-1");
    assert_string_equal(config.host, "127.0.0.1");
    assert_int_equal(config.port, -1);
    config = load("listen: \"[::1]:4223\"");
    assert_string_equal(config.host, "::1");
    assert_int_equal(config.port, 4223);
    config = load("listen: :4224");
    assert_string_equal(config.host, "0.0.0.0");
    assert_int_equal(config.port, 4224);
    config = load("listen: 4225");
    assert_int_equal(config.port, 4225);
    config = load("port: 0");
    assert_int_equal(config.port, 4222);
    expect_error("listen: foo", "t.conf:1:0: could not parse address string \"foo\"");
    expect_error("listen: \"::1:4222\"", "t.conf:1:0: could not parse address string \"::1:4222\"");
    expect_error("listen: \"foo:bar\"", "t.conf:1:0: could not parse port \"bar\"");
    expect_error("listen: \"a:\"", "t.conf:1:0: could not parse port \"\"");
    expect_error("listen: true", "t.conf:1:0: expected port or host:port, got bool");
    expect_error("port: 65536", "t.conf:1:0: port 65536 is not between -1 and 65535");
    expect_error("listen: \"h:-2\"", "t.conf:1:0: port -2 is not between -1 and 65535");
}

TEST(zero_and_below)
{
    (void)state;
    struct rb_config config = load("max_connections: 0\nmax_subs: -1\nmax_traced_msg_len: -1\n"
                                   "max_payload: 0\nping_interval: \"0\"\nping_max: 0\n");
    assert_int_equal(config.max_connections, -1);
    assert_int_equal(config.max_subscriptions, 0);
    assert_int_equal(config.max_traced_msg_bytes, 0);
    assert_int_equal(config.max_payload, 1048576);
    assert_int_equal(config.ping_interval_ns, 120 * SECOND_NS);
    assert_int_equal(config.ping_max, 2);
    expect_error("max_payload: -1", "t.conf:1:0: max_payload value can not be negative");
    expect_error("max_payload: 3GB", "t.conf:1:0: max_payload value is too big");
    expect_error("max_control_line: 3GB", "t.conf:1:0: max_control_line value is too big");
    expect_error("max_sub_tokens: 0", "t.conf:1:0: max_sub_tokens value can not be negative");
    expect_error("max_sub_tokens: 256", "t.conf:1:0: max_sub_tokens value is too big");
    expect_error("ping_interval: \"-5s\"", "t.conf:1:0: ping_interval value can not be negative");
}

TEST(durations)
{
    (void)state;
    assert_int_equal(load("ping_interval: \"1.5h\"").ping_interval_ns, 5400 * SECOND_NS);
    assert_int_equal(load("ping_interval: \".5s\"").ping_interval_ns, SECOND_NS / 2);
    assert_int_equal(load("ping_interval: \"1h2m3s4ms5us6ns\"").ping_interval_ns,
                     3723 * SECOND_NS + 4005006);
    assert_int_equal(load("ping_interval: \"7\xc2\xb5s\"").ping_interval_ns, 7000);
    expect_error(
        "ping_interval: \"5x\"",
        "t.conf:1:0: error parsing ping_interval: time: unknown unit \"x\" in duration \"5x\"");
    expect_error("ping_interval: \"5\"",
                 "t.conf:1:0: error parsing ping_interval: time: missing unit in duration \"5\"");
    expect_error("ping_interval: \"\"",
                 "t.conf:1:0: error parsing ping_interval: time: invalid duration \"\"");
    expect_error("ping_interval: \".\"",
                 "t.conf:1:0: error parsing ping_interval: time: invalid duration \".\"");
    expect_error("ping_interval: \"9999999h\"",
                 "t.conf:1:0: error parsing ping_interval: time: invalid duration \"9999999h\"");
}

TEST(bare_seconds_warn)
{
    (void)state;
    struct rb_config config;
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(&config);
    assert_int_equal(rb_config_load_text(&config, "t.conf", RB_S("\n write_deadline: 5"), error),
                     RB_OK);
    assert_string_equal(
        error, "t.conf:2:2: invalid use of field \"write_deadline\": write_deadline "
               "should be converted to a duration; put it in quotes with its unit, as in \"2m\"");
    assert_int_equal(config.write_deadline_ns, 5 * SECOND_NS);
    rb_config_deinit(&config);
    /* warnings come before errors */
    expect_error("foo: 1\nping_interval: true",
                 "t.conf:2:1: invalid use of field \"ping_interval\": ping_interval should be "
                 "converted to a duration; put it in quotes with its unit, as in "
                 "\"2m\"\nt.conf:1:0: unknown field \"foo\"\n"
                 "t.conf:2:1: \"ping_interval\" takes a whole number, not true or false");
}

TEST(wrong_types)
{
    (void)state;
    expect_error("port: abc", "t.conf:1:0: \"port\" takes a whole number, not a text");
    expect_error(
        "http_port: \"8222\"",
        "t.conf:1:0: \"http_port\" takes a whole number, not a text; write it without quotes");
    expect_error("\ndebug: 1", "t.conf:2:1: \"debug\" takes true or false, not a whole number");
    expect_error("host: 5",
                 "t.conf:1:0: \"host\" takes a text, not a whole number; put it in quotes");
    expect_error("max_payload: 1.5",
                 "t.conf:1:0: \"max_payload\" takes a whole number, not a fraction");
    expect_error("authorization: 1",
                 "t.conf:1:0: \"authorization\" takes a block, not a whole number");
    expect_error("host: \"a\\x00b\"", "t.conf:1:0: host contains a zero byte");
}

TEST(authorization)
{
    (void)state;
    struct rb_config config = load("authorization {user: u, pass: p, timeout: 0.5}");
    assert_string_equal(config.user, "u");
    assert_string_equal(config.pass, "p");
    assert_int_equal(config.auth_timeout_ns, SECOND_NS / 2);
    config = load("authorization {token: t, timeout: 3}");
    assert_string_equal(config.token, "t");
    assert_int_equal(config.auth_timeout_ns, 3 * SECOND_NS);
    config = load("authorization {token: t, timeout: \"250ms\"}");
    assert_int_equal(config.auth_timeout_ns, SECOND_NS / 4);
    expect_error("authorization {user: a, pass: b, token: c}",
                 "t.conf:1:0: Cannot have a user/pass and token");
    expect_error("authorization {timeout: true}",
                 "t.conf:1:15: error parsing authorization config, 'timeout' wrong type");
    expect_error("authorization {timeout: abc}", "t.conf:1:15: error parsing authorization config, "
                                                 "'timeout' time: invalid duration \"abc\"");
    config = load("authorization {user: a, pass: $2a$11$abc}");
    assert_string_equal(config.pass, "$2a$11$abc");
    expect_error("authorization {bla: 1}", "t.conf:1:15: unknown field \"bla\"");
}

TEST(long_auth_timeouts_warn)
{
    (void)state;
    struct rb_config config;
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(&config);
    assert_int_equal(rb_config_load_text(&config, "t.conf",
                                         RB_S("authorization {token: c, timeout: 90}"), error),
                     RB_OK);
    assert_string_equal(
        error, "t.conf:1:25: invalid use of field \"timeout\": timeout of 90 (90.000000 "
               "seconds) is high, consider keeping it under 60 seconds. possibly caused by "
               "unquoted duration; use '1m' instead of 1m, for example");
    rb_config_deinit(&config);
}

/* An option that nats-server knows and ringbus does not support is refused as such, not as a typing
 * error. */
TEST(known_options_are_refused_by_name)
{
    (void)state;
    expect_error("feature_flags {x: 1}",
                 "t.conf:1:0: option \"feature_flags\" is not supported by ringbus");
    expect_error("write_timeout: retry", "t.conf:1:0: option \"write_timeout\" with the value "
                                         "\"retry\" is not supported by ringbus");
    expect_error("write_timeout: x",
                 "t.conf:1:0: write_timeout must be 'default', 'close' or 'retry'");
    expect_error("transport: carrier_pigeon",
                 "t.conf:1:0: transport \"carrier_pigeon\" is not uring, epoll or dpdk");
}

/* Empty blocks, which templates leave for a feature that is off, switch nothing on. */
TEST(empty_values_of_refused_options_are_fine)
{
    (void)state;
    (void)load("cluster {}\nleafnodes {remotes: [], port: 0}\ngateway {name: \"\"}\nmqtt {}\n"
               "trusted_keys: []\ndefault_sentinel: \"\"\nconnect_error_reports: 0\n"
               "websocket {port: 0, tls {cert_file: \"\"}}\nfeature_flags {}\n"
               "jetstream {enabled: false, key: \"\", tpm {}}");
    expect_error("websocket {port: 1, tls {cert_file: \"\"}}",
                 "t.conf:1:20: missing 'cert_file' in TLS configuration");
}

/* A variable with the name of an option beside the users that refer to it. */
TEST(passwords_without_a_user_do_not_exclude_users)
{
    (void)state;
    struct rb_config config =
        load("authorization {PASS: abc, users: [{user: a, password: $PASS}]}");
    assert_int_equal(config.policy->user_count, 1);
    assert_true(rb_slice_equal(config.policy->users[0].pass, RB_S("abc")));
    assert_int_equal(config.policy->login.pass.len, 0);
    expect_error("authorization {USER: a, users: [{user: $USER, password: b}]}",
                 "t.conf:1:0: Can not have a single user/pass and a users array");
}

TEST(unknown_fields_unless_variables)
{
    (void)state;
    expect_error("foo: 1\nbar {x: 2}\n",
                 "t.conf:1:0: unknown field \"foo\"\nt.conf:2:1: unknown field \"bar\"");
    assert_int_equal(load("my_port: 4300\nport: $my_port").port, 4300);
}

TEST(own_options_have_ranges)
{
    (void)state;
    expect_error("shards: 0", "t.conf:1:0: shards 0 is not between 1 and 64");
    expect_error("shards: 65", "t.conf:1:0: shards 65 is not between 1 and 64");
    expect_error("memory_budget: 1023KB", "t.conf:1:0: memory_budget must be at least 1048576");
    assert_int_equal(load("shards: 64").shards, RB_SHARDS_MAX);
}

TEST(text_that_does_not_fit_is_refused)
{
    (void)state;
    char text[RB_CONFIG_TEXT_MAX + 64], name[RB_CONFIG_TEXT_MAX + 1];
    memset(name, 'n', sizeof(name) - 1);
    name[sizeof(name) - 1] = 0;
    snprintf(text, sizeof(text), "server_name: %s", name);
    expect_error(text, "t.conf:1:0: server_name is longer than 255 bytes");
    snprintf(text, sizeof(text), "server_name: %s", name + 1);
    assert_string_equal(load(text).server_name, name + 1);
    expect_error("server_name: \"a b\"", "t.conf:1:0: server name cannot contain spaces");
}

TEST(many_errors_fit_the_buffer)
{
    (void)state;
    static char text[32768];
    struct rb_config config;
    char error[RB_CONFIG_ERROR_MAX], line[64];
    text[0] = 0;
    for (int i = 0; i < 400; i++) {
        snprintf(line, sizeof(line), "unknown_option_%d: 1\nping_interval: 5\n", i);
        strcat(text, line);
    }
    rb_config_defaults(&config);
    assert_int_equal(rb_config_load_text(&config, "t.conf", rb_slice_text(text), error),
                     RB_ERR_INVALID);
    assert_true(strlen(error) < sizeof(error));
    assert_non_null(strstr(error, "unknown field \"unknown_option_0\"\n"));
    assert_non_null(strstr(error, " more"));
}

/* Values lose their middle, places and reasons nothing. */
TEST(long_values_do_not_cut_the_reason)
{
    (void)state;
    static char value[6000], text[16384], path[1200];
    char error[RB_CONFIG_ERROR_MAX];
    struct rb_config config;
    memset(path, 'p', sizeof(path) - 1);
    for (int blanks = 0; blanks < 2; blanks++) {
        memset(value, 'v', sizeof(value) - 1);
        for (size_t i = 0; i < sizeof(value) - 1 && blanks == 1; i += 9) {
            value[i] = ' ';
        }
        snprintf(text, sizeof(text), "a: 1\nno_auth_user: \"%s\"", value);
        rb_config_defaults(&config);
        assert_int_equal(rb_config_load_text(&config, path, rb_slice_text(text), error),
                         RB_ERR_INVALID);
        assert_non_null(strstr(error, "ppp:1:0: unknown field \"a\""));
        snprintf(text, sizeof(text), "no_auth_user: \"%s\"", value);
        assert_int_equal(rb_config_load_text(&config, path, rb_slice_text(text), error),
                         RB_ERR_INVALID);
        assert_non_null(strstr(error, "ppp:1:0: no_auth_user: \""));
        assert_non_null(strstr(error, "\" present, but users/nkeys are not defined"));
    }
}

TEST(rules_between_options)
{
    (void)state;
    char error[RB_CONFIG_ERROR_MAX];
    struct rb_config config = load("max_payload: 10MB\nmax_pending: 1MB");
    assert_int_equal(rb_config_check(&config, error), RB_ERR_INVALID);
    assert_string_equal(error,
                        "max_payload (10485760) cannot be higher than max_pending (1048576)");
    config = load("max_payload: 1MB\nmax_pending: 1MB");
    assert_int_equal(rb_config_check(&config, error), RB_OK);
    config = load("client_advertise: \"foo:bar\"");
    assert_int_equal(rb_config_check(&config, error), RB_ERR_INVALID);
    assert_string_equal(error, "client_advertise \"foo:bar\" is not host:port");
    config = load("client_advertise: \"foo\"");
    assert_int_equal(rb_config_check(&config, error), RB_OK);
}

static void expect_conflict(const char *text, const char *wanted)
{
    char error[RB_CONFIG_ERROR_MAX];
    struct rb_config config = load(text);
    enum rb_err err = rb_config_check(&config, error);
    if (err != RB_ERR_INVALID || strcmp(error, wanted) != 0) {
        fail_msg("'%s' gives '%s', not '%s'", text, error, wanted);
    }
}

TEST(more_rules_between_options)
{
    (void)state;
    char error[RB_CONFIG_ERROR_MAX];
    expect_conflict("lame_duck_duration: \"30s\"\nlame_duck_grace_period: \"30s\"",
                    "lame duck grace period (30s) should be strictly lower than lame duck duration "
                    "(30s)");
    expect_conflict("http: 8222\nhttps: 8223",
                    "can't specify both HTTP (8222) and HTTPs (8223) ports");
    expect_conflict("https_port: 8223", "TLS cert and key required for HTTPS");
    expect_conflict(
        "remote_syslog: \"foo\"",
        "remote_syslog \"foo\" is not udp://host:port, tcp://host:port or unix:///path");
    expect_conflict("websocket {port: 1}", "websocket requires TLS configuration");
    expect_conflict("websocket {port: 1, no_tls: true, allowed_origins: [\"x\"]}",
                    "unable to parse allowed origin: parse \"x\": invalid URI for request");
    expect_conflict("websocket {port: 1, no_tls: true, allowed_origins: \"a:b:c\"}",
                    "unable to parse allowed origin \"a:b:c\": allowed origins must be absolute "
                    "URLs with http or https scheme");
    expect_conflict("websocket {port: 1, no_tls: true, advertise: \"a:b\"}",
                    "websocket advertise \"a:b\" is not host:port");
    expect_conflict("websocket {port: 1, no_tls: true, authorization {token: a}}\n"
                    "authorization {users: [{user: a, pass: b}]}",
                    "websocket authentication token not compatible with presence of users/nkeys");
    expect_conflict("websocket {port: 1, no_tls: true, authorization {user: a}}\n"
                    "authorization {users: [{user: a, pass: b}]}",
                    "websocket authentication username not compatible with presence of "
                    "users/nkeys");
    struct rb_config config = load("websocket {}\nremote_syslog: \"udp://h:1\"");
    assert_int_equal(rb_config_check(&config, error), RB_OK);
    memset(config.unix_socket, 'x', sizeof(config.unix_socket) - 1);
    assert_int_equal(rb_config_check(&config, error), RB_ERR_INVALID);
}

/* The options that came after the first ones, each with a value that is not its default. */
TEST(every_later_option_has_its_effect)
{
    (void)state;
    struct rb_config config =
        load("server_tags: [A, b, \" a \", \"\"]\nserver_metadata: {Rack: \"7\", zone: z}\n"
             "trace_verbose: true\ntrace_headers: true\nlog_size_limit: 1KB\nlogfile_max_num: 3\n"
             "syslog: true\nremote_syslog: \"udp://h:514\"\nports_file_dir: \"/tmp\"\n"
             "http: \"127.0.0.1:8222\"\nhttp_base_path: \"base/\"\nmax_closed_clients: 5\n"
             "lame_duck_duration: \"1m30s\"\nlame_duck_grace_period: \"5s\"\nproxy_protocol: true\n"
             "allow_non_tls: true\nunix_socket: \"/run/r.sock\"\npin_shards: true\n");
    const struct rb_config_lists *lists = config.lists;
    assert_int_equal(lists->tag_count, 2);
    assert_string_equal(lists->tags[0], "a");
    assert_string_equal(lists->tags[1], "b");
    assert_int_equal(lists->metadata_count, 2);
    assert_string_equal(lists->metadata[0].key, "Rack");
    assert_string_equal(lists->metadata[0].value, "7");
    assert_true(config.trace_verbose && config.trace_headers && config.trace);
    assert_int_equal(config.log_size_limit, 1024);
    assert_int_equal(config.log_max_num, 3);
    assert_true(config.syslog);
    assert_string_equal(config.remote_syslog, "udp://h:514");
    assert_string_equal(config.ports_file_dir, "/tmp");
    assert_string_equal(config.http_host, "127.0.0.1");
    assert_int_equal(config.http_port, 8222);
    assert_string_equal(config.http_base_path, "/base");
    assert_int_equal(config.max_closed_clients, 5);
    assert_int_equal(config.lame_duck_duration_ns, 90 * SECOND_NS);
    assert_int_equal(config.lame_duck_grace_ns, 5 * SECOND_NS);
    assert_true(config.proxy_protocol && config.allow_non_tls && config.pin_shards);
    assert_string_equal(config.unix_socket, "/run/r.sock");
    config = load("server_tags: One\nhttps_port: -1\nmax_closed_clients: 0\nlog_size_limit: -1");
    assert_string_equal(config.lists->tags[0], "one");
    assert_int_equal(config.https_port, -1);
    assert_int_equal(config.max_closed_clients, 10000);
    assert_int_equal(config.log_size_limit, 0);
}

TEST(later_options_are_checked)
{
    (void)state;
    expect_error("server_tags: 5", "t.conf:1:0: error parsing tags: unsupported type int64");
    expect_error("server_metadata: a",
                 "t.conf:1:0: error parsing metadata: unsupported type string");
    expect_error("server_metadata: {a: 1}",
                 "t.conf:1:18: \"a\" takes a text, not a whole number; put it in quotes");
    expect_error("lame_duck_duration: \"10s\"",
                 "t.conf:1:0: invalid lame_duck_duration of 10s, minimum is 30 seconds");
    expect_error(
        "lame_duck_duration: 31",
        "t.conf:1:0: \"lame_duck_duration\" takes a text, not a whole number; put it in quotes");
    expect_error("lame_duck_grace_period: \"-1s\"",
                 "t.conf:1:0: invalid lame_duck_grace_period, needs to be positive");
    expect_error("lame_duck_grace_period: x",
                 "t.conf:1:0: error parsing lame_duck_grace_period: time: invalid duration \"x\"");
    expect_error("max_closed_clients: -1",
                 "t.conf:1:0: max_closed_clients value can not be negative");
    expect_error("http_port: 99999", "t.conf:1:0: port 99999 is not between -1 and 65535");
    expect_error("http: x", "t.conf:1:0: could not parse address string \"x\"");
    expect_error("http_base_path: \"a?b\"", "t.conf:1:0: http_base_path \"a?b\" is not a path");
    expect_error("jetstream: x",
                 "t.conf:1:0: Expected 'enabled' or 'disabled' for string value, got 'x'");
}

/* A file may switch features off that ringbus does not have. */
TEST(off_is_accepted)
{
    (void)state;
    (void)load("jetstream: false\ndisable_sublist_cache: false\nprof_port: 0\nocsp: false\n"
               "ocsp_cache: false\nprof_block_rate: 0");
    (void)load("jetstream: disabled");
    (void)load("jetstream: {enabled: false}");
    (void)load("jetstream {enabled: false, max_mem: 1}");
}

/* A text from outside must not make us read files or the environment. */
TEST(closed_texts_read_nothing_else)
{
    (void)state;
    struct rb_config config;
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(&config);
    assert_int_equal(
        rb_config_load_closed(&config, "t.conf", RB_S("include \"/etc/passwd\""), error),
        RB_ERR_INVALID);
    assert_non_null(strstr(error, "files can not be included here"));
    assert_int_equal(rb_config_load_closed(&config, "t.conf", RB_S("port: $PATH"), error),
                     RB_ERR_INVALID);
    assert_non_null(strstr(error, "variable reference on line"));
    assert_int_equal(
        rb_config_load_closed(&config, "t.conf",
                              RB_S("tls {cert_file: \"/no/such\", key_file: \"/no/such\"}"), error),
        RB_OK);
    assert_true(config.lists->tls.set);
    rb_config_deinit(&config);
}

/* Programs fill the struct themselves and seal it. */
TEST(a_configuration_without_text_can_be_sealed)
{
    (void)state;
    struct rb_config config, copy;
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(&config);
    snprintf(config.user, sizeof(config.user), "u");
    snprintf(config.pass, sizeof(config.pass), "p");
    assert_int_equal(rb_config_seal(&config, error), RB_OK);
    assert_true(config.policy->sealed && config.policy->plain_passwords);
    assert_int_equal(config.policy->account_count, 2);
    assert_int_equal(config.policy->system_account, 1);
    assert_true(rb_slice_equal(config.policy->login.user, RB_S("u")));
    assert_int_equal(config.policy->login.timeout_ns, 2 * SECOND_NS);
    rb_config_copy(&copy, &config);
    rb_config_deinit(&config);
    assert_true(rb_slice_equal(copy.policy->login.pass, RB_S("p"))); /* lives on */
    rb_config_deinit(&copy);
    rb_config_defaults(&config);
    snprintf(config.user, sizeof(config.user), "u");
    snprintf(config.token, sizeof(config.token), "t");
    assert_int_equal(rb_config_seal(&config, error), RB_ERR_INVALID);
    assert_string_equal(error, "Cannot have a user/pass and token");
    rb_config_deinit(&config);
}

TEST(the_file_and_its_digest_are_kept)
{
    (void)state;
    struct rb_config config = load("port: 4222\n");
    assert_string_equal(config.config_digest,
                        "sha256:797533ebd0dfba7d34a0f9337ecf147e442871f48ddfd07ed751575a5737267e");
    assert_string_equal(config.config_file, "");
    char error[RB_CONFIG_ERROR_MAX];
    assert_int_equal(rb_config_read_file(&config, "no/such.conf", error), RB_ERR_INVALID);
    assert_string_equal(error, "open no/such.conf: no such file or directory");
}
