/* documents.h - streams, consumers, accounts and replicas as JSON, for answers, advisories and the
 * monitor. */
#pragma once

#include "js/consumer/consumer.h"
#include "js/meta/meta.h"
#include "js/stream/stream.h"

/** A replica of a stream as the monitor shows it. */
struct rb_js_replica_view {
    bool leads;         /* also the only replica */
    bool stranded;      /* it has had no leader for long */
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
    bool pending;       /* the group does not have it yet */
    bool late;          /* it lacks entries that were committed a second ago */
    bool unconfirmed;   /* it has confirmed nothing to this leader, so `lag` is the whole log */
    uint64_t lag;       /* committed entries that it lacks */
    uint64_t active_ns; /* since it was last heard; 0: never */
};
/** Writes at most `max` servers of a stream in a cluster, sorted by name; returns their number. */
uint32_t rb_js_member_states(const struct rb_js_stream *stream, struct rb_js_member_state *out,
                             uint32_t max);

/* Unless it says otherwise, each function writes members without braces and a leading comma. */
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
/** Writes `"why":...` while the consumer has something to deliver and does not. */
void rb_js_write_consumer_why(struct rb_out *out, struct rb_js_consumer *consumer);
/** Writes the same as a block of headers, or nothing. Strict clients refuse an unknown member, but no header. */
void rb_js_write_why_header(struct rb_out *headers, struct rb_js_consumer *consumer);
void rb_js_write_account_info(struct rb_out *out, struct rb_js_account *account);

struct rb_js_info_options {
    bool dynamic_metadata, cluster;    /* in a cluster, all infos have the latter */
    bool no_domain;                    /* leaves out the domain, as answers to CREATE do */
    struct rb_slice alternates;        /* of rb_js_write_alternates() */
    struct rb_slice subjects, deleted; /* lists as JSON; empty: without */
};
void rb_js_write_info(struct rb_out *out, struct rb_js_stream *stream,
                      const struct rb_js_info_options *options);
/** Writes the state of a stream: {...}. */
void rb_js_write_state(struct rb_out *out, struct rb_js_stream *stream,
                       const struct rb_js_info_options *options);
/** The same object, with figures of an earlier moment. */
void rb_js_write_state_of(struct rb_out *out, const struct rb_msgstore_state *state,
                          uint32_t consumer_count);
/** What an account uses, on this server or in its whole cluster. */
struct rb_js_account_figures {
    struct rb_js_figures {
        int64_t memory, storage, reserved_memory, reserved_storage;
        uint64_t streams, consumers;
    } all, tiers[RB_JS_TIERS];
    uint64_t api_total, api_errors;
    struct rb_slice held_back; /* of rb_js_write_held_back(), by all servers */
};
/** Adds a JSON object for each user of the account whom a publish rate holds back on this server. */
void rb_js_write_held_back(struct rb_out *out, const struct rb_js_account *account);
void rb_js_write_account_figures(struct rb_out *out, const struct rb_js_account *account,
                                 const struct rb_js_account_figures *figures);
/** Identity of this incarnation of the stream: 8 letters and digits. */
void rb_js_stream_identity(const struct rb_js_stream *stream, char out[9]);

/** Writes `"cluster":{...}` for a stream, or for its `consumer` if that is not empty. */
void rb_js_write_cluster(struct rb_out *out, const struct rb_js_stream *stream,
                         struct rb_slice consumer);
/** Writes `"alternates":[...]`: the stream and its mirrors in the cluster; nothing without mirrors. Only the account's home knows them. */
void rb_js_write_alternates(struct rb_out *out, const struct rb_js_account *account,
                            struct rb_slice stream, struct rb_slice client);
/** Sets *cluster to that of a ClientInfo, if it names one. The caller destroys the result, which has the text. */
struct rb_arena *rb_js_client_cluster(struct rb_slice client, struct rb_slice *cluster);
/** Writes `"replicas":[...]` with this server among them, or nothing if there are none. */
void rb_js_write_replicas(struct rb_out *out, const struct rb_js_stream *stream);
/** The same of the meta group. */
void rb_js_write_meta_replicas(struct rb_out *out, struct rb_js *js);
