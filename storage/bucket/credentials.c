/* credentials.c - reads credentials from the environment, or from a file of profiles:
 *
 *   [default]
 *   aws_access_key_id = ...
 *
 * Amazon's tools differ, and this reads what one of them reads: a colon as the CLI, quotes and comments as the SDK for Go.
 */
#include "storage/bucket/credentials.h"

#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <openssl/crypto.h>

#include "base/ascii.h"

#define CREDENTIALS_FILE_MAX (1u << 20)

__attribute__((format(printf, 2, 3))) static bool reject(char *error, const char *format, ...)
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
        return reject(error, "the %s key is missing",
                      credentials->access_key[0] == '\0' ? "access" : "secret");
    }
    return (is_visible_ascii(credentials->access_key) &&
            is_visible_ascii(credentials->session_token)) ||
           reject(error,
                  "the access key or session token has a character that is not visible ASCII");
}

struct credential {
    const char *name;
    char *text; /* NULL: none */
    size_t cap;
};

/* Finds a field by its name in a file or in the environment. The token's old name yields to the new one. */
static struct credential find_credential(struct rb_s3_credentials *credentials,
                                         struct rb_slice name)
{
    char *const token = credentials->session_token;
    const struct credential fields[] = {
        { "aws_access_key_id", credentials->access_key, sizeof(credentials->access_key) },
        { "aws_secret_access_key", credentials->secret_key, sizeof(credentials->secret_key) },
        { "aws_session_token", token, sizeof(credentials->session_token) },
        { "aws_security_token", token[0] == '\0' ? token : NULL,
          sizeof(credentials->session_token) },
    };
    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        if (rb_slice_equal_fold(name, rb_slice_text(fields[i].name))) {
            return fields[i];
        }
    }
    return (struct credential){ 0 };
}

static bool set_credential(struct credential field, struct rb_slice name, struct rb_slice value,
                           char *error)
{
    if (value.len >= field.cap) {
        return reject(error, "%.*s is longer than %zu bytes", RB_S_ARG(name), field.cap - 1);
    }
    (void)snprintf(field.text, field.cap, "%.*s", RB_S_ARG(value));
    return true;
}

/* Files */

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
    struct rb_s3_credentials *credentials;
    uint32_t line;
    bool inside, found;
    const char *hint; /* the first likely cause, should the profile or its keys be missing */
    uint32_t hint_line;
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
    reader->inside = rb_slice_equal(name, reader->profile);
    if (reader->inside && !reader->found) {
        reader->found = true;
        reader->hint = NULL;
    } else if (!reader->found && rb_slice_equal_fold(name, reader->profile)) {
        note_hint(reader, "has its name in another letter case");
    } else if (!reader->found && split_at_any(&name, " \t", &word) &&
               rb_slice_equal(word, RB_S("profile")) &&
               rb_slice_equal(rb_slice_trim(name, rb_is_blank), reader->profile)) {
        note_hint(reader, "has the word \"profile\", which belongs only in ~/.aws/config");
    }
}

static bool read_setting(struct profile_reader *reader, struct rb_slice value, char *error)
{
    static const char *const other_sources[] = { "role_arn", "credential_process", "sso_session",
                                                 "sso_start_url", "web_identity_token_file" };
    struct rb_slice name;
    const bool has_value = split_at_any(&value, "=:", &name);
    const struct credential field = find_credential(reader->credentials, name);
    if (rb_slice_starts(name, RB_S("export ")) && (reader->inside || !reader->found)) {
        note_hint(reader, "is a shell's \"export\", which belongs in the server's environment");
    } else if (!reader->inside) {
        return true;
    } else if (!has_value) {
        note_hint(reader, "has no \"=\"");
    } else if (field.text != NULL) {
        const char *const why = bare_value(&value);
        return why == NULL ? set_credential(field, name, value, error)
                           : reject(error, "line %u %s", reader->line, why);
    } else if (rb_texts_have_fold(other_sources, sizeof(other_sources) / sizeof(other_sources[0]),
                                  name)) {
        note_hint(reader,
                  "asks for a role, a process or single sign-on, which ringbus does not use");
    }
    return true;
}

bool rb_s3_credentials_parse(struct rb_slice text, const char *profile,
                             struct rb_s3_credentials *credentials, char error[RB_S3_ERROR_MAX])
{
    struct profile_reader reader = { .profile = rb_slice_text(profile),
                                     .credentials = credentials };
    *credentials = (struct rb_s3_credentials){ 0 };
    if (text.len > 0 && memchr(text.ptr, 0, text.len) != NULL) {
        return reject(error, "the file has zero bytes, as UTF-16 has; save it as UTF-8");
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
            return false;
        }
        reader.line += ended && !(text.ptr[-1] == '\r' && rb_slice_starts(text, RB_S("\n")));
    }
    const bool ok = reader.found ? rb_s3_credentials_check(credentials, error)
                                 : reject(error, "there is no such profile");
    if (!ok && reader.hint != NULL) {
        const size_t len = strlen(error);
        (void)snprintf(error + len, RB_S3_ERROR_MAX - len, "; line %u %s", reader.hint_line,
                       reader.hint);
    }
    return ok;
}

static bool read_profile(const char *path, const char *profile,
                         struct rb_s3_credentials *credentials, char *error)
{
    FILE *const file = fopen(path, "re");
    if (file == NULL) {
        return reject(error, "%s", strerror(errno));
    }
    char *const text = malloc(CREDENTIALS_FILE_MAX + 1);
    const size_t len = text == NULL ? 0 : fread(text, 1, CREDENTIALS_FILE_MAX + 1, file);
    const bool ok =
        text == NULL || ferror(file) != 0 ? reject(error, "%s", strerror(errno))
        : len > CREDENTIALS_FILE_MAX
            ? reject(error, "the file is larger than 1 MiB")
            : rb_s3_credentials_parse(rb_slice_of(text, len), profile, credentials, error);
    OPENSSL_cleanse(text, len);
    free(text);
    (void)fclose(file);
    return ok;
}

/* An empty variable is as none. */
static const char *variable_or(const char *name, const char *fallback)
{
    const char *const value = getenv(name);
    return value == NULL || value[0] == '\0' ? fallback : value;
}

static bool read_variables(struct rb_s3_credentials *credentials, char *error)
{
    static const char *const names[] = { "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY",
                                         "AWS_SESSION_TOKEN", "AWS_SECURITY_TOKEN" };
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const struct rb_slice name = rb_slice_text(names[i]);
        const struct credential field = find_credential(credentials, name);
        const struct rb_slice value = rb_slice_text(variable_or(names[i], ""));
        if (field.text != NULL &&
            !set_credential(field, name, rb_slice_trim(value, rb_is_space), error)) {
            return false;
        }
    }
    return rb_s3_credentials_check(credentials, error);
}

bool rb_s3_credentials_find(const char *file, const char *profile,
                            struct rb_s3_credentials *credentials, char error[RB_S3_ERROR_MAX])
{
    char why[RB_S3_ERROR_MAX], in_home[PATH_MAX];
    const bool named = file != NULL || profile != NULL;
    if (!named &&
        variable_or("AWS_ACCESS_KEY_ID", variable_or("AWS_SECRET_ACCESS_KEY", NULL)) != NULL) {
        return read_variables(credentials, why) ||
               reject(error, "credentials in the AWS_* variables: %s", why);
    }
    (void)snprintf(in_home, sizeof(in_home), "%s/.aws/credentials", variable_or("HOME", ""));
    file = file != NULL ? file : variable_or("AWS_SHARED_CREDENTIALS_FILE", in_home);
    profile = profile != NULL ? profile : variable_or("AWS_PROFILE", "default");
    return read_profile(file, profile, credentials, why) ||
           reject(error, "%sprofile \"%s\" of the credentials file \"%s\": %s",
                  named ? "" : "neither access_key nor AWS_ACCESS_KEY_ID is set, nor is there ",
                  profile, file, why);
}
