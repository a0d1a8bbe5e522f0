/* origins.c - several origins of a peer's interest in one subject.
 *
 * A nats-server tells the interest of its leaf nodes separately from its clients', each with the
 * cluster of the leaf as origin, or "_". The end of one must not remove the others. Only subjects
 * that have an origin are kept here.
 */
#include "cluster/route/route_inside.h"

struct origin {
    struct origin *next;
    uint32_t weight;
    size_t len;
    uint8_t name[];
};

struct entry {
    uint32_t account, plain; /* weight without an origin */
    struct origin *origins;
    size_t subject_len, queue_len;
    uint8_t text[]; /* subject, queue */
};

struct key {
    uint32_t account;
    struct rb_slice subject, queue;
};

static uint64_t hash_key(const struct key *key)
{
    return rb_slice_hash(key->subject) ^ rb_slice_hash(key->queue) * 31 ^ key->account;
}

static struct key key_of(const struct entry *entry)
{
    return (struct key){ .account = entry->account,
                         .subject = rb_slice_of(entry->text, entry->subject_len),
                         .queue = rb_slice_of(entry->text + entry->subject_len, entry->queue_len) };
}

static uint64_t entry_hash(const void *item)
{
    struct key key = key_of(item);
    return hash_key(&key);
}

/* `bytes` are a struct key. */
static bool entry_equal(const void *item, struct rb_slice bytes)
{
    struct key own = key_of(item), key;
    memcpy(&key, bytes.ptr, sizeof(key));
    return own.account == key.account && rb_slice_equal(own.subject, key.subject) &&
           rb_slice_equal(own.queue, key.queue);
}

void rb_route_origins_init(struct rb_route *route)
{
    rb_map_init(&route->origins, route->link.conn.core->budget, 0, entry_equal, entry_hash);
}

static void free_entry(struct rb_budget *budget, struct entry *entry)
{
    for (struct origin *origin = entry->origins, *next; origin != NULL; origin = next) {
        next = origin->next;
        rb_free(budget, origin, sizeof(*origin) + origin->len);
    }
    rb_free(budget, entry, sizeof(*entry) + entry->subject_len + entry->queue_len);
}

void rb_route_origins_deinit(struct rb_route *route)
{
    uint32_t at = 0;
    for (struct entry *entry; (entry = rb_map_next(&route->origins, &at)) != NULL;) {
        free_entry(route->link.conn.core->budget, entry);
    }
    rb_map_deinit(&route->origins);
}

static struct entry *add_entry(struct rb_route *route, const struct key *key, uint32_t plain)
{
    struct rb_budget *budget = route->link.conn.core->budget;
    struct entry *entry = rb_alloc(budget, sizeof(*entry) + key->subject.len + key->queue.len);
    if (entry == NULL) {
        return NULL;
    }
    *entry = (struct entry){ .account = key->account,
                             .plain = plain,
                             .subject_len = key->subject.len,
                             .queue_len = key->queue.len };
    memcpy(entry->text, key->subject.ptr, key->subject.len);
    if (key->queue.len > 0) {
        memcpy(entry->text + key->subject.len, key->queue.ptr, key->queue.len);
    }
    if (rb_map_insert(&route->origins, hash_key(key), entry) != RB_OK) {
        free_entry(budget, entry);
        return NULL;
    }
    return entry;
}

/* False: memory refused. */
static bool set_origin(struct rb_budget *budget, struct entry *entry, struct rb_slice name,
                       uint32_t weight)
{
    struct origin **at = &entry->origins;
    while (*at != NULL && !rb_slice_equal(rb_slice_of((*at)->name, (*at)->len), name)) {
        at = &(*at)->next;
    }
    struct origin *origin = *at;
    if (origin == NULL && weight > 0) {
        origin = rb_alloc(budget, sizeof(*origin) + name.len);
        if (origin == NULL) {
            return false;
        }
        *origin = (struct origin){ .len = name.len };
        memcpy(origin->name, name.ptr, name.len);
        *at = origin;
    }
    if (weight > 0) {
        origin->weight = weight;
    } else if (origin != NULL) {
        *at = origin->next;
        rb_free(budget, origin, sizeof(*origin) + origin->len);
    }
    return true;
}

uint32_t rb_route_merge_interest(struct rb_route *route, struct rb_account *account,
                                 const struct rb_route_op *op, uint32_t weight)
{
    struct rb_budget *budget = route->link.conn.core->budget;
    const struct key key = { .account = account->id, .subject = op->subject, .queue = op->queue };
    if (op->origin.len == 0 && route->origins.count == 0) {
        return weight;
    }
    struct entry *entry =
        rb_map_find(&route->origins, hash_key(&key), rb_slice_of(&key, sizeof(key)));
    if (entry == NULL && op->origin.len == 0) {
        return weight;
    }
    if (entry == NULL) {
        entry = add_entry(route, &key,
                          rb_sublist_dest_weight(account->sublist, op->subject, op->queue,
                                                 RB_DEST_PEERS + route->id.ref.peer));
    }
    if (entry != NULL && op->origin.len == 0) {
        entry->plain = weight;
    } else if (entry == NULL || !set_origin(budget, entry, op->origin, weight)) {
        rb_conn_want_end(&route->link.conn, RB_CLOSE_MEMORY, true);
        return weight;
    }
    uint32_t sum = entry->plain;
    for (const struct origin *origin = entry->origins; origin != NULL; origin = origin->next) {
        sum += origin->weight;
    }
    if (entry->origins == NULL) {
        (void)rb_map_remove(&route->origins, hash_key(&key), entry);
        free_entry(budget, entry);
    }
    return op->queue.len == 0 ? sum > 0 : sum;
}
