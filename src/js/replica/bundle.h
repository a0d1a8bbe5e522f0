/* bundle.h - a frame between two servers that holds frames of many homes (relay.h). What comes from another
 * server is input. */
#pragma once

#include "core/replication.h"

#define RB_JS_SUMS 32u /* a group counts in that of its number modulo this */
#define RB_JS_BUNDLE_HEAD_BYTES (64u + 8 * RB_JS_SUMS)
#define RB_JS_PARCEL_HEAD_BYTES 8u
#define RB_JS_PARCEL_MAX                                                                           \
    (RB_REPLICATION_FRAME_MAX - RB_JS_BUNDLE_HEAD_BYTES - RB_JS_PARCEL_HEAD_BYTES)

/** What each bundle says of its sender's server. The last four have a bit for each home. */
struct rb_js_pulse {
    uint64_t cluster;
    uint64_t epoch; /* another one after each start, and when a home has found that it went back */
    uint64_t leads[RB_JS_SUMS]; /* as rb_js_frame.leads, over all homes of both servers */
    uint64_t hung; /* it has replicas, and is late for its turn by an election's time */
    uint64_t full, lame_duck, cut_off; /* as in struct rb_js_frame */
};

/** How soon a frame has to leave. An answer takes the haste of its request. */
enum rb_js_haste {
    RB_JS_HASTE_NONE,   /* it waits for those of other homes */
    RB_JS_HASTE_PROMPT, /* a client waits for it, once */
    RB_JS_HASTE_BUSY,   /* commands and reads: a home with many of these uses links of its own */
};

/** A frame in a bundle. */
struct rb_js_parcel {
    uint8_t from, to; /* homes */
    enum rb_channel channel;
    enum rb_js_haste haste;
    struct rb_slice frame;
    bool
        passed; /* on by another home of the receiver's server, for which its head is; does not travel */
};

/** No other frame of any channel begins like a bundle. */
bool rb_js_is_bundle(struct rb_slice frame);
void rb_js_bundle_write_head(struct rb_writer *out, const struct rb_js_pulse *pulse);
/** `out` has space. */
void rb_js_bundle_write_parcel(struct rb_writer *out, const struct rb_js_parcel *parcel);
/** RB_ERR_UNSUPPORTED: another version; RB_ERR_CORRUPT. */
[[nodiscard]] enum rb_err rb_js_bundle_read_head(struct rb_reader *reader,
                                                 struct rb_js_pulse *ret_pulse);
/** The next one; its frame is borrowed. RB_ERR_CORRUPT. */
[[nodiscard]] enum rb_err rb_js_bundle_read_parcel(struct rb_reader *reader,
                                                   struct rb_js_parcel *ret_parcel);
