/* schedule.c - scheduled messages (schedule.h). */
#include "js/state/schedule.h"

#include <string.h>

#include "base/steps.h"
#include "js/doc/cron.h"
#include "js/doc/msg_headers.h"
#include "js/group/saved.h"
#include "js/state/publish.h"
#include "js/state/state_inside.h"
#include "base/time_text.h"
#include "proto/header.h"
#include "proto/subject.h"
#include "ringbus/check.h"

#define SCHEDULE_CHECKS 2
#define REPLACED UINT64_MAX /* next_ns: never due */

static bool schedule_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(rb_js_schedule_subject(item), key);
}

static uint64_t schedule_hash(const void *item)
{
    return rb_slice_hash(rb_js_schedule_subject(item));
}

struct rb_js_schedule *rb_js_schedule_find(const struct rb_js_stream *stream,
                                           struct rb_slice subject)
{
    return rb_map_find(&stream->state->schedules.map, rb_slice_hash(subject), subject);
}

static void free_schedule(struct rb_js_schedule *schedule)
{
    struct rb_js *js = schedule->stream->account->js;
    rb_wheel_disarm(&js->wheel, &schedule->alarm.timer);
    rb_msgstore_forget(&schedule->wait);
    rb_list_remove(&schedule->changed);
    rb_js_pools_give(schedule->stream->pools, schedule,
                     sizeof(*schedule) + schedule->subject_len + schedule->pattern_len +
                         schedule->zone_len);
}

void rb_js_schedule_drop(struct rb_js_schedule *schedule)
{
    (void)rb_map_remove(&schedule->stream->state->schedules.map, schedule_hash(schedule), schedule);
    free_schedule(schedule);
}

void rb_js_schedule_set_init(struct rb_js_schedule_set *set, struct rb_budget *budget)
{
    *set = (struct rb_js_schedule_set){ 0 };
    rb_map_init(&set->map, budget, 0, RB_MAP_BY(schedule_equal, schedule_hash));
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

/* ---- what is known ---- */

static void note_changed(struct rb_js_schedule *schedule)
{
    struct rb_js_effects *const effects = &schedule->stream->state->effects;
    rb_list_remove(&schedule->changed);
    rb_list_append(&effects->schedules, &schedule->changed);
    effects->flags |= RB_JS_EFFECT_SCHEDULES;
}

/* A leader notices when a schedule is due that its message is gone. On other replicas nothing is
 * ever due, so each new schedule checks some old ones. */
static void reclaim_schedules(struct rb_js_stream *stream)
{
    struct rb_js_schedule_set *set = &stream->state->schedules;
    struct rb_msgstore_entry there;
    for (int i = 0; i < SCHEDULE_CHECKS; i++) {
        uint32_t before = set->tidy_at;
        struct rb_js_schedule *schedule = rb_map_next(&set->map, &set->tidy_at);
        if (schedule == NULL) {
            set->tidy_at = 0;
        } else if (!rb_msgstore_find(stream->store, schedule->seq, &there)) {
            rb_js_schedule_drop(schedule);
            set->tidy_at = before; /* another one may have moved there */
        }
    }
}

/* NULL: memory refused. */
static struct rb_js_schedule *make(struct rb_js_stream *stream, struct rb_slice subject,
                                   struct rb_slice pattern, struct rb_slice zone, uint64_t seq,
                                   uint64_t base_ns)
{
    size_t text_len = subject.len + pattern.len + zone.len;
    struct rb_js_schedule *schedule = rb_js_pools_take(stream->pools, sizeof(*schedule) + text_len);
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
    rb_list_init(&schedule->changed);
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
    struct rb_js_schedule *old = rb_map_find(&set->map, hash, rb_js_schedule_subject(schedule));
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
static bool put_schedule(struct rb_js_stream *stream, struct rb_js_schedule *schedule)
{
    reclaim_schedules(stream);
    if (schedule == NULL || !insert(&stream->state->schedules, schedule)) {
        return false;
    }
    note_changed(schedule);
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
static bool check_zone(const struct rb_js_stream *stream, const struct rb_command_publish *command,
                       const struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    return !rb_js_headers_has(headers, RB_JS_H_SCHEDULE_ZONE) ||
           (headers->value[RB_JS_H_SCHEDULE_ZONE].len > 0 &&
            (command->flags & RB_PUBLISH_NO_ZONE) == 0) ||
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
    const struct rb_js_schedule *schedule = rb_js_schedule_find(stream, scheduler);
    return (schedule != NULL && schedule->seq == info.last_seq) ||
           rb_js_refuse(outcome, RB_JS_E_SCHEDULER, NULL);
}

bool rb_js_schedule_check(struct rb_js_stream *stream, const struct rb_command_publish *command,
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

bool rb_js_schedule_begin(struct rb_js_stream *stream, const struct rb_command_publish *command,
                          const struct rb_js_headers *headers,
                          struct rb_js_scheduled *ret_scheduled, struct rb_js_outcome *outcome)
{
    struct rb_js_pools *pools = &stream->account->js->pools;
    *ret_scheduled = (struct rb_js_scheduled){ .command = *command };
    if (!rb_js_headers_has(headers, RB_JS_H_SCHEDULE) ||
        rb_js_headers_has(headers, RB_JS_H_ROLLUP)) {
        return true;
    }
    size_t cap = command->payload.len + 32, body = command->payload.len - command->header_len;
    uint8_t *bytes = rb_js_pools_take(pools, cap);
    if (bytes == NULL) {
        return rb_js_refuse(outcome, RB_JS_E_RESOURCES, NULL);
    }
    size_t len =
        rb_header_set(bytes, cap, rb_publish_headers(command), RB_S("Nats-Rollup"), RB_S("sub"));
    if (len == 0) { /* malformed headers are stored unchanged */
        rb_js_pools_give(pools, bytes, cap);
        return true;
    }
    memcpy(bytes + len, command->payload.ptr + command->header_len, body);
    ret_scheduled->bytes = bytes;
    ret_scheduled->cap = cap;
    ret_scheduled->command.payload = rb_slice_of(bytes, len + body);
    ret_scheduled->command.header_len = (uint32_t)len;
    return true;
}

void rb_js_schedule_follow(struct rb_js_stream *stream, const struct rb_js_headers *headers)
{
    char error[RB_TIME_ERROR_MAX];
    int64_t next_ns;
    bool names = rb_js_headers_has(headers, RB_JS_H_SCHEDULER) &&
                 rb_js_headers_has(headers, RB_JS_H_SCHEDULE_NEXT);
    struct rb_js_schedule *schedule =
        names ? rb_js_schedule_find(stream, headers->value[RB_JS_H_SCHEDULER]) : NULL;
    if (schedule == NULL) {
        return;
    }
    if (rb_slice_equal(headers->value[RB_JS_H_SCHEDULE_NEXT], RB_S("purge"))) {
        uint64_t seq = schedule->seq;
        rb_js_schedule_drop(schedule);
        (void)rb_msgstore_remove(stream->store, seq, false);
    } else if (rb_time_parse(headers->value[RB_JS_H_SCHEDULE_NEXT], &next_ns, error) &&
               next_ns > 0 && schedule->next_ns != REPLACED) {
        schedule->next_ns = (uint64_t)next_ns;
        note_changed(schedule);
    }
}

void rb_js_schedule_delay(struct rb_js_stream *stream, struct rb_slice subject, uint64_t seq,
                          uint64_t next_ns)
{
    struct rb_js_schedule *schedule = rb_js_schedule_find(stream, subject);
    if (schedule != NULL && schedule->seq == seq && next_ns > schedule->next_ns) {
        schedule->next_ns = next_ns;
    }
}

/* A later message on its subject ends a schedule, unless it names another schedule. The schedule stays known while its message is
 * there: what a leader of 0.2.0 produces from it must be stored by each replica alike. */
static void replace(struct rb_js_stream *stream, struct rb_slice subject)
{
    struct rb_js_schedule *schedule = rb_js_schedule_find(stream, subject);
    if (schedule != NULL) {
        schedule->next_ns = REPLACED;
    }
}

void rb_js_schedule_end(struct rb_js_stream *stream, struct rb_js_scheduled *scheduled,
                        struct rb_js_outcome *outcome)
{
    const struct rb_command_publish *command = &scheduled->command;
    struct rb_js_headers headers;
    struct rb_slice block = rb_publish_headers(command);
    rb_js_headers_scan(block, &headers);
    if (outcome->error.code == 0 && !outcome->duplicate) {
        bool kept = (command->flags & RB_PUBLISH_KEEP_SEQ) != 0;
        uint64_t stored_ns = kept ? command->time_ns : stream->clock_ns;
        if (rb_js_headers_has(&headers, RB_JS_H_SCHEDULE)) {
            if (!put_schedule(stream,
                              make(stream, command->subject, headers.value[RB_JS_H_SCHEDULE],
                                   rb_header_get(block, RB_JS_ZONE_HEADER), outcome->seq,
                                   stored_ns))) {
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
    const struct rb_js_schedule *schedule =
        rb_js_schedule_find(stream, headers->value[RB_JS_H_SCHEDULER]);
    return schedule != NULL && schedule->seq == seq && rb_msgstore_find(stream->store, seq, &entry);
}

/* ---- checkpoints ---- */

bool rb_js_schedules_save(const struct rb_js_stream *stream, struct rb_js_saved_place *place,
                          struct rb_out *out, uint32_t *steps)
{
    (void)rb_js_saved_begin(place, out);
    for (; *steps > 0; (*steps)--) {
        uint32_t at = (uint32_t)place->index;
        const struct rb_js_schedule *schedule = rb_map_next(&stream->state->schedules.map, &at);
        place->index = at;
        if (schedule == NULL) {
            rb_js_saved_end(place, out);
            return true;
        }
        rb_js_put_number(out, schedule->seq);
        rb_js_put_number(out, schedule->base_ns);
        rb_js_put_number(out, schedule->next_ns);
        rb_js_put_text(out, rb_js_schedule_subject(schedule));
        rb_js_put_text(out, rb_js_schedule_pattern(schedule));
        rb_js_put_text(out, rb_js_schedule_zone(schedule));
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
