/* load.c - a load generator on one thread over ringbus's own transports (bench/bypass.py).
 *
 *   ringbus_bypass latency|flow SECONDS ADDRESS PORT [OWN-ADDRESS MTU EAL-ARGUMENT...]
 *
 * With an address of its own it runs over a DPDK port, else over io_uring. It never sleeps, so its
 * own wake-ups are in no figure. Each byte that it receives is compared with what it expects.
 * It prints a line of JSON and ends with its input: DPDK's memif may crash a server that polls
 * while its peer leaves.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/env.h"
#include "ringbus/ring.h"
#include "transport/dpdk/dpdk.h"
#include "transport/uring/uring.h"

#define NS_PER_S UINT64_C(1000000000)
#define WARM_UP_NS (NS_PER_S * 3 / 10)
#define PATIENCE_NS (NS_PER_S * 20)
#define SAMPLES_MAX 4000000
#define BATCH 1024     /* messages of one send */
#define AHEAD_MAX 8192 /* messages that were sent and have not come back */
#define HELLO "CONNECT {\"verbose\":false,\"pedantic\":false}\r\n"
#define BODY_16 "a payload, 16 B."
#define BODY_128 BODY_16 BODY_16 BODY_16 BODY_16 BODY_16 BODY_16 BODY_16 BODY_16

struct client {
    struct rb_conn_id conn;
    bool connected, ready, sending;
    struct rb_slice expected; /* BATCH times the one message that it gets */
    uint64_t received_bytes;  /* of such messages */
    uint32_t ping_left;       /* bytes of the server's PING that are still to come */
};

static struct rb_transport *transport;
static struct rb_env env;
static uint64_t deadline_ns;

static void need(bool holds, const char *problem)
{
    if (!holds) {
        (void)fprintf(stderr, "ringbus_bypass: %s\n", problem);
        exit(1);
    }
}

static struct rb_slice repeat(const char *message)
{
    size_t len = strlen(message);
    uint8_t *bytes = malloc(len * BATCH);
    need(bytes != NULL, "no memory");
    for (size_t i = 0; i < len * BATCH; i++) {
        bytes[i] = (uint8_t)message[i % len];
    }
    return rb_slice_of(bytes, len * BATCH);
}

static uint64_t received_count(const struct client *client)
{
    return client->received_bytes * BATCH / client->expected.len;
}

static void compare(struct client *client, struct rb_slice bytes)
{
    size_t message_len = client->expected.len / BATCH, at = client->received_bytes % message_len;
    if (client->ping_left == 0 && at + bytes.len <= client->expected.len &&
        memcmp(bytes.ptr, client->expected.ptr + at, bytes.len) == 0) {
        client->received_bytes += bytes.len;
        return;
    }
    for (size_t i = 0; i < bytes.len; i++) {
        at = client->received_bytes % message_len;
        if (client->ping_left > 0) {
            client->ping_left--;
        } else if (at == 0 && bytes.ptr[i] == 'P') {
            client->ping_left = sizeof("ING\r\n") - 1;
        } else {
            need(bytes.ptr[i] == client->expected.ptr[at], "a message is not what was sent");
            client->received_bytes++;
        }
    }
}

/* Returns the time. */
static uint64_t turn(void)
{
    struct rb_event *events;
    uint32_t count = rb_transport_poll(transport, 0, &events);
    for (uint32_t i = 0; i < count; i++) {
        struct client *client = events[i].user;
        struct rb_slice bytes = events[i].bytes;
        need(events[i].kind != RB_EVENT_FAILED && events[i].err == RB_OK, "a connection failed");
        if (events[i].kind == RB_EVENT_CONNECTED) {
            client->connected = true;
        } else if (events[i].kind == RB_EVENT_SENT) {
            client->sending = false;
        } else if (client->ready) {
            compare(client, bytes);
        } else {
            client->ready = memmem(bytes.ptr, bytes.len, "PONG\r\n", 6) != NULL;
        }
    }
    uint64_t now_ns = rb_env_now(&env);
    need(now_ns < deadline_ns, "the server does not answer");
    return now_ns;
}

static void send_bytes(struct client *client, struct rb_slice bytes)
{
    while (client->sending) {
        (void)turn();
    }
    need(rb_transport_send(transport, client->conn, &bytes, 1) == RB_OK, "a send was refused");
    client->sending = true;
}

static void log_in(struct client *client, const struct rb_addr *server, const char *hello,
                   const char *expected)
{
    *client = (struct client){ .expected = repeat(expected) };
    need(rb_transport_connect(transport, server, &client->conn) == RB_OK, "cannot connect");
    rb_transport_set_user(transport, client->conn, client);
    while (!client->connected) {
        (void)turn();
    }
    send_bytes(client, rb_slice_text(hello));
    while (!client->ready) {
        (void)turn();
    }
}

static uint64_t await(const struct client *client, uint64_t count)
{
    uint64_t now_ns;
    do {
        now_ns = turn();
    } while (received_count(client) < count);
    return now_ns;
}

static int by_size(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

/* Each request leaves when the last one has its reply. */
static void measure_latency(const struct rb_addr *server, uint64_t duration_ns)
{
    static struct client requester, responder;
    static uint64_t samples[SAMPLES_MAX];
    log_in(&responder, server, HELLO "SUB echo 1\r\nPING\r\n",
           "MSG echo 1 _INBOX.a 16\r\n" BODY_16 "\r\n");
    log_in(&requester, server, HELLO "SUB _INBOX.* 1\r\nPING\r\n",
           "MSG _INBOX.a 1 16\r\n" BODY_16 "\r\n");
    memset(samples, 1, sizeof(samples)); /* no page faults between requests */
    uint64_t now_ns = rb_env_now(&env), begin_ns = now_ns + WARM_UP_NS;
    size_t count = 0;
    for (uint64_t sent = 1; now_ns < begin_ns + duration_ns && count < SAMPLES_MAX; sent++) {
        uint64_t sent_ns = now_ns;
        send_bytes(&requester, RB_S("PUB echo _INBOX.a 16\r\n" BODY_16 "\r\n"));
        (void)await(&responder, sent);
        send_bytes(&responder, RB_S("PUB _INBOX.a 16\r\n" BODY_16 "\r\n"));
        now_ns = await(&requester, sent);
        samples[count] = now_ns - sent_ns;
        count += sent_ns >= begin_ns;
    }
    qsort(samples, count, sizeof(samples[0]), by_size);
    uint64_t p50_ns = samples[count / 2], p99_ns = samples[count * 99 / 100];
    printf("{\"p50_us\":%.2f,\"p99_us\":%.2f}\n", (double)p50_ns / 1000, (double)p99_ns / 1000);
}

/* Publishes for that long; returns the rate until all is delivered. */
static double publish(struct client *publisher, const struct client *receiver,
                      struct rb_slice batch, uint64_t duration_ns)
{
    uint64_t first = received_count(receiver), sent = first, begin_ns = rb_env_now(&env);
    while (turn() < begin_ns + duration_ns) {
        if (!publisher->sending && sent - received_count(receiver) < AHEAD_MAX) {
            send_bytes(publisher, batch);
            sent += BATCH;
        }
    }
    uint64_t end_ns = await(receiver, sent);
    need(received_count(receiver) == sent, "more messages came than were sent");
    return (double)(sent - first) * 1e9 / (double)(end_ns - begin_ns);
}

static void measure_flow(const struct rb_addr *server, uint64_t duration_ns)
{
    static struct client publisher, receiver;
    struct rb_slice batch = repeat("PUB bench 128\r\n" BODY_128 "\r\n");
    log_in(&receiver, server, HELLO "SUB bench 1\r\nPING\r\n",
           "MSG bench 1 128\r\n" BODY_128 "\r\n");
    log_in(&publisher, server, HELLO "PING\r\n", "nothing");
    (void)publish(&publisher, &receiver, batch, WARM_UP_NS);
    double rate = publish(&publisher, &receiver, batch, duration_ns);
    printf("{\"msgs_per_s\":%.0f,\"messages\":%llu}\n", rate,
           (unsigned long long)received_count(&receiver));
    free((void *)(uintptr_t)batch.ptr);
}

static void open_port(struct rb_budget *budget, const char *address, const char *mtu, char **eal,
                      int eal_count)
{
    struct rb_dpdk_options options = { .eal = (const char *const *)eal,
                                       .eal_count = (uint32_t)eal_count,
                                       .networks.ipv4.prefix = 24,
                                       .mtu = (uint32_t)strtoul(mtu, NULL, 10),
                                       .idle = RB_DPDK_IDLE_BUSY };
    struct rb_dpdk_port *port;
    char why[RB_DPDK_WHY_MAX];
    need(rb_addr_parse(address, 0, &options.networks.ipv4.address) == RB_OK,
         "OWN-ADDRESS is no address");
    need(rb_dpdk_open(&options, &port, why) == RB_OK, why);
    need(rb_dpdk_transport_create(port, 0, budget, &transport) == RB_OK, "no memory");
}

static void open_uring(struct rb_budget *budget)
{
    struct rb_ring_options ring = { .entries = 256 };
    struct rb_uring_options options = { .budget = budget };
    char why[RB_DPDK_WHY_MAX];
    need(rb_ring_create(&ring, &options.ring, why) == RB_OK, why);
    need(rb_uring_group_create(1, &options.group) == RB_OK &&
             rb_uring_transport_create(&options, &transport) == RB_OK,
         "no transport over io_uring");
}

int main(int argc, char **argv)
{
    static struct rb_budget budget;
    struct rb_addr server;
    need(argc >= 5 && argc != 6 &&
             (strcmp(argv[1], "latency") == 0 || strcmp(argv[1], "flow") == 0) &&
             strtod(argv[2], NULL) > 0 &&
             rb_addr_parse(argv[3], (uint16_t)strtoul(argv[4], NULL, 10), &server) == RB_OK,
         "arguments: latency|flow SECONDS ADDRESS PORT [OWN-ADDRESS MTU EAL-ARGUMENT...]");
    uint64_t duration_ns = (uint64_t)(strtod(argv[2], NULL) * 1e9);
    rb_env_init_system(&env);
    if (argc > 6) {
        open_port(&budget, argv[5], argv[6], argv + 7, argc - 7);
    } else {
        open_uring(&budget);
    }
    deadline_ns = rb_env_now(&env) + duration_ns + PATIENCE_NS;
    if (strcmp(argv[1], "latency") == 0) {
        measure_latency(&server, duration_ns);
    } else {
        measure_flow(&server, duration_ns);
    }
    (void)fflush(stdout);
    (void)getchar();
    return 0;
}
