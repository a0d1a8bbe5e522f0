/* create.c - creates and deletes streams on request, step by step. update.c changes them.
 *
 *   make:  id -> state written -> store opens -> SERVING, answered
 *   drop:  names removed -> two writes: "its files are to be removed", the drop
 *          -> durable: answered, consumers and files removed -> freed
 *
 * A stream in js->stepping takes its next step in the next turn, as when log or disk have no room. A
 * crash between the two writes of a drop leaves the stream as it was; a crash after them leaves
 * files, which the next start removes (recover.c).
 */
#include "base/steps.h"
#include "js/consumer/consumer.h"
#include "js/group/saved.h"
#include "js/source/source.h"
#include "js/stream/stream_inside.h"
#include "js/state/tables.h"
#include "ringbus/check.h"

#define ARENA_BYTES 1024
#define STORE_TEXT "error creating store for stream"

void rb_js_change_end(struct rb_js_change *change, struct rb_js_stream *stream,
                      const struct rb_js_outcome *outcome)
{
    if (change != NULL) {
        change->stream = stream;
        change->done(change, stream, outcome);
    }
}

void rb_js_change_refuse(struct rb_js_change *change, struct rb_js_stream *stream, uint16_t code,
                         const char *detail)
{
    struct rb_js_outcome outcome = { .seq = 0 };
    rb_js_error_set(&outcome.error, code, detail);
    rb_js_change_end(change, stream, &outcome);
}

static void end_created(struct rb_js_change *change, struct rb_js_stream *stream)
{
    struct rb_js_outcome outcome = { .created = true };
    rb_js_change_end(change, stream, &outcome);
}

/* Ends all changes that wait for the stream's creation or end. */
static void end_waiting(struct rb_js_stream *stream, const struct rb_js_outcome *outcome, bool gone)
{
    struct rb_js_change *change = stream->inside->waiting;
    stream->inside->waiting = NULL;
    while (change != NULL) {
        struct rb_js_change *next = change->next;
        rb_js_change_end(change, gone ? NULL : stream, outcome);
        change = next;
    }
}

void rb_js_change_abandon(struct rb_js_stream *stream)
{
    struct rb_js_outcome outcome = { .seq = 0 };
    rb_js_error_set(&outcome.error, RB_JS_E_RESOURCES, NULL);
    end_waiting(stream, &outcome, true);
}

void rb_js_stream_step_later(struct rb_js_stream *stream)
{
    if (rb_list_empty(&stream->inside->step_link)) {
        rb_list_append(&stream->account->js->stepping, &stream->inside->step_link);
    }
}

/* ---- making ---- */

void rb_js_stream_own_record(const struct rb_js_stream *stream, struct rb_slice replica,
                             struct rb_out *out)
{
    struct rb_out config;
    rb_out_init(&config, out->budget);
    rb_doc_write(&config, &rb_js_stream_config_type, stream->config);
    rb_js_stream_put_record(out, stream->created_ns, stream->account->ledger->name, stream->name,
                            rb_out_slice(&config), replica);
    out->failed |= config.failed;
    rb_out_deinit(&config);
}

static enum rb_err write_state(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_stream_inside *inside = stream->inside;
    struct rb_out out;
    rb_out_init(&out, js->budget);
    rb_js_stream_own_record(stream, stream->inside->replica, &out);
    inside->write = (struct rb_wal_write){ .owner = stream, .tag = RB_JS_WRITE_STREAM };
    enum rb_err err = out.failed
                          ? RB_ERR_MEMORY
                          : rb_wal_put_state(js->log, &inside->write, stream->group.options.id,
                                             RB_JS_STATE_STREAM, 0, rb_out_slice(&out));
    rb_out_deinit(&out);
    return err;
}

/* The first copy of the record is durable, so the second gets another block of the log, and one bad
 * block destroys only one copy. */
static void write_second_record(struct rb_js_stream *stream)
{
    struct rb_out out;
    rb_out_init(&out, stream->account->js->budget);
    rb_js_stream_own_record(stream, stream->inside->replica, &out);
    if (!out.failed) {
        rb_js_recover_put_record(stream->account->js, stream->group.options.id, 1,
                                 rb_out_slice(&out), false);
    }
    rb_out_deinit(&out);
}

static enum rb_err make_step(struct rb_js_stream *stream)
{
    struct rb_js_stream_inside *inside = stream->inside;
    struct rb_js_progress *progress = &inside->progress;
    bool memory = stream->in_memory;
    enum rb_err err = RB_OK;
    if (!memory && stream->group.options.id == 0) {
        err = rb_js_recover_next_group(stream->account->js, &stream->group.options.id);
    }
    if (err == RB_OK && memory) {
        progress->logged = true;
    } else if (err == RB_OK && !progress->logged && !progress->logging) {
        err = write_state(stream);
        progress->logging = err == RB_OK;
    }
    if (err == RB_OK && inside->first_incarnation != 0) {
        err = rb_js_recover_put_note(stream->account->js, stream->group.options.id,
                                     RB_JS_STATE_FIRST, inside->first_incarnation, RB_S("f"));
        inside->first_incarnation = err == RB_OK ? 0 : inside->first_incarnation;
    }
    /* after the record, or a crash would leave a directory that no stream has */
    if (err == RB_OK && progress->logged && !progress->opening_store && !progress->store_ready) {
        err = rb_js_stream_open_store(stream);
    }
    return err;
}

static void begin_store(struct rb_js_stream *stream)
{
    if (stream->config->first_seq > 1) {
        rb_msgstore_skip(stream->store, stream->config->first_seq - 1);
    }
}

static void step_making(struct rb_js_stream *stream)
{
    struct rb_js_progress *progress = &stream->inside->progress;
    if (progress->err == RB_OK) {
        enum rb_err err = make_step(stream);
        if (err == RB_ERR_FULL) {
            rb_js_stream_step_later(stream);
            return;
        }
        progress->err = err;
    }
    if (progress->logging || progress->opening_store) {
        return; /* also after a failure: operations under way must complete first */
    }
    if (progress->err != RB_OK) {
        struct rb_js_outcome outcome = { .seq = 0 };
        rb_js_error_set(&outcome.error,
                        progress->err == RB_ERR_SPACE ? RB_JS_E_RESOURCES : RB_JS_E_STREAM_CREATE,
                        progress->err == RB_ERR_SPACE ? NULL : STORE_TEXT);
        end_waiting(stream, &outcome, true);
        rb_js_stream_drop(stream);
        return;
    }
    if (progress->logged && progress->store_ready && !progress->logged_twice) {
        if (!stream->in_memory) {
            write_second_record(stream);
        }
        progress->logged_twice = true;
        rb_js_stream_step_later(
            stream); /* subscribing thousands of subjects takes a turn of its own */
    } else if (progress->logged && progress->store_ready) {
        begin_store(stream);
        if (!stream->inside->imported) {
            rb_js_stream_opened(stream);
        }
        struct rb_js_outcome outcome = { .created = true };
        if (rb_js_stream_leads(stream)) {
            rb_js_advise_stream(stream, "create");
        }
        end_waiting(stream, &outcome, false);
    }
}

bool rb_js_stream_copy_config(const struct rb_js_stream_config *given, struct rb_arena *arena,
                              struct rb_js_stream_config **ret_config, struct rb_js_error *error)
{
    struct rb_js_stream_config *config = rb_arena_take(arena, sizeof(*config));
    if (config == NULL || !rb_doc_copy(arena, &rb_js_stream_config_type, given, config)) {
        return rb_js_error_set(error, RB_JS_E_RESOURCES, NULL);
    }
    config->pedantic = given->pedantic;
    *ret_config = config;
    return true;
}

/* True: answered, or waits for a stream that is being created. */
static bool create_again(struct rb_js_account *account, const struct rb_js_stream_config *config,
                         struct rb_js_change *change)
{
    struct rb_js_stream *stream = rb_js_stream_any(account, config->name);
    if (stream == NULL) {
        return false;
    }
    if (!rb_doc_equal(&rb_js_stream_config_type, config, stream->config)) {
        rb_js_change_refuse(change, stream, RB_JS_E_STREAM_NAME_IN_USE, NULL);
    } else if (stream->phase == RB_JS_STREAM_OPENING) {
        change->next = stream->inside->waiting;
        stream->inside->waiting = change;
    } else {
        end_created(change, stream);
    }
    return true;
}

static void create(struct rb_js_account *account, const struct rb_js_admission *admission,
                   struct rb_js_change *change)
{
    struct rb_js_stream *stream;
    if (create_again(account, admission->config, change)) {
        return;
    }
    /* If it existed, a purge of its account has come in between. */
    if (admission->exists ||
        rb_js_stream_make(account, 0, account->js->wall_ns, admission->config, &stream) != RB_OK) {
        rb_js_change_refuse(change, NULL, RB_JS_E_RESOURCES, NULL);
        return;
    }
    change->next = NULL;
    stream->inside->waiting = change;
    rb_js_stream_step(stream);
}

/* Other homes may have reserved the server's room since the account's home looked. */
static bool still_fits(const struct rb_js_account *account, struct rb_js_admission *admission,
                       const struct rb_js_stream *stream)
{
    bool updates = admission->before != NULL;
    if (account->js->closing || (updates && stream == NULL)) {
        return rb_js_error_set(&admission->error,
                               account->js->closing ? RB_JS_E_RESOURCES : RB_JS_E_NO_STREAM, NULL);
    }
    return (admission->exists && !updates) ||
           rb_js_stream_room_check(account, admission->config, admission->before, 0,
                                   &admission->error);
}

void rb_js_stream_admitted(struct rb_js_account *account, struct rb_js_admission *admission,
                           struct rb_js_change *change)
{
    struct rb_js_stream *stream =
        admission->before == NULL ? NULL : rb_js_stream_find(account, admission->config->name);
    if (admission->error.code != 0 || !still_fits(account, admission, stream)) {
        rb_js_change_end(change, stream, &(struct rb_js_outcome){ .error = admission->error });
    } else if (stream != NULL) {
        rb_js_stream_write_config(stream, admission->arena, admission->config, change);
        return;
    } else {
        create(account, admission, change);
    }
    rb_arena_destroy(admission->arena);
}

struct rb_js_admission *rb_js_admission_create(const struct rb_js_stream_config *config,
                                               struct rb_js_stream *stream,
                                               struct rb_js_change *change)
{
    struct rb_arena *arena;
    if (rb_arena_create(ARENA_BYTES, &arena) == RB_OK) {
        struct rb_js_admission *admission = rb_arena_take(arena, sizeof(*admission));
        if (admission != NULL) {
            *admission = (struct rb_js_admission){ .arena = arena };
        }
        if (admission != NULL &&
            rb_js_stream_copy_config(config, arena, &admission->config, &admission->error)) {
            return admission;
        }
        rb_arena_destroy(arena);
    }
    rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
    return NULL;
}

void rb_js_stream_create(struct rb_js_account *account, const struct rb_js_stream_config *config,
                         struct rb_js_change *change)
{
    if (account->js->closing || !account->js->ready_to_serve || !account->enabled) {
        rb_js_change_refuse(change, NULL,
                            account->enabled ? RB_JS_E_RESOURCES : RB_JS_E_NOT_ENABLED, NULL);
        return;
    }
    struct rb_js_admission *admission = rb_js_admission_create(config, NULL, change);
    if (admission != NULL) {
        admission->exists = rb_js_stream_any(account, config->name) != NULL;
        account->js->api.admit(account, admission, change);
    }
}

/* ---- dropping ---- */

static enum rb_err drop_step(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_stream_inside *inside = stream->inside;
    struct rb_js_progress *progress = &inside->progress;
    struct rb_wal_group_info info;
    uint64_t group = stream->group.options.id;
    if (stream->group.options.log == NULL || group == 0 || !rb_wal_group(js->log, group, &info)) {
        progress->logged = true; /* the log has nothing of the stream */
        return RB_OK;
    }
    enum rb_err err = RB_OK;
    if (!progress->marked) {
        err = rb_js_recover_dropping(js, rb_js_stream_files(stream));
        progress->marked = err == RB_OK;
    }
    if (err == RB_OK) {
        inside->write = (struct rb_wal_write){ .owner = stream, .tag = RB_JS_WRITE_STREAM };
        err = rb_wal_drop_group(js->log, &inside->write, group);
        progress->logging = err == RB_OK;
    }
    return err;
}

/* Consumers are deleted with their stream. */
static void advise_consumers(struct rb_js_stream *stream)
{
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers, of_stream) {
        if (!consumer->config->direct) {
            rb_js_advise_consumer(consumer, "delete");
        }
    }
}

static void end_store(struct rb_js_stream *stream)
{
    struct rb_js_progress *progress = &stream->inside->progress;
    rb_js_stream_close_consumers(stream, rb_slice_of(NULL, 0));
    progress->closing = true;
    /* never opened: its files are removed like those of a forgotten stream */
    if (stream->store == NULL) {
        if (progress->marked &&
            rb_js_recover_remove_files(stream->account->js, rb_js_stream_files(stream)) == RB_OK) {
            progress->marked = false;
        }
        progress->store_gone = true;
        return;
    }
    rb_js_stream_uncount(stream);
    if (progress->err == RB_OK) {
        rb_msgstore_destroy(stream->store);
    } else { /* the log still has the stream, and the next start loads it */
        rb_msgstore_close(stream->store);
    }
    stream->store = NULL;
}

/* A stream may have thousands of sources, and have remembered millions of ids, totals and schedules. */
static bool free_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_stream_inside *inside =
        RB_CONTAINER(chore, struct rb_js_stream_inside, work.chore);
    if (rb_js_sources_drop(inside->stream, steps)) {
        return true;
    }
    rb_steps_take(steps);
    if (rb_js_dedup_forget(&inside->dedup, UINT64_MAX, steps) ||
        rb_js_counters_free(&inside->counters, steps) ||
        rb_js_schedule_set_free(&inside->schedules.set, steps) ||
        rb_js_senders_free(&inside->senders, inside->stream->account->js->budget, steps) ||
        rb_js_tables_free(inside->stream, steps)) {
        return true;
    }
    rb_js_stream_free(inside->stream);
    return false;
}

static void step_dropping(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_progress *progress = &stream->inside->progress;
    if (!progress->logged && !progress->logging && progress->err == RB_OK) {
        enum rb_err err = drop_step(stream);
        if (err == RB_ERR_FULL) {
            rb_js_stream_step_later(stream);
            return;
        }
        progress->err = err;
    }
    if (progress->logging || progress->opening_store || stream->inside->checkpointing) {
        return;
    }
    if (!progress->closing && (progress->logged || progress->err != RB_OK)) {
        struct rb_js_outcome outcome = { .seq = 0 };
        if (progress->err != RB_OK) {
            rb_js_error_set(&outcome.error, RB_JS_E_STREAM_DELETE, rb_err_text(progress->err));
        }
        /* otherwise the stream was never created, or this is one of several replicas */
        if (stream->inside->waiting != NULL && stream->role != RB_JS_FOLLOWING) {
            rb_js_advise_stream(stream, "delete");
            advise_consumers(stream);
        }
        end_waiting(stream, &outcome, true);
        end_store(stream);
    }
    if (progress->store_gone && !rb_js_group_idle(&stream->group)) {
        rb_js_stream_step_later(stream); /* its group still reads the log */
    } else if (progress->store_gone && !progress->freeing) {
        if (progress->marked) {
            rb_js_recover_dropped(js, rb_js_stream_files(stream));
        }
        progress->freeing = true;
        struct rb_chore *chore = &stream->inside->work.chore;
        rb_chore_cancel(chore);
        rb_chore_init(chore, "freeing a stream", free_some);
        if (free_some(chore, js->core->chores.slice_steps)) {
            rb_chores_add(&js->core->chores, chore);
        }
    }
}

void rb_js_stream_drop(struct rb_js_stream *stream)
{
    struct rb_js_progress *progress = &stream->inside->progress;
    rb_js_stream_unname(stream);
    rb_list_append(&stream->account->js->dropped, &stream->inside->drop_link);
    stream->phase = RB_JS_STREAM_DELETING;
    rb_js_stream_count_led(stream);
    if (stream->inside->growth == NULL ||
        !progress->logging) { /* else its write has to end first */
        rb_js_grow_free(stream);
        progress->logging = false;
    }
    progress->logged = progress->marked = false;
    progress->err = RB_OK;
    rb_js_group_stop(&stream->group, RB_ERR_CANCELED);
    rb_js_stream_step(stream);
}

void rb_js_stream_step(struct rb_js_stream *stream)
{
    rb_list_remove(&stream->inside->step_link);
    if (stream->phase == RB_JS_STREAM_OPENING) {
        step_making(stream);
    } else if (stream->phase == RB_JS_STREAM_DELETING) {
        step_dropping(stream);
    } else if (stream->inside->growth != NULL) {
        rb_js_grow_step(stream);
    }
}

static void delete(struct rb_js_stream *stream, struct rb_js_change *change)
{
    change->next = stream->inside->waiting;
    stream->inside->waiting = change;
    rb_js_stream_drop(stream);
}

void rb_js_stream_delete(struct rb_js_stream *stream, struct rb_js_change *change)
{
    rb_assert(stream->phase == RB_JS_STREAM_SERVING || stream->phase == RB_JS_STREAM_OFFLINE);
    if (stream->account->js->closing) {
        rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
        return;
    }
    if (stream->replicated &&
        stream->inside->replica.len > 0) { /* it would go on without this replica */
        rb_js_change_refuse(change, stream, RB_JS_E_CLUSTER_CANNOT, NULL);
        return;
    }
    delete (stream, change);
}

void rb_js_stream_remove_replica(struct rb_js_stream *stream, bool all, struct rb_js_change *change)
{
    rb_assert(stream->phase == RB_JS_STREAM_SERVING || stream->phase == RB_JS_STREAM_OFFLINE);
    if (stream->account->js->closing) {
        rb_js_change_refuse(change, stream, RB_JS_E_RESOURCES, NULL);
        return;
    }
    if (all && stream->inside->replica.len > 0 && rb_js_stream_leads(stream)) {
        rb_js_advise_stream(stream, "delete");
        advise_consumers(stream);
    }
    delete (stream, change);
}
