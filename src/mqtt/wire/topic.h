/* topic.h - MQTT topics as NATS subjects, and back. A level is a token:
 *
 *   empty level  "/"        a blank               "/_"        "+"  "*"
 *   "."          "//"       a level "*" or ">"    "/" before  "#"  ">"
 *
 * The middle column is ringbus's own: nats-server refuses blanks, and takes such levels as wildcards.
 */
#pragma once

#include "ringbus/slice.h"

/** Leaves room for the prefixes of the streams within the 4,096 bytes of a stored subject. */
#define RB_MQTT_SUBJECT_MAX 4000
/** Of a topic that is made of a subject, which may be a mapped one. */
#define RB_MQTT_TOPIC_MAX 4096

/**
 * Returns the subject in `out`. `filter`: wildcards are allowed. Empty: the topic is empty or too
 * long, or has a control character or a misplaced wildcard.
 */
struct rb_slice rb_mqtt_subject_of(struct rb_slice topic, bool filter,
                                   uint8_t out[RB_MQTT_SUBJECT_MAX]);
/** Returns the topic in `out`. Empty: MQTT has no such topic, as with "+", "#" or invalid UTF-8. */
struct rb_slice rb_mqtt_topic_of(struct rb_slice subject, uint8_t out[RB_MQTT_TOPIC_MAX]);
/**
 * Takes "$share/GROUP/" off *filter, if it begins so; else *ret_group is empty. False: the group
 * cannot be the name of a queue.
 */
bool rb_mqtt_take_group(struct rb_slice *filter, struct rb_slice *ret_group);
