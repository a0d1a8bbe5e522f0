/* far_conns.c - counts an account's connections on other servers of the cluster, which its limit
 * includes.
 *
 * 1. Each server tells the others whenever an account's number changes, and each 30 s. Shard 0
 *    keeps the last number of every server; their sum is in rb_account_record, where all shards see
 *    it when a client logs in.
 * 2. A new server gets all numbers and is asked about accounts with a limit, twice: the first time
 *    its interest may still be under way. All servers are asked when a reload added an account.
 * 3. A server that left, or is in lame duck mode, counts as if it had none.
 * 4. Two servers may accept the last client of an account at the same time. Then both end theirs,
 *    as nats-server does: a client that reconnects finds room.
 */
#include "server/system/events_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "cluster/members/members.h"
#include "proto/json_read.h"
#include "proto/subject.h"
#include "server/node/node.h"
#include "core/client/orders.h"

#define GREET_NS (UINT64_C(250) * 1000 * 1000)
#define GREET_AGAIN_NS (UINT64_C(2) * 1000 * 1000 * 1000)
#define SUBJECT_MAX 4096
#define CONNS_MAX INT32_MAX /* of an account on one server: larger numbers are invalid */

struct far_server {
    struct far_server *next;
    char id[RB_MEMBER_TEXT_MAX];
    bool lame_duck;
    uint32_t cap;
    uint32_t *conns; /* by the slot of the account, which is held while it has some */
};

struct rb_far_conns {
    struct rb_internal_sub conns, answers, lame_duck;
    struct far_server *servers;
    uint64_t live; /* peers that were greeted */
    uint32_t greetings;
};

/* Servers */

static void drop_conns(struct rb_events *events, struct far_server *server)
{
    for (uint32_t slot = 0; slot < server->cap; slot++) {
        if (server->conns[slot] > 0) {
            struct rb_account *account = events->core->accounts[slot];
            atomic_fetch_sub(&account->record->far_conns, server->conns[slot]);
            atomic_fetch_sub(&account->record->far_servers, 1);
            server->conns[slot] = 0;
            rb_account_release(account);
        }
    }
}

static struct far_server *find_server(struct rb_far_conns *far, struct rb_slice id)
{
    struct far_server *server = far->servers;
    while (server != NULL && !rb_slice_equal(rb_slice_text(server->id), id)) {
        server = server->next;
    }
    return server;
}

/* Finds or adds a server. NULL: not a server of the cluster, or no memory. */
static struct far_server *need_server(struct rb_events *events, struct rb_slice id)
{
    struct rb_far_conns *far = events->far;
    struct far_server *server = find_server(far, id);
    if (server == NULL && rb_members_has(events->shared->members, id)) {
        server = calloc(1, sizeof(*server));
        if (server != NULL) {
            (void)snprintf(server->id, sizeof(server->id), "%.*s", RB_S_ARG(id));
            server->next = far->servers;
            far->servers = server;
        }
    }
    return server;
}

static uint32_t *count_of(struct far_server *server, uint32_t account)
{
    if (account >= server->cap) {
        uint32_t cap = account + 16;
        uint32_t *grown = realloc(server->conns, cap * sizeof(*grown));
        if (grown == NULL) {
            return NULL;
        }
        memset(grown + server->cap, 0, (cap - server->cap) * sizeof(*grown));
        server->conns = grown;
        server->cap = cap;
    }
    return &server->conns[account];
}

static void forget_gone(struct rb_events *events)
{
    for (struct far_server **at = &events->far->servers; *at != NULL;) {
        struct far_server *server = *at;
        if (rb_members_has(events->shared->members, rb_slice_text(server->id))) {
            at = &server->next;
            continue;
        }
        drop_conns(events, server);
        *at = server->next;
        free(server->conns);
        free(server);
    }
}

/* Messages from other servers */

static void shed(struct rb_shard *shard, struct rb_task *task)
{
    rb_order_shed_accounts(rb_shard_core(shard));
    free(task);
}

/* Makes every shard look for accounts beyond their limit. */
static void shed_all(struct rb_events *events)
{
    for (uint32_t i = 0; i < events->shared->shard_count; i++) {
        struct rb_task *task = events->shared->node == NULL ? NULL : calloc(1, sizeof(*task));
        if (task != NULL) {
            task->run = shed;
            if (!rb_node_post(events->shared->node, i, task)) {
                free(task);
            }
        }
    }
}

static void take_count(struct rb_events *events, struct rb_slice server_id, struct rb_slice name,
                       int64_t conns)
{
    struct rb_account *account = rb_account_find(events->core, name);
    struct far_server *server = account == NULL ? NULL : need_server(events, server_id);
    uint32_t *count =
        server == NULL || server->lame_duck ? NULL : count_of(server, rb_account_slot(account->id));
    if (count == NULL || conns < 0 || conns > CONNS_MAX) {
        return;
    }
    int64_t more = conns - (int64_t)*count;
    atomic_fetch_add(&account->record->far_servers, (conns > 0) - (*count > 0));
    if (conns > 0) {
        (void)rb_account_hold(account);
    }
    if (*count > 0) {
        rb_account_release(account);
    }
    *count = (uint32_t)conns;
    atomic_fetch_add(&account->record->far_conns, more);
    if (more > 0 && rb_account_excess(account) > 0) {
        shed_all(events);
    }
}

static bool take_conns(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_events *events = ctx;
    json_t *server = NULL;
    struct rb_slice id = { NULL, 0 }, name = { NULL, 0 };
    int64_t conns = 0;
    const struct rb_json_field fields[] = { { "server", RB_JSON_OBJECT, &server },
                                            { "acc", RB_JSON_TEXT, &name },
                                            { "conns", RB_JSON_INT, &conns } };
    const struct rb_json_field server_fields[] = { { "id", RB_JSON_TEXT, &id } };
    if (!rb_msg_is_routed(msg)) {
        return false; /* this server's own */
    }
    json_t *root = rb_json_load(
        rb_slice_of(msg->payload.ptr + msg->header_len, msg->payload.len - msg->header_len));
    if (root != NULL && json_is_object(root) && rb_json_read_fields(root, fields, 3) &&
        server != NULL && rb_json_read_fields(server, server_fields, 1)) {
        take_count(events, id, name, conns);
    }
    json_decref(root);
    return true;
}

static bool take_lame_duck(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_events *events = ctx;
    struct rb_tokens tokens = rb_tokens_over(msg->subject);
    struct rb_slice id = { NULL, 0 };
    for (int i = 0; i < 3 && rb_tokens_next(&tokens, &id); i++) { /* $SYS.SERVER.<id>.LAMEDUCK */
    }
    struct far_server *server = !rb_msg_is_routed(msg) ? NULL : need_server(events, id);
    if (server != NULL) {
        server->lame_duck = true;
        drop_conns(events, server);
    }
    return server != NULL;
}

/* Messages to other servers */

void rb_far_conns_ask(struct rb_events *events, struct rb_account *account)
{
    char subject[SUBJECT_MAX], reply[128];
    int len =
        snprintf(subject, sizeof(subject), "$SYS.REQ.ACCOUNT.%.*s.CONNS", RB_S_ARG(account->name));
    struct rb_slice at = rb_slice_of(subject, len < 0 ? 0 : (size_t)len);
    if (len <= 0 || len >= SUBJECT_MAX || account->policy->limits.connections < 0 ||
        !rb_subject_valid(at) || rb_subject_has_wildcard(at)) {
        return;
    }
    (void)snprintf(reply, sizeof(reply), "$SYS._INBOX_.%s", events->shared->server_id);
    (void)rb_account_publish(events->system, at, rb_slice_text(reply), 0, RB_S(""));
}

bool rb_far_conns_greeting(struct rb_events *events)
{
    struct rb_far_conns *far = events->far;
    struct rb_core *core = events->core;
    if (far == NULL || far->greetings == 0) {
        return false;
    }
    if (--far->greetings > 0) {
        rb_wheel_arm(&core->wheel, &events->accounts_timer, core->now_ns + GREET_AGAIN_NS);
    }
    return true;
}

void rb_far_conns_account(struct rb_events *events)
{
    if (events->far != NULL && events->core->cluster.live != 0 && events->far->greetings == 0) {
        events->far->greetings = 1;
        rb_wheel_arm(&events->core->wheel, &events->accounts_timer,
                     events->core->now_ns + GREET_NS);
    }
}

void rb_far_conns_peers(struct rb_events *events)
{
    struct rb_far_conns *far = events->far;
    struct rb_core *core = events->core;
    if (far == NULL) {
        return;
    }
    forget_gone(events);
    if ((core->cluster.live & ~far->live) != 0) {
        far->greetings = 2;
        rb_wheel_arm(&core->wheel, &events->accounts_timer, core->now_ns + GREET_NS);
    }
    far->live = core->cluster.live;
}

/* Assembly */

static enum rb_err listen_to(struct rb_events *events, struct rb_internal_sub *internal,
                             rb_internal_take take, const char *subject)
{
    *internal = (struct rb_internal_sub){ .take = take, .ctx = events };
    return rb_account_listen(events->system, rb_slice_text(subject), internal);
}

enum rb_err rb_far_conns_begin(struct rb_events *events)
{
    char inbox[128];
    if (events->shared->members == NULL || events->core->options.shard_index != 0) {
        return RB_OK;
    }
    struct rb_far_conns *far = events->far = calloc(1, sizeof(*far));
    if (far == NULL) {
        return RB_ERR_MEMORY;
    }
    (void)snprintf(inbox, sizeof(inbox), "$SYS._INBOX_.%s", events->shared->server_id);
    enum rb_err err = listen_to(events, &far->conns, take_conns, "$SYS.SERVER.ACCOUNT.*.CONNS");
    if (err == RB_OK) {
        err = listen_to(events, &far->answers, take_conns, inbox);
    }
    if (err == RB_OK) {
        err = listen_to(events, &far->lame_duck, take_lame_duck, "$SYS.SERVER.*.LAMEDUCK");
    }
    return err;
}

void rb_far_conns_free(struct rb_far_conns *far)
{
    while (far != NULL && far->servers != NULL) {
        struct far_server *server = far->servers;
        far->servers = server->next;
        free(server->conns);
        free(server);
    }
    free(far);
}
