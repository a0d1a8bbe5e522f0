#include <stdio.h>
#include <string.h>

#include "cluster/members/discovery.h"
#include "test.h"

#define PORT 6222
#define SELF "M" /* servers have a letter as id and name */

static void wake(void *ctx, uint32_t shard)
{
}

static int setup(void **state)
{
    const struct rb_members_options options = {
        .shard_count = 1, .server_id = SELF, .server_name = SELF, .cluster = "C", .wake = wake
    };
    return rb_members_create(&options, (struct rb_members **)state) != RB_OK;
}

static int teardown(void **state)
{
    rb_members_destroy(*state);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static void set_routes(struct rb_members *members, const char *first, const char *second)
{
    const struct rb_cluster_route routes[] = { { .host = first, .port = PORT },
                                               { .host = second, .port = PORT } };
    const struct rb_cluster_options options = { .routes = routes,
                                                .route_count = second == NULL ? 1 : 2 };
    rb_discovery_set_routes(members, &options);
}

static struct rb_endpoint at(const char *host, const char *ip)
{
    struct rb_endpoint made = rb_endpoint_of(host, PORT);
    assert_int_equal(rb_addr_parse(ip, PORT, &made.addr), RB_OK);
    return made;
}

#define SET_ADDRS(members, host, ...)                                                              \
    set_addrs(members, host, (const char *[]){ __VA_ARGS__, NULL })
static void set_addrs(struct rb_members *members, const char *host, const char *const *ips)
{
    struct rb_addr addrs[4];
    uint32_t count = 0;
    for (; ips[count] != NULL; count++) {
        addrs[count] = at(host, ips[count]).addr;
    }
    rb_discovery_set_addrs(members, host, PORT, addrs, count);
}

static void join(struct rb_members *members, const char *id)
{
    const struct rb_join wanted = { .server_id = rb_slice_text(id),
                                    .server_name = rb_slice_text(id),
                                    .address = rb_slice_text(id),
                                    .replication.homes = 1 };
    struct rb_joined joined;
    (void)rb_members_join(members, &wanted, &joined);
}

enum { RELAYED = 1, SEARCHED = 2 };

static void reach(struct rb_members *members, struct rb_endpoint where, const char *id, int how)
{
    struct rb_discovered end = { .replicates = true,
                                 .listener = strcmp(id, SELF) == 0 && (how & RELAYED) == 0,
                                 .searched = (how & SEARCHED) != 0 };
    end.id[0] = end.name[0] = id[0];
    join(members, id);
    rb_discovery_found(members, &where, &end);
}

static void refuse(struct rb_members *members, struct rb_endpoint where)
{
    rb_discovery_set_why(members, &where, "refused");
}

static void note(void *ctx, const char *name)
{
    char *names = ctx;
    if (strcmp(name, SELF) != 0 && strchr(names, name[0]) == NULL) {
        names[strlen(names)] = name[0];
    }
}

/* `others` NULL: the list is not complete. */
static void expect_founders(struct rb_members *members, const char *others, const char *missing)
{
    char names[16] = "", text[512];
    assert_int_equal(rb_discovery_founders(members, note, names), others != NULL);
    if (others != NULL) {
        assert_string_equal(names, others);
    }
    rb_discovery_missing(members, text, sizeof(text));
    assert_string_equal(text, missing);
}

TEST(waits_for_all_servers_of_a_name)
{
    struct rb_members *members = *state;
    set_routes(members, "bus", NULL);
    expect_founders(members, NULL, "route bus:6222: the name is being looked up");
    SET_ADDRS(members, "bus", "10.0.0.1");
    reach(members, at("bus", "10.0.0.1"), SELF, 0);
    expect_founders(members, NULL, "route bus:6222: it has led to no other server than this one");
    SET_ADDRS(members, "BUS", "10.0.0.3", "10.0.0.1", "10.0.0.2");
    reach(members, at("bus", "10.0.0.2"), "A", 0);
    refuse(members, at("bus", "10.0.0.3"));
    expect_founders(members, NULL, "route bus:6222 (10.0.0.3): refused");
    SET_ADDRS(members, "bus", "10.0.0.1", "10.0.0.2", "10.0.0.4", "fd00::4");
    reach(members, at("bus", "10.0.0.4"), "B", 0);
    expect_founders(members, "AB", "");
}

TEST(one_server_need_not_answer_at_all_its_addresses)
{
    struct rb_members *members = *state;
    set_routes(members, "own", "other");
    SET_ADDRS(members, "own", "10.0.0.1", "127.0.1.1");
    SET_ADDRS(members, "other", "10.0.0.2", "10.1.0.2");
    reach(members, at("own", "10.0.0.1"), SELF, 0);
    reach(members, at("other", "10.0.0.2"), "A", 0);
    refuse(members, at("own", "127.0.1.1"));
    expect_founders(members, NULL, "route other:6222: it is being dialled");
    refuse(members, at("other", "10.1.0.2"));
    join(members, "X"); /* no route names it */
    expect_founders(members, "A", "");
}

TEST(a_seed_by_name_waits_for_another_server)
{
    struct rb_members *members = *state;
    set_routes(members, "10.0.0.1", NULL);
    SET_ADDRS(members, "10.0.0.1", "10.0.0.1");
    reach(members, at("10.0.0.1", "10.0.0.1"), SELF, 0);
    expect_founders(members, "", "");
    set_routes(members, "seed", NULL);
    SET_ADDRS(members, "seed", "10.0.0.1");
    reach(members, at("seed", "10.0.0.1"), SELF, 0);
    expect_founders(members, NULL, "route seed:6222: it has led to no other server than this one");
    join(members, "A");
    expect_founders(members, "A", "");
}

TEST(searches_a_shared_address)
{
    struct rb_members *members = *state;
    const struct rb_endpoint balancer = at("10.0.0.9", "10.0.0.9");
    set_routes(members, balancer.host, NULL);
    SET_ADDRS(members, balancer.host, balancer.host);
    reach(members, balancer, SELF, RELAYED | SEARCHED);
    assert_true(rb_discovery_is_shared(members, &balancer));
    expect_founders(members, NULL,
                    "route 10.0.0.9:6222: it has led to no other server than this one");
    reach(members, balancer, "A", 0);
    expect_founders(members, NULL, "route 10.0.0.9:6222: it is being dialled");
    join(members, "B");
    reach(members, balancer, "A", SEARCHED);
    expect_founders(members, "AB", "");
    for (uint32_t i = 0; i < 100; i++) {
        reach(members, balancer, "A", SEARCHED);
    }
    assert_false(rb_discovery_is_shared(members, &balancer));
    rb_discovery_share(members, &balancer.addr);
    assert_true(rb_discovery_is_shared(members, &balancer));
}

/* Who founds a cluster has to know them, also after they are gone. */
TEST(keeps_servers_until_others_take_their_place)
{
    struct rb_members *members = *state;
    const struct rb_endpoint one = at("10.0.0.2", "10.0.0.2");
    struct rb_discovered end = { .id = "A", .name = "A", .replicates = true };
    set_routes(members, one.host, "gone");
    SET_ADDRS(members, one.host, one.host);
    rb_discovery_found(members, &one, &end);
    set_routes(members, one.host, NULL);
    refuse(members, one);
    expect_founders(members, "A", "route 10.0.0.2:6222: refused");
    end = (struct rb_discovered){ .id = "B", .name = "B" }; /* without JetStream */
    rb_discovery_found(members, &one, &end);
    rb_discovery_set_why(members, &one, "");
    expect_founders(members, "", "");
}
