/* The fields of struct rb_server_options against the configuration text that says the same. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/members/options.h"
#include "server/config/config_diff.h"
#include "server/process/embed_config.h"
#include "test.h"
#include "tls_pair.h"

static char *folder; /* of the certificates */

static void load(const struct rb_server_options *options, struct rb_config *config)
{
    char error[RB_CONFIG_ERROR_MAX];
    if (rb_embed_load(options, options->config_text, config, error) != RB_OK) {
        fail_msg("refused: %s", error);
    }
}

static void refused(const struct rb_server_options *options, const char *wanted)
{
    char error[RB_CONFIG_ERROR_MAX];
    struct rb_config config;
    assert_int_equal(rb_embed_load(options, options->config_text, &config, error), RB_ERR_INVALID);
    assert_string_equal(error, wanted);
    rb_config_deinit(&config);
}

/* A reload from one to the other would change nothing. */
TEST(fields_are_as_the_text)
{
    struct rb_server_options fields = RB_SERVER_OPTIONS_INIT, text = RB_SERVER_OPTIONS_INIT;
    char cert[128], key[128], authority[128], block[1024], error[RB_CONFIG_ERROR_MAX];
    snprintf(cert, sizeof(cert), "%s/peer.pem", folder);
    snprintf(key, sizeof(key), "%s/peer-key.pem", folder);
    snprintf(authority, sizeof(authority), "%s/ca.pem", folder);
    fields.cluster_name = "c";
    fields.cluster_host = "127.0.0.1";
    fields.cluster_port = -1;
    fields.cluster_routes = "nats://u:p@a:1, nats://u:p@b:2";
    fields.cluster_user = "u";
    fields.cluster_pass = "p";
    fields.cluster_cert_file = cert;
    fields.cluster_key_file = key;
    fields.cluster_ca_file = authority;
    fields.cluster_pool_size = -1;
    fields.cluster_advertise = "h:3";
    fields.cluster_no_advertise = true;
    snprintf(block, sizeof(block),
             "cluster {name: c, listen: \"127.0.0.1:-1\", pool_size: -1, advertise: \"h:3\"\n"
             "no_advertise: true, authorization {user: u, pass: p}\n"
             "routes: [\"nats://u:p@a:1\", \"nats://u:p@b:2\"]\n"
             "tls {cert_file: \"%s\", key_file: \"%s\", ca_file: \"%s\"}}",
             cert, key, authority);
    text.config_text = block;
    struct rb_config one, other;
    struct rb_config_changes changes;
    load(&fields, &one);
    load(&text, &other);
    assert_int_equal(one.jetstream.enabled, other.jetstream.enabled);
    assert_int_equal(rb_config_diff(&one, &other, &changes, error), RB_OK);
    assert_int_equal(changes.count, 2); /* and so do these lines */
    assert_true(one.lists->cluster_tls.verify);
    rb_config_deinit(&one);
    rb_config_deinit(&other);
}

TEST(fields_come_over_the_text)
{
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    struct rb_config config;
    options.config_text = "cluster {name: a, port: 5, pool_size: 7, routes: [\"nats://a:1\"]}";
    options.cluster_name = "b";
    load(&options, &config);
    assert_string_equal(config.lists->cluster->name, "b");
    assert_int_equal(config.lists->cluster->port, 5);
    assert_int_equal(config.lists->cluster->pool_size, 7);
    assert_int_equal(config.lists->cluster->route_count, 1);
    rb_config_deinit(&config);
}

TEST(jetstream_is_asked_for_in_clusters)
{
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    struct rb_config config;
    load(&options, &config);
    assert_true(config.jetstream.enabled);
    assert_null(config.lists->cluster);
    rb_config_deinit(&config);
    options.cluster_port = -1;
    load(&options, &config);
    assert_false(config.jetstream.enabled);
    rb_config_deinit(&config);
    options.jetstream = RB_JETSTREAM_ON;
    refused(&options, "jetstream cluster requires `server_name` to be set");
    options.server_name = "n1";
    refused(&options, "jetstream cluster requires `cluster.name` to be set");
    options.cluster_name = "c";
    load(&options, &config);
    assert_true(config.jetstream.enabled);
    rb_config_deinit(&config);
}

TEST(mistakes_are_named)
{
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.cluster_name = "c";
    refused(&options, "options: a cluster needs cluster_port (-1: any free one)");
    options.cluster_port = 70000;
    refused(&options, "cluster port 70000 is not between -1 and 65535");
    options.cluster_port = 5;
    options.cluster_routes = "nats://a:1,nats://u:secret@b";
    refused(&options, "error parsing route url [\"nats://u:[REDACTED]@b\"]: it needs a host and a "
                      "port, as in nats://host:6222");
    options.cluster_routes = NULL;
    options.cluster_cert_file = cert_path(folder, "peer.pem");
    refused(&options, "missing 'key_file' in TLS configuration");
    options.cluster_cert_file = NULL;
    options.cluster_ca_file = cert_path(folder, "ca.pem");
    refused(&options, "missing 'cert_file' in TLS configuration of the cluster");
}

/* A program compiled before these fields were there. */
TEST(older_programs_have_no_cluster)
{
    struct rb_server_options given = RB_SERVER_OPTIONS_INIT, options;
    given.struct_bytes = offsetof(struct rb_server_options, cluster_name);
    given.cluster_port = 5; /* whatever lies behind its struct */
    assert_null(rb_embed_read(&given, &options));
    assert_int_equal(options.cluster_port, 0);
}

static int setup(void **state)
{
    folder = certs_create();
    return folder == NULL ? -1 : 0;
}

static int teardown(void **state)
{
    certs_remove(folder);
    return 0;
}

TEST_GROUP(.setup = setup, .teardown = teardown);
