/* client.h - what a shard asks of its core: start, reload and end, and the kind of connection that
 * speaks the NATS client protocol. */
#pragma once

#include "core/account/state.h"
#include "core/client/state.h"
#include "core/conn/conn.h"
#include "core/conn/state.h"
#include "core/deliver/state.h"

/** The states of a core's rooms. They lie beside the core, whose header may not include theirs. */
struct rb_core_rooms {
    struct rb_account_room account_room;
    struct rb_conn_room conn_room;
    struct rb_deliver_room deliver_room;
    struct rb_client_room client_room;
};

/**
 * Initializes `core`, which is zeroed except for the shard index in options, settings, shards,
 * hooks, transport, work, env, log, budget, next_cid, conn_count, account_table, gates. Takes over
 * the count on `settings`. `rooms` is zeroed, and lives as long as `core`.
 */
[[nodiscard]] enum rb_err rb_core_init(struct rb_core *core, struct rb_core_rooms *rooms);
/**
 * Begins to replace the settings; takes the count on the new ones. New connections use them at
 * once; accounts and old connections follow in slices, then `done` is called. RB_ERR_MEMORY: some
 * imports are missing. One change at a time.
 */
void rb_core_apply_begin(struct rb_core *core, const struct rb_core_settings *settings,
                         void (*done)(void *ctx, enum rb_err err), void *ctx);
/**
 * The same without new settings, for single accounts and their connections; the work does not depend
 * on other accounts. Lends `updates` until `done`.
 */
void rb_core_update_accounts(struct rb_core *core, const struct rb_account_update *updates,
                             uint32_t count, void (*done)(void *ctx, enum rb_err err), void *ctx);
/** Finishes a change of settings or accounts at once. Harmless when none is under way. */
void rb_core_apply_finish(struct rb_core *core);
/** Asserts that every connection, subscription and block was given back. */
void rb_core_deinit(struct rb_core *core);

/** Answers hooks.want_account. `why`: the reason if it has no JWT. `is_new`: it awaits its first. */
void rb_login_resolved(struct rb_core *core, uint64_t cid, bool is_new, const char *why);

/** Accepts a client. */
void rb_client_accept(struct rb_core *core, const struct rb_event *event);
/**
 * Frees a client that has not been opened, as if it had never come: another owner has taken its
 * connection of the transport, and its codec.
 */
void rb_client_forget(struct rb_conn *conn);
/**
 * Sends INFO to a client at any time. False: not possible (protocol 0, no PONG yet, or ending).
 * `ldm`: the server is in lame duck mode.
 */
bool rb_conn_tell_info(struct rb_conn *conn, bool ldm);
/** Sends INFO to every client that can take it, in slices. */
void rb_conn_tell_all(struct rb_core *core);
