/* lifecycle_inside.h - declarations shared by the files of this room. */
#pragma once

#include "js/consumer/consumer.h"
#include "js/handover/handover.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/source/source.h"

/* lifecycle.c */
/** The stream serves no more and loses its name, if it has one. */
void rb_js_stream_withdraw(struct rb_js_stream *stream);

/* steps.c */
/** Sends the advisories about the stream and its consumers. */
void rb_js_stream_advise_deleted(struct rb_js_stream *stream);

/* spare.c */
/** The stream is dropped and its store closed: a spare copy takes its directory and its location. */
void rb_js_spare_keep(struct rb_js_stream *stream);

/* create.c, update.c */
/** NULL: memory was refused, and the change has ended. `stream` NULL: it is to be made. */
struct rb_js_admission *rb_js_admission_create(const struct rb_js_stream_config *config,
                                               struct rb_js_stream *stream,
                                               struct rb_js_change *change);
/** Proposes a configuration that lies in `arena`, and takes that. */
void rb_js_stream_write_config(struct rb_js_stream *stream, struct rb_arena *arena,
                               struct rb_js_stream_config *config, struct rb_js_change *change);

/* apply.c */
void rb_js_work_init(struct rb_js_work *work);

/* role.c */
void rb_js_role_init(struct rb_js_stream *stream);
/** A leader listens to its subjects and direct gets, and starts its sources. False: it has gone offline. */
bool rb_js_stream_subscribe(struct rb_js_stream *stream);

/* replicated.c */
#define RB_JS_REPLICA_BYTES (8 + RB_RAFT_MEMBERS_BYTES)
/** Writes a replica's part of the record; returns its length. `first` may be NULL. */
size_t rb_js_group_origin_encode(uint64_t number, const struct rb_raft_members *first,
                                 uint8_t out[RB_JS_REPLICA_BYTES]);

/* grow.c */
/** Takes the next step; called when a write has ended, and while the log or its group is busy. */
void rb_js_grow_step(struct rb_js_stream *stream);
/** Its write has ended. */
void rb_js_grow_written(struct rb_js_stream *stream, enum rb_err err);
void rb_js_grow_free(struct rb_js_stream *stream);

/* spill.c */
/**
 * Goes on with moving a stream that is in memory into files. RB_ERR_BUSY: call again in the next turn. RB_OK: its
 * store is in files, and its group is still without a log.
 */
[[nodiscard]] enum rb_err rb_js_spill_step(struct rb_js_stream *stream);
/** Gives up a copy that is not complete. */
void rb_js_spill_end(struct rb_js_stream *stream);

/* replace.c */
/** As rb_js_stream_replace(), for a copy of its own store: the state stays. `consumers`: of rb_js_stream_save_consumers(). */
[[nodiscard]] enum rb_err rb_js_stream_take_files(struct rb_js_stream *stream,
                                                  struct rb_msgstore *store, uint64_t store_id,
                                                  struct rb_slice consumers,
                                                  struct rb_msgstore **ret_old);

/* checkpoint.c */
void rb_js_saving_init(struct rb_js_saving *saving);

/* staging.c */
/** Call when a large message comes while many wait: begins to stage, or goes on with it. */
void rb_js_staging_use(struct rb_js_stream *stream);
/** Call after a checkpoint. */
void rb_js_staging_step(struct rb_js_stream *stream);
/** True if publishes are to wait for it to begin. */
bool rb_js_staging_holds(const struct rb_js_stream *stream);
