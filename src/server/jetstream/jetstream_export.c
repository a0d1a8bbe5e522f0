/* jetstream_export.c - --check-store and --export-store for a store of ringbus (docs/backup.md).
 *
 *   OUT/ACCOUNT/STREAM/stream.arc.s2, then backup.json: the files of `nats backup stream`
 *
 * 1. A name becomes one component of a path, whatever its bytes, and no two names become the same one.
 * 2. A backup without its backup.json is not complete, and no tool restores it.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files.h"
#include "base/number.h"
#include "js/request/documents.h"
#include "ringbus/msgremote.h"
#include "server/jetstream/jetstream_export.h"
#include "js/takeover/takeover.h"
#include "server/jetstream/jetstream_inside.h"
#include "server/jetstream/jetstream_inspect.h"

#define PIECE_BYTES (1u << 20) /* between two turns */
#define MESSAGE_COST 64u       /* so that empty messages end a piece, too */
#define NAME_KEPT 200u         /* of a longer one; its hash follows */
#define TWINS_MAX 100u

static void print_finding(void *ctx, enum rb_log_level level, const char *message)
{
    struct rb_exporter *const reading = ctx;
    reading->finding_count += level < RB_LOG_WRN;
    (void)fprintf(reading->out, "%s%s\n", level < RB_LOG_WRN ? "damage: " : "", message);
    (void)fflush(reading->out);
}

static void print_progress(void *ctx, enum rb_log_level level, const char *message)
{
    (void)fprintf(stderr, "%s\n", message);
}

static void tell_left_out(struct rb_exporter *export, const struct rb_export_stream *stream,
                          const struct rb_js_left_out *left_out, const char *verb)
{
    char text[RB_JS_LEFT_OUT_TEXT_MAX];
    if (left_out->count > 0) {
        rb_log_err(&export->report, "stream '%.*s > %.*s' %s %s", RB_S_ARG(stream->account),
                   RB_S_ARG(stream->config->name), verb, rb_js_left_out_text(left_out, text));
    }
}

void rb_export_tell(struct rb_exporter *export, const struct rb_export_stream *stream,
                    const struct rb_js_left_out *left_out, const char *place)
{
    const uint64_t count = stream->state.messages - rb_min(stream->state.messages, left_out->count);
    tell_left_out(export, stream, left_out, export->target == NULL ? "has" : "is saved without");
    export->stream_count++;
    export->message_count += count;
    rb_log_inf(&export->report,
               "stream '%.*s > %.*s': %" PRIu64 " messages up to %" PRIu64 ", %u consumers%s",
               RB_S_ARG(stream->account), RB_S_ARG(stream->config->name), count,
               stream->state.last_seq, stream->consumer_count, place);
}

static struct rb_export_stream exported_of(const struct rb_js_stream *stream)
{
    struct rb_export_stream exported = { .account = stream->account->ledger->name,
                                         .config = stream->config,
                                         .consumer_count = stream->consumers.count };
    rb_msgstore_state(stream->store, &exported.state);
    return exported;
}

/* ---- checking ---- */

static bool check_stream(void *ctx, struct rb_inspection *inspection, struct rb_js_stream *stream,
                         char error[RB_JETSTREAM_ERROR_MAX])
{
    struct rb_msgstore_wait wait = { 0 };
    struct rb_js_left_out left_out = { 0 };
    uint64_t bytes = 0;
    bool good = true;
    for (uint64_t seq = rb_msgremote_next_local(stream->store, 1); seq != 0 && good;) {
        struct rb_message message = { 0 };
        const enum rb_err err = rb_msgstore_get(stream->store, seq, &wait, &message);
        if (err != RB_OK && err != RB_ERR_BUSY) {
            rb_js_left_out_add(&left_out, seq);
        }
        bytes += message.payload.len + MESSAGE_COST;
        if (err == RB_ERR_BUSY || bytes >= PIECE_BYTES) {
            good = rb_inspection_turn(inspection, stream, seq);
            bytes = 0;
        }
        seq = err == RB_ERR_BUSY ? seq : rb_msgremote_next_local(stream->store, seq + 1);
    }
    rb_msgstore_forget(&wait);
    const struct rb_export_stream exported = exported_of(stream);
    if (good && stream->account->hidden) {
        tell_left_out(ctx, &exported, &left_out, "has");
    } else if (good) {
        rb_export_tell(ctx, &exported, &left_out, "");
    }
    if (good && rb_msgremote_local_bytes(stream->store) != UINT64_MAX) {
        rb_log_inf(&((struct rb_exporter *)ctx)->report,
                   "its messages in object storage were not read");
    }
    return good;
}

/* ---- exporting ---- */

/* Invariant 1: other bytes than these are written as %XX. */
static void component_of(struct rb_slice name, char out[NAME_MAX + 1])
{
    size_t len = 0, at = 0;
    for (; at < name.len && len < NAME_KEPT; at++) {
        const uint8_t byte = name.ptr[at];
        const bool plain = (byte >= '0' && byte <= '9') ||
                           ((byte | 32) >= 'a' && (byte | 32) <= 'z') || byte == '_' ||
                           byte == '$' || (at > 0 && (byte == '-' || byte == '.'));
        len += (size_t)snprintf(out + len, 4, plain ? "%c" : "%%%02X", byte);
    }
    if (at < name.len || name.len == 0) {
        (void)snprintf(out + len, NAME_MAX + 1 - len, "~%016" PRIx64, rb_slice_hash(name));
    }
}

/* A file system may fold case, and two homes of a damaged store may have one stream. -1: errno says why. */
static int make_folder(int target_fd, const struct rb_export_stream *stream, char path[PATH_MAX])
{
    char account[NAME_MAX + 1], name[NAME_MAX + 1];
    component_of(stream->account, account);
    component_of(stream->config->name, name);
    (void)snprintf(path, PATH_MAX, "%s/%s", account, name);
    if (mkdirat(target_fd, account, 0700) != 0 && errno != EEXIST) {
        return -1;
    }
    for (uint32_t twin = 2; mkdirat(target_fd, path, 0700) != 0; twin++) {
        if (errno != EEXIST || twin == TWINS_MAX) {
            return -1;
        }
        (void)snprintf(path, PATH_MAX, "%s/%s+%u", account, name, twin);
    }
    return openat(target_fd, path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

bool rb_export_write(int fd, struct rb_out *out)
{
    errno = ENOMEM;
    const bool written = !out->failed && rb_file_write(fd, rb_out_slice(out));
    out->len = 0;
    return written;
}

static int create_file(int folder_fd, const char *name)
{
    return openat(folder_fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
}

int rb_export_create_archive(int folder_fd)
{
    return create_file(folder_fd, "stream.arc.s2");
}

bool rb_export_end_file(int fd, bool good)
{
    good = good && fsync(fd) == 0;
    const int error = errno;
    (void)close(fd);
    errno = error;
    return good;
}

/* Neither server restores a stream in memory, so a replica of one is saved as a stream in files. */
bool rb_export_describe(int folder_fd, const struct rb_export_stream *stream)
{
    struct rb_js_stream_config config = *stream->config;
    struct rb_out out;
    const int fd = create_file(folder_fd, "backup.json");
    if (fd < 0) {
        return false;
    }
    config.storage = RB_JS_FILE;
    rb_out_init(&out, NULL);
    rb_json_object(&out);
    rb_json_key(&out, "config");
    rb_doc_write(&out, &rb_js_stream_config_type, &config);
    rb_json_key(&out, "state");
    rb_js_write_state_of(&out, &stream->state, stream->consumer_count);
    rb_json_object_end(&out);
    rb_out_puts(&out, "\n");
    const bool good = rb_export_end_file(fd, rb_export_write(fd, &out));
    rb_out_deinit(&out);
    return good;
}

/* *ret_made is ALL, unless the store has lost its index. */
static bool write_archive(int folder_fd, struct rb_inspection *inspection,
                          struct rb_js_archiver *archiver, enum rb_js_archived *ret_made)
{
    struct rb_msgstore_wait wait = { 0 };
    const int fd = rb_export_create_archive(folder_fd);
    bool good = fd >= 0;
    *ret_made = RB_JS_ARCHIVED_SOME;
    while (good && *ret_made != RB_JS_ARCHIVED_ALL && *ret_made != RB_JS_ARCHIVED_LOST) {
        *ret_made = rb_js_archiver_make(archiver, PIECE_BYTES, &wait);
        errno = ENOMEM;
        good = *ret_made != RB_JS_ARCHIVED_NO_MEMORY && *ret_made != RB_JS_ARCHIVED_OUTRUN &&
               rb_export_write(fd, &archiver->framed) &&
               rb_inspection_turn(inspection, archiver->stream, archiver->seq - 1);
    }
    rb_msgstore_forget(&wait);
    return fd >= 0 && rb_export_end_file(fd, good);
}

static bool sync_parent(int folder_fd, const char *parent)
{
    const int fd = openat(folder_fd, parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd >= 0 && rb_export_end_file(fd, true);
}

int rb_export_make_folder(const struct rb_exporter *export, const struct rb_export_stream *stream,
                          char path[PATH_MAX])
{
    const int fd = make_folder(export->target_fd, stream, path);
    if (fd >= 0 && !(sync_parent(fd, "..") && sync_parent(fd, "../.."))) {
        (void)rb_export_end_file(fd, false);
        return -1;
    }
    return fd;
}

static bool export_stream(void *ctx, struct rb_inspection *inspection, struct rb_js_stream *stream,
                          char error[RB_JETSTREAM_ERROR_MAX])
{
    struct rb_exporter *const reading = ctx;
    struct rb_js_archiver archiver;
    enum rb_js_archived made = RB_JS_ARCHIVED_SOME;
    char path[PATH_MAX], place[PATH_MAX + 64];
    if (stream->account->hidden) {
        return true;
    }
    const struct rb_export_stream exported = exported_of(stream);
    if (rb_msgremote_local_bytes(stream->store) != UINT64_MAX &&
        stream->account->js->settings->bucket == NULL) {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX,
                       "stream \"%.*s\" has messages in object storage: give the server's "
                       "configuration with -c",
                       RB_S_ARG(stream->name));
        return false;
    }
    rb_js_archiver_init(&archiver, stream, false);
    const int folder_fd = rb_export_make_folder(reading, &exported, path);
    const bool good =
        folder_fd >= 0 &&
        rb_export_end_file(folder_fd, write_archive(folder_fd, inspection, &archiver, &made) &&
                                          (made != RB_JS_ARCHIVED_ALL ||
                                           rb_export_describe(folder_fd, &exported)));
    if (!good && error[0] == '\0') {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX, "%.200s/%.200s: %s", reading->target, path,
                       strerror(errno));
    }
    if (good && made == RB_JS_ARCHIVED_ALL) {
        (void)snprintf(place, sizeof(place), ", in %s%s", path,
                       stream->config->storage == RB_JS_FILE ? "" : ", with file storage");
        rb_export_tell(reading, &exported, &archiver.left_out, place);
    }
    rb_js_archiver_deinit(&archiver);
    return good;
}

/* -1: `error` says why. */
static int open_target(const char *target, const char *store, char error[RB_JETSTREAM_ERROR_MAX])
{
    const char *why = rb_jetstream_lies_in(target, store) ? "it lies in the store" : NULL;
    DIR *const directory =
        why != NULL || (mkdir(target, 0700) != 0 && errno != EEXIST) ? NULL : opendir(target);
    why = why == NULL && directory == NULL ? strerror(errno) : why;
    for (const struct dirent *entry; why == NULL && (entry = readdir(directory)) != NULL;) {
        why = strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0
                  ? NULL
                  : "it is not empty";
    }
    const int fd = why == NULL ? fcntl(dirfd(directory), F_DUPFD_CLOEXEC, 0) : -1;
    if (fd < 0) {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX, "cannot export to \"%.300s\": %s", target,
                       why != NULL ? why : strerror(errno));
    }
    if (directory != NULL) {
        (void)closedir(directory);
    }
    return fd;
}

/* ---- both ---- */

static bool is_bucket(const char *source)
{
    return rb_slice_starts(rb_slice_text(source), RB_S(RB_EXPORT_BUCKET));
}

static int read_store(const struct rb_config *config, const char *directory,
                      struct rb_exporter *reading, char error[RB_JETSTREAM_ERROR_MAX])
{
    const char *const tmp = getenv("TMPDIR");
    const struct rb_inspection_options options = {
        .config = config,
        .directory = directory,
        .scratch = reading->target != NULL         ? reading->target
                   : tmp != NULL && tmp[0] != '\0' ? tmp
                                                   : "/tmp",
        .report = &reading->report,
        .progress = &reading->progress,
        .reads_bucket = reading->target != NULL,
        .visit = reading->target != NULL ? export_stream : check_stream,
        .ctx = reading,
    };
    reading->report = (struct rb_log){ .fd = -1, .sink = print_finding, .sink_ctx = reading };
    reading->progress = (struct rb_log){ .fd = -1, .sink = print_progress };
    if (is_bucket(directory)
            ? !rb_export_bucket(reading, config, directory + strlen(RB_EXPORT_BUCKET), error)
            : !rb_inspection_run(&options, error)) {
        return 1;
    }
    rb_log_inf(&reading->report, "%s %" PRIu64 " streams with %" PRIu64 " messages",
               reading->target != NULL ? "Exported" : "Read", reading->stream_count,
               reading->message_count);
    if (reading->finding_count > 0) {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX, "the %s is damaged",
                       is_bucket(directory) ? "bucket" : "store");
    }
    return reading->finding_count > 0;
}

static bool can_read(const char *directory, char error[RB_JETSTREAM_ERROR_MAX])
{
    DIR *const opened = opendir(directory);
    if (opened == NULL) {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX, "cannot read the store \"%.300s\": %s",
                       directory, strerror(errno));
        return false;
    }
    (void)closedir(opened);
    return true;
}

int rb_jetstream_check_store(const struct rb_config *config, const char *directory, FILE *out,
                             char error[RB_JETSTREAM_ERROR_MAX])
{
    struct rb_exporter reading = { .out = out };
    char store[PATH_MAX];
    bool foreign;
    const bool own =
        rb_inspection_find(directory, store, &foreign) && !rb_js_takeover_has_only_copies(store);
    if (!can_read(store, error)) {
        return 1;
    }
    const int code = own ? read_store(config, store, &reading, error) : 0;
    if (code == 0 && !foreign && own) {
        (void)fputs("No damage found\n", out);
    }
    return code == 0 && (foreign || !own)
               ? rb_jetstream_check_foreign(config, directory, out, error)
               : code;
}

int rb_jetstream_verify_bucket(const struct rb_config *config, const char *name, FILE *out,
                               char error[RB_JETSTREAM_ERROR_MAX])
{
    struct rb_exporter reading = { .out = out };
    char source[sizeof(RB_EXPORT_BUCKET) + RB_BUCKET_NAME_MAX];
    (void)snprintf(source, sizeof(source), RB_EXPORT_BUCKET "%s", name);
    const int code = read_store(config, source, &reading, error);
    if (code == 0) {
        (void)fputs("No damage found\n", out);
    }
    return code;
}

int rb_jetstream_export_store(const struct rb_config *config, const char *directory,
                              const char *target, FILE *out, char error[RB_JETSTREAM_ERROR_MAX])
{
    struct rb_exporter reading = { .out = out, .target = target };
    char store[PATH_MAX];
    if (is_bucket(directory)) {
        (void)snprintf(store, sizeof(store), "%s", directory);
    } else if (!rb_inspection_find(directory, store, NULL)) {
        (void)snprintf(error, RB_JETSTREAM_ERROR_MAX,
                       "there is no store of ringbus in \"%.300s\"%s", store,
                       config->lists->bucket == NULL ? ""
                                                     : "; the source \"" RB_EXPORT_BUCKET
                                                       "\" exports from object storage");
        return 1;
    }
    reading.target_fd = open_target(target, store, error);
    if (reading.target_fd < 0) {
        return 1;
    }
    (void)sync_parent(reading.target_fd, ".."); /* which the user need not be able to read */
    const int code = read_store(config, store, &reading, error);
    (void)close(reading.target_fd);
    return code;
}
