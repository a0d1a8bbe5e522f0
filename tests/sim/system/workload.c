/* workload.c - what clients ask, each time through any server, until they have an answer.
 *
 * A request can wait on a cut link and be carried out long after its repetition was answered. So
 * clients change a stream at most once in a round, and use its name again after a quiet point.
 */
#include <stdio.h>
#include <string.h>

#include "world.h"

#define REPEAT_NS (700 * MS)
#define PULL_NS (400 * MS)
#define LIVE_MAX 5u    /* streams */
#define UNACKED_MAX 6u /* messages of a stream */

static uint32_t index_of(const struct world *w, const struct stream *stream)
{
    return (uint32_t)(stream - w->streams);
}

uint32_t workload_host(struct world *w)
{
    uint32_t host = 0;
    for (uint32_t tries = 0; tries < 8; tries++) {
        host = seed_below(&w->seed,
                          w->server_count + (w->edge.link == EDGE_NONE && w->bucket == NULL));
        if (w->servers[host].client.peer != NULL) {
            break;
        }
    }
    return host;
}

static void ask(struct world *w, const struct stream *stream, const char *api, enum request kind,
                uint32_t number, const char *body)
{
    char subject[64];
    (void)snprintf(subject, sizeof(subject), "$JS.API.%s.%s%s", api, stream->name,
                   kind == REQUEST_CONSUMER ? ".C" : "");
    client_request(w, workload_host(w), subject, (char)kind, index_of(w, stream), number, body);
}

/* ---- streams and consumers ---- */

#define NO_LOCAL_LIMITS "\"ringbus.local_age\":\"\",\"ringbus.local_bytes\":\"\""

/* The first stream keeps no message on its disks. */
static void draw_local_limit(struct world *w, struct stream *stream)
{
    static const struct local_limit limits[] = { { "\"ringbus.local_age\":\"700ms\"", 0 },
                                                 { "\"ringbus.local_bytes\":\"1\"", 0 },
                                                 { "\"ringbus.local_bytes\":\"2000\"", 2000 },
                                                 { "\"ringbus.local_bytes\":\"20000\"", 20000 } };
    stream->local = &limits[seed_below(&w->seed, stream == w->streams ? 2 : 4)];
}

/* Sends the request that the stream's state waits for. */
static void ask_change(struct world *w, struct stream *stream)
{
    char body[320];
    stream->asked_ns = w->now_ns;
    (void)snprintf(body, sizeof(body),
                   "{\"name\":\"%s\",\"num_replicas\":%u,\"subjects\":[\"s.%u.*\"],"
                   "\"duplicate_window\":3600000000000%s}",
                   stream->name, stream->replicas, index_of(w, stream),
                   w->bucket == NULL
                       ? ""
                       : SIM_TEXT(",\"compression\":\"%s\",\"metadata\":{%s}",
                                  index_of(w, stream) % 3 == 2 ? "s2" : "none",
                                  stream->local == NULL ? NO_LOCAL_LIMITS : stream->local->json));
    if (stream->state == STREAM_CREATING) {
        ask(w, stream, "STREAM.CREATE", REQUEST_CREATE, 0, body);
    } else if (stream->state == STREAM_UPDATING) {
        ask(w, stream, "STREAM.UPDATE", REQUEST_UPDATE, stream->replicas, body);
    } else if (stream->state == STREAM_DELETING) {
        ask(w, stream, "STREAM.DELETE", REQUEST_DELETE, 0, "");
    } else if (stream->state == STREAM_LIVE && !stream->has_consumer) {
        (void)snprintf(body, sizeof(body),
                       "{\"stream_name\":\"%s\",\"config\":{\"durable_name\":\"C\","
                       "\"ack_policy\":\"explicit\",\"ack_wait\":1000000000}}",
                       stream->name);
        ask(w, stream, "CONSUMER.CREATE", REQUEST_CONSUMER, 0, body);
    } else if (stream->state == STREAM_LIVE && stream->removal != REMOVAL_NONE) {
        const bool purges = stream->removal == REMOVAL_PURGE;
        ask(w, stream, purges ? "STREAM.PURGE" : "STREAM.MSG.DELETE", REQUEST_REMOVE,
            stream->removal_count,
            SIM_TEXT("{\"seq\":%u%s}", stream->removal_seq + purges,
                     stream->removal == REMOVAL_DELETE ? ",\"no_erase\":true" : ""));
    }
}

static void change(struct world *w, struct stream *stream, enum stream_state state)
{
    stream->state = state;
    stream->changed_round = w->round;
    ask_change(w, stream);
}

static bool is_taken(const struct world *w, const char *name)
{
    for (uint32_t i = 0; i < w->stream_count; i++) {
        if (w->streams[i].state != STREAM_GONE && strcmp(w->streams[i].name, name) == 0) {
            return true;
        }
    }
    return false;
}

static void create(struct world *w, uint32_t replicas, uint32_t live_max)
{
    struct stream *stream = &w->streams[w->stream_count];
    for (uint32_t i = 0; i < live_max && w->stream_count < STREAMS_MAX; i++) {
        (void)snprintf(stream->name, sizeof(stream->name), "S%u", i);
        if (!is_taken(w, stream->name)) {
            w->stream_count++;
            stream->replicas = replicas;
            if (w->bucket != NULL && (stream == w->streams || seed_chance(&w->seed, 850))) {
                draw_local_limit(w, stream);
            }
            change(w, stream, STREAM_CREATING);
            return;
        }
    }
}

void workload_create(struct world *w, uint32_t replicas)
{
    create(w, replicas, STREAMS_MAX);
}

void workload_delete(struct world *w, struct stream *stream)
{
    change(w, stream, STREAM_DELETING);
}

static void scale(struct world *w, struct stream *stream)
{
    stream->scales = true;
    stream->shrunk = stream->replicas == 3;
    stream->replicas = stream->shrunk ? 1 : 3;
    change(w, stream, STREAM_UPDATING);
}

void workload_scale_all(struct world *w, uint32_t replicas)
{
    for (struct stream *stream = w->streams; stream < w->streams + w->stream_count; stream++) {
        if (stream->state == STREAM_LIVE && stream->loss == LOSS_NONE &&
            stream->replicas != replicas) {
            scale(w, stream);
        }
    }
}

static bool is_just_shrunk(const struct world *w, const struct stream *stream)
{
    return stream->shrunk && stream->changed_round + 1 == w->round;
}

static void change_some(struct world *w, struct stream *stream)
{
    if (stream->state != STREAM_LIVE || stream->changed_round == w->round) {
        return;
    }
    if (stream->loss != LOSS_NONE) {
        if (!w->load.publishes) { /* until then clients try to use it */
            change(w, stream, STREAM_DELETING);
        }
    } else if (w->load.deletes && seed_chance(&w->seed, 2)) {
        change(w, stream, STREAM_DELETING);
    } else if (w->load.updates && (w->load.regrows || !is_just_shrunk(w, stream)) &&
               seed_chance(&w->seed, stream->replicas == 1 ? 8 : 4)) {
        scale(w, stream);
    } else if (w->load.updates && w->bucket != NULL &&
               seed_chance(&w->seed, stream->local == NULL ? 20 : 3)) {
        if (stream->local == NULL) {
            draw_local_limit(w, stream);
        } else {
            stream->local = NULL;
        }
        stream->scales = false;
        change(w, stream, STREAM_UPDATING);
    }
}

/* ---- messages ---- */

void workload_body(char *out, uint32_t number, uint32_t len)
{
    for (uint32_t i = 0; i < len; i++) {
        out[i] = (char)('a' + (number + i) % 26);
    }
    out[len] = '\0';
}

static void send_message(struct world *w, struct stream *stream, uint32_t number)
{
    char subject[32], body[BODY_BYTES_MAX + 1];
    struct message *message = &stream->messages[number];
    message->sent_ns = w->now_ns;
    (void)snprintf(subject, sizeof(subject), "s.%u.%u", index_of(w, stream), number);
    workload_body(body, number, message->body_len);
    client_request(w, workload_host(w), subject, REQUEST_PUBLISH, index_of(w, stream), number,
                   body);
}

void workload_publish(struct world *w, struct stream *stream, uint32_t body_len)
{
    if (stream->message_count < MESSAGES_MAX) {
        stream->messages[stream->message_count].body_len = body_len;
        send_message(w, stream, stream->message_count++);
    }
}

/* Each pull has a subscription of its own, so a delivery shows which pull it answers. */
static void pull(struct world *w, struct stream *stream)
{
    static const char body[] = "{\"batch\":20,\"expires\":350000000}";
    if (stream->pull_sid != 0) {
        sim_client_unsubscribe(&w->servers[stream->pull_host].client, stream->pull_sid, 0);
    }
    uint32_t sid = stream->pull_sid = ++w->pull_count;
    stream->pull_host = workload_host(w);
    stream->pulled_ns = w->now_ns;
    sim_client_say(&w->servers[stream->pull_host].client,
                   "SUB p.%u %u\r\nPUB $JS.API.CONSUMER.MSG.NEXT.%s.C p.%u %zu\r\n%s\r\n", sid, sid,
                   stream->name, sid, strlen(body), body);
}

static void read_back(struct world *w, const struct stream *stream)
{
    char body[48];
    uint32_t number = seed_below(&w->seed, stream->message_count);
    if (stream->messages[number].acked) {
        (void)snprintf(body, sizeof(body), "{\"seq\":%llu}",
                       (unsigned long long)stream->messages[number].seq);
        ask(w, stream, "STREAM.MSG.GET", REQUEST_GET, number, body);
    }
}

/* One removal at a time, of messages that the consumer has delivered. */
static void remove_some(struct world *w, struct stream *stream)
{
    const enum removal removal =
        SEED_PICK(&w->seed, REMOVAL_DELETE, REMOVAL_DELETE, REMOVAL_DELETE, REMOVAL_ERASE,
                  REMOVAL_ERASE, REMOVAL_ERASE, REMOVAL_PURGE);
    const bool purges = removal == REMOVAL_PURGE;
    const uint32_t last =
        1 + seed_below(&w->seed, purges ? stream->message_count / 2 + 1 : stream->message_count);
    for (uint32_t seq = purges ? 1 : last; seq <= last; seq++) {
        const uint32_t at = stream->at_seq[seq];
        struct message *message = at == 0 ? NULL : &stream->messages[at - 1];
        if (message == NULL || !message->acked || !message->delivered) {
            break;
        }
        if (!message->removed) {
            message->removed = true;
            message->erased = removal == REMOVAL_ERASE;
            stream->removed_count++;
            stream->removal = removal;
            stream->removal_seq = seq;
        }
    }
    if (stream->removal != REMOVAL_NONE) {
        ask_change(w, stream);
    }
}

static void use(struct world *w, struct stream *stream)
{
    uint32_t unacked = 0, undelivered = 0;
    for (uint32_t i = 0; i < stream->message_count; i++) {
        const struct message *message = &stream->messages[i];
        unacked += !message->acked;
        undelivered += !message->delivered;
        if (!message->acked && w->now_ns >= message->sent_ns + REPEAT_NS) {
            send_message(w, stream, i);
        }
    }
    if (w->bucket != NULL && w->load.publishes && stream->state == STREAM_LIVE &&
        stream->message_count > 0 && stream->removal == REMOVAL_NONE && seed_chance(&w->seed, 15)) {
        remove_some(w, stream);
    }
    /* Every other consumer falls behind for a while, and then reads from the bucket. */
    const bool rests = w->bucket != NULL && w->load.publishes && index_of(w, stream) % 2 == 0 &&
                       w->now_ns / SECOND % 4 != 0;
    if (stream->has_consumer && !rests && (undelivered > 0 || w->load.publishes) &&
        w->now_ns >= stream->pulled_ns + PULL_NS) {
        pull(w, stream);
    }
    if (w->load.publishes && stream->message_count > 0 && seed_chance(&w->seed, 20)) {
        read_back(w, stream);
    }
    if (w->load.publishes && unacked < UNACKED_MAX && seed_chance(&w->seed, 80)) {
        workload_publish(w, stream,
                         1 + seed_below(&w->seed, seed_chance(&w->seed, 50) ? 8000 : 200));
    }
}

/* ---- all of it ---- */

void workload_step(struct world *w)
{
    if (w->devices != NULL) {
        devices_step(w);
    }
    if (w->settings.on) {
        jobs_step(w);
        values_step(w);
    }
    if (w->edge.copies) {
        copies_step(w);
    }
    if (w->load.creates && seed_chance(&w->seed, 8)) {
        create(w, seed_chance(&w->seed, 400) ? 1 : 3, LIVE_MAX);
    }
    for (uint32_t i = 0; i < w->stream_count; i++) {
        struct stream *stream = &w->streams[i];
        change_some(w, stream);
        if (w->now_ns >= stream->asked_ns + REPEAT_NS) {
            ask_change(w, stream);
        }
        if (stream->state == STREAM_GONE || stream->loss != LOSS_NONE) {
            if (w->load.publishes && seed_chance(&w->seed, 50)) {
                workload_publish(w, stream, 1);
            }
        } else if (stream->state != STREAM_CREATING && stream->state != STREAM_DELETED) {
            use(w, stream);
        }
    }
}

static const char *unfinished(const struct stream *stream)
{
    if (stream->state == STREAM_DELETED || stream->state == STREAM_GONE) {
        return NULL;
    }
    if (stream->state != STREAM_LIVE || stream->loss != LOSS_NONE) {
        return "has not been created, updated or deleted as a client asks";
    }
    for (uint32_t i = 0; i < stream->message_count; i++) {
        if (!stream->messages[i].acked) {
            return "has not acknowledged a message";
        }
        if (stream->has_consumer && !stream->messages[i].delivered) {
            return "has not delivered a message";
        }
    }
    if (stream->removal != REMOVAL_NONE) {
        return "has not removed a message";
    }
    return stream->has_consumer ? NULL : "has no consumer";
}

const char *workload_unfinished(const struct world *w)
{
    static char text[96];
    for (uint32_t i = 0; i < w->stream_count; i++) {
        const char *what = unfinished(&w->streams[i]);
        if (what != NULL) {
            (void)snprintf(text, sizeof(text), "%s %s", w->streams[i].name, what);
            return text;
        }
    }
    return NULL;
}
