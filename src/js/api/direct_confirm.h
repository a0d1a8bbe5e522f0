/* direct_confirm.h - read after write: direct gets wait until their replica has all that was committed when they came.
 *
 *   get --> `next` --a read of the group begins--> `covered` --confirmed and applied--> barrier.h --> answer
 *             `----------------------------------------'--after 2 s--> status 503
 *
 * 1. One read is under way at a time, and covers only the gets that came before it began.
 * 2. No get is answered from the state at hand for lack of time or memory. */
#pragma once

#include "js/request/request.h"

/** Embedded in the subscriptions of a stream. */
struct rb_js_confirm {
    struct rb_js_stream *stream;
    struct rb_list next, covered; /* struct rb_js_barrier, oldest first */
    struct rb_js_read read;
    struct rb_js_api_timed timed;
};

void rb_js_confirm_init(struct rb_js_confirm *confirm);
/** Refuses the gets that wait. */
void rb_js_confirm_deinit(struct rb_js_confirm *confirm);
/** Calls `take` later, or refuses the get. `stream` has raft commit, and is the same in each call. */
void rb_js_confirm_get(struct rb_js_confirm *confirm, struct rb_js_stream *stream,
                       struct rb_slice name, const struct rb_msg *msg, rb_js_deferred_take take);
