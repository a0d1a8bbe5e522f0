/* order.c - the leader's view of order per key (order.h): which message goes next.
 *
 *   (no key) --a message is delivered--> BUSY --it is settled; none is held-------------> (no key)
 *                                        ^  `--some are held--> READY
 *                                        `--the first of them is delivered--'
 *
 * 1. A key is READY exactly when it is in `ready`, which has space for all keys. next_seq moves only while no key is
 *    READY. So the oldest message goes first, and there are hardly more keys than max_ack_pending.
 * 2. A key goes on when the ack is applied, so no leader delivers a message after a later one of its key.
 * 3. A key lists its first held messages. When they are used up, the *search* reads on from `from`, and lists what
 *    it finds for all keys that *follow* it. Keys that advance together thus read each message once.
 */
#include "js/delivery/order.h"

#include <string.h>

#include "base/duration.h"
#include "base/number.h"
#include "js/delivery/delivery_inside.h"
#include "js/stream/metadata.h"
#include "ringbus/check.h"

#define READY_FIRST 16u

/* ---- keys ---- */

/* NULL: memory refused. */
static struct rb_js_key *need_key(struct rb_js_order *order, uint64_t hash)
{
    bool fits =
        order->own.map.count < order->ready.cap ||
        RB_GROW(order->own.pools->budget, order->ready.items, order->ready.cap, READY_FIRST);
    return fits ? rb_js_keys_need(&order->own, hash) : NULL;
}

static void make_ready(struct rb_js_order *order, const struct rb_js_key *key)
{
    const struct rb_js_due item = { rb_js_key_first(key), key->hash };
    bool pushed = rb_js_heap_push(&order->ready, order->own.pools->budget, item, READY_FIRST);
    rb_assert(pushed); /* invariant 1 */
}

static void ready_or_remove(struct rb_js_order *order, struct rb_js_key *key)
{
    if (key->held > 0) {
        make_ready(order, key);
    } else {
        rb_js_keys_remove(&order->own, key);
    }
}

/* `seq` is the first held message that is not listed. False: there is no space. */
static bool list(struct rb_js_key *key, uint64_t seq)
{
    bool fits = key->listed_count < RB_JS_KEY_LISTED_MAX;
    if (fits) {
        key->listed[key->listed_count++] = seq;
    }
    key->from = seq + fits;
    return fits;
}

/* The message ceases to be held. */
static void unhold(struct rb_js_order *order, struct rb_js_key *key, uint64_t seq)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < key->listed_count; i++) {
        key->listed[kept] = key->listed[i];
        kept += key->listed[i] != seq;
    }
    key->listed_count = kept;
    rb_js_keys_set_held(&order->own, key, key->held - 1);
}

/* False: a damaged store has lost the message. */
static bool hash_of(const struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry,
                    uint64_t *ret_hash)
{
    *ret_hash = entry->consumer_seq & ~RB_JS_REMOVED_KEY;
    return rb_js_unacked_removed(entry) || rb_js_held_hash(consumer, entry->seq, ret_hash);
}

/* ---- the view ---- */

bool rb_js_order_open(struct rb_js_consumer *consumer, uint32_t *steps)
{
    struct rb_js_order *order = consumer->leader->order;
    order->copied = order->copied == NULL ? &consumer->applied.held->keys.all : order->copied;
    for (; !order->open && *steps > 0; (*steps)--) {
        const struct rb_js_unacked_entry *entry =
            rb_js_unacked_from(&consumer->applied.unacked, order->opened_seq + 1);
        const struct rb_js_key *logged = NULL;
        uint64_t hash;
        if (entry != NULL) {
            order->opened_seq = entry->seq;
            (void)hash_of(consumer, entry, &hash);
        } else if (order->copied->next != &consumer->applied.held->keys.all) {
            order->copied = order->copied->next;
            logged = RB_CONTAINER(order->copied, struct rb_js_key, link);
            hash = logged->hash;
        } else {
            order->open = true;
            break;
        }
        struct rb_js_key *key = need_key(order, hash);
        if (key == NULL) {
            rb_js_consumer_go_offline(consumer);
            return true;
        }
        key->unacked += entry != NULL;
        if (logged != NULL) {
            key->from = logged->from;
            rb_js_keys_set_held(&order->own, key, logged->held);
        }
        if (key->unacked == 0) {
            make_ready(order, key);
        }
    }
    return order->open;
}

void rb_js_order_shut(struct rb_js_consumer *consumer)
{
    struct rb_js_order *order = consumer->leader->order;
    rb_js_keys_clear(&order->own);
    rb_free(order->own.pools->budget, order->ready.items,
            order->ready.cap * sizeof(*order->ready.items));
    rb_msgstore_cursor_destroy(consumer->applied.held->cursor);
    consumer->applied.held->cursor = NULL;
    order->ready = (struct rb_js_heap){ 0 };
    order->open = false;
    order->opened_seq = 0;
    order->copied = NULL;
    order->chosen = order->unsent = NULL;
    memset(&order->search, 0, sizeof(order->search));
}

void rb_js_order_clear(struct rb_js_consumer *consumer)
{
    rb_js_order_shut(consumer);
    rb_js_keys_clear(&consumer->applied.held->keys);
    consumer->applied.held->recount_seq = 0;
}

/* ---- held messages ---- */

/* True if the key has no message that the search has passed without listing it. */
static bool follows(const struct rb_js_order *order, const struct rb_js_key *key)
{
    return key->from >= order->search.begin && key->left_search != order->search.number;
}

/* Invariant 3. */
static void search(struct rb_js_consumer *consumer, struct rb_js_key *wanted)
{
    struct rb_js_order *order = consumer->leader->order;
    uint64_t seq, hash;
    if (!follows(order, wanted) || wanted->from > order->search.at) {
        order->search.number++;
        order->search.begin = order->search.at = wanted->from;
    }
    while (wanted->listed_count < RB_JS_KEY_LISTED_MAX && wanted->listed_count < wanted->held &&
           rb_js_held_find(consumer, order->search.at, &order->steps, &seq)) {
        if (seq == 0 || seq >= consumer->next_seq) { /* a damaged store has lost the others */
            consumer->leader->pending -= wanted->held - wanted->listed_count;
            rb_js_keys_set_held(&order->own, wanted, wanted->listed_count);
            return;
        }
        order->search.at = seq + 1;
        (void)rb_js_held_hash(consumer, seq, &hash);
        struct rb_js_key *key = rb_js_keys_find(&order->own, hash);
        if (key != NULL && key->listed_count < key->held && seq >= key->from &&
            follows(order, key) && rb_js_unacked_find(&consumer->applied.unacked, seq) == NULL &&
            !list(key, seq)) {
            key->left_search = order->search.number;
        }
    }
    wanted->from = order->search.at;
}

/* The READY key with the oldest message, which is listed. NULL: there is none, or the steps are used up. */
static struct rb_js_key *first_ready(struct rb_js_consumer *consumer)
{
    struct rb_js_order *order = consumer->leader->order;
    while (order->ready.len > 0) {
        const struct rb_js_due top = order->ready.items[0];
        struct rb_js_key *key = rb_js_keys_find(&order->own, top.seq);
        if (key->listed_count > 0 && key->listed[0] == top.due_ns) {
            return key;
        }
        if (order->steps == 0) {
            break;
        }
        if (key->listed_count == 0 && key->held > 0) {
            search(consumer, key);
        }
        order->steps -= order->steps > 0;
        rb_js_heap_remove(&order->ready, 0);
        ready_or_remove(order, key);
    }
    return NULL;
}

/* The held messages of a BUSY key are above its unacked one. */
void rb_js_order_begin(struct rb_js_consumer *consumer)
{
    struct rb_js_order *order = consumer->leader->order;
    if (!order->open) {
        return;
    }
    order->steps = rb_js_consumer_js(consumer)->core->chores.slice_steps;
    (void)first_ready(consumer);
    const struct rb_js_unacked_entry *first = rb_js_unacked_first(&consumer->applied.unacked);
    uint64_t floor = first != NULL ? first->seq - 1 : consumer->delivered.stream_seq;
    if (order->ready.len > 0 && order->ready.items[0].due_ns <= floor) {
        floor = order->ready.items[0].due_ns - 1;
    }
    consumer->ack_floor.stream_seq = rb_max(floor, consumer->ack_floor.stream_seq);
}

void rb_js_order_show_floor(struct rb_js_consumer *consumer)
{
    const struct rb_js_unacked_table *table = &consumer->applied.unacked;
    uint64_t floor = consumer->delivered.consumer_seq;
    rb_js_order_begin(consumer);
    for (const struct rb_js_unacked_entry *entry = rb_js_unacked_first(table); entry != NULL;
         entry = rb_js_unacked_after(table, entry)) {
        floor = entry->consumer_seq <= floor ? entry->consumer_seq - 1 : floor;
    }
    consumer->ack_floor.consumer_seq = floor;
}

/* ---- new messages ---- */

static void hold(struct rb_js_consumer *consumer, struct rb_js_key *key, uint64_t seq)
{
    struct rb_js_order *order = consumer->leader->order;
    if (key->listed_count == key->held) {
        (void)list(key, seq);
    }
    rb_js_keys_set_held(&order->own, key, key->held + 1);
    rb_js_deliveries_record(consumer, RB_JS_RANGE_HELD, seq, 1);
    consumer->next_seq = seq + 1;
}

/* Holds the messages of BUSY keys up to the first one of another key, and returns that; 0: none so far. */
static uint64_t pass_busy(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js_order *order = leader->order;
    uint64_t seq, hash;
    while (!rb_js_order_blocked(consumer)) {
        rb_msgstore_charge(consumer->stream->store, &order->steps);
        if (order->steps == 0 ||
            !rb_msgstore_cursor_find(consumer->cursor, consumer->next_seq, &order->steps, &seq)) {
            leader->run_again = true;
            break;
        }
        order->steps -= order->steps > 0;
        if (seq == 0 || !rb_js_held_hash(consumer, seq, &hash)) {
            rb_assert_slow(leader->pending == order->own.held); /* the count is exact */
            leader->pending = order->own.held;
            break;
        }
        struct rb_js_key *key = rb_js_deliveries_reserve(consumer) ? need_key(order, hash) : NULL;
        if (key == NULL) {
            rb_js_consumer_retry(consumer, RB_SECOND_NS);
            break;
        }
        if (key->unacked == 0) {
            order->unsent = order->chosen = key;
            return seq;
        }
        hold(consumer, key, seq);
    }
    return 0;
}

uint64_t rb_js_order_next(struct rb_js_consumer *consumer)
{
    struct rb_js_order *order = consumer->leader->order;
    if (!order->open) {
        return 0;
    }
    if (order->unsent != NULL) {
        rb_js_keys_remove(&order->own, order->unsent);
        order->unsent = NULL;
    }
    order->chosen = first_ready(consumer);
    if (order->chosen != NULL) {
        return order->chosen->listed[0];
    }
    consumer->leader->run_again |= order->ready.len > 0;
    return order->ready.len > 0 ? 0 : pass_busy(consumer);
}

void rb_js_order_delivered(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_order *order = consumer->leader->order;
    order->chosen->unacked++;
    order->unsent = NULL;
    if (seq < consumer->next_seq) {
        rb_assert(order->ready.items[0].seq == order->chosen->hash);
        rb_js_heap_remove(&order->ready, 0);
        unhold(order, order->chosen, seq);
    }
}

bool rb_js_order_blocked(const struct rb_js_consumer *consumer)
{
    const struct rb_js_order *order = consumer->leader->order;
    return order->ready.len == 0 && (consumer->leader->pending == order->own.held ||
                                     consumer->applied.unacked.live >= RB_JS_KEYS_MAX);
}

/* ---- applied commands ---- */

void rb_js_order_settled(struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry)
{
    struct rb_js_order *order = consumer->leader->order;
    uint64_t hash;
    if (order->open && hash_of(consumer, entry, &hash)) {
        struct rb_js_key *key = rb_js_keys_find(&order->own, hash);
        if (key != NULL && --key->unacked == 0) {
            ready_or_remove(order, key);
        }
        rb_js_consumer_ready(consumer); /* also without a client, for the ack floor */
    }
}

void rb_js_order_forget(struct rb_js_consumer *consumer, uint64_t seq, uint64_t hash)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js_key *key = rb_js_keys_find(&leader->order->own, hash);
    const struct rb_js_unacked_entry *entry = rb_js_unacked_find(&consumer->applied.unacked, seq);
    if (entry != NULL && key != NULL) {
        key->removed_delivery = entry->consumer_seq;
    } else if (seq < consumer->next_seq && rb_js_key_holds(key, seq)) {
        unhold(leader->order, key, seq);
        leader->pending--;
    }
}

uint64_t rb_js_order_first_delivery(const struct rb_js_consumer *consumer,
                                    const struct rb_js_unacked_entry *entry)
{
    if (!rb_js_unacked_removed(entry)) {
        return entry->consumer_seq;
    }
    const struct rb_js_key *key =
        rb_js_keys_find(&consumer->leader->order->own, entry->consumer_seq & ~RB_JS_REMOVED_KEY);
    return key == NULL ? 0 : key->removed_delivery;
}
