/* taken.c - see taken.h. */
#include "js/stream/taken.h"

#include <string.h>

#include "base/steps.h"
#include "base/subject_set.h"
#include "js/js.h"
#include "js/stream/stream_inside.h"
#include "proto/subject.h"

#define ARENA_BYTES 4096
/* Up to this many subjects of a new stream are looked up one by one in the set of all others. Each
 * look-up may visit many places of that set, so a longer list is compared another way. */
#define FEW_SUBJECTS 16u

struct rb_js_taken {
    struct rb_subject_set set;
    struct rb_arena *arena; /* holds this struct and the subjects' texts */
};

bool rb_js_subjects_copy(struct rb_subject_set *set, struct rb_arena *arena,
                         const struct rb_doc_strings *subjects)
{
    for (uint32_t i = 0; i < subjects->count; i++) {
        struct rb_slice subject = subjects->items[i];
        uint8_t *text = rb_arena_take(arena, subject.len);
        rb_steps_take(1);
        if (text == NULL) {
            return false;
        }
        memcpy(text, subject.ptr, subject.len);
        if (!rb_subject_set_add(set, rb_slice_of(text, subject.len))) {
            return false;
        }
    }
    return true;
}

static bool add(struct rb_js_taken *taken, const struct rb_doc_strings *subjects)
{
    return rb_js_subjects_copy(&taken->set, taken->arena, subjects);
}

static bool make(struct rb_js_account *account)
{
    struct rb_arena *arena;
    if (rb_arena_create(ARENA_BYTES, &arena) != RB_OK) {
        return false;
    }
    struct rb_js_taken *taken = rb_arena_take(arena, sizeof(*taken));
    if (taken == NULL) {
        rb_arena_destroy(arena);
        return false;
    }
    taken->arena = arena;
    rb_subject_set_init(&taken->set, account->js->budget);
    account->taken = taken;
    RB_LIST_EACH (struct rb_js_stream, stream, &account->streams, link) {
        if (!add(taken, &stream->next_config->subjects)) {
            rb_js_taken_forget(account);
            return false;
        }
    }
    return true;
}

/* Tells whether a stream has a subject that overlaps with one of `subjects`. False: memory refused. */
static bool find_each(struct rb_js_account *account, const struct rb_doc_strings *subjects,
                      bool *ret_taken)
{
    *ret_taken = false;
    if (account->taken == NULL && !make(account)) {
        return false;
    }
    for (uint32_t i = 0; i < subjects->count && !*ret_taken; i++) {
        rb_steps_take(1);
        *ret_taken = rb_subject_set_overlaps(&account->taken->set, subjects->items[i], 1) > 0;
    }
    return true;
}

void rb_js_taken_add(const struct rb_js_stream *stream)
{
    struct rb_js_account *account = stream->account;
    if (account->taken != NULL && !add(account->taken, &stream->next_config->subjects)) {
        rb_js_taken_forget(account);
    }
}

void rb_js_taken_forget(struct rb_js_account *account)
{
    struct rb_js_taken *taken = account->taken;
    if (taken != NULL) {
        rb_subject_set_deinit(&taken->set);
        rb_arena_destroy(taken->arena);
        account->taken = NULL;
    }
}

bool rb_js_subjects_add(struct rb_subject_set *set, const struct rb_doc_strings *subjects)
{
    if (!rb_subject_set_reserve(set, subjects->count)) {
        return false;
    }
    for (uint32_t i = 0; i < subjects->count; i++) {
        rb_steps_take(1);
        if (rb_subject_valid(subjects->items[i]) && !rb_subject_set_add(set, subjects->items[i])) {
            return false;
        }
    }
    return true;
}

static bool has_overlap(struct rb_subject_set *set, const struct rb_doc_strings *subjects)
{
    for (uint32_t i = 0; i < subjects->count; i++) {
        rb_steps_take(1);
        if (rb_subject_set_overlaps(set, subjects->items[i], 1) > 0) {
            return true;
        }
    }
    return false;
}

/* The other stream with subjects from `at` on; NULL: there is none. */
static const struct rb_js_stream *next_other(const struct rb_js_account *account,
                                             const struct rb_list *at,
                                             const struct rb_js_stream *but)
{
    for (; at != &account->streams; at = at->next) {
        const struct rb_js_stream *stream = RB_CONTAINER(at, const struct rb_js_stream, link);
        if (stream != but) {
            return stream;
        }
    }
    return NULL;
}

/* Compares subjects with those of all streams but one. The shorter list is made a set, and the
 * longer one is looked up there. False: memory refused. */
static bool compare_with_others(struct rb_js_account *account,
                                const struct rb_doc_strings *subjects,
                                const struct rb_js_stream *but, bool *ret_taken)
{
    const struct rb_js_stream *other;
    struct rb_subject_set set;
    uint64_t count = 0;
    for (other = next_other(account, account->streams.next, but); other != NULL;
         other = next_other(account, other->link.next, but)) {
        count += other->next_config->subjects.count;
    }
    bool of_others = count < subjects->count, taken = false;
    rb_subject_set_init(&set, account->js->budget);
    bool known = of_others || rb_js_subjects_add(&set, subjects);
    for (other = next_other(account, account->streams.next, but); other != NULL && known && !taken;
         other = next_other(account, other->link.next, but)) {
        if (of_others) {
            known = rb_js_subjects_add(&set, &other->next_config->subjects);
        } else {
            taken = has_overlap(&set, &other->next_config->subjects);
        }
    }
    *ret_taken = taken || (of_others && known && has_overlap(&set, subjects));
    rb_subject_set_deinit(&set);
    return known;
}

bool rb_js_stream_subjects_check(struct rb_js_account *account,
                                 const struct rb_js_stream_config *config,
                                 const struct rb_js_stream *but, struct rb_js_error *error)
{
    bool taken;
    bool known = but == NULL && config->subjects.count <= FEW_SUBJECTS
                     ? find_each(account, &config->subjects, &taken)
                     : compare_with_others(account, &config->subjects, but, &taken);
    if (!known || taken) {
        rb_js_error_set(error, taken ? RB_JS_E_SUBJECT_OVERLAP : RB_JS_E_RESOURCES, NULL);
    }
    return known && !taken;
}
