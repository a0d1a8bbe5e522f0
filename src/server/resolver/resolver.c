/* resolver.c - start, reload and end of the resolver, and its way to and from the shards. */
#include "server/resolver/resolver_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "core/account/account.h"
#include "core/deliver/deliver.h"
#include "server/shard/shard.h"

#define LOADER_BATCH 64 /* jobs whose accounts go to the shards together */

int64_t rb_resolver_now_s(const struct rb_resolver *resolver)
{
    return (int64_t)(resolver->env.wall_ns(resolver->env.ctx) / RB_SECOND_NS);
}

bool rb_resolver_is_system(const struct rb_config *config, const char *account)
{
    const struct rb_policy *policy = config->policy;
    return policy->system_account >= 0 &&
           rb_slice_equal(policy->accounts[policy->system_account].name, rb_slice_text(account));
}

bool rb_resolver_is_aged(const struct rb_resolver *resolver, const struct rb_config *config,
                         const struct rb_jwt_file *file)
{
    const uint64_t ttl_ns = config->lists->resolver->ttl_ns;
    const uint64_t used_ns = (uint64_t)file->status.st_mtim.tv_sec * RB_SECOND_NS +
                             (uint64_t)file->status.st_mtim.tv_nsec;
    return ttl_ns != 0 && used_ns + ttl_ns <= resolver->env.wall_ns(resolver->env.ctx);
}

/* Copies the texts of `msg` to `room`. */
static struct rb_claims_msg copy_msg(const struct rb_claims_msg *msg, uint8_t *room)
{
    struct rb_claims_msg copy = *msg;
    struct rb_slice *const texts[] = { &copy.account, &copy.reply, &copy.body };
    struct rb_writer out = rb_writer_over(room, msg->account.len + msg->reply.len + msg->body.len);
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        const uint8_t *at = out.at;
        rb_write_slice(&out, *texts[i]);
        texts[i]->ptr = at;
    }
    return copy;
}

/* From the shards */

struct rb_resolver_job *rb_resolver_job_of(const struct rb_claims_msg *msg)
{
    size_t bytes =
        sizeof(struct rb_resolver_job) + msg->account.len + msg->reply.len + msg->body.len;
    struct rb_resolver_job *job = malloc(bytes);
    if (job != NULL) {
        *job =
            (struct rb_resolver_job){ .bytes = bytes, .msg = copy_msg(msg, (uint8_t *)(job + 1)) };
        if (rb_nkey_is_id(msg->account, RB_NKEY_ACCOUNT)) {
            memcpy(job->account, msg->account.ptr, msg->account.len);
        }
    }
    return job;
}

bool rb_resolver_want(struct rb_resolver *resolver, struct rb_slice account, uint32_t shard,
                      uint64_t cid)
{
    struct rb_resolver_job *job = rb_resolver_job_of(&(struct rb_claims_msg){ .account = account });
    if (job != NULL) {
        job->shard = shard;
        job->cid = cid;
    }
    return rb_worker_pass(&resolver->loading, job, rb_loader_take_want, false);
}

void rb_resolver_take(struct rb_resolver *resolver, const struct rb_claims_msg *msg)
{
    bool for_writer = msg->kind != RB_CLAIMS_LOOKUP && msg->kind != RB_CLAIMS_LOAD &&
                      msg->kind != RB_CLAIMS_LOOKUP_ANSWER && msg->kind != RB_CLAIMS_LOAD_ANSWER;
    /* A later PACK makes up for the lost answers to one. */
    if (!rb_worker_is_full(&resolver->loading) &&
        !(for_writer && rb_worker_is_full(&resolver->writing))) {
        (void)rb_worker_pass(&resolver->loading, rb_resolver_job_of(msg), rb_request_begin, false);
    } else if (msg->kind == RB_CLAIMS_UPDATE || msg->kind == RB_CLAIMS_DELETE) {
        struct rb_resolver_job *job = rb_resolver_job_of(
            &(struct rb_claims_msg){ .account = msg->account, .reply = msg->reply });
        if (job != NULL) {
            rb_request_conclude(job, "jwt update resulted in error",
                                "too many requests are waiting");
            rb_request_answer(resolver, job);
        }
    }
}

static void pass_empty(struct rb_resolver_worker *worker, rb_resolver_run *run)
{
    (void)rb_worker_pass(worker, rb_resolver_job_of(&(struct rb_claims_msg){ 0 }), run, false);
}

void rb_resolver_greet(struct rb_resolver *resolver)
{
    pass_empty(&resolver->loading, rb_loader_greet);
    if (resolver->type == RB_RESOLVER_FULL) {
        pass_empty(&resolver->writing, rb_jwt_writer_greet);
    }
}

/* To shard 0 */

struct resolver_send {
    struct rb_task task;
    const struct rb_resolver_host *host; /* NULL: `msg` has just a subject in `reply`, and a body */
    struct rb_claims_msg msg;
};

static void send_here(struct rb_shard *shard, struct rb_task *task)
{
    struct resolver_send *sending = RB_CONTAINER(task, struct resolver_send, task);
    struct rb_account *system = rb_account_system(rb_shard_core(shard));
    if (sending->host != NULL) {
        sending->host->ask(shard, &sending->msg);
    } else if (system != NULL) {
        (void)rb_account_publish(system, sending->msg.reply, RB_S(""), 0, sending->msg.body);
    }
    free(sending);
}

static void post(struct rb_resolver *resolver, const struct rb_resolver_host *host,
                 const struct rb_claims_msg *msg)
{
    struct resolver_send *sending =
        malloc(sizeof(*sending) + msg->account.len + msg->reply.len + msg->body.len);
    if (sending != NULL) {
        *sending = (struct resolver_send){ { .run = send_here },
                                           host,
                                           copy_msg(msg, (uint8_t *)(sending + 1)) };
        if (!rb_node_post(resolver->node, 0, &sending->task)) {
            free(sending);
        }
    }
}

void rb_resolver_publish(struct rb_resolver *resolver, struct rb_slice subject,
                         struct rb_slice body)
{
    if (subject.len > 0) {
        post(resolver, NULL, &(struct rb_claims_msg){ .reply = subject, .body = body });
    }
}

void rb_resolver_ask(struct rb_resolver *resolver, enum rb_claims_kind kind,
                     struct rb_slice account, struct rb_slice body)
{
    post(resolver, resolver->host,
         &(struct rb_claims_msg){ .kind = kind, .account = account, .body = body });
}

/* Start, reload and end */

enum rb_err rb_resolver_create(struct rb_node *node, const struct rb_resolver_host *host,
                               struct rb_resolver **ret_resolver)
{
    const struct rb_node_shared *shared = rb_node_shared(node);
    struct rb_resolver *resolver = malloc(sizeof(*resolver));
    if (resolver == NULL) {
        return RB_ERR_MEMORY;
    }
    *resolver = (struct rb_resolver){
        .node = node,
        .host = host,
        .log = shared->log,
        .type = shared->config->lists->resolver->type,
        .directory = { .fd = -1 },
        .loading = { resolver, "jwt-loader", rb_loader_turn, LOADER_BATCH, 1 },
        .writing = { resolver, "jwt-writer", rb_jwt_writer_turn, 1, 1 },
        .fetching = { resolver, "jwt-fetcher", NULL, 1, RB_RESOLVER_FETCHERS },
        .lock = PTHREAD_MUTEX_INITIALIZER,
        .changed = PTHREAD_COND_INITIALIZER,
    };
    rb_env_init_system(&resolver->env);
    rb_worker_init(&resolver->loading);
    rb_worker_init(&resolver->writing);
    rb_worker_init(&resolver->fetching);
    rb_loader_init(&resolver->loader);
    *ret_resolver = resolver;
    return RB_OK;
}

static void log_operators(const struct rb_resolver *resolver, const struct rb_trust *trust)
{
    char line[RB_JWT_WHY_MAX];
    for (uint32_t i = 0; i < trust->operator_count; i++) {
        const struct rb_jwt *jwt = &trust->operators[i].jwt;
        const bool expired = rb_jwt_has_expired(jwt, rb_resolver_now_s(resolver));
        (void)rb_jwt_refuse(line, "Trusted Operator: \"%.*s\" (%.*s)%s", RB_S_ARG(jwt->name),
                            RB_S_ARG(jwt->subject),
                            expired ? ": its JWT has expired, so its accounts admit nobody" : "");
        rb_log_line(resolver->log, expired ? RB_LOG_ERR : RB_LOG_INF, "%s", line);
    }
}

enum rb_err rb_resolver_prepare(struct rb_resolver *resolver, char *error)
{
    const struct rb_node_shared *shared = rb_node_shared(resolver->node);
    const struct rb_config_resolver *options = shared->config->lists->resolver;
    char why[RB_JWT_WHY_MAX];
    bool ready = true;
    log_operators(resolver, shared->config->policy->trust);
    if (resolver->type == RB_RESOLVER_URL) {
        size_t len;
        char *body = rb_fetch_url(options, "", &len, why);
        ready = body != NULL;
        free(body);
    } else if (rb_resolver_has_files(resolver)) {
        ready = rb_jwt_directory_open(&resolver->directory, options->dir, shared->server_id, why);
    }
    if (!ready) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "resolver: %s", why);
        return RB_ERR_INVALID;
    }
    if (rb_resolver_has_files(resolver)) {
        rb_log_inf(resolver->log, "Managing %s jwt in exclusive directory %s",
                   resolver->type == RB_RESOLVER_FULL ? "all" : "some", options->dir);
    }
    return RB_OK;
}

void rb_resolver_configured(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    pthread_mutex_lock(&resolver->lock);
    resolver->configured_count++;
    pthread_cond_broadcast(&resolver->changed);
    pthread_mutex_unlock(&resolver->lock);
    free(job);
}

/* Waits for rb_resolver_configured after `run`. */
static void await(struct rb_resolver *resolver, struct rb_resolver_worker *worker,
                  rb_resolver_run *run)
{
    pthread_mutex_lock(&resolver->lock);
    uint64_t before = resolver->configured_count;
    rb_worker_open(worker);
    bool passed =
        rb_worker_pass(worker, rb_resolver_job_of(&(struct rb_claims_msg){ 0 }), run, true);
    while (passed && resolver->configured_count == before && !resolver->stopping) {
        pthread_cond_wait(&resolver->changed, &resolver->lock);
    }
    pthread_mutex_unlock(&resolver->lock);
}

void rb_resolver_configure(struct rb_resolver *resolver)
{
    if (rb_resolver_has_files(resolver)) {
        await(resolver, &resolver->writing, rb_jwt_writer_configure);
    }
    rb_worker_open(&resolver->fetching);
    await(resolver, &resolver->loading, rb_loader_configure);
}

void rb_resolver_stop(struct rb_resolver *resolver)
{
    if (resolver != NULL) {
        pthread_mutex_lock(&resolver->lock);
        resolver->stopping = true;
        pthread_cond_broadcast(&resolver->changed);
        pthread_mutex_unlock(&resolver->lock);
        rb_worker_stop(&resolver->loading);
        rb_worker_stop(&resolver->writing);
        rb_worker_stop(&resolver->fetching);
    }
}

void rb_resolver_destroy(struct rb_resolver *resolver)
{
    if (resolver != NULL) {
        rb_resolver_stop(resolver);
        rb_worker_deinit(&resolver->loading);
        rb_worker_deinit(&resolver->writing);
        rb_worker_deinit(&resolver->fetching);
        rb_loader_deinit(resolver);
        rb_jwt_directory_close(&resolver->directory);
        (void)pthread_mutex_destroy(&resolver->lock);
        (void)pthread_cond_destroy(&resolver->changed);
        free(resolver);
    }
}
