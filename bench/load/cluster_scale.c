/* cluster_scale.c - JetStream on three servers that this program starts, ends and kills itself:
 * many streams with three replicas, and the time until another leader takes publishes.
 *
 * The command is "PROGRAM CONFIGURATION CONFIGURATION CONFIGURATION", one file for each server.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js_link.h"
#include "probe.h"

#define SERVERS 3u
#define CONSUMERS 3u /* of each stream */
#define INFLIGHT 50u
#define REPEAT_NS UINT64_C(5000000000)  /* a request without an answer is sent once more */
#define RESTART_REPEAT_NS 250000000u    /* the same while servers start, when requests get lost */
#define REFUSED_NS 20000000u            /* a refused one */
#define CACHED_NS UINT64_C(15000000000) /* longer than either server keeps what nobody asks for */
#define IDLE_NS UINT64_C(5000000000)
#define KILLS 20u
#define KILLS_QUICK 3u
#define PUBLISH_AGAIN_MS 10

static void start(struct rb_load *load, uint32_t node)
{
    char *const command[] = { load->command[0], "-c", load->command[1 + node], NULL };
    struct rb_load one = rb_load_at(load, node);
    one.command = command;
    load->nodes[node].pid = rb_load_start_server(&one);
}

static void await_info(const struct rb_load *load, uint32_t node)
{
    struct rb_load one = rb_load_at(load, node);
    rb_load_await_info(&one, one.server_pid);
}

static void start_all(struct rb_load *load)
{
    for (uint32_t i = 0; i < SERVERS; i++) {
        start(load, i);
    }
    for (uint32_t i = 0; i < SERVERS; i++) {
        await_info(load, i);
    }
}

static void stop_all(const struct rb_load *load)
{
    for (uint32_t i = 0; i < SERVERS; i++) {
        (void)kill(load->nodes[i].pid, SIGTERM);
    }
    for (uint32_t i = 0; i < SERVERS; i++) {
        rb_load_stop_server(load->nodes[i].pid);
    }
}

/* Starts the servers, and makes the stream BENCH as soon as they are a cluster. */
static struct rb_load begin(const struct rb_load *given, struct rb_js_link *link)
{
    struct rb_load load = *given;
    uint32_t words = 0;
    while (load.command != NULL && load.command[words] != NULL) {
        words++;
    }
    if (load.node_count != SERVERS || words != 1 + SERVERS) {
        rb_load_die("needs -N twice, and after -- the program and three configuration files");
    }
    start_all(&load);
    rb_js_link_open(&load, link);
    rb_js_link_insist(&load, link, "STREAM.CREATE.BENCH",
                      "{\"name\":\"BENCH\",\"subjects\":[\"bench.>\"],\"num_replicas\":3}");
    return load;
}

/* ---- many requests ---- */

struct request {
    char subject[128], body[256];
};

/* A kind of request, for each number below `count`. */
struct requests {
    void (*make)(uint64_t number, struct request *request);
    const char *wanted; /* text of a good answer */
    uint64_t count, repeat_ns;
};

struct place {
    uint64_t number;
    uint64_t due_ns; /* to be sent; UINT64_MAX: the place is free */
};

/* Sends the requests that are due; free places take the next numbers. */
static void send_due(struct rb_js_link *link, const struct requests *requests, uint32_t kind,
                     struct place places[INFLIGHT], uint64_t *next)
{
    uint64_t now_ns = rb_probe_now_ns();
    for (uint32_t i = 0; i < INFLIGHT; i++) {
        struct place *place = &places[i];
        if (place->due_ns == UINT64_MAX && *next < requests->count) {
            *place = (struct place){ .number = (*next)++ };
        }
        if (place->due_ns <= now_ns) {
            struct request request = { 0 };
            requests->make(place->number, &request);
            rb_js_link_printf(link, "PUB %s " RB_JS_INBOX "%u.%llu %zu\r\n%s\r\n", request.subject,
                              kind, (unsigned long long)place->number, strlen(request.body),
                              request.body);
            place->due_ns = now_ns + requests->repeat_ns;
        }
    }
}

/* The place whose request `msg` answers; NULL for a late answer. */
static struct place *place_of(const struct rb_js_msg *msg, uint32_t kind,
                              struct place places[INFLIGHT])
{
    char *end;
    if (strtoul(msg->subject + strlen(RB_JS_INBOX), &end, 10) != kind) {
        return NULL;
    }
    uint64_t number = strtoull(end + 1, NULL, 10);
    for (uint32_t i = 0; i < INFLIGHT; i++) {
        if (places[i].due_ns != UINT64_MAX && places[i].number == number) {
            return &places[i];
        }
    }
    return NULL;
}

/* Asks until each request has a good answer. */
static void ask_all(const struct rb_load *load, struct rb_js_link *link, struct requests requests)
{
    static uint32_t kind;
    struct place places[INFLIGHT];
    for (uint32_t i = 0; i < INFLIGHT; i++) {
        places[i].due_ns = UINT64_MAX;
    }
    kind++;
    for (uint64_t next = 0, done = 0; done < requests.count;) {
        struct rb_js_msg msg;
        send_due(link, &requests, kind, places, &next);
        struct place *place =
            rb_js_link_next(load, link, &msg, 5) ? place_of(&msg, kind, places) : NULL;
        if (place != NULL) {
            bool good = memmem(msg.body, msg.body_len, "\"error\":{", 9) == NULL &&
                        memmem(msg.body, msg.body_len, requests.wanted, strlen(requests.wanted));
            place->due_ns = good ? UINT64_MAX : rb_probe_now_ns() + REFUSED_NS;
            done += good;
        }
    }
}

static void create_stream(uint64_t number, struct request *request)
{
    unsigned long long n = number;
    snprintf(request->subject, sizeof(request->subject), "$JS.API.STREAM.CREATE.S%llu", n);
    snprintf(request->body, sizeof(request->body),
             "{\"name\":\"S%llu\",\"subjects\":[\"s%llu.>\"],\"num_replicas\":3}", n, n);
}

static void create_consumer(uint64_t number, struct request *request)
{
    unsigned long long stream = number / CONSUMERS, consumer = number % CONSUMERS;
    snprintf(request->subject, sizeof(request->subject), "$JS.API.CONSUMER.CREATE.S%llu.C%llu",
             stream, consumer);
    snprintf(request->body, sizeof(request->body),
             "{\"stream_name\":\"S%llu\",\"config\":{\"durable_name\":\"C%llu\","
             "\"ack_policy\":\"explicit\"}}",
             stream, consumer);
}

static void ask_consumer(uint64_t number, struct request *request)
{
    snprintf(request->subject, sizeof(request->subject), "$JS.API.CONSUMER.INFO.S%llu.C%llu",
             (unsigned long long)(number / CONSUMERS), (unsigned long long)(number % CONSUMERS));
}

static void publish(uint64_t number, struct request *request)
{
    snprintf(request->subject, sizeof(request->subject), "s%llu.data", (unsigned long long)number);
    memset(request->body, 'm', 128);
}

/* ---- at rest ---- */

static double seconds_since(uint64_t start_ns)
{
    return (double)(rb_probe_now_ns() - start_ns) / 1e9;
}

static uint64_t rss_of_all(const struct rb_load *load)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < SERVERS; i++) {
        bytes += rb_probe_rss_bytes(load->nodes[i].pid);
    }
    return bytes;
}

/* Lets the servers come to rest; returns the percent of a core that all of them use then. */
static double idle_percent(const struct rb_load *load)
{
    uint64_t idle_ns = load->quick ? IDLE_NS / 5 : IDLE_NS;
    rb_probe_sleep_until(rb_probe_now_ns() + (load->quick ? idle_ns : CACHED_NS));
    uint64_t cpu_ns = rb_load_cpu_ns(load);
    rb_probe_sleep_until(rb_probe_now_ns() + idle_ns);
    return (double)(rb_load_cpu_ns(load) - cpu_ns) / (double)idle_ns * 100;
}

void rb_load_cluster_idle(const struct rb_load *given)
{
    struct rb_js_link link;
    struct rb_load load = begin(given, &link);
    uint64_t before = rss_of_all(&load);
    ask_all(&load, &link, (struct requests){ create_stream, "\"config\"", load.count, REPEAT_NS });
    ask_all(&load, &link, (struct requests){ publish, "\"seq\"", load.count, REPEAT_NS });
    double percent = idle_percent(&load);
    double bytes = ((double)rss_of_all(&load) - (double)before) / (double)(load.count * SERVERS);
    rb_js_link_close(&link);
    stop_all(&load);
    rb_load_print_head(&load);
    printf(",\"streams\":%llu,\"bytes_per_replica\":%.0f,\"idle_percent\":%.3f,"
           "\"idle_percent_each\":%.3f}\n",
           (unsigned long long)load.count, bytes, percent, percent / SERVERS);
}

void rb_load_cluster_scale(const struct rb_load *given)
{
    struct rb_js_link link;
    struct rb_load load = begin(given, &link);
    uint64_t consumers = load.count * CONSUMERS;
    uint64_t start_ns = rb_probe_now_ns(), cpu_ns = rb_load_cpu_ns(&load);
    ask_all(&load, &link, (struct requests){ create_stream, "\"config\"", load.count, REPEAT_NS });
    ask_all(&load, &link, (struct requests){ create_consumer, "\"config\"", consumers, REPEAT_NS });
    double create_s = seconds_since(start_ns);
    double create_cpu_s = (double)(rb_load_cpu_ns(&load) - cpu_ns) / 1e9;
    ask_all(&load, &link, (struct requests){ publish, "\"seq\"", load.count, REPEAT_NS });
    double percent = idle_percent(&load);
    rb_js_link_close(&link);
    start_ns = rb_probe_now_ns();
    stop_all(&load);
    double stop_s = seconds_since(start_ns);

    start_ns = rb_probe_now_ns();
    start_all(&load);
    rb_js_link_open(&load, &link);
    ask_all(&load, &link,
            (struct requests){ ask_consumer, "\"leader\":", consumers, RESTART_REPEAT_NS });
    ask_all(&load, &link, (struct requests){ publish, "\"seq\"", load.count, RESTART_REPEAT_NS });
    double restart_s = seconds_since(start_ns);
    rb_js_link_close(&link);
    stop_all(&load);
    rb_load_print_head(&load);
    printf(",\"streams\":%llu,\"create_s\":%.2f,\"create_cpu_s\":%.2f,\"idle_percent\":%.3f,"
           "\"stop_s\":%.2f,\"restart_s\":%.2f}\n",
           (unsigned long long)load.count, create_s, create_cpu_s, percent, stop_s, restart_s);
}

/* ---- another leader ---- */

/* Publishes every few ms until a message is acknowledged. */
static void publish_until_taken(const struct rb_load *load, struct rb_js_link *link)
{
    for (;;) {
        struct rb_js_msg msg;
        uint64_t again_ns = rb_probe_now_ns() + PUBLISH_AGAIN_MS * UINT64_C(1000000);
        rb_js_link_printf(link, "PUB bench.data " RB_JS_INBOX "ack 1\r\nm\r\n");
        if (rb_js_link_next(load, link, &msg, PUBLISH_AGAIN_MS) && msg.head_len == 0 &&
            memmem(msg.body, msg.body_len, "\"error\"", 7) == NULL) {
            return;
        }
        rb_probe_sleep_until(again_ns);
    }
}

void rb_load_cluster_failover(const struct rb_load *given)
{
    struct rb_js_link link;
    struct rb_load load = begin(given, &link);
    uint64_t samples_ns[KILLS];
    uint32_t kills = load.quick ? KILLS_QUICK : KILLS;
    rb_js_link_close(&link);
    for (uint32_t i = 0; i < kills; i++) {
        uint32_t leader = rb_load_await_leader(&load, "STREAM.INFO.BENCH");
        struct rb_load other = rb_load_at(&load, (leader + 1) % SERVERS);
        rb_js_link_open(&other, &link);
        uint64_t start_ns = rb_probe_now_ns();
        rb_load_kill_server(load.nodes[leader].pid);
        publish_until_taken(&other, &link);
        samples_ns[i] = rb_probe_now_ns() - start_ns;
        rb_js_link_close(&link);
        start(&load, leader);
        await_info(&load, leader);
        rb_probe_sleep_until(rb_probe_now_ns() + RESTART_REPEAT_NS); /* the leader notices it */
    }
    stop_all(&load);
    rb_load_print_head(&load);
    printf(",\"kills\":%u,\"failover_ms\":%.1f,\"failover_max_ms\":%.1f}\n", kills,
           rb_js_percentile_us(samples_ns, kills, 50) / 1e3,
           rb_js_percentile_us(samples_ns, kills, 100) / 1e3);
}
