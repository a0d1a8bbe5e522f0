/* assign.h - carries out on this server what the meta group decided about a stream
 * (docs/internals/meta.md).
 *
 *   a member has no replica      -> makes one: with the first members, or as one that joins
 *   a first member is leaving    -> the same, since the group may not have begun yet
 *   members differ from the list -> the stream's leader adds, waits until all have everything,
 *                                   removes, then rb_js_meta_settled()
 *   not a member, not leaving    -> removes its replica
 *   another configuration        -> the stream's leader changes it, then answers
 *   rescued                      -> one replica begins a new group; others are replaced or set aside
 *   deleted                      -> removes its replica, also one that a backup brings back later
 *   a copy from before it grew   -> is replaced by a new replica when the stream has a leader
 *
 * After a start no stream leads before its record has been carried out.
 *
 * A local stream with the name that is not the record's (it has another number, or another time of
 * creation) stays, unless the cluster has deleted it (listed.c): it goes offline, the log and an
 * advisory say so, and this server has no replica. */
#pragma once

#include "js/meta/assignment.h"

/** Of a client that waits for an answer. */
#define RB_JS_PATIENCE_NS UINT64_C(5000000000)

/**
 * A record about this assignment was applied. While
 * assignment->version is 0, assignment->doc is a proposal that may vanish: nothing of it must be carried out.
 */
void rb_js_assign(struct rb_js_assignment *assignment);
/** True if damage or an old backup may have made this home forget a replica, and the votes it gave. */
bool rb_js_assign_forgot(const struct rb_js *js);
/** Why requests about a stream fail whose only replica is lost. */
#define RB_JS_ONLY_REPLICA_LOST                                                                    \
    "its only replica is lost; delete the stream, or bring its server's store back"
/** True if `stream` is to be the only replica, and waits for a state that nobody has. */
bool rb_js_assign_lost(const struct rb_js_assignment *assignment,
                       const struct rb_js_stream *stream);
/** True while a stream in memory has yet to get its consumers back from the record. `assignment` may be NULL. */
bool rb_js_assign_lacks_consumers(const struct rb_js_assignment *assignment,
                                  const struct rb_js_stream *stream);
/** The assignment is about to be freed or forgotten. */
void rb_js_assign_end(struct rb_js_assignment *assignment);
/** Once a turn: goes on with what had to wait. True: there was work. */
bool rb_js_assign_turn(struct rb_js *js);
/** When that has work though nothing happens; core's clock. */
uint64_t rb_js_assign_due(const struct rb_js *js);

/* For the home */
/** Schedules a comparison of the stream with its assignment: js->review_record. */
void rb_js_assign_review(struct rb_js_stream *stream);
/** An alarm of kind RB_JS_TIMER_ASSIGN; `owner` is its owner. */
void rb_js_assign_timer(void *owner);
