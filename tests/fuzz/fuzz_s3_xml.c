/* fuzz_s3_xml.c - any bytes as the reply of an S3 server. A page that is accepted gives each of its keys. */
#include "ringbus/check.h"
#include "storage/bucket/xml.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct rb_slice reply = rb_slice_of(data, size);
    struct rb_s3_error error;
    struct rb_s3_page page;
    memset(&error, 'x', sizeof(error));
    const bool is_error = rb_s3_read_error(reply, &error);
    rb_assert(strnlen(error.code, sizeof(error.code)) < (is_error ? sizeof(error.code) : 1));
    rb_assert(strnlen(error.message, sizeof(error.message)) < sizeof(error.message));
    if (!rb_s3_read_page(reply, &page)) {
        return 0;
    }
    size_t count = 0;
    for (size_t i = 0; i < page.rest.len; i++) {
        count += rb_slice_starts(rb_slice_of(page.rest.ptr + i, page.rest.len - i), RB_S("<Key>"));
    }
    for (char key[RB_S3_KEY_MAX]; rb_s3_next_key(&page, key); count--) {
        rb_assert(strnlen(key, sizeof(key)) < sizeof(key));
    }
    rb_assert(count == 0 && strnlen(page.token, sizeof(page.token)) < sizeof(page.token));
    return 0;
}
