/* resume.c - an import goes on with a stream that was copied ahead, or finds that the copy does not fit.
 *
 * The copy loses what nats-server has removed since, and gets the later messages. It must then have as many messages and
 * bytes as nats-server's index.db says. Ids, lifetimes, schedules and counters have followed from the headers, by the
 * settings of that time.
 */
#include "js/lifecycle/lifecycle.h"
#include "js/takeover/takeover_inside.h"

void rb_js_resume_give_up(struct rb_js_import *import, const char *why)
{
    if (import->stage == RB_JS_IMPORT_SKIPS) {
        return;
    }
    rb_msgstore_forget(&import->comparison.wait.wait);
    rb_js_stream_drop(import->stream);
    import->stream = nullptr;
    import->stage = RB_JS_IMPORT_SKIPS;
    import->take->misfit = why;
}

static bool reads_headers_alike(const struct rb_js_stream_config *then,
                                const struct rb_js_stream_config *now)
{
    return then->duplicate_window >= now->duplicate_window &&
           then->allow_msg_ttl == now->allow_msg_ttl &&
           then->allow_msg_schedules == now->allow_msg_schedules &&
           then->allow_msg_counter == now->allow_msg_counter;
}

void rb_js_resume_adopt(struct rb_js_import *import, struct rb_js_stream *copy)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(copy->store, &state);
    import->stream = copy;
    import->stage = RB_JS_IMPORT_FILLS;
    import->copied_seq = state.last_seq;
    if (state.last_seq < import->take->after.seq) {
        rb_js_resume_give_up(import, "its copy has lost messages");
    } else if (import->take->resumes && import->take->kind != RB_JS_TAKE_SPARE &&
               !reads_headers_alike(copy->config, import->config)) {
        rb_js_resume_give_up(import, "its duplicate window has grown, or it has begun to allow "
                                     "TTLs or schedules");
    }
}

/* A counter refuses to lose a subject's newest message before the older ones. */
bool rb_js_resume_remove(struct rb_js_import *import, struct rb_natsstore_gap gone)
{
    struct rb_js_stream *const stream = import->stream;
    uint64_t seq = rb_msgstore_next(stream->store, gone.first);
    if (seq != 0 && rb_msgstore_next(stream->store, 1) == seq &&
        rb_msgstore_next(stream->store, gone.last + 1) == 0) { /* all at once */
        (void)rb_js_fill_apply(stream, &(struct rb_command){ .type = RB_COMMAND_PURGE });
        return true;
    }
    for (uint32_t steps = import->js->core->chores.slice_steps; seq != 0 && seq <= gone.last;
         seq = rb_msgstore_next(stream->store, seq + 1)) {
        if (steps-- == 0) {
            return false;
        }
        const struct rb_command command = { RB_COMMAND_DELETE, .deletion.seq = seq };
        if (rb_js_fill_apply(stream, &command)->error.code != 0) {
            rb_js_resume_give_up(import, "a message cannot be removed from its copy");
            return true;
        }
    }
    return true;
}

void rb_js_resume_check(struct rb_js_import *import, const struct rb_natsstore_sums *sums)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(import->stream->store, &state);
    if (state.messages != sums->messages || state.bytes != sums->bytes ||
        state.last_seq > sums->last_seq) {
        rb_js_resume_give_up(import, "its copy has other messages than its index.db lists");
    }
}
