/* wake.c - what makes the leader of a consumer run: a new message, or a time. */
#include "js/delivery/delivery_inside.h"

void rb_js_consumer_ready(struct rb_js_consumer *consumer)
{
    if (consumer->leader->running) {
        consumer->leader->run_again = true;
    } else if (rb_list_empty(&consumer->link)) {
        rb_list_append(&rb_js_consumer_js(consumer)->ready, &consumer->link);
    }
}

bool rb_js_consumer_could_run(const struct rb_js_consumer *consumer)
{
    const struct rb_js_consumer_leader *leader = consumer->leader;
    return consumer->opened && !leader->paused && consumer->applied.listing == NULL &&
           !leader->uncounted && !consumer->applied.seeks && !consumer->stream->consumers.rests &&
           (rb_js_consumer_is_push(consumer) ? leader->active : leader->waiting > 0);
}

void rb_js_consumer_wake(struct rb_js_consumer *consumer)
{
    if (rb_js_consumer_could_run(consumer)) {
        rb_js_consumer_ready(consumer);
    }
}

void rb_js_consumer_stored(struct rb_js_consumer *consumer, uint64_t seq)
{
    if (!consumer->opened || seq < consumer->next_seq) {
        return; /* rb_js_consumer_opened() will count it, or the message is before the start */
    }
    consumer->leader->pending++;
    rb_msgstore_cursor_hint(consumer->cursor, seq);
    rb_js_consumer_wake(consumer);
}

void rb_js_stream_announce(struct rb_js_stream *stream, struct rb_slice subject, uint64_t seq)
{
    if (rb_list_empty(&stream->consumers.all)) {
        return;
    }
    const struct rb_match *match = rb_sublist_match(stream->consumers.filters, subject);
    for (uint32_t i = 0; i < match->plain_count; i++) {
        struct rb_js_consumer *consumer = rb_js_matched_consumer(match, i);
        if (consumer != NULL) {
            rb_js_consumer_stored(consumer, seq);
        }
    }
}

void rb_js_consumer_arm(struct rb_js_consumer *consumer, uint64_t due_ns)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    if (due_ns != UINT64_MAX && consumer->opened &&
        (leader->alarm.timer.due_ns == 0 || due_ns < leader->alarm.timer.due_ns)) {
        rb_wheel_arm(&rb_js_consumer_js(consumer)->wheel, &leader->alarm.timer, due_ns);
    }
}

void rb_js_consumer_retry(struct rb_js_consumer *consumer, uint64_t wait_ns)
{
    consumer->leader->retry_ns = rb_js_consumer_js(consumer)->now_ns + wait_ns;
    rb_js_consumer_arm(consumer, consumer->leader->retry_ns);
}

void rb_js_consumers_rest(struct rb_js_stream *stream, bool rest)
{
    if (stream->consumers.rests == rest) {
        return;
    }
    stream->consumers.rests = rest;
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        if (rest) {
            rb_js_consumer_mark_last(consumer);
        } else if (rb_js_stream_leads(stream)) {
            rb_js_consumer_wake(consumer);
        }
    }
}

static void window_opened(void *consumer)
{
    rb_js_consumer_ready(consumer);
}

void rb_js_consumer_init_window(struct rb_js_consumer *consumer, struct rb_window *window,
                                const struct rb_origin *request, struct rb_slice subject)
{
    *window = (struct rb_window){ .opened = window_opened, .ctx = consumer };
    rb_window_init(window, consumer->stream->account->account, request, subject);
}

void rb_js_consumer_move_windows(struct rb_js_consumer *consumer,
                                 void (*step)(struct rb_core *core, struct rb_window *window))
{
    struct rb_core *const core = rb_js_consumer_js(consumer)->core;
    step(core, &consumer->leader->window);
    RB_LIST_EACH (struct rb_js_pull, pull, &consumer->leader->pulls, link) {
        step(core, &pull->window);
    }
}
