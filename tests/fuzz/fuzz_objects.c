/* fuzz_objects.c - any bytes as the content of a block in a bucket. A record or item that is accepted is written back alike. */
#include "js/bucket/format.h"
#include "ringbus/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_records(struct rb_slice all)
{
    struct rb_out out = { 0 };
    struct rb_slice rest = all;
    for (struct rb_message message; rb_js_record_take(&rest, &message);) {
        rb_js_record_put(&out, &message);
    }
    rb_assert(rb_slice_equal(rb_out_slice(&out), rb_slice_of(all.ptr, all.len - rest.len)));
    rb_out_deinit(&out);
}

static void read_items(struct rb_slice all)
{
    struct rb_reader reader = rb_reader_over(all);
    for (struct rb_js_manifest_item item, again; rb_js_manifest_item_get(&reader, &item);) {
        struct rb_out out = { 0 };
        rb_js_manifest_item_put(&out, &item);
        struct rb_reader written = rb_reader_over(rb_out_slice(&out));
        rb_assert(rb_js_manifest_item_get(&written, &again) && rb_reader_rest(&written).len == 0);
        if (item.kind == RB_JS_ITEM_OBJECT && item.object.blocks.len > 0) {
            const struct rb_js_block_place last =
                rb_js_block_place_of(&item.object, item.object.last_seq);
            rb_assert(last.bytes >= RB_JS_BLOCK_HEAD_BYTES &&
                      last.offset + last.bytes == item.object.bytes);
        }
        rb_out_deinit(&out);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    read_records(rb_slice_of(data, size));
    read_items(rb_slice_of(data, size));
    return 0;
}
