/* bug_report.c - the file of "ringbus --diagnose FILE".
 *
 * The servers' answers keep their numbers and truth values. A text stays only under a key of `safe_keys`, so whatever a
 * later release adds to the monitor's documents is left out. A finding's cause ends before the details that it quotes
 * (findings.h, invariant 4).
 */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/number.h"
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

static size_t len_without_details(const char *cause)
{
    size_t len = 0;
    while (cause[len] != '\0' &&
           !((cause[len] == ':' || cause[len] == ';') && cause[len + 1] == ' ')) {
        len++;
    }
    return len;
}

/* A URL at the end of a cause keeps its scheme, host and port: a user's name or a path may be a secret. */
static json_t *copy_cause(const char *cause)
{
    const char *const end = cause + len_without_details(cause);
    const char *const slashes = memmem(cause, (size_t)(end - cause), "//", 2);
    if (slashes == NULL) {
        return json_stringn(cause, (size_t)(end - cause));
    }
    const char *const at = memrchr(slashes, '@', (size_t)(end - slashes));
    const char *const host = at != NULL ? at + 1 : slashes + 2;
    return json_sprintf("%.*s%.*s", (int)(slashes + 2 - cause), cause,
                        (int)rb_min(strcspn(host, "/?#"), (size_t)(end - host)), host);
}

static json_t *copy_scalar(const char *key, const json_t *value)
{
    const char *const text = json_string_value(value);
    const double number = json_real_value(value);
    if (text != NULL) {
        if (text[0] == '\0' ||
            !is_among(safe_keys, sizeof(safe_keys) / sizeof(safe_keys[0]), key)) {
            return NULL;
        }
        return strcmp(key, "cause") == 0 ? copy_cause(text) : json_string(text);
    }
    return json_is_real(value) && number > -1e18 && number < 1e18 &&
                   number == (double)(json_int_t)number
               ? json_integer((json_int_t)number)
               : json_deep_copy(value);
}

/* Returns what is safe of `value`; NULL: nothing. The parser has bounded the depth. */
static json_t *copy_safe(const char *key, json_t *value) /* NOLINT(misc-no-recursion) */
{
    if (is_among(users_keys, sizeof(users_keys) / sizeof(users_keys[0]), key)) {
        return NULL;
    }
    if (!json_is_array(value) && !json_is_object(value)) {
        return copy_scalar(key, value);
    }
    json_t *const copy = json_is_array(value) ? json_array() : json_object();
    /* Both calls ignore NULL. */
    for (size_t i = 0; i < json_array_size(value); i++) {
        (void)json_array_append_new(copy, copy_safe(key, json_array_get(value, i)));
    }
    for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at)) {
        const char *const member = json_object_iter_key(at);
        (void)json_object_set_new(copy, member, copy_safe(member, json_object_iter_value(at)));
    }
    if (json_array_size(copy) < json_array_size(value) && json_array_size(copy) == 0) {
        json_decref(copy); /* an empty list would be a wrong one */
        return NULL;
    }
    return copy;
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
    const int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    FILE *const file = fd < 0 ? NULL : fdopen(fd, "w");
    if (file == NULL) {
        const int failure = errno;
        (void)(fd < 0 || close(fd));
        return strerror(failure);
    }
    json_t *const report =
        json_pack("{siso}", "ringbus_report", 1, "asked", copy_safe("", answers));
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
