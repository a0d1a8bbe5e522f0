/* test_index_images.c - images of an index: damaged, large, and taken page by page. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "index_rig.h"
#include "small_index.h"
#include "storage/index/index.h"
#include "storage/index/pages.h"
#include "test.h"

/* ---- damage ---- */

/* An image with a flipped byte is refused, or gives an index that answers and can be emptied. */
TEST(damaged_images)
{
    uint32_t refused = 0;
    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct index_rig r;
        index_rig_init(&r, seed + 400);
        for (uint32_t i = 0; i < 4000; i++) {
            if (random_below(4) != 0) {
                step_append(&r, seed % 2 == 0 ? 20 : 1500);
            } else {
                step_remove(&r);
            }
        }
        assert_int_equal(rb_index_freeze(r.index), RB_OK);
        update_image(&r);
        rb_index_thaw(r.index);
        size_t bytes = (size_t)r.image_pages * RB_PAGE_BYTES;
        uint8_t *image = malloc(bytes);
        for (uint32_t round = 0; round < 500; round++) {
            memcpy(image, r.image, bytes);
            uint64_t flips = 1 + random_below(3);
            for (uint64_t i = 0; i < flips; i++) {
                size_t at = random_below(3) == 0 ? random_below(600) : random_below(bytes);
                image[at] = random_below(2) == 0 ? (uint8_t)random_u64()
                                                 : image[at] ^ (uint8_t)(1u << random_below(8));
            }
            enum rb_err err;
            struct rb_index *index = load_image(&r, image, r.image_pages, &err);
            if (err != RB_OK) {
                assert_int_equal(err, RB_ERR_CORRUPT);
                refused++;
            } else {
                struct rb_slice filters[2] = { RB_S("*.>"), RB_S("a.*") };
                rb_index_count(index, filters, 2, 7);
                for (uint64_t seq = 0; (seq = rb_index_next(index, seq)) != 0; seq++) {
                    assert_true(rb_index_remove(index, seq));
                }
                struct rb_msgstore_state left;
                rb_index_state(index, &left);
                assert_int_equal(left.messages, 0);
                assert_int_equal(left.subjects, 0);
            }
            rb_index_destroy(index);
        }
        free(image);
        index_rig_deinit(&r);
    }
    assert_in_range(refused, 200, 1999);
}

/* ---- large ones ---- */

static uint8_t *freeze_and_copy(struct rb_index *index)
{
    assert_int_equal(rb_index_freeze(index), RB_OK);
    uint32_t pages = rb_index_frozen_pages(index);
    uint8_t *copy = malloc((size_t)pages * RB_PAGE_BYTES);
    for (uint32_t i = 0; i < pages; i++) {
        memcpy(copy + (size_t)i * RB_PAGE_BYTES, rb_index_frozen_page(index, i), RB_PAGE_BYTES);
    }
    return copy;
}

/* Pages that change, are given back and are taken again while they are frozen, over two checkpoints
 * and a restart. */
TEST(large_images)
{
    enum { N = 200000 };
    struct index_rig r;
    index_rig_init(&r, 77);
    struct small s = { .index = r.index };
    char text[32];
    for (uint64_t seq = 1; seq <= N; seq++) {
        sprintf(text, "first.%u", (unsigned)seq);
        assert_int_equal(put(&s, seq, text), RB_OK);
    }
    uint8_t *then = freeze_and_copy(r.index);
    uint32_t pages = rb_index_frozen_pages(r.index);
    for (uint64_t seq = 1; seq < N; seq++) { /* the last one keeps its page */
        assert_true(rb_index_remove(r.index, seq));
    }
    for (uint64_t seq = N + 1; seq <= N + N / 3; seq++) {
        assert_int_equal(put(&s, seq, "second"), RB_OK);
    }
    update_image(&r);
    assert_int_equal(r.image_pages, pages);
    assert_memory_equal(r.image, then, (size_t)pages * RB_PAGE_BYTES);
    free(then);
    rb_index_thaw(r.index);
    assert_int_equal(rb_index_freeze(r.index), RB_OK);
    uint32_t same = 0;
    for (uint32_t i = 0; i < rb_index_frozen_pages(r.index); i++) {
        same += !rb_index_frozen_changed(r.index, i, r.frozen_number);
    }
    assert_int_equal(same, 0);
    update_image(&r); /* with holes in it */
    rb_index_thaw(r.index);
    assert_int_equal(put(&s, 2 * N, "second"), RB_OK);
    then = freeze_and_copy(r.index);
    pages = rb_index_frozen_pages(r.index);
    for (uint32_t i = 0; i < pages; i++) {
        same += !rb_index_frozen_changed(r.index, i, r.frozen_number);
    }
    assert_in_range(same, pages - 8, pages - 1);
    for (uint64_t seq = 2 * N + 1; seq <= 2 * N + N / 4; seq++) { /* into the holes */
        sprintf(text, "third.%u", (unsigned)seq);
        assert_int_equal(put(&s, seq, text), RB_OK);
    }
    update_image(&r);
    assert_memory_equal(r.image, then, (size_t)pages * RB_PAGE_BYTES);
    free(then);
    rb_index_thaw(r.index);
    for (uint64_t seq = 2 * N + 1; seq <= 2 * N + N / 4; seq++) {
        assert_true(rb_index_remove(r.index, seq));
    }
    uint64_t bytes = rb_index_bytes(r.index);
    rb_index_destroy(r.index);
    enum rb_err err;
    s.index = r.index = load_image(&r, r.image, r.image_pages, &err);
    assert_int_equal(err, RB_OK);
    assert_in_range(rb_index_bytes(r.index), bytes / 2, bytes + (4u << 20));
    assert_int_equal(count_of(&s, "second", 0), N / 3 + 1);
    assert_int_equal(count_of(&s, "first.>", 0), 1);
    for (uint64_t seq = 2 * N + 1; seq <= 3 * N; seq++) {
        sprintf(text, "third.%u", (unsigned)seq);
        assert_int_equal(put(&s, seq, text), RB_OK);
    }
    assert_int_equal(count_of(&s, "third.*", 2 * N + N / 2), N / 2 + 1);
    index_rig_deinit(&r);
}

/* So large that it is not followed from its roots: with holes in it, as it was, and with a page
 * that makes no sense. */
TEST(images_taken_by_the_page)
{
    enum { N = 500000, GONE = 150000 };
    struct index_rig r;
    index_rig_init(&r, 78);
    struct small s = { .index = r.index };
    char text[32];
    for (uint64_t seq = 1; seq <= N; seq++) {
        sprintf(text, "own.%u", (unsigned)seq);
        assert_int_equal(put(&s, seq, text), RB_OK);
    }
    for (uint64_t seq = 1; seq <= GONE; seq++) {
        assert_true(rb_index_remove(r.index, seq));
    }
    assert_int_equal(rb_index_freeze(r.index), RB_OK);
    update_image(&r);
    rb_index_thaw(r.index);
    assert_true(r.image_pages > 256);
    uint64_t bytes = rb_index_bytes(r.index);
    rb_index_destroy(r.index);
    enum rb_err err;
    s.index = r.index = load_image(&r, r.image, r.image_pages, &err);
    assert_int_equal(err, RB_OK);
    assert_in_range(rb_index_bytes(r.index), bytes / 2, bytes + (4u << 20));
    assert_int_equal(count_of(&s, "own.*", 0), N - GONE);
    for (uint64_t seq = N + 1; seq <= N + GONE; seq++) { /* into the holes */
        sprintf(text, "own.%u", (unsigned)seq);
        assert_int_equal(put(&s, seq, text), RB_OK);
    }
    assert_int_equal(count_of(&s, "own.*", N + 1), GONE);
    for (uint64_t seq = GONE + 1; seq <= N + GONE; seq++) {
        assert_true(rb_index_remove(r.index, seq));
    }
    r.image[(size_t)(r.image_pages - 2) * RB_PAGE_BYTES + RB_PAGES_FRAME_BYTES] ^= 1;
    struct rb_index *damaged = load_image(&r, r.image, r.image_pages, &err);
    assert_int_equal(err, RB_ERR_CORRUPT);
    rb_index_destroy(damaged);
    index_rig_deinit(&r);
}
