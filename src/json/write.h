/* write.h - writes JSON as Go's encoding/json does, straight into a text.
 *
 * A tree of jansson would cost several hundred MiB for a page of 100,000 connections, and jansson has
 * neither the escapes (\u003c) nor the shortest floats of Go.
 *
 * 1. Members and items appear in the order of the calls.
 * 2. The last byte of the text says whether a comma is due. So a text may also be a run of members
 *    without braces, and JSON that follows other bytes than a line end starts with rb_json_begin().
 */
#pragma once

#include "base/out.h"

/** What is written next is the first of its kind, and gets no comma. */
static inline void rb_json_begin(struct rb_out *out)
{
    out->begins = true;
}

/* Values. Inside an object each follows a key. */

void rb_json_key(struct rb_out *out, const char *key);
void rb_json_key_slice(struct rb_out *out, struct rb_slice key);
void rb_json_key_uint(struct rb_out *out, uint64_t key);
void rb_json_object(struct rb_out *out);
void rb_json_object_end(struct rb_out *out);
void rb_json_array(struct rb_out *out);
void rb_json_array_end(struct rb_out *out);
/** Bytes that are no UTF-8 become U+FFFD. */
void rb_json_string(struct rb_out *out, struct rb_slice value);
void rb_json_strings(struct rb_out *out, const struct rb_slice *values, uint32_t count);
void rb_json_uint(struct rb_out *out, uint64_t value);
void rb_json_int(struct rb_out *out, int64_t value);
void rb_json_bool(struct rb_out *out, bool value);
void rb_json_null(struct rb_out *out);
/** In UTC; see rb_time_text(). */
void rb_json_time(struct rb_out *out, int64_t time_ns);
/** Adds JSON that was written before, without indentation: a value, or a run of items or members. */
void rb_json_raw(struct rb_out *out, struct rb_slice json);
/** The same for a run of members, without the one whose key is `skip`. */
void rb_json_raw_except(struct rb_out *out, struct rb_slice members, const char *skip);

/* Members: a key and its value. Those with "opt" are left out when they are empty, zero or false. */

/** These two stay open. */
void rb_json_set_object(struct rb_out *out, const char *key);
void rb_json_set_array(struct rb_out *out, const char *key);
void rb_json_set_string(struct rb_out *out, const char *key, struct rb_slice value);
/** NULL is as "". */
void rb_json_set_text(struct rb_out *out, const char *key, const char *value);
void rb_json_set_uint(struct rb_out *out, const char *key, uint64_t value);
void rb_json_set_int(struct rb_out *out, const char *key, int64_t value);
/** `value` is finite. */
void rb_json_set_float(struct rb_out *out, const char *key, double value);
void rb_json_set_bool(struct rb_out *out, const char *key, bool value);
/** In UTC, or in this machine's zone. 0 means never, and gives Go's zero time. */
void rb_json_set_time(struct rb_out *out, const char *key, uint64_t wall_ns);
void rb_json_set_local_time(struct rb_out *out, const char *key, uint64_t wall_ns);
void rb_json_opt_string(struct rb_out *out, const char *key, struct rb_slice value);
void rb_json_opt_strings(struct rb_out *out, const char *key, const struct rb_slice *values,
                         uint32_t count);
void rb_json_opt_text(struct rb_out *out, const char *key, const char *value);
void rb_json_opt_uint(struct rb_out *out, const char *key, uint64_t value);
void rb_json_opt_float(struct rb_out *out, const char *key, double value);
void rb_json_opt_bool(struct rb_out *out, const char *key, bool value);
void rb_json_opt_base64(struct rb_out *out, const char *key, struct rb_slice bytes);
void rb_json_opt_raw(struct rb_out *out, const char *key, struct rb_slice json);

/** The most bytes that a string takes for one byte of its value. */
#define RB_JSON_CHAR_MAX 6
/** The shortest text that reads back as `value`, in Go's notation. */
const char *rb_float_text(double value, char out[40]);
