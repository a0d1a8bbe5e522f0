/* test_tls.c - handshakes, through memory: steps of any size, versions, suites, curves, and choice
 * of certificates. */
#include "tls/tls.h"

#include <stdio.h>
#include <stdlib.h>

#include <openssl/ssl.h>

#include "test.h"
#include "tls_pair.h"
#include "tls_rig.h"

TEST_GROUP(.setup = make_certs, .teardown = remove_certs);

/* ------------------------------------------------------------------ handshakes */

TEST(handshakes_work_in_steps_of_any_size)
{
    static const size_t steps[] = { 1, 2, 3, 4, 5, 6, 7, 16, 17, 100, 1000, ANY_STEP };
    struct rb_tls_context *server = create_server("server-ecdsa", true, NULL);
    struct rb_tls_context *client = create_client("client");
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        struct tls_pair pair;
        tls_pair_init(&pair, client, server, "localhost");
        tls_pair_shake(&pair, steps[i]);
        assert_shaken(&pair);
        exchange(&pair, 100);
        assert_string_equal(rb_tls_version(pair.server), "1.3");
        assert_string_equal(rb_tls_cipher(pair.server), "TLS_AES_128_GCM_SHA256");
        assert_string_equal(rb_tls_cipher(pair.client), "TLS_AES_128_GCM_SHA256");
        tls_pair_deinit(&pair);
    }
    rb_tls_context_release(client);
    rb_tls_context_release(server);
}

/* Cuts the client's flights in two at every byte. */
TEST(handshakes_may_be_cut_anywhere)
{
    struct rb_tls_context *server = create_server("server-ecdsa", false, NULL);
    for (size_t v = 0; v < 2; v++) {
        bool in_range = true;
        for (size_t cut = 0; in_range; cut++) {
            struct raw raw;
            raw_init(&raw, server, both_versions[v]);
            in_range = false;
            while (raw.result == RB_TLS_MORE) {
                (void)SSL_do_handshake(raw.ssl);
                struct rb_slice sent = raw_output(&raw);
                assert_true(sent.len > 0);
                size_t first = cut < sent.len ? cut : sent.len;
                struct rb_slice head = rb_slice_of(sent.ptr, first);
                struct rb_slice tail = rb_slice_of(sent.ptr + first, sent.len - first);
                in_range = in_range || cut < sent.len;
                raw.result = rb_tls_handshake(raw.server, &head, wire_sink, &raw.to_client);
                assert_int_equal(head.len, 0);
                if (tail.len > 0) {
                    assert_int_equal(raw.result, RB_TLS_MORE);
                    raw.result = rb_tls_handshake(raw.server, &tail, wire_sink, &raw.to_client);
                    assert_int_equal(tail.len, 0);
                }
                free((void *)sent.ptr);
                raw_input(&raw);
            }
            assert_int_equal(raw.result, RB_TLS_DONE);
            assert_string_equal(rb_tls_version(raw.server), v == 0 ? "1.2" : "1.3");
            raw_deinit(&raw);
        }
    }
    rb_tls_context_release(server);
}

/* Data that rides behind the Finished message is left in the slice or given by the next read, not
 * lost. */
TEST(data_behind_the_handshake_is_kept)
{
    struct rb_tls_context *server = create_server("server-ecdsa", false, NULL);
    for (size_t v = 0; v < 2; v++) {
        struct raw raw;
        raw_init(&raw, server, both_versions[v]);
        assert_int_equal(SSL_set1_groups_list(raw.ssl, "P-256"), 1); /* one hello is enough */
        (void)SSL_do_handshake(raw.ssl);
        struct rb_slice hello = raw_output(&raw), in = hello;
        assert_int_equal(rb_tls_handshake(raw.server, &in, wire_sink, &raw.to_client), RB_TLS_MORE);
        free((void *)hello.ptr);
        raw_input(&raw);
        int finished = SSL_do_handshake(raw.ssl);
        if (v == 1) {
            assert_int_equal(finished, 1);
            assert_int_equal(SSL_write(raw.ssl, "PING\r\n", 6), 6);
        }
        struct rb_slice rest = raw_output(&raw);
        in = rest;
        assert_int_equal(rb_tls_handshake(raw.server, &in, wire_sink, &raw.to_client), RB_TLS_DONE);
        if (v == 1) {
            uint8_t out[16];
            size_t len = 0;
            assert_int_equal(
                rb_tls_read(raw.server, &in, out, sizeof(out), &len, wire_sink, &raw.to_client),
                RB_TLS_DONE);
            assert_int_equal(len, 6);
            assert_memory_equal(out, "PING\r\n", 6);
        }
        assert_int_equal(in.len, 0);
        free((void *)rest.ptr);
        raw_deinit(&raw);
    }
    rb_tls_context_release(server);
}

/* ------------------------------------------------------------------ versions, suites, curves */

static void assert_raw_fails(struct raw *raw, const char *expected)
{
    raw_shake(raw);
    assert_int_equal(raw->result, RB_TLS_FAILED);
    assert_string_equal(rb_tls_error(raw->server), expected);
    assert_true(raw->to_client.total > 0); /* an alert */
    raw_deinit(raw);
}

TEST(clients_with_nothing_in_common_are_told_why)
{
    struct raw raw;
    struct rb_tls_context *server = create_server("server-rsa", false, NULL);
    raw_init(&raw, server, TLS1_1_VERSION);
    assert_raw_fails(&raw, "tls: client offered only unsupported versions: [302 301]");
    raw_init(&raw, server, TLS1_2_VERSION);
    assert_int_equal(SSL_set_cipher_list(raw.ssl, "AES128-SHA"), 1);
    /* Newer clients add the signalling suite ff only if they permit TLS 1.0. */
    assert_int_equal(SSL_set_min_proto_version(raw.ssl, TLS1_VERSION), 1);
    SSL_set_security_level(raw.ssl, 0);
    assert_raw_fails(
        &raw, "tls: no cipher suite supported by both client and server; client offered: [2f ff]");
    raw_init(&raw, server, TLS1_3_VERSION);
    assert_int_equal(SSL_set1_groups_list(raw.ssl, "X448"), 1);
    assert_raw_fails(&raw, "tls: no key exchanges supported by both client and server");
    raw_init(&raw, server, TLS1_3_VERSION);
    assert_int_equal(SSL_set1_sigalgs_list(raw.ssl, "ECDSA+SHA256"), 1);
    assert_raw_fails(&raw,
                     "tls: peer doesn't support any of the certificate's signature algorithms");
    rb_tls_context_release(server);
    server = create_server("server-rsa", false, "1.3");
    raw_init(&raw, server, TLS1_2_VERSION);
    assert_raw_fails(&raw, "tls: client offered only unsupported versions: [303 302 301]");
    rb_tls_context_release(server);
}

TEST(suites_follow_the_configuration)
{
    static const char *const names[] = { "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
                                         "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
                                         "TLS_RSA_WITH_AES_128_GCM_SHA256" };
    static const struct {
        const char *offer, *agreed;
    } cases[] = {
        { "ALL", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256" },
        { "ECDHE-RSA-AES256-SHA", "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA" },
        { "AES128-GCM-SHA256", "TLS_RSA_WITH_AES_128_GCM_SHA256" },
        { "ECDHE-RSA-AES128-GCM-SHA256", NULL },
    };
    struct rb_tls_options options = with_cert("server-rsa");
    options.ciphers = names;
    options.cipher_count = 3;
    struct rb_tls_context *server = create_context(&options);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct raw raw;
        raw_init(&raw, server, TLS1_2_VERSION);
        assert_int_equal(SSL_set_cipher_list(raw.ssl, cases[i].offer), 1);
        raw_shake(&raw);
        assert_int_equal(raw.result, cases[i].agreed == NULL ? RB_TLS_FAILED : RB_TLS_DONE);
        if (cases[i].agreed != NULL) {
            assert_string_equal(rb_tls_cipher(raw.server), cases[i].agreed);
            assert_string_equal(rb_tls_version(raw.server), "1.2");
        }
        raw_deinit(&raw);
    }
    rb_tls_context_release(server);

    static const char *const newest[] = { "TLS_AES_128_GCM_SHA256" };
    options.ciphers = newest;
    options.cipher_count = 1;
    server = create_context(&options);
    struct raw raw;
    raw_init(&raw, server, TLS1_2_VERSION);
    raw_shake(&raw);
    assert_int_equal(raw.result, RB_TLS_FAILED);
    raw_deinit(&raw);
    rb_tls_context_release(server);
}

TEST(ml_kem_is_preferred_where_openssl_has_it)
{
    const bool has = OpenSSL_version_num() >= 0x30500000;
    struct rb_tls_options options = with_cert("server-rsa");
    struct rb_tls_context *server = create_context(&options);
    struct raw raw;
    raw_init(&raw, server, TLS1_3_VERSION);
    assert_int_equal(SSL_set1_groups_list(raw.ssl, has ? "X25519:X25519MLKEM768" : "X25519"), 1);
    raw_shake(&raw);
    assert_int_equal(raw.result, RB_TLS_DONE);
    assert_string_equal(SSL_group_to_name(raw.ssl, (int)SSL_get_negotiated_group(raw.ssl)),
                        has ? "X25519MLKEM768" : "x25519");
    raw_deinit(&raw);
    rb_tls_context_release(server);
}

/* The size of the key for the exchange with a client that offers these curves. */
static int exchange_bits(struct rb_tls_context *server, int version, const char *curves)
{
    struct raw raw;
    EVP_PKEY *key = NULL;
    raw_init(&raw, server, version);
    assert_int_equal(SSL_set1_groups_list(raw.ssl, curves), 1);
    raw_shake(&raw);
    assert_int_equal(raw.result, RB_TLS_DONE);
    assert_int_equal(SSL_get_peer_tmp_key(raw.ssl, &key), 1);
    const int bits = EVP_PKEY_get_bits(key);
    EVP_PKEY_free(key);
    raw_deinit(&raw);
    return bits;
}

TEST(slow_curves_serve_only_clients_without_a_fast_one)
{
    static const char *const names[] = { "CurveP384", "X25519" };
    struct rb_tls_options options = with_cert("server-rsa");
    struct rb_tls_context *server = create_context(&options);
    for (size_t v = 0; v < 2; v++) {
        assert_int_equal(exchange_bits(server, both_versions[v], "P-384:P-521:X25519:P-256"), 253);
        assert_int_equal(exchange_bits(server, both_versions[v], "P-521:P-256"), 256);
        assert_int_equal(exchange_bits(server, both_versions[v], "P-384:P-521"), 384);
    }
    rb_tls_context_release(server);
    options.curves = names;
    options.curve_count = 2;
    server = create_context(&options);
    assert_int_equal(exchange_bits(server, TLS1_3_VERSION, "P-384:X25519"), 384);
    rb_tls_context_release(server);
}

TEST(curves_follow_the_configuration)
{
    static const char *const names[] = { "CurveP384" };
    struct rb_tls_options options = with_cert("server-rsa");
    options.curves = names;
    options.curve_count = 1;
    struct rb_tls_context *server = create_context(&options);
    for (size_t v = 0; v < 2; v++) {
        struct raw raw;
        raw_init(&raw, server, both_versions[v]);
        raw_shake(&raw);
        assert_int_equal(raw.result, RB_TLS_DONE);
        EVP_PKEY *key = NULL;
        assert_int_equal(SSL_get_peer_tmp_key(raw.ssl, &key), 1);
        assert_int_equal(EVP_PKEY_get_bits(key), 384);
        EVP_PKEY_free(key);
        raw_deinit(&raw);
        raw_init(&raw, server, both_versions[v]);
        assert_int_equal(SSL_set1_groups_list(raw.ssl, "X25519:P-256"), 1);
        raw_shake(&raw);
        assert_int_equal(raw.result, RB_TLS_FAILED);
        raw_deinit(&raw);
    }
    rb_tls_context_release(server);
}

/* ------------------------------------------------------------------ several certificates */

static void judge_choice(struct rb_tls_context *server, const char *sni, int version,
                         const char *suites, const char *expected)
{
    struct raw raw;
    raw_init(&raw, server, version);
    if (sni != NULL) {
        assert_int_equal(SSL_set_tlsext_host_name(raw.ssl, sni), 1);
    }
    if (suites != NULL) {
        assert_int_equal(SSL_set_cipher_list(raw.ssl, suites), 1);
    }
    raw_shake(&raw);
    assert_string_equal(rb_tls_error(raw.server), "");
    assert_int_equal(raw.result, RB_TLS_DONE);
    char subject[128];
    X509_NAME_oneline(X509_get_subject_name(SSL_get0_peer_certificate(raw.ssl)), subject,
                      sizeof(subject));
    assert_string_equal(subject, expected);
    raw_deinit(&raw);
}

TEST(certificates_are_chosen_by_name_and_ability)
{
    static const char *const names[] = { "server-rsa", "server-wild", "server-name", "server-cn",
                                         "server-ecdsa" };
    char files[5][2][64];
    struct rb_tls_options options = { .cert_count = 5 };
    for (size_t i = 0; i < 5; i++) {
        snprintf(files[i][0], 64, "%s.pem", names[i]);
        snprintf(files[i][1], 64, "%s-key.pem", names[i]);
        options.certs[i].cert_file = cert_file(files[i][0]);
        options.certs[i].key_file = cert_file(files[i][1]);
    }
    struct rb_tls_context *server = create_context(&options);
    const int v12 = TLS1_2_VERSION, v13 = TLS1_3_VERSION;
    static const char first[] = "/O=ringbus tests/CN=server-rsa";
    judge_choice(server, NULL, v13, NULL, first);
    judge_choice(server, "unknown.example.com", v13, NULL, first);
    judge_choice(server, "localhost", v13, NULL, first);
    judge_choice(server, "name.example.org", v13, NULL, "/CN=name");
    judge_choice(server, "NAME.example.org", v12, NULL, "/CN=name");
    judge_choice(server, "other.example.org", v13, NULL, "/CN=wild");
    judge_choice(server, "a.b.example.org", v13, NULL, first);
    judge_choice(server, "old.example.org", v13, NULL, "/CN=wild"); /* SAN before CN */
    judge_choice(server, "localhost", v12, "ECDHE-ECDSA-AES128-GCM-SHA256",
                 "/O=ringbus tests/CN=server-ecdsa");
    judge_choice(server, "name.example.org", v12, "ECDHE-RSA-AES128-GCM-SHA256", "/CN=wild");
    rb_tls_context_release(server);
}
