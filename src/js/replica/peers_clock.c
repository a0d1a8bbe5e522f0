/* peers_clock.c - the time of day on which this server and the others agree.
 *
 * 1. Frames say what the sender's clock shows. The home keeps that as a distance to its monotonic
 *    clock, so a step of its own time of day changes nothing of what it knows of the others.
 * 2. The agreed time is the median of all clocks; of two in the middle the earlier one, so that
 *    nothing expires early. The own clock counts as long as it is within a second of that.
 * 3. A frame that was long on its way shows a clock as behind. So a later time counts at once, an
 *    earlier one when frames have said so for a second.
 * 4. Only home 0 hears all servers in each heartbeat. The other homes take its bounds from the relay. */
#include "js/replica/relay_inside.h"

#include "base/duration.h"

#define JITTER_NS INT64_C(250000000)
#define FORGET_NS (600 * RB_SECOND_NS) /* the clock of a server that is gone */
#define WARN_NS (60 * RB_SECOND_NS)

/* Of the others' clocks those between which the own one would be the median. */
static void find_bounds(struct rb_js_peers *p)
{
    int64_t sorted[RB_RAFT_MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < p->node_count; i++) {
        const struct rb_js_clock *clock = &p->nodes[i].clock;
        if (clock->known) {
            uint32_t at = count++;
            for (; at > 0 && sorted[at - 1] > clock->offset_ns; at--) {
                sorted[at] = sorted[at - 1];
            }
            sorted[at] = clock->offset_ns;
        }
    }
    p->options.relay->low_ns = count > 1 ? sorted[count / 2 - 1] : INT64_MIN;
    p->options.relay->high_ns = count > 0 ? sorted[count / 2] : INT64_MAX;
}

void rb_js_clock_note(struct rb_js_peers *p, struct rb_js_clock *clock, uint64_t wall_ns)
{
    if (p->options.home != 0) { /* invariant 4 */
        return;
    }
    int64_t offset_ns = (int64_t)(wall_ns - p->now_ns);
    bool behind = clock->known && offset_ns < clock->offset_ns - JITTER_NS;
    clock->heard_ns = p->now_ns;
    if (!behind || clock->behind_ns == 0) { /* invariant 3 */
        clock->behind_ns = behind ? p->now_ns : 0;
    }
    if (!clock->known || offset_ns > clock->offset_ns ||
        (behind && clock->behind_ns + RB_SECOND_NS < p->now_ns)) {
        *clock =
            (struct rb_js_clock){ .known = true, .offset_ns = offset_ns, .heard_ns = p->now_ns };
        find_bounds(p);
    }
}

/* How far `wall_ns` is ahead of the agreed time; 0: it is right. */
static int64_t error_of(const struct rb_js_peers *p, uint64_t now_ns, uint64_t wall_ns)
{
    const int64_t low_ns = p->options.relay->low_ns, high_ns = p->options.relay->high_ns;
    int64_t own_ns = (int64_t)(wall_ns - now_ns);
    int64_t error_ns = own_ns > high_ns ? own_ns - high_ns : own_ns < low_ns ? own_ns - low_ns : 0;
    return error_ns > RB_SECOND_NS || error_ns < -RB_SECOND_NS ? error_ns : 0;
}

uint64_t rb_js_peers_time(const struct rb_js_peers *p, uint64_t now_ns, uint64_t wall_ns,
                          uint64_t before_ns)
{
    uint64_t agreed_ns = wall_ns - (uint64_t)error_of(p, now_ns, wall_ns);
    bool was_ahead = before_ns > agreed_ns + 2 * RB_SECOND_NS;
    return agreed_ns > before_ns || was_ahead ? agreed_ns : before_ns;
}

void rb_js_clocks_beat(struct rb_js_peers *p)
{
    struct rb_env *env = p->options.env;
    if (p->options.home != 0) { /* invariant 4 */
        return;
    }
    for (uint32_t i = 0; i < p->node_count; i++) {
        struct rb_js_clock *clock = &p->nodes[i].clock;
        if (clock->known && clock->heard_ns + FORGET_NS < p->now_ns) {
            clock->known = false;
            find_bounds(p);
        }
    }
    int64_t error_ns = error_of(p, p->now_ns, env->wall_ns(env->ctx));
    if (error_ns == 0 || p->clock_warn_ns == 0) { /* not for a frame that was late */
        p->clock_warn_ns = error_ns == 0 ? 0 : p->now_ns + RB_SECOND_NS;
    } else if (p->clock_warn_ns < p->now_ns && p->options.text_log != NULL) {
        p->clock_warn_ns = p->now_ns + WARN_NS;
        rb_log_wrn(p->options.text_log,
                   "JetStream cluster: this server's clock is %lld s %s the other servers'; "
                   "JetStream uses their time",
                   (long long)((error_ns < 0 ? -error_ns : error_ns) / RB_SECOND_NS),
                   error_ns < 0 ? "behind" : "ahead of");
    }
}
