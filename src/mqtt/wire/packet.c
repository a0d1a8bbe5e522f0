/* packet.c - see packet.h. The first fault stays, and every read after it yields nothing. */
#include "mqtt/wire/packet.h"

#include "base/utf8.h"
#include "json/write.h"

struct packet_reader {
    struct rb_slice rest;
    uint8_t version;
    struct rb_mqtt_fault fault;
};

static void require(struct packet_reader *in, bool holds, uint8_t code, const char *why)
{
    if (!holds && in->fault.why == NULL) {
        in->fault = (struct rb_mqtt_fault){ code, why };
        in->rest.len = 0;
    }
}

static struct rb_slice read_bytes(struct packet_reader *in, size_t len)
{
    require(in, len <= in->rest.len, RB_MQTT_MALFORMED, "a field goes beyond the packet");
    const struct rb_slice bytes = rb_slice_of(in->rest.ptr, in->fault.why == NULL ? len : 0);
    in->rest = rb_slice_of(bytes.ptr + bytes.len, in->rest.len - bytes.len);
    return bytes;
}

static uint32_t read_number(struct packet_reader *in, size_t len)
{
    const struct rb_slice bytes = read_bytes(in, len);
    uint32_t value = 0;
    for (size_t i = 0; i < bytes.len; i++) {
        value = value << 8 | bytes.ptr[i];
    }
    return value;
}

static uint32_t read_varint(struct packet_reader *in)
{
    uint32_t value = 0, byte = 0x80, count = 0;
    for (; count < 4 && byte >= 0x80; count++) {
        byte = read_number(in, 1);
        value |= (byte & 0x7f) << 7 * count;
    }
    require(in, byte < 0x80, RB_MQTT_MALFORMED, "a variable byte integer has more than 4 bytes");
    require(in, in->version != RB_MQTT_V5 || count == rb_mqtt_varint_len(value), RB_MQTT_MALFORMED,
            "a variable byte integer has needless bytes");
    return value;
}

static struct rb_slice read_binary(struct packet_reader *in)
{
    return read_bytes(in, read_number(in, 2));
}

bool rb_mqtt_is_text(struct rb_slice text)
{
    for (size_t at = 0; at < text.len; at++) {
        if ((int8_t)text.ptr[at] > 0) {
            continue;
        }
        const size_t len = text.ptr[at] == 0 ? 0 : rb_utf8_len(text.ptr + at, text.len - at);
        if (len == 0) {
            return false;
        }
        at += len - 1;
    }
    return text.len <= UINT16_MAX;
}

static struct rb_slice read_text(struct packet_reader *in)
{
    const struct rb_slice text = read_binary(in);
    require(in, rb_mqtt_is_text(text), RB_MQTT_MALFORMED, "a string is not UTF-8, or has U+0000");
    return text;
}

/* Properties */

enum property_form { UNKNOWN, FLAG, TWO_BYTES, FOUR_BYTES, VARINT, TEXT, BINARY, PAIR };

/* Where a client may send a property. */
enum {
    IN_WILL = 1 << RB_MQTT_NO_PACKET,
    IN_CONNECT = 1 << RB_MQTT_CONNECT,
    IN_PUBLISH = 1 << RB_MQTT_PUBLISH,
    IN_SUBSCRIBE = 1 << RB_MQTT_SUBSCRIBE,
    IN_DISCONNECT = 1 << RB_MQTT_DISCONNECT,
    IN_MESSAGE = IN_WILL | IN_PUBLISH,
    IN_ACK = 1 << RB_MQTT_PUBACK | 1 << RB_MQTT_PUBREC | 1 << RB_MQTT_PUBREL | 1 << RB_MQTT_PUBCOMP,
};

static const struct property_rule {
    uint8_t form;
    uint16_t places;
    bool positive;
} rules[RB_MQTT_P_COUNT] = {
    [RB_MQTT_P_PAYLOAD_FORMAT] = { FLAG, IN_MESSAGE },
    [RB_MQTT_P_MESSAGE_EXPIRY] = { FOUR_BYTES, IN_MESSAGE },
    [RB_MQTT_P_CONTENT_TYPE] = { TEXT, IN_MESSAGE },
    [RB_MQTT_P_RESPONSE_TOPIC] = { TEXT, IN_MESSAGE },
    [RB_MQTT_P_CORRELATION] = { BINARY, IN_MESSAGE },
    [RB_MQTT_P_SUBSCRIPTION_ID] = { VARINT, IN_SUBSCRIBE | IN_PUBLISH, true },
    [RB_MQTT_P_SESSION_EXPIRY] = { FOUR_BYTES, IN_CONNECT | IN_DISCONNECT },
    [RB_MQTT_P_AUTH_METHOD] = { TEXT, IN_CONNECT },
    [RB_MQTT_P_AUTH_DATA] = { BINARY, IN_CONNECT },
    [RB_MQTT_P_PROBLEM_INFO] = { FLAG, IN_CONNECT },
    [RB_MQTT_P_WILL_DELAY] = { FOUR_BYTES, IN_WILL },
    [RB_MQTT_P_RESPONSE_INFO] = { FLAG, IN_CONNECT },
    [RB_MQTT_P_SERVER_REFERENCE] = { TEXT, IN_DISCONNECT },
    [RB_MQTT_P_REASON] = { TEXT, IN_ACK | IN_DISCONNECT },
    [RB_MQTT_P_RECEIVE_MAX] = { TWO_BYTES, IN_CONNECT, true },
    [RB_MQTT_P_ALIAS_MAX] = { TWO_BYTES, IN_CONNECT },
    [RB_MQTT_P_ALIAS] = { TWO_BYTES, IN_PUBLISH },
    [RB_MQTT_P_USER] = { PAIR, UINT16_MAX },
    [RB_MQTT_P_PACKET_MAX] = { FOUR_BYTES, IN_CONNECT, true },
};

static struct rb_mqtt_property read_property(struct packet_reader *in)
{
    const uint32_t id = read_number(in, 1);
    struct rb_mqtt_property property = { .id = id < RB_MQTT_P_COUNT ? (uint8_t)id : 0 };
    switch ((enum property_form)rules[property.id].form) {
    case UNKNOWN:
        break;
    case FLAG:
        property.number = read_number(in, 1);
        require(in, property.number <= 1, RB_MQTT_PROTOCOL_ERROR, "a property is neither 0 nor 1");
        break;
    case TWO_BYTES:
        property.number = read_number(in, 2);
        break;
    case FOUR_BYTES:
        property.number = read_number(in, 4);
        break;
    case VARINT:
        property.number = read_varint(in);
        break;
    case PAIR:
        property.name = read_text(in);
        property.value = read_text(in);
        break;
    case TEXT:
        property.value = read_text(in);
        break;
    case BINARY:
        property.value = read_binary(in);
        break;
    }
    return property;
}

bool rb_mqtt_property_next(struct rb_slice *rest, struct rb_mqtt_property *ret_property)
{
    if (rest->len == 0) {
        return false;
    }
    struct packet_reader in = { .rest = *rest, .version = RB_MQTT_V5 };
    *ret_property = read_property(&in);
    *rest = in.rest;
    return true;
}

static void keep_property(struct rb_mqtt_properties *all, const struct rb_mqtt_property *one)
{
    uint32_t *const numbers[RB_MQTT_P_COUNT] = {
        [RB_MQTT_P_MESSAGE_EXPIRY] = &all->message_expiry_s,
        [RB_MQTT_P_SESSION_EXPIRY] = &all->session_expiry_s,
        [RB_MQTT_P_WILL_DELAY] = &all->will_delay_s,
        [RB_MQTT_P_SUBSCRIPTION_ID] = &all->subscription_id,
        [RB_MQTT_P_RECEIVE_MAX] = &all->receive_max,
        [RB_MQTT_P_ALIAS] = &all->alias,
        [RB_MQTT_P_PACKET_MAX] = &all->packet_max,
    };
    all->given |= UINT64_C(1) << one->id;
    if (numbers[one->id] != NULL) {
        *numbers[one->id] = one->number;
    } else if (one->id == RB_MQTT_P_RESPONSE_TOPIC) {
        all->response_topic = one->value;
    }
}

static void read_properties(struct packet_reader *in, uint32_t place,
                            struct rb_mqtt_properties *all)
{
    if (in->version != RB_MQTT_V5) {
        return;
    }
    all->bytes = read_bytes(in, read_varint(in));
    struct packet_reader list = { .rest = all->bytes, .version = RB_MQTT_V5 };
    while (list.rest.len > 0) {
        const struct rb_mqtt_property one = read_property(&list);
        const struct property_rule *rule = &rules[one.id];
        require(&list, (rule->places & place) != 0, RB_MQTT_MALFORMED,
                "a property is unknown, or not for this packet");
        require(&list, one.id == RB_MQTT_P_USER || !rb_mqtt_has(all, one.id),
                RB_MQTT_PROTOCOL_ERROR, "a property is repeated");
        require(&list, !rule->positive || one.number > 0, RB_MQTT_PROTOCOL_ERROR,
                "a property that must be positive is 0");
        keep_property(all, &one);
    }
    require(in, list.fault.why == NULL, list.fault.code, list.fault.why);
}

/* Packets */

size_t rb_mqtt_packet_size(struct rb_slice bytes)
{
    size_t len = 0;
    for (size_t at = 1; at < bytes.len && at < RB_MQTT_HEAD_MAX; at++) {
        len |= (size_t)(bytes.ptr[at] & 0x7f) << 7 * (at - 1);
        if (bytes.ptr[at] < 0x80) {
            return at + 1 + len;
        }
    }
    return bytes.len < RB_MQTT_HEAD_MAX ? 0 : SIZE_MAX;
}

static void require_end(struct packet_reader *in)
{
    require(in, in->rest.len == 0, RB_MQTT_MALFORMED, "bytes follow the last field");
}

static void read_protocol(struct packet_reader *in, struct rb_mqtt_connect *connect)
{
    const struct rb_slice name = read_binary(in);
    const uint32_t byte = read_number(in, 1), level = byte & 0x7f;
    connect->old = rb_slice_equal(name, RB_S("MQIsdp"));
    connect->bridge = byte != level && level != RB_MQTT_V5; /* which has options for that */
    require(in, connect->old || rb_slice_equal(name, RB_S("MQTT")), RB_MQTT_MALFORMED,
            "the protocol's name is not MQTT");
    require(in, connect->old ? level == RB_MQTT_V31 : level == RB_MQTT_V311 || level == RB_MQTT_V5,
            RB_MQTT_BAD_VERSION, "only the versions 3.1, 3.1.1 and 5 are supported");
    in->version = connect->version =
        in->fault.why == NULL && level == RB_MQTT_V5 ? RB_MQTT_V5 : RB_MQTT_V311;
}

struct rb_mqtt_fault rb_mqtt_read_connect(struct rb_slice bytes,
                                          struct rb_mqtt_connect *ret_connect)
{
    enum { RESERVED = 1, CLEAN = 2, WILL = 4, WILL_RETAIN = 32, PASSWORD = 64, USER = 128 };
    struct rb_mqtt_connect *connect = ret_connect;
    struct rb_mqtt_packet *will = &connect->will;
    struct packet_reader in = { .rest = bytes };
    *connect = (struct rb_mqtt_connect){ 0 };
    const uint32_t first = read_number(&in, 1);
    const uint32_t len = read_varint(&in);
    const size_t head_len = bytes.len - in.rest.len;
    read_protocol(&in, connect);
    const bool v5 = connect->version == RB_MQTT_V5;
    const uint32_t flags = read_number(&in, 1);
    require(&in, !v5 || head_len == 1 + rb_mqtt_varint_len(len), RB_MQTT_MALFORMED,
            "a variable byte integer has needless bytes");
    require(&in, (first & 15) == 0 && (flags & RESERVED) == 0, RB_MQTT_MALFORMED,
            "reserved flags are wrong");
    connect->clean = (flags & CLEAN) != 0;
    connect->has_will = (flags & WILL) != 0;
    will->qos = (uint8_t)(flags >> 3 & 3);
    will->retain = (flags & WILL_RETAIN) != 0;
    require(&in, connect->has_will ? will->qos < 3 : will->qos == 0 && !will->retain,
            RB_MQTT_MALFORMED, "the flags of the will are wrong");
    require(&in, v5 || (flags & (USER | PASSWORD)) != PASSWORD, RB_MQTT_MALFORMED,
            "a password needs a user name");
    connect->keep_alive_s = (uint16_t)read_number(&in, 2);
    read_properties(&in, IN_CONNECT, &connect->properties);
    connect->client_id = read_binary(&in);
    require(&in, rb_mqtt_is_text(connect->client_id),
            v5 ? RB_MQTT_MALFORMED : RB_MQTT_BAD_CLIENT_ID,
            "the client id is not UTF-8, or has U+0000");
    require(&in, v5 || connect->clean || connect->client_id.len > 0, RB_MQTT_BAD_CLIENT_ID,
            "an empty client id needs a clean session");
    require(&in, !connect->old || connect->client_id.len > 0, RB_MQTT_BAD_CLIENT_ID,
            "version 3.1 needs a client id");
    if (connect->has_will) {
        read_properties(&in, IN_WILL, &will->properties);
        will->topic = read_text(&in);
        will->payload = read_binary(&in);
    }
    if ((flags & USER) != 0) {
        connect->user = read_binary(&in);
        require(&in, rb_mqtt_is_text(connect->user) && (v5 || connect->user.len > 0),
                v5 ? RB_MQTT_MALFORMED : RB_MQTT_BAD_USER, "the user name is empty or not UTF-8");
    }
    if ((flags & PASSWORD) != 0) {
        connect->password = read_binary(&in);
    }
    require_end(&in);
    require(&in, !rb_mqtt_has(&connect->properties, RB_MQTT_P_AUTH_METHOD), RB_MQTT_BAD_AUTH_METHOD,
            "enhanced authentication is not supported");
    require(&in, !rb_mqtt_has(&connect->properties, RB_MQTT_P_AUTH_DATA), RB_MQTT_PROTOCOL_ERROR,
            "authentication data needs a method");
    return in.fault;
}

static void read_id(struct packet_reader *in, struct rb_mqtt_packet *packet)
{
    packet->id = (uint16_t)read_number(in, 2);
    require(in, packet->id != 0, RB_MQTT_PROTOCOL_ERROR, "the packet identifier is 0");
}

static void read_publish(struct packet_reader *in, uint32_t flags, struct rb_mqtt_packet *packet)
{
    packet->qos = (uint8_t)(flags >> 1 & 3);
    packet->retain = (flags & 1) != 0;
    require(in, packet->qos < 3, RB_MQTT_MALFORMED, "the QoS is 3");
    /* 3.1.1 forbids it as well, but nats-server takes it. */
    require(in, in->version != RB_MQTT_V5 || packet->qos > 0 || flags < 8, RB_MQTT_MALFORMED,
            "DUP is set with QoS 0");
    packet->topic = read_text(in);
    if (packet->qos > 0) {
        read_id(in, packet);
    }
    read_properties(in, IN_PUBLISH, &packet->properties);
    require(in, packet->properties.subscription_id == 0, RB_MQTT_PROTOCOL_ERROR,
            "only a server may name a subscription identifier");
    require(in, packet->topic.len > 0 || rb_mqtt_has(&packet->properties, RB_MQTT_P_ALIAS),
            RB_MQTT_PROTOCOL_ERROR, "the topic is empty");
    packet->payload = read_bytes(in, in->rest.len);
}

/* Both the code and the properties may be left out. */
static void read_reason(struct packet_reader *in, struct rb_mqtt_packet *packet)
{
    if (in->version == RB_MQTT_V5 && in->rest.len > 0) {
        packet->code = (uint8_t)read_number(in, 1);
    }
    if (in->rest.len > 0) {
        read_properties(in, 1u << packet->type, &packet->properties);
    }
}

static void check_options(struct packet_reader *in, struct rb_slice filter, uint32_t options)
{
    const uint32_t handling = RB_MQTT_O_RETAINED_IF_NEW | RB_MQTT_O_NO_RETAINED;
    require(in, options <= (in->version == RB_MQTT_V5 ? 0x3f : RB_MQTT_O_QOS), RB_MQTT_MALFORMED,
            "reserved bits of a subscription are set");
    require(in, (options & RB_MQTT_O_QOS) < 3 && (options & handling) != handling,
            RB_MQTT_PROTOCOL_ERROR, "the QoS or the retain handling is 3");
    require(in, (options & RB_MQTT_O_NO_LOCAL) == 0 || !rb_slice_starts(filter, RB_S("$share/")),
            RB_MQTT_PROTOCOL_ERROR, "a shared subscription has No Local");
}

static void read_filters(struct packet_reader *in, struct rb_mqtt_packet *packet)
{
    read_id(in, packet);
    read_properties(in, 1u << packet->type, &packet->properties);
    packet->payload = in->rest;
    require(in, in->rest.len > 0, RB_MQTT_PROTOCOL_ERROR, "there is no topic filter");
    for (; in->rest.len > 0; packet->filter_count++) {
        const struct rb_slice filter = read_text(in);
        require(in, filter.len > 0, RB_MQTT_MALFORMED, "a topic filter is empty");
        if (packet->type == RB_MQTT_SUBSCRIBE) {
            check_options(in, filter, read_number(in, 1));
        }
    }
}

bool rb_mqtt_filter_next(struct rb_slice *rest, struct rb_slice *ret_filter, uint8_t *ret_options)
{
    if (rest->len == 0) {
        return false;
    }
    struct packet_reader in = { .rest = *rest };
    *ret_filter = read_binary(&in);
    if (ret_options != NULL) {
        *ret_options = (uint8_t)read_number(&in, 1);
    }
    *rest = in.rest;
    return true;
}

struct rb_mqtt_fault rb_mqtt_read_packet(struct rb_slice bytes, uint8_t version,
                                         struct rb_mqtt_packet *ret_packet)
{
    struct rb_mqtt_packet *packet = ret_packet;
    struct packet_reader in = { .rest = bytes, .version = version };
    const uint32_t first = read_number(&in, 1), type = first >> 4, flags = first & 15;
    const bool flagged =
        type == RB_MQTT_PUBREL || type == RB_MQTT_SUBSCRIBE || type == RB_MQTT_UNSUBSCRIBE;
    *packet = (struct rb_mqtt_packet){ .type = (uint8_t)type };
    (void)read_varint(&in);
    /* Version 3.1 leaves the flags unused, or sets DUP in them. */
    require(&in, type == RB_MQTT_PUBLISH || version == RB_MQTT_V31 || flags == (flagged ? 2 : 0),
            RB_MQTT_MALFORMED, "reserved flags are wrong");
    switch ((enum rb_mqtt_type)type) {
    case RB_MQTT_PUBLISH:
        read_publish(&in, flags, packet);
        break;
    case RB_MQTT_PUBACK:
    case RB_MQTT_PUBREC:
    case RB_MQTT_PUBREL:
    case RB_MQTT_PUBCOMP:
        read_id(&in, packet);
        read_reason(&in, packet);
        break;
    case RB_MQTT_SUBSCRIBE:
    case RB_MQTT_UNSUBSCRIBE:
        read_filters(&in, packet);
        break;
    case RB_MQTT_DISCONNECT:
        read_reason(&in, packet);
        break;
    case RB_MQTT_PINGREQ:
        break;
    case RB_MQTT_NO_PACKET:
        require(&in, false, RB_MQTT_MALFORMED, "this type is reserved");
        break;
    default:
        require(&in, false, RB_MQTT_PROTOCOL_ERROR, "a connected client may not send this packet");
        break;
    }
    require_end(&in);
    return in.fault;
}

const char *rb_mqtt_type_name(uint8_t type)
{
    static const char *const names[] = {
        "packet type 0", "CONNECT",  "CONNACK",    "PUBLISH", "PUBACK",      "PUBREC",
        "PUBREL",        "PUBCOMP",  "SUBSCRIBE",  "SUBACK",  "UNSUBSCRIBE", "UNSUBACK",
        "PINGREQ",       "PINGRESP", "DISCONNECT", "AUTH",
    };
    return names[type & 15];
}
