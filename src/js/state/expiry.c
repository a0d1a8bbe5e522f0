/* expiry.c - messages that expire (expiry.h). */
#include "js/state/expiry.h"

#include <string.h>

#include "js/group/saved.h"

#define EXPIRY_CHECKS 64 /* messages checked in one call */
/* Marks a saved due time of a stream that allows no TTL. Release 0.3.0 obeys each due time whatever
 * the configuration says, and reads a marked one as a time after the year 2400. */
#define INACTIVE (UINT64_C(3) << 62)

void rb_js_expiry_init(struct rb_js_expiry *expiry, struct rb_budget *budget)
{
    *expiry = (struct rb_js_expiry){ .budget = budget };
}

static void free_seqs(struct rb_js_expiry *expiry, struct rb_js_seqs *seqs)
{
    rb_free(expiry->budget, seqs->items, seqs->cap * sizeof(uint64_t));
}

void rb_js_expiry_deinit(struct rb_js_expiry *expiry)
{
    rb_free(expiry->budget, expiry->heap.items, expiry->heap.cap * sizeof(struct rb_js_due));
    free_seqs(expiry, &expiry->forever);
    free_seqs(expiry, &expiry->quiet);
}

/* ---- ascending sequences ---- */

static bool add_seq(struct rb_js_expiry *expiry, struct rb_js_seqs *seqs, uint64_t seq)
{
    if (seqs->end == seqs->cap && seqs->begin > seqs->cap / 2) {
        memmove(seqs->items, seqs->items + seqs->begin,
                (seqs->end - seqs->begin) * sizeof(uint64_t));
        seqs->end -= seqs->begin;
        seqs->begin = 0;
    }
    if (seqs->end == seqs->cap && !RB_GROW(expiry->budget, seqs->items, seqs->cap, 16)) {
        return false;
    }
    seqs->items[seqs->end++] = seq;
    return true;
}

/* The place of the first sequence that is not below `seq`. */
static uint32_t place_of(const struct rb_js_seqs *seqs, uint64_t seq)
{
    uint32_t low = seqs->begin, high = seqs->end;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (seqs->items[middle] < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static bool has_seq(const struct rb_js_seqs *seqs, uint64_t seq)
{
    uint32_t at = place_of(seqs, seq);
    return at < seqs->end && seqs->items[at] == seq;
}

/* Drops sequences below `seq`. */
static void drop_below(struct rb_js_seqs *seqs, uint64_t seq)
{
    seqs->begin = place_of(seqs, seq);
}

bool rb_js_expiry_add_forever(struct rb_js_expiry *expiry, uint64_t seq)
{
    return add_seq(expiry, &expiry->forever, seq);
}

bool rb_js_expiry_add_quiet(struct rb_js_expiry *expiry, uint64_t seq)
{
    return add_seq(expiry, &expiry->quiet, seq);
}

bool rb_js_expiry_is_quiet(const struct rb_js_expiry *expiry, uint64_t seq)
{
    return has_seq(&expiry->quiet, seq);
}

/* ---- messages with a TTL ---- */

bool rb_js_expiry_add(struct rb_js_expiry *expiry, uint64_t due_ns, uint64_t seq)
{
    return rb_js_heap_push(&expiry->heap, expiry->budget, (struct rb_js_due){ due_ns, seq }, 16);
}

void rb_js_expiry_tidy(struct rb_js_expiry *expiry, const struct rb_msgstore *store)
{
    struct rb_msgstore_entry entry;
    if (expiry->tidy_at >= expiry->heap.len) {
        expiry->tidy_at = 0;
    }
    for (int i = 0; i < 2 && expiry->tidy_at < expiry->heap.len; i++) {
        uint32_t at = expiry->tidy_at;
        if (rb_msgstore_find(store, expiry->heap.items[at].seq, &entry)) {
            expiry->tidy_at++;
        } else {
            rb_js_heap_remove(&expiry->heap, at);
        }
    }
}

/* ---- what is due ---- */

enum expiry_found { FOUND_NONE, FOUND, FOUND_LATER /* not among those checked so far */ };

/* The oldest message to which max_age applies. */
static enum expiry_found find_oldest(struct rb_js_expiry *expiry, const struct rb_msgstore *store,
                                     uint64_t *ret_seq, uint64_t *ret_ns)
{
    struct rb_msgstore_entry entry;
    for (int i = 0; i < EXPIRY_CHECKS; i++) {
        uint64_t seq = rb_msgstore_next(store, expiry->age_seq);
        if (seq == 0 || !rb_msgstore_find(store, seq, &entry)) {
            return FOUND_NONE;
        }
        expiry->age_seq = seq;
        if (!has_seq(&expiry->forever, seq)) {
            *ret_seq = seq;
            *ret_ns = entry.time_ns;
            return FOUND;
        }
        expiry->age_seq = seq + 1;
    }
    return FOUND_LATER;
}

bool rb_js_expiry_next(struct rb_js_expiry *expiry, const struct rb_msgstore *store,
                       const struct rb_js_stream_config *config, uint64_t now_ns, uint64_t *ret_seq)
{
    const uint64_t max_age_ns = (uint64_t)config->max_age;
    struct rb_msgstore_entry entry;
    uint64_t time_ns;
    *ret_seq = 0;
    for (int i = 0;
         config->allow_msg_ttl && expiry->heap.len > 0 && expiry->heap.items[0].due_ns <= now_ns;
         i++) {
        if (i == EXPIRY_CHECKS) {
            return true;
        }
        uint64_t seq = expiry->heap.items[0].seq;
        rb_js_heap_remove(&expiry->heap, 0);
        if (rb_msgstore_find(store, seq, &entry)) {
            *ret_seq = seq;
            return true;
        }
    }
    uint64_t seq;
    switch (max_age_ns == 0 ? FOUND_NONE : find_oldest(expiry, store, &seq, &time_ns)) {
    case FOUND:
        *ret_seq = time_ns + max_age_ns <= now_ns ? seq : 0;
        return *ret_seq != 0;
    case FOUND_LATER:
        return true;
    default:
        return false;
    }
}

uint64_t rb_js_expiry_due(struct rb_js_expiry *expiry, const struct rb_msgstore *store,
                          const struct rb_js_stream_config *config)
{
    const uint64_t max_age_ns = (uint64_t)config->max_age;
    struct rb_msgstore_entry entry;
    uint64_t seq, time_ns;
    for (int i = 0; i < EXPIRY_CHECKS && expiry->heap.len > 0 &&
                    !rb_msgstore_find(store, expiry->heap.items[0].seq, &entry);
         i++) {
        rb_js_heap_remove(&expiry->heap, 0);
    }
    uint64_t due =
        config->allow_msg_ttl && expiry->heap.len > 0 ? expiry->heap.items[0].due_ns : UINT64_MAX;
    switch (max_age_ns == 0 ? FOUND_NONE : find_oldest(expiry, store, &seq, &time_ns)) {
    case FOUND:
        return time_ns + max_age_ns < due ? time_ns + max_age_ns : due;
    /* the next command continues */
    case FOUND_LATER:
        return 0;
    default:
        return due;
    }
}

void rb_js_expiry_again(struct rb_js_expiry *expiry)
{
    expiry->age_seq = 0;
}

void rb_js_expiry_purged(struct rb_js_expiry *expiry, const struct rb_msgstore *store)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(store, &state);
    if (state.messages == 0) {
        expiry->heap.len = 0;
    }
    drop_below(&expiry->forever, state.first_seq);
    drop_below(&expiry->quiet, state.first_seq);
}

static bool save_seqs(const struct rb_js_seqs *seqs, struct rb_js_saved_place *place,
                      struct rb_out *out, uint32_t *steps)
{
    if (rb_js_saved_begin(place, out)) {
        place->index = seqs->begin;
    }
    for (; place->index < seqs->end; (*steps)--) {
        if (*steps == 0) {
            return false;
        }
        rb_js_put_number(out, seqs->items[place->index++]);
        place->count++;
    }
    rb_js_saved_end(place, out);
    return true;
}

static bool save_heap(const struct rb_js_expiry *expiry, bool allows_ttl,
                      struct rb_js_saved_place *place, struct rb_out *out, uint32_t *steps)
{
    (void)rb_js_saved_begin(place, out);
    for (; place->index < expiry->heap.len; (*steps)--) {
        if (*steps == 0) {
            return false;
        }
        const struct rb_js_due *due = &expiry->heap.items[place->index++];
        const bool marks = !allows_ttl && (due->due_ns & INACTIVE) == 0; /* else it is after 2116 */
        rb_js_put_number(out, marks ? due->due_ns | INACTIVE : due->due_ns);
        rb_js_put_number(out, due->seq);
        place->count++;
    }
    rb_js_saved_end(place, out);
    return true;
}

bool rb_js_expiry_save(const struct rb_js_expiry *expiry, bool allows_ttl, uint32_t *list,
                       struct rb_js_saved_place *place, struct rb_out *out, uint32_t *steps)
{
    while (*list < 3) {
        bool done = *list == 0   ? save_heap(expiry, allows_ttl, place, out, steps)
                    : *list == 1 ? save_seqs(&expiry->forever, place, out, steps)
                                 : save_seqs(&expiry->quiet, place, out, steps);
        if (!done) {
            return false;
        }
        (*list)++;
    }
    *list = 0;
    return true;
}

enum rb_err rb_js_expiry_load_seq(struct rb_js_expiry *expiry, struct rb_js_seqs *seqs,
                                  struct rb_reader *reader)
{
    uint64_t seq = rb_read_u64(reader), last = seqs->end == 0 ? 0 : seqs->items[seqs->end - 1];
    if (!rb_reader_ok(reader) || seq <= last) {
        return RB_ERR_CORRUPT;
    }
    return add_seq(expiry, seqs, seq) ? RB_OK : RB_ERR_MEMORY;
}

enum rb_err rb_js_expiry_load_due(struct rb_js_expiry *expiry, struct rb_reader *reader)
{
    uint64_t due_ns = rb_read_u64(reader), seq = rb_read_u64(reader);
    if (!rb_reader_ok(reader)) {
        return RB_ERR_CORRUPT;
    }
    due_ns -= due_ns >= INACTIVE ? INACTIVE : 0;
    return rb_js_expiry_add(expiry, due_ns, seq) ? RB_OK : RB_ERR_MEMORY;
}
