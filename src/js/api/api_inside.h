/* api_inside.h - declarations shared by the files of the API: requests in progress, their answers,
 * waits for message bodies.
 *
 *   special -> barrier.h -> dispatch (api.c) -> handler
 *     -> rb_js_answer_*()               in the same turn, if nothing is under way
 *     -> change or wait -> finish()     later
 *
 * 1. A request is answered once, by rb_js_answer_send, rb_js_answer_error or rb_js_answer_code,
 *    which free it.
 * 2. A request that waits for the outcome of a change is freed when the outcome comes, whatever
 *    happened to its account meanwhile; one that waits for a body, a timer or an acknowledgement is
 *    freed with its account or stream.
 */
#pragma once

#include "base/chore.h"
#include "base/wheel.h"
#include "js/api/api.h"
#include "js/group/replica.h"
#include "js/stream/barrier.h"

/**
 * Limit for the requests in progress of one account, and the same for its queries, unless the
 * server's settings differ. Further requests are dropped, and API.LIMIT_REACHED says so.
 */
#define RB_JS_REQUESTS_MAX 10000
/** Limits for the entries of one page. */
#define RB_JS_PAGE_NAMES 1024
#define RB_JS_PAGE_INFOS 256
#define RB_JS_PAGE_SUBJECTS 100000

struct rb_js_api;
struct rb_js_endpoint;
struct rb_js_gather;
struct rb_js_request;
struct rb_js_server;

/** Begins every struct that waits for a message's body; wait.owner points to it. */
struct rb_js_body_wait {
    struct rb_msgstore_wait wait;
    void (*loaded)(struct rb_js_body_wait *wait);
};
/** The same for timers of kind RB_JS_TIMER_API. */
struct rb_js_api_timed {
    struct rb_timer timer;
    void (*fired)(struct rb_js_api_timed *timed);
};

typedef void (*rb_js_finish)(struct rb_js_request *request, struct rb_js_stream *stream,
                             const struct rb_js_outcome *outcome);

struct rb_js_request {
    struct rb_list link; /* api->requests */
    struct rb_js *js;
    struct rb_js_account *account; /* NULL: deleted while a change was under way */
    const struct rb_js_endpoint *endpoint;
    struct rb_slice subject; /* without a domain */
    struct rb_slice name, consumer,
        rest; /* parts of the subject: stream, consumer, the rest or the account */
    struct rb_slice reply, headers, body; /* copies, as all slices here */
    struct rb_slice client;               /* ClientInfo as JSON; empty: not known */
    struct rb_arena *arena;               /* of documents; made when needed */
    struct rb_js_barrier barrier;
    /* responder.c: in a cluster, until it is known who answers */
    struct rb_js_api_timed timed;
    struct rb_js_read read;
    uint64_t since_ns;
    uint32_t last_looks;         /* since it has waited for long enough */
    struct rb_js_gather *gather; /* asks other servers; NULL: it does not */
    bool proposes;               /* to the meta group: it must not be freed before the outcome */
    bool elected;                /* responder.c: this server was, when it came */
    bool left_here;              /* responder.c: the others may take this server for the leader */
    bool leaderless;             /* about a stream without a leader: this replica answers */
    bool of_system;              /* forward.c: the system account asked, and gets the answer */
    struct rb_js_change change;
    struct rb_js_body_wait wait;
    rb_js_finish finish;
    void *state; /* for the handler */
    /* the stream whose body is being loaded, or whose lists are being written */
    struct rb_js_stream *reading;
    struct rb_chore chore;         /* writes an answer in slices */
    struct rb_msgstore_scan *scan; /* the query that the answer begins with; NULL: none needed */
#define RB_JS_REQUEST_LISTS 3
    struct rb_out lists[RB_JS_REQUEST_LISTS]; /* parts of the answer */
    size_t bytes;
};

enum rb_js_endpoint_flags {
    RB_JS_CLUSTER_ONLY = 1,    /* answered with E10010 by a single server */
    RB_JS_SYSTEM_ONLY = 2,     /* only in the system account; other accounts get no answer */
    RB_JS_NO_AUDIT = 4,        /* neither counted nor reported to $JS.EVENT.ADVISORY.API */
    RB_JS_LATE = 8,            /* the handler checks whether JetStream is enabled */
    RB_JS_SILENT_UNKNOWN = 16, /* no answer if stream or consumer does not exist */
    RB_JS_AUDIT_ERRORS = 64,   /* with NO_AUDIT: errors are reported nevertheless */
    RB_JS_QUERY = 32,          /* changes nothing; has a limit of its own */
    RB_JS_OF_META = 128,       /* in a cluster, the leader of the meta group answers */
    RB_JS_IN_CLUSTER = 256,    /* a single server does not know it */
    RB_JS_OF_ACCOUNT = 512,    /* its subject names an account before the stream */
    RB_JS_OF_EACH = 1024,      /* each server of a cluster answers */
};
struct rb_js_endpoint {
    const char *subject; /* the part after "$JS.API."; '*' and a final '>' */
    const char *type;    /* without io.nats.jetstream.api.v1. and _response */
    const char *tail;    /* members that error responses have, too */
    uint32_t flags;
    void (*run)(struct rb_js_request *request); /* NULL: the system account has no streams */
};
/** The endpoint for a subject behind "$JS.API."; NULL: there is none. */
const struct rb_js_endpoint *rb_js_endpoint_find(struct rb_slice path, bool system, bool clustered);
/** The endpoint with that type whose subject ends with a stream's name, and has no other; NULL: there is none. */
const struct rb_js_endpoint *rb_js_endpoint_of_type(struct rb_slice type);

/** Member of all requests for lists (embedded in Go). */
struct rb_js_paged {
    int64_t offset;
};
extern const struct rb_doc_type rb_js_paged_type;

/** An account's API, in account->api. */
struct rb_js_api {
    struct rb_js_account *account;
    struct rb_list requests;
    uint32_t request_count, query_count;     /* all requests; queries */
    struct rb_list directs, gets, transfers; /* direct_listen.c; direct.c; backup.c and restore.c */
    uint32_t get_count, transfer_count;
    struct rb_list gathers, listings; /* gather.c, gather_reply.c */
    uint32_t listing_count;
    /* follow.c: looks at replicas; the one looked at last, if there were more */
    struct rb_js_api_timed following;
    uint8_t followed[RB_JS_NAME_MAX], followed_len;
    uint64_t followed_turns; /* of the home's groups, at the last look */
    uint32_t calm_rounds;    /* begun since that number changed */
    struct rb_list purges;   /* api_account.c: streams that are to be removed */
    struct rb_chore purging;
    struct rb_map direct_map; /* by the stream's name */
    struct rb_out scratch;    /* messages under construction */
    uint64_t dropped;         /* since the last advisory */
    uint64_t dropped_told_ns;
    bool whole; /* true: one subscription per subject; false: JetStream is disabled here */
    uint32_t listen_count, listen_cap;
    struct rb_special *listens; /* [listen_cap] */
};

/** The account's API, created on first use; NULL: memory refused. */
struct rb_js_api *rb_js_api_of(struct rb_js_account *account);

/* Answers */

/** Writes the start of an answer: {"type":"..." */
void rb_js_answer_begin(struct rb_js_request *request, struct rb_out *out);
/**
 * Closes the document, sends it (with `headers` if not empty), counts it, reports it to the audit,
 * and frees request and text.
 */
void rb_js_answer_send(struct rb_js_request *request, struct rb_out *out, struct rb_slice headers);
void rb_js_answer_error(struct rb_js_request *request, const struct rb_js_error *error);
void rb_js_answer_code(struct rb_js_request *request, uint16_t code, const char *detail);
/** Writes total, offset and limit of the page. */
void rb_js_answer_page(struct rb_out *out, uint64_t total, uint64_t offset, uint32_t limit);
/** Answers {"type":"...","success":true}. */
void rb_js_answer_success(struct rb_js_request *request);
/** Frees a request without an answer. */
void rb_js_request_free(struct rb_js_request *request);
/**
 * A request about a stream that another server of the cluster received and validated, to be answered
 * here. `type`: of the response, as endpoints have it. NULL: memory refused, or no such type.
 */
struct rb_js_request *rb_js_request_validated(struct rb_js_account *account, struct rb_slice type,
                                              struct rb_slice stream, struct rb_slice reply,
                                              struct rb_slice client);

/* Checks at the start of handlers; false or NULL: the request was answered */

/**
 * Longest list in a configuration: subjects, filters, sources. The work behind it fits a turn of
 * the shard. Longer ones that are stored already may stay.
 */
#define RB_JS_LIST_MAX 10000u
/** False: answered, since `count` is more than that, and than `stored`. */
bool rb_js_request_fits(struct rb_js_request *request, uint32_t count, uint32_t stored,
                        const char *what);
/**
 * Reads the body as a document, strictly if the server is strict; `lenient`: always ignores unknown
 * fields.
 */
bool rb_js_request_read(struct rb_js_request *request, const struct rb_doc_type *type, bool lenient,
                        void *doc);
/**
 * Like rb_js_request_read, but ignores a body that is neither object nor array: `doc` is
 * initialised, and the result is true.
 */
bool rb_js_request_read_optional(struct rb_js_request *request, const struct rb_doc_type *type,
                                 void *doc);
/** Answers with E10038 unless the body is empty or an empty object. */
bool rb_js_request_empty(struct rb_js_request *request);
/** True if the body is empty or an object without members. */
bool rb_js_body_is_empty(struct rb_slice body);
bool rb_js_request_enabled(struct rb_js_request *request);
struct rb_js_stream *rb_js_request_stream(struct rb_js_request *request);
struct rb_js_consumer *rb_js_request_consumer(struct rb_js_request *request);
/** The request's arena, created on first use; NULL: answered. */
struct rb_arena *rb_js_request_arena(struct rb_js_request *request);
/**
 * The change to pass to a stream or consumer; `finish` is called with outcomes that are not errors.
 */
struct rb_js_change *rb_js_request_change(struct rb_js_request *request, rb_js_finish finish);
/** True if "Nats-Required-Api-Level" is higher than this server's level. */
bool rb_js_level_refused(struct rb_slice headers);

/* Handlers by file */
void rb_js_api_info(struct rb_js_request *request);
void rb_js_api_account_purge(struct rb_js_request *request);
/**
 * Takes a purge message in the account itself; ignores it unless the system account requested the
 * purge.
 */
void rb_js_api_purge_here(struct rb_js_account *account, struct rb_slice body);
void rb_js_purges_init(struct rb_js_api *api);
void rb_js_purges_end(struct rb_js_api *api);
void rb_js_api_stream_create(struct rb_js_request *request);
void rb_js_api_stream_update(struct rb_js_request *request);
void rb_js_api_stream_names(struct rb_js_request *request);
void rb_js_api_stream_list(struct rb_js_request *request);
void rb_js_api_stream_info(struct rb_js_request *request);
void rb_js_api_stream_delete(struct rb_js_request *request);
void rb_js_api_stream_purge(struct rb_js_request *request);
void rb_js_api_message_get(struct rb_js_request *request);
void rb_js_api_message_delete(struct rb_js_request *request);
void rb_js_api_consumer_create(struct rb_js_request *request);
void rb_js_api_consumer_create_legacy(struct rb_js_request *request);
void rb_js_api_consumer_create_durable(struct rb_js_request *request);
void rb_js_api_consumer_names(struct rb_js_request *request);
void rb_js_api_consumer_list(struct rb_js_request *request);
void rb_js_api_consumer_info(struct rb_js_request *request);
void rb_js_api_consumer_delete(struct rb_js_request *request);
void rb_js_api_consumer_pause(struct rb_js_request *request);
void rb_js_api_consumer_unpin(struct rb_js_request *request);
void rb_js_api_consumer_reset(struct rb_js_request *request);
void rb_js_api_stream_stepdown(struct rb_js_request *request);
void rb_js_api_consumer_stepdown(struct rb_js_request *request);
void rb_js_api_meta_stepdown(struct rb_js_request *request);
void rb_js_api_server_remove(struct rb_js_request *request);
void rb_js_api_server_evacuate(struct rb_js_request *request);
void rb_js_api_peer_remove(struct rb_js_request *request);
void rb_js_api_cancel_move(struct rb_js_request *request);
void rb_js_api_consumer_peer_remove(struct rb_js_request *request);
void rb_js_api_move(struct rb_js_request *request);
void rb_js_api_stream_rescue(struct rb_js_request *request);
void rb_js_api_meta_rescue(struct rb_js_request *request);
void rb_js_api_forward(struct rb_js_request *request);
/** Sends the answer to a request that was forwarded. */
void rb_js_forward_answer(const struct rb_js_request *request, struct rb_slice answer);
/** Begins a request that the system account's home has forwarded (forward.c). */
void rb_js_api_take_forwarded(struct rb_js_account *account, struct rb_slice subject,
                              struct rb_slice reply, struct rb_slice client, struct rb_slice body);
void rb_js_api_backup(struct rb_js_request *request);
void rb_js_api_restore(struct rb_js_request *request);
/**
 * Proposes to delete a message. For the newest of a counter, the message before it is read first.
 * RB_ERR_BUSY: that takes a while; call again after `wait`. RB_ERR_MEMORY: nothing was proposed.
 * Otherwise change->done follows, maybe before return.
 */
RB_MUST_CHECK enum rb_err rb_js_message_remove(struct rb_js_stream *stream, uint64_t seq,
                                               bool erase, struct rb_msgstore_wait *wait,
                                               struct rb_js_change *change);
/** Ends direct gets in progress of a stream (NULL: of the whole account). */
void rb_js_gets_end(struct rb_js_api *api, const struct rb_js_stream *stream);
void rb_js_message_gets_end(struct rb_js_api *api, const struct rb_js_stream *stream);
/** Answers a direct get; `subject`: the part of its subject after the stream's name, or empty. */
void rb_js_direct_request(struct rb_js_stream *stream, struct rb_slice subject,
                          const struct rb_msg *msg);
void rb_js_directs_init(struct rb_js_api *api);
/** Lets a mirror begin or cease to answer for its origin, if that has gone or come. */
void rb_js_direct_stand_in(struct rb_js_stream *stream);
void rb_js_directs_close(struct rb_js_api *api);
void rb_js_transfers_end(struct rb_js_api *api, const struct rb_js_stream *stream);

/* Documents (documents.c) */
struct rb_js_info_options {
    bool dynamic_metadata, cluster;    /* in a cluster, all infos have the latter */
    bool no_domain;                    /* leaves out the domain, as answers to CREATE do */
    bool alternates;                   /* as STREAM.INFO has them */
    struct rb_slice subjects, deleted; /* lists as JSON; empty: without */
};
void rb_js_write_info(struct rb_out *out, struct rb_js_stream *stream,
                      const struct rb_js_info_options *options);
/** Writes the state of a stream: {...}. */
void rb_js_write_state(struct rb_out *out, struct rb_js_stream *stream,
                       const struct rb_js_info_options *options);
/** What an account uses, on this server or in its whole cluster. */
struct rb_js_account_figures {
    int64_t memory, storage, reserved_memory, reserved_storage;
    uint64_t streams, consumers, api_total, api_errors;
};
void rb_js_write_account_figures(struct rb_out *out, const struct rb_js_account *account,
                                 const struct rb_js_account_figures *figures);
/** Identity of this incarnation of the stream: 8 letters and digits. */
void rb_js_stream_identity(const struct rb_js_stream *stream, char out[9]);
/** Adds quoted base64, as in JSON. */
void rb_out_base64(struct rb_out *out, struct rb_slice bytes);

/* Clusters */

/**
 * validate.c: the meta leader decides about a stream of the cluster. The requests come as far as those on a
 * single server before a stream is made, changed or deleted.
 */
void rb_js_validate_create(struct rb_js_request *request, struct rb_js_stream_config *config);
void rb_js_validate_update(struct rb_js_request *request, struct rb_js_stream_config *config);
void rb_js_validate_delete(struct rb_js_request *request);
void rb_js_validate_restore(struct rb_js_request *request,
                            const struct rb_js_stream_config *config);
/** restore.c: begins to restore a stream that was made for that, and whose leader is here. */
void rb_js_restore_here(struct rb_js_request *request, struct rb_js_stream *stream);
/** cluster_list.c: names, or infos of the streams; `subject` empty: of all. */
void rb_js_cluster_list(struct rb_js_request *request, struct rb_slice subject, uint64_t offset,
                        bool infos);
/** usage.c */
void rb_js_cluster_account_info(struct rb_js_request *request);

/** responder.c: none of the stream's servers is there. */
bool rb_js_all_offline(struct rb_js *js, const struct rb_js_assignment *assignment);
/** responder.c: begins a request that every server of the cluster received. One of them answers it. */
void rb_js_choose_responder(struct rb_js_request *request);

/** follow.c: looks after replicas whose leader is not here, from now on. */
void rb_js_follow(struct rb_js_api *api);
/**
 * Tells that the stream and its consumers have no leader, at most each ten seconds. `left`: advisories that
 * may still be sent in this turn.
 */
void rb_js_advise_lost(struct rb_js_stream *stream, uint32_t *left);

/** The servers of the cluster, this one first. */
struct rb_js_servers {
    struct rb_js_server *items;
    uint32_t count, cap;
};
/** False: memory refused, and none are listed. Always close it. */
bool rb_js_servers_open(struct rb_js *js, struct rb_js_servers *ret_servers);
void rb_js_servers_close(struct rb_js *js, struct rb_js_servers *servers);
/** NULL: not known. */
const struct rb_js_server *rb_js_server_named(const struct rb_js_servers *servers,
                                              struct rb_slice name);
/** Writes `,"cluster":{...}` for a stream, or for its `consumer` if that is not empty. */
void rb_js_write_cluster(struct rb_out *out, const struct rb_js_stream *stream,
                         struct rb_slice consumer);
/** Writes `,"alternates":[...]`: the stream and its mirrors in the cluster; nothing without mirrors. */
void rb_js_write_alternates(struct rb_out *out, const struct rb_js_stream *stream);
/** Writes `,"replicas":[...]` with this server among them, or nothing if there are none. */
void rb_js_write_replicas(struct rb_out *out, const struct rb_js_stream *stream);
/** The same of the meta group. */
void rb_js_write_meta_replicas(struct rb_out *out, struct rb_js *js);

/* Advisories (advisories.c) */
void rb_js_advise_audit(struct rb_js_request *request, struct rb_slice response);
void rb_js_advise_limit(struct rb_js_account *account, uint64_t dropped);
enum rb_js_transfer_event {
    RB_JS_BACKUP_CREATE,
    RB_JS_BACKUP_COMPLETE,
    RB_JS_RESTORE_CREATE,
    RB_JS_RESTORE_COMPLETE,
};
void rb_js_advise_transfer(struct rb_js_account *account, enum rb_js_transfer_event event,
                           struct rb_slice stream, const struct rb_out *members);
