/* spare.h - spare copies: the messages of a stream that another server has taken over, kept for this server's replica of
 * it (docs/internals/takeover.md). That replica then needs only the difference (snapshot/difference.h).
 *
 *   a filled stream --make()--> is dropped, but for its directory --take()--> a snapshot has the directory
 *                                                                `--nobody takes it--> removed
 *
 * 1. The log says all the time that the directory is to be removed, so no spare copy outlives a restart.
 * 2. A spare copy holds its stream's location, so the replica is made in the same home.
 */
#pragma once

#include "js/stream/stream.h"

/**
 * Takes a stream that was filled and saved (backup/fill.h), and has not opened. Only the messages of its newest checkpoint
 * count. One in memory or offline is only dropped.
 */
void rb_js_spare_make(struct rb_js_stream *stream);
/**
 * For the stream that opens instead: the server with this peer id has a spare copy, and is to get a replica. `id` has
 * RB_NODE_HASH_LEN bytes. Servers beyond RB_JS_HOLDERS_MAX are ignored.
 */
void rb_js_spare_name_holder(struct rb_js_stream *stream, struct rb_slice id);

/** True while this server may still get spare copies. A new replica would miss its own, or take its name. */
bool rb_js_spares_are_coming(const struct rb_js *js);
/** Gives the id of the directory with the stream's spare copy, which the caller then removes or renames. 0: there is none. */
uint64_t rb_js_spare_take(const struct rb_js_stream *stream);
/** A start has found a directory that is to be removed; that happens soon. False: memory refused. */
bool rb_js_spare_discard(struct rb_js *js, uint64_t id);
/** Once a second: removes some copies that nobody takes. `are_awaited`: a server of the cluster takes over. */
void rb_js_spares_review(struct rb_js *js, bool are_awaited);
/** The next start removes their files. */
void rb_js_spares_free(struct rb_js *js);
