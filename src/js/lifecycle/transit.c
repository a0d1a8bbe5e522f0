/* transit.c - see transit.h. */
#include "js/lifecycle/transit.h"

#include "js/consumer/consumer.h"
#include "js/consumer/tombstones.h"
#include "js/lifecycle/lifecycle_inside.h"
#include "js/replica/replica.h"
#include "ringbus/msgmove.h"

/* Consumers, subjects, sources and schedules: each has a subscription or a timer. */
#define MOVED_PARTS_MAX 4096u

bool rb_js_stream_is_bulky(const struct rb_js_stream *stream)
{
    const size_t part_count = stream->consumers.by_name.count + stream->config->subjects.count +
                              stream->config->sources.count + stream->state->schedules.map.count;
    return part_count > MOVED_PARTS_MAX;
}

bool rb_js_stream_is_movable(const struct rb_js_stream *stream)
{
    const struct rb_js_life *const life = stream->life;
    return stream->phase == RB_JS_STREAM_SERVING && stream->store != NULL &&
           !stream->account->hidden && !stream->unconfirmed && !life->damaged &&
           life->growth == NULL && life->spill == NULL && stream->lead.handover == NULL &&
           stream->lead.giver == NULL && stream->lead.heir == NULL &&
           stream->refill != RB_JS_REFILL_RUNS && !rb_js_stream_is_restoring(stream) &&
           !rb_js_stream_is_bulky(stream) && !rb_js_group_stopped(&stream->group) &&
           !stream->group.no_space && rb_js_replica_can_move(&stream->group) &&
           rb_msgmove_is_able(stream->store) && !stream->account->js->api.gets_snapshot(stream);
}

void rb_js_stream_pause(struct rb_js_stream *stream, bool paused)
{
    stream->paused = paused;
    rb_msgmove_halt(stream->store, paused);
    rb_js_remote_resign(stream);
    if (!paused) {
        rb_js_replica_resume(&stream->group);
        rb_js_consumers_resume(stream);
    }
}

bool rb_js_stream_drain(struct rb_js_stream *stream)
{
    const struct rb_js_life *const life = stream->life;
    return rb_js_replica_drain(&stream->group) && rb_js_group_idle(&stream->group) &&
           stream->group.state == RB_JS_GROUP_READY && !rb_js_stream_saves(stream) &&
           !life->prefix_write.in_flight && rb_list_empty(&stream->step_link) &&
           !rb_chore_waits(&life->role_chore) && !rb_chore_waits(&life->saving.chore) &&
           !rb_chore_waits(&stream->work.chore) && stream->state->tables == NULL &&
           rb_js_sources_are_idle(stream) && rb_msgmove_is_idle(stream->store) &&
           rb_js_leader_is_idle(stream);
}

void rb_js_stream_leave(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    struct rb_js_account *const account = stream->account;
    struct rb_js *const js = account->js;
    rb_assert(rb_list_empty(&stream->subs.subs));
    *transit = (struct rb_js_transit){ .stream = stream,
                                       .group = stream->group.options.id,
                                       .store_id = rb_js_stream_files(stream) };
    rb_list_init(&transit->timers);
    rb_list_init(&transit->tombstones);
    rb_js_tombstones_leave(stream, &transit->tombstones, &transit->timers);
    js->api.snapshots_end(stream);
    rb_js_sources_leave(stream, &transit->timers);
    rb_js_leader_leave(stream, &transit->timers);
    rb_js_consumers_leave(stream, &transit->timers);
    rb_js_staging_link(stream, false);
    rb_js_remote_stop(stream);
    rb_js_reclaim_remove(js, &stream->life->waste);
    rb_js_stream_unlink(stream);
    rb_js_tally_flush(js);
    account->bytes -= (int64_t)stream->usage.bytes;
    js->space.unsaved_bytes -= stream->usage.unsaved_bytes;

    const uint64_t used_bytes = js->budget->used_bytes,
                   unapplied_bytes = js->space.pace.unapplied_bytes;
    rb_js_replica_leave(&stream->group);
    rb_list_remove(&stream->group.link);
    transit->owed_bytes = rb_msgmove_leave(stream->store) + stream->usage.unsaved_bytes +
                          unapplied_bytes - js->space.pace.unapplied_bytes;
    rb_budget_set_whole(stream->budget, NULL);
    transit->memory_bytes = used_bytes - js->budget->used_bytes;
    rb_survey_forget(js->core->survey, stream);
    rb_js_account_release(account);
    stream->account = NULL;
}

bool rb_js_transit_reserve(struct rb_js_account *account)
{
    return rb_js_streams_reserve(account) == RB_OK && rb_js_peers_reserve(account->js->peers);
}

static void bind_group(struct rb_js_group *group, struct rb_js *js, uint64_t id)
{
    struct rb_js_group_options *const options = &group->options;
    options->id = id;
    options->pools = &js->pools;
    options->env = js->env;
    options->ready = &js->streams->groups_ready;
    options->commit_ns = &js->stats.commit_ns;
    if (options->log != NULL) {
        options->log = js->log;
        options->pace = &js->space.pace;
    }
}

void rb_js_stream_arrive(struct rb_js_transit *transit, struct rb_js_account *account,
                         struct rb_msgstore_home *stores)
{
    struct rb_js_stream *const stream = transit->stream;
    struct rb_js *const js = account->js;
    char directory[RB_JS_DIRECTORY_MAX];
    transit->stream = NULL;
    stream->account = account;
    rb_js_account_hold(account);
    rb_js_stream_link(stream);
    rb_budget_set_whole(stream->budget, js->budget);
    stream->pools->whole = &js->pools;
    stream->life->store_id = transit->store_id;
    rb_js_store_directory(transit->store_id, directory);
    rb_msgmove_arrive(stream->store, stores, directory);
    bind_group(&stream->group, js, transit->group);
    rb_js_replica_arrive(&stream->group, js->peers, transit->outdated);

    account->bytes += (int64_t)stream->usage.bytes;
    js->space.unsaved_bytes += stream->usage.unsaved_bytes;
    rb_js_reclaim_add(js, &stream->life->waste);
    rb_js_staging_link(stream, true);
    rb_js_sources_arrive(stream);
    rb_js_remote_review(stream);
    rb_js_tombstones_arrive(account, &transit->tombstones);
    rb_wheel_unpark(&js->wheel, &transit->timers);
    rb_js_check_stream(stream);
}
