/* remove.c - deletes one message of a stream, for MSG.DELETE and for a restore. */
#include "js/leader/leader.h"
#include "js/request/request.h"
#include "js/state/counter.h"

#define ARENA_BYTES 1024

/* Deletes the newest message of a counter. The subject's total afterwards is in the message before
 * it, which is read first. */
static enum rb_err remove_counted(struct rb_js_stream *stream, uint64_t seq, bool erase,
                                  uint64_t before_seq, struct rb_msgstore_wait *wait,
                                  struct rb_js_change *change)
{
    struct rb_js_counter_value before = { 0 };
    struct rb_message message;
    struct rb_arena *arena;
    enum rb_err err = rb_msgstore_get(stream->store, before_seq, wait, &message);
    if (err == RB_ERR_BUSY) {
        return err;
    }
    if (rb_arena_create(ARENA_BYTES, &arena) != RB_OK) {
        return RB_ERR_MEMORY;
    }
    bool read =
        err != RB_OK || rb_js_counter_read(arena, message.payload, message.header_len, &before);
    if (read) {
        rb_js_stream_delete_counted(stream, seq, erase, &before, before_seq, change);
    }
    rb_arena_destroy(arena);
    return read ? RB_OK : RB_ERR_MEMORY;
}

enum rb_err rb_js_message_remove(struct rb_js_stream *stream, uint64_t seq, bool erase,
                                 struct rb_msgstore_wait *wait, struct rb_js_change *change)
{
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice subject = rb_slice_of(NULL, 0);
    if (stream->config->allow_msg_counter) {
        subject = rb_msgstore_subject_of(stream->store, seq, bytes);
    }
    uint64_t before = subject.len == 0 ? 0 : rb_msgstore_last(stream->store, &subject, 1, seq - 1);
    if (before != 0) {
        return remove_counted(stream, seq, erase, before, wait, change);
    }
    rb_js_stream_delete_message(stream, seq, erase, change);
    return RB_OK;
}
