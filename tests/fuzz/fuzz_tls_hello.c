/* fuzz_tls_hello.c - any bytes as a client's part of a handshake: the size of the pieces, records.
 *
 * The server chooses between two certificates and demands one, which TLS 1.2 sends in the clear. No
 * recorded handshake succeeds, and a failed one says why.
 */
#include <stdio.h>

#include <openssl/pem.h>

#include "cert_rig.h"
#include "ringbus/check.h"
#include "tls/tls.h"

#define PEM_BYTES_MAX 2048

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char *make_pem(const char *extension, const char *value, char out[PEM_BYTES_MAX])
{
    const struct cert_rig made =
        cert_rig_issue("a.test", EVP_EC_gen("P-256"), NULL, extension, value);
    FILE *file = fmemopen(out, PEM_BYTES_MAX, "w");
    rb_assert(file != NULL && fputs(RB_TLS_TEXT_MARK, file) >= 0 &&
              PEM_write_X509(file, made.cert) &&
              PEM_write_PrivateKey(file, made.key, NULL, NULL, 0, NULL, NULL) && fclose(file) == 0);
    X509_free(made.cert);
    EVP_PKEY_free(made.key);
    return out;
}

static bool discard(void *ctx, const uint8_t *bytes, size_t len)
{
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct rb_tls_context *context;
    if (context == NULL) {
        char first[PEM_BYTES_MAX], second[PEM_BYTES_MAX], error[256];
        const struct rb_tls_options options = {
            .cert_file = make_pem("basicConstraints", "CA:true", first),
            .key_file = first,
            .ca_file = first,
            .certs = { { make_pem("subjectAltName", "DNS:b.test,DNS:*.c.test", second), second } },
            .cert_count = 1,
            .verify = true,
        };
        rb_assert(rb_tls_context_create(&options, &context, error, sizeof(error)) == RB_OK);
    }
    struct rb_tls *tls = NULL;
    enum rb_tls_result result = RB_TLS_MORE;
    rb_assert(rb_tls_create(context, &tls) == RB_OK);
    for (size_t at = 1; at < size && result == RB_TLS_MORE;) {
        const size_t piece = (size_t)data[0] * data[0] + 1;
        struct rb_slice in = rb_slice_of(data + at, size - at < piece ? size - at : piece);
        at += in.len;
        result = rb_tls_handshake(tls, &in, discard, NULL);
        rb_assert(result != RB_TLS_MORE || in.len == 0);
    }
    rb_assert(result == RB_TLS_MORE || (result != RB_TLS_DONE && rb_tls_error(tls)[0] != '\0'));
    rb_tls_destroy(tls);
    return 0;
}
