/* message.c - see message.h.
 *
 * A property that cannot be a header as it is travels percent-encoded. So does one whose name NATS or
 * this module would obey.
 */
#include "mqtt/wire/message.h"

#include "proto/publisher_header.h"

#define H_CONTENT_TYPE "Content-Type"
#define H_ENCODED_TYPE "Nmqtt-Content-Type"
#define H_ENCODED_USER "Nmqtt-Property"
#define H_CORRELATION "Nmqtt-Correlation"
#define H_UTF8 "Nmqtt-Utf8"
#define PLAIN_HEAD "NATS/1.0\r\n" RB_MQTT_H_QOS ":"
#define CRLF RB_S("\r\n")

/* Copies */

static struct rb_slice append(struct rb_writer *writer, struct rb_slice bytes)
{
    const struct rb_slice copy = rb_slice_of(writer->at, bytes.len);
    rb_write_slice(writer, bytes);
    return copy;
}

struct rb_mqtt_message *rb_mqtt_message_copy(struct rb_budget *budget,
                                             const struct rb_mqtt_message *message,
                                             struct rb_slice lines)
{
    rb_assert(lines.len == 0 || message->header_len >= CRLF.len);
    const size_t before = lines.len == 0 ? 0 : message->header_len - CRLF.len;
    const size_t bytes =
        message->subject.len + message->reply.len + message->payload.len + lines.len;
    struct rb_mqtt_message *copy = rb_realloc(budget, NULL, 0, sizeof(*copy) + bytes);
    if (copy == NULL) {
        return NULL;
    }
    struct rb_writer writer = rb_writer_over(copy + 1, bytes);
    copy->subject = append(&writer, message->subject);
    copy->reply = append(&writer, message->reply);
    copy->payload = rb_slice_of(writer.at, message->payload.len + lines.len);
    copy->header_len = message->header_len + (uint32_t)lines.len;
    if (message->payload.len > 0) {
        rb_write_slice(&writer, rb_slice_of(message->payload.ptr, before));
        rb_write_slice(&writer, lines);
        rb_write_slice(&writer,
                       rb_slice_of(message->payload.ptr + before, message->payload.len - before));
    }
    return copy;
}

void rb_mqtt_message_free(struct rb_budget *budget, struct rb_mqtt_message *message)
{
    if (message != NULL) {
        rb_free(budget, message,
                sizeof(*message) + message->subject.len + message->reply.len +
                    message->payload.len);
    }
}

/* From properties to headers */

static bool starts_fold(struct rb_slice text, struct rb_slice prefix)
{
    return text.len >= prefix.len && rb_slice_equal_fold(rb_slice_of(text.ptr, prefix.len), prefix);
}

static bool is_plain_value(struct rb_slice value)
{
    for (size_t at = 0; at < value.len; at++) {
        if (value.ptr[at] < ' ' || value.ptr[at] == 0x7f) {
            return false;
        }
    }
    return value.len == 0 || (value.ptr[0] != ' ' && value.ptr[value.len - 1] != ' ');
}

static bool is_plain_name(struct rb_slice name)
{
    for (size_t at = 0; at < name.len; at++) {
        if (name.ptr[at] <= ' ' || name.ptr[at] >= 0x7f || name.ptr[at] == ':') {
            return false;
        }
    }
    return name.len > 0 && !starts_fold(name, RB_S("Nats-")) &&
           !starts_fold(name, RB_S("Nmqtt-")) && !rb_slice_equal(name, RB_S(H_CONTENT_TYPE));
}

static void put_encoded(struct rb_out *out, struct rb_slice bytes)
{
    static const char digits[] = "0123456789ABCDEF";
    if (!rb_out_reserve(out, 3 * bytes.len)) {
        return;
    }
    for (size_t at = 0; at < bytes.len; at++) {
        const uint8_t byte = bytes.ptr[at];
        if (byte > ' ' && byte < 0x7f && byte != '%' && byte != '=') {
            out->bytes[out->len++] = byte;
        } else {
            out->bytes[out->len++] = '%';
            out->bytes[out->len++] = (uint8_t)digits[byte >> 4];
            out->bytes[out->len++] = (uint8_t)digits[byte & 15];
        }
    }
}

static void put_line(struct rb_out *out, struct rb_slice name, struct rb_slice value)
{
    rb_out_put(out, name);
    rb_out_put(out, RB_S(": "));
    rb_out_put(out, value);
    rb_out_put(out, CRLF);
}

static void put_property(struct rb_out *out, const struct rb_mqtt_property *property)
{
    const bool user = property->id == RB_MQTT_P_USER, type = property->id == RB_MQTT_P_CONTENT_TYPE;
    if (property->id == RB_MQTT_P_PAYLOAD_FORMAT) {
        put_line(out, RB_S(H_UTF8), property->number == 1 ? RB_S("1") : RB_S("0"));
    } else if ((type || (user && is_plain_name(property->name))) &&
               is_plain_value(property->value)) {
        put_line(out, user ? property->name : RB_S(H_CONTENT_TYPE), property->value);
    } else if (user || type || property->id == RB_MQTT_P_CORRELATION) {
        rb_out_put(out, user   ? RB_S(H_ENCODED_USER ": ")
                        : type ? RB_S(H_ENCODED_TYPE ": ")
                               : RB_S(H_CORRELATION ": "));
        if (user) {
            put_encoded(out, property->name);
            rb_out_put(out, RB_S("="));
        }
        put_encoded(out, property->value);
        rb_out_put(out, CRLF);
    }
}

void rb_mqtt_write_header(struct rb_out *out, const struct rb_mqtt_facts *facts,
                          struct rb_slice properties)
{
    uint8_t head[] = PLAIN_HEAD "0\r\n";
    head[sizeof(PLAIN_HEAD) - 1] += facts->qos;
    rb_out_put(out, rb_slice_of(head, sizeof(head) - 1));
    if (facts->retain) {
        put_line(out, RB_S(RB_MQTT_H_RETAIN), RB_S("1"));
    }
    if (facts->reply.len > 0) {
        put_line(out, RB_S(RB_MQTT_H_REPLY), facts->reply);
    }
    if (facts->session.len > 0) {
        put_line(out, RB_S(RB_MQTT_H_SESSION), facts->session);
    }
    if (facts->expires_ms != 0) {
        uint8_t digits[20];
        put_line(out, RB_S(RB_MQTT_H_EXPIRES),
                 rb_slice_of(digits, rb_format_decimal(digits, facts->expires_ms)));
    }
    for (struct rb_mqtt_property one; rb_mqtt_property_next(&properties, &one);) {
        put_property(out, &one);
    }
    rb_out_put(out, CRLF);
}

/* From headers to properties. Any NATS client may have written them. */

/* True for the headers of a message without properties. */
static bool is_plain(struct rb_slice header)
{
    const size_t len = sizeof(PLAIN_HEAD) - 1;
    return header.len == len + 1 + 2 * CRLF.len && memcmp(header.ptr, PLAIN_HEAD, len) == 0;
}

/* Takes the next line that has a colon off *rest. */
static bool next_line(struct rb_slice *rest, struct rb_slice *ret_name, struct rb_slice *ret_value)
{
    for (struct rb_slice line; rb_slice_next_part(rest, '\n', &line);) {
        line.len -= line.len > 0 && line.ptr[line.len - 1] == '\r';
        if (rb_slice_next_part(&line, ':', ret_name) && line.ptr != NULL) {
            while (line.len > 0 && (line.ptr[0] == ' ' || line.ptr[0] == '\t')) {
                line = rb_slice_of(line.ptr + 1, line.len - 1);
            }
            *ret_value = line;
            return true;
        }
    }
    return false;
}

static struct rb_slice lines_of(struct rb_slice header)
{
    struct rb_slice status;
    (void)rb_slice_next_part(&header, '\n', &status);
    return header;
}

/* 16: it is no digit. */
static uint32_t hex_at(struct rb_slice text, size_t at)
{
    const uint32_t byte = at < text.len ? text.ptr[at] : 0, letter = (byte | 0x20) - 'a';
    return byte - '0' < 10 ? byte - '0' : letter < 6 ? letter + 10 : 16;
}

static uint8_t qos_of(uint32_t number)
{
    return number < 3 ? (uint8_t)number : 0;
}

struct rb_mqtt_facts rb_mqtt_read_facts(struct rb_slice header)
{
    struct rb_mqtt_facts facts = { 0 };
    if (header.len == 0 || is_plain(header)) {
        facts.qos = qos_of(hex_at(header, sizeof(PLAIN_HEAD) - 1));
        return facts;
    }
    for (struct rb_slice rest = lines_of(header), name, value; next_line(&rest, &name, &value);) {
        if (rb_slice_equal(name, RB_S(RB_MQTT_H_QOS))) {
            facts.qos = qos_of(hex_at(value, 0));
            /* nats-server adds the flags of a QoS 2 message that waits for its PUBREL. */
            facts.retain |= (hex_at(value, 1) & 1) != 0;
        } else if (rb_slice_equal(name, RB_S(RB_MQTT_H_RETAINED_FLAGS))) {
            facts.qos = qos_of(hex_at(value, 0) >> 1 & 3);
        } else if (rb_slice_equal(name, RB_S(RB_MQTT_H_RETAIN))) {
            facts.retain = true;
        } else if (rb_slice_equal(name, RB_S(RB_MQTT_H_REPLY))) {
            facts.reply = value;
        } else if (rb_slice_equal(name, RB_S(RB_MQTT_H_SESSION))) {
            facts.session = value;
        } else if (rb_slice_equal(name, RB_S(RB_MQTT_H_EXPIRES))) {
            (void)rb_slice_decimal(value, 18, &facts.expires_ms);
        } else if (rb_slice_equal(name, RB_S("Nats-Stream"))) {
            facts.republished = true;
        }
    }
    return facts;
}

/* Adds bytes behind their length. False: they are no valid field, and stay in `out`. */
static bool put_field(struct rb_out *out, struct rb_slice bytes, bool encoded, bool text)
{
    if (!rb_out_reserve(out, 2 + bytes.len)) {
        return false;
    }
    uint8_t *field = out->bytes + out->len + 2;
    size_t len = 0;
    for (size_t at = 0; at < bytes.len; at++) {
        const bool escape =
            encoded && bytes.ptr[at] == '%' && (hex_at(bytes, at + 1) | hex_at(bytes, at + 2)) < 16;
        field[len++] =
            escape ? (uint8_t)(hex_at(bytes, at + 1) << 4 | hex_at(bytes, at + 2)) : bytes.ptr[at];
        at += escape ? 2 : 0;
    }
    (void)rb_mqtt_put_u16(field - 2, len);
    out->len += 2 + len;
    return text ? rb_mqtt_is_text(rb_slice_of(field, len)) : len <= UINT16_MAX;
}

/* The name of a publisher counts only as a plain header, which the server has checked. */
static bool put_name(struct rb_out *out, struct rb_slice name, bool encoded)
{
    const size_t at = out->len + 2;
    return put_field(out, name, encoded, true) &&
           !(encoded && rb_publisher_is_header_name(rb_slice_of(out->bytes + at, out->len - at)));
}

/* Adds a property, unless it is invalid. True: it did. */
static bool put_valid(struct rb_out *out, const struct rb_mqtt_property *property, bool encoded)
{
    const size_t before = out->len;
    rb_out_put(out, rb_slice_of(&property->id, 1));
    if ((property->id != RB_MQTT_P_USER || put_name(out, property->name, encoded)) &&
        put_field(out, property->value, encoded, property->id != RB_MQTT_P_CORRELATION)) {
        return true;
    }
    out->len = before;
    return false;
}

void rb_mqtt_write_property(struct rb_out *out, uint8_t id, struct rb_slice value)
{
    (void)put_valid(out, &(struct rb_mqtt_property){ .id = id, .value = value }, false);
}

/* Returns the property of a header; its id is 0 if there is none. */
static struct rb_mqtt_property property_of(struct rb_slice name, struct rb_slice value, bool stored)
{
    struct rb_mqtt_property property = { .name = name, .value = value };
    if (rb_slice_equal(name, RB_S(H_CONTENT_TYPE)) || rb_slice_equal(name, RB_S(H_ENCODED_TYPE))) {
        property.id = RB_MQTT_P_CONTENT_TYPE;
    } else if (rb_slice_equal(name, RB_S(H_CORRELATION))) {
        property.id = RB_MQTT_P_CORRELATION;
    } else if (rb_slice_equal(name, RB_S(H_UTF8))) {
        property.id = RB_MQTT_P_PAYLOAD_FORMAT;
    } else if (rb_slice_equal(name, RB_S(H_ENCODED_USER))) {
        property.id = RB_MQTT_P_USER;
        (void)rb_slice_next_part(&property.value, '=', &property.name);
    } else if (!rb_slice_starts(name, RB_S("Nmqtt-")) &&
               !(stored && rb_slice_starts(name, RB_S("Nats-")))) {
        property.id = RB_MQTT_P_USER;
    }
    return property;
}

void rb_mqtt_write_properties(struct rb_out *out, struct rb_slice header, bool stored)
{
    uint64_t given = 1; /* a bit for each id that is not to be written any more */
    if (header.len == 0 || is_plain(header)) {
        return;
    }
    for (struct rb_slice rest = lines_of(header), name, value; next_line(&rest, &name, &value);) {
        const struct rb_mqtt_property property = property_of(name, value, stored);
        if ((given >> property.id & 1) != 0) {
            continue;
        }
        if (property.id == RB_MQTT_P_PAYLOAD_FORMAT) {
            const uint8_t bytes[] = { property.id, rb_slice_equal(value, RB_S("1")) };
            rb_out_put(out, rb_slice_of(bytes, sizeof(bytes)));
        } else if (!put_valid(out, &property, rb_slice_starts(name, RB_S("Nmqtt-")))) {
            continue;
        }
        given |= (uint64_t)(property.id != RB_MQTT_P_USER) << property.id;
    }
}
