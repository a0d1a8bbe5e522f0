/* home.h - what the server calls: a home is created, takes turns, learns of accounts, and closes. */
#pragma once

#include "js/js.h"
#include "js/move/move.h"

[[nodiscard]] enum rb_err rb_js_create(const struct rb_js_options *options, struct rb_js **ret_js);
/** Gives the operations that one poll of the disk has returned to their owners. */
void rb_js_complete(struct rb_js *js, struct rb_disk_op *const *ops, uint32_t count);
/**
 * Begins a turn of the shard. `now_ns` (core's clock) is the time of whatever clients send until
 * the next call, and of rb_js_turn.
 */
void rb_js_begin(struct rb_js *js, uint64_t now_ns);
/** One turn, after rb_js_begin; true if it did work. */
bool rb_js_turn(struct rb_js *js);
/**
 * Time (core's clock) when rb_js_turn has work even if nothing completes or arrives; UINT64_MAX:
 * never; the present time: at once.
 */
uint64_t rb_js_due(struct rb_js *js);
/**
 * Call after accounts or their limits changed (start, reload). Checks accounts from `*at` on (0 at
 * first); false: call again in the next slice.
 */
bool rb_js_accounts_changed(struct rb_js *js, uint32_t *at, uint32_t *steps);
/** The same for one account; also for an account that is new on this shard. */
void rb_js_account_changed(struct rb_js *js, struct rb_account *account);
/** Call as soon as the shard has new bindings (core/account/bindings.h), and rb_js_accounts_changed later. */
void rb_js_rebind(struct rb_js *js);
/**
 * Tells push consumers that interest in a subject of this account began or ended somewhere on the
 * node.
 */
void rb_js_interest(struct rb_js *js, struct rb_account *account, struct rb_slice subject);
/** True once a home that `inspects` has recovered its streams, which stay in phase OPENING. */
bool rb_js_inspected(const struct rb_js *js);
/** "recovering 1,200,000 of 3,000,000 messages" or empty once it serves. */
struct rb_slice rb_js_progress(struct rb_js *js, char *out, size_t cap);
/** True if the recovery has ended a slice of its work, and wants the next turn at once. */
bool rb_js_recovery_goes_on(const struct rb_js *js);
/**
 * Writes a checkpoint of every stream and closes; rb_js_closed() tells when that is done. Streams give
 * their leads away first. Then they stop listening, in slices; from then on proposals are refused.
 */
void rb_js_close(struct rb_js *js);
bool rb_js_closed(const struct rb_js *js);
/** When the disk last finished a stream's checkpoint, or its store, for the end; 0: not yet. */
uint64_t rb_js_close_progress_ns(const struct rb_js *js);
/**
 * Call after rb_js_closed(), or after a simulated power loss of disk and store home; then the
 * caller has dealt with js->store_home and set it to NULL.
 */
void rb_js_destroy(struct rb_js *js);
/** For whoever has the replication links to other servers, from when js->peers is there until the end. */
struct rb_replication_user rb_js_replication_user(struct rb_js *js);
