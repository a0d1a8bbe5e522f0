/* schedules.c - the leader keeps the timers of scheduled messages, and proposes those that are due (state/schedule.h). */
#include <string.h>

#include "base/duration.h"
#include "base/steps.h"
#include "js/doc/cron.h"
#include "js/doc/msg_headers.h"
#include "js/leader/leader_inside.h"
#include "base/time_text.h"
#include "proto/header.h"
#include "proto/subject.h"
#include "ringbus/check.h"

struct rb_js_arming {
    struct rb_chore chore;
    struct rb_map_walk walk;
    struct rb_js_stream *stream;
};

static uint64_t schedule_due_ns(const struct rb_js_schedule *schedule)
{
    struct rb_cron cron;
    struct rb_zones *zones = &schedule->stream->account->js->leaders->zones;
    if (schedule->next_ns != 0) {
        return schedule->next_ns;
    }
    if (!rb_cron_parse(rb_js_schedule_pattern(schedule), &cron)) {
        return UINT64_MAX;
    }
    return rb_cron_next(&cron, rb_zone_find(zones, rb_js_schedule_zone(schedule)),
                        schedule->base_ns);
}

static bool is_armed(const struct rb_js_schedule *schedule)
{
    const struct rb_js_leader *const leader = schedule->stream->leader;
    return leader != NULL && leader->opening != 0 && schedule->opening == leader->opening;
}

static void arm(struct rb_js_schedule *schedule, uint64_t least_ns)
{
    struct rb_js *js = schedule->stream->account->js;
    const struct rb_js_leader *const leader = schedule->stream->leader;
    if (leader == NULL || leader->opening == 0) {
        return;
    }
    uint64_t due = schedule_due_ns(schedule);
    schedule->opening = leader->opening;
    schedule->in_flight = false;
    if (due == UINT64_MAX) {
        return;
    }
    uint64_t wait_ns = due > js->wall_ns ? due - js->wall_ns : 0;
    wait_ns = wait_ns < least_ns ? least_ns : wait_ns;
    rb_wheel_arm(&js->wheel, &schedule->alarm.timer, js->now_ns + wait_ns);
}

/* True: there are more. */
static bool arm_some(struct rb_map_walk *walk, uint32_t steps)
{
    for (struct rb_js_schedule *schedule; (schedule = rb_map_walk_next(walk, &steps)) != NULL;) {
        rb_steps_take(1);
        if (!is_armed(schedule)) {
            arm(schedule, 0);
        }
    }
    return walk->map != NULL;
}

static void end_arming(struct rb_js_stream *stream)
{
    struct rb_js_leader *const leader = stream->leader;
    rb_map_walk_end(&leader->arming->walk);
    rb_free(stream->account->js->budget, leader->arming, sizeof(*leader->arming));
    leader->arming = NULL;
}

static bool run_arming(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_arming *arming = RB_CONTAINER(chore, struct rb_js_arming, chore);
    if (arm_some(&arming->walk, steps)) {
        return true;
    }
    end_arming(arming->stream);
    return false;
}

void rb_js_schedules_open(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_leader *const leader = stream->leader;
    struct rb_map *map = &stream->state->schedules.map;
    rb_assert(stream->leader != nullptr);
    rb_js_schedules_stop(stream);
    leader->opening = ++stream->lead.opening_count;
    bool many = map->count > js->core->chores.slice_steps;
    struct rb_js_arming *arming = many ? rb_alloc(js->budget, sizeof(*arming)) : NULL;
    if (arming == NULL) {
        struct rb_map_walk walk;
        rb_map_walk_begin(&walk, map);
        while (arm_some(&walk, UINT32_MAX)) {
        }
        return;
    }
    arming->stream = stream;
    leader->arming = arming;
    rb_map_walk_begin(&arming->walk, map);
    rb_chore_init(&arming->chore, "arming a stream's schedules", run_arming);
    rb_chores_add(&js->core->chores, &arming->chore);
}

/* Timers stay armed, and do nothing when they fire. */
void rb_js_schedules_stop(struct rb_js_stream *stream)
{
    struct rb_js_leader *const leader = stream->leader;
    leader->opening = 0;
    if (leader->arming != NULL) {
        rb_chore_cancel(&leader->arming->chore);
        end_arming(stream);
    }
}

uint8_t rb_js_schedule_flags(struct rb_js_stream *stream, struct rb_slice block)
{
    if (!stream->config->allow_msg_schedules) {
        return 0;
    }
    struct rb_slice zone = rb_header_get(block, RB_JS_ZONE_HEADER);
    return zone.len == 0 || rb_zone_find(&stream->account->js->leaders->zones, zone) != NULL
               ? 0
               : RB_PUBLISH_NO_ZONE;
}

void rb_js_schedules_arm_changed(struct rb_js_stream *stream)
{
    for (struct rb_list *link; (link = rb_list_pop(&stream->state->effects.schedules)) != NULL;) {
        arm(RB_CONTAINER(link, struct rb_js_schedule, changed), 0);
    }
}

/* ---- producing ---- */

static bool is_left_out(struct rb_slice line)
{
    static const struct rb_slice names[] = {
        { (const uint8_t *)"Nats-Schedule", 13 }, { (const uint8_t *)"Nats-Expected-", 14 },
        { (const uint8_t *)"Nats-Msg-Id:", 12 },  { (const uint8_t *)"Nats-TTL:", 9 },
        { (const uint8_t *)"Nats-Rollup:", 12 },
    };
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (rb_slice_starts(line, names[i])) {
            return true;
        }
    }
    return false;
}

static void put_lines(struct rb_out *out, struct rb_slice block)
{
    const uint8_t *at = block.ptr, *end = block.ptr + block.len;
    rb_out_put(out, RB_S("NATS/1.0\r\n"));
    for (uint32_t n = 0; at < end; n++) {
        const uint8_t *next = memmem(at, (size_t)(end - at), "\r\n", 2);
        next = next == NULL ? end : next + 2;
        struct rb_slice line = rb_slice_of(at, (size_t)(next - at));
        at = next;
        if (n > 0 && line.len > 2 && !is_left_out(line)) {
            rb_out_put(out, line);
        }
    }
}

/* RFC 3339 in the zone. */
static void put_zoned_time(struct rb_out *out, const struct rb_zone *zone, uint64_t time_ns)
{
    char text[RB_TIME_TEXT_MAX];
    const int32_t offset_s = rb_zone_offset(zone, (int64_t)(time_ns / RB_SECOND_NS));
    rb_out_puts(out, rb_time_text((int64_t)time_ns, offset_s, text));
}

/* Next due time after now; times missed meanwhile are skipped. 0: never. */
static uint64_t next_after(const struct rb_js_schedule *schedule, const struct rb_zone *zone)
{
    const struct rb_js *js = schedule->stream->account->js;
    struct rb_cron cron;
    if (!rb_cron_parse(rb_js_schedule_pattern(schedule), &cron) || cron.kind == RB_CRON_AT) {
        return 0;
    }
    uint64_t next = rb_cron_next(&cron, zone, schedule_due_ns(schedule));
    if (next <= js->wall_ns) {
        next = rb_cron_next(&cron, zone, js->wall_ns);
    }
    return next == UINT64_MAX ? 0 : next;
}

static void put_message(struct rb_out *out, const struct rb_js_schedule *schedule,
                        const struct rb_js_headers *headers, const struct rb_message *base,
                        uint32_t *ret_header_len)
{
    struct rb_js *js = schedule->stream->account->js;
    const struct rb_zone *zone = rb_zone_find(&js->leaders->zones, rb_js_schedule_zone(schedule));
    uint64_t next = next_after(schedule, zone);
    put_lines(out, rb_slice_of(base->payload.ptr, base->header_len));
    rb_out_put(out, RB_S("Nats-Scheduler: "));
    rb_out_put(out, rb_js_schedule_subject(schedule));
    rb_out_put(out, RB_S("\r\nNats-Schedule-Next: "));
    if (next == 0) {
        rb_out_put(out, RB_S("purge"));
    } else {
        put_zoned_time(out, zone, next);
    }
    rb_out_put(out, RB_S("\r\n"));
    if (rb_js_headers_has(headers, RB_JS_H_SCHEDULE_TTL)) {
        rb_out_printf(out, "Nats-TTL: %.*s\r\n", RB_S_ARG(headers->value[RB_JS_H_SCHEDULE_TTL]));
    }
    if (rb_js_headers_has(headers, RB_JS_H_SCHEDULE_ROLLUP)) {
        rb_out_printf(out, "Nats-Rollup: %.*s\r\n",
                      RB_S_ARG(headers->value[RB_JS_H_SCHEDULE_ROLLUP]));
    }
    rb_out_put(out, RB_S("\r\n"));
    *ret_header_len = (uint32_t)out->len;
    rb_out_put(out, rb_slice_of(base->payload.ptr + base->header_len,
                                base->payload.len - base->header_len));
}

/* Looks the schedule up by its subject, since it may have been deleted or replaced. */
static void produced(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    struct rb_js_replier *replier = RB_CONTAINER(waiter, struct rb_js_replier, waiter);
    struct rb_js_stream *stream = replier->ctx;
    struct rb_js_schedule *schedule = rb_js_schedule_find(stream, replier->reply);
    if (err == RB_OK && schedule != NULL && schedule->in_flight) {
        arm(schedule, RB_SECOND_NS); /* the command was refused */
    }
}

static void propose_scheduled(struct rb_js_schedule *schedule, const struct rb_message *own,
                              const struct rb_message *base)
{
    struct rb_js_stream *stream = schedule->stream;
    struct rb_js_headers headers;
    struct rb_out out;
    struct rb_command_publish command = { .schedule_seq = schedule->seq };
    rb_js_headers_scan(rb_slice_of(own->payload.ptr, own->header_len), &headers);
    rb_out_init(&out, stream->account->js->budget);
    put_message(&out, schedule, &headers, base, &command.header_len);
    command.subject = headers.value[RB_JS_H_SCHEDULE_TARGET];
    command.payload = rb_out_slice(&out);
    rb_js_stream_stamp(stream, &command);
    command.flags |= RB_PUBLISH_MARKER;
    schedule->in_flight = true;
    if (out.failed || rb_js_stream_admit_own(stream) != RB_OK ||
        rb_js_group_propose_reply(&stream->group, RB_COMMAND_OF(&command), produced, stream,
                                  rb_js_schedule_subject(schedule)) != RB_OK) {
        arm(schedule, RB_SECOND_NS);
    }
    rb_out_deinit(&out);
}

static void produce(struct rb_js_schedule *schedule)
{
    struct rb_js_stream *stream = schedule->stream;
    struct rb_message own, base;
    struct rb_js_headers headers;
    struct rb_msgstore_subject info;
    enum rb_err err = rb_msgstore_get(stream->store, schedule->seq, &schedule->wait, &own);
    if (err == RB_ERR_BUSY) {
        return; /* the wait calls again */
    }
    if (err == RB_ERR_MISSING) {
        rb_js_schedule_drop(schedule);
        return;
    }
    if (err != RB_OK) {
        rb_log_err(stream->account->js->text_log,
                   "JetStream stream \"%.*s\": the schedule of message %llu fails: %s",
                   RB_S_ARG(stream->name), (unsigned long long)schedule->seq, rb_err_text(err));
        return;
    }
    base = own;
    rb_js_headers_scan(rb_slice_of(own.payload.ptr, own.header_len), &headers);
    if (rb_js_headers_has(&headers, RB_JS_H_SCHEDULE_SOURCE) &&
        rb_msgstore_subject(stream->store, headers.value[RB_JS_H_SCHEDULE_SOURCE], &info)) {
        err = rb_msgstore_get(stream->store, info.last_seq, &schedule->wait, &base);
        if (err == RB_ERR_BUSY) {
            return;
        }
        base = err == RB_OK ? base : own;
    }
    propose_scheduled(schedule, &own, &base);
}

void rb_js_schedule_timer(struct rb_js_schedule *schedule)
{
    struct rb_js_stream *stream = schedule->stream;
    struct rb_js *js = stream->account->js;
    if (!is_armed(schedule) || stream->phase != RB_JS_STREAM_SERVING || js->closing ||
        schedule->in_flight) {
        return;
    }
    if (stream->state->frozen) {
        arm(schedule,
            RB_SECOND_NS / 10); /* a checkpoint has to find the schedules that it counted */
    } else if (schedule_due_ns(schedule) > js->wall_ns) {
        arm(schedule, 0); /* the wall clock is behind the schedule */
    } else {
        produce(schedule);
    }
}
