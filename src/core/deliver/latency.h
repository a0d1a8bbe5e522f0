/* latency.h - latency measurements of exported services: one message per sampled request, published
 * in the exporting account. */
#pragma once

#include "core/account/account.h"

struct rb_latency;

/**
 * Begins a measurement. NULL: this request is not sampled, or memory was refused. `from` may be
 * NULL.
 */
struct rb_latency *rb_latency_begin(struct rb_core *core, const struct rb_service_import *service,
                                    struct rb_account *exporter, const struct rb_conn *from,
                                    struct rb_slice payload, uint32_t header_len);
/**
 * Publishes status 200 (or 408 if no client awaits the answer any more) and frees the measurement.
 * `responder`: client info as JSON, may be empty.
 */
void rb_latency_answered(struct rb_core *core, struct rb_latency *latency,
                         struct rb_slice responder, bool wanted);
/**
 * Stops the clock at an answer from another server, which still has to tell the responder's time.
 */
void rb_latency_stop(struct rb_core *core, struct rb_latency *latency);
/**
 * Adds the time that the other server told; `responder` is client info as JSON. False: no memory.
 */
bool rb_latency_add_far(struct rb_core *core, struct rb_latency *latency, struct rb_slice responder,
                        uint64_t service_ns);
/** True if the clock has stopped and the responder's time is known. */
bool rb_latency_whole(const struct rb_latency *latency);
bool rb_latency_stopped(const struct rb_latency *latency);
/** Publishes the known parts of a stopped measurement and frees it. */
void rb_latency_finish(struct rb_core *core, struct rb_latency *latency);
/** Publishes a failure and frees the measurement. */
void rb_latency_failed(struct rb_core *core, struct rb_latency *latency, int status,
                       const char *description);
/** Frees the measurement and publishes nothing. NULL is allowed. */
void rb_latency_free(struct rb_core *core, struct rb_latency *latency);
