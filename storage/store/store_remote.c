/* store_remote.c - messages whose bodies are in a bucket (ringbus/msgremote.h).
 *
 * 1. A *stub* stands in the table of segments for the messages of evicted ones. It has their counts, and no file.
 * 2. A stub is `missing` as well, so nothing reads, writes, compacts or cuts it.
 * 3. store->live_bytes leaves stubs out; store->remote_bytes is their sum.
 */
#include "ringbus/msgremote.h"

#include "ringbus/msgstage.h"
#include "storage/store/store_inside.h"

#define STUB_SERIAL UINT64_MAX /* no file has it; an opening takes the next serial from the files */
#define STUB_BYTES_MAX (1u << 30)
#define EVICTIONS_MAX 16u /* segments in one call */
#define LIMIT_PARTS 4u    /* segments within the local limit */
#define SEGMENT_BYTES_LEAST (16u << 10)

/* ---- questions ---- */

uint64_t rb_msgremote_local_bytes(const struct rb_msgstore *store)
{
    return store->remote_bytes == 0 ? UINT64_MAX : store->live_bytes;
}

uint64_t rb_msgremote_appended_bytes(const struct rb_msgstore *store)
{
    return store->appended;
}

uint64_t rb_msgremote_held_bytes(const struct rb_msgstore *store)
{
    uint64_t bytes = 0;
    RB_LIST_EACH (const struct store_segment, segment, &store->dead, dead_link) {
        bytes += segment->file_bytes - segment->hole_bytes;
    }
    return bytes;
}

bool rb_msgremote_has(struct rb_msgstore *store, uint64_t seq)
{
    const struct store_segment *const segment = rb_store_segment_of(store, seq);
    return segment != NULL && segment->remote;
}

/* The first sequence of the segment behind segments[at]. */
static uint64_t end_of_segment(const struct rb_msgstore *store, uint32_t at)
{
    return at + 1 < store->segment_count ? store->segments[at + 1]->first_seq : UINT64_MAX;
}

uint64_t rb_msgremote_next_local(struct rb_msgstore *store, uint64_t seq)
{
    while ((seq = rb_index_next(store->index, seq)) != 0 && rb_msgremote_has(store, seq)) {
        uint32_t at = rb_store_segment_number(store, rb_store_segment_of(store, seq));
        while (at < store->segment_count && store->segments[at]->remote) {
            at++;
        }
        if (at == store->segment_count) {
            return 0;
        }
        seq = store->segments[at]->first_seq;
    }
    return seq;
}

bool rb_msgremote_forgot(const struct rb_msgstore *store)
{
    return store->scanned;
}

/* ---- reading ---- */

enum rb_err rb_store_get_remote(struct rb_msgstore *store, uint64_t seq,
                                struct rb_msgstore_wait *wait, struct rb_message *ret_message)
{
    const struct rb_msgstore_home_options *const options = &store->home->options;
    if (options->get_remote == NULL) {
        return RB_ERR_CORRUPT;
    }
    const bool waits = wait != NULL && !wait->waiting;
    const enum rb_err err =
        options->get_remote(store->owner, seq, waits ? wait->reading : RB_READS_CACHE, ret_message);
    if (err != RB_ERR_BUSY && err != RB_ERR_MEMORY) {
        return err;
    }
    if (waits) {
        rb_store_wait_in(store, err == RB_ERR_BUSY ? &store->remote_waits : NULL, wait);
    }
    return RB_ERR_BUSY;
}

void rb_msgremote_wake(struct rb_msgstore *store)
{
    rb_store_end_waits(store->home, &store->remote_waits);
}

/* ---- evicting ---- */

static enum rb_err make_stub(struct rb_msgstore *store, uint64_t first_seq,
                             struct store_segment **ret_stub)
{
    const enum rb_err err = rb_store_segment_create(store, STUB_SERIAL, first_seq, ret_stub);
    if (err == RB_OK) {
        (*ret_stub)->remote = (*ret_stub)->missing = (*ret_stub)->sealed = true;
        (*ret_stub)->packs = false;
    }
    return err;
}

static bool has_stub_room(const struct store_segment *segment)
{
    return segment != nullptr && segment->remote && segment->live_bytes <= STUB_BYTES_MAX;
}

static bool evict_segment(struct rb_msgstore *store, uint32_t at)
{
    struct store_segment *const segment = store->segments[at];
    struct store_segment *stub = at == 0 ? NULL : store->segments[at - 1];
    const uint32_t bytes = segment->live_bytes, count = segment->live_count;
    const bool is_new = !has_stub_room(stub);
    if (is_new && make_stub(store, segment->first_seq, &stub) != RB_OK) {
        return false;
    }
    segment->live_bytes = segment->live_count = 0;
    rb_store_segment_die(segment);
    if (is_new) {
        const enum rb_err err = rb_store_segment_insert(store, at, stub); /* in the freed place */
        rb_assert(err == RB_OK);
    }
    stub->live_bytes += bytes;
    stub->live_count += count;
    store->live_bytes -= bytes;
    store->remote_bytes += bytes;
    store->changes++;
    if (store->damaged_count > 0) {
        rb_store_mend_evicted(store);
    }
    return true;
}

bool rb_msgremote_evict(struct rb_msgstore *store, const struct rb_msgremote_limits *limits)
{
    store->segment_bytes_max = rb_max(limits->local_bytes / LIMIT_PARTS, SEGMENT_BYTES_LEAST);
    for (uint32_t i = 0; i < EVICTIONS_MAX; i++) {
        const uint64_t first_seq = rb_msgremote_next_local(store, 1);
        struct store_segment *const segment =
            first_seq == 0 || store->halted ? NULL : rb_store_segment_of(store, first_seq);
        if (segment == NULL) {
            return false;
        }
        const uint64_t young_seq =
            limits->before_ns == 0 ? first_seq
                                   : rb_index_at_time(store->index, rb_index_us(limits->before_ns));
        const bool is_large = store->live_bytes > limits->local_bytes;
        if (!is_large && young_seq == first_seq) {
            return false;
        }
        if (!segment->sealed) {
            if (rb_msgstage_busy(store)) {
                return false;
            }
            rb_store_segment_seal(segment);
        }
        const uint32_t at = rb_store_segment_number(store, segment);
        const uint64_t end_seq = end_of_segment(store, at);
        const bool is_old = young_seq == 0 || young_seq >= end_seq;
        const uint64_t uncopied_seq = limits->through_seq >= store->last_seq
                                          ? 0
                                          : rb_index_next(store->index, limits->through_seq + 1);
        if ((!is_large && !is_old) || (uncopied_seq != 0 && uncopied_seq < end_seq) ||
            !evict_segment(store, at)) {
            return false;
        }
    }
    return true;
}

enum rb_err rb_msgremote_append(struct rb_msgstore *store, const struct rb_message *message,
                                uint32_t bytes)
{
    if (message->seq <= store->last_seq || !rb_store_message_fits(message) ||
        store->open != nullptr) {
        return RB_ERR_INVALID;
    }
    struct store_segment *stub =
        store->segment_count == 0 ? nullptr : store->segments[store->segment_count - 1];
    enum rb_err err = RB_OK;
    if (!has_stub_room(stub) && (err = make_stub(store, message->seq, &stub)) == RB_OK &&
        (err = rb_store_segment_insert(store, store->segment_count, stub)) != RB_OK) {
        rb_store_segment_free(stub);
    }
    const struct rb_index_message entry = { .seq = message->seq,
                                            .time_us = rb_index_us(message->time_ns),
                                            .bytes = bytes,
                                            .subject = message->subject };
    err = err == RB_OK ? rb_index_append(store->index, &entry) : err;
    if (err == RB_OK) {
        stub->live_bytes += rb_store_cost(store, bytes);
        stub->live_count++;
        store->remote_bytes += rb_store_cost(store, bytes);
        store->last_seq = message->seq;
        store->changes++;
    }
    return err;
}

/* ---- putting back ---- */

enum rb_err rb_msgremote_put_back(struct rb_msgstore *store, const struct rb_message *message)
{
    struct rb_index_message entry;
    struct store_segment *const stub = rb_store_segment_of(store, message->seq);
    store->segment_bytes_max = UINT64_MAX;
    if (stub == NULL || !stub->remote || !rb_index_find(store->index, message->seq, &entry)) {
        return RB_OK;
    }
    if (rb_index_next(store->index, stub->first_seq) != message->seq ||
        !rb_store_message_fits(message)) {
        return RB_ERR_INVALID;
    }
    entry.seq = message->seq;
    store->changes++;
    return rb_store_move_message(store, stub, &entry, message, 0,
                                 end_of_segment(store, rb_store_segment_number(store, stub)));
}
