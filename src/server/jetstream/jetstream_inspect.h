/* jetstream_inspect.h - reads the streams of a stopped store without changing it, for --check-store and
 * --export-store (jetstream_export.c). */
#pragma once

#include <limits.h>
#include <stdint.h>

#include "js/stream/stream.h"
#include "ringbus/log.h"
#include "server/jetstream/jetstream.h"

struct rb_inspection;

struct rb_inspection_options {
    const struct rb_config *config; /* for the keys */
    const char *directory;          /* as rb_inspection_find() gives it */
    const char *scratch;            /* directory for a temporary file */
    struct rb_log *report;          /* gets each finding; damage as an error */
    struct rb_log *progress;
    bool reads_bucket; /* the configuration's, if it has one */
    /** Called for each stream that has a store, also one that is offline. False: `error` ends the inspection. */
    bool (*visit)(void *ctx, struct rb_inspection *inspection, struct rb_js_stream *stream,
                  char error[RB_JETSTREAM_ERROR_MAX]);
    void *ctx;
};

/**
 * `given` is a store_dir, or the directory "jetstream" in one. True if that has a store of ringbus.
  * *ret_foreign, which may be NULL: it has one of nats-server as well.
 */
bool rb_inspection_find(const char *given, char out[PATH_MAX], bool *ret_foreign);
/** Visits the streams of one home after the other. False: it could not go on, and `error` says why. */
[[nodiscard]] bool rb_inspection_run(const struct rb_inspection_options *options,
                                     char error[RB_JETSTREAM_ERROR_MAX]);
/** For visit(): lets the store read, and shows progress. False: the inspection has failed. */
[[nodiscard]] bool rb_inspection_turn(struct rb_inspection *inspection,
                                      const struct rb_js_stream *stream, uint64_t seq);
