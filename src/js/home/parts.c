/* parts.c - the table of a stream's parts (stream/parts.h). */
#include "js/api/api.h"
#include "js/consumer/consumer.h"
#include "js/consumer/tombstones.h"
#include "js/home/home_inside.h"
#include "js/lifecycle/lifecycle.h"
#include "js/snapshot/snapshots.h"
#include "js/state/state.h"

/* A part stands before those that it uses, since it ends before them and arrives after them. */
static const struct rb_js_stream_part *const stream_parts[] = {
    /* what is under way, and may call any part below */
    &rb_js_migration_part,
    &rb_js_work_part,
    &rb_js_checkpoints_part,
    &rb_js_role_part,
    &rb_js_commands_part,
    /* features */
    &rb_js_tombstones_part,
    &rb_js_handover_part,
    &rb_js_leader_part,
    &rb_js_gets_part,
    &rb_js_snapshots_part,
    &rb_js_sources_part,
    &rb_js_grow_part,
    &rb_js_consumers_part,
    &rb_js_scrub_part,
    &rb_js_remote_part,
    &rb_js_staging_part,
    &rb_js_reclaim_part,
    /* what they work on */
    &rb_js_state_part,
    &rb_js_usage_part,
    &rb_js_replica_part,
    &rb_js_store_part,
};

void rb_js_list_stream_parts(struct rb_js_streams *streams)
{
    streams->parts = stream_parts;
    streams->part_count = _Countof(stream_parts);
}
