/* source_place.c - positions of sources, by the request to the origin.
 *
 * A checkpoint has the time of a position as a further position, which release 0.3.0 keeps without using it: its key
 * ends with " at", or " by" if the time is approximate, its sequence is the time, and its identity is the sequence
 * that the time is of.
 */
#include <string.h>

#include "js/group/saved.h"
#include "js/source/source.h"

#define IDENTITY_MAX 64u

struct rb_js_place {
    uint64_t seq, time_ns;
    bool approximate;
    uint32_t key_len, identity_len;
    uint8_t text[]; /* key, then IDENTITY_MAX bytes for the identity */
};

/* The next word of a header; `rest` then begins after it. */
static struct rb_slice next_word(struct rb_slice *rest)
{
    const uint8_t *end = rest->len == 0 ? NULL : memchr(rest->ptr, ' ', rest->len);
    size_t len = end == NULL ? rest->len : (size_t)(end - rest->ptr);
    struct rb_slice word = rb_slice_of(rest->ptr, len);
    *rest = end == NULL ? rb_slice_of(NULL, 0) : rb_slice_of(end + 1, rest->len - len - 1);
    return word;
}

bool rb_js_source_header_parse(struct rb_slice value, struct rb_js_source_header *ret_header)
{
    struct rb_slice rest = value;
    *ret_header = (struct rb_js_source_header){ .origin = next_word(&rest) };
    struct rb_slice seq = next_word(&rest);
    ret_header->filter = next_word(&rest);
    ret_header->destination = next_word(&rest);
    ret_header->subject = next_word(&rest);
    ret_header->identity = next_word(&rest);
    return ret_header->destination.len > 0 && ret_header->identity.len <= IDENTITY_MAX &&
           rb_slice_decimal(seq, 19, &ret_header->seq);
}

static uint64_t key_hash(const struct rb_js_source_header *key)
{
    return rb_slice_hash(key->origin) + 31 * rb_slice_hash(key->filter) +
           961 * rb_slice_hash(key->destination);
}

static void read_key(const struct rb_js_place *place, struct rb_js_source_header *ret_key)
{
    struct rb_slice rest = rb_slice_of(place->text, place->key_len);
    ret_key->origin = next_word(&rest);
    ret_key->filter = next_word(&rest);
    ret_key->destination = rest;
}

static uint64_t place_hash(const void *item)
{
    struct rb_js_source_header key;
    read_key(item, &key);
    return key_hash(&key);
}

static bool place_equal(const void *item, struct rb_slice given)
{
    const struct rb_js_source_header *key = (const void *)given.ptr;
    struct rb_js_source_header own;
    read_key(item, &own);
    return rb_slice_equal(own.origin, key->origin) && rb_slice_equal(own.filter, key->filter) &&
           rb_slice_equal(own.destination, key->destination);
}

void rb_js_places_init(struct rb_js_places *places, struct rb_budget *budget)
{
    *places = (struct rb_js_places){ .budget = budget };
    rb_map_init(&places->map, budget, 0, place_equal, place_hash);
}

static size_t place_bytes(size_t key_len)
{
    return sizeof(struct rb_js_place) + key_len + IDENTITY_MAX;
}

void rb_js_places_deinit(struct rb_js_places *places)
{
    for (uint32_t i = 0; i < places->count; i++) {
        rb_free(places->budget, places->items[i], place_bytes(places->items[i]->key_len));
    }
    rb_free(places->budget, places->items, places->cap * sizeof(*places->items));
    rb_map_deinit(&places->map);
}

static struct rb_js_place *find(const struct rb_js_places *places,
                                const struct rb_js_source_header *key)
{
    return places->count == 0
               ? NULL
               : rb_map_find(&places->map, key_hash(key), rb_slice_of(key, sizeof(*key)));
}

void rb_js_place_get(const struct rb_js_places *places, struct rb_js_source_header *key)
{
    static const struct rb_js_place none;
    const struct rb_js_place *place = find(places, key);
    place = place == NULL ? &none : place;
    key->seq = place->seq;
    key->time_ns = place->time_ns;
    key->approximate = place->approximate;
    key->identity = rb_slice_of(place->text + place->key_len, place->identity_len);
}

uint64_t rb_js_place_of(const struct rb_js_places *places, const struct rb_js_source_header *key,
                        struct rb_slice *ret_identity)
{
    struct rb_js_source_header place = *key;
    rb_js_place_get(places, &place);
    if (ret_identity != NULL) {
        *ret_identity = place.identity;
    }
    return place.seq;
}

/* NULL: memory refused. */
static struct rb_js_place *add(struct rb_js_places *places, const struct rb_js_source_header *key)
{
    if (places->count == places->cap && !RB_GROW(places->budget, places->items, places->cap, 4)) {
        return NULL;
    }
    size_t key_len = key->origin.len + key->filter.len + key->destination.len + 2;
    struct rb_js_place *place = rb_alloc(places->budget, place_bytes(key_len));
    if (place == NULL) {
        return NULL;
    }
    struct rb_writer out = rb_writer_over(place->text, key_len);
    rb_write_slice(&out, key->origin);
    rb_write_u8(&out, ' ');
    rb_write_slice(&out, key->filter);
    rb_write_u8(&out, ' ');
    rb_write_slice(&out, key->destination);
    place->key_len = (uint32_t)key_len;
    if (rb_map_insert(&places->map, key_hash(key), place) != RB_OK) {
        rb_free(places->budget, place, place_bytes(key_len));
        return NULL;
    }
    places->items[places->count++] = place;
    return place;
}

bool rb_js_place_set(struct rb_js_places *places, const struct rb_js_source_header *header)
{
    struct rb_js_place *place = find(places, header);
    if (place == NULL) {
        place = add(places, header);
    }
    if (place == NULL) {
        return false;
    }
    place->seq = header->seq;
    place->time_ns = header->time_ns;
    place->approximate = header->approximate;
    place->identity_len = (uint32_t)header->identity.len;
    if (header->identity.len > 0) {
        memcpy(place->text + place->key_len, header->identity.ptr, header->identity.len);
    }
    return true;
}

static void save_time(const struct rb_js_place *place, struct rb_out *out)
{
    const struct rb_slice ending = place->approximate ? RB_S(" by") : RB_S(" at");
    uint8_t digits[20];
    rb_js_put_number(out, place->time_ns);
    rb_js_put_number(out, place->key_len + ending.len);
    rb_out_put(out, rb_slice_of(place->text, place->key_len));
    rb_out_put(out, ending);
    rb_js_put_text(out, rb_slice_of(digits, rb_format_decimal(digits, place->seq)));
}

static void load_time(struct rb_js_places *places, const struct rb_js_source_header *saved,
                      struct rb_slice ending)
{
    struct rb_js_place *place = find(places, saved);
    uint64_t seq;
    if (place != NULL && rb_slice_decimal(saved->identity, 19, &seq) && seq == place->seq) {
        place->time_ns = saved->seq;
        place->approximate = rb_slice_equal(ending, RB_S("by"));
    }
}

void rb_js_places_save(const struct rb_js_places *places, struct rb_out *out)
{
    uint32_t count = places->count;
    for (uint32_t i = 0; i < places->count; i++) {
        count += places->items[i]->time_ns != 0;
    }
    rb_js_put_number(out, count);
    for (uint32_t i = 0; i < places->count; i++) {
        const struct rb_js_place *place = places->items[i];
        rb_js_put_number(out, place->seq);
        rb_js_put_text(out, rb_slice_of(place->text, place->key_len));
        rb_js_put_text(out, rb_slice_of(place->text + place->key_len, place->identity_len));
        if (place->time_ns != 0) {
            save_time(place, out);
        }
    }
}

enum rb_err rb_js_places_load(struct rb_js_places *places, struct rb_reader *reader)
{
    uint64_t count = rb_read_u64(reader);
    for (uint64_t i = 0; i < count; i++) {
        struct rb_js_source_header header = { .seq = rb_read_u64(reader) };
        struct rb_slice rest = rb_js_get_text(reader);
        header.identity = rb_js_get_text(reader);
        if (!rb_reader_ok(reader) || header.identity.len > IDENTITY_MAX) {
            return RB_ERR_CORRUPT;
        }
        header.origin = next_word(&rest);
        header.filter = next_word(&rest);
        header.destination = next_word(&rest);
        if (rest.len > 0) {
            load_time(places, &header, rest);
        } else if (!rb_js_place_set(places, &header)) {
            return RB_ERR_MEMORY;
        }
    }
    return rb_reader_ok(reader) ? RB_OK : RB_ERR_CORRUPT;
}
