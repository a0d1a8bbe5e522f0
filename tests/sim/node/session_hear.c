/* session_hear.c - messages that a client hears, byte by byte against the publications of the
 * seed. */
#include "world.h"

#include <stdio.h>
#include <string.h>

/** "id.P.N"; the caller compares the whole line. */
static bool parse_identity(const char *text, uint32_t *ret_publisher, uint32_t *ret_number)
{
    return sscanf(text, "id.%u.%u", ret_publisher, ret_number) == 2;
}

static struct sim_publication *find_publication(struct sim_world *w, uint32_t publisher,
                                                uint32_t number)
{
    if (publisher >= w->session_count || number == 0 ||
        number > w->sessions[publisher]->pub_count) {
        return NULL;
    }
    return &w->pubs[w->sessions[publisher]->pubs[number - 1]];
}

static struct sim_subscription *find_sub(struct sim_session *s, uint32_t sid)
{
    return sid == 0 || sid > s->sub_count ? NULL : &s->subs[sid - 1];
}

/** The reply that says nobody was there. */
static void hear_no_responders(struct sim_session *s, const struct sim_op *heard)
{
    struct sim_world *w = s->world;
    uint32_t publisher, number;
    char expected[2 * SIM_TEXT_MAX], text[SIM_TEXT_MAX], subject[SIM_TEXT_MAX];
    struct sim_subscription *sub = find_sub(s, heard->sid);
    struct sim_publication *pub =
        parse_identity(heard->subject, &publisher, &number) && publisher == s->index
            ? find_publication(w, publisher, number)
            : NULL;
    if (pub == NULL || sub == NULL || !s->no_responders || !pub->reply || sub->queue != SIM_PLAIN ||
        sub->ended_confirmed) {
        sim_fail(w, "c%u: 503 nobody asked for", s->index);
        return;
    }
    snprintf(subject, sizeof(subject), "id.%u.%u", publisher, number);
    if (!sim_match(sim_sub_text(s, sub, text), subject)) {
        sim_fail(w, "c%u: 503 for %s on %s", s->index, subject, text);
        return;
    }
    const char *wanted = w->subjects.literal[pub->subject];
    size_t total = 32 + strlen(wanted);
    size_t len = (size_t)snprintf(expected, sizeof(expected), "HMSG %s %s%u %zu %zu\r\n", subject,
                                  s->client.sid_prefix, heard->sid, total, total);
    size_t body =
        (size_t)snprintf(text, sizeof(text), "NATS/1.0 503\r\nNats-Subject: %s\r\n\r\n", wanted);
    if (!rb_slice_equal(heard->line, rb_slice_of(expected, len)) ||
        !rb_slice_equal(heard->payload, rb_slice_of(text, body))) {
        sim_fail(w, "c%u: malformed 503 for %s", s->index, wanted);
    }
    w->totals->refusals++;
    if (++pub->refused_count > 1 || pub->delivered_count > 0) {
        sim_fail(w, "c%u: %s refused %u times, delivered %u times", s->index, subject,
                 pub->refused_count, pub->delivered_count);
    }
}

/** Line and payload must be what the publication says (rule 2). */
static void compare_message(struct sim_session *s, const struct sim_op *heard,
                            const struct sim_publication *pub)
{
    struct sim_world *w = s->world;
    char expected[2 * SIM_TEXT_MAX];
    const char *reply = pub->reply ? SIM_TEXT("id.%u.%u ", pub->publisher, pub->number) : "";
    const char *subject = w->subjects.literal[pub->subject];
    uint32_t total = sim_fill_payload(pub, w->scratch);
    struct rb_slice payload = rb_slice_of(w->scratch, total);
    size_t len;
    if (pub->header_len > 0 && s->headers) {
        len = (size_t)snprintf(expected, sizeof(expected), "HMSG %s %s%u %s%u %u\r\n", subject,
                               s->client.sid_prefix, heard->sid, reply, pub->header_len, total);
    } else {
        payload = rb_slice_of(w->scratch + pub->header_len, pub->body_len);
        len = (size_t)snprintf(expected, sizeof(expected), "MSG %s %s%u %s%u\r\n", subject,
                               s->client.sid_prefix, heard->sid, reply, pub->body_len);
    }
    if (!rb_slice_equal(heard->line, rb_slice_of(expected, len))) {
        sim_fail(w, "c%u: heard %.*s for %s", s->index, (int)heard->line.len - 2,
                 (const char *)heard->line.ptr, expected);
    } else if (!rb_slice_equal(heard->payload, payload)) {
        sim_fail(w, "c%u: payload of c%u #%u is not what was published", s->index, pub->publisher,
                 pub->number);
    }
}

static bool sub_matches(const struct sim_session *s, const struct sim_subscription *sub,
                        uint32_t subject)
{
    return sub->pattern != SIM_PATTERN_INBOX && s->world->subjects.match[sub->pattern][subject];
}

/** Order, doubles, ended subscriptions, limits, echo. */
static void check_delivery(struct sim_session *s, struct sim_subscription *sub,
                           struct sim_publication *pub)
{
    struct sim_world *w = s->world;
    uint32_t sid = (uint32_t)(sub - s->subs) + 1;
    sub->last = sim_grow(sub->last, &sub->last_cap, w->session_count, sizeof(*sub->last));
    if (!sub_matches(s, sub, pub->subject)) {
        sim_fail(w, "c%u sid %u: got %s, which its pattern does not match", s->index, sid,
                 w->subjects.literal[pub->subject]);
    } else if (sub->ended_confirmed) {
        sim_fail(w, "c%u sid %u: got c%u #%u after its UNSUB was confirmed", s->index, sid,
                 pub->publisher, pub->number);
    } else if (sub->max_confirmed && sub->delivered >= sub->max) {
        sim_fail(w, "c%u sid %u: delivery %u, more than max %u", s->index, sid, sub->delivered + 1,
                 sub->max);
    } else if (!s->echo && pub->publisher == s->index) {
        sim_fail(w, "c%u sid %u: got its own #%u without echo", s->index, sid, pub->number);
    } else if (pub->number <= sub->last[pub->publisher] && sub->queue == SIM_PLAIN) {
        sim_fail(w, "c%u sid %u: got c%u #%u after #%u", s->index, sid, pub->publisher, pub->number,
                 sub->last[pub->publisher]);
    } else if (pub->refused_count > 0) {
        sim_fail(w, "c%u sid %u: got c%u #%u, which was refused", s->index, sid, pub->publisher,
                 pub->number);
    } else if (sub->queue != SIM_PLAIN && ++pub->queue_count[sub->queue] > 1) {
        sim_fail(w, "c%u sid %u: c%u #%u came twice in queue %s", s->index, sid, pub->publisher,
                 pub->number, sim_queue_names[sub->queue]);
    }
    if (sub->queue != SIM_PLAIN && pub->number < sub->last[pub->publisher]) {
        w->group_disordered[sub->queue] = true; /* allowed when a member went; known when quiet */
    } else {
        sub->last[pub->publisher] = pub->number;
    }
    sub->delivered++;
    sub->got = sim_grow(sub->got, &sub->got_cap, sub->got_count + 1, sizeof(*sub->got));
    sub->got[sub->got_count++] = (uint32_t)(pub - w->pubs);
    pub->delivered_count++;
    w->totals->deliveries++;
}

void sim_hear_message(struct sim_session *s, const struct sim_op *heard)
{
    struct sim_world *w = s->world;
    uint32_t publisher = UINT32_MAX, number = 0;
    if (strncmp(heard->subject, "id.", 3) == 0) {
        hear_no_responders(s, heard);
        return;
    }
    if (heard->reply_to[0] != '\0') {
        if (!parse_identity(heard->reply_to, &publisher, &number)) {
            publisher = UINT32_MAX;
        }
    } else if (heard->total_len - heard->header_len >= 8) {
        memcpy(&publisher, heard->payload.ptr + heard->header_len, 4);
        memcpy(&number, heard->payload.ptr + heard->header_len + 4, 4);
    }
    struct sim_publication *pub = find_publication(w, publisher, number);
    struct sim_subscription *sub = find_sub(s, heard->sid);
    if (pub == NULL || sub == NULL) {
        sim_fail(w, "c%u: message nobody published, or for no sid: %.*s", s->index,
                 (int)heard->line.len - 2, (const char *)heard->line.ptr);
        return;
    }
    sim_trace(w, "    c%u #%u", publisher, number);
    compare_message(s, heard, pub);
    check_delivery(s, sub, pub);
}
