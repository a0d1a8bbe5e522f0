/* promises.c - checks the votes and responses in each frame that a home sends. */
#include "js/replica/bundle.h"
#include "js/replica/frame.h"
#include "ringbus/check.h"
#include "homes.h"

/* What a member promises must be on its disk when it leaves: reading it does not find the log busy. */
static void check_promise(struct home *home, const struct rb_js_message *message)
{
    const struct rb_raft_message *raft = &message->raft;
    uint32_t number = (uint32_t)message->group - 1000;
    struct group *group = &home->groups[number];
    struct rb_wal_group_info info = { 0 };
    struct rb_wal_read read = { 0 };
    bool votes = raft->kind == RB_RAFT_VOTE || (raft->kind == RB_RAFT_VOTE_ANSWER && raft->granted);
    bool confirms = raft->kind == RB_RAFT_HEARTBEAT_ANSWER ||
                    (raft->kind == RB_RAFT_APPEND_ANSWER && raft->granted);
    if (!group->made || rb_js_group_status(&group->group).term != raft->term) {
        return; /* an old one that waited for the lane */
    }
    (void)rb_wal_group(home->log, number + 100, &info);
    if (votes && rb_wal_read_state(home->log, &read, number + 100, 32, 0) == RB_ERR_BUSY) {
        seed_fail(&home->world->seed, "home %llu votes in group %u before that is durable",
                  (unsigned long long)home->node, number);
    }
    if (confirms && raft->index > info.base &&
        (raft->index > info.last ||
         rb_wal_read_entries(home->log, &read, number + 100, raft->index) == RB_ERR_BUSY)) {
        seed_fail(&home->world->seed,
                  "home %llu confirms entry %llu of group %u before it is durable",
                  (unsigned long long)home->node, (unsigned long long)raft->index, number);
    }
}

static void check_frame(struct home *home, struct rb_slice bytes)
{
    static struct rb_js_message message;
    struct rb_js_frame frame;
    enum rb_err err = rb_js_frame_read(bytes, &frame);
    rb_assert(err == RB_OK);
    struct rb_reader reader = rb_reader_over(frame.payload);
    while (reader.at != reader.end && rb_js_message_read(&reader, &message) == RB_OK) {
        check_promise(home, &message);
    }
}

static void check_bundle(struct home *home, struct rb_slice bytes)
{
    struct rb_reader reader = rb_reader_over(bytes);
    struct rb_js_pulse pulse;
    struct rb_js_parcel parcel;
    enum rb_err err = rb_js_bundle_read_head(&reader, &pulse);
    while (err == RB_OK && reader.at != reader.end) {
        err = rb_js_bundle_read_parcel(&reader, &parcel);
        if (err == RB_OK && parcel.channel == RB_CHANNEL_VOTES) {
            check_frame(home, parcel.frame);
        }
    }
    rb_assert(err == RB_OK);
}

void voters_check_sent(struct js_lanes *lanes, uint32_t from, enum rb_channel channel,
                       struct rb_slice frame)
{
    struct world *world = RB_CONTAINER(lanes, struct world, lanes);
    if (channel == RB_CHANNEL_VOTES) {
        (rb_js_is_bundle(frame) ? check_bundle : check_frame)(&world->homes[from], frame);
    }
    world->totals->frames++;
    world->totals->frame_bytes += frame.len;
}
