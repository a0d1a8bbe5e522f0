/* bug_report.c - the file of "ringbus --diagnose FILE".
 *
 * The servers' answers keep their numbers and truth values. A text stays only under a key of `safe_keys`, so whatever a
 * later release adds to the monitor's documents is left out. A finding's cause ends before the details that it quotes
 * (findings.h, invariant 4).
 */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "server/diagnose/diagnose_inside.h"

#define FIRST_BYTES "{\n \"ringbus_report\""

static const char *const safe_keys[] = {
    /* the program and its machine */
    "ringbus_version", "version", "go", "kernel", "machine", "transport", "file_system",
    /* names */
    "name", "server_name", "server_id", "remote_name", "cluster", "leader", "domain", "account",
    "stream", "stream_name", "consumer", "durable_name",
    /* times */
    "now", "start", "uptime", "config_load_time", "created", "first_ts", "last_ts", "last_active",
    "rtt", "idle", "pause_until", "opt_start_time",
    /* options that have a fixed set of values */
    "storage", "retention", "discard", "compression", "persist_mode", "deliver_policy",
    "ack_policy", "replay_policy", "priority_policy",
    /* findings */
    "kind", "severity", "caused_by", "about", "cause", "advice", "problem"
};
/* Users choose the keys in these objects. */
static const char *const users_keys[] = { "metadata", "subjects", "headers" };

static bool is_among(const char *const *keys, size_t count, const char *key)
{
    return rb_texts_have(keys, count, rb_slice_text(key));
}

static void cut_details(json_t *cause)
{
    const char *const text = json_string_value(cause);
    size_t len = 0;
    while (text[len] != '\0' && !((text[len] == ':' || text[len] == ';') && text[len + 1] == ' ')) {
        len++;
    }
    (void)json_string_setn_nocheck(cause, text, len);
}

/* Removes from `value` what is not safe. False: nothing of it is left. The parser has bounded the depth. */
static bool keep_safe(const char *key, json_t *value) /* NOLINT(misc-no-recursion) */
{
    if (is_among(users_keys, sizeof(users_keys) / sizeof(users_keys[0]), key)) {
        return false;
    }
    if (json_is_string(value)) {
        if (strcmp(key, "cause") == 0) {
            cut_details(value);
        }
        return json_string_length(value) > 0 &&
               is_among(safe_keys, sizeof(safe_keys) / sizeof(safe_keys[0]), key);
    }
    for (size_t i = json_array_size(value); i-- > 0;) {
        if (!keep_safe(key, json_array_get(value, i))) {
            (void)json_array_remove(value, i);
        }
    }
    for (void *at = json_object_iter(value), *next; at != NULL; at = next) {
        next = json_object_iter_next(value, at);
        if (!keep_safe(json_object_iter_key(at), json_object_iter_value(at))) {
            (void)json_object_del(value, json_object_iter_key(at));
        }
    }
    return json_is_array(value) ? json_array_size(value) > 0 : true;
}

/* The name may be a slip, as in "--diagnose ringbus.conf". */
static bool may_replace(int fd)
{
    char first[sizeof(FIRST_BYTES) - 1];
    const ssize_t len = pread(fd, first, sizeof(first), 0);
    return len == 0 || (len < 0 && errno == ESPIPE) ||
           (len == (ssize_t)sizeof(first) && memcmp(first, FIRST_BYTES, sizeof(first)) == 0 &&
            ftruncate(fd, 0) == 0);
}

const char *rb_bug_report_write(json_t *answers, const char *path)
{
    (void)keep_safe("", answers);
    const int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    FILE *const file = fd < 0 ? NULL : fdopen(fd, "w");
    if (file == NULL) {
        const int failure = errno;
        (void)(fd < 0 || close(fd));
        return strerror(failure);
    }
    json_t *const report = json_pack("{sisO}", "ringbus_report", 1, "asked", answers);
    const char *why = !may_replace(fd) ? "the file exists, and is no earlier report"
                      : json_dumpf(report, file, JSON_INDENT(1)) != 0 || fputc('\n', file) == EOF
                          ? strerror(errno)
                          : NULL;
    json_decref(report);
    if (fclose(file) != 0 && why == NULL) {
        why = strerror(errno);
    }
    return why;
}
