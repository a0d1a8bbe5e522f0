/* state.h - what only this room keeps of a shard: core->client_room. */
#pragma once

#include "base/zone.h"
#include "core/client/reached_limits.h"
#include "core/core.h"

/** Updates of single accounts, in slices (update.c). They use the reload's `settling`. */
struct rb_updates {
    struct rb_chore chore;
    const struct rb_account_update *at, *end;
    struct rb_account *account; /* that of `at`, once it has its new policy */
    enum { RB_UPDATE_CONNS, RB_UPDATE_DELEGATED, RB_UPDATE_IMPORTS, RB_UPDATE_LEAFS } stage;
    struct rb_list *conn_at;     /* the next one of `conns` */
    const struct rb_list *conns; /* its own, or those of an account with users of its callout */
    uint32_t account_at;         /* in core->accounts: the next one that may have such users */
    bool ends_delegated;         /* they all end */
    enum rb_err err;
    void (*done)(void *ctx, enum rb_err err); /* NULL: none is under way */
    void *ctx;
};

struct rb_client_room {
    struct rb_core *core;
    struct rb_map perms_map; /* compiled permissions by their source (rights.c) */
    struct rb_updates updates;
    struct rb_reached_limits refusals;
    /* logins that take several steps */
    struct rb_list due_logins; /* struct rb_pending_login: those that can take their next one */
    struct rb_chore login_chore;
    uint32_t login_turn, turn_logins; /* a turn, and the JWTs that CONNECT had checked in it */
    struct rb_zones zones;            /* of the hours in users' JWTs */
    /* walks through all clients (orders.c) */
    struct rb_visit tell_visit; /* sends a new INFO to each */
    struct rb_chore tell;
    struct rb_visit shed_visit; /* ends those beyond the server's limit */
    struct rb_chore shed;
    int64_t shed_limit;
    uint64_t shed_skip;
    struct rb_chore shed_accounts; /* ends those beyond their account's limit */
    uint32_t shed_account_at;
    struct rb_visit end_visit; /* ends all when the server stops */
    struct rb_chore end;
};
