/* status.h - the seam between a handshake and whoever knows the revocation status of certificates
 * (src/server/ocsp). That side has the sockets, threads and clock which this folder lacks. */
#pragma once

#include <openssl/x509.h>

#include "tls/tls.h"

#define RB_TLS_STATUS_ERROR_MAX 512

struct rb_ocsp_query;

/** The part of one handshake. A function that has answered WAIT finds it unchanged when called again. */
struct rb_tls_check {
    STACK_OF(X509) * chain; /* the peer's, from its leaf to a trusted one; NULL: not verified */
    struct rb_slice staple; /* the peer's; empty: none */
    struct rb_ocsp_query *query;         /* what the handshake waits for; NULL: nothing */
    int position;                        /* in `chain` */
    bool was_revoked;                    /* says an outdated response about that certificate */
    char error[RB_TLS_STATUS_ERROR_MAX]; /* with RB_TLS_FAILED */
};

/** Embedded in its owner. All functions run on any thread, and none of them blocks. */
struct rb_tls_status {
    bool mutual; /* both sides staple, and ask for the other's staple */
    /** Before the first byte: DONE if the own staples are current, else WAIT or FAILED. */
    enum rb_tls_result (*prepare)(struct rb_tls_status *status, struct rb_tls_check *check);
    /** After the last byte: DONE if the peer may go on, else WAIT or FAILED. */
    enum rb_tls_result (*judge)(struct rb_tls_status *status, struct rb_tls_check *check);
    /** The staple of the certificate at `index`, for OPENSSL_free. NULL: it has none. */
    uint8_t *(*copy_staple)(struct rb_tls_status *status, uint32_t index, size_t *ret_len);
    /** See rb_tls_wait. */
    void (*wait)(struct rb_ocsp_query *query, struct rb_job *job);
    void (*release)(struct rb_ocsp_query *query);
    void (*destroy)(struct rb_tls_status *status);
};

/** Takes `status`, also if it returns false for want of memory. Call it before the context is shared. */
bool rb_tls_context_set_status(struct rb_tls_context *context, struct rb_tls_status *status);
bool rb_tls_context_dials(const struct rb_tls_context *context);
/** The own certificate at `index`, in the order of the options; NULL: there are fewer. */
X509 *rb_tls_context_cert(const struct rb_tls_context *context, uint32_t index);
/** Its issuer, from its file or among the trusted authorities, for X509_free. NULL: not found. */
X509 *rb_tls_context_issuer(const struct rb_tls_context *context, uint32_t index);

/** A name as Go prints the RDN sequence of a pkix.Name, for free(). NULL: no memory. */
char *rb_tls_dn_sequence(const X509_NAME *name);
