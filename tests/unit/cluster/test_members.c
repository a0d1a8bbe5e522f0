#include <stdio.h>

#include "cluster/members/members.h"
#include "test.h"

static uint32_t woken;

static void wake(void *ctx, uint32_t shard)
{
    (void)ctx;
    (void)shard;
    woken++;
}

static int setup(void **state)
{
    struct rb_members *members;
    const struct rb_members_options options = {
        .shard_count = 2, .server_id = "M", .server_name = "own", .cluster = "C", .wake = wake
    };
    assert_int_equal(rb_members_create(&options, &members), RB_OK);
    *state = members;
    return 0;
}

static int teardown(void **state)
{
    rb_members_destroy(*state);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static struct rb_join join_of(const char *id, int32_t slot, bool dialled)
{
    return (struct rb_join){ .server_id = rb_slice_text(id),
                             .server_name = rb_slice_text(id),
                             .address = rb_slice_text(id),
                             .pool.size = 3,
                             .slot = slot,
                             .dialled = dialled,
                             .ringbus = true };
}

static struct rb_joined joins(struct rb_members *members, const struct rb_join *join)
{
    struct rb_joined joined;
    assert_int_equal(rb_members_join(members, join, &joined), RB_JOIN_OK);
    return joined;
}

static void refused(struct rb_members *members, const struct rb_join *join,
                    enum rb_join_result result)
{
    struct rb_joined joined;
    assert_int_equal(rb_members_join(members, join, &joined), result);
}

static void forget(struct rb_members *members, uint32_t peer)
{
    for (uint32_t shard = 0; shard < 2; shard++) {
        assert_int_equal(rb_members_leaving(members, shard), UINT64_C(1) << peer);
        rb_members_forgot(members, peer);
    }
}

/* Who dialled takes the lowest free slot; who accepts takes the one that he is told. */
TEST(gives_slots)
{
    struct rb_members *members = *state;
    struct rb_join dialled = join_of("Z", -1, true), accepted = join_of("Z", 1, false);
    assert_int_equal(joins(members, &dialled).slot, 0);
    assert_int_equal(joins(members, &accepted).slot, 1);
    assert_int_equal(joins(members, &dialled).slot, 2);
    refused(members, &dialled, RB_JOIN_DUPLICATE);
    refused(members, &accepted, RB_JOIN_DUPLICATE);
    struct rb_join self = join_of("M", -1, true);
    refused(members, &self, RB_JOIN_SELF);
}

/* Two servers dialled each other, and each has registered its own connection: both must keep the same one. */
TEST(keeps_the_route_of_the_smaller_id)
{
    struct rb_members *members = *state;
    struct rb_join mine = join_of("Z", -1, true), theirs = join_of("Z", 0, false);
    struct rb_joined kept = joins(members, &mine);
    refused(members, &theirs, RB_JOIN_YIELDS);
    assert_true(rb_members_holds(members, &kept));

    mine = join_of("A", -1, true);
    theirs = join_of("A", 0, false);
    theirs.shard = 1;
    struct rb_joined given_up = joins(members, &mine);
    kept = joins(members, &theirs);
    assert_false(rb_members_holds(members, &given_up));
    assert_true(rb_members_holds(members, &kept));
    assert_int_equal(rb_members_shard(members, kept.ref.peer, 0), 1);
    rb_members_lose(members, &given_up); /* its end takes nothing away */
    assert_true(rb_members_holds(members, &kept));
}

/* A nats-server refuses our route once it has registered its own, whatever the ids. */
TEST(gives_way_to_nats_server)
{
    struct rb_members *members = *state;
    struct rb_join mine = join_of("Z", -1, true), theirs = join_of("Z", 0, false);
    mine.ringbus = theirs.ringbus = false;
    struct rb_joined given_up = joins(members, &mine), kept = joins(members, &theirs);
    assert_false(rb_members_holds(members, &given_up));
    assert_true(rb_members_holds(members, &kept));
}

TEST(leaves_with_any_route)
{
    struct rb_members *members = *state;
    struct rb_join join = join_of("Z", -1, true);
    struct rb_joined first = joins(members, &join), second = joins(members, &join);
    assert_int_equal(rb_members_peer(members, RB_S("Z")), first.ref.peer);
    rb_members_lose(members, &second);
    assert_int_equal(rb_members_peer(members, RB_S("Z")), RB_PEERS_MAX);
    assert_false(rb_members_holds(members, &first));
    assert_int_equal(rb_members_live(members), 0);
    /* Back at once: interest of before must not count for the new routes. */
    assert_int_not_equal(joins(members, &join).ref.peer, first.ref.peer);
    forget(members, first.ref.peer);
    struct rb_join next = join_of("Y", -1, true);
    assert_int_equal(joins(members, &next).ref.peer, first.ref.peer);
}

/* An account's own route: the account returns to the shared ones if the other side had dialled. */
TEST(stays_without_the_route_of_an_account)
{
    struct rb_members *members = *state;
    struct rb_dedicated *dedicated = rb_members_dedicated(members);
    for (uint32_t dialled = 0; dialled < 2; dialled++) {
        struct rb_join join =
            join_of(dialled == 1 ? "Z" : "A", dialled == 1 ? -1 : 0, dialled == 1);
        join.dedicated = rb_dedicated_take(dedicated, 7);
        struct rb_joined first = joins(members, &join);
        join.slot = RB_ROUTE_POOL_MAX;
        struct rb_joined own = joins(members, &join);
        if (dialled == 1) {
            rb_members_set_dial(members, first.ref, &(struct rb_member_dial){ 0 });
        }
        rb_members_lose(members, &own);
        assert_true(rb_members_holds(members, &first));
        assert_int_equal(rb_members_shard(members, first.ref.peer, own.slot), RB_NO_SHARD);
        assert_int_equal(atomic_load(&dedicated->peers[first.ref.peer].active), dialled);
        rb_members_lose(members, &first);
        assert_false(rb_members_holds(members, &first));
    }
}

/* After a reload a server dials anew. Messages take the old routes until the new ones know everything,
 * and none until the last one on the old routes has arrived. */
TEST(replaces_routes_without_a_gap)
{
    struct rb_members *members = *state;
    struct rb_join join = join_of("Z", 0, false);
    struct rb_joined old = joins(members, &join), new[3];
    refused(members, &join, RB_JOIN_DUPLICATE);
    join.renews = true;
    new[0] = joins(members, &join);
    join.renews = false;
    for (int32_t slot = 1; slot < 3; slot++) {
        join.slot = slot;
        new[slot] = joins(members, &join);
        assert_int_equal(new[slot].ref.peer, new[0].ref.peer);
    }
    for (uint32_t slot = 0; slot < 3; slot++) {
        assert_int_equal(rb_members_live(members), UINT64_C(1) << old.ref.peer);
        assert_false(rb_members_ends(members, old.ref));
        rb_members_complete(members, &new[slot]);
    }
    assert_int_equal(rb_members_live(members), 0);
    assert_true(rb_members_ends(members, old.ref) && rb_members_holds(members, &old));
    rb_members_confirm(members, &old);
    assert_false(rb_members_holds(members, &old));
    assert_int_equal(rb_members_live(members), UINT64_C(1) << new[0].ref.peer);
}

/* The new routes are used as they are; or, if they are lost, the old ones again. */
TEST(loses_routes_while_it_replaces_them)
{
    struct rb_members *members = *state;
    struct rb_join join = join_of("Z", 0, false), again = join_of("Z", 0, false);
    struct rb_joined old = joins(members, &join);
    again.renews = true;
    struct rb_joined new = joins(members, &again);
    rb_members_lose(members, &new);
    assert_true(rb_members_holds(members, &old));
    assert_int_equal(rb_members_live(members), UINT64_C(1) << old.ref.peer);
    new = joins(members, &again);
    rb_members_lose(members, &old);
    assert_true(rb_members_holds(members, &new));
    assert_int_equal(rb_members_live(members), UINT64_C(1) << new.ref.peer);
}

/* A nats-server takes no new routes while it has the old ones. */
TEST(ends_routes_to_nats_server_first)
{
    struct rb_members *members = *state;
    struct rb_join join = join_of("Z", -1, true);
    struct rb_joined joined = joins(members, &join);
    rb_members_renew(members, joined.ref);
    assert_true(rb_members_renews_server(members, RB_S("Z")) && rb_members_holds(members, &joined));
    struct rb_joined new = joins(members, &join);
    assert_int_not_equal(new.ref.peer, joined.ref.peer);
    assert_false(rb_members_renews_server(members, RB_S("Z"))); /* it has been dialled */

    join = join_of("N", -1, true);
    join.ringbus = false;
    joined = joins(members, &join);
    rb_members_renew(members, joined.ref);
    assert_true(rb_members_renews(members, joined.ref));
    assert_true(rb_members_renews_server(members, RB_S("N")));
    assert_int_equal(rb_members_peer(members, RB_S("N")), RB_PEERS_MAX);
}

/* Two dialers may lead to one server: by two of its names, or from two shards after a reload. */
TEST(begins_a_renewal_with_one_route)
{
    struct rb_members *members = *state;
    const struct rb_join any = join_of("Z", -1, true), pooled = join_of("Z", 1, true);
    rb_members_renew(members, joins(members, &any).ref);
    const struct rb_joined first = joins(members, &any);
    refused(members, &any, RB_JOIN_DUPLICATE);
    assert_int_equal(joins(members, &pooled).ref.peer, first.ref.peer);
}

/* Both servers were reloaded and dial each other at once: they keep one route, as always. */
TEST(settles_renewals_of_both)
{
    struct rb_members *members = *state;
    struct rb_join mine = join_of("Z", -1, true), theirs = join_of("Z", 0, false);
    theirs.renews = true;
    struct rb_joined kept = joins(members, &mine);
    refused(members, &theirs, RB_JOIN_YIELDS);
    assert_true(rb_members_holds(members, &kept));
}

/* It has no route of its own for an account that our configuration names: that must not cost the others. */
TEST(stays_when_it_refuses_a_route)
{
    struct rb_members *members = *state;
    struct rb_join join = join_of("Z", -1, true);
    struct rb_joined first = joins(members, &join), second = joins(members, &join);
    rb_members_release(members, &second);
    assert_true(rb_members_holds(members, &first));
    assert_int_equal(rb_members_shard(members, first.ref.peer, second.slot), RB_NO_SHARD);
    rb_members_release(members, &first);
    assert_int_equal(rb_members_live(members), 0);
}

/* The old route of a server that lost its power is open for a minute; the server must get in at once. */
TEST(lets_a_restarted_server_in)
{
    struct rb_members *members = *state;
    struct rb_join before = join_of("Z", -1, true), after = join_of("Y", 0, false);
    struct rb_joined old = joins(members, &before);
    after.server_name = before.server_name;
    refused(members, &after, RB_JOIN_NAME); /* another address: another server */
    after.address = before.address;
    after.from.family = 4; /* a clone that advertises the same address */
    refused(members, &after, RB_JOIN_NAME);
    after.from = before.from;
    struct rb_joined young = joins(members, &after);
    assert_false(rb_members_holds(members, &old));
    assert_true(rb_members_holds(members, &young));
    after = join_of("X", 0, false);
    after.server_name = RB_S("own");
    refused(members, &after, RB_JOIN_NAME);
}

/* A clone dials all servers at once, and its original may be the last to refuse it. */
TEST(keeps_a_refusal_behind_that_of_its_namesake)
{
    struct rb_members *members = *state;
    char refuser[RB_MEMBER_TEXT_MAX];
    rb_members_set_refuser(members, "Z");
    rb_members_set_refuser(members, "own");
    assert_true(rb_members_take_refuser(members, refuser));
    assert_string_equal(refuser, "Z");
    rb_members_set_refuser(members, "own");
    assert_false(rb_members_take_refuser(members, refuser));
}

TEST(tells_of_those_that_came_later)
{
    struct rb_members *members = *state;
    struct rb_join first = join_of("A", -1, true), second = join_of("B", 0, false);
    struct rb_member_gossip news;
    uint8_t text[8];
    first.info = RB_S("one");
    first.explicit = true;
    second.info = RB_S("two");
    uint64_t seen = 0;
    struct rb_joined a = joins(members, &first), b = joins(members, &second);
    assert_true(rb_members_gossip(members, &seen, b.ref.peer, text, sizeof(text), &news));
    assert_memory_equal(text, "one", news.len);
    assert_true(news.explicit && !news.accepted);
    assert_false(rb_members_gossip(members, &seen, b.ref.peer, text, sizeof(text), &news));
    assert_true(rb_members_gossip(members, &seen, a.ref.peer, text, sizeof(text), &news));
    assert_true(news.accepted && !news.explicit);
    seen = rb_members_get(members, a.ref.peer)
               .order; /* its first route for all accounts may come later */
    assert_true(rb_members_gossip(members, &seen, a.ref.peer, text, sizeof(text), &news));
}

static bool describe(struct rb_members *members, uint32_t peer, struct rb_member *ret_about)
{
    *ret_about = rb_members_get(members, peer);
    return rb_member_is_authenticated(ret_about);
}

/* A server that was dialled may still refuse the login: frames are for those that have accepted it. */
TEST(describes_those_that_are_sure)
{
    struct rb_members *members = *state;
    struct rb_join dialled = join_of("Z", -1, true), accepted = join_of("Y", 0, false);
    struct rb_member about;
    dialled.replication.homes = 4;
    struct rb_member_ref ref = joins(members, &dialled).ref;
    assert_false(describe(members, ref.peer, &about));
    rb_members_set_dial(members, ref, &(struct rb_member_dial){ 0 });
    assert_true(describe(members, ref.peer, &about));
    assert_string_equal(about.id, "Z");
    assert_int_equal(about.ref.generation, ref.generation);
    assert_int_equal(about.replication.homes, 4);
    struct rb_joined joined = joins(members, &accepted);
    assert_true(describe(members, joined.ref.peer, &about));
    dialled.replication.homes = 2;
    rb_members_set_replication(members, RB_S("Y"), &dialled.replication);
    assert_true(describe(members, joined.ref.peer, &about));
    assert_int_equal(about.replication.homes, 2);
    rb_members_lose(members, &joined);
    assert_false(describe(members, joined.ref.peer, &about));
}

/* Clients of a server that stops are about to need the others. */
TEST(keeps_addresses_while_it_stops)
{
    struct rb_members *members = *state;
    struct rb_join first = join_of("A", -1, true), second = join_of("B", -1, true);
    struct rb_joined a = joins(members, &first), b = joins(members, &second);
    char text[16];
    rb_members_set_urls(members, a.ref, RB_URLS_CLIENT, &RB_S("a:1"), 1);
    rb_members_set_urls(members, b.ref, RB_URLS_CLIENT, &RB_S("b:1"), 1);
    rb_members_lose(members, &a);
    rb_members_stop(members);
    rb_members_lose(members, &b);
    assert_int_equal(rb_members_urls(members, RB_URLS_CLIENT, text, sizeof(text)), sizeof("b:1"));
    assert_string_equal(text, "b:1");
}
