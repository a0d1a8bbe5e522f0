/* typed.h - durations, sizes and rates as people type them into ringbus's own options, keys of metadata and tags.
 *
 * A text may have blanks and quotes around it, and a blank before a unit. Units have either case.
 * Each function returns NULL, or the cause of the refusal as the end of a sentence about the text: "has no unit".
 * What nats-server also reads keeps its rules (duration.h, number.h).
 */
#pragma once

#include <stdint.h>

#include "ringbus/slice.h"

/** Returns `text` without the blanks and the pair of quotes around it. */
struct rb_slice rb_typed_bare(struct rb_slice text);
/** Reads "30s", "24H", "1.5 days" or "1w 2d". */
const char *rb_typed_duration(struct rb_slice text, int64_t *ret_ns);
/** Reads "512", "512B", "10 GiB", "1.5GB" or "-1", with the units of rb_read_size_unit. A part of a byte is dropped. */
const char *rb_typed_size(struct rb_slice text, int64_t *ret_size);
/** The same, perhaps with "/s" behind it. */
const char *rb_typed_rate(struct rb_slice text, int64_t *ret_rate);
