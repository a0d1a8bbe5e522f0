/* rate_limit.h - the four rate limits that can hold a connection back, as the monitor shows them. */
#pragma once

#include "auth/rates.h"

/** In the order in which a message pays them. */
enum rb_rate_limit {
    RB_LIMIT_USER_MSGS,
    RB_LIMIT_USER_BYTES,
    RB_LIMIT_ACCOUNT_MSGS,
    RB_LIMIT_ACCOUNT_BYTES,
    RB_RATE_LIMITS
};

static inline bool rb_limit_is_of_user(enum rb_rate_limit limit)
{
    return limit < RB_LIMIT_ACCOUNT_MSGS;
}

static inline const char *rb_limit_scope(enum rb_rate_limit limit)
{
    return rb_limit_is_of_user(limit) ? "user" : "account";
}

static inline enum rb_rate_unit rb_limit_unit(enum rb_rate_limit limit)
{
    return (enum rb_rate_unit)(limit % RB_RATE_UNITS);
}

/** Of one connection. Zeroed: no limit has held it back. */
struct rb_throttle_report {
    enum rb_rate_limit limit; /* for which it has waited last */
    uint64_t rate;            /* of that limit, then */
    bool held;
    uint64_t held_ns;  /* since when it is held back; 0: it is not */
    uint64_t total_ns; /* of all its waits */
};
