/* TLS between servers: each shows a certificate of the operator's authority, or there is no route. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/node/route_tls.h"
#include "server/text/text.h"
#include "test.h"
#include "tls_pair.h"

#define ANY_STEP ((size_t)1 << 30)

static char *folder; /* of the certificates */

static void load(struct rb_config *config, const char *cluster)
{
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(config);
    if (rb_config_load_text(config, "t.conf", rb_slice_text(cluster), error) != RB_OK) {
        fail_msg("'%s' is refused: %s", cluster, error);
    }
}

/** The contexts of a server with this certificate, which trusts this authority. */
static struct rb_route_tls make(const char *cert, const char *authority, const char *more)
{
    char text[1024], error[RB_CONFIG_ERROR_MAX];
    struct rb_config config;
    struct rb_route_tls tls;
    snprintf(text, sizeof(text),
             "cluster {port: -1, tls {cert_file: \"%s/%s.pem\", key_file: \"%s/%s-key.pem\"\n"
             "ca_file: \"%s/%s.pem\"%s}}",
             folder, cert, folder, cert, folder, authority, more);
    load(&config, text);
    if (rb_route_tls_make(&config, &tls, error) != RB_OK) {
        fail_msg("no contexts: %s", error);
    }
    rb_config_deinit(&config);
    return tls;
}

static void expect_words(const char *said, const char *wanted)
{
    if (wanted[0] == 0 ? said[0] != 0 : strstr(said, wanted) == NULL) {
        fail_msg("'%s', not '%s'", said, wanted);
    }
}

/** What both sides say when `dialler` connects to `acceptor`; empty: the handshake was done. */
static void expect(struct rb_tls_context *dialler, struct rb_tls_context *acceptor,
                   const char *host, const char *dialler_says, const char *acceptor_says)
{
    struct tls_pair pair;
    tls_pair_init(&pair, dialler, acceptor, host);
    tls_pair_shake(&pair, ANY_STEP);
    expect_words(rb_tls_error(pair.client), dialler_says);
    expect_words(rb_tls_error(pair.server), acceptor_says);
    bool fine = acceptor_says[0] == 0;
    assert_int_equal(pair.server_result == RB_TLS_DONE, fine);
    tls_pair_deinit(&pair);
}

TEST(servers_of_one_authority_connect)
{
    struct rb_route_tls a = make("peer", "ca", ""),
                        b = make("peer", "ca", ", min_version: \"1.3\"");
    expect(a.dial, b.accept, "localhost", "", "");
    expect(b.dial, a.accept, "127.0.0.1", "", "");
    rb_route_tls_release(&a);
    rb_route_tls_release(&b);
    assert_null(a.dial);
}

/* Also when the block says that it does not matter. */
TEST(who_shows_no_certificate_is_refused)
{
    struct rb_route_tls tls = make("peer", "ca", ", verify: false");
    struct rb_tls_options bare = { .ca_file = cert_path(folder, "ca.pem"), .client = true };
    struct rb_tls_context *client;
    char error[256];
    assert_int_equal(rb_tls_context_create(&bare, &client, error, sizeof(error)), RB_OK);
    expect(client, tls.accept, "localhost", "", "tls: client didn't provide a certificate");
    rb_tls_context_release(client);
    rb_route_tls_release(&tls);
}

TEST(servers_of_another_authority_are_refused)
{
    struct rb_route_tls ours = make("peer", "ca", ""), theirs = make("other-client", "ca", "");
    expect(theirs.dial, ours.accept, "localhost", "", "signed by unknown authority (CN=stranger");
    rb_route_tls_release(&theirs);
    theirs = make("peer", "other-ca", "");
    expect(theirs.dial, ours.accept, "localhost", "signed by unknown authority",
           "remote error: tls:");
    rb_route_tls_release(&theirs);
    rb_route_tls_release(&ours);
}

TEST(a_cluster_may_have_no_tls)
{
    char error[RB_CONFIG_ERROR_MAX];
    struct rb_config config;
    struct rb_route_tls tls;
    memset(&tls, 0x5a, sizeof(tls));
    load(&config, "cluster {port: -1}");
    assert_int_equal(rb_route_tls_make(&config, &tls, error), RB_OK);
    assert_null(tls.accept);
    assert_null(tls.dial);
    rb_config_deinit(&config);
}

/* A reload reads the files again, and they may have gone. */
TEST(files_that_are_gone_are_named)
{
    char text[512], error[RB_CONFIG_ERROR_MAX];
    struct rb_config config;
    struct rb_route_tls tls = { 0 };
    snprintf(text, sizeof(text), "cluster {port: -1, tls {cert_file: \"/none.pem\", key_file: k}}");
    rb_config_defaults(&config);
    assert_int_equal(rb_config_load_closed(&config, "t.conf", rb_slice_text(text), error), RB_OK);
    assert_int_equal(rb_route_tls_make(&config, &tls, error), RB_ERR_INVALID);
    assert_string_equal(error, "error parsing X509 certificate/key pair: open /none.pem: no such "
                               "file or directory");
    assert_null(tls.accept);
    rb_config_deinit(&config);
}

/** Returns the contexts of the leafnodes and gateway blocks in `text`, where "@" is the folder. */
static struct rb_core_settings *make_blocks(const char *text)
{
    char error[RB_CONFIG_ERROR_MAX];
    struct rb_config config;
    struct rb_arena *arena;
    struct rb_out whole = { .max = 4096 };
    for (; *text != 0; text++) {
        rb_out_put(&whole, *text == '@' ? rb_slice_text(folder) : rb_slice_of(text, 1));
    }
    load(&config, rb_out_text(&whole));
    assert_int_equal(rb_arena_create(4096, &arena), RB_OK);
    struct rb_core_settings *made = rb_arena_take(arena, sizeof(*made));
    made->ref_count = 1;
    made->arena = arena;
    assert_int_equal(rb_leaf_tls_make(config.lists->leaf, arena, &made->leaf_tls, error), RB_OK);
    assert_int_equal(rb_gateway_tls_make(config.lists->gateway, arena, &made->gateway_tls, error),
                     RB_OK);
    rb_config_deinit(&config);
    rb_out_deinit(&whole);
    return made;
}

#define PEER "cert_file: \"@/peer.pem\", key_file: \"@/peer-key.pem\", ca_file: \"@/ca.pem\""

TEST(each_remote_dials_with_its_own_block)
{
    struct rb_core_settings *made = make_blocks(
        "system_account: S, accounts {S {}}\n"
        "leafnodes {port: -1, tls {" PEER "}, remotes: [{url: \"nats://a\"}\n"
        "{url: \"nats://b\", tls {ca_file: \"@/ca.pem\"}, proxy {url: \"https://p\"}}, {url: "
        "\"nats://c\"}]}\n"
        "gateway {name: A, port: -1, tls {" PEER "}, gateways: [{name: B, url: \"nats://b:1\"}\n"
        "{name: C, url: \"nats://c:1\", tls {ca_file: \"@/ca.pem\"}}]}");
    const struct rb_block_tls *leaf = &made->leaf_tls, *gateway = &made->gateway_tls;
    assert_ptr_equal(leaf->remotes[0], leaf->remotes[2]);
    assert_true(leaf->proxies[0] == NULL && leaf->proxies[1] != NULL);
    expect(leaf->remotes[0], leaf->accept, "localhost", "signed by unknown authority",
           "remote error: tls:");
    expect(leaf->remotes[1], leaf->accept, "localhost", "", "");
    expect(gateway->remotes[0], gateway->accept, "localhost", "", "");
    expect(gateway->remotes[1], gateway->accept, "localhost", "", "didn't provide a certificate");
    rb_core_settings_release(made);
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
