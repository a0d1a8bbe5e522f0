/* base64.h - base64 with padding (RFC 4648, section 4). JWTs and nkeys use libsodium's variant for URLs. */
#pragma once

#include "ringbus/slice.h"

/** The length of the text for so many bytes. */
#define RB_BASE64_LEN(bytes) (((bytes) + 2) / 3 * 4)

/** Returns the text, which is written to `out` without a NUL. */
struct rb_slice rb_base64_encode(struct rb_slice bytes, void *out);
/** False: the text is no base64, or has more than `cap` bytes. */
bool rb_base64_decode(struct rb_slice text, uint8_t *out, size_t cap, size_t *ret_len);
