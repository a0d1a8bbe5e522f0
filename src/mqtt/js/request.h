/* request.h - a request, as request.c and lane.c share it. */
#pragma once

#include "mqtt/js/js.h"

enum rb_mqtt_kind : uint8_t { RB_MQTT_STORE, RB_MQTT_GET, RB_MQTT_ASK, RB_MQTT_TELL };

struct rb_mqtt_request {
    struct rb_mqtt_timer timer; /* of a lane's writes, only the first one's runs */
    struct rb_list link;        /* of its lane */
    struct rb_mqtt_js *js;
    struct rb_mqtt_call call;
    struct rb_origin origin;
    uint64_t id;
    uint64_t since_ns, timeout_ns; /* it fails when JetStream has been silent that long */
    uint64_t found_seq;            /* of the last message that a get has brought */
    uint32_t attempt;              /* the last one; they count from 1 */
    uint32_t first_attempt;        /* answers to those before it are ignored */
    uint32_t lone_attempt;         /* the first one without the writes behind it; 0: none */
    uint32_t subject_len, payload_len, header_len;
    enum rb_mqtt_kind kind;
    enum rb_mqtt_stream stream;
    uint8_t mark_count; /* attempts that were refused for their mark */
    bool waits;         /* in its lane: no attempt is under way */
    bool silent;        /* nothing has come for the last attempt */
    uint8_t bytes[];
};

/* request.c */

struct rb_mqtt_request *rb_mqtt_request_find(const struct rb_mqtt_js *js, uint64_t id);
/** Makes an attempt. The request may have ended on return. `previous`: as in rb_mqtt_order. */
void rb_mqtt_request_send(struct rb_mqtt_request *request, uint64_t previous);
/** Arms its timer for the next attempt, if this one gets no answer. */
void rb_mqtt_request_await(struct rb_mqtt_request *request);
/** Frees it, and gives its owner the answer. */
void rb_mqtt_request_end(struct rb_mqtt_request *request, const struct rb_mqtt_answer *answer);

/* lane.c. Each may end requests. */

void rb_mqtt_lane_add(struct rb_mqtt_request *write);
/** True if an answer counts; else the write is repeated in its turn. */
bool rb_mqtt_lane_hears(struct rb_mqtt_request *write, uint32_t attempt);
/** Takes an answer that counts. `last`: the sender's number that the write was not above; 0: it was. */
void rb_mqtt_lane_answered(struct rb_mqtt_request *write, struct rb_mqtt_answer *answer,
                           uint32_t attempt, uint64_t last);
/** Takes an answer that counts, and says that the stream has `number`, or has forgotten senders up to it. */
void rb_mqtt_lane_behind(struct rb_mqtt_request *write, uint64_t number);
/** Call when the timer of the first write demands another attempt. */
void rb_mqtt_lane_repeat(struct rb_mqtt_request *first);
/** Ends its writes, and all later ones at once, with RB_MQTT_RETRY. */
void rb_mqtt_lane_break(struct rb_mqtt_lane *lane);
