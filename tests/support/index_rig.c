/* index_rig.c - random messages and filters, and the comparison of an index with its model. */
#include "index_rig.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "small_index.h"
#include "storage/index/index.h"
#include "test.h"

/* ---- the model ---- */

static uint64_t random_state;

uint64_t random_u64(void)
{
    random_state ^= random_state << 13;
    random_state ^= random_state >> 7;
    random_state ^= random_state << 17;
    return random_state;
}

uint64_t random_below(uint64_t n)
{
    return random_u64() % n;
}

bool model_matches(const char *filter, const char *subject)
{
    if (filter[0] == '\0') {
        return true;
    }
    for (;;) {
        size_t f = strcspn(filter, ".");
        size_t s = strcspn(subject, ".");
        if (f == 1 && filter[0] == '>' && filter[1] == '\0') {
            return s > 0;
        }
        bool star = f == 1 && filter[0] == '*';
        if (!star && (f != s || memcmp(filter, subject, f) != 0)) {
            return false;
        }
        filter += f;
        subject += s;
        if (*filter == '\0' || *subject == '\0') {
            return *filter == *subject;
        }
        filter++;
        subject++;
    }
}

bool model_matches_any(char *const *filters, uint32_t count, const char *subject)
{
    for (uint32_t i = 0; i < count; i++) {
        if (model_matches(filters[i], subject)) {
            return true;
        }
    }
    return count == 0;
}

const char *subject_at(const struct model *m, const struct model_message *message)
{
    return m->subjects[message->subject];
}

static void model_deinit(struct model *m)
{
    free(m->messages);
    for (uint32_t i = 0; i < m->subject_count; i++) {
        free(m->subjects[i]);
    }
    memset(m, 0, sizeof(*m));
}

/* ---- subjects ---- */

static void append_token(char *out, uint64_t kind)
{
    static const char *const words[] = { "a", "b", "ab", "abc",  "x",        "orders", "order",
                                         "*", ">", "a*", "\x01", "\xff\xfe", "kv" };
    size_t len = strlen(out);
    if (kind < 13) {
        strcpy(out + len, words[kind]);
    } else if (kind < 26) {
        sprintf(out + len, "%u", (unsigned)random_below(300));
    } else if (kind == 26) {
        out[len] = (char)(random_below(255) + 1);
        out[len] = out[len] == '.' ? '-' : out[len];
        out[len + 1] = '\0';
    } else { /* long ones with a common beginning */
        size_t n = 200 + random_below(400);
        memset(out + len, 'l', n);
        sprintf(out + len + n, "%u", (unsigned)random_below(5));
    }
}

static uint16_t pick_subject(struct model *m, uint32_t variety)
{
    if (m->subject_count > 0 && (m->subject_count == variety || random_below(4) != 0)) {
        return (uint16_t)random_below(m->subject_count);
    }
    char text[RB_MSGSTORE_SUBJECT_MAX + 1] = "";
    uint64_t tokens = 1 + random_below(4);
    for (uint64_t i = 0; i < tokens; i++) {
        if (i > 0) {
            strcat(text, ".");
        }
        append_token(text, random_below(28));
    }
    for (uint32_t i = 0; i < m->subject_count; i++) {
        if (strcmp(m->subjects[i], text) == 0) {
            return (uint16_t)i;
        }
    }
    m->subjects[m->subject_count] = strdup(text);
    return (uint16_t)m->subject_count++;
}

/* ---- steps ---- */

void step_append(struct index_rig *r, uint32_t variety)
{
    struct model *m = &r->model;
    uint64_t jump = random_below(40);
    uint64_t seq = m->last + (jump == 0 ? random_below(2000) : jump == 1 ? 3 : 0) + 1;
    if (random_below(3000) == 0) {
        seq += UINT64_C(1) << 33;
    }
    uint64_t time_us = m->newest_us + random_below(2000);
    if (random_below(200) == 0) {
        time_us += UINT64_C(7200000000);
    } else if (random_below(100) == 0) {
        time_us -= time_us > 30000 ? random_below(30000) : 0;
    }
    if (m->count == m->cap) {
        m->cap = m->cap == 0 ? 1024 : m->cap * 2;
        m->messages = realloc(m->messages, m->cap * sizeof(*m->messages));
    }
    struct model_message *message = &m->messages[m->count++];
    *message = (struct model_message){ .seq = seq,
                                       .time_us = time_us,
                                       .place = (uint32_t)random_u64(),
                                       .bytes = (uint32_t)random_below(1u << 25),
                                       .subject = pick_subject(m, variety),
                                       .here = true };
    m->live++;
    m->last = seq;
    m->newest_us = time_us;
    struct rb_index_message appended = { .seq = seq,
                                         .time_us = time_us,
                                         .place = message->place,
                                         .bytes = message->bytes,
                                         .subject = rb_slice_text(subject_at(m, message)) };
    assert_int_equal(rb_index_append(r->index, &appended), RB_OK);
    for (uint32_t i = 0; i < CURSORS; i++) {
        if (r->cursors[i] != NULL && random_below(2) == 0 &&
            model_matches_any(r->cursor_filters[i], r->cursor_counts[i], subject_at(m, message))) {
            rb_index_cursor_hint(r->cursors[i], seq);
        }
    }
}

void remove_at(struct index_rig *r, size_t at)
{
    struct model_message *message = &r->model.messages[at];
    assert_int_equal(rb_index_remove(r->index, message->seq), message->here);
    r->model.live -= message->here;
    message->here = false;
}

void step_remove(struct index_rig *r)
{
    struct model *m = &r->model;
    if (m->count == 0) {
        assert_false(rb_index_remove(r->index, 1));
        return;
    }
    size_t at = random_below(m->count);
    if (random_below(2) == 0) { /* the oldest */
        for (at = 0; at + 1 < m->count && !m->messages[at].here; at++) {
        }
    }
    uint64_t many = random_below(400) == 0 ? random_below(400) : 1;
    for (uint64_t i = 0; i < many && at < m->count; i++) {
        remove_at(r, at++);
    }
    if (m->live * 4 < m->count && m->count > 512) { /* forget old removed messages */
        size_t kept = 0;
        for (size_t i = 0; i < m->count; i++) {
            if (m->messages[i].here) {
                m->messages[kept++] = m->messages[i];
            }
        }
        m->count = kept;
    }
}

void drop_cursor(struct index_rig *r, uint32_t i)
{
    rb_index_cursor_destroy(r->cursors[i]);
    r->cursors[i] = NULL;
    for (uint32_t f = 0; f < r->cursor_counts[i]; f++) {
        free(r->cursor_filters[i][f]);
    }
    r->cursor_counts[i] = 0;
}

/* ---- freezing ---- */

void update_image(struct index_rig *r)
{
    uint32_t pages = rb_index_frozen_pages(r->index);
    r->image = realloc(r->image, (size_t)pages * RB_PAGE_BYTES);
    for (uint32_t i = 0; i < pages; i++) {
        uint8_t *kept = r->image + (size_t)i * RB_PAGE_BYTES;
        const uint8_t *page = rb_index_frozen_page(r->index, i);
        if (i >= r->image_pages || rb_index_frozen_changed(r->index, i, r->frozen_number)) {
            memcpy(kept, page, RB_PAGE_BYTES);
        }
        assert_memory_equal(kept, page, RB_PAGE_BYTES);
        assert_true(rb_index_frozen_changed(r->index, i, 0));
    }
    r->image_pages = pages;
    r->frozen_number = rb_index_freeze_number(r->index);
}

struct rb_index *load_image(struct index_rig *r, const uint8_t *image, uint32_t pages,
                            enum rb_err *ret_err)
{
    struct rb_index *index;
    assert_int_equal(rb_index_load_begin(&r->budget, pages, &index), RB_OK);
    for (uint32_t i = 0; i < pages; i++) {
        memcpy(rb_index_load_page(index, i), image + (size_t)i * RB_PAGE_BYTES, RB_PAGE_BYTES);
    }
    *ret_err = rb_index_load_end(index);
    return index;
}

void index_rig_init(struct index_rig *r, uint64_t seed)
{
    memset(r, 0, sizeof(*r));
    random_state = seed * UINT64_C(0x9E3779B97F4A7C15) + 1;
    r->model.newest_us = UINT64_C(1700000000000000);
    assert_int_equal(rb_index_create(&r->budget, &r->index), RB_OK);
    r->model.newest_us = 0;
}

void index_rig_deinit(struct index_rig *r)
{
    for (uint32_t i = 0; i < CURSORS; i++) {
        drop_cursor(r, i);
    }
    rb_index_destroy(r->index);
    assert_int_equal(r->budget.used_bytes, 0);
    free(r->image);
    model_deinit(&r->model);
}
