/* devices_faults.c - scenarios for MQTT clients. Each begins at a quiet point. */
#include <stdio.h>

#include "devices.h"
#include "js/stream/stream.h"

#define STEP_NS (10 * MS)
#define WILLS_NS (30 * SECOND) /* after a server's end */

static void live(struct world *w, uint64_t ns, bool publishes)
{
    w->load = (struct load){ .publishes = publishes };
    for (uint64_t end_ns = w->now_ns + ns; w->now_ns < end_ns && !w->seed.failed;) {
        workload_step(w);
        sim_hosts_run(&w->hosts, STEP_NS);
    }
}

/* Until clients have what they may expect, with the servers as they are. */
static void await_clients(struct world *w, uint64_t ns, const char *after)
{
    const uint64_t end_ns = w->now_ns + ns;
    while (!w->seed.failed) {
        const char *why = ledger_unsettled(w);
        why = why != NULL ? why : devices_unfinished(w);
        if (why == NULL) {
            return;
        }
        if (w->now_ns > end_ns) {
            seed_fail(&w->seed, "%llu s after %s %s", ns / SECOND, after, why);
        }
        live(w, 5 * STEP_NS, false);
    }
}

static uint32_t host_of_a_sensor(struct world *w)
{
    return w->devices->all[seed_below(&w->seed, SENSOR_COUNT)].host;
}

static const char *const streams[] = { "$MQTT_sess", "$MQTT_msgs", "$MQTT_msgs", "$MQTT_qos2in",
                                       "$MQTT_rmsgs" };
#define STREAM_COUNT (sizeof(streams) / sizeof(streams[0]))

static void step_down(struct world *w, const char *stream)
{
    sim_client_say(&w->servers[workload_host(w)].client,
                   "PUB $JS.API.STREAM.LEADER.STEPDOWN.%s nobody 0\r\n\r\n", stream);
    seed_trace(&w->seed, "a client asks the leader of %s to step down", stream);
}

void devices_step_down(struct world *w)
{
    step_down(w, streams[seed_below(&w->seed, STREAM_COUNT)]);
}

static void take_leads_from(struct world *w, uint32_t host)
{
    for (uint32_t i = 0; i < STREAM_COUNT; i++) {
        const struct rb_js_stream *replica = check_replica(w, host, streams[i]);
        if (replica != NULL && rb_js_stream_leads(replica)) {
            step_down(w, streams[i]);
            live(w, 300 * MS, false);
        }
    }
}

static void step_downs(struct world *w)
{
    struct devices *d = w->devices;
    d->calm = d->step_down = true;
    d->faulty = NO_SERVER;
    for (uint32_t i = 0; i < 12; i++) {
        live(w, (200 + seed_below(&w->seed, 600)) * MS, true);
        devices_step_down(w);
    }
    d->step_down = false;
    await_clients(w, 20 * SECOND, "the last step-down");
    d->calm = false;
}

/* Clients give up on a server, which then wakes with their last packets. */
static void long_pauses(struct world *w)
{
    struct devices *d = w->devices;
    for (uint32_t i = 0; i < 2 && !w->seed.failed; i++) {
        const uint64_t pause_ns = (4000 + seed_below(&w->seed, 6000)) * MS;
        live(w, SECOND, true);
        d->calm = true;
        d->faulty = host_of_a_sensor(w);
        sim_host_fault(&w->hosts, d->faulty, FAULT_PAUSE, pause_ns);
        live(w, pause_ns - SECOND, true);
        live(w, 3 * SECOND, seed_chance(&w->seed, 250));
        for (uint32_t k = 0; k < SENSOR_COUNT; k++) { /* their next server reads what is stored */
            device_drop(w, &d->all[k], 0);
        }
        await_clients(w, 20 * SECOND, "a pause");
        d->calm = false;
    }
}

static void publish_exactly(struct world *w)
{
    for (uint32_t i = 0; i < SENSOR_COUNT; i++) {
        if (w->devices->all[i].accepted) {
            device_publish(w, &w->devices->all[i], true);
        }
    }
}

static void move_sensors(struct world *w)
{
    for (uint32_t i = 0; i < SENSOR_COUNT; i++) {
        device_drop(w, &w->devices->all[i], 0);
    }
}

/* A server wakes with messages of QoS 2 that their sensors have finished elsewhere, and still has its routes. The next
 * messages have the same ids. */
static void late_publishes(struct world *w)
{
    struct devices *d = w->devices;
    for (uint32_t i = 0; i < 4 && !w->seed.failed; i++) {
        await_clients(w, 20 * SECOND, "the sensors' last messages");
        d->calm = d->shunned = true;
        d->faulty = host_of_a_sensor(w);
        take_leads_from(w, d->faulty);
        sim_host_fault(&w->hosts, d->faulty, FAULT_PAUSE, 3500 * MS);
        publish_exactly(w);
        live(w, STEP_NS, false);
        move_sensors(w);
        live(w, 5 * SECOND, false);
        move_sensors(w);
        await_clients(w, 20 * SECOND, "a pause");
        d->calm = d->shunned = false;
        publish_exactly(w);
    }
    await_clients(w, 20 * SECOND, "the sensors' last messages");
}

/* Some of its sensors end with it, and the others move. */
static void dead_server(struct world *w)
{
    struct devices *d = w->devices;
    const uint32_t host = host_of_a_sensor(w);
    const enum sim_fault how = sim_fault_draw_end(&w->seed);
    d->calm = true;
    d->faulty = host;
    sim_host_fault(&w->hosts, host, how, seed_chance(&w->seed, 300) ? 0 : UINT64_MAX);
    for (uint32_t i = 0; i < SENSOR_COUNT; i++) {
        struct device *sensor = &d->all[i];
        if (sensor->host == host && seed_chance(&w->seed, 700)) {
            device_drop(w, sensor, UINT64_MAX);
            (void)snprintf(sensor->status, sizeof(sensor->status), "off #%u;", sensor->will);
            ledger_expect(w, sensor->will, d->all[READER_EXACT].target, PROMISE_EXACTLY_ONCE);
            ledger_acknowledge(w, sensor->will);
        }
    }
    live(w, 2 * SECOND, true);
    await_clients(w, WILLS_NS, "a server's end");
    d->calm = false;
    for (uint32_t i = 0; i < SENSOR_COUNT; i++) {
        d->all[i].away_ns = 0;
    }
}

/* The others take it for dead. Its clients that have nothing to store do not notice. */
static void cut_off(struct world *w)
{
    const uint32_t host = host_of_a_sensor(w);
    sim_links_set(&w->hosts, host, 0, w->server_count, SIM_LINK_CUT);
    live(w, (12 + seed_below(&w->seed, 10)) * SECOND, false);
}

/* A reader returns to a backlog, and replaces its subscription by one with QoS 0. */
static void lowered_qos(struct world *w)
{
    struct devices *d = w->devices;
    struct device *reader = &d->all[READER_LEAST];
    d->stay = true;
    device_drop(w, reader, 3 * SECOND);
    live(w, 2 * SECOND, true);
    reader->lowered = true;
    reader->subscribed = false;
    await_clients(w, 20 * SECOND, "a SUBSCRIBE with QoS 0");
    reader->lowered = reader->subscribed = false;
    device_drop(w, reader, 0);
    await_clients(w, 20 * SECOND, "a SUBSCRIBE with QoS 1");
    d->stay = false;
}

void devices_scenario(struct world *w, uint64_t number)
{
    static void (*const scenarios[])(struct world *w) = {
        step_downs, late_publishes, dead_server, long_pauses, cut_off, lowered_qos
    };
    /* No promise may depend on the duplicate window. */
    static const char config[] =
        "{\"name\":\"$MQTT_msgs\",\"subjects\":[\"$MQTT.msgs.>\"],\"num_replicas\":3,"
        "\"retention\":\"interest\",\"allow_msg_ttl\":true,\"duplicate_window\":100000000}";
    sim_client_say(&w->servers[0].client,
                   "PUB $JS.API.STREAM.UPDATE.$MQTT_msgs nobody %zu\r\n%s\r\n", sizeof(config) - 1,
                   config);
    live(w, SECOND / 2, false);
    for (uint32_t i = 0; i < w->server_count; i++) {
        const struct rb_js_stream *replica = check_replica(w, i, "$MQTT_msgs");
        if (replica != NULL && rb_js_stream_leads(replica) &&
            replica->config->duplicate_window > (int64_t)SECOND) {
            seed_fail(&w->seed, "the duplicate window is not shortened");
        }
    }
    scenarios[number % (sizeof(scenarios) / sizeof(scenarios[0]))](w);
    w->devices->step_down = true;
}
