/* steps.c - creates and deletes a stream, step by step (enum rb_js_life_step).
 *
 * A stream in js->streams->stepping takes its next step in the next turn, as when log or disk have no room. A
 * crash between the two writes of a drop leaves the stream as it was; a crash after them leaves
 * files, which the next start removes (home/recover.c).
 */
#include "js/lifecycle/lifecycle_inside.h"
#include "js/stream/growth.h"

#define STORE_TEXT "error creating store for stream"

/* Ends all changes that wait for the stream's creation or end. */
static void end_waiting(struct rb_js_stream *stream, const struct rb_js_outcome *outcome, bool gone)
{
    struct rb_js_change *change = stream->life->waiting;
    stream->life->waiting = NULL;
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
    struct rb_out out;
    rb_out_init(&out, js->budget);
    rb_js_stream_own_record(stream, stream->group_origin, &out);
    stream->life->write = (struct rb_wal_write){ .owner = stream, .tag = RB_JS_WRITE_STREAM };
    enum rb_err err =
        out.failed ? RB_ERR_MEMORY
                   : rb_wal_put_state(js->log, &stream->life->write, stream->group.options.id,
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
    rb_js_stream_own_record(stream, stream->group_origin, &out);
    if (!out.failed) {
        rb_js_states_put_record(stream->account->js, stream->group.options.id, 1,
                                rb_out_slice(&out), false);
    }
    rb_out_deinit(&out);
}

/* Begins what the step needs, unless that is under way. */
static enum rb_err make_step(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    struct rb_js_life *const life = stream->life;
    enum rb_err err = RB_OK;
    if (life->step == RB_JS_LIFE_RECORDS && stream->in_memory) {
        life->step = RB_JS_LIFE_OPENS_STORE;
    }
    if (life->step == RB_JS_LIFE_RECORDS && life->awaits == RB_JS_AWAITS_NOTHING) {
        if (stream->group.options.id == 0) {
            err = rb_js_states_next_group(js, &stream->group.options.id);
        }
        err = err == RB_OK ? write_state(stream) : err;
        life->awaits = err == RB_OK ? RB_JS_AWAITS_LOG : RB_JS_AWAITS_NOTHING;
    }
    if (err == RB_OK && life->first_incarnation != 0) {
        err = rb_js_states_put(js, stream->group.options.id, RB_JS_STATE_FIRST,
                               life->first_incarnation, RB_S("f"));
        life->first_incarnation = err == RB_OK ? 0 : life->first_incarnation;
    }
    /* after the record, or a crash would leave a directory that no stream has */
    if (err == RB_OK && life->step == RB_JS_LIFE_OPENS_STORE &&
        life->awaits == RB_JS_AWAITS_NOTHING) {
        err = rb_js_stream_open_store(stream);
    }
    return err;
}

static void begin_serving(struct rb_js_stream *stream)
{
    stream->life->step = RB_JS_LIFE_LIVES;
    if (stream->config->first_seq > 1) {
        rb_msgstore_skip(stream->store, stream->config->first_seq - 1);
    }
    if (!stream->life->imported) {
        rb_js_stream_opened(stream);
    }
    const struct rb_js_change *const change = stream->life->waiting;
    if (rb_js_stream_leads(stream) && (change == NULL || !change->unannounced)) {
        rb_js_advise_stream(stream, "create");
    }
    end_waiting(stream, &(struct rb_js_outcome){ .created = true }, false);
}

static void step_making(struct rb_js_stream *stream)
{
    struct rb_js_life *const life = stream->life;
    if (life->err == RB_OK) {
        const enum rb_err err = make_step(stream);
        if (err == RB_ERR_FULL) {
            rb_js_stream_step_later(stream);
            return;
        }
        life->err = err;
    }
    if (life->awaits != RB_JS_AWAITS_NOTHING) {
        return; /* also after a failure: operations under way must complete first */
    }
    if (life->err != RB_OK) {
        struct rb_js_outcome outcome = { .seq = 0 };
        const bool full =
            rb_js_growth_report(stream, RB_GROWTH_STREAMS, life->err) == RB_ERR_SPACE ||
            life->err == RB_ERR_MEMORY;
        rb_js_error_set(&outcome.error, full ? RB_JS_E_RESOURCES : RB_JS_E_STREAM_CREATE,
                        full ? NULL : STORE_TEXT);
        end_waiting(stream, &outcome, true);
        rb_js_stream_drop(stream);
    } else if (life->step == RB_JS_LIFE_COPIES_RECORD) {
        if (!stream->in_memory) {
            write_second_record(stream);
        }
        life->step = RB_JS_LIFE_BEGINS;
        rb_js_stream_step_later(stream); /* thousands of subjects take a turn of their own */
    } else {
        begin_serving(stream);
    }
}

/* ---- dropping ---- */

static enum rb_err write_drop(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    struct rb_js_life *const life = stream->life;
    struct rb_wal_group_info info;
    const uint64_t group = stream->group.options.id;
    if (stream->group.options.log == NULL || group == 0 || !rb_wal_group(js->log, group, &info)) {
        return RB_OK; /* the log has nothing of the stream */
    }
    enum rb_err err = life->frees_bucket ? rb_js_garbage_add(stream) : RB_OK;
    life->frees_bucket &= err != RB_OK;
    if (err == RB_OK && !life->files_marked) {
        err = rb_js_files_mark(js, rb_js_stream_files(stream));
    }
    if (err == RB_OK) {
        life->files_marked = true;
        life->write = (struct rb_wal_write){ .owner = stream, .tag = RB_JS_WRITE_STREAM };
        err = rb_wal_drop_group(js->log, &life->write, group);
        life->awaits = err == RB_OK ? RB_JS_AWAITS_LOG : RB_JS_AWAITS_NOTHING;
    }
    return err;
}

void rb_js_stream_advise_deleted(struct rb_js_stream *stream)
{
    rb_js_advise_stream(stream, "delete");
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        if (!consumer->config->direct) {
            rb_js_advise_consumer(stream, consumer->name, "delete");
        }
    }
}

static void end_store(struct rb_js_stream *stream)
{
    struct rb_js_life *const life = stream->life;
    rb_js_stream_close_parts(stream, RB_S(""));
    /* never opened: its files are removed like those of a forgotten stream */
    if (stream->store == NULL) {
        if (life->files_marked &&
            rb_js_files_remove(stream->account->js, rb_js_stream_files(stream)) == RB_OK) {
            life->files_marked = false;
        }
        life->step = RB_JS_LIFE_STORE_GONE;
        return;
    }
    if (life->err == RB_OK && !life->is_spare) {
        rb_msgstore_destroy(stream->store);
    } else { /* after an error the log still has the stream, and the next start loads it */
        rb_msgstore_close(stream->store);
    }
    stream->store = NULL;
    life->step = RB_JS_LIFE_STORE_CLOSES;
}

static void answer_drop(struct rb_js_stream *stream)
{
    const struct rb_js_life *const life = stream->life;
    struct rb_js_outcome outcome = { .seq = 0 };
    if (life->err != RB_OK) {
        rb_js_error_set(&outcome.error, RB_JS_E_STREAM_DELETE, rb_err_text(life->err));
    }
    /* otherwise the stream was never created, or this is one of several replicas */
    if (life->waiting != NULL && stream->role != RB_JS_FOLLOWING) {
        rb_js_stream_advise_deleted(stream);
    }
    end_waiting(stream, &outcome, true);
}

/* A stream may have thousands of sources, and have remembered millions of ids, totals and schedules. */
static bool free_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_stream *const stream = RB_CONTAINER(chore, struct rb_js_stream, work.chore);
    if (rb_js_sources_drop(stream, steps)) {
        return true;
    }
    rb_steps_take(steps);
    if (rb_js_state_free_some(stream, steps)) {
        return true;
    }
    rb_js_stream_free(stream);
    return false;
}

static void begin_freeing(struct rb_js_stream *stream)
{
    struct rb_js *const js = stream->account->js;
    struct rb_chore *const chore = &stream->work.chore;
    if (stream->life->is_spare) {
        rb_js_spare_keep(stream);
    } else if (stream->life->files_marked) {
        rb_js_files_unmark(js, rb_js_stream_files(stream));
    }
    stream->life->step = RB_JS_LIFE_FREES;
    rb_chore_cancel(chore);
    rb_chore_init(chore, "freeing a stream", free_some);
    if (free_some(chore, js->core->chores.slice_steps)) {
        rb_chores_add(&js->core->chores, chore);
    }
}

static void step_dropping(struct rb_js_stream *stream)
{
    struct rb_js_life *const life = stream->life;
    if (life->step == RB_JS_LIFE_DROPS && life->awaits == RB_JS_AWAITS_NOTHING) {
        const enum rb_err err = write_drop(stream);
        if (err == RB_ERR_FULL) {
            rb_js_stream_step_later(stream);
            return;
        }
        life->err = err;
        life->step = RB_JS_LIFE_ENDS_STORE;
    }
    if (life->awaits != RB_JS_AWAITS_NOTHING || life->checkpointing) {
        return;
    }
    if (life->step == RB_JS_LIFE_ENDS_STORE) {
        if (life->err == RB_OK) {
            rb_js_garbage_dropped(stream->account->js, stream->group.options.id);
        }
        answer_drop(stream);
        end_store(stream);
    }
    rb_js_check_stream(stream);
    if (life->step == RB_JS_LIFE_STORE_GONE && rb_js_group_idle(&stream->group)) {
        begin_freeing(stream);
    } else if (life->step == RB_JS_LIFE_STORE_GONE) {
        rb_js_stream_step_later(stream); /* its group still reads the log */
    }
}

void rb_js_stream_drop(struct rb_js_stream *stream)
{
    struct rb_js_life *const life = stream->life;
    rb_js_stream_withdraw(stream);
    rb_list_append(&stream->account->js->streams->dropped, &life->drop_link);
    stream->phase = RB_JS_STREAM_DELETING;
    rb_js_stream_count_led(stream);
    if (life->awaits != RB_JS_AWAITS_LOG) { /* else the promotion ends with its write */
        rb_js_grow_free(stream);
    }
    life->step = life->step < RB_JS_LIFE_STORE_CLOSES ? RB_JS_LIFE_DROPS : life->step;
    life->err = RB_OK;
    rb_js_group_stop(&stream->group, RB_ERR_CANCELED);
    rb_js_stream_step(stream);
}

/* ---- events ---- */

void rb_js_stream_step(struct rb_js_stream *stream)
{
    rb_js_check_stream(stream);
    rb_list_remove(&stream->step_link);
    if (stream->phase == RB_JS_STREAM_DELETING) {
        step_dropping(stream);
        return;
    }
    if (stream->phase == RB_JS_STREAM_OPENING) {
        if (stream->life->step < RB_JS_LIFE_LIVES) {
            step_making(stream);
        }
        return;
    }
    if (stream->phase == RB_JS_STREAM_OFFLINE) {
        rb_js_stream_stop(stream, RB_JS_STOP_SERVING);
    } else if (stream->wants_staging && stream->store != NULL) {
        rb_js_staging_use(stream);
    }
    if (stream->wants_checkpoints && stream->store != NULL) {
        (void)rb_js_checkpoint_twice(stream);
    }
    stream->wants_staging = stream->wants_checkpoints = false;
    if (stream->life->promotion != NULL) {
        rb_js_grow_step(stream);
    }
}

/* The write of the record, the opening of the store or the write of the drop has ended. */
static void operation_ended(struct rb_js_stream *stream, enum rb_err err)
{
    struct rb_js_life *const life = stream->life;
    life->awaits = RB_JS_AWAITS_NOTHING;
    life->err = life->err != RB_OK ? life->err : err;
    if (err == RB_OK && life->step <= RB_JS_LIFE_OPENS_STORE) {
        life->step++;
    }
    rb_js_stream_step(stream);
}

void rb_js_stream_written(struct rb_js_stream *stream, const struct rb_wal_write *write)
{
    if (write != &stream->life->write) {
        return; /* dropped a prefix; after an error the next checkpoint tries again */
    }
    if (stream->life->promotion != NULL) {
        rb_js_grow_written(stream, write->err);
    } else {
        operation_ended(stream, write->err);
    }
}

void rb_js_stream_store_opened(struct rb_js_stream *stream, enum rb_err err)
{
    if (stream->recovery != NULL) {
        stream->life->awaits = RB_JS_AWAITS_NOTHING;
    } else {
        operation_ended(stream, err);
    }
}

void rb_js_stream_store_closed(struct rb_js_stream *stream)
{
    stream->life->step = RB_JS_LIFE_STORE_GONE;
    rb_js_stream_step(stream);
}
