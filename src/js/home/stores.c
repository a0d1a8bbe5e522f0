/* stores.c - events of message stores, for the streams that have them. */
#include "js/api/api.h"
#include "js/consumer/consumer.h"
#include "js/home/home_inside.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/snapshot/snapshots.h"

static void store_opened(struct rb_js_stream *stream, enum rb_err err)
{
    const bool recovers = stream->recovery != NULL;
    rb_js_stream_store_opened(stream, err);
    if (recovers) {
        rb_js_recover_store_opened(stream, err);
    }
}

static void store_closed(struct rb_js_stream *stream)
{
    if (stream->recovery != NULL) {
        rb_js_recover_store_closed(stream);
    } else {
        rb_js_stream_store_closed(stream);
    }
}

static void loaded(struct rb_js *js, struct rb_msgstore_wait *wait)
{
    if (wait->tag == RB_JS_WAIT_CONSUMER) {
        rb_js_consumer_ready(wait->owner);
    } else if (wait->tag == RB_JS_WAIT_API) {
        rb_js_api_loaded(js, wait);
    } else if (wait->tag == RB_JS_WAIT_SCHEDULE) {
        rb_js_schedule_timer(wait->owner);
    } else if (wait->tag == RB_JS_WAIT_UPLOAD) {
        rb_js_upload_resume(wait->owner);
    } else if (wait->tag == RB_JS_WAIT_REMOTE) {
        rb_js_remote_wake(wait->owner);
    }
}

static void on_store_event(struct rb_js *js, const struct rb_msgstore_event *event)
{
    struct rb_js_store_owner *owner = event->owner;
    struct rb_js_stream *stream = owner == NULL ? NULL : owner->stream;
    if (owner == NULL) {
        return; /* a store that is only closed */
    }
    if (owner->receiving != NULL) {
        rb_js_snapshots_opened(js, owner->receiving, event);
        return;
    }
    if (owner->find != NULL && event->kind != RB_MSGSTORE_LOADED) {
        rb_js_find_event(js, owner->find, event);
        return;
    }
    if (stream == NULL && event->kind != RB_MSGSTORE_LOADED) {
        rb_js_files_event(js, owner, event);
        return;
    }
    switch (event->kind) {
    case RB_MSGSTORE_OPENED:
        store_opened(stream, event->err);
        break;
    case RB_MSGSTORE_LOADED:
        loaded(js, event->wait);
        break;
    case RB_MSGSTORE_CHECKPOINTED:
        rb_js_checkpointed(stream, event);
        break;
    case RB_MSGSTORE_DAMAGED:
        stream->life->damaged = true;
        rb_log_err(js->text_log, "JetStream stream \"%.*s\" of account \"%.*s\" is damaged: %s",
                   RB_S_ARG(stream->name), RB_S_ARG(stream->account->ledger->name), event->text);
        rb_js_snapshots_damaged(stream);
        rb_js_stream_look_at_replica(stream);
        break;
    case RB_MSGSTORE_CLOSED:
        store_closed(stream);
        break;
    case RB_MSGSTORE_VIEWED:
        rb_js_checkpoint_view_ready(stream, event->err);
        break;
    case RB_MSGSTORE_VIEW_READ:
        rb_js_snapshots_read(js, stream, event->err);
        break;
    case RB_MSGSTORE_LOST:
        rb_js_stream_go_offline(stream, "damaged: a part of its index is in neither checkpoint; a "
                                        "restart rebuilds it");
        break;
    }
}

bool rb_js_stores_turn(struct rb_js *js)
{
    struct rb_msgstore_event *events;
    uint32_t count = rb_msgstore_home_poll(js->store_home, &events);
    for (uint32_t i = 0; i < count; i++) {
        on_store_event(js, &events[i]);
    }
    return count > 0;
}
