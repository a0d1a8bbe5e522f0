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
#include "js/doc/doc.h"
#include "js/group/command.h"

struct rb_js;
struct rb_js_arming;
struct rb_js_headers;
struct rb_js_outcome;
struct rb_js_saved_place;
struct rb_js_schedule;
struct rb_js_stream;

struct rb_js_schedule_set {
    struct rb_map map; /* struct rb_js_schedule, by subject */
    /* place in `map` that is checked next for a message that is gone; up to which they are freed */
    uint32_t tidy_at, freed;
};
struct rb_js_schedules {
    struct rb_js_schedule_set set;
    bool open;                   /* timers run */
    uint32_t opening;            /* counts how often they were opened: older timers mean nothing */
    struct rb_js_arming *arming; /* arms many timers in slices; NULL: all are armed */
};

void rb_js_schedule_set_init(struct rb_js_schedule_set *set, struct rb_budget *budget);
/** Call before deinit(), since there may be many: frees `most` at most. True: there are more. */
bool rb_js_schedule_set_free(struct rb_js_schedule_set *set, uint32_t most);
void rb_js_schedule_set_deinit(struct rb_js_schedule_set *set);
/** Arms the timers, many of them in slices; called when the stream leads. */
void rb_js_schedules_open(struct rb_js_stream *stream);
void rb_js_schedules_stop(struct rb_js_stream *stream);
/**
 * RB_COMMAND_NO_ZONE if the headers name a time zone that this machine does not know, else 0. Call
 * before the proposal.
 */
uint8_t rb_js_schedule_flags(struct rb_js_stream *stream, struct rb_slice block);
/** Checks the schedule's headers. */
bool rb_js_schedule_check(struct rb_js_stream *stream, const struct rb_command *command,
                          const struct rb_js_headers *headers, struct rb_js_outcome *outcome);

/** A message of a stream with schedules, while it is being stored. */
struct rb_js_scheduled {
    struct rb_command command; /* the message in the form that is stored */
    uint8_t *bytes;
    size_t cap;
};
/** False: memory refused, outcome->error is set. */
bool rb_js_schedule_begin(struct rb_js_stream *stream, const struct rb_command *command,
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
void rb_js_schedule_timer(struct rb_js_schedule *schedule);
/** Writes at most *steps schedules, and subtracts them from *steps. False: there are more. */
bool rb_js_schedules_save(const struct rb_js_stream *stream, struct rb_js_saved_place *place,
                          struct rb_out *out, uint32_t *steps);
/** Reads one of them into a set, which is or will be the stream's. */
RB_MUST_CHECK enum rb_err rb_js_schedule_load(struct rb_js_stream *stream,
                                              struct rb_js_schedule_set *set,
                                              struct rb_reader *reader);
