/* config_values.c - reads one typed value: errors with their place, numbers, texts, durations,
 * addresses.
 *
 * 1. A reader that returns false has added an error; its output is unchanged then.
 * 2. Texts that are kept are copied into the policy's arena, each with a NUL behind it; a zero byte
 *    inside is an error.
 */
#include "server/config/config_load.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/number.h"
#include "base/utf8.h"
#include "json/write.h"

#define WORD_SHOWN_MAX 1024   /* of a message: longer runs without a blank lose their middle */
#define REASON_SHOWN_MAX 3072 /* so that one message with the longest path has room */

/* ------------------------------------------------------------------ messages */

/**
 * Removes the middle of text[begin..end) and keeps beginning and end. Returns the number of bytes
 * removed.
 */
static size_t take_middle(char *text, size_t begin, size_t end, size_t left)
{
    static const char dots[] = "...";
    size_t from = rb_utf8_boundary(text, begin + left / 2),
           to = rb_utf8_boundary(text, end - left / 2);
    memcpy(text + from, dots, sizeof(dots) - 1);
    from += sizeof(dots) - 1;
    memmove(text + from, text + to, strlen(text + to) + 1);
    return to - from;
}

/** Shortens long values in their middle, not the words of the reason around them. */
static void shorten(char *text)
{
    for (size_t begin = 0; text[begin] != 0;) {
        size_t len = strcspn(text + begin, " ");
        if (len > WORD_SHOWN_MAX) {
            len -= take_middle(text, begin, begin + len, WORD_SHOWN_MAX - 8);
        }
        begin += len + (text[begin + len] == ' ');
    }
    if (strlen(text) > REASON_SHOWN_MAX) {
        (void)take_middle(text, 0, strlen(text), REASON_SHOWN_MAX - 8);
    }
}

__attribute__((format(printf, 4, 0))) static void add_message(struct rb_load *load,
                                                              struct rb_load_messages *messages,
                                                              const struct rb_conf_entry *entry,
                                                              const char *format, va_list args)
{
    char *what = NULL;
    messages->count++;
    if (vasprintf(&what, format, args) < 0) {
        load->out_of_memory = true;
        return;
    }
    for (char *at = what; *at != 0; at++) { /* names from the text may hold any byte */
        *at = (unsigned char)*at < ' ' || *at == 0x7f ? '?' : *at;
    }
    shorten(what);
    size_t room = sizeof(messages->text) - messages->len;
    int len = messages->left_out > 0
                  ? -1
                  : snprintf(messages->text + messages->len, room, "%s:%u:%u: %s\n", entry->path,
                             entry->line, entry->column, what);
    free(what);
    if (len < 0 || (size_t)len + 64 > room) {
        messages->text[messages->len] = 0;
        messages->left_out++;
        return;
    }
    messages->len += (size_t)len;
}

bool rb_load_error(struct rb_load *load, const struct rb_conf_entry *entry, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    add_message(load, &load->errors, entry, format, args);
    va_end(args);
    return false;
}

void rb_load_warning(struct rb_load *load, const struct rb_conf_entry *entry, const char *format,
                     ...)
{
    va_list args;
    va_start(args, format);
    add_message(load, &load->warnings, entry, format, args);
    va_end(args);
}

void rb_load_refuse(struct rb_load *load, const struct rb_conf_entry *entry)
{
    rb_load_error(load, entry, "option \"%.*s\" is not supported by ringbus", RB_KEY(entry));
}

void rb_load_no_effect(struct rb_load *load, const struct rb_conf_entry *entry, const char *why)
{
    struct rb_config_lists *lists = load->lists;
    bool known = false;
    for (uint32_t i = 0; i < lists->tuning_count; i++) {
        known |= rb_slice_equal_fold(entry->key, rb_slice_text(lists->tuning[i].name));
    }
    if (!known && lists->tuning_count < RB_CONFIG_TUNING_MAX) {
        lists->tuning[lists->tuning_count].name = (const char *)rb_load_copy(load, entry->key).ptr;
        lists->tuning[lists->tuning_count++].why = why;
    }
}

void rb_load_tuning(struct rb_load *load, const struct rb_conf_entry *entry)
{
    rb_load_no_effect(load, entry, "it only tunes nats-server");
}

const char *rb_load_suggest(struct rb_load *load, const struct rb_conf_entry *entry,
                            const struct rb_option *options, const char *names)
{
    struct rb_suggestion suggestion = { .given = entry->key };
    if (load->errors.left_out + load->warnings.left_out > 0) {
        return ""; /* a file may have a million unknown keys */
    }
    rb_suggestion_offer(&suggestion, names);
    for (; options != NULL && options->names != NULL; options++) {
        rb_suggestion_offer(&suggestion, options->names);
    }
    return rb_suggestion_text(&suggestion, "", load->suggestion);
}

void rb_load_unknown(struct rb_load *load, const struct rb_conf_entry *entry,
                     const struct rb_option *options, const char *names)
{
    if (!entry->is_variable) {
        uint8_t shown[128];
        size_t len = rb_format_quoted(shown, sizeof(shown), entry->key);
        rb_load_error(load, entry, "unknown field \"%.*s\"%s", (int)len, (const char *)shown,
                      rb_load_suggest(load, entry, options, names));
    }
}

const char *rb_load_show(const struct rb_conf_value *value, char out[RB_SHOWN_MAX])
{
    if (value->kind == RB_CONF_TEXT) {
        uint8_t quoted[48];
        size_t len = rb_format_quoted(quoted, sizeof(quoted), value->text);
        snprintf(out, RB_SHOWN_MAX, "%.*s", (int)len, (const char *)quoted);
    } else if (value->kind == RB_CONF_INT) {
        snprintf(out, RB_SHOWN_MAX, "%lld", (long long)value->integer);
    } else if (value->kind == RB_CONF_FLOAT) {
        snprintf(out, RB_SHOWN_MAX, "%g", value->real);
    } else if (value->kind == RB_CONF_BOOL) {
        snprintf(out, RB_SHOWN_MAX, "%s", value->boolean ? "true" : "false");
    } else {
        snprintf(out, RB_SHOWN_MAX, "%s", rb_conf_kind_text(value->kind));
    }
    return out;
}

/* ------------------------------------------------------------------ memory */

void *rb_load_take(struct rb_load *load, size_t bytes)
{
    void *ptr = rb_arena_take(load->arena, bytes == 0 ? 1 : bytes);
    load->out_of_memory |= ptr == NULL;
    return ptr;
}

struct rb_slice rb_load_copy(struct rb_load *load, struct rb_slice text)
{
    char *copy = rb_arena_copy(load->arena, text);
    load->out_of_memory |= copy == NULL;
    return copy == NULL ? RB_S("") : rb_slice_of(copy, text.len);
}

struct rb_conf_entry rb_load_item(const struct rb_conf_entry *array,
                                  const struct rb_conf_item *item)
{
    return (struct rb_conf_entry){ .key = array->key,
                                   .value = item->value,
                                   .path = item->path,
                                   .line = item->line,
                                   .column = item->column };
}

/* ------------------------------------------------------------------ simple values */

static const char *kind_word(enum rb_conf_kind kind)
{
    static const char *const words[] = {
        [RB_CONF_BOOL] = "true or false", [RB_CONF_INT] = "a whole number",
        [RB_CONF_FLOAT] = "a fraction",   [RB_CONF_TIME] = "a date",
        [RB_CONF_TEXT] = "a text",        [RB_CONF_ARRAY] = "a list",
        [RB_CONF_MAP] = "a block",
    };
    return words[kind];
}

static const char *cure_of(const struct rb_conf_value *value, enum rb_conf_kind wanted)
{
    if (value->kind != RB_CONF_TEXT) {
        bool simple = value->kind != RB_CONF_ARRAY && value->kind != RB_CONF_MAP;
        return simple && wanted == RB_CONF_TEXT ? "; put it in quotes" : "";
    }
    struct rb_slice text = value->text;
    int64_t size;
    if (wanted == RB_CONF_INT && rb_typed_size(text, &size) == NULL && size >= 0 &&
        !rb_parse_size(text, &size)) {
        return "; write it without fraction or blank and without quotes";
    }
    bool fits = wanted == RB_CONF_INT
                    ? text.len > 0 && strchr("-0123456789", text.ptr[0]) != NULL &&
                          memchr(text.ptr, ':', text.len) == NULL
                    : wanted == RB_CONF_BOOL && (rb_slice_equal_fold(text, RB_S("true")) ||
                                                 rb_slice_equal_fold(text, RB_S("false")));
    return fits ? "; write it without quotes" : "";
}

/* The value is not shown: it may be a secret. */
bool rb_load_kind(struct rb_load *load, const struct rb_conf_entry *entry, enum rb_conf_kind kind)
{
    if (entry->value->kind != kind) {
        return rb_load_error(load, entry, "\"%.*s\" takes %s, not %s%s", RB_KEY(entry),
                             kind_word(kind), kind_word(entry->value->kind),
                             cure_of(entry->value, kind));
    }
    return true;
}

bool rb_load_expect(struct rb_load *load, const struct rb_conf_entry *entry, enum rb_conf_kind kind,
                    const char *words)
{
    return entry->value->kind == kind ||
           rb_load_error(load, entry, "%s %s", words, rb_conf_kind_text(entry->value->kind));
}

bool rb_load_expect_shown(struct rb_load *load, const struct rb_conf_entry *entry,
                          enum rb_conf_kind kind, const char *words)
{
    char shown[RB_SHOWN_MAX];
    return entry->value->kind == kind ||
           rb_load_error(load, entry, "%s %s", words, rb_load_show(entry->value, shown));
}

bool rb_load_bool(struct rb_load *load, const struct rb_conf_entry *entry, bool *ret_value)
{
    if (!rb_load_kind(load, entry, RB_CONF_BOOL)) {
        return false;
    }
    *ret_value = entry->value->boolean;
    return true;
}

bool rb_load_int(struct rb_load *load, const struct rb_conf_entry *entry, int64_t *ret_value)
{
    if (!rb_load_kind(load, entry, RB_CONF_INT)) {
        return false;
    }
    *ret_value = entry->value->integer;
    return true;
}

bool rb_load_size(struct rb_load *load, const struct rb_conf_entry *entry, int64_t max,
                  int64_t *ret_value)
{
    int64_t value;
    if (!rb_load_int(load, entry, &value)) {
        return false;
    }
    if (value < 0 || value > max) {
        return rb_load_error(load, entry, "%.*s value %s", RB_KEY(entry),
                             value < 0 ? "can not be negative" : "is too big");
    }
    *ret_value = value;
    return true;
}

static bool is_plain(struct rb_load *load, const struct rb_conf_entry *entry, struct rb_slice text)
{
    if (text.len > 0 && memchr(text.ptr, 0, text.len) != NULL) {
        return rb_load_error(load, entry, "%.*s contains a zero byte", RB_KEY(entry));
    }
    return true;
}

static bool copy_bounded(struct rb_load *load, const struct rb_conf_entry *entry,
                         struct rb_slice text, char *out, size_t cap)
{
    if (text.len >= cap) {
        rb_load_error(load, entry, "%.*s is longer than %zu bytes", RB_KEY(entry), cap - 1);
        return false;
    }
    if (!is_plain(load, entry, text)) {
        return false;
    }
    if (text.len > 0) {
        memcpy(out, text.ptr, text.len);
    }
    out[text.len] = 0;
    return true;
}

bool rb_load_text(struct rb_load *load, const struct rb_conf_entry *entry, char *out, size_t cap)
{
    return rb_load_kind(load, entry, RB_CONF_TEXT) &&
           copy_bounded(load, entry, entry->value->text, out, cap);
}

bool rb_load_slice(struct rb_load *load, const struct rb_conf_entry *entry,
                   struct rb_slice *ret_text)
{
    if (!rb_load_kind(load, entry, RB_CONF_TEXT) || !is_plain(load, entry, entry->value->text)) {
        return false;
    }
    *ret_text = rb_load_copy(load, entry->value->text);
    return true;
}

void rb_load_passwords(struct rb_load *load, const struct rb_conf_entry *entry,
                       struct rb_slice *ret_first, struct rb_slice *ret_second)
{
    const char **texts;
    uint32_t count;
    if (!rb_load_strings(load, entry, &texts, &count)) {
        return;
    }
    if (entry->value->kind == RB_CONF_ARRAY &&
        (count == 0 || count > 2 || texts[0][0] == '\0' || texts[count - 1][0] == '\0')) {
        rb_load_error(load, entry, "a list of passwords needs one or two, and none that is empty");
        return;
    }
    *ret_first = rb_slice_text(texts[0]);
    *ret_second = count == 2 ? rb_slice_text(texts[1]) : RB_S("");
}

bool rb_load_strings(struct rb_load *load, const struct rb_conf_entry *entry,
                     const char ***ret_strings, uint32_t *ret_count)
{
    uint32_t count = entry->value->kind == RB_CONF_ARRAY ? entry->value->count : 1, at = 0;
    const char **strings = rb_load_take(load, count * sizeof(*strings));
    struct rb_slice text;
    if (strings == NULL) {
        return false;
    }
    if (entry->value->kind != RB_CONF_ARRAY) {
        if (!rb_load_slice(load, entry, &text)) {
            return false;
        }
        strings[at++] = (const char *)text.ptr;
    } else {
        RB_CONF_EACH_ITEM (i, entry->value) {
            struct rb_conf_entry item = rb_load_item(entry, i);
            if (!rb_load_slice(load, &item, &text)) {
                return false;
            }
            strings[at++] = (const char *)text.ptr;
        }
    }
    *ret_strings = strings;
    *ret_count = at;
    return true;
}

bool rb_load_percent_text(struct rb_slice text, int64_t *ret_percent)
{
    size_t len = text.len > 0 && text.ptr[text.len - 1] == '%' ? text.len - 1 : text.len;
    uint64_t value;
    if (!rb_slice_decimal(rb_slice_of(text.ptr, len), 9, &value)) {
        return false;
    }
    *ret_percent = (int64_t)value;
    return true;
}

/* ------------------------------------------------------------------ durations */

bool rb_load_duration_text(struct rb_load *load, const struct rb_conf_entry *entry, bool named,
                           int64_t *ret_ns)
{
    char text[RB_CONFIG_TEXT_MAX], problem[256];
    if (!rb_load_text(load, entry, text, sizeof(text))) {
        return false;
    }
    if (rb_duration_read(rb_slice_text(text), ret_ns, problem, sizeof(problem))) {
        return true;
    }
    return named ? rb_load_error(load, entry, "error parsing %.*s: %s", RB_KEY(entry), problem)
                 : rb_load_error(load, entry, "%s", problem);
}

bool rb_load_duration(struct rb_load *load, const struct rb_conf_entry *entry, uint64_t unset_ns,
                      uint64_t *ret_ns)
{
    int64_t ns = 0, seconds;
    if (entry->value->kind == RB_CONF_TEXT) {
        if (!rb_load_duration_text(load, entry, true, &ns)) {
            return false;
        }
    } else {
        rb_load_warning(load, entry,
                        "invalid use of field \"%.*s\": %.*s should be converted to a duration"
                        "; put it in quotes with its unit, as in \"2m\"",
                        RB_KEY(entry), RB_KEY(entry));
        if (!rb_load_int(load, entry, &seconds)) {
            return false;
        }
        if (ckd_mul(&ns, seconds, RB_SECOND_NS)) {
            return rb_load_error(load, entry, "%.*s value is too big", RB_KEY(entry));
        }
    }
    if (ns < 0) {
        return rb_load_error(load, entry, "%.*s value can not be negative", RB_KEY(entry));
    }
    *ret_ns = ns == 0 ? unset_ns : (uint64_t)ns;
    return true;
}

/** Reads seconds as they were written, and as text for the warning. */
static bool read_seconds(struct rb_load *load, const struct rb_conf_entry *entry, const char *what,
                         double *ret_seconds, char *shown, size_t shown_cap)
{
    char text[RB_CONFIG_TEXT_MAX], problem[256];
    int64_t ns;
    switch (entry->value->kind) {
    case RB_CONF_INT:
        *ret_seconds = (double)entry->value->integer;
        snprintf(shown, shown_cap, "%" PRId64, entry->value->integer);
        return true;
    case RB_CONF_FLOAT:
        *ret_seconds = entry->value->real;
        snprintf(shown, shown_cap, "%g", entry->value->real);
        return true;
    case RB_CONF_TEXT:
        if (!rb_load_text(load, entry, text, sizeof(text))) {
            return false;
        }
        if (!rb_duration_read(rb_slice_text(text), &ns, problem, sizeof(problem))) {
            return rb_load_error(load, entry, "%s, 'timeout' %s", what, problem);
        }
        *ret_seconds = (double)ns / 1e9;
        snprintf(shown, shown_cap, "%.63s", text);
        return true;
    default:
        return rb_load_error(load, entry, "%s, 'timeout' wrong type", what);
    }
}

bool rb_load_timeout(struct rb_load *load, const struct rb_conf_entry *entry, const char *what,
                     bool warn_long, int64_t *ret_ns)
{
    char shown[64];
    double seconds = 0;
    if (!read_seconds(load, entry, what, &seconds, shown, sizeof(shown))) {
        return false;
    }
    if (!(seconds >= 0 && seconds < 1e9)) {
        return rb_load_error(load, entry, "%.*s value %s", RB_KEY(entry),
                             seconds < 0 ? "can not be negative" : "is too big");
    }
    if (warn_long && seconds > 60) {
        rb_load_warning(load, entry,
                        "invalid use of field \"%.*s\": timeout of %s (%f seconds) is high, "
                        "consider keeping it under 60 seconds. possibly caused by unquoted "
                        "duration; use '1m' instead of 1m, for example",
                        RB_KEY(entry), shown, seconds);
    }
    *ret_ns = (int64_t)(seconds * 1e9);
    return true;
}

/* ------------------------------------------------------------------ addresses */

bool rb_config_split_host_port(const char *text, struct rb_slice *ret_host, const char **ret_port)
{
    const char *colon = strrchr(text, ':');
    if (colon == NULL) {
        return false;
    }
    *ret_host = rb_slice_of(text, (size_t)(colon - text));
    *ret_port = colon + 1;
    if (text[0] == '[') {
        bool closed = colon > text && colon[-1] == ']';
        *ret_host = rb_slice_of(text + 1, closed ? (size_t)(colon - text) - 2 : 0);
        return closed && memchr(ret_host->ptr, ']', ret_host->len) == NULL;
    }
    return memchr(text, ':', ret_host->len) == NULL && strpbrk(text, "[]") == NULL;
}

bool rb_config_parse_port(const char *text, int64_t *ret_port)
{
    char *end;
    size_t digits = strspn(text + (*text == '-'), "0123456789");
    if (digits == 0 || digits > 9) {
        return false;
    }
    *ret_port = strtoll(text, &end, 10);
    return *end == 0;
}

bool rb_config_is_advertisable(const char *text)
{
    struct rb_slice host = rb_slice_text(text);
    const char *port_text;
    int64_t port = 0;
    if (strchr(text, ':') == NULL) {
        return strchr(text, ' ') == NULL; /* the port is the server's own */
    }
    return rb_config_split_host_port(text, &host, &port_text) &&
           rb_config_parse_port(port_text, &port) && host.len > 0 && port >= 0 &&
           port <= UINT16_MAX;
}

static bool take_port(struct rb_load *load, const struct rb_conf_entry *entry, int64_t port,
                      int32_t *ret_port)
{
    if (port < -1 || port > UINT16_MAX) {
        return rb_load_error(load, entry, "port %" PRId64 " is not between -1 and 65535", port);
    }
    *ret_port = (int32_t)port;
    return true;
}

bool rb_load_port(struct rb_load *load, const struct rb_conf_entry *entry, int32_t *ret_port)
{
    int64_t port;
    return rb_load_int(load, entry, &port) && take_port(load, entry, port, ret_port);
}

bool rb_load_listen(struct rb_load *load, const struct rb_conf_entry *entry, char *host,
                    size_t host_cap, int32_t *ret_port)
{
    char text[RB_CONFIG_TEXT_MAX + 16];
    struct rb_slice host_text;
    const char *port_text;
    int64_t port;
    if (entry->value->kind == RB_CONF_INT) {
        return take_port(load, entry, entry->value->integer, ret_port);
    }
    if (!rb_load_expect(load, entry, RB_CONF_TEXT, "expected port or host:port, got")) {
        return false;
    }
    if (!rb_load_text(load, entry, text, sizeof(text))) {
        return false;
    }
    if (!rb_config_split_host_port(text, &host_text, &port_text)) {
        return rb_load_error(load, entry, "could not parse address string \"%s\"", text);
    }
    if (!rb_config_parse_port(port_text, &port)) {
        return rb_load_error(load, entry, "could not parse port \"%s\"", port_text);
    }
    return take_port(load, entry, port, ret_port) &&
           copy_bounded(load, entry, host_text.len == 0 ? RB_S("0.0.0.0") : host_text, host,
                        host_cap);
}

/* ------------------------------------------------------------------ sizes */

/** Reads "5G", "100M": powers of 1024. Returns NULL, or the error in Go's words. */
static const char *read_suffixed(struct rb_slice text, int64_t *ret_bytes, char problem[160])
{
    static const char suffixes[] = "KMGT";
    char digits[32], *end = digits;
    int64_t number = 0;
    bool fits = text.len - 1 < sizeof(digits);
    if (fits) {
        memcpy(digits, text.ptr, text.len - 1);
        digits[text.len - 1] = 0;
        number = strtoll(digits, &end, 10);
    }
    if (!fits || end == digits || *end != 0 || strchr(" \t", digits[0]) != NULL) {
        snprintf(problem, 160, "strconv.ParseInt: parsing \"%.*s\": invalid syntax",
                 (int)(text.len - 1 < 64 ? text.len - 1 : 64), (const char *)text.ptr);
        return problem;
    }
    const char *suffix = strchr(suffixes, text.ptr[text.len - 1]);
    if (suffix == NULL || *suffix == 0) {
        return "sizes defined as strings must end in K, M, G, T";
    }
    if (ckd_mul(ret_bytes, number, INT64_C(1) << (10 * (suffix - suffixes + 1)))) {
        return "is too big";
    }
    return NULL;
}

bool rb_load_storage(struct rb_load *load, const struct rb_conf_entry *entry, const char *name,
                     int64_t *ret_bytes)
{
    const struct rb_conf_value *value = entry->value;
    char problem[160];
    if (value->kind == RB_CONF_INT) {
        *ret_bytes = value->integer;
        return true;
    }
    if (value->kind != RB_CONF_TEXT) {
        return rb_load_error(load, entry, "%s must be int64 or string", name);
    }
    if (value->text.len == 0) {
        *ret_bytes = 0;
        return true;
    }
    const char *wrong = read_suffixed(value->text, ret_bytes, problem);
    if (wrong != NULL) {
        rb_load_error(load, entry, "%s %s%s", name, wrong,
                      wrong == problem ? "; write a size as in 10GB, without quotes" : "");
    }
    return wrong == NULL;
}

/* ------------------------------------------------------------------ ringbus's own options */

bool rb_load_typed(struct rb_load *load, const struct rb_conf_entry *entry, rb_typed_reader *read,
                   const char *what, int64_t *ret_value)
{
    const struct rb_conf_value *const value = entry->value;
    char shown[RB_SHOWN_MAX];
    if (value->kind == RB_CONF_INT) {
        return rb_load_int(load, entry, ret_value);
    }
    const char *const why = value->kind == RB_CONF_TEXT    ? read(value->text, ret_value)
                            : value->kind == RB_CONF_FLOAT ? "has a fraction without a unit"
                                                           : "is no number";
    return why == NULL || rb_load_error(load, entry, "%.*s must be %s, but \"%s\" %s",
                                        RB_KEY(entry), what, rb_load_show(value, shown), why);
}

bool rb_load_own_size(struct rb_load *load, const struct rb_conf_entry *entry, int64_t *ret_bytes)
{
    return rb_load_typed(load, entry, rb_typed_size, "a size such as 10GB", ret_bytes);
}

bool rb_load_own_duration(struct rb_load *load, const struct rb_conf_entry *entry, uint64_t *ret_ns)
{
    int64_t ns = 0;
    if (entry->value->kind == RB_CONF_INT) {
        return rb_load_duration(load, entry, 0, ret_ns);
    }
    if (!rb_load_typed(load, entry, rb_typed_duration, "a duration such as \"30s\"", &ns)) {
        return false;
    }
    *ret_ns = (uint64_t)ns;
    return true;
}
