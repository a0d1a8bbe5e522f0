/* requests.c - the first step of each message, and the answers with a status.
 *
 * Every message passes the loader before the writer, so pushes and deletions keep their order. A JWT
 * is stored only if this server would use it: nats-server stores a foreign one over the good one.
 */
#include "server/resolver/resolver_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "auth/creds.h"
#include "server/shard/shard.h"
#include "json/write.h"

#define ANSWER_BYTES_MAX (1u << 20)

/* Answers */

void rb_request_conclude(struct rb_resolver_job *job, const char *what, const char *why)
{
    job->failed = why != NULL;
    (void)snprintf(job->text, sizeof(job->text), "%.120s%s%s", what, why == NULL ? "" : " - ",
                   why == NULL ? "" : why);
}

void rb_request_answer(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    bool named = job->account[0] != '\0';
    struct rb_out text;
    rb_log_line(resolver->log, job->failed ? RB_LOG_ERR : RB_LOG_DBG, "%s%s%s", job->text,
                named ? " - " : "", job->account);
    text = (struct rb_out){ .max = ANSWER_BYTES_MAX };
    rb_json_object(&text);
    rb_json_key(&text, "server");
    resolver->host->write_server(resolver->node, &text);
    rb_json_set_object(&text, job->failed ? "error" : "data");
    rb_json_opt_text(&text, "account",
                     named || job->msg.kind == RB_CLAIMS_DELETE ? job->account : "n/a");
    rb_json_set_int(&text, "code", job->failed ? 500 : 200);
    rb_json_set_text(&text, job->failed ? "description" : "message", job->text);
    rb_json_object_end(&text);
    rb_json_object_end(&text);
    if (!text.failed) {
        rb_resolver_publish(resolver, job->msg.reply, rb_out_slice(&text));
    }
    rb_out_deinit(&text);
    free(job);
}

/* UPDATE */

struct rb_policy *rb_request_read(const struct rb_resolver *resolver,
                                  const struct rb_config *config, struct rb_slice account,
                                  struct rb_slice token, char why[RB_JWT_WHY_MAX])
{
    struct rb_policy *read = rb_jwt_account_read(token, config->policy->trust, why);
    if (read == NULL) {
        return NULL;
    }
    const struct rb_jwt *jwt = &read->accounts[0].claims->jwt;
    if (account.len > 0 && !rb_slice_equal(jwt->subject, account)) {
        (void)rb_jwt_refuse(why, "subject does not match jwt content");
    } else if (jwt->not_before_s > rb_resolver_now_s(resolver)) {
        (void)rb_jwt_refuse(why, "account validation failed: claim is not yet valid");
    } else {
        return read;
    }
    rb_policy_release(read);
    return NULL;
}

bool rb_request_may_replace(const struct rb_policy *read, const struct rb_policy *held, bool pushed,
                            char why[RB_JWT_WHY_MAX])
{
    if (held == NULL) {
        return true;
    }
    const struct rb_jwt_account *own = held->accounts[0].claims, *other = read->accounts[0].claims;
    return (pushed ? other->jwt.issued_s >= own->jwt.issued_s
                   : !rb_jwt_account_precedes(other, own)) ||
           rb_jwt_refuse(why, "the JWT with iat %lld is older than the server's with iat %lld",
                         (long long)other->jwt.issued_s, (long long)own->jwt.issued_s);
}

/* NULL: the account has no JWT in force. A cache may have dropped the file of one that is. */
static const struct rb_policy *in_force(const struct rb_resolver *resolver, struct rb_slice account)
{
    const struct rb_resolver_entry *entry = rb_loader_find(&resolver->loader, account);
    return entry == NULL ? NULL : entry->read;
}

static bool may_be_pushed(const struct rb_resolver *resolver, const struct rb_policy *read,
                          char why[RB_JWT_WHY_MAX])
{
    const struct rb_jwt *jwt = &read->accounts[0].claims->jwt;
    return rb_trust_has_expired(resolver->loading.config->policy->trust, jwt->issuer,
                                rb_resolver_now_s(resolver))
               ? rb_jwt_refuse(why, RB_TRUST_EXPIRED)
               : rb_request_may_replace(read, in_force(resolver, jwt->subject), true, why);
}

/* A full resolver takes every account, the others those that they have or wait for. */
static bool takes(const struct rb_resolver *resolver, const char *account)
{
    struct rb_jwt_file file = { 0 };
    bool has = resolver->type == RB_RESOLVER_FULL ||
               rb_loader_find(&resolver->loader, rb_slice_text(account)) != NULL ||
               (resolver->type == RB_RESOLVER_CACHE &&
                rb_jwt_file_read(&resolver->directory, RB_SHELF_ACCOUNTS, account, &file));
    free(file.bytes);
    return has;
}

static void begin_update(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    bool cache = resolver->type == RB_RESOLVER_CACHE;
    char why[RB_JWT_WHY_MAX];
    job->msg.body = rb_creds_token(job->msg.body);
    const struct rb_policy *read =
        rb_request_read(resolver, resolver->loading.config, job->msg.account, job->msg.body, why);
    if (read != NULL) {
        (void)snprintf(job->account, sizeof(job->account), "%.*s",
                       RB_S_ARG(read->accounts[0].name));
    }
    if (read == NULL || !may_be_pushed(resolver, read, why)) {
        rb_policy_release(read);
        rb_request_conclude(
            job, cache ? "jwt update cache resulted in error" : "jwt update resulted in error",
            why);
        rb_request_answer(resolver, job);
        return;
    }
    const char *left_out = read->accounts[0].claims->left_out;
    bool taken = left_out == NULL && takes(resolver, job->account);
    rb_request_conclude(
        job,
        left_out != NULL ? (cache ? "jwt update cache validation failed" : "jwt validation failed")
        : taken          ? (cache ? "jwt updated cache" : "jwt updated")
                         : (cache ? "jwt update cache skipped" : "jwt update skipped"),
        left_out);
    rb_policy_release(read);
    if (!taken) {
        rb_request_answer(resolver, job);
    } else if (rb_resolver_has_files(resolver)) {
        (void)rb_worker_pass(&resolver->writing, job, rb_jwt_writer_push, false);
    } else {
        rb_loader_take_push(resolver, job);
    }
}

/* The others */

/* A cache may still have an account that has ended here. Returns its expired JWT, or nothing. */
static struct rb_slice tell_end(struct rb_resolver *resolver, const struct rb_resolver_job *job,
                                struct rb_jwt_file *ret_file)
{
    if (rb_jwt_file_read(&resolver->directory, RB_SHELF_DELETIONS, job->account, ret_file)) {
        rb_resolver_ask(resolver, RB_CLAIMS_DELETED, job->msg.account, ret_file->token);
        return RB_S("");
    }
    (void)rb_jwt_file_read(&resolver->directory, RB_SHELF_GONE, job->account, ret_file);
    const int64_t expires_s = rb_jwt_peek_expiry(ret_file->token);
    return expires_s > 0 && expires_s <= rb_resolver_now_s(resolver) ? ret_file->token : RB_S("");
}

static void answer_lookup(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    struct rb_jwt_file file = { .token = RB_S("") };
    const bool lacks =
        job->account[0] != '\0' &&
        !rb_jwt_file_read(&resolver->directory, RB_SHELF_ACCOUNTS, job->account, &file);
    rb_resolver_publish(resolver, job->msg.reply,
                        lacks ? tell_end(resolver, job, &file) : file.token);
    free(file.bytes);
    free(job);
}

void rb_request_begin(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    static rb_resolver_run *const of_writer[] = {
        [RB_CLAIMS_DELETE] = rb_jwt_writer_delete,
        [RB_CLAIMS_LIST] = rb_jwt_writer_list,
        [RB_CLAIMS_PACK] = rb_jwt_writer_pack,
        [RB_CLAIMS_PULL] = rb_jwt_writer_pack,
        [RB_CLAIMS_COMPARE] = rb_jwt_writer_compare,
        [RB_CLAIMS_COMPARE_ANSWER] = rb_jwt_writer_pull,
        [RB_CLAIMS_DELETED] = rb_jwt_writer_take_deleted,
        [RB_CLAIMS_LOOKUP_ANSWER] = rb_jwt_writer_merge,
        [RB_CLAIMS_PACK_ANSWER] = rb_jwt_writer_merge,
    };
    enum rb_claims_kind kind = job->msg.kind;
    const struct rb_policy *held = in_force(resolver, rb_slice_text(job->account));
    const struct rb_jwt *jwt = held == NULL ? NULL : &held->accounts[0].claims->jwt;
    job->loaded = jwt != NULL;
    job->issued_s = jwt == NULL ? 0 : jwt->issued_s;
    if (kind == RB_CLAIMS_UPDATE) {
        begin_update(resolver, job);
    } else if (kind == RB_CLAIMS_LOOKUP) {
        answer_lookup(resolver, job);
    } else if (kind == RB_CLAIMS_LOAD) {
        rb_loader_want(resolver, job, rb_loader_answer_load);
    } else if (kind == RB_CLAIMS_LOAD_ANSWER) {
        rb_loader_take_loaded(resolver, job);
    } else if (kind == RB_CLAIMS_LOOKUP_ANSWER && jwt != NULL &&
               resolver->type == RB_RESOLVER_CACHE && rb_slice_equal(job->msg.body, jwt->text)) {
        rb_loader_take_fetched(resolver, job); /* a confirmation must not evict another file */
    } else if (kind == RB_CLAIMS_LOOKUP_ANSWER &&
               (job->msg.body.len == 0 || job->account[0] == '\0' ||
                (jwt != NULL &&
                 rb_jwt_peek_issued(rb_creds_token(job->msg.body)) < jwt->issued_s))) {
        rb_loader_take_absent(resolver, job);
    } else { /* a login may wait for the answer to a LOOKUP */
        (void)rb_worker_pass(&resolver->writing, job, of_writer[kind],
                             kind == RB_CLAIMS_LOOKUP_ANSWER);
    }
}
