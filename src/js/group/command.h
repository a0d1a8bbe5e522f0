/* command.h - the commands in a stream's raft group. Every change of a stream is a command, and is
 * decided when the command is applied.
 *
 * Little-endian, packed by rb_command_encode, version in the entry's type range; docs/internals/ondisk.md has
 * every byte. An unknown command takes the stream offline and is named in the log; it is never
 * skipped.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/slice.h"

/** Record type of the log's entries. Never renumbered. */
enum rb_command_type {
    /* a message: time_ns, subject, payload with header_len, flags; of a counter: seq >>
     * PAYLOAD_SHIFT is the longest message allowed */
    RB_COMMAND_PUBLISH = 1,
    /* seq, flags: ERASE; of a counter also the message before it on its subject: value: sequence,
     * text: total, subject: sources */
    RB_COMMAND_DELETE = 2,
    RB_COMMAND_PURGE = 3, /* text: filter; seq: below; value: keep */
    RB_COMMAND_CONFIG =
        4, /* text: the whole new StreamConfig as JSON; flags: LIMITS_AS_DISCARD, STARTS_TTL */
    /* time_ns: removes what is due by then, at most `value` messages (0: 4,096); flags:
     * FORGET_IDS */
    RB_COMMAND_EXPIRE = 5,
    /* name; time_ns: created; text: ConsumerConfig as JSON: created or updated; subject: its state
     * (restore); seq: consumers that the server allows a stream */
    RB_COMMAND_CONSUMER = 6,
    RB_COMMAND_CONSUMER_DELETE = 7, /* name */
    RB_COMMAND_DELIVERED = 8,       /* name; text: as consumer_log.c encodes it */
    RB_COMMAND_ACKED = 9,           /* name; text: as consumer_log.c encodes it */
    RB_COMMAND_PAUSE = 10,          /* name; time_ns: until, 0 resumes */
    RB_COMMAND_RESET = 11,          /* name; seq */
    /* text: PUBLISH commands, each with its length before it; all take effect or none */
    RB_COMMAND_BATCH = 12,
    /* seq: used up without a message (mirrors, restore); or value: the id of an epoch that begins */
    RB_COMMAND_SKIP = 13,
    /* text: the next bytes of a BATCH that no record of the log holds; seq: parts before it; value:
     * 1 in the last one, which applies the batch, if nothing else stands between them */
    RB_COMMAND_BATCH_PART = 14,
    RB_COMMAND_DELIVERED_BY_KEY = 15, /* DELIVERED of a consumer with order per key */
    /* name; seq: the message becomes a dead letter; time_ns; flags: TERMINATED; text: the client's reason */
    RB_COMMAND_DEAD = 16,
    /* a dead letter of another stream, as PUBLISH; name: its sender; seq: its number; value: that of the letter
     * which must be here before, or 0 (leader/letters.h) */
    RB_COMMAND_LETTER = 17,
};
enum rb_command_flags {
    RB_COMMAND_ERASE = 1,
    /**
     * Of CONFIG. Set: a stream with `discard: new` keeps messages beyond
     * lowered limits, and this command removes messages that a shorter max_age expires. Not set
     * (release 0.1.0): the stream loses its oldest messages to the limits.
     */
    RB_COMMAND_LIMITS_AS_DISCARD = 1,
    /** Of CONFIG: it turns allow_msg_ttl on, and removes the messages whose lifetime is over. */
    RB_COMMAND_STARTS_TTL = 2,
    /**
     * Of PUBLISH; release 0.3.0 lacks it. A rollup takes effect also if no consumer wants its message, and
     * a lifetime is noted also while the stream allows none.
     */
    RB_COMMAND_ALL_HEADERS = 1,
    /** Of CONSUMER: its filters have not been checked for one that contains another. */
    RB_COMMAND_MANY_FILTERS = 1,
    /** Of CONSUMER: those of mirrors and sources are no workers, and count against no limit. Release 0.3.0 lacks it. */
    RB_COMMAND_SHARES = 2,
    /** Of DEAD. Not set: the message has used up max_deliver. */
    RB_COMMAND_TERMINATED = 1,
    /** Of EXPIRE: also forgets message ids older than the duplicate window. */
    RB_COMMAND_FORGET_IDS = 1,
    RB_COMMAND_KEEP_SEQ = 2, /* a message that keeps `seq` and `time_ns` (mirror, restore) */
    /* copied from another stream: expectations and rules for clients' headers do not apply */
    RB_COMMAND_SOURCED = 4,
    RB_COMMAND_MARKER = 8, /* a delete marker or a message that a schedule produced */
    /* the server had no space when this was proposed: refused after all other checks */
    RB_COMMAND_NO_ROOM = 16,
    RB_COMMAND_NO_ZONE = 64, /* the time zone of a schedule was not known when it was proposed */
    RB_COMMAND_OVER_ACCOUNT = 32, /* the same for the account's storage limit */
    /* of a fast batch. seq 1: refused if command `value` was (an index, 0: none); 0: independent */
    RB_COMMAND_FAST = 128,
};
#define RB_COMMAND_PAYLOAD_SHIFT 32

#define RB_COMMAND_HEAD_BYTES 36u
#define RB_COMMAND_AS_MEMORY_AT 1u /* offset of that field, a byte */

/** What commands a server understands, as its last frame said; the least first. */
enum rb_js_release {
    RB_JS_RELEASE_OLD, /* 0.3.0 or an earlier one */
    RB_JS_RELEASE_UNKNOWN,
    RB_JS_RELEASE_RECENT,
};

/** Entries that a group writes for itself. To an older server they are unknown commands. */
enum rb_js_own_entry {
    RB_JS_ENTRY_STAGED = 253,  /* a PUBLISH whose body is in a segment (stage.h) */
    RB_JS_ENTRY_TERM = 254,    /* empty: the first record of a leader's term */
    RB_JS_ENTRY_MEMBERS = 255, /* rb_raft_members_decode */
};
struct rb_command {
    uint8_t type, flags;
    /* Its messages count as in a store in memory, also in files. The group sets it; release 0.3.0 refuses it. */
    bool as_memory;
    bool may_wait; /* no client waits for it to be applied; not encoded */
    uint64_t time_ns, seq, value;
    struct rb_slice name, subject, text;
    uint32_t header_len; /* of text when type is PUBLISH */
};
/** Bytes that rb_command_encode() writes. */
size_t rb_command_bytes(const struct rb_command *command);
/** Writes the command into out[rb_command_bytes()]. */
void rb_command_encode(const struct rb_command *command, uint8_t *out);
/** The same without the bytes of `text`; returns where they belong. */
uint8_t *rb_command_encode_head(const struct rb_command *command, uint8_t *out);
/** Slices of the command point into `body`. RB_ERR_CORRUPT: malformed. */
RB_MUST_CHECK enum rb_err rb_command_decode(uint8_t type, struct rb_slice body,
                                            struct rb_command *ret_command);
