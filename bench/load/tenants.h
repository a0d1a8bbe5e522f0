/* tenants.h - an operator with numbered accounts, each with one user. Keys follow from the numbers. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "load.h"

#define RB_TENANTS 10000

/** Writes operator.conf, preload.conf and jwt/ into `directory`. */
void rb_tenants_write(const char *directory);
/** Writes the fields "jwt" and "sig" of CONNECT, each behind a comma. */
void rb_tenants_login(uint32_t index, const char *nonce, char *out, size_t cap);
/** A server starts with all accounts, and then each account has its first login. */
void rb_load_tenants(const struct rb_load *load);
