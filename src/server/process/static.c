/* static.c - makes the statically linked program independent of the distribution that it runs on.
 *
 * 1. It loads no shared library, since one would bring a second C library into the process. So
 *    neither nsswitch.conf nor openssl.cnf applies: both can name modules. And it has no object storage.
 * 2. Its OpenSSL knows where the distribution that built it keeps authorities, and no other place.
 */
#include <nss.h>
#include <stdlib.h>
#include <unistd.h>

#include <openssl/crypto.h>

#include "storage/bucket/s3.h"

static const char *const bundles[] = {
    "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Alpine, Arch */
    "/etc/pki/tls/certs/ca-bundle.crt",                  /* RHEL, Amazon Linux */
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora */
    "/etc/ssl/ca-bundle.pem",                            /* SUSE */
    "/etc/ssl/cert.pem",
};

__attribute__((constructor)) static void prepare_libraries(void)
{
    rb_s3_forbid_loading();
    /* glibc has these two sources built in. */
    (void)__nss_configure_lookup("hosts", "files dns");
    (void)__nss_configure_lookup("services", "files");
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
    /* setenv() overwrites nothing here: the user's value counts, or else the first bundle. */
    for (size_t i = 0; i < sizeof(bundles) / sizeof(bundles[0]); i++) {
        if (access(bundles[i], R_OK) == 0) {
            (void)setenv("SSL_CERT_FILE", bundles[i], 0);
        }
    }
    (void)setenv("SSL_CERT_DIR", "/etc/ssl/certs:/etc/pki/tls/certs", 0);
}
