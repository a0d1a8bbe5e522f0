/* sparkplug.c - see sparkplug.h. */
#include "mqtt/wire/sparkplug.h"

#include "base/varint.h"
#include "mqtt/wire/packet.h"

enum {
    WIRE_VARINT = 0,
    WIRE_FIXED64 = 1,
    WIRE_SIZED = 2,
    WIRE_FIXED32 = 5
}; /* wire types of protocol buffers */
#define TIMESTAMP_KEY (1 << 3 | WIRE_VARINT)

/* The topic is spBv1.0/GROUP/TYPE/NODE[/DEVICE]. */
enum rb_sparkplug rb_sparkplug_kind(struct rb_slice subject)
{
    struct rb_slice token, type = RB_S("");
    uint32_t count = 0;
    if (!rb_slice_starts(subject, RB_S("spBv1//0."))) {
        return RB_SPARKPLUG_OTHER;
    }
    while (rb_slice_next_part(&subject, '.', &token)) {
        type = ++count == 3 ? token : type;
    }
    if (count < 4 || count > 5 || type.len != 6 || (type.ptr[0] != 'N' && type.ptr[0] != 'D')) {
        return RB_SPARKPLUG_OTHER;
    }
    return memcmp(type.ptr + 1, "BIRTH", 5) == 0   ? RB_SPARKPLUG_BIRTH
           : memcmp(type.ptr + 1, "DEATH", 5) == 0 ? RB_SPARKPLUG_DEATH
                                                   : RB_SPARKPLUG_OTHER;
}

/* Skips a field, and returns its key. */
static uint64_t skip_field(struct rb_reader *reader)
{
    const uint64_t key = rb_read_varint(reader), type = key & 7;
    const uint64_t number = type == WIRE_VARINT || type == WIRE_SIZED ? rb_read_varint(reader) : 0;
    (void)rb_read_slice(reader, type == WIRE_SIZED     ? number
                                : type == WIRE_FIXED64 ? 8
                                : type == WIRE_FIXED32 ? 4
                                : type == WIRE_VARINT  ? 0
                                                       : SIZE_MAX);
    return key;
}

bool rb_sparkplug_stamp(struct rb_out *out, struct rb_slice body, uint64_t now_ms)
{
    struct rb_reader reader = rb_reader_over(body);
    const uint8_t *field = reader.at;
    while (reader.ok && field != reader.end && skip_field(&reader) != TIMESTAMP_KEY) {
        field = reader.at;
    }
    if (!reader.ok) {
        return false;
    }
    uint8_t stamp[11] = { TIMESTAMP_KEY };
    rb_out_put(out, rb_slice_of(body.ptr, (size_t)(field - body.ptr)));
    rb_out_put(out, rb_slice_of(stamp, (size_t)(rb_varint_put(stamp + 1, now_ms) - stamp)));
    rb_out_put(out, rb_slice_of(reader.at, (size_t)(reader.end - reader.at)));
    return !out->failed;
}
