/* chain.c - finds a chain from the peer's certificate to a trusted one, by the rules of Go's
 * crypto/x509.
 *
 * X509_verify_cert() cannot do that: it tries one issuer of each name, and takes a certificate that
 * is named like its issuer for self-signed. OpenSSL still parses, and checks signatures and names.
 *
 * 1. The search goes by names, depth first, and proves nothing. Only check_chain() accepts a chain.
 * 2. Signatures are checked from the trusted end, and before all else. So a stranger chooses neither
 *    the keys nor the constraints that cost time.
 * 3. Each candidate and each signature is a step, and the search gives up after STEPS_MAX.
 */
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "tls/inside.h"

#define DEPTH_MAX 100
#define STEPS_MAX 300
#define SECURITY_BITS_MIN 80 /* RSA from 1024 bits, and no SHA-1 */

/* A certificate of the chain, and the search for its issuer. */
struct chain_level {
    X509 *cert;
    STACK_OF(X509) * trusted; /* those with the issuer's name; NULL: none */
    int next;                 /* counts through `trusted`, then through what the peer sent */
};

struct chain_search {
    X509_STORE_CTX *store;
    const ASN1_TIME *now;
    bool peer_is_server;
    int step_count;
    struct chain_level levels[DEPTH_MAX + 1]; /* the leaf first */
};

/* ---------------------------------------------------------------- one chain */

static bool has_sound_key(const X509 *cert)
{
    const EVP_PKEY *const key = X509_get0_pubkey(cert);
    int unnamed_curve = 0;
    if (key == NULL || EVP_PKEY_get_security_bits(key) < SECURITY_BITS_MIN) {
        return false;
    }
    (void)EVP_PKEY_get_int_param(key, OSSL_PKEY_PARAM_EC_DECODED_FROM_EXPLICIT_PARAMS,
                                 &unnamed_curve);
    return unnamed_curve == 0;
}

/* What holds for each certificate, also the trusted one. Go does not read a leaf's keyUsage. */
static int check_cert(const struct chain_search *search, X509 *cert)
{
    const uint32_t flags = X509_get_extension_flags(cert);
    const uint32_t usage = search->peer_is_server ? XKU_SSL_SERVER : XKU_SSL_CLIENT;
    const int trust = search->peer_is_server ? X509_TRUST_SSL_SERVER : X509_TRUST_SSL_CLIENT;
    if ((flags & (EXFLAG_INVALID | EXFLAG_PROXY)) != 0) {
        return X509_V_ERR_INVALID_EXTENSION;
    }
    if ((flags & EXFLAG_CRITICAL) != 0) {
        return X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION;
    }
    /* The comparison with a malformed time is negative, too. */
    if (ASN1_TIME_compare(search->now, X509_get0_notBefore(cert)) < 0) {
        return X509_V_ERR_CERT_NOT_YET_VALID;
    }
    if (ASN1_TIME_compare(X509_get0_notAfter(cert), search->now) < 0) {
        return X509_V_ERR_CERT_HAS_EXPIRED;
    }
    if (!has_sound_key(cert)) {
        return cert == search->levels[0].cert ? X509_V_ERR_EE_KEY_TOO_SMALL
                                              : X509_V_ERR_CA_KEY_TOO_SMALL;
    }
    if (X509_check_trust(cert, trust, 0) == X509_TRUST_REJECTED) { /* by the machine's list */
        return X509_V_ERR_CERT_REJECTED;
    }
    return (X509_get_extended_key_usage(cert) & (usage | XKU_ANYEKU)) != 0
               ? X509_V_OK
               : X509_V_ERR_INVALID_PURPOSE;
}

static int check_host(const struct chain_search *search)
{
    if (!search->peer_is_server) {
        return X509_V_OK;
    }
    X509 *const leaf = search->levels[0].cert;
    X509_VERIFY_PARAM *const param = X509_STORE_CTX_get0_param(search->store);
    const char *const host = X509_VERIFY_PARAM_get0_host(param, 0);
    if (host != NULL) {
        const unsigned flags =
            X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS | X509_CHECK_FLAG_NEVER_CHECK_SUBJECT;
        return X509_check_host(leaf, host, 0, flags, NULL) == 1 ? X509_V_OK
                                                                : X509_V_ERR_HOSTNAME_MISMATCH;
    }
    char *const address = X509_VERIFY_PARAM_get1_ip_asc(param);
    const bool matches = address != NULL && X509_check_ip_asc(leaf, address, 0) == 1;
    OPENSSL_free(address);
    return matches ? X509_V_OK : X509_V_ERR_IP_ADDRESS_MISMATCH;
}

/* Whether the certificate at `depth` may vouch for those below it. */
static int check_issuer(const struct chain_search *search, int depth, bool trusted)
{
    enum { CA_BY_CONSTRAINTS = 1, CA_VERSION_1_ROOT = 3, EXTENSION_ABSENT = -1 };
    X509 *const cert = search->levels[depth].cert;
    const int kind = X509_check_ca(cert);
    const long between_max = X509_get_pathlen(cert);
    int bits = 0, found = 0;
    if (kind != CA_BY_CONSTRAINTS && !(trusted && kind == CA_VERSION_1_ROOT)) {
        return X509_V_ERR_INVALID_CA;
    }
    if (between_max >= 0 && depth - 1 > between_max) {
        return X509_V_ERR_PATH_LENGTH_EXCEEDED;
    }
    if (X509_get_signature_info(search->levels[depth - 1].cert, NULL, NULL, &bits, NULL) != 1 ||
        bits < SECURITY_BITS_MIN) {
        return X509_V_ERR_CA_MD_TOO_WEAK;
    }
    NAME_CONSTRAINTS *const names = X509_get_ext_d2i(cert, NID_name_constraints, &found, NULL);
    if (names == NULL) {
        return found == EXTENSION_ABSENT ? X509_V_OK : X509_V_ERR_INVALID_EXTENSION;
    }
    int code = X509_V_OK;
    for (int i = 0; i < depth && code == X509_V_OK; i++) {
        /* This reads the alternative names that check_cert() had OpenSSL parse. */
        code = NAME_CONSTRAINTS_check(search->levels[i].cert, names);
    }
    NAME_CONSTRAINTS_free(names);
    return code;
}

/* Checks the levels up to `top`, which is trusted. A chain with true signatures leaves its fault
 * in the store. */
static bool check_chain(struct chain_search *search, int top)
{
    const struct chain_level *const levels = search->levels;
    for (int i = top; i > 0; i--) {
        EVP_PKEY *const key = X509_get0_pubkey(levels[i].cert);
        search->step_count++;
        if (key == NULL || X509_verify(levels[i - 1].cert, key) != 1) {
            return false;
        }
    }
    for (int i = 0; i <= top; i++) {
        int code = check_cert(search, levels[i].cert);
        if (code == X509_V_OK) {
            code = i == 0 ? check_host(search) : check_issuer(search, i, i == top);
        }
        if (code != X509_V_OK) {
            X509_STORE_CTX_set_error(search->store, code);
            X509_STORE_CTX_set_current_cert(search->store, levels[i].cert);
            return false;
        }
    }
    return true;
}

/* Makes the levels up to `top` the store's verified chain, if they pass. */
static bool accept_chain(struct chain_search *search, int top)
{
    if (!check_chain(search, top)) {
        return false;
    }
    STACK_OF(X509) *const chain = sk_X509_new_null();
    bool whole = chain != NULL;
    for (int i = 0; whole && i <= top; i++) {
        whole = X509_add_cert(chain, search->levels[i].cert, X509_ADD_FLAG_UP_REF) == 1;
    }
    X509_STORE_CTX_set0_verified_chain(search->store, chain); /* takes it */
    X509_STORE_CTX_set_error(search->store, whole ? X509_V_OK : X509_V_ERR_OUT_OF_MEM);
    return whole;
}

/* ---------------------------------------------------------------- the search */

static void begin_level(struct chain_search *search, int depth)
{
    struct chain_level *const level = &search->levels[depth];
    level->trusted = X509_STORE_CTX_get1_certs(search->store, X509_get_issuer_name(level->cert));
    level->next = 0;
}

/* The next certificate with the issuer's name that is not in the chain yet; NULL: there is none. */
static X509 *next_issuer(struct chain_search *search, int depth, bool *ret_trusted)
{
    struct chain_level *const level = &search->levels[depth];
    const STACK_OF(X509) *const sent = X509_STORE_CTX_get0_untrusted(search->store);
    const int trusted_count = level->trusted == NULL ? 0 : sk_X509_num(level->trusted);
    while (level->next < trusted_count + sk_X509_num(sent)) {
        const int at = level->next++;
        X509 *const cert = at < trusted_count ? sk_X509_value(level->trusted, at)
                                              : sk_X509_value(sent, at - trusted_count);
        bool fits =
            X509_NAME_cmp(X509_get_subject_name(cert), X509_get_issuer_name(level->cert)) == 0;
        for (int i = 0; fits && i <= depth; i++) {
            fits = X509_cmp(cert, search->levels[i].cert) != 0;
        }
        if (fits) {
            *ret_trusted = at < trusted_count;
            return cert;
        }
    }
    return NULL;
}

static bool find_authority(struct chain_search *search)
{
    bool found = false;
    begin_level(search, 0);
    for (int depth = 0; depth >= 0;) {
        bool trusted = false;
        const bool goes_on = !found && depth < DEPTH_MAX && search->step_count < STEPS_MAX;
        X509 *const issuer = goes_on ? next_issuer(search, depth, &trusted) : NULL;
        if (issuer == NULL) {
            sk_X509_pop_free(search->levels[depth--].trusted, X509_free);
            continue;
        }
        search->step_count++;
        search->levels[depth + 1].cert = issuer;
        if (trusted) {
            found = accept_chain(search, depth + 1);
        } else {
            begin_level(search, ++depth);
        }
    }
    return found;
}

static bool is_trusted(X509_STORE_CTX *store, const X509 *cert)
{
    STACK_OF(X509) *const named = X509_STORE_CTX_get1_certs(store, X509_get_subject_name(cert));
    bool found = false;
    for (int i = 0; !found && i < sk_X509_num(named); i++) {
        found = X509_cmp(sk_X509_value(named, i), cert) == 0;
    }
    sk_X509_pop_free(named, X509_free);
    return found;
}

bool rb_tls_find_chain(X509_STORE_CTX *store, bool peer_is_server)
{
    X509 *const leaf = X509_STORE_CTX_get0_cert(store);
    ASN1_TIME *const now = X509_gmtime_adj(NULL, 0);
    if (now == NULL) {
        X509_STORE_CTX_set_error(store, X509_V_ERR_OUT_OF_MEM);
        return false;
    }
    struct chain_search search = {
        .store = store, .now = now, .peer_is_server = peer_is_server, .levels[0].cert = leaf
    };
    X509_STORE_CTX_set_error(store, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY);
    /* A trusted leaf stands alone only if it must: OCSP needs its issuer. */
    const bool found =
        find_authority(&search) || (is_trusted(store, leaf) && accept_chain(&search, 0));
    ASN1_TIME_free(now);
    ERR_clear_error(); /* of the tries */
    return found;
}
