/* consumer_rig.h - consumers without a real stream: a store of its own, the group a list of
 * commands that the test commits, the clients a list of sent messages.
 *
 * While a rig exists, consumer_rig_calls.c takes the calls to streams and accounts, so a test cannot
 * use real ones beside it.
 */
#pragma once

#include "core/conn/state.h"
#include "js/consumer/consumer.h"
#include "js/consumer/consumer_inside.h"
#include "js/delivery/leader.h"
#include "store_rig.h"

#define RIG_MS UINT64_C(1000000)
#define RIG_SECOND UINT64_C(1000000000)

struct rig_sent {
    char *to, *subject, *reply;
    uint32_t header_len, len;
    uint8_t *bytes;
    uint64_t at_ns;
    /* fields of messages with an ack subject */
    uint64_t count, stream_seq, consumer_seq, pending;
};
struct rig_command {
    uint8_t type;
    uint8_t *bytes;
    size_t len;
    struct rb_js_waiter *waiter;
};

struct rig {
    struct rb_budget budget;
    struct rb_env env;
    struct rb_js js;
    struct rb_js_settings settings;
    struct rb_js_shared shared;
    struct rb_core core;
    struct rb_conn_room conn_room;
    struct rb_account core_account;
    struct rb_js_account account;
    struct rb_js_ledger ledger;
    struct rb_js_stream stream;
    struct rb_js_stream_config config;
    struct rb_slice subjects[1];
    struct store_rig stores;
    bool on_disk, hold_disk; /* the store is in files; their reads do not end */
    struct rig_command *commands;
    uint32_t command_count, command_cap, committed;
    struct rig_sent *sent;
    uint32_t sent_count, sent_cap, seen;
    char *listening[64]; /* "subject" or "subject queue" */
    uint32_t listening_count;
    char offline[160];               /* why the stream was taken offline */
    bool importer_gone;              /* no client listens to subjects after "_R_." */
    enum rb_err refuse;              /* result of proposals; RB_OK: accepted */
    rb_js_work_step step, next_step; /* of the command that is being applied */
    bool replicated;                 /* the group has a second member */
    bool hold;                       /* turns do not commit */
    bool quiet;                      /* sent messages are only counted (benchmarks) */
    uint64_t quiet_count;
    uint32_t run_max; /* messages per run; 0: 256 */
    /* of the last change */
    struct rb_js_error error;
    struct rb_js_consumer *consumer;
    uint64_t changed_seq;
    uint32_t changes;
    /* called from within rb_js_send */
    void (*on_send)(struct rig *rig, const struct rig_sent *sent);
};

struct rig *consumer_rig_create(void);
/** Replaces the empty store in memory by one on the simulated disk that caches nothing. */
void rig_use_disk(struct rig *rig);
/** Opens that store again, so that its messages must be read. There is no consumer. */
void rig_reopen_store(struct rig *rig);
void consumer_rig_destroy(struct rig *rig);
/** Subscribes a client; `queue` NULL: without a queue group. */
void rig_listen(struct rig *rig, const char *subject, const char *queue);
void rig_unlisten(struct rig *rig, const char *subject);
/** Stores a message and tells consumers; returns its sequence. */
uint64_t rig_publish(struct rig *rig, const char *subject, const char *body);
uint64_t rig_publish_headers(struct rig *rig, const char *subject, const char *headers,
                             const char *body);
/** Removes a message and tells consumers. */
bool rig_remove(struct rig *rig, uint64_t seq);
/** Messages that have left the store; with interest or a work queue, acks remove them. */
uint64_t rig_removed_count(struct rig *rig);
void rig_purge(struct rig *rig, const char *filter, uint64_t below, uint64_t keep);
/** Creates or updates a consumer; NULL: rig->error is set. */
struct rb_js_consumer *rig_consumer(struct rig *rig, const char *config);
struct rb_js_consumer *rig_consumer_action(struct rig *rig, const char *config,
                                           enum rb_js_consumer_action action, bool pedantic);
/** Takes turns until nothing more happens. */
void rig_run(struct rig *rig);
/** Commits the proposed commands. */
void rig_commit(struct rig *rig);
/** Moves time, in steps that timers need. */
void rig_pass(struct rig *rig, uint64_t ns);
/** Sends a pull request, and takes a turn. */
void rig_pull(struct rig *rig, struct rb_js_consumer *consumer, const char *reply,
              const char *body);
void rig_request(struct rig *rig, struct rb_js_consumer *consumer, const char *reply,
                 const char *headers, const char *body);
/** Acks a sent message, without a turn. */
void rig_ack(struct rig *rig, struct rb_js_consumer *consumer, const struct rig_sent *sent,
             const char *verb, const char *reply);
/** The next sent message that was not checked; NULL: none. */
const struct rig_sent *rig_next(struct rig *rig);
/** Stores "a message" `count` times, then takes a turn. */
void rig_publish_many(struct rig *rig, const char *subject, uint32_t count);
/** Forgets sent messages. */
void rig_forget(struct rig *rig);
/** Expects a status with this line next, with these headers in it (NULL: any). */
void rig_expect_status(struct rig *rig, const char *to, const char *line, const char *headers);
/** Expects message `stream_seq` next, in its `count`th delivery. */
const struct rig_sent *rig_expect_message(struct rig *rig, const char *to, uint64_t stream_seq,
                                          uint64_t count);
void rig_expect_nothing(struct rig *rig);
/** Expects an advisory or metric next whose subject begins like this; returns its text. */
const char *rig_expect_advice(struct rig *rig, const char *subject);
/** True if a sent message that was not checked has this subject, and this text in it. */
bool rig_saw(struct rig *rig, const char *to, const char *text);
/**
 * Simulates a restart: loads consumers from what rb_js_consumer_save wrote when `checkpoint`
 * commands were committed, then applies the later commands.
 */
void rig_checkpoint(struct rig *rig, struct rb_out *out, uint32_t *ret_committed);
void rig_recover(struct rig *rig, const struct rb_out *checkpoint, uint32_t committed);
/** Number of matching messages that were not delivered yet, counted without the index. */
uint64_t rig_naive_pending(struct rig *rig, struct rb_js_consumer *consumer);

/* For the rig's own files */

/** The rig, for functions that get no pointer to it. */
extern struct rig *the_rig;
bool rig_listens(struct rig *rig, struct rb_slice subject);
char *rig_text_of(struct rb_slice s);
