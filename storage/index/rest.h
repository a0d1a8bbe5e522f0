/* rest.h - memory that rests: the system has its pages back, and a compact copy has what was not
 * zero. The address stays, so waking needs no allocation and cannot fail.
 *
 * A small store touches a few bytes in each of several pages. Thousands of idle ones would
 * otherwise hold mostly zeroes (docs/internals/storage.md, "Idle stores").
 */
#pragma once

#include <stdint.h>

#include "ringbus/mem.h"

#define RB_REST_ALIGN 4096u /* of the address and the size of memory that may rest */

struct rb_rest;

/**
 * Zeroed memory that takes room only where it is touched. Aligned memory of the C library may rest
 * as well, but leaves a gap before each piece. NULL: refused.
 */
uint8_t *rb_rest_map(uint32_t cap);
void rb_rest_unmap(uint8_t *bytes, uint32_t cap);
/**
 * Lets `cap` bytes rest, of which the first `used` count (a multiple of 8). `budget` counts the
 * copy in their place. NULL, and nothing has changed: the copy would be large, or was refused.
 */
struct rb_rest *rb_rest_begin(struct rb_budget *budget, uint8_t *bytes, uint32_t used,
                              uint32_t cap);
/** Puts the content back, and frees the copy. */
void rb_rest_end(struct rb_budget *budget, struct rb_rest *rest);
