/* survey.c - reads the small files of each stream and consumer into the manifest, and finds what must stop a take-over.
 *
 * A file that fails its checksum or seal is damage: the report names it, and the rest is taken. A file that holds and
 * cannot be understood is of another version, and a stream of which no key file opens has another key. Both stop all.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "js/archive/archive_state.h"
#include "js/natsstore/natsstore_inside.h"

#define ARENA_BYTES 2048

/* ---- configurations ---- */

struct meta_file {
    int64_t created;
    struct rb_js_stream_config stream;
    struct rb_js_consumer_config consumer;
};
static const struct rb_doc_field stream_fields[] = {
    { "Created", RB_DOC_TIME, 0, offsetof(struct meta_file, created) },
    { NULL, RB_DOC_INLINE, 0, offsetof(struct meta_file, stream), NULL, &rb_js_stream_config_type },
};
static const struct rb_doc_field consumer_fields[] = {
    { "Created", RB_DOC_TIME, 0, offsetof(struct meta_file, created) },
    { NULL, RB_DOC_INLINE, 0, offsetof(struct meta_file, consumer), NULL,
      &rb_js_consumer_config_type },
};
static const struct rb_doc_type stream_type =
    RB_DOC_TYPE("FileStreamInfo", struct meta_file, stream_fields);
static const struct rb_doc_type consumer_type =
    RB_DOC_TYPE("FileConsumerInfo", struct meta_file, consumer_fields);

static uint64_t level_of(const struct rb_doc_map *metadata)
{
    uint64_t level = 0;
    for (uint32_t i = 0; i < metadata->count; i++) {
        if (rb_slice_equal(metadata->items[i].key, RB_S("_nats.req.level")) &&
            !rb_slice_decimal(metadata->items[i].value, 9, &level)) {
            level = UINT32_MAX;
        }
    }
    return level;
}

static bool unknown_version(struct rb_natsstore_about about, const char *why,
                            char error[RB_NATSSTORE_ERROR_MAX])
{
    return RB_NATSSTORE_FAIL(
        error,
        "%s '%s > %s%s%s' is of an unknown version of nats-server: %s; ringbus "
        "reads the stores of 2.10 to 2.15",
        about.consumer == NULL ? "stream" : "consumer", about.account, about.stream,
        about.consumer == NULL ? "" : " > ", about.consumer == NULL ? "" : about.consumer, why);
}

bool rb_natsstore_check_config(struct rb_natsstore *store, struct rb_natsstore_about about,
                               struct rb_slice config, uint64_t *ret_created_ns,
                               char error[RB_NATSSTORE_ERROR_MAX])
{
    const struct rb_doc_type *type = about.consumer == NULL ? &stream_type : &consumer_type;
    char why[RB_DOC_ERROR_MAX], unknown[RB_DOC_ERROR_MAX];
    struct rb_arena *arena;
    struct meta_file meta;
    if (rb_arena_create(ARENA_BYTES, &arena) != RB_OK) {
        return RB_NATSSTORE_FAIL(error, "%s", rb_err_text(RB_ERR_MEMORY));
    }
    const bool strict = rb_doc_read(arena, type, config, true, &meta, unknown);
    bool known = strict || rb_doc_read(arena, type, config, false, &meta, why);
    if (known) {
        const uint64_t level =
            level_of(about.consumer == NULL ? &meta.stream.metadata : &meta.consumer.metadata);
        RB_NATSSTORE_PRINT(why, "it needs API level %" PRIu64, level);
        known = level <= store->api_level;
    }
    if (known && !strict) {
        rb_natsstore_say(store, RB_NATSSTORE_LEFT_OUT, about,
                         "an option that ringbus does not have (%s)", unknown);
    }
    store->has_replicas |= known && about.consumer == NULL && meta.stream.num_replicas > 1;
    if (known && ret_created_ns != NULL) {
        *ret_created_ns = meta.created > 0 ? (uint64_t)meta.created : 1;
    }
    rb_arena_destroy(arena);
    return known || unknown_version(about, why, error);
}

/* ---- a folder's small files ---- */

void rb_natsstore_stream_folder(const struct rb_natsstore *store, struct rb_natsstore_about about,
                                char out[PATH_MAX])
{
    (void)rb_natsstore_print(out, PATH_MAX, "%s/%s/streams/%s%s%s", store->directory, about.account,
                             about.stream, about.consumer == NULL ? "" : "/obs/",
                             about.consumer == NULL ? "" : about.consumer);
}

static int open_key(const struct rb_natsstore *store, struct rb_natsstore_about about,
                    const char *folder, struct rb_natsstore_key *ret_key)
{
    char context[RB_NATSSTORE_CONTEXT_BYTES];
    RB_NATSSTORE_PRINT(context, "%s%s%s%s", about.account, about.stream,
                       about.consumer == NULL ? "" : ".",
                       about.consumer == NULL ? "" : about.consumer);
    return rb_natsstore_key_open(store, folder, "meta.key", context, ret_key);
}

static bool matches_sum(const char *folder, const char *name, struct rb_slice content)
{
    struct rb_out sum = { .budget = NULL };
    struct rb_highway hash;
    char text[17];
    rb_archive_key(&hash, name);
    rb_highway_add(&hash, content);
    RB_NATSSTORE_PRINT(text, "%016" PRIx64, __builtin_bswap64(rb_highway_end(&hash)));
    const bool matches = rb_natsstore_load(folder, "meta.sum", &sum) == 0 &&
                         rb_slice_equal(rb_out_slice(&sum), rb_slice_text(text));
    rb_out_deinit(&sum);
    return matches;
}

/* Returns why the settings cannot be used; NULL: `file` has them. nats-server checks only the sum of a stream's. */
static const char *load_meta(struct rb_natsstore_about about, const char *folder,
                             const struct rb_natsstore_key *key, struct rb_out *file)
{
    const int result = rb_natsstore_load(folder, "meta.inf", file);
    if (result != 0) {
        return result == ENOENT ? "it has no meta.inf: nats-server was creating or deleting it"
                                : "its meta.inf cannot be read";
    }
    if ((about.consumer == NULL && !matches_sum(folder, about.stream, rb_out_slice(file))) ||
        !rb_natsstore_unseal(key, file)) {
        return "its meta.inf is damaged";
    }
    return NULL;
}

int rb_natsstore_index_load(struct rb_natsstore *store, struct rb_natsstore_about about,
                            struct rb_archive_index *index)
{
    char folder[PATH_MAX];
    struct rb_natsstore_key key;
    struct rb_out file = { .budget = NULL };
    rb_natsstore_stream_folder(store, about, folder);
    int result = open_key(store, about, folder, &key);
    result = result != 0 ? result : rb_natsstore_load(folder, "msgs/index.db", &file);
    const bool holds = result == 0 && rb_natsstore_sum_holds(about.stream, rb_out_slice(&file));
    file.len -= holds ? 8 : 0;
    const bool opened = result == 0 && rb_natsstore_unseal(&key, &file);
    if (opened && file.len >= 2 && file.bytes[0] == RB_ARCHIVE_INDEX_MAGIC &&
        file.bytes[1] > RB_ARCHIVE_INDEX_VERSION_MAX) {
        index->version = file.bytes[1];
        result = EPROTONOSUPPORT;
    } else if (opened && holds) {
        rb_out_put(&file, RB_S("checksum"));
        (void)rb_archive_index_feed(index, rb_out_slice(&file));
        result = rb_archive_index_end(index) ? 0 : EBADMSG;
    } else if (result == 0) {
        result = EBADMSG;
    }
    rb_out_deinit(&file);
    return result;
}

/* ---- consumers ---- */

static bool add_state(struct rb_natsstore *store, struct rb_natsstore_about about,
                      const char *folder, const struct rb_natsstore_key *key, json_t *consumer,
                      char error[RB_NATSSTORE_ERROR_MAX])
{
    struct rb_out file = { .budget = NULL };
    const int result = rb_natsstore_load(folder, "o.dat", &file);
    const bool empty = result == ENOENT || (result == 0 && file.len == 0);
    const bool opened = !empty && result == 0 && rb_natsstore_unseal(key, &file);
    const bool known = !opened || file.len < 2 || file.bytes[0] != RB_ARCHIVE_STATE_MAGIC ||
                       file.bytes[1] == RB_ARCHIVE_STATE_VERSION;
    json_t *state = opened ? rb_natsstore_state(rb_out_slice(&file)) : NULL;
    if (state != NULL) {
        (void)json_object_set_new(consumer, "state", state);
    } else if (!empty) {
        rb_natsstore_say(store, RB_NATSSTORE_DAMAGED, about,
                         "its o.dat cannot be read, so it may deliver messages again");
    }
    rb_out_deinit(&file);
    return known || unknown_version(about, "its o.dat has another format", error);
}

static bool is_json(const struct rb_out *file)
{
    json_t *value = json_loadb((const char *)file->bytes, file->len,
                               JSON_DECODE_INT_AS_REAL | JSON_ALLOW_NUL, NULL);
    json_decref(value);
    return value != NULL;
}

static bool add_consumer(struct rb_natsstore *store, struct rb_natsstore_about about,
                         json_t *stream, char error[RB_NATSSTORE_ERROR_MAX])
{
    char folder[PATH_MAX];
    struct rb_natsstore_key key;
    struct rb_out file = { .budget = NULL };
    uint64_t created_ns = 0;
    rb_natsstore_stream_folder(store, about, folder);
    const char *why = open_key(store, about, folder, &key) != 0
                          ? "its meta.key is damaged, or of another key"
                          : load_meta(about, folder, &key, &file);
    why = why == NULL && !is_json(&file) ? "its meta.inf is damaged" : why;
    bool good = true;
    if (why != NULL) {
        rb_natsstore_say(store, RB_NATSSTORE_LEFT_OUT, about, "%s", why);
        (void)json_object_set_new(stream, "lacks_consumers", json_true());
    } else {
        json_t *consumer = json_object();
        good = rb_natsstore_check_config(store, about, rb_out_slice(&file), &created_ns, error) &&
               add_state(store, about, folder, &key, consumer, error);
        rb_natsstore_set(consumer, "created", created_ns);
        rb_natsstore_set_text(consumer, "config", rb_out_slice(&file));
        (void)json_object_set_new_nocheck(json_object_get(stream, "consumers"), about.consumer,
                                          consumer);
    }
    rb_out_deinit(&file);
    return good;
}

static bool add_consumers(struct rb_natsstore *store, const char *folder, json_t *stream,
                          char error[RB_NATSSTORE_ERROR_MAX])
{
    struct rb_natsstore_about about = rb_natsstore_about(stream);
    json_t *names = rb_natsstore_list(folder, "obs");
    if (names == NULL && errno != ENOENT) {
        rb_natsstore_say(store, RB_NATSSTORE_LEFT_OUT, about, "its consumers: obs: %s",
                         strerror(errno));
        (void)json_object_set_new(stream, "lacks_consumers", json_true());
    }
    bool good = true;
    for (size_t i = 0; good && i < json_array_size(names); i++) {
        about.consumer = json_string_value(json_array_get(names, i));
        good = add_consumer(store, about, stream, error);
    }
    json_decref(names);
    return good;
}

/* ---- streams ---- */

json_t *rb_natsstore_new_stream(const char *account, const char *name,
                                char key[RB_NATSSTORE_CONTEXT_BYTES])
{
    json_t *stream = json_pack("{s{}}", "consumers");
    (void)rb_natsstore_print(key, RB_NATSSTORE_CONTEXT_BYTES, "%s %s", account, name);
    rb_natsstore_set_text(stream, "account", rb_slice_text(account));
    rb_natsstore_set_text(stream, "name", rb_slice_text(name));
    return stream;
}

bool rb_natsstore_configured(const json_t *stream, const char *key, const char *text)
{
    json_t *config = json_loads(rb_natsstore_text(stream, "config"), JSON_ALLOW_NUL, NULL);
    const bool same = strcmp(rb_natsstore_text(config, key), text) == 0;
    json_decref(config);
    return same;
}

/* Tells a damaged key file from a wrong key. */
static bool opens_a_block(struct rb_natsstore *store, struct rb_natsstore_about about,
                          const char *folder)
{
    char name[32], context[RB_NATSSTORE_CONTEXT_BYTES];
    struct rb_natsstore_blocks blocks;
    struct rb_natsstore_key key = { .cipher = RB_NATSSTORE_PLAIN };
    if (rb_natsstore_blocks_open(&blocks, store, folder, about.account, about.stream) == 0 &&
        blocks.count > 0) {
        RB_NATSSTORE_PRINT(name, "%u.key", blocks.numbers[0]);
        RB_NATSSTORE_PRINT(context, "%s%s:%u", about.account, about.stream, blocks.numbers[0]);
        (void)rb_natsstore_key_open(store, blocks.directory, name, context, &key);
    }
    rb_natsstore_blocks_close(&blocks);
    return key.cipher != RB_NATSSTORE_PLAIN;
}

static bool wrong_key(const struct rb_natsstore *store, const char *folder,
                      char error[RB_NATSSTORE_ERROR_MAX])
{
    return store->key[0] == '\0' && store->prev_key[0] == '\0'
               ? RB_NATSSTORE_FAIL(error,
                                   "\"%s\" is encrypted, and the configuration has no key: set "
                                   "`key` in its jetstream block as for nats-server",
                                   folder)
               : RB_NATSSTORE_FAIL(error,
                                   "wrong key: neither `key` nor `prev_key` opens \"%s/meta.key\"",
                                   folder);
}

static bool check_format(struct rb_natsstore *store, struct rb_natsstore_about about,
                         const char *folder, char error[RB_NATSSTORE_ERROR_MAX])
{
    char why[96] = "";
    struct rb_archive_index index;
    rb_archive_index_init(&index, NULL);
    if (rb_natsstore_index_load(store, about, &index) == EPROTONOSUPPORT) {
        RB_NATSSTORE_PRINT(why, "its msgs/index.db has version %u", index.version);
    }
    rb_archive_index_deinit(&index);
    json_t *names = rb_natsstore_list(folder, "msgs");
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *end = strrchr(json_string_value(json_array_get(names, i)), '.');
        if (end != NULL && (strcmp(end, ".idx") == 0 || strcmp(end, ".fss") == 0)) {
            RB_NATSSTORE_PRINT(why, "it has files of 2.9, which a start of 2.10 converts");
        }
    }
    json_decref(names);
    return why[0] == '\0' || unknown_version(about, why, error);
}

static bool add_stream(struct rb_natsstore *store, struct rb_natsstore_about about, uint64_t bytes,
                       char error[RB_NATSSTORE_ERROR_MAX])
{
    char folder[PATH_MAX], name[RB_NATSSTORE_CONTEXT_BYTES];
    struct rb_natsstore_key key;
    struct rb_out file = { .budget = NULL };
    uint64_t created_ns = 0;
    rb_natsstore_stream_folder(store, about, folder);
    const int result = open_key(store, about, folder, &key);
    if (result == EKEYREJECTED && !opens_a_block(store, about, folder)) {
        return wrong_key(store, folder, error);
    }
    const char *why =
        result != 0 ? "its meta.key is damaged" : load_meta(about, folder, &key, &file);
    bool good = true;
    if (why != NULL) {
        rb_natsstore_say(store, RB_NATSSTORE_LEFT_OUT, about, "%s", why);
    } else {
        json_t *stream = rb_natsstore_new_stream(about.account, about.stream, name);
        good = rb_natsstore_check_config(store, about, rb_out_slice(&file), &created_ns, error) &&
               check_format(store, about, folder, error) &&
               add_consumers(store, folder, stream, error);
        rb_natsstore_set(stream, "created", created_ns);
        rb_natsstore_set(stream, "bytes", bytes);
        rb_natsstore_set_text(stream, "config", rb_out_slice(&file));
        (void)json_object_set_new(stream, "files", json_true());
        if (json_object_set_new_nocheck(json_object_get(store->manifest, "streams"), name,
                                        stream) != 0) {
            good = RB_NATSSTORE_FAIL(error, "%s", rb_err_text(RB_ERR_MEMORY));
        }
    }
    rb_out_deinit(&file);
    return good;
}

static bool check_raft_key(const struct rb_natsstore *store, char error[RB_NATSSTORE_ERROR_MAX])
{
    char folder[PATH_MAX];
    struct rb_natsstore_key key;
    const struct rb_natsstore_about about = { "_meta_", "_meta_", NULL };
    RB_NATSSTORE_PRINT(folder, "%s/_meta_", store->raft_directory);
    return open_key(store, about, folder, &key) != EKEYREJECTED || wrong_key(store, folder, error);
}

bool rb_natsstore_survey(struct rb_natsstore *store, const json_t *folders,
                         char error[RB_NATSSTORE_ERROR_MAX])
{
    const json_t *folder;
    json_decref(store->manifest);
    store->manifest = json_pack("{s{}}", "streams");
    RB_NATSSTORE_EACH (path, folder, folders) {
        char account[RB_NATSSTORE_NAME_BYTES];
        const char *kind = path + rb_natsstore_account_of(path).len, *name = strrchr(path, '/') + 1;
        (void)rb_natsstore_goes_on(store);
        RB_NATSSTORE_PRINT(account, "%.*s", (int)(kind - path), path);
        if (strcmp(kind, "/_js_/_meta_") == 0) {
            RB_NATSSTORE_PRINT(store->raft_directory, "%s/%s/_js_", store->directory, account);
        } else if (strstr(kind, "/streams/") == kind &&
                   !add_stream(store, (struct rb_natsstore_about){ account, name, NULL },
                               rb_natsstore_number(folder, "bytes"), error)) {
            return false;
        }
    }
    if (store->alone && !store->has_replicas) { /* it may be left from a cluster of long ago */
        store->raft_directory[0] = '\0';
    }
    return store->raft_directory[0] == '\0' ||
           (check_raft_key(store, error) && rb_natsstore_assign(store, error));
}
