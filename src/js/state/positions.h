/* positions.h - the positions of a stream's mirror and sources, as applied messages say. */
#pragma once

#include "js/stream/epochs.h"

/**
 * The value of Nats-Stream-Source: the request to the origin, and a position there. All slices are
 * borrowed.
 */
struct rb_js_source_header {
    struct rb_slice origin, filter, destination; /* lists are joined by '\f' */
    struct rb_slice subject, identity;           /* identity: empty when the origin has none */
    uint64_t seq;
    uint64_t time_ns;  /* of that message at the origin; 0: unknown. The header does not have it */
    bool approximate;  /* the time is that of the message's copy */
    uint64_t bound_ns; /* without a time: the copy had that message by then; 0: unknown */
    bool loose;        /* that is the time of a checkpoint, not of the message's copy */
};

/** The key under which a mirror keeps the identity of its origin. No stream has that name. */
#define RB_JS_MIRROR_KEY                                                                           \
    ((struct rb_js_source_header){                                                                 \
        .origin = RB_S("."), .filter = RB_S(">"), .destination = RB_S(">") })

/** False: `value` is not valid. */
bool rb_js_source_header_parse(struct rb_slice value, struct rb_js_source_header *ret_header);
/** True if both have the same origin, filters and destinations. */
bool rb_js_source_keys_equal(const struct rb_js_source_header *a,
                             const struct rb_js_source_header *b);

struct rb_js_positions {
    struct rb_budget *budget;
    struct rb_js_source_position **items; /* in the order in which they were added */
    uint32_t count, cap;
    struct rb_map map; /* the same items; a key is the address of a header */
};

void rb_js_positions_init(struct rb_js_positions *positions, struct rb_budget *budget);
void rb_js_positions_deinit(struct rb_js_positions *positions);
/**
 * The position of a source; 0: none. `ret_identity`: the origin's identity at that time, borrowed;
 * may be NULL.
 */
uint64_t rb_js_position_of(const struct rb_js_positions *positions,
                           const struct rb_js_source_header *key, struct rb_slice *ret_identity);
/** Completes a key with its position, or with zeroes. The identity is borrowed. */
void rb_js_position_get(const struct rb_js_positions *positions, struct rb_js_source_header *key);
/** Under this key a take-over of an earlier release has left a time as `seq`. That source begins then, if it has no position. */
struct rb_js_source_header rb_js_position_since(const struct rb_js_source_config *config);
/** False: memory refused. */
bool rb_js_position_set(struct rb_js_positions *positions,
                        const struct rb_js_source_header *header);
/** The epochs that are kept with a position. Setting them for a key without one does nothing. */
struct rb_js_epochs rb_js_position_epochs(const struct rb_js_positions *positions,
                                          const struct rb_js_source_header *key);
void rb_js_position_set_epochs(struct rb_js_positions *positions,
                               const struct rb_js_source_header *key,
                               const struct rb_js_epochs *epochs);
void rb_js_positions_save(const struct rb_js_positions *positions, struct rb_out *out);
[[nodiscard]] enum rb_err rb_js_positions_load(struct rb_js_positions *positions, uint32_t version,
                                               struct rb_reader *reader);
/** Call after loading, with the clock that the stream's checkpoint has. */
void rb_js_positions_loaded(struct rb_js_positions *positions, uint64_t clock_ns);

/* A stream keeps its own epochs among those positions. */

/** Applies an EPOCH command. */
void rb_js_epoch_apply(struct rb_js_stream *stream, uint32_t id);
/** Call when the log has lost entries: one may have begun an epoch. */
void rb_js_epochs_forget(struct rb_js_stream *stream);
/** The stream's epochs, and after them one with this id that begins now. */
struct rb_js_epochs rb_js_epochs_with(const struct rb_js_stream *stream, uint32_t id);
