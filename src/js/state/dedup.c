/* dedup.c - message ids within the duplicate window (dedup.h). An id is one block: its entry and
 * its bytes.
 *
 * Ids at the front of `order` may be forgotten (`since_ns`) and still exist, since each command
 * frees only some of them.
 */
#include "js/state/dedup.h"

#include "js/group/saved.h"
#include "ringbus/check.h"

struct seen {
    struct rb_list link;
    uint64_t time_ns, seq;
    uint32_t len;
    uint8_t id[];
};

void rb_js_dedup_init(struct rb_js_dedup *dedup, struct rb_js_pools *pools)
{
    dedup->pools = pools;
    dedup->id_bytes = 0;
    rb_list_init(&dedup->order);
    rb_map_init(&dedup->map, pools->budget, 0, RB_MAP_COUNTED(struct seen, id, len));
}

static void drop_seen(struct rb_js_dedup *dedup, struct seen *seen)
{
    rb_list_remove(&seen->link);
    bool found = rb_map_remove(&dedup->map, rb_map_hash_of(&dedup->map, seen), seen);
    rb_assert(found);
    dedup->id_bytes -= seen->len;
    rb_js_pools_give(dedup->pools, seen, sizeof(*seen) + seen->len);
}

void rb_js_dedup_deinit(struct rb_js_dedup *dedup)
{
    (void)rb_js_dedup_forget(dedup, UINT64_MAX, UINT32_MAX);
    rb_map_deinit(&dedup->map);
}

uint64_t rb_js_dedup_find(const struct rb_js_dedup *dedup, struct rb_slice id)
{
    const struct seen *seen = rb_map_find(&dedup->map, rb_slice_hash(id), id);
    return seen == NULL || seen->time_ns <= dedup->since_ns ? 0 : seen->seq;
}

bool rb_js_dedup_add(struct rb_js_dedup *dedup, struct rb_slice id, uint64_t seq, uint64_t time_ns)
{
    struct seen *seen = NULL;
    if (rb_js_dedup_oldest(dedup) <= dedup->since_ns) { /* a forgotten one may still exist */
        seen = rb_map_find(&dedup->map, rb_slice_hash(id), id);
    }
    if (seen != NULL) {
        drop_seen(dedup, seen);
    }
    seen = rb_js_pools_take(dedup->pools, sizeof(*seen) + id.len);
    if (seen == NULL) {
        return false;
    }
    seen->time_ns = time_ns;
    seen->seq = seq;
    seen->len = (uint32_t)id.len;
    if (id.len > 0) {
        memcpy(seen->id, id.ptr, id.len);
    }
    if (rb_map_insert(&dedup->map, rb_slice_hash(id), seen) != RB_OK) {
        rb_js_pools_give(dedup->pools, seen, sizeof(*seen) + id.len);
        return false;
    }
    rb_list_append(&dedup->order, &seen->link);
    dedup->id_bytes += id.len;
    return true;
}

bool rb_js_dedup_forget(struct rb_js_dedup *dedup, uint64_t time_ns, uint32_t most)
{
    dedup->since_ns = time_ns > dedup->since_ns ? time_ns : dedup->since_ns;
    while (rb_js_dedup_oldest(dedup) <= dedup->since_ns && !rb_list_empty(&dedup->order)) {
        if (most-- == 0) {
            return true;
        }
        drop_seen(dedup, RB_CONTAINER(dedup->order.next, struct seen, link));
    }
    return false;
}

uint64_t rb_js_dedup_oldest(const struct rb_js_dedup *dedup)
{
    return rb_list_empty(&dedup->order)
               ? UINT64_MAX
               : RB_CONTAINER(dedup->order.next, struct seen, link)->time_ns;
}

bool rb_js_dedup_save(const struct rb_js_dedup *dedup, struct rb_js_saved_place *place,
                      struct rb_out *out, uint32_t *steps)
{
    if (rb_js_saved_begin(place, out)) {
        place->item = dedup->order.next;
    }
    for (; place->item != &dedup->order; (*steps)--) {
        if (*steps == 0) {
            return false;
        }
        const struct seen *seen = RB_CONTAINER(place->item, const struct seen, link);
        place->item = seen->link.next;
        if (seen->time_ns > dedup->since_ns) {
            rb_js_put_number(out, seen->time_ns);
            rb_js_put_number(out, seen->seq);
            rb_js_put_text(out, rb_slice_of(seen->id, seen->len));
            place->count++;
        }
    }
    rb_js_saved_end(place, out);
    return true;
}

enum rb_err rb_js_dedup_load(struct rb_js_dedup *dedup, struct rb_reader *reader)
{
    uint64_t time_ns = rb_read_u64(reader), seq = rb_read_u64(reader);
    struct rb_slice id = rb_js_get_text(reader);
    if (!rb_reader_ok(reader) || rb_js_dedup_find(dedup, id) != 0) {
        return RB_ERR_CORRUPT;
    }
    return rb_js_dedup_add(dedup, id, seq, time_ns) ? RB_OK : RB_ERR_MEMORY;
}

/* `to` has nothing. */
static void move(struct rb_js_dedup *to, struct rb_js_dedup *from)
{
    *to = *from;
    rb_list_init(&to->order);
    rb_list_splice(&to->order, &from->order);
}

void rb_js_dedup_swap(struct rb_js_dedup *a, struct rb_js_dedup *b)
{
    struct rb_js_dedup was;
    move(&was, a);
    move(a, b);
    move(b, &was);
}
