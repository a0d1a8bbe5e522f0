/* staple.c - the responses about the server's own certificates: the first one, its file, renewals. */
#include "server/ocsp/ocsp_inside.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include <openssl/x509v3.h>

#include "base/cond.h"
#include "base/duration.h"
#include "base/files.h"
#include "base/time_text.h"
#include "json/write.h"
#include "server/text/text.h"

#define TIMEOUT_NS (30 * RB_SECOND_NS)
/* A reload keeps signals waiting, and an expired staple handshakes. */
#define RELOAD_TIMEOUT_NS (5 * RB_SECOND_NS)
#define JOIN_RENEWAL_NS (2 * RB_SECOND_NS)
#define RENEW_MIN_NS (RB_SECOND_NS / 2)
#define RENEW_EXPIRED_NS (120 * RB_SECOND_NS)
#define RENEW_UNDATED_NS (86400 * RB_SECOND_NS)
#define CANCEL_POLL_NS (RB_SECOND_NS / 50)
#define FEATURE_STATUS_REQUEST 5 /* RFC 7633 */

static struct rb_ocsp_staple *staple_of(struct rb_ocsp_query *query)
{
    return RB_CONTAINER(query, struct rb_ocsp_staple, query);
}

/* Under the lock, or before the staple is shared */

/* Until the next update; after that, until the allowed clock skew has passed too. */
static int64_t time_left_ns(const struct rb_ocsp_staple *staple)
{
    const int64_t left_ns =
        staple->answer.next_update_s * RB_SECOND_NS - rb_ocsp_wall_ns(staple->query.ocsp);
    return left_ns >= 0 ? left_ns : left_ns + staple->query.question.times.skew_ns;
}

static bool is_current(const struct rb_ocsp_staple *staple)
{
    return staple->der != NULL && (staple->answer.next_update_s == 0 || time_left_ns(staple) >= 0);
}

static void keep(struct rb_ocsp_staple *staple, struct rb_slice der,
                 const struct rb_ocsp_answer *answer)
{
    uint8_t *copy = OPENSSL_memdup(der.ptr, der.len);
    if (copy != NULL) {
        OPENSSL_free(staple->der);
        staple->der = copy;
        staple->der_len = der.len;
        staple->answer = *answer;
    }
}

/* Schedules the renewal for half of the time that is left, and writes the wait as text. */
static void schedule(struct rb_ocsp_staple *staple, char text[RB_UPTIME_TEXT_MAX])
{
    int64_t half_ns = time_left_ns(staple) / 2;
    int64_t wait_ns = staple->answer.next_update_s == 0 ? RENEW_UNDATED_NS
                      : half_ns < 0                     ? RENEW_EXPIRED_NS
                      : half_ns < RENEW_MIN_NS          ? RENEW_MIN_NS
                                                        : half_ns;
    staple->due_ns = rb_ocsp_now_ns(staple->query.ocsp) + wait_ns;
    (void)rb_duration_text((uint64_t)wait_ns, text);
}

/* The lines of the log are written without the lock, from a copy. */
struct news {
    struct rb_ocsp_answer answer;
    uint32_t kinds;
    char wait[RB_UPTIME_TEXT_MAX];
};

static void take_news(struct rb_ocsp_staple *staple, struct news *ret_news)
{
    ret_news->answer = staple->answer;
    ret_news->kinds = staple->announced ? staple->kinds : 0;
    schedule(staple, ret_news->wait);
}

/* Renewal */

static void log_status(const struct rb_ocsp_staple *staple, const struct news *news, bool first)
{
    struct rb_log *log = staple->query.ocsp->options.log;
    const char *verb = first ? "Found" : "Received", *at = first ? "at " : "";
    char next[RB_TIME_TEXT_MAX];
    for (enum rb_ocsp_kind kind = RB_OCSP_CLIENT; kind < RB_OCSP_LEAF; kind++) {
        const char *name = rb_ocsp_kind_text(kind);
        if ((news->kinds & 1u << kind) == 0) {
            continue;
        }
        if (first) {
            rb_log_inf(log, "OCSP Stapling enabled for %s connections", name);
        }
        if (news->answer.status == V_OCSP_CERTSTATUS_GOOD) {
            rb_log_inf(log,
                       "%s OCSP status for %s certificate %s'%s': good, next update %s, checking "
                       "again in %s",
                       verb, name, at, staple->cert_file,
                       rb_ocsp_time_text(news->answer.next_update_s, next), news->wait);
        } else {
            rb_log_err(log, "%s OCSP status for %s certificate %s'%s': %s", verb, name, at,
                       staple->cert_file, OCSP_cert_status_str(news->answer.status));
        }
    }
}

void rb_ocsp_staple_announce(struct rb_ocsp_staple *staple)
{
    struct rb_ocsp *ocsp = staple->query.ocsp;
    struct news news;
    pthread_mutex_lock(&ocsp->lock);
    staple->announced = true;
    staple->query.question.times.timeout_ns = TIMEOUT_NS;
    take_news(staple, &news);
    pthread_mutex_unlock(&ocsp->lock);
    log_status(staple, &news, true);
}

static void renew(struct rb_ocsp_query *query)
{
    struct rb_ocsp_staple *staple = staple_of(query);
    struct rb_ocsp *ocsp = query->ocsp;
    struct rb_ocsp_answer answer;
    struct news news;
    size_t len = 0;
    uint8_t *der = rb_ocsp_fetch(query, &len, &answer);
    if (der != NULL && staple->path != NULL &&
        !rb_ocsp_file_replace(staple->path, rb_slice_of(der, len))) {
        rb_log_wrn(ocsp->options.log, "failed to write ocsp status: %s: %s", staple->path,
                   strerror(errno));
    }
    pthread_mutex_lock(&ocsp->lock);
    if (der != NULL) {
        keep(staple, rb_slice_of(der, len), &answer);
    }
    (void)snprintf(staple->error, sizeof(staple->error), "%s%s",
                   query->question.urls[0] == '\0' ? "" : "exhausted ocsp servers: ", answer.error);
    bool scheduled = staple->scheduled;
    staple->scheduled = false;
    take_news(staple, &news);
    pthread_mutex_unlock(&ocsp->lock);
    if (der != NULL) {
        log_status(staple, &news, false);
    } else if (scheduled && !atomic_load(&ocsp->canceled)) {
        rb_log_err(ocsp->options.log,
                   "Bad OCSP status update for certificate '%s': %s, trying again in %s",
                   staple->cert_file, staple->error, news.wait);
    }
    free(der);
}

/* Handshakes */

enum rb_tls_result rb_ocsp_staple_prepare(struct rb_tls_status *status, struct rb_tls_check *check)
{
    const struct rb_ocsp_binding *binding = RB_CONTAINER(status, struct rb_ocsp_binding, status);
    struct rb_ocsp *ocsp = binding->ocsp;
    struct rb_ocsp_query *awaited = check->query;
    enum rb_tls_result result = RB_TLS_DONE;
    check->query = NULL;
    pthread_mutex_lock(&ocsp->lock);
    for (uint32_t i = 0; i <= RB_TLS_CERTS_MAX && result == RB_TLS_DONE; i++) {
        struct rb_ocsp_staple *staple = binding->staples[i];
        if (staple == NULL || is_current(staple)) {
            continue;
        }
        if (awaited != &staple->query && rb_ocsp_query_begin(&staple->query) &&
            rb_ocsp_now_ns(ocsp) - staple->query.since_ns < JOIN_RENEWAL_NS &&
            binding->kind != RB_OCSP_MONITOR) {
            check->query = rb_ocsp_query_hold(&staple->query);
            result = RB_TLS_WAIT;
        } else {
            (void)snprintf(check->error, sizeof(check->error), "the OCSP staple has expired: %s",
                           staple->query.pending ? "no new one yet" : staple->error);
            result = RB_TLS_FAILED;
        }
    }
    pthread_mutex_unlock(&ocsp->lock);
    rb_ocsp_query_release(awaited);
    return result;
}

uint8_t *rb_ocsp_staple_copy(struct rb_tls_status *status, uint32_t index, size_t *ret_len)
{
    const struct rb_ocsp_binding *binding = RB_CONTAINER(status, struct rb_ocsp_binding, status);
    const struct rb_ocsp_staple *staple = binding->staples[index];
    if (staple == NULL) {
        return NULL;
    }
    pthread_mutex_lock(&binding->ocsp->lock);
    uint8_t *copy = OPENSSL_memdup(staple->der, staple->der_len);
    *ret_len = copy == NULL ? 0 : staple->der_len;
    pthread_mutex_unlock(&binding->ocsp->lock);
    return copy;
}

/* The first response */

static bool must_staple(const X509 *cert)
{
    TLS_FEATURE *features = X509_get_ext_d2i(cert, NID_tlsfeature, NULL, NULL);
    bool found = false;
    for (int i = 0; i < sk_ASN1_INTEGER_num(features); i++) {
        found |= ASN1_INTEGER_get(sk_ASN1_INTEGER_value(features, i)) == FEATURE_STATUS_REQUEST;
    }
    TLS_FEATURE_free(features);
    return found;
}

static struct rb_ocsp_staple *find_staple(const struct rb_list *staples, const X509 *cert)
{
    RB_LIST_EACH (struct rb_ocsp_staple, staple, staples, link) {
        if (X509_cmp(staple->query.question.cert, cert) == 0) {
            return staple;
        }
    }
    return NULL;
}

static void destroy(struct rb_ocsp_query *query)
{
    struct rb_ocsp_staple *staple = staple_of(query);
    OPENSSL_free(staple->der);
    free(staple->cert_file);
    free(staple->path);
    free(staple);
}

/* Names the file as nats-server does, and takes the response in it if that is current. */
static enum rb_err open_file(struct rb_ocsp_staple *staple, const char *store_dir, char *error)
{
    size_t made_len;
    struct rb_out path = { .max = PATH_MAX };
    rb_out_printf(&path, "%s/ocsp", store_dir);
    if (!path.failed && !rb_folders_make(rb_out_text(&path), 0700, &made_len)) {
        (void)snprintf(error, RB_CONFIG_ERROR_MAX,
                       "could not create OCSP storage directory - mkdir %.*s: %s", (int)made_len,
                       rb_out_text(&path), strerror(errno));
        rb_out_deinit(&path);
        return RB_ERR_INVALID;
    }
    for (size_t i = 0; i < SHA256_DIGEST_LENGTH; i++) {
        rb_out_printf(&path, "%s%02x", i == 0 ? "/" : "", staple->query.question.fingerprint[i]);
    }
    staple->path = path.failed ? NULL : strdup(rb_out_text(&path));
    rb_out_deinit(&path);
    uint8_t *der = staple->path == NULL ? NULL : malloc(RB_OCSP_RESPONSE_BYTES_MAX);
    if (der == NULL) {
        return RB_ERR_MEMORY;
    }
    FILE *file = fopen(staple->path, "re");
    if (file != NULL) {
        struct rb_ocsp_answer answer;
        struct rb_slice bytes = rb_slice_of(der, fread(der, 1, RB_OCSP_RESPONSE_BYTES_MAX, file));
        int64_t wall_ns = rb_ocsp_wall_ns(staple->query.ocsp);
        if (rb_ocsp_verify(&staple->query.question, bytes, wall_ns, &answer) == RB_OCSP_FINE) {
            keep(staple, bytes, &answer);
        }
        (void)fclose(file);
    }
    free(der);
    return RB_OK;
}

/* If no responder answers at a reload, the staple in force serves on. */
static enum rb_err fetch_first(struct rb_ocsp_staple *staple, char *error)
{
    struct rb_ocsp *ocsp = staple->query.ocsp;
    enum rb_err err = RB_OK;
    pthread_mutex_lock(&ocsp->lock);
    if (!rb_ocsp_query_begin(&staple->query)) {
        err = RB_ERR_MEMORY;
    }
    while (staple->query.pending && err == RB_OK) {
        struct timespec until = rb_cond_deadline(CANCEL_POLL_NS);
        (void)pthread_cond_timedwait(&ocsp->changed, &ocsp->lock, &until);
        err = ocsp->cancel != NULL && atomic_load(ocsp->cancel) ? RB_ERR_CANCELED : RB_OK;
    }
    const struct rb_ocsp_staple *old = find_staple(&ocsp->staples, staple->query.question.cert);
    if (staple->der == NULL && old != NULL && is_current(old)) {
        keep(staple, rb_slice_of(old->der, old->der_len), &old->answer);
    }
    if (err == RB_OK && staple->der == NULL) {
        (void)snprintf(error, RB_CONFIG_ERROR_MAX,
                       "bad OCSP status update for certificate at '%s': %s", staple->cert_file,
                       staple->error);
        err = RB_ERR_INVALID;
    }
    pthread_mutex_unlock(&ocsp->lock);
    return err;
}

/* Appends a staple to `next_staples`, also if it then fails to get a response. */
static enum rb_err add(struct rb_ocsp *ocsp, X509 *cert, X509 *issuer, const char *cert_file,
                       char *error)
{
    const struct rb_config_ocsp *options = &ocsp->next->lists->ocsp;
    struct rb_ocsp_question question = {
        .cert = cert,
        .issuer = issuer,
        .urls = rb_ocsp_join_urls(options->urls, options->url_count, cert),
        .times = { .timeout_ns = ocsp->committed ? RELOAD_TIMEOUT_NS : TIMEOUT_NS,
                   .skew_ns = options->skew_ns,
                   .ttl_ns = INT64_MAX },
    };
    struct rb_ocsp_staple *staple = calloc(1, sizeof(*staple));
    if (staple == NULL || question.urls == NULL ||
        X509_digest(cert, EVP_sha256(), question.fingerprint, NULL) != 1) {
        free(question.urls);
        free(staple);
        return RB_ERR_MEMORY;
    }
    rb_ocsp_query_init(&staple->query, ocsp, &question);
    staple->query.own = true;
    staple->query.run = renew;
    staple->query.destroy = destroy;
    staple->vital = options->mode != RB_OCSP_AUTO;
    staple->cert_file = strdup(cert_file);
    rb_list_append(&ocsp->next_staples, &staple->link);
    const char *store_dir = ocsp->next->jetstream.store_dir;
    enum rb_err err = staple->cert_file == NULL ? RB_ERR_MEMORY : rb_ocsp_open(ocsp);
    if (err == RB_OK && store_dir[0] != '\0') {
        err = open_file(staple, store_dir, error);
    }
    if (err == RB_OK && staple->der == NULL) {
        err = fetch_first(staple, error);
    }
    if (err == RB_OK && staple->vital && staple->answer.status != V_OCSP_CERTSTATUS_GOOD) {
        (void)snprintf(error, RB_CONFIG_ERROR_MAX,
                       "found existing OCSP status for certificate at '%s': %s", cert_file,
                       OCSP_cert_status_str(staple->answer.status));
        return RB_ERR_INVALID;
    }
    return err;
}

static enum rb_err add_if_wanted(const struct rb_ocsp_binding *binding,
                                 const struct rb_tls_context *context, uint32_t index,
                                 const char *cert_file, char *error)
{
    struct rb_ocsp *ocsp = binding->ocsp;
    enum rb_ocsp_mode mode = ocsp->next->lists->ocsp.mode;
    X509 *cert = rb_tls_context_cert(context, index);
    if (mode == RB_OCSP_NEVER && must_staple(cert) && !binding->dials) {
        rb_log_wrn(ocsp->options.log, "Certificate at '%s' has MustStaple but OCSP is disabled",
                   cert_file);
    }
    if (mode == RB_OCSP_NEVER || (mode != RB_OCSP_ALWAYS && !must_staple(cert)) ||
        find_staple(&ocsp->next_staples, cert) != NULL) {
        return RB_OK;
    }
    X509 *issuer = rb_tls_context_issuer(context, index);
    enum rb_err err = RB_ERR_INVALID;
    if (issuer == NULL || X509_check_ca(issuer) == 0) {
        (void)snprintf(error, RB_CONFIG_ERROR_MAX, "no issuers found for certificate at '%s'",
                       cert_file);
    } else {
        err = add(ocsp, cert, issuer, cert_file, error);
    }
    X509_free(issuer);
    return err;
}

enum rb_err rb_ocsp_staple_attach(struct rb_ocsp_binding *binding,
                                  const struct rb_tls_context *context, uint32_t index,
                                  const char *cert_file, char *error)
{
    struct rb_ocsp *ocsp = binding->ocsp;
    bool own = binding->kind != RB_OCSP_MONITOR;
    enum rb_err err = own ? add_if_wanted(binding, context, index, cert_file, error) : RB_OK;
    struct rb_ocsp_staple *staple =
        find_staple(ocsp->next != NULL ? &ocsp->next_staples : &ocsp->staples,
                    rb_tls_context_cert(context, index));
    if (err != RB_OK || staple == NULL) {
        return err;
    }
    if (own) {
        staple->kinds |= 1u << binding->kind;
    }
    binding->staples[index] = staple_of(rb_ocsp_query_hold(&staple->query));
    return RB_OK;
}
