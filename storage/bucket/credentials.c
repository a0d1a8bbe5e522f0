/* credentials.c - reads a file of profiles:
 *
 *   [default]
 *   aws_access_key_id = ...
 *
 * Amazon's tools differ, and this reads what one of them reads: a colon as the CLI, quotes and comments as the SDK for Go.
 */
#include "storage/bucket/credentials.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <openssl/crypto.h>

#include "base/ascii.h"

#define CREDENTIALS_FILE_MAX (1u << 20)

bool rb_s3_reject(char error[RB_S3_ERROR_MAX], const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(error, RB_S3_ERROR_MAX, format, args);
    va_end(args);
    return false;
}

static bool is_visible_ascii(const char *text)
{
    while (*text > ' ' && *text < 0x7f) {
        text++;
    }
    return *text == '\0';
}

bool rb_s3_credentials_check(const struct rb_s3_credentials *credentials,
                             char error[RB_S3_ERROR_MAX])
{
    if (credentials->access_key[0] == '\0' || credentials->secret_key[0] == '\0') {
        return rb_s3_reject(error, "the %s key is missing",
                            credentials->access_key[0] == '\0' ? "access" : "secret");
    }
    return (is_visible_ascii(credentials->access_key) &&
            is_visible_ascii(credentials->session_token)) ||
           rb_s3_reject(
               error, "the access key or session token has a character that is not visible ASCII");
}

struct profile_field {
    const char *name;
    char *text; /* NULL: none */
    size_t cap;
};

/* The token's old name yields to the new one. */
static struct profile_field find_field(struct rb_s3_source *source, struct rb_slice name)
{
    char *const token = source->keys.session_token;
    const struct profile_field fields[] = {
        { "aws_access_key_id", source->keys.access_key, sizeof(source->keys.access_key) },
        { "aws_secret_access_key", source->keys.secret_key, sizeof(source->keys.secret_key) },
        { "aws_session_token", token, sizeof(source->keys.session_token) },
        { "aws_security_token", token[0] == '\0' ? token : nullptr,
          sizeof(source->keys.session_token) },
        { "credential_process", source->command, sizeof(source->command) },
        { "web_identity_token_file", source->token_file, sizeof(source->token_file) },
        { "role_arn", source->role, sizeof(source->role) },
        { "role_session_name", source->session, sizeof(source->session) },
    };
    for (size_t i = 0; i < _Countof(fields); i++) {
        if (rb_slice_equal_fold(name, rb_slice_text(fields[i].name))) {
            return fields[i];
        }
    }
    return (struct profile_field){};
}

/* Splits off what precedes the first of `separators`, without blanks. False: there is none, and `rest` is left empty. */
static bool split_at_any(struct rb_slice *rest, const char *separators, struct rb_slice *ret_part)
{
    size_t len = 0;
    while (len < rest->len && strchr(separators, rest->ptr[len]) == NULL) {
        len++;
    }
    const bool found = len < rest->len;
    *ret_part = rb_slice_trim(rb_slice_of(rest->ptr, len), rb_is_blank);
    *rest = rb_slice_of(rest->ptr + len + found, rest->len - len - found);
    return found;
}

static bool is_comment(struct rb_slice text)
{
    return rb_slice_starts(text, RB_S("#")) || rb_slice_starts(text, RB_S(";"));
}

/* Takes quotes and a comment off `value`. Returns what is wrong with it; NULL: nothing. */
static const char *bare_value(struct rb_slice *value)
{
    struct rb_slice rest = rb_slice_trim(*value, rb_is_blank);
    if (rb_slice_starts(rest, RB_S("\"")) || rb_slice_starts(rest, RB_S("'"))) {
        const char quote[] = { (char)rest.ptr[0], '\0' };
        rest = rb_slice_of(rest.ptr + 1, rest.len - 1);
        if (!split_at_any(&rest, quote, value)) {
            return "has a quote that is not closed";
        }
        rest = rb_slice_trim(rest, rb_is_blank);
        return rest.len == 0 || is_comment(rest) ? NULL : "has text behind its closing quote";
    }
    if (rb_slice_starts(rest, RB_S("\xe2\x80")) || rb_slice_starts(rest, RB_S("\xc2\xa0")) ||
        rb_slice_ends(rest, RB_S("\xc2\xa0"))) {
        return "has a typographic quote or blank";
    }
    size_t len = 0;
    while (len < rest.len && !(rb_is_blank(rest.ptr[len]) &&
                               is_comment(rb_slice_of(rest.ptr + len + 1, rest.len - len - 1)))) {
        len++;
    }
    *value = rb_slice_trim(rb_slice_of(rest.ptr, len), rb_is_blank);
    return NULL;
}

struct profile_reader {
    struct rb_slice profile;
    struct rb_s3_source *source;
    uint32_t line;
    bool inside, found;
    const char *hint; /* the first likely cause, should the profile or its keys be missing */
    uint32_t hint_line;
    struct rb_slice unsupported; /* the first such setting */
};

static void note_hint(struct profile_reader *reader, const char *hint)
{
    if (reader->hint == NULL) {
        reader->hint = hint;
        reader->hint_line = reader->line;
    }
}

/* `rest` follows the "[". */
static void read_section(struct profile_reader *reader, struct rb_slice rest)
{
    struct rb_slice name, word;
    (void)split_at_any(&rest, "]", &name);
    rest = name;
    const bool has_word = split_at_any(&rest, " \t", &word) &&
                          rb_slice_equal(word, RB_S("profile")) &&
                          rb_slice_equal(rb_slice_trim(rest, rb_is_blank), reader->profile);
    reader->inside =
        rb_slice_equal(name, reader->profile) || (has_word && reader->source->is_config);
    if (reader->inside && !reader->found) {
        reader->found = true;
        reader->hint = nullptr;
    } else if (!reader->found && rb_slice_equal_fold(name, reader->profile)) {
        note_hint(reader, "has its name in another letter case");
    } else if (!reader->found && has_word) {
        note_hint(reader, "has the word \"profile\", which belongs only in ~/.aws/config");
    }
}

static bool read_setting(struct profile_reader *reader, struct rb_slice value, char *error)
{
    static const char *const unsupported[] = { "source_profile", "credential_source",
                                               "mfa_serial",     "sso_session",
                                               "sso_start_url",  "login_session" };
    struct rb_slice name;
    const bool has_value = split_at_any(&value, "=:", &name);
    const struct profile_field field = find_field(reader->source, name);
    if (rb_slice_starts(name, RB_S("export ")) && (reader->inside || !reader->found)) {
        note_hint(reader, "is a shell's \"export\", which belongs in the server's environment");
    } else if (!reader->inside) {
        return true;
    } else if (!has_value) {
        note_hint(reader, "has no \"=\"");
    } else if (field.text != nullptr) {
        value = rb_slice_trim(value, rb_is_blank);
        /* A command's quotes and comments are for the shell. */
        const char *const why =
            field.text == reader->source->command ? nullptr : bare_value(&value);
        (void)snprintf(field.text, field.cap, "%.*s", RB_S_ARG(value));
        return why != nullptr
                   ? rb_s3_reject(error, "line %u %s", reader->line, why)
                   : value.len < field.cap || rb_s3_reject(error, "%.*s is longer than %zu bytes",
                                                           RB_S_ARG(name), field.cap - 1);
    } else if (reader->unsupported.len == 0 &&
               rb_texts_have_fold(unsupported, _Countof(unsupported), name)) {
        reader->unsupported = name;
    }
    return true;
}

/* Keys must not stand in for a role, which has other rights. */
static enum rb_s3_search choose_kind(const struct profile_reader *reader, char *error)
{
    struct rb_s3_source *const source = reader->source;
    const bool has_keys = source->keys.access_key[0] != '\0' || source->keys.secret_key[0] != '\0';
    const bool has_role = source->role[0] != '\0', has_token = source->token_file[0] != '\0';
    source->kind = has_role                                  ? RB_S3_WEB_IDENTITY
                   : !has_keys && source->command[0] != '\0' ? RB_S3_PROCESS
                                                             : RB_S3_FILE;
    if (has_role != has_token ||
        (reader->unsupported.len > 0 && source->kind == RB_S3_FILE && !has_keys)) {
        const struct rb_slice name = reader->unsupported.len > 0 ? reader->unsupported
                                     : has_role ? RB_S("role_arn without web_identity_token_file")
                                                : RB_S("web_identity_token_file without role_arn");
        (void)rb_s3_reject(error,
                           "%.*s is not supported; use credential_process, for example with "
                           "\"aws configure export-credentials\"",
                           RB_S_ARG(name));
        return RB_S3_WRONG;
    }
    if (source->kind != RB_S3_FILE) {
        source->keys = (struct rb_s3_credentials){};
        return RB_S3_FOUND;
    }
    if (reader->found ? rb_s3_credentials_check(&source->keys, error)
                      : rb_s3_reject(error, "there is no such profile")) {
        return RB_S3_FOUND;
    }
    if (reader->hint != nullptr) {
        const size_t len = strlen(error);
        (void)snprintf(error + len, RB_S3_ERROR_MAX - len, "; line %u %s", reader->hint_line,
                       reader->hint);
    }
    return has_keys ? RB_S3_WRONG : RB_S3_ABSENT;
}

enum rb_s3_search rb_s3_profile_parse(struct rb_slice text, struct rb_s3_source *source,
                                      char error[RB_S3_ERROR_MAX])
{
    struct profile_reader reader = { .profile = rb_slice_text(source->profile), .source = source };
    source->keys = (struct rb_s3_credentials){};
    source->command[0] = source->token_file[0] = source->role[0] = source->session[0] = '\0';
    if (text.len > 0 && memchr(text.ptr, 0, text.len) != nullptr) {
        (void)rb_s3_reject(error, "the file has zero bytes, as UTF-16 has; save it as UTF-8");
        return RB_S3_WRONG;
    }
    if (rb_slice_starts(text, RB_S("\xef\xbb\xbf"))) {
        text = rb_slice_of(text.ptr + 3, text.len - 3);
    }
    for (reader.line = 1; text.len > 0;) {
        struct rb_slice line;
        const bool ended = split_at_any(&text, "\r\n", &line);
        if (rb_slice_starts(line, RB_S("["))) {
            read_section(&reader, rb_slice_of(line.ptr + 1, line.len - 1));
        } else if (line.len > 0 && !is_comment(line) && !read_setting(&reader, line, error)) {
            return RB_S3_WRONG;
        }
        reader.line += ended && !(text.ptr[-1] == '\r' && rb_slice_starts(text, RB_S("\n")));
    }
    return choose_kind(&reader, error);
}

enum rb_s3_search rb_s3_profile_read(struct rb_s3_source *source, char error[RB_S3_ERROR_MAX])
{
    FILE *const file = fopen(source->file, "re");
    if (file == nullptr) {
        (void)rb_s3_reject(error, "%s", strerror(errno));
        return RB_S3_ABSENT;
    }
    enum rb_s3_search result = RB_S3_WRONG;
    char *const text = malloc(CREDENTIALS_FILE_MAX + 1);
    const size_t len = text == nullptr ? 0 : fread(text, 1, CREDENTIALS_FILE_MAX + 1, file);
    if (text == nullptr || ferror(file) != 0) {
        (void)rb_s3_reject(error, "%s", strerror(errno));
    } else if (len > CREDENTIALS_FILE_MAX) {
        (void)rb_s3_reject(error, "the file is larger than 1 MiB");
    } else {
        result = rb_s3_profile_parse(rb_slice_of(text, len), source, error);
    }
    OPENSSL_cleanse(text, len);
    free(text);
    (void)fclose(file);
    return result;
}
