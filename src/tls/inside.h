/* inside.h - shared by the files of this folder. */
#pragma once

#include <stdatomic.h>

#include <openssl/ssl.h>

#include "tls/names.h"
#include "tls/record.h"
#include "tls/tls.h"

/** A certificate of our own with its key and the rest of its chain. */
struct rb_tls_pair {
    X509 *leaf;
    EVP_PKEY *key;
    STACK_OF(X509) * chain;
};

struct rb_tls_context {
    atomic_uint hold_count;
    bool client, verifies, verifies_if_given;
    SSL_CTX *ssl;
    BIO_METHOD *bio; /* belongs to the context: the library has no globals */
    struct rb_tls_pair pairs[RB_TLS_CERTS_MAX + 1];
    uint32_t pair_count;
    int64_t not_after;
    uint32_t pinned_count;
    char (*pinned)[65];
    char (*authorities)[65]; /* SHA-256 of each key in ca_file */
    uint32_t authority_count;
    uint64_t authorities_hash;
    char *server_name;            /* NULL: that of each connection */
    int min_version;              /* as on the wire */
    struct rb_tls_status *status; /* NULL: no OCSP */
    /* The default curves without the slow ones. Empty: the configuration names its own. */
    char fast_curves[RB_TLS_LIST_CAP];
};

enum rb_tls_state {
    RB_TLS_STATE_HANDSHAKE,
    RB_TLS_STATE_CHECK, /* of the peer's revocation status */
    RB_TLS_STATE_READY,
    RB_TLS_STATE_CLOSED, /* the peer said so; we may still write */
    RB_TLS_STATE_FAILED,
};

struct rb_tls {
    SSL *ssl;                       /* NULL once `records` has taken its place */
    struct rb_tls_records *records; /* NULL: OpenSSL's own record layer */
    struct rb_tls_agreed
        *agreed; /* TLS 1.3, during the handshake: secrets on their way to `records` */
    struct rb_tls_context *context;
    struct rb_tls_inquiry *inquiry; /* with OCSP, during the handshake */
    struct rb_tls_renewal *renewal; /* NULL: the two sides have not agreed on renewals */
    /* Borrowed, during one call only. */
    struct rb_slice *in;
    rb_tls_sink sink;
    void *sink_ctx;

    char *error;   /* NULL: nothing failed, or there was no memory to say what */
    uint8_t *peer; /* the peer's certificates: per certificate a length of 4 bytes and the DER */
    uint32_t peer_bytes;
    uint16_t version, suite; /* after the handshake, as on the wire */
    enum rb_tls_state state : 8;
    uint8_t first_len; /* how much of `first` is there */
    uint8_t first[7];  /* the peer's first record: header, and the alert if it is one */
    uint8_t alert_sent;
    uint64_t authorities_hash; /* of the context that has verified `peer` */
    char authority_key[65];    /* SHA-256 of the key at the end of the verified chain */
    bool authority_added;      /* the peer has not sent the last certificate of `peer` */
    bool sink_failed, host_set, verified, alert_was_sent, said_goodbye;
    bool allows_renewal, renews; /* this side; both sides */
};

/* pem_text.c */
/** Tidies the text of a PEM file in its place; gives the new length, which is not larger. */
size_t rb_tls_pem_tidy(char *text, size_t len);

/* tls.c */
/** The connection behind `ssl`. */
struct rb_tls *rb_tls_of(const SSL *ssl);
/** Remembers the first reason only. */
__attribute__((format(printf, 2, 3))) void rb_tls_fail(struct rb_tls *tls, const char *format, ...);
BIO_METHOD *rb_tls_bio_method(void);
void rb_tls_info(const SSL *ssl, int where, int value);
void rb_tls_take_secret(const SSL *ssl, const char *line);

/* choose.c: callbacks of OpenSSL */
int rb_tls_choose_pair(SSL *ssl, void *context);
int rb_tls_check_hello(SSL *ssl, int *alert, void *context);
/** The pair that fits a client's server name best, whatever that client supports. `host` may be NULL. */
const struct rb_tls_pair *rb_tls_pair_named(const struct rb_tls_context *context, const char *host);

/* renewal.c; false: no memory */
bool rb_tls_renewal_offer(struct rb_tls_context *context);
/** At the end of a handshake that `renews`. */
bool rb_tls_renewal_begin(struct rb_tls *tls);
void rb_tls_renewal_end(struct rb_tls *tls);

/* verify.c: a callback of OpenSSL */
int rb_tls_judge_peer(X509_STORE_CTX *store, void *unused);

/* chain.c */
/** Sets the store's verified chain, from the leaf to a trusted certificate. False: sets its error,
 * and the certificate at fault. */
bool rb_tls_find_chain(X509_STORE_CTX *store, bool peer_is_server);

/* status.c: the first two return DONE, WAIT or FAILED */
enum rb_tls_result rb_tls_status_prepare(struct rb_tls *tls);
enum rb_tls_result rb_tls_status_judge(struct rb_tls *tls);
void rb_tls_status_end(struct rb_tls *tls);

/* peer.c */
/** Copies the peer's certificates into tls->peer. False: no memory. */
bool rb_tls_peer_keep(struct rb_tls *tls);
/** Likewise for a chain that was verified later. `sent`: what the peer has sent, from its leaf on. */
bool rb_tls_peer_replace(struct rb_tls *tls, const STACK_OF(X509) * chain,
                         const STACK_OF(X509) * sent);
/** Lower-case hex of SHA-256. False: no memory. */
bool rb_tls_spki_sha256(const X509 *cert, char ret_hex[65]);
bool rb_tls_cert_sha256(const X509 *cert, char ret_hex[65]);

/* dn.c: names as text; *ret_text is NUL-terminated and to be freed with free(). False: no
 * memory. */
bool rb_tls_dn_go(const X509_NAME *name, char **ret_text, size_t *ret_len);
