/* lister.c - a client lists the user's streams, and asks for their infos, whatever happens to them.
 *
 * 1. A list shows a stream as a leader has it, or names it as missing.
 * 2. A leader's info has all that was acknowledged before the request. A list asks no majority, so it may lack what
 *    came while a replaced leader had yet to notice that.
 * 3. Without a leader, an info has at least what its server has acknowledged. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "world.h"

#define NOTICE_NS (1500 * MS) /* pauses, and two elections' time */

static uint64_t acked_before(const struct user_stream *stream, uint64_t asked_ns, uint64_t by_ns)
{
    uint64_t count = 0;
    while (count < stream->acked_count && stream->acked[count].at_ns + by_ns < asked_ns) {
        count++;
    }
    return count;
}

static void check_stream(struct world *world, const struct server *server, uint32_t slot, bool list,
                         uint64_t asked_ns, const char *body)
{
    const struct user_stream *const stream = &world->streams[slot];
    char name[32];
    if (stream->state != USER_HAS || acked_before(stream, asked_ns, 0) == 0) {
        return; /* it may be another stream of that name */
    }
    (void)snprintf(name, sizeof(name), "\"config\":{\"name\":\"U%u\"", slot);
    const char *const info = strstr(body, name);
    if (info == NULL) {
        (void)snprintf(name, sizeof(name), "\"U%u\"", slot);
        const bool denied = list ? strstr(body, "\"error\"") == NULL && strstr(body, name) == NULL
                                 : strstr(body, "\"err_code\":10059") != NULL;
        if (denied && acked_before(stream, asked_ns, NOTICE_NS) > 0) {
            seed_fail(&world->seed, "%s knows nothing of U%u: %s", server->name, slot, body);
        }
        return;
    }
    const uint64_t messages = strtoull(strchr(strstr(info, "\"messages\":"), ':') + 1, NULL, 10);
    const char *const leader = strstr(info, "\"leader\":");
    const bool led = leader != NULL && leader < strstr(info, "\"ts\":");
    const uint64_t least = led ? acked_before(stream, asked_ns, list ? NOTICE_NS : 0)
                               : stream->applied[server->number];
    if (messages < least || (list && !led)) {
        seed_fail(&world->seed, "%s of %s shows U%u %s a leader, and %llu of %llu messages",
                  list ? "a list" : "an info", server->name, slot, led ? "with" : "without",
                  (unsigned long long)messages, (unsigned long long)least);
    }
}

void lister_hear(struct world *world, const struct server *server,
                 const struct js_rig_message *message)
{
    uint32_t asked;
    unsigned long long asked_ns;
    if (sscanf(message->to, "in.l.%u.%llu", &asked, &asked_ns) != 2) {
        return;
    }
    for (uint32_t slot = 0; slot < STREAMS_MAX; slot++) {
        if (asked == slot || asked == STREAMS_MAX) {
            check_stream(world, server, slot, asked == STREAMS_MAX, asked_ns, message->body);
        }
    }
}

/* Rule 3: the server that acknowledges a message has applied it. */
void lister_acked(struct user_stream *stream, const struct server *server, uint64_t seq)
{
    if (stream->acked_count == 0) {
        memset(stream->applied, 0, sizeof(stream->applied));
    }
    stream->applied[server->number] = seq;
}

void lister_turn(struct world *world)
{
    char subject[48] = "$JS.API.STREAM.LIST", reply[48];
    if (world->silent || !seed_chance(&world->seed, 40)) {
        return;
    }
    const uint32_t asked = seed_below(&world->seed, STREAMS_MAX + 1);
    if (asked < STREAMS_MAX) {
        (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.INFO.U%u", asked);
    }
    (void)snprintf(reply, sizeof(reply), "in.l.%u.%llu", asked,
                   (unsigned long long)world->servers.now_ns);
    servers_publish(&world->servers, subject, reply, NULL,
                    asked < STREAMS_MAX ? "" : "{\"subject\":\"u.*\"}");
}
