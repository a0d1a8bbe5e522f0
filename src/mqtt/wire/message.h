/* message.h - an MQTT message as a NATS message: its flags and properties are headers
 * (docs/mqtt.md has the table). */
#pragma once

#include "mqtt/wire/packet.h"
#include "base/out.h"

/* Names of headers. All that begin with "Nmqtt-" are hidden from MQTT clients. */
#define RB_MQTT_H_QOS "Nmqtt-Pub"
#define RB_MQTT_H_RETAIN "Nmqtt-Retain"
#define RB_MQTT_H_REPLY "Nmqtt-Reply"
#define RB_MQTT_H_EXPIRES "Nmqtt-Expires"
#define RB_MQTT_H_SESSION "Nmqtt-Session"
#define RB_MQTT_H_RETAINED_FLAGS "Nmqtt-RFlags"

struct rb_mqtt_message {
    struct rb_slice subject, reply;
    struct rb_slice payload; /* headers, then body */
    uint32_t header_len;
};

/** What the headers say about a message. One without them has QoS 0. */
struct rb_mqtt_facts {
    uint8_t qos;
    bool retain;
    bool republished;        /* by a stream */
    uint64_t expires_ms;     /* since 1970; 0: never */
    struct rb_slice reply;   /* the response topic, as a subject */
    struct rb_slice session; /* the hash of the publisher's client id, if it uses No Local */
};

static inline struct rb_slice rb_mqtt_header(const struct rb_mqtt_message *message)
{
    return rb_slice_of(message->payload.ptr, message->header_len);
}

static inline struct rb_slice rb_mqtt_body(const struct rb_mqtt_message *message)
{
    return rb_slice_of(message->payload.ptr + message->header_len,
                       message->payload.len - message->header_len);
}

/**
 * Returns a copy in one allocation, with further header `lines`, which end with CR LF. NULL: memory
 * refused.
 */
struct rb_mqtt_message *rb_mqtt_message_copy(struct rb_budget *budget,
                                             const struct rb_mqtt_message *message,
                                             struct rb_slice lines);
/** `message` may be NULL. */
void rb_mqtt_message_free(struct rb_budget *budget, struct rb_mqtt_message *message);

/** Adds a block of headers; `properties`: the bytes of a PUBLISH's or a will's. */
void rb_mqtt_write_header(struct rb_out *out, const struct rb_mqtt_facts *facts,
                          struct rb_slice properties);
/** Of a header that is repeated, the last one counts. */
struct rb_mqtt_facts rb_mqtt_read_facts(struct rb_slice header);
/**
 * Adds the properties that a block of headers stands for, except those of rb_mqtt_facts. `stored`:
 * headers that begin with "Nats-" are JetStream's, and left out.
 */
void rb_mqtt_write_properties(struct rb_out *out, struct rb_slice header, bool stored);
/** Adds a property with a string or binary data, unless that is too long for one. */
void rb_mqtt_write_property(struct rb_out *out, uint8_t id, struct rb_slice value);
