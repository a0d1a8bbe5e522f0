/* Accounts come, change and go one at a time, and their ids are used again. */
#include "core/account/share.h"
#include "shards_rig.h"

#include "core/deliver/deliver.h"
#include "test.h"

TEST_FIXTURE(shards_rig_setup, shards_rig_teardown);

static void note_done(void *ctx, enum rb_err err)
{
    assert_int_equal(err, RB_OK);
    ++*(uint32_t *)ctx;
}

static void apply(struct fixture *f, const struct rb_account_update *update)
{
    uint32_t done = 0;
    for (uint32_t i = 0; i < SHARDS; i++) {
        rb_core_update_accounts(rb_shard_core(f->shards[i]), update, 1, note_done, &done);
    }
    pass(f, 1000);
    assert_int_equal(done, SHARDS);
}

static struct rb_account *find(struct fixture *f, uint32_t shard, const char *name)
{
    return rb_account_find(rb_shard_core(f->shards[shard]), rb_slice_text(name));
}

/* Gives every shard one account of a configuration, which is gone afterwards. Returns its id. */
static uint32_t put(struct fixture *f, const char *name, const char *block)
{
    char text[256], error[RB_CONFIG_ERROR_MAX];
    struct rb_config config;
    (void)snprintf(text, sizeof(text), "accounts { %s { %s } }", name, block);
    rb_config_defaults(&config);
    assert_int_equal(rb_config_load_text(&config, "test", rb_slice_text(text), error), RB_OK);
    assert_int_equal(rb_account_table_add_all(&f->accounts, config.policy), RB_OK);
    uint32_t index = (uint32_t)rb_policy_account_by_name(config.policy, rb_slice_text(name));
    apply(f,
          &(struct rb_account_update){ config.policy, index, config.policy->accounts[index].id });
    rb_account_table_release_all(&f->accounts, config.policy);
    rb_config_deinit(&config);
    return find(f, 0, name)->id;
}

static void remove_account(struct fixture *f, const char *name)
{
    apply(f, &(struct rb_account_update){ .id = find(f, 0, name)->id });
    assert_null(find(f, 0, name));
}

/* Moves the client of `shard` into an account. */
static void join(struct fixture *f, uint32_t shard, const char *name)
{
    struct rb_conn *conn = conn_of(f, shard);
    const struct rb_verdict verdict = { .kind = RB_VERDICT_ACCEPT,
                                        .identity = RB_IDENTITY_CUSTOM,
                                        .account = rb_slice_text(name) };
    say(f, shard, "UNSUB 1\r\n");
    pass(f, 1000);
    rb_conn_await_verdict(conn, NULL);
    assert_true(rb_conn_answer_login(conn->core, conn->client.cid, &verdict));
}

TEST(one_account_comes_changes_and_goes)
{
    struct fixture *f = *state;
    uint32_t id = put(f, "A", "mappings { in: first }");
    join(f, 1, "A");
    say(f, 1, "SUB * 2\r\nPUB in 0\r\n\r\n");
    pass(f, 1000);
    assert_non_null(strstr(f->heard[1], "MSG first 2 0\r\n"));
    assert_int_equal(put(f, "A", "mappings { in: second }"), id);
    say(f, 1, "PUB in 0\r\n\r\n");
    pass(f, 1000);
    assert_non_null(strstr(f->heard[1], "MSG second 2 0\r\n"));
    remove_account(f, "A");
    assert_null(conn_of(f, 1));
    say(f, 0, "PUB to 5\r\nstill\r\n"); /* "$G" has noticed nothing */
    pass(f, 1000);
    assert_non_null(strstr(f->heard[0], "still"));
}

TEST(slots_are_used_again_under_new_ids)
{
    struct fixture *f = *state;
    uint32_t first = put(f, "A0", ""), slot_count = f->accounts.slot_count;
    rb_counter_add(&find(f, 1, "A0")->in_msgs, 7);
    remove_account(f, "A0");
    for (uint32_t i = 1; i < 50; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "A%u", i);
        uint32_t id = put(f, name, "");
        assert_int_equal(rb_account_slot(id), rb_account_slot(first));
        assert_int_equal(rb_counter_get(&find(f, 1, name)->in_msgs), 0);
        assert_null(rb_account_get(rb_shard_core(f->shards[1]), first));
        remove_account(f, name);
    }
    assert_int_equal(f->accounts.slot_count, slot_count);
}

/* A removed account keeps its id while somebody holds it, or another server has interest in it. */
TEST(an_account_in_use_keeps_its_id)
{
    struct fixture *f = *state;
    struct rb_core *core = rb_shard_core(f->shards[1]);
    uint32_t held = put(f, "held", ""), wanted = put(f, "wanted", "");
    struct rb_account *account = rb_account_hold(find(f, 1, "held"));
    rb_account_remote(rb_account_get(core, wanted),
                      &(struct rb_interest_key){ .subject = RB_S("x") }, RB_DEST_PEERS, 1);
    remove_account(f, "held");
    remove_account(f, "wanted");
    uint32_t slot_count = f->accounts.slot_count;
    (void)put(f, "B", "");
    assert_int_equal(f->accounts.slot_count, slot_count + 1);
    assert_int_equal(put(f, "wanted", ""), wanted);
    assert_true(rb_account_wanted(find(f, 1, "wanted"), RB_S("x")));
    remove_account(f, "wanted");

    rb_account_release(account);
    rb_account_remote(rb_account_get(core, wanted),
                      &(struct rb_interest_key){ .subject = RB_S("x") }, RB_DEST_PEERS, 0);
    pass(f, 6 * SECOND_NS);
    (void)put(f, "C", "");
    (void)put(f, "D", "");
    assert_int_equal(f->accounts.slot_count, slot_count + 1);
    assert_null(rb_account_get(core, held));
    assert_null(rb_account_get(core, wanted));
}

TEST(a_full_table_refuses_until_a_count_goes)
{
    struct fixture *f = *state;
    uint32_t id, other, slots_max = f->accounts.slot_count + 1;
    assert_int_equal(rb_account_table_add(&f->accounts, RB_S("A"), slots_max, &id), RB_OK);
    assert_int_equal(rb_account_table_add(&f->accounts, RB_S("B"), slots_max, &other), RB_ERR_FULL);
    rb_account_table_release(&f->accounts, id);
    assert_int_equal(rb_account_table_add(&f->accounts, RB_S("B"), slots_max, &other), RB_OK);
    assert_int_not_equal(other, id);
    assert_null(rb_account_table_hold(&f->accounts, id));
}
