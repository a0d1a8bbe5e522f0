/* packet.h - reads the packets that MQTT 3.1.1 and 5 clients send, and writes the parts of those that
 * they get. Keeps no state, and borrows all bytes.
 *
 * Source: OASIS MQTT 3.1.1 and 5.0, chapters 1 to 3.
 */
#pragma once

#include "ringbus/slice.h"

/** The protocol levels. */
enum { RB_MQTT_V31 = 3, RB_MQTT_V311 = 4, RB_MQTT_V5 = 5 };

enum rb_mqtt_type {
    RB_MQTT_NO_PACKET,
    RB_MQTT_CONNECT,
    RB_MQTT_CONNACK,
    RB_MQTT_PUBLISH,
    RB_MQTT_PUBACK,
    RB_MQTT_PUBREC,
    RB_MQTT_PUBREL,
    RB_MQTT_PUBCOMP,
    RB_MQTT_SUBSCRIBE,
    RB_MQTT_SUBACK,
    RB_MQTT_UNSUBSCRIBE,
    RB_MQTT_UNSUBACK,
    RB_MQTT_PINGREQ,
    RB_MQTT_PINGRESP,
    RB_MQTT_DISCONNECT,
    RB_MQTT_AUTH,
};

/** Reason codes of MQTT 5. From 0x80 on they are failures. */
enum rb_mqtt_code {
    RB_MQTT_SUCCESS = 0x00,
    RB_MQTT_NO_SUBSCRIPTION = 0x11,
    RB_MQTT_FAILED = 0x80,
    RB_MQTT_MALFORMED = 0x81,
    RB_MQTT_PROTOCOL_ERROR = 0x82,
    RB_MQTT_BAD_VERSION = 0x84,
    RB_MQTT_BAD_CLIENT_ID = 0x85,
    RB_MQTT_BAD_USER = 0x86,
    RB_MQTT_NOT_AUTHORIZED = 0x87,
    RB_MQTT_UNAVAILABLE = 0x88,
    RB_MQTT_BUSY = 0x89,
    RB_MQTT_SHUTTING_DOWN = 0x8B,
    RB_MQTT_BAD_AUTH_METHOD = 0x8C,
    RB_MQTT_KEEP_ALIVE_TIMEOUT = 0x8D,
    RB_MQTT_TAKEN_OVER = 0x8E,
    RB_MQTT_BAD_FILTER = 0x8F,
    RB_MQTT_BAD_TOPIC = 0x90,
    RB_MQTT_ID_NOT_FOUND = 0x92,
    RB_MQTT_RECEIVE_EXCEEDED = 0x93,
    RB_MQTT_BAD_ALIAS = 0x94,
    RB_MQTT_TOO_LARGE = 0x95,
    RB_MQTT_QUOTA_EXCEEDED = 0x97,
    RB_MQTT_ADMINISTRATIVE = 0x98,
    RB_MQTT_QOS_UNSUPPORTED = 0x9B,
};

enum rb_mqtt_property_id {
    RB_MQTT_P_PAYLOAD_FORMAT = 0x01,
    RB_MQTT_P_MESSAGE_EXPIRY = 0x02,
    RB_MQTT_P_CONTENT_TYPE = 0x03,
    RB_MQTT_P_RESPONSE_TOPIC = 0x08,
    RB_MQTT_P_CORRELATION = 0x09,
    RB_MQTT_P_SUBSCRIPTION_ID = 0x0B,
    RB_MQTT_P_SESSION_EXPIRY = 0x11,
    RB_MQTT_P_ASSIGNED_ID = 0x12,
    RB_MQTT_P_AUTH_METHOD = 0x15,
    RB_MQTT_P_AUTH_DATA = 0x16,
    RB_MQTT_P_PROBLEM_INFO = 0x17,
    RB_MQTT_P_WILL_DELAY = 0x18,
    RB_MQTT_P_RESPONSE_INFO = 0x19,
    RB_MQTT_P_SERVER_REFERENCE = 0x1C,
    RB_MQTT_P_REASON = 0x1F,
    RB_MQTT_P_RECEIVE_MAX = 0x21,
    RB_MQTT_P_ALIAS_MAX = 0x22,
    RB_MQTT_P_ALIAS = 0x23,
    RB_MQTT_P_QOS_MAX = 0x24,
    RB_MQTT_P_USER = 0x26,
    RB_MQTT_P_PACKET_MAX = 0x27,
    RB_MQTT_P_COUNT
};

/** The byte behind a filter in SUBSCRIBE. */
enum {
    RB_MQTT_O_QOS = 0x03,
    RB_MQTT_O_NO_LOCAL = 0x04,
    RB_MQTT_O_RETAIN_AS_PUBLISHED = 0x08,
    RB_MQTT_O_RETAINED_IF_NEW = 0x10,
    RB_MQTT_O_NO_RETAINED = 0x20,
};

#define RB_MQTT_HEAD_MAX 5            /* type and remaining length */
#define RB_MQTT_LENGTH_MAX 268435455u /* of a variable byte integer */

/** Why a packet is refused. `why` is static; NULL: it is not. */
struct rb_mqtt_fault {
    uint8_t code;
    const char *why;
};

/** Checked properties. A number that is not given is 0. */
struct rb_mqtt_properties {
    struct rb_slice bytes; /* for rb_mqtt_property_next() */
    uint64_t given;        /* a bit for each id */
    uint32_t message_expiry_s, session_expiry_s, will_delay_s;
    uint32_t subscription_id, receive_max, alias, packet_max;
    struct rb_slice response_topic;
};

static inline bool rb_mqtt_has(const struct rb_mqtt_properties *properties,
                               enum rb_mqtt_property_id id)
{
    return (properties->given >> id & 1) != 0;
}

struct rb_mqtt_property {
    uint8_t id;
    uint32_t number;
    struct rb_slice name, value; /* `name`: of a user property */
};

/** Any packet but CONNECT; also a will. */
struct rb_mqtt_packet {
    uint8_t type, qos, code;
    bool retain;
    uint16_t id;
    struct rb_slice topic;
    struct rb_slice payload; /* of SUBSCRIBE and UNSUBSCRIBE: for rb_mqtt_filter_next() */
    uint32_t filter_count;
    struct rb_mqtt_properties properties;
};

struct rb_mqtt_connect {
    uint8_t version; /* set as soon as it is known, also if the packet is refused */
    bool clean, has_will;
    uint16_t keep_alive_s;
    struct rb_slice client_id, user, password;
    struct rb_mqtt_properties properties;
    struct rb_mqtt_packet will;
    bool old;    /* of version 3.1, which differs so little that `version` says 3.1.1 */
    bool bridge; /* another broker, as mosquitto marks it */
};

/** Returns the size of the packet that `bytes` begin; 0: more are needed; SIZE_MAX: it has none. */
size_t rb_mqtt_packet_size(struct rb_slice bytes);
/** `bytes`: one whole packet, of the type CONNECT. */
struct rb_mqtt_fault rb_mqtt_read_connect(struct rb_slice bytes,
                                          struct rb_mqtt_connect *ret_connect);
/** `bytes`: one whole packet, after CONNECT. */
struct rb_mqtt_fault rb_mqtt_read_packet(struct rb_slice bytes, uint8_t version,
                                         struct rb_mqtt_packet *ret_packet);
/** Takes the next one off checked bytes. False: none is left. */
bool rb_mqtt_property_next(struct rb_slice *rest, struct rb_mqtt_property *ret_property);
/** The same for filters. `ret_options` NULL: they are those of UNSUBSCRIBE. */
bool rb_mqtt_filter_next(struct rb_slice *rest, struct rb_slice *ret_filter, uint8_t *ret_options);
/** True for what MQTT allows as a string: UTF-8 without U+0000, of at most 65,535 bytes. */
bool rb_mqtt_is_text(struct rb_slice text);
const char *rb_mqtt_type_name(uint8_t type);

/* Each of these returns the place behind what it wrote. */

static inline uint8_t *rb_mqtt_put_u16(uint8_t *at, size_t value)
{
    at[0] = (uint8_t)(value >> 8);
    at[1] = (uint8_t)value;
    return at + 2;
}

static inline uint8_t *rb_mqtt_put_u32(uint8_t *at, uint32_t value)
{
    return rb_mqtt_put_u16(rb_mqtt_put_u16(at, value >> 16), value);
}

static inline size_t rb_mqtt_varint_len(size_t value)
{
    return value < 1u << 7 ? 1 : value < 1u << 14 ? 2 : value < 1u << 21 ? 3 : 4;
}
