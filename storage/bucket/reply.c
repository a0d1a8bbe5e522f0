/* reply.c - takes the reply to an attempt, and says what follows from it.
 *
 * A status of 200 proves little: it may carry an error, or come from a web server that knows no S3. So an object needs an ETag or
 * a Content-Range, a write an ETag, and a list its document.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/ascii.h"
#include "base/number.h"
#include "storage/bucket/s3_inside.h"
#include "storage/bucket/xml.h"

#define SKEW_NOTICED_S 60
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

/* Reads "bytes FIRST-LAST/SIZE". */
static void read_range(struct rb_s3_attempt *attempt, struct rb_slice value)
{
    struct rb_slice unit, first, last;
    attempt->has_range = rb_slice_next_part(&value, ' ', &unit) &&
                         rb_slice_next_part(&value, '-', &first) &&
                         rb_slice_next_part(&value, '/', &last) &&
                         rb_slice_decimal(first, 18, &attempt->range_first) &&
                         rb_slice_decimal(value, 18, &attempt->object_bytes);
}

size_t rb_s3_take_header(char *line, size_t size, size_t len, void *ctx)
{
    struct rb_s3_attempt *const attempt = &((struct rb_s3_job *)ctx)->attempt;
    struct rb_slice value = rb_slice_of(line, len), name = { 0 };
    (void)rb_curl.easy_getinfo(attempt->easy, CURLINFO_RESPONSE_CODE, &attempt->status);
    (void)rb_slice_next_part(&value, ':', &name);
    value = rb_slice_trim(value, rb_is_space);
    attempt->has_etag |= rb_slice_equal_fold(name, RB_S("etag"));
    attempt->has_length |= rb_slice_equal_fold(name, RB_S("content-length")) ||
                           rb_slice_equal_fold(name, RB_S("transfer-encoding"));
    attempt->has_version |=
        rb_slice_equal_fold(name, RB_S("x-amz-version-id")) && !rb_slice_equal(value, RB_S("null"));
    attempt->has_expiry |= rb_slice_equal_fold(name, RB_S("x-amz-expiration"));
    if (rb_slice_equal_fold(name, RB_S("content-range"))) {
        read_range(attempt, value);
    } else if (rb_slice_equal_fold(name, RB_S("date"))) {
        char text[64];
        (void)snprintf(text, sizeof(text), "%.*s", RB_S_ARG(value));
        attempt->date = rb_curl.getdate(text, NULL);
    }
    return len;
}

/* With 200, the server has ignored the range, and sends the whole object. */
static bool brings_object(const struct rb_s3_job *job)
{
    const struct rb_s3_attempt *const attempt = &job->attempt;
    return job->verb == RB_BUCKET_GET &&
           (attempt->status == 206 ? attempt->has_range && attempt->range_first <= job->offset
                                   : attempt->status == 200 && attempt->has_etag);
}

size_t rb_s3_take_body(char *bytes, size_t size, size_t len, void *ctx)
{
    struct rb_s3_job *const job = ctx;
    struct rb_s3_attempt *const attempt = &job->attempt;
    const uint64_t at = attempt->range_first + attempt->received_bytes;
    uint8_t *wanted;
    attempt->received_bytes += len;
    attempt->moved_ns = rb_env_system_now();
    if (!brings_object(job)) {
        rb_out_add(&attempt->reply, bytes, len);
        attempt->cut = attempt->reply.failed;
        return attempt->cut ? 0 : len;
    }
    const size_t skipped = at < job->offset ? rb_min(job->offset - at, len) : 0;
    const size_t taken = rb_min(len - skipped, job->len - job->done_len);
    if (taken > 0) {
        if (!rb_s3_borrow(job, &wanted)) {
            return 0;
        }
        memcpy(wanted + job->done_len, bytes + skipped, taken);
        rb_s3_give_back(job);
        job->done_len += (uint32_t)taken;
    }
    attempt->cut = skipped + taken < len;
    return attempt->cut ? 0 : len;
}

/* Some servers quote the request in their errors. */
static const char *without_credentials(const struct rb_s3 *s3, const char *text)
{
    const struct rb_s3_credentials *const own = &s3->credentials;
    char token_start[25];
    (void)snprintf(token_start, sizeof(token_start), "%.24s", own->session_token);
    const bool quotes = strstr(text, own->access_key) != NULL ||
                        strstr(text, own->secret_key) != NULL ||
                        (token_start[0] != '\0' && strstr(text, token_start) != NULL);
    return quotes ? "[REDACTED]" : text;
}

static void set_why(struct rb_s3_job *job, const char *text)
{
    job->why[rb_format_line((uint8_t *)job->why, sizeof(job->why) - 1, rb_slice_text(text))] = '\0';
}

static struct rb_s3_outcome fail_for_now(struct rb_s3_job *job, const char *why)
{
    set_why(job, why);
    return (struct rb_s3_outcome){ .err = RB_ERR_IO, .again = true };
}

/* True: the attempt was signed with a time that is far from the server's. */
static bool correct_clock(const struct rb_s3_job *job)
{
    struct rb_s3 *const s3 = job->s3;
    const int64_t skew_s = job->attempt.date - time(NULL);
    if (job->attempt.date <= 0 || llabs(skew_s - job->attempt.skew_s) < SKEW_NOTICED_S) {
        return false;
    }
    if (s3->skew_s == job->attempt.skew_s) {
        s3->skew_s = skew_s;
        if (job->failure_count == 0) {
            rb_log_wrn(s3->options.log,
                       "Object storage: the endpoint's clock differs from this machine's by "
                       "%" PRId64 " s; requests now use its time",
                       skew_s);
        }
    }
    return true;
}

static struct rb_s3_outcome judge_refusal(struct rb_s3_job *job, const struct rb_s3_error *error)
{
    static const char *const denials[] = { "AccessDenied",   "AuthorizationHeaderMalformed",
                                           "ExpiredToken",   "InvalidToken",
                                           "InvalidTokenId", "TokenRefreshRequired" };
    static const char *const passing[] = { "RequestTimeout", "OperationAborted", "IncompleteBody" };
    static const char *const damage[] = { "BadDigest", "InvalidDigest",
                                          "XAmzContentChecksumMismatch" };
    const struct rb_slice code = rb_slice_text(error->code);
    const long status = job->attempt.status;
    char text[sizeof(*error) + 128];
    (void)snprintf(text, sizeof(text), "HTTP %ld%s%s%s%s%s", status,
                   status / 100 == 3                    ? " (a redirect, which is not followed)"
                   : status / 100 == 2 && code.len == 0 ? " without the reply that S3 gives"
                                                        : "",
                   code.len > 0 ? " " : "", without_credentials(job->s3, error->code),
                   error->message[0] != '\0' ? ": " : "",
                   without_credentials(job->s3, error->message));
    set_why(job, text);
    if (status == 404 && rb_slice_equal(code, RB_S("NoSuchKey")) && job->verb != RB_BUCKET_PUT &&
        job->verb != RB_BUCKET_LIST) {
        return (struct rb_s3_outcome){ .err = job->verb == RB_BUCKET_GET ? RB_ERR_MISSING : RB_OK };
    }
    if (job->verb == RB_BUCKET_GET && rb_slice_equal(code, RB_S("InvalidObjectState"))) {
        return (struct rb_s3_outcome){ .err = RB_ERR_ARCHIVED };
    }
    const bool denied =
        status == 401 || status == 403 || rb_texts_have(denials, COUNT_OF(denials), code);
    const bool slow_down = status == 429 || status == 503 || rb_slice_equal(code, RB_S("SlowDown"));
    if (denied && !slow_down) {
        /* The back-off gives the renewal time. */
        const bool renews = job->s3->renewer.renews && job->failure_count == 0;
        rb_s3_note_denial(job->s3);
        return (struct rb_s3_outcome){ .err = RB_ERR_DENIED,
                                       .again = correct_clock(job) || renews,
                                       .slow_down = renews };
    }
    return (struct rb_s3_outcome){
        .err = RB_ERR_IO,
        .slow_down = slow_down,
        .again = slow_down || status / 100 == 2 || status == 408 ||
                 (status >= 500 && status != 501) ||
                 rb_texts_have(passing, COUNT_OF(passing), code) ||
                 (!job->is_trial && rb_texts_have(damage, COUNT_OF(damage), code)),
    };
}

/* Fewer bytes than were asked for say that the object ends there, so the reply must prove that. */
static struct rb_s3_outcome judge_object(struct rb_s3_job *job)
{
    const struct rb_s3_attempt *const attempt = &job->attempt;
    const bool at_end =
        attempt->has_range ? attempt->range_first + attempt->received_bytes == attempt->object_bytes
                           : attempt->has_length;
    return job->done_len == job->len || at_end
               ? (struct rb_s3_outcome){ .err = RB_OK }
               : fail_for_now(job, "the reply has only a part of the range");
}

static struct rb_s3_outcome judge_page(struct rb_s3_job *job, struct rb_s3_page *page)
{
    char key[RB_S3_KEY_MAX];
    uint8_t *names;
    while (!job->more && rb_s3_next_key(page, key)) {
        const size_t len = strlen(key) + 1;
        if (strncmp(key, job->name, strlen(job->name)) != 0 || strcmp(key, job->after) <= 0) {
            continue;
        }
        job->more = len > job->len - job->done_len;
        if (!job->more && rb_s3_borrow(job, &names)) {
            memcpy(names + job->done_len, key, len);
            rb_s3_give_back(job);
            job->done_len += (uint32_t)len;
            job->deadline_ns = job->attempt.moved_ns + RB_BUCKET_TRY_NS; /* for the next page */
        }
    }
    if (job->more || page->token[0] == '\0') {
        return (struct rb_s3_outcome){ .err = RB_OK };
    }
    free(job->token);
    job->token = strdup(page->token);
    set_why(job, job->token == NULL ? rb_err_text(RB_ERR_MEMORY) : "the list does not end");
    return (struct rb_s3_outcome){ .err = job->token == NULL ? RB_ERR_IO : RB_OK,
                                   .again = job->token != NULL };
}

/* 502 and 504 come from a proxy that has given up waiting. */
bool rb_s3_is_in_doubt(const struct rb_s3_job *job)
{
    const struct rb_s3_attempt *const attempt = &job->attempt;
    return job->verb == RB_BUCKET_PUT && attempt->upload_offset == job->len &&
           (attempt->status < 200 || attempt->status == 502 || attempt->status == 504);
}

struct rb_s3_outcome rb_s3_judge(struct rb_s3_job *job, CURLcode code)
{
    const struct rb_s3_attempt *const attempt = &job->attempt;
    const struct rb_slice reply = rb_out_slice(&attempt->reply);
    struct rb_s3_error error;
    struct rb_s3_page page;
    const bool is_error = rb_s3_read_error(reply, &error);
    /* A server that refuses an upload may close the connection before all is sent. */
    if (code != CURLE_OK && !attempt->cut && !is_error) {
        struct rb_s3_outcome outcome = fail_for_now(
            job, attempt->error[0] != '\0' ? attempt->error : rb_curl.easy_strerror(code));
        outcome.again = code != CURLE_PEER_FAILED_VERIFICATION && code != CURLE_SSL_CACERT_BADFILE;
        return outcome;
    }
    if (brings_object(job)) {
        return judge_object(job);
    }
    const bool accepted = attempt->status / 100 == 2 && !is_error && !attempt->cut;
    if (job->verb == RB_BUCKET_LIST && accepted && rb_s3_read_page(reply, &page)) {
        return judge_page(job, &page);
    }
    if ((job->verb == RB_BUCKET_PUT && accepted && attempt->has_etag) ||
        (job->verb == RB_BUCKET_DELETE && accepted && reply.len == 0) ||
        (job->verb == RB_BUCKET_GET && attempt->status == 416)) { /* the object ends before */
        return (struct rb_s3_outcome){ .err = RB_OK };
    }
    return judge_refusal(job, &error);
}
