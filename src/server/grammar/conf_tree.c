/* conf_tree.c - the tree of values: memory, maps and arrays.
 *
 * Everything lies in the arena of the load and is counted against RB_CONF_VALUES_MAX and
 * RB_CONF_DEPTH_MAX (conf.c, invariant 2).
 */
#include "server/grammar/conf_inside.h"

#include "ringbus/check.h"
#include "server/grammar/conf.h"

/* ------------------------------------------------------------------ values */

void *rb_conf_take(struct rb_conf_load *load, size_t bytes)
{
    void *ptr = rb_arena_take(load->arena, bytes);
    if (ptr == NULL) {
        rb_conf_fail_with(load, RB_ERR_MEMORY, "out of memory while reading the configuration");
    }
    return ptr;
}

struct rb_conf_value *rb_conf_new_value(struct rb_conf_load *load, enum rb_conf_kind kind)
{
    if (load->created >= RB_CONF_VALUES_MAX) {
        rb_conf_fail_with(load, RB_ERR_INVALID, "configuration has more than %u values",
                          RB_CONF_VALUES_MAX);
        return NULL;
    }
    struct rb_conf_value *value = rb_conf_take(load, sizeof(*value));
    if (value != NULL) {
        load->created++;
        value->kind = kind;
        value->values = 1;
        value->height = kind == RB_CONF_MAP || kind == RB_CONF_ARRAY;
    }
    return value;
}

const struct rb_conf_value *rb_conf_new_text(struct rb_conf_load *load, struct rb_slice text)
{
    struct rb_conf_value *value = rb_conf_new_value(load, RB_CONF_TEXT);
    if (value != NULL) {
        value->text = text;
    }
    return value;
}

char *rb_conf_copy_text(struct rb_conf_load *load, struct rb_slice text)
{
    char *copy = rb_conf_take(load, text.len + 1);
    if (copy != NULL && text.len > 0) {
        memcpy(copy, text.ptr, text.len);
    }
    return copy;
}

/* ------------------------------------------------------------------ maps and arrays */

static struct rb_conf_entry **chain_of(const struct rb_conf_value *map, struct rb_slice key)
{
    return &map->map.chains[rb_slice_hash(key) & (map->map.chain_count - 1)];
}

struct rb_conf_entry *rb_conf_find_entry(const struct rb_conf_value *map, struct rb_slice key)
{
    if (map->map.chain_count == 0) {
        return NULL;
    }
    struct rb_conf_entry *entry = *chain_of(map, key);
    while (entry != NULL && !rb_slice_equal(entry->key, key)) {
        entry = entry->next_equal;
    }
    return entry;
}

static bool grow_chains(struct rb_conf_load *load, struct rb_conf_value *map)
{
    uint32_t count = map->map.chain_count == 0 ? 8 : map->map.chain_count * 4;
    struct rb_conf_entry **chains = rb_conf_take(load, count * sizeof(*chains));
    if (chains == NULL) {
        return false;
    }
    map->map.chains = chains;
    map->map.chain_count = count;
    for (struct rb_conf_entry *entry = map->map.first; entry != NULL; entry = entry->next) {
        struct rb_conf_entry **chain = chain_of(map, entry->key);
        entry->next_equal = *chain;
        *chain = entry;
    }
    return true;
}

/** Counts `child` into `parent` (invariant 2). */
static bool adopt(struct rb_conf_load *load, struct rb_conf_value *parent,
                  const struct rb_conf_value *child)
{
    if (child->values > RB_CONF_VALUES_MAX - parent->values) {
        return rb_conf_fail_with(load, RB_ERR_INVALID, "configuration has more than %u values",
                                 RB_CONF_VALUES_MAX);
    }
    parent->values += child->values;
    if (child->height + 1 > parent->height) {
        parent->height = child->height + 1;
    }
    if (parent->height > RB_CONF_DEPTH_MAX) {
        return rb_conf_fail_with(load, RB_ERR_INVALID,
                                 "configuration is nested deeper than %d levels",
                                 RB_CONF_DEPTH_MAX);
    }
    return true;
}

bool rb_conf_put_entry(struct rb_conf_load *load, struct rb_conf_value *map,
                       const struct rb_conf_entry *from)
{
    struct rb_conf_entry *entry = rb_conf_find_entry(map, from->key);
    if (!adopt(load, map, from->value)) {
        return false;
    }
    if (entry != NULL) {
        entry->value = from->value;
        entry->path = from->path;
        entry->line = from->line;
        entry->column = from->column;
        entry->is_variable = entry->is_variable || from->is_variable;
        return true;
    }
    entry = rb_conf_take(load, sizeof(*entry));
    if (entry == NULL || (map->count >= map->map.chain_count && !grow_chains(load, map))) {
        return false;
    }
    *entry = *from;
    entry->next = NULL;
    struct rb_conf_entry **chain = chain_of(map, entry->key);
    entry->next_equal = *chain;
    *chain = entry;
    if (map->map.last == NULL) {
        map->map.first = entry;
    } else {
        map->map.last->next = entry;
    }
    map->map.last = entry;
    map->count++;
    return true;
}

bool rb_conf_put_item(struct rb_conf_load *load, struct rb_conf_value *array,
                      const struct rb_conf_item *from)
{
    struct rb_conf_item *item = rb_conf_take(load, sizeof(*item));
    if (item == NULL || !adopt(load, array, from->value)) {
        return false;
    }
    *item = *from;
    if (array->array.last == NULL) {
        array->array.first = item;
    } else {
        array->array.last->next = item;
    }
    array->array.last = item;
    array->count++;
    return true;
}

void rb_conf_deinit(struct rb_conf *conf)
{
    if (conf->arena != NULL) {
        rb_arena_destroy(conf->arena);
    }
    *conf = (struct rb_conf){ 0 };
}

const struct rb_conf_entry *rb_conf_find(const struct rb_conf_value *map, struct rb_slice key)
{
    rb_assert(map->kind == RB_CONF_MAP);
    return rb_conf_find_entry(map, key);
}

const char *rb_conf_kind_text(enum rb_conf_kind kind)
{
    static const char *const texts[] = {
        [RB_CONF_BOOL] = "bool",
        [RB_CONF_INT] = "int64",
        [RB_CONF_FLOAT] = "float64",
        [RB_CONF_TIME] = "time.Time",
        [RB_CONF_TEXT] = "string",
        [RB_CONF_ARRAY] = "[]interface {}",
        [RB_CONF_MAP] = "map[string]interface {}",
    };
    return texts[kind];
}
