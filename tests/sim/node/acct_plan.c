/* acct_plan.c - the plan of a seed of the simulation of accounts: a node, its policies, and their
 * trace. */
#include "acct.h"

#include <stdlib.h>

static void draw_node(struct sim_world *w)
{
    struct sim_plan *plan = &w->plan;
    struct rb_sim_net_options *net = &plan->net;
    rb_config_defaults(&plan->config);
    plan->config.ping_interval_ns = 120000 * MS;
    plan->shard_count = 1 + sim_below(w, 5);
    plan->client_count = 3 + sim_below(w, 10);
    plan->action_count = 60 + sim_below(w, 300);
    plan->quiet_every = 15 + sim_below(w, 80);
    plan->cork_permille = SEED_PICK(&w->seed, 0, 300, 700);
    plan->stall_permille = SEED_PICK(&w->seed, 0, 0, 20);
    plan->churn_permille = SEED_PICK(&w->seed, 5, 20, 50);
    plan->starve_permille = SEED_PICK(&w->seed, 0, 5, 40);
    plan->steps_max = SEED_PICK(&w->seed, 4, 6, 20);
    plan->jump_permille = SEED_PICK(&w->seed, 0, 3, 10);
    plan->log_all = sim_chance(w, 100);
    net->seed = w->seed.number ^ 0xacc7;
    net->delay_max_ns = SEED_PICK(&w->seed, 0, 100, 3000) * 1000ull;
    net->split_permille = SEED_PICK(&w->seed, 0, 50, 300);
    net->short_write_permille = SEED_PICK(&w->seed, 0, 50, 300);
    net->reset_permille = sim_chance(w, 200) ? 2 : 0;
    net->window_bytes = SEED_PICK(&w->seed, 16, 64, 256) * 1024;
    net->recv_bytes_max = SEED_PICK(&w->seed, 100, 4096, 16384);
    if (sim_chance(w, 150)) { /* one shard sleeps until the rings towards it are full */
        plan->shard_count = 2 + sim_below(w, 3);
        plan->starve_permille = 100;
        plan->steps_max = 40;
        plan->action_count = 400;
        plan->quiet_every = 200;
        plan->cork_permille = plan->stall_permille = 0;
        plan->body_max = 12000;
        acct_of(w)->big_permille = 600;
        acct_of(w)->burst = 40;
    } else {
        acct_of(w)->big_permille = 100;
        acct_of(w)->burst = 15;
        plan->body_max = SEED_PICK(&w->seed, 100, 1000, 20000);
    }
}

static void draw_limits(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    a->uses_sub_limits = sim_chance(w, 400);
    for (uint32_t i = 0; i < ACCT_MAX; i++) {
        a->max_conns[i] = sim_chance(w, 250) ? 1 + (int64_t)sim_below(w, 4) : -1;
        a->max_subs[i] = a->uses_sub_limits && sim_chance(w, 500) ? (int64_t)sim_below(w, 6) : -1;
        a->max_payload[i] = sim_chance(w, 150) ? 200 + (int64_t)sim_below(w, 800) : -1;
    }
}

static void trace_list(struct sim_world *w, const char *name, const struct acct_list *list)
{
    for (uint32_t i = 0; i < list->count; i++) {
        sim_trace(w, "      %s %s %s", name, list->entries[i].subject, list->entries[i].queue);
    }
    if (list->set && list->count == 0) {
        sim_trace(w, "      %s nothing", name);
    }
}

static void trace_users(struct sim_world *w, const struct acct_policy *p)
{
    for (uint32_t i = 0; i < ACCT_USERS && p->login == ACCT_BY_USERS; i++) {
        const struct acct_user *user = &p->users[i];
        if (!user->exists) {
            continue;
        }
        sim_trace(w, "  u%u is of %s, secret %u%s%s", i, acct_names[user->account], user->secret,
                  user->hashed ? ", hashed" : "",
                  p->no_auth_user == (int32_t)i ? ", stands for nobody" : "");
        if (user->perms.present) {
            trace_list(w, "pub +", &user->perms.pub_allow);
            trace_list(w, "pub -", &user->perms.pub_deny);
            trace_list(w, "sub +", &user->perms.sub_allow);
            trace_list(w, "sub -", &user->perms.sub_deny);
        }
        if (user->perms.present && user->perms.responses) {
            sim_trace(w, "      %lld answers within %lld ms", (long long)user->perms.responses_max,
                      (long long)user->perms.responses_ttl_ns / 1000000);
        }
    }
}

void acct_trace_policy(struct sim_world *w, const struct acct_policy *p)
{
    static const char *const logins[] = { "nothing", "users", "token", "single user" };
    sim_trace(w, "  asked for: %s, secret %u", logins[p->login], p->secret);
    for (uint32_t i = 0; w->seed.trace && i < ACCT_MAX; i++) {
        const struct acct_account *account = &p->accounts[i];
        for (uint32_t j = 0; j < account->import_count; j++) {
            const struct acct_import *import = &account->imports[j];
            sim_trace(w, "  %s imports %s %s from %s: %s %s", acct_names[i],
                      import->service ? "service" : "stream", import->subject,
                      acct_names[import->from], import->to, import->prefix);
        }
        for (uint32_t j = 0; j < account->mapping_count; j++) {
            const struct acct_mapping *mapping = &account->mappings[j];
            for (uint32_t k = 0; k < mapping->target_count; k++) {
                sim_trace(w, "  %s maps %s to %s: %u%%", acct_names[i], mapping->source,
                          mapping->targets[k].subject, mapping->targets[k].weight);
            }
        }
    }
    trace_users(w, p);
}

static void draw_entropy(void *ctx, void *out, size_t len)
{
    for (uint8_t *at = out; len > 0; len--) {
        *at++ = (uint8_t)rb_env_below(ctx, 256);
    }
}

void acct_plan_draw(struct sim_world *w)
{
    struct acct_world *a = calloc(1, sizeof(*a));
    struct rb_env env;
    w->acct = a;
    draw_node(w);
    draw_limits(w);
    rb_env_seed(&env, w->seed.number ^ 0x4e6b6579);
    env.entropy = draw_entropy;
    env.ctx = &env;
    a->uses_nkeys = sim_chance(w, 400);
    a->mappings = true;
    a->reload_permille = SEED_PICK(&w->seed, 0, 5, 20);
    a->lazy_permille = SEED_PICK(&w->seed, 0, 0, 700);
    for (uint32_t i = 0; a->uses_nkeys && i < ACCT_NKEYS; i++) {
        if (rb_nkey_generate(&env, RB_NKEY_USER, &a->keys[i]) != RB_OK) {
            abort();
        }
        rb_nkey_encode_public(RB_NKEY_USER, a->keys[i].public_key, a->key_text[i]);
    }
    acct_policy_draw(w, &a->policies[0]);
    bool weights = false;
    for (uint32_t i = 0; i < ACCT_MAX; i++) {
        weights = weights || a->policies[0].accounts[i].mapping_count > 0;
    }
    /* elsewhere equal refusals could mean one operation or another */
    a->explicit_answers = a->reload_permille > 0 || a->uses_sub_limits || weights;
    a->literal_count = 6 + sim_below(w, 10);
    for (uint32_t i = 0; i < a->literal_count; i++) {
        acct_draw_subject(w, a->literals[i], false);
    }
    acct_trace_policy(w, &a->policies[0]);
}

const struct rb_policy *acct_first_policy(struct sim_world *w)
{
    struct acct_world *a = acct_of(w);
    a->base = w->plan.config.policy; /* its arena holds the configuration's lists */
    return acct_policy_build(w, &a->policies[0]);
}
