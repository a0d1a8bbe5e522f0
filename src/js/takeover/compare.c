/* compare.c - compares an imported stream with a second reading of nats-server's files, and reports each difference.
 *
 * 1. Each message of the files is in the stream with the same subject, time and bytes, and the stream has no other.
 * 2. A message may be missing if the files remove it later, or if they do not show what a limit has removed and that
 *    limit explains it.
 * 3. Each consumer holds its unacknowledged messages, and goes on with the message that nats-server would deliver next.
 *    The report names those of them that may have been acknowledged.
 * 4. An earlier comparison has read a copy up to its place. A copy that differs behind it is given up, so that the report
 *    is that of a whole import. Beside a running nats-server a copy may lack messages: the sums at the start show that.
 */
#include <inttypes.h>

#include "js/consumer/consumer.h"
#include "js/doc/msg_headers.h"
#include "js/takeover/takeover_inside.h"
#include "proto/subject.h"

#define LINES_MAX 100u /* about the messages of one stream */
#define RANGES_MAX 30u /* in one line */
#define DIFFERS "its copy differs from nats-server's files"

struct rb_js_purged {
    const struct rb_js_purged *next;
    uint64_t below;
    struct rb_slice filter;
};

static struct rb_natsstore *files_of(const struct rb_js_import *import)
{
    return &import->js->homes->takeover->store;
}

/* ---- while the stream is filled ---- */

static void loaded(struct rb_js_body_wait *wait)
{
    /* The home's next turn asks again. */
}

void rb_js_compare_init(struct rb_js_comparison *comparison)
{
    rb_js_body_wait_init(&comparison->wait, loaded);
}

void rb_js_compare_deinit(struct rb_js_comparison *comparison)
{
    rb_msgstore_forget(&comparison->wait.wait);
    rb_natsstore_gaps_deinit(&comparison->removed);
    rb_natsstore_gaps_deinit(&comparison->refused);
    rb_natsstore_gaps_deinit(&comparison->doubtful);
}

/* Without memory for the note, the comparison reports the messages as missing. */
void rb_js_compare_note_removal(struct rb_js_import *import, const struct rb_command *command)
{
    struct rb_js_comparison *own = &import->comparison;
    if (command->type == RB_COMMAND_DELETE) {
        rb_natsstore_gaps_add(&own->removed, command->deletion.seq, command->deletion.seq);
        return;
    }
    const struct rb_command_purge *const purge = &command->purge;
    struct rb_msgstore_state state;
    rb_msgstore_state(import->stream->store, &state);
    const uint64_t below = purge->below_seq == 0 || purge->below_seq > state.last_seq
                               ? state.last_seq + 1
                               : purge->below_seq;
    if (purge->filter.len == 0) {
        rb_natsstore_gaps_add(&own->removed, 1, below - 1);
    } else {
        struct rb_js_purged *purged = rb_arena_take(import->arena, sizeof(*purged));
        const char *filter = rb_arena_copy(import->arena, purge->filter);
        if (purged != NULL && filter != NULL) {
            *purged =
                (struct rb_js_purged){ own->purged, below, rb_slice_of(filter, purge->filter.len) };
            own->purged = purged;
        }
    }
}

/* ---- messages ---- */

void rb_js_compare_begin(struct rb_js_import *import)
{
    const struct rb_msgstore *const store = import->stream->store;
    struct rb_msgstore_state state;
    rb_msgstore_state(store, &state);
    import->comparison.found_count =
        state.messages - rb_msgstore_count(store, nullptr, 0, import->take->after.seq + 1);
    rb_natsstore_gaps_sort(&import->comparison.removed);
    rb_natsstore_gaps_sort(&import->comparison.refused);
}

static void say_run(struct rb_js_import *import)
{
    struct rb_js_comparison *own = &import->comparison;
    if (own->run_what == NULL || own->run_count++ >= LINES_MAX) {
        return;
    }
    if (own->run_first == own->run_last) {
        rb_natsstore_say(files_of(import), RB_NATSSTORE_DIFFERS, import->about,
                         "message %" PRIu64 ": %s", own->run_first, own->run_what);
    } else {
        rb_natsstore_say(files_of(import), RB_NATSSTORE_DIFFERS, import->about,
                         "messages %" PRIu64 " to %" PRIu64 ": %s", own->run_first, own->run_last,
                         own->run_what);
    }
}

/* Neighbours in the files that differ in the same way share a line. `what` NULL: this one is right. */
static void judge(struct rb_js_import *import, uint64_t seq, const char *what)
{
    struct rb_js_comparison *own = &import->comparison;
    if (what != nullptr && import->take->resumes) { /* invariant 4 */
        rb_js_resume_give_up(import, DIFFERS);
    } else if (what != nullptr && import->take->kind == RB_JS_TAKE_AHEAD) {
        rb_js_takeover_fail(import->js->homes->takeover,
                            "stream '%s > %s', message %" PRIu64 ": %s", import->about.account,
                            import->about.stream, seq, what);
    } else if (what != own->run_what) {
        say_run(import);
        own->run_what = what;
        own->run_first = seq;
    }
    own->run_last = seq;
}

static bool is_over_limit(const struct rb_js_import *import,
                          const struct rb_command_publish *message,
                          const struct rb_js_headers *headers)
{
    const struct rb_js_stream_config *config = import->config;
    struct rb_msgstore_state state;
    struct rb_msgstore_subject subject;
    rb_msgstore_state(import->stream->store, &state);
    return ((config->max_msgs > 0 || config->max_bytes > 0) && message->seq < state.first_seq) ||
           (config->max_msgs_per_subject > 0 &&
            (!rb_msgstore_subject(import->stream->store, message->subject, &subject) ||
             message->seq < subject.first_seq)) ||
           (config->max_age > 0 &&
            message->time_ns + (uint64_t)config->max_age <= import->stream->clock_ns) ||
           (config->allow_msg_ttl && rb_js_headers_has(headers, RB_JS_H_TTL));
}

/* Invariant 2. A schedule ends with the last message that it makes. */
static bool may_be_missing(struct rb_js_import *import, const struct rb_command_publish *message)
{
    struct rb_js_comparison *own = &import->comparison;
    struct rb_js_headers headers;
    rb_js_headers_scan(rb_slice_of(message->payload.ptr, message->header_len), &headers);
    if (import->take->kind == RB_JS_TAKE_AHEAD ||
        rb_natsstore_gaps_count(&own->removed, message->seq, message->seq) > 0 ||
        (own->at_most && is_over_limit(import, message, &headers))) {
        return true;
    }
    for (const struct rb_js_purged *purged = own->purged; purged != NULL; purged = purged->next) {
        if (message->seq < purged->below && rb_subject_overlap(purged->filter, message->subject)) {
            return true;
        }
    }
    return import->config->allow_msg_schedules && rb_js_headers_has(&headers, RB_JS_H_SCHEDULE);
}

static struct rb_slice body_of(struct rb_slice payload, uint32_t header_len)
{
    return rb_slice_of(payload.ptr + header_len, payload.len - header_len);
}

/* A stream may change subject and headers of a message that it takes from the log. */
static bool is_same(const struct rb_command_publish *wanted, const struct rb_message *found,
                    bool logged)
{
    return found->time_ns == wanted->time_ns &&
           (logged ? rb_slice_equal(body_of(found->payload, found->header_len),
                                    body_of(wanted->payload, wanted->header_len))
                   : found->header_len == wanted->header_len &&
                         rb_slice_equal(found->subject, wanted->subject) &&
                         rb_slice_equal(found->payload, wanted->payload));
}

bool rb_js_compare_message(struct rb_js_import *import, struct rb_command_publish message,
                           bool logged)
{
    struct rb_js_comparison *own = &import->comparison;
    struct rb_message found;
    if (logged && rb_natsstore_gaps_count(&own->refused, message.seq, message.seq) > 0) {
        own->refused_count++;
        return true;
    }
    message.seq -= logged ? own->refused_count : 0;
    const enum rb_err err =
        rb_msgstore_get(import->stream->store, message.seq, &own->wait.wait, &found);
    if (err == RB_ERR_BUSY) {
        return false;
    }
    own->found_count += err != RB_ERR_MISSING;
    if (err == RB_ERR_MISSING) {
        judge(import, message.seq, may_be_missing(import, &message) ? NULL : "missing");
    } else if (err != RB_OK) {
        judge(import, message.seq, "the copy cannot be read");
    } else {
        judge(import, message.seq, is_same(&message, &found, logged) ? NULL : "changed");
    }
    return true;
}

void rb_js_compare_end(struct rb_js_import *import, uint64_t last_seq)
{
    struct rb_js_comparison *own = &import->comparison;
    struct rb_msgstore_state state;
    rb_msgstore_state(import->stream->store, &state);
    judge(import, 0, NULL);
    if (own->run_count > LINES_MAX) {
        rb_natsstore_say(files_of(import), RB_NATSSTORE_DIFFERS, import->about,
                         "more messages, in %" PRIu64 " places", own->run_count - LINES_MAX);
    }
    if (state.messages > own->found_count && import->take->resumes) {
        rb_js_resume_give_up(import, DIFFERS);
        return;
    }
    if (state.messages > own->found_count) {
        rb_natsstore_say(files_of(import), RB_NATSSTORE_DIFFERS, import->about,
                         "it has %" PRIu64 " messages that the files have not",
                         state.messages - own->found_count);
    }
    if (state.last_seq + own->refused_count < last_seq) {
        rb_natsstore_say(files_of(import), RB_NATSSTORE_DIFFERS, import->about,
                         "its last sequence is %" PRIu64 ", not %" PRIu64, state.last_seq,
                         last_seq - own->refused_count);
    }
}

/* ---- consumers ---- */

static struct rb_js_consumer *consumer_of(const struct rb_js_import *import, struct rb_slice name,
                                          struct rb_natsstore_about *ret_about)
{
    *ret_about = import->about;
    ret_about->consumer = (const char *)name.ptr;
    return rb_js_consumer_find(import->stream, rb_slice_text(ret_about->consumer));
}

/* From where on nats-server would deliver all messages for the consumer; 0: the files do not say. */
static uint64_t due_from(const struct rb_js_consumer *consumer,
                         const struct rb_js_import_position *position)
{
    const struct rb_js_consumer_config *config = consumer->config;
    if (position->consumer_seq > 0 || config->deliver_policy == RB_JS_DELIVER_ALL) {
        return position->stream_seq + 1;
    }
    if (config->deliver_policy == RB_JS_DELIVER_BY_START_SEQUENCE) {
        return position->stream_seq < config->opt_start_seq ? config->opt_start_seq
                                                            : position->stream_seq + 1;
    }
    const uint64_t later = config->mem_storage
                               ? 0
                               : rb_msgstore_at_time(consumer->stream->store, position->created_ns);
    return later == 0 || later > position->stream_seq ? later : position->stream_seq + 1;
}

static void say_doubtful(struct rb_js_import *import, struct rb_natsstore_about about)
{
    struct rb_natsstore_gaps *seqs = &import->comparison.doubtful;
    struct rb_out text = { .budget = NULL };
    rb_natsstore_gaps_sort(seqs);
    for (uint32_t i = 0; i < seqs->count; i++) {
        const bool last = i + 1 == seqs->count;
        rb_out_printf(&text, "%s%" PRIu64, i == 0 ? "" : ", ", seqs->items[i].first);
        if (seqs->items[i].last > seqs->items[i].first) {
            rb_out_printf(&text, " to %" PRIu64, seqs->items[i].last);
        }
        if (last || (i + 1) % RANGES_MAX == 0) {
            rb_natsstore_say(files_of(import), RB_NATSSTORE_DIFFERS, about,
                             "the files do not show whether these pending messages below its ack "
                             "floor were acknowledged, so it delivers them again: %.*s",
                             RB_S_ARG(rb_out_slice(&text)));
            text.len = 0;
        }
    }
    if (seqs->failed) {
        rb_natsstore_say(files_of(import), RB_NATSSTORE_DIFFERS, about,
                         "memory was refused for the list of its pending messages");
    }
    seqs->count = 0;
    rb_out_deinit(&text);
}

void rb_js_compare_position(struct rb_js_import *import,
                            const struct rb_js_import_position *position)
{
    struct rb_natsstore_about about;
    const struct rb_js_consumer *consumer = consumer_of(import, position->consumer, &about);
    const struct rb_msgstore *store = import->stream->store;
    if (consumer == NULL) {
        return; /* the report has it as left out */
    }
    say_doubtful(import, about);
    const struct rb_js_consumer_config *config = consumer->config;
    const bool one = config->filter_subject.len > 0;
    const uint64_t from = due_from(consumer, position);
    const uint64_t next =
        from == 0 ? 0
                  : rb_msgstore_first(store,
                                      one ? &config->filter_subject : config->filter_subjects.items,
                                      one ? 1 : config->filter_subjects.count, from);
    if (next != 0 && !rb_js_consumer_needs(consumer, next)) {
        rb_natsstore_say(files_of(import), RB_NATSSTORE_DIFFERS, about,
                         "it would skip messages from %" PRIu64 " on", next);
    }
    if (position->consumer_seq > 0 && rb_msgstore_has(store, position->stream_seq) &&
        rb_js_consumer_needs(consumer, position->stream_seq) &&
        !rb_js_consumer_holds(consumer, position->stream_seq)) {
        rb_natsstore_say(files_of(import), RB_NATSSTORE_DIFFERS, about,
                         "it would repeat messages up to %" PRIu64, position->stream_seq);
    }
}

void rb_js_compare_unacked(struct rb_js_import *import, const struct rb_js_import_unacked *unacked)
{
    struct rb_natsstore_about about;
    const struct rb_js_consumer *consumer = consumer_of(import, unacked->consumer, &about);
    if (consumer == NULL || !rb_msgstore_has(import->stream->store, unacked->seq)) {
        return;
    }
    if (!rb_js_consumer_holds(consumer, unacked->seq)) {
        rb_natsstore_say(files_of(import), RB_NATSSTORE_DIFFERS, about,
                         "it does not wait for the ack of message %" PRIu64, unacked->seq);
    } else if (unacked->may_be_acked && import->config->retention != RB_JS_WORKQUEUE) {
        /* In a work queue an ack would have removed the message. */
        rb_natsstore_gaps_add(&import->comparison.doubtful, unacked->seq, unacked->seq);
    }
}

/* ---- in a cluster, when the meta group has the stream ---- */

/* Such consumers end by themselves, or a mirror or source replaces them. */
static bool is_passing(const json_t *consumer)
{
    json_t *config = json_loads(rb_natsstore_text(consumer, "config"), JSON_ALLOW_NUL, NULL);
    const bool passing = rb_natsstore_number(config, "inactive_threshold") > 0 ||
                         rb_natsstore_flag(config, "sourcing");
    json_decref(config);
    return passing;
}

uint32_t rb_js_compare_served(struct rb_js *js, const json_t *wanted)
{
    const struct rb_natsstore_about about = rb_natsstore_about(wanted);
    struct rb_log *log = js->homes->takeover->options.log;
    struct rb_js_account *account = rb_js_account_named(js, rb_slice_text(about.account));
    struct rb_js_stream *stream =
        account == NULL ? NULL : rb_js_stream_any(account, rb_slice_text(about.stream));
    const json_t *consumer;
    uint32_t count = 0;
    if (stream == NULL || stream->phase != RB_JS_STREAM_SERVING ||
        stream->created_ns != rb_natsstore_number(wanted, "created")) {
        rb_log_wrn(log, RB_JS_TAKEOVER_PREFIX "differs: stream '%s > %s': it is not served",
                   about.account, about.stream);
        return 1;
    }
    RB_NATSSTORE_EACH (name, consumer, json_object_get(wanted, "consumers")) {
        if (rb_js_consumer_config_to_come(stream, rb_slice_text(name)) == NULL &&
            !is_passing(consumer)) {
            rb_log_wrn(log, RB_JS_TAKEOVER_PREFIX "differs: consumer '%s > %s > %s': it is gone",
                       about.account, about.stream, name);
            count++;
        }
    }
    return count;
}
