/* counter.h - message counters: a total per subject.
 *
 * A client publishes an increment, and the stream stores the new total. That needs the total
 * before, which is in the body of a message that may be on disk. So the totals are state of the
 * stream, one per subject, changed by commands and part of the checkpoint (docs/internals/jetstream.md). A
 * total belongs to the newest message of its subject and is ignored if another message is the
 * newest. Only deleting the newest message leads to that, so a command that deletes it has the
 * total of the message before it.
 */
#pragma once

#include "base/map.h"
#include "json/doc.h"
#include "js/group/command.h"
#include "js/group/pools.h"

struct rb_js_headers;
struct rb_js_saved_place;
struct rb_js_outcome;
struct rb_js_stream;

struct rb_js_counters {
    struct rb_js_pools *pools;
    struct rb_map map; /* struct rb_js_counter, by subject */
    uint32_t freed; /* place in `map` up to which counters are freed, once the stream is deleted */
    uint32_t tidy_at; /* place in `map` that is checked next for stale totals */
};
struct rb_js_counter_value {
    struct rb_slice total, sources; /* sources: value of Nats-Counter-Sources; empty: none */
};

void rb_js_counters_init(struct rb_js_counters *counters, struct rb_js_pools *pools);
void rb_js_counters_deinit(struct rb_js_counters *counters);
/**
 * Call before deinit(), since there may be many counters: frees `most` at most. True: there are
 * more.
 */
bool rb_js_counters_free(struct rb_js_counters *counters, uint32_t most);

/**
 * A message with its total in place of the increment. `bytes` belong to the pools:
 * rb_js_counted_free.
 */
struct rb_js_counted {
    struct rb_command_publish command;
    struct rb_js_counter_value value; /* in `bytes` */
    uint8_t *bytes;
    size_t cap;
};
/**
 * Checks that precede all others: the increment is a number; no body, no rollup, no expectations.
 */
bool rb_js_counter_check(struct rb_js_stream *stream, const struct rb_command_publish *command,
                         const struct rb_js_headers *headers, struct rb_js_outcome *outcome);
/**
 * Writes the server's limit for a message into the command, because the total may be longer than
 * the increment.
 */
void rb_js_counter_stamp(const struct rb_js_stream *stream, struct rb_command_publish *command);
/**
 * Adds the increment of `command` to `before`, the subject's value (total empty: none). False:
 * outcome->error is set, and there is nothing to free.
 */
bool rb_js_counter_add(struct rb_js_stream *stream, const struct rb_command_publish *command,
                       const struct rb_js_headers *headers,
                       const struct rb_js_counter_value *before, struct rb_js_counted *ret_counted,
                       struct rb_js_outcome *outcome);
void rb_js_counted_free(struct rb_js_stream *stream, struct rb_js_counted *counted);
/**
 * The value in the newest message of `subject`, borrowed; total empty: there is no message. False:
 * the value is unknown or damaged.
 */
bool rb_js_counter_find(struct rb_js_stream *stream, struct rb_slice subject,
                        struct rb_js_counter_value *ret_value);
/** Remembers `value` for message `seq`, the newest of `subject`. False: memory refused. */
bool rb_js_counter_note(struct rb_js_stream *stream, struct rb_slice subject, uint64_t seq,
                        const struct rb_js_counter_value *value);
/** The same for a message that was stored unchanged: reads the value from it. */
bool rb_js_counter_note_stored(struct rb_js_stream *stream,
                               const struct rb_command_publish *command, uint64_t seq);
/**
 * Reads the value of a stored message into `arena`; total stays empty if the message is not from a
 * counter. False: memory refused.
 */
bool rb_js_counter_read(struct rb_arena *arena, struct rb_slice payload, uint32_t header_len,
                        struct rb_js_counter_value *ret_value);
/** Writes at most *steps totals, and subtracts them from *steps. False: there are more. */
bool rb_js_counters_save(const struct rb_js_counters *counters, const struct rb_js_stream *stream,
                         struct rb_js_saved_place *place, struct rb_out *out, uint32_t *steps);
/** Reads one of them. */
[[nodiscard]] enum rb_err rb_js_counter_load(struct rb_js_counters *counters,
                                             struct rb_reader *reader);
