/* status.c - staples on the wire, and the two points at which a handshake asks about revocation.
 *
 * OpenSSL 3.0 can neither ask a client for a staple nor send one as a client, and lets no program
 * handle status_request itself. Between routes and gateways an extension of the private range
 * stands in for it, in the same two messages of TLS 1.3. Other servers pass over it.
 */
#include "tls/status.h"

#include <stdlib.h>

#include <openssl/x509v3.h>

#include "ringbus/check.h"
#include "tls/inside.h"

#define EXTENSION_CLIENT_STAPLE 0xff62
#define EXTENSION_PLACES                                                                           \
    (SSL_EXT_TLS1_3_ONLY | SSL_EXT_TLS1_3_CERTIFICATE_REQUEST | SSL_EXT_TLS1_3_CERTIFICATE)

struct rb_tls_inquiry {
    struct rb_tls_check check;
    uint8_t *client_staple;
};

/* ---------------------------------------------------------------- the wire */

static uint8_t *copy_staple(const SSL *ssl, size_t *ret_len)
{
    const struct rb_tls_context *context = rb_tls_of(ssl)->context;
    for (uint32_t i = 0; i < context->pair_count; i++) {
        if (context->pairs[i].leaf == SSL_get_certificate(ssl)) {
            return context->status->copy_staple(context->status, i, ret_len);
        }
    }
    return NULL;
}

static int add_server_staple(SSL *ssl, void *unused)
{
    size_t len = 0;
    uint8_t *staple = copy_staple(ssl, &len);
    (void)SSL_set_tlsext_status_ocsp_resp(ssl, staple, (long)len); /* takes it */
    return staple == NULL ? SSL_TLSEXT_ERR_NOACK : SSL_TLSEXT_ERR_OK;
}

/* The server asks with an empty extension, and the client answers beside its leaf. */
static int add_extension(SSL *ssl, unsigned type, unsigned place, const unsigned char **ret_bytes,
                         size_t *ret_len, X509 *cert, size_t position, int *alert, void *unused)
{
    if (SSL_is_server(ssl) == 1) {
        return place == SSL_EXT_TLS1_3_CERTIFICATE_REQUEST;
    }
    *ret_bytes = position == 0 ? copy_staple(ssl, ret_len) : NULL;
    return *ret_bytes != NULL;
}

static void free_extension(SSL *ssl, unsigned type, unsigned place, const unsigned char *bytes,
                           void *unused)
{
    OPENSSL_free((void *)(uintptr_t)bytes);
}

static int take_extension(SSL *ssl, unsigned type, unsigned place, const unsigned char *bytes,
                          size_t len, X509 *cert, size_t position, int *alert, void *unused)
{
    struct rb_tls_inquiry *inquiry = rb_tls_of(ssl)->inquiry;
    if (SSL_is_server(ssl) == 1 && position == 0 && len > 0 && inquiry->client_staple == NULL) {
        inquiry->client_staple = OPENSSL_memdup(bytes, len);
        inquiry->check.staple =
            rb_slice_of(inquiry->client_staple, inquiry->client_staple == NULL ? 0 : len);
    }
    return 1;
}

/* ---------------------------------------------------------------- contexts */

bool rb_tls_context_set_status(struct rb_tls_context *context, struct rb_tls_status *status)
{
    rb_assert(context->status == NULL);
    context->status = status;
    if (!context->client) {
        (void)SSL_CTX_set_tlsext_status_cb(context->ssl, add_server_staple);
    } else if (status->mutual) {
        (void)SSL_CTX_set_tlsext_status_type(context->ssl, TLSEXT_STATUSTYPE_ocsp);
    }
    return !status->mutual ||
           SSL_CTX_add_custom_ext(context->ssl, EXTENSION_CLIENT_STAPLE, EXTENSION_PLACES,
                                  add_extension, free_extension, NULL, take_extension, NULL) == 1;
}

bool rb_tls_context_dials(const struct rb_tls_context *context)
{
    return context->client;
}

X509 *rb_tls_context_cert(const struct rb_tls_context *context, uint32_t index)
{
    return index < context->pair_count ? context->pairs[index].leaf : NULL;
}

static X509 *find_issuer(X509_STORE *store, X509 *cert)
{
    X509 *issuer = NULL;
    X509_STORE_CTX *search = X509_STORE_CTX_new();
    if (search != NULL && X509_STORE_CTX_init(search, store, cert, NULL) == 1) {
        STACK_OF(X509) *const named = X509_STORE_CTX_get1_certs(search, X509_get_issuer_name(cert));
        for (int i = 0; issuer == NULL && i < sk_X509_num(named); i++) {
            if (X509_verify(cert, X509_get0_pubkey(sk_X509_value(named, i))) == 1) {
                issuer = X509_dup(sk_X509_value(named, i));
            }
        }
        sk_X509_pop_free(named, X509_free);
    }
    X509_STORE_CTX_free(search);
    return issuer;
}

X509 *rb_tls_context_issuer(const struct rb_tls_context *context, uint32_t index)
{
    const struct rb_tls_pair *pair = &context->pairs[index];
    X509 *issuer = sk_X509_num(pair->chain) > 0
                       ? X509_dup(sk_X509_value(pair->chain, 0))
                       : find_issuer(SSL_CTX_get_cert_store(context->ssl), pair->leaf);
    if (issuer ==
        NULL) { /* a context that verifies nobody has not read the machine's authorities */
        X509_STORE *machine = X509_STORE_new();
        if (machine != NULL && X509_STORE_set_default_paths(machine) == 1) {
            issuer = find_issuer(machine, pair->leaf);
        }
        X509_STORE_free(machine);
    }
    if (issuer != NULL && X509_verify(pair->leaf, X509_get0_pubkey(issuer)) != 1) {
        X509_free(issuer);
        return NULL;
    }
    return issuer;
}

/* ---------------------------------------------------------------- handshakes */

static enum rb_tls_result note_error(struct rb_tls *tls, enum rb_tls_result result)
{
    if (result == RB_TLS_FAILED) {
        rb_tls_fail(tls, "%s", tls->inquiry->check.error);
    }
    return result;
}

enum rb_tls_result rb_tls_status_prepare(struct rb_tls *tls)
{
    struct rb_tls_status *status = tls->context->status;
    if (status == NULL || SSL_in_before(tls->ssl) == 0) {
        return RB_TLS_DONE;
    }
    if (tls->inquiry == NULL) {
        tls->inquiry = calloc(1, sizeof(*tls->inquiry));
    }
    if (tls->inquiry == NULL) {
        rb_tls_fail(tls, "out of memory");
        return RB_TLS_FAILED;
    }
    return note_error(tls, status->prepare(status, &tls->inquiry->check));
}

enum rb_tls_result rb_tls_status_judge(struct rb_tls *tls)
{
    struct rb_tls_status *status = tls->context->status;
    if (status == NULL) {
        return RB_TLS_DONE;
    }
    struct rb_tls_check *check = &tls->inquiry->check;
    check->chain = tls->verified ? SSL_get0_verified_chain(tls->ssl) : NULL;
    if (tls->context->client) {
        unsigned char *staple = NULL;
        long len = SSL_get_tlsext_status_ocsp_resp(tls->ssl, &staple);
        check->staple = rb_slice_of(staple, len < 0 ? 0 : (size_t)len);
    }
    return note_error(tls, status->judge(status, check));
}

void rb_tls_wait(struct rb_tls *tls, struct rb_job *job)
{
    tls->context->status->wait(tls->inquiry->check.query, job);
}

void rb_tls_status_end(struct rb_tls *tls)
{
    if (tls->inquiry == NULL) {
        return;
    }
    tls->context->status->release(tls->inquiry->check.query);
    OPENSSL_free(tls->inquiry->client_staple);
    free(tls->inquiry);
    tls->inquiry = NULL;
}
