/* The server where a stream or the cluster began forgets, by damage or an old backup, what became of
 * it. It must not lead a second stream beside the real one, or vote as if it had everything. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "cluster_rig.h"
#include "disk_copy.h"
#include "js/stream/stream_inside.h"
#include "log_pages.h"

#define FIRST_LOG "log/0000000000000001.wal"
#define MESSAGES 12u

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

/* True: it has all messages. False: it has set its stream aside. */
static bool returns(struct cluster_rig *w, struct server *first)
{
    server_start(first);
    cluster_run(w, 8000);
    const struct rb_js_stream *stream = rb_js_stream_any(js_rig_js_account(&first->rig), RB_S("S"));
    assert_non_null(stream);
    bool serves = stream->phase == RB_JS_STREAM_SERVING;
    assert_int_equal(cluster_replicas(w, "S", MESSAGES, UINT32_MAX), serves ? 3 : 2);
    cluster_expect(w, "s", "next", "\"seq\":13"); /* and no second answer */
    assert_true(serves || js_rig_logged(&first->rig, "\"S\" of account \"A\" is offline"));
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
    (void)returns(w, first);
    cluster_end(w);
    return begin < end;
}

static void damage_of_the_growth(void **state)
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
        assert_non_null(cluster_asset(&server[i], "X"));
    }
    assert_int_equal(cluster_voters(w), 3);
    cluster_end(w);
}

static void founder_that_forgot_does_not_vote(void **state)
{
    for (uint32_t from = 1; from < 10; from++) {
        try_damage_of_a_founder(from);
    }
}

static struct disk_copy backups[3];

static void back_up_all(struct cluster_rig *w)
{
    cluster_run(w, 100);
    for (uint32_t i = 0; i < 3; i++) {
        disk_copy_take(&backups[i], w->servers.server[i].rig.disk);
    }
}

static void restore(struct server *server)
{
    disk_copy_put_back(&backups[server->number], server->rig.disk);
    for (uint32_t i = 0; i < 3; i++) {
        disk_copy_free(&backups[i]);
    }
}

static bool returns_with_backup(bool has_stream)
{
    struct cluster_rig *w = cluster_serve(3);
    struct server *first = has_stream ? make(w) : NULL;
    back_up_all(w);
    first = has_stream ? first : make(w);
    grow(w);
    publish_and_hold(w, first);
    restore(first);
    bool serves = returns(w, first);
    cluster_end(w);
    return serves;
}

/* It serves its stream until it hears of the others, so that may have messages of its own. */
static void backup_with_one_replica_is_set_aside(void **state)
{
    assert_false(returns_with_backup(true));
}

static void backup_without_the_stream_joins(void **state)
{
    assert_true(returns_with_backup(false));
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
static void backup_without_the_only_replica_makes_none(void **state)
{
    struct cluster_rig *w = cluster_serve(3);
    back_up_all(w);
    struct server *first = make(w);
    restart_with_backup(w, first);
    assert_true(js_rig_logged(&first->rig, "had its only replica on this server"));
    assert_null(servers_stream_leader(&w->servers, "S"));
    cluster_end(w);
}

static void stream_in_memory_begins_anew(void **state)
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(damage_of_the_growth),
        cmocka_unit_test(founder_that_forgot_does_not_vote),
        cmocka_unit_test(backup_with_one_replica_is_set_aside),
        cmocka_unit_test(backup_without_the_stream_joins),
        cmocka_unit_test(backup_without_the_only_replica_makes_none),
        cmocka_unit_test(stream_in_memory_begins_anew),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
