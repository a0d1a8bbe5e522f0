/* test_tls_data.c - data after the handshake, and every way in which a connection ends. */
#include "tls/tls.h"

#include <stdlib.h>

#include <openssl/err.h>
#include <openssl/ssl.h>

#include "test.h"
#include "tls_pair.h"
#include "tls_rig.h"

TEST_GROUP(.setup = make_certs, .teardown = remove_certs);

/* ------------------------------------------------------------------ data */

TEST(data_of_any_size_arrives)
{
    static const size_t sizes[] = { 1, 2, 100, 16383, 16384, 16385, 32768, 65536, 65537, 1000003 };
    struct rb_tls_context *server = create_server("server-ecdsa", false, NULL);
    struct rb_tls_context *client = create_client(NULL);
    struct tls_pair pair;
    tls_pair_init(&pair, client, server, "localhost");
    tls_pair_shake(&pair, ANY_STEP);
    assert_shaken(&pair);
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        exchange(&pair, sizes[i]);
    }
    assert_int_equal(rb_tls_write(pair.server, RB_S(""), wire_sink, &pair.to_client), RB_TLS_DONE);
    assert_int_equal(pair.to_client.begin, pair.to_client.end);
    tls_pair_deinit(&pair);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
}

/* Every suite, both ways, against OpenSSL; the ciphertext comes in pieces and the room to read into
 * is small. */
TEST(every_suite_carries_data)
{
    static const struct {
        int version;
        const char *suite;
    } cases[] = {
        { TLS1_2_VERSION, "ECDHE-RSA-AES128-GCM-SHA256" },
        { TLS1_2_VERSION, "ECDHE-RSA-AES256-GCM-SHA384" },
        { TLS1_2_VERSION, "ECDHE-RSA-CHACHA20-POLY1305" },
        { TLS1_2_VERSION, "ECDHE-RSA-AES128-SHA" },
        { TLS1_2_VERSION, "ECDHE-RSA-AES128-SHA256" },
        { TLS1_3_VERSION, "TLS_AES_128_GCM_SHA256" },
        { TLS1_3_VERSION, "TLS_AES_256_GCM_SHA384" },
        { TLS1_3_VERSION, "TLS_CHACHA20_POLY1305_SHA256" },
    };
    static const char *const names[] = { "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                                         "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
                                         "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
                                         "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
                                         "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256" };
    static const size_t rooms[] = { 1, 7, 1000, 16384, 100000 };
    static uint8_t data[50000], got[50000], back[50000];
    struct rb_tls_options options = with_cert("server-rsa");
    options.ciphers = names;
    options.cipher_count = 5;
    struct rb_tls_context *server = create_context(&options);
    for (size_t i = 0; i < sizeof(data); i++) {
        data[i] = (uint8_t)(i * 7 + i / 300);
    }
    for (size_t c = 0; c < sizeof(cases) / sizeof(cases[0]); c++) {
        struct raw raw;
        raw_init(&raw, server, cases[c].version);
        assert_int_equal(cases[c].version == TLS1_2_VERSION
                             ? SSL_set_cipher_list(raw.ssl, cases[c].suite)
                             : SSL_set_ciphersuites(raw.ssl, cases[c].suite),
                         1);
        raw_shake(&raw);
        assert_int_equal(raw.result, RB_TLS_DONE);
        for (size_t r = 0; r < sizeof(rooms) / sizeof(rooms[0]); r++) {
            assert_int_equal(SSL_write(raw.ssl, data, sizeof(data)), sizeof(data));
            struct rb_slice sent = raw_output(&raw);
            size_t at = 0, piece = 1 + r * 997;
            for (size_t from = 0; from < sent.len; from += piece) {
                struct rb_slice in =
                    rb_slice_of(sent.ptr + from, sent.len - from < piece ? sent.len - from : piece);
                enum rb_tls_result result = RB_TLS_DONE;
                while (result == RB_TLS_DONE) {
                    size_t room = sizeof(got) - at < rooms[r] ? sizeof(got) - at : rooms[r], len;
                    result = rb_tls_read(raw.server, &in, got + at, room == 0 ? 1 : room, &len,
                                         wire_sink, &raw.to_client);
                    at += len;
                }
                assert_int_equal(result, RB_TLS_MORE);
                assert_int_equal(in.len, 0);
            }
            free((void *)sent.ptr);
            assert_int_equal(at, sizeof(data));
            assert_memory_equal(got, data, sizeof(data));
            assert_int_equal(
                rb_tls_write(raw.server, rb_slice_of(got, sizeof(got)), wire_sink, &raw.to_client),
                RB_TLS_DONE);
            raw_input(&raw);
            size_t back_len = 0;
            while (back_len < sizeof(back)) {
                int len = SSL_read(raw.ssl, back + back_len, (int)(sizeof(back) - back_len));
                assert_true(len > 0);
                back_len += (size_t)len;
            }
            assert_memory_equal(back, data, sizeof(data));
        }
        raw_deinit(&raw);
    }
    rb_tls_context_release(server);
}

/* Takes what the client wrote. */
static enum rb_tls_result raw_read(struct raw *raw, uint8_t *out, size_t cap, size_t *ret_len)
{
    struct rb_slice sent = raw_output(raw), in = sent;
    enum rb_tls_result result =
        rb_tls_read(raw->server, &in, out, cap, ret_len, wire_sink, &raw->to_client);
    assert_int_equal(ERR_peek_error(), 0);
    free((void *)sent.ptr);
    raw_input(raw);
    return result;
}

TEST(keys_can_be_changed_on_the_way)
{
    static const int kinds[] = { SSL_KEY_UPDATE_NOT_REQUESTED, SSL_KEY_UPDATE_REQUESTED };
    struct rb_tls_context *server = create_server("server-rsa", false, NULL);
    struct raw raw;
    raw_init(&raw, server, TLS1_3_VERSION);
    raw_shake(&raw);
    for (int i = 0; i < 6; i++) {
        uint8_t out[16];
        char back[16];
        size_t len;
        assert_int_equal(SSL_key_update(raw.ssl, kinds[i % 2]), 1);
        assert_int_equal(SSL_write(raw.ssl, "hello", 5), 5);
        assert_int_equal(raw_read(&raw, out, sizeof(out), &len), RB_TLS_DONE);
        assert_int_equal(len, 5);
        assert_memory_equal(out, "hello", 5);
        assert_int_equal(rb_tls_write(raw.server, RB_S("world"), wire_sink, &raw.to_client),
                         RB_TLS_DONE);
        raw_input(&raw);
        assert_int_equal(SSL_read(raw.ssl, back, sizeof(back)), 5);
        assert_memory_equal(back, "world", 5);
    }
    raw_deinit(&raw);
    rb_tls_context_release(server);
}

/* Records that bring nothing are not answered for ever. */
TEST(floods_of_key_updates_end_the_connection)
{
    struct rb_tls_context *server = create_server("server-rsa", false, NULL);
    struct raw raw;
    uint8_t out[16];
    size_t len;
    enum rb_tls_result result = RB_TLS_MORE;
    int count = 0;
    raw_init(&raw, server, TLS1_3_VERSION);
    raw_shake(&raw);
    while (result == RB_TLS_MORE && count < 100) {
        assert_int_equal(SSL_key_update(raw.ssl, SSL_KEY_UPDATE_REQUESTED), 1);
        assert_int_equal(SSL_do_handshake(raw.ssl), 1);
        result = raw_read(&raw, out, sizeof(out), &len);
        (void)SSL_read(raw.ssl, out, sizeof(out)); /* takes the answer, or the alert */
        ERR_clear_error();
        count++;
    }
    assert_int_equal(result, RB_TLS_FAILED);
    assert_int_equal(count, 17);
    assert_string_equal(rb_tls_error(raw.server), "tls: too many ignored records");
    raw_deinit(&raw);
    rb_tls_context_release(server);
}

/* Data that the client has sent before its alert is read first; then the alert is told. */
TEST(alerts_come_after_the_data_before_them)
{
    struct rb_tls_context *server = create_server("server-rsa", false, NULL);
    for (size_t v = 0; v < 2; v++) {
        struct raw raw;
        uint8_t out[16];
        size_t len;
        raw_init(&raw, server, both_versions[v]);
        raw_shake(&raw);
        assert_int_equal(SSL_write(raw.ssl, "last", 4), 4);
        uint8_t bad[64]; /* a record that the client's own reader refuses, with an alert */
        memset(bad, 0x5a, sizeof(bad));
        memcpy(bad, "\x17\x03\x03\x00\x3b", 5);
        assert_int_equal(BIO_write(raw.in, bad, sizeof(bad)), sizeof(bad));
        assert_int_equal(SSL_read(raw.ssl, out, sizeof(out)), -1);
        ERR_clear_error();
        assert_int_equal(raw_read(&raw, out, sizeof(out), &len), RB_TLS_DONE);
        assert_int_equal(len, 4);
        assert_memory_equal(out, "last", 4);
        assert_int_equal(rb_tls_write(raw.server, RB_S("x"), wire_sink, &raw.to_client),
                         RB_TLS_FAILED);
        assert_int_equal(raw_read(&raw, out, sizeof(out), &len), RB_TLS_FAILED);
        assert_string_equal(rb_tls_error(raw.server), "remote error: tls: bad record MAC");
        raw_deinit(&raw);
    }
    rb_tls_context_release(server);
}

/* A client that asks for short records gets them. */
TEST(short_records_are_kept_short)
{
    static uint8_t data[5000], back[5000];
    struct rb_tls_context *server = create_server("server-rsa", false, NULL);
    for (size_t v = 0; v < 2; v++) {
        struct raw raw;
        raw_init(&raw, server, both_versions[v]);
        assert_int_equal(
            SSL_set_tlsext_max_fragment_length(raw.ssl, TLSEXT_max_fragment_length_512), 1);
        raw_shake(&raw);
        assert_int_equal(raw.result, RB_TLS_DONE);
        size_t before = raw.to_client.total, len = 0;
        assert_int_equal(
            rb_tls_write(raw.server, rb_slice_of(data, sizeof(data)), wire_sink, &raw.to_client),
            RB_TLS_DONE);
        assert_true(raw.to_client.total - before >= sizeof(data) + sizeof(data) / 512 * 21);
        raw_input(&raw);
        while (len < sizeof(back)) {
            int got = SSL_read(raw.ssl, back + len, (int)(sizeof(back) - len));
            assert_true(got > 0);
            len += (size_t)got;
        }
        assert_string_equal(rb_tls_version(raw.server), v == 0 ? "1.2" : "1.3");
        raw_deinit(&raw);
    }
    rb_tls_context_release(server);
}

TEST(renegotiation_is_refused)
{
    struct rb_tls_context *server = create_server("server-rsa", false, NULL);
    struct raw raw;
    uint8_t out[16];
    size_t len;
    raw_init(&raw, server, TLS1_2_VERSION);
    raw_shake(&raw);
    assert_int_equal(SSL_renegotiate(raw.ssl), 1);
    assert_int_equal(SSL_do_handshake(raw.ssl), -1);
    size_t before = raw.to_client.total;
    enum rb_tls_result result = raw_read(&raw, out, sizeof(out), &len);
    assert_true(result == RB_TLS_MORE || result == RB_TLS_FAILED);
    assert_true(raw.to_client.total > before && raw.to_client.total - before < 64); /* an alert */
    ERR_clear_error();
    assert_int_equal(SSL_do_handshake(raw.ssl), -1);
    assert_int_equal(ERR_GET_REASON(ERR_peek_error()), SSL_R_NO_RENEGOTIATION);
    raw_deinit(&raw);
    rb_tls_context_release(server);
}

/* ------------------------------------------------------------------ ends */

TEST(close_notify_ends_reading_but_not_writing)
{
    struct rb_tls_context *server = create_server("server-rsa", false, NULL);
    struct rb_tls_context *client = create_client(NULL);
    struct tls_pair pair;
    uint8_t out[16];
    size_t len;
    tls_pair_init(&pair, client, server, "localhost");
    rb_tls_shutdown(pair.server, wire_sink, &pair.to_client); /* too early: nothing happens */
    assert_int_equal(pair.to_client.total, 0);
    tls_pair_shake(&pair, ANY_STEP);
    assert_int_equal(rb_tls_write(pair.client, RB_S("last"), wire_sink, &pair.to_server),
                     RB_TLS_DONE);
    rb_tls_shutdown(pair.client, wire_sink, &pair.to_server);
    size_t sent = pair.to_server.total;
    rb_tls_shutdown(pair.client, wire_sink, &pair.to_server); /* once is enough */
    assert_int_equal(pair.to_server.total, sent);
    assert_int_equal(
        tls_read_all(pair.server, &pair.to_server, &pair.to_client, out, sizeof(out), &len),
        RB_TLS_CLOSED);
    assert_int_equal(len, 4);
    assert_int_equal(
        tls_read_all(pair.server, &pair.to_server, &pair.to_client, out, sizeof(out), &len),
        RB_TLS_CLOSED);
    send_one_way(pair.server, pair.client, &pair.to_client, &pair.to_server, 100);
    rb_tls_shutdown(pair.server, wire_sink, &pair.to_client);
    assert_int_equal(
        tls_read_all(pair.client, &pair.to_client, &pair.to_server, out, sizeof(out), &len),
        RB_TLS_CLOSED);
    assert_int_equal(ERR_peek_error(), 0);
    tls_pair_deinit(&pair);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
}

/* A stream that ends in the middle of a record gives what is whole and asks for more, for ever. */
TEST(truncated_streams_ask_for_more)
{
    struct rb_tls_context *server = create_server("server-ecdsa", false, NULL);
    struct rb_tls_context *client = create_client(NULL);
    for (size_t missing = 1; missing < 28; missing++) {
        struct tls_pair pair;
        uint8_t out[16];
        size_t len;
        tls_pair_init(&pair, client, server, "localhost");
        tls_pair_shake(&pair, ANY_STEP);
        assert_int_equal(rb_tls_write(pair.client, RB_S("whole"), wire_sink, &pair.to_server),
                         RB_TLS_DONE);
        assert_int_equal(rb_tls_write(pair.client, RB_S("cut..."), wire_sink, &pair.to_server),
                         RB_TLS_DONE);
        pair.to_server.end -= missing;
        assert_int_equal(
            tls_read_all(pair.server, &pair.to_server, &pair.to_client, out, sizeof(out), &len),
            RB_TLS_MORE);
        assert_int_equal(len, 5);
        assert_int_equal(
            tls_read_all(pair.server, &pair.to_server, &pair.to_client, out, sizeof(out), &len),
            RB_TLS_MORE);
        tls_pair_deinit(&pair);
    }
    rb_tls_context_release(client);
    rb_tls_context_release(server);
}

static void judge_first_bytes(const char *bytes, size_t len, enum rb_tls_result expected,
                              const char *error, size_t answer_len)
{
    struct rb_tls_context *server = create_server("server-rsa", false, NULL);
    for (size_t step = 1; step <= len; step += len - 1 > 0 ? len - 1 : 1) {
        struct rb_tls *tls;
        struct wire out = { 0 };
        enum rb_tls_result result = RB_TLS_MORE;
        assert_int_equal(rb_tls_create(server, &tls), RB_OK);
        for (size_t at = 0; at < len && result == RB_TLS_MORE; at += step) {
            struct rb_slice in = rb_slice_of(bytes + at, len - at < step ? len - at : step);
            result = rb_tls_handshake(tls, &in, wire_sink, &out);
            assert_int_equal(ERR_peek_error(), 0);
        }
        assert_int_equal(result, expected);
        assert_string_equal(rb_tls_error(tls), error);
        assert_int_equal(out.total, answer_len);
        struct rb_slice none = { 0 };
        assert_int_equal(rb_tls_handshake(tls, &none, wire_sink, &out), expected);
        rb_tls_destroy(tls);
        wire_free(&out);
    }
    rb_tls_context_release(server);
}

#define FIRST(bytes, result, error, answer_len)                                                    \
    judge_first_bytes(bytes, sizeof(bytes) - 1, result, error, answer_len)

TEST(what_is_not_tls_is_refused_in_gos_words)
{
    static const char not_tls[] = "tls: first record does not look like a TLS handshake";
    FIRST("GET / HTTP/1.1\r\n\r\n", RB_TLS_FAILED, not_tls, 0);
    FIRST("CONNECT {}\r\n", RB_TLS_FAILED, not_tls, 0);
    FIRST("PIN", RB_TLS_MORE, "", 0);
    FIRST("\x17\x03\x03\x00\x02\x02\x28", RB_TLS_FAILED, not_tls, 0);
    FIRST("\x14\x03\x03\x00\x01\x01", RB_TLS_FAILED, not_tls, 0);
    FIRST("\x80\x2e\x01\x03\x01", RB_TLS_FAILED, "tls: unsupported SSLv2 handshake received", 7);
    FIRST("\x15\x03\x01\x00\x02\x02\x28", RB_TLS_FAILED, "remote error: tls: handshake failure", 0);
    FIRST("\x15\x03\x01\x00\x02\x02\x2a", RB_TLS_FAILED, "remote error: tls: bad certificate", 0);
    FIRST("\x15\x03\x01\x00\x02\x01\x00", RB_TLS_CLOSED, "EOF", 0);
    FIRST("\x16\x03\x01\x00\x05\x01\x00\x00\x01\x00", RB_TLS_FAILED,
          "local error: tls: error decoding message", 7);
}

/* A ClientHello with damage in up to three places: any verdict, but no crash and no error left
 * behind. */
TEST(damaged_hellos_are_survived)
{
    struct rb_tls_context *server = create_server("server-ecdsa", true, NULL);
    struct raw raw;
    uint64_t random = 42;
    size_t failed_count = 0;
    raw_init(&raw, server, TLS1_3_VERSION);
    (void)SSL_do_handshake(raw.ssl);
    struct rb_slice hello = raw_output(&raw);
    for (int i = 0; i < 1000; i++) {
        struct rb_tls *tls;
        struct wire out = { 0 };
        uint8_t copy[4096];
        assert_true(hello.len < sizeof(copy));
        memcpy(copy, hello.ptr, hello.len);
        for (int j = 0; j <= i % 3; j++) {
            random = random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
            copy[(random >> 33) % hello.len] = (uint8_t)(random >> 25);
        }
        assert_int_equal(rb_tls_create(server, &tls), RB_OK);
        struct rb_slice in = rb_slice_of(copy, hello.len);
        enum rb_tls_result result = rb_tls_handshake(tls, &in, wire_sink, &out);
        assert_int_equal(ERR_peek_error(), 0);
        assert_int_not_equal(result, RB_TLS_DONE);
        if (result == RB_TLS_FAILED) {
            failed_count++;
            assert_true(strlen(rb_tls_error(tls)) > 5);
        }
        rb_tls_destroy(tls);
        wire_free(&out);
    }
    assert_true(failed_count > 100);
    free((void *)hello.ptr);
    raw_deinit(&raw);
    rb_tls_context_release(server);
}

/* A flipped bit anywhere in a record is found, whatever it does to the header. */
TEST(damaged_records_are_refused)
{
    struct rb_tls_context *server = create_server("server-ecdsa", false, NULL);
    for (size_t v = 0; v < 2; v++) {
        for (size_t at = 0; at < 32; at++) {
            struct raw raw;
            uint8_t out[64];
            size_t len;
            raw_init(&raw, server, both_versions[v]);
            raw_shake(&raw);
            assert_int_equal(raw.result, RB_TLS_DONE);
            assert_int_equal(SSL_write(raw.ssl, "0123456789abcdefghij", 20), 20);
            struct rb_slice sent = raw_output(&raw), in = sent;
            assert_true(sent.len > 32);
            ((uint8_t *)sent.ptr)[at] ^= 0x40;
            enum rb_tls_result result =
                rb_tls_read(raw.server, &in, out, sizeof(out), &len, wire_sink, &raw.to_client);
            assert_int_equal(len, 0);
            assert_int_equal(ERR_peek_error(), 0);
            if (at == 3 || at == 4) {
                assert_true(result == RB_TLS_MORE ||
                            result == RB_TLS_FAILED); /* a longer one, not all there */
            } else {
                assert_int_equal(result, RB_TLS_FAILED);
                assert_int_equal(strncmp(rb_tls_error(raw.server), "local error: tls: ", 18), 0);
                assert_int_equal(rb_tls_write(raw.server, RB_S("x"), wire_sink, &raw.to_client),
                                 RB_TLS_FAILED);
                assert_int_equal(
                    rb_tls_read(raw.server, &in, out, sizeof(out), &len, wire_sink, &raw.to_client),
                    RB_TLS_FAILED);
            }
            if (at > 4) {
                assert_string_equal(rb_tls_error(raw.server), "local error: tls: bad record MAC");
            }
            free((void *)sent.ptr);
            raw_deinit(&raw);
        }
    }
    rb_tls_context_release(server);
}

TEST(sinks_may_refuse)
{
    struct rb_tls_context *server = create_server("server-ecdsa", false, NULL);
    struct rb_tls_context *client = create_client(NULL);
    struct tls_pair pair;
    tls_pair_init(&pair, client, server, "localhost");
    pair.to_client.refuse_after = 100;
    tls_pair_shake(&pair, ANY_STEP);
    assert_int_equal(pair.server_result, RB_TLS_FAILED);
    assert_string_equal(rb_tls_error(pair.server), "out of memory");
    tls_pair_deinit(&pair);
    tls_pair_init(&pair, client, server, "localhost");
    tls_pair_shake(&pair, ANY_STEP);
    assert_shaken(&pair);
    pair.to_client.refuse_after = pair.to_client.total + 20000;
    static uint8_t data[65536];
    assert_int_equal(
        rb_tls_write(pair.server, rb_slice_of(data, sizeof(data)), wire_sink, &pair.to_client),
        RB_TLS_FAILED);
    assert_string_equal(rb_tls_error(pair.server), "out of memory");
    assert_int_equal(ERR_peek_error(), 0);
    tls_pair_deinit(&pair);
    rb_tls_context_release(client);
    rb_tls_context_release(server);
}
