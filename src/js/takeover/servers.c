/* servers.c - the take-over's thread waits for the other servers of a cluster: first for their manifests, in the end for
 * their numbers of differences. exchange.c carries both. */
#include <stdlib.h>

#include "js/takeover/takeover_inside.h"

#define FIRST_WAITING_NS UINT64_C(2000000000)
#define WAITING_NS UINT64_C(10000000000)

static bool make_manifest(struct rb_js_takeover *takeover)
{
    uint64_t bytes = 0;
    const json_t *stream;
    RB_NATSSTORE_EACH (key, stream, json_object_get(takeover->store.manifest, "streams")) {
        bytes += rb_natsstore_number(stream, "bytes");
    }
    rb_js_progress_begin(takeover, "checked, to compare replicas", bytes, 0);
    const bool clustered = rb_natsstore_of_cluster(&takeover->store);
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
    } else if (missing == NULL) {
        rb_log_inf(takeover->options.log, RB_JS_TAKEOVER_PREFIX
                   "waiting for a server that has nats-server's raft folder, which this one lacks. "
                   "If none has it, start ringbus outside the cluster on the most complete store");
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
            rb_js_takeover_wait(takeover);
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

json_t *rb_js_takeover_choose(struct rb_js_takeover *takeover)
{
    json_decref(takeover->marker.awaited);
    takeover->marker.awaited = NULL;
    if (!takeover->exchanges) {
        return rb_natsstore_choose(&takeover->store, NULL, takeover->id);
    }
    rb_js_takeover_set_phase(takeover, RB_JS_TAKEOVER_EXCHANGES);
    json_t *manifests = make_manifest(takeover) ? gather(takeover) : NULL;
    json_t *streams =
        manifests == NULL ? NULL : rb_natsstore_choose(&takeover->store, manifests, takeover->id);
    takeover->marker.awaited = json_deep_copy(rb_natsstore_servers(manifests, takeover->id));
    json_decref(manifests);
    if (takeover->marker.awaited == NULL) {
        json_decref(streams);
        return NULL;
    }
    return streams;
}

static void answer_late(struct rb_js_takeover *takeover)
{
    char error[RB_NATSSTORE_ERROR_MAX];
    if (rb_natsstore_survey(&takeover->store, takeover->folders, error)) {
        (void)make_manifest(takeover);
    } else {
        rb_log_err(takeover->options.log,
                   RB_JS_TAKEOVER_PREFIX "another server waits for this one, but %s", error);
    }
}

/* With the lock. False: the number of some server is missing. */
static bool sum_counts(const struct rb_js_takeover *takeover, uint64_t *ret_sum)
{
    *ret_sum = 0;
    for (size_t i = 0; i < json_array_size(takeover->marker.awaited); i++) {
        const char *id = json_string_value(json_array_get(takeover->marker.awaited, i));
        if (id != NULL && strcmp(id, takeover->id) != 0) {
            if (json_object_get(takeover->counts, id) == NULL) {
                return false;
            }
            *ret_sum += rb_natsstore_number(takeover->counts, id);
        }
    }
    return true;
}

/* If the marker cannot be written, the next start asks again. */
static void end_awaiting(struct rb_js_takeover *takeover, uint64_t sum)
{
    char error[RB_JS_TAKEOVER_ERROR_MAX];
    takeover->awaits = false;
    takeover->marker.others = sum;
    json_decref(takeover->marker.awaited);
    takeover->marker.awaited = NULL;
    if (!rb_js_marker_store(takeover->options.directory, &takeover->marker, RB_JS_MARKER_DONE,
                            error)) {
        rb_log_wrn(takeover->options.log, RB_JS_TAKEOVER_PREFIX "%s", error);
    }
    rb_js_takeover_log_leftovers(takeover);
}

/* A server that has ended its take-over waits for the differences of the others, since its replicas may have what they
 * lack. It reads nats-server's files again only when another one asks for its manifest. */
void rb_js_takeover_stand_by(struct rb_js_takeover *takeover)
{
    for (bool answered = takeover->manifest != NULL;
         !takeover->stops && (takeover->awaits || !answered);) {
        uint64_t sum = 0;
        pthread_mutex_lock(&takeover->lock);
        const bool all = takeover->awaits && sum_counts(takeover, &sum);
        const bool asked = takeover->wanted && !answered;
        if (!all && !asked && !takeover->stops) {
            pthread_cond_wait(&takeover->changed, &takeover->lock);
        }
        pthread_mutex_unlock(&takeover->lock);
        if (all) {
            end_awaiting(takeover, sum);
        } else if (asked) {
            answered = true;
            answer_late(takeover);
        }
    }
}
