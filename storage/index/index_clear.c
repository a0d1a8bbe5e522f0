/* index_clear.c - removes all messages of an index at once, except the newest few, and builds
 * a sparse index anew.
 *
 *   clear: pages --unchanged--> past; new pages with the remaining messages --> pages
 *   rebuild: the same with all messages, which are copied to the `heir` in steps
 *   sweep: past --> freed in parts
 *
 * 1. The number of freezes continues, so the next checkpoints write every new page, whatever they
 *    have at its place.
 * 2. Pages that are frozen stay until they are thawed: a checkpoint of them is being written.
 */
#include "storage/index/index_inside.h"

#define LOADS_MAX 8u /* pages that a step of a rebuild waits for */

struct rb_pages *rb_index_frozen(const struct rb_index *index)
{
    struct rb_index_past *past = index->past;
    while (past != NULL && !past->pages.frozen) {
        past = past->next;
    }
    return past != NULL ? &past->pages : (struct rb_pages *)(uintptr_t)&index->pages;
}

static enum rb_err copy_message(const struct rb_index *index, uint64_t seq, struct rb_index *to)
{
    uint8_t name[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_index_message message;
    if (!rb_index_find(index, seq, &message)) {
        return RB_ERR_IO; /* a page could not be read: the index is lost */
    }
    message.subject = rb_index_subject_of(index, seq, name);
    message.note = rb_index_note(index, seq);
    return rb_index_append(to, &message);
}

/* Copies the newest `keep` messages, which exist. */
static enum rb_err copy_newest(const struct rb_index *index, uint64_t keep, struct rb_index *to)
{
    uint64_t seq = index->table.last + 1;
    for (uint64_t i = 0; i < keep; i++) {
        seq = rb_index_last(index, NULL, 0, seq - 1);
    }
    for (; keep > 0; keep--) {
        enum rb_err err = copy_message(index, seq, to);
        if (err != RB_OK) {
            return err;
        }
        seq = rb_index_next(index, seq + 1);
    }
    return RB_OK;
}

/* Replaces the index' pages by those of the new one; everything but the messages stays. */
static void replace(struct rb_index *index, struct rb_index_past *past, const struct rb_index *by)
{
    *past = (struct rb_index_past){ .next = index->past, .pages = index->pages };
    uint64_t last = index->table.last, newest_us = index->table.newest_us;
    index->past = past;
    index->pages = by->pages;
    index->table = by->table;
    index->table.last = last;
    index->table.newest_us = newest_us;
    index->subjects = by->subjects;
    index->message_bytes = by->message_bytes;
    index->first_seq = index->first_us = 0;
    index->epoch++;
}

enum rb_err rb_index_clear(struct rb_index *index, uint64_t keep)
{
    struct rb_budget *budget = index->pages.budget;
    struct rb_index *by;
    if (rb_index_lost(index)) {
        return RB_ERR_IO;
    }
    struct rb_index_past *past = rb_alloc(budget, sizeof(*past));
    if (past == NULL) {
        return RB_ERR_MEMORY;
    }
    enum rb_err err = rb_index_create(budget, &by);
    if (err == RB_OK) {
        rb_pages_succeed(&by->pages, &index->pages);
        err = copy_newest(index, keep < index->table.count ? keep : index->table.count, by);
        if (err != RB_OK) {
            rb_index_destroy(by);
        }
    }
    if (err != RB_OK) {
        rb_free(budget, past, sizeof(*past));
        return err;
    }
    rb_index_rebuild_stop(index);
    replace(index, past, by);
    rb_free(budget, by, sizeof(*by));
    return RB_OK;
}

uint64_t rb_index_used_bytes(const struct rb_index *index, uint64_t *ret_free_bytes)
{
    const struct rb_pages *const pages = &index->pages;
    const uint64_t frames = (uint64_t)pages->page_count * RB_PAGES_FRAMES -
                            (pages->roots.fresh_end - pages->roots.fresh);
    const uint64_t free_frames =
        (uint64_t)pages->hole_count * RB_PAGES_FRAMES + pages->roots.free_count;
    *ret_free_bytes = free_frames * RB_PAGES_FRAME_BYTES;
    return (frames - free_frames) * RB_PAGES_FRAME_BYTES;
}

void rb_index_rebuild_begin(struct rb_index *index)
{
    if (index->heir == NULL && rb_index_create(index->pages.budget, &index->heir) != RB_OK) {
        index->heir = NULL;
    }
}

void rb_index_rebuild_stop(struct rb_index *index)
{
    rb_index_destroy(index->heir);
    index->heir = NULL;
}

bool rb_index_rebuilds(const struct rb_index *index)
{
    return index->heir != NULL;
}

static void inherit(struct rb_index *index)
{
    struct rb_index *const heir = index->heir;
    struct rb_index_past *const past =
        rb_index_lost(index) ? NULL : rb_alloc(index->pages.budget, sizeof(*past));
    if (past == NULL) {
        rb_index_rebuild_stop(index);
        return;
    }
    rb_assert(heir->table.count == index->table.count &&
              heir->message_bytes == index->message_bytes);
    rb_pages_succeed(&heir->pages, &index->pages);
    replace(index, past, heir);
    rb_free(index->pages.budget, heir, sizeof(*heir));
    index->heir = NULL;
}

void rb_index_rebuild_step(struct rb_index *index, uint32_t count)
{
    const uint64_t loads = index->pages.home == NULL ? 0 : index->pages.home->loads;
    for (; count > 0 && index->heir != NULL; count--) {
        const uint64_t seq = rb_index_next(index, index->heir->table.last + 1);
        if (seq == 0) {
            inherit(index);
        } else if (copy_message(index, seq, index->heir) != RB_OK) {
            rb_index_rebuild_stop(index);
        } else if (index->pages.home != NULL && index->pages.home->loads > loads + LOADS_MAX) {
            return;
        }
    }
}

/* The first cleared pages that are not frozen (invariant 2). */
static struct rb_index_past **first_idle(struct rb_index *index)
{
    struct rb_index_past **at = &index->past;
    while (*at != NULL && (*at)->pages.frozen) {
        at = &(*at)->next;
    }
    return at;
}

bool rb_index_sweep(struct rb_index *index)
{
    struct rb_index_past **at = first_idle(index), *past = *at;
    if (past != NULL && !rb_pages_shrink(&past->pages, RB_PAGES_HUGE)) {
        *at = past->next;
        rb_pages_deinit(&past->pages);
        rb_free(index->pages.budget, past, sizeof(*past));
    }
    return *first_idle(index) != NULL;
}

void rb_index_past_free(struct rb_index *index)
{
    for (struct rb_index_past *past; (past = index->past) != NULL;) {
        index->past = past->next;
        rb_pages_deinit(&past->pages);
        rb_free(index->pages.budget, past, sizeof(*past));
    }
}
