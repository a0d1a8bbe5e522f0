/* import.c - makes one stream from the steps that a reader of nats-server's store gives.
 *
 *   MAKES --record and store are there--> FILLS --FILLED--> CLEANS --> COMPARES --END--> ENDS
 *     `--its name is taken--> SKIPS --END--> SAVED <--two checkpoints-- SAVES <-----------'
 *
 * js/backup/fill.h says how. An import that adopts a copy begins with FILLS, and SKIPS if that does not fit (resume.c).
 */
#include "js/consumer/consumer.h"
#include "js/doc/msg_headers.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/state/publish.h"
#include "js/state/state.h"
#include "js/stream/rules.h"
#include "js/takeover/takeover_inside.h"
#include "proto/subject.h"

#define ARENA_BYTES 2048
#define NOT_VALID "its name or a subject transform is not valid"

static struct rb_js_takeover *takeover_of(const struct rb_js_import *import)
{
    return import->js->homes->takeover;
}

static void fail(struct rb_js_import *import, const char *why)
{
    rb_js_takeover_fail(takeover_of(import),
                        "stream '%s > %s' of nats-server cannot be taken over: %s",
                        import->about.account, import->about.stream, why);
}

static void check_phase(struct rb_js_import *import)
{
    if (import->stream->phase == RB_JS_STREAM_OFFLINE) {
        fail(import, import->stream->why);
    }
}

static void apply(struct rb_js_import *import, const struct rb_command *command)
{
    if (command->type == RB_COMMAND_DELETE || command->type == RB_COMMAND_PURGE) {
        rb_js_compare_note_removal(import, command);
    }
    (void)rb_js_fill_apply(import->stream, command);
    check_phase(import);
}

/* ---- configurations ---- */

static void set_config(struct rb_js_import *import, const struct rb_js_stream_config *given)
{
    if (rb_js_stream_use_config(import->stream, given) != RB_OK) {
        fail(import, rb_err_text(RB_ERR_MEMORY));
    }
}

static bool is_whole(const struct rb_js_import *import)
{
    return import->take->kind == RB_JS_TAKE_WHOLE;
}

/* A copy loses only what nats-server has removed, since its limits may yet be raised. */
static void set_working_config(struct rb_js_import *import)
{
    struct rb_js_stream_config config = rb_js_fill_config(import->config, import->limited);
    if (!is_whole(import)) {
        config.max_msgs = config.max_bytes = config.max_msgs_per_subject = -1;
    }
    set_config(import, &config);
}

/* Clients declare their streams again, and expect the defaults that ringbus would set. A rule that is new since
 * nats-server accepted the stream must not cost it. */
static void complete_config(struct rb_js_import *import, struct rb_js_account *account)
{
    struct rb_js_error error;
    if (import->js->meta == NULL) {
        import->config->num_replicas = 1;
    }
    struct rb_js_stream_config *const checked =
        rb_js_stream_copy_config(import->config, import->arena);
    if (checked != NULL &&
        rb_js_stream_config_check(account, checked, import->arena, NULL, &error)) {
        checked->mirror_direct = import->config->mirror_direct;
        checked->duplicate_window = import->config->duplicate_window;
        import->config = checked;
    }
}

static bool is_transform(struct rb_slice src, struct rb_slice dest)
{
    struct rb_transform *transform;
    const enum rb_err err = rb_js_transform_compile(src, dest, &transform);
    rb_transform_destroy(transform);
    return err != RB_ERR_INVALID;
}

/* False: ringbus cannot have that stream. */
static bool read_settings(struct rb_arena *arena, struct rb_slice name, struct rb_slice text,
                          struct rb_js_stream_config *config)
{
    char why[RB_DOC_ERROR_MAX];
    if (name.len == 0 || name.len > RB_JS_NAME_MAX ||
        !rb_doc_read(arena, &rb_js_stream_config_type, text, false, config, why)) {
        return false;
    }
    config->name = name;
    return (config->subject_transform == nullptr ||
            is_transform(config->subject_transform->src, config->subject_transform->dest)) &&
           (config->republish == nullptr ||
            is_transform(config->republish->src, config->republish->dest));
}

bool rb_js_import_accepts(struct rb_natsstore *store, const json_t *stream)
{
    struct rb_js_stream_config config;
    struct rb_arena *arena;
    if (rb_arena_create(ARENA_BYTES, &arena) != RB_OK) {
        return true; /* the reading finds that out, too */
    }
    const bool valid = read_settings(arena, rb_slice_text(rb_natsstore_text(stream, "name")),
                                     rb_slice_text(rb_natsstore_text(stream, "config")), &config);
    rb_arena_destroy(arena);
    if (!valid) {
        rb_natsstore_say(store, RB_NATSSTORE_LEFT_OUT, rb_natsstore_about(stream), NOT_VALID);
    }
    return valid;
}

/* ---- making ---- */

static void made(struct rb_js_change *change, struct rb_js_stream *stream,
                 const struct rb_js_outcome *outcome)
{
    struct rb_js_import *import = RB_CONTAINER(change, struct rb_js_import, change);
    import->stream = stream;
    if (stream != NULL) {
        import->stage = RB_JS_IMPORT_FILLS;
        set_working_config(import);
    } else if (!import->js->close_begun) {
        fail(import, outcome->error.text);
    }
}

static enum rb_err make_stream(struct rb_js_import *import, const struct rb_js_import_stream *begin)
{
    const struct rb_slice name = rb_slice_text(import->about.stream);
    struct rb_js_account *account =
        rb_js_account_named(import->js, rb_slice_text(import->about.account));
    if (account == NULL) {
        return RB_ERR_MEMORY;
    }
    if (!read_settings(import->arena, name, begin->config, import->config)) {
        if (import->take->adopts) {
            rb_js_stream_drop(rb_js_stream_any(account, name));
        }
        return RB_ERR_INVALID;
    }
    complete_config(import, account);
    if (import->take->adopts) {
        rb_js_resume_adopt(import, rb_js_stream_any(account, name));
        if (import->stream != nullptr) {
            set_working_config(import);
        }
        return RB_OK;
    }
    import->change.done = made;
    return rb_js_fill_begin(account, begin->created_ns, import->config, &import->change);
}

struct rb_js_import *rb_js_import_begin(struct rb_js *js, const struct rb_js_import_stream *begin)
{
    struct rb_arena *arena;
    if (rb_arena_create(ARENA_BYTES, &arena) != RB_OK) {
        return NULL;
    }
    struct rb_js_import *import = rb_arena_take(arena, sizeof(*import));
    const struct rb_js_import begun = {
        .js = js,
        .take = begin->take,
        .arena = arena,
        .about = { rb_arena_copy(arena, begin->account), rb_arena_copy(arena, begin->name), NULL },
        .config = rb_arena_take(arena, sizeof(*begun.config)),
    };
    enum rb_err err = RB_ERR_MEMORY;
    if (import != NULL && begun.about.account != NULL && begun.about.stream != NULL &&
        begun.config != NULL) {
        *import = begun;
        rb_js_compare_init(&import->comparison);
        err = make_stream(import, begin);
    }
    if (err == RB_ERR_MEMORY) {
        rb_arena_destroy(arena);
        return NULL;
    }
    if (err != RB_OK) {
        import->stage = RB_JS_IMPORT_SKIPS;
    }
    if (err != RB_OK && is_whole(import)) {
        rb_natsstore_say(&takeover_of(import)->store, RB_NATSSTORE_LEFT_OUT, import->about, "%s",
                         err == RB_ERR_IN_USE ? "a stream of ringbus has its name" : NOT_VALID);
    }
    return import;
}

void rb_js_import_free(struct rb_js_import *import)
{
    if (import != NULL) {
        rb_js_compare_deinit(&import->comparison);
        rb_arena_destroy(import->arena);
    }
}

bool rb_js_import_ready(const struct rb_js_import *import)
{
    return import->stage == RB_JS_IMPORT_SKIPS ||
           (import->stage != RB_JS_IMPORT_MAKES && import->stage != RB_JS_IMPORT_CLEANS &&
            !import->stream->life->saving.wanted && !import->comparison.wait.wait.waiting);
}

/* ---- messages ---- */

static void take_stored(struct rb_js_import *import, const struct rb_command_publish *command)
{
    if (!rb_js_fill_message(import->stream, command) && is_whole(import)) {
        rb_natsstore_say(&takeover_of(import)->store, RB_NATSSTORE_LEFT_OUT, import->about,
                         "message %llu: %s", (unsigned long long)command->seq,
                         import->js->streams->outcome.error.text);
    }
    check_phase(import);
}

/* The checks that nats-server up to 2.11 made when it applied an entry. */
static bool is_refused(struct rb_js_import *import, const struct rb_command_publish *command)
{
    struct rb_js_outcome outcome;
    struct rb_js_trial trial;
    rb_js_outcome_begin(&outcome);
    (void)rb_js_stream_clock(import->stream, command->time_ns);
    rb_js_publish_try(import->stream, command, &outcome, &trial);
    switch (outcome.error.code) {
    case RB_JS_E_WRONG_STREAM:
    case RB_JS_E_WRONG_LAST_SEQ:
    case RB_JS_E_WRONG_LAST_ID:
    case RB_JS_E_MSG_SIZE:
    case RB_JS_E_ROLLUP:
    case RB_JS_E_STORE:
        return true;
    default:
        return outcome.duplicate;
    }
}

/* A message that expired may or may not have been there still, so either state may let this one pass. */
static bool was_refused(struct rb_js_import *import, const struct rb_command_publish *command)
{
    if (!import->limited) {
        import->limited = true;
        set_working_config(import);
    }
    if (!is_refused(import, command)) {
        return false;
    }
    apply(import, &(struct rb_command){
                      .type = RB_COMMAND_EXPIRE,
                      .expire = { .time_ns = command->time_ns, .count_max = UINT64_MAX } });
    return is_refused(import, command);
}

static void store_logged(struct rb_js_import *import, struct rb_command_publish *command,
                         const struct rb_js_headers *headers, bool may_refuse)
{
    const enum rb_js_rollup rollup = rb_js_rollup_of(headers);
    command->seq -= import->refused;
    if (may_refuse && was_refused(import, command)) {
        const uint64_t given_seq = command->seq + import->refused++;
        rb_natsstore_gaps_add(&import->comparison.refused, given_seq, given_seq);
        return;
    }
    command->flags = RB_PUBLISH_KEEP_SEQ | RB_PUBLISH_SOURCED;
    import->first_logged_seq =
        import->first_logged_seq == 0 ? command->seq : import->first_logged_seq;
    take_stored(import, command);
    if (rollup == RB_JS_ROLLUP_ALL || rollup == RB_JS_ROLLUP_SUBJECT) {
        const struct rb_command purge = {
            .type = RB_COMMAND_PURGE,
            .purge = { .filter = rollup == RB_JS_ROLLUP_ALL ? RB_S("") : command->subject,
                       .below_seq = command->seq },
        };
        apply(import, &purge);
    }
}

/* Does to the message what a stream does when it arrives. */
static void take_logged(struct rb_js_import *import, struct rb_command_publish command,
                        bool may_refuse)
{
    uint8_t mapped[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_js_headers headers;
    struct rb_out text = { .budget = import->js->budget };
    const struct rb_slice block = rb_publish_headers(&command);
    command.subject = rb_js_stream_map(import->stream, command.subject, mapped);
    rb_js_headers_scan(block, &headers);
    if (rb_js_headers_has(&headers, RB_JS_H_REQUEST_INFO) &&
        rb_out_reserve(&text, command.payload.len) &&
        rb_js_headers_clean(block, &headers, text.bytes, &text.len)) {
        command.header_len = (uint32_t)text.len;
        rb_out_put(&text, rb_slice_of(block.ptr + block.len, command.payload.len - block.len));
        command.payload = rb_out_slice(&text);
    }
    store_logged(import, &command, &headers, may_refuse);
    rb_out_deinit(&text);
}

/* A position that a stored message has set also has that message's time, and stays. */
static void take_source(struct rb_js_import *import, const struct rb_natsstore_item *item)
{
    struct rb_js_positions *places = &import->stream->state->positions;
    struct rb_js_source_header source = { .seq = item->source.seq,
                                          .identity = item->source.origin_identity };
    struct rb_slice rest = item->source.key, identity;
    if (!rb_slice_next_part(&rest, ' ', &source.origin) ||
        !rb_slice_next_part(&rest, ' ', &source.filter) ||
        !rb_slice_next_part(&rest, ' ', &source.destination)) {
        return;
    }
    const uint64_t seq = rb_js_position_of(places, &source, &identity);
    if ((seq != source.seq || !rb_slice_equal(identity, source.identity)) &&
        !rb_js_position_set(places, &source)) {
        fail(import, rb_err_text(RB_ERR_MEMORY));
    }
}

/* ---- consumers ---- */

static void take_consumer(struct rb_js_import *import, struct rb_js_filled_consumer consumer)
{
    char text[RB_DOC_ERROR_MAX];
    const struct rb_js_stream_config working = rb_js_fill_config(import->config, import->limited);
    struct rb_natsstore_about about = import->about;
    about.consumer = (const char *)consumer.name.ptr;
    consumer.name.len--;
    const char *const why = rb_js_fill_consumer(import->stream, &working, consumer, text);
    if (why != NULL) {
        import->lacks_consumers = true;
        rb_natsstore_say(&takeover_of(import)->store, RB_NATSSTORE_LEFT_OUT, about, "%s", why);
    }
    check_phase(import);
}

/* False: the item is to be taken again. */
static bool fill_from_store(struct rb_js_import *import, const struct rb_natsstore_item *item)
{
    bool done = true;
    switch (item->step) {
    case RB_NATSSTORE_STORED:
        if (item->message.seq > import->copied_seq) {
            take_stored(import, &item->message);
        }
        break;
    case RB_NATSSTORE_LOGGED:
        take_logged(import, item->message, item->may_refuse);
        break;
    case RB_NATSSTORE_COMMAND:
        apply(import, &item->command);
        break;
    case RB_NATSSTORE_SCHEDULE:
        rb_js_schedule_delay(import->stream, item->schedule.subject, item->schedule.seq,
                             item->schedule.not_before_ns);
        break;
    case RB_NATSSTORE_SOURCE:
        take_source(import, item);
        break;
    case RB_NATSSTORE_GONE:
        done = rb_js_resume_remove(import, item->gone);
        break;
    case RB_NATSSTORE_SUMS:
        rb_js_resume_check(import, &item->sums);
        break;
    }
    if (import->stream != nullptr &&
        (item->step == RB_NATSSTORE_STORED || item->step == RB_NATSSTORE_GONE)) {
        rb_js_checkpoint(import->stream, false); /* until one has it, the index stays in memory */
    }
    return done;
}

static bool fill(struct rb_js_import *import, const struct rb_js_import_item *item)
{
    if (item->step == RB_JS_IMPORT_READ) {
        return fill_from_store(import, &item->read);
    }
    if (item->step == RB_JS_IMPORT_CONSUMER) {
        take_consumer(import, item->consumer);
    } else {
        rb_assert(item->step == RB_JS_IMPORT_FILLED);
        import->lacks_consumers |= item->filled.lacks_consumers;
        import->comparison.at_most = item->filled.at_most;
        import->stage = RB_JS_IMPORT_CLEANS;
    }
    return true;
}

static bool compare(struct rb_js_import *import, const struct rb_js_import_item *item)
{
    uint8_t mapped[RB_MSGSTORE_SUBJECT_MAX];
    switch (item->step) {
    case RB_JS_IMPORT_READ: {
        const bool logged = item->read.step == RB_NATSSTORE_LOGGED;
        struct rb_command_publish message = item->read.message;
        if (logged) {
            message.subject = rb_js_stream_map(import->stream, message.subject, mapped);
        }
        return rb_js_compare_message(import, message, logged);
    }
    case RB_JS_IMPORT_POSITION:
        rb_js_compare_position(import, &item->position);
        return true;
    case RB_JS_IMPORT_UNACKED:
        rb_js_compare_unacked(import, &item->unacked);
        return true;
    default:
        if (is_whole(import)) {
            rb_js_compare_end(import, item->last_seq);
        }
        import->stage = import->stream != nullptr ? RB_JS_IMPORT_ENDS : import->stage;
        return true;
    }
}

bool rb_js_import_take(struct rb_js_import *import, const struct rb_js_import_item *item)
{
    if (item->step == RB_JS_IMPORT_MISFIT) {
        rb_js_resume_give_up(import, item->misfit);
    }
    if (import->stage == RB_JS_IMPORT_FILLS) {
        return fill(import, item);
    }
    return import->stage == RB_JS_IMPORT_SKIPS || compare(import, item);
}

/* ---- the end ---- */

/* A crash, or a consumer's state from another replica, leaves messages whose acks would have removed them from an
 * interest stream. That also skips a logged message that no consumer wants. True: none is left. */
static bool remove_acked(struct rb_js_import *import)
{
    struct rb_js_stream *stream = import->stream;
    uint8_t subject[RB_MSGSTORE_SUBJECT_MAX];
    if (stream->config->retention != RB_JS_INTEREST || import->lacks_consumers ||
        !is_whole(import)) {
        return true;
    }
    for (uint32_t i = 0; i < import->js->core->chores.slice_steps && !stream->life->saving.wanted;
         i++) {
        const uint64_t seq = import->clean_seq =
            rb_msgstore_next(stream->store, import->clean_seq + 1);
        if (seq == 0) {
            return true;
        }
        const bool skipped = import->first_logged_seq != 0 && seq >= import->first_logged_seq;
        if (!rb_js_stream_needs(stream, seq) &&
            (skipped ||
             rb_js_stream_wanted(stream, rb_msgstore_subject_of(stream->store, seq, subject)))) {
            apply(import, &(struct rb_command){ .type = RB_COMMAND_DELETE, .deletion.seq = seq });
        }
    }
    return false;
}

/* In a cluster clients are served meanwhile, so the stream's leader expires messages, in slices. */
static void end_filling(struct rb_js_import *import)
{
    struct rb_js_stream *stream = import->stream;
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    rb_natsstore_say_taken(
        &takeover_of(import)->store, import->about,
        &(struct rb_natsstore_totals){ .messages = state.messages,
                                       .bytes = state.bytes,
                                       .first_seq = state.first_seq,
                                       .last_seq = state.last_seq,
                                       .consumers = rb_list_count(&stream->consumers.all) });
    set_config(import, import->config);
    const struct rb_command expire = {
        .type = RB_COMMAND_EXPIRE,
        .expire = { .time_ns = takeover_of(import)->exchanges ? 0 : import->js->wall_ns,
                    .count_max = takeover_of(import)->exchanges ? 1 : UINT64_MAX,
                    .forgets_ids = true },
    };
    apply(import, &expire);
    rb_js_fill_end(stream);
    import->stage = stream->in_memory ? RB_JS_IMPORT_SAVED : RB_JS_IMPORT_SAVES;
}

/* A copy that nothing has changed needs no checkpoint. */
static void end_copying(struct rb_js_import *import)
{
    if (!import->take->resumes) {
        rb_js_fill_end(import->stream);
    }
    import->stage = import->stream->in_memory ? RB_JS_IMPORT_SAVED : RB_JS_IMPORT_SAVES;
}

static void save(struct rb_js_import *import)
{
    const enum rb_err err = rb_js_fill_save(import->stream);
    if (err == RB_OK) {
        import->stage = RB_JS_IMPORT_SAVED;
    } else if (err != RB_ERR_BUSY) {
        fail(import, "its checkpoint cannot be written");
    }
}

bool rb_js_import_finish(struct rb_js_import *import)
{
    if (import->stage == RB_JS_IMPORT_SKIPS) {
        import->stage = RB_JS_IMPORT_SAVED;
    } else if (import->stage == RB_JS_IMPORT_SAVES) {
        save(import);
    } else if (!import->stream->life->saving.wanted) {
        if (import->stage == RB_JS_IMPORT_ENDS) {
            (is_whole(import) ? end_filling : end_copying)(import);
        } else if (remove_acked(import)) {
            rb_js_compare_begin(import);
            import->stage = RB_JS_IMPORT_COMPARES;
        }
        return true;
    }
    return false;
}
