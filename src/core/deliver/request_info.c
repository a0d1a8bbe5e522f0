/* request_info.c - see request_info.h.
 *
 * An imported request has a reply subject that no client may use, so that subject identifies it. If a request has no
 * reply subject, the server reads the account from the header. A nats-server appends its header to whatever bytes the
 * client has sent. So the server trusts the header only if the block is well-formed and has the key once.
 */
#include "core/deliver/request_info.h"

#include <string.h>

#include "core/account/replies.h"
#include "json/tree.h"
#include "proto/header.h"
#include "proto/reserved.h"

struct rb_slice rb_request_info(const struct rb_msg *msg)
{
    const struct rb_slice headers = rb_slice_of(msg->payload.ptr, msg->header_len);
    return headers.len == 0 || !rb_header_valid(headers) ? RB_S("")
                                                         : rb_header_get(headers, RB_REQUEST_INFO);
}

/* Also counts the key inside a line. */
static uint32_t count_keys(struct rb_slice headers)
{
    const uint8_t *const end = headers.ptr + headers.len;
    uint32_t count = 0;
    for (const uint8_t *at = headers.ptr;
         (at = memmem(at, (size_t)(end - at), RB_REQUEST_INFO.ptr, RB_REQUEST_INFO.len)) != NULL;
         at++) {
        count++;
    }
    return count;
}

bool rb_request_is_imported(const struct rb_account *account, const struct rb_msg *msg)
{
    if (msg->reply.len > 0 || msg->header_len == 0) {
        return rb_reserved_reply(rb_reply_plain(msg->reply));
    }
    const struct rb_slice headers = rb_slice_of(msg->payload.ptr, msg->header_len);
    const uint32_t keys = count_keys(headers);
    if (keys != 1) {
        return keys > 1 || !rb_header_valid(headers);
    }
    json_t *const info = rb_json_load(rb_request_info(msg));
    const char *const name = json_string_value(json_object_get(info, "acc"));
    const bool other = name == NULL || !rb_slice_equal(rb_slice_text(name), account->name);
    json_decref(info);
    return other;
}
