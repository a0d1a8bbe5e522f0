/* Large payloads between the shards of a node: one copy for all of them. */
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "core/account/account.h"
#include "core/deliver/deliver.h"
#include "limit.h"
#include "node_rig.h"
#include "server/shard/shard.h"
#include "server/collect/report.h"
#include "server/system/events.h"
#include "test.h"

#define SHARDS 3
#define PAYLOAD_BYTES 20000

/* What one shard saw of the message. */
struct listener {
    struct rb_internal_sub internal;
    _Atomic(const uint8_t *) payload;
    struct rb_buf *held; /* so that no other payload gets its address */
};

static bool take(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct listener *listener = ctx;
    assert_non_null(msg->buf);
    assert_int_equal(msg->payload.len, PAYLOAD_BYTES);
    assert_int_equal(msg->payload.ptr[PAYLOAD_BYTES - 1], 'p');
    listener->held = msg->buf;
    rb_buf_hold(msg->buf);
    atomic_store(&listener->payload, msg->payload.ptr);
    return true;
}

static void listen_here(void *shard, void *arg)
{
    struct listener *listener = arg;
    struct rb_account *account = rb_account_find(rb_shard_core(shard), RB_S("$G"));
    listener->internal = (struct rb_internal_sub){ .take = take, .ctx = listener };
    assert_int_equal(rb_account_listen(account, RB_S("wide"), &listener->internal), RB_OK);
}

static void publish_here(void *shard, void *arg)
{
    static uint8_t payload[PAYLOAD_BYTES];
    struct rb_account *account = rb_account_find(rb_shard_core(shard), RB_S("$G"));
    memset(payload, 'p', sizeof(payload));
    assert_true(rb_account_publish(account, RB_S("wide"), RB_S(""), 0,
                                   rb_slice_of(payload, sizeof(payload))));
}

static void end_here(void *shard, void *arg)
{
    struct listener *listener = arg;
    rb_account_unlisten(rb_account_find(rb_shard_core(shard), RB_S("$G")), &listener->internal);
    rb_buf_release(listener->held);
}

static void nothing(void *shard, void *arg)
{
}

/* What any shard has told the others by now, they know. */
static void settle(struct rb_node *node)
{
    for (uint32_t i = 0; i < 2 * SHARDS; i++) {
        assert_int_equal(rb_node_ask(node, i % SHARDS, nothing, NULL, NULL, LIMIT_NS), RB_OK);
    }
}

TEST(shards_share_a_payload)
{
    static struct listener listeners[SHARDS];
    struct rb_config config;
    struct rb_log log = { .fd = -1 };
    struct rb_node *node;
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(&config);
    assert_int_equal(rb_config_load_text(&config, "test", RB_S(""), error), RB_OK);
    (void)snprintf(config.host, sizeof(config.host), "127.0.0.1");
    config.port = -1;
    config.shards = SHARDS;
    struct rb_node_options options = {
        .config = &config, .log = &log, .system = &rb_system_account, .in_process = true
    };
    assert_int_equal(node_rig_start(&options, &node, error), RB_OK);
    for (uint32_t i = 0; i < SHARDS; i++) {
        assert_int_equal(rb_node_ask(node, i, listen_here, &listeners[i], NULL, LIMIT_NS), RB_OK);
    }
    settle(node);
    assert_int_equal(rb_node_ask(node, 1, publish_here, NULL, NULL, LIMIT_NS), RB_OK);
    settle(node);
    for (uint32_t i = 0; i < SHARDS; i++) {
        assert_non_null(atomic_load(&listeners[i].payload));
        assert_ptr_equal(atomic_load(&listeners[i].payload), atomic_load(&listeners[0].payload));
    }
    for (uint32_t i = 0; i < SHARDS; i++) {
        assert_int_equal(rb_node_ask(node, i, end_here, &listeners[i], NULL, LIMIT_NS), RB_OK);
    }
    rb_node_stop(node);
    rb_config_deinit(&config);
}
