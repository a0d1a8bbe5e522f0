/* test_tls_context.c - contexts: certificates and keys as files, options, reload. */
#include "tls/tls.h"

#include <stdio.h>

#include <openssl/err.h>

#include "test.h"
#include "tls_pair.h"
#include "tls_rig.h"

TEST_GROUP(.setup = make_certs, .teardown = remove_certs);

/* ------------------------------------------------------------------ contexts */

static void refused(const struct rb_tls_options *options, const char *expected)
{
    struct rb_tls_context *context = NULL;
    char error[ERROR_CAP] = "";
    assert_int_equal(rb_tls_context_create(options, &context, error, sizeof(error)),
                     RB_ERR_INVALID);
    assert_string_equal(error, expected);
    assert_null(context);
    assert_int_equal(ERR_peek_error(), 0);
}

#define PAIR "error parsing X509 certificate/key pair: "

TEST(files_that_do_not_fit_are_refused_in_gos_words)
{
    static const struct {
        const char *cert, *key, *expected;
    } cases[] = {
        { "server-ecdsa.pem", "server-rsa-key.pem",
          PAIR "tls: private key type does not match public key type" },
        { "server-ecdsa.pem", "client-key.pem", PAIR "tls: private key does not match public key" },
        { "server-rsa.pem", "ca.pem",
          PAIR "tls: found a certificate rather than a key in the PEM for the private key" },
        { "server-rsa-key.pem", "server-rsa-key.pem",
          PAIR "tls: failed to find certificate PEM data in certificate input, but did find a "
               "private key; PEM inputs may have been switched" },
        { "garbage", "server-rsa-key.pem",
          PAIR "tls: failed to find any PEM data in certificate input" },
        { "server-rsa.pem", "garbage", PAIR "tls: failed to find any PEM data in key input" },
    };
    FILE *garbage = fopen(cert_file("garbage"), "w");
    assert_non_null(garbage);
    assert_true(fputs("garbage\n", garbage) >= 0);
    fclose(garbage);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct rb_tls_options options = { .cert_file = cert_file(cases[i].cert),
                                          .key_file = cert_file(cases[i].key) };
        refused(&options, cases[i].expected);
    }
    struct rb_tls_options short_key = with_cert("server-short");
    refused(&short_key, PAIR "tls: ee key too small");
    struct rb_tls_options options = with_cert("server-rsa");
    options.ca_file = cert_file("garbage");
    refused(&options, "failed to parse root ca certificate");
    options.ca_file = "/nonexistent/ca.pem";
    refused(&options, "open /nonexistent/ca.pem: no such file or directory");
    options.ca_file = "/tmp";
    refused(&options, "read /tmp: is a directory");
}

/**
 * Writes the certificate and the key of server-ecdsa to one file each, changed by `write`, and
 * makes a context of them.
 */
static void expect_saved(void (*write)(FILE *out, const char *text, size_t len))
{
    static const char *const from[] = { "server-ecdsa.pem", "server-ecdsa-key.pem" };
    static const char *const to[] = { "saved.pem", "saved-key.pem" };
    for (int i = 0; i < 2; i++) {
        char text[8192];
        FILE *in = fopen(cert_file(from[i]), "r");
        assert_non_null(in);
        size_t len = fread(text, 1, sizeof(text) - 1, in);
        fclose(in);
        text[len] = 0;
        FILE *out = fopen(cert_file(to[i]), "w");
        assert_non_null(out);
        write(out, text, len);
        fclose(out);
    }
    struct rb_tls_options options = { .cert_file = cert_file("saved.pem"),
                                      .key_file = cert_file("saved-key.pem"),
                                      .ca_file = cert_file("saved.pem") };
    rb_tls_context_release(create_context(&options));
}

/** Each newline becomes `end`, with `before` and `after` around the file. */
static void write_lines(FILE *out, const char *text, const char *end, const char *before,
                        const char *after)
{
    fputs(before, out);
    for (; *text != 0; text++) {
        if (*text == '\n') {
            fputs(end, out);
        } else {
            fputc(*text, out);
        }
    }
    fputs(after, out);
}

static void write_crlf(FILE *out, const char *text, size_t len)
{
    write_lines(out, text, "\r\n", "\xef\xbb\xbf", "");
}

static void write_cr(FILE *out, const char *text, size_t len)
{
    write_lines(out, text, "\r", "Bag Attributes: x\r\r", "\r\r");
}

static void write_empty_lines(FILE *out, const char *text, size_t len)
{
    write_lines(out, text, "\n\n", "\n", "the end");
}

static void write_indented(FILE *out, const char *text, size_t len)
{
    write_lines(out, text, "\n    ", "    ", "");
}

static void write_escaped(FILE *out, const char *text, size_t len)
{
    write_lines(out, text, "\\n", "", "");
}

static void write_utf16(FILE *out, const char *text, size_t len)
{
    fputs("\xff\xfe", out);
    for (size_t i = 0; i < len; i++) {
        fputc(text[i], out);
        fputc(0, out);
    }
}

static void write_without_end(FILE *out, const char *text, size_t len)
{
    fwrite(text, 1, len - 1, out);
}

TEST(pem_files_as_editors_save_them)
{
    expect_saved(write_crlf);
    expect_saved(write_cr);
    expect_saved(write_empty_lines);
    expect_saved(write_indented);
    expect_saved(write_escaped);
    expect_saved(write_utf16);
    expect_saved(write_without_end);
}

TEST(missing_and_encrypted_files_are_named)
{
    char expected[ERROR_CAP];
    struct rb_tls_options options = { .cert_file = "/nonexistent/x.pem", .key_file = "/x" };
    refused(&options, PAIR "open /nonexistent/x.pem: no such file or directory");
    options = (struct rb_tls_options){ .cert_file = cert_file("server-rsa.pem") };
    refused(&options, "missing 'key_file' in TLS configuration");
    options = (struct rb_tls_options){ 0 };
    refused(&options, "missing 'cert_file' in TLS configuration");
    options = (struct rb_tls_options){ .cert_file = cert_file("server-rsa.pem"),
                                       .key_file = cert_file("encrypted-key.pem") };
    snprintf(expected, sizeof(expected),
             PAIR "tls: failed to parse private key: %s is encrypted, which is not supported",
             cert_file("encrypted-key.pem"));
    refused(&options, expected);
    options = with_cert("server-rsa");
    options.certs[0].cert_file = cert_file("server-ecdsa.pem");
    options.certs[0].key_file = cert_file("server-ecdsa-key.pem");
    options.certs[1].cert_file = "/nonexistent/y.pem";
    options.certs[1].key_file = "/y";
    options.cert_count = 2;
    refused(&options, "error parsing X509 certificate/key pair 2/2: open /nonexistent/y.pem: no "
                      "such file or directory");
}

TEST(unknown_names_are_refused)
{
    static const char *const bad_suite[] = { "TLS_AES_128_GCM_SHA256", "FOO" };
    static const char *const old_suite[] = { "TLS_RSA_WITH_RC4_128_SHA" };
    static const char *const bad_curve[] = { "CurveP256", "P-256" };
    static const char *const new_curve[] = { "X25519MLKEM768" };
    static const char *const bad_pin[] = { "abc" };
    struct rb_tls_options options = with_cert("server-rsa");
    options.ciphers = bad_suite;
    options.cipher_count = 2;
    refused(&options, "unrecognized cipher FOO");
    options.ciphers = old_suite;
    options.cipher_count = 1;
    refused(&options, "cipher TLS_RSA_WITH_RC4_128_SHA is not supported");
    options.cipher_count = 0;
    options.curves = bad_curve;
    options.curve_count = 2;
    refused(&options, "unrecognized curve preference P-256");
    options.curves = new_curve;
    options.curve_count = 1;
    if (OpenSSL_version_num() < 0x30500000) {
        refused(
            &options,
            "curve preference X25519MLKEM768 is not supported: it needs OpenSSL 3.5 with ML-KEM");
    }
    options.curve_count = 0;
    options.min_version = "1.1";
    refused(&options, "error parsing tls config: unsupported TLS version: TLS 1.1");
    options.min_version = "1.4";
    refused(&options, "error parsing tls config: unknown version: 1.4");
    options.min_version = NULL;
    options.pinned = bad_pin;
    options.pinned_count = 1;
    refused(&options, "error parsing tls config, 'pinned_certs' key abc does not look like "
                      "hex-encoded sha256 of DER encoded SubjectPublicKeyInfo");
}

TEST(contexts_tell_their_end)
{
    struct rb_tls_options options = with_cert("server-rsa");
    struct rb_tls_context *context = create_context(&options);
    int64_t later = rb_tls_context_not_after(context);
    assert_true(later > INT64_C(1700000000));
    rb_tls_context_release(context);
    options.certs[0].cert_file = cert_file("client-expired.pem");
    options.certs[0].key_file = cert_file("client-expired-key.pem");
    options.cert_count = 1;
    context = create_context(&options);
    assert_int_equal(rb_tls_context_not_after(context), 1577923200); /* 2020-01-02 */
    rb_tls_context_release(context);
    rb_tls_context_release(NULL);
}

/* ------------------------------------------------------------------ reload */

TEST(connections_keep_the_context_they_began_with)
{
    struct rb_tls_context *old = create_server("server-rsa", false, NULL);
    struct rb_tls_context *client = create_client(NULL);
    struct tls_pair before, between, after;
    tls_pair_init(&before, client, old, "localhost");
    tls_pair_shake(&before, ANY_STEP);
    tls_pair_init(&between, client, old, "localhost");
    struct rb_tls_context *new = create_server("server-ecdsa", false, NULL);
    assert_ptr_equal(rb_tls_context_hold(old), old);
    rb_tls_context_release(old);
    rb_tls_context_release(old);
    tls_pair_init(&after, client, new, "localhost");
    tls_pair_shake(&between, ANY_STEP);
    tls_pair_shake(&after, ANY_STEP);
    rb_tls_context_release(new);
    rb_tls_context_release(client);
    struct tls_pair *all[] = { &before, &between, &after };
    for (size_t i = 0; i < 3; i++) {
        assert_shaken(all[i]);
        exchange(all[i], 1000);
        struct rb_tls_peer *peer = rb_tls_peer_read(all[i]->client);
        assert_non_null(peer);
        assert_slice(peer->certs[0].subject,
                     i == 2 ? "CN=server-ecdsa,O=ringbus tests" : "CN=server-rsa,O=ringbus tests");
        rb_tls_peer_free(peer);
        tls_pair_deinit(all[i]);
    }
}

TEST(host_names_are_checked)
{
    struct rb_tls_context *client = create_client(NULL);
    struct rb_tls *tls;
    char long_name[300];
    memset(long_name, 'a', sizeof(long_name) - 1);
    long_name[sizeof(long_name) - 1] = '\0';
    assert_int_equal(rb_tls_create(client, &tls), RB_OK);
    assert_int_equal(rb_tls_set_host(tls, ""), RB_ERR_INVALID);
    assert_int_equal(rb_tls_set_host(tls, long_name), RB_ERR_INVALID);
    assert_int_equal(rb_tls_set_host(tls, "localhost"), RB_OK);
    rb_tls_destroy(tls);
    rb_tls_destroy(NULL);
    rb_tls_context_release(client);
}
