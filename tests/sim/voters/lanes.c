/* lanes.c - lanes between homes: each keeps its order, delays, fills up, or breaks and loses what is on
 * its way. A cut direction carries nothing until it heals or the lane breaks. */
#include <stdlib.h>
#include <string.h>

#include "js/replica/bundle.h"
#include "js/replica/frame.h"
#include "ringbus/check.h"
#include "homes.h"

static struct home *home_of(struct world *world, uint64_t node)
{
    return node >= 1 && node <= world->home_count ? &world->homes[node - 1] : NULL;
}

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

static enum rb_err send(void *ctx, struct rb_home_id to, enum rb_channel number,
                        const struct rb_slice *parts, uint32_t part_count)
{
    struct home *home = ctx;
    struct world *world = home->world;
    uint32_t from = (uint32_t)home->node - 1;
    if (home_of(world, to.node) == NULL || to.home != 0 || !world->joined[from][to.node - 1]) {
        return RB_ERR_STALE;
    }
    struct lane *lane = &world->lanes[from][to.node - 1][number];
    size_t len = 0;
    for (uint32_t i = 0; i < part_count; i++) {
        len += parts[i].len;
    }
    rb_assert(len <= RB_REPLICATION_FRAME_MAX);
    if (lane->bytes > 0 && lane->bytes + len > LANE_BYTES) {
        lane->told_full = true;
        return RB_ERR_FULL;
    }
    struct packet *packet = malloc(sizeof(*packet) + len);
    rb_assert(packet != NULL);
    packet->next = NULL;
    packet->len = 0;
    packet->at = world->now_ns + 1 + rb_env_random(&world->seed.draw) % world->delay_max_ns;
    for (uint32_t i = 0; i < part_count; i++) {
        if (parts[i].len > 0) {
            memcpy(packet->bytes + packet->len, parts[i].ptr, parts[i].len);
        }
        packet->len += (uint32_t)parts[i].len;
    }
    if (number == RB_CHANNEL_VOTES) {
        const struct rb_slice bytes = rb_slice_of(packet->bytes, packet->len);
        (rb_js_is_bundle(bytes) ? check_bundle : check_frame)(home, bytes);
    }
    if (lane->last != NULL && packet->at < lane->last->at) {
        packet->at = lane->last->at;
    }
    *(lane->first == NULL ? &lane->first : &lane->last->next) = packet;
    lane->last = packet;
    lane->bytes += packet->len;
    world->totals->frames++;
    world->totals->frame_bytes += packet->len;
    return RB_OK;
}

struct rb_replication lanes_of(struct home *home)
{
    return (struct rb_replication){ home, send };
}

static struct packet *take(struct lane *lane)
{
    struct packet *packet = lane->first;
    lane->first = packet->next;
    lane->last = lane->first == NULL ? NULL : lane->last;
    lane->bytes -= packet->len;
    return packet;
}

void lanes_deliver(struct world *world, struct home *home)
{
    struct rb_replication_user user = rb_js_peers_user(home->peers);
    uint32_t to = (uint32_t)home->node - 1;
    for (uint32_t from = 0; from < world->home_count; from++) {
        for (uint32_t i = 0; i < RB_CHANNEL_COUNT && !world->cut[from][to]; i++) {
            struct lane *lane = &world->lanes[from][to][i];
            while (lane->first != NULL && lane->first->at <= world->now_ns) {
                struct packet *packet = take(lane);
                seed_stir(&world->seed, packet->len);
                world->heard_at[from][to] = packet->at;
                user.take(user.ctx, (struct rb_home_id){ from + 1, 0 }, (enum rb_channel)i,
                          rb_slice_of(packet->bytes, packet->len));
                free(packet);
            }
            struct home *sender = &world->homes[from];
            if (lane->told_full && lane->bytes < LANE_BYTES / 2 && sender->peers != NULL) {
                struct rb_replication_user other = rb_js_peers_user(sender->peers);
                lane->told_full = false;
                other.room(other.ctx, (struct rb_home_id){ home->node, 0 }, (enum rb_channel)i);
                sender->due = 0;
            }
        }
    }
}

uint64_t lanes_due(struct world *world, const struct home *home)
{
    uint64_t due = UINT64_MAX;
    uint32_t to = (uint32_t)home->node - 1;
    for (uint32_t from = 0; from < world->home_count; from++) {
        for (uint32_t i = 0; i < RB_CHANNEL_COUNT && !world->cut[from][to]; i++) {
            const struct packet *first = world->lanes[from][to][i].first;
            due = first != NULL && first->at < due ? first->at : due;
        }
    }
    return due;
}

static void tell(struct world *world, uint32_t to, uint32_t of, uint32_t home_count)
{
    if (world->homes[to].peers != NULL) {
        struct rb_replication_user user = rb_js_peers_user(world->homes[to].peers);
        user.changed(user.ctx, of + 1, home_count);
        world->homes[to].due = 0;
    }
}

static void lose(struct world *world, uint32_t from, uint32_t to)
{
    for (uint32_t i = 0; i < RB_CHANNEL_COUNT; i++) {
        struct lane *lane = &world->lanes[from][to][i];
        while (lane->first != NULL) {
            free(take(lane));
        }
        bool told_full = lane->told_full;
        lane->told_full = false;
        if (told_full && world->homes[from].peers != NULL) {
            struct rb_replication_user user = rb_js_peers_user(world->homes[from].peers);
            user.room(user.ctx, (struct rb_home_id){ to + 1, 0 }, (enum rb_channel)i);
        }
    }
}

void lanes_break(struct world *world, uint32_t a, uint32_t b, bool told)
{
    lose(world, a, b);
    lose(world, b, a);
    world->totals->breaks++;
    if (told && world->joined[a][b]) {
        world->joined[a][b] = world->joined[b][a] = false;
        tell(world, a, b, 0);
        tell(world, b, a, 0);
    }
}

void lanes_join(struct world *world, uint32_t a, uint32_t b)
{
    if (a != b && !world->joined[a][b] && world->homes[a].peers != NULL &&
        world->homes[b].peers != NULL) {
        world->joined[a][b] = world->joined[b][a] = true;
        tell(world, a, b, 1);
        tell(world, b, a, 1);
    }
}
