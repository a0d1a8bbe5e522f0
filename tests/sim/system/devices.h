/* devices.h - the MQTT clients of seeds from 3,000,000 on, and what they may expect.
 *
 * Sensors publish to "d/<sensor>/<a, b or v>" with any QoS; v is retained. They say "on" at "status/<sensor>", retained,
 * and their will says "off" there. Each body ends with "#<number in the ledger>;". A client that waits too long, or is
 * closed, goes to another server and repeats what has no answer.
 *
 * 1. A message of QoS 1 reaches each subscriber with QoS 1 or 2, and a worker of the group. One of QoS 2 reaches the
 *    subscriber with QoS 2 exactly once, and those of NATS and with QoS 0 once at most.
 * 2. Stored messages of one topic and QoS first arrive in the order in which they were published.
 * 3. A will comes once at most, and not after the "on" of a later connection. That of a sensor which stays away comes.
 * 4. In the end the retained messages are each sensor's last value and its true status.
 * 5. A session is never lost. While one server at most is at fault, the others close no client.
 */
#pragma once

#include "mqtt_client.h"

#define SENSOR_COUNT 4
#define FLIGHTS_MAX 4 /* of a sensor; their packet ids are used again at once */
#define TOPIC_COUNT 3

enum role {
    /* The sensors come first; the last one has a clean session. */
    READER_EXACT = SENSOR_COUNT, /* QoS 2, with a filter for each topic */
    READER_LEAST,                /* QoS 1 */
    READER_LIVE,                 /* QoS 0; it also reads the retained messages */
    WORKER_ONE,
    WORKER_TWO,
    DEVICE_COUNT,
};

struct flight {
    struct mqtt_packet message;
    uint32_t entry;
    bool received; /* its PUBREL is next */
};

struct device {
    struct mqtt_client client;
    uint32_t host;
    uint32_t target;      /* of a reader or worker, in the ledger */
    uint32_t owed_count;  /* answers: CONNACK, SUBACK and PINGRESP */
    uint64_t heard_ns;    /* the last answer, or since when it waits for one */
    uint64_t away_ns;     /* it does not connect before */
    bool accepted, known; /* this connection was; any was */
    uint8_t gave_up; /* CONNECTs in a row, up to 2; each doubles its patience, as slow links need */
    bool subscribed; /* it has had the answers to all its filters */
    bool lowered;    /* it subscribes with QoS 0 */

    /* A sensor */
    struct flight flights[FLIGHTS_MAX]; /* oldest first */
    uint32_t flight_count;
    uint32_t will;                        /* of its last connection, in the ledger */
    uint32_t online;                      /* the same of the newest "on" that READER_EXACT has */
    char value[32], status[32];           /* what it has published last */
    char kept_value[32], kept_status[32]; /* what is retained */

    /* A reader */
    uint32_t newest[SENSOR_COUNT][TOPIC_COUNT][3]; /* by QoS: the last number that came */
    uint8_t has_id[65536 / 8];                     /* deliveries of QoS 2 before their PUBREL */
};

struct devices {
    struct device all[DEVICE_COUNT];
    struct sim_client nats;
    uint32_t nats_host, nats_target;
    uint8_t qos[LEDGER_ENTRIES_MAX];
    uint64_t looked_ns; /* for the retained messages */
    bool shunned;       /* no client connects to the faulty server */
    bool calm;          /* rule 5 holds, */
    uint32_t faulty;    /* except on this server */
    bool stay;          /* clients do not move by themselves */
    bool step_down;     /* leaders step down when a client connects */
};

/* devices.c */
/** Ends its connection without DISCONNECT. */
void device_drop(struct world *w, struct device *device, uint64_t away_ns);
/** `exact`: with QoS 2. */
void device_publish(struct world *w, struct device *sensor, bool exact);
void device_subscribe(struct world *w, struct device *device);

/* devices_faults.c */
/** Asks the leader of one of MQTT's streams to step down. */
void devices_step_down(struct world *w);
