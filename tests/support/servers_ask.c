/* servers_ask.c */
#include "servers_ask.h"

#include <stdio.h>
#include <string.h>

#include "test.h"

#define PATIENCE_MS 3000

void servers_run_for(struct servers *all, uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i++) {
        servers_run(all);
    }
    if (all->seed->failed) {
        fail_msg("%s", all->seed->failure);
    }
}

void servers_found(struct servers_asker *asker, struct servers *all, struct seed *seed,
                   uint32_t count)
{
    servers_begin(all, seed, count);
    asker->all = all;
    for (uint32_t i = 0; i < count; i++) {
        all->server[i].rig.settings.cluster = RB_S("C");
        js_rig_listen(&all->server[i].rig, "in.>");
    }
    assert_non_null(servers_lead(all, 20000));
    servers_run_for(all, 3000);
}

static uint32_t hear(struct servers_asker *asker, const char *to)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < asker->all->count; i++) {
        const struct server *server = &asker->all->server[i];
        const struct js_rig_message *message = js_rig_nth(&server->rig, to, 0);
        count += js_rig_heard(&server->rig, to);
        if (message != NULL) {
            asker->from = server;
            (void)snprintf(asker->answer, sizeof(asker->answer), "%s", message->body);
        }
    }
    return count;
}

uint32_t servers_ask(struct servers_asker *asker, const char *subject, const char *headers,
                     const char *body, uint32_t ms)
{
    char to[24];
    uint32_t count = 0;
    (void)snprintf(to, sizeof(to), "in.%u", ++asker->inbox);
    asker->answer[0] = '\0';
    asker->from = NULL;
    servers_publish(asker->all, subject, to, headers, body);
    for (uint32_t i = 0; i < ms && count == 0; i++) {
        servers_run_for(asker->all, 1);
        count = hear(asker, to);
    }
    return count;
}

void servers_expect(struct servers_asker *asker, const char *subject, const char *headers,
                    const char *body, const char *wanted)
{
    uint32_t count = servers_ask(asker, subject, headers, body, PATIENCE_MS);
    if (count != 1 || strstr(asker->answer, wanted) == NULL) {
        fail_msg("%s %s: %u answers, the last one is %s", subject, body, count, asker->answer);
    }
}
