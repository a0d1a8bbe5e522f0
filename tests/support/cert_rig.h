/* cert_rig.h - certificates made in memory, for fuzz targets. */
#pragma once

#include <stdint.h>

#include <openssl/x509.h>

struct cert_rig {
    X509 *cert;
    EVP_PKEY *key;
};

/** An Ed25519 key that is the same in every run. */
EVP_PKEY *cert_rig_fixed_key(uint8_t number);
/** Takes `key`. `issuer` NULL: it signs itself. `extension` and `value` are as in OpenSSL's files. */
struct cert_rig cert_rig_issue(const char *name, EVP_PKEY *key, const struct cert_rig *issuer,
                               const char *extension, const char *value);
