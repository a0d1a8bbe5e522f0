/* source.h - mirrors and sources: pull messages of another stream and store them here.
 *
 *   asks the origin's API (CONSUMER.CREATE) --> answered --> messages --> PUBLISH commands
 *        ^                                                                    |
 *        `-- after a wait: no answer, an error, a gap, silence, a refused message
 *
 * 1. The source asks the origin's API for a consumer, by its subjects, wherever the origin is: in
 *    this account, in another, behind a domain. That consumer sends with flow control and
 *    heartbeats; a flow control request is answered when all messages before it are applied.
 * 2. Each command has the sequence at the origin up to which the copy must be complete. apply
 *    refuses a command that does not fit, so no message is stored twice or left out, whatever was
 *    under way when a message was refused or the server stopped.
 * 3. The position of each source is state of the stream, taken from the Nats-Stream-Source headers
 *    of applied messages (source_place.c). The position of a mirror is its last sequence.
 * 4. A position counts only with the history that it is of (source_history.c), and does not pass a
 *    message that the stream refuses. So the source confirms only what the stream has.
 */
#pragma once

#include "base/map.h"
#include "js/stream/epochs.h"
#include "js/stream/stream.h"

struct rb_js_source;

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

/**
 * `name` of a source's PUBLISH command: the time that the position must have, and the message's time at the origin.
 * That of a mirror's command is the origin's identity. In the first command after an answer, a zero byte and the
 * origin's epochs follow. Release 0.3.0 writes none of these.
 */
#define RB_JS_SOURCE_TIMES_BYTES 16u
/** False: `value` is not valid. */
bool rb_js_source_header_parse(struct rb_slice value, struct rb_js_source_header *ret_header);
/** Sets origin, filter and destination, which borrow from `config` and `arena`. False: memory refused. */
bool rb_js_source_key(const struct rb_js_source_config *config, struct rb_arena *arena,
                      struct rb_js_source_header *key);

/** True if both have the same origin, filters and destinations. */
bool rb_js_source_keys_equal(const struct rb_js_source_header *a,
                             const struct rb_js_source_header *b);

static inline bool rb_js_has_one_input(const struct rb_js_stream_config *config)
{
    return config->subjects.count == 0 && config->sources.count == 1;
}

/** A source has one filter for each transform, or else its filter_subject, which may be empty. */
struct rb_slice rb_js_source_filter(const struct rb_js_source_config *config, uint32_t n);

/* source_rules.c */
enum rb_js_source_role { RB_JS_MIRROR, RB_JS_SOURCE };
/** Hash of a struct rb_js_source_config; equal configurations have the same. */
uint64_t rb_js_source_config_hash(const void *item);
/**
 * Checks mirror and sources of a configuration, also for cycles; false: error is set. Copies
 * mirror_direct of a mirror from its origin.
 */
bool rb_js_source_rules(struct rb_js_account *account, struct rb_js_stream_config *config,
                        struct rb_js_error *error);
/** Checks the filters of sources of a new stream, after all other checks. */
bool rb_js_source_filters(const struct rb_js_stream_config *config, struct rb_js_error *error);
/** The same for an update, which has another error. */
bool rb_js_source_new_filters(const struct rb_js_stream_config *config, struct rb_js_error *error);

/* source_place.c: positions of sources */
struct rb_js_places {
    struct rb_budget *budget;
    struct rb_js_place **items; /* in the order in which they were added */
    uint32_t count, cap;
    struct rb_map map; /* the same items; a key is the address of a header */
};
void rb_js_places_init(struct rb_js_places *places, struct rb_budget *budget);
void rb_js_places_deinit(struct rb_js_places *places);
/**
 * The position of a source; 0: none. `ret_identity`: the origin's identity at that time, borrowed;
 * may be NULL.
 */
uint64_t rb_js_place_of(const struct rb_js_places *places, const struct rb_js_source_header *key,
                        struct rb_slice *ret_identity);
/** Completes a key with its position, or with zeroes. The identity is borrowed. */
void rb_js_place_get(const struct rb_js_places *places, struct rb_js_source_header *key);
/** Under this key a take-over leaves a time as `seq`. That source begins then, if it has no position. */
struct rb_js_source_header rb_js_place_since(const struct rb_js_source_config *config);
/** False: memory refused. */
bool rb_js_place_set(struct rb_js_places *places, const struct rb_js_source_header *header);
/** The epochs that are kept with a position. Setting them for a key without one does nothing. */
struct rb_js_epochs rb_js_place_epochs(const struct rb_js_places *places,
                                       const struct rb_js_source_header *key);
void rb_js_place_set_epochs(struct rb_js_places *places, const struct rb_js_source_header *key,
                            const struct rb_js_epochs *epochs);
/** `clock_ns` is that of the stream. */
void rb_js_places_save(const struct rb_js_places *places, uint64_t clock_ns, struct rb_out *out);
RB_MUST_CHECK enum rb_err rb_js_places_load(struct rb_js_places *places, struct rb_reader *reader);
/** Call after loading, with the clock that the stream's checkpoint has. */
void rb_js_places_loaded(struct rb_js_places *places, uint64_t clock_ns);

/* source.c */
/** Initialises a stream without sources. */
void rb_js_sources_init(struct rb_js_stream *stream);
/**
 * Starts, stops and changes sources according to the configuration. Call when the stream begins to
 * serve, and after each change.
 */
RB_MUST_CHECK enum rb_err rb_js_sources_configure(struct rb_js_stream *stream);
/** Stops pulling, because the stream is no longer served. */
void rb_js_sources_stop(struct rb_js_stream *stream);
/**
 * Frees the sources of a deleted stream in slices, and deletes their consumers at the origins.
 * True: there is more to do.
 */
bool rb_js_sources_drop(struct rb_js_stream *stream, uint32_t steps);
/** Frees all sources. Nothing may be in flight, or nothing in flight ever returns. */
void rb_js_sources_free(struct rb_js_stream *stream);
/** Starts pulling after a restore (rb_js_stream_restoring). */
void rb_js_sources_resume(struct rb_js_stream *stream);
/** Call when the stream `origin` begins to serve: sources that wait for it ask at once. */
void rb_js_sources_wake(struct rb_js_account *account, struct rb_slice origin);
void rb_js_source_timer(struct rb_js_source *source);
/**
 * The n-th source, or the mirror; NULL: there is none. Also returns how many messages it is behind,
 * and when the origin was last heard (-1: never).
 */
const struct rb_js_source_config *rb_js_source_watch(const struct rb_js_stream *stream, uint32_t n,
                                                     uint64_t *ret_lag, int64_t *ret_active_ns);
/** Writes the n-th source, or the mirror, as in stream info: {..}. */
void rb_js_source_write(struct rb_out *out, const struct rb_js_stream *stream, uint32_t n);
