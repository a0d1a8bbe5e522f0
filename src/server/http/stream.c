/* stream.c - a connection that blocks its thread: name, TCP, TLS.
 *
 * 1. The host is never blamed for this process. A failure for want of resources is STARVED.
 * 2. Only waiting for the host uses up patience. The thread waits in slices, and a slice costs at most
 *    its length, however late the thread runs again.
 */
#include "server/http/http_inside.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "proto/http.h"
#include "tls/tls.h"

#define MS_NS 1000000
#define SLICE_COUNT 16
#define SLICE_MS_MAX 250 /* also the head start of an address before the next one (RFC 8305) */
#define ADDRESSES_MAX 16
#define LIBRARY_FILES 8
#define HOST_BYTES_MAX 256

/* Failures */

static bool works(const struct rb_http_stream *stream)
{
    return stream->outcome == RB_HTTP_ANSWERED;
}

void rb_http_stream_fail(struct rb_http_stream *stream, enum rb_http_outcome outcome,
                         const char *why)
{
    if (works(stream)) {
        char *out = stream->call->why; /* `why` may quote a certificate */
        out[rb_format_line((uint8_t *)out, RB_HTTP_WHY_MAX - 1, rb_slice_text(why))] = '\0';
        stream->outcome = outcome;
    }
}

static bool is_lack(int code)
{
    return code == EMFILE || code == ENFILE || code == ENOMEM || code == ENOBUFS;
}

static void fail_with(struct rb_http_stream *stream, int code)
{
    rb_http_stream_fail(stream, is_lack(code) ? RB_HTTP_STARVED : RB_HTTP_UNANSWERED,
                        strerror(code));
}

/* A library that cannot open a file reports an unknown host or authority, and need not leave errno.
 * So its word counts only while descriptors are to be had. */
static void fail_in_library(struct rb_http_stream *stream, int code, const char *why)
{
    int fds[LIBRARY_FILES];
    for (size_t i = 0; i < LIBRARY_FILES; i++) {
        fds[i] = eventfd(0, EFD_CLOEXEC);
        code = fds[i] < 0 ? errno : code;
    }
    for (size_t i = 0; i < LIBRARY_FILES; i++) {
        if (fds[i] >= 0) {
            (void)close(fds[i]);
        }
    }
    if (is_lack(code)) {
        fail_with(stream, code);
    } else {
        rb_http_stream_fail(stream, RB_HTTP_UNANSWERED, why);
    }
}

/* Waiting */

/* `fds` has room for one more. */
static void wait_slice(struct rb_http_stream *stream, struct pollfd *fds, size_t count)
{
    struct rb_http_call *call = stream->call;
    const int64_t left_ms = call->patience_ns <= 0 ? 0 : call->patience_ns / MS_NS + 1;
    const int64_t slice_ms = left_ms < stream->slice_ms ? left_ms : stream->slice_ms;
    const uint64_t begin_ns = rb_env_now(&stream->env);
    fds[count] = (struct pollfd){ .fd = call->cancel_fd, .events = POLLIN };
    const int ready = poll(fds, count + 1, (int)slice_ms);
    if (ready < 0 && errno != EINTR) {
        rb_http_stream_fail(stream, RB_HTTP_STARVED, strerror(errno));
    } else if (fds[count].revents != 0 || (ready == 0 && left_ms == 0)) {
        rb_http_stream_fail(stream, RB_HTTP_UNANSWERED,
                            ready == 0 ? "timeout" : "the server stops");
    }
    const int64_t passed_ns = (int64_t)(rb_env_now(&stream->env) - begin_ns);
    call->patience_ns -= passed_ns < slice_ms * MS_NS ? passed_ns : slice_ms * MS_NS;
}

/* After a call on the socket has set errno. */
static void wait_or_fail(struct rb_http_stream *stream, short events)
{
    struct pollfd fds[2] = { { .fd = stream->fd, .events = events } };
    if (errno == EAGAIN || errno == EINTR) {
        wait_slice(stream, fds, 1);
    } else {
        fail_with(stream, errno);
    }
}

/* TCP */

/* Returns the socket, or a negative errno. */
static int begin_connect(const struct addrinfo *to, int type)
{
    const int fd = socket(to->ai_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && (connect(fd, to->ai_addr, to->ai_addrlen) == 0 || errno == EINPROGRESS)) {
        return fd;
    }
    const int code = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    return -code;
}

/* EADDRNOTAVAIL means no free port, or no own address of that family. A datagram socket, which sends
 * nothing, fails in the second case only. */
static int begin_attempt(const struct addrinfo *to)
{
    const int fd = begin_connect(to, SOCK_STREAM);
    if (fd != -EADDRNOTAVAIL) {
        return fd;
    }
    const int probe = begin_connect(to, SOCK_DGRAM);
    if (probe < 0) {
        return probe;
    }
    (void)close(probe);
    return -ENOBUFS;
}

/* The socket becomes the stream's, or a negative errno, which poll() passes over. */
static void end_attempt(struct rb_http_stream *stream, struct pollfd *attempt)
{
    int code = ENOTCONN;
    socklen_t len = sizeof(code);
    if (getsockopt(attempt->fd, SOL_SOCKET, SO_ERROR, &code, &len) == 0 && code == 0) {
        stream->fd = attempt->fd;
    } else {
        (void)close(attempt->fd);
        attempt->fd = -code;
    }
}

/* Begins with one more address after each slice, so that a silent one does not hide the others. */
static void connect_any(struct rb_http_stream *stream, const struct addrinfo *next)
{
    struct pollfd fds[ADDRESSES_MAX + 1];
    size_t count = 0, open_count = 0;
    int code = EHOSTUNREACH;
    while (works(stream) && stream->fd < 0 && (next != NULL || open_count > 0)) {
        if (next != NULL) {
            fds[count] = (struct pollfd){ .fd = begin_attempt(next), .events = POLLOUT };
            open_count += fds[count++].fd >= 0;
            next = count < ADDRESSES_MAX ? next->ai_next : NULL;
        }
        if (open_count > 0) {
            wait_slice(stream, fds, count);
        }
        for (size_t i = 0; i < count && stream->fd < 0; i++) {
            if (fds[i].fd >= 0 && fds[i].revents != 0) {
                end_attempt(stream, &fds[i]);
                open_count--;
            }
            code = fds[i].fd < 0 && !is_lack(code) ? -fds[i].fd : code;
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (fds[i].fd >= 0 && fds[i].fd != stream->fd) {
            (void)close(fds[i].fd);
        }
    }
    if (stream->fd < 0) {
        fail_with(stream, code);
        stream->outcome = is_lack(code) ? RB_HTTP_STARVED : stream->outcome; /* despite a timeout */
    }
}

static bool send_wire(void *ctx, const uint8_t *bytes, size_t len)
{
    struct rb_http_stream *stream = ctx;
    for (size_t at = 0; works(stream) && at < len;) {
        const ssize_t sent = send(stream->fd, bytes + at, len - at, MSG_NOSIGNAL);
        if (sent < 0) {
            wait_or_fail(stream, POLLOUT);
        } else {
            at += (size_t)sent;
        }
    }
    return works(stream);
}

/* Fills `unread`. False: the connection has ended or failed. */
static bool receive_wire(struct rb_http_stream *stream)
{
    if (stream->received_bytes > RB_HTTP_WIRE_BYTES_MAX) {
        rb_http_stream_fail(stream, RB_HTTP_OVERSIZED, "the response is too long");
    }
    while (works(stream)) {
        const ssize_t len = recv(stream->fd, stream->wire, sizeof(stream->wire), 0);
        if (len >= 0) {
            stream->unread = rb_slice_of(stream->wire, (size_t)len);
            stream->received_bytes += (size_t)len;
            return len > 0;
        }
        wait_or_fail(stream, POLLIN);
    }
    return false;
}

/* TLS */

static void prepare_tls(struct rb_http_stream *stream, const char *host)
{
    const struct rb_http_call *call = stream->call;
    struct rb_tls_context *made = NULL;
    char why[RB_HTTP_WHY_MAX];
    if (call->tls == NULL &&
        rb_tls_context_create(call->tls_options, &made, why, sizeof(why)) != RB_OK) {
        rb_http_stream_fail(stream, RB_HTTP_STARVED, why);
        return;
    }
    enum rb_err err = rb_tls_create(made != NULL ? made : call->tls, &stream->tls);
    rb_tls_context_release(made);
    if (err == RB_OK) {
        err = rb_tls_set_host(stream->tls, host);
    }
    if (err != RB_OK) {
        fail_with(stream, err == RB_ERR_MEMORY ? ENOMEM : EINVAL);
    }
}

static void shake_hands(struct rb_http_stream *stream)
{
    enum rb_tls_result result;
    do {
        errno = 0;
        result = rb_tls_handshake(stream->tls, &stream->unread, send_wire, stream);
    } while (result == RB_TLS_MORE && receive_wire(stream));
    if (result == RB_TLS_FAILED) {
        fail_in_library(stream, errno, rb_tls_error(stream->tls));
    } else if (result != RB_TLS_DONE) {
        rb_http_stream_fail(stream, RB_HTTP_UNANSWERED, "unexpected EOF");
    }
}

/* The stream */

void rb_http_stream_open(struct rb_http_stream *stream, struct rb_http_call *call,
                         const struct rb_http_url *url)
{
    const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV };
    const int64_t slice_ms = call->patience_ns / MS_NS / SLICE_COUNT + 1;
    struct addrinfo *found = NULL;
    char host[HOST_BYTES_MAX], port[sizeof("65535")];
    *stream = (struct rb_http_stream){
        .call = call, .fd = -1, .slice_ms = slice_ms < SLICE_MS_MAX ? slice_ms : SLICE_MS_MAX
    };
    rb_env_init_system(&stream->env);
    (void)snprintf(port, sizeof(port), "%.*s", RB_S_ARG(url->port));
    errno = 0;
    const int code = rb_http_unescape(url->host, host, sizeof(host))
                         ? getaddrinfo(host, port, &hints, &found)
                         : EAI_NONAME;
    if (code != 0) {
        const int cause = code == EAI_MEMORY ? ENOMEM : errno;
        fail_in_library(stream, cause, gai_strerror(code));
        return;
    }
    if (url->secure) {
        prepare_tls(stream, host);
    }
    connect_any(stream, found);
    freeaddrinfo(found);
    if (url->secure && works(stream)) {
        shake_hands(stream);
    }
}

void rb_http_stream_close(struct rb_http_stream *stream)
{
    rb_tls_destroy(stream->tls);
    if (stream->fd >= 0) {
        (void)close(stream->fd);
    }
}

void rb_http_stream_send(struct rb_http_stream *stream, struct rb_slice bytes)
{
    if (stream->tls == NULL) {
        (void)send_wire(stream, bytes.ptr, bytes.len);
    } else if (works(stream) &&
               rb_tls_write(stream->tls, bytes, send_wire, stream) != RB_TLS_DONE) {
        fail_with(stream, ENOMEM);
    }
}

/* TLS may end without close_notify, because the callers' bodies have signatures. */
struct rb_slice rb_http_stream_receive(void *ctx)
{
    struct rb_http_stream *stream = ctx;
    if (stream->tls == NULL || !works(stream)) {
        return receive_wire(stream) ? stream->unread : RB_S("");
    }
    size_t len = 0;
    enum rb_tls_result result;
    do {
        errno = 0;
        result = rb_tls_read(stream->tls, &stream->unread, stream->plain, sizeof(stream->plain),
                             &len, send_wire, stream);
    } while (result == RB_TLS_MORE && (stream->unread.len > 0 || receive_wire(stream)));
    if (result == RB_TLS_FAILED) {
        fail_in_library(stream, errno, rb_tls_error(stream->tls));
    }
    return rb_slice_of(stream->plain, len);
}
