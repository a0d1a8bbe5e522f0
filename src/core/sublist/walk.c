/* walk.c - a walk over all subjects in slices, while the list changes.
 *
 * Literal subjects are the items of one map, the levels of the trie (except its root and those of
 * '*') the items of another; base/map.h keeps the place of a walk through them. A visitor may
 * change the list, so all nodes of an item are noted before the first is visited: a change frees a
 * node only when it is empty, and the list keeps the last freed node readable (sublist.c, invariant
 * 8).
 */
#include "core/sublist/sublist_inside.h"

enum { PART_LITERALS, PART_ROOT, PART_LEVELS, PART_DONE };

#define NODES_MAX (2 * RB_SUBJECT_TOKENS_MAX + 2)

void rb_sublist_walk_begin(struct rb_sublist_walk *walk, struct rb_sublist *sublist)
{
    walk->sublist = sublist;
    walk->part = PART_LITERALS;
    rb_list_init(&walk->link);
    rb_list_append(&sublist->walks, &walk->link);
    rb_map_walk_begin(&walk->at, &sublist->literals);
}

void rb_sublist_walk_end(struct rb_sublist_walk *walk)
{
    if (walk->sublist != NULL) {
        rb_map_walk_end(&walk->at);
        rb_list_remove(&walk->link);
        walk->sublist = NULL;
    }
}

/* Collects the nodes of a level and of those that only '*' leads to. */
static uint32_t nodes_of(const struct level *level, const struct rb_sub_node *nodes[NODES_MAX])
{
    uint32_t count = 0;
    for (; level != NULL && count + 2 <= NODES_MAX; level = level->star) {
        if (level->full != NULL) {
            nodes[count++] = level->full;
        }
        if (level->end != NULL) {
            nodes[count++] = level->end;
        }
    }
    return count;
}

static void walk_levels(const struct level *level, rb_sublist_visit visit, void *ctx,
                        uint32_t *steps)
{
    const struct rb_sub_node *nodes[NODES_MAX];
    uint32_t count = nodes_of(level, nodes);
    for (uint32_t i = 0; i < count; i++) {
        rb_sublist_visit_node(nodes[i], visit, ctx);
    }
    *steps -= count < *steps ? count : *steps;
}

/* Continues with the next part. */
static void next_part(struct rb_sublist_walk *walk, rb_sublist_visit visit, void *ctx,
                      uint32_t *steps)
{
    struct trie *trie = walk->sublist->trie;
    walk->part++;
    if (trie == NULL) {
        walk->part = PART_DONE;
    } else if (walk->part == PART_ROOT) {
        walk_levels(&trie->root, visit, ctx, steps);
        walk->part = PART_LEVELS;
        rb_map_walk_begin(&walk->at, &trie->edges);
    }
}

bool rb_sublist_walk_on(struct rb_sublist_walk *walk, rb_sublist_visit visit, void *ctx,
                        uint32_t *steps)
{
    while (walk->sublist != NULL && *steps > 0) {
        const void *item = rb_map_walk_next(&walk->at, steps);
        if (item != NULL && walk->part == PART_LITERALS) {
            rb_sublist_visit_node(item, visit, ctx);
        } else if (item != NULL) {
            walk_levels(item, visit, ctx, steps);
        } else if (walk->at.map == NULL) {
            next_part(walk, visit, ctx, steps);
            if (walk->part == PART_DONE) {
                rb_sublist_walk_end(walk);
            }
        }
    }
    return walk->sublist != NULL;
}
