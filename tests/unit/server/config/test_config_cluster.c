/* The cluster block: what its keys mean, its defaults, and what it refuses. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/members/options.h"
#include "server/config/config.h"
#include "test.h"

#define SECOND UINT64_C(1000000000)

static struct rb_config config;

/** Loads and checks, as a start does. */
static enum rb_err load(const char *text, char error[RB_CONFIG_ERROR_MAX])
{
    rb_config_deinit(&config);
    rb_config_defaults(&config);
    enum rb_err err = rb_config_load_closed(&config, "t.conf", rb_slice_text(text), error);
    return err == RB_OK ? rb_config_check(&config, error) : err;
}

static const struct rb_cluster_options *cluster(const char *text)
{
    char error[RB_CONFIG_ERROR_MAX];
    if (load(text, error) != RB_OK) {
        fail_msg("'%s' is refused: %s", text, error);
    }
    return config.lists->cluster;
}

static void expect_error(const char *text, const char *wanted)
{
    char error[RB_CONFIG_ERROR_MAX];
    enum rb_err err = load(text, error);
    if (err != RB_ERR_INVALID || strcmp(error, wanted) != 0) {
        fail_msg("'%s' gives %d '%s', not '%s'", text, (int)err, error, wanted);
    }
}

static int teardown(void **state)
{
    rb_config_deinit(&config);
    return 0;
}

TEST_GROUP(.teardown = teardown);

TEST(every_key_has_its_effect)
{
    const struct rb_cluster_options *c =
        cluster("accounts {A: {}}\n"
                "cluster {name: c, listen: \"h:5\", advertise: \"a:6\", no_advertise: true\n"
                "authorization {user: u, password: p, timeout: 3}\n"
                "connect_retries: 4, connect_backoff: true, pool_size: 7, accounts: [A]\n"
                "compression: s2_better, ping_interval: \"5s\", ping_max: 8\n"
                "write_deadline: \"9s\", write_timeout: close\n"
                "permissions {import: {allow: [\"a.*\"], deny: \"a.b\"}, export: \"c.>\"}\n"
                "routes: [\"nats://r1:6222\", \"nats-route://x:y%40z@[::1]:6223\"]}");
    assert_true(c->set && c->no_advertise && c->connect_backoff && c->close_on_write_timeout);
    assert_string_equal(c->name, "c");
    assert_string_equal(c->host, "h");
    assert_int_equal(c->port, 5);
    assert_string_equal(c->advertise, "a:6");
    assert_string_equal(c->user, "u");
    assert_string_equal(c->pass, "p");
    assert_int_equal(c->auth_timeout_ns, 3 * SECOND);
    assert_int_equal(c->connect_retries, 4);
    assert_int_equal(c->pool_size, 7);
    assert_int_equal(c->account_count, 2);
    assert_string_equal(c->accounts[0], "A");
    assert_string_equal(c->accounts[1], "$SYS");
    assert_int_equal(c->compression, RB_COMPRESSION_BETTER);
    assert_int_equal(c->ping_interval_ns, 5 * SECOND);
    assert_int_equal(c->ping_max, 8);
    assert_int_equal(c->write_deadline_ns, 9 * SECOND);
    assert_true(c->has_import && c->has_export);
    assert_int_equal(c->import.allow_count, 1);
    assert_true(rb_slice_equal(c->import.allow[0], RB_S("a.*")));
    assert_true(rb_slice_equal(c->import.deny[0], RB_S("a.b")));
    assert_true(rb_slice_equal(c->export.allow[0], RB_S("c.>")));
    assert_int_equal(c->export.deny_count, 0);
    assert_int_equal(c->route_count, 2);
    assert_string_equal(c->routes[0].host, "r1");
    assert_string_equal(c->routes[0].user, c->user);
    assert_string_equal(c->routes[0].pass, c->pass);
    assert_string_equal(c->routes[1].host, "::1");
    assert_int_equal(c->routes[1].port, 6223);
    assert_string_equal(c->routes[1].user, "x");
    assert_string_equal(c->routes[1].pass, "y@z");
    assert_string_equal(c->routes[1].shown, "nats-route://x:[REDACTED]@[::1]:6223");
}

TEST(defaults)
{
    assert_null(cluster(""));
    assert_false(cluster("cluster {name: \"\"}")->set);
    assert_null(config.lists->cluster->name);
    assert_string_equal(cluster("cluster {name: x}")->name, "x");
    assert_false(config.lists->cluster->set);
    const struct rb_cluster_options *c =
        cluster("cluster {port: -1, authorization {user: \"\", pass: \"\"}, routes: [\"\"]}");
    assert_true(c->set);
    assert_string_equal(c->host, "0.0.0.0");
    assert_int_equal(c->port, -1);
    assert_null(c->name);
    assert_null(c->user);
    assert_null(c->pass);
    assert_int_equal(c->route_count, 0);
    assert_int_equal(c->pool_size, 3);
    assert_int_equal(c->account_count, 1);
    assert_string_equal(c->accounts[0], "$SYS");
    assert_int_equal(c->compression, RB_COMPRESSION_ACCEPT);
    assert_int_equal(c->auth_timeout_ns, 2 * SECOND);
    assert_int_equal(c->ping_interval_ns, 30 * SECOND);
    assert_int_equal(c->ping_max, 2);
    assert_int_equal(c->write_deadline_ns, 10 * SECOND);
    assert_false(c->has_import || c->has_export || c->no_advertise || c->close_on_write_timeout);
}

/* Also when they come behind the block. */
TEST(what_is_not_said_follows_the_clients_options)
{
    const struct rb_cluster_options *c =
        cluster("cluster {port: 1}\nping_interval: \"20s\"\nping_max: 5\nwrite_deadline: \"3s\"");
    assert_int_equal(c->ping_interval_ns, 20 * SECOND);
    assert_int_equal(c->ping_max, 5);
    assert_int_equal(c->write_deadline_ns, 3 * SECOND);
}

TEST(accounts_with_a_route_of_their_own)
{
    assert_int_equal(cluster("cluster {port: 1, pool_size: -1}")->account_count, 0);
    assert_int_equal(cluster("cluster {port: 1, pool_size: -8}")->pool_size, -1);
    assert_int_equal(cluster("cluster {port: 1}\nno_system_account: true")->account_count, 0);
    assert_int_equal(cluster("cluster {port: 1, accounts: \"$SYS\"}")->account_count, 1);
    const struct rb_cluster_options *c = cluster(
        "cluster {port: 1}\naccounts {S: {users: [{user: a, pass: b}]}}\nsystem_account: S");
    assert_int_equal(c->account_count, 1);
    assert_string_equal(c->accounts[0], "S");
    expect_error("cluster {port: 1, pool_size: -1, accounts: [A]}\naccounts {A: {}}",
                 "pool_size cannot be negative if pinned accounts are specified");
    expect_error("cluster {port: 1, accounts: [A, A]}\naccounts {A: {}}",
                 "found duplicate account name \"A\" in pinned accounts list");
    expect_error("cluster {port: 1, accounts: [B]}\naccounts {A: {}}",
                 "unable to add account \"B\" to the list of dedicated routes: account missing");
}

TEST(compression)
{
    static const struct {
        const char *text;
        enum rb_compression mode;
        uint64_t thresholds_ms[3]; /* 0: no limit */
    } rows[] = {
        { "true", RB_COMPRESSION_FAST, { 10, 50, 100 } },
        { "false", RB_COMPRESSION_OFF, { 10, 50, 100 } },
        { "\"on\"", RB_COMPRESSION_FAST, { 10, 50, 100 } },
        { "S2_AUTO", RB_COMPRESSION_AUTO, { 10, 50, 100 } },
        { "best", RB_COMPRESSION_BEST, { 10, 50, 100 } },
        { "not_supported", RB_COMPRESSION_NOT_SUPPORTED, { 10, 50, 100 } },
        { "{}", RB_COMPRESSION_ACCEPT, { 10, 50, 100 } },
        { "{mode: auto, rtt_thresholds: []}", RB_COMPRESSION_AUTO, { 10, 50, 100 } },
        { "{mode: auto, rtt_thresholds: [\"1ms\", \"2ms\", \"3ms\"]}",
          RB_COMPRESSION_AUTO,
          { 1, 2, 3 } },
        { "{rtt: [\"1ms\", \"2ms\", \"3ms\", \"4ms\"], mode: auto}",
          RB_COMPRESSION_AUTO,
          { 1, 2, 3 } },
        { "{mode: auto, rtt_thresholds: [\"5ms\"]}", RB_COMPRESSION_AUTO, { 0, 0, 0 } },
        { "{mode: auto, rtt_thresholds: [\"5ms\", \"9ms\"]}", RB_COMPRESSION_AUTO, { 5, 0, 0 } },
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char text[256];
        snprintf(text, sizeof(text), "cluster {port: 1, compression: %s}", rows[i].text);
        const struct rb_cluster_options *c = cluster(text);
        assert_int_equal(c->compression, rows[i].mode);
        for (size_t t = 0; t < 3; t++) {
            uint64_t ms = rows[i].thresholds_ms[t];
            assert_int_equal(c->rtt_thresholds_ns[t], ms == 0 ? UINT64_MAX : ms * 1000000);
        }
    }
    /* a level that is left out */
    const struct rb_cluster_options *c = cluster(
        "cluster {port: 1, compression: {mode: auto, rtt_thresholds: [\"0s\", \"-1s\", \"5ms\"]}}");
    assert_int_equal(c->rtt_thresholds_ns[0], 0);
    assert_int_equal(c->rtt_thresholds_ns[1], 0);
    assert_int_equal(c->rtt_thresholds_ns[2], 5000000);
}

/* Client certificates are demanded whatever the block says. */
TEST(tls_is_mutual)
{
    const struct rb_cluster_options *c =
        cluster("cluster {port: 1, tls {cert_file: c, key_file: k, verify: optional, timeout: 5}}");
    assert_true(config.lists->cluster_tls.set && config.lists->cluster_tls.verify);
    assert_false(config.lists->cluster_tls.verify_optional);
    assert_int_equal(c->tls_timeout_ns, 5 * SECOND);
    assert_int_equal(c->auth_timeout_ns, 6 * SECOND);
    assert_false(c->tls_map || c->tls_known_urls);
    expect_error("cluster {port: 1, tls {}}",
                 "missing 'cert_file' in TLS configuration of the cluster");
    c = cluster("cluster {port: 1, tls {cert_file: c, key_file: k, verify_and_map: true}}");
    assert_true(c->tls_map);
    c = cluster("cluster {port: 1, tls {cert_file: c, key_file: k, "
                "verify_cert_and_check_known_urls: true, insecure: true}}");
    assert_true(c->tls_known_urls && config.lists->cluster_tls.insecure);
    (void)cluster("cluster {port: 1, tls {cert_file: c, key_file: k}, routes: [\"tls://h:5\"]}");
}

/* With the URL's text and place, and never with the password. */
TEST(malformed_routes_are_named)
{
    static const struct {
        const char *url, *shown, *problem;
    } rows[] = {
        { "h:5", "h:5", "it must begin with a scheme, as in nats://host:6222" },
        { "nats:u:pw@h:5", "nats:[REDACTED]@h:5",
          "it must begin with a scheme, as in nats://host:6222" },
        { "nats://h", "nats://h", "it needs a host and a port, as in nats://host:6222" },
        { "nats://:5", "nats://:5", "it needs a host and a port, as in nats://host:6222" },
        { "nats://u:pw@h:x", "nats://u:[REDACTED]@h:x",
          "it needs a host and a port, as in nats://host:6222" },
        { "nats://h:0", "nats://h:0", "its port is not between 1 and 65535" },
        { "nats://h:-1", "nats://h:-1", "its port is not between 1 and 65535" },
        { "nats://h:65536", "nats://h:65536", "its port is not between 1 and 65535" },
        { "nats://a b:5", "nats://a b:5", "its host is neither a name nor an address" },
        { "nats://u:p%w@h:5", "nats://u:[REDACTED]@h:5",
          "a % in a user or password is written as %25" },
        { "nats://u:p%00w@h:5", "nats://u:[REDACTED]@h:5",
          "a % in a user or password is written as %25" },
        { "nats://u:p/w@h:5", "nats://u:[REDACTED]@h:5",
          "/, ? and # in a user or password are written as %2F, %3F and %23" },
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char text[256], wanted[512];
        snprintf(text, sizeof(text), "cluster {port: 1, routes: [\n\"%s\"]}", rows[i].url);
        snprintf(wanted, sizeof(wanted), "t.conf:2:2: error parsing route url [\"%s\"]: %s",
                 rows[i].shown, rows[i].problem);
        expect_error(text, wanted);
    }
    const struct rb_cluster_options *c =
        cluster("cluster {port: 1, routes: [\" nats://u:p@w:x@h:5/ \", \"NATS://v@h:5\"]}");
    assert_string_equal(c->routes[0].pass, "p@w:x");
    assert_string_equal(c->routes[0].shown, "nats://u:[REDACTED]@h:5/");
    assert_string_equal(c->routes[1].user, "v");
    assert_null(c->routes[1].pass);
}

/* As nats-server reads them: only login, host and port count. */
TEST(schemes_and_paths_mean_nothing)
{
    const struct rb_cluster_options *c = cluster(
        "cluster {port: 1, routes: [\"nats-router://u:p@h:5\", \"nats-routes://h:5/x?y#z\", "
        "\"http://h:5\", \"\\t//h:5\\n\", \"nats://[fe80::1%25eth0]:6\"]}");
    for (uint32_t i = 0; i < 4; i++) {
        assert_string_equal(c->routes[i].host, "h");
        assert_int_equal(c->routes[i].port, 5);
    }
    assert_string_equal(c->routes[0].pass, "p");
    assert_string_equal(c->routes[4].host, "fe80::1%eth0");
}

TEST(permissions_fit_into_info)
{
    static char text[80000];
    char error[RB_CONFIG_ERROR_MAX];
    struct rb_config refused;
    size_t len = (size_t)snprintf(text, sizeof(text), "cluster {port: 1, permissions {export: [");
    for (uint32_t i = 0; i < 4000; i++) {
        len += (size_t)snprintf(text + len, sizeof(text) - len, "\"tenant.%04u.>\",", i);
    }
    len += (size_t)snprintf(text + len, sizeof(text) - len, "]}}\n");
    rb_config_defaults(&refused);
    assert_true(rb_config_load_closed(&refused, "t.conf", rb_slice_text(text), error) != RB_OK ||
                rb_config_check(&refused, error) != RB_OK);
    assert_non_null(strstr(error, "set max_control_line to 5507 or more"));
    rb_config_deinit(&refused);
    (void)snprintf(text + len, sizeof(text) - len, "max_control_line: 5507");
    (void)cluster(text);
}

TEST(rules_between_options)
{
    expect_error("cluster {name: \"a b\"}", "t.conf:1:9: cluster name cannot contain spaces");
    expect_error("cluster {name: _}", "t.conf:1:9: cluster name is reserved");
    (void)cluster("cluster {name: a}\njetstream: true");
    expect_error("cluster {port: 1, name: c}\njetstream: true",
                 "jetstream cluster requires `server_name` to be set");
    expect_error("cluster {port: 1}\nserver_name: n\njetstream: true",
                 "jetstream cluster requires `cluster.name` to be set");
    (void)cluster("cluster {port: 1, name: c}\nserver_name: n\njetstream: true");
    expect_error("cluster {port: 1, advertise: \"h:x\"}",
                 "cluster advertise \"h:x\" is not host:port");
    expect_error("cluster {port: 1, authorization {pass: x}}",
                 "Cluster authorization has a password but no user, so that every server would be "
                 "let in");
    expect_error("cluster {port: 1, authorization {token: x}}",
                 "t.conf:1:18: Cluster authorization does not support tokens");
    expect_error("cluster {port: 1, authorization {users: [{user: a, pass: b}]}}",
                 "t.conf:1:18: Cluster authorization does not allow multiple users");
}

TEST(warnings_do_not_stop_a_start)
{
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_deinit(&config);
    rb_config_defaults(&config);
    struct rb_slice text =
        RB_S("cluster {port: 1, routes: [\"nats://u:p@h:5\", \"nats://u:p@h:5\"]\n"
             "ping_interval: \"5m\"}");
    assert_int_equal(rb_config_load_closed(&config, "t.conf", text, error), RB_OK);
    assert_string_equal(error, "t.conf:1:46: invalid use of field \"nats://u:[REDACTED]@h:5\": "
                               "Duplicate route entry detected\nt.conf:2:1: Cluster "
                               "'ping_interval' will reset to 30s which is the max for routes");
    assert_int_equal(config.lists->cluster->route_count, 1);
    assert_int_equal(config.lists->cluster->ping_interval_ns, 30 * SECOND);
}
