/* writer.c - writes the resolver's directory, and keeps it equal to those of other servers.
 *
 * 1. A push is answered when its file is on disk and the shards have it. No JWT replaces a later one,
 *    nor follows a later one that has expired or was deleted.
 * 2. Each interval, and when a server has come, a full resolver sends the hash of its files to one
 *    other. If theirs differs, it gets all their JWTs. A PACK reaches only near servers, so a
 *    COMPARE to all follows, and a PULL to one server for each hash that differs.
 * 3. The writer has no index: it reads all files when it first needs their hash or number, and again
 *    when one has expired.
 */
#include "server/resolver/resolver_inside.h"

#include <errno.h>
#include <stdlib.h>

#include "auth/creds.h"
#include "server/shard/shard.h"
#include "json/write.h"

#define SWEEP_NS (60 * RB_SECOND_NS)
#define PACE_MSGS 128
#define EVICTED_PART 16 /* of a large cache goes at once, since finding the oldest reads it all */
#define LIST_BYTES_MAX (64u << 20)

static void walk(struct rb_resolver *resolver, void (*visit)(void *ctx, const char *account),
                 void *ctx)
{
    if (!rb_jwt_directory_walk(&resolver->directory, RB_SHELF_ACCOUNTS, visit, ctx)) {
        rb_log_err(resolver->log, "resolver: cannot list %s: %s",
                   rb_jwt_writer_options(resolver)->dir, strerror(errno));
    }
}

void rb_jwt_writer_pace(struct rb_resolver *resolver, uint32_t *count)
{
    if (++*count % PACE_MSGS == 0) {
        rb_node_flush(resolver->node);
    }
}

/* The tally (invariant 3) */

/* Without its file, an older preload or the system account's first login would count again. */
static bool is_needed(const struct rb_resolver *resolver, const char *account)
{
    return rb_resolver_is_system(resolver->writing.config, account) ||
           (resolver->type == RB_RESOLVER_CACHE &&
            rb_config_preload(rb_jwt_writer_options(resolver), rb_slice_text(account)).len > 0);
}

static void count_or_remove(void *ctx, const char *account)
{
    struct rb_resolver *resolver = ctx;
    struct rb_jwt_file file;
    if (!rb_jwt_file_read(&resolver->directory, RB_SHELF_ACCOUNTS, account, &file)) {
        return;
    }
    int64_t expires_s = rb_jwt_peek_expiry(file.token);
    bool over = (expires_s > 0 && expires_s <= rb_resolver_now_s(resolver)) ||
                rb_resolver_is_aged(resolver, resolver->writing.config, &file);
    if (!over || is_needed(resolver, account) ||
        !rb_jwt_file_remove(&resolver->directory, RB_SHELF_ACCOUNTS, account,
                            resolver->type == RB_RESOLVER_FULL)) {
        rb_jwt_tally_count(&resolver->writer.tally, file.token, 1);
    }
    free(file.bytes);
}

static struct rb_jwt_tally *need_tally(struct rb_resolver *resolver)
{
    struct rb_jwt_tally *tally = &resolver->writer.tally;
    if (!tally->known) {
        *tally = (struct rb_jwt_tally){ .known = true };
        walk(resolver, count_or_remove, resolver);
    }
    return tally;
}

static struct rb_slice own_hash(struct rb_resolver *resolver)
{
    return rb_slice_of(need_tally(resolver)->hash, RB_JWT_HASH_BYTES);
}

/* Room */

struct aged {
    struct timespec used;
    char account[RB_NKEY_ID_LEN_MAX + 1];
};

struct ages {
    struct rb_resolver *resolver;
    struct aged *items;
    uint32_t count, cap;
};

static void note_age(void *ctx, const char *account)
{
    struct ages *ages = ctx;
    struct rb_jwt_file file;
    if (rb_jwt_file_read(&ages->resolver->directory, RB_SHELF_ACCOUNTS, account, &file) &&
        RB_GROW_TO(NULL, ages->items, ages->cap, 64, ages->count)) {
        ages->items[ages->count].used = is_needed(ages->resolver, account)
                                            ? (struct timespec){ .tv_sec = INT64_MAX }
                                            : file.status.st_mtim;
        memcpy(ages->items[ages->count++].account, account, strlen(account) + 1);
    }
    free(file.bytes);
}

static int by_age(const void *left, const void *right)
{
    const struct timespec *a = left, *b = right;
    return a->tv_sec != b->tv_sec ? (a->tv_sec > b->tv_sec) - (a->tv_sec < b->tv_sec)
                                  : (a->tv_nsec > b->tv_nsec) - (a->tv_nsec < b->tv_nsec);
}

/* Removes the files that were used least recently, until there is room. */
static void evict(struct rb_resolver *resolver, int64_t limit)
{
    struct ages ages = { .resolver = resolver };
    walk(resolver, note_age, &ages);
    if (ages.count > 0) {
        qsort(ages.items, ages.count, sizeof(*ages.items), by_age);
    }
    for (uint32_t i = 0; i < ages.count && ages.count - i >= limit - limit / EVICTED_PART; i++) {
        (void)rb_jwt_file_remove(&resolver->directory, RB_SHELF_ACCOUNTS, ages.items[i].account,
                                 false);
    }
    rb_free(NULL, ages.items, ages.cap * sizeof(*ages.items));
    resolver->writer.tally.known = false;
}

/* Writing */

/* `old`: the file that it replaces. */
static bool store(struct rb_resolver *resolver, const char *account, struct rb_slice token,
                  const struct rb_jwt_file *old, char why[RB_JWT_WHY_MAX])
{
    struct rb_jwt_tally *tally = &resolver->writer.tally;
    int64_t limit = rb_jwt_writer_options(resolver)->limit;
    if (old->bytes == NULL && limit > 0 && need_tally(resolver)->count >= limit) {
        if (resolver->type == RB_RESOLVER_FULL) {
            return rb_jwt_refuse(why, "jwt store is full");
        }
        evict(resolver, limit);
    }
    if (!rb_jwt_file_write(&resolver->directory, RB_SHELF_ACCOUNTS, account, token)) {
        tally->known = false;
        return rb_jwt_refuse(why, "cannot write %s/%s.jwt: %s",
                             rb_jwt_writer_options(resolver)->dir, account, strerror(errno));
    }
    if (old->bytes != NULL) {
        rb_jwt_tally_count(tally, old->token, -1);
    }
    rb_jwt_tally_count(tally, token, 1);
    return true;
}

/* Returns the last JWT that the account has had here; NULL: none that this server would use. */
static const struct rb_policy *read_last(struct rb_resolver *resolver, const char *account,
                                         const struct rb_jwt_file *own)
{
    char why[RB_JWT_WHY_MAX];
    struct rb_jwt_file gone = { 0 };
    if (own->bytes == NULL &&
        !rb_jwt_file_read(&resolver->directory, RB_SHELF_GONE, account, &gone)) {
        return NULL;
    }
    const struct rb_policy *last =
        rb_request_read(resolver, resolver->writing.config, rb_slice_text(account),
                        own->bytes != NULL ? own->token : gone.token, why);
    free(gone.bytes);
    return last;
}

/* Invariant 1. */
static bool store_pushed(struct rb_resolver *resolver, const struct rb_resolver_job *job,
                         const struct rb_jwt_file *old, char why[RB_JWT_WHY_MAX])
{
    const struct rb_policy *last = read_last(resolver, job->account, old);
    const struct rb_policy *read =
        last == NULL
            ? NULL
            : rb_request_read(resolver, resolver->writing.config, RB_S(""), job->msg.body, why);
    const bool follows =
        last == NULL || (read != NULL && rb_request_may_replace(read, last, true, why));
    rb_policy_release(read);
    rb_policy_release(last);
    return follows && store(resolver, job->account, job->msg.body, old, why);
}

void rb_jwt_writer_push(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    char why[RB_JWT_WHY_MAX];
    struct rb_jwt_file old;
    (void)rb_jwt_file_read(&resolver->directory, RB_SHELF_ACCOUNTS, job->account, &old);
    if (rb_slice_equal(old.token, job->msg.body) || store_pushed(resolver, job, &old, why)) {
        (void)rb_jwt_file_remove(&resolver->directory, RB_SHELF_DELETIONS, job->account, true);
        (void)rb_worker_pass(&resolver->loading, job, rb_loader_take_push, false);
    } else {
        rb_request_conclude(job, "jwt update resulted in error", why);
        rb_request_answer(resolver, job);
    }
    free(old.bytes);
}

enum merged { MERGE_REFUSED, MERGE_KEPT, MERGE_STORED };

/* No PACK has an expired JWT, so the server that has offered an older one gets it as a push. */
static bool has_later(struct rb_resolver *resolver, const char *account,
                      const struct rb_jwt_file *old, const struct rb_policy *offered,
                      char why[RB_JWT_WHY_MAX])
{
    const struct rb_policy *last = read_last(resolver, account, old);
    const bool later = last != NULL && !rb_request_may_replace(offered, last, false, why);
    if (later) {
        const struct rb_jwt *jwt = &last->accounts[0].claims->jwt;
        const int64_t expires_s = rb_jwt_peek_expiry(jwt->text);
        if (expires_s > 0 && expires_s <= rb_resolver_now_s(resolver)) {
            rb_resolver_ask(resolver, RB_CLAIMS_UPDATE, jwt->subject, jwt->text);
        }
    }
    rb_policy_release(last);
    return later;
}

/* Invariant 1. */
static enum merged merge(struct rb_resolver *resolver, struct rb_slice name, struct rb_slice token,
                         char why[RB_JWT_WHY_MAX])
{
    char account[RB_NKEY_ID_LEN_MAX + 1] = "";
    struct rb_jwt_file old;
    if (!rb_nkey_is_id(name, RB_NKEY_ACCOUNT)) {
        (void)rb_jwt_refuse(why, "key to merge is not a valid public account key");
        return MERGE_REFUSED;
    }
    memcpy(account, name.ptr, name.len);
    bool same = rb_jwt_file_read(&resolver->directory, RB_SHELF_ACCOUNTS, account, &old) &&
                rb_slice_equal(old.token, token);
    const struct rb_policy *read =
        same ? NULL : rb_request_read(resolver, resolver->writing.config, name, token, why);
    const struct rb_jwt *jwt = read == NULL ? NULL : &read->accounts[0].claims->jwt;
    enum merged merged = MERGE_REFUSED;
    if (same) {
        merged = MERGE_KEPT;
    } else if (jwt != NULL && old.bytes == NULL && rb_jwt_writer_is_deleted(resolver, jwt)) {
        (void)rb_jwt_refuse(why, "it was deleted");
    } else if (jwt != NULL && has_later(resolver, account, &old, read, why)) {
        merged = old.bytes != NULL ? MERGE_KEPT : MERGE_REFUSED;
    } else if (jwt != NULL && store(resolver, account, token, &old, why)) {
        (void)rb_jwt_file_remove(&resolver->directory, RB_SHELF_DELETIONS, account, false);
        merged = MERGE_STORED;
    }
    rb_policy_release(read);
    free(old.bytes);
    return merged;
}

/* Takes lines of "account|token". */
static void merge_pack(struct rb_resolver *resolver, struct rb_slice pack)
{
    char why[RB_JWT_WHY_MAX];
    for (struct rb_slice token, name; rb_slice_next_part(&pack, '\n', &token);) {
        if (token.len == 0 || !rb_slice_next_part(&token, '|', &name)) {
            continue;
        }
        const struct rb_claims_msg msg = { .account = name, .body = rb_creds_token(token) };
        enum merged merged = merge(resolver, name, msg.body, why);
        uint64_t skipped;
        if (merged == MERGE_STORED) {
            (void)rb_worker_pass(&resolver->loading, rb_resolver_job_of(&msg),
                                 rb_loader_take_fetched, false);
        } else if (merged == MERGE_REFUSED &&
                   rb_log_limit_pass(&resolver->writer.log_limit, rb_env_now(&resolver->env),
                                     &skipped)) {
            char line[RB_JWT_WHY_MAX];
            (void)rb_jwt_refuse(line, "%.*s: %s", name.len > 64 ? 64 : (int)name.len,
                                (const char *)name.ptr, why);
            rb_log_wrn(resolver->log, "resolver: a JWT from another server is not stored: %s",
                       line);
        }
    }
}

void rb_jwt_writer_merge(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    if (job->msg.kind == RB_CLAIMS_PACK_ANSWER) {
        merge_pack(resolver, job->msg.body);
        if (job->msg.body.len == 0 && resolver->writer.compares) { /* invariant 2 */
            resolver->writer.compares = false;
            resolver->writer.pulled_count = 0;
            rb_resolver_ask(resolver, RB_CLAIMS_COMPARE, RB_S(""), own_hash(resolver));
        }
        free(job);
        return;
    }
    job->msg.body = rb_creds_token(job->msg.body);
    job->failed = merge(resolver, job->msg.account, job->msg.body, job->text) == MERGE_REFUSED;
    (void)rb_worker_pass(&resolver->loading, job,
                         job->failed ? rb_loader_take_absent : rb_loader_take_fetched, false);
}

void rb_jwt_writer_configure(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    const struct rb_config_resolver *options = rb_jwt_writer_options(resolver);
    struct rb_jwt_writer *writer = &resolver->writer;
    uint64_t now_ns = rb_env_now(&resolver->env);
    char why[RB_JWT_WHY_MAX];
    writer->tally.known = false;
    writer->sweep_ns = now_ns + RB_SECOND_NS;
    writer->log_limit = (struct rb_log_limit){ .interval_ns = SWEEP_NS, .burst = 10 };
    if (writer->sync_ns == 0 || writer->sync_ns > now_ns + options->interval_ns) {
        writer->sync_ns = now_ns + options->interval_ns; /* reloads must not put it off */
    }
    for (uint32_t i = 0; i < options->preload_count; i++) {
        const struct rb_preload *preload = &options->preloads[i];
        if (merge(resolver, preload->account, preload->token, why) == MERGE_REFUSED) {
            char line[RB_JWT_WHY_MAX];
            (void)rb_jwt_refuse(line, "%.*s: %s", RB_S_ARG(preload->account), why);
            rb_log_wrn(resolver->log, "resolver: a preloaded JWT is not stored: %s", line);
        }
    }
    rb_resolver_configured(resolver, job);
}

/* LIST, PACK and COMPARE */

struct jwt_listing {
    struct rb_resolver *resolver;
    struct rb_slice reply;
    struct rb_out *json; /* NULL: it is a PACK */
    uint32_t count;
};

static void list_one(void *ctx, const char *account)
{
    struct jwt_listing *listing = ctx;
    struct rb_resolver *resolver = listing->resolver;
    struct rb_jwt_file file;
    (void)rb_jwt_file_read(&resolver->directory, RB_SHELF_ACCOUNTS, account, &file);
    int64_t expires_s = rb_jwt_peek_expiry(file.token);
    if (file.token.len > 0 && (expires_s <= 0 || expires_s > rb_resolver_now_s(resolver))) {
        struct rb_out line = { .max = 2 * RB_JWT_BYTES_MAX };
        if (listing->json != NULL) {
            rb_json_string(listing->json, rb_slice_text(account));
        } else {
            rb_out_printf(&line, "%s|", account);
            rb_out_put(&line, file.token);
            rb_resolver_publish(resolver, line.failed ? RB_S("") : listing->reply,
                                rb_out_slice(&line));
            rb_jwt_writer_pace(resolver, &listing->count);
        }
        rb_out_deinit(&line);
    }
    free(file.bytes);
}

void rb_jwt_writer_list(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    struct rb_out text = { .max = LIST_BYTES_MAX };
    rb_json_object(&text);
    rb_json_set_array(&text, "data");
    walk(resolver, list_one, &(struct jwt_listing){ .resolver = resolver, .json = &text });
    rb_json_array_end(&text);
    rb_json_key(&text, "server");
    resolver->host->write_server(resolver->node, &text);
    rb_json_object_end(&text);
    if (text.failed) {
        rb_request_conclude(job, "list request error", "the list is too long");
        rb_request_answer(resolver, job);
    } else {
        rb_resolver_publish(resolver, job->msg.reply, rb_out_slice(&text));
        free(job);
    }
    rb_out_deinit(&text);
}

void rb_jwt_writer_pack(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    if (job->msg.reply.len > 0 && !rb_slice_equal(job->msg.body, own_hash(resolver))) {
        walk(resolver, list_one,
             &(struct jwt_listing){ .resolver = resolver, .reply = job->msg.reply });
        if (job->msg.body.len == RB_JWT_HASH_BYTES) { /* of a server: tools send no hash */
            rb_jwt_writer_tell_deletions(resolver);
        }
    }
    rb_resolver_publish(resolver, job->msg.reply, RB_S(""));
    free(job);
}

void rb_jwt_writer_compare(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    uint8_t offer[RB_JWT_HASH_BYTES + RB_NKEY_PUBLIC_LEN];
    struct rb_writer out = rb_writer_over(offer, sizeof(offer));
    if (!rb_slice_equal(job->msg.body, own_hash(resolver))) {
        rb_write_slice(&out, own_hash(resolver));
        rb_write_slice(&out, rb_slice_text(rb_node_shared(resolver->node)->server_id));
        rb_resolver_publish(resolver, job->msg.reply, rb_slice_of(offer, rb_writer_len(&out)));
    }
    free(job);
}

void rb_jwt_writer_pull(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    struct rb_jwt_writer *writer = &resolver->writer;
    struct rb_reader offer = rb_reader_over(job->msg.body);
    const struct rb_slice hash = rb_read_slice(&offer, RB_JWT_HASH_BYTES);
    const struct rb_slice server = rb_read_slice(&offer, RB_NKEY_PUBLIC_LEN);
    bool wanted = resolver->type == RB_RESOLVER_FULL && rb_nkey_is_public(server, RB_NKEY_SERVER) &&
                  writer->pulled_count < RB_RESOLVER_PULLS_MAX &&
                  !rb_slice_equal(hash, own_hash(resolver));
    for (uint32_t i = 0; wanted && i < writer->pulled_count; i++) {
        wanted = memcmp(writer->pulled[i], hash.ptr, hash.len) != 0;
    }
    if (wanted) {
        memcpy(writer->pulled[writer->pulled_count++], hash.ptr, hash.len);
        rb_resolver_ask(resolver, RB_CLAIMS_PULL, server, own_hash(resolver));
    }
    free(job);
}

/* Time */

void rb_jwt_writer_greet(struct rb_resolver *resolver, struct rb_resolver_job *job)
{
    uint64_t soon_ns = rb_env_now(&resolver->env) + RB_RESOLVER_GREET_NS;
    resolver->writer.sync_ns =
        soon_ns < resolver->writer.sync_ns ? soon_ns : resolver->writer.sync_ns;
    free(job);
}

uint64_t rb_jwt_writer_turn(struct rb_resolver *resolver, uint64_t now_ns)
{
    const struct rb_config_resolver *options = rb_jwt_writer_options(resolver);
    struct rb_jwt_writer *writer = &resolver->writer;
    if (now_ns >= writer->sweep_ns) {
        int64_t expires_s = writer->tally.expires_s;
        writer->tally.known &=
            options->ttl_ns == 0 && (expires_s == 0 || expires_s > rb_resolver_now_s(resolver));
        (void)need_tally(resolver);
        writer->sweep_ns =
            now_ns +
            (options->ttl_ns != 0 && options->ttl_ns < SWEEP_NS ? options->ttl_ns : SWEEP_NS);
    }
    if (resolver->type != RB_RESOLVER_FULL) {
        return writer->sweep_ns;
    }
    if (now_ns >= writer->sync_ns) { /* invariant 2 */
        rb_resolver_ask(resolver, RB_CLAIMS_PACK, RB_S(""), own_hash(resolver));
        writer->compares = true;
        writer->sync_ns = now_ns + options->interval_ns;
    }
    return writer->sync_ns < writer->sweep_ns ? writer->sync_ns : writer->sweep_ns;
}
