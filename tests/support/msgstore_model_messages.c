/* msgstore_model_messages.c - the messages of a modelled store: storing, removing, reading,
 * searching by time and subject. */
#include <stdio.h>

#include "msgstore_model_inside.h"

#include "proto/subject.h"
#include "ringbus/check.h"

/** Index of the first message with this subject; the count if there is none. */
static size_t first_place(const struct rb_msgstore *store, struct rb_slice subject)
{
    size_t i = 0;
    while (i < store->now.count && !rb_slice_equal(subject_of(&store->now.messages[i]), subject)) {
        i++;
    }
    return i;
}

enum rb_err rb_msgstore_append(struct rb_msgstore *store, const struct rb_message *message)
{
    rb_assert(message->seq > store->now.last_seq && message->header_len <= message->payload.len);
    rb_assert(message->subject.len > 0 && message->subject.len <= RB_MSGSTORE_SUBJECT_MAX);
    rb_assert(message->subject.len + message->payload.len <= RB_MSGSTORE_BYTES_MAX);
    uint64_t bytes =
        message->subject.len + message->payload.len +
        (store->shelf == NULL || store->as_memory ? 16 : 30 + (message->header_len > 0 ? 4 : 0));
    if (!rb_budget_take(store->home->options.budget, bytes)) {
        return RB_ERR_MEMORY;
    }
    struct message kept = { .seq = message->seq,
                            .time_ns = message->time_ns,
                            .bytes = bytes,
                            .subject_len = (uint32_t)message->subject.len,
                            .payload_len = (uint32_t)message->payload.len,
                            .header_len = message->header_len };
    kept.content = must(malloc(content_len(&kept)));
    memcpy(kept.content, message->subject.ptr, message->subject.len);
    if (message->payload.len > 0) {
        memcpy(kept.content + kept.subject_len, message->payload.ptr, message->payload.len);
    }
    store->now.subjects += first_place(store, message->subject) == store->now.count;
    rb_model_image_add(&store->now, &kept);
    store->now.last_seq = message->seq;
    store->now.first_seq = store->now.messages[0].seq;
    store->now.last_ns = message->time_ns;
    store->now.bytes += bytes;
    return RB_OK;
}

void rb_msgstore_skip(struct rb_msgstore *store, uint64_t seq)
{
    if (seq > store->now.last_seq) {
        store->now.last_seq = seq;
        store->now.first_seq = store->now.count == 0 ? seq + 1 : store->now.first_seq;
    }
}

void rb_msgstore_skip_at(struct rb_msgstore *store, uint64_t seq, uint64_t time_ns)
{
    if (seq > store->now.last_seq) {
        rb_msgstore_skip(store, seq);
        store->now.last_ns = time_ns > store->now.last_ns ? time_ns : store->now.last_ns;
    }
}

/** Removes the message at index `i`; the caller sets first_seq. */
static void remove_at(struct rb_msgstore *store, size_t i)
{
    struct message gone = store->now.messages[i];
    if (store->removed != NULL) {
        store->removed(store->owner, gone.seq, gone.bytes,
                       store->subjects ? subject_of(&gone) : (struct rb_slice){ 0 });
    }
    store->now.count--;
    for (size_t at = i; at < store->now.count; at++) { /* ASan's memmove goes byte by byte */
        store->now.messages[at] = store->now.messages[at + 1];
    }
    store->now.subjects -= first_place(store, subject_of(&gone)) == store->now.count;
    store->now.bytes -= gone.bytes;
    rb_budget_give(store->home->options.budget, gone.bytes);
    free(gone.content);
}

static void set_first(struct rb_msgstore *store)
{
    store->now.first_seq =
        store->now.count == 0 ? store->now.last_seq + 1 : store->now.messages[0].seq;
}

bool rb_msgstore_remove(struct rb_msgstore *store, uint64_t seq, bool erase)
{
    struct message *message = rb_model_message_at(store, seq);
    if (message == NULL) {
        return false;
    }
    if (erase) {
        memset(message->content + message->subject_len, 0, message->payload_len);
    }
    remove_at(store, (size_t)(message - store->now.messages));
    set_first(store);
    return true;
}

static void begin_load(struct rb_msgstore *store, uint64_t seq, struct rb_msgstore_wait *wait)
{
    if (store->load_count == store->load_cap) {
        store->load_cap = store->load_cap == 0 ? 16 : 2 * store->load_cap;
        store->loads = must(realloc(store->loads, store->load_cap * sizeof(*store->loads)));
    }
    wait->waiting = true;
    wait->store = store;
    store->loads[store->load_count++] = (struct load){ wait, seq };
}

enum rb_err rb_msgstore_get(struct rb_msgstore *store, uint64_t seq, struct rb_msgstore_wait *wait,
                            struct rb_message *ret_message)
{
    struct message *message = rb_model_message_at(store, seq);
    if (message == NULL) {
        return RB_ERR_MISSING;
    }
    if (store->cold && !message->warm) {
        if (wait != NULL && !wait->waiting) {
            begin_load(store, seq, wait);
        }
        return RB_ERR_BUSY;
    }
    message->warm = false;
    if (message->damaged) {
        if (!message->damage_named) {
            message->damage_named = true;
            snprintf(store->home->text, sizeof(store->home->text), "model: sequence %llu",
                     (unsigned long long)seq);
            rb_model_queue_event(store, RB_MSGSTORE_DAMAGED)->text = store->home->text;
        }
        return RB_ERR_CORRUPT;
    }
    *ret_message =
        (struct rb_message){ .seq = seq,
                             .time_ns = message->time_ns,
                             .subject = subject_of(message),
                             .payload = rb_slice_of(message->content + message->subject_len,
                                                    message->payload_len),
                             .header_len = message->header_len };
    return RB_OK;
}

enum rb_err rb_msgstore_get_head(struct rb_msgstore *store, uint64_t seq,
                                 struct rb_msgstore_wait *wait, struct rb_message *ret_message,
                                 struct rb_msgstore_head *ret_head)
{
    const enum rb_err err = rb_msgstore_get(store, seq, wait, ret_message);
    if (err == RB_OK) {
        ret_head->body_len = (uint32_t)ret_message->payload.len - ret_message->header_len;
        ret_message->payload.len = ret_message->header_len;
    }
    return err;
}

/* Does nothing: reading ahead has no effect in the model. */
void rb_msgstore_read_ahead(struct rb_msgstore *store, struct rb_msgstore_ahead *ahead,
                            const uint64_t *seqs, uint32_t count)
{
    for (uint32_t i = 1; i < count; i++) {
        rb_assert(seqs[i - 1] <= seqs[i]);
    }
}

void rb_msgstore_forget(struct rb_msgstore_wait *wait)
{
    struct rb_msgstore *store = wait->store;
    if (!wait->waiting || store == NULL) {
        return;
    }
    size_t kept = 0;
    for (size_t i = 0; i < store->load_count; i++) {
        if (store->loads[i].wait != wait) {
            store->loads[kept++] = store->loads[i];
        }
    }
    store->load_count = kept;
    wait->waiting = false;
    wait->store = NULL;
}

bool rb_msgstore_find(const struct rb_msgstore *store, uint64_t seq,
                      struct rb_msgstore_entry *ret_entry)
{
    const struct message *message = rb_model_message_at(store, seq);
    if (message != NULL) {
        *ret_entry = (struct rb_msgstore_entry){ message->time_ns, message->bytes };
    }
    return message != NULL;
}

bool rb_msgstore_has(const struct rb_msgstore *store, uint64_t seq)
{
    return rb_model_message_at(store, seq) != NULL;
}

void rb_msgstore_charge(struct rb_msgstore *store, uint32_t *steps)
{
    (void)store;
    (void)steps;
}

struct rb_slice rb_msgstore_subject_of(const struct rb_msgstore *store, uint64_t seq, uint8_t *out)
{
    const struct message *message = rb_model_message_at(store, seq);
    if (message == NULL) {
        return (struct rb_slice){ 0 };
    }
    memcpy(out, message->content, message->subject_len);
    return rb_slice_of(out, message->subject_len);
}

/* ---- all messages ---- */

void rb_msgstore_state(const struct rb_msgstore *store, struct rb_msgstore_state *ret_state)
{
    const struct image *now = &store->now;
    *ret_state = (struct rb_msgstore_state){
        .messages = now->count,
        .bytes = now->bytes,
        .first_seq = now->first_seq,
        .last_seq = now->last_seq,
        .first_ns = now->count == 0 ? 0 : now->messages[0].time_ns,
        .last_ns = now->last_ns,
        .subjects = now->subjects,
        .deleted = now->last_seq + 1 - now->first_seq - now->count,
    };
}

uint64_t rb_msgstore_next(const struct rb_msgstore *store, uint64_t seq)
{
    return rb_msgstore_first(store, NULL, 0, seq);
}

uint64_t rb_msgstore_next_gap(const struct rb_msgstore *store, uint64_t seq)
{
    for (seq = seq == 0 ? 1 : seq; seq <= store->now.last_seq; seq++) {
        if (rb_model_message_at(store, seq) == NULL) {
            return seq;
        }
    }
    return 0;
}

uint64_t rb_msgstore_at_time(const struct rb_msgstore *store, uint64_t time_ns)
{
    for (size_t i = 0; i < store->now.count; i++) {
        if (store->now.messages[i].time_ns >= time_ns) {
            return store->now.messages[i].seq;
        }
    }
    return 0;
}

uint64_t rb_msgstore_purge_below(struct rb_msgstore *store, uint64_t seq)
{
    uint64_t removed = 0;
    while (store->now.count > 0 && store->now.messages[0].seq < seq) {
        remove_at(store, 0);
        removed++;
    }
    if (seq > store->now.last_seq + 1) {
        store->now.last_seq = seq - 1;
    }
    set_first(store);
    return removed;
}

enum rb_err rb_msgstore_clear(struct rb_msgstore *store, uint64_t keep, uint64_t *ret_removed)
{
    void (*removed)(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject) =
        store->removed;
    store->removed = NULL;
    for (*ret_removed = 0; store->now.count > keep; ++*ret_removed) {
        remove_at(store, 0);
    }
    store->removed = removed;
    set_first(store);
    return RB_OK;
}

/* ---- by subject ---- */

static bool matches(struct rb_slice filter, struct rb_slice subject)
{
    return filter.len == 0 || rb_slice_equal(filter, RB_S(">")) ||
           rb_subject_match(filter, subject);
}

static bool matches_any(const struct rb_slice *filters, uint32_t filter_count,
                        struct rb_slice subject)
{
    for (uint32_t i = 0; i < filter_count; i++) {
        if (matches(filters[i], subject)) {
            return true;
        }
    }
    return filter_count == 0;
}

bool rb_msgstore_subject(const struct rb_msgstore *store, struct rb_slice subject,
                         struct rb_msgstore_subject *ret_subject)
{
    struct rb_msgstore_subject found = { 0 };
    for (size_t i = first_place(store, subject); i < store->now.count; i++) {
        const struct message *message = &store->now.messages[i];
        if (rb_slice_equal(subject_of(message), subject)) {
            found.subject = subject_of(message);
            found.first_seq = found.count == 0 ? message->seq : found.first_seq;
            found.last_seq = message->seq;
            found.count++;
        }
    }
    if (found.count > 0) {
        *ret_subject = found;
    }
    return found.count > 0;
}

static int compare(struct rb_slice a, struct rb_slice b)
{
    size_t len = a.len < b.len ? a.len : b.len;
    int order = len == 0 ? 0 : memcmp(a.ptr, b.ptr, len);
    return order != 0 ? order : (a.len > b.len) - (a.len < b.len);
}

bool rb_msgstore_next_subject(const struct rb_msgstore *store, struct rb_slice filter,
                              struct rb_msgstore_subjects *at,
                              struct rb_msgstore_subject *ret_subject)
{
    struct rb_slice last = rb_slice_of(at->last, at->last_len), best = { 0 };
    for (size_t i = 0; i < store->now.count; i++) {
        struct rb_slice subject = subject_of(&store->now.messages[i]);
        if ((!at->begun || compare(subject, last) > 0) &&
            (best.len == 0 || compare(subject, best) < 0) && matches(filter, subject)) {
            best = subject;
        }
    }
    if (best.len == 0) {
        return false;
    }
    memcpy(at->last, best.ptr, best.len);
    at->last_len = (uint32_t)best.len;
    at->begun = true;
    return rb_msgstore_subject(store, best, ret_subject);
}

/* Takes a step for each subject found, so that the caller has to continue in slices. */
enum rb_msgstore_walk rb_msgstore_walk_subjects(const struct rb_msgstore *store,
                                                struct rb_slice filter,
                                                struct rb_msgstore_subjects *at, uint32_t *steps,
                                                struct rb_msgstore_subject *ret_subject)
{
    if (*steps == 0) {
        return RB_MSGSTORE_PAUSED;
    }
    (*steps)--;
    return rb_msgstore_next_subject(store, filter, at, ret_subject) ? RB_MSGSTORE_FOUND
                                                                    : RB_MSGSTORE_END;
}

enum rb_msgstore_walk rb_msgstore_list_subjects(const struct rb_msgstore *store,
                                                struct rb_slice filter,
                                                struct rb_msgstore_subjects *at, uint32_t *steps,
                                                struct rb_msgstore_subject *ret_subjects,
                                                uint32_t max, uint32_t *ret_count)
{
    enum rb_msgstore_walk found = RB_MSGSTORE_FOUND;
    for (*ret_count = 0; *ret_count < max && found == RB_MSGSTORE_FOUND;) {
        found = rb_msgstore_walk_subjects(store, filter, at, steps, &ret_subjects[*ret_count]);
        *ret_count += found == RB_MSGSTORE_FOUND;
    }
    return found;
}

uint64_t rb_msgstore_count(const struct rb_msgstore *store, const struct rb_slice *filters,
                           uint32_t filter_count, uint64_t from)
{
    uint64_t count = 0;
    for (size_t i = 0; i < store->now.count; i++) {
        const struct message *message = &store->now.messages[i];
        count += message->seq >= from && matches_any(filters, filter_count, subject_of(message));
    }
    return count;
}

uint64_t rb_msgstore_subject_count(const struct rb_msgstore *store, struct rb_slice filter)
{
    uint64_t count = 0;
    for (size_t i = 0; i < store->now.count; i++) {
        struct rb_slice subject = subject_of(&store->now.messages[i]);
        count += matches(filter, subject) && first_place(store, subject) == i;
    }
    return count;
}

uint64_t rb_msgstore_last(const struct rb_msgstore *store, const struct rb_slice *filters,
                          uint32_t filter_count, uint64_t up_to)
{
    for (size_t i = store->now.count; i-- > 0;) {
        const struct message *message = &store->now.messages[i];
        if (message->seq <= up_to && matches_any(filters, filter_count, subject_of(message))) {
            return message->seq;
        }
    }
    return 0;
}

uint64_t rb_msgstore_first(const struct rb_msgstore *store, const struct rb_slice *filters,
                           uint32_t filter_count, uint64_t from)
{
    for (size_t i = 0; i < store->now.count; i++) {
        const struct message *message = &store->now.messages[i];
        if (message->seq >= from && matches_any(filters, filter_count, subject_of(message))) {
            return message->seq;
        }
    }
    return 0;
}

uint64_t rb_msgstore_purge(struct rb_msgstore *store, struct rb_slice filter, uint64_t below,
                           uint64_t keep)
{
    uint64_t matching = 0, removed = 0;
    for (size_t i = 0; i < store->now.count; i++) {
        const struct message *message = &store->now.messages[i];
        matching += (below == 0 || message->seq < below) && matches(filter, subject_of(message));
    }
    for (size_t i = 0; i < store->now.count && matching > keep;) {
        const struct message *message = &store->now.messages[i];
        if ((below == 0 || message->seq < below) && matches(filter, subject_of(message))) {
            remove_at(store, i);
            matching--;
            removed++;
        } else {
            i++;
        }
    }
    set_first(store);
    return removed;
}

struct rb_msgstore_scan {
    const struct rb_msgstore *store;
    enum rb_msgstore_question question;
    struct rb_slice *filters;
    uint32_t filter_count;
    uint64_t bound;
    bool asked;
};

enum rb_err rb_msgstore_scan_create(const struct rb_msgstore *store,
                                    enum rb_msgstore_question question,
                                    const struct rb_slice *filters, uint32_t filter_count,
                                    uint64_t bound, struct rb_msgstore_scan **ret_scan)
{
    struct rb_msgstore_scan *scan = must(calloc(1, sizeof(*scan)));
    *scan = (struct rb_msgstore_scan){ .store = store,
                                       .question = question,
                                       .filters =
                                           must(calloc(filter_count + 1, sizeof(*scan->filters))),
                                       .filter_count = filter_count,
                                       .bound = bound };
    for (uint32_t i = 0; i < filter_count; i++) {
        scan->filters[i] = rb_slice_of(copy_of(filters[i].ptr, filters[i].len), filters[i].len);
    }
    *ret_scan = scan;
    return RB_OK;
}

void rb_msgstore_scan_destroy(struct rb_msgstore_scan *scan)
{
    for (uint32_t i = 0; scan != NULL && i < scan->filter_count; i++) {
        free((void *)(uintptr_t)scan->filters[i].ptr);
    }
    free(scan == NULL ? NULL : scan->filters);
    free(scan);
}

static uint64_t count_subjects(const struct rb_msgstore_scan *scan)
{
    uint64_t count = 0;
    for (size_t i = 0; i < scan->store->now.count; i++) {
        struct rb_slice subject = subject_of(&scan->store->now.messages[i]);
        count += matches_any(scan->filters, scan->filter_count, subject) &&
                 first_place(scan->store, subject) == i;
    }
    return count;
}

/* Never answers at once, so that the caller has to continue in slices. */
bool rb_msgstore_scan(struct rb_msgstore_scan *scan, uint32_t *steps, uint64_t *ret_answer)
{
    if (!scan->asked || *steps == 0) {
        scan->asked = true;
        *steps = 0;
        return false;
    }
    (*steps)--;
    switch (scan->question) {
    case RB_MSGSTORE_COUNT:
        *ret_answer =
            rb_msgstore_count(scan->store, scan->filters, scan->filter_count, scan->bound);
        break;
    case RB_MSGSTORE_SUBJECTS:
        *ret_answer = count_subjects(scan);
        break;
    case RB_MSGSTORE_FIRST:
        *ret_answer =
            rb_msgstore_first(scan->store, scan->filters, scan->filter_count, scan->bound);
        break;
    case RB_MSGSTORE_LAST:
        *ret_answer = rb_msgstore_last(scan->store, scan->filters, scan->filter_count, scan->bound);
        break;
    }
    return true;
}

enum rb_err rb_msgstore_cursor_create(struct rb_msgstore *store, const struct rb_slice *filters,
                                      uint32_t filter_count, struct rb_msgstore_cursor **ret_cursor)
{
    struct rb_msgstore_cursor *cursor = must(calloc(1, sizeof(*cursor)));
    cursor->store = store;
    cursor->filter_count = filter_count;
    cursor->filters = must(calloc(filter_count + 1, sizeof(*cursor->filters)));
    for (uint32_t i = 0; i < filter_count; i++) {
        cursor->filters[i] = rb_slice_of(copy_of(filters[i].ptr, filters[i].len), filters[i].len);
    }
    cursor->next = store->cursors;
    store->cursors = cursor;
    *ret_cursor = cursor;
    return RB_OK;
}

void rb_msgstore_cursor_destroy(struct rb_msgstore_cursor *cursor)
{
    if (cursor == NULL) {
        return;
    }
    for (uint32_t i = 0; i < cursor->filter_count; i++) {
        free((void *)(uintptr_t)cursor->filters[i].ptr);
    }
    free(cursor->filters);
    if (cursor->store != NULL) {
        struct rb_msgstore_cursor **at = &cursor->store->cursors;
        while (*at != cursor) {
            at = &(*at)->next;
        }
        *at = cursor->next;
    }
    free(cursor);
}

uint64_t rb_msgstore_cursor_next(struct rb_msgstore_cursor *cursor, uint64_t from)
{
    return rb_msgstore_first(cursor->store, cursor->filters, cursor->filter_count, from);
}

/* Sometimes needs a further call. */
bool rb_msgstore_cursor_find(struct rb_msgstore_cursor *cursor, uint64_t from, uint32_t *steps,
                             uint64_t *ret_seq)
{
    bool found = ++cursor->calls % 8 != 0;
    *steps = found ? *steps - (*steps > 0) : 0;
    *ret_seq = found ? rb_msgstore_cursor_next(cursor, from) : 0;
    return found;
}

/* Never knows messages in advance. */
uint32_t rb_msgstore_cursor_known(const struct rb_msgstore_cursor *cursor, uint64_t from,
                                  uint64_t *ret_seqs, uint32_t max)
{
    return 0;
}

void rb_msgstore_cursor_hint(struct rb_msgstore_cursor *cursor, uint64_t seq)
{
    rb_assert(rb_model_message_at(cursor->store, seq) != NULL);
    rb_assert(rb_msgstore_first(cursor->store, cursor->filters, cursor->filter_count, seq) == seq);
}
