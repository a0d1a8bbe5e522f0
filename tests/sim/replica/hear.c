/* hear.c - what clients make of what they get: acks and the like, at once or later, and what may not happen. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "world.h"

#define DELAY_NS UINT64_C(4000000000)  /* longer than the ack wait */
#define CLOCKS_NS UINT64_C(2000000000) /* the leaders' clocks differ by less, both ways */

static void put_off(struct world *w, const struct held *delivery)
{
    char reply[32];
    (void)snprintf(reply, sizeof(reply), "in.d.%llu", (unsigned long long)delivery->seq);
    w->steady.delayed_ns[delivery->seq] = w->leader->rig.js->wall_ns;
    js_rig_publish(&w->leader->rig, delivery->reply, reply, NULL, "-NAK 4s");
}

static void answer(struct world *w, const struct held *delivery)
{
    static const char *const verbs[] = { "-NAK", "-NAK {\"delay\":300000000}", "+WPI", "+TERM",
                                         "+NXT" };
    char reply[32] = "in.x";
    uint32_t what = seed_below(&w->seed, 100);
    const char *verb = what < 75 ? "+ACK" : verbs[what % 5];
    uint8_t *answers = &w->steady.answers[delivery->seq];
    *answers += *answers < 2;
    if (delivery->seq != 0 && *answers == 1 && what % 10 == 0) {
        put_off(w, delivery);
        return;
    }
    if (delivery->seq != 0 && what < 75) { /* of the steady consumer */
        (void)snprintf(reply, sizeof(reply), "in.a.%llu", (unsigned long long)delivery->seq);
        w->steady.acked[delivery->seq] |= 1;
    }
    js_rig_publish(&w->leader->rig, delivery->reply, what % 2 == 0 || verb[1] == 'N' ? reply : NULL,
                   NULL, verb);
}

void hear_late(struct world *w)
{
    if (w->held_count > 0) {
        struct held held = w->held[--w->held_count];
        answer(w, &held);
    }
}

/* $JS.ACK.S.<consumer>.<deliveries>.<sequence>... */
static void take_delivery(struct world *w, const struct js_rig_message *message)
{
    struct held delivery = { .seq = 0 };
    const char *steady = "$JS.ACK.S.steady.";
    (void)snprintf(delivery.reply, sizeof(delivery.reply), "%s", message->reply);
    w->totals->deliveries++;
    if (strncmp(message->reply, steady, strlen(steady)) == 0) {
        char *end;
        int64_t count = strtoll(message->reply + strlen(steady), &end, 10);
        delivery.seq = strtoull(end + 1, NULL, 10);
        w->totals->redeliveries += count > 1;
        if (w->steady.max_deliver > 0 && count > w->steady.max_deliver) {
            seed_fail(&w->seed, "message %llu is delivered for the %lldth time",
                      (unsigned long long)delivery.seq, (long long)count);
        }
        if ((w->steady.acked[delivery.seq] & 2) != 0) {
            seed_fail(&w->seed, "message %llu is delivered again, although its ack was confirmed",
                      (unsigned long long)delivery.seq);
        }
        if (w->steady.delay_confirmed[delivery.seq] && w->steady.answers[delivery.seq] == 1 &&
            !w->alone &&
            w->leader->rig.js->wall_ns + CLOCKS_NS <
                w->steady.delayed_ns[delivery.seq] + DELAY_NS) {
            seed_fail(&w->seed, "message %llu is delivered before its delay is over",
                      (unsigned long long)delivery.seq);
        }
        w->steady.heard[delivery.seq] = 1;
    }
    if (w->held_count < HELD_MAX && seed_chance(&w->seed, 400)) {
        w->held[w->held_count++] = delivery;
    } else if (seed_chance(&w->seed, 900)) {
        answer(w, &delivery);
    }
}

static void take(void *ctx, const struct js_rig_message *message)
{
    struct world *w = ctx;
    if (strncmp(message->reply, "$JS.ACK.", 8) == 0) {
        take_delivery(w, message);
    } else if (strncmp(message->reply, "$JS.FC.", 7) == 0) {
        js_rig_publish(&w->leader->rig, message->reply, NULL, NULL, "");
    } else if (strncmp(message->to, "in.a.", 5) == 0 && message->len == 0) {
        w->steady.acked[strtoull(message->to + 5, NULL, 10)] |= 2;
        w->totals->acks++;
    } else if (strncmp(message->to, "in.d.", 5) == 0 && message->len == 0) {
        w->steady.delay_confirmed[strtoull(message->to + 5, NULL, 10)] = true;
    } else if (strcmp(message->to, "in.r") == 0 && strstr(message->body, "\"error\"") != NULL) {
        seed_trace(&w->seed, "refused: %.160s", message->body);
    }
}

void hear_all(struct world *w)
{
    sim_js_hear(&w->seed, &w->leader->rig, take, w);
}
