/* replies.c - see replies.h. All entries live equally long, so the list is in order of expiry. */
#include "core/account/replies.h"

#include <string.h>

#include "base/steps.h"

#define LIFE_NS UINT64_C(2000000000)
#define REPLIES_MAX (1u << 20)
#define EXPIRE_STEPS 4096 /* of one turn */

struct reply {
    struct rb_list item;
    uint64_t expires_ns;
    uint32_t account, len;
    uint8_t mapped[];
};

struct key {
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
    struct key key;
    memcpy(&key, bytes.ptr, sizeof(key));
    return reply->account == key.account && rb_slice_equal(plain_of(reply), key.plain);
}

static struct reply *find(const struct rb_account *account, struct rb_slice plain)
{
    const struct key key = { account->id, plain };
    return rb_map_find(&account->core->reply_map, rb_slice_hash(plain),
                       rb_slice_of(&key, sizeof(key)));
}

static void free_reply(struct rb_core *core, struct reply *reply)
{
    (void)rb_map_remove(&core->reply_map, reply_hash(reply), reply);
    rb_list_remove(&reply->item);
    rb_free(core->budget, reply, sizeof(*reply) + reply->len);
}

static void expire(struct rb_core *core, struct rb_timer *timer)
{
    for (uint32_t i = 0; !rb_list_empty(&core->replies); i++) {
        struct reply *reply = RB_CONTAINER(core->replies.next, struct reply, item);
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
    rb_map_init(&core->reply_map, core->budget, REPLIES_MAX, reply_equal, reply_hash);
    rb_list_init(&core->replies);
    rb_timer_init(&core->reply_timer, RB_TIMER_REPLIES);
    core->on_timer[RB_TIMER_REPLIES] = expire;
}

void rb_replies_deinit(struct rb_core *core)
{
    while (!rb_list_empty(&core->replies)) {
        free_reply(core, RB_CONTAINER(core->replies.next, struct reply, item));
    }
    rb_map_deinit(&core->reply_map);
}

void rb_replies_add(const struct rb_account *account, struct rb_slice mapped)
{
    struct rb_core *core = account->core;
    struct reply *reply = find(account, rb_reply_plain(mapped));
    if (reply == NULL) {
        reply = rb_alloc(core->budget, sizeof(*reply) + mapped.len);
        if (reply == NULL) {
            return;
        }
        reply->account = account->id;
        reply->len = (uint32_t)mapped.len;
        memcpy(reply->mapped, mapped.ptr, mapped.len);
        rb_list_init(&reply->item);
        if (rb_map_insert(&core->reply_map, reply_hash(reply), reply) != RB_OK) {
            rb_free(core->budget, reply, sizeof(*reply) + mapped.len);
            return;
        }
    }
    memcpy(reply->mapped, mapped.ptr, RB_REPLY_PREFIX_LEN); /* the requestor may have moved */
    reply->expires_ns = core->now_ns + LIFE_NS;
    rb_list_remove(&reply->item);
    rb_list_append(&core->replies, &reply->item);
    if (!rb_timer_armed(&core->reply_timer)) {
        rb_wheel_arm(&core->wheel, &core->reply_timer, reply->expires_ns);
    }
    core->beyond_cluster = true;
}

struct rb_slice rb_replies_find(const struct rb_account *account, struct rb_slice plain)
{
    const struct reply *reply = account->core->reply_map.count == 0 ? NULL : find(account, plain);
    return reply == NULL ? RB_S("") : rb_slice_of(reply->mapped, reply->len);
}
