/* uploads.c - the publishers and the worker (uploads.h). */
#include "uploads.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REPEAT_NS (250 * MS)
#define REPEATS_MAX 2u

void uploads_ask(struct world *w, uint32_t host, const char *request, const char *format, ...)
{
    char subject[96], body[512];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(body, sizeof(body), format, args);
    va_end(args);
    (void)snprintf(subject, sizeof(subject), "$JS.hub.API.%s", request);
    client_request(w, host, subject, REQUEST_UPLOAD, UPLOAD_ADMIN, 0, body);
}

static void publish(struct world *w, uint32_t number)
{
    const struct chunk *chunk = &w->uploads->chunks[number];
    char subject[16], body[16];
    (void)snprintf(body, sizeof(body), "%u",
                   chunk->upload % 3 == 0 ? w->uploads->newest[chunk->host] : number);
    (void)snprintf(subject, sizeof(subject), "%c.%u", w->uploads->mapped ? 'm' : 'u', number);
    client_request(w, chunk->host, subject, REQUEST_UPLOAD, chunk->upload, number, body);
}

void uploads_send(struct world *w, uint32_t host)
{
    struct uploads *u = w->uploads;
    const uint32_t number = ledger_open(w), upload = UPLOAD_FIRST + u->upload_count + host;
    u->chunks[number] = (struct chunk){ .host = host, .upload = upload };
    u->newest[host] = number;
    ledger_expect(w, number, u->target, PROMISE_EXACTLY_ONCE);
    ledger_order(w, number, upload);
    publish(w, number);
}

void uploads_repeat(struct world *w)
{
    for (uint32_t number = w->uploads->first_chunk; number < w->ledger.entry_count; number++) {
        struct chunk *chunk = &w->uploads->chunks[number];
        if (w->servers[chunk->host].client.peer == NULL) {
            chunk->repeat_ns = 0; /* a lost connection fails all that is in flight */
        } else if (chunk->repeat_ns != 0 && chunk->repeat_ns <= w->now_ns) {
            chunk->repeat_ns = 0;
            chunk->answered = false;
            w->totals->repeats++;
            publish(w, number);
        }
    }
}

void uploads_answer(struct world *w, uint32_t what, uint32_t number, const struct sim_op *reply)
{
    if (what == UPLOAD_ADMIN) {
        return;
    }
    struct chunk *chunk = &w->uploads->chunks[number];
    if (chunk->answered) {
        seed_fail(&w->seed, "message %u gets a second answer", number);
    }
    chunk->answered = true;
    if (strncmp(reply->headers, "NATS/1.0 503", 12) == 0 && chunk->repeat_count < REPEATS_MAX) {
        chunk->repeat_count++;
        chunk->repeat_ns = w->now_ns + REPEAT_NS;
    } else if (reply->is_status || strstr(reply->body, "\"error\"") != NULL) {
        ledger_refuse(w, number);
    } else {
        ledger_acknowledge(w, number);
    }
}

static void work(struct world *w, uint32_t host, const struct sim_op *reply)
{
    struct uploads *u = w->uploads;
    uint32_t number, count;
    uint64_t seq;
    if (sscanf(reply->subject, "u.%u", &number) != 1 ||
        sscanf(reply->reply_to, "$JS.ACK.%*[^.].%*[^.].%u.%" SCNu64, &count, &seq) != 2) {
        seed_fail(&w->seed, "the worker gets %s with %s", reply->subject, reply->reply_to);
        return;
    }
    if (strtoul(reply->body, NULL, 10) != number) {
        seed_fail(&w->seed, "message %u is stored with the body of %s", number, reply->body);
    }
    const bool is_new = ledger_store(w, number, u->target, seq);
    u->stored_count += is_new;
    if (u->planned && (!is_new || count > 1)) { /* rule 1 */
        seed_fail(&w->seed, "a planned change repeats the delivery of message %u", number);
    }
    sim_client_say(&w->servers[host].client, "PUB %s 0\r\n\r\n", reply->reply_to);
}

bool uploads_deliver(struct world *w, uint32_t host, const struct sim_op *reply)
{
    if (reply->sid == SID_WORKER) {
        work(w, host, reply);
    } else if (reply->sid >= SID_LISTING) {
        listing_take(w, reply);
    }
    return reply->sid >= SID_WORKER;
}
