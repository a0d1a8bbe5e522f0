/* request.h - a request to $JS.API in progress: its endpoint, its document, its answer, and what it
 * waits for.
 *
 *   rb_js_request_create() -> barrier.h -> the handler of its endpoint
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
#include "js/replica/replica.h"
#include "js/request/documents.h"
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

struct rb_js_endpoint;
struct rb_js_gather;
struct rb_js_request;

/** Begins every struct that waits for a message's body; wait.owner points to it. */
struct rb_js_body_wait {
    struct rb_msgstore_wait wait;
    void (*loaded)(struct rb_js_body_wait *wait);
};
static inline void rb_js_body_wait_init(struct rb_js_body_wait *wait,
                                        void (*loaded)(struct rb_js_body_wait *wait))
{
    wait->loaded = loaded;
    wait->wait.owner = wait;
    wait->wait.tag = RB_JS_WAIT_API;
}
/** Begins every struct that has a timer of kind RB_JS_TIMER_API. */
struct rb_js_api_timed {
    struct rb_timer timer;
    void (*fired)(struct rb_js_api_timed *timed);
};

typedef void (*rb_js_finish)(struct rb_js_request *request, struct rb_js_stream *stream,
                             const struct rb_js_outcome *outcome);

struct rb_js_request {
    struct rb_list link; /* account->requests.all */
    struct rb_js *js;
    struct rb_js_account *account; /* NULL: deleted while a change was under way */
    const struct rb_js_endpoint *endpoint;
    struct rb_slice subject, path; /* without a domain; its part behind "$JS.API." */
    struct rb_slice name, consumer,
        rest; /* parts of the subject: stream, consumer, the rest or the account */
    struct rb_slice reply, headers, body; /* copies, as all slices here */
    struct rb_slice client;               /* ClientInfo as JSON; empty: not known */
    struct rb_slice alternates; /* rb_js_write_alternates() in the account's home, if `handed` */
    bool handed;                /* the account's home got it, and has handed it to this one */
    uint32_t shard;             /* of its connection */
    uint64_t ticket;            /* control/admit.c; 0: none */
    uint64_t fence;             /* control/handoff.c, with the homes that have yet to pass it */
    uint32_t fence_count;
    struct rb_list behind; /* by barrier.link: the requests that share its fence, or the next one */
    struct rb_arena *arena; /* of documents; made when needed */
    struct rb_js_barrier barrier;
    void (*after_pause)(
        struct rb_js_request *request); /* control/pause.h; NULL: it waits for none */
    /* control/responder.c: in a cluster, until it is known who answers */
    struct rb_js_api_timed timed;
    struct rb_js_read read;
    uint64_t since_ns;
    uint32_t last_looks;                               /* since it has waited for long enough */
    struct rb_js_gather *gather;                       /* asks other servers; NULL: it does not */
    void (*end_gather)(struct rb_js_request *request); /* set with it */
    bool proposes;       /* to the meta group: it must not be freed before the outcome */
    bool elected;        /* control/responder.c: this server was, when it came */
    bool left_here;      /* control/responder.c: the others may take this server for the leader */
    bool leaderless;     /* about a stream without a leader: this replica answers */
    bool denies_letters; /* its sender may not name the stream for dead letters that it names */
    bool of_system;      /* the system account asked, and gets the answer */
    bool lacks_memory;   /* its payload is gone; the server that is to answer it refuses it */
    /* control/pass_on.c */
    bool passed;     /* the former meta leader has sent this copy */
    bool paired;     /* it was compared with the other copies */
    bool unbegun;    /* no leader has carried it out, however long it waits */
    bool holds_lead; /* it counts in meta_lead.request_count */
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
    RB_JS_OF_REPLICA = 2048,   /* a replica answers if its stream has no leader */
    RB_JS_MAKES = 4096,        /* a stream */
    RB_JS_FREES = 8192,        /* may free subjects or room for other streams */
    RB_JS_GATHERS = 16384,     /* asks homes and servers for a page of infos */
    RB_JS_REMOVES = 32768,     /* messages, by one command that checks the request again */
};
/** js->api.endpoints is a table of these; its last one has no `run`. */
struct rb_js_endpoint {
    const char *subject; /* the part after "$JS.API."; '*' and a final '>' */
    const char *type;    /* without io.nats.jetstream.api.v1. and _response */
    const char *tail;    /* members that error responses have, too */
    uint32_t flags;
    void (*run)(struct rb_js_request *request); /* NULL: the system account has no streams */
};
/** The endpoint for a subject behind "$JS.API."; NULL: there is none. */
const struct rb_js_endpoint *rb_js_endpoint_find(const struct rb_js *js, struct rb_slice path,
                                                 bool system);

/** What a request is made of; all is copied. */
struct rb_js_request_parts {
    struct rb_slice path; /* subject behind "$JS.API." */
    struct rb_slice reply, payload, client, alternates;
    uint32_t header_len;
    bool of_system, lacks_memory;
};
/** Its handler runs once request->barrier is added and reached. NULL: memory refused. */
struct rb_js_request *rb_js_request_create(struct rb_js_account *account,
                                           const struct rb_js_endpoint *endpoint,
                                           const struct rb_js_request_parts *parts);
/** The same for a client's request, within its account's limits. NULL: it is refused or dropped. */
struct rb_js_request *rb_js_request_receive(struct rb_js_account *account,
                                            const struct rb_js_endpoint *endpoint,
                                            const struct rb_js_request_parts *parts);
/** Counts a request that gets no answer; an advisory tells of those once a second at most. */
void rb_js_request_dropped(struct rb_js_account *account);
/** Frees a request that the server cannot keep. A single server that lacks memory answers 10023; otherwise it is dropped. */
void rb_js_request_give_up(struct rb_js_request *request);
/**
 * A request about a stream that another server of the cluster received and validated, to be answered
 * here. `type`: of the response, as endpoints have it. NULL: memory refused, or no such type.
 */
struct rb_js_request *rb_js_request_validated(struct rb_js_account *account, struct rb_slice type,
                                              struct rb_slice stream, struct rb_slice reply,
                                              struct rb_slice client);
/** Frees a request without an answer. */
void rb_js_request_free(struct rb_js_request *request);
/** Frees the account's requests; those with a change under way are freed when its outcome comes. */
void rb_js_requests_end(struct rb_js_account *account);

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
/** Answers a request that made (`creates`) or changed a stream. */
void rb_js_answer_stream(struct rb_js_request *request, struct rb_js_stream *stream, bool creates,
                         bool did_create);
/** Answers {"type":"...","success":true}. */
void rb_js_answer_success(struct rb_js_request *request);

/** Answers with E10008, and keeps the request: its client stays connected to another server. */
void rb_js_answer_unknown_outcome(struct rb_js_request *request);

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
/** Like rb_js_request_read, but answers with E10003 if the body is empty or an empty object. */
bool rb_js_request_read_required(struct rb_js_request *request, const struct rb_doc_type *type,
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
/** Memory from that arena, not cleared; NULL: answered. */
void *rb_js_request_take(struct rb_js_request *request, size_t bytes);
/** Runs a first slice of `go_on` now, and the others as request->chore. */
void rb_js_request_in_slices(struct rb_js_request *request, const char *what,
                             bool (*go_on)(struct rb_chore *chore, uint32_t steps));
/** True if the name of a stream or consumer has the separator of a path. */
bool rb_js_has_separator(struct rb_slice name);
/**
 * The change to pass to a stream or consumer; `finish` is called with outcomes that are not errors.
 */
struct rb_js_change *rb_js_request_change(struct rb_js_request *request, rb_js_finish finish);
/** The `finish` of a request whose answer is a plain success. */
void rb_js_finish_success(struct rb_js_request *request, struct rb_js_stream *stream,
                          const struct rb_js_outcome *outcome);
/** True if "Nats-Required-Api-Level" is higher than this server's level. */
bool rb_js_level_refused(struct rb_slice headers);

/**
 * Proposes to delete a message. For the newest of a counter, the message before it is read first.
 * RB_ERR_BUSY: that takes a while; call again after `wait`. RB_ERR_MEMORY: nothing was proposed.
 * Otherwise change->done follows, maybe before return.
 */
[[nodiscard]] enum rb_err rb_js_message_remove(struct rb_js_stream *stream, uint64_t seq,
                                               bool erase, struct rb_msgstore_wait *wait,
                                               struct rb_js_change *change);
