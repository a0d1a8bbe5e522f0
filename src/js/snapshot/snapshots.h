/* snapshots.h - whole streams from one replica to another: for a replica that lacks changes which no
 * log has one by one any more (docs/internals/raft.md).
 *
 *   the replica that has them                          the replica that needs them
 *                                        <-- ASK  ---  rb_js_snapshots_want()
 *   a view of its store (msgview.h)      --- VIEW -->  a new directory beside its store
 *   reads ranges of files                <-- ASK  ---  a few at a time
 *                                        --- PIECE ->  writes them, opens the store
 *                                                      one record in the log: this is the store now
 *
 * 1. The replica that needs it asks for every range. So it goes on after a break where it was, and one
 *    whose disk is slow asks less.
 * 2. The stream keeps its old store, and serves, until the new one is complete and durable. After a crash
 *    it has one or the other; the files of the other are removed.
 * 3. Both sides are limited: see inside.h for how much at once, and how fast.
 * 4. Single messages that are damaged come from other replicas as well (repair.c).
 * 5. After a take-over a server may have the messages already, and gets no files (difference.h).
 */
#pragma once

#include <stdint.h>

#include "core/replication.h"
#include "ringbus/disk.h"
#include "ringbus/errors.h"
#include "ringbus/msgstore.h"

struct rb_js;
struct rb_js_stream;
struct rb_js_receiving;

/** For a home with other servers; js->snapshots. */
[[nodiscard]] enum rb_err rb_js_snapshots_create(struct rb_js *js);
/** Call when rb_js_snapshots_stop() is true, or the simulated disk lost its power. */
void rb_js_snapshots_destroy(struct rb_js *js);
/** For peers.h: the channel of snapshots. */
struct rb_replication_user rb_js_snapshots_user(struct rb_js *js);
/** Once a turn, before the groups. True: there was work. */
bool rb_js_snapshots_turn(struct rb_js *js);
/** When the next turn has work though nothing happens; by js->env. */
uint64_t rb_js_snapshots_due(const struct rb_js *js);
/** Ends all that is under way; true: nothing is left. */
bool rb_js_snapshots_stop(struct rb_js *js);

/* js->api */
void rb_js_snapshots_want(struct rb_js_stream *stream, uint64_t from, uint64_t index);
bool rb_js_snapshots_is_receiving(const struct rb_js_stream *stream);
void rb_js_snapshots_viewed(struct rb_js_stream *stream, enum rb_err err);
void rb_js_snapshots_end(struct rb_js_stream *stream);

/* Events of the home */
/** A store found damage: the texts of unreadable messages come from other replicas. */
void rb_js_snapshots_damaged(struct rb_js_stream *stream);
/** A range of a view was read. */
void rb_js_snapshots_read(struct rb_js *js, struct rb_js_stream *stream, enum rb_err err);
/** Of the disk, for an operation whose owner is js->snapshots. */
void rb_js_snapshots_written(struct rb_js *js, struct rb_disk_op *op);
/** Of the store that a snapshot is. */
void rb_js_snapshots_opened(struct rb_js *js, struct rb_js_receiving *receiving,
                            const struct rb_msgstore_event *event);

/** A stream's transfers of snapshots, as a part of it. */
extern const struct rb_js_stream_part rb_js_snapshots_part;
