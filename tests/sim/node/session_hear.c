/* session_hear.c - messages that a client hears, byte by byte against the publications of the
 * seed. */
#include "world.h"

#include <stdio.h>
#include <string.h>

static bool read_number(struct rb_slice text, uint32_t *ret_value)
{
    uint32_t value = 0;
    if (text.len == 0 || text.len > 9) {
        return false;
    }
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] < '0' || text.ptr[i] > '9') {
            return false;
        }
        value = value * 10 + (uint32_t)(text.ptr[i] - '0');
    }
    *ret_value = value;
    return true;
}

/** Splits at single blanks; 0 when there are more than `cap` words. */
static uint32_t split_words(struct rb_slice line, struct rb_slice *words, uint32_t cap)
{
    uint32_t count = 0;
    const uint8_t *at = line.ptr, *end = line.ptr + line.len - 2; /* CRLF */
    while (count < cap) {
        const uint8_t *blank = memchr(at, ' ', (size_t)(end - at));
        words[count++] = rb_slice_of(at, (size_t)((blank == NULL ? end : blank) - at));
        if (blank == NULL) {
            return count;
        }
        at = blank + 1;
    }
    return 0;
}

bool sim_parse_message(struct rb_slice line, struct sim_heard *heard)
{
    struct rb_slice words[6];
    uint32_t count = split_words(line, words, 6);
    *heard = (struct sim_heard){ .line = line, .header = line.ptr[0] == 'H' };
    uint32_t sizes = heard->header ? 2 : 1;
    if (count != 3 + sizes && count != 4 + sizes) {
        return false;
    }
    heard->subject = words[1];
    heard->sid = words[2];
    if (count == 4 + sizes) {
        heard->reply = words[3];
    }
    return (!heard->header || read_number(words[count - 2], &heard->header_len)) &&
           read_number(words[count - 1], &heard->total_len) &&
           heard->header_len <= heard->total_len;
}

/** "id.P.N" */
static bool parse_identity(struct rb_slice text, uint32_t *ret_publisher, uint32_t *ret_number)
{
    if (!rb_slice_starts(text, RB_S("id."))) {
        return false;
    }
    const uint8_t *begin = text.ptr + 3, *end = text.ptr + text.len;
    const uint8_t *dot = memchr(begin, '.', (size_t)(end - begin));
    return dot != NULL && read_number(rb_slice_of(begin, (size_t)(dot - begin)), ret_publisher) &&
           read_number(rb_slice_of(dot + 1, (size_t)(end - dot - 1)), ret_number);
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

static struct sim_subscription *find_sub(struct sim_session *s, struct rb_slice sid)
{
    struct rb_slice prefix = rb_slice_text(s->sid_prefix);
    uint32_t number;
    if (!rb_slice_starts(sid, prefix) ||
        !read_number(rb_slice_of(sid.ptr + prefix.len, sid.len - prefix.len), &number) ||
        number == 0 || number > s->sub_count) {
        return NULL;
    }
    return &s->subs[number - 1];
}

/** The reply that says nobody was there. */
static void hear_no_responders(struct sim_session *s, const struct sim_heard *heard)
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
    size_t len = (size_t)snprintf(expected, sizeof(expected), "HMSG %s %.*s %zu %zu\r\n", subject,
                                  RB_S_ARG(heard->sid), total, total);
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
static void compare_message(struct sim_session *s, const struct sim_heard *heard,
                            const struct sim_publication *pub)
{
    struct sim_world *w = s->world;
    char expected[2 * SIM_TEXT_MAX], reply[40];
    const char *subject = w->subjects.literal[pub->subject];
    uint32_t total = sim_fill_payload(pub, w->scratch);
    struct rb_slice payload = rb_slice_of(w->scratch, total);
    size_t len;
    sim_format_reply(pub, reply);
    if (pub->header_len > 0 && s->headers) {
        len = (size_t)snprintf(expected, sizeof(expected), "HMSG %s %.*s %s%u %u\r\n", subject,
                               RB_S_ARG(heard->sid), reply, pub->header_len, total);
    } else {
        payload = rb_slice_of(w->scratch + pub->header_len, pub->body_len);
        len = (size_t)snprintf(expected, sizeof(expected), "MSG %s %.*s %s%u\r\n", subject,
                               RB_S_ARG(heard->sid), reply, pub->body_len);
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

void sim_hear_message(struct sim_session *s, const struct sim_heard *heard)
{
    struct sim_world *w = s->world;
    uint32_t publisher = UINT32_MAX, number = 0;
    if (rb_slice_starts(heard->subject, RB_S("id."))) {
        hear_no_responders(s, heard);
        return;
    }
    if (heard->reply.ptr != NULL) {
        if (!parse_identity(heard->reply, &publisher, &number)) {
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
    sim_trace(w, "c%u hears %.*s (c%u #%u)", s->index, (int)heard->line.len - 2,
              (const char *)heard->line.ptr, publisher, number);
    compare_message(s, heard, pub);
    check_delivery(s, sub, pub);
}
