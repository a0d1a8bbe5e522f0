/* assignments.c - nats-server's meta group, which says what streams and consumers a cluster has.
 *
 * Its snapshot is an S2 block with a JSON list of streams, each with its consumers; operations are JSON of the same form.
 * A folder that it does not name belongs to a deleted stream. A stream in memory has no folder.
 */
#include <stdlib.h>

#include "js/natsstore/natsstore_inside.h"
#include "base/time_text.h"

struct meta_log {
    struct rb_natsstore_log log;
    json_t *streams; /* as in a manifest */
    struct rb_out text;
    char *error;
};

static const char *account_of(const json_t *assignment)
{
    const json_t *client = json_object_get(assignment, "client");
    const char *service = rb_natsstore_text(client, "svc");
    return service[0] != '\0' ? service : rb_natsstore_text(client, "acc");
}

/* Sets what streams and consumers have alike. */
static void describe(json_t *object, const json_t *assignment, const char *config_key)
{
    char why[RB_TIME_ERROR_MAX];
    int64_t created_ns = 0;
    const json_t *group = json_object_get(assignment, "group");
    char *config = json_dumps(json_object_get(assignment, config_key), JSON_COMPACT);
    (void)rb_time_parse(rb_slice_text(rb_natsstore_text(assignment, "created")), &created_ns, why);
    rb_natsstore_set(object, "created", created_ns > 0 ? (uint64_t)created_ns : 1);
    rb_natsstore_set_text(object, "config", rb_slice_text(config));
    rb_natsstore_set_text(object, "group", rb_slice_text(rb_natsstore_text(group, "name")));
    (void)json_object_set(object, "peers", json_object_get(group, "peers"));
    free(config);
}

static void set_consumer(json_t *stream, const json_t *assignment)
{
    json_t *consumer = json_object();
    describe(consumer, assignment, "consumer");
    (void)json_object_set_new(json_object_get(stream, "consumers"),
                              rb_natsstore_text(assignment, "name"), consumer);
}

static void take_stream(struct meta_log *meta, uint32_t op, const json_t *assignment)
{
    char key[RB_NATSSTORE_CONTEXT_BYTES];
    const json_t *consumers = json_object_get(assignment, "Consumers");
    json_t *stream = rb_natsstore_new_stream(
        account_of(assignment), rb_natsstore_text(json_object_get(assignment, "stream"), "name"),
        key);
    json_t *before = json_object_get(meta->streams, key);
    describe(stream, assignment, "stream");
    if (before != NULL) {
        (void)json_object_set(stream, "consumers", json_object_get(before, "consumers"));
    }
    for (size_t i = 0; i < json_array_size(consumers); i++) {
        set_consumer(stream, json_array_get(consumers, i));
    }
    if (op == RB_NATSSTORE_OP_REMOVE_STREAM) {
        (void)json_object_del(meta->streams, key);
    } else if (op != RB_NATSSTORE_OP_UPDATE_STREAM || before != NULL) {
        (void)json_object_set(meta->streams, key, stream);
    }
    json_decref(stream);
}

/* A removal that names another group is late: the consumer was made anew since. */
static void take_consumer(struct meta_log *meta, uint32_t op, const json_t *assignment)
{
    char key[RB_NATSSTORE_CONTEXT_BYTES];
    RB_NATSSTORE_PRINT(key, "%s %s", account_of(assignment),
                       rb_natsstore_text(assignment, "stream"));
    json_t *stream = json_object_get(meta->streams, key);
    json_t *consumers = json_object_get(stream, "consumers");
    const char *name = rb_natsstore_text(assignment, "name");
    const char *group = rb_natsstore_text(json_object_get(assignment, "group"), "name");
    if (op != RB_NATSSTORE_OP_REMOVE_CONSUMER) {
        set_consumer(stream, assignment);
    } else if (group[0] == '\0' ||
               strcmp(group, rb_natsstore_text(json_object_get(consumers, name), "group")) == 0) {
        (void)json_object_del(consumers, name);
    }
}

static bool on_meta_entry(struct rb_natsstore_log *log, uint32_t op, struct rb_slice data)
{
    struct meta_log *meta = (struct meta_log *)log;
    json_error_t why = { .text = "it cannot be decompressed" };
    const bool snapshot = op == RB_NATSSTORE_OP_SNAPSHOT;
    bool good = true;
    if (snapshot && data.len == 0) {
        data = RB_S("[]");
    } else if (snapshot || op == RB_NATSSTORE_OP_ADD_PACKED_CONSUMER) {
        meta->text.len = 0;
        good = (snapshot ? rb_natsstore_inflate_block : rb_natsstore_inflate)(data, &meta->text);
        data = rb_out_slice(&meta->text);
    }
    json_t *value =
        good ? json_loadb((const char *)data.ptr, data.len, JSON_DECODE_ANY | JSON_ALLOW_NUL, &why)
             : NULL;
    if (value == NULL) {
        return RB_NATSSTORE_FAIL(
            meta->error, "entry %llu of nats-server's meta log is of an unknown version: %s",
            (unsigned long long)log->index, why.text);
    }
    if (snapshot) {
        (void)json_object_clear(meta->streams);
        for (size_t i = 0; i < json_array_size(value); i++) {
            take_stream(meta, RB_NATSSTORE_OP_ADD_STREAM, json_array_get(value, i));
        }
    } else if (json_object_get(value, "consumer") != NULL ||
               json_is_string(json_object_get(value, "stream"))) {
        take_consumer(meta, op, value);
    } else {
        take_stream(meta, op, value);
    }
    json_decref(value);
    return true;
}

static bool check_config(struct rb_natsstore *store, struct rb_natsstore_about about,
                         const json_t *object, char error[RB_NATSSTORE_ERROR_MAX])
{
    return rb_natsstore_check_config(
        store, about, rb_slice_text(rb_natsstore_text(object, "config")), NULL, error);
}

/* Gives an assigned stream what its folder has. `folder` may be NULL. */
static bool join(struct rb_natsstore *store, json_t *stream, const json_t *folder,
                 char error[RB_NATSSTORE_ERROR_MAX])
{
    struct rb_natsstore_about about = rb_natsstore_about(stream);
    json_t *consumer;
    if (!check_config(store, about, stream, error)) {
        return false;
    }
    if (folder != NULL) {
        (void)json_object_set_new(stream, "files", json_true());
        rb_natsstore_set(stream, "bytes", rb_natsstore_number(folder, "bytes"));
    }
    const bool queue = rb_natsstore_configured(stream, "retention", "workqueue");
    RB_NATSSTORE_EACH (key, consumer, json_object_get(stream, "consumers")) {
        about.consumer = key;
        if (!check_config(store, about, consumer, error)) {
            return false;
        }
        const json_t *own = json_object_get(json_object_get(folder, "consumers"), key);
        (void)json_object_set(consumer, "state", json_object_get(own, "state"));
        rb_natsstore_replay_consumer(store, about, queue, consumer);
    }
    return true;
}

bool rb_natsstore_assign(struct rb_natsstore *store, char error[RB_NATSSTORE_ERROR_MAX])
{
    struct meta_log meta = { { .group = "_meta_", .take = on_meta_entry },
                             json_object(),
                             .error = error };
    json_t *folders = json_object_get(store->manifest, "streams"), *stream;
    (void)RB_NATSSTORE_FAIL(error, "the start was canceled");
    bool good = rb_natsstore_log_read(store, &meta.log);
    rb_out_deinit(&meta.text);
    rb_natsstore_log_note(&meta.log, store->manifest);
    if (good && json_object_set_new(store->manifest, "peers", rb_natsstore_peers(store)) != 0) {
        good = RB_NATSSTORE_FAIL(error,
                                 "\"%s/_meta_/peers.idx\" is damaged: start nats-server with its "
                                 "cluster, which writes it anew",
                                 store->raft_directory);
    }
    RB_NATSSTORE_EACH (key, stream, meta.streams) {
        good = good && join(store, stream, json_object_get(folders, key), error);
    }
    if (meta.log.damage[0] != '\0') { /* the lost entries may have named any folder */
        rb_natsstore_say(store, RB_NATSSTORE_DAMAGED, (struct rb_natsstore_about){ NULL }, "%s",
                         meta.log.damage);
        (void)json_object_update_missing(meta.streams, folders);
    }
    RB_NATSSTORE_EACH (key, stream, folders) {
        if (json_object_get(meta.streams, key) == NULL) {
            rb_natsstore_say_obsolete(
                store, rb_natsstore_about(stream),
                "this server has its folder, but the cluster has no such stream");
        }
    }
    (void)json_object_set_new(store->manifest, "streams", meta.streams);
    return good;
}
