/* replies.c - see replies.h. The shard that gets a mapped reply puts it into the account's interest
 * table, and keeps an entry until it takes it out again. All entries live equally long, so the list is
 * in order of expiry. */
#include "core/account/replies.h"

#include <string.h>

#include "base/steps.h"
#include "core/account/account_inside.h"
#include "core/account/state.h"

#define LIFE_NS UINT64_C(2000000000)
#define REPLIES_MAX (1u << 20)
#define EXPIRE_STEPS 4096 /* of one turn */

struct reply {
    struct rb_list item;
    uint64_t expires_ns;
    uint32_t account, len;
    uint8_t mapped[];
};

struct reply_key {
    uint32_t account;
    struct rb_slice plain;
};

static struct rb_slice plain_of(const struct reply *reply)
{
    return rb_reply_plain(rb_slice_of(reply->mapped, reply->len));
}

static uint64_t reply_hash(const void *item)
{
    return rb_slice_hash(plain_of(item));
}

/* `bytes` are a struct key. */
static bool reply_equal(const void *item, struct rb_slice bytes)
{
    const struct reply *reply = item;
    struct reply_key key;
    memcpy(&key, bytes.ptr, sizeof(key));
    return reply->account == key.account && rb_slice_equal(plain_of(reply), key.plain);
}

static struct reply *find_reply(const struct rb_account *account, struct rb_slice plain)
{
    const struct reply_key key = { account->id, plain };
    return rb_map_find(&account->core->account_room->reply_map, rb_slice_hash(plain),
                       rb_slice_of(&key, sizeof(key)));
}

/* False: memory refused. */
static bool share_reply(struct rb_core *core, const struct reply *reply, uint32_t weight)
{
    struct rb_interest_table *table =
        &rb_account_table_at(core->account_table, rb_account_slot(reply->account))->interest;
    const struct rb_interest_key key = { .subject = plain_of(reply),
                                         .origin = rb_slice_of(reply->mapped, RB_REPLY_PREFIX_LEN),
                                         .kind = RB_OF_REPLIES };
    struct rb_interest_sum before;
    pthread_mutex_lock(&table->lock);
    const enum rb_err err =
        rb_interest_set(&core->interest, table, &key, core->options.shard_index, weight, &before);
    pthread_mutex_unlock(&table->lock);
    return err == RB_OK;
}

static void free_reply(struct rb_core *core, struct reply *reply)
{
    (void)share_reply(core, reply, 0);
    (void)rb_map_remove(&core->account_room->reply_map, reply_hash(reply), reply);
    rb_list_remove(&reply->item);
    rb_free(core->budget, reply, sizeof(*reply) + reply->len);
}

static void expire(struct rb_core *core, struct rb_timer *timer)
{
    for (uint32_t i = 0; !rb_list_empty(&core->account_room->replies); i++) {
        struct reply *reply = RB_CONTAINER(core->account_room->replies.next, struct reply, item);
        if (reply->expires_ns > core->now_ns || i == EXPIRE_STEPS) {
            rb_wheel_arm(&core->wheel, timer,
                         reply->expires_ns > core->now_ns ? reply->expires_ns : core->now_ns + 1);
            return;
        }
        rb_steps_take(1);
        free_reply(core, reply);
    }
}

void rb_replies_init(struct rb_core *core)
{
    rb_map_init(&core->account_room->reply_map, core->budget, REPLIES_MAX,
                RB_MAP_BY(reply_equal, reply_hash));
    rb_list_init(&core->account_room->replies);
    rb_timer_init(&core->account_room->reply_timer, RB_TIMER_REPLIES);
    core->on_timer[RB_TIMER_REPLIES] = expire;
}

void rb_replies_deinit(struct rb_core *core)
{
    while (!rb_list_empty(&core->account_room->replies)) {
        free_reply(core, RB_CONTAINER(core->account_room->replies.next, struct reply, item));
    }
    rb_map_deinit(&core->account_room->reply_map);
    rb_free(core->budget, core->account_room->found_reply, core->account_room->found_reply_cap);
}

void rb_replies_add(const struct rb_account *account, struct rb_slice mapped)
{
    struct rb_core *core = account->core;
    struct reply *reply = find_reply(account, rb_reply_plain(mapped));
    rb_accounts_reach_beyond(core);
    if (reply != NULL && memcmp(reply->mapped, mapped.ptr, RB_REPLY_PREFIX_LEN) != 0) {
        free_reply(core, reply); /* the requestor has moved */
        reply = NULL;
    }
    if (reply == NULL) {
        const size_t bytes = sizeof(*reply) + mapped.len;
        if (!rb_account_admit_request(account, core->account_room->reply_map.count * bytes,
                                      "requests from gateways")) {
            free_reply(core, RB_CONTAINER(core->account_room->replies.next, struct reply,
                                          item)); /* the oldest */
        }
        reply = rb_alloc(core->budget, bytes);
        if (reply == NULL) {
            return;
        }
        reply->account = account->id;
        reply->len = (uint32_t)mapped.len;
        memcpy(reply->mapped, mapped.ptr, mapped.len);
        rb_list_init(&reply->item);
        if (rb_map_insert(&core->account_room->reply_map, reply_hash(reply), reply) != RB_OK ||
            !share_reply(core, reply, 1)) {
            free_reply(core, reply);
            return;
        }
    }
    reply->expires_ns = core->now_ns + LIFE_NS;
    rb_list_remove(&reply->item);
    rb_list_append(&core->account_room->replies, &reply->item);
    if (!rb_timer_armed(&core->account_room->reply_timer)) {
        rb_wheel_arm(&core->wheel, &core->account_room->reply_timer, reply->expires_ns);
    }
}

struct rb_slice rb_replies_find(const struct rb_account *account, struct rb_slice plain)
{
    struct rb_core *core = account->core;
    const struct rb_interest_table *table = &account->record->interest;
    const size_t len = RB_REPLY_PREFIX_LEN + plain.len;
    uint8_t prefix[RB_REPLY_PREFIX_LEN];
    if (!rb_interest_has_kind(table, RB_OF_REPLIES) ||
        !rb_interest_reply_prefix(&core->interest, table, plain, prefix, sizeof(prefix)) ||
        !RB_GROW_TO(core->budget, core->account_room->found_reply,
                    core->account_room->found_reply_cap, 128, (uint32_t)len)) {
        return RB_S("");
    }
    memcpy(core->account_room->found_reply, prefix, sizeof(prefix));
    memcpy(core->account_room->found_reply + sizeof(prefix), plain.ptr, plain.len);
    return rb_slice_of(core->account_room->found_reply, len);
}
