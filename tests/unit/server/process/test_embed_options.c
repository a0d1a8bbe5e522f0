/* Options of an embedded server that stand for files and blocks: certificates from memory, the cluster's port, the log. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "limit.h"
#include "ringbus/ringbus.h"
#include "test.h"
#include "tls_rig.h"

TEST_GROUP(.setup = make_certs, .teardown = remove_certs);

#define TEXT_MAX 16384

static struct rb_server_options on_loopback(void)
{
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.start_timeout_ns = LIMIT_NS;
    options.host = "127.0.0.1";
    options.port = -1;
    options.shards = 1;
    options.jetstream = RB_JETSTREAM_OFF;
    return options;
}

static struct rb_server_options in_cluster(void)
{
    struct rb_server_options options = on_loopback();
    options.server_name = options.cluster_name = "one";
    options.cluster_host = "127.0.0.1";
    options.cluster_port = -1;
    return options;
}

static const char *pem(const char *name, char text[TEXT_MAX])
{
    FILE *file = fopen(cert_file(name), "re");
    assert_non_null(file);
    text[fread(text, 1, TEXT_MAX - 1, file)] = '\0';
    assert_int_equal(fclose(file), 0);
    return text;
}

static struct rb_server *start(const struct rb_server_options *options)
{
    char error[512] = "";
    struct rb_server *server = rb_server_start(options, error, sizeof(error));
    assert_string_equal(error, "");
    return server;
}

static void expect_refusal(const struct rb_server_options *options, const char *wanted)
{
    char error[512] = "";
    assert_null(rb_server_start(options, error, sizeof(error)));
    assert_non_null(strstr(error, wanted));
    assert_null(strstr(error, "secret"));
    assert_null(strstr(error, "-----"));
}

TEST(certificates_come_from_memory)
{
    char cert[TEXT_MAX], key[TEXT_MAX], ca[TEXT_MAX], error[512] = "";
    struct rb_server_options options = in_cluster();
    options.tls_cert_pem = options.cluster_cert_pem = pem("peer.pem", cert);
    options.tls_key_pem = options.cluster_key_pem = pem("peer-key.pem", key);
    options.tls_ca_pem = options.cluster_ca_pem = pem("ca.pem", ca);
    options.cluster_tls_timeout_ns = 5000000000;
    struct rb_server *server = start(&options);
    assert_memory_equal(rb_server_client_url(server), "tls://", 6);
    assert_true(rb_server_cluster_port(server) != 0 &&
                rb_server_cluster_port(server) != rb_server_port(server));
    memset(key, 0, sizeof(key)); /* it was borrowed */
    assert_true(rb_server_reload(server, NULL, error, sizeof(error)));
    rb_server_stop(server);
}

TEST(wrong_certificates_are_refused_and_not_shown)
{
    char cert[TEXT_MAX], key[TEXT_MAX];
    struct rb_server_options options = on_loopback();
    options.tls_cert_pem = pem("server-rsa.pem", cert);
    expect_refusal(&options, "key_file");
    options.tls_key_pem = "a secret, but no key";
    expect_refusal(&options, "failed to find any PEM data in key input");
    options.tls_key_pem = pem("encrypted-key.pem", key);
    expect_refusal(&options, "the PEM text is encrypted");
    options = in_cluster();
    options.cluster_cert_pem = cert;
    options.cluster_cert_file = cert_file("peer.pem");
    expect_refusal(&options, "are both set");
    options = in_cluster();
    options.cluster_tls_timeout_ns = 1;
    expect_refusal(&options, "a TLS timeout needs a certificate");
}

TEST(empty_texts_count_as_none)
{
    struct rb_server_options options = on_loopback();
    options.cluster_cert_file = options.cluster_key_pem = options.tls_cert_pem =
        options.tls_ca_pem = "";
    struct rb_server *server = start(&options);
    assert_memory_equal(rb_server_client_url(server), "nats://", 7);
    assert_int_equal(rb_server_cluster_port(server), 0);
    rb_server_stop(server);
}

/* What a server writes to standard error from its start to its end. */
static const char *standard_error_of(const struct rb_server_options *options)
{
    static char text[4 * TEXT_MAX];
    char error[512];
    int kept = dup(STDERR_FILENO), file = memfd_create("log", MFD_CLOEXEC);
    assert_true(kept >= 0 && file >= 0 && dup2(file, STDERR_FILENO) >= 0);
    struct rb_server *server = rb_server_start(options, error, sizeof(error));
    rb_server_stop(server);
    ssize_t len = pread(file, text, sizeof(text) - 1, 0);
    assert_true(dup2(kept, STDERR_FILENO) >= 0 && close(kept) == 0 && close(file) == 0);
    assert_true(server != NULL && len >= 0);
    text[len] = '\0';
    return text;
}

TEST(the_debug_switch_logs_to_standard_error)
{
    char routes[64];
    struct rb_server_options options = in_cluster();
    options.server_name = "two";
    struct rb_server *peer = start(&options);
    (void)snprintf(routes, sizeof(routes), "nats://127.0.0.1:%u", rb_server_cluster_port(peer));
    options = in_cluster();
    options.monitor_port = -1;
    options.jetstream = RB_JETSTREAM_ON;
    options.cluster_routes = routes;
    assert_string_equal(standard_error_of(&options), "");
    assert_int_equal(setenv("UNIBUS_NATS_DEBUG", "1", 1), 0);
    const char *text = standard_error_of(&options);
    assert_int_equal(unsetenv("UNIBUS_NATS_DEBUG"), 0);
    rb_server_stop(peer);
    assert_non_null(strstr(text, "[INF] Server is ready"));
    assert_non_null(strstr(text, "[WRN] JetStream of this cluster member has no store_dir"));
}
