/* devices.c - what MQTT clients do, and the rules of devices.h. */
#include "devices.h"

#include <stdio.h>
#include <string.h>

#define PATIENCE_NS (2 * SECOND)
#define CALM_PATIENCE_NS (10 * SECOND) /* with a server that rule 5 is about */
#define PING_NS SECOND
#define LOOK_NS (500 * MS)
#define STATUS_ID 1000
#define ENTRIES_SPARE 2048 /* for wills */

static uint32_t index_of(const struct world *w, const struct device *device)
{
    return (uint32_t)(device - w->devices->all);
}

static bool is_clean(uint32_t index)
{
    return index == SENSOR_COUNT - 1;
}

void devices_begin(struct world *w)
{
    static const char *const names[] = { "the QoS 2 reader", "the QoS 1 reader", "the QoS 0 reader",
                                         "the workers" };
    static struct devices devices;
    memset(&devices, 0, sizeof(devices));
    w->devices = &devices;
    for (uint32_t i = 0; i < DEVICE_COUNT; i++) {
        struct device *device = &devices.all[i];
        device->client.five = seed_chance(&w->seed, 500);
        device->target = i < SENSOR_COUNT  ? 0
                         : i == WORKER_TWO ? devices.all[WORKER_ONE].target
                                           : ledger_target(w, names[i - SENSOR_COUNT]);
    }
    devices.nats_target = ledger_target(w, "the NATS subscriber");
}

void devices_end(struct world *w)
{
    for (uint32_t i = 0; i < DEVICE_COUNT; i++) {
        sim_client_close(&w->devices->all[i].client.conn, true);
    }
    sim_client_close(&w->devices->nats, true);
    w->devices = NULL;
}

/* ---- what clients send ---- */

static bool waits(const struct device *device)
{
    return device->owed_count + device->flight_count > 0;
}

static void await_answer(const struct world *w, struct device *device)
{
    device->heard_ns = waits(device) ? device->heard_ns : w->now_ns;
    device->owed_count++;
}

/* A CONNECT that is carried out late takes the session, as MQTT demands; a reset prevents that. */
void device_drop(struct world *w, struct device *device, uint64_t away_ns)
{
    seed_trace(&w->seed, "d%u leaves n%u", index_of(w, device), device->host);
    sim_client_close(&device->client.conn, !device->accepted);
    device->accepted = false;
    device->owed_count = 0;
    device->away_ns = away_ns == UINT64_MAX ? UINT64_MAX : w->now_ns + away_ns;
}

static void connect_device(struct world *w, struct device *device)
{
    const uint32_t index = index_of(w, device);
    struct mqtt_packet will = { .qos = 2, .retain = true };
    char name[16];
    device->host = seed_below(&w->seed, w->server_count);
    if (!w->servers[device->host].node.listens ||
        (w->devices->shunned && device->host == w->devices->faulty)) {
        return;
    }
    if (index < SENSOR_COUNT) {
        device->will = ledger_open(w);
        ledger_expect(w, device->will, w->devices->all[READER_EXACT].target, PROMISE_AT_MOST_ONCE);
        ledger_expect(w, device->will, w->devices->nats_target, PROMISE_AT_MOST_ONCE);
        (void)snprintf(will.topic, sizeof(will.topic), "status/%u", index);
        (void)snprintf(will.body, sizeof(will.body), "off #%u;", device->will);
    }
    (void)snprintf(name, sizeof(name), "d%u", index);
    if (mqtt_connect(w, &device->client, device->host, name, is_clean(index),
                     index < SENSOR_COUNT ? &will : NULL)) {
        seed_trace(&w->seed, "d%u connects to n%u; its will: %s", index, device->host, will.body);
        device->heard_ns = w->now_ns;
        device->owed_count = 1;
        if (w->devices->step_down && seed_chance(&w->seed, 300)) {
            devices_step_down(w);
        }
    }
}

void device_subscribe(struct world *w, struct device *device)
{
    static const struct {
        enum role role;
        const char *filter;
        uint8_t qos;
    } filters[] = {
        { READER_EXACT, "d/+/a", 2 },        { READER_EXACT, "d/+/b", 2 },
        { READER_EXACT, "d/+/v", 2 },        { READER_EXACT, "status/+", 2 },
        { READER_LEAST, "d/#", 1 },          { READER_LIVE, "d/#", 0 },
        { READER_LIVE, "status/+", 0 },      { WORKER_ONE, "$share/g/d/+/+", 1 },
        { WORKER_TWO, "$share/g/d/+/+", 1 },
    };
    for (size_t i = 0; i < sizeof(filters) / sizeof(filters[0]); i++) {
        if (filters[i].role == index_of(w, device)) {
            await_answer(w, device);
            mqtt_subscribe(&device->client, filters[i].filter,
                           device->lowered ? 0 : filters[i].qos);
        }
    }
}

/* Rule 1. */
static void promise(struct world *w, uint32_t entry, uint8_t qos)
{
    const struct devices *d = w->devices;
    const enum promise least = qos == 0 ? PROMISE_AT_MOST_ONCE : PROMISE_AT_LEAST_ONCE;
    const enum promise live = qos == 1 ? PROMISE_AT_LEAST_ONCE : PROMISE_AT_MOST_ONCE;
    ledger_expect(w, entry, d->all[READER_EXACT].target, qos == 2 ? PROMISE_EXACTLY_ONCE : least);
    ledger_expect(w, entry, d->all[READER_LEAST].target, least);
    ledger_expect(w, entry, d->all[WORKER_ONE].target, least);
    ledger_expect(w, entry, d->all[READER_LIVE].target, live);
    ledger_expect(w, entry, d->nats_target, live);
    ledger_excuse(w, entry, d->all[READER_LIVE].target, "it has QoS 0");
    ledger_excuse(w, entry, d->nats_target, "it has no session");
}

static uint16_t free_id(const struct device *sensor)
{
    uint32_t used = 1;
    for (uint32_t i = 0; i < sensor->flight_count; i++) {
        used |= 1u << sensor->flights[i].message.id;
    }
    return (uint16_t)__builtin_ctz(~used);
}

void device_publish(struct world *w, struct device *sensor, bool exact)
{
    const uint32_t index = index_of(w, sensor),
                   topic = exact ? 0 : seed_below(&w->seed, TOPIC_COUNT);
    const uint32_t entry = ledger_open(w);
    struct mqtt_packet message = { .id = free_id(sensor), .retain = topic == 2 };
    message.qos = (uint8_t)(exact ? 2 : message.retain ? 2 - index % 2 : seed_below(&w->seed, 3));
    (void)snprintf(message.topic, sizeof(message.topic), "d/%u/%c", index, "abv"[topic]);
    (void)snprintf(message.body, sizeof(message.body), "#%u;", entry);
    seed_trace(&w->seed, "d%u publishes %u to %s with QoS %u and id %u", index, entry,
               message.topic, message.qos, message.id);
    w->devices->qos[entry] = message.qos;
    promise(w, entry, message.qos);
    if (message.retain) {
        memcpy(sensor->value, message.body, sizeof(sensor->value));
    }
    if (message.qos > 0) {
        sensor->heard_ns = waits(sensor) ? sensor->heard_ns : w->now_ns;
        sensor->flights[sensor->flight_count++] = (struct flight){ message, entry, false };
    }
    mqtt_publish(&sensor->client, &message);
}

static void remove_flight(struct device *sensor, struct flight *flight)
{
    memmove(flight, flight + 1,
            (size_t)(&sensor->flights[--sensor->flight_count] - flight) * sizeof(*flight));
}

static void resume_sensor(struct world *w, struct device *sensor)
{
    const uint32_t index = index_of(w, sensor);
    struct mqtt_packet on = { .id = STATUS_ID, .qos = index / 2 % 2, .retain = true };
    (void)snprintf(on.topic, sizeof(on.topic), "status/%u", index);
    (void)snprintf(on.body, sizeof(on.body), "on %u", sensor->will);
    memcpy(sensor->status, on.body, sizeof(sensor->status));
    mqtt_publish(&sensor->client, &on);
    for (uint32_t i = 0; i < sensor->flight_count;) {
        struct flight *flight = &sensor->flights[i];
        flight->message.dup = true;
        if (is_clean(index) && flight->message.qos == 2) {
            remove_flight(sensor, flight); /* it has ended with the session */
            continue;
        }
        if (flight->received) {
            mqtt_say(&sensor->client, MQTT_PUBREL, flight->message.id);
        } else {
            mqtt_publish(&sensor->client, &flight->message);
        }
        i++;
    }
}

static bool all_subscribed(const struct devices *d)
{
    for (uint32_t i = SENSOR_COUNT; i < DEVICE_COUNT; i++) {
        if (!d->all[i].subscribed) {
            return false;
        }
    }
    return true;
}

static void step(struct world *w, struct device *device)
{
    struct devices *d = w->devices;
    const uint32_t index = index_of(w, device);
    const uint64_t patience_ns =
        d->calm && device->host != d->faulty ? CALM_PATIENCE_NS : PATIENCE_NS << device->gave_up;
    if (device->client.conn.peer == NULL) {
        if (w->now_ns >= device->away_ns) {
            connect_device(w, device);
        }
    } else if (waits(device) && w->now_ns > device->heard_ns + patience_ns) {
        if (patience_ns == CALM_PATIENCE_NS) { /* rule 5 */
            seed_fail(&w->seed, "the healthy n%u does not answer d%u", device->host, index);
        }
        device->gave_up += !device->accepted && device->gave_up < 2;
        device_drop(w, device, 0);
    } else if (!device->accepted) {
        return;
    } else if (w->load.publishes && !d->stay && seed_chance(&w->seed, 3)) {
        if (seed_chance(&w->seed, 500)) {
            mqtt_say(&device->client, MQTT_DISCONNECT, 0);
        }
        device_drop(w, device, seed_below(&w->seed, 500) * MS);
    } else if (index < SENSOR_COUNT && w->load.publishes && all_subscribed(d) &&
               device->flight_count < FLIGHTS_MAX &&
               w->ledger.entry_count < LEDGER_ENTRIES_MAX - ENTRIES_SPARE &&
               seed_chance(&w->seed, 100)) {
        device_publish(w, device, false);
    } else if (!waits(device) && index == READER_LIVE && w->now_ns >= d->looked_ns + LOOK_NS) {
        d->looked_ns = w->now_ns;
        device_subscribe(w, device);
    } else if (!waits(device) && w->now_ns >= device->heard_ns + PING_NS) {
        await_answer(w, device);
        mqtt_say(&device->client, MQTT_PINGREQ, 0);
    }
}

/* Only the bodies of the ledger have a "#". */
static void hear_nats(struct sim_client *client, const struct sim_op *op)
{
    struct world *w = client->owner;
    if (strchr(op->body, '#') != NULL) {
        ledger_arrive_at(w, (uint32_t)sim_number_after(op->body, "#"), w->devices->nats_target,
                         w->devices->nats_host);
    }
}

void devices_step(struct world *w)
{
    struct devices *d = w->devices;
    for (uint32_t i = 0; i < DEVICE_COUNT; i++) {
        step(w, &d->all[i]);
    }
    if (d->nats.peer == NULL) {
        d->nats = (struct sim_client){
            .seed = &w->seed, .index = HOSTS_MAX + 1, .hear = hear_nats, .owner = w
        };
        d->nats_host = seed_below(&w->seed, w->server_count);
        if (w->servers[d->nats_host].node.listens &&
            sim_client_dial(&d->nats, w->net, d->nats_host, CLIENT_PORT)) {
            sim_client_say(&d->nats,
                           "CONNECT {\"verbose\":false,\"user\":\"user\",\"pass\":\"secret\"}"
                           "\r\nSUB d.> 1\r\nSUB status.* 2\r\n");
        }
    }
}

/* ---- what clients hear ---- */

static void take_connack(struct world *w, struct device *device, const struct mqtt_packet *packet)
{
    const uint32_t index = index_of(w, device);
    if (packet->code != 0) {
        return; /* the server closes the connection */
    }
    if (device->known && packet->present == is_clean(index)) { /* rule 5 */
        seed_fail(&w->seed, "d%u is told that its session is %s", index,
                  packet->present ? "present" : "gone");
    }
    device->accepted = device->known = true;
    device->gave_up = 0;
    if (index < SENSOR_COUNT) {
        resume_sensor(w, device);
    } else if (!device->subscribed || seed_chance(&w->seed, 500)) {
        device_subscribe(w, device);
    }
}

static void take_ack(struct world *w, struct device *sensor, const struct mqtt_packet *packet)
{
    struct flight *flight = sensor->flights;
    while (flight < sensor->flights + sensor->flight_count && flight->message.id != packet->id) {
        flight++;
    }
    if (flight == sensor->flights + sensor->flight_count ||
        (packet->code != 0 && packet->type != MQTT_PUBCOMP)) {
        seed_fail(&w->seed, "d%u gets an answer with id %u and code %u", index_of(w, sensor),
                  packet->id, packet->code);
    } else if (packet->type == MQTT_PUBREC) {
        flight->received = true;
        mqtt_say(&sensor->client, MQTT_PUBREL, packet->id);
    } else {
        ledger_acknowledge(w, flight->entry);
        remove_flight(sensor, flight);
    }
}

/* Rule 3. */
static void take_status(struct world *w, struct device *sensor, const struct mqtt_packet *packet)
{
    uint32_t number;
    if (sscanf(packet->body, "off #%u;", &number) == 1) {
        ledger_arrive(w, number, w->devices->all[READER_EXACT].target);
        if (number < sensor->online) {
            seed_fail(&w->seed, "the will %u of d%u comes after its return", number,
                      index_of(w, sensor));
        }
    } else if (packet->qos > 0 && sscanf(packet->body, "on %u", &number) == 1 &&
               number > sensor->online) {
        sensor->online = number;
    }
}

/* Rule 2. */
static void check_order(struct world *w, struct device *reader, uint32_t sensor, char topic,
                        uint32_t number)
{
    const uint8_t qos = w->devices->qos[number];
    uint32_t *newest = &reader->newest[sensor][topic == 'v' ? 2 : topic == 'b'][qos];
    /* A clean sensor gives up its messages of QoS 2 with the connection. */
    if (qos > 0 && !(qos == 2 && is_clean(sensor)) && number < *newest &&
        !w->ledger.entries[number].targets[reader->target].arrived) {
        seed_fail(&w->seed, "message %u reaches %s after %u", number,
                  w->ledger.names[reader->target], *newest);
    }
    *newest = number > *newest ? number : *newest;
}

static void take_message(struct world *w, struct device *reader, const struct mqtt_packet *packet)
{
    const uint32_t index = index_of(w, reader);
    const bool status = packet->topic[0] == 's';
    uint32_t from, number = 0;
    char topic = 0;
    if (sscanf(packet->topic, "%*[a-z]/%u/%c", &from, &topic) < 1 || from >= SENSOR_COUNT ||
        (!status && (sscanf(packet->body, "#%u;", &number) != 1 || number >= LEDGER_ENTRIES_MAX))) {
        seed_fail(&w->seed, "d%u gets %s at %s", index, packet->body, packet->topic);
        return;
    }
    struct device *sensor = &w->devices->all[from];
    if (packet->retain && index == READER_LIVE) {
        memcpy(status ? sensor->kept_status : sensor->kept_value, packet->body,
               sizeof(packet->body));
    } else if (!packet->retain && status && index == READER_EXACT) {
        take_status(w, sensor, packet);
    } else if (!packet->retain && !status) {
        if (index <= READER_LEAST) {
            check_order(w, reader, from, topic, number);
        }
        if (index <= READER_LIVE && packet->qos == 0) {
            ledger_arrive_at(w, number, reader->target, reader->host);
        } else {
            ledger_arrive(w, number, reader->target);
        }
    }
}

static void take_packet(struct world *w, struct device *device, const struct mqtt_packet *packet)
{
    uint8_t *byte = &device->has_id[packet->id / 8];
    const uint8_t bit = (uint8_t)(1u << packet->id % 8);
    seed_stir(&w->seed, w->now_ns ^ packet->id ^ rb_slice_hash(rb_slice_text(packet->body)));
    seed_trace(&w->seed, "d%u hears type %u, id %u, code %u %s %s%s", index_of(w, device),
               packet->type, packet->id, packet->code, packet->topic, packet->body,
               packet->retain ? " retained" : "");
    if (packet->type == MQTT_PUBLISH) {
        if (packet->qos < 2 || (*byte & bit) == 0) {
            take_message(w, device, packet);
        }
        *byte |= packet->qos == 2 ? bit : 0;
        if (packet->qos > 0) {
            mqtt_say(&device->client, packet->qos == 1 ? MQTT_PUBACK : MQTT_PUBREC, packet->id);
        }
    } else if (packet->type == MQTT_PUBREL) {
        *byte &= (uint8_t)~bit;
        mqtt_say(&device->client, MQTT_PUBCOMP, packet->id);
    } else if (packet->type >= MQTT_PUBACK && packet->type <= MQTT_PUBCOMP) {
        device->heard_ns = w->now_ns;
        if (packet->id != STATUS_ID) {
            take_ack(w, device, packet);
        }
    } else if (packet->type != MQTT_DISCONNECT) {
        device->heard_ns = w->now_ns;
        device->owed_count--;
        if (packet->type == MQTT_CONNACK) {
            take_connack(w, device, packet);
        } else if (packet->type == MQTT_SUBACK && packet->code > 2) {
            seed_fail(&w->seed, "a filter of d%u is refused", index_of(w, device));
        }
        device->subscribed |= packet->type == MQTT_SUBACK && device->owed_count == 0;
    }
}

static bool read_device(struct world *w, struct device *device)
{
    struct devices *d = w->devices;
    struct mqtt_packet packet;
    bool heard = false;
    if (device->client.conn.peer == NULL) {
        return false;
    }
    const bool crashed = w->servers[device->host].node.unreachable;
    for (; !crashed && !w->seed.failed && mqtt_read(&device->client, &packet); heard = true) {
        take_packet(w, device, &packet);
    }
    if (crashed || sim_client_ended(&device->client.conn)) {
        if (d->calm && device->host != d->faulty) { /* rule 5 */
            seed_fail(&w->seed, "the healthy n%u closes d%u", device->host, index_of(w, device));
        }
        device_drop(w, device, 50 * MS);
    }
    return heard;
}

static bool read_nats(struct world *w)
{
    struct devices *d = w->devices;
    if (w->servers[d->nats_host].node.unreachable || sim_client_ended(&d->nats)) {
        sim_client_close(&d->nats, true);
    }
    return sim_client_read(&d->nats, SIM_READ_BYTES);
}

bool devices_turn(struct world *w)
{
    bool heard = read_nats(w);
    for (uint32_t i = 0; i < DEVICE_COUNT; i++) {
        heard |= read_device(w, &w->devices->all[i]);
    }
    return heard;
}

/* Rule 4. */
const char *devices_unfinished(const struct world *w)
{
    static char text[200];
    for (uint32_t i = 0; i < DEVICE_COUNT; i++) {
        const struct device *device = &w->devices->all[i];
        if (device->away_ns != UINT64_MAX && (!device->accepted || device->flight_count > 0)) {
            (void)snprintf(text, sizeof(text), "d%u is not served", i);
            return text;
        }
        if (strcmp(device->status, device->kept_status) != 0 ||
            (device->flight_count == 0 && strcmp(device->value, device->kept_value) != 0)) {
            (void)snprintf(
                text, sizeof(text), "\"%s\" and \"%s\" are retained for d%u, not \"%s\" and \"%s\"",
                device->kept_status, device->kept_value, i, device->status, device->value);
            return text;
        }
    }
    return all_subscribed(w->devices) ? NULL : "a reader has not subscribed";
}
