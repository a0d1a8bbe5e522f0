/* finding_log.h - logs each finding when it begins and when it ends. One thread uses it. */
#pragma once

#include "server/monitor/findings.h"

struct rb_finding_log;

/** NULL: no memory. */
struct rb_finding_log *rb_finding_log_create(struct rb_log *log);
/** NULL is allowed. */
void rb_finding_log_destroy(struct rb_finding_log *findings);
/** Compares the view's findings with those of the last call. Those of streams and consumers that its report leaves out go on. */
void rb_finding_log_update(struct rb_finding_log *findings, const struct rb_monitor_view *view);
