/* claims.c - see claims.h.
 *
 * 1. Only a home that compares has claims. It collects them once, and keeps them up to date from then on.
 * 2. A subject that is given up keeps its memory. The claims are forgotten when most of them are such, so
 *    collecting costs each change a constant. */
#include "js/meta/claims.h"

#include <string.h>

#include "base/steps.h"
#include "base/subject_set.h"
#include "js/stream/rules.h"
#include "js/stream/stream.h"
#include "js/stream/tiers.h"
#include "proto/subject.h"

#define CLAIMS_ARENA_BYTES 4096
#define NAMES_FIRST 16u
#define GIVEN_UP_MIN 256u
/* A subject with '*' may visit much of the set. A configuration with more of them is made a set itself. */
#define STARS_MAX 16u

struct rb_js_claims {
    struct rb_subject_set set;
    struct rb_arena *arena; /* holds this struct and the subjects' texts */
    /* of the stream that has claimed a subject last, by its number in the set */
    struct rb_slice *names;
    uint32_t name_cap;
    uint64_t subject_count, given_up_count;
    int64_t streams[RB_JS_TIERS];
    uint64_t reserved_bytes[RB_JS_TIERS][2]; /* by enum rb_js_storage */
};

/* NULL: the document claims nothing. */
static const struct rb_js_stream_config *config_of(const struct rb_js_meta_record *doc)
{
    return doc == NULL || doc->deleted ? NULL
           : doc->restored != NULL     ? doc->restored
                                       : &doc->config;
}

static const struct rb_doc_strings *subjects_of(const struct rb_js_meta_record *doc)
{
    static const struct rb_doc_strings none;
    return config_of(doc) == NULL ? &none : &config_of(doc)->subjects;
}

static bool same_subjects(const struct rb_doc_strings *a, const struct rb_doc_strings *b)
{
    bool same = a->count == b->count;
    for (uint32_t i = 0; same && i < a->count; i++) {
        same = rb_slice_equal(a->items[i], b->items[i]);
    }
    return same;
}

int64_t rb_js_claimed_bytes(const struct rb_js_stream_config *config)
{
    int64_t replicas = config->num_replicas > 1 ? config->num_replicas : 1;
    const int64_t bytes = rb_js_reserved_bytes(config);
    return bytes > INT64_MAX / replicas ? INT64_MAX : bytes * replicas;
}

/* `sign`: 1 adds the stream, -1 takes it away. */
static void count(struct rb_js_claims *claims, const struct rb_js_meta_record *doc, int64_t sign)
{
    const struct rb_js_stream_config *config = config_of(doc);
    if (config != NULL) {
        uint32_t tier = rb_js_tier(config->num_replicas);
        claims->streams[tier] += sign;
        claims->reserved_bytes[tier][config->storage == RB_JS_MEMORY] +=
            (uint64_t)(sign * rb_js_claimed_bytes(config));
    }
}

/* False: memory was refused. */
static bool keep_text(struct rb_js_claims *claims, struct rb_slice *text)
{
    uint8_t *const copy = rb_arena_take(claims->arena, text->len);
    text->ptr = copy == NULL ? NULL : memcpy(copy, text->ptr, text->len);
    return copy != NULL;
}

static bool add_claims(struct rb_js_claims *claims, const struct rb_js_meta_record *doc)
{
    const struct rb_doc_strings *const subjects = subjects_of(doc);
    if (subjects->count == 0) {
        return true;
    }
    struct rb_slice name = doc->config.name;
    bool good = keep_text(claims, &name);
    claims->subject_count += subjects->count;
    for (uint32_t i = 0; good && i < subjects->count; i++) {
        struct rb_slice subject = subjects->items[i];
        rb_steps_take(1);
        good = keep_text(claims, &subject) && rb_subject_set_add(&claims->set, subject) &&
               RB_GROW_TO(claims->set.budget, claims->names, claims->name_cap, NAMES_FIRST,
                          claims->set.last);
        if (good) {
            claims->names[claims->set.last] = name;
        }
    }
    return good;
}

static void give_up(struct rb_js_claims *claims, const struct rb_doc_strings *subjects)
{
    for (uint32_t i = 0; i < subjects->count; i++) {
        rb_subject_set_remove(&claims->set, subjects->items[i]);
    }
}

void rb_js_claims_forget(struct rb_js_account *account)
{
    struct rb_js_claims *claims = account->claims;
    if (claims != NULL) {
        rb_free(claims->set.budget, claims->names, claims->name_cap * sizeof(*claims->names));
        rb_subject_set_deinit(&claims->set);
        rb_arena_destroy(claims->arena);
        account->claims = NULL;
    }
}

void rb_js_claims_change(struct rb_js_account *account, const struct rb_js_meta_record *before,
                         const struct rb_js_meta_record *doc)
{
    struct rb_js_claims *claims = account->claims;
    if (claims == NULL) {
        return;
    }
    count(claims, before, -1);
    count(claims, doc, 1);
    if (same_subjects(subjects_of(before), subjects_of(doc))) {
        return;
    }
    give_up(claims, subjects_of(before));
    claims->given_up_count += subjects_of(before)->count;
    if (claims->given_up_count > GIVEN_UP_MIN + claims->subject_count / 2 || /* invariant 2 */
        !add_claims(claims, doc)) {
        rb_js_claims_forget(account);
    }
}

static bool collect(struct rb_js_account *account)
{
    struct rb_arena *arena;
    if (rb_arena_create(CLAIMS_ARENA_BYTES, &arena) != RB_OK) {
        return false;
    }
    account->claims = rb_arena_take(arena, sizeof(*account->claims));
    if (account->claims == NULL) {
        rb_arena_destroy(arena);
        return false;
    }
    *account->claims = (struct rb_js_claims){ .arena = arena };
    rb_subject_set_init(&account->claims->set, account->js->budget);
    RB_LIST_EACH (const struct rb_js_assignment, assignment, &account->assignments, link) {
        rb_js_claims_change(account, NULL, assignment->doc);
    }
    return account->claims != NULL;
}

static bool overlaps(struct rb_subject_set *set, const struct rb_doc_strings *subjects)
{
    bool found = false;
    for (uint32_t i = 0; !found && i < subjects->count; i++) {
        rb_steps_take(1);
        found = rb_subject_set_overlaps(set, subjects->items[i], 1) > 0;
    }
    return found;
}

static bool has_many_stars(const struct rb_doc_strings *subjects)
{
    uint32_t stars = 0;
    for (uint32_t i = 0; i < subjects->count; i++) {
        stars += memchr(subjects->items[i].ptr, '*', subjects->items[i].len) != NULL;
    }
    return stars > STARS_MAX;
}

static bool look_at_each(const struct rb_js_account *account, const struct rb_doc_strings *subjects,
                         const struct rb_js_assignment *but, bool *ret_overlap)
{
    struct rb_subject_set set;
    rb_subject_set_init(&set, account->js->budget);
    bool good = rb_js_subjects_add(&set, subjects);
    for (const struct rb_list *at = account->assignments.next;
         good && !*ret_overlap && at != &account->assignments; at = at->next) {
        const struct rb_js_assignment *assignment =
            RB_CONTAINER(at, const struct rb_js_assignment, link);
        *ret_overlap = assignment != but && overlaps(&set, subjects_of(assignment->doc));
    }
    rb_subject_set_deinit(&set);
    return good;
}

/* The stream's own subjects leave the set for the look. Their nodes stay, with the texts that they had. */
static void look_up(struct rb_js_account *account, const struct rb_doc_strings *subjects,
                    const struct rb_doc_strings *own, bool *ret_overlap)
{
    struct rb_subject_set *set = &account->claims->set;
    bool good = true;
    give_up(account->claims, own);
    *ret_overlap = overlaps(set, subjects);
    for (uint32_t i = 0; good && i < own->count; i++) {
        good = rb_subject_set_add(set, own->items[i]);
    }
    if (!good) {
        rb_js_claims_forget(account);
    }
}

bool rb_js_claims_compare(struct rb_js_account *account, const struct rb_js_stream_config *config,
                          const struct rb_js_assignment *but, struct rb_js_claimed *ret_claimed)
{
    const struct rb_js_meta_record *own = but == NULL ? NULL : but->doc;
    *ret_claimed = (struct rb_js_claimed){ .streams = 0 };
    if (rb_list_empty(&account->assignments)) {
        return true;
    }
    if (account->claims == NULL && !collect(account)) {
        return false;
    }
    struct rb_js_claims others = *account->claims;
    count(&others, own, -1);
    uint64_t bytes = 0;
    for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
        if (rb_js_tiers_share(account, tier, rb_js_tier(config->num_replicas))) {
            bytes += others.reserved_bytes[tier][config->storage == RB_JS_MEMORY];
            ret_claimed->streams += others.streams[tier];
        }
    }
    ret_claimed->reserved_bytes = bytes > INT64_MAX ? INT64_MAX : (int64_t)bytes;
    if (has_many_stars(&config->subjects)) {
        return look_at_each(account, &config->subjects, but, &ret_claimed->overlap);
    }
    look_up(account, &config->subjects, subjects_of(own), &ret_claimed->overlap);
    return true;
}

const struct rb_js_assignment *rb_js_claims_guess(struct rb_js_account *account,
                                                  struct rb_slice subject)
{
    if (!rb_subject_valid_sub(subject) || rb_list_empty(&account->assignments) ||
        (account->claims == NULL && !collect(account))) {
        return NULL;
    }
    struct rb_js_claims *const claims = account->claims;
    return rb_subject_set_overlaps(&claims->set, subject, 2) == 1 &&
                   claims->set.last < claims->name_cap && claims->names[claims->set.last].len > 0
               ? rb_js_assignment_find(account, claims->names[claims->set.last])
               : NULL;
}
