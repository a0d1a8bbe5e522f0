/* account.c - what an account's sessions on one shard share. */
#include "mqtt/session/session.h"

#include "core/deliver/deliver.h"

#define DELETED_SUBJECT RB_S("$JS.EVENT.ADVISORY.STREAM.DELETED.$MQTT_msgs")

static uint64_t hash_of(const struct rb_account *account)
{
    return rb_map_hash_number(account->id);
}

static uint64_t account_hash(const void *item)
{
    return hash_of(((const struct rb_mqtt_account *)item)->js.account);
}

static bool account_equal(const void *item, struct rb_slice key)
{
    return (const void *)((const struct rb_mqtt_account *)item)->js.account == key.ptr;
}

void rb_mqtt_accounts_init(struct rb_mqtt *mqtt)
{
    rb_map_init(&mqtt->accounts, mqtt->core->budget, 0, RB_MAP_BY(account_equal, account_hash));
}

static void wake_sessions(const struct rb_mqtt_account *account)
{
    uint32_t at = 0;
    for (struct rb_mqtt_session *session;
         (session = rb_map_next(&account->mqtt->sessions, &at)) != NULL;) {
        if (session->account == account && session->accepted) {
            rb_mqtt_wake(session);
        }
    }
}

/* The body is the number of the session; 0: any may have been taken while this shard was not reached. */
static bool take_eviction(struct rb_account *of, void *ctx, const struct rb_msg *msg)
{
    struct rb_mqtt_account *account = ctx;
    uint64_t number = 0;
    if (msg->reply.len == 0 || !rb_slice_starts(msg->reply, RB_S(RB_MQTT_INBOX)) ||
        !rb_slice_decimal(msg->payload, 18, &number)) {
        return false;
    }
    if (number == 0) {
        account->doubt_count++;
        wake_sessions(account);
    }
    struct rb_mqtt_session *session = rb_mqtt_session_find(account->mqtt, number);
    if (session != NULL && session->account == account) {
        rb_mqtt_session_evict(session, msg->reply);
    } else {
        (void)rb_account_publish(of, msg->reply, RB_S(""), 0, RB_S(""));
    }
    return true;
}

/* Nothing else tells a subscriber that its consumers are gone. */
static bool take_deletion(struct rb_account *of, void *ctx, const struct rb_msg *msg)
{
    struct rb_mqtt_account *account = ctx;
    if ((msg->origin.kind == RB_ORIGIN_LEAF) != account->js.by_leaf[RB_MQTT_MESSAGES]) {
        return true; /* of another domain */
    }
    account->js.ready = false;
    account->deleted_number = account->mqtt->session_count;
    wake_sessions(account);
    return true;
}

static void streams_checked(struct rb_mqtt_wait *wait)
{
    struct rb_mqtt_account *account = RB_CONTAINER(wait, struct rb_mqtt_account, js.checking);
    account->js.ready = wait->result == RB_MQTT_DONE;
    RB_LIST_EACH_SAFE (struct rb_mqtt_session, session, &account->waiting, link) {
        session->requests.result = wait->result;
        rb_mqtt_wake(session);
    }
    if (account->js.ready) {
        rb_mqtt_sweep_soon(account);
    }
}

struct rb_mqtt_account *rb_mqtt_account_of(struct rb_mqtt *mqtt, struct rb_account *of)
{
    struct rb_mqtt_account *account = rb_map_find(&mqtt->accounts, hash_of(of), rb_slice_of(of, 0));
    if (account != NULL) {
        return account;
    }
    account = rb_alloc(mqtt->core->budget, sizeof(*account));
    if (account == NULL || rb_mqtt_js_init(&account->js, of) != RB_OK) {
        goto fail_js;
    }
    account->evictions = (struct rb_internal_sub){ .take = take_eviction, .ctx = account };
    if (rb_account_listen(of, rb_slice_text(account->js.inbox.name), &account->evictions) !=
        RB_OK) {
        goto fail_listen;
    }
    account->deletions = (struct rb_internal_sub){ .take = take_deletion, .ctx = account };
    if (rb_account_listen(of, DELETED_SUBJECT, &account->deletions) != RB_OK) {
        goto fail_deletions;
    }
    if (rb_map_insert(&mqtt->accounts, hash_of(of), account) != RB_OK) {
        goto fail_insert;
    }
    account->mqtt = mqtt;
    account->js.checking.done = streams_checked;
    rb_list_init(&account->waiting);
    rb_mqtt_sweeps_init(account);
    rb_mqtt_watch_init(account);
    return account;

fail_insert:
    rb_account_unlisten(of, &account->deletions);
fail_deletions:
    rb_account_unlisten(of, &account->evictions);
fail_listen:
    rb_mqtt_js_deinit(&account->js);
fail_js:
    rb_free(mqtt->core->budget, account, sizeof(*account));
    return NULL;
}

static void destroy_account(struct rb_mqtt_account *account)
{
    struct rb_core *core = account->js.core;
    rb_assert(account->session_count == 0);
    rb_wheel_disarm(&core->wheel, &account->timer.timer);
    rb_mqtt_watch_deinit(account);
    rb_account_unlisten(account->js.account, &account->evictions);
    rb_account_unlisten(account->js.account, &account->deletions);
    rb_mqtt_js_deinit(&account->js);
    rb_free(core->budget, account, sizeof(*account));
}

void rb_mqtt_account_free(struct rb_mqtt_account *account)
{
    (void)rb_map_remove(&account->mqtt->accounts, account_hash(account), account);
    destroy_account(account);
}

void rb_mqtt_accounts_deinit(struct rb_mqtt *mqtt)
{
    uint32_t at = 0;
    for (struct rb_mqtt_account *account; (account = rb_map_next(&mqtt->accounts, &at)) != NULL;) {
        destroy_account(account);
    }
    rb_map_deinit(&mqtt->accounts);
}

bool rb_mqtt_is_alone(const struct rb_mqtt *mqtt)
{
    const struct rb_core_settings *settings = mqtt->core->settings;
    return settings->cluster == NULL && settings->leaf == NULL && settings->gateway == NULL;
}

/* A server without a name has another one at each start. If it is alone, all records are its own. */
bool rb_mqtt_is_own_origin(const struct rb_mqtt *mqtt, struct rb_slice origin)
{
    return rb_slice_equal(origin, rb_slice_text(mqtt->origin)) || rb_mqtt_is_alone(mqtt);
}
