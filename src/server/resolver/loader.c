/* loader.c - which accounts a server has, and how it gets their JWTs.
 *
 * 1. An account stays loaded until it is deleted or its issuer is withdrawn, also when its file goes.
 * 2. An account that only a login has asked for is forgotten if it has no JWT. One that the store,
 *    another server, an importer or the configuration names is asked for again, up to once a minute.
 * 3. A JWT that is refused leaves the one before in force. An older one is refused.
 * 4. A cache may have missed a push. It looks an account up when it loads its file, when a server has
 *    come, and each `ttl` or minute. Logins wait for the answer only if the file has outlived `ttl`.
 *    The account ends when its file is gone and all servers that answer lack it.
 */
#include "server/resolver/resolver_inside.h"

#include <errno.h>
#include <stdlib.h>

#include "cluster/members/options.h"
#include "core/account/records.h"
#include "server/shard/shard.h"

#define RETRY_MAX_NS (60 * RB_SECOND_NS)
#define LOG_BURST 20

/* Entries */

void rb_loader_init(struct rb_loader *loader)
{
    *loader =
        (struct rb_loader){ .due_ns = RB_RESOLVER_NEVER,
                            .log_limit = { .interval_ns = RB_SECOND_NS, .burst = LOG_BURST } };
    rb_map_init(&loader->entries, NULL, 0, RB_MAP_TEXT(struct rb_resolver_entry, name));
    rb_list_init(&loader->queued);
    rb_list_init(&loader->dirty);
    rb_list_init(&loader->waiters);
}

static void free_entry(struct rb_resolver_entry *entry)
{
    rb_policy_release(entry->read);
    free(entry->why);
    free(entry);
}

void rb_loader_deinit(struct rb_resolver *resolver)
{
    struct rb_loader *loader = &resolver->loader;
    uint32_t at = 0;
    for (struct rb_resolver_entry *entry; (entry = rb_map_next(&loader->entries, &at)) != NULL;) {
        free_entry(entry);
    }
    rb_map_deinit(&loader->entries);
    for (struct rb_list *link; (link = rb_list_pop(&loader->waiters)) != NULL;) {
        free(RB_CONTAINER(link, struct rb_resolver_job, link));
    }
}

struct rb_resolver_entry *rb_loader_find(const struct rb_loader *loader, struct rb_slice account)
{
    return rb_map_find(&loader->entries, rb_slice_hash(account), account);
}

void rb_loader_tidy(struct rb_loader *loader, struct rb_resolver_entry *entry)
{
    if (entry->id == RB_ACCOUNT_NONE && !entry->awaited && entry->waiter_count == 0 &&
        entry->state == RB_FETCH_IDLE) {
        (void)rb_map_remove(&loader->entries, rb_map_hash_of(&loader->entries, entry), entry);
        free_entry(entry);
    }
}

void rb_loader_mark_dirty(struct rb_loader *loader, struct rb_resolver_entry *entry)
{
    if (rb_list_empty(&entry->dirty)) {
        rb_list_append(&loader->dirty, &entry->dirty);
    }
}

static void set_state(struct rb_loader *loader, struct rb_resolver_entry *entry,
                      enum rb_fetch_state state, uint64_t due_ns)
{
    loader->away_count += (uint32_t)((state == RB_FETCH_AWAY) - (entry->state == RB_FETCH_AWAY));
    rb_list_remove(&entry->queued);
    if (state == RB_FETCH_QUEUED) {
        rb_list_append(&loader->queued, &entry->queued);
    }
    entry->state = state;
    entry->fetch_ns = due_ns;
    loader->due_ns = due_ns < loader->due_ns ? due_ns : loader->due_ns;
}

static void queue(struct rb_loader *loader, struct rb_resolver_entry *entry)
{
    if (entry->state == RB_FETCH_IDLE) {
        set_state(loader, entry, RB_FETCH_QUEUED, RB_RESOLVER_NEVER);
    }
}

/* A new entry is fetched. NULL: `account` is no key, or memory is refused. */
static struct rb_resolver_entry *need(struct rb_loader *loader, struct rb_slice account,
                                      bool awaited)
{
    struct rb_resolver_entry *entry = rb_loader_find(loader, account);
    if (entry == NULL) {
        entry = rb_nkey_is_id(account, RB_NKEY_ACCOUNT) ? calloc(1, sizeof(*entry)) : NULL;
        if (entry == NULL) {
            return NULL;
        }
        memcpy(entry->name, account.ptr, account.len);
        entry->id = RB_ACCOUNT_NONE;
        rb_list_init(&entry->queued);
        rb_list_init(&entry->dirty);
        if (rb_map_insert(&loader->entries, rb_map_hash_of(&loader->entries, entry), entry) !=
            RB_OK) {
            free(entry);
            return NULL;
        }
        queue(loader, entry);
    }
    entry->awaited |= awaited;
    return entry;
}

/* The end of a fetch */

static void set_why(struct rb_resolver_entry *entry, const char *why)
{
    char *copy = why == NULL ? NULL : strdup(why);
    free(entry->why);
    entry->why = copy;
}

/* Whole seconds, so that the search for entries that are due runs seldom. */
static uint64_t second_after(uint64_t time_ns)
{
    return time_ns / RB_SECOND_NS * RB_SECOND_NS + RB_SECOND_NS;
}

/* Returns when an account in force is looked up again (invariant 4). */
static uint64_t next_lookup(struct rb_resolver *resolver)
{
    const uint64_t ttl_ns = resolver->loading.config->lists->resolver->ttl_ns;
    return resolver->type != RB_RESOLVER_CACHE
               ? RB_RESOLVER_NEVER
               : second_after(rb_env_now(&resolver->env) + (ttl_ns != 0 ? ttl_ns : RETRY_MAX_NS));
}

/* `why` NULL: the reason that it has. The entry may be gone afterwards. */
static void fail(struct rb_resolver *resolver, struct rb_resolver_entry *entry, const char *why)
{
    struct rb_loader *loader = &resolver->loader;
    uint64_t now_ns = rb_env_now(&resolver->env), skipped;
    uint64_t pause_ns = entry->failures < 6 ? RB_SECOND_NS << entry->failures : RETRY_MAX_NS;
    if (why != NULL || entry->why == NULL) {
        set_why(entry, why != NULL ? why : "account jwt not found");
    }
    if (entry->failures++ == 0 && (entry->awaited || entry->read != NULL) &&
        rb_log_limit_pass(&loader->log_limit, now_ns, &skipped)) {
        rb_log_wrn(resolver->log, "Account fetch failed: %s: %s", entry->name,
                   entry->why == NULL ? "out of memory" : entry->why);
    }
    entry->fetched_ns = now_ns;
    set_state(loader, entry, RB_FETCH_IDLE,
              entry->read != NULL ? next_lookup(resolver)
              : entry->awaited    ? second_after(now_ns + pause_ns)
                                  : RB_RESOLVER_NEVER);
    rb_loader_tidy(loader, entry);
}

/* Takes `read`, which may be NULL. */
static void replace(struct rb_loader *loader, struct rb_resolver_entry *entry,
                    const struct rb_policy *read)
{
    rb_policy_release(entry->read);
    entry->read = read;
    entry->changed = entry->imported;
    loader->exporter_changed |= entry->imported;
    rb_loader_mark_dirty(loader, entry);
}

/* What a withdrawn key has signed keeps no other JWT away, whatever its date. */
static const struct rb_policy *if_trusted(const struct rb_resolver *resolver,
                                          const struct rb_policy *read)
{
    const struct rb_trust *trust = resolver->loading.config->policy->trust;
    return read != NULL &&
                   rb_trust_level(trust, read->accounts[0].claims->jwt.issuer) >= RB_TRUST_STRICT
               ? read
               : NULL;
}

/* True if a server that is alone has less than the account is promised. */
static bool exceeds_server(const struct rb_config *config, const struct rb_policy_jetstream *limits)
{
    const struct rb_config_jetstream *own = &config->jetstream;
    const struct rb_policy_jetstream *single = limits->tiers != NULL ? &limits->tiers[0] : limits;
    return own->enabled && (config->lists->cluster == NULL || !config->lists->cluster->set) &&
           ((own->max_memory >= 0 && single->max_memory > own->max_memory) ||
            (own->max_storage >= 0 && single->max_storage > own->max_storage));
}

/* Such limits leave those before in force. The first JWT's hold all the same, since the account may have streams.
 * False: memory is refused. */
static bool fit_storage(struct rb_resolver *resolver, const struct rb_resolver_entry *entry,
                        struct rb_policy *read, struct rb_policy_account *account)
{
    if (account->jetstream == NULL ||
        !exceeds_server(resolver->loading.config, account->jetstream)) {
        return true;
    }
    rb_log_err(resolver->log,
               "The JetStream limits of account %s exceed max_memory_store or max_file_store%s",
               entry->name, entry->read == NULL ? "" : ": it keeps those that it has");
    const struct rb_policy_jetstream *before =
        entry->read == NULL ? account->jetstream : entry->read->accounts[0].jetstream;
    struct rb_policy_jetstream *copy =
        before == NULL ? NULL : rb_arena_take(read->arena, (1 + RB_POLICY_TIERS) * sizeof(*copy));
    if (copy != NULL) {
        *copy = *before;
        if (before->tiers != NULL) {
            copy->tiers = memcpy(copy + 1, before->tiers, RB_POLICY_TIERS * sizeof(*copy));
        }
    }
    account->jetstream = copy;
    return copy != NULL || before == NULL;
}

/* `pushed`: see rb_request_may_replace. */
static bool install(struct rb_resolver *resolver, struct rb_resolver_entry *entry,
                    struct rb_slice token, bool pushed)
{
    char why[RB_JWT_WHY_MAX];
    struct rb_slice name = rb_slice_text(entry->name);
    const struct rb_policy *read =
        rb_request_read(resolver, resolver->loading.config, name, token, why);
    entry->known |= token.len > 0;
    if (read != NULL &&
        !rb_request_may_replace(read, if_trusted(resolver, entry->read), pushed, why)) {
        rb_policy_release(read);
        read = NULL;
    }
    if (read != NULL && entry->id == RB_ACCOUNT_NONE &&
        rb_account_table_add(rb_node_shared(resolver->node)->accounts, name, RB_ACCOUNTS_MAX,
                             &entry->id) != RB_OK) {
        (void)rb_jwt_refuse(why, "no room: a server has at most %d accounts in use",
                            RB_ACCOUNTS_MAX);
        rb_policy_release(read);
        read = NULL;
    }
    if (read == NULL) {
        set_why(entry, why);
        return false;
    }
    /* No other thread reads it yet. */
    struct rb_policy_account *account = (struct rb_policy_account *)(uintptr_t)read->accounts;
    account->id = entry->id;
    if (account->jetstream != NULL &&
        rb_resolver_is_system(resolver->loading.config, entry->name)) {
        rb_log_err(resolver->log,
                   "Not allowed to enable JetStream on the system account: it stays off");
        account->jetstream = NULL;
    }
    if (!fit_storage(resolver, entry, (struct rb_policy *)(uintptr_t)read, account)) {
        rb_policy_release(read);
        set_why(entry, "out of memory");
        return false;
    }
    if (account->claims->left_out != NULL) {
        rb_log_err(resolver->log, "Account %s is loaded without its %s", entry->name,
                   account->claims->left_out);
    }
    for (uint32_t i = 0; i < account->claims->import_count; i++) {
        (void)need(&resolver->loader, account->claims->imports[i].exporter, true);
    }
    replace(&resolver->loader, entry, read);
    return true;
}

/* False: the entry has the reason. */
static bool take_token(struct rb_resolver *resolver, struct rb_resolver_entry *entry,
                       struct rb_slice token, bool pushed)
{
    bool same =
        entry->read != NULL && rb_slice_equal(entry->read->accounts[0].claims->jwt.text, token);
    if (!same && !install(resolver, entry, token, pushed)) {
        return false;
    }
    set_why(entry, NULL);
    entry->failures = 0;
    entry->confirmed = true;
    entry->fetched_ns = rb_env_now(&resolver->env);
    uint64_t due_ns = next_lookup(resolver);
    if (same && entry->state == RB_FETCH_IDLE && entry->fetch_ns < due_ns) {
        due_ns = entry->fetch_ns; /* reloads must not put a lookup off */
    }
    set_state(&resolver->loader, entry, RB_FETCH_IDLE, due_ns);
    return true;
}

/* False: there is no usable file; if there is a damaged one, the entry has the reason.
 * `ret_aged` may be NULL. */
static bool take_file(struct rb_resolver *resolver, struct rb_resolver_entry *entry, bool *ret_aged)
{
    struct rb_jwt_file file;
    if (!rb_jwt_file_read(&resolver->directory, RB_SHELF_ACCOUNTS, entry->name, &file)) {
        set_why(entry, errno == ENOENT ? NULL : strerror(errno));
        return false;
    }
    bool taken = take_token(resolver, entry, file.token, true); /* the writer has chosen it */
    if (ret_aged != NULL) {
        *ret_aged = rb_resolver_is_aged(resolver, resolver->loading.config, &file);
    }
    free(file.bytes);
    return taken;
}

/* The beginning of a fetch */

static void fetch(struct rb_resolver *resolver, struct rb_resolver_entry *entry)
{
    const struct rb_config_resolver *options = resolver->loading.config->lists->resolver;
    const struct rb_claims_msg msg = { .account = rb_slice_text(entry->name) };
    if (resolver->type == RB_RESOLVER_MEMORY) {
        struct rb_slice token = entry->read != NULL ? entry->read->accounts[0].claims->jwt.text
                                                    : rb_config_preload(options, msg.account);
        if (token.len == 0 || !take_token(resolver, entry, token, false)) {
            fail(resolver, entry, token.len == 0 ? "account missing" : NULL);
        }
        return;
    }
    bool aged = false;
    if (rb_resolver_has_files(resolver) && take_file(resolver, entry, &aged) && !aged) {
        if (resolver->type == RB_RESOLVER_CACHE) {
            rb_jwt_file_touch(&resolver->directory, entry->name);
            rb_resolver_ask(resolver, RB_CLAIMS_LOOKUP, msg.account, RB_S(""));
        }
        return;
    }
    entry->answers = 0;
    set_state(&resolver->loader, entry, RB_FETCH_AWAY,
              rb_env_now(&resolver->env) + options->timeout_ns);
    if (resolver->type == RB_RESOLVER_URL) {
        /* The newest first: if they pile up, the logins of the oldest have given up. */
        struct rb_resolver_job *job =
            rb_worker_is_full(&resolver->fetching) ? NULL : rb_resolver_job_of(&msg);
        (void)rb_worker_pass(&resolver->fetching, job, rb_fetch_account, true);
    } else {
        rb_resolver_ask(resolver, RB_CLAIMS_LOOKUP, msg.account, RB_S(""));
    }
}

/* Jobs */

void rb_loader_want(struct rb_resolver *resolver, struct rb_resolver_job *job,
                    rb_resolver_run *then)
{
    struct rb_resolver_entry *entry = need(&resolver->loader, rb_slice_text(job->account), false);
    if (entry == NULL) {
        then(resolver, job);
        return;
    }
    bool expired = entry->read != NULL && rb_jwt_has_expired(&entry->read->accounts[0].claims->jwt,
                                                             rb_resolver_now_s(resolver));
    bool rested = rb_env_now(&resolver->env) >= entry->fetched_ns + RB_SECOND_NS;
    if (entry->read == NULL && entry->failures > 0 &&
        rb_resolver_is_system(resolver->loading.config, entry->name)) {
        then(resolver, job); /* its users need not wait: they may be the ones who push it */
        return;
    }
    if (entry->read == NULL || (expired && rested)) {
        queue(&resolver->loader, entry);
    }
    entry->waiter_count++;
    job->run = then;
    rb_list_append(&resolver->loader.waiters, &job->link);
}

void rb_loader_take_want(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    if (job->cid != 0) {
        rb_loader_want(resolver, job, rb_loader_answer_login);
    } else {
        (void)need(&resolver->loader, job->msg.account, true);
        free(job);
    }
}

/* The file may be newer than the job. False: the entry has the reason. */
static bool take_body(struct rb_resolver *resolver, struct rb_resolver_entry *entry,
                      const struct rb_resolver_job *job, bool pushed)
{
    return (rb_resolver_has_files(resolver) && take_file(resolver, entry, NULL)) ||
           take_token(resolver, entry, job->msg.body, pushed);
}

void rb_loader_take_push(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    struct rb_resolver_entry *entry =
        rb_loader_find(&resolver->loader, rb_slice_text(job->account));
    if (entry != NULL && !take_body(resolver, entry, job, true)) {
        rb_request_conclude(job, "jwt update resulted in error",
                            entry->why != NULL ? entry->why : "out of memory");
    }
    rb_loader_after_apply(resolver, job, rb_request_answer);
}

void rb_loader_take_fetched(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    struct rb_resolver_entry *entry =
        rb_loader_find(&resolver->loader, rb_slice_text(job->account));
    /* A push may have overtaken the answer of a URL. */
    bool outdated =
        entry == NULL || (resolver->type == RB_RESOLVER_URL && entry->state != RB_FETCH_AWAY &&
                          (entry->read != NULL || job->failed));
    if (!outdated && (job->failed || !take_body(resolver, entry, job, false))) {
        fail(resolver, entry, job->failed ? job->text : NULL);
    }
    free(job);
}

void rb_loader_take_absent(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    struct rb_resolver_entry *entry =
        rb_loader_find(&resolver->loader, rb_slice_text(job->account));
    if (entry != NULL && job->msg.answer_count > 0 && job->msg.body.len == 0) {
        entry->denied = true; /* without a count, nobody has heard the lookup */
    }
    if (entry != NULL && entry->state == RB_FETCH_AWAY) {
        if (job->failed) {
            set_why(entry, job->text);
        }
        if (++entry->answers >= job->msg.answer_count) {
            fail(resolver, entry, NULL);
        }
    }
    free(job);
}

/* It stays awaited, since it may have streams that a later push must bring back. */
static void unload(struct rb_resolver *resolver, struct rb_resolver_entry *entry, const char *why)
{
    rb_log_inf(resolver->log, "Account %s is disabled, and keeps its stored data: %s", entry->name,
               why);
    replace(&resolver->loader, entry, NULL);
    set_why(entry, why);
    set_state(&resolver->loader, entry, RB_FETCH_IDLE, RB_RESOLVER_NEVER);
    entry->awaited = true;
    entry->announced = false;
    entry->announce_ns = 0;
    entry->failures = 1;
}

void rb_loader_take_deleted(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    struct rb_resolver_entry *entry =
        rb_loader_find(&resolver->loader, rb_slice_text(job->account));
    if (entry != NULL && entry->read != NULL) {
        unload(resolver, entry, "it was deleted");
    }
    free(job);
}

static void reload_entry(struct rb_resolver *resolver, struct rb_resolver_entry *entry)
{
    const struct rb_config_resolver *options = resolver->loading.config->lists->resolver;
    struct rb_slice preload = rb_config_preload(options, rb_slice_text(entry->name));
    if (entry->read == NULL) {
        queue(&resolver->loader, entry);
    } else if (resolver->type == RB_RESOLVER_MEMORY && preload.len == 0) {
        unload(resolver, entry, "resolver_preload does not have it");
    } else if (resolver->type != RB_RESOLVER_URL &&
               !(resolver->type == RB_RESOLVER_MEMORY ? take_token(resolver, entry, preload, false)
                                                      : take_file(resolver, entry, NULL)) &&
               entry->why != NULL) {
        rb_log_wrn(resolver->log, "Account %s keeps the JWT that it has: %s", entry->name,
                   entry->why);
    }
}

/* Judges an account by the operator's JWT that a reload has brought. */
static void renew_trust(struct rb_resolver *resolver, struct rb_resolver_entry *entry)
{
    const struct rb_jwt_account *claims =
        entry->read == NULL ? NULL : entry->read->accounts[0].claims;
    if (claims != NULL && !rb_jwt_account_fits(claims, resolver->loading.config->policy->trust) &&
        !install(resolver, entry, claims->jwt.text, false)) {
        unload(resolver, entry, entry->why != NULL ? entry->why : "out of memory");
        queue(&resolver->loader, entry);
    }
}

void rb_loader_configure(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    const struct rb_policy *policy = resolver->loading.config->policy;
    struct rb_map_walk walk;
    uint32_t steps = UINT32_MAX;
    rb_map_walk_begin(&walk, &resolver->loader.entries); /* a new JWT may add exporters */
    for (struct rb_resolver_entry *entry; (entry = rb_map_walk_next(&walk, &steps)) != NULL;) {
        reload_entry(resolver, entry);
        renew_trust(resolver, entry);
    }
    for (uint32_t i = 0; i < policy->account_count; i++) {
        (void)need(&resolver->loader, policy->accounts[i].name, true);
    }
    rb_loader_after_apply(resolver, job, rb_resolver_configured);
}

void rb_loader_greet(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    uint64_t due_ns = rb_env_now(&resolver->env) + RB_RESOLVER_GREET_NS;
    uint32_t at = 0;
    for (struct rb_resolver_entry *entry;
         (entry = rb_map_next(&resolver->loader.entries, &at)) != NULL;) {
        if (entry->state == RB_FETCH_IDLE && entry->fetch_ns != RB_RESOLVER_NEVER) {
            set_state(&resolver->loader, entry, RB_FETCH_IDLE, due_ns);
        }
    }
    free(job);
}

/* Time */

/* Invariant 4. */
static void look_up_again(struct rb_resolver *resolver, struct rb_resolver_entry *entry)
{
    if (entry->denied && !entry->confirmed && !take_file(resolver, entry, NULL) &&
        !rb_resolver_is_system(resolver->loading.config, entry->name)) {
        unload(resolver, entry, "no other server has it");
    }
    entry->denied = entry->confirmed = false;
    rb_resolver_ask(resolver, RB_CLAIMS_LOOKUP, rb_slice_text(entry->name), RB_S(""));
    set_state(&resolver->loader, entry, RB_FETCH_IDLE, next_lookup(resolver));
}

/* Ends fetches that take too long, repeats failed ones, and marks what has to be linked again. */
static void look_at_times(struct rb_resolver *resolver, uint64_t now_ns, int64_t now_s)
{
    struct rb_loader *loader = &resolver->loader;
    struct rb_map_walk walk;
    uint32_t steps = UINT32_MAX, asked_count = 0;
    loader->due_ns = RB_RESOLVER_NEVER;
    loader->due_s = 0;
    rb_map_walk_begin(&walk, &loader->entries);
    for (struct rb_resolver_entry *entry; (entry = rb_map_walk_next(&walk, &steps)) != NULL;) {
        if (entry->link_s != 0 && entry->link_s <= now_s) {
            rb_loader_mark_dirty(loader, entry);
        } else if (entry->link_s != 0 && (loader->due_s == 0 || entry->link_s < loader->due_s)) {
            loader->due_s = entry->link_s;
        }
        if (entry->fetch_ns > now_ns) {
            loader->due_ns = entry->fetch_ns < loader->due_ns ? entry->fetch_ns : loader->due_ns;
        } else if (entry->state == RB_FETCH_AWAY) {
            fail(resolver, entry,
                 entry->why != NULL && rb_resolver_has_files(resolver) ? NULL
                                                                       : "fetching jwt timed out");
        } else if (entry->read != NULL) {
            look_up_again(resolver, entry);
            rb_jwt_writer_pace(resolver, &asked_count);
        } else {
            queue(loader, entry);
        }
    }
}

uint64_t rb_loader_turn(struct rb_resolver *resolver, uint64_t now_ns)
{
    struct rb_loader *loader = &resolver->loader;
    int64_t now_s = rb_resolver_now_s(resolver);
    if (now_ns >= loader->due_ns || (loader->due_s != 0 && now_s >= loader->due_s)) {
        look_at_times(resolver, now_ns, now_s);
    }
    while (!rb_list_empty(&loader->queued)) {
        fetch(resolver, RB_CONTAINER(loader->queued.next, struct rb_resolver_entry, queued));
    }
    rb_loader_apply(resolver, now_ns);
    /* The time of day may be set, so its times are looked at when each second begins. */
    uint64_t second_ns = rb_env_now(&resolver->env) + RB_SECOND_NS -
                         resolver->env.wall_ns(resolver->env.ctx) % RB_SECOND_NS;
    return loader->due_s != 0 && second_ns < loader->due_ns ? second_ns : loader->due_ns;
}
