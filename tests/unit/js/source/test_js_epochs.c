/* Epochs: what two lists say about a history, and when a stream begins one. */
#include <stdio.h>
#include <string.h>

#include "js/group/saved.h"
#include "js/leader/leader.h"
#include "js/source/source.h"
#include "js/state/positions.h"
#include "js_rig.h"
#include "test.h"

/* Each letter is an id, and the digit behind it the sequence before that epoch. */
static struct rb_js_epochs list(const char *text)
{
    struct rb_js_epochs epochs = { 0 };
    for (; *text != '\0'; text += 2) {
        rb_js_epochs_add(&epochs, (uint32_t)text[0], (uint64_t)(text[1] - '0'));
    }
    return epochs;
}

static void expect_fork(const char *of_copy, const char *of_origin, uint64_t shared_seq,
                        uint64_t foreign_seq)
{
    const struct rb_js_epochs copy = list(of_copy), origin = list(of_origin);
    const struct rb_js_fork fork = rb_js_epochs_compare(&copy, &origin);
    assert_int_equal(fork.shared_seq, shared_seq);
    assert_int_equal(fork.foreign_seq, foreign_seq);
}

TEST(the_newest_common_epoch_decides)
{
    expect_fork("a0b3", "a0b3c8", 8, 9);   /* a restart, or a copy of a running server */
    expect_fork("a0b3c5", "a0b3d5", 5, 6); /* a copy of a stopped server */
    expect_fork("a0c2", "a0b3d7", 2, 3);   /* an old copy, and then a later one */
    expect_fork("a0b3", "a0b3c8d6", 6, 7); /* the origin has lost the end of b */
    expect_fork("a0b3", "a0b3", 3, 0);     /* the current epoch proves nothing */
    expect_fork("a0b3c5", "a0b3", 3, 6);   /* an image of the origin's memory */
}

TEST(lists_without_a_common_epoch_prove_no_repeat)
{
    expect_fork("", "a0", 0, 0);
    expect_fork("a0", "", 0, 0);
    expect_fork("a0", "b2c4", 0, 3);
    expect_fork("a0b1c2d3e4f5g5h5i5j5k5l5m5n5o5p5q5", "a0b1x2", 0,
                3); /* it has forgotten a and b */
}

TEST(malformed_text_has_no_epochs)
{
    const struct rb_js_epochs good = list("a0b3");
    char text[RB_JS_EPOCHS_TEXT_BYTES], zeroes[2 * RB_JS_EPOCHS_BYTES + 24];
    const struct rb_slice printed = rb_js_epochs_print(&good, text);
    const struct rb_js_epochs parsed = rb_js_epochs_parse(printed);
    assert_memory_equal(&parsed, &good, sizeof(good));
    memset(zeroes, '0', sizeof(zeroes));
    assert_int_equal(rb_js_epochs_parse(rb_slice_of(zeroes, sizeof(zeroes))).len, 0);
    assert_int_equal(rb_js_epochs_parse(rb_slice_of(text, printed.len - 1)).len, 0);
    assert_int_equal(rb_js_epochs_parse(rb_slice_of(text, printed.len - 2)).len, 0);
    text[5] = 'x';
    assert_int_equal(rb_js_epochs_parse(printed).len, 0);
}

/* Before version 5 a checkpoint has each detail of a position as a further position. */
static void put_old_extra(struct rb_out *out, const char *key, uint64_t number,
                          const char *identity)
{
    rb_js_put_number(out, number);
    rb_js_put_text(out, rb_slice_text(key));
    rb_js_put_text(out, rb_slice_text(identity));
}

static void put_old_position(struct rb_out *out, uint64_t count, const char *key, uint64_t seq)
{
    rb_js_put_number(out, count);
    put_old_extra(out, key, seq, "");
}

static void put_old_epochs(struct rb_out *out, const char *key, const struct rb_js_epochs *epochs,
                           const char *seq)
{
    char digits[RB_JS_EPOCHS_TEXT_BYTES], text[RB_JS_EPOCHS_TEXT_BYTES + 32];
    (void)snprintf(text, sizeof(text), "%s epochs %.*s", key,
                   RB_S_ARG(rb_js_epochs_print(epochs, digits)));
    put_old_extra(out, text, 7, seq);
}

/* Release 0.3.0 saves the epochs as it found them, whatever it has stored since. */
TEST(a_checkpoint_with_another_clock_has_no_epochs)
{
    const struct rb_js_epochs epochs = list("a0b3");
    for (uint64_t clock_ns = 7; clock_ns <= 8; clock_ns++) {
        struct rb_js_positions saved, loaded;
        struct rb_out out = { 0 };
        rb_js_positions_init(&saved, NULL);
        rb_js_positions_init(&loaded, NULL);
        assert_true(rb_js_position_set(&saved, &RB_JS_MIRROR_KEY));
        rb_js_position_set_epochs(&saved, &RB_JS_MIRROR_KEY, &epochs);
        put_old_position(&out, 2, ". > >", 0);
        put_old_epochs(&out, ". > >", &epochs, "0");
        struct rb_reader reader = rb_reader_over(rb_out_slice(&out));
        assert_int_equal(rb_js_positions_load(&loaded, 0, &reader), RB_OK);
        rb_js_positions_loaded(&loaded, clock_ns);
        assert_int_equal(rb_js_position_epochs(&loaded, &RB_JS_MIRROR_KEY).len,
                         clock_ns == 7 ? epochs.len : 0);
        rb_js_positions_deinit(&saved);
        rb_js_positions_deinit(&loaded);
        rb_out_deinit(&out);
    }
}

TEST(both_versions_of_a_checkpoint_keep_the_details_of_a_position)
{
    const struct rb_js_epochs epochs = list("a0b3");
    for (uint32_t i = 0; i < 8; i++) {
        const uint32_t version = i < 4 ? 0 : RB_PROTOCOL_0_5;
        struct rb_js_source_header found = { RB_S("O"), RB_S(">"), RB_S(">") }, given = found;
        struct rb_js_positions saved, loaded;
        struct rb_out out = { 0 };
        given.seq = 3;
        *(i % 2 == 0 ? &given.time_ns : &given.bound_ns) = 5;
        *(i % 2 == 0 ? &given.approximate : &given.loose) = i % 4 >= 2;
        rb_js_positions_init(&saved, NULL);
        rb_js_positions_init(&loaded, NULL);
        assert_true(rb_js_position_set(&saved, &given));
        rb_js_position_set_epochs(&saved, &given, &epochs);
        if (version == 0) {
            const char *const keys[] = { "O > > at", "O > > until", "O > > by", "O > > before" };
            put_old_position(&out, 3, "O > >", 3);
            put_old_extra(&out, keys[i], 5, "3");
            put_old_epochs(&out, "O > >", &epochs, "3");
        } else {
            rb_js_positions_save(&saved, &out);
        }
        struct rb_reader reader = rb_reader_over(rb_out_slice(&out));
        assert_int_equal(rb_js_positions_load(&loaded, version, &reader), RB_OK);
        rb_js_positions_loaded(&loaded, 7);
        rb_js_position_get(&loaded, &found);
        assert_true(found.seq == 3 && found.time_ns == given.time_ns &&
                    found.bound_ns == given.bound_ns);
        assert_true(found.approximate == given.approximate && found.loose == given.loose);
        const struct rb_js_epochs kept = rb_js_position_epochs(&loaded, &found);
        assert_memory_equal(&kept, &epochs, 1u + epochs.len);
        rb_js_positions_deinit(&saved);
        rb_js_positions_deinit(&loaded);
        rb_out_deinit(&out);
    }
}

TEST_WITH(each_start_with_a_message_begins_an_epoch, NULL, js_rig_free)
{
    struct js_rig *rig = *state = js_rig_new(31);
    js_rig_make(rig, "{\"name\":\"O\"}");
    const struct rb_js_epochs first = rb_js_stream_epochs(js_rig_stream(rig, "O"));
    for (uint32_t start = 0; start < 4; start++) {
        for (uint32_t i = 0; start != 2 && i < 2; i++) {
            js_rig_expect(rig, "O", NULL, "m", "\"seq\"");
        }
        if (start % 2 == 0) {
            js_rig_close(rig);
        } else {
            js_rig_cut(rig, true);
        }
        js_rig_open(rig);
    }
    const struct rb_js_epochs last = rb_js_stream_epochs(js_rig_stream(rig, "O"));
    assert_int_equal(last.len, 4 * RB_JS_EPOCH_BYTES);
    assert_int_equal(rb_js_epochs_compare(&first, &last).shared_seq, 2);
    assert_int_equal(rb_js_epochs_compare(&last, &last).shared_seq, 6);
}
