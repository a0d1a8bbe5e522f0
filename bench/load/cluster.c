/* cluster.c - several servers: which one a client belongs to, and when they know of each other.
 *
 * A server knows a subscription on another one when a request to it is not answered with "no responders". One account's subscriptions reach
 * a peer in order, so when the last one is known all are; only the first list, told to a server that joins, has an order of its own.
 */
#include <stdio.h>
#include <string.h>

#include "js_link.h"
#include "load.h"
#include "net.h"
#include "probe.h"

#define SAMPLES 200
#define ASK_AGAIN_NS 500000u
#define LEADER_AGAIN_NS 20000000u
#define JOIN_SUBS 100000u

struct rb_load rb_load_at(const struct rb_load *load, uint32_t node)
{
    struct rb_load at = *load;
    at.port = load->nodes[node].port;
    at.server_pid = load->nodes[node].pid;
    return at;
}

struct rb_load rb_load_at_receiver(const struct rb_load *load, uint32_t index)
{
    return rb_load_at(load, (index + 1) % load->node_count);
}

uint64_t rb_load_cpu_ns(const struct rb_load *load)
{
    uint64_t sum_ns = 0;
    for (uint32_t i = 0; i < load->node_count; i++) {
        sum_ns += rb_probe_cpu_ns(load->nodes[i].pid);
    }
    return sum_ns;
}

/* How many of `count` subjects "<name>.<number>", `step` apart, nobody listens to as far as the link's server knows. */
static uint32_t count_unknown(const struct rb_load *load, struct rb_js_link *link, const char *name,
                              uint32_t count, uint32_t step)
{
    struct rb_js_msg msg;
    char end[64];
    uint32_t unknown = 0;
    for (uint32_t i = 0; i < count; i++) {
        rb_js_link_printf(link, "PUB %s.%08u " RB_JS_INBOX "none 0\r\n\r\n", name, i * step);
    }
    size_t end_len = (size_t)snprintf(end, sizeof(end), RB_JS_INBOX "end.%u", load->port);
    rb_js_link_printf(link, "PUB %s 0\r\n\r\n", end);
    for (;;) {
        if (!rb_js_link_next(load, link, &msg, 100)) {
            rb_load_check_deadline(load);
        } else if (msg.head_len > 0) {
            unknown++;
        } else if (msg.subject_len == end_len && memcmp(msg.subject, end, end_len) == 0) {
            return unknown;
        }
    }
}

void rb_load_await_interest(const struct rb_load *load, const char *name)
{
    struct rb_js_link asks;
    rb_js_link_open(load, &asks);
    while (count_unknown(load, &asks, name, 1, 1) > 0) {
        rb_probe_sleep_until(rb_probe_now_ns() + ASK_AGAIN_NS);
        rb_load_check_deadline(load);
    }
    rb_js_link_close(&asks);
}

static void await_one(const struct rb_load *from, const struct rb_load *to)
{
    static uint32_t number;
    struct rb_js_link listens;
    char name[64];
    rb_js_link_open(to, &listens);
    (void)snprintf(name, sizeof(name), "ready.%u", ++number);
    rb_js_link_printf(&listens, "SUB %s.* 2\r\n", name);
    rb_js_link_flush(&listens);
    rb_load_await_interest(from, name);
    rb_js_link_close(&listens);
}

void rb_load_await_cluster(const struct rb_load *load)
{
    for (uint32_t i = 1; i < load->node_count; i++) {
        struct rb_load other = rb_load_at(load, i);
        await_one(load, &other);
        await_one(&other, load);
    }
}

/* The servers are named "benchN". */
uint32_t rb_load_await_leader(const struct rb_load *load, const char *info_subject)
{
    static const char leads[] = "\"leader\":\"bench", current[] = "\"current\":true";
    if (load->node_count == 1) {
        return 0;
    }
    struct rb_js_link link;
    rb_js_link_open(load, &link);
    for (;;) {
        const char *info = rb_js_link_try(load, &link, info_subject, "");
        const char *leader = info == NULL ? NULL : strstr(info, leads);
        const char *first = leader == NULL ? NULL : strstr(leader, current);
        if (first != NULL && strstr(first + 1, current) != NULL) {
            rb_js_link_close(&link);
            return (uint32_t)(leader[strlen(leads)] - '1') % load->node_count;
        }
        rb_probe_sleep_until(rb_probe_now_ns() + LEADER_AGAIN_NS);
    }
}

static void subscribe(const struct rb_load *load, struct rb_js_link *link, uint32_t count)
{
    struct rb_js_msg msg;
    for (uint32_t i = 0; i < count; i++) {
        rb_js_link_printf(link, "SUB join.%08u %u\r\n", i, i + 2);
    }
    rb_js_link_printf(link, "PUB " RB_JS_INBOX "all 0\r\n\r\n");
    while (!rb_js_link_next(load, link, &msg, 100)) {
        rb_load_check_deadline(load);
    }
}

void rb_load_join(const struct rb_load *load)
{
    uint32_t count = load->quick ? JOIN_SUBS / 10 : JOIN_SUBS;
    struct rb_js_link listens, asks;
    struct rb_load joins = rb_load_at(load, 1);
    rb_js_link_open(load, &listens);
    subscribe(load, &listens, count);
    uint64_t cpu_ns = rb_probe_cpu_ns(load->server_pid);
    joins.server_pid = rb_load_start_server(load);
    rb_load_await_info(&joins, joins.server_pid);
    rb_js_link_open(&joins, &asks);
    uint64_t start_ns = rb_probe_now_ns(), first_ns = 0;
    for (uint32_t unknown = SAMPLES; unknown > 0;) {
        unknown = count_unknown(&joins, &asks, "join", SAMPLES, count / SAMPLES);
        if (first_ns == 0 && unknown < SAMPLES) {
            first_ns = rb_probe_now_ns();
        }
        rb_probe_sleep_until(rb_probe_now_ns() + ASK_AGAIN_NS);
        rb_load_check_deadline(load);
    }
    uint64_t end_ns = rb_probe_now_ns();
    cpu_ns = rb_probe_cpu_ns(load->server_pid) - cpu_ns + rb_probe_cpu_ns(joins.server_pid);
    rb_load_stop_server(joins.server_pid);
    rb_js_link_close(&asks);
    rb_js_link_close(&listens);
    rb_load_print_head(load);
    printf(",\"subs\":%u,\"join_ms\":%.1f,\"first_ms\":%.1f,\"join_cpu_ms\":%.1f}\n", count,
           (double)(end_ns - start_ns) / 1e6, (double)(first_ns - start_ns) / 1e6,
           (double)cpu_ns / 1e6);
}
