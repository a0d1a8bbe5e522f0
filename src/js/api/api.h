/* api.h - $JS.API: requests in, documents out; direct get; account information. */
#pragma once

#include "js/consumer/consumer.h"
#include "js/stream/stream.h"

/**
 * Subscribes the account's API subjects, also under $JS.<domain>.API. Call again when
 * account->enabled changed, since requests of an account without JetStream get E10039; further
 * calls are harmless.
 */
RB_MUST_CHECK enum rb_err rb_js_api_open(struct rb_js_account *account);
void rb_js_api_close(struct rb_js_account *account);
/**
 * Frees requests of deleted accounts whose outcome never comes, because the groups were abandoned.
 */
void rb_js_api_abandon(struct rb_js *js);
/**
 * Subscribes the direct get subjects that the stream's configuration asks for. Call when the stream
 * starts to serve, and when its configuration changes.
 */
RB_MUST_CHECK enum rb_err rb_js_direct_open(struct rb_js_stream *stream);
void rb_js_direct_close(struct rb_js_stream *stream);
/** For js->api.answer_applied. */
void rb_js_answer_applied(struct rb_js_account *account, struct rb_js_stream *stream,
                          const struct rb_js_assignment_answer *answer,
                          const struct rb_js_error *error);
/** For js->api.lead_changed: sends the advisories about it. */
void rb_js_lead_changed(struct rb_js_stream *stream, struct rb_js_consumer *consumer, bool leads);
/** For js->api.config_of. */
const struct rb_js_stream_config *rb_js_config_of(const struct rb_js_account *account,
                                                  struct rb_slice name);
/** Takes a note of kind RB_JS_NOTE_API: questions of other homes, and their answers (gather_inside.h). */
void rb_js_api_note(struct rb_js *js, struct rb_home_id from, struct rb_slice body);
/** Takes LOADED of a wait that the API made (wait->tag RB_JS_WAIT_API). */
void rb_js_api_loaded(struct rb_js *js, struct rb_msgstore_wait *wait);
void rb_js_api_timer(struct rb_js *js, struct rb_timer *timer);

/** A replica of a stream as the monitor shows it. */
struct rb_js_replica_view {
    bool leads;         /* also the only replica */
    char leader[256];   /* a server's name; empty: not known */
    char group[32];     /* rb_js_group_name */
    const char *behind; /* reason why it does not have everything; NULL: it has */
};
void rb_js_replica_view(const struct rb_js_stream *stream, struct rb_js_replica_view *ret_view);
/**
 * Writes the name that nats-server's tools know the group of a stream by, or that of its `consumer`
 * if that is not empty. Empty: the cluster has no record of the stream.
 */
void rb_js_group_name(const struct rb_js_stream *stream, struct rb_slice consumer, char out[32]);
/** One server that has a replica of a stream. Only the stream's leader knows `current` and `lag`. */
struct rb_js_member_state {
    struct rb_slice server; /* borrowed from the stream's record */
    bool current, offline;
    uint64_t lag; /* committed entries that it lacks */
};
/** Writes at most `max` servers of a stream in a cluster, sorted by name; returns their number. */
uint32_t rb_js_member_states(const struct rb_js_stream *stream, struct rb_js_member_state *out,
                             uint32_t max);

/* Documents for the API, advisories and the monitor. Each function writes members without braces
 * and without a leading comma. */
void rb_js_write_stream_info(struct rb_out *out, struct rb_js_stream *stream);
void rb_js_write_stream_state(struct rb_out *out, struct rb_js_stream *stream);
/** Writes the members of "cluster": who leads, and where the replicas are. */
void rb_js_write_stream_cluster(struct rb_out *out, const struct rb_js_stream *stream);
/** Writes the state of a replica's group, for /raftz; nothing if the stream is alone. */
void rb_js_write_raft_group(struct rb_out *out, const struct rb_js_stream *stream);
/** Writes "mirror" or "sources" with their progress; nothing if the stream has none. */
void rb_js_write_origins(struct rb_out *out, const struct rb_js_stream *stream);
void rb_js_write_consumer_info(struct rb_out *out, struct rb_js_consumer *consumer,
                               bool dynamic_metadata);
/**
 * Writes `,"why":...` while the consumer has something to deliver and does not. For the monitor
 * only: strict clients refuse unknown keys.
 */
void rb_js_write_consumer_why(struct rb_out *out, struct rb_js_consumer *consumer);
void rb_js_write_account_info(struct rb_out *out, struct rb_js_account *account);
