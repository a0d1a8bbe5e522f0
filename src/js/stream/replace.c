/* replace.c - a stream that follows takes the messages and the state that another replica had at some index. */
#include <string.h>

#include "js/stream/stream_inside.h"
#include "ringbus/check.h"
#include "ringbus/msgmend.h"

/* All that commands made, but the configuration, which is replaced as a whole. */
static void forget_state(struct rb_js_stream *stream)
{
    struct rb_js_stream_inside *inside = stream->inside;
    struct rb_js *js = stream->account->js;
    if (inside->last_msg_id.len > 0) {
        rb_js_pools_give(&js->pools, (void *)(uintptr_t)inside->last_msg_id.ptr,
                         inside->last_msg_id.len);
        inside->last_msg_id = rb_slice_of(NULL, 0);
    }
    rb_js_dedup_deinit(&inside->dedup);
    inside->dedup = (struct rb_js_dedup){ 0 };
    rb_js_dedup_init(&inside->dedup, &js->pools);
    rb_js_expiry_deinit(&inside->expiry);
    rb_js_expiry_init(&inside->expiry, js->budget);
    rb_js_places_deinit(&inside->places);
    rb_js_places_init(&inside->places, js->budget);
    rb_js_counters_deinit(&inside->counters);
    inside->counters = (struct rb_js_counters){ 0 };
    rb_js_counters_init(&inside->counters, &js->pools);
    rb_js_schedules_stop(stream);
    rb_js_schedules_deinit(stream);
    inside->schedules = (struct rb_js_schedules){ 0 };
    rb_js_schedules_init(stream);
    rb_free(js->budget, inside->fast_refused.indexes,
            inside->fast_refused.cap * sizeof(*inside->fast_refused.indexes));
    inside->fast_refused = (struct rb_js_fast_refused){ 0 };
    inside->gone_count = 0;
    inside->gone_all = inside->purged = inside->wants_subjects = false;
    inside->looked = NULL;
    inside->damaged = false;
}

enum rb_err rb_js_stream_replace(struct rb_js_stream *stream, struct rb_msgstore *store,
                                 uint64_t store_id, struct rb_msgstore **ret_old)
{
    struct rb_slice blob;
    (void)rb_msgstore_restored(store, &blob);
    return rb_js_stream_replace_by(stream, store, store_id, blob, ret_old);
}

enum rb_err rb_js_stream_replace_by(struct rb_js_stream *stream, struct rb_msgstore *store,
                                    uint64_t store_id, struct rb_slice blob,
                                    struct rb_msgstore **ret_old)
{
    rb_assert(stream->role == RB_JS_FOLLOWING && !stream->group.suspended &&
              !stream->inside->checkpointing);
    stream->reads = false; /* they are opened when it has caught up */
    stream->account->js->api.direct_close(stream);
    rb_js_stream_close_consumers(stream, rb_slice_of(NULL, 0));
    rb_js_stream_uncount(stream);
    forget_state(stream);
    *ret_old = stream->store;
    stream->store = store;
    stream->inside->store_id = store_id;
    stream->group.log_bytes = 0;
    rb_msgstore_give(store, &stream->inside->store_owner, rb_js_removed);
    rb_msgmend_offer(store, true);
    enum rb_err err = rb_js_stream_load(stream, blob);
    if (err != RB_OK) {
        rb_js_stream_go_offline(stream, err == RB_ERR_MEMORY
                                            ? "no memory for the snapshot that it got"
                                            : "the snapshot that it got cannot be read");
        return err;
    }
    rb_js_stream_settle(stream);
    return RB_OK;
}
