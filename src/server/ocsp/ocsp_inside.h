/* ocsp_inside.h - shared by the files of this folder.
 *
 *   handshake (helper thread) --no current response--> query --> [queue] --> thread: HTTP, verify
 *        ^------------------------ its job is submitted again <--------------------'
 *
 * 1. `lock` guards the queue, the staples' responses and the cache. A shard takes it in rb_tls_wait,
 *    so nobody holds it during I/O or cryptography.
 * 2. Shards and helper threads never wait for a responder; only this folder's threads do.
 * 3. A response counts only after rb_ocsp_verify, also one from the cache or from a file.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include <openssl/ocsp.h>
#include <openssl/sha.h>

#include "base/list.h"
#include "base/map.h"
#include "ringbus/env.h"
#include "server/ocsp/ocsp.h"
#include "tls/status.h"

#define RB_OCSP_RESPONSE_BYTES_MAX (60u << 10) /* fits an extension of TLS, and a block of S2 */
#define RB_OCSP_THREADS_MAX 1024
#define RB_OCSP_RESPONDER_SLOTS 256
#define RB_OCSP_ERROR_MAX 384

enum rb_ocsp_fault {
    RB_OCSP_FINE,
    RB_OCSP_UNREACHABLE,
    RB_OCSP_UNASKED,   /* the server lacked the means to ask */
    RB_OCSP_MALFORMED, /* or about another certificate, or wrongly signed */
    RB_OCSP_DELEGATION,
    RB_OCSP_OUTDATED, /* or not yet valid */
};

/** What a response says. `status` and `next_update_s` hold for FINE and OUTDATED. */
struct rb_ocsp_answer {
    enum rb_ocsp_fault fault;
    int status;            /* V_OCSP_CERTSTATUS_* */
    int64_t next_update_s; /* since 1970; 0: unset */
    char error[RB_OCSP_ERROR_MAX];
};

/** A certificate, and how to ask about it. */
struct rb_ocsp_question {
    X509 *cert, *issuer;
    char *urls; /* with a blank behind each */
    struct rb_ocsp_times times;
    uint8_t fingerprint[SHA256_DIGEST_LENGTH];
};

struct rb_ocsp_responder {
    uint32_t pending_count, running_count;
    int64_t answered_ns;    /* 0: never */
    bool crowded, narrowed; /* until nothing is pending; see query.c */
};

/** A question on its way to a responder. Counted; embedded in a staple or a peer's look-up. */
struct rb_ocsp_query {
    struct rb_ocsp *ocsp;
    atomic_uint hold_count;
    struct rb_ocsp_question question; /* owned */
    bool own;                         /* for a staple */
    void (*run)(struct rb_ocsp_query *query);
    void (*destroy)(struct rb_ocsp_query *query);
    /* Under the lock: */
    struct rb_list link;
    struct rb_ocsp_responder *responder;
    bool pending, repeats;
    uint32_t repeat_count;
    int64_t since_ns;
    struct rb_job *waiting;
};

/** An own certificate with its response. All contexts of one configuration share it. */
struct rb_ocsp_staple {
    struct rb_ocsp_query query;
    struct rb_list link; /* in `staples` or `next_staples`, with a count */
    char *cert_file;     /* for the log */
    char *path;          /* of the response's file; NULL: there is no store directory */
    uint32_t kinds;      /* bits by enum rb_ocsp_kind */
    bool vital;          /* any status but "good" ends the server */
    /* Under the lock: */
    uint8_t *der; /* NULL: none yet */
    size_t der_len;
    struct rb_ocsp_answer answer;       /* of `der` */
    char error[RB_OCSP_ERROR_MAX + 32]; /* of the last renewal */
    int64_t due_ns;
    bool announced; /* its configuration is or was in force */
    bool scheduled; /* the renewal under way is the timer's, so its failure is logged */
};

struct rb_ocsp_cache {
    pthread_mutex_t file_lock; /* taken before `lock`; also guards `directory` */
    char *directory;           /* NULL: there is no cache */
    /* Under the lock: */
    struct rb_map entries;
    struct rb_list revoked, others; /* the one used last at the end */
    size_t bytes;
    struct rb_ocsp_cache_stats stats;
    bool dirty, preserve_revoked;
    int64_t interval_ns, due_ns;
};

struct rb_ocsp {
    struct rb_ocsp_options options;
    struct rb_env env;
    atomic_bool canceled;
    struct rb_tls_context *https; /* for responders: trusts the machine's authorities */
    atomic_int
        spare_fd; /* makes way for a request when clients have all other descriptors; -1: none */
    _Atomic int64_t served_ns; /* when the last request that was not starved ended */
    /* Of the thread that starts or reloads: */
    const struct rb_config *next; /* NULL: nothing is being prepared */
    const _Atomic bool *cancel;
    struct rb_list next_staples;
    bool next_checks_peers, committed;

    pthread_mutex_t lock;
    pthread_cond_t queued, changed;
    int cancel_fd;          /* readable once canceled; -1: nothing has needed OCSP yet */
    pthread_t timer, ended; /* a thread that ends joins the one that ended before it */
    bool has_ended;
    uint32_t thread_count, threads_wanted;
    struct rb_list queue;
    struct rb_ocsp_responder
        responders[RB_OCSP_RESPONDER_SLOTS]; /* by the hash of a question's URLs */
    struct rb_list staples;
    struct rb_map lookups; /* pending ones */
    struct rb_ocsp_cache cache;
};

/** What a TLS context has of all this. */
struct rb_ocsp_binding {
    struct rb_tls_status status;
    struct rb_ocsp *ocsp;
    enum rb_ocsp_kind kind;
    bool dials;
    struct rb_config_ocsp_peer peer;
    char *urls; /* in place of those in the certificates of routes and gateways; NULL: none */
    struct rb_ocsp_staple *staples[RB_TLS_CERTS_MAX + 1]; /* hold counts; NULL: not stapled */
};

static inline int64_t rb_ocsp_now_ns(const struct rb_ocsp *ocsp)
{
    return (int64_t)ocsp->env.now_ns(ocsp->env.ctx);
}

static inline int64_t rb_ocsp_wall_ns(const struct rb_ocsp *ocsp)
{
    return (int64_t)ocsp->env.wall_ns(ocsp->env.ctx);
}

/** As nats-server's log and events name it. */
static inline const char *rb_ocsp_kind_text(enum rb_ocsp_kind kind)
{
    return kind == RB_OCSP_ROUTER    ? "Router"
           : kind == RB_OCSP_GATEWAY ? "Gateway"
           : kind == RB_OCSP_LEAF    ? "Leafnode"
                                     : "Client";
}

/* ocsp.c */
/** Starts the timer, unless it runs. RB_ERR_LIMIT, RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_ocsp_open(struct rb_ocsp *ocsp);

/* response.c */
/** Returns `fault`, which `answer` has too, with the text. */
__attribute__((format(printf, 3, 4))) enum rb_ocsp_fault
rb_ocsp_fail(struct rb_ocsp_answer *answer, enum rb_ocsp_fault fault, const char *format, ...);
/** Checks form, certificate ID, signature, signer and times. Source: RFC 6960, 3.2 and 4.2.2.2. */
enum rb_ocsp_fault rb_ocsp_verify(const struct rb_ocsp_question *question, struct rb_slice der,
                                  int64_t wall_ns, struct rb_ocsp_answer *ret_answer);
/** RFC 3339; Go's zero time for 0. `out` has RB_TIME_TEXT_MAX bytes. */
const char *rb_ocsp_time_text(int64_t seconds, char *out);

/* fetch.c */
/** Joins the http and https URLs among `urls`, or among the certificate's if `count` is 0. NULL: no memory. */
char *rb_ocsp_join_urls(const char *const *urls, uint32_t count, X509 *cert);
/**
 * Asks the responders in their order, and blocks. For an `own` certificate it tries POST before GET,
 * and the next responder after a faulty response, too. Returns the response, for free(), if the
 * answer is FINE; else NULL.
 */
uint8_t *rb_ocsp_fetch(const struct rb_ocsp_query *query, size_t *ret_len,
                       struct rb_ocsp_answer *ret_answer);
/** Opens `spare_fd` if it is closed and a descriptor is free. */
void rb_ocsp_keep_spare(struct rb_ocsp *ocsp);
/** False: it was closed already. */
bool rb_ocsp_free_spare(struct rb_ocsp *ocsp);

/* query.c */
/** Starts a thread that takes no signal. */
bool rb_ocsp_thread_start(pthread_t *thread, void *(*run)(void *ocsp), struct rb_ocsp *ocsp);
/** After the cancellation: waits for the threads of queries. */
void rb_ocsp_threads_join(struct rb_ocsp *ocsp);
/** Takes the question's `urls`, and holds its certificates. One count. */
void rb_ocsp_query_init(struct rb_ocsp_query *query, struct rb_ocsp *ocsp,
                        const struct rb_ocsp_question *question);
struct rb_ocsp_query *rb_ocsp_query_hold(struct rb_ocsp_query *query);
void rb_ocsp_query_release(struct rb_ocsp_query *query); /* NULL is allowed */
/** Queues it unless it is pending; the caller holds the lock. False: canceled, or there is no thread. */
bool rb_ocsp_query_begin(struct rb_ocsp_query *query);
/**
 * For a peer's `run`, with the lock: notes whether the responder was reached. True: the failure does
 * not count, and the query will run again.
 */
bool rb_ocsp_query_repeats(struct rb_ocsp_query *query, bool reached);
void rb_ocsp_query_wait(struct rb_ocsp_query *query, struct rb_job *job);

/* staple.c */
/** Gives `binding` the staple that the mode asks for, of the context's certificate at `index`. */
[[nodiscard]] enum rb_err rb_ocsp_staple_attach(struct rb_ocsp_binding *binding,
                                                const struct rb_tls_context *context,
                                                uint32_t index, const char *cert_file, char *error);
/** Logs its status, and schedules its renewal. */
void rb_ocsp_staple_announce(struct rb_ocsp_staple *staple);
enum rb_tls_result rb_ocsp_staple_prepare(struct rb_tls_status *status, struct rb_tls_check *check);
uint8_t *rb_ocsp_staple_copy(struct rb_tls_status *status, uint32_t index, size_t *ret_len);

/* peer.c */
void rb_ocsp_lookups_init(struct rb_map *lookups);
enum rb_tls_result rb_ocsp_judge(struct rb_tls_status *status, struct rb_tls_check *check);

/* cache.c */
void rb_ocsp_cache_init(struct rb_ocsp_cache *cache);
/** Puts `options` in force (NULL: no cache). Saves and loads if the directory is another. */
void rb_ocsp_cache_configure(struct rb_ocsp *ocsp, const struct rb_config_ocsp *options);
/** Writes the file if anything has changed. */
void rb_ocsp_cache_save(struct rb_ocsp *ocsp);
/** True if there is a current response. Else *ret_was_revoked tells of an outdated one. */
bool rb_ocsp_cache_get(struct rb_ocsp *ocsp, const struct rb_ocsp_question *question,
                       struct rb_ocsp_answer *ret_answer, bool *ret_was_revoked);
void rb_ocsp_cache_put(struct rb_ocsp *ocsp, const struct rb_ocsp_question *question,
                       const struct rb_ocsp_answer *answer, struct rb_slice der);

/* cache_file.c */
/** A cached response. Immutable but for its count and link. */
struct rb_ocsp_entry {
    atomic_uint hold_count;
    struct rb_list link;
    uint8_t fingerprint[SHA256_DIGEST_LENGTH];
    int status;
    char cached_at[32], expires[32]; /* for people who read the file */
    struct rb_slice der, subject;    /* in `bytes` */
    uint8_t bytes[];
};
/** Copies `model` and what it points to; one count. NULL: no memory. */
struct rb_ocsp_entry *rb_ocsp_entry_copy(const struct rb_ocsp_entry *model);
/** Gives each entry of the directory's file to `take`. A missing file is empty. */
void rb_ocsp_cache_file_read(struct rb_ocsp *ocsp, const char *directory,
                             void (*take)(struct rb_ocsp *ocsp, struct rb_ocsp_entry *entry));
/** False: errno says why not. */
bool rb_ocsp_cache_file_write(const char *directory, struct rb_ocsp_entry *const *entries,
                              size_t count);
/** Replaces a file so that a crash leaves the old or the new one. False: errno says why not. */
bool rb_ocsp_file_replace(const char *path, struct rb_slice bytes);
