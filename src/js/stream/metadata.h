/* metadata.h - settings that nats-server does not have. They are keys "ringbus.*" in the metadata of a stream or
 * consumer, so every client can set them (docs/jetstream.md).
 *
 * A request with a wrong key or value is refused. A stored configuration may have one, since release 0.2.0 and
 * nats-server accept any metadata: that key has no effect, and the leader logs it.
 *
 * All replicas must read the same from a stored value, also those of an earlier release. So stored values have a narrow
 * syntax that never grows, and rb_js_metadata_respell() brings those of a request into it. */
#pragma once

#include "js/js.h"

#define RB_JS_READ_AFTER_WRITE "ringbus.read_after_write"
#define RB_JS_LOCAL_BYTES "ringbus.local_bytes"
#define RB_JS_LOCAL_AGE "ringbus.local_age"
#define RB_JS_BACKUP "ringbus.backup"
/** No request may have it. A start removes a stream that does, since its recovery from the bucket has not ended. */
#define RB_JS_RECOVERING_KEY "ringbus.recovering"
#define RB_JS_ORDER_BY "ringbus.order_by"
#define RB_JS_STICKY "ringbus.sticky"
#define RB_JS_LAST "ringbus.last"
#define RB_JS_DEAD_LETTER_STREAM "ringbus.dead_letter_stream"
#define RB_JS_MAX_DELIVER_RATE "ringbus.max_deliver_rate"
/** The subject of a request that carries a dead letter, before the stream's name. Its body is an encoded RB_COMMAND_LETTER. */
#define RB_JS_LETTER_PATH "STREAM.DEAD_LETTER."
#define RB_JS_LETTERS_DENIED                                                                       \
    "metadata key " RB_JS_DEAD_LETTER_STREAM                                                       \
    " needs the permission to publish to $JS.API.STREAM.DEAD_LETTER."

/**
 * For a client's request to create or update a stream or consumer: rewrites values as people type them, such as "7d",
 * into their stored form in `arena`. False: a value is wrong or a key misspelt, and `error` has `code` and the cause.
 */
bool rb_js_metadata_respell(struct rb_doc_map *metadata, struct rb_arena *arena, uint16_t code,
                            struct rb_js_error *error);

/**
 * For the same requests, once respelt: adds each setting of `stored` that the request does not name, and drops the keys
 * whose value is empty. So an application that declares its stream or consumer again keeps an operator's settings.
 * `stored` may be NULL. False: no memory.
 */
bool rb_js_stream_metadata_merge(struct rb_doc_map *metadata,
                                 const struct rb_js_stream_config *stored, struct rb_arena *arena);
bool rb_js_consumer_metadata_merge(struct rb_doc_map *metadata, struct rb_slice stream,
                                   const struct rb_js_consumer_config *stored,
                                   struct rb_arena *arena);
/** The leader logs each setting that an update removes. `consumer` is empty for one of the stream. */
void rb_js_metadata_log_removals(const struct rb_js_stream *stream, struct rb_slice consumer,
                                 const struct rb_doc_map *before, const struct rb_doc_map *after);

bool rb_js_reads_after_write(const struct rb_js_stream_config *config);

/** What a stream keeps on its servers; the rest is in the bucket. */
struct rb_js_local_limits {
    uint64_t bytes;  /* UINT64_MAX: no limit */
    uint64_t age_ns; /* 0: no limit */
    bool backup;     /* the bucket gets all messages, also without a limit */
};
struct rb_js_local_limits rb_js_local_limits(const struct rb_js_stream_config *config);
static inline bool rb_js_offloads(const struct rb_js_local_limits *limits)
{
    return limits->bytes != UINT64_MAX || limits->age_ns != 0;
}
static inline bool rb_js_uploads(const struct rb_js_local_limits *limits)
{
    return rb_js_offloads(limits) || limits->backup;
}
static inline bool rb_js_config_uploads(const struct rb_js_stream_config *config)
{
    const struct rb_js_local_limits limits = rb_js_local_limits(config);
    return rb_js_uploads(&limits);
}
static inline bool rb_js_config_offloads(const struct rb_js_stream_config *config)
{
    const struct rb_js_local_limits limits = rb_js_local_limits(config);
    return rb_js_offloads(&limits);
}
/** What the stream reserves on each of its servers; 0: nothing. */
int64_t rb_js_reserved_bytes(const struct rb_js_stream_config *config);
/** False: the stream would begin to use a bucket that the account lacks, and `error` says why. `before` may be NULL. */
bool rb_js_offload_check(const struct rb_js_account *account,
                         const struct rb_js_stream_config *config,
                         const struct rb_js_stream_config *before, struct rb_js_error *error);
/** Takes the local limits and the backup out of the metadata. */
void rb_js_local_limits_remove(struct rb_js_stream_config *config);

/** False: no memory. */
bool rb_js_metadata_mark_recovering(struct rb_doc_map *metadata, struct rb_arena *arena);
bool rb_js_metadata_is_recovering(const struct rb_doc_map *metadata);

/** True if rb_js_defaults_add() would change the configuration. */
bool rb_js_defaults_are_lacking(const struct rb_js_account *account,
                                const struct rb_js_stream_config *config);
/** Adds the account's settings for the bucket that suit the stream, and that its metadata lacks. False: no memory. */
bool rb_js_defaults_add(const struct rb_js_account *account, struct rb_js_stream_config *config,
                        struct rb_arena *arena);
/** For a client's request. False: it turns off a backup that the account demands, and `error` says so. */
bool rb_js_defaults_check(const struct rb_js_account *account,
                          const struct rb_js_stream_config *config, struct rb_js_error *error);

/** False: `error` names the key. */
bool rb_js_stream_metadata_check(const struct rb_js_stream_config *config,
                                 struct rb_js_error *error);

#define RB_JS_ORDER_BY_SUBJECT UINT64_MAX
struct rb_js_consumer_settings {
    /* 0: no order per key; RB_JS_ORDER_BY_SUBJECT; else bit n is set if token n + 1 is part of the key */
    uint64_t order_tokens;
    struct rb_slice dead_letter_stream; /* in the configuration; empty: none */
    uint32_t max_deliver_rate;          /* deliveries a second; 0: no limit */
    uint32_t last_count; /* messages that the deliver policy last begins with; 0: one */
    bool is_sticky;
};
/** `stream`: the name of the consumer's. */
struct rb_js_consumer_settings rb_js_consumer_settings(struct rb_slice stream,
                                                       const struct rb_js_consumer_config *config);
/** False: `error` names the key. */
bool rb_js_consumer_metadata_check(struct rb_slice stream,
                                   const struct rb_js_consumer_config *config,
                                   struct rb_js_error *error);
