/* rules.c - what the configurations of streams, sources and consumers have in common. */
#include <string.h>

#include "js/stream/rules.h"

bool rb_js_rules_hold(const struct rb_js_rule *rules, size_t count, struct rb_js_error *error)
{
    for (size_t i = 0; i < count; i++) {
        if (rules[i].broken) {
            return rb_js_error_set(error, rules[i].code, rules[i].detail);
        }
    }
    return true;
}

bool rb_js_name_valid(struct rb_slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        if (name.ptr[i] == '\0' || strchr(" \t\r\n\f.*>\\/", name.ptr[i]) != NULL) {
            return false;
        }
    }
    return name.len > 0;
}

bool rb_js_metadata_set_level(struct rb_doc_map *metadata, struct rb_arena *arena,
                              struct rb_slice value)
{
    struct rb_doc_pair *items =
        rb_arena_take(arena, (metadata->count + 1) * sizeof(struct rb_doc_pair));
    if (items == NULL) {
        return false;
    }
    struct rb_doc_pair level = { RB_JS_LEVEL_KEY, value };
    uint32_t count = 0;
    bool placed = false;
    for (uint32_t i = 0; i < metadata->count; i++) {
        struct rb_doc_pair pair = metadata->items[i];
        if (rb_slice_equal(pair.key, RB_JS_LEVEL_KEY) ||
            rb_slice_equal(pair.key, RB_S("_nats.ver")) ||
            rb_slice_equal(pair.key, RB_S("_nats.level"))) {
            continue;
        }
        if (!placed && rb_slice_order(pair.key, level.key) > 0) {
            items[count++] = level;
            placed = true;
        }
        items[count++] = pair;
    }
    if (!placed) {
        items[count++] = level;
    }
    *metadata = (struct rb_doc_map){ .items = items, .count = count, .present = true };
    return true;
}
