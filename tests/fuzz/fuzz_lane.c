/* fuzz_lane.c - what arrives on a connection for frames: cut anywhere it gives the same frames as the whole; frames
 * that were sealed come back, and none from the first flipped bit on.
 *
 * The first byte seeds the cuts. With the second below 128 the rest is the stream. Else it makes frames (kind, home,
 * length, filler: a byte each) and the third and fourth say which bit of the stream is flipped; 0: none.
 */
#include <stdlib.h>

#include "cluster/replication/frame.h"
#include "core/replication.h"
#include "ringbus/check.h"

#include "pieces.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* What one run saw. */
struct seen {
    uint64_t frames, hash;
    const char *wrong;
};

static void see(struct seen *seen, const struct rb_frame *frame)
{
    rb_assert(frame->kind >= RB_FRAME_DATA && frame->kind <= RB_FRAME_PONG);
    rb_assert(frame->body.len <= RB_REPLICATION_FRAME_MAX);
    seen->frames++;
    mix(&seen->hash, (uint64_t)frame->kind << 32 | frame->home);
    mix(&seen->hash, frame->body.len);
    mix(&seen->hash, rb_slice_hash(frame->body));
}

/* One receive: a block of its own size, so that a read beyond it is found. False: no more can come. */
static bool feed(struct rb_frame_reader *reader, struct seen *seen, const uint8_t *data,
                 size_t size)
{
    uint8_t *copy = calloc(1, size);
    struct rb_slice input = rb_slice_of(copy, size);
    struct rb_frame frame;
    enum rb_frame_read result;
    rb_assert(copy != NULL);
    memcpy(copy, data, size);
    while ((result = rb_frame_read(reader, &input, &frame)) == RB_FRAME_READ_ONE) {
        see(seen, &frame);
    }
    rb_assert(result == RB_FRAME_READ_BROKEN || (result == RB_FRAME_READ_MORE && input.len == 0));
    free(copy);
    return result == RB_FRAME_READ_MORE;
}

static struct seen run(const uint8_t *data, size_t size, uint32_t cuts)
{
    struct rb_budget budget = { 0 };
    struct rb_bufpool pool;
    struct rb_frame_reader reader;
    struct seen seen = { 0 };
    bool more = true;
    rb_bufpool_init(&pool, &budget);
    rb_frame_reader_init(&reader, &pool);
    for (size_t at = 0; more && at < size;) {
        size_t piece = next_piece(&cuts, size - at);
        more = feed(&reader, &seen, data + at, piece);
        at += piece;
        rb_assert(pool.used_count <= 1);
    }
    seen.wrong = reader.wrong;
    rb_assert(more == (seen.wrong == NULL));
    rb_frame_reader_deinit(&reader);
    rb_bufpool_deinit(&pool);
    return seen;
}

static void run_sealed(const uint8_t *data, size_t size, uint32_t cuts)
{
    size_t flip = size < 2 ? 0 : data[0] | (size_t)data[1] << 8, len = 0, whole = 0;
    uint8_t *stream = malloc(size / 4 * (RB_FRAME_HEAD_BYTES + 255) + 1);
    struct seen sent = { 0 };
    rb_assert(stream != NULL);
    for (size_t at = 2; at + 4 <= size; at += 4) {
        uint8_t *frame = stream + len;
        struct rb_frame made = { .kind = (enum rb_frame_kind)(1 + data[at] % 3),
                                 .home = data[at + 1],
                                 .body = rb_slice_of(frame + RB_FRAME_HEAD_BYTES, data[at + 2]) };
        memset(frame + RB_FRAME_HEAD_BYTES, data[at + 3], data[at + 2]);
        rb_frame_seal(frame, data[at + 2], made.kind, made.home, whole);
        len += RB_FRAME_HEAD_BYTES + data[at + 2];
        whole++;
        if (flip == 0 || len * 8 <= flip) {
            see(&sent, &made);
        }
    }
    bool flipped = flip > 0 && flip < len * 8;
    if (flipped) {
        stream[flip / 8] ^= (uint8_t)(1u << flip % 8);
    }
    struct seen seen = run(stream, len, cuts);
    rb_assert(seen.frames == (flipped ? sent.frames : whole));
    rb_assert(!flipped || seen.hash == sent.hash);
    free(stream);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) {
        return 0;
    }
    uint32_t cuts = 1 + (uint32_t)data[0] * 2654435761u;
    if (data[1] >= 128) {
        run_sealed(data + 2, size - 2, cuts);
        return 0;
    }
    struct seen whole = run(data + 2, size - 2, 0), cut = run(data + 2, size - 2, cuts);
    rb_assert(whole.frames == cut.frames && whole.hash == cut.hash);
    rb_assert((whole.wrong == NULL) == (cut.wrong == NULL));
    return 0;
}
