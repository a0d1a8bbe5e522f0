/* test_index.c - the index of message stores against a model, in random steps. */
#include <stdlib.h>
#include <string.h>

#include "index_rig.h"
#include "small_index.h"
#include "storage/index/index.h"
#include "test.h"

/* ---- subjects ---- */

/* A filter made of a subject: some tokens become wildcards. */
static char *pick_filter(struct model *m)
{
    char out[RB_MSGSTORE_SUBJECT_MAX + 8] = "";
    if (m->subject_count == 0 || random_below(20) == 0) {
        strcpy(out, random_below(2) == 0 ? "" : ">");
    } else {
        const char *subject = m->subjects[random_below(m->subject_count)];
        for (;;) {
            size_t len = strcspn(subject, ".");
            uint64_t kind = random_below(8);
            if (kind == 0) {
                strcat(out, ">");
                break;
            }
            if (kind < 3) {
                strcat(out, "*");
            } else {
                strncat(out, subject, len);
            }
            subject += len;
            if (*subject == '\0') {
                if (random_below(10) == 0) {
                    strcat(out, random_below(2) == 0 ? ".*" : ".>");
                }
                break;
            }
            subject++;
            strcat(out, ".");
        }
    }
    return strdup(out);
}

/* ---- comparing ---- */

static uint32_t pick_filters(struct index_rig *r, char **texts, struct rb_slice *slices)
{
    uint32_t count = (uint32_t)random_below(FILTERS_MAX + 1);
    for (uint32_t i = 0; i < count; i++) {
        texts[i] = pick_filter(&r->model);
        slices[i] = rb_slice_text(texts[i]);
    }
    return count;
}

static uint64_t pick_sequence(const struct model *m)
{
    switch (random_below(6)) {
    case 0:
        return random_below(3);
    case 1:
        return m->last + random_below(3);
    case 2:
        return m->last == 0 ? 0 : random_below(m->last);
    default:
        if (m->count == 0) {
            return 1;
        }
        return m->messages[random_below(m->count)].seq + random_below(3) - 1;
    }
}

static void compare_state(struct index_rig *r)
{
    const struct model *m = &r->model;
    struct rb_msgstore_state want = { .first_seq = m->last + 1,
                                      .last_seq = m->last,
                                      .last_ns = m->newest_us * 1000 };
    bool *seen = calloc(SUBJECTS_MAX, sizeof(*seen));
    for (size_t i = 0; i < m->count; i++) {
        const struct model_message *message = &m->messages[i];
        if (!message->here) {
            continue;
        }
        if (want.messages++ == 0) {
            want.first_seq = message->seq;
            want.first_ns = message->time_us * 1000;
        }
        want.bytes += message->bytes;
        want.subjects += !seen[message->subject];
        seen[message->subject] = true;
    }
    free(seen);
    want.deleted = want.messages == 0 ? 0 : m->last - want.first_seq + 1 - want.messages;
    struct rb_msgstore_state got;
    rb_index_state(r->index, &got);
    assert_memory_equal(&got, &want, sizeof(got));
}

static void compare_sequence(struct index_rig *r, uint64_t seq)
{
    const struct model *m = &r->model;
    const struct model_message *exact = NULL;
    uint64_t next = 0;
    uint64_t gap = seq == 0 ? 1 : seq;
    uint64_t at_time = 0;
    uint64_t time_us =
        m->count == 0 ? 5 : m->messages[random_below(m->count)].time_us + random_below(3) - 1;
    for (size_t i = 0; i < m->count; i++) {
        const struct model_message *message = &m->messages[i];
        if (!message->here) {
            continue;
        }
        exact = message->seq == seq ? message : exact;
        next = next == 0 && message->seq >= seq ? message->seq : next;
        gap += message->seq == gap;
        at_time = at_time == 0 && message->time_us >= time_us ? message->seq : at_time;
    }
    assert_int_equal(rb_index_next(r->index, seq), next);
    assert_int_equal(rb_index_next_gap(r->index, seq), gap > m->last ? 0 : gap);
    assert_int_equal(rb_index_at_time(r->index, time_us), at_time);
    struct rb_index_message got;
    uint8_t name[RB_MSGSTORE_SUBJECT_MAX];
    assert_int_equal(rb_index_find(r->index, seq, &got), exact != NULL);
    struct rb_slice subject = rb_index_subject_of(r->index, seq, name);
    if (exact == NULL) {
        assert_int_equal(subject.len, 0);
        return;
    }
    assert_int_equal(got.seq, seq);
    assert_int_equal(got.time_us, exact->time_us);
    assert_int_equal(got.place, exact->place);
    assert_int_equal(got.bytes, exact->bytes);
    assert_true(rb_slice_equal(subject, rb_slice_text(subject_at(m, exact))));
}

/* The same question in slices. */
static uint64_t scan(struct index_rig *r, enum rb_msgstore_question question,
                     const struct rb_slice *filters, uint32_t count, uint64_t bound)
{
    struct rb_index_scan *scan;
    uint64_t answer;
    uint32_t steps;
    assert_int_equal(rb_index_scan_create(r->index, question, filters, count, bound, &scan), RB_OK);
    do {
        steps = 1 + (uint32_t)random_below(60);
    } while (!rb_index_scan(scan, &steps, &answer));
    rb_index_scan_destroy(scan);
    return answer;
}

static void compare_filters(struct index_rig *r)
{
    const struct model *m = &r->model;
    char *texts[FILTERS_MAX];
    struct rb_slice slices[FILTERS_MAX];
    uint32_t count = pick_filters(r, texts, slices);
    uint64_t from = pick_sequence(m);
    uint64_t want_count = 0;
    uint64_t want_last = 0;
    uint64_t want_first = 0;
    for (size_t i = 0; i < m->count; i++) {
        const struct model_message *message = &m->messages[i];
        if (!message->here || !model_matches_any(texts, count, subject_at(m, message))) {
            continue;
        }
        want_count += message->seq >= from;
        want_last = message->seq <= from ? message->seq : want_last;
        want_first = want_first == 0 && message->seq >= from ? message->seq : want_first;
    }
    assert_int_equal(rb_index_count(r->index, slices, count, from), want_count);
    assert_int_equal(rb_index_last(r->index, slices, count, from), want_last);
    assert_int_equal(rb_index_first(r->index, slices, count, from), want_first);
    assert_int_equal(scan(r, RB_MSGSTORE_COUNT, slices, count, from), want_count);
    assert_int_equal(scan(r, RB_MSGSTORE_FIRST, slices, count, from), want_first);
    assert_int_equal(scan(r, RB_MSGSTORE_LAST, slices, count, from), want_last);
    const uint64_t rank = 1 + from % 40;
    uint64_t want_nth = 0;
    for (size_t i = m->count, found = 0; i-- > 0 && found < rank;) {
        if (m->messages[i].here &&
            model_matches_any(texts, count, subject_at(m, &m->messages[i]))) {
            want_nth = m->messages[i].seq;
            found++;
        }
    }
    assert_int_equal(scan(r, RB_MSGSTORE_NTH_LAST, slices, count, rank), want_nth);
    for (uint32_t i = 0; i < count; i++) {
        free(texts[i]);
    }
}

static int compare_texts(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static void compare_subjects(struct index_rig *r)
{
    struct model *m = &r->model;
    char *filter = pick_filter(m);
    const char *names[SUBJECTS_MAX];
    uint32_t want = 0;
    struct rb_msgstore_subject *subjects = calloc(SUBJECTS_MAX, sizeof(*subjects));
    for (size_t i = 0; i < m->count; i++) {
        const struct model_message *message = &m->messages[i];
        if (!message->here) {
            continue;
        }
        struct rb_msgstore_subject *subject = &subjects[message->subject];
        if (subject->count++ == 0) {
            subject->first_seq = message->seq;
            if (model_matches(filter, subject_at(m, message))) {
                names[want++] = subject_at(m, message);
            }
        }
        subject->last_seq = message->seq;
    }
    qsort(names, want, sizeof(names[0]), compare_texts);
    assert_int_equal(rb_index_subject_count(r->index, rb_slice_text(filter)), want);
    struct rb_slice only = rb_slice_text(filter);
    assert_int_equal(scan(r, RB_MSGSTORE_SUBJECTS, &only, 1, 0), want);
    struct rb_msgstore_subjects *at = calloc(1, sizeof(*at));
    struct rb_msgstore_subject got;
    for (uint32_t i = 0; i < want; i++) {
        assert_int_equal(rb_index_walk_subjects(r->index, rb_slice_text(filter), at, NULL, &got),
                         RB_MSGSTORE_FOUND);
        assert_true(rb_slice_equal(got.subject, rb_slice_text(names[i])));
    }
    assert_int_equal(rb_index_walk_subjects(r->index, rb_slice_text(filter), at, NULL, &got),
                     RB_MSGSTORE_END);
    memset(at, 0, sizeof(*at));
    for (uint32_t i = 0; i <= want; i++) { /* the same in slices */
        enum rb_msgstore_walk walk;
        do {
            uint32_t steps = 1 + (uint32_t)random_below(40);
            walk = rb_index_walk_subjects(r->index, rb_slice_text(filter), at, &steps, &got);
        } while (walk == RB_MSGSTORE_PAUSED);
        assert_int_equal(walk, i < want ? RB_MSGSTORE_FOUND : RB_MSGSTORE_END);
        assert_true(i == want || rb_slice_equal(got.subject, rb_slice_text(names[i])));
    }
    memset(at, 0, sizeof(*at));
    enum rb_msgstore_walk listed = RB_MSGSTORE_FOUND;
    for (uint32_t i = 0; listed != RB_MSGSTORE_END;) { /* the same, many at a time */
        struct rb_msgstore_subject some[7], one;
        uint32_t count, steps = 1 + (uint32_t)random_below(40), max = 1 + (uint32_t)random_below(7);
        listed = rb_index_list_subjects(r->index, rb_slice_text(filter), at, &steps, some, max,
                                        &count, NULL);
        assert_true(count <= max && count <= want - i);
        for (uint32_t n = 0; n < count; n++, i++) {
            assert_true(rb_index_subject(r->index, rb_slice_text(names[i]), &one));
            assert_int_equal(some[n].count, one.count);
            assert_int_equal(some[n].first_seq, one.first_seq);
            assert_int_equal(some[n].last_seq, one.last_seq);
        }
        assert_true(listed != RB_MSGSTORE_END || i == want);
    }
    for (uint32_t i = 0; i < m->subject_count; i++) {
        bool here = rb_index_subject(r->index, rb_slice_text(m->subjects[i]), &got);
        assert_int_equal(here, subjects[i].count > 0);
        if (here) {
            assert_int_equal(got.count, subjects[i].count);
            assert_int_equal(got.first_seq, subjects[i].first_seq);
            assert_int_equal(got.last_seq, subjects[i].last_seq);
        }
    }
    free(at);
    free(subjects);
    free(filter);
}

/* ---- steps ---- */

static void step_cursor(struct index_rig *r)
{
    struct model *m = &r->model;
    uint32_t i = (uint32_t)random_below(CURSORS);
    if (r->cursors[i] == NULL || random_below(100) == 0) {
        drop_cursor(r, i);
        struct rb_slice slices[FILTERS_MAX];
        uint32_t count = pick_filters(r, r->cursor_filters[i], slices);
        r->cursor_counts[i] = count;
        r->cursor_at[i] = 1;
        assert_int_equal(rb_index_cursor_create(r->index, slices, count, &r->cursors[i]), RB_OK);
    }
    if (random_below(30) == 0) {
        r->cursor_at[i] = pick_sequence(m);
    }
    uint64_t steps = random_below(20);
    size_t at = 0;
    for (uint64_t step = 0; step < steps; step++) {
        uint64_t from = r->cursor_at[i];
        uint64_t want = 0;
        at = random_below(4) == 0 ? 0 : at;
        while (at > 0 && m->messages[at - 1].seq >= from) {
            at--;
        }
        for (; at < m->count; at++) {
            const struct model_message *message = &m->messages[at];
            if (message->here && message->seq >= from &&
                model_matches_any(r->cursor_filters[i], r->cursor_counts[i],
                                  subject_at(m, message))) {
                want = message->seq;
                break;
            }
        }
        if (random_below(2) == 0) { /* in slices, between which the index may change */
            uint32_t slice = (uint32_t)random_below(100);
            uint64_t found;
            if (!rb_index_cursor_find(r->cursors[i], from, &slice, &found)) {
                assert_int_equal(slice, 0);
                break;
            }
            assert_int_equal(found, want);
        }
        assert_int_equal(rb_index_cursor_next(r->cursors[i], from), want);
        if (want == 0) {
            break;
        }
        r->cursor_at[i] = random_below(50) == 0 ? want : want + 1;
    }
}

/* ---- freezing ---- */

static void step_freeze(struct index_rig *r, uint32_t variety)
{
    assert_int_equal(rb_index_freeze(r->index), RB_OK);
    assert_int_equal(rb_index_freeze(r->index), RB_ERR_BUSY);
    uint32_t pages = rb_index_frozen_pages(r->index);
    uint8_t *then = malloc((size_t)pages * RB_PAGE_BYTES);
    for (uint32_t i = 0; i < pages; i++) {
        memcpy(then + (size_t)i * RB_PAGE_BYTES, rb_index_frozen_page(r->index, i), RB_PAGE_BYTES);
    }
    uint64_t steps = random_below(3) == 0 ? 0 : random_below(300);
    for (uint64_t i = 0; i < steps; i++) {
        if (random_below(2) == 0) {
            step_append(r, variety);
        } else {
            step_remove(r);
        }
    }
    update_image(r);
    assert_memory_equal(r->image, then, (size_t)pages * RB_PAGE_BYTES);
    free(then);
    rb_index_thaw(r->index);
    if (steps > 0) {
        return;
    }
    /* A restart. */
    for (uint32_t i = 0; i < CURSORS; i++) {
        drop_cursor(r, i);
    }
    rb_index_destroy(r->index);
    assert_int_equal(r->budget.used_bytes, 0);
    enum rb_err err;
    r->index = load_image(r, r->image, pages, &err);
    assert_int_equal(err, RB_OK);
    assert_int_equal(rb_index_freeze_number(r->index), r->frozen_number);
}

static void check_all(struct index_rig *r)
{
    compare_state(r);
    for (int i = 0; i < 4; i++) {
        compare_sequence(r, pick_sequence(&r->model));
        compare_filters(r);
    }
    compare_subjects(r);
}

static void run_random(uint64_t seed, uint32_t steps, uint32_t variety, uint32_t removes)
{
    struct index_rig r;
    index_rig_init(&r, seed);
    for (uint32_t i = 0; i < steps; i++) {
        uint64_t kind = random_below(100);
        if (kind < 50) {
            step_append(&r, variety);
        } else if (kind < 50 + removes) {
            step_remove(&r);
        } else if (kind < 94) {
            step_cursor(&r);
        } else if (kind < 95) {
            r.model.last += random_below(3) == 0 ? random_below(600) : 0;
            rb_index_skip(r.index, r.model.last);
            rb_index_skip(r.index, r.model.last / 2);
        } else if (kind < 97 && r.model.count > 0) {
            struct model_message *message = &r.model.messages[random_below(r.model.count)];
            message->place = (uint32_t)random_u64();
            rb_index_set_place(r.index, message->seq, message->place);
        } else {
            compare_sequence(&r, pick_sequence(&r.model));
            compare_filters(&r);
        }
        if (random_below(150) == 0) {
            step_freeze(&r, variety);
        }
        if (i % 97 == 0) {
            check_all(&r);
        }
    }
    while (r.model.count > 0 && r.model.live > 0) {
        remove_at(&r, random_below(r.model.count));
    }
    check_all(&r);
    index_rig_deinit(&r);
}

TEST(random_few_subjects)
{
    for (uint64_t seed = 1; seed <= 4; seed++) {
        run_random(seed, 6000, 12, 20);
        run_random(seed + 100, 6000, 12, 45);
    }
}

TEST(random_many_subjects)
{
    for (uint64_t seed = 1; seed <= 4; seed++) {
        run_random(seed + 200, 6000, 2000, 25);
        run_random(seed + 300, 6000, 2000, 45);
    }
}
