/* test_frames.c - the memory of the cache: no two frames overlap, and the system gets free pages back. */
#include "storage/store/frames.h"

#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "test.h"

#define PAGE 4096u
#define COUNT 100u

static void trim_all(struct rb_frames *frames)
{
    while (frames->spare_bytes > 0) {
        rb_frames_trim(frames);
    }
}

TEST(frames_keep_their_bytes)
{
    struct rb_budget budget = { .limit_bytes = 12u << 20 };
    struct rb_frames frames;
    struct rb_store_frame held[COUNT] = { 0 };
    uint32_t sizes[COUNT] = { 0 }, random = 1;
    rb_frames_init(&frames, &budget);
    for (uint32_t step = 0; step < 3000 + COUNT; step++) {
        random = random * 1664525 + 1013904223;
        const uint32_t i = step < 3000 ? (random >> 8) % COUNT : step - 3000;
        if (sizes[i] > 0) {
            for (uint32_t at = 0; at < sizes[i]; at += PAGE) {
                assert_int_equal(held[i].bytes[at], i + 1);
            }
            rb_frames_give(&frames, held[i], sizes[i]);
            sizes[i] = 0;
        } else if (step < 3000) {
            const uint32_t bytes = (step % 200 == 0 ? 1024 : 1 + (random >> 26)) * PAGE;
            sizes[i] = rb_frames_take(&frames, bytes, &held[i]) ? bytes : 0;
            for (uint32_t at = 0; at < sizes[i]; at += PAGE) {
                held[i].bytes[at] = (uint8_t)(i + 1);
            }
        }
        if (step % 50 == 0 && frames.spare_bytes > 0) {
            rb_frames_trim(&frames);
        }
        assert_in_range(budget.used_bytes - frames.used_bytes - frames.spare_bytes, 0, 4096);
    }
    trim_all(&frames);
    assert_true(budget.refused_count > 0);
    assert_int_equal(budget.used_bytes, 0);
}

TEST(a_hole_has_no_memory)
{
    struct rb_frames frames;
    struct rb_store_frame hole, stays, again;
    unsigned char resident[64];
    rb_frames_init(&frames, NULL);
    assert_true(rb_frames_take(&frames, 64 * PAGE, &hole));
    assert_true(rb_frames_take(&frames, PAGE, &stays));
    memset(hole.bytes, 1, (size_t)64 * PAGE);
    rb_frames_give(&frames, hole, 64 * PAGE);
    trim_all(&frames);
    assert_int_equal(mincore(hole.bytes, (size_t)64 * PAGE, resident), 0);
    for (long i = 0; i < 64L * PAGE / sysconf(_SC_PAGESIZE); i++) {
        assert_int_equal(resident[i] & 1, 0);
    }
    assert_true(rb_frames_take(&frames, 64 * PAGE, &again));
    assert_ptr_equal(again.bytes, hole.bytes);
    rb_frames_give(&frames, again, 64 * PAGE);
    rb_frames_give(&frames, stays, PAGE);
    trim_all(&frames);
}
