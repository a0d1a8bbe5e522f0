/* js_rig.h - JetStream of one shard, controlled by the test: a core without connections, a
 * simulated disk, virtual time. Tests publish as clients do, and see the messages that clients
 * would get. */
#pragma once

#include "core/account/account.h"
#include "core/client/client.h"
#include "js/js.h"
#include "js/meta/meta.h"
#include "js/replica/peers.h"
#include "js/stream/stream.h"

#define JS_RIG_LISTENERS 16
#define JS_RIG_LOGS 64
/** Account ids: "$G" is 0, "A" is 1. */
#define JS_RIG_ACCOUNTS 2

/** A message that a subscriber received. */
struct js_rig_message {
    struct js_rig_message *next;
    char *to, *subject, *reply; /* where it was sent, what is shown there */
    uint8_t *payload;           /* headers, then body; NUL behind */
    uint32_t header_len, len;
    const char *body; /* payload behind the headers */
};

struct js_rig {
    uint64_t now_ns, wall_offset_ns;
    struct rb_env env;
    struct rb_budget budget;
    struct rb_log log;
    struct rb_disk *disk;
    struct rb_core core;
    struct rb_core_rooms rooms;
    struct rb_account_table table;
    _Atomic uint64_t next_cid;
    _Atomic int64_t conn_count;
    struct rb_js_settings settings; /* to be changed before js_rig_open() */
    struct rb_js_limits limits;     /* of every account; after a change js_rig_accounts_changed() */
    struct rb_js_shared shared;
    uint64_t wal_file_bytes;     /* 0: 4 MiB */
    uint64_t wal_file_bytes_min; /* 0: the same */
    uint32_t wal_batch_bytes;    /* 0: the log's default */
    uint32_t wal_files_max;      /* 0: 64 */
    uint32_t turn_steps_max;     /* of base/steps.h; 0: RB_TURN_STEPS_MAX */
    bool replicated;             /* streams have other replicas: they follow after a start */
    uint64_t alone_group;        /* but this one has none; 0: each has */
    const struct rb_js_peers_options *peers; /* homes of other servers; NULL: there are none */
    struct rb_js_feed *feed;              /* of the meta group; NULL: the server is in no cluster */
    struct rb_js_peers_options own_peers; /* js_rig_cluster() */
    struct rb_js_homes *homes;            /* NULL: the server has no other one */
    uint32_t home;
    struct rb_js *js;
    struct rb_account *account; /* account for publish, listen and request: "A" */
    struct rb_internal_sub listeners[JS_RIG_LISTENERS];
    uint32_t listener_count;
    struct js_rig_message *first, *last; /* received messages, oldest first */
    uint32_t message_count;
    char logs[JS_RIG_LOGS][256]; /* warnings and errors */
    uint32_t log_count;
    uint64_t inbox; /* number of the last request */
    bool requesting;
    uint32_t inbox_heard;
};

/** Creates a disk and a core; JetStream is not open yet. */
void js_rig_init(struct js_rig *rig, uint64_t seed);
/**
 * The server, "rig", is a cluster of its own: it founds the meta group, and has assignments of streams. Call
 * before js_rig_open(). Until js_rig_lead() it does not lead.
 */
void js_rig_cluster(struct js_rig *rig);
/** Moves time until the server leads the meta group, and has all its records. */
void js_rig_lead(struct js_rig *rig);
/** An empty disk takes the place of the old one; JetStream is not open. */
void js_rig_new_disk(struct js_rig *rig, uint64_t seed);
/** Creates log and JetStream, which open while turns are taken. */
void js_rig_start(struct js_rig *rig);
/** The same, and waits until JetStream serves, or has failed. */
void js_rig_open(struct js_rig *rig);
void js_rig_accounts_changed(struct js_rig *rig);
/** Begins a turn of the shard: clients' messages come before JetStream's part of it. */
void js_rig_begin(struct js_rig *rig);
/** Takes one turn without moving the time; true if there was work. */
bool js_rig_turn(struct js_rig *rig);
/** Takes turns until nothing is under way; moves time as far as the disk needs. */
void js_rig_settle(struct js_rig *rig);
/** Moves time, and runs all timers on the way. */
void js_rig_advance(struct js_rig *rig, uint64_t ns);
/** Closes in order and frees JetStream; the disk stays for the next js_rig_open(). */
void js_rig_close(struct js_rig *rig);
/** Simulates a power loss or (power false) the end of the process; received messages stay. */
void js_rig_cut(struct js_rig *rig, bool power);
void js_rig_deinit(struct js_rig *rig);

/** A rig on the heap that serves, for a test's setup. */
struct js_rig *js_rig_new(uint64_t seed);
/** A test's teardown: closes the rig in *state if it is open, and frees it. */
int js_rig_free(void **state);

/** Whether one of the warnings and errors that were kept contains `text`. */
bool js_rig_logged(const struct js_rig *rig, const char *text);

/** Subscribes a client, and keeps its messages. */
void js_rig_listen(struct js_rig *rig, const char *subject);
/** `headers`: lines with CRLF ("A: b\r\n"), NULL: none. Does not settle. */
void js_rig_publish(struct js_rig *rig, const char *subject, const char *reply, const char *headers,
                    const char *body);
void js_rig_publish_bytes(struct js_rig *rig, const char *subject, const char *reply,
                          uint32_t header_len, struct rb_slice payload);
/**
 * Publishes, settles, and returns the first answer: headers if any, then body. NULL: none came.
 * Valid until js_rig_forget().
 */
const struct js_rig_message *js_rig_request_message(struct js_rig *rig, const char *subject,
                                                    const char *headers, const char *body);
/** The same; returns its body. */
const char *js_rig_request(struct js_rig *rig, const char *subject, const char *headers,
                           const char *body);
/** The same; the answer must come and have `wanted` in its body. */
void js_rig_expect(struct js_rig *rig, const char *subject, const char *headers, const char *body,
                   const char *wanted);
/** Number of messages received so far that were sent to `to`, or of all (NULL). */
uint32_t js_rig_heard(const struct js_rig *rig, const char *to);
/** The n-th of them, from 0; NULL. */
const struct js_rig_message *js_rig_nth(const struct js_rig *rig, const char *to, uint32_t n);
void js_rig_forget(struct js_rig *rig);

struct rb_js_account *js_rig_js_account(struct js_rig *rig);
struct rb_js_stream *js_rig_stream(struct js_rig *rig, const char *name);
/**
 * Creates or updates a stream from its JSON, and settles. Returns the stream, or NULL: *ret_error
 * (may be NULL) says why.
 */
struct rb_js_stream *js_rig_create(struct js_rig *rig, const char *json,
                                   struct rb_js_error *ret_error);
/** The same where it must succeed. */
void js_rig_make(struct js_rig *rig, const char *json);
bool js_rig_update(struct js_rig *rig, const char *json, struct rb_js_error *ret_error);
/** rb_msgstore_get that waits for the disk. */
enum rb_err js_rig_get(struct js_rig *rig, struct rb_js_stream *stream, uint64_t seq,
                       struct rb_message *ret_message);
bool js_rig_delete(struct js_rig *rig, const char *name, struct rb_js_error *ret_error);
