/* ws_rig.h - creates WebSocket frames, and reads them. */
#pragma once

#include "proto/ws.h"

#define LIMIT 100000

struct fixture {
    struct rb_budget budget;
    struct rb_bufpool pool;
    struct rb_ws_deflater *deflater;
    struct rb_ws_read_options options;
    uint8_t wire[2000000]; /* frames to be read */
    size_t wire_len;
    uint8_t data[2000000]; /* message data read */
    size_t data_len;
    char events[512]; /* P, O and C with their bodies, D for data, B when broken */
    uint16_t close_code, fail_code;
    char fail_text[128];
    uint64_t blocks_max; /* most blocks held at a time */
};

extern const uint8_t test_mask[4];

int ws_rig_setup(void **state);
int ws_rig_teardown(void **state);
/** Appends a frame that begins with `first` and announces `len` in `form` (0, 2 or 8) bytes. */
void add_frame_of(struct fixture *f, uint8_t first, const void *bytes, size_t len, int form,
                  bool masked);
/** Appends a masked frame. */
void add_frame(struct fixture *f, uint8_t first, const void *bytes, size_t len);
void add_text(struct fixture *f, uint8_t first, const char *bytes);
/** Reads the wire in pieces of `first`, then of `rest` bytes, each in memory of its own size. */
void read_pieces(struct fixture *f, size_t first, size_t rest);
/**
 * Reads the wire as a whole, byte by byte, and at every split in two (of a short wire), and expects
 * the same events and data.
 */
void assert_read(struct fixture *f, const char *events, const char *data);
/**
 * Reads the wire at every split in two (of a short wire), and expects the same events and the same
 * error.
 */
void assert_broken(struct fixture *f, const char *events, uint16_t code, const char *text);
