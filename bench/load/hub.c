/* hub.c - the leaf nodes of a hub, played by the generator, and what they cost the hub at rest.
 *
 * Each has a name and a cluster of its own, and announces a subject for loop detection as a server
 * does. None asks for compression.
 *
 * They stay connected from one scenario to the next, because nats-server takes minutes to accept them.
 */
#include "hub.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include "probe.h"

#define SILENCE_MS 300
#define REST_NS 1000000000u
#define INFLIGHT 256
#define EVENTS_MAX 256

static struct rb_hub hub;
static uint8_t bytes[RB_LOAD_READ_BYTES];

void rb_hub_introduce(struct rb_client *leaf, uint32_t index)
{
    char text[1024];
    int len = snprintf(text, sizeof(text),
                       "CONNECT {\"version\":\"2.15.3\",\"server_id\":\"LEAF%05u\",\"name\":"
                       "\"leaf%05u\",\"cluster\":\"edge%05u\",\"headers\":true,\"protocol\":3,"
                       "\"remote_account\":\"$G\"}\r\nLS+ $LDS.%022u\r\nLS+ " RB_HUB_COMMON "\r\n",
                       index, index, index, index);
    for (uint32_t i = 0; i < RB_HUB_SUBS; i++) {
        len += snprintf(text + len, sizeof(text) - (size_t)len, "LS+ " RB_HUB_SUBJECT "\r\n", index,
                        i);
    }
    len += snprintf(text + len, sizeof(text) - (size_t)len, "PING\r\n");
    rb_client_write(leaf, text, (size_t)len);
}

void rb_hub_open(const struct rb_load *load, uint32_t inflight)
{
    struct rb_load as_leafs = *load;
    as_leafs.port = load->leaf_port;
    as_leafs.as_leafs = true;
    hub.count = (uint32_t)load->count;
    hub.leafs = calloc(hub.count, sizeof(*hub.leafs));
    if (hub.leafs == NULL || rb_net_allowed_conns(load, hub.count) < hub.count) {
        rb_load_die("no %u connections", hub.count);
    }
    hub.epoll = rb_net_open_many(&as_leafs, hub.leafs, hub.count, inflight);
}

const struct rb_hub *rb_hub_get(const struct rb_load *load)
{
    struct rb_client client;
    rb_client_open(load, &client); /* waits for a server that was just started */
    rb_client_close(&client);
    if (hub.count == 0) {
        rb_hub_open(load, INFLIGHT);
    }
    (void)rb_hub_await_interest(load, 0);
    for (uint32_t i = 0; i < hub.count; i++) {
        hub.leafs[i].feed.msgs = hub.leafs[i].feed.interests = 0;
    }
    return &hub;
}

void rb_hub_close(void)
{
    rb_net_close_many(hub.epoll, hub.leafs, hub.count);
    free(hub.leafs);
    hub.count = 0;
}

uint64_t rb_hub_await_interest(const struct rb_load *load, uint32_t lines)
{
    struct epoll_event events[EVENTS_MAX];
    uint64_t last_ns = rb_probe_now_ns();
    for (uint32_t told = 0; told < hub.count;) {
        int event_count = epoll_wait(hub.epoll, events, EVENTS_MAX, SILENCE_MS);
        for (int i = 0; i < event_count; i++) {
            struct rb_client *leaf = &hub.leafs[events[i].data.u32];
            uint32_t before = leaf->feed.interests;
            rb_client_took(leaf, bytes, recv(leaf->fd, bytes, sizeof(bytes), 0));
            last_ns = leaf->feed.interests != before ? rb_probe_now_ns() : last_ns;
        }
        while (event_count == 0 && told < hub.count && hub.leafs[told].feed.interests >= lines) {
            told++;
        }
        rb_load_check_deadline(load);
    }
    return last_ns;
}

void rb_hub_read_leafz(const struct rb_load *load)
{
    static const char request[] = "GET /leafz?subs=1 HTTP/1.0\r\n\r\n";
    struct rb_client http = { .fd = rb_net_try_connect(load->host, load->http_port) };
    if (http.fd < 0) {
        rb_load_die("connect to the monitoring port: %s", strerror(errno));
    }
    rb_client_write(&http, request, strlen(request));
    size_t total = 0;
    for (ssize_t len; (len = recv(http.fd, bytes, sizeof(bytes), 0)) > 0;) {
        total += (size_t)len;
    }
    if (total < sizeof(RB_HUB_SUBJECT) * RB_HUB_SUBS * hub.count) {
        rb_load_die("/leafz has %zu bytes, too few for all subscriptions", total);
    }
    rb_client_close(&http);
}

void rb_load_hub_mem(const struct rb_load *load)
{
    struct rb_client warm;
    bool shared = strcmp(load->shape, "hub_mem_shared") == 0;
    if (hub.count > 0) {
        rb_load_die("must come before the other hub_ scenarios");
    }
    rb_client_open(load, &warm);
    rb_probe_sleep_until(rb_probe_now_ns() + REST_NS);
    uint64_t before = rb_probe_rss_bytes(load->server_pid);
    uint64_t cpu_ns = rb_load_cpu_ns(load), start_ns = rb_probe_now_ns();
    rb_hub_open(load, INFLIGHT);
    uint64_t end_ns = rb_hub_await_interest(load, shared ? (hub.count - 1) * RB_HUB_SUBS : 0);
    cpu_ns = rb_load_cpu_ns(load) - cpu_ns;
    rb_probe_sleep_until(rb_probe_now_ns() + REST_NS);
    uint64_t after = rb_probe_rss_bytes(load->server_pid);
    rb_load_print_head(load);
    printf(",\"leafs\":%u,\"bytes_per_leaf\":%.0f,\"join_ms\":%.1f,\"join_cpu_ms\":%.1f}\n",
           hub.count, ((double)after - (double)before) / hub.count,
           (double)(end_ns - start_ns) / 1e6, (double)cpu_ns / 1e6);
    rb_client_close(&warm);
}
