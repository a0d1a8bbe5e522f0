/* mapping.h - an account's compiled subject mappings. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "auth/policy.h"
#include "ringbus/errors.h"

struct rb_mappings;

#define RB_MAPPINGS_ERROR_MAX 512
#define RB_MAPPING_TARGETS_MAX 1024 /* of one mapping; more are refused */

/** Makes room for an account's mappings. Once all are added they are immutable, so all shards may share them. */
[[nodiscard]] enum rb_err rb_mappings_begin(uint32_t count, struct rb_mappings **ret_mappings);
/** Call when no shard uses them any more. NULL is allowed. */
void rb_mappings_destroy(struct rb_mappings *mappings);
/**
 * Compiles one mapping, which is copied. `cluster` is the own cluster's name, or empty: a mapping's targets for this
 * cluster replace those without a cluster. RB_ERR_INVALID with nats-server's words in `error`, after "Error adding
 * mapping for "; then destroy `mappings`.
 */
[[nodiscard]] enum rb_err rb_mappings_add(struct rb_mappings *mappings,
                                          const struct rb_mapping *mapping, struct rb_slice cluster,
                                          char error[RB_MAPPINGS_ERROR_MAX]);
uint32_t rb_mappings_count(const struct rb_mappings *mappings); /* NULL is allowed */
/** Removes the last ones, for rb_mappings_destroy() to be quick. False: there are more. */
bool rb_mappings_drop(struct rb_mappings *mappings, uint32_t *steps);

enum rb_mapped {
    RB_MAPPED_NONE, /* no mapping matches: the subject stays, `out` and `ret_len` are untouched */
    RB_MAPPED,      /* `out` holds the new subject, which may be the old one */
    /** The weights drop this message, or the result is no subject of at most `cap` bytes. */
    RB_MAPPED_DROPPED,
};

/**
 * Applies the first mapping in the order of configuration that matches. NULL mappings: none.
 * `random`: 64 uniform random bits.
 */
enum rb_mapped rb_mappings_apply(const struct rb_mappings *mappings, struct rb_slice subject,
                                 uint64_t random, uint8_t *out, size_t cap, size_t *ret_len);
/** Calls `visit` with patterns that cover all subjects which a mapping turns into one of `pattern`. NULL mappings: none. */
void rb_mappings_visit_sources(const struct rb_mappings *mappings, struct rb_slice pattern,
                               void (*visit)(void *ctx, struct rb_slice source), void *ctx);
