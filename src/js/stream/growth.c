/* growth.c - see growth.h. */
#include "js/stream/growth.h"

#include "base/number.h"
#include "ringbus/budget.h"
#include "ringbus/msgtidy.h"

#define STATE_STEP_BYTES UINT64_C(4096) /* smaller changes do not touch what the homes share */
#define CHECKPOINT_BYTES (UINT64_C(24) << 10)  /* beside index and state */
#define STREAM_FILES 4u                        /* its directory, two checkpoints and a segment */
#define CONFIG_STEP_BYTES (UINT64_C(16) << 10) /* so that an operator can always lower a limit */
/* In the stream, the catalog or assignment, a sublist and the interest table. */
#define CONFIG_COPIES 4u
#define CAPTURE_BYTES UINT64_C(512) /* for a subject of a stream, beside its text */
#define SOURCE_BYTES (UINT64_C(8) << 10)
/* An index can address 32 GiB. The rest is for commands in progress, and for replicas that lay theirs out differently. */
#define INDEX_BYTES_MAX (UINT64_C(30) << 30)
#define FULL_NS UINT64_C(5000000000)
#define READERS_BYTES                                                                              \
    (UINT64_C(64) << 10) /* a stream with less in consumers can be read on any disk */

static bool has_full_index(const struct rb_js_stream *stream)
{
    return stream->store != NULL &&
           rb_msgtidy_index_used_bytes(stream->store) >=
               rb_or_default(stream->account->js->settings->stream_index_bytes, INDEX_BYTES_MAX);
}

enum rb_err rb_js_growth_check(const struct rb_js_stream *stream, enum rb_growth growth,
                               enum rb_js_urgency urgency, uint64_t more_bytes)
{
    const struct rb_js *const js = stream->account->js;
    const bool reads = growth == RB_GROWTH_DELIVERIES ||
                       (growth == RB_GROWTH_CONSUMERS && urgency != RB_JS_ORDINARY);
    if (!stream->in_memory && !(reads && stream->usage.consumer_bytes < READERS_BYTES) &&
        rb_js_space_left(js, reads ? RB_JS_URGENT : urgency) <= more_bytes) {
        return RB_ERR_SPACE;
    }
    if (growth == RB_GROWTH_MESSAGES && urgency == RB_JS_ORDINARY && has_full_index(stream)) {
        return RB_ERR_MEMORY;
    }
    return rb_js_has_memory(js, urgency, stream->in_memory && growth == RB_GROWTH_MESSAGES,
                            rb_js_state_bytes(stream) + more_bytes)
               ? RB_OK
               : RB_ERR_MEMORY;
}

static enum rb_err report_refusal(const struct rb_js_account *account, struct rb_slice name,
                                  enum rb_growth growth, enum rb_err err, const char *detail)
{
    struct rb_js *const js = account->js;
    if (err == RB_ERR_SPACE || err == RB_ERR_MEMORY) {
        const bool inodes = err == RB_ERR_SPACE && rb_js_space_lacks_files(js, RB_JS_ORDINARY);
        rb_shortage_report(rb_budget_shortages(js->budget), js->now_ns,
                           err == RB_ERR_SPACE ? RB_RESOURCE_DISK : RB_RESOURCE_MEMORY, growth,
                           "stream \"%.*s\" of account \"%.*s\"%s", RB_S_ARG(name),
                           RB_S_ARG(account->ledger->name), inodes ? " (inodes)" : detail);
    }
    if (err == RB_ERR_SPACE &&
        js->now_ns >= atomic_exchange(&js->shared->resources.full_until_ns, js->now_ns + FULL_NS)) {
        rb_js_advise_out_of_space(js, name);
    }
    return err;
}

enum rb_err rb_js_growth_report(const struct rb_js_stream *stream, enum rb_growth growth,
                                enum rb_err err)
{
    const bool is_full = err == RB_ERR_MEMORY && has_full_index(stream);
    return report_refusal(stream->account, stream->name, growth, err,
                          is_full ? " (its index is full: remove messages)" : "");
}

bool rb_js_growth_admit_request(const struct rb_js_stream *stream, uint64_t own_bytes)
{
    if (rb_budget_admits_request(stream->account->js->budget, own_bytes)) {
        return true;
    }
    (void)rb_js_growth_report(stream, RB_GROWTH_REQUESTS, RB_ERR_MEMORY);
    return false;
}

bool rb_js_growth_stalls(const struct rb_js_stream *stream)
{
    struct rb_msgstore_home *const home = stream->account->js->store_home;
    const bool stalls = rb_msgstore_home_stalls(home);
    if (stalls && rb_msgstore_home_spills(home)) {
        (void)rb_js_growth_report(stream, RB_GROWTH_INDEXES, RB_ERR_MEMORY);
    }
    return stalls;
}

/* A home without streams does not ask the disk, so the word of the others counts, too. */
enum rb_err rb_js_growth_admit_stream(const struct rb_js_account *account, struct rb_slice name,
                                      bool in_memory, enum rb_js_urgency urgency)
{
    const struct rb_js *const js = account->js;
    const bool full = rb_js_space_left(js, urgency) == 0 ||
                      (urgency == RB_JS_ORDINARY && js->shared->resources.full_homes != 0);
    const enum rb_err err = !in_memory && full                            ? RB_ERR_SPACE
                            : rb_js_has_memory_for_stream(js, urgency, 0) ? RB_OK
                                                                          : RB_ERR_MEMORY;
    return report_refusal(account, name, RB_GROWTH_STREAMS, err, "");
}

/* About what the long lists of a configuration take on the stream's leader. */
static uint64_t memory_of_config(const struct rb_js_stream_config *config)
{
    uint64_t text_bytes = 0;
    for (uint32_t i = 0; i < config->subjects.count; i++) {
        text_bytes += config->subjects.items[i].len;
    }
    for (uint32_t i = 0; i < config->metadata.count; i++) {
        const struct rb_doc_pair *const pair = &config->metadata.items[i];
        text_bytes += sizeof(*pair) + pair->key.len + pair->value.len;
    }
    const uint64_t bytes = CONFIG_COPIES * text_bytes + CAPTURE_BYTES * config->subjects.count +
                           SOURCE_BYTES * config->sources.count;
    return bytes - bytes % CONFIG_STEP_BYTES;
}

/* The former configuration stays until the new one is in force. */
bool rb_js_growth_admit_config(const struct rb_js_account *account,
                               const struct rb_js_stream_config *config,
                               const struct rb_js_stream_config *before, struct rb_js_error *error)
{
    const uint64_t bytes = memory_of_config(config);
    if (bytes <= (before == NULL ? 0 : memory_of_config(before)) ||
        rb_js_has_memory_for_stream(account->js, RB_JS_ORDINARY, bytes)) {
        return true;
    }
    (void)report_refusal(account, config->name, RB_GROWTH_STREAMS, RB_ERR_MEMORY, "");
    return rb_js_error_set(error, RB_JS_E_RESOURCES, NULL);
}

uint64_t rb_js_checkpoint_size(const struct rb_js_stream *stream)
{
    return stream->in_memory || rb_list_empty(&stream->link)
               ? 0
               : CHECKPOINT_BYTES + rb_js_state_bytes(stream) +
                     (stream->store == NULL ? 0 : rb_msgtidy_index_bytes(stream->store));
}

void rb_js_growth_count(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    struct rb_js_stream_usage *const usage = &stream->usage;
    const uint64_t state_bytes = rb_js_state_bytes(stream) & ~(STATE_STEP_BYTES - 1);
    if (state_bytes != usage->counted_state_bytes) {
        js->shared->resources.state_bytes += state_bytes - usage->counted_state_bytes;
        usage->counted_state_bytes = state_bytes;
    }
    const uint64_t size = rb_js_checkpoint_size(stream);
    /* A start copies the bodies that were staged since the last checkpoint. */
    const uint64_t staged_bytes =
        size == 0 || stream->group.stage == NULL ? 0 : stream->group.log_bytes;
    const uint64_t unsaved_bytes = staged_bytes + 2 * size - rb_min(size, usage->saved_bytes[0]) -
                                   rb_min(size, usage->saved_bytes[1]);
    js->space.unsaved_bytes += unsaved_bytes - usage->unsaved_bytes;
    usage->unsaved_bytes = unsaved_bytes;
    const uint32_t owed_files = size == 0 || usage->saved_bytes[0] != 0 ? 0
                                : usage->saved_bytes[1] != 0            ? 1
                                                                        : STREAM_FILES;
    if (owed_files != usage->owed_files) {
        rb_js_space_owe_files(js, usage->owed_files, owed_files);
        usage->owed_files = owed_files;
    }
}

void rb_js_growth_saved(struct rb_js_stream *stream, uint64_t bytes)
{
    stream->usage.saved_bytes[0] = stream->usage.saved_bytes[1];
    stream->usage.saved_bytes[1] = bytes;
    rb_js_growth_count(stream);
}
