/* mqtt_fence.h - the leader of one of MQTT's streams stores a session's numbered writes in order and once, and refuses
 * those of an owner that was replaced (proto/mqtt_order.h).
 *
 * It proposes them as SEQUENCED commands, which follow the rules of letters.h. */
#pragma once

#include "js/stream/stream.h"
#include "proto/mqtt_order.h"

/** Proposes a PUBLISH command that has no stamp yet. False: it is to be proposed as any other. */
bool rb_js_mqtt_propose(struct rb_js_stream *stream, const struct rb_command_publish *command,
                        struct rb_slice reply, enum rb_err *ret_err);

/** True if a session asks, and each replica would apply rb_js_mqtt_keeps() as the leader. */
bool rb_js_mqtt_fences(const struct rb_js_stream *stream, struct rb_slice reply);
/** True if a session asks to delete the consumer of a shared subscription that a member listens to, or has used
 * since the time that the reply subject has as its number. */
bool rb_js_mqtt_keeps(const struct rb_js_consumer *consumer, struct rb_slice reply);
