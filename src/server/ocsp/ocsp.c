/* ocsp.c - puts a configuration's OCSP in force, and runs the timer of renewals and of the cache. */
#include "server/ocsp/ocsp_inside.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <openssl/err.h>

#include "base/cond.h"
#include "base/duration.h"
#include "ringbus/check.h"

#define TIMER_IDLE_NS (3600 * RB_SECOND_NS)

/* The timer */

/* Begins the renewals that are due, and returns the time of the next. False: the server must end. */
static bool renew_due(struct rb_ocsp *ocsp, int64_t now_ns, int64_t *next_ns)
{
    RB_LIST_EACH (struct rb_ocsp_staple, staple, &ocsp->staples, link) {
        if (staple->vital && staple->answer.status != V_OCSP_CERTSTATUS_GOOD &&
            !staple->query.pending) {
            return false;
        }
        if (!staple->query.pending && staple->due_ns <= now_ns) {
            staple->scheduled = rb_ocsp_query_begin(&staple->query);
            staple->due_ns = now_ns + RB_SECOND_NS; /* should there be no thread */
        }
        if (!staple->query.pending && staple->due_ns < *next_ns) {
            *next_ns = staple->due_ns;
        }
    }
    return true;
}

static void *run_timer(void *arg)
{
    struct rb_ocsp *ocsp = arg;
    struct rb_ocsp_cache *cache = &ocsp->cache;
    pthread_mutex_lock(&ocsp->lock);
    while (!atomic_load(&ocsp->canceled)) {
        int64_t now_ns = rb_ocsp_now_ns(ocsp);
        int64_t next_ns = cache->stats.online ? cache->due_ns : now_ns + TIMER_IDLE_NS;
        if (!renew_due(ocsp, now_ns, &next_ns)) {
            pthread_mutex_unlock(&ocsp->lock);
            ocsp->options.revoked(ocsp->options.ctx);
            return NULL;
        }
        if (cache->stats.online && cache->due_ns <= now_ns) {
            cache->due_ns = now_ns + cache->interval_ns;
            pthread_mutex_unlock(&ocsp->lock);
            rb_ocsp_cache_save(ocsp);
            pthread_mutex_lock(&ocsp->lock);
        } else {
            struct timespec until = rb_cond_deadline(next_ns - now_ns);
            (void)pthread_cond_timedwait(&ocsp->changed, &ocsp->lock, &until);
        }
    }
    pthread_mutex_unlock(&ocsp->lock);
    return NULL;
}

enum rb_err rb_ocsp_open(struct rb_ocsp *ocsp)
{
    /* Now, because OpenSSL passes over a file of authorities that it cannot open during a burst. */
    const struct rb_tls_options https = { .client = true };
    char error[RB_OCSP_ERROR_MAX];
    if (ocsp->https == NULL &&
        rb_tls_context_create(&https, &ocsp->https, error, sizeof(error)) != RB_OK) {
        return RB_ERR_MEMORY;
    }
    pthread_mutex_lock(&ocsp->lock);
    if (ocsp->cancel_fd < 0) {
        ocsp->cancel_fd = eventfd(0, EFD_CLOEXEC);
        if (ocsp->cancel_fd >= 0 && !rb_ocsp_thread_start(&ocsp->timer, run_timer, ocsp)) {
            (void)close(ocsp->cancel_fd);
            ocsp->cancel_fd = -1;
        }
    }
    pthread_mutex_unlock(&ocsp->lock);
    if (ocsp->cancel_fd < 0) {
        return RB_ERR_LIMIT;
    }
    rb_ocsp_keep_spare(ocsp);
    return RB_OK;
}

/* Contexts */

static void destroy_binding(struct rb_tls_status *status)
{
    struct rb_ocsp_binding *binding = RB_CONTAINER(status, struct rb_ocsp_binding, status);
    for (uint32_t i = 0; i <= RB_TLS_CERTS_MAX; i++) {
        rb_ocsp_query_release(binding->staples[i] == NULL ? NULL : &binding->staples[i]->query);
    }
    free(binding->urls);
    free(binding);
}

/* The name of a certificate's file, for the log, which must not show the text of one. */
static const char *cert_file_at(const struct rb_tls_config *block, uint32_t index)
{
    uint32_t first = block->cert_file != NULL;
    const char *file = index < first ? block->cert_file : block->certs[index - first].cert_file;
    return file[0] == RB_TLS_TEXT_MARK[0] ? "the PEM text" : file;
}

static enum rb_err bind_peers(struct rb_ocsp_binding *binding, const struct rb_tls_config *block,
                              bool staples, char *error)
{
    struct rb_ocsp *ocsp = binding->ocsp;
    if (staples && (binding->kind == RB_OCSP_ROUTER || binding->kind == RB_OCSP_GATEWAY)) {
        const struct rb_config_ocsp *options = &ocsp->next->lists->ocsp;
        binding->status.mutual = true;
        binding->peer.times = RB_OCSP_TIMES_DEFAULT;
        if (options->has_skew) {
            binding->peer.times.skew_ns = options->skew_ns;
        }
        if (options->url_count > 0) {
            binding->urls = rb_ocsp_join_urls(options->urls, options->url_count, NULL);
            return binding->urls == NULL ? RB_ERR_MEMORY : RB_OK;
        }
    }
    if (!block->ocsp_peer.verify ||
        (binding->kind != RB_OCSP_CLIENT && binding->kind != RB_OCSP_LEAF)) {
        return RB_OK;
    }
    if (!binding->dials && !block->verify) {
        (void)snprintf(error, RB_CONFIG_ERROR_MAX,
                       "OCSP peer verification for client connections requires TLS verify (mTLS) "
                       "to be enabled");
        return RB_ERR_INVALID;
    }
    binding->peer = block->ocsp_peer;
    ocsp->next_checks_peers = true;
    return rb_ocsp_open(ocsp);
}

static enum rb_err bind(struct rb_ocsp_binding *binding, const struct rb_tls_config *block,
                        struct rb_tls_context *context, char *error)
{
    enum rb_err err = RB_OK;
    bool staples = false;
    for (uint32_t i = 0;
         err == RB_OK && binding->kind != RB_OCSP_LEAF && rb_tls_context_cert(context, i) != NULL;
         i++) {
        err = rb_ocsp_staple_attach(binding, context, i, cert_file_at(block, i), error);
        staples |= binding->staples[i] != NULL;
    }
    if (err == RB_OK) {
        err = bind_peers(binding, block, staples, error);
    }
    if (err != RB_OK || (!staples && !binding->peer.verify)) {
        destroy_binding(&binding->status);
        return err;
    }
    return rb_tls_context_set_status(context, &binding->status) ? RB_OK : RB_ERR_MEMORY;
}

enum rb_err rb_ocsp_attach(struct rb_ocsp *ocsp, enum rb_ocsp_kind kind,
                           const struct rb_tls_config *block, struct rb_tls_context *context,
                           char error[RB_CONFIG_ERROR_MAX])
{
    rb_assert(ocsp->next != NULL || kind == RB_OCSP_MONITOR);
    if (context == NULL || !block->set) {
        return RB_OK;
    }
    struct rb_ocsp_binding *binding = malloc(sizeof(*binding));
    enum rb_err err = RB_ERR_MEMORY;
    if (binding != NULL) {
        *binding = (struct rb_ocsp_binding){ .status = { .prepare = rb_ocsp_staple_prepare,
                                                         .judge = rb_ocsp_judge,
                                                         .copy_staple = rb_ocsp_staple_copy,
                                                         .wait = rb_ocsp_query_wait,
                                                         .release = rb_ocsp_query_release,
                                                         .destroy = destroy_binding },
                                             .ocsp = ocsp,
                                             .kind = kind,
                                             .dials = rb_tls_context_dials(context) };
        err = bind(binding, block, context, error);
    }
    if (err != RB_OK && err != RB_ERR_INVALID) {
        (void)snprintf(error, RB_CONFIG_ERROR_MAX, "OCSP: %s", rb_err_text(err));
    }
    ERR_clear_error();
    return err;
}

/* Configurations */

void rb_ocsp_prepare(struct rb_ocsp *ocsp, const struct rb_config *config,
                     const _Atomic bool *cancel)
{
    rb_assert(ocsp->next == NULL);
    ocsp->next = config;
    ocsp->cancel = cancel;
    ocsp->next_checks_peers = false;
}

static void release_staples(struct rb_list *staples)
{
    while (!rb_list_empty(staples)) {
        struct rb_list *link = rb_list_pop(staples);
        rb_ocsp_query_release(&RB_CONTAINER(link, struct rb_ocsp_staple, link)->query);
    }
}

void rb_ocsp_abandon(struct rb_ocsp *ocsp)
{
    release_staples(&ocsp->next_staples);
    ocsp->next = NULL;
}

void rb_ocsp_commit(struct rb_ocsp *ocsp)
{
    const struct rb_config_ocsp *options = &ocsp->next->lists->ocsp;
    RB_LIST_EACH (struct rb_ocsp_staple, staple, &ocsp->next_staples, link) {
        rb_ocsp_staple_announce(staple);
    }
    rb_ocsp_cache_configure(ocsp, ocsp->next_checks_peers ? options : NULL);
    if (ocsp->next_checks_peers) {
        rb_log_inf(ocsp->options.log, "OCSP peer cache online, type [%s]",
                   options->no_cache ? "none" : "local");
    }
    pthread_mutex_lock(&ocsp->lock);
    release_staples(&ocsp->staples);
    rb_list_splice(&ocsp->staples, &ocsp->next_staples);
    pthread_cond_broadcast(&ocsp->changed);
    pthread_mutex_unlock(&ocsp->lock);
    ocsp->next = NULL;
    ocsp->committed = true;
}

/* Life */

enum rb_err rb_ocsp_create(const struct rb_ocsp_options *options, struct rb_ocsp **ret_ocsp)
{
    struct rb_ocsp *ocsp = calloc(1, sizeof(*ocsp));
    if (ocsp == NULL) {
        return RB_ERR_MEMORY;
    }
    ocsp->options = *options;
    ocsp->cancel_fd = -1;
    atomic_init(&ocsp->spare_fd, -1);
    rb_env_init_system(&ocsp->env);
    (void)pthread_mutex_init(&ocsp->lock, NULL);
    rb_cond_init(&ocsp->queued);
    rb_cond_init(&ocsp->changed);
    rb_list_init(&ocsp->queue);
    rb_list_init(&ocsp->staples);
    rb_list_init(&ocsp->next_staples);
    rb_ocsp_lookups_init(&ocsp->lookups);
    rb_ocsp_cache_init(&ocsp->cache);
    *ret_ocsp = ocsp;
    return RB_OK;
}

void rb_ocsp_cancel(struct rb_ocsp *ocsp)
{
    pthread_mutex_lock(&ocsp->lock);
    atomic_store(&ocsp->canceled, true);
    if (ocsp->cancel_fd >= 0) {
        (void)eventfd_write(ocsp->cancel_fd, 1);
    }
    pthread_cond_broadcast(&ocsp->queued);
    pthread_cond_broadcast(&ocsp->changed);
    pthread_mutex_unlock(&ocsp->lock);
}

void rb_ocsp_destroy(struct rb_ocsp *ocsp)
{
    if (ocsp == NULL) {
        return;
    }
    rb_ocsp_cancel(ocsp);
    rb_ocsp_threads_join(ocsp);
    (void)rb_ocsp_free_spare(ocsp);
    rb_tls_context_release(ocsp->https);
    if (ocsp->cancel_fd >= 0) {
        (void)pthread_join(ocsp->timer, NULL);
        (void)close(ocsp->cancel_fd);
    }
    rb_ocsp_cache_configure(ocsp, NULL);
    release_staples(&ocsp->staples);
    release_staples(&ocsp->next_staples);
    rb_map_deinit(&ocsp->lookups);
    rb_map_deinit(&ocsp->cache.entries);
    (void)pthread_mutex_destroy(&ocsp->cache.file_lock);
    (void)pthread_mutex_destroy(&ocsp->lock);
    (void)pthread_cond_destroy(&ocsp->queued);
    (void)pthread_cond_destroy(&ocsp->changed);
    free(ocsp);
}
