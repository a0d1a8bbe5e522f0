/* leads.c - announces the queue group of a stream's new leader also on the sources of mappings.
 *
 * A hub sends a copy to each server of a cluster, so only a copy that names the group is surely new
 * (js/handover/handover.c). The hub knows nothing of this server's mappings. Only a hub of ringbus is told
 * (core/conn/lead_fence.h).
 *
 * 1. A spoke remembers the subjects of each such group, also without mappings: a reload may add one.
 * 2. The sources stay until the group has no subject of its own.
 */
#include "cluster/leaf/leaf_inside.h"
#include "core/account/mapping.h"

struct lead_names {
    struct rb_slice subject, queue;
};

/* An item of leaf->leads. That with an empty subject stands for its group. */
struct lead_entry {
    struct lead_names names;
    struct rb_list link;     /* in the group's `subjects`; a group is in leaf->lead_groups */
    struct rb_list subjects; /* of a group, like the next */
    uint32_t own_count;
    bool is_own, is_source;
    uint8_t text[];
};

static uint64_t hash_entry(const void *item)
{
    const struct lead_names *const names = item;
    return rb_leaf_hash_names(names->subject, names->queue);
}

static bool has_names(const void *item, struct rb_slice key)
{
    const struct lead_names *const a = item, *const b = (const void *)key.ptr;
    return rb_slice_equal(a->subject, b->subject) && rb_slice_equal(a->queue, b->queue);
}

static void drop(struct rb_leaf *leaf, struct lead_entry *entry)
{
    (void)rb_map_remove(&leaf->leads, hash_entry(entry), entry);
    rb_list_remove(&entry->link);
    rb_free(leaf->leads.budget, entry,
            sizeof(*entry) + entry->names.subject.len + entry->names.queue.len);
}

/* Finds the entry, or adds it to `list`. NULL: memory was refused, and the connection ends. */
static struct lead_entry *need(struct rb_leaf *leaf, struct rb_list *list, struct lead_names names)
{
    const uint64_t hash = hash_entry(&names);
    const size_t len = names.subject.len + names.queue.len;
    struct lead_entry *entry = rb_map_find(&leaf->leads, hash, rb_slice_of(&names, sizeof(names)));
    if (entry == NULL && (entry = rb_alloc(leaf->leads.budget, sizeof(*entry) + len)) != NULL) {
        struct rb_writer out = rb_writer_over(entry->text, len);
        rb_write_slice(&out, names.subject);
        rb_write_slice(&out, names.queue);
        entry->names.subject = rb_slice_of(entry->text, names.subject.len);
        entry->names.queue = rb_slice_of(entry->text + names.subject.len, names.queue.len);
        rb_list_init(&entry->subjects);
        rb_list_append(list, &entry->link);
        if (rb_map_insert(&leaf->leads, hash, entry) != RB_OK) {
            drop(leaf, entry);
            entry = NULL;
        }
    }
    if (entry == NULL) {
        rb_conn_want_end(&leaf->link.conn, RB_CLOSE_MEMORY, true);
    }
    return entry;
}

static void drop_group(struct rb_leaf *leaf, struct lead_entry *group)
{
    RB_LIST_EACH_SAFE (struct lead_entry, entry, &group->subjects, link) {
        rb_leaf_send_interest(leaf, entry->names.subject, entry->names.queue, 0);
        drop(leaf, entry);
    }
    drop(leaf, group);
}

struct lead_search {
    struct rb_leaf *leaf;
    struct lead_entry *group;
};

static void add_source(void *ctx, struct rb_slice source)
{
    const struct lead_search *const search = ctx;
    const struct lead_names names = { source, search->group->names.queue };
    struct lead_entry *const entry = need(search->leaf, &search->group->subjects, names);
    if (entry != NULL && !entry->is_source) {
        entry->is_source = true;
        rb_leaf_send_interest(search->leaf, source, names.queue, 1);
    }
}

static void add_sources(struct rb_leaf *leaf, struct lead_entry *group, struct rb_slice subject)
{
    rb_mappings_visit_sources(leaf->link.conn.account->mappings, subject, add_source,
                              &(struct lead_search){ leaf, group });
}

void rb_leaf_leads_announce(struct rb_leaf *leaf, struct rb_slice subject, struct rb_slice queue,
                            bool wanted)
{
    struct lead_entry *const group =
        need(leaf, &leaf->lead_groups, (struct lead_names){ RB_S(""), queue });
    struct lead_entry *const entry =
        group == NULL ? NULL : need(leaf, &group->subjects, (struct lead_names){ subject, queue });
    if (entry == NULL) {
        return;
    }
    group->own_count = group->own_count + wanted - entry->is_own;
    entry->is_own = wanted;
    if (wanted) {
        rb_leaf_send_interest(leaf, subject, queue, 1);
        add_sources(leaf, group, subject);
    } else if (group->own_count == 0) {
        drop_group(leaf, group);
    } else if (!entry->is_source) {
        rb_leaf_send_interest(leaf, subject, queue, 0);
        drop(leaf, entry);
    }
}

void rb_leaf_leads_remap(struct rb_leaf *leaf)
{
    RB_LIST_EACH (struct lead_entry, group, &leaf->lead_groups, link) {
        RB_LIST_EACH (const struct lead_entry, entry, &group->subjects, link) {
            if (entry->is_own) {
                add_sources(leaf, group, entry->names.subject);
            }
        }
    }
}

void rb_leaf_leads_begin(struct rb_leaf *leaf)
{
    rb_list_init(&leaf->lead_groups);
    rb_map_init(&leaf->leads, leaf->link.conn.core->budget, 0, RB_MAP_BY(has_names, hash_entry));
}

void rb_leaf_leads_end(struct rb_leaf *leaf)
{
    RB_LIST_EACH_SAFE (struct lead_entry, group, &leaf->lead_groups, link) {
        drop_group(leaf, group);
    }
    rb_map_deinit(&leaf->leads);
}
