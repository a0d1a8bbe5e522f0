/* rights.c - compiles the permissions of a connection.
 *
 * 1. Those of a configured user are shared by its connections on this shard; the cache holds one
 *    count.
 * 2. A JWT without permissions has the default ones of its account, which are shared likewise.
 * 3. Requests to an auth callout service carry passwords, and its answers grant rights. So in its
 *    account nobody may publish a request, and only the service's own users may read requests, or
 *    read and publish answers.
 */
#include "core/client/client_inside.h"

#include <string.h>

#include "core/account/perms.h"
#include "core/client/identity.h"
#include "core/client/state.h"
#include "jwt/account.h"
#include "jwt/user.h"

#define RIGHTS_ARENA_BYTES 1024

/* Invariant 1 */

struct cached_perms {
    const struct rb_permissions *source; /* in the policy */
    struct rb_perms *perms;
};

void rb_perms_cache_drop(struct rb_core *core)
{
    if (!rb_map_is_ready(&core->client_room->perms_map)) {
        return;
    }
    uint32_t at = 0;
    for (struct cached_perms *cached;
         (cached = rb_map_next(&core->client_room->perms_map, &at)) != NULL;) {
        rb_perms_release(cached->perms);
        rb_free(core->budget, cached, sizeof(*cached));
    }
    rb_map_deinit(&core->client_room->perms_map);
    core->client_room->perms_map = (struct rb_map){ 0 };
}

static enum rb_err find_shared(struct rb_core *core, const struct rb_permissions *source,
                               struct rb_perms **ret_perms)
{
    if (!rb_map_is_ready(&core->client_room->perms_map)) {
        rb_map_init(&core->client_room->perms_map, core->budget, 0,
                    RB_MAP_BYTES(struct cached_perms, source));
    }
    struct rb_slice key = rb_slice_of(&source, sizeof(source));
    struct cached_perms *cached =
        rb_map_find(&core->client_room->perms_map, rb_slice_hash(key), key);
    if (cached == NULL) {
        cached = rb_alloc(core->budget, sizeof(*cached));
        if (cached == NULL) {
            return RB_ERR_MEMORY;
        }
        cached->source = source;
        enum rb_err err = rb_perms_create(core->budget, source, &cached->perms);
        if (err == RB_OK) {
            err = rb_map_insert(&core->client_room->perms_map,
                                rb_map_hash_of(&core->client_room->perms_map, cached), cached);
            if (err != RB_OK) {
                rb_perms_release(cached->perms);
            }
        }
        if (err != RB_OK) {
            rb_free(core->budget, cached, sizeof(*cached));
            return err;
        }
    }
    *ret_perms = rb_perms_hold(cached->perms);
    return RB_OK;
}

/* Invariant 3 */

/* Returns how many of the callout's subjects are denied: 0, 1 or 2. */
static uint32_t guard_of(const struct rb_account *account, const struct rb_verdict *verdict)
{
    const struct rb_jwt_account *claims = rb_account_claims(account);
    const struct rb_callout *callout =
        claims != NULL ? claims->callout : account->core->settings->policy->callout;
    if (callout == NULL || verdict->custom != NULL ||
        !rb_slice_equal(callout->account, account->name)) {
        return 0;
    }
    bool delegated = verdict->claims != NULL && verdict->claims->delegated;
    return !delegated && rb_jwt_texts_have(&callout->users, verdict->name) ? 1 : 2;
}

static bool deny(struct rb_arena *arena, struct rb_perm_list *list, uint32_t count)
{
    const struct rb_slice subjects[] = { RB_S(RB_CALLOUT_SUBJECT), RB_S(RB_CALLOUT_INBOX ">") };
    struct rb_perm_entry *entries = rb_arena_take(arena, (list->count + count) * sizeof(*entries));
    if (entries == NULL) {
        return false;
    }
    for (uint32_t i = 0; i < list->count + count; i++) {
        entries[i] = i < list->count
                         ? list->entries[i]
                         : (struct rb_perm_entry){ .subject = subjects[i - list->count] };
    }
    *list = (struct rb_perm_list){ entries, list->count + count, true };
    return true;
}

static enum rb_err create_guarded(struct rb_core *core, const struct rb_permissions *source,
                                  uint32_t guard, struct rb_perms **ret_perms)
{
    struct rb_permissions guarded = source == NULL ? (struct rb_permissions){ 0 } : *source;
    struct rb_arena *arena = NULL;
    bool made = rb_arena_create(RIGHTS_ARENA_BYTES, &arena) == RB_OK &&
                deny(arena, &guarded.publish_deny, guard) &&
                (guard == 1 || deny(arena, &guarded.subscribe_deny, guard));
    enum rb_err err = made ? rb_perms_create(core->budget, &guarded, ret_perms) : RB_ERR_MEMORY;
    rb_arena_destroy(arena);
    return err;
}

/* Both together */

/* Invariant 2. */
static const struct rb_permissions *source_of(const struct rb_account *account,
                                              const struct rb_verdict *verdict)
{
    const struct rb_jwt_account *claims = rb_account_claims(account);
    return verdict->permissions == NULL && verdict->claims != NULL && claims != NULL
               ? claims->default_permissions
               : verdict->permissions;
}

static enum rb_err find_default(struct rb_account *account, const struct rb_permissions *source,
                                struct rb_perms **ret_perms)
{
    enum rb_err err = account->default_perms != NULL
                          ? RB_OK
                          : rb_perms_create(account->core->budget, source, &account->default_perms);
    *ret_perms = err == RB_OK ? rb_perms_hold(account->default_perms) : NULL;
    return err;
}

enum rb_err rb_conn_make_perms(struct rb_account *account, const struct rb_verdict *verdict,
                               struct rb_perms **ret_perms)
{
    struct rb_core *core = account->core;
    const struct rb_permissions *source = source_of(account, verdict);
    uint32_t guard = guard_of(account, verdict);
    *ret_perms = NULL;
    return guard > 0                        ? create_guarded(core, source, guard, ret_perms)
           : source == NULL                 ? RB_OK
           : source != verdict->permissions ? find_default(account, source, ret_perms)
           : verdict->user != NULL          ? find_shared(core, source, ret_perms)
                                            : rb_perms_create(core->budget, source, ret_perms);
}

static struct rb_verdict verdict_of_conn(const struct rb_conn *conn,
                                         const struct rb_policy_user *user)
{
    return (struct rb_verdict){ .user = user,
                                .name = conn->client.identity,
                                .claims = conn->client.claims,
                                .permissions = conn->client.claims != NULL
                                                   ? conn->client.claims->permissions
                                               : user != NULL ? user->permissions
                                                              : NULL };
}

bool rb_conn_copy_perms(struct rb_conn *conn, const struct rb_perms *model)
{
    const struct rb_permissions *const source = rb_perms_source(model);
    const struct rb_verdict verdict =
        conn->client.custom == NULL
            ? verdict_of_conn(conn, conn->client.user)
            : (struct rb_verdict){ .custom = conn->client.custom, .permissions = source };
    return rb_conn_make_perms(conn->account, &verdict, &conn->perms) == RB_OK &&
           rb_permissions_equal(source, rb_perms_source(conn->perms));
}

bool rb_conn_perms_differ(struct rb_conn *conn, const struct rb_policy_user *user,
                          struct rb_perms **ret_perms)
{
    const struct rb_permissions *own = rb_perms_source(conn->perms);
    const struct rb_verdict verdict = verdict_of_conn(conn, user);
    if (conn->client.custom != NULL ||
        (guard_of(conn->account, &verdict) == 0 &&
         rb_permissions_equal(own, source_of(conn->account, &verdict)))) {
        return false;
    }
    if (rb_conn_make_perms(conn->account, &verdict, ret_perms) != RB_OK) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    if (rb_permissions_equal(own, rb_perms_source(*ret_perms))) {
        rb_perms_release(*ret_perms);
        return false;
    }
    return true;
}

bool rb_user_may_publish(struct rb_account *account, struct rb_slice name, struct rb_slice subject)
{
    const struct rb_policy *policy = account->core->settings->policy;
    const struct rb_policy_user *user = rb_policy_user_by_name(policy, name);
    if (user == NULL || policy->accounts[user->account].id != account->id) {
        return false;
    }
    struct rb_perms *perms = NULL;
    if (user->permissions == NULL ||
        find_shared(account->core, user->permissions, &perms) != RB_OK) {
        return true;
    }
    const bool may = rb_perms_publish(perms, subject);
    rb_perms_release(perms);
    return may;
}
