/* takeover.c - the thread of a take-over: it sets each phase, and waits until the homes are done with it.
 *
 * In a cluster each server takes only the streams of which it has the best replica, and the meta group gives them their
 * other replicas; those begin with the spare copies that their servers make meanwhile. All servers decide that by the same manifests, which depend on nats-server's files and its copies' places. So a server
 * that repeats its take-over comes to the same result, and gets the manifests of those that have ended theirs.
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/cond.h"
#include "base/thread.h"
#include "js/takeover/takeover_inside.h"

#define LOOK_NS INT64_C(200000000)

void rb_js_takeover_set_phase(struct rb_js_takeover *takeover, enum rb_js_takeover_phase phase)
{
    pthread_mutex_lock(&takeover->lock);
    if (takeover->phase != RB_JS_TAKEOVER_FAILED) {
        takeover->reached_count = 0;
        takeover->phase = phase;
    }
    pthread_cond_broadcast(&takeover->changed);
    pthread_mutex_unlock(&takeover->lock);
    for (uint32_t home = 0; home < takeover->options.shard_count; home++) {
        rb_js_homes_wake(takeover->homes, home);
    }
}

void rb_js_takeover_fail(struct rb_js_takeover *takeover, const char *format, ...)
{
    char why[RB_JS_TAKEOVER_ERROR_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why, sizeof(why), format, args);
    va_end(args);
    if (rb_js_takeover_ended(takeover)) {
        return;
    }
    if (!rb_js_takeover_holds(takeover)) { /* else the start ends with that text */
        rb_log_err(takeover->options.log,
                   RB_JS_TAKEOVER_PREFIX
                   "%s. JetStream stays unavailable; a restart repeats the take-over",
                   why);
    }
    takeover->options.failed(takeover->options.ctx, why);
    rb_js_takeover_set_phase(takeover, RB_JS_TAKEOVER_FAILED);
}

void rb_js_takeover_reach(struct rb_js_takeover *takeover)
{
    pthread_mutex_lock(&takeover->lock);
    takeover->reached_count++;
    pthread_cond_broadcast(&takeover->changed);
    pthread_mutex_unlock(&takeover->lock);
}

void rb_js_takeover_wait(struct rb_js_takeover *takeover)
{
    const struct timespec until = rb_cond_deadline(LOOK_NS);
    (void)pthread_cond_timedwait(&takeover->changed, &takeover->lock, &until);
}

static bool await_homes(struct rb_js_takeover *takeover)
{
    for (bool all = false; !all;) {
        pthread_mutex_lock(&takeover->lock);
        if (takeover->reached_count < takeover->options.shard_count &&
            !rb_js_takeover_ended(takeover)) {
            rb_js_takeover_wait(takeover);
        }
        all = takeover->reached_count == takeover->options.shard_count;
        pthread_mutex_unlock(&takeover->lock);
        if (!rb_js_progress_tell(takeover)) {
            return false;
        }
    }
    return true;
}

bool rb_js_takeover_mark(struct rb_js_takeover *takeover, enum rb_js_marker_state state)
{
    char error[RB_JS_TAKEOVER_ERROR_MAX];
    if (!rb_js_marker_store(takeover->options.directory, &takeover->marker, state, error)) {
        rb_js_takeover_fail(takeover, "%s", error);
    }
    return !rb_js_takeover_ended(takeover);
}

/* ---- the phases ---- */

static bool import_round(struct rb_js_takeover *takeover)
{
    rb_js_takeover_set_phase(takeover, RB_JS_TAKEOVER_IMPORTS);
    takeover->homes->takes_over = true; /* also if a server had declined until now */
    for (uint32_t home = 0; home < takeover->options.shard_count; home++) {
        if (!rb_js_pipe_start(&takeover->pipes[home])) {
            rb_js_takeover_fail(takeover, "no thread can be started to read nats-server's store");
        }
    }
    const bool whole = await_homes(takeover);
    for (uint32_t home = 0; home < takeover->options.shard_count; home++) {
        struct rb_js_pipe *pipe = &takeover->pipes[home];
        if (pipe->started) {
            (void)pthread_join(pipe->thread, NULL);
        }
        if (whole) {
            rb_js_pipe_deinit(pipe);
            *pipe = (struct rb_js_pipe){ .takeover = takeover, .home = home };
        }
    }
    return whole;
}

/* Copies that are not wanted leave the marker only when they are gone. */
bool rb_js_takeover_import(struct rb_js_takeover *takeover, enum rb_js_marker_state state)
{
    bool whole;
    do {
        rb_js_takeover_set_phase(takeover, RB_JS_TAKEOVER_DROPS);
        whole = await_homes(takeover) &&
                (state == RB_JS_MARKER_TAKEN || rb_js_takeover_mark(takeover, state)) &&
                import_round(takeover);
    } while (whole && rb_js_plan_again(takeover));
    rb_js_plan_release(takeover);
    rb_js_progress_begin(takeover, NULL, 0, 0);
    return whole;
}

static bool is_unchanged(struct rb_js_takeover *takeover)
{
    char error[RB_NATSSTORE_ERROR_MAX];
    json_t *folders = rb_natsstore_folders(&takeover->store, error);
    if (folders == NULL) {
        rb_js_takeover_fail(takeover, "%s", error);
    } else if (rb_js_marker_changed(&takeover->marker, folders) != NULL ||
               json_object_size(folders) != json_object_size(takeover->folders)) {
        rb_js_takeover_fail(takeover,
                            "\"%s\" has changed while it was taken over: stop nats-server first",
                            takeover->store.directory);
    }
    json_decref(folders);
    return !rb_js_takeover_ended(takeover);
}

static bool commit(struct rb_js_takeover *takeover, char error[RB_JS_TAKEOVER_ERROR_MAX])
{
    if (takeover->marker.state != RB_JS_MARKER_BEGUN) {
        return true;
    }
    if (!rb_js_marker_store(takeover->options.directory, &takeover->marker,
                            takeover->options.clustered ? RB_JS_MARKER_TAKEN : RB_JS_MARKER_DONE,
                            error)) {
        return false;
    }
    rb_js_takeover_log_leftovers(takeover);
    return true;
}

bool rb_js_takeover_commit(struct rb_js_takeover *takeover, char error[RB_JS_TAKEOVER_ERROR_MAX])
{
    const bool own =
        takeover != NULL && !takeover->exchanges && takeover->phase == RB_JS_TAKEOVER_SERVES;
    if (own && !commit(takeover, error)) {
        return false;
    }
    if (takeover != NULL) {
        pthread_mutex_lock(&takeover->lock);
        takeover->committed = true;
        pthread_cond_broadcast(&takeover->changed);
        pthread_mutex_unlock(&takeover->lock);
    }
    return true;
}

static bool await_listeners(struct rb_js_takeover *takeover)
{
    pthread_mutex_lock(&takeover->lock);
    while (!takeover->committed && !rb_js_takeover_ended(takeover)) {
        pthread_cond_wait(&takeover->changed, &takeover->lock);
    }
    pthread_mutex_unlock(&takeover->lock);
    return !rb_js_takeover_ended(takeover);
}

/* The marker lists the streams before any is made, and is there before another server can act on the manifest. */
static bool take_streams(struct rb_js_takeover *takeover)
{
    char size[32], logs[32], error[RB_JS_TAKEOVER_ERROR_MAX];
    struct rb_log *log = takeover->options.log;
    const bool again = takeover->marker.state == RB_JS_MARKER_TAKEN;
    const uint64_t begun_ns = rb_js_takeover_now();
    rb_log_inf(log, RB_JS_TAKEOVER_PREFIX "%s the store of nats-server in \"%s\", %s",
               takeover->marker.state == RB_JS_MARKER_NONE ? "reading"
               : takeover->left_copies                     ? "reading the rest of"
                                                           : "reading once more",
               takeover->store.directory, rb_js_takeover_size(takeover->bytes, size));
    rb_js_marker_set_folders(&takeover->marker, takeover->folders);
    if (takeover->marker.state == RB_JS_MARKER_NONE && takeover->exchanges &&
        !rb_js_takeover_mark(takeover, RB_JS_MARKER_BEGUN)) {
        return false;
    }
    json_t *streams = rb_js_takeover_choose(takeover);
    const bool planned = streams != NULL && rb_js_plan_make(takeover, streams);
    json_decref(streams);
    if (!planned) {
        rb_js_takeover_fail(takeover, "%s", rb_err_text(RB_ERR_MEMORY));
    }
    if (!planned ||
        !rb_js_takeover_import(takeover, again ? RB_JS_MARKER_TAKEN : RB_JS_MARKER_BEGUN) ||
        !is_unchanged(takeover)) {
        return false;
    }
    if (!again) {
        takeover->marker.compared = true;
        takeover->marker.differences = rb_natsstore_differences(&takeover->store);
        takeover->marker.others = 0;
        (void)rb_natsstore_log_report(&takeover->store, log, RB_JS_TAKEOVER_PREFIX);
        rb_log_inf(log,
                   RB_JS_TAKEOVER_PREFIX
                   "took %.1f s, and read %s of message blocks and %s of raft logs",
                   (double)(rb_js_takeover_now() - begun_ns) / 1e9,
                   rb_js_takeover_size(takeover->store.block_bytes, size),
                   rb_js_takeover_size(takeover->store.log_bytes, logs));
    }
    if (takeover->exchanges && !commit(takeover, error)) {
        rb_js_takeover_fail(takeover, "%s", error);
    }
    return !rb_js_takeover_ended(takeover);
}

static void end(struct rb_js_takeover *takeover)
{
    takeover->told_count = takeover->marker.differences + 1;
    takeover->awaits = takeover->options.clustered && takeover->marker.awaited != NULL;
    takeover->homes->takes_over = false;
}

/* False: the marker cannot be written. */
static bool end_in_cluster(struct rb_js_takeover *takeover)
{
    takeover->marker.differences += takeover->unserved_count;
    if (!rb_js_takeover_mark(takeover, RB_JS_MARKER_DONE)) {
        return false;
    }
    if (takeover->marker.awaited == NULL) {
        rb_js_takeover_log_leftovers(takeover);
    }
    return true;
}

static void take_over(struct rb_js_takeover *takeover)
{
    if (takeover->refusal[0] != '\0') {
        rb_js_takeover_fail(takeover, "%s", takeover->refusal);
        return;
    }
    bool opened = take_streams(takeover);
    if (opened) {
        rb_js_takeover_set_phase(takeover, RB_JS_TAKEOVER_OPENS);
        opened = await_homes(takeover);
    }
    takeover->homes->imports = false;
    if (!opened) {
        return;
    }
    rb_js_takeover_set_phase(takeover, RB_JS_TAKEOVER_SERVES);
    if (await_listeners(takeover) && await_homes(takeover) &&
        (takeover->marker.state == RB_JS_MARKER_DONE || end_in_cluster(takeover))) {
        end(takeover);
        rb_js_takeover_set_phase(takeover, RB_JS_TAKEOVER_ENDED);
    }
}

static void decline(struct rb_js_takeover *takeover)
{
    char size[32];
    if (takeover->folders == NULL) {
        rb_log_wrn(takeover->options.log, "JetStream %s", takeover->refusal);
    } else {
        rb_log_wrn(takeover->options.log,
                   RB_JS_TAKEOVER_PREFIX
                   "\"%s\" has %s of a nats-server, which are not served: ringbus has "
                   "streams of its own. To add those of nats-server, start once with "
                   "--take-over \"%s\"",
                   takeover->store.directory, rb_js_takeover_size(takeover->bytes, size),
                   takeover->store.directory);
    }
    takeover->homes->imports = takeover->homes->takes_over = false;
    rb_js_takeover_set_phase(takeover, RB_JS_TAKEOVER_DECLINED);
}

static void *run_takeover(void *arg)
{
    struct rb_js_takeover *takeover = arg;
    (void)pthread_setname_np(pthread_self(), "take-over");
    if (takeover->marker.state != RB_JS_MARKER_DONE && await_homes(takeover)) {
        if (takeover->options.copies_ahead) {
            rb_js_takeover_copy_ahead(takeover);
        } else if (takeover->marker.state == RB_JS_MARKER_NONE && takeover->has_streams &&
                   takeover->options.from[0] == '\0') {
            decline(takeover);
        } else {
            take_over(takeover);
        }
    }
    if (takeover->phase == RB_JS_TAKEOVER_ENDED && takeover->homes->options.clustered) {
        rb_js_takeover_stand_by(takeover);
    }
    json_decref(takeover->store.manifest);
    takeover->store.manifest = NULL;
    return NULL;
}

/* ---- for the server ---- */

bool rb_js_takeover_start(struct rb_js_takeover *takeover, struct rb_js_homes *homes)
{
    const bool done = takeover->marker.state == RB_JS_MARKER_DONE;
    takeover->homes = homes;
    takeover->phase = done ? RB_JS_TAKEOVER_ENDED : RB_JS_TAKEOVER_STARTS;
    rb_js_progress_begin(takeover, NULL, 0, 0);
    homes->takeover = takeover;
    homes->has_copies = takeover->left_copies;
    homes->takes_over = true;
    /* After a restart, too: an empty replica would take the name of a stream in memory that is imported again. */
    homes->imports = !done && takeover->exchanges;
    if (done) {
        end(takeover);
    }
    if (takeover->options.copies_ahead && takeover->marker.state == RB_JS_MARKER_NONE &&
        !rb_js_takeover_mark(takeover, RB_JS_MARKER_COPIED)) { /* before there are homes */
        return true;
    }
    takeover->started = rb_thread_start(&takeover->thread, run_takeover, takeover);
    return takeover->started;
}

bool rb_js_takeover_holds(const struct rb_js_takeover *takeover)
{
    const enum rb_js_takeover_phase phase =
        takeover == NULL ? RB_JS_TAKEOVER_ENDED : takeover->phase;
    return phase == RB_JS_TAKEOVER_STARTS ||
           ((phase < RB_JS_TAKEOVER_SERVES || phase == RB_JS_TAKEOVER_FAILED) &&
            !takeover->exchanges);
}

void rb_js_takeover_stop(struct rb_js_takeover *takeover)
{
    if (takeover == NULL || !takeover->started) {
        return;
    }
    pthread_mutex_lock(&takeover->lock);
    takeover->stops = true;
    pthread_cond_broadcast(&takeover->changed);
    pthread_mutex_unlock(&takeover->lock);
    (void)pthread_join(takeover->thread, NULL);
    takeover->started = false;
}

void rb_js_takeover_destroy(struct rb_js_takeover *takeover)
{
    if (takeover == NULL) {
        return;
    }
    for (uint32_t home = 0; home < RB_SHARDS_MAX; home++) {
        rb_js_pipe_deinit(&takeover->pipes[home]);
    }
    rb_js_plan_deinit(takeover);
    json_decref(takeover->found);
    rb_natsstore_deinit(&takeover->store);
    rb_js_marker_deinit(&takeover->marker);
    json_decref(takeover->folders);
    json_decref(takeover->left);
    json_decref(takeover->own);
    json_decref(takeover->received);
    json_decref(takeover->counts);
    free(takeover->manifest);
    (void)pthread_cond_destroy(&takeover->changed);
    (void)pthread_mutex_destroy(&takeover->lock);
    free(takeover);
}
