/* tick.c - a home's work of each second: it tells the server of its streams, and repeats its reports.
 *
 * 1. A tick runs in any turn when it is due. It has a timer only for some seconds after a record or the turn of a
 *    group, and while something is unfinished. So a home whose groups are quiet is not woken. */
#include "js/lifecycle/lifecycle.h"
#include "js/lifecycle/spare.h"
#include "js/meta/meta_inside.h"
#include "js/replica/peers.h"

#define TICK_NS UINT64_C(1000000000)
#define STIRRED_NS (3 * TICK_NS)

uint32_t rb_js_count_streams(const struct rb_js *js)
{
    uint32_t count = 0;
    RB_LIST_EACH (const struct rb_js_account, account, &js->accounts.all, link) {
        count += account->hidden ? 0 : account->stream_count;
    }
    return count;
}

static void tick(struct rb_js_meta *meta)
{
    struct rb_js *js = meta->js;
    struct rb_js_peers_stats stats;
    meta->ticks.next_ns = js->now_ns + TICK_NS;
    meta->ticks.gone_version = meta->view.gone.version;
    meta->ticks.removed = meta->view.status.removed;
    const uint32_t version = js->homes->version;
    meta->ticks.version = rb_js_streams_raise(js) ? 0 : version;
    rb_js_drops_report(meta);
    rb_js_spares_review(js, js->homes->takes_over ||
                                rb_js_server_taking_over(rb_js_meta_servers(js)) != nullptr);
    if (meta->view.status.removed) {
        rb_js_give_leads_away(meta);
    } else if (rb_js_meta_leads(js)) {
        rb_js_replace_replicas(meta);
    }
    rb_js_peers_stats(js->peers, &stats);
    uint32_t hidden = js->accounts.hidden == NULL ? 0 : js->accounts.hidden->stream_count;
    const uint64_t since_ns = meta->ticks.facts.measured_ns;
    meta->ticks.facts = (struct rb_js_home_facts){ .incarnation = js->incarnation,
                                                   .replicas = stats.groups - hidden,
                                                   .streams = rb_js_count_streams(js),
                                                   .incomplete = rb_js_peers_incomplete(
                                                       js->peers, meta->identity.cluster),
                                                   .replaced = meta->rounds.replaced,
                                                   .outdated = rb_js_peers_is_outdated(js->peers) };
    rb_js_balance_measure(js, since_ns, &meta->ticks.facts);
    rb_js_feed_set_home(meta->feed, meta->home, &meta->ticks.facts);
}

void rb_js_meta_wait(struct rb_js *js, struct rb_js_meta_wait *wait, struct rb_timer *timer,
                     uint64_t delay_ns)
{
    rb_js_meta_wait_end(wait);
    wait->timer = timer;
    wait->delay_ns = delay_ns;
    rb_list_init(&wait->link);
    rb_list_append(&js->meta->ticks.waits, &wait->link);
}

void rb_js_meta_wait_end(struct rb_js_meta_wait *wait)
{
    if (wait->timer != NULL) {
        rb_list_remove(&wait->link);
        wait->timer = NULL;
    }
}

void rb_js_ticks_stir(struct rb_js_meta *meta)
{
    struct rb_js *js = meta->js;
    meta->ticks.until_ns = js->now_ns + STIRRED_NS;
    RB_LIST_EACH_SAFE (struct rb_js_meta_wait, wait, &meta->ticks.waits, link) {
        rb_wheel_arm(&js->wheel, wait->timer, js->now_ns + wait->delay_ns);
        rb_js_meta_wait_end(wait);
    }
}

/* A removed server gives up its leads, and is replaced, without waiting for the next second. */
static bool has_removal(const struct rb_js_meta *meta)
{
    return meta->ticks.removed != meta->view.status.removed ||
           (meta->view.gone.count > 0 && meta->ticks.gone_version != meta->view.gone.version);
}

void rb_js_ticks_turn(struct rb_js_meta *meta)
{
    struct rb_js_ticks *ticks = &meta->ticks;
    const uint64_t group_turns = rb_js_peers_group_turns(meta->js->peers);
    if (group_turns != ticks->group_turns || !rb_list_empty(&meta->js->streams->dropped)) {
        ticks->group_turns = group_turns;
        rb_js_ticks_stir(meta);
    }
    if (meta->js->now_ns >= ticks->next_ns || has_removal(meta)) {
        tick(meta);
    }
}

static bool is_unfinished(const struct rb_js_meta *meta)
{
    const struct rb_js *js = meta->js;
    const struct rb_js_home_facts *facts = &meta->ticks.facts;
    const bool replaces =
        !rb_list_empty(&meta->rounds.assignments) || facts->replaced != meta->view.gone.version;
    return facts->incarnation == 0 || meta->ticks.version != js->homes->version ||
           facts->incomplete > 0 || js->assigning->awaits_records ||
           !rb_list_empty(&js->streams->spares.all) ||
           facts->outdated != rb_js_peers_is_outdated(js->peers) || !rb_list_empty(&meta->drops) ||
           (meta->view.status.removed ? facts->replicas > 0 : rb_js_meta_leads(js) && replaces);
}

/* Invariant 1. Groups have their turns after this room. */
uint64_t rb_js_ticks_due(const struct rb_js_meta *meta)
{
    const struct rb_js *js = meta->js;
    const struct rb_js_ticks *ticks = &meta->ticks;
    const bool turned = rb_js_peers_group_turns(js->peers) != ticks->group_turns;
    if ((turned && !rb_list_empty(&ticks->waits)) || has_removal(meta)) {
        return js->now_ns;
    }
    return turned || ticks->next_ns <= ticks->until_ns || is_unfinished(meta) ? ticks->next_ns
                                                                              : UINT64_MAX;
}
