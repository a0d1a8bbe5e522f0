/* source.c - states of a mirror or source: when it asks its origin, and when it starts over.
 *
 *              .--no answer--.
 *              v             |
 *   ------> WAITING --try_ns--> ASKED --answered--> GRANTED --subscribed--> PULLING
 *              ^                  |                                           |
 *              |                  `--refused--> STOPPING <--failed, silent----'
 *              `--- all that was proposed is applied ---'
 *
 * 1. A source also stops after a gap, a refused message, and a restore. rb_js_source_again() stops it, and the timer
 *    does the rest, so that no subscription is removed while a message is being delivered.
 * 2. It subscribes only when it has the answer, so a consumer whose answer came too late sends nothing.
 * 3. Answers and messages may wait behind other data on a slow line. The source waits three times as long as it has
 *    lately had to, because each new start leaves a window of messages on that line.
 */
#include "js/source/source.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "js/leader/leader.h"
#include "js/source/source_inside.h"
#include "ringbus/check.h"

#define HEARTBEAT_MAX_NS (60 * RB_SECOND_NS)
#define SIGNS_MISSED 3u
#define CAUGHT_UP_LAG 10u /* as nats-server */
#define ANSWER_NS (5 * RB_SECOND_NS)
#define DELAY_MAX_NS (300 * RB_SECOND_NS)
#define BACKOFF_NS (RB_SECOND_NS / 2)
#define BACKOFF_MAX_NS (30 * RB_SECOND_NS)
#define UNREACHED_FAILURES 2u /* so 2 s between looks at a domain whose link is down */
#define ASKS_MAX 64u          /* origins that are asked in one turn */
#define ASKS_NS UINT64_C(2000000)
#define START_NS (RB_SECOND_NS / 50)

void rb_js_check_source(const struct rb_js_source *source)
{
    rb_assert_slow(source->applied <= source->proposed);
    rb_assert_slow(source->applied == source->proposed || source->state >= RB_JS_SOURCE_PULLING);
    rb_assert_slow(source->hears_messages == (source->state == RB_JS_SOURCE_PULLING) ||
                   source->state == RB_JS_SOURCE_STOPPING);
    rb_assert_slow(source->confirm_to[0] == '\0' || source->confirm_at <= source->proposed);
    /* What it would confirm is proposed, or known to be in the copy. */
    rb_assert_slow(source->state != RB_JS_SOURCE_PULLING || source->last_seq <= source->expected);
    rb_assert_slow(source->state == RB_JS_SOURCE_ENDED || source->state == RB_JS_SOURCE_STOPPING ||
                   source->state == RB_JS_SOURCE_WAITING || source->token[0] != '\0' ||
                   source->hears_messages);
}

void rb_js_source_arm(struct rb_js_source *source, uint64_t at_ns)
{
    struct rb_js *js = rb_js_source_js(source);
    struct rb_timer *timer = &source->alarm.timer;
    if (!rb_timer_armed(timer) || timer->due_ns > at_ns) {
        rb_wheel_arm(&js->wheel, timer, at_ns);
    }
}

void rb_js_source_again(struct rb_js_source *source, uint64_t wait_ns)
{
    if (source->state != RB_JS_SOURCE_ENDED) {
        source->state = RB_JS_SOURCE_STOPPING;
        source->try_ns = rb_js_source_js(source)->now_ns + wait_ns;
        rb_js_source_arm(source, rb_js_source_js(source)->now_ns);
    }
}

void rb_js_source_failed(struct rb_js_source *source)
{
    uint64_t wait_ns = source->failures < 6 ? BACKOFF_NS << source->failures : BACKOFF_MAX_NS;
    source->failures++;
    rb_js_source_again(source, wait_ns < BACKOFF_MAX_NS ? wait_ns : BACKOFF_MAX_NS);
}

/* Puts `text` into the stream's info, and into the log unless it is there already. */
static void report(struct rb_js_source *source, const char *text)
{
    if (source->error.code == 0 || strcmp(source->error.text, text) != 0) {
        rb_log_wrn(rb_js_source_js(source)->text_log,
                   RB_JS_STREAM_TEXT ": the copy of \"%.*s\" waits: %s",
                   RB_JS_STREAM_ARGS(source->stream), RB_S_ARG(source->config->name), text);
    }
    rb_js_error_set(&source->error,
                    source->role == RB_JS_MIRROR ? RB_JS_E_MIRROR_SETUP : RB_JS_E_SOURCE_SETUP,
                    text);
}

void rb_js_source_fail(struct rb_js_source *source, const char *format, ...)
{
    char text[256];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    report(source, text);
    source->blocked = true;
    rb_js_source_failed(source);
}

void rb_js_source_unanswered(struct rb_js_source *source)
{
    if (source->failures + source->unanswered > 0) { /* once is usual while servers start */
        report(source, "the origin does not answer: check its link, exports and permissions");
    }
}

void rb_js_source_waited(struct rb_js_source *source, uint64_t since_ns)
{
    const uint64_t waited_ns = rb_js_source_js(source)->now_ns - since_ns;
    if (waited_ns > source->delay_ns) {
        source->delay_ns = waited_ns < DELAY_MAX_NS ? waited_ns : DELAY_MAX_NS;
    }
}

/* Invariant 3. */
static uint64_t patience_ns(const struct rb_js_source *source, uint64_t least_ns)
{
    const uint64_t wanted_ns = SIGNS_MISSED * source->delay_ns;
    return wanted_ns > least_ns ? wanted_ns : least_ns;
}

uint64_t rb_js_source_silence_ns(const struct rb_js_source *source)
{
    const uint64_t beat_ns = (uint64_t)source->heartbeat_ns;
    const uint64_t beats_ns = SIGNS_MISSED * (beat_ns > HEARTBEAT_MAX_NS ? 0 : beat_ns);
    return patience_ns(source, beats_ns > 2 * ANSWER_NS ? beats_ns : 2 * ANSWER_NS);
}

/* Exports and permissions may admit only some forms of a request, and refuse the others in silence. */
static bool ask_in_some_form(struct rb_js_source *source)
{
    static const uint32_t changes[RB_JS_FORM_COUNT] = { 0, RB_JS_FORM_NAMED | RB_JS_FORM_INBOX,
                                                        RB_JS_FORM_NAMED, RB_JS_FORM_INBOX };
    const uint32_t form = source->form ^ changes[source->unanswered % RB_JS_FORM_COUNT];
    return rb_js_source_ask(source, form) || rb_js_source_ask(source, form ^ RB_JS_FORM_NAMED);
}

static void ask(struct rb_js_source *source)
{
    struct rb_js *js = rb_js_source_js(source);
    rb_js_history_begin(source);
    source->consumer_seq = source->last_seq = source->confirmed_seq = 0;
    source->confirm_to[0] = '\0';
    source->state = RB_JS_SOURCE_ASKED;
    source->sign_ns = js->now_ns;
    source->asked_ns = source->token[0] == '\0' ? js->now_ns : source->asked_ns;
    rb_js_source_arm(source, js->now_ns + ANSWER_NS);
    /* a mirror answers direct gets for a deleted origin */
    bool good = source->role != RB_JS_MIRROR ||
                source->stream->account->js->api.direct_open(source->stream) == RB_OK;
    if (!good || !ask_in_some_form(source)) {
        rb_js_source_unanswered(source);
        source->unanswered = 0;
        source->delay_ns = 0;
        if (source->config->external != NULL && source->failures > UNREACHED_FAILURES) {
            source->failures = UNREACHED_FAILURES;
        }
        rb_js_source_failed(source);
    }
}

/* Asks the origin if that is due. The number of requests per turn is limited. */
static void ask_when_due(struct rb_js_source *source)
{
    struct rb_js *js = rb_js_source_js(source);
    source->state = RB_JS_SOURCE_WAITING;
    if (rb_js_stream_is_restoring(source->stream) || source->stream->lead.awaits_majority) {
        return; /* rb_js_sources_resume() continues */
    }
    if (!rb_js_doubtful_compared(source)) {
        return;
    }
    if (source->try_ns > js->now_ns) {
        rb_js_source_arm(source, source->try_ns);
    } else if (js->homes->starting_count > 0) { /* no origin on this server would answer */
        rb_js_source_arm(source, js->now_ns + START_NS);
    } else if (js->sourcing->asks >= ASKS_MAX) {
        rb_js_source_arm(source, js->now_ns + ASKS_NS);
    } else {
        js->sourcing->asks++;
        ask(source);
    }
}

/* True if the origin was silent for that long; otherwise the timer looks again. */
static bool is_silent(struct rb_js_source *source, uint64_t ns)
{
    const bool silent = rb_js_source_js(source)->now_ns >= source->sign_ns + ns;
    if (!silent) {
        rb_js_source_arm(source, source->sign_ns + ns);
    }
    return silent;
}

void rb_js_source_note_lag(const struct rb_js_source *source)
{
    struct rb_js_stream *stream = source->stream;
    if (source->role == RB_JS_MIRROR && !stream->gets.has_caught_up &&
        source->lag + source->proposed - source->applied < CAUGHT_UP_LAG) {
        stream->gets.has_caught_up = true;
        (void)rb_js_source_js(source)->api.direct_open(stream); /* or when it asks next */
    }
}

static void step(struct rb_js_source *source)
{
    switch (source->state) {
    case RB_JS_SOURCE_STOPPING:
        rb_js_source_unlisten(source);
        if (source->applied == source->proposed) { /* otherwise applied() calls again */
            ask_when_due(source);
        }
        break;
    case RB_JS_SOURCE_WAITING:
        ask_when_due(source);
        break;
    case RB_JS_SOURCE_ASKED: /* it goes on listening: a late answer tells how slow the line is */
        if (is_silent(source, patience_ns(source, ANSWER_NS))) {
            rb_js_source_unanswered(source);
            source->unanswered++;
            ask_when_due(source);
        }
        break;
    case RB_JS_SOURCE_GRANTED:
        source->state = RB_JS_SOURCE_PULLING;
        rb_js_source_arm(source, source->sign_ns + rb_js_source_silence_ns(source));
        if (!rb_js_source_listen_messages(source)) {
            rb_js_source_failed(source);
        }
        rb_js_source_note_lag(source);
        break;
    case RB_JS_SOURCE_PULLING:
        if (is_silent(source, rb_js_source_silence_ns(source))) {
            if (source->heard_ns != source->sign_ns) {
                rb_js_source_fail(source,
                                  "the origin answers, but its messages do not arrive: "
                                  "check the exports and permissions of the deliver subject");
            }
            rb_js_source_again(source, 0);
        }
        break;
    case RB_JS_SOURCE_ENDED:
        break;
    }
}

void rb_js_source_timer(struct rb_js_source *source)
{
    if (!rb_js_source_js(source)->closing && source->stream->phase == RB_JS_STREAM_SERVING) {
        rb_js_check_source(source);
        step(source);
        rb_js_check_source(source);
    }
}
