/* marker.c - "<store_dir>/jetstream/.takeover/state", a JSON object (docs/internals/ondisk.md).
 *
 * The file has a directory of its own, because nats-server removes files that lie beside its accounts. It is not in a
 * home, so that a server whose homes are wiped does not bring back streams that its cluster has deleted.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include <xxhash.h>

#include "base/files.h"
#include "js/takeover/takeover_inside.h"

#define VERSION 1
#define DIRECTORY_MODE 0750
#define FILE_MODE 0640

static const char *const states[] = { "none", "copied", "begun", "taken", "done" };

bool rb_js_marker_load(const char *directory, struct rb_js_marker *ret_marker,
                       char error[RB_JS_TAKEOVER_ERROR_MAX])
{
    char path[PATH_MAX];
    json_error_t why;
    RB_NATSSTORE_PRINT(path, "%s/.takeover/state", directory);
    *ret_marker = (struct rb_js_marker){ .state = RB_JS_MARKER_NONE };
    if (access(path, F_OK) != 0 && errno == ENOENT) {
        return true;
    }
    json_t *file = json_load_file(path, 0, &why);
    for (uint32_t i = RB_JS_MARKER_COPIED; i <= RB_JS_MARKER_DONE; i++) {
        if (rb_natsstore_number(file, "version") == VERSION &&
            strcmp(rb_natsstore_text(file, "state"), states[i]) == 0) {
            *ret_marker = (struct rb_js_marker){ (enum rb_js_marker_state)i,
                                                 json_incref(json_object_get(file, "from")),
                                                 json_incref(json_object_get(file, "folders")),
                                                 json_incref(json_object_get(file, "streams")),
                                                 json_object_get(file, "differences") != NULL,
                                                 rb_natsstore_number(file, "differences"),
                                                 rb_natsstore_number(file, "others"),
                                                 json_incref(json_object_get(file, "awaited")),
                                                 json_incref(json_object_get(file, "copies")) };
        }
    }
    const bool parsed = file != NULL;
    json_decref(file);
    return ret_marker->state != RB_JS_MARKER_NONE ||
           RB_NATSSTORE_FAIL(error,
                             "\"%s\" cannot be read (%s): if the take-over of nats-server's store "
                             "had ended, remove that file",
                             path, parsed ? "its version is unknown" : why.text);
}

static bool write_file(int directory, const json_t *file)
{
    char *const text = json_dumps(file, JSON_INDENT(1));
    struct rb_out out = { .failed = text == NULL };
    rb_out_put(&out, rb_slice_text(text));
    rb_out_puts(&out, "\n");
    errno = ENOMEM;
    const bool written =
        !out.failed &&
        rb_file_replace(directory, "state.tmp", "state", FILE_MODE, rb_out_slice(&out)) &&
        fsync(directory) == 0;
    rb_out_deinit(&out);
    free(text);
    return written;
}

bool rb_js_marker_store(const char *directory, struct rb_js_marker *marker,
                        enum rb_js_marker_state state, char error[RB_JS_TAKEOVER_ERROR_MAX])
{
    char path[PATH_MAX];
    size_t len;
    json_t *file =
        json_pack("{sisssO*sO*sO*sO*}", "version", VERSION, "state", states[state], "from",
                  marker->from, "folders", marker->folders, "streams",
                  state <= RB_JS_MARKER_BEGUN ? marker->streams : NULL, "copies", marker->copies);
    json_t *result = json_pack("{sIsIsO*}", "differences", (json_int_t)marker->differences,
                               "others", (json_int_t)marker->others, "awaited", marker->awaited);
    const bool whole = file != NULL && (!marker->compared || json_object_update(file, result) == 0);
    json_decref(result);
    errno = ENOMEM;
    RB_NATSSTORE_PRINT(path, "%s/.takeover", directory);
    const int fd = whole && rb_folders_make(path, DIRECTORY_MODE, &len)
                       ? open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
                       : -1;
    const bool stored =
        (fd >= 0 && write_file(fd, file)) ||
        RB_NATSSTORE_FAIL(error, "cannot write \"%s/state\": %s", path, strerror(errno));
    if (fd >= 0) {
        (void)close(fd);
    }
    json_decref(file);
    marker->state = stored ? state : marker->state;
    return stored;
}

void rb_js_marker_deinit(struct rb_js_marker *marker)
{
    json_decref(marker->from);
    json_decref(marker->folders);
    json_decref(marker->streams);
    json_decref(marker->awaited);
    json_decref(marker->copies);
    *marker = (struct rb_js_marker){ .state = RB_JS_MARKER_NONE };
}

void rb_js_marker_key(struct rb_slice account, struct rb_slice name, uint64_t created_ns,
                      char out[RB_JS_MARKER_KEY_BYTES])
{
    const uint64_t seed = XXH3_64bits_withSeed(account.ptr, account.len, created_ns);
    (void)snprintf(out, RB_JS_MARKER_KEY_BYTES, "%016" PRIx64,
                   XXH3_64bits_withSeed(name.ptr, name.len, seed));
}

void rb_js_marker_key_of(const json_t *stream, char out[RB_JS_MARKER_KEY_BYTES])
{
    const struct rb_natsstore_about about = rb_natsstore_about(stream);
    rb_js_marker_key(rb_slice_text(about.account), rb_slice_text(about.stream),
                     rb_natsstore_number(stream, "created"), out);
}

bool rb_js_marker_place(const struct rb_js_marker *marker, const char *key,
                        struct rb_natsstore_place *ret_place)
{
    const json_t *const place = json_object_get(marker->copies, key);
    *ret_place = (struct rb_natsstore_place){ rb_natsstore_number(place, "seq"),
                                              (int64_t)rb_natsstore_number(place, "time"),
                                              rb_natsstore_number(place, "block"),
                                              rb_natsstore_number(place, "offset") };
    return place != nullptr;
}

void rb_js_marker_set_place(struct rb_js_marker *marker, const char *key,
                            const struct rb_natsstore_place *place)
{
    (void)json_object_set_new(
        marker->copies, key,
        json_pack("{sIsIsIsI}", "seq", (json_int_t)place->seq, "time", (json_int_t)place->time_ns,
                  "block", (json_int_t)place->block, "offset", (json_int_t)place->offset));
}

void rb_js_marker_set_folders(struct rb_js_marker *marker, const json_t *folders)
{
    char key[RB_JS_MARKER_KEY_BYTES];
    const json_t *folder;
    json_decref(marker->folders);
    marker->folders = json_object();
    RB_NATSSTORE_EACH (path, folder, folders) {
        rb_js_marker_key(RB_S(""), rb_slice_text(path), 0, key);
        (void)json_object_set(marker->folders, key, json_object_get(folder, "fingerprint"));
    }
}

const char *rb_js_marker_changed(const struct rb_js_marker *marker, const json_t *folders)
{
    char key[RB_JS_MARKER_KEY_BYTES];
    const json_t *folder;
    RB_NATSSTORE_EACH (path, folder, folders) {
        rb_js_marker_key(RB_S(""), rb_slice_text(path), 0, key);
        if (json_equal(json_object_get(marker->folders, key),
                       json_object_get(folder, "fingerprint")) == 0) {
            return path;
        }
    }
    return NULL;
}
