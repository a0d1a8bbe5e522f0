/* apply.c - a stream's group hands it a committed command: the state applies it, and the leader carries out its effects.
 *
 *   first slice -> done at once, like most commands
 *       `-> group suspended, chore queued -> slices -> settled, group resumed, reply
 *
 * During recovery no clients wait for the shard, so a command is applied at once, without slices.
 */
#include "js/lifecycle/lifecycle_inside.h"
#include "js/source/source.h"
#include "js/stream/growth.h"

static void carry_out(struct rb_js_stream *stream)
{
    const uint8_t effects = stream->state->effects.flags;
    if (effects == 0) {
        return;
    }
    stream->state->effects.flags = 0;
    if ((effects & RB_JS_EFFECT_CONFIGURED) != 0 && rb_js_stream_leads(stream)) {
        if ((effects & RB_JS_EFFECT_RETENTION) !=
            0) { /* until now, not every delivery was logged */
            rb_js_consumers_log_more(stream);
        }
        if (!rb_js_stream_subscribe(stream)) {
            return;
        }
        if (stream->read_after_write) { /* its mirrors cease to answer for it */
            rb_js_sources_wake(stream->account, stream->name);
        }
    }
    if ((effects & RB_JS_EFFECT_CONFIGURED) != 0 && stream->leader == nullptr) {
        (void)rb_js_handover_listen(stream); /* another stream may get its former subjects */
        if (stream->gets.is_open) {          /* without memory the other replicas answer */
            (void)stream->account->js->api.direct_open(stream);
        }
    }
    rb_js_leader_carry_out(stream, effects);
}

/* True: the command is done. */
static bool do_slice(struct rb_js_stream *stream, struct rb_js_outcome *outcome, uint32_t steps)
{
    const bool done = rb_js_state_go_on(stream, outcome, steps);
    carry_out(stream);
    return done;
}

static void end_work(struct rb_js_stream *stream)
{
    struct rb_js_work *const work = &stream->work;
    rb_js_state_end_work(stream);
    rb_free(stream->budget, work->outcome, sizeof(*work->outcome));
    work->outcome = NULL;
}

static bool run_apply(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_stream *stream = RB_CONTAINER(chore, struct rb_js_stream, work.chore);
    struct rb_js_work *work = &stream->work;
    if (!rb_js_group_suspended(&stream->group)) { /* the stream went offline, or is being deleted */
        work->step = NULL;
        end_work(stream);
        return false;
    }
    if (!do_slice(stream, work->outcome, steps)) {
        return true;
    }
    rb_js_stream_settle(stream);
    if (rb_js_group_suspended(&stream->group)) { /* settling may take the stream offline */
        rb_js_group_resume(&stream->group, work->outcome);
        rb_js_checkpoint(stream, false);
    }
    end_work(stream);
    rb_js_check_stream(stream);
    return false;
}

/* Other streams apply commands meanwhile, so the outcome moves to the stream. False: memory
 * refused. */
static bool keep_outcome(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_work *work = &stream->work;
    work->outcome = rb_alloc(stream->budget, sizeof(*work->outcome));
    if (work->outcome != NULL) {
        *work->outcome = js->streams->outcome;
    }
    return work->outcome != NULL;
}

void rb_js_work_init(struct rb_js_work *work)
{
    rb_chore_init(&work->chore, "a stream's command", run_apply);
}

/* False: the command is not finished, and its group is suspended. */
static bool begin_work(struct rb_js_stream *stream)
{
    struct rb_chores *chores = &stream->account->js->core->chores;
    while (!do_slice(stream, &stream->account->js->streams->outcome, chores->slice_steps)) {
        if (stream->phase == RB_JS_STREAM_OFFLINE) { /* the next start applies the whole command */
            stream->work.step = NULL;
            break;
        }
        /* otherwise all of it at once */
        if (!rb_js_stream_recovers(stream) && keep_outcome(stream)) {
            rb_js_group_suspend(&stream->group);
            rb_chores_add(chores, &stream->work.chore);
            return false;
        }
    }
    return true;
}

void rb_js_stream_apply(void *owner, const struct rb_command *command, uint64_t index,
                        const void **ret_outcome)
{
    struct rb_js_stream *const stream = owner;
    struct rb_js_outcome *const outcome = &stream->account->js->streams->outcome;
    rb_js_outcome_begin(outcome);
    *ret_outcome = outcome;
    if (stream->phase == RB_JS_STREAM_OFFLINE) {
        rb_js_error_format(&outcome->error, RB_JS_E_STREAM_OFFLINE_WHY, "%s", stream->why);
        return;
    }
    rb_js_check_stream(stream);
    rb_js_stream_works(stream, 0, NULL);
    rb_js_state_apply(stream, command, index, outcome);
    rb_js_remote_applied(stream, command->type);
    carry_out(stream);
    if (begin_work(stream)) {
        rb_js_stream_settle(stream);
        if (!rb_js_stream_recovers(stream)) {
            rb_js_checkpoint(stream, false);
        }
    }
    /* Many purges may share a write, and each may take a whole slice. */
    stream->group.yields = command->type == RB_COMMAND_PURGE || rb_js_growth_stalls(stream);
    rb_js_check_stream(stream);
}

static bool work_is_idle(struct rb_js_stream *stream)
{
    return !rb_chore_waits(&stream->work.chore);
}

static void free_work(struct rb_js_stream *stream)
{
    rb_chore_cancel(&stream->work.chore);
    end_work(stream);
}

const struct rb_js_stream_part rb_js_work_part = {
    .is_idle = work_is_idle,
    .free = free_work,
};
