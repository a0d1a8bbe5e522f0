/* client.c - a request and its redirects, each on a connection of its own (RFC 9110, 15.4). */
#include "server/http/http_inside.h"

#include <stdio.h>

#include "base/out.h"

#define REDIRECTS_MAX 10
#define REQUEST_BYTES_MAX (8 * RB_HTTP_URL_BYTES_MAX)

/** What a redirect changes. */
struct http_target {
    struct rb_http_url url;
    struct rb_out text; /* of `url`, after a redirect */
    bool posts;
};

static enum rb_http_outcome fail(struct rb_http_call *call, enum rb_http_outcome outcome,
                                 const char *why)
{
    (void)snprintf(call->why, sizeof(call->why), "%s", why);
    return outcome;
}

static void send_request(struct rb_http_stream *stream, const struct http_target *target)
{
    const struct rb_http_call *call = stream->call;
    struct rb_out text = { .max = REQUEST_BYTES_MAX };
    rb_http_url_request(&target->url, target->posts ? "POST" : "GET", &text);
    rb_out_puts(&text, "User-Agent: ringbus\r\nAccept-Encoding: identity\r\nConnection: close\r\n");
    if (target->posts) {
        rb_out_printf(&text, "Content-Type: %s\r\nContent-Length: %zu\r\n\r\n", call->post_type,
                      call->post.len);
    }
    rb_out_put(&text, target->posts ? call->post : RB_S("\r\n"));
    if (text.failed) {
        rb_http_stream_fail(stream, RB_HTTP_STARVED, "out of memory");
    }
    rb_http_stream_send(stream, rb_out_slice(&text));
    rb_out_deinit(&text);
}

static enum rb_http_outcome exchange(struct rb_http_call *call, const struct http_target *target,
                                     struct rb_http_reply *reply)
{
    static const char *const whys[] = { [RB_HTTP_UNANSWERED] = "no complete HTTP response",
                                        [RB_HTTP_OVERSIZED] = "the response is too long",
                                        [RB_HTTP_STARVED] = "out of memory" };
    struct rb_http_stream *stream = reply->ctx;
    rb_http_stream_open(stream, call, &target->url);
    send_request(stream, target);
    const enum rb_http_outcome outcome = rb_http_reply_read(reply);
    if (outcome != RB_HTTP_ANSWERED) {
        rb_http_stream_fail(stream, outcome, whys[outcome]);
    }
    rb_http_stream_close(stream);
    return stream->outcome;
}

/* ANSWERED: the reply is a redirect, and `target` is the next one. */
static enum rb_http_outcome follow(struct rb_http_call *call, struct http_target *target,
                                   const struct rb_http_reply *reply)
{
    const bool keeps_method = reply->status == 307 || reply->status == 308;
    const bool was_secure = target->url.secure;
    const struct rb_slice location = rb_out_slice(reply->location);
    if (location.len == 0 || (!keeps_method && (reply->status < 301 || reply->status > 303))) {
        (void)snprintf(call->why, sizeof(call->why), "http status %u", reply->status);
        return RB_HTTP_UNANSWERED;
    }
    struct rb_out next = { .max = 2 * RB_HTTP_URL_BYTES_MAX };
    rb_http_url_follow(&target->url, location, &next);
    rb_out_deinit(&target->text);
    target->text = next;
    target->posts &= keeps_method;
    if (next.failed) {
        return fail(call, RB_HTTP_OVERSIZED, "no room for the URL of a redirect");
    }
    if (!rb_http_url_parse(rb_out_slice(&next), &target->url)) {
        return fail(call, RB_HTTP_UNANSWERED, "a redirect to an invalid URL");
    }
    return call->stays_secure && was_secure && !target->url.secure
               ? fail(call, RB_HTTP_UNANSWERED, "a redirect from https to http")
               : RB_HTTP_ANSWERED;
}

enum rb_http_outcome rb_http_fetch(struct rb_http_call *call, struct rb_out *body)
{
    struct http_target target = { .posts = call->post_type != NULL };
    if (!rb_http_url_parse(rb_slice_text(call->url), &target.url)) {
        return fail(call, RB_HTTP_UNANSWERED, "no valid host and port");
    }
    struct rb_http_stream stream;
    struct rb_out location;
    struct rb_http_reply reply = {
        .receive = rb_http_stream_receive, .ctx = &stream, .location = &location, .body = body
    };
    enum rb_http_outcome outcome = RB_HTTP_ANSWERED;
    body->len = 0;
    body->failed = false;
    for (uint32_t i = 0; outcome == RB_HTTP_ANSWERED && reply.status != 200; i++) {
        location = (struct rb_out){ .max = RB_HTTP_URL_BYTES_MAX };
        outcome = i > REDIRECTS_MAX ? fail(call, RB_HTTP_UNANSWERED, "too many redirects")
                                    : exchange(call, &target, &reply);
        if (outcome == RB_HTTP_ANSWERED && reply.status != 200) {
            outcome = follow(call, &target, &reply);
        }
        rb_out_deinit(&location);
    }
    rb_out_deinit(&target.text);
    return outcome;
}
