/* fuzz_http_client.c - any bytes as the reply of a responder or resolver.
 *
 * Pieces do not matter. A redirect adds no line to the next request, and takes no login to another host.
 */
#include "base/out.h"
#include "ringbus/check.h"
#include "server/http/http_inside.h"

#define TEXT_BYTES_MAX 256

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct reading {
    struct rb_slice rest;
    size_t piece;
    struct rb_out location, body;
};

static struct rb_slice receive(void *ctx)
{
    struct reading *reading = ctx;
    const struct rb_slice all = reading->rest;
    const size_t len = all.len < reading->piece ? all.len : reading->piece;
    reading->rest = rb_slice_of(all.ptr + len, all.len - len);
    return rb_slice_of(all.ptr, len);
}

static struct rb_slice slice_of(const struct rb_out *text)
{
    return rb_out_slice(text);
}

static void follow(struct rb_slice location)
{
    struct rb_http_url base, url;
    struct rb_out next, request;
    char shown[RB_HTTP_WHY_MAX];
    next = (struct rb_out){ .max = TEXT_BYTES_MAX };
    request = (struct rb_out){ .max = 4 * TEXT_BYTES_MAX };
    rb_assert(rb_http_url_parse(RB_S("https://joe@home/a/b?c"), &base));
    rb_http_url_follow(&base, location, &next);
    (void)rb_http_url_text(location, shown);
    if (!next.failed && rb_http_url_parse(slice_of(&next), &url)) {
        rb_assert(url.login.len == 0 || memchr(location.ptr, '@', location.len) != NULL ||
                  (url.secure && rb_slice_equal_fold(url.authority, base.authority)));
        rb_http_url_request(&url, "GET", &request);
        size_t control_count = 0;
        for (size_t i = 0; i < request.len; i++) {
            control_count += request.bytes[i] < ' ';
        }
        rb_assert(!request.failed && control_count == (url.login.len > 0 ? 6 : 4));
    }
    rb_out_deinit(&next);
    rb_out_deinit(&request);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reading ways[] = { { { data, size }, size }, { { data, size }, size % 7 + 1 } };
    enum rb_http_outcome outcomes[2];
    for (size_t i = 0; i < 2; i++) {
        struct rb_http_reply reply = { receive, &ways[i], &ways[i].location, &ways[i].body };
        *reply.location = (struct rb_out){ .max = TEXT_BYTES_MAX };
        *reply.body = (struct rb_out){ .max = TEXT_BYTES_MAX };
        outcomes[i] = rb_http_reply_read(&reply);
        rb_assert(outcomes[i] != RB_HTTP_STARVED && (reply.status == 200 || reply.body->len == 0));
    }
    rb_assert(outcomes[0] == outcomes[1]);
    rb_assert(rb_slice_equal(slice_of(&ways[0].location), slice_of(&ways[1].location)));
    rb_assert(outcomes[0] != RB_HTTP_ANSWERED ||
              rb_slice_equal(slice_of(&ways[0].body), slice_of(&ways[1].body)));
    if (ways[0].location.len > 0) {
        follow(slice_of(&ways[0].location));
    }
    for (size_t i = 0; i < 2; i++) {
        rb_out_deinit(&ways[i].location);
        rb_out_deinit(&ways[i].body);
    }
    return 0;
}
