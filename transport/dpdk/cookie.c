/* cookie.c - makes and verifies SYN cookies.
 *
 *   | hash of the ends, the peer's number, the period and the next fields: 24 | MSS: 3 | SACK: 1 | scale: 4 |
 *
 * 1. A cookie is valid in its period and the next. Only periods in which the shard has made cookies
 *    are tried, so nobody can guess one at other times.
 * 2. A cookie opens one connection. Otherwise a repeated first segment could open an ended
 *    connection again, and the server would publish its messages twice. So each period has a set
 *    of fingerprints, with linear probing, of the cookies that it has accepted.
 * Source: RFC 4987, 3.6.
 */
#include "transport/dpdk/cookie.h"

#define PERIOD_SHIFT 35 /* 34 s */
#define PERIOD_COUNT 2
#define MSS_SHIFT 5
#define SELECTIVE 0x10U
#define SCALE 0x0FU
#define FIELDS 0xFFU
#define USED_SLOTS (1U << 18)
#define USED_MAX (USED_SLOTS / 4 * 3)
#define USED_BYTES (USED_SLOTS * sizeof(uint32_t))

struct period {
    bool has_cookies;
    uint64_t number;
    uint32_t *used; /* invariant 2; NULL until the first, and 0 is a free slot */
    uint32_t used_count;
};

static const uint16_t mss_steps[] = { 536, 1220, 1300, 1360, 1400, 1440, 1460, 8940 };

static _Thread_local struct {
    struct rb_budget *budget;
    struct period periods[PERIOD_COUNT];
} cookies;

static void forget(struct period *period)
{
    if (period->used != NULL) {
        rb_free(cookies.budget, period->used, USED_BYTES);
    }
    *period = (struct period){ 0 };
}

/* Invariant 1. */
static bool is_valid(const struct period *period)
{
    return period->has_cookies &&
           rb_dpdk_stack_now() >> PERIOD_SHIFT < period->number + PERIOD_COUNT;
}

void rb_dpdk_cookies_expire(void)
{
    for (uint32_t i = 0; i < PERIOD_COUNT; i++) {
        if (!is_valid(&cookies.periods[i])) {
            forget(&cookies.periods[i]);
        }
    }
}

bool rb_dpdk_cookies_are_valid(void)
{
    return is_valid(&cookies.periods[0]) || is_valid(&cookies.periods[1]);
}

/* The lower half is the cookie. The upper half, which no peer sees, is its fingerprint. */
static uint64_t sign(const struct period *period, struct dpdk_ends ends, uint32_t peer_seq,
                     uint32_t fields)
{
    return rb_dpdk_secret_hash(ends, (period->number << 8 | fields) << 32 | peer_seq) << 8 | fields;
}

uint32_t rb_dpdk_cookie_make(struct dpdk_ends ends, uint32_t peer_seq,
                             const struct dpdk_tcp_options *options)
{
    const uint64_t number = rb_dpdk_stack_now() >> PERIOD_SHIFT;
    struct period *period = &cookies.periods[number % PERIOD_COUNT];
    if (!is_valid(period)) {
        forget(period);
        *period = (struct period){ .has_cookies = true, .number = number };
    }
    uint32_t mss_index = LWIP_ARRAYSIZE(mss_steps) - 1;
    while (mss_index > 0 && mss_steps[mss_index] > options->mss) {
        mss_index--;
    }
    return (uint32_t)sign(period, ends, peer_seq,
                          mss_index << MSS_SHIFT | (options->selective ? SELECTIVE : 0) |
                              options->scale);
}

/* Invariant 2. False: the set has the fingerprint already, or no room for it. */
static bool mark_used(struct period *period, uint32_t fingerprint)
{
    if (period->used == NULL) {
        period->used = rb_alloc(cookies.budget, USED_BYTES);
    }
    if (period->used == NULL || period->used_count == USED_MAX) {
        return false;
    }
    uint32_t slot = fingerprint % USED_SLOTS;
    for (; period->used[slot] != 0; slot = (slot + 1) % USED_SLOTS) {
        if (period->used[slot] == fingerprint) {
            return false;
        }
    }
    period->used[slot] = fingerprint;
    period->used_count++;
    return true;
}

bool rb_dpdk_cookie_accept(struct dpdk_ends ends, uint32_t peer_seq, uint32_t cookie,
                           struct dpdk_tcp_options *ret_options)
{
    for (uint32_t i = 0; i < PERIOD_COUNT; i++) {
        struct period *period = &cookies.periods[i];
        const uint64_t signature = sign(period, ends, peer_seq, cookie & FIELDS);
        if (is_valid(period) && (uint32_t)signature == cookie &&
            mark_used(period, (uint32_t)rb_max(signature >> 32, 1))) {
            *ret_options =
                (struct dpdk_tcp_options){ .mss = mss_steps[(cookie & FIELDS) >> MSS_SHIFT],
                                           .scale = cookie & SCALE,
                                           .selective = (cookie & SELECTIVE) != 0 };
            return true;
        }
    }
    return false;
}

void rb_dpdk_cookies_start(struct rb_budget *budget)
{
    cookies.budget = budget;
}

void rb_dpdk_cookies_stop(void)
{
    for (uint32_t i = 0; i < PERIOD_COUNT; i++) {
        forget(&cookies.periods[i]);
    }
}
