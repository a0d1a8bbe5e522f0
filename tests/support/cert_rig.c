/* cert_rig.c - see cert_rig.h. */
#include "cert_rig.h"

#include <stdbool.h>

#include <openssl/x509v3.h>

#include "ringbus/check.h"

EVP_PKEY *cert_rig_fixed_key(uint8_t number)
{
    const uint8_t seed[32] = { number };
    return EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, seed, sizeof(seed));
}

struct cert_rig cert_rig_issue(const char *name, EVP_PKEY *key, const struct cert_rig *issuer,
                               const char *extension, const char *value)
{
    const struct cert_rig made = { X509_new(), key };
    const struct cert_rig *signer = issuer != NULL ? issuer : &made;
    X509_NAME *subject = X509_NAME_new();
    X509_EXTENSION *added = X509V3_EXT_nconf(NULL, NULL, extension, value);
    const bool ok =
        X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_ASC, (const uint8_t *)name, -1, -1, 0) &&
        X509_set_version(made.cert, X509_VERSION_3) && X509_set_subject_name(made.cert, subject) &&
        X509_set_issuer_name(made.cert, X509_get_subject_name(signer->cert)) &&
        ASN1_INTEGER_set(X509_get_serialNumber(made.cert), name[0]) &&
        ASN1_TIME_set_string_X509(X509_getm_notBefore(made.cert), "20000101000000Z") &&
        ASN1_TIME_set_string_X509(X509_getm_notAfter(made.cert), "22000101000000Z") &&
        X509_set_pubkey(made.cert, key) && X509_add_ext(made.cert, added, -1) &&
        X509_sign(made.cert, signer->key,
                  EVP_PKEY_is_a(signer->key, "ED25519") ? NULL : EVP_sha256()) > 0;
    rb_assert(ok);
    X509_EXTENSION_free(added);
    X509_NAME_free(subject);
    return made;
}
