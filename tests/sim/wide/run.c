/* run.c - what a seed does: the sites found one JetStream, suffer faults, and move a stream over a thin line.
 *
 * At each quiet point:
 * 1. All servers are members of one meta group, and no edge votes in it.
 * 2. Each stream is in its cluster, and has exactly the acknowledged messages; a client of another site sees that.
 */
#include <stdio.h>

#include "js/meta/meta.h"
#include "ringbus/check.h"
#include "server/jetstream/jetstream.h"
#include "world.h"

#define LARGE_SEEDS 9000000u /* from here on a seed has 128 servers */
#define STEP_NS (100 * MS)
#define HEAL_NS (60 * SECOND)
#define LINE_BYTES_PER_S 100000u
#define BULK_COUNT 64u
#define SNAPSHOT_BYTES 1400000u   /* the bulk, earlier messages, their records and the index */
#define BEHIND_BULK_NS (800 * MS) /* less than an election waits */

static struct rb_js_meta_status status_of(const struct world *w, uint32_t server)
{
    struct rb_js_meta_status status = { .cluster = 0 };
    if (w->servers[server].listens) {
        rb_js_feed_status(rb_jetstream_part_js(w->servers[server].parts[0], 0)->options.feed,
                          &status);
    }
    return status;
}

/* False: `why` says which rule does not hold. */
static bool is_quiet(struct world *w, char why[128])
{
    const struct rb_js_meta_status first = status_of(w, 0);
    const struct site *last_hub = &w->sites[w->hub_count - 1];
    const uint32_t at_hubs = last_hub->first + last_hub->size;
    for (uint32_t i = 0; i < w->server_count; i++) {
        const struct rb_js_meta_status status = status_of(w, i);
        if (status.leader[0] == '\0' || status.cluster != first.cluster ||
            status.size != w->server_count || status.voters != (at_hubs < 7 ? at_hubs : 7) ||
            (status.leads && i >= at_hubs)) {
            (void)snprintf(why, 128, "n%u knows %u members, %u voters and the leader \"%.16s\"", i,
                           status.size, status.voters, status.leader);
            return false;
        }
    }
    w->founded = true;
    for (uint32_t i = 0; i < w->site_count; i++) {
        const struct site *site = &w->sites[i];
        if (!site->placed || site->acked < site->wanted || site->stored != site->acked) {
            (void)snprintf(why, 128, "S%u is %s, and has %u of %u messages, %u acknowledged", i,
                           site->placed ? "in place" : "not in place", (uint32_t)site->stored,
                           site->wanted, site->acked);
            return false;
        }
    }
    return true;
}

static void settle(struct world *w)
{
    const uint64_t begin_ns = w->now_ns;
    char why[128];
    for (uint32_t i = 0; i < w->site_count; i++) {
        w->sites[i].stored = UINT64_MAX;
    }
    while (!w->seed.failed && !is_quiet(w, why)) {
        seed_trace(&w->seed, "%s", why);
        sim_hosts_run(&w->hosts, STEP_NS);
        if (w->now_ns > begin_ns + HEAL_NS) {
            seed_fail(&w->seed, "%llu s after the last fault %s", HEAL_NS / SECOND, why);
        }
    }
    const uint64_t took_ns = w->now_ns - begin_ns;
    w->totals->heal_ns = took_ns > w->totals->heal_ns ? took_ns : w->totals->heal_ns;
    seed_trace(&w->seed, "quiet after %llu ms", took_ns / MS);
}

static void publish_more(struct world *w)
{
    for (uint32_t i = 0; i < w->site_count; i++) {
        w->sites[i].wanted++;
        w->sites[i].body_bytes = seed_below(&w->seed, 2000);
    }
}

/* ---- scenarios ---- */

static void hurt(struct world *w)
{
    const uint32_t server = seed_below(&w->seed, w->server_count), site = site_of(w, server);
    const uint32_t first = w->sites[site].first, end = first + w->sites[site].size;
    const enum sim_fault fault = SEED_PICK(&w->seed, FAULT_POWER_LOSS, FAULT_KILL, FAULT_PAUSE,
                                           FAULT_BREAK, FAULT_CUT, FAULT_NONE);
    if (fault == FAULT_BREAK) {
        sim_links_break(&w->hosts, server, 0, first);
        sim_links_break(&w->hosts, server, end, w->server_count - end);
    } else if (fault == FAULT_CUT || fault == FAULT_NONE) {
        sites_link(w, site, (struct rb_sim_link){ .cut = fault == FAULT_CUT });
    } else if (w->servers[server].state == NODE_UP) {
        sim_host_fault(&w->hosts, server, fault, seed_below(&w->seed, 3000) * MS);
    }
}

static void faults(struct world *w, uint32_t steps)
{
    for (uint32_t i = 0; i < steps && !w->seed.failed; i++) {
        if (seed_chance(&w->seed, 120)) {
            hurt(w);
        }
        publish_more(w);
        sim_hosts_run(&w->hosts, STEP_NS);
    }
    sim_links_heal(&w->hosts);
    settle(w);
}

/* The meta leader loses its disk, and gets the records back from wherever the next one is. */
static void lost_disk(struct world *w)
{
    uint32_t server = 0;
    while (server + 1 < w->server_count && !status_of(w, server).leads) {
        server++;
    }
    sim_host_take_down(&w->hosts, server, FAULT_POWER_LOSS);
    sim_host_fault(&w->hosts, server, FAULT_LOST_DISK, 0);
    w->servers[server].start_ns = 0;
    publish_more(w);
    settle(w);
}

/* The first site's stream moves to the last site. Its bulk fills the line, and holds no request up. */
static void thin_line(struct world *w)
{
    const uint32_t far = w->site_count - 1;
    struct site *site = &w->sites[0];
    site->wanted += BULK_COUNT;
    site->body_bytes = BODY_BYTES;
    settle(w);
    sites_link(w, far,
               (struct rb_sim_link){ .delay_ns = 40 * MS, .bytes_per_s = LINE_BYTES_PER_S });
    site->place = far;
    site->placed = false;
    const uint64_t term = status_of(w, 0).term,
                   line_ns = SECOND * SNAPSHOT_BYTES / LINE_BYTES_PER_S;
    const uint64_t end_ns = w->now_ns + 2 * line_ns * site->replicas + 10 * SECOND;
    while (!site->placed && w->now_ns < end_ns && !w->seed.failed) {
        client_probe(w, far);
        sim_hosts_run(&w->hosts, STEP_NS);
    }
    const uint64_t held_ns = w->sites[far].probe_max_ns;
    if (!site->placed || held_ns == 0 || held_ns > BEHIND_BULK_NS || status_of(w, 0).term != term) {
        seed_fail(&w->seed, "S0 has %s; a request waited %llu ms, and the term rose by %u",
                  site->placed ? "moved" : "not moved in twice the time that the line needs",
                  held_ns / MS, (uint32_t)(status_of(w, 0).term - term));
    }
    w->totals->moved++;
    w->totals->behind_bulk_ns =
        held_ns > w->totals->behind_bulk_ns ? held_ns : w->totals->behind_bulk_ns;
    sites_link(w, far, (struct rb_sim_link){ 0 });
    publish_more(w);
    settle(w);
}

/* ---- the run ---- */

static void plan(struct world *w, bool large)
{
    w->hub_count = large ? 12 : 1 + seed_below(&w->seed, 3);
    w->reachable = !large && seed_chance(&w->seed, 200);
    w->hosts = (struct sim_hosts){ .world = w,
                                   .seed = &w->seed,
                                   .net = w->net,
                                   .disk_delay_ns = MS,
                                   .now_ns = &w->now_ns,
                                   .turn_ns = large ? 5 * MS : MS / 2,
                                   .leaps = true,
                                   .configure = sites_configure,
                                   .clients_turn = clients_turn };
    for (uint32_t i = 0; i < w->hub_count; i++) {
        sites_add(w, large ? 8 : 3, i);
    }
    const uint32_t edges =
        large ? 16 : (w->hub_count == 1) + seed_below(&w->seed, 3 - w->hub_count / 2);
    for (uint32_t i = 0; i < edges; i++) {
        const bool single = large ? i % 2 == 0 : seed_chance(&w->seed, 600);
        sites_add(w, single ? 1 : 3, seed_below(&w->seed, w->hub_count));
    }
}

static void run_seed(struct world *w)
{
    const uint64_t number = w->seed.number;
    const bool large = number >= LARGE_SEEDS;
    w->seed.now_ns = &w->now_ns;
    const struct rb_sim_net_options net = { .seed = rb_env_random(&w->seed.draw),
                                            .delay_max_ns = 2 * MS,
                                            .window_bytes = 1024 * 1024,
                                            .recv_bytes_max = 65536 };
    const enum rb_err err = rb_sim_net_create(&net, &w->net);
    rb_assert(err == RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    plan(w, large);
    const bool moves = !large && number % 2 == 1;
    if (moves) { /* which keeps the number of replicas */
        w->sites[0].replicas = w->sites[w->site_count - 1].replicas;
    }
    settle(w);
    faults(w, large ? 20 : 60);
    if (moves) {
        thin_line(w);
    } else {
        lost_disk(w);
    }
    if (!w->seed.failed) {
        sites_end(w);
    }
    if (!w->seed.failed) {
        rb_sim_net_destroy(w->net);
    }
}

SWEEP_MAIN(world, run_seed, 0)
