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

struct wish {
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

static struct key key_of(const struct wish *wish)
{
    return (struct key){ .account = wish->account,
                         .subject = rb_slice_of(wish->text, wish->subject_len),
                         .queue = rb_slice_of(wish->text + wish->subject_len, wish->queue_len) };
}

static uint64_t wish_hash(const void *item)
{
    struct key key = key_of(item);
    return hash_key(&key);
}

/* `bytes` are a struct key. */
static bool wish_equal(const void *item, struct rb_slice bytes)
{
    struct key own = key_of(item), key;
    memcpy(&key, bytes.ptr, sizeof(key));
    return own.account == key.account && rb_slice_equal(own.subject, key.subject) &&
           rb_slice_equal(own.queue, key.queue);
}

void rb_route_wishes_init(struct rb_route *route)
{
    rb_map_init(&route->wishes, route->conn.core->budget, 0, wish_equal, wish_hash);
}

static void free_wish(struct rb_budget *budget, struct wish *wish)
{
    for (struct origin *origin = wish->origins, *next; origin != NULL; origin = next) {
        next = origin->next;
        rb_free(budget, origin, sizeof(*origin) + origin->len);
    }
    rb_free(budget, wish, sizeof(*wish) + wish->subject_len + wish->queue_len);
}

void rb_route_wishes_deinit(struct rb_route *route)
{
    uint32_t at = 0;
    for (struct wish *wish; (wish = rb_map_next(&route->wishes, &at)) != NULL;) {
        free_wish(route->conn.core->budget, wish);
    }
    rb_map_deinit(&route->wishes);
}

static struct wish *add_wish(struct rb_route *route, const struct key *key, uint32_t plain)
{
    struct rb_budget *budget = route->conn.core->budget;
    struct wish *wish = rb_alloc(budget, sizeof(*wish) + key->subject.len + key->queue.len);
    if (wish == NULL) {
        return NULL;
    }
    *wish = (struct wish){ .account = key->account,
                           .plain = plain,
                           .subject_len = key->subject.len,
                           .queue_len = key->queue.len };
    memcpy(wish->text, key->subject.ptr, key->subject.len);
    if (key->queue.len > 0) {
        memcpy(wish->text + key->subject.len, key->queue.ptr, key->queue.len);
    }
    if (rb_map_insert(&route->wishes, hash_key(key), wish) != RB_OK) {
        free_wish(budget, wish);
        return NULL;
    }
    return wish;
}

/* False: memory refused. */
static bool set_origin(struct rb_budget *budget, struct wish *wish, struct rb_slice name,
                       uint32_t weight)
{
    struct origin **at = &wish->origins;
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
    if (origin != NULL && weight == 0) {
        *at = origin->next;
        rb_free(budget, origin, sizeof(*origin) + origin->len);
    } else if (origin != NULL) {
        origin->weight = weight;
    }
    return true;
}

uint32_t rb_route_merge_interest(struct rb_route *route, struct rb_account *account,
                                 const struct rb_route_op *op, uint32_t weight)
{
    struct rb_budget *budget = route->conn.core->budget;
    const struct key key = { .account = account->id, .subject = op->subject, .queue = op->queue };
    if (op->origin.len == 0 && route->wishes.count == 0) {
        return weight;
    }
    struct wish *wish = rb_map_find(&route->wishes, hash_key(&key), rb_slice_of(&key, sizeof(key)));
    if (wish == NULL && op->origin.len == 0) {
        return weight;
    }
    if (wish == NULL) {
        wish = add_wish(route, &key,
                        rb_sublist_dest_weight(account->sublist, op->subject, op->queue,
                                               RB_DEST_PEERS + route->ref.peer));
    }
    if (wish != NULL && op->origin.len == 0) {
        wish->plain = weight;
    } else if (wish == NULL || !set_origin(budget, wish, op->origin, weight)) {
        rb_conn_want_end(&route->conn, RB_CLOSE_MEMORY, true);
        return weight;
    }
    uint32_t sum = wish->plain;
    for (const struct origin *origin = wish->origins; origin != NULL; origin = origin->next) {
        sum += origin->weight;
    }
    if (wish->origins == NULL) {
        (void)rb_map_remove(&route->wishes, hash_key(&key), wish);
        free_wish(budget, wish);
    }
    return op->queue.len == 0 ? sum > 0 : sum;
}
