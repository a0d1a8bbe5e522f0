/* source_inside.h - declarations shared by the files of sources: source.c (start, retry, end),
 * source_set.c (the configured set), source_message.c (messages), source_request.c (requests to the
 * origin), source_listen.c (subjects). */
#pragma once

#include "js/source/source.h"
#include "js/stream/stream_inside.h"

#define RB_JS_SOURCE_SUBJECT_MAX 512

enum rb_js_source_state {
    RB_JS_SOURCE_WAITING,  /* waits until try_ns; nothing is in flight */
    RB_JS_SOURCE_ASKED,    /* waits for the origin's answer */
    RB_JS_SOURCE_GRANTED,  /* the consumer existed before: the timer subscribes to its subject */
    RB_JS_SOURCE_PULLING,  /* receives messages */
    RB_JS_SOURCE_STOPPING, /* ignores messages until all proposed commands are applied */
    RB_JS_SOURCE_ENDED,    /* removed from the configuration: the same, then it is freed */
};

struct rb_js_source {
    struct rb_js_alarm alarm;
    struct rb_list of_account, of_stream;
    struct rb_js_stream *stream;
    struct rb_arena *arena; /* owns `config` */
    const struct rb_js_source_config *config;
    enum rb_js_source_role role;
    /* one for each configured transform; NULL: the subject stays */
    struct rb_transform **transforms;
    struct rb_js_source_header key; /* how Nats-Stream-Source names this source */
    enum rb_js_source_state state;
    struct rb_internal_sub answers;
    struct rb_importer messages;
    bool hears_answers, hears_messages;
    bool fresh;         /* the origin is a different stream than before: start from its beginning */
    bool plain;         /* the origin's server does not know "sourcing" */
    bool named_as_nats; /* its consumer has the name that nats-server would give it */
    bool dropped;       /* it has deleted the consumer of that name instead */
    char deliver[RB_JS_SOURCE_SUBJECT_MAX], answer[64];
    char consumer[RB_JS_NAME_MAX + 1];
    char identity[65];          /* of the origin; empty: not known */
    uint64_t consumer_seq;      /* of the last message received; 0: none */
    uint64_t last_seq;          /* sequence of that message at the origin */
    uint64_t expected;          /* position of the copy when all messages in flight are applied */
    uint64_t proposed, applied; /* messages since the source started */
    /* the flow control request `confirm_to` is answered when `applied` reaches this */
    uint64_t confirm_at;
    char confirm_to[RB_JS_SOURCE_SUBJECT_MAX], confirm_fields[128];
    uint64_t stalled_on;       /* hash of the flow control request that the consumer waits for */
    uint32_t stalled_count;    /* heartbeats that repeated it after it was answered */
    uint64_t try_ns, heard_ns; /* monotonic */
    int64_t heartbeat_ns;      /* of the consumer, as the origin says */
    bool heard;
    uint64_t lag;
    uint32_t failures;
    struct rb_js_error error; /* code 0: none */
};

static inline struct rb_js *rb_js_source_js(const struct rb_js_source *source)
{
    return source->stream->account->js;
}
/** Arms the source's timer for `at_ns` (monotonic) or before. */
void rb_js_source_arm(struct rb_js_source *source, uint64_t at_ns);
/**
 * Stops the source, and asks the origin again after `wait_ns` at the earliest. An internal subscription may call
 * this: the timer does the rest.
 */
void rb_js_source_again(struct rb_js_source *source, uint64_t wait_ns);
/** The same after a failure; the wait grows with each. */
void rb_js_source_failed(struct rb_js_source *source);
/** Call when the pre-configured consumer is at the right position: its messages may come. */
void rb_js_source_granted(struct rb_js_source *source);

/* source_set.c */
/** Frees a source that has ended and has nothing in flight. */
void rb_js_source_free(struct rb_js_source *source);

/* source_message.c */
/** Function of the special `messages`: takes messages and statuses of the consumer. */
bool rb_js_source_take(struct rb_account *account, void *ctx, const struct rb_msg *msg);

/* source_listen.c */
/**
 * Chooses subjects and subscribes to them; for a pre-configured consumer only to the answer. False:
 * memory refused.
 */
bool rb_js_source_listen(struct rb_js_source *source);
/** Subscribes to the consumer's messages. Never call this from an internal subscription. False: memory refused. */
bool rb_js_source_listen_messages(struct rb_js_source *source);
/** Undoes both subscriptions. Never call this from an internal subscription. */
void rb_js_source_unlisten(struct rb_js_source *source);

/* source_request.c */
/**
 * Asks the origin for a consumer that begins after source->expected, or to reset the pre-configured
 * one to the position confirmed to it. False: nobody listens there, or memory was refused.
 */
bool rb_js_source_ask(struct rb_js_source *source);
/** Deletes the source's consumer at the origin, unless it is pre-configured. */
void rb_js_source_give_up(struct rb_js_source *source);
/** Function of the special `answers`. */
bool rb_js_source_take_answer(struct rb_account *account, void *ctx, const struct rb_msg *msg);
