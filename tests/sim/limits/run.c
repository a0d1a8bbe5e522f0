/* run.c - the table of limits: each resource, with each thing that grows, on a server in each role.
 *
 *   grow until refused -> log, finding, metric -> the server serves -> restart -> it serves -> shrink -> it resumes
 *
 * Seeds take the cells in turn. Each draws shards, sizes, the kind of restart and what a purge keeps.
 */
#include "world.h"

#define ROUNDS_MAX 3000u

const char *stream_config(const struct world *w, const char *name, const char *subject,
                          uint64_t window_ns)
{
    static char config[256];
    return sim_format(config,
                      "{\"name\":\"%s\",\"subjects\":[\"%s\"],\"num_replicas\":%u,"
                      "\"max_consumers\":99999,\"duplicate_window\":%llu}",
                      name, subject, w->role == SINGLE ? 1 : SERVERS_MAX,
                      (unsigned long long)window_ns);
}

static const struct growth *choose_cell(struct world *w)
{
    uint64_t left = (w->seed.number - 1) / ROLES;
    w->role = (w->seed.number - 1) % ROLES;
    for (uint64_t i = 0;; i++) {
        const struct growth *growth = &growths[i / RESOURCES % growth_count];
        w->resource = i % RESOURCES;
        if ((growth->resources >> w->resource & 1) != 0 && left-- == 0) {
            return growth;
        }
    }
}

static enum rb_resource reported(const struct world *w)
{
    return w->resource == MEMORY ? RB_RESOURCE_MEMORY : RB_RESOURCE_DISK;
}

/* G grows; W is a stranger's, and has jobs. */
static void make_streams(struct world *w)
{
    (void)ask(w, "$JS.API.STREAM.CREATE.G", stream_config(w, "G", "g.>", 3600 * SECOND));
    (void)ask(w, "$JS.API.STREAM.CREATE.W", stream_config(w, "W", "w.*", SECOND));
    (void)ask(w, "$JS.API.CONSUMER.CREATE.W.worker",
              "{\"stream_name\":\"W\",\"config\":{\"durable_name\":\"worker\",\"ack_policy\":"
              "\"explicit\"}}");
    for (uint32_t i = 1; i <= 20; i++) {
        (void)ask(w, SIM_TEXT("w.%u", i), "job");
    }
    const uint32_t leader = w->role == FOLLOWER;
    while (w->role != SINGLE && !w->seed.failed &&
           sim_number_after(ask(w, "$JS.API.STREAM.INFO.G", ""), "\"leader\":\"n") != leader) {
        (void)ask(w, "$JS.API.STREAM.LEADER.STEPDOWN.G",
                  SIM_TEXT("{\"placement\":{\"preferred\":\"n%u\"}}", leader));
        sim_hosts_run(&w->hosts, SECOND);
    }
}

/* Where two servers have room, they go on without the third. */
static void use_up(struct world *w, const struct growth *growth)
{
    const bool goes_on = w->role == LEADER || w->role == FOLLOWER;
    uint32_t rounds = 0, refusals = 0;
    for (; (!w->logged || (!goes_on && refusals < 3)) && !w->seed.failed; rounds++) {
        sim_hosts_run(&w->hosts, refusals > 0 ? SECOND : 0);
        refusals = growth->grow(w) ? 0 : refusals + 1;
        if (refusals == 10 && !goes_on && !w->logged && w->majority_full) {
            break;
        }
        if (rounds == ROUNDS_MAX || refusals == 10) {
            seed_fail(&w->seed, "%u refusals in a row, and %s line \"%s\"", refusals,
                      w->logged ? "a" : "no", w->wanted_line);
        }
    }
    for (uint32_t i = 0; goes_on && i < 4 + rounds / 3 && !w->seed.failed; i++) {
        refusals = growth->grow(w) ? 0 : refusals + 1;
        sim_hosts_run(&w->hosts, refusals > 0 ? SECOND : 0);
        if (refusals > 3 && (w->role == FOLLOWER || w->resource != MEMORY)) {
            seed_fail(&w->seed, "one server of three stops the growth: %s", w->answer);
        }
        i += refusals > 3 ? rounds : 0;
    }
    w->totals->refusals += refusals;
    seed_trace(&w->seed, "used up after %u rounds", rounds);
}

/* The server may slow or refuse the growth for a moment. */
static void outgrow(struct world *w, const struct growth *growth)
{
    for (uint32_t refusals = 0;
         !w->seed.failed &&
         sim_number_after(ask(w, "$JS.API.STREAM.INFO.G", ""), "\"bytes\":") < w->capacity_bytes;) {
        refusals = growth->grow(w) ? 0 : refusals + 1;
        sim_hosts_run(&w->hosts, refusals > 0 ? SECOND : 0);
        if (refusals == 10) {
            seed_fail(&w->seed, "the growth ends after %llu messages",
                      (unsigned long long)w->stored);
        }
    }
}

static void check_reports(struct world *w, const struct growth *growth)
{
    const char *finding =
        w->resource == MEMORY ? "resource_exhausted memory" : "storage_failed disk";
    /* Where a leader with room refuses, its full followers report that for messages (js/space.c). */
    const char *user =
        rb_growth_name(!w->logged && w->majority_full ? RB_GROWTH_MESSAGES : growth->reported_as);
    bool counted = false, found = false;
    for (uint32_t host = 0; host < (w->role == ALL ? SERVERS_MAX : 1); host++) {
        const struct status status = status_of(w, host);
        seed_trace(&w->seed, "n%u finds: %s", host, status.findings);
        counted |= strstr(status.refusals, SIM_TEXT("{resource=\"%s\",user=\"%s\"}",
                                                    rb_resource_name(reported(w)), user)) != NULL;
        found |= strstr(status.findings, finding) != NULL && strstr(status.findings, user) != NULL;
    }
    if (!counted || !found) {
        seed_fail(&w->seed, "no %s names resource and user", counted ? "finding" : "metric");
    }
}

/* A login, a probe, reads, an ack, a purge and a delete. */
static void check_service(struct world *w, uint32_t round)
{
    log_in(w);
    for (uint32_t i = 0; !status_of(w, 0).healthy && !w->seed.failed; i++) {
        if (i == (w->role == SINGLE ? 0 : 10)) {
            seed_fail(&w->seed, "the probe fails: %s", status_of(w, 0).findings);
        }
        sim_hosts_run(&w->hosts, SECOND);
    }
    (void)ask(w, "$JS.API.STREAM.MSG.GET.W", "{\"seq\":1}");
    (void)ask(w, "$JS.API.CONSUMER.CREATE.W.reader",
              "{\"stream_name\":\"W\",\"config\":{\"name\":\"reader\",\"ack_policy\":\"none\"}}");
    (void)ask(w, "$JS.API.CONSUMER.MSG.NEXT.W.reader", "1");
    (void)ask(w, "$JS.API.CONSUMER.DELETE.W.reader", "");
    (void)ask(w, "$JS.API.CONSUMER.MSG.NEXT.W.worker", "1");
    (void)ask(w, w->reply_to, "+ACK");
    w->reply_to[0] = '\0';
    (void)ask(w, "$JS.API.STREAM.PURGE.W", SIM_TEXT("{\"filter\":\"w.%u\"}", 10 + round));
    (void)ask(w, "$JS.API.STREAM.MSG.DELETE.W",
              SIM_TEXT("{\"seq\":%u,\"no_erase\":true}", 15 + round));
    const uint64_t count = sim_number_after(ask(w, "$JS.API.STREAM.INFO.G", ""), "\"messages\":");
    if (count < w->stored || (count > w->stored && w->role == SINGLE)) {
        seed_fail(&w->seed, "%llu messages were acknowledged, %llu are stored",
                  (unsigned long long)w->stored, (unsigned long long)count);
    }
}

static void restart(struct world *w)
{
    const uint32_t count = w->role == ALL ? SERVERS_MAX : 1;
    sim_client_close(&w->client, true);
    for (uint32_t host = 0; host < count; host++) {
        sim_host_take_down(&w->hosts, host,
                           SEED_PICK(&w->seed, FAULT_STOP, FAULT_KILL, FAULT_POWER_LOSS));
    }
    for (uint32_t host = 0; host < count; host++) {
        sim_host_fault(&w->hosts, host, FAULT_NONE, 0);
    }
}

static void check_resumed(struct world *w, const struct growth *growth)
{
    const uint64_t end_ns = w->now_ns + 60 * SECOND;
    for (uint32_t host = 0; host < w->hosts.count && !w->seed.failed;) {
        sim_hosts_run(&w->hosts, SECOND);
        const struct status status = status_of(w, host);
        if (w->now_ns > end_ns) {
            seed_fail(&w->seed, "n%u does not resume: %s", host, status.findings);
        }
        host += status.healthy && status.findings[0] == '\0';
    }
    while ((!growth->grow(w) || w->accepted == 0) && !w->seed.failed) {
        sim_hosts_run(&w->hosts, SECOND);
        if (w->now_ns > end_ns) {
            seed_fail(&w->seed, "growth does not resume: %s", w->answer);
        }
    }
}

static void run_seed(struct world *w)
{
    static const char *const resources[] = { "disk", "quota", "memory" };
    static const char *const roles[] = { "single server", "leader", "follower", "all servers" };
    const struct growth *growth = choose_cell(w);
    w->seed.now_ns = &w->now_ns;
    w->capacity_bytes = ((w->role == SINGLE ? 16 : 24) + seed_below(&w->seed, 4)) * MIB;
    (void)snprintf(w->wanted_line, sizeof(w->wanted_line),
                   "Out of %s for %s: ", rb_resource_name(reported(w)),
                   rb_growth_name(growth->reported_as));
    servers_begin(w);
    make_streams(w);
    if (growth->begin != NULL) {
        growth->begin(w);
    }
    if ((growth->bounded >> w->resource & 1) != 0) {
        outgrow(w, growth);
    } else {
        use_up(w, growth);
        check_reports(w, growth);
    }
    check_service(w, 0);
    if (!w->seed.failed) {
        restart(w);
    }
    check_service(w, 1);
    seed_trace(&w->seed, "the operator makes room");
    growth->shrink(w);
    check_resumed(w, growth);
    check_service(w, 2);
    servers_end(w);
    w->totals->cells++;
    if (w->seed.failed) {
        printf("the cell: %s, %s, %s\n", resources[w->resource], growth->name, roles[w->role]);
    }
}

SWEEP_MAIN(world, run_seed, 0)
