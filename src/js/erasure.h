/* erasure.h - a home removes erased messages from all of its files (home/erasure.c). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/wheel.h"

struct rb_js_erasure {
    struct rb_timer timer; /* RB_JS_TIMER_ERASURE; armed while there is work */
    bool looked;           /* for the state that an earlier start has left */
    bool joined;           /* it has heard of the server's first erasure since the start */
    bool noted;            /* the last step has left work, or a state in the log */
    bool log_due;          /* the log needs a wipe that has not begun */
    uint64_t log_begun_ns;
    uint64_t begin_ns, warn_ns; /* no wipe begins, and no warning is logged, before these */
};
