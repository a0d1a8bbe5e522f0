/* tls_rig.c - makes contexts and moves records between the two ends of a connection. */
#include "tls_rig.h"

#include <stdio.h>
#include <stdlib.h>

#include <openssl/err.h>
#include <openssl/ssl.h>

#include "test.h"
#include "tls/tls.h"
#include "tls_pair.h"

static char *folder; /* of the certificates; made once for all tests */

const char *cert_file(const char *name)
{
    return cert_path(folder, name);
}

/* ------------------------------------------------------------------ contexts */

struct rb_tls_options with_cert(const char *name)
{
    char cert[64], key[64];
    snprintf(cert, sizeof(cert), "%s.pem", name);
    snprintf(key, sizeof(key), "%s-key.pem", name);
    return (struct rb_tls_options){ .cert_file = cert_file(cert), .key_file = cert_file(key) };
}

struct rb_tls_context *create_context(const struct rb_tls_options *options)
{
    struct rb_tls_context *context = NULL;
    char error[ERROR_CAP] = "";
    enum rb_err err = rb_tls_context_create(options, &context, error, sizeof(error));
    assert_string_equal(error, "");
    assert_int_equal(err, RB_OK);
    assert_int_equal(ERR_peek_error(), 0);
    return context;
}

struct rb_tls_context *create_server(const char *cert, bool verify, const char *min_version)
{
    struct rb_tls_options options = with_cert(cert);
    options.ca_file = cert_file("ca.pem");
    options.verify = verify;
    options.min_version = min_version;
    return create_context(&options);
}

struct rb_tls_context *create_client(const char *cert)
{
    struct rb_tls_options options = { 0 };
    if (cert != NULL) {
        options = with_cert(cert);
    }
    options.ca_file = cert_file("ca.pem");
    options.client = true;
    return create_context(&options);
}

/* ------------------------------------------------------------------ pairs */

void assert_shaken(struct tls_pair *pair)
{
    assert_string_equal(rb_tls_error(pair->server), "");
    assert_string_equal(rb_tls_error(pair->client), "");
    assert_int_equal(pair->server_result, RB_TLS_DONE);
    assert_int_equal(pair->client_result, RB_TLS_DONE);
    assert_int_equal(ERR_peek_error(), 0);
}

void send_one_way(struct rb_tls *from, struct rb_tls *to, struct wire *there, struct wire *back,
                  size_t len)
{
    uint8_t *sent = malloc(len + 1), *got = calloc(1, len + 1);
    size_t got_len = 0;
    assert_non_null(sent);
    assert_non_null(got);
    for (size_t i = 0; i < len; i++) {
        sent[i] = (uint8_t)(i * 31 + i / 251);
    }
    assert_int_equal(rb_tls_write(from, rb_slice_of(sent, len), wire_sink, there), RB_TLS_DONE);
    assert_int_equal(tls_read_all(to, there, back, got, len + 1, &got_len), RB_TLS_MORE);
    assert_int_equal(got_len, len);
    assert_memory_equal(sent, got, len);
    assert_int_equal(there->begin, there->end);
    free(sent);
    free(got);
}

void exchange(struct tls_pair *pair, size_t len)
{
    send_one_way(pair->client, pair->server, &pair->to_server, &pair->to_client, len);
    send_one_way(pair->server, pair->client, &pair->to_client, &pair->to_server, len);
}

void raw_init(struct raw *raw, struct rb_tls_context *server, int version)
{
    *raw = (struct raw){ .context = SSL_CTX_new(TLS_client_method()) };
    assert_non_null(raw->context);
    SSL_CTX_set_security_level(raw->context, 0);
    assert_int_equal(SSL_CTX_set_min_proto_version(raw->context, version), 1);
    assert_int_equal(SSL_CTX_set_max_proto_version(raw->context, version), 1);
    raw->ssl = SSL_new(raw->context);
    raw->in = BIO_new(BIO_s_mem());
    raw->out = BIO_new(BIO_s_mem());
    assert_true(raw->ssl != NULL && raw->in != NULL && raw->out != NULL);
    SSL_set_bio(raw->ssl, raw->in, raw->out);
    SSL_set_connect_state(raw->ssl);
    raw->result = RB_TLS_MORE;
    assert_int_equal(rb_tls_create(server, &raw->server), RB_OK);
}

void raw_deinit(struct raw *raw)
{
    SSL_free(raw->ssl);
    SSL_CTX_free(raw->context);
    rb_tls_destroy(raw->server);
    wire_free(&raw->to_client);
    ERR_clear_error();
}

struct rb_slice raw_output(struct raw *raw)
{
    size_t len = BIO_ctrl_pending(raw->out);
    uint8_t *bytes = malloc(len + 1);
    assert_non_null(bytes);
    if (len > 0) {
        assert_int_equal(BIO_read(raw->out, bytes, (int)len), len);
    }
    return rb_slice_of(bytes, len);
}

void raw_input(struct raw *raw)
{
    struct wire *wire = &raw->to_client;
    if (wire->end > wire->begin) {
        assert_true(BIO_write(raw->in, wire->bytes + wire->begin, (int)(wire->end - wire->begin)) >
                    0);
        wire->begin = wire->end;
    }
}

void raw_shake(struct raw *raw)
{
    for (int i = 0; i < 10 && raw->result == RB_TLS_MORE; i++) {
        (void)SSL_do_handshake(raw->ssl);
        ERR_clear_error();
        struct rb_slice sent = raw_output(raw), in = sent;
        if (in.len > 0) {
            raw->result = rb_tls_handshake(raw->server, &in, wire_sink, &raw->to_client);
            assert_int_equal(ERR_peek_error(), 0);
        }
        free((void *)sent.ptr);
        raw_input(raw);
    }
    (void)SSL_do_handshake(raw->ssl); /* the server's last flight */
    ERR_clear_error();
}

/* ------------------------------------------------------------------ the peer */

void assert_slice(struct rb_slice got, const char *expected)
{
    char text[ERROR_CAP];
    snprintf(text, sizeof(text), "%.*s", RB_S_ARG(got));
    assert_string_equal(text, expected);
}

/* ------------------------------------------------------------------ reload */

int make_certs(void **state)
{
    folder = certs_create();
    return folder == NULL;
}

int remove_certs(void **state)
{
    certs_remove(folder);
    return 0;
}
