/* archive_state.h - the state of a consumer as nats-server stores it. */
#pragma once

#include "json/doc.h"

/* Its first two bytes. */
#define RB_ARCHIVE_STATE_MAGIC 22u
#define RB_ARCHIVE_STATE_VERSION 2u

/** Writes `state` as the JSON object that archives of version 2 have. False: it is unreadable. */
bool rb_archive_state_write(struct rb_out *out, struct rb_slice state);
