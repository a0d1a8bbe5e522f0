/* takeover.c - the thread of a take-over: it sets each phase, and waits until the homes are done with it.
 *
 * In a cluster each server takes only the streams of which it has the best replica, and the meta group gives them their
 * other replicas. All servers decide that by the same manifests, which depend on nats-server's files alone. So a server
 * that repeats its take-over comes to the same result, and gets the manifests of those that have ended theirs.
 */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/cond.h"
#include "base/thread.h"
#include "js/takeover/takeover_inside.h"
#include "proto/subject.h"

#define LOOK_NS INT64_C(200000000)
#define FIRST_WAITING_NS UINT64_C(2000000000)
#define WAITING_NS UINT64_C(10000000000)
#define ARENA_BYTES 2048

static void set_phase(struct rb_js_takeover *takeover, enum rb_js_takeover_phase phase)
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
    set_phase(takeover, RB_JS_TAKEOVER_FAILED);
}

void rb_js_takeover_reach(struct rb_js_takeover *takeover)
{
    pthread_mutex_lock(&takeover->lock);
    takeover->reached_count++;
    pthread_cond_broadcast(&takeover->changed);
    pthread_mutex_unlock(&takeover->lock);
}

/* With the lock. */
static void wait_a_moment(struct rb_js_takeover *takeover)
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
            wait_a_moment(takeover);
        }
        all = takeover->reached_count == takeover->options.shard_count;
        pthread_mutex_unlock(&takeover->lock);
        if (!rb_js_progress_tell(takeover)) {
            return false;
        }
    }
    return true;
}

static bool mark(struct rb_js_takeover *takeover, enum rb_js_marker_state state)
{
    char error[RB_JS_TAKEOVER_ERROR_MAX];
    if (!rb_js_marker_store(takeover->options.directory, &takeover->marker, state, error)) {
        rb_js_takeover_fail(takeover, "%s", error);
    }
    return !rb_js_takeover_ended(takeover);
}

/* ---- other servers ---- */

static bool make_manifest(struct rb_js_takeover *takeover)
{
    uint64_t bytes = 0;
    const json_t *stream;
    RB_NATSSTORE_EACH (key, stream, json_object_get(takeover->store.manifest, "streams")) {
        bytes += rb_natsstore_number(stream, "bytes");
    }
    rb_js_progress_begin(takeover, "checked, to compare replicas", bytes, 0);
    const bool clustered = takeover->store.raft_directory[0] != '\0';
    char *text = !clustered ? strdup("{}")
                 : rb_natsstore_rate(&takeover->store)
                     ? json_dumps(takeover->store.manifest, JSON_COMPACT)
                     : NULL;
    rb_js_progress_begin(takeover, NULL, 0, 0);
    pthread_mutex_lock(&takeover->lock);
    takeover->manifest = text;
    takeover->manifest_len = text == NULL ? 0 : strlen(text);
    pthread_mutex_unlock(&takeover->lock);
    return text != NULL;
}

static void add_manifest(struct rb_js_takeover *takeover, json_t *manifests, const char *server,
                         struct rb_slice text)
{
    char id[RB_NATSSTORE_ID_LEN + 1];
    json_t *manifest = json_loadb((const char *)text.ptr, text.len, 0, NULL);
    (void)rb_js_short_hash(rb_slice_text(server), id);
    if (json_object_set_new(manifest, "server", json_string(server)) != 0 ||
        json_object_set(manifests, id, manifest) != 0) {
        rb_js_takeover_fail(takeover, "the manifest of server %s cannot be read", server);
    }
    json_decref(manifest);
}

static void log_waiting(struct rb_js_takeover *takeover, const json_t *missing,
                        const char *declining)
{
    char *ids = json_dumps(missing, JSON_COMPACT);
    if (declining[0] != '\0') {
        rb_log_wrn(takeover->options.log,
                   RB_JS_TAKEOVER_PREFIX
                   "waiting for server %s, which has streams of ringbus and must "
                   "be asked with --take-over",
                   declining);
    } else {
        rb_log_inf(takeover->options.log,
                   RB_JS_TAKEOVER_PREFIX
                   "waiting for the servers with nats-server's peer ids %s to run "
                   "ringbus and check their replicas. If one is lost, start ringbus "
                   "with its server_name and an empty store_dir",
                   ids == NULL ? "" : ids);
    }
    free(ids);
}

/* Gives the manifests of all servers of nats-server's cluster; NULL: the take-over has ended. */
static json_t *gather(struct rb_js_takeover *takeover)
{
    char name[256], declining[sizeof(takeover->declining)];
    json_t *manifests = json_object(), *text;
    uint64_t told_ns = rb_js_takeover_now() - WAITING_NS + FIRST_WAITING_NS;
    RB_NATSSTORE_PRINT(name, "%.*s", RB_S_ARG(takeover->options.server_name));
    add_manifest(takeover, manifests, name, rb_slice_text(takeover->manifest));
    for (bool all = false; !all && !rb_js_takeover_ended(takeover);) {
        pthread_mutex_lock(&takeover->lock);
        if (json_object_size(takeover->received) == 0) {
            wait_a_moment(takeover);
        }
        json_t *received = takeover->received;
        takeover->received = json_object();
        memcpy(declining, takeover->declining, sizeof(declining));
        pthread_mutex_unlock(&takeover->lock);
        RB_NATSSTORE_EACH (server, text, received) {
            add_manifest(takeover, manifests, server,
                         rb_slice_of(json_string_value(text), json_string_length(text)));
        }
        json_decref(received);
        json_t *missing = rb_natsstore_missing(manifests, takeover->id);
        all = missing != NULL && json_array_size(missing) == 0;
        if (!all && rb_js_takeover_now() >= told_ns + WAITING_NS) {
            told_ns = rb_js_takeover_now();
            log_waiting(takeover, missing, declining);
        }
        json_decref(missing);
    }
    if (rb_js_takeover_ended(takeover)) {
        json_decref(manifests);
        return NULL;
    }
    return manifests;
}

/* Gives the streams that this server takes; NULL: the take-over has ended. */
static json_t *choose(struct rb_js_takeover *takeover)
{
    if (!takeover->exchanges) {
        return rb_natsstore_choose(&takeover->store, NULL, takeover->id);
    }
    set_phase(takeover, RB_JS_TAKEOVER_EXCHANGES);
    json_t *manifests = make_manifest(takeover) ? gather(takeover) : NULL;
    json_t *streams =
        manifests == NULL ? NULL : rb_natsstore_choose(&takeover->store, manifests, takeover->id);
    json_decref(manifests);
    return streams;
}

/* A server that has ended its take-over reads nats-server's files again only when another one asks. */
static void answer_later(struct rb_js_takeover *takeover)
{
    char error[RB_NATSSTORE_ERROR_MAX];
    pthread_mutex_lock(&takeover->lock);
    while (!takeover->wanted && !takeover->stops) {
        pthread_cond_wait(&takeover->changed, &takeover->lock);
    }
    pthread_mutex_unlock(&takeover->lock);
    if (takeover->stops) {
        return;
    }
    if (rb_natsstore_survey(&takeover->store, takeover->folders, error)) {
        (void)make_manifest(takeover);
    } else {
        rb_log_err(takeover->options.log,
                   RB_JS_TAKEOVER_PREFIX "another server waits for this one, but %s", error);
    }
}

/* ---- the plan ---- */

/* The name of a stream of the server that has one of these subjects; NULL: there is none. */
static const char *overlapping(const json_t *own_streams, const struct rb_doc_strings *subjects)
{
    const json_t *own;
    RB_NATSSTORE_EACH (name, own, own_streams) {
        for (size_t i = 0; i < json_array_size(own) * subjects->count; i++) {
            const char *subject = json_string_value(json_array_get(own, i / subjects->count));
            if (rb_subject_overlap(rb_slice_text(subject), subjects->items[i % subjects->count])) {
                return name;
            }
        }
    }
    return NULL;
}

static bool is_wanted(struct rb_js_takeover *takeover, const json_t *stream)
{
    char why[RB_DOC_ERROR_MAX];
    struct rb_js_stream_config config;
    struct rb_arena *arena;
    const struct rb_natsstore_about about = rb_natsstore_about(stream);
    const json_t *own = json_object_get(takeover->own, about.account);
    if (takeover->marker.state == RB_JS_MARKER_TAKEN) { /* a restart has cost those in memory */
        return !rb_natsstore_flag(stream, "files") && json_object_get(own, about.stream) == NULL;
    }
    if (own == NULL || rb_arena_create(ARENA_BYTES, &arena) != RB_OK) {
        return true;
    }
    (void)rb_doc_read(arena, &rb_js_stream_config_type,
                      rb_slice_text(rb_natsstore_text(stream, "config")), false, &config, why);
    const bool named = json_object_get(own, about.stream) != NULL;
    const char *other = named ? about.stream : overlapping(own, &config.subjects);
    rb_arena_destroy(arena);
    if (other != NULL) {
        rb_natsstore_say(&takeover->store, RB_NATSSTORE_LEFT_OUT, about,
                         "the stream '%s' of ringbus has %s", other,
                         named ? "its name" : "one of its subjects");
    }
    return other == NULL;
}

static int by_size(const void *a, const void *b)
{
    const uint64_t left = rb_natsstore_number(*(json_t *const *)a, "bytes");
    const uint64_t right = rb_natsstore_number(*(json_t *const *)b, "bytes");
    return (left < right) - (left > right);
}

/* Deals the streams out to the homes, the largest first. Release 0.2.0 looks for a replica in the account's home. */
static bool plan(struct rb_js_takeover *takeover, const json_t *streams)
{
    char key[RB_JS_MARKER_KEY_BYTES];
    const struct rb_js_homes *homes = takeover->homes;
    const bool spreads = !takeover->options.clustered || takeover->exchanges || homes->raised;
    json_t **sorted = (json_t **)calloc(json_array_size(streams) + 1, sizeof(*sorted));
    uint64_t bytes = 0;
    uint32_t count = 0;
    if (sorted == NULL) {
        return false;
    }
    for (size_t i = 0; i < json_array_size(streams); i++) {
        sorted[count] = json_array_get(streams, i);
        count += is_wanted(takeover, sorted[count]);
    }
    qsort((void *)sorted, count, sizeof(*sorted), by_size);
    json_decref(takeover->marker.streams);
    takeover->marker.streams = json_object();
    bool good = true;
    for (uint32_t i = 0; i < count; i++) {
        const struct rb_natsstore_about about = rb_natsstore_about(sorted[i]);
        const struct rb_slice account = rb_slice_text(about.account);
        struct rb_js_pipe *pipe = &takeover->pipes[spreads ? i % homes->options.shard_count
                                                           : rb_js_account_home(homes, account)];
        pipe->streams = pipe->streams != NULL ? pipe->streams : json_array();
        rb_js_marker_key(account, rb_slice_text(about.stream),
                         rb_natsstore_number(sorted[i], "created"), key);
        good = good && json_array_append(pipe->streams, sorted[i]) == 0 &&
               json_object_set_new(takeover->marker.streams, key, json_true()) == 0;
        bytes += rb_natsstore_number(sorted[i], "bytes");
    }
    free((void *)sorted);
    rb_js_progress_begin(takeover, "read", bytes, count);
    return good;
}

/* ---- the phases ---- */

static bool import(struct rb_js_takeover *takeover)
{
    set_phase(takeover, RB_JS_TAKEOVER_IMPORTS);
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
        }
    }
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
    char size[32], error[RB_JS_TAKEOVER_ERROR_MAX];
    struct rb_log *log = takeover->options.log;
    const bool again = takeover->marker.state == RB_JS_MARKER_TAKEN;
    const uint64_t begun_ns = rb_js_takeover_now();
    rb_log_inf(log, RB_JS_TAKEOVER_PREFIX "%s the store of nats-server in \"%s\", %s",
               takeover->marker.state == RB_JS_MARKER_NONE ? "reading" : "reading once more",
               takeover->store.directory, rb_js_takeover_size(takeover->bytes, size));
    rb_js_marker_set_folders(&takeover->marker, takeover->folders);
    if (takeover->marker.state == RB_JS_MARKER_NONE && takeover->exchanges &&
        !mark(takeover, RB_JS_MARKER_BEGUN)) {
        return false;
    }
    json_t *streams = choose(takeover);
    const bool planned = streams != NULL && plan(takeover, streams);
    json_decref(streams);
    if (!planned) {
        rb_js_takeover_fail(takeover, "%s", rb_err_text(RB_ERR_MEMORY));
    }
    if (!planned || (!again && !mark(takeover, RB_JS_MARKER_BEGUN)) || !import(takeover) ||
        !is_unchanged(takeover)) {
        return false;
    }
    if (!again) {
        (void)rb_natsstore_log_report(&takeover->store, log, RB_JS_TAKEOVER_PREFIX);
        rb_log_inf(log, RB_JS_TAKEOVER_PREFIX "took %.1f s",
                   (double)(rb_js_takeover_now() - begun_ns) / 1e9);
    }
    if (takeover->exchanges && !commit(takeover, error)) {
        rb_js_takeover_fail(takeover, "%s", error);
    }
    return !rb_js_takeover_ended(takeover);
}

static void take_over(struct rb_js_takeover *takeover)
{
    if (takeover->refusal[0] != '\0') {
        rb_js_takeover_fail(takeover, "%s", takeover->refusal);
        return;
    }
    if (!take_streams(takeover)) {
        return;
    }
    set_phase(takeover, RB_JS_TAKEOVER_OPENS);
    if (!await_homes(takeover)) {
        return;
    }
    set_phase(takeover, RB_JS_TAKEOVER_SERVES);
    if (await_listeners(takeover) && await_homes(takeover) &&
        (takeover->marker.state == RB_JS_MARKER_DONE || mark(takeover, RB_JS_MARKER_DONE))) {
        takeover->homes->takes_over = false;
        set_phase(takeover, RB_JS_TAKEOVER_ENDED);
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
    takeover->homes->takes_over = false;
    set_phase(takeover, RB_JS_TAKEOVER_DECLINED);
}

static void *run(void *arg)
{
    struct rb_js_takeover *takeover = arg;
    (void)pthread_setname_np(pthread_self(), "take-over");
    if (takeover->marker.state != RB_JS_MARKER_DONE && await_homes(takeover)) {
        if (takeover->marker.state == RB_JS_MARKER_NONE && takeover->has_streams &&
            takeover->options.from[0] == '\0') {
            decline(takeover);
        } else {
            take_over(takeover);
        }
    }
    if (takeover->phase == RB_JS_TAKEOVER_ENDED && takeover->options.clustered &&
        takeover->manifest == NULL) {
        answer_later(takeover);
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
    homes->takes_over = !done;
    takeover->started = rb_thread_start(&takeover->thread, run, takeover);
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
    rb_natsstore_deinit(&takeover->store);
    rb_js_marker_deinit(&takeover->marker);
    json_decref(takeover->folders);
    json_decref(takeover->left);
    json_decref(takeover->own);
    json_decref(takeover->received);
    free(takeover->manifest);
    (void)pthread_cond_destroy(&takeover->changed);
    (void)pthread_mutex_destroy(&takeover->lock);
    free(takeover);
}
