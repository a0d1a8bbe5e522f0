/* fetch.c - gets credentials from a file, a process or a service. It blocks, so only the thread of renew.c calls it.
 *
 * No error quotes what a source has sent, except for the code of a refusal.
 */
#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include <jansson.h>

#include "base/ascii.h"
#include "base/time_text.h"
#include "storage/bucket/s3_inside.h"
#include "storage/bucket/sign.h"
#include "storage/bucket/xml.h"

constexpr size_t ANSWER_BYTES_MAX = 64 << 10;
constexpr long SERVICE_WAIT_S = 10;
constexpr uint64_t PROCESS_WAIT_S = 60;
constexpr int POLL_MS = 100;

/** One fetch. */
struct fetching {
    struct rb_s3 *s3;
    const struct rb_s3_source *source;
    struct rb_s3_lease *lease;
    struct rb_out answer; /* of the last request, process or file */
    char *error;
};

static struct rb_slice trimmed_answer(const struct fetching *fetch)
{
    return rb_slice_trim(rb_out_slice(&fetch->answer), rb_is_space);
}

/* ---- answers ---- */

static bool take_expiry(const struct fetching *fetch, const char *text)
{
    char why[RB_TIME_ERROR_MAX];
    return text[0] == '\0' || rb_time_parse(rb_slice_text(text), &fetch->lease->expiry_ns, why) ||
           rb_s3_reject(fetch->error, "its Expiration is no time in the form of RFC 3339");
}

static bool copy_member(const json_t *root, const char *name, char *text, size_t cap)
{
    const char *const value = json_string_value(json_object_get(root, name));
    return (size_t)snprintf(text, cap, "%s", value == nullptr ? "" : value) < cap;
}

static bool take_json(const struct fetching *fetch)
{
    struct rb_s3_credentials *const keys = &fetch->lease->keys;
    const bool is_process = fetch->source->kind == RB_S3_PROCESS;
    const struct rb_slice text = trimmed_answer(fetch);
    json_t *const root = json_loadb((const char *)text.ptr, text.len, 0, nullptr);
    char expiry[64];
    const bool is_object = json_is_object(root);
    const bool has_version =
        !is_process || json_integer_value(json_object_get(root, "Version")) == 1;
    const bool fits =
        copy_member(root, "AccessKeyId", keys->access_key, sizeof(keys->access_key)) &&
        copy_member(root, "SecretAccessKey", keys->secret_key, sizeof(keys->secret_key)) &&
        copy_member(root, is_process ? "SessionToken" : "Token", keys->session_token,
                    sizeof(keys->session_token)) &&
        copy_member(root, "Expiration", expiry, sizeof(expiry));
    json_decref(root);
    return !is_object     ? rb_s3_reject(fetch->error, "its answer is no JSON object")
           : !has_version ? rb_s3_reject(fetch->error, "its answer lacks \"Version\": 1")
           : !fits        ? rb_s3_reject(fetch->error, "its answer has a member that is too long")
                          : take_expiry(fetch, expiry);
}

/* Reads until the end, the deadline or the server's stop. */
static bool read_answer(struct fetching *fetch, int fd)
{
    const uint64_t end_ns = rb_env_system_now() + PROCESS_WAIT_S * 1000 * RB_S3_MS_NS;
    char bytes[4096];
    fetch->answer.len = 0;
    for (ssize_t len; (len = read(fd, bytes, sizeof(bytes))) != 0;) {
        if (len < 0 && errno != EAGAIN && errno != EINTR) {
            return rb_s3_reject(fetch->error, "%s", strerror(errno));
        }
        rb_out_add(&fetch->answer, bytes, len > 0 ? (size_t)len : 0);
        if (fetch->answer.failed) {
            return rb_s3_reject(fetch->error, "it gives more than %zu bytes", ANSWER_BYTES_MAX);
        }
        if (fetch->s3->stops || rb_env_system_now() >= end_ns) {
            return rb_s3_reject(fetch->error, "it has not ended within %u s",
                                (unsigned)PROCESS_WAIT_S);
        }
        struct curl_waitfd readable = { .fd = fd, .events = CURL_WAIT_POLLIN };
        (void)rb_curl.multi_poll(fetch->s3->renewer.multi, &readable, 1, len < 0 ? POLL_MS : 0,
                                 nullptr);
    }
    return true;
}

static bool read_token_file(struct fetching *fetch)
{
    const char *const path = fetch->source->token_file;
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
        return rb_s3_reject(fetch->error, "token file \"%s\": %s", path, strerror(errno));
    }
    const bool ok = read_answer(fetch, fd);
    (void)close(fd);
    return ok && (trimmed_answer(fetch).len > 0 ||
                  rb_s3_reject(fetch->error, "token file \"%s\" is empty", path));
}

/* ---- a process ---- */

/* It leads a process group, so that its children can be ended with it. Returns 0 or an error number. */
static int spawn_command(const char *command, int out_fd, pid_t *ret_pid)
{
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t none, all;
    char *const arguments[] = { (char[]){ "sh" }, (char[]){ "-c" }, strdup(command), nullptr };
    (void)sigemptyset(&none);
    (void)sigfillset(&all);
    (void)posix_spawnattr_init(&attributes);
    (void)posix_spawnattr_setsigmask(&attributes, &none);
    (void)posix_spawnattr_setsigdefault(&attributes, &all);
    (void)posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF |
                                                    POSIX_SPAWN_SETPGROUP);
    (void)posix_spawn_file_actions_init(&actions);
    const bool is_ready =
        arguments[2] != nullptr &&
        posix_spawn_file_actions_adddup2(&actions, out_fd, STDOUT_FILENO) == 0 &&
        posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0) == 0;
    const int err = is_ready
                        ? posix_spawn(ret_pid, "/bin/sh", &actions, &attributes, arguments, environ)
                        : ENOMEM;
    (void)posix_spawn_file_actions_destroy(&actions);
    (void)posix_spawnattr_destroy(&attributes);
    free(arguments[2]);
    return err;
}

/* Returns its status. A process that has closed its output gets `grace_ms` to exit. A program that embeds the server may
 * reap it first: then the output decides. */
static int reap_process(const struct fetching *fetch, pid_t pid, int grace_ms)
{
    int status = 0;
    for (int waited_ms = 0; waitpid(pid, &status, WNOHANG) == 0; waited_ms += 10) {
        if (waited_ms >= grace_ms || fetch->s3->stops) {
            (void)kill(-pid, SIGKILL);
        }
        (void)rb_curl.multi_poll(fetch->s3->renewer.multi, nullptr, 0, 10, nullptr);
    }
    return status;
}

static bool ask_process(struct fetching *fetch)
{
    int fds[2];
    pid_t pid;
    if (pipe2(fds, O_CLOEXEC) != 0) {
        return rb_s3_reject(fetch->error, "%s", strerror(errno));
    }
    const int err = spawn_command(fetch->source->command, fds[1], &pid);
    (void)close(fds[1]);
    (void)fcntl(fds[0], F_SETFL, O_NONBLOCK);
    const bool has_output = err == 0 ? read_answer(fetch, fds[0])
                                     : rb_s3_reject(fetch->error, "/bin/sh: %s", strerror(err));
    (void)close(fds[0]);
    const int status = err == 0 ? reap_process(fetch, pid, has_output ? 5000 : 0) : 0;
    if (has_output && status != 0) {
        return WIFEXITED(status)
                   ? rb_s3_reject(fetch->error, "it has exited with %d", WEXITSTATUS(status))
                   : rb_s3_reject(fetch->error, "signal %d has ended it", WTERMSIG(status));
    }
    return has_output && take_json(fetch);
}

/* ---- services ---- */

struct service_request {
    const char *method, *url;
    const char *header_name; /* NULL: none */
    struct rb_slice header_value;
    const char *form; /* NULL: none */
};

static size_t take_answer_bytes(char *bytes, size_t, size_t len, void *ctx)
{
    struct rb_out *const answer = ctx;
    rb_out_add(answer, bytes, len);
    return answer->failed ? 0 : len;
}

static CURLcode transfer_answer(const struct fetching *fetch, CURL *easy)
{
    CURLM *const multi = fetch->s3->renewer.multi;
    int count = 1;
    if (rb_curl.multi_add_handle(multi, easy) != CURLM_OK) {
        return CURLE_OUT_OF_MEMORY;
    }
    while (rb_curl.multi_perform(multi, &count) == CURLM_OK && count > 0 && !fetch->s3->stops) {
        (void)rb_curl.multi_poll(multi, nullptr, 0, POLL_MS, nullptr);
    }
    const CURLMsg *const done = rb_curl.multi_info_read(multi, &count);
    const CURLcode code = done != nullptr ? done->data.result : CURLE_ABORTED_BY_CALLBACK;
    (void)rb_curl.multi_remove_handle(multi, easy);
    return code;
}

static bool report_refusal(const struct fetching *fetch, long status)
{
    struct rb_s3_error error;
    (void)rb_s3_read_error(rb_out_slice(&fetch->answer), &error);
    error.code[strspn(error.code, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz")] = '\0';
    return rb_s3_reject(fetch->error, "HTTP %ld%s%s", status, error.code[0] != '\0' ? " " : "",
                        error.code);
}

/* The request may borrow the last answer. Only STS is outside the machine, so only that goes through the proxy. */
static bool ask_service(struct fetching *fetch, const struct service_request *request)
{
    const struct rb_s3_options *const options = &fetch->s3->options;
    const bool is_sts = fetch->source->kind == RB_S3_WEB_IDENTITY;
    const bool is_own_sts = is_sts && fetch->source->url[0] != '\0';
    struct rb_out line = {};
    struct curl_slist *headers = nullptr;
    if (request->header_name != nullptr) {
        rb_out_printf(&line, "%s: %.*s", request->header_name, RB_S_ARG(request->header_value));
        if (strpbrk(rb_out_text(&line), "\r\n") != nullptr) {
            rb_out_deinit(&line);
            return rb_s3_reject(fetch->error, "the token has a line break");
        }
        headers = rb_curl.slist_append(nullptr, rb_out_text(&line));
        rb_out_deinit(&line);
    }
    CURL *const easy = rb_curl.easy_init();
    const bool is_set =
        easy != nullptr &&
        rb_s3_set_connection(easy, is_sts ? options->proxy : nullptr,
                             is_own_sts ? options->ca_file : nullptr) &&
        RB_CURL_SET(easy, URL, request->url) && RB_CURL_SET(easy, CUSTOMREQUEST, request->method) &&
        RB_CURL_SET(easy, HTTPHEADER, headers) && RB_CURL_SET(easy, TIMEOUT, SERVICE_WAIT_S) &&
        RB_CURL_SET(easy, WRITEFUNCTION, take_answer_bytes) &&
        RB_CURL_SET(easy, WRITEDATA, &fetch->answer) &&
        (request->form == nullptr || RB_CURL_SET(easy, POSTFIELDS, request->form));
    fetch->answer.len = 0;
    const CURLcode code = is_set ? transfer_answer(fetch, easy) : CURLE_OUT_OF_MEMORY;
    long status = 0;
    (void)rb_curl.easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    rb_curl.easy_cleanup(easy);
    rb_curl.slist_free_all(headers);
    return code != CURLE_OK ? rb_s3_reject(fetch->error, "%s", rb_curl.easy_strerror(code))
                            : status == 200 || report_refusal(fetch, status);
}

static bool take_xml(const struct fetching *fetch)
{
    struct rb_s3_credentials *const keys = &fetch->lease->keys;
    const struct rb_slice text = rb_out_slice(&fetch->answer);
    char expiry[64];
    (void)rb_s3_read_text(text, RB_S("<AccessKeyId>"), keys->access_key, sizeof(keys->access_key));
    (void)rb_s3_read_text(text, RB_S("<SecretAccessKey>"), keys->secret_key,
                          sizeof(keys->secret_key));
    (void)rb_s3_read_text(text, RB_S("<Expiration>"), expiry, sizeof(expiry));
    return (rb_s3_read_text(text, RB_S("<SessionToken>"), keys->session_token,
                            sizeof(keys->session_token)) ||
            rb_s3_reject(fetch->error, "its answer has no SessionToken")) &&
           take_expiry(fetch, expiry);
}

static bool ask_sts(struct fetching *fetch)
{
    const struct rb_s3_source *const source = fetch->source;
    const char *const region = fetch->s3->options.region;
    if (!read_token_file(fetch)) {
        return false;
    }
    struct rb_out form = {}, token = {};
    char amazons[128];
    (void)snprintf(amazons, sizeof(amazons), "https://sts.%s.amazonaws.com%s", region,
                   strncmp(region, "cn-", 3) == 0 ? ".cn" : "");
    rb_out_put(&token, trimmed_answer(fetch));
    rb_out_puts(&form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
    rb_s3_escape(&form, source->role, false);
    rb_out_puts(&form, "&RoleSessionName=");
    rb_s3_escape(&form, source->session[0] != '\0' ? source->session : "ringbus", false);
    rb_out_puts(&form, "&WebIdentityToken=");
    rb_s3_escape(&form, rb_out_text(&token), false);
    const struct service_request request = { .method = "POST",
                                             .url = source->url[0] != '\0' ? source->url : amazons,
                                             .form = rb_out_text(&form) };
    const bool ok = ask_service(fetch, &request) && take_xml(fetch);
    rb_out_deinit(&form);
    rb_out_deinit(&token);
    return ok;
}

static bool ask_container(struct fetching *fetch)
{
    const struct rb_s3_source *const source = fetch->source;
    const bool has_file = source->token_file[0] != '\0';
    if (has_file && !read_token_file(fetch)) {
        return false;
    }
    const struct rb_slice token = has_file ? trimmed_answer(fetch) : rb_slice_text(source->token);
    const struct service_request request = { .method = "GET",
                                             .url = source->url,
                                             .header_name =
                                                 token.len > 0 ? "Authorization" : nullptr,
                                             .header_value = token };
    return ask_service(fetch, &request) && take_json(fetch);
}

/* Version 2 of the metadata service: a session, the role's name, its credentials. */
static bool ask_instance(struct fetching *fetch)
{
    struct rb_slice base = rb_slice_text(fetch->source->url);
    base.len -= rb_slice_ends(base, RB_S("/"));
    char url[2048], session[1024];
    struct service_request request = { "PUT", url, "X-aws-ec2-metadata-token-ttl-seconds",
                                       RB_S("60"), "" };
    (void)snprintf(url, sizeof(url), "%.*s/latest/api/token", RB_S_ARG(base));
    if (!ask_service(fetch, &request)) {
        return false;
    }
    (void)snprintf(session, sizeof(session), "%.*s", RB_S_ARG(trimmed_answer(fetch)));
    request = (struct service_request){ "GET", url, "X-aws-ec2-metadata-token",
                                        rb_slice_text(session), nullptr };
    const size_t len = (size_t)snprintf(
        url, sizeof(url), "%.*s/latest/meta-data/iam/security-credentials/", RB_S_ARG(base));
    if (!ask_service(fetch, &request)) {
        return false;
    }
    struct rb_slice roles = trimmed_answer(fetch), role = {};
    (void)rb_slice_next_part(&roles, '\n', &role);
    (void)snprintf(url + len, sizeof(url) - len, "%.*s", RB_S_ARG(role));
    return role.len == 0 ? rb_s3_reject(fetch->error, "the instance has no role")
                         : ask_service(fetch, &request) && take_json(fetch);
}

/* ---- any source ---- */

static bool read_file_again(const struct fetching *fetch)
{
    struct rb_s3_source source = *fetch->source;
    const bool ok =
        rb_s3_profile_read(&source, fetch->error) == RB_S3_FOUND &&
        (source.kind == RB_S3_FILE ||
         rb_s3_reject(fetch->error, "the profile has no keys any more; reload the server"));
    fetch->lease->keys = source.keys;
    OPENSSL_cleanse(&source, sizeof(source));
    return ok;
}

static bool ask_source(struct fetching *fetch, const char **ret_name)
{
    switch (fetch->source->kind) {
    case RB_S3_KEYS:
        fetch->lease->keys = fetch->source->keys;
        return true;
    case RB_S3_FILE:
        *ret_name = fetch->source->file;
        return read_file_again(fetch);
    case RB_S3_PROCESS:
        *ret_name = "credential_process";
        return ask_process(fetch);
    case RB_S3_WEB_IDENTITY:
        *ret_name = "STS for the web identity";
        return ask_sts(fetch);
    case RB_S3_CONTAINER:
        *ret_name = "the container's agent";
        return ask_container(fetch);
    case RB_S3_INSTANCE:
        *ret_name = "the instance's metadata service";
        return ask_instance(fetch);
    }
    return false;
}

bool rb_s3_fetch(struct rb_s3 *s3, const struct rb_s3_source *source, struct rb_s3_lease *ret_lease,
                 char error[RB_S3_ERROR_MAX])
{
    char why[RB_S3_ERROR_MAX] = "";
    const char *name = "";
    struct fetching fetch = { s3, source, ret_lease, { .max = ANSWER_BYTES_MAX }, why };
    *ret_lease = (struct rb_s3_lease){};
    const bool ok = ask_source(&fetch, &name) && rb_s3_credentials_check(&ret_lease->keys, why);
    OPENSSL_cleanse(fetch.answer.bytes, fetch.answer.cap);
    rb_out_deinit(&fetch.answer);
    return ok || rb_s3_reject(error, "no credentials from %s: %s", name, why);
}
