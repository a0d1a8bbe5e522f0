/* round.c - see round.h. */
#include "cluster/link/round.h"

#include "base/number.h"

static uint32_t first_of(const struct rb_round *round, const struct rb_dialer *dialer,
                         uint32_t count)
{
    return round->in_order ? 0 : rb_env_below(dialer->port->core->env, count);
}

uint32_t rb_round_url(struct rb_round *round, const struct rb_dialer *dialer, uint32_t url_count)
{
    round->url_at =
        round->url_count == 0 ? first_of(round, dialer, url_count) : round->url_at % url_count;
    round->url_count = url_count;
    return round->url_at;
}

void rb_round_aim(const struct rb_round *round, struct rb_dialer *dialer, struct rb_endpoint url)
{
    if (round->addr_count == 0) {
        dialer->endpoint = url;
    } else {
        dialer->endpoint.addr = round->addrs[round->addr_at];
    }
}

void rb_round_resolved(struct rb_round *round, struct rb_dialer *dialer,
                       const struct rb_addr *addrs, uint32_t count)
{
    round->addr_at = 0;
    round->addr_count = (uint32_t)rb_min(count, RB_ROUND_ADDRS_MAX);
    if (count > 0) {
        const uint32_t first = first_of(round, dialer, count);
        for (uint32_t i = 0; i < round->addr_count; i++) {
            round->addrs[i] = addrs[(first + i) % count];
        }
        rb_dialer_arm(dialer, 0, 0);
    }
}

bool rb_round_failed(struct rb_round *round, struct rb_dialer *dialer, uint64_t first_ns,
                     uint64_t max_ns)
{
    if (++round->addr_at >= round->addr_count) {
        round->addr_count = 0;
        round->url_at++;
        round->urls_tried++;
    }
    if (round->urls_tried < round->url_count) {
        rb_dialer_arm(dialer, 0, 0);
        return false;
    }
    rb_round_end(round);
    dialer->attempts = ++round->failed_count;
    rb_dialer_back_off(dialer, first_ns, max_ns);
    return true;
}
