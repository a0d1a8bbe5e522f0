/* proposals.c - proposes to make, change and delete streams, on whichever server leads. */
#include <stdio.h>

#include "ringbus/check.h"
#include "world.h"

static void ended(struct rb_js_proposal *proposal, enum rb_err err)
{
    struct change *change = RB_CONTAINER(proposal, struct change, proposal);
    struct world *world = change->world;
    uint32_t name = (uint32_t)(change - world->changes);
    change->open = false;
    seed_trace(&world->seed, "n%u: S%u = %llu: %s", change->server + 1, name,
               (unsigned long long)change->value, rb_err_text(err));
    if (err == RB_OK) {
        change->answered = change->value;
        change->lost_count = 0;
        world->totals->decided++;
    } else if (err == RB_ERR_LEADER) {
        rb_assert(change->lost_count < LOST_MAX);
        change->lost[change->lost_count++] = change->value;
        world->totals->unknown_outcomes++;
    } else {
        world->totals->refused++;
    }
}

static void propose(struct world *world, struct server *server, uint32_t number)
{
    struct change *change = &world->changes[number];
    struct rb_js_account *account = js_rig_js_account(&server->rig);
    char name[8], description[32];
    (void)snprintf(name, sizeof(name), "S%u", number);
    const struct rb_js_assignment *assignment = rb_js_assignment_any(account, rb_slice_text(name));
    struct rb_js_meta_record doc;
    rb_doc_init(&rb_js_meta_record_type, &doc);
    doc.config.name = rb_slice_text(name);
    if (assignment != NULL && !assignment->doc->deleted) {
        doc.number = assignment->doc->number;
        doc.created = assignment->doc->created;
        doc.deleted = seed_chance(&world->seed, 200);
    }
    uint64_t value = ++world->last_value;
    (void)snprintf(description, sizeof(description), "%llu", (unsigned long long)value);
    doc.config.description = rb_slice_text(description);
    server_wake(server);
    js_rig_begin(&server->rig);
    change->proposal.done = ended;
    enum rb_err err = rb_js_meta_propose(account, &doc, &change->proposal);
    if (err == RB_OK) {
        change->world = world;
        change->open = true;
        change->server = server->number;
        change->value = doc.deleted ? 0 : value;
        world->totals->proposed++;
    } else if (err != RB_ERR_LEADER) {
        seed_fail(&world->seed, "a change is refused at once: %s", rb_err_text(err));
    }
}

void client_turn(struct world *world)
{
    struct server *leaders[SERVERS_RIG_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < world->servers.count; i++) {
        struct server *server = &world->servers.server[i];
        if (server->serves && !server->closing && world->servers.now_ns >= server->paused_until &&
            rb_js_meta_leads(server->rig.js)) {
            leaders[count++] = server;
        }
    }
    uint32_t number = seed_below(&world->seed, NAMES_MAX);
    const struct change *change = &world->changes[number];
    if (count > 0 && !world->silent && !change->open && change->lost_count < LOST_MAX &&
        seed_chance(&world->seed, world->busy)) {
        propose(world, leaders[seed_below(&world->seed, count)], number);
    }
}

bool client_rests(const struct world *world)
{
    for (uint32_t i = 0; i < NAMES_MAX; i++) {
        if (world->changes[i].open) {
            return false;
        }
    }
    return true;
}
