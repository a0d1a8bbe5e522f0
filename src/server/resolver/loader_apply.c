/* loader_apply.c - links the accounts that have changed, gives them to the shards, and answers those
 * who have waited.
 *
 * 1. A login waits until its account and all that it imports from, directly or not, are on every
 *    shard or known to be missing. So the client's first message finds its way.
 * 2. In a JetStream cluster each server hears the requests of the accounts that it has loaded, and
 *    the meta leader answers. So the first login also waits until the meta leader has the account.
 */
#include "server/resolver/resolver_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/client/client.h"
#include "server/jetstream/jetstream.h"
#include "server/shard/shard.h"

#define ANNOUNCE_NS RB_SECOND_NS
#define UPDATES_MAX 256 /* that go to the shards together */

/* Linking */

struct linking {
    struct rb_resolver *resolver;
    const struct rb_resolver_entry *importer;
};

static const struct rb_policy *find_exporter(void *ctx, struct rb_slice account)
{
    const struct linking *linking = ctx;
    struct rb_resolver_entry *entry = rb_loader_find(&linking->resolver->loader, account);
    if (entry == NULL) {
        return NULL;
    }
    entry->imported = true;
    return entry->read;
}

static void log_refused(void *ctx, const struct rb_jwt_import *import, const char *why)
{
    const struct linking *linking = ctx;
    struct rb_resolver *resolver = linking->resolver;
    const struct rb_resolver_entry *exporter = rb_loader_find(&resolver->loader, import->exporter);
    const char *kind = import->import.service ? "service" : "stream";
    char line[RB_JWT_WHY_MAX];
    uint64_t skipped;
    if ((exporter != NULL && exporter->state == RB_FETCH_AWAY) ||
        !rb_log_limit_pass(&resolver->loader.log_limit, rb_env_now(&resolver->env), &skipped)) {
        return;
    }
    if (exporter == NULL || exporter->read == NULL) {
        (void)rb_jwt_refuse(line, "Can't locate account [%.*s] for import of [%.*s] %s",
                            RB_S_ARG(import->exporter), RB_S_ARG(import->import.subject), kind);
    } else {
        (void)rb_jwt_refuse(line, "Error adding %s import \"%.*s\" from account %s: %s", kind,
                            RB_S_ARG(import->import.subject), exporter->name, why);
    }
    rb_log_err(resolver->log, "Account %s: %s", linking->importer->name, line);
}

static void mark_importers(struct rb_loader *loader)
{
    uint32_t at = 0;
    for (struct rb_resolver_entry *entry; (entry = rb_map_next(&loader->entries, &at)) != NULL;) {
        const struct rb_jwt_account *claims =
            entry->read == NULL ? NULL : entry->read->accounts[0].claims;
        for (uint32_t i = 0; claims != NULL && i < claims->import_count; i++) {
            const struct rb_resolver_entry *exporter =
                rb_loader_find(loader, claims->imports[i].exporter);
            if (exporter != NULL && exporter->changed) {
                rb_loader_mark_dirty(loader, entry);
            }
        }
    }
    loader->exporter_changed = false;
}

/* Without memory the account is disabled, rather than left with rights that it may have lost. */
static struct rb_account_update link_entry(struct rb_resolver *resolver,
                                           struct rb_resolver_entry *entry)
{
    struct rb_loader *loader = &resolver->loader;
    struct linking linking = { resolver, entry };
    const struct rb_policy *policy = resolver->loading.config->policy;
    const struct rb_jwt_linker linker = {
        find_exporter, log_refused, &linking, rb_resolver_now_s(resolver),
        policy->system_account < 0 ? RB_S("") : policy->accounts[policy->system_account].name
    };
    struct rb_account_update update = { .id = entry->id };
    entry->changed = false;
    entry->link_s = 0;
    if (entry->read != NULL &&
        (update.policy = rb_jwt_link(entry->read, &linker, &entry->link_s)) == NULL) {
        rb_log_err(resolver->log, "out of memory: account %s is disabled for a moment",
                   entry->name);
        entry->link_s = linker.now_s + 1;
    }
    if (entry->link_s != 0 && (loader->due_s == 0 || entry->link_s < loader->due_s)) {
        loader->due_s = entry->link_s;
    }
    return update;
}

static void update_shards(struct rb_resolver *resolver)
{
    struct rb_account_update updates[UPDATES_MAX];
    const struct rb_policy *linked[UPDATES_MAX];
    struct rb_resolver_entry *entries[UPDATES_MAX];
    uint32_t count = 0;
    for (struct rb_list *link;
         count < UPDATES_MAX && (link = rb_list_pop(&resolver->loader.dirty)) != NULL; count++) {
        entries[count] = RB_CONTAINER(link, struct rb_resolver_entry, dirty);
        updates[count] = link_entry(resolver, entries[count]);
        linked[count] = updates[count].policy;
    }
    rb_node_update_accounts(resolver->node, updates, count);
    for (uint32_t i = 0; i < count; i++) {
        rb_policy_release(linked[i]);
        if (entries[i]->read == NULL) {
            rb_account_table_release(rb_node_shared(resolver->node)->accounts, entries[i]->id);
            entries[i]->id = RB_ACCOUNT_NONE;
        }
    }
}

/* Waiting */

/* Invariant 1. An exporter that has failed before is not waited for again. */
static bool is_complete(struct rb_loader *loader, struct rb_resolver_entry *entry)
{
    if (loader->away_count == 0 || entry->state == RB_FETCH_AWAY) {
        return entry->state != RB_FETCH_AWAY;
    }
    struct rb_resolver_entry *last = entry;
    entry->visit = ++loader->visit;
    entry->next_seen = NULL;
    for (; entry != NULL; entry = entry->next_seen) {
        const struct rb_jwt_account *claims =
            entry->read == NULL ? NULL : entry->read->accounts[0].claims;
        if (claims == NULL && entry->state == RB_FETCH_AWAY && entry->failures == 0) {
            return false;
        }
        for (uint32_t i = 0; claims != NULL && i < claims->import_count; i++) {
            struct rb_resolver_entry *exporter =
                rb_loader_find(loader, claims->imports[i].exporter);
            if (exporter != NULL && exporter->visit != loader->visit) {
                exporter->visit = loader->visit;
                exporter->next_seen = NULL;
                last = last->next_seen = exporter;
            }
        }
    }
    return true;
}

/* What a LOAD says of its sender's JetStream: nothing if it has none, else its domain. */
static struct rb_slice domain_of(const struct rb_config *config, char text[RB_CONFIG_TEXT_MAX + 8])
{
    (void)snprintf(text, RB_CONFIG_TEXT_MAX + 8, "domain %s", config->jetstream.domain);
    return rb_slice_text(config->jetstream.enabled ? text : "");
}

/* Invariant 2. */
static bool is_announced(struct rb_resolver *resolver, struct rb_resolver_entry *entry,
                         uint64_t now_ns)
{
    const struct rb_node_shared *shared = rb_node_shared(resolver->node);
    struct rb_loader *loader = &resolver->loader;
    char domain[RB_CONFIG_TEXT_MAX + 8];
    bool alone =
        shared->members == NULL && (shared->gateway_table == NULL || shared->jetstream != NULL);
    if (entry->announced || entry->read == NULL || alone) {
        return true;
    }
    if (entry->announce_ns == 0) {
        entry->announce_ns = now_ns + ANNOUNCE_NS;
        rb_resolver_ask(resolver, RB_CLAIMS_LOAD, rb_slice_text(entry->name),
                        domain_of(resolver->loading.config, domain));
    }
    entry->announced = now_ns >= entry->announce_ns;
    if (!entry->announced && entry->announce_ns < loader->due_ns) {
        loader->due_ns = entry->announce_ns;
    }
    return entry->announced;
}

void rb_loader_after_apply(struct rb_resolver *resolver, struct rb_resolver_job *job,
                           rb_resolver_run *then)
{
    job->run = then;
    rb_list_append(&resolver->loader.waiters, &job->link);
}

void rb_loader_apply(struct rb_resolver *resolver, uint64_t now_ns)
{
    struct rb_loader *loader = &resolver->loader;
    if (loader->exporter_changed) {
        mark_importers(loader);
    }
    while (!rb_list_empty(&loader->dirty)) {
        update_shards(resolver);
    }
    RB_LIST_EACH_SAFE (struct rb_resolver_job, job, &loader->waiters, link) {
        bool login = job->run == rb_loader_answer_login;
        struct rb_resolver_entry *entry = login || job->run == rb_loader_answer_load
                                              ? rb_loader_find(loader, rb_slice_text(job->account))
                                              : NULL;
        if (entry == NULL ||
            (is_complete(loader, entry) && (!login || is_announced(resolver, entry, now_ns)))) {
            rb_list_remove(&job->link);
            job->run(resolver, job);
            if (entry != NULL) {
                entry->waiter_count--;
                rb_loader_tidy(loader, entry);
            }
        }
    }
}

/* Answers */

struct login_answer {
    struct rb_task task;
    uint64_t cid;
    bool is_new;
    char why[RB_JWT_WHY_MAX];
};

static void answer_here(struct rb_shard *shard, struct rb_task *task)
{
    struct login_answer *answer = RB_CONTAINER(task, struct login_answer, task);
    rb_login_resolved(rb_shard_core(shard), answer->cid, answer->is_new, answer->why);
    free(answer);
}

static bool has_valid_operator(const struct rb_resolver *resolver)
{
    const struct rb_trust *trust = resolver->loading.config->policy->trust;
    bool has = trust->operator_count == 0;
    for (uint32_t i = 0; i < trust->operator_count; i++) {
        has |= !rb_jwt_has_expired(&trust->operators[i].jwt, rb_resolver_now_s(resolver));
    }
    return has;
}

void rb_loader_answer_login(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    const struct rb_resolver_entry *entry =
        rb_loader_find(&resolver->loader, rb_slice_text(job->account));
    struct login_answer *answer = malloc(sizeof(*answer));
    if (answer != NULL) {
        *answer = (struct login_answer){ .task = { .run = answer_here }, .cid = job->cid };
        const bool valid = has_valid_operator(resolver);
        answer->is_new = valid && entry != NULL && !entry->known;
        (void)snprintf(answer->why, sizeof(answer->why), "%s",
                       !valid                                ? RB_TRUST_EXPIRED
                       : entry != NULL && entry->why != NULL ? entry->why
                                                             : "out of memory");
        if (!rb_node_post(resolver->node, job->shard, &answer->task)) {
            free(answer);
        }
    }
    free(job);
}

/* Without a leader nobody would answer a request, so there is nothing to wait for. */
void rb_loader_answer_load(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    const struct rb_config *config = resolver->loading.config;
    struct rb_jetstream_totals *view = malloc(sizeof(*view));
    char domain[RB_CONFIG_TEXT_MAX + 8];
    if (view != NULL &&
        (job->msg.body.len == 0 || rb_slice_equal(job->msg.body, domain_of(config, domain)))) {
        rb_jetstream_view(rb_node_shared(resolver->node)->jetstream, config->policy, view);
        if (view->meta.leads || view->meta.leader[0] == '\0') {
            rb_node_flush(resolver->node); /* the routes have the account's interest first */
            rb_resolver_publish(resolver, job->msg.reply, RB_S("loaded"));
        }
    }
    free(view);
    free(job);
}

void rb_loader_take_loaded(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    struct rb_resolver_entry *entry =
        rb_loader_find(&resolver->loader, rb_slice_text(job->account));
    if (entry != NULL && entry->announce_ns != 0 && !entry->announced) {
        if (job->msg.body.len > 0) {
            rb_node_flush(resolver->node); /* every shard has that interest first */
        }
        entry->announced = true;
    }
    free(job);
}
