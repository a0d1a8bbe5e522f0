/* inbound.h - what publish.c, held.c and mark.c share. */
#pragma once

#include "mqtt/session/session.h"

/** The answer to a client's packet. It waits for `stores`, and for the answers before it. */
struct rb_mqtt_owed {
    struct rb_list link;
    struct rb_mqtt_session *session;
    struct rb_mqtt_wait stores;
    struct rb_mqtt_held *held; /* of a PUBCOMP: the message, which it owns; may be NULL */
    uint32_t bytes;
    uint16_t id;
    uint8_t type, code; /* RB_MQTT_NO_PACKET: the client awaits none */
};

/* publish.c */

/** It is held; rb_mqtt_wait_release() of `stores` lets it go. NULL: the connection ends. */
struct rb_mqtt_owed *rb_mqtt_owe(struct rb_mqtt_session *session, uint8_t type, uint16_t id,
                                 size_t bytes);

/* held.c */

#define RB_MQTT_HELD_KEY_MAX 264
/** The headers of an empty message in the stream of the held copies. */
#define RB_MQTT_NO_COPY RB_S("NATS/1.0\r\nNmqtt-Id:\r\n\r\n")

/** Returns the key of a copy in that stream. */
struct rb_slice rb_mqtt_held_key(const struct rb_mqtt_session *session, uint32_t id,
                                 uint8_t out[RB_MQTT_HELD_KEY_MAX]);
void rb_mqtt_held_init(struct rb_mqtt_session *session);
void rb_mqtt_held_deinit(struct rb_mqtt_session *session);
bool rb_mqtt_is_held(const struct rb_mqtt_session *session, uint16_t id);
/** Takes a message of QoS 2. `flags`: RB_MSG_*. */
void rb_mqtt_hold(struct rb_mqtt_session *session, uint16_t id,
                  const struct rb_mqtt_message *message, uint8_t flags);
/** Forgets one that could not be stored. */
void rb_mqtt_held_forget(struct rb_mqtt_session *session, uint16_t id);
/** Call when the requests of a PUBCOMP have succeeded. True: it has made another one. */
bool rb_mqtt_release_goes_on(struct rb_mqtt_owed *owed);
/** Frees its message. `publishes`: connected subscribers get it first, if that is up to this session. */
void rb_mqtt_release_end(struct rb_mqtt_owed *owed, bool publishes);
