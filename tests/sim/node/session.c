/* session.c - a client that believes nothing and compares every byte with the operations it sent.
 *
 * 1. Answers (+OK, PONG, -ERR) come in the order of the operations; `expects` is that order.
 * 2. A message names its publication, by its reply subject or by the first bytes of its body; line
 *    and payload are then built again from the publication and must be the same bytes.
 * 3. A PONG confirms the operations before its PING: subscriptions stand, ended ones are
 *    silent, publications were routed.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "world.h"

const char *const sim_queue_names[SIM_QUEUES] = { "q", "workers", "a.b" };

/* ---- saying ---- */

static void expect(struct sim_session *s, enum sim_answer answer)
{
    s->expects = sim_grow(s->expects, &s->expect_cap, s->expect_count + 1, sizeof(*s->expects));
    s->expects[s->expect_count++] = (struct sim_expect){ answer, s->op_count, s->pub_count };
}

/** Counts an operation and the +OK that a verbose connection answers it with. */
static void operate(struct sim_session *s)
{
    s->op_count++;
    if (s->verbose) {
        expect(s, SIM_OK);
    }
}

void sim_session_connect(struct sim_session *s)
{
    struct sim_world *w = s->world;
    if (!s->connect_sent) {
        s->verbose = sim_chance(w, 250);
        s->pedantic = sim_chance(w, 250);
        s->echo = !sim_chance(w, 250);
        s->headers = sim_chance(w, 700);
        s->no_responders = s->headers && !w->plan.config.no_header_support && sim_chance(w, 600);
        s->protocol = sim_below(w, 2);
    } else {
        s->reconnected = true;
        for (uint32_t i = 0; i < s->sub_count; i++) {
            struct sim_subscription *sub = &s->subs[i];
            if (!sub->ended) {
                sub->ended = true;
                sub->ended_op = s->op_count + 1;
                if (sub->queue != SIM_PLAIN) {
                    w->group_unstable[sub->queue] = true;
                }
            }
        }
    }
    s->connect_sent = true;
    sim_client_say(&s->client,
                   "CONNECT {\"verbose\":%s,\"pedantic\":%s,\"echo\":%s,\"headers\":%s,"
                   "\"no_responders\":%s,\"protocol\":%u,\"name\":\"c%u\",\"lang\":\"sim\"}\r\n",
                   sim_json_bool(s->verbose), sim_json_bool(s->pedantic), sim_json_bool(s->echo),
                   sim_json_bool(s->headers), sim_json_bool(s->no_responders), s->protocol,
                   s->index);
    s->headers = s->headers && !w->plan.config.no_header_support;
    operate(s);
}

const char *sim_sub_text(const struct sim_session *s, const struct sim_subscription *sub,
                         char out[SIM_TEXT_MAX])
{
    if (sub->pattern == SIM_PATTERN_INBOX) {
        snprintf(out, SIM_TEXT_MAX, "id.%u.*", s->index);
    } else {
        snprintf(out, SIM_TEXT_MAX, "%s", s->world->subjects.pattern[sub->pattern]);
    }
    return out;
}

void sim_session_sub(struct sim_session *s, uint32_t pattern, uint32_t queue, uint32_t max)
{
    char text[SIM_TEXT_MAX];
    s->subs = sim_grow(s->subs, &s->sub_cap, s->sub_count + 1, sizeof(*s->subs));
    struct sim_subscription *sub = &s->subs[s->sub_count++];
    sub->pattern = pattern;
    sub->queue = queue;
    sub->created_op = s->op_count + 1;
    sim_client_subscribe(&s->client, sim_sub_text(s, sub, text),
                         queue == SIM_PLAIN ? "" : sim_queue_names[queue], s->sub_count);
    operate(s);
    if (max > 0) {
        sim_session_unsub(s, s->sub_count - 1, max);
    }
}

void sim_session_sub_again(struct sim_session *s, uint32_t sub, uint32_t pattern)
{
    sim_client_say(&s->client, "sub %s %s%u\r\n", s->world->subjects.pattern[pattern],
                   s->client.sid_prefix, sub + 1);
    operate(s);
}

void sim_session_sub_invalid(struct sim_session *s)
{
    static const char *const invalid[] = { "a..b", ".a", "a.", ">.a", "a.>.b" };
    sim_client_say(&s->client, "SUB %s none\r\n", invalid[sim_below(s->world, 5)]);
    s->op_count++;
    expect(s, SIM_BAD_SUBJECT);
}

void sim_session_unsub(struct sim_session *s, uint32_t index, uint32_t max)
{
    struct sim_subscription *sub = &s->subs[index];
    if (max == 0) {
        if (!sub->ended) {
            sub->ended = true;
            sub->ended_op = s->op_count + 1;
        }
    } else {
        sub->max = max;
        sub->max_op = s->op_count + 1;
        sub->max_confirmed = false;
    }
    if (sub->queue != SIM_PLAIN) {
        s->world->group_unstable[sub->queue] = true;
    }
    sim_client_unsubscribe(&s->client, index + 1, max);
    operate(s);
}

void sim_session_ping(struct sim_session *s)
{
    sim_client_say(&s->client, "%s", sim_chance(s->world, 900) ? "PING\r\n" : "ping please\n");
    expect(s, SIM_PONG);
}

void sim_session_crime(struct sim_session *s)
{
    static const struct {
        const char *text, *answer;
    } crimes[] = {
        { "FOO\r\n", "Unknown Protocol Operation" },
        { "\r\n", "Unknown Protocol Operation" },
        { "PUB a 3\r\nabcde\r\n", "Unknown Protocol Operation" },
        { "PUB a 99999999\r\nzzz", "Maximum Payload Violation" },
        { "PUB a x\r\n", NULL },
        { "SUB a b c d\r\n", NULL },
        { "CONNECT {\"verbose\":1}\r\n", NULL },
        { "-ERR 'foo'\r\n", NULL },
    };
    uint32_t pick = sim_below(s->world, 8);
    sim_client_say(&s->client, "%s", crimes[pick].text);
    s->dying = s->client.ignores_pings = true;
    s->dying_ns = s->world->now_ns;
    s->last_words = crimes[pick].answer;
    expect(s, SIM_LAST_WORDS);
    for (uint32_t i = 0; i < s->sub_count; i++) {
        if (s->subs[i].queue != SIM_PLAIN) {
            s->world->group_unstable[s->subs[i].queue] = true;
        }
    }
    sim_client_flush(&s->client);
}

/* ---- publications ---- */

/** The bytes of a payload follow from who published it and which it was. */
static void fill_body(uint8_t *out, uint32_t len, uint32_t publisher, uint32_t number)
{
    uint64_t state = ((uint64_t)publisher << 32 | number) * 0x9e3779b97f4a7c15u | 1;
    uint32_t at = 0;
    if (len >= 8) {
        memcpy(out, &publisher, 4);
        memcpy(out + 4, &number, 4);
        at = 8;
    }
    while (at < len) {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        uint32_t part = len - at < 8 ? len - at : 8;
        memcpy(out + at, &state, part);
        at += part;
    }
}

static void fill_header(uint8_t *out, uint32_t len, uint32_t number)
{
    static const char begin[] = "NATS/1.0\r\nFill: ";
    memcpy(out, begin, sizeof(begin) - 1);
    memset(out + sizeof(begin) - 1, 'a' + (int)(number % 26), len - (sizeof(begin) - 1));
    memcpy(out + len - 4, "\r\n\r\n", 4);
}

uint32_t sim_fill_payload(const struct sim_publication *pub, uint8_t *out)
{
    if (pub->header_len > 0) {
        fill_header(out, pub->header_len, pub->number);
    }
    fill_body(out + pub->header_len, pub->body_len, pub->publisher, pub->number);
    return pub->header_len + pub->body_len;
}

struct sim_publication *sim_session_pub(struct sim_session *s, uint32_t subject,
                                        uint32_t header_len, uint32_t body_len, bool reply)
{
    struct sim_world *w = s->world;
    w->pubs = sim_grow(w->pubs, &w->pub_cap, w->pub_count + 1, sizeof(*w->pubs));
    s->pubs = sim_grow(s->pubs, &s->pub_cap, s->pub_count + 1, sizeof(*s->pubs));
    s->pubs[s->pub_count++] = w->pub_count;
    struct sim_publication *pub = &w->pubs[w->pub_count++];
    *pub = (struct sim_publication){
        .publisher = s->index,
        .number = s->pub_count,
        .subject = subject,
        .header_len = header_len,
        .body_len = body_len,
        .reply = reply || body_len < 8,
        .stamp = ++w->stamp,
    };
    sim_client_publish(&s->client, w->subjects.literal[subject],
                       pub->reply ? SIM_TEXT("id.%u.%u", s->index, pub->number) : "", header_len,
                       rb_slice_of(w->scratch, sim_fill_payload(pub, w->scratch)));
    if (s->pedantic && w->subjects.odd[subject]) {
        expect(s, SIM_BAD_PUBLISH);
    }
    operate(s);
    w->totals->publications++;
    return pub;
}

/* ---- hearing ---- */

static struct sim_expect *next_expect(struct sim_session *s)
{
    return s->expect_head < s->expect_count ? &s->expects[s->expect_head] : NULL;
}

static void hear_pong(struct sim_session *s)
{
    struct sim_world *w = s->world;
    struct sim_expect *e = next_expect(s);
    if (e == NULL || e->answer != SIM_PONG) {
        sim_fail(w, "c%u: PONG out of order", s->index);
        return;
    }
    s->expect_head++;
    s->pub_confirmed = e->pub_count;
    w->stamp++;
    for (uint32_t i = 0; i < s->sub_count; i++) {
        struct sim_subscription *sub = &s->subs[i];
        if (sub->established == 0 && sub->created_op <= e->op) {
            sub->established = w->stamp;
        }
        sub->ended_confirmed = sub->ended_confirmed || (sub->ended && sub->ended_op <= e->op);
        sub->max_confirmed = sub->max > 0 && sub->max_op <= e->op;
    }
    if (!s->ponged) {
        s->ponged = true;
        s->info_due = s->connect_sent && s->protocol == 1;
    }
}

static void hear_ok(struct sim_session *s)
{
    struct sim_expect *e = next_expect(s);
    if (e == NULL || e->answer != SIM_OK) {
        sim_fail(s->world, "c%u: +OK out of order", s->index);
        return;
    }
    s->expect_head++;
}

static void hear_info(struct sim_session *s, struct rb_slice line)
{
    struct sim_world *w = s->world;
    char limit[48];
    char *text = (char *)w->scratch;
    memcpy(text, line.ptr, line.len);
    text[line.len] = '\0';
    uint32_t max_payload = w->plan.config.max_payload;
    snprintf(limit, sizeof(limit), "\"max_payload\":%u", max_payload);
    bool welcome = strstr(text, "\"connect_info\":true") != NULL;
    if (strncmp(text, "INFO {", 6) != 0 || line.len < 10 ||
        memcmp(text + line.len - 4, "} \r\n", 4) != 0 || strstr(text, limit) == NULL) {
        sim_fail(w, "c%u: bad INFO: %s", s->index, text);
    } else if (welcome ? !(s->info_due || s->reconnected) : s->heard_info) {
        sim_fail(w, "c%u: INFO nobody asked for: %s", s->index, text);
    }
    s->heard_info = true;
    s->info_due = false;
}

/** -ERR 'text' */
static void hear_error(struct sim_session *s, struct rb_slice line)
{
    struct sim_world *w = s->world;
    struct sim_expect *e = next_expect(s);
    char expected[128];
    const char *text = NULL;
    if (e != NULL && e->answer == SIM_BAD_SUBJECT) {
        text = "Invalid Subject";
    } else if (e != NULL && e->answer == SIM_BAD_PUBLISH) {
        text = "Invalid Publish Subject";
    } else if (e != NULL && e->answer == SIM_LAST_WORDS && s->last_words != NULL) {
        text = s->last_words;
        s->heard_last_words = true;
    }
    if (text != NULL) {
        size_t len = (size_t)snprintf(expected, sizeof(expected), "-ERR '%s'\r\n", text);
        if (rb_slice_equal(line, rb_slice_of(expected, len))) {
            s->expect_head++;
            return;
        }
    }
    if (rb_slice_equal(line, RB_S("-ERR 'Stale Connection'\r\n"))) {
        s->heard_stale = true;
        return;
    }
    sim_fail(w, "c%u: unexpected %.*s", s->index, (int)line.len - 2, (const char *)line.ptr);
}

/* ---- the stream ---- */

static void hear(struct sim_client *client, const struct sim_op *op)
{
    struct sim_session *s = client->owner;
    if (op->kind != SIM_OP_INFO && (!s->heard_info || s->info_due)) {
        sim_fail(s->world, "c%u: INFO is due, heard %.*s", s->index, RB_S_ARG(op->line));
    }
    if (op->kind == SIM_OP_MSG) {
        sim_hear_message(s, op);
    } else if (op->kind == SIM_OP_INFO) {
        hear_info(s, op->line);
    } else if (op->kind == SIM_OP_OK) {
        hear_ok(s);
    } else if (op->kind == SIM_OP_PONG) {
        hear_pong(s);
    } else if (op->kind == SIM_OP_ERR) {
        hear_error(s, op->line);
    }
}

struct sim_session *sim_session_open(struct sim_world *w)
{
    struct sim_session *s = calloc(1, sizeof(*s));
    w->sessions =
        sim_grow(w->sessions, &w->session_cap, w->session_count + 1, sizeof(*w->sessions));
    s->world = w;
    s->index = w->session_count;
    w->sessions[w->session_count++] = s;
    s->client = (struct sim_client){ .hear = hear, .owner = s };
    if (!sim_dial(w, &s->client)) {
        return s;
    }
    s->verbose = s->pedantic = s->echo = true;
    snprintf(s->client.sid_prefix, sizeof(s->client.sid_prefix), "%s",
             sim_chance(w, 700) ? "" : "sub-");
    return s;
}

void sim_session_close(struct sim_session *s, bool reset)
{
    if (s->client.peer == NULL) {
        return;
    }
    sim_client_close(&s->client, reset);
    for (uint32_t i = 0; i < s->sub_count; i++) {
        if (s->subs[i].queue != SIM_PLAIN) {
            s->world->group_unstable[s->subs[i].queue] = true;
        }
    }
}

bool sim_sub_live(const struct sim_session *s, const struct sim_subscription *sub)
{
    return s->client.peer != NULL && !sub->ended && !(sub->max > 0 && sub->delivered >= sub->max);
}

void sim_sessions_free(struct sim_world *w)
{
    for (uint32_t i = 0; i < w->session_count; i++) {
        struct sim_session *s = w->sessions[i];
        for (uint32_t j = 0; j < s->sub_count; j++) {
            free(s->subs[j].last);
            free(s->subs[j].got);
        }
        free(s->subs);
        free(s->pubs);
        free(s->expects);
        free(s);
    }
    free(w->sessions);
    free(w->pubs);
}
