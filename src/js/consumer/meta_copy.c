/* meta_copy.c - the consumers of a stream that has one replica in memory, as the meta group keeps them
 * (assignment.h). When its server restarts, the stream is back empty, and these with it.
 *
 * One line for each, by name: time of creation, a blank, its configuration as JSON.
 */
#include <string.h>

#include "js/consumer/consumer_inside.h"
#include "js/stream/rules.h"

#define BYTES_MAX (256u << 10)
#define BRIEF_NS INT64_C(60000000000)
#define RESTORES_MAX 64u /* in one call */
#define ARENA_BYTES 1024

/* Clients make consumers that last for moments, or are in memory, again by themselves. */
static bool is_kept(const struct rb_js_consumer_config *config)
{
    bool brief = config->inactive_threshold > 0 &&
                 (config->mem_storage || config->inactive_threshold < BRIEF_NS);
    return !config->direct && (config->durable_name.len > 0 || !brief);
}

void rb_js_meta_copy_changed(const struct rb_js_consumer *consumer)
{
    struct rb_js_stream *stream = consumer->stream;
    struct rb_js *js = stream->account->js;
    if (js->meta != NULL && stream->config->storage == RB_JS_MEMORY &&
        stream->config->num_replicas <= 1 && rb_js_stream_leads(stream) &&
        is_kept(consumer->config)) {
        js->review_record(stream);
    }
}

void rb_js_meta_copy_write(struct rb_js_stream *stream, struct rb_out *out)
{
    struct rb_js *js = stream->account->js;
    uint64_t skipped;
    rb_js_consumers_sort(stream);
    RB_LIST_EACH (const struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        size_t before = out->len;
        if (!is_kept(consumer->config)) {
            continue;
        }
        rb_out_printf(out, "%llu ", (unsigned long long)consumer->created_ns);
        rb_doc_write(out, &rb_js_consumer_config_type, consumer->config);
        rb_out_put(out, RB_S("\n"));
        if (out->len > BYTES_MAX) {
            out->len = before;
            if (rb_log_limit_pass(&js->still_limit, js->now_ns, &skipped)) {
                rb_log_wrn(js->text_log,
                           RB_JS_STREAM_TEXT
                           " has so many consumers that \"%.*s\" and those after it end with this "
                           "server: give the stream more replicas",
                           RB_JS_STREAM_ARGS(stream), RB_S_ARG(consumer->name));
            }
            return;
        }
    }
}

/* A line that this version cannot read is left out. */
static enum rb_err restore(struct rb_js_stream *stream, struct rb_slice line)
{
    struct rb_js_consumer_config config;
    struct rb_arena *arena;
    char error[RB_DOC_ERROR_MAX];
    struct rb_command command = {
        .type = RB_COMMAND_CONSUMER,
        .consumer = { .consumers_max = INT64_MAX, .action = RB_JS_CONSUMER_CREATE },
    };
    const uint8_t *blank = memchr(line.ptr, ' ', line.len);
    size_t digits = blank == NULL ? 0 : (size_t)(blank - line.ptr);
    if (!rb_slice_decimal(rb_slice_of(line.ptr, digits), 19, &command.consumer.created_ns)) {
        return RB_OK;
    }
    enum rb_err err = rb_arena_create(ARENA_BYTES, &arena);
    if (err != RB_OK) {
        return err;
    }
    command.consumer.json = rb_slice_of(blank + 1, line.len - digits - 1);
    if (rb_doc_read(arena, &rb_js_consumer_config_type, command.consumer.json, true, &config,
                    error) &&
        rb_js_name_valid(config.name)) {
        command.consumer.name = config.name;
        err = rb_js_stream_propose(stream, &command, NULL);
    }
    rb_arena_destroy(arena);
    return err;
}

bool rb_js_meta_copy_restore(struct rb_js_stream *stream, struct rb_slice text)
{
    if (rb_js_group_suspended(&stream->group)) {
        return false; /* a consumer may be half made */
    }
    if (!stream->in_memory || stream->consumers.restore_at == SIZE_MAX) {
        return true;
    }
    for (uint32_t i = 0; stream->consumers.restore_at < text.len; i++) {
        const uint8_t *begin = text.ptr + stream->consumers.restore_at;
        const uint8_t *end = memchr(begin, '\n', text.len - stream->consumers.restore_at);
        if (end == NULL) {
            break;
        }
        if (i == RESTORES_MAX ||
            restore(stream, rb_slice_of(begin, (size_t)(end - begin))) != RB_OK) {
            return false;
        }
        stream->consumers.restore_at = (size_t)(end + 1 - text.ptr);
        stream->consumers.restore_index = rb_js_group_newest(&stream->group);
    }
    if (stream->group.applied < stream->consumers.restore_index) {
        return false;
    }
    stream->consumers.restore_at = SIZE_MAX;
    return true;
}
