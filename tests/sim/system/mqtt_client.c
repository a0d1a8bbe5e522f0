/* mqtt_client.c - see mqtt_client.h. */
#include "mqtt_client.h"

#include <stdio.h>
#include <string.h>

#include "ringbus/check.h"

#define BODY_MAX 127

static void put_id(struct rb_writer *writer, uint16_t id)
{
    rb_write_u8(writer, (uint8_t)(id >> 8));
    rb_write_u8(writer, (uint8_t)id);
}

static void put_text(struct rb_writer *writer, const char *text)
{
    put_id(writer, (uint16_t)strlen(text));
    rb_write_slice(writer, rb_slice_text(text));
}

static void put_properties(const struct mqtt_client *client, struct rb_writer *writer,
                           struct rb_slice properties)
{
    if (client->five) {
        rb_write_u8(writer, (uint8_t)properties.len);
        rb_write_slice(writer, properties);
    }
}

static void send_packet(struct mqtt_client *client, uint32_t first, const struct rb_writer *body)
{
    const size_t len = rb_writer_len(body);
    uint8_t bytes[2 + BODY_MAX] = { (uint8_t)first, (uint8_t)len };
    rb_assert(body->ok);
    memcpy(bytes + 2, body->at - len, len);
    sim_client_send(&client->conn, rb_slice_of(bytes, 2 + len));
}

bool mqtt_connect(struct world *w, struct mqtt_client *client, uint32_t host, const char *name,
                  bool clean, const struct mqtt_packet *will)
{
    const struct rb_slice lasts = RB_S("\x11\0\1\0\0\x21\0\x08"); /* 18 hours; 8 under way */
    uint8_t bytes[BODY_MAX];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    client->conn = (struct sim_client){ .seed = &w->seed, .index = HOSTS_MAX + 2 };
    if (!w->servers[host].node.listens ||
        !sim_client_dial(&client->conn, w->net, host, MQTT_PORT)) {
        return false;
    }
    put_text(&writer, "MQTT");
    rb_write_u8(&writer, client->five ? 5 : 4);
    rb_write_u8(&writer, (uint8_t)(0xc0 | clean << 1 |
                                   (will == NULL ? 0 : 4 | will->qos << 3 | will->retain << 5)));
    put_id(&writer, 0); /* no keep alive */
    put_properties(client, &writer, clean ? RB_S("") : lasts);
    put_text(&writer, name);
    if (will != NULL) {
        put_properties(client, &writer, RB_S(""));
        put_text(&writer, will->topic);
        put_text(&writer, will->body);
    }
    put_text(&writer, "user");
    put_text(&writer, "secret");
    send_packet(client, MQTT_CONNECT << 4, &writer);
    return true;
}

void mqtt_publish(struct mqtt_client *client, const struct mqtt_packet *message)
{
    uint8_t bytes[BODY_MAX];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    put_text(&writer, message->topic);
    if (message->qos > 0) {
        put_id(&writer, message->id);
    }
    put_properties(client, &writer, RB_S(""));
    rb_write_slice(&writer, rb_slice_text(message->body));
    send_packet(
        client,
        (uint32_t)(MQTT_PUBLISH << 4 | message->dup << 3 | message->qos << 1 | message->retain),
        &writer);
}

void mqtt_subscribe(struct mqtt_client *client, const char *filter, uint8_t qos)
{
    uint8_t bytes[BODY_MAX];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    put_id(&writer, UINT16_MAX);
    put_properties(client, &writer, RB_S(""));
    put_text(&writer, filter);
    rb_write_u8(&writer, qos);
    send_packet(client, MQTT_SUBSCRIBE << 4 | 2, &writer);
}

void mqtt_say(struct mqtt_client *client, enum mqtt_type type, uint16_t id)
{
    uint8_t bytes[2];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    if (id != 0) {
        put_id(&writer, id);
    }
    send_packet(client, type << 4 | (type == MQTT_PUBREL ? 2 : 0), &writer);
}

static uint16_t take_id(struct rb_reader *reader)
{
    const uint8_t high = rb_read_u8(reader);
    return (uint16_t)(high << 8 | rb_read_u8(reader));
}

static struct mqtt_packet decode(const struct mqtt_client *client, struct rb_slice body)
{
    const uint8_t first = client->conn.in[0];
    struct mqtt_packet packet = { .type = first >> 4 };
    struct rb_reader reader = rb_reader_over(body);
    if (packet.type == MQTT_PUBLISH) {
        const struct rb_slice topic = rb_read_slice(&reader, take_id(&reader));
        packet.dup = (first & 8) != 0;
        packet.qos = first >> 1 & 3;
        packet.retain = (first & 1) != 0;
        packet.id = packet.qos > 0 ? take_id(&reader) : 0;
        (void)rb_read_slice(&reader, client->five ? rb_read_u8(&reader) : 0);
        rb_assert(rb_reader_ok(&reader));
        (void)snprintf(packet.topic, sizeof(packet.topic), "%.*s", RB_S_ARG(topic));
        (void)snprintf(packet.body, sizeof(packet.body), "%.*s",
                       (int)(body.ptr + body.len - reader.at), (const char *)reader.at);
    } else if (packet.type == MQTT_CONNACK) {
        packet.present = rb_read_u8(&reader) != 0;
        packet.code = rb_read_u8(&reader);
    } else {
        packet.id = take_id(&reader);
        packet.code = body.len > 2 ? body.ptr[body.len - 1] : 0;
    }
    return packet;
}

bool mqtt_read(struct mqtt_client *client, struct mqtt_packet *ret_packet)
{
    (void)sim_client_receive(&client->conn, 256 - client->conn.in_len);
    if (client->conn.in_len < 2 || client->conn.in_len < 2u + client->conn.in[1]) {
        return false;
    }
    const uint32_t len = client->conn.in[1];
    rb_assert(len <= BODY_MAX);
    *ret_packet = decode(client, rb_slice_of(client->conn.in + 2, len));
    sim_client_consume(&client->conn, 2 + len);
    return true;
}
