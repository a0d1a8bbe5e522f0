/* jetstream_export.h - what the exports of a store and of a bucket share. A false or -1 leaves its reason in errno. */
#pragma once

#include <limits.h>

#include "js/backup/archiver.h"
#include "server/jetstream/jetstream.h"

/** As the source of --export-store: the configuration's bucket. A history or the name of a manifest may follow. */
#define RB_EXPORT_BUCKET "bucket:"

struct rb_exporter {
    FILE *out;
    struct rb_log report, progress; /* an error in the report is a finding of damage */
    uint64_t finding_count, stream_count, message_count;
    const char *target; /* NULL: a check */
    int target_fd;
};

/** A stream's backup. */
struct rb_export_stream {
    struct rb_slice account;
    const struct rb_js_stream_config *config;
    struct rb_msgstore_state state;
    uint32_t consumer_count;
};

/** Makes and opens its folder, whose name below the target is `path`. */
int rb_export_make_folder(const struct rb_exporter *export, const struct rb_export_stream *stream,
                          char path[PATH_MAX]);
int rb_export_create_archive(int folder_fd);
/** Empties `out` into the file. */
bool rb_export_write(int fd, struct rb_out *out);
/** Syncs the file if all was `good`, and closes it. */
bool rb_export_end_file(int fd, bool good);
/** Call when the archive is complete. */
bool rb_export_describe(int folder_fd, const struct rb_export_stream *stream);
/** Reports the stream; `place` ends that line. */
void rb_export_tell(struct rb_exporter *export, const struct rb_export_stream *stream,
                    const struct rb_js_left_out *left_out, const char *place);

/** --bucket verify. `name` as below. Returns the exit code. */
int rb_jetstream_verify_bucket(const struct rb_config *config, const char *name, FILE *out,
                               char error[RB_JETSTREAM_ERROR_MAX]);

/** jetstream_export_bucket.c. `name`: a history or manifest; empty: all under the prefix. False: `error` says why it has stopped. */
bool rb_export_bucket(struct rb_exporter *export, const struct rb_config *config, const char *name,
                      char error[RB_JETSTREAM_ERROR_MAX]);
