/* credentials.c - reads credentials from the environment, or from a file of profiles:
 *
 *   [default]
 *   aws_access_key_id = ...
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

/* Takes a value by its name in a file or in the environment, and passes over other names. */
static bool set_credential(struct rb_s3_credentials *credentials, struct rb_slice name,
                           struct rb_slice value, char *error)
{
    const struct {
        const char *name;
        char *text;
        size_t cap;
    } fields[] = {
        { "aws_access_key_id", credentials->access_key, sizeof(credentials->access_key) },
        { "aws_secret_access_key", credentials->secret_key, sizeof(credentials->secret_key) },
        { "aws_session_token", credentials->session_token, sizeof(credentials->session_token) },
    };
    value = rb_slice_trim(value, rb_is_space);
    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        if (!rb_slice_equal_fold(name, rb_slice_text(fields[i].name))) {
            continue;
        }
        if (value.len >= fields[i].cap) {
            return reject(error, "%.*s is longer than %zu bytes", RB_S_ARG(name),
                          fields[i].cap - 1);
        }
        (void)snprintf(fields[i].text, fields[i].cap, "%.*s", RB_S_ARG(value));
    }
    return true;
}

bool rb_s3_credentials_parse(struct rb_slice text, const char *profile,
                             struct rb_s3_credentials *credentials, char error[RB_S3_ERROR_MAX])
{
    bool inside = false, found = false;
    *credentials = (struct rb_s3_credentials){ 0 };
    if (rb_slice_starts(text, RB_S("\xef\xbb\xbf"))) {
        text = rb_slice_of(text.ptr + 3, text.len - 3);
    }
    for (struct rb_slice line, name; rb_slice_next_part(&text, '\n', &line);) {
        line = rb_slice_trim(line, rb_is_space);
        if (rb_slice_starts(line, RB_S("["))) {
            line = rb_slice_of(line.ptr + 1, line.len - 1);
            inside = rb_slice_next_part(&line, ']', &name) &&
                     rb_slice_equal(rb_slice_trim(name, rb_is_space), rb_slice_text(profile));
            found |= inside;
        } else if (inside && rb_slice_next_part(&line, '=', &name) &&
                   !set_credential(credentials, rb_slice_trim(name, rb_is_space), line, error)) {
            return false;
        }
    }
    return found ? rb_s3_credentials_check(credentials, error)
                 : reject(error, "there is no such profile");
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
                                         "AWS_SESSION_TOKEN" };
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (!set_credential(credentials, rb_slice_text(names[i]),
                            rb_slice_text(variable_or(names[i], "")), error)) {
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
