/* pause.h - while a stream moves between homes, its account's home keeps what would look for it: the requests about it,
 * and requests, questions and purges that concern all streams of the account. Later requests wait behind those,
 * since one may need the subjects or the room that an earlier one frees. */
#pragma once

#include "js/request/request.h"

/** Zeroed at first. */
struct rb_js_pause {
    struct rb_list link;           /* in account->requests.pauses */
    struct rb_js_account *account; /* held; NULL: it has not begun, or has ended */
    struct rb_slice stream;        /* borrowed */
    struct rb_list calls;
};

/** False: something waits for another pause, and must not meet this one afterwards. */
bool rb_js_pause_begin(struct rb_js_pause *pause, struct rb_js_account *account,
                       struct rb_slice stream);
/** Lets a slice of what has waited go on. True: that was all, and the pause has ended. */
bool rb_js_pause_end(struct rb_js_pause *pause);
/** Ends it, and answers nothing. */
void rb_js_pause_abandon(struct rb_js_pause *pause);

/** Calls `dispatch` with a new request, at once or after the pauses that concern it. */
void rb_js_pause_admit(struct rb_js_request *request,
                       void (*dispatch)(struct rb_js_request *request));
/** True if the account has a pause. Its home then runs a copy of `call` after it, unless memory is refused. */
bool rb_js_pause_keeps(struct rb_js_account *account, const struct rb_js_call *call);
