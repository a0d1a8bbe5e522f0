/* record.h - what record.c and restore.c share: members of a document that anybody may have written. */
#pragma once

#include "mqtt/session/session.h"

static inline uint64_t number_of(const json_t *object, const char *key)
{
    return rb_mqtt_json_number(json_object_get(object, key));
}

static inline struct rb_slice text_of(const json_t *object, const char *key)
{
    return rb_mqtt_json_text(json_object_get(object, key));
}

static inline uint64_t number_at(const json_t *array, size_t index)
{
    return rb_mqtt_json_number(json_array_get(array, index));
}
