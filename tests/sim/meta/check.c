/* check.c - what has to hold: one cluster; each record says the same on all servers; what was confirmed stays. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "world.h"

static uint64_t hash_asset(const struct rb_js_asset *asset)
{
    struct rb_out out;
    rb_out_init(&out, NULL);
    rb_doc_write(&out, &rb_js_asset_type, asset->doc);
    rb_assert(!out.failed);
    uint64_t hash = rb_slice_hash(rb_out_slice(&out)) | 1;
    rb_out_deinit(&out);
    return hash;
}

static const struct rb_js_asset *asset_of(struct server *server, uint32_t number)
{
    char name[8];
    (void)snprintf(name, sizeof(name), "S%u", number);
    return rb_js_asset_any(js_rig_js_account(&server->rig), rb_slice_text(name));
}

static void check_asset(struct world *world, struct server *server, uint32_t number)
{
    const struct rb_js_asset *asset = asset_of(server, number);
    if (asset == NULL || asset->version == 0) {
        return;
    }
    rb_assert(asset->version < RECORDS_MAX);
    uint64_t *record = &world->records[asset->version];
    uint64_t hash = hash_asset(asset);
    if (*record != 0 && *record != hash) {
        seed_fail(&world->seed, "%s has another record %llu", server->name,
                  (unsigned long long)asset->version);
    }
    *record = hash;
    world->totals->compared++;
}

void check_turn(void *ctx, struct server *server)
{
    struct world *world = ctx;
    struct rb_js_meta_status status;
    rb_js_board_status(server->rig.board, &status);
    if (status.cluster != 0 && world->cluster == 0) {
        world->cluster = status.cluster;
        world->totals->founded++;
        seed_trace(&world->seed, "%s belongs to a cluster", server->name);
    }
    if (status.cluster != 0 && status.cluster != world->cluster) {
        seed_fail(&world->seed, "%s belongs to a second cluster", server->name);
    }
    if (status.leads && status.term > world->last_term) {
        world->last_term = status.term;
        world->totals->leads++;
        seed_trace(&world->seed, "%s leads in term %llu", server->name,
                   (unsigned long long)status.term);
    }
    check_asset(world, server, seed_below(&world->seed, NAMES_MAX));
    if (world->hurries && !world->silent && server->disk_until == 0) {
        server_hold_disk(server, world->servers.now_ns + seed_below(&world->seed, 2000000) + 1);
    }
}

/* ---------------------------------------------------------------- the end */

static uint64_t value_of(const struct rb_js_asset *asset)
{
    char text[32];
    if (asset == NULL || asset->doc->deleted) {
        return 0;
    }
    (void)snprintf(text, sizeof(text), "%.*s", RB_S_ARG(asset->doc->config.description));
    return strtoull(text, NULL, 10);
}

bool check_rest(struct world *world)
{
    struct servers *servers = &world->servers;
    for (uint32_t i = 0; i < servers->count; i++) {
        struct server *server = &servers->server[i];
        struct rb_js_meta_status status;
        if (!server->serves) {
            return false;
        }
        rb_js_board_status(server->rig.board, &status);
        if (status.size != servers->count || status.leader[0] == '\0') {
            return false;
        }
        for (uint32_t name = 0; name < NAMES_MAX; name++) {
            const struct rb_js_asset *first = asset_of(&servers->server[0], name);
            const struct rb_js_asset *asset = asset_of(server, name);
            if ((first == NULL) != (asset == NULL) ||
                (first != NULL && first->version != asset->version)) {
                return false;
            }
        }
    }
    return client_rests(world) && user_rests(world);
}

static void check_value(struct world *world, uint32_t name)
{
    const struct change *change = &world->changes[name];
    uint64_t value = value_of(asset_of(&world->servers.server[0], name));
    bool good = value == change->answered;
    for (uint32_t i = 0; i < change->lost_count; i++) {
        good = good || value == change->lost[i];
    }
    if (!good) {
        seed_fail(&world->seed, "S%u is %llu, and %llu was confirmed last", name,
                  (unsigned long long)value, (unsigned long long)change->answered);
    }
}

void check_end(struct world *world)
{
    struct servers *servers = &world->servers;
    if (!check_rest(world)) {
        struct rb_js_meta_status status = { .size = 0 };
        for (uint32_t i = 0; i < servers->count; i++) {
            if (servers->server[i].serves) {
                rb_js_board_status(servers->server[i].rig.board, &status);
            }
            seed_trace(&world->seed, "%s: cluster %llx, %u members, leader %s, term %llu",
                       servers->server[i].name, (unsigned long long)status.cluster, status.size,
                       status.leader, (unsigned long long)status.term);
        }
        user_trace(world);
        seed_fail(&world->seed, "the servers are not equal although all has healed");
        return;
    }
    for (uint32_t name = 0; name < NAMES_MAX && !world->seed.failed; name++) {
        for (uint32_t i = 0; i < servers->count; i++) {
            check_asset(world, &servers->server[i], name);
        }
        check_value(world, name);
    }
    user_check(world);
}
