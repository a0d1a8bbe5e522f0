/* servers_rig.c - the turns, ends and starts of the servers of a test. */
#include "js/home/home.h"
#include "servers_rig.h"

#include <stdio.h>
#include <string.h>

#include "ringbus/check.h"
#include "sim/drivers/disk.h"

/* ---- what a server's meta group asks ---- */

/* The configuration of each names some; a process has to meet them first. */
static bool founders(void *ctx, struct rb_js_founders *ret_founders)
{
    const struct server *server = ctx;
    const struct servers *all = server->all;
    uint32_t wanted = all->routes[server->number] | 1u << server->number;
    ret_founders->count = 0;
    for (uint32_t i = 0; i < all->count; i++) {
        if ((wanted & 1u << i) != 0) {
            ret_founders->numbers[ret_founders->count++] = all->server[i].node;
        }
    }
    return (wanted & ~(server->reached | 1u << server->number)) == 0;
}

static void wake(void *ctx, uint32_t home)
{
    ((struct server *)ctx)->due = 0;
}

/* ---- begin and end ---- */

void server_wake(struct server *server)
{
    server->rig.now_ns = server->clock_ns + server->all->now_ns;
    server->due = 0;
}

static void start(struct server *server)
{
    struct rb_js_feed_options options = { .server_name = rb_slice_text(server->name),
                                          .founders = founders,
                                          .wake = wake,
                                          .ctx = server,
                                          .home_count = 1 };
    enum rb_err err = rb_js_feed_create(&options, &server->rig.feed);
    rb_assert(err == RB_OK);
    rb_js_feed_set_tags(server->rig.feed, server->tags == NULL ? "" : server->tags);
    server_wake(server);
    js_rig_start(&server->rig);
    server->up = true;
    server->serves = server->closing = false;
    server->reached = 0;
}

static void begin(struct servers *all, uint32_t number)
{
    struct server *server = &all->server[number];
    server->all = all;
    server->number = number;
    (void)snprintf(server->name, sizeof(server->name), "n%u", number + 1);
    server->node = rb_js_server_number(rb_slice_text(server->name));
    js_rig_init(&server->rig, rb_env_random(&all->seed->draw));
    server->rig.settings.server_name = rb_slice_text(server->name);
    server->clock_ns = server->rig.now_ns + seed_below(all->seed, 1000000000);
    server->rig.wall_offset_ns += seed_below(all->seed, 1000000000);
    server->peers =
        (struct rb_js_peers_options){ .replication = js_lanes_add(&all->lanes, server->node,
                                                                  &server->rig, &server->due),
                                      .node = server->node,
                                      .heartbeat_ns = 20 * SERVERS_MS,
                                      .election_ns = 200 * SERVERS_MS,
                                      .tail_bytes = 100000 };
    server->rig.peers = &server->peers;
    server->up_at = all->now_ns + seed_below(all->seed, all->begin_max_ms + 1) * SERVERS_MS;
}

void servers_begin(struct servers *all, struct seed *seed, uint32_t count)
{
    rb_assert(count <= SERVERS_RIG_MAX);
    all->seed = seed;
    all->count = count;
    all->now_ns = SERVERS_MS;
    all->lanes.seed = seed;
    all->lanes.delay_max_ns = SERVERS_MS;
    all->down_max_ns = 1500 * SERVERS_MS;
    for (uint32_t i = 0; i < count; i++) {
        all->routes[i] = (1u << count) - 1;
    }
    for (uint32_t i = 0; i < count; i++) {
        begin(all, i);
    }
}

/* After its process has ended. */
static void down(struct server *server)
{
    struct servers *all = server->all;
    rb_js_feed_destroy(server->rig.feed);
    server->rig.feed = NULL;
    server->up = server->serves = server->closing = false;
    server->up_at = all->now_ns + 1 + seed_below(all->seed, (uint32_t)all->down_max_ns);
    if (all->ended != NULL) {
        all->ended(server);
    }
}

void servers_break(struct servers *all, uint32_t a, uint32_t b, bool told)
{
    js_lanes_break(&all->lanes, a, b, told);
}

void servers_join(struct servers *all, uint32_t a, uint32_t b)
{
    if (js_lanes_may_join(&all->lanes, a, b)) {
        all->server[a].reached |= 1u << b;
        all->server[b].reached |= 1u << a;
        js_lanes_join(&all->lanes, a, b);
    }
}

static void leave(struct server *server)
{
    server->up = server->serves = false;
    for (uint32_t i = 0; i < server->all->count; i++) {
        servers_break(server->all, server->number, i, true);
    }
}

void server_hold_disk(struct server *server, uint64_t until_ns)
{
    rb_sim_disk_hold(server->rig.disk, until_ns != 0);
    server->disk_until = until_ns;
    server->due = 0;
}

void server_crash(struct server *server, bool power)
{
    if (server->up) {
        seed_trace(server->all->seed, "%s %s", server->name,
                   power ? "loses its power" : "is killed");
        server_hold_disk(server, 0);
        leave(server);
        js_rig_cut(&server->rig, power);
        down(server);
    }
}

void server_wipe(struct server *server)
{
    server_crash(server, true);
    seed_trace(server->all->seed, "%s loses its disk", server->name);
    js_rig_new_disk(&server->rig, rb_env_random(&server->all->seed->draw));
}

void server_close(struct server *server)
{
    if (server->up && !server->closing) {
        seed_trace(server->all->seed, "%s closes", server->name);
        server->closing = true;
        server_wake(server);
        js_rig_begin(&server->rig);
        rb_js_close(server->rig.js);
    }
}

bool server_closed(struct server *server)
{
    if (!server->closing || !rb_js_closed(server->rig.js)) {
        return false;
    }
    leave(server);
    rb_js_destroy(server->rig.js);
    server->rig.js = NULL;
    seed_trace(server->all->seed, "%s is closed", server->name);
    down(server);
    return true;
}

void server_start(struct server *server)
{
    server->held = false;
    server->up_at = server->up ? server->up_at : 0;
}

void servers_end(struct servers *all)
{
    for (uint32_t i = 0; i < all->count; i++) {
        server_crash(&all->server[i], true);
        js_rig_deinit(&all->server[i].rig);
    }
}

/* ---- turns ---- */

/* As on a shard, a turn that had work is no reason for another one. */
static void set_due(struct server *server)
{
    const struct servers *all = server->all;
    uint64_t now_ns = server->rig.now_ns, due = rb_js_due(server->rig.js);
    uint64_t disk = rb_sim_disk_due(server->rig.disk);
    due = disk < due ? disk : due;
    if (rb_chores_wait(&server->rig.core.chores) || due <= now_ns) {
        server->due = all->now_ns + 2000 + seed_below(all->seed, 20000);
    } else {
        server->due = due == UINT64_MAX ? due : all->now_ns + (due - now_ns);
    }
}

static void turn(struct server *server)
{
    struct servers *all = server->all;
    server_wake(server);
    js_rig_begin(&server->rig);
    js_lanes_deliver(&all->lanes, server->number);
    (void)js_rig_turn(&server->rig);
    const struct rb_js *js = server->rig.js;
    if (js->failed) {
        seed_fail(all->seed, "%s does not start: %s", server->name, js->failure);
        return;
    }
    if (server_closed(server)) {
        return;
    }
    if (!server->closing && js->ready_to_serve) {
        if (!server->serves) {
            server->serves = true;
            js_rig_accounts_changed(&server->rig);
        }
        if (all->turned != NULL) {
            all->turned(all->ctx, server);
        }
    }
    set_due(server);
}

/* Servers that lost each other dial until they meet. */
static void join_some(struct servers *all)
{
    for (uint32_t i = 0; i < all->count; i++) {
        for (uint32_t other = 0; other < i; other++) {
            if (all->server[i].serves && all->server[other].serves && seed_chance(all->seed, 50)) {
                servers_join(all, i, other);
            }
        }
    }
}

void servers_run(struct servers *all)
{
    uint64_t end = all->now_ns + SERVERS_MS;
    if (all->turn == NULL) {
        join_some(all);
    }
    while (all->now_ns < end && !all->seed->failed) {
        uint64_t next = end;
        for (uint32_t i = 0; i < all->count && !all->seed->failed; i++) {
            struct server *server = &all->server[i];
            if (!server->up && !server->held && all->now_ns >= server->up_at) {
                (all->start == NULL ? start : all->start)(server);
            }
            if (server->disk_until != 0 && all->now_ns >= server->disk_until) {
                server_hold_disk(server, 0);
            }
            if (!server->up || all->now_ns < server->paused_until) {
                continue;
            }
            if (all->now_ns >= server->due || all->now_ns >= js_lanes_due(&all->lanes, i)) {
                (all->turn == NULL ? turn : all->turn)(server);
            }
            uint64_t heard = js_lanes_due(&all->lanes, i);
            next = server->due < next ? server->due : next;
            next = heard < next ? heard : next;
        }
        all->now_ns = next <= all->now_ns ? all->now_ns + 10000 : next;
    }
    all->now_ns = all->now_ns < end ? end : all->now_ns;
}

struct server *servers_leader(struct servers *all)
{
    struct server *leader = NULL;
    uint64_t term = 0;
    for (uint32_t i = 0; i < all->count; i++) {
        struct server *server = &all->server[i];
        struct rb_js_meta_status status = { .leads = false };
        if (server->serves && !server->closing && rb_js_meta_leads(server->rig.js)) {
            rb_js_feed_status(server->rig.feed, &status);
        }
        if (status.leads && status.term > term) {
            leader = server;
            term = status.term;
        }
    }
    return leader;
}

struct server *servers_lead(struct servers *all, uint32_t ms)
{
    struct server *leader = servers_leader(all);
    for (uint32_t i = 0; i < ms && leader == NULL; i++) {
        servers_run(all);
        leader = servers_leader(all);
    }
    return leader;
}

/* ---- clients ---- */

void servers_publish(struct servers *all, const char *subject, const char *reply,
                     const char *headers, const char *body)
{
    for (uint32_t i = 0; i < all->count; i++) {
        if (all->server[i].serves) {
            server_wake(&all->server[i]);
            js_rig_publish(&all->server[i].rig, subject, reply, headers, body);
        }
    }
}

struct server *servers_stream_leader(struct servers *all, const char *name)
{
    for (uint32_t i = 0; i < all->count; i++) {
        struct server *server = &all->server[i];
        struct rb_js_stream *stream = server->serves ? js_rig_stream(&server->rig, name) : NULL;
        if (stream != NULL && rb_js_stream_leads(stream)) {
            return server;
        }
    }
    return NULL;
}
