/* backup.h - $JS.API.STREAM.SNAPSHOT and .RESTORE: the archive of a stream goes to a client in
 * chunks, or comes from one. */
#pragma once

#include "js/request/request.h"

/** The handler of STREAM.SNAPSHOT. */
void rb_js_backup_send(struct rb_js_request *request);

/**
 * Reads and checks the configuration that a restore asks for, in the request's arena. NULL:
 * answered.
 */
struct rb_js_stream_config *rb_js_restore_read(struct rb_js_request *request);
/** Begins to restore the stream on a single server; `config` is from rb_js_restore_read(). */
void rb_js_restore_begin(struct rb_js_request *request, const struct rb_js_stream_config *config);
/** In a cluster: begins to restore a stream that was made for that, and whose leader is here. */
void rb_js_restore_here(struct rb_js_request *request, struct rb_js_stream *stream);

/** Ends the backups and restores of a stream (NULL: of the whole account). */
void rb_js_transfers_end(struct rb_js_account *account, const struct rb_js_stream *stream);

/**
 * Reads a consumer's entry of an archive: its configuration (in `arena`) and the state for
 * rb_js_consumer_restore(), which stays empty if its deliver policy decides. `stream` has all messages.
 * `created_ns` 0: not known. False: `why` says what is wrong.
 */
bool rb_js_archived_consumer(const struct rb_js_stream *stream, struct rb_arena *arena,
                             struct rb_slice payload, uint64_t created_ns,
                             struct rb_js_consumer_config *ret_config, struct rb_out *state,
                             char why[RB_DOC_ERROR_MAX]);
/** True while the stream is backed up or restored. */
bool rb_js_has_transfer(const struct rb_js_stream *stream);
