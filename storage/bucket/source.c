/* source.c - chooses the source of credentials by variables and files (credentials.h). */
#include <stdio.h>
#include <stdlib.h>

#include "base/ascii.h"
#include "storage/bucket/credentials.h"

#define CONTAINER_HOST "169.254.170.2"
#define INSTANCE_URL "http://169.254.169.254"

/* An empty variable is as none. */
static const char *variable_or(const char *name, const char *fallback)
{
    const char *const value = getenv(name);
    return value == nullptr || value[0] == '\0' ? fallback : value;
}

static bool has_variable(const char *name)
{
    return variable_or(name, nullptr) != nullptr;
}

/* Leaves `text` as it is without the variable. */
static bool copy_variable(const char *name, char *text, size_t cap, char *error)
{
    const struct rb_slice value = rb_slice_trim(rb_slice_text(variable_or(name, "")), rb_is_space);
    if (value.len > 0) {
        (void)snprintf(text, cap, "%.*s", RB_S_ARG(value));
    }
    return value.len < cap || rb_s3_reject(error, "%s is longer than %zu bytes", name, cap - 1);
}
#define COPY_VARIABLE(name, array) copy_variable(name, array, sizeof(array), error)

static bool copy_url(const char *name, struct rb_s3_source *source, char *error)
{
    if (!COPY_VARIABLE(name, source->url)) {
        return false;
    }
    return !has_variable(name) || strncmp(source->url, "http://", 7) == 0 ||
           strncmp(source->url, "https://", 8) == 0 ||
           rb_s3_reject(error, "%s begins with neither http:// nor https://", name);
}

static bool read_key_variables(struct rb_s3_credentials *keys, char *error)
{
    return COPY_VARIABLE("AWS_ACCESS_KEY_ID", keys->access_key) &&
           COPY_VARIABLE("AWS_SECRET_ACCESS_KEY", keys->secret_key) &&
           COPY_VARIABLE("AWS_SECURITY_TOKEN", keys->session_token) &&
           COPY_VARIABLE("AWS_SESSION_TOKEN", keys->session_token) &&
           rb_s3_credentials_check(keys, error);
}

static bool read_identity_variables(struct rb_s3_source *source, char *error)
{
    *source = (struct rb_s3_source){ .kind = RB_S3_WEB_IDENTITY };
    if (!has_variable("AWS_WEB_IDENTITY_TOKEN_FILE") || !has_variable("AWS_ROLE_ARN")) {
        return rb_s3_reject(error, "a web identity needs both AWS_WEB_IDENTITY_TOKEN_FILE and "
                                   "AWS_ROLE_ARN; ringbus assumes no other role");
    }
    return COPY_VARIABLE("AWS_WEB_IDENTITY_TOKEN_FILE", source->token_file) &&
           COPY_VARIABLE("AWS_ROLE_ARN", source->role) &&
           COPY_VARIABLE("AWS_ROLE_SESSION_NAME", source->session) &&
           copy_url("AWS_ENDPOINT_URL_STS", source, error);
}

/* Without TLS the token and the credentials must not leave the machine. */
static bool is_agent_url(const char *url)
{
    static const char *const hosts[] = { "localhost", "[::1]", CONTAINER_HOST, "169.254.170.23",
                                         "[fd00:ec2::23]" };
    const char *const host = url + strlen("http://");
    const size_t len = host[0] == '[' ? strcspn(host, "]") + 1 : strcspn(host, ":/?");
    const bool is_loopback = strncmp(host, "127.", 4) == 0 && strspn(host, "0123456789.") == len;
    return strncmp(url, "https://", 8) == 0 ||
           (len <= strlen(host) && host[strcspn(host, "@/")] != '@' &&
            (is_loopback || rb_texts_have(hosts, _Countof(hosts), rb_slice_of(host, len))));
}

static bool read_container_variables(struct rb_s3_source *source, char *error)
{
    *source = (struct rb_s3_source){ .kind = RB_S3_CONTAINER };
    const char *const path = variable_or("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", nullptr);
    if (path != nullptr) {
        (void)snprintf(source->url, sizeof(source->url), "http://" CONTAINER_HOST "/%s",
                       path + (path[0] == '/'));
    } else if (!copy_url("AWS_CONTAINER_CREDENTIALS_FULL_URI", source, error)) {
        return false;
    } else if (!is_agent_url(source->url)) {
        return rb_s3_reject(error, "AWS_CONTAINER_CREDENTIALS_FULL_URI needs https, since its host "
                                   "is neither loopback nor the agent of ECS or EKS");
    }
    return COPY_VARIABLE("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", source->token_file) &&
           COPY_VARIABLE("AWS_CONTAINER_AUTHORIZATION_TOKEN", source->token);
}

bool rb_s3_source_of_instance(struct rb_s3_source *ret_source, char error[RB_S3_ERROR_MAX])
{
    *ret_source = (struct rb_s3_source){ .kind = RB_S3_INSTANCE, .url = INSTANCE_URL };
    return copy_url("AWS_EC2_METADATA_SERVICE_ENDPOINT", ret_source, error);
}

/* `file` NULL: where Amazon's tools have it. */
static enum rb_s3_search search_file(const char *file, bool is_config, struct rb_s3_source *source,
                                     char *error)
{
    char why[RB_S3_ERROR_MAX];
    source->is_config = is_config;
    if (file == nullptr) {
        file = variable_or(is_config ? "AWS_CONFIG_FILE" : "AWS_SHARED_CREDENTIALS_FILE", nullptr);
    }
    if (file != nullptr) {
        (void)snprintf(source->file, sizeof(source->file), "%s", file);
    } else {
        (void)snprintf(source->file, sizeof(source->file), "%s/.aws/%s", variable_or("HOME", ""),
                       is_config ? "config" : "credentials");
    }
    const enum rb_s3_search result = rb_s3_profile_read(source, why);
    if (result == RB_S3_WRONG || (result == RB_S3_ABSENT && !is_config)) {
        (void)rb_s3_reject(error, "profile \"%s\" of the %s file \"%s\": %s", source->profile,
                           is_config ? "config" : "credentials", source->file, why);
    }
    return result;
}

bool rb_s3_source_find(const char *file, const char *profile, struct rb_s3_source *ret_source,
                       char error[RB_S3_ERROR_MAX])
{
    char why[RB_S3_ERROR_MAX];
    const bool is_named = file != nullptr || profile != nullptr;
    *ret_source = (struct rb_s3_source){ .kind = RB_S3_KEYS };
    if (!is_named && (has_variable("AWS_ACCESS_KEY_ID") || has_variable("AWS_SECRET_ACCESS_KEY"))) {
        return read_key_variables(&ret_source->keys, why) ||
               rb_s3_reject(error, "credentials in the AWS_* variables: %s", why);
    }
    (void)snprintf(ret_source->profile, sizeof(ret_source->profile), "%s",
                   profile != nullptr ? profile : variable_or("AWS_PROFILE", "default"));
    enum rb_s3_search result = search_file(file, false, ret_source, why);
    if (result == RB_S3_ABSENT && file == nullptr) {
        result = search_file(nullptr, true, ret_source, why);
    }
    if (result == RB_S3_FOUND) {
        return ret_source->kind != RB_S3_WEB_IDENTITY ||
               copy_url("AWS_ENDPOINT_URL_STS", ret_source, error);
    }
    if (result == RB_S3_WRONG || is_named) {
        return rb_s3_reject(error, "%s", why);
    }
    if (has_variable("AWS_WEB_IDENTITY_TOKEN_FILE") || has_variable("AWS_ROLE_ARN")) {
        return read_identity_variables(ret_source, error);
    }
    if (has_variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") ||
        has_variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")) {
        return read_container_variables(ret_source, error);
    }
    return rb_s3_reject(error,
                        "neither access_key nor AWS_ACCESS_KEY_ID is set, nor is there %s. For the "
                        "role of an instance, set instance_role: true",
                        why);
}
