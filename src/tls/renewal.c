/* renewal.c - a peer shows a renewed certificate on a connection that lasts (trust.h).
 *
 * TLS authenticates a server only in the handshake, and a link between servers cannot be replaced
 * without a loss. So two ringbus servers agree by a private extension of TLS 1.3 on one further
 * handshake message, which either side sends when a reload has changed its certificate:
 *
 *     | type | 2 bytes: length of the chain | DER of the leaf, then of its issuers | signature |
 *
 * 1. The new key signs the sender's role, a value that TLS exports for this connection, and the chain.
 *    So a message proves nothing on another connection, or in the other direction.
 * 2. The receiver only keeps the last message. It checks that when a reload refuses the certificate
 *    of the handshake, by the rules of a handshake with the new context.
 * 3. A shard cannot wait for an OCSP responder, so a context with OCSP takes no renewal.
 * Source: RFC 9261 binds its authenticators to a connection in the same way.
 */
#include <stdlib.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "tls/inside.h"
#include "tls/trust.h"

#define RENEWAL_EXTENSION 0xff52 /* of the range for private use */
#define RENEWAL_LABEL "EXPERIMENTAL ringbus certificate renewal"
#define RENEWAL_HEAD_BYTES 3
#define BINDING_BYTES 32
#define PREFIX_BYTES (sizeof(RENEWAL_LABEL) + 1 + BINDING_BYTES)

struct rb_tls_renewal {
    uint8_t binding[BINDING_BYTES];
    struct rb_tls_context *shown; /* has the certificate that the peer knows */
    X509_VERIFY_PARAM *param;     /* of the handshake, with the dialled host */
    char *server_name;            /* that the client has asked for; NULL: none */
};

/* ---------------------------------------------------------------- the handshake */

/* A server gets this call only if the client has offered the extension. */
static int add_renewal_extension(SSL *ssl, unsigned type, unsigned where,
                                 const unsigned char **ret_bytes, size_t *ret_len, X509 *cert,
                                 size_t cert_index, int *alert, void *arg)
{
    struct rb_tls *const tls = rb_tls_of(ssl);
    *ret_bytes = NULL;
    *ret_len = 0;
    tls->renews = tls->allows_renewal && !tls->context->client;
    return tls->allows_renewal;
}

static int parse_renewal_extension(SSL *ssl, unsigned type, unsigned where,
                                   const unsigned char *bytes, size_t len, X509 *cert,
                                   size_t cert_index, int *alert, void *arg)
{
    struct rb_tls *const tls = rb_tls_of(ssl);
    tls->renews = tls->allows_renewal && tls->context->client;
    return 1;
}

bool rb_tls_renewal_offer(struct rb_tls_context *context)
{
    return SSL_CTX_add_custom_ext(
               context->ssl, RENEWAL_EXTENSION,
               SSL_EXT_TLS1_3_ONLY | SSL_EXT_CLIENT_HELLO | SSL_EXT_TLS1_3_ENCRYPTED_EXTENSIONS,
               add_renewal_extension, NULL, NULL, parse_renewal_extension, NULL) == 1;
}

void rb_tls_allow_renewal(struct rb_tls *tls)
{
    tls->allows_renewal = true;
}

bool rb_tls_renewal_begin(struct rb_tls *tls)
{
    struct rb_tls_renewal *const renewal = calloc(1, sizeof(*renewal));
    if (renewal == NULL) {
        return false;
    }
    const char *const name = SSL_get_servername(tls->ssl, TLSEXT_NAMETYPE_host_name);
    tls->renewal = renewal;
    renewal->shown = rb_tls_context_hold(tls->context);
    renewal->param = X509_VERIFY_PARAM_new();
    renewal->server_name = name == NULL ? NULL : strdup(name);
    rb_tls_records_allow_renewal(tls->records);
    return renewal->param != NULL && (name == NULL || renewal->server_name != NULL) &&
           X509_VERIFY_PARAM_set1(renewal->param, SSL_get0_param(tls->ssl)) == 1 &&
           SSL_export_keying_material(tls->ssl, renewal->binding, BINDING_BYTES, RENEWAL_LABEL,
                                      strlen(RENEWAL_LABEL), NULL, 0, 0) == 1;
}

void rb_tls_renewal_end(struct rb_tls *tls)
{
    if (tls->renewal != NULL) {
        rb_tls_context_release(tls->renewal->shown);
        X509_VERIFY_PARAM_free(tls->renewal->param);
        free(tls->renewal->server_name);
        free(tls->renewal);
    }
}

/* ---------------------------------------------------------------- the proof */

/* Invariant 1. `out` has room for PREFIX_BYTES and the chain. Returns the length. */
static size_t write_signed(const struct rb_tls *tls, bool by_client, struct rb_slice chain,
                           uint8_t *out)
{
    memcpy(out, RENEWAL_LABEL, sizeof(RENEWAL_LABEL));
    out[sizeof(RENEWAL_LABEL)] = by_client;
    memcpy(out + sizeof(RENEWAL_LABEL) + 1, tls->renewal->binding, BINDING_BYTES);
    memcpy(out + PREFIX_BYTES, chain.ptr, chain.len);
    return PREFIX_BYTES + chain.len;
}

/* EdDSA hashes by itself. */
static const EVP_MD *digest_for(const EVP_PKEY *key)
{
    return EVP_PKEY_is_a(key, "ED25519") || EVP_PKEY_is_a(key, "ED448") ? NULL : EVP_sha256();
}

/* Returns the length; 0: the chain does not fit. */
static size_t write_chain(const struct rb_tls_pair *pair, uint8_t *out, size_t cap)
{
    size_t len = 0;
    for (int i = -1; pair != NULL && (i < 0 || i < sk_X509_num(pair->chain)); i++) {
        const X509 *const cert = i < 0 ? pair->leaf : sk_X509_value(pair->chain, i);
        const int bytes = i2d_X509(cert, NULL);
        unsigned char *at = out + len;
        if (bytes <= 0 || (size_t)bytes > cap - len || i2d_X509(cert, &at) != bytes) {
            return 0;
        }
        len += (size_t)bytes;
    }
    return len;
}

/* Returns the length; 0: there is nothing to show. */
static size_t write_renewal(const struct rb_tls *tls, const struct rb_tls_context *context,
                            uint8_t message[RB_TLS_MESSAGE_BYTES_MAX])
{
    const size_t cap = RB_TLS_MESSAGE_BYTES_MAX - RENEWAL_HEAD_BYTES;
    const char *const name = tls->renewal->server_name;
    const struct rb_tls_pair *const pair = rb_tls_pair_named(context, name);
    uint8_t *const chain = message + RENEWAL_HEAD_BYTES;
    uint8_t text[PREFIX_BYTES + RB_TLS_MESSAGE_BYTES_MAX];
    const size_t len = write_chain(pair, chain, cap);
    const size_t known_len = write_chain(rb_tls_pair_named(tls->renewal->shown, name), text, cap);
    if (len == 0 || (len == known_len && memcmp(chain, text, len) == 0)) {
        return 0;
    }
    message[0] = RB_TLS_MESSAGE_RENEWAL;
    message[1] = (uint8_t)(len >> 8);
    message[2] = (uint8_t)len;
    const size_t text_len = write_signed(tls, context->client, rb_slice_of(chain, len), text);
    size_t signature_len = cap - len;
    EVP_MD_CTX *const signer = EVP_MD_CTX_new();
    const bool is_signed =
        signer != NULL && signature_len >= (size_t)EVP_PKEY_get_size(pair->key) &&
        EVP_DigestSignInit(signer, NULL, digest_for(pair->key), NULL, pair->key) == 1 &&
        EVP_DigestSign(signer, chain + len, &signature_len, text, text_len) == 1;
    EVP_MD_CTX_free(signer);
    return is_signed ? RENEWAL_HEAD_BYTES + len + signature_len : 0;
}

void rb_tls_show_renewal(struct rb_tls *tls, struct rb_tls_context *context, rb_tls_sink sink,
                         void *ctx)
{
    struct rb_tls_renewal *const renewal = tls->renewal;
    if (renewal == NULL || context == NULL || context == renewal->shown ||
        context->client != tls->context->client || tls->state != RB_TLS_STATE_READY ||
        tls->said_goodbye) {
        return;
    }
    uint8_t message[RB_TLS_MESSAGE_BYTES_MAX];
    const size_t len = write_renewal(tls, context, message);
    ERR_clear_error();
    if (len > 0) {
        const struct rb_tls_flow flow = { NULL, sink, ctx, NULL, 0 };
        rb_tls_records_send_renewal(tls->records, rb_slice_of(message, len), &flow);
        rb_tls_context_release(renewal->shown);
        renewal->shown = rb_tls_context_hold(context);
    }
}

/* ---------------------------------------------------------------- the check */

/* NULL: the bytes are no list of certificates. */
static STACK_OF(X509) * read_chain(struct rb_slice chain)
{
    STACK_OF(X509) *const certs = sk_X509_new_null();
    const unsigned char *at = chain.ptr, *const end = chain.ptr + chain.len;
    bool whole = certs != NULL && chain.len > 0;
    while (whole && at < end) {
        X509 *const cert = d2i_X509(NULL, &at, end - at);
        whole = cert != NULL && sk_X509_push(certs, cert) > 0;
        if (!whole) {
            X509_free(cert);
        }
    }
    if (!whole) {
        sk_X509_pop_free(certs, X509_free);
    }
    return whole ? certs : NULL;
}

static bool has_signed(const struct rb_tls *tls, const X509 *leaf, struct rb_slice chain,
                       struct rb_slice signature)
{
    uint8_t text[PREFIX_BYTES + RB_TLS_MESSAGE_BYTES_MAX];
    const size_t len = write_signed(tls, !tls->context->client, chain, text);
    EVP_PKEY *const key = X509_get0_pubkey(leaf);
    EVP_MD_CTX *const verifier = EVP_MD_CTX_new();
    const bool is_signed = key != NULL && verifier != NULL &&
                           EVP_DigestVerifyInit(verifier, NULL, digest_for(key), NULL, key) == 1 &&
                           EVP_DigestVerify(verifier, signature.ptr, signature.len, text, len) == 1;
    EVP_MD_CTX_free(verifier);
    return is_signed;
}

/* Invariant 2. */
static bool accept_renewal(struct rb_tls *tls, const struct rb_tls_context *context,
                           struct rb_slice chain, struct rb_slice signature)
{
    STACK_OF(X509) *const sent = read_chain(chain);
    X509 *const leaf = sent == NULL ? NULL : sk_X509_value(sent, 0);
    X509_STORE_CTX *const store = X509_STORE_CTX_new();
    char key[65];
    const bool accepted =
        leaf != NULL && store != NULL &&
        X509_STORE_CTX_init(store, SSL_CTX_get_cert_store(context->ssl), leaf, sent) == 1 &&
        X509_VERIFY_PARAM_set1(X509_STORE_CTX_get0_param(store), tls->renewal->param) == 1 &&
        rb_tls_find_chain(store, context->client) && has_signed(tls, leaf, chain, signature) &&
        rb_tls_spki_sha256(leaf, key) && rb_tls_context_pins(context, key) &&
        rb_tls_peer_replace(tls, X509_STORE_CTX_get0_chain(store), sent);
    X509_STORE_CTX_free(store);
    sk_X509_pop_free(sent, X509_free);
    ERR_clear_error();
    return accepted;
}

struct rb_tls_peer *rb_tls_take_renewal(struct rb_tls *tls, const struct rb_tls_context *context)
{
    if (tls->renewal == NULL || context == NULL || !context->verifies || context->status != NULL ||
        context->client != tls->context->client) {
        return NULL;
    }
    const struct rb_slice message = rb_tls_records_renewal(tls->records);
    if (message.len < RENEWAL_HEAD_BYTES) {
        return NULL;
    }
    const uint8_t *const chain = message.ptr + RENEWAL_HEAD_BYTES;
    const size_t rest = message.len - RENEWAL_HEAD_BYTES;
    const size_t len = (size_t)message.ptr[1] << 8 | message.ptr[2];
    if (len >= rest || !accept_renewal(tls, context, rb_slice_of(chain, len),
                                       rb_slice_of(chain + len, rest - len))) {
        return NULL;
    }
    tls->authorities_hash = context->authorities_hash;
    return rb_tls_peer_read(tls);
}
