/* The bytes in a bucket are those of docs/internals/ondisk.md, and a block is accepted only whole, in its place, with its key. */
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#include "base/number.h"
#include "js/bucket/format.h"
#include "test.h"

static const uint8_t key[32] = { 1 }, other_key[32] = { 2 };

static struct rb_js_object_name a_name(void)
{
    return (struct rb_js_object_name){
        .prefix = RB_S("p/"), .history = 1, .time_ns = 2, .term = 3, .random = 4
    };
}

static void fill_nonce(void *ctx, void *out, size_t len)
{
    (void)ctx;
    memset(out, 7, len);
}

static struct rb_out block_of(struct rb_slice content, const uint8_t *with_key, bool compresses)
{
    struct rb_out out = { 0 };
    struct rb_env env = { .entropy = fill_nonce };
    const struct rb_js_object_name name = a_name();
    const size_t offset = rb_js_block_begin(&out);
    rb_out_put(&out, content);
    rb_js_block_end(&out, offset,
                    &(struct rb_js_block_options){ &name, with_key, compresses, .env = &env });
    assert_false(out.failed);
    return out;
}

/* Opens a copy of the block's bytes. */
static enum rb_err open_block(struct rb_js_stored_block block, struct rb_slice content)
{
    struct rb_out unpacked = { 0 };
    struct rb_slice found;
    block.bytes = memcpy(malloc(block.len), block.bytes, block.len);
    const enum rb_err err = rb_js_block_open(&block, &unpacked, &found);
    assert_true(err != RB_OK || rb_slice_equal(found, content));
    free(block.bytes);
    rb_out_deinit(&unpacked);
    return err;
}

TEST(names)
{
    char path[RB_BUCKET_NAME_MAX];
    struct rb_js_object_name name = a_name(), found;
    assert_string_equal(rb_js_object_path(&name, path),
                        "p/objects/0000000000000001/0000000000000002-0000000300000004");
    assert_false(rb_js_manifest_name_of(path, &found));
    name.is_manifest = true;
    assert_true(rb_js_manifest_name_of(rb_js_object_path(&name, path), &found));
    assert_true(rb_js_object_name_equal(&name, &found));
    assert_false(rb_js_manifest_name_of(
        "p/manifests/0000000000000001/000000000000000A-0000000300000004", &found));
}

TEST(a_block_of_one_record)
{
    static const uint8_t place[32] = { 1, [8] = 2, [16] = 3, [20] = 4 };
    static const uint8_t head[44] = { 'R', 'B', 'O', 'B', 1, [8] = 30, [12] = 30 };
    static const uint8_t record[30] = { 5, [8] = 6, [16] = 3, [20] = 1, [24] = 1,
                                        0, 's',     'h',      'b',      'b' };
    struct rb_out records = { 0 };
    rb_js_record_put(&records, &(struct rb_message){ .seq = 5,
                                                     .time_ns = 6,
                                                     .subject = RB_S("s"),
                                                     .payload = RB_S("hbb"),
                                                     .header_len = 1 });
    struct rb_out block = block_of(rb_out_slice(&records), NULL, false);
    assert_int_equal(block.len, 8 + sizeof(head) + sizeof(record));
    assert_int_equal(rb_get_le64(block.bytes), XXH3_64bits(block.bytes + 8, block.len - 8) ^
                                                   XXH3_64bits(place, sizeof(place)));
    assert_memory_equal(block.bytes + 8, head, sizeof(head));
    assert_memory_equal(block.bytes + 52, record, sizeof(record));
    rb_out_deinit(&block);
    rb_out_deinit(&records);
}

TEST(each_change_of_a_block_is_noticed)
{
    char text[600];
    memset(text, 'x', sizeof(text));
    const struct rb_slice content = rb_slice_of(text, sizeof(text));
    for (int form = 0; form < 4; form++) {
        const bool encrypts = form & 1, compresses = form & 2;
        struct rb_js_object_name name = a_name();
        struct rb_out out = block_of(content, encrypts ? key : NULL, compresses);
        struct rb_js_stored_block block = {
            .name = &name, .bytes = out.bytes, .len = (uint32_t)out.len, .key = key
        };
        assert_int_equal(out.len < sizeof(text), compresses);
        assert_int_equal(memmem(out.bytes, out.len, text, 4) == NULL, encrypts);
        name.prefix = RB_S("copy/");
        assert_int_equal(open_block(block, content), RB_OK);
        for (size_t at = 0; at < out.len; at++) {
            out.bytes[at] ^= 1;
            assert_int_equal(open_block(block, content), RB_ERR_CORRUPT);
            out.bytes[at] ^= 1;
        }
        block.needs_key = true;
        assert_int_equal(open_block(block, content), encrypts ? RB_OK : RB_ERR_CORRUPT);
        block.needs_key = false;
        block.key = other_key;
        assert_int_equal(open_block(block, content), encrypts ? RB_ERR_DENIED : RB_OK);
        block.offset++;
        assert_int_equal(open_block(block, content), RB_ERR_CORRUPT);
        block.offset--;
        name.random++;
        assert_int_equal(open_block(block, content), RB_ERR_CORRUPT);
        rb_out_deinit(&out);
    }
}

TEST(an_entry_finds_the_block_of_a_sequence)
{
    struct rb_out blocks = { 0 }, out = { 0 };
    rb_js_block_entry_put(&blocks, 10, 100);
    rb_js_block_entry_put(&blocks, 20, 300);
    struct rb_js_object_entry entry = { .name = a_name(),
                                        .first_seq = 10,
                                        .last_seq = 29,
                                        .bytes = 300,
                                        .blocks = rb_out_slice(&blocks) };
    rb_js_object_entry_put(&out, &entry);
    assert_int_equal(out.len, 26 + 2 + 33 + 2 * 12);
    for (size_t len = 0; len <= out.len; len++) {
        struct rb_reader reader = rb_reader_over(rb_slice_of(out.bytes, len));
        assert_int_equal(rb_js_object_entry_get(&reader, &entry), len == out.len);
    }
    const struct rb_js_block_place first = rb_js_block_place_of(&entry, 19),
                                   second = rb_js_block_place_of(&entry, 20);
    assert_true(first.first_seq == 10 && first.last_seq == 19 && first.offset == 0 &&
                first.bytes == 100);
    assert_true(second.first_seq == 20 && second.last_seq == 29 && second.offset == 100 &&
                second.bytes == 200);
    rb_out_deinit(&out);
    rb_out_deinit(&blocks);
}

TEST(items_of_a_manifest)
{
    static const uint8_t bytes[] = { 1,    1, 'A', 2, '{', '}', 3, 4,  5, 6,  7, 8,   9, 10,  11, 2,
                                     0x80, 1, 2,   3, 1,   'C', 0, 12, 5, 13, 1, 'O', 1, 'p', 14 };
    const struct rb_js_manifest_item items[] = {
        { .kind = RB_JS_ITEM_HEAD,
          .head = { RB_S("A"),
                    RB_S("{}"),
                    3,
                    { .messages = 4,
                      .bytes = 5,
                      .first_seq = 6,
                      .last_seq = 7,
                      .first_ns = 8,
                      .last_ns = 9,
                      .subjects = 10,
                      .deleted = 11 } } },
        { .kind = RB_JS_ITEM_RUN, .run = { 128, 2 } },
        { .kind = RB_JS_ITEM_CONSUMER, .consumer = { RB_S("C"), RB_S(""), 12 } },
        { .kind = RB_JS_ITEM_END, .end = { 13, RB_S("O"), RB_S("p"), 14 } },
    };
    struct rb_out out = { 0 };
    for (size_t i = 0; i < 4; i++) {
        rb_js_manifest_item_put(&out, &items[i]);
    }
    assert_int_equal(out.len, sizeof(bytes));
    assert_memory_equal(out.bytes, bytes, sizeof(bytes));
    rb_out_deinit(&out);
}
