/* schedule.c - scheduled messages (schedule.h). */
#include "js/state/schedule.h"

#include <string.h>

#include "base/steps.h"
#include "js/doc/cron.h"
#include "js/group/saved.h"
#include "js/state/publish.h"
#include "proto/gotime.h"
#include "proto/header.h"
#include "proto/subject.h"
#include "ringbus/check.h"

#define SECOND_NS UINT64_C(1000000000)
#define RETRY_NS (SECOND_NS / 4)
#define ZONE_HEADER RB_S("Nats-Schedule-Time-Zone")
#define LOOKS 2
#define REPLACED UINT64_MAX /* next_ns: never due */

struct rb_js_schedule {
    struct rb_js_alarm alarm;
    struct rb_msgstore_wait wait;
    struct rb_js_stream *stream;
    uint64_t seq;
    uint64_t base_ns; /* when its message was stored */
    /* next due time, from the message that the schedule produced last; 0: none yet */
    uint64_t next_ns;
    uint32_t opening; /* of the schedules, when its timer was armed */
    bool in_flight;
    uint32_t subject_len, pattern_len, zone_len;
    uint8_t text[]; /* subject, pattern, zone */
};

struct rb_js_arming {
    struct rb_chore chore;
    struct rb_map_walk walk;
    struct rb_js_stream *stream;
};

static struct rb_slice subject_of(const struct rb_js_schedule *schedule)
{
    return rb_slice_of(schedule->text, schedule->subject_len);
}

static struct rb_slice pattern_of(const struct rb_js_schedule *schedule)
{
    return rb_slice_of(schedule->text + schedule->subject_len, schedule->pattern_len);
}

static struct rb_slice zone_of(const struct rb_js_schedule *schedule)
{
    return rb_slice_of(schedule->text + schedule->subject_len + schedule->pattern_len,
                       schedule->zone_len);
}

static bool schedule_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(subject_of(item), key);
}

static uint64_t schedule_hash(const void *item)
{
    return rb_slice_hash(subject_of(item));
}

static struct rb_js_schedule *find(const struct rb_js_stream *stream, struct rb_slice subject)
{
    return rb_map_find(&stream->inside->schedules.set.map, rb_slice_hash(subject), subject);
}

static void free_schedule(struct rb_js_schedule *schedule)
{
    struct rb_js *js = schedule->stream->account->js;
    rb_wheel_disarm(&js->wheel, &schedule->alarm.timer);
    rb_msgstore_forget(&schedule->wait);
    rb_js_pools_give(&js->pools, schedule,
                     sizeof(*schedule) + schedule->subject_len + schedule->pattern_len +
                         schedule->zone_len);
}

static void drop(struct rb_js_schedule *schedule)
{
    (void)rb_map_remove(&schedule->stream->inside->schedules.set.map, schedule_hash(schedule),
                        schedule);
    free_schedule(schedule);
}

void rb_js_schedule_set_init(struct rb_js_schedule_set *set, struct rb_budget *budget)
{
    *set = (struct rb_js_schedule_set){ 0 };
    rb_map_init(&set->map, budget, 0, schedule_equal, schedule_hash);
}

bool rb_js_schedule_set_free(struct rb_js_schedule_set *set, uint32_t most)
{
    for (; most > 0; most--) {
        struct rb_js_schedule *schedule = rb_map_next(&set->map, &set->freed);
        if (schedule == NULL) {
            return false;
        }
        free_schedule(schedule);
    }
    return true;
}

void rb_js_schedule_set_deinit(struct rb_js_schedule_set *set)
{
    (void)rb_js_schedule_set_free(set, UINT32_MAX);
    rb_map_deinit(&set->map);
}

/* ---- when ---- */

static uint64_t due_ns(const struct rb_js_schedule *schedule)
{
    struct rb_cron cron;
    struct rb_zones *zones = &schedule->stream->account->js->zones;
    if (schedule->next_ns != 0) {
        return schedule->next_ns;
    }
    if (!rb_cron_parse(pattern_of(schedule), &cron)) {
        return UINT64_MAX;
    }
    return rb_cron_next(&cron, rb_zone_find(zones, zone_of(schedule)), schedule->base_ns);
}

static bool is_armed(const struct rb_js_schedule *schedule)
{
    const struct rb_js_schedules *schedules = &schedule->stream->inside->schedules;
    return schedules->open && schedule->opening == schedules->opening;
}

static void arm(struct rb_js_schedule *schedule, uint64_t least_ns)
{
    struct rb_js *js = schedule->stream->account->js;
    const struct rb_js_schedules *schedules = &schedule->stream->inside->schedules;
    if (!schedules->open) {
        return;
    }
    uint64_t due = due_ns(schedule);
    schedule->opening = schedules->opening;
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
    struct rb_js_schedules *schedules = &stream->inside->schedules;
    rb_map_walk_end(&schedules->arming->walk);
    rb_free(stream->account->js->budget, schedules->arming, sizeof(*schedules->arming));
    schedules->arming = NULL;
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
    struct rb_js_schedules *schedules = &stream->inside->schedules;
    struct rb_map *map = &schedules->set.map;
    rb_js_schedules_stop(stream);
    schedules->open = true;
    schedules->opening++;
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
    schedules->arming = arming;
    rb_map_walk_begin(&arming->walk, map);
    rb_chore_init(&arming->chore, "arming a stream's schedules", run_arming);
    rb_chores_add(&js->core->chores, &arming->chore);
}

/* Timers stay armed, and do nothing when they fire. */
void rb_js_schedules_stop(struct rb_js_stream *stream)
{
    struct rb_js_schedules *schedules = &stream->inside->schedules;
    schedules->open = false;
    if (schedules->arming != NULL) {
        rb_chore_cancel(&schedules->arming->chore);
        end_arming(stream);
    }
}

/* ---- what is known ---- */

/* A leader notices when a schedule is due that its message is gone. On other replicas nothing is
 * ever due, so each new schedule checks some old ones. */
static void tidy(struct rb_js_stream *stream)
{
    struct rb_js_schedule_set *set = &stream->inside->schedules.set;
    struct rb_msgstore_entry there;
    for (int i = 0; i < LOOKS; i++) {
        uint32_t before = set->tidy_at;
        struct rb_js_schedule *schedule = rb_map_next(&set->map, &set->tidy_at);
        if (schedule == NULL) {
            set->tidy_at = 0;
        } else if (!rb_msgstore_find(stream->store, schedule->seq, &there)) {
            drop(schedule);
            set->tidy_at = before; /* another one may have moved there */
        }
    }
}

/* NULL: memory refused. */
static struct rb_js_schedule *make(struct rb_js_stream *stream, struct rb_slice subject,
                                   struct rb_slice pattern, struct rb_slice zone, uint64_t seq,
                                   uint64_t base_ns)
{
    struct rb_js *js = stream->account->js;
    size_t text_len = subject.len + pattern.len + zone.len;
    struct rb_js_schedule *schedule = rb_js_pools_take(&js->pools, sizeof(*schedule) + text_len);
    if (schedule == NULL) {
        return NULL;
    }
    *schedule = (struct rb_js_schedule){ .stream = stream,
                                         .seq = seq,
                                         .base_ns = base_ns,
                                         .subject_len = (uint32_t)subject.len,
                                         .pattern_len = (uint32_t)pattern.len,
                                         .zone_len = (uint32_t)zone.len };
    struct rb_writer out = rb_writer_over(schedule->text, text_len);
    rb_write_slice(&out, subject);
    rb_write_slice(&out, pattern);
    rb_write_slice(&out, zone);
    rb_timer_init(&schedule->alarm.timer, RB_JS_TIMER_SCHEDULE);
    schedule->alarm.owner = schedule;
    schedule->wait.owner = schedule;
    schedule->wait.tag = RB_JS_WAIT_SCHEDULE;
    return schedule;
}

/* Takes the schedule, in place of one with its subject. False: memory refused. */
static bool insert(struct rb_js_schedule_set *set, struct rb_js_schedule *schedule)
{
    uint64_t hash = schedule_hash(schedule);
    struct rb_js_schedule *old = rb_map_find(&set->map, hash, subject_of(schedule));
    if (old != NULL) {
        (void)rb_map_remove(&set->map, hash, old);
        free_schedule(old);
    }
    if (rb_map_insert(&set->map, hash, schedule) != RB_OK) {
        free_schedule(schedule);
        return false;
    }
    return true;
}

/* Likewise; `schedule` may be NULL. */
static bool put(struct rb_js_stream *stream, struct rb_js_schedule *schedule)
{
    tidy(stream);
    if (schedule == NULL || !insert(&stream->inside->schedules.set, schedule)) {
        return false;
    }
    arm(schedule, 0);
    return true;
}

/* ---- rules ---- */

static bool captures(const struct rb_js_stream *stream, struct rb_slice subject)
{
    const struct rb_doc_strings *subjects = &stream->config->subjects;
    for (uint32_t i = 0; i < subjects->count; i++) {
        if (rb_subject_match(subjects->items[i], subject)) {
            return true;
        }
    }
    return false;
}

static bool is_literal(struct rb_slice subject)
{
    return subject.len <= RB_MSGSTORE_SUBJECT_MAX && rb_subject_valid(subject) &&
           !rb_subject_has_wildcard(subject);
}

uint8_t rb_js_schedule_flags(struct rb_js_stream *stream, struct rb_slice block)
{
    if (!stream->config->allow_msg_schedules) {
        return 0;
    }
    struct rb_slice zone = rb_header_get(block, ZONE_HEADER);
    return zone.len == 0 || rb_zone_find(&stream->account->js->zones, zone) != NULL
               ? 0
               : RB_COMMAND_NO_ZONE;
}

static bool check_pattern(const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_cron cron;
    if (!rb_cron_parse(headers->value[RB_JS_H_SCHEDULE], &cron) ||
        (rb_js_headers_has(headers, RB_JS_H_SCHEDULE_ZONE) && cron.kind != RB_CRON_FIELDS)) {
        return rb_js_refuse(outcome, RB_JS_E_SCHEDULE_PATTERN, NULL);
    }
    return true;
}

/* The time zone is checked first, even without a schedule. */
static bool check_zone(const struct rb_js_stream *stream, const struct rb_command *command,
                       const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    return !rb_js_headers_has(headers, RB_JS_H_SCHEDULE_ZONE) ||
           (headers->value[RB_JS_H_SCHEDULE_ZONE].len > 0 &&
            (command->flags & RB_COMMAND_NO_ZONE) == 0) ||
           rb_js_refuse(outcome,
                        stream->config->allow_msg_schedules ? RB_JS_E_SCHEDULE_ZONE
                                                            : RB_JS_E_SCHEDULE_DISABLED,
                        NULL);
}

static bool check_options(struct rb_js_stream *stream, const struct rb_js_headers *headers,
                          struct rb_js_outcome *outcome)
{
    int64_t ttl;
    if (rb_js_headers_has(headers, RB_JS_H_SCHEDULE_TTL)) {
        if (!rb_js_ttl_parse(headers->value[RB_JS_H_SCHEDULE_TTL], &ttl)) {
            return rb_js_refuse(outcome, RB_JS_E_SCHEDULE_TTL, NULL);
        }
        if (!stream->config->allow_msg_ttl) {
            return rb_js_refuse(outcome, RB_JS_E_TTL_DISABLED, NULL);
        }
    }
    return !rb_js_headers_has(headers, RB_JS_H_SCHEDULE_ROLLUP) ||
           rb_slice_equal(headers->value[RB_JS_H_SCHEDULE_ROLLUP], RB_S("sub")) ||
           rb_js_refuse(outcome, RB_JS_E_SCHEDULE_ROLLUP, NULL);
}

static bool check_subjects(struct rb_js_stream *stream, struct rb_slice subject,
                           const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_slice target = headers->value[RB_JS_H_SCHEDULE_TARGET];
    struct rb_slice source = headers->value[RB_JS_H_SCHEDULE_SOURCE];
    bool has_source = rb_js_headers_has(headers, RB_JS_H_SCHEDULE_SOURCE);
    if (!rb_js_headers_has(headers, RB_JS_H_SCHEDULE_TARGET) || !is_literal(target) ||
        rb_slice_equal(target, subject)) {
        return rb_js_refuse(outcome, RB_JS_E_SCHEDULE_TARGET, NULL);
    }
    if (has_source && (!is_literal(source) || rb_slice_equal(source, target) ||
                       rb_slice_equal(source, subject))) {
        return rb_js_refuse(outcome, RB_JS_E_SCHEDULE_SOURCE, NULL);
    }
    if (!captures(stream, target)) {
        return rb_js_refuse(outcome, RB_JS_E_SCHEDULE_TARGET, NULL);
    }
    return !has_source || captures(stream, source) ||
           rb_js_refuse(outcome, RB_JS_E_SCHEDULE_SOURCE, NULL);
}

/* A client ends a schedule with these headers: Nats-Schedule-Next and Nats-Scheduler. */
static bool check_end(struct rb_js_stream *stream, struct rb_slice subject,
                      const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    struct rb_slice scheduler = headers->value[RB_JS_H_SCHEDULER];
    struct rb_msgstore_subject info;
    if (!rb_js_headers_has(headers, RB_JS_H_SCHEDULE_NEXT) ||
        !rb_slice_equal(headers->value[RB_JS_H_SCHEDULE_NEXT], RB_S("purge")) ||
        !rb_js_headers_has(headers, RB_JS_H_SCHEDULER) || !is_literal(scheduler) ||
        rb_slice_equal(scheduler, subject)) {
        return rb_js_refuse(outcome, RB_JS_E_SCHEDULER, NULL);
    }
    if (!stream->config->allow_msg_schedules) {
        return rb_js_refuse(outcome, RB_JS_E_SCHEDULE_DISABLED, NULL);
    }
    if (!rb_msgstore_subject(stream->store, scheduler, &info)) {
        return true;
    }
    const struct rb_js_schedule *schedule = find(stream, scheduler);
    return (schedule != NULL && schedule->seq == info.last_seq) ||
           rb_js_refuse(outcome, RB_JS_E_SCHEDULER, NULL);
}

bool rb_js_schedule_check(struct rb_js_stream *stream, const struct rb_command *command,
                          const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    bool ends = rb_js_headers_has(headers, RB_JS_H_SCHEDULE_NEXT) ||
                rb_js_headers_has(headers, RB_JS_H_SCHEDULER);
    if (!check_zone(stream, command, headers, outcome)) {
        return false;
    }
    if (rb_js_headers_has(headers, RB_JS_H_SCHEDULE)) {
        if (!stream->config->allow_msg_schedules) {
            return rb_js_refuse(outcome, RB_JS_E_SCHEDULE_DISABLED, NULL);
        }
        if (!check_pattern(headers, outcome) || !check_options(stream, headers, outcome) ||
            !check_subjects(stream, command->subject, headers, outcome)) {
            return false;
        }
        if (rb_js_headers_has(headers, RB_JS_H_ROLLUP) &&
            rb_js_rollup_of(headers) != RB_JS_ROLLUP_SUBJECT) {
            return rb_js_refuse(outcome, RB_JS_E_SCHEDULE_ROLLUP, NULL);
        }
    }
    return !ends || check_end(stream, command->subject, headers, outcome);
}

/* ---- storing ---- */

bool rb_js_schedule_begin(struct rb_js_stream *stream, const struct rb_command *command,
                          const struct rb_js_headers *headers,
                          struct rb_js_scheduled *ret_scheduled, struct rb_js_outcome *outcome)
{
    struct rb_js_pools *pools = &stream->account->js->pools;
    *ret_scheduled = (struct rb_js_scheduled){ .command = *command };
    if (!rb_js_headers_has(headers, RB_JS_H_SCHEDULE) ||
        rb_js_headers_has(headers, RB_JS_H_ROLLUP)) {
        return true;
    }
    size_t cap = command->text.len + 32, body = command->text.len - command->header_len;
    uint8_t *bytes = rb_js_pools_take(pools, cap);
    if (bytes == NULL) {
        return rb_js_refuse(outcome, RB_JS_E_RESOURCES, NULL);
    }
    size_t len = rb_header_set(bytes, cap, rb_slice_of(command->text.ptr, command->header_len),
                               RB_S("Nats-Rollup"), RB_S("sub"));
    if (len == 0) { /* malformed headers are stored unchanged */
        rb_js_pools_give(pools, bytes, cap);
        return true;
    }
    memcpy(bytes + len, command->text.ptr + command->header_len, body);
    ret_scheduled->bytes = bytes;
    ret_scheduled->cap = cap;
    ret_scheduled->command.text = rb_slice_of(bytes, len + body);
    ret_scheduled->command.header_len = (uint32_t)len;
    return true;
}

void rb_js_schedule_follow(struct rb_js_stream *stream, const struct rb_js_headers *headers)
{
    char error[RB_GO_TIME_ERROR_MAX];
    int64_t next_ns;
    bool names = rb_js_headers_has(headers, RB_JS_H_SCHEDULER) &&
                 rb_js_headers_has(headers, RB_JS_H_SCHEDULE_NEXT);
    struct rb_js_schedule *schedule =
        names ? find(stream, headers->value[RB_JS_H_SCHEDULER]) : NULL;
    if (schedule == NULL) {
        return;
    }
    if (rb_slice_equal(headers->value[RB_JS_H_SCHEDULE_NEXT], RB_S("purge"))) {
        uint64_t seq = schedule->seq;
        drop(schedule);
        (void)rb_msgstore_remove(stream->store, seq, false);
    } else if (rb_go_time(headers->value[RB_JS_H_SCHEDULE_NEXT], &next_ns, error) && next_ns > 0 &&
               schedule->next_ns != REPLACED) {
        schedule->next_ns = (uint64_t)next_ns;
        arm(schedule, 0);
    }
}

void rb_js_schedule_delay(struct rb_js_stream *stream, struct rb_slice subject, uint64_t seq,
                          uint64_t next_ns)
{
    struct rb_js_schedule *schedule = find(stream, subject);
    if (schedule != NULL && schedule->seq == seq && next_ns > schedule->next_ns) {
        schedule->next_ns = next_ns;
    }
}

/* A later message on its subject ends a schedule, unless it names another schedule. The schedule stays known while its message is
 * there: what a leader of 0.2.0 produces from it must be stored by each replica alike. */
static void replace(struct rb_js_stream *stream, struct rb_slice subject)
{
    struct rb_js_schedule *schedule = find(stream, subject);
    if (schedule != NULL) {
        schedule->next_ns = REPLACED;
    }
}

void rb_js_schedule_end(struct rb_js_stream *stream, struct rb_js_scheduled *scheduled,
                        struct rb_js_outcome *outcome)
{
    const struct rb_command *command = &scheduled->command;
    struct rb_js_headers headers;
    struct rb_slice block = rb_slice_of(command->text.ptr, command->header_len);
    rb_js_headers_scan(block, &headers);
    if (outcome->error.code == 0 && !outcome->duplicate) {
        bool kept = (command->flags & RB_COMMAND_KEEP_SEQ) != 0;
        uint64_t stored_ns = kept ? command->time_ns : stream->inside->clock_ns;
        if (rb_js_headers_has(&headers, RB_JS_H_SCHEDULE)) {
            if (!put(stream, make(stream, command->subject, headers.value[RB_JS_H_SCHEDULE],
                                  rb_header_get(block, ZONE_HEADER), outcome->seq, stored_ns))) {
                rb_js_stream_go_offline(stream, "memory was refused for a schedule");
                rb_js_refuse(outcome, RB_JS_E_RESOURCES, NULL);
            }
        } else {
            if (!rb_js_headers_has(&headers, RB_JS_H_SCHEDULER)) {
                replace(stream, command->subject);
            }
            if (!kept) {
                rb_js_schedule_follow(stream, &headers);
            }
        }
    }
    if (scheduled->bytes != NULL) {
        rb_js_pools_give(&stream->account->js->pools, scheduled->bytes, scheduled->cap);
    }
}

bool rb_js_schedule_is(const struct rb_js_stream *stream, const struct rb_js_headers *headers,
                       uint64_t seq)
{
    struct rb_msgstore_entry entry;
    const struct rb_js_schedule *schedule = find(stream, headers->value[RB_JS_H_SCHEDULER]);
    return schedule != NULL && schedule->seq == seq && rb_msgstore_find(stream->store, seq, &entry);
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
static void put_time(struct rb_out *out, const struct rb_zone *zone, uint64_t time_ns)
{
    int32_t offset = rb_zone_offset(zone, (int64_t)(time_ns / SECOND_NS));
    size_t begin = out->len;
    rb_out_time(out, (int64_t)time_ns + (int64_t)offset * (int64_t)SECOND_NS);
    if (out->failed) {
        return;
    }
    memmove(out->bytes + begin, out->bytes + begin + 1, out->len - begin - 2); /* the quotes */
    out->len -= 2;
    if (offset != 0) {
        uint32_t minutes = (uint32_t)(offset < 0 ? -offset : offset) / 60;
        out->len--; /* the Z */
        rb_out_printf(out, "%c%02u:%02u", offset < 0 ? '-' : '+', minutes / 60, minutes % 60);
    }
}

/* Next due time after now; times missed meanwhile are skipped. 0: never. */
static uint64_t next_after(const struct rb_js_schedule *schedule, const struct rb_zone *zone)
{
    const struct rb_js *js = schedule->stream->account->js;
    struct rb_cron cron;
    if (!rb_cron_parse(pattern_of(schedule), &cron) || cron.kind == RB_CRON_AT) {
        return 0;
    }
    uint64_t next = rb_cron_next(&cron, zone, due_ns(schedule));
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
    const struct rb_zone *zone = rb_zone_find(&js->zones, zone_of(schedule));
    uint64_t next = next_after(schedule, zone);
    put_lines(out, rb_slice_of(base->payload.ptr, base->header_len));
    rb_out_put(out, RB_S("Nats-Scheduler: "));
    rb_out_put(out, subject_of(schedule));
    rb_out_put(out, RB_S("\r\nNats-Schedule-Next: "));
    if (next == 0) {
        rb_out_put(out, RB_S("purge"));
    } else {
        put_time(out, zone, next);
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
    struct rb_js_schedule *schedule = find(stream, replier->reply);
    if (err == RB_OK && schedule != NULL && schedule->in_flight) {
        arm(schedule, SECOND_NS); /* the command was refused */
    }
}

static void propose(struct rb_js_schedule *schedule, const struct rb_message *own,
                    const struct rb_message *base)
{
    struct rb_js_stream *stream = schedule->stream;
    struct rb_js_headers headers;
    struct rb_out out;
    struct rb_command command = { .type = RB_COMMAND_PUBLISH, .value = schedule->seq };
    rb_js_headers_scan(rb_slice_of(own->payload.ptr, own->header_len), &headers);
    rb_out_init(&out, stream->account->js->budget);
    put_message(&out, schedule, &headers, base, &command.header_len);
    command.subject = headers.value[RB_JS_H_SCHEDULE_TARGET];
    command.text = rb_out_slice(&out);
    rb_js_stream_stamp(stream, &command);
    command.flags |= RB_COMMAND_MARKER;
    schedule->in_flight = true;
    if (out.failed || rb_js_group_propose_reply(&stream->group, &command, produced, stream,
                                                subject_of(schedule)) != RB_OK) {
        arm(schedule, SECOND_NS);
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
        drop(schedule);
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
    propose(schedule, &own, &base);
}

void rb_js_schedule_timer(struct rb_js_schedule *schedule)
{
    struct rb_js_stream *stream = schedule->stream;
    struct rb_js *js = stream->account->js;
    if (!is_armed(schedule) || stream->phase != RB_JS_STREAM_SERVING || js->closing ||
        schedule->in_flight) {
        return;
    }
    if (stream->inside->saving.paused) {
        arm(schedule, SECOND_NS / 10); /* a checkpoint has to find the schedules that it counted */
    } else if (due_ns(schedule) > js->wall_ns) {
        arm(schedule, 0); /* the wall clock is behind the schedule */
    } else {
        produce(schedule);
    }
}

/* ---- checkpoints ---- */

bool rb_js_schedules_save(const struct rb_js_stream *stream, struct rb_js_saved_place *place,
                          struct rb_out *out, uint32_t *steps)
{
    (void)rb_js_saved_begin(place, out);
    for (; *steps > 0; (*steps)--) {
        uint32_t at = (uint32_t)place->index;
        const struct rb_js_schedule *schedule =
            rb_map_next(&stream->inside->schedules.set.map, &at);
        place->index = at;
        if (schedule == NULL) {
            rb_js_saved_end(place, out);
            return true;
        }
        rb_js_put_number(out, schedule->seq);
        rb_js_put_number(out, schedule->base_ns);
        rb_js_put_number(out, schedule->next_ns);
        rb_js_put_text(out, subject_of(schedule));
        rb_js_put_text(out, pattern_of(schedule));
        rb_js_put_text(out, zone_of(schedule));
        place->count++;
    }
    return false;
}

enum rb_err rb_js_schedule_load(struct rb_js_stream *stream, struct rb_js_schedule_set *set,
                                struct rb_reader *reader)
{
    uint64_t seq = rb_read_u64(reader), base_ns = rb_read_u64(reader);
    uint64_t next_ns = rb_read_u64(reader);
    struct rb_slice subject = rb_js_get_text(reader), pattern = rb_js_get_text(reader);
    struct rb_slice zone = rb_js_get_text(reader);
    if (!rb_reader_ok(reader) || subject.len > RB_MSGSTORE_SUBJECT_MAX) {
        return RB_ERR_CORRUPT;
    }
    struct rb_js_schedule *schedule = make(stream, subject, pattern, zone, seq, base_ns);
    if (schedule == NULL) {
        return RB_ERR_MEMORY;
    }
    schedule->next_ns = next_ns;
    return insert(set, schedule) ? RB_OK : RB_ERR_MEMORY;
}
