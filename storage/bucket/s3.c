/* s3.c - the driver's thread: which job makes an attempt when, and what the attempts say about the bucket.
 *
 *   submitted --> hashed (an upload) --> waits for a place --> attempt --> ended
 *                                              ^-- back-off, or next page --'
 *
 * 1. Reads and writes have places of their own, so neither waits for the other. Large uploads leave some to small writes.
 * 2. The large uploads under way have at most a *window* of bytes, which follows what the line carries in a minute. So
 *    each ends in time on a slow line.
 */
#include "storage/bucket/s3.h"

#include <stdlib.h>

#include <openssl/hmac.h>

#include "base/number.h"
#include "base/thread.h"
#include "storage/bucket/s3_inside.h"

#define WRITES_MAX 16
#define LARGE_WRITES_MAX 12
#define WINDOW_FIRST_BYTES (4u << 20)
#define WINDOW_NS (60000 * RB_S3_MS_NS)
#define READS_MAX (RB_S3_CONNECTIONS_MAX - WRITES_MAX)
#define BACK_OFF_NS (50 * RB_S3_MS_NS)
#define BACK_OFF_SLOW_NS (200 * RB_S3_MS_NS)
#define BACK_OFF_MAX_NS (2000 * RB_S3_MS_NS)
/* A read that stalls is repeated soon, on another connection. Later attempts are patient, in case the bucket is just slow. */
#define STALL_FIRST_READ_NS (4000 * RB_S3_MS_NS)
#define STALL_NS (20000 * RB_S3_MS_NS)
/* Buffers on the way take an upload before the line does. That is silent, too, and takes so long at 1 Mbit/s. */
#define SLOW_BYTE_NS 8000u
#define SLOW_MAX_NS (120000 * RB_S3_MS_NS)
#define FAILING_LOGGED_NS (2000 * RB_S3_MS_NS) /* S3 fails single attempts as a matter of course */
/* Longer than a stall: while real requests fail, the success of the check's small object must not hide that. */
#define CHECK_AFTER_FAILURE_NS (30000 * RB_S3_MS_NS)
#define SLEEP_MAX_NS (3600000 * RB_S3_MS_NS)
#define KEY_LABEL "ringbus object storage"
#define STOP_TEXT "the server stops"

static struct rb_s3 *s3_of(struct rb_bucket *bucket)
{
    return RB_CONTAINER(bucket, struct rb_s3, head);
}

/* The state of the bucket */

uint64_t rb_s3_failing_since(const struct rb_s3 *s3)
{
    uint64_t since_ns = UINT64_MAX;
    for (size_t verb = 0; verb < RB_S3_VERBS; verb++) {
        since_ns = rb_min(since_ns, rb_or_default(s3->failing_since_ns[verb], UINT64_MAX));
    }
    return since_ns == UINT64_MAX ? 0 : since_ns;
}

static void count_attempt(const struct rb_s3_job *job, struct rb_s3_outcome outcome,
                          uint64_t now_ns)
{
    struct rb_s3 *const s3 = job->s3;
    const bool counts = !job->is_trial && !job->cancelled;
    const bool failed = counts && outcome.err != RB_OK && outcome.err != RB_ERR_MISSING &&
                        outcome.err != RB_ERR_ARCHIVED;
    uint64_t *const verb_since_ns = &s3->failing_since_ns[job->verb];
    pthread_mutex_lock(&s3->lock);
    s3->status.requests[job->verb]++;
    s3->status.sent_bytes += job->attempt.sent_bytes;
    s3->status.received_bytes += job->attempt.received_bytes;
    if (failed) {
        s3->status.failures++;
        memcpy(s3->status.why, job->why, sizeof(job->why));
        *verb_since_ns = rb_or_default(*verb_since_ns, now_ns);
    } else if (counts) {
        *verb_since_ns = 0;
    }
    pthread_mutex_unlock(&s3->lock);

    if (failed && s3->check.passed && job->request != &s3->check.request) {
        s3->check.next_ns = now_ns + CHECK_AFTER_FAILURE_NS;
    }
    const uint64_t since_ns = rb_s3_failing_since(s3);
    uint64_t skipped_count;
    if (failed && !s3->logged_failure &&
        (!outcome.again || now_ns - since_ns >= FAILING_LOGGED_NS) &&
        rb_log_limit_pass(&s3->failure_lines, now_ns, &skipped_count)) {
        s3->logged_failure = true;
        rb_log_wrn(s3->options.log, "Object storage: requests to bucket \"%s\" fail: %s",
                   s3->options.bucket, job->why);
    } else if (since_ns == 0 && s3->logged_failure) {
        s3->logged_failure = false;
        rb_log_inf(s3->options.log, "Object storage: bucket \"%s\" is back", s3->options.bucket);
    }
}

static void warn_of_rules(struct rb_s3 *s3, const struct rb_s3_attempt *attempt)
{
    if (attempt->has_version && !s3->logged_versions) {
        rb_log_wrn(s3->options.log,
                   "Object storage: bucket \"%s\" keeps versions, so a deletion frees nothing, and "
                   "an erased message stays: "
                   "turn versioning off, or add a lifecycle rule that expires noncurrent versions",
                   s3->options.bucket);
    }
    if (attempt->has_expiry && !s3->logged_expiry) {
        rb_log_err(s3->options.log,
                   "Object storage: a lifecycle rule of bucket \"%s\" will expire this server's "
                   "objects, which may be the only "
                   "copy of messages: remove that rule",
                   s3->options.bucket);
    }
    s3->logged_versions |= attempt->has_version;
    s3->logged_expiry |= attempt->has_expiry;
}

/* Jobs */

/* Under the driver's lock. From then on the request is its owner's again. */
static void end_request(struct rb_bucket_request *request, enum rb_err err, const char *why)
{
    request->err = err;
    (void)snprintf(request->why, sizeof(request->why), "%s", err == RB_OK ? "" : why);
    request->driver = NULL;
    request->ended = true;
}

static void end_job(struct rb_s3_job *job, enum rb_err err, const char *why)
{
    struct rb_s3 *const s3 = job->s3;
    uint32_t shard = 0;
    rb_s3_attempt_end(job);
    pthread_mutex_lock(&s3->lock);
    const bool wakes = !job->cancelled && job->request != &s3->check.request;
    if (!job->cancelled) {
        shard = job->request->shard;
        job->request->done_len = err == RB_OK ? job->done_len : 0;
        job->request->more = job->more;
        job->request->may_recur = job->may_recur;
        end_request(job->request, err, why);
    }
    pthread_mutex_unlock(&s3->lock);
    if (wakes) {
        s3->options.wake(s3->options.ctx, shard);
    }
    rb_list_remove(&job->link);
    (void)pthread_mutex_destroy(&job->lock);
    EVP_MD_CTX_free(job->md5);
    free(job->token);
    free(job);
}

/* Between a half and the whole of a time that doubles with each failure. */
static uint64_t back_off_ns(const struct rb_s3_job *job, bool slow_down)
{
    const uint64_t first_ns = slow_down ? BACK_OFF_SLOW_NS : BACK_OFF_NS;
    const uint64_t half_ns = rb_min(first_ns << rb_min(job->failure_count, 8), BACK_OFF_MAX_NS) / 2;
    return half_ns + rb_env_below(&job->s3->env, (uint32_t)half_ns);
}

/* Invariant 2. Call while the attempt still counts. */
static void adapt_window(const struct rb_s3_job *job, CURLcode code, uint64_t now_ns)
{
    struct rb_s3 *const s3 = job->s3;
    const uint64_t took_ns = now_ns - job->attempt.begun_ns;
    if (!rb_s3_is_large(job) || job->cancelled) {
        return;
    }
    if (took_ns > WINDOW_NS || code == CURLE_OPERATION_TIMEDOUT) {
        s3->window_bytes = s3->large_bytes / 2;
    } else if (took_ns < WINDOW_NS / 2 && code == CURLE_OK) {
        s3->window_bytes = rb_max(s3->window_bytes, 2 * s3->large_bytes);
    }
}

static void finish_attempt(struct rb_s3_job *job, CURLcode code)
{
    const uint64_t now_ns = rb_env_system_now();
    struct rb_s3_outcome outcome = rb_s3_judge(job, code);
    adapt_window(job, code, now_ns);
    rb_s3_attempt_end(job);
    if (outcome.err != RB_OK) {
        job->next_ns = now_ns + back_off_ns(job, outcome.slow_down);
        job->failure_count++;
        job->may_recur |= rb_s3_is_in_doubt(job);
        outcome.again &= job->next_ns < job->deadline_ns;
    }
    if (job->is_trial) {
        job->s3->check.trial_status = job->attempt.status;
    }
    count_attempt(job, outcome, now_ns);
    warn_of_rules(job->s3, &job->attempt);
    if (!outcome.again || job->cancelled) {
        end_job(job, outcome.err, job->why);
    }
}

static uint64_t watch_attempt(struct rb_s3_job *job, uint64_t now_ns)
{
    struct rb_s3_attempt *const attempt = &job->attempt;
    if (rb_s3_writes(job) && attempt->upload_offset > 0) {
        attempt->buffered_bytes = rb_max(attempt->buffered_bytes, job->s3->large_bytes);
    }
    const uint64_t stall_ns =
        (rb_s3_writes(job) || job->failure_count > 0 ? STALL_NS : STALL_FIRST_READ_NS) +
        rb_min(attempt->buffered_bytes * SLOW_BYTE_NS, SLOW_MAX_NS);
    if (!job->cancelled && now_ns < job->attempt.moved_ns + stall_ns) {
        return job->attempt.moved_ns + stall_ns;
    }
    (void)snprintf(job->attempt.error, sizeof(job->attempt.error),
                   "the endpoint has been silent for %u s",
                   (unsigned)(stall_ns / RB_S3_MS_NS / 1000));
    finish_attempt(job, CURLE_OPERATION_TIMEDOUT);
    return now_ns;
}

static bool has_place(const struct rb_s3_job *job)
{
    const struct rb_s3 *const s3 = job->s3;
    const bool writes = rb_s3_writes(job);
    return s3->running_count[writes] < (writes ? WRITES_MAX : READS_MAX) &&
           (!rb_s3_is_large(job) || s3->large_count == 0 ||
            (s3->large_count < LARGE_WRITES_MAX && s3->large_bytes + job->len <= s3->window_bytes));
}

/* Returns when the job is due again. A turn hashes one piece only, so transfers go on meanwhile. */
static uint64_t step_job(struct rb_s3_job *job, uint64_t now_ns, bool *has_hashed)
{
    const bool has_credentials = job->s3->credentials.access_key[0] != '\0';
    if (job->attempt.easy != NULL) {
        return watch_attempt(job, now_ns);
    }
    if (job->cancelled || now_ns >= job->deadline_ns) {
        end_job(job, job->why[0] != '\0' ? RB_ERR_IO : RB_ERR_FULL,
                job->why[0] != '\0' ? job->why
                : has_credentials   ? "earlier requests occupy all connections"
                                    : "the credentials have not come yet");
        return now_ns;
    }
    if (!has_credentials && job->s3->lack[0] != '\0') {
        memcpy(job->why, job->s3->lack, sizeof(job->why));
        count_attempt(job, (struct rb_s3_outcome){ .err = RB_ERR_DENIED }, now_ns);
        end_job(job, RB_ERR_DENIED, job->why);
        return now_ns;
    }
    if (now_ns < job->next_ns) {
        return job->next_ns;
    }
    if (!has_credentials || !has_place(job)) {
        return job->deadline_ns;
    }
    if (job->verb == RB_BUCKET_PUT && job->digest[0] == '\0') {
        if (!*has_hashed && !rb_s3_hash_piece(job)) {
            end_job(job, RB_ERR_IO, "libcrypto cannot compute the upload's MD5");
        }
        *has_hashed = true;
    } else if (!rb_s3_attempt_begin(job)) {
        end_job(job, RB_ERR_IO, "libcurl cannot begin a request");
    }
    return now_ns;
}

/* The thread */

/* False: the driver stops. */
static bool take_submitted(struct rb_s3 *s3)
{
    pthread_mutex_lock(&s3->lock);
    rb_list_splice(&s3->jobs, &s3->submitted);
    if (s3->is_renewed) {
        const bool differs = memcmp(&s3->credentials, &s3->renewed, sizeof(s3->renewed)) != 0;
        s3->reloaded_ns = s3->is_reloaded ? rb_env_system_now() : s3->reloaded_ns;
        s3->check.passed &= !(s3->is_reloaded && differs);
        s3->check.next_ns = s3->is_reloaded || differs ? 0 : s3->check.next_ns;
        s3->credentials = s3->renewed;
        memcpy(s3->lack, s3->renewer.failure, sizeof(s3->lack));
        s3->is_renewed = s3->is_reloaded = false;
    }
    const bool stops = s3->stops;
    pthread_mutex_unlock(&s3->lock);
    return !stops;
}

static void move_bytes(const struct rb_s3 *s3)
{
    int count;
    (void)rb_curl.multi_perform(s3->multi, &count);
    for (const CURLMsg *done; (done = rb_curl.multi_info_read(s3->multi, &count)) != NULL;) {
        char *job = NULL;
        (void)rb_curl.easy_getinfo(done->easy_handle, CURLINFO_PRIVATE, &job);
        finish_attempt((struct rb_s3_job *)job, done->data.result);
    }
}

static void *run_driver(void *ctx)
{
    struct rb_s3 *const s3 = ctx;
    (void)pthread_setname_np(pthread_self(), "rb-bucket");
    while (take_submitted(s3)) {
        move_bytes(s3);
        const uint64_t now_ns = rb_env_system_now();
        uint64_t due_ns = s3->options.checks ? rb_s3_check_turn(s3, now_ns) : UINT64_MAX;
        bool has_hashed = false;
        RB_LIST_EACH_SAFE (struct rb_s3_job, job, &s3->jobs, link) {
            due_ns = rb_min(due_ns, step_job(job, now_ns, &has_hashed));
        }
        if (due_ns > now_ns) {
            const uint64_t sleep_ms = rb_min(due_ns - now_ns, SLEEP_MAX_NS) / RB_S3_MS_NS + 1;
            (void)rb_curl.multi_poll(s3->multi, NULL, 0, (int)sleep_ms, NULL);
        }
    }
    RB_LIST_EACH_SAFE (struct rb_s3_job, job, &s3->jobs, link) {
        end_job(job, RB_ERR_IO, STOP_TEXT);
    }
    return NULL;
}

/* Calls from other threads */

static enum rb_err submit_request(struct rb_bucket *bucket, struct rb_bucket_request *request)
{
    struct rb_s3 *const s3 = s3_of(bucket);
    const char *const after =
        request->verb == RB_BUCKET_LIST && request->after != NULL ? request->after : "";
    const size_t after_bytes = strlen(after) + 1;
    rb_assert(request->verb == RB_BUCKET_LIST ||
              request->name[0] != '\0'); /* else it means the bucket */
    struct rb_s3_job *const job = malloc(sizeof(*job) + after_bytes);
    if (job == NULL) {
        return RB_ERR_MEMORY;
    }
    *job = (struct rb_s3_job){ .s3 = s3,
                               .lock = PTHREAD_MUTEX_INITIALIZER,
                               .request = request,
                               .verb = request->verb,
                               .offset = request->offset,
                               .len = request->len,
                               .is_lasting = request->is_lasting,
                               .deadline_ns = rb_env_system_now() + RB_BUCKET_TRY_NS,
                               .checksum = s3->checksum };
    memcpy(job->name, request->name, sizeof(job->name));
    memcpy(job->after, after, after_bytes);
    request->ended = false;
    request->sent_len = 0;
    pthread_mutex_lock(&s3->lock);
    const bool wakes = rb_list_empty(&s3->submitted);
    if (s3->stops) {
        end_request(request, RB_ERR_IO, STOP_TEXT);
        free(job);
    } else {
        request->driver = job;
        rb_list_append(&s3->submitted, &job->link);
    }
    pthread_mutex_unlock(&s3->lock);
    if (wakes) {
        (void)rb_curl.multi_wakeup(s3->multi);
    }
    return RB_OK;
}

static void cancel_request(struct rb_bucket *bucket, struct rb_bucket_request *request)
{
    struct rb_s3 *const s3 = s3_of(bucket);
    pthread_mutex_lock(&s3->lock);
    struct rb_s3_job *const job = request->driver;
    if (job != NULL) {
        request->driver = NULL;
        job->cancelled = true;
        pthread_mutex_lock(&job->lock); /* waits for the piece under way */
        pthread_mutex_unlock(&job->lock);
    }
    pthread_mutex_unlock(&s3->lock);
    if (job != NULL) {
        (void)rb_curl.multi_wakeup(s3->multi);
    }
}

static void tell_status(struct rb_bucket *bucket, struct rb_bucket_status *ret_status)
{
    struct rb_s3 *const s3 = s3_of(bucket);
    pthread_mutex_lock(&s3->lock);
    const uint64_t since_ns = rb_s3_failing_since(s3);
    *ret_status = s3->status;
    pthread_mutex_unlock(&s3->lock);
    ret_status->failing_ns = since_ns == 0 ? 0 : rb_max(rb_env_system_now() - since_ns, 1);
}

enum rb_err rb_s3_create(const struct rb_s3_options *options, struct rb_bucket **ret_bucket)
{
    static const struct rb_bucket_ops ops = { submit_request, cancel_request, tell_status };
    if (rb_s3_load() != NULL) {
        return RB_ERR_UNSUPPORTED;
    }
    struct rb_s3 *const s3 = malloc(sizeof(*s3));
    if (s3 == NULL) {
        return RB_ERR_MEMORY;
    }
    *s3 = (struct rb_s3){ .head = { .ops = &ops, .has_key = options->key != NULL },
                          .options = *options,
                          .multi = rb_curl.multi_init(),
                          .renewer = { .multi = rb_curl.multi_init(),
                                       .renews = options->source->kind != RB_S3_KEYS,
                                       .source = *options->source,
                                       .is_reloaded = true },
                          .window_bytes = WINDOW_FIRST_BYTES,
                          .credentials = options->source->keys,
                          .renewed = options->source->keys,
                          .failure_lines = { .interval_ns = 60000 * RB_S3_MS_NS, .burst = 10 },
                          .lock = PTHREAD_MUTEX_INITIALIZER };
    (void)snprintf(s3->head.prefix, sizeof(s3->head.prefix), "%s", options->prefix);
    rb_env_init_system(&s3->env);
    rb_list_init(&s3->jobs);
    rb_list_init(&s3->submitted);
    if (s3->multi == NULL || s3->renewer.multi == NULL ||
        rb_curl.multi_setopt(s3->multi, CURLMOPT_MAXCONNECTS, (long)RB_S3_CONNECTIONS_MAX) !=
            CURLM_OK ||
        (options->key != NULL &&
         HMAC(EVP_sha256(), KEY_LABEL, sizeof(KEY_LABEL) - 1, (const uint8_t *)options->key,
              strlen(options->key), s3->head.key, NULL) == NULL)) {
        rb_s3_destroy(&s3->head);
        return RB_ERR_MEMORY;
    }
    s3->started = rb_thread_start_unsignalled(&s3->thread, run_driver, s3, RB_THREAD_STACK_BYTES);
    if (!s3->started || !rb_s3_renewer_start(s3)) {
        rb_s3_destroy(&s3->head);
        return RB_ERR_LIMIT;
    }
    *ret_bucket = &s3->head;
    return RB_OK;
}

void rb_s3_stop(struct rb_bucket *bucket)
{
    if (bucket == NULL || !s3_of(bucket)->started) {
        return;
    }
    struct rb_s3 *const s3 = s3_of(bucket);
    pthread_mutex_lock(&s3->lock);
    s3->stops = true;
    pthread_mutex_unlock(&s3->lock);
    (void)rb_curl.multi_wakeup(s3->multi);
    (void)pthread_join(s3->thread, NULL);
    s3->started = false;
    rb_s3_renewer_stop(s3);
}

void rb_s3_destroy(struct rb_bucket *bucket)
{
    if (bucket == NULL) {
        return;
    }
    struct rb_s3 *const s3 = s3_of(bucket);
    rb_s3_stop(bucket);
    (void)rb_curl.multi_cleanup(s3->multi);
    (void)rb_curl.multi_cleanup(s3->renewer.multi);
    (void)pthread_mutex_destroy(&s3->lock);
    OPENSSL_cleanse(s3, sizeof(*s3));
    free(s3);
}
