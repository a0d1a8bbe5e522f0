/* renew.c - the thread that keeps the credentials fresh, so that no transfer waits for a process or a service.
 *
 * 1. It renews credentials when half of their time has passed, after a reload, and when the bucket has refused them. It
 *    reads a file each minute.
 * 2. After a failure the driver goes on with the credentials that it has.
 */
#include "base/number.h"
#include "base/thread.h"
#include "storage/bucket/s3_inside.h"

constexpr uint64_t RENEW_PAUSE_NS = 1000 * RB_S3_MS_NS;
constexpr uint64_t RENEW_PAUSE_MAX_NS = 60 * RENEW_PAUSE_NS;
constexpr uint64_t SERVICE_PAUSE_NS =
    10 * RENEW_PAUSE_NS; /* for one whose credentials do not work */
constexpr uint64_t LASTING_NS = 3600 * RENEW_PAUSE_NS;

struct renewal {
    struct rb_s3_source source;
    struct rb_s3_lease lease;
    uint64_t due_ns;
    uint64_t denial_ns; /* a refusal counts from then on */
    uint64_t pause_ns;  /* after the last failure; 0: the last fetch has succeeded */
    char logged[RB_S3_ERROR_MAX];
};

static uint64_t time_to_renewal(const struct renewal *renewal)
{
    if (renewal->lease.expiry_ns == 0) {
        return renewal->source.kind == RB_S3_FILE ? RENEW_PAUSE_MAX_NS : LASTING_NS;
    }
    const int64_t now_ns = (int64_t)time(nullptr) * (int64_t)RENEW_PAUSE_NS;
    return renewal->lease.expiry_ns <= now_ns
               ? SERVICE_PAUSE_NS
               : rb_min(rb_max((uint64_t)(renewal->lease.expiry_ns - now_ns) / 2, RENEW_PAUSE_NS),
                        LASTING_NS);
}

static void renew(struct rb_s3 *s3, struct renewal *renewal)
{
    char error[RB_S3_ERROR_MAX] = "";
    const bool ok = rb_s3_fetch(s3, &renewal->source, &renewal->lease, error);
    if (strcmp(ok ? "" : error, renewal->logged) != 0 && !s3->stops) {
        rb_log_line(s3->options.log, ok ? RB_LOG_INF : RB_LOG_ERR, "Object storage: %s",
                    ok ? "the credentials are renewed again" : error);
        (void)snprintf(renewal->logged, sizeof(renewal->logged), "%s", ok ? "" : error);
    }
    renewal->pause_ns =
        ok ? 0 : rb_min(rb_max(2 * renewal->pause_ns, RENEW_PAUSE_NS), RENEW_PAUSE_MAX_NS);
    renewal->due_ns = rb_env_system_now() + (ok ? time_to_renewal(renewal) : renewal->pause_ns);
    pthread_mutex_lock(&s3->lock);
    if (!s3->renewer.is_reloaded) {
        s3->renewed = ok ? renewal->lease.keys : s3->renewed;
        (void)snprintf(s3->renewer.failure, sizeof(s3->renewer.failure), "%.255s", renewal->logged);
        s3->is_renewed = true;
    }
    pthread_mutex_unlock(&s3->lock);
    (void)rb_curl.multi_wakeup(s3->multi);
}

static void *run_renewer(void *ctx)
{
    struct rb_s3 *const s3 = ctx;
    struct renewal renewal = {};
    (void)pthread_setname_np(pthread_self(), "rb-credentials");
    while (!s3->stops) {
        const uint64_t now_ns = rb_env_system_now();
        pthread_mutex_lock(&s3->lock);
        if (s3->renewer.is_reloaded) {
            renewal = (struct renewal){ .source = s3->renewer.source };
            renewal.due_ns = renewal.source.kind == RB_S3_FILE ? now_ns + RENEW_PAUSE_MAX_NS : 0;
            s3->renewer.is_reloaded = false;
        }
        pthread_mutex_unlock(&s3->lock);
        const bool is_denied = s3->renewer.is_denied && renewal.pause_ns == 0;
        const uint64_t due_ns =
            renewal.source.kind == RB_S3_KEYS
                ? now_ns + LASTING_NS
                : rb_min(renewal.due_ns, is_denied ? renewal.denial_ns : UINT64_MAX);
        if (due_ns > now_ns) {
            (void)rb_curl.multi_poll(s3->renewer.multi, nullptr, 0,
                                     (int)((due_ns - now_ns) / RB_S3_MS_NS + 1), nullptr);
            continue;
        }
        if (atomic_exchange(&s3->renewer.is_denied, false)) {
            renewal.denial_ns =
                now_ns + (renewal.source.kind == RB_S3_FILE ? RENEW_PAUSE_NS : SERVICE_PAUSE_NS);
        }
        renew(s3, &renewal);
    }
    OPENSSL_cleanse(&renewal, sizeof(renewal));
    return nullptr;
}

bool rb_s3_renewer_start(struct rb_s3 *s3)
{
    s3->renewer.started =
        rb_thread_start_unsignalled(&s3->renewer.thread, run_renewer, s3, RB_THREAD_STACK_BYTES);
    return s3->renewer.started;
}

void rb_s3_renewer_stop(struct rb_s3 *s3)
{
    if (s3->renewer.started) {
        (void)rb_curl.multi_wakeup(s3->renewer.multi);
        (void)pthread_join(s3->renewer.thread, nullptr);
        s3->renewer.started = false;
    }
}

void rb_s3_note_denial(struct rb_s3 *s3)
{
    if (!atomic_exchange(&s3->renewer.is_denied, true)) {
        (void)rb_curl.multi_wakeup(s3->renewer.multi);
    }
}

void rb_s3_renew(struct rb_bucket *bucket, const struct rb_s3_source *source)
{
    struct rb_s3 *const s3 = RB_CONTAINER(bucket, struct rb_s3, head);
    pthread_mutex_lock(&s3->lock);
    s3->renewer.source = *source;
    s3->renewer.is_reloaded = s3->is_reloaded = s3->is_renewed = true;
    s3->renewer.renews = source->kind != RB_S3_KEYS;
    s3->renewed = source->keys.access_key[0] != '\0' ? source->keys : s3->renewed;
    pthread_mutex_unlock(&s3->lock);
    (void)rb_curl.multi_wakeup(s3->multi);
    (void)rb_curl.multi_wakeup(s3->renewer.multi);
}
