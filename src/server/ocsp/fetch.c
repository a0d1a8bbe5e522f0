/* fetch.c - asks responders (RFC 6960, appendix A).
 *
 * A responder counts as unreachable only after a request about this very certificate has had its whole
 * timeout, or has failed on the other side. An option lets peers in on that ground, so the server's
 * own queue and its lack of resources must never look like it.
 */
#include "server/ocsp/ocsp_inside.h"

#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "base/out.h"
#include "server/http/client.h"

#define URLS_BYTES_MAX RB_HTTP_URL_BYTES_MAX
#define STARVED_PAUSE_MS 20

/* URLs */

static void add_url(struct rb_out *text, const char *url)
{
    bool usable = strncasecmp(url, "http://", 7) == 0 || strncasecmp(url, "https://", 8) == 0;
    size_t len = 0;
    for (; url[len] != '\0'; len++) {
        usable = usable && (unsigned char)url[len] > ' ';
    }
    if (usable) {
        rb_out_printf(text, "%.*s ", (int)(len - (url[len - 1] == '/')), url);
    }
}

char *rb_ocsp_join_urls(const char *const *urls, uint32_t count, X509 *cert)
{
    struct rb_out text = { .max = URLS_BYTES_MAX };
    STACK_OF(OPENSSL_STRING) *named = count == 0 ? X509_get1_ocsp(cert) : NULL;
    for (int i = 0; i < sk_OPENSSL_STRING_num(named); i++) {
        add_url(&text, sk_OPENSSL_STRING_value(named, i));
    }
    for (uint32_t i = 0; i < count; i++) {
        add_url(&text, urls[i]);
    }
    X509_email_free(named);
    char *joined = text.failed ? NULL : strdup(rb_out_text(&text));
    rb_out_deinit(&text);
    return joined;
}

/* HTTP */

void rb_ocsp_keep_spare(struct rb_ocsp *ocsp)
{
    int none = -1;
    const int fd =
        atomic_load(&ocsp->spare_fd) < 0 ? fcntl(ocsp->cancel_fd, F_DUPFD_CLOEXEC, 0) : -1;
    if (fd >= 0 && !atomic_compare_exchange_strong(&ocsp->spare_fd, &none, fd)) {
        (void)close(fd);
    }
}

bool rb_ocsp_free_spare(struct rb_ocsp *ocsp)
{
    const int fd = atomic_exchange(&ocsp->spare_fd, -1);
    return fd >= 0 && close(fd) == 0;
}

/* Repeats a starved call, until no request at all has got through for the length of its timeout. */
static enum rb_http_outcome persist(struct rb_ocsp *ocsp, struct rb_http_call *call,
                                    struct rb_out *body)
{
    struct pollfd cancel = { .fd = ocsp->cancel_fd, .events = POLLIN };
    const int64_t patience_ns = call->patience_ns, begin_ns = rb_ocsp_now_ns(ocsp);
    enum rb_http_outcome outcome;
    while ((outcome = rb_http_fetch(call, body)) == RB_HTTP_STARVED) {
        const int64_t served_ns = atomic_load(&ocsp->served_ns);
        if (atomic_load(&ocsp->canceled) ||
            rb_ocsp_now_ns(ocsp) - (served_ns > begin_ns ? served_ns : begin_ns) > patience_ns) {
            break;
        }
        if (!rb_ocsp_free_spare(ocsp)) {
            (void)poll(&cancel, 1, STARVED_PAUSE_MS);
        }
        call->patience_ns = patience_ns;
    }
    rb_ocsp_keep_spare(ocsp);
    if (outcome != RB_HTTP_STARVED) {
        atomic_store(&ocsp->served_ns, rb_ocsp_now_ns(ocsp));
    }
    return outcome;
}

/* `suffix` is `post` as the end of a URL. */
static void ask(const struct rb_ocsp_query *query, struct rb_slice responder, struct rb_slice post,
                const char *suffix, struct rb_out *body, struct rb_ocsp_answer *ret_answer)
{
    static const enum rb_ocsp_fault faults[] = { [RB_HTTP_UNANSWERED] = RB_OCSP_UNREACHABLE,
                                                 [RB_HTTP_OVERSIZED] = RB_OCSP_MALFORMED,
                                                 [RB_HTTP_STARVED] = RB_OCSP_UNASKED };
    struct rb_ocsp *ocsp = query->ocsp;
    char url[2 * URLS_BYTES_MAX + 1], shown[RB_HTTP_WHY_MAX];
    struct rb_http_call call = { .url = url,
                                 .post = post,
                                 .tls = ocsp->https,
                                 .cancel_fd = ocsp->cancel_fd,
                                 .patience_ns = query->question.times.timeout_ns };
    enum rb_http_outcome outcome = RB_HTTP_UNANSWERED;
    (void)rb_http_url_text(responder, shown);
    rb_log_dbg(ocsp->options.log, "Trying OCSP responder url [%s]", shown);
    for (int posts = query->own;
         posts >= 0 && outcome == RB_HTTP_UNANSWERED && call.patience_ns > 0; posts--) {
        (void)snprintf(url, sizeof(url), "%.*s%s", RB_S_ARG(responder), posts ? "" : suffix);
        call.post_type = posts ? "application/ocsp-request" : NULL;
        outcome = persist(ocsp, &call, body);
        if (outcome != RB_HTTP_ANSWERED) {
            rb_ocsp_fail(ret_answer, faults[outcome], "%s: %s", shown, call.why);
        } else if (rb_ocsp_verify(&query->question, rb_out_slice(body), rb_ocsp_wall_ns(ocsp),
                                  ret_answer) == RB_OCSP_MALFORMED) {
            outcome = RB_HTTP_UNANSWERED; /* a redirect may have dropped the body of the POST */
        }
    }
}

/* OCSP */

/* The request in DER, for OPENSSL_free, and as the end of a URL. NULL: no memory. */
static uint8_t *encode(const struct rb_ocsp_question *question, size_t *ret_len,
                       struct rb_out *suffix)
{
    uint8_t *der = NULL;
    OCSP_REQUEST *request = OCSP_REQUEST_new();
    OCSP_CERTID *id = OCSP_cert_to_id(NULL, question->cert, question->issuer);
    if (request == NULL || id == NULL || OCSP_request_add0_id(request, id) == NULL) {
        OCSP_CERTID_free(id);
        OCSP_REQUEST_free(request);
        return NULL;
    }
    int len = i2d_OCSP_REQUEST(request, &der);
    OCSP_REQUEST_free(request);
    struct rb_out text = { .failed = len <= 0 };
    rb_out_base64(&text, rb_slice_of(der, (size_t)len));
    rb_out_puts(suffix, "/");
    for (const char *at = rb_out_text(&text); *at != '\0'; at++) {
        rb_out_printf(suffix, strchr("+/=", *at) != NULL ? "%%%02X" : "%c", *at);
    }
    suffix->failed |= text.failed;
    rb_out_deinit(&text);
    *ret_len = (size_t)len;
    return der;
}

uint8_t *rb_ocsp_fetch(const struct rb_ocsp_query *query, size_t *ret_len,
                       struct rb_ocsp_answer *ret_answer)
{
    struct rb_out suffix, body;
    suffix = (struct rb_out){ .max = URLS_BYTES_MAX };
    body = (struct rb_out){ .max = RB_OCSP_RESPONSE_BYTES_MAX };
    size_t post_len = 0;
    uint8_t *post = encode(&query->question, &post_len, &suffix);
    bool goes_on = post != NULL && !suffix.failed;
    rb_ocsp_fail(ret_answer, RB_OCSP_UNASKED, "%s",
                 goes_on ? "no available ocsp servers" : "out of memory");
    for (const char *url = query->question.urls;
         goes_on && *url != '\0' && !atomic_load(&query->ocsp->canceled);
         url = strchr(url, ' ') + 1) {
        ask(query, rb_slice_of(url, strcspn(url, " ")), rb_slice_of(post, post_len),
            rb_out_text(&suffix), &body, ret_answer);
        goes_on = query->own ? ret_answer->fault != RB_OCSP_FINE
                             : ret_answer->fault == RB_OCSP_UNREACHABLE;
    }
    OPENSSL_free(post);
    rb_out_deinit(&suffix);
    ERR_clear_error();
    if (ret_answer->fault != RB_OCSP_FINE) {
        rb_out_deinit(&body);
        return NULL;
    }
    *ret_len = body.len;
    return body.bytes;
}
