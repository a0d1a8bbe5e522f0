/* fetch.c - asks responders, through OpenSSL's HTTP client (RFC 6960, appendix A).
 *
 * That client counts whole seconds and cannot be interrupted. So the socket is made here, and a
 * callback waits before each read and write: until the deadline, or until the server stops.
 */
#include "server/ocsp/ocsp_inside.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/http.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "server/text/text.h"

#define URL_BYTES_MAX 2048
#define URLS_BYTES_MAX (8 * URL_BYTES_MAX)
#define REDIRECTS_MAX 3
#define POLL_MS_MAX 60000

struct exchange {
    const struct rb_ocsp *ocsp;
    int64_t deadline_ns;
    int fd;
    const char *why; /* of a failure that OpenSSL does not know; NULL: none */
    uint8_t *body;   /* RB_OCSP_RESPONSE_BYTES_MAX */
    size_t body_len;
    char *location; /* of a redirect */
};

/* URLs */

static void add_url(struct rb_text *text, const char *url)
{
    bool usable = strncasecmp(url, "http://", 7) == 0 || strncasecmp(url, "https://", 8) == 0;
    size_t len = 0;
    for (; url[len] != '\0'; len++) {
        usable = usable && (unsigned char)url[len] > ' ';
    }
    if (usable) {
        rb_text_printf(text, "%.*s ", (int)(len - (url[len - 1] == '/')), url);
    }
}

char *rb_ocsp_join_urls(const char *const *urls, uint32_t count, X509 *cert)
{
    struct rb_text text;
    rb_text_init(&text, URLS_BYTES_MAX);
    STACK_OF(OPENSSL_STRING) *named = count == 0 ? X509_get1_ocsp(cert) : NULL;
    for (int i = 0; i < sk_OPENSSL_STRING_num(named); i++) {
        add_url(&text, sk_OPENSSL_STRING_value(named, i));
    }
    for (uint32_t i = 0; i < count; i++) {
        add_url(&text, urls[i]);
    }
    X509_email_free(named);
    char *joined = text.failed ? NULL : strdup(text.len == 0 ? "" : text.ptr);
    rb_text_deinit(&text);
    return joined;
}

/* The connection */

static bool wait_for(struct exchange *exchange, short events)
{
    struct pollfd fds[] = { { .fd = exchange->fd, .events = events },
                            { .fd = exchange->ocsp->cancel_fd, .events = POLLIN } };
    for (;;) {
        int64_t left_ms =
            (exchange->deadline_ns - rb_ocsp_now_ns(exchange->ocsp) + 999999) / 1000000;
        if (left_ms <= 0 || atomic_load(&exchange->ocsp->canceled)) {
            exchange->why = left_ms <= 0 ? "timeout" : "the server stops";
            return false;
        }
        if (poll(fds, 2, left_ms < POLL_MS_MAX ? (int)left_ms : POLL_MS_MAX) > 0 &&
            fds[0].revents != 0) {
            return true;
        }
    }
}

static long before_io(BIO *bio, int operation, const char *bytes, size_t len, int number,
                      long argument, int returned, size_t *processed)
{
    if ((operation == BIO_CB_READ || operation == BIO_CB_WRITE) &&
        !wait_for((void *)BIO_get_callback_arg(bio), operation == BIO_CB_READ ? POLLIN : POLLOUT)) {
        BIO_clear_retry_flags(bio);
        return -1;
    }
    return returned;
}

static BIO *connect_address(struct exchange *exchange, const struct addrinfo *to)
{
    exchange->fd = socket(to->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (exchange->fd < 0) {
        exchange->why = strerror(errno);
        return NULL;
    }
    int code = connect(exchange->fd, to->ai_addr, to->ai_addrlen) == 0 ? 0 : errno;
    if (code == EINPROGRESS) {
        code = wait_for(exchange, POLLOUT) ? BIO_sock_error(exchange->fd) : ETIMEDOUT;
    }
    BIO *bio = code == 0 ? BIO_new_socket(exchange->fd, BIO_CLOSE) : NULL;
    exchange->why = bio != NULL ? NULL : strerror(code == 0 ? ENOMEM : code);
    if (bio == NULL) {
        (void)close(exchange->fd);
        return NULL;
    }
    BIO_set_callback_ex(bio, before_io);
    BIO_set_callback_arg(bio, (void *)exchange);
    return bio;
}

/* Takes `socket`. The responder needs a certificate that the machine trusts, as in nats-server. */
static BIO *secure(BIO *socket, char *host)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    BIO *layer = NULL;
    SSL *ssl = NULL;
    if (context != NULL && SSL_CTX_set_default_verify_paths(context) == 1) {
        SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
        SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF);
        layer = BIO_new_ssl(context, 1);
    }
    SSL_CTX_free(context);
    if (layer != NULL && BIO_get_ssl(layer, &ssl) == 1 && SSL_set1_host(ssl, host) == 1 &&
        SSL_set_tlsext_host_name(ssl, host) == 1) {
        return BIO_push(layer, socket);
    }
    BIO_free(layer);
    BIO_free(socket);
    return NULL;
}

static BIO *connect_host(struct exchange *exchange, const char *url_host, const char *port,
                         bool tls)
{
    char host[NI_MAXHOST];
    const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
    struct addrinfo *found = NULL;
    BIO *bio = NULL;
    const char *bare = url_host + (url_host[0] == '[');
    (void)snprintf(host, sizeof(host), "%.*s", (int)strcspn(bare, "]"), bare);
    int code = getaddrinfo(host, port, &hints, &found);
    if (code != 0) {
        exchange->why = gai_strerror(code);
        return NULL;
    }
    for (const struct addrinfo *at = found; at != NULL && bio == NULL; at = at->ai_next) {
        bio = connect_address(exchange, at);
    }
    freeaddrinfo(found);
    return bio != NULL && tls ? secure(bio, host) : bio;
}

/* HTTP */

/* A body that is too long is cut, and so fails as malformed rather than as unreachable. */
static bool read_body(struct exchange *exchange, BIO *stream, size_t announced)
{
    size_t wanted = announced == 0 || announced > RB_OCSP_RESPONSE_BYTES_MAX
                        ? RB_OCSP_RESPONSE_BYTES_MAX
                        : announced;
    int len = 1;
    exchange->body_len = 0;
    while (exchange->body_len < wanted && (len > 0 || BIO_should_retry(stream))) {
        len = BIO_read(stream, exchange->body + exchange->body_len,
                       (int)(wanted - exchange->body_len));
        exchange->body_len += len > 0 ? (size_t)len : 0;
    }
    bool ended = announced == 0 && len == 0 && exchange->body_len > 0;
    if (exchange->body_len < wanted && !ended && exchange->why == NULL) {
        exchange->why = "unexpected EOF";
    }
    return exchange->why == NULL;
}

/* `post` is empty for a GET. */
static bool converse(struct exchange *exchange, BIO *bio, const char *authority, const char *path,
                     struct rb_slice post)
{
    STACK_OF(CONF_VALUE) *headers = NULL;
    BIO *request = post.len == 0 ? NULL : BIO_new_mem_buf(post.ptr, (int)post.len);
    OSSL_HTTP_REQ_CTX *http = OSSL_HTTP_open(NULL, NULL, NULL, NULL, 0, bio, bio, NULL, NULL, 0, 0);
    bool asked = http != NULL && X509V3_add_value("Host", authority, &headers) == 1 &&
                 OSSL_HTTP_set1_request(http, path, headers,
                                        request == NULL ? NULL : "application/ocsp-request",
                                        request, NULL, 0, 0, 0, 0) == 1;
    BIO *stream = asked ? OSSL_HTTP_exchange(http, &exchange->location) : NULL;
    bool fine = stream != NULL && read_body(exchange, stream, OSSL_HTTP_REQ_CTX_get_resp_len(http));
    BIO_free(stream);
    (void)OSSL_HTTP_close(http, 1);
    BIO_free(request);
    sk_CONF_VALUE_pop_free(headers, X509V3_conf_free);
    return fine;
}

static bool request_once(struct exchange *exchange, const char *url, struct rb_slice post)
{
    char *user = NULL, *host = NULL, *port = NULL, *path = NULL, authority[NI_MAXHOST];
    int tls = 0;
    BIO *bio = NULL;
    if (OSSL_HTTP_parse_url(url, &tls, &user, &host, &port, NULL, &path, NULL, NULL) != 1) {
        return false;
    }
    const char *begin = strstr(url, "://") == NULL ? url : strstr(url, "://") + 3;
    (void)snprintf(authority, sizeof(authority), "%.*s", (int)strcspn(begin, "/?#"), begin);
    if (user[0] != '\0') {
        exchange->why = "a responder's URL cannot have a login";
    } else {
        bio = connect_host(exchange, host, port, tls != 0);
    }
    bool fine = bio != NULL && converse(exchange, bio, authority, path, post);
    BIO_free_all(bio);
    OPENSSL_free(user);
    OPENSSL_free(host);
    OPENSSL_free(port);
    OPENSSL_free(path);
    return fine;
}

/* Replaces `url` by the place that a redirect names. */
static void follow(char url[URL_BYTES_MAX], const char *location)
{
    char *authority = strstr(url, "://");
    size_t kept = location[0] != '/' || authority == NULL
                      ? 0
                      : (size_t)(authority + 3 - url) + strcspn(authority + 3, "/");
    (void)snprintf(url + kept, URL_BYTES_MAX - kept, "%s", location);
}

/* `suffix` is the encoded request of a GET. False: `answer` says why there is no body. */
static bool request(struct exchange *exchange, struct rb_slice responder, const char *suffix,
                    struct rb_slice post, struct rb_ocsp_answer *answer)
{
    char url[URL_BYTES_MAX];
    (void)snprintf(url, sizeof(url), "%.*s%s", RB_S_ARG(responder), suffix);
    for (int i = 0; i <= REDIRECTS_MAX; i++) {
        ERR_clear_error();
        exchange->why = NULL;
        if (request_once(exchange, url, post)) {
            return true;
        }
        if (exchange->location == NULL) {
            break;
        }
        follow(url, exchange->location);
        OPENSSL_free(exchange->location);
        exchange->location = NULL;
        exchange->why = "too many redirects";
    }
    const char *detail = "";
    unsigned long error = ERR_peek_error_data(&detail, NULL);
    const char *why = exchange->why != NULL ? exchange->why : ERR_reason_error_string(error);
    bool status = exchange->why == NULL && strncmp(detail, "code=", 5) == 0;
    const char *login_end = memrchr(responder.ptr, '@', responder.len);
    size_t hidden = login_end == NULL ? 0 : (size_t)(login_end - (const char *)responder.ptr);
    rb_ocsp_fail(answer, RB_OCSP_UNREACHABLE, "%.*s: %s%.3s", (int)(responder.len - hidden),
                 (const char *)responder.ptr + hidden,
                 status        ? "http status "
                 : why == NULL ? "no response"
                               : why,
                 status ? detail + 5 : "");
    return false;
}

/* OCSP */

/* The request in DER, for OPENSSL_free, and as the end of a URL. NULL: no memory. */
static uint8_t *encode(const struct rb_ocsp_question *question, size_t *ret_len,
                       struct rb_text *suffix)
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
    char *text = len <= 0 ? NULL : rb_ocsp_base64(rb_slice_of(der, (size_t)len));
    rb_text_puts(suffix, "/");
    for (const char *at = text; at != NULL && *at != '\0'; at++) {
        rb_text_printf(suffix, strchr("+/=", *at) != NULL ? "%%%02X" : "%c", *at);
    }
    suffix->failed |= text == NULL;
    free(text);
    *ret_len = (size_t)len;
    return der;
}

uint8_t *rb_ocsp_fetch(const struct rb_ocsp_query *query, bool own, size_t *ret_len,
                       struct rb_ocsp_answer *ret_answer)
{
    const struct rb_ocsp_question *question = &query->question;
    struct rb_text suffix;
    rb_text_init(&suffix, URL_BYTES_MAX);
    size_t post_len = 0;
    uint8_t *post = encode(question, &post_len, &suffix);
    /* The time in the queue counts, so that a silent responder cannot make it grow. */
    struct exchange exchange = { .ocsp = query->ocsp,
                                 .deadline_ns = query->since_ns + question->times.timeout_ns,
                                 .body = malloc(RB_OCSP_RESPONSE_BYTES_MAX) };
    bool able = post != NULL && !suffix.failed && exchange.body != NULL;
    rb_ocsp_fail(ret_answer, able ? RB_OCSP_UNREACHABLE : RB_OCSP_MALFORMED, "%s",
                 able ? "no available ocsp servers" : "out of memory");
    for (const char *url = question->urls; able && *url != '\0'; url = strchr(url, ' ') + 1) {
        struct rb_slice responder = rb_slice_of(url, strcspn(url, " "));
        rb_log_dbg(query->ocsp->options.log, "Trying OCSP responder url [%.*s]",
                   memchr(url, '@', responder.len) != NULL ? 0 : (int)responder.len, url);
        if ((own && request(&exchange, responder, "", rb_slice_of(post, post_len), ret_answer)) ||
            request(&exchange, responder, suffix.ptr, RB_S(""), ret_answer)) {
            struct rb_slice body = rb_slice_of(exchange.body, exchange.body_len);
            int64_t wall_ns = rb_ocsp_wall_ns(query->ocsp);
            if (rb_ocsp_verify(question, body, wall_ns, ret_answer) == RB_OCSP_FINE || !own) {
                break;
            }
        }
        exchange.deadline_ns = rb_ocsp_now_ns(query->ocsp) + question->times.timeout_ns;
    }
    OPENSSL_free(post);
    rb_text_deinit(&suffix);
    ERR_clear_error();
    if (ret_answer->fault != RB_OCSP_FINE) {
        free(exchange.body);
        return NULL;
    }
    *ret_len = exchange.body_len;
    return exchange.body;
}
