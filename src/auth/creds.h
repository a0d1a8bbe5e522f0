/* creds.h - a credentials file: a user's JWT and its seed, each between two lines of dashes. */
#pragma once

#include "ringbus/slice.h"

/** Gives a file's bytes one kind of line end, and makes ASCII of UTF-16, in place. */
struct rb_slice rb_creds_clean(uint8_t *bytes, size_t len);
/**
 * Finds the first two blocks, whatever the line ends are and whatever text stands around them.
 * The seed may come first. False: there are fewer.
 */
bool rb_creds_parse(struct rb_slice text, struct rb_slice *ret_jwt, struct rb_slice *ret_seed);
/** Returns the first block; without any, the text without blanks and byte order mark around it. */
struct rb_slice rb_creds_token(struct rb_slice text);
