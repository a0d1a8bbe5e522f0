/* resolver_inside.h - shared by the files of the resolver. */
#pragma once

#include <pthread.h>

#include "auth/nkey.h"
#include "base/duration.h"
#include "base/list.h"
#include "base/map.h"
#include "jwt/account.h"
#include "ringbus/log.h"
#include "server/config/config.h"
#include "server/node/node.h"
#include "server/resolver/directory.h"
#include "server/resolver/resolver.h"

#define RB_RESOLVER_NEVER UINT64_MAX
#define RB_RESOLVER_GREET_NS (RB_SECOND_NS / 2) /* for the interest of a new server to arrive */
#define RB_RESOLVER_FETCHERS 8
#define RB_RESOLVER_PULLS_MAX 16 /* for one comparison */

struct rb_resolver_job;
struct rb_resolver_worker;

/** Takes the job: frees it, or passes it on. */
typedef void rb_resolver_run(struct rb_resolver *resolver, struct rb_resolver_job *job);

/** Freed with free(); its texts lie behind it. */
struct rb_resolver_job {
    struct rb_list link;
    rb_resolver_run *run;
    size_t bytes;
    struct rb_claims_msg msg; /* its `account` is `account` below, once that is known to be a key */
    char account[RB_NKEY_ID_LEN_MAX + 1];
    uint32_t shard; /* of a login */
    uint64_t cid;
    bool loaded; /* when the message came, its account had a JWT in force, issued at `issued_s` */
    int64_t issued_s;
    bool failed; /* `text` is a reason */
    char text[RB_JWT_WHY_MAX + 128];
};

/* worker.c */

struct rb_resolver_worker {
    struct rb_resolver *resolver;
    const char *name;
    /** Runs after each batch of jobs, and at the time that it has returned. NULL: nothing does. */
    uint64_t (*turn)(struct rb_resolver *resolver, uint64_t now_ns);
    uint32_t batch, thread_max;
    /** The configuration in force; only for a worker with `turn`, on its thread. */
    const struct rb_config *config;

    pthread_mutex_t lock; /* for the rest */
    pthread_cond_t changed;
    struct rb_list jobs;
    size_t bytes;
    pthread_t threads[RB_RESOLVER_FETCHERS];
    uint32_t thread_count, idle_count, job_count;
    bool open, stopping;
};

void rb_worker_init(struct rb_resolver_worker *worker);
/** Lets threads run; until then jobs wait. */
void rb_worker_open(struct rb_resolver_worker *worker);
/** Takes `job`, also if it is NULL or the worker stops. `first`: before those that wait. */
bool rb_worker_pass(struct rb_resolver_worker *worker, struct rb_resolver_job *job,
                    rb_resolver_run *run, bool first);
/** True if so much waits that messages have to be refused. */
bool rb_worker_is_full(struct rb_resolver_worker *worker);
void rb_worker_stop(struct rb_resolver_worker *worker);
void rb_worker_deinit(struct rb_resolver_worker *worker);

/* The loader's state (loader.c, loader_apply.c) */

/**
 *  IDLE --is needed--> QUEUED --no file, or a URL--> AWAY --answer, or time-out--> IDLE
 *                         `--preload or file, or none can come---------------------^
 */
enum rb_fetch_state { RB_FETCH_IDLE, RB_FETCH_QUEUED, RB_FETCH_AWAY };

/** An account that is in use or wanted. */
struct rb_resolver_entry {
    char name[RB_NKEY_ID_LEN_MAX + 1];
    bool awaited;   /* not only by a login: it stays without a JWT, and is asked for again */
    bool imported;  /* an account was linked with it as it is, or without it */
    bool changed;   /* since the last scan for its importers */
    bool known;     /* a JWT of it was seen, even if it was refused */
    bool announced; /* the JetStream cluster has loaded it, or has had its time */
    bool denied,
        confirmed; /* since a cache's last lookup, a server has lacked it; one has had it */
    enum rb_fetch_state state;
    uint32_t id;                  /* holds a count; RB_ACCOUNT_NONE: none */
    uint32_t failures, answers;   /* fetches that failed in a row; empty answers to this one */
    uint32_t waiter_count, visit; /* jobs in loader->waiters; the last search that came here */
    const struct rb_policy *read; /* NULL: it has no JWT */
    char *why;                    /* allocated: of the last fetch that failed */
    uint64_t fetch_ns;            /* AWAY: the time-out. IDLE: the next lookup, or NEVER */
    uint64_t fetched_ns;          /* the end of the last one */
    uint64_t announce_ns;         /* the time-out of its announcement; 0: none was sent */
    int64_t link_s;               /* when it has to be linked again; 0: never */
    struct rb_list queued, dirty;
    struct rb_resolver_entry *next_seen; /* of a search */
};

struct rb_loader {
    struct rb_map entries;
    struct rb_list queued, dirty; /* entries to be fetched; to be given to the shards */
    struct rb_list waiters;       /* jobs that run when their account is ready */
    uint32_t away_count, visit;
    bool exporter_changed;
    uint64_t due_ns; /* no entry has an earlier time */
    int64_t due_s;   /* the same for link_s; 0: none has any */
    struct rb_log_limit log_limit;
};

/* The writer's state (writer.c) */

struct rb_jwt_writer {
    struct rb_jwt_tally tally;
    uint64_t sweep_ns, sync_ns;
    bool compares; /* a COMPARE follows when the PACK is answered */
    uint32_t pulled_count;
    uint8_t pulled[RB_RESOLVER_PULLS_MAX][RB_JWT_HASH_BYTES]; /* since the last COMPARE */
    struct rb_log_limit log_limit;
};

struct rb_resolver {
    struct rb_node *node;
    const struct rb_resolver_host *host;
    struct rb_log *log;
    struct rb_env env; /* only its clocks are used */
    enum rb_resolver_type type;
    struct rb_jwt_directory directory;
    struct rb_resolver_worker loading, writing, fetching;
    struct rb_loader loader;
    struct rb_jwt_writer writer;
    pthread_mutex_t lock; /* for the rest */
    pthread_cond_t changed;
    uint64_t configured_count; /* calls of rb_resolver_configure that are done */
    bool stopping;
};

static inline bool rb_resolver_has_files(const struct rb_resolver *resolver)
{
    return resolver->type == RB_RESOLVER_FULL || resolver->type == RB_RESOLVER_CACHE;
}

/* resolver.c */

/** Copies the message. NULL: no memory. */
struct rb_resolver_job *rb_resolver_job_of(const struct rb_claims_msg *msg);
int64_t rb_resolver_now_s(const struct rb_resolver *resolver);
bool rb_resolver_is_system(const struct rb_config *config, const char *account);
/** True if a cache has had the file for its `ttl`. */
bool rb_resolver_is_aged(const struct rb_resolver *resolver, const struct rb_config *config,
                         const struct rb_jwt_file *file);
/** Publishes `body` on `subject` in the system account; nothing for an empty subject. */
void rb_resolver_publish(struct rb_resolver *resolver, struct rb_slice subject,
                         struct rb_slice body);
/** Calls host->ask on shard 0. */
void rb_resolver_ask(struct rb_resolver *resolver, enum rb_claims_kind kind,
                     struct rb_slice account, struct rb_slice body);
/** Ends rb_resolver_configure. */
rb_resolver_run rb_resolver_configured;

/* requests.c */

/** Sets the outcome of a request: `what`, and if it has failed `why`. */
void rb_request_conclude(struct rb_resolver_job *job, const char *what, const char *why);
/** Logs and publishes that outcome. */
rb_resolver_run rb_request_answer;
/** On the loader: the first step of a message. */
rb_resolver_run rb_request_begin;
/** Reads a JWT that is to be used from now on. `account` empty: any. NULL: it is refused. */
struct rb_policy *rb_request_read(const struct rb_resolver *resolver,
                                  const struct rb_config *config, struct rb_slice account,
                                  struct rb_slice token, char why[RB_JWT_WHY_MAX]);
/** False: `held` must stay in force. Of two from the same second a push wins. NULL: none is held. */
bool rb_request_may_replace(const struct rb_policy *read, const struct rb_policy *held, bool pushed,
                            char why[RB_JWT_WHY_MAX]);

/* loader.c: on the loader */

void rb_loader_init(struct rb_loader *loader);
void rb_loader_deinit(struct rb_resolver *resolver);
uint64_t rb_loader_turn(struct rb_resolver *resolver, uint64_t now_ns);
/** NULL: the account is neither in use nor wanted. */
struct rb_resolver_entry *rb_loader_find(const struct rb_loader *loader, struct rb_slice account);
void rb_loader_mark_dirty(struct rb_loader *loader, struct rb_resolver_entry *entry);
/** Frees an entry that nothing needs. */
void rb_loader_tidy(struct rb_loader *loader, struct rb_resolver_entry *entry);
/** Loads the job's account, then runs `then`. */
void rb_loader_want(struct rb_resolver *resolver, struct rb_resolver_job *job,
                    rb_resolver_run *then);
rb_resolver_run rb_loader_take_want, rb_loader_configure, rb_loader_greet;
/** The job's account has the JWT in its body; the answer follows when the shards have it. */
rb_resolver_run rb_loader_take_push;
/** The same without an answer; if the job has failed, the account's fetch has. */
rb_resolver_run rb_loader_take_fetched;
rb_resolver_run rb_loader_take_deleted;
/** Another server lacks the job's account, or has given an unusable JWT. */
rb_resolver_run rb_loader_take_absent;

/* loader_apply.c: on the loader */

/** Gives the shards all accounts that have changed, then runs the jobs that have waited for that. */
void rb_loader_apply(struct rb_resolver *resolver, uint64_t now_ns);
/** Runs `then` after the next rb_loader_apply. */
void rb_loader_after_apply(struct rb_resolver *resolver, struct rb_resolver_job *job,
                           rb_resolver_run *then);
rb_resolver_run rb_loader_answer_login, rb_loader_answer_load, rb_loader_take_loaded;

/* writer.c, deletions.c: on the writer */

uint64_t rb_jwt_writer_turn(struct rb_resolver *resolver, uint64_t now_ns);
rb_resolver_run rb_jwt_writer_configure, rb_jwt_writer_greet, rb_jwt_writer_push,
    rb_jwt_writer_merge, rb_jwt_writer_list, rb_jwt_writer_pack, rb_jwt_writer_delete,
    rb_jwt_writer_take_deleted, rb_jwt_writer_compare, rb_jwt_writer_pull;
/** True if the account was deleted after that JWT was issued; other servers are told so. */
bool rb_jwt_writer_is_deleted(struct rb_resolver *resolver, const struct rb_jwt *jwt);
/** Tells other servers of all deletions. */
void rb_jwt_writer_tell_deletions(struct rb_resolver *resolver);
/** Call after each message of a long series, so that shard 0 keeps up. */
void rb_jwt_writer_pace(struct rb_resolver *resolver, uint32_t *count);

static inline const struct rb_config_resolver *
rb_jwt_writer_options(const struct rb_resolver *resolver)
{
    return resolver->writing.config->lists->resolver;
}

/* fetch.c */

/**
 * Gets `options->url` with `account` behind it. Returns the allocated body; NULL: `why` has the
 * reason.
 */
char *rb_fetch_url(const struct rb_config_resolver *options, const char *account, size_t *ret_len,
                   char why[RB_JWT_WHY_MAX]);
/** On a fetcher; passes the result to the loader. */
rb_resolver_run rb_fetch_account;
