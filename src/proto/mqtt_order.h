/* mqtt_order.h - how an MQTT session numbers its writes for the leader of a stream (docs/internals/mqtt.md).
 *
 * The numbers travel in subjects that JetStream treats as opaque, so a leader that does not know them, as
 * a nats-server, carries the write out as any other. */
#pragma once

#include "ringbus/slice.h"
#include "base/ascii.h"

#define RB_MQTT_STREAM_PREFIX "$MQTT_"
#define RB_MQTT_INBOX "$MQTT.JSA." /* the reply subjects of sessions begin with it */
#define RB_MQTT_DIGITS 16          /* of a number: hexadecimal, in lower case */
#define RB_MQTT_MARK '~'
/** A member of a stream's or consumer's info for a session. True: each possible leader knows these numbers. */
#define RB_MQTT_FENCED "fenced"
/** Ends the reply subject of a write: the mark, then the four numbers. */
#define RB_MQTT_ORDER_LEN (1 + 4 * RB_MQTT_DIGITS)

struct rb_mqtt_order {
    uint64_t sender, number;
    uint64_t previous; /* the number of the write before it, if that has no answer yet; else 0 */
    /**
     * Not 0 if each owner gives the write the same number: the owner's own last one. The stream then keeps the sender
     * until a write with the number 0 ends it.
     */
    uint64_t stamp;
};

static inline void rb_mqtt_put_digits(uint8_t out[RB_MQTT_DIGITS], uint64_t number)
{
    for (size_t at = RB_MQTT_DIGITS; at-- > 0; number >>= 4) {
        out[at] = (uint8_t)"0123456789abcdef"[number & 15];
    }
}

/** 0: `text` is no such number. */
static inline uint64_t rb_mqtt_read_digits(struct rb_slice text)
{
    uint64_t number;
    return text.len == RB_MQTT_DIGITS && rb_hex_u64((const char *)text.ptr, &number) ? number : 0;
}

static inline void rb_mqtt_put_order(uint8_t out[RB_MQTT_ORDER_LEN], struct rb_mqtt_order order)
{
    out[0] = RB_MQTT_MARK;
    rb_mqtt_put_digits(out + 1, order.sender);
    rb_mqtt_put_digits(out + 1 + RB_MQTT_DIGITS, order.number);
    rb_mqtt_put_digits(out + 1 + 2 * RB_MQTT_DIGITS, order.previous);
    rb_mqtt_put_digits(out + 1 + 3 * RB_MQTT_DIGITS, order.stamp);
}

/** Its number is 0 if the subject has none. */
static inline struct rb_mqtt_order rb_mqtt_read_order(struct rb_slice reply)
{
    if (reply.len < RB_MQTT_ORDER_LEN || reply.ptr[reply.len - RB_MQTT_ORDER_LEN] != RB_MQTT_MARK) {
        return (struct rb_mqtt_order){ 0 };
    }
    const uint8_t *at = reply.ptr + reply.len - 4 * RB_MQTT_DIGITS;
    return (struct rb_mqtt_order){
        .sender = rb_mqtt_read_digits(rb_slice_of(at, RB_MQTT_DIGITS)),
        .number = rb_mqtt_read_digits(rb_slice_of(at + RB_MQTT_DIGITS, RB_MQTT_DIGITS)),
        .previous = rb_mqtt_read_digits(rb_slice_of(at + 2 * RB_MQTT_DIGITS, RB_MQTT_DIGITS)),
        .stamp = rb_mqtt_read_digits(rb_slice_of(at + 3 * RB_MQTT_DIGITS, RB_MQTT_DIGITS)),
    };
}

/** The deliver subject of a session's own consumer ends with the mark and a number. 0: this one does not. */
static inline uint64_t rb_mqtt_deliver_number(struct rb_slice subject)
{
    return subject.len > RB_MQTT_DIGITS &&
                   subject.ptr[subject.len - RB_MQTT_DIGITS - 1] == RB_MQTT_MARK
               ? rb_mqtt_read_digits(
                     rb_slice_of(subject.ptr + subject.len - RB_MQTT_DIGITS, RB_MQTT_DIGITS))
               : 0;
}
