/* fuzz_s2.c - S2 streams in pieces: the pieces must not matter, and what is written is read again. */
#include <stdint.h>
#include <stdlib.h>

#include "ringbus/check.h"
#include "proto/s2.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Bytes decoded before the end or the damage, as a hash. `fed`: the pieces are copied first. */
static uint64_t read_stream(struct rb_slice stream, size_t piece, bool fed, bool *ret_bad,
                            uint64_t *ret_len)
{
    struct rb_budget budget = { .limit_bytes = 64u << 20 };
    struct rb_s2_reader reader;
    uint8_t scratch[64];
    uint64_t hash = 14695981039346656037u;
    *ret_bad = false;
    *ret_len = 0;
    rb_s2_reader_init(&reader, &budget);
    for (size_t at = 0; at < stream.len && !*ret_bad;) {
        struct rb_slice in =
            rb_slice_of(stream.ptr + at, stream.len - at < piece ? stream.len - at : piece);
        rb_assert(!fed || rb_s2_feed(&reader, in) == RB_OK);
        at += in.len;
        struct rb_slice block;
        enum rb_s2_next next;
        while ((next = fed ? rb_s2_read(&reader, &block)
                           : rb_s2_take(&reader, &in, scratch, sizeof(scratch), &block)) ==
               RB_S2_BLOCK) {
            rb_assert(block.len > 0 && block.len <= RB_S2_BLOCK_MAX);
            *ret_len += block.len;
            for (size_t i = 0; i < block.len; i += block.len / 64 + 1) {
                hash = (hash ^ block.ptr[i]) * 1099511628211u;
            }
        }
        *ret_bad = next == RB_S2_BAD;
        rb_assert(!*ret_bad || reader.why != NULL);
    }
    rb_s2_reader_deinit(&reader);
    rb_assert(budget.used_bytes == 0);
    return hash;
}

/* At every level, what is packed must come back, and never be longer than promised. */
static void pack(struct rb_slice data)
{
    static struct rb_budget budget;
    static struct rb_s2_packer *packer; /* its tables last from input to input, as in a shard */
    uint8_t *stream = malloc(RB_S2_HEAD_BYTES + data.len + RB_S2_WRITE_EXTRA);
    rb_assert(stream != NULL);
    rb_assert(packer != NULL || rb_s2_packer_create(&budget, &packer) == RB_OK);
    struct rb_writer writer = rb_writer_over(stream, RB_S2_HEAD_BYTES);
    rb_s2_write_head(&writer);
    for (enum rb_s2_level level = RB_S2_UNCOMPRESSED; level <= RB_S2_BEST; level++) {
        struct rb_s2_reader reader;
        struct rb_slice block;
        const struct rb_slice halves[] = {
            rb_slice_of(data.ptr, data.len / 2),
            rb_slice_of(data.ptr + data.len / 2, data.len - data.len / 2),
        };
        uint8_t *out = stream + RB_S2_HEAD_BYTES;
        size_t len = level == RB_S2_BETTER ? rb_s2_pack(packer, level, halves, 2, out)
                                           : rb_s2_pack(packer, level, &data, 1, out);
        rb_assert(len <= data.len + RB_S2_WRITE_EXTRA);
        rb_s2_reader_init(&reader, &budget);
        rb_assert(rb_s2_feed(&reader, rb_slice_of(stream, RB_S2_HEAD_BYTES + len)) == RB_OK);
        rb_assert(rb_s2_read(&reader, &block) == RB_S2_BLOCK && rb_slice_equal(block, data));
        rb_assert(rb_s2_at_boundary(&reader));
        rb_s2_reader_deinit(&reader);
    }
    free(stream);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    bool bad[2];
    uint64_t len[2];
    uint64_t whole = read_stream(rb_slice_of(data, size), size + 1, true, &bad[0], &len[0]);
    for (int i = 0; i < 3; i++) {
        uint64_t pieces =
            read_stream(rb_slice_of(data, size), i < 2 ? 7 : 100, i == 0, &bad[1], &len[1]);
        rb_assert(whole == pieces && bad[0] == bad[1] && len[0] == len[1]);
    }
    uint8_t out[4096];
    size_t out_len;
    if (rb_s2_decode(rb_slice_of(data, size), out, sizeof(out), &out_len) == RB_OK) {
        rb_assert(out_len <= sizeof(out));
    }
    if (size > 0 && size <= RB_S2_WRITE_MAX) {
        pack(rb_slice_of(data, size));
    }
    return 0;
}
