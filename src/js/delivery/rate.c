/* rate.c - the metadata key ringbus.max_deliver_rate: a token bucket with one second's deliveries.
 *
 * 1. The bucket is the time at which it will be full, at most a second ahead. That does not depend on the rate, so an
 *    update keeps it.
 * 2. A run asks once how many messages it may send, and pays afterwards for those that a client got.
 * 3. The bucket is not replicated. A new leader takes it as emptied by the last delivery that there may have been.
 */
#include "base/duration.h"
#include "base/number.h"
#include "js/delivery/delivery_inside.h"

static uint64_t token_ns(const struct rb_js_consumer *consumer)
{
    return RB_SECOND_NS / consumer->max_deliver_rate;
}

void rb_js_rate_open(struct rb_js_consumer *consumer)
{
    const struct rb_js *const js = rb_js_consumer_js(consumer);
    const struct rb_js_stream *const stream = consumer->stream;
    /* Otherwise a crash may have lost the record of the last deliveries. */
    const bool all_logged = stream->lead.given_ns != 0 || (rb_js_consumer_logs(consumer) &&
                                                           rb_js_stream_has_other_replicas(stream));
    const uint64_t last_ns = (uint64_t)consumer->delivered.last_ns;
    const uint64_t age_ns = all_logged && last_ns < js->wall_ns ? js->wall_ns - last_ns : 0;
    consumer->leader->rate_full_ns = js->now_ns + RB_SECOND_NS - rb_min(age_ns, RB_SECOND_NS);
}

uint32_t rb_js_rate_allows(const struct rb_js_consumer *consumer, uint32_t max)
{
    const uint64_t now_ns = rb_js_consumer_js(consumer)->now_ns;
    const uint64_t debt_ns = rb_max(consumer->leader->rate_full_ns, now_ns) - now_ns;
    return (uint32_t)rb_min((RB_SECOND_NS - rb_min(debt_ns, RB_SECOND_NS)) / token_ns(consumer),
                            max);
}

void rb_js_rate_pay(struct rb_js_consumer *consumer, uint32_t count)
{
    struct rb_js_consumer_leader *const leader = consumer->leader;
    leader->rate_full_ns = rb_max(leader->rate_full_ns, rb_js_consumer_js(consumer)->now_ns) +
                           count * token_ns(consumer);
    leader->rate_due_ns = 0;
    if (rb_js_rate_allows(consumer, 1) == 0) {
        leader->rate_due_ns = leader->rate_full_ns + token_ns(consumer) - RB_SECOND_NS;
        rb_js_consumer_arm(consumer, leader->rate_due_ns);
        rb_js_pulls_held_back(consumer);
    }
}
