/* Replicas that get the whole store of another one: when the logs don't have what they missed. tests/sim/streams has the faults that
 * come at random. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/lifecycle/transit.h"
#include "js/meta/meta_inside.h"
#include "js/snapshot/inside.h"
#include "ringbus/msgmend.h"
#include "servers_ask.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define SERVERS 3
#define MESSAGES 60u

struct world {
    struct seed seed;
    char failure[256];
    struct servers all;
    struct servers_asker asker;
};

static int begin(void **state)
{
    struct world *w = calloc(1, sizeof(*w));
    assert_non_null(w);
    seed_begin(&w->seed, 7, getenv("JS_RIG_LOG") != NULL, w->failure, &w->all.now_ns);
    servers_found(&w->asker, &w->all, &w->seed, SERVERS);
    servers_expect(&w->asker, "$JS.API.STREAM.CREATE.S", NULL,
                   "{\"name\":\"S\",\"subjects\":[\"s.*\"],\"num_replicas\":3}",
                   "\"did_create\":true");
    *state = w;
    return 0;
}

static int end(void **state)
{
    struct world *w = *state;
    servers_end(&w->all);
    free(w);
    return 0;
}

TEST_FIXTURE(begin, end);

static struct rb_js_stream *replica(struct server *server)
{
    struct rb_js_stream *stream = server->serves ? js_rig_stream(&server->rig, "S") : NULL;
    return stream != NULL && stream->phase == RB_JS_STREAM_SERVING ? stream : NULL;
}

static void publish(struct world *w, uint32_t first)
{
    char subject[16], wanted[40], body[2000];
    memset(body, 'b', sizeof(body));
    body[sizeof(body) - 1] = 0;
    for (uint32_t i = first; i < first + MESSAGES; i++) {
        (void)snprintf(subject, sizeof(subject), "s.%u", i);
        (void)snprintf(wanted, sizeof(wanted), "\"seq\":%u", i);
        servers_expect(&w->asker, subject, NULL, body, wanted);
    }
}

/* The server whose replica follows; not the one that leads the meta group, if possible. */
static struct server *follower(struct world *w)
{
    struct server *leader = servers_stream_leader(&w->all, "S"), *found = NULL;
    assert_non_null(leader);
    for (uint32_t i = 0; i < SERVERS; i++) {
        struct server *server = &w->all.server[i];
        if (server != leader && (found == NULL || found == servers_leader(&w->all))) {
            found = server;
        }
    }
    return found;
}

static void stop(struct server *server)
{
    server->held = true;
    server_crash(server, true);
}

/* Two checkpoints on all servers that are up: the logs drop what is before the first. */
static void trim(struct world *w, bool meta)
{
    for (int i = 0; i < 3; i++) {
        for (uint32_t at = 0; at < SERVERS; at++) {
            struct server *server = &w->all.server[at];
            struct rb_js_stream *stream = !server->serves ? NULL
                                          : meta          ? rb_js_meta_stream(server->rig.js->meta)
                                                          : replica(server);
            if (stream != NULL) {
                server_wake(server);
                js_rig_begin(&server->rig);
                rb_js_checkpoint(stream, true);
            }
        }
        servers_run_for(&w->all, 200);
    }
}

static enum rb_err read_message(struct world *w, struct server *server, uint64_t seq)
{
    struct rb_msgstore_wait wait = { .owner = w };
    struct rb_message message = { 0 };
    enum rb_err err = RB_ERR_BUSY;
    for (uint32_t ms = 0; ms < 5000 && err == RB_ERR_BUSY; ms++) {
        err = rb_msgstore_get(replica(server)->store, seq, &wait, &message);
        if (err == RB_ERR_BUSY) {
            servers_run(&w->all);
        }
    }
    rb_msgstore_forget(&wait);
    assert_true(err != RB_OK || message.payload.len == 1999);
    return err;
}

static void check_whole(struct world *w, struct server *server, uint32_t messages)
{
    struct rb_js_stream *stream = replica(server);
    struct rb_msgstore_state state;
    assert_non_null(stream);
    rb_msgstore_state(stream->store, &state);
    assert_int_equal(state.messages, messages);
    for (uint64_t seq = rb_msgstore_next(stream->store, 1); seq != 0;
         seq = rb_msgstore_next(stream->store, seq + 1)) {
        assert_int_equal(read_message(w, server, seq), RB_OK);
    }
}

static bool came_as_snapshot(struct server *server)
{
    const struct rb_js_stream *stream = replica(server);
    return stream != NULL && rb_js_stream_files(stream) != stream->group.options.id;
}

/* A server was away so long that no log has what it missed. Messages and consumers come, removed ones go. */
TEST(was_away)
{
    struct world *w = *state;
    publish(w, 1);
    struct server *away = follower(w);
    stop(away);
    publish(w, MESSAGES + 1);
    servers_expect(&w->asker, "$JS.API.STREAM.MSG.DELETE.S", NULL, "{\"seq\":5}",
                   "\"success\":true");
    servers_expect(&w->asker, "$JS.API.CONSUMER.CREATE.S.c", NULL,
                   "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"c\",\"ack_policy\":"
                   "\"explicit\"}}",
                   "\"name\":\"c\"");
    trim(w, false);
    server_start(away);
    servers_run_for(&w->all, 5000);
    assert_true(came_as_snapshot(away));
    check_whole(w, away, 2 * MESSAGES - 1);
    assert_false(rb_list_empty(&replica(away)->consumers.all));

    /* it can lead, and is found by the next start */
    stop(away);
    server_start(away);
    servers_run_for(&w->all, 3000);
    assert_true(came_as_snapshot(away));
    check_whole(w, away, 2 * MESSAGES - 1);
    publish(w, 2 * MESSAGES + 1);
    servers_run_for(&w->all, 1000);
    check_whole(w, away, 3 * MESSAGES - 1);
}

#define IDS 3000u

static void publish_ids(struct world *w, uint32_t first)
{
    char id[40];
    for (uint32_t i = first; i < first + IDS; i++) {
        (void)snprintf(id, sizeof(id), "Nats-Msg-Id: %u\r\n", i);
        servers_publish(&w->all, "s.id", NULL, id, "");
        servers_run_for(&w->all, i % 100 == 0 ? 20 : 0);
    }
    servers_run_for(&w->all, 500);
}

static uint32_t reading_turns;

static void count_reading(void *ctx, struct server *server)
{
    reading_turns += replica(server) != NULL && replica(server)->state->tables != NULL;
}

/* The ids of the snapshot are read in slices, and the replica's own are freed so. */
TEST(many_ids)
{
    struct world *w = *state;
    publish_ids(w, 1);
    struct server *away = follower(w);
    stop(away);
    publish_ids(w, IDS + 1);
    trim(w, false);
    server_start(away);
    rb_chores_cut_short(&away->rig.core.chores, 20);
    w->all.turned = count_reading;
    servers_run_for(&w->all, 8000);
    assert_true(came_as_snapshot(away));
    assert_true(reading_turns > IDS / 10);
    const struct rb_js_state *loaded = replica(away)->state;
    assert_null(loaded->tables);
    assert_int_equal(loaded->dedup.map.count, 2 * IDS);
    assert_int_equal(rb_js_dedup_find(&loaded->dedup, RB_S("4000")), 4000);
}

/* The server that sends ends, and comes back much later: the next leader sends another snapshot. */
TEST(sender_ends)
{
    struct world *w = *state;
    publish(w, 1);
    struct server *away = follower(w), *leader = servers_stream_leader(&w->all, "S");
    stop(away);
    publish(w, MESSAGES + 1);
    trim(w, false);
    server_start(away);
    struct rb_js *js = leader->rig.js;
    for (uint32_t ms = 0; ms < 5000 && rb_list_empty(&js->snapshots->sendings); ms++) {
        servers_run(&w->all);
    }
    assert_false(rb_list_empty(&js->snapshots->sendings));
    stop(leader);
    servers_run_for(&w->all, 20000);
    assert_true(came_as_snapshot(away));
    check_whole(w, away, 2 * MESSAGES);
    server_start(leader);
    servers_run_for(&w->all, 3000);
    check_whole(w, leader, 2 * MESSAGES);
}

/* A move to another shard would end the copy, and the next one would begin anew. */
TEST(sender_and_receiver_stay_on_their_shards)
{
    struct world *w = *state;
    publish(w, 1);
    struct server *away = follower(w), *leader = servers_stream_leader(&w->all, "S");
    uint32_t receiving_ms = 0, sending_ms = 0;
    stop(away);
    publish(w, MESSAGES + 1);
    trim(w, false);
    server_start(away);
    for (uint32_t ms = 0; ms < 5000 && !came_as_snapshot(away); ms++) {
        if (replica(away) != NULL && !rb_list_empty(&away->rig.js->snapshots->receivings)) {
            assert_false(rb_js_stream_is_movable(replica(away)));
            receiving_ms++;
        }
        if (!rb_list_empty(&leader->rig.js->snapshots->sendings)) {
            assert_false(rb_js_stream_is_movable(replica(leader)));
            sending_ms++;
        }
        servers_run(&w->all);
    }
    assert_true(receiving_ms > 0 && sending_ms > 0);
    servers_run_for(&w->all, 5000);
    assert_true(rb_js_stream_is_movable(replica(away)) && rb_js_stream_is_movable(replica(leader)));
}

/* Links break again and again: the copy goes on where it was. */
TEST(links_break)
{
    struct world *w = *state;
    publish(w, 1);
    struct server *away = follower(w);
    stop(away);
    publish(w, MESSAGES + 1);
    trim(w, false);
    server_start(away);
    for (uint32_t i = 0; i < 200 && !came_as_snapshot(away); i++) {
        uint32_t other = (away->number + 1 + i % 2) % SERVERS;
        servers_run_for(&w->all, 40);
        servers_break(&w->all, away->number, other, i % 3 == 0);
        servers_join(&w->all, away->number, other);
    }
    servers_run_for(&w->all, 5000);
    assert_true(came_as_snapshot(away));
    check_whole(w, away, 2 * MESSAGES);
}

static struct rb_js_receiving *receiving_of(struct server *server)
{
    struct rb_js_snapshots *snapshots = server->serves ? server->rig.js->snapshots : NULL;
    return snapshots == NULL || rb_list_empty(&snapshots->receivings)
               ? NULL
               : RB_CONTAINER(snapshots->receivings.next, struct rb_js_receiving, link);
}

static void cut(struct world *w, struct server *server, bool cut)
{
    for (uint32_t i = 0; i < SERVERS; i++) {
        w->all.lanes.cut[server->number][i] = w->all.lanes.cut[i][server->number] = cut;
    }
}

/* While the files come, the log goes on without their view. What changed since follows in another round. */
static void another_round(struct world *w, bool erases)
{
    const struct rb_js_receiving *receiving;
    publish(w, 1);
    struct server *away = follower(w);
    stop(away);
    for (uint32_t i = 1; i < 20; i++) {
        publish(w, i * MESSAGES + 1);
    }
    trim(w, false);
    server_start(away);
    for (uint32_t ms = 0;
         (receiving = receiving_of(away)) == NULL || receiving->state != RECEIVING_FILES; ms++) {
        assert_true(ms < 10000);
        servers_run(&w->all);
    }
    cut(w, away, true);
    publish(w, 20 * MESSAGES + 1);
    if (erases) {
        servers_expect(&w->asker, "$JS.API.STREAM.MSG.DELETE.S", NULL, "{\"seq\":5}",
                       "\"success\":true");
    }
    servers_run_for(&w->all, 2000); /* until it is taken for lost */
    /* as if the log were half full */
    rb_js_replica_keep(&replica(servers_stream_leader(&w->all, "S"))->group, 0);
    trim(w, false);
    cut(w, away, false);
    uint32_t rounds = 0;
    uint64_t bytes = 0, taken = 0;
    for (uint32_t ms = 0; ms < 15000 && !came_as_snapshot(away); ms++) {
        receiving = receiving_of(away);
        rounds = receiving == NULL ? rounds : receiving->rounds;
        bytes = receiving == NULL ? bytes : receiving->bytes;
        taken = receiving == NULL ? taken : receiving->received_bytes;
        servers_run(&w->all);
    }
    assert_true(came_as_snapshot(away));
    assert_int_equal(rounds, 1);
    assert_true(taken > bytes && (erases || taken < bytes + bytes / 2)); /* only what changed */
    check_whole(w, away, 21 * MESSAGES - erases);
}

TEST(log_goes_on)
{
    another_round(*state, false);
}

/* The file with the erased message comes again: its text must not stay in the copy. */
TEST(log_goes_on_and_erases)
{
    another_round(*state, true);
}

/* Pieces that are late are not asked for again: after a pause each of them crosses the link once. */
TEST(pause_repeats_nothing)
{
    struct world *w = *state;
    const struct rb_js_receiving *receiving;
    struct server *away = follower(w), *leader = servers_stream_leader(&w->all, "S");
    stop(away);
    publish(w, 1);
    trim(w, false);
    server_start(away);
    for (uint32_t ms = 0; (receiving = receiving_of(away)) == NULL || receiving->left == 0; ms++) {
        assert_true(ms < 10000);
        servers_run(&w->all);
    }
    uint64_t request = receiving->request;
    w->all.lanes.cut[leader->number][away->number] = true;
    servers_run_for(&w->all, 4000);
    w->all.lanes.cut[leader->number][away->number] = false;
    assert_ptr_equal(receiving_of(away), receiving);
    assert_int_equal(receiving->request, request);
    servers_run_for(&w->all, 5000);
    assert_true(came_as_snapshot(away));
    check_whole(w, away, MESSAGES);
}

/* The records of the meta group come the same way: a server learns which streams there are. */
TEST(records)
{
    struct world *w = *state;
    struct server *away = follower(w);
    stop(away);
    servers_expect(&w->asker, "$JS.API.STREAM.CREATE.T", NULL,
                   "{\"name\":\"T\",\"subjects\":[\"t\"],\"num_replicas\":1}",
                   "\"did_create\":true");
    servers_expect(&w->asker, "$JS.API.STREAM.DELETE.S", NULL, "", "\"success\":true");
    servers_run_for(&w->all, 1000);
    trim(w, true);
    server_start(away);
    servers_run_for(&w->all, 10000);
    const struct rb_js_stream *meta = rb_js_meta_stream(away->rig.js->meta);
    assert_non_null(meta);
    assert_true(rb_js_stream_files(meta) != meta->group.options.id);
    struct rb_js_account *account = js_rig_js_account(&away->rig);
    assert_non_null(rb_js_assignment_any(account, RB_S("T")));
    assert_null(js_rig_stream(&away->rig, "S"));
}

/* ---- damage ---- */

/* Flips a bit in each file with messages of the server's replica, `at` bytes behind its beginning. */
static void flip(struct server *server, uint64_t at)
{
    char begin[64];
    const char *name;
    struct rb_js_stream *stream = replica(server);
    assert_non_null(stream);
    (void)snprintf(begin, sizeof(begin), "streams/%llu/",
                   (unsigned long long)rb_js_stream_files(stream));
    stop(server);
    uint32_t flipped = 0;
    for (uint32_t i = 0; (name = rb_sim_disk_name(server->rig.disk, i)) != NULL; i++) {
        if (strncmp(name, begin, strlen(begin)) == 0 && strstr(name, ".seg") != NULL) {
            flipped += rb_sim_disk_flip(server->rig.disk, name, at, 1);
        }
    }
    assert_true(flipped > 0);
    server_start(server);
    servers_run_for(server->all, 3000);
}

/* Each replica has damage in another message: each gets it from the others, also the leader. */
TEST(flipped_bits)
{
    struct world *w = *state;
    publish(w, 1);
    trim(w, false);
    for (uint32_t i = 0; i < SERVERS; i++) {
        flip(&w->all.server[i], 30000 + i * 20000);
    }
    for (uint32_t i = 0; i < SERVERS; i++) {
        check_whole(w, &w->all.server[i], MESSAGES);
        assert_true(replica(&w->all.server[i])->life->damaged);
    }
    /* and has it on its disk */
    servers_run_for(&w->all, 2000);
    trim(w, false);
    for (uint32_t i = 0; i < SERVERS; i++) {
        stop(&w->all.server[i]);
        server_start(&w->all.server[i]);
    }
    servers_run_for(&w->all, 5000);
    for (uint32_t i = 0; i < SERVERS; i++) {
        struct rb_js_stream *stream = replica(&w->all.server[i]);
        check_whole(w, &w->all.server[i], MESSAGES);
        assert_false(stream->life->damaged);
    }
}

/* A replica sends a snapshot without knowing of its damage. The copy is whole even so: a third one has the message. */
TEST(damaged_source)
{
    struct world *w = *state;
    publish(w, 1);
    trim(w, false);
    struct server *away = follower(w), *leader = servers_stream_leader(&w->all, "S");
    flip(leader, 50000);
    away->held = true;
    server_wipe(away);
    servers_run_for(&w->all, 3000); /* it may have led since the flip */
    publish(w, MESSAGES + 1);
    trim(w, false);
    leader = servers_stream_leader(&w->all, "S");
    server_start(away);
    servers_run_for(&w->all, 10000);
    check_whole(w, away, 2 * MESSAGES);
    assert_non_null(leader);
}

/* The same message is damaged everywhere: readers are told, instead of waiting forever. */
TEST(damaged_everywhere)
{
    struct world *w = *state;
    publish(w, 1);
    trim(w, false);
    for (uint32_t i = 0; i < SERVERS; i++) {
        flip(&w->all.server[i], 50000);
    }
    struct server *leader = servers_stream_leader(&w->all, "S");
    assert_non_null(leader);
    uint32_t bad = 0;
    for (uint64_t seq = 1; seq <= MESSAGES; seq++) {
        bad += read_message(w, leader, seq) == RB_ERR_CORRUPT;
    }
    assert_int_equal(bad, 1);
}

/* Damages the entry with this text in the log of a server that is down: one bit, or its whole block. */
static void damage_entry(struct server *server, const char *text, bool block)
{
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(server->rig.disk, i)) != NULL; i++) {
        uint64_t size = 0;
        uint8_t *file = rb_sim_disk_bytes(server->rig.disk, name, &size);
        uint8_t *at = strstr(name, ".wal") == NULL ? NULL : memmem(file, size, text, strlen(text));
        if (at != NULL) {
            *at ^= 1;
            memset(file + (at - file) / 4096 * 4096, 0, block ? 4096 : 0);
            return;
        }
    }
    fail();
}

/* After a power cut each of so many logs has damage in the entry with the given subject. */
static void damage_logs(struct world *w, const char *const *subjects, uint32_t count, bool block)
{
    publish(w, 1);
    servers_run_for(&w->all, 500);
    for (uint32_t i = 0; i < SERVERS; i++) {
        stop(&w->all.server[i]);
    }
    for (uint32_t i = 0; i < SERVERS; i++) {
        if (i < count) {
            damage_entry(&w->all.server[i], subjects[i], block);
        }
        server_start(&w->all.server[i]);
    }
    servers_run_for(&w->all, 30000);
}

static void logs_heal(struct world *w, uint32_t count, bool block)
{
    damage_logs(w, (const char *const[]){ "s.15", "s.45", "s.30" }, count, block);
    for (uint32_t round = 0; round < 2; round++) { /* the next start finds the damage again */
        assert_non_null(servers_leader(&w->all));
        publish(w, (round + 1) * MESSAGES + 1);
        servers_run_for(&w->all, 500);
        for (uint32_t i = 0; i < SERVERS; i++) {
            check_whole(w, &w->all.server[i], (round + 2) * MESSAGES);
        }
        for (uint32_t i = 0; i < SERVERS; i++) {
            stop(&w->all.server[i]);
            server_start(&w->all.server[i]);
        }
        servers_run_for(&w->all, 5000);
    }
}

TEST(two_logs_damaged)
{
    logs_heal(*state, 2, false);
}

TEST(all_logs_lose_a_block)
{
    logs_heal(*state, SERVERS, true);
}

/* No sequence is given out again unless a person decides so. */
TEST(entry_damaged_everywhere)
{
    struct world *w = *state;
    damage_logs(w, (const char *const[]){ "s.30", "s.30", "s.30" }, SERVERS, false);
    assert_null(servers_stream_leader(&w->all, "S"));
    servers_expect(&w->asker, "$JS.API.STREAM.RESCUE.S", NULL, "", "\"last_seq\":29,");
    servers_run_for(&w->all, 10000);
    servers_expect(&w->asker, "s.next", NULL, "", "\"seq\":30");
}

/* Only the leader had the entry, so nobody was told of it: the others go on without it. */
TEST(uncommitted_entry_damaged)
{
    struct world *w = *state;
    publish(w, 1);
    struct server *leader = servers_stream_leader(&w->all, "S"), *late = follower(w);
    cut(w, leader, true);
    servers_publish(&w->all, "s.alone", NULL, NULL, "");
    servers_run_for(&w->all, 400);
    for (uint32_t i = 0; i < SERVERS; i++) {
        stop(&w->all.server[i]);
    }
    damage_entry(leader, "s.alone", false);
    cut(w, leader, false);
    for (uint32_t i = 0; i < SERVERS; i++) {
        if (&w->all.server[i] != late) {
            server_start(&w->all.server[i]);
        }
    }
    servers_run_for(&w->all, 6000); /* its log is the longer one, so it is elected */
    server_start(late);
    servers_run_for(&w->all, 15000);
    publish(w, MESSAGES + 1);
    servers_run_for(&w->all, 500);
    check_whole(w, leader, 2 * MESSAGES);
}

/* The store knows of the damage before the stream is opened as a replica. */
TEST(damage_found_before_the_group_opens)
{
    struct world *w = *state;
    struct server *server = follower(w);
    publish(w, 1);
    trim(w, false);
    flip(server, 50000);
    struct rb_js_stream *stream = replica(server);
    rb_msgmend_offer(stream->store, false);
    uint64_t seq = 1;
    while (read_message(w, server, seq) == RB_OK) {
        seq++;
    }
    servers_run_for(&w->all, 100);
    assert_int_equal(rb_js_stream_open_replica(stream), RB_ERR_BUSY); /* its group is open */
    check_whole(w, server, MESSAGES);
}

enum harm { NO_FILE, NO_CHECKPOINT, TORN_CHECKPOINT, NOTHING_LEFT };

/* Harms the files of a replica while its server is down. */
static void harm(struct server *server, enum harm harm)
{
    char begin[64];
    const char *name;
    struct rb_disk *disk = server->rig.disk;
    struct rb_js_stream *stream = replica(server);
    assert_non_null(stream);
    (void)snprintf(begin, sizeof(begin), "streams/%llu/",
                   (unsigned long long)rb_js_stream_files(stream));
    stop(server);
    uint32_t count = 0;
    for (uint32_t i = 0; (name = rb_sim_disk_name(disk, i)) != NULL; i++) {
        bool segment = strstr(name, ".seg") != NULL, checkpoint = strstr(name, ".ckpt") != NULL;
        if (strncmp(name, begin, strlen(begin)) != 0) {
            continue;
        }
        if ((harm == NO_FILE && segment) || (harm == NOTHING_LEFT && (segment || checkpoint))) {
            count += rb_sim_disk_unlink(disk, name);
            i--; /* another one took its place */
        } else if (checkpoint &&
                   (harm == NO_CHECKPOINT || (harm == TORN_CHECKPOINT && count == 0))) {
            count += rb_sim_disk_chop(disk, name, 8192);
        }
    }
    assert_true(count > 0);
    server_start(server);
}

static void is_repaired(struct world *w, bool leads, enum harm kind)
{
    publish(w, 1);
    trim(w, false);
    publish(w, MESSAGES + 1);
    trim(w, false);
    publish(w, 2 * MESSAGES + 1);
    struct server *server = leads ? servers_stream_leader(&w->all, "S") : follower(w);
    harm(server, kind);
    for (uint32_t ms = 0; ms < 15000 && !came_as_snapshot(server); ms++) {
        assert_true(ms < 1000 || replica(server) == NULL || kind == TORN_CHECKPOINT ||
                    !rb_js_stream_leads(replica(server)));
        servers_run(&w->all);
    }
    assert_int_equal(came_as_snapshot(server), kind != TORN_CHECKPOINT);
    servers_run_for(&w->all, 3000);
    check_whole(w, server, 3 * MESSAGES);
    publish(w, 3 * MESSAGES + 1);
    servers_run_for(&w->all, 1000);
    for (uint32_t i = 0; i < SERVERS; i++) {
        check_whole(w, &w->all.server[i], 4 * MESSAGES);
    }
}

TEST(file_missing)
{
    is_repaired(*state, false, NO_FILE);
}

TEST(file_of_leader_missing)
{
    is_repaired(*state, true, NO_FILE);
}

TEST(checkpoints_damaged)
{
    is_repaired(*state, false, NO_CHECKPOINT);
}

/* The other checkpoint and the log have everything. */
TEST(checkpoint_torn)
{
    is_repaired(*state, false, TORN_CHECKPOINT);
}

TEST(directory_empty)
{
    is_repaired(*state, true, NOTHING_LEFT);
}

/* Two of three replicas lack files: the third leads, and both get a snapshot of it. */
TEST(two_lack_files)
{
    struct world *w = *state;
    publish(w, 1);
    trim(w, false);
    struct server *whole = follower(w);
    for (uint32_t i = 0; i < SERVERS; i++) {
        if (&w->all.server[i] != whole) {
            harm(&w->all.server[i], NO_FILE);
        }
    }
    servers_run_for(&w->all, 20000);
    assert_ptr_equal(servers_stream_leader(&w->all, "S"), whole);
    for (uint32_t i = 0; i < SERVERS; i++) {
        check_whole(w, &w->all.server[i], MESSAGES);
        assert_int_equal(came_as_snapshot(&w->all.server[i]), &w->all.server[i] != whole);
    }
    publish(w, MESSAGES + 1);
}

/* The others drop the entries that this server has, have later terms, and get damage in the same message. */
static void go_on_without(struct world *w, struct server *away)
{
    stop(away);
    cut(w, away, false);
    servers_run_for(&w->all, 3000);
    publish(w, MESSAGES + 1);
    trim(w, false);
    for (uint32_t i = 1; i < SERVERS; i++) {
        flip(&w->all.server[(away->number + i) % SERVERS], 50000);
    }
    servers_run_for(&w->all, 3000);
    publish(w, 2 * MESSAGES + 1);
    trim(w, false);
}

/* Returns a server that is down. Its log has the first messages, and it does not know that they are committed. */
static struct server *only_copy_in_a_log(struct world *w)
{
    struct server *const away = follower(w);
    publish(w, 1);
    go_on_without(w, away);
    return away;
}

static void check_all_whole(struct world *w, uint32_t messages)
{
    servers_run_for(&w->all, 5000);
    for (uint32_t i = 0; i < SERVERS; i++) {
        check_whole(w, &w->all.server[i], messages);
    }
}

static void await_snapshot(struct world *w, struct server *server)
{
    for (uint32_t ms = 0; !came_as_snapshot(server); ms++) {
        assert_true(ms < 20000);
        servers_run(&w->all);
    }
}

static size_t stored_term_ends(struct server *server)
{
    struct rb_js_term_ends ends;
    rb_js_replica_term_ends(&replica(server)->group, 0, &ends);
    return ends.len / RB_JS_TERM_END_BYTES;
}

TEST(only_copy_is_not_applied)
{
    struct world *w = *state;
    struct server *const away = only_copy_in_a_log(w);
    server_start(away);
    await_snapshot(w, away);
    assert_true(stored_term_ends(away) > 0); /* for the snapshots that it may send */
    check_all_whole(w, 3 * MESSAGES);
    publish(w, 3 * MESSAGES + 1);
    servers_run_for(&w->all, 3000);
    trim(w, false);
    assert_int_equal(stored_term_ends(away), 0); /* no voter needs them */
}

static struct rb_js_receiving *make_snapshot_large(struct world *w, struct server *server)
{
    struct rb_js_receiving *receiving;
    for (uint32_t ms = 0; (receiving = receiving_of(server)) == NULL || receiving->bytes == 0;
         ms++) {
        assert_true(ms < 10000);
        servers_run(&w->all);
    }
    assert_true(receiving->state < RECEIVING_READS);
    receiving->bytes += READ_FIRST_BYTES;
    return receiving;
}

TEST(only_copy_and_a_large_snapshot)
{
    struct world *w = *state;
    struct server *const away = only_copy_in_a_log(w);
    server_start(away);
    (void)make_snapshot_large(w, away);
    check_all_whole(w, 3 * MESSAGES);
}

/* The others still do not know of their damage. */
TEST(only_copy_and_a_second_large_snapshot)
{
    struct world *w = *state;
    struct server *const away = only_copy_in_a_log(w);
    server_start(away);
    await_snapshot(w, away);
    const struct rb_js *const sender = servers_stream_leader(&w->all, "S")->rig.js;
    for (uint32_t ms = 0; !rb_list_empty(&sender->snapshots->sendings);
         ms++) { /* its view keeps the log */
        assert_true(ms < 100);
        servers_run(&w->all);
    }
    cut(w, away, true);
    servers_run_for(&w->all, 12000);
    publish(w, 3 * MESSAGES + 1);
    trim(w, false);
    cut(w, away, false);
    assert_true(rb_js_receiving_hurries(make_snapshot_large(w, away)));
    check_all_whole(w, 4 * MESSAGES);
}

/* The switch gives up the old store and the entries, so the copy must have the message on its disk by then. */
TEST(only_copy_outlives_a_power_cut)
{
    struct world *w = *state;
    struct server *const away = only_copy_in_a_log(w);
    server_start(away);
    await_snapshot(w, away);
    servers_run_for(&w->all, 50);
    stop(away);
    server_start(away);
    check_all_whole(w, 3 * MESSAGES);
}

/* The last entry is a purge that no majority had. It is not applied, although its term has committed ones. */
TEST(only_copy_before_an_uncommitted_purge)
{
    struct world *w = *state;
    struct server *const away = servers_stream_leader(&w->all, "S");
    publish(w, 1);
    cut(w, away, true);
    server_wake(away);
    js_rig_begin(&away->rig);
    struct rb_js_group *const group = &replica(away)->group;
    const struct rb_command purge = { .type = RB_COMMAND_PURGE };
    assert_int_equal(rb_js_group_propose(group, &purge, NULL), RB_OK);
    servers_run_for(&w->all, 100);
    assert_int_equal(group->last, group->applied + 1);
    go_on_without(w, away);
    server_start(away);
    check_all_whole(w, 3 * MESSAGES);
}

/* ---- frames ---- */

static uint8_t bytes[FRAME_HEAD_MAX + 2 * RB_DISK_ALIGN];

static struct rb_slice write_piece(struct frame *frame)
{
    *frame = (struct frame){ .kind = FRAME_PIECE,
                             .number = 1,
                             .view = 2,
                             .file = 3,
                             .offset = PIECE_BYTES,
                             .bytes = PIECE_BYTES + 3 * RB_DISK_ALIGN,
                             .pages = { 5 },
                             .name = "0000000000000001.seg" };
    size_t head = rb_js_copy_frame_write(frame, 77, bytes);
    memset(bytes + head, 'p', 2 * RB_DISK_ALIGN);
    return rb_slice_of(bytes, head + 2 * RB_DISK_ALIGN);
}

TEST_WITH(frames_are_read, NULL, NULL)
{
    struct frame frame, read;
    struct rb_slice piece = write_piece(&frame);
    assert_true(rb_js_copy_frame_read(piece, 77, &read));
    assert_int_equal(read.offset, frame.offset);
    assert_string_equal(read.name, frame.name);
    assert_int_equal(read.rest.len, 2 * RB_DISK_ALIGN);
    assert_false(rb_js_copy_frame_read(piece, 78, &read)); /* of another cluster */
    for (size_t len = 0; len < piece.len; len += len < FRAME_HEAD_MAX ? 1 : 512) {
        assert_false(rb_js_copy_frame_read(rb_slice_of(piece.ptr, len), 77, &read));
    }
}

static void write_and_refuse(struct frame frame)
{
    struct frame read;
    size_t head = rb_js_copy_frame_write(&frame, 77, bytes);
    assert_false(rb_js_copy_frame_read(rb_slice_of(bytes, head + 2 * RB_DISK_ALIGN), 77, &read));
}

/* Files are written only into the snapshot's directory, and only where they have pages. */
TEST_WITH(bad_pieces, NULL, NULL)
{
    struct frame good;
    (void)write_piece(&good);
    static const char *const names[] = {
        "", "../1.seg", ".seg", "a/b", "A", "0.ckpt ", "abcdefghijklmnopqrstuvwxyz0123456789"
    };
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        struct frame frame = good;
        memset(frame.name, 0, sizeof(frame.name));
        memcpy(frame.name, names[i], strnlen(names[i], sizeof(frame.name)));
        write_and_refuse(frame);
    }
    struct frame frame = good;
    frame.offset = 1;
    write_and_refuse(frame);
    frame = good;
    frame.bytes = frame.offset;
    write_and_refuse(frame);
    frame = good;
    frame.bytes = UINT64_MAX - 4095;
    write_and_refuse(frame);
    frame = good;
    frame.pages[0] = 9; /* the second one is behind the file's end */
    write_and_refuse(frame);
    frame = good;
    frame.pages[0] = 1; /* one more came */
    write_and_refuse(frame);
    frame = good;
    frame.kind = FRAME_VIEW;
    frame.ends_bytes = 2 * RB_DISK_ALIGN + 1;
    write_and_refuse(frame);
    frame = good;
    frame.kind = FRAME_DIFFERENCE + 1;
    write_and_refuse(frame);
}

/* Heartbeats tell such a replica of no commit that it lacks. */
TEST(no_direct_get_before_the_snapshot)
{
    struct world *w = *state;
    servers_expect(
        &w->asker, "$JS.API.STREAM.UPDATE.S", NULL,
        "{\"name\":\"S\",\"subjects\":[\"s.*\"],\"num_replicas\":3,\"allow_direct\":true}",
        "\"config\"");
    servers_run_for(&w->all, 1000);
    struct server *const away = follower(w);
    stop(away);
    publish(w, 1);
    trim(w, false);
    server_start(away);
    while (replica(away) == NULL ||
           rb_js_group_status(&replica(away)->group).told_commit_index == 0 ||
           replica(away)->group.applied == 0) {
        servers_run(&w->all);
    }
    server_hold_disk(away, UINT64_MAX);
    servers_run_for(&w->all, 1000);
    assert_false(came_as_snapshot(away));
    assert_false(replica(away)->gets.is_open);
    server_hold_disk(away, 0);
    servers_run_for(&w->all, 5000);
    assert_true(came_as_snapshot(away) && replica(away)->gets.is_open);
}
