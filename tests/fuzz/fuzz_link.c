/* fuzz_link.c - any bytes on a leaf node or gateway connection of a whole simulated server, which
 * has accepted or dialled it. The server keeps serving a client, gives a connection without a login
 * no message, and ends with no memory left.
 *
 * The first byte of the input sets the switches; the rest is what the other side sends.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node.h"
#include "ringbus/check.h"

#define ROUNDS 60
#define ROUND_NS MS
#define PUBLISH_ROUND 40
#define END_ROUNDS 10000

enum { GATEWAY = 1, DIALLED = 2, GREETS = 4, TWO_SHARDS = 8 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char config[] =
    "server_name: n0\nsystem_account: SYS\n"
    "accounts { SYS {}\n"
    "  A { users [{ user: a, password: secret }], mappings { old: new }\n"
    "      exports [{ service: \"help.*\", latency { sampling: 100, subject: times } }, { stream: "
    "\"news.>\" }] }\n"
    "  B { users [{ user: b, password: secret, permissions { publish: \"help.>\", subscribe { "
    "deny: \"news.x q\" } } }]\n"
    "      imports [{ service { account: A, subject: \"help.*\" } }, { stream { account: A, "
    "subject: \"news.>\" } }] } }\n"
    "gateway { name: east, listen: \"10.0.0.1:7222\", authorization { user: g, password: secret }\n"
    "  gateways [{ name: west, url: \"nats://10.0.0.2:7222\" }] }\n"
    "leafnodes { listen: \"10.0.0.1:7422\"\n"
    "  remotes [{ url: \"nats://10.0.0.2:7422\", account: A, deny_imports: \"no.>\" }] }\n";

/* [switches & (GATEWAY | DIALLED)] */
static const char *const greetings[] = {
    "CONNECT "
    "{\"user\":\"a\",\"pass\":\"secret\",\"headers\":true,\"server_id\":\"X\",\"name\":\"x\"}\r\n",
    "CONNECT {\"user\":\"g\",\"pass\":\"secret\",\"gateway\":\"west\",\"name\":\"X\"}\r\n"
    "INFO {\"server_id\":\"X\",\"gateway\":\"west\",\"gateway_iom\":true,\"headers\":true}\r\n",
    "INFO {\"server_id\":\"X\",\"client_id\":1,\"info_on_connect\":true,\"headers\":true}\r\n"
    "INFO {\"connect_info\":true,\"remote_account\":\"A\"}\r\n",
    "INFO "
    "{\"server_id\":\"X\",\"gateway\":\"west\",\"gateway_iom\":true,\"headers\":true}\r\nPONG\r\n",
};

struct other {
    struct rb_transport *transport;
    struct rb_slice says[2];
    bool spoke, got_message;
};

static void serve(struct other *other)
{
    struct rb_event *events;
    uint32_t count = rb_transport_poll(other->transport, 0, &events);
    for (uint32_t i = 0; i < count; i++) {
        const struct rb_event *event = &events[i];
        bool opened = event->kind == RB_EVENT_ACCEPTED || event->kind == RB_EVENT_CONNECTED;
        if (opened && !other->spoke) {
            other->spoke = true;
            rb_assert(rb_transport_send(other->transport, event->conn, other->says, 2) == RB_OK);
        } else if (event->kind == RB_EVENT_RECEIVED) {
            other->got_message |= memmem(event->bytes.ptr, event->bytes.len, "MSG ", 4) != NULL;
        } else if (event->kind == RB_EVENT_FAILED) {
            (void)rb_transport_close(other->transport, event->conn);
        }
    }
}

static void meet(struct other *other, uint8_t switches)
{
    uint16_t port = (switches & GATEWAY) != 0 ? GATEWAY_PORT : LEAF_PORT;
    struct rb_addr addr = rb_sim_addr(0, port);
    struct rb_conn_id conn;
    uint32_t listener;
    rb_assert(((switches & DIALLED) != 0
                   ? rb_transport_listen(other->transport,
                                         &(struct rb_listen_options){ .addr.port = port },
                                         &listener, &addr)
                   : rb_transport_connect(other->transport, &addr, &conn)) == RB_OK);
}

/* True if the client's last PING was answered. */
static bool live(struct node *node, struct other *other, uint64_t *now_ns)
{
    struct rb_sim_peer *client;
    char heard[4096], tail[16] = { 0 };
    bool answered = false;
    rb_assert(rb_sim_peer_connect(node->net, 0, CLIENT_PORT, &client) == RB_OK);
    rb_sim_peer_send(
        client,
        RB_S("CONNECT {\"user\":\"a\",\"pass\":\"secret\",\"verbose\":false,\"headers\":true}\r\n"
             "SUB > 1\r\nSUB work q 2\r\n"));
    for (uint32_t round = 0; round < ROUNDS || (!answered && round < END_ROUNDS); round++) {
        if (round == PUBLISH_ROUND) {
            rb_sim_peer_send(
                client,
                RB_S("PUB work inbox 1\r\nx\r\nPUB news.x 0\r\n\r\nPUB old 0\r\n\r\nPING\r\n"));
        }
        (void)node_turn(node);
        serve(other);
        for (size_t len; (len = rb_sim_peer_recv(client, heard + sizeof(tail),
                                                 sizeof(heard) - sizeof(tail))) > 0;) {
            memcpy(heard, tail, sizeof(tail));
            answered |= memmem(heard, sizeof(tail) + len, "PONG\r\n", 6) != NULL;
            memcpy(tail, heard + len, sizeof(tail));
        }
        *now_ns = rb_sim_net_advance(node->net, ROUND_NS);
    }
    rb_sim_peer_close(client, false);
    return answered;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct node node;
    struct seed seed;
    struct rb_budget budget = { 0 };
    struct rb_sim_net *net;
    char failure[256];
    if (size < 2) {
        return 0;
    }
    struct rb_sim_net_options options = { .window_bytes = 1u << 20, .recv_bytes_max = 65536 };
    rb_assert(rb_sim_net_create(&options, &net) == RB_OK);
    uint64_t now_ns = rb_sim_net_now(net);
    seed_begin(&seed, 1, getenv("RINGBUS_TRACE") != NULL, failure, &now_ns);
    node = (struct node){ .seed = &seed,
                          .net = net,
                          .shard_count = (data[0] & TWO_SHARDS) != 0 ? 2 : 1,
                          .log_all = seed.trace };
    struct other other = { .says = { rb_slice_text((data[0] & GREETS) != 0
                                                       ? greetings[data[0] & (GATEWAY | DIALLED)]
                                                       : ""),
                                     rb_slice_of(data + 1, size - 1) } };
    rb_assert(rb_sim_transport_create(net, 1, 0, &budget, &other.transport) == RB_OK);
    if (!node_start(&node, config)) {
        (void)fprintf(stderr, "%s\n", failure);
    }
    rb_assert(!seed.failed);
    meet(&other, data[0]);
    rb_assert(live(&node, &other, &now_ns) && other.spoke);
    bool may_know_login = (data[0] & (GREETS | DIALLED)) != 0 ||
                          memmem(data, size, "secret", 6) != NULL ||
                          memchr(data, '\\', size) != NULL || memmem(data, size, "MSG ", 4) != NULL;
    rb_assert(may_know_login || !other.got_message);
    node_end(&node);
    for (uint32_t round = 0; node.state != NODE_DOWN; round++) {
        rb_assert(round < END_ROUNDS);
        (void)node_turn(&node);
        serve(&other);
        now_ns = rb_sim_net_advance(net, 10 * ROUND_NS);
    }
    rb_assert(!seed.failed);
    rb_transport_destroy(other.transport);
    rb_sim_net_destroy(net);
    return 0;
}
