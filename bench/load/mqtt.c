/* mqtt.c - MQTT 3.1.1, which all three servers speak: a flow from one client to another, and idle sessions.
 *
 * 1. All messages of a flow have one size, and their number in the first bytes of the payload. The
 *    subscriber checks the header and the number of each, so a loss or a repetition ends the run.
 * 2. One thread plays both clients. At QoS 1 a message counts until its PUBACK has come and the
 *    subscriber has acknowledged it; the window stays below the servers' limit of 1,024.
 * 3. Memory is measured as in scale.c. Each session has a subscription of its own.
 */
#include "load.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "net.h"
#include "probe.h"

#define TOPIC_BYTES 17 /* of "bench/00000/state" */
#define SESSIONS 20000
#define SESSIONS_QUICK 1000
#define SESSIONS_MAX 99000        /* the topic has five digits */
#define JETSTREAM_SHARD_FILES 384 /* descriptors that ringbus keeps from its clients */
#define WARM_SESSIONS 10
#define OPENING_MAX 64 /* mosquitto's listener has a backlog of 100 */
#define PAYLOAD_BYTES_MAX 16384
#define AHEAD_BYTES_QOS0 (8u << 20)
#define AHEAD_QOS1 1000
#define WRITE_BYTES (64 * 1024)
#define ACK_BYTES 4
#define REST_NS 1000000000u
#define RETRY_NS 1000000u

enum {
    CONNECT = 0x10,
    CONNACK = 0x20,
    PUBLISH = 0x30,
    PUBACK = 0x40,
    SUBSCRIBE = 0x82,
    SUBACK = 0x90,
    PINGREQ = 0xc0,
    PINGRESP = 0xd0,
};

/* A length or a packet id. */
static uint8_t *put_u16(uint8_t *at, size_t number)
{
    at[0] = (uint8_t)(number >> 8);
    at[1] = (uint8_t)number;
    return at + 2;
}

static uint8_t *put_head(uint8_t *at, unsigned first, size_t len)
{
    *at++ = (uint8_t)first;
    for (; len > 127; len >>= 7) {
        *at++ = (uint8_t)(len | 128);
    }
    *at++ = (uint8_t)len;
    return at;
}

/* The topic of a session, which is its client id, too. */
static uint8_t *put_topic(uint8_t *at, uint32_t index)
{
    char topic[32];
    snprintf(topic, sizeof(topic), "bench/%05u/state", index);
    memcpy(put_u16(at, TOPIC_BYTES), topic, TOPIC_BYTES);
    return at + 2 + TOPIC_BYTES;
}

/* Reads what is there, without waiting. */
static size_t read_some(const struct rb_client *client, uint8_t *bytes, size_t room)
{
    ssize_t len = recv(client->fd, bytes, room, MSG_DONTWAIT);
    if (len == 0 || (len < 0 && errno != EAGAIN)) {
        rb_load_die("the server closed a connection");
    }
    return len < 0 ? 0 : (size_t)len;
}

static void expect_bytes(const struct rb_load *load, const struct rb_client *client,
                         const uint8_t *wanted, size_t len, const char *what)
{
    uint8_t bytes[64];
    for (size_t have = 0; have < len; have += read_some(client, bytes + have, len - have)) {
        rb_load_check_deadline(load);
        (void)poll(&(struct pollfd){ .fd = client->fd, .events = POLLIN }, 1, 100);
    }
    if (memcmp(bytes, wanted, len) != 0) {
        rb_load_die("the server sent something else than %s", what);
    }
}

static void ping(const struct rb_load *load, struct rb_client *client)
{
    rb_client_write_raw(client, (uint8_t[]){ PINGREQ, 0 }, 2);
    expect_bytes(load, client, (uint8_t[]){ PINGRESP, 0 }, 2, "PINGRESP");
}

/* Returns the epoll instance that net.c wants for many connections; nothing here waits on it. */
static int await_server(const struct rb_load *load)
{
    int fd;
    while ((fd = rb_net_try_connect(load->host, load->port)) < 0) {
        rb_load_check_deadline(load);
        rb_probe_sleep_until(rb_probe_now_ns() + RETRY_NS);
    }
    close(fd);
    return epoll_create1(EPOLL_CLOEXEC);
}

struct sessions {
    struct rb_client *clients;
    int epoll;
    bool kept; /* they outlast their connections */
    uint8_t qos;
};

static void begin_session(const struct rb_load *load, struct sessions *sessions, uint32_t index)
{
    const uint8_t fields[] = { 0, 4, 'M', 'Q', 'T', 'T', 4, sessions->kept ? 0 : 2, 0xff, 0xff };
    uint8_t bytes[128];
    uint8_t *at = put_head(bytes, CONNECT, sizeof(fields) + 2 + TOPIC_BYTES);
    memcpy(at, fields, sizeof(fields));
    at = put_topic(at + sizeof(fields), index);
    at = put_topic(put_u16(put_head(at, SUBSCRIBE, 2 + 2 + TOPIC_BYTES + 1), 1), index);
    *at++ = sessions->qos;
    rb_net_start_one(load, sessions->epoll, &sessions->clients[index], index);
    rb_client_write_raw(&sessions->clients[index], bytes, (size_t)(at - bytes));
}

/* Connects and subscribes those from `first` to before `end`, each with the longest keep alive. */
static void open_sessions(const struct rb_load *load, struct sessions *sessions, uint32_t first,
                          uint32_t end)
{
    const uint8_t answers[] = { CONNACK, 2, 0, 0, SUBACK, 3, 0, 1, sessions->qos };
    uint32_t begun = first;
    for (uint32_t done = first; done < end; done++) {
        while (begun < end && begun < done + OPENING_MAX) {
            begin_session(load, sessions, begun++);
        }
        expect_bytes(load, &sessions->clients[done], answers, sizeof(answers),
                     "CONNACK and SUBACK");
    }
}

static uint64_t rss_at_rest(const struct rb_load *load)
{
    rb_probe_sleep_until(rb_probe_now_ns() + (load->quick ? REST_NS / 4 : REST_NS));
    return rb_probe_rss_bytes(load->server_pid);
}

void rb_load_mqtt_mem(const struct rb_load *load)
{
    char kind[8] = "";
    char qos[2] = "";
    if (sscanf(load->shape, "mqtt_mem_%7[a-z]_qos%1[01]", kind, qos) != 2 ||
        (strcmp(kind, "kept") != 0 && strcmp(kind, "clean") != 0) || load->count > SESSIONS_MAX) {
        rb_load_die("no such scenario, or more than %u sessions", SESSIONS_MAX);
    }
    uint32_t usual = load->quick ? SESSIONS_QUICK : SESSIONS;
    uint32_t wanted = load->count > 0 ? (uint32_t)load->count : usual;
    uint32_t kept = JETSTREAM_SHARD_FILES * (uint32_t)sysconf(_SC_NPROCESSORS_ONLN);
    uint32_t allowed = rb_net_allowed_conns(load, wanted + kept);
    uint32_t count = allowed > 2 * kept || allowed == wanted + kept ? allowed - kept : allowed / 2;
    uint32_t end = WARM_SESSIONS + count;
    struct sessions sessions = { .clients = calloc(end, sizeof(struct rb_client)),
                                 .epoll = await_server(load),
                                 .kept = kind[0] == 'k',
                                 .qos = qos[0] == '1' };
    if (sessions.clients == NULL) {
        rb_load_die("no memory");
    }
    open_sessions(load, &sessions, 0, WARM_SESSIONS);
    uint64_t before = rss_at_rest(load);
    uint64_t start_ns = rb_probe_now_ns();
    open_sessions(load, &sessions, WARM_SESSIONS, end);
    uint64_t open_ns = rb_probe_now_ns() - start_ns;
    uint64_t after = rss_at_rest(load);
    for (uint32_t i = 0; i < end; i++) { /* all were there, and their subscriptions work */
        uint8_t bytes[64];
        size_t len = (size_t)(put_topic(put_head(bytes, PUBLISH, 2 + TOPIC_BYTES), i) - bytes);
        rb_client_write_raw(&sessions.clients[i], bytes, len);
        expect_bytes(load, &sessions.clients[i], bytes, len, "a session's own message");
    }
    rb_net_close_many(sessions.epoll, sessions.clients, end);
    free(sessions.clients);
    rb_load_print_head(load);
    printf(",\"sessions\":%u,\"open_s\":%.2f,\"rss_before_kib\":%llu,\"rss_after_kib\":%llu,"
           "\"bytes_per_session\":%.0f}\n",
           count, (double)open_ns / 1e9, (unsigned long long)before / 1024,
           (unsigned long long)after / 1024, ((double)after - (double)before) / count);
}

struct flow {
    struct rb_client *publisher, *subscriber;
    uint8_t qos;
    uint64_t ahead_max;
    uint64_t made, received, ack_bytes;
    size_t id_offset, payload_offset, msg_bytes;
    size_t out_offset, out_len, in_len;
    uint8_t model[PAYLOAD_BYTES_MAX + 64];
    uint8_t out[WRITE_BYTES], in[RB_LOAD_READ_BYTES], acks[RB_LOAD_READ_BYTES];
};

/* Messages that are done with (invariant 2). */
static uint64_t finished(const struct flow *flow)
{
    uint64_t acked = flow->ack_bytes / ACK_BYTES;
    return flow->qos > 0 && acked < flow->received ? acked : flow->received;
}

static void make_messages(struct flow *flow)
{
    flow->out_offset = flow->out_len = 0;
    while (flow->out_len + flow->msg_bytes <= sizeof(flow->out) &&
           flow->made - finished(flow) < flow->ahead_max) {
        uint8_t *msg = memcpy(flow->out + flow->out_len, flow->model, flow->msg_bytes);
        if (flow->qos > 0) {
            put_u16(msg + flow->id_offset, flow->made % UINT16_MAX + 1);
        }
        memcpy(msg + flow->payload_offset, &flow->made, sizeof(flow->made));
        flow->out_len += flow->msg_bytes;
        flow->made++;
    }
}

static void write_messages(struct flow *flow)
{
    ssize_t len = send(flow->publisher->fd, flow->out + flow->out_offset,
                       flow->out_len - flow->out_offset, MSG_NOSIGNAL);
    if (len < 0 && errno != EAGAIN) {
        rb_load_die("write: %s", strerror(errno));
    }
    flow->out_offset += len < 0 ? 0 : (size_t)len;
}

static void read_acks(struct flow *flow)
{
    size_t len = read_some(flow->publisher, flow->acks, sizeof(flow->acks));
    for (size_t i = 0; i < len; i++, flow->ack_bytes++) {
        uint8_t wanted[ACK_BYTES] = { PUBACK, 2 };
        put_u16(wanted + 2, flow->ack_bytes / ACK_BYTES % UINT16_MAX + 1);
        if (flow->qos == 0 || flow->acks[i] != wanted[flow->ack_bytes % ACK_BYTES]) {
            rb_load_die("the publisher got something else than the next PUBACK");
        }
    }
}

static void read_messages(struct flow *flow)
{
    uint8_t *ack = flow->acks;
    const uint8_t *msg = flow->in;
    flow->in_len +=
        read_some(flow->subscriber, flow->in + flow->in_len, sizeof(flow->in) - flow->in_len);
    for (; flow->in_len >= flow->msg_bytes;
         flow->in_len -= flow->msg_bytes, msg += flow->msg_bytes) {
        if (memcmp(msg, flow->model, flow->id_offset) != 0 ||
            memcmp(msg + flow->payload_offset, &flow->received, sizeof(flow->received)) != 0) {
            rb_load_die("message %llu is not the next one", (unsigned long long)flow->received);
        }
        if (flow->qos > 0) {
            memcpy(put_head(ack, PUBACK, 2), msg + flow->id_offset, 2);
            ack += ACK_BYTES;
        }
        flow->received++;
    }
    memmove(flow->in, msg, flow->in_len);
    rb_client_write_raw(flow->subscriber, flow->acks, (size_t)(ack - flow->acks));
}

/* Publishes for that long, and returns when the server has read the last acknowledgement. */
static void run_flow(const struct rb_load *load, struct flow *flow, uint64_t duration_ns)
{
    uint64_t end_ns = rb_probe_now_ns() + duration_ns;
    for (bool more = true; more || finished(flow) < flow->made; more = rb_probe_now_ns() < end_ns) {
        if (more && flow->out_offset == flow->out_len) {
            make_messages(flow);
        }
        short events = flow->out_offset < flow->out_len ? POLLIN | POLLOUT : POLLIN;
        struct pollfd fds[] = { { .fd = flow->publisher->fd, .events = events },
                                { .fd = flow->subscriber->fd, .events = POLLIN } };
        (void)poll(fds, 2, 100);
        if ((fds[0].revents & POLLOUT) != 0) {
            write_messages(flow);
        }
        if ((fds[0].revents & ~POLLOUT) != 0) {
            read_acks(flow);
        }
        if (fds[1].revents != 0) {
            read_messages(flow);
        }
        rb_load_check_deadline(load);
    }
    ping(load, flow->subscriber);
}

void rb_load_mqtt_flow(const struct rb_load *load)
{
    static struct flow flow;
    static struct rb_client clients[2];
    char *end = NULL;
    uint8_t qos = load->shape[strlen("mqtt_qos")] == '1';
    size_t payload_bytes = strtoul(load->shape + strlen("mqtt_qos0_"), &end, 10);
    if (*end != '\0' || payload_bytes < sizeof(flow.made) || payload_bytes > PAYLOAD_BYTES_MAX) {
        rb_load_die("the size must be from 8 to %u bytes", PAYLOAD_BYTES_MAX);
    }
    flow = (struct flow){ .publisher = &clients[0], .subscriber = &clients[1], .qos = qos };
    size_t id_bytes = qos > 0 ? 2 : 0;
    uint8_t *topic =
        put_head(flow.model, PUBLISH | qos << 1, 2 + TOPIC_BYTES + id_bytes + payload_bytes);
    flow.id_offset = (size_t)(put_topic(topic, 1) - flow.model);
    flow.payload_offset = flow.id_offset + id_bytes;
    flow.msg_bytes = flow.payload_offset + payload_bytes;
    flow.ahead_max = qos > 0 ? AHEAD_QOS1 : AHEAD_BYTES_QOS0 / flow.msg_bytes;
    memset(flow.model + flow.payload_offset, 'x', payload_bytes);

    struct sessions sessions = { .clients = clients, .epoll = await_server(load), .qos = qos };
    open_sessions(load, &sessions, 0, 2);
    run_flow(load, &flow, load->warmup_ns);
    uint64_t warm_count = flow.made;
    uint64_t start_ns = rb_probe_now_ns();
    uint64_t cpu_ns = rb_probe_cpu_ns(load->server_pid);
    uint64_t own_ns = rb_probe_own_cpu_ns();
    run_flow(load, &flow, load->measure_ns);
    cpu_ns = rb_probe_cpu_ns(load->server_pid) - cpu_ns;
    own_ns = rb_probe_own_cpu_ns() - own_ns;
    double seconds = (double)(rb_probe_now_ns() - start_ns) / 1e9;
    double count = (double)(flow.made - warm_count);
    rb_net_close_many(sessions.epoll, clients, 2);
    rb_load_print_head(load);
    printf(",\"msgs\":%.0f,\"cpu_ns_per_msg\":%.1f,\"msgs_per_s\":%.0f,"
           "\"gen_cpu_ns_per_msg\":%.1f}\n",
           count, (double)cpu_ns / count, count / seconds, (double)own_ns / count);
}
