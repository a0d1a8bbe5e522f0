/* restore_entry.c - applies the entries of an archive: creates the stream, adds and removes
 * messages, then creates consumers. */
#include <inttypes.h>
#include <stdio.h>

#include "js/backup/restore_inside.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/stream/metadata.h"
#include "js/stream/tiers.h"

/* A consumer of the archive that is created later. */
struct kept_entry {
    struct rb_list link;
    struct rb_slice name, payload;
    size_t bytes;
    uint8_t text[];
};

/* A command under way that adds or removes a message. */
struct restored_message {
    struct rb_js_change change;
    struct rb_js_restore *restore;
    uint64_t seq;
};

static void fail_at_message(struct rb_js_restore *restore, uint64_t seq, const char *why)
{
    char place[32];
    (void)snprintf(place, sizeof(place), "message %" PRIu64, seq);
    rb_js_restore_fail_at(restore, place, why);
}

static void message_done(struct rb_js_change *change, struct rb_js_stream *stream,
                         const struct rb_js_outcome *outcome)
{
    struct restored_message *message = RB_CONTAINER(change, struct restored_message, change);
    struct rb_js_restore *restore = message->restore;
    uint64_t seq = message->seq;
    rb_free(restore->js->budget, message, sizeof(*message));
    restore->pending--;
    if (outcome->error.code != 0 && !restore->gone && restore->step != RB_JS_RESTORE_FAILED) {
        fail_at_message(restore, seq, outcome->error.text);
    } else if (restore->gone) {
        rb_js_restore_release(restore);
    } else {
        rb_js_restore_later(restore);
    }
}

/* Removes limits from the configuration. If the account requires max_bytes, that limit stays, and
 * fits() checks whether it removed messages of an old archive. */
static void take_limits_off(const struct rb_js_restore *restore, struct rb_js_stream_config *config)
{
    bool bytes_required =
        rb_js_limits_of(restore->transfer.account, config->num_replicas)->max_bytes_required;
    config->max_msgs = config->max_msgs_per_subject = -1;
    if (!bytes_required) {
        config->max_bytes = -1;
    }
    if (restore->archive.old != NULL || !bytes_required) {
        config->discard = RB_JS_DISCARD_OLD;
    }
    config->discard_new_per_subject = false;
    config->deny_delete = config->deny_purge = false;
}

/* Creates the stream with its configuration for the restore. */
static bool make_stream(struct rb_js_restore *restore)
{
    struct rb_js_stream_config config = *restore->config;
    char subject[RB_NUID_LEN + 16];
    int len = snprintf(subject, sizeof(subject), "_RESTORE_.%.*s", RB_NUID_LEN, restore->nuid);
    struct rb_slice item = rb_slice_of(subject, (size_t)len);
    if (config.mirror == NULL) {
        config.subjects = (struct rb_doc_strings){ &item, 1 };
    }
    config.sealed = false;
    /* A stream with `discard: new` may have more messages than its limits allow, if those were
     * lowered. */
    if (restore->archive.old != NULL || config.discard == RB_JS_DISCARD_NEW) {
        take_limits_off(restore, &config);
    }
    rb_js_stream_create(restore->transfer.account, &config,
                        rb_js_restore_change(restore, RB_JS_RESTORE_MAKE));
    return false;
}

static bool read_state(struct rb_js_restore *restore, const struct rb_archive_entry *entry)
{
    char why[RB_DOC_ERROR_MAX];
    if (!rb_js_restore_read_state(restore->arena, entry->payload, &restore->state_last_seq, why)) {
        rb_js_restore_fail_at(restore, "state.json", why);
        return false;
    }
    return true;
}

/* Keeps a consumer until all messages are stored, so that nothing is delivered before. */
static bool keep_consumer(struct rb_js_restore *restore, const struct rb_archive_entry *entry)
{
    struct rb_slice prefix = RB_S("consumers/");
    struct rb_slice name = rb_slice_of(entry->name.ptr + prefix.len, entry->name.len - prefix.len);
    if (name.len == 0 || name.len > RB_JS_NAME_MAX) {
        rb_js_restore_fail(
            restore, "consumers/: the name of a consumer is missing, or longer than 255 bytes");
        return false;
    }
    size_t bytes = sizeof(struct kept_entry) + name.len + entry->payload.len;
    struct kept_entry *kept = rb_alloc(restore->js->budget, bytes);
    if (kept == NULL) {
        rb_js_restore_fail(restore, "not enough memory");
        return false;
    }
    struct rb_writer out = rb_writer_over(kept->text, name.len + entry->payload.len);
    kept->name = rb_js_copy_into(&out, name);
    kept->payload = rb_js_copy_into(&out, entry->payload);
    kept->bytes = bytes;
    rb_list_append(&restore->consumers, &kept->link);
    return true;
}

void rb_js_restore_drop_consumers(struct rb_js_restore *restore)
{
    for (struct rb_list *link; (link = rb_list_pop(&restore->consumers)) != NULL;) {
        struct kept_entry *kept = RB_CONTAINER(link, struct kept_entry, link);
        rb_free(restore->js->budget, kept, kept->bytes);
    }
}

static void create_consumer(struct rb_js_restore *restore, struct rb_arena *arena,
                            const struct kept_entry *kept)
{
    struct rb_js_consumer_config config;
    struct rb_out state;
    char why[RB_DOC_ERROR_MAX];
    rb_out_init(&state, restore->js->budget);
    (void)snprintf(restore->consumer, sizeof(restore->consumer), "consumers/%.*s",
                   RB_S_ARG(kept->name));
    if (!rb_js_archived_consumer(restore->transfer.stream, arena, kept->payload, 0, &config, &state,
                                 why)) {
        rb_js_restore_fail_at(restore, restore->consumer, why);
    } else if (restore->denies_letters &&
               rb_js_consumer_settings(restore->transfer.name, &config).dead_letter_stream.len >
                   0) {
        rb_js_restore_fail_at(restore, restore->consumer, RB_JS_LETTERS_DENIED "*");
    } else {
        config.name = kept->name;
        rb_js_consumer_restore(restore->transfer.stream, &config, rb_out_slice(&state),
                               rb_js_restore_change(restore, RB_JS_RESTORE_CONSUMER));
    }
    rb_out_deinit(&state);
}

bool rb_js_restore_next_consumer(struct rb_js_restore *restore)
{
    struct rb_list *link = rb_list_pop(&restore->consumers);
    if (link == NULL) {
        return false;
    }
    struct kept_entry *kept = RB_CONTAINER(link, struct kept_entry, link);
    struct rb_arena *arena;
    if (rb_arena_create(2048, &arena) == RB_OK) {
        create_consumer(restore, arena, kept);
        rb_arena_destroy(arena);
    } else {
        rb_js_restore_fail(restore, "not enough memory");
    }
    rb_free(restore->js->budget, kept, kept->bytes);
    return true;
}

/* Begins a command for a message. NULL: the restore has failed. */
static struct restored_message *begin_message(struct rb_js_restore *restore, uint64_t seq)
{
    struct restored_message *message = rb_alloc(restore->js->budget, sizeof(*message));
    if (message == NULL) {
        rb_js_restore_fail(restore, "not enough memory");
        return NULL;
    }
    message->restore = restore;
    message->seq = seq;
    message->change.done = message_done;
    restore->pending++;
    return message;
}

static bool put_message(struct rb_js_restore *restore, const struct rb_archive_entry *entry)
{
    if (entry->seq <= restore->last_seq) {
        fail_at_message(restore, entry->seq, "it stands behind one with a higher sequence");
        return false;
    }
    const enum rb_err err = rb_js_stream_admit_own(restore->transfer.stream);
    if (err != RB_OK) {
        fail_at_message(restore, entry->seq, rb_err_text(err));
        return false;
    }
    rb_js_space_use(restore->js, 1, entry->name.len + entry->header.len + entry->payload.len);
    struct restored_message *message = begin_message(restore, entry->seq);
    if (message == NULL) {
        return false;
    }
    restore->last_seq = entry->seq;
    /* The payload directly follows the header in the archive. */
    const struct rb_command_publish command = {
        .flags =
            RB_PUBLISH_KEEP_SEQ | RB_PUBLISH_SOURCED | rb_js_header_flags(restore->transfer.stream),
        .time_ns = entry->time_ns == 0 ? restore->js->wall_ns : (uint64_t)entry->time_ns,
        .seq = entry->seq,
        .subject = entry->name,
        .payload = rb_slice_of(entry->header.ptr, entry->header.len + entry->payload.len),
        .header_len = (uint32_t)entry->header.len,
    };
    rb_js_propose_change(restore->transfer.stream, RB_COMMAND_OF(&command), &message->change);
    return restore->step == RB_JS_RESTORE_CHUNKS;
}

/* Removes a message. False: not possible now. */
static bool remove_message(struct rb_js_restore *restore, uint64_t seq)
{
    struct restored_message *message = begin_message(restore, seq);
    if (message == NULL) {
        return false;
    }
    enum rb_err err = rb_js_message_remove(restore->transfer.stream, seq, false,
                                           &restore->wait.wait, &message->change);
    if (err != RB_OK) {
        rb_free(restore->js->budget, message, sizeof(*message));
        restore->pending--;
    }
    if (err == RB_ERR_MEMORY) {
        rb_js_restore_fail(restore, "not enough memory");
    }
    return err == RB_OK && restore->step == RB_JS_RESTORE_CHUNKS;
}

bool rb_js_restore_remove_gone(struct rb_js_restore *restore)
{
    while (restore->gone_first != 0) {
        const struct rb_js_stream *stream = restore->transfer.stream;
        /* Each removal from a counter depends on the result of the one before it. */
        bool alone = !restore->all_there || stream->config->allow_msg_counter;
        if (restore->pending >= (alone ? 1 : RB_JS_RESTORE_PENDING_MAX)) {
            return false;
        }
        restore->all_there = true;
        uint64_t seq = rb_msgstore_next(stream->store, restore->gone_first);
        if (seq == 0 || seq > restore->gone_last) {
            restore->gone_first = 0;
        } else if (!remove_message(restore, seq)) {
            return false;
        } else {
            restore->gone_first = seq + 1;
        }
    }
    return true;
}

bool rb_js_restore_take(struct rb_js_restore *restore, const struct rb_archive_entry *entry)
{
    if (!restore->named) {
        restore->named = true;
        if (!rb_slice_equal(entry->name, RB_S("state.json"))) {
            rb_js_restore_fail(restore, "the archive does not begin with state.json");
            return false;
        }
        return read_state(restore, entry) &&
               (restore->transfer.stream != NULL || make_stream(restore));
    }
    if (entry->seq > 0) {
        return put_message(restore, entry);
    }
    if (entry->gone_first > 0) {
        restore->gone_first = entry->gone_first;
        restore->gone_last = entry->gone_last;
        if (entry->gone_last > restore->state_last_seq) {
            restore->state_last_seq = entry->gone_last;
            restore->state_last_ns = entry->time_ns < 0 ? 0 : (uint64_t)entry->time_ns;
        }
        return true;
    }
    if (rb_slice_starts(entry->name, RB_S("consumers/"))) {
        return keep_consumer(restore, entry);
    }
    char place[RB_JS_NAME_MAX + 8];
    (void)snprintf(place, sizeof(place), "entry %.*s%s",
                   (int)(entry->name.len < 200 ? entry->name.len : 200),
                   (const char *)entry->name.ptr, entry->name.len > 200 ? "..." : "");
    rb_js_restore_fail_at(restore, place, "it is neither a message nor a consumer");
    return false;
}
