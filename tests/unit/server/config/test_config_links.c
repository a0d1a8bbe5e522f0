/* The leafnodes and gateway blocks: what their keys mean, their defaults, and what a reload may
 * change. Their errors are compared with nats-server's in tests/interop/configs. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/members/options.h"
#include "config_rig.h"
#include "server/config/config_diff.h"
#include "test.h"

TEST_FIXTURE(NULL, give_back);

#define SEED "SUAHDHSTJZLCESZZGTUHC5FTMLRPNRS7X5SUMFAYCP2JRZEBXYYWVB53SM"
#define LEAF(keys) "leafnodes {port: 1, " keys "}"
#define REMOTE(keys) "leafnodes {remotes: [{url: \"nats://u:secret@h\", " keys "}]}"
#define GATEWAY(keys) "gateway {name: A, port: 1, " keys "}"
#define REMOTE_NAME "urls=[\"nats://u:[REDACTED]@h\"], account=\"$G\""

static const struct rb_leaf_options *leaf(const char *text)
{
    return &load(text).lists->leaf->options;
}

TEST(keys_of_the_listener_have_their_effect)
{
    const struct rb_leaf_options *o = leaf(
        "leaf {listen: \"h:5\", advertise: \"a:6\", no_advertise: true, isolate: true\n"
        "min_version: \"2.10.1\", reconnect: \"2s\", ping_interval: \"3s\", ping_max: 4\n"
        "write_deadline: \"5s\", write_timeout: close, compression {mode: enabled, rtt: [\"1s\", "
        "\"2s\"]}\n"
        "authorization {timeout: 6, proxy_required: true\n"
        "users: [{user: b, password: p, account: A}, {user: a}]}}\naccounts {A {}}");
    assert_true(o->listens && o->no_advertise && o->isolate && o->close_on_write_timeout);
    assert_string_equal(o->host, "h");
    assert_int_equal(o->port, 5);
    assert_string_equal(o->advertise, "a:6");
    assert_string_equal(o->min_version, "2.10.1");
    assert_int_equal(o->reconnect_ns, 2 * SECOND_NS);
    assert_int_equal(o->ping_interval_ns, 3 * SECOND_NS);
    assert_int_equal(o->ping_max, 4);
    assert_int_equal(o->write_deadline_ns, 5 * SECOND_NS);
    assert_int_equal(o->auth_timeout_ns, 6 * SECOND_NS);
    assert_int_equal(o->compression, RB_COMPRESSION_AUTO);
    assert_int_equal(o->rtt_thresholds_ns[0], SECOND_NS);
    assert_int_equal(o->user_count, 2);
    assert_string_equal(o->users[0].pass, "");
    assert_string_equal(o->users[0].account, "$G");
    assert_string_equal(o->users[1].pass, "p");
    assert_string_equal(o->users[1].account, "A");
    assert_true(o->users[1].proxy_required);

    o = leaf(LEAF("authorization {user: u, password: p, account: A}") "\naccounts {A {}}");
    assert_int_equal(o->user_count, 1);
    assert_string_equal(o->users[0].user, "u");
    assert_string_equal(o->users[0].account, "A");
    o = leaf(LEAF("authorization {account: A}") "\naccounts {A {}}");
    assert_int_equal(o->user_count, 0);
    assert_string_equal(o->account, "A");
}

TEST(keys_of_a_remote_have_their_effect)
{
    const struct rb_leaf_options *o =
        leaf("accounts {A {}}\nleafnodes {remotes: [{urls: [\"WSS://u:p%40@[::1]/a/b?c\", "
             "\"ws://token@h:5\"]\n"
             "account: A, nkey: " SEED ", hub: true, no_randomize: true, disabled: true\n"
             "deny_imports: \"a.{{account-hash-leaf-remote()}}\", deny_exports: [b, c]\n"
             "ws_compression: true, ws_no_masking: true, isolate: true, request_isolation: true\n"
             "ignore_discovered_servers: true, js_cluster_migrate {leader_migrate_delay: \"2s\"}\n"
             "first_info_timeout: \"3s\", compression: off, tls {first: true, timeout: 4}\n"
             "proxy {url: \"https://p\", username: x, password: y, tls {timeout: 1}}}]\n"
             "dial_timeout: \"5s\"}");
    const struct rb_leaf_remote *r = &o->remotes[0];
    assert_false(o->listens);
    assert_true(r->hub && r->no_randomize && r->disabled && r->ws_compression && r->ws_no_masking);
    assert_true(r->isolate && r->request_isolation && r->ignore_discovered_servers);
    assert_true(r->jetstream_migrate && r->tls && r->tls_first);
    assert_string_equal(r->account, "A");
    assert_string_equal(r->nkey_seed, SEED);
    assert_true(rb_slice_equal(r->deny_imports[0], RB_S("a.{{account-hash-leaf-remote()}}")));
    assert_int_equal(r->deny_export_count, 2);
    assert_int_equal(r->migrate_delay_ns, 2 * SECOND_NS);
    assert_int_equal(r->first_info_timeout_ns, 3 * SECOND_NS);
    assert_int_equal(r->tls_timeout_ns, 4 * SECOND_NS);
    assert_int_equal(r->dial_timeout_ns, 5 * SECOND_NS);
    assert_int_equal(r->compression, RB_COMPRESSION_OFF);

    assert_true(r->urls[0].tls && !r->urls[1].tls);
    assert_string_equal(r->urls[0].host, "::1");
    assert_int_equal(r->urls[0].port, 7422);
    assert_string_equal(r->urls[0].pass, "p@");
    assert_string_equal(r->urls[0].ws_path, "/a/b");
    assert_string_equal(r->urls[1].ws_path, "");
    assert_string_equal(r->urls[1].user, "token");
    assert_string_equal(r->urls[1].shown, "ws://[REDACTED]@h:5");

    assert_true(r->proxy->tls);
    assert_int_equal(r->proxy->port, 443);
    assert_string_equal(r->proxy->pass, "y");
    assert_int_equal(r->proxy->timeout_ns, 6 * SECOND_NS);
}

TEST(the_path_of_credentials_is_expanded)
{
    assert_int_equal(setenv("HOME", "/home/u", 1) | setenv("SITE", "x", 1), 0);
    assert_string_equal(leaf(REMOTE("creds: \"~/$SITE/${SITE}y/$.creds\""))->remotes[0].credentials,
                        "/home/u/x/xy/$.creds");
}

TEST(keys_of_the_gateway_have_their_effect)
{
    struct rb_config config = load(
        "gateway {gateways: [{name: A, url: \"nats://a:1\"}, {name: B, url: \"nats://b:2\"}\n"
        "{name: C, urls: [\"nats://c:3\", \"nats://x:y@c:4\"], tls {timeout: 7}}]\n"
        "name: A, listen: \"h:5\", advertise: a, authorization {user: u, pass: p, timeout: 3}\n"
        "reject_unknown: true, connect_retries: 4, connect_backoff: true, ping_max: 8\n"
        "ping_interval: \"5s\", write_deadline: \"6s\", write_timeout: close}");
    const struct rb_gateway_options *o = &config.lists->gateway->options;
    assert_string_equal(config.lists->cluster->name, "A");
    assert_false(config.lists->cluster->set);
    assert_true(o->reject_unknown && o->connect_backoff && o->close_on_write_timeout);
    assert_string_equal(o->host, "h");
    assert_int_equal(o->port, 5);
    assert_string_equal(o->advertise, "a");
    assert_int_equal(o->auth_timeout_ns, 3 * SECOND_NS);
    assert_int_equal(o->connect_retries, 4);
    assert_int_equal(o->ping_max, 8);
    assert_int_equal(o->ping_interval_ns, 5 * SECOND_NS);
    assert_int_equal(o->write_deadline_ns, 6 * SECOND_NS);
    assert_int_equal(o->remote_count, 2);
    assert_int_equal(o->url_count, 3);
    assert_string_equal(o->remotes[1].name, "C");
    assert_ptr_equal(o->remotes[1].urls, o->urls + 1);
    assert_int_equal(o->remotes[1].tls_timeout_ns, 7 * SECOND_NS);
    assert_string_equal(o->urls[1].pass, "p");
    assert_string_equal(o->urls[2].pass, "y");
}

TEST(defaults_follow_the_top_level)
{
    struct rb_config config =
        load(REMOTE("") "\n" GATEWAY("") "\nping_interval: \"20s\"\n"
                                         "ping_max: 7, write_deadline: \"4s\"");
    const struct rb_leaf_options *l = &config.lists->leaf->options;
    const struct rb_gateway_options *g = &config.lists->gateway->options;
    assert_int_equal(l->ping_interval_ns, 20 * SECOND_NS);
    assert_int_equal(g->ping_interval_ns, 15 * SECOND_NS);
    assert_true(l->ping_max == 7 && g->ping_max == 7);
    assert_true(l->write_deadline_ns == 4 * SECOND_NS && g->write_deadline_ns == 4 * SECOND_NS);
    assert_true(l->auth_timeout_ns == 2 * SECOND_NS && g->auth_timeout_ns == 2 * SECOND_NS);
    assert_int_equal(l->reconnect_ns, SECOND_NS);
    assert_string_equal(g->host, "0.0.0.0");
    assert_string_equal(l->remotes[0].account, "$G");
    assert_int_equal(l->remotes[0].compression, RB_COMPRESSION_AUTO);
    assert_int_equal(l->remotes[0].first_info_timeout_ns, SECOND_NS);
    assert_null(l->remotes[0].urls[0].ws_path);

    config = load("leafnodes {remotes: []}\ngateway {}");
    assert_null(config.lists->leaf);
    assert_null(config.lists->gateway);
}

TEST(options_without_effect_are_named)
{
    static const char *const cases[][2] = {
        { "leafnodes {authorization {user: a}}", "authorization" },
        { LEAF("authorization {account: \"$G\", users: [{user: a}]}"), "account" },
        { REMOTE("ws_compression: true"), "ws_compression" },
        { REMOTE("tls {verify: true}"), "verify" },
        { "gateway {host: h}", "gateway" },
        { GATEWAY("authorization {permissions {import: a}}"), "permissions" },
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct rb_config_lists *lists = load(cases[i][0]).lists;
        assert_int_equal(lists->tuning_count, 1);
        assert_string_equal(lists->tuning[0].name, cases[i][1]);
    }
}

/** Returns the error of a reload, or its last line before the two that always come. */
static const char *reload(const char *before, const char *after)
{
    static char error[RB_CONFIG_ERROR_MAX];
    static struct rb_config_changes changes;
    struct rb_config a = load(before), b = load(after);
    enum rb_err err = rb_config_diff(&a, &b, &changes, error);
    (void)give_back(NULL);
    return err == RB_OK ? changes.lines[changes.count - 3]
                        : error + strlen("config reload not supported ");
}

TEST_WITH(a_reload_changes_logins_and_remotes, NULL, NULL)
{
    static const char *const cases[][3] = {
        { "", REMOTE(""), "Reloaded: LeafNode Remote " REMOTE_NAME " added" },
        { REMOTE(""), "", "Reloaded: LeafNode Remote " REMOTE_NAME " removed" },
        { REMOTE(""), REMOTE("disabled: true"),
          "Reloaded: LeafNode Remote " REMOTE_NAME " Disabled value is: true" },
        { REMOTE(""), REMOTE("compression: off"),
          "Reloaded: LeafNode Remote " REMOTE_NAME " changed" },
        { REMOTE(""), REMOTE("tls {first: true}"),
          "Reloaded: LeafNode Remote " REMOTE_NAME " changed" },
        { REMOTE(""), "leaf {remotes: [{url: \"nats://u:new@h\"}]}",
          "Reloaded: LeafNode Remote " REMOTE_NAME " changed" },
        { LEAF(""), LEAF("compression: off"), "Reloaded: LeafNode Compression" },
        { LEAF("authorization {user: a, pass: b}"), LEAF("authorization {user: a, pass: c}"),
          "Reloaded: LeafNode authorization" },
        { GATEWAY(""), GATEWAY("authorization {user: a}"), "Reloaded: gateway authorization" },
        { GATEWAY(""), GATEWAY("gateways: [{name: B, url: \"nats://b:1\"}]"),
          "Reloaded: gateways" },
        /* The blocks inherit this option, and have no line for it. */
        { REMOTE("") "\n" GATEWAY(""), REMOTE("") "\n" GATEWAY("") "\nping_max: 9",
          "Reloaded: ping_max = 9" },
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_string_equal(reload(cases[i][0], cases[i][1]), cases[i][2]);
    }
}

TEST_WITH(a_reload_names_the_field_that_it_refuses, NULL, NULL)
{
    static const char *const cases[][3] = {
        { "", LEAF(""), "for LeafNode: field \"port\": old=0, new=1" },
        { LEAF(""), LEAF("isolate: true"),
          "for LeafNode: field \"isolate_leafnode_interest\": old=false, new=true" },
        { REMOTE(""), REMOTE("deny_imports: a"),
          "for LeafNode: remote " REMOTE_NAME ": field \"deny_imports\"" },
        { REMOTE(""), REMOTE("proxy {url: \"http://p\"}"),
          "for LeafNode: remote " REMOTE_NAME ": field \"proxy\"" },
        { GATEWAY(""), "", "for Gateway: field \"port\": old=1, new=0" },
        { GATEWAY(""), "gateway {name: B, port: 1}", "for Gateway: field \"name\": old=A, new=B" },
        { "default_js_domain {\"$G\": a}", "default_js_domain {\"$G\": b}",
          "for default_js_domain" },
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_string_equal(reload(cases[i][0], cases[i][1]), cases[i][2]);
    }
}

TEST_WITH(a_reload_of_many_remotes_has_a_bounded_log, NULL, NULL)
{
    char text[4096];
    int len = snprintf(text, sizeof(text), "leafnodes {remotes: [");
    for (int port = 1; port <= 2 * RB_CONFIG_CHANGES_MAX; port++) {
        len += snprintf(text + len, sizeof(text) - (size_t)len, "{url: \"nats://h:%d\"}\n", port);
    }
    snprintf(text + len, sizeof(text) - (size_t)len, "]}");
    assert_string_equal(reload("", text), "Reloaded: further options");
}
