/* cache_file.c - the cache's file, in nats-server's format, so that either server reads the other's.
 *
 *   { "<base64 of the fingerprint>": { "subject", "cached_at", "resp_status", "resp_expires",
 *                                      "resp": "<base64 of an S2 stream of the response>" }, ... }
 */
#include "server/ocsp/ocsp_inside.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <jansson.h>

#include "base/base64.h"
#include "base/files.h"
#include "json/write.h"
#include "proto/s2.h"

#define FILE_NAME "cache.json"
#define FILE_BYTES_MAX (128u << 20)
#define SUBJECT_BYTES_MAX 1024
#define PACKED_BYTES_MAX (RB_S2_HEAD_BYTES + RB_S2_WRITE_EXTRA + RB_S2_WRITE_MAX)

struct rb_ocsp_entry *rb_ocsp_entry_copy(const struct rb_ocsp_entry *model)
{
    size_t subject_len = model->subject.len <= SUBJECT_BYTES_MAX ? model->subject.len : 0;
    struct rb_ocsp_entry *entry = malloc(sizeof(*entry) + model->der.len + subject_len);
    if (entry != NULL) {
        *entry = *model;
        atomic_init(&entry->hold_count, 1);
        entry->der.ptr = memcpy(entry->bytes, model->der.ptr, model->der.len);
        entry->subject = rb_slice_of(
            memcpy(entry->bytes + model->der.len, model->subject.ptr, subject_len), subject_len);
    }
    return entry;
}

/* Reading */

/* Returns the length; 0: it is no base64, or too long. */
static size_t decode_base64(const char *text, uint8_t *out, size_t cap)
{
    size_t len;
    return rb_base64_decode(rb_slice_text(text), out, cap, &len) ? len : 0;
}

static const char *text_at(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text == NULL ? "" : text;
}

/* NULL: the item is of no use. A response is shorter than one block. */
static struct rb_ocsp_entry *read_entry(const char *key, const json_t *item, uint8_t *packed)
{
    const char *status = text_at(item, "resp_status");
    struct rb_ocsp_entry *entry = NULL;
    struct rb_ocsp_entry model = {
        .status = strcmp(status, "good") == 0      ? V_OCSP_CERTSTATUS_GOOD
                  : strcmp(status, "revoked") == 0 ? V_OCSP_CERTSTATUS_REVOKED
                                                   : V_OCSP_CERTSTATUS_UNKNOWN,
        .subject = rb_slice_text(text_at(item, "subject")),
    };
    if (decode_base64(key, packed, SHA256_DIGEST_LENGTH) != SHA256_DIGEST_LENGTH) {
        return NULL;
    }
    memcpy(model.fingerprint, packed, SHA256_DIGEST_LENGTH);
    (void)snprintf(model.cached_at, sizeof(model.cached_at), "%s", text_at(item, "cached_at"));
    (void)snprintf(model.expires, sizeof(model.expires), "%s", text_at(item, "resp_expires"));
    size_t len = decode_base64(text_at(item, "resp"), packed, PACKED_BYTES_MAX);
    struct rb_s2_reader reader;
    rb_s2_reader_init(&reader, NULL);
    if (len > 0 && rb_s2_feed(&reader, rb_slice_of(packed, len)) == RB_OK &&
        rb_s2_read(&reader, &model.der) == RB_S2_BLOCK && model.der.len > 0 &&
        model.der.len <= RB_OCSP_RESPONSE_BYTES_MAX) {
        entry = rb_ocsp_entry_copy(&model);
    }
    rb_s2_reader_deinit(&reader);
    return entry;
}

void rb_ocsp_cache_file_read(struct rb_ocsp *ocsp, const char *directory,
                             void (*take)(struct rb_ocsp *ocsp, struct rb_ocsp_entry *entry))
{
    char path[PATH_MAX];
    struct stat status;
    json_error_t error = { .text = "the file is too large" };
    (void)snprintf(path, sizeof(path), "%s/" FILE_NAME, directory);
    bool found = stat(path, &status) == 0;
    if (!found && errno == ENOENT) {
        return;
    }
    json_t *items =
        found && status.st_size > FILE_BYTES_MAX ? NULL : json_load_file(path, 0, &error);
    uint8_t *packed = malloc(PACKED_BYTES_MAX);
    if (!json_is_object(items)) {
        rb_log_wrn(ocsp->options.log, "Unable to load OCSP peer cache: %s: %s", path,
                   items == NULL ? error.text : "not an object");
    }
    for (void *at = json_object_iter(items); at != NULL && packed != NULL;
         at = json_object_iter_next(items, at)) {
        struct rb_ocsp_entry *entry =
            read_entry(json_object_iter_key(at), json_object_iter_value(at), packed);
        if (entry != NULL) {
            take(ocsp, entry);
        }
    }
    free(packed);
    json_decref(items);
}

/* Writing */

/* Servers may share the folder, so the temporary file has a name of its own. */
bool rb_ocsp_file_replace(const char *path, struct rb_slice bytes)
{
    char temporary[PATH_MAX + 8];
    (void)snprintf(temporary, sizeof(temporary), "%s.XXXXXX", path);
    const int fd = mkostemp(temporary, O_CLOEXEC);
    return fd >= 0 && close(fd) == 0 && rb_file_replace(AT_FDCWD, temporary, path, 0600, bytes);
}

static void write_entry(struct rb_out *json, const struct rb_ocsp_entry *entry, uint8_t *packed)
{
    char key[RB_BASE64_LEN(SHA256_DIGEST_LENGTH)];
    struct rb_writer stream = rb_writer_over(packed, PACKED_BYTES_MAX);
    rb_s2_write_head(&stream);
    rb_s2_write_block(&stream, entry->der);
    rb_json_key_slice(json,
                      rb_base64_encode(rb_slice_of(entry->fingerprint, SHA256_DIGEST_LENGTH), key));
    rb_json_object(json);
    rb_json_opt_string(json, "subject", entry->subject);
    rb_json_opt_text(json, "cached_at", entry->cached_at);
    rb_json_set_text(json, "resp_status", OCSP_cert_status_str(entry->status));
    rb_json_opt_text(json, "resp_expires", entry->expires);
    rb_json_opt_base64(json, "resp", rb_slice_of(packed, rb_writer_len(&stream)));
    rb_json_object_end(json);
}

bool rb_ocsp_cache_file_write(const char *directory, struct rb_ocsp_entry *const *entries,
                              size_t count)
{
    char path[PATH_MAX];
    struct rb_out text;
    size_t made_len;
    uint8_t *packed = malloc(PACKED_BYTES_MAX);
    if (packed == NULL) {
        return false;
    }
    text = (struct rb_out){ .max = FILE_BYTES_MAX };
    text.indent = 1;
    rb_json_object(&text);
    for (size_t i = 0; i < count; i++) {
        write_entry(&text, entries[i], packed);
    }
    rb_json_object_end(&text);
    free(packed);
    (void)snprintf(path, sizeof(path), "%s/" FILE_NAME, directory);
    errno = ENOMEM;
    bool written = !text.failed && rb_folders_make(directory, 0700, &made_len) &&
                   rb_ocsp_file_replace(path, rb_out_slice(&text));
    rb_out_deinit(&text); /* free() keeps errno */
    return written;
}
