/* docs_rig.h - asks for monitoring documents of a server that does not exist. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "fake_view.h"
#include "server/monitor/docs.h"

struct fixture {
    struct fake_view fake;
    struct rb_monitor_source source;
    struct rb_doc_error error;
    struct rb_out text;
    bool built;
    uint64_t requests[RB_PAGE_COUNTED];
};

int set_up(void **state);
int tear_down(void **state);
/** Plans, collects and builds as the monitor does; the text, or "" with `error`. */
const char *build(struct fixture *f, enum rb_monitor_doc kind, const struct rb_doc_options *options,
                  bool system);
/** By query string; "" with `error` when refused. */
const char *ask(struct fixture *f, enum rb_monitor_doc kind, const char *query);
/** By the body of a system request. */
const char *ask_json(struct fixture *f, enum rb_monitor_doc kind, const char *body);
