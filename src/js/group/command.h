/* command.h - the commands in a stream's raft group. Every change of a stream is a command, and is
 * decided when the command is applied.
 *
 * Each type has a struct. Only command.c knows where a member stands in the log; docs/internals/ondisk.md has
 * every byte. An unknown command takes the stream offline and is named in the log; it is never
 * skipped. A `time_ns` is the proposer's wall clock, unless its comment says otherwise.
 */
#pragma once

#include <stdint.h>

#include "proto/protocol.h"
#include "ringbus/check.h"
#include "ringbus/errors.h"
#include "ringbus/slice.h"

/** Record type of the log's entries. Never renumbered. */
enum rb_command_type {
    RB_COMMAND_PUBLISH = 1,
    RB_COMMAND_DELETE = 2,
    RB_COMMAND_PURGE = 3,
    RB_COMMAND_CONFIG = 4,
    RB_COMMAND_EXPIRE = 5,
    RB_COMMAND_CONSUMER = 6,
    RB_COMMAND_CONSUMER_DELETE = 7,
    RB_COMMAND_DELIVERED = 8,
    RB_COMMAND_ACKED = 9,
    RB_COMMAND_PAUSE = 10,
    RB_COMMAND_RESET = 11,
    RB_COMMAND_BATCH = 12,
    RB_COMMAND_SKIP = 13,
    RB_COMMAND_BATCH_PART = 14,
    RB_COMMAND_DELIVERED_BY_KEY = 15, /* DELIVERED of a consumer with order per key */
    RB_COMMAND_DEAD = 16,
    RB_COMMAND_LETTER = 17,
    RB_COMMAND_VERSION = 18,
    RB_COMMAND_EPOCH = 19,
    RB_COMMAND_SEQUENCED = 20, /* a write of an MQTT session */
    RB_COMMAND_OBJECTS = 21,
    RB_COMMAND_RECALL = 22,
};

#define RB_COMMAND_HEAD_BYTES 36u
#define RB_COMMAND_AS_MEMORY_AT 1u /* offset of that field, a byte */

/** Entries that a group writes for itself. To an older server they are unknown commands. */
enum rb_js_own_entry {
    RB_JS_ENTRY_STAGED = 253,  /* a PUBLISH whose body is in a segment (stage.h) */
    RB_JS_ENTRY_TERM = 254,    /* empty: the first record of a leader's term */
    RB_JS_ENTRY_MEMBERS = 255, /* rb_raft_members_decode */
};

/* ---- messages ---- */

enum rb_publish_flags {
    /* A rollup takes effect also if no consumer wants its message, and a lifetime is recorded also while the stream
     * allows none. Release 0.3.0 lacks it. */
    RB_PUBLISH_ALL_HEADERS = 1,
    RB_PUBLISH_KEEP_SEQ = 2, /* the message keeps `seq` and `time_ns` (mirror, restore) */
    /* copied from another stream: expectations and rules for clients' headers do not apply */
    RB_PUBLISH_SOURCED = 4,
    RB_PUBLISH_MARKER = 8, /* a delete marker or a message that a schedule produced */
    /* the server had no space when this was proposed: refused after all other checks */
    RB_PUBLISH_NO_SPACE = 16,
    RB_PUBLISH_OVER_ACCOUNT = 32, /* the same for the account's storage limit */
    RB_PUBLISH_NO_ZONE = 64, /* the time zone of a schedule was not known when it was proposed */
    RB_PUBLISH_FAST = 128,   /* of a fast batch */
};

struct rb_command_publish {
    uint64_t time_ns;
    struct rb_slice subject, payload;
    uint32_t header_len;      /* of the payload's first part */
    uint32_t total_bytes_max; /* a counter's message with its total; 0: the server's max_payload */
    uint8_t flags;
    bool shrinks; /* it replaces messages that take more; not encoded */
    bool exempt;  /* from the limits of `discard: new`, if that still holds */
    bool chained; /* FAST: the message is refused if the command at `previous_index` was */
    /* Of a recovery in place: the message stays in the bucket, and counts so many bytes. Not encoded. */
    uint32_t remote_bytes;
    uint64_t seq; /* KEEP_SEQ */
    union {
        uint64_t previous_index; /* FAST; 0: the batch's first message */
        /* KEEP_SEQ: the stream's last sequence, 0: any. Otherwise SOURCED: the source's position. */
        uint64_t expected_seq;
        uint64_t schedule_seq; /* MARKER: the schedule that produced the message */
    };
    /* SOURCED: an encoded struct rb_command_origin. Release 0.3.0 has none. */
    struct rb_slice origin;
};

/** What the message of a mirror or source says of its origin. */
struct rb_command_origin {
    struct rb_slice identity; /* of a mirror's */
    uint64_t position_ns,
        message_ns; /* of a source: the time that its position must have, and the message's there */
    bool has_epochs; /* in the first message after an answer of the origin */
    struct rb_slice epochs;
};

/** Sets message->origin, which then lies in `out`. Call when the flags are set. */
void rb_publish_set_origin(struct rb_command_publish *message,
                           const struct rb_command_origin *origin, uint8_t out[UINT8_MAX]);
/** A message without one has an empty list of epochs. */
struct rb_command_origin rb_publish_origin(const struct rb_command_publish *message);

static inline struct rb_slice rb_publish_headers(const struct rb_command_publish *message)
{
    return rb_slice_of(message->payload.ptr, message->header_len);
}

/** A message that is stored once for each sender and number: LETTER (leader/letters.h) and SEQUENCED. */
struct rb_command_letter {
    struct rb_command_publish message; /* only time, subject, payload and flags */
    uint64_t sender;
    uint64_t number;   /* 0: no message; the sender ends at `stamp` */
    uint64_t previous; /* the number that must be stored before; 0: none */
    uint64_t stamp;    /* of MQTT's senders (state/senders.h); 0: none */
};

/** Messages of which all take effect or none. */
struct rb_command_batch {
    uint64_t time_ns;
    struct rb_slice messages; /* encoded PUBLISH commands, each with its length before it */
};

/** The next bytes of a batch's `messages` that no record of the log holds. */
struct rb_command_batch_part {
    uint64_t time_ns;
    uint64_t parts_before;
    bool last; /* it applies the batch, if nothing else stands between the parts */
    struct rb_slice bytes;
};

/* ---- the stream ---- */

struct rb_command_delete {
    uint64_t time_ns, seq;
    bool erase;
    /* Of a counter: the message before this one on its subject. */
    uint64_t previous_seq;
    struct rb_slice previous_total, previous_sources;
};

struct rb_command_purge {
    uint64_t time_ns;
    struct rb_slice filter; /* empty: all subjects */
    uint64_t below_seq;     /* 0: no bound */
    uint64_t keep_count;
};

struct rb_command_config {
    uint64_t time_ns;
    struct rb_slice json; /* the whole new StreamConfig */
    /* True: a stream with `discard: new` keeps messages beyond lowered limits, and this command removes messages that a
     * shorter max_age expires. False (release 0.1.0): the stream loses its oldest messages to the limits. */
    bool limits_as_discard;
    bool starts_ttl; /* it turns allow_msg_ttl on, and removes messages whose lifetime is over */
};

/** Removes the messages that are due by `time_ns`. */
struct rb_command_expire {
    uint64_t time_ns;
    uint64_t count_max; /* 0: 4,096 */
    bool forgets_ids;   /* also the message ids that are older than the duplicate window */
};

/** Uses up the sequences through `seq` without messages (mirror, restore). */
struct rb_command_skip {
    uint64_t time_ns; /* of that sequence; 0: not known */
    uint64_t seq;
};

/** Begins a leader's epoch (stream/epochs.h). */
struct rb_command_epoch {
    uint32_t id; /* not 0 */
};

/** Raises the stream's version. */
struct rb_command_version {
    uint32_t version; /* enum rb_protocol */
};

/* ---- the bucket (state/objects.h) ---- */

enum rb_objects_verb {
    RB_OBJECTS_PLAN = 1, /* the leader may write this name */
    RB_OBJECTS_ADD,      /* it has written an object, which replaces those within the sequences */
    RB_OBJECTS_DROP,     /* the objects within the sequences are needed no more */
    RB_OBJECTS_MANIFEST, /* it has written this manifest; without an entry: there is none */
    RB_OBJECTS_FORGET,   /* it has deleted these names */
};

struct rb_command_objects {
    uint8_t verb;
    uint64_t time_ns, first_seq, last_seq;
    uint64_t erasure_count;  /* ADD: the stream's, when the leader began to read */
    struct rb_slice entries; /* one entry, or for FORGET names (bucket/format.h) */
};

/** Messages that come back from the bucket: all behind `after_seq`, up to `through_seq`. */
struct rb_command_recall {
    uint64_t after_seq, through_seq;
    struct rb_slice records;
};

/* ---- consumers ---- */

/** Creates or updates a consumer. */
struct rb_command_consumer {
    uint64_t created_ns;
    struct rb_slice name, json; /* ConsumerConfig */
    struct rb_slice state;      /* from an archive; empty: none */
    uint64_t consumers_max;     /* that the server allows the stream */
    uint8_t action;             /* enum rb_js_consumer_action */
    bool many_filters;          /* they have not been checked for one that contains another */
    /* Consumers of mirrors and sources are no workers, and count against no limit. Release 0.3.0 lacks it. */
    bool shares;
};

/** Message `seq` becomes a dead letter. */
struct rb_command_dead {
    uint64_t seq;
    bool terminated;        /* false: the message has used up max_deliver */
    struct rb_slice reason; /* the client's */
};

/** A command to a consumer that exists. CONSUMER_DELETE has no member in the union. */
struct rb_command_to_consumer {
    uint64_t time_ns; /* not in PAUSE */
    struct rb_slice name;
    uint32_t id, epoch; /* as the proposer knew them (applied/applied.h, 3) */
    union {
        struct rb_slice progress; /* DELIVERED, DELIVERED_BY_KEY, ACKED (applied/progress.h) */
        uint64_t pause_until_ns;  /* PAUSE; 0 resumes */
        uint64_t reset_seq;       /* RESET; 0: the one after the ack floor */
        struct rb_command_dead dead;
    };
};

/* ---- any of them ---- */

struct rb_command {
    uint8_t type;
    /* Its messages count as in a store in memory, also in files. The group sets it. */
    bool as_memory;
    bool is_volatile; /* a restart of an only replica undoes it anyway; not encoded */
    bool may_wait;    /* no client waits for it to be applied; not encoded */
    bool urgent;      /* it may use the reserve of a full disk; not encoded */
    union {
        struct rb_command_letter letter; /* the largest comes first, so that { 0 } clears all */
        struct rb_command_publish publish;
        struct rb_command_batch batch;
        struct rb_command_batch_part batch_part;
        struct rb_command_delete deletion;
        struct rb_command_purge purge;
        struct rb_command_config config;
        struct rb_command_expire expire;
        struct rb_command_skip skip;
        struct rb_command_epoch epoch;
        struct rb_command_version version;
        struct rb_command_objects objects;
        struct rb_command_recall recall;
        struct rb_command_consumer consumer;
        struct rb_command_to_consumer to_consumer;
    };
};

/** The PUBLISH command of a `struct rb_command_publish *`; it lasts until the end of the block. */
#define RB_COMMAND_OF(message)                                                                     \
    (&(const struct rb_command){                                                                   \
        .type = RB_COMMAND_PUBLISH, .urgent = (message)->shrinks, .publish = *(message) })

/** True if a command of that type may store messages. */
static inline bool rb_command_stores(uint8_t type)
{
    return type == RB_COMMAND_PUBLISH || type == RB_COMMAND_BATCH ||
           type == RB_COMMAND_BATCH_PART || type == RB_COMMAND_LETTER ||
           type == RB_COMMAND_SEQUENCED;
}

/** Bytes that rb_command_encode() writes. */
size_t rb_command_bytes(const struct rb_command *command);
/** Writes the command into out[rb_command_bytes()]. */
void rb_command_encode(const struct rb_command *command, uint8_t *out);
/** The same for a PUBLISH or LETTER, without the bytes of its payload; returns where they belong. */
uint8_t *rb_command_encode_head(const struct rb_command *command, uint8_t *out);
/** Slices of the command point into `body`. RB_ERR_CORRUPT: malformed, or of a later version. */
[[nodiscard]] enum rb_err rb_command_decode(uint8_t type, struct rb_slice body,
                                            struct rb_command *ret_command);
