/* ws_rig.c - creates frames, and reads them in pieces of any size. */
#include "ws_rig.h"

#include <stdio.h>
#include <stdlib.h>

#include "test.h"

int ws_rig_setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    rb_bufpool_init(&f->pool, &f->budget);
    if (rb_ws_deflater_create(&f->deflater) != RB_OK) {
        return -1;
    }
    f->options = (struct rb_ws_read_options){
        .pool = &f->pool, .masked = true, .deflate = true, .message_max = LIMIT
    };
    *state = f;
    return 0;
}

int ws_rig_teardown(void **state)
{
    struct fixture *f = *state;
    rb_ws_deflater_destroy(f->deflater);
    rb_bufpool_deinit(&f->pool); /* asserts that nothing is held */
    free(f);
    return 0;
}

const uint8_t test_mask[4] = { 0x11, 0x82, 0x53, 0xf4 };

void add_frame_of(struct fixture *f, uint8_t first, const void *bytes, size_t len, int form,
                  bool masked)
{
    uint8_t *out = f->wire + f->wire_len;
    *out++ = first;
    *out++ = (uint8_t)((masked ? 0x80 : 0) | (form == 0 ? len : form == 2 ? 126 : 127));
    for (int i = form - 1; i >= 0; i--) {
        *out++ = (uint8_t)(len >> 8 * i);
    }
    if (masked) {
        memcpy(out, test_mask, 4);
        out += 4;
    }
    for (size_t i = 0; i < len; i++) {
        *out++ = (uint8_t)(((const uint8_t *)bytes)[i] ^ (masked ? test_mask[i % 4] : 0));
    }
    f->wire_len = (size_t)(out - f->wire);
    assert_true(f->wire_len <= sizeof(f->wire));
}

void add_frame(struct fixture *f, uint8_t first, const void *bytes, size_t len)
{
    add_frame_of(f, first, bytes, len, len < 126 ? 0 : len <= UINT16_MAX ? 2 : 8, true);
}

void add_text(struct fixture *f, uint8_t first, const char *bytes)
{
    add_frame(f, first, bytes, strlen(bytes));
}

static void note(struct fixture *f, char what, struct rb_slice body)
{
    size_t len = strlen(f->events);
    if (what == 'D' && len > 0 && f->events[len - 1] == 'D') {
        return; /* how data is cut does not matter */
    }
    assert_true(len + body.len + 2 < sizeof(f->events));
    f->events[len++] = what;
    if (body.len > 0) {
        memcpy(f->events + len, body.ptr, body.len);
    }
    f->events[len + body.len] = '\0';
}

/* Makes one call; false: the reader needs more bytes, or has ended. */
static bool step(struct fixture *f, struct rb_ws_reader *reader, uint8_t **in, size_t *in_len)
{
    struct rb_slice data = RB_S("untouched");
    uint16_t code = 7;
    enum rb_ws_result result = rb_ws_read(reader, in, in_len, &data, &code);
    assert_int_equal(code, result == RB_WS_CLOSE ? code : 7);
    f->blocks_max = f->pool.used_count > f->blocks_max ? f->pool.used_count : f->blocks_max;
    switch (result) {
    case RB_WS_DATA:
        assert_true(data.len > 0 && f->data_len + data.len <= sizeof(f->data));
        memcpy(f->data + f->data_len, data.ptr, data.len);
        f->data_len += data.len;
        note(f, 'D', rb_slice_of(NULL, 0));
        return true;
    case RB_WS_PING:
        note(f, 'P', data);
        return true;
    case RB_WS_PONG:
        note(f, 'O', data);
        return true;
    case RB_WS_CLOSE:
        f->close_code = code;
        note(f, 'C', data);
        return true;
    case RB_WS_MORE:
        assert_int_equal(*in_len, 0);
        assert_int_equal(data.len, 0);
        return false;
    case RB_WS_BROKEN:
        f->fail_code = reader->fail_code;
        snprintf(f->fail_text, sizeof(f->fail_text), "%s", reader->fail_text);
        note(f, 'B', rb_slice_of(NULL, 0));
        assert_int_equal(rb_ws_read(reader, in, in_len, &data, &code), RB_WS_BROKEN);
        return false;
    }
    fail();
    return false;
}

void read_pieces(struct fixture *f, size_t first, size_t rest)
{
    struct rb_ws_reader reader;
    rb_ws_reader_init(&reader, &f->options);
    f->data_len = 0;
    f->events[0] = '\0';
    f->close_code = f->fail_code = 0;
    f->fail_text[0] = '\0';
    for (size_t at = 0, len = first; at < f->wire_len && f->fail_code == 0; at += len, len = rest) {
        len = len < f->wire_len - at ? len : f->wire_len - at;
        uint8_t *copy = malloc(len == 0 ? 1 : len), *in = copy;
        size_t in_len = len;
        memcpy(copy, f->wire + at, len);
        while (step(f, &reader, &in, &in_len)) {
        }
        free(copy);
    }
    rb_ws_reader_deinit(&reader);
}

void assert_read(struct fixture *f, const char *events, const char *data)
{
    size_t len = f->wire_len;
    read_pieces(f, len, len);
    assert_string_equal(f->events, events);
    for (size_t first = 0; first <= len && len < 2000; first++) {
        read_pieces(f, first, first == 0 ? 1 : len);
        assert_string_equal(f->events, events);
        assert_int_equal(f->data_len, strlen(data));
        assert_memory_equal(f->data, data, f->data_len);
    }
    f->wire_len = 0;
}

void assert_broken(struct fixture *f, const char *events, uint16_t code, const char *text)
{
    size_t len = f->wire_len;
    for (size_t first = 0; first <= len && len < 2000; first++) {
        read_pieces(f, first, first == 0 ? 1 : len);
        assert_string_equal(f->events, events);
        assert_int_equal(f->fail_code, code);
        assert_string_equal(f->fail_text, text);
    }
    f->wire_len = 0;
}
