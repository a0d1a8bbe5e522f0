#include "shards_rig.h"

static void start_shard(struct fixture *f, uint32_t index)
{
    rb_sim_env_init(&f->envs[index], f->net, index + 1);
    assert_int_equal(
        rb_sim_transport_create(f->net, 0, index, &f->budgets[index], &f->transports[index]),
        RB_OK);
    struct rb_shard_options options = { .index = index,
                                        .shared = &f->shared,
                                        .env = &f->envs[index],
                                        .transport = f->transports[index],
                                        .budget = &f->budgets[index] };
    assert_int_equal(rb_shard_create(&options, &f->shards[index]), RB_OK);
}

void turn(struct fixture *f)
{
    for (uint32_t i = 0; i < SHARDS; i++) {
        (void)rb_shard_turn(f->shards[i], 0);
    }
    for (uint32_t i = 0; i < SHARDS; i++) {
        size_t room = sizeof(f->heard[i]) - 1 - f->heard_len[i];
        if (f->peers[i] != NULL) {
            f->heard_len[i] += rb_sim_peer_recv(f->peers[i], f->heard[i] + f->heard_len[i], room);
        }
        f->heard[i][f->heard_len[i]] = '\0';
    }
}

void pass(struct fixture *f, uint64_t ns)
{
    uint64_t end = rb_sim_net_now(f->net) + ns, step = ns / 100 + 1;
    while (rb_sim_net_now(f->net) < end) {
        for (int i = 0; i < 10; i++) {
            turn(f);
        }
        (void)rb_sim_net_advance(f->net, step);
    }
}

void say(struct fixture *f, uint32_t client, const char *text)
{
    rb_sim_peer_send(f->peers[client], rb_slice_text(text));
}

struct rb_conn *conn_of(struct fixture *f, uint32_t shard)
{
    struct rb_core *core = rb_shard_core(f->shards[shard]);
    return rb_list_empty(&core->conns) ? NULL
                                       : RB_CONTAINER(core->conns.next, struct rb_conn, link_all);
}

int shards_rig_setup(void **state)
{
    return shards_rig_setup_in(state, NULL);
}

int shards_rig_setup_in(void **state, struct rb_budget_pool *pool)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    char error[RB_CONFIG_ERROR_MAX];
    rb_config_defaults(&f->config);
    f->config.ping_interval_ns = SECOND_NS;
    f->config.ping_max = pool == NULL ? 2 : 100;
    f->log = (struct rb_log){ .fd = -1 };
    assert_int_equal(rb_config_seal(&f->config, error), RB_OK);
    f->shared.config = &f->config;
    f->shared.log = &f->log;
    f->shared.system = &rb_system_account;
    f->shared.mail = &f->mail;
    f->shared.shard_count = SHARDS;
    f->shared.accounts = &f->accounts;
    (void)snprintf(f->shared.server_id, sizeof(f->shared.server_id), "NGATES");
    (void)snprintf(f->shared.server_name, sizeof(f->shared.server_name), "gates");
    struct rb_sim_net_options net = { .seed = 1, .window_bytes = 8192, .recv_bytes_max = 1000 };
    struct rb_work_options work = { .home_count = SHARDS };
    assert_int_equal(rb_sim_net_create(&net, &f->net), RB_OK);
    assert_int_equal(rb_mail_init(&f->mail, SHARDS), RB_OK);
    assert_int_equal(rb_gates_create(SHARDS, FREE_BYTES, &f->shared.gates), RB_OK);
    rb_account_table_init(&f->accounts);
    assert_int_equal(rb_account_table_add_all(&f->accounts, f->config.policy), RB_OK);
    assert_int_equal(rb_settings_make(&f->config, &f->shared, &f->shared.settings, error), RB_OK);
    assert_int_equal(rb_work_create(&work, &f->shared.work), RB_OK);
    for (uint32_t i = 0; i < SHARDS; i++) {
        if (pool != NULL) {
            rb_budget_join(&f->budgets[i], pool, i);
        }
        start_shard(f, i);
    }
    struct rb_addr addr = { .port = PORT }, bound;
    assert_int_equal(rb_shard_listen(f->shards[0], &addr, NULL, RB_TYPE_STANDARD, &bound), RB_OK);
    for (uint32_t i = 0; i < SHARDS; i++) {
        struct rb_sim_peer *peer;
        assert_int_equal(rb_sim_peer_connect(f->net, 0, PORT, &peer), RB_OK);
        pass(f, 1000);
        uint32_t shard = conn_of(f, 1) != NULL && f->peers[1] == NULL;
        f->peers[shard] = peer;
        say(f, shard, "CONNECT {\"verbose\":false}\r\nSUB to 1\r\nPING\r\n");
        pass(f, 1000);
        assert_non_null(strstr(f->heard[shard], "PONG\r\n"));
    }
    *state = f;
    return 0;
}

int shards_rig_teardown(void **state)
{
    struct fixture *f = *state;
    atomic_store(&f->shared.stopping, 1);
    for (uint32_t i = 0; i < 100000; i++) {
        if (rb_shard_stopped(f->shards[0]) && rb_shard_stopped(f->shards[1])) {
            break;
        }
        turn(f);
        (void)rb_sim_net_advance(f->net, 1000000);
    }
    for (uint32_t i = 0; i < SHARDS; i++) {
        assert_true(rb_shard_stopped(f->shards[i]));
        if (f->peers[i] != NULL) {
            rb_sim_peer_close(f->peers[i], true);
        }
    }
    while (rb_sim_net_due(f->net) != UINT64_MAX) {
        (void)rb_sim_net_advance(f->net, SECOND_NS);
    }
    for (uint32_t i = 0; i < SHARDS; i++) {
        rb_shard_destroy(f->shards[i]);
    }
    rb_mail_deinit(&f->mail);
    rb_gates_destroy(f->shared.gates);
    rb_work_destroy(f->shared.work);
    rb_core_settings_release(f->shared.settings);
    rb_account_table_deinit(&f->accounts);
    rb_config_deinit(&f->config);
    for (uint32_t i = 0; i < SHARDS; i++) {
        rb_transport_destroy(f->transports[i]);
        assert_int_equal(f->budgets[i].used_bytes, 0);
    }
    rb_sim_net_destroy(f->net);
    free(f);
    return 0;
}
