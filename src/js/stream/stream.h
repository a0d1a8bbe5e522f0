/* stream.h - what all parts of a stream share. Three rooms have a struct each:
 *
 *   state/state.h          what commands have made; the same on each replica
 *   leader/leader.h        what only the leader has; freed when it loses the lead
 *   lifecycle/lifecycle.h  creation, roles, checkpoints, replicas and deletion
 *
 * Calls go down: the life cycle calls sources, leader, state and consumers, in that order, and each of them this room.
 * The steps in which all parts take part are in parts.h.
 * A part that needs the life cycle notes what it wants, and calls rb_js_stream_step_later().
 *
 *   OPENING --logged and store opened, or replayed--> SERVING
 *   SERVING --delete--> DELETING --drop durable, files removed--> freed
 *   any     --damage, an unknown command, memory refused in apply--> OFFLINE
 */
#pragma once

#include "base/steps.h"
#include "core/sublist/sublist.h"
#include "js/group/group.h"
#include "js/js.h"
#include "js/stream/consumer_set.h"
#include "js/stream/direct_gets.h"
#include "js/stream/lead.h"
#include "js/stream/metadata.h"
#include "js/stream/parts.h"
#include "js/stream/work.h"
#include "proto/transform.h"

#define RB_JS_NAME_MAX 255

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

/** What the streams of a home share. */
struct rb_js_streams {
    const struct rb_js_stream_part *const *parts; /* parts.h */
    size_t part_count;
    struct rb_list groups_ready; /* struct rb_js_group.link: to be sent or committed this turn */
    struct rb_list stepping;     /* streams being made or dropped that go on next turn */
    struct rb_list dropped;      /* deleted streams that are not freed yet */
    struct rb_js_stagings {
        struct rb_list all; /* lifecycle/staging.c: streams for which it is not OFF */
        struct rb_js_stage_bounds {
            uint32_t message_bytes, backlog_bytes;
        } from[2]; /* for streams without replicas, and with */
    } staging;
    struct rb_js_spares {
        struct rb_list all;    /* lifecycle/spare.h */
        uint32_t coming_count; /* of `dropped` */
        uint64_t until_ns;     /* they are kept */
    } spares;
    uint64_t release_ns;  /* lifecycle/checkpoint.c: the next look for indexes with many changes */
    uint64_t last_number; /* of tickets, admissions and fences */
    struct rb_js_outcome outcome; /* of the command being applied, until its waiter was called */
};
void rb_js_streams_init(struct rb_js_streams *streams);

/** Declares `stream` as each stream of the home. The body may remove it, but must not `break`. */
#define RB_JS_EACH_STREAM(stream, js)                                                              \
    RB_LIST_EACH (struct rb_js_account, its_account, &(js)->accounts.all, link)                    \
        RB_LIST_EACH_SAFE (struct rb_js_stream, stream, &its_account->streams, link)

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

/** Of the leader of a cluster's stream: messages from an archive (backup/restore.c). */
enum rb_js_refill {
    RB_JS_REFILL_NONE, /* nobody restores it */
    RB_JS_REFILL_RUNS,
    RB_JS_REFILL_DONE /* it has all, and waits for its configuration */
};

enum rb_js_brake_cause : uint8_t {
    RB_JS_BRAKE_UPLOADS = 1, /* remote/remote.c */
    RB_JS_BRAKE_HEIR = 2,    /* handover/heir.c */
};

/** What a stream's name says about its use. */
struct rb_js_traits {
    bool mqtt;          /* one of the streams of MQTT's sessions */
    bool mqtt_messages; /* of those, the one with their messages */
    bool objects;       /* an object store */
};

/** The stream's part in the sums of its account and of the server (usage.c). */
struct rb_js_stream_usage {
    int64_t reserved_bytes;
    uint64_t bytes, replicated_bytes, messages; /* of the bytes, only the local ones */
    uint64_t evicted_bytes;                     /* the others */
    uint64_t object_bytes, coming_bytes;        /* in the bucket; on their way there */
    /* growth.h */
    uint64_t table_bytes, consumer_bytes, counted_state_bytes;
    uint64_t saved_bytes[2],
        saving_bytes;       /* its last two checkpoints, older first; one under way */
    uint64_t unsaved_bytes; /* what those two lack */
    uint32_t owed_files;    /* until it has both */
    /* snapshot/room.c */
    bool gives_way; /* the replica is to be removed, since its snapshot needs that space */
    uint64_t no_room_until_ns; /* it asks for no snapshot before then; 0: none was too large */
};

struct rb_js_stream {
    struct rb_list link; /* in the account */
    struct rb_js_account *account;
    struct rb_slice name;
    struct rb_js_traits traits;
    uint64_t created_ns;
    uint64_t made_ns; /* monotonic: when this server began to create or load it */
    enum rb_js_stream_phase phase;
    enum rb_js_role role;
    char why[160];

    /* Its parts of the home's: for all that it keeps between commands, and takes along to another home. */
    struct rb_budget *budget;
    struct rb_js_pools *pools;

    struct rb_js_state *state;
    struct rb_js_leader *leader; /* NULL unless the role is LEADING */
    struct rb_js_life *life;
    struct rb_js_remote_user *remote;
    /* These are NULL until they are needed. */
    struct rb_js_fast_batches *fast; /* leader/fast_batch.c */
    struct rb_js_sources *sources;   /* source/source_set.c */
    struct rb_js_recovery *recovery; /* home/recover_job.c */
    struct rb_list step_link;        /* in js->streams->stepping */
    struct rb_sub_set subs;          /* its own, and those of its consumers and sources */
    bool paused;                     /* it moves to another home, so its consumers do not run */
    bool wants_staging;              /* large messages queue up */
    bool wants_checkpoints;          /* two, soon */
    uint8_t brakes; /* enum rb_js_brake_cause, as bits: these parts want its publishers to wait */

    /* its configuration */
    struct rb_arena *config_arena;
    const struct rb_js_stream_config *config; /* in config_arena; replaced as a whole */
    /**
     * The configuration that will be in force when all proposed commands are applied; `config` when
     * none changes it. Requests are checked against it.
     */
    const struct rb_js_stream_config *next_config;
    struct rb_transform *transform, *republish; /* NULL: none */
    bool read_after_write;                      /* metadata.h */
    struct rb_js_local_limits local;            /* metadata.h */
    struct rb_slice ack_head;                   /* of a PubAck, up to the number; allocated */

    /* its commands and messages */
    struct rb_js_group group;
    struct rb_slice group_origin; /* the group's number and first members; empty: it is alone */
    struct rb_js_work work;
    uint64_t barred_pass; /* barrier.c: the last pass in which a request about it has waited */
    uint64_t clock_ns;    /* latest time of an applied command; the same on each replay */
    struct rb_msgstore *store;
    struct rb_js_stream_usage usage;
    uint8_t tier; /* in which its bytes and consumers are counted (tiers.h) */
    /* the group has other replicas: the stream follows until rb_js_stream_lead(), and consumers in
     * memory are logged, too */
    bool replicated;
    /* found at the start of a server in a cluster: it does not lead until rb_js_stream_confirm() */
    bool unconfirmed;
    /* the server keeps none of it: a stream with memory storage, unless it is replicated */
    bool in_memory;

    enum rb_js_refill refill;

    struct rb_js_consumer_set consumers;
    struct rb_js_stream_lead lead;
    struct rb_js_direct_gets gets;
};

/** Counts a step towards the stream's share of the load. `feeder`: a message's `from`, or NULL. */
static inline void rb_js_stream_works(struct rb_js_stream *stream, size_t bytes,
                                      struct rb_conn *feeder)
{
    rb_survey_step(stream->account->js->core->survey, stream, bytes, feeder);
}

static inline void rb_js_stream_set_brake(struct rb_js_stream *stream, enum rb_js_brake_cause cause,
                                          bool is_on)
{
    stream->brakes = is_on ? stream->brakes | cause : stream->brakes & (uint8_t)~cause;
}

static inline bool rb_js_stream_leads(const struct rb_js_stream *stream)
{
    return stream->role == RB_JS_LEADING;
}
static inline bool rb_js_stream_recovers(const struct rb_js_stream *stream)
{
    return stream->role == RB_JS_RECOVERING;
}

/** Returns the consumers that count against the account's limits of a tier. */
uint32_t rb_js_stream_consumers_in(const struct rb_js_stream *stream, uint32_t tier);
/** Call when the stream's phase, role or consumers have changed. */
void rb_js_stream_count_led(struct rb_js_stream *stream);

/** Finds a stream by name; NULL: there is none, or it is being deleted. */
struct rb_js_stream *rb_js_stream_find(struct rb_js_account *account, struct rb_slice name);
/** Finds a stream by name in any phase except DELETING. */
struct rb_js_stream *rb_js_stream_any(struct rb_js_account *account, struct rb_slice name);
/**
 * The stream applies no further command until the server starts again; its data stays. Its subscriptions and timers end
 * with its next step.
 */
void rb_js_stream_go_offline(struct rb_js_stream *stream, const char *why);
/**
 * The first stream after `name` in the order of names; NULL: none. No stream need have that name.
 */
struct rb_js_stream *rb_js_stream_after(struct rb_js_account *account, struct rb_slice name);

/** A change of streams or consumers that an API request waits for. Embedded; lent until done(). */
struct rb_js_change {
    struct rb_js_waiter waiter;
    void (*done)(struct rb_js_change *change, struct rb_js_stream *stream,
                 const struct rb_js_outcome *outcome); /* stream: NULL once it is deleted */
    struct rb_js_stream *stream;                       /* these belong to the stream */
    struct rb_js_change *next;
    uint64_t ticket;  /* of its request (control/admit.c); 0: none */
    bool unannounced; /* the owner sends the advisory about the new stream */
};

/** True if the stream's group has a member on another server. */
bool rb_js_stream_has_other_replicas(const struct rb_js_stream *stream);

/** Proposes a command; errors as in rb_js_group_propose. */
[[nodiscard]] enum rb_err rb_js_stream_propose(struct rb_js_stream *stream,
                                               const struct rb_command *command,
                                               struct rb_js_waiter *waiter);

/** Sends an advisory about a stream or a consumer; action: "create", "modify", "delete". */
void rb_js_advise_stream(struct rb_js_stream *stream, const char *action);
void rb_js_advise_consumer(const struct rb_js_stream *stream, struct rb_slice name,
                           const char *action);
/** Tells the system account that the disk has no room for messages published to `stream`. */
void rb_js_advise_out_of_space(struct rb_js *js, struct rb_slice stream);
/**
 * Publishes an advisory in `account` (NULL: in the system account), and frees `members`. `type`:
 * without io.nats.jetstream.advisory.v1.
 */
void rb_js_send_advisory(struct rb_js *js, struct rb_js_account *account, const char *subject,
                         const char *type, struct rb_out *members);

/** Counts the steps of a turn; a replay, which is not cut into slices, does not count. */
static inline void rb_js_steps_take(const struct rb_js_stream *stream, uint32_t count)
{
    rb_steps_take(rb_js_stream_recovers(stream) ? 0 : count);
}
/** Counts one step of a slice. False: the steps are used up. */
static inline bool rb_js_take_step(const struct rb_js_stream *stream, uint32_t *steps)
{
    if (*steps == 0) {
        return false;
    }
    (*steps)--;
    rb_msgstore_charge(stream->store, steps);
    rb_js_steps_take(stream, 1);
    return true;
}
/** True if a message of `bytes` is large, and so many wait that the stream should stage them (lifecycle/staging.c). */
static inline bool rb_js_staging_pays(const struct rb_js_stream *stream, size_t bytes,
                                      uint64_t backlog_bytes)
{
    const struct rb_js_stage_bounds *from =
        &stream->account->js->streams->staging.from[stream->replicated];
    return bytes >= from->message_bytes && backlog_bytes >= from->backlog_bytes;
}

/** Links the stream into its account. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_stream_name(struct rb_js_stream *stream);
/** Removes the stream from the account's names. */
void rb_js_stream_unname(struct rb_js_stream *stream);
/** Makes room for one more name. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_streams_reserve(struct rb_js_account *account);
/** These two change only this home's names, for a stream that moves. The first needs that room. */
void rb_js_stream_link(struct rb_js_stream *stream);
void rb_js_stream_unlink(struct rb_js_stream *stream);
/** The life cycle takes a step with the stream before the next commands go to the log. */
void rb_js_stream_step_later(struct rb_js_stream *stream);
/** Time of the command, but never before that of an earlier one. */
uint64_t rb_js_stream_clock(struct rb_js_stream *stream, uint64_t time_ns);
/** Sets the API error for a proposal that was refused or failed. */
void rb_js_stream_error(struct rb_js_error *error, enum rb_err err);
void rb_js_change_end(struct rb_js_change *change, struct rb_js_stream *stream,
                      const struct rb_js_outcome *outcome);
/** Ends a change with an error. */
void rb_js_change_refuse(struct rb_js_change *change, struct rb_js_stream *stream, uint16_t code,
                         const char *detail);

/* config.c */
/** Puts a copy of `config` in force. RB_ERR_MEMORY; RB_ERR_INVALID: a transform. */
[[nodiscard]] enum rb_err rb_js_stream_use_config(struct rb_js_stream *stream,
                                                  const struct rb_js_stream_config *config);
/** Sets a new configuration, which lies in `arena`; takes over the arena on success. */
[[nodiscard]] enum rb_err rb_js_stream_set_config(struct rb_js_stream *stream,
                                                  struct rb_arena *arena,
                                                  const struct rb_js_stream_config *config);
/** Parses the configuration in a CONFIG command or a state. */
[[nodiscard]] enum rb_err rb_js_stream_read_config(struct rb_slice json,
                                                   struct rb_arena **ret_arena,
                                                   struct rb_js_stream_config **ret_config);
/** Copies a configuration into the arena. NULL: memory refused. */
struct rb_js_stream_config *rb_js_stream_copy_config(const struct rb_js_stream_config *given,
                                                     struct rb_arena *arena);
/** Call when the stream has got a store. */
void rb_js_stream_set_compression(struct rb_js_stream *stream);
/** An empty `src` is every subject. Gives NULL for an empty `dest`, which changes no subject. */
[[nodiscard]] enum rb_err rb_js_transform_compile(struct rb_slice src, struct rb_slice dest,
                                                  struct rb_transform **ret_transform);

/* usage.c */
/** Reserves the bytes that next_config asks for. */
void rb_js_stream_reserve(struct rb_js_stream *stream);
void rb_js_stream_unreserve(struct rb_js_stream *stream);
/** Updates the sums of account and server with the store's present figures. */
void rb_js_stream_count(struct rb_js_stream *stream);
/** These two update what it has in the bucket, and what is on its way there. */
void rb_js_stream_count_objects(struct rb_js_stream *stream, uint64_t bytes);
void rb_js_stream_count_coming(struct rb_js_stream *stream, uint64_t bytes);
/** Takes the stream's messages and bytes off the sums of account and server. */
void rb_js_stream_uncount(struct rb_js_stream *stream);

/** The stream's part in the sums of its account and its home. */
extern const struct rb_js_stream_part rb_js_usage_part;
