/* client.h - the kind of connection that speaks MQTT. */
#pragma once

#include "mqtt/session/session.h"

struct rb_conn_kind rb_mqtt_kind(void);
/** For rb_core_mqtt; `ctx` is the shard's struct rb_mqtt. */
void rb_mqtt_open(void *ctx, struct rb_conn *conn);
