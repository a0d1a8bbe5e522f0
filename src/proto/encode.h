/* encode.h - lines that the server sends: -ERR and the fixed words. line.h has the pieces of MSG and HMSG. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "ringbus/slice.h"

#define RB_WIRE_PING RB_S("PING\r\n")
#define RB_WIRE_PONG RB_S("PONG\r\n")
#define RB_WIRE_OK RB_S("+OK\r\n")

/** Bytes a MSG or HMSG line may need beside subject, sid and reply. */
#define RB_MSG_LINE_EXTRA 48

/** "-ERR 'text'\r\n"; returns 0 when it does not fit. */
size_t rb_encode_err(uint8_t *out, size_t cap, const char *text);
/**
 * The whole 503 reply, "HMSG reply sid N N\r\nNATS/1.0 503\r\nNats-Subject: subject\r\n\r\n\r\n";
 * 0 when it does not fit.
 */
size_t rb_encode_no_responders(uint8_t *out, size_t cap, struct rb_slice reply, struct rb_slice sid,
                               struct rb_slice subject);
