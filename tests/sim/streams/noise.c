/* noise.c - all else that clients and people do to the stream, on subjects and consumers of its own: nobody counts what comes of it,
 * but every replica has to come to the same. */
#include <stdio.h>
#include <string.h>

#include "homes.h"

#define SUBJECTS 5
#define CONSUMERS 4

static bool chance(struct world *world, uint32_t permille)
{
    return seed_chance(&world->seed, permille);
}

static void publish(struct home *home)
{
    struct world *world = home->world;
    char subject[32], headers[200] = "";
    uint32_t what = seed_below(&world->seed, 10);
    (void)snprintf(subject, sizeof(subject), "n.%u", seed_below(&world->seed, SUBJECTS));
    if (what < 2) {
        (void)snprintf(headers, sizeof(headers), "Nats-TTL: %us\r\n",
                       1 + seed_below(&world->seed, 2));
    } else if (what == 2) {
        (void)snprintf(headers, sizeof(headers), "Nats-Rollup: sub\r\n");
    } else if (what == 3) {
        (void)snprintf(headers, sizeof(headers),
                       "Nats-Schedule: @every 1s\r\nNats-Schedule-Target: n.%u\r\n"
                       "Nats-Schedule-TTL: 1s\r\n",
                       seed_below(&world->seed, SUBJECTS));
    }
    js_rig_publish(home->rig, subject, chance(world, 500) ? "in.r" : NULL,
                   headers[0] == '\0' ? NULL : headers, "noise");
}

static void publish_batch(struct home *home)
{
    struct world *world = home->world;
    char subject[32], headers[128], reply[64];
    uint32_t count = 1 + seed_below(&world->seed, 5), batch = ++world->inbox;
    bool fast = chance(world, 500);
    for (uint32_t i = 1; i <= count; i++) {
        (void)snprintf(subject, sizeof(subject), "n.%u", seed_below(&world->seed, SUBJECTS));
        (void)snprintf(headers, sizeof(headers),
                       "Nats-Batch-Id: b%u\r\nNats-Batch-Sequence: %u\r\n%s", batch, i,
                       i == count ? "Nats-Batch-Commit: 1\r\n" : "");
        (void)snprintf(reply, sizeof(reply), "in.f.b%u.10.fail.%u.%u.$FI", batch, i,
                       i == 1 && count > 1 ? 0
                       : i == count        ? 2
                                           : 1);
        js_rig_publish(home->rig, subject, fast ? reply : "in.r", fast ? NULL : headers, "batch");
    }
}

static void remove_some(struct home *home)
{
    struct world *world = home->world;
    char body[64];
    (void)snprintf(body, sizeof(body), "{\"filter\":\"n.%u\",\"keep\":%u}",
                   seed_below(&world->seed, SUBJECTS), seed_below(&world->seed, 3));
    js_rig_publish(home->rig, "$JS.API.STREAM.PURGE." STREAM, "in.r", NULL, body);
}

/* The target of the letters does not exist, so they wait until their message or the setting is removed. */
static void write_with_settings(struct world *world, uint32_t number, const char *push,
                                char subject[96], char body[400])
{
    char filter[8];
    (void)snprintf(filter, sizeof(filter), world->queue ? "n.%u" : "n.*", number);
    (void)snprintf(subject, 96, "$JS.API.CONSUMER.CREATE." STREAM ".x%u.%s", number, filter);
    (void)snprintf(
        body, 400,
        "{\"stream_name\":\"" STREAM "\",\"config\":{\"durable_name\":\"x%u\",\"ack_policy\":"
        "\"explicit\",\"ack_wait\":200000000,\"filter_subject\":\"%s\",\"max_deliver\":2%s,"
        "\"metadata\":{\"ringbus.order_by\":\"%s\"%s}}}",
        number, filter, push, number % 2 == 0 ? "subject" : "2",
        chance(world, 400) ? ",\"ringbus.dead_letter_stream\":\"D\"" : "");
}

static void change_consumer(struct home *home)
{
    static const char *const acks[] = { "explicit", "all", "none" };
    struct world *world = home->world;
    char subject[96], body[400], push[48] = "";
    uint32_t number = seed_below(&world->seed, CONSUMERS), what = seed_below(&world->seed, 10);
    if (what < 6) {
        if (number < 2) {
            (void)snprintf(push, sizeof(push), ",\"deliver_subject\":\"push.%u\"", number);
        }
        (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.CREATE." STREAM ".x%u.n.%u",
                       number, number);
        (void)snprintf(
            body, sizeof(body),
            "{\"stream_name\":\"" STREAM "\",\"config\":{\"name\":\"x%u\",\"ack_policy\":"
            "\"%s\",\"filter_subject\":\"n.%u\",\"max_deliver\":%d%s%s%s}}",
            number, acks[world->queue ? 0 : seed_below(&world->seed, 3)], number,
            chance(world, 500) ? 2 : -1, push, chance(world, 200) ? ",\"mem_storage\":true" : "",
            chance(world, 200) ? ",\"inactive_threshold\":1000000000" : "");
        if (world->settings) {
            write_with_settings(world, number, push, subject, body);
        }
    } else {
        static const char *const requests[] = { "DELETE", "DELETE", "PAUSE", "RESET" };
        (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.%s." STREAM ".x%u",
                       requests[what - 6], number);
        (void)snprintf(body, sizeof(body),
                       what == 8   ? "{\"pause_until\":\"2023-11-14T22:13:25Z\"}"
                       : what == 9 ? "{}"
                                   : "");
    }
    js_rig_publish(home->rig, subject, "in.r", NULL, body);
}

static void pull(struct home *home)
{
    char subject[64];
    (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.MSG.NEXT." STREAM ".x%u",
                   2 + seed_below(&home->world->seed, CONSUMERS - 2));
    js_rig_publish(home->rig, subject, "in.z", NULL, "{\"batch\":5,\"expires\":200000000}");
}

void noise_make(struct home *home)
{
    struct world *world = home->world;
    uint32_t what = seed_below(&world->seed, 100);
    server_wake(home->server);
    if (what < 55) {
        publish(home);
    } else if (what < 65) {
        publish_batch(home);
    } else if (what < 70) {
        remove_some(home);
    } else if (what < 80) {
        change_consumer(home);
    } else if (what < 98) {
        pull(home);
    } else if (!world->decides) {
        js_rig_publish(home->rig, "$JS.API.STREAM.UPDATE." STREAM, "in.r", NULL,
                       home_config(world, seed_below(&world->seed, 2)));
    }
}

void noise_hear(struct home *home, const struct js_rig_message *message)
{
    static const char *const verbs[] = { "+ACK", "+ACK", "+ACK", "-NAK", "+TERM", "+WPI" };
    struct world *world = home->world;
    if (strstr(message->body, "\"error\"") != NULL) {
        seed_trace(&world->seed, "refused: %.160s", message->body);
    }
    if (strncmp(message->reply, "$JS.ACK.", 8) == 0 && chance(world, 800)) {
        sim_js_request(home->server, message->reply, chance(world, 500) ? "in.y" : NULL, NULL,
                       verbs[seed_below(&world->seed, 6)]);
    }
}
