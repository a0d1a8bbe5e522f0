/* tree.h - reads documents of free form into a tree of jansson, as tolerantly as Go does. */
#pragma once

#include <jansson.h>

#include "ringbus/slice.h"

#define RB_JSON_TREE_DEPTH_MAX 128 /* nested objects and arrays */
#define RB_JSON_TREE_BYTES_MAX (1024 * 1024)

/** The document, for json_decref; NULL: bad JSON, too long, too deep, or no memory. */
json_t *rb_json_load(struct rb_slice json);
