/* source_inside.h - declarations shared by the files of sources: source.c (start, retry, end),
 * source_set.c (the configured set), source_message.c (messages), source_request.c (requests to the
 * origin), source_listen.c (subjects), source_history.c (repeats and new messages),
 * source_compare.c (held messages against stored ones). */
#pragma once

#include "core/deliver/request.h"
#include "js/source/source.h"
#include "js/state/positions.h"
#include "js/stream/rules.h"

#define RB_JS_SOURCE_SUBJECT_MAX 512
#define RB_JS_SOURCE_TOKEN_BYTES 9
#define RB_JS_SOURCE_REPLY_BYTES 32

/** The form of a request. Without these bits it is that of nats-server, with both that of release 0.3.0. */
enum rb_js_source_form {
    RB_JS_FORM_NAMED = 1, /* its subject names the consumer, also without a filter */
    RB_JS_FORM_INBOX = 2, /* the answer comes on _INBOX.JS.*, not $JSC.R.* */
    RB_JS_FORM_COUNT = 4,
};

enum rb_js_source_start {
    RB_JS_START_FIRST,
    RB_JS_START_BY_TIME,
    RB_JS_START_BY_SEQ,
    RB_JS_START_AT_FORK
};
enum rb_js_verdict { RB_JS_VERDICT_NEW, RB_JS_VERDICT_REPEAT, RB_JS_VERDICT_STOP };

enum rb_js_source_comparison {
    RB_JS_COMPARED_NOTHING,
    RB_JS_COMPARING,
    RB_JS_COMPARED_SAME,
    RB_JS_COMPARED_OTHERS,  /* the stream has other messages from these sequences */
    RB_JS_COMPARED_MISSING, /* it has more or fewer from these sequences */
};

/** A message of the origin, with its sequence and time there. */
struct rb_js_arrival {
    uint64_t seq, time_ns, consumer_seq, pending;
    struct rb_slice subject, header, body;
};

/** Messages of the origin, in their order. */
struct rb_js_source_run {
    uint64_t count, hash;
    uint64_t first_seq, first_ns, last_seq, last_ns;
    bool lacks_id; /* one has no Nats-Msg-Id */
};

/** What a source knows of its origin's history. The next new message resets it. */
struct rb_js_source_history {
    uint64_t time_ns;               /* of the message at `expected`; 0: unknown */
    bool approximate;               /* rb_js_source_header.approximate */
    enum rb_js_source_start start;  /* of the consumer that was asked for */
    bool by_seq;                    /* a start by time would pass messages that the copy lacks */
    bool at_fork;                   /* it would pass some of a foreign epoch */
    bool replaced;                  /* the origin has another identity than the position */
    bool behind;                    /* the origin's clock is behind the position's time */
    bool fresh;                     /* all that the origin has counts as new */
    struct rb_js_source_run held;   /* messages that may be repeats, and have no proof yet */
    struct rb_js_fork fork;         /* by the epochs of the last answer */
    uint64_t bound_ns;              /* the copy had the position's message by then */
    bool loose;                     /* the stream's other inputs may have set that time */
    uint64_t proven_seq, proven_ns; /* the last message that a comparison has found */
    enum rb_js_source_comparison comparison;
    uint64_t compared_seq;         /* of the stream, where the comparison goes on; 0: nowhere */
    struct rb_js_source_run found; /* by the comparison so far */
    uint64_t found_ns; /* of its last copy from the last held sequence or a higher one */
    bool differs;      /* it has found other messages from the held sequences */
};

enum rb_js_source_state {
    RB_JS_SOURCE_WAITING,  /* waits until try_ns; nothing is in flight */
    RB_JS_SOURCE_ASKED,    /* waits for the origin's answer */
    RB_JS_SOURCE_GRANTED,  /* the timer subscribes to the consumer's subject */
    RB_JS_SOURCE_PULLING,  /* receives messages */
    RB_JS_SOURCE_STOPPING, /* ignores messages until all proposed commands are applied */
    RB_JS_SOURCE_ENDED,    /* removed from the configuration: the same, then it is freed */
};

/** The mirror or the sources of a stream that has led with some. */
struct rb_js_sources {
    struct rb_js_stream *stream;
    struct rb_list list;      /* struct rb_js_source, as configured; ended ones after them */
    struct rb_map map;        /* by configuration, without the ended ones */
    struct rb_chore making;   /* creates the sources of a long list */
    struct rb_js_alarm retry; /* of that, while memory is short */
    uint32_t made;            /* sources created so far, in the configuration's order */
    struct rb_msgstore_wait compared; /* of sources that read the stream; they poll */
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
    struct rb_inbox answers[RB_JS_FORM_COUNT];
    struct rb_importer messages;
    bool hears_messages;
    uint32_t form;       /* of the last request that was answered */
    uint32_t unanswered; /* requests since then */
    struct rb_js_source_history history;
    bool confirms;      /* the origin's consumer removes what is confirmed to it */
    bool plain;         /* the origin's server does not know "sourcing" */
    bool named_as_nats; /* its consumer has the name that nats-server would give it */
    bool dropped;       /* it has deleted the consumer of that name instead */
    char deliver[RB_JS_SOURCE_SUBJECT_MAX];
    char token[RB_JS_SOURCE_TOKEN_BYTES]; /* in the subjects of `answers`; empty: there are none */
    char consumer[RB_JS_NAME_MAX + 1];
    char identity[65];          /* of the origin; empty: not known */
    struct rb_js_epochs epochs; /* of the origin, by its last answer */
    bool owes_epochs;           /* no command has had them yet */
    uint64_t consumer_seq;      /* of the last message received; 0: none */
    uint64_t confirmed_seq;     /* the same at the last flow control request */
    uint64_t last_seq, last_ns; /* the origin's sequence and time of the last message received */
    uint64_t expected;          /* position of the copy when all messages in flight are applied */
    uint64_t proposed, applied; /* messages since the source started */
    /* the flow control request `confirm_to` is answered when `applied` reaches this */
    uint64_t confirm_at;
    char confirm_to[RB_JS_SOURCE_SUBJECT_MAX], confirm_fields[128];
    uint64_t stalled_on;    /* hash of the flow control request that the consumer waits for */
    uint32_t stalled_count; /* heartbeats that repeated it after it was answered */
    /* Monotonic times. */
    uint64_t made_ns, try_ns;
    uint64_t asked_ns;    /* of the first request that has no answer */
    uint64_t sign_ns;     /* of the last request, answer, message or heartbeat */
    uint64_t heard_ns;    /* of the last message or heartbeat, if `heard` */
    uint64_t delay_ns;    /* the longest that the origin has lately kept the source waiting */
    int64_t heartbeat_ns; /* of the consumer, as the origin says */
    bool heard;
    uint64_t lag;
    uint32_t failures;
    struct rb_js_error error; /* code 0: none */
    bool
        blocked; /* a new consumer does not end the error; a stored message or an idle origin does */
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
/** The same for a message that cannot be copied: the stream's info and the log say why. */
__attribute__((format(printf, 2, 3))) void rb_js_source_fail(struct rb_js_source *source,
                                                             const char *format, ...);
/** Reports that a request has no answer, unless it is the first one. */
void rb_js_source_unanswered(struct rb_js_source *source);
/** Notes that the origin is heard after a wait that began at `since_ns`. */
void rb_js_source_waited(struct rb_js_source *source, uint64_t since_ns);
/** Lets a mirror that has caught up answer direct gets for its origin. */
void rb_js_source_note_lag(const struct rb_js_source *source);
/** How long the source waits for a message or heartbeat. */
uint64_t rb_js_source_silence_ns(const struct rb_js_source *source);
/** Asserts the rules of the source's state, with slow checks. */
void rb_js_check_source(const struct rb_js_source *source);

/* source_history.c */
/** What the stream's state has of the position. */
struct rb_js_source_header rb_js_history_place(const struct rb_js_source *source);
/** Reads the position, when nothing is in flight. */
void rb_js_history_begin(struct rb_js_source *source);
/** Chooses history.start for a request, and returns the time or sequence for it. */
uint64_t rb_js_history_start(struct rb_js_source *source);
/**
 * Takes the origin's answer: its consumer starts behind `passed_seq`, and its clock may be RB_DOC_NO_TIME. False: that
 * consumer may leave out new messages; ask again.
 */
bool rb_js_history_accepts(struct rb_js_source *source, uint64_t passed_seq, int64_t origin_now_ns);
/** With RB_JS_VERDICT_STOP the source has stopped. */
enum rb_js_verdict rb_js_history_judge(struct rb_js_source *source,
                                       const struct rb_js_arrival *message);
/** Decides on held messages when no proof will come. False: the source has stopped. */
bool rb_js_history_settle(struct rb_js_source *source);
/** Call when a new message was proposed. */
void rb_js_history_advance(struct rb_js_source *source, uint64_t seq, uint64_t time_ns);

/* source_compare.c */
void rb_js_run_add(struct rb_js_source_run *run, const struct rb_js_arrival *message);
/** Begins to look for history.held in the stream. The source must stop. */
void rb_js_doubtful_compare(struct rb_js_source *source);
/** True: no comparison is under way. Otherwise the source's timer follows. */
bool rb_js_doubtful_compared(struct rb_js_source *source);

/* source_set.c */
/** Frees a source that has ended and has nothing in flight. */
void rb_js_source_free(struct rb_js_source *source);

/* source_message.c */
/** Function of the subscription `messages`: takes messages and statuses of the consumer. */
bool rb_js_source_take(struct rb_account *account, void *ctx, const struct rb_msg *msg);

/* source_listen.c */
/** Chooses a deliver subject, and subscribes to the answer to a request of that form. False: memory refused. */
bool rb_js_source_listen(struct rb_js_source *source, uint32_t form);
/** The subject of that answer, in `out`. */
struct rb_slice rb_js_source_reply(const struct rb_js_source *source, uint32_t form,
                                   char out[RB_JS_SOURCE_REPLY_BYTES]);
/**
 * Subscribes to the consumer's messages instead of answers. Never call this from an internal subscription. False:
 * memory refused.
 */
bool rb_js_source_listen_messages(struct rb_js_source *source);
/** Undoes all subscriptions. Never call this from an internal subscription. */
void rb_js_source_unlisten(struct rb_js_source *source);

/* source_request.c */
/**
 * Asks the origin for a consumer that begins after the position, or to reset the pre-configured
 * one to the position confirmed to it. False: nobody listens there, or memory was refused.
 */
bool rb_js_source_ask(struct rb_js_source *source, uint32_t form);
/** Deletes the source's consumer at the origin, unless it is pre-configured. */
void rb_js_source_give_up(struct rb_js_source *source);
rb_inbox_take rb_js_source_take_answer;
