/* topic.c - see topic.h. */
#include "mqtt/wire/topic.h"

#include "mqtt/wire/packet.h"

#define GROUP_MAX 255

static bool is_control(uint8_t byte)
{
    return byte < ' ' || byte == 0x7f;
}

struct rb_slice rb_mqtt_subject_of(struct rb_slice topic, bool filter,
                                   uint8_t out[RB_MQTT_SUBJECT_MAX])
{
    size_t len = 0;
    for (size_t at = 0; at < topic.len; at++) {
        uint8_t byte = topic.ptr[at];
        if (len + 3 > RB_MQTT_SUBJECT_MAX) {
            return RB_S("");
        }
        if (byte > '/' && byte != '>' && byte != 0x7f) {
            out[len++] = byte;
            continue;
        }
        const bool last = at + 1 == topic.len;
        const bool begins = at == 0 || topic.ptr[at - 1] == '/';
        const bool alone = begins && (last || topic.ptr[at + 1] == '/');
        if (is_control(byte) || (byte == '+' && !(filter && alone)) ||
            (byte == '#' && !(filter && begins && last))) {
            return RB_S("");
        }
        if (byte == '.' || byte == ' ' || (byte == '/' && begins) ||
            (alone && (byte == '*' || byte == '>'))) {
            out[len++] = '/';
        }
        out[len++] = byte == '/'   ? '.'
                     : byte == '.' ? '/'
                     : byte == ' ' ? '_'
                     : byte == '+' ? '*'
                     : byte == '#' ? '>'
                                   : byte;
        if (byte == '/' && last) {
            out[len++] = '/';
        }
    }
    return rb_slice_of(out, len);
}

struct rb_slice rb_mqtt_topic_of(struct rb_slice subject, uint8_t out[RB_MQTT_TOPIC_MAX])
{
    size_t len = 0;
    bool ascii = true;
    if (subject.len > RB_MQTT_TOPIC_MAX) {
        return RB_S("");
    }
    for (size_t at = 0; at < subject.len; at++) {
        const uint8_t byte = subject.ptr[at];
        if (byte == '+' || byte == '#' || is_control(byte)) {
            return RB_S("");
        }
        ascii &= byte < 0x80;
        if (byte != '/') {
            out[len++] = byte == '.' ? '/' : byte;
        } else if (at + 1 < subject.len &&
                   (subject.ptr[at + 1] == '/' || subject.ptr[at + 1] == '_')) {
            out[len++] = subject.ptr[++at] == '/' ? '.' : ' ';
        }
    }
    const struct rb_slice topic = rb_slice_of(out, len);
    return ascii || rb_mqtt_is_text(topic) ? topic : RB_S("");
}

bool rb_mqtt_take_group(struct rb_slice *filter, struct rb_slice *ret_group)
{
    const struct rb_slice prefix = RB_S("$share/");
    *ret_group = RB_S("");
    if (!rb_slice_starts(*filter, prefix)) {
        return true;
    }
    *filter = rb_slice_of(filter->ptr + prefix.len, filter->len - prefix.len);
    (void)rb_slice_next_part(filter, '/', ret_group);
    for (size_t at = 0; at < ret_group->len; at++) {
        const uint8_t byte = ret_group->ptr[at];
        if (is_control(byte) || byte == ' ' || byte == '+' || byte == '#') {
            return false;
        }
    }
    return ret_group->len > 0 && ret_group->len <= GROUP_MAX;
}
