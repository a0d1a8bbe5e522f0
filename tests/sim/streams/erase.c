/* erase.c - messages that are erased: in the end no file of any replica has their subject, header or body. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "homes.h"
#include "js/states.h"
#include "ringbus/msgwipe.h"
#include "sim/drivers/disk.h"

#define LIMIT_MS 30000u /* docs/operations.md */
#define LOOK_MS 100u

/* The subjects differ in their first byte, so the index has each in one piece. */
static void secret_of(uint32_t number, char out[32])
{
    (void)snprintf(out, 32, "%c~secret~%u~", '0' + number, number);
}

void erase_some(struct home *home)
{
    struct world *const world = home->world;
    char secret[32], subject[40], reply[32], text[64];
    if (!world->erases || world->ends || !seed_chance(&world->seed, 150)) {
        return;
    }
    const uint32_t number = seed_below(&world->seed, SECRETS_MAX);
    server_wake(home->server);
    if (number < world->secret_count && world->secret_seqs[number] != 0) {
        (void)snprintf(reply, sizeof(reply), "in.E.%u", number);
        (void)snprintf(text, sizeof(text), "{\"seq\":%llu}",
                       (unsigned long long)world->secret_seqs[number]);
        js_rig_publish(home->rig, "$JS.API.STREAM.MSG.DELETE." STREAM, reply, NULL, text);
    } else if (number >= world->secret_count) {
        secret_of(world->secret_count, secret);
        (void)snprintf(subject, sizeof(subject), "n.%s", secret);
        (void)snprintf(reply, sizeof(reply), "in.S.%u", world->secret_count++);
        (void)snprintf(text, sizeof(text), "Header: %s\r\n", secret);
        js_rig_publish(home->rig, subject, reply, text, secret);
    }
}

bool erase_hear(struct home *home, const struct js_rig_message *message)
{
    struct world *const world = home->world;
    const bool stored = strncmp(message->to, "in.S.", 5) == 0;
    if (!stored && strncmp(message->to, "in.E.", 5) != 0) {
        return false;
    }
    const unsigned long number = strtoul(message->to + 5, NULL, 10);
    const char *seq = strstr(message->body, "\"seq\":");
    if (stored && seq != NULL) {
        world->secret_seqs[number] = strtoull(seq + 6, NULL, 10);
    }
    world->erased[number] |= !stored && strstr(message->body, "\"success\":true") != NULL;
    return true;
}

static bool some_home_wipes(struct world *world)
{
    for (uint32_t i = 0; i < world->home_count; i++) {
        const struct rb_js *js = world->homes[i].rig->js;
        if (js != NULL && (rb_msgwipe_any(js->store_home) ||
                           rb_js_has_state(js->log, RB_JS_HOME_GROUP, RB_JS_STATE_ERASING, 0))) {
            return true;
        }
    }
    return false;
}

static void search_file(struct home *home, const char *name)
{
    struct world *const world = home->world;
    uint64_t size = 0;
    const uint8_t *const bytes = rb_sim_disk_bytes(home->rig->disk, name, &size);
    for (const uint8_t *at = bytes;
         size > 0 && (at = memmem(at, size - (size_t)(at - bytes), "~secret~", 8)) != NULL; at++) {
        const unsigned long number = strtoul((const char *)at + 8, NULL, 10);
        const uint8_t *const end = at + 8 + (number < 10 ? 1 : 2);
        if (number < SECRETS_MAX && world->erased[number] && *end == '~') {
            seed_fail(&world->seed, "home %u has the erased message %lu in %s at %td", home->number,
                      number, name, at - bytes);
        }
    }
}

void erase_check(struct world *world)
{
    for (uint32_t ms = 0; ms % LOOK_MS != 0 || some_home_wipes(world); ms++) {
        if (ms == LIMIT_MS) {
            seed_fail(&world->seed, "a wipe does not end although all has healed");
        }
        if (world->seed.failed) {
            return;
        }
        servers_run(&world->all);
    }
    for (uint32_t i = 0; i < world->home_count; i++) {
        const char *name;
        for (uint32_t at = 0; is_member(world, i) &&
                              (name = rb_sim_disk_name(world->homes[i].rig->disk, at)) != NULL;
             at++) {
            if (strstr(name, ".aside") == NULL && strstr(name, ".damaged") == NULL) {
                search_file(&world->homes[i], name);
            }
        }
    }
    for (uint32_t i = 0; i < SECRETS_MAX; i++) {
        world->totals->erased += world->erased[i];
    }
}
