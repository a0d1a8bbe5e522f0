/* schedule.h - scheduled messages: the server publishes them later, once or repeatedly.
 *
 *   a message with Nats-Schedule --apply--> known, with a timer
 *     --due--> its body, or that of its source, is read
 *     --> the server proposes a PUBLISH to the target
 *     --apply--> stored; the schedule ends, or gets its next time
 *
 * 1. The set of schedules is state of the stream, changed by commands and part of the checkpoint.
 *    The proposer decides when a schedule is due: the command carries the next time in its headers,
 *    so that applying it needs no zone and no clock.
 * 2. A schedule lives as long as its message. apply refuses a command of a schedule that was
 *    replaced meanwhile.
 */
#pragma once

#include "base/map.h"
#include "json/doc.h"
#include "js/group/command.h"
#include "js/js.h"

struct rb_js;
struct rb_js_headers;
struct rb_js_outcome;
struct rb_js_saved_place;
struct rb_js_stream;

#define RB_JS_ZONE_HEADER RB_S("Nats-Schedule-Time-Zone")

/** `alarm`, `wait`, `opening` and `in_flight` are the leader's (leader/schedules.c). */
struct rb_js_schedule {
    struct rb_js_alarm alarm;
    struct rb_msgstore_wait wait;
    struct rb_list changed; /* in the state's effects, until the leader has armed the timer */
    struct rb_js_stream *stream;
    uint64_t seq;
    uint64_t base_ns; /* when its message was stored */
    /* next due time, from the message that the schedule produced last; 0: none yet */
    uint64_t next_ns;
    uint64_t opening; /* of the leader, when its timer was armed */
    bool in_flight;
    uint32_t subject_len, pattern_len, zone_len;
    uint8_t text[]; /* subject, pattern, zone */
};

static inline struct rb_slice rb_js_schedule_subject(const struct rb_js_schedule *schedule)
{
    return rb_slice_of(schedule->text, schedule->subject_len);
}

static inline struct rb_slice rb_js_schedule_pattern(const struct rb_js_schedule *schedule)
{
    return rb_slice_of(schedule->text + schedule->subject_len, schedule->pattern_len);
}

static inline struct rb_slice rb_js_schedule_zone(const struct rb_js_schedule *schedule)
{
    return rb_slice_of(schedule->text + schedule->subject_len + schedule->pattern_len,
                       schedule->zone_len);
}

/** NULL: there is none. */
struct rb_js_schedule *rb_js_schedule_find(const struct rb_js_stream *stream,
                                           struct rb_slice subject);
/** Forgets a schedule whose message is gone. */
void rb_js_schedule_drop(struct rb_js_schedule *schedule);

struct rb_js_schedule_set {
    struct rb_map map; /* struct rb_js_schedule, by subject */
    /* place in `map` that is checked next for a message that is gone; up to which they are freed */
    uint32_t tidy_at, freed;
};

void rb_js_schedule_set_init(struct rb_js_schedule_set *set, struct rb_budget *budget);
/** Call before deinit(), since there may be many: frees `most` at most. True: there are more. */
bool rb_js_schedule_set_free(struct rb_js_schedule_set *set, uint32_t most);
void rb_js_schedule_set_deinit(struct rb_js_schedule_set *set);
/** Checks the schedule's headers. */
bool rb_js_schedule_check(struct rb_js_stream *stream, const struct rb_command_publish *command,
                          const struct rb_js_headers *headers, struct rb_js_outcome *outcome);

/** A message of a stream with schedules, while it is being stored. */
struct rb_js_scheduled {
    struct rb_command_publish command; /* the message in the form that is stored */
    uint8_t *bytes;
    size_t cap;
};
/** False: memory refused, outcome->error is set. */
bool rb_js_schedule_begin(struct rb_js_stream *stream, const struct rb_command_publish *command,
                          const struct rb_js_headers *headers,
                          struct rb_js_scheduled *ret_scheduled, struct rb_js_outcome *outcome);
/** Call after the attempt to store the message (`outcome`): schedules begin, go on and end. */
void rb_js_schedule_end(struct rb_js_stream *stream, struct rb_js_scheduled *scheduled,
                        struct rb_js_outcome *outcome);
/** Applies the headers about the schedule that produced a message, or that the message ends. end() does that, unless the message keeps its sequence. */
void rb_js_schedule_follow(struct rb_js_stream *stream, const struct rb_js_headers *headers);
/** For a stream that does not lead yet: the schedule with the message `seq` is not due before `next_ns`. */
void rb_js_schedule_delay(struct rb_js_stream *stream, struct rb_slice subject, uint64_t seq,
                          uint64_t next_ns);
/** True if a message that a schedule produced belongs to the schedule in force. */
bool rb_js_schedule_is(const struct rb_js_stream *stream, const struct rb_js_headers *headers,
                       uint64_t seq);
/** Writes at most *steps schedules, and subtracts them from *steps. False: there are more. */
bool rb_js_schedules_save(const struct rb_js_stream *stream, struct rb_js_saved_place *place,
                          struct rb_out *out, uint32_t *steps);
/** Reads one of them into a set, which is or will be the stream's. */
[[nodiscard]] enum rb_err rb_js_schedule_load(struct rb_js_stream *stream,
                                              struct rb_js_schedule_set *set,
                                              struct rb_reader *reader);
