/* fuzz_gateway.c - what the INFOs of another cluster leave in the tables of gateways and of distant
 * servers. Each line of the input is an INFO behind one byte, which says how it has arrived. */
#include <string.h>

#include "cluster/members/gateway_table.h"
#include "cluster/members/members.h"
#include "ringbus/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void wake(void *ctx, uint32_t shard)
{
}

static void take(struct rb_gateway_table *table, struct rb_members *members, uint8_t way,
                 const struct rb_info *info)
{
    struct rb_gateway_ref ref;
    if (way % 4 == 0) {
        rb_gateway_table_learn(table, info);
    } else if (rb_gateway_table_arrive(table, info, &ref)) {
        rb_gateway_table_set_outbound(table, ref, &(struct rb_gateway_outbound){ .cid = way % 2 });
        rb_gateway_table_set_urls(table, ref, info);
        rb_members_set_distant(members, ref.number, info->roster.items, info->roster.count, "");
        if (way % 4 == 3) {
            rb_gateway_table_depart(table, ref);
            (void)rb_gateway_table_forget(table, ref);
        }
    }
}

/* Whatever was kept can be dialled, and passed on. */
static void check(struct rb_gateway_table *table, struct rb_members *members)
{
    static struct rb_gateway_urls urls;
    struct rb_info gossip = { 0 };
    struct rb_endpoint endpoint;
    for (uint64_t after = 0; rb_gateway_table_gossip(table, &after, &urls, &gossip);) {
        rb_assert(gossip.gateway.len > 0 && !rb_is_text("own", gossip.gateway));
        for (uint32_t i = 0; i < gossip.gateway_urls.count; i++) {
            rb_assert(rb_gateway_endpoint(gossip.gateway_urls.items[i], &endpoint));
        }
    }
    for (uint32_t peer = RB_PEERS_MAX; peer < RB_MEMBERS_MAX; peer++) {
        if (rb_members_is_distant(members, peer)) {
            struct rb_member member = rb_members_get(members, peer);
            rb_assert(rb_members_is_there(members, member.ref) &&
                      member.replication.endpoint.port != 0);
            rb_assert(member.replication.homes > 0 && member.replication.homes <= RB_SHARDS_MAX);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct rb_gateway_table_options own = { .shard_count = 1, .name = "own", .wake = wake };
    const struct rb_members_options server = { .shard_count = 1, .cluster = "own", .wake = wake };
    struct rb_gateway_table *table;
    struct rb_members *members;
    rb_assert(rb_gateway_table_create(&own, &table) == RB_OK);
    rb_assert(rb_members_create(&server, &members) == RB_OK);
    for (size_t at = 0, len; at + 1 < size; at += len + 2) {
        const uint8_t *json = data + at + 1, *end = memchr(json, '\n', size - at - 1);
        struct rb_info info;
        struct rb_arena *doc;
        len = (size_t)((end == NULL ? data + size : end) - json);
        doc = rb_info_parse(rb_slice_of(json, len), &info);
        if (doc != NULL) {
            take(table, members, data[at], &info);
            rb_arena_destroy(doc);
        }
    }
    check(table, members);
    rb_members_destroy(members);
    rb_gateway_table_destroy(table);
    return 0;
}
