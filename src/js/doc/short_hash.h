/* short_hash.h - the eight letters and digits by which nats-server names accounts, servers and batches. */
#pragma once

#include "ringbus/slice.h"

#define RB_JS_SHORT_HASH_LEN 8

/** Writes them with a NUL. False: memory refused, and `out` is empty. */
bool rb_js_short_hash(struct rb_slice text, char out[RB_JS_SHORT_HASH_LEN + 1]);
