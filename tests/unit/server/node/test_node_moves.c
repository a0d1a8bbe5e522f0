/* Clients with real sockets flood each other while they move between the threads of a server. Each gets
 * every message once and in order, half of them as the only member of a queue group. */
#include <arpa/inet.h>
#include <pthread.h>
#include <stdio.h>

#include "core/conn/conn.h"
#include "limit.h"
#include "ringbus/check.h"
#include "server/monitor/count_subs.h"
#include "node_rig.h"
#include "server/shard/shard.h"
#include "server/system/events.h"
#include "test.h"
#include "tls_rig.h"

#define SHARDS 4
#define CLIENTS 3 /* plain, TLS 1.2 and TLS 1.3 */
#define BURST 200
#define MOVES 60 /* of each client */
#define LARGE_BYTES 40000

static struct rb_node *node;
static _Atomic uint32_t account, last_round;

static struct flooder {
    pthread_t thread;
    BIO *bio;
    uint32_t index, next[CLIENTS];
    uint32_t shard, move_count;
    uint32_t round;
} flooders[CLIENTS];

static void put(BIO *bio, const char *bytes, size_t len)
{
    const int written = BIO_write(bio, bytes, (int)len);
    rb_assert(written == (int)len);
}

static void get_line(BIO *bio, char *line, int cap)
{
    do {
        const int len = BIO_gets(bio, line, cap);
        rb_assert(len > 0);
    } while (strcmp(line, "PING\r\n") == 0);
}

static void log_in(struct flooder *client)
{
    const struct sockaddr_in addr = { .sin_family = AF_INET,
                                      .sin_port = htons((uint16_t)rb_node_shared(node)->port),
                                      .sin_addr = { htonl(INADDR_LOOPBACK) } };
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    char line[256] = "";
    assert_int_equal(BIO_set_tcp_ndelay(fd, 1), 1);
    assert_int_equal(connect(fd, (const struct sockaddr *)&addr, sizeof(addr)), 0);
    while (line[0] != '\n') {
        assert_int_equal(read(fd, line, 1), 1);
    }
    BIO *bio = BIO_new_socket(fd, BIO_CLOSE);
    if (client->index > 0) {
        SSL_CTX *const context = SSL_CTX_new(TLS_client_method());
        assert_true(SSL_CTX_set_max_proto_version(context, both_versions[client->index - 1]));
        SSL_CTX_set_quiet_shutdown(context, 1);
        bio = BIO_push(BIO_new_ssl(context, 1), bio);
        SSL_CTX_free(context);
    }
    client->bio = BIO_push(BIO_new(BIO_f_buffer()), bio);
    assert_true(BIO_printf(client->bio,
                           "CONNECT {\"verbose\":false}\r\nSUB even 1\r\nSUB odd q%u 2\r\nPING\r\n",
                           client->index) > 0);
    assert_int_equal(BIO_flush(client->bio), 1);
    get_line(client->bio, line, sizeof(line));
    assert_string_equal(line, "PONG\r\n");
}

static int body_len(uint32_t number)
{
    return number % 151 == 0 ? LARGE_BYTES : 20;
}

static void take_message(struct flooder *client, char *line, int cap)
{
    uint32_t from, number;
    get_line(client->bio, line, cap);
    rb_assert(strncmp(line, "MSG ", 4) == 0);
    get_line(client->bio, line, cap);
    const int count = sscanf(line, "%u %u", &from, &number);
    rb_assert(count == 2 && from < CLIENTS);
    rb_assert(number == client->next[from] && strlen(line) == (size_t)body_len(number) + 2);
    client->next[from]++;
}

static void *flood(void *arg)
{
    struct flooder *const client = arg;
    char line[LARGE_BYTES + 64];
    for (uint32_t number = 0; client->round < last_round; client->round++) {
        for (uint32_t i = 0; i < BURST; i++, number++) {
            const int len = snprintf(line, sizeof(line), "PUB %s %d\r\n%u %-*u\r\n",
                                     number % 2 == 0 ? "even" : "odd", body_len(number),
                                     client->index, body_len(number) - 2, number);
            put(client->bio, line, (size_t)len);
        }
        (void)BIO_flush(client->bio);
        for (uint32_t from = 0; from < CLIENTS; from++) {
            while (client->next[from] < number) {
                take_message(client, line, sizeof(line));
            }
        }
        if (client->index == 0 && last_round == UINT32_MAX - 1) {
            last_round = client->round + 2; /* nobody is further ahead */
        }
    }
    return NULL;
}

static void move_clients(void *shard, void *arg)
{
    struct rb_core *const core = rb_shard_core(shard);
    RB_LIST_EACH (struct rb_conn, conn, &core->conns, link_all) {
        struct flooder *const client = &flooders[conn->client.cid - 1];
        client->move_count += client->shard != rb_shard_index(shard);
        client->shard = rb_shard_index(shard);
        account = conn->account->id;
        (void)rb_shard_move_conn(shard, conn, rb_env_below(core->env, SHARDS), RB_MOVE_BUSY);
    }
}

/* True when each client has moved often enough. */
static bool move_all(void)
{
    for (uint32_t i = 0; i < SHARDS; i++) {
        assert_int_equal(rb_node_ask(node, i, move_clients, NULL, NULL, LIMIT_NS), RB_OK);
    }
    return flooders[0].move_count >= MOVES && flooders[1].move_count >= MOVES &&
           flooders[2].move_count >= MOVES;
}

/* The monitor and an administrator find each client once. */
static bool move_and_look(void)
{
    const bool enough = move_all();
    const struct rb_count_question question = { .account = account, .subject = "even" };
    char error[RB_NODE_ERROR_MAX];
    uint64_t count;
    assert_int_equal(rb_count_subs(node, &question, LIMIT_NS, &count), RB_OK);
    assert_int_equal(count, CLIENTS);
    for (uint64_t cid = 1; cid <= CLIENTS; cid++) {
        assert_int_not_equal(rb_node_send_away(node, cid, error), RB_OK); /* protocol 0 */
        assert_null(strstr(error, "no such client"));
    }
    return enough;
}

TEST_WITH(clients_notice_no_move, make_certs, remove_certs)
{
    const struct rb_tls_options tls = with_cert("server-ecdsa");
    struct rb_log log = { .fd = -1 };
    struct rb_config config;
    char text[1024], error[RB_NODE_ERROR_MAX];
    (void)snprintf(
        text, sizeof(text),
        "host: 127.0.0.1, port: -1, shards: %u, allow_non_tls: true, write_deadline: 60s\n"
        "tls { cert_file: \"%s\", key_file: \"%s\", " LIMIT_TIMEOUT " }\n",
        SHARDS, tls.cert_file, tls.key_file);
    rb_config_defaults(&config);
    assert_int_equal(rb_config_load_text(&config, "moves.conf", rb_slice_text(text), error), RB_OK);
    const struct rb_node_options options = { .config = &config,
                                             .log = &log,
                                             .system = &rb_system_account };
    assert_int_equal(node_rig_start(&options, &node, error), RB_OK);
    (void)alarm(2 * LIMIT_S); /* with SO_RCVTIMEO an interrupted read would fail */
    last_round = UINT32_MAX;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        flooders[i].index = i;
        log_in(&flooders[i]);
    }
    for (uint32_t i = 0; i < CLIENTS; i++) {
        assert_int_equal(pthread_create(&flooders[i].thread, NULL, flood, &flooders[i]), 0);
    }
    WAIT_UNTIL(move_and_look());
    last_round = UINT32_MAX - 1; /* the first client names the round */
    for (uint32_t i = 0; i < CLIENTS; i++) {
        assert_int_equal(pthread_join(flooders[i].thread, NULL), 0);
    }
    (void)move_all();
    rb_node_stop(node);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        BIO_free_all(flooders[i].bio);
    }
    (void)alarm(0);
    rb_config_deinit(&config);
}
