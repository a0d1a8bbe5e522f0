/* creds.h - a credentials file: a user's JWT and its seed, each between two lines of dashes. */
#pragma once

#include "ringbus/slice.h"

/**
 * Finds the first two blocks, whatever the line ends are and whatever text stands around them.
 * False: there are fewer.
 */
bool rb_creds_parse(struct rb_slice text, struct rb_slice *ret_jwt, struct rb_slice *ret_seed);
