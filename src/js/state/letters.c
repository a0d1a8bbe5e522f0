/* letters.c - stores each dead letter once; leader/letters.h has the rules. */
#include "js/consumer/consumer.h"
#include "js/state/state_inside.h"

/* Why the stream does not take a new letter, beside the reasons that hold for any message; NULL: it does. */
static const char *refusal(struct rb_js_stream *stream, const struct rb_command *letter,
                           uint64_t last)
{
    if (stream->config->mirror != NULL) {
        return "it is a mirror";
    }
    if (stream->config->retention == RB_JS_INTEREST &&
        !rb_js_stream_wanted(stream, letter->subject)) {
        return "it has interest retention, and no consumer for the subject";
    }
    return letter->value > last ? "an earlier dead letter is missing" : NULL; /* rule 2 */
}

void rb_js_letter_apply(struct rb_js_stream *stream, const struct rb_command *command,
                        struct rb_js_outcome *outcome)
{
    struct rb_js_senders *senders = &stream->state->senders;
    struct rb_reader name = rb_reader_over(command->name);
    const uint64_t sender = rb_read_u64(&name), last = rb_js_senders_recent(senders, sender);
    const uint64_t stamp = rb_read_u64(&name);
    struct rb_budget *budget = stream->account->js->budget;
    if (command->seq == 0 && !rb_js_senders_end(senders, budget, sender, stamp)) { /* rule 3 */
        rb_js_publish_give_up(stream, outcome);
    }
    if (command->seq <= last) {
        return; /* rule 1 */
    }
    const char *why = refusal(stream, command, last);
    if (why != NULL) {
        rb_js_error_set(&outcome->error, RB_JS_E_STORE, why);
        outcome->resend = true;
        return;
    }
    rb_js_publish_apply(stream, command, outcome);
    if (outcome->error.code == 0 &&
        !rb_js_senders_note(senders, budget, sender, command->seq, stamp)) {
        rb_js_publish_give_up(stream, outcome);
    }
}
