/* uring_allowed.h - checks whether the kernel allows io_uring; tests of it are skipped if not, and
 * say so. */
#pragma once

#include <stdbool.h>
#include <stdio.h>

#include "ringbus/ring.h"

static inline bool uring_allowed(void)
{
    char why[128];
    struct rb_ring *ring;
    struct rb_ring_options options = { .entries = 8 };
    enum rb_err err = rb_ring_create(&options, &ring, why);
    if (err == RB_OK) {
        rb_ring_destroy(ring);
    } else if (err == RB_ERR_UNSUPPORTED) {
        (void)fprintf(stderr, "SKIP io_uring: %s\n", why);
    }
    return err != RB_ERR_UNSUPPORTED;
}
