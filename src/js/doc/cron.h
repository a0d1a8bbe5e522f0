/* cron.h - due times of schedules: "@at <time>", "@every <duration>", six fields (sec min hour day
 * month weekday) or "@daily" and its like. */
#pragma once

#include <stdint.h>

#include "base/zone.h"
#include "ringbus/slice.h"

enum rb_cron_kind { RB_CRON_AT, RB_CRON_EVERY, RB_CRON_FIELDS };
struct rb_cron {
    enum rb_cron_kind kind;
    int64_t at_ns, every_ns;
    uint64_t second, minute; /* bit per value, as the others */
    uint32_t hour, day;
    uint16_t month;
    uint8_t weekday;
    bool any_day, any_weekday; /* the field restricts nothing */
};

/** False: the text is not a schedule, or is never due. */
bool rb_cron_parse(struct rb_slice text, struct rb_cron *ret_cron);
/**
 * Next due time after `from_ns`, ns since 1970; UINT64_MAX: not within five years. AT: always the
 * same time. EVERY: from + every. FIELDS: in `zone`; NULL: UTC.
 */
uint64_t rb_cron_next(const struct rb_cron *cron, const struct rb_zone *zone, uint64_t from_ns);
