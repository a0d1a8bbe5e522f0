/* request.c - makes the HTTP request of an attempt: checksum, address, headers, and libcurl's options. */
#include <endian.h>
#include <fcntl.h>
#include <inttypes.h>

#include "base/crc32c.h"
#include "base/number.h"
#include "storage/bucket/s3_inside.h"
#include "storage/bucket/sign.h"

#define HASH_PIECE_BYTES (256u << 10)
#define BUFFER_BYTES (120L << 10) /* below the size for which malloc maps memory */
#define AUTHORITIES_KEPT_S 86400u
#define ATTEMPT_MAX_S 600L /* within RB_BUCKET_LATE_NS */
#define PAGE_KEYS_MAX 1000
#define PAGE_BYTES_MAX (8u << 20) /* those keys at their longest, and escaped */
#define ERROR_BYTES_MAX (64u << 10)
#define EMPTY_SHA256 "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

static bool hash_md5(struct rb_s3_job *job, struct rb_slice piece)
{
    if (job->md5 == NULL) {
        job->md5 = EVP_MD_CTX_new();
        if (job->md5 == NULL || EVP_DigestInit_ex(job->md5, EVP_md5(), NULL) != 1) {
            return false;
        }
    }
    return EVP_DigestUpdate(job->md5, piece.ptr, piece.len) == 1;
}

bool rb_s3_hash_piece(struct rb_s3_job *job)
{
    uint8_t *bytes, md5[16];
    if (!rb_s3_borrow(job, &bytes)) {
        return false;
    }
    const size_t len = rb_min(job->len - job->hashed_len, HASH_PIECE_BYTES);
    const struct rb_slice piece = rb_slice_of(len == 0 ? NULL : bytes + job->hashed_len, len);
    bool ok = true;
    if (job->checksum == RB_S3_MD5) {
        ok = hash_md5(job, piece);
    } else {
        job->crc = rb_crc32c(job->crc, piece);
    }
    rb_s3_give_back(job);
    job->hashed_len += (uint32_t)len;
    if (!ok || job->hashed_len < job->len) {
        return ok;
    }
    if (job->checksum != RB_S3_MD5) {
        const uint32_t crc = htobe32(job->checksum == RB_S3_CRC32C ? job->crc : ~job->crc);
        (void)rb_base64_encode(rb_slice_of(&crc, sizeof(crc)), job->digest);
    } else if (EVP_DigestFinal_ex(job->md5, md5, NULL) == 1) {
        (void)rb_base64_encode(rb_slice_of(md5, sizeof(md5)), job->digest);
    }
    return job->digest[0] != '\0';
}

static size_t give_body(char *out, size_t size, size_t cap, void *ctx)
{
    struct rb_s3_job *const job = ctx;
    struct rb_s3_attempt *const attempt = &job->attempt;
    const size_t len = rb_min(cap, job->len - attempt->upload_offset);
    uint8_t *bytes;
    if (len == 0) {
        return 0;
    }
    if (!rb_s3_borrow(job, &bytes)) {
        return CURL_READFUNC_ABORT;
    }
    memcpy(out, bytes + attempt->upload_offset, len);
    job->request->sent_len = attempt->upload_offset + (uint32_t)len;
    rb_s3_give_back(job);
    attempt->upload_offset += (uint32_t)len;
    attempt->sent_bytes += len;
    attempt->moved_ns = rb_env_system_now();
    return len;
}

/* libcurl sends a request again if a connection that it has kept turns out to be closed. */
static int rewind_body(void *ctx, curl_off_t offset, int origin)
{
    struct rb_s3_job *const job = ctx;
    job->may_recur |= rb_s3_is_in_doubt(job);
    job->attempt.upload_offset = 0;
    return offset == 0 && origin == SEEK_SET ? CURL_SEEKFUNC_OK : CURL_SEEKFUNC_FAIL;
}

/* A program that embeds the server may start others. */
static int close_on_exec(void *ctx, curl_socket_t fd, curlsocktype purpose)
{
    return fcntl(fd, F_SETFD, FD_CLOEXEC) == 0 ? CURL_SOCKOPT_OK : CURL_SOCKOPT_ERROR;
}

static void add_list_query(struct rb_out *query, const struct rb_s3_job *job)
{
    /* One more than can fit, to learn whether more follow. */
    const uint64_t keys = (job->len - job->done_len) / (strlen(job->name) + 1) + 1;
    if (job->token != NULL) {
        rb_out_puts(query, "continuation-token=");
        rb_s3_escape(query, job->token, false);
        rb_out_puts(query, "&");
    }
    rb_out_printf(query, "list-type=2&max-keys=%" PRIu64 "&prefix=", rb_min(keys, PAGE_KEYS_MAX));
    rb_s3_escape(query, job->name, false);
    if (job->token == NULL && job->after[0] != '\0') {
        rb_out_puts(query, "&start-after=");
        rb_s3_escape(query, job->after, false);
    }
}

/* Adds `line`, and empties it. */
static bool add_header(struct rb_s3_attempt *attempt, struct rb_out *line)
{
    const char *const text = rb_out_text(line);
    struct curl_slist *const list =
        line->failed ? NULL : rb_curl.slist_append(attempt->headers, text);
    attempt->headers = list != NULL ? list : attempt->headers;
    rb_out_deinit(line);
    return list != NULL;
}

static bool add_headers(struct rb_s3_job *job, const char *host, const char *path,
                        const char *query)
{
    static const char *const methods[RB_S3_VERBS] = { "PUT", "GET", "DELETE", "GET" };
    const struct rb_s3 *const s3 = job->s3;
    const bool puts = job->verb == RB_BUCKET_PUT;
    const char *const token = s3->credentials.session_token;
    const char *const payload_hash = puts ? "UNSIGNED-PAYLOAD" : EMPTY_SHA256;
    char now[RB_S3_TIME_MAX], range[64];
    rb_s3_format_time(time(NULL) + job->attempt.skew_s, now);
    (void)snprintf(range, sizeof(range), "bytes=%" PRIu64 "-%" PRIu64, job->offset,
                   job->offset + rb_max(job->len, 1) - 1);
    const struct rb_s3_header headers[] = {
        { "content-md5", puts && job->checksum == RB_S3_MD5 ? job->digest : NULL },
        { "host", host },
        { "range", job->verb == RB_BUCKET_GET ? range : NULL },
        { "x-amz-checksum-crc32c", puts && job->checksum != RB_S3_MD5 ? job->digest : NULL },
        { "x-amz-content-sha256", payload_hash },
        { "x-amz-date", now },
        { "x-amz-security-token", token[0] != '\0' ? token : NULL },
        { "x-amz-server-side-encryption", puts ? s3->options.encryption : NULL },
        { "x-amz-server-side-encryption-aws-kms-key-id", puts ? s3->options.kms_key : NULL },
        { "x-amz-storage-class", puts && job->is_lasting ? s3->options.storage_class : NULL },
    };
    const struct rb_s3_signing signing = { .method = methods[job->verb],
                                           .path = path,
                                           .query = query,
                                           .headers = headers,
                                           .header_count = sizeof(headers) / sizeof(headers[0]),
                                           .payload_hash = payload_hash,
                                           .time = now,
                                           .region = s3->options.region };
    struct rb_out line = { 0 };
    bool ok = true;
    for (size_t i = 0; i < signing.header_count; i++) {
        if (headers[i].value != NULL) {
            rb_out_printf(&line, "%s: %s", headers[i].name, headers[i].value);
            ok &= add_header(&job->attempt, &line);
        }
    }
    rb_out_puts(&line, "Expect:"); /* no round trip before the body */
    ok &= add_header(&job->attempt, &line);
    rb_out_puts(&line, "Authorization: ");
    rb_s3_sign(&line, &signing, &s3->credentials);
    return add_header(&job->attempt, &line) && ok;
}

#define SET(option, value) RB_CURL_SET(attempt->easy, option, value)

static bool set_address(struct rb_s3_job *job)
{
    const struct rb_s3_options *const options = &job->s3->options;
    const struct rb_s3_attempt *const attempt = &job->attempt;
    struct rb_out host = { 0 }, path = { 0 }, query = { 0 }, url = { 0 };
    if (options->virtual_hosted) {
        rb_out_printf(&host, "%s.", options->bucket);
    } else {
        rb_out_printf(&path, "/%s", options->bucket);
    }
    rb_out_puts(&host, options->host);
    if (job->verb == RB_BUCKET_LIST) {
        rb_out_puts(&path, options->virtual_hosted ? "/" : "");
        add_list_query(&query, job);
    } else {
        rb_out_puts(&path, "/");
        rb_s3_escape(&path, job->name, true);
    }
    rb_out_printf(&url, "%s://%s%s%s%s", options->tls ? "https" : "http", rb_out_text(&host),
                  rb_out_text(&path), query.len > 0 ? "?" : "", rb_out_text(&query));
    const bool ok = add_headers(job, rb_out_text(&host), rb_out_text(&path), rb_out_text(&query)) &&
                    SET(URL, rb_out_text(&url)) && SET(HTTPHEADER, attempt->headers) &&
                    !host.failed && !path.failed && !query.failed && !url.failed;
    rb_out_deinit(&host);
    rb_out_deinit(&path);
    rb_out_deinit(&query);
    rb_out_deinit(&url);
    return ok;
}

/* libcurl follows no redirect unless it is told to. The two options of the proxy override the environment. */
bool rb_s3_set_connection(CURL *easy, const char *proxy, const char *ca_file)
{
#if LIBCURL_VERSION_NUM >= 0x075700
    (void)RB_CURL_SET(easy, QUICK_EXIT,
                      1L); /* the end of an attempt does not wait for a name lookup */
#endif
    /* With a folder of authorities beside their file, libcurl parses that file anew for each connection. */
    (void)RB_CURL_SET(easy, CAPATH, (const char *)nullptr);
    return RB_CURL_SET(easy, PROXY, proxy != nullptr ? proxy : "") &&
           RB_CURL_SET(easy, NOPROXY, "") && RB_CURL_SET(easy, SUPPRESS_CONNECT_HEADERS, 1L) &&
           RB_CURL_SET(easy, PATH_AS_IS, 1L) && RB_CURL_SET(easy, NOSIGNAL, 1L) &&
           RB_CURL_SET(easy, SOCKOPTFUNCTION, close_on_exec) &&
           RB_CURL_SET(easy, HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1) &&
           RB_CURL_SET(easy, SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2) &&
           (ca_file == nullptr || RB_CURL_SET(easy, CAINFO, ca_file)) &&
           RB_CURL_SET(easy, USERAGENT, "ringbus/" RB_VERSION);
}

static bool set_transfer(struct rb_s3_job *job)
{
    struct rb_s3_attempt *const attempt = &job->attempt;
    const struct rb_s3_options *const options = &job->s3->options;
#if LIBCURL_VERSION_NUM >= 0x075700
    /* libcurl keeps the authorities for a day, but no copy from before a reload. */
    const uint64_t since_s = (attempt->moved_ns - job->s3->reloaded_ns) / (1000 * RB_S3_MS_NS);
    if (job->s3->reloaded_ns != 0) {
        (void)SET(CA_CACHE_TIMEOUT, (long)rb_min(since_s, AUTHORITIES_KEPT_S));
    }
#endif
    return rb_s3_set_connection(attempt->easy, options->proxy, options->ca_file) &&
           SET(PRIVATE, job) && SET(TIMEOUT, ATTEMPT_MAX_S) && SET(ERRORBUFFER, attempt->error) &&
           SET(HEADERFUNCTION, rb_s3_take_header) && SET(HEADERDATA, job) &&
           SET(WRITEFUNCTION, rb_s3_take_body) && SET(WRITEDATA, job) &&
           (job->verb != RB_BUCKET_GET || SET(BUFFERSIZE, BUFFER_BYTES)) &&
           (job->verb != RB_BUCKET_DELETE || SET(CUSTOMREQUEST, "DELETE")) &&
           (job->verb != RB_BUCKET_PUT ||
            (SET(UPLOAD, 1L) && SET(INFILESIZE_LARGE, (curl_off_t)job->len) &&
             SET(UPLOAD_BUFFERSIZE, BUFFER_BYTES) && SET(READFUNCTION, give_body) &&
             SET(READDATA, job) && SET(SEEKFUNCTION, rewind_body) && SET(SEEKDATA, job)));
}

bool rb_s3_attempt_begin(struct rb_s3_job *job)
{
    job->attempt = (struct rb_s3_attempt){
        .easy = rb_curl.easy_init(),
        .moved_ns = rb_env_system_now(),
        .skew_s = job->s3->skew_s,
        .reply.max = job->verb == RB_BUCKET_LIST ? PAGE_BYTES_MAX : ERROR_BYTES_MAX,
    };
    if (job->attempt.easy == NULL) {
        return false;
    }
    job->done_len = job->verb == RB_BUCKET_LIST ? job->done_len : 0;
    job->attempt.begun_ns = job->attempt.moved_ns;
    job->s3->running_count[rb_s3_writes(job)]++;
    job->s3->large_count += rb_s3_is_large(job);
    job->s3->large_bytes += rb_s3_is_large(job) ? job->len : 0;
    return set_address(job) && set_transfer(job) &&
           rb_curl.multi_add_handle(job->s3->multi, job->attempt.easy) == CURLM_OK;
}

void rb_s3_attempt_end(struct rb_s3_job *job)
{
    struct rb_s3_attempt *const attempt = &job->attempt;
    if (attempt->easy != NULL) {
        job->s3->running_count[rb_s3_writes(job)]--;
        job->s3->large_count -= rb_s3_is_large(job);
        job->s3->large_bytes -= rb_s3_is_large(job) ? job->len : 0;
        (void)rb_curl.multi_remove_handle(job->s3->multi, attempt->easy);
        rb_curl.easy_cleanup(attempt->easy);
        rb_curl.slist_free_all(attempt->headers);
        rb_out_deinit(&attempt->reply);
        attempt->easy = NULL;
    }
}
