/* bundle.c - bundles as bytes, little-endian. Their link has the checksum.
 *
 *   bundle                                     parcel
 *   0   12 eight times 0xFF, "RBJB"            0   1  home of the sender
 *   12  4  version, 1                          1   1  of the receiver
 *   16  8  cluster                             2   1  channel
 *   24  8  epoch                               3   1  haste
 *   32  8  homes that hang                     4   4  bytes of the frame
 *   40  8  that are full                       8      the frame
 *   48  8  in lame duck mode
 *   56  8  cut off
 *   64 256 leads
 *   320    parcels
 */
#include "js/replica/bundle.h"

#include "ringbus/bounds.h"
#include "ringbus/check.h"

#define BUNDLE_MAGIC RB_S("\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFFRBJB")
#define VERSION 1u

bool rb_js_is_bundle(struct rb_slice frame)
{
    return rb_slice_starts(frame, BUNDLE_MAGIC);
}

void rb_js_bundle_write_head(struct rb_writer *out, const struct rb_js_pulse *pulse)
{
    rb_write_slice(out, BUNDLE_MAGIC);
    rb_write_u32(out, VERSION);
    rb_write_u64(out, pulse->cluster);
    rb_write_u64(out, pulse->epoch);
    rb_write_u64(out, pulse->hung);
    rb_write_u64(out, pulse->full);
    rb_write_u64(out, pulse->lame_duck);
    rb_write_u64(out, pulse->cut_off);
    for (uint32_t i = 0; i < RB_JS_SUMS; i++) {
        rb_write_u64(out, pulse->leads[i]);
    }
    rb_assert(out->ok);
}

void rb_js_bundle_write_parcel(struct rb_writer *out, const struct rb_js_parcel *parcel)
{
    rb_write_u8(out, parcel->from);
    rb_write_u8(out, parcel->to);
    rb_write_u8(out, (uint8_t)parcel->channel);
    rb_write_u8(out, (uint8_t)parcel->haste);
    rb_write_u32(out, (uint32_t)parcel->frame.len);
    rb_write_slice(out, parcel->frame);
    rb_assert(out->ok);
}

enum rb_err rb_js_bundle_read_head(struct rb_reader *reader, struct rb_js_pulse *ret_pulse)
{
    struct rb_js_pulse pulse;
    if (!rb_js_is_bundle(rb_read_slice(reader, BUNDLE_MAGIC.len))) {
        return RB_ERR_CORRUPT;
    }
    if (rb_read_u32(reader) != VERSION) {
        return rb_reader_ok(reader) ? RB_ERR_UNSUPPORTED : RB_ERR_CORRUPT;
    }
    pulse.cluster = rb_read_u64(reader);
    pulse.epoch = rb_read_u64(reader);
    pulse.hung = rb_read_u64(reader);
    pulse.full = rb_read_u64(reader);
    pulse.lame_duck = rb_read_u64(reader);
    pulse.cut_off = rb_read_u64(reader);
    for (uint32_t i = 0; i < RB_JS_SUMS; i++) {
        pulse.leads[i] = rb_read_u64(reader);
    }
    if (!rb_reader_ok(reader)) {
        return RB_ERR_CORRUPT;
    }
    *ret_pulse = pulse;
    return RB_OK;
}

enum rb_err rb_js_bundle_read_parcel(struct rb_reader *reader, struct rb_js_parcel *ret_parcel)
{
    const uint8_t from = rb_read_u8(reader);
    const uint8_t to = rb_read_u8(reader);
    const uint8_t channel = rb_read_u8(reader);
    const uint8_t haste = rb_read_u8(reader);
    const struct rb_slice frame = rb_read_slice(reader, rb_read_u32(reader));
    if (!rb_reader_ok(reader) || from >= RB_SHARDS_MAX || to >= RB_SHARDS_MAX ||
        channel >= RB_CHANNEL_COUNT || channel == RB_CHANNEL_SNAPSHOTS ||
        haste > RB_JS_HASTE_BUSY) {
        return RB_ERR_CORRUPT;
    }
    *ret_parcel =
        (struct rb_js_parcel){ from, to, (enum rb_channel)channel, (enum rb_js_haste)haste, frame };
    return RB_OK;
}
