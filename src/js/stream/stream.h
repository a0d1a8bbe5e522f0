/* stream.h - one stream: receives messages, applies commands, enforces limits, owns its consumers.
 *
 *   ingest (a special of the account) --PUBLISH--> group --durable--> apply
 *   apply: checks in nats-server's order, store, acknowledgement
 *
 * 1. apply() makes all decisions; ingest only refuses messages that cannot be proposed (stream
 *    stopped, log full, message too large).
 * 2. Limits, dedup, retention and rollup are deterministic functions of the commands: they use the
 *    command's time.
 * 3. The checkpoint's blob (stream_state.c) has the state that the store does not have:
 *    configuration, dedup window, expiry queue, consumers with their acks.
 */
#pragma once

#include "core/sublist/sublist.h"
#include "js/group/group.h"
#include "js/js.h"

#define RB_JS_NAME_MAX 255

/** The meta group's stream (meta/meta.h). Its group's number has this bit, that of no other has. */
#define RB_JS_META_ACCOUNT "$SYS"
#define RB_JS_META_STREAM "_meta_"
#define RB_JS_META_BIT (UINT64_C(1) << 63)

/** How the server's log names a stream, and the arguments for that. */
#define RB_JS_STREAM_TEXT "JetStream stream \"%.*s\" of account \"%.*s\""
#define RB_JS_STREAM_ARGS(stream)                                                                  \
    RB_S_ARG((stream)->name), RB_S_ARG((stream)->account->ledger->name)

/** Result of a command; done() of its waiter gets it. */
struct rb_js_counter_value;
struct rb_js_outcome {
    struct rb_js_error error; /* code 0: the command took effect */
    uint64_t seq;             /* PUBLISH: of the message; DELETE */
    uint64_t value;           /* PURGE, EXPIRE: removed */
    bool duplicate, created;
    /* PUBLISH: the message was not taken, nor will later ones be until it is sent again */
    bool resend;
    struct rb_slice total; /* PUBLISH into a counter: its new total; borrowed; empty: no counter */
    struct rb_js_consumer *consumer; /* CONSUMER */
};

/**
 * Resets an outcome before a command is applied. An initializer would also clear the error's text,
 * which takes longer than storing a message.
 */
static inline void rb_js_outcome_begin(struct rb_js_outcome *outcome)
{
    outcome->error.status = outcome->error.code = 0;
    outcome->error.text[0] = '\0';
    outcome->seq = outcome->value = 0;
    outcome->duplicate = outcome->created = outcome->resend = false;
    outcome->total = rb_slice_of(NULL, 0);
    outcome->consumer = NULL;
}

enum rb_js_stream_phase {
    RB_JS_STREAM_OPENING, /* store opens, log is replayed */
    RB_JS_STREAM_SERVING,
    RB_JS_STREAM_DELETING, /* not found by name */
    /* cannot be served (damage, unknown command, future version); `why` says more */
    RB_JS_STREAM_OFFLINE,
};

/**
 * Origin of the commands that a stream applies. They lead to the same state in each role; only a
 * leader listens, sends, arms timers, and proposes what is due.
 */
enum rb_js_role {
    /* commands of the log after a restart, each applied whole instead of in slices */
    RB_JS_RECOVERING,
    RB_JS_FOLLOWING, /* commands of another replica, the leader */
    RB_JS_LEADING,   /* its own commands */
};

/**
 * A filter of a consumer, in stream->filters; embedded in the consumer. Filters of one consumer
 * never overlap.
 */
struct rb_js_filter {
    struct rb_sub_ref ref;
    struct rb_js_consumer *consumer;
    bool overlaps; /* another filter of the consumer may match the same message */
};

struct rb_raft_members;

/** What all replicas of a stream have in common from the start. */
struct rb_js_group_origin {
    uint64_t number; /* of its group in the cluster, never used twice; 0: it is the only one */
    /** None (`count` 0) for one that joins later: it waits until the leader adds its server. */
    const struct rb_raft_members *first;
    uint64_t created_ns;
    uint64_t incarnation; /* with which this server is among `first`; 0: that of this home */
};

/** Of the leader of a cluster's stream: messages from an archive (backup/restore.c). */
enum rb_js_refill {
    RB_JS_REFILL_NONE, /* nobody restores it */
    RB_JS_REFILL_RUNS,
    RB_JS_REFILL_DONE /* it has all, and waits for its configuration */
};

/** Of a replica that follows; api/follow.c, which looks at it now and then. */
struct rb_js_follower {
    bool caught_up;          /* at the last look */
    uint64_t alone_since_ns; /* no leader is known; 0: there is one */
    uint64_t told_ns;        /* when advisories last began to say so */
    uint32_t told_consumers; /* about which they have said so since */
};

struct rb_js_stream {
    struct rb_list link; /* in the account */
    struct rb_js_account *account;
    struct rb_slice name; /* allocated */
    uint64_t created_ns;
    enum rb_js_stream_phase phase;
    char why[160];
    struct rb_arena *config_arena;
    const struct rb_js_stream_config *config; /* in config_arena; replaced as a whole */
    /**
     * The configuration that will be in force when all proposed commands are applied; `config` when
     * none changes it. Requests are checked against it.
     */
    const struct rb_js_stream_config *next_config;
    struct rb_js_group group;
    struct rb_msgstore *store;
    struct rb_list consumers; /* struct rb_js_consumer.of_stream; rb_js_consumers_sort() */
    bool consumers_mixed;     /* `consumers` is not in the order of names */
    struct rb_map consumer_map;
    uint32_t consumer_count; /* without direct ones */
    uint32_t ordered_count;  /* consumers with order per key */
    uint32_t led_count;      /* of those: counted in the ledger */
    uint8_t tier;            /* in which its bytes and those consumers are counted (tiers.h) */
    /* a consumer that still needs rb_js_consumer_count(), or NULL */
    struct rb_js_consumer *uncounted;
    struct rb_list consumers_coming; /* consumer_create.c: consumers proposed and not yet applied */
    /* consumer_filters.c: the consumer being created or changed, or NULL */
    struct rb_js_coming *coming;
    uint32_t next_consumer_id;
    /* of struct rb_js_filter, plain: finds the consumers that match a message */
    struct rb_sublist *filters;
    enum rb_js_role role;
    bool deaf;         /* rb_js_stream_overhear() */
    uint64_t given_ns; /* monotonic: when the leader before gave it the lead; 0: it was elected */
    uint64_t led_until_ns; /* monotonic: when it lost the lead last; 0: never */
    bool reads;            /* answers direct gets; js->api.direct_open() sets it */
    bool read_after_write; /* of `config` (metadata.h) */
    bool origin_gone;      /* of a mirror in a cluster, as the account's home said last */
    struct rb_js_follower follower;
    enum rb_js_refill refill;
    uint64_t led_since_ns; /* wall clock; for documents */
    uint32_t epoch;        /* epochs.h: the id that it drew when it took the lead */
    bool owes_epoch;       /* it has not proposed that id */
    /* the group has other replicas: the stream follows until rb_js_stream_lead(), and consumers in
     * memory are logged, too */
    bool replicated;
    bool spans_clusters; /* of a leader: the stream is moving to or from another cluster */
    /* found at the start of a server in a cluster: it does not lead until rb_js_stream_confirm() */
    bool unconfirmed;
    /* the server keeps none of it: a stream with memory storage, unless it is replicated */
    bool in_memory;
    struct rb_js_stream_inside *inside; /* stream.c: ingest, dedup, expiry, timers, batches */
};

static inline bool rb_js_stream_leads(const struct rb_js_stream *stream)
{
    return stream->role == RB_JS_LEADING;
}
static inline bool rb_js_holds_mqtt_messages(const struct rb_js_stream *stream)
{
    return rb_slice_equal(stream->name, RB_S("$MQTT_msgs"));
}
static inline bool rb_js_stream_recovers(const struct rb_js_stream *stream)
{
    return stream->role == RB_JS_RECOVERING;
}

/** Call when the stream's phase, role or number of consumers has changed. */
static inline void rb_js_stream_count_led(struct rb_js_stream *stream)
{
    uint32_t count = stream->phase == RB_JS_STREAM_SERVING && rb_js_stream_leads(stream)
                         ? stream->consumer_count
                         : 0;
    stream->account->ledger->led_consumers[stream->tier] += (int64_t)count - stream->led_count;
    stream->led_count = count;
}

/** Finds a stream by name; NULL: there is none, or it is being deleted. */
struct rb_js_stream *rb_js_stream_find(struct rb_js_account *account, struct rb_slice name);
/** Finds a stream by name in any phase except DELETING. */
struct rb_js_stream *rb_js_stream_any(struct rb_js_account *account, struct rb_slice name);
/** The stream is not served any more, until the server starts again; its data stays. */
void rb_js_stream_go_offline(struct rb_js_stream *stream, const char *why);
/**
 * The first stream after `name` in the order of names; NULL: none. No stream need have that name.
 */
struct rb_js_stream *rb_js_stream_after(struct rb_js_account *account, struct rb_slice name);
/**
 * Checks a configuration by itself and against the streams that it copies, and sets nats-server's
 * defaults. An update passes this check before the server looks whether the stream exists.
 */
bool rb_js_stream_config_valid(struct rb_js_account *account, struct rb_js_stream_config *config,
                               struct rb_arena *arena, struct rb_js_error *error);
/**
 * The same, then checks what a single server supports and which fields may change. `update`: the
 * configuration in force; NULL for a new stream.
 */
bool rb_js_stream_config_check(struct rb_js_account *account, struct rb_js_stream_config *config,
                               struct rb_arena *arena, const struct rb_js_stream_config *update,
                               struct rb_js_error *error);

struct rb_subject_set;
/** Adds the valid ones of `subjects` to a set, which borrows them. False: memory refused. */
bool rb_js_subjects_add(struct rb_subject_set *set, const struct rb_doc_strings *subjects);

/** The second part of that check, for a configuration that is valid. */
bool rb_js_stream_change_check(struct rb_js_account *account, struct rb_js_stream_config *config,
                               struct rb_arena *arena, const struct rb_js_stream_config *update,
                               struct rb_js_error *error);

/** A change of streams or consumers that an API request waits for. Embedded; lent until done(). */
struct rb_js_change {
    struct rb_js_waiter waiter;
    void (*done)(struct rb_js_change *change, struct rb_js_stream *stream,
                 const struct rb_js_outcome *outcome); /* stream: NULL once it is deleted */
    struct rb_js_stream *stream;                       /* these belong to the stream */
    struct rb_js_change *next;
    uint64_t ticket; /* of its request (control/admit.c); 0: none */
};
/** A new stream or an update, which the account's home validates. All of it is in `arena`. */
struct rb_js_admission {
    struct rb_arena *arena;
    struct rb_js_stream_config *config;       /* gets its defaults */
    const struct rb_js_stream_config *before; /* NULL: it is no update */
    bool exists;                              /* a stream has this name */
    struct rb_js_error of_consumers;          /* rb_js_stream_consumers_fit() */
    struct rb_js_error error;                 /* the result; code 0: valid */
    uint32_t home;                            /* these three are for control/admit.c */
    uint64_t number, ticket;
};
/** Goes on with rb_js_stream_create() or rb_js_stream_update(), and takes the arena. */
void rb_js_stream_admitted(struct rb_js_account *account, struct rb_js_admission *admission,
                           struct rb_js_change *change);
/**
 * Makes this home's replica of a stream, which follows until its group elects it; done() follows
 * when the disk has it. `config` is copied: valid, complete, and the same on all. Nobody compares it
 * with other streams and limits again.
 */
void rb_js_stream_create_replica(struct rb_js_account *account,
                                 const struct rb_js_stream_config *config,
                                 const struct rb_js_group_origin *replica,
                                 struct rb_js_change *change);
/** The number of the stream's group in the cluster; 0: it is the only replica, without a number. */
uint64_t rb_js_stream_group_number(const struct rb_js_stream *stream);
/**
 * A stream that is alone and leads becomes the first member of a group with this number, and serves
 * meanwhile (grow.c). A stream in memory moves into files first (spill.c).
 */
void rb_js_stream_replicate(struct rb_js_stream *stream, uint64_t number,
                            struct rb_js_change *change);
/** A replica becomes the only member of a group with another number, and keeps all that it has (grow.c). */
void rb_js_stream_refound(struct rb_js_stream *stream, uint64_t number,
                          struct rb_js_change *change);
/** True if further members may join its group. False: ask again soon. */
bool rb_js_stream_may_add_replica(struct rb_js_stream *stream);
/**
 * Deletes this server's replica; the others go on. `all`: they are being deleted, too, so the one that
 * leads tells of it.
 */
void rb_js_stream_remove_replica(struct rb_js_stream *stream, bool all,
                                 struct rb_js_change *change);
/** Proposes a configuration that the cluster decided on. */
void rb_js_stream_configure_replica(struct rb_js_stream *stream,
                                    const struct rb_js_stream_config *config,
                                    struct rb_js_change *change);
/**
 * Each function checks, then proposes a command. done() follows exactly once, maybe before return
 * when the outcome is known already (an error, an equal stream). `config` is copied.
 */
void rb_js_stream_create(struct rb_js_account *account, const struct rb_js_stream_config *config,
                         struct rb_js_change *change);
void rb_js_stream_update(struct rb_js_stream *stream, const struct rb_js_stream_config *config,
                         struct rb_js_change *change);
/** False: consumers exceed the configuration's limits for them, and `error` names them. */
bool rb_js_stream_consumers_fit(struct rb_js_stream *stream,
                                const struct rb_js_stream_config *config,
                                struct rb_js_error *error);
/** Applies the last update of a restore; sends no advisory. */
void rb_js_stream_restored(struct rb_js_stream *stream, const struct rb_js_stream_config *config,
                           struct rb_js_change *change);
/**
 * A stream that is being restored pulls no messages, expires none and fires no schedule, because
 * new messages would land between the restored ones. Restored messages are not republished.
 */
void rb_js_stream_restoring(struct rb_js_stream *stream, bool restoring);
/** The next configuration ends a restore, so no advisory tells of it. */
void rb_js_stream_ends_restore(struct rb_js_stream *stream);
void rb_js_stream_delete(struct rb_js_stream *stream, struct rb_js_change *change);
/**
 * True if `seq` lies between the first and the last sequence. False: `error` says so, in the words
 * for the stream's storage.
 */
bool rb_js_delete_reaches(const struct rb_js_stream *stream, uint64_t seq,
                          struct rb_js_error *error);
void rb_js_stream_delete_message(struct rb_js_stream *stream, uint64_t seq, bool erase,
                                 struct rb_js_change *change);
/**
 * Deletes a message of a counter whose subject has older messages: `before` is the total in the
 * newest of them, at before_seq.
 */
void rb_js_stream_delete_counted(struct rb_js_stream *stream, uint64_t seq, bool erase,
                                 const struct rb_js_counter_value *before, uint64_t before_seq,
                                 struct rb_js_change *change);
void rb_js_stream_purge(struct rb_js_stream *stream, struct rb_slice filter, uint64_t below,
                        uint64_t keep, struct rb_js_change *change);
/** Publishes a message from inside the server (sources, schedules) like one of a client. */
void rb_js_stream_publish(struct rb_js_stream *stream, const struct rb_command *command,
                          struct rb_js_change *change);

/* For consumers */

/** True if the stream's group has a member on another server. */
bool rb_js_stream_has_other_replicas(const struct rb_js_stream *stream);
/** Latest time of an applied command; unlike a clock, the same on each replay. */
uint64_t rb_js_stream_time(const struct rb_js_stream *stream);

/**
 * Called at apply when a consumer is done with a message (acked or terminated). Retention may
 * remove the message.
 */
void rb_js_stream_acked(struct rb_js_stream *stream, struct rb_js_consumer *consumer, uint64_t seq);
/**
 * Called when a consumer is deleted. An interest stream removes messages that only this consumer
 * wanted; then the consumer is closed. Runs in slices, at the end of apply.
 */
void rb_js_stream_released(struct rb_js_stream *stream, struct rb_js_consumer *consumer);
/**
 * Called when a consumer's filters changed. An interest stream removes messages that only the old
 * filters wanted, except those that wait for an ack. Runs in slices, too.
 */
void rb_js_stream_refiltered(struct rb_js_stream *stream, struct rb_js_consumer *consumer);
/** Proposes a command; errors as in rb_js_group_propose. */
RB_MUST_CHECK enum rb_err rb_js_stream_propose(struct rb_js_stream *stream,
                                               const struct rb_command *command,
                                               struct rb_js_waiter *waiter);

/* For recovery and checkpoints (recover.c) */
/** Starts to serve the stream: as leader, unless it is replicated. */
void rb_js_stream_opened(struct rb_js_stream *stream);

/* role.c: for the group of a replicated stream */
/**
 * Takes the lead: the stream listens, delivers, expires and schedules. Call when the first command
 * of the leader's own term is applied, so that it begins with all that earlier leaders committed.
 */
void rb_js_stream_lead(struct rb_js_stream *stream);
/** A current record of the meta group assigns the stream to this server: it may lead from now on. */
void rb_js_stream_confirm(struct rb_js_stream *stream);
/**
 * Loses the lead, at any time but in a callback of rb_js_send: pull requests and proposals that
 * wait end with an error, and all that the log does not have is forgotten.
 */
void rb_js_stream_follow(struct rb_js_stream *stream);
/* kept.c: the consumers of a stream with one replica in memory, in a cluster */
/** Call when a command creates, changes or deletes the consumer. */
void rb_js_kept_changed(const struct rb_js_consumer *consumer);
void rb_js_kept_write(struct rb_js_stream *stream, struct rb_out *out);
/** Gives a stream that was made anew those of `text`, once. False: call again, with the same text. */
bool rb_js_kept_restore(struct rb_js_stream *stream, struct rb_slice text);
/** Whether the consumers of a follower hear pull requests (consumer_overhear.c). At first they do. */
void rb_js_stream_overhear(struct rb_js_stream *stream, bool hears);
/**
 * Logs what the log gets only now and then: places of consumers without acks. Call before a planned
 * change of the leader, and before the server closes.
 */
void rb_js_stream_log_all(struct rb_js_stream *stream);

/** The state outside the store, while it is written for a checkpoint. */
struct rb_js_saving;
/**
 * Writes at most *steps items of its lists, and subtracts them from *steps. False: there are more;
 * until they are written no command may be applied.
 */
bool rb_js_stream_save(const struct rb_js_stream *stream, struct rb_js_saving *saving,
                       uint32_t *steps);
/** Takes all of that at once. */
RB_MUST_CHECK enum rb_err rb_js_stream_load(struct rb_js_stream *stream, struct rb_slice blob);
/** The same in slices: begins to read the tables (tables.h), and has their errors or RB_ERR_UNSUPPORTED. */
RB_MUST_CHECK enum rb_err rb_js_stream_load_begin(struct rb_js_stream *stream,
                                                  struct rb_slice blob);
/** When those are read: the stream takes them and the rest. */
RB_MUST_CHECK enum rb_err rb_js_stream_load_end(struct rb_js_stream *stream, struct rb_slice blob);
/** The part of the state that refers to the store. */
void rb_js_stream_save_consumers(const struct rb_js_stream *stream, struct rb_out *out);
RB_MUST_CHECK enum rb_err rb_js_stream_load_consumers(struct rb_js_stream *stream,
                                                      struct rb_reader *reader);
/** The record of a stream in the log (docs/internals/ondisk.md). `replica` empty: it has no others. */
void rb_js_stream_put_record(struct rb_out *out, uint64_t created_ns, struct rb_slice account,
                             struct rb_slice name, struct rb_slice config, struct rb_slice replica);
/**
 * Extracts the same record from what rb_js_stream_save wrote. False: an earlier version wrote it,
 * or no memory.
 */
bool rb_js_stream_find_record(struct rb_slice blob, struct rb_out *out);
void rb_js_stream_timer(struct rb_js_stream *stream, struct rb_timer *timer);
/** Messages refused or dropped at ingest, for /jsz. */
uint64_t rb_js_stream_refused(const struct rb_js_stream *stream);

/** Sends an advisory about a stream or a consumer; action: "create", "modify", "delete". */
void rb_js_advise_stream(struct rb_js_stream *stream, const char *action);
void rb_js_advise_consumer(struct rb_js_consumer *consumer, const char *action);
/** Tells the system account that the disk has no room for messages published to `stream`. */
void rb_js_advise_out_of_space(struct rb_js_stream *stream);
