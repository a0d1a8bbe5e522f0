/* ballast.h - a file that holds disk space for the logs of a server with replicated streams. */
#pragma once

#include <stdint.h>

#include "ringbus/disk.h"

struct rb_js;

/** Only that of home 0 is used. Zeroed at first. */
struct rb_js_ballast {
    struct rb_disk_op op;
    uint64_t held_bytes;
    uint64_t retry_ns; /* it is not made before then */
};

/** Call in each turn of a server in a cluster, once its log is open. */
void rb_js_ballast_turn(struct rb_js *js);
/** Takes the completion of `op`. */
void rb_js_ballast_complete(struct rb_js *js);
