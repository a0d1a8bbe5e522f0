/* work.h - a command that takes longer than a slice (lifecycle/apply.c runs it). */
#pragma once

#include "base/chore.h"
#include "js/group/command.h"

struct rb_js_outcome;
struct rb_js_stream;
struct rb_js_work;

/**
 * Runs one slice, at most `steps` steps, of the command under way. True: there is more to do.
 * `work->command` is the command; its slices are valid until the end. `work->at` is for the step
 * itself, 0 at first.
 */
typedef bool (*rb_js_work_step)(struct rb_js_stream *stream, struct rb_js_work *work,
                                struct rb_js_outcome *outcome, uint32_t steps);

/**
 * The rest of a command that takes longer than a slice. Until it is done, the stream applies no
 * other command and sends no reply, so the command is atomic for clients. After a crash in between,
 * the command is read back and applied as a whole.
 */
struct rb_js_work {
    struct rb_chore chore;
    rb_js_work_step step;      /* NULL: no command is under way */
    rb_js_work_step next_step; /* follows when `step`, which set it, is done; or NULL */
    struct rb_command command;
    struct rb_js_outcome *outcome; /* while the group is suspended */
    uint64_t at;
};

/**
 * Called by a function that applies a command: `step` does the rest of the command, the first slice
 * at once. The last slice of a step may request another step.
 */
void rb_js_stream_go_on(struct rb_js_stream *stream, const struct rb_command *command,
                        const char *name, rb_js_work_step step);
