/* consumer_inside.h - declarations shared by the files of a consumer.
 *
 *   config.c   document and rules         create.c    requests, checks, proposals
 *   life.c          creation, timer, end       apply.c     commands, stream's calls
 *   info.c     info, why nothing is sent  saved.c     bytes in checkpoints
 *   starts.c   list of first deliveries   spent.c     max_deliver reached
 *   unacked.c  unacked messages           ack.c       acks and their commands
 *   deliver.c  run: choose, send          pull.c      pull requests
 *   push.c     interest, flow control     priority.c  priority groups, pins
 *   propose.c      DELIVERED and ACKED        filters.c   filters: compared, added
 *   delivered.c  effects of DELIVERED       settle.c    effects of ACKED
 *   sweep.c   stored, removed messages   outbox.c    deliveries before their commit
 *   order.c    next message by key        held.c      held messages in the log
 *   keys.c     keys and held messages     letters.c      dead letters that wait
 *   dead_letters.c  their way to the target
 *   set.c      those of one stream         removals.c  who is told of a message
 *   retention.c  messages that none needs   meta_copy.c  copies in the meta group
 *   redeliver.c    refused, overdue messages  times.c     their due times in the log
 *
 * 1. A leader's view runs ahead of the commands: a delivery counts when it was sent, and its
 *    DELIVERED follows in the same turn. `applied` is the state that commands made, equal on each
 *    replica. Decisions about the stream's messages use only that, and checkpoints have nothing
 *    else. Until rb_js_consumer_opened() the leader's view follows it. In a group of several members
 *    the message itself stays in the outbox until its DELIVERED is applied.
 * 2. An ack takes effect when its ACKED is applied; meanwhile a mark on the entry prevents
 *    redelivery.
 * 3. A DELIVERED or ACKED of another consumer of the same name, or from before a reset, is ignored:
 *    commands carry id and epoch.
 * 4. rb_js_send may call back into the consumer (an ack, a request, a change of interest). During a
 *    run such calls only record what is to be done: nothing is freed, and another run is requested.
 */
#pragma once

#include "base/steps.h"
#include "base/subject_set.h"
#include "js/consumer/consumer.h"
#include "js/consumer/letters.h"
#include "js/consumer/order.h"
#include "js/consumer/unacked.h"
#include "js/consumer/starts.h"
#include "js/stream/metadata.h"

/** Wait before a command that the log refused is proposed again. */
#define RB_JS_RETRY_NS 10000000u

/** A filter of a consumer, in stream->filters. */
struct rb_js_filter {
    struct rb_sub_ref ref;
    struct rb_js_consumer *consumer;
    bool overlaps; /* another filter of the consumer may match the same message */
};

/** A message removed during a call of the store; its consumer is told afterwards. */
struct rb_js_gone {
    struct rb_js_consumer *consumer;
    uint64_t seq;
};

/**
 * A pull request. Sizes and counts are what remains to be served; times are of the monotonic clock,
 * 0: none.
 */
struct rb_js_pull {
    struct rb_list link;
    uint64_t batch, bytes;
    uint64_t expires_ns, beat_ns, next_beat_ns;
    uint64_t min_pending, min_ack_pending;
    uint32_t alloc_bytes;
    uint16_t reply_len, pin_len;
    uint8_t priority;
    bool no_wait, sized, served;
    /* the request named no batch: one message, and its final status counts none as missing */
    bool unsaid;
    uint8_t text[]; /* reply, pin */
};

/** Flow control of a push consumer; allocated when it is configured. */
struct rb_js_flow {
    uint64_t window, sent; /* bytes; `sent`: not confirmed yet */
    uint64_t asked; /* bytes that the outstanding request will confirm; 0: none is outstanding */
    char token[4];
    bool compares; /* see push.c */
};

/** The pinned client; allocated with the first pin. */
struct rb_js_pin {
    char id[22]; /* first byte 0: no client is pinned */
    int64_t since_ns;
    uint64_t due_ns; /* monotonic: the pin ends */
};

/**
 * Body of a command under construction: DELIVERED or ACKED of this turn. Successive sequences are
 * joined into ranges.
 */
struct rb_js_ranges {
    uint8_t *bytes;
    uint32_t len, cap;
    uint64_t previous;           /* last sequence written */
    uint64_t open_seq, open_len; /* the open range, not written yet */
    uint64_t open_count;
    uint8_t open_op;
};
enum rb_js_range_op { RB_JS_RANGE_ONE, RB_JS_RANGE_ALL, RB_JS_RANGE_SPENT, RB_JS_RANGE_AGAIN };
/** In deliveries, which have no SPENT: passed and held back (order.h). */
#define RB_JS_RANGE_HELD RB_JS_RANGE_SPENT

/** Acks of one turn. Exists until its command is durable if clients wait for that. */
struct rb_js_acks {
    struct rb_js_waiter waiter;
    struct rb_js_account *account;
    struct rb_js_ranges ranges;
    struct rb_out times; /* of NAKs and prolongations */
    uint8_t *replies;    /* each: u16 length, subject */
    uint32_t replies_len, replies_cap;
};

/** Messages for clients, in order, of which the first waits for a DELIVERED to be committed. */
struct rb_js_outbox {
    struct rb_js_outbox_block *first, *last;
    uint32_t count, bytes;
    uint32_t again_count; /* of them redeliveries */
};

/** Push consumers of an account with the same deliver subject; in the account's `watches`. */
struct rb_js_watch {
    struct rb_list consumers; /* struct rb_js_consumer_inside.of_watch */
    size_t len;
    uint8_t subject[];
};

/** Progress of a consumer in dropping removed messages, after many were removed. */
struct rb_js_sweep {
    uint64_t seq; /* `part` is done up to this */
    uint32_t at;
    uint8_t part; /* 0: not under way */
};

/**
 * What applied commands say of the consumer, together with the logged view of `unacked` and `starts`.
 */
struct rb_js_consumer_applied {
    struct rb_js_consumer_position delivered, ack_floor;
    uint64_t next_seq; /* lowest sequence that was not delivered, after `starts` */
};

struct rb_js_consumer_inside {
    struct rb_js_consumer *consumer;
    struct rb_js_watch *watch; /* NULL: a pull consumer, not open yet, or memory was refused */
    struct rb_list of_watch;
    struct rb_js_alarm alarm;
    struct rb_internal_sub next; /* MSG.NEXT */
    struct rb_internal_sub *next_domain;
    struct rb_list overheard; /* listen.c */
    uint32_t overheard_count;
    struct rb_js_consumer_config *config; /* the consumer's configuration, writable */
    struct rb_js_filter *filters;         /* one per subject of `subjects` */
    const struct rb_slice *subjects;      /* filters; one ">" when there are none */
    uint32_t filter_count;                /* 0: everything */
    uint32_t filter_slots;                /* elements of `filters` */
    uint32_t epoch;                       /* resets so far */
    struct rb_msgstore_cursor *cursor;
    struct rb_msgstore_wait wait;
    struct rb_msgstore_ahead ahead;
    struct rb_js_consumer_applied applied;
    uint64_t next_seq;             /* lowest sequence that may be delivered next, after `starts` */
    uint64_t pending;              /* matching messages not delivered yet */
    struct rb_msgstore_scan *scan; /* a query of the store that runs in slices */
    bool uncounted;                /* `pending` is to be counted; no deliveries before */
    bool seeks;                    /* next_seq is to become the last matching message */
    struct rb_js_starts starts;    /* last_per_subject: the messages delivered first */
    struct rb_js_last_listing
        *listing; /* set while `starts` is made; no deliveries before; else NULL */
    /* with replay policy original: last message replayed at its original speed */
    uint64_t replay_until;
    struct rb_js_unacked_table unacked;
    struct rb_js_order *order;          /* NULL: no order per key */
    struct rb_slice dead_letter_stream; /* in `config`; empty: none */
    struct rb_js_letters *letters;      /* NULL: it has had no dead letter */
    struct rb_js_sweep sweep;
    /**
     * Unacked messages from this sequence on are redelivered before new ones are delivered; 0:
     * none.
     */
    uint64_t again_from;
    struct rb_js_acks *batch;
    struct rb_js_outbox outbox;
    struct rb_js_ranges deliveries;
    uint64_t deliveries_first,
        deliveries_ns;        /* consumer sequence and time of the first in `deliveries` */
    uint64_t deliveries_from; /* next_seq when the previous ones were proposed */
    struct rb_list pulls;
    uint32_t waiting;
    uint64_t pruned_ns;
    struct rb_js_flow *flow;
    struct rb_js_pin *pin;
    /* ack policies all and flow_control: the highest sequence acked, applied or not */
    uint64_t acked_through;
    /* sequence that rb_js_send is sending, 0: none. A client may ack it before that returns */
    uint64_t sending;
    uint64_t active_ns; /* last activity of a client, monotonic */
    uint64_t sent_ns;   /* last message or heartbeat of a push consumer */
    uint64_t resume_ns; /* rate limit, replay or new leader: no delivery before this; 0: no wait */
    uint64_t replay_at_ns;    /* monotonic time of the last delivery */
    uint64_t replay_time_ns;  /* stored time of the last message */
    uint64_t full_ns;         /* rate limit: when the bucket will be full again */
    uint64_t position_due_ns; /* when the position is to be logged; 0: it is logged */
    uint64_t retry_ns;        /* when to propose again after the log refused; 0: not needed */
    /* Of this leader: all redeliveries; the message that it has last delivered for a third time or more. */
    uint64_t redelivery_count, repeated_seq;
    bool opened, running, run_again;
    bool silent; /* there were deliveries or acks that the log has not got */
    bool active; /* push: a client listens to the deliver subject */
    bool look;   /* interest changed: check whether a client listens */
    bool paused;
    bool may_move; /* an update was proposed, which may have another deliver subject */
    bool restored; /* existed before this start of the server */
    bool doomed;   /* the consumer's deletion was proposed */
};

static inline struct rb_js *rb_js_consumer_js(const struct rb_js_consumer *consumer)
{
    return consumer->stream->account->js;
}
static inline bool rb_js_consumer_is_push(const struct rb_js_consumer *consumer)
{
    return consumer->config->deliver_subject.len > 0;
}
/** True if the consumer's state is lost on restart. */
static inline bool rb_js_consumer_is_volatile(const struct rb_js_consumer *consumer)
{
    return consumer->config->mem_storage && !consumer->stream->replicated &&
           consumer->stream->config->retention == RB_JS_LIMITS && consumer->inside->order == NULL &&
           consumer->inside->dead_letter_stream.len == 0 && consumer->inside->letters == NULL;
}
/** True for the consumer of a mirror or source. */
static inline bool rb_js_consumer_feeds_copy(const struct rb_js_consumer *consumer)
{
    return consumer->config->direct || consumer->config->ack_policy == RB_JS_ACK_FLOW_CONTROL;
}
/** True if deliveries are logged with each turn, not just now and then. */
static inline bool rb_js_consumer_logs(const struct rb_js_consumer *consumer)
{
    return !rb_js_consumer_is_volatile(consumer) &&
           (consumer->config->ack_policy != RB_JS_ACK_NONE ||
            consumer->stream->config->retention != RB_JS_LIMITS);
}

/* filters.c */

/** More filters than these are compared only when their command is applied, in slices. */
#define RB_JS_FILTERS_MANY 512u
static inline bool rb_js_filters_are_many(const struct rb_js_consumer_config *config)
{
    return config->filter_subjects.count > RB_JS_FILTERS_MANY;
}

/** The filters of a configuration while they are added to the stream's. */
struct rb_js_filters {
    struct rb_js_stream *stream;
    const struct rb_slice *subjects; /* one ">" when there are none */
    uint32_t count;
    bool repeat;  /* one filter contains another */
    bool shared;  /* another consumer may get the same messages */
    bool refused; /* memory for `added` was refused */
    /* the consumer that has them, if consumers of mirrors and sources may share messages; else NULL */
    const struct rb_js_consumer_config *sharer;
    struct rb_js_filter *added;
    /* private to filters.c: progress of each part */
    struct rb_subject_set set;
    uint32_t in_set, compared, added_count, other_at;
    struct rb_list *other;
};
/** Begins with the filters of `config`, which must stay valid until the end. */
void rb_js_filters_begin(struct rb_js_filters *filters, struct rb_js_stream *stream,
                         const struct rb_js_consumer_config *config);
/** Determines `repeat`. False: call again with the next slice. */
bool rb_js_filters_compare(struct rb_js_filters *filters, uint32_t *steps);
/** Determines `shared`, ignoring `except`. False: call again with the next slice. */
bool rb_js_filters_compare_others(struct rb_js_filters *filters,
                                  const struct rb_js_consumer *except, uint32_t *steps);
/**
 * Allocates `added` and adds it to the stream's filters, or sets `refused`. False: call again with
 * the next slice.
 */
bool rb_js_filters_add(struct rb_js_filters *filters, uint32_t *steps);
/** Removes `added` from the stream's filters, unless a consumer took it. */
void rb_js_filters_end(struct rb_js_filters *filters);
/** Frees `slots` filters, of which the first `count` are among the stream's. */
void rb_js_filters_drop(struct rb_js_stream *stream, struct rb_js_filter *added, uint32_t count,
                        uint32_t slots);

/** The new configuration of a consumer that a command creates or changes. */
struct rb_js_coming {
    struct rb_arena *arena; /* NULL: a consumer took it */
    struct rb_js_consumer_config *config;
    struct rb_js_filters filters;
    bool allowed; /* all checks passed; the filters are yet to be added */
};
/** Sets stream->coming from `json`. False: that is no configuration. */
bool rb_js_coming_begin(struct rb_js_stream *stream, struct rb_slice json);

/* life.c */

/** Arms the timer to fire at `due_ns` (monotonic) or before. */
void rb_js_consumer_arm(struct rb_js_consumer *consumer, uint64_t due_ns);
/**
 * Gives the consumer a new configuration, whose filters are added already. False: memory refused,
 * nothing changed.
 */
bool rb_js_consumer_configure(struct rb_js_consumer *consumer, struct rb_js_coming *coming);
/**
 * Creates a consumer with such a configuration and links it into the stream, without a position.
 * NULL: memory refused.
 */
struct rb_js_consumer *rb_js_consumer_make(struct rb_js_stream *stream, struct rb_slice name,
                                           struct rb_js_coming *coming);
void rb_js_consumer_free(struct rb_js_consumer *consumer);
/** Call after an open consumer got a new configuration: updates derived values. */
void rb_js_consumer_use_config(struct rb_js_consumer *consumer);
/** Makes `pending` be counted anew before the command that is being applied ends. */
void rb_js_consumer_recount(struct rb_js_consumer *consumer);
/** Sends the advisory of a pause that began or ended. */
void rb_js_consumer_tell_pause(struct rb_js_consumer *consumer);
/** What an advisory says beside the names of stream and consumer. Empty texts are left out. */
struct rb_js_advisory_facts {
    struct rb_js_advisory_number {
        const char *key; /* NULL after the last */
        uint64_t value;
    } numbers[5];
    struct rb_slice account, group, pinned_id, reason;
    bool pause; /* whether the consumer is paused, and until when */
};
/** The leader publishes it to "$JS.EVENT.<kind>.<stream>.<consumer>". */
void rb_js_consumer_advise(struct rb_js_consumer *consumer, const char *kind, const char *type,
                           const struct rb_js_advisory_facts *facts);
/** A command for this consumer, with its id and epoch. */
struct rb_command rb_js_consumer_command(const struct rb_js_consumer *consumer, uint8_t type);

/* create.c */
/**
 * Decides at apply whether a CONSUMER command is allowed; uses nothing that may differ between
 * restarts. `server_max`: consumers per stream that the server allowed when the command was
 * proposed; 0: release 0.1.0 wrote the command without that, and the setting in force decides.
 * `filters`: those of `config`, already compared with others; NULL: compared here.
 */
bool rb_js_consumer_may_create(struct rb_js_stream *stream,
                               const struct rb_js_consumer_config *config,
                               const struct rb_js_filters *filters,
                               const struct rb_js_consumer *existing,
                               enum rb_js_consumer_action action, uint64_t server_max,
                               struct rb_js_error *error);

/* saved.c */
/** Writes the leader's view, as rb_js_consumer_import_state() reads it. */
void rb_js_consumer_put_own(const struct rb_js_consumer *consumer, struct rb_out *out);
/** Gives a new consumer the state that rb_js_consumer_put_state() wrote. */
bool rb_js_consumer_import_state(struct rb_js_consumer *consumer, struct rb_slice state);
/** The same for a consumer that is used, from which messages were removed since it was written. */
RB_MUST_CHECK enum rb_err rb_js_consumer_learn_state(struct rb_js_consumer *consumer,
                                                     struct rb_reader *reader);

/* config.c */
/** Sets the end of a pause (RB_DOC_NO_TIME: no pause), also in the metadata. */
void rb_js_consumer_set_pause(struct rb_js_consumer_config *config, int64_t until_ns);
bool rb_js_consumer_may_become(const struct rb_js_consumer_config *was,
                               const struct rb_js_consumer_config *now, struct rb_js_error *error);
/** Percentage in sample_freq; -1: not a number. */
int32_t rb_js_sample_percent(struct rb_slice freq);
bool rb_js_group_name_valid(struct rb_slice name);
bool rb_js_same_filters(const struct rb_js_consumer_config *a,
                        const struct rb_js_consumer_config *b);

/* propose.c */
void rb_js_ranges_deinit(struct rb_js_ranges *ranges, struct rb_budget *budget);
/** Adds a sequence to the list. False: memory refused, nothing was added. */
bool rb_js_ranges_add(struct rb_js_ranges *ranges, struct rb_budget *budget, enum rb_js_range_op op,
                      uint64_t seq, uint64_t count);
/** Writes the open range; the list is then complete in bytes[0..len). False: memory refused. */
bool rb_js_ranges_end(struct rb_js_ranges *ranges, struct rb_budget *budget);
/** True if nothing was added. */
static inline bool rb_js_ranges_empty(const struct rb_js_ranges *ranges)
{
    return ranges->len == 0 && ranges->open_len == 0;
}
/** Empties the list; keeps its memory unless that is large. */
void rb_js_ranges_clear(struct rb_js_ranges *ranges, struct rb_budget *budget);
/** Walks encoded ranges; rb_js_ranges_next gives them. */
struct rb_js_ranges_reader {
    struct rb_reader reader;
    uint64_t previous;
    bool ok;
};
struct rb_js_range {
    enum rb_js_range_op op;
    uint64_t seq, len, count;
};
void rb_js_ranges_read(struct rb_js_ranges_reader *at, struct rb_slice text);
bool rb_js_ranges_next(struct rb_js_ranges_reader *at, struct rb_js_range *ret_range);
/** Proposes the deliveries since the last call; false: the log refused, and they are kept. */
bool rb_js_consumer_log_deliveries(struct rb_js_consumer *consumer);
/** Proposes only the consumer's position. */
bool rb_js_consumer_log_position(struct rb_js_consumer *consumer);
/** Proposes the leader's whole view, if the log does not have all of it. */
bool rb_js_consumer_log_state(struct rb_js_consumer *consumer);
/** Reserves memory for rb_js_deliveries_record(). */
bool rb_js_deliveries_reserve(struct rb_js_consumer *consumer);
/** Proposes `ranges` as ACKED. */
RB_MUST_CHECK enum rb_err rb_js_consumer_log_acks(struct rb_js_consumer *consumer,
                                                  struct rb_js_ranges *ranges,
                                                  struct rb_js_waiter *waiter);
/** Proposes what rb_js_times_put() has written. False: the log refused. */
bool rb_js_consumer_log_times(struct rb_js_consumer *consumer, struct rb_slice times);
/** Records a delivery for the log, after rb_js_deliveries_reserve(). */
void rb_js_deliveries_record(struct rb_js_consumer *consumer, uint64_t seq, uint64_t count);
/** The same for a message that is held back. */
void rb_js_deliveries_record_held(struct rb_js_consumer *consumer, uint64_t seq);
void rb_js_consumer_apply_delivered(struct rb_js_consumer *consumer,
                                    const struct rb_command *command);
void rb_js_consumer_apply_acked(struct rb_js_consumer *consumer, const struct rb_command *command);

/* times.c */
/** Zeroes before the times in their command. */
#define RB_JS_TIMES_HEAD_NUMBERS 3u
/** Writes that the entry is to get this `logged_ns`. */
void rb_js_times_put(struct rb_out *times, const struct rb_js_unacked_entry *entry,
                     uint64_t logged_ns);
void rb_js_times_apply(struct rb_js_consumer *consumer, struct rb_reader *reader);
/** Applies a new deliver subject: all unacked messages are due. */
void rb_js_times_moved(struct rb_js_consumer *consumer);
/** Call if `may_move` is set. True: the consumer must not deliver now. */
bool rb_js_times_await_move(struct rb_js_consumer *consumer);
/** The entry's `time_ns`, as the log gives it. */
uint64_t rb_js_times_start(const struct rb_js_consumer *consumer,
                           const struct rb_js_unacked_entry *entry);
/** Gives a new leader's entries their times. */
void rb_js_times_open(struct rb_js_consumer *consumer);

/* delivered.c */
/** Applies the body of a DELIVERED command: ranges of deliveries. */
void rb_js_applied_ranges(struct rb_js_consumer *consumer, struct rb_reader *reader);
/** The same of a consumer with order per key. */
void rb_js_applied_by_key(struct rb_js_consumer *consumer, struct rb_reader *reader);
/** The same with only the consumer's position. */
void rb_js_applied_position(struct rb_js_consumer *consumer, struct rb_reader *reader);
/** The same with all that a leader knew. */
void rb_js_applied_state(struct rb_js_consumer *consumer, struct rb_reader *reader);
/** Counts everything below `below` as delivered, though no command says so. */
void rb_js_applied_adopt(struct rb_js_consumer *consumer, uint64_t below, uint64_t time_ns);
/** Lets a consumer begin, or begin again, at `next_seq`. */
void rb_js_applied_start(struct rb_js_consumer *consumer, uint64_t next_seq);
/** Makes the leader's view what applied commands say. */
void rb_js_consumer_follow(struct rb_js_consumer *consumer);

/* apply.c */
/** Abandons the making of `starts`. */
void rb_js_consumer_end_listing(struct rb_js_consumer *consumer);
/**
 * Takes the stream offline, because memory was refused while a command was applied: the command is
 * half done, and a replay would do all of it.
 */
void rb_js_consumer_go_offline(struct rb_js_consumer *consumer);

/* ack.c */
/** Proposes the acks of this turn; false: the log refused, and they are kept. */
bool rb_js_consumer_flush_acks(struct rb_js_consumer *consumer);
/** Records that the consumer is done with a message: acked, terminated, gone. */
void rb_js_consumer_done_with(struct rb_js_consumer *consumer, uint64_t seq);
/** Records that it has given a message up, which stays in the stream. False: memory refused. */
bool rb_js_consumer_spend(struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry);
/**
 * Applies one range of acks. `logged`: of a command; otherwise of a volatile consumer. False: an
 * ack of everything up to a message covers more messages than `steps` allows; call again with the
 * next slice.
 */
bool rb_js_consumer_settle(struct rb_js_consumer *consumer, const struct rb_js_range *range,
                           uint64_t time_ns, bool logged, uint32_t *steps);
/**
 * Call when the message with this consumer sequence left the table: moves the ack floor if
 * possible. 0: check in any case. `logged`: also that of the log, which had the message.
 */
void rb_js_consumer_move_floor(struct rb_js_consumer *consumer, uint64_t consumer_seq, bool logged);
/** Handles an ack of everything up to `seq` (policies all and flow_control). */
void rb_js_consumer_ack_through(struct rb_js_consumer *consumer, uint64_t seq,
                                struct rb_slice reply);
/** Call when unacked messages were removed: counts as an ack at the command's time. */
static inline void rb_js_consumer_floor_touched(struct rb_js_consumer *consumer, bool logged)
{
    int64_t time_ns = (int64_t)consumer->stream->clock_ns;
    struct rb_js_consumer_position *floors[] = { &consumer->ack_floor,
                                                 &consumer->inside->applied.ack_floor };
    for (int i = 0; i <= (int)logged; i++) {
        floors[i]->last_ns = time_ns > floors[i]->last_ns ? time_ns : floors[i]->last_ns;
    }
}
/** Drops an unacked message that was removed from the stream, unless its key waits for the worker. */
void rb_js_consumer_drop(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry);
/** The same, and tells those who watch. */
void rb_js_consumer_lost(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry);
void rb_js_acks_free(struct rb_js_acks *acks);
/** Answers with status 503: the acks are not stored, since another replica leads. */
void rb_js_acks_refuse(const struct rb_js_acks *acks);
static inline uint64_t rb_js_consumer_unacked(const struct rb_js_consumer *consumer)
{
    return consumer->inside->unacked.live - consumer->inside->unacked.acking;
}

/* redeliver.c */
/** Queues a message for redelivery, or ends it if it is removed or has used up max_deliver. */
void rb_js_consumer_queue_again(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry);
/** Gives up the first queued message if a lowered max_deliver forbids its delivery. False: it does not. */
bool rb_js_consumer_give_up_queued(struct rb_js_consumer *consumer,
                                   struct rb_js_unacked_entry *first);
/**
 * Makes all unacked messages be redelivered in order, because no client listened where they were
 * sent.
 */
void rb_js_consumer_expire_all(struct rb_js_consumer *consumer);
/**
 * Queues overdue messages for redelivery. Returns when to check again (monotonic); UINT64_MAX:
 * never.
 */
uint64_t rb_js_consumer_overdue(struct rb_js_consumer *consumer);

/* pull.c */
/** Handles a pull request; its messages go to `reply`. */
void rb_js_pull_on_request(struct rb_js_consumer *consumer, struct rb_slice reply,
                           struct rb_slice body);
/** Lets a consumer that is not open listen for pull requests or not, as its stream's role demands. */
void rb_js_consumer_overhear(struct rb_js_consumer *consumer);
/** Keeps the reply subject of a request that the leader may hold for `wait_ns`. */
void rb_js_consumer_overheard(struct rb_js_consumer *consumer, struct rb_slice reply,
                              uint64_t wait_ns);
/** Forgets them; `tell`: with a status for each that may be open. */
void rb_js_consumer_end_overheard(struct rb_js_consumer *consumer, bool tell);
/** Function of the subscription to MSG.NEXT. */
bool rb_js_pull_on_message(struct rb_account *account, void *ctx, const struct rb_msg *msg);
/** Subscribes `internal` to a subject of pull requests; `domain` may be empty. An error clears its `take`. */
enum rb_err rb_js_listen_for_pulls(struct rb_js_account *account, struct rb_slice domain,
                                   struct rb_slice stream, struct rb_slice consumer,
                                   struct rb_internal_sub *internal);
/** The request to serve next; NULL: none can be served now. */
struct rb_js_pull *rb_js_pulls_next(struct rb_js_consumer *consumer);
/** Number of messages that the requests ask for, `max` at most. */
uint32_t rb_js_pulls_asked(const struct rb_js_consumer *consumer, uint32_t max);
/** Counts a message of `bytes` that was sent for the request. */
void rb_js_pull_served(struct rb_js_consumer *consumer, struct rb_js_pull *pull, uint64_t bytes);
/**
 * Ends a request if no client listens for its messages any longer through an import. True: it
 * ended.
 */
bool rb_js_pull_end_unheard(struct rb_js_consumer *consumer, struct rb_js_pull *pull);
/** Ends a request with a status (empty: without), `fields` as its headers. */
void rb_js_pull_end(struct rb_js_consumer *consumer, struct rb_js_pull *pull, struct rb_slice line,
                    bool with_rest);
/** Call when there is nothing to deliver: ends requests that do not wait. */
void rb_js_pulls_nothing_left(struct rb_js_consumer *consumer);
/** Ends expired requests and sends heartbeats. Returns when to check again. */
uint64_t rb_js_pulls_due(struct rb_js_consumer *consumer);
/** Drops requests whose client no longer listens. */
void rb_js_pulls_prune(struct rb_js_consumer *consumer);
void rb_js_pulls_end(struct rb_js_consumer *consumer, struct rb_slice line);
static inline struct rb_slice rb_js_pull_reply(const struct rb_js_pull *pull)
{
    return rb_slice_of(pull->text, pull->reply_len);
}
static inline struct rb_slice rb_js_pull_pin(const struct rb_js_pull *pull)
{
    return rb_slice_of(pull->text + pull->reply_len, pull->pin_len);
}

/* priority.c */
/** Fields of a pull request that concern its priority group. */
struct rb_js_pull_group {
    struct rb_slice group, id;
    int64_t min_pending, min_ack_pending, priority;
};
/** False: the request was refused, with a status. */
bool rb_js_pull_check_group(struct rb_js_consumer *consumer, struct rb_slice reply,
                            const struct rb_js_pull_group *group);
enum rb_js_eligible { RB_JS_ELIGIBLE, RB_JS_WAITS, RB_JS_WRONG_PIN };
enum rb_js_eligible rb_js_pull_eligible(struct rb_js_consumer *consumer, struct rb_js_pull *pull);
/** The pin's id for the next message: the present one, or a new one in `out`. Empty: memory was refused. */
struct rb_slice rb_js_consumer_next_pin(struct rb_js_consumer *consumer, char out[RB_NUID_LEN]);
/** Call when the request has got that message: pins its client if none is pinned. */
void rb_js_consumer_pin_to(struct rb_js_consumer *consumer, struct rb_js_pull *pull,
                           struct rb_slice id);
/** Ends a pin that has expired. Returns when the pin will expire; UINT64_MAX: never. */
uint64_t rb_js_consumer_pin_due(struct rb_js_consumer *consumer);
/** Id of the pinned client; empty: none. */
struct rb_slice rb_js_consumer_pinned(const struct rb_js_consumer *consumer);

/* push.c */
/** True if a client listens to the deliver subject of such a consumer. */
bool rb_js_consumer_heard(const struct rb_js_stream *stream,
                          const struct rb_js_consumer_config *config);
/** Stops watching interest in the deliver subject. */
void rb_js_consumer_unwatch(struct rb_js_consumer *consumer);
/** Watches interest in the deliver subject, and checks who listens now. */
void rb_js_consumer_look_for_interest(struct rb_js_consumer *consumer);
/** True if flow control and interest allow a message now. */
bool rb_js_consumer_push_open(const struct rb_js_consumer *consumer);
void rb_js_consumer_pushed(struct rb_js_consumer *consumer, uint64_t bytes);
/**
 * Sends a flow control request if needed (ack policy flow_control, nothing to deliver or too much
 * pending).
 */
void rb_js_consumer_flow_idle(struct rb_js_consumer *consumer);
/** A leader that gives its lead away asks the client to confirm its last delivery, and the next one awaits that. */
void rb_js_consumer_mark_last(struct rb_js_consumer *consumer);
void rb_js_consumer_await_last(struct rb_js_consumer *consumer);
/** Sends the heartbeat of a push consumer if due. Returns when to check again. */
uint64_t rb_js_consumer_beat_due(struct rb_js_consumer *consumer);

/* outbox.c */

struct rb_js_outgoing {
    struct rb_slice to, subject, reply, payload;
    uint32_t header_len;
    uint64_t consumer_seq; /* it waits until this delivery is committed; 0: only for earlier ones */
    bool again;            /* a redelivery */
    bool ends;             /* the last that a pull request gets */
};
/** True if no further delivery may be added. */
bool rb_js_outbox_full(const struct rb_js_outbox *outbox);
/** Sends a message, or copies it if it has to wait. RB_ERR_MISSING: nobody listens. RB_ERR_MEMORY. */
RB_MUST_CHECK enum rb_err rb_js_outbox_deliver(struct rb_js_consumer *consumer,
                                               const struct rb_js_outgoing *message);
/** As rb_js_send_status(), behind the deliveries that wait. `ends`: it ends a pull request. */
void rb_js_outbox_status(struct rb_js_consumer *consumer, struct rb_slice to, struct rb_slice reply,
                         struct rb_slice line, struct rb_slice fields, bool ends);
/** In a run: sends up to `max` messages that are committed. True: there are more. */
bool rb_js_outbox_send(struct rb_js_consumer *consumer, uint32_t max);
/** Outside of a run: sends all up to this consumer sequence. */
void rb_js_outbox_flush(struct rb_js_consumer *consumer, uint64_t through);
/** Sends what is committed and drops the rest; pull requests that lose their end get `line`. */
void rb_js_outbox_end(struct rb_js_consumer *consumer, struct rb_slice line);

/* deliver.c */
#define RB_JS_SCOPE_MAX (RB_JS_NAME_MAX + 16)
/** Writes "<domain>.<account hash>." if subjects of acks and flow control have it; returns the length. */
size_t rb_js_consumer_scope(const struct rb_js_consumer *consumer, uint8_t out[RB_JS_SCOPE_MAX]);
/** True if a run would send a message now, or end a request. */
bool rb_js_consumer_could_run(const struct rb_js_consumer *consumer);

/** Answers a pull request with a status. Returns false, for a check to pass on. */
static inline bool rb_js_pull_refuse(struct rb_js_consumer *consumer, struct rb_slice reply,
                                     struct rb_slice line)
{
    rb_js_send_status(consumer->stream->account, reply, RB_S(""), line, RB_S(""));
    return false;
}

/** Runs the consumer again after `wait_ns`. */
static inline void rb_js_consumer_retry(struct rb_js_consumer *consumer, uint64_t wait_ns)
{
    consumer->inside->retry_ns = rb_js_consumer_js(consumer)->now_ns + wait_ns;
    rb_js_consumer_arm(consumer, consumer->inside->retry_ns);
}

/* set.c */

void rb_js_consumers_link(struct rb_js_stream *stream, struct rb_js_consumer *consumer);

/* retention.c */

static inline struct rb_js_filter *rb_js_filter_of(struct rb_sub_ref *ref)
{
    return RB_CONTAINER(ref, struct rb_js_filter, ref);
}
/**
 * Called at apply when a consumer is done with a message (acked or terminated). Retention may
 * remove the message.
 */
void rb_js_stream_acked(struct rb_js_stream *stream, struct rb_js_consumer *consumer, uint64_t seq);
/**
 * Called when a consumer is deleted. An interest stream removes messages that only this consumer
 * wanted; then the consumer is closed. Runs in slices, at the end of apply.
 */
void rb_js_consumer_released(struct rb_js_consumer *consumer);
/**
 * Called when a consumer's filters changed. An interest stream removes messages that only the old
 * filters wanted, except those that wait for an ack. Runs in slices, too.
 */
void rb_js_consumer_refiltered(struct rb_js_consumer *consumer);

/* sweep.c */

/** Call when a message that the consumer's filters match was stored. */
void rb_js_consumer_stored(struct rb_js_consumer *consumer, uint64_t seq);
/**
 * Call when a message that the consumer's filters match was removed, except by this consumer's ack.
 */
void rb_js_consumer_removed(struct rb_js_consumer *consumer, uint64_t seq);
/**
 * For consumers with order per key, call this as well for every such message, at once: it does not call the store.
 */
void rb_js_order_removed(struct rb_js_consumer *consumer, uint64_t seq, struct rb_slice subject);
/**
 * Call after many messages were removed at once: has the effect of rb_js_consumer_removed() for
 * each of them, and counts pending messages anew. `moves`: for a purge, which also moves the
 * consumer's positions to the stream's beginning. False: `steps` were not enough; call again with the
 * next slice, and apply no other command in between.
 */
bool rb_js_consumer_purged(struct rb_js_consumer *consumer, bool moves, uint32_t *steps);

/* meta_copy.c */

/** Call when a command creates, changes or deletes the consumer. */
void rb_js_meta_copy_changed(const struct rb_js_consumer *consumer);
