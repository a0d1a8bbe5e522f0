/* positions.c - positions of sources, by the request to the origin.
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
    struct rb_slice word = { 0 };
    (void)rb_slice_next_part(rest, ' ', &word);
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

static void read_key(const struct rb_js_source_position *position,
                     struct rb_js_source_header *ret_key)
{
    struct rb_slice rest = rb_slice_of(position->text, position->key_len);
    ret_key->origin = next_word(&rest);
    ret_key->filter = next_word(&rest);
    ret_key->destination = rest;
}

static uint64_t position_hash(const void *item)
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

static bool position_equal(const void *item, struct rb_slice given)
{
    struct rb_js_source_header own;
    read_key(item, &own);
    return rb_js_source_keys_equal(&own, (const void *)given.ptr);
}

void rb_js_positions_init(struct rb_js_positions *positions, struct rb_budget *budget)
{
    *positions = (struct rb_js_positions){ .budget = budget };
    rb_map_init(&positions->map, budget, 0, RB_MAP_BY(position_equal, position_hash));
}

static size_t position_bytes(size_t key_len)
{
    return sizeof(struct rb_js_source_position) + key_len + IDENTITY_MAX;
}

void rb_js_positions_deinit(struct rb_js_positions *positions)
{
    for (uint32_t i = 0; i < positions->count; i++) {
        rb_free(positions->budget, positions->items[i],
                position_bytes(positions->items[i]->key_len));
    }
    rb_free(positions->budget, positions->items, positions->cap * sizeof(*positions->items));
    rb_map_deinit(&positions->map);
}

static struct rb_js_source_position *find_position(const struct rb_js_positions *positions,
                                                   const struct rb_js_source_header *key)
{
    return positions->count == 0
               ? NULL
               : rb_map_find(&positions->map, key_hash(key), rb_slice_of(key, sizeof(*key)));
}

void rb_js_position_get(const struct rb_js_positions *positions, struct rb_js_source_header *key)
{
    static const struct rb_js_source_position none;
    const struct rb_js_source_position *position = find_position(positions, key);
    position = position == NULL ? &none : position;
    key->seq = position->seq;
    key->time_ns = position->time_ns;
    key->approximate = position->approximate;
    key->bound_ns = position->bound_ns;
    key->loose = position->loose;
    key->identity = rb_slice_of(position->text + position->key_len, position->identity_len);
}

uint64_t rb_js_position_of(const struct rb_js_positions *positions,
                           const struct rb_js_source_header *key, struct rb_slice *ret_identity)
{
    struct rb_js_source_header position = *key;
    rb_js_position_get(positions, &position);
    if (ret_identity != NULL) {
        *ret_identity = position.identity;
    }
    return position.seq;
}

/* NULL: memory refused. */
static struct rb_js_source_position *add_position(struct rb_js_positions *positions,
                                                  const struct rb_js_source_header *key)
{
    if (positions->count == positions->cap &&
        !RB_GROW(positions->budget, positions->items, positions->cap, 4)) {
        return NULL;
    }
    size_t key_len = key->origin.len + key->filter.len + key->destination.len + 2;
    struct rb_js_source_position *position = rb_alloc(positions->budget, position_bytes(key_len));
    if (position == NULL) {
        return NULL;
    }
    struct rb_writer out = rb_writer_over(position->text, key_len);
    rb_write_slice(&out, key->origin);
    rb_write_u8(&out, ' ');
    rb_write_slice(&out, key->filter);
    rb_write_u8(&out, ' ');
    rb_write_slice(&out, key->destination);
    position->key_len = (uint32_t)key_len;
    position->epochs.len = 0;
    if (rb_map_insert(&positions->map, key_hash(key), position) != RB_OK) {
        rb_free(positions->budget, position, position_bytes(key_len));
        return NULL;
    }
    positions->items[positions->count++] = position;
    return position;
}

bool rb_js_position_set(struct rb_js_positions *positions, const struct rb_js_source_header *header)
{
    struct rb_js_source_position *position = find_position(positions, header);
    if (position == NULL) {
        position = add_position(positions, header);
    }
    if (position == NULL) {
        return false;
    }
    position->seq = header->seq;
    position->time_ns = header->time_ns;
    position->approximate = header->approximate;
    position->bound_ns = header->bound_ns;
    position->loose = header->loose;
    position->identity_len = (uint32_t)header->identity.len;
    if (header->identity.len > 0) {
        memcpy(position->text + position->key_len, header->identity.ptr, header->identity.len);
    }
    return true;
}

struct rb_js_epochs rb_js_position_epochs(const struct rb_js_positions *positions,
                                          const struct rb_js_source_header *key)
{
    const struct rb_js_source_position *position = find_position(positions, key);
    return position == NULL ? (struct rb_js_epochs){ 0 } : position->epochs;
}

void rb_js_position_set_epochs(struct rb_js_positions *positions,
                               const struct rb_js_source_header *key,
                               const struct rb_js_epochs *epochs)
{
    struct rb_js_source_position *position = find_position(positions, key);
    if (position != NULL) {
        position->epochs = *epochs;
    }
}

static void load_extra(struct rb_js_positions *positions, const struct rb_js_source_header *saved,
                       struct rb_slice rest)
{
    struct rb_js_source_position *position = find_position(positions, saved);
    const struct rb_slice word = next_word(&rest);
    uint64_t seq;
    if (position == NULL || !rb_slice_decimal(saved->identity, 19, &seq) || seq != position->seq) {
        return;
    }
    if (rb_slice_equal(word, RB_S("epochs"))) {
        position->epochs = rb_js_epochs_parse(rest);
        position->epochs_ns = saved->seq;
    } else if (rb_slice_equal(word, RB_S("until")) || rb_slice_equal(word, RB_S("before"))) {
        position->bound_ns = saved->seq;
        position->loose = rb_slice_equal(word, RB_S("before"));
    } else {
        position->time_ns = saved->seq;
        position->approximate = rb_slice_equal(word, RB_S("by"));
    }
}

static void save_details(const struct rb_js_source_position *position, struct rb_out *out)
{
    rb_js_put_number(out, position->time_ns);
    rb_js_put_number(out, position->bound_ns);
    rb_js_put_number(out, (position->approximate ? POSITION_APPROXIMATE : 0) |
                              (position->loose ? POSITION_LOOSE : 0));
    rb_js_put_text(out, rb_slice_of(position->epochs.bytes, position->epochs.len));
}

static void load_details(struct rb_js_source_position *position, struct rb_reader *reader)
{
    position->time_ns = rb_read_u64(reader);
    position->bound_ns = rb_read_u64(reader);
    const uint64_t flags = rb_read_u64(reader);
    position->approximate = (flags & POSITION_APPROXIMATE) != 0;
    position->loose = (flags & POSITION_LOOSE) != 0;
    position->epochs = rb_js_epochs_of(rb_js_get_text(reader));
    position->epochs_ns = ANY_CLOCK;
}

void rb_js_positions_save(const struct rb_js_positions *positions, struct rb_out *out)
{
    rb_js_put_number(out, positions->count);
    for (uint32_t i = 0; i < positions->count; i++) {
        const struct rb_js_source_position *position = positions->items[i];
        rb_js_put_number(out, position->seq);
        rb_js_put_text(out, rb_slice_of(position->text, position->key_len));
        rb_js_put_text(out,
                       rb_slice_of(position->text + position->key_len, position->identity_len));
        save_details(position, out);
    }
}

enum rb_err rb_js_positions_load(struct rb_js_positions *positions, uint32_t version,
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
            load_extra(positions, &header, rest);
        } else if (!rb_js_position_set(positions, &header)) {
            return RB_ERR_MEMORY;
        } else if (details) {
            load_details(find_position(positions, &header), reader);
        }
    }
    return rb_reader_ok(reader) ? RB_OK : RB_ERR_CORRUPT;
}

void rb_js_positions_loaded(struct rb_js_positions *positions, uint64_t clock_ns)
{
    for (uint32_t i = 0; i < positions->count; i++) {
        struct rb_js_source_position *position = positions->items[i];
        if (position->epochs_ns != ANY_CLOCK && position->epochs_ns != clock_ns) {
            position->epochs.len = 0;
        }
        if (position->time_ns == 0 && position->bound_ns == 0 && position->text[0] != '.') {
            position->bound_ns = clock_ns;
            position->loose = true;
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
    struct rb_js_epochs epochs = rb_js_position_epochs(&stream->state->positions, &OWN_KEY);
    rb_js_epochs_add(&epochs, id, state.last_seq);
    return epochs;
}

void rb_js_epoch_apply(struct rb_js_stream *stream, uint32_t id)
{
    rb_assert(rb_js_may_apply(stream) && id != 0);
    const struct rb_js_epochs epochs = rb_js_epochs_with(stream, id);
    if (rb_js_position_set(&stream->state->positions, &OWN_KEY)) {
        rb_js_position_set_epochs(&stream->state->positions, &OWN_KEY, &epochs);
    } else {
        rb_js_stream_go_offline(stream, "memory was refused for its epochs");
    }
}

void rb_js_epochs_forget(struct rb_js_stream *stream)
{
    rb_js_position_set_epochs(&stream->state->positions, &OWN_KEY, &(struct rb_js_epochs){ 0 });
}
