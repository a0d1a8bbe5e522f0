/* store_pin.c - keeps removed messages for a reader that has yet to reach them (ringbus/msgpin.h).
 *
 * 1. Each unread message of a pin is in the index, or in the pin's heap with the place that it had when
 *    it was removed. Compaction moves only messages of the index, so that place stays right.
 * 2. A segment counts its messages in heaps. With any, a dead segment is still written and read.
 */
#include "ringbus/msgpin.h"

#include "storage/store/store_inside.h"

#define KEPT_FIRST 64u
#define ROOM_PARTS 8u /* of the budget, of which one stays free */

struct pinned_message {
    uint64_t seq;
    struct store_segment *segment;
    uint32_t place, bytes;
};

struct rb_msgpin {
    struct rb_list link; /* in store->pins while it keeps messages */
    struct rb_msgstore *store;
    struct rb_budget *budget;
    uint64_t seq, last_seq;      /* the unread range */
    uint64_t live_seq;           /* the index has no unread message below it */
    struct pinned_message *heap; /* the lowest sequence first */
    uint32_t count, cap;
    bool broken;
};

/* ---- the heap ---- */

static bool push(struct rb_msgpin *pin, struct pinned_message kept)
{
    if (pin->count == RB_MSGPIN_KEPT_MAX || !rb_budget_has_room(pin->budget, ROOM_PARTS) ||
        (pin->count == pin->cap && !RB_GROW(pin->budget, pin->heap, pin->cap, KEPT_FIRST))) {
        return false;
    }
    uint32_t at = pin->count++;
    for (; at > 0 && kept.seq < pin->heap[(at - 1) / 2].seq; at = (at - 1) / 2) {
        pin->heap[at] = pin->heap[(at - 1) / 2];
    }
    pin->heap[at] = kept;
    kept.segment->pinned_count++;
    return true;
}

static void unpin(struct store_segment *segment)
{
    if (--segment->pinned_count == 0 && segment->dead) {
        rb_store_segment_shed(segment);
    }
}

static void pop(struct rb_msgpin *pin)
{
    unpin(pin->heap[0].segment);
    const struct pinned_message last = pin->heap[--pin->count];
    uint32_t at = 0;
    for (uint32_t child = 1; child < pin->count; at = child, child = 2 * at + 1) {
        child += child + 1 < pin->count && pin->heap[child + 1].seq < pin->heap[child].seq;
        if (last.seq < pin->heap[child].seq) {
            break;
        }
        pin->heap[at] = pin->heap[child];
    }
    pin->heap[at] = last;
}

static void let_go(struct rb_msgpin *pin)
{
    while (pin->count > 0) {
        unpin(pin->heap[--pin->count].segment);
    }
    if (pin->heap != NULL) {
        rb_msgstore_home_discard(pin->store->home, pin->heap, pin->cap * sizeof(*pin->heap));
    }
    pin->heap = NULL;
    pin->broken = true;
    rb_list_remove(&pin->link);
}

/* ---- for the rest of the store ---- */

/* True if only newer messages than the pin's are left of the subject when `seq` goes. */
static bool is_replaced(const struct rb_msgpin *pin, uint64_t seq)
{
    struct rb_msgstore *const store = pin->store;
    const struct rb_slice subject = rb_msgstore_subject_of(store, seq, store->home->subject);
    return rb_msgstore_first(store, &subject, 1, 1) == seq &&
           rb_msgstore_first(store, &subject, 1, seq + 1) > pin->last_seq;
}

void rb_store_pins_keep(struct store_segment *segment, const struct rb_index_message *entry,
                        bool erase)
{
    const struct rb_list *const pins = &segment->store->pins;
    for (struct rb_list *at = pins->next, *next; at != pins; at = next) {
        struct rb_msgpin *const pin = RB_CONTAINER(at, struct rb_msgpin, link);
        next = at->next;
        if (entry->seq < pin->seq || entry->seq > pin->last_seq) {
            continue;
        }
        if (erase) {
            pin->broken = pin->broken || is_replaced(pin, entry->seq);
        } else if (!push(pin, (struct pinned_message){ entry->seq, segment, entry->place,
                                                       entry->bytes })) {
            let_go(pin);
        }
    }
}

void rb_store_pins_end(struct rb_msgstore *store)
{
    while (!rb_list_empty(&store->pins)) {
        let_go(RB_CONTAINER(store->pins.next, struct rb_msgpin, link));
    }
}

/* ---- for the reader ---- */

enum rb_err rb_msgpin_create(struct rb_msgstore *store, bool keeps, struct rb_msgpin **ret_pin)
{
    struct rb_msgpin *const pin = rb_alloc(store->home->budget, sizeof(*pin));
    if (pin == NULL) {
        return RB_ERR_MEMORY;
    }
    *pin = (struct rb_msgpin){
        .store = store, .budget = store->home->budget, .seq = 1, .last_seq = store->last_seq
    };
    rb_list_init(&pin->link);
    if (keeps) {
        rb_list_append(&store->pins, &pin->link);
    }
    *ret_pin = pin;
    return RB_OK;
}

void rb_msgpin_destroy(struct rb_msgpin *pin)
{
    if (pin != NULL) {
        let_go(pin);
        rb_free(pin->budget, pin, sizeof(*pin));
    }
}

static enum rb_err take_kept(struct rb_msgpin *pin, struct rb_msgstore_wait *wait,
                             struct rb_message *ret_message)
{
    const struct pinned_message kept = pin->heap[0];
    const struct rb_index_message entry = { .seq = kept.seq,
                                            .place = kept.place,
                                            .bytes = kept.bytes };
    const enum rb_err err = rb_store_get_at(kept.segment, &entry, wait, ret_message);
    if (err != RB_ERR_BUSY) {
        pop(pin);
    }
    return err;
}

/* The next unread sequence, which may be beyond the last. */
static uint64_t next_unread(struct rb_msgpin *pin, bool *ret_removed)
{
    const uint64_t kept_seq = pin->count > 0 ? pin->heap[0].seq : UINT64_MAX;
    if (pin->live_seq <= kept_seq && pin->live_seq <= pin->last_seq) { /* once for each gap */
        const uint64_t next =
            rb_msgstore_next(pin->store, pin->live_seq > pin->seq ? pin->live_seq : pin->seq);
        pin->live_seq = next == 0 ? UINT64_MAX : next;
    }
    *ret_removed = kept_seq < pin->live_seq;
    return *ret_removed ? kept_seq : pin->live_seq;
}

enum rb_err rb_msgpin_next(struct rb_msgpin *pin, struct rb_msgstore_wait *wait,
                           struct rb_message *ret_message)
{
    bool removed;
    const uint64_t seq = next_unread(pin, &removed);
    if (seq > pin->last_seq) {
        return RB_ERR_MISSING;
    }
    const enum rb_err err = removed ? take_kept(pin, wait, ret_message)
                                    : rb_msgstore_get(pin->store, seq, wait, ret_message);
    if (err == RB_ERR_BUSY) {
        return err;
    }
    ret_message->seq = seq;
    pin->seq = seq + 1;
    return err == RB_OK ? RB_OK : RB_ERR_CORRUPT;
}

void rb_msgpin_begin_at(struct rb_msgpin *pin, uint64_t seq)
{
    rb_assert(pin->count == 0 && pin->live_seq == 0);
    pin->seq = seq;
}

bool rb_msgpin_next_run(struct rb_msgpin *pin, uint64_t *ret_first_seq, uint64_t *ret_last_seq)
{
    bool removed;
    const uint64_t seq = next_unread(pin, &removed);
    if (seq > pin->last_seq) {
        return false;
    }
    *ret_first_seq = *ret_last_seq = seq;
    if (removed) {
        pop(pin);
    } else {
        const uint64_t gap_seq = rb_msgstore_next_gap(pin->store, seq);
        *ret_last_seq = gap_seq == 0 ? pin->last_seq : rb_min(gap_seq - 1, pin->last_seq);
    }
    pin->seq = *ret_last_seq + 1;
    return true;
}

bool rb_msgpin_any(const struct rb_msgstore *store)
{
    return !rb_list_empty(&store->pins);
}

bool rb_msgpin_broken(const struct rb_msgpin *pin)
{
    return pin->broken;
}
