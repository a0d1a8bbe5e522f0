/* acct_session.c - sessions with credentials: operations, and the stream of answers.
 *
 * 1. Operations are answered in their order; an operation without an answer was carried out once a
 *    later one was answered. Which answers are possible follows from the policies that may have
 *    been in force meanwhile.
 * 2. A session that did something it must not, or that a reload sends away, has a doom: the last
 *    words that it may hear.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "acct.h"

/* ---- saying ---- */

static void expect(struct acct_session *s, enum acct_op op, uint32_t index)
{
    s->expects = sim_grow(s->expects, &s->expect_cap, s->expect_count + 1, sizeof(*s->expects));
    s->expects[s->expect_count++] = (struct acct_expect){
        .op = op, .verbose = s->verbose, .index = index, .policy_first = acct_of(s->w)->policy_done
    };
}

struct acct_verdict acct_session_judge(const struct acct_session *s, uint32_t login, uint32_t p)
{
    return acct_judge(&acct_of(s->w)->policies[p], &s->logins[login]);
}

bool acct_may_be_member(const struct acct_session *s, uint32_t account)
{
    const struct acct_world *a = acct_of(s->w);
    for (uint32_t login = s->login_floor; login <= s->login; login++) {
        for (uint32_t p = a->floor; p <= a->policy_new; p++) {
            struct acct_verdict verdict = acct_session_judge(s, login, p);
            if (verdict.accepted && verdict.account == account) {
                return true;
            }
        }
    }
    return false;
}

/** Some policy that may be in force refuses the session. */
static void doom_refused(struct acct_session *s)
{
    struct acct_world *a = acct_of(s->w);
    bool refused = false, accepted = false;
    for (uint32_t p = a->policy_done; p <= a->policy_new; p++) {
        bool ok = acct_session_judge(s, s->login, p).accepted;
        refused = refused || !ok;
        accepted = accepted || ok;
    }
    if (refused) {
        s->doom |= ACCT_DOOM_AUTH;
        s->must_die = s->must_die || !accepted;
    }
    if (!acct_same_identity(
            &a->policies[a->policy_done], acct_session_judge(s, s->login, a->policy_done),
            &a->policies[a->policy_new], acct_session_judge(s, s->login, a->policy_new))) {
        s->doom |= ACCT_DOOM_AUTH | ACCT_DOOM_SILENT; /* accepted, then sent away by the reload */
    }
}

static void write_creds(struct acct_session *s, const struct acct_creds *creds, char *out,
                        size_t cap)
{
    struct acct_world *a = acct_of(s->w);
    char secret[32], sig[RB_NKEY_SIGNATURE_LEN + 1];
    uint8_t signature[RB_NKEY_SIGNATURE_BYTES];

    acct_secret_text(creds->secret, secret);
    out[0] = '\0';
    switch (creds->proof) {
    case ACCT_NOTHING:
        break;
    case ACCT_USER:
        snprintf(out, cap, ",\"user\":\"u%u\",\"pass\":\"%s\"", creds->user, secret);
        break;
    case ACCT_TOKEN:
        snprintf(out, cap, ",\"auth_token\":\"%s\"", secret);
        break;
    case ACCT_NKEY:
        if (rb_nkey_sign(&a->keys[creds->user % ACCT_NKEYS],
                         rb_slice_text(creds->secret == 0 ? s->nonce : "other"),
                         signature) != RB_OK) {
            abort();
        }
        rb_nkey_encode_signature(signature, sig);
        snprintf(out, cap, ",\"nkey\":\"%s\",\"sig\":\"%s\"", a->key_text[creds->user % ACCT_NKEYS],
                 sig);
        break;
    }
}

static void end_sub(struct acct_session *s, struct acct_sub *sub)
{
    if (sub->state <= ACCT_LIVE) {
        sub->ending = true;
        acct_of(s->w)->group_unstable |= sub->queue != ACCT_PLAIN;
    }
}

/**
 * A repeated CONNECT adds its credentials to the earlier ones: a key counts first, then a
 * user, then a token.
 */
static bool counts_again(const struct acct_session *s, const struct acct_creds *creds)
{
    enum acct_proof before = s->logins[s->login].proof;
    return creds->proof == ACCT_NKEY || (creds->proof == ACCT_USER && before != ACCT_NKEY) ||
           (creds->proof == ACCT_TOKEN && before == ACCT_TOKEN);
}

void acct_session_connect(struct acct_session *s, const struct acct_creds *creds)
{
    struct sim_world *w = s->w;
    struct acct_world *a = acct_of(w);
    char proof[256];
    bool first = !s->connect_sent;
    if (s->login + 1 == ACCT_LOGINS) {
        return;
    }
    bool judged = first || counts_again(s, creds);
    s->logins[s->login + 1] = judged ? *creds : s->logins[s->login];
    s->login++;
    if (first) {
        s->verbose = a->explicit_answers || sim_chance(w, 200);
        s->echo = !sim_chance(w, 250);
        s->headers = sim_chance(w, 700);
        s->no_responders = s->headers && sim_chance(w, 600);
        s->protocol = sim_below(w, 2);
    }
    s->judged[s->login] = judged;
    for (uint32_t i = 0; i < s->sub_count; i++) {
        if (first && a->policies[0].login == ACCT_OPEN) {
            s->subs[i].login = s->login; /* nobody before, nobody now: they stay */
        } else {
            end_sub(s, &s->subs[i]);
        }
    }
    write_creds(s, creds, proof, sizeof(proof));
    s->connect_sent = s->spoke = true;
    s->connect_confirmed = false;
    s->login_first = a->policy_done;
    sim_client_say(&s->client,
                   "CONNECT {\"verbose\":%s,\"pedantic\":false,\"echo\":%s,\"headers\":%s,"
                   "\"no_responders\":%s,\"protocol\":%u%s}\r\n",
                   sim_json_bool(s->verbose), sim_json_bool(s->echo), sim_json_bool(s->headers),
                   sim_json_bool(s->no_responders), s->protocol, proof);
    expect(s, ACCT_OP_CONNECT, s->login);
    doom_refused(s);
    for (uint32_t p = a->policy_done; p <= a->policy_new; p++) {
        struct acct_verdict verdict = acct_session_judge(s, s->login, p);
        if (verdict.accepted && a->max_conns[verdict.account] >= 0) {
            s->doom |= ACCT_DOOM_CONNS;
        }
    }
    if (a->policy_done != a->policy_new ||
        w->lazy_work) { /* a verdict that a reload overtakes is a refusal */
        s->doom |= ACCT_DOOM_AUTH;
    }
}

/** Says something other than CONNECT first. */
static void speak(struct acct_session *s)
{
    s->spoke = true;
    if (!s->connect_sent && !s->connect_confirmed) {
        struct acct_world *a = acct_of(s->w);
        doom_refused(s);
        for (uint32_t p = a->policy_done; p <= a->policy_new; p++) {
            struct acct_verdict verdict = acct_session_judge(s, s->login, p);
            if (verdict.accepted && a->max_conns[verdict.account] >= 0) {
                s->doom |= ACCT_DOOM_CONNS;
            }
        }
    }
}

const char *acct_queue_name(uint32_t queue)
{
    return queue == ACCT_PLAIN ? "" : acct_queues[queue];
}

void acct_session_sub(struct acct_session *s, const char *pattern, uint32_t queue)
{
    speak(s);
    s->subs = sim_grow(s->subs, &s->sub_cap, s->sub_count + 1, sizeof(*s->subs));
    struct acct_sub *sub = &s->subs[s->sub_count++];
    snprintf(sub->pattern, ACCT_TEXT, "%s", pattern);
    sub->queue = queue;
    sub->login = s->login;
    sub->policy_first = acct_of(s->w)->policy_done;
    sim_client_subscribe(&s->client, pattern, acct_queue_name(queue), s->sub_count);
    expect(s, ACCT_OP_SUB, s->sub_count - 1);
}

void acct_session_unsub(struct acct_session *s, uint32_t index, uint32_t max)
{
    struct acct_sub *sub = &s->subs[index];
    speak(s);
    if (max > 0) {
        sub->max = max;
        acct_of(s->w)->group_unstable |= sub->queue != ACCT_PLAIN;
    } else {
        end_sub(s, sub);
    }
    sim_client_unsubscribe(&s->client, index + 1, max);
    expect(s, ACCT_OP_UNSUB, index);
    s->expects[s->expect_count - 1].limit = max > 0;
}

void acct_session_ping(struct acct_session *s)
{
    speak(s);
    sim_client_say(&s->client, "PING\r\n");
    expect(s, ACCT_OP_PING, 0);
}

uint32_t acct_fill(const struct acct_pub *pub, uint8_t *out)
{
    uint32_t at = 0;
    if (pub->header_len > 0) {
        at = (uint32_t)sprintf((char *)out, "NATS/1.0\r\nFill: %08u\r\n\r\n", pub->number);
    }
    uint64_t state = ((uint64_t)pub->session << 32 | pub->number) * 0x9e3779b97f4a7c15u | 1;
    for (uint32_t i = 0; i < pub->body_len; i++) {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        out[at + i] = (uint8_t)state;
    }
    if (pub->body_len >= 8) {
        memcpy(out + at, &pub->session, 4);
        memcpy(out + at + 4, &pub->number, 4);
    }
    return at + pub->body_len;
}

struct acct_answer *acct_find_answer(struct acct_session *s, const char *subject)
{
    for (uint32_t i = 0; i < s->answer_count; i++) {
        if (strcmp(s->answers[i].reply, subject) == 0) {
            return &s->answers[i];
        }
    }
    return NULL;
}

uint32_t acct_session_pub(struct acct_session *s, const char *subject, const char *reply,
                          uint32_t leg, uint32_t body_len, bool header)
{
    struct sim_world *w = s->w;
    struct acct_world *a = acct_of(w);
    speak(s);
    a->pubs = sim_grow(a->pubs, &a->pub_cap, a->pub_count + 1, sizeof(*a->pubs));
    s->pubs = sim_grow(s->pubs, &s->pub_cap, s->pub_count + 1, sizeof(*s->pubs));
    uint32_t index = a->pub_count++;
    s->pubs[s->pub_count++] = index;
    struct acct_pub *pub = &a->pubs[index];
    *pub = (struct acct_pub){ .session = s->index,
                              .number = s->pub_count,
                              .body_len = body_len,
                              .header_len = header && s->headers ? 28 : 0,
                              .policy_first = a->policy_done,
                              .policy_last = UINT32_MAX,
                              .account = UINT32_MAX,
                              .stamp = ++a->stamp,
                              .said_ns = w->now_ns,
                              .leg = leg,
                              .answer = UINT32_MAX,
                              .silent = !s->echo,
                              .login = s->login };
    snprintf(pub->subject, ACCT_TEXT, "%s", subject);
    snprintf(pub->reply, sizeof(pub->reply), "%s", reply);
    struct acct_answer *answer = acct_find_answer(s, subject);
    if (answer != NULL) {
        pub->answer = (uint32_t)(answer - s->answers);
        pub->use_number = ++answer->uses;
        pub->answer_copies = answer->copies;
        pub->answer_settled = answer->pub < a->epoch_pub;
        for (uint32_t i = answer->login + 1; i <= s->login; i++) {
            pub->other_login = pub->other_login || s->judged[i];
        }
    }
    if (leg != UINT32_MAX) {
        a->legs[leg].said++;
        a->legs[leg].pending++;
        a->legs[leg].ended |= body_len == 0;
    }
    uint32_t total = acct_fill(pub, w->scratch);
    sim_client_publish(&s->client, subject, reply, pub->header_len, rb_slice_of(w->scratch, total));
    expect(s, ACCT_OP_PUB, index);
    for (uint32_t p = a->policy_done; p <= a->policy_new; p++) {
        struct acct_verdict verdict = acct_session_judge(s, s->login, p);
        if (verdict.accepted && a->max_payload[verdict.account] >= 0 &&
            total > (uint64_t)a->max_payload[verdict.account]) {
            s->doom |= ACCT_DOOM_PAYLOAD;
            s->must_die = s->must_die || (a->policy_done == a->policy_new && s->connect_sent);
        }
    }
    w->totals->publications++;
    return index;
}

/* ---- the stream ---- */

static void hear(struct sim_client *client, const struct sim_op *op)
{
    struct acct_session *s = client->owner;
    if (op->kind == SIM_OP_MSG) {
        acct_hear_message(s, op);
    } else if (op->kind == SIM_OP_INFO) {
        acct_hear_info(s, op->line);
    } else if (op->kind == SIM_OP_OK) {
        acct_hear_ok(s);
    } else if (op->kind == SIM_OP_PONG) {
        acct_hear_pong(s);
    } else if (op->kind == SIM_OP_ERR) {
        acct_hear_error(s, op->line);
    }
}

struct acct_session *acct_session_open(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    struct acct_session *s = calloc(1, sizeof(*s));
    a->sessions =
        sim_grow(a->sessions, &a->session_cap, a->session_count + 1, sizeof(*a->sessions));
    s->w = w;
    s->index = a->session_count;
    a->sessions[a->session_count++] = s;
    s->login_first = a->policy_done;
    s->client = (struct sim_client){ .hear = hear, .owner = s };
    if (!sim_dial(w, &s->client)) {
        return s;
    }
    s->verbose = s->echo = true;
    snprintf(s->client.sid_prefix, sizeof(s->client.sid_prefix), "%s",
             sim_chance(w, 700)   ? ""
             : sim_chance(w, 500) ? "s"
                                  : "a-sid-that-is-long-");
    for (uint32_t p = a->policy_done; p <= a->policy_new; p++) {
        if (a->policies[p].login == ACCT_OPEN && a->max_conns[0] >= 0) {
            s->doom |= ACCT_DOOM_CONNS; /* an open connection belongs to "$G" before CONNECT */
        }
    }
    return s;
}

void acct_check_end(struct acct_session *s)
{
    struct sim_world *w = s->w;
    if (w->stopping || w->seed.failed) {
        return;
    }
    if (rb_sim_peer_broken(s->client.peer)) {
        w->totals->ended_by_reset++;
        return;
    }
    if (s->login_confirmed == 0 && !s->heard_doom) {
        w->totals->ended_slow++; /* without CONNECT not much may wait for it */
        return;
    }
    if (s->doom == 0) {
        sim_fail(w, "c%u: ended by the server without a reason", s->index);
    } else if (!s->heard_doom && (s->doom & ACCT_DOOM_SILENT) == 0 && !s->client.was_stalled) {
        sim_fail(w, "c%u: ended without a last word", s->index);
    }
    s->w->totals->doomed++;
}

void acct_session_close(struct acct_session *s, bool reset)
{
    struct acct_world *a = acct_of(s->w);
    if (s->client.peer == NULL) {
        return;
    }
    sim_client_close(&s->client, reset);
    for (uint32_t i = 0; i < s->sub_count; i++) {
        a->group_unstable |= s->subs[i].queue != ACCT_PLAIN;
    }
    for (uint32_t i = 0; i < ACCT_MAX; i++) {
        a->members_gone[i] += acct_may_be_member(s, i);
    }
}
