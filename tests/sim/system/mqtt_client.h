/* mqtt_client.h - the clients' side of MQTT 3.1.1 and 5, for packets of less than 128 bytes. */
#pragma once

#include "world.h"

enum mqtt_type {
    MQTT_CONNECT = 1,
    MQTT_CONNACK,
    MQTT_PUBLISH,
    MQTT_PUBACK,
    MQTT_PUBREC,
    MQTT_PUBREL,
    MQTT_PUBCOMP,
    MQTT_SUBSCRIBE,
    MQTT_SUBACK,
    MQTT_PINGREQ = 12,
    MQTT_PINGRESP,
    MQTT_DISCONNECT,
};

struct mqtt_client {
    struct sim_client conn;
    bool five;
};

/** Of any type; the texts end with a NUL. */
struct mqtt_packet {
    enum mqtt_type type;
    uint16_t id;
    uint8_t qos, code;
    bool retain, dup, present;
    char topic[32], body[32];
};

/** `will` may be NULL. False: the server does not listen. */
bool mqtt_connect(struct world *w, struct mqtt_client *client, uint32_t host, const char *name,
                  bool clean, const struct mqtt_packet *will);
void mqtt_publish(struct mqtt_client *client, const struct mqtt_packet *message);
void mqtt_subscribe(struct mqtt_client *client, const char *filter, uint8_t qos);
/** Sends a packet that has an id at most; 0: none. */
void mqtt_say(struct mqtt_client *client, enum mqtt_type type, uint16_t id);
/** False: no whole packet has arrived. */
bool mqtt_read(struct mqtt_client *client, struct mqtt_packet *ret_packet);
