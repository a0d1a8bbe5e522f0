/* transform.h - subject mapping: a source pattern and a destination with functions
 * (docs/internals/connections.md). */
#pragma once

#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/mem.h"
#include "ringbus/slice.h"

struct rb_transform;

enum rb_transform_rules {
    RB_TRANSFORM_ANY,     /* stream transforms, republish: all functions */
    RB_TRANSFORM_MAPPING, /* of accounts: judges each token first, for other errors */
    RB_TRANSFORM_IMPORT,  /* only wildcards, all of them used */
};

#define RB_TRANSFORM_ERROR_MAX 256
/**
 * Checks and compiles. `error`: nats-server's text. Copies what it needs; immutable afterwards, so
 * that any thread may use it. An empty destination maps to the subject itself.
 */
[[nodiscard]] enum rb_err rb_transform_create(enum rb_transform_rules rules, struct rb_slice source,
                                              struct rb_slice destination,
                                              struct rb_transform **ret_transform,
                                              char error[RB_TRANSFORM_ERROR_MAX]);
void rb_transform_destroy(struct rb_transform *transform); /* NULL is allowed */
/** Values of {{account-hash()}}, {{account-hash-import()}} and {{account-hash-leaf-remote()}}.
 * Empty: not available where the subject is. */
struct rb_transform_accounts {
    struct rb_slice own, imported, remote;
};
/**
 * Puts these hashes in place of the functions of accounts, once, when a subject is configured;
 * other tokens stay. The subject never grows, provided that a hash has at most 8 bytes.
 * RB_ERR_INVALID: `error` is nats-server's text.
 */
[[nodiscard]] enum rb_err rb_transform_expand(uint8_t *subject, size_t *len,
                                              const struct rb_transform_accounts *accounts,
                                              char error[RB_TRANSFORM_ERROR_MAX]);
/** The reverse of an import's transform: destination pattern back to source. RB_ERR_INVALID when it
 * has functions that lose something. */
[[nodiscard]] enum rb_err rb_transform_reverse(const struct rb_transform *transform,
                                               struct rb_transform **ret_reverse);
/**
 * Returns the source, narrowed in `out` where that is possible, so that it covers all subjects which become one of
 * `pattern`. Empty: there are none.
 */
struct rb_slice rb_transform_preimage(const struct rb_transform *transform, struct rb_slice pattern,
                                      uint8_t *out, size_t cap);
struct rb_slice rb_transform_source(const struct rb_transform *transform);
struct rb_slice rb_transform_destination(const struct rb_transform *transform);
/** The n-th "*" token of `pattern` as "$n", so that it can stand in a destination. Returns the
 * length, 0: more than `cap`. */
size_t rb_transform_number(struct rb_slice pattern, uint8_t *out, size_t cap);
/**
 * Maps a literal subject that matches the source. Returns the length written to `out`; 0: no match,
 * or more than `cap`. `random` is used by {{random(n)}} only.
 */
size_t rb_transform_apply(const struct rb_transform *transform, struct rb_slice subject,
                          uint64_t random, uint8_t *out, size_t cap);
/** The same for a subject with wildcards, which stand for themselves in the result (shadow
 * subscriptions). */
size_t rb_transform_apply_pattern(const struct rb_transform *transform, struct rb_slice subject,
                                  uint8_t *out, size_t cap);
