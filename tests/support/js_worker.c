/* js_worker.c - see js_worker.h. */
#include "js_worker.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "test.h"

#define COUNTS_MAX 64u

static uint32_t counts[COUNTS_MAX]; /* of the last delivery, by sequence modulo COUNTS_MAX */

const char *worker_configure(struct js_rig *rig, const char *members)
{
    char body[512];
    (void)snprintf(body, sizeof(body),
                   "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"c\",\"ack_policy\":"
                   "\"explicit\",%s}}",
                   members);
    return js_rig_request(rig, "$JS.API.CONSUMER.CREATE.S.c", NULL, body);
}

const char *worker_pull(struct js_rig *rig, uint32_t batch)
{
    static char seqs[4096];
    char body[64];
    size_t len = 0;
    js_rig_forget(rig);
    (void)snprintf(body, sizeof(body), "{\"batch\":%u,\"no_wait\":true}", batch);
    js_rig_publish(rig, "$JS.API.CONSUMER.MSG.NEXT.S.c", "in", NULL, body);
    js_rig_settle(rig);
    seqs[0] = '\0';
    const struct js_rig_message *message;
    for (uint32_t i = 0; (message = js_rig_nth(rig, "in", i)) != NULL; i++) {
        unsigned long long seq;
        uint32_t count;
        if (sscanf(message->reply, "$JS.ACK.S.c.%u.%llu", &count, &seq) == 2) {
            counts[seq % COUNTS_MAX] = count;
            len +=
                (size_t)snprintf(seqs + len, sizeof(seqs) - len, len == 0 ? "%llu" : " %llu", seq);
            assert_true(len < sizeof(seqs));
        }
    }
    js_rig_forget(rig);
    return seqs;
}

void worker_reply(struct js_rig *rig, uint64_t seq, const char *verb)
{
    worker_reply_late(rig, seq, counts[seq % COUNTS_MAX], verb);
}

void worker_reply_late(struct js_rig *rig, uint64_t seq, uint32_t count, const char *verb)
{
    char subject[64];
    (void)snprintf(subject, sizeof(subject), "$JS.ACK.S.c.%u.%llu.1.1.0", count,
                   (unsigned long long)seq);
    js_rig_publish(rig, subject, "in", NULL, verb);
    js_rig_settle(rig);
}

void worker_expect(struct js_rig *rig, const char *wanted)
{
    js_rig_expect(rig, "$JS.API.CONSUMER.INFO.S.c", NULL, "", wanted);
}

void worker_restart(struct js_rig *rig, bool crash)
{
    if (crash) {
        js_rig_cut(rig, true);
    } else {
        js_rig_close(rig);
    }
    js_rig_open(rig);
}
