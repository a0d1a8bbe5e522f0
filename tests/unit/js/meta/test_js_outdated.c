/* The server where a stream or the cluster began forgets, by damage or an old backup, what became of
 * it. It must not lead a second stream beside the real one, or vote as if it had everything. */
#include <stdio.h>
#include <string.h>

#include "cluster_rig.h"
#include "disk_copy.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta_inside.h"
#include "js/replica/peers.h"
#include "log_pages.h"
#include "test.h"

#define FIRST_LOG "log/0000000000000001.wal"
#define MESSAGES 12u
#define MORE 20u

static struct rb_js_stream *stream_of(struct server *server)
{
    struct rb_js_account *account = server->serves ? js_rig_js_account(&server->rig) : NULL;
    return account == NULL ? NULL : rb_js_stream_any(account, RB_S("S"));
}

static struct server *make(struct cluster_rig *w)
{
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(1), "\"did_create\":true");
    cluster_expect(w, "s", "one", "\"seq\":1");
    return servers_stream_leader(&w->servers, "S");
}

static void grow(struct cluster_rig *w)
{
    cluster_expect(w, "$JS.API.STREAM.UPDATE.S", STREAM(3), "\"num_replicas\":3");
    cluster_run(w, 3000);
    assert_int_equal(cluster_replicas(w, "S", 1, UINT32_MAX), 3);
}

/* The others take the last message without this server. */
static void publish_and_hold(struct cluster_rig *w, const struct server *first)
{
    for (uint32_t seq = 2; seq < MESSAGES; seq++) {
        cluster_expect(w, "s", "more", "\"seq\":");
    }
    cluster_run(w, 2000);
    cluster_hold(w, first->number);
    cluster_run(w, 3000);
    cluster_expect(w, "s", "last", "\"seq\":12");
}

/* Publishers go on from the first moment. Each sequence is given out once. True: the server has
 * become a replica with all messages. False: its stream is offline. */
static bool returns(struct cluster_rig *w, struct server *first)
{
    server_start(first);
    for (uint32_t seq = MESSAGES + 1; seq <= MESSAGES + MORE; seq++) {
        char wanted[32];
        (void)snprintf(wanted, sizeof(wanted), "\"seq\":%u}", seq);
        cluster_expect(w, "s", "next", wanted); /* and no second answer */
        const struct rb_js_stream *stream = stream_of(first);
        assert_true(stream == NULL || !rb_js_stream_leads(stream) ||
                    rb_js_stream_has_other_replicas(stream));
    }
    cluster_run(w, 8000);
    bool serves = stream_of(first)->phase == RB_JS_STREAM_SERVING;
    assert_int_equal(cluster_replicas(w, "S", MESSAGES + MORE, UINT32_MAX), serves ? 3 : 2);
    return serves;
}

static uint32_t used_pages(struct server *server)
{
    uint64_t size;
    const uint8_t *bytes = rb_sim_disk_bytes(server->rig.disk, FIRST_LOG, &size);
    assert_non_null(bytes);
    return log_pages_used(bytes, size);
}

/* Overwrites `count` pages of what the growth wrote. False: that has no page `from`. */
static bool try_damage(uint32_t from, uint32_t count)
{
    struct cluster_rig *w = cluster_serve(3);
    struct server *first = make(w);
    uint32_t begin = used_pages(first) - 5 + from;
    grow(w);
    uint32_t end = used_pages(first);
    publish_and_hold(w, first);
    uint8_t *log = rb_sim_disk_bytes(first->rig.disk, FIRST_LOG, NULL);
    for (uint32_t page = begin; page < begin + count && page <= end; page++) {
        log_pages_damage(log, page, 1);
    }
    assert_true(returns(w, first) || js_rig_logged(&first->rig, "is offline: damaged"));
    cluster_end(w);
    return begin < end;
}

TEST(damage_of_the_growth)
{
    for (uint32_t count = 1; count <= 64; count *= 64) {
        uint32_t from = 0;
        while (try_damage(from, count)) {
            from++;
        }
        assert_true(from >= 10);
    }
}

/* Server 0 and 1 decide on a record while 2 is away. Then 0 loses pages of its log, and 1 is away. */
static void try_damage_of_a_founder(uint32_t from)
{
    struct cluster_rig *w = cluster_serve(3);
    struct server *server = w->servers.server;
    cluster_hold(w, 2);
    cluster_run(w, 2000);
    cluster_decide(w, NOWHERE("X"));
    cluster_run(w, 1000);
    uint32_t end = used_pages(&server[0]);
    cluster_decide(w, NOWHERE("Y")); /* so that the damage is no torn write */
    cluster_run(w, 1000);
    cluster_hold(w, 0);
    cluster_hold(w, 1);
    log_pages_damage(rb_sim_disk_bytes(server[0].rig.disk, FIRST_LOG, NULL), from, end - from);
    server_start(&server[0]);
    server_start(&server[2]);
    assert_null(servers_lead(&w->servers, 3000));
    server_start(&server[1]);
    cluster_run(w, 5000);
    for (uint32_t i = 0; i < 3; i++) {
        assert_non_null(cluster_assignment(&server[i], "X"));
    }
    assert_int_equal(cluster_voters(w), 3);
    cluster_end(w);
}

TEST(founder_that_forgot_does_not_vote)
{
    for (uint32_t from = 1; from < 10; from++) {
        try_damage_of_a_founder(from);
    }
}

static struct disk_copy backups[SERVERS_RIG_MAX];

static void back_up_all(struct cluster_rig *w)
{
    cluster_run(w, 100);
    for (uint32_t i = 0; i < w->servers.count; i++) {
        disk_copy_take(&backups[i], w->servers.server[i].rig.disk);
    }
}

static void restore(struct server *server)
{
    disk_copy_put_back(&backups[server->number], server->rig.disk);
    for (uint32_t i = 0; i < server->all->count; i++) {
        disk_copy_free(&backups[i]);
    }
}

/* The backup is made before, and the stream grows afterwards. */
static void grows_and_returns(struct cluster_rig *w, struct server *first)
{
    grow(w);
    publish_and_hold(w, first);
    restore(first);
    assert_true(returns(w, first));
    cluster_end(w);
}

TEST(backup_with_one_replica_joins)
{
    struct cluster_rig *w = cluster_serve(3);
    struct server *first = make(w);
    back_up_all(w);
    grows_and_returns(w, first);
}

TEST(backup_without_the_stream_joins)
{
    struct cluster_rig *w = cluster_serve(3);
    back_up_all(w);
    grows_and_returns(w, make(w));
}

/* In the backup the stream is a raft group with one voter, which needs nobody to be elected. */
TEST(backup_of_a_shrunk_stream_joins)
{
    struct cluster_rig *w = cluster_serve(3);
    (void)make(w);
    grow(w);
    cluster_expect(w, "$JS.API.STREAM.UPDATE.S", STREAM(1), "\"num_replicas\":1");
    cluster_run(w, 3000);
    struct server *first = servers_stream_leader(&w->servers, "S");
    assert_false(rb_js_stream_has_other_replicas(stream_of(first)));
    back_up_all(w);
    grows_and_returns(w, first);
}

/* The meta group has a majority, the stream has none: the old copy may be the last one. */
TEST(old_copy_stays_until_the_stream_has_a_leader)
{
    struct cluster_rig *w = cluster_serve(5);
    cluster_run(w, 5000);
    struct server *first = make(w);
    back_up_all(w);
    grow(w);
    publish_and_hold(w, first);
    restore(first);
    struct server *leader = servers_stream_leader(&w->servers, "S");
    cluster_hold(w, leader->number);
    cluster_run(w, 3000);
    server_start(first);
    cluster_run(w, 8000);
    assert_true(js_rig_logged(&first->rig, "is from before it got other replicas"));
    assert_int_equal(rb_js_stream_group_number(stream_of(first)), 0);
    assert_null(servers_stream_leader(&w->servers, "S"));
    server_start(leader);
    cluster_run(w, 8000);
    assert_int_equal(cluster_replicas(w, "S", MESSAGES, UINT32_MAX), 3);
    cluster_end(w);
}

/* Restarts all five servers, first only `count` of those that have the stream. */
static void waits_for_the_meta_group(const char *config, uint32_t count)
{
    struct cluster_rig *w = cluster_serve(5);
    struct server *early[2] = { NULL };
    cluster_run(w, 5000);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", config, "\"did_create\":true");
    cluster_expect(w, "s", "one", "\"seq\":1");
    cluster_run(w, 1000);
    for (uint32_t i = 0, found = 0; i < 5; i++) {
        if (found < count && stream_of(&w->servers.server[i]) != NULL) {
            early[found++] = &w->servers.server[i];
        }
        cluster_hold(w, i);
    }
    for (uint32_t i = 0; i < count; i++) {
        server_start(early[i]);
    }
    for (uint32_t i = 0; i < 500; i++) {
        cluster_run(w, 10);
        assert_null(servers_stream_leader(&w->servers, "S"));
    }
    for (uint32_t i = 0; i < 5; i++) {
        server_start(&w->servers.server[i]);
    }
    cluster_run(w, 3000);
    cluster_expect(w, "s", "two", "\"seq\":2");
    cluster_end(w);
}

TEST(no_stream_leads_before_the_meta_group_confirms_it)
{
    waits_for_the_meta_group(STREAM(1), 1);
    waits_for_the_meta_group(STREAM(3), 2);
}

static void restart_with_backup(struct cluster_rig *w, struct server *server)
{
    cluster_run(w, 2000);
    cluster_hold(w, server->number);
    restore(server);
    server_start(server);
    cluster_run(w, 8000);
}

/* An empty stream in its place would give the sequences of lost messages to others. */
TEST(backup_without_the_only_replica_makes_none)
{
    struct cluster_rig *w = cluster_serve(3);
    back_up_all(w);
    struct server *first = make(w);
    restart_with_backup(w, first);
    assert_true(js_rig_logged(&first->rig, "had its only replica on this server"));
    assert_null(servers_stream_leader(&w->servers, "S"));
    cluster_end(w);
}

/* Returns a server whose only replica of the stream is not in its backup, at its start from that. */
static struct server *start_from_backup(struct cluster_rig *w)
{
    back_up_all(w);
    struct server *first = make(w);
    cluster_run(w, 2000);
    cluster_hold(w, first->number);
    restore(first);
    server_start(first);
    while (!first->serves) {
        cluster_run(w, 1);
    }
    return first;
}

/* The server votes again before it has learned that it lacks a stream: the meta leader's facts are late. */
TEST(backup_that_ends_with_its_vote_makes_no_stream)
{
    struct cluster_rig *w = cluster_serve(3);
    struct server *first = start_from_backup(w);
    while (cluster_voters(w) == 3 && cluster_group(w, first->number).voter) {
        cluster_run(w, 1);
    }
    while (!cluster_group(w, first->number).voter) {
        first->rig.js->meta->doubted = true;
        cluster_run(w, 1);
    }
    cluster_run(w, 100);
    cluster_hold(w, first->number);
    server_start(first);
    cluster_run(w, 8000);
    assert_null(servers_stream_leader(&w->servers, "S"));
    cluster_end(w);
}

/* The others must go on telling it of its loss while its disk has no trace of that. */
TEST(backup_that_ends_before_it_has_noted_the_loss_is_noticed_again)
{
    struct cluster_rig *w = cluster_serve(3);
    struct server *first = start_from_backup(w);
    server_hold_disk(first, UINT64_MAX);
    cluster_run(w, 2000);
    assert_true(rb_js_peers_is_outdated(first->rig.js->peers));
    cluster_hold(w, first->number);
    server_hold_disk(first, 0);
    server_start(first);
    cluster_run(w, 2000);
    assert_true(rb_js_peers_is_outdated(first->rig.js->peers));
    cluster_hold(w, first->number);
    server_start(first);
    cluster_run(w, 2000);
    assert_false(rb_js_peers_is_outdated(first->rig.js->peers));
    cluster_end(w);
}

static bool starts_outdated(struct cluster_rig *w, struct server *server)
{
    server_start(server);
    cluster_run(w, 3000);
    return rb_js_peers_is_outdated(server->rig.js->peers);
}

/* The absent server knows only the log from before the loss, which was longer than the present one. */
TEST(server_that_was_away_does_not_report_a_repaired_loss)
{
    struct cluster_rig *w = cluster_serve(5);
    struct server *first = make(w);
    struct server *away = &w->servers.server[(first->number + 1) % 5];
    back_up_all(w);
    for (uint32_t i = 0; i < 300; i++) {
        cluster_expect(w, "s", "more", "\"seq\":");
    }
    cluster_run(w, 3000);
    cluster_hold(w, away->number);
    cluster_hold(w, first->number);
    restore(first);
    assert_true(starts_outdated(w, first));
    cluster_hold(w, first->number);
    server_start(away);
    assert_false(starts_outdated(w, first));
    cluster_end(w);
}

TEST(backup_from_after_a_repaired_loss_is_noticed)
{
    struct cluster_rig *w = cluster_serve(3);
    struct server *first = start_from_backup(w);
    cluster_run(w, 3000);
    back_up_all(w);
    cluster_expect(w, "$JS.API.STREAM.CREATE.T", "{\"name\":\"T\",\"num_replicas\":3}",
                   "\"did_create\":true");
    cluster_run(w, 2000);
    cluster_hold(w, first->number);
    restore(first);
    assert_true(starts_outdated(w, first));
    cluster_end(w);
}

/* With eight servers the restored one stays a learner. It ends before it has made a later stream. */
TEST(restored_learner_makes_a_later_stream)
{
    struct cluster_rig *w = cluster_serve(8);
    cluster_run(w, 5000);
    struct server *learner = w->servers.server;
    while (cluster_group(w, learner->number).voter) {
        learner++;
    }
    learner->tags = "last";
    back_up_all(w);
    cluster_decide(w, NOWHERE("X"));
    restart_with_backup(w, learner);
    assert_true(rb_js_peers_is_outdated(learner->rig.js->peers));
    server_hold_disk(learner, UINT64_MAX);
    for (uint32_t i = 0; i < 2; i++) {
        servers_publish(
            &w->servers, i == 0 ? "$JS.API.STREAM.CREATE.S" : "$JS.API.STREAM.UPDATE.S", "nobody",
            NULL,
            i == 0 ? "{\"name\":\"S\",\"placement\":{\"tags\":[\"last\"]}}"
                   : "{\"name\":\"S\",\"subjects\":[\"s\"],\"placement\":{\"tags\":[\"last\"]}}");
        cluster_run(w, 2500);
    }
    cluster_hold(w, learner->number);
    server_hold_disk(learner, 0);
    server_start(learner);
    cluster_run(w, 5000);
    assert_false(cluster_group(w, learner->number).voter);
    cluster_expect(w, "s", "one", "\"seq\":1");
    cluster_end(w);
}

TEST(stream_in_memory_begins_anew)
{
    struct cluster_rig *w = cluster_serve(3);
    back_up_all(w);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S",
                   "{\"name\":\"S\",\"subjects\":[\"s\"],\"storage\":\"memory\"}",
                   "\"did_create\":true");
    restart_with_backup(w, servers_stream_leader(&w->servers, "S"));
    cluster_expect(w, "s", "one", "\"seq\":1");
    cluster_end(w);
}

/* The backup of the stream's leader returns when the cluster has forgotten the stream. `anew`: another one has its
 * name by then. */
static void check_deleted(const char *config, bool anew)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", config, "\"did_create\":true");
    cluster_expect(w, "s", "one", "\"seq\":1");
    struct server *server = servers_stream_leader(&w->servers, "S");
    back_up_all(w);
    cluster_expect(w, "$JS.API.STREAM.DELETE.S", "", "\"success\":true");
    cluster_run(w, 6000);
    assert_null(cluster_assignment(server, "S"));
    if (anew) {
        cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    }
    restart_with_backup(w, server);
    assert_true(
        js_rig_logged(&server->rig, "is removed: the stream was deleted, and an old backup"));
    if (anew) {
        cluster_expect(w, "s", "new", "\"seq\":1");
        cluster_run(w, 200);
        assert_int_equal(cluster_replicas(w, "S", 1, UINT32_MAX), 3);
    } else {
        assert_null(stream_of(server));
        cluster_expect(w, "$JS.API.STREAM.INFO.S", "", "10059");
    }
    cluster_end(w);
}

TEST(deleted_stream_stays_deleted)
{
    check_deleted(STREAM(3), false);
    check_deleted(STREAM(1), false);
    check_deleted(STREAM(3), true);
    check_deleted(STREAM(1), true);
}
