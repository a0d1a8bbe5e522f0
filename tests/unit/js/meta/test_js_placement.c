/* What servers tell each other while they run: lame duck mode, tags, what an account stores, and which groups lack a follower. */
#include <stdio.h>
#include <string.h>

#include "cluster_rig.h"
#include "test.h"

static void create(struct cluster_rig *w, const char *name, const char *more, const char *wanted)
{
    char subject[64], body[256];
    (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.CREATE.%s", name);
    (void)snprintf(body, sizeof(body), "{\"name\":\"%s\",\"subjects\":[\"%s\"],%s}", name, name,
                   more);
    cluster_expect(w, subject, body, wanted);
}

static void set_tags(struct cluster_rig *w, uint32_t number, const char *tags)
{
    struct server *server = &w->servers.server[number];
    rb_js_feed_set_tags(server->rig.feed, tags);
    rb_js_meta_reloaded(server->rig.js);
    server->due = 0;
}

#define CREATED "\"did_create\":true"
#define THREE "\"num_replicas\":3"

TEST(lame_duck_leads_nothing)
{
    static const char *const names[] = { "A", "B", "C", "D", "E", "F" };
    struct cluster_rig *w = cluster_serve(3);
    for (uint32_t i = 0; i < 6; i++) {
        create(w, names[i], THREE, CREATED);
    }
    cluster_run(w, 5000); /* the groups are quiet */
    struct server *duck = cluster_lead(w);
    duck->rig.core.lame_duck = true;
    cluster_run(w, 1000);
    assert_ptr_not_equal(cluster_lead(w), duck);
    for (uint32_t round = 0; round < 4; round++) {
        for (uint32_t i = 0; i < 6; i++) {
            char subject[64];
            assert_non_null(servers_stream_leader(&w->servers, names[i]));
            assert_ptr_not_equal(servers_stream_leader(&w->servers, names[i]), duck);
            (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.LEADER.STEPDOWN.%s", names[i]);
            cluster_expect(w, subject, "", "\"success\":true");
        }
        cluster_run(w, 80);
    }
    for (uint32_t i = 0; i < 6; i++) {
        char name[8];
        (void)snprintf(name, sizeof(name), "S%u", i);
        create(w, name, i % 2 == 0 ? "\"num_replicas\":1" : "\"num_replicas\":2", CREATED);
        assert_null(js_rig_stream(&duck->rig, name));
    }
    create(w, "T", THREE, CREATED); /* as when it is offline */
    cluster_run(w, 500);
    assert_ptr_not_equal(servers_stream_leader(&w->servers, "T"), duck);
    cluster_end(w);
}

TEST(lame_ducks_pass_nothing_around)
{
    struct cluster_rig *w = cluster_serve(3);
    create(w, "S", THREE, CREATED);
    for (uint32_t i = 0; i < 3; i++) {
        w->servers.server[i].rig.core.lame_duck = true;
    }
    cluster_run(w, 2000);
    struct server *leader = servers_stream_leader(&w->servers, "S");
    const struct rb_js_group *group = &js_rig_stream(&leader->rig, "S")->group;
    uint64_t term = rb_js_group_status(group).term;
    cluster_run(w, 3000);
    assert_int_equal(rb_js_group_status(group).term, term);
    cluster_expect(w, "S", "x", "\"seq\":1");
    cluster_end(w);
}

TEST(tags_change)
{
    static const char ssd[] = "\"placement\":{\"tags\":[\"ssd\"]}";
    struct cluster_rig *w = cluster_serve(3);
    uint32_t other = (cluster_lead(w)->number + 1) % 3;
    create(w, "S", ssd, "tags not matched ['ssd']");
    set_tags(w, other, "ssd");
    cluster_run(w, 50);
    create(w, "S", ssd, CREATED);
    assert_non_null(js_rig_stream(&w->servers.server[other].rig, "S"));
    set_tags(w, other, "ssd !jetstream");
    cluster_run(w, 50);
    create(w, "T", ssd, "exclude tag set");
    cluster_end(w);
}

TEST(zone_of_two)
{
    static const char *const zones[] = { "az:a", "az:a", "az:b", "az:c" };
    struct cluster_rig *w = cluster_serve(4);
    for (uint32_t i = 0; i < 4; i++) {
        w->servers.server[i].rig.settings.unique_tag = RB_S("az:");
        set_tags(w, i, zones[i]);
    }
    cluster_run(w, 50);
    uint32_t first = 0;
    for (uint32_t i = 0; i < 10; i++) {
        char name[8];
        if (i == 6) {
            assert_int_equal(first, 3);
            cluster_hold(w, 0);
            cluster_run(w, 5000);
        }
        (void)snprintf(name, sizeof(name), "S%u", i);
        create(w, name, THREE, CREATED);
        const struct rb_doc_strings *members =
            &cluster_assignment(cluster_lead(w), name)->doc->members;
        assert_int_not_equal(rb_js_is_among(members, RB_S("n1")),
                             rb_js_is_among(members, RB_S("n2")));
        first += rb_js_is_among(members, RB_S("n1"));
    }
    assert_int_equal(first, 3);
    cluster_end(w);
}

/* Each server has a stream of its own, and all have "R". Four messages fit. */
static void share_limit(const char *storage)
{
    static const char *const names[] = { "A", "B", "C" };
    static char body[10001];
    char more[128];
    memset(body, 'x', sizeof(body) - 1);
    struct cluster_rig *w = cluster_serve(3);
    for (uint32_t i = 0; i < 3; i++) {
        struct js_rig *rig = &w->servers.server[i].rig;
        *(storage[0] == 'm' ? &rig->limits.max_memory : &rig->limits.max_storage) = 45000;
        js_rig_accounts_changed(rig);
        set_tags(w, i, names[i]);
    }
    cluster_run(w, 50);
    for (uint32_t i = 0; i < 3; i++) {
        (void)snprintf(more, sizeof(more), "\"storage\":\"%s\",\"placement\":{\"tags\":[\"%s\"]}",
                       storage, names[i]);
        create(w, names[i], more, CREATED);
    }
    (void)snprintf(more, sizeof(more), "\"storage\":\"%s\"," THREE, storage);
    create(w, "R", more, CREATED);
    cluster_expect(w, "R", body, "\"seq\":1");
    cluster_run(w, 500);
    cluster_expect(w, "A", body, "\"seq\":1"); /* no replica of "R" counts twice */
    cluster_run(w, 500);
    cluster_expect(w, "B", body, "10002");
    cluster_run(w, 10000);
    cluster_expect(w, "C", body, "10002");
    cluster_expect(w, "$JS.API.STREAM.PURGE.R", "", "\"purged\":1");
    cluster_expect(w, "R", body, "\"seq\":2"); /* at once */
    cluster_expect(w, "$JS.API.STREAM.DELETE.A", "", "\"success\":true");
    cluster_run(w, 500);
    cluster_expect(w, "B", body, "\"seq\":1");
    cluster_run(w, 500);
    cluster_expect(w, "C", body, "10002");
    cluster_hold(w, 1);
    cluster_run(w, 6000);
    cluster_expect(w, "C", body, "\"seq\":1");
    cluster_end(w);
}

TEST(limit_on_disk)
{
    share_limit("file");
}

TEST(limit_in_memory)
{
    share_limit("memory");
}

static uint32_t incomplete_groups(struct cluster_rig *w, uint32_t number)
{
    struct rb_js_server servers[3];
    uint32_t sum = 0, count = rb_js_feed_servers(w->servers.server[number].rig.feed, servers, 3);
    for (uint32_t i = 0; i < count; i++) {
        sum += servers[i].online ? servers[i].incomplete : 0;
    }
    return sum;
}

TEST(groups_without_a_follower)
{
    struct cluster_rig *w = cluster_serve(3);
    create(w, "S", THREE, CREATED);
    create(w, "T", THREE, CREATED);
    create(w, "U", "\"num_replicas\":1", CREATED);
    for (uint32_t i = 0; i < 400; i++) { /* a follower that is a moment behind does not count */
        servers_publish(&w->servers, "S", NULL, NULL, "x");
        cluster_run(w, 10);
        assert_true(i < 300 || incomplete_groups(w, 0) == 0);
    }
    cluster_hold(w, 2);
    cluster_run(w, 6000);
    assert_int_equal(incomplete_groups(w, 0), 2);
    assert_int_equal(incomplete_groups(w, 1), 2);
    server_start(&w->servers.server[2]);
    cluster_run(w, 6000);
    assert_int_equal(incomplete_groups(w, 2), 0);

    cluster_expect(w, "$JS.API.STREAM.DELETE.T", "", "\"success\":true");
    uint32_t slow = (servers_stream_leader(&w->servers, "S")->number + 1) % 3;
    server_hold_disk(&w->servers.server[slow], UINT64_MAX);
    cluster_expect(w, "S", "x", "\"seq\":401");
    cluster_run(w, 5000);
    assert_int_equal(incomplete_groups(w, slow), 1);
    server_hold_disk(&w->servers.server[slow], 0);
    cluster_end(w);
}
