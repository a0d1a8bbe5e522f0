/* template.c - fills in {{name()}}, {{tag(key)}} and the like in the permissions of a scoped key.
 *
 * 1. An entry gives one subject for each combination of its tags' values. An operation that stands
 *    in it twice has the same value both times.
 * 2. A mistake never widens the permissions. A missing tag or an invalid subject drops an entry of
 *    an allow list, and refuses the user in a deny list. An allow list that loses all its entries
 *    becomes a deny of everything.
 * 3. A value with a blank would add a queue to its entry, so it counts as invalid.
 */
#include "jwt/jwt_inside.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#define SUBJECTS_MAX 4096 /* that the tags of one list give, as in nats-server */
#define BYTES_MAX (256u << 10)
#define PLACES_MAX 32
#define ENTRY_BYTES_MAX 4096

/* A "{{...}}" of an entry. */
struct placeholder {
    struct rb_slice text;
    const struct placeholder *first; /* with the same text */
    const struct rb_jwt_texts *tags; /* NULL: the operation has one value */
    struct rb_slice key, value;
    uint32_t tag_at; /* behind the tag that `value` is from */
};

struct filling {
    struct rb_jwt_reader *reader;
    const struct rb_jwt *user, *account;
    bool deny, queues;
    struct rb_slice *items; /* allocated */
    uint32_t count, cap, combinations;
    size_t bytes;
};

/* A tag's key counts only in lower case; the template may write it in any. */
static bool has_key(struct rb_slice tag, struct rb_slice key)
{
    bool has = tag.len > key.len && tag.ptr[key.len] == ':';
    for (size_t i = 0; has && i < key.len; i++) {
        has = tag.ptr[i] == tolower(key.ptr[i]);
    }
    return has;
}

/* Takes the next value of the place's tag. False: there is none; the next call takes the first. */
static bool next_value(struct placeholder *place)
{
    while (place->tags != NULL && place->tag_at < place->tags->count) {
        struct rb_slice tag = place->tags->items[place->tag_at++];
        size_t len = place->key.len;
        if (has_key(tag, place->key)) {
            place->value = rb_slice_of(tag.ptr + len + 1, tag.len - len - 1);
            return true;
        }
    }
    place->tag_at = 0;
    return false;
}

static bool is_call(struct rb_slice operation, struct rb_slice name, struct rb_slice *ret_argument)
{
    if (operation.len < name.len + 2 || operation.ptr[name.len] != '(' ||
        operation.ptr[operation.len - 1] != ')' ||
        !rb_slice_equal_fold(rb_slice_of(operation.ptr, name.len), name)) {
        return false;
    }
    *ret_argument = rb_slice_of(operation.ptr + name.len + 1, operation.len - name.len - 2);
    return true;
}

/* False: the operation is unknown. */
static bool read_operation(const struct filling *filling, struct placeholder *place)
{
    const struct {
        struct rb_slice name, value;
    } plain[] = { { RB_S("name()"), filling->user->name },
                  { RB_S("subject()"), filling->user->subject },
                  { RB_S("account-name()"), filling->account->name },
                  { RB_S("account-subject()"), filling->account->subject } };
    struct rb_slice operation = rb_slice_of(place->text.ptr + 2, place->text.len - 4);
    while (operation.len > 0 && isspace(operation.ptr[0])) {
        operation = rb_slice_of(operation.ptr + 1, operation.len - 1);
    }
    while (operation.len > 0 && isspace(operation.ptr[operation.len - 1])) {
        operation.len--;
    }
    for (size_t i = 0; i < sizeof(plain) / sizeof(plain[0]); i++) {
        if (rb_slice_equal_fold(operation, plain[i].name)) {
            place->value = plain[i].value;
            return true;
        }
    }
    place->tags = is_call(operation, RB_S("tag"), &place->key)           ? &filling->user->tags
                  : is_call(operation, RB_S("account-tag"), &place->key) ? &filling->account->tags
                                                                         : NULL;
    if (place->tags != NULL && !rb_slice_starts(operation, RB_S("tag")) &&
        !rb_slice_starts(operation, RB_S("account-tag"))) {
        static const struct rb_jwt_texts none;
        place->tags = &none; /* nats-server knows "Tag(key)", but finds no value for it */
    }
    return place->tags != NULL;
}

/* Returns the first "{{...}}" of `text`; empty: there is none. */
static struct rb_slice find_place(struct rb_slice text)
{
    const uint8_t *begin = memmem(text.ptr, text.len, "{{", 2);
    const uint8_t *end =
        begin == NULL ? NULL
                      : memmem(begin + 2, text.len - (size_t)(begin + 2 - text.ptr), "}}", 2);
    return end == NULL ? RB_S("") : rb_slice_of(begin, (size_t)(end + 2 - begin));
}

static struct rb_slice behind(struct rb_slice text, struct rb_slice part)
{
    return rb_slice_of(part.ptr + part.len, text.len - (size_t)(part.ptr + part.len - text.ptr));
}

/* Finds the places with their first values. False: the entry gives no subject. */
static bool read_places(struct filling *filling, struct rb_slice entry,
                        struct placeholder places[PLACES_MAX], uint32_t *ret_count)
{
    uint32_t count = 0;
    bool complete = true;
    for (struct rb_slice text = find_place(entry); text.len > 0;
         text = find_place(behind(entry, text))) {
        if (count == PLACES_MAX) {
            rb_jwt_fail(filling->reader, "a template has more than %d operations", PLACES_MAX);
            return false;
        }
        struct placeholder *place = &places[count++];
        *place = (struct placeholder){ .text = text, .first = places };
        while (!rb_slice_equal(place->first->text, text)) {
            place->first++;
        }
        if (!read_operation(filling, place)) {
            rb_jwt_fail(filling->reader, "template operation %.*s is not defined", RB_S_ARG(text));
            return false;
        }
        complete = complete && (place->tags == NULL || next_value(place));
        if (!complete && filling->deny) {
            rb_jwt_fail(filling->reader, "the tag \"%.*s\" of a deny entry is not defined",
                        RB_S_ARG(place->key));
        }
    }
    *ret_count = count;
    return complete;
}

static void add(struct filling *filling, struct rb_slice text)
{
    filling->bytes += text.len;
    if (filling->count == filling->cap && !RB_GROW(NULL, filling->items, filling->cap, 8)) {
        rb_jwt_fail(filling->reader, "out of memory");
    } else {
        filling->items[filling->count++] = rb_jwt_copy(filling->reader, text);
    }
}

static void add_combination(struct filling *filling, struct rb_slice entry,
                            const struct placeholder *places, uint32_t count)
{
    uint8_t text[ENTRY_BYTES_MAX];
    struct rb_writer out = rb_writer_over(text, sizeof(text));
    struct rb_slice rest = entry;
    struct rb_perm_entry parsed;
    bool valid = true;
    for (uint32_t i = 0; i < count; i++) {
        struct rb_slice value = places[i].first->value;
        valid = valid && memchr(value.ptr, ' ', value.len) == NULL;
        rb_write_slice(&out, rb_slice_of(rest.ptr, (size_t)(places[i].text.ptr - rest.ptr)));
        rb_write_slice(&out, value);
        rest = behind(entry, places[i].text);
    }
    rb_write_slice(&out, rest);
    struct rb_slice filled = rb_slice_of(text, rb_writer_len(&out));
    if (valid && out.ok && rb_jwt_split_entry(filled, filling->queues, &parsed)) {
        add(filling, filled);
    } else if (filling->deny) {
        rb_jwt_fail(filling->reader, "the deny entry \"%.*s\" gives an invalid subject",
                    RB_S_ARG(entry));
    }
}

/* Turns the values like an odometer. False: all combinations have been seen. */
static bool next_combination(struct placeholder *places, uint32_t count)
{
    for (uint32_t i = count; i-- > 0;) {
        if (places[i].first == &places[i] && places[i].tags != NULL) {
            if (next_value(&places[i])) {
                return true;
            }
            (void)next_value(&places[i]);
        }
    }
    return false;
}

static void fill_entry(struct filling *filling, struct rb_slice entry)
{
    struct placeholder places[PLACES_MAX];
    uint32_t count = 0;
    bool more = read_places(filling, entry, places, &count);
    for (; more && !filling->reader->failed; more = next_combination(places, count)) {
        filling->combinations += count > 0;
        if (filling->combinations > SUBJECTS_MAX || filling->bytes > BYTES_MAX) {
            rb_jwt_fail(filling->reader,
                        "template expansion exceeds limit: %d subjects or %u bytes", SUBJECTS_MAX,
                        BYTES_MAX);
        } else {
            add_combination(filling, entry, places, count);
        }
    }
}

/* `last` is added to the list; it may be empty. */
static void fill_list(struct filling filling, struct rb_jwt_texts *list, struct rb_slice last)
{
    for (uint32_t i = 0; i < list->count && !filling.reader->failed; i++) {
        fill_entry(&filling, list->items[i]);
    }
    if (last.len > 0) {
        add(&filling, last);
    }
    struct rb_slice *items =
        filling.count == 0 ? NULL : rb_jwt_take(filling.reader, filling.count, sizeof(*items));
    *list = (struct rb_jwt_texts){ items, items == NULL ? 0 : filling.count };
    if (items != NULL) {
        memcpy(items, filling.items, filling.count * sizeof(*items));
    }
    rb_free(NULL, filling.items, filling.cap * sizeof(*items));
}

static void fill_pair(struct filling filling, struct rb_jwt_texts *allow, struct rb_jwt_texts *deny)
{
    bool had = allow->count > 0;
    fill_list(filling, allow, RB_S(""));
    filling.deny = true;
    fill_list(filling, deny, had && allow->count == 0 ? RB_S(">") : RB_S(""));
}

void rb_jwt_fill_template(struct rb_jwt_reader *reader, struct rb_jwt_lists *lists,
                          const struct rb_jwt *user, const struct rb_jwt *account)
{
    struct filling filling = { .reader = reader, .user = user, .account = account };
    fill_pair(filling, &lists->publish_allow, &lists->publish_deny);
    filling.queues = true;
    fill_pair(filling, &lists->subscribe_allow, &lists->subscribe_deny);
}
