/* apply.c - commands that take longer than a slice (stream_inside.h, struct rb_js_work).
 *
 *   apply: rb_js_stream_go_on() -> first slice -> done at once, like any command
 *       `-> group suspended, chore queued -> slices -> settled, group resumed, reply
 *
 * During recovery no clients wait for the shard, so a command is applied at once, without slices.
 */
#include "js/consumer/consumer.h"
#include "js/js.h"
#include "js/stream/stream_inside.h"
#include "ringbus/check.h"

void rb_js_stream_go_on(struct rb_js_stream *stream, const struct rb_command *command,
                        const char *name, rb_js_work_step step)
{
    struct rb_js_work *work = &stream->inside->work;
    rb_js_work_step *place = work->step == NULL ? &work->step : &work->next_step;
    rb_assert(*place == NULL);
    *place = step;
    work->chore.name = name;
    work->command = *command;
    work->at = 0;
    work->trim = (struct rb_js_trim){ 0 };
}

/* True: the command is done. */
static bool do_slice(struct rb_js_stream *stream, struct rb_js_outcome *outcome, uint32_t steps)
{
    struct rb_js_work *work = &stream->inside->work;
    while (work->step != NULL) {
        if (work->step(stream, work, outcome, steps)) {
            return false;
        }
        work->step = work->next_step;
        work->next_step = NULL;
    }
    return rb_js_stream_look_over(stream, steps);
}

static bool run(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_stream *stream =
        RB_CONTAINER(chore, struct rb_js_stream_inside, work.chore)->stream;
    struct rb_js_work *work = &stream->inside->work;
    if (!rb_js_group_suspended(&stream->group)) { /* the stream went offline, or is being deleted */
        work->step = NULL;
        rb_js_work_deinit(stream);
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
    rb_js_work_deinit(stream);
    return false;
}

void rb_js_work_deinit(struct rb_js_stream *stream)
{
    struct rb_js_work *work = &stream->inside->work;
    rb_js_coming_end(stream);
    rb_free(stream->account->js->budget, work->outcome, sizeof(*work->outcome));
    rb_free(NULL, work->trim.walk, sizeof(*work->trim.walk));
    work->outcome = NULL;
    work->trim.walk = NULL;
}

/* Other streams apply commands meanwhile, so the outcome moves to the stream. False: memory
 * refused. */
static bool keep_outcome(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_work *work = &stream->inside->work;
    work->outcome = rb_alloc(js->budget, sizeof(*work->outcome));
    if (work->outcome != NULL) {
        *work->outcome = *js->outcome;
    }
    return work->outcome != NULL;
}

void rb_js_work_init(struct rb_js_work *work)
{
    rb_chore_init(&work->chore, "a stream's command", run);
}

bool rb_js_work_begin(struct rb_js_stream *stream)
{
    struct rb_chores *chores = &stream->account->js->core->chores;
    while (!do_slice(stream, stream->account->js->outcome, chores->slice_steps)) {
        if (stream->phase == RB_JS_STREAM_OFFLINE) { /* the next start applies the whole command */
            stream->inside->work.step = NULL;
            break;
        }
        /* otherwise all of it at once */
        if (!rb_js_stream_recovers(stream) && keep_outcome(stream)) {
            rb_js_group_suspend(&stream->group);
            rb_chores_add(chores, &stream->inside->work.chore);
            return false;
        }
    }
    return true;
}
