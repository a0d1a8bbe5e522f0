/* config.c - a stream takes a configuration, and derives from it what messages need. */
#include "js/stream/metadata.h"
#include "js/stream/stream.h"

#define ARENA_BYTES 128 /* texts of a usual configuration; thousands of streams keep one each */

enum rb_err rb_js_transform_compile(struct rb_slice src, struct rb_slice dest,
                                    struct rb_transform **ret_transform)
{
    char text[RB_TRANSFORM_ERROR_MAX];
    *ret_transform = NULL;
    if (dest.len == 0) {
        return RB_OK; /* the subject itself */
    }
    return rb_transform_create(RB_TRANSFORM_ANY, src.len == 0 ? RB_S(">") : src, dest,
                               ret_transform, text);
}

enum rb_err rb_js_stream_read_config(struct rb_slice json, struct rb_arena **ret_arena,
                                     struct rb_js_stream_config **ret_config)
{
    struct rb_arena *arena;
    enum rb_err err = rb_arena_create(ARENA_BYTES, &arena);
    if (err != RB_OK) {
        return err;
    }
    char text[RB_DOC_ERROR_MAX];
    struct rb_js_stream_config *config = rb_arena_take(arena, sizeof(*config));
    if (config == NULL ||
        !rb_doc_read(arena, &rb_js_stream_config_type, json, true, config, text)) {
        rb_arena_destroy(arena);
        return config == NULL ? RB_ERR_MEMORY : RB_ERR_CORRUPT;
    }
    *ret_arena = arena;
    *ret_config = config;
    return RB_OK;
}

/* The store chooses its own format for "s2", since no other program reads its files. */
void rb_js_stream_set_compression(struct rb_js_stream *stream)
{
    if (stream->store != NULL) {
        rb_msgstore_compress(stream->store, stream->config->compression == RB_JS_COMPRESSION_S2);
    }
}

enum rb_err rb_js_stream_set_config(struct rb_js_stream *stream, struct rb_arena *arena,
                                    const struct rb_js_stream_config *config)
{
    struct rb_transform *transform = NULL, *republish = NULL;
    enum rb_err err = RB_OK;
    if (config->subject_transform != NULL) {
        err = rb_js_transform_compile(config->subject_transform->src,
                                      config->subject_transform->dest, &transform);
    }
    if (err == RB_OK && config->republish != NULL && config->republish->dest.len > 0) {
        err = rb_js_transform_compile(config->republish->src, config->republish->dest, &republish);
    }
    if (err != RB_OK) {
        rb_transform_destroy(transform);
        return err;
    }
    if (stream->config != nullptr) {
        rb_js_metadata_log_removals(stream, RB_S(""), &stream->config->metadata, &config->metadata);
    }
    rb_transform_destroy(stream->transform);
    rb_transform_destroy(stream->republish);
    stream->transform = transform;
    stream->republish = republish;
    rb_arena_destroy(stream->config_arena);
    stream->config_arena = arena;
    (void)rb_arena_charge(arena, stream->budget);
    if (stream->next_config == stream->config) {
        stream->next_config = config;
    }
    stream->config = config;
    stream->read_after_write = rb_js_reads_after_write(config);
    stream->local = rb_js_local_limits(config);
    if (!rb_list_empty(&stream->link)) { /* the stream is not new */
        stream->account->js->api.tell_state(stream->account, stream->name);
    }
    rb_js_stream_set_compression(stream);
    rb_js_stream_reserve(stream);
    return RB_OK;
}

struct rb_js_stream_config *rb_js_stream_copy_config(const struct rb_js_stream_config *given,
                                                     struct rb_arena *arena)
{
    struct rb_js_stream_config *config = rb_arena_take(arena, sizeof(*config));
    if (config == NULL || !rb_doc_copy(arena, &rb_js_stream_config_type, given, config)) {
        return NULL;
    }
    config->pedantic = given->pedantic;
    return config;
}

enum rb_err rb_js_stream_use_config(struct rb_js_stream *stream,
                                    const struct rb_js_stream_config *config)
{
    struct rb_arena *arena;
    enum rb_err err = rb_arena_create(ARENA_BYTES, &arena);
    if (err != RB_OK) {
        return err;
    }
    const struct rb_js_stream_config *const copy = rb_js_stream_copy_config(config, arena);
    err = copy == NULL ? RB_ERR_MEMORY : rb_js_stream_set_config(stream, arena, copy);
    if (err != RB_OK) {
        rb_arena_destroy(arena);
    }
    return err;
}
