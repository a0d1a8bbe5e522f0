/* mqtt.h - one shard's MQTT clients and sessions (docs/internals/mqtt.md). */
#pragma once

#include "core/core.h"

struct rb_mqtt;

/** Fills core->mqtt. The core's settings have an mqtt block, as all later ones do. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_mqtt_create(struct rb_core *core, struct rb_mqtt **ret_mqtt);
/** Call when the core has new settings. */
void rb_mqtt_changed(struct rb_mqtt *mqtt);
/** Ends the clients; call it each turn from then on. True: their sessions and wills are stored. */
bool rb_mqtt_stop(struct rb_mqtt *mqtt);
/** Call when no connection is left. `mqtt` may be NULL. */
void rb_mqtt_destroy(struct rb_mqtt *mqtt);
