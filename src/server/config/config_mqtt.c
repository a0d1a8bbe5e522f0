/* config_mqtt.c - `mqtt {}`. */
#include "server/config/config_load.h"

#include <stdio.h>

#define REPLICAS_MAX 5

static void set_mqtt_tls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    const uint32_t errors = load->errors.count;
    rb_load_tls(load, entry, base);
    if (load->errors.count == errors && !rb_config_tls_has_cert(base)) {
        rb_load_error(load, entry, "missing 'cert_file' in TLS configuration");
    }
}

static void set_mqtt_authorization(struct rb_load *load, const struct rb_conf_entry *entry,
                                   void *base)
{
    rb_load_listener_login(load, entry, "error parsing mqtt authorization config",
                           &load->policy->mqtt_login);
}

static void set_max_ack_pending(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t value;
    if (!rb_load_int(load, entry, &value)) {
        return;
    }
    if (value < 0 || value > UINT16_MAX) {
        rb_load_error(load, entry, "invalid value %lld, should in [0..%d] range", (long long)value,
                      UINT16_MAX);
    } else {
        *(uint32_t *)base = (uint32_t)value;
    }
}

static void set_js_domain(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_slice *domain = base;
    if (rb_load_slice(load, entry, domain) && domain->len > 0 &&
        (domain->len > RB_MQTT_DOMAIN_MAX || !rb_config_domain_valid((const char *)domain->ptr))) {
        rb_load_error(load, entry, "js_domain is not the name of a JetStream domain");
    }
}

static void set_consumer_replicas(struct rb_load *load, const struct rb_conf_entry *entry,
                                  void *base)
{
    rb_load_no_effect(load, entry, "consumers have the replicas of their stream");
}

#define BLOCK struct rb_config_mqtt

static void compare_mqtt_tls(const struct rb_diff *diff)
{
    rb_diff_listener_tls(diff, &diff->running->lists->mqtt.tls, &diff->wanted->lists->mqtt.tls);
}

static bool same_mqtt_login(const struct rb_diff *diff)
{
    return rb_same_login(&diff->running->policy->mqtt_login, &diff->wanted->policy->mqtt_login);
}

static bool same_mqtt_no_auth_user(const struct rb_diff *diff)
{
    return rb_same_no_auth_user(diff, &diff->running->policy->mqtt_login,
                                &diff->wanted->policy->mqtt_login);
}

static const struct rb_option mqtt_options[] = {
    { "listen", ELSEWHERE, LISTEN(host, port) },
    { "port", RESTART, FIELD(PORT, port) },
    { "host net", RESTART, FIELD(TEXT, host), .preset_text = "0.0.0.0" },
    { "tls", COMPARED(compare_mqtt_tls), READ(CALL, tls), .set = set_mqtt_tls },
    { "authorization authentication", RESTART, CALL(set_mqtt_authorization),
      .same = same_mqtt_login },
    { "no_auth_user", RESTART, LATER_TEXT(mqtt_no_auth_user), .same = same_mqtt_no_auth_user },
    { "ack_wait ackwait", LIVE_AS("Reloaded: MQTT ack_wait ="),
      FIELD(DURATION, options.ack_wait_ns) },
    { "js_api_timeout api_timeout", LIVE_AS("Reloaded: MQTT js_api_timeout ="),
      FIELD(DURATION, options.api_timeout_ns) },
    { "max_ack_pending max_pending max_inflight", LIVE_AS("Reloaded: MQTT max_ack_pending ="),
      CALL_ON(set_max_ack_pending, options.max_ack_pending) },
    { "js_domain", RESTART, CALL_ON(set_js_domain, options.js_domain) },
    { "stream_replicas", LIVE_AS("Reloaded: MQTT stream_replicas ="),
      FIELD(LIMIT, options.stream_replicas), .max = REPLICAS_MAX },
    { "consumer_replicas", NO_EFFECT, CALL(set_consumer_replicas) },
    { "consumer_memory_storage", LIVE_AS("Reloaded: MQTT consumer_memory_storage ="),
      FIELD(BOOL, options.consumer_memory) },
    { "consumer_inactive_threshold consumer_auto_cleanup",
      LIVE_AS("Reloaded: MQTT consumer_inactive_threshold ="),
      FIELD(DURATION, options.consumer_inactive_ns) },
    { "reject_qos2_publish", LIVE_AS("Reloaded: MQTT reject_qos2_publish ="),
      FIELD(BOOL, options.reject_qos2) },
    { "downgrade_qos2_subscribe", LIVE_AS("Reloaded: MQTT downgrade_qos2_subscribe ="),
      FIELD(BOOL, options.downgrade_qos2) },
    { NULL },
};
#undef BLOCK

void rb_load_mqtt(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_config_mqtt *mqtt = &load->lists->mqtt;
    if (!rb_load_expect(load, entry, RB_CONF_MAP, "Expected mqtt to be a map, got")) {
        return;
    }
    rb_load_presets(mqtt_options, mqtt);
    rb_load_options(load, entry->value, mqtt_options, mqtt);
}

/* Without a listener the other options have no effect. */
void rb_diff_mqtt(const struct rb_diff *diff)
{
    const struct rb_config_mqtt *const a = &diff->running->lists->mqtt, *const b =
                                                                            &diff->wanted->lists
                                                                                 ->mqtt;
    if (a->port != 0 || b->port != 0) {
        rb_diff_block(diff, mqtt_options, a, b, (struct rb_diff_words){ .prefix = "MQTT: " });
    }
}
