/* rates.h - the publish rate limits of an account or a user (docs/sharing.md). */
#pragma once

#include <stdint.h>

enum rb_rate_unit { RB_RATE_MSGS, RB_RATE_BYTES, RB_RATE_UNITS };

struct rb_rates {
    uint64_t per_second[RB_RATE_UNITS]; /* 0: no limit */
};

/** Returns the name of the option. */
static inline const char *rb_rate_name(enum rb_rate_unit unit)
{
    return unit == RB_RATE_MSGS ? "max_publish_rate" : "max_publish_bytes_rate";
}
