/* Replicas go where nats-server would put them, and a refusal says why in its words. */
#include <stdio.h>
#include <string.h>

#include "js/meta/place.h"
#include "js/replica/replica.h"
#include "test.h"

#define SERVERS 5
#define GIB (INT64_C(1) << 30)

struct fixture {
    struct rb_js_server servers[SERVERS];
    struct rb_slice tags[4], kept[SERVERS], others[SERVERS], items[RB_JS_MEMBERS_MAX];
    struct rb_js_placement placement;
    struct rb_js_stream_config config;
    struct rb_doc_strings keep, without, members;
    struct rb_js_placement_request place;
    struct rb_js_error error;
    char text[128];
};

/* Servers a to e; a has most room. */
static void begin(struct fixture *f, int64_t replicas)
{
    memset(f, 0, sizeof(*f));
    for (uint32_t i = 0; i < SERVERS; i++) {
        struct rb_js_server *server = &f->servers[i];
        (void)snprintf(server->name, sizeof(server->name), "%c", 'a' + (char)i);
        (void)snprintf(server->tags, sizeof(server->tags), "az:%u ssd", i % 3);
        server->cluster[0] = 'C';
        server->number = rb_js_server_number(rb_slice_text(server->name));
        server->online = server->member = server->current = true;
        server->storage_max = 10 * GIB;
        server->storage_used = i * GIB;
        server->memory_max = -1;
        server->home_count = 2;
        server->incarnations[0] = 100 + i;
        server->incarnations[1] = 200 + i;
    }
    f->config = (struct rb_js_stream_config){ .name = RB_S("S"), .num_replicas = replicas };
    f->place = (struct rb_js_placement_request){ .config = &f->config, .cluster = RB_S("C") };
    f->members.items = f->items;
}

static void ask_for_tag(struct fixture *f, const char *tag)
{
    f->placement.tags.items = f->tags;
    f->tags[f->placement.tags.count++] = rb_slice_text(tag);
    f->config.placement = &f->placement;
}

/* The chosen servers as one word, or the error. */
static const char *placed(struct fixture *f)
{
    size_t at = 0;
    if (!rb_js_place(&f->place, f->servers, SERVERS, &f->members, &f->error)) {
        (void)snprintf(f->text, sizeof(f->text), "%u %.110s", f->error.code, f->error.text);
        return f->text;
    }
    for (uint32_t i = 0; i < f->members.count; i++) {
        f->text[at++] = (char)f->members.items[i].ptr[0];
    }
    f->text[at] = '\0';
    return f->text;
}

#define expect(f, wanted) assert_string_equal(placed(f), wanted)
#define NOBODY "10005 no suitable peers for placement"

TEST(best_first)
{
    struct fixture f;
    begin(&f, 1);
    expect(&f, "a");
    f.config.num_replicas = 3;
    expect(&f, "abc");
    f.servers[0].storage_reserved = 9 * GIB;
    expect(&f, "bcd");
    f.servers[1].replicas = 7; /* weighs more than room when there are several */
    expect(&f, "cde");
    f.config.num_replicas = 1;
    expect(&f, "b");
    f.servers[1].current = false;
    expect(&f, "c");
    f.servers[1].lag = 3; /* it has just joined, and has not answered yet */
    expect(&f, "b");
    f.servers[1].lag = RB_JS_META_LAG_MAX + 1;
    expect(&f, "c");
    f.servers[2].online = false;
    expect(&f, "d");
    f.config.storage = RB_JS_MEMORY;
    for (uint32_t i = 0; i < SERVERS; i++) {
        f.servers[i].streams = 9 - i;
    }
    expect(&f, "e");
}

/* Equal servers: not every stream goes to the same one. */
TEST(spread)
{
    struct fixture f;
    begin(&f, 1);
    char seen[SERVERS + 1] = "";
    for (uint32_t i = 0; i < SERVERS; i++) {
        f.servers[i].storage_used = 0;
    }
    for (int i = 0; i < 100; i++) {
        char name[8];
        (void)snprintf(name, sizeof(name), "s%d", i);
        f.config.name = rb_slice_text(name);
        const char *where = placed(&f);
        seen[where[0] - 'a'] = 'x';
        assert_string_equal(placed(&f), where);
    }
    assert_memory_equal(seen, "xxxxx", SERVERS);
}

TEST(tags)
{
    struct fixture f;
    begin(&f, 1);
    ask_for_tag(&f, "AZ:1");
    expect(&f, "b");
    f.config.num_replicas = 2;
    expect(&f, "be");
    f.config.num_replicas = 3;
    expect(&f, NOBODY ", tags not matched ['AZ:1']");
    begin(&f, 3);
    ask_for_tag(&f, "!az:0");
    expect(&f, "bce");
    f.config.num_replicas = 4;
    expect(&f, NOBODY ", tags excluded ['az:0']");
    begin(&f, 1);
    (void)snprintf(f.servers[0].tags, sizeof(f.servers[0].tags), "!jetstream");
    expect(&f, "b");
    f.config.num_replicas = 5;
    expect(&f, NOBODY ", exclude tag set");
}

TEST(unique_tags)
{
    struct fixture f;
    begin(&f, 3);
    f.place.unique_tag = RB_S("az:");
    f.servers[0].storage_used = 9 * GIB; /* d has the same tag and more room */
    expect(&f, "bcd");
    f.config.num_replicas = 4;
    expect(&f, NOBODY ", server tag not unique");
    ask_for_tag(&f, "az:0"); /* asked for by name, they may share it */
    f.config.num_replicas = 2;
    expect(&f, "da");
    begin(&f, 2);
    f.place.unique_tag = RB_S("az:");
    f.kept[0] = RB_S("a");
    f.keep = (struct rb_doc_strings){ f.kept, 1 };
    f.place.keep = &f.keep;
    f.servers[3].storage_used = 0; /* d has a's tag */
    expect(&f, "ab");
}

TEST(room)
{
    struct fixture f;
    begin(&f, 3);
    f.config.max_bytes = 8 * GIB;
    expect(&f, "abc");
    f.config.max_bytes = 9 * GIB;
    expect(&f, NOBODY ", insufficient storage");
    f.config.storage = RB_JS_MEMORY; /* without a limit */
    assert_int_equal(strlen(placed(&f)), 3);
    begin(&f, 3);
    f.place.replicas_max = 2;
    f.servers[0].replicas = f.servers[1].replicas = 2;
    expect(&f, "cde");
    f.servers[2].replicas = 2;
    expect(&f, NOBODY ", miscellaneous issue");
    f.config.num_replicas = 1; /* these do not count */
    expect(&f, "a");
    f.config.num_replicas = 2;
    f.kept[0] = RB_S("a"); /* has one replica, which would count from now on */
    f.keep = (struct rb_doc_strings){ f.kept, 1 };
    f.place.keep = &f.keep;
    expect(&f, "10023 insufficient resources");
}

TEST(who_is_there)
{
    struct fixture f;
    begin(&f, 3);
    f.servers[1].home_count = 0;
    f.servers[2].home_count = 0;
    expect(&f, "ade");
    f.servers[3].home_count = 0;
    expect(&f, NOBODY ", peer offline");
    begin(&f, 3);
    f.servers[0].online = f.servers[1].online = f.servers[2].online = false;
    expect(&f, "dea"); /* a majority is there */
    f.servers[3].online = false;
    expect(&f, NOBODY ", peer offline");
    begin(&f, 3);
    f.placement.cluster = RB_S("D");
    f.config.placement = &f.placement;
    expect(&f, NOBODY);
    f.placement.cluster = RB_S("C");
    expect(&f, "abc");
    for (uint32_t i = 0; i < SERVERS; i++) {
        f.servers[i].member = false;
    }
    expect(&f, NOBODY ", jetstream not enabled in cluster");
}

TEST(kept_and_avoided)
{
    struct fixture f;
    begin(&f, 3);
    f.kept[0] = RB_S("e");
    f.kept[1] = RB_S("d");
    f.keep = (struct rb_doc_strings){ f.kept, 2 };
    f.place.keep = &f.keep;
    expect(&f, "eda");
    f.others[0] = RB_S("a");
    f.without = (struct rb_doc_strings){ f.others, 1 };
    f.place.without = &f.without;
    expect(&f, "edb");
    f.config.num_replicas = 1;
    expect(&f, "e");
}

/* All replicas are in one cluster, though the servers with most room are in two. */
TEST(clusters)
{
    struct fixture f;
    begin(&f, 2);
    f.servers[1].cluster[0] = f.servers[3].cluster[0] = f.servers[4].cluster[0] = 'D';
    expect(&f, "ac");
    f.kept[0] = RB_S("c");
    f.keep = (struct rb_doc_strings){ f.kept, 1 };
    f.place.keep = &f.keep;
    f.config.num_replicas = 3;
    expect(&f, NOBODY);
    f.place.or_elsewhere = true;
    expect(&f, "bde");
    f.placement.cluster = RB_S("C");
    f.config.placement = &f.placement;
    expect(&f, NOBODY);
}

TEST(first_members)
{
    struct fixture f;
    struct rb_arena *arena;
    struct rb_raft_members list;
    begin(&f, 3);
    assert_int_equal(rb_arena_create(1024, &arena), RB_OK);
    expect(&f, "abc");
    struct rb_slice first = rb_js_first_members(arena, RB_S("A"), &f.members, f.servers, SERVERS);
    assert_true(rb_js_first_read(first, &list));
    assert_int_equal(list.count, 3);
    uint64_t home = rb_slice_hash(RB_S("A")) % 2;
    for (uint32_t i = 0; i < 3; i++) {
        assert_true(list.member[i].voter);
        assert_true(list.member[i].id.node == f.servers[i].number);
        assert_true(list.member[i].id.incarnation == 100 + 100 * home + i);
    }
    assert_int_equal(rb_js_first_members(arena, RB_S("A"), &f.members, f.servers, 2).len, 0);
    assert_false(rb_js_first_read(rb_slice_of(NULL, 0), &list));
    assert_false(rb_js_first_read(RB_S("0g"), &list));
    assert_false(rb_js_first_read(rb_slice_of(first.ptr, first.len - 2), &list));
    rb_arena_destroy(arena);
}
