/* answers.c - what holds for each answer and delivery when it arrives.
 *
 * 1. A sequence belongs to one message, and a message has one sequence, however often it was sent.
 * 2. No server acknowledges a message for a stream that was deleted in an earlier round, or whose
 *    only replica is lost.
 * 3. A read of an acknowledged sequence that gets an answer gets that message, unless a client removes it.
 * 4. A pull that began after an ack was confirmed does not get that message.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "world.h"

static bool has(const char *body, const char *part)
{
    return strstr(body, part) != NULL;
}

/* Rule 1. */
static void bind_seq(struct world *w, struct stream *stream, uint32_t number, uint64_t seq)
{
    struct message *message = &stream->messages[number];
    if (seq == 0 || seq > stream->message_count || (message->seq != 0 && message->seq != seq)) {
        seed_fail(&w->seed, "%s gives message %u of %u the sequence %llu; before: %llu",
                  stream->name, number, stream->message_count, (unsigned long long)seq,
                  (unsigned long long)message->seq);
    } else if (stream->at_seq[seq] != 0 && stream->at_seq[seq] != number + 1) {
        seed_fail(&w->seed, "%s gives the sequence %llu to messages %u and %u", stream->name,
                  (unsigned long long)seq, stream->at_seq[seq] - 1, number);
    } else {
        message->seq = seq;
        stream->at_seq[seq] = number + 1;
    }
}

static void take_puback(struct world *w, struct stream *stream, uint32_t number, const char *body)
{
    const char *seq = strstr(body, "\"seq\":");
    bool gone = stream->state == STREAM_GONE;
    if (seq == NULL || has(body, "\"error\"")) {
        return;
    }
    if ((gone || stream->loss == LOSS_WHOLE) && number >= stream->closed_count) { /* rule 2 */
        seed_fail(&w->seed, "%s acknowledges a message after %s", stream->name,
                  gone ? "it was deleted" : "its only replica was lost");
    } else if (stream->loss != LOSS_ROLLED_BACK) {
        bind_seq(w, stream, number, strtoull(seq + strlen("\"seq\":"), NULL, 10));
        w->totals->acked += !stream->messages[number].acked;
        stream->messages[number].acked = true;
    }
}

/* Rule 3. */
static void take_read(struct world *w, uint32_t index, uint32_t number, const char *body)
{
    char subject[48];
    (void)snprintf(subject, sizeof(subject), "\"subject\":\"s.%u.%u\"", index, number);
    if (has(body, subject)) {
        w->totals->read++;
    } else if (has(body, "\"subject\":") ||
               (has(body, "\"err_code\":10037") && !w->streams[index].messages[number].removed)) {
        seed_fail(&w->seed, "a read of message %u of %s gets %.160s", number,
                  w->streams[index].name, body);
    }
}

/* Some deliveries get no ack, and have to come again. */
static void take_delivery(struct world *w, uint32_t host, const struct sim_op *reply)
{
    uint32_t index, number;
    unsigned long long seq;
    if (sscanf(reply->subject, "s.%u.%u", &index, &number) != 2 || index >= w->stream_count ||
        number >= w->streams[index].message_count ||
        sscanf(reply->reply_to, "$JS.ACK.%*[^.].C.%*u.%llu", &seq) != 1) {
        seed_fail(&w->seed, "c%u gets %.60s, to be answered to %s", host, reply->subject,
                  reply->reply_to);
        return;
    }
    struct stream *stream = &w->streams[index];
    struct message *message = &stream->messages[number];
    bind_seq(w, stream, number, seq);
    if (message->confirmed_pull != 0 && reply->sid >= message->confirmed_pull) { /* rule 4 */
        seed_fail(&w->seed, "%s delivers sequence %llu after its ack was confirmed", stream->name,
                  seq);
    }
    w->totals->delivered++;
    if (seed_chance(&w->seed, 950)) {
        message->delivered = true;
        client_request(w, host, reply->reply_to, REQUEST_ACK, index, number, "+ACK");
    }
}

static void take_answer(struct world *w, enum request kind, uint32_t index, uint32_t number,
                        const struct sim_op *reply)
{
    struct stream *stream = &w->streams[kind == REQUEST_UPLOAD ? 0 : index];
    bool has_config = has(reply->body, "\"config\":"),
         success = has(reply->body, "\"success\":true");
    switch (kind) {
    case REQUEST_CREATE:
        if (stream->state == STREAM_CREATING && has_config) {
            stream->state = STREAM_LIVE;
            stream->asked_ns = 0; /* the consumer is next */
            w->totals->created++;
        } else if (stream->state == STREAM_CREATING && w->disk_lost_round == w->round &&
                   has(reply->body, "only replica is lost")) {
            /* It was given to the lost disk, and another meta leader cannot know that it never began. */
            stream->state = STREAM_LIVE;
            stream->loss = LOSS_WHOLE;
            stream->changed_round = w->round - 1;
            w->totals->lost_streams++;
        } else if (stream->state == STREAM_DELETED && stream->loss == LOSS_WHOLE && has_config) {
            /* A repeated request had no answer yet when the lost stream was deleted. */
            stream->state = STREAM_DELETING;
        }
        break;
    case REQUEST_UPDATE:
        if (stream->state == STREAM_UPDATING && number == stream->replicas && has_config) {
            stream->state = STREAM_LIVE;
            *(number == 1 ? &w->totals->shrunk : &w->totals->grown) += stream->scales;
        }
        break;
    case REQUEST_DELETE: /* "not found": an earlier request has deleted it */
        if (stream->state == STREAM_DELETING &&
            (success || has(reply->body, "\"err_code\":10059"))) {
            stream->state = STREAM_DELETED;
            w->totals->deleted++;
        }
        break;
    case REQUEST_CONSUMER:
        stream->has_consumer |= has_config;
        break;
    case REQUEST_PUBLISH:
        take_puback(w, stream, number, reply->body);
        break;
    case REQUEST_ACK:
        if (!reply->is_status && stream->messages[number].confirmed_pull == 0) {
            stream->messages[number].confirmed_pull = w->pull_count + 1;
            w->totals->confirmed++;
        }
        break;
    case REQUEST_GET:
        take_read(w, index, number, reply->body);
        break;
    case REQUEST_REMOVE: /* "not found" likewise */
        if (number == stream->removal_count && (success || has(reply->body, "no message found") ||
                                                has(reply->body, "\"err_code\":10043"))) {
            stream->removal = REMOVAL_NONE;
            stream->removal_count++;
            w->totals->removals++;
        }
        break;
    case REQUEST_JOB:
        jobs_answer(w, index, number, reply);
        break;
    case REQUEST_VALUE:
        values_answer(w, index, number, reply);
        break;
    case REQUEST_COPY:
        copies_answer(w, index, number, reply);
        break;
    case REQUEST_UPLOAD:
        uploads_answer(w, index, number, reply);
        break;
    case REQUEST_ADMIN:
        break;
    }
}

void answers_take(struct world *w, uint32_t host, const struct sim_op *reply)
{
    char kind;
    uint32_t index, number;
    if (w->uploads != NULL && uploads_deliver(w, host, reply)) {
        return;
    }
    if (sscanf(reply->subject, "r.%*u.%c.%u.%u", &kind, &index, &number) == 3) {
        take_answer(w, (enum request)kind, index, number, reply);
    } else if (reply->subject[0] == 'k') {
        jobs_deliver(w, host, reply);
    } else if (reply->subject[0] == 'c') {
        copies_deliver(w, host, reply);
    } else if (!reply->is_status) {
        take_delivery(w, host, reply);
    }
}
