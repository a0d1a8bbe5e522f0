/* role.c - a stream takes the lead, or loses it.
 *
 *   FOLLOWING --rb_js_stream_lead()--> LEADING: listens, arms timers; opens its consumers
 *   LEADING --rb_js_stream_follow()--> FOLLOWING: is silent; shuts its consumers, which forget what
 *                                      only this leader knew
 *
 * Both may happen at any index of the log, since the state that commands made does not depend on
 * them. A new leader begins with that state.
 *
 * A stream may have thousands of consumers, and opening one counts its pending messages. So they
 * are opened and shut in slices. Meanwhile no command is applied: the counts are of one moment, and
 * commands of another leader find nothing of this one.
 */
#include "js/consumer/consumer.h"
#include "js/lifecycle/lifecycle_inside.h"
#include "js/replica/replica.h"
#include "js/stream/metadata.h"
#include "ringbus/check.h"

static void end_walk(struct rb_js_stream *stream)
{
    if (stream->life->changing != NULL) {
        stream->life->changing = NULL;
        rb_js_group_pause(&stream->group, false);
    }
}

/* Opens or shuts consumers from `changing` on. True: that was the last. */
static bool change_some(struct rb_js_stream *stream, uint32_t steps)
{
    struct rb_list **next = &stream->life->changing;
    for (;;) {
        if (stream->consumers.uncounted != NULL && rb_js_stream_leads(stream)) {
            if (!rb_js_consumer_count(stream->consumers.uncounted, &steps)) {
                return false;
            }
            stream->consumers.uncounted = NULL;
        }
        if (*next == &stream->consumers.all) {
            return true;
        }
        if (steps == 0) {
            return false;
        }
        steps--;
        struct rb_js_consumer *consumer = RB_CONTAINER(*next, struct rb_js_consumer, of_stream);
        *next = (*next)->next;
        if (rb_js_stream_leads(stream)) {
            rb_js_consumer_opened(consumer);
            if (stream->replicated) {
                stream->account->js->api.lead_changed(stream, consumer, true);
            }
        } else {
            rb_js_consumer_shut(consumer);
        }
    }
}

/* Shuts all consumers that are open. */
static void shut_all(struct rb_js_stream *stream)
{
    RB_LIST_EACH (struct rb_js_consumer, consumer, &stream->consumers.all, of_stream) {
        rb_js_consumer_shut(consumer);
    }
}

/* The chore that opens or shuts the consumers, while the group applies nothing. True: it has more to do. */
static bool change_consumers(struct rb_chore *chore, uint32_t steps)
{
    struct rb_js_life *const life = RB_CONTAINER(chore, struct rb_js_life, role_chore);
    struct rb_js_stream *stream = life->stream;
    if (stream->phase != RB_JS_STREAM_SERVING || stream->account->js->closing) {
        if (stream->phase == RB_JS_STREAM_SERVING && !rb_js_stream_leads(stream)) {
            shut_all(stream); /* a home that closes still applies the next leader's commands */
        }
        end_walk(stream);
        return false;
    }
    if (life->changing == NULL) {
        if (rb_js_group_blocked(&stream->group)) {
            return true; /* once the command, or the checkpoint, is done */
        }
        rb_js_group_pause(&stream->group, true);
        rb_js_consumers_sort(stream); /* a request that lists them would sort them between slices */
        life->changing = stream->consumers.all.next;
    }
    if (!change_some(stream, steps)) {
        return true;
    }
    end_walk(stream);
    rb_js_stream_arm(stream);
    return false;
}

/* Changes the consumers as the role demands, the first slice at once. */
static void change(struct rb_js_stream *stream, uint32_t steps)
{
    if (change_consumers(&stream->life->role_chore, steps)) {
        rb_chores_add(&stream->account->js->core->chores, &stream->life->role_chore);
    }
}

void rb_js_role_init(struct rb_js_stream *stream)
{
    rb_chore_init(&stream->life->role_chore, "changing the role of a stream", change_consumers);
}

static void warn_of_metadata(const struct rb_js_stream *stream)
{
    const struct rb_js *js = stream->account->js;
    struct rb_js_error error;
    if (!rb_js_stream_metadata_check(stream->config, &error)) {
        rb_log_wrn(js->text_log, RB_JS_STREAM_TEXT ": %s", RB_JS_STREAM_ARGS(stream), error.text);
    }
}

bool rb_js_stream_subscribe(struct rb_js_stream *stream)
{
    if (rb_js_stream_listen(stream) != RB_OK ||
        stream->account->js->api.direct_open(stream) != RB_OK ||
        rb_js_sources_configure(stream) != RB_OK) {
        rb_js_stream_go_offline(stream, "memory budget spent: its subjects are not subscribed");
        return false;
    }
    return true;
}

/* Makes the stream the leader, or takes it offline. It opens up to `steps` consumers at once. */
static void lead(struct rb_js_stream *stream, uint32_t steps)
{
    if (rb_js_remote_is_forgotten(stream)) {
        rb_js_stream_go_offline(stream, RB_JS_REMOTE_FORGOTTEN);
        return;
    }
    if (rb_js_handover_lead(stream) != RB_OK || rb_js_leader_acquire(stream) != RB_OK) {
        rb_js_handover_end(stream);
        rb_js_stream_go_offline(stream, "memory was refused for its leader");
        return;
    }
    stream->role = RB_JS_LEADING;
    rb_js_stream_count_led(stream);
    stream->consumers.is_deaf = false;
    stream->lead.given_ns = rb_js_group_status(&stream->group).given_ns;
    stream->lead.since_ns = stream->account->js->wall_ns;
    if (stream->account->hidden) {
        return; /* its commands come from the meta group alone */
    }
    if (!rb_js_stream_subscribe(stream)) {
        return;
    }
    (void)rb_js_stream_raise(stream);
    rb_js_remote_review(stream);
    warn_of_metadata(stream);
    rb_js_sources_wake(stream->account, stream->name);
    rb_js_schedules_open(stream);
    change(stream, steps);
}

void rb_js_stream_opened(struct rb_js_stream *stream)
{
    const struct rb_js *js = stream->account->js;
    stream->phase = RB_JS_STREAM_SERVING;
    stream->life->step = RB_JS_LIFE_LIVES;
    stream->unconfirmed = (!js->ready_to_serve || stream->life->imported) && js->meta != NULL &&
                          !stream->account->hidden;
    js->api.tell_state(stream->account, stream->name);
    rb_js_stream_settle(stream);
    rb_js_remote_review(stream);
    if (stream->replicated) {
        stream->role = RB_JS_FOLLOWING;
        if (stream->group_origin.len > 0 && rb_js_stream_open_replica(stream) != RB_OK) {
            rb_js_stream_go_offline(stream, "memory was refused for its group");
        }
    } else if (stream->unconfirmed) {
        stream->role = RB_JS_FOLLOWING;
    } else {
        lead(stream, UINT32_MAX); /* a group of one; no client waits for the server yet */
    }
}

void rb_js_stream_lead(struct rb_js_stream *stream)
{
    if (stream->phase != RB_JS_STREAM_SERVING || stream->role != RB_JS_FOLLOWING) {
        return;
    }
    if (stream->life->changing != NULL) { /* it lost the lead just before */
        rb_chore_cancel(&stream->life->role_chore);
        shut_all(stream);
        end_walk(stream);
    }
    lead(stream, stream->account->js->core->chores.slice_steps);
    rb_js_check_stream(stream);
}

void rb_js_stream_confirm(struct rb_js_stream *stream)
{
    if (stream->unconfirmed) {
        stream->unconfirmed = false;
        rb_js_replica_activate(&stream->group);
    }
    if (!stream->replicated) {
        rb_js_stream_lead(stream); /* if it does not lead already */
    }
}

void rb_js_stream_has_majority(struct rb_js_stream *stream)
{
    stream->lead.awaits_majority = false;
    rb_js_replica_promote(&stream->group, RB_JS_PROMOTES_IN_TIME);
    if (rb_js_stream_leads(stream)) {
        rb_js_sources_resume(stream);
    }
}

void rb_js_stream_follow(struct rb_js_stream *stream)
{
    if (stream->role != RB_JS_LEADING) {
        return;
    }
    stream->role = RB_JS_FOLLOWING;
    rb_js_stream_count_led(stream);
    stream->lead.until_ns = stream->account->js->now_ns;
    stream->lead.last_index = rb_js_group_newest(&stream->group);
    rb_js_handover_begin(stream);
    rb_js_stream_stop(stream, RB_JS_STOP_SERVING);
    rb_js_leader_release(stream);
    rb_chore_cancel(&stream->life->role_chore);
    end_walk(stream);
    if (rb_js_group_blocked(&stream->group)) {
        shut_all(stream); /* or a command of the next leader could come first */
    } else {
        change(stream, stream->account->js->core->chores.slice_steps);
    }
    rb_js_group_yield(&stream->group, RB_ERR_CANCELED);
    rb_js_check_stream(stream);
}

void rb_js_stream_overhear(struct rb_js_stream *stream, bool hears)
{
    if (stream->consumers.is_deaf == hears && stream->life->changing == NULL) {
        stream->consumers.is_deaf = !hears;
        rb_chore_cancel(&stream->life->role_chore);
        change(stream, stream->account->js->core->chores.slice_steps);
    }
}

void rb_js_stream_end_missed(struct rb_js_stream *stream, const struct rb_js_group_status *status)
{
    if (stream->gets.follower.found_ns != status->found_ns && stream->life->changing == NULL &&
        rb_js_follower_has_settled(stream, status)) {
        stream->gets.follower.found_ns = status->found_ns;
        rb_chore_cancel(&stream->life->role_chore);
        change(stream, stream->account->js->core->chores.slice_steps);
    }
}

void rb_js_stream_restoring(struct rb_js_stream *stream, bool restoring)
{
    if (rb_js_stream_leads(stream)) {
        rb_js_leader_restoring(stream, restoring);
        if (!restoring) {
            rb_js_sources_resume(stream);
        }
    }
}

static bool role_may_move(const struct rb_js_stream *stream)
{
    return !stream->unconfirmed;
}

static bool role_is_idle(struct rb_js_stream *stream)
{
    return !rb_chore_waits(&stream->life->role_chore);
}

static void free_role(struct rb_js_stream *stream)
{
    rb_chore_cancel(&stream->life->role_chore);
}

const struct rb_js_stream_part rb_js_role_part = {
    .may_move = role_may_move,
    .is_idle = role_is_idle,
    .free = free_role,
};
