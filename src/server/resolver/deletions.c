/* deletions.c - deletes accounts, and keeps them deleted.
 *
 * A server that has missed a deletion would go on serving the account, and give it back to the
 * others. So a full resolver keeps the operator's signed request:
 *
 * 1. It takes no JWT from another server that was issued before that request. A push ends that.
 * 2. It repeats the request to servers whose files differ from its own, or that look the account up.
 * 3. Such a server deletes a JWT that was not issued after the request, unless a push has undone that
 *    request there. Then it repeats the push, which the sender has missed. Times of files do not count.
 */
#include "server/resolver/resolver_inside.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "auth/creds.h"

#define ARENA_BYTES 4096

/* Returns the arena of the result, in every case. *ret_valid false: `why` has the reason. */
static struct rb_arena *read_request(const struct rb_resolver *resolver, struct rb_slice token,
                                     struct rb_jwt_deletion *ret_request, bool *ret_valid,
                                     char why[RB_JWT_WHY_MAX])
{
    const struct rb_policy *policy = resolver->writing.config->policy;
    struct rb_arena *arena = NULL;
    (void)rb_arena_create(ARENA_BYTES, &arena); /* the request is refused without one */
    *ret_valid =
        rb_jwt_deletion_read(arena, token, policy->trust, ret_request, why) &&
        (!rb_trust_has_expired(policy->trust, ret_request->jwt.issuer,
                               rb_resolver_now_s(resolver)) ||
         rb_jwt_refuse(why, RB_TRUST_EXPIRED)) &&
        (rb_jwt_writer_options(resolver)->allow_delete || resolver->type == RB_RESOLVER_CACHE ||
         rb_jwt_refuse(why, "delete must be enabled in server config")) &&
        (!rb_jwt_texts_have(&ret_request->accounts,
                            policy->accounts[policy->system_account].name) ||
         rb_jwt_refuse(why, "not allowed to delete system account"));
    return arena;
}

/* False: errno says why the file is still there. */
static bool delete_account(struct rb_resolver *resolver, const char *account,
                           struct rb_slice request)
{
    const struct rb_jwt_directory *directory = &resolver->directory;
    bool full = resolver->type == RB_RESOLVER_FULL;
    struct rb_jwt_file old;
    bool had = rb_jwt_file_read(directory, RB_SHELF_ACCOUNTS, account, &old);
    if (full && !rb_jwt_file_write(directory, RB_SHELF_DELETIONS, account, request)) {
        rb_log_wrn(
            resolver->log,
            "resolver: the deletion of %s is not recorded, so another server may undo it: %s",
            account, strerror(errno));
    }
    bool removed = rb_jwt_file_remove(directory, RB_SHELF_ACCOUNTS, account,
                                      full && !rb_jwt_writer_options(resolver)->hard_delete);
    int error = errno;
    if (removed && had) {
        rb_jwt_tally_count(&resolver->writer.tally, old.token, -1);
    }
    if (removed) {
        (void)rb_worker_pass(
            &resolver->loading,
            rb_resolver_job_of(&(struct rb_claims_msg){ .account = rb_slice_text(account) }),
            rb_loader_take_deleted, false);
    }
    free(old.bytes);
    errno = error;
    return removed;
}

static void answer_later(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    rb_loader_after_apply(resolver, job, rb_request_answer);
}

void rb_jwt_writer_delete(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    char what[RB_JWT_WHY_MAX], why[RB_JWT_WHY_MAX];
    struct rb_jwt_deletion request;
    bool valid;
    uint32_t failed = 0;
    struct rb_arena *arena =
        read_request(resolver, rb_creds_token(job->msg.body), &request, &valid, why);
    for (uint32_t i = 0; valid && i < request.accounts.count; i++) {
        const char *account = (const char *)request.accounts.items[i].ptr;
        if (!delete_account(resolver, account, request.jwt.text)) {
            failed++;
            (void)rb_jwt_refuse(why, "%s: %s", account, strerror(errno));
        }
    }
    if (!valid) {
        (void)rb_jwt_refuse(what, "delete accounts request by %.*s failed",
                            RB_S_ARG(request.jwt.subject));
    } else if (failed > 0) {
        (void)snprintf(what, sizeof(what), "deleted %u accounts, failed for %u",
                       request.accounts.count - failed, failed);
    } else {
        (void)snprintf(what, sizeof(what), "deleted %u accounts", request.accounts.count);
    }
    rb_request_conclude(job, what, valid && failed == 0 ? NULL : why);
    rb_arena_destroy(arena);
    (void)rb_worker_pass(&resolver->loading, job, answer_later, false);
}

/* Invariant 1. The request was checked when it came, and holds also when its key is withdrawn. */
bool rb_jwt_writer_is_deleted(struct rb_resolver *resolver, const struct rb_jwt *jwt)
{
    struct rb_jwt_file file;
    const bool deleted = rb_jwt_file_read(&resolver->directory, RB_SHELF_DELETIONS,
                                          (const char *)jwt->subject.ptr, &file) &&
                         jwt->issued_s <= rb_jwt_peek_issued(file.token);
    if (deleted) {
        rb_resolver_ask(resolver, RB_CLAIMS_DELETED, jwt->subject, file.token);
    }
    free(file.bytes);
    return deleted;
}

/* Invariant 2. */

struct telling {
    struct rb_resolver *resolver;
    uint32_t count;
};

static void tell_one(void *ctx, const char *account)
{
    struct telling *telling = ctx;
    const struct rb_jwt_directory *directory = &telling->resolver->directory;
    struct rb_jwt_file own, request = { 0 };
    if (!rb_jwt_file_read(directory, RB_SHELF_ACCOUNTS, account, &own) &&
        rb_jwt_file_read(directory, RB_SHELF_DELETIONS, account, &request)) {
        rb_resolver_ask(telling->resolver, RB_CLAIMS_DELETED, rb_slice_text(account),
                        request.token);
        rb_jwt_writer_pace(telling->resolver, &telling->count);
    }
    free(own.bytes);
    free(request.bytes);
}

void rb_jwt_writer_tell_deletions(struct rb_resolver *resolver)
{
    if (rb_jwt_writer_options(resolver)->allow_delete) {
        (void)rb_jwt_directory_walk(&resolver->directory, RB_SHELF_DELETIONS, tell_one,
                                    &(struct telling){ .resolver = resolver });
    }
}

/* Invariant 3. */

static bool is_undone(const struct rb_resolver *resolver, const char *account,
                      const struct rb_jwt *request)
{
    struct rb_jwt_file file;
    const bool undone = rb_jwt_file_read(&resolver->directory, RB_SHELF_UNDONE, account, &file) &&
                        (rb_slice_equal(file.token, request->text) ||
                         rb_jwt_peek_issued(file.token) > request->issued_s);
    free(file.bytes);
    return undone;
}

void rb_jwt_writer_take_deleted(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    char why[RB_JWT_WHY_MAX];
    struct rb_jwt_deletion request;
    struct rb_jwt_file own;
    if (job->account[0] == '\0' ||
        (!rb_jwt_file_read(&resolver->directory, RB_SHELF_ACCOUNTS, job->account, &own) &&
         !job->loaded)) {
        free(job);
        return;
    }
    bool valid;
    struct rb_arena *arena = read_request(resolver, job->msg.body, &request, &valid, why);
    const int64_t issued_s = own.bytes != NULL ? rb_jwt_peek_issued(own.token) : job->issued_s;
    valid = valid && rb_jwt_texts_have(&request.accounts, job->msg.account) &&
            issued_s <= request.jwt.issued_s;
    if (valid && own.bytes != NULL && is_undone(resolver, job->account, &request.jwt)) {
        rb_resolver_ask(resolver, RB_CLAIMS_UPDATE, job->msg.account, own.token);
    } else if (valid) {
        bool deleted = delete_account(resolver, job->account, job->msg.body);
        rb_log_line(resolver->log, deleted ? RB_LOG_INF : RB_LOG_ERR,
                    "resolver: account %s was deleted while this server was down%s%s", job->account,
                    deleted ? "" : ", but its file stays: ", deleted ? "" : strerror(errno));
    }
    rb_arena_destroy(arena);
    free(own.bytes);
    free(job);
}
