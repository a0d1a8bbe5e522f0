/* letters.c - stores each dead letter once; leader/letters.h has the rules. */
#include "js/consumer/consumer.h"
#include "js/state/state_inside.h"

/* Why the stream does not take a new letter, beside the reasons that hold for any message; NULL: it does. */
static const char *refusal(struct rb_js_stream *stream, const struct rb_command_letter *letter,
                           uint64_t last)
{
    if (stream->config->mirror != NULL) {
        return "it is a mirror";
    }
    if (stream->config->retention == RB_JS_INTEREST &&
        !rb_js_stream_wanted(stream, letter->message.subject)) {
        return "it has interest retention, and no consumer for the subject";
    }
    return letter->previous > last ? "an earlier dead letter is missing" : NULL; /* rule 2 */
}

void rb_js_letter_apply(struct rb_js_stream *stream, const struct rb_command_letter *command,
                        struct rb_js_outcome *outcome)
{
    rb_assert(rb_js_may_apply(stream));
    struct rb_js_senders *senders = &stream->state->senders;
    const uint64_t last = rb_js_senders_recent(senders, command->sender);
    struct rb_budget *budget = stream->budget;
    if (command->number == 0 &&
        !rb_js_senders_end(senders, budget, command->sender, command->stamp)) { /* rule 3 */
        rb_js_publish_give_up(stream, outcome);
    }
    if (command->number <= last) {
        return; /* rule 1 */
    }
    const char *why = refusal(stream, command, last);
    if (why != NULL) {
        rb_js_error_set(&outcome->error, RB_JS_E_STORE, why);
        outcome->resend = true;
        return;
    }
    rb_js_publish_apply(stream, &command->message, outcome);
    if (outcome->error.code == 0 &&
        !rb_js_senders_note(senders, budget, command->sender, command->number, command->stamp)) {
        rb_js_publish_give_up(stream, outcome);
    }
}
