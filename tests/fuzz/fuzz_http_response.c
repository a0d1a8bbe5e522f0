/* fuzz_http_response.c - any bytes as the answer of a proxy, or to a WebSocket upgrade.
 *
 * A head needs all of its bytes and no more, and only a 101 leads to frames.
 */
#include "proto/ws.h"
#include "ringbus/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct rb_http_request head;
    size_t len = 0, again = 0;
    if (rb_http_parse_response(rb_slice_of(data, size), &head, &len) != RB_HTTP_DONE) {
        return 0;
    }
    rb_assert(len > 0 && len <= size && len <= RB_HTTP_HEAD_MAX && head.status <= 999);
    rb_assert(rb_http_parse_response(rb_slice_of(data, len - 1), &head, &again) == RB_HTTP_MORE);
    rb_assert(rb_http_parse_response(rb_slice_of(data, len), &head, &again) == RB_HTTP_DONE);
    rb_assert(again == len);
    for (int i = 0; i < 2; i++) {
        struct rb_ws_offer offer = { .deflate = i == 1, .no_masking = i == 1 };
        memcpy(offer.nonce, "the sample nonce", sizeof(offer.nonce));
        struct rb_ws_accept accept = rb_ws_judge_response(&head, &offer);
        rb_assert(accept.error != NULL || head.status == 101);
        rb_assert(accept.error != NULL || i == 1 || !(accept.deflate || accept.no_masking));
    }
    return 0;
}
