/* replace.c - a stream that follows takes another store: with the state that another replica had at some index, or
 * with its own. */
#include "js/lifecycle/lifecycle_inside.h"
#include "ringbus/check.h"
#include "ringbus/msgmend.h"

/* Consumers refer to the store, so they end here and are loaded anew. Returns the store that it had. */
static struct rb_msgstore *change_store(struct rb_js_stream *stream, struct rb_msgstore *store,
                                        uint64_t store_id)
{
    struct rb_msgstore *old = stream->store;
    rb_assert(stream->role == RB_JS_FOLLOWING && !rb_js_group_suspended(&stream->group) &&
              !stream->life->checkpointing);
    rb_js_stream_close_parts(stream, RB_S(""));
    stream->life->damaged = false;
    stream->store = store;
    stream->life->store_id = store_id;
    stream->group.log_bytes = 0;
    rb_msgstore_give(store, &stream->life->store_owner, rb_js_removed);
    rb_msgmend_offer(store, true);
    return old;
}

static enum rb_err loaded(struct rb_js_stream *stream, enum rb_err err)
{
    if (err == RB_OK) {
        rb_js_stream_settle(stream);
        rb_js_remote_review(stream);
    } else {
        rb_js_stream_go_offline(stream, err == RB_ERR_MEMORY
                                            ? "no memory for the snapshot that it got"
                                            : "the snapshot that it got cannot be read");
    }
    return err;
}

enum rb_err rb_js_stream_replace(struct rb_js_stream *stream, struct rb_msgstore *store,
                                 uint64_t store_id, struct rb_slice blob,
                                 struct rb_msgstore **ret_old)
{
    *ret_old = change_store(stream, store, store_id);
    rb_js_state_forget_latest(stream);
    const enum rb_err err = rb_js_stream_load_end(stream, blob);
    rb_msgstore_forget_blob(store);
    return loaded(stream, err);
}

enum rb_err rb_js_stream_take_files(struct rb_js_stream *stream, struct rb_msgstore *store,
                                    uint64_t store_id, struct rb_slice consumers,
                                    struct rb_msgstore **ret_old)
{
    struct rb_reader reader = rb_reader_over(consumers);
    *ret_old = change_store(stream, store, store_id);
    rb_js_stream_set_compression(stream);
    return loaded(stream, rb_js_stream_load_consumers(stream, &reader));
}
