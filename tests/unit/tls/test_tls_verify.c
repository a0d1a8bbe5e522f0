/* test_tls_verify.c - verification of peers: authorities, names, pinned keys, and how a peer is
 * described. */
#include "tls/tls.h"

#include <stdio.h>

#include <openssl/err.h>
#include <openssl/ssl.h>

#include "test.h"
#include "tls_pair.h"
#include "tls_rig.h"
#include "tls/trust.h"

TEST_GROUP(.setup = make_certs, .teardown = remove_certs);

/* ------------------------------------------------------------------ who may come in */

static void judge_client(const char *cert, const char *server_error, const char *more)
{
    struct rb_tls_context *server = create_server("server-rsa", true, NULL);
    struct rb_tls_context *client = create_client(cert);
    struct tls_pair pair;
    tls_pair_init(&pair, client, server, "localhost");
    tls_pair_shake(&pair, ANY_STEP);
    assert_int_equal(pair.server_result, RB_TLS_FAILED);
    if (strncmp(rb_tls_error(pair.server), server_error, strlen(server_error)) != 0) {
        assert_string_equal(rb_tls_error(pair.server), server_error);
    }
    if (more != NULL) {
        assert_non_null(strstr(rb_tls_error(pair.server), more));
    } else {
        assert_string_equal(rb_tls_error(pair.server), server_error);
    }
    assert_null(rb_tls_peer_read(pair.server));
    assert_int_equal(ERR_peek_error(), 0);
    uint8_t out[16];
    size_t len;
    assert_int_equal(pair.client_result,
                     RB_TLS_DONE); /* 1.3: a client is done before it is judged */
    assert_int_equal(
        tls_read_all(pair.client, &pair.to_client, &pair.to_server, out, sizeof(out), &len),
        RB_TLS_FAILED);
    assert_int_equal(strncmp(rb_tls_error(pair.client), "remote error: tls: ", 19), 0);
    tls_pair_deinit(&pair);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
}

TEST(clients_without_a_good_certificate_are_refused)
{
    judge_client(NULL, "tls: client didn't provide a certificate", NULL);
    judge_client("other-client",
                 "tls: failed to verify certificate: x509: certificate signed by unknown authority "
                 "(CN=stranger SHA-256: ",
                 ")");
    judge_client("client-expired",
                 "tls: failed to verify certificate: x509: certificate has expired or is not yet "
                 "valid: current time ",
                 " is after 2020-01-02T00:00:00Z (CN=late SHA-256: ");
    judge_client("client-server-eku",
                 "tls: failed to verify certificate: x509: certificate specifies an incompatible "
                 "key usage (CN=not a client SHA-256: ",
                 ")");
    judge_client("client-inter",
                 "tls: failed to verify certificate: x509: certificate signed by "
                 "unknown authority (CN=inter SHA-256: ",
                 ")");
}

TEST(signatures_with_sha1_are_refused)
{
    struct rb_tls_context *server = create_server("server-rsa", true, NULL);
    struct raw raw;
    raw_init(&raw, server, TLS1_3_VERSION);
    assert_int_equal(
        SSL_use_certificate_file(raw.ssl, cert_file("client-sha1.pem"), SSL_FILETYPE_PEM), 1);
    assert_int_equal(
        SSL_use_PrivateKey_file(raw.ssl, cert_file("client-sha1-key.pem"), SSL_FILETYPE_PEM), 1);
    raw_shake(&raw);
    assert_int_equal(raw.result, RB_TLS_FAILED);
    assert_non_null(strstr(rb_tls_error(raw.server), "tls: failed to verify certificate: x509: "));
    raw_deinit(&raw);
    rb_tls_context_release(server);
}

/* The server trusts the file `trusted`, and the client sends `extra` behind its leaf and the issuer. */
static struct rb_tls_peer *peer_with(const char *trusted, const char *extra)
{
    struct rb_tls_options options = with_cert("server-rsa");
    options.ca_file = cert_file(trusted);
    options.verify = true;
    struct rb_tls_context *server = create_context(&options);
    struct raw raw;
    raw_init(&raw, server, TLS1_3_VERSION);
    BIO *file = BIO_new_file(cert_file(extra), "r");
    assert_int_equal(SSL_use_certificate_chain_file(raw.ssl, cert_file("client-inter-chain.pem")),
                     1);
    assert_int_equal(
        SSL_use_PrivateKey_file(raw.ssl, cert_file("client-inter-key.pem"), SSL_FILETYPE_PEM), 1);
    assert_int_equal(SSL_add0_chain_cert(raw.ssl, PEM_read_bio_X509(file, NULL, NULL, NULL)), 1);
    BIO_free(file);
    raw_shake(&raw);
    struct rb_tls_peer *peer = rb_tls_peer_read(raw.server);
    assert_true(peer != NULL && peer->verified);
    raw_deinit(&raw);
    rb_tls_context_release(server);
    return peer;
}

TEST(only_the_verified_chain_is_kept)
{
    struct rb_tls_peer *whole = peer_with("ca.pem", "ca.pem");
    struct rb_tls_peer *padded = peer_with("ca.pem", "other-ca.pem");
    struct rb_tls_peer *trusted = peer_with("client-inter.pem", "other-ca.pem");
    assert_int_equal(whole->cert_count, 3);
    assert_int_equal(whole->authority.len, 0);
    assert_int_equal(padded->cert_count, 2);
    assert_true(rb_slice_equal(padded->authority, whole->certs[2].der));
    assert_int_equal(trusted->cert_count, 1);
    assert_int_equal(trusted->authority.len, 0);
    rb_tls_peer_free(whole);
    rb_tls_peer_free(padded);
    rb_tls_peer_free(trusted);
}

TEST(chains_are_followed_to_the_authority)
{
    struct rb_tls_options options = with_cert("client-inter");
    options.cert_file = cert_file("client-inter-chain.pem");
    options.ca_file = cert_file("ca.pem");
    options.client = true;
    struct rb_tls_context *client = create_context(&options);
    struct rb_tls_context *server = create_server("server-rsa", true, NULL);
    struct tls_pair pair;
    tls_pair_init(&pair, client, server, "127.0.0.1");
    tls_pair_shake(&pair, ANY_STEP);
    assert_shaken(&pair);
    struct rb_tls_peer *peer = rb_tls_peer_read(pair.server);
    assert_non_null(peer);
    assert_int_equal(peer->cert_count, 2);
    assert_true(rb_slice_equal(peer->certs[0].subject, RB_S("CN=inter")));
    assert_true(rb_slice_equal(peer->certs[1].subject, RB_S("CN=Inter CA")));
    rb_tls_peer_free(peer);
    tls_pair_deinit(&pair);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
}

static void judge_host(const char *host, const char *expected)
{
    struct rb_tls_context *server = create_server("server-rsa", false, NULL);
    struct rb_tls_context *client = create_client(NULL);
    struct tls_pair pair;
    tls_pair_init(&pair, client, server, host);
    tls_pair_shake(&pair, ANY_STEP);
    if (expected == NULL) {
        assert_shaken(&pair);
        assert_null(rb_tls_peer_read(pair.server));
        struct rb_tls_peer *peer = rb_tls_peer_read(pair.client);
        assert_non_null(peer);
        assert_true(peer->verified);
        assert_int_equal(peer->cert_count, 1);
        rb_tls_peer_free(peer);
    } else {
        assert_int_equal(pair.client_result, RB_TLS_FAILED);
        assert_non_null(strstr(rb_tls_error(pair.client), expected));
    }
    tls_pair_deinit(&pair);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
}

TEST(servers_must_have_the_name_that_was_dialled)
{
    judge_host("localhost", NULL);
    judge_host("127.0.0.1", NULL);
    judge_host("::1", NULL);
    judge_host("example.org", "x509: certificate is valid for localhost, not example.org");
    judge_host("127.0.0.2", "x509: certificate is valid for 127.0.0.1, ::1, not 127.0.0.2");
    judge_host(NULL, "a host name is needed");
}

TEST(insecure_clients_verify_nothing)
{
    struct rb_tls_options options = { .client = true, .insecure = true };
    struct rb_tls_context *client = create_context(&options);
    struct rb_tls_context *server = create_server("client-expired", false, NULL);
    struct tls_pair pair;
    tls_pair_init(&pair, client, server, NULL);
    tls_pair_shake(&pair, ANY_STEP);
    assert_shaken(&pair);
    struct rb_tls_peer *peer = rb_tls_peer_read(pair.client);
    assert_non_null(peer);
    assert_false(peer->verified);
    rb_tls_peer_free(peer);
    tls_pair_deinit(&pair);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
}

/**
 * Answer of a server with `options` to a client with a certificate (NULL: none), and whether it
 * knows the client's.
 */
static const char *shake_with(const struct rb_tls_options *options, const char *cert,
                              bool *ret_peer)
{
    static char error[ERROR_CAP];
    struct rb_tls_context *server = create_context(options), *client = create_client(cert);
    struct tls_pair pair;
    tls_pair_init(&pair, client, server, "localhost");
    tls_pair_shake(&pair, ANY_STEP);
    snprintf(error, sizeof(error), "%s", rb_tls_error(pair.server));
    struct rb_tls_peer *peer = rb_tls_peer_read(pair.server);
    *ret_peer = peer != NULL && peer->verified;
    rb_tls_peer_free(peer);
    tls_pair_deinit(&pair);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
    return error;
}

TEST(optional_certificates_are_verified_when_shown)
{
    bool known;
    struct rb_tls_options options = with_cert("server-rsa");
    options.ca_file = cert_file("ca.pem");
    options.verify_optional = true;
    assert_string_equal(shake_with(&options, NULL, &known), "");
    assert_false(known);
    assert_string_equal(shake_with(&options, "client", &known), "");
    assert_true(known);
    assert_non_null(strstr(shake_with(&options, "other-client", &known), "unknown authority"));
    options.verify = true;
    assert_string_equal(shake_with(&options, NULL, &known),
                        "tls: client didn't provide a certificate");
}

TEST(without_a_certificate_every_handshake_fails)
{
    bool known;
    struct rb_tls_options options = { .certless = true };
    assert_string_equal(shake_with(&options, NULL, &known), "tls: no certificates configured");
}

static enum rb_tls_result shake_pinned(const char *pin, const char *cert, char error[ERROR_CAP])
{
    const char *const pins[] = { "0000000000000000000000000000000000000000000000000000000000000000",
                                 pin };
    struct rb_tls_options options = with_cert("server-rsa");
    options.ca_file = cert_file("ca.pem");
    options.verify = true;
    options.pinned = pins;
    options.pinned_count = 2;
    struct rb_tls_context *server = create_context(&options), *client = create_client(cert);
    struct tls_pair pair;
    tls_pair_init(&pair, client, server, "localhost");
    tls_pair_shake(&pair, ANY_STEP);
    enum rb_tls_result result = pair.server_result;
    snprintf(error, ERROR_CAP, "%s", rb_tls_error(pair.server));
    tls_pair_deinit(&pair);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
    return result;
}

static struct rb_tls_peer *peer_of(const char *cert)
{
    struct rb_tls_context *server = create_server("server-rsa", true, NULL);
    struct rb_tls_context *client = create_client(cert);
    struct tls_pair pair;
    tls_pair_init(&pair, client, server, "localhost");
    tls_pair_shake(&pair, ANY_STEP);
    assert_shaken(&pair);
    struct rb_tls_peer *peer = rb_tls_peer_read(pair.server);
    tls_pair_deinit(&pair);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
    assert_non_null(peer);
    return peer;
}

TEST(only_pinned_keys_may_come_in)
{
    char error[ERROR_CAP];
    struct rb_tls_peer *peer = peer_of("client");
    char upper[65];
    for (size_t i = 0; i < 65; i++) {
        char c = peer->certs[0].spki_sha256[i];
        upper[i] = c >= 'a' && c <= 'f' ? (char)(c - 32) : c;
    }
    assert_int_equal(shake_pinned(peer->certs[0].spki_sha256, "client", error), RB_TLS_DONE);
    assert_int_equal(shake_pinned(upper, "client", error), RB_TLS_DONE);
    assert_int_equal(shake_pinned(peer->certs[0].cert_sha256, "client", error), RB_TLS_FAILED);
    assert_string_equal(error, "certificate not pinned");
    assert_int_equal(shake_pinned(peer->certs[0].spki_sha256, "client-multi", error),
                     RB_TLS_FAILED);
    rb_tls_peer_free(peer);
}

/* ------------------------------------------------------------------ the peer */

TEST(peers_are_described_as_nats_server_does)
{
    struct rb_tls_peer *peer = peer_of("client");
    assert_true(peer->verified);
    assert_int_equal(peer->cert_count, 1);
    assert_slice(
        peer->certs[0].subject,
        "CN=derek,OU=people+OU=ops,O=Example\\, Inc.,"
        "0.9.2342.19200300.100.1.25=#13076578616d706c65,0.9.2342.19200300.100.1.25=#13036f7267");
    assert_int_equal(peer->email_count, 1);
    assert_slice(peer->emails[0], "derek@example.org");
    assert_int_equal(peer->dns_count, 1);
    assert_slice(peer->dns_names[0], "client.example.org");
    assert_int_equal(peer->uri_count, 1);
    assert_slice(peer->uris[0], "spiffe://example.org/client");
    assert_int_equal(strlen(peer->certs[0].spki_sha256), 64);
    assert_int_equal(strlen(peer->certs[0].cert_sha256), 64);
    assert_int_equal(peer->certs[0].der.ptr[0], 0x30);
    rb_tls_peer_free(peer);

    peer = peer_of("client-multi");
    assert_slice(peer->certs[0].subject,
                 "CN=multi,O=Example,C=US,0.9.2342.19200300.100.1.1=#130434373131");
    assert_int_equal(peer->email_count + peer->dns_count + peer->uri_count, 0);
    rb_tls_peer_free(peer);
    rb_tls_peer_free(NULL);
}

/* ------------------------------------------------------------------ renewed certificates */

/* One side shows `cert` after the handshake. True if the other side takes it. */
static bool renews(bool agreed, bool by_client, const char *cert)
{
    struct rb_tls_context *const server = create_server("server-ecdsa", true, NULL);
    struct rb_tls_context *const client = create_client("client");
    struct rb_tls_context *const later =
        by_client ? create_client(cert) : create_server(cert, true, NULL);
    struct tls_pair pair;
    tls_pair_init(&pair, client, server, "localhost");
    rb_tls_allow_renewal(pair.client);
    if (agreed) {
        rb_tls_allow_renewal(pair.server);
    }
    tls_pair_shake(&pair, ANY_STEP);
    assert_shaken(&pair);
    rb_tls_show_renewal(by_client ? pair.client : pair.server, later, wire_sink,
                        by_client ? &pair.to_server : &pair.to_client);
    exchange(&pair, 100);
    struct rb_tls_peer *const peer =
        rb_tls_take_renewal(by_client ? pair.server : pair.client, by_client ? server : client);
    const bool taken = peer != NULL;
    rb_tls_peer_free(peer);
    tls_pair_deinit(&pair);
    rb_tls_context_release(later);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
    return taken;
}

TEST(a_renewed_certificate_must_pass_as_in_a_handshake)
{
    assert_true(renews(true, true, "peer"));
    assert_false(renews(true, true, "other-client"));
    assert_false(renews(true, true, "client-expired"));
    assert_false(renews(true, true, "client-server-eku"));
    assert_true(renews(true, false, "server-rsa"));
    assert_false(renews(true, false, "server-name")); /* of another host */
}

TEST(a_peer_that_has_not_agreed_gets_no_renewal)
{
    assert_false(renews(false, true, "peer"));
    assert_false(renews(false, false, "server-rsa"));
}
