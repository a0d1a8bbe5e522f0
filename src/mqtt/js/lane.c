/* lane.c - a session's numbered writes; js.h says what a stream's leader makes of them.
 *
 * 1. Only an answer to a lane's first write counts. Any other write that is answered is repeated in its turn, so the
 *    last attempts have the lane's order also at a leader that ignores the numbers.
 * 2. After a silence only the first write is repeated, since a slow disk needs no more load. If an attempt like that
 *    is the one that succeeds, the writes behind it were lost as well. Retained messages are all repeated: at a
 *    leader that ignores the numbers, the first would replace a later value.
 * 3. No write follows one whose outcome is unknown, nor a refused one whose number another owner may use again: the
 *    stream would take that one for stored.
 * 4. An attempt without an answer may come late. So a lane with marks takes a new one before it repeats a write.
 */
#include "mqtt/js/request.h"

#include <stdio.h>

#define COUNT_BITS 20 /* of a number, below the epoch */
#define MARKS_MAX 8   /* for one write */

static struct rb_mqtt_request *write_at(const struct rb_mqtt_lane *lane, struct rb_list *link)
{
    return link == &lane->writes ? NULL : RB_CONTAINER(link, struct rb_mqtt_request, link);
}

static bool has_given_numbers(const struct rb_mqtt_lane *lane)
{
    return lane >= &lane->writer->lanes[RB_MQTT_LANE_RELEASED];
}

static void take_number(struct rb_mqtt_request *write)
{
    write->call.number = rb_mqtt_writer_next(write->call.lane->writer);
    if (write->call.number_offset != 0) {
        rb_mqtt_put_digits(write->bytes + write->subject_len + write->call.number_offset,
                           write->call.number);
    }
}

static bool lacks_mark(const struct rb_mqtt_request *write)
{
    return write->call.mark_offset != 0 && write->call.lane->mark_seq == 0;
}

static bool goes_alone(const struct rb_mqtt_request *write)
{
    return write->call.mark_offset != 0 && write->js->serial;
}

static void send_write(struct rb_mqtt_request *write)
{
    const struct rb_mqtt_lane *lane = write->call.lane;
    const struct rb_mqtt_request *before = write_at(lane, write->link.prev);
    write->waits = lane->behind || lacks_mark(write);
    if (write->waits) {
        lane->writer->overtaken(lane->writer);
        return;
    }
    if (has_given_numbers(lane)) {
        write->call.stamp = lane->writer->number;
    }
    if (write->call.mark_offset != 0) {
        char digits[24];
        (void)snprintf(digits, sizeof(digits), "%0*llu", RB_MQTT_MARK_DIGITS,
                       (unsigned long long)lane->mark_seq);
        memcpy(write->bytes + write->subject_len + write->call.mark_offset, digits,
               RB_MQTT_MARK_DIGITS);
    }
    rb_mqtt_request_send(write, before == NULL ? 0 : before->call.number);
}

/* `goes_on`: the writes behind it are sent with it. */
static void make_first(struct rb_mqtt_request *write, bool goes_on)
{
    struct rb_core *core = write->js->core;
    write->since_ns = core->now_ns;
    write->call.lane->goes_on = goes_on;
    if (write->waits) {
        rb_wheel_arm(&core->wheel, &write->timer.timer, core->now_ns);
    } else {
        rb_mqtt_request_await(write);
    }
}

void rb_mqtt_lane_add(struct rb_mqtt_request *write)
{
    struct rb_mqtt_lane *lane = write->call.lane;
    const struct rb_mqtt_request *before = write_at(lane, lane->writes.prev);
    if (lane->broken) {
        rb_mqtt_request_end(write, &(struct rb_mqtt_answer){ .result = RB_MQTT_RETRY });
        return;
    }
    if (!has_given_numbers(lane)) {
        take_number(write);
    }
    rb_list_append(&lane->writes, &write->link);
    write->waits = before != NULL && (before->waits || goes_alone(write));
    if (before == NULL) {
        make_first(write, false);
    }
    if (!write->waits) {
        send_write(write);
    }
}

bool rb_mqtt_lane_hears(struct rb_mqtt_request *write, uint32_t attempt)
{
    const bool first = write->call.lane->writes.next == &write->link;
    write->waits |= !first && attempt == write->attempt; /* invariant 1 */
    return first && attempt >= write->first_attempt;
}

/* True if the stream's number is one that this session has sent before. */
static bool is_own(const struct rb_mqtt_request *write, uint64_t last)
{
    const struct rb_mqtt_lane *lane = write->call.lane;
    return has_given_numbers(lane) || (write->attempt > write->first_attempt &&
                                       last <= write_at(lane, lane->writes.prev)->call.number);
}

void rb_mqtt_lane_behind(struct rb_mqtt_request *write, uint64_t number)
{
    struct rb_mqtt_lane *lane = write->call.lane;
    struct rb_mqtt_writer *writer = lane->writer;
    /* No epoch is above such a number. And an earlier attempt may have stored a payload with its present one. */
    if (number > INT64_MAX ||
        (write->call.number_offset != 0 && write->attempt > write->first_attempt)) {
        rb_mqtt_lane_break(lane);
        return;
    }
    rb_wheel_disarm(&write->js->core->wheel, &write->timer.timer);
    write->first_attempt = write->attempt + 1;
    lane->behind = true;
    number = number > writer->number ? number : writer->number;
    writer->ahead = number > writer->ahead ? number : writer->ahead;
    writer->overtaken(writer);
}

void rb_mqtt_lane_answered(struct rb_mqtt_request *write, struct rb_mqtt_answer *answer,
                           uint32_t attempt, uint64_t last)
{
    struct rb_mqtt_lane *lane = write->call.lane;
    struct rb_mqtt_request *next = write_at(lane, write->link.next);
    const bool done = answer->result == RB_MQTT_DONE;
    if (last != 0 && !is_own(write, last)) {
        rb_mqtt_lane_behind(write, last);
        return;
    }
    if (answer->error == RB_MQTT_E_WRONG_SEQUENCE && write->call.mark_offset != 0 &&
        write->mark_count < MARKS_MAX) {
        if (attempt == write->attempt && !write->waits) {
            write->mark_count++;
            lane->mark_seq = 0;
            send_write(write);
        }
        return;
    }
    if (answer->result == RB_MQTT_RETRY || (!done && attempt != write->attempt)) {
        rb_mqtt_lane_break(lane); /* invariant 3 */
        return;
    }
    const bool breaks = !done && has_given_numbers(lane);
    if (next != NULL) {
        next->waits |= done && write->lone_attempt != 0 && attempt >= write->lone_attempt;
        make_first(next, done); /* invariant 2 */
    }
    answer->number = write->call.number;
    lane->broken |= breaks;
    rb_mqtt_request_end(write, answer);
    if (breaks) {
        rb_mqtt_lane_break(lane);
    }
}

void rb_mqtt_lane_repeat(struct rb_mqtt_request *first)
{
    struct rb_mqtt_lane *lane = first->call.lane;
    const struct rb_mqtt_js *js = first->js;
    const bool retained = lane == &lane->writer->lanes[RB_MQTT_LANE_RETAINED];
    const bool all =
        !goes_alone(first) && (first->waits ? lane->goes_on : first->silent && retained);
    lane->goes_on = false;
    lane->mark_seq = first->silent && !first->waits ? 0 : lane->mark_seq; /* invariant 4 */
    rb_mqtt_request_await(first);
    if (!all && first->lone_attempt == 0) {
        first->lone_attempt = first->attempt + 1;
    }
    for (struct rb_mqtt_request *write = first; write != NULL;) {
        const struct rb_mqtt_request *next = all ? write_at(lane, write->link.next) : NULL;
        const uint64_t next_id = next == NULL ? 0 : next->id;
        write->waits = true;
        if (!js->core->mail_tight) { /* else in its turn */
            send_write(write);
        }
        write = rb_mqtt_request_find(js, next_id);
    }
}

void rb_mqtt_lane_break(struct rb_mqtt_lane *lane)
{
    lane->broken = true;
    lane->behind = false;
    lane->next_mark_seq = 0;
    while (!rb_list_empty(&lane->writes)) {
        rb_mqtt_request_end(write_at(lane, lane->writes.next),
                            &(struct rb_mqtt_answer){ .result = RB_MQTT_RETRY });
    }
}

struct rb_mqtt_lane *rb_mqtt_writer_unmarked(struct rb_mqtt_writer *writer)
{
    for (size_t i = RB_MQTT_LANE_HELD; i <= RB_MQTT_LANE_RETAINED; i++) {
        struct rb_mqtt_lane *lane = &writer->lanes[i];
        if (!rb_list_empty(&lane->writes) && lacks_mark(write_at(lane, lane->writes.next))) {
            return lane;
        }
    }
    return NULL;
}

void rb_mqtt_lane_marked(struct rb_mqtt_lane *lane, uint64_t seq, uint64_t epoch)
{
    struct rb_mqtt_writer *writer = lane->writer;
    if (rb_list_empty(&lane->writes)) {
        return;
    }
    struct rb_mqtt_request *first = write_at(lane, lane->writes.next);
    struct rb_mqtt_request *next = write_at(lane, first->link.next);
    if (seq != 0) {
        lane->next_mark_seq = seq;
        writer->ahead = epoch << COUNT_BITS > writer->ahead ? epoch << COUNT_BITS : writer->ahead;
    } else if (first->attempt > first->mark_count) {
        rb_mqtt_lane_break(lane); /* invariant 3 */
    } else {
        if (next != NULL) {
            make_first(next, false);
        }
        rb_mqtt_request_end(first, &(struct rb_mqtt_answer){ .result = RB_MQTT_REFUSED });
    }
}

void rb_mqtt_writer_init(struct rb_mqtt_writer *writer,
                         void (*overtaken)(struct rb_mqtt_writer *writer))
{
    *writer = (struct rb_mqtt_writer){ .overtaken = overtaken };
    for (size_t i = 0; i < RB_MQTT_LANE_COUNT; i++) {
        writer->lanes[i].writer = writer;
        rb_list_init(&writer->lanes[i].writes);
    }
}

uint64_t rb_mqtt_epoch_above(uint64_t number)
{
    return (number >> COUNT_BITS) + 1;
}

void rb_mqtt_writer_begin(struct rb_mqtt_writer *writer, const struct rb_mqtt_js *js,
                          struct rb_slice client_id, uint64_t epoch)
{
    /* Another domain's streams may store the writes, too. Two owners with one epoch differ by chance. */
    const uint64_t sender = rb_slice_hash(client_id) + 2 * rb_slice_hash(js->domain);
    const uint64_t first = epoch << COUNT_BITS | rb_env_random(js->core->env) >> (65 - COUNT_BITS);
    writer->number = first > writer->number ? first : writer->number;
    writer->ahead = writer->ahead >= first ? writer->ahead : 0;
    writer->lanes[RB_MQTT_LANE_RELEASED].sender = sender + 1;
    for (size_t i = 0; i < RB_MQTT_LANE_COUNT; i++) {
        struct rb_mqtt_lane *lane = &writer->lanes[i];
        lane->sender = has_given_numbers(lane) ? lane->sender : sender;
        if ((!lane->behind && lane->next_mark_seq == 0) || writer->ahead != 0) {
            continue;
        }
        RB_LIST_EACH (struct rb_mqtt_request, write, &lane->writes, link) {
            if (lane->behind && !has_given_numbers(lane)) {
                take_number(write);
            }
            write->waits = true;
            write->first_attempt = lane->behind ? write->attempt + 1 : write->first_attempt;
            write->lone_attempt = 0;
        }
        lane->mark_seq = lane->next_mark_seq != 0 ? lane->next_mark_seq : lane->mark_seq;
        lane->next_mark_seq = 0;
        lane->behind = false;
        if (!rb_list_empty(&lane->writes)) {
            make_first(write_at(lane, lane->writes.next), true);
        }
    }
}

/* The header makes a leader that ignores the numbers refuse it. */
void rb_mqtt_js_end(struct rb_mqtt_js *js, struct rb_mqtt_writer *writer, uint64_t sender,
                    struct rb_mqtt_call call)
{
    const struct rb_slice header = RB_S("NATS/1.0\r\nNats-Expected-Stream: none\r\n\r\n");
    call.ended = sender;
    call.stamp = rb_mqtt_writer_next(writer);
    rb_mqtt_js_store(
        js, RB_MQTT_MESSAGES, RB_S("$MQTT.end"),
        &(struct rb_mqtt_message){ .payload = header, .header_len = (uint32_t)header.len }, &call);
}

void rb_mqtt_writer_break(struct rb_mqtt_writer *writer)
{
    writer->ahead = 0;
    for (size_t i = 0; i < RB_MQTT_LANE_COUNT; i++) {
        rb_mqtt_lane_break(&writer->lanes[i]);
    }
}

void rb_mqtt_writer_mend(struct rb_mqtt_writer *writer)
{
    for (size_t i = 0; i < RB_MQTT_LANE_COUNT; i++) {
        rb_assert(rb_list_empty(&writer->lanes[i].writes));
        writer->lanes[i].broken = false;
    }
}

uint32_t rb_mqtt_check_writer(const struct rb_mqtt_writer *writer)
{
    uint32_t count = 0;
    for (size_t i = 0; i < RB_MQTT_LANE_COUNT; i++) {
        const struct rb_mqtt_lane *lane = &writer->lanes[i];
        uint64_t before = 0;
        RB_LIST_EACH (const struct rb_mqtt_request, write, &lane->writes, link) {
            rb_assert(write->call.lane == lane && !lane->broken && write->call.number > before);
            rb_assert(has_given_numbers(lane) || write->call.number <= writer->number);
            /* Something will move the lane on. */
            rb_assert(before != 0 || rb_timer_armed(&write->timer.timer) || writer->ahead != 0);
            before = write->call.number;
            count++;
        }
    }
    return count;
}
