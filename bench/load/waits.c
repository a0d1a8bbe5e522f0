/* waits.c - how long other clients wait while one request is worked on whose size is large.
 *
 *   prepare -> server at rest -> QUIET: nothing happens -> WORK: the request, and what it leaves behind, until the server is at rest
 *
 * A thread sends PINGs on a few connections all the time, one after the other, and keeps the longest wait for a PONG of each phase. Several
 * connections, because a server spreads them over its threads. The wait of QUIET is what the machine and this program make.
 * The host of a virtual machine takes its cores away for many ms at times, so QUIET is repeated until it has not for a while.
 */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "hub.h"
#include "js_link.h"
#include "net.h"
#include "probe.h"

#define PROBES 8
#define PAUSE_NS 200000u
#define SETTLE_NS 500000000u
#define QUIET_NS 500000000u
#define QUIET_PARTS 2u         /* in a row without stolen time */
#define QUIET_PARTS_MAX 20u    /* well within the limit of a scenario */
#define REST_NS 100000000u     /* the server rests when it had little to do for so long, */
#define REST_PARTS 3u          /* so many times in a row; */
#define REST_CPU_NS 15000000u  /* the PINGs alone take less */
#define REST_BEFORE_PARTS 300u /* waited for at most, before the request and behind it */
#define REST_BEHIND_PARTS 20u
#define FILL_INFLIGHT 2000
#define LIST_MAX 8000u
#define RECEIVERS 2000u
#define HUB_CLIENT_SUBS 1000u
#define LARGE_BYTES 1000000u

enum phase { BEFORE, QUIET, WORK, ENDED, PHASES };

struct prober {
    const struct rb_load *load;
    pthread_t thread;
    atomic_int phase;
    _Atomic uint64_t longest_ns[PHASES];
    uint64_t longest_cpu_ns[PHASES]; /* of the server, between a PING and its PONG */
};

static void *probe(void *arg)
{
    struct prober *prober = arg;
    struct rb_client clients[PROBES];
    for (int i = 0; i < PROBES; i++) {
        rb_client_open(prober->load, &clients[i]);
    }
    int phase;
    for (int i = 0; (phase = atomic_load(&prober->phase)) != ENDED; i = (i + 1) % PROBES) {
        uint64_t cpu_ns = rb_probe_cpu_ns(prober->load->server_pid);
        uint64_t before_ns = rb_probe_now_ns();
        rb_client_sync(prober->load, &clients[i]);
        uint64_t waited_ns = rb_probe_now_ns() - before_ns;
        cpu_ns = rb_probe_cpu_ns(prober->load->server_pid) - cpu_ns;
        if (cpu_ns > prober->longest_cpu_ns[phase]) {
            prober->longest_cpu_ns[phase] = cpu_ns;
        }
        if (waited_ns > prober->longest_ns[phase]) {
            prober->longest_ns[phase] = waited_ns;
        }
        rb_probe_sleep_until(rb_probe_now_ns() + PAUSE_NS);
    }
    for (int i = 0; i < PROBES; i++) {
        rb_client_close(&clients[i]);
    }
    return NULL;
}

/* What the server still does about former requests (files, checkpoints, garbage) is over, or `parts` are. */
static void rest(const struct rb_load *load, uint32_t parts)
{
    for (uint32_t idle = 0; idle < REST_PARTS && parts > 0; parts--) {
        uint64_t cpu_ns = rb_probe_cpu_ns(load->server_pid);
        rb_probe_sleep_until(rb_probe_now_ns() + REST_NS);
        idle = rb_probe_cpu_ns(load->server_pid) - cpu_ns < REST_CPU_NS ? idle + 1 : 0;
    }
}

static void await_quiet(struct prober *prober)
{
    atomic_store(&prober->phase, QUIET);
    for (uint32_t quiet = 0, parts = 0; quiet < QUIET_PARTS && parts < QUIET_PARTS_MAX; parts++) {
        uint64_t stolen_ns = rb_probe_stolen_ns();
        prober->longest_ns[QUIET] = 0;
        rb_probe_sleep_until(rb_probe_now_ns() + QUIET_NS);
        quiet = rb_probe_stolen_ns() == stolen_ns ? quiet + 1 : 0;
    }
}

/* ---- streams ---- */

static void fill(const struct rb_load *load, struct rb_js_link *link, const char *config,
                 const char *subject, uint64_t subjects, uint64_t count)
{
    char text[512];
    if (config != NULL) {
        (void)snprintf(text, sizeof(text),
                       "{\"name\":\"BENCH\",\"subjects\":[\"bench.>\"],\"storage\":\"file\"%s}",
                       config);
        (void)rb_js_link_api(load, link, "STREAM.CREATE.BENCH", text);
    }
    struct rb_js_publish publish = { .subject = subject,
                                     .subject_count = subjects,
                                     .body_bytes = 16,
                                     .inflight_max = FILL_INFLIGHT,
                                     .count = count };
    (void)rb_js_publish(load, link, &publish);
}

static void update(const struct rb_load *load, struct rb_js_link *link, const char *config)
{
    char text[512];
    (void)snprintf(text, sizeof(text),
                   "{\"name\":\"BENCH\",\"subjects\":[\"bench.>\"],\"storage\":\"file\"%s}",
                   config);
    (void)rb_js_link_api(load, link, "STREAM.UPDATE.BENCH", text);
}

static void keys(const struct rb_load *load, struct rb_js_link *link)
{
    fill(load, link, "", "bench.a", load->count / 2, load->count / 2);
    fill(load, link, NULL, "bench.b", load->count / 2, load->count / 2);
}

static void purge(const struct rb_load *load, struct rb_js_link *link)
{
    (void)rb_js_link_api(load, link, "STREAM.PURGE.BENCH", "");
}

static void purge_half(const struct rb_load *load, struct rb_js_link *link)
{
    (void)rb_js_link_api(load, link, "STREAM.PURGE.BENCH", "{\"filter\":\"bench.a.*\"}");
}

static void keys_twice(const struct rb_load *load, struct rb_js_link *link)
{
    fill(load, link, "", "bench.a", load->count / 2, load->count);
}

static void lower_subject_limit(const struct rb_load *load, struct rb_js_link *link)
{
    update(load, link, ",\"max_msgs_per_subject\":1");
}

static void lower_limit(const struct rb_load *load, struct rb_js_link *link)
{
    update(load, link, ",\"max_msgs\":10");
}

static void list_subjects(const struct rb_load *load, struct rb_js_link *link)
{
    char page[64];
    (void)snprintf(page, sizeof(page), "{\"subjects_filter\":\">\",\"offset\":%llu}",
                   (unsigned long long)(load->count - LIST_MAX));
    (void)rb_js_link_api(load, link, "STREAM.INFO.BENCH", page);
}

static void watch_keys(const struct rb_load *load, struct rb_js_link *link)
{
    (void)rb_js_link_api(load, link, "CONSUMER.CREATE.BENCH.W",
                         "{\"stream_name\":\"BENCH\",\"config\":{\"name\":\"W\",\"ack_policy\":"
                         "\"none\",\"deliver_policy\":\"last_per_subject\",\"filter_subject\":"
                         "\"bench.>\"}}");
}

static void interest(const struct rb_load *load, struct rb_js_link *link)
{
    (void)rb_js_link_api(load, link, "STREAM.CREATE.BENCH",
                         "{\"name\":\"BENCH\",\"subjects\":[\"bench.>\"],\"retention\":"
                         "\"interest\"}");
    (void)rb_js_link_api(load, link, "CONSUMER.CREATE.BENCH.W",
                         "{\"stream_name\":\"BENCH\",\"config\":{\"durable_name\":\"W\","
                         "\"ack_policy\":\"explicit\"}}");
    fill(load, link, NULL, "bench.a", load->count, load->count);
}

static void end_interest(const struct rb_load *load, struct rb_js_link *link)
{
    (void)rb_js_link_api(load, link, "CONSUMER.DELETE.BENCH.W", "");
}

static void some(const struct rb_load *load, struct rb_js_link *link)
{
    fill(load, link, "", "bench.a", LIST_MAX, LIST_MAX);
}

static void filter_much(const struct rb_load *load, struct rb_js_link *link)
{
    size_t cap = 64 * LIST_MAX, len;
    char *text = malloc(cap);
    if (text == NULL) {
        rb_load_die("out of memory");
    }
    len = (size_t)snprintf(text, cap,
                           "{\"stream_name\":\"BENCH\",\"config\":{\"durable_name\":\"F\","
                           "\"ack_policy\":\"explicit\",\"filter_subjects\":[");
    for (uint32_t i = 0; i < LIST_MAX; i++) {
        len += (size_t)snprintf(text + len, cap - len, "%s\"bench.a.%u\"", i == 0 ? "" : ",", i);
    }
    (void)snprintf(text + len, cap - len, "]}}");
    (void)rb_js_link_api(load, link, "CONSUMER.CREATE.BENCH.F", text);
    free(text);
}

/* ---- core ---- */

static struct rb_client leaving;

static void subscribe_much(const struct rb_load *load, struct rb_js_link *link)
{
    rb_client_open(load, &leaving);
    char text[65536];
    size_t len = 0;
    for (uint64_t i = 0; i < load->count; i++) {
        len += (size_t)snprintf(text + len, sizeof(text) - len, "SUB bench.wait.%llu %llu\r\n",
                                (unsigned long long)i, (unsigned long long)i);
        if (len > sizeof(text) - 100) {
            rb_client_write(&leaving, text, len);
            len = 0;
        }
    }
    rb_client_write(&leaving, text, len);
    rb_client_sync(load, &leaving);
}

/* The server has forgotten the subscriptions when others can use the name of the last one alone: there is no way to ask, so time. */
static void leave(const struct rb_load *load, struct rb_js_link *link)
{
    rb_client_close(&leaving);
    rb_probe_sleep_until(rb_probe_now_ns() + 4 * UINT64_C(500000000));
}

/* The subscriptions are another server's, which ends at once. */
static void subscribe_far(const struct rb_load *load, struct rb_js_link *link)
{
    struct rb_load at = rb_load_at(load, 1);
    rb_load_await_cluster(load);
    subscribe_much(&at, link);
    rb_load_await_cluster(load);
}

static void know(const struct rb_load *load, struct rb_js_link *link)
{
    rb_load_await_cluster(load);
}

static void lose(const struct rb_load *load, struct rb_js_link *link)
{
    (void)kill(load->nodes[1].pid, SIGKILL);
    leave(load, link);
}

static struct rb_client *receivers;
static int receivers_epoll;

static void receive_much(const struct rb_load *load, struct rb_js_link *link)
{
    receivers = calloc(RECEIVERS, sizeof(*receivers));
    if (receivers == NULL || rb_net_allowed_conns(load, RECEIVERS + 100) < RECEIVERS) {
        rb_load_die("no %u connections", RECEIVERS);
    }
    receivers_epoll = rb_net_open_many(load, receivers, RECEIVERS, 100);
    for (uint32_t i = 0; i < RECEIVERS; i++) {
        rb_client_write(&receivers[i], "SUB bench.large 1\r\n", 19);
    }
}

static void publish_large(const struct rb_load *load, struct rb_js_link *link)
{
    static char body[LARGE_BYTES];
    rb_js_link_printf(link, "PUB bench.large %u\r\n", LARGE_BYTES);
    rb_js_link_add(link, body, sizeof(body));
    rb_js_link_printf(link, "\r\n");
    rb_js_link_flush(link);
    rb_probe_sleep_until(rb_probe_now_ns() + SETTLE_NS);
}

/* ---- a hub ---- */

static void have_leafs(const struct rb_load *load, struct rb_js_link *link)
{
    (void)rb_hub_get(load);
}

static void join_leafs(const struct rb_load *load, struct rb_js_link *link)
{
    rb_hub_open(load, UINT32_MAX);
    (void)rb_hub_await_interest(load, 0);
}

static void close_leafs(const struct rb_load *load, struct rb_js_link *link)
{
    rb_hub_close();
}

static void read_leafz(const struct rb_load *load, struct rb_js_link *link)
{
    rb_hub_read_leafz(load);
}

static void tell_leafs(const struct rb_load *load, struct rb_js_link *link)
{
    for (uint32_t i = 0; i < HUB_CLIENT_SUBS; i++) {
        rb_js_link_printf(link, "SUB bench.wait.%u %u\r\n", i, i + 2);
    }
    rb_js_link_flush(link);
    (void)rb_hub_await_interest(load, HUB_CLIENT_SUBS);
    for (uint32_t i = 0; i < HUB_CLIENT_SUBS; i++) {
        rb_js_link_printf(link, "UNSUB %u\r\n", i + 2);
    }
    rb_js_link_flush(link);
    (void)rb_hub_await_interest(load, 2 * HUB_CLIENT_SUBS);
}

/* ---- */

static const struct {
    const char *name;
    void (*prepare)(const struct rb_load *load, struct rb_js_link *link);
    void (*work)(const struct rb_load *load, struct rb_js_link *link);
} works[] = {
    { "js_wait_purge", keys, purge },
    { "js_wait_purge_filter", keys, purge_half },
    { "js_wait_subject_limit", keys_twice, lower_subject_limit },
    { "js_wait_limit", keys, lower_limit },
    { "js_wait_subjects", keys, list_subjects },
    { "js_wait_watch", keys, watch_keys },
    { "js_wait_interest", interest, end_interest },
    { "js_wait_filters", some, filter_much },
    { "wait_leave", subscribe_much, leave },
    { "wait_large", receive_much, publish_large },
    { "wait_far", know, subscribe_far },  /* cluster_wait_far */
    { "wait_lost", subscribe_far, lose }, /* cluster_wait_lost */
    { "hub_wait_join", know, join_leafs },
    { "hub_wait_leave", have_leafs, close_leafs },
    { "hub_wait_leafz", have_leafs, read_leafz },
    { "hub_wait_subs", have_leafs, tell_leafs },
};

static void print(const struct rb_load *load, const struct prober *prober, uint64_t took_ns,
                  uint64_t cpu_ns, uint64_t stolen_ns)
{
    double longest_us = (double)prober->longest_ns[WORK] / 1e3;
    rb_load_print_head(load);
    printf(",\"longest_wait_ms\":%.2f,\"longest_wait_us\":%.0f,\"quiet_wait_us\":%.0f,"
           "\"longest_cpu_us\":%.0f,\"work_ms\":%.1f,\"cpu_ms\":%.1f,\"stolen_ms\":%.0f,\"items\":%"
           "llu}\n",
           longest_us / 1e3, longest_us, (double)prober->longest_ns[QUIET] / 1e3,
           (double)prober->longest_cpu_ns[WORK] / 1e3, (double)took_ns / 1e6, (double)cpu_ns / 1e6,
           (double)stolen_ns / 1e6, (unsigned long long)load->count);
}

bool rb_load_waits(const struct rb_load *load)
{
    for (size_t i = 0; i < sizeof(works) / sizeof(works[0]); i++) {
        if (strcmp(load->shape, works[i].name) != 0) {
            continue;
        }
        struct rb_js_link link;
        struct prober prober = { .load = load };
        rb_js_link_open(load, &link);
        works[i].prepare(load, &link);
        if (pthread_create(&prober.thread, NULL, probe, &prober) != 0) {
            rb_load_die("no thread");
        }
        rest(load, REST_BEFORE_PARTS);
        await_quiet(&prober);
        uint64_t stolen_ns = rb_probe_stolen_ns();
        uint64_t cpu_ns = rb_probe_cpu_ns(load->server_pid), start_ns = rb_probe_now_ns();
        atomic_store(&prober.phase, WORK);
        works[i].work(load, &link);
        uint64_t took_ns = rb_probe_now_ns() - start_ns;
        rest(load, REST_BEHIND_PARTS);
        atomic_store(&prober.phase, ENDED);
        cpu_ns = rb_probe_cpu_ns(load->server_pid) - cpu_ns;
        (void)pthread_join(prober.thread, NULL);
        print(load, &prober, took_ns, cpu_ns, rb_probe_stolen_ns() - stolen_ns);
        rb_js_link_close(&link);
        return true;
    }
    return false;
}
