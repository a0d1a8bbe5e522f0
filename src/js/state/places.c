/* places.c - positions of sources, by the request to the origin.
 *
 * A checkpoint has a position's sequence, key and identity, and with RB_FEATURE_POSITION_DETAILS then its time, bound,
 * flags and epochs. In an earlier version each detail is an extra position, which release 0.3.0 keeps without using it.
 * Its key is the position's key and a word, its sequence field holds a time, and its identity field holds the position's
 * sequence. The detail is void if that has changed.
 *
 *   at              the time of the position's message at the origin
 *   by, until       the time of that message's copy: from a backup; from a command without times
 *   before          the stream's clock in the first checkpoint that had the position without a time
 *   epochs DIGITS   the stream's clock. If that has moved, release 0.3.0 has stored messages, and the epochs are void
 */
#include <string.h>

#include "js/group/saved.h"
#include "js/state/state.h"
#include "js/state/state_inside.h"

#define IDENTITY_MAX 64u
#define ANY_CLOCK UINT64_MAX

enum position_flags { POSITION_APPROXIMATE = 1, POSITION_LOOSE = 2 };

struct rb_js_source_position {
    uint64_t seq, time_ns, bound_ns;
    uint64_t epochs_ns; /* the clock with which a checkpoint has the epochs */
    struct rb_js_epochs epochs;
    bool approximate, loose;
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

static void read_key(const struct rb_js_source_position *place, struct rb_js_source_header *ret_key)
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

bool rb_js_source_keys_equal(const struct rb_js_source_header *a,
                             const struct rb_js_source_header *b)
{
    return rb_slice_equal(a->origin, b->origin) && rb_slice_equal(a->filter, b->filter) &&
           rb_slice_equal(a->destination, b->destination);
}

static bool place_equal(const void *item, struct rb_slice given)
{
    struct rb_js_source_header own;
    read_key(item, &own);
    return rb_js_source_keys_equal(&own, (const void *)given.ptr);
}

void rb_js_places_init(struct rb_js_places *places, struct rb_budget *budget)
{
    *places = (struct rb_js_places){ .budget = budget };
    rb_map_init(&places->map, budget, 0, place_equal, place_hash);
}

static size_t place_bytes(size_t key_len)
{
    return sizeof(struct rb_js_source_position) + key_len + IDENTITY_MAX;
}

void rb_js_places_deinit(struct rb_js_places *places)
{
    for (uint32_t i = 0; i < places->count; i++) {
        rb_free(places->budget, places->items[i], place_bytes(places->items[i]->key_len));
    }
    rb_free(places->budget, places->items, places->cap * sizeof(*places->items));
    rb_map_deinit(&places->map);
}

static struct rb_js_source_position *find_position(const struct rb_js_places *places,
                                                   const struct rb_js_source_header *key)
{
    return places->count == 0
               ? NULL
               : rb_map_find(&places->map, key_hash(key), rb_slice_of(key, sizeof(*key)));
}

void rb_js_place_get(const struct rb_js_places *places, struct rb_js_source_header *key)
{
    static const struct rb_js_source_position none;
    const struct rb_js_source_position *place = find_position(places, key);
    place = place == NULL ? &none : place;
    key->seq = place->seq;
    key->time_ns = place->time_ns;
    key->approximate = place->approximate;
    key->bound_ns = place->bound_ns;
    key->loose = place->loose;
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
static struct rb_js_source_position *add_position(struct rb_js_places *places,
                                                  const struct rb_js_source_header *key)
{
    if (places->count == places->cap && !RB_GROW(places->budget, places->items, places->cap, 4)) {
        return NULL;
    }
    size_t key_len = key->origin.len + key->filter.len + key->destination.len + 2;
    struct rb_js_source_position *place = rb_alloc(places->budget, place_bytes(key_len));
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
    place->epochs.len = 0;
    if (rb_map_insert(&places->map, key_hash(key), place) != RB_OK) {
        rb_free(places->budget, place, place_bytes(key_len));
        return NULL;
    }
    places->items[places->count++] = place;
    return place;
}

bool rb_js_place_set(struct rb_js_places *places, const struct rb_js_source_header *header)
{
    struct rb_js_source_position *place = find_position(places, header);
    if (place == NULL) {
        place = add_position(places, header);
    }
    if (place == NULL) {
        return false;
    }
    place->seq = header->seq;
    place->time_ns = header->time_ns;
    place->approximate = header->approximate;
    place->bound_ns = header->bound_ns;
    place->loose = header->loose;
    place->identity_len = (uint32_t)header->identity.len;
    if (header->identity.len > 0) {
        memcpy(place->text + place->key_len, header->identity.ptr, header->identity.len);
    }
    return true;
}

struct rb_js_epochs rb_js_place_epochs(const struct rb_js_places *places,
                                       const struct rb_js_source_header *key)
{
    const struct rb_js_source_position *place = find_position(places, key);
    return place == NULL ? (struct rb_js_epochs){ 0 } : place->epochs;
}

void rb_js_place_set_epochs(struct rb_js_places *places, const struct rb_js_source_header *key,
                            const struct rb_js_epochs *epochs)
{
    struct rb_js_source_position *place = find_position(places, key);
    if (place != NULL) {
        place->epochs = *epochs;
    }
}

static void save_extra(const struct rb_js_source_position *place, uint64_t time_ns,
                       struct rb_slice word, struct rb_slice more, struct rb_out *out)
{
    uint8_t digits[20];
    rb_js_put_number(out, time_ns);
    rb_js_put_number(out, place->key_len + word.len + more.len);
    rb_out_put(out, rb_slice_of(place->text, place->key_len));
    rb_out_put(out, word);
    rb_out_put(out, more);
    rb_js_put_text(out, rb_slice_of(digits, rb_format_decimal(digits, place->seq)));
}

static void load_extra(struct rb_js_places *places, const struct rb_js_source_header *saved,
                       struct rb_slice rest)
{
    struct rb_js_source_position *place = find_position(places, saved);
    const struct rb_slice word = next_word(&rest);
    uint64_t seq;
    if (place == NULL || !rb_slice_decimal(saved->identity, 19, &seq) || seq != place->seq) {
        return;
    }
    if (rb_slice_equal(word, RB_S("epochs"))) {
        place->epochs = rb_js_epochs_parse(rest);
        place->epochs_ns = saved->seq;
    } else if (rb_slice_equal(word, RB_S("until")) || rb_slice_equal(word, RB_S("before"))) {
        place->bound_ns = saved->seq;
        place->loose = rb_slice_equal(word, RB_S("before"));
    } else {
        place->time_ns = saved->seq;
        place->approximate = rb_slice_equal(word, RB_S("by"));
    }
}

static void save_details(const struct rb_js_source_position *place, struct rb_out *out)
{
    rb_js_put_number(out, place->time_ns);
    rb_js_put_number(out, place->bound_ns);
    rb_js_put_number(out, (place->approximate ? POSITION_APPROXIMATE : 0) |
                              (place->loose ? POSITION_LOOSE : 0));
    rb_js_put_text(out, rb_slice_of(place->epochs.bytes, place->epochs.len));
}

static void load_details(struct rb_js_source_position *place, struct rb_reader *reader)
{
    place->time_ns = rb_read_u64(reader);
    place->bound_ns = rb_read_u64(reader);
    const uint64_t flags = rb_read_u64(reader);
    place->approximate = (flags & POSITION_APPROXIMATE) != 0;
    place->loose = (flags & POSITION_LOOSE) != 0;
    place->epochs = rb_js_epochs_of(rb_js_get_text(reader));
    place->epochs_ns = ANY_CLOCK;
}

void rb_js_places_save(const struct rb_js_places *places, uint32_t version, uint64_t clock_ns,
                       struct rb_out *out)
{
    char text[RB_JS_EPOCHS_TEXT_BYTES];
    const bool details = rb_protocol_has(version, RB_FEATURE_POSITION_DETAILS);
    uint32_t count = places->count;
    for (uint32_t i = 0; !details && i < places->count; i++) {
        const struct rb_js_source_position *place = places->items[i];
        count += (uint32_t)(place->time_ns != 0 || place->bound_ns != 0) + (place->epochs.len > 0);
    }
    rb_js_put_number(out, count);
    for (uint32_t i = 0; i < places->count; i++) {
        const struct rb_js_source_position *place = places->items[i];
        rb_js_put_number(out, place->seq);
        rb_js_put_text(out, rb_slice_of(place->text, place->key_len));
        rb_js_put_text(out, rb_slice_of(place->text + place->key_len, place->identity_len));
        if (details) {
            save_details(place, out);
            continue;
        }
        if (place->time_ns != 0) {
            save_extra(place, place->time_ns, place->approximate ? RB_S(" by") : RB_S(" at"),
                       RB_S(""), out);
        } else if (place->bound_ns != 0) {
            save_extra(place, place->bound_ns, place->loose ? RB_S(" before") : RB_S(" until"),
                       RB_S(""), out);
        }
        if (place->epochs.len > 0) {
            save_extra(place, clock_ns, RB_S(" epochs "), rb_js_epochs_print(&place->epochs, text),
                       out);
        }
    }
}

enum rb_err rb_js_places_load(struct rb_js_places *places, uint32_t version,
                              struct rb_reader *reader)
{
    const bool details = rb_protocol_has(version, RB_FEATURE_POSITION_DETAILS);
    const uint64_t count = rb_read_u64(reader);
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
        if (rest.len > 0 && !details) {
            load_extra(places, &header, rest);
        } else if (!rb_js_place_set(places, &header)) {
            return RB_ERR_MEMORY;
        } else if (details) {
            load_details(find_position(places, &header), reader);
        }
    }
    return rb_reader_ok(reader) ? RB_OK : RB_ERR_CORRUPT;
}

void rb_js_places_loaded(struct rb_js_places *places, uint64_t clock_ns)
{
    for (uint32_t i = 0; i < places->count; i++) {
        struct rb_js_source_position *place = places->items[i];
        if (place->epochs_ns != ANY_CLOCK && place->epochs_ns != clock_ns) {
            place->epochs.len = 0;
        }
        if (place->time_ns == 0 && place->bound_ns == 0 && place->text[0] != '.') {
            place->bound_ns = clock_ns;
            place->loose = true;
        }
    }
}

#define OWN_KEY                                                                                    \
    ((struct rb_js_source_header){                                                                 \
        .origin = RB_S("."), .filter = RB_S("."), .destination = RB_S(".") })

struct rb_js_epochs rb_js_epochs_with(const struct rb_js_stream *stream, uint32_t id)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    struct rb_js_epochs epochs = rb_js_place_epochs(&stream->state->places, &OWN_KEY);
    rb_js_epochs_add(&epochs, id, state.last_seq);
    return epochs;
}

void rb_js_epoch_apply(struct rb_js_stream *stream, uint32_t id)
{
    rb_assert(rb_js_may_apply(stream) && id != 0);
    const struct rb_js_epochs epochs = rb_js_epochs_with(stream, id);
    if (rb_js_place_set(&stream->state->places, &OWN_KEY)) {
        rb_js_place_set_epochs(&stream->state->places, &OWN_KEY, &epochs);
    } else {
        rb_js_stream_go_offline(stream, "memory was refused for its epochs");
    }
}

void rb_js_epochs_forget(struct rb_js_stream *stream)
{
    rb_js_place_set_epochs(&stream->state->places, &OWN_KEY, &(struct rb_js_epochs){ 0 });
}
