/* acct_answer.c - answers of the server to a session of the simulation of accounts, judged by the
 * model. */
#include "acct.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum certainty { NEVER, MAYBE, SURE };

/** allow_responses: may `pub` go to a reply subject that a message brought? */
static enum certainty may_answer(const struct acct_session *s, const struct acct_pub *pub,
                                 const struct acct_perms *perms, bool stable)
{
    if (!perms->responses || pub->answer == UINT32_MAX) {
        return NEVER;
    }
    const struct acct_answer *answer = &s->answers[pub->answer];
    int64_t max = perms->responses_max, ttl_ns = perms->responses_ttl_ns;
    uint64_t now_ns = s->w->now_ns;
    if (pub->other_login) { /* another identity heard the request, and this one may not answer */
        return pub->answer_settled ? NEVER : MAYBE;
    }
    if (!stable || answer->pub < acct_of(s->w)->reload_pub) {
        return MAYBE;
    }
    if ((max < 0 || pub->use_number <= max) &&
        (ttl_ns < 0 || now_ns < answer->first_said_ns + (uint64_t)ttl_ns)) {
        return SURE;
    }
    bool spent = max >= 0 && pub->use_number > max * pub->answer_copies;
    bool late = ttl_ns >= 0 && pub->said_ns > answer->heard_ns + (uint64_t)ttl_ns;
    return pub->answer_settled && (spent || late) ? NEVER : MAYBE;
}

/** True if the publication can have ended so; `text`: the refusal that was heard, NULL: none. */
static bool pub_possible(const struct acct_session *s, const struct acct_pub *pub, const char *text)
{
    struct acct_world *a = acct_of(s->w);
    for (uint32_t p = pub->policy_first; p <= a->policy_new; p++) {
        struct acct_verdict verdict = acct_session_judge(s, pub->login, p);
        struct acct_choices choices = { 0 };
        if (!verdict.accepted) {
            continue;
        }
        do {
            static struct acct_points points;
            char violation[2 * ACCT_TEXT];
            acct_spread(&a->policies[p], verdict.account, pub->subject, true, &choices, &points);
            const char *subject = points.at[0].subject;
            bool permitted = acct_may_publish(verdict.perms, subject);
            enum certainty answer =
                permitted ? NEVER
                          : may_answer(s, pub, verdict.perms, pub->policy_first == a->policy_new);
            snprintf(violation, sizeof(violation), "Permissions Violation for Publish to \"%s\"",
                     subject);
            if (text == NULL ? permitted || answer != NEVER
                             : !permitted && answer != SURE && strcmp(text, violation) == 0) {
                return true;
            }
        } while (acct_choices_next(&choices));
    }
    return false;
}

static uint32_t count_live(const struct acct_session *s)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < s->sub_count; i++) {
        count += s->subs[i].state == ACCT_LIVE;
    }
    return count;
}

static bool sub_possible(const struct acct_session *s, const struct acct_sub *sub,
                         uint32_t policy_first, const char *text)
{
    struct acct_world *a = acct_of(s->w);
    char violation[2 * ACCT_TEXT];
    const char *queue = acct_queue_name(sub->queue);
    snprintf(violation, sizeof(violation), "Permissions Violation for Subscription to \"%s\"%s%s%s",
             sub->pattern, sub->queue == ACCT_PLAIN ? "" : " using queue \"", queue,
             sub->queue == ACCT_PLAIN ? "" : "\"");
    for (uint32_t p = policy_first; p <= a->policy_new; p++) {
        struct acct_verdict verdict = acct_session_judge(s, sub->login, p);
        if (!verdict.accepted) {
            continue;
        }
        int64_t max = a->max_subs[verdict.account];
        bool full = max >= 0 && count_live(s) >= max;
        bool unsure = policy_first != a->policy_new; /* others may have been removed meanwhile */
        bool allowed = acct_may_subscribe(verdict.perms, sub->pattern, queue);
        if (text == NULL ? allowed && !full
                         : ((full || (unsure && max >= 0)) &&
                            strcmp(text, "maximum subscriptions exceeded") == 0) ||
                               (!allowed && strcmp(text, violation) == 0)) {
            return true;
        }
        if (text == NULL && unsure && allowed) {
            return true;
        }
    }
    return false;
}

static void confirm_answer(struct sim_world *w, const struct acct_pub *pub)
{
    if (pub->leg != UINT32_MAX) {
        struct acct_leg *leg = &acct_of(w)->legs[pub->leg];
        leg->pending--;
        leg->confirmed += !pub->denied && pub->account == leg->chains[0].at[0];
        leg->right_account = leg->confirmed > 0;
        leg->active_ns = w->now_ns;
    }
}

/** Whose account it was said in, where that is sure. */
static uint32_t account_then(const struct acct_session *s, const struct acct_pub *pub)
{
    struct acct_world *a = acct_of(s->w);
    struct acct_verdict verdict = acct_session_judge(s, pub->login, a->policy_new);
    return pub->policy_first == a->policy_new && verdict.accepted ? verdict.account : UINT32_MAX;
}

/** An operation was carried out, or refused with `text`. False: that cannot be. */
static bool resolve(struct acct_session *s, const struct acct_expect *e, const char *text)
{
    struct sim_world *w = s->w;
    struct acct_world *a = acct_of(w);
    switch (e->op) {
    case ACCT_OP_PUB: {
        struct acct_pub *pub = &a->pubs[e->index];
        if (!pub_possible(s, pub, text)) {
            sim_fail(w, "c%u: PUB %s (#%u) was %s", s->index, pub->subject, pub->number,
                     text == NULL ? "not refused" : text);
            return false;
        }
        pub->confirmed = true;
        pub->denied = text != NULL;
        pub->policy_last = a->policy_new;
        pub->account = account_then(s, pub);
        s->w->totals->denied_pubs += pub->denied;
        confirm_answer(w, pub);
        return true;
    }
    case ACCT_OP_SUB: {
        struct acct_sub *sub = &s->subs[e->index];
        if (!sub_possible(s, sub, e->policy_first, text)) {
            sim_fail(w, "c%u: SUB %s %s (sid %u) was %s", s->index, sub->pattern,
                     acct_queue_name(sub->queue), e->index + 1,
                     text == NULL ? "not refused" : text);
            return false;
        }
        if (sub->state == ACCT_ASKED) {
            sub->state = text == NULL ? ACCT_LIVE : ACCT_REFUSED;
            sub->established = ++a->stamp;
        }
        s->w->totals->denied_subs += text != NULL;
        return true;
    }
    case ACCT_OP_UNSUB:
        if (text == NULL && !e->limit && s->subs[e->index].state <= ACCT_LIVE) {
            s->subs[e->index].state = ACCT_ENDED;
        }
        if (text == NULL && e->limit) {
            s->subs[e->index].max_confirmed = true;
            acct_sub_count_down(&s->subs[e->index]);
        }
        return text == NULL;
    case ACCT_OP_CONNECT:
        if (text != NULL) {
            return false;
        }
        for (uint32_t i = 0; i < s->sub_count; i++) { /* those that came before it */
            if (s->subs[i].login < e->index && s->subs[i].state == ACCT_LIVE) {
                s->subs[i].state = ACCT_ENDED;
            }
        }
        s->connect_confirmed = e->index == s->login;
        s->login_confirmed = e->index;
        s->login_last = a->policy_new;
        return true;
    case ACCT_OP_PING:
        return false;
    }
    return false;
}

static struct acct_expect *next_expect(struct acct_session *s)
{
    return s->expect_head < s->expect_count ? &s->expects[s->expect_head] : NULL;
}

void acct_hear_pong(struct acct_session *s)
{
    for (struct acct_expect *e; (e = next_expect(s)) != NULL; s->expect_head++) {
        if (e->op == ACCT_OP_PING) {
            s->bound = true;
            s->expect_head++;
            return;
        }
        if (e->verbose || !resolve(s, e, NULL)) {
            break;
        }
    }
    sim_fail(s->w, "c%u: PONG out of order", s->index);
}

void acct_hear_ok(struct acct_session *s)
{
    struct acct_expect *e = next_expect(s);
    if (e == NULL || e->op == ACCT_OP_PING || !e->verbose || !resolve(s, e, NULL)) {
        sim_fail(s->w, "c%u: +OK out of order", s->index);
        return;
    }
    s->bound = true;
    s->expect_head++;
}

/** A refusal of an operation, of the first that it can mean. */
static bool refuse_op(struct acct_session *s, const char *text)
{
    struct acct_world *a = acct_of(s->w);
    char wanted[2 * ACCT_TEXT];
    for (struct acct_expect *e; (e = next_expect(s)) != NULL; s->expect_head++) {
        bool fits = false;
        if (e->op == ACCT_OP_PUB &&
            strncmp(text, "Permissions Violation for Publish to", 36) == 0) {
            const struct acct_pub *pub = &a->pubs[e->index];
            fits = pub_possible(s, pub, text);
        } else if (e->op == ACCT_OP_SUB) {
            const struct acct_sub *sub = &s->subs[e->index];
            snprintf(wanted, sizeof(wanted), "Subscription to \"%s\"", sub->pattern);
            fits = sub_possible(s, sub, e->policy_first, text);
        }
        if (fits) {
            /* may the operation have gone well instead, and a later one mean this? then both look
             * the same */
            bool ok = resolve(s, e, text);
            s->expect_head++;
            return ok;
        }
        if (e->op == ACCT_OP_PING || e->verbose || !resolve(s, e, NULL)) {
            return false;
        }
    }
    return false;
}

/** The number behind the session's prefix; 0: not its own. */
static uint32_t read_sid(const struct acct_session *s, const char *text)
{
    size_t len = strlen(s->client.sid_prefix);
    return strncmp(text, s->client.sid_prefix, len) == 0 ? (uint32_t)atoi(text + len) : 0;
}

/** "... (sid "N")": a reload took it away. */
static bool hear_removed(struct acct_session *s, const char *text)
{
    struct sim_world *w = s->w;
    struct acct_world *a = acct_of(w);
    char wanted[2 * ACCT_TEXT];
    const char *tail = strstr(text, " (sid \"");
    uint32_t sid = tail == NULL ? 0 : read_sid(s, tail + 7);
    if (sid == 0 || sid > s->sub_count) {
        return false;
    }
    struct acct_sub *sub = &s->subs[sid - 1];
    const char *queue = acct_queue_name(sub->queue);
    snprintf(wanted, sizeof(wanted),
             "Permissions Violation for Subscription to \"%s\"%s%s%s (sid \"%s%u\")", sub->pattern,
             sub->queue == ACCT_PLAIN ? "" : " using queue \"", queue,
             sub->queue == ACCT_PLAIN ? "" : "\"", s->client.sid_prefix, sid);
    bool may = false;
    for (uint32_t p = sub->policy_first + 1; p <= a->policy_new; p++) {
        struct acct_verdict verdict = acct_session_judge(s, sub->login, p);
        may = may || (verdict.accepted && !acct_may_subscribe(verdict.perms, sub->pattern, queue));
    }
    if (!may || sub->state > ACCT_LIVE || strcmp(text, wanted) != 0) {
        sim_fail(w, "c%u: %s", s->index, text);
        return true;
    }
    sub->state = ACCT_REMOVED;
    a->group_unstable |= sub->queue != ACCT_PLAIN;
    return true;
}

static bool conns_full(const struct acct_session *s)
{
    struct acct_world *a = acct_of(s->w);
    for (uint32_t i = 0; i < ACCT_MAX; i++) {
        if (a->max_conns[i] >= 0 && acct_may_be_member(s, i) &&
            acct_members_most(a, i) > a->max_conns[i]) {
            return true;
        }
    }
    return false;
}

/** Some account that it may be in takes no payload as long as one that is not answered yet. */
static bool said_too_much(const struct acct_session *s)
{
    struct acct_world *a = acct_of(s->w);
    for (uint32_t i = s->expect_head; i < s->expect_count; i++) {
        const struct acct_expect *e = &s->expects[i];
        const struct acct_pub *pub = &a->pubs[e->index];
        for (uint32_t j = 0; e->op == ACCT_OP_PUB && j < ACCT_MAX; j++) {
            if (a->max_payload[j] >= 0 && acct_may_be_member(s, j) &&
                pub->header_len + pub->body_len > (uint64_t)a->max_payload[j]) {
                return true;
            }
        }
    }
    return false;
}

void acct_hear_error(struct acct_session *s, struct rb_slice line)
{
    struct sim_world *w = s->w;
    char text[1024];
    size_t len = line.len - 5 - 4; /* -ERR 'text'CRLF */
    if (len >= sizeof(text) || line.ptr[line.len - 3] != '\'') {
        sim_fail(w, "c%u: malformed -ERR", s->index);
        return;
    }
    memcpy(text, line.ptr + 6, len);
    text[len] = '\0';
    uint32_t doom = strcmp(text, "Authorization Violation") == 0 ? ACCT_DOOM_AUTH
                    : strcmp(text, "maximum account active connections exceeded") == 0
                        ? ACCT_DOOM_CONNS
                    : strcmp(text, "Maximum Payload Violation") == 0 ? ACCT_DOOM_PAYLOAD
                    : strcmp(text, "Authentication Timeout") == 0    ? ACCT_DOOM_TIMEOUT
                                                                     : 0;
    if (doom == ACCT_DOOM_PAYLOAD && said_too_much(s)) {
        s->doom |= doom;
    }
    if (doom == ACCT_DOOM_TIMEOUT && !s->bound) {
        s->doom |= doom;
    }
    if (doom != 0) {
        if ((s->doom & doom) == 0 || (doom == ACCT_DOOM_CONNS && !conns_full(s))) {
            sim_fail(w, "c%u: -ERR '%s' for nothing", s->index, text);
        }
        s->w->totals->refused_logins += doom != ACCT_DOOM_PAYLOAD;
        s->heard_doom = true;
        return;
    }
    if (strstr(text, " (sid \"") != NULL && hear_removed(s, text)) {
        return;
    }
    if (!refuse_op(s, text)) {
        sim_fail(w, "c%u: unexpected -ERR '%s'", s->index, text);
    }
}

void acct_hear_info(struct acct_session *s, struct rb_slice line)
{
    char *text = (char *)s->w->scratch;
    memcpy(text, line.ptr, line.len);
    text[line.len] = '\0';
    char *nonce = strstr(text, "\"nonce\":\"");
    if (!s->heard_info && nonce != NULL) {
        snprintf(s->nonce, sizeof(s->nonce), "%.*s", (int)strcspn(nonce + 9, "\""), nonce + 9);
    }
    char *account = strstr(text, "\"remote_account\":\"");
    if (account != NULL) {
        bool possible = false;
        account += 18;
        account[strcspn(account, "\"")] = '\0';
        for (uint32_t i = 0; i < ACCT_MAX; i++) {
            possible =
                possible || (strcmp(account, acct_names[i]) == 0 && acct_may_be_member(s, i));
        }
        if (!possible) {
            sim_fail(s->w, "c%u: INFO speaks of account %s", s->index, account);
        }
    }
    s->heard_info = true;
}
