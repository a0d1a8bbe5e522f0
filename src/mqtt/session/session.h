/* session.h - a session and the connection that it serves (docs/internals/mqtt.md).
 *
 *   HELLO --login--> LOAD <--> CLAIM --> RESTORE --> ACTIVE --connection ends--> LEAVE --> END
 *                     ^   another owner is                                         |
 *                     |   evicted first                                            |
 *                     `------------ SLEEP <--- its will or expiry is due soon -----'
 *
 * A session can END from each state. It also goes to SLEEP from LOAD and END, if it finds a record that is due soon.
 *
 * 1. The record in the stream names the session's owner and its epoch, and each write of it expects
 *    the sequence of the one before. Other writes have numbers of that epoch (js.h), or follow a
 *    write of the record that makes them harmless to later owners. So an owner that was replaced
 *    without hearing of it undoes nothing.
 * 2. A session takes steps only in the shard's chore, and only while none of `requests` is open.
 *    Answers just note their result, so a subscription or consumer outlives the requests about it.
 * 3. A step looks at what is left to do, and every request may be repeated. After a failure the
 *    same steps run again.
 * 4. The record names a consumer before that is made, and until it is deleted.
 */
#pragma once

#include "base/nuid.h"
#include "core/client/shared.h"
#include "core/deliver/delivery.h"
#include "mqtt/js/js.h"
#include "mqtt/wire/topic.h"
#include "proto/node_hash.h"

#define RB_MQTT_FOREVER UINT32_MAX /* as a session expiry interval */
#define RB_MQTT_RECEIVE_MAX 1024   /* packets of a client that wait for their answer */
#define RB_MQTT_ALIAS_MAX 64
#define RB_MQTT_SWEEP_MS (10 * 60 * UINT64_C(1000))
#define RB_MQTT_SLEEP_MS (RB_MQTT_SWEEP_MS + RB_MQTT_SWEEP_MS / 4) /* the longest */
#define RB_MQTT_MS_NS UINT64_C(1000000)
#define RB_MQTT_EVICT_NS                                                                           \
    (2000 * RB_MQTT_MS_NS) /* an owner that stands still is replaced after it */
#define RB_MQTT_CONSUMER_NAME_MAX 64
#define RB_MQTT_INBOX_MAX (RB_MQTT_CONSUMER_NAME_MAX + RB_NUID_LEN + 16)
#define RB_MQTT_ACK_SUBJECT_MAX 1024

struct rb_mqtt {
    struct rb_core *core;
    struct rb_conn_kind kind;
    struct rb_map accounts;
    struct rb_map sessions; /* by their number */
    uint64_t session_count; /* made so far */
    struct rb_list due;     /* sessions that take a step */
    struct rb_chore chore;
    struct rb_out scratch;
    struct rb_mqtt_timer search; /* for accounts that have the streams, and no client here */
    uint32_t search_at;
    char origin[RB_NODE_HASH_LEN + 1];
    uint64_t start_ms;
    bool stopping;
};

/** Of watch.c. */
struct rb_mqtt_watch {
    struct rb_internal_sub greetings; /* listens while it has `take` */
    struct rb_map owners;
    struct rb_mqtt_timer timer;
    struct rb_mqtt_wait requests;
    uint64_t due_ns;           /* of the timer */
    uint64_t ask_ns, pause_ns; /* the next question for the leader, and the time before it */
    bool leads;                /* this server led the stream of the sessions at the last one */
    bool wants_sweep;
};

/** Lives from the account's first MQTT client on this shard, or its search, until the account is removed. */
struct rb_mqtt_account {
    struct rb_mqtt *mqtt;
    struct rb_mqtt_js js;
    struct rb_internal_sub evictions; /* at js.inbox; its interest shows that the owner lives */
    struct rb_list waiting;           /* sessions that wait for the streams */
    uint32_t session_count;
    struct rb_internal_sub deletions; /* of the stream that has the consumers */
    uint64_t deleted_number;          /* of the last session that was made before one */
    uint64_t greeting_ns;             /* the earliest time of its next one */
    uint32_t doubt_count;             /* times that its sessions may have been taken */
    struct rb_mqtt_watch watch;

    /* Of sweep.c */
    struct rb_mqtt_timer timer;
    struct rb_mqtt_wait sweeping;
    enum rb_mqtt_stream swept;
    uint64_t sweep_seq; /* 0: no sweep is under way */
    uint64_t sweep_ns;  /* of the next full one; 0: another shard makes them, or none so far */
    bool full;          /* the one under way is not just for the watch */
};

enum rb_mqtt_state : uint8_t {
    RB_MQTT_HELLO,
    RB_MQTT_LOAD,
    RB_MQTT_CLAIM,
    RB_MQTT_RESTORE,
    RB_MQTT_ACTIVE,
    RB_MQTT_LEAVE,
    RB_MQTT_SLEEP,
    RB_MQTT_END,
};

/** A SUBSCRIBE or UNSUBSCRIBE that is being carried out. */
struct rb_mqtt_job {
    size_t bytes;
    struct rb_slice filters; /* that are left; they lie behind the codes */
    uint32_t subscription_id, done_count;
    uint16_t id;
    uint8_t type;
    uint8_t codes[];
};

/** will.c has the diagram. */
enum rb_mqtt_will_step : uint8_t {
    RB_MQTT_WILL_WAITS,
    RB_MQTT_WILL_MARKED,
    RB_MQTT_WILL_CHECKED,
    RB_MQTT_WILL_SENT,
    RB_MQTT_WILL_STORING,
    RB_MQTT_WILL_STORED,
    RB_MQTT_WILL_ENDED,
};

/** The will of a connection that has ended. */
struct rb_mqtt_will {
    struct rb_mqtt_message *message; /* NULL: there is none */
    /* Who left it: a user of the configuration, or with `issuer` the subject of a JWT. Both are owned. */
    struct rb_slice user, issuer;
    uint64_t issued_s, expires_s; /* of that JWT */
    uint64_t scope;               /* identifies the scope of the issuer; 0: unknown */
    bool by_default;              /* the user has the account's default permissions */
    enum rb_mqtt_will_step step;
    uint64_t due_ms;
    uint64_t epoch;     /* of its connection: tells it from the session's other wills */
    uint64_t marked_ns; /* when it became MARKED */
};

struct rb_mqtt_session {
    struct rb_list link; /* of mqtt->due, or of account->waiting */
    struct rb_mqtt *mqtt;
    struct rb_mqtt_account *account; /* NULL in HELLO */
    uint64_t number;
    struct rb_slice id; /* the client id, allocated */
    char hash[RB_NODE_HASH_LEN + 1];
    enum rb_mqtt_state state;
    uint32_t expiry_s;
    struct rb_mqtt_will will;

    /* The connection */
    struct rb_conn *conn; /* NULL: it has ended, or the session only sees to expiry and will */
    struct rb_mqtt_message *conn_will; /* NULL: none */
    uint32_t will_delay_s, will_expiry_s;
    bool will_expires;
    struct rb_out partial;    /* a packet that came in pieces */
    struct rb_slice *aliases; /* [RB_MQTT_ALIAS_MAX] subjects, allocated; NULL: none so far */
    uint32_t receive_max, packet_max;
    uint32_t large_bytes; /* of an unfinished CONNECT, counted by the core */
    uint16_t keep_alive_s;
    uint8_t version;   /* 0: no CONNECT came */
    bool old, bridge;  /* as in struct rb_mqtt_connect */
    uint8_t last_code; /* for the last packet; 0: by the reason of the end */
    bool clean_start, assigned_id;
    bool accepted; /* CONNACK said so */

    /* Steps */
    struct rb_mqtt_wait requests;
    struct rb_mqtt_wait
        stores; /* the same for a step's numbered writes, which may need the record */
    struct rb_mqtt_writer writer;
    struct rb_mqtt_timer timer; /* no step is taken while it is armed */
    uint64_t round_ns;          /* when the requests began that have failed since; 0: none failed */
    struct rb_mqtt_job *job;    /* NULL: none */
    uint32_t job_count;         /* with `job` */
    struct rb_list *sub_at;     /* where a pass over `sub_list` goes on */
    struct rb_slice evictor;    /* the reply subject of the next owner, allocated */
    uint64_t sleep_ms;          /* the time that its last SLEEP was for */
    uint8_t claim_count;
    bool unattended; /* a sweep or SLEEP began the LOAD */
    bool failing;

    /* The record */
    json_t *record; /* from LOAD to RESTORE; NULL: there is none */
    uint64_t record_seq;
    uint64_t epoch, writer_epoch;     /* for its next write; of the writer's numbers */
    uint64_t sure_ns;                 /* when it last showed this session as the owner */
    uint32_t doubt_count;             /* the account's, then */
    uint64_t left_ms;                 /* when the last connection ended; 0: it has not */
    uint64_t evicted;                 /* hash of the last owner that was asked to leave */
    uint64_t held_seq, pubrel_seq;    /* where RESTORE reads on; 0: it is done */
    uint32_t record_bytes;            /* estimated, of the subscriptions */
    uint32_t save_count, saved_count; /* writes begun, and the last one that is durable */
    bool loaded;                      /* `record` is current */
    bool unreadable;                  /* it is NULL, though the stream has one */
    bool present;                     /* the stored state goes on */
    bool clearing;                    /* its subscriptions are being removed */
    bool purges;                      /* so are its messages that wait for a PUBREL */
    bool dirty;                       /* the record has to be written */
    bool unsure;                      /* a request has failed: `record_seq` has to be read again */
    bool releases;                    /* the write under way gives up the ownership */
    bool disowned;                    /* in END: `record` is another owner's */
    bool released;                    /* the record names no owner, or is removed */

    /* Subscriptions */
    struct rb_map subs;
    struct rb_list sub_list;
    struct rb_list loading;  /* subscriptions that are to get retained messages */
    struct rb_list changing; /* consumers that are to be made or deleted */
    uint32_t no_local_count;

    /* From the client (publish.c) */
    struct rb_list answers;
    struct rb_map held;
    struct rb_list held_list; /* oldest first */
    uint64_t released_number; /* of the last one of them that was released in order */
    uint32_t answer_count;
    uint64_t answer_bytes, held_bytes;
    bool stored_held; /* the stream has had some of `held` */

    /* To the client (deliver.c) */
    struct rb_map by_id, by_seq;
    struct rb_list flights; /* deliveries with a packet id, but those of `outbox` */
    struct rb_list outbox;  /* deliveries whose next packet waits for a write of the record */
    struct rb_list backlog; /* subscriptions with deliveries that wait */
    uint32_t flight_count;  /* of both lists, those that count against receive_max */
    uint32_t exact_count;   /* of them, those with QoS 2 */
    uint64_t queued_bytes, retained_bytes, live_bytes; /* of messages that wait, by their source */
    uint64_t pubrel_ns; /* when a PUBREL may have to be repeated; 0: none */
    bool acks_due;      /* JetStream has to confirm acks of QoS 2 deliveries */

    /* Of queues.c */
    struct rb_mqtt_timer queue_timer;
    uint64_t
        progress_ns; /* when the client last acknowledged a message, or had none to acknowledge */
    uint64_t renewal_ns; /* when the next renewal is due */
    uint8_t renewal;     /* counts them */
    bool merges;         /* stored messages leave in the order of the stream */
    bool arrived;        /* one has come since the last tick */
    bool ticked;
};

/**
 * A filter has one, and a second one for the level above "#". The sid is the subject, then " fwc"
 * for that second one, then " /GROUP" if it is shared.
 */
struct rb_mqtt_sub {
    struct rb_list link, loading_link, backlog_link;
    struct rb_list retained, queue; /* deliveries that wait; retained ones go first */
    struct rb_mqtt_session *session;
    struct rb_mqtt_consumer *consumer; /* NULL: its QoS is 0, and no backlog is left */
    struct rb_slice sid, subject, group;
    uint64_t hash;         /* of the sid */
    uint64_t retained_seq; /* where the loading of retained messages goes on; 0: nowhere */
    /** Of stored messages, and of retained ones: the last that was sent, and that may have been. */
    uint64_t sent_seq[2], resend_seq[2];
    uint32_t id;           /* its subscription identifier; 0: none */
    uint32_t job_number;   /* it sends nothing before the answer to that job */
    uint32_t code_index;   /* in that job */
    uint32_t record_bytes; /* its part of the session's */
    uint32_t live_count;   /* in `queue` */
    uint8_t options;       /* RB_MQTT_O_* */
    bool gave_back;        /* stored messages that its client has not acknowledged */
    bool parent;           /* it is the second one */
    bool consumes;         /* its consumer brings the messages of QoS 1 and 2 */
};

enum rb_mqtt_consumer_step : uint8_t {
    RB_MQTT_JOIN,  /* a shared one: the session notes itself as a member */
    RB_MQTT_AWAIT, /* it waits until no other session has a notice of deletion */
    RB_MQTT_CREATE,
    RB_MQTT_READY,
    RB_MQTT_DENIED,
    RB_MQTT_QUIT, /* a shared one: the session removes its note */
    RB_MQTT_LOOK,
    RB_MQTT_COUNT,
    RB_MQTT_ANNOUNCE, /* the session stores a notice of deletion, and counts again */
    RB_MQTT_DELETE,
    RB_MQTT_RECOUNT, /* a member may have joined meanwhile */
    RB_MQTT_RECREATE,
    RB_MQTT_RETRACT, /* it removes the notice */
    RB_MQTT_GONE,
};

struct rb_mqtt_consumer {
    struct rb_list link; /* of session->changing */
    struct rb_mqtt_session *session;
    struct rb_mqtt_sub *sub;      /* NULL: it is to be deleted */
    struct rb_internal_sub inbox; /* listens while it has `take` */
    struct rb_slice shared;       /* the subject of a shared one, allocated; else empty */
    char token[RB_NUID_LEN + 1];  /* of a shared one, names the member */
    char name[RB_MQTT_CONSUMER_NAME_MAX];
    uint64_t next_number; /* the consumer sequence of its next delivery; 0: not known yet */
    uint64_t number;   /* of the writer, in an own one's deliver subject or a notice; 0: none yet */
    uint64_t awaited;  /* messages that were waiting when the session resumed, and have not come */
    uint64_t last_seq; /* of its last delivery */
    uint64_t looked_ns;    /* of a shared one: the leader's time at LOOK */
    uint64_t announced_ns; /* monotonic, of the last ANNOUNCE; 0: there was none */
    enum rb_mqtt_consumer_step step;
    bool memory;
    bool fenced;   /* the leader refuses a DELETE if a member has come since LOOK */
    bool in_doubt; /* a DELETE has had no answer */
    bool behind;   /* it had more messages at its last delivery */
};

/*           QoS 1                     PUBACK
 *   QUEUED ----------------> SENT -------------------------------------------------> done
 *     |  QoS 2                ^  `--PUBREC--> RELEASING --> RELEASED --PUBCOMP--> COMPLETED
 *     `--------> RESERVED ----'
 *
 * A persistent session writes its record in RESERVED and in RELEASING. COMPLETED lasts until
 * JetStream has confirmed the ack. A RESTORED one has its packet id, and waits for its message.
 */
enum rb_mqtt_flight : uint8_t {
    RB_MQTT_QUEUED,
    RB_MQTT_RESTORED,
    RB_MQTT_RESERVED,
    RB_MQTT_SENT,
    RB_MQTT_RELEASING,
    RB_MQTT_RELEASED,
    RB_MQTT_COMPLETED,
};

/** A message on its way to the client. */
struct rb_mqtt_delivery {
    struct rb_list link;
    struct rb_mqtt_session *session;
    struct rb_mqtt_sub *sub;         /* NULL: it was removed */
    struct rb_mqtt_message *message; /* NULL: sent, or JetStream has to bring it again */
    uint64_t seq;                    /* in its stream; 0: a live message */
    uint64_t pubrel_ns;              /* when to repeat its PUBREL */
    uint64_t gone_ms;     /* when its stream has removed the message for its age; 0: never */
    uint32_t bytes;       /* of the message */
    uint32_t save_number; /* that it waits for in the outbox */
    uint16_t id, ack_len;
    enum rb_mqtt_flight state;
    uint8_t qos;
    uint8_t renewal; /* the session's, when it was last renewed */
    bool retained, dup;
    bool counted, indexed; /* in flight_count; in by_seq */
    bool asked;            /* for its message */
    bool acked;            /* JetStream needs nothing more */
    uint8_t ack[];         /* the subject for that */
};

static inline struct rb_budget *rb_mqtt_budget(const struct rb_mqtt_session *session)
{
    return session->mqtt->core->budget;
}

static inline uint64_t rb_mqtt_wall_ms(const struct rb_core *core)
{
    return core->env->wall_ns(core->env->ctx) / RB_MQTT_MS_NS;
}

static inline bool rb_mqtt_is_open(const struct rb_mqtt_session *session)
{
    return session->conn != NULL && rb_conn_open(session->conn);
}

/** True while nothing may be sent for it, since the client has not got its CONNACK or SUBACK. */
static inline bool rb_mqtt_sub_is_held(const struct rb_mqtt_sub *sub)
{
    const struct rb_mqtt_session *session = sub->session;
    return !session->accepted || (session->job != NULL && sub->job_number == session->job_count);
}

static inline uint8_t rb_mqtt_sub_qos(const struct rb_mqtt_sub *sub)
{
    return sub->options & RB_MQTT_O_QOS;
}

static inline bool rb_mqtt_sub_awaits(const struct rb_mqtt_sub *sub)
{
    return sub->consumer != NULL && sub->consumer->awaited > 0;
}

/** How much longer the stream keeps an expired message, at most: a delivery that has begun is to be repeated. */
static inline uint32_t rb_mqtt_expired_s(uint8_t qos)
{
    return qos == 2 ? 3600 : 3;
}

static inline bool rb_mqtt_is_internal(struct rb_slice subject)
{
    return rb_slice_starts(subject, RB_S("$MQTT."));
}

/** True if its filter begins with a wildcard, which matches no topic that begins with "$". */
static inline bool rb_mqtt_sub_is_wide(const struct rb_mqtt_sub *sub)
{
    const struct rb_slice subject = sub->subject;
    return (subject.ptr[0] == '*' || subject.ptr[0] == '>') &&
           (subject.len == 1 || subject.ptr[1] == '.');
}

/** A request that the session's next step waits for. */
static inline struct rb_mqtt_call
rb_mqtt_call_of(struct rb_mqtt_session *session, void *item,
                enum rb_mqtt_result (*answered)(void *item, const struct rb_mqtt_answer *answer))
{
    return (struct rb_mqtt_call){ .wait = &session->requests, .item = item, .answered = answered };
}

/* account.c */

void rb_mqtt_accounts_init(struct rb_mqtt *mqtt);
/** Frees all; no session is left. */
void rb_mqtt_accounts_deinit(struct rb_mqtt *mqtt);
/** Made when needed. NULL: memory refused. */
struct rb_mqtt_account *rb_mqtt_account_of(struct rb_mqtt *mqtt, struct rb_account *of);
void rb_mqtt_account_free(struct rb_mqtt_account *account);
/** True if no other server can have sessions in its streams. */
bool rb_mqtt_is_alone(const struct rb_mqtt *mqtt);
/** True if the server that `origin` names is this one, also in an earlier run. */
bool rb_mqtt_is_own_origin(const struct rb_mqtt *mqtt, struct rb_slice origin);

/* session.c */

void rb_mqtt_sessions_init(struct rb_mqtt *mqtt);
/** Makes one in HELLO. NULL: memory refused. */
struct rb_mqtt_session *rb_mqtt_session_create(struct rb_mqtt *mqtt);
struct rb_mqtt_session *rb_mqtt_session_find(const struct rb_mqtt *mqtt, uint64_t number);
/** Begins the LOAD of the record of `id`, which is set. */
void rb_mqtt_session_begin(struct rb_mqtt_session *session, struct rb_mqtt_account *account);
/** Lets a session without a connection see to its record at `due_ms`. */
void rb_mqtt_session_sleep(struct rb_mqtt_session *session, uint64_t due_ms);
/** Call when the connection ends. */
void rb_mqtt_session_detach(struct rb_mqtt_session *session);
/** The only function that changes a session's state. */
void rb_mqtt_session_enter(struct rb_mqtt_session *session, enum rb_mqtt_state state);
/** Ends a session that cannot or need not write its record. */
void rb_mqtt_abandon(struct rb_mqtt_session *session);
/** Frees it at once; its requests have been dropped, or it has none. */
void rb_mqtt_session_free(struct rb_mqtt_session *session);
/** Lets it take a step soon. */
void rb_mqtt_wake(struct rb_mqtt_session *session);
/** Pauses the input, or lets it go on, as the session's state demands. */
void rb_mqtt_review_pause(struct rb_mqtt_session *session);
/** Logs why, and ends the connection, if it is open. `code`: for the last packet. */
void rb_mqtt_fail(struct rb_mqtt_session *session, uint8_t code, enum rb_close_reason reason,
                  const char *what, const char *why);
void rb_mqtt_fail_memory(struct rb_mqtt_session *session);

/* owner.c */

/** Makes way for another connection, and then answers to `reply`. */
void rb_mqtt_session_evict(struct rb_mqtt_session *session, struct rb_slice reply);
void rb_mqtt_answer_evictor(struct rb_mqtt_session *session);
void rb_mqtt_step_load(struct rb_mqtt_session *session);
/** Call when the record has `epoch`. */
void rb_mqtt_begin_epoch(struct rb_mqtt_session *session);
/** True if it has to find out whether it is still the owner, though none of its writes has failed. */
bool rb_mqtt_is_in_doubt(const struct rb_mqtt_session *session);
/** Finds out whether a session that is `unsure` is still the owner. True: it is not, or has to wait. */
bool rb_mqtt_make_sure(struct rb_mqtt_session *session);
/** Takes a step while `writer.ahead` is set. */
void rb_mqtt_step_overtaken(struct rb_mqtt_session *session);

/* mark.c */

/** As rb_mqtt_js_store_with(), in the lane of RB_MQTT_HELD or RB_MQTT_RETAINED. */
void rb_mqtt_store_fenced(struct rb_mqtt_session *session, enum rb_mqtt_stream stream,
                          struct rb_slice key, const struct rb_mqtt_message *message,
                          struct rb_out *lines, struct rb_mqtt_call call);
/** Stores the mark that a lane waits for. False: none does. */
bool rb_mqtt_step_mark(struct rb_mqtt_session *session);

/* check.c */

void rb_mqtt_check_session(const struct rb_mqtt_session *session);

/* record.c and restore.c */

/** Reads the record into `record` and `record_seq`, and sets `loaded`. */
void rb_mqtt_record_load(struct rb_mqtt_session *session);
/** Returns the document in a message of the stream; NULL: it is removed, or no record. */
json_t *rb_mqtt_record_parse(const struct rb_mqtt_message *message);
/** Returns the subject at which a record's owner listens, if it lives. Else empty. */
struct rb_slice rb_mqtt_record_owner(const struct rb_mqtt_account *account, const json_t *record,
                                     uint64_t *ret_number);
/** `record` may be NULL. */
bool rb_mqtt_owns(const struct rb_mqtt_session *session, const json_t *record);
/** Returns its owner's inbox if something is left to do when that is lost. Else empty. */
struct rb_slice rb_mqtt_record_watched(const json_t *record);
/** Frees the consumers of `changing` that `record` names. False: memory refused. */
bool rb_mqtt_record_spare_consumers(struct rb_mqtt_session *session);
/** When the session of a record ends, or its will is due. UINT64_MAX: never, or it has an owner. */
uint64_t rb_mqtt_record_due_ms(const struct rb_mqtt_account *account, const json_t *record);
/** Decides whether the stored state goes on, and writes the record with this session as its owner. */
void rb_mqtt_record_claim(struct rb_mqtt_session *session);
/** Takes the state of `record`, and frees that. False: memory refused. */
bool rb_mqtt_record_restore(struct rb_mqtt_session *session);
/** Writes the session's state. `releases`: gives up the ownership, or removes a record that is cleared. */
void rb_mqtt_record_save(struct rb_mqtt_session *session, bool releases);
/** When the session ends; UINT64_MAX: never. */
uint64_t rb_mqtt_expiry_ms(uint64_t left_ms, uint32_t expiry_s);

/* sweep.c */

void rb_mqtt_sweeps_init(struct rb_mqtt_account *account);
/** Begins a sweep soon, if one is due. */
void rb_mqtt_sweep_soon(struct rb_mqtt_account *account);

/** Lets the shard look for accounts whose sessions nobody on this server sees to. */
void rb_mqtt_search_init(struct rb_mqtt *mqtt);

/* watch.c */

void rb_mqtt_watch_init(struct rb_mqtt_account *account);
/** Call on the shard that sweeps. Harmless when it has begun. */
void rb_mqtt_watch_begin(struct rb_mqtt_account *account);
void rb_mqtt_watch_deinit(struct rb_mqtt_account *account);
/** Tells the servers that this shard has sessions. */
void rb_mqtt_greet(struct rb_mqtt_account *account);
/** Call when a sweep of the records begins, and when it has ended. */
void rb_mqtt_watch_sweep(struct rb_mqtt_account *account, bool ended);
/** Call with what rb_mqtt_record_watched() returns in a sweep. */
void rb_mqtt_watch_note(struct rb_mqtt_account *account, struct rb_slice inbox);
/** True if this shard may take the sessions of that owner. */
bool rb_mqtt_is_lost(const struct rb_mqtt_account *account, struct rb_slice inbox);
/** How long the clients of a server that is gone have to come back, before their wills are due. */
uint64_t rb_mqtt_grace_ns(const struct rb_core *core);

/* subscribe.c */

void rb_mqtt_subs_init(struct rb_mqtt_session *session);
struct rb_mqtt_sub *rb_mqtt_sub_find(const struct rb_mqtt_session *session, struct rb_slice sid);
/** Adds the subscriptions of a filter from a record, without their consumers. False: no memory. */
bool rb_mqtt_sub_restore(struct rb_mqtt_session *session, struct rb_slice sid, uint8_t qos);
void rb_mqtt_sub_set_options(struct rb_mqtt_sub *sub, uint8_t options, uint32_t id);
/** Lets a restored one get messages, or removes it if the new login forbids it. */
void rb_mqtt_sub_resume(struct rb_mqtt_sub *sub);
/** Removes it; its consumer is to be deleted. Returns the steps that it took. */
uint32_t rb_mqtt_sub_remove(struct rb_mqtt_sub *sub);
/** Removes both of its filter, which the job under way then reports as failed. */
void rb_mqtt_sub_refuse(struct rb_mqtt_sub *sub, uint8_t code);
/** Makes a job of a SUBSCRIBE or UNSUBSCRIBE. */
void rb_mqtt_job_begin(struct rb_mqtt_session *session, const struct rb_mqtt_packet *packet);
/** Takes the job's next filter. */
void rb_mqtt_job_step(struct rb_mqtt_session *session);
/** Answers it if the connection is open, and frees it. Harmless without one. */
void rb_mqtt_job_end(struct rb_mqtt_session *session);

/* consumer.c */

/** Adds one that is to be made. `sub` NULL: to be deleted. `name` empty: a new one. NULL: no memory. */
struct rb_mqtt_consumer *rb_mqtt_consumer_add(struct rb_mqtt_session *session,
                                              struct rb_mqtt_sub *sub, struct rb_slice name,
                                              struct rb_slice shared);
/** Returns the subject of its deliveries. */
struct rb_slice rb_mqtt_consumer_inbox(const struct rb_mqtt_consumer *consumer,
                                       char out[RB_MQTT_INBOX_MAX]);
/** Deletes the consumer of a subscription with QoS 0 if that has had its backlog. */
void rb_mqtt_consumer_review(struct rb_mqtt_sub *sub);
void rb_mqtt_consumer_unlisten(struct rb_mqtt_consumer *consumer);
/** Takes it from its subscription, to be deleted. */
void rb_mqtt_consumer_drop(struct rb_mqtt_consumer *consumer);
void rb_mqtt_consumer_free(struct rb_mqtt_consumer *consumer);
/** Sends the next requests of some consumers of `changing`. */
void rb_mqtt_consumers_step(struct rb_mqtt_session *session);
/** True if a member of the group of a shared subscription is connected that has QoS 1. */
bool rb_mqtt_group_consumes(const struct rb_mqtt_sub *sub);

/* retained.c */

/** Adds the header that lets a stream remove a message, up to `more_s` after it has expired. */
void rb_mqtt_put_lifetime(struct rb_out *lines, const struct rb_core *core, uint64_t expires_ms,
                          uint32_t more_s);
/** Stores or removes the retained message of its subject. */
void rb_mqtt_retain(struct rb_mqtt_session *session, const struct rb_mqtt_message *message,
                    const struct rb_mqtt_facts *facts, const struct rb_mqtt_call *call);
/** Removes a retained message if a reload has taken the right to publish it from its user. */
void rb_mqtt_retained_review(struct rb_mqtt_account *account, uint64_t seq,
                             const struct rb_mqtt_message *message);
/** Lets a subscription get the retained messages from `seq` on. */
void rb_mqtt_retained_want(struct rb_mqtt_sub *sub, uint64_t seq);
/** True if there are more to load, and those that are loaded leave room for them. */
bool rb_mqtt_retained_due(const struct rb_mqtt_session *session);
void rb_mqtt_retained_load(struct rb_mqtt_session *session);

/* will.c */

/** Keeps the will of a CONNECT. */
struct rb_mqtt_fault rb_mqtt_will_keep(struct rb_mqtt_session *session,
                                       const struct rb_mqtt_packet *packet);
/** Call after the login: refuses one that the server would drop when it is due. */
struct rb_mqtt_fault rb_mqtt_will_check(struct rb_mqtt_session *session);
/** Drops that one. */
void rb_mqtt_will_cancel(struct rb_mqtt_session *session);
/** Drops the one that is armed. */
void rb_mqtt_will_drop(struct rb_mqtt_session *session);
/** Call when the connection ends, whose mappings and permissions decide. */
void rb_mqtt_will_arm(struct rb_mqtt_session *session);
/**
 * Fills a will for the record, as the connection would leave it now. Its message is `*message`, whose subject may lie
 * in `mapped`. It borrows all. False: there is none.
 */
bool rb_mqtt_will_preview(const struct rb_mqtt_session *session, uint8_t mapped[RB_MAPPED_MAX],
                          struct rb_mqtt_message *message, struct rb_mqtt_will *ret_will);
/** Sets the will to a copy of `model`. `lifetime_s` UINT64_MAX: its headers say when it expires, if ever. False: no memory. */
bool rb_mqtt_will_set(struct rb_mqtt_session *session, const struct rb_mqtt_will *model,
                      uint64_t lifetime_s);
/** Takes the next step of a will that is due. True: the session has to wait for it. */
bool rb_mqtt_will_step(struct rb_mqtt_session *session);

/* publish.c */

void rb_mqtt_inbound_init(struct rb_mqtt_session *session);
void rb_mqtt_inbound_deinit(struct rb_mqtt_session *session);
/** Adds its publisher's name if the account wants that. The message then lies in *ret_buf, which the caller releases; else that is NULL. */
struct rb_mqtt_fault rb_mqtt_name_publisher(const struct rb_mqtt_session *session,
                                            struct rb_mqtt_message *message,
                                            struct rb_buf **ret_buf);
/** Checks a PUBLISH or will whose topic is `subject`. The reply of *ret_facts lies in `reply`. */
struct rb_mqtt_fault rb_mqtt_check_message(const struct rb_mqtt_session *session,
                                           const struct rb_mqtt_packet *packet,
                                           struct rb_slice subject,
                                           uint8_t reply[RB_MQTT_SUBJECT_MAX],
                                           struct rb_mqtt_facts *ret_facts);
/**
 * Asks the connection's limits, mappings and permissions, and returns a reason code. The message's
 * subject may then lie in `mapped`, or be empty: the mappings drop it.
 */
uint8_t rb_mqtt_admit(struct rb_mqtt_session *session, struct rb_mqtt_message *message,
                      uint8_t mapped[RB_MAPPED_MAX], uint8_t *ret_flags);
/** Gives a message to the subscribers that are connected. `buf` has its payload, or is NULL. */
void rb_mqtt_publish_live(struct rb_mqtt_session *session, const struct rb_mqtt_message *message,
                          struct rb_buf *buf, uint8_t flags);
/**
 * Stores a message as its QoS demands. `once`: its id for duplicate detection; may be empty. The lane of `call` is for
 * the stream of the messages; NULL: the usual one.
 */
void rb_mqtt_publish_stored(struct rb_mqtt_session *session, const struct rb_mqtt_message *message,
                            const char *once, const struct rb_mqtt_call *call);
struct rb_mqtt_fault rb_mqtt_take_publish(struct rb_mqtt_session *session,
                                          const struct rb_mqtt_packet *packet);
/** Sends a packet behind the answers to earlier ones. */
void rb_mqtt_answer(struct rb_mqtt_session *session, uint8_t type, uint16_t id, uint8_t code);
/** Sends the answers that are ready. `steps` NULL: none for which a message is to be published. */
void rb_mqtt_answers_flush(struct rb_mqtt_session *session, uint32_t *steps);
/** For rb_core_mqtt. */
void rb_mqtt_imported(struct rb_account *account, const struct rb_msg *msg);

/* held.c */

void rb_mqtt_take_pubrel(struct rb_mqtt_session *session, uint16_t id);
/** Reads the next stored messages that wait for a PUBREL, from `held_seq` on. */
void rb_mqtt_held_load(struct rb_mqtt_session *session);
void rb_mqtt_held_purge(struct rb_mqtt_session *session);

/* queues.c */

/** Sends what waits, as far as the client takes it. Not inside a delivery of the core. */
void rb_mqtt_pump(struct rb_mqtt_session *session);
/** Lets rb_mqtt_queues_tick() fire within a second. */
void rb_mqtt_queues_watch(struct rb_mqtt_session *session);
void rb_mqtt_queues_tick(struct rb_mqtt_timer *timer);
/** Does what a tick has left to do. */
void rb_mqtt_queues_step(struct rb_mqtt_session *session);

/* deliver.c */

void rb_mqtt_outbound_init(struct rb_mqtt_session *session);
/** Call when no subscription is left. */
void rb_mqtt_outbound_deinit(struct rb_mqtt_session *session);
struct rb_mqtt_facts rb_mqtt_live_facts(const struct rb_msg *msg);
/** For rb_conn_kind: messages that come by the core. */
bool rb_mqtt_selects(const struct rb_delivery *delivery, const struct rb_sub *core_sub);
bool rb_mqtt_write_msg(struct rb_delivery *delivery, struct rb_sub *core_sub);
uint64_t rb_mqtt_queued_bytes(const struct rb_conn *conn);
/** Takes what a consumer delivers, for the `count`th time. */
void rb_mqtt_deliver_stored(struct rb_mqtt_sub *sub, uint64_t seq, uint64_t count,
                            struct rb_slice ack, struct rb_mqtt_message *message);
void rb_mqtt_deliver_retained(struct rb_mqtt_sub *sub, uint64_t seq,
                              struct rb_mqtt_message *message);
/** Sends at most *left packets whose write of the record is done, and counts them off. */
void rb_mqtt_flush_outbox(struct rb_mqtt_session *session, uint32_t *left);
/** The same for what waits for a subscription, up to `last_seq`. False: the client takes nothing more for now. */
bool rb_mqtt_drain(struct rb_mqtt_sub *sub, uint64_t last_seq, uint32_t *left);
/** Sends JetStream an acknowledgement with that body, if it needs any. */
void rb_mqtt_delivery_tell(const struct rb_mqtt_delivery *delivery, struct rb_slice verb);
/** Gives up a delivery that the client has not acknowledged. `removed`: so is its subscription. */
void rb_mqtt_delivery_put_back(struct rb_mqtt_delivery *delivery, bool removed);
/** Takes a PUBACK, PUBREC or PUBCOMP. */
void rb_mqtt_take_ack(struct rb_mqtt_session *session, const struct rb_mqtt_packet *packet);
/** Repeats the PUBRELs that a client of 3.1.1 has not answered within ack_wait. */
void rb_mqtt_repeat_pubrels(struct rb_mqtt_session *session);
/** Sends the acks that JetStream has to confirm. */
void rb_mqtt_confirm_acks(struct rb_mqtt_session *session);
/** Adds a QoS 2 delivery of a record. False: memory refused. */
bool rb_mqtt_flight_restore(struct rb_mqtt_session *session, const struct rb_mqtt_delivery *model,
                            struct rb_slice ack);
/** Frees the ids of its restored deliveries up to `last_seq`, whose retained or stored messages are gone. */
void rb_mqtt_release_gone(const struct rb_mqtt_sub *sub, bool retained, uint64_t last_seq);
/** Call when the connection has ended: notes which retained messages are to be sent again. */
void rb_mqtt_flights_leave(struct rb_mqtt_session *session);
/** Drops what waits for a subscription; returns how much that was. `removed`: so is its consumer. */
uint32_t rb_mqtt_sub_drop_deliveries(struct rb_mqtt_sub *sub, bool removed);

/* write.c. Each does nothing without an open connection. */

/** How a PUBLISH is sent. */
struct rb_mqtt_sending {
    const struct rb_mqtt_sub *sub;
    const struct rb_mqtt_facts *facts;
    struct rb_delivery *live; /* the core's delivery, whose payload may be shared; else NULL */
    uint16_t id;
    uint8_t qos;
    bool retained, dup;
    bool stored; /* it comes from a stream */
};
/** False: the client cannot take the message, or may not any more, or that has expired. */
bool rb_mqtt_write_publish(const struct rb_mqtt_message *message,
                           const struct rb_mqtt_sending *sending);
/** Writes a PUBACK, PUBREC, PUBREL, PUBCOMP or PINGRESP. */
void rb_mqtt_write_ack(struct rb_mqtt_session *session, uint8_t type, uint16_t id, uint8_t code);
void rb_mqtt_write_connack(struct rb_mqtt_session *session);
void rb_mqtt_write_suback(struct rb_mqtt_session *session, struct rb_mqtt_job *job);
/** Writes the CONNACK or DISCONNECT that says why the connection ends, if there is one. */
void rb_mqtt_write_last(struct rb_mqtt_session *session);
/** Returns the shard's, emptied. Its bytes last until something is published or written. */
struct rb_out *rb_mqtt_scratch(struct rb_mqtt *mqtt);
/** Returns the size of the largest packet that the client may send. */
size_t rb_mqtt_packet_max(const struct rb_mqtt_session *session);
