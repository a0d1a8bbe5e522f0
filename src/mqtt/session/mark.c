/* mark.c - fences held copies and retained messages at a leader that ignores the numbers of writes.
 *
 *   store a mark --> write the record --> write with the mark's sequence as a condition
 *
 * 1. All owners of a session put their marks at one subject of the stream, and each write expects that its mark is the
 *    last message there. So the stream refuses it after a later owner's mark, and after its own mark has gone.
 * 2. A late mark must not let a replaced owner write, so a write of the record follows each mark.
 */
#include "mqtt/session/inbound.h"

#define RETAINED_KEY "$MQTT.mark."

/* A held copy's mark goes with the session's copies. That of retained messages looks like a removed one, and expires. */
static struct rb_slice mark_key(const struct rb_mqtt_session *session, bool held,
                                uint8_t out[RB_MQTT_HELD_KEY_MAX])
{
    if (held) {
        return rb_mqtt_held_key(session, 0, out);
    }
    struct rb_writer writer = rb_writer_over(out, RB_MQTT_HELD_KEY_MAX);
    rb_write_slice(&writer, RB_S(RETAINED_KEY));
    rb_write_slice(&writer, rb_slice_text(session->hash));
    return rb_slice_of(out, rb_writer_len(&writer));
}

void rb_mqtt_store_fenced(struct rb_mqtt_session *session, enum rb_mqtt_stream stream,
                          struct rb_slice key, const struct rb_mqtt_message *message,
                          struct rb_out *lines, struct rb_mqtt_call call)
{
    struct rb_mqtt_js *js = &session->account->js;
    const bool held = stream == RB_MQTT_HELD;
    uint8_t mark[RB_MQTT_HELD_KEY_MAX];
    call.lane = &session->writer.lanes[held ? RB_MQTT_LANE_HELD : RB_MQTT_LANE_RETAINED];
    if (rb_mqtt_js_may_meet_nats_server(js)) {
        rb_out_printf(lines,
                      "Nats-Expected-Last-Subject-Sequence-Subject: %.*s%.*s\r\n"
                      "Nats-Expected-Last-Subject-Sequence: %0*d\r\n",
                      RB_S_ARG(rb_mqtt_stream_prefix(stream)),
                      RB_S_ARG(mark_key(session, held, mark)), RB_MQTT_MARK_DIGITS, 0);
        call.mark_offset = message->header_len + (uint32_t)lines->len - RB_MQTT_MARK_DIGITS - 4;
    }
    rb_mqtt_js_store_with(js, stream, key, message, lines, &call);
}

static enum rb_mqtt_result marked(void *item, const struct rb_mqtt_answer *answer)
{
    struct rb_mqtt_lane *lane = item;
    if (answer->result == RB_MQTT_RETRY) {
        return RB_MQTT_RETRY;
    }
    rb_mqtt_lane_marked(lane, answer->seq,
                        RB_CONTAINER(lane->writer, struct rb_mqtt_session, writer)->epoch);
    return RB_MQTT_DONE;
}

bool rb_mqtt_step_mark(struct rb_mqtt_session *session)
{
    struct rb_mqtt_lane *lane = rb_mqtt_writer_unmarked(&session->writer);
    if (lane == NULL) {
        return false;
    }
    const bool held = lane == &session->writer.lanes[RB_MQTT_LANE_HELD];
    const struct rb_slice header =
        held ? RB_MQTT_NO_COPY
             : RB_S("NATS/1.0\r\n" RB_MQTT_H_RETAINED_FLAGS ":-1\r\nNats-TTL: 60\r\n\r\n");
    const struct rb_mqtt_call call = rb_mqtt_call_of(session, lane, marked);
    uint8_t key[RB_MQTT_HELD_KEY_MAX];
    rb_mqtt_js_store(
        &session->account->js, held ? RB_MQTT_HELD : RB_MQTT_RETAINED, mark_key(session, held, key),
        &(struct rb_mqtt_message){ .payload = header, .header_len = (uint32_t)header.len }, &call);
    return true;
}
