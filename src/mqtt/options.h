/* options.h - what the mqtt block tells every shard. */
#pragma once

#include "ringbus/slice.h"

#define RB_MQTT_DOMAIN_MAX 255

/** As the file has them. 0: the default. */
struct rb_mqtt_options {
    uint64_t ack_wait_ns, api_timeout_ns, consumer_inactive_ns;
    uint32_t max_ack_pending, stream_replicas;
    struct rb_slice js_domain;
    bool consumer_memory, reject_qos2, downgrade_qos2;
};

static inline uint64_t rb_mqtt_ack_wait_ns(const struct rb_mqtt_options *options)
{
    return options->ack_wait_ns > 0 ? options->ack_wait_ns : 30 * UINT64_C(1000000000);
}

static inline uint64_t rb_mqtt_api_timeout_ns(const struct rb_mqtt_options *options)
{
    return options->api_timeout_ns > 0 ? options->api_timeout_ns : 5 * UINT64_C(1000000000);
}

static inline uint32_t rb_mqtt_max_ack_pending(const struct rb_mqtt_options *options)
{
    return options->max_ack_pending > 0 ? options->max_ack_pending : 1024;
}
