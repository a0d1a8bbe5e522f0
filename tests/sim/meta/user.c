/* user.c - a client makes streams with one replica or three, publishes to them, scales and moves them, and deletes them. Acknowledged messages are there
 * until the stream is deleted, whatever happens to the servers. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/replica/replica.h"
#include "js/stream/stream.h"
#include "world.h"

#define AGAIN_MS 3000 /* a request without an answer is sent again */

static void name_of(uint32_t slot, char out[8])
{
    (void)snprintf(out, 8, "U%u", slot);
}

static struct rb_js_stream *replica_of(struct server *server, uint32_t slot)
{
    char name[8];
    name_of(slot, name);
    return server->serves ? js_rig_stream(&server->rig, name) : NULL;
}

/* ---- requests ---- */

static void request(struct world *world, uint32_t slot)
{
    struct user_stream *stream = &world->streams[slot];
    char subject[64], reply[32], body[128] = "";
    bool creates = stream->state == USER_CREATES;
    (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.%s.U%u", creates ? "CREATE" : "DELETE",
                   slot);
    (void)snprintf(reply, sizeof(reply), "in.r.%u.%u", slot, stream->life);
    if (creates) {
        (void)snprintf(body, sizeof(body),
                       "{\"name\":\"U%u\",\"subjects\":[\"u.%u\"],\"num_replicas\":%u}", slot, slot,
                       stream->replicas);
    }
    stream->asked_ns = world->servers.now_ns;
    servers_publish(&world->servers, subject, reply, NULL, body);
}

static void begin(struct world *world, uint32_t slot, enum user_state state)
{
    struct user_stream *stream = &world->streams[slot];
    stream->state = state;
    stream->life++;
    if (state == USER_CREATES) {
        stream->replicas = seed_chance(&world->seed, world->alone) ? 1 : 3;
    }
    request(world, slot);
}

static void publish(struct world *world, uint32_t slot)
{
    struct user_stream *stream = &world->streams[slot];
    char subject[16], reply[48], body[32];
    (void)snprintf(subject, sizeof(subject), "u.%u", slot);
    (void)snprintf(reply, sizeof(reply), "in.p.%u.%u.%u", slot, stream->life, ++stream->last_value);
    (void)snprintf(body, sizeof(body), "%u", stream->last_value);
    servers_publish(&world->servers, subject, reply, NULL, body);
}

/* Any answer will do, or none. */
static void move(struct world *world, uint32_t slot)
{
    char subject[64], body[128] = "";
    uint32_t kind = seed_below(&world->seed, 3);
    if (kind == 0) {
        (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.UPDATE.U%u", slot);
        (void)snprintf(body, sizeof(body),
                       "{\"name\":\"U%u\",\"subjects\":[\"u.%u\"],\"num_replicas\":%u}", slot, slot,
                       1 + seed_below(&world->seed, 3));
    } else {
        (void)snprintf(subject, sizeof(subject), "$JS.API.ACCOUNT.STREAM.%s.A.U%u",
                       kind == 1 ? "MOVE" : "CANCEL_MOVE", slot);
    }
    servers_publish(&world->servers, subject, "in.m", NULL, body);
}

/* ---- answers ---- */

static void take_answer(struct world *world, uint32_t slot, uint32_t life, const char *body)
{
    struct user_stream *stream = &world->streams[slot];
    if (life != stream->life || (stream->state != USER_CREATES && stream->state != USER_DELETES)) {
        return;
    }
    bool creates = stream->state == USER_CREATES;
    bool good = strstr(body, creates ? "\"config\":" : "\"success\":true") != NULL ||
                (!creates && strstr(body, "10059") != NULL); /* an earlier request did it */
    if (good) {
        seed_trace(&world->seed, "U%u %s", slot, creates ? "is made" : "is deleted");
        stream->state = creates ? USER_HAS : USER_NONE;
        stream->acked_count = stream->last_value = 0;
        world->totals->streams += creates;
    } else if (strstr(body, "\"err_code\":10008") == NULL &&
               strstr(body, "\"err_code\":10005") == NULL &&
               strstr(body, "\"err_code\":10118") == NULL) {
        seed_fail(&world->seed, "U%u is refused: %s", slot, body);
    }
}

static void take_ack(struct world *world, const struct server *server, uint32_t slot, uint32_t life,
                     uint32_t value, const char *body)
{
    struct user_stream *stream = &world->streams[slot];
    const char *seq = strstr(body, "\"seq\":");
    if (strstr(body, "\"error\"") != NULL) {
        seed_trace(&world->seed, "a message for U%u is refused: %s", slot, body);
        return;
    }
    if (life == stream->life && stream->state == USER_HAS && seq != NULL &&
        stream->acked_count < ACKED_MAX) {
        struct user_ack ack = { strtoull(seq + 6, NULL, 10), value, world->servers.now_ns };
        for (uint32_t i = 0; i < stream->acked_count; i++) {
            if (stream->acked[i].seq == ack.seq && stream->acked[i].value != value) {
                seed_fail(&world->seed, "U%u acknowledges two messages as %llu", slot,
                          (unsigned long long)ack.seq);
            }
        }
        lister_acked(stream, server, ack.seq);
        stream->acked[stream->acked_count++] = ack;
        world->totals->acked++;
    }
}

static void take(void *ctx, const struct js_rig_message *message)
{
    struct server *server = ctx;
    struct world *world = server->all->ctx;
    uint32_t slot, life, value;
    if (sscanf(message->to, "in.r.%u.%u", &slot, &life) == 2) {
        take_answer(world, slot, life, message->body);
    } else if (sscanf(message->to, "in.p.%u.%u.%u", &slot, &life, &value) == 3) {
        take_ack(world, server, slot, life, value, message->body);
    } else {
        lister_hear(world, server, message);
    }
}

static void hear(struct world *world)
{
    for (uint32_t i = 0; i < world->servers.count; i++) {
        struct server *server = &world->servers.server[i];
        while (server->rig.first != NULL) {
            sim_js_hear(&world->seed, &server->rig, take, server);
        }
    }
}

/* ---- what the servers have ---- */

static void trace_stream(struct world *world, struct server *server, const char *name)
{
    const struct rb_js_assignment *assignment =
        rb_js_assignment_any(js_rig_js_account(&server->rig), rb_slice_text(name));
    struct rb_js_stream *stream = server->serves ? js_rig_stream(&server->rig, name) : NULL;
    struct rb_out out;
    rb_out_init(&out, NULL);
    if (assignment != NULL) {
        rb_doc_write(&out, &rb_js_meta_record_type, assignment->doc);
    }
    seed_trace(&world->seed, "%s on %s: %.*s", name, server->name, RB_S_ARG(rb_out_slice(&out)));
    rb_out_deinit(&out);
    if (stream != NULL) {
        struct rb_js_group_status status = rb_js_group_status(&stream->group);
        seed_trace(&world->seed, "  made at %llu, phase %u, applied %llu, voter %d, leads %d",
                   (unsigned long long)stream->created_ns, stream->phase,
                   (unsigned long long)stream->group.applied, status.voter, status.leads);
        struct rb_raft_progress member;
        for (uint32_t i = 0; status.leads && rb_js_group_member(&stream->group, i, &member); i++) {
            seed_trace(&world->seed, "  member %.8s, voter %d, has %llu",
                       (const char *)&member.member.id.node, member.member.voter,
                       (unsigned long long)member.match_index);
        }
    }
}

void user_trace(struct world *world)
{
    char name[16];
    for (uint32_t i = 0; i < world->servers.count; i++) {
        struct server *server = &world->servers.server[i];
        for (uint32_t slot = 0; slot < STREAMS_MAX; slot++) {
            name_of(slot, name);
            trace_stream(world, server, name);
        }
        trace_stream(world, server, "O");
        for (uint32_t owner = 0; owner < world->servers.count; owner++) {
            (void)snprintf(name, sizeof(name), "O%u", owner);
            trace_stream(world, server, name);
        }
    }
}

/* ---- streams from before the cluster ---- */

/* A server that has run alone had "O<n>" and perhaps "O", each with its own name as the message. */
static void run_alone(struct world *world, struct server *server)
{
    char config[96], name[16];
    server->rig.peers = NULL;
    js_rig_open(&server->rig);
    (void)snprintf(name, sizeof(name), "O%u", server->number);
    (void)snprintf(config, sizeof(config), "{\"name\":\"%s\",\"subjects\":[\"%s\"]}", name, name);
    js_rig_make(&server->rig, config);
    js_rig_publish(&server->rig, name, NULL, NULL, server->name);
    js_rig_make(&server->rig, "{\"name\":\"O\",\"subjects\":[\"O\"]}");
    js_rig_publish(&server->rig, "O", NULL, NULL, server->name);
    js_rig_settle(&server->rig);
    js_rig_close(&server->rig);
    server->rig.peers = &server->peers;
    server->clock_ns = server->rig.now_ns;
    world->owners |= 1u << server->number;
}

static bool has_first(struct server *server, const char *name, const char *wanted)
{
    struct rb_js_stream *stream = server->serves ? js_rig_stream(&server->rig, name) : NULL;
    struct rb_message message;
    return stream != NULL && stream->store != NULL &&
           js_rig_get(&server->rig, stream, 1, &message) == RB_OK &&
           rb_slice_equal(message.payload, rb_slice_text(wanted));
}

/* The first server that the cluster's stream with this name has a replica on; NULL: there is no such stream. */
static struct server *home_of(struct world *world, const char *name)
{
    for (uint32_t i = 0; i < world->servers.count; i++) {
        struct server *server = &world->servers.server[i];
        const struct rb_js_assignment *assignment =
            rb_js_assignment_find(js_rig_js_account(&server->rig), rb_slice_text(name));
        if (assignment != NULL && assignment->doc->leaving.count == 0 &&
            assignment->doc->dropping.count == 0 &&
            rb_js_is_among(&assignment->doc->members, rb_slice_text(server->name))) {
            return server;
        }
    }
    return NULL;
}

static bool owned_rest(struct world *world)
{
    char name[16];
    for (uint32_t i = 0; i < world->servers.count; i++) {
        (void)snprintf(name, sizeof(name), "O%u", i);
        if ((world->owners & 1u << i) != 0 &&
            (home_of(world, name) == NULL || home_of(world, "O") == NULL)) {
            return false;
        }
    }
    return true;
}

/* Each of them is there, wherever it is now. Of those with the same name one is the cluster's, and the others still have theirs. */
static void check_owned(struct world *world)
{
    uint32_t kept = 0, owners = 0;
    for (uint32_t i = 0; i < world->servers.count; i++) {
        char name[16];
        struct server *owner = &world->servers.server[i];
        (void)snprintf(name, sizeof(name), "O%u", i);
        if ((world->owners & 1u << i) == 0) {
            continue;
        }
        owners++;
        if (!has_first(home_of(world, name), name, owner->name)) {
            seed_fail(&world->seed, "%s of %s is gone", name, owner->name);
        }
        for (uint32_t k = 0; k < world->servers.count; k++) {
            bool has = has_first(&world->servers.server[k], "O", owner->name);
            kept += has;
            if (has) {
                seed_trace(&world->seed, "%s has \"O\" of %s", world->servers.server[k].name,
                           owner->name);
            }
        }
    }
    if (kept != owners) {
        user_trace(world);
        seed_fail(&world->seed, "of %u streams with one name %u are left", owners, kept);
    }
}

void user_begin(struct world *world)
{
    for (uint32_t i = 0; i < world->servers.count && world->alone > 0; i++) {
        if (seed_chance(&world->seed, 500)) {
            run_alone(world, &world->servers.server[i]);
        }
    }
    for (uint32_t i = 0; i < world->servers.count; i++) {
        world->servers.server[i].rig.settings.cluster = RB_S("C");
        js_rig_listen(&world->servers.server[i].rig, "in.>");
    }
}

void user_turn(struct world *world)
{
    hear(world);
    for (uint32_t slot = 0; slot < STREAMS_MAX; slot++) {
        struct user_stream *stream = &world->streams[slot];
        bool waits = stream->state == USER_CREATES || stream->state == USER_DELETES;
        if (waits && world->servers.now_ns > stream->asked_ns + AGAIN_MS * MS) {
            request(world, slot);
        }
        if (waits || world->silent) {
            continue;
        }
        if (stream->state == USER_NONE && (seed_chance(&world->seed, 5) || world->hurries)) {
            begin(world, slot, USER_CREATES);
        } else if (stream->state == USER_HAS && seed_chance(&world->seed, world->hurries ? 4 : 1)) {
            begin(world, slot, USER_DELETES);
        } else if (stream->state == USER_HAS &&
                   seed_chance(&world->seed, world->hurries ? 100 : 20)) {
            publish(world, slot);
        } else if (stream->state == USER_HAS && world->moves && seed_chance(&world->seed, 5)) {
            move(world, slot);
        }
    }
}

/* ---- what has to hold ---- */

/* True if other servers have all that this one has, and can go on without it. */
bool user_may_wipe(struct world *world, struct server *server)
{
    for (uint32_t slot = 0; slot < STREAMS_MAX; slot++) {
        const struct user_stream *stream = &world->streams[slot];
        struct rb_js_stream *own = replica_of(server, slot);
        uint32_t complete = 0;
        if (world->owners != 0 || world->moves) {
            return false;
        }
        for (uint32_t i = 0; own != NULL && i < world->servers.count; i++) {
            struct rb_js_stream *other = replica_of(&world->servers.server[i], slot);
            complete += other != NULL && other->group.applied >= own->group.applied &&
                        other->replicated && rb_js_group_status(&other->group).voter;
        }
        bool alone = stream->replicas == 1 && stream->state != USER_NONE;
        if ((alone && (own != NULL || stream->state == USER_CREATES)) ||
            (own != NULL && !alone && complete < 3)) {
            return false;
        }
    }
    return true;
}

/* Damage to the log or an old backup has brought a deleted stream back. It stays offline until a person removes it. */
static bool is_set_aside(struct world *world, struct server *server, uint32_t slot)
{
    char name[16];
    name_of(slot, name);
    const struct rb_js_stream *stream = replica_of(server, slot);
    const struct rb_js_assignment *assignment =
        rb_js_assignment_find(js_rig_js_account(&server->rig), rb_slice_text(name));
    return (world->damages || world->restores) && stream != NULL &&
           stream->phase == RB_JS_STREAM_OFFLINE && assignment != NULL &&
           stream->created_ns < assignment->doc->created;
}

static uint32_t replicas_wanted(struct world *world, uint32_t slot,
                                const struct rb_js_assignment *assignment)
{
    uint32_t wanted = world->moves ? (uint32_t)assignment->doc->config.num_replicas
                                   : world->streams[slot].replicas;
    uint32_t able = 0;
    for (uint32_t i = 0; i < world->servers.count; i++) {
        able += !is_set_aside(world, &world->servers.server[i], slot);
    }
    return wanted < able ? wanted : able;
}

/* Each server that is to have a replica has all of it, and no other server has one. */
static bool is_complete(struct world *world, uint32_t slot)
{
    char name[16];
    name_of(slot, name);
    uint64_t last_seq = 0;
    for (uint32_t i = 0; i < world->servers.count; i++) {
        struct server *server = &world->servers.server[i];
        const struct rb_js_assignment *assignment =
            rb_js_assignment_find(js_rig_js_account(&server->rig), rb_slice_text(name));
        struct rb_js_stream *stream =
            is_set_aside(world, server, slot) ? NULL : replica_of(server, slot);
        struct rb_msgstore_state state;
        bool listed = assignment != NULL &&
                      rb_js_is_among(&assignment->doc->members, rb_slice_text(server->name));
        if (listed != (stream != NULL) ||
            (assignment != NULL) != (world->streams[slot].state == USER_HAS) ||
            (assignment != NULL &&
             (assignment->doc->members.count != replicas_wanted(world, slot, assignment) ||
              rb_js_assignment_moves(assignment->doc) || assignment->doc->dropping.count > 0))) {
            return false;
        }
        if (stream != NULL) {
            if (stream->phase != RB_JS_STREAM_SERVING) {
                return false;
            }
            rb_msgstore_state(stream->store, &state);
            if ((last_seq != 0 && last_seq != state.last_seq + 1)) {
                return false;
            }
            last_seq = state.last_seq + 1;
        }
    }
    return true;
}

bool user_rests(struct world *world)
{
    char name[16];
    for (uint32_t slot = 0; slot < STREAMS_MAX; slot++) {
        enum user_state state = world->streams[slot].state;
        name_of(slot, name);
        if (state == USER_CREATES || state == USER_DELETES || !is_complete(world, slot) ||
            (state == USER_HAS && servers_stream_leader(&world->servers, name) == NULL)) {
            return false;
        }
    }
    return owned_rest(world);
}

static void check_message(struct world *world, uint32_t slot, struct server *server,
                          struct rb_js_stream *stream, const struct user_ack *ack)
{
    struct rb_message message;
    char wanted[32];
    (void)snprintf(wanted, sizeof(wanted), "%u", ack->value);
    enum rb_err err = js_rig_get(&server->rig, stream, ack->seq, &message);
    if (err != RB_OK || !rb_slice_equal(message.payload, rb_slice_text(wanted))) {
        seed_fail(&world->seed, "U%u on %s: message %llu was acknowledged, and is %s", slot,
                  server->name, (unsigned long long)ack->seq,
                  err == RB_OK ? "another one" : "gone");
    }
}

void user_check(struct world *world)
{
    check_owned(world);
    for (uint32_t slot = 0; slot < STREAMS_MAX; slot++) {
        const struct user_stream *own = &world->streams[slot];
        for (uint32_t i = 0; own->state == USER_HAS && i < world->servers.count; i++) {
            struct server *server = &world->servers.server[i];
            struct rb_js_stream *stream =
                is_set_aside(world, server, slot) ? NULL : replica_of(server, slot);
            for (uint32_t k = 0; stream != NULL && k < own->acked_count && !world->seed.failed;
                 k++) {
                check_message(world, slot, server, stream, &own->acked[k]);
            }
        }
    }
}
