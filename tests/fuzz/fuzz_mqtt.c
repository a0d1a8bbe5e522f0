/* fuzz_mqtt.c - the input as MQTT packets of both versions, as a topic, a subject, a block of headers
 * and a Sparkplug message. What is converted must be valid, and come back as it was. */
#include "base/varint.h"
#include "ringbus/check.h"
#include "mqtt/wire/message.h"
#include "mqtt/wire/sparkplug.h"
#include "mqtt/wire/topic.h"
#include "proto/subject.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_topic(struct rb_slice topic)
{
    uint8_t bytes[RB_MQTT_SUBJECT_MAX], back[RB_MQTT_TOPIC_MAX];
    const struct rb_slice subject = rb_mqtt_subject_of(topic, false, bytes);
    if (subject.len > 0) {
        rb_assert(rb_subject_valid_literal(subject));
        rb_assert(rb_slice_equal(rb_mqtt_topic_of(subject, back),
                                 rb_mqtt_is_text(topic) ? topic : RB_S("")));
        (void)rb_sparkplug_kind(subject);
    }
}

static void check_filter(struct rb_slice filter)
{
    uint8_t bytes[RB_MQTT_SUBJECT_MAX];
    struct rb_slice group;
    if (rb_mqtt_take_group(&filter, &group) && filter.len > 0) {
        const struct rb_slice subject = rb_mqtt_subject_of(filter, true, bytes);
        const bool wild = memchr(filter.ptr, '+', filter.len) != NULL ||
                          memchr(filter.ptr, '#', filter.len) != NULL;
        rb_assert(subject.len == 0 ||
                  (rb_subject_valid(subject) && rb_subject_has_wildcard(subject) == wild));
    }
}

static void check_subject(struct rb_slice subject)
{
    uint8_t bytes[RB_MQTT_TOPIC_MAX];
    const struct rb_slice topic = rb_mqtt_topic_of(subject, bytes);
    rb_assert(rb_mqtt_is_text(topic) && memchr(topic.ptr, '+', topic.len) == NULL &&
              memchr(topic.ptr, '#', topic.len) == NULL);
}

/* Any headers give properties that a PUBLISH may have. */
static void check_header(struct rb_slice header, bool stored)
{
    struct rb_out properties = { 0 }, bytes = { 0 };
    struct rb_mqtt_packet packet;
    uint8_t head[16] = { RB_MQTT_PUBLISH << 4 };
    rb_assert(rb_mqtt_read_facts(header).qos <= 2);
    rb_mqtt_write_properties(&properties, header, stored);
    uint8_t *at = rb_varint_put(head + 1, 3 + rb_mqtt_varint_len(properties.len) + properties.len);
    at = rb_varint_put(mempcpy(at, "\0\1t", 3), properties.len);
    rb_out_put(&bytes, rb_slice_of(head, (size_t)(at - head)));
    rb_out_put(&bytes, rb_out_slice(&properties));
    rb_assert(rb_mqtt_read_packet(rb_out_slice(&bytes), RB_MQTT_V5, &packet).why == NULL);
    rb_out_deinit(&bytes);
    rb_out_deinit(&properties);
}

/* Takes the next property that travels as a header of its own. */
static bool next_carried(struct rb_slice *rest, struct rb_mqtt_property *ret_one)
{
    while (rb_mqtt_property_next(rest, ret_one)) {
        if (ret_one->id == RB_MQTT_P_PAYLOAD_FORMAT || ret_one->id == RB_MQTT_P_CONTENT_TYPE ||
            ret_one->id == RB_MQTT_P_CORRELATION || ret_one->id == RB_MQTT_P_USER) {
            return true;
        }
    }
    return false;
}

static void check_message(const struct rb_mqtt_packet *packet)
{
    uint8_t reply[RB_MQTT_SUBJECT_MAX];
    const struct rb_mqtt_facts facts = {
        .qos = packet->qos,
        .retain = packet->retain,
        .expires_ms = packet->properties.message_expiry_s,
        .reply = rb_mqtt_subject_of(packet->properties.response_topic, false, reply),
    };
    struct rb_out header = { 0 }, properties = { 0 };
    struct rb_slice sent = packet->properties.bytes;
    check_topic(packet->topic);
    rb_mqtt_write_header(&header, &facts, sent);
    const struct rb_mqtt_facts read = rb_mqtt_read_facts(rb_out_slice(&header));
    rb_assert(read.qos == facts.qos && read.retain == facts.retain && read.session.len == 0 &&
              read.expires_ms == facts.expires_ms && rb_slice_equal(read.reply, facts.reply));
    /* No property becomes a header that JetStream obeys, or ends the block. */
    rb_assert(memmem(header.bytes, header.len, "\nNats-", 6) == NULL);
    rb_assert(memmem(header.bytes, header.len, "\r\n\r\n", 4) == header.bytes + header.len - 4);
    rb_mqtt_write_properties(&properties, rb_out_slice(&header), true);
    struct rb_slice back = rb_out_slice(&properties);
    for (struct rb_mqtt_property one, other; next_carried(&sent, &one);) {
        rb_assert(rb_mqtt_property_next(&back, &other));
        rb_assert(one.id == other.id && one.number == other.number &&
                  rb_slice_equal(one.name, other.name) && rb_slice_equal(one.value, other.value));
    }
    rb_assert(back.len == 0);
    rb_out_deinit(&properties);
    rb_out_deinit(&header);
}

static void check_packet(struct rb_slice bytes, uint8_t version)
{
    struct rb_mqtt_packet packet;
    const struct rb_mqtt_fault fault = rb_mqtt_read_packet(bytes, version, &packet);
    if (fault.why != NULL) {
        rb_assert(fault.code > RB_MQTT_FAILED);
    } else if (packet.type == RB_MQTT_PUBLISH) {
        rb_assert(packet.qos <= 2 && (packet.id != 0) == (packet.qos > 0));
        check_message(&packet);
    } else if (packet.type == RB_MQTT_SUBSCRIBE || packet.type == RB_MQTT_UNSUBSCRIBE) {
        uint8_t options = 0, *ret_options = packet.type == RB_MQTT_SUBSCRIBE ? &options : NULL;
        uint32_t count = 0;
        for (struct rb_slice filter; rb_mqtt_filter_next(&packet.payload, &filter, ret_options);
             count++) {
            rb_assert(filter.len > 0 && (options & RB_MQTT_O_QOS) <= 2);
            check_filter(filter);
        }
        rb_assert(count == packet.filter_count && count > 0);
    }
}

static void check_connect(struct rb_slice bytes)
{
    struct rb_mqtt_connect connect;
    const struct rb_mqtt_fault fault = rb_mqtt_read_connect(bytes, &connect);
    rb_assert(connect.version == RB_MQTT_V311 || connect.version == RB_MQTT_V5);
    rb_assert(fault.why == NULL ? rb_mqtt_is_text(connect.client_id) : fault.code > RB_MQTT_FAILED);
    if (fault.why == NULL && connect.has_will) {
        check_message(&connect.will);
    }
}

/* A second stamp replaces the first. */
static void check_stamp(struct rb_slice body)
{
    struct rb_out first = { 0 }, second = { 0 }, direct = { 0 };
    if (rb_sparkplug_stamp(&first, body, UINT64_MAX)) {
        rb_assert(rb_sparkplug_stamp(&second, rb_out_slice(&first), 7));
        rb_assert(rb_sparkplug_stamp(&direct, body, 7));
        rb_assert(rb_slice_equal(rb_out_slice(&second), rb_out_slice(&direct)));
    }
    rb_out_deinit(&direct);
    rb_out_deinit(&second);
    rb_out_deinit(&first);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct rb_slice input = size == 0 ? RB_S("") : rb_slice_of(data, size);
    check_topic(input);
    check_filter(input);
    check_subject(input);
    check_header(input, false);
    check_header(input, true);
    check_stamp(input);
    for (size_t len; (len = rb_mqtt_packet_size(input)) != 0 && len <= input.len;) {
        const struct rb_slice bytes = rb_slice_of(input.ptr, len);
        if (bytes.ptr[0] >> 4 == RB_MQTT_CONNECT) {
            check_connect(bytes);
        }
        check_packet(bytes, RB_MQTT_V311);
        check_packet(bytes, RB_MQTT_V5);
        input = rb_slice_of(input.ptr + len, input.len - len);
    }
    return 0;
}
