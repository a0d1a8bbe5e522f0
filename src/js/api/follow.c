/* follow.c - looks several times a second at the replicas of an account's streams whose leader is on another server,
 * or nowhere.
 *
 *   has all that is committed, allow_direct --> answers direct gets; all replicas are one queue group, so one of
 *                                               them gets each request. Answers may be a little older than the leader's
 *   no leader for a while                   --> advisories say so, until there is one; the meta leader is asked
 *                                               whether the group may go on without a majority (control/control.h);
 *                                               its consumers hear no pull requests, and it answers no gets
 *   any mirror that answers direct gets     --> answers for its origin, too, while that is offline */
#include <string.h>

#include "base/steps.h"
#include "js/api/api_inside.h"
#include "js/control/control.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta.h"
#include "js/replica/peers.h"

#define LOOK_NS UINT64_C(250000000)
#define LOOKS_MAX 4096u    /* streams at a time */
#define ADVISORIES_MAX 64u /* likewise */
#define CALM_ROUNDS 3u     /* after the last turn of a group: has_all() needs two whole ones */
#define STRANDED_NS UINT64_C(2000000000) /* longer than an election */
#define STRANDED_ROUNDS 4u               /* from one request to the next */
#define LOST_NS UINT64_C(5000000000)

/* True twice in a row: the first message of a leader may tell too little. */
static bool has_all(struct rb_js_follower *follower, const struct rb_js_stream *stream,
                    const struct rb_js_group_status *status)
{
    bool before = follower->caught_up;
    follower->caught_up = status->voter && status->leader.node != 0 && status->caught_up &&
                          stream->group.applied >= status->told_commit_index;
    return before && follower->caught_up;
}

/* Streams take turns by their names, so that those which wait in vain do not crowd out the others. */
static void ask_for_rescue(const struct rb_js_stream *stream, uint32_t *advisories)
{
    const struct rb_js *js = stream->account->js;
    uint64_t rounds = STRANDED_ROUNDS + stream->account->stream_count / (ADVISORIES_MAX / 2);
    if (*advisories > 0 && (js->now_ns / LOOK_NS + rb_slice_hash(stream->name)) % rounds == 0 &&
        rb_js_rescue_may_be_due(stream)) {
        (*advisories)--;
        rb_js_report_stranded(stream);
    }
}

static void look_at(struct rb_js_stream *stream, uint32_t *advisories)
{
    struct rb_js_follower *follower = &stream->gets.follower;
    rb_js_direct_stand_in(stream);
    if (stream->phase != RB_JS_STREAM_SERVING || stream->role != RB_JS_FOLLOWING) {
        *follower = (struct rb_js_follower){ .caught_up = false };
        return; /* role.c opens and closes the direct gets of a leader */
    }
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    uint64_t now_ns = stream->account->js->now_ns;
    if (status.leader.node != 0) {
        follower->alone_since_ns = 0;
    } else if (follower->alone_since_ns == 0) {
        follower->alone_since_ns = now_ns;
    } else if ((status.voter || stream->config->storage == RB_JS_MEMORY) &&
               now_ns >= follower->alone_since_ns + STRANDED_NS) {
        ask_for_rescue(stream, advisories);
        if (status.voter && now_ns >= follower->alone_since_ns + LOST_NS) {
            rb_js_advise_lost(stream, advisories);
        }
    }
    const bool is_lost =
        follower->alone_since_ns != 0 && now_ns >= follower->alone_since_ns + LOST_NS;
    rb_js_stream_overhear(stream, !is_lost);
    rb_js_stream_end_missed(stream, &status);
    rb_js_direct_follow(stream);
    const bool is_cut_off = rb_js_remote_is_cut_off(stream);
    bool reads = has_all(follower, stream, &status) && stream->config->allow_direct &&
                 !status.damaged && !is_cut_off;
    if (reads && !stream->gets.is_open) {
        (void)rb_js_direct_open(stream); /* without memory the others answer */
    } else if (stream->gets.is_open &&
               (is_lost || is_cut_off || !rb_js_group_may_serve_reads(&status))) {
        stream->gets.is_open = false;
        rb_js_direct_close(stream);
    }
}

/* Changes when a server comes or goes, or this one loses or regains the bucket. */
static uint64_t sum_online(struct rb_js *js)
{
    const struct rb_js_servers *servers = rb_js_meta_servers(js);
    uint64_t sum = js->shared->ownership.lacks_access;
    for (uint32_t i = 0; i < servers->count; i++) {
        sum += servers->items[i].online ? servers->items[i].number : 0;
    }
    return sum;
}

/* True if a round would find nothing new, since all groups of the home are quiet. A group without a
 * leader is never quiet. */
static bool is_calm(struct rb_js_api *api)
{
    const struct rb_js_peers *peers = api->account->js->peers;
    uint64_t turns = peers == NULL ? 0 : rb_js_peers_group_turns(peers);
    turns += sum_online(api->account->js) + rb_js_meta_records_seen(api->account->js);
    api->calm_rounds = turns == api->followed_turns ? api->calm_rounds : 0;
    api->followed_turns = turns;
    if (api->followed_len > 0) {
        return false; /* a round is under way */
    }
    api->calm_rounds += api->calm_rounds <= CALM_ROUNDS;
    return api->calm_rounds > CALM_ROUNDS;
}

static void look(struct rb_js_api_timed *timed)
{
    struct rb_js_api *api = RB_CONTAINER(timed, struct rb_js_api, following);
    struct rb_js *js = api->account->js;
    const bool calm = is_calm(api);
    if (calm && !api->follows_mirror) { /* a mirror's origin may be in another home */
        rb_js_meta_wait(js, &api->resting, &api->following.timer, LOOK_NS);
        return;
    }
    rb_wheel_arm(&js->wheel, &api->following.timer, js->now_ns + LOOK_NS);
    if (calm) {
        return;
    }
    api->follows_mirror &= api->followed_len > 0;
    struct rb_slice last = rb_slice_of(api->followed, api->followed_len);
    struct rb_js_stream *stream = rb_js_stream_after(api->account, last);
    uint32_t advisories = ADVISORIES_MAX;
    for (uint32_t i = 0; i < LOOKS_MAX && stream != NULL; i++) {
        rb_steps_take(1);
        look_at(stream, &advisories);
        if (stream->gets.is_open && stream->gets.follower.alone_since_ns != 0) {
            api->calm_rounds = 0; /* its next campaign may come later than the end of its gets */
        }
        api->follows_mirror |= stream->config != NULL && stream->config->mirror != NULL;
        last = stream->name;
        struct rb_list *next = stream->link.next;
        stream =
            next == &api->account->streams ? NULL : RB_CONTAINER(next, struct rb_js_stream, link);
    }
    api->followed_len = stream == NULL ? 0 : (uint8_t)last.len;
    memmove(api->followed, last.ptr, api->followed_len);
}

void rb_js_follow(struct rb_js_api *api)
{
    struct rb_js *js = api->account->js;
    if (rb_js_in_cluster(js) && !rb_timer_armed(&api->following.timer)) {
        rb_js_meta_wait_end(&api->resting);
        rb_timer_init(&api->following.timer, RB_JS_TIMER_API);
        api->following.fired = look;
        rb_wheel_arm(&js->wheel, &api->following.timer, js->now_ns + LOOK_NS);
    }
}
