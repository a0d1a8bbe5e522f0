/* index.c - the index of one store: keeps sequences and subjects consistent.
 *
 *   append, remove --> subjects.c (leaf, postings) + sequences.c (entry with the leaf's handle)
 *   both allocate their blocks with pages.c
 *
 * 1. Every message has an entry in the table and a place in the postings of the leaf which that
 *    entry names.
 * 2. An append reserves all blocks it may need before it changes anything, so it takes effect as a
 *    whole or not at all; removing, skipping and moving need none.
 */
#include "storage/index/index.h"

#include "storage/index/index_inside.h"

enum rb_err rb_index_create(struct rb_budget *budget, struct rb_index **ret_index)
{
    struct rb_index *index = rb_alloc(budget, sizeof(*index));
    if (index == NULL) {
        return RB_ERR_MEMORY;
    }
    enum rb_err err = rb_pages_init(&index->pages, budget);
    if (err == RB_OK) {
        err = rb_pages_reserve(&index->pages, 1);
    }
    if (err != RB_OK) {
        rb_pages_deinit(&index->pages);
        rb_free(budget, index, sizeof(*index));
        return err;
    }
    rb_subjects_create(&index->pages, &index->subjects);
    *ret_index = index;
    return RB_OK;
}

void rb_index_destroy(struct rb_index *index)
{
    if (index == NULL) {
        return;
    }
    struct rb_budget *budget = index->pages.budget;
    rb_index_destroy(index->heir);
    rb_index_past_free(index);
    rb_pages_deinit(&index->pages);
    rb_free(budget, index, sizeof(*index));
}

uint64_t rb_index_bytes(const struct rb_index *index)
{
    uint64_t bytes = sizeof(*index) + rb_pages_bytes(&index->pages);
    for (const struct rb_index_past *past = index->past; past != NULL; past = past->next) {
        bytes += sizeof(*past) + rb_pages_bytes(&past->pages);
    }
    return bytes;
}

void rb_index_join(struct rb_index *index, struct rb_pages_home *home, rb_pages_read *read,
                   void *ctx)
{
    rb_pages_join(&index->pages, home, read, ctx);
}

bool rb_index_can_leave(const struct rb_index *index)
{
    return index->past == NULL;
}

void rb_index_leave(struct rb_index *index)
{
    rb_pages_quit(&index->pages);
}

void rb_index_arrive(struct rb_index *index, struct rb_pages_home *home)
{
    struct rb_pages *const pages = &index->pages;
    const uint64_t durable = pages->durable;
    rb_pages_join(pages, home, pages->read, pages->read_ctx);
    pages->durable = 0; /* so that the home's cache gets its bulk pages */
    rb_pages_set_durable(pages, durable);
}

void rb_index_set_durable(struct rb_index *index, uint64_t durable)
{
    rb_pages_set_durable(&index->pages, durable);
}

bool rb_index_relieve(struct rb_index *index, uint32_t looks)
{
    return rb_pages_relieve(&index->pages, looks);
}

bool rb_index_needs_page(const struct rb_index *index, uint64_t seq, uint32_t *ret_page)
{
    const struct rb_pages *pages = &index->pages;
    if (pages->away_count == 0 || pages->lost || seq < index->table.first ||
        seq > index->table.last) {
        return false;
    }
    uint64_t number = seq / RB_SEQUENCES_BLOCK;
    if (rb_sequences_was_found(pages, number) && !rb_pages_away(pages, pages->found_handle)) {
        return false;
    }
    uint32_t handle = rb_runs_first_away(pages, index->table.root, number);
    if (handle == 0 || pages->use[handle >> 13].block != 0) { /* no checkpoint has a spilled page */
        return false;
    }
    *ret_page = handle >> 13;
    return true;
}

void rb_index_read_page(struct rb_index *index, uint32_t page)
{
    RB_PAGES_ENTER(&index->pages)
    if (page < index->pages.page_count && index->pages.use[page].away) {
        index->pages.use[page].was_read = true; /* so it stays (pages_cache.c) */
        (void)rb_pages_fetch(&index->pages, page);
    }
}

bool rb_index_wipe(struct rb_index *index, uint32_t page)
{
    RB_PAGES_ENTER(&index->pages, false)
    return rb_pages_wipe(&index->pages, page);
}

bool rb_index_rest(struct rb_index *index)
{
    return rb_pages_rest(&index->pages);
}

void rb_index_lose(struct rb_index *index)
{
    index->pages.lost = true;
}

bool rb_index_lost(const struct rb_index *index)
{
    return index->pages.lost;
}

/* Sets the new handle of a leaf in the entries of its messages (one or two). */
static void rename_leaf(struct rb_index *index, uint32_t leaf)
{
    struct rb_subjects_leaf l;
    rb_subjects_leaf(&index->pages, leaf, &l);
    struct rb_sequences_entry *entry = rb_sequences_edit(&index->pages, &index->table, l.first);
    rb_assert(entry != NULL);
    entry->leaf = leaf;
    if (l.count > 1) {
        entry = rb_sequences_edit(&index->pages, &index->table, l.last);
        rb_assert(entry != NULL);
        entry->leaf = leaf;
    }
}

enum rb_err rb_index_append(struct rb_index *index, const struct rb_index_message *message)
{
    RB_PAGES_ENTER(&index->pages, RB_ERR_IO)
    struct rb_pages *pages = &index->pages;
    if (message->seq <= index->table.last || message->seq == UINT64_MAX ||
        message->subject.len == 0 || message->subject.len > RB_MSGSTORE_SUBJECT_MAX) {
        return RB_ERR_INVALID;
    }
    struct rb_subjects_stop stop;
    uint32_t leaf = rb_subjects_search(pages, &index->subjects, message->subject, &stop);
    uint32_t needs = rb_subjects_needs(pages, leaf, message->subject.len, message->seq) +
                     rb_sequences_needs(pages, &index->table);
    enum rb_err err = rb_pages_reserve(pages, needs);
    if (err != RB_OK) {
        return err;
    }
    if (leaf == 0) {
        leaf = rb_subjects_insert(pages, &index->subjects, message->subject, stop, message->seq);
    } else {
        struct rb_subjects_leaf before;
        rb_subjects_leaf(pages, leaf, &before);
        uint32_t moved = rb_subjects_append(pages, &index->subjects, leaf, message->seq);
        if (moved != leaf) { /* the leaf had one message */
            struct rb_sequences_entry *entry =
                rb_sequences_edit(pages, &index->table, before.first);
            rb_assert(entry != NULL);
            entry->leaf = leaf = moved;
            index->epoch++;
        }
    }
    struct rb_sequences_entry entry = { .place = message->place,
                                        .leaf = leaf,
                                        .bytes = message->bytes };
    rb_sequences_append(pages, &index->table, message->seq, &entry, message->time_us);
    if (message->note != 0) {
        rb_sequences_set_note(pages, &index->table, message->note);
    }
    index->message_bytes += message->bytes;
    return RB_OK;
}

void rb_index_skip(struct rb_index *index, uint64_t seq)
{
    if (seq > index->table.last) {
        index->table.last = seq < UINT64_MAX ? seq : UINT64_MAX - 1;
    }
}

void rb_index_newest(struct rb_index *index, uint64_t time_us)
{
    if (time_us > index->table.newest_us) {
        index->table.newest_us = time_us;
    }
}

bool rb_index_remove(struct rb_index *index, uint64_t seq)
{
    RB_PAGES_ENTER(&index->pages, false)
    const struct rb_sequences_entry *entry = rb_sequences_find(&index->pages, &index->table, seq);
    if (entry == NULL) {
        return false;
    }
    if (index->heir != NULL) {
        (void)rb_index_remove(index->heir, seq);
    }
    index->message_bytes -= entry->bytes;
    bool gone;
    uint32_t moved = rb_subjects_remove(&index->pages, &index->subjects, entry->leaf, seq, &gone);
    if (moved != 0) {
        rename_leaf(index, moved);
    }
    index->epoch += gone;
    rb_sequences_remove(&index->pages, &index->table, seq);
    return true;
}

void rb_index_erase(struct rb_index *index, uint64_t seq)
{
    RB_PAGES_ENTER(&index->pages)
    rb_sequences_erase(&index->pages, &index->table, seq);
    if (index->heir != NULL) {
        rb_index_erase(index->heir, seq);
    }
}

bool rb_index_find(const struct rb_index *index, uint64_t seq, struct rb_index_message *ret_message)
{
    RB_PAGES_ENTER(&index->pages, false)
    const struct rb_sequences_entry *entry = rb_sequences_find(&index->pages, &index->table, seq);
    if (entry == NULL) {
        return false;
    }
    ret_message->seq = seq;
    ret_message->time_us = rb_sequences_time_us(&index->pages, &index->table, seq);
    ret_message->place = entry->place;
    ret_message->bytes = entry->bytes;
    return true;
}

bool rb_index_has(const struct rb_index *index, uint64_t seq)
{
    RB_PAGES_ENTER(&index->pages, false)
    return rb_sequences_has(&index->pages, &index->table, seq);
}

uint32_t rb_index_note(const struct rb_index *index, uint64_t seq)
{
    RB_PAGES_ENTER(&index->pages, 0)
    return rb_sequences_note(&index->pages, &index->table, seq);
}

void rb_index_set_place(struct rb_index *index, uint64_t seq, uint32_t place)
{
    RB_PAGES_ENTER(&index->pages)
    struct rb_sequences_entry *entry = rb_sequences_edit(&index->pages, &index->table, seq);
    if (entry != NULL) {
        entry->place = place;
    }
    if (index->heir != NULL) {
        rb_index_set_place(index->heir, seq, place);
    }
}

/* Time of the first message, remembered because it is requested with every message and rarely
 * changes. */
static uint64_t first_us(const struct rb_index *index)
{
    struct rb_index *memo = (struct rb_index *)(uintptr_t)index;
    RB_PAGES_ENTER(&index->pages, 0)
    memo->first_us = rb_sequences_time_us(&index->pages, &index->table, index->table.first);
    memo->first_seq = index->table.first;
    return index->first_us;
}

void rb_index_state(const struct rb_index *index, struct rb_msgstore_state *ret_state)
{
    const struct rb_sequences *table = &index->table;
    *ret_state = (struct rb_msgstore_state){
        .messages = table->count,
        .bytes = index->message_bytes,
        .first_seq = table->last + 1,
        .last_seq = table->last,
        .last_ns = table->newest_us * 1000,
        .subjects = index->subjects.count,
    };
    if (table->count > 0) {
        uint64_t us = index->first_seq == table->first ? index->first_us : first_us(index);
        ret_state->first_seq = table->first;
        ret_state->first_ns = us * 1000;
        ret_state->deleted = table->last - table->first + 1 - table->count;
    }
}

uint64_t rb_index_next(const struct rb_index *index, uint64_t seq)
{
    RB_PAGES_ENTER(&index->pages, 0)
    return rb_sequences_next(&index->pages, &index->table, seq);
}

uint64_t rb_index_next_gap(const struct rb_index *index, uint64_t seq)
{
    RB_PAGES_ENTER(&index->pages, 0)
    return rb_sequences_gap(&index->pages, &index->table, seq);
}

uint64_t rb_index_at_time(const struct rb_index *index, uint64_t time_us)
{
    RB_PAGES_ENTER(&index->pages, 0)
    return rb_sequences_at_time(&index->pages, &index->table, time_us);
}

struct rb_slice rb_index_subject_of(const struct rb_index *index, uint64_t seq, uint8_t *out)
{
    RB_PAGES_ENTER(&index->pages, rb_slice_of(out, 0))
    const struct rb_sequences_entry *entry = rb_sequences_find(&index->pages, &index->table, seq);
    if (entry == NULL) {
        return rb_slice_of(out, 0);
    }
    return rb_subjects_name(&index->pages, entry->leaf, out);
}
