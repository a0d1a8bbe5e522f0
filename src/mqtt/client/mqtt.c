/* mqtt.c - start and stop of a shard's part. */
#include "mqtt/mqtt.h"

#include "mqtt/client/client.h"

static void fire(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_mqtt_timer *own = RB_CONTAINER(timer, struct rb_mqtt_timer, timer);
    own->fire(own);
}

enum rb_err rb_mqtt_create(struct rb_core *core, struct rb_mqtt **ret_mqtt)
{
    struct rb_mqtt *mqtt = rb_alloc(core->budget, sizeof(*mqtt));
    if (mqtt == NULL) {
        return RB_ERR_MEMORY;
    }
    mqtt->core = core;
    mqtt->kind = rb_mqtt_kind();
    mqtt->start_ms = rb_mqtt_wall_ms(core);
    rb_node_hash(core->options.info.server_name, mqtt->origin);
    rb_out_init(&mqtt->scratch, core->budget);
    rb_mqtt_accounts_init(mqtt);
    rb_mqtt_sessions_init(mqtt);
    rb_mqtt_search_init(mqtt);
    core->on_timer[RB_TIMER_MQTT] = fire;
    core->mqtt =
        (struct rb_core_mqtt){ .open = rb_mqtt_open, .imported = rb_mqtt_imported, .ctx = mqtt };
    *ret_mqtt = mqtt;
    return RB_OK;
}

void rb_mqtt_changed(struct rb_mqtt *mqtt)
{
    uint32_t at = 0;
    for (struct rb_mqtt_account *account; (account = rb_map_next(&mqtt->accounts, &at)) != NULL;) {
        rb_mqtt_sweep_soon(account);
    }
}

static void wake_all(struct rb_mqtt *mqtt)
{
    uint32_t at = 0;
    for (struct rb_mqtt_session *session; (session = rb_map_next(&mqtt->sessions, &at)) != NULL;) {
        rb_wheel_disarm(&mqtt->core->wheel, &session->timer.timer);
        rb_mqtt_wake(session);
    }
}

bool rb_mqtt_stop(struct rb_mqtt *mqtt)
{
    if (!mqtt->stopping) {
        mqtt->stopping = true;
        wake_all(mqtt);
    }
    return mqtt->sessions.count == 0;
}

void rb_mqtt_destroy(struct rb_mqtt *mqtt)
{
    if (mqtt == NULL) {
        return;
    }
    struct rb_core *core = mqtt->core;
    wake_all(mqtt);
    while (!rb_list_empty(&mqtt->due)) {
        rb_mqtt_session_free(RB_CONTAINER(mqtt->due.next, struct rb_mqtt_session, link));
    }
    rb_wheel_disarm(&core->wheel, &mqtt->search.timer);
    rb_chore_cancel(&mqtt->chore);
    rb_map_deinit(&mqtt->sessions);
    rb_mqtt_accounts_deinit(mqtt);
    rb_out_deinit(&mqtt->scratch);
    core->mqtt = (struct rb_core_mqtt){ 0 };
    rb_free(core->budget, mqtt, sizeof(*mqtt));
}
