/* check.c - what has to hold: one cluster; each record says the same on all servers; what was confirmed stays. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/out.h"
#include "ringbus/check.h"
#include "world.h"

static uint64_t hash_assignment(const struct rb_js_assignment *assignment)
{
    struct rb_out out;
    rb_out_init(&out, NULL);
    rb_doc_write(&out, &rb_js_meta_record_type, assignment->doc);
    rb_assert(!out.failed);
    uint64_t hash = rb_slice_hash(rb_out_slice(&out)) | 1;
    rb_out_deinit(&out);
    return hash;
}

static const struct rb_js_assignment *assignment_of(struct server *server, uint32_t number)
{
    char name[8];
    (void)snprintf(name, sizeof(name), "S%u", number);
    return rb_js_assignment_any(js_rig_js_account(&server->rig), rb_slice_text(name));
}

static void check_assignment(struct world *world, struct server *server, uint32_t number)
{
    const struct rb_js_assignment *assignment = assignment_of(server, number);
    if (assignment == NULL || assignment->version == 0) {
        return;
    }
    rb_assert(assignment->version < RECORDS_MAX);
    uint64_t *record = &world->records[assignment->version];
    uint64_t hash = hash_assignment(assignment);
    if (*record != 0 && *record != hash) {
        seed_fail(&world->seed, "%s has another record %llu", server->name,
                  (unsigned long long)assignment->version);
    }
    *record = hash;
    world->totals->compared++;
}

void check_turn(void *ctx, struct server *server)
{
    struct world *world = ctx;
    struct rb_js_meta_status status;
    rb_js_feed_status(server->rig.feed, &status);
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
    check_assignment(world, server, seed_below(&world->seed, NAMES_MAX));
    if (world->hurries && !world->silent && server->disk_until == 0) {
        server_hold_disk(server, world->servers.now_ns + seed_below(&world->seed, 2000000) + 1);
    }
}

/* ---------------------------------------------------------------- the end */

static uint64_t value_of(const struct rb_js_assignment *assignment)
{
    char text[32];
    if (assignment == NULL || assignment->doc->deleted) {
        return 0;
    }
    (void)snprintf(text, sizeof(text), "%.*s", RB_S_ARG(assignment->doc->config.description));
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
        rb_js_feed_status(server->rig.feed, &status);
        if (status.size != servers->count || status.leader[0] == '\0') {
            return false;
        }
        for (uint32_t name = 0; name < NAMES_MAX; name++) {
            const struct rb_js_assignment *first = assignment_of(&servers->server[0], name);
            const struct rb_js_assignment *assignment = assignment_of(server, name);
            if ((first == NULL) != (assignment == NULL) ||
                (first != NULL && first->version != assignment->version)) {
                return false;
            }
        }
    }
    return client_rests(world) && user_rests(world);
}

static void check_value(struct world *world, uint32_t name)
{
    const struct change *change = &world->changes[name];
    uint64_t value = value_of(assignment_of(&world->servers.server[0], name));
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
                rb_js_feed_status(servers->server[i].rig.feed, &status);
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
            check_assignment(world, &servers->server[i], name);
        }
        check_value(world, name);
    }
    user_check(world);
}
