/* config_exports.h - finds the exports that cover an import, without a look at all of an
 * account's. */
#pragma once

#include "server/config/config_load.h"

/** An index of exports, imports or accounts by a text, so that equal ones are found without comparing each
 * with each. */
struct rb_places {
    uint32_t *heads, *next; /* 1 + index; 0: none */
    uint32_t mask;
};

bool rb_places_make(struct rb_load *load, uint32_t count, struct rb_places *ret_places);
uint32_t *rb_places_head(const struct rb_places *places, struct rb_slice subject);
void rb_places_add(const struct rb_places *places, struct rb_slice subject, uint32_t index);

struct rb_export_walk {
    const struct rb_policy_account *exporter;
    const struct rb_places *index;
    struct rb_slice subject;
    bool service;
    size_t prefix_len; /* of `subject`: whole tokens */
    uint32_t at;
};

/** `indexes`: by account; zeroed, and filled with the first look-up. False: no memory. */
bool rb_exports_walk(struct rb_load *load, struct rb_places *indexes,
                     const struct rb_import *import, struct rb_export_walk *ret_walk);
/**
 * Returns the next export of the import's kind that covers its subject, in no order; NULL: there is
 * no other.
 */
const struct rb_export *rb_exports_next(struct rb_export_walk *walk);
