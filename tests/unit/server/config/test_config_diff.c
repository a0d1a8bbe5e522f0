/* Reload: what may change, in which words, and what refuses the whole. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/config/config_diff.h"
#include "test.h"

static struct rb_config_changes changes;

static void load(struct rb_config *config, const char *text)
{
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(config);
    if (rb_config_load_closed(config, "t.conf", rb_slice_text(text), error) != RB_OK) {
        fail_msg("'%s' is refused: %s", text, error);
    }
}

static enum rb_err diff(const char *old, const char *new, char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_config running, wanted;
    load(&running, old);
    load(&wanted, new);
    enum rb_err err = rb_config_diff(&running, &wanted, &changes, error);
    rb_config_deinit(&running);
    rb_config_deinit(&wanted);
    return err;
}

/** The lines before the two that always come, joined by "|". */
static void expect_changes(const char *old, const char *new, const char *wanted, uint32_t what)
{
    char error[RB_CONFIG_ERROR_MAX], lines[2048] = "";
    if (diff(old, new, error) != RB_OK) {
        fail_msg("'%s' -> '%s' is refused: %s", old, new, error);
    }
    assert_true(changes.count >= 2);
    assert_string_equal(changes.lines[changes.count - 2], "Reloaded: accounts");
    assert_string_equal(changes.lines[changes.count - 1], "Reloaded: authorization users");
    for (uint32_t i = 0; i + 2 < changes.count; i++) {
        size_t len = strlen(lines);
        snprintf(lines + len, sizeof(lines) - len, "%s%s", i == 0 ? "" : "|", changes.lines[i]);
    }
    if (strcmp(lines, wanted) != 0) {
        fail_msg("'%s' -> '%s' gives '%s', not '%s'", old, new, lines, wanted);
    }
    assert_int_equal(changes.what, what);
}

static void expect_refusal(const char *old, const char *new, const char *wanted)
{
    char error[RB_CONFIG_ERROR_MAX], text[512];
    snprintf(text, sizeof(text), "config reload not supported for %s", wanted);
    enum rb_err err = diff(old, new, error);
    if (err != RB_ERR_UNSUPPORTED || strcmp(error, text) != 0) {
        fail_msg("'%s' -> '%s' gives '%s', not '%s'", old, new, error, text);
    }
}

TEST(nothing_changed)
{
    (void)state;
    expect_changes("", "", "", 0);
    expect_changes("port: -1", "port: -1", "", 0);
    expect_changes("", "busy_poll: false", "", 0);
}

TEST(what_may_change)
{
    (void)state;
    static const struct {
        const char *new, *line;
        uint32_t what;
    } rows[] = {
        { "debug: true", "Reloaded: debug = true", RB_CHANGE_LOG },
        { "trace_verbose: true", "Reloaded: trace = true|Reloaded: trace_verbose = true",
          RB_CHANGE_LOG },
        { "trace_headers: true", "Reloaded: trace = true|Reloaded: trace_headers = true",
          RB_CHANGE_LOG },
        { "logtime: false", "Reloaded: logtime = false", RB_CHANGE_LOG },
        { "logtime_utc: true", "Reloaded: logtime_utc = true", RB_CHANGE_LOG },
        { "log_file: \"/l\"", "Reloaded: log_file = /l", RB_CHANGE_LOG },
        { "syslog: true", "Reloaded: syslog = true", RB_CHANGE_LOG },
        { "remote_syslog: \"udp://h:1\"", "Reloaded: remote_syslog = udp://h:1", RB_CHANGE_LOG },
        { "max_traced_msg_len: 5", "Reloaded: max_traced_msg_len = 5", RB_CHANGE_LOG },
        { "pid_file: \"/p\"", "Reloaded: pid_file = /p", 0 },
        { "ports_file_dir: \"/d\"", "Reloaded: ports_file_dir = /d", 0 },
        { "max_connections: 10", "Reloaded: max_connections = 10", RB_CHANGE_CONNECTIONS },
        { "max_connections: 0", "Reloaded: max_connections = -1", RB_CHANGE_CONNECTIONS },
        { "max_control_line: 2048", "Reloaded: max_control_line = 2048", 0 },
        { "max_payload: 2048", "Reloaded: max_payload = 2048", 0 },
        { "ping_interval: \"5s\"", "Reloaded: ping_interval = 5s", 0 },
        { "ping_interval: \"90s\"", "Reloaded: ping_interval = 1m30s", 0 },
        { "ping_max: 7", "Reloaded: ping_max = 7", 0 },
        { "write_deadline: \"1500ms\"", "Reloaded: write_deadline = 1.5s", 0 },
        { "client_advertise: \"a:5\"", "Reload: client_advertise = a:5", RB_CHANGE_INFO },
        { "server_tags: [a]", "Reloaded: tags", 0 },
        { "server_metadata: {a: b}", "Reloaded: metadata", 0 },
        { "no_fast_producer_stall: true", "Reloaded: fast producers will not be stalled", 0 },
        { "proxies {trusted: [{key: UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4}]}",
          "Reloaded: proxies", 0 },
        { "authorization {user: a, pass: b}",
          "Reloaded: authorization username|Reloaded: authorization password", 0 },
        { "authorization {token: b}", "Reloaded: authorization token", 0 },
        { "authorization {timeout: 5}", "Reloaded: authorization timeout = 5", 0 },
        { "authorization {users: [{nkey: "
          "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4}]}",
          "Reloaded: authorization nkey users", 0 },
        { "accounts {A: {users: [{user: a, pass: b}]}}", "", 0 },
        { "mappings: {a: b}", "", 0 },
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        expect_changes("", rows[i].new, rows[i].line, rows[i].what);
    }
}

#define TLS(more) "tls {cert_file: c, key_file: k" more "}"

TEST(tls_may_change)
{
    (void)state;
    expect_changes("", TLS(""), "Reloaded: tls = enabled|Reloaded: authorization timeout = 3", 0);
    expect_changes(TLS(""), "", "Reloaded: tls = disabled|Reloaded: authorization timeout = 2", 0);
    expect_changes(TLS(""), TLS(""), "", 0); /* the files may have changed */
    expect_changes(TLS(""), TLS(", timeout: 3"),
                   "Reloaded: tls timeout = 3|Reloaded: authorization timeout = 4", 0);
    expect_changes(TLS(""), TLS(", verify: true"), "Reloaded: tls = enabled", 0);
    expect_changes(
        TLS(""), TLS(", handshake_first: auto"),
        "Reloaded: Client TLS handshake first: true|Reloaded: Client TLS handshake first "
        "fallback delay: 50ms",
        0);
    expect_changes(TLS(""),
                   TLS(", pinned_certs: "
                       "[\"aabb00112233445566778899aabb00112233445566778899aabb001122334455\"]"),
                   "Reloaded: 1 pinned_certs", 0);
    expect_refusal(TLS(""), TLS(", verify_and_map: true"), "TLSMap: old=false, new=true");
    expect_refusal(TLS(""), TLS(", connection_rate_limit: 5"), "TLSRateLimit: old=0, new=5");
}

TEST(what_may_not_change)
{
    (void)state;
    static const struct {
        const char *new, *wanted;
    } rows[] = {
        { "server_name: x", "ServerName: old=, new=x" },
        { "port: 4555", "Port: old=4222, new=4555" },
        { "host: localhost", "Host: old=0.0.0.0, new=localhost" },
        { "http_port: -1", "HTTPPort: old=0, new=-1" },
        { "https_port: 5555", "HTTPSPort: old=0, new=5555" },
        { "http_base_path: \"/x\"", "HTTPBasePath: old=/, new=/x" },
        { "max_pending: 100MB", "MaxPending: old=67108864, new=104857600" },
        { "max_subs: 5", "MaxSubs: old=0, new=5" },
        { "max_sub_tokens: 5", "MaxSubTokens: old=0, new=5" },
        { "lame_duck_duration: \"40s\"", "LameDuckDuration: old=2m0s, new=40s" },
        { "lame_duck_grace_period: \"5s\"", "LameDuckGracePeriod: old=10s, new=5s" },
        { "allow_non_tls: true", "AllowNonTLS: old=false, new=true" },
        { "proxy_protocol: true", "ProxyProtocol: old=false, new=true" },
        { "max_closed_clients: 5", "MaxClosedClients: old=10000, new=5" },
        { "log_size_limit: 1000", "LogSizeLimit: old=0, new=1000" },
        { "log_max_num: 3", "LogMaxFiles: old=0, new=3" },
        { "no_header_support: true", "NoHeaderSupport: old=false, new=true" },
        { "no_system_account: true", "NoSystemAccount: old=false, new=true" },
        { "accounts {A: {}}\nsystem_account: A", "SystemAccount: old=, new=A" },
        { "authorization {proxy_required: true}", "ProxyRequired: old=false, new=true" },
        { "shards: 2", "shards: old=0, new=2" },
        { "balance_shards: false", "balance_shards: old=true, new=false" },
        { "pin_shards: true", "pin_shards: old=false, new=true" },
        { "transport: epoll", "transport: old=uring, new=epoll" },
        { "memory_budget: 2MB", "memory_budget: old=0, new=2097152" },
        { "unix_socket: \"/s\"", "unix_socket: old=, new=/s" },
        { "websocket {port: -1, no_tls: true}", "Websocket: port: old=0, new=-1" },
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        expect_refusal("", rows[i].new, rows[i].wanted);
    }
    expect_refusal("accounts {A: {}}\nsystem_account: A", "accounts {A: {}}",
                   "SystemAccount: old=A, new=");
}

TEST(websocket_parts)
{
    (void)state;
    static const struct {
        const char *part, *more;
    } rows[] = {
        { "compression: old=false, new=true", "compression: true" },
        { "same_origin: old=false, new=true", "same_origin: true" },
        { "advertise: old=, new=a:1", "advertise: \"a:1\"" },
        { "allowed_origins", "origin: \"http://a\"" },
        { "headers", "headers {a: b}" },
        { "user_cookie: old=, new=u", "user_cookie: u" },
        { "ping_interval: old=0s, new=3s", "ping_interval: \"3s\"" },
        { "handshake_timeout: old=2s, new=3s", "handshake_timeout: \"3s\"" },
    };
    char text[256], wanted[128];
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        snprintf(text, sizeof(text), "websocket {port: -1, no_tls: true, %s}", rows[i].more);
        snprintf(wanted, sizeof(wanted), "Websocket: %s", rows[i].part);
        expect_refusal("websocket {port: -1, no_tls: true}", text, wanted);
        expect_changes(text, text, "", 0);
    }
    expect_refusal("websocket {port: -1, no_tls: true}",
                   "websocket {port: -1, no_tls: true, authorization {user: a, pass: hush}}",
                   "Websocket: authorization");
}

#define USERS "authorization {users: [{user: a, pass: b}]}\n"

TEST(no_auth_user_goes_with_its_user_only)
{
    (void)state;
    expect_refusal(USERS, USERS "no_auth_user: a", "NoAuthUser: old=, new=a");
    expect_refusal(USERS "no_auth_user: a", USERS, "NoAuthUser: old=a, new=");
    expect_changes(USERS "no_auth_user: a", "", "", 0);
    expect_changes(USERS "no_auth_user: a",
                   "authorization {users: [{user: z, pass: b}, {user: a, pass: c}]}\n"
                   "no_auth_user: a",
                   "", 0); /* the same user at another place */
}

TEST(everything_at_once_fits)
{
    (void)state;
    char error[RB_CONFIG_ERROR_MAX];
    assert_int_equal(
        diff("",
             "debug: true, trace_verbose: true, trace_headers: true, logtime: false\n"
             "logtime_utc: true, log_file: l, syslog: true, remote_syslog: \"udp://h:1\"\n"
             "pid_file: p, ports_file_dir: d, max_traced_msg_len: 1, max_connections: 1\n"
             "max_control_line: 9, max_payload: 9, ping_interval: \"1s\", ping_max: 9\n"
             "write_deadline: \"1s\", client_advertise: \"a:1\", server_tags: t\n"
             "server_metadata {a: b}, no_fast_producer_stall: true\n"
             "proxies {trusted: [{key: "
             "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4}]}\n"
             "authorization {user: a, pass: b, timeout: 9}\n" TLS(
                 ", timeout: 9, handshake_first: auto, pinned_certs: "
                 "[\"aabb00112233445566778899aabb00112233445566778899aabb001122334455\"]"),
             error),
        RB_OK);
    assert_true(changes.count < RB_CONFIG_CHANGES_MAX);
    for (uint32_t i = 0; i < changes.count; i++) {
        assert_true(strncmp(changes.lines[i], "Reload", 6) == 0);
    }
}

TEST(jetstream_sizes_may_grow)
{
    (void)state;
    static const char *const js = "jetstream {store_dir: \"/s\", max_mem: 1024, max_file: 2048%s}";
    char same[256], limits[256];
    snprintf(same, sizeof(same), js, "");
    snprintf(limits, sizeof(limits), js, ", limits {max_ack_pending: 5}");
    expect_changes(same, same, "", 0);
    expect_changes(same, "jetstream {store_dir: \"/s\", max_mem: 1536, max_file: 4096}",
                   "Reloaded: JetStream max_mem_store = 1.50 KB|"
                   "Reloaded: JetStream max_file_store = 4.00 KB",
                   0);
    expect_changes(same, limits, "Reloaded: JetStream limits", 0);
    expect_changes("", "jetstream {enabled: false, max_mem: 5}", "", 0);
    expect_refusal("", same, "JetStream: old=false, new=true");
    expect_refusal(same, "", "JetStream: old=true, new=false");
    expect_refusal(same, "jetstream {store_dir: \"/t\", max_mem: 1024, max_file: 2048}",
                   "jetstream storage directory");
    expect_refusal(same, "jetstream {store_dir: \"/s\", max_mem: 1023, max_file: 2048}",
                   "decreasing jetstream max memory and store");
    expect_refusal(same, "jetstream {store_dir: \"/s\", max_mem: 1024}",
                   "jetstream max memory and max store");
    expect_refusal("jetstream {max_mem: 1}", "jetstream {max_mem: 1, max_file: 1}",
                   "jetstream dynamic max memory and store");
    expect_refusal("jetstream {}", "jetstream {take_over: a}", "jetstream take_over");
    expect_changes("jetstream {take_over: a}", "jetstream {}", "", 0);
    expect_changes("jetstream {key: a}", "jetstream {ek: a}", "", 0);
    expect_refusal("jetstream {key: a}", "jetstream {key: b}", "JetStreamKey");
    expect_refusal("jetstream {key: a, prev_key: b}", "jetstream {key: a}", "JetStreamOldKey");
    expect_refusal("jetstream {cipher: aes}", "jetstream {cipher: chacha}", "JetStreamCipher");
    expect_refusal("jetstream {}", "jetstream {unique_tag: az}",
                   "JetStreamUniqueTag: old=, new=az");
    expect_refusal("jetstream {}", "jetstream {domain: d}", "JetStreamDomain: old=, new=d");
    expect_refusal("jetstream {}", "jetstream {strict: false}",
                   "NoJetStreamStrict: old=false, new=true");
    expect_refusal("jetstream {}", "jetstream {sync: \"1m\"}", "SyncInterval: old=0s, new=1m0s");
}

TEST(the_cluster_changes_by_parts)
{
#define BASE "cluster {port: 5, name: c"
    static const struct {
        const char *old, *new;
        bool logged;
    } rows[] = {
        { BASE "}", BASE "}", false },
        { BASE "}", BASE ", authorization {user: a, pass: b}}", true },
        { BASE ", authorization {user: a, pass: b}}", BASE ", authorization {user: a, pass: c}}",
          true },
        { BASE "}", BASE ", authorization {timeout: 7}}", true },
        { BASE "}", BASE ", permissions {import: a}}", true },
        { BASE ", permissions {export: {deny: a}}}", BASE ", permissions {export: {deny: b}}}",
          true },
        { BASE "}", BASE ", pool_size: -1}", true },
        { BASE "}", BASE ", accounts: [A]}", true },
        { BASE "}", BASE ", compression: fast}", true },
        { BASE "}", BASE ", compression: {mode: accept, rtt: [\"5ms\"]}}", false },
        { BASE "}", BASE ", no_advertise: true}", true },
        { BASE "}", BASE ", advertise: \"h:5\"}", true },
        { BASE "}", BASE ", ping_interval: \"5s\", connect_retries: 2}", true },
        { BASE "}", BASE ", write_timeout: close}", true },
        { BASE "}", BASE ", tls {cert_file: c, key_file: k}}", true },
        { "cluster {name: c}", "cluster {name: c, pool_size: 5}", false },
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char old[256], new[256];
        snprintf(old, sizeof(old), "accounts {A: {}}\n%s", rows[i].old);
        snprintf(new, sizeof(new), "accounts {A: {}}\n%s", rows[i].new);
        expect_changes(old, new, rows[i].logged ? "Reloaded: cluster" : "", 0);
    }
    static const char secure[] = BASE ", tls {cert_file: c, key_file: k}}";
    expect_changes(secure, secure, "", 0);
}

TEST(routes_come_and_go)
{
    static const char old[] = BASE ", routes: [\"nats://a:1\", \"nats://u:p@b:2\"]}";
    static const char new[] = BASE ", routes: [\"nats://a:1\", \"nats://u:q@b:2\"]}";
    expect_changes(BASE ", routes: [\"nats://a:1\", \"nats://b:2\"]}",
                   BASE ", routes: [\"nats://b:2\", \"nats://a:1\"]}", "", 0);
    expect_changes(BASE "}", old, "Reloaded: cluster routes", 0);
    expect_changes(old, new, "Reloaded: cluster routes", 0);
}

TEST(what_a_cluster_must_be_restarted_for)
{
    expect_refusal(BASE "}", "cluster {port: 5, name: d}", "cluster name: old=c, new=d");
    expect_refusal(BASE "}", "cluster {port: 6, name: c}", "cluster port: old=5, new=6");
    expect_refusal(BASE "}", BASE ", host: h}", "cluster host: old=0.0.0.0, new=h");
    expect_refusal(BASE "}", "", "cluster host: old=0.0.0.0, new=");
    expect_refusal("", BASE "}", "cluster host: old=, new=0.0.0.0");
}
