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

/* `before`: the last message of each server before the request; thousands may precede it. */
static uint32_t hear(struct servers_asker *asker, const char *to,
                     const struct js_rig_message *const *before)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < asker->all->count; i++) {
        const struct server *server = &asker->all->server[i];
        const struct js_rig_message *message =
            before[i] == NULL ? server->rig.first : before[i]->next;
        for (; message != NULL; message = message->next) {
            const bool answers = strcmp(message->to, to) == 0;
            count += answers;
            if (answers && asker->from != server) {
                asker->from = server;
                (void)snprintf(asker->answer, sizeof(asker->answer), "%s", message->body);
            }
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
    const struct js_rig_message *before[SERVERS_RIG_MAX] = { NULL };
    for (uint32_t i = 0; i < asker->all->count; i++) {
        before[i] = asker->all->server[i].rig.last;
    }
    servers_publish(asker->all, subject, to, headers, body);
    for (uint32_t i = 0; i < ms && count == 0; i++) {
        servers_run_for(asker->all, 1);
        count = hear(asker, to, before);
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
