/* trust.h - checks the peer of a finished handshake against the authorities of a later context. */
#pragma once

#include "tls/tls.h"

/**
 * False if `context` verifies by a ca_file that has no key of the peer's chain, or if `strict` and it
 * demands a certificate where none was verified. Both pointers may be NULL. Checks no dates.
 */
bool rb_tls_trusts(const struct rb_tls_context *context, const struct rb_tls_peer *peer,
                   bool strict);

/* A certificate that is renewed while its connection lasts (renewal.c) */

/** Before the handshake: both sides may show later certificates, if the peer is a ringbus that allows it too. */
void rb_tls_allow_renewal(struct rb_tls *tls);
/** Sends the certificate of `context` with a proof of its key, unless the peer has it or takes none. */
void rb_tls_show_renewal(struct rb_tls *tls, struct rb_tls_context *context, rb_tls_sink sink,
                         void *ctx);
/**
 * If `context` would accept the certificate that the peer has shown last, that becomes the peer's.
 * Returns it as rb_tls_peer_read() does; NULL: there is no such certificate.
 */
struct rb_tls_peer *rb_tls_take_renewal(struct rb_tls *tls, const struct rb_tls_context *context);
