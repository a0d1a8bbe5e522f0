/* others.c - what a home has to do with the homes of other servers, which have other replicas of its
 * streams: replica/peers.h says in which order.
 *
 * Frames are taken from when the log is open until all groups have ended. Then the log is closed,
 * and nothing may read it for a follower any more.
 */
#include "base/number.h"
#include "core/replication.h"
#include "js/home/home.h"
#include "js/home/home_inside.h"
#include "js/meta/assignment.h"
#include "js/meta/meta.h"
#include "js/replica/bundle.h"
#include "js/replica/peers.h"
#include "js/replica/replica.h"
#include "js/snapshot/snapshots.h"
#include "js/stream/stream.h"

#define END_NS UINT64_C(1000000000)

static bool talks(const struct rb_js *js)
{
    return js->peers != NULL && rb_js_home(js)->shutdown.stage <= RB_JS_CLOSE_WRITES;
}

enum rb_err rb_js_others_begin(struct rb_js *js)
{
    if (js->options.peers == NULL) {
        return RB_OK;
    }
    struct rb_js_peers_options options = *js->options.peers;
    if (options.incarnation == 0) {
        options.incarnation = rb_js_home_incarnation(js);
    }
    if (options.incarnation == 0) { /* other servers must not hear of one that a crash takes back */
        enum rb_err err = rb_js_home_draw(js);
        return err == RB_OK ? RB_ERR_BUSY : err;
    }
    js->incarnation = options.incarnation;
    js->homes->incarnations[js->options.home] = options.incarnation;
    js->node = options.node;
    options.home = js->options.home;
    options.server = js->homes->options.shard_count > 1 ? &js->homes->logs : NULL;
    js->homes->logs.unrenewed |= (uint64_t)!rb_js_home_retires(js->homes, options.home)
                                 << options.home;
    options.log = js->log;
    options.state_group = RB_JS_HOME_GROUP;
    options.all_open = &js->ready_to_serve;
    options.disk = js->disk;
    options.budget = js->budget;
    options.pools = &js->pools;
    options.env = js->env;
    options.text_log = js->text_log;
    options.snapshots = rb_js_snapshots_user(js);
    options.notes = rb_js_replication_user(js);
    options.relay = js->homes->relay;
    enum rb_err err = rb_js_peers_create(&options, &js->peers);
    return err == RB_OK ? rb_js_snapshots_create(js) : err;
}

bool rb_js_others_turn(struct rb_js *js)
{
    if (!talks(js)) {
        return false;
    }
    rb_js_ballast_turn(js);
    rb_js_peers_spent(js->peers, js->space.full || js->space.lacks_memory);
    bool worked = rb_js_snapshots_turn(js);
    worked |= rb_js_peers_turn(js->peers); /* records of a switch are before those of its group */
    if (rb_js_home(js)->damaged && rb_js_peers_settled(js->peers)) {
        rb_js_home(js)->damaged = false;
        rb_js_states_decided(js);
    }
    return worked;
}

/* Home 0 has the meta group, so it hears all servers; another home may hear none. */
uint64_t rb_js_others_time(struct rb_js *js, uint64_t wall_ns)
{
    _Atomic uint64_t *shared = &js->shared->clock_error_ns;
    uint64_t error_ns = atomic_load_explicit(shared, memory_order_relaxed);
    if (js->options.home != 0) {
        return rb_js_peers_time(js->peers, js->now_ns, wall_ns - error_ns, js->wall_ns);
    }
    uint64_t found_ns = wall_ns - rb_js_peers_time(js->peers, js->now_ns, wall_ns, 0);
    if (found_ns != error_ns) {
        atomic_store_explicit(shared, found_ns, memory_order_relaxed);
    }
    return rb_js_peers_time(js->peers, js->now_ns, wall_ns, js->wall_ns);
}

uint64_t rb_js_others_due(const struct rb_js *js)
{
    return talks(js) ? rb_min(rb_js_peers_due(js->peers), rb_js_snapshots_due(js)) : UINT64_MAX;
}

bool rb_js_others_busy(struct rb_js *js)
{
    return js->peers != NULL && (!rb_js_snapshots_stop(js) || !rb_js_peers_close(js->peers) ||
                                 rb_js_peers_reading(js->peers));
}

bool rb_js_others_give_lead(struct rb_js_stream *stream)
{
    struct rb_js_group *group = &stream->group;
    if (group->replica == NULL || rb_js_group_stopped(group) || !rb_js_group_status(group).leads) {
        return false;
    }
    enum rb_err err = rb_js_replica_move(group, 0);
    return err == RB_OK || err == RB_ERR_BUSY;
}

/* What it proposed gets a second, since the other replicas may be unable to commit it. */
bool rb_js_others_leave(struct rb_js_stream *stream)
{
    const struct rb_js *js = stream->account->js;
    struct rb_js_group *group = &stream->group;
    if (group->replica == NULL || rb_js_group_stopped(group)) {
        return true;
    }
    if (rb_js_group_suspended(group)) {
        return false; /* a checkpoint must not have half a command */
    }
    bool proposed = rb_js_group_status(group).leads ? !rb_js_group_idle(group)
                                                    : group->applied < stream->lead.last_index;
    if (proposed && js->now_ns < rb_js_home(js)->shutdown.begun_ns + END_NS) {
        return false;
    }
    rb_js_group_stop(group, RB_ERR_CANCELED);
    return true;
}

void rb_js_others_end(struct rb_js *js)
{
    rb_js_notes_deinit(js);
    if (js->peers != NULL) {
        rb_js_peers_destroy(js->peers);
        js->peers = NULL;
    }
}

/* ---- frames ---- */

static void on_frame(void *ctx, struct rb_home_id from, enum rb_channel channel,
                     struct rb_slice frame)
{
    struct rb_js *js = ctx;
    if (talks(js) && channel == RB_CHANNEL_NOTES && !rb_js_is_bundle(frame)) {
        rb_js_notes_take(js, from, frame);
    } else if (talks(js)) {
        struct rb_replication_user user = rb_js_peers_user(js->peers);
        user.take(user.ctx, from, channel, frame);
    }
}

static void on_writable(void *ctx, struct rb_home_id to, enum rb_channel channel)
{
    struct rb_js *js = ctx;
    if (talks(js) && channel == RB_CHANNEL_NOTES) {
        rb_js_notes_room(js, to);
    }
    if (talks(js)) {
        struct rb_replication_user user = rb_js_peers_user(js->peers);
        user.room(user.ctx, to, channel);
    }
}

static void on_changed(void *ctx, uint64_t node, uint32_t home_count)
{
    struct rb_js *js = ctx;
    if (talks(js)) {
        if (home_count == 0) {
            rb_js_notes_forget(js, node);
        }
        struct rb_replication_user user = rb_js_peers_user(js->peers);
        user.changed(user.ctx, node, home_count);
        rb_js_meta_changed(js, node, home_count);
    }
}

struct rb_replication_user rb_js_replication_user(struct rb_js *js)
{
    return (struct rb_replication_user){ js, on_frame, on_writable, on_changed };
}

struct rb_slice rb_js_others_name(const struct rb_js_stream *stream, uint64_t node)
{
    const struct rb_js_assignment *assignment = rb_js_assignment_any(stream->account, stream->name);
    const struct rb_slice *server;
    for (uint32_t i = 0; assignment != NULL && (server = rb_js_holder(assignment->doc, i)) != NULL;
         i++) {
        if (rb_js_server_number(*server) == node) {
            return *server;
        }
    }
    return rb_slice_of(NULL, 0);
}
