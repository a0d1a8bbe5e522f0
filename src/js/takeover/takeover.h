/* takeover.h - makes streams of ringbus from the store of a nats-server (docs/internals/takeover.md).
 *
 *   create(): the marker, a survey, room. Nothing is written, and an error ends the start
 *   a thread: waits for the homes --> in a cluster exchanges manifests --> has the streams read and imported
 *     --> reports --> lets the homes open them --> in a cluster waits until the meta group has them
 *
 *   --copy-ahead: the same thread has the messages of a running nats-server's blocks imported, and opens no stream
 *
 * 1. nats-server's files are only read.
 * 2. No imported stream serves a client before the marker says so. Until then a start drops them all, and begins anew.
 *    It keeps only *copies*, which have nothing but messages, and goes on with them.
 * 3. The marker has a fingerprint of each folder, so a later start notices that nats-server has written.
 * 4. The log says that those files may go only after a comparison with them has found no difference, on any server.
 */
#pragma once

#include "base/progress.h"
#include "js/js.h"

#define RB_JS_TAKEOVER_ERROR_MAX 900

struct rb_js_takeover;
struct rb_policy;

/** Texts must outlive the take-over. */
struct rb_js_takeover_options {
    const char *directory; /* "<store_dir>/jetstream" */
    const char *homes;     /* the directory with the homes */
    const char *from;      /* the store that a person has asked for; empty: none */
    const char *key, *prev_key;
    const struct rb_policy *policy; /* names the accounts; read only by create() and check() */
    struct rb_slice server_name;
    bool clustered;
    bool copies_ahead;   /* the server makes copies, and serves nobody */
    uint32_t home_count; /* that an earlier start has made */
    uint32_t shard_count;
    struct rb_log *log;
    struct rb_progress *steps; /* counts what is read; may be NULL */
    /* Any thread calls these two. */
    void (*progress)(void *ctx, const char *text);
    void (*failed)(void *ctx, const char *why);
    void *ctx;
};

/* ---- of the server ---- */

/** *ret_takeover is NULL if there is no store of nats-server. False: the server must not start. */
[[nodiscard]] bool rb_js_takeover_create(const struct rb_js_takeover_options *options,
                                         struct rb_js_takeover **ret_takeover,
                                         char error[RB_JS_TAKEOVER_ERROR_MAX]);
/** Starts the thread; call before a home runs. False: there is none. */
[[nodiscard]] bool rb_js_takeover_start(struct rb_js_takeover *takeover, struct rb_js_homes *homes);
/** Ends its threads. NULL is allowed, also in the next four. */
void rb_js_takeover_stop(struct rb_js_takeover *takeover);
/** Call after stop(), when no home is left. */
void rb_js_takeover_destroy(struct rb_js_takeover *takeover);
/** True while clients must not connect. The shards are woken when that ends. */
bool rb_js_takeover_holds(const struct rb_js_takeover *takeover);
/** Call when the listeners are open, before a client is accepted: a nats-server that still ran would have their ports. */
[[nodiscard]] bool rb_js_takeover_commit(struct rb_js_takeover *takeover,
                                         char error[RB_JS_TAKEOVER_ERROR_MAX]);
/** True if the start would use up copies that were made ahead. */
bool rb_js_takeover_uses_copies(const struct rb_js_takeover *takeover);
/** The bytes of nats-server's files in the server's own directory. */
uint64_t rb_js_takeover_bytes(const struct rb_js_takeover *takeover);

/** True if nats-server has an account in `directory` whose name is that of a home. */
bool rb_js_takeover_is_account(const char *directory, const char *name);

/** True if all that ringbus has in `directory` is copied ahead. */
bool rb_js_takeover_has_only_copies(const char *directory);

/** Also the exit codes of --check-store. */
enum rb_js_takeover_check { RB_JS_CHECK_WHOLE, RB_JS_CHECK_REFUSED, RB_JS_CHECK_LOSSES };
/**
 * Reads `store` as a start with these options would, and logs the report. An empty options->directory is that store.
 * `configured`: the options come from a server's configuration, so the store must fit its name and cluster.
 */
enum rb_js_takeover_check rb_js_takeover_check(const struct rb_js_takeover_options *options,
                                               const char *store, bool configured,
                                               char error[RB_JS_TAKEOVER_ERROR_MAX]);

/* ---- of a home; on its thread ---- */

enum rb_js_takeover_left : uint8_t {
    RB_JS_LEFT_NOTHING, /* the stream is the server's own */
    RB_JS_LEFT_DEBRIS,  /* the start drops it */
    RB_JS_LEFT_COPY,    /* it stays unopened */
};
/** Tells whether a take-over that has not ended has made a recovered stream (invariant 2). */
enum rb_js_takeover_left rb_js_takeover_left(const struct rb_js_stream *stream);
/** Once a turn. True: there was work. */
bool rb_js_takeover_turn(struct rb_js *js);
uint64_t rb_js_takeover_due(const struct rb_js *js);
/** Takes a note of kind RB_JS_NOTE_TAKEOVER. */
void rb_js_takeover_note(struct rb_js *js, struct rb_home_id from, struct rb_slice body);
/** Call when the home's streams are freed. */
void rb_js_takeover_end(struct rb_js *js);
