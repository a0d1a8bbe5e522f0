/* s3_inside.h - shared by the files of the driver.
 *
 * 1. A job is the driver's side of a request. Only the driver's thread frees it.
 * 2. The thread touches a request's bytes only between rb_s3_borrow() and rb_s3_give_back(), one piece at a time.
 * 3. A cancellation takes the driver's lock, then the job's.
 */
#pragma once

#include <pthread.h>

#include <openssl/evp.h>

#include "base/base64.h"
#include "base/list.h"
#include "base/out.h"
#include "ringbus/env.h"
#include "storage/bucket/libcurl_inside.h"
#include "storage/bucket/s3.h"

#define RB_S3_VERBS (RB_BUCKET_LIST + 1)
#define RB_S3_MS_NS UINT64_C(1000000)

/** What the server is given to verify an upload. */
enum rb_s3_checksum { RB_S3_MD5, RB_S3_CRC32C, RB_S3_WRONG_CRC32C };

/** One HTTP request with its reply. */
struct rb_s3_attempt {
    CURL *easy; /* NULL: none is under way */
    struct curl_slist *headers;
    char error[CURL_ERROR_SIZE];
    uint64_t begun_ns;
    uint64_t moved_ns; /* when bytes last came or went */
    int64_t skew_s;    /* with which it was signed */
    uint64_t sent_bytes, received_bytes;
    uint32_t upload_offset;
    uint64_t
        buffered_bytes; /* the most that uploads have had on the line beside it, with its own */

    long status;
    time_t date; /* 0 or less: the reply has none */
    bool has_etag, has_range, has_length;
    bool has_version, has_expiry; /* the bucket keeps versions of the object, or will remove it */
    uint64_t range_first, object_bytes; /* of Content-Range */
    bool cut;                           /* by us: the rest of the body is not wanted */
    struct rb_out reply;                /* a body that is no object */
};

struct rb_s3_job {
    struct rb_list link;
    struct rb_s3 *s3;
    pthread_mutex_t lock;
    _Atomic bool cancelled;
    struct rb_bucket_request *request; /* not to be followed once `cancelled` is set */

    enum rb_bucket_verb verb;
    char name[RB_BUCKET_NAME_MAX];
    uint64_t offset;
    uint32_t len;
    bool is_lasting;

    uint64_t next_ns, deadline_ns; /* an attempt begins between these */
    uint32_t failure_count;
    struct rb_s3_attempt attempt;

    bool is_trial; /* of a checksum: its failure is no fault of the bucket */
    enum rb_s3_checksum checksum;
    uint32_t hashed_len, crc;
    EVP_MD_CTX *md5;
    char digest[RB_BASE64_LEN(16) + 1]; /* empty until all is hashed */

    uint32_t done_len;
    bool more, may_recur;
    char why[RB_BUCKET_WHY_MAX];
    char *token; /* of a list's next page; NULL: the first */
    char after[];
};

/** What follows from an attempt. */
struct rb_s3_outcome {
    enum rb_err err;
    bool again; /* a failure may pass; without one, a list has another page */
    bool slow_down;
};

struct rb_s3_check {
    struct rb_bucket_request request;
    uint32_t step;
    bool running, failed; /* of this run */
    bool passed;          /* with the present credentials */
    long trial_status;    /* of the reply to the last trial */
    uint64_t next_ns, pause_ns;
    uint8_t bytes[RB_BUCKET_NAME_MAX];
    uint32_t logged_steps; /* as bits */
};

/** Credentials as a source has given them. */
struct rb_s3_lease {
    struct rb_s3_credentials keys;
    int64_t expiry_ns; /* 0: they name none */
};

/** renew.c */
struct rb_s3_renewer {
    CURLM *multi;
    pthread_t thread;
    bool started;
    _Atomic bool renews;    /* the source may give other credentials */
    _Atomic bool is_denied; /* the bucket has refused a request since the last renewal */
    /* Under the driver's lock. */
    struct rb_s3_source source;
    bool is_reloaded;
    char failure[RB_BUCKET_WHY_MAX]; /* of the last renewal; empty: none */
};

struct rb_s3 {
    struct rb_bucket head;
    struct rb_s3_options options;
    CURLM *multi;
    pthread_t thread;
    bool started;
    _Atomic enum rb_s3_checksum checksum; /* of new uploads */
    struct rb_s3_renewer renewer;

    /* The thread's. */
    struct rb_env env;
    struct rb_list jobs;                  /* in the order of their submission */
    uint32_t running_count[2];            /* by whether they write */
    uint32_t large_count;                 /* of those, large uploads */
    uint64_t large_bytes, window_bytes;   /* what these have, and may have */
    struct rb_s3_credentials credentials; /* empty until the first renewal */
    char lack[RB_BUCKET_WHY_MAX];         /* why they are still empty */
    int64_t skew_s;                       /* the server's clock minus ours */
    uint64_t reloaded_ns;                 /* 0: never */
    bool logged_failure, logged_versions, logged_expiry;
    struct rb_log_limit failure_lines; /* for a bucket that refuses some names and serves others */
    struct rb_s3_check check;

    pthread_mutex_t lock; /* for all that follows, and for `driver` of each request */
    struct rb_list submitted;
    _Atomic bool stops;
    bool is_renewed, is_reloaded;
    struct rb_s3_credentials renewed;
    struct rb_bucket_status status;
    uint64_t failing_since_ns
        [RB_S3_VERBS]; /* 0: the last attempt has succeeded; the thread reads it freely */
};

static inline bool rb_s3_writes(const struct rb_s3_job *job)
{
    return job->verb == RB_BUCKET_PUT || job->verb == RB_BUCKET_DELETE;
}

static inline bool rb_s3_is_large(const struct rb_s3_job *job)
{
    return job->verb == RB_BUCKET_PUT && job->len >= 16 << 10;
}

/** Invariant 2. False: the request was cancelled, and nothing is to be given back. */
static inline bool rb_s3_borrow(struct rb_s3_job *job, uint8_t **ret_bytes)
{
    if (job->cancelled) { /* before the lock, so that the cancellation gets it next */
        return false;
    }
    pthread_mutex_lock(&job->lock);
    if (job->cancelled) {
        pthread_mutex_unlock(&job->lock);
        return false;
    }
    *ret_bytes = job->request->bytes;
    return true;
}

static inline void rb_s3_give_back(struct rb_s3_job *job)
{
    pthread_mutex_unlock(&job->lock);
}

/* request.c */
/** Sets what all transfers share. `proxy` and `ca_file` may be NULL. */
bool rb_s3_set_connection(CURL *easy, const char *proxy, const char *ca_file);
/** Hashes the next piece of an upload; `digest` is set after the last. False: cancelled, or no memory. */
bool rb_s3_hash_piece(struct rb_s3_job *job);
/** Signs a request and hands it to libcurl. False: no memory. */
bool rb_s3_attempt_begin(struct rb_s3_job *job);
/** Takes the attempt from libcurl, and frees what it has. Harmless without one. */
void rb_s3_attempt_end(struct rb_s3_job *job);

/* reply.c */
size_t rb_s3_take_header(char *line, size_t size, size_t len, void *ctx);
size_t rb_s3_take_body(char *bytes, size_t size, size_t len, void *ctx);
/** True if the attempt has sent a whole upload, and the bucket itself has not answered. */
bool rb_s3_is_in_doubt(const struct rb_s3_job *job);
/** Judges a finished attempt, and sets the job's results. */
struct rb_s3_outcome rb_s3_judge(struct rb_s3_job *job, CURLcode code);

/* check.c */
/** Goes on with the check, if there is something to do. Returns the time of the next call. */
uint64_t rb_s3_check_turn(struct rb_s3 *s3, uint64_t now_ns);

/* fetch.c */
bool rb_s3_fetch(struct rb_s3 *s3, const struct rb_s3_source *source, struct rb_s3_lease *ret_lease,
                 char error[RB_S3_ERROR_MAX]);

/* renew.c */
bool rb_s3_renewer_start(struct rb_s3 *s3);
/** Call when `stops` is set. */
void rb_s3_renewer_stop(struct rb_s3 *s3);
void rb_s3_note_denial(struct rb_s3 *s3);

/* s3.c */
/** The earliest of `failing_since_ns`; 0: no verb fails. */
uint64_t rb_s3_failing_since(const struct rb_s3 *s3);
