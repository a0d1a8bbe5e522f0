/* acct_run.c - what a seed of the simulation of accounts does: a plan, actions, reloads, quiet
 * points. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "acct.h"
#include "base/list.h"
#include "core/client/client.h"
#include "core/deliver/state.h"
#include "server/node/settings.h"

#define SESSIONS_MAX 120

/* ---- reloads ---- */

static void doom_sessions(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    const struct acct_policy *before = &a->policies[a->policy_done];
    const struct acct_policy *after = &a->policies[a->policy_new];
    for (uint32_t i = 0; i < a->session_count; i++) {
        struct acct_session *s = a->sessions[i];
        struct acct_verdict old = acct_session_judge(s, s->login, a->policy_done);
        struct acct_verdict now = acct_session_judge(s, s->login, a->policy_new);
        bool sure = s->bound && (s->connect_confirmed || !s->connect_sent);
        bool changed = !acct_same_identity(before, old, after, now);
        if (s->client.peer == NULL) {
            continue;
        }
        for (uint32_t login = s->login_confirmed; login < s->login; login++) {
            changed =
                changed || !acct_same_identity(before, acct_session_judge(s, login, a->policy_done),
                                               after, acct_session_judge(s, login, a->policy_new));
        }
        if (changed) {
            s->doom |= ACCT_DOOM_AUTH | ACCT_DOOM_SILENT;
            s->must_die = sure || (!old.accepted && !now.accepted && s->must_die);
            a->moved = true;
        } else if (!sure) { /* a verdict that was under way may be too old */
            s->doom |= ACCT_DOOM_AUTH;
            s->must_die = false;
        }
        if (now.accepted && a->max_conns[now.account] >= 0) {
            s->doom |= ACCT_DOOM_CONNS;
        }
    }
}

static void reload_begin(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    char error[RB_CONFIG_ERROR_MAX];
    if (a->policy_new + 1 == ACCT_POLICIES || a->reload_in_epoch) {
        return;
    }
    struct acct_policy *next = &a->policies[a->policy_new + 1];
    *next = a->policies[a->policy_new];
    acct_policy_change(w, next);
    const struct rb_policy *policy = acct_policy_build(w, next);
    struct rb_config config = w->plan.config;
    struct rb_core_settings *settings;
    config.policy = policy;
    if (rb_account_table_add_all(&w->node.accounts, policy) != RB_OK ||
        rb_settings_make(&config, &w->node.shared, &settings, error) != RB_OK) {
        sim_fail(w, "a reload is not possible");
        return;
    }
    rb_policy_release(policy);
    next->settings = settings;
    a->policy_new++;
    a->reload_in_epoch = a->group_unstable = true;
    memset(a->shard_new, 0, sizeof(a->shard_new));
    sim_fault_note(&w->seed, FAULT_RELOAD, "policy %u", a->policy_new);
    acct_trace_policy(w, next);
    doom_sessions(w);
}

/**
 * Without room in the mail a reload ends a connection whose subscriptions it would have to withdraw
 * (identity.c).
 */
static void doom_withdrawn(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    for (uint32_t i = 0; i < a->session_count; i++) {
        struct acct_session *s = a->sessions[i];
        for (uint32_t j = 0; s->client.peer != NULL && j < s->sub_count; j++) {
            const struct acct_sub *sub = &s->subs[j];
            struct acct_verdict verdict = acct_session_judge(s, sub->login, a->policy_new);
            if (sub->state <= ACCT_LIVE &&
                !acct_may_subscribe(verdict.perms, sub->pattern, acct_queue_name(sub->queue))) {
                s->doom |= ACCT_DOOM_SILENT;
            }
        }
    }
}

static void policy_taken(void *ctx, enum rb_err err)
{
    *(enum rb_err *)ctx = err;
}

static void reload_shard(struct sim_world *w, uint32_t shard)
{
    struct acct_world *a = acct_of(w);
    if (a->policy_done == a->policy_new || a->shard_new[shard] || shard == w->starved) {
        return;
    }
    while (rb_conn_moves_defer_tasks(w->node.shards[shard])) {
        w->starved = UINT32_MAX;
        if (!sim_turn_all(w)) {
            w->now_ns = rb_sim_net_advance(w->net, MS);
        }
    }
    sim_trace(w, "shard %u takes policy %u", shard, a->policy_new);
    a->shard_new[shard] = true;
    struct rb_core_settings *settings =
        (struct rb_core_settings *)(uintptr_t)a->policies[a->policy_new].settings;
    struct rb_core *core = rb_shard_core(w->node.shards[shard]);
    enum rb_err err = RB_ERR_TIMEOUT;
    rb_core_apply_begin(core, rb_settings_hold(settings), policy_taken, &err);
    for (int turns = 0; err == RB_ERR_TIMEOUT && turns < 1000 && !core->mail_tight; turns++) {
        sim_turn(w, shard); /* clients go on between the slices */
    }
    rb_core_apply_finish(core);
    if (err != RB_OK) {
        sim_fail(w, "shard %u does not take a policy: %d", shard, (int)err);
    }
    if (rb_shard_core(w->node.shards[shard])->mail_tight) { /* before, or by what was withdrawn */
        doom_withdrawn(w);
    }
    sim_turn(w, shard); /* a task of a turn, at whose end changes are announced */
    for (uint32_t i = 0; i < w->plan.shard_count; i++) {
        if (!a->shard_new[i]) {
            return;
        }
    }
    rb_core_settings_release(settings);
    a->policies[a->policy_new].settings = NULL;
    a->policy_done = a->policy_new;
    a->reload_pub = a->pub_count;
    sim_trace(w, "policy %u is in force", a->policy_done);
}

static void reload_finish(struct sim_world *w)
{
    w->starved = UINT32_MAX;
    for (uint32_t i = 0; i < w->plan.shard_count; i++) {
        reload_shard(w, i);
    }
}

/* ---- actions ---- */

static struct acct_creds draw_creds(struct sim_world *w, const struct acct_session *s)
{
    struct acct_world *a = acct_of(w);
    const struct acct_policy *p = &a->policies[a->policy_new];
    struct acct_creds creds = { .proof = ACCT_NOTHING };
    if (p->login == ACCT_OPEN || sim_chance(w, 80)) {
        return creds;
    }
    bool wrong = sim_chance(w, 60);
    if (p->login == ACCT_BY_TOKEN || sim_chance(w, 20)) {
        creds = (struct acct_creds){ ACCT_TOKEN, 0, wrong ? 1000 : p->secret };
    } else if (p->login == ACCT_BY_SINGLE) {
        creds = (struct acct_creds){ ACCT_USER, 0, wrong ? 1000 : p->secret };
    } else {
        uint32_t user = sim_below(w, ACCT_USERS + (wrong ? 1 : 0));
        if (user < ACCT_NKEYS) {
            if (a->uses_nkeys && s->nonce[0] != '\0') {
                return (struct acct_creds){ ACCT_NKEY, user, wrong };
            }
            user += ACCT_NKEYS;
        }
        creds = (struct acct_creds){ ACCT_USER, user,
                                     wrong || user == ACCT_USERS ? 1000 : p->users[user].secret };
    }
    return creds;
}

/** After CONNECT: a place for answers. */
static void settle(struct acct_session *s)
{
    char inbox[32];
    snprintf(inbox, sizeof(inbox), "in.%u.*", s->index);
    acct_session_sub(s, inbox, ACCT_PLAIN);
    acct_session_ping(s);
}

static void begin_session(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    if (a->session_count == SESSIONS_MAX) {
        return;
    }
    struct acct_session *s = acct_session_open(w);
    if (sim_chance(w, 950)) {
        if (a->uses_nkeys) { /* the nonce must be here first */
            for (uint32_t i = 0; i < 50 && !s->heard_info && w->starved == UINT32_MAX; i++) {
                sim_turn_all(w);
                w->now_ns = rb_sim_net_advance(w->net, 1 * MS);
                sim_read(w, &s->client, 4096);
            }
        }
        struct acct_creds creds = draw_creds(w, s);
        if (s->client.peer != NULL) {
            acct_session_connect(s, &creds);
        }
    }
    if (s->client.peer != NULL) {
        settle(s);
        sim_flush_some(w, &s->client);
    }
}

static struct acct_session *pick_session(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    for (uint32_t tries = 0; tries < 60; tries++) {
        struct acct_session *s = a->sessions[sim_below(w, a->session_count)];
        if (s->client.peer != NULL && !s->must_die && !s->heard_doom) {
            return s;
        }
    }
    return NULL;
}

static uint32_t draw_body(struct acct_session *s)
{
    struct sim_world *w = s->w;
    if (!s->connect_sent) { /* 4 KiB are allowed */
        return 8 + sim_below(w, 2000);
    }
    return sim_chance(w, acct_of(w)->big_permille) ? 8 + sim_below(w, w->plan.body_max)
                                                   : 8 + sim_below(w, 100);
}

/**
 * A pattern that some import of the session's account is about: a subject that the session
 * requests, or one that others request from it.
 */
static bool draw_linked(struct acct_session *s, bool publish, char out[ACCT_TEXT])
{
    struct sim_world *w = s->w;
    const struct acct_policy *p = &acct_of(w)->policies[acct_of(w)->policy_new];
    struct acct_verdict verdict = acct_session_judge(s, s->login, acct_of(w)->policy_new);
    uint32_t found = 0;
    for (uint32_t i = 0; i < ACCT_MAX && verdict.accepted; i++) {
        for (uint32_t j = 0; j < p->accounts[i].import_count; j++) {
            const struct acct_import *import = &p->accounts[i].imports[j];
            bool theirs = i == verdict.account && import->service == publish;
            bool ours = import->from == verdict.account && import->service != publish;
            if ((theirs || ours) && sim_below(w, ++found) == 0) {
                if (theirs) {
                    acct_import_local(import, out);
                } else {
                    memcpy(out, import->subject, ACCT_TEXT);
                }
            }
        }
    }
    return found > 0;
}

/** A subject that some import is about, or any. */
static void draw_literal(struct acct_session *s, char out[ACCT_TEXT])
{
    struct sim_world *w = s->w;
    struct acct_world *a = acct_of(w);
    char pattern[ACCT_TEXT], *save = NULL;
    size_t len = 0;
    snprintf(out, ACCT_TEXT, "%s", a->literals[sim_below(w, a->literal_count)]);
    if (sim_chance(w, 350) || !draw_linked(s, true, pattern)) {
        return;
    }
    for (char *token = strtok_r(pattern, ".", &save); token != NULL;
         token = strtok_r(NULL, ".", &save)) {
        static const char *const words[] = { "a", "b", "c" };
        bool wild = token[0] == '*' || token[0] == '>';
        len += (size_t)snprintf(out + len, ACCT_TEXT - len, "%s%s", len > 0 ? "." : "",
                                wild ? words[sim_below(w, 3)] : token);
    }
}

static void act_pub(struct acct_session *s)
{
    struct sim_world *w = s->w;
    char subject[ACCT_TEXT], reply[48] = "";
    uint32_t body_len = draw_body(s);
    draw_literal(s, subject);
    if (sim_chance(w, 600)) {
        snprintf(reply, sizeof(reply), "in.%u.%u", s->index, s->pub_count + 1);
    }
    acct_session_pub(s, subject, reply, UINT32_MAX, body_len, sim_chance(w, 300));
}

static void act_answer(struct acct_session *s)
{
    struct sim_world *w = s->w;
    struct acct_world *a = acct_of(w);
    if (s->answer_count == 0) {
        act_pub(s);
        return;
    }
    uint32_t recent = s->answer_count < 6 ? s->answer_count : 6;
    const struct acct_answer *answer =
        &s->answers[sim_chance(w, 800) ? s->answer_count - 1 - sim_below(w, recent)
                                       : sim_below(w, s->answer_count)];
    if (!s->verbose && answer->uses > 0) {
        return; /* which of two equal answers was refused would not be known */
    }
    char subject[48];
    memcpy(subject, answer->reply, sizeof(subject));
    uint32_t leg = answer->leg;
    bool empty = false;
    if (leg != UINT32_MAX) {
        const struct acct_leg *way = &a->legs[leg];
        empty = way->chain_count > 0 && way->chains[0].chunked && sim_chance(w, 200);
    }
    uint32_t index = acct_session_pub(s, subject, "", leg, empty ? 0 : draw_body(s), false);
    struct acct_pub *pub = &a->pubs[index];
    if (leg != UINT32_MAX) {
        struct acct_leg *way = &a->legs[leg];
        bool all = way->chain_count > 0 && !way->vague;
        for (uint32_t i = 0; i < way->chain_count; i++) {
            all = all &&
                  w->now_ns > way->active_ns + (uint64_t)way->chains[i].threshold_ns + 1000 * MS;
        }
        pub->late =
            all && way->pending == 1 && a->pubs[way->pub].confirmed && way->pub < a->epoch_pub;
    }
}

static void act_sub(struct acct_session *s)
{
    struct sim_world *w = s->w;
    char pattern[ACCT_TEXT];
    if (s->sub_count > 25) {
        return;
    }
    if (sim_chance(w, 150)) {
        draw_literal(s, pattern);
    } else if (sim_chance(w, 400) || !draw_linked(s, false, pattern)) {
        acct_draw_subject(w, pattern, true);
    }
    acct_session_sub(s, pattern, sim_chance(w, 300) ? sim_below(w, 3) : ACCT_PLAIN);
    if (sim_chance(w, 600)) {
        acct_session_ping(s);
    }
}

static void act_unsub(struct acct_session *s)
{
    struct sim_world *w = s->w;
    struct acct_world *a = acct_of(w);
    if (s->sub_count < 2) {
        return;
    }
    uint32_t index = 1 + sim_below(w, s->sub_count - 1);
    struct acct_sub *sub = &s->subs[index];
    if (sub->ending || sub->state > ACCT_LIVE) {
        return;
    }
    if (!a->uses_sub_limits && sub->max == 0 && sub->queue == ACCT_PLAIN && sim_chance(w, 300)) {
        acct_session_unsub(s, index, sub->delivered + 1 + sim_below(w, 5));
    } else if (sub->max == 0) {
        acct_session_unsub(s, index, 0);
    }
}

static void act_churn(struct sim_world *w, struct acct_session *s)
{
    const struct acct_world *a = acct_of(w);
    switch (sim_below(w, 4)) {
    case 0:
    case 1:
        /* where it depends on the login whether a first CONNECT leaves subscriptions, there is none
         * that late */
        if (s->heard_info && (s->connect_sent || !a->login_changes)) {
            struct acct_creds creds = draw_creds(w, s);
            acct_session_connect(s, &creds);
            settle(s);
            sim_flush_some(w, &s->client);
        }
        return;
    case 2:
        sim_client_flush(&s->client);
        acct_session_close(s, false);
        break;
    default:
        acct_session_close(s, true);
        break;
    }
    begin_session(w);
}

static void act(struct sim_world *w)
{
    struct acct_session *s = pick_session(w);
    if (s == NULL || sim_count_open(w) < w->plan.client_count) {
        begin_session(w);
        s = pick_session(w);
    }
    if (s == NULL) {
        return;
    }
    if (sim_chance(w, w->plan.churn_permille)) {
        act_churn(w, s);
        return;
    }
    if (sim_chance(w, w->plan.stall_permille)) {
        sim_client_stall(&s->client, !s->client.stalled);
    }
    uint32_t draw = sim_below(w, 100);
    if (draw < 30) {
        for (uint32_t burst = 1 + (sim_chance(w, 150) ? sim_below(w, acct_of(w)->burst) : 0);
             burst > 0; burst--) {
            act_pub(s);
        }
    } else if (draw < 60) {
        act_answer(s);
    } else if (draw < 80) {
        act_sub(s);
    } else if (draw < 87) {
        act_unsub(s);
    } else {
        acct_session_ping(s);
    }
    sim_flush_some(w, &s->client);
}

static void run_some(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    for (uint32_t steps = sim_below(w, w->plan.steps_max); steps > 0 && !w->seed.failed; steps--) {
        switch (sim_below(w, 7)) {
        case 0:
            w->now_ns = rb_sim_net_advance(w->net, 1 * MS);
            break;
        case 1:
            sim_turn_all(w);
            break;
        case 2:
        case 3:
            sim_turn(w, sim_below(w, w->plan.shard_count));
            break;
        case 4:
            reload_shard(w, sim_below(w, w->plan.shard_count));
            break;
        default:
            sim_read(w, w->clients[sim_below(w, a->session_count)], 1 + sim_below(w, 16384));
            break;
        }
    }
}

/* ---- quiet points ---- */

static void make_quiet(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    reload_finish(w);
    for (uint32_t i = 0; i < a->session_count; i++) {
        struct acct_session *s = a->sessions[i];
        sim_client_stall(&s->client, false);
        if (s->client.peer != NULL && !s->must_die) {
            acct_session_ping(s);
        }
    }
    sim_drain(w);
    if (!w->seed.failed) {
        acct_check_quiet(w);
    }
}

/** A request while nothing else moves: refused exactly when nobody wants it. */
static void request_in_peace(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    struct acct_session *s = pick_session(w);
    if (s == NULL || !s->no_responders || !s->bound || s->sub_count == 0 ||
        s->subs[0].state != ACCT_LIVE || w->plan.net.reset_permille > 0) {
        return;
    }
    char subject[ACCT_TEXT], reply[48];
    draw_literal(s, subject);
    snprintf(reply, sizeof(reply), "in.%u.%u", s->index, s->pub_count + 1);
    uint32_t index = acct_session_pub(s, subject, reply, UINT32_MAX, 20, false);
    acct_session_ping(s);
    struct acct_choices choices = { 0 };
    bool some = false, none = false;
    do {
        static struct acct_points points;
        uint32_t any = 0, sure = 0;
        acct_pub_points(w, &a->pubs[index], a->policy_done, &choices, &points);
        for (uint32_t i = 0; i < a->session_count; i++) {
            const struct acct_session *r = a->sessions[i];
            struct acct_verdict verdict = acct_session_judge(r, r->login, a->policy_done);
            for (uint32_t j = 0; r->client.peer != NULL && j < r->sub_count; j++) {
                const struct acct_sub *sub = &r->subs[j];
                const char *queue = acct_queue_name(sub->queue);
                if (sub->state != ACCT_LIVE) {
                    continue;
                }
                any += acct_copies(&a->policies[a->policy_done], &points, verdict.account,
                                   sub->pattern, NULL, queue, NULL);
                sure += r == s ? 0
                               : acct_copies(&a->policies[a->policy_done], &points, verdict.account,
                                             sub->pattern, verdict.perms, queue, NULL);
            }
        }
        none = none || any == 0;
        some = some || sure > 0 || any > 0;
        if (any > 0 && sure == 0) {
            none = some = true; /* filtered, or its own: either is right */
        }
    } while (acct_choices_next(&choices));
    sim_drain(w);
    const struct acct_pub *pub = &a->pubs[index];
    if (!w->seed.failed && s->client.peer != NULL && !pub->denied &&
        ((!some && pub->refused != 1) || (!none && pub->refused != 0))) {
        sim_fail(w, "c%u: request on %s was refused %u times; %s wants it", s->index, subject,
                 pub->refused, some ? "somebody" : "nobody");
    }
}

static void quiet_point(struct sim_world *w)
{
    make_quiet(w);
    for (uint32_t i = 0; i < 2 && !w->seed.failed; i++) {
        request_in_peace(w);
    }
    if (!w->seed.failed) {
        make_quiet(w);
    }
}

/** Time for thresholds of services and of allow_responses. */
static void jump(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    for (uint32_t i = 0; i < a->session_count; i++) {
        sim_client_stall(&a->sessions[i]->client, false);
    }
    w->totals->time_jumps++;
    uint64_t ns = sim_chance(w, 500) ? 3000 * MS : 13000 * MS;
    sim_trace(w, "%llu ms pass", (unsigned long long)(ns / MS));
    sim_pass_time(w, ns);
}

/** Nobody is left: after the longest threshold no answer may be awaited. */
static void check_responses(struct sim_world *w)
{
    sim_pass_time(w, 125000 * MS);
    for (uint32_t i = 0; i < w->plan.shard_count && !w->seed.failed; i++) {
        struct rb_core *core = rb_shard_core(w->node.shards[i]);
        if (!rb_list_empty(&core->deliver_room->responses) ||
            core->deliver_room->response_map.count != 0) {
            sim_fail(w, "shard %u: answers are awaited after their time", i);
        }
    }
}

void acct_run(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    for (uint32_t i = 0; i < w->plan.client_count; i++) {
        begin_session(w);
    }
    for (uint32_t i = 1; i <= w->plan.action_count && !w->seed.failed; i++) {
        w->lazy_work = a->lazy_permille > 0;
        act(w);
        run_some(w);
        if (w->starved == UINT32_MAX && sim_chance(w, w->plan.starve_permille)) {
            w->starved = sim_below(w, w->plan.shard_count);
            sim_fault_note(&w->seed, FAULT_STALL, "%u", w->starved);
        }
        if (sim_chance(w, a->reload_permille)) {
            reload_begin(w);
        }
        if (sim_chance(w, w->plan.jump_permille)) {
            jump(w);
        }
        if (i % w->plan.quiet_every == 0 && !w->seed.failed) {
            quiet_point(w);
        }
    }
    reload_finish(w);
    if (w->seed.failed || sim_chance(w, 300)) {
        return; /* the node stops in the middle of things */
    }
    quiet_point(w);
    if (w->seed.failed || sim_chance(w, 300)) {
        return;
    }
    for (uint32_t i = 0; i < a->session_count; i++) {
        acct_session_close(a->sessions[i], sim_chance(w, 300));
    }
    sim_drain(w);
    if (!w->seed.failed) {
        acct_check_empty(w);
        check_responses(w);
    }
}

void acct_free(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    rb_policy_release(a->base);
    for (uint32_t i = 0; i < a->session_count; i++) {
        struct acct_session *s = a->sessions[i];
        for (uint32_t j = 0; j < s->sub_count; j++) {
            free(s->subs[j].last);
            free(s->subs[j].got);
            free(s->subs[j].got_copies);
        }
        free(s->subs);
        free(s->pubs);
        free(s->expects);
        free(s->answers);
        free(s);
    }
    for (uint32_t i = 0; i < ACCT_NKEYS; i++) {
        rb_nkey_wipe(&a->keys[i]);
    }
    free(a->sessions);
    free(a->pubs);
    free(a->legs);
    free(a);
}
