/* js.h - the streams in which an account's MQTT state lies, as one shard reaches them: by messages,
 * like any client of JetStream. So they may be on another shard, server or domain. */
#pragma once

#include <jansson.h>

#include "core/account/account.h"
#include "core/deliver/request.h"
#include "mqtt/options.h"
#include "mqtt/wire/message.h"
#include "proto/mqtt_order.h"

#define RB_MQTT_INBOX_LEN (sizeof(RB_MQTT_INBOX) - 1 + 16)

/** Names, subjects and contents are those of nats-server. */
enum rb_mqtt_stream : uint8_t {
    RB_MQTT_SESSIONS,
    RB_MQTT_MESSAGES, /* of QoS 1 and 2, until each subscription's consumer is done with them */
    RB_MQTT_HELD,     /* of QoS 2, until their publisher's PUBREL */
    RB_MQTT_RETAINED,
    RB_MQTT_PUBRELS, /* only nats-server writes it */
    RB_MQTT_STREAM_COUNT
};
#define RB_MQTT_MESSAGES_PREFIX "$MQTT.msgs."
/** The header line of an empty message that removes a record, and then itself. */
#define RB_MQTT_TOMBSTONE "Nats-TTL: 1\r\n"
#define RB_MQTT_MARK_DIGITS 18 /* decimal ones */

/** JetStream's error codes, as far as they make a difference. */
enum {
    RB_MQTT_E_NO_PEERS = 10005,
    RB_MQTT_E_UNAVAILABLE = 10008,
    RB_MQTT_E_NOT_LEADER = 10009,
    RB_MQTT_E_CONSUMER_IN_USE = 10013,
    RB_MQTT_E_NO_CONSUMER = 10014,
    RB_MQTT_E_NO_MESSAGE = 10037,
    RB_MQTT_E_STREAM_IN_USE = 10058,
    RB_MQTT_E_NO_STREAM = 10059,
    RB_MQTT_E_WRONG_SEQUENCE = 10071,
    RB_MQTT_E_CONSUMER_EXISTS = 10148,
    RB_MQTT_E_SUBJECT_BUSY = 10164,
    RB_MQTT_E_BUSY = 10167,
};

/** In the core's wheel, as RB_TIMER_MQTT. */
struct rb_mqtt_timer {
    struct rb_timer timer;
    void (*fire)(struct rb_mqtt_timer *timer);
};

enum rb_mqtt_result {
    RB_MQTT_DONE,
    RB_MQTT_RETRY, /* no answer came in time, or the state has changed; it may have taken effect */
    RB_MQTT_REFUSED, /* by a limit, for example */
};

/** Requests that their owner awaits together. It must outlive them. */
struct rb_mqtt_wait {
    uint32_t count;
    enum rb_mqtt_result result; /* the worst one; the owner resets it */
    /** Called when `count` has become 0, which may be inside the call that made the request. */
    void (*done)(struct rb_mqtt_wait *wait);
};

/** Borrowed for the call. */
struct rb_mqtt_answer {
    enum rb_mqtt_result result;
    uint32_t error; /* JetStream's code; 0: none */
    uint64_t
        seq; /* of a stored message; of a lane's repeated write, a later one of no other owner's */
    uint64_t number;  /* of a lane's write */
    bool repeated;    /* an earlier attempt may have taken effect */
    bool more;        /* a get has left messages out */
    bool by_leaf;     /* it came over a leaf node connection */
    json_t *document; /* of a request to the API; NULL: there is none */
};

/**
 * Writes to one stream, which it stores in this order, and each once: it remembers the sender's last number, and
 * stores only a write with a higher one, and only after the write before it.
 */
struct rb_mqtt_lane {
    struct rb_list writes; /* without an answer */
    struct rb_mqtt_writer *writer;
    uint64_t sender;
    uint64_t mark_seq,
        next_mark_seq; /* of session/mark.c: in use, and from the next epoch on; 0: none */
    bool goes_on;      /* all are sent again with the first one */
    bool behind;       /* they wait for rb_mqtt_writer_begin() */
    bool broken;       /* its writes fail at once */
};

enum rb_mqtt_lane_name {
    /* The writer numbers these. So the stream refuses those of an owner whose successor has written. */
    RB_MQTT_LANE_MESSAGES,
    RB_MQTT_LANE_HELD,
    RB_MQTT_LANE_RETAINED,
    /* Each owner gives these the same number, so the stream stores one of their writes. It keeps their senders until
     * rb_mqtt_js_end(). */
    RB_MQTT_LANE_RELEASED,
    RB_MQTT_LANE_WILL,
    RB_MQTT_LANE_COUNT
};

/** The lanes of a session. */
struct rb_mqtt_writer {
    struct rb_mqtt_lane lanes[RB_MQTT_LANE_COUNT];
    uint64_t number; /* the last one that it has given out */
    /** A stream's number above those; 0: none. Writes then wait for rb_mqtt_writer_begin() or _break(). */
    uint64_t ahead;
    void (*overtaken)(struct rb_mqtt_writer *writer); /* says so, or that a lane needs a mark */
};

/** What becomes of a request's answer. Both functions may be NULL, and may make requests. */
struct rb_mqtt_call {
    struct rb_mqtt_wait *wait;
    void *item;
    /** Returns the result that counts. */
    enum rb_mqtt_result (*answered)(void *item, const struct rb_mqtt_answer *answer);
    /** Takes each message of a get. Its subject lacks the stream's prefix. */
    void (*found)(void *item, uint64_t seq, const struct rb_mqtt_message *message);
    const struct rb_conn *publisher; /* whom a slow disk is to hold back; NULL: nobody */
    struct rb_mqtt_lane *lane; /* of a message to be stored; NULL: it is safe to repeat as it is */
    uint64_t number;           /* in a lane whose numbers are given, or without a lane; 0: none */
    uint64_t ended, stamp;     /* of rb_mqtt_js_end() */
    uint32_t number_offset;    /* where the payload has the digits of its number; 0: nowhere */
    uint32_t mark_offset;      /* the same for the sequence of its lane's mark */
    bool once;                 /* it is not repeated */
    bool probes;               /* "stream not found" is no failure, so `why` stays */
};

struct rb_mqtt_js {
    struct rb_core *core;
    struct rb_account *account; /* held */
    /** The answers' subjects begin with it. It differs for each shard and start. */
    struct rb_inbox inbox;
    struct rb_map requests;
    uint64_t request_count;
    struct rb_mqtt_sent *sent; /* of request.c */
    struct rb_slice domain;    /* in the subjects of records; allocated */
    bool remote;               /* the API's subjects have it, too */
    bool far;                  /* the API has answered over a leaf node or gateway connection */
    bool serial;               /* a leader takes only one write at a time that expects a mark */
    char why[256];             /* of the last failure */

    /* Of streams.c */
    bool ready; /* the streams were found, and nothing has put that in doubt */
    bool by_leaf[RB_MQTT_STREAM_COUNT]; /* the stream is behind a leaf node connection */
    bool unfenced;                      /* the info of a stream has lacked RB_MQTT_FENCED */
    bool few_replicas, warned;
    struct rb_mqtt_wait checking;
    struct rb_mqtt_wait checking_optional; /* of the stream that may be missing; nobody waits */
    struct rb_mqtt_check {
        struct rb_mqtt_js *js;
        enum rb_mqtt_stream stream;
    } checks[RB_MQTT_STREAM_COUNT];
};

static inline const struct rb_mqtt_options *rb_mqtt_options(const struct rb_core *core)
{
    return core->settings->mqtt;
}

/** True if a stream's leader may be a nats-server. It stays true. */
static inline bool rb_mqtt_js_may_meet_nats_server(const struct rb_mqtt_js *js)
{
    return js->unfenced && (js->far || js->remote || !js->core->options.info.jetstream);
}

static inline void rb_mqtt_timer_init(struct rb_mqtt_timer *timer,
                                      void (*fire)(struct rb_mqtt_timer *timer))
{
    rb_timer_init(&timer->timer, RB_TIMER_MQTT);
    timer->fire = fire;
}

/** Keeps `wait` from ending while further requests are made. */
static inline void rb_mqtt_wait_hold(struct rb_mqtt_wait *wait)
{
    wait->count++;
}

static inline void rb_mqtt_wait_release(struct rb_mqtt_wait *wait, enum rb_mqtt_result result)
{
    wait->result = result > wait->result ? result : wait->result;
    if (--wait->count == 0) {
        wait->done(wait);
    }
}

/* request.c. Each request gets one answer. It is repeated until JetStream has been silent or
 * unavailable for js_api_timeout. */

/** `js` is zeroed. RB_ERR_MEMORY: nothing is left to undo. */
[[nodiscard]] enum rb_err rb_mqtt_js_init(struct rb_mqtt_js *js, struct rb_account *account);
/** Drops the requests without an answer. */
void rb_mqtt_js_deinit(struct rb_mqtt_js *js);
/** Stores a message under the stream's prefix and `key`. */
void rb_mqtt_js_store(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice key,
                      const struct rb_mqtt_message *message, const struct rb_mqtt_call *call);
/** The same with further header lines. Frees `lines`. */
void rb_mqtt_js_store_with(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice key,
                           const struct rb_mqtt_message *message, struct rb_out *lines,
                           const struct rb_mqtt_call *call);
/** Reads the first messages from `seq` on that match `filter`: one, and more within `bytes_max`. */
void rb_mqtt_js_get(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice filter,
                    uint64_t seq, uint32_t bytes_max, const struct rb_mqtt_call *call);
/**
 * Asks the leader whether a message from `seq` on matches `filter`; the answer's `error` is RB_MQTT_E_NO_MESSAGE if none
 * does. A get is no proof of that, because a lagging follower of a nats-server may answer it.
 */
void rb_mqtt_js_find(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice filter,
                     uint64_t seq, const struct rb_mqtt_call *call);
/** Judges the answer to rb_mqtt_js_find() for the sequences after a get's last message. RB_MQTT_RETRY: the get was stale. */
enum rb_mqtt_result rb_mqtt_js_missed(struct rb_mqtt_js *js, enum rb_mqtt_stream stream,
                                      const struct rb_mqtt_answer *answer);
/** Removes the messages that match `filter`, up to `last_seq`; 0: all. */
void rb_mqtt_js_purge(struct rb_mqtt_js *js, enum rb_mqtt_stream stream, struct rb_slice filter,
                      uint64_t last_seq, const struct rb_mqtt_call *call);
/** Sends `body`, and frees it, to "$JS.API.<verb>.<stream>[.<consumer>]". */
void rb_mqtt_js_ask(struct rb_mqtt_js *js, const char *verb, enum rb_mqtt_stream stream,
                    const char *consumer, struct rb_out *body, const struct rb_mqtt_call *call);
/** Sends a request whose answer says nothing but that it is done. */
void rb_mqtt_js_tell(struct rb_mqtt_js *js, struct rb_slice subject, struct rb_slice body,
                     uint64_t timeout_ns, const struct rb_mqtt_call *call);
/** Adds the subject of `key` in a stream as a JSON string. */
void rb_mqtt_js_put_subject(const struct rb_mqtt_js *js, struct rb_out *out,
                            enum rb_mqtt_stream stream, struct rb_slice key);
const char *rb_mqtt_stream_name(enum rb_mqtt_stream stream);
struct rb_slice rb_mqtt_stream_prefix(enum rb_mqtt_stream stream);

/* lane.c */

void rb_mqtt_writer_init(struct rb_mqtt_writer *writer,
                         void (*overtaken)(struct rb_mqtt_writer *writer));
/** Call when the session's record has the epoch. The lanes that are behind go on with new numbers. */
void rb_mqtt_writer_begin(struct rb_mqtt_writer *writer, const struct rb_mqtt_js *js,
                          struct rb_slice client_id, uint64_t epoch);
/** Returns a lane whose first write waits for a mark; NULL: none. */
struct rb_mqtt_lane *rb_mqtt_writer_unmarked(struct rb_mqtt_writer *writer);
/** The mark counts when the record has a higher epoch. `seq` 0: the stream has refused it, which fails the writes. */
void rb_mqtt_lane_marked(struct rb_mqtt_lane *lane, uint64_t seq, uint64_t epoch);
/** Lets the stream of the messages forget a sender whose numbers are given. Call when no owner will repeat one. */
void rb_mqtt_js_end(struct rb_mqtt_js *js, struct rb_mqtt_writer *writer, uint64_t sender,
                    struct rb_mqtt_call call);
/** Fails its writes, and later ones, with RB_MQTT_RETRY. */
void rb_mqtt_writer_break(struct rb_mqtt_writer *writer);
/** Lets it write again, when no write is left and none of the client's can follow a failed one. */
void rb_mqtt_writer_mend(struct rb_mqtt_writer *writer);
/** Returns the first epoch whose numbers are above this one. */
uint64_t rb_mqtt_epoch_above(uint64_t number);
/** Asserts its rules, and returns how many writes it has. */
uint32_t rb_mqtt_check_writer(const struct rb_mqtt_writer *writer);

static inline uint64_t rb_mqtt_writer_next(struct rb_mqtt_writer *writer)
{
    return ++writer->number;
}

/* streams.c */

/** Makes or updates the streams; `checking` ends then. Harmless while that is under way. */
void rb_mqtt_js_check(struct rb_mqtt_js *js);

/* JSON that anybody may have written: what is missing, or of another type, is empty or 0. */

static inline struct rb_slice rb_mqtt_json_text(const json_t *value)
{
    return rb_slice_of(json_string_value(value), json_string_length(value));
}

static inline uint64_t rb_mqtt_json_number(const json_t *value)
{
    const json_int_t number = json_integer_value(value);
    return number < 0 ? 0 : (uint64_t)number;
}
