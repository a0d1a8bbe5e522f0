/* trust.h - checks the peer of a finished handshake against the authorities of a later context. */
#pragma once

#include "tls/tls.h"

/**
 * False if `context` verifies by a ca_file that has no key of the peer's chain, or if `strict` and it
 * demands a certificate where none was verified. Both pointers may be NULL. Checks no dates.
 */
bool rb_tls_trusts(const struct rb_tls_context *context, const struct rb_tls_peer *peer,
                   bool strict);
