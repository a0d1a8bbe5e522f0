/* plan.c - says which streams a server imports, in which home, and from which place on.
 *
 * 1. A stream goes on with its copy if account, name and time of creation are the same. Other copies are dropped.
 * 2. The reading begins at the marker's place, up to which a comparison has read the copy. A copy that was killed has
 *    more messages: the import passes them, and the comparison reads them.
 * 3. A copy that turns out not to fit is dropped, and a further round imports that stream whole.
 */
#include <stdlib.h>

#include "js/takeover/takeover_inside.h"
#include "proto/subject.h"

constexpr size_t PLAN_ARENA_BYTES = 2048;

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
    if (takeover->options.copies_ahead) {
        return rb_natsstore_flag(stream, "files");
    }
    if (takeover->marker.state == RB_JS_MARKER_TAKEN) { /* a restart has cost those in memory */
        return !rb_natsstore_flag(stream, "files") && json_object_get(own, about.stream) == NULL;
    }
    if (own == NULL || rb_arena_create(PLAN_ARENA_BYTES, &arena) != RB_OK) {
        return true;
    }
    (void)rb_doc_read(arena, &rb_js_stream_config_type,
                      rb_slice_text(rb_natsstore_text(stream, "config")), false, &config, why);
    const bool named = json_object_get(own, about.stream) != NULL;
    const char *other = named ? about.stream : overlapping(own, &config.subjects);
    rb_arena_destroy(arena);
    if (other != NULL && !rb_natsstore_flag(stream, "spare")) {
        rb_natsstore_say(&takeover->store, RB_NATSSTORE_LEFT_OUT, about,
                         "the stream '%s' of ringbus has %s", other,
                         named ? "its name" : "one of its subjects");
    }
    return other == NULL;
}

/* Invariants 1 and 2. */
static struct rb_js_take make_take(struct rb_js_takeover *takeover, json_t *stream)
{
    struct rb_js_take take = { .stream = json_incref(stream),
                               .kind = takeover->options.copies_ahead       ? RB_JS_TAKE_AHEAD
                                       : rb_natsstore_flag(stream, "spare") ? RB_JS_TAKE_SPARE
                                                                            : RB_JS_TAKE_WHOLE,
                               .bytes = rb_natsstore_number(stream, "bytes"),
                               .due = true };
    rb_js_marker_key_of(stream, take.key);
    const json_t *const copy = json_object_get(takeover->found, take.key);
    take.adopts = copy != nullptr && rb_natsstore_flag(stream, "files");
    take.resumes = take.adopts && rb_natsstore_flag(copy, "used");
    if (take.resumes && rb_js_marker_place(&takeover->marker, take.key, &take.after)) {
        take.bytes = rb_natsstore_bytes_after(&takeover->store, stream, &take.after);
    }
    if (take.adopts) {
        (void)json_object_del(takeover->found, take.key);
    }
    return take;
}

static int by_size(const void *a, const void *b)
{
    const uint64_t left = ((const struct rb_js_take *)a)->bytes;
    const uint64_t right = ((const struct rb_js_take *)b)->bytes;
    return (left < right) - (left > right);
}

/* A copy, or a record of the meta group, may have located the name before. False: memory refused. */
static bool choose_home(struct rb_js_takeover *takeover, struct rb_js_take *take, uint32_t turn)
{
    struct rb_js_homes *const homes = takeover->homes;
    const struct rb_natsstore_about about = rb_natsstore_about(take->stream);
    const struct rb_slice account = rb_slice_text(about.account);
    const bool spreads = !homes->options.clustered || takeover->exchanges ||
                         rb_protocol_has(homes->version, RB_FEATURE_ANY_HOME);
    struct rb_js_ledger *const ledger = rb_js_ledger_hold(&homes->catalog, account);
    if (ledger == nullptr) {
        return false;
    }
    take->location = rb_js_location_hold(ledger, rb_slice_text(about.stream),
                                         spreads ? turn % homes->options.shard_count
                                                 : rb_js_hashed_home(homes, account));
    rb_js_ledger_release(ledger);
    take->home = take->location == nullptr ? 0 : take->location->home;
    return take->location != nullptr;
}

static void begin_round(struct rb_js_takeover *takeover)
{
    uint64_t bytes = 0;
    uint32_t count = 0;
    for (uint32_t i = 0; i < takeover->take_count; i++) {
        const struct rb_js_take *const take = &takeover->takes[i];
        bytes += take->due ? take->bytes : 0;
        count += take->due;
        if (take->kind == RB_JS_TAKE_AHEAD && take->due && !take->resumes) {
            (void)json_object_del(takeover->marker.copies, take->key);
        }
    }
    takeover->made_count = 0;
    rb_js_progress_begin(takeover, "read", bytes, count);
}

/* A survey of a running nats-server may miss a stream whose settings are being written. Its copy waits for the next one. */
static void spare_unseen(struct rb_js_takeover *takeover)
{
    const json_t *const streams = json_object_get(takeover->store.manifest, "streams");
    for (void *at = json_object_iter(takeover->found), *next; at != nullptr; at = next) {
        char name[PATH_MAX], path[PATH_MAX];
        const char *const key = json_object_iter_key(at);
        const struct rb_natsstore_about about = rb_natsstore_about(json_object_iter_value(at));
        next = json_object_iter_next(takeover->found, at);
        RB_NATSSTORE_PRINT(name, "%s %s", about.account, about.stream);
        RB_NATSSTORE_PRINT(path, "%s/streams/%s", about.account, about.stream);
        if (json_object_get(takeover->folders, path) != nullptr &&
            !rb_natsstore_flag(json_object_get(streams, name), "files") &&
            json_object_set_new(takeover->marker.streams, key, json_true()) == 0) {
            (void)json_object_del(takeover->found, key);
        }
    }
}

/* Deals the streams out to the homes, the largest first. */
bool rb_js_plan_make(struct rb_js_takeover *takeover, const json_t *streams)
{
    takeover->takes = calloc(json_array_size(streams) + 1, sizeof(*takeover->takes));
    if (takeover->takes == nullptr) {
        return false;
    }
    for (size_t i = 0; i < json_array_size(streams); i++) {
        if (is_wanted(takeover, json_array_get(streams, i))) {
            takeover->takes[takeover->take_count++] =
                make_take(takeover, json_array_get(streams, i));
        }
    }
    qsort(takeover->takes, takeover->take_count, sizeof(*takeover->takes), by_size);
    json_decref(takeover->marker.streams);
    takeover->marker.streams = json_object();
    bool good = true;
    for (uint32_t i = 0; good && i < takeover->take_count; i++) {
        struct rb_js_take *const take = &takeover->takes[i];
        good = choose_home(takeover, take, i) &&
               json_object_set_new(takeover->marker.streams, take->key, json_true()) == 0;
    }
    if (takeover->options.copies_ahead) {
        spare_unseen(takeover);
    }
    begin_round(takeover);
    return good;
}

/* Invariant 3. */
bool rb_js_plan_again(struct rb_js_takeover *takeover)
{
    bool any = false;
    for (uint32_t i = 0; i < takeover->take_count; i++) {
        struct rb_js_take *const take = &takeover->takes[i];
        const struct rb_natsstore_about about = rb_natsstore_about(take->stream);
        take->due = take->misfit != nullptr;
        if (take->due) {
            rb_log_wrn(takeover->options.log,
                       RB_JS_TAKEOVER_PREFIX "stream '%s > %s' is read whole, because %s",
                       about.account, about.stream, take->misfit);
            take->adopts = take->resumes = false;
            take->after = (struct rb_natsstore_place){};
            take->misfit = nullptr;
            take->bytes = rb_natsstore_number(take->stream, "bytes");
            any = true;
        }
    }
    if (any) {
        begin_round(takeover);
    }
    return any;
}

void rb_js_plan_release(struct rb_js_takeover *takeover)
{
    for (uint32_t i = 0; i < takeover->take_count; i++) {
        rb_js_location_release(takeover->takes[i].location);
        takeover->takes[i].location = nullptr;
    }
}

void rb_js_plan_deinit(struct rb_js_takeover *takeover)
{
    rb_js_plan_release(takeover);
    for (uint32_t i = 0; i < takeover->take_count; i++) {
        json_decref(takeover->takes[i].stream);
    }
    free(takeover->takes);
}
